/* SPDX-License-Identifier: Apache-2.0 */
#ifndef SKEIN_TEST_LOAD_H
#define SKEIN_TEST_LOAD_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <sys/types.h>

#include "skein/error.h"

#ifdef __cplusplus
extern "C" {
#endif

/*
 * Load generation with latency percentiles. `skein bench` is this header as a command.
 *
 *     struct skein_load_request request = {.url = "http://127.0.0.1:8080/health"};
 *     struct skein_load_options options = {.rate = 5000};
 *     rc = skein_load_target_open(&target, &request, why);
 *     rc = skein_load_run(target, &options, &result, why);
 *     skein_load_write_text(&result, stdout);
 *     skein_load_result_deinit(&result);
 *     skein_load_target_close(target);
 *
 * In a closed loop each connection sends its next request when the last one was answered. That
 * finds the highest rate, but it hides stalls, because a stalled server is sent nothing
 * (coordinated omission). In an open loop requests are due at fixed times, and latency counts from
 * the due time, including any wait for a free connection. Due times are multiples of 100 us.
 *
 * Opening, running and closing happen in a fiber and suspend.
 */

/* ---- targets ---- */

/* What is being loaded. For a protocol of your own, embed this struct and fill it in. Each
 * connection is used by one fiber with a large stack. */
struct skein_load_target {
    const char *name; /* for reports */
    /* Returns 0 or a negative code. Like `call`, it may explain a failure in @out_why. */
    int (*connect)(struct skein_load_target *target, void **out_connection, uint64_t deadline_ns,
                   char out_why[SKEIN_WHY_BYTES_MAX]);
    /* Sends batch_count requests and waits for their replies. Returns how many of those were
     * errors, or a negative code, after which the connection is replaced. */
    int (*call)(void *connection, uint64_t deadline_ns, char out_why[SKEIN_WHY_BYTES_MAX]);
    void (*disconnect)(void *connection);
    void (*close)(struct skein_load_target *target); /* may be NULL */
    uint32_t batch_count;                            /* 0 means 1 */
    uint64_t reserved[4];
};

/*
 * A request to one of the built-in targets, which the URL selects:
 *
 *     redis://[[USER]:PASSWORD@]HOST[:PORT]    a RESP command
 *     rediss://...                             the same over TLS
 *     http://... and https://...               an HTTP request; a status from 400 is an error
 *     grpc://HOST:PORT/package.Service/Method  a unary call whose message is the body
 *     grpcs://...                              the same over TLS
 *     tcp://HOST:PORT and ipc://PATH           a messaging request to a REP socket
 *
 * Everything is borrowed until the target is closed, and zero selects each default.
 */
struct skein_load_request {
    const char *url;
    /* RESP: the command, PING by default. In its words, {key} becomes a random number of 12 digits
     * below key_count (100,000), and {body} becomes the body. {random-body} becomes as many
     * random bytes, new ones for each command. The word {then} separates several commands, which
     * count as one request. */
    const char *const *words;
    size_t word_count;
    uint64_t key_count;
    uint32_t pipeline_count; /* RESP: commands sent at once; 1 */
    const void *body;
    size_t body_bytes;
    const char *method;         /* HTTP: GET, or POST with a body */
    const char *const *headers; /* HTTP headers or gRPC metadata, each as "name: value" */
    size_t header_count;
    bool http2;          /* HTTP: speak HTTP/2 */
    const char *ca_file; /* https, grpcs: trust these authorities instead of the system's */
    const char *dialect; /* messaging: "msg", "sp" (nng) or "zmtp" (ZeroMQ) */
    uint64_t reserved[8];
};

/*
 * skein_load_target_open - prepare a built-in target. No connection is made yet.
 * **Returns** 0; -SKEIN_EINVALID for a malformed URL or a field that its protocol does not have;
 * -EOPNOTSUPP if the protocol was left out of this build. @out_why explains either.
 */
int skein_load_target_open(struct skein_load_target **out_target,
                           const struct skein_load_request *request,
                           char out_why[SKEIN_WHY_BYTES_MAX]) SKEIN_MUST_CHECK;

/* skein_load_target_close - call the target's `close`. @target may be NULL. */
void skein_load_target_close(struct skein_load_target *target);

/* ---- running ---- */

/* How the load varies: the rate of an open loop, or the busy connections of a closed one. */
enum skein_load_shape {
    SKEIN_LOAD_CONSTANT,
    SKEIN_LOAD_RAMP, /* rises evenly from the low level to the full load */
    SKEIN_LOAD_SPIKE /* the full load in the middle fifth, and the low level around it */
};

/* The results of one interval or of the whole run. Percentiles are within 1 %, and include failed
 * requests. */
struct skein_load_stats {
    uint64_t begin_ns, end_ns; /* since the start of the run */
    uint64_t ok_count, error_count;
    uint64_t mean_ns, p50_ns, p90_ns, p99_ns, p999_ns, max_ns;
    uint64_t own_cpu_ns;    /* of this process */
    uint64_t target_cpu_ns; /* of the processes in `pids` */
    uint64_t target_bytes;  /* their resident memory; for the run, its peak */
    uint64_t reserved[8];
};

/* Zero selects the default of every field. */
struct skein_load_options {
    uint64_t duration_ns;      /* 10 s; at most a week */
    uint32_t connection_count; /* 50; at most 10,000 */
    uint64_t rate;             /* requests a second, at most 100 million; 0: a closed loop */
    enum skein_load_shape shape;
    uint32_t low_percent; /* the low level, of the full load; 10 */
    /* The timeout of a request; 5 s. In an open loop, a request that has waited this long unsent
     * fails too. */
    uint64_t timeout_ns;
    uint64_t interval_ns; /* 1 s, or a twentieth of a shorter run, or 1/3600 of a longer one */
    const pid_t *pids;    /* local processes whose CPU time and memory are measured */
    size_t pid_count;
    void (*on_interval)(void *arg, const struct skein_load_stats *interval);
    void *arg;
    uint64_t reserved[8];
};

#define SKEIN_LOAD_OPTIONS_INIT                                                   \
    {                                                                             \
        0, 0, 0, SKEIN_LOAD_CONSTANT, 0, 0, 0, NULL, 0, NULL, NULL, SKEIN_ZEROED, \
    }

struct skein_load_result {
    char *name;                        /* of the target */
    struct skein_load_options options; /* with the defaults filled in */
    struct skein_load_stats total;
    struct skein_load_stats *intervals;
    size_t interval_count;
    char first_error[256]; /* empty without errors */
    struct skein_load_histogram *histogram;
    uint64_t reserved[4];
};

/*
 * skein_load_run - open all connections, then generate load. Cancelling the fiber ends the run
 * early, with a result. @options may be NULL. Free @out_result with skein_load_result_deinit.
 * **Returns** 0, also if requests failed; -SKEIN_EINVALID if an option is out of range; -ESRCH for
 * an unknown pid; the error of a first connection. @out_why explains each.
 */
int skein_load_run(struct skein_load_target *target, const struct skein_load_options *options,
                   struct skein_load_result *out_result,
                   char out_why[SKEIN_WHY_BYTES_MAX]) SKEIN_MUST_CHECK;

/* skein_load_result_deinit - free a result. */
void skein_load_result_deinit(struct skein_load_result *result);

/* skein_load_percentile_ns - get the latency that @percent of all requests did not exceed. */
uint64_t skein_load_percentile_ns(const struct skein_load_result *result, double percent);

/* skein_load_write_text, skein_load_write_json, skein_load_write_html - write a summary, the result
 * with every interval, or a self-contained page with plots. Check ferror afterwards. */
void skein_load_write_text(const struct skein_load_result *result, FILE *file);
void skein_load_write_json(const struct skein_load_result *result, FILE *file);
void skein_load_write_html(const struct skein_load_result *result, FILE *file);

#ifdef __cplusplus
}
#endif

#endif
