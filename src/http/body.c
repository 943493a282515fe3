/* SPDX-License-Identifier: Apache-2.0 */
/* Reading and writing bodies within their limits. */
#include <errno.h>
#include <string.h>

#include "base/assert.h"
#include "core/owner.h"
#include "http/blame.h"
#include "http/exchange.h"
#include "http/story.h"
#include "skein/http_client.h"
#include "skein/timer.h"

/* Each byte of a body that arrives extends the allowed wait by this much. So a peer must send 1,000
 * bytes a second on average, or it times out. */
#define CREDIT_PER_BYTE_NS UINT64_C(1000000)
/* At most this much of a declared length is allocated before the bytes have arrived. */
#define RESERVE_BYTES_MAX 65536

void
skein_http_limit_body(struct skein_http_exchange *x, uint64_t bytes_max, uint64_t wait_ns)
{
    OBJECT_CHECK(x);
    x->in.bytes_max = bytes_max;
    x->in.credit_ns = x->in.credit_ns_max = wait_ns;
}

static ssize_t
read_on_credit(struct skein_http_exchange *x, void *data, size_t count, uint64_t deadline_ns)
{
    struct http_incoming *in = &x->in;
    uint64_t begun_ns = skein_coarse_now_ns();
    deadline_ns = http_min(deadline_ns, http_after(begun_ns, in->credit_ns));
    ssize_t n = x->ops->read(x, data, count, deadline_ns);
    in->credit_ns -= http_min(in->credit_ns, skein_coarse_now_ns() - begun_ns);
    if (n > 0)
        in->credit_ns = http_min(in->credit_ns_max,
                                 http_after(in->credit_ns, (uint64_t)n * CREDIT_PER_BYTE_NS));
    return n;
}

ssize_t
http_read_raw(struct skein_http_exchange *x, void *data, size_t count, uint64_t deadline_ns)
{
    struct http_incoming *in = &x->in;
    if (http_buffer_count(&in->encoded) > 0) {
        count = http_min(count, http_buffer_count(&in->encoded));
        memcpy(data, in->encoded.data + in->encoded.begin, count);
        in->encoded.begin += count;
        return (ssize_t)count;
    }
    if (in->bytes > in->bytes_max ||
        (in->length != HTTP_LENGTH_UNKNOWN && in->length > in->bytes_max))
        return -SKEIN_ETOOBIG;
    ssize_t n = in->credit_ns_max == SKEIN_NEVER ? x->ops->read(x, data, count, deadline_ns)
                                                 : read_on_credit(x, data, count, deadline_ns);
    if (x->aborted)
        return -ECONNABORTED;
    in->timed_out = n == -SKEIN_ETIMEDOUT;
    if (n < 0)
        in->failure = (int)n;
    if (n > 0)
        in->bytes += (uint64_t)n;
    return in->bytes > in->bytes_max ? -SKEIN_ETOOBIG : n;
}

/* Waits for the final response, and meanwhile passes each "103 Early Hints" to the reverse proxy's
 * callback. The `await` of HTTP/1 and HTTP/2 returns for each such response, and leaves the
 * callback to this loop, because the callback may suspend. */
static int
await_past_hints(struct skein_http_exchange *x, uint64_t deadline_ns)
{
    int rc = x->ops->await(x, deadline_ns);
    while (rc == 0 && http_has_hints(x)) {
        const struct http_fields hints = x->tap->hints;
        x->tap->hints = (struct http_fields){0};
        x->tap->on_hints(x->tap, &hints);
        rc = x->ops->await(x, deadline_ns);
    }
    return rc;
}

static int
await_head(struct skein_http_exchange *x, uint64_t deadline_ns)
{
    if (x->aborted)
        return -ECONNABORTED;
    if (x->front || (x->status != 0 && !x->decompress))
        return 0;
    int rc = await_past_hints(x, deadline_ns);
    if (x->aborted)
        return -ECONNABORTED;
    if (rc == 0 && x->decompress && !x->is_head && http_status_has_body(x->status))
        rc = http_gzip_decode(x);
    if (rc == 0)
        x->decompress = false;
    return rc < 0 ? http_blame_peer(x, rc, NULL) : rc;
}

int
skein_http_await(struct skein_http_exchange *x, uint64_t deadline_ns)
{
    OBJECT_CHECK(x);
    OWNER_CHECK(x->shard);
    int rc = await_head(x, deadline_ns);
    if (rc < 0 && http_story_is_on(x))
        http_story_receive(x, rc, NULL, 0);
    return rc < 0 ? rc : x->status;
}

static ssize_t
read_decoded(struct skein_http_exchange *x, void *data, size_t count, uint64_t deadline_ns)
{
    if (x->in.is_lost)
        return failure_record(
            -SKEIN_EINVALID, 0,
            "middleware has consumed the body; read it there with skein_http_body");
    if (x->upgraded)
        return 0;
    ssize_t n = x->in.coding ? x->in.coding->read(x, data, count, deadline_ns)
                             : http_read_raw(x, data, count, deadline_ns);
    return n < 0 ? http_blame_peer(x, (int)n, NULL) : n;
}

ssize_t
http_read(struct skein_http_exchange *x, void *data, size_t count, uint64_t deadline_ns)
{
    struct http_incoming *in = &x->in;
    int rc = await_head(x, deadline_ns);
    if (rc < 0)
        return rc;
    if (in->replayed_bytes < in->body.end && !in->is_lost) {
        count = http_min(count, in->body.end - in->replayed_bytes);
        memcpy(data, in->body.data + in->replayed_bytes, count);
        in->replayed_bytes += count;
        return (ssize_t)count;
    }
    ssize_t n = read_decoded(x, data, count, deadline_ns);
    if (n > 0) {
        in->is_streamed = true;
        in->body.end = in->replayed_bytes = 0; /* skein_http_body must not join across the gap */
    }
    return n;
}

ssize_t
skein_http_read(struct skein_http_exchange *x, void *data, size_t count, uint64_t deadline_ns)
{
    OBJECT_CHECK(x);
    OWNER_CHECK(x->shard);
    USAGE_REQUIRE(count > 0, "`count` is 0; pass at least 1");
    ssize_t n = http_read(x, data, count, deadline_ns);
    if (http_story_is_on(x))
        http_story_receive(x, n, data, n > 0 ? (size_t)n : 0);
    return n;
}

static int
read_body(struct skein_http_exchange *x, uint64_t deadline_ns)
{
    struct http_buffer *body = &x->in.body;
    int rc = await_head(x, deadline_ns);
    if (rc == 0 && !body->data && x->in.length != HTTP_LENGTH_UNKNOWN)
        rc = http_buffer_reserve(body, x->budget, http_min(x->in.length, RESERVE_BYTES_MAX) + 1);
    while (rc == 0 && (!x->in.body_complete || x->in.is_lost)) {
        rc = http_buffer_reserve(body, x->budget, 1);
        if (rc < 0)
            break;
        skein_assert(body->data);
        ssize_t n =
            read_decoded(x, body->data + body->end, body->capacity - body->end, deadline_ns);
        if (n < 0)
            return (int)n;
        body->end += (size_t)n;
        x->in.body_complete = n == 0;
    }
    return rc < 0 ? http_blame_peer(x, rc, NULL) : 0;
}

int
skein_http_body(struct skein_http_exchange *x, const char **out_data, size_t *out_bytes,
                uint64_t deadline_ns)
{
    OBJECT_CHECK(x);
    OWNER_CHECK(x->shard);
    struct http_buffer *body = &x->in.body;
    bool was_complete = x->in.body_complete;
    int rc = read_body(x, deadline_ns);
    if (!was_complete && http_story_is_on(x))
        http_story_receive(x, rc, body->data, body->end);
    if (rc < 0)
        return rc;
    body->data[body->end] = '\0';
    *out_data = body->data;
    if (out_bytes)
        *out_bytes = body->end;
    return 0;
}

/* Decides on the Content-Length while the head is unsent, and enforces it afterwards. */
static int
check_length(struct skein_http_exchange *x, size_t count, bool last)
{
    struct http_outgoing *out = &x->out;
    if (out->length == HTTP_LENGTH_UNKNOWN) {
        /* Derive the length from a body that is complete. An empty answer to HEAD is an exception,
         * because it says nothing about the size of the resource. */
        bool answers_head = x->front && x->is_head;
        if (last && !out->head_sent && out->trailers.count == 0 && (count > 0 || !answers_head))
            out->length = count;
        return 0;
    }
    uint64_t left = out->length - out->bytes;
    return http_sends_body(x) && (count > left || (last && count < left)) ? -SKEIN_EINVALID : 0;
}

int
http_send_raw(struct skein_http_exchange *x, const void *data, size_t count, bool last,
              uint64_t deadline_ns)
{
    struct http_outgoing *out = &x->out;
    int rc = check_length(x, count, last);
    if (rc < 0) {
        out->refused = true;
        return failure_record(rc, 0, "a body contradicts its Content-Length");
    }
    if (!http_sends_body(x)) {
        count = 0;
        /* Return -EPIPE to a handler that streams a response to HEAD, or it might never stop. */
        if (out->head_sent && !last)
            return x->is_head && out->length == HTTP_LENGTH_UNKNOWN ? -EPIPE : 0;
    }
    for (;;) {
        size_t piece = http_min(count, HTTP_PIECE_BYTES);
        uint64_t until_ns = http_min(deadline_ns, http_after(skein_coarse_now_ns(), out->piece_ns));
        out->following_bytes = count - piece;
        rc = x->ops->send(x, data, piece, last && piece == count, until_ns);
        if (x->aborted)
            rc = -ECONNABORTED;
        if (rc < 0) {
            if (out->head_sent)
                out->failure = rc;
            return http_blame_peer(x, rc, NULL);
        }
        out->bytes += piece;
        if (piece == count)
            break;
        data = (const char *)data + piece;
        count -= piece;
    }
    out->ended = last;
    return 0;
}

static int
send_part(struct skein_http_exchange *x, const void *data, size_t count, bool last,
          uint64_t deadline_ns)
{
    if (x->aborted)
        return -ECONNABORTED;
    if (x->out.failure < 0)
        return x->out.failure;
    if (x->out.ended)
        return -SKEIN_ECLOSED;
    if (x->out.user_agent)
        (void)skein_http_add_header(x, "User-Agent", x->out.user_agent);
    if (x->out.refused)
        return failure_record(-SKEIN_EINVALID, 0, "an outgoing message has an invalid header");
    if (http_story_is_on(x))
        http_story_send(x, data, count);
    return x->out.coding ? x->out.coding->send(x, data, count, last, deadline_ns)
                         : http_send_raw(x, data, count, last, deadline_ns);
}

int
skein_http_write(struct skein_http_exchange *x, const void *data, size_t count,
                 uint64_t deadline_ns)
{
    OBJECT_CHECK(x);
    OWNER_CHECK(x->shard);
    return send_part(x, data, count, false, deadline_ns);
}

int
skein_http_end(struct skein_http_exchange *x, const void *data, size_t count, uint64_t deadline_ns)
{
    OBJECT_CHECK(x);
    OWNER_CHECK(x->shard);
    return send_part(x, data, count, true, deadline_ns);
}
