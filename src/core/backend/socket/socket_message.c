/* SPDX-License-Identifier: Apache-2.0 */
#include <errno.h>
#include <netinet/in.h>
#include <netinet/udp.h>
#include <string.h>
#include <unistd.h>

#include "base/have.h"
#include "core/backend/descriptor.h"
#include "core/backend/socket/socket_call.h"

#if HAVE_ERROR_QUEUE
#include <linux/errqueue.h>
#endif

/* The most messages in one system call. It is small because their headers are on the stack. */
#define BATCH_COUNT 16

/* Only Linux can report the length that a truncated datagram had. */
#ifdef __linux__
#define MESSAGE_TRUNC MSG_TRUNC
#else
#define MESSAGE_TRUNC 0
#endif

#if !HAVE_SENDMMSG
#define mmsghdr one_message
#define sendmmsg(fd, messages, count, flags) one_by_one(fd, messages, count, flags, true)
#define recvmmsg(fd, messages, count, flags, timeout) one_by_one(fd, messages, count, flags, false)

struct one_message {
    struct msghdr msg_hdr;
    unsigned msg_len;
};

static int
one_by_one(int fd, struct one_message *messages, unsigned count, int flags, bool send)
{
    for (unsigned i = 0; i < count; i++) {
        struct msghdr *header = &messages[i].msg_hdr;
        ssize_t n = send ? sendmsg(fd, header, flags) : recvmsg(fd, header, flags);
        if (n < 0)
            return i > 0 ? (int)i : -1;
        messages[i].msg_len = (unsigned)n;
    }
    return (int)count;
}
#endif

static const uint8_t v4_mapped[12] = {[10] = 0xff, [11] = 0xff};

struct control {
    _Alignas(struct cmsghdr)
        uint8_t bytes[2 * CMSG_SPACE(sizeof(struct in6_pktinfo)) + CMSG_SPACE(sizeof(int))];
};

struct batch {
    struct mmsghdr headers[BATCH_COUNT];
    union plain_sockaddr addresses[BATCH_COUNT];
    struct control controls[BATCH_COUNT];
};

static void
add_control(struct msghdr *header, struct control *control, int level, int type, const void *data,
            size_t bytes)
{
    struct cmsghdr *cmsg = (struct cmsghdr *)(void *)(control->bytes + header->msg_controllen);
    cmsg->cmsg_level = level;
    cmsg->cmsg_type = type;
    cmsg->cmsg_len = CMSG_LEN(bytes);
    memcpy(CMSG_DATA(cmsg), data, bytes);
    header->msg_control = control->bytes;
    header->msg_controllen += CMSG_SPACE(bytes);
}

static bool
is_multicast(const struct skein_addr *addr)
{
    if (memcmp(addr->ip, v4_mapped, sizeof(v4_mapped)) == 0)
        return addr->ip[12] >> 4 == 0xe;
    return addr->ip[0] == 0xff;
}

/* Only the kernel knows the broadcast addresses of its networks. It lets a socket connect to one
 * only with SO_BROADCAST. Connecting a datagram socket sends nothing. */
static bool
is_broadcast(const struct skein_addr *addr)
{
    struct sockaddr_in to = {.sin_family = AF_INET, .sin_port = htons(9)};
    if (memcmp(addr->ip, v4_mapped, sizeof(v4_mapped)) != 0)
        return false;
    memcpy(&to.sin_addr, addr->ip + 12, 4);
    if (to.sin_addr.s_addr == INADDR_BROADCAST)
        return true;
    int fd = descriptor_socket(AF_INET, SOCK_DGRAM, false);
    if (fd < 0)
        return false;
    bool is_refused = connect(fd, (struct sockaddr *)&to, sizeof(to)) < 0 && errno == EACCES;
    close(fd);
    return is_refused;
}

/* Leaves the source address to the kernel, which takes one of the message's interface. */
static void
clear_source(struct skein_addr *local)
{
    size_t kept = memcmp(local->ip, v4_mapped, sizeof(v4_mapped)) == 0 ? sizeof(v4_mapped) : 0;
    memset(local->ip + kept, 0, sizeof(local->ip) - kept);
}

/* In a reply, `local` is the destination of the request, and a multicast group cannot be a source.
 */
static void
add_local(struct msghdr *header, struct control *control, const struct skein_datagram *message,
          int domain)
{
    struct skein_addr local = message->local;
    if (is_multicast(&local))
        clear_source(&local);
    if (domain == AF_INET) {
#ifdef IP_PKTINFO
        struct in_pktinfo info = {.ipi_ifindex = (int)message->interface_index};
        memcpy(&info.ipi_spec_dst, local.ip + 12, 4);
        add_control(header, control, IPPROTO_IP, IP_PKTINFO, &info, sizeof(info));
#else
        add_control(header, control, IPPROTO_IP, IP_SENDSRCADDR, local.ip + 12, 4);
#endif
    } else {
        struct in6_pktinfo info = {.ipi6_ifindex = message->interface_index};
        memcpy(&info.ipi6_addr, local.ip, 16);
        add_control(header, control, IPPROTO_IPV6, IPV6_PKTINFO, &info, sizeof(info));
    }
}

/*
 * Converts the message's destination for a socket of the family @domain. For an IPv6 socket, an
 * IPv4 address stays in its IPv4-mapped form.
 */
static int
write_address(const struct skein_datagram *message, int domain, union plain_sockaddr *out)
{
    if (domain == AF_UNIX)
        return message->unix_addr ? socket_address_write(NULL, message->unix_addr, out)
                                  : -SKEIN_EINVALID;
    if (domain != AF_INET6)
        return socket_address_write(&message->addr, NULL, out);
    memset(out, 0, sizeof(*out));
    out->v6.sin6_family = AF_INET6;
    out->v6.sin6_port = htons(message->addr.port);
    out->v6.sin6_scope_id = message->addr.scope;
    memcpy(&out->v6.sin6_addr, message->addr.ip, 16);
    return sizeof(out->v6);
}

/*
 * Guesses the socket's address family from the message's destination. Guessing IPv4 is harmless on
 * an IPv6 socket, which accepts IPv4 addresses too.
 */
static int
likely_domain(const struct skein_datagram *message)
{
    if (message->unix_addr)
        return AF_UNIX;
    return memcmp(message->addr.ip, v4_mapped, sizeof(v4_mapped)) == 0 ? AF_INET : AF_INET6;
}

static int
prepare_send(struct batch *batch, int index, const struct skein_datagram *message, int domain)
{
    struct msghdr *header = &batch->headers[index].msg_hdr;
    if (domain == AF_UNSPEC)
        domain = likely_domain(message);
    *header = (struct msghdr){.msg_iov = message->iov, .msg_iovlen = (size_t)message->iov_count};
    if (message->has_addr) {
        int bytes = write_address(message, domain, &batch->addresses[index]);
        if (bytes < 0)
            return bytes;
        header->msg_name = &batch->addresses[index];
        header->msg_namelen = (socklen_t)bytes;
    }
    if (message->has_local && domain != AF_UNIX)
        add_local(header, &batch->controls[index], message, domain);
#if HAVE_UDP_OFFLOAD
    if (message->segment_bytes > 0)
        add_control(header, &batch->controls[index], IPPROTO_UDP, UDP_SEGMENT,
                    &message->segment_bytes, sizeof(message->segment_bytes));
#else
    /* Fail as Linux does on a device without offload. The caller then sends the segments one by
     * one.
     */
    if (message->segment_bytes > 0)
        return -EIO;
#endif
    return 0;
}

/*
 * Sends the messages in one system call.
 * **Returns** how many were sent, or -errno if the first failed.
 */
static int
send_batch(int fd, int domain, const struct skein_datagram *messages, int count)
{
    struct batch batch;
    int prepared = 0, rc = 0;
    memset(&batch.controls, 0, sizeof(batch.controls));
    for (; prepared < count && rc == 0; prepared += rc == 0)
        rc = prepare_send(&batch, prepared, &messages[prepared], domain);
    if (prepared == 0)
        return rc;
    do {
        rc = sendmmsg(fd, batch.headers, (unsigned)prepared, MSG_DONTWAIT | MSG_NOSIGNAL);
    } while (rc < 0 && errno == EINTR);
    return rc < 0 ? -errno : rc;
}

int
socket_messages_send(int fd, struct skein_datagram *messages, int count)
{
    int domain = AF_UNSPEC, sent = 0;
    /*
     * Look up the socket's address family now if a message has no address, which implies a
     * connected socket. Guessing the family and retrying, as below, could swallow an error from an
     * earlier datagram, because a connected socket reports such an error only once.
     */
    for (int i = 0; i < count && domain == AF_UNSPEC; i++)
        if (!messages[i].has_addr && (domain = descriptor_family(fd)) < 0)
            return domain;
    while (sent < count) {
        int wanted = count - sent < BATCH_COUNT ? count - sent : BATCH_COUNT;
        int rc = send_batch(fd, domain, messages + sent, wanted);
        /* The family was guessed, to save a system call. After a failure, look it up and retry. */
        if (rc < 0 && rc != -EAGAIN && rc != -ECONNREFUSED && domain == AF_UNSPEC) {
            if ((domain = descriptor_family(fd)) < 0)
                return domain;
            continue;
        }
        /* A reply to a broadcast has that address as its source. The test takes system calls, so
         * it is made only after a failure. */
        if (rc < 0 && rc != -EAGAIN && rc != -ECONNREFUSED && messages[sent].has_local &&
            is_broadcast(&messages[sent].local)) {
            struct skein_datagram reply = messages[sent];
            clear_source(&reply.local);
            wanted = 1;
            rc = send_batch(fd, domain, &reply, wanted);
        }
        if (rc < 0)
            return sent > 0 ? sent : rc;
        sent += rc;
        if (rc < wanted)
            break;
    }
    return sent;
}

static void
read_control(struct msghdr *header, struct skein_datagram *message)
{
    for (struct cmsghdr *c = CMSG_FIRSTHDR(header); c; c = CMSG_NXTHDR(header, c)) {
        if (c->cmsg_level == IPPROTO_IP && c->cmsg_type == IP_LOCAL_ADDRESS) {
            memcpy(message->local.ip, v4_mapped, sizeof(v4_mapped));
#ifdef IP_PKTINFO
            struct in_pktinfo info;
            memcpy(&info, CMSG_DATA(c), sizeof(info));
            memcpy(message->local.ip + 12, &info.ipi_addr, 4);
            message->interface_index = (uint32_t)info.ipi_ifindex;
#else
            memcpy(message->local.ip + 12, CMSG_DATA(c), 4);
#endif
            message->has_local = true;
        } else if (c->cmsg_level == IPPROTO_IPV6 && c->cmsg_type == IPV6_PKTINFO) {
            struct in6_pktinfo info;
            memcpy(&info, CMSG_DATA(c), sizeof(info));
            memcpy(message->local.ip, &info.ipi6_addr, 16);
            message->interface_index = info.ipi6_ifindex;
            message->has_local = true;
#if HAVE_UDP_OFFLOAD
        } else if (c->cmsg_level == IPPROTO_UDP && c->cmsg_type == UDP_GRO) {
            int bytes;
            memcpy(&bytes, CMSG_DATA(c), sizeof(bytes));
            message->segment_bytes = (uint16_t)bytes;
#endif
        }
    }
}

static void
finish_recv(struct batch *batch, int index, struct skein_datagram *message)
{
    struct msghdr *header = &batch->headers[index].msg_hdr;
    message->bytes = batch->headers[index].msg_len;
    message->truncated = (header->msg_flags & MSG_TRUNC) != 0;
    message->has_local = false;
    message->local = (struct skein_addr){0};
    message->interface_index = 0;
    message->segment_bytes = 0;
    message->has_addr = header->msg_namelen > 0;
    if (message->unix_addr)
        message->unix_addr->path[0] = '\0';
    socket_address_read(&batch->addresses[index], header->msg_namelen, &message->addr,
                        message->unix_addr);
    read_control(header, message);
}

static int
recv_batch(int fd, struct skein_datagram *messages, int count)
{
    struct batch batch;
    int rc;
    for (int i = 0; i < count; i++)
        batch.headers[i].msg_hdr =
            (struct msghdr){.msg_iov = messages[i].iov,
                            .msg_iovlen = (size_t)messages[i].iov_count,
                            .msg_name = &batch.addresses[i],
                            .msg_namelen = sizeof(batch.addresses[i]),
                            .msg_control = batch.controls[i].bytes,
                            .msg_controllen = sizeof(batch.controls[i].bytes)};
    do {
        rc = recvmmsg(fd, batch.headers, (unsigned)count, MSG_DONTWAIT | MESSAGE_TRUNC, NULL);
    } while (rc < 0 && errno == EINTR);
    for (int i = 0; i < rc; i++)
        finish_recv(&batch, i, &messages[i]);
    return rc < 0 ? -errno : rc;
}

int
socket_messages_recv(int fd, struct skein_datagram *messages, int count)
{
    int got = 0;
    while (got < count) {
        int wanted = count - got < BATCH_COUNT ? count - got : BATCH_COUNT;
        int rc = recv_batch(fd, messages + got, wanted);
        if (rc < 0)
            return got > 0 ? got : rc;
        got += rc;
        if (rc < wanted)
            break;
    }
    return got;
}

#if HAVE_ERROR_QUEUE

int
socket_refusals_keep(int fd)
{
    const int on = 1;
    if (descriptor_family(fd) == AF_INET6 &&
        setsockopt(fd, IPPROTO_IPV6, IPV6_RECVERR, &on, sizeof(on)) < 0)
        return -errno;
    /* Set the IPv4 option on an IPv6 socket too, for its IPv4 peers. */
    return setsockopt(fd, IPPROTO_IP, IP_RECVERR, &on, sizeof(on)) < 0 ? -errno : 0;
}

int
socket_refusal_take(int fd, struct skein_datagram *message)
{
    struct sock_extended_err error = {0};
    union plain_sockaddr address;
    _Alignas(struct cmsghdr)
        uint8_t control[sizeof(struct control) + CMSG_SPACE(sizeof(error) + sizeof(address))];
    struct msghdr header = {.msg_iov = message->iov,
                            .msg_iovlen = (size_t)message->iov_count,
                            .msg_name = &address,
                            .msg_namelen = sizeof(address),
                            .msg_control = control,
                            .msg_controllen = sizeof(control)};
    ssize_t bytes = recvmsg(fd, &header, MSG_ERRQUEUE | MSG_DONTWAIT);
    if (bytes < 0)
        return -errno;
    for (struct cmsghdr *c = CMSG_FIRSTHDR(&header); c; c = CMSG_NXTHDR(&header, c))
        if ((c->cmsg_level == IPPROTO_IP && c->cmsg_type == IP_RECVERR) ||
            (c->cmsg_level == IPPROTO_IPV6 && c->cmsg_type == IPV6_RECVERR))
            memcpy(&error, CMSG_DATA(c), sizeof(error));
    if (error.ee_errno != ECONNREFUSED)
        return 0;
    message->bytes = (size_t)bytes;
    message->has_addr = true;
    socket_address_read(&address, header.msg_namelen, &message->addr, NULL);
    return 1;
}

#else

int
socket_refusals_keep(int fd)
{
    return -EOPNOTSUPP;
}

int
socket_refusal_take(int fd, struct skein_datagram *message)
{
    return -EAGAIN;
}

#endif
