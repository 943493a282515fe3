/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The edition of commands that this node's clients may use (kv/command/edition.h). Each partition
 * is a Raft group with its own edition, and may lie on data nodes that the root does not wait for.
 * So a node with a partition map polls all partitions until they have the newest edition. Editions
 * never decrease, and a new partition inherits its parent's.
 *
 * A partition that is down must not keep a node that has just started from serving the others. Its
 * edition is at least what any of its replicas has applied, and what another node has learned.
 */
#include "core/backoff.h"
#include "kv/command/edition.h"
#include "kv/machine/exec.h"
#include "kv/server/nodes/fanout.h"
#include "kv/server/server.h"
#include "kv/server/turn/submit.h"
#include "kv/server/timeouts.h"
#include "replica/replica.h"
#include "resp/resp.h"
#include "skein/shard.h"
#include "skein/timer.h"

/* A cluster that has just formed or been upgraded raises its edition within this time. */
#define RAISED_NS UINT64_C(2500000000)
#define PAUSE_NS_MIN UINT64_C(10000000)
#define PAUSE_NS_MAX UINT64_C(1000000000)

static uint32_t
lowest_of_groups(const struct kv_server *server, uint32_t edition)
{
    for (uint32_t i = 0; i < server->group_count; i++) {
        uint32_t one = replica_edition(kv_server_group(server, i)).machine;
        edition = one < edition ? one : edition;
    }
    return edition;
}

uint32_t
kv_server_edition(const struct kv_server *server)
{
    bool has_all = server->group_count && !server->layout->epoch;
    return lowest_of_groups(server, has_all ? UINT32_MAX : server->edition.known);
}

bool
kv_server_edition_comes(const struct kv_server *server, uint32_t edition)
{
    const struct replica *root = server->options.replica;
    return !root || replica_edition_comes(root, edition);
}

/* Returns whether some Raft group is known to have an edition too old for transactions. A node
 * without a partition map first catches up with its log, because it may have just started. The
 * editions are read again after that wait, during which a map may arrive or another fiber may
 * finish this check. */
static bool
lacks_txn(struct kv_server *server)
{
    if (!server->layout->epoch && server->group_count && !server->edition.lacks_txn &&
        kv_server_catch_up(server, timeouts_ns(kv_server_timeouts(server), TIMEOUT_ANSWER)) == 0)
        server->edition.lacks_txn |= lowest_of_groups(server, UINT32_MAX) < KV_EDITION_TXN_TIME;
    return server->edition.lacks_txn && kv_server_edition(server) < KV_EDITION_TXN_TIME;
}

/* Starts the wait for the edition, and restarts it when the root has raised its own edition. The
 * first wait may have expired while the root still missed a member, and the partitions can raise
 * their editions only after the root. */
static void
begin_wait(struct kv_server *server)
{
    const struct replica *root = server->options.replica;
    bool is_raised = root && replica_edition(root).machine >= KV_EDITION_TXN_TIME;
    if (server->edition.awaited_until_ns == 0 || is_raised != server->edition.is_root_raised)
        server->edition.awaited_until_ns = skein_deadline_in(RAISED_NS);
    server->edition.is_root_raised = is_raised;
}

/* Returns whether transactions may be used. If the partitions' editions are unknown, it returns
 * true. That is safe, because a partition refuses a transaction that it cannot read. */
bool
kv_server_transacts(struct kv_server *server)
{
    while (kv_server_edition(server) < KV_EDITION_TXN_TIME && lacks_txn(server)) {
        begin_wait(server);
        if (server->worker.main || !kv_server_edition_comes(server, KV_EDITION_TXN_TIME) ||
            skein_now_ns() >= server->edition.awaited_until_ns ||
            skein_sleep(skein_deadline_in(PAUSE_NS_MIN)) < 0)
            return false;
    }
    return true;
}

bool
kv_server_awaits_txn(const struct kv_server *server)
{
    return server->edition.lacks_txn && kv_server_edition(server) < KV_EDITION_TXN_TIME &&
           kv_server_edition_comes(server, KV_EDITION_TXN_TIME);
}

/* **Returns** the edition in the reply, or 0 if the partition has not answered. */
static uint32_t
edition_in(const struct replica_call *call)
{
    const struct bytes *reply = &call->reply;
    int64_t edition = 0;
    if (call->status < 0 || reply->count < 4)
        return 0;
    return kv_resp_integer(reply->data + 1, reply->count - 3, &edition) && edition > 0 &&
                   edition <= UINT8_MAX
               ? (uint32_t)edition
               : 0;
}

static void
learn(struct kv_server *server, uint32_t edition)
{
    if (edition > server->edition.known)
        server->edition.known = edition < KV_EDITION ? edition : KV_EDITION;
}

static void
take_edition(void *server, struct bytes answer)
{
    if (answer.count > 0)
        learn(server, answer.data[0]);
}

/* Asks the partitions that did not answer again, with stale reads that any replica can serve.
 * **Returns** the minimum of @lowest and their editions. A replica may lag, so its answer is only a
 * lower bound on its partition's edition. */
static uint32_t
ask_survivors(struct kv_server *server, struct kv_call *calls, uint32_t count, uint32_t lowest)
{
    for (uint32_t i = 0; i < count; i++) {
        calls[i].call.level = REPLICA_STALE;
        calls[i].call.stale_ns = UINT64_MAX;
    }
    kv_submit_all(server, calls, count,
                  timeouts_deadline(kv_server_timeouts(server), TIMEOUT_ANSWER));
    for (uint32_t i = 0; i < count; i++) {
        uint32_t one = edition_in(&calls[i].call);
        lowest = one < lowest ? one : lowest;
        bytes_unref(&calls[i].call.command);
        bytes_unref(&calls[i].call.reply);
    }
    return lowest;
}

static void
ask_partitions(struct kv_server *server)
{
    static const uint8_t name = KV_INTERNAL_EDITION;
    uint32_t count = server->layout->count, lowest = KV_EDITION, silent_count = 0;
    struct kv_call *calls = mem_alloc(count * sizeof(*calls));
    struct wire_writer out = {0};
    kv_batch_begin(&out, &server->options.limits);
    kv_batch_add(&out, &(struct kv_arg){&name, 1}, 1);
    for (uint32_t i = 0; i < count; i++)
        calls[i] = (struct kv_call){
            .slots = server->layout->parts[i].slots,
            .call = {.kind = REPLICA_READ, .command = bytes_copy(out.data, out.count)}};
    wire_writer_deinit(&out);
    kv_submit_all(server, calls, count,
                  timeouts_deadline(kv_server_timeouts(server), TIMEOUT_ANSWER));
    server->edition.lacks_txn = false;
    for (uint32_t i = 0; i < count; i++) {
        if (calls[i].call.status < 0) {
            calls[silent_count++] = calls[i];
            continue;
        }
        uint32_t one = edition_in(&calls[i].call);
        lowest = one < lowest ? one : lowest;
        /* Edition 1 is ignored: it belongs to a partition that was just recovered empty. */
        server->edition.lacks_txn |= one > 1 && one < KV_EDITION_TXN_TIME;
        bytes_unref(&calls[i].call.command);
        bytes_unref(&calls[i].call.reply);
    }
    if (silent_count > 0)
        lowest = ask_survivors(server, calls, silent_count, lowest);
    mem_free(calls);
    learn(server, lowest);
    if (silent_count > 0 && server->edition.known < KV_EDITION)
        kv_fanout_ask(server, KV_FANOUT_EDITION, (struct bytes){0}, take_edition, server);
    server->edition.has_answers |= silent_count < count;
}

static void
asker_main(void *arg)
{
    struct kv_server *server = arg;
    struct backoff backoff = backoff_of(PAUSE_NS_MIN, PAUSE_NS_MAX);
    while (server->edition.known < KV_EDITION && backoff_sleep(&backoff, SKEIN_NEVER) == 0)
        ask_partitions(server);
}

void
kv_server_follow_editions(struct kv_server *server)
{
    if (server->worker.main || server->edition.is_followed)
        return;
    /* Clear lacks_txn if all local Raft groups support transactions by now, because the flag may
     * date from when the cluster was new. Asking the partitions sets it again if necessary. A
     * stopping server needs this too: it no longer asks, but still finishes commands. */
    server->edition.lacks_txn &= lowest_of_groups(server, UINT32_MAX) < KV_EDITION_TXN_TIME;
    if (server->stopping)
        return;
    server->edition.is_followed =
        skein_spawn(&server->scope, "editions", asker_main, server, SKEIN_STACK_SMALL) == 0;
}
