/* SPDX-License-Identifier: Apache-2.0 */
#ifndef KV_CONN_MULTI_H
#define KV_CONN_MULTI_H

#include "base/bytes.h"
#include "base/wire.h"
#include "kv/group/layout.h"

struct kv_conn;

/*
 * Between MULTI and EXEC the commands are queued in a batch, which EXEC submits atomically. LOCAL
 * commands are queued separately and run after the batch, with their replies in their places. A
 * command that cannot be queued spoils the transaction, and EXEC then refuses it. The queue counts
 * as query_bytes of the server.
 */
#define KV_CONN_MULTI_COMMANDS (1u << 20)
struct kv_conn_multi {
    bool open, spoilt;
    bool is_outdated; /* the user's rules have changed since its commands were checked */
    const struct kv_command *audited; /* the last audited command, such as a flush, or NULL */
    bool write;                       /* there is a WRITE among the commands */
    bool changes_data;                /* and one of those is no PUBLISH */
    bool grows;                       /* a queued command may add data */
    bool has_multi_flag;              /* a command has kv_context.in_multi */
    bool has_script;
    bool is_traced;        /* one of its scripts is traced (kv/server/monitor.h) */
    bool is_costly;        /* a queued command does not suit a bulk turn (kv_turn_suits_bulk) */
    uint32_t long_count;   /* the commands whose replies may be long */
    uint8_t db;            /* the selected database, after the queued SELECTs */
    uint32_t count;        /* the number of commands in the batch */
    struct kv_slots slots; /* the slots of all queued commands, if there are any */
    struct wire_writer batch;
    struct wire_writer texts; /* the script texts, for kv_batch_share_texts */
    /* The LOCAL commands as a batch, and for each a u32: how many commands of `batch` precede it.
     */
    struct wire_writer locals, places;
    uint8_t pop_roles; /* kv_pop_role_of all queued commands */
    bool may_vary;     /* a queued command has kv_pop_may_vary */
};

#define KV_EXECABORT "EXECABORT Transaction discarded because of: "

/* kv_multi_note - update the summary fields of @multi after @command has joined its batch. */
void kv_multi_note(struct kv_conn_multi *multi, const struct kv_command *command,
                   const struct kv_arg *argv, uint32_t argc);
/* kv_conn_multi_queue - queue a command in the open transaction, and reply. False if none is open
 * or the command must run at once. An EXEC with arguments discards the transaction. @command is
 * NULL if it is unknown. */
bool kv_conn_multi_queue(struct kv_conn *conn, const struct kv_command *command, bool arity_ok,
                         const struct kv_arg *argv, uint32_t argc);
/* kv_conn_is_exec - whether @command is the EXEC of a transaction with commands or watched keys,
 * which kv_conn_exec handles. */
bool kv_conn_is_exec(const struct kv_conn *conn, const struct kv_command *command);
/* kv_conn_exec - execute EXEC, and append its reply. Suspends. */
void kv_conn_exec(struct kv_conn *conn);
/* kv_conn_exec_may_share - whether this EXEC only needs its batch applied, so that it can share a
 * turn with other pipelined commands. */
bool kv_conn_exec_may_share(const struct kv_conn *conn);
/* kv_conn_exec_reply - append the reply to a shared EXEC of @count commands, given the @replies
 * of its batch. */
void kv_conn_exec_reply(struct kv_conn *conn, uint32_t count, struct bytes replies);
/* kv_conn_multi_spoil - make EXEC refuse the open transaction. */
void kv_conn_multi_spoil(struct kv_conn *conn);
/* kv_conn_multi_reset - discard the transaction, if any. */
void kv_conn_multi_reset(struct kv_conn *conn);

/* kv_conn_multi_bytes - the transaction's part of the server's query_bytes. */
size_t kv_conn_multi_bytes(const struct kv_conn *conn);

#endif
