/* SPDX-License-Identifier: Apache-2.0 */
/* The cluster's tokens on gRPC calls. */
#include <errno.h>
#include <string.h>

#include "base/usage.h"
#include "http/server/server.h"
#include "node/token/http.h"
#include "rpc/call.h"

#define HEALTH_SERVICE "/grpc.health.v1.Health/"

static void
set_status(struct skein_rpc_call *call, int cause)
{
    if (cause == -EACCES)
        rpc_end(call, SKEIN_RPC_UNAUTHENTICATED, "the token has expired or was revoked");
    else
        rpc_end(call, SKEIN_RPC_UNAVAILABLE, "this node can no longer check tokens; ask another");
}

int
skein_token_rpc(struct skein_rpc_call *call, void *scope)
{
    OBJECT_CHECK(call);
    const struct skein_rpc_method *method = skein_rpc_call_method(call);
    struct skein_http_exchange *x = skein_rpc_exchange(call);
    struct token_request *request;
    if (strncmp(method->path, HEALTH_SERVICE, strlen(HEALTH_SERVICE)) == 0)
        return skein_rpc_next(call);
    int rc = token_request_admit(x, http_credentials_of(x, "Bearer"), &request);
    if (rc == -EACCES)
        return skein_rpc_fail(call, SKEIN_RPC_UNAUTHENTICATED,
                              "send a valid token in the metadata, as authorization: Bearer TOKEN");
    if (rc < 0)
        return rc;
    if (scope && !skein_token_allows(&request->token, scope, NULL, 0))
        return skein_rpc_fail(call, SKEIN_RPC_PERMISSION_DENIED, "the token lacks the scope %s",
                              (const char *)scope);
    request->set_status = set_status;
    request->call = call;
    if (method->server_streams || method->client_streams)
        request->grace_until_ns = 0;
    return skein_rpc_next(call);
}
