/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Divided execution (kv/server/txn/attempt.h): each partition executes its sub-batch, and this node
 * merges the replies. No command needs a value from another partition, and each sub-batch keeps the
 * client's order. A batch that writes runs in the commit, or partly in the final LOCK (mixed.c), so
 * it has no reads to validate. The requests of a group follow each other in the same sub-batches.
 */
#include "base/mem.h"
#include "base/sometimes.h"
#include "kv/command/command.h"
#include "kv/compat/features.h"
#include "kv/machine/cost/long_work.h"
#include "kv/machine/cost/trial.h"
#include "kv/server/turn/scatter.h"
#include "kv/server/txn/attempt.h"

/* Only an MSET up to this size is split into single pairs. A longer MSET has several keys for each
 * partition, which are better sent as one command. */
#define SHORT_MSET_ARGC_MAX 17u
/* The memory that dividing needs, apart from copies of the command, per argument and per piece. */
#define ARGUMENT_BYTES 48u
#define PIECE_BYTES 512u

/* Where a command's reply comes from. */
struct source {
    struct kv_txn_request *request;
    struct kv_sub_batch *sub;          /* set if the command is for one partition */
    struct kv_scatter_gather *scatter; /* set if it is divided among several */
    bool continues;                    /* this is a later key-value pair of a short MSET */
};

struct division {
    struct kv_attempt *attempt;
    struct source *sources;
    size_t count, capacity;
    struct kv_arg *argv; /* the arguments of a piece */
    size_t argv_capacity;
};

/* Whether @command replies with a remaining time. Outside a commit, each partition would compute
 * that time from its own clock. */
static bool
replies_with_time_left(const struct kv_command *command)
{
    return command->replies == KV_REPLIES_TIME_LEFT;
}

/* Whether @command is for one partition, or can be divided among several. */
static bool
is_divisible_command(const struct kv_layout *layout, const struct kv_command *command,
                     const struct kv_arg *argv, uint32_t argc)
{
    return kv_routes_by_first_argument(command) || command->scatter != KV_SCATTER_REFUSED ||
           kv_layout_find(layout, kv_route(command, argv, argc));
}

bool
kv_attempt_divides_command(const struct kv_attempt *attempt, const struct kv_command *command,
                           const struct kv_arg *argv, uint32_t argc)
{
    return is_divisible_command(attempt->layout, command, argv, argc);
}

/* The commands of a sub-batch share the limit on its replies, so all of them must be brief. A
 * guard depends on the writes before it, which only a coordinator that runs them knows. */
static bool
divides_in_group(const struct kv_txn_request *request)
{
    const struct kv_layout *layout = request->conn->server->layout;
    struct kv_batch_reader reader;
    struct kv_arg *argv = NULL;
    size_t capacity = 0;
    uint32_t argc;
    bool divides = !request->call->session && kv_batch_open(&reader, request->call->command) == 0;
    while (divides && kv_batch_next(&reader, &argv, &capacity, &argc) == 0) {
        const struct kv_command *command = kv_data_command_find(argv[0]);
        divides = !kv_txn_is_exec_guard(argv, argc) &&
                  kv_command_replies_briefly(command, argv, argc) &&
                  is_divisible_command(layout, command, argv, argc);
    }
    mem_free(argv);
    return divides;
}

/* A sub-batch runs by the rules of one edition, so the requests must all name the same. */
static bool
is_divisible_group(const struct kv_attempt *attempt)
{
    uint8_t edition = attempt->requests[0]->call->command.data[0];
    for (uint32_t i = 0; i < attempt->request_count; i++)
        if (attempt->requests[i]->call->command.data[0] != edition ||
            !divides_in_group(attempt->requests[i]))
            return false;
    return true;
}

/* The commands are not validated here. This node has built the batch, so they are known and have
 * valid arities. */
bool
kv_attempt_is_divisible(const struct kv_attempt *attempt)
{
    if (attempt->request_count > 1)
        return is_divisible_group(attempt);
    const struct kv_txn_request *request = attempt->requests[0];
    const struct kv_layout *layout = request->conn->server->layout;
    struct kv_batch_reader reader;
    struct kv_arg *argv = NULL;
    size_t capacity = 0;
    uint32_t argc;
    const struct kv_txn_bulk *bulk = request->bulk;
    bool needs_one_clock = !attempt->writes && (!bulk || bulk->needs_one_clock);
    /* A write in a session is not divided, because the session must have the reply before the
     * commit. Nor is a pop, whose reply would be lost with a participant's answer. */
    bool is_divisible = !request->call->session && !request->is_pop &&
                        kv_batch_open(&reader, request->call->command) == 0;
    while (is_divisible && kv_batch_next(&reader, &argv, &capacity, &argc) == 0) {
        const struct kv_command *command = kv_data_command_find(argv[0]);
        is_divisible = !command->script && command->special != KV_SPECIAL_WAITER &&
                       (!request->is_served || !kv_txn_is_exec_guard(argv, argc)) &&
                       (command->special != KV_SPECIAL_SHARED || argc > 1) &&
                       (!needs_one_clock || !replies_with_time_left(command)) &&
                       is_divisible_command(layout, command, argv, argc);
    }
    mem_free(argv);
    return is_divisible;
}

/* Adds the query that validates a read. */
static void
add_check(struct kv_attempt *attempt, struct kv_sub_batch *sub, uint8_t db,
          const struct kv_command *command, const struct kv_arg *argv, uint32_t argc)
{
    struct kv_key_range keys = kv_command_keys(command, argv, argc);
    uint32_t count = kv_key_count(keys);
    struct kv_arg *names = mem_alloc((count + (size_t)1) * sizeof(*names));
    for (uint32_t n = 0; n < count; n++)
        names[n] = argv[kv_key_at(keys, n)];
    kv_attempt_add(attempt, &sub->checks, db, KV_INTERNAL_FETCH,
                   kv_command_has_keys(command) ? KV_FETCH_VERSIONS : KV_FETCH_DB_VERSION, names,
                   count);
    /* SORT may read keys that it does not name. No version covers those, so it locks first. */
    attempt->txn->locks_first |= kv_command_reads_patterns(command, argv, argc);
    mem_free(names);
}

/* A commit must not fail, so the final LOCK runs a trial of the writes that may need much memory
 * (kv/machine/cost/trial.h). */
static void
note_growth(struct kv_attempt *attempt, struct kv_sub_batch *sub, const struct kv_context *context,
            const struct kv_command *command, const struct kv_arg *argv, uint32_t argc)
{
    const struct kv_server *server = attempt->conn->server;
    attempt->grows |= kv_command_may_grow(command, argv);
    if (!kv_command_may_amplify(command) || !kv_room_is_limited(server->options.room) ||
        !kv_server_has(server, KV_FEATURE_WEIGH))
        return;
    attempt->grows = true;
    sub->weighs_all |= command->growth == KV_GROWS_UNKNOWN || command->reach == KV_REACH_UNREAD;
    if (!sub->weighs_all)
        kv_batch_add_in(kv_attempt_begin(attempt, &sub->weighed), context, argv, argc);
}

static void
add_command(struct kv_attempt *attempt, struct kv_sub_batch *sub, struct kv_context context,
            const struct kv_command *command, const struct kv_arg *argv, uint32_t argc)
{
    /* Spare the writes of a long batch from being copied each time that their buffer doubles. */
    if (attempt->writes && attempt->request->bulk)
        txn_reserve(&sub->writes,
                    attempt->request->call->command.count / attempt->layout->count / 4 * 5);
    sub->command_count++;
    attempt->origin = attempt->request->origin;
    kv_attempt_want(attempt, sub, command, argv, argc);
    if (attempt->mixed.places &&
        !kv_attempt_place_mixed(attempt, sub, &context, command, argv, argc))
        return;
    kv_batch_add_in(attempt->writes ? kv_attempt_writes_of(attempt, sub, &attempt->units.current)
                                    : kv_attempt_begin(attempt, &sub->query),
                    &context, argv, argc);
    /* Every command runs by the rules of the client's whole batch, as it would in one partition. */
    kv_batch_require(attempt->writes ? &sub->writes : &sub->query,
                     attempt->request->call->command.data[0]);
    if (attempt->writes)
        note_growth(attempt, sub, &context, command, argv, argc);
    else
        add_check(attempt, sub, context.db, command, argv, argc);
}

static int
add_pieces(struct division *division, struct kv_scatter_gather *scatter)
{
    struct kv_attempt *attempt = division->attempt;
    struct kv_batch_reader reader;
    uint32_t argc;
    int rc = kv_scatter_divide(scatter);
    for (size_t i = 0; i < scatter->count && rc == 0; i++) {
        const struct kv_call *piece = &scatter->calls[i];
        const struct kv_part *part = kv_layout_find(attempt->layout, piece->slots);
        if ((rc = kv_batch_open(&reader, piece->call.command)) == 0 &&
            (rc = kv_batch_next(&reader, &division->argv, &division->argv_capacity, &argc)) == 0)
            add_command(attempt, kv_attempt_sub(attempt, part), scatter->context,
                        kv_data_command_find(division->argv[0]), division->argv, argc);
        attempt->awaits_pruning |= piece->awaits_pruning && part->pruning;
    }
    return rc == 0 && attempt->awaits_pruning ? -SKEIN_EMOVED : rc;
}

/* The one partition that executes the command, or NULL if it must be divided. A malformed or
 * oversized MSET goes undivided to any partition, which refuses all of it. */
static const struct kv_part *
part_for(const struct kv_attempt *attempt, const struct kv_command *command,
         const struct kv_arg *argv, uint32_t argc)
{
    if (kv_routes_by_first_argument(command) && command->special != KV_SPECIAL_PUBLISH)
        return kv_layout_owner(attempt->layout, kv_slot(argv[1]));
    bool is_sharded = command->special == KV_SPECIAL_PUBLISH && argc > 3 && argv[3].data[0];
    struct kv_slots slots = is_sharded ? kv_slots_of(argv[1]) : kv_route(command, argv, argc);
    const struct kv_part *part = kv_layout_find(attempt->layout, slots);
    bool is_anywhere = kv_slots_is_empty(slots) ||
                       (!part && kv_scatter_is_refused(&attempt->limits, command, argv, argc));
    if (!is_anywhere)
        return part;
    if (attempt->message_part && command->special == KV_SPECIAL_PUBLISH)
        return attempt->message_part;
    return attempt->used_count > 0 ? attempt->used[0]->part : attempt->layout->parts;
}

static struct source *
add_source(struct division *division, struct kv_sub_batch *sub)
{
    mem_grow(&division->sources, &division->capacity, division->count, sizeof(struct source));
    division->sources[division->count] = (struct source){division->attempt->request, sub};
    return &division->sources[division->count++];
}

/* Each pair becomes an MSET of its own, which avoids the allocations of kv_scatter_divide. */
static void
add_pairs(struct division *division, struct kv_context context, const struct kv_command *command,
          const struct kv_arg *argv, uint32_t argc)
{
    for (uint32_t i = 1; i < argc; i += 2) {
        struct kv_sub_batch *sub = kv_attempt_sub_of(division->attempt, argv[i]);
        add_source(division, sub)->continues = i > 1;
        add_command(division->attempt, sub, context, command,
                    (const struct kv_arg[]){argv[0], argv[i], argv[i + 1]}, 3);
    }
}

/* Checks that there is memory to divide a command. The command is copied at least twice: into its
 * sub-batch, and again for its validation query or its trial run. */
static int
spend_on_command(struct kv_attempt *attempt, const struct kv_arg *argv, uint32_t argc,
                 bool is_scattered)
{
    size_t bytes = 0;
    for (uint32_t i = 0; i < argc; i++)
        bytes += argv[i].count;
    bytes = is_scattered ? 3 * bytes + attempt->layout->count * PIECE_BYTES : 2 * bytes;
    return kv_attempt_spend(attempt, bytes + argc * ARGUMENT_BYTES);
}

static int
divide(struct division *division)
{
    struct kv_attempt *attempt = division->attempt;
    struct kv_batch_reader reader;
    struct kv_arg *argv = NULL;
    size_t capacity = 0;
    uint32_t argc;
    int rc = kv_batch_open(&reader, attempt->request->call->command);
    while (rc == 0 && kv_batch_next(&reader, &argv, &capacity, &argc) == 0) {
        if (kv_attempt_takes(attempt, argv, argc))
            continue;
        const struct kv_command *command = kv_data_command_find(argv[0]);
        const struct kv_part *part = part_for(attempt, command, argv, argc);
        attempt->mixed.left_count = reader.left;
        if ((rc = spend_on_command(attempt, argv, argc, !part)) < 0)
            break;
        kv_attempt_enter_unit(attempt, &reader, part ? KV_UNIT_PLAIN : KV_UNIT_PART, command);
        if (!part && command->special == KV_SPECIAL_MSET && argc <= SHORT_MSET_ARGC_MAX) {
            add_pairs(division, reader.context, command, argv, argc);
            continue;
        }
        struct source *source = add_source(division, part ? kv_attempt_sub(attempt, part) : NULL);
        if (part) {
            add_command(attempt, source->sub, reader.context, command, argv, argc);
            continue;
        }
        source->scatter = mem_alloc(sizeof(*source->scatter));
        *source->scatter = (struct kv_scatter_gather){attempt->conn,
                                                      command,
                                                      argv,
                                                      argc,
                                                      .context = reader.context,
                                                      .layout = attempt->layout,
                                                      .limits = &attempt->limits};
        rc = add_pieces(division, source->scatter);
        source->scatter->argv = NULL; /* the next command reuses the array */
    }
    mem_free(argv);
    return rc;
}

/* Requests a trial run, in the final LOCK, of writes that may take long, because they cannot be
 * stopped once they commit. That LOCK then carries the writes twice and must still fit into one log
 * entry, so large writes get no trial. */
static void
weigh_long_sub_batches(struct kv_attempt *attempt)
{
    const struct kv_server *server = attempt->conn->server;
    uint64_t bytes_max = server->options.command_bytes_max / 3;
    if (attempt->is_shared || !kv_server_has(server, KV_FEATURE_WEIGH))
        return;
    for (uint32_t i = 0; i < attempt->used_count; i++) {
        struct kv_sub_batch *sub = attempt->used[i];
        if ((bytes_max && sub->writes.count > bytes_max) ||
            !kv_batch_may_take_long(NULL, txn_view(&sub->writes)))
            continue;
        sub->weighs_all = true;
        /* Extend the deadline by two timeouts, because a round gets half of the time and must
         * outlast the trial. */
        if (!attempt->has_time_to_weigh)
            txn_extend(attempt->txn, 2 * server->options.command_timeout_ns);
        attempt->has_time_to_weigh = true;
    }
}

/* Reserves space in the client's reply for all the replies of the partitions. */
static bool
reserve_reply(struct kv_attempt *attempt)
{
    size_t bytes = 0;
    for (uint32_t i = 0; i < attempt->used_count; i++)
        bytes += attempt->used[i]->replies.count + attempt->used[i]->reads.replies.count;
    return spare_reserve(&attempt->request->reply, bytes);
}

/* The sub-batch's next reply, or KV_TXN_REPLY_LOST. */
static struct bytes
take_reply(struct kv_sub_batch *sub, bool *out_is_lost)
{
    struct bytes reply =
        sub->reads.places.count > 0 ? kv_attempt_next_mixed_reply(sub) : kv_attempt_next_reply(sub);
    if (reply.count > 0)
        return reply;
    *out_is_lost = true;
    return bytes_borrow(KV_TXN_REPLY_LOST, sizeof(KV_TXN_REPLY_LOST) - 1);
}

static void
merge_pieces(struct kv_attempt *attempt, const struct source *source)
{
    struct kv_scatter_gather *scatter = source->scatter;
    struct wire_writer *out = &source->request->reply;
    bool is_lost = false;
    for (size_t i = 0; i < scatter->count; i++) {
        struct kv_call *piece = &scatter->calls[i];
        const struct kv_part *part = kv_layout_find(attempt->layout, piece->slots);
        piece->call.reply = take_reply(kv_attempt_sub(attempt, part), &is_lost);
    }
    if (is_lost)
        wire_put_raw(out, KV_TXN_REPLY_LOST, sizeof(KV_TXN_REPLY_LOST) - 1);
    else
        kv_scatter_reply(scatter, out);
    source->request->has_lost_reply |= is_lost;
}

/* Builds the clients' replies, and marks those of which a part was lost with a leader. */
static void
merge(struct division *division)
{
    size_t reply_at = 0;
    for (const struct source *source = division->sources;
         division->count > 0 && source < division->sources + division->count; source++) {
        struct wire_writer *out = &source->request->reply;
        if (source->scatter) {
            merge_pieces(division->attempt, source);
            continue;
        }
        struct bytes reply = take_reply(source->sub, &source->request->has_lost_reply);
        /* If any pair has failed, the first error is the reply of the whole MSET. */
        if (source->continues && out->data[reply_at] == '-')
            continue;
        if (source->continues)
            out->count = reply_at;
        reply_at = out->count;
        wire_put_raw(out, reply.data, reply.count);
    }
}

static int
merge_reads(struct division *division)
{
    if (!reserve_reply(division->attempt))
        return KV_TXN_NO_ROOM;
    merge(division);
    return division->attempt->request->has_lost_reply ? -SKEIN_EFORMAT : 0;
}

/* The commit cannot be undone, so replies for which there is no memory count as lost. */
static int
run_writes(struct division *division)
{
    struct kv_attempt *attempt = division->attempt;
    weigh_long_sub_batches(attempt);
    int rc = kv_attempt_finish(attempt);
    if (rc < 0 || kv_attempt_is_stopped(attempt))
        return rc;
    if (!reserve_reply(attempt))
        for (uint32_t i = 0; i < attempt->used_count; i++)
            attempt->used[i]->replies = (struct bytes){0};
    merge(division);
    sometimes_if(attempt->request_count > 1, "txn.group_divided");
    return attempt->request_count == 1 && attempt->request->has_lost_reply ? -SKEIN_EUNKNOWN : 0;
}

/* Locks the keys, and then reads them all at the latest time of the locks. */
static int
run_reads_at_one_time(struct division *division)
{
    struct kv_attempt *attempt = division->attempt;
    struct txn *txn = attempt->txn;
    int rc = txn_lock(txn);
    if (rc < 0)
        return rc;
    txn->time_ms = txn->locked_ms;
    for (uint32_t i = 0; i < attempt->used_count; i++) {
        struct kv_sub_batch *sub = attempt->used[i];
        struct wire_writer reads = sub->query;
        if ((rc = kv_attempt_spend(attempt, reads.count)) < 0)
            return rc;
        sub->query = (struct wire_writer){0};
        kv_attempt_ask_at(attempt, sub, txn->time_ms);
        if (reads.count > 0)
            kv_batch_append(&sub->query, txn_view(&reads));
        wire_writer_deinit(&reads);
    }
    rc = kv_attempt_read(attempt);
    for (uint32_t i = 0; i < attempt->used_count && rc == 0; i++)
        rc = kv_attempt_take_at(attempt, attempt->used[i], txn->time_ms);
    if (rc == 0)
        rc = merge_reads(division);
    return rc < 0 ? rc : kv_attempt_finish(attempt);
}

/* Runs a batch that only reads. Unless it locks first, one query fetches both the values and the
 * key versions that are validated later. */
static int
run_reads(struct division *division)
{
    struct kv_attempt *attempt = division->attempt;
    struct wire_reader rest = {0};
    struct kv_times times = {0, UINT64_MAX};
    if (attempt->txn->locks_first)
        return run_reads_at_one_time(division);
    for (uint32_t i = 0; i < attempt->used_count; i++) {
        struct kv_sub_batch *sub = attempt->used[i];
        /* Each read has exactly one query that validates it. */
        skein_assert(kv_batch_count(&sub->query) == kv_batch_count(&sub->checks));
        if (kv_attempt_spend(attempt, sub->checks.count) < 0)
            return KV_TXN_NO_ROOM;
        if (sub->checks.count > 0)
            kv_batch_append(&sub->query, txn_view(&sub->checks));
    }
    int rc = kv_attempt_read(attempt);
    if (rc == 0)
        rc = merge_reads(division);
    for (uint32_t i = 0; i < attempt->used_count; i++)
        for (uint32_t left = kv_batch_count(&attempt->used[i]->checks); left > 0 && rc == 0; left--)
            if ((rc = kv_attempt_take_fetched(attempt, attempt->used[i], &rest)) == 0)
                kv_times_add(&times, &rest);
    if (rc == 0 && times.next_expiry_ms <= times.log_ms) {
        sometimes("txn.read_straddles_expiry");
        return -SKEIN_EAGAIN;
    }
    return rc < 0 ? rc : kv_attempt_finish(attempt);
}

int
kv_attempt_divide(struct kv_attempt *attempt)
{
    struct division division = {attempt};
    int rc = 0;
    kv_attempt_reset_units(attempt);
    for (uint32_t i = 0; i < attempt->request_count && rc == 0; i++) {
        attempt->request = attempt->requests[i];
        attempt->request->has_lost_reply = false;
        rc = divide(&division);
        kv_attempt_note_pieces(attempt);
    }
    if (rc == 0 && attempt->pieces)
        rc = kv_attempt_take_pieces(attempt) ? merge_reads(&division) : -SKEIN_EUNKNOWN;
    else if (rc == 0)
        rc = attempt->writes ? run_writes(&division) : run_reads(&division);
    for (size_t i = 0; i < division.count; i++) {
        if (division.sources[i].scatter)
            kv_scatter_deinit(division.sources[i].scatter);
        mem_free(division.sources[i].scatter);
    }
    mem_free(division.sources);
    mem_free(division.argv);
    return rc;
}
