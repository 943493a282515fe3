/* SPDX-License-Identifier: Apache-2.0 */
#ifndef APP_HISTORY_MISTAKE_H
#define APP_HISTORY_MISTAKE_H

#include "app/backup/history/list.h"
#include "app/backup/snapshot/rdb.h"
#include "kv/backup/writes.h"

/* The two replays of skein undo (docs/design/recovery.md). Every function here may suspend. */

/* Writes of one key that are this close together may be the steps of one operation. */
#define FOLLOW_MS 100u
#define FOLLOW_WRITES 4u
/* The longest pause between the batches of one mistake. */
#define CHAIN_MS 2000u
/* The writes up to this long before and after the mistake are accounted for. */
#define NEAR_MS 5000u
/* A kind of write that occurs this close to the end of the history is still going on. */
#define ONGOING_MS 1100u

/* ---- suspect.c: which writes were the mistake ---- */

struct mistake_search {
    const struct history_listing *listing; /* the pieces, the keys and the end of the search */
    const char *dir;     /* a work directory for the replays, which is created and removed */
    uint32_t db;         /* the only database to search, or KV_DB_COUNT for all */
    bool wants_vanished; /* search only for writes that removed keys */
    bool goes_back;      /* restore the whole state before the mistake, and not only its keys */
    bool takes_any_loss; /* with `goes_back`: accept any mass change if there is no deletion */
    bool is_exact;
    bool has_waited; /* the history ends over ONGOING_MS after the operator began the undo */
    const struct moment *given; /* the write that the operator has named; may be NULL */
};

struct mistake {
    bool is_found;
    struct burst span;          /* its first write, and the prefix and the databases of its keys */
    uint64_t from_ms, until_ms; /* all writes of the mistake lie in this span */
    uint64_t near_from_ms, near_until_ms; /* the other writes in this span are reported */
    /* If set, every write in the span is wrong. Otherwise the next fields say which are. */
    bool has_all_writes;
    struct numbers identities, families;
    struct numbers nearby; /* the families that are reported even outside the selection */
    bool has_new_routine;  /* many writes that count as routine began after it */
    bool is_running;       /* its writes went on while undo waited */
    uint32_t family_mask;
    /* By row_size: whether the application makes such writes too, and how many keys a write must
     * have to be told from those. */
    bool is_shared[ROW_SIZE_COUNT];
    uint32_t touched_min[ROW_SIZE_COUNT];
    struct numbers companions; /* the families that go with those of `families` on most keys */
    struct numbers ongoing;    /* the families that were written from ongoing_ms on */
    uint64_t ongoing_ms;
    uint64_t searched_ms; /* where the search ended */
    bool has_earlier;
    struct burst earlier; /* the last large burst before the mistake */
};

/* mistake_find - replay the history, print the suspects and choose among them.
 * **Returns** as replay_backup. Free the lists of @out_mistake in either case. */
int mistake_find(const struct mistake_search *search, struct mistake *out_mistake,
                 char out_why[512]) SKEIN_MUST_CHECK;
/* mistake_row_of - a row for @write, with only the fields that row_family needs. */
struct row mistake_row_of(const struct mistake_search *search, const struct kv_write *write);
bool mistake_selects(const struct mistake_search *search, uint8_t db, struct kv_arg key);

/* ---- selection.c: which writes a suspected burst stands for ---- */

/* selection_span - extend @burst over the batches around it, but not to before @from_ms. */
struct burst selection_span(const struct bursts *bursts, const struct burst *burst,
                            uint64_t from_ms, uint64_t pause_ms_max);
/* selection_propose - decide which writes in the span of @mistake are taken. */
void selection_propose(const struct bursts *bursts, const struct burst *burst, bool is_named,
                       struct mistake *mistake);
/* selection_covers - whether @key has the prefix of @span, and is in one of its databases. */
bool selection_covers(const struct burst *span, uint8_t db, struct kv_arg key);
/* mistake_has - whether @write, with the @row of mistake_row_of, belongs to @mistake. A similar
 * write up to @slack_ms after its end also counts. */
bool mistake_has(const struct mistake *mistake, const struct kv_write *write, const struct row *row,
                 uint64_t slack_ms);

/* ---- companions.c: the other commands that the mistake sent for each key ---- */

struct companions;
/* companions_open - call this at the start of each replay. **Ownership**: mem_free. */
struct companions *companions_open(struct mistake *mistake, const struct mistake_search *search);
/* companions_see - note a write. **Returns** @is_wrong, or false if the write only completes
 * another client's operation. */
bool companions_see(struct companions *companions, const struct kv_write *write,
                    const struct row *row, bool is_wrong);
/* companions_adopt - find the families of writes that accompany the mistake on most of its keys,
 * add them to the mistake, and print them. **Returns** whether there were any. */
bool companions_adopt(struct companions *companions);

/* ---- damage.c: which keys the wrong writes have changed ---- */

/* Where a change that is not undone lies: on selected keys, by its time, or on other keys. */
enum omitted_place { OMITTED_WITHIN, OMITTED_BEFORE, OMITTED_AFTER, OMITTED_BESIDE, OMITTED_COUNT };

/* To initialize this struct, set the first three fields and zero the rest. */
struct damage {
    const struct mistake_search *search;
    /* damage_find adds the companion writes (companions.c) to the mistake. */
    struct mistake *mistake;
    /* The RDB file that receives each key's value from before the mistake. It is NULL if only the
     * names are wanted. */
    const char *path;

    struct kv_write_visitor visitor;
    struct kv_scratch scratch;
    struct table *index; /* database and key -> struct record */
    struct wire_writer row_key;
    struct rdb_writer writer;
    int handle, failure;
    uint64_t file_bytes;
    int file_db;
    uint64_t write_count;
    uint64_t wrong_from_ms, wrong_until_ms; /* no part of a wrong write lies outside this span */
    bool has_gap; /* the history has a gap after the mistake, so some later writes are not seen */
    struct companions *companions;
    struct numbers last_writes; /* the last valid writes to keys with a wrong expiry */
    struct row row;             /* the write that is being replayed */
    struct burst omitted[OMITTED_COUNT];
    uint64_t routine_count;              /* the other changes within the mistake's span */
    bool omits_transaction, has_widened; /* reasons for another replay */
    bool is_loaded;      /* the caller sets this once it has written the old values */
    uint32_t unsure_dbs; /* the databases in which any key may have a later write that is unknown */
};

/* damage_find - replay the history again. **Returns** as replay_backup. Call damage_deinit in
 * either case. */
int damage_find(struct damage *damage, char out_why[512]) SKEIN_MUST_CHECK;
void damage_deinit(struct damage *damage);

/* damage_guard - the function to use as snapshot_load.guard when loading the file at `path`. */
bool damage_guard(void *damage, uint8_t db, struct kv_arg key, size_t offset,
                  struct snapshot_guard *out_guard);

/* damage_follow - read the nodes' writes since the end of the replay. Before the load, that keeps
 * deleted keys from returning. After it, it finds the keys that were written just before their old
 * values returned. The nodes' history begins at @reach_ms, which is 0 if that is unknown. */
void damage_follow(struct damage *damage, uint64_t reach_ms);

/* damage_report - name the keys that the load does not know to be wrong or in doubt. */
struct left_out;
void damage_report(struct damage *damage, struct left_out *left_out);

#endif
