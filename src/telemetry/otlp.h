/* SPDX-License-Identifier: Apache-2.0 */
#ifndef TELEMETRY_OTLP_H
#define TELEMETRY_OTLP_H

#include "base/wire.h"
#include "skein/fiber.h"
#include "skein/http_client.h"
#include "skein/telemetry.h"
#include "skein/tls.h"

/*
 * The OTLP exporter.
 *
 *   otlp_env.c   the OTEL_* variables    otlp_encode.c   protobuf    otlp_send.c   HTTP and gRPC
 *   otlp_pause.c the pause that a collector asks for
 */

#define OTLP_PAIRS_MAX 64

/* A list of names and values, which owns its strings. Zeroed is empty. */
struct otlp_pairs {
    struct skein_http_field list[OTLP_PAIRS_MAX];
    size_t count;
};

/* Where one signal is sent. Zeroed is closed. */
struct otlp_target {
    char url[2048];
    bool is_grpc, compresses;
    uint64_t timeout_ns; /* of one export, with its retries */
    struct otlp_pairs headers;
    struct skein_http_client *client;
    uint64_t resume_ns;         /* the collector has asked for a pause until then */
    uint64_t retry_ns;          /* the end of our own backoff after a failure */
    struct skein_waitq hurried; /* woken when that backoff is cut short */
    int logged_status;          /* the last refusal that was logged */
    bool is_rejecting;          /* the last accepted export was accepted only in part */
};

/* otlp_target_connect - prepare the client, once the other members are set. @tls is for https. */
int otlp_target_connect(struct otlp_target *target,
                        const struct skein_tls_options *tls) SKEIN_MUST_CHECK;

/* otlp_target_hurry - end the current backoff, but not a pause that the collector has asked for.
 * @target may be closed. */
void otlp_target_hurry(struct otlp_target *target);

/* otlp_asked_pause - whether the response says when to try again: with Retry-After, or with gRPC's
 * RetryInfo. The pause is at most an hour. */
bool otlp_asked_pause(const struct skein_http_exchange *x, uint64_t *out_pause_ns);

/* otlp_rejected_count - how many items a successful @response rejects, and the reason. */
uint64_t otlp_rejected_count(const void *response, size_t bytes, char *out_why, size_t why_bytes);

/*
 * otlp_send - send one request, and retry it while the collector is unreachable or overloaded.
 * **Returns** 0; -SKEIN_EREFUSED if the collector rejects it; otherwise the last error.
 */
int otlp_send(struct otlp_target *target, const struct wire_writer *message,
              uint64_t deadline_ns) SKEIN_MUST_CHECK;

typedef int otlp_send_fn(void *owner, const struct wire_writer *message);
/*
 * otlp_encode_spans, otlp_encode_metrics - pass @spans or @snapshot to @send, as export requests of
 * less than 1 MiB. They yield now and then, and stop at the first error other than -SKEIN_EREFUSED.
 * **Returns** 0, or the last error of @send.
 */
int otlp_encode_spans(const struct otlp_pairs *resource, const struct skein_span_data *const *spans,
                      size_t count, otlp_send_fn *send, void *owner) SKEIN_MUST_CHECK;
int otlp_encode_metrics(const struct otlp_pairs *resource, const struct skein_snapshot *snapshot,
                        uint64_t start_wall_ns, otlp_send_fn *send, void *owner) SKEIN_MUST_CHECK;

#endif
