/* SPDX-License-Identifier: Apache-2.0 */
/* XREAD and XREADGROUP. */
#include <stdlib.h>

#include "kv/command/command.h"
#include "kv/machine/exec_stream.h"
#include "kv/machine/cost/trial.h"

#define NOGROUP_HINT " in XREADGROUP with GROUP option"
/* The shortest interval at which a blocked XREADGROUP with CLAIM polls for entries that were
 * delivered to other consumers while it waited. */
#define CLAIM_LOOK_MS_MIN 250
/* Entries are read in groups of this many before they are recorded as pending, because each change
 * to the stream invalidates the cursors. */
#define RUN_COUNT 32u

struct read {
    bool in_group, no_ack;
    int64_t timeout_ms;  /* -1: it does not block */
    int64_t idle_ms_min; /* the argument of CLAIM, or -1 without that option */
    uint64_t count;
    const struct kv_arg *group; /* followed by the consumer */
    const struct kv_arg *keys, *ids;
    uint32_t key_count;
};

static bool
parse_timeout(struct kv_exec *exec, struct kv_arg arg, int64_t *out_ms)
{
    if (!kv_exec_range_arg(exec, arg, INT64_MIN, INT64_MAX,
                           "ERR timeout is not an integer or out of range", out_ms))
        return false;
    if (*out_ms >= 0 && *out_ms <= INT64_MAX - (int64_t)exec->keys->time_ms)
        return true;
    kv_exec_error(exec, *out_ms < 0 ? "ERR timeout is negative" : "ERR timeout is out of range");
    return false;
}

static bool
is_in_group(struct kv_exec *exec, const struct read *read, const char *option)
{
    if (!read->in_group)
        kv_exec_errorf(
            exec, "ERR The %s option is only supported by XREADGROUP. You called XREAD instead.",
            option);
    return read->in_group;
}

static bool
parse_claim(struct kv_exec *exec, struct kv_arg arg, struct read *out)
{
    if (!is_in_group(exec, out, "CLAIM") ||
        !kv_exec_range_arg(exec, arg, INT64_MIN, INT64_MAX,
                           "ERR min-idle-time is not an integer or out of range",
                           &out->idle_ms_min))
        return false;
    if (out->idle_ms_min < 0)
        kv_exec_error(exec, "ERR min-idle-time must be a positive integer");
    return out->idle_ms_min >= 0;
}

/* Returns the number of arguments that the option at @at takes, or 0 after an error. */
static uint32_t
parse_option(struct kv_exec *exec, const struct kv_arg *argv, uint32_t argc, uint32_t at,
             struct read *out)
{
    int64_t count;
    bool is_group = at + 2 < argc && kv_exec_is(argv[at], "group");
    if (at + 1 < argc && kv_exec_is(argv[at], "block"))
        return parse_timeout(exec, argv[at + 1], &out->timeout_ms) ? 2 : 0;
    if (at + 1 < argc && kv_exec_is(argv[at], "count")) {
        if (!kv_exec_integer_arg(exec, argv[at + 1], &count))
            return 0;
        out->count = count > 0 ? (uint64_t)count : UINT64_MAX;
        return 2;
    }
    if (at + 1 < argc && kv_exec_is(argv[at], "claim"))
        return parse_claim(exec, argv[at + 1], out) ? 2 : 0;
    if (!is_group && !kv_exec_is(argv[at], "noack")) {
        kv_exec_syntax_error(exec);
        return 0;
    }
    if (!is_in_group(exec, out, is_group ? "GROUP" : "NOACK"))
        return 0;
    out->group = is_group ? &argv[at + 1] : out->group;
    out->no_ack |= !is_group;
    return is_group ? 3 : 1;
}

static bool
parse_read(struct kv_exec *exec, const struct kv_arg *argv, uint32_t argc, struct read *out)
{
    uint32_t at = 1;
    while (at < argc && (at + 1 == argc || !kv_exec_is(argv[at], "streams"))) {
        uint32_t taken = parse_option(exec, argv, argc, at, out);
        if (taken == 0)
            return false;
        at += taken;
    }
    if (at++ == argc) {
        kv_exec_syntax_error(exec);
    } else if ((argc - at) % 2) {
        kv_exec_errorf(
            exec,
            "ERR Unbalanced '%s' list of streams: for each stream key an ID or '%c' must "
            "be specified.",
            exec->command->name, out->in_group ? '>' : '$');
    } else if (out->in_group && !out->group) {
        kv_exec_error(exec, "ERR Missing GROUP option for XREADGROUP");
    } else {
        out->key_count = (argc - at) / 2;
        out->keys = argv + at;
        out->ids = out->keys + out->key_count;
        return true;
    }
    return false;
}

/* A stream that is being read, with the group that reads it. */
struct source {
    bool is_open;
    struct kv_stream stream;
    struct stream_group group;
};

/* Checks stream @i, and finds the id after which it is read. If it is a group's only stream, it is
 * left open in @source, because finding the group again would cost as much as reading an entry. */
static bool
check_stream(struct kv_exec *exec, const struct read *read, uint32_t i, struct source *source,
             struct stream_id *out_after)
{
    struct kv_stream *stream = &source->stream;
    if (!read->group && exec->waiter == KV_WAITER_RESUMED)
        return kv_exec_id_arg(exec, read->ids[i], out_after);
    if (read->group ? !kv_exec_open_group(exec, stream, read->keys[i], *read->group, NOGROUP_HINT,
                                          &source->group)
                    : !kv_exec_open_stream(exec, stream, read->keys[i]))
        return false;
    bool wants_last = !read->group && kv_exec_is(read->ids[i], "+");
    *out_after = stream->last_id;
    if (wants_last && stream->length > 0) {
        *out_after = kv_stream_end_id(stream, true);
        (void)kv_stream_id_step(out_after, false);
    }
    source->is_open = read->group && read->key_count == 1;
    if (!source->is_open)
        kv_stream_close(stream, NULL);
    if (wants_last || kv_exec_is(read->ids[i], read->group ? ">" : "$"))
        return true;
    if (!kv_exec_is(read->ids[i], read->group ? "$" : ">"))
        return kv_exec_id_arg(exec, read->ids[i], out_after);
    kv_exec_error(
        exec, read->group ? "ERR The $ ID is meaningless in the context of XREADGROUP: you want to "
                            "read the history of this consumer by specifying a proper ID, or use "
                            "the > ID to get new messages. The $ ID would just return an empty "
                            "result set."
                          : "ERR The > ID can be specified only when calling XREADGROUP using the "
                            "GROUP <group> <consumer> option.");
    return false;
}

static struct stream_range
entries_after(struct kv_stream *stream, struct stream_id id, uint64_t count_max)
{
    struct stream_range range = {0};
    if (kv_stream_id_step(&id, true))
        range = kv_stream_entries(stream, id, STREAM_ID_MAX);
    range.count = range.count < count_max ? range.count : count_max;
    return range;
}

/* In RESP3 the reply is a map from key to entries. */
static void
reply_key(struct kv_exec *exec, struct kv_arg key)
{
    if (!exec->resp3)
        kv_exec_array(exec, 2);
    kv_exec_arg(exec, key);
}

/* Appends the entry at @cursor to the reply, and returns its id. With CLAIM, the reply also says
 * how long the entry was idle and how often it was delivered before. */
static struct stream_id
reply_delivery(struct kv_exec *exec, const struct read *read, struct kv_stream *stream,
               struct tree_cursor *cursor, uint64_t idle_ms, int64_t delivery_count)
{
    size_t reply_start = kv_exec_position(exec);
    struct stream_entry entry = {0};
    if (kv_stream_step(stream, cursor, false, &entry))
        kv_exec_entry(exec, &entry);
    if (read->idle_ms_min < 0 || kv_exec_position(exec) == reply_start)
        return entry.id;
    skein_assert(exec->out->data[reply_start + 1] == '2'); /* the length of the entry's array */
    exec->out->data[reply_start + 1] = '4';
    kv_exec_integer(exec, (int64_t)idle_ms);
    kv_exec_integer(exec, delivery_count);
    return entry.id;
}

/* The pending entries that CLAIM takes from one stream. */
struct idle {
    struct stream_pending *entries;
    size_t count, capacity;
    /* The time until another entry may become claimable, over all streams examined so far. */
    uint64_t next_ms;
};

static uint64_t
idle_ms_of(const struct kv_stream *stream, const struct stream_pending *pending)
{
    uint64_t now_ms = stream->object.keys->time_ms, then_ms = (uint64_t)pending->delivered_ms;
    return now_ms > then_ms ? now_ms - then_ms : 0;
}

/* Collects the pending entries that have been idle long enough to claim, the longest idle first. An
 * entry that was deleted from the stream is skipped, and stays in the pending list. */
static void
find_idle(const struct read *read, struct kv_stream *stream, const struct stream_group *group,
          struct idle *idle)
{
    struct stream_range rows = kv_stream_pending(stream, group, NULL, STREAM_ID_MIN, STREAM_ID_MAX);
    struct stream_pending pending;
    struct tree_cursor cursor;
    size_t found = 0;
    kv_tree_at(&cursor, &stream->object, rows.first);
    for (; rows.count > 0 && kv_stream_step_pending(&cursor, &pending); rows.count--) {
        uint64_t idle_ms = idle_ms_of(stream, &pending), wanted_ms = (uint64_t)read->idle_ms_min;
        if (idle_ms >= wanted_ms) {
            if (!kv_keyspace_reserve(stream->object.keys, 3 * sizeof(pending)))
                break;
            mem_grow(&idle->entries, &idle->capacity, found, sizeof(pending));
            idle->entries[found++] = pending;
        } else if (wanted_ms - idle_ms < idle->next_ms) {
            idle->next_ms = wanted_ms - idle_ms;
        }
    }
    kv_tree_close(&cursor);
    if (found > 1)
        qsort(idle->entries, found, sizeof(pending), kv_stream_compare_idle);
    for (size_t i = 0; i < found && idle->count < read->count; i++)
        if (kv_stream_entries(stream, idle->entries[i].id, idle->entries[i].id).count > 0)
            idle->entries[idle->count++] = idle->entries[i];
}

/* Delivers the @idle entries to @consumer, and returns how many it has delivered. */
static uint64_t
deliver_idle(struct kv_exec *exec, const struct read *read, struct kv_stream *stream,
             const struct stream_group *group, const struct stream_consumer *consumer,
             const struct idle *idle)
{
    uint64_t count = 0;
    for (; count < idle->count && kv_exec_may_deliver(exec); count++) {
        const struct stream_pending *old = &idle->entries[count];
        const struct stream_pending claimed = {old->id, (int64_t)exec->keys->time_ms,
                                               old->delivery_count + 1, consumer->number,
                                               consumer->name};
        struct tree_cursor cursor;
        kv_tree_at(&cursor, &stream->object, kv_stream_entries(stream, old->id, old->id).first);
        reply_delivery(exec, read, stream, &cursor, idle_ms_of(stream, old),
                       kv_stream_deliveries(old));
        kv_tree_close(&cursor);
        kv_stream_put_pending(stream, group, &claimed);
    }
    return count;
}

static void
advance_group(struct kv_stream *stream, struct stream_group *group, struct stream_id first_id,
              struct stream_id id)
{
    if (group->read_count >= 0 && kv_stream_id_compare(group->last_id, first_id) >= 0 &&
        !kv_stream_has_holes(stream, group->last_id))
        group->read_count += group->read_count < INT64_MAX;
    else if (stream->added_count > 0)
        group->read_count = kv_stream_read_count_at(stream, id);
    group->last_id = id;
}

/* Delivers the @idle entries and then the stream's last @left entries, until COUNT or the reply's
 * size limit is reached. Returns the number delivered. */
static uint64_t
deliver_new(struct kv_exec *exec, const struct read *read, struct kv_stream *stream,
            struct stream_group *group, struct stream_consumer *consumer, const struct idle *idle,
            uint64_t left)
{
    struct stream_pending pending = {.delivered_ms = (int64_t)exec->keys->time_ms,
                                     .delivery_count = 1,
                                     .consumer_number = consumer->number,
                                     .consumer_name = consumer->name};
    struct stream_id first_id = kv_stream_end_id(stream, false);
    uint64_t count = deliver_idle(exec, read, stream, group, consumer, idle);
    for (uint32_t taken = RUN_COUNT; taken == RUN_COUNT;) {
        struct stream_id run[RUN_COUNT];
        struct tree_cursor cursor;
        /* Find the position by counting from the end of the tree, because the pending rows that
         * this loop adds come before the stream's entries and shift their ranks. */
        kv_tree_at(&cursor, &stream->object, stream->object.count - left);
        for (taken = 0;
             taken < RUN_COUNT && left > 0 && count < read->count && kv_exec_may_deliver(exec);
             count++, left--)
            run[taken++] = reply_delivery(exec, read, stream, &cursor, 0, 0);
        kv_tree_close(&cursor);
        for (uint32_t i = 0; i < taken; i++) {
            pending.id = run[i];
            advance_group(stream, group, first_id, run[i]);
            if (!read->no_ack)
                kv_stream_put_pending(stream, group, &pending);
        }
    }
    kv_stream_put_group(stream, group);
    if (!read->no_ack || idle->count > 0) {
        consumer->active_ms = pending.delivered_ms;
        kv_stream_put_consumer(stream, group, consumer);
    }
    return count;
}

/* Replies at most RUN_COUNT of a consumer's pending @rows, and returns how many. */
static uint64_t
deliver_run_again(struct kv_exec *exec, struct kv_stream *stream, const struct stream_group *group,
                  const struct stream_consumer *consumer, struct stream_range rows)
{
    struct stream_pending run[RUN_COUNT];
    struct tree_cursor cursor, lookup, entries;
    struct stream_entry entry;
    uint64_t count = 0, present_count = 0;
    kv_tree_at(&cursor, &stream->object, rows.first);
    kv_tree_prepare(&lookup, &stream->object);
    kv_tree_prepare(&entries, &stream->object);
    for (; count < rows.count && count < RUN_COUNT && kv_exec_may_deliver(exec) &&
           kv_stream_step_listed(&cursor, &lookup, &run[present_count]);
         count++) {
        struct stream_id id = run[present_count].id;
        if (kv_stream_seek_near(&entries, id) && kv_stream_step(stream, &entries, false, &entry)) {
            kv_exec_entry(exec, &entry);
            present_count++;
            continue;
        }
        kv_exec_array(exec, 2);
        kv_exec_id(exec, id);
        kv_exec_null_array(exec);
        exec->returned_bytes += 4 * (uint64_t)STREAM_ID_BYTES;
    }
    kv_tree_close(&entries);
    kv_tree_close(&lookup);
    kv_tree_close(&cursor);
    for (uint64_t i = 0; i < present_count; i++) {
        run[i].consumer_name = consumer->name;
        run[i].delivered_ms = (int64_t)exec->keys->time_ms;
        run[i].delivery_count++;
        kv_stream_put_pending(stream, group, &run[i]);
    }
    return count;
}

/* Delivers the consumer's pending entries after @after again. Returns how many. */
static uint64_t
deliver_again(struct kv_exec *exec, const struct read *read, struct kv_stream *stream,
              const struct stream_group *group, const struct stream_consumer *consumer,
              struct stream_id after)
{
    struct stream_range rows = {0};
    uint64_t count = 0;
    if (kv_stream_id_step(&after, true))
        rows = kv_stream_pending(stream, group, consumer, after, STREAM_ID_MAX);
    if (rows.count > read->count)
        rows.count = read->count;
    for (uint64_t taken = RUN_COUNT; taken == RUN_COUNT && count < rows.count; count += taken)
        taken = deliver_run_again(exec, stream, group, consumer,
                                  (struct stream_range){rows.first + count, rows.count - count});
    return count;
}

/* This function and read_alone each read one stream, and return whether they added it to the
 * reply. */
static bool
read_in_group(struct kv_exec *exec, const struct read *read, struct source *source,
              const struct stream_id *after, struct idle *idle)
{
    struct kv_stream *stream = &source->stream;
    struct stream_group group = source->group;
    struct stream_consumer consumer;
    if (!source->is_open && !kv_stream_find_group(stream, read->group[0], &group))
        return false;
    kv_exec_see_consumer(exec, stream, &group, read->group[1], &consumer);
    uint64_t left = after ? 0 : entries_after(stream, group.last_id, UINT64_MAX).count;
    idle->count = 0;
    if (!after && read->idle_ms_min >= 0)
        find_idle(read, stream, &group, idle);
    if (!after && (left + idle->count == 0 || !kv_exec_may_deliver(exec)))
        return false;
    reply_key(exec, stream->object.key);
    size_t reply_start = kv_exec_position(exec);
    kv_exec_array_at(exec, reply_start,
                     after ? deliver_again(exec, read, stream, &group, &consumer, *after)
                           : deliver_new(exec, read, stream, &group, &consumer, idle, left));
    return true;
}

static bool
read_alone(struct kv_exec *exec, const struct read *read, struct kv_stream *stream,
           struct stream_id after)
{
    struct stream_range range = entries_after(stream, after, read->count);
    if (range.count == 0)
        return false;
    reply_key(exec, stream->object.key);
    kv_exec_array(exec, range.count);
    kv_exec_entries(exec, stream, range, false);
    return true;
}

static void
serve(struct kv_exec *exec, const struct read *read, struct source *source,
      const struct stream_id *after)
{
    struct kv_stream *stream = &source->stream;
    size_t reply_start = kv_exec_position(exec);
    uint64_t served = 0;
    struct idle idle = {.next_ms = read->idle_ms_min > CLAIM_LOOK_MS_MIN
                                       ? (uint64_t)read->idle_ms_min
                                       : CLAIM_LOOK_MS_MIN};
    for (uint32_t i = 0; i < read->key_count; i++) {
        if (!source->is_open && !kv_stream_open(stream, exec->keys, read->keys[i]))
            continue;
        if (read->group) {
            served += read_in_group(exec, read, source,
                                    kv_exec_is(read->ids[i], ">") ? NULL : &after[i], &idle);
            kv_stream_close_group(stream, *read->group);
            source->is_open = false;
        } else {
            served += read_alone(exec, read, stream, after[i]);
            kv_stream_close(stream, NULL);
        }
    }
    mem_free(idle.entries);
    /* An entry that XNACK has released counts as delivered at time 0, so CLAIM takes it unless the
     * minimum idle time exceeds the current time. */
    bool claims_released =
        read->idle_ms_min >= 0 && (uint64_t)read->idle_ms_min <= exec->keys->time_ms;
    if (served > 0) {
        kv_exec_array_at(exec, reply_start, served);
        if (exec->out && exec->resp3)
            exec->out->data[reply_start] = '%';
    } else if (read->timeout_ms < 0 ||
               !kv_exec_block(exec, KV_STREAM, read->keys, read->key_count,
                              read->group ? *read->group : (struct kv_arg){0}, claims_released,
                              (uint64_t)read->timeout_ms)) {
        kv_exec_null_array(exec);
    } else if (exec->out && !read->group) {
        wire_put_raw(exec->out, after, read->key_count * sizeof(*after));
    } else if (exec->out && read->idle_ms_min >= 0) {
        wire_put_u64(exec->out, idle.next_ms);
    }
}

KV_EXEC_COMMAND(xread)
{
    struct read read = {.in_group = exec->command->kind == KV_WRITE,
                        .timeout_ms = -1,
                        .idle_ms_min = -1,
                        .count = UINT64_MAX};
    if (!parse_read(exec, argv, argc, &read))
        return;
    struct stream_id *after = mem_alloc(read.key_count * sizeof(*after));
    struct source source;
    bool valid = true;
    source.is_open = false;
    source.group = (struct stream_group){0};
    for (uint32_t i = 0; i < read.key_count && valid; i++)
        valid = check_stream(exec, &read, i, &source, &after[i]);
    if (valid &&
        (!read.group || (kv_exec_sizes_ok(exec, read.group[1], 0) && kv_exec_return_fits(exec, 0))))
        serve(exec, &read, &source, after);
    if (source.is_open)
        kv_stream_close(&source.stream, NULL);
    mem_free(after);
}
