/* SPDX-License-Identifier: Apache-2.0 */
/* Noticing a peer that has vanished, without annoying one that is only quiet. */
#include <errno.h>

#include "base/list.h"
#include "http/h2/session.h"
#include "skein/timer.h"

void
h2_note_alive(struct h2_session *session)
{
    session->keepalive.heard_ns = skein_coarse_now_ns();
    session->keepalive.answer_due_ns = SKEIN_NEVER;
    session->keepalive.early = H2_EARLY_NONE;
    session->keepalive.backlog.ahead_bytes = 0;
}

/*
 * A gRPC server closes the connection of a client that pings repeatedly while the server sends no
 * HEADERS or DATA (gRFC A8, "too_many_pings"). So a client's further probes are empty SETTINGS
 * frames, which the server must acknowledge too (RFC 9113, section 6.5.3).
 * Returns whether a probe was sent.
 */
static bool
probe(struct h2_session *session, uint64_t timeout_ns)
{
    struct h2_keepalive *keepalive = &session->keepalive;
    if (keepalive->answer_due_ns != SKEIN_NEVER || session->failure != 0 ||
        timeout_ns == SKEIN_NEVER)
        return false;
    keepalive->answer_due_ns = skein_deadline_in(timeout_ns);
    if (keepalive->pinged)
        nghttp2_submit_settings(session->ng, NGHTTP2_FLAG_NONE, NULL, 0);
    else
        nghttp2_submit_ping(session->ng, NGHTTP2_FLAG_NONE, NULL);
    keepalive->pinged = !session->front;
    h2_wake(session);
    return true;
}

void
h2_probe_early(struct h2_session *session)
{
    if (probe(session, session->limits.answer_ns))
        session->keepalive.early = H2_EARLY_SENT;
}

/* Returns whether a request's body is being sent or its response's body is being received. Such a
 * request cannot simply be repeated on another connection. */
static bool
is_streaming(const struct h2_stream *stream)
{
    return stream->open && stream->held && stream->failure == 0 &&
           (stream->head_received || !stream->out_ended);
}

/* Called when an early probe is overdue. Fails the requests that only wait for their responses, so
 * that they can go elsewhere, and gives the others the rest of `ping_timeout_ns`, so that they
 * survive a short outage. Returns false if there are no others, or if no time is left. */
static bool
spare_streams(struct h2_session *session, uint64_t now_ns)
{
    const struct h2_limits *limits = &session->limits;
    bool has_streams = false;
    list_for_each (link, &session->streams)
        has_streams |= is_streaming(LIST_ENTRY(link, struct h2_stream, link));
    if (!has_streams || limits->ping_timeout_ns <= limits->answer_ns)
        return false;
    list_for_each (link, &session->streams) {
        struct h2_stream *stream = LIST_ENTRY(link, struct h2_stream, link);
        if (!stream->open || stream->failure != 0 || is_streaming(stream))
            continue;
        h2_stream_reset(stream, NGHTTP2_CANCEL, stream->head_left ? -ECONNRESET : -SKEIN_EAGAIN);
        stream->x.reset_code = 0; /* the caller sees a lost connection, not a cancellation */
    }
    session->keepalive.answer_due_ns =
        http_after(now_ns, limits->ping_timeout_ns - limits->answer_ns);
    h2_client_retire(session);
    return true;
}

bool
h2_check_alive(struct h2_session *session, uint64_t now_ns)
{
    struct h2_keepalive *keepalive = &session->keepalive;
    const struct h2_limits *limits = &session->limits;
    /* A probe would wait behind the data that a slow peer has yet to take. */
    if (keepalive->writing && session->front)
        return true;
    /* The fiber that has sent the probe could not measure this, because measuring may suspend. */
    if (keepalive->early == H2_EARLY_SENT) {
        keepalive->early = H2_EARLY_MARKED;
        net_progress_mark(&keepalive->backlog, session->stream);
    }
    if (now_ns >= keepalive->answer_due_ns) {
        bool is_early = keepalive->early != H2_EARLY_NONE;
        keepalive->early = H2_EARLY_NONE;
        /* The check may suspend, and a write may meanwhile prove that the peer is alive. */
        if (!net_progress_moves(&keepalive->backlog, session->stream))
            return keepalive->answer_due_ns == SKEIN_NEVER ||
                   (is_early && spare_streams(session, now_ns));
        keepalive->answer_due_ns = skein_deadline_in(limits->ping_timeout_ns);
    }
    if (keepalive->answer_due_ns != SKEIN_NEVER)
        return true;
    /* A connection without streams needs no probe, because it is closed after `idle_ns`. */
    if (session->held_count > 0 && now_ns >= http_after(keepalive->heard_ns, limits->ping_ns)) {
        net_progress_mark(&keepalive->backlog, session->stream);
        (void)probe(session, limits->ping_timeout_ns);
    }
    return true;
}
