/* SPDX-License-Identifier: Apache-2.0 */
#ifndef APP_HISTORY_LIST_H
#define APP_HISTORY_LIST_H

#include "app/history/bursts.h"
#include "app/history/history.h"
#include "resp/arg.h"

/* A listing of writes, which skein history list decodes and skein undo finds by a replay. */

struct rows {
    struct row *list;
    size_t count, capacity;
    /* Rows that are further than this from the wanted time were dropped. */
    bool is_cut;
    uint64_t edge_ms;
};

/* Set `listing`, and zero the rest. */
struct lister {
    const struct history_listing *listing;
    struct rows before, after;
    uint64_t found_count;
    struct bursts bursts;
};

/* listing_selects - by its key or its pattern. */
bool listing_selects(const struct history_listing *listing, struct kv_arg key);
void row_set_key(struct row *row, struct kv_arg key);

/* lister_add - in any order. It sets the row's `order`. */
void lister_add(struct lister *lister, struct row *row);
/* lister_finish - sort the rows and find the bursts. */
void lister_finish(struct lister *lister);
/* lister_print - @hint names the flags that show earlier writes. */
void lister_print(const struct lister *lister, const char *hint);
/* row_print - one line. @burst, which may be NULL, is the one that @row begins. */
void row_print(const struct row *row, const struct burst *burst);
/* lister_deinit - it is then empty, and may be used again. */
void lister_deinit(struct lister *lister);

#endif
