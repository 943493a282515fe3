/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Blocking commands, such as BLPOP and XREAD BLOCK (docs/design/store.md).
 *
 * The state machine never waits. The connection attempts the command with the id of a waiter, and
 * the reply KV_BLOCKED says that it has found nothing. The connection then asks each partition that
 * has one of its keys for its turn (kv/server/blocking/wait.h), and attempts the command again.
 *
 *   ATTEMPTING --any other reply--> ANSWERED
 *     ^    |
 *     |    | KV_BLOCKED
 *     |    v
 *     +- WAITING --timeout, CLIENT UNBLOCK, disconnect or stop--> GIVEN_UP
 *  turn    +-----the brief wait on another shard is over--------> HANDED_OVER, to shard 0
 *
 * Invariants:
 * 1. Only an attempt pops, and only this node makes one. None begins for a waiting client that is
 *    known to have left. A second fiber reads ahead, because only a read notices a disconnect.
 * 2. A turn is only a hint. An attempt without one, or a turn that is lost, changes only the order
 *    in which clients are served.
 * 3. The waiter's id is the client's place in the queues. It stays the same through all attempts,
 *    every change of the layout and the handover to shard 0.
 * 4. The timeout counts from the first attempt, and so do the ids after which XREAD reads.
 * 5. A client that has waited outlasts a missing leader, a lock and an overload.
 * 6. What an attempt has popped is sent, even after the end of the client's input, because a client
 *    that has closed only its sending side looks like one that has left.
 * 7. The leader may hold the attempt of a client that has waited
 * (kv/server/blocking/blocking_order.c). If the client leaves or is unblocked meanwhile, the
 * attempt is retracted.
 * 8. An attempt that may have popped outlasts every timeout while its client is connected.
 *
 * For a new blocking command:
 * - Set `blocks` in its row. A new enum kv_blocks needs a case in wanted_by, and count_available in
 *   kv/server/blocking/blocking.c must tell how many such clients a key can serve.
 * - When it finds nothing, call kv_exec_block with the type and the keys that wanted_by gives. If
 *   that returns false, as in a transaction or a script, reply as after a timeout.
 */
#include <errno.h>
#include <inttypes.h>
#include <stdio.h>

#include "base/sometimes.h"
#include "base/spare.h"
#include "base/units.h"
#include "cluster/partition/node.h"
#include "core/fiber/fiber.h"
#include "kv/command/command.h"
#include "kv/machine/exec.h"
#include "kv/machine/types/stream.h"
#include "kv/server/conn.h"
#include "kv/server/blocking/block_session.h"
#include "kv/server/conn/migrate.h"
#include "kv/server/blocking/moves.h"
#include "kv/server/turn/submit.h"
#include "kv/server/timeouts.h"
#include "kv/server/blocking/wait.h"
#include "replica/status.h"
#include "skein/error.h"
#include "skein/timer.h"

/* The delay before reading ahead. A first attempt usually ends sooner, so that no read starts. */
#define WATCH_AFTER_NS (100 * MS_NS)
#define RETRY_NS (20 * MS_NS)
#define ID_TEXT_BYTES 44

enum block_state { ATTEMPTING, WAITING, ANSWERED, GIVEN_UP, HANDED_OVER };

/* The state needed to retract the attempt that is in flight (invariant 7). */
struct retraction {
    const struct replica_call *attempt;
    struct skein_scope scope;
    bool has_begun;
};

struct kv_block {
    struct kv_conn *conn;
    const struct kv_command *command;
    struct kv_slots slots;
    struct keyspace_waiter wanted;
    struct bytes batch;            /* the batch for the next attempt */
    struct retraction *retraction; /* NULL unless the attempt can be retracted */
    bool is_attempting;
    bool has_input_ended;
    /* Each of these times is SKEIN_NEVER unless it applies. */
    uint64_t deadline_ns; /* when the client's timeout ends */
    uint64_t handover_ns; /* when the wait on another shard is over */
    uint64_t retry_ns;    /* when to attempt the command again, even without a turn */
    bool has_waited;      /* the client counts as blocked */
    const char *ending;   /* the reply with which another fiber has ended the wait, or NULL */
    /* Woken when retry_ns, has_waited, ending or has_input_ended changes. */
    struct skein_waitq changed;
    struct skein_fiber *asker; /* the connection's fiber while it waits for its turn, or NULL */
};

static const char timed_out[] = "*-1\r\n";

static uint64_t
earlier(uint64_t a_ns, uint64_t b_ns)
{
    return a_ns < b_ns ? a_ns : b_ns;
}

static void
note_change(void *arg)
{
    struct kv_block *block = arg;
    skein_wake_all(&block->changed);
    if (block->asker)
        fiber_recall(block->asker);
}

/* ---- the command ---- */

/* The position of an option of XREAD or XREADGROUP; 0 if it is not there. */
static uint32_t
find_option(const struct kv_arg *argv, uint32_t argc, const char *name)
{
    uint32_t found = 0;
    for (uint32_t at = 1; at + 2 < argc && !kv_exec_is(argv[at], "streams");
         at += kv_exec_is(argv[at], "group")   ? 3
               : kv_exec_is(argv[at], "noack") ? 1
                                               : 2)
        found = kv_exec_is(argv[at], name) ? at : found;
    return found;
}

bool
kv_conn_may_block(const struct kv_command *command, const struct kv_arg *argv, uint32_t argc)
{
    if (command->blocks == KV_BLOCKS_READ || command->blocks == KV_BLOCKS_GROUP)
        return find_option(argv, argc, "block") != 0;
    return command->blocks != KV_BLOCKS_NEVER;
}

/* Whether the CLAIM option would take an entry that XNACK has released. Such an entry counts as
 * idle since 1970 by the leader's clock, so the minimum idle time is compared with the present
 * time. Halving that time allows for a leader whose clock is behind. Otherwise the client could be
 * woken endlessly for attempts that find nothing. */
static bool
claims_released(const struct kv_arg *argv, uint32_t argc)
{
    uint32_t at = find_option(argv, argc, "claim");
    int64_t idle_ms_min;
    return at != 0 && kv_exec_parse_integer(argv[at + 1], &idle_ms_min) &&
           (uint64_t)idle_ms_min <= skein_wall_ns() / 1000000 / 2;
}

static struct keyspace_waiter
wanted_by(const struct kv_conn *conn, const struct kv_command *command)
{
    const struct kv_arg *argv = conn->parser.argv;
    struct kv_key_range keys = kv_command_keys(command, argv, conn->parser.argc);
    struct keyspace_waiter wanted = {.db = conn->db,
                                     .type = KV_LIST,
                                     .keys = argv + keys.first,
                                     .key_count = kv_key_count(keys)};
    uint32_t group;
    switch ((enum kv_blocks)command->blocks) {
    case KV_BLOCKS_NEVER:
        skein_unreachable();
    case KV_BLOCKS_POP:
        break;
    case KV_BLOCKS_MOVE:
        wanted.key_count = 1;
        break;
    case KV_BLOCKS_ZPOP:
        wanted.type = KV_ZSET;
        break;
    case KV_BLOCKS_READ:
        wanted.type = KV_NONE;
        break;
    case KV_BLOCKS_GROUP:
        wanted.type = KV_STREAM;
        if ((group = find_option(argv, conn->parser.argc, "group")) != 0)
            wanted.group = argv[group + 1];
        wanted.claims = claims_released(argv, conn->parser.argc);
        break;
    }
    return wanted;
}

/* Builds the batch of an attempt. Without @argv, the batch says that the client has stopped
 * waiting. */
static struct bytes
make_batch(const struct kv_block *block, uint64_t waiter, const struct kv_arg *argv, uint32_t argc)
{
    static const uint8_t name = KV_INTERNAL_WAITER;
    const struct kv_arg head[] = {{&name, 1}, {(const uint8_t *)&waiter, 8}, {&name, 0}};
    struct wire_writer out = {0};
    kv_batch_begin(&out, &block->conn->server->options.limits);
    kv_batch_add(&out, head, argv ? 2 : 3);
    struct kv_context context = kv_conn_context(block->conn);
    if (argv)
        kv_batch_add_in(&out, &context, argv, argc);
    struct bytes batch = spare_take(&out);
    wire_writer_deinit(&out);
    return batch;
}

static void
build_batch(struct kv_block *block, uint64_t waiter, const struct kv_arg *argv, uint32_t argc)
{
    bytes_unref(&block->batch);
    block->batch = make_batch(block, waiter, argv, argc);
}

/* XREAD's "$" means the last id at the first attempt, which that attempt reported in @ids. */
static void
pin_ids(struct kv_block *block, const uint8_t *ids)
{
    uint32_t argc = block->conn->parser.argc, count = block->wanted.key_count;
    struct kv_arg *argv = mem_alloc(argc * sizeof(*argv));
    char *texts = mem_alloc((size_t)count * ID_TEXT_BYTES);
    memcpy(argv, block->conn->parser.argv, argc * sizeof(*argv));
    for (size_t i = 0; i < count; i++, ids += STREAM_ID_BYTES) {
        char *text = texts + i * ID_TEXT_BYTES;
        int bytes = snprintf(text, ID_TEXT_BYTES, "%" PRIu64 "-%" PRIu64, wire_load(ids, 8),
                             wire_load(ids + 8, 8));
        argv[argc - count + i] = (struct kv_arg){(const uint8_t *)text, (size_t)bytes};
    }
    build_batch(block, KV_WAITER_RESUMED, argv, argc);
    mem_free(texts);
    mem_free(argv);
}

/* ---- attempting ---- */

static bool
is_wide(const struct kv_block *block)
{
    return !kv_layout_find(block->conn->server->layout, block->slots);
}

/* Invariant 6: learn the outcome of the attempt @call, without letting it pop now. */
static int
withdraw(struct kv_block *block, struct replica_call *call, uint64_t deadline_ns)
{
    struct bytes leave = make_batch(block, block->wanted.id, NULL, 0);
    int rc = kv_block_session_settle(block->conn->server, block->slots, call, leave, deadline_ns);
    bytes_unref(&leave);
    return rc;
}

static bool
has_stopped_waiting(const struct kv_block *block)
{
    return block->has_waited && (block->has_input_ended || block->ending);
}

/* As in withdraw, a batch that removes the client from the queues competes for the attempt's
 * sequence number. But here the attempt stays in flight, so that if it wins it gets its reply,
 * however long that is. */
static void
retract_main(void *arg)
{
    struct kv_block *block = arg;
    struct replica_call leave = {.kind = REPLICA_WRITE,
                                 .session = block->retraction->attempt->session,
                                 .sequence = block->retraction->attempt->sequence,
                                 .command = make_batch(block, block->wanted.id, NULL, 0)};
    (void)kv_submit(block->conn->server, block->slots, &leave,
                    timeouts_deadline(kv_server_timeouts(block->conn->server), TIMEOUT_BARRIER));
    bytes_unref(&leave.command);
    bytes_unref(&leave.reply);
}

static void
retract(struct kv_block *block)
{
    struct retraction *own = block->retraction;
    if (own && !own->has_begun && has_stopped_waiting(block))
        own->has_begun =
            skein_spawn(&own->scope, "blocked client", retract_main, block, SKEIN_STACK_SMALL) == 0;
}

static int
submit_retractably(struct kv_block *block, struct replica_call *call, uint64_t deadline_ns)
{
    struct retraction retraction = {call};
    skein_scope_init(&retraction.scope);
    block->retraction = &retraction;
    retract(block); /* the client may have left while the session was opened */
    int rc = kv_submit(block->conn->server, block->slots, call, deadline_ns);
    skein_scope_cancel(&retraction.scope);
    skein_scope_join(&retraction.scope);
    block->retraction = NULL;
    if (rc == -SKEIN_ECANCELED && block->has_input_ended)
        return withdraw(block, call, deadline_ns);
    return rc == -SKEIN_EINVALID && retraction.has_begun ? -SKEIN_ECANCELED : rc;
}

/* Asks again for the outcome (invariant 8). An earlier copy of @call may have been applied, so a
 * refusal of this copy proves nothing. */
static int
ask_again(struct kv_block *block, struct replica_call *call, uint64_t deadline_ns)
{
    /* If a split has separated the keys, the attempt cannot be repeated. */
    if (block->has_input_ended || block->ending || is_wide(block)) {
        int rc = withdraw(block, call, deadline_ns);
        bool goes_on = is_wide(block) && !has_stopped_waiting(block);
        return rc == -SKEIN_ECANCELED && goes_on ? -SKEIN_EMOVED : rc;
    }
    int rc = buggify("pop.repetition_refused") ? -SKEIN_EBUSY
                                               : submit_retractably(block, call, deadline_ns);
    if (rc == -SKEIN_ESESSION) /* the session and its record of the outcome are gone */
        return -SKEIN_EREPEATED;
    return rc == 0 || rc == -SKEIN_EREPEATED || rc == -SKEIN_ECANCELED ? rc : -SKEIN_EUNKNOWN;
}

/* The end of the client's input can cancel the fiber, but the reply is still owed (invariant 6). */
static bool
may_learn_outcome(struct kv_block *block, uint64_t begun_ns)
{
    bool is_owed = block->has_input_ended;
    if (is_owed)
        skein_shield(true);
    bool may = kv_block_may_learn_outcome(block->conn->server, block->slots.first, begun_ns,
                                          &block->has_input_ended);
    if (is_owed)
        skein_shield(false);
    return may;
}

/* Submits the attempt in a session, so that it can be repeated at the next leader and get its reply
 * from there. Without a session, the popped element would be lost if the leader died after the
 * commit. */
static int
submit_once(struct kv_block *block, struct bytes *out_reply)
{
    struct kv_server *server = block->conn->server;
    struct kv_block_session session;
    uint64_t now_ns = skein_coarse_now_ns(),
             deadline_ns = now_ns + server->options.command_timeout_ns;
    int rc = kv_block_session_acquire(server, block->slots, false, deadline_ns, &session);
    if (rc < 0)
        return rc == -SKEIN_ENOLEADER && skein_cancelled() ? -SKEIN_ECANCELED : rc;
    if (session.id == 0)
        return kv_conn_submit(block->conn, block->slots, true, block->batch, out_reply);
    deadline_ns += skein_coarse_now_ns() - now_ns; /* the wait for a session does not count */
    const struct kv_part first = *kv_layout_owner(server->layout, block->slots.first);
    struct replica_call call = {.kind = REPLICA_WRITE,
                                .session = session.id,
                                .sequence = kv_block_session_next(&session, true),
                                .command = block->batch};
    server->clients.waiting_count++;
    rc = submit_retractably(block, &call, deadline_ns);
    if (rc == 0 && call.reply.count > 0 && call.reply.data[0] != KV_BLOCKED &&
        buggify("pop.reply_lost")) {
        bytes_unref(&call.reply);
        rc = -SKEIN_EUNKNOWN;
    }
    if (rc == -SKEIN_EUNKNOWN && is_wide(block) && skein_now_ns() < deadline_ns)
        rc = ask_again(block, &call, deadline_ns);
    for (;;) {
        if (rc == -SKEIN_EREPEATED)
            rc = kv_block_session_recover(server, block->slots.first, &first, &call);
        if (rc != -SKEIN_EUNKNOWN || !may_learn_outcome(block, now_ns))
            break;
        rc = ask_again(block, &call, skein_deadline_in(server->options.command_timeout_ns));
    }
    server->clients.waiting_count--;
    *out_reply = call.reply;
    kv_server_metrics_batch(server, true, skein_coarse_now_ns() - now_ns);
    kv_block_session_release(&session, rc, call.reply.count);
    return rc == -SKEIN_EREPEATED ? -SKEIN_EUNKNOWN : rc;
}

/* Submits an attempt. A write within one partition uses a session. A write across partitions runs
 * as a transaction, which gets its session in kv/server/txn/request.c. */
static int
submit(struct kv_block *block, struct bytes *out_reply)
{
    bool writes = block->command->kind == KV_WRITE;
    int rc = writes && !is_wide(block) ? submit_once(block, out_reply) : -SKEIN_EMOVED;
    if (rc != -SKEIN_EMOVED || (is_wide(block) && block->conn->redirect.is_wanted))
        return rc;
    return kv_conn_submit(block->conn, block->slots, writes, block->batch, out_reply);
}

static void
count_as_blocked(struct kv_block *block)
{
    skein_assert(!block->has_waited);
    block->has_waited = true;
    block->conn->server->blocked.count++;
    note_change(block);
}

/* @reply is the first KV_BLOCKED reply, from an attempt that began at @begun_ns (invariant 4). */
static void
begin_waiting(struct kv_block *block, struct bytes reply, uint64_t begun_ns)
{
    uint64_t timeout_ms = wire_load(reply.data + 1, 8);
    if (timeout_ms > 0 && timeout_ms < (SKEIN_NEVER - begun_ns) / MS_NS)
        block->deadline_ns = begun_ns + timeout_ms * MS_NS;
    if (block->command->blocks == KV_BLOCKS_READ &&
        reply.count == KV_BLOCKED_BYTES + (size_t)block->wanted.key_count * STREAM_ID_BYTES)
        pin_ids(block, reply.data + KV_BLOCKED_BYTES);
    /* A client waits only briefly on another shard, because CLIENT UNBLOCK, rule changes and
     * shutdown look for it on shard 0. It does not wait at all with a fixed layout, whose
     * replicas can be asked only from shard 0. */
    if (block->conn->migration.current)
        block->handover_ns =
            block->conn->server->layout->epoch ? skein_deadline_in(KV_MIGRATION_IDLE_NS) : 0;
    count_as_blocked(block);
}

static enum block_state
attempt(struct kv_block *block)
{
    struct kv_conn *conn = block->conn;
    struct kv_server *server = conn->server;
    struct bytes reply = {0};
    uint64_t begun_ns = skein_now_ns();
    block->retry_ns = SKEIN_NEVER;
    block->is_attempting = true;
    int rc;
    if (block->has_waited && conn->user.proof != KV_BY_FILE && !kv_access_is_fresh(server))
        rc = -SKEIN_ENOLEADER; /* the client may have lost its right while it waited */
    else
        rc = kv_server_is_congested(server) ? -SKEIN_EBUSY : submit(block, &reply);
    block->is_attempting = false;
    server->stats.batches++;
    server->stats.failed_batches += rc < 0;
    /* Retry after these errors (invariant 5). The session can be missing because it has expired, or
     * because a recovery by force has lost it. */
    if (rc == -SKEIN_ESESSION ||
        (block->has_waited && (rc == -SKEIN_ENOLEADER || rc == -SKEIN_EBUSY || rc == -ENOLCK))) {
        block->retry_ns = 0;
        (void)skein_sleep(skein_deadline_in(RETRY_NS));
        return WAITING;
    }
    if (rc == -SKEIN_ECANCELED && (block->has_input_ended || block->ending))
        return GIVEN_UP;
    if (rc < 0) {
        kv_conn_fail(conn, rc, block->command->kind == KV_READ);
        return ANSWERED;
    }
    if (reply.count < KV_BLOCKED_BYTES || reply.data[0] != KV_BLOCKED) {
        conn_buffer_reply(conn, reply);
        return ANSWERED;
    }
    /* With CLAIM, retry on a timer, because pending entries become idle enough to claim without any
     * write. */
    if (block->command->blocks == KV_BLOCKS_GROUP && reply.count == KV_BLOCKED_BYTES + 8) {
        uint64_t after_ms = earlier(wire_load(reply.data + KV_BLOCKED_BYTES, 8), UINT32_MAX);
        block->retry_ns = earlier(block->retry_ns, skein_deadline_in((after_ms + 1) * MS_NS));
    }
    if (!block->has_waited)
        begin_waiting(block, reply, begun_ns);
    bytes_unref(&reply);
    return WAITING;
}

/* ---- waiting ---- */

/* Makes the client attempt its command now, which invariant 2 allows at any time. */
static void
give_turn(struct kv_block *block)
{
    block->retry_ns = 0;
    note_change(block);
}

/* The keys that a client waits for in one partition. */
struct asking {
    struct kv_block *block;
    struct kv_slots slots;
    struct keyspace_waiter wanted;
};

/* Groups the keys by partition. A key that is too long to exist is left out, because a replica
 * would refuse the request. **Ownership**: mem_free the result, which holds the keys too. */
static struct asking *
divide_keys(struct kv_block *block, uint32_t *out_count)
{
    const struct kv_layout *layout = block->conn->server->layout;
    const struct keyspace_waiter *all = &block->wanted;
    uint32_t count_max = layout->count < all->key_count ? layout->count : all->key_count;
    struct asking *askings =
        mem_alloc((count_max + (size_t)1) * sizeof(*askings) + all->key_count * sizeof(*all->keys));
    struct kv_arg *keys = (struct kv_arg *)(askings + count_max + 1);
    *out_count = 0;
    for (const struct kv_part *part = layout->parts; part < layout->parts + layout->count; part++) {
        struct asking *asking = &askings[*out_count];
        *asking = (struct asking){block, KV_SLOTS_NONE, *all};
        asking->wanted.keys = keys;
        bool may_own =
            part->slots.last >= block->slots.first && part->slots.first <= block->slots.last;
        for (uint32_t i = 0; may_own && i < all->key_count; i++) {
            struct kv_slots slots = kv_slots_of(all->keys[i]);
            if (!kv_slots_cover(part->slots, slots) || all->keys[i].count > KV_KEY_BYTES_MAX)
                continue;
            asking->slots = kv_slots_join(asking->slots, slots);
            *keys++ = all->keys[i];
        }
        asking->wanted.key_count = (uint32_t)(keys - asking->wanted.keys);
        *out_count += asking->wanted.key_count > 0;
    }
    return askings;
}

static void
ask_for_turn(void *arg)
{
    struct asking *asking = arg;
    struct kv_block *block = asking->block;
    uint64_t now_ns = skein_now_ns(), until_ns = earlier(block->deadline_ns, block->handover_ns);
    skein_assert(asking->wanted.key_count > 0 && !kv_slots_is_empty(asking->slots));
    if (until_ns != SKEIN_NEVER)
        asking->wanted.timeout_ms = until_ns > now_ns ? (until_ns - now_ns) / MS_NS + 1 : 1;
    if (kv_wait_for_turn(block->conn->server, asking->slots, &asking->wanted, block->batch))
        give_turn(block);
}

static enum block_state
state_now(const struct kv_block *block)
{
    uint64_t now_ns = skein_now_ns();
    if (now_ns >= block->deadline_ns || block->ending || block->conn->server->stopping ||
        skein_cancelled() || (block->has_input_ended && block->has_waited))
        return GIVEN_UP;
    if (now_ns >= block->handover_ns)
        return HANDED_OVER;
    return now_ns >= block->retry_ns ? ATTEMPTING : WAITING;
}

static uint64_t
wait_end_ns(const struct kv_block *block)
{
    return earlier(block->deadline_ns, earlier(block->retry_ns, block->handover_ns));
}

/* Asks for the turn on the connection's own fiber, until the state changes or the wait ends. That
 * saves starting a fiber, which matters because fiber stacks are scarce before Linux 6.13. */
static void
ask_until_change(struct asking *asking)
{
    struct kv_block *block = asking->block;
    struct skein_timer timer;
    skein_timer_init(&timer, note_change, block);
    if (wait_end_ns(block) != SKEIN_NEVER)
        skein_timer_arm(&timer, wait_end_ns(block));
    block->asker = skein_fiber_self();
    ask_for_turn(asking);
    block->asker = NULL;
    fiber_end_recall();
    skein_timer_cancel(&timer);
}

/* Each partition after the first needs a further fiber. If a fiber cannot be started, the client
 * retries its command periodically instead. */
static enum block_state
await_turn(struct kv_block *block)
{
    struct skein_scope scope;
    uint32_t count;
    enum block_state state = state_now(block);
    if (state != WAITING)
        return state;
    skein_assert(block->has_waited);
    struct asking *askings = divide_keys(block, &count);
    skein_scope_init(&scope);
    for (uint32_t i = 1; i < count; i++)
        if (skein_spawn(&scope, "blocked client", ask_for_turn, &askings[i], SKEIN_STACK_SMALL) < 0)
            block->retry_ns = earlier(block->retry_ns, skein_deadline_in(KV_WAIT_NS));
    block->conn->receiving = true;
    if (count > 0)
        ask_until_change(&askings[0]);
    while ((state = state_now(block)) == WAITING)
        (void)!skein_wait(&block->changed, wait_end_ns(block));
    block->conn->receiving = false;
    skein_scope_cancel(&scope);
    skein_scope_join(&scope);
    mem_free(askings);
    return state;
}

/* ---- the ends of a wait ---- */

static void
leave_queues(struct kv_block *block)
{
    uint32_t count;
    struct asking *askings = divide_keys(block, &count);
    struct kv_call *calls = mem_alloc((count + (size_t)1) * sizeof(*calls));
    build_batch(block, block->wanted.id, NULL, 0);
    for (uint32_t i = 0; i < count; i++)
        calls[i] =
            (struct kv_call){askings[i].slots, {.kind = REPLICA_WRITE, .command = block->batch}};
    skein_shield(true);
    kv_submit_all(block->conn->server, calls, count,
                  timeouts_deadline(kv_server_timeouts(block->conn->server), TIMEOUT_BARRIER));
    skein_shield(false);
    for (uint32_t i = 0; i < count; i++)
        bytes_unref(&calls[i].call.reply);
    mem_free(calls);
    mem_free(askings);
}

/* Hands the wait over to shard 0, with the same waiter id (invariant 3). Shard 0 handles the
 * command again, and continues the wait. */
static void
hand_over(struct kv_block *block)
{
    struct kv_conn *conn = block->conn;
    skein_assert(conn->migration.current && !conn->migration.block_rest.batch.count);
    conn->migration.block_rest = (struct kv_block_rest){
        block->wanted.id, block->deadline_ns, bytes_copy(block->batch.data, block->batch.count)};
    conn->migration.is_parsed = conn->migration.current->is_over = true;
    conn->migration.plain_count = 0;
}

static void
finish(struct kv_block *block, enum block_state state)
{
    struct kv_conn *conn = block->conn;
    const char *reply = block->ending ? block->ending : timed_out;
    skein_assert(state != ATTEMPTING && state != WAITING && !block->has_waited);
    if (state == HANDED_OVER) {
        hand_over(block);
        return;
    }
    if (state == GIVEN_UP && conn->server->stopping)
        kv_conn_error(conn_buffer_out(conn), -SKEIN_ECLOSED, true, 0);
    else if (state == GIVEN_UP)
        wire_put_raw(conn_buffer_out(conn), reply, strlen(reply));
    /* The replicas know when a waiter times out. They are told if it leaves earlier, also during
     * an attempt, so that other clients need not wait for it. */
    if ((state == GIVEN_UP || skein_cancelled()) && block->command->kind == KV_WRITE &&
        !conn->server->stopping && skein_now_ns() < block->deadline_ns)
        leave_queues(block);
}

/* ---- the states ---- */

static void
begin(struct kv_block *block)
{
    struct kv_conn *conn = block->conn;
    struct kv_blocked *blocked = &conn->server->blocked;
    const struct kv_block_rest *rest = &conn->migration.block_rest;
    if (rest->batch.count == 0) {
        block->wanted.id = (uint64_t)blocked->node << 32 | ++blocked->entered_count;
        build_batch(block, block->wanted.id, conn->parser.argv, conn->parser.argc);
        return;
    }
    skein_assert(!conn->migration.current);
    block->wanted.id = rest->waiter_id;
    block->deadline_ns = rest->deadline_ns;
    block->batch = bytes_ref(rest->batch);
    count_as_blocked(block);
}

static enum block_state
serve(struct kv_block *block)
{
    struct kv_server *server = block->conn->server;
    enum block_state state = ATTEMPTING;
    struct kv_move move = {0};
    if (block->command->blocks == KV_BLOCKS_MOVE && !block->conn->migration.current)
        kv_move_enter(block->conn, &move);
    begin(block);
    while (state == ATTEMPTING || state == WAITING)
        state = state == ATTEMPTING ? attempt(block) : await_turn(block);
    skein_assert(server->blocked.count >= block->has_waited);
    server->blocked.count -= block->has_waited;
    block->has_waited = false;
    kv_move_leave(server, &move);
    finish(block, state);
    bytes_unref(&block->batch);
    return state;
}

static bool
lacks_leader(const struct kv_conn *conn, uint16_t slot)
{
    const struct kv_server *server = conn->server;
    const struct kv_part *part = kv_layout_owner(server->layout, slot);
    struct replica_status status;
    if (server->layout->epoch)
        return partition_lacks_leader(server->partitions, part->id);
    /* The replicas of a fixed layout can be asked only on shard 0. */
    if (!part->replica || conn->migration.current)
        return false;
    replica_status(part->replica, &status);
    return status.leader_node == 0;
}

/* Whether an attempt is waiting for a partition without a leader. If so, it is cancelled when the
 * client's input ends: the client has probably given up, and a later pop would lose the element.
 * Any other attempt continues, because cancelling it could lose its reply. A session keeps only
 * short replies. */
static bool
is_stranded(const struct kv_block *block)
{
    return block->is_attempting && (lacks_leader(block->conn, block->slots.first) ||
                                    lacks_leader(block->conn, block->slots.last));
}

/* Reads ahead in order to notice a disconnect (invariant 1). */
static void
read_ahead(void *arg)
{
    struct kv_block *block = arg;
    struct kv_conn *conn = block->conn;
    if (!block->has_waited &&
        skein_wait(&block->changed, skein_deadline_in(WATCH_AFTER_NS)) == -SKEIN_ECANCELED)
        return;
    conn->input.is_held_up = true;
    if (conn_input_fill_ahead(conn))
        return;
    block->has_input_ended = true;
    retract(block);
    note_change(block);
    while (!is_stranded(block))
        if (skein_sleep(skein_deadline_in(RETRY_NS)) == -SKEIN_ECANCELED)
            return;
    skein_scope_cancel(&conn->scope);
}

int
kv_conn_block(struct kv_conn *conn, struct kv_slots slots, const struct kv_command *command)
{
    struct kv_block block = {.conn = conn,
                             .command = command,
                             .slots = slots,
                             .wanted = wanted_by(conn, command),
                             .deadline_ns = SKEIN_NEVER,
                             .handover_ns = SKEIN_NEVER,
                             .retry_ns = SKEIN_NEVER};
    struct skein_scope scope;
    /* A command without slots is malformed, and any partition can report the error. */
    if (kv_slots_is_empty(slots))
        block.slots = (struct kv_slots){0, 0};
    int rc = conn_output_send(conn);
    if (rc < 0)
        return rc;
    conn_input_stop_reading(conn);
    skein_waitq_init(&block.changed);
    skein_scope_init(&scope);
    if (fiber_admit(&scope, "blocked client", read_ahead, &block, SKEIN_STACK_SMALL) < 0) {
        kv_conn_error(conn_buffer_out(conn), -SKEIN_EBUSY, true, 0);
        return 0;
    }
    skein_assert(!conn->block && conn_buffer_pending(conn) == 0);
    conn->block = &block;
    enum block_state state = serve(&block);
    conn->block = NULL;
    skein_scope_cancel(&scope);
    skein_scope_join(&scope);
    if (!skein_cancelled())
        return state == GIVEN_UP && block.has_input_ended ? -SKEIN_ECLOSED : 0;
    /* Deliver what was popped, also by earlier commands (invariant 6). */
    if (block.has_input_ended) {
        skein_shield(true);
        (void)!(state == ANSWERED ? conn_output_flush(conn) : conn_output_drain(conn));
        skein_shield(false);
    }
    return -SKEIN_ECLOSED;
}

/* ---- from other fibers ---- */

bool
kv_conn_is_blocked(const struct kv_conn *conn)
{
    return conn->block && conn->block->has_waited;
}

bool
kv_conn_awaits_pop(const struct kv_conn *conn)
{
    return conn->block && !conn->block->has_input_ended && !conn->closing && !conn->killed;
}

static void
end_wait(struct kv_block *block, const char *reply)
{
    block->ending = reply;
    retract(block);
    note_change(block);
}

bool
kv_conn_unblock(struct kv_conn *conn, bool with_error)
{
    if (!kv_conn_is_blocked(conn))
        return false;
    end_wait(conn->block,
             with_error ? "-UNBLOCKED client unblocked via CLIENT UNBLOCK\r\n" : timed_out);
    return true;
}

void
kv_conn_refuse_blocked(struct kv_conn *conn)
{
    end_wait(conn->block, "-NOPERM the rules of this user changed while it waited\r\n");
}

void
kv_conn_give_turn(struct kv_conn *conn)
{
    if (kv_conn_is_blocked(conn))
        give_turn(conn->block);
}

void
kv_conn_follow_layout(struct kv_conn *conn, const struct kv_layout *old)
{
    if (!conn->block)
        return;
    const struct kv_part *was = kv_layout_owner(old, conn->block->slots.first);
    const struct kv_part *is = kv_layout_owner(conn->server->layout, conn->block->slots.first);
    if (was->replica || was->generation != is->generation || was->moving > is->moving)
        give_turn(conn->block);
}
