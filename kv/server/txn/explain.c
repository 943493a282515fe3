/* SPDX-License-Identifier: Apache-2.0 */
/* Finds out why a command has timed out. A replica knows only the hashes of locks, so the client's
 * node asks afterwards which of the command's keys are locked. */
#include "base/mem.h"
#include "base/units.h"
#include "kv/compat/features.h"
#include "kv/server/turn/submit.h"
#include "kv/server/timeouts.h"
#include "kv/server/txn/attempt.h"
#include "skein/shard.h"
#include "skein/timer.h"

#define ASKED_KEYS_MAX 64u
/* The most rounds of queries. It is enough to ask about all keys of the longest pipelined batch. */
#define ROUNDS_MAX 256u
#define STUCK_LOOK_NS (100 * MS_NS)

enum finding {
    FOUND_NOTHING, /* all partitions have answered, and no key is locked */
    FOUND_LOCK,
    FOUND_SILENCE
};

static struct kv_call
ask_about(const struct kv_server *server, struct kv_arg key)
{
    static const uint8_t name = KV_INTERNAL_FETCH, op = KV_FETCH_VERSIONS | KV_FETCH_PEEK;
    struct wire_writer batch = {0};
    kv_batch_begin(&batch, &server->options.limits);
    kv_batch_require(&batch, KV_EDITION_TXN);
    kv_batch_add(&batch, (const struct kv_arg[]){{&name, 1}, {&op, 1}, key}, 3);
    struct kv_call call = {kv_slots_of(key),
                           {.kind = REPLICA_READ, .command = bytes_copy(batch.data, batch.count)}};
    wire_writer_deinit(&batch);
    return call;
}

/* Whether @reply shows a lock that blocks the command. The lock's state is the last byte of the
 * reply's bulk string. */
static bool
is_blocked(struct bytes reply, bool writes)
{
    if (reply.count < 3 || reply.data[0] != '$')
        return false;
    uint8_t state = reply.data[reply.count - 3];
    return state == KV_LOCKED_EXCLUSIVE || (writes && state == KV_LOCKED_SHARED);
}

struct stuck_lock {
    struct kv_server *server;
    struct kv_call query;
};

static void
stuck_lock_main(void *arg)
{
    struct stuck_lock *stuck = arg;
    struct kv_server *server = stuck->server;
    bool is_locked = true;
    while (is_locked && !server->stopping && skein_sleep(skein_deadline_in(STUCK_LOOK_NS)) == 0) {
        struct kv_call query = stuck->query;
        kv_submit_all(server, &query, 1,
                      timeouts_deadline(kv_server_timeouts(server), TIMEOUT_EXCHANGE));
        is_locked = is_blocked(query.call.reply, true);
        bytes_unref(&query.call.reply);
    }
    server->txn.has_stuck_lock = false;
    bytes_unref(&stuck->query.call.command);
    mem_free(stuck);
}

/* Keeps kv_server_txn.has_stuck_lock set for as long as @key is locked. */
static void
watch_stuck_lock(struct kv_server *server, struct kv_arg key)
{
    if (!server->options.reorders_pipelines || server->txn.has_stuck_lock || server->stopping)
        return;
    struct stuck_lock *stuck = mem_alloc(sizeof(*stuck));
    *stuck = (struct stuck_lock){server, ask_about(server, key)};
    server->txn.has_stuck_lock = true;
    if (skein_spawn(&server->scope, "stuck lock", stuck_lock_main, stuck, SKEIN_STACK_SMALL) == 0)
        return;
    server->txn.has_stuck_lock = false;
    bytes_unref(&stuck->query.call.command);
    mem_free(stuck);
}

/* Asks about the next keys of @in. */
static enum finding
ask_round(struct kv_conn *conn, const struct replica_call *call, struct wire_reader *in)
{
    struct kv_server *server = conn->server;
    struct kv_arg names[ASKED_KEYS_MAX];
    uint32_t count = 0, locked = UINT32_MAX;
    bool have_answered = true;
    struct kv_call *calls = mem_alloc(ASKED_KEYS_MAX * sizeof(*calls));
    for (; count < ASKED_KEYS_MAX && kv_txn_next_key(in, &names[count]); count++)
        calls[count] = ask_about(server, names[count]);
    kv_submit_all(server, calls, count,
                  timeouts_deadline(kv_server_timeouts(server), TIMEOUT_EXCHANGE));
    for (uint32_t i = count; i-- > 0;) {
        have_answered &= calls[i].call.status == 0;
        if (is_blocked(calls[i].call.reply, call->kind == REPLICA_WRITE))
            locked = i;
        bytes_unref(&calls[i].call.command);
        bytes_unref(&calls[i].call.reply);
    }
    mem_free(calls);
    if (!have_answered) /* an outage is the more serious cause */
        return FOUND_SILENCE;
    if (locked >= count)
        return FOUND_NOTHING;
    conn->txn.locked_key = txn_key_name_of(bytes_borrow(names[locked].data, names[locked].count));
    kv_txn_note_contended(server, names[locked], 1);
    watch_stuck_lock(server, names[locked]);
    return FOUND_LOCK;
}

/* If any of @keys is locked, it is recorded as the connection's locked_key. */
static enum finding
ask_about_keys(struct kv_conn *conn, const struct replica_call *call, struct bytes keys)
{
    struct wire_reader in = wire_reader_of(keys.data, keys.count);
    enum finding finding = FOUND_NOTHING;
    if (!kv_server_has(conn->server, KV_FEATURE_TXN_TIME))
        return FOUND_SILENCE;
    for (uint32_t round = 0; round < ROUNDS_MAX && finding == FOUND_NOTHING && wire_left(&in) > 0;
         round++)
        finding = ask_round(conn, call, &in);
    return finding;
}

/* Chooses the error for a request that has reached its deadline. A coordinator cannot tell a
 * partition without a leader from one that had too little time to answer. So -SKEIN_ENOLEADER is
 * trusted only if a partition also fails to answer a small query. */
static int
explain_deadline(struct kv_txn_request *request, int rc)
{
    struct wire_reader in = wire_reader_of(request->conflict_key.data, request->conflict_key.count);
    struct kv_arg key;
    enum finding finding = ask_about_keys(request->conn, request->call, txn_view(&request->keys));
    /* Without a conflict, a lock is the request's own, whose ABORT is as slow as its LOCK was. */
    if (finding == FOUND_LOCK && rc != KV_TXN_LATE)
        return KV_TXN_LOCKED;
    /* A command without keys, such as DBSIZE, leaves nothing to ask about. */
    if (rc == -SKEIN_ENOLEADER && (finding == FOUND_SILENCE || request->keys.count == 0))
        return rc;
    if (rc != -SKEIN_EBUSY && request->was_large)
        return KV_TXN_TOO_SLOW;
    if (!kv_txn_next_key(&in, &key))
        return KV_TXN_LATE;
    request->conn->txn.locked_key = txn_key_name_of(bytes_borrow(key.data, key.count));
    return KV_TXN_LOCKED;
}

int
kv_txn_explain_request(struct kv_txn_request *request, int rc, uint64_t begun_ns)
{
    uint64_t now_ns = skein_now_ns();
    /* A full queue refuses at once. A wait for a lock or for an answer can end with the same code
     * before the request's deadline, because a call may have an earlier deadline. */
    bool has_waited = now_ns - begun_ns >= request->conn->server->options.command_timeout_ns / 8 &&
                      !(request->bulk && (request->bulk->yields || request->bulk->is_shared));
    switch (rc) {
    case -SKEIN_ETIMEDOUT:
        return KV_TXN_TOO_SLOW;
    case -SKEIN_EFORMAT:
        return -SKEIN_EMOVED;
    case -SKEIN_ETOOBIG:
        return KV_TXN_TOO_LARGE;
    case -SKEIN_ENOMEM:
        return KV_TXN_NO_ROOM;
    case KV_TXN_LATE:
        return explain_deadline(request, rc);
    case -SKEIN_EBUSY:
        return now_ns < request->deadline_ns && !has_waited ? rc : explain_deadline(request, rc);
    case -SKEIN_ENOLEADER:
        return now_ns < request->deadline_ns ? rc : explain_deadline(request, rc);
    default:
        return rc;
    }
}

void
kv_txn_explain(struct kv_conn *conn, struct replica_call *call, uint64_t begun_ns)
{
    const struct kv_server *server = conn->server;
    struct wire_writer keys = {0};
    if (call->status != -SKEIN_EBUSY && call->status != -SKEIN_ENOLEADER)
        return;
    /* Do not investigate a quick refusal. It comes from a full queue, which further reads would
     * only lengthen. */
    if (server->layout->count == 1 ||
        skein_now_ns() < begun_ns + server->options.command_timeout_ns / 2)
        return;
    if (!spare_allows(2 * call->command.count))
        return;
    (void)kv_txn_list_keys(call->command, &keys);
    enum finding finding = ask_about_keys(conn, call, txn_view(&keys));
    if (finding == FOUND_LOCK)
        call->status = KV_TXN_LOCKED;
    else if (finding == FOUND_NOTHING && call->status == -SKEIN_EBUSY &&
             call->kind == REPLICA_WRITE)
        call->status = KV_TXN_LATE; /* it has waited, perhaps for locks that are gone by now */
    wire_writer_deinit(&keys);
}
