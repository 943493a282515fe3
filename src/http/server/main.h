/* SPDX-License-Identifier: Apache-2.0 */
#ifndef HTTP_SERVER_MAIN_H
#define HTTP_SERVER_MAIN_H

#include "skein/http_main.h"
#include "skein/service.h"

/* ---- main.c ---- */

/* http_main_service - skein_http_main_with. Telemetry is a higher layer, so it comes as a sharded
 * service, which gets the server's name and outlives the hooks. @telemetry may be NULL. */
int http_main_service(const struct skein_http_main_options *options,
                      const struct skein_service_ops *telemetry);

/* ---- hooks.c ---- */

/* http_hooks_start - run the start hooks. Stopping *@out_service runs the stop hooks. */
int http_hooks_start(struct skein_service **out_service,
                     const struct skein_http_main_options *options,
                     char out_why[SKEIN_WHY_BYTES_MAX]) SKEIN_MUST_CHECK;
/* http_hooks_health - this shard's checks, or NULL in a program with its own runtime. */
struct skein_health *http_hooks_health(void);

/* ---- probes.c ---- */

/* http_reply_checks - answer with the result of every check, as JSON for the dashboard. */
int http_reply_checks(struct skein_http_exchange *x, const struct skein_health *health);

#endif
