/* SPDX-License-Identifier: Apache-2.0 */
#ifndef NODE_TOKEN_HTTP_H
#define NODE_TOKEN_HTTP_H

#include "http/warrant.h"
#include "node/token/cache.h"
#include "skein/timer.h"

/* A request that was admitted with a token. It is a value of its exchange, and not on the stack,
 * because a C++ exception may pass through the middleware. It is freed when both the request
 * and its WebSocket, if any, have ended. */
struct token_request {
    struct token_holder holder;
    struct skein_token token;
    struct http_warrant warrant;
    struct skein_http_exchange *x; /* NULL once the request has ended */
    struct skein_fiber *handler;
    uint64_t grace_until_ns; /* until then it may finish, unless its response has begun */
    struct skein_timer grace;
    int cause; /* why the token has ended */
    /* For gRPC: sets the call's status, which then takes the place of aborting the exchange. */
    void (*set_status)(struct skein_rpc_call *call, int cause);
    struct skein_rpc_call *call;
};

/* token_request_admit - check @text, unless @x was admitted before. **Returns** as token_admit. */
int token_request_admit(struct skein_http_exchange *x, const char *text,
                        struct token_request **out_request) SKEIN_MUST_CHECK;

#endif
