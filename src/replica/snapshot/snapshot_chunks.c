/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Sends the bytes of a snapshot to a follower (docs/design/0017-snapshots.md).
 *
 *   PROBING -> STREAMING <-> STALLED, until the follower reports the file complete or failed
 *
 * Invariant: a follower that does not answer is sent only probes, which are chunks without data.
 *
 * The sender stores nothing. If either side crashes, the follower keeps the partial file, and the
 * next transfer of the same file resumes from its end.
 */
#include <string.h>

#include "base/sometimes.h"
#include "core/backoff.h"
#include "replica/send/outbox.h"
#include "replica/snapshot/log_hold.h"
#include "replica/snapshot/send.h"
#include "skein/shard.h"

#define RATE_LOOK_NS (1000 * MS_NS)
/* The timeout for an acknowledgement. It doubles after each expiry, up to the maximum. */
#define ACK_NS_MIN (500 * MS_NS)
#define ACK_NS_MAX (4000 * MS_NS)
/* The chunks that may be unacknowledged at a time. */
#define WINDOW_CHUNKS_MIN 4u
#define WINDOW_CHUNKS_MAX (REPLICA_CHUNKS_PENDING / 2)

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

/* The transfers of a host share their rate, so they also hurry together. */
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
    /* At a low rate one chunk takes minutes, and an operator who raises the rate expects an effect.
     */
    while (wait_ns && rc == 0 && rate == host->snapshot_throttle.bytes_per_second &&
           skein_now_ns() < until_ns && !must_hurry(host)) {
        uint64_t look_ns = skein_deadline_in(RATE_LOOK_NS);
        rc = skein_sleep(look_ns < until_ns ? look_ns : until_ns);
    }
    return rc;
}

/* Sends the next chunk. **Returns** its size; 0 at the end, or if the link's queue is full; or an
 * error. */
static ssize_t
send_chunk(struct snapshot_send *send)
{
    struct snapshot_chunks *chunks = &send->chunks;
    struct bytes chunk = {0};
    uint64_t at = chunks->sent, begun_ns = skein_now_ns();
    int rc = snapshot_source_read(&send->source, at, chunks->acked, &chunk);
    size_t count = chunk.count;
    if (rc < 0 || count == 0)
        return rc;
    rc = snapshot_throttle(send->replica->host, count);
    if (rc < 0)
        return rc;
    uint64_t now_ns = skein_now_ns();
    chunks->heard_ns += now_ns - begun_ns; /* our own pause is not the follower's silence */
    if (chunks->heard_ns > now_ns)
        chunks->heard_ns = now_ns; /* it was heard meanwhile */
    if (at != chunks->sent || chunks->state != ENVELOPE_ACK_MORE)
        return (ssize_t)count; /* an answer during the pause has made this chunk obsolete */
    if (!put_chunk(send, chunk.data, count))
        return 0;
    chunks->sent += count;
    /* Only a chunk with most of the window ahead of it shows whether that makes a queue. */
    if (chunks->timed.end == 0 && chunks->sent - chunks->acked > chunks->window.bytes / 2) {
        chunks->timed.end = chunks->sent;
        chunks->timed.sent_ns = now_ns;
        chunks->timed.unacked_bytes = chunks->sent - chunks->acked;
    }
    return (ssize_t)count;
}

/* A silent transfer does not count toward snapshot_sends_max, so a dead follower blocks no
 * other. */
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

/* Waits for an acknowledgement. After a timeout, rewinds to the last acknowledged byte. */
static int
wait_for_ack(struct snapshot_send *send, uint64_t *wait_ns)
{
    struct snapshot_chunks *chunks = &send->chunks;
    uint64_t acked = chunks->acked;
    bool was_probing = chunks->phase == SEND_PROBING;
    if (chunks->state != ENVELOPE_ACK_MORE)
        return 0;
    int rc = skein_wait(&send->wake, skein_deadline_in(*wait_ns + 3 * chunks->window.round_ns_min));
    if (rc == -SKEIN_ECANCELED)
        return rc;
    if (rc == 0 || chunks->acked != acked || (was_probing && chunks->phase != SEND_PROBING))
        return 0;
    set_silent(send, true);
    if (chunks->phase == SEND_STREAMING) {
        sometimes("snapshot.send_stalled");
        chunks->phase = SEND_STALLED;
        /* A follower before release 0.5.0 holds only eight chunks. */
        if (chunks->window.bytes > chunks->window.bytes_min)
            link_window_lose(&chunks->window);
    }
    chunks->timed.end = 0;
    /* Trust the follower's latest report, even if it is lower: a crash may have cost it data. */
    if (chunks->acked > chunks->told)
        chunks->acked = chunks->told;
    chunks->sent = chunks->acked;
    *wait_ns = backoff_doubled(*wait_ns, 1, ACK_NS_MAX);
    return skein_now_ns() - chunks->heard_ns < SEND_SILENCE_NS ? 0 : -SKEIN_ETIMEDOUT;
}

static int
stream(struct snapshot_send *send)
{
    struct snapshot_chunks *chunks = &send->chunks;
    uint64_t chunk = send->source.chunk_bytes, wait_ns = ACK_NS_MIN;
    chunks->window = link_window_of(WINDOW_CHUNKS_MIN * chunk, WINDOW_CHUNKS_MAX * chunk);
    while (chunks->state == ENVELOPE_ACK_MORE) {
        if (!snapshot_send_is_wanted(send)) {
            sometimes("snapshot.sender_deposed");
            return -SKEIN_ECANCELED;
        }
        /* The follower would need a second snapshot, and then the room for both. */
        if (send->source.end == UINT64_MAX && !send->is_copy &&
            log_hold_has_lost(send->replica, send->snapshot.index))
            return -SKEIN_ENOTFOUND;
        uint64_t acked = chunks->acked;
        bool was_probing = chunks->phase == SEND_PROBING;
        bool asks = chunks->phase != SEND_STREAMING;
        bool room = !asks && chunks->sent < send->source.end &&
                    chunks->sent - chunks->acked < chunks->window.bytes;
        ssize_t sent = room ? send_chunk(send) : 0;
        if (asks)
            (void)put_chunk(send, NULL, 0);
        if (sent == 0)
            sent = wait_for_ack(send, &wait_ns);
        if (sent < 0)
            return (int)sent;
        progress_reach(&send->task, chunks->acked);
        /* Progress resets the timeout here, because answers also arrive while send_chunk pauses. */
        if (chunks->acked > acked || (was_probing && chunks->phase != SEND_PROBING))
            wait_ns = ACK_NS_MIN;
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
take_ack(struct snapshot_send *send, const struct envelope_ack *ack)
{
    struct snapshot_chunks *chunks = &send->chunks;
    switch (ack->state) {
    case ENVELOPE_ACK_MORE:
        chunks->told = ack->offset;
        if (chunks->phase == SEND_PROBING || ack->offset <= chunks->acked)
            return;
        chunks->phase = SEND_STREAMING;
        chunks->acked = ack->offset;
        if (chunks->sent < chunks->acked)
            chunks->sent = chunks->acked;
        if (chunks->timed.end != 0 && chunks->acked >= chunks->timed.end) {
            link_window_note(&chunks->window, chunks->timed.unacked_bytes,
                             chunks->heard_ns - chunks->timed.sent_ns);
            chunks->timed.end = 0;
        }
        break;
    case ENVELOPE_ACK_RESUME:
        if (chunks->phase == SEND_PROBING)
            chunks->resumed = ack->offset;
        chunks->phase = SEND_STREAMING;
        chunks->acked = chunks->sent = chunks->told = ack->offset;
        chunks->timed.end = 0;
        break;
    case ENVELOPE_ACK_WHOLE:
    case ENVELOPE_ACK_FAILED:
        /* A follower that has no need of a stream repeats the length in its identity. */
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
