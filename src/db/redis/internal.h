/* SPDX-License-Identifier: Apache-2.0 */
#ifndef DB_REDIS_INTERNAL_H
#define DB_REDIS_INTERNAL_H

#include "base/list.h"
#include "base/wire.h"
#include "core/owner.h"
#include "db/redis/reply.h"
#include "db/url.h"
#include "net/dialer.h"
#include "skein/stream.h"
#include "skein/sync.h"
#include "skein/trace.h"

/*
 * The public client. open.c: its life. wire.c: one connection's handshake and replies. link.c: a
 * connection that fibers share. node.c: the servers and a cluster's slots. commands.c: what a
 * command needs. call.c: attempts and retries. session.c: Skein's sessions. multi.c: pipelines and
 * transactions. subscriber.c: publish and subscribe. wait.c: WAIT and WAITAOF.
 * scripts.c: the texts behind EVALSHA. role.c: whether a server is a primary. fan_out.c: commands
 * on all keys of a cluster.
 *
 * Internal functions take a `reply` that is valid or zeroed, and put their failures into it.
 */

#define REDIS_SLOT_COUNT 16384
#define REDIS_NO_SLOT (-1)
#define REDIS_HOST_BYTES 256

struct redis_node {
    char host[REDIS_HOST_BYTES]; /* or the path of a Unix socket */
    uint16_t port;               /* 0: a Unix socket */
    const char *tls_name;        /* that its certificate must have; NULL: `host` */
    /* For an address that a cluster has announced: the name in the URL through which the client
     * came to know it, and which its certificate may have instead; or NULL. */
    const char *url_name;
    struct redis_link *shared;
    struct skein_list idle; /* private links */
    uint32_t idle_count;
    bool replica;              /* as of the latest question for its role */
    bool tells_role;           /* it has answered that question before */
    uint8_t role_close_count;  /* how often in a row that question has ended the connection */
    uint64_t avoid_until_ns;   /* it was unreachable or a replica, so no primary is sought there */
    bool written;              /* the client has sent it a write */
    uint64_t last_write;       /* the number of the latest that it has acknowledged */
    uint64_t announced_ns;     /* when a cluster last named it */
    bool is_learned;           /* from a cluster, and not from the URL */
    struct redis_node *former; /* that had its place, and which a call may still be using */
    uint32_t failed_login_count; /* connections that it has accepted, and that then failed */
    struct net_redial redial;
    uint64_t redial_ns; /* until then, calls share the failure of `shared` instead of dialing */
};

/* A proxy may close the connection at a command that it does not know. A crash looks the same, so
 * the client gives a command up only after this many connections in a row. */
#define REDIS_CLOSE_COUNT_MAX 2

/* The server remembers a session's newest 32 sequences, so no more may be unresolved. */
#define REDIS_WINDOW 32

struct redis_session {
    bool absent;         /* the server is not Skein */
    bool was_open;       /* the server is Skein */
    uint8_t close_count; /* see REDIS_CLOSE_COUNT_MAX */
    char id[17];         /* "": none is open */
    uint64_t ttl_ms;     /* 0: follows from retry_ns */
    struct skein_mutex opening;
    uint64_t oldest, next;  /* sequences; all below `oldest` are resolved */
    uint32_t resolved_mask; /* bit i: oldest + i */
    struct skein_waitq room;
};

/* What WAIT needs to know of the client's acknowledged writes, which are numbered from 1. */
struct redis_writes {
    uint64_t count;
    uint64_t settled;     /* up to this number, they have reached a replica or count as lost */
    uintptr_t loss_epoch; /* of the latest loss; see wait.c */
    bool is_loss_untold;  /* no WAIT has reported it yet */
};

enum redis_deployment { REDIS_UNASKED, REDIS_ONE_PRIMARY, REDIS_CLUSTER, REDIS_SKEIN };

struct redis_wire;

/* Replaces dialing, TLS and the login, for an owner with its own credentials (kv/caller.c). It sets
 * wire->stream. With -SKEIN_EREFUSED, @reply is the result of the call. */
typedef int redis_connect_fn(void *arg, const struct redis_node *node, struct redis_wire *wire,
                             struct skein_redis_reply *reply, uint64_t deadline_ns);

struct skein_redis {
    uint64_t magic; /* base/usage.h */
    struct skein_shard *shard;
    struct skein_group *group; /* core/fiber/fiber.h */
    struct owner_hold hold;
    struct skein_redis_options options;
    redis_connect_fn *connect; /* may be NULL */
    void *connect_arg;
    struct db_url url;
    const char *database;  /* for SELECT; NULL: the default */
    struct skein_tls *tls; /* NULL: plain text */
    struct skein_dns *dns, *own_dns;
    struct skein_once dns_once;
    struct redis_node **nodes;
    size_t node_count, node_capacity;
    size_t current;        /* the node for commands whose slot has no known owner */
    uint16_t *owners;      /* by slot, an index into nodes + 1; NULL until the first redirect */
    uint64_t map_after_ns; /* when the slot map may be fetched again */
    bool reads_replicas;   /* the URL's replica_reads */
    enum redis_deployment deployment;
    struct redis_session session;
    struct redis_writes writes;
    struct redis_script *scripts; /* newest first */
    struct skein_redis_stats stats;
    uint64_t user_count; /* calls, watches and subscribers */
};

static inline uint64_t
redis_soon(uint64_t deadline_ns, uint64_t delay_ns)
{
    uint64_t at_ns = skein_deadline_in(delay_ns);
    return at_ns < deadline_ns ? at_ns : deadline_ns;
}

/* redis_new - a client without nodes. @options may be NULL. Does not suspend. */
struct skein_redis *redis_new(const struct skein_redis_options *options);
/* redis_configure, redis_connect_first - the two steps of skein_redis_open. */
int redis_configure(struct skein_redis *redis, const char *url, struct skein_redis_reply *reply);
int redis_connect_first(struct skein_redis *redis, struct skein_redis_reply *reply,
                        uint64_t deadline_ns);

/* ---- wire.c ---- */

struct redis_wire {
    struct skein_stream *stream;
    char *in;
    size_t begin, end, capacity, reply_bytes_max;
    uint64_t received_ns; /* when bytes last arrived */
    bool is_gathering;    /* more may have arrived unnoticed (socket_recv_owed) */
    struct kv_reply_scan scan;
    bool replica;         /* see redis_node */
    uint64_t role_due_ns; /* when to ask for the role again */
    /* The command with which the server last told its role; it has no words if there is none. */
    struct skein_redis_step role_question;
};

/* redis_encode - append one command, which is @prefix followed by @step. */
void redis_encode(struct wire_writer *out, const struct skein_redis_step *prefix,
                  const struct skein_redis_step *step);
/* redis_wire_open - connect and log in. After a failure, @wire is closed. */
int redis_wire_open(struct redis_wire *wire, struct skein_redis *redis, struct redis_node *node,
                    struct skein_redis_reply *reply, uint64_t deadline_ns) SKEIN_MUST_CHECK;
void redis_wire_close(struct redis_wire *wire);
/* redis_wire_send - write a command of NULL-terminated @words. */
int redis_wire_send(struct redis_wire *wire, const char *const *words,
                    uint64_t deadline_ns) SKEIN_MUST_CHECK;
/* redis_wire_read - the next reply. A timeout loses nothing. */
int redis_wire_read(struct redis_wire *wire, struct skein_redis_reply *out_reply,
                    uint64_t deadline_ns) SKEIN_MUST_CHECK;

/* ---- link.c ---- */

/* One or several commands that are written back to back. */
struct redis_request {
    const struct skein_redis_step *steps;
    size_t step_count;
    struct skein_redis_step prefix; /* more words before the only step */
    bool asking;                    /* ASKING goes first */
    bool transaction;               /* MULTI and EXEC go around the steps */
    bool blocks;                    /* silence_ns does not apply */
    bool writes;                    /* WAIT must cover it */
    bool needs_role;                /* the wire's role_question goes first, in the same write */

    struct skein_redis_reply reply; /* the last one */
    bool sent;                      /* the server may have received it */
    bool ran_on_replica;            /* with needs_role: the server has called itself a replica */

    /* The link's own. */
    struct skein_list queue;
    struct skein_waitq waiter;
    struct skein_redis_reply first_error;
    size_t bytes, left_count;
    uint64_t number;
    uintptr_t write_epoch; /* when it was acknowledged, if it writes; see wait.c */
    bool awaits_role;
    bool abandoned;
    int rc;
};

/* redis_link_open - a link with one reference, which connects in the background. Only a client with
 * its own `connect` function suspends here, until @deadline_ns at most. */
struct redis_link *redis_link_open(struct skein_redis *redis, struct redis_node *node,
                                   uint64_t deadline_ns);
/* redis_link_await - wait until the link has connected, which must precede any request.
 * **Returns** 0; an error of redis_wire_open. */
int redis_link_await(struct redis_link *link, struct skein_redis_reply *reply,
                     uint64_t deadline_ns) SKEIN_MUST_CHECK;
struct redis_node *redis_link_node(const struct redis_link *link);
struct redis_wire *redis_link_wire(struct redis_link *link);
struct redis_link *redis_link_retain(struct redis_link *link);
/* redis_link_release - drop a reference; the last one closes the connection and suspends. */
void redis_link_release(struct redis_link *link);
/* redis_link_usable - whether the link has not failed. A link that is silent for too long fails. */
bool redis_link_usable(struct redis_link *link);
/* redis_link_submit - queue @request, waiting for room. Success must be followed by a wait. */
int redis_link_submit(struct redis_link *link, struct redis_request *request,
                      uint64_t deadline_ns) SKEIN_MUST_CHECK;
/* redis_link_wait - **Returns** 0 with any reply, also an error; -SKEIN_ETIMEDOUT;
 * -SKEIN_ECANCELED; or why the link failed: -SKEIN_ECLOSED, _EPROTO, _ETOOBIG or _ENOMEM. */
int redis_link_wait(struct redis_link *link, struct redis_request *request,
                    uint64_t deadline_ns) SKEIN_MUST_CHECK;
/* redis_link_run - submit and wait. */
int redis_link_run(struct redis_link *link, struct redis_request *request,
                   uint64_t deadline_ns) SKEIN_MUST_CHECK;
/* redis_link_take_idle, redis_link_put_idle - a node's private links between uses. Putting consumes
 * the reference, and keeps no link that is shared, has failed or still owes a reply. */
struct redis_link *redis_link_take_idle(struct redis_node *node);
void redis_link_put_idle(struct redis_link *link);

/* ---- node.c ---- */

/* redis_node_add - find or add a node. **Returns** its index; -SKEIN_ETOOBIG. */
int redis_node_add(struct skein_redis *redis, const char *host, size_t host_bytes, uint16_t port);
void redis_node_close(struct redis_node *node);
/* redis_node_for - the node to try for @slot. */
struct redis_node *redis_node_for(struct skein_redis *redis, int slot);
/* redis_node_failed - make the next attempt go elsewhere. */
void redis_node_failed(struct skein_redis *redis, const struct redis_node *node);
/* redis_node_dialed - note the result of opening a connection to @node. */
void redis_node_dialed(struct redis_node *node, int rc, bool replica);
/* redis_node_link - a reference to the node's shared link, or to a private one.
 * **Returns** 0; -SKEIN_EAGAIN for a replica that may not serve; an error of redis_wire_open. */
int redis_node_link(struct skein_redis *redis, struct redis_node *node, bool private_link,
                    struct redis_link **out_link, struct skein_redis_reply *reply,
                    uint64_t deadline_ns) SKEIN_MUST_CHECK;
/* redis_node_link_any - the shared link of the node for @slot, or else of the first that works. */
int redis_node_link_any(struct skein_redis *redis, int slot, struct redis_node **out_node,
                        struct redis_link **out_link, struct skein_redis_reply *reply,
                        uint64_t deadline_ns) SKEIN_MUST_CHECK;
/* redis_node_demoted - whether @reply says that @node is no primary. If so, the next attempt goes
 * elsewhere, or over a new connection, since the name may lead to the new primary by now. */
bool redis_node_demoted(struct skein_redis *redis, struct redis_node *node,
                        const struct skein_redis_reply *reply);
/* redis_node_leave - close the links to @node, which is no primary any more. */
void redis_node_leave(struct skein_redis *redis, struct redis_node *node);
/* redis_node_learn_map - take the owners of slots from the @reply of @from to CLUSTER SLOTS. */
void redis_node_learn_map(struct skein_redis *redis, const struct redis_node *from,
                          const struct skein_redis_reply *reply);
/* redis_node_redirect - the node that a MOVED or ASK from @from names; NULL for other replies. */
struct redis_node *redis_node_redirect(struct skein_redis *redis, const struct redis_node *from,
                                       const struct skein_redis_reply *reply, uint64_t deadline_ns);

/* ---- role.c ---- */

/* redis_role_greet - ask for the role on a @wire that has just logged in. */
int redis_role_greet(struct skein_redis *redis, struct redis_node *node, struct redis_wire *wire,
                     uint64_t deadline_ns) SKEIN_MUST_CHECK;
/* redis_role_check - ask again if that is due, and update the link's wire and node.
 * **Returns** 0; an error of redis_link_run. */
int redis_role_check(struct skein_redis *redis, struct redis_link *link,
                     struct skein_redis_reply *reply, uint64_t deadline_ns) SKEIN_MUST_CHECK;
/* redis_role_check_publisher - refuse to publish through @link if it is known to lead to a replica.
 * **Returns** 0; -SKEIN_EAGAIN, after which a new connection may lead to a primary; an error of
 * redis_link_run. */
int redis_role_check_publisher(struct skein_redis *redis, struct redis_link *link,
                               struct redis_request *request,
                               uint64_t deadline_ns) SKEIN_MUST_CHECK;
/* redis_role_confirm_publisher - check that a primary has run the answered @request.
 * **Returns** 0; -SKEIN_EAGAIN if a replica has, and nobody got the message; -SKEIN_EUNKNOWN. */
int redis_role_confirm_publisher(struct skein_redis *redis, struct redis_link *link,
                                 struct redis_request *request,
                                 uint64_t deadline_ns) SKEIN_MUST_CHECK;
/* redis_role_is_replica - whether a @reply to ROLE or HELLO is that of a replica. */
bool redis_role_is_replica(const struct skein_redis_reply *reply);
/* redis_hello_says - whether a @reply to HELLO has @value for @field. */
bool redis_hello_says(const struct skein_redis_reply *reply, const char *field, const char *value);

/* ---- fan_out.c ---- */

/* redis_fan_out - run a command with the trait REDIS_ALL_KEYS on the whole deployment. */
int redis_fan_out(struct skein_redis *redis, const struct skein_redis_step *step, unsigned traits,
                  struct skein_redis_reply *reply, uint64_t deadline_ns) SKEIN_MUST_CHECK;
/* redis_refuse_fan_out - refuse such a command within a transaction, if there is a cluster. */
int redis_refuse_fan_out(struct skein_redis *redis, const struct skein_redis_step *step,
                         struct skein_redis_reply *reply, uint64_t deadline_ns) SKEIN_MUST_CHECK;

/* ---- commands.c ---- */

enum redis_trait {
    REDIS_READS = 1,       /* repeating it does no harm */
    REDIS_LOCAL = 2,       /* it may have effects, but none on the data, so it takes no session */
    REDIS_BLOCKS = 4,      /* it needs a connection of its own */
    REDIS_STATEFUL = 8,    /* it would change a connection that others use */
    REDIS_SCRIPT = 16,     /* a write that makes up its own errors */
    REDIS_WAITS = 32,      /* it waits for the replication of earlier writes */
    REDIS_ALL_KEYS = 64,   /* each primary of a cluster answers only for itself */
    REDIS_PUBLISHES = 128, /* a replica accepts it, but tells no other server */
    REDIS_FROM_NOW =
        256, /* it reads a stream from its current end, so a repetition skips entries */
};

static inline bool
redis_is_write(unsigned traits)
{
    return !(traits & (REDIS_READS | REDIS_LOCAL | REDIS_WAITS));
}

/* redis_block_ns - the timeout of a blocking command or a WAIT; SKEIN_NEVER if it has none. */
uint64_t redis_block_ns(const struct skein_redis_step *step);

/* redis_slot - the slot of the command's first key, or REDIS_NO_SLOT. A wrong guess only costs a
 * redirect. */
int redis_slot(const struct skein_redis_step *step);
int redis_key_slot(struct skein_redis_arg key);
/* redis_check - refuse an empty or stateful command. **Returns** its traits; -SKEIN_EINVALID. */
int redis_check(const struct skein_redis_step *step, struct skein_redis_reply *reply);

/* redis_has_word - whether the argument at @index is @word, in any case. */
bool redis_has_word(const struct skein_redis_step *step, size_t index, const char *word);

/* ---- scripts.c ---- */

/* redis_scripts_note - learn from @step, which has succeeded, if it loads or flushes scripts. */
void redis_scripts_note(struct skein_redis *redis, const struct skein_redis_step *step,
                        const struct skein_redis_reply *reply);
/* redis_scripts_expand - the arguments of an EVAL, for mem_free, if @step is an EVALSHA of a known
 * script and @reply says that the server lacks it; otherwise NULL. */
struct skein_redis_arg *redis_scripts_expand(const struct skein_redis *redis,
                                             const struct skein_redis_step *step,
                                             const struct skein_redis_reply *reply);
void redis_scripts_forget(struct skein_redis *redis);

/* ---- call.c ---- */

/* A request on its way through attempts. */
struct redis_call {
    struct redis_request request;
    unsigned traits;
    int slot;
    bool keep_link; /* on success, hand the private link over in `link` */
    struct redis_link *link;
    bool in_session;
    char session_id[17];         /* of the attempts so far */
    uint64_t sequence;           /* 0: none yet */
    bool doubtful;               /* an attempt may have been applied */
    bool met_replica;            /* an attempt was refused as READONLY */
    bool always_asks;            /* ASKING precedes each attempt */
    bool is_single;              /* in place of a second attempt, fail with -SKEIN_EAGAIN */
    struct redis_node *redirect; /* where the next attempt goes; NULL: by slot */
};

/* redis_call_run - attempt until there is a result, which is in call->request.reply. */
int redis_call_run(struct skein_redis *redis, struct redis_call *call,
                   uint64_t deadline_ns) SKEIN_MUST_CHECK;
/* redis_span_begin - begin a span named @command if the fiber is being traced. Either way, @span
 * needs skein_span_end. */
void redis_span_begin(struct skein_span *span, struct skein_redis_arg command);
/* redis_deliver - move @reply to @out_reply, or free it. **Returns** @rc. */
int redis_deliver(int rc, struct skein_redis_reply *reply, struct skein_redis_reply *out_reply);
/* redis_is_transient - whether @reply is an error of the node's state, and nothing was applied. */
bool redis_is_transient(const struct skein_redis_reply *reply);
/* redis_is_redirect - whether @reply is MOVED or ASK. */
bool redis_is_redirect(const struct skein_redis_reply *reply);
/* redis_may_come_from_script - whether the call's error must be taken as final. */
bool redis_may_come_from_script(const struct redis_call *call);
/* redis_unknown - mark the failure in @reply as that of a write that was sent. */
int redis_unknown(struct skein_redis_reply *reply);

/* ---- wait.c ---- */

/* redis_wait - run a WAIT or WAITAOF for all writes so far, without holding up other commands. */
int redis_wait(struct skein_redis *redis, const struct skein_redis_step *step,
               struct skein_redis_reply *reply, uint64_t deadline_ns) SKEIN_MUST_CHECK;

/* redis_wait_note_write - note that @node has acknowledged a write, whose number is then
 * writes.count. **Returns** the epoch for redis_wait_note_writer. */
uintptr_t redis_wait_note_write(struct skein_redis *redis, struct redis_node *node);
/* redis_wait_note_writer - note that the running fiber has made a write of that @epoch. */
void redis_wait_note_writer(uintptr_t epoch);
/* redis_wait_note_loss - note that the server of the write @number may have lost it. */
void redis_wait_note_loss(struct skein_redis *redis, uint64_t number);

/* ---- session.c ---- */

/* redis_session_join - give @call the client's session, or clear its in_session.
 * **Returns** 0; -SKEIN_EAGAIN if the node cannot open one now; an error of redis_link_run. */
int redis_session_join(struct skein_redis *redis, struct redis_link *link, struct redis_call *call,
                       uint64_t deadline_ns) SKEIN_MUST_CHECK;
/* redis_session_reserve - take a sequence, waiting for room in the window. */
int redis_session_reserve(struct redis_session *session, uint64_t *out_sequence,
                          uint64_t deadline_ns) SKEIN_MUST_CHECK;
/* redis_session_resolve - @sequence will never be sent again. */
void redis_session_resolve(struct redis_session *session, uint64_t sequence);
/* redis_session_close - free the server's slot, if that is quick. */
void redis_session_close(struct skein_redis *redis);

#endif
