/* SPDX-License-Identifier: Apache-2.0 */
#include "kv/machine/loans.h"

#include "base/sometimes.h"
#include "base/text/decimal.h"
#include "kv/machine/exec.h"
#include "skein/shard.h"

/* Releases the loans that lie beyond the offset @at, and returns their bytes. */
static size_t
release_beyond(struct kv_loans *loans, size_t at)
{
    size_t bytes = 0;
    while (loans->count > 0 && loans->items[loans->count - 1].at > at) {
        struct bytes *value = &loans->items[--loans->count].value;
        bytes += value->count;
        bytes_unref(value);
    }
    return bytes;
}

/* ---- the caller ---- */

static void
drop_loans(struct bytes_owned *owned)
{
    struct kv_loans *loans = owned->context;
    skein_assert(loans->count == 0);
    bytes_unref(&loans->batch);
    mem_free(loans->items);
    mem_free(loans);
}

struct kv_loans *
kv_loans_open(struct bytes *batch, struct kv_lending_terms terms)
{
    struct kv_loans *loans = mem_alloc(sizeof(*loans));
    skein_assert(batch->buf && terms.value_bytes_min > 0);
    *loans = (struct kv_loans){bytes_ref(*batch), skein_shard_current(), terms};
    loans->owned = (struct bytes_owned){
        .buf = {.refs = 1, .capacity_bytes = BYTES_OWNED}, .drop = drop_loans, .context = loans};
    batch->buf = &loans->owned.buf;
    return loans;
}

bool
kv_loans_are_in(const struct kv_loans *loans, struct bytes reply)
{
    return loans->count > 0 && reply.count > 0 && reply.data[reply.count - 1] == KV_LENT;
}

struct bytes
kv_loans_text(const struct kv_loans *loans, struct bytes reply, size_t index)
{
    size_t begin = index > 0 ? loans->items[index - 1].at : 0;
    size_t end = index < loans->count ? loans->items[index].at : reply.count - 1;
    skein_assert(begin < end && end < reply.count);
    return (struct bytes){reply.buf, reply.data + begin, end - begin};
}

void
kv_loans_fill(const struct kv_loans *loans, struct bytes reply, struct wire_writer *out)
{
    for (size_t i = 0; i <= loans->count; i++) {
        struct bytes text = kv_loans_text(loans, reply, i);
        wire_put_raw(out, text.data, text.count);
        if (i < loans->count)
            wire_put_raw(out, loans->items[i].value.data, loans->items[i].value.count);
    }
}

/* A message to the leader may still refer to the batch, and then frees @loans later. */
void
kv_loans_close(struct kv_loans *loans, struct bytes *batch)
{
    struct bytes own = {.buf = &loans->owned.buf};
    (void)release_beyond(loans, 0);
    loans->terms = (struct kv_lending_terms){0};
    *batch = loans->batch;
    bytes_unref(&own);
}

/* ---- the machine ---- */

struct kv_loans *
kv_loans_begin(struct bytes batch, const struct wire_writer *reply)
{
    if (!batch.buf || batch.buf->capacity_bytes != BYTES_OWNED)
        return NULL;
    const struct bytes_owned *owned = BASE_CONTAINER_OF(batch.buf, struct bytes_owned, buf);
    if (owned->drop != drop_loans)
        return NULL;
    struct kv_loans *loans = owned->context;
    if (loans->shard != skein_shard_current() || !loans->terms.charge ||
        batch.count != loans->batch.count)
        return NULL;
    (void)release_beyond(loans, 0);
    loans->reply = reply;
    return reply && reply->count == 0 ? loans : NULL;
}

/* A table on disk would lend its mapped file. A slow client would then keep old pages from being
 * reused, and sending a page that has left memory would block the shard. The view of a long
 * read does not show which kind of table lies behind it. */
static bool
is_in_memory(const struct keyspace *keys, const struct keyspace_entry *entry)
{
    return entry->held.buf && !keys->table->ops->disk && !keys->may_yield;
}

bool
kv_exec_lend(struct kv_exec *exec, const struct keyspace_entry *entry)
{
    struct kv_loans *loans = exec->loans;
    size_t bytes = entry->value_bytes;
    char head[1 + DECIMAL_BYTES_MAX] = "$";
    if (bytes < loans->terms.value_bytes_min || exec->out != loans->reply ||
        !is_in_memory(exec->keys, entry) || exec->too_large ||
        kv_exec_room(exec) < bytes + KV_BULK_FRAME_BYTES ||
        !loans->terms.charge(loans->terms.owner, bytes))
        return false;
    sometimes("reply.value_lent");
    loans->charged_bytes += bytes;
    wire_put_raw(exec->out, head, 1 + decimal_put(head + 1, bytes));
    wire_put_raw(exec->out, "\r\n\r\n", 4);
    mem_grow(&loans->items, &loans->capacity, loans->count, sizeof(*loans->items));
    loans->items[loans->count++] = (struct kv_loan){
        exec->out->count - 2, bytes_ref((struct bytes){entry->held.buf, entry->value, bytes})};
    exec->out_bytes_max -= bytes; /* the limit on replies counts a loan too */
    return true;
}

void
kv_exec_rewind(struct kv_exec *exec, size_t at)
{
    exec->out->count = at;
    if (exec->loans && exec->out == exec->loans->reply)
        exec->out_bytes_max += release_beyond(exec->loans, at);
}
