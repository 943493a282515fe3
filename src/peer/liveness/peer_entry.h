/* SPDX-License-Identifier: Apache-2.0 */
#ifndef PEER_LINK_PEER_ENTRY_H
#define PEER_LINK_PEER_ENTRY_H

#include <stdatomic.h>

#include "base/wire.h"
#include "core/io/echo.h"
#include "peer/transport/link_secure.h"
#include "peer/liveness/ping_meter.h"
#include "peer/peer_keys.h"
#include "peer/liveness/peer_table.h"
#include "skein/fiber.h"

/* The internals of the peer table, for the link and the pings. */

#define PEER_TABLE_BUCKETS 64u

/* This byte follows LINK_GUEST_MAGIC in a ping connection's hello. A hello of the partitions' mesh
 * has its version number in that byte, so these values are high enough not to collide with a
 * version. */
enum ping_protocol { PING_PLAINTEXT = 128, PING_KEYED = 129 };

/* Other shards use only the constant and the atomic fields of these two structs. */
struct peer_entry {
    /* The next entry in the hash bucket. Entries stay until the table is closed. */
    struct peer_entry *next;
    struct peer_table *table;
    uint32_t node;

    /* When the peer was last heard from, and when it last answered, on any path. */
    _Atomic uint64_t heard_ns, answered_ns;
    _Atomic uint64_t round_trip_ns[2], measured_ns; /* the last two samples, and when measured */
    _Atomic uint64_t silent_since_ns;               /* 0: the peer is not silent */

    /* The state of the pings. */
    atomic_bool is_asked; /* a ping is wanted, or is unanswered */
    atomic_bool is_connected;
    /* If the current ping stays unanswered, the peer is probed on other paths from doubt_ns on, and
     * is declared silent at verdict_ns. */
    _Atomic uint64_t doubt_ns, verdict_ns;
    _Atomic uint64_t outage_ns, unreliable_until_ns;

    /* The state for crash notices, which are also called alarms. */
    /* The peer has a key. This is never cleared, so that a removed peer cannot use plaintext. */
    atomic_bool has_key;
    /* The peer has proved its key on a ping connection that it dialled. */
    atomic_bool has_proved_key;
    atomic_int handle; /* the ping socket; -1 if there is none, or while an alarm is being sent */
    struct echo_record alarm; /* the crash notice to send; constant while `handle` is not -1 */

    struct skein_addr addr; /* port 0: the peer cannot be pinged */
    struct skein_public_key key;
    struct skein_waitq wake;
    bool has_fiber;
    bool must_redial; /* the connection, or the attempt to open it, is outdated */
    uint64_t gave_up_ns;
    struct ping_meter meter;
};

struct peer_table {
    uint32_t node;
    unsigned shard;
    const char *cluster_name;
    uint64_t election_ns;
    uint64_t timeout_ns, period_ns; /* TIMEOUT_OUTAGE and TIMEOUT_PING */
    bool has_pings;
    struct peer_entry *_Atomic buckets[PEER_TABLE_BUCKETS];
    _Atomic uint64_t round_trip_max_ns;
    atomic_uint ping_count; /* rises after any entry's is_asked has been set */
    _Atomic uint64_t declined_ns, declines_until_ns;
    /* The link and each cross-shard message in flight hold one reference. */
    atomic_uint reference_count;

    bool is_closed;
    struct link_secure *secure; /* NULL without a key */
    /* Whether the cluster still lists @key. It must not suspend. If it is NULL, every key that a
     * peer has proved stays valid. */
    bool (*is_key_listed)(void *owner, const struct skein_public_key *key);
    void *owner;
    struct skein_scope fibers;
    struct echo *echo;
};

/* ---- peer_table.c, on the link's shard ---- */
/* peer_table_open - create the table. It borrows @cluster_name and @secure. @secure may be NULL. */
struct peer_table *peer_table_open(uint32_t node, const char *cluster_name, uint64_t election_ns,
                                   struct link_secure *secure, bool has_pings);
/* peer_table_close - stop the pings and free @table, which may be NULL. Suspends. */
void peer_table_close(struct peer_table *table);
/* peer_table_find - look up @node, on any shard. **Returns** NULL if @table is NULL or @node was
 * never connected. */
struct peer_entry *peer_table_find(const struct peer_table *table, uint32_t node);
/* peer_entry_ask - set @peer's is_asked, on any shard. **Returns** false if it was already set. */
bool peer_entry_ask(struct peer_entry *peer);
/* peer_entry_is_revoked - whether @peer has a key that the cluster no longer lists. */
bool peer_entry_is_revoked(const struct peer_entry *peer);

/* ---- ping_handshake.c; both suspend, and need a large stack with keys ---- */
/* ping_greet - run the dialler's side of the ping handshake on @handle. @out_seal receives the
 * secret that authenticates the pings, and is empty for PING_PLAINTEXT. **Returns** 0; -SKEIN_EEOF
 * if the peer refuses; an error of the socket or of TLS. */
int ping_greet(const struct peer_entry *peer, int handle, enum ping_protocol protocol,
               struct echo_seal *out_seal) SKEIN_MUST_CHECK;
/* ping_accept - take over @handle, whose @hello names a ping_protocol. @table may be NULL. */
void ping_accept(struct peer_table *table, int handle, struct bytes hello);

/* ---- ping.c ---- */
/* ping_main - the fiber of one peer (arg). It ends when the peer cannot be connected to. */
void ping_main(void *arg);

#endif
