/* SPDX-License-Identifier: Apache-2.0 */
#ifndef PEER_TABLE_ENTRY_H
#define PEER_TABLE_ENTRY_H

#include <pthread.h>
#include <stdatomic.h>

#include "base/wire.h"
#include "core/io/echo.h"
#include "peer/profile.h"
#include "peer/transport/link_secure.h"
#include "peer/rotation.h"
#include "peer/table.h"
#include "skein/fiber.h"

/*
 * The inside of the table of nodes. Each field has one of three protections:
 *
 * - It is constant or atomic, and any shard may read it.
 * - It is marked as guarded by the lock. Those are the addresses and keys, which are too long for
 *   atomics, and are read only when a connection is opened or checked.
 * - Otherwise only the table's shard uses it.
 *
 * Entries are added under the lock, and none is freed before the table, so finding one needs no
 * lock.
 */

#define PEER_TABLE_BUCKETS 64u

/* What one list says about a node. It is all zero if the list lacks the node. */
struct peer_listing {
    struct replica_peer peer;
    struct skein_public_key successor; /* a key that peer.key has endorsed, or all zero */
    bool expects_successor;            /* the node was last found with that key */
};

/* The delays of a node's pings (peer/liveness/ping_meter.h). */
struct ping_meter {
    uint64_t timeout_ns;
    uint64_t peak_ns[2]; /* the longest delay in the current window and in the one before */
    uint64_t window;
    uint64_t lone_delay_ns, lone_ns; /* a long delay of an otherwise prompt peer, and its time */
    uint64_t round_trip_ns[2];       /* the last two samples */
    uint64_t bucket_ns;              /* the leaky bucket of outages, as of `outage_ns` */
    uint64_t outage_ns;              /* when an outage was last observed; 0: never */
    uint64_t counted_ns; /* how much of the current outage is in the bucket; 0 without an outage */
};

struct peer_entry {
    struct peer_entry *next;               /* in the hash bucket */
    struct peer_entry *_Atomic next_added; /* in the list of all entries */
    struct peer_table *table;
    uint32_t node;
    /* This node has connected to the peer. Until then the failure detector ignores the entry. */
    atomic_bool is_met;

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

    /* The address and the key of the last connection, which the pings follow. */
    struct skein_addr addr; /* port 0: the peer cannot be pinged */
    struct skein_public_key key;
    struct skein_waitq wake;
    bool has_fiber;
    bool must_redial; /* the connection, or the attempt to open it, is outdated */
    uint64_t gave_up_ns;
    struct ping_meter meter;

    struct peer_profile profile;
    /* What any of the node's replicas has last said about the node (peer/profile.h). */
    _Atomic int64_t clock_offset_ms;
    atomic_bool complains;
    struct report_entry *_Atomic report; /* peer/report owns it; NULL until it is needed */

    /* The lock guards the rest. */
    struct peer_listing listed[PEER_SCOPE_END], given;
    uint32_t cluster_epoch; /* of the last list of the cluster that had the node, or 0 */
    bool is_removed;        /* that list says that it has been removed */
    struct skein_addr announced;
};

struct peer_table {
    uint32_t node;
    unsigned shard;
    const char *cluster_name;
    uint64_t election_ns;
    uint64_t timeout_ns, period_ns; /* TIMEOUT_OUTAGE and TIMEOUT_PING */
    bool has_pings;
    struct peer_entry *_Atomic buckets[PEER_TABLE_BUCKETS];
    struct peer_entry *_Atomic first;
    _Atomic uint64_t round_trip_max_ns;
    atomic_uint ping_count; /* rises after any entry's is_asked has been set */
    _Atomic uint64_t declined_ns, declines_until_ns;
    /* The node, its link and each message between shards hold one reference each. */
    atomic_uint reference_count;

    bool is_closed;
    struct link_secure *secure;      /* NULL without a key */
    const struct replica_keys *keys; /* the keys in `secure`, or NULL */
    /* See link_tcp_options.locate. It may be NULL. */
    void (*locate)(void *arg, const struct skein_public_key *key, struct skein_addr *addr);
    void *locate_arg;
    struct skein_scope fibers;
    struct echo *echo;
    bool has_kept_history;

    atomic_uint version;
    pthread_mutex_t lock;   /* guards the rest */
    uint32_t cluster_epoch; /* 0 without a list of the cluster */
    struct peer_entry *last;
    bool uses_seeds;
    struct key_history history;
};

/* ---- table.c ---- */
/* peer_table_open - create the table on the current shard. It borrows @cluster_name and @secure,
 * which may be NULL. With an @election_ns of 0, it has no failure detector. */
struct peer_table *peer_table_open(uint32_t node, const char *cluster_name, uint64_t election_ns,
                                   struct link_secure *secure, bool has_pings);
/* peer_table_close - stop the pings and release @table, which may be NULL. Suspends. */
void peer_table_close(struct peer_table *table);
/* peer_table_unref - give back a reference. The last one frees the table. */
void peer_table_unref(struct peer_table *table);
void peer_table_lock(struct peer_table *table);
void peer_table_unlock(struct peer_table *table);
/* peer_table_add - find or add the entry of @node. The caller holds the lock. */
struct peer_entry *peer_table_add(struct peer_table *table, uint32_t node);
/* peer_table_make - the same, for a caller that does not hold the lock. */
struct peer_entry *peer_table_make(struct peer_table *table, uint32_t node);

/* peer_table_first, peer_entry_next - iterate over all entries, in the order in which they were
 * added. Both return NULL at the end. */
static inline struct peer_entry *
peer_table_first(const struct peer_table *table)
{
    return table ? atomic_load(&table->first) : NULL;
}

static inline struct peer_entry *
peer_entry_next(const struct peer_entry *entry)
{
    return atomic_load(&entry->next_added);
}

/* peer_table_entry - the entry of @node, or NULL, also if @table is NULL. Other shards read the
 * chains without a lock, which base/hash/table.h does not allow. */
static inline struct peer_entry *
peer_table_entry(const struct peer_table *table, uint32_t node)
{
    struct peer_entry *entry =
        table ? atomic_load(&table->buckets[node % PEER_TABLE_BUCKETS]) : NULL;
    while (entry && entry->node != node)
        entry = entry->next;
    return entry;
}

/* peer_table_find - the same, but NULL if this node has never connected to @node. */
static inline struct peer_entry *
peer_table_find(const struct peer_table *table, uint32_t node)
{
    struct peer_entry *entry = peer_table_entry(table, node);
    return entry && atomic_load(&entry->is_met) ? entry : NULL;
}

/* ---- rotation.c ---- */
/* rotation_begin_history - sign this start's rotation, if there is one. */
void rotation_begin_history(struct peer_table *table);

/* ---- the failure detector (peer/liveness) ---- */
/* peer_table_review_keys - close the connections for pings of all peers whose key is no longer
 * listed. **Runs on** the table's shard, and does not suspend. */
void peer_table_review_keys(struct peer_table *table);
/* peer_entry_ask - set @peer's is_asked, on any shard. **Returns** false if it was already set. */
bool peer_entry_ask(struct peer_entry *peer);
/* peer_entry_is_revoked - whether @peer has a key that the cluster no longer lists. */
bool peer_entry_is_revoked(const struct peer_entry *peer);

/* ---- conn/ping_handshake.c; both suspend, and need a large stack with keys ---- */
/* ping_greet - run the dialler's side of the handshake on the socket *@handle, which it may
 * replace.
 * @out_seal receives the secret that authenticates the pings, and is empty unless @is_keyed.
 * **Returns** 0; -SKEIN_EEOF if the peer refuses; an error of the socket or of TLS. */
int ping_greet(const struct peer_entry *peer, int *handle, bool is_keyed,
               struct echo_seal *out_seal) SKEIN_MUST_CHECK;
/* ping_accept - take over the socket of @inbound, whose greeting asks for pings. @innermost is its
 * stream from skein_stream_from_socket. */
struct peer_inbound;
void ping_accept(struct peer_inbound *inbound, struct skein_stream *innermost);

/* ---- ping.c ---- */
/* ping_main - the fiber of one peer (arg). It ends when the peer cannot be connected to. */
void ping_main(void *arg);

#endif
