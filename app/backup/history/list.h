/* SPDX-License-Identifier: Apache-2.0 */
#ifndef APP_HISTORY_LIST_H
#define APP_HISTORY_LIST_H

#include "app/backup/history/bursts.h"
#include "app/backup/history/history.h"
#include "resp/arg.h"

/* A listing of writes, which skein history list decodes and skein undo finds by a replay. */

struct rows {
    struct row *list;
    size_t count, capacity;
    /* If is_cut is set, rows further from the wanted time than edge_ms were dropped. */
    bool is_cut;
    uint64_t edge_ms;
};

/* To initialize a lister, set `listing` and zero the rest. */
struct lister {
    const struct history_listing *listing;
    struct rows before, after;
    uint64_t found_count;
    uint64_t typed_count, untyped_count; /* of a service's commands, without its timer's */
    struct bursts bursts;
};

/* listing_selects - whether @key matches the listing's key or pattern. */
bool listing_selects(const struct history_listing *listing, struct kv_arg key);
void row_set_key(struct row *row, struct kv_arg key);

/* lister_add - add a row, and set its `order`. Rows may be added in any order. */
void lister_add(struct lister *lister, struct row *row);
/* lister_finish - sort the rows and find the bursts. */
void lister_finish(struct lister *lister);
/* lister_print - print the rows and the bursts. @hint names the flags that show earlier writes. */
void lister_print(const struct lister *lister, const char *hint);
/* row_print - print @row on one line. @burst is the burst that @row begins, or NULL. */
void row_print(const struct row *row, const struct burst *burst);
/* lister_deinit - free the rows. The lister is then empty, and may be used again. */
void lister_deinit(struct lister *lister);

/* ---- typed.c ---- */

/* lister_add_command - add a service's @command as @row, if the listing selects it. */
void lister_add_command(struct lister *lister, struct row row, struct bytes command);
/* lister_read_journal - the same for each write in a replay's journal, as in struct history_save.
 */
int lister_read_journal(void *lister, const char *path, char out_why[512]);

#endif
