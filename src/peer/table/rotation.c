/* SPDX-License-Identifier: Apache-2.0 */
/* Signs and checks endorsements, and keeps this node's key history. */
#include "peer/rotation.h"

#include <errno.h>
#include <string.h>

#include "disk/smallfile.h"
#include "obs/log.h"
#include "peer/table/entry.h"
#include "skein/error.h"
#include "skein/call.h"

#define FILE_NAME "successions"
#define FILE_VERSION 1

_Static_assert(sizeof(struct key_history) == 33 + SUCCESSION_COUNT_MAX * 128, "it has no padding");

static const char magic[8] = {'S', 'K', 'E', 'I', 'N', 'S', 'U', 'C'};

/* Appends what the previous key of @node signs. It names the node and the cluster, so that the
 * signature is of no use elsewhere. */
static void
put_signed_text(struct wire_writer *out, const char *cluster_name, uint32_t node,
                const struct skein_public_key *next)
{
    static const char context[] = "skein successor";
    wire_put_raw(out, context, sizeof context - 1);
    wire_put_u32(out, node);
    wire_put_raw(out, next->bytes, sizeof next->bytes);
    wire_put_raw(out, cluster_name, strlen(cluster_name));
}

static void
endorse(const struct replica_keys *keys, const char *cluster_name, uint32_t node,
        uint8_t out_signature[SKEIN_SIGNATURE_BYTES])
{
    struct wire_writer text = {0};
    put_signed_text(&text, cluster_name, node, &keys->key);
    keys->sign(keys, true, text.data, text.count, out_signature);
    wire_writer_deinit(&text);
}

static bool
is_genuine(const struct replica_keys *keys, const char *cluster_name, uint32_t node,
           const struct succession *step)
{
    struct wire_writer text = {0};
    if (!replica_key_is_set(&step->previous))
        return false;
    put_signed_text(&text, cluster_name, node, &step->next);
    bool is_signed = keys->verify(&step->previous, text.data, text.count, step->signature);
    wire_writer_deinit(&text);
    return is_signed;
}

/* ---- the keys of peers ---- */

bool
rotation_endorses(const struct replica_keys *keys, const char *cluster_name, uint32_t node,
                  const struct skein_public_key *known, const struct skein_public_key *key,
                  struct bytes credential)
{
    struct succession step = {.previous = *known, .next = *key};
    if (credential.count != 1 + sizeof step.signature ||
        credential.data[0] != CREDENTIAL_ENDORSEMENT)
        return false;
    memcpy(step.signature, credential.data + 1, sizeof step.signature);
    return is_genuine(keys, cluster_name, node, &step);
}

bool
rotation_leads_from(const struct replica_keys *keys, const char *cluster_name, uint32_t node,
                    const struct skein_public_key *known, const struct key_history *history)
{
    const struct skein_public_key *key = &history->current;
    skein_assert(history->count <= SUCCESSION_COUNT_MAX);
    /* Walk backwards, because a rotation that was given up leaves an entry that leads nowhere. */
    for (size_t i = history->count; i > 0 && !skein_public_key_equal(key, known); i--) {
        const struct succession *step = &history->list[i - 1];
        if (skein_public_key_equal(&step->next, key) && is_genuine(keys, cluster_name, node, step))
            key = &step->previous;
    }
    return skein_public_key_equal(key, known);
}

/* ---- this node's key ---- */

bool
rotation_put_credential(const struct replica_keys *keys, const char *cluster_name, uint32_t node,
                        struct wire_writer *out)
{
    if (!replica_key_is_set(&keys->previous))
        return false;
    wire_put_u8(out, CREDENTIAL_ENDORSEMENT);
    endorse(keys, cluster_name, node, wire_put_space(out, SKEIN_SIGNATURE_BYTES));
    return true;
}

void
rotation_begin_history(struct peer_table *table)
{
    const struct replica_keys *keys = table->keys;
    struct key_history *history = &table->history;
    history->current = keys->key;
    if (!replica_key_is_set(&keys->previous))
        return;
    history->list[0] = (struct succession){.previous = keys->previous, .next = keys->key};
    endorse(keys, table->cluster_name, table->node, history->list[0].signature);
    history->count = 1;
}

void
peer_table_own_history(struct peer_table *table, struct key_history *out_history)
{
    peer_table_lock(table);
    *out_history = table->history;
    peer_table_unlock(table);
}

/* Puts the stored entries before this start's. **Returns** whether the file lacks that one. */
static bool
merge(struct key_history *history, struct bytes stored)
{
    const size_t entry_bytes = sizeof history->list[0];
    size_t count = stored.count / entry_bytes;
    if (count == 0)
        return history->count > 0;
    const uint8_t *end = stored.data + count * entry_bytes;
    if (history->count > 0 && memcmp(end - entry_bytes, history->list, entry_bytes) == 0)
        history->count = 0;
    size_t own_count = history->count;
    if (count + own_count > SUCCESSION_COUNT_MAX)
        count = SUCCESSION_COUNT_MAX - own_count;
    memmove(history->list + count, history->list, own_count * entry_bytes);
    memcpy(history->list, end - count * entry_bytes, count * entry_bytes);
    history->count = (uint8_t)(count + own_count);
    return own_count > 0;
}

void
peer_table_keep_history(struct peer_table *table, const char *dir)
{
    struct key_history history;
    struct bytes stored = {0};
    char why[512];
    skein_assert(skein_shard_index() == table->shard);
    if (!table->keys || table->has_kept_history)
        return;
    peer_table_own_history(table, &history);
    int rc = smallfile_read(dir, FILE_NAME, magic, FILE_VERSION, 2 * sizeof history, &stored, why);
    /* A damaged history is lost, and only matters to a node that has missed those rotations. */
    if (rc == -ENOENT || rc == -SKEIN_ECORRUPT)
        rc = 0;
    if (rc == 0 && merge(&history, stored))
        rc = smallfile_write(dir, FILE_NAME, magic, FILE_VERSION, history.list,
                             history.count * sizeof history.list[0]);
    bytes_unref(&stored);
    if (rc < 0) {
        if (rc != -SKEIN_ECANCELED)
            obs_log(OBS_WARN, "link", "cannot keep the history of this node's key",
                    "node=%u error=%s", table->node, skein_error_name(rc));
        return;
    }
    table->has_kept_history = true;
    peer_table_lock(table);
    table->history = history;
    peer_table_unlock(table);
}
