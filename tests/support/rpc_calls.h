/* SPDX-License-Identifier: Apache-2.0 */
#ifndef TESTS_SUPPORT_RPC_CALLS_H
#define TESTS_SUPPORT_RPC_CALLS_H

#include "base/assert.h"
#include "skein/rpc.h"

/* status_after - the status code of @call, which must agree with the result @rc of
 * skein_rpc_request or skein_rpc_wait. */
static inline int
status_after(const struct skein_rpc_call *call, int rc)
{
    skein_assert(rc == skein_rpc_code_error(skein_rpc_status(call)));
    return skein_rpc_status(call);
}

static inline int
request_status(struct skein_rpc_call *call, const void *request, void **out_response)
{
    return status_after(call, skein_rpc_request(call, request, out_response));
}

static inline int
wait_status(struct skein_rpc_call *call)
{
    return status_after(call, skein_rpc_wait(call));
}

#endif
