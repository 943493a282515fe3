/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Divides a mixed pipeline, whose strict marker demands that no command fails because of the others
 * (kv/machine/cost/shared.h). The commit runs its writes, but cannot run all its reads. It can no
 * longer refuse replies that are too long together, and it keeps only short ones for a coordinator
 * that has lost them with a leader. So the reads are queries of the final LOCK:
 *
 * 1. A read of keys that no earlier command writes runs only in the LOCK. The commit would give the
 *    same reply, because the keys stay locked, and the attempt fails if one of them expires before
 *    the transaction's time.
 * 2. Any other read runs in the commit, and also in the LOCK. Its reply can exceed that first one
 *    only by what the writes have added, so its size is bounded before the commit.
 *
 * If the replies of the second kind are too long to be kept, this node executes the commands.
 */
#include "base/amount.h"
#include "base/mem.h"
#include "kv/command/command.h"
#include "kv/command/edition.h"
#include "kv/command/reply.h"
#include "kv/machine/cost/long_work.h"
#include "kv/server/turn/replies.h"
#include "kv/server/txn/attempt.h"

/* The limit on the replies of the reads in one partition's commit. A participant keeps a third more
 * (replica/txn/participant.c), which is left for the brief replies of the writes. */
#define COMMIT_READ_BYTES_MAX (UINT64_C(12) << 10)
/* A reply can also grow by turning into an error, or by a number for each argument. */
#define ERROR_BYTES 80u
#define NUMBER_BYTES 32u
/* Until the LOCK tells, a read is expected to reply with this much, or with twice what is written.
 * An attempt that will probably have to start again then takes no locks. */
#define EXPECTED_BYTES_MIN 512u

enum place { IN_COMMIT, IN_LOCK, IN_BOTH };

/* ---- planning ---- */

/* What the commands so far write to the keys with one hash. It is 0 bytes in a free slot. */
struct written {
    uint64_t hash, bytes;
};

struct planning {
    struct kv_attempt *attempt;
    struct written *slots; /* an open-addressed table */
    size_t slot_count, used_count;
    uint64_t *expected_bytes; /* of the reads in each partition's commit */
};

static struct written *
find_written(const struct planning *planning, struct kv_arg key)
{
    uint64_t hash = kv_keyspace_hash(key);
    size_t mask = planning->slot_count - 1, at = hash & mask;
    while (planning->slots[at].bytes > 0 && planning->slots[at].hash != hash)
        at = (at + 1) & mask;
    planning->slots[at].hash = hash;
    return &planning->slots[at];
}

/* Returns false unless the write, which has @bytes in the batch, adds at most that to its keys. */
static bool
plan_write(struct planning *planning, const struct kv_command *command, const struct kv_arg *argv,
           uint32_t argc, size_t bytes)
{
    if (!kv_command_replies_briefly(command, argv, argc) || command->renames ||
        command->growth != KV_GROWS_BY_ARGUMENTS ||
        (command->reach != KV_REACH_FEW && kv_command_may_take_long(command, argv, argc)))
        return false;
    struct kv_key_range keys = kv_command_keys(command, argv, argc);
    for (uint32_t n = 0, count = kv_key_count(keys); n < count; n++) {
        struct written *written = find_written(planning, argv[kv_key_at(keys, n)]);
        planning->used_count += written->bytes == 0;
        written->bytes += bytes;
        if (2 * planning->used_count > planning->slot_count)
            return false;
    }
    return true;
}

/* Returns false if the read is not simple, or would make a commit's replies too long. */
static bool
plan_read(struct planning *planning, const struct kv_command *command, const struct kv_arg *argv,
          uint32_t argc, enum place *out_place)
{
    const struct kv_layout *layout = planning->attempt->layout;
    if (!(command->flags & KV_FLAG_FAST) || command->reach != KV_REACH_FEW)
        return false;
    struct kv_key_range keys = kv_command_keys(command, argv, argc);
    uint32_t count = kv_key_count(keys);
    uint64_t added_bytes = 0;
    for (uint32_t n = 0; n < count; n++)
        added_bytes += find_written(planning, argv[kv_key_at(keys, n)])->bytes;
    /* A remaining time must count from the transaction's time, which the LOCK does not know. */
    if (command->replies == KV_REPLIES_TIME_LEFT) {
        *out_place = IN_COMMIT;
        added_bytes = 0;
    } else {
        *out_place = added_bytes > 0 ? IN_BOTH : IN_LOCK;
    }
    if (*out_place == IN_LOCK)
        return true;
    /* HMGET may name one field many times. */
    added_bytes *= amount_max(argc - 1 - count, 1);
    added_bytes += amount_max(ERROR_BYTES, (uint64_t)argc * NUMBER_BYTES);
    uint64_t expected_bytes =
        *out_place == IN_BOTH ? amount_max(2 * added_bytes, EXPECTED_BYTES_MIN) : added_bytes;
    for (uint32_t n = 0; n < count; n++) {
        ptrdiff_t part = kv_layout_owner(layout, kv_slot(argv[kv_key_at(keys, n)])) - layout->parts;
        planning->attempt->mixed.added_bytes[part] += added_bytes;
        planning->expected_bytes[part] += expected_bytes;
        if (planning->expected_bytes[part] > COMMIT_READ_BYTES_MAX)
            return false;
    }
    return true;
}

static bool
plan_commands(struct planning *planning, struct kv_batch_reader *reader)
{
    struct kv_attempt *attempt = planning->attempt;
    struct kv_arg *argv = NULL;
    size_t capacity = 0;
    uint32_t argc;
    bool divides = true;
    for (const uint8_t *at = reader->in.at;
         divides && kv_batch_next(reader, &argv, &capacity, &argc) == 0; at = reader->in.at) {
        const struct kv_command *command = kv_data_command_find(argv[0]);
        enum place place = IN_COMMIT;
        if (command->special == KV_SPECIAL_SHARED && argc == 1)
            continue;
        if (command->internal || !kv_command_has_keys(command) ||
            !kv_attempt_divides_command(attempt, command, argv, argc))
            divides = false;
        else if (command->kind == KV_WRITE)
            divides = plan_write(planning, command, argv, argc, (size_t)(reader->in.at - at));
        else
            divides = plan_read(planning, command, argv, argc, &place);
        attempt->mixed.places[reader->left] = (uint8_t)place;
    }
    mem_free(argv);
    return divides && planning->used_count > 0;
}

bool
kv_attempt_plan_mixed(struct kv_attempt *attempt)
{
    const struct kv_txn_request *request = attempt->requests[0];
    struct planning planning = {attempt, .slot_count = 64};
    struct kv_batch_reader reader;
    size_t part_count = attempt->layout->count;
    if (!request->bulk || request->has_long_reads || request->is_pop || request->call->session ||
        !attempt->writes || kv_batch_open(&reader, request->call->command) < 0)
        return false;
    skein_assert(attempt->request_count == 1 && !attempt->mixed.places);
    while (planning.slot_count < 2 * (size_t)reader.left)
        planning.slot_count *= 2;
    if (kv_attempt_spend(attempt, planning.slot_count * sizeof(struct written)) < 0)
        return false;
    planning.slots = mem_zalloc(planning.slot_count * sizeof(struct written));
    planning.expected_bytes = mem_zalloc(part_count * sizeof(uint64_t));
    attempt->mixed.places = mem_alloc(reader.left);
    attempt->mixed.added_bytes = mem_zalloc(part_count * sizeof(uint64_t));
    bool divides = plan_commands(&planning, &reader);
    mem_free(planning.expected_bytes);
    mem_free(planning.slots);
    if (!divides)
        kv_attempt_drop_mixed(attempt);
    return divides;
}

void
kv_attempt_drop_mixed(struct kv_attempt *attempt)
{
    if (!attempt->mixed.places)
        return;
    for (uint32_t i = 0; i < attempt->used_count; i++) {
        struct kv_lock_reads *reads = &attempt->used[i]->reads;
        wire_writer_deinit(&reads->places);
        wire_writer_deinit(&reads->batch);
        wire_writer_deinit(&reads->checks);
        mem_free(reads->keys);
        bytes_unref(&reads->answer);
    }
    mem_free(attempt->mixed.places);
    mem_free(attempt->mixed.added_bytes);
    attempt->mixed = (struct kv_mixed_plan){0};
}

/* ---- asking ---- */

/* The limits of the LOCK's reads. Their replies get as much space as the values that this node
 * would otherwise fetch. */
static struct kv_limits
limits_of_reads(const struct kv_attempt *attempt)
{
    struct kv_limits limits = attempt->limits;
    limits.reply_bytes_max =
        amount_min(limits.reply_bytes_max / 2, attempt->request->bulk->fetched_bytes_max);
    return limits;
}

/* Adds one query for the next expiry among the keys that have been collected. */
static void
add_check(const struct kv_attempt *attempt, struct kv_lock_reads *reads)
{
    if (reads->key_count > 0)
        kv_attempt_add(attempt, &reads->checks, reads->db, KV_INTERNAL_FETCH, KV_FETCH_VERSIONS,
                       reads->keys, reads->key_count);
    reads->key_count = 0;
}

bool
kv_attempt_place_mixed(struct kv_attempt *attempt, struct kv_sub_batch *sub,
                       const struct kv_context *context, const struct kv_command *command,
                       const struct kv_arg *argv, uint32_t argc)
{
    struct kv_lock_reads *reads = &sub->reads;
    enum place place = attempt->mixed.places[attempt->mixed.left_count];
    wire_put_u8(&reads->places, (uint8_t)place);
    if (place == IN_COMMIT)
        return true;
    if (reads->batch.count == 0) {
        const struct kv_limits limits = limits_of_reads(attempt);
        kv_batch_begin(&reads->batch, &limits);
        kv_batch_require(&reads->batch, KV_EDITION_TXN);
        kv_batch_require(&reads->batch, attempt->request->call->command.data[0]);
    }
    kv_batch_add_in(&reads->batch, context, argv, argc);
    struct kv_key_range keys = kv_command_keys(command, argv, argc);
    for (uint32_t n = 0, count = kv_key_count(keys); n < count; n++) {
        if (context->db != reads->db || reads->key_count == KV_ARGC_MAX / 2)
            add_check(attempt, reads);
        reads->db = context->db;
        mem_grow(&reads->keys, &reads->key_capacity, reads->key_count, sizeof(*reads->keys));
        reads->keys[reads->key_count++] = argv[kv_key_at(keys, n)];
    }
    return place == IN_BOTH;
}

int
kv_attempt_ask_mixed(struct kv_attempt *attempt)
{
    for (uint32_t i = 0; i < attempt->used_count; i++) {
        struct kv_sub_batch *sub = attempt->used[i];
        struct kv_lock_reads *reads = &sub->reads;
        if (reads->batch.count == 0)
            continue;
        add_check(attempt, reads);
        if (kv_attempt_spend(attempt, 2 * (reads->batch.count + reads->checks.count)) < 0)
            return KV_TXN_NO_ROOM;
        kv_batch_append(&reads->batch, txn_view(&reads->checks));
        txn_ask(sub->txn, txn_view(&reads->batch));
    }
    return 0;
}

/* ---- replies ---- */

/* Takes the replies of one partition's LOCK, and adds the size of those that its commit will give
 * again to @out_repeated_bytes. */
static int
take_reads(struct kv_attempt *attempt, struct kv_sub_batch *sub, uint64_t *out_repeated_bytes)
{
    struct kv_lock_reads *reads = &sub->reads;
    const struct kv_limits limits = limits_of_reads(attempt);
    reads->answer = bytes_ref(sub->txn->answer);
    reads->replies = sub->replies = txn_take_reply(sub->txn);
    for (size_t i = 0; i < reads->places.count; i++) {
        if (reads->places.data[i] == IN_COMMIT)
            continue;
        struct bytes reply = kv_attempt_next_reply(sub);
        if (reply.count == 0)
            return -SKEIN_EPROTO;
        if (reply.data[0] == '-' && kv_reply_has_no_room(reply, &limits))
            return KV_TXN_TOO_LARGE;
        if (reads->places.data[i] == IN_BOTH)
            *out_repeated_bytes += reply.count;
    }
    struct kv_times times = {0, attempt->valid_until_ms};
    for (uint32_t left = kv_batch_count(&reads->checks); left > 0; left--) {
        struct wire_reader rest = {0};
        int rc = kv_attempt_take_unchecked(attempt, sub, &rest);
        if (rc < 0)
            return rc;
        kv_times_add(&times, &rest);
    }
    attempt->valid_until_ms = times.next_expiry_ms;
    return 0;
}

int
kv_attempt_take_mixed(struct kv_attempt *attempt)
{
    uint64_t reply_bytes = 0;
    for (uint32_t i = 0; i < attempt->used_count; i++) {
        struct kv_sub_batch *sub = attempt->used[i];
        uint64_t commit_bytes = attempt->mixed.added_bytes[sub->part - attempt->layout->parts];
        int rc = sub->reads.batch.count > 0 ? take_reads(attempt, sub, &commit_bytes) : 0;
        if (rc < 0)
            return rc;
        attempt->request->has_long_reads |= commit_bytes > COMMIT_READ_BYTES_MAX;
        reply_bytes += sub->reads.replies.count + commit_bytes;
    }
    if (reply_bytes > limits_of_reads(attempt).reply_bytes_max)
        return KV_TXN_TOO_LARGE;
    if (attempt->request->has_long_reads)
        return KV_TXN_RESTART;
    return spare_reserve(&attempt->request->reply, reply_bytes) ? 0 : KV_TXN_NO_ROOM;
}

struct bytes
kv_attempt_next_mixed_reply(struct kv_sub_batch *sub)
{
    struct kv_lock_reads *reads = &sub->reads;
    skein_assert(reads->taken_count < reads->places.count);
    enum place place = reads->places.data[reads->taken_count++];
    if (place == IN_COMMIT)
        return kv_attempt_next_reply(sub);
    struct bytes reply = bytes_borrow(reads->replies.data, kv_replies_bytes(reads->replies, 1));
    reads->replies.data += reply.count;
    reads->replies.count -= reply.count;
    return place == IN_LOCK ? reply : kv_attempt_next_reply(sub);
}
