/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Takes memory back from a server's connection while buffers are short (http/front/clients.h).
 *
 * A response stands still on a slow line too, because the client opens its window only when the
 * earlier data has arrived. So nothing is ended while the client takes what waits in the kernel.
 */
#include "base/list.h"
#include "http/front/front.h"
#include "http/h2/session.h"

/* Ending a response with less would gain nothing. */
#define HELD_BYTES_MIN 8192
/* The permitted stall shortens as the shortage grows, so a wait looks at it this often. */
#define STEP_NS (250 * MS_NS)

static bool
connection_holds_much(const struct h2_session *session)
{
    return session->output.capacity >= HELD_BYTES_MIN && session->keepalive.writing;
}

static bool
stream_holds_much(const struct h2_stream *stream)
{
    return !stream->out_in_memory && stream->failure == 0 && http_buffer_count(&stream->out) > 0 &&
           stream->out.capacity >= HELD_BYTES_MIN;
}

/* A stream whose window is open only waits for its turn, as long as others move. */
static bool
stream_has_stalled(const struct h2_stream *stream, uint64_t since_ns)
{
    const struct h2_session *session = stream->session;
    if (!stream_holds_much(stream) || stream->progress_ns > since_ns)
        return false;
    return session->stall_check.data_ns <= since_ns ||
           nghttp2_session_get_stream_remote_window_size(session->ng, stream->id) <
               H2_PROGRESS_BYTES_MIN;
}

static void
end_stalled(struct h2_session *session, uint64_t since_ns)
{
    if (connection_holds_much(session) && session->write_began_ns <= since_ns) {
        h2_note_refusal(session, "it has stopped reading its connection while memory is short");
        session->failure = -SKEIN_ETIMEDOUT;
        http_io_interrupt(&session->reading);
        return;
    }
    list_for_each (link, &session->streams) {
        struct h2_stream *stream = LIST_ENTRY(link, struct h2_stream, link);
        if (!stream_has_stalled(stream, since_ns))
            continue;
        h2_note_refusal(session, "it has stopped reading a response while memory is short");
        h2_stream_reset(stream, NGHTTP2_INTERNAL_ERROR, -SKEIN_ETIMEDOUT);
    }
}

/* Returns false if the connection ends first. */
static bool
await_stall(const struct h2_stall_check *check)
{
    for (uint64_t begun_ns = skein_now_ns(); skein_now_ns() < begun_ns + check->stall_ns;)
        if (skein_sleep(skein_deadline_in(STEP_NS)) < 0)
            return false;
    return true;
}

static void
check_stall(void *arg)
{
    struct h2_session *session = arg;
    struct h2_stall_check *check = &session->stall_check;
    uint64_t since_ns = skein_coarse_now_ns();
    net_progress_mark(&check->backlog, session->stream);
    while (await_stall(check) && net_progress_moves(&check->backlog, session->stream))
        continue;
    if (session->failure == 0 && http_clients_lack_buffers(session->front))
        end_stalled(session, since_ns);
    check->stall_ns = 0;
}

void
h2_relieve(void *arg, uint64_t stall_ns)
{
    struct h2_session *session = arg;
    struct h2_stall_check *check = &session->stall_check;
    if (session->failure != 0)
        return;
    /* A small buffer stays, because a connection ends if it cannot get one. */
    if (session->output.capacity >= HELD_BYTES_MIN && session->output.end == 0)
        http_buffer_deinit(&session->output, session->budget);
    bool holds_much = connection_holds_much(session);
    list_for_each (link, &session->streams) {
        struct h2_stream *stream = LIST_ENTRY(link, struct h2_stream, link);
        if (http_buffer_count(&stream->in) == 0)
            http_buffer_deinit(&stream->in, session->budget);
        if (!stream->out_in_memory && stream->failure == 0 && http_buffer_count(&stream->out) == 0)
            http_buffer_deinit(&stream->out, session->budget);
        holds_much |= stream_holds_much(stream);
    }
    if (check->stall_ns != 0 || (holds_much && skein_spawn(&check->fiber, "http-stall", check_stall,
                                                           session, SKEIN_STACK_SMALL) == 0))
        check->stall_ns = stall_ns;
}
