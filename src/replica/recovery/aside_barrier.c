/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A damaged node learns whether its cluster can do without it. It has no Raft core meanwhile, so it
 * neither votes nor acknowledges, and any majority that forms is one without it.
 *
 * It uses only messages that earlier releases answer too. In each round it asks every peer:
 *
 *   1. BOOTSTRAP, whose answer names the peer's cluster. Another cluster proves nothing.
 *   2. FORWARD, with one linearizable read for each Raft group. A follower relays it.
 *
 * The reads name a generation that no Raft group has. A leader compares generations only after a
 * majority has confirmed it and it has applied what was committed (request/answer.c). So MOVED
 * proves the barrier, and the state machine sees no query. The session is random, so no reply to
 * an earlier process counts.
 */
#include <stdio.h>
#include <string.h>

#include "base/mem.h"
#include "base/mutation.h"
#include "core/backoff.h"
#include "replica/membership/indexes.h"
#include "replica/recovery/recovery.h"
#include "replica/send/outbox.h"
#include "replica/state/log.h"
#include "skein/error.h"
#include "skein/shard.h"

#define NO_GENERATION UINT32_MAX
#define POLL_NS UINT64_C(10000000)
/* In election timeouts. A quiescent group that this node has led elects another leader only after
 * this node has been silent for a whole timeout, so the pauses must grow beyond that. */
#define PAUSE_TIMEOUTS_MAX 2u
#define PATIENCE_TIMEOUTS 30u

struct barrier {
    struct host *host;
    const uint8_t *cluster;
    uint64_t timeout_ns;
    uint64_t session, request_count;
    uint64_t tokens[REPLICA_NODES_MAX]; /* by the peer's slot */
    bool *has_passed;                   /* by Raft group */
    uint32_t passed_count;
};

static void
ask_for_clusters(struct host *host)
{
    for (uint32_t i = 0; i < host->peer_count; i++) {
        struct bootstrap_message message;
        struct wire_writer out = {0};
        bootstrap_compose(&host->bootstrap, peer_at(host, i)->node, true, &message);
        wire_put_u8(&out, ENVELOPE_BOOTSTRAP);
        bootstrap_encode(&out, &message);
        (void)!outbox_send_writer(host, peer_at(host, i)->node, &out);
        wire_writer_deinit(&out);
    }
}

static void
send_reads(struct barrier *barrier, const struct peer *peer)
{
    struct host *host = barrier->host;
    struct wire_writer out = {0};
    envelope_begin_items(&out, ENVELOPE_FORWARD, barrier->session,
                         barrier->tokens[peer - host->peers]);
    barrier->request_count++;
    for (uint32_t group = 0; group < host->group_count; group++) {
        /* An empty command would be valid in every generation. */
        const struct envelope_forward read = {.group = group,
                                              .id = barrier->request_count * host->group_count +
                                                    group,
                                              .kind = ENVELOPE_READ,
                                              .generation = NO_GENERATION,
                                              .left_ns = PAUSE_TIMEOUTS_MAX * barrier->timeout_ns,
                                              .command = bytes_borrow("", 1)};
        if (!barrier->has_passed[group])
            envelope_add_forward(&out, &read);
    }
    (void)!outbox_send_writer(host, peer->node, &out);
    wire_writer_deinit(&out);
}

static void
on_bootstrap(struct barrier *barrier, const struct peer *peer, struct bytes data)
{
    struct bootstrap_message message;
    struct wire_reader in = wire_reader_of(data.data + 1, data.count - 1);
    if (bootstrap_decode(&in, &message) == 0 && message.state != BOOTSTRAP_UNINITIALIZED &&
        message.heard == barrier->host->bootstrap.incarnation &&
        memcmp(message.map.cluster, barrier->cluster, sizeof message.map.cluster) == 0)
        send_reads(barrier, peer);
}

static void
on_replies(struct barrier *barrier, const struct peer *peer, struct bytes data)
{
    uint64_t *token = &barrier->tokens[peer - barrier->host->peers];
    struct envelope_items items;
    struct envelope_reply reply;
    if (envelope_open_items(&items, data) < 0 || items.session != barrier->session)
        return;
    while (envelope_next_reply(&items, &reply) == 0) {
        bool *has_passed = &barrier->has_passed[reply.id % barrier->host->group_count];
        if (reply.outcome == ENVELOPE_SESSION && *token != items.token) {
            *token = items.token;
            send_reads(barrier, peer);
        } else if (reply.outcome == ENVELOPE_MOVED && !*has_passed) {
            *has_passed = true;
            barrier->passed_count++;
        }
    }
}

/* All other messages are meant for the damaged replica, which must stay silent. */
static void
take_inbox(struct barrier *barrier)
{
    struct host_inbox *inbox = &barrier->host->inbox;
    for (size_t i = 0; i < inbox->count; i++) {
        const struct peer *peer = host_peer(barrier->host, inbox->messages[i].from);
        struct bytes data = inbox->messages[i].data;
        if (peer && data.data[0] == ENVELOPE_BOOTSTRAP)
            on_bootstrap(barrier, peer, data);
        else if (peer && data.data[0] == ENVELOPE_FORWARD_REPLY)
            on_replies(barrier, peer, data);
        bytes_unref(&data);
    }
    inbox->count = 0;
    inbox->bytes = 0;
}

static void
report_waiting(const struct host *host, const char *why)
{
    host_log(host, OBS_ERROR, "the damaged directory is kept until a majority serves without it",
             "why=\"%s\" fix=\"start the other nodes; if a majority is lost, see skein cluster "
             "recover\"",
             why);
}

static bool
run_rounds(struct barrier *barrier, const char *why)
{
    struct host *host = barrier->host;
    const struct replica_options *options = &host->options;
    uint64_t patience_ns = PATIENCE_TIMEOUTS * barrier->timeout_ns;
    uint64_t begun_ns = skein_now_ns(), round_ns = 0, report_ns = 0, pause_ns = POLL_NS;
    while (barrier->passed_count < host->group_count) {
        uint64_t now_ns = skein_now_ns();
        bool waits = options->keeps_waiting ? options->keeps_waiting(options->waiting_arg)
                                            : now_ns - begun_ns < patience_ns;
        if (!waits || skein_sleep(now_ns + POLL_NS) < 0)
            return false;
        if (now_ns >= report_ns) {
            report_waiting(host, why);
            report_ns = now_ns + patience_ns;
        }
        if (now_ns >= round_ns) {
            ask_for_clusters(host);
            pause_ns = backoff_doubled(pause_ns, 1, PAUSE_TIMEOUTS_MAX * barrier->timeout_ns);
            round_ns = now_ns + pause_ns;
        }
        take_inbox(barrier);
    }
    return true;
}

int
aside_await_barrier(struct host *host, const struct identity *damaged, char why[512])
{
    skein_assert(host->link_started && !host->schedule.is_attached);
    skein_assert(host->bootstrap.state == BOOTSTRAP_UNINITIALIZED);
    struct barrier barrier = {.host = host,
                              .cluster = damaged->map.cluster,
                              .timeout_ns = host->options.election_ticks * host->options.tick_ns,
                              .session = skein_random() | 1,
                              .has_passed = mem_zalloc(host->group_count * sizeof(bool))};
    bool has_passed = mutation_on(MUTATION_QUARANTINE_UNPROVEN) || run_rounds(&barrier, why);
    mem_free(barrier.has_passed);
    if (has_passed)
        return 0;
    size_t used = strlen(why);
    snprintf(why + used, 512 - used,
             " (not quarantined: no majority has answered without this node); nothing was changed; "
             "start the other nodes, and then this one");
    return -SKEIN_EREFUSED;
}
