/* SPDX-License-Identifier: Apache-2.0 */
#include <errno.h>
#include <string.h>

#include "cluster/partition/internal.h"
#include "disk/smallfile.h"
#include "obs/log.h"
#include "replica/keys/endorsement.h"

#define FILE_NAME "successions"
#define FILE_VERSION 1

_Static_assert(sizeof(struct key_history) == 33 + SUCCESSION_COUNT_MAX * 128, "it has no padding");

static const char magic[8] = {'S', 'K', 'E', 'I', 'N', 'S', 'U', 'C'};

void
succession_init(struct partition_host *host)
{
    const struct skein_key *previous = host->options.previous_key;
    struct key_history *history = &host->key_history;
    struct wire_writer body = {0};
    history->current = host->key.public_key;
    if (!host->options.key || !previous)
        return;
    history->list[0] = (struct succession){previous->public_key, history->current};
    history->count = 1;
    endorsement_put(&body, host->cluster_name, host->options.replica.node, &history->current);
    skein_key_sign(previous, body.data, body.count, history->list[0].signature);
    wire_writer_deinit(&body);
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
succession_keep(struct partition_host *host)
{
    struct bytes stored = {0};
    char why[512];
    if (!host->options.key || host->has_kept_key_history)
        return;
    struct key_history history = host->key_history;
    int rc = smallfile_read(host->data_dir, FILE_NAME, magic, FILE_VERSION, 2 * sizeof history,
                            &stored, why);
    /* A damaged history is lost, and only matters to a node that has missed those rotations. */
    if (rc == -ENOENT || rc == -SKEIN_ECORRUPT)
        rc = 0;
    if (rc == 0 && merge(&history, stored))
        rc = smallfile_write(host->data_dir, FILE_NAME, magic, FILE_VERSION, history.list,
                             history.count * sizeof history.list[0]);
    bytes_unref(&stored);
    host->has_kept_key_history = rc == 0;
    if (rc == 0)
        host->key_history = history;
    else if (rc != -SKEIN_ECANCELED)
        obs_log(OBS_WARN, "partition", "cannot keep the history of this node's key",
                "node=%u error=%s", host->options.replica.node, skein_error_name(rc));
}

bool
succession_leads_from(const struct key_history *history, const char *cluster_name, uint32_t node,
                      const struct skein_public_key *known)
{
    const struct skein_public_key *key = &history->current;
    skein_assert(history->count <= SUCCESSION_COUNT_MAX);
    /* Backwards, because a rotation that was given up leaves an entry that leads nowhere. */
    for (size_t i = history->count; i > 0 && !skein_public_key_equal(key, known); i--) {
        const struct succession *entry = &history->list[i - 1];
        struct wire_writer body = {0};
        if (!skein_public_key_equal(&entry->next, key))
            continue;
        endorsement_put(&body, cluster_name, node, key);
        if (skein_public_key_verify(&entry->previous, body.data, body.count, entry->signature))
            key = &entry->previous;
        wire_writer_deinit(&body);
    }
    return skein_public_key_equal(key, known);
}
