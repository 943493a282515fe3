/* SPDX-License-Identifier: Apache-2.0 */
#ifndef HISTORY_STOPPED_H
#define HISTORY_STOPPED_H

#include "cluster/history/request.h"

/* The history of stopped nodes, which is read in place and not changed. To a fetch they look like
 * nodes without a leader, so only their entries prove how far the history is complete. */
struct stopped_source {
    struct history_source base;
    struct history_survey survey; /* its nodes are numbered by their place in `dirs`, from 1 */
    char **dirs;
    size_t dir_count, dir_capacity;
};

/* stopped_source_open - @paths: data directories or their folders of history, separated by commas.
 * Suspends. **Returns** 1; 0 if @paths is something else, such as a folder of pieces; an error with
 * @out_why. Close it in any case. */
int stopped_source_open(struct stopped_source *source, const char *paths,
                        char out_why[512]) SKEIN_MUST_CHECK;
void stopped_source_close(struct stopped_source *source);

#endif
