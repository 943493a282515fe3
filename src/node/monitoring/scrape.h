/* SPDX-License-Identifier: Apache-2.0 */
#ifndef NODE_SCRAPE_H
#define NODE_SCRAPE_H

#include <stddef.h>
#include <stdint.h>

#include "skein/metrics.h"
#include "skein/socket.h"

/*
 * The metrics of a shard over HTTP, on a port of its own: GET and HEAD of /metrics.
 *
 *     listener fiber --accept--> at most NODE_SCRAPE_CONNS fibers: one request, one answer, closed
 *
 * The format is the one that ?format= names, else OpenMetrics when the Accept header asks for it,
 * else Prometheus' text. A request is at most NODE_SCRAPE_REQUEST_BYTES long and is read within
 * five seconds; a further connection waits, or takes the place of a stalled one. A snapshot is
 * taken and written a few series at a time with other fibers running between.
 */

#define NODE_SCRAPE_CONNS 8
#define NODE_SCRAPE_REQUEST_BYTES ((size_t)4096)

struct node_scrape;

/* node_scrape_open - begin to serve on @listen (port 0 picks a free one). @out_why: one line on
 * failure. **Returns** 0, or as net_listen and skein_spawn. **Runs on** a fiber, suspends. */
int node_scrape_open(struct node_scrape **out_scrape, const struct skein_addr *listen,
                     char out_why[512]) SKEIN_MUST_CHECK;
/* node_scrape_prepare_with - call @prepare, which may suspend, before each scrape. */
void node_scrape_prepare_with(struct node_scrape *scrape, void (*prepare)(void *arg), void *arg);
struct skein_addr node_scrape_addr(const struct node_scrape *scrape);
/* node_scrape_stop - end every connection, free. @scrape may be NULL. Suspends. */
void node_scrape_stop(struct node_scrape *scrape);

#endif
