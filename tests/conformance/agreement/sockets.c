/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Random calls on a pair of sockets, over IPv4, IPv6 or a Unix name. A sequence counts what is
 * under way, and waits only for what must come, so that no answer depends on timing.
 */
#include <errno.h>
#include <stdio.h>
#include <string.h>

#include "base/units.h"
#include "conformance/agreement/sequence.h"
#include "skein/net.h"

#define DUE skein_deadline_in(30 * SECOND_NS)
#define SOON skein_deadline_in(1000)
#define UNREAD_BYTES_MAX 20000u

static struct end {
    int handle;
    struct skein_endpoint name;
    size_t unread; /* bytes of a stream, or datagrams */
    bool has_ended, has_peer;
} ends[2];

/* A free address, or with @is_absent one at which nobody listens. */
static struct skein_endpoint
endpoint_of(uint64_t family, bool is_absent)
{
    static const char *const prefixes[] = {"127.0.0.1:", "[::1]:", "unix:@"};
    struct skein_endpoint endpoint;
    char text[64], why[128];
    snprintf(text, sizeof(text), "%s%u", prefixes[family],
             family == 2 ? (unsigned)BELOW(UINT32_MAX) : 1);
    skein_assert(skein_net_parse(text, &endpoint, why) == 0);
    endpoint.addr.port = is_absent && family != 2;
    return endpoint;
}

static int
note_handle(int handle, const char *what)
{
    sequence_note(handle < 0 ? handle : 0, "%s", what);
    return handle;
}

static void
note_name(int rc, struct skein_endpoint *name)
{
    char text[SKEIN_ENDPOINT_TEXT_BYTES];
    name->addr.port = name->addr.port != 0;
    sequence_note(rc, "address %s", rc < 0 ? "" : skein_net_format(name, text));
}

static void
ask_names(int handle)
{
    struct skein_endpoint name = {0};
    note_name(skein_net_local(handle, &name), &name);
    note_name(skein_net_peer(handle, &name), &name);
}

/* The other options depend on privileges, on the kernel's settings or on the socket's state. */
static void
use_option(int handle)
{
    static const enum skein_socket_option_name names[] = {SKEIN_SOCKET_NODELAY,
                                                          SKEIN_SOCKET_KEEPALIVE,
                                                          SKEIN_SOCKET_KEEPALIVE_IDLE_S,
                                                          SKEIN_SOCKET_KEEPALIVE_INTERVAL_S,
                                                          SKEIN_SOCKET_KEEPALIVE_COUNT,
                                                          SKEIN_SOCKET_HOP_LIMIT,
                                                          SKEIN_SOCKET_BROADCAST,
                                                          SKEIN_SOCKET_MULTICAST_LOOP,
                                                          SKEIN_SOCKET_GRO,
                                                          SKEIN_SOCKET_PACKET_INFO,
                                                          SKEIN_SOCKET_ERROR,
                                                          SKEIN_SOCKET_OPTION_COUNT};
    static const int64_t values[] = {-2, 1, 1, 64, 128, 32768};
    enum skein_socket_option_name name = ONE_OF(names);
    int64_t value = ONE_OF(values);
    sequence_note(skein_net_set(handle, name, value), "set option %d to %d", (int)name, (int)value);
    if (NOTE(skein_net_get(handle, name, &value)) == 0)
        NOTE(value);
}

/* ---- streams ---- */

static void
send_bytes(const struct end *from, struct end *to)
{
    static const size_t sizes[] = {0, 1, 100, 4097, 9000};
    size_t bytes = ONE_OF(sizes);
    uint8_t *data = sequence_source + BELOW(999);
    struct iovec iov[] = {{data, bytes / 2}, {data, 0}, {data + bytes / 2, bytes - bytes / 2}};
    uint64_t dice = BELOW(5);
    int rc;
    if (to->unread + bytes > UNREAD_BYTES_MAX)
        return;
    if (dice == 0) {
        int file = skein_file_open("sent", SKEIN_FILE_RDWR | SKEIN_FILE_CREATE, 0600);
        NOTE(skein_file_pwrite(file, data, bytes, 3, 0));
        rc = NOTE(skein_file_send(from->handle, file, 3, bytes + (bytes > 0 && BELOW(2)), DUE));
        NOTE(skein_close(file));
        NOTE(skein_file_unlink("sent", 0));
    } else if (dice < 3) {
        rc = NOTE(skein_socket_sendv(from->handle, iov, 3, DUE));
    } else {
        rc = NOTE(skein_socket_send(from->handle, data, bytes, DUE));
    }
    to->unread += rc == 0 || rc == -ENODATA ? bytes : 0;
}

/* With @echoes, the bytes are spliced back to their sender. */
static void
receive_bytes(struct end *end, struct end *other, size_t bytes, bool echoes)
{
    size_t done = 0;
    for (ssize_t n = 1; n > 0 && done<bytes; done += n> 0 ? (size_t)n : 0) {
        struct iovec iov[] = {{sequence_target + done, 1},
                              {sequence_target + done + 1, bytes - done - 1}};
        n = echoes ? skein_socket_splice(end->handle, end->handle, bytes - done, DUE)
                   : skein_socket_recvv(end->handle, iov, 2, DUE);
    }
    sequence_note_data((int64_t)done, echoes ? sequence_source : sequence_target);
    end->unread -= done;
    other->unread += echoes ? done : 0;
    if (end->unread == 0)
        NOTE(skein_socket_recv(end->handle, sequence_target, 9, other->has_ended ? DUE : SOON));
}

static void
use_stream(struct end *end, struct end *other)
{
    struct skein_credentials credentials;
    switch (BELOW(10)) {
    case 0:
        if (end->has_ended)
            break;
        NOTE(skein_socket_shutdown(end->handle));
        end->has_ended = true;
        break;
    case 1:
        if (!end->has_ended)
            ask_names(end->handle);
        NOTE(skein_net_credentials(end->handle, &credentials));
        break;
    case 2:
        use_option(end->handle);
        break;
    case 3:
        if (end->unread == 0 && NOTE(skein_socket_release(end->handle, sequence_target, 9)) == 0)
            NOTE(skein_net_wait(end->handle, SKEIN_READABLE, other->has_ended ? DUE : SOON));
        break;
    case 4:
        receive_bytes(end, other, end->unread, !end->has_ended && other->unread == 0);
        break;
    case 5:
        receive_bytes(end, other, BELOW(end->unread + 1), false);
        break;
    default:
        send_bytes(end, other);
    }
}

void
sequence_of_streams(void)
{
    uint64_t family = (uint64_t)sequence_note((int64_t)BELOW(3), "family");
    struct skein_endpoint name = endpoint_of(family, false), absent = endpoint_of(family, true);
    bool is_plain = !name.is_unix && BELOW(2);
    int listener = is_plain ? skein_socket_listen(&name.addr, 1) : skein_net_listen(&name, NULL);
    NOTE(is_plain ? skein_socket_local_addr(listener, &name.addr)
                  : skein_net_local(listener, &name));
    ask_names(listener);
    note_handle(skein_net_listen(&name, NULL), "listen twice");
    note_handle(skein_net_connect(&absent, NULL, DUE), "connect to nobody");
    ends[0] = (struct end){note_handle(is_plain ? skein_socket_connect(&name.addr, DUE)
                                                : skein_net_connect(&name, NULL, DUE),
                                       "connect")};
    if (BELOW(2))
        NOTE(skein_wait_readable(listener, DUE));
    ends[1] = (struct end){note_handle(skein_socket_accept(listener, NULL, DUE), "accept")};
    note_handle(skein_socket_accept(listener, NULL, SOON), "accept again");
    NOTE(skein_socket_release(listener, sequence_target, 9));
    NOTE(skein_close(listener));
    for (uint64_t left = 4 + BELOW(16); left > 0; left--) {
        int side = sequence_note((int64_t)BELOW(2), "side");
        use_stream(&ends[side], &ends[!side]);
    }
    for (int side = 0; side < 2; side++) {
        receive_bytes(&ends[side], &ends[!side], ends[side].unread, false);
        NOTE(skein_close(ends[side].handle));
        ends[side].has_ended = true;
    }
}

/* ---- datagrams ---- */

static void
send_datagrams(const struct end *from, struct end *to)
{
    static const size_t sizes[] = {0, 1, 100, 1500, 9000, 65507, 65508, 65527, 65528};
    struct iovec iov[] = {{sequence_source, ONE_OF(sizes)}, {sequence_source + 5, 20}};
    struct skein_datagram messages[2] = {{iov, 1, BELOW(4) > 0, to->name.addr}};
    if (to->unread > 0 || (iov[0].iov_len > 9000 && !messages[0].has_addr && !from->has_peer))
        return;
    messages[0].unix_addr = to->name.is_unix ? &to->name.unix_addr : NULL;
    messages[1] = messages[0];
    messages[1].iov++;
    int count = skein_datagram_send(from->handle, messages, 1 + (int)BELOW(2), DUE);
    sequence_note(count, "send %zu bytes", iov[0].iov_len);
    to->unread += count > 0 ? (size_t)count : 0;
}

static void
receive_datagram(struct end *end)
{
    struct skein_endpoint sender = {end->name.is_unix};
    struct iovec iov = {sequence_target, BELOW(2) ? 100 : SEQUENCE_DATA_BYTES};
    struct skein_datagram message = {&iov, 1, .unix_addr = &sender.unix_addr};
    if (NOTE(skein_datagram_recv(end->handle, &message, 1, end->unread ? DUE : SOON)) < 0)
        return;
    end->unread--;
    NOTE((int64_t)message.bytes);
    sequence_note_data((int64_t)(NOTE(message.truncated) ? iov.iov_len : message.bytes),
                       sequence_target);
    sender.addr = message.addr;
    note_name(message.has_addr, &sender);
    NOTE(message.has_local);
}

static void
use_group(const struct end *end, uint64_t family)
{
    static const struct skein_addr groups[] = {{{[10] = 255, 255, 239, 1, 2, 3}},
                                               {{255, 2, [15] = 99}}};
    if (end->name.is_unix)
        return;
    if (BELOW(2))
        NOTE(skein_datagram_join(end->handle, BELOW(4) ? &groups[family] : &end->name.addr, 1));
    else
        NOTE(skein_datagram_leave(end->handle, &groups[family], 1));
}

void
sequence_of_datagrams(void)
{
    uint64_t family = (uint64_t)sequence_note((int64_t)BELOW(3), "family");
    for (int side = 0; side < 2; side++) {
        struct end *end = &ends[side];
        *end = (struct end){.name = endpoint_of(family, false)};
        end->has_peer = side == 1 && BELOW(2);
        end->handle = skein_datagram_open(&end->name, end->has_peer ? &ends[0].name : NULL, NULL);
        NOTE(skein_net_local(end->handle, &end->name));
        ask_names(end->handle);
    }
    note_handle(skein_datagram_open(&ends[0].name, NULL, NULL), "open twice");
    for (uint64_t left = 4 + BELOW(16); left > 0; left--) {
        int side = sequence_note((int64_t)BELOW(2), "side");
        uint64_t dice = BELOW(8);
        if (dice == 0)
            use_option(ends[side].handle);
        else if (dice == 1)
            use_group(&ends[side], family);
        else if (dice == 2 || ends[side].unread > 0)
            receive_datagram(&ends[side]);
        else
            send_datagrams(&ends[side], &ends[!side]);
    }
    NOTE(skein_close(ends[0].handle));
    NOTE(skein_close(ends[1].handle));
}
