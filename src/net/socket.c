/* SPDX-License-Identifier: Apache-2.0 */
#include "net/socket.h"

#include <errno.h>

#include "base/assert.h"
#include "base/options.h"
#include "base/usage.h"
#include "core/backoff.h"
#include "core/io/await.h"
#include "core/io/claim.h"
#include "skein/net.h"

#define PAUSE_NS_MIN UINT64_C(1000000)
#define PAUSE_NS_MAX UINT64_C(20000000)

static const struct skein_net_options no_options = SKEIN_NET_OPTIONS_INIT;

/* The op for @endpoint. @unix_addr: room for a copy, because an op may write there. */
static struct backend_op
op_for(enum backend_op_kind kind, const struct skein_endpoint *endpoint,
       const struct skein_net_options *options, struct skein_unix_addr *unix_addr)
{
    *unix_addr = endpoint->unix_addr;
    return (struct backend_op){
        .kind = kind,
        .addr = endpoint->addr,
        .unix_addr = endpoint->is_unix ? unix_addr : NULL,
        .options = (struct skein_socket_option *)(uintptr_t)options->options,
        .option_count = options->option_count,
        .flags = options->replace_stale ? BACKEND_REPLACE_STALE : 0,
        .backlog = options->backlog,
    };
}

int
skein_net_listen(const struct skein_endpoint *endpoint, const struct skein_net_options *options)
{
    OPTIONS_CHECK(net_options, options, NULL);
    return net_listen_with_mode(endpoint, options, 0);
}

int
net_listen_with_mode(const struct skein_endpoint *endpoint, const struct skein_net_options *options,
                     uint32_t mode)
{
    struct skein_unix_addr unix_addr;
    struct skein_net_options own = options ? *options : no_options;
    own.backlog = own.backlog ? own.backlog : no_options.backlog;
    options = &own;
    if (options->backlog < 0)
        return -SKEIN_EINVALID;
    struct backend_op op = op_for(BACKEND_LISTEN, endpoint, options, &unix_addr);
    op.mode = mode;
    return (int)await_op(&op, SKEIN_NEVER);
}

/* A Unix listener whose backlog is full answers -EAGAIN on some backends, and there is nothing that
 * could be waited for: ask again, ever more slowly. */
static int
connect_patiently(const struct backend_op *first, uint64_t deadline_ns)
{
    struct backoff backoff = backoff_of(PAUSE_NS_MIN, PAUSE_NS_MAX);
    for (;;) {
        struct backend_op op = *first;
        int rc = (int)await_op(&op, deadline_ns);
        if (rc != -EAGAIN)
            return rc;
        rc = skein_now_ns() < deadline_ns ? backoff_sleep(&backoff, deadline_ns) : -SKEIN_ETIMEDOUT;
        if (rc < 0)
            return rc;
    }
}

int
skein_net_connect(const struct skein_endpoint *endpoint, const struct skein_net_options *options,
                  uint64_t deadline_ns)
{
    OPTIONS_CHECK(net_options, options, NULL);
    struct skein_unix_addr unix_addr;
    struct backend_op op =
        op_for(BACKEND_CONNECT, endpoint, options ? options : &no_options, &unix_addr);
    if (descriptors_are_claimed())
        return -EMFILE;
    return endpoint->is_unix ? connect_patiently(&op, deadline_ns)
                             : (int)await_op(&op, deadline_ns);
}

int
skein_datagram_open(const struct skein_endpoint *local, const struct skein_endpoint *peer,
                    const struct skein_net_options *options)
{
    OPTIONS_CHECK(net_options, options, NULL);
    struct skein_unix_addr unix_addr;
    struct backend_op op =
        op_for(BACKEND_DATAGRAM, local, options ? options : &no_options, &unix_addr);
    op.peer = peer;
    if (peer && peer->is_unix != local->is_unix)
        return -SKEIN_EINVALID;
    return (int)await_op(&op, SKEIN_NEVER);
}

static int
name_of(enum backend_op_kind kind, int handle, struct skein_endpoint *out_endpoint)
{
    struct skein_endpoint found = {.is_unix = false};
    struct backend_op op = {.kind = kind, .handle = handle, .unix_addr = &found.unix_addr};
    int rc = (int)await_op(&op, SKEIN_NEVER);
    if (rc < 0)
        return rc;
    found.is_unix = rc == 1;
    found.addr = op.addr;
    *out_endpoint = found;
    return 0;
}

int
skein_net_local(int handle, struct skein_endpoint *out_endpoint)
{
    return name_of(BACKEND_LOCAL, handle, out_endpoint);
}

int
skein_net_peer(int handle, struct skein_endpoint *out_endpoint)
{
    return name_of(BACKEND_PEER, handle, out_endpoint);
}

int
skein_net_set(int handle, enum skein_socket_option_name name, int64_t value)
{
    struct skein_socket_option option = {.name = name, .value = value};
    struct backend_op op = {
        .kind = BACKEND_SET_OPTIONS, .handle = handle, .options = &option, .option_count = 1};
    return (int)await_op(&op, SKEIN_NEVER);
}

int
skein_net_get(int handle, enum skein_socket_option_name name, int64_t *out_value)
{
    struct skein_socket_option option = {.name = name};
    struct backend_op op = {
        .kind = BACKEND_GET_OPTION, .handle = handle, .options = &option, .option_count = 1};
    int rc = (int)await_op(&op, SKEIN_NEVER);
    if (rc == 0)
        *out_value = option.value;
    return rc;
}

int
skein_net_credentials(int handle, struct skein_credentials *out_credentials)
{
    struct backend_op op = {
        .kind = BACKEND_CREDENTIALS, .handle = handle, .credentials = out_credentials};
    return (int)await_op(&op, SKEIN_NEVER);
}

int
skein_net_wait(int handle, uint32_t what, uint64_t deadline_ns)
{
    USAGE_REQUIRE(what != 0, "`what` is 0; pass SKEIN_READABLE, SKEIN_WRITABLE or both");
    struct backend_op op = {.kind = BACKEND_POLL, .handle = handle, .flags = what};
    return (int)await_op(&op, deadline_ns);
}

static int
change_group(enum backend_op_kind kind, int handle, const struct skein_addr *group,
             uint32_t interface_index)
{
    struct backend_op op = {
        .kind = kind, .handle = handle, .addr = *group, .mode = interface_index};
    return (int)await_op(&op, SKEIN_NEVER);
}

int
skein_datagram_join(int handle, const struct skein_addr *group, uint32_t interface_index)
{
    return change_group(BACKEND_JOIN, handle, group, interface_index);
}

int
skein_datagram_leave(int handle, const struct skein_addr *group, uint32_t interface_index)
{
    return change_group(BACKEND_LEAVE, handle, group, interface_index);
}

/* Call, and wait for readiness as long as the call says -EAGAIN. A Unix socket is always ready to
 * send to others that are full: then time has to pass. What there was to receive another fiber may
 * have taken: that is waited for again. */
static int
transfer(enum backend_op_kind kind, uint32_t what, int handle, struct skein_datagram *messages,
         int message_count, uint64_t deadline_ns)
{
    struct backoff backoff = backoff_of(PAUSE_NS_MIN, PAUSE_NS_MAX);
    if (message_count < 1 || message_count > SKEIN_MESSAGES_MAX)
        return -SKEIN_EINVALID;
    bool sends = kind == BACKEND_SEND_MESSAGES;
    for (bool waited = false;; waited = sends && !waited) {
        struct backend_op op = {
            .kind = kind, .handle = handle, .messages = messages, .message_count = message_count};
        int rc = (int)await_op(&op, SKEIN_NEVER);
        if (rc != -EAGAIN)
            return rc;
        rc = waited ? skein_now_ns() < deadline_ns ? backoff_sleep(&backoff, deadline_ns)
                                                   : -SKEIN_ETIMEDOUT
                    : skein_net_wait(handle, what, deadline_ns);
        if (rc < 0)
            return rc;
    }
}

int
skein_datagram_send(int handle, struct skein_datagram *messages, int message_count,
                    uint64_t deadline_ns)
{
    return transfer(BACKEND_SEND_MESSAGES, SKEIN_WRITABLE, handle, messages, message_count,
                    deadline_ns);
}

int
skein_datagram_recv(int handle, struct skein_datagram *messages, int message_count,
                    uint64_t deadline_ns)
{
    return transfer(BACKEND_RECV_MESSAGES, SKEIN_READABLE, handle, messages, message_count,
                    deadline_ns);
}

int
net_datagram_try_recv(int handle, struct skein_datagram *messages, int message_count)
{
    struct backend_op op = {.kind = BACKEND_RECV_MESSAGES,
                            .handle = handle,
                            .messages = messages,
                            .message_count = message_count};
    return (int)await_op(&op, SKEIN_NEVER);
}

int
net_enlarge_send_buffer(int handle)
{
    struct backend_op op = {
        .kind = BACKEND_SET_OPTIONS, .handle = handle, .flags = BACKEND_LARGEST_SEND_BUFFER};
    return (int)await_op(&op, SKEIN_NEVER);
}

int
net_datagram_keep_refusals(int handle)
{
    struct backend_op op = {
        .kind = BACKEND_SET_OPTIONS, .handle = handle, .flags = BACKEND_REFUSALS};
    return (int)await_op(&op, SKEIN_NEVER);
}

int
net_datagram_take_refusal(int handle, struct skein_datagram *message)
{
    struct backend_op op = {.kind = BACKEND_RECV_MESSAGES,
                            .handle = handle,
                            .flags = BACKEND_REFUSALS,
                            .messages = message,
                            .message_count = 1};
    return (int)await_op(&op, SKEIN_NEVER);
}
