/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A checkpoint file on its way to a follower. First it is asked what it has of this very file; then
 * chunks go out, a window of them ahead of what is acknowledged; when nothing is acknowledged in
 * time it is asked again, and what it does not have goes out again. Who is silent costs no more
 * than the questions. The core's own message follows when the file is durable over there.
 */
#include "base/mem.h"
#include "core/backoff.h"
#include "obs/log.h"
#include "raft/codec.h"
#include "replica/membership/indexes.h"
#include "replica/send/outbox.h"
#include "replica/snapshot/transfer.h"
#include "replica/state/replica.h"
#include "skein/error.h"
#include "skein/fiber.h"
#include "skein/file.h"
#include "skein/shard.h"
#include "skein/group.h"

#include <errno.h>
#include <inttypes.h>
#include <string.h>

#define RATE_LOOK_NS UINT64_C(1000000000)
#define MS_NS UINT64_C(1000000)
/* Nothing acknowledged for so long: ask again. Doubled each time, up to the second. */
#define ACK_NS_MIN (500 * MS_NS)
#define ACK_NS_MAX (4000 * MS_NS)
/* Not a word from the receiver for so long: the transfer has failed. */
#define SILENCE_NS (20000 * MS_NS)
/* Chunks on the way at a time. */
#define WINDOW_CHUNKS 4u
#define SENDS_MAX 2u
/* Who does not take a file (its disk is full) is asked again after so long, doubled each time. */
#define REFUSED_NS_MIN (100 * MS_NS)
#define REFUSED_NS_MAX (30000 * MS_NS)
/* Who was sent one gets the entries behind it within so long. */
#define CATCHUP_NS (30000 * MS_NS)

struct snapshot_send {
    struct replica *replica;
    uint32_t node;
    struct skein_scope scope;
    struct raft_message message; /* its snapshot is the next: */
    struct raft_snapshot snapshot;
    struct checkpoint_identity file;
    uint64_t transfer;
    bool begun;           /* the receiver said where to begin */
    bool lost;            /* nothing was acknowledged in time: it is to say where to go on */
    uint64_t resumed;     /* it began there */
    uint64_t acked, sent; /* bytes of the file */
    uint64_t told;        /* what the receiver had when it was last heard */
    uint64_t heard_ns;
    enum envelope_ack_state state; /* MORE, until it is over */
    bool done;
    bool silent;        /* counted in host->sends.silent */
    uint64_t log_bytes; /* where the snapshot stands in the log */
    uint64_t all_bytes; /* of all groups' logs when it was begun */
    uint64_t whole_ns;  /* when it was done with success */
    struct skein_waitq wake;
};

bool
snapshot_send_wanted(const struct replica *replica, uint64_t term)
{
    return !replica->host->ending && replica->phase != REPLICA_FAILED &&
           replica_is_leader(replica) && raft_term(replica->raft) == term;
}

static bool
still_wanted(const struct snapshot_send *send)
{
    return snapshot_send_wanted(send->replica, send->message.term);
}

static uint64_t
grown_bytes(const struct snapshot_send *send)
{
    return send->replica->checkpoint.log_bytes - send->log_bytes;
}

/* By how much the log on the disk may grow: as much as the snapshot has, so who takes it in faster
 * than others write catches up, however large it is. */
static uint64_t
held_bytes_max(const struct snapshot_send *send)
{
    uint64_t least = send->replica->host->options.catchup_log_bytes;
    if (send->file.file_bytes == 0)
        return UINT64_MAX; /* it is being opened */
    return send->file.file_bytes > least ? send->file.file_bytes : least;
}

static uint64_t
all_log_bytes(const struct host *host)
{
    uint64_t bytes = 0;
    for (uint32_t i = 0; i < host->group_count; i++)
        bytes += host->groups[i]->checkpoint.log_bytes;
    return bytes;
}

/* What is held keeps what other groups write into the same segments, too. */
static bool
is_held(const struct snapshot_send *send, uint64_t all_bytes)
{
    uint64_t most = held_bytes_max(send);
    return !send->done && grown_bytes(send) <= most &&
           (all_bytes - send->all_bytes) / send->replica->host->group_count <= most;
}

void
snapshot_send_hold(struct replica *replica)
{
    uint64_t held = 0, all_bytes = all_log_bytes(replica->host);
    for (uint32_t i = 0; i < replica->host->peer_count; i++) {
        const struct snapshot_send *send = view_at(replica, i)->send;
        if (send && is_held(send, all_bytes) && (held == 0 || send->snapshot.index < held))
            held = send->snapshot.index;
    }
    wal_hold(replica->host->wal, replica->log_group, held);
}

static uint64_t
chunk_bytes(const struct replica *replica)
{
    uint64_t bytes = replica->host->options.snapshot_chunk_bytes;
    return bytes > 0 && bytes < ENVELOPE_CHUNK_BYTES ? bytes : ENVELOPE_CHUNK_BYTES;
}

/* @count bytes at send->sent, 0: the question where to begin. False: there is no way for it now. */
static bool
put_chunk(struct snapshot_send *send, const uint8_t *data, size_t count)
{
    struct replica *replica = send->replica;
    struct envelope_chunk chunk = {.group = replica->group,
                                   .transfer = send->transfer,
                                   .term = send->message.term,
                                   .snapshot = send->snapshot,
                                   .file = send->file,
                                   .offset = count ? send->sent : 0,
                                   .data = bytes_borrow(data, count)};
    memcpy(chunk.cluster, replica->host->identity.map.cluster, 16);
    struct wire_writer out = {0};
    envelope_put_chunk(&out, &chunk);
    int rc = outbox_send_writer(replica->host, send->node, &out);
    wire_writer_deinit(&out);
    return rc == 0;
}

int
snapshot_throttle(struct host *host, uint64_t count)
{
    uint64_t wait_ns = throttle_take(&host->snapshot_throttle, count, skein_now_ns());
    host->counters.snapshot_bytes_sent += count;
    uint64_t rate = host->snapshot_throttle.bytes_per_second, until_ns = skein_deadline_in(wait_ns);
    int rc = 0;
    /* At a low rate one chunk takes minutes, and an operator who raises the rate expects an effect.
     */
    while (wait_ns && rc == 0 && rate == host->snapshot_throttle.bytes_per_second &&
           skein_now_ns() < until_ns) {
        uint64_t look_ns = skein_deadline_in(RATE_LOOK_NS);
        rc = skein_sleep(look_ns < until_ns ? look_ns : until_ns);
    }
    return rc;
}

/* The next chunk. 0: it did not fit into the link's queue. */
static ssize_t
send_chunk(struct snapshot_send *send, int handle, uint8_t *buffer)
{
    skein_assert(send->acked <= send->sent && send->sent < send->file.file_bytes);
    uint64_t left = send->file.file_bytes - send->sent, most = chunk_bytes(send->replica);
    size_t count = left < most ? (size_t)left : (size_t)most;
    uint64_t at = send->sent;
    ssize_t n = skein_file_pread(handle, buffer, count, at);
    if (n != (ssize_t)count)
        return n < 0 ? n : -SKEIN_ECORRUPT;
    uint64_t begun_ns = skein_now_ns();
    int rc = snapshot_throttle(send->replica->host, count);
    if (rc < 0)
        return rc;
    uint64_t now_ns = skein_now_ns();
    send->heard_ns += now_ns - begun_ns; /* a slow rate is no silence */
    if (send->heard_ns > now_ns)
        send->heard_ns = now_ns; /* it was heard meanwhile */
    if (at != send->sent || send->state != ENVELOPE_ACK_MORE)
        return (ssize_t)count; /* it has been told where to go on meanwhile */
    if (!put_chunk(send, buffer, count))
        return 0;
    send->sent += count;
    snapshot_send_hold(send->replica); /* others may have written too much meanwhile */
    return (ssize_t)count;
}

/* A transfer whose receiver says nothing takes no place from those that get on. */
static void
set_silent(struct snapshot_send *send, bool silent)
{
    if (silent && !send->silent)
        send->replica->host->sends.silent++;
    else if (!silent && send->silent)
        send->replica->host->sends.silent--;
    send->silent = silent;
}

/* Until something is acknowledged; when nothing is, everything behind that may go out again. */
static int
wait_for_ack(struct snapshot_send *send, uint64_t *wait_ns)
{
    uint64_t acked = send->acked;
    bool begun = send->begun;
    if (send->state != ENVELOPE_ACK_MORE)
        return 0;
    int rc = skein_wait(&send->wake, skein_deadline_in(*wait_ns));
    if (rc == -SKEIN_ECANCELED)
        return rc;
    if (rc == 0 || send->acked != acked || send->begun != begun)
        return 0;
    set_silent(send, true);
    send->lost = true;
    /* It may have lost what it had, and its word of that may be lost, too. */
    if (send->acked > send->told)
        send->acked = send->told;
    send->sent = send->acked;
    *wait_ns = backoff_doubled(*wait_ns, 1, ACK_NS_MAX);
    return skein_now_ns() - send->heard_ns < SILENCE_NS ? 0 : -SKEIN_ETIMEDOUT;
}

static int
stream(struct snapshot_send *send, int handle, uint8_t *buffer)
{
    uint64_t window = WINDOW_CHUNKS * chunk_bytes(send->replica), wait_ns = ACK_NS_MIN;
    while (send->state == ENVELOPE_ACK_MORE) {
        if (!still_wanted(send))
            return -SKEIN_ECANCELED;
        uint64_t acked = send->acked;
        bool begun = send->begun;
        bool asks = !send->begun || send->lost;
        bool room =
            !asks && send->sent < send->file.file_bytes && send->sent - send->acked < window;
        ssize_t sent = room ? send_chunk(send, handle, buffer) : 0;
        if (asks)
            (void)put_chunk(send, NULL, 0);
        if (sent == 0)
            sent = wait_for_ack(send, &wait_ns);
        if (sent < 0)
            return (int)sent;
        /* At a limited rate the answers come while a chunk waits for its turn. */
        if (send->acked > acked || send->begun != begun)
            wait_ns = ACK_NS_MIN;
    }
    return send->state == ENVELOPE_ACK_WHOLE ? 0 : -SKEIN_ECORRUPT;
}

static int
send_file(struct snapshot_send *send)
{
    char path[4096];
    checkpoint_path(send->replica->dir, send->snapshot.index, path, sizeof path);
    int handle = witness_is(send->message.to)
                     ? witness_open_snapshot(send->replica, send->node, path)
                     : skein_file_open(path, SKEIN_FILE_RDONLY, 0);
    if (handle < 0)
        return handle;
    uint8_t *buffer = mem_alloc(chunk_bytes(send->replica));
    int rc = checkpoint_identify(handle, &send->file);
    send->heard_ns = skein_now_ns();
    if (rc == 0)
        rc = stream(send, handle, buffer);
    mem_free(buffer);
    skein_shield(true);
    skein_close(handle);
    skein_shield(false);
    return rc;
}

static void
hand_over(struct snapshot_send *send)
{
    struct replica *replica = send->replica;
    skein_assert(send->state == ENVELOPE_ACK_WHOLE);
    outbox_send_raft(replica, &send->message);
    replica->counters.snapshots_sent++;
}

/* The core is told of the file when it is there. One that is being written is enough: another one
 * would take its place while it is sent. */
static void
want_file(struct replica *replica)
{
    if (replica->checkpoint.busy)
        return;
    replica->checkpoint.wanted = true;
    checkpoint_signal(replica);
}

/* Is it this node's own file that is damaged? Then there has to be another one. */
static void
check_own_file(struct snapshot_send *send)
{
    struct replica *replica = send->replica;
    struct checkpoint_reader *reader;
    struct checkpoint_info info;
    char path[4096], why[512] = "", quoted[600];
    checkpoint_path(replica->dir, send->snapshot.index, path, sizeof path);
    int rc = checkpoint_open(&reader, path, NULL, &info, why);
    if (rc == 0) {
        rc = checkpoint_verify(reader);
        memcpy(why, checkpoint_reader_why(reader), sizeof why);
        skein_shield(true);
        checkpoint_close(reader);
        skein_shield(false);
    }
    if (rc != -SKEIN_ECORRUPT && rc != -ENOENT)
        return;
    if (rc == -SKEIN_ECORRUPT)
        obs_log(OBS_ERROR, "replica", "a checkpoint is damaged, another one is made",
                "node=%u why=%s", replica->host->options.node,
                obs_quote(quoted, sizeof quoted, why, strlen(why)));
    want_file(replica);
}

static void
note_outcome(const struct snapshot_send *send, int rc)
{
    struct peer_view *view = replica_view(send->replica, send->node);
    if (!view || (rc < 0 && send->state != ENVELOPE_ACK_FAILED))
        return;
    view->send_refusals = rc == 0 ? 0 : view->send_refusals + 1;
    uint64_t wait_ns =
        rc == 0 ? 0 : backoff_doubled(REFUSED_NS_MIN, view->send_refusals - 1, REFUSED_NS_MAX);
    view->send_after_ns = skein_now_ns() + wait_ns;
}

/* Its memory has what follows the snapshot, and will for a while. */
static bool
core_goes_on(const struct snapshot_send *send)
{
    struct raft_status status;
    raft_status(send->replica->raft, &status);
    return status.first_index <= send->snapshot.index + 1 &&
           grown_bytes(send) <= send->replica->host->options.catchup_log_bytes;
}

static void
run(void *arg)
{
    struct snapshot_send *send = arg;
    struct replica *replica = send->replica;
    uint64_t begun_ns = skein_now_ns();
    int rc = send_file(send);
    if (rc == 0 && still_wanted(send))
        hand_over(send);
    obs_log(rc == 0 ? OBS_INFO : OBS_WARN, "replica", "snapshot sent",
            "node=%u to=%u index=%" PRIu64 " result=%s from=%" PRIu64 " bytes=%" PRIu64
            " ms=%" PRIu64,
            replica->host->options.node, send->node, send->snapshot.index,
            rc < 0 ? skein_error_name(rc) : "whole", send->resumed,
            send->acked - (send->acked < send->resumed ? send->acked : send->resumed),
            (skein_now_ns() - begun_ns) / MS_NS);
    if (rc == -ENOENT || rc == -SKEIN_ECORRUPT)
        check_own_file(send);
    note_outcome(send, rc);
    set_silent(send, false);
    skein_assert(replica->host->sends.active > replica->host->sends.silent);
    replica->host->sends.active--;
    if (rc == 0 && still_wanted(send) && !core_goes_on(send) && !witness_is(send->message.to))
        rc = snapshot_tail_send(replica, &send->message);
    if (replica->raft)
        raft_report_snapshot(replica->raft, send->message.to, rc == 0);
    /* What an earlier disk of that node has acknowledged must not count (snapshot_send_keeps). */
    struct peer_view *view = replica_view(replica, replica_raft_node(send->message.to));
    if (view)
        view->accepted_index = 0;
    send->done = true;
    send->whole_ns = rc == 0 ? skein_now_ns() : 0;
    snapshot_send_hold(replica);
    replica_signal(replica);
}

static void
free_send(struct peer_view *view)
{
    skein_scope_join(&view->send->scope);
    mem_free(view->send);
    view->send = NULL;
}

static bool
has_place(const struct host *host)
{
    uint32_t most = host->options.snapshot_sends_max ? host->options.snapshot_sends_max : SENDS_MAX;
    return host->sends.active - host->sends.silent < most;
}

/* A machine that persists itself has a file only when somebody needs one. */
static bool
has_file(struct replica *replica, const struct raft_snapshot *snapshot)
{
    if (!persist_is_machines(replica) || replica->checkpoint.file_index == snapshot->index)
        return true;
    want_file(replica);
    return false;
}

void
snapshot_send_begin(struct replica *replica, const struct raft_message *message)
{
    struct peer_view *view = replica_view(replica, replica_raft_node(message->to));
    if (view && view->send && view->send->done)
        free_send(view);
    if (!view || view->send || !has_place(replica->host) || skein_now_ns() < view->send_after_ns ||
        !has_file(replica, message->snapshot)) {
        /* The core tries again after the next heartbeat. */
        raft_report_snapshot(replica->raft, message->to, false);
        return;
    }
    struct snapshot_send *send = mem_zalloc(sizeof *send);
    *send = (struct snapshot_send){
        .replica = replica,
        .node = replica_raft_node(message->to),
        .message = *message,
        .snapshot = *message->snapshot,
        .transfer = skein_random() | 1,
        .log_bytes = replica->checkpoint.covered_log_bytes,
        .all_bytes = all_log_bytes(replica->host),
    };
    send->message.snapshot = &send->snapshot;
    skein_scope_init(&send->scope);
    skein_waitq_init(&send->wake);
    if (skein_spawn_at(SKEIN_PRIORITY_LOW, &send->scope, "snapshot-send", run, send,
                       SKEIN_STACK_SMALL) < 0) {
        mem_free(send);
        raft_report_snapshot(replica->raft, message->to, false);
        return;
    }
    view->send = send;
    replica->host->sends.active++;
    snapshot_send_hold(replica);
}

uint64_t
snapshot_send_keeps(const struct replica *replica)
{
    uint64_t from = UINT64_MAX, now_ns = skein_now_ns();
    for (uint32_t i = 0; i < replica->host->peer_count; i++) {
        const struct snapshot_send *send = view_at(replica, i)->send;
        if (!send || (send->done && (!send->whole_ns || now_ns - send->whole_ns > CATCHUP_NS)))
            continue;
        /* What the follower has acknowledged since would otherwise stay for all of CATCHUP_NS, in
         * every partition that has gained a replica. */
        uint64_t has = send->snapshot.index, accepted = view_at(replica, i)->accepted_index;
        has = send->done && accepted > has ? accepted : has;
        if (grown_bytes(send) <= replica->host->options.catchup_log_bytes && has + 1 < from)
            from = has + 1;
    }
    return from;
}

static void
take_ack(struct snapshot_send *send, const struct envelope_ack *ack)
{
    switch (ack->state) {
    case ENVELOPE_ACK_MORE:
        send->told = ack->offset;
        if (!send->begun || ack->offset <= send->acked)
            return;
        send->lost = false;
        send->acked = ack->offset;
        if (send->sent < send->acked)
            send->sent = send->acked;
        break;
    case ENVELOPE_ACK_RESUME:
        if (!send->begun)
            send->resumed = ack->offset;
        send->begun = true;
        send->lost = false;
        send->acked = send->sent = send->told = ack->offset;
        break;
    case ENVELOPE_ACK_WHOLE:
    case ENVELOPE_ACK_FAILED:
        send->acked = ack->offset;
        send->state = ack->state;
        break;
    case ENVELOPE_ACK_BUSY:
        return;
    }
    skein_wake_all(&send->wake);
}

void
snapshot_send_on_ack(struct host *host, uint32_t from, struct bytes data)
{
    struct envelope_ack ack;
    struct replica *replica = envelope_get_ack(data, &ack) < 0 ? NULL : host_group(host, ack.group);
    if (!replica) {
        host->counters.undecodable_dropped++;
        return;
    }
    struct peer_view *view = replica_view(replica, from);
    struct snapshot_send *send = view ? view->send : NULL;
    if (!send || send->done || send->transfer != ack.transfer || send->state != ENVELOPE_ACK_MORE ||
        ack.offset > send->file.file_bytes)
        return;
    send->heard_ns = skein_now_ns();
    set_silent(send, false);
    take_ack(send, &ack);
}

void
snapshot_send_end_all(struct replica *replica)
{
    for (uint32_t i = 0; i < replica->host->peer_count; i++) {
        struct peer_view *view = view_at(replica, i);
        if (!view->send)
            continue;
        skein_scope_cancel(&view->send->scope);
        free_send(view);
    }
}
