/* SPDX-License-Identifier: Apache-2.0 */
#ifndef SHIPPING_PLACE_H
#define SHIPPING_PLACE_H

#include "base/bytes.h"
#include "base/wire.h"

/*
 * A place that stores backups and shipped history: a folder, a remote of rclone, or the simulator's
 * bucket (docs/design/recovery.md).
 *
 * Every call suspends, and returns 0 or an error that it has already explained to the operator. A
 * call that has failed may still have had its effect, or have it later. Two fibers may call at
 * once.
 */

#define PLACE_PATH_BYTES 160u

/* The values are the priorities of syslog. */
enum place_priority { PLACE_ERROR = 3, PLACE_WARNING = 4, PLACE_INFO = 6 };

struct place_file {
    char *name;    /* that of a folder ends with a slash */
    int64_t bytes; /* negative if it is unknown */
};

struct place_files {
    struct place_file *list;
    size_t count, capacity;
};

struct place {
    /* @folder is empty, or ends with a slash. The answer "not found" is -ENOENT, and is not
     * explained. It proves nothing, because a gateway whose store is down gives it too. A listing
     * may lack the files of the last moments. */
    int (*list)(struct place *place, const char *folder, struct place_files *out_files,
                uint64_t deadline_ns);
    /* A file that does not exist is empty. With some stores, so is one that cannot be read. */
    int (*read)(struct place *place, const char *name, struct wire_writer *out,
                uint64_t deadline_ns);
    /* As `upload`, from memory. */
    int (*write)(struct place *place, const char *name, struct bytes content, uint64_t deadline_ns);
    /* The local file at @path appears whole, or not at all. */
    int (*upload)(struct place *place, const char *path, const char *name, uint64_t deadline_ns);
    /* In any order. A failure may leave any of them. */
    int (*remove)(struct place *place, const struct place_files *files, uint64_t deadline_ns);
    /* Removes what uploads to @folder have left behind over a day ago. May be NULL. */
    void (*tidy)(struct place *place, const char *folder, uint64_t deadline_ns);
    /* One line for the operator. It does not suspend. */
    void (*say)(struct place *place, enum place_priority priority, const char *text);
    uint64_t patience_ns; /* for a call that transfers next to nothing */
};

/* These deadlines only end a call that hangs, and leave ample time for a slow link. */
uint64_t place_deadline(const struct place *place, uint64_t bytes);
/* place_long_deadline - for listing or removing any number of files. */
uint64_t place_long_deadline(const struct place *place);

void place_say(struct place *place, enum place_priority priority, const char *format, ...)
    __attribute__((format(printf, 3, 4)));
/* place_say_unlisted - say that a listing has failed with @rc. */
void place_say_unlisted(struct place *place, int rc);

void place_files_add(struct place_files *files, const char *name, int64_t bytes);
/* place_files_find - NULL if there is no such file. */
const struct place_file *place_files_find(const struct place_files *files, const char *name);
void place_files_deinit(struct place_files *files);

#endif
