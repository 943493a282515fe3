/* SPDX-License-Identifier: Apache-2.0 */
#ifndef ETCD_PORT_PORT_H
#define ETCD_PORT_PORT_H

#include "etcd/api/call.h"
#include "skein/http.h"
#include "skein/tls.h"

/* The client port: one HTTP server on shard 0, for gRPC and for the JSON gateway. */

struct etcd_port;

/* etcd_port_open - @tls is NULL for plaintext. Returns the port's number or a negative code. */
int etcd_port_open(struct etcd_port **out_port, struct etcd_server *server, const char *listen,
                   const struct skein_tls_options *tls, char out_why[SKEIN_WHY_BYTES_MAX]);
/* etcd_port_close - let calls finish until @deadline_ns, and cancel the others. @port may be NULL.
 */
void etcd_port_close(struct etcd_port *port, uint64_t deadline_ns);

/* etcd_port_read_metadata - fill `x`, the credentials and `requires_leader` of @call from @x. They
 * point into @x and @identity. */
void etcd_port_read_metadata(struct etcd_call *call, struct skein_http_exchange *x,
                             struct skein_identity *identity);

/* etcd_gateway_serve - answer a request that is not gRPC, as a skein_http_handler does. */
int etcd_gateway_serve(struct skein_http_exchange *x, struct etcd_server *server);

/* ---- probes.c ---- */

/* etcd_probes_serve - answer /version, /metrics, /health, /livez and /readyz, as a
 * skein_http_handler does. They need no login. Any other path gives -SKEIN_ENOTFOUND. */
int etcd_probes_serve(struct skein_http_exchange *x, struct etcd_server *server);

#endif
