/* SPDX-License-Identifier: Apache-2.0 */
#include <errno.h>

#include "core/backend/socket/socket_call.h"
#include "core/backend/socket/socket_low_water.h"
#include "core/backend/socket/socket_unacked.h"
#include "sim/world/net/net_internal.h"

/* Whether the option belongs to a protocol of this socket. */
static bool
has_option(const struct sim_socket_options *options, int name)
{
    switch (name) {
    case SKEIN_SOCKET_NODELAY:
    case SKEIN_SOCKET_KEEPALIVE_IDLE_S:
    case SKEIN_SOCKET_KEEPALIVE_INTERVAL_S:
    case SKEIN_SOCKET_KEEPALIVE_COUNT:
    case SKEIN_SOCKET_FASTOPEN:
    case SKEIN_SOCKET_FASTOPEN_CONNECT:
    case SKEIN_SOCKET_QUICKACK:
    case SKEIN_SOCKET_USER_TIMEOUT_MS:
    case SKEIN_SOCKET_UNSENT_BYTES:
    case SKEIN_SOCKET_DEFER_ACCEPT_S:
    case SKEIN_SOCKET_RTT_US:
    case SKEIN_SOCKET_RETRANSMIT_COUNT:
        return !options->is_unix && options->is_stream;
    case SKEIN_SOCKET_GRO:
        return !options->is_unix && !options->is_stream;
    case SKEIN_SOCKET_V6ONLY:
        return !options->is_unix && !options->is_ipv4;
    case SKEIN_SOCKET_TOS:
    case SKEIN_SOCKET_HOP_LIMIT:
    case SKEIN_SOCKET_MULTICAST_HOPS:
    case SKEIN_SOCKET_MULTICAST_LOOP:
    case SKEIN_SOCKET_PACKET_INFO:
        return !options->is_unix;
    default:
        return true;
    }
}

static int
set(struct sim_socket_options *options, const struct backend_op *op)
{
    for (int i = 0; i < op->option_count; i++) {
        if (op->options[i].name == SOCKET_LOW_WATER_BYTES)
            continue; /* a receive may always return sooner */
        if (!socket_option_check(&op->options[i]))
            return -SKEIN_EINVALID;
        if (!has_option(options, (int)op->options[i].name))
            return options->is_unix ? -EOPNOTSUPP : -ENOPROTOOPT;
        options->values[op->options[i].name] = op->options[i].value;
    }
    return 0;
}

int
options_init(struct sim_socket_options *options, const struct backend_op *op, bool is_stream)
{
    *options =
        (struct sim_socket_options){.values = {
                                        [SKEIN_SOCKET_NODELAY] = is_stream,
                                        [SKEIN_SOCKET_KEEPALIVE_IDLE_S] = 7200,
                                        [SKEIN_SOCKET_KEEPALIVE_INTERVAL_S] = 75,
                                        [SKEIN_SOCKET_KEEPALIVE_COUNT] = 9,
                                        [SKEIN_SOCKET_RECV_BUFFER_BYTES] = 106496,
                                        [SKEIN_SOCKET_SEND_BUFFER_BYTES] = 106496,
                                        [SKEIN_SOCKET_LINGER_S] = -1,
                                        [SKEIN_SOCKET_REUSEADDR] = op->kind == BACKEND_LISTEN,
                                        [SKEIN_SOCKET_QUICKACK] = 1,
                                        [SKEIN_SOCKET_HOP_LIMIT] = 64,
                                        [SKEIN_SOCKET_MULTICAST_HOPS] = 1,
                                        [SKEIN_SOCKET_MULTICAST_LOOP] = 1,
                                    }};
    options->is_stream = is_stream;
    options->is_unix = op->unix_addr != NULL;
    options->is_ipv4 = net_is_ipv4(&op->addr);
    return set(options, op);
}

static struct sim_socket_options *
options_of(struct sim_op *sop)
{
    struct sim_backend *backend = &sop->host->backend;
    struct sim_handle *found;
    if ((found = sim_handle_get(backend, sop->op->handle, SIM_HANDLE_END)))
        return &found->end->options;
    if ((found = sim_handle_get(backend, sop->op->handle, SIM_HANDLE_LISTENER)))
        return &found->listener->options;
    if ((found = sim_handle_get(backend, sop->op->handle, SIM_HANDLE_DATAGRAM)))
        return &found->datagram->options;
    return NULL;
}

static int
get(const struct sim_socket_options *options, struct skein_socket_option *option)
{
    if ((unsigned)option->name >= SKEIN_SOCKET_OPTION_COUNT)
        return -SKEIN_EINVALID;
    if (!has_option(options, (int)option->name))
        return options->is_unix || options->is_ipv4 ? -EOPNOTSUPP : -ENOPROTOOPT;
    option->value = options->values[option->name];
    return 0;
}

static int
keep_refusals(struct sim_op *sop)
{
    struct sim_handle *found =
        sim_handle_get(&sop->host->backend, sop->op->handle, SIM_HANDLE_DATAGRAM);
    if (!found)
        return -EOPNOTSUPP;
    found->datagram->keeps_refusals = true;
    return 0;
}

/* A segment counts as acknowledged when it arrives. */
static int
get_unacked(struct sim_op *sop)
{
    const struct sim_handle *found =
        sim_handle_get(&sop->host->backend, sop->op->handle, SIM_HANDLE_END);
    if (!found || found->end->is_unix)
        return -EOPNOTSUPP;
    bool wants_acked = sop->op->options->name == SOCKET_ACKED_BYTES;
    sop->op->options->value =
        (int64_t)(wants_acked ? found->end->acked_bytes : found->end->out_bytes);
    return found->end->reset ? -ENOTCONN : 0;
}

static int
get_error(struct sim_op *sop)
{
    const struct sim_handle *found =
        sim_handle_get(&sop->host->backend, sop->op->handle, SIM_HANDLE_END);
    sop->op->options->value = found && found->end->reset ? ECONNRESET : 0;
    return 0;
}

void
options_submit(struct sim_op *sop)
{
    struct sim_socket_options *options = options_of(sop);
    int rc;
    if (!options)
        rc = net_misuse(&sop->host->backend, sop->op->handle, -ENOTSOCK);
    else if (sop->op->flags & BACKEND_REFUSALS)
        rc = keep_refusals(sop);
    else if (sop->op->kind == BACKEND_SET_OPTIONS)
        rc = set(options, sop->op);
    else if (sop->op->options->name == SOCKET_UNACKED_BYTES ||
             sop->op->options->name == SOCKET_ACKED_BYTES)
        rc = get_unacked(sop);
    else if (sop->op->options->name == SKEIN_SOCKET_ERROR)
        rc = get_error(sop);
    else
        rc = get(options, sop->op->options);
    sim_op_finish(sop, rc, CALL_NS);
}
