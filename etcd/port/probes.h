/* SPDX-License-Identifier: Apache-2.0 */
#ifndef ETCD_PORT_PROBES_H
#define ETCD_PORT_PROBES_H

#include "etcd/port/port.h"

/* etcd_probes_serve - answer /version, /metrics, /health, /livez and /readyz, as a
 * skein_http_handler does. They need no login. Any other path gives -SKEIN_ENOTFOUND. */
int etcd_probes_serve(struct skein_http_exchange *x, struct etcd_server *server);

#endif
