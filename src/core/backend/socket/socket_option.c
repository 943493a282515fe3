/* SPDX-License-Identifier: Apache-2.0 */
#include <errno.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <netinet/udp.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/ioctl.h>

#include "base/have.h"
#include "core/backend/descriptor.h"
#include "core/backend/socket/socket_call.h"
#include "core/backend/socket/socket_health.h"
#include "core/backend/socket/socket_linger.h"
#include "core/backend/socket/socket_low_water.h"
#include "core/backend/socket/socket_unacked.h"

/* An option that this system lacks fails with -EOPNOTSUPP. */
#define ABSENT (-1)
#ifdef __linux__
#define ON_LINUX(name) name
#else
#define ON_LINUX(name) ABSENT
#endif
#if !HAVE_UDP_OFFLOAD
#undef UDP_GRO
#define UDP_GRO ABSENT
#endif
#ifndef TCP_KEEPIDLE
#define TCP_KEEPIDLE TCP_KEEPALIVE
#endif

struct option_row {
    int level, name;   /* for IPv4, and for options that do not depend on the family */
    int level6, name6; /* for IPv6; if level6 is 0, the pair above applies */
    int64_t min, max;
};

static const struct option_row rows[] = {
    [SKEIN_SOCKET_NODELAY] = {IPPROTO_TCP, TCP_NODELAY, 0, 0, 0, 1},
    [SKEIN_SOCKET_KEEPALIVE] = {SOL_SOCKET, SO_KEEPALIVE, 0, 0, 0, 1},
    [SKEIN_SOCKET_KEEPALIVE_IDLE_S] = {IPPROTO_TCP, TCP_KEEPIDLE, 0, 0, 1, 32767},
    [SKEIN_SOCKET_KEEPALIVE_INTERVAL_S] = {IPPROTO_TCP, TCP_KEEPINTVL, 0, 0, 1, 32767},
    [SKEIN_SOCKET_KEEPALIVE_COUNT] = {IPPROTO_TCP, TCP_KEEPCNT, 0, 0, 1, 127},
    [SKEIN_SOCKET_RECV_BUFFER_BYTES] = {SOL_SOCKET, SO_RCVBUF, 0, 0, 1152, 1 << 30},
    [SKEIN_SOCKET_SEND_BUFFER_BYTES] = {SOL_SOCKET, SO_SNDBUF, 0, 0, 2304, 1 << 30},
    [SKEIN_SOCKET_LINGER_S] = {SOL_SOCKET, SO_LINGER, 0, 0, -1, 32767},
    [SKEIN_SOCKET_REUSEADDR] = {SOL_SOCKET, SO_REUSEADDR, 0, 0, 0, 1},
    [SKEIN_SOCKET_REUSEPORT] = {SOL_SOCKET, SO_REUSEPORT, 0, 0, 0, 1},
    [SKEIN_SOCKET_FASTOPEN] = {IPPROTO_TCP, ON_LINUX(TCP_FASTOPEN), 0, 0, 0, 65535},
    [SKEIN_SOCKET_FASTOPEN_CONNECT] = {IPPROTO_TCP, ON_LINUX(TCP_FASTOPEN_CONNECT), 0, 0, 0, 1},
    [SKEIN_SOCKET_QUICKACK] = {IPPROTO_TCP, ON_LINUX(TCP_QUICKACK), 0, 0, 0, 1},
    [SKEIN_SOCKET_USER_TIMEOUT_MS] = {IPPROTO_TCP, ON_LINUX(TCP_USER_TIMEOUT), 0, 0, 0, INT32_MAX},
    [SKEIN_SOCKET_UNSENT_BYTES] = {IPPROTO_TCP, ON_LINUX(TCP_NOTSENT_LOWAT), 0, 0, 0, UINT32_MAX},
    [SKEIN_SOCKET_DEFER_ACCEPT_S] = {IPPROTO_TCP, ON_LINUX(TCP_DEFER_ACCEPT), 0, 0, 0, 32767},
    [SKEIN_SOCKET_TOS] = {IPPROTO_IP, IP_TOS, IPPROTO_IPV6, IPV6_TCLASS, 0, 255},
    [SKEIN_SOCKET_MARK] = {SOL_SOCKET, ON_LINUX(SO_MARK), 0, 0, 0, UINT32_MAX},
    [SKEIN_SOCKET_V6ONLY] = {IPPROTO_IPV6, IPV6_V6ONLY, 0, 0, 0, 1},
    [SKEIN_SOCKET_HOP_LIMIT] = {IPPROTO_IP, IP_TTL, IPPROTO_IPV6, IPV6_UNICAST_HOPS, 1, 255},
    [SKEIN_SOCKET_BROADCAST] = {SOL_SOCKET, SO_BROADCAST, 0, 0, 0, 1},
    [SKEIN_SOCKET_MULTICAST_HOPS] = {IPPROTO_IP, IP_MULTICAST_TTL, IPPROTO_IPV6,
                                     IPV6_MULTICAST_HOPS, 0, 255},
    [SKEIN_SOCKET_MULTICAST_LOOP] = {IPPROTO_IP, IP_MULTICAST_LOOP, IPPROTO_IPV6,
                                     IPV6_MULTICAST_LOOP, 0, 1},
    [SKEIN_SOCKET_GRO] = {IPPROTO_UDP, UDP_GRO, 0, 0, 0, 1},
    [SKEIN_SOCKET_PACKET_INFO] = {IPPROTO_IP, IP_LOCAL_ADDRESS, IPPROTO_IPV6, IPV6_RECVPKTINFO, 0,
                                  1},
    [SKEIN_SOCKET_ERROR] = {SOL_SOCKET, SO_ERROR, 0, 0, 1, 0},
    [SKEIN_SOCKET_RTT_US] = {IPPROTO_TCP, ON_LINUX(TCP_INFO), 0, 0, 1, 0},
    [SKEIN_SOCKET_RETRANSMIT_COUNT] = {IPPROTO_TCP, ON_LINUX(TCP_INFO), 0, 0, 1, 0},
};

_Static_assert(sizeof(rows) / sizeof(rows[0]) == SKEIN_SOCKET_OPTION_COUNT, "one row an option");

bool
socket_option_check(const struct skein_socket_option *option)
{
    return (unsigned)option->name < SKEIN_SOCKET_OPTION_COUNT &&
           option->value >= rows[option->name].min && option->value <= rows[option->name].max;
}

/* The level and name of the option on this socket's family. */
static int
find(int fd, enum skein_socket_option_name which, int *out_level, int *out_name)
{
    const struct option_row *row = &rows[which];
    *out_level = row->level;
    *out_name = row->name;
    if (row->level6 == 0)
        return row->name == ABSENT ? -EOPNOTSUPP : 0;
    int domain = descriptor_family(fd);
    if (domain < 0)
        return domain;
    if (domain == AF_INET6) {
        *out_level = row->level6;
        *out_name = row->name6;
    }
    return 0;
}

static atomic_bool is_linger_used;

bool
socket_linger_is_used(void)
{
    return atomic_load_explicit(&is_linger_used, memory_order_relaxed);
}

/*
 * A lingering close would block the shard's thread until the peer has taken the data, on io_uring
 * too. So lingering stays on only for 0 s, which means a reset. The kernel keeps the time when
 * lingering is turned off, and skein_close reads it back and waits in its fiber.
 */
static int
set_linger(int fd, int64_t seconds)
{
    struct linger linger = {.l_onoff = 1, .l_linger = seconds > 0 ? (int)seconds : 0};
    if (setsockopt(fd, SOL_SOCKET, SO_LINGER, &linger, sizeof(linger)) < 0)
        return -errno;
    if (seconds == 0)
        return 0;
    if (seconds > 0)
        atomic_store_explicit(&is_linger_used, true, memory_order_relaxed);
    linger.l_onoff = 0;
    return setsockopt(fd, SOL_SOCKET, SO_LINGER, &linger, sizeof(linger)) < 0 ? -errno : 0;
}

static int
set_low_water(int fd, int bytes)
{
#ifdef __linux__
    if (setsockopt(fd, SOL_SOCKET, SO_RCVLOWAT, &bytes, sizeof(bytes)) < 0)
        return -errno;
#endif
    return 0;
}

static int
set_one(int fd, const struct skein_socket_option *option)
{
    int level, name;
    if (option->name == SOCKET_LOW_WATER_BYTES)
        return set_low_water(fd, (int)option->value);
    if (!socket_option_check(option))
        return -SKEIN_EINVALID;
    int rc = find(fd, option->name, &level, &name);
    if (rc < 0)
        return rc;
    if (option->name == SKEIN_SOCKET_LINGER_S)
        return set_linger(fd, option->value);
    uint32_t value = (uint32_t)option->value;
    return setsockopt(fd, level, name, &value, sizeof(value)) < 0 ? -errno : 0;
}

int
socket_options_set(int fd, const struct skein_socket_option *options, int option_count)
{
    for (int i = 0; i < option_count; i++) {
        int rc = set_one(fd, &options[i]);
        if (rc < 0)
            return rc;
    }
    return 0;
}

/* Returns the last number in a kernel parameter's file, or 0 if this system lacks the file. */
static int64_t
read_parameter(const char *path)
{
    char line[64] = "";
    FILE *file = fopen(path, "re");
    if (!file)
        return 0;
    bool is_read = fgets(line, sizeof(line), file) != NULL;
    fclose(file);
    const char *last = strrchr(line, '\t');
    return is_read ? strtoll(last ? last : line, NULL, 10) : 0;
}

/*
 * Sets the largest send buffer, unless automatic tuning would reach more. Linux grants up to twice
 * wmem_max on request, but a request turns off the automatic growth up to tcp_wmem. Either limit
 * may be the higher one.
 */
int
socket_send_buffer_enlarge(int fd)
{
    int64_t grown_bytes = read_parameter("/proc/sys/net/ipv4/tcp_wmem");
    struct skein_socket_option option = {SKEIN_SOCKET_SEND_BUFFER_BYTES,
                                         read_parameter("/proc/sys/net/core/wmem_max")};
    if (option.value > rows[option.name].max)
        option.value = rows[option.name].max;
    return grown_bytes > 0 && 2 * option.value > grown_bytes ? set_one(fd, &option) : 0;
}

#ifdef __linux__
static int
get_health(int fd, int64_t *out_value)
{
    /*
     * Read tcpi_segs_in by its index among the 32-bit words, because the C library's struct
     * tcp_info may lack that field.
     */
    enum { SEGMENT_COUNT_INDEX = 35 };
    union {
        struct tcp_info info;
        uint32_t words[SEGMENT_COUNT_INDEX + 1];
    } reply;
    socklen_t bytes = sizeof(reply);
    memset(&reply, 0, sizeof(reply));
    if (getsockopt(fd, IPPROTO_TCP, TCP_INFO, &reply, &bytes) < 0)
        return -errno;
    if (bytes < sizeof(reply.words))
        return -EOPNOTSUPP;
    const struct tcp_info *info = &reply.info;
    struct socket_health health = {reply.words[SEGMENT_COUNT_INDEX], info->tcpi_last_ack_recv,
                                   (uint32_t)info->tcpi_retransmits + info->tcpi_probes};
    if (info->tcpi_last_data_recv < health.quiet_ms)
        health.quiet_ms = info->tcpi_last_data_recv;
    *out_value = socket_health_pack(health);
    return 0;
}
#endif

#ifdef __linux__
/*
 * Call getpeername first to detect a connection that was reset, because TIOCOUTQ keeps returning
 * the old count for it.
 */
static int
get_unacked(int fd, int64_t *out_bytes)
{
    union plain_sockaddr peer = {0};
    socklen_t peer_bytes = sizeof peer;
    int bytes = 0;
    if (getpeername(fd, (struct sockaddr *)&peer, &peer_bytes) < 0 ||
        ioctl(fd, TIOCOUTQ, &bytes) < 0)
        return -errno;
    if (((struct sockaddr *)&peer)->sa_family == AF_UNIX)
        return -EOPNOTSUPP;
    *out_bytes = bytes;
    return 0;
}

static int
get_acked(int fd, int64_t *out_bytes)
{
    enum { ACKED_BYTES_INDEX = 15 }; /* of tcpi_bytes_acked, as in get_health */
    int64_t words[ACKED_BYTES_INDEX + 1] = {0};
    socklen_t bytes = sizeof(words);
    if (getsockopt(fd, IPPROTO_TCP, TCP_INFO, words, &bytes) < 0)
        return -errno;
    *out_bytes = words[ACKED_BYTES_INDEX];
    return 0;
}

/* As in the kernel's own lingering, a socket with unread bytes is reset without a wait. */
static int
get_close_wait(int fd, int64_t *out_seconds)
{
    struct linger linger = {0};
    socklen_t linger_bytes = sizeof(linger);
    int64_t unacked_bytes = 0;
    int unread_bytes = 0;
    if (getsockopt(fd, SOL_SOCKET, SO_LINGER, &linger, &linger_bytes) < 0)
        return -errno;
    bool waits = !linger.l_onoff && linger.l_linger > 0 && get_unacked(fd, &unacked_bytes) == 0 &&
                 unacked_bytes > 0 && ioctl(fd, FIONREAD, &unread_bytes) == 0 && unread_bytes == 0;
    *out_seconds = waits ? linger.l_linger : 0;
    return 0;
}
#endif

int
socket_option_get(int fd, struct skein_socket_option *option)
{
    int level, name;
#ifdef __linux__
    if (option->name == SOCKET_HEALTH)
        return get_health(fd, &option->value);
    if (option->name == SOCKET_UNACKED_BYTES)
        return get_unacked(fd, &option->value);
    if (option->name == SOCKET_ACKED_BYTES)
        return get_acked(fd, &option->value);
    if (option->name == SOCKET_CLOSE_WAIT_S)
        return get_close_wait(fd, &option->value);
#endif
    if ((unsigned)option->name >= SKEIN_SOCKET_OPTION_COUNT)
        return -SKEIN_EINVALID;
    int rc = find(fd, option->name, &level, &name);
    if (rc < 0)
        return rc;
    if (option->name == SKEIN_SOCKET_LINGER_S) {
        struct linger linger = {0};
        socklen_t linger_bytes = sizeof(linger);
        if (getsockopt(fd, level, name, &linger, &linger_bytes) < 0)
            return -errno;
        option->value = linger.l_onoff || linger.l_linger > 0 ? linger.l_linger : -1;
        return 0;
    }
#ifdef __linux__
    if (option->name == SKEIN_SOCKET_RTT_US || option->name == SKEIN_SOCKET_RETRANSMIT_COUNT) {
        struct tcp_info info = {0};
        socklen_t info_bytes = sizeof(info);
        if (getsockopt(fd, level, name, &info, &info_bytes) < 0)
            return -errno;
        option->value =
            option->name == SKEIN_SOCKET_RTT_US ? info.tcpi_rtt : info.tcpi_total_retrans;
        return 0;
    }
#endif
    uint32_t value = 0;
    socklen_t bytes = sizeof(value);
    if (getsockopt(fd, level, name, &value, &bytes) < 0)
        return -errno;
    /* Normalize a boolean option to 0 or 1, since the BSDs return the option's own bit. */
    option->value = rows[option->name].max == 1 ? value != 0 : value;
#ifdef __linux__
    /* Linux doubles the requested size to allow for its bookkeeping, so halve the result. */
    if (option->name == SKEIN_SOCKET_RECV_BUFFER_BYTES ||
        option->name == SKEIN_SOCKET_SEND_BUFFER_BYTES)
        option->value /= 2;
#endif
    return 0;
}
