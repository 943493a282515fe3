/* SPDX-License-Identifier: Apache-2.0 */
#include "cluster/partition/report/outlook.h"

#include <stdio.h>
#include <string.h>

#include "base/amount.h"
#include "cluster/partition/internal.h"
#include "replica/replica.h"

struct abort_note {
    struct partition_host *host;
    uint32_t child;
    const char *why;
};

static int64_t
note_abort(void *arg)
{
    const struct abort_note *note = arg;
    struct partition_outlook *outlook = &note->host->outlook;
    if (outlook->aborted_child != note->child)
        snprintf(outlook->abort_reason, sizeof outlook->abort_reason, "node %u: %.220s",
                 note->host->options.replica.node, note->why);
    outlook->aborted_child = note->child;
    return 0;
}

void
outlook_note_abort(struct partition_host *host, uint32_t child, const char *why)
{
    partition_on_shard(0, note_abort, &(struct abort_note){host, child, why});
}

static void
put_text(struct wire_writer *out, const char *text)
{
    wire_put_u8(out, (uint8_t)strlen(text));
    wire_put_raw(out, text, strlen(text));
}

static bool
has_committed_since(const struct partition_map *map, uint32_t child)
{
    for (uint32_t i = 0; map && i < map->count; i++)
        if (partition_at(map, i)->id >= child)
            return true;
    return false;
}

void
outlook_put(const struct partition_host *host, struct wire_writer *reply)
{
    const struct partition_outlook *own = &host->outlook;
    bool has_reason = !has_committed_since(host->shards[0]->map, own->aborted_child);
    bool leads = host->options.root && replica_leads(host->options.root);
    wire_put_u32(reply, OUTLOOK_TAG);
    wire_put_u64(reply, leads ? own->left_bytes : 0);
    wire_put_u32(reply, leads ? own->abort_count : 0);
    wire_put_u32(reply, has_reason ? own->aborted_child : 0);
    put_text(reply, leads && controller_is_current(host) ? own->lack : "");
    put_text(reply, has_reason ? own->abort_reason : "");
}

/* Reads a text, and replaces unprintable characters, because the text is shown on terminals. */
static void
get_text(struct wire_reader *in, char out[PARTITION_REASON_BYTES])
{
    size_t count = wire_get_u8(in), at = 0;
    const uint8_t *text = wire_get_raw(in, count);
    for (; text && at < count && at + 1 < PARTITION_REASON_BYTES; at++)
        out[at] = (char)(text[at] >= ' ' && text[at] <= '~' ? text[at] : '?');
    out[at] = '\0';
}

void
outlook_merge(struct partition_outlook *outlook, struct wire_reader *in)
{
    struct partition_outlook one = {.left_bytes = wire_get_u64(in) & INT64_MAX};
    one.abort_count = wire_get_u32(in);
    one.aborted_child = wire_get_u32(in);
    get_text(in, one.lack);
    get_text(in, one.abort_reason);
    if (in->failed)
        return;
    outlook->left_bytes = amount_max(outlook->left_bytes, one.left_bytes);
    outlook->abort_count = (uint32_t)amount_max(outlook->abort_count, one.abort_count);
    if (one.lack[0])
        memcpy(outlook->lack, one.lack, sizeof one.lack);
    if (one.aborted_child > outlook->aborted_child) {
        outlook->aborted_child = one.aborted_child;
        memcpy(outlook->abort_reason, one.abort_reason, sizeof one.abort_reason);
    }
}
