/* SPDX-License-Identifier: Apache-2.0 */
/* The sending half: writes the messages that are queued for a peer to its current connection. */
#include "peer/conn/link_tcp_internal.h"
#include "peer/durations.h"
#include "skein/error.h"
#include "skein/fiber.h"
#include "skein/shard.h"

/* Waits while the `ahead` lane is writing on the carrier. This happens if the standby connection
 * becomes the carrier during a write. */
static int
wait_for_carrier(struct link_tcp_outbound *out)
{
    int rc = 0;
    while (rc == 0 && out->ahead.writing && out->ahead.writing == link_tcp_carrier(out))
        rc = skein_wait(&out->idle, SKEIN_NEVER);
    return rc;
}

/* Sends a batch on the lane's connection. If the connection fails or is stuck, this cancels its
 * reader, which closes it. */
static int
send_by(struct link_tcp_lane *lane, const struct peer_batch *batch)
{
    struct link_tcp_outbound *out = lane->out;
    bool is_main = lane == &out->main;
    int rc = is_main ? wait_for_carrier(out) : 0;
    if (rc < 0)
        return rc;
    struct peer_conn *conn = is_main ? link_tcp_carrier(out) : link_tcp_standby(out);
    if (!conn) {
        out->tcp->stats.dropped_unconnected += batch->message_count;
        return 0;
    }
    lane->writing = conn;
    rc = peer_conn_write(conn, batch, PEER_DEAD_NS);
    lane->writing = NULL;
    if (rc == 0) {
        out->tcp->stats.sent += batch->message_count;
        out->tcp->stats.sent_bytes += batch->bytes;
    }
    if (rc < 0 && (out->dialled == conn || out->accepted == conn))
        skein_scope_cancel(conn->scope);
    skein_wake_all(&out->idle);
    return rc == -SKEIN_ECANCELED ? rc : 0;
}

void
link_tcp_write(void *arg)
{
    struct link_tcp_lane *lane = arg;
    struct peer_queue *messages = &lane->messages;
    int rc = 0;
    while (rc == 0) {
        if (messages->waiting.message_count == 0) {
            rc = skein_wait(&messages->wake, SKEIN_NEVER);
            continue;
        }
        peer_queue_take(messages);
        rc = send_by(lane, &messages->writing);
        peer_queue_done(messages);
    }
    lane->out->live_count--;
}
