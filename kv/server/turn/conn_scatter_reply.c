/* SPDX-License-Identifier: Apache-2.0 */
/* Merges the replies of a command's pieces into one reply (kv/server/turn/scatter.h). Each reply is
 * consumed as it is read. */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "base/spare.h"
#include "kv/command/command.h"
#include "kv/command/room.h"
#include "kv/compat/commands.h"
#include "kv/machine/keyspace/keyspace.h"
#include "kv/machine/keyspace/scan_cursor.h"
#include "kv/server/turn/scatter.h"
#include "skein/shard.h"
#include "resp/resp.h"
#include "resp/resp_reply.h"

#define for_each_piece(call, scatter)                                                          \
    for (struct kv_call *call = (scatter)->calls; call != (scatter)->calls + (scatter)->count; \
         call++)                                                                               \
        if (kv_scatter_counts(call))

static void
skip(struct bytes *reply, size_t count)
{
    reply->data += count;
    reply->count -= count;
}

/* Parses a line such as ":3\r\n" or "*3\r\n". */
static bool
take_number(struct bytes *reply, uint8_t kind, int64_t *out_value)
{
    const uint8_t *end = reply->count ? memchr(reply->data, '\r', reply->count) : NULL;
    if (!end || reply->data[0] != kind || (size_t)(end - reply->data) + 2 > reply->count ||
        !kv_resp_integer(reply->data + 1, (size_t)(end - reply->data) - 1, out_value) ||
        *out_value < 0)
        return false;
    skip(reply, (size_t)(end - reply->data) + 2);
    return true;
}

static bool
take_bulk(struct bytes *reply, struct kv_arg *out_text)
{
    int64_t bytes;
    if (!take_number(reply, '$', &bytes) || reply->count < (uint64_t)bytes + 2)
        return false;
    *out_text = (struct kv_arg){reply->data, (size_t)bytes};
    skip(reply, (size_t)bytes + 2);
    return true;
}

static bool
put_sum(struct kv_scatter_gather *scatter, struct wire_writer *out)
{
    int64_t sum = 0, value = 0;
    for_each_piece (call, scatter) {
        if (!take_number(&call->call.reply, ':', &value))
            return false;
        sum += value;
    }
    kv_reply_integer(out, sum);
    return true;
}

static bool
put_gathered(struct kv_scatter_gather *scatter, struct wire_writer *out)
{
    int64_t count;
    for_each_piece (call, scatter)
        if (!take_number(&call->call.reply, '*', &count))
            return false;
    kv_reply_array(out, scatter->argc - 1);
    for (uint32_t i = 1; i < scatter->argc; i++) {
        struct bytes *reply = &scatter->calls[scatter->call_of[i] - 1].call.reply;
        struct kv_reply_scan scan = {.resp3 = true};
        if (kv_reply_scan(&scan, reply->data, reply->count, reply->count) != 1)
            return false;
        wire_put_raw(out, reply->data, scan.position);
        skip(reply, scan.position);
    }
    return true;
}

/* Appends an array of the keys of all pieces. It omits keys that a partition no longer owns and,
 * unless @end is 0, keys whose hash is @end or above. */
static bool
put_keys(struct kv_scatter_gather *scatter, uint64_t end, struct wire_writer *out)
{
    struct wire_writer keys = {0};
    uint64_t count = 0;
    bool ok = true;
    for_each_piece (call, scatter) {
        struct kv_arg key;
        int64_t left = 0;
        ok = ok && take_number(&call->call.reply, '*', &left);
        for (; ok && left > 0 && (ok = take_bulk(&call->call.reply, &key)); left--) {
            if (!kv_slots_cover(call->slots, kv_slots_of(key)) ||
                (end && kv_keyspace_hash(key) >= end))
                continue;
            kv_reply_bulk(&keys, key.data, key.count);
            count++;
        }
    }
    kv_reply_array(out, count);
    wire_put_raw(out, keys.data, keys.count);
    wire_writer_deinit(&keys);
    return ok;
}

/* A step of SCAN ends at the lowest hash at which any of its pieces stopped. */
static bool
put_walked(struct kv_scatter_gather *scatter, struct wire_writer *out)
{
    uint64_t end = 0, end_hash = 0;
    char text[24];
    for_each_piece (call, scatter) {
        struct kv_arg cursor;
        int64_t number;
        if (!take_number(&call->call.reply, '*', &number) || number != 2 ||
            !take_bulk(&call->call.reply, &cursor) ||
            !kv_resp_integer(cursor.data, cursor.count, &number))
            return false;
        struct kv_batch_reader batch;
        if (kv_batch_open(&batch, call->call.command) < 0)
            return false;
        uint64_t hash = kv_scan_hash_of(kv_compat_scan_bits(batch.edition), (uint64_t)number);
        if (number > 0 && (end == 0 || hash < end_hash)) {
            end = (uint64_t)number;
            end_hash = hash;
        }
    }
    uint64_t next = end ? scatter->scan_base + end : 0;
    kv_reply_array(out, 2);
    kv_reply_bulk(out, text, (size_t)snprintf(text, sizeof(text), "%" PRIu64, next));
    return put_keys(scatter, end_hash, out);
}

static uint64_t
draw(const struct kv_scatter_gather *scatter)
{
    if (!scatter->drawn)
        return skein_random();
    uint8_t count[8];
    wire_store(count, ++*scatter->drawn, sizeof count);
    return kv_keyspace_hash((struct kv_arg){count, sizeof count});
}

/* Varies the piece whose reply is taken, so that RANDOMKEY covers all partitions. */
static void
put_any(const struct kv_scatter_gather *scatter, struct wire_writer *out)
{
    uint64_t first = draw(scatter);
    for (size_t i = 0; i < scatter->count; i++) {
        const struct kv_call *call = &scatter->calls[(first + i) % scatter->count];
        const struct bytes *reply = &call->call.reply;
        if (kv_scatter_counts(call) && reply->count > 1 && reply->data[1] != '-') {
            wire_put_raw(out, reply->data, reply->count);
            return;
        }
    }
    kv_reply_null(out);
}

static bool
put_pieces(struct kv_scatter_gather *scatter, struct wire_writer *out)
{
    switch (scatter->command->scatter) {
    case KV_SCATTER_SUM:
        return put_sum(scatter, out);
    case KV_SCATTER_GATHER:
        return put_gathered(scatter, out);
    case KV_SCATTER_CONCAT:
        return put_keys(scatter, 0, out);
    case KV_SCATTER_WALK:
        return put_walked(scatter, out);
    case KV_SCATTER_ANY:
        put_any(scatter, out);
        return true;
    case KV_SCATTER_OK:
    case KV_SCATTER_ANYWHERE:
    case KV_SCATTER_REFUSED:
        break;
    }
    kv_reply_simple(out, "OK");
    return true;
}

/* Counts only the partitions that this node leads, because clients of a Redis Cluster add up the
 * masters' answers. The replies have just updated the known leaders. */
static void
leave_out_followers(struct kv_scatter_gather *scatter)
{
    for_each_piece (call, scatter)
        if (!kv_server_leads(scatter->conn->server, &call->part))
            call->call.status = -SKEIN_EMOVED;
}

/* An error of any piece becomes the reply. */
void
kv_scatter_reply(struct kv_scatter_gather *scatter, struct wire_writer *out)
{
    const struct kv_server_options *options = &scatter->conn->server->options;
    bool read = scatter->command->kind == KV_READ;
    uint64_t bytes = 0;
    size_t begun = out->count;
    for_each_piece (call, scatter) {
        const struct bytes *reply = &call->call.reply;
        bytes += reply->count;
        if (kv_reply_error_code(*reply) != KV_NO_ERROR) {
            wire_put_raw(out, reply->data, reply->count);
            return;
        }
    }
    if (read && !scatter->layout && !scatter->call_of && kv_conn_sees_own_keys(scatter->conn))
        leave_out_followers(scatter);
    if (bytes > kv_scatter_limits(scatter)->reply_bytes_max) {
        kv_reply_too_large(out, kv_scatter_limits(scatter));
    } else if (!spare_reserve(out, bytes) || (!scatter->call_of && !spare_allows(bytes))) {
        kv_reply_error(out, KV_REPLY_NO_ROOM); /* put_keys needs memory for a second copy */
    } else if (!put_pieces(scatter, out)) {    /* another node sent a malformed reply */
        out->count = begun;
        kv_conn_error(out, -SKEIN_EUNKNOWN, read, options->command_timeout_ns);
    }
}
