/* SPDX-License-Identifier: Apache-2.0 */
#ifndef NODE_LOADING_H
#define NODE_LOADING_H

#include "skein/fiber.h"
#include "skein/net.h"

/*
 * What a node says while it reads its data, once that has taken two seconds: in its log, to the
 * service manager, and on the ports that the service and the management API will take over
 * (docs/design/membership.md). A port that cannot be opened is left to them to report.
 */

struct node_settings;

struct node_loading {
    bool speaks_resp; /* the service sets it if --listen is a plaintext port for Redis clients */

    const struct node_settings *settings;
    struct skein_scope scope, clients;
    struct skein_waitq wake;
    struct skein_acceptor acceptor;
    struct skein_http_server *http;
    bool is_over, has_stalled;
    char text[224];
};

/* node_loading_begin - it reads the board of @settings. */
void node_loading_begin(struct node_loading *loading, const struct node_settings *settings);
/* node_loading_end - give the ports back. A second call does nothing. Suspends. */
void node_loading_end(struct node_loading *loading);

#endif
