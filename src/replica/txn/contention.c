/* SPDX-License-Identifier: Apache-2.0 */
#include "replica/txn/contention.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/amount.h"
#include "replica/locks/locks.h"

#define SHOWN_NS UINT64_C(10000000000)
/* Contention is spreading while more than one in this many writes finds a new contended key. */
#define SPREAD_PER_KEY 16u
#define SPREAD_MAX (4 * SPREAD_PER_KEY)

struct txn_key_name
txn_key_name_of(struct bytes key)
{
    struct txn_key_name name = {.is_cut = key.count > TXN_KEY_NAME_BYTES};
    name.count = (uint8_t)(name.is_cut ? TXN_KEY_NAME_BYTES : key.count);
    if (name.count > 0)
        memcpy(name.data, key.data, name.count);
    return name;
}

const char *
txn_key_name_text(const struct txn_key_name *name, char out_text[TXN_KEY_NAME_TEXT_BYTES])
{
    char *at = out_text;
    for (const uint8_t *byte = name->data; byte < name->data + name->count; byte++) {
        if (*byte >= ' ' && *byte <= '~' && *byte != '\\')
            *at++ = (char)*byte;
        else
            at += snprintf(at, 5, "\\x%02x", *byte);
    }
    snprintf(at, 4, "%s", name->is_cut ? "..." : "");
    return out_text;
}

/* The entry of @hash. In a full table, a new key replaces the one that has been quiet longest. */
static struct txn_contended_key *
entry_for(struct txn_contention *contention, uint64_t hash)
{
    struct txn_contended_key *entry = contention->keys;
    for (uint32_t i = 0; i < contention->count; i++) {
        if (contention->keys[i].hash == hash)
            return &contention->keys[i];
        if (contention->keys[i].last_ns < entry->last_ns)
            entry = &contention->keys[i];
    }
    if (contention->count < TXN_CONTENDED_COUNT_MAX)
        entry = &contention->keys[contention->count++];
    *entry = (struct txn_contended_key){hash};
    return entry;
}

void
txn_contention_note(struct txn_contention *contention, struct bytes key, uint64_t wait_count,
                    uint64_t now_ns)
{
    struct txn_contended_key *entry = entry_for(contention, txn_key_hash(key.data, key.count));
    bool was_cold = contention->last_ns == 0 || contention->last_ns + contention->hot_ns <= now_ns;
    if (entry->last_ns + SHOWN_NS <= now_ns)
        entry->wait_count = 0;
    if (was_cold)
        contention->spread = 0;
    if (entry->last_ns == 0 || entry->last_ns + contention->hot_ns <= now_ns)
        contention->spread = (uint8_t)amount_min(contention->spread + SPREAD_PER_KEY, SPREAD_MAX);
    contention->has_one_conflict = was_cold && wait_count == 1;
    entry->wait_count += wait_count;
    entry->name = txn_key_name_of(key);
    entry->last_ns = contention->last_ns = now_ns;
}

static const struct txn_contended_key *
find(const struct txn_contention *contention, struct bytes key)
{
    uint64_t hash = txn_key_hash(key.data, key.count);
    for (uint32_t i = 0; i < contention->count; i++)
        if (contention->keys[i].hash == hash)
            return &contention->keys[i];
    return NULL;
}

bool
txn_contention_is_hot(const struct txn_contention *contention, struct bytes key, uint64_t now_ns)
{
    if (contention->last_ns + contention->hot_ns <= now_ns)
        return false;
    const struct txn_contended_key *entry = find(contention, key);
    return entry && entry->last_ns + contention->hot_ns > now_ns;
}

void
txn_contention_count_write(struct txn_contention *contention)
{
    contention->spread -= contention->spread > 0;
}

bool
txn_contention_is_spreading(const struct txn_contention *contention, uint64_t now_ns)
{
    return contention->spread > SPREAD_PER_KEY && contention->last_ns + contention->hot_ns > now_ns;
}

static int
compare_waits(const void *a, const void *b)
{
    const struct txn_contended_key *first = a, *second = b;
    return (first->wait_count < second->wait_count) - (first->wait_count > second->wait_count);
}

void
txn_contention_add(struct txn_contention *sum, const struct txn_contention *contention,
                   uint64_t now_ns)
{
    for (uint32_t i = 0; i < contention->count; i++) {
        struct txn_contended_key key = contention->keys[i];
        if (key.last_ns + SHOWN_NS <= now_ns || key.wait_count == 0)
            continue;
        struct txn_contended_key *entry = entry_for(sum, key.hash);
        key.wait_count += entry->wait_count;
        *entry = key;
    }
    qsort(sum->keys, sum->count, sizeof(*sum->keys), compare_waits);
}
