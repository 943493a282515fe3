/* SPDX-License-Identifier: Apache-2.0 */
#ifndef KV_CONN_H
#define KV_CONN_H

#include "base/bytes.h"
#include "kv/command/command.h"
#include "kv/server/server.h"
#include "resp/resp.h"
#include "skein/stream.h"

/*
 * One client connection, one fiber.
 *
 *   recv --> parse all complete commands --> batches and local answers, in order --> one send -->
 * recv
 *
 * Consecutive READ and WRITE commands become a turn: one kv_batch for each partition that they are
 * for (kv/group/layout.h), up to KV_CONN_BATCH_BYTES a batch or KV_CONN_BATCH_COMMANDS together.
 * With no WRITE in it a batch is submitted as REPLICA_READ, otherwise as REPLICA_WRITE: reads
 * inside a mixed batch go through the log with it and keep their place. The batches of a turn are
 * carried out beside each other; their replies are sent in the commands' order. LOCAL commands, and
 * commands for several partitions (conn_scatter.c), are answered between turns.
 *
 * A client that does not read its replies is not read from: while they are being sent no further
 * command is looked at, and after send_timeout_ns the connection is closed.
 *
 * When the replica does not carry out a batch each of its commands is answered by one of
 *
 *   NOLEADER    no leader in time                         not applied
 *   UNKNOWN     outcome of a write not known              may have been or yet be applied
 *   BUSY        overloaded                                not applied
 *   ERR         too large, or an error with its name      not applied
 *   DISKFAILED  this node's disk failed                   not applied
 *   STALE       a stale read: the state may be older       not applied
 *   STOPPING    this node is shutting down                not applied
 *   NOSESSION   SKEIN ONCE: no such session, or expired   not by this copy; of earlier ones unknown
 *   REPEATED    SKEIN ONCE: its reply is not kept         by an earlier copy, or passed over
 *   NOTYET      a command of a newer version that some node cannot read yet          not applied
 *
 * A read is never UNKNOWN; when a batch's outcome is not known its reads answer NOLEADER.
 *
 * Memory of an idle connection: buffers above KV_CONN_IDLE_BYTES are given back after a second.
 */

#define KV_CONN_BATCH_BYTES ((size_t)1 << 20)
#define KV_CONN_BATCH_COMMANDS 1024u
#define KV_CONN_IDLE_BYTES ((size_t)16 << 10)
#define KV_CONN_NAME_BYTES_MAX 128

/*
 * A transaction: between MULTI and EXEC the commands are kept as a batch, which EXEC submits as
 * one. So it is one entry of the log, and all of it is carried out, or nothing, with nothing in
 * between. LOCAL commands are kept beside the batch, and run after it at their places in the reply.
 * A command that cannot be kept (unknown, too much, for another partition than those
 * before it) spoils it, and EXEC refuses.
 * Its bytes count as query_bytes of the server.
 */
#define KV_CONN_MULTI_COMMANDS (1u << 20)
struct kv_conn_multi {
    bool open, spoilt;
    bool is_outdated;                 /* the rules that judged its commands have changed since */
    const struct kv_command *audited; /* the last flush among them; NULL: none */
    bool write;                       /* there is a WRITE among the commands */
    bool is_divisible;                /* conn_multi_mset.c */
    uint8_t db;                       /* after the queued SELECTs */
    uint32_t count;                   /* in the batch */
    struct kv_slots slots;            /* of all of them, if there are any */
    struct wire_writer batch;
    /* The LOCAL commands as a batch, and for each a u32: how many commands of `batch` precede it.
     */
    struct wire_writer locals, places;
};

/* A blocking command that has waited on another shard, and goes on waiting on shard 0. */
struct kv_block_rest {
    uint64_t waiter_id, deadline_ns;
    struct bytes batch; /* empty: there is none */
};

/* CLIENT REPLY */
enum kv_replies { KV_REPLIES_ON, KV_REPLIES_OFF, KV_REPLIES_SKIP_NEXT, KV_REPLIES_SKIP };

struct kv_conn {
    struct skein_list link; /* server->conns, then server->done */
    struct skein_scope scope;
    struct kv_server *server;
    uint64_t id;
    uint64_t opened_ns, active_ns;
    uint64_t commands;
    const struct kv_command *last; /* the newest one that is known; NULL: none */
    struct skein_addr peer;
    struct skein_stream *stream;
    /* Its access (kv/server/access.h). */
    struct kv_login user;
    struct skein_list unauthenticated_link;
    uint64_t unauthenticated_until_ns; /* 0: it is no unauthenticated client */
    uint32_t refusal_count;
    bool tls, dropped;
    bool is_internal; /* its stream is a pipe to the key browser */

    bool receiving;           /* waits for a command: may be cancelled without harm */
    bool closing;             /* close when the replies are sent */
    enum replica_level level; /* of its reads: SKEIN READ */
    uint64_t stale_ns;
    uint8_t db; /* SELECT */
    struct kv_conn_multi multi;
    struct kv_block *block;           /* during a blocking command */
    struct wire_writer ahead;         /* received during one, and not yet moved to `in` */
    struct kv_conn_watch *watch;      /* NULL: no key is watched */
    struct kv_subscriber *subscriber; /* NULL: it has never subscribed */
    struct kv_tracker *tracker;       /* NULL: CLIENT TRACKING is off */
    uint8_t sending;                  /* kv_conn_push_pause */
    bool executing; /* pushes wait for the replies, unless the client is blocked */
    bool killed;
    bool wants_redirects, asking; /* conn_redirect.c */
    bool replaying; /* replies are being collected, and must not be sent (conn_turn.c) */
    /* Migrating (conn_migrate.c). */
    struct kv_migration *migration;          /* set in the copy on the other shard */
    struct kv_migration *listener_migration; /* set while another shard sends its pushes */
    struct kv_block_rest block_rest;
    uint32_t plain_count; /* reads in a row that brought only commands which may run there */
    bool is_migrated, was_busy;
    bool is_parsed; /* the parser holds a command that the other shard has left for shard 0 */
    enum kv_replies replies;
    size_t muted_begin; /* unless replies are on, `out` is dropped from here on */
    struct {
        bool takes_mark, file_only, functions_only;
    } sync; /* REPLCONF */
    char name[KV_CONN_NAME_BYTES_MAX + 1];
    char lib_name[KV_CONN_NAME_BYTES_MAX + 1];
    char lib_version[KV_CONN_NAME_BYTES_MAX + 1];

    struct kv_resp parser;
    uint8_t *in;
    size_t in_begin, in_end, in_capacity;
    /* Replies to be sent: one reply of the replica as it came, or several joined in `out`. */
    struct bytes reply;
    struct wire_writer out;
    struct bytes script; /* the text of the last EVALSHA */
    bool resp3;          /* HELLO 3: how replies are sent (resp/resp3.h) */
    size_t resp3_begin;  /* ... from this byte of `out` on */
};

/* A connection's stay on another shard (conn_migrate.c). */
struct kv_migration {
    /* Fixed. */
    struct kv_conn *conn;
    unsigned shard;
    bool listens; /* it is a subscriber, and the migration lasts until it sends something */
    struct skein_identity identity; /* of a subscriber, whose login shard 0 still reviews */
    uint64_t until_ns;
    uint32_t recall_count; /* of the home server, when the migration began */

    /* The other shard's. */
    struct kv_conn copy;
    uint64_t allowance_bytes; /* its share of kv_shortage's */
    bool has_begun, is_over;
    int status;

    /* Shard 0's. */
    bool is_back;
    struct skein_waitq wake;

    struct {
        struct skein_list link;        /* at the push forwarder */
        bool is_queued, is_carried;    /* shard 0's */
        struct wire_writer in_transit; /* the push forwarder's */
        bool is_taking;                /* the rest is the other shard's */
        struct wire_writer arrived, unsent;
    } push; /* conn_migrate_push.c */
};

/* An idle or blocked connection returns to shard 0 after this long, which also bounds a recall. */
#define KV_MIGRATION_IDLE_NS UINT64_C(100000000)
/* A move to another shard costs about as much as this many reads would save. */
#define KV_MIGRATION_READS_MIN 16u
/* This many commands of a pipeline cost as much as a read, and count as one. */
#define KV_MIGRATION_COMMANDS_PER_READ 16u

static inline struct kv_context
kv_conn_context(const struct kv_conn *conn)
{
    struct kv_context context = {.db = conn->db, .resp3 = conn->resp3};
    if (conn->user.preset == KV_PRESET_CUSTOM)
        context.rules = kv_login_rules(&conn->user);
    return context;
}

static inline struct replica_call
kv_conn_call(const struct kv_conn *conn, bool write, struct bytes command)
{
    return (struct replica_call){.kind = write ? REPLICA_WRITE : REPLICA_READ,
                                 .level = write ? REPLICA_LINEARIZABLE : conn->level,
                                 .stale_ns = write ? 0 : conn->stale_ns,
                                 .command = command};
}

/* kv_conn_lacks_edition - as kv_conn_too_new, for an edition. */
bool kv_conn_lacks_edition(struct kv_conn *conn, uint8_t edition);
/* kv_conn_too_new - not every node reads this command yet (kv/command/edition.h); the error is
 * replied. Waits where that is about to change: a cluster that has just come up. Suspends. */
bool kv_conn_too_new(struct kv_conn *conn, const struct kv_arg *argv, uint32_t argc);
/* kv_conn_has_room - false if @command may add data and room must be measured first. The caller
 * then submits what came before it, and calls kv_conn_refuse_growth (conn_shortage.c). */
bool kv_conn_has_room(struct kv_conn *conn, const struct kv_command *command,
                      const struct kv_arg *argv, uint32_t argc);
/* kv_conn_refuse_growth - if memory or disk space is short, reply so and return true. Suspends. */
bool kv_conn_refuse_growth(struct kv_conn *conn);
/* kv_conn_submit - an atomic batch to the partition of @slots, or as a transaction if it needs
 * several, within the command's time (conn.c). Suspends. Returns as kv_txn_submit. */
int kv_conn_submit(struct kv_conn *conn, struct kv_slots slots, bool write, struct bytes command,
                   struct bytes *out_reply) SKEIN_MUST_CHECK;

/* kv_conn_may_span - whether any keys may be in several partitions; else CROSSSLOT. Suspends. */
static inline bool
kv_conn_may_span(struct kv_conn *conn)
{
    return !conn->wants_redirects && kv_server_transacts(conn->server);
}

static inline const char *
kv_conn_crossslot(const struct kv_conn *conn)
{
    return conn->wants_redirects ? KV_REPLY_CROSSSLOT : KV_REPLY_NO_TRANSACTIONS;
}

/* kv_conn_open - a connection on @stream, with its fiber. **Ownership**: takes @stream on success.
 * **Returns** as skein_spawn. */
int kv_conn_open(struct kv_server *server, struct skein_stream *stream, bool tls,
                 const struct skein_addr *peer) SKEIN_MUST_CHECK;

/* What is known of the batches under construction in server->batches (conn_turn.c). Connections
 * share those, so a turn that has commands is ended before its fiber suspends. */
struct kv_turn {
    uint32_t count, batch_count;
    bool has_script;
    uint32_t brief_count;                        /* kv_command_replies_briefly */
    uint64_t reads[KV_CONN_BATCH_COMMANDS / 64]; /* bit: this command is a READ */
    uint8_t batch_of[KV_CONN_BATCH_COMMANDS];
    uint8_t row_of[KV_CONN_BATCH_COMMANDS]; /* in kv_data_commands; not while replaying */
};

#define KV_TURN_SEVERAL 1
void kv_turn_begin(struct kv_turn *turn);
/* kv_turn_add - add a command of the machine, after ending a turn that is full. **Returns** 0;
 * KV_TURN_SEVERAL, without adding it, if it is for several partitions; as kv_turn_end. */
int kv_turn_add(struct kv_conn *conn, struct kv_turn *turn, const struct kv_command *command,
                const struct kv_arg *argv, uint32_t argc) SKEIN_MUST_CHECK;
/* kv_turn_end - submit the batches, put the replies into the buffer in the commands' order, and
 * begin the next turn. Suspends. Negative: the connection is broken. */
int kv_turn_end(struct kv_conn *conn, struct kv_turn *turn) SKEIN_MUST_CHECK;

/*
 * kv_conn_scatter - carry out a command whose keys are in several partitions, or which is for all,
 * and append one reply. @session: 0, or a write's, with @sequence. Suspends.
 */
void kv_conn_scatter(struct kv_conn *conn, uint64_t session, uint64_t sequence,
                     const struct kv_command *command, const struct kv_arg *argv, uint32_t argc);

/*
 * WATCH (conn_watch.c). The digest of each key is kept, and EXEC's entry begins with a guard: the
 * commands behind it are carried out when every key is as it was. So that a client has not seen a
 * value come and go in between, each of its batches is guarded, too, at both ends, for the
 * keys of its partition.
 *
 * kv_conn_watch - one reply into the buffer. Suspends.
 */
void kv_conn_watch(struct kv_conn *conn, const struct kv_arg *argv, uint32_t argc);
void kv_conn_unwatch(struct kv_conn *conn);
/* kv_conn_watched_slots - none if no key is watched. */
struct kv_slots kv_conn_watched_slots(const struct kv_conn *conn);
bool kv_conn_watches(const struct kv_conn *conn, const struct kv_part *part);
/* kv_conn_assume_changed - a batch ran without its guards, so the next EXEC must fail. */
void kv_conn_assume_changed(struct kv_conn *conn);
/* kv_conn_guard - add a guard for the keys in @slots to @batch; @mode: kv/machine/exec.h.
 * kv_conn_unguard - take the answers of the two guards round a batch out of its reply. Both:
 * kv_conn_watches. */
void kv_conn_guard(const struct kv_conn *conn, struct wire_writer *batch, struct kv_slots slots,
                   uint8_t mode);
void kv_conn_unguard(struct kv_conn *conn, struct bytes *reply);
/* kv_conn_take_guard - the same for a batch with one guard, at its start. */
void kv_conn_take_guard(struct kv_conn *conn, struct bytes *reply);
/* kv_conn_exec_stopped - has a watched key changed? Then EXEC has been answered. @reply: of its
 * batch, whose first answer is taken out; NULL: before it is submitted. */
bool kv_conn_exec_stopped(struct kv_conn *conn, struct bytes *reply);

/* kv_conn_script - of a command just parsed: keep an EVAL's text, and make a known EVALSHA the EVAL
 * that it stands for (local_script.c). Returns the command that it is now. */
const struct kv_command *kv_conn_script(struct kv_conn *conn, const struct kv_command *command);

/* Redirection (conn_redirect.c), of the command just parsed. */
static inline bool
kv_conn_wants_redirects(const struct kv_conn *conn)
{
    return conn->wants_redirects && conn->server->layout->epoch;
}
/* kv_conn_is_misplaced - as far as this shard knows, the client should go to another node. */
bool kv_conn_is_misplaced(const struct kv_conn *conn, const struct kv_command *command);
/* kv_conn_redirect - if the partition confirms that, reply so and return true. Suspends. */
bool kv_conn_redirect(struct kv_conn *conn, const struct kv_command *command);

/* Migrating (conn_migrate.c). kv_conn_migrate - let another shard serve the connection for a while.
 * Suspends. Negative: the connection is broken; 1: it never left. */
bool kv_conn_may_migrate(const struct kv_conn *conn);
int kv_conn_migrate(struct kv_conn *conn) SKEIN_MUST_CHECK;
/* kv_load_wants_shards - whether migrating pays, judged by the time between two measurements. */
bool kv_load_wants_shards(const struct kv_server_load *before, const struct kv_server_load *now);
/* kv_conn_serve_migration - the other shard's part (conn.c). */
int kv_conn_serve_migration(struct kv_conn *conn) SKEIN_MUST_CHECK;
/* kv_conn_serve_listener - the same for a subscriber (conn_migrate_push.c). */
int kv_conn_serve_listener(struct kv_conn *conn) SKEIN_MUST_CHECK;
/* kv_migration_forward - the subscriber's outbox has something for the other shard. */
void kv_migration_forward(struct kv_migration *migration);
/* kv_migration_take_back_pushes - put what was not sent at the front of the outbox. Suspends. */
void kv_migration_take_back_pushes(struct kv_migration *migration);
/* kv_conn_has_script - on another shard: whether its cache has the script of the EVAL or EVALSHA
 * just parsed. kv_conn_fetch_script - make it so, by way of shard 0's (local_script.c). Suspends.
 */
bool kv_conn_has_script(struct kv_conn *conn, const struct kv_command *command);
bool kv_conn_fetch_script(struct kv_conn *conn, const struct kv_command *command);
/* kv_conn_multi_bytes, kv_conn_watch_bytes - their part of the server's query_bytes. */
size_t kv_conn_multi_bytes(const struct kv_conn *conn);
size_t kv_conn_watch_bytes(const struct kv_conn *conn);

/* Blocking commands (conn_block.c). kv_conn_may_block - can this command make its client wait? */
bool kv_conn_may_block(const struct kv_command *command, const struct kv_arg *argv, uint32_t argc);
/* kv_conn_block - execute the command just parsed, and put one reply into the buffer. Suspends.
 * Negative: the connection is broken. */
int kv_conn_block(struct kv_conn *conn, struct kv_slots slots,
                  const struct kv_command *command) SKEIN_MUST_CHECK;
bool kv_conn_is_blocked(const struct kv_conn *conn);
/* kv_conn_unblock - end the wait as a timeout or with an error. false: the client is not blocked.
 */
bool kv_conn_unblock(struct kv_conn *conn, bool with_error);
/* kv_conn_refuse_blocked - end a blocking command with NOPERM, unless it is being answered. */
void kv_conn_refuse_blocked(struct kv_conn *conn);
/* kv_conn_follow_layout - a blocked client whose partition has changed since @old attempts its
 * command again, because the replica that it waits at may see no further write. */
void kv_conn_follow_layout(struct kv_conn *conn, const struct kv_layout *old);
/* kv_conn_take_ahead - move bytes out of conn->ahead, which is not empty. Returns how many. */
size_t kv_conn_take_ahead(struct kv_conn *conn, uint8_t *to, size_t room_bytes);
/* kv_conn_batch_add - add a client's command to a batch (local_script.c). */
void kv_conn_batch_add(struct kv_conn *conn, struct wire_writer *batch,
                       const struct kv_context *context, const struct kv_command *command,
                       const struct kv_arg *argv, uint32_t argc);
/* kv_conn_allowed_subscribed - whether a subscriber may send @command in RESP2. */
bool kv_conn_allowed_subscribed(const struct kv_command *command);

/* kv_conn_error - the reply to one command that replica_submit answered with @rc (conn_error.c).
 * @read: the command is a READ; @timeout_ns: how long was waited. */
void kv_conn_error(struct wire_writer *out, int rc, bool read, uint64_t timeout_ns);

/* SKEIN SNAPSHOT (conn_snapshot.c): the one command whose reply, a bulk string as long as the
 * state, is streamed. */
bool kv_conn_is_snapshot(const struct kv_arg *argv, uint32_t argc);
/* kv_conn_refuse_snapshot - reply that this node could not catch up, because of @rc. */
void kv_conn_refuse_snapshot(struct kv_conn *conn, int rc);
/* kv_conn_send_snapshot - everything this node has applied, as a checkpoint file, or an error
 * reply. Suspends. Negative: the connection is broken. */
int kv_conn_send_snapshot(struct kv_conn *conn) SKEIN_MUST_CHECK;

/*
 * Sessions (conn_session.c; docs/design/0018-sessions-and-reads.md):
 *
 *   SKEIN SESSION OPEN [milliseconds]           -> 16 hexadecimal digits
 *   SKEIN SESSION CLOSE <session>               -> OK
 *   SKEIN ONCE <session> <sequence> <command> [<arg> ...]   -> the command's reply, the same to
 *                                                  each copy
 */
bool kv_conn_is_session(const struct kv_arg *argv, uint32_t argc);
/* kv_conn_session - one reply into the buffer. Suspends. */
void kv_conn_session(struct kv_conn *conn, const struct kv_arg *argv, uint32_t argc);

/* The buffers (conn_buffer.c). */
/* Transactions (conn_multi.c). kv_conn_multi_queue - take a command of an open transaction, and
 * reply; false: there is none open, or the command is carried out at once. An EXEC that is wrong
 * ends the transaction. @command: NULL: unknown. */
bool kv_conn_multi_queue(struct kv_conn *conn, const struct kv_command *command, bool arity_ok,
                         const struct kv_arg *argv, uint32_t argc);
/* kv_conn_is_exec - EXEC of a transaction with commands or watched keys, for kv_conn_exec. */
bool kv_conn_is_exec(const struct kv_conn *conn, const struct kv_command *command);
/* kv_conn_exec - one reply into the buffer. Suspends. */
void kv_conn_exec(struct kv_conn *conn);
/* kv_conn_multi_spoil - make EXEC refuse the open transaction. */
void kv_conn_multi_spoil(struct kv_conn *conn);
/* kv_conn_multi_reset - no transaction. */
void kv_conn_multi_reset(struct kv_conn *conn);

/* kv_multi_stays_divisible - whether the transaction may span partitions once it has @command
 * (conn_multi_mset.c). kv_multi_divide - run such a transaction. Returns as kv_conn_submit. */
bool kv_multi_stays_divisible(const struct kv_conn *conn, const struct kv_command *command,
                              const struct kv_arg *argv, uint32_t argc);
int kv_multi_divide(struct kv_conn *conn, struct bytes batch,
                    struct bytes *out_reply) SKEIN_MUST_CHECK;

/* conn_buffer_room - room for at least one byte behind in_end. -SKEIN_ENOMEM: the limit of all
 * connections together is reached. */
int conn_buffer_room(struct kv_conn *conn) SKEIN_MUST_CHECK;
/* conn_buffer_is_big - whether an idle connection should give memory back; conn_buffer_shrink does.
 */
bool conn_buffer_is_big(const struct kv_conn *conn);
void conn_buffer_shrink(struct kv_conn *conn);
/* conn_buffer_received - @count bytes have been put at in_end. */
void conn_buffer_received(struct kv_conn *conn, size_t count);
void conn_buffer_deinit(struct kv_conn *conn);
/* conn_buffer_out - where replies are appended; what came before is joined first. */
struct wire_writer *conn_buffer_out(struct kv_conn *conn);
/* conn_buffer_reply - append a reply of the replica. **Ownership**: takes @reply. */
void conn_buffer_reply(struct kv_conn *conn, struct bytes reply);
size_t conn_buffer_pending(const struct kv_conn *conn);
/* conn_buffer_count_reply - kv_stats_count_reply, of the reply that was appended when @mark bytes
 * were pending. */
void conn_buffer_count_reply(struct kv_conn *conn, const struct kv_command *command, size_t mark,
                             bool rejected);
/* conn_buffer_speak - from the next reply on RESP3, or RESP2. */
void conn_buffer_speak(struct kv_conn *conn, bool resp3);
/* conn_buffer_set_replies - it applies to the replies that are appended from now on. */
void conn_buffer_set_replies(struct kv_conn *conn, enum kv_replies replies);
/* conn_buffer_command - a buffer of at least @bytes for commands on their way to the replica, with
 * one reference: the last that conn_buffer_command_done kept, when it fits. NULL: no memory. */
struct bytes_buf *conn_buffer_command(struct kv_conn *conn, size_t bytes) SKEIN_MUST_CHECK;
/* conn_buffer_command_done - as bytes_unref; a small buffer that nobody else has is kept. */
void conn_buffer_command_done(struct kv_conn *conn, struct bytes *command);
/* conn_buffer_send - send what is pending. Suspends. */
int conn_buffer_send(struct kv_conn *conn, uint64_t deadline_ns) SKEIN_MUST_CHECK;
/* conn_buffer_send_if_long - the same if much is pending, because replies can be far longer than
 * their commands. */
int conn_buffer_send_if_long(struct kv_conn *conn) SKEIN_MUST_CHECK;

#endif
