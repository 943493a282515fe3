/* SPDX-License-Identifier: Apache-2.0 */
/* One OTLP request over HTTP or gRPC, with the retries that the specification asks for. */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/units.h"
#include "compress/flate.h"
#include "core/backoff.h"
#include "core/why.h"
#include "http/exchange.h"
#include "skein/fiber.h"
#include "skein/log.h"
#include "skein/shard.h"
#include "telemetry/otlp.h"

#define BACKOFF_NS_MIN (SECOND_NS / 2)
#define BACKOFF_NS_MAX (16 * SECOND_NS)
#define RESPONSE_BYTES_MAX (64u << 10)
#define GRPC_PREFIX_BYTES 5

int
otlp_target_connect(struct otlp_target *target, const struct skein_tls_options *tls)
{
    struct skein_http_client_options options = SKEIN_HTTP_CLIENT_OPTIONS_INIT;
    options.protocol = target->is_grpc ? SKEIN_HTTP_2 : SKEIN_HTTP_AUTO;
    options.tls = tls;
    options.redirect_count_max = 0; /* the headers often hold an API key */
    options.body_bytes_max = RESPONSE_BYTES_MAX;
    skein_waitq_init(&target->hurried);
    return skein_http_client_open_why(&target->client, &options, NULL);
}

void
otlp_target_hurry(struct otlp_target *target)
{
    target->retry_ns = 0;
    if (target->client)
        skein_wake_all(&target->hurried);
}

/* Append @message in gzip format, a piece per turn. Returns false if that cannot be done. */
static bool
put_gzip(struct wire_writer *out, const struct wire_writer *message)
{
    const size_t piece_bytes = 16 << 10;
    struct flate z;
    if (!http_has_gzip ||
        flate_encoder_init(&z, FLATE_GZIP, FLATE_FASTEST, FLATE_WINDOW_BITS_MAX) < 0)
        return false;
    z.in = message->data;
    int rc = 0;
    for (size_t left = message->count; rc == 0; skein_yield()) {
        size_t given = left < piece_bytes ? left : piece_bytes;
        z.in_bytes = given;
        z.out = wire_put_space(out, piece_bytes);
        z.out_bytes = piece_bytes;
        rc = flate_step(&z, given == left ? FLATE_FINISH : FLATE_MORE);
        left -= given - z.in_bytes;
        out->count -= z.out_bytes;
    }
    flate_deinit(&z);
    return rc == FLATE_END;
}

/* Returns whether the body is compressed. */
static bool
put_body(const struct otlp_target *target, const struct wire_writer *message,
         struct wire_writer *body)
{
    size_t prefix_bytes = target->is_grpc ? GRPC_PREFIX_BYTES : 0;
    (void)wire_put_space(body, GRPC_PREFIX_BYTES);
    body->count = prefix_bytes;
    bool compressed = target->compresses && put_gzip(body, message);
    if (!compressed) {
        body->count = prefix_bytes;
        wire_put_raw(body, message->data, message->count);
    }
    if (target->is_grpc) {
        body->data[0] = compressed;
        wire_store(body->data + 1, __builtin_bswap32((uint32_t)(body->count - prefix_bytes)), 4);
    }
    return compressed;
}

/* Gives the collector's status to the log line about a failed export. Returns @rc. */
static int
explain(int rc, const char *kind, int status)
{
    char why[64];
    snprintf(why, sizeof(why), "the collector answered with %s %d", kind, status);
    return why_report(rc, why);
}

static int
refuse(struct otlp_target *target, const char *kind, int status)
{
    if (target->logged_status != status)
        skein_log(SKEIN_LOG_WARN, "telemetry", "the collector refuses an export",
                  "%s=%d fix=\"check the endpoint, protocol and headers in OTEL_EXPORTER_OTLP_*\"",
                  kind, status);
    target->logged_status = status;
    return explain(-SKEIN_EREFUSED, kind, status);
}

/* Returns 0, -SKEIN_EREFUSED, or -SKEIN_EBUSY if a retry may succeed. */
static int
judge(struct otlp_target *target, struct skein_http_exchange *x, bool names_pause)
{
    /* CANCELLED, DEADLINE_EXCEEDED, ABORTED, OUT_OF_RANGE, UNAVAILABLE and DATA_LOSS. */
    unsigned retryable_codes = 1 << 1 | 1 << 4 | 1 << 10 | 1 << 11 | 1 << 14 | 1 << 15;
    /* RESOURCE_EXHAUSTED may also mean that the message is too large. */
    retryable_codes |= names_pause ? 1 << 8 : 0;
    int status = skein_http_status(x);
    if (status == 429 || (status >= 502 && status <= 504))
        return explain(-SKEIN_EBUSY, "http_status", status);
    if (status / 100 != 2)
        return refuse(target, "http_status", status);
    if (!target->is_grpc)
        return 0;
    const char *text = skein_http_trailer(x, "grpc-status");
    text = text ? text : skein_http_header(x, "grpc-status");
    long code = text ? strtol(text, NULL, 10) : 2;
    if (code > 0 && code < 16 && (retryable_codes >> code & 1))
        return explain(-SKEIN_EBUSY, "grpc_status", (int)code);
    return code == 0 ? 0 : refuse(target, "grpc_status", (int)code);
}

/* Logs the first of a series of exports that are rejected in part, which must not be retried. */
static void
note_rejections(struct otlp_target *target, const char *response, size_t bytes)
{
    char why[256];
    size_t prefix_bytes = target->is_grpc ? http_min(bytes, GRPC_PREFIX_BYTES) : 0;
    uint64_t count =
        otlp_rejected_count(response + prefix_bytes, bytes - prefix_bytes, why, sizeof(why));
    if (count > 0 && !target->is_rejecting)
        skein_log(SKEIN_LOG_WARN, "telemetry", "the collector rejects a part of an export",
                  "count=%" PRIu64 " why=\"%s\"", count, why);
    target->is_rejecting = count > 0;
}

/* gRPC allows eight digits, which in milliseconds are more than a day. */
static void
format_timeout(char out[16], uint64_t deadline_ns)
{
    uint64_t now_ns = skein_now_ns();
    uint64_t left_ms = deadline_ns > now_ns ? (deadline_ns - now_ns) / MS_NS : 0;
    snprintf(out, 16, "%um", (unsigned)http_min(left_ms + 1, 99999999));
}

/* A pause that the collector asks for also holds for later batches. */
static int
attempt(struct otlp_target *target, const struct skein_http_request *request, uint64_t deadline_ns)
{
    struct skein_http_exchange *x;
    const char *response;
    size_t bytes;
    char why[SKEIN_WHY_BYTES_MAX] = "";
    struct skein_http_request explained = *request;
    explained.out_why = why;
    int rc = skein_http_fetch(target->client, &explained, &x, deadline_ns);
    if (rc < 0)
        return why[0] ? why_report(rc, why) : rc;
    /* Over HTTP the status decides, and the body is read only to keep the connection. */
    rc = skein_http_body(x, &response, &bytes, deadline_ns);
    bool has_body = rc == 0;
    uint64_t pause_ns;
    bool names_pause = otlp_asked_pause(x, &pause_ns);
    if (rc == 0 || !target->is_grpc)
        rc = judge(target, x, names_pause);
    if (rc == 0 && has_body)
        note_rejections(target, response, bytes);
    if (rc == -SKEIN_EBUSY && names_pause)
        target->resume_ns = skein_deadline_in(pause_ns);
    skein_http_close(x);
    return rc;
}

/* Waits out the backoff and the collector's pause. Returns false if the export must end instead. */
static bool
await_turn(struct otlp_target *target, uint64_t deadline_ns)
{
    for (;;) {
        uint64_t turn_ns =
            target->resume_ns > target->retry_ns ? target->resume_ns : target->retry_ns;
        if (turn_ns <= skein_now_ns())
            return true;
        int rc = skein_wait(&target->hurried, turn_ns < deadline_ns ? turn_ns : deadline_ns);
        if (rc < 0)
            return rc == -SKEIN_ETIMEDOUT && turn_ns < deadline_ns;
    }
}

int
otlp_send(struct otlp_target *target, const struct wire_writer *message, uint64_t deadline_ns)
{
    struct skein_http_field headers[OTLP_PAIRS_MAX + 4];
    char timeout[16];
    struct wire_writer body = {0};
    size_t count = target->headers.count;
    memcpy(headers, target->headers.list, count * sizeof(headers[0]));
    headers[count++] = (struct skein_http_field){
        "content-type", target->is_grpc ? "application/grpc" : "application/x-protobuf"};
    if (target->is_grpc) {
        headers[count++] = (struct skein_http_field){"te", "trailers"};
        headers[count++] = (struct skein_http_field){"grpc-timeout", timeout};
    }
    if (put_body(target, message, &body))
        headers[count++] = (struct skein_http_field){
            target->is_grpc ? "grpc-encoding" : "content-encoding", "gzip"};
    const struct skein_http_request request = {.method = "POST",
                                               .url = target->url,
                                               .headers = headers,
                                               .header_count = count,
                                               .body = body.data,
                                               .body_bytes = body.count};
    uint64_t own_ns = skein_deadline_in(target->timeout_ns);
    deadline_ns = own_ns < deadline_ns ? own_ns : deadline_ns;
    int rc = -SKEIN_EBUSY;
    struct backoff backoff = backoff_of(BACKOFF_NS_MIN, BACKOFF_NS_MAX);
    while (await_turn(target, deadline_ns)) {
        format_timeout(timeout, deadline_ns);
        rc = attempt(target, &request, deadline_ns);
        if (rc == 0 || rc == -SKEIN_EREFUSED || rc == -SKEIN_EINVALID || rc == -SKEIN_ECANCELED)
            break;
        target->retry_ns = skein_deadline_in(backoff_jitter(backoff_next(&backoff)));
    }
    if (rc == 0)
        target->logged_status = 0;
    wire_writer_deinit(&body);
    return rc;
}
