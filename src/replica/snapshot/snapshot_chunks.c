/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Sends the bytes of a snapshot to a follower (docs/design/replication.md).
 *
 *   PROBING -> STREAMING <-> STALLED, until the follower reports the file complete or failed
 *
 * Invariants:
 * - A follower that does not answer is sent only probes, which are chunks without data.
 * - Bytes are sent again only if the follower has said that it lacks them. A probe travels behind
 *   the chunks, so its answer tells a lost chunk from one that was merely late.
 *
 * The sender stores nothing. If either side crashes, the follower keeps the partial file, and the
 * next transfer of the same file resumes from its end.
 */
#include <string.h>

#include "base/amount.h"
#include "base/sometimes.h"
#include "replica/send/outbox.h"
#include "replica/snapshot/log_hold.h"
#include "replica/snapshot/send.h"
#include "skein/shard.h"

#define RATE_LOOK_NS (1000 * MS_NS)
/* The wait for an acknowledgement doubles after each timeout, up to this many times. */
#define DOUBLING_COUNT_MAX 3u

_Static_assert(LINK_FLOW_PIECES_MAX <= REPLICA_CHUNKS_PENDING / 2, "the follower keeps them all");

/* Sends @count bytes, or a probe if @count is 0. **Returns** false if the link refuses it. */
static bool
put_chunk(struct snapshot_send *send, const uint8_t *data, size_t count)
{
    struct snapshot_chunks *chunks = &send->chunks;
    struct replica *replica = send->replica;
    struct envelope_chunk chunk = {.group = replica->group,
                                   .transfer = chunks->transfer,
                                   .term = send->message.term,
                                   .snapshot = send->snapshot,
                                   .file = send->source.identity,
                                   .offset = count ? chunks->sent : 0,
                                   .data = bytes_borrow(data, count)};
    memcpy(chunk.cluster, replica->host->identity.map.cluster, 16);
    struct wire_writer out = {0};
    envelope_put_chunk(&out, &chunk);
    int rc = outbox_send_writer(replica->host, send->node, &out);
    wire_writer_deinit(&out);
    return rc == 0;
}

/* Returns whether to ignore the rate limit, because a transfer is making a table's file grow. All
 * transfers of a host share the limit, so it is lifted for all of them. */
static bool
must_hurry(const struct host *host)
{
    list_for_each (link, &host->room.pins) {
        const struct replica_pin *pin = LIST_ENTRY(link, struct replica_pin, link);
        if (!pin->is_optional && !pin->is_checkpoint && pin->inflates_file)
            return true;
    }
    return false;
}

int
snapshot_throttle(struct host *host, uint64_t count)
{
    host->counters.snapshot_bytes_sent += count;
    if (must_hurry(host))
        return 0;
    uint64_t wait_ns = throttle_take(&host->snapshot_throttle, count, skein_now_ns());
    uint64_t rate = host->snapshot_throttle.bytes_per_second, until_ns = skein_deadline_in(wait_ns);
    int rc = 0;
    /* Sleep in short steps, so that a new rate takes effect promptly. At a low rate, one chunk can
     * take minutes. */
    while (wait_ns && rc == 0 && rate == host->snapshot_throttle.bytes_per_second &&
           skein_now_ns() < until_ns && !must_hurry(host)) {
        uint64_t look_ns = skein_deadline_in(RATE_LOOK_NS);
        rc = skein_sleep(look_ns < until_ns ? look_ns : until_ns);
    }
    return rc;
}

/* Sends the next chunk, of up to @bytes_max. **Returns** its size; 0 at the end, or if the link's
 * queue is full; or an error. */
static ssize_t
send_chunk(struct snapshot_send *send, uint64_t bytes_max, uint64_t begun_ns)
{
    struct snapshot_chunks *chunks = &send->chunks;
    struct bytes chunk = {0};
    uint64_t at = chunks->sent;
    int rc = snapshot_source_read(&send->source, at, chunks->acked, &chunk);
    size_t count = amount_min(chunk.count, bytes_max);
    if (rc < 0 || count == 0)
        return rc;
    rc = snapshot_throttle(send->replica->host, count);
    if (rc < 0)
        return rc;
    uint64_t now_ns = skein_now_ns();
    chunks->heard_ns += now_ns - begun_ns; /* this node's own pause is not the follower's silence */
    if (chunks->heard_ns > now_ns)
        chunks->heard_ns = now_ns; /* the follower answered during the pause */
    if (at != chunks->sent || chunks->state != ENVELOPE_ACK_MORE)
        return (ssize_t)count; /* an answer during the pause has made this chunk obsolete */
    if (!put_chunk(send, chunk.data, count))
        return 0;
    chunks->sent += count;
    link_flow_send(&chunks->flow, chunks->sent, count, now_ns);
    return (ssize_t)count;
}

/* Records whether the follower is silent. A transfer to a silent follower does not count toward
 * snapshot_sends_max, so that a dead follower does not block other transfers. */
static void
set_silent(struct snapshot_send *send, bool silent)
{
    struct snapshot_chunks *chunks = &send->chunks;
    if (silent && !chunks->silent)
        send->replica->host->sends.silent++;
    else if (!silent && chunks->silent)
        send->replica->host->sends.silent--;
    chunks->silent = silent;
}

/* Waits for an answer, after @expiry_count timeouts in a row. */
static int
wait_for_ack(struct snapshot_send *send, uint32_t *expiry_count)
{
    struct snapshot_chunks *chunks = &send->chunks;
    if (chunks->state != ENVELOPE_ACK_MORE)
        return 0;
    uint64_t wait_ns = (snapshot_send_timeout_ns(send, TIMEOUT_ANSWER) / 2)
                       << amount_min(*expiry_count, DOUBLING_COUNT_MAX);
    /* Add two round trips, so that the answer to an earlier probe arrives within this wait. If it
     * arrived during the next stall, it would be mistaken for a sign of loss. */
    wait_ns += 2 * chunks->flow.window.round_ns_min;
    uint64_t acked = chunks->acked;
    enum send_phase phase = chunks->phase;
    int rc = skein_wait(&send->wake, skein_deadline_in(wait_ns));
    if (rc == -SKEIN_ECANCELED)
        return rc;
    if (rc == 0 || chunks->acked != acked || chunks->phase != phase)
        return 0;
    set_silent(send, true);
    if (chunks->phase == SEND_STREAMING) {
        sometimes("snapshot.send_stalled");
        chunks->phase = SEND_STALLED;
    }
    ++*expiry_count;
    bool is_gone = skein_now_ns() - chunks->heard_ns >= snapshot_send_silence_ns(send);
    return is_gone ? -SKEIN_ETIMEDOUT : 0;
}

static int
stream(struct snapshot_send *send)
{
    struct snapshot_chunks *chunks = &send->chunks;
    uint32_t expiry_count = 0;
    while (chunks->state == ENVELOPE_ACK_MORE) {
        if (!snapshot_send_is_wanted(send)) {
            sometimes("snapshot.sender_deposed");
            return -SKEIN_ECANCELED;
        }
        /* Abandon a stream if the log after it is gone. The follower would need a second snapshot,
         * and disk space for both. */
        if (send->source.end == UINT64_MAX && !send->is_copy &&
            log_hold_has_lost(send->replica, send->snapshot.index))
            return -SKEIN_ENOTFOUND;
        uint64_t acked = chunks->acked, now_ns = skein_now_ns(), bytes = 0;
        if (chunks->phase != SEND_STREAMING)
            (void)put_chunk(send, NULL, 0);
        else if (chunks->sent < send->source.end)
            bytes = link_flow_next_bytes(&chunks->flow, now_ns);
        ssize_t sent = bytes > 0 ? send_chunk(send, bytes, now_ns) : 0;
        if (sent == 0)
            sent = wait_for_ack(send, &expiry_count);
        if (sent < 0)
            return (int)sent;
        progress_reach(&send->task, chunks->acked);
        /* Reset the backoff when more bytes are acknowledged. That is done here and not in
         * wait_for_ack, because answers also arrive while send_chunk pauses. As in Karn's
         * algorithm, the backoff stays until a round trip has been measured. */
        if (chunks->acked > acked && chunks->flow.window.round_ns_min != 0)
            expiry_count = 0;
    }
    return chunks->state == ENVELOPE_ACK_WHOLE ? 0 : -SKEIN_ECORRUPT;
}

int
snapshot_chunks_send(struct snapshot_send *send)
{
    send->chunks =
        (struct snapshot_chunks){.transfer = skein_random() | 1, .heard_ns = skein_now_ns()};
    progress_phase(&send->task, "sending a snapshot",
                   checkpoint_expected_bytes(&send->source.identity));
    int rc = stream(send);
    set_silent(send, false);
    send->chunks.transfer = 0;
    return rc;
}

static void
advance(struct snapshot_chunks *chunks, uint64_t offset)
{
    chunks->acked = offset;
    chunks->sent = amount_max(chunks->sent, offset);
    link_flow_ack(&chunks->flow, offset, chunks->heard_ns);
}

/* Continues from the @offset that the follower reports, in answer to a probe or after its
 * restart. */
static void
resume(struct snapshot_chunks *chunks, uint64_t offset)
{
    /*
     * Resend if the follower has fewer bytes than it should. While streaming, its report answers a
     * repeated probe that was sent before the chunks in flight, so it need only cover the
     * acknowledged bytes. A follower that reports less than it has acknowledged lost data in a
     * crash.
     */
    uint64_t due = chunks->phase == SEND_STREAMING ? chunks->acked : chunks->sent;
    if (chunks->phase == SEND_PROBING)
        chunks->resumed = offset;
    if (offset < due) {
        sometimes("snapshot.chunks_resent");
        chunks->sent = offset;
        link_flow_restart(&chunks->flow);
    }
    chunks->phase = SEND_STREAMING;
    advance(chunks, offset);
}

static void
take_ack(struct snapshot_send *send, const struct envelope_ack *ack)
{
    struct snapshot_chunks *chunks = &send->chunks;
    switch (ack->state) {
    case ENVELOPE_ACK_MORE:
        if (chunks->phase == SEND_PROBING || ack->offset <= chunks->acked)
            return;
        advance(chunks, ack->offset);
        /* Send nothing more until the follower has reported on all chunks that preceded the
         * probe. */
        if (chunks->phase == SEND_STALLED && chunks->acked < chunks->sent)
            return;
        chunks->phase = SEND_STREAMING;
        break;
    case ENVELOPE_ACK_RESUME:
        resume(chunks, ack->offset);
        break;
    case ENVELOPE_ACK_WHOLE:
    case ENVELOPE_ACK_FAILED:
        /* An offset with the CHECKPOINT_STREAMED bit is not a real position, so use the bytes sent
         * instead. A follower that does not need a stream merely echoes the placeholder length from
         * the stream's identity. */
        chunks->acked = ack->offset & CHECKPOINT_STREAMED ? chunks->sent : ack->offset;
        chunks->state = ack->state;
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
    if (!send || ack.transfer == 0 || send->chunks.transfer != ack.transfer ||
        send->chunks.state != ENVELOPE_ACK_MORE || ack.offset > send->source.identity.file_bytes)
        return;
    send->chunks.heard_ns = skein_now_ns();
    set_silent(send, false);
    take_ack(send, &ack);
}
