/* SPDX-License-Identifier: Apache-2.0 */
#ifndef APP_HISTORY_MISTAKE_H
#define APP_HISTORY_MISTAKE_H

#include "app/backup/history/list.h"
#include "app/backup/snapshot/rdb.h"
#include "kv/backup/writes.h"

/* The two replays of skein undo (docs/design/0086-history.md). Every function here may suspend. */

/* Writes of one key that are this close together may be the steps of one operation. */
#define FOLLOW_MS 100u
#define FOLLOW_WRITES 4u

/* ---- suspect.c: which writes were the mistake ---- */

struct mistake_search {
    const struct history_listing *listing; /* the pieces, the keys and the end of the search */
    const char *dir;     /* a work directory for the replays, which is created and removed */
    int db;              /* the only database to search, or -1 for all */
    bool wants_vanished; /* search only for writes that removed keys */
    bool goes_back;      /* restore the whole state before the mistake, and not only its keys */
    bool takes_any_loss; /* with `goes_back`: accept any mass change if there is no deletion */
    const struct moment *given; /* the write that the operator has named; may be NULL */
};

struct mistake {
    bool is_found;
    struct row first;
    uint64_t from_ms, until_ms; /* all writes of the mistake lie in this span */
    /* If set, every write in that span is wrong. Otherwise only `first` and `members` are. */
    bool has_all_writes;
    struct burst_members members;
    uint32_t db_mask;     /* the databases of the keys that the mistake has harmed */
    bool may_create;      /* the mistake may have created keys */
    uint64_t searched_ms; /* where the search ended */
    bool has_earlier;
    struct burst earlier; /* the last large burst before the mistake */
};

/* mistake_find - replay the history, print the suspects and choose among them.
 * **Returns** as replay_backup. Free out_mistake->members in either case. */
int mistake_find(const struct mistake_search *search, struct mistake *out_mistake,
                 char out_why[512]) SKEIN_MUST_CHECK;
/* mistake_has - whether @write belongs to @mistake. A similar write up to @slack_ms after its
 * end also counts. */
bool mistake_has(const struct mistake *mistake, const struct mistake_search *search,
                 const struct kv_write *write, uint64_t slack_ms);
/* mistake_row_of - a row for @write, with only the fields that row_family needs. */
struct row mistake_row_of(const struct mistake_search *search, const struct kv_write *write);
bool mistake_selects(const struct mistake_search *search, uint8_t db, struct kv_arg key);

/* ---- companions.c: the other commands that the mistake sent for each key ---- */

struct companions;
struct companions *companions_open(struct mistake *mistake, const struct mistake_search *search);
void companions_close(struct companions *companions);
/* companions_begin - call this at the start of each replay. */
void companions_begin(struct companions *companions);
void companions_see(struct companions *companions, const struct kv_write *write, bool is_wrong);
/* companions_adopt - find the families of writes that accompany the mistake on most of its keys,
 * add them to the mistake, and print them. **Returns** whether there were any. */
bool companions_adopt(struct companions *companions);

/* ---- damage.c: which keys the wrong writes have changed ---- */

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
    bool has_gap; /* the history has a gap after the mistake, so some later writes are not seen */
    struct companions *companions;
    /* The identities of the last writes to large keys that then expired. The first sorted_count
     * of them are sorted. */
    uint64_t *last_writes;
    size_t last_write_count, sorted_count, last_write_capacity;
};

/* damage_find - replay the history again. **Returns** as replay_backup. Call damage_deinit in
 * either case. */
int damage_find(struct damage *damage, char out_why[512]) SKEIN_MUST_CHECK;
void damage_deinit(struct damage *damage);

/* damage_guard - the function to use as snapshot_load.guard when loading the file at `path`. */
bool damage_guard(void *damage, uint8_t db, struct kv_arg key, size_t offset,
                  struct snapshot_guard *out_guard);

/* Why a key that still exists has no old value to restore: the mistake created the key, or its old
 * value has expired. */
enum damage_left { DAMAGE_CREATED, DAMAGE_EXPIRED };
void damage_each_left(struct damage *damage,
                      void (*visit)(void *arg, enum damage_left why, uint8_t db, struct kv_arg key),
                      void *arg);

#endif
