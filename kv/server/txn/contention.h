/* SPDX-License-Identifier: Apache-2.0 */
#ifndef KV_TXN_CONTENTION_H
#define KV_TXN_CONTENTION_H

#include <stdbool.h>

#include "kv/command/batch.h"

/* The keys for which one server's transactions have recently competed. It decides which writes form
 * groups, and is shown to operators. Forgetting a key costs only another conflict. */

#define KV_CONTENDED_COUNT_MAX 64u
#define KV_KEY_NAME_BYTES 63u
#define KV_KEY_NAME_TEXT_BYTES (4 * KV_KEY_NAME_BYTES + 4)

/* The beginning of a key, for people to read. */
struct kv_key_name {
    uint8_t count;
    bool is_cut;
    uint8_t data[KV_KEY_NAME_BYTES];
};

struct kv_contended_key {
    uint64_t hash; /* txn_key_hash */
    uint64_t last_ns;
    uint64_t wait_count; /* commands that met a conflict or waited, since it became contended */
    struct kv_key_name name;
};

/* It is empty when zeroed. */
struct kv_contention {
    struct kv_contended_key keys[KV_CONTENDED_COUNT_MAX];
    uint32_t count;
    uint64_t last_ns;      /* of any key */
    uint64_t hot_ns;       /* how long a key stays contended; its owner sets this */
    bool has_one_conflict; /* and no other recent sign of contention, on any key */
    /* Rises with each key that becomes contended, and falls with each write. */
    uint8_t spread;
};

struct kv_key_name kv_key_name_of(struct kv_arg key);
/* kv_key_name_text - @name in printable ASCII, with other bytes as \xNN. **Returns** @out_text. */
const char *kv_key_name_text(const struct kv_key_name *name, char out_text[KV_KEY_NAME_TEXT_BYTES]);
/* kv_contention_note - @wait_count commands have just competed for @key. */
void kv_contention_note(struct kv_contention *contention, struct kv_arg key, uint64_t wait_count,
                        uint64_t now_ns);
/* kv_contention_is_hot - whether that has happened within the last hot_ns. */
bool kv_contention_is_hot(const struct kv_contention *contention, struct kv_arg key,
                          uint64_t now_ns);
/* kv_contention_count_write - a write that may join a group has begun. */
void kv_contention_count_write(struct kv_contention *contention);
/* kv_contention_is_spreading - whether new keys become contended so often that a write is likely to
 * have a rival even if none of its keys is hot yet. */
bool kv_contention_is_spreading(const struct kv_contention *contention, uint64_t now_ns);
/* kv_contention_add - add the keys of the last ten seconds to @sum, and sort it by descending
 * wait_count. */
void kv_contention_add(struct kv_contention *sum, const struct kv_contention *contention,
                       uint64_t now_ns);

#endif
