/* SPDX-License-Identifier: Apache-2.0 */
#ifndef REPLICA_LINK_PULSE_INTERNAL_H
#define REPLICA_LINK_PULSE_INTERNAL_H

#include <stdatomic.h>

#include "base/wire.h"
#include "replica/link/link_tcp.h"
#include "replica/link/pulse.h"
#include "replica/link/pulse_meter.h"
#include "skein/fiber.h"

#define PULSE_BUCKETS 64u
/* Follows LINK_GUEST_MAGIC, where the partitions' hello has its version. */
#define PULSE_PROTOCOL 128

/* Other shards use only the constant and the atomic fields of these two structs. */
struct pulse_peer {
    struct pulse_peer *next; /* in its bucket; a peer stays until the detector is closed */
    struct pulse *pulse;
    uint32_t node;
    atomic_bool is_asked; /* a ping is wanted, or is unanswered */
    atomic_bool is_silent;
    atomic_bool is_connected;
    _Atomic uint64_t verdict_ns; /* when an unanswered ping will make it silent */
    _Atomic uint64_t heard_ns, unreliable_until_ns;
    _Atomic uint64_t round_trip_ns;
    _Atomic uint64_t answered_ns, outage_ns; /* the last of each */
    atomic_int handle; /* of the connection; -1 without one, or while it carries an alarm */

    struct skein_addr addr;
    struct skein_waitq wake;
    bool has_fiber;
    bool must_redial; /* the connection, or the attempt to open it, is outdated */
    uint64_t gave_up_ns;
    struct pulse_meter meter;
};

struct pulse {
    uint32_t node;
    unsigned shard;
    const char *cluster_name;
    uint64_t timeout_ns, period_ns;
    struct pulse_peer *_Atomic buckets[PULSE_BUCKETS];
    _Atomic uint64_t declined_ns, declines_until_ns;
    atomic_uint reference_count; /* the link, and each post that is on its way */

    bool is_closed;
    struct skein_scope fibers;
    struct echo *echo;
};

/* ---- pulse.c, for the link and on its shard; @pulse may be NULL ---- */
/* pulse_open - it borrows @cluster_name. */
struct pulse *pulse_open(uint32_t node, const char *cluster_name, uint64_t election_ns);
/* pulse_close - suspends. */
void pulse_close(struct pulse *pulse);
/* pulse_accept - take over @handle, whose @hello names PULSE_PROTOCOL. Suspends. */
void pulse_accept(struct pulse *pulse, int handle, struct bytes hello);

/* ---- pulse_ping.c ---- */
/* pulse_ping_main - the fiber of one peer (arg). It ends when the peer cannot be connected to. */
void pulse_ping_main(void *arg);

#endif
