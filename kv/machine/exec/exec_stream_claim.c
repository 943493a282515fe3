/* SPDX-License-Identifier: Apache-2.0 */
/* Changing pending entries: XACK, XCLAIM and XAUTOCLAIM. */
#include "kv/machine/exec_stream.h"

#define AUTOCLAIM_COUNT 100
/* XAUTOCLAIM looks at this many pending entries for each one that it may claim. */
#define ATTEMPTS_PER_CLAIM 10
#define ID_REPLY_BYTES 48

KV_EXEC_COMMAND(xack)
{
    struct kv_stream stream;
    struct stream_group group;
    struct stream_id id;
    int64_t count = 0;
    if (!kv_exec_open_stream(exec, &stream, argv[1]))
        return;
    bool found = kv_stream_find_group(&stream, argv[2], &group), valid = true;
    for (uint32_t i = 3; i < argc && found && valid; i++)
        valid = kv_exec_id_arg(exec, argv[i], &id);
    for (uint32_t i = 3; i < argc && found && valid; i++)
        count +=
            kv_stream_parse_id(argv[i], 0, &id) && kv_stream_remove_pending(&stream, &group, id);
    if (valid)
        kv_exec_integer(exec, count);
    kv_stream_close_group(&stream, argv[2]);
}

struct claim {
    struct kv_exec *exec;
    struct kv_stream stream;
    struct stream_group group;
    struct stream_consumer consumer;
    int64_t idle_ms_min;
    int64_t delivered_ms;
    int64_t delivery_count; /* negative: one more than before */
    bool force, just_id;
    uint64_t claimed;
};

/* Claims the entry @id if it is eligible. Returns false if the entry has been deleted from the
 * stream, in which case it is also removed from the pending list. */
static bool
claim_entry(struct claim *claim, struct stream_id id)
{
    struct kv_exec *exec = claim->exec;
    struct kv_stream *stream = &claim->stream;
    struct stream_pending pending;
    struct tree_cursor cursor;
    struct stream_range entry = kv_stream_entries(stream, id, id);
    if (entry.count == 0) {
        (void)kv_stream_remove_pending(stream, &claim->group, id);
        return false;
    }
    bool found = kv_stream_find_pending(stream, &cursor, &claim->group, id, &pending);
    kv_tree_close(&cursor);
    int64_t idle_ms = (int64_t)(exec->keys->time_ms - (uint64_t)pending.delivered_ms);
    bool is_busy =
        claim->idle_ms_min > 0 && idle_ms < claim->idle_ms_min && !kv_stream_is_released(&pending);
    if (found ? is_busy : !claim->force)
        return true;
    exec->returned_bytes += ID_REPLY_BYTES;
    if (claim->just_id)
        kv_exec_id(exec, id);
    else
        kv_exec_entries(exec, stream, entry, false);
    pending.delivery_count = claim->delivery_count >= 0
                                 ? (uint64_t)claim->delivery_count
                                 : pending.delivery_count + !found + !claim->just_id;
    pending.delivered_ms = claim->delivered_ms;
    pending.consumer_number = claim->consumer.number;
    pending.consumer_name = claim->consumer.name;
    kv_stream_put_pending(stream, &claim->group, &pending);
    claim->claimed++;
    return true;
}

static bool
begin_claim(struct claim *claim, struct kv_arg consumer)
{
    if (!kv_exec_sizes_ok(claim->exec, consumer, 0) || !kv_exec_return_fits(claim->exec, 0))
        return false;
    kv_exec_see_consumer(claim->exec, &claim->stream, &claim->group, consumer, &claim->consumer);
    return true;
}

static void
end_claim(struct claim *claim, size_t reply_start)
{
    kv_exec_array_at(claim->exec, reply_start, claim->claimed);
    if (claim->claimed > 0) {
        claim->consumer.active_ms = (int64_t)claim->exec->keys->time_ms;
        kv_stream_put_consumer(&claim->stream, &claim->group, &claim->consumer);
    }
}

static bool
number_arg(struct kv_exec *exec, struct kv_arg arg, const char *error, int64_t *out_value)
{
    return kv_exec_range_arg(exec, arg, INT64_MIN, INT64_MAX, error, out_value);
}

static bool
parse_claim(struct claim *claim, const struct kv_arg *argv, uint32_t at, uint32_t argc,
            struct stream_id *out_last_id)
{
    struct kv_exec *exec = claim->exec;
    int64_t now_ms = (int64_t)exec->keys->time_ms, idle_ms = 0;
    bool valid = true;
    for (; at < argc && valid; at++) {
        bool has_value = at + 1 < argc;
        if (kv_exec_is(argv[at], "force")) {
            claim->force = true;
        } else if (kv_exec_is(argv[at], "justid")) {
            claim->just_id = true;
        } else if (has_value && kv_exec_is(argv[at], "idle")) {
            valid = number_arg(exec, argv[++at], "ERR Invalid IDLE option argument for XCLAIM",
                               &idle_ms);
            claim->delivered_ms = idle_ms < 0 ? now_ms : now_ms - idle_ms;
        } else if (has_value && kv_exec_is(argv[at], "time")) {
            valid = number_arg(exec, argv[++at], "ERR Invalid TIME option argument for XCLAIM",
                               &claim->delivered_ms);
        } else if (has_value && kv_exec_is(argv[at], "retrycount")) {
            valid =
                number_arg(exec, argv[++at], "ERR Invalid RETRYCOUNT option argument for XCLAIM",
                           &claim->delivery_count);
        } else if (has_value && kv_exec_is(argv[at], "lastid")) {
            valid = kv_exec_id_arg(exec, argv[++at], out_last_id);
        } else {
            kv_exec_errorf(exec, "ERR Unrecognized XCLAIM option '%.*s'", KV_SHOWN(argv[at]));
            valid = false;
        }
    }
    if (claim->delivered_ms < 0 || claim->delivered_ms > now_ms)
        claim->delivered_ms = now_ms;
    return valid;
}

KV_EXEC_COMMAND(xclaim)
{
    struct claim claim = {.exec = exec, .delivered_ms = -1, .delivery_count = -1};
    struct stream_id id, last_id = STREAM_ID_MIN;
    uint32_t end = 5;
    if (!kv_exec_open_group(exec, &claim.stream, argv[1], argv[2], "", &claim.group))
        return;
    while (end < argc && kv_stream_parse_id(argv[end], 0, &id))
        end++;
    if (number_arg(exec, argv[4], "ERR Invalid min-idle-time argument for XCLAIM",
                   &claim.idle_ms_min) &&
        parse_claim(&claim, argv, end, argc, &last_id) && begin_claim(&claim, argv[3])) {
        size_t reply_start = kv_exec_position(exec);
        if (kv_stream_id_compare(last_id, claim.group.last_id) > 0) {
            claim.group.last_id = last_id;
            kv_stream_put_group(&claim.stream, &claim.group);
        }
        for (uint32_t i = 5; i < end && kv_exec_may_deliver(exec); i++)
            if (kv_stream_parse_id(argv[i], 0, &id))
                (void)claim_entry(&claim, id);
        end_claim(&claim, reply_start);
    }
    kv_stream_close(&claim.stream, NULL);
}

/* Sets @id to the first pending id at or after it. If there is none, sets 0-0 and returns false. */
static bool
next_pending(struct claim *claim, struct stream_id *id)
{
    struct stream_range rows =
        kv_stream_pending(&claim->stream, &claim->group, NULL, *id, STREAM_ID_MAX);
    *id = rows.count ? kv_stream_pending_id(&claim->stream, rows.first) : STREAM_ID_MIN;
    return rows.count > 0;
}

/* Claims up to @count entries from @id on, for XAUTOCLAIM. The entries are collected in separate
 * buffers, because the reply must begin with the next cursor, which is known only at the end. */
static void
claim_from(struct claim *claim, struct stream_id id, uint64_t count)
{
    struct kv_exec *exec = claim->exec;
    struct wire_writer *out = exec->out, entries = {0}, deleted = {0};
    uint64_t deleted_count = 0;
    bool more = next_pending(claim, &id);
    for (uint64_t attempts = count * ATTEMPTS_PER_CLAIM;
         more && attempts > 0 && claim->claimed + deleted_count < count &&
         kv_exec_may_deliver(exec);
         attempts--) {
        exec->out = out ? &entries : NULL;
        if (!claim_entry(claim, id)) {
            exec->out = out ? &deleted : NULL;
            kv_exec_id(exec, id);
            exec->returned_bytes += ID_REPLY_BYTES;
            deleted_count++;
        }
        more = kv_stream_id_step(&id, true) && next_pending(claim, &id);
    }
    exec->out = out;
    kv_exec_array(exec, 3);
    kv_exec_id(exec, more ? id : STREAM_ID_MIN);
    end_claim(claim, kv_exec_position(exec));
    if (out) {
        wire_put_raw(out, entries.data, entries.count);
        kv_exec_array(exec, deleted_count);
        wire_put_raw(out, deleted.data, deleted.count);
    }
    wire_writer_deinit(&entries);
    wire_writer_deinit(&deleted);
}

KV_EXEC_COMMAND(xautoclaim)
{
    struct claim claim = {
        .exec = exec, .delivered_ms = (int64_t)exec->keys->time_ms, .delivery_count = -1};
    struct stream_id start;
    int64_t count = AUTOCLAIM_COUNT;
    if (!number_arg(exec, argv[4], "ERR Invalid min-idle-time argument for XAUTOCLAIM",
                    &claim.idle_ms_min) ||
        !kv_exec_bound_arg(exec, argv[5], false, &start))
        return;
    for (uint32_t i = 6; i < argc; i++) {
        if (kv_exec_is(argv[i], "justid")) {
            claim.just_id = true;
        } else if (i + 1 == argc || !kv_exec_is(argv[i], "count")) {
            kv_exec_syntax_error(exec);
            return;
        } else if (!kv_exec_range_arg(exec, argv[++i], 1, INT64_MAX / STREAM_ID_BYTES,
                                      "ERR COUNT must be > 0", &count)) {
            return;
        }
    }
    if (!kv_exec_open_group(exec, &claim.stream, argv[1], argv[2], "", &claim.group))
        return;
    if (begin_claim(&claim, argv[3]))
        claim_from(&claim, start, (uint64_t)count);
    kv_stream_close(&claim.stream, NULL);
}
