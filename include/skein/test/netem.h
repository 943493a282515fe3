/* SPDX-License-Identifier: Apache-2.0 */
#ifndef SKEIN_TEST_NETEM_H
#define SKEIN_TEST_NETEM_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>

#include "skein/error.h"
#include "skein/socket.h"

#ifdef __cplusplus
extern "C" {
#endif

/*
 * Network emulation for real processes. `skein netem` is this header as a command.
 *
 *     const char *const hosts[] = {"app", "db"};
 *     struct skein_netem_options options = {.hosts = hosts, .host_count = 2};
 *     rc = skein_netem_open(&netem, &options, why);
 *     rc = skein_netem_apply(netem, "app:db delay=20ms loss=1%", why);
 *     rc = skein_netem_enter(netem, "app");
 *     ...
 *     skein_netem_close(netem);
 *
 * Each host is a network namespace with a loopback device and one TUN device. A thread forwards
 * IPv4 unicast packets between them, so the kernel's netem is not needed. Hosts cannot reach the
 * machine's network, and nothing in that network is changed. The namespaces have no names: the
 * kernel removes each with its last process, however the program ends.
 *
 * That needs root. Without it, skein_netem_open_proxy puts the same link in front of one TCP or UDP
 * server.
 *
 * The seed fixes the fate of the n-th packet in each direction of each link. Any thread may call
 * these functions at any time; they need no shard.
 */

#define SKEIN_NETEM_HOST_COUNT_MAX 32

struct skein_netem;

/* ---- opening and closing ---- */

struct skein_netem_options {
    /* Names of up to 31 letters, digits, '-', '_' and '.'. The first host has the address
     * 10.77.0.1, the second 10.77.0.2, and so on. "west.1" and "west.2" form the region "west". */
    const char *const *hosts;
    size_t host_count;
    /* Sets the delays between regions, and without `hosts` makes one host in each; may be NULL.
     * "two-regions": west and east, 80 ms apart. "three-regions": west, central and east, with
     * round trips of 40 ms (west to central), 80 ms (central to east) and 120 ms. "five-regions":
     * us-east, us-west, europe, asia and australia, 60 to 280 ms apart. */
    const char *preset;
    uint64_t seed;
    uint64_t reserved[4];
};

#define SKEIN_NETEM_OPTIONS_INIT        \
    {                                   \
        NULL, 0, NULL, 0, SKEIN_ZEROED, \
    }

/*
 * skein_netem_open - create the hosts and start forwarding.
 * **Returns** 0; -SKEIN_EINVALID for bad names or an unknown preset; -EPERM, -EACCES or -ENOENT
 * without the privilege or /dev/net/tun; another -errno. @out_why explains each.
 */
int skein_netem_open(struct skein_netem **out_netem, const struct skein_netem_options *options,
                     char out_why[SKEIN_WHY_BYTES_MAX]) SKEIN_MUST_CHECK;

struct skein_netem_proxy_options {
    struct skein_addr listen; /* port 0 picks a free one */
    struct skein_addr server;
    bool udp;
    uint64_t seed;
    uint64_t reserved[4];
};

#define SKEIN_NETEM_PROXY_OPTIONS_INIT SKEIN_ZEROED

/*
 * skein_netem_open_proxy - forward connections or datagrams to a server, over a link between the
 * hosts "client" and "server". It needs no privilege. UDP gets every fault. TCP gets delay, jitter
 * and rate; a partition stalls it, and a loss stalls it for 200 ms like a retransmission. The proxy
 * serves 1,024 clients at once. Further TCP clients wait, and a further UDP client replaces the one
 * that was silent longest. A TCP connection has at most 4 MiB in flight each way, and a reset
 * arrives after the bytes that were sent before it.
 * @out_addr: the address that clients connect to.
 * **Returns** 0; -EADDRINUSE or another -errno, which @out_why explains.
 */
int skein_netem_open_proxy(struct skein_netem **out_netem,
                           const struct skein_netem_proxy_options *options,
                           struct skein_addr *out_addr,
                           char out_why[SKEIN_WHY_BYTES_MAX]) SKEIN_MUST_CHECK;

/* skein_netem_close - stop forwarding and release the hosts. @netem may be NULL. */
void skein_netem_close(struct skein_netem *netem);

/* ---- hosts ---- */

/* skein_netem_host - get the name of host number @index, from 0, or NULL after the last. */
const char *skein_netem_host(const struct skein_netem *netem, size_t index);

/* skein_netem_address - get the address of @host as text, or NULL for a proxy or an unknown name.
 */
const char *skein_netem_address(const struct skein_netem *netem, const char *host);

/* skein_netem_namespace - get a borrowed descriptor of the namespace of @host, for setns.
 * **Returns** the descriptor; -SKEIN_ENOTFOUND for a proxy or an unknown name. */
int skein_netem_namespace(const struct skein_netem *netem, const char *host) SKEIN_MUST_CHECK;

/*
 * skein_netem_enter - move the calling thread into @host, or with NULL back into the network in
 * which @netem was opened. Sockets, threads and processes stay where they were created, so enter
 * before you open a shard.
 * **Returns** 0; -SKEIN_ENOTFOUND for a proxy or an unknown name; -errno.
 */
int skein_netem_enter(const struct skein_netem *netem, const char *host) SKEIN_MUST_CHECK;

/* ---- links ---- */

/*
 * skein_netem_apply - change links by a rule such as "a:b delay=20ms loss=1%". Each end is a host,
 * a region or "all". The rule covers both directions unless it has the word "one-way". Spaces or
 * commas separate the settings, and those that it does not name stay as they are:
 *
 *     delay=20ms      each way; us, ms or s, up to 60 s
 *     jitter=2ms      the delay varies evenly by this much either way; order is kept
 *     loss=1%         packets that are dropped
 *     duplicate=1%    packets that arrive twice
 *     reorder=1%      packets that are held back by a second delay, at least 1 ms
 *     rate=10mbit     of IP packets; bit, kbit, mbit or gbit; "off" removes the limit
 *     queue=100ms     the longest wait for that rate, beyond which packets are dropped
 *     partition=on    drop everything; "off" heals
 *     clear           first return to a perfect link
 *
 * At most 64 MiB are in flight in one direction.
 * **Returns** 0; -SKEIN_EINVALID, with the reason in @out_why and nothing changed.
 */
int skein_netem_apply(struct skein_netem *netem, const char *rule,
                      char out_why[SKEIN_WHY_BYTES_MAX]) SKEIN_MUST_CHECK;

/* The counters of one direction. For a TCP proxy a packet is what one read returned. */
struct skein_netem_stats {
    uint64_t delivered_count, delivered_bytes;
    uint64_t lost_count, partitioned_count, overflow_count; /* dropped, by reason */
    uint64_t duplicated_count, reordered_count;
    uint64_t reserved[8];
};

/* skein_netem_stats_read - get the counters from host @from to host @to.
 * **Returns** 0; -SKEIN_ENOTFOUND for an unknown name. */
int skein_netem_stats_read(struct skein_netem *netem, const char *from, const char *to,
                           struct skein_netem_stats *out_stats) SKEIN_MUST_CHECK;

/* skein_netem_print - write the hosts, and the settings and counters of each direction. */
void skein_netem_print(struct skein_netem *netem, FILE *file);

#ifdef __cplusplus
}
#endif

#endif
