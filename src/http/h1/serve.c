/* SPDX-License-Identifier: Apache-2.0 */
/* The server's side of an HTTP/1 connection: one fiber reads a request and runs its handler. */
#include "base/mem.h"
#include "core/fiber/fiber.h"
#include "core/owner.h"
#include "http/h1/h1.h"
#include "http/h2/h2.h"
#include "http/front/front.h"
#include "net/progress.h"
#include "skein/timer.h"

/* The input buffer on the stack, which most heads fit. */
#define SMALL_BYTES 4096
/* An unread body up to this size is skipped, to keep the connection. */
#define SKIP_BYTES_MAX 262144
/* Ending a response that holds less would gain nothing. */
#define HELD_BYTES_MIN 32768
#define OUTPUT_BYTES_MIN 4096
#define OUTPUT_KEPT_BYTES_MAX 65536

struct serving {
    struct h1_conn wire;
    struct http_conn *conn;
    const struct skein_http_server_options *options;
    struct h1_exchange *h1; /* NULL while the connection is idle */
    char *moved;            /* replaces the input buffer on the stack, or NULL */
    bool idle, is_drained;
    bool is_to_park;
    bool may_park; /* it is the server's own connection, and has had a request in this call */
    struct skein_scope checking; /* has a fiber while stall_ns is not 0 */
    uint64_t stall_ns;
};

static int
acquire_exchange(struct serving *serving)
{
    struct http_front *front = serving->conn->front;
    if (serving->h1)
        return 0;
    if (front->spare_count > 0) {
        serving->h1 = front->spares[--front->spare_count];
        return 0;
    }
    struct h1_exchange *h1 = mem_try_alloc(sizeof(*h1));
    if (!h1)
        return -SKEIN_ENOMEM;
    h1->output = (struct http_buffer){0};
    skein_mutex_init(&h1->output_lock);
    /* Reserve output space now, so that a 503 can still be sent after the budget has run out. */
    if (http_buffer_reserve(&h1->output, &front->budget, OUTPUT_BYTES_MIN) < 0) {
        mem_free(h1);
        return -SKEIN_ENOMEM;
    }
    serving->h1 = h1;
    return 0;
}

static void
free_exchange(struct http_front *front, struct h1_exchange *h1)
{
    http_buffer_deinit(&h1->output, &front->budget);
    mem_free(h1);
}

void
h1_drop_spares(struct http_front *front)
{
    while (front->spare_count > 0)
        free_exchange(front, front->spares[--front->spare_count]);
}

static uint64_t
write_deadline(const struct skein_http_server_options *options)
{
    return http_after(skein_coarse_now_ns(), options->write_ns);
}

/* Sends the responses that were held back, and returns the exchange to the shard. */
static int
release_exchange(struct serving *serving)
{
    struct http_front *front = serving->conn->front;
    struct h1_exchange *h1 = serving->h1;
    if (!h1)
        return 0;
    int rc = h1->output.end > 0 ? h1_flush(h1, write_deadline(serving->options)) : 0;
    serving->h1 = NULL;
    if (front->spare_count < HTTP_SPARE_COUNT_MAX && h1->output.data &&
        h1->output.capacity <= OUTPUT_KEPT_BYTES_MAX &&
        front->budget.used_bytes < front->budget.bytes_max / 2)
        front->spares[front->spare_count++] = h1;
    else
        free_exchange(front, h1);
    return rc;
}

static int
put_head(struct h1_exchange *h1, bool last)
{
    struct skein_http_exchange *x = &h1->x;
    struct http_buffer *output = &h1->output;
    int rc = http_buffer_reserve(output, x->budget, H1_HEAD_SPARE_BYTES + x->out.field_bytes);
    if (rc < 0)
        return rc;
    /* Whether the handler will probably leave the rest of the request's body unread: it ends its
     * response now, or it streams a refusal. If too much is left to skip, this head must announce
     * that the connection closes, or the client would send its next request on it. */
    bool leaves_body = last || x->status >= 300;
    /* The connection cannot be reused if the end of the request's body is in doubt. For example, a
     * client that still waits for 100 Continue may or may not send its body. */
    bool stranded = h1->body != H1_BODY_DONE &&
                    (x->in.wants_continue || x->in.timed_out || h1->read_failure < 0 ||
                     (leaves_body && h1->chunks.left > SKIP_BYTES_MAX));
    if (x->status != 101)
        x->out.close |= h1->peer_closes || stranded || x->front->draining;
    x->in.wants_continue = false;
    if (x->status == 200) {
        HTTP_PUT_LITERAL(output, "HTTP/1.1 200 OK\r\n");
    } else {
        const char *reason = skein_http_reason(x->status);
        HTTP_PUT_LITERAL(output, "HTTP/1.1 ");
        output->end += http_format_number(output->data + output->end, (uint64_t)x->status);
        HTTP_PUT_LITERAL(output, " ");
        http_buffer_put(output, reason, strlen(reason));
        HTTP_PUT_LITERAL(output, "\r\n");
    }
    if (h1->probe_bytes > 0)
        h1_skip_probed(h1);
    if (!x->out.has_date) {
        HTTP_PUT_LITERAL(output, "Date: ");
        http_buffer_put(output, http_front_date(x->front), HTTP_DATE_BYTES);
        HTTP_PUT_LITERAL(output, "\r\n");
    }
    h1_put_headers(h1, http_status_has_body(x->status));
    return 0;
}

static int
serve_send(struct skein_http_exchange *x, const void *data, size_t count, bool last,
           uint64_t deadline_ns)
{
    struct h1_exchange *h1 = h1_of(x);
    /* Another fiber writes to the output only while it reads the request's body, or probes. */
    bool lock = h1->body != H1_BODY_DONE || h1->probe_bytes > 0;
    int rc = lock ? skein_mutex_lock(&h1->output_lock, deadline_ns) : 0;
    if (rc < 0)
        return rc;
    /* An HTTP/1.0 client, such as nginx by default, takes an orderly close for the end of the body.
     * So until the body is complete, closing must reset the connection. */
    if (!x->out.head_sent && (rc = put_head(h1, last)) == 0 && h1->sends_until_close)
        h1_reset_at_close(h1, true);
    bool pipelined = last && !lock && !x->out.close && h1->conn->begin < h1->conn->end;
    if (rc == 0)
        rc = h1_put_body(h1, data, count, last, pipelined || h1->holds_head, deadline_ns);
    bool completes_size = h1->probe_bytes > 0 && (count > 0 || last);
    if (rc == 0 && (completes_size || (last && h1->sends_until_close))) {
        h1->probe_bytes = 0;
        h1_reset_at_close(h1, false);
    }
    if (lock)
        skein_mutex_unlock(&h1->output_lock);
    return rc;
}

static int
serve_send_hints(struct skein_http_exchange *x, const struct http_fields *hints)
{
    struct h1_exchange *h1 = h1_of(x);
    uint64_t deadline_ns = write_deadline(x->front->options);
    if (x->version == 10) /* HTTP/1.0 has no interim responses */
        return 0;
    int rc = skein_mutex_lock(&h1->output_lock, deadline_ns);
    if (rc < 0)
        return rc;
    rc = h1_put_hints(h1, hints);
    if (rc == 0 && h1->probe_bytes > 0)
        h1_skip_probed(h1);
    if (rc == 0)
        rc = h1_flush(h1, deadline_ns);
    skein_mutex_unlock(&h1->output_lock);
    return rc;
}

static ssize_t
serve_read(struct skein_http_exchange *x, void *data, size_t count, uint64_t deadline_ns)
{
    static const char go_on[] = "HTTP/1.1 100 Continue\r\n\r\n";
    struct h1_exchange *h1 = h1_of(x);
    bool may_wait = h1->body == H1_BODY_CHUNKED ||
                    (h1->body == H1_BODY_LENGTH && h1->conn->begin == h1->conn->end);
    /* Flush before waiting, because the client may be waiting for earlier responses. If a writer
     * holds the lock, that writer sends them. */
    if (may_wait && (x->in.wants_continue || h1->output.end > 0) &&
        skein_mutex_try_lock(&h1->output_lock)) {
        int rc = 0;
        if (x->in.wants_continue)
            rc = http_buffer_append(&h1->output, x->budget, go_on, sizeof(go_on) - 1);
        x->in.wants_continue = false;
        if (rc == 0)
            rc = h1_flush(h1, write_deadline(x->front->options));
        skein_mutex_unlock(&h1->output_lock);
        if (rc < 0)
            return rc;
    }
    return h1_read(x, data, count, deadline_ns);
}

static int
serve_upgrade(struct skein_http_exchange *x, struct skein_stream **out_stream, uint64_t deadline_ns)
{
    struct h1_exchange *h1 = h1_of(x);
    if (h1->body != H1_BODY_DONE || x->out.head_sent || x->out.refused)
        return -SKEIN_EINVALID;
    x->status = 101;
    x->out.close = false;
    int rc = put_head(h1, true);
    if (rc == 0)
        rc = h1_flush(h1, http_min(deadline_ns, write_deadline(x->front->options)));
    if (rc < 0)
        return x->out.failure = rc;
    *out_stream = h1_take_stream(h1->conn);
    http_buffer_deinit(&h1->output, x->budget);
    return 0;
}

static const struct http_exchange_ops serve_ops = {.read = serve_read,
                                                   .send = serve_send,
                                                   .abort = h1_abort,
                                                   .transport = h1_transport,
                                                   .upgrade = serve_upgrade,
                                                   .send_hints = serve_send_hints};

int
skein_http_wait_gone(struct skein_http_exchange *x, uint64_t deadline_ns)
{
    OBJECT_CHECK(x);
    OWNER_CHECK(x->shard);
    struct h1_conn *wire = x->ops == &serve_ops ? h1_of(x)->conn : NULL;
    if (!x->front || x->upgraded || (wire && h1_of(x)->body != H1_BODY_DONE))
        return -SKEIN_EINVALID;
    /* Read from the connection to detect that the client has closed it. Up to two bytes may be a
     * line break after the body. Stop reading if there are more, because they are the next request,
     * which stays in the buffer. */
    while (wire && wire->end - wire->begin <= 2) {
        int rc = h1_fill(wire, deadline_ns);
        if (rc == -SKEIN_ETIMEDOUT || rc == -SKEIN_ECANCELED || rc == -SKEIN_ENOMEM)
            return rc;
        if (rc < 0)
            return 0;
    }
    int rc = skein_sleep(deadline_ns);
    return rc < 0 ? rc : -SKEIN_ETIMEDOUT;
}

/* Waits for the next request. After a while it drops the pages that the handshake and the handlers
 * have left on the stack, and gives up if the connection can wait without a fiber. */
static int
wait_while_idle(struct serving *serving, uint64_t now_ns, uint64_t deadline_ns)
{
    uint64_t trim_ns = now_ns + HTTP_TRIM_NS;
    int rc = h1_fill(&serving->wire, http_min(trim_ns, deadline_ns));
    if (rc != -SKEIN_ETIMEDOUT || deadline_ns <= trim_ns || serving->is_drained)
        return rc;
    fiber_trim_stack();
    serving->is_to_park = serving->may_park && serving->wire.begin == serving->wire.end;
    return serving->is_to_park ? rc : h1_fill(&serving->wire, deadline_ns);
}

static bool
is_evicted(const struct serving *serving)
{
    return serving->conn->share.standing == HTTP_UNCOUNTED;
}

/* The time from which a wait for more of a head counts as idle. As in net/guard.h, a client that
 * sends a byte at a time is excused only for a quarter of its time. */
static uint64_t
head_idle_since(const struct serving *serving, uint64_t now_ns, uint64_t deadline_ns)
{
    if (deadline_ns == 0)
        return now_ns;
    return http_min(now_ns, deadline_ns - serving->options->head_ns / 4 * 3);
}

/* Goes on with the wait of a connection that was parked, and returns whether input has come. A
 * request that has just arrived is answered even if the connection is to end. */
static bool
finish_waiting(struct serving *serving)
{
    struct http_conn *conn = serving->conn;
    bool ends = conn->front->draining || is_evicted(serving);
    uint64_t deadline_ns = http_after(conn->share.idle_since_ns, serving->options->idle_ns);
    serving->idle = true;
    int rc = h1_fill(&serving->wire, ends ? 0 : deadline_ns);
    serving->idle = false;
    conn->share.idle_since_ns = SKEIN_NEVER;
    return rc == 0;
}

/* Returns the length of the next head; -SKEIN_ECLOSED if no request has begun; another error. */
static ssize_t
wait_for_head(struct serving *serving, bool first)
{
    struct h1_conn *wire = &serving->wire;
    const struct skein_http_server_options *options = serving->options;
    uint64_t deadline_ns = first ? http_after(skein_coarse_now_ns(), options->head_ns) : 0;
    for (;;) {
        size_t have = wire->end - wire->begin, scanned = wire->scanned;
        ssize_t bytes = have > 0 ? h1_find_head(wire) : 0;
        if (bytes != 0)
            return bytes;
        /* Reject a NUL byte at once, because another protocol, such as TLS, may never send the
         * empty line that ends a head. */
        if (have > 0 && memchr(wire->data + wire->begin + scanned, '\0', have - scanned))
            return -SKEIN_EPROTO;
        if (release_exchange(serving) < 0)
            return -SKEIN_ECLOSED;
        serving->idle = have == 0 || (have <= 2 && wire->data[wire->begin] == '\r');
        if ((serving->idle && serving->conn->front->draining) || is_evicted(serving))
            return -SKEIN_ECLOSED;
        uint64_t now_ns = skein_coarse_now_ns();
        if (!serving->idle && deadline_ns == 0)
            deadline_ns = http_after(now_ns, options->head_ns);
        serving->conn->share.idle_since_ns = head_idle_since(serving, now_ns, deadline_ns);
        uint64_t until_ns = deadline_ns ? deadline_ns : http_after(now_ns, options->idle_ns);
        int rc =
            serving->idle ? wait_while_idle(serving, now_ns, until_ns) : h1_fill(wire, until_ns);
        if (!serving->is_to_park)
            serving->conn->share.idle_since_ns = SKEIN_NEVER;
        bool idle = serving->idle;
        serving->idle = false;
        if (rc < 0)
            return idle || is_evicted(serving) ? -SKEIN_ECLOSED : rc;
    }
}

/* **Returns** the status to send after reading a request's head has failed with @rc, or 0 to close
 * the connection without a response. */
static int
refusal_of(const struct h1_conn *wire, ssize_t rc)
{
    if (rc == -SKEIN_ETOOBIG)
        return memchr(wire->data + wire->begin, '\n', wire->head_bytes_max) ? 431 : 414;
    if (rc == -SKEIN_ETIMEDOUT)
        return 408;
    if (rc == -SKEIN_ENOMEM)
        return 503;
    return rc == -SKEIN_EPROTO ? 400 : 0;
}

static int
parse(struct serving *serving, size_t bytes)
{
    struct h1_exchange *h1 = serving->h1;
    struct skein_http_exchange *x = &h1->x;
    struct h1_head head;
    char *text = h1_take_head(&serving->wire, bytes);
    bool has_space = h1_reserve_fields(x, text, bytes, HTTP_FIELD_COUNT_MAX) == 0;
    int refusal = h1_parse_request(text, bytes, serving->options->lenient, &x->in.headers, &head);
    x->is_head = head.method && head.method[0] == 'H' && strcmp(head.method, "HEAD") == 0;
    if (refusal != 0)
        return has_space ? refusal : 503;
    x->method = head.method;
    x->target = head.target;
    x->authority = head.host ? head.host : "";
    x->version = head.version;
    x->in.wants_continue = head.wants_continue;
    h1->peer_closes = head.close;
    h1_expect_body(h1, &head, H1_BODY_DONE);
    return 0;
}

/* Kept out of line, so that its buffer does not deepen the stack of every connection. */
static __attribute__((noinline)) bool
skip_body(struct serving *serving)
{
    char waste[2048];
    uint64_t deadline_ns = skein_deadline_in(serving->options->head_ns);
    for (size_t skipped = 0; skipped <= SKIP_BYTES_MAX && !is_evicted(serving);) {
        serving->conn->share.idle_since_ns =
            head_idle_since(serving, skein_coarse_now_ns(), deadline_ns);
        ssize_t n = h1_read(&serving->h1->x, waste, sizeof(waste), deadline_ns);
        serving->conn->share.idle_since_ns = SKEIN_NEVER;
        if (n <= 0)
            return n == 0;
        skipped += (size_t)n;
    }
    return false;
}

enum next { NEXT_REQUEST, NEXT_CLOSE, NEXT_LINGER, NEXT_DROP };

static enum next
serve_request(struct serving *serving, size_t bytes, int refusal)
{
    if (acquire_exchange(serving) < 0)
        return NEXT_DROP;
    struct h1_exchange *h1 = serving->h1;
    struct skein_http_exchange *x = &h1->x;
    h1_exchange_init(h1, &serve_ops, &serving->wire);
    http_front_adopt(serving->conn, x);
    if (refusal == 0)
        refusal = parse(serving, bytes);
    x->out.close = refusal != 0 || skein_coarse_now_ns() >= serving->conn->aged_ns;
    x->front->handle(x, refusal);
    /* If the body breaks off after a probe's zero, announce a chunk that never comes. A reset would
     * not pass through a Unix socket or a tunnel. */
    if (h1->probe_bytes > 0 && h1->sends_chunks)
        (void)!http_buffer_append(&h1->output, x->budget, "1\r\n", 3);
    enum next next = NEXT_REQUEST;
    if (x->upgraded || x->aborted || serving->wire.broken || skein_cancelled())
        next = NEXT_DROP;
    else if (h1->peer_closes && h1->body == H1_BODY_DONE &&
             serving->wire.begin == serving->wire.end)
        next = NEXT_CLOSE;
    else if (x->out.close || (h1->body != H1_BODY_DONE && !skip_body(serving)))
        next = NEXT_LINGER;
    http_exchange_deinit(x);
    h1_conn_unpin(&serving->wire);
    return next;
}

static void
drain(void *arg)
{
    struct serving *serving = arg;
    serving->is_drained = true;
    if (serving->idle)
        http_io_interrupt(&serving->wire.reading);
}

/* A request that has just arrived is still answered, as the connection's last. */
static void
give_way(void *arg)
{
    struct serving *serving = arg;
    serving->conn->aged_ns = 0;
    serving->is_drained = true;
    http_io_interrupt(&serving->wire.reading);
}

/* Ends the response if one write has lasted for stall_ns, in which the client has taken nothing. */
static void
check_stall(void *arg)
{
    struct serving *serving = arg;
    struct h1_conn *wire = &serving->wire;
    struct net_progress progress = {0};
    uint32_t write_count = wire->write_count;
    if (wire->writing.fiber)
        net_progress_mark(&progress, wire->stream);
    bool has_stalled = skein_sleep(skein_deadline_in(serving->stall_ns)) == 0 &&
                       wire->writing.fiber && !net_progress_moves(&progress, wire->stream);
    if (has_stalled && wire->write_count == write_count &&
        http_clients_lack_buffers(serving->conn->front))
        http_io_interrupt(&wire->writing);
    serving->stall_ns = 0;
}

static void
relieve(void *arg, uint64_t stall_ns)
{
    struct serving *serving = arg;
    if (serving->stall_ns == 0 && serving->wire.writing.fiber && serving->h1 &&
        http_held_bytes(&serving->h1->x) + serving->h1->output.capacity >= HELD_BYTES_MIN &&
        skein_spawn(&serving->checking, "http-stall", check_stall, serving, SKEIN_STACK_SMALL) == 0)
        serving->stall_ns = stall_ns;
}

static bool
is_h2_preface(const struct h1_conn *wire, ssize_t bytes)
{
    static const char start[] = "PRI * HTTP/2.0\r\n\r\n";
    return bytes == sizeof(start) - 1 && memcmp(wire->data, start, sizeof(start) - 1) == 0;
}

/* Whether the first line is a damaged HTTP/2 preface: three words without a path or a version. It
 * gets no 400, which an HTTP/2 client would misread as a frame (RFC 9113, section 3.4). */
static bool
is_bad_preface(const struct h1_conn *wire, ssize_t bytes)
{
    size_t space_count = 0;
    for (ssize_t i = 0; i < bytes && wire->data[i] != '/'; i++) {
        if (wire->data[i] == '\n')
            return space_count == 2;
        space_count += wire->data[i] == ' ';
    }
    return false;
}

static bool
asks_for_websocket(const struct h1_conn *wire, ssize_t bytes)
{
    static const char word[] = "websocket";
    return bytes > 0 && wire->data == wire->small &&
           memmem(wire->data + wire->begin, (size_t)bytes, word, sizeof(word) - 1);
}

/* Serves requests, beginning with the one for which wait_for_head has returned @bytes. */
static enum next
serve_requests(struct serving *serving, ssize_t bytes)
{
    for (;;) {
        int refusal = bytes < 0 ? refusal_of(&serving->wire, bytes) : 0;
        if (bytes < 0 && refusal == 0)
            return NEXT_CLOSE;
        enum next next = serve_request(serving, (size_t)bytes, refusal);
        if (next != NEXT_REQUEST)
            return next;
        serving->may_park = serving->conn->share.is_accepted;
        bytes = wait_for_head(serving, false);
    }
}

static void
clear_hooks(struct http_conn *conn)
{
    conn->drain = conn->give_way = NULL;
    conn->relieve = NULL;
}

/* Serves the connection with its input on the stack. A WebSocket's handler lasts as long as its
 * connection, and would keep that buffer's page. So its head moves to the heap, and this returns
 * NEXT_REQUEST and the head's length. */
static __attribute__((noinline)) enum next
serve_from_stack(struct serving *serving, bool was_idle, ssize_t *out_bytes)
{
    char small[SMALL_BYTES];
    struct http_conn *conn = serving->conn;
    struct h1_conn *wire = &serving->wire;
    h1_conn_init(wire, conn->stream, &conn->front->budget, small, sizeof(small),
                 serving->options->head_bytes_max);
    if (was_idle && !finish_waiting(serving))
        return NEXT_CLOSE;
    ssize_t bytes = wait_for_head(serving, !was_idle);
    if (!was_idle && serving->options->http2 && is_h2_preface(wire, bytes)) {
        clear_hooks(conn);
        h2_serve(conn, wire->data, wire->end);
        return NEXT_DROP;
    }
    if (!was_idle && serving->options->http2 && is_bad_preface(wire, bytes))
        return NEXT_CLOSE;
    if (!asks_for_websocket(wire, bytes) || !(serving->moved = mem_try_alloc(wire->end)))
        return serve_requests(serving, bytes);
    wire->data = wire->small = memcpy(serving->moved, small, wire->end);
    wire->capacity = wire->small_bytes = wire->end;
    *out_bytes = bytes;
    return NEXT_REQUEST;
}

bool
h1_serve(struct http_conn *conn, bool was_idle)
{
    struct serving serving = {.conn = conn, .options = conn->front->options};
    struct h1_conn *wire = &serving.wire;
    ssize_t bytes = 0;
    skein_scope_init(&serving.checking);
    conn->drain = drain;
    conn->relieve = relieve;
    conn->give_way = give_way;
    conn->drain_arg = &serving;
    enum next next = serve_from_stack(&serving, was_idle, &bytes);
    if (next == NEXT_REQUEST)
        next = serve_requests(&serving, bytes);
    clear_hooks(conn);
    skein_scope_cancel(&serving.checking);
    skein_scope_join(&serving.checking);
    int rc = release_exchange(&serving);
    h1_conn_deinit(wire);
    mem_free(serving.moved);
    conn->stream = wire->stream;
    if (rc == 0 && next != NEXT_DROP && !serving.is_to_park && !wire->broken)
        http_clients_linger(conn, next == NEXT_LINGER ? serving.options->write_ns : 0);
    return serving.is_to_park;
}
