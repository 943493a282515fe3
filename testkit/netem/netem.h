/* SPDX-License-Identifier: Apache-2.0 */
#ifndef TESTKIT_NETEM_H
#define TESTKIT_NETEM_H

#include <poll.h>
#include <pthread.h>

#include "base/prng.h"
#include "base/units.h"
#include "skein/test/netem.h"
#include "testkit/why.h"

/*
 *   netem.c     the object and its thread, which runs hosts.c or proxy.c
 *   rule.c      rules and presets --> link settings
 *   link.c      the fate of a packet, and the packets in flight
 */

#define NETEM_PACKET_BYTES_MAX 65536

/* Zeroed: a perfect link. */
struct netem_settings {
    double delay_ns, jitter_ns, queue_ns, bits_per_s;
    double loss, duplicate, reorder; /* from 0 to 1 */
    double partition;                /* 0 or 1 */
};

/* One direction between two hosts. */
struct netem_link {
    struct netem_settings settings;
    struct skein_netem_stats stats;
    struct prng prng;
    uint64_t idle_ns;     /* when everything accepted so far has been serialized */
    uint64_t last_due_ns; /* of the packets that keep their order */
    uint64_t flight_bytes;
};

struct netem_packet {
    struct netem_packet *next; /* in a TCP proxy's list */
    struct netem_link *link;
    uint64_t due_ns, sequence;
    uint64_t to; /* the forwarder's name for the receiver */
    size_t count;
    uint8_t data[];
};

/* The packets in flight: a binary heap by due time. */
struct netem_queue {
    struct netem_packet **packets;
    size_t count, capacity;
    uint64_t sequence;
};

struct netem_host {
    char name[32], address[16];
    int namespace, tun;
};

struct skein_netem {
    uint64_t magic; /* base/usage.h */
    /* Guards the links and `stopping`. The thread holds it except while it waits. */
    pthread_mutex_t mutex;
    pthread_t thread;
    bool started, stopping;
    int wake;           /* an eventfd */
    int home_namespace; /* where it was opened; -1 for a proxy */
    void (*turn)(struct skein_netem *netem);
    struct netem_proxy *proxy;
    size_t host_count;
    struct netem_host hosts[SKEIN_NETEM_HOST_COUNT_MAX];
    struct netem_link (*links)[SKEIN_NETEM_HOST_COUNT_MAX]; /* from, to */
    struct netem_queue queue;
    uint8_t buffer[NETEM_PACKET_BYTES_MAX];
};

/* ---- netem.c ---- */

/* netem_new - an emulator with named hosts and no thread. Returns 0 or -SKEIN_EINVALID. */
int netem_new(struct skein_netem **out_netem, const char *const *names, size_t count, uint64_t seed,
              char out_why[WHY_BYTES]);
/* netem_start - call @turn in a thread until the emulator is closed. Returns 0 or -errno. */
int netem_start(struct skein_netem *netem, void (*turn)(struct skein_netem *netem));
/* netem_wait - poll @fds without the lock, until @deadline_ns, the next due packet or a change.
 * @fds has room for one more than @count. */
void netem_wait(struct skein_netem *netem, struct pollfd *fds, size_t count, uint64_t deadline_ns);

/* ---- rule.c ---- */

struct netem_preset {
    const char *name;
    size_t region_count;
    const char *regions[5];
    uint16_t trip_ms[10]; /* of the pairs (0,1), (0,2) ... (1,2) ... */
};

/* netem_preset_find - NULL, with the reason in @out_why, for an unknown name. */
const struct netem_preset *netem_preset_find(const char *name, char out_why[WHY_BYTES]);
/* netem_preset_apply - returns 0; -SKEIN_EINVALID if no host is in any of its regions. */
int netem_preset_apply(struct skein_netem *netem, const struct netem_preset *preset,
                       char out_why[WHY_BYTES]);
void netem_settings_print(const struct netem_settings *settings, FILE *file);

/* ---- link.c ---- */

/* netem_send - put a datagram on @link, which may drop or duplicate it. */
void netem_send(struct netem_queue *queue, struct netem_link *link, uint64_t to, const void *data,
                size_t count, uint64_t now_ns);
/* netem_take_due - the next packet that has arrived by @now_ns, or NULL. */
struct netem_packet *netem_take_due(struct netem_queue *queue, uint64_t now_ns);

/* netem_room_ns - when @link accepts more of a stream: at most @now_ns if it does, and UINT64_MAX
 * if something has to be delivered first. */
uint64_t netem_room_ns(const struct netem_link *link, uint64_t now_ns);
/* netem_send_segment - put a piece of a stream on @link. The caller keeps it until it is due. */
struct netem_packet *netem_send_segment(struct netem_link *link, const void *data, size_t count,
                                        uint64_t now_ns);

void netem_packet_free(struct netem_packet *packet, bool delivered);

/* ---- proxy.c ---- */

void netem_proxy_close(struct netem_proxy *proxy);

#endif
