/* SPDX-License-Identifier: Apache-2.0 */
/* tcp://, ipc:// and their variants, over the kernel's stream sockets. */
#include <ctype.h>
#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/mem.h"
#include "core/backoff.h"
#include "msg/socket.h"
#include "msg/transport/fork.h"
#include "msg/transport/ip.h"
#include "net/listen.h"
#include "net/socket.h"
#include "skein/file.h"

#define BACKLOG 4096
#define UNSENT_BYTES_MAX (512 << 10)
#define KEEPALIVE_S_MIN 5
#define KEEPALIVE_S_MAX 7200

struct listener {
    int handle;
    struct skein_endpoint local;
    struct msg_fork_entry fork_entry;
    /* Distinguishes the socket file from a later file at that path; 0 if unknown. */
    uint64_t file_made_ns;
};

static bool
has_file(const struct skein_endpoint *local)
{
    return local->is_unix && local->unix_addr.path[0] != '@';
}

/* The creation time of a socket file. Its modification time serves as that, because traffic does
 * not change it. */
static uint64_t
file_made_ns(const struct skein_endpoint *local)
{
    struct skein_stat stat;
    return has_file(local) && skein_file_stat(local->unix_addr.path, &stat) == 0 ? stat.modified_ns
                                                                                 : 0;
}

static struct skein_net_options
net_options_of(const struct skein_msg_place *place)
{
    struct skein_net_options defaults = {.backlog = BACKLOG, .replace_stale = true};
    struct skein_net_options options =
        place->options ? *(const struct skein_net_options *)place->options : defaults;
    if (options.backlog <= 0)
        options.backlog = BACKLOG;
    return options;
}

/* Enables TCP keepalives, to detect the death of peers that send no heartbeats. It changes nothing
 * if the user has already enabled them. The probes start early, so that peer/watch.c soon sees them
 * go unanswered. */
static void
keep_alive(const struct skein_msg_socket *socket, int handle)
{
    int64_t on = 0;
    if (socket->options.heartbeat_ns == SKEIN_NEVER ||
        skein_net_get(handle, SKEIN_SOCKET_KEEPALIVE, &on) < 0 || on)
        return;
    uint64_t period_s = socket->options.heartbeat_ns / SECOND_NS;
    period_s = period_s < KEEPALIVE_S_MIN ? KEEPALIVE_S_MIN : msg_min(period_s, KEEPALIVE_S_MAX);
    const struct skein_socket_option options[] = {
        {SKEIN_SOCKET_KEEPALIVE_IDLE_S, (int64_t)period_s},
        {SKEIN_SOCKET_KEEPALIVE_INTERVAL_S, (int64_t)period_s},
        {SKEIN_SOCKET_KEEPALIVE_COUNT, 5},
        {SKEIN_SOCKET_KEEPALIVE, 1}};
    for (size_t i = 0; i < BASE_COUNT_OF(options); i++)
        if (skein_net_set(handle, options[i].name, options[i].value) < 0)
            return;
}

/* Limits the unsent data in the kernel, unless the user has set a limit. With more, the data leaves
 * the processor's cache before it is sent. */
static void
limit_unsent(int handle)
{
    int64_t bytes = 0;
    if (skein_net_get(handle, SKEIN_SOCKET_UNSENT_BYTES, &bytes) == 0 && bytes == 0)
        (void)!skein_net_set(handle, SKEIN_SOCKET_UNSENT_BYTES, UNSENT_BYTES_MAX);
}

/* ---- listening ---- */

static int
open_listener(const struct skein_msg_place *place, struct skein_endpoint local, void **out_listener)
{
    struct skein_net_options options = net_options_of(place);
    uint32_t mode = local.is_unix && place->socket ? place->socket->settings.ipc_mode : 0;
    int handle = net_listen_with_mode(&local, &options, mode);
    /* Retry for a while, because a killed process releases its address a moment after it is gone
     * (see net_listen). The pauses grow, because a living ipc:// listener sees each attempt as a
     * connection. */
    struct backoff backoff = backoff_of(NET_LISTEN_PATIENCE_NS / 32, NET_LISTEN_PATIENCE_NS);
    while (handle == -EADDRINUSE && backoff.pause_ns < backoff.max_ns)
        if ((handle = backoff_sleep(&backoff, SKEIN_NEVER)) == 0)
            handle = net_listen_with_mode(&local, &options, mode);
    if (handle < 0)
        return handle;
    int rc = local.is_unix ? 0 : skein_net_local(handle, &local);
    if (rc < 0) {
        skein_close(handle);
        return rc;
    }
    if (!local.is_unix) { /* accepted connections inherit both settings */
        keep_alive(place->socket, handle);
        limit_unsent(handle);
    }
    struct listener *listener = mem_zalloc(sizeof(*listener));
    listener->local = local;
    listener->handle = handle;
    msg_fork_add(&listener->fork_entry, handle);
    listener->file_made_ns = file_made_ns(&local);
    *out_listener = listener;
    return 0;
}

static int
socket_accept(void *arg, struct skein_stream **out_stream)
{
    struct listener *listener = arg;
    int handle = net_accept(listener->handle, 0, NULL);
    if (handle < 0)
        return handle;
    *out_stream = skein_stream_from_socket(handle);
    return 0;
}

static void
socket_close(void *arg)
{
    struct listener *listener = arg;
    /* Remove the socket file only if it is still ours. Somebody may have removed it, and another
     * listener may use the path now. */
    if (has_file(&listener->local) &&
        (listener->file_made_ns == 0 || listener->file_made_ns == file_made_ns(&listener->local)))
        (void)!skein_file_unlink(listener->local.unix_addr.path, 0);
    msg_fork_remove(&listener->fork_entry);
    skein_close(listener->handle);
    mem_free(listener);
}

/* ---- tcp, tcp4 and tcp6 ---- */

static int
check_host_and_port(const struct skein_msg_place *place, char out_why[SKEIN_WHY_BYTES_MAX])
{
    char host[SKEIN_MSG_URL_BYTES] = "";
    uint16_t port = 0;
    int rc = skein_msg_address_split(place->address, host, &port, out_why);
    if (rc == 0 && !place->listens && (port == 0 || !host[0] || strcmp(host, "*") == 0))
        return msg_explain(-SKEIN_EINVALID, out_why,
                           "connecting needs a host and a port, as in 127.0.0.1:7000");
    return rc;
}

/* Detects a TCP self-connection. When a closed local port is dialed repeatedly, the kernel may
 * choose that very port as the source. */
static bool
is_connected_to_itself(int handle)
{
    struct skein_endpoint local, remote;
    return skein_net_local(handle, &local) == 0 && skein_net_peer(handle, &remote) == 0 &&
           local.addr.port == remote.addr.port &&
           memcmp(local.addr.ip, remote.addr.ip, sizeof(local.addr.ip)) == 0;
}

static int
connect_one(const struct skein_msg_place *place, const struct skein_addr *remote,
            struct skein_stream **out_stream, char *out_why, uint64_t deadline_ns)
{
    struct skein_net_options options = net_options_of(place);
    int handle =
        skein_net_connect(&(struct skein_endpoint){.addr = *remote}, &options, deadline_ns);
    if (handle < 0)
        return handle;
    if (is_connected_to_itself(handle)) {
        skein_close(handle);
        return -ECONNREFUSED;
    }
    keep_alive(place->socket, handle);
    limit_unsent(handle);
    *out_stream = skein_stream_from_socket(handle);
    return 0;
}

static int
listen_one(const struct skein_msg_place *place, struct skein_addr *local, void **out_listener,
           char *out_why)
{
    int rc = open_listener(place, (struct skein_endpoint){.addr = *local}, out_listener);
    if (rc == 0)
        *local = ((struct listener *)*out_listener)->local.addr;
    return rc;
}

static const struct msg_ip_ops tcp_ops = {connect_one, listen_one, socket_accept, socket_close};

static int
check_in(enum skein_dns_family family, const struct skein_msg_place *place, char *out_why)
{
    char host[SKEIN_MSG_URL_BYTES] = "";
    uint16_t port = 0;
    struct skein_addr addr;
    int rc = check_host_and_port(place, out_why);
    if (rc == 0)
        rc = skein_msg_address_split(place->address, host, &port, out_why);
    if (rc == 0 && msg_address_literal_in(host, port, family, &addr) &&
        !msg_address_has_family(&addr, family))
        return msg_explain(-SKEIN_EINVALID, out_why,
                           "this is not an IPv%d address; tcp:// takes both",
                           family == SKEIN_DNS_V4 ? 4 : 6);
    return rc;
}

#define TCP_IN_FAMILY(name, family)                                                             \
    static int name##_check(const struct skein_msg_place *place, char why[SKEIN_WHY_BYTES_MAX]) \
    {                                                                                           \
        return check_in(family, place, why);                                                    \
    }                                                                                           \
    static int name##_connect(const struct skein_msg_place *place, struct skein_stream **out,   \
                              char why[SKEIN_WHY_BYTES_MAX], uint64_t deadline_ns)              \
    {                                                                                           \
        return msg_ip_connect(&tcp_ops, family, place, out, why, deadline_ns);                  \
    }                                                                                           \
    static int name##_listen(const struct skein_msg_place *place, void **out,                   \
                             char address[SKEIN_MSG_URL_BYTES], char why[SKEIN_WHY_BYTES_MAX])  \
    {                                                                                           \
        return msg_ip_listen(&tcp_ops, family, place, out, address, why);                       \
    }                                                                                           \
    const struct skein_msg_transport msg_transport_##name = {.scheme = #name,                   \
                                                             .check = name##_check,             \
                                                             .connect = name##_connect,         \
                                                             .listen = name##_listen,           \
                                                             .accept = msg_ip_accept,           \
                                                             .close = msg_ip_close}

TCP_IN_FAMILY(tcp, SKEIN_DNS_ANY);
TCP_IN_FAMILY(tcp4, SKEIN_DNS_V4);
TCP_IN_FAMILY(tcp6, SKEIN_DNS_V6);

/* ---- ipc ---- */

static int
ipc_check(const struct skein_msg_place *place, char out_why[SKEIN_WHY_BYTES_MAX])
{
    size_t count = strlen(place->address);
    if (count == 0 || count >= SKEIN_UNIX_PATH_BYTES)
        return msg_explain(-SKEIN_EINVALID, out_why, "the path must have 1 to %d bytes",
                           SKEIN_UNIX_PATH_BYTES - 1);
    return 0;
}

static struct skein_endpoint
ipc_endpoint(const char *path)
{
    struct skein_endpoint endpoint = {.is_unix = true};
    snprintf(endpoint.unix_addr.path, sizeof(endpoint.unix_addr.path), "%.107s", path);
    return endpoint;
}

static int
ipc_connect(const struct skein_msg_place *place, struct skein_stream **out_stream,
            char out_why[SKEIN_WHY_BYTES_MAX], uint64_t deadline_ns)
{
    struct skein_endpoint remote = ipc_endpoint(place->address);
    struct skein_net_options options = net_options_of(place);
    return skein_stream_connect(out_stream, &remote, &options, deadline_ns);
}

static int
ipc_listen(const struct skein_msg_place *place, void **out_listener,
           char out_address[SKEIN_MSG_URL_BYTES], char out_why[SKEIN_WHY_BYTES_MAX])
{
    if (strcmp(place->address, "*") != 0)
        return open_listener(place, ipc_endpoint(place->address), out_listener);
    /* As in ZeroMQ, the library picks the name. It is an abstract name, which leaves no file
     * behind. */
    snprintf(out_address, SKEIN_MSG_URL_BYTES, "@skein-%016" PRIx64, skein_random());
    return open_listener(place, ipc_endpoint(out_address), out_listener);
}

const struct skein_msg_transport msg_transport_ipc = {.scheme = "ipc",
                                                      .sp_ipc_framing = true,
                                                      .check = ipc_check,
                                                      .connect = ipc_connect,
                                                      .listen = ipc_listen,
                                                      .accept = socket_accept,
                                                      .close = socket_close};

/* ---- abstract: nng's spelling of ipc://@NAME, with percent-encoding ---- */

static int
abstract_endpoint(const char *name, struct skein_endpoint *out_endpoint, char *out_why)
{
    *out_endpoint = ipc_endpoint("@");
    size_t count = 1;
    for (; *name && count < SKEIN_UNIX_PATH_BYTES - 1; count++) {
        char byte = *name++;
        if (byte == '%' && isxdigit((uint8_t)name[0]) && isxdigit((uint8_t)name[1])) {
            byte = (char)strtoul((const char[]){name[0], name[1], 0}, NULL, 16);
            name += 2;
        }
        out_endpoint->unix_addr.path[count] = byte;
    }
    if (*name || count == 1 || strlen(out_endpoint->unix_addr.path) != count)
        return msg_explain(-SKEIN_EINVALID, out_why,
                           "the name must have 1 to %d bytes, none of them zero",
                           SKEIN_UNIX_PATH_BYTES - 2);
    return 0;
}

static int
abstract_check(const struct skein_msg_place *place, char out_why[SKEIN_WHY_BYTES_MAX])
{
    struct skein_endpoint endpoint;
    return abstract_endpoint(place->address, &endpoint, out_why);
}

static int
abstract_connect(const struct skein_msg_place *place, struct skein_stream **out_stream,
                 char out_why[SKEIN_WHY_BYTES_MAX], uint64_t deadline_ns)
{
    struct skein_endpoint remote;
    struct skein_net_options options = net_options_of(place);
    int rc = abstract_endpoint(place->address, &remote, out_why);
    return rc < 0 ? rc : skein_stream_connect(out_stream, &remote, &options, deadline_ns);
}

static int
abstract_listen(const struct skein_msg_place *place, void **out_listener,
                char out_address[SKEIN_MSG_URL_BYTES], char out_why[SKEIN_WHY_BYTES_MAX])
{
    struct skein_endpoint local;
    int rc = abstract_endpoint(place->address, &local, out_why);
    return rc < 0 ? rc : open_listener(place, local, out_listener);
}

const struct skein_msg_transport msg_transport_abstract = {.scheme = "abstract",
                                                           .sp_ipc_framing = true,
                                                           .check = abstract_check,
                                                           .connect = abstract_connect,
                                                           .listen = abstract_listen,
                                                           .accept = socket_accept,
                                                           .close = socket_close};
