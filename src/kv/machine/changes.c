/* SPDX-License-Identifier: Apache-2.0 */
#include "kv/machine/changes.h"

#include "kv/machine/exec.h"

#define HALF_BYTES ((size_t)1 << 20)
#define UNASKED_MS_MAX 30000u

struct keyspace_changes {
    uint64_t id, asked_ms;
    uint64_t offset; /* of the older half */
    struct wire_writer older, newer;
};

void
kv_changes_close(struct keyspace *keys)
{
    if (!keys->changes)
        return;
    wire_writer_deinit(&keys->changes->older);
    wire_writer_deinit(&keys->changes->newer);
    mem_free(keys->changes);
    keys->changes = NULL;
}

static void
record(struct keyspace *keys, const struct kv_arg *key)
{
    struct keyspace_changes *changes = keys->changes;
    if (keys->time_ms > changes->asked_ms + UNASKED_MS_MAX) {
        kv_changes_close(keys);
        return;
    }
    if (changes->newer.count >= HALF_BYTES) {
        struct wire_writer dropped = changes->older;
        changes->offset += dropped.count;
        changes->older = changes->newer;
        changes->newer = dropped;
        changes->newer.count = 0;
    }
    wire_put_u32(&changes->newer, key ? (uint32_t)key->count : KV_CHANGES_ALL);
    wire_put_u64(&changes->newer, keys->origin);
    if (key)
        wire_put_raw(&changes->newer, key->data, key->count);
}

void
kv_changes_report(struct keyspace *keys, const struct kv_arg *key)
{
    if (keys->observer)
        keys->observer->changed(keys->observer, key ? keys->db : 0, key);
    if (keys->listener.changed)
        keys->listener.changed(keys->listener.owner, key, keys->origin);
    if (keys->changes)
        record(keys, key);
}

KV_EXEC_COMMAND(origin)
{
    exec->keys->origin = argv[1].count == 8 ? wire_load(argv[1].data, 8) : 0;
}

/* Appends @half from @skip on, and returns how much of @skip lies behind it. */
static uint64_t
put_half(struct wire_writer *out, const struct wire_writer *half, uint64_t skip)
{
    if (skip >= half->count)
        return skip - half->count;
    wire_put_raw(out, half->data + skip, half->count - skip);
    return 0;
}

KV_EXEC_COMMAND(changes)
{
    struct keyspace *keys = exec->keys;
    if (argv[1].count != KV_CHANGES_QUERY_BYTES || !exec->out) {
        kv_exec_syntax_error(exec);
        return;
    }
    uint64_t id = wire_load(argv[1].data, 8), offset = wire_load(argv[1].data + 8, 8);
    bool is_complete = keys->changes != NULL;
    if (!keys->changes) {
        keys->changes = mem_zalloc(sizeof(*keys->changes));
        keys->changes->id = wire_load(argv[1].data + 16, 8);
    }
    struct keyspace_changes *changes = keys->changes;
    uint64_t end = changes->offset + changes->older.count + changes->newer.count;
    is_complete = is_complete && id == changes->id && offset >= changes->offset && offset <= end;
    changes->asked_ms = kv_keyspace_now_ms(keys);
    wire_put_u8(exec->out, is_complete ? KV_CHANGES_COMPLETE : KV_CHANGES_GAP);
    wire_put_u64(exec->out, changes->id);
    wire_put_u64(exec->out, end);
    if (is_complete)
        put_half(exec->out, &changes->newer,
                 put_half(exec->out, &changes->older, offset - changes->offset));
}
