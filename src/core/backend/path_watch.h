/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CORE_PATH_WATCH_H
#define CORE_PATH_WATCH_H

#include <stdbool.h>
#include <stddef.h>

/*
 * Tells whether any of many paths may have other contents than when the watch was opened, at a cost
 * that does not depend on their number.
 *
 * Unlike skein/file_watch.h, which stays with a file, this follows the name. It also notices when a
 * directory or a symbolic link on the way is replaced, when something is mounted, and when the
 * working directory changes. It misses only writes through a mapping, until that is unmapped.
 *
 * These are system calls, so they must not be used in the simulator.
 */

struct path_watch;

/* path_watch_open - It blocks. Entries of @paths may be NULL. **Returns** NULL if changes might go
 * unnoticed: a path is missing or leads through a network file system, a limit of inotify is
 * reached, or the system is not Linux. */
struct path_watch *path_watch_open(const char *const *paths, size_t count);
/* path_watch_has_fired - once true, it stays true. It never blocks. */
bool path_watch_has_fired(struct path_watch *watch);
/* path_watch_close - It blocks for some milliseconds. @watch may be NULL. */
void path_watch_close(struct path_watch *watch);

#endif
