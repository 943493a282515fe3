/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Answering the peer's pings.
 *
 * grpc-go sizes its windows by the data that arrives between a ping and its answer, and pings again
 * at the next DATA frame. With small responses that is a ping for each call, which doubles the
 * packets. So a server holds the answer to such a ping back until enough data flows for a window to
 * matter. All other pings are answered at once.
 */
#include "http/h2/session.h"

#define HOLD_NS (SECOND_NS / 10)
/* Half of the initial window. */
#define HOLD_BYTES 32768

static const uint8_t window_probe[8] = {2, 4, 16, 16, 9, 14, 7, 7};

static void
release_answer(void *arg)
{
    struct h2_session *session = arg;
    skein_timer_cancel(&session->held_ping.timer);
    session->held_ping.sent_bytes = 0;
    /* It fails only in a flood of pings, which the next one ends. */
    nghttp2_submit_ping(session->ng, NGHTTP2_FLAG_ACK, window_probe);
    h2_wake(session);
}

int
h2_answer_ping(struct h2_session *session, const uint8_t data[8])
{
    struct h2_held_ping *held = &session->held_ping;
    if (skein_timer_is_armed(&held->timer)) {
        release_answer(session);
    } else if (session->front && memcmp(data, window_probe, sizeof(window_probe)) == 0 &&
               held->sent_bytes < HOLD_BYTES) {
        skein_timer_arm(&held->timer, skein_coarse_now_ns() + HOLD_NS);
        return 0;
    }
    held->sent_bytes = 0;
    int rc = nghttp2_submit_ping(session->ng, NGHTTP2_FLAG_ACK, data);
    if (rc != 0)
        h2_note_refusal(session, "it sends pings faster than it reads their answers");
    return rc;
}

void
h2_ping_init(struct h2_session *session)
{
    skein_timer_init(&session->held_ping.timer, release_answer, session);
}

void
h2_ping_note_sent(struct h2_session *session, size_t bytes)
{
    struct h2_held_ping *held = &session->held_ping;
    held->sent_bytes += bytes;
    if (held->sent_bytes >= HOLD_BYTES && skein_timer_is_armed(&held->timer))
        release_answer(session);
}
