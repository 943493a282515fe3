/* SPDX-License-Identifier: Apache-2.0 */
#ifndef SKEIN_UNSTABLE_RPC_H
#define SKEIN_UNSTABLE_RPC_H

#include "skein/rpc.h"

#ifdef __cplusplus
extern "C" {
#endif

/* Calls of gRPC for skein-etcd. Any release may change or remove them. */

/*
 * skein_rpc_send_piece - in a handler, send @count bytes of a message that is already encoded, so
 * that a large one is never in memory as a whole. Exactly @remaining_bytes more must follow in
 * further calls. It waits while the peer is slow, and does not compress. If the handler returns in
 * the middle of a message, the stream is reset.
 * **Returns** as skein_rpc_send; -SKEIN_EINVALID on a client, or if the lengths contradict the last
 * call; -SKEIN_ETOOBIG for a message of 4 GiB or more.
 */
int skein_rpc_send_piece(struct skein_rpc_call *call, const void *data, size_t count,
                         size_t remaining_bytes) SKEIN_MUST_CHECK;

/* skein_rpc_measure - run @serve(@arg), and count it in the grpc_server_* metrics as a call of
 * @method. This is for a gateway that offers the method over another protocol; skein_rpc_dispatch
 * counts its calls itself. **Returns** the status code that @serve returns. */
int skein_rpc_measure(const struct skein_rpc_method *method, int (*serve)(void *arg), void *arg);

#ifdef __cplusplus
}
#endif

#endif
