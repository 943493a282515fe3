/* SPDX-License-Identifier: Apache-2.0 */
#ifndef MSG_SOCKET_H
#define MSG_SOCKET_H

#include "base/hash/table.h"
#include "base/list.h"
#include "base/units.h"
#include "core/owner.h"
#include "msg/feed.h"
#include "msg/pool.h"
#include "msg/topic/topic.h"
#include "msg/queue/buffer.h"
#include "msg/queue/store.h"
#include "net/guard.h"
#include "skein/fiber.h"
#include "skein/msg.h"
#include "skein/msg_transport.h"
#include "skein/timer.h"

/*
 * A messaging socket. docs/design/protocols.md explains the design.
 *
 *   send.c, pattern/ --> wire/ encodes --> a peer's send queue --> peer/writer.c --> stream
 *   recv.c <-- inbox <-- pattern/ <-- wire/ parses in place <-- peer/reader.c <----- stream
 */

#define MSG_ERROR_BYTES ((size_t)SKEIN_WHY_BYTES_MAX)
#define MSG_UNLIKELY(condition) __builtin_expect(!!(condition), 0)

struct msg_peer;
struct msg_request;

/* What the sockets of one shard share. It exists while one of them is open. */
struct msg_shard {
    struct skein_list neighbours; /* the sockets of a simulated shard (peer/neighbour.c) */
    size_t socket_count;
    uint64_t opened_count;
    uint64_t serial; /* the serial of the latest subscription at a proxy (pattern/fetch.c) */
    struct msg_buffers *buffers;
    struct hash_table inproc_listeners; /* by the hashes of their names (transport/inproc.c) */
    struct skein_waitq gathering;       /* the proxies that pause to let publications gather */
};

/* A lane is a ring buffer of one sender's unread messages. The inbox serves its lanes in turn. */
struct msg_lane {
    struct skein_msg *slots;
    size_t first, count, capacity;
    struct skein_list link; /* in the inbox's `turns` list while the lane has messages */
    /* The connections that add to the lane; it is freed once it has none and is empty. */
    size_t refs;
    size_t draining_count; /* those of them that are only being read to their end */
    uint64_t origin;       /* identifies the sender across its connections; 0 if that is unknown */
    struct skein_list origin_link; /* in the inbox's `lanes` */
    bool conflates;
    bool shrinks; /* the sender is idle, so the slots are freed once they are empty */
};

/* Received messages that the application has not taken. */
struct msg_inbox {
    size_t count;
    struct skein_list turns;
    struct hash_table lanes; /* the lanes whose origin is known, by that origin */
    /* The lane that all peers share, in patterns that keep all messages in a single order. */
    struct msg_lane common;
    struct msg_store latest; /* conflation: an entry for each message of `common`, by topic */
    struct skein_waitq readable;
    struct skein_waitq drained; /* readers that wait for the socket's budget */
};

/* The part of the receive budget that large, half-received messages hold (peer/reader.c). */
struct msg_partials {
    size_t bytes;
    size_t inbox_bytes_max;     /* the rest of the budget, which the inbox may use */
    struct msg_peer *overdrawn; /* the one peer that may exceed the limit */
    struct skein_waitq released;
};

/* The peers that can be sent to. */
struct msg_peers {
    struct msg_peer **ready; /* dense, in no particular order */
    size_t count, capacity;
    size_t next;                  /* the index of the peer whose turn is next */
    struct msg_peer **slots;      /* indexed by the low half of a peer's id */
    size_t slot_count, slot_next; /* at least half of the slots are free */
    uint32_t serial;              /* the high half of the last id */
    size_t share_bytes; /* the part of the socket's send budget that is reserved for each peer */
    size_t lent_bytes;  /* how far the shared part exceeds half of that budget (peer/stall.c) */
    struct net_guard handshaking; /* connections that are not peers yet */
    /* How many handshaking connections have sent nothing yet, and are awaited by a PUB without a
     * deadline. */
    size_t silent_count;
    struct skein_list draining; /* former peers that are still being read */
    size_t draining_count;
    /* The accepted connections that have not failed, by their ids and by their predecessors'. */
    struct hash_table by_connection, by_previous;
    size_t metrics_count;
};

/* The outstanding requests of a REQ, or the surveys of a SURVEYOR. */
struct msg_requests {
    struct msg_request **table; /* indexed by the low bits of a request's id; at most half full */
    size_t capacity;
    uint32_t last_id;
    /* The requests that use the socket's default timeout. They are appended as they start, so the
     * list is sorted by deadline. */
    struct skein_list usual;
    struct skein_list others; /* requests with a deadline of their own */
    struct skein_list unsent; /* requests that wait for a peer that has room */
    struct skein_list spare;
    /* The submitted requests by their tags, which only a socket that has cancelled one keeps. */
    struct hash_table by_tag;
    bool has_cancelled;
    size_t kept_bytes; /* the size of the copies for sending later, which count as queued */
    /* Fires at the deadline of the first request in `usual`, or earlier. */
    struct skein_timer timer;
    bool timer_is_armed;
};

/* The send queues of connections that have ended, oldest messages first (pattern/leftover.c). */
struct msg_leftovers {
    struct skein_list queues;
    bool go_first; /* there are leftovers, and new messages wait until they are sent */
};

/* The state of waiting for peers while closing. All zeros means that the wait has not begun. */
struct msg_linger {
    uint64_t begun_ns, until_ns;
    uint64_t written_count;     /* the socket's written_count at the last check */
    uint64_t sample_ns, log_ns; /* when to look at each peer, and to log the wait */
    bool has_sampled, has_logged_loss;
};

/* What other threads of this process can see of a socket (peer/neighbour.h). */
struct msg_neighbour {
    struct skein_list link;
    uint64_t taken_count;                /* messages that have left the inbox */
    const uint64_t *threads_taken_count; /* NULL unless the socket serves threads */
};

/* The message counts of a connection that has ended. After a reconnect, both sides compare them to
 * find out which messages were lost. */
struct msg_ledger {
    uint64_t connection_id;
    uint64_t written_count, confirmed_count, read_count;
    uint64_t peer_id, resender_id; /* resender_id is 0 unless the peer repeats its requests */
    uint64_t url_hash;             /* the hash of the endpoint's URL, if this side has dialed */
};

/* A buffer of the application that waits for the body of a message (peer/target.c). */
struct msg_target {
    uint8_t *data; /* NULL if no buffer is waiting */
    size_t capacity;
    uint64_t received_count; /* the socket's count of received messages when the wait began */
    /* Another message already waits in the threads' inbox (thread/inbox.c), and must be received
     * first. */
    bool is_overtaken;
    bool is_withdrawn, is_filled;
    struct skein_msg *out_message;
    struct msg_peer *peer;      /* the peer that is reading into the buffer */
    uint8_t *hole;              /* where the body lies in that peer's buffer */
    size_t count;               /* bytes of the body so far */
    uint64_t expected_until_ns; /* the application will probably offer the next buffer by then */
};

/* The filters of a SUB (pattern/subscribe.c). */
struct msg_filters {
    struct topic_subscriber own; /* this socket as a subscriber in its own `topics` */
    /* The text of each filter up to its first wildcard, which is all that SP and ZMTP can use. */
    struct topic_index prefix_index;
    struct topic_subscriber prefixes;
    bool has_prefixes; /* they are indexed only once such a peer has connected */
    int error; /* the error of a refused subscription since the last skein_msg_wait_subscribed */
    /* Adds the filters that threads have queued, before a message is matched. May be NULL. */
    void (*catch_up)(void *arg);
    void *catch_up_arg;
};

/* An index of the topics in a PUB's `cache`, so that a filter need not be tested against every
 * topic (pattern/last_value.c). */
struct msg_last_values {
    struct topic_index index;
    struct topic_subscriber topics;
    uint64_t serial; /* the `tag` of the latest entry */
    uint32_t search_id;
    size_t waiting_bytes; /* memory of the queued last values that the cache does not account for */
};

/* The refusal reasons that were reported as events in the last second, to limit their rate
 * (peer/refusal.c). */
struct msg_recent_refusals {
    uint64_t until_ns;
    unsigned reason_mask;
};

/* The options of skein_msg_set. */
struct msg_settings {
    uint32_t subscription_count_max, ipc_mode;
    size_t subscription_bytes_max;
    uint64_t outstanding_max, gather_ns;
    enum skein_msg_hold hold;
    bool send_deadlines, close_gives_up, close_may_give_up;
};

struct skein_msg_socket {
    uint64_t magic; /* base/usage.h */
    struct skein_shard *shard;
    enum skein_msg_pattern pattern; /* PUB and SUB also stand for XPUB and XSUB */
    bool is_xpub_or_xsub;           /* the socket is an XPUB or an XSUB */
    bool heartbeat_chosen;          /* the application has set a heartbeat option explicitly */
    bool linger_chosen;             /* the application has set the linger time explicitly */
    /* The application has set peer_send_bytes_max, peer_recv_bytes_max or request_count_max. */
    bool peer_send_chosen, peer_recv_chosen, request_count_chosen;
    bool is_proxied; /* the socket is the front or the back of a running proxy */
    bool closing;
    bool yield_due; /* a batch is full, so the sender should let the writers run */
    size_t batch_bytes, burst_bytes;
    size_t bulk_batch_bytes; /* the size of a batch that ends with a large body */
    /* The most bytes in a send queue; later messages wait in the backlog. */
    size_t committed_bytes_max;
    size_t read_bytes_max;
    struct skein_msg_options options; /* with the defaults filled in */
    /* The settings as they were given, and with the defaults filled in. */
    struct msg_settings given, settings;
    struct skein_msg_stats stats;
    struct msg_inbox inbox;
    struct msg_neighbour neighbour;
    struct msg_partials partials;
    struct msg_peers peers;
    struct hash_table routes; /* a ROUTER's ready peers, by their routing ids */
    struct msg_requests requests;
    struct msg_leftovers leftovers;
    struct msg_linger linger; /* the wait for peers while the socket closes */

    struct topic_index topics; /* PUB: its peers' subscriptions. SUB: its own filters. */
    /* PUB: the last values. REP and ROUTER: recent replies. DEALER: the envelopes of raw requests.
     */
    struct msg_store cache;
    struct hash_table cache_by_peer; /* the envelopes by worker, or the last values by publisher */
    /* XPUB: the subscribed prefixes; an entry's `id` counts its subscriptions. */
    struct msg_store prefixes;
    uint64_t sweep_ns; /* raw DEALER: when to look for expired envelopes */
    uint64_t stamp_us, stamp_at_ns;

    struct skein_waitq room;    /* woken when a send queue has shrunk, or a peer has come or gone */
    struct skein_waitq changed; /* woken when the peers, the subscriptions or the callers change */
    size_t caller_count;        /* fibers that are suspended in a call */

    struct skein_list endpoints;
    /* The endpoints by their numbers, and the dialers of a PUB or SUB by the hashes of their URLs.
     */
    struct hash_table endpoints_by_number, dialers_by_url;
    int endpoint_count;
    struct msg_ledger *ledgers;
    size_t ledger_count;
    struct skein_msg_close_report report;

    uint64_t id;   /* random; identifies this socket to peers across connections */
    uint64_t seed; /* the secret seed of the hash tables */
    struct owner_hold hold;
    struct msg_shard *shared;
    struct skein_dns *own_dns;
    struct skein_histogram *latency;
    uint64_t retransmit_count;
    uint64_t written_count; /* messages that a transport has taken */
    char name[64];
    uint8_t routing_id[SKEIN_MSG_ROUTING_ID_BYTES_MAX];
    struct msg_target target;
    struct msg_filters filters;
    struct msg_last_values last_values;
    struct msg_proxy_state proxy_state;
    struct msg_pool pool;
    struct msg_recent_refusals refusals; /* the recent refusals of the application's own messages */
    char last_error[MSG_ERROR_BYTES];
    /* Lets a socket for threads keep a copy of the last error. */
    void (*on_error)(void *arg, const char *text);
    void *on_error_arg;
    uint32_t mute_count;     /* dialed connections that have ended without delivering anything */
    uint64_t drain_until_ns; /* how long transports may still deliver; 0 until the close */
};

struct msg_endpoint {
    struct skein_list link;
    struct skein_msg_socket *socket;
    int number;
    struct skein_list number_link, url_link; /* in the socket's two indexes of endpoints */
    uint64_t number_key, url_key;
    struct skein_list peers; /* the connections whose fibers have not ended, in any state */
    struct skein_msg_endpoint_options options; /* the strings in these options are copies */
    struct skein_msg_place place;
    void *listener;
    struct skein_scope scope; /* the fiber that accepts or dials, and those of the connections */
    char url[SKEIN_MSG_URL_BYTES];
    char address[SKEIN_MSG_URL_BYTES];
    size_t hook_count;    /* the connections that are in its hook */
    bool has_hook_stream; /* its hook has put a stream of its own around a connection */
    bool is_sealed;       /* it makes no new connections (msg_endpoints_seal) */

    /* Only a dialer uses the remaining fields. */
    struct skein_waitq ended;
    uint64_t repeat_count; /* further calls of connect that share this endpoint */
    bool was_connected;
    bool was_useful; /* the last connection worked, so the backoff starts over */
    bool sp_pair0;   /* the listener speaks version 0 of SP's pair protocol */
    uint64_t previous_connection_id;
};

/* msg_explain - format a cause into @out_why, which may be NULL. **Returns** @error. */
int msg_explain(int error, char *out_why, const char *format, ...)
    __attribute__((format(printf, 3, 4)));

/* msg_socket_note_error - set what skein_msg_last_error returns. */
void msg_socket_note_error(struct skein_msg_socket *socket, const char *text);

/* msg_socket_wait - wait on @queue on behalf of the application. **Returns** 0; -SKEIN_EAGAIN for
 * SKEIN_MSG_NOW; -SKEIN_ECLOSED, after which the caller must return without suspending; an error of
 * skein_wait. */
int msg_socket_wait(struct skein_msg_socket *socket, struct skein_waitq *queue,
                    uint64_t deadline_ns) SKEIN_MUST_CHECK;

/* msg_linger_next - **Returns** the deadline of a closing socket's next wait, after which it calls
 * this again; 0 if it should give up. It may suspend briefly. api/linger.c has the rules. */
uint64_t msg_linger_next(struct skein_msg_socket *socket, struct msg_linger *linger,
                         uint64_t deadline_ns);

/* msg_listener_report - count and report a connection that the listener at @place has turned away
 * before it could become a peer. @error is -SKEIN_EBUSY at a limit, and @from may be empty. */
void msg_listener_report(struct skein_msg_socket *socket, const struct skein_msg_place *place,
                         const char *from, int error, const char *why);

/* msg_endpoint_is_connected - whether the endpoint with this number has a peer. */
bool msg_endpoint_is_connected(const struct skein_msg_socket *socket, int number);

/* msg_endpoint_close_by - skein_msg_endpoint_close, lingering until @deadline_ns. */
int msg_endpoint_close_by(struct skein_msg_socket *socket, int number, uint64_t deadline_ns);

/* msg_proxy_run - skein_msg_proxy. With @may_resume a cancellation counts as the deadline does, so
 * the messages that wait in a send are kept for the next call. */
int msg_proxy_run(struct skein_msg_socket *front, struct skein_msg_socket *back,
                  struct skein_msg_socket *capture, bool may_resume, uint64_t deadline_ns);

/* msg_proxy_on_close - drop and count what stopped proxies have kept from or for @socket. */
void msg_proxy_on_close(struct skein_msg_socket *socket);

/* msg_proxy_before_close - have the proxies of @socket forward what they have gathered. This may
 * suspend, even if @deadline_ns has passed. */
void msg_proxy_before_close(struct skein_msg_socket *socket, uint64_t deadline_ns);

/* msg_socket_yield - let the writers run, unless the deadline is SKEIN_MSG_NOW. */
void msg_socket_yield(struct skein_msg_socket *socket, uint64_t deadline_ns);

/* msg_socket_enter - keep the socket from being freed until msg_socket_leave and the caller's next
 * suspension. */
void msg_socket_enter(struct skein_msg_socket *socket);
void msg_socket_leave(struct skein_msg_socket *socket);

/* msg_shard_current - the state of this shard's sockets; NULL if none is open. */
struct msg_shard *msg_shard_current(void);

/* msg_endpoints_close - close every endpoint, and wait for the fibers of all connections. */
void msg_endpoints_close(struct skein_msg_socket *socket);

/* How far a socket's endpoints depend on the application's memory and code. */
enum msg_dependence {
    MSG_DEPENDS_TO_CONNECT, /* at most new connections do, which msg_endpoints_seal prevents */
    MSG_DEPENDS_TO_RUN,     /* only closing is independent */
    MSG_DEPENDS_TO_CLOSE,
};

enum msg_dependence msg_endpoints_dependence(const struct skein_msg_socket *socket);

/* msg_endpoints_seal - end and prevent the handshakes that would use what the application has lent
 * to an endpoint. **Returns** whether the socket has a peer, or can still get one. */
bool msg_endpoints_seal(struct skein_msg_socket *socket);

/* msg_patterns_match - whether a socket of @pattern can talk to one of @remote. */
bool msg_patterns_match(enum skein_msg_pattern pattern, enum skein_msg_pattern remote);

/* msg_socket_receives - whether the pattern has messages for the application. */
static inline bool
msg_socket_receives(const struct skein_msg_socket *socket)
{
    return socket->pattern != SKEIN_MSG_PUSH &&
           (socket->pattern != SKEIN_MSG_PUB || socket->is_xpub_or_xsub);
}

/* msg_socket_deals - whether the pattern can distribute work to a pool of workers. */
static inline bool
msg_socket_deals(const struct skein_msg_socket *socket)
{
    return socket->pattern == SKEIN_MSG_REQ || socket->pattern == SKEIN_MSG_PUSH ||
           socket->pattern == SKEIN_MSG_DEALER;
}

/* msg_socket_works - whether the pattern can be a worker of a pool. */
static inline bool
msg_socket_works(const struct skein_msg_socket *socket)
{
    return socket->pattern == SKEIN_MSG_REP || socket->pattern == SKEIN_MSG_PULL ||
           socket->pattern == SKEIN_MSG_DEALER || socket->pattern == SKEIN_MSG_ROUTER;
}

/* msg_socket_has_left - whether the socket is a worker that has left its pool and taken all its
 * work. */
static inline bool
msg_socket_has_left(const struct skein_msg_socket *socket)
{
    return socket->pool.is_leaving && socket->pool.awaited_count == 0 && socket->inbox.count == 0;
}

/* msg_socket_needs_peer - whether the socket has messages that are in no peer's queue yet. */
static inline bool
msg_socket_needs_peer(const struct skein_msg_socket *socket)
{
    return !list_is_empty(&socket->requests.unsent) || !list_is_empty(&socket->leftovers.queues);
}

/* msg_stamp_us - the wall clock, read once in each turn of the shard. */
static inline uint64_t
msg_stamp_us(struct skein_msg_socket *socket)
{
    uint64_t now_ns = skein_coarse_now_ns();
    if (now_ns != socket->stamp_at_ns) {
        socket->stamp_at_ns = now_ns;
        socket->stamp_us = skein_wall_ns() / 1000;
    }
    return socket->stamp_us;
}

static inline uint64_t
msg_after(uint64_t now_ns, uint64_t delay_ns)
{
    return delay_ns > SKEIN_NEVER - now_ns ? SKEIN_NEVER : now_ns + delay_ns;
}

static inline uint64_t
msg_min(uint64_t a, uint64_t b)
{
    return a < b ? a : b;
}

static inline uint64_t
msg_max(uint64_t a, uint64_t b)
{
    return a > b ? a : b;
}

static inline void
msg_wake_all(struct skein_waitq *queue)
{
    if (MSG_UNLIKELY(!list_is_empty(&queue->waiters)))
        skein_wake_all(queue);
}

#endif
