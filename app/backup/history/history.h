/* SPDX-License-Identifier: Apache-2.0 */
#ifndef APP_HISTORY_H
#define APP_HISTORY_H

#include "app/client/nodes.h"
#include "cluster/history/fetch.h"

/* The command-line side of the history (docs/design/recovery.md). The functions run inside
 * nodes_run. */

/* ---- cmd_history.c ---- */

/* history_export_from_nodes - history_export, with the nodes as its source. */
int history_export_from_nodes(struct history_export *export, uint64_t timeout_ns,
                              char out_why[512]) SKEIN_MUST_CHECK;
/* history_erase - the whole command, with a shard of its own. **Returns** the exit status. */
int history_erase(const struct nodes *nodes, uint64_t timeout_ns, bool is_confirmed);

/* ---- source.c ---- */

/* A source of history that asks the nodes at --connect. */
struct api_source {
    struct history_source base;
    uint64_t timeout_ns;
    bool waits_for_majority; /* if false, the source uses the history of whichever nodes answer */
};
struct api_source api_source_of(uint64_t timeout_ns);

/* history_parse_moment - parse @text, or print why it is invalid and return false. It is called
 * outside nodes_run. */
bool history_parse_moment(const char *command, const char *text, struct moment *out_moment);
/* history_print_reach - print one line on how far back a result of describe-history reaches. */
struct json_t;
void history_print_reach(const struct json_t *described);

/* ---- places.c ---- */

/* history_print_places - print how far back each backup destination reaches, and when it was last
 * rehearsed. */
void history_print_places(const struct json_t *described);

/* ---- save.c ---- */

struct history_save {
    struct moment moment;
    const char *history; /* pieces, or stopped nodes' directories; NULL: the cluster */
    const char *program; /* a service's program; may be NULL */
    bool is_stale;       /* as for history_fetch_moment */
    uint64_t timeout_ns;
    const char *path;  /* where the backup is written; an existing file is overwritten */
    bool is_temporary; /* the path is temporary, so work files go elsewhere and not beside it */
    /* With this, `program` writes a temporary journal of the changes since the moment, instead of
     * a backup. After success, out_why then says why writes may be missing, or is empty. */
    int (*read_journal)(void *arg, const char *path, char out_why[512]);
    void *arg;
};
/* history_save - write a backup of the state at the chosen moment, and print that moment on
 * standard error. **Returns** 0; with @out_why, -SKEIN_ECORRUPT for a missing, damaged or foreign
 * piece, or another error. */
int history_save(const struct history_save *save, char out_why[512]) SKEIN_MUST_CHECK;

/* history_warn_of_memory - say, only once, that a replay continues on disk. */
void history_warn_of_memory(void);

/* ---- list.c ---- */

struct history_listing {
    const char *history, *program; /* as in struct history_save */
    uint64_t timeout_ns;
    uint64_t from_ms, until_ms;
    uint64_t around_ms; /* list the writes nearest to this time; 0 lists the latest writes */
    const char *key, *pattern;
    bool only_deletions, json;
    uint32_t count_max;
};
/* history_list - **Returns** the exit status. */
int history_list(const struct history_listing *listing);

#endif
