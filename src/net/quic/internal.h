/* SPDX-License-Identifier: Apache-2.0 */
#ifndef NET_QUIC_INTERNAL_H
#define NET_QUIC_INTERNAL_H

#include <errno.h>
#include <netinet/in.h>
#include <string.h>
#include <sys/param.h>

#include "base/hash/table.h"
#include "base/list.h"
#include "base/mem.h"
#include "base/units.h"
#include "core/owner.h"
#include "net/guard.h"
#include "net/identity/digest.h"
#include "net/quic/admission.h"
#include "net/quic/buffer.h"
#include "net/quic/compat.h"
#include "net/quic/relay.h"
#include "net/quic/relay_wire.h"
#include "net/quic/retire.h"
#include "net/tls/session.h"
#include "skein/quic.h"
#include "skein/timer.h"

/*
 * An endpoint has three fibers, however many connections it has:
 *
 *   socket -> receiver -> ngtcp2 -> stream buffers -> the program's fibers
 *                |                                             |
 *                +-> first packets -> greeter                  v
 *   socket <- sender <- ngtcp2 <- connections that are due <- stream buffers, timers
 *
 * Nothing suspends while it is inside ngtcp2. See docs/design/protocols.md.
 */

#define QUIC_ID_BYTES 12
#define QUIC_PACKET_BYTES_MIN 1200
#define QUIC_PACKET_BYTES_DISCOVERED 1452
#define QUIC_PACKET_BYTES_MAX 32000
/* The packet size between a relay and its clients. It fits a whole QUIC packet of the minimum size
 * plus the relay's headers. */
#define QUIC_PACKET_BYTES_RELAY 1280
/* Flags, the longest connection ID and packet number, and the authentication tag. */
#define QUIC_PACKET_HEADER_BYTES (1 + NGTCP2_MAX_CIDLEN + 4 + 16)
#define QUIC_DATAGRAM_HEADER_BYTES 3
#define QUIC_WINDOW_BYTES_MIN ((size_t)64 << 10)
/* The flow control credit that the handshake announces. ngtcp2 announces more credit only in steps
 * of at least half this size. */
#define QUIC_CREDIT_BYTES_FIRST ((size_t)16 << 10)
/* The port in a tunnel's address. It distinguishes tunnels from relayed paths, which have the same
 * address prefix. */
#define QUIC_TUNNEL_PORT 2
#define QUIC_PROTOCOL_BYTES (SKEIN_TLS_PROTOCOL_BYTES_MAX + 1)

/* Where a packet came from or goes. */
struct quic_route {
    struct skein_addr local, remote; /* zero if relayed */
    bool relayed;
    uint8_t relay;               /* the relay's index plus 1; 0 means all relays */
    struct skein_public_key key; /* the peer's key, if relayed */
};

/* A packet or an application datagram in a queue. */
struct quic_packet {
    struct skein_list link;
    struct quic_route route;
    size_t bytes;
    uint8_t data[];
};

struct quic_queue {
    struct skein_list packets;
    size_t count;
    size_t bytes; /* including each struct quic_packet */
};

struct quic_listener {
    char protocol[QUIC_PROTOCOL_BYTES]; /* empty if the slot is free */
    struct skein_list conns;            /* established and not accepted yet */
    struct skein_waitq arrived;
};

/* Ended connections that still repeat their CONNECTION_CLOSE, oldest first. */
struct quic_farewells {
    struct skein_list conns;
    size_t count;
};

/* A table that finds connections by connection ID or stateless reset token. */
struct quic_ids {
    struct hash_table table;
};

struct skein_quic {
    uint64_t magic; /* detects misuse of the handle (base/usage.h) */
    struct skein_shard *shard;
    /* The handle and each connection, pool, relay and waiting call hold one reference. */
    unsigned ref_count;
    struct skein_quic_options options;
    struct skein_quic_stats stats;
    /* The secret for stateless reset tokens. It may stay the same across restarts. */
    uint8_t secret[DIGEST_BYTES];
    /* The secret for Retry tokens. It is new at each start, because the tokens hold timestamps of
     * the monotonic clock, which may not be comparable across restarts. */
    uint8_t retry_secret[DIGEST_BYTES];
    /* The time passed to ngtcp2, which must never go back. Refresh it before calling ngtcp2. */
    uint64_t now_ns;
    bool closing;
    bool has_lost_data; /* a connection that was closed has ended with unacknowledged data */
    struct skein_waitq conn_ended;

    int socket;
    struct skein_addr local;
    bool wildcard, rebinding, stopping, without_gso, heeds_refusals;
    struct skein_scope scope;
    struct owner_hold hold;
    struct skein_task receiver, sender, greeter;

    struct quic_ids ids;
    struct quic_chunks chunks;
    struct skein_list conns;            /* connections that have not ended */
    struct net_guard handshakes;        /* incoming and unfinished */
    struct quic_farewells farewells[2]; /* indexed by the connection's `established` */
    size_t accepted_count;
    size_t extra_budget_bytes; /* set by quic_budget_for_all, or 0 */
    size_t planned_bytes;      /* what the unfinished handshakes would be promised (budget.c) */
    size_t owed_bytes;         /* the part of that which they must get if they succeed */
    struct quic_rejection_handler rejections;

    struct quic_listener listeners[SKEIN_TLS_PROTOCOL_COUNT_MAX];
    size_t listener_count;
    struct quic_queue first_packets;
    struct skein_waitq first_packet_arrived;
    uint64_t stateless_at_ns; /* rate-limits the answers to packets without a connection */

    struct skein_list due;       /* connections that the sender must visit */
    struct quic_queue loose;     /* finished packets that wait for the sender */
    struct quic_queue forwarded; /* likewise, packets that this endpoint's relay forwards */
    struct skein_waitq sender_idle;

    struct quic_relay_client *relays[QUIC_RELAY_COUNT_MAX];
    size_t relay_count;
    struct skein_waitq relay_tried;
    uint64_t silence_ns; /* set by quic_relay_set_silence, or 0 */
    /* The keep-alive interval from quic_relay_set_keep_alive. It is 0 unless that interval is
     * longer than a second. */
    uint64_t quiet_ns;
    uint32_t id_tag; /* set by quic_relay_only_dial, or 0 */
    bool serves_relay;
    struct quic_tunnels *tunnels; /* see tunnel.h; NULL until the first tunnel */
    struct quic_book *book;       /* see address_book.h; NULL until the first entry */
};

/* The state with which an outgoing connection moves from a relay to a direct path, and back. */
struct quic_punch {
    struct skein_addr hints[SKEIN_QUIC_ADDR_COUNT_MAX];
    size_t hint_count;
    unsigned attempt_count;
    bool awaits_answer; /* the next RELAY_ANSWER starts an attempt at a direct path */
    uint64_t called_ns, answered_ns[QUIC_RELAY_COUNT_MAX];
    uint64_t next_ns;
    uint64_t heard_ns;
    bool is_suspect;  /* the direct path seems to have failed */
    uint64_t ping_ns; /* the idle time after which a ping is sent; 0 disables pings */
    /* The number and times of the sends since the peer was last heard. */
    unsigned unanswered_count;
    uint64_t first_unanswered_ns, last_unanswered_ns;
};

/* A channel carries relayed packets outside the QUIC connection to the relay (relay_channel.c). */
struct quic_channel {
    struct {
        uint8_t id[QUIC_ID_BYTES], mask[SKEIN_PUBLIC_KEY_BYTES];
    } secret; /* chosen by the relay, and sent to the client when it registers */
    /* Handles a RELAY_PACKET message (relay_wire.h). It runs on the receiver's fiber. */
    void (*on_message)(struct quic_channel *channel, uint8_t *message, size_t count);
};

/* What is known about the long packets on a connection's current path (mtu.c). */
struct quic_mtu {
    bool is_exceeded;  /* the kernel has refused a packet as too large */
    uint64_t check_ns; /* when to look for stalled streams; 0 if no long packet is in doubt */
    size_t stream_packet_bytes; /* a lower limit after a stall, or 0 */
    uint64_t next_probe_ns;
    unsigned probe_count;
    struct {
        int64_t stream_id;
        size_t unacked_bytes; /* of that stream, up to the probe's end; 0 without a probe */
        size_t packet_bytes, loss_count;
        uint64_t deadline_ns;
    } probe;
    /* The losses of long datagrams since one as long has arrived, and the shortest of them. */
    unsigned datagram_loss_count;
    uint64_t lost_packet_bytes;
    uint64_t datagram_loss_ns, short_datagrams_until_ns;
};

struct skein_quic_conn {
    uint64_t magic; /* detects misuse of the handle (base/usage.h) */
    struct skein_quic *quic;
    /* The handle and each stream hold one reference. The connection holds one itself while it is
     * alive, and one while it repeats its CONNECTION_CLOSE. */
    unsigned ref_count;
    ngtcp2_conn *ng; /* NULL once the connection has ended */
    int error;       /* why it ended */
    bool dialed, established, address_proved;
    bool released;  /* the program has closed its handle */
    bool finishing; /* the connection closes once all its data is acknowledged */
    struct quic_route route;
    uint16_t probed_number;                 /* of the dialer's latest new path (path.c) */
    struct compat_retirements *retirements; /* inside `ng`; NULL if retire.c does not need it */
    uint32_t fixed_packet_bytes;            /* 0 if ngtcp2 discovers the size */
    struct quic_mtu mtu;
    struct skein_list link; /* in conns, and then in farewells */
    struct net_guard_entry handshake;
    struct skein_list wait_link; /* in a listener's conns */
    struct skein_list ids;
    /* writes_challenge: the packet being written has a PATH_CHALLENGE. has_short_challenge: the
     * current path validation has sent a challenge in a packet below the minimum size. */
    bool writes_challenge, has_short_challenge;
    bool is_stranded; /* ngtcp2 has given up the path, and sends nothing until the peer moves */

    struct skein_list due_link;
    struct skein_timer timer;
    /* The probe timer that ngtcp2 0.12.1 lacks for datagrams (send.c): when it expires, or 0, and
     * how often it has expired in a row. */
    uint64_t stuck_probe_ns;
    unsigned stuck_probe_count;
    uint64_t expiry_ns;   /* ngtcp2's next timer, as last read by the sender fiber */
    uint64_t deadline_ns; /* the deadline of the handshake, or of a graceful close */
    uint64_t idle_timeout_ns;
    uint64_t keep_alive_ns; /* as configured; once established, the interval that applies */
    /* After a move, the connection pings until the peer answers at our new address (path.c). */
    enum { QUIC_ANNOUNCEMENT_NONE, QUIC_ANNOUNCEMENT_DUE, QUIC_ANNOUNCEMENT_SENT } announcement;
    uint64_t settled_ns; /* until then, the peer may be validating that address */
    /* The bytes and packets received since the sender fiber last processed this connection. Their
     * acknowledgement is being delayed (receive.c). */
    size_t held_bytes, held_count;
    bool delivered;

    /* Flow control; see budget.c. */
    size_t window_bytes, planned_window_bytes;
    size_t first_stream_window_bytes; /* as announced in the handshake */
    size_t unread_bytes, unreturned_bytes, unacked_bytes;
    uint64_t largest_credit_bytes;
    ngtcp2_mem allocator;
    struct skein_list allocations;
    size_t library_bytes;

    struct skein_list streams;
    struct skein_list sendable[SKEIN_QUIC_PRIORITY_COUNT];
    struct skein_list starved;  /* streams that wait for the connection's credit */
    struct skein_list incoming; /* streams that were not accepted yet */
    struct skein_list opened;   /* our own streams that the sender has not seen yet */
    size_t stream_count, stream_count_peak, held_stream_count;
    /* On a connection to a relay, the send time of the oldest unanswered message; otherwise 0. */
    uint64_t asked_ns;
    uint64_t last_used_ns;      /* when a stream was last closed */
    struct skein_waitq changed; /* woken when a stream arrives or the connection ends */
    /* Fibers that wait for the peer's stream limit, and how many of them were woken for a stream
     * but have yet to open it. */
    struct skein_waitq openers;
    size_t woken_opener_count;
    /* Streams whose writers wait for the connection's buffer space, in their order of arrival. */
    struct skein_list writers[SKEIN_QUIC_PRIORITY_COUNT];
    /* Whether a stream waits for its own credit, and when to ask ngtcp2 about such streams again
     * (fill.c); 0 if no packet has arrived since. */
    bool has_blocked_stream;
    uint64_t recheck_ns;
    struct skein_waitq *dialer; /* NULL while no fiber waits for the handshake */

    struct quic_queue datagrams_in, datagrams_out;
    struct skein_waitq datagram_arrived;

    ngtcp2_crypto_conn_ref tls_ref;
    struct tls_session tls;
    size_t handshake_bytes;
    int handshake_error; /* set by a callback that refuses the peer */
    struct skein_identity identity;
    struct skein_tls_error *out_error; /* where the dialer wants the handshake's error, or NULL */
    char protocol[QUIC_PROTOCOL_BYTES];
    char algorithms[128];
    uint64_t close_code;
    /* The reason phrase of the peer's CONNECTION_CLOSE, in which a relay sends the details of a
     * refusal. A phrase of any other length is not stored. */
    uint8_t close_details[QUIC_RELAY_DETAILS_BYTES];
    struct quic_packet *farewell;
    unsigned farewell_repeat_count;
    struct quic_punch *punch;
    struct quic_channel *channel; /* borrowed until the connection ends; may be NULL */
};

struct quic_stream {
    struct skein_stream base;
    struct skein_quic_conn *conn;
    int64_t id;
    bool held;   /* the program has the stream open, or has yet to accept it */
    bool known;  /* ngtcp2 still has the stream */
    bool remote; /* the peer opened it */
    enum skein_quic_priority priority;
    struct skein_list link, send_link, writer_link;
    struct skein_list incoming_link; /* in the connection's `incoming` or `opened` */

    struct quic_buffer in;
    size_t window_bytes, unreturned_bytes;
    bool in_ended;
    int in_error;
    struct skein_waitq readable;
    /* The buffer of a reader that waits; arriving data goes there without another copy. */
    uint8_t *direct;
    size_t direct_capacity, direct_bytes;

    struct quic_buffer out;
    uint64_t progress_ns; /* since when its oldest bytes in flight await their acknowledgement */
    bool fin_wanted, fin_sent, fin_acked;
    bool is_cut; /* a write is waiting or has failed, so the data has no clean end */
    int out_error;
    struct skein_waitq writable;
};

/* ---- endpoint.c ---- */
void quic_unref(struct skein_quic *quic);
struct quic_listener *quic_find_listener(struct skein_quic *quic, const char *protocol);
/* Stops serving a protocol, and closes its connections that were not accepted. */
void quic_unlisten(struct skein_quic *quic, const char *protocol);
bool quic_protocol_is_valid(const char *protocol);

/* ---- packet.c ---- */
/* Returns NULL if memory ran out. @route and @data may be NULL. */
struct quic_packet *quic_packet_new(const struct quic_route *route, const void *data, size_t count);
void quic_queue_init(struct quic_queue *queue);
void quic_queue_push(struct quic_queue *queue, struct quic_packet *packet);
struct quic_packet *quic_queue_first(struct quic_queue *queue);
struct quic_packet *quic_queue_pop(struct quic_queue *queue);
void quic_queue_clear(struct quic_queue *queue);
bool quic_addr_equal(const struct skein_addr *a, const struct skein_addr *b);
/* Returns whether two routes have the same addresses. Their keys and relay numbers are ignored. */
bool quic_route_equal(const struct quic_route *a, const struct quic_route *b);

/* ---- path.c ---- */
/* A connection's first path has the @number 0. */
void quic_route_to_path(const struct quic_route *route, bool is_dialer, uint16_t number,
                        ngtcp2_path_storage *out_path);
/* Sets the addresses of @route from @path, and leaves the route's key unchanged. */
void quic_route_from_path(struct quic_route *route, const struct skein_quic_conn *conn,
                          const ngtcp2_path *path);
/* Gives the path under which ngtcp2 gets a packet that has arrived on @route. */
void quic_path_of_packet(const struct skein_quic_conn *conn, const struct quic_route *route,
                         ngtcp2_path_storage *out_path);
/* Moves a dialed connection to @route, at once or when the peer has answered there. Returns 0, or
 * an error of ngtcp2. */
int quic_conn_migrate(struct skein_quic_conn *conn, const struct quic_route *route,
                      bool is_immediate);
/* Moves a dialed connection to its endpoint's new address, or ends it if it cannot move. */
void quic_conn_follow_endpoint(struct skein_quic_conn *conn);
/* Call it when packets have left while an announcement was due. */
void quic_conn_note_announcement(struct skein_quic_conn *conn);

/* ---- ids.c ---- */
enum quic_id_kind { QUIC_ID_CONNECTION, QUIC_ID_RESET_TOKEN, QUIC_ID_CHANNEL };
void quic_ids_init(struct quic_ids *ids);
void quic_ids_deinit(struct quic_ids *ids);
void quic_ids_add(struct skein_quic_conn *conn, enum quic_id_kind kind, const uint8_t *data,
                  size_t count);
void quic_ids_remove(struct skein_quic_conn *conn, enum quic_id_kind kind, const uint8_t *data,
                     size_t count);
/* Removes a connection ID later, when packets with that ID can no longer be expected. */
void quic_ids_retire(struct skein_quic_conn *conn, const uint8_t *data, size_t count);
void quic_ids_remove_all(struct skein_quic_conn *conn);
struct skein_quic_conn *quic_ids_find(const struct quic_ids *ids, enum quic_id_kind kind,
                                      const uint8_t *data, size_t count);
void quic_id_generate(const struct skein_quic *quic, ngtcp2_cid *out_id);
/* The shard that issued the ID, or -1 if it is not one of ours. */
int quic_id_shard(const struct skein_quic *quic, const uint8_t *data, size_t count);
void quic_reset_token(const struct skein_quic *quic, const uint8_t *id, size_t count,
                      uint8_t *out_token);

/* ---- shards.c ---- */
/* Joins the endpoints that share a port across shards, and adopts their shared secrets. */
int quic_shards_join(struct skein_quic *quic);
void quic_shards_leave(struct skein_quic *quic);
void quic_shards_forward(struct skein_quic *quic, unsigned shard, const struct quic_route *route,
                         const uint8_t *data, size_t count);

/* ---- receive.c ---- */
int quic_receiver_main(void *quic);
/* Handles a datagram from a socket or a tunnel, which is a QUIC packet or belongs to a channel. */
void quic_receive_datagram(struct skein_quic *quic, const struct quic_route *route, uint8_t *data,
                           size_t count);
/* The entry point of every packet. The caller has refreshed quic->now_ns. */
void quic_receive(struct skein_quic *quic, const struct quic_route *route, const uint8_t *data,
                  size_t count);
void quic_conn_receive(struct skein_quic_conn *conn, const struct quic_route *route,
                       const uint8_t *data, size_t count);

/* ---- refusal.c ---- */
/* Handles one error from the socket's error queue. Returns false if there is none. */
bool quic_take_refusal(struct skein_quic *quic);

/* ---- greet.c ---- */
void quic_greeter_init(struct skein_quic *quic);
int quic_greeter_main(void *quic);
/* Handles a packet that belongs to no connection. */
void quic_greet(struct skein_quic *quic, const struct quic_route *route,
                const ngtcp2_version_cid *ids, const uint8_t *data, size_t count);
void quic_send_retry(struct skein_quic *quic, const struct quic_route *route, const uint8_t *data,
                     size_t count);
bool quic_stateless_allowed(struct skein_quic *quic);
/* Reports a rejected connection to the handler that quic_report_rejections has set, if any. */
void quic_note_rejection(struct skein_quic *quic, const struct quic_route *route, int error,
                         const char *why);

/* ---- send.c ---- */
/* How long an acknowledgement is delayed so that it can share a packet with a reply. */
#define QUIC_ACK_HOLD_NS (5 * MS_NS)
int quic_sender_main(void *quic);
/* Makes the sender fiber process the connection, after the fibers that are runnable now. */
void quic_conn_schedule(struct skein_quic_conn *conn);
void quic_send_loose(struct skein_quic *quic, const struct quic_route *route, const void *data,
                     size_t count);

/* ---- mtu.c ---- */
/* The packet size that was configured or discovered for the current path. */
size_t quic_conn_packet_bytes(struct skein_quic_conn *conn);
/* The size of packets that carry datagrams, which is less while long datagrams vanish. */
size_t quic_mtu_datagram_packet_bytes(struct skein_quic_conn *conn);
/* Like quic_conn_fill, but it keeps the packet short if the path drops long ones. */
ngtcp2_ssize quic_mtu_fill(struct skein_quic_conn *conn, ngtcp2_path *out_path, uint8_t *out,
                           size_t bytes_max);
/* Looks for stalled streams, if mtu.check_ns has come. */
void quic_mtu_check(struct skein_quic_conn *conn);
void quic_mtu_on_acked(struct quic_stream *stream, size_t count);
/* A datagram's id is the size of its packet up to the datagram's end, without streams' data. */
int quic_mtu_on_datagram_acked(ngtcp2_conn *ng, uint64_t id, void *arg);
int quic_mtu_on_datagram_lost(ngtcp2_conn *ng, uint64_t id, void *arg);

/* ---- fill.c ---- */
bool quic_conn_has_sendable(const struct skein_quic_conn *conn);
/* Call it whenever a packet has arrived. */
void quic_conn_plan_recheck(struct skein_quic_conn *conn);
void quic_conn_check_credit(struct skein_quic_conn *conn);
/* Returns the packet's size, 0 if nothing can be sent now, or an error of ngtcp2. */
ngtcp2_ssize quic_conn_fill(struct skein_quic_conn *conn, ngtcp2_path *out_path, uint8_t *out,
                            size_t bytes_max);

/* ---- handshake.c ---- */
#define QUIC_SILENCE_TEXT "the peer did not answer in time; check its address and that UDP passes"

struct quic_dial {
    const struct skein_quic_peer *peer;
    const char *protocol;
    const char *older_protocol; /* offered second; may be NULL */
    /* Without an idle timeout, both come from the endpoint's options. */
    uint64_t idle_timeout_ns, keep_alive_ns;
    uint32_t packet_bytes_min;       /* if set, path MTU discovery is not used */
    const struct skein_addr *tunnel; /* tried after the peer's addresses; may be NULL */
};
int quic_conn_start_client(struct skein_quic_conn *conn, const struct quic_dial *dial);
/* Starts the server's side of a handshake. @original_id is set only after a Retry. */
int quic_conn_start_server(struct skein_quic_conn *conn, const ngtcp2_pkt_hd *header,
                           const ngtcp2_cid *original_id);
/* Sends pings after @interval_ns of silence, or none if it is SKEIN_NEVER. */
void quic_conn_set_keep_alive(struct skein_quic_conn *conn, uint64_t interval_ns);
/* Records why a handshake failed, unless a reason is known already. */
void quic_conn_explain(struct skein_quic_conn *conn, enum skein_tls_failure failure,
                       const char *text);

/* ---- conn.c ---- */
struct skein_quic_conn *quic_conn_new(struct skein_quic *quic, const struct quic_route *route);
void quic_conn_unref(struct skein_quic_conn *conn);
/* Ends the connection and may free it. @reason is sent to the peer unless it is NULL. */
void quic_conn_end(struct skein_quic_conn *conn, int error, const ngtcp2_ccerr *reason);
/* Like quic_conn_end, for an error that ngtcp2 has returned. */
void quic_conn_fail(struct skein_quic_conn *conn, int library_error);
/* Like skein_quic_conn_abort, but also sends @details unless it is NULL. The peer finds those bytes
 * in its connection's close_details. */
void quic_conn_abort_with(struct skein_quic_conn *conn, uint64_t code, const uint8_t *details);
void quic_conn_end_farewell(struct skein_quic_conn *conn);
void quic_conn_finish(struct skein_quic_conn *conn, uint64_t deadline_ns);
/* Starts a graceful close if the program has closed the connection's handle and every stream. */
void quic_conn_check_released(struct skein_quic_conn *conn);
/* Returns whether a connection that is finishing has nothing left to wait for. */
bool quic_conn_is_finished(struct skein_quic_conn *conn);
bool quic_conn_has_peer_key(const struct skein_quic_conn *conn, const struct skein_public_key *key);

/* ---- dial.c ---- */
int quic_dial(struct skein_quic *quic, const struct quic_dial *dial,
              struct skein_quic_conn **out_conn, struct skein_tls_error *out_error,
              uint64_t deadline_ns);

/* ---- budget.c ---- */
bool quic_budget_has_room(const struct skein_quic *quic);
/* Chooses first_stream_window_bytes, before the handshake. */
void quic_budget_plan(struct skein_quic_conn *conn);
/* Drops that plan, when the handshake has ended in any way. */
void quic_budget_end_plan(struct skein_quic_conn *conn);
/* The window that a stream has when it is opened, by the peer (@remote) or here. */
size_t quic_budget_opening_window(const struct skein_quic_conn *conn, bool remote);
size_t quic_budget_stream_window(const struct skein_quic_conn *conn);
/* Gives the connection the largest window that the budget allows. Returns false if the budget is
 * exhausted. */
bool quic_budget_grant(struct skein_quic_conn *conn);
void quic_budget_release(struct skein_quic_conn *conn);
/* Accounts for @count bytes that the program has read or discarded, which may be 0. */
void quic_budget_return(struct skein_quic_conn *conn, size_t count);
size_t quic_budget_write_room(const struct quic_stream *stream);
size_t quic_budget_datagram_bytes(const struct skein_quic_conn *conn);
bool quic_budget_is_exceeded(const struct skein_quic_conn *conn);
void quic_budget_init_allocator(struct skein_quic_conn *conn);
/* Frees any of ngtcp2's allocations that remain, so that a leak in its error handling is
 * harmless. */
void quic_budget_deinit_allocator(struct skein_quic_conn *conn);

/* ---- stream.c, stream_events.c ---- */
struct quic_stream *quic_stream_new(struct skein_quic_conn *conn, int64_t id, bool remote);
/* Frees the stream once neither the program nor ngtcp2 has it. */
void quic_stream_check_unused(struct quic_stream *stream);
/* Queues the stream for the sender if it has anything to send. */
void quic_stream_schedule(struct quic_stream *stream);
/* Wakes the writer that is next in line for the connection's buffer space, if any. */
void quic_conn_wake_writer(struct skein_quic_conn *conn);
void quic_stream_fail_output(struct quic_stream *stream, int error);
/* Records that ngtcp2 has dropped the stream. Reading and writing, unless finished, fail with
 * @in_error and @out_error. */
void quic_stream_forget(struct quic_stream *stream, int in_error, int out_error);
/* Tells the peer about the newly opened streams that have nothing to send. Returns 0, or an error
 * of ngtcp2. */
int quic_conn_announce_streams(struct skein_quic_conn *conn);
void quic_stream_set_callbacks(ngtcp2_callbacks *callbacks);

/* ---- datagram.c ---- */
size_t quic_datagram_bytes_max(struct skein_quic_conn *conn);
int quic_datagram_sendv(struct skein_quic_conn *conn, const struct iovec *iov, int iov_count);
int quic_on_datagram(ngtcp2_conn *ng, uint32_t flags, const uint8_t *data, size_t count,
                     void *conn);

/* ---- relay_channel.c ---- */
#define QUIC_CHANNEL_HEADER_BYTES (1 + QUIC_ID_BYTES + SKEIN_PUBLIC_KEY_BYTES)
void quic_channel_open(struct skein_quic_conn *conn, struct quic_channel *channel);
void quic_channel_put_header(const struct quic_channel *channel, const uint8_t *key, uint8_t *out);
/* Queues a packet from the sender @key for forwarding to the relay's client at @conn. Returns 0, or
 * -SKEIN_EAGAIN. */
int quic_channel_forward(struct skein_quic_conn *conn, const uint8_t *key, const uint8_t *data,
                         size_t count);
/* Handles a datagram that begins with a zero byte. Returns false if it belongs to no channel. */
bool quic_channel_receive(struct skein_quic *quic, const struct quic_route *route, uint8_t *data,
                          size_t count);

/* ---- relay_client.c ---- */
/* Returns the relay connection whose channel carries the packets for @route, or NULL if they must
 * be sent with quic_relay_send. */
struct skein_quic_conn *quic_relay_carrier(struct skein_quic *quic, const struct quic_route *route);
/* Sends a message to the peer whose key is in @route. It uses the relay that @route names if the
 * endpoint is registered there, and otherwise all relays. */
void quic_relay_send(struct skein_quic *quic, const struct quic_route *route, enum relay_kind kind,
                     const void *body, size_t count);
/* Handles a message from relay @index, of at least RELAY_HEADER_BYTES. The caller has refreshed
 * quic->now_ns. */
void quic_relay_receive(struct skein_quic *quic, size_t index, const uint8_t *message,
                        size_t count);
bool quic_relay_owns(const struct skein_quic *quic, const struct skein_quic_conn *conn);
/* Makes @server, which runs on this endpoint, one of its relays. Returns its index, or an error. */
int quic_relay_add_own(struct skein_quic *quic, const struct skein_public_key *key,
                       struct skein_quic_relay *server);
void quic_relay_remove_own(struct skein_quic *quic, size_t index);
void quic_relay_stop(struct skein_quic *quic);

/* ---- relay_server.c ---- */
/* Forwards a message that was sent by the endpoint on which @relay itself runs. */
void quic_relay_forward_own(struct skein_quic_relay *relay, enum relay_kind kind,
                            const struct skein_public_key *to, const void *body, size_t count);

/* ---- punch.c ---- */
/* Starts monitoring the path of an outgoing connection that can use relays (conn->punch is set).
 * Returns the keep-alive interval to use, which is at most @keep_alive_ns. */
uint64_t quic_punch_watch(struct skein_quic_conn *conn, uint64_t keep_alive_ns);
/* Checks whether a connection that can use relays (conn->punch is set) should look for another
 * path. The sender fiber calls it whenever it processes the connection. Returns when to call it
 * again. */
uint64_t quic_punch_tend(struct skein_quic_conn *conn, bool has_sent);
/* Makes every relayed connection look for a direct path again soon. */
void quic_punch_again(struct skein_quic *quic);
/* Handles a RELAY_CALL. @observed is the sender's address as the relay sees it, and @inside holds
 * this endpoint's own addresses. */
void quic_punch_on_call(struct skein_quic *quic, const struct quic_route *from,
                        const struct skein_addr *observed, const struct skein_addr inside[2]);
void quic_punch_on_answer(struct skein_quic *quic, const struct quic_route *from,
                          const struct skein_addr *observed);

#endif
