/* SPDX-License-Identifier: Apache-2.0 */
#ifndef SKEIN_FILE_WATCH_H
#define SKEIN_FILE_WATCH_H

#include <stdint.h>

#include "skein/error.h"

#ifdef __cplusplus
extern "C" {
#endif

/*
 * Notifications of changes to files and directories, based on inotify.
 *
 *     rc = skein_watch_open(&watch);
 *     number = skein_watch_add(watch, "/etc/app", SKEIN_WATCH_CREATED | SKEIN_WATCH_CLOSED);
 *     rc = skein_watch_next(watch, &event, deadline_ns);
 *
 * The kernel queues up to fs.inotify.max_queued_events events. If it drops any, you get
 * SKEIN_WATCH_LOST and must rescan. Writes through a mapping, or by another machine on a network
 * file system, cause no event.
 *
 * Every function runs in a fiber. A watch belongs to its shard, and one fiber reads it.
 */

/* Kinds of events. For a directory, they refer to its entries. */
#define SKEIN_WATCH_CREATED 1u     /* created, or renamed to this name */
#define SKEIN_WATCH_REMOVED 2u     /* removed or renamed, including the watched path itself */
#define SKEIN_WATCH_WRITTEN 4u     /* content or size changed */
#define SKEIN_WATCH_CLOSED 8u      /* closed after being open for writing */
#define SKEIN_WATCH_ATTRIBUTES 16u /* mode, owner, times, number of links */
/* These are reported without being requested. */
#define SKEIN_WATCH_LOST 32u       /* events were dropped; number is -1 */
#define SKEIN_WATCH_ENDED 64u      /* the watch has ended: deleted, unmounted or removed */
#define SKEIN_WATCH_DIRECTORY 128u /* with another kind: the entry is a directory */

#define SKEIN_WATCH_NAME_BYTES 256

struct skein_watch;

struct skein_watch_event {
    int number;                        /* what skein_watch_add returned */
    uint32_t what;                     /* SKEIN_WATCH_... */
    uint32_t cookie;                   /* if not 0, pairs the two events of a rename */
    char name[SKEIN_WATCH_NAME_BYTES]; /* the entry; "" for the watched path itself */
};

/*
 * skein_watch_open - create a watch without paths.
 * **Returns** 0; -EMFILE at the limit of descriptors or at fs.inotify.max_user_instances.
 */
int skein_watch_open(struct skein_watch **out_watch) SKEIN_MUST_CHECK;

/* skein_watch_close - free a watch. */
void skein_watch_close(struct skein_watch *watch);

/*
 * skein_watch_add - watch a file or directory for @kinds. Adding a path again replaces its kinds.
 *
 * It follows symbolic links, and then stays with the file, all of whose names have one number. The
 * removal of a watched file is reported only once its last name is gone and no process has it open.
 *
 * **Returns** the path's number (> 0); -ENOENT; -EACCES; -ENOSPC at fs.inotify.max_user_watches.
 */
int skein_watch_add(struct skein_watch *watch, const char *path, uint32_t kinds) SKEIN_MUST_CHECK;

/* skein_watch_remove - stop watching a path. **Returns** 0; -EINVAL for an unknown @number. */
int skein_watch_remove(struct skein_watch *watch, int number) SKEIN_MUST_CHECK;

/*
 * skein_watch_next - suspend until the next event.
 * **Returns** 0; -SKEIN_ETIMEDOUT; -SKEIN_ECANCELED.
 */
int skein_watch_next(struct skein_watch *watch, struct skein_watch_event *out_event,
                     uint64_t deadline_ns) SKEIN_MUST_CHECK;

#ifdef __cplusplus
}
#endif

#endif
