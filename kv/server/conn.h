/* SPDX-License-Identifier: Apache-2.0 */
#ifndef KV_CONN_H
#define KV_CONN_H

#include "base/bytes.h"
#include "core/fiber/crash.h"
#include "kv/command/reply.h"
#include "kv/server/conn/multi.h"
#include "kv/server/conn/redirect.h"
#include "kv/server/server.h"
#include "resp/resp.h"
#include "skein/stream.h"

/*
 * One client connection. Its fiber does this, while others read ahead and send (conn/buffer.h):
 *
 *   receive --> parse all complete commands --> execute them in order --> queue the replies
 *
 * READ and WRITE commands and transactions become a turn (conn/turn.h): one kv_batch for each
 * partition that they are for. With no WRITE in it a batch is submitted as REPLICA_READ, otherwise
 * as REPLICA_WRITE: reads inside a mixed batch go through the log with it and keep their place. A
 * LOCAL command ends the turn first, unless it neither suspends nor sees the data.
 *
 * When the replica does not execute a batch each of its commands is answered by one of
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
 */

/* A connection gets so much input even when that of all together is at its limit. */
#define KV_CONN_GRANTED_BYTES ((size_t)16 << 10)
/* More pending replies than this are sent before the next command. */
#define KV_CONN_PENDING_BYTES_MAX ((size_t)256 << 10)

/* SKEIN READ */
struct kv_read_mode {
    enum replica_level level;
    bool is_chosen; /* else REPLICA_LINEARIZABLE stands for the server's default */
    uint64_t stale_ns;
};

struct kv_conn {
    struct skein_list link; /* in a list of struct kv_clients */
    struct skein_scope scope;
    struct kv_server *server;
    uint64_t id, active_ns;
    struct skein_addr peer;
    struct skein_stream *stream;
    bool tls;
    bool is_internal; /* its stream is a pipe to the key browser */
    /* The key browser's list of the partitions that SCAN has left out, or NULL. */
    struct kv_scan_gaps *scan_gaps;

    /* What its fiber is doing. */
    bool receiving;  /* it waits for a command, and may be cancelled without harm */
    bool executing;  /* pushes wait for the replies, unless the client is blocked */
    uint8_t sending; /* kv_conn_push_pause */
    bool closing;    /* close when the replies are sent */
    /* A write was dropped (conn/abandon.h), so the commands behind it must not run either. */
    bool has_dropped_write;
    bool killed;
    /* It has begun stale reads under rules that are not fresh (kv_conn_note_stale_read). */
    bool has_unconfirmed_reads;
    struct poll_entry *parked; /* it is receiving, but has no fiber; else NULL */

    /* The current command, and the context in which it runs. */
    struct kv_resp parser;
    struct bytes script; /* the text of the last EVALSHA */
    uint8_t db;          /* SELECT */
    bool resp3;          /* HELLO 3 (resp/resp3.h) */
    struct kv_read_mode reads;
    struct kv_login user;

    /* One part for each feature, declared in that feature's header. */
    struct kv_conn_input input;
    struct kv_conn_output output;
    struct kv_conn_sender sender;
    struct kv_conn_unauthenticated unauthenticated;
    struct kv_conn_multi multi;
    struct kv_conn_redirect redirect;
    struct kv_conn_migration migration;
    struct kv_conn_sync sync;
    struct kv_conn_txn txn;
    struct kv_turn_history turns;
    struct kv_conn_watch *watch;      /* NULL: no key is watched */
    struct kv_block *block;           /* NULL outside a blocking command */
    struct kv_subscriber *subscriber; /* NULL: it has never subscribed */
    struct kv_tracker *tracker;       /* NULL: CLIENT TRACKING is off */
    struct kv_conn_info info;
    struct skein_list id_link; /* in clients.by_id */
    bool is_popping;           /* its fiber submits a pop (blocking/pop.h) */
    bool has_steady_replies;   /* the turn that it submits has no read with kv_pop_may_vary */
};

static inline size_t
conn_buffer_pending(const struct kv_conn *conn)
{
    return conn->output.single.count + conn->output.joined.count;
}

static inline struct kv_context
kv_conn_context(const struct kv_conn *conn)
{
    struct kv_context context = {.db = conn->db, .resp3 = conn->resp3};
    if (conn->user.preset == KV_PRESET_CUSTOM)
        context.rules = kv_login_rules(&conn->user);
    return context;
}

static inline enum replica_level
kv_conn_read_level(const struct kv_conn *conn)
{
    if (conn->reads.is_chosen || conn->reads.level != REPLICA_LINEARIZABLE)
        return conn->reads.level;
    return conn->server->options.read_level;
}

static inline struct replica_call
kv_conn_call(const struct kv_conn *conn, bool write, struct bytes command)
{
    return (struct replica_call){.kind = write ? REPLICA_WRITE : REPLICA_READ,
                                 .level = write ? REPLICA_LINEARIZABLE : kv_conn_read_level(conn),
                                 .stale_ns = write ? 0 : conn->reads.stale_ns,
                                 .command = command};
}

/* kv_conn_too_new - reply NOTYET and return true if some node does not know this command
 * (kv/command/edition.h). It first waits if the edition is about to rise, as in a new cluster.
 * Suspends. */
bool kv_conn_too_new(struct kv_conn *conn, const struct kv_arg *argv, uint32_t argc);

struct kv_write_target; /* kv/server/write_target.h */
/* kv_conn_is_too_large - whether a voter lacks the memory to receive so large a request. */
bool kv_conn_is_too_large(const struct kv_conn *conn, const struct kv_write_target *target,
                          uint64_t bytes, uint32_t command_count);
/* kv_conn_has_room - false if @command may add data and room must be measured first. The caller
 * then submits what came before it, and calls kv_conn_refuse_growth (conn_shortage.c). @turn is the
 * one that it is about to join, or NULL. */
bool kv_conn_has_room(struct kv_conn *conn, struct kv_turn *turn, const struct kv_command *command,
                      const struct kv_arg *argv, uint32_t argc);
/* kv_conn_refuse_growth - if memory or disk space is short, reply so and return true. With
 * @spares_script, the command is a script that learns of it from kv_conn_lack instead. Suspends. */
bool kv_conn_refuse_growth(struct kv_conn *conn, const struct kv_write_target *target,
                           bool spares_script);
/* kv_conn_draw_allowance - the part of kv_conn_has_room that does not look at the input. */
bool kv_conn_draw_allowance(struct kv_conn *conn, struct kv_turn *turn,
                            const struct kv_command *command, const struct kv_arg *argv,
                            uint32_t argc);
/* kv_conn_is_short - whether a write that adds data would now wait or be refused. */
bool kv_conn_is_short(const struct kv_conn *conn, const struct kv_write_target *target);
/* kv_conn_admit - kv_server_admit. **Returns** NULL, or the error to reply. Suspends. */
const char *kv_conn_admit(struct kv_conn *conn, const struct kv_write_target *target);
/* kv_conn_take_allowance - all of it, so that the next write measures. */
uint64_t kv_conn_take_allowance(struct kv_conn *conn);
/* kv_conn_lack - why writes to @target are refused, as of the last measurement. */
enum kv_lack kv_conn_lack(const struct kv_conn *conn, const struct kv_write_target *target);
/* kv_conn_submit - submit an atomic batch to the partition of @slots, or as a transaction if it
 * needs several, within the command's time (conn.c). Suspends. Returns as kv_txn_submit. */
int kv_conn_submit(struct kv_conn *conn, struct kv_slots slots, bool write, struct bytes command,
                   struct bytes *out_reply) SKEIN_MUST_CHECK;

/* kv_conn_may_span - whether any keys may be in several partitions; else CROSSSLOT. Suspends. */
static inline bool
kv_conn_may_span(struct kv_conn *conn)
{
    return !conn->redirect.is_wanted && kv_server_transacts(conn->server);
}

static inline const char *
kv_conn_crossslot(const struct kv_conn *conn)
{
    return conn->redirect.is_wanted ? KV_REPLY_CROSSSLOT : KV_REPLY_NO_TRANSACTIONS;
}

/* kv_conn_open - a connection on @stream, with its fiber. **Ownership**: takes @stream on success.
 * **Returns** as skein_spawn. */
int kv_conn_open(struct kv_server *server, struct skein_stream *stream, bool tls,
                 const struct skein_addr *peer) SKEIN_MUST_CHECK;
/* kv_conn_unpark - give a new fiber to a parked connection that is ready. As skein_spawn. */
int kv_conn_unpark(struct kv_conn *conn) SKEIN_MUST_CHECK;
/* kv_conn_cancel - cancel its fiber, or the one that it gets next. */
void kv_conn_cancel(struct kv_conn *conn);

static inline bool
kv_conn_wants_redirects(const struct kv_conn *conn)
{
    return conn->redirect.is_wanted && conn->server->layout->epoch;
}

/* kv_conn_sees_own_keys - whether DBSIZE, KEYS, SCAN and RANDOMKEY cover only the partitions that
 * this node leads, because a cluster client asks every master and adds up the answers. */
static inline bool
kv_conn_sees_own_keys(const struct kv_conn *conn)
{
    bool is_cluster = conn->server->options.redis_mode == KV_REDIS_CLUSTER && !conn->is_internal;
    return (conn->redirect.is_wanted || is_cluster) && !conn->redirect.asking &&
           conn->server->layout->epoch;
}

/* kv_conn_activity - for the fiber that serves @conn (core/fiber/crash.h). */
struct crash_activity kv_conn_activity(const struct kv_conn *conn);

/* kv_conn_error - the reply to one command that replica_submit answered with @rc (conn_error.c).
 * @read: the command is a READ; @timeout_ns: the time that the command has waited. */
void kv_conn_error(struct wire_writer *out, int rc, bool read, uint64_t timeout_ns);
/* kv_conn_fail - the same as the reply to a batch of @conn, which may have failed at a lock. */
void kv_conn_fail(struct kv_conn *conn, int rc, bool read);

#endif
