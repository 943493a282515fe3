/* SPDX-License-Identifier: Apache-2.0 */
/* Takes memory back from a server's connection while buffers are short (http/front/clients.h). */
#include "base/list.h"
#include "http/h2/session.h"

/* Ending a response with less would gain nothing. */
#define HELD_BYTES_MIN 8192

void
h2_relieve(void *arg, uint64_t stall_ns)
{
    struct h2_session *session = arg;
    uint64_t now_ns = skein_coarse_now_ns();
    if (session->failure != 0)
        return;
    /* A small buffer stays, because a connection ends if it cannot get one. */
    bool holds_much = session->output.capacity >= HELD_BYTES_MIN;
    if (holds_much && session->output.end == 0) {
        http_buffer_deinit(&session->output, session->budget);
    } else if (holds_much && session->keepalive.writing &&
               now_ns - session->write_began_ns >= stall_ns) {
        h2_note_refusal(session, "it has stopped reading its connection while memory is short");
        session->failure = -SKEIN_ETIMEDOUT;
        return;
    }
    list_for_each (link, &session->streams) {
        struct h2_stream *stream = LIST_ENTRY(link, struct h2_stream, link);
        if (http_buffer_count(&stream->in) == 0)
            http_buffer_deinit(&stream->in, session->budget);
        if (stream->out_in_memory || stream->failure != 0)
            continue;
        if (http_buffer_count(&stream->out) == 0) {
            http_buffer_deinit(&stream->out, session->budget);
        } else if (stream->out.capacity >= HELD_BYTES_MIN &&
                   now_ns - stream->progress_ns >= stall_ns) {
            h2_note_refusal(session, "it has stopped reading a response while memory is short");
            h2_stream_reset(stream, NGHTTP2_INTERNAL_ERROR, -SKEIN_ETIMEDOUT);
        }
    }
}
