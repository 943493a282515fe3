/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Brings a follower up to the log that Raft has in memory, in the cheapest way
 * (docs/design/replication.md).
 *
 *   ask what it has -> entries from the disk
 *                   -> a snapshot, from a file or a stream -> the entries after it
 *
 * Invariants:
 * - Raft's snapshot message is sent only after the follower has the snapshot durably.
 * - A Raft group has at most one transfer to each peer, and reports its outcome to Raft once. After
 *   a failure, Raft asks again at the next heartbeat.
 */
#include <errno.h>
#include <inttypes.h>
#include <string.h>

#include "base/mem.h"
#include "base/sometimes.h"
#include "core/backoff.h"
#include "raft/inspect.h"
#include "replica/membership/indexes.h"
#include "peer/liveness/peer_table.h"
#include "replica/replica.h"
#include "replica/send/outbox.h"
#include "replica/snapshot/log_hold.h"
#include "replica/snapshot/send.h"
#include "replica/state/log.h"
#include "skein/group.h"
#include "skein/shard.h"

#define SENDS_MAX 2u
/* The backoff after a snapshot that either side had no space for, or that the follower refused. */
#define REFUSED_NS_MIN (100 * MS_NS)
#define REFUSED_NS_MAX (30000 * MS_NS)
/* The entries after a snapshot stay in memory for this long after the transfer. */
#define CATCHUP_NS (30000 * MS_NS)
/* Sizes that differ by less than 1/MARGIN_DIVISOR count as equal. */
#define MARGIN_DIVISOR 8u

bool
snapshot_send_is_wanted(const struct snapshot_send *send)
{
    struct replica *replica = send->replica;
    const struct peer_view *view = replica_view(replica, send->node);
    if (!view || replica->host->ending || replica->phase == REPLICA_FAILED ||
        raft_term(replica->raft) != send->message.term)
        return false;
    if (!send->is_copy)
        return replica_is_leader(replica);
    return !quarantine_is_unfit(replica) && quarantine_peer_is_unfit(replica, send->node) &&
           view->quarantine.wants_copy;
}

uint64_t
snapshot_send_timeout_ns(const struct snapshot_send *send, enum timeout kind)
{
    const struct replica_options *options = &send->replica->host->options;
    return timeout_for(kind, options->tick_ns * options->election_ticks,
                       peer_table_round_trip_ns(replica_peer_table(send->replica), send->node));
}

/* The permitted silence is longer than the link needs to detect a stuck connection and dial a new
 * one, so that a transfer survives a reconnection. */
uint64_t
snapshot_send_silence_ns(const struct snapshot_send *send)
{
    return 2 * snapshot_send_timeout_ns(send, TIMEOUT_ABANDON);
}

uint64_t
snapshot_send_position(const struct snapshot_send *send)
{
    uint64_t index = send->snapshot.index ? send->snapshot.index : send->log_index;
    return send->follower.index > index ? send->follower.index : index;
}

static uint64_t
grown_bytes(const struct snapshot_send *send)
{
    return send->replica->checkpoint.log_bytes - send->log_bytes;
}

/* Whether Raft has the entries above @index. */
static bool
is_in_memory(const struct replica *replica, uint64_t index)
{
    uint64_t base_index, base_term;
    raft_log_base(replica->raft, &base_index, &base_term);
    return base_index <= index;
}

/* Keeps the log after @index on disk for this transfer. The limit on that log is at least the
 * state's size, so that a follower that receives faster than clients write always catches up. */
static void
hold_log(struct snapshot_send *send, uint64_t index)
{
    struct replica *replica = send->replica;
    uint64_t state_bytes = state_stream_expected_bytes(replica);
    uint64_t least = replica->host->options.catchup_log_bytes;
    send->log_index = index;
    send->lag_index = 0;
    send->held_bytes_max =
        1 + log_hold_bytes_after(replica, index) + (state_bytes > least ? state_bytes : least);
    log_hold_update(replica);
}

/* ---- choosing between the log, a file and a stream ---- */

/* Returns whether the peer has reported its edition. Until then it may still turn out to be too old
 * (replica/upgrade/upgrade.h). */
static bool
has_reported(const struct snapshot_send *send)
{
    return host_peer(send->replica->host, send->node)->edition.log != 0;
}

static bool
can_stream(const struct snapshot_send *send)
{
    struct replica *replica = send->replica;
    return state_stream_is_offered(replica) && !quarantine_is_unfit(replica) && !replica->load &&
           has_reported(send);
}

/* Whether a checkpoint file would take the follower further. A machine that persists itself has
 * such a file only if one was requested. */
static bool
has_file(const struct snapshot_send *send)
{
    const struct replica *replica = send->replica;
    uint64_t index = raft_newest_snapshot(replica->raft)->index;
    return index > send->follower.index &&
           (!persist_is_machines(replica) || replica->checkpoint.file_index == index);
}

static bool
is_file_recent(struct replica *replica)
{
    uint64_t state_bytes = state_stream_expected_bytes(replica),
             margin = state_bytes / MARGIN_DIVISOR;
    return replica->checkpoint.file_bytes <= state_bytes + margin &&
           log_hold_bytes_after(replica, replica->checkpoint.index) <= margin;
}

/*
 * Returns whether to send the log rather than a snapshot, and sets @out_index to the index after
 * which to send. That is normally the commit index that the follower has reported. If the log held
 * on disk begins later, its beginning is tried instead, because the follower may have entries
 * beyond its commit index.
 */
static bool
choose_log(const struct snapshot_send *send, uint64_t *out_index)
{
    struct replica *replica = send->replica;
    uint64_t index = send->follower.index;
    if (send->follower.takes_no_log ||
        replica_view(replica, send->node)->unserved_index == index + 1)
        return false;
    if (index < replica->checkpoint.index && index < replica->hold.index) {
        if (index == 0)
            return false;
        index = replica->hold.index;
    }
    *out_index = index;
    if ((!can_stream(send) && !has_file(send)) || buggify("snapshot.log_at_any_cost"))
        return true;
    /* At the same size a snapshot is better, because loading is faster than applying. */
    uint64_t state_bytes = state_stream_expected_bytes(replica);
    return state_bytes == 0 ||
           log_hold_bytes_after(replica, index) <= state_bytes - state_bytes / MARGIN_DIVISOR;
}

/* Requests a checkpoint file, unless one is being written. A second file would replace the first
 * during its transfer. */
static void
want_file(struct replica *replica)
{
    if (replica->checkpoint.busy)
        return;
    replica->checkpoint.wanted = true;
    checkpoint_signal(replica);
}

/* Chooses whether the snapshot comes from a file or a stream. **Returns** false if the follower has
 * to wait. */
static bool
choose_origin(const struct snapshot_send *send, enum snapshot_origin *out_origin)
{
    struct replica *replica = send->replica;
    if (witness_is(send->message.to)) {
        *out_origin = SNAPSHOT_FOR_WITNESS;
        return replica->applied_index > 0 && !replica->load;
    }
    bool streams = can_stream(send) && !buggify("snapshot.peer_takes_no_stream");
    *out_origin = SNAPSHOT_OF_FILE;
    if (has_file(send) && (!streams || is_file_recent(replica)))
        return true;
    *out_origin = SNAPSHOT_OF_STREAM;
    if (!streams && (has_reported(send) || !state_stream_is_offered(replica)))
        want_file(replica);
    return streams;
}

static bool
has_place(const struct host *host)
{
    uint32_t most = host->options.snapshot_sends_max ? host->options.snapshot_sends_max : SENDS_MAX;
    return host->sends.active - host->sends.silent < most;
}

/* ---- a snapshot ---- */

/* After a failed transfer, verifies the local file, and requests a new one if it is corrupt. */
static void
check_own_file(struct snapshot_send *send)
{
    struct replica *replica = send->replica;
    struct checkpoint_reader *reader;
    struct checkpoint_info info;
    char path[4096], why[512] = "";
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
        replica_log(replica, OBS_ERROR, "a checkpoint is damaged; writing a new one", "why=\"%s\"",
                    why);
    sometimes("snapshot.own_file_unusable");
    want_file(replica);
}

static void
note_outcome(const struct snapshot_send *send, enum snapshot_origin origin, int rc)
{
    struct peer_view *view = replica_view(send->replica, send->node);
    bool has_stream_failed =
        origin == SNAPSHOT_OF_STREAM && rc != -SKEIN_ETIMEDOUT && rc != -SKEIN_ECANCELED;
    if (!view || (rc < 0 && send->chunks.state != ENVELOPE_ACK_FAILED && !has_stream_failed))
        return;
    view->send_refusals = rc == 0 ? 0 : view->send_refusals + 1;
    uint64_t wait_ns =
        rc == 0 ? 0 : backoff_doubled(REFUSED_NS_MIN, view->send_refusals - 1, REFUSED_NS_MAX);
    view->send_after_ns = skein_now_ns() + wait_ns;
}

static int
send_snapshot(struct snapshot_send *send)
{
    struct replica *replica = send->replica;
    const struct snapshot_chunks *chunks = &send->chunks;
    enum snapshot_origin origin;
    if (!snapshot_send_is_wanted(send) || !has_place(replica->host) ||
        !choose_origin(send, &origin))
        return -SKEIN_EAGAIN;
    bool is_file = origin == SNAPSHOT_OF_FILE;
    uint64_t begun_ns = skein_now_ns();
    send->log_bytes =
        is_file ? replica->checkpoint.covered_log_bytes : replica->checkpoint.log_bytes;
    hold_log(send, is_file ? replica->checkpoint.index : replica->applied_index);
    replica->host->sends.active++;
    int rc = snapshot_source_open(&send->source, replica, origin, send->node, &send->snapshot);
    if (rc == 0)
        rc = snapshot_chunks_send(send);
    snapshot_source_close(&send->source);
    replica_log(replica, rc == 0 ? OBS_INFO : OBS_WARN, "snapshot sent",
                "to=%u index=%" PRIu64 " result=%s from=%" PRIu64 " bytes=%" PRIu64 " ms=%" PRIu64
                " streamed=%d",
                send->node, send->snapshot.index, rc < 0 ? skein_error_name(rc) : "whole",
                chunks->resumed,
                chunks->acked > chunks->resumed ? chunks->acked - chunks->resumed : 0,
                (skein_now_ns() - begun_ns) / MS_NS, origin == SNAPSHOT_OF_STREAM);
    if (rc == -SKEIN_ENOTFOUND)
        replica_log(
            replica, OBS_WARN,
            "clients wrote more during a snapshot than the log can keep; another snapshot follows",
            "to=%u fix=\"free disk space, or raise --snapshot-bytes-per-second or "
            "--catchup-log-bytes\"",
            send->node);
    if (is_file && (rc == -ENOENT || rc == -SKEIN_ECORRUPT))
        check_own_file(send);
    note_outcome(send, origin, rc);
    skein_assert(replica->host->sends.active > replica->host->sends.silent);
    replica->host->sends.active--;
    return rc;
}

/* ---- the transfer ---- */

/* **Returns** -SKEIN_ENOTFOUND if the follower needs a snapshot. */
static int
send_log(struct snapshot_send *send)
{
    uint64_t index;
    int rc = snapshot_tail_ask(send);
    if (rc < 0 ||
        (!send->follower.takes_no_log && is_in_memory(send->replica, send->follower.index)))
        return rc;
    if (!choose_log(send, &index))
        return -SKEIN_ENOTFOUND;
    hold_log(send, index);
    rc = snapshot_tail_send(send);
    sometimes_if(rc == 0, "snapshot.spared_by_log");
    if (rc == 0 || rc == -SKEIN_ETIMEDOUT || !snapshot_send_is_wanted(send))
        return rc;
    /* Remember that the log could not serve this position, so that it is not read again at each
     * heartbeat while the snapshot waits. */
    replica_view(send->replica, send->node)->unserved_index = send->follower.index + 1;
    return -SKEIN_ENOTFOUND;
}

static int
catch_up(struct snapshot_send *send)
{
    struct replica *replica = send->replica;
    bool is_witness = witness_is(send->message.to);
    int rc = is_witness ? -SKEIN_ENOTFOUND : send_log(send);
    if (rc != -SKEIN_ENOTFOUND || (rc = send_snapshot(send)) < 0 || !snapshot_send_is_wanted(send))
        return rc;
    skein_assert(send->chunks.state == ENVELOPE_ACK_WHOLE);
    outbox_send_raft(replica, &send->message);
    driver_signal(replica->host);
    replica->counters.snapshots_sent++;
    /* Keep the transfer open until the follower confirms the snapshot, or Raft would ask for
     * another. */
    return is_witness ? 0 : snapshot_tail_send(send);
}

static void
run(void *arg)
{
    struct snapshot_send *send = arg;
    struct replica *replica = send->replica;
    replica->hold.transfer_count++;
    replica_progress_begin(replica, &send->task, PROGRESS_SEND, send->node);
    int rc = send->is_copy ? send_snapshot(send) : catch_up(send);
    progress_end(&send->task);
    if (!send->is_copy)
        raft_report_snapshot(replica->raft, send->message.to, rc == 0);
    /* Forget earlier acknowledgements, which may be from a data directory that the node has lost.
     * snapshot_send_keeps would otherwise drop entries that the follower needs. */
    struct peer_view *view = replica_view(replica, send->node);
    if (view)
        view->accepted_index = send->follower.index;
    send->done = true;
    send->succeeded_ns = rc == 0 ? skein_now_ns() : 0;
    replica->hold.transfer_count--;
    log_hold_update(replica);
    replica_signal(replica);
}

static void
free_send(struct peer_view *view)
{
    skein_scope_join(&view->send->scope);
    mem_free(view->send);
    view->send = NULL;
}

/* Creates a transfer to the peer @to. **Returns** the transfer, whose fiber has yet to run, or NULL
 * if the peer has to wait. */
static struct snapshot_send *
begin(struct replica *replica, uint64_t to, uint64_t term)
{
    struct peer_view *view = replica_view(replica, replica_raft_node(to));
    if (view && view->send && view->send->done)
        free_send(view);
    if (!view || view->send || skein_now_ns() < view->send_after_ns)
        return NULL;
    struct snapshot_send *send = mem_zalloc(sizeof *send);
    send->replica = replica;
    send->node = replica_raft_node(to);
    send->message = (struct raft_message){.type = RAFT_SNAPSHOT,
                                          .from = replica->host->raft_id,
                                          .to = to,
                                          .term = term,
                                          .snapshot = &send->snapshot};
    skein_scope_init(&send->scope);
    skein_waitq_init(&send->wake);
    if (skein_spawn_at(SKEIN_PRIORITY_LOW, &send->scope, "snapshot-send", run, send,
                       SKEIN_STACK_SMALL) < 0) {
        mem_free(send);
        return NULL;
    }
    view->send = send;
    return send;
}

void
snapshot_send_begin(struct replica *replica, const struct raft_message *message)
{
    if (!begin(replica, message->to, message->term))
        raft_report_snapshot(replica->raft, message->to, false);
}

void
snapshot_send_copy(struct replica *replica, uint32_t node, uint64_t beyond_index)
{
    const struct peer_view *view = replica_view(replica, node);
    int place = members_find(replica, node);
    /* Ignore requests shortly after a successful transfer, because they may have been sent before
     * it ended. */
    if (place < 0 || (view->send && view->send->succeeded_ns &&
                      skein_now_ns() - view->send->succeeded_ns <
                          snapshot_send_timeout_ns(view->send, TIMEOUT_ANSWER)))
        return;
    struct snapshot_send *send =
        begin(replica, replica->config.ids[place], raft_term(replica->raft));
    if (!send)
        return;
    send->is_copy = true;
    send->follower.index = beyond_index;
}

uint64_t
snapshot_send_keeps(const struct replica *replica)
{
    uint64_t from = UINT64_MAX, now_ns = skein_now_ns();
    for (uint32_t i = 0; i < replica->host->peer_count; i++) {
        const struct snapshot_send *send = view_at(replica, i)->send;
        if (!send || send->snapshot.index == 0 ||
            (send->done && (!send->succeeded_ns || now_ns - send->succeeded_ns > CATCHUP_NS)))
            continue;
        /* Release entries as the follower acknowledges them. Keeping them for all of CATCHUP_NS
         * would cost memory in every partition that has gained a replica. */
        uint64_t has = send->snapshot.index, accepted = view_at(replica, i)->accepted_index;
        has = send->done && accepted > has ? accepted : has;
        if (grown_bytes(send) <= replica->host->options.catchup_log_bytes && has + 1 < from &&
            is_in_memory(replica, has))
            from = has + 1;
    }
    return from;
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
