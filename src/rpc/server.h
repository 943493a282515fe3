/* SPDX-License-Identifier: Apache-2.0 */
#ifndef RPC_SERVER_H
#define RPC_SERVER_H

#include <stdatomic.h>

#include "rpc/protobuf.h"
#include "skein/rpc.h"

/* The table of services. All shards read it; only `stopped` changes while they do. */

struct rpc_route {
    const struct skein_rpc_method *method;
    skein_rpc_handler *handler;
    void *arg;
};

struct rpc_service {
    struct pb_bytes name; /* in the path of its first method; empty for the whole server */
    _Atomic bool stopped;
};

struct rpc_interceptor {
    int (*run)(struct skein_rpc_call *call, void *arg);
    void *arg;
};

struct skein_rpc_server {
    uint64_t magic; /* base/usage.h */
    struct skein_rpc_server_options options;
    struct rpc_route *routes; /* sorted by path */
    size_t route_count, route_capacity;
    struct rpc_service *services;
    size_t service_count, service_capacity;
    struct rpc_interceptor *interceptors;
    size_t interceptor_count, interceptor_capacity;
    struct pb_bytes *files; /* descriptors, for reflection */
    size_t file_count, file_capacity;
    struct wire_writer health_file;
};

/* rpc_route_find, rpc_service_find - NULL if there is none. */
const struct rpc_route *rpc_route_find(const struct skein_rpc_server *server, const char *path);
struct rpc_service *rpc_service_find(const struct skein_rpc_server *server, struct pb_bytes name);

/* rpc_health_add, rpc_reflection_add - add the standard service to a new server. */
void rpc_health_add(struct skein_rpc_server *server);
void rpc_reflection_add(struct skein_rpc_server *server);

/* rpc_reflection_answer - the response to one request. Returns false if that is malformed. */
bool rpc_reflection_answer(const struct skein_rpc_server *server, struct pb_bytes request,
                           struct wire_writer *out);

#endif
