/* SPDX-License-Identifier: Apache-2.0 */
#include "rpc/call.h"

#include <errno.h>
#include <stdarg.h>
#include <stdio.h>

#include "base/amount.h"
#include "base/text/base64.h"
#include "base/callback.h"
#include "base/mem.h"
#include "base/usage.h"
#include "core/failure.h"
#include "core/fiber/fiber.h"
#include "http/h2/h2.h"
#include "http/trace.h"
#include "rpc/decoder_why.h"
#include "rpc/gzip.h"
#include "skein/timer.h"
#include "skein/unstable/rpc.h"

#define TEXT_BYTES_MAX 1024
#define IDLE_NS (2 * SECOND_NS)
#define READ_STEP_BYTES ((size_t)64 << 10)
#define ADVANCE_SHARE 8
#define ADVANCE_BYTES_MAX ((uint64_t)32 << 20)
#define KEPT_BYTES_MAX 4096
#define METADATA_BYTES_MAX ((size_t)1 << 20)
/* The largest header block that nghttp2 sends, and the part of it that Skein's own fields need. */
#define BLOCK_BYTES_MAX ((size_t)64 << 10)
#define BLOCK_OWN_BYTES 256
#define FIELD_OVERHEAD_BYTES 32

/* ---- status ---- */

__attribute__((format(printf, 2, 0))) static void
set_text(struct skein_rpc_call *call, const char *format, va_list arguments)
{
    char text[TEXT_BYTES_MAX + 2];
    if (vsnprintf(text, sizeof(text), format, arguments) > TEXT_BYTES_MAX) {
        size_t length = TEXT_BYTES_MAX;
        while (length > 0 && (text[length] & 0xc0) == 0x80) /* never cut inside a UTF-8 character */
            length--;
        text[length] = '\0';
    }
    mem_free(call->text);
    call->text = text[0] ? mem_strdup(text) : NULL;
}

int
rpc_end(struct skein_rpc_call *call, int code, const char *format, ...)
{
    if (call->code != RPC_UNDECIDED)
        return -SKEIN_ECLOSED;
    va_list arguments;
    va_start(arguments, format);
    set_text(call, format, arguments);
    va_end(arguments);
    call->code = code;
    /* On a client, abort the stream, which wakes any other fiber that waits on this call. A server
     * does not abort, because it sends the status when its handler returns. */
    if (call->channel && call->x && !call->receiving_ended)
        skein_http_abort(call->x, SKEIN_HTTP_RESET_CANCEL);
    if (call->connector)
        fiber_expire(call->connector);
    return -SKEIN_ECLOSED;
}

int
skein_rpc_fail(struct skein_rpc_call *call, int code, const char *format, ...)
{
    OBJECT_CHECK(call);
    va_list arguments;
    va_start(arguments, format);
    if (call->code == RPC_UNDECIDED)
        set_text(call, format, arguments);
    va_end(arguments);
    return code;
}

static int
code_of_reset(uint32_t reset_code)
{
    const uint32_t inadequate_security = 12;
    if (reset_code == inadequate_security)
        return SKEIN_RPC_PERMISSION_DENIED;
    return reset_code == 0 || reset_code == SKEIN_HTTP_RESET_REFUSED_STREAM ? SKEIN_RPC_UNAVAILABLE
           : reset_code == SKEIN_HTTP_RESET_CANCEL                          ? SKEIN_RPC_CANCELLED
           : reset_code == SKEIN_HTTP_RESET_ENHANCE_YOUR_CALM ? SKEIN_RPC_RESOURCE_EXHAUSTED
                                                              : SKEIN_RPC_INTERNAL;
}

int
rpc_end_with(struct skein_rpc_call *call, int rc, const char *text)
{
    int code = SKEIN_RPC_UNAVAILABLE;
    if (skein_now_ns() >= skein_deadline_nearest(call->deadline_ns))
        code =
            SKEIN_RPC_DEADLINE_EXCEEDED; /* also if the peer noticed first and reset the stream */
    else if (rc == -SKEIN_ECANCELED)
        code = SKEIN_RPC_CANCELLED;
    else if (rc == -SKEIN_ENOMEM || rc == -SKEIN_ETOOBIG)
        code = SKEIN_RPC_RESOURCE_EXHAUSTED;
    else if (rc == -SKEIN_EINVALID)
        code = SKEIN_RPC_INTERNAL;
    else if (rc == -ECONNRESET && call->x)
        code = code_of_reset(skein_http_reset_code(call->x));
    rpc_end(call, code, "%s", text);
    return rc;
}

int
rpc_end_on(struct skein_rpc_call *call, int rc)
{
    char text[64];
    uint32_t reset_code = rc == -ECONNRESET && call->x ? skein_http_reset_code(call->x) : 0;
    if (rc == -SKEIN_EAGAIN)
        return rpc_end_with(call, rc, "the server has refused the call without processing it");
    if (rc == -SKEIN_ETOOBIG)
        return rpc_end_with(call, rc, "the metadata or the status exceeds the limit for headers");
    if (reset_code == 0)
        return rpc_end_with(call, rc, skein_error_text(rc));
    snprintf(text, sizeof(text), "the stream was reset with HTTP/2 error code %u", reset_code);
    return rpc_end_with(call, rc, text);
}

const char *
skein_rpc_status_message(const struct skein_rpc_call *call)
{
    OBJECT_CHECK(call);
    return call->text ? call->text : "";
}

/* ---- sending ---- */

void *
skein_rpc_buffer_append(struct skein_rpc_buffer *buffer, size_t count)
{
    OBJECT_CHECK_LENT(buffer);
    if (count > UINT32_MAX - buffer->bytes.end ||
        http_buffer_reserve(&buffer->bytes, buffer->budget, count) < 0)
        return NULL;
    buffer->bytes.end += count;
    return buffer->bytes.data + buffer->bytes.end - count;
}

static void
write_prefix(char *to, bool is_compressed, size_t count)
{
    to[0] = (char)is_compressed;
    for (size_t i = 0; i < 4; i++)
        to[1 + i] = (char)(count >> (24 - 8 * i));
}

/* A stream may be idle for days after one large message, and on a server its buffers count against
 * the budget that all clients share. */
void
rpc_empty(struct skein_rpc_call *call, struct http_buffer *buffer)
{
    buffer->end = 0;
    if (buffer->capacity > KEPT_BYTES_MAX)
        http_buffer_deinit(buffer, call->out.budget);
}

int
rpc_encode(struct skein_rpc_call *call, const void *message)
{
    const struct skein_rpc_method *method = call->method;
    struct http_buffer *out = &call->out.bytes;
    out->end = 0;
    int rc = !skein_rpc_buffer_append(&call->out, RPC_PREFIX_BYTES)
                 ? -SKEIN_ENOMEM
                 : CALLBACK(method->codec->encode(call->channel ? method->request_type
                                                                : method->response_type,
                                                  message, &call->out));
    if (rc < 0) {
        rpc_empty(call, out);
        return rc;
    }
    size_t count = out->end - RPC_PREFIX_BYTES, packed = 0;
    if (call->compresses && http_buffer_reserve(out, call->out.budget, count) == 0)
        packed = rpc_gzip(out->data + RPC_PREFIX_BYTES, count, out->data + out->end);
    if (packed > 0) {
        memcpy(out->data + RPC_PREFIX_BYTES, out->data + out->end, packed);
        count = packed;
        out->end = RPC_PREFIX_BYTES + packed;
    }
    write_prefix(out->data, packed > 0, count);
    return 0;
}

int
rpc_write(struct skein_rpc_call *call, bool last)
{
    const struct http_buffer *out = &call->out.bytes;
    call->head_sent = true;
    return (last ? skein_http_end : skein_http_write)(call->x, out->data, out->end,
                                                      call->deadline_ns);
}

int
rpc_add_head(struct skein_rpc_call *call)
{
    char type[96] = "application/grpc";
    if (call->method && call->method->codec->name)
        snprintf(type, sizeof(type), "application/grpc+%s", call->method->codec->name);
    int rc = skein_http_add_header(call->x, "content-type", type);
    if (rc == 0 && call->compresses)
        rc = skein_http_add_header(call->x, "grpc-encoding", "gzip");
    return rc;
}

int
skein_rpc_send(struct skein_rpc_call *call, const void *message)
{
    OBJECT_CHECK(call);
    OWNER_CHECK(call->shard);
    bool streams = call->channel ? call->method->client_streams : call->method->server_streams;
    if ((!streams && call->sent_count > 0) || call->owed_bytes > 0)
        return failure_record(-SKEIN_EINVALID, 0,
                              "skein_rpc_send: the call takes no further message");
    if (call->code != RPC_UNDECIDED || call->sending_ended)
        return call->channel ? rpc_blame_back_end(call, -SKEIN_ECLOSED) : -SKEIN_ECLOSED;
    if (call->channel)
        return rpc_client_send(call, message);
    int rc = rpc_encode(call, message);
    call->sent_count += rc == 0;
    if (rc < 0 || !streams)
        return failure_of(rc, FAILURE_MAY_HAVE_ACTED, "encoding a gRPC response");
    rc = rpc_write(call, false);
    rpc_empty(call, &call->out.bytes);
    return rc < 0 ? rpc_end_on(call, rc) : 0;
}

int
skein_rpc_send_piece(struct skein_rpc_call *call, const void *data, size_t count,
                     size_t remaining_bytes)
{
    OBJECT_CHECK(call);
    OWNER_CHECK(call->shard);
    bool is_first = call->owed_bytes == 0, streams = call->method->server_streams;
    if (count > UINT32_MAX || remaining_bytes > UINT32_MAX - count)
        return -SKEIN_ETOOBIG;
    if (call->channel || (is_first && !streams && call->sent_count > 0) ||
        (!is_first && count + remaining_bytes != call->owed_bytes))
        return -SKEIN_EINVALID;
    if (call->code != RPC_UNDECIDED)
        return -SKEIN_ECLOSED;
    call->sent_count += is_first;
    /* A short response is held back, so that it is sent together with its status. */
    if (is_first && !streams && remaining_bytes == 0 && count <= HTTP_PIECE_BYTES) {
        char *to = skein_rpc_buffer_append(&call->out, RPC_PREFIX_BYTES + count);
        if (!to)
            return rpc_end_on(call, -SKEIN_ENOMEM);
        write_prefix(to, false, count);
        if (count > 0)
            memcpy(to + RPC_PREFIX_BYTES, data, count);
        return 0;
    }
    int rc = 0;
    call->head_sent = true;
    call->owed_bytes = count + remaining_bytes;
    if (is_first) {
        char prefix[RPC_PREFIX_BYTES];
        write_prefix(prefix, false, call->owed_bytes);
        rc = skein_http_write(call->x, prefix, sizeof(prefix), call->deadline_ns);
    }
    if (rc < 0 || (rc = skein_http_write(call->x, data, count, call->deadline_ns)) < 0)
        return rpc_end_on(call, rc);
    call->owed_bytes = remaining_bytes;
    return 0;
}

/* ---- receiving ---- */

/* A peer may announce a long message and never send it, so such messages together get only a small
 * part of the budget in advance. */
static bool
may_reserve_whole(const struct skein_budget *budget, size_t count)
{
    for (; budget; budget = budget->parent)
        if (budget->used_bytes + count >
            amount_min(budget->bytes_max / ADVANCE_SHARE, ADVANCE_BYTES_MAX))
            return false;
    return true;
}

/* Appends @count bytes to call->in. While memory is ample, one allocation saves the copies of a
 * growing buffer; otherwise it grows only as the bytes arrive. Returns 0 at an early end. */
static int
read_bytes(struct skein_rpc_call *call, size_t count)
{
    if (count > READ_STEP_BYTES && may_reserve_whole(call->out.budget, count))
        (void)!http_buffer_reserve(&call->in, call->out.budget, count);
    while (count > 0) {
        size_t step = count < READ_STEP_BYTES ? count : READ_STEP_BYTES;
        ssize_t n = http_buffer_reserve(&call->in, call->out.budget, step);
        if (n == 0)
            n = skein_http_read(call->x, call->in.data + call->in.end, step, call->deadline_ns);
        call->receiving_ended = n == 0;
        /* Do not end the call if the handler has cancelled its receiving fiber in order to return,
         * because the handler's own status must be sent. */
        if (n == -SKEIN_ECANCELED && call->handler && call->handler != skein_fiber_self()) {
            call->receiver_cancelled = true;
            return -SKEIN_ECANCELED;
        }
        if (n <= 0)
            return n < 0 ? rpc_end_on(call, (int)n) : 0;
        call->in.end += (size_t)n;
        count -= (size_t)n;
    }
    return 1;
}

static int
too_big(struct skein_rpc_call *call)
{
    return rpc_end(call, SKEIN_RPC_RESOURCE_EXHAUSTED,
                   "a message exceeds the limit of %zu bytes (message_bytes_max)",
                   call->message_bytes_max);
}

static int
decompress(struct skein_rpc_call *call)
{
    const char *encoding = skein_http_header(call->x, "grpc-encoding");
    if (!encoding || strcmp(encoding, "identity") == 0)
        return rpc_end(call, SKEIN_RPC_INTERNAL, "a compressed message came without grpc-encoding");
    if (!http_has_gzip || (strcmp(encoding, "gzip") != 0 && strcmp(encoding, "deflate") != 0))
        return rpc_end(call, call->channel ? SKEIN_RPC_INTERNAL : SKEIN_RPC_UNIMPLEMENTED,
                       "the compression \"%.32s\" is not supported", encoding);
    struct http_buffer plain = {0};
    int rc =
        rpc_gunzip(call->in.data, call->in.end, call->message_bytes_max, &plain, call->out.budget);
    http_buffer_deinit(&call->in, call->out.budget);
    call->in = plain;
    if (rc == -SKEIN_ECORRUPT)
        return rpc_end(call, SKEIN_RPC_INTERNAL, "a compressed message is malformed");
    return rc == -SKEIN_ETOOBIG ? too_big(call) : rc < 0 ? rpc_end_on(call, rc) : 0;
}

static const void *
incoming_type(const struct skein_rpc_call *call)
{
    return call->channel ? call->method->response_type : call->method->request_type;
}

void
rpc_release_message(struct skein_rpc_call *call)
{
    if (call->message)
        CALLBACK(call->method->codec->release(incoming_type(call), call->message));
    call->message = NULL;
    rpc_empty(call, &call->in);
}

/* This is not inlined, so that the buffer for the error text does not enlarge the stack of every
 * fiber that waits for a message. */
__attribute__((noinline)) static int
decode(struct skein_rpc_call *call)
{
    char why[SKEIN_WHY_BYTES_MAX];
    why[0] = '\0';
    rpc_decoder_why = why;
    call->message =
        CALLBACK(call->method->codec->decode(incoming_type(call), call->in.data, call->in.end));
    rpc_decoder_why = NULL;
    if (call->message)
        return 1;
    return rpc_end(call, SKEIN_RPC_INTERNAL, "%s",
                   why[0] ? why : "a message is malformed, of another type, or nested too deeply");
}

int
rpc_read(struct skein_rpc_call *call)
{
    rpc_release_message(call);
    if (call->receiver_cancelled) /* that receive may have stopped inside a message */
        return -SKEIN_ECANCELED;
    int rc = read_bytes(call, RPC_PREFIX_BYTES);
    if (rc < 0 || call->in.end == 0)
        return rc;
    const uint8_t *prefix = (const uint8_t *)call->in.data;
    uint8_t flag = prefix[0];
    if (rc == 1) {
        size_t count =
            (size_t)prefix[1] << 24 | (size_t)prefix[2] << 16 | (size_t)prefix[3] << 8 | prefix[4];
        if (flag > 1)
            return rpc_end(call, SKEIN_RPC_INTERNAL, "a message has unknown flags");
        if (count > call->message_bytes_max)
            return too_big(call);
        call->in.end = 0;
        rc = read_bytes(call, count);
    }
    if (rc <= 0)
        return rc < 0 ? rc : rpc_end(call, SKEIN_RPC_INTERNAL, "the stream ended inside a message");
    if (flag == 1 && (rc = decompress(call)) < 0)
        return rc;
    return decode(call);
}

int
rpc_read_end(struct skein_rpc_call *call, bool strict)
{
    char waste[1024];
    while (!call->receiving_ended) {
        ssize_t n = skein_http_read(call->x, waste, sizeof(waste), call->deadline_ns);
        if (n < 0)
            return rpc_end_on(call, (int)n);
        if (n > 0 && strict)
            return rpc_end(call, SKEIN_RPC_INTERNAL,
                           "a second message arrived, but the method allows only one");
        call->receiving_ended = n == 0;
    }
    return 0;
}

int
skein_rpc_recv(struct skein_rpc_call *call, void **out_message)
{
    OBJECT_CHECK(call);
    OWNER_CHECK(call->shard);
    int rc = call->channel                 ? rpc_client_recv(call)
             : call->code != RPC_UNDECIDED ? -SKEIN_ECLOSED
             : call->receiving_ended       ? 0
                                           : rpc_read(call);
    *out_message = rc == 1 ? call->message : NULL;
    return rc;
}

int
skein_rpc_wait_input(struct skein_rpc_call *call, struct skein_waitq *queue, uint64_t deadline_ns)
{
    OBJECT_CHECK(call);
    OWNER_CHECK(call->shard);
    if (call->channel)
        return -SKEIN_EINVALID;
    if (call->code != RPC_UNDECIDED || call->receiver_cancelled)
        return 1;
    if (deadline_ns == 0)
        return h2_wait_input(call->x, queue, 0);
    if (call->is_idle) {
        call->is_idle = false;
        fiber_trim_stack();
        return h2_wait_input(call->x, queue, deadline_ns);
    }
    uint64_t idle_ns = skein_coarse_now_ns() + IDLE_NS;
    int rc = h2_wait_input(call->x, queue, http_min(deadline_ns, idle_ns));
    /* Return to the caller before the long wait, because @queue may have been woken after the
     * timeout and before this fiber ran. */
    call->is_idle = rc == -SKEIN_ETIMEDOUT && idle_ns < skein_deadline_nearest(deadline_ns);
    return call->is_idle ? 0 : rc;
}

/* ---- metadata ---- */

static bool
is_binary(const char *key)
{
    size_t length = strlen(key);
    return length > 4 && strcmp(key + length - 4, "-bin") == 0;
}

static bool
key_valid(const char *key)
{
    static const char *const reserved[] = {
        "content-type", "content-length", "te",
        "host",         "connection",     "transfer-encoding",
        "upgrade",      "grpc-status",    "grpc-message",
        "grpc-timeout", "grpc-encoding",  "grpc-accept-encoding"};
    for (size_t i = 0; i < BASE_COUNT_OF(reserved); i++)
        if (strcmp(key, reserved[i]) == 0)
            return false;
    return key[0] && !key[strspn(key, "abcdefghijklmnopqrstuvwxyz0123456789_-.")];
}

/* Appends the key and the value as it is sent, each with a NUL. */
static int
put_entry(struct wire_writer *out, const char *key, const uint8_t *value, size_t count)
{
    if (!key_valid(key) || count > METADATA_BYTES_MAX)
        return -SKEIN_EINVALID;
    for (size_t i = 0; i < count && !is_binary(key); i++)
        if (value[i] < ' ' || value[i] > '~' || (value[i] == ' ' && (i == 0 || i == count - 1)))
            return -SKEIN_EINVALID;
    wire_put_raw(out, key, strlen(key) + 1);
    if (is_binary(key)) {
        base64_encode(value, count, (char *)wire_put_space(out, BASE64_TEXT_BYTES(count)));
    } else {
        wire_put_raw(out, value, count);
        wire_put_u8(out, 0);
    }
    return 0;
}

bool
rpc_block_has_room(const struct http_fields *block, size_t bytes)
{
    for (uint32_t i = 0; i < block->count; i++)
        bytes += strlen(block->at[i].name) + strlen(block->at[i].value) + FIELD_OVERHEAD_BYTES;
    return bytes <= BLOCK_BYTES_MAX - BLOCK_OWN_BYTES;
}

static int
add_field(struct skein_rpc_call *call, bool trailer, const char *key, const void *value,
          size_t count)
{
    const struct http_outgoing *out = &call->x->out;
    int (*add)(struct skein_http_exchange *, const char *, const char *) =
        trailer ? skein_http_add_trailer : skein_http_add_header;
    struct wire_writer entry = {0};
    int rc = put_entry(&entry, key, value, count);
    /* Refuse metadata that makes the header block too large, or the status would be lost with
     * it. */
    if (rc == 0 && !rpc_block_has_room(trailer ? &out->trailers : &out->headers, entry.count))
        rc = -SKEIN_ETOOBIG;
    if (rc == 0)
        rc = add(call->x, key, (const char *)entry.data + strlen(key) + 1);
    wire_writer_deinit(&entry);
    return failure_of(rc, FAILURE_ANSWER, "adding gRPC metadata");
}

int
skein_rpc_add_metadata(struct skein_rpc_call *call, const char *key, const void *value,
                       size_t count)
{
    OBJECT_CHECK(call);
    OWNER_CHECK(call->shard);
    if (call->channel)
        return call->x ? -SKEIN_ECLOSED : put_entry(&call->metadata, key, value, count);
    call->has_head_metadata = true;
    return add_field(call, false, key, value, count);
}

int
skein_rpc_send_head(struct skein_rpc_call *call)
{
    OBJECT_CHECK(call);
    OWNER_CHECK(call->shard);
    if (call->channel)
        return -SKEIN_EINVALID;
    if (call->code != RPC_UNDECIDED)
        return -SKEIN_ECLOSED;
    if (call->head_sent)
        return 0;
    call->head_sent = true;
    int rc = skein_http_write(call->x, NULL, 0, call->deadline_ns);
    return rc < 0 ? rpc_end_on(call, rc) : 0;
}

int
skein_rpc_add_trailer(struct skein_rpc_call *call, const char *key, const void *value, size_t count)
{
    OBJECT_CHECK(call);
    OWNER_CHECK(call->shard);
    call->has_trailers = true;
    return call->channel ? -SKEIN_EINVALID : add_field(call, true, key, value, count);
}

/* Returns NULL if @text is malformed or memory has run out. The exchange's memory is freed only at
 * its end, so a stream that asks for a value with every message must not allocate each time. */
static const struct rpc_decoded *
decode_once(struct skein_rpc_call *call, const char *text)
{
    struct rpc_decoded *decoded = call->decoded;
    while (decoded && decoded->text != text)
        decoded = decoded->next;
    if (!decoded) {
        size_t length = strcspn(text, ", "); /* a proxy may have joined several values */
        decoded = skein_http_alloc(call->x, sizeof(*decoded) + length + 1);
        if (!decoded)
            return NULL;
        *decoded = (struct rpc_decoded){.next = call->decoded, .text = text};
        call->decoded = decoded;
        decoded->count = base64_decode(text, length, decoded->bytes, length);
        if (decoded->count >= 0)
            decoded->bytes[decoded->count] = '\0';
    }
    return decoded->count < 0 ? NULL : decoded;
}

const char *
skein_rpc_metadata(struct skein_rpc_call *call, const char *key, size_t *out_count)
{
    OBJECT_CHECK(call);
    OWNER_CHECK(call->shard);
    const char *text = call->x ? skein_http_header(call->x, key) : NULL;
    if (!text && call->x)
        text = skein_http_trailer(call->x, key);
    if (!text)
        return NULL;
    size_t count = strlen(text);
    if (is_binary(key)) {
        const struct rpc_decoded *decoded = decode_once(call, text);
        if (!decoded)
            return NULL;
        text = decoded->bytes;
        count = (size_t)decoded->count;
    }
    if (out_count)
        *out_count = count;
    return text;
}

const struct skein_rpc_method *
skein_rpc_call_method(const struct skein_rpc_call *call)
{
    OBJECT_CHECK(call);
    return call->method;
}

uint64_t
skein_rpc_deadline_ns(const struct skein_rpc_call *call)
{
    OBJECT_CHECK(call);
    return call->deadline_ns;
}

struct skein_http_exchange *
skein_rpc_exchange(const struct skein_rpc_call *call)
{
    OBJECT_CHECK(call);
    return call->x;
}

void
rpc_call_deinit(struct skein_rpc_call *call)
{
    rpc_release_message(call);
    http_buffer_deinit(&call->in, call->out.budget);
    http_buffer_deinit(&call->out.bytes, call->out.budget);
    http_buffer_deinit(&call->replay.sent, call->out.budget);
    wire_writer_deinit(&call->metadata);
    mem_free(call->text);
}

void
rpc_describe(const struct skein_rpc_call *call, struct skein_span *span, int code)
{
    if (call->method)
        trace_rename(span, call->method->path + 1);
    skein_span_set_text(span, "rpc.system", "grpc");
    skein_span_set_number(span, "rpc.grpc.status_code", code);
    if (code != SKEIN_RPC_OK && (call->channel || call->x->blame == HTTP_BLAME_SERVER))
        trace_fail(span, skein_rpc_code_name(code));
}

void
rpc_describe_span(struct skein_rpc_call *call, int code)
{
    if (call->x && call->x->span)
        rpc_describe(call, call->x->span, code);
}
