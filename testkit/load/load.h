/* SPDX-License-Identifier: Apache-2.0 */
#ifndef TESTKIT_LOAD_H
#define TESTKIT_LOAD_H

#include "skein/dns.h"
#include "skein/http_client.h"
#include "skein/metrics.h"
#include "skein/test/load.h"
#include "testkit/why.h"

/* ---- histogram.c ---- */

struct skein_load_histogram {
    struct skein_histogram *latencies;
};

/* load_histogram_open - a histogram of up to 13 days, whose values are less than 1 % too high. */
struct skein_histogram *load_histogram_open(void);
/* load_histogram_summarize - fill in the latencies of @stats. */
void load_histogram_summarize(const struct skein_histogram *histogram,
                              struct skein_load_stats *stats);

/* ---- shape.c; times count from the start of the run ---- */

/* load_due_ns - when request number @index of an open loop is due. */
uint64_t load_due_ns(const struct skein_load_options *options, uint64_t index);
/* load_busy_ns - the first time from @now_ns at which connection number @index of a closed loop may
 * send. */
uint64_t load_busy_ns(const struct skein_load_options *options, uint32_t index, uint64_t now_ns);

/* ---- target_*.c; each is like skein_load_target_open ---- */

typedef int load_open_fn(struct skein_load_target **out_target,
                         const struct skein_load_request *request, char out_why[WHY_BYTES]);
load_open_fn load_open_resp, load_open_http, load_open_rpc, load_open_msg;

/* load_open_dns - one resolver for all connections of a target. */
int load_open_dns(struct skein_dns **out_dns, char out_why[WHY_BYTES]);

#define LOAD_HEADER_COUNT_MAX 64
/* For gRPC and messaging. The libraries' smaller defaults would count good replies as errors. */
#define LOAD_MESSAGE_BYTES_MAX ((size_t)1 << 30)

/* load_http_options - for a client that neither retries nor follows redirects. */
struct skein_http_client_options load_http_options(struct skein_dns *dns);

/* load_headers_split - split the request's headers into @out_fields, with names in lower case.
 * Returns 0 or -SKEIN_EINVALID. Call load_headers_free in either case. */
int load_headers_split(const struct skein_load_request *request,
                       struct skein_http_field out_fields[LOAD_HEADER_COUNT_MAX],
                       char out_why[WHY_BYTES]);
void load_headers_free(struct skein_http_field fields[LOAD_HEADER_COUNT_MAX]);

#endif
