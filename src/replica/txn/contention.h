/* SPDX-License-Identifier: Apache-2.0 */
#ifndef TXN_CONTENTION_H
#define TXN_CONTENTION_H

#include <stdbool.h>

#include "base/bytes.h"

/* The keys for which one server's transactions have recently competed. It is shown to operators,
 * and decides which of the store's writes form groups. Forgetting a key costs only another
 * conflict. */

#define TXN_CONTENDED_COUNT_MAX 64u
#define TXN_KEY_NAME_BYTES 63u
#define TXN_KEY_NAME_TEXT_BYTES (4 * TXN_KEY_NAME_BYTES + 4)

/* The beginning of a key, for people to read. */
struct txn_key_name {
    uint8_t count;
    bool is_cut;
    uint8_t data[TXN_KEY_NAME_BYTES];
};

struct txn_contended_key {
    uint64_t hash; /* txn_key_hash */
    uint64_t last_ns;
    uint64_t wait_count; /* commands that met a conflict or waited, since it became contended */
    struct txn_key_name name;
};

/* It is empty when zeroed. */
struct txn_contention {
    struct txn_contended_key keys[TXN_CONTENDED_COUNT_MAX];
    uint32_t count;
    uint64_t last_ns;      /* of any key */
    uint64_t hot_ns;       /* how long a key stays contended; its owner sets this */
    bool has_one_conflict; /* and no other recent sign of contention, on any key */
    /* Rises with each key that becomes contended, and falls with each write. */
    uint8_t spread;
};

struct txn_key_name txn_key_name_of(struct bytes key);
/* txn_key_name_text - @name in printable ASCII, with other bytes as \xNN. **Returns** @out_text. */
const char *txn_key_name_text(const struct txn_key_name *name,
                              char out_text[TXN_KEY_NAME_TEXT_BYTES]);
/* txn_contention_note - @wait_count commands have just competed for @key. */
void txn_contention_note(struct txn_contention *contention, struct bytes key, uint64_t wait_count,
                         uint64_t now_ns);
/* txn_contention_is_hot - whether that has happened within the last hot_ns. */
bool txn_contention_is_hot(const struct txn_contention *contention, struct bytes key,
                           uint64_t now_ns);
/* txn_contention_count_write - a write that may join a group has begun. */
void txn_contention_count_write(struct txn_contention *contention);
/* txn_contention_is_spreading - whether new keys become contended so often that a write is likely
 * to have a rival even if none of its keys is hot yet. */
bool txn_contention_is_spreading(const struct txn_contention *contention, uint64_t now_ns);
/* txn_contention_add - add the keys of the last ten seconds to @sum, and sort it by descending
 * wait_count. */
void txn_contention_add(struct txn_contention *sum, const struct txn_contention *contention,
                        uint64_t now_ns);

#endif
