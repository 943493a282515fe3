/* SPDX-License-Identifier: Apache-2.0 */
#ifndef KV_LOCAL_H
#define KV_LOCAL_H

#include <stdarg.h>

#include "kv/server/conn.h"
#include "kv/server/server.h"
#include "kv/command/version.h"
#include "raft/raft.h"
#include "peer/link.h"
#include "skein/admin.h"

/*
 * The commands that the server answers itself, on the node the client is connected to.
 *
 * Each handler appends its reply to @local->out. Some suspend.
 */

struct kv_local {
    struct kv_server *server;
    struct kv_conn *conn; /* NULL for another node, and for a script, which may not suspend */
    struct wire_writer *out;
    bool is_for_peer; /* kv_local_run_on_nodes on another node has sent it */
};

#define ROW(name, function, ...) \
    void kv_local_##function(struct kv_local *local, const struct kv_arg *argv, uint32_t argc);
#include "kv/command/local_rows.h"
#undef ROW

/* Subcommands of CLIENT (local_tracking.c). */
void kv_local_tracking(struct kv_local *local, const struct kv_arg *argv, uint32_t argc);
void kv_local_caching(struct kv_local *local, const struct kv_arg *argv, uint32_t argc);
void kv_local_trackinginfo(struct kv_local *local, const struct kv_arg *argv, uint32_t argc);
/* kv_local_redirection - the id that invalidations go to; 0: the client's own; -1: tracking is off.
 */
int64_t kv_local_redirection(const struct kv_conn *conn);
/* kv_local_find_client - of this node; NULL if there is none. */
struct kv_conn *kv_local_find_client(struct kv_server *server, int64_t id);

/* Where a subcommand runs if kv_fanout_is_on. */
enum kv_nodes {
    KV_ON_THIS_NODE,
    KV_ON_ANSWERING_NODES,
    KV_ON_ALL_NODES /* it is an error if a node that is up does not answer */
};

struct kv_subcommand {
    const char *name; /* lower case */
    int arity;        /* as a command's, with the command's name */
    void (*run)(struct kv_local *local, const struct kv_arg *argv, uint32_t argc);
    const char *usage, *summary; /* for HELP */
    enum kv_nodes nodes;
};
/* kv_local_dispatch - run the subcommand in argv[1], or HELP. @command: in upper case. */
void kv_local_dispatch(struct kv_local *local, const char *command,
                       const struct kv_subcommand *rows, size_t count, const struct kv_arg *argv,
                       uint32_t argc);
void kv_local_bulk(struct kv_local *local, const char *text);
/* kv_local_error_about - an error that quotes the start of @arg. */
void kv_local_error_about(struct kv_local *local, const char *before, const struct kv_arg *arg,
                          const char *after);
/* kv_local_command_names - the commands in any of @categories that match
 * @pattern, which may be NULL. */
void kv_local_command_names(struct kv_local *local, uint32_t categories,
                            const struct kv_arg *pattern);
/* kv_local_doc - a command's name and its entry of COMMAND DOCS. */
void kv_local_doc(struct kv_local *local, const struct kv_command *command);

/* What involves the other nodes (local_fanout.c). All three suspend. */
/* kv_local_run_on_nodes - run a subcommand here and there, and merge the replies. */
void kv_local_run_on_nodes(struct kv_local *local, const struct kv_subcommand *row,
                           const struct kv_arg *argv, uint32_t argc);
/* kv_local_fetch_script - if this node's cache lacks the script, copy it from any other's. */
void kv_local_fetch_script(struct kv_server *server, struct kv_arg digest);

/* kv_local_is_partitioned - also true on a data node that has no map yet. */
static inline bool
kv_local_is_partitioned(const struct kv_server *server)
{
    return server->layout->epoch > 0 || !server->options.replica;
}

struct partition_map_status;
/* kv_local_slots - reply to CLUSTER SLOTS, SHARDS, NODES, INFO or MYID. */
void kv_local_slots(struct kv_local *local, const struct kv_arg *subcommand,
                    const struct partition_map_status *map_status);

/* The subcommands of SKEIN that the table of operations defines (local_manage.c). */
/* kv_local_manage - run one. **Returns** false if @argv is none of them. */
bool kv_local_manage(struct kv_local *local, const struct kv_arg *argv, uint32_t argc);
/* kv_manage_rule - the least role for one, and whether it is audited. **Returns** false for SKEIN
 * API, which checks and audits each operation itself, and for any other subcommand. */
bool kv_manage_rule(const struct kv_arg *argv, uint32_t argc, enum skein_role *out_role,
                    bool *out_changes);
/* kv_manage_help - begin SKEIN HELP with them. The caller appends @other_line_count lines. */
void kv_manage_help(struct kv_local *local, size_t other_line_count, const char *heading);

/* kv_public_argc - how many arguments may be shown. The others may be passwords or tokens. */
uint32_t kv_public_argc(const struct kv_server *server, const struct kv_arg *argv, uint32_t argc);
/* kv_local_is_setting - whether CONFIG knows @name. */
bool kv_local_is_setting(const struct kv_server *server, const struct kv_arg *name);

/* kv_local_mode - "standalone" or "cluster", for HELLO and INFO. */
const char *kv_local_mode(const struct kv_server *server);

/* Where clients reach a member of the root. */
#define KV_PLACE_ID_DIGITS 40
struct kv_place {
    uint32_t node;
    char id[KV_PLACE_ID_DIGITS + 1];
    char host[REPLICA_HOST_BYTES]; /* empty: the one that the client has connected to */
    uint16_t port;
    bool is_self, is_up;
};
struct kv_places {
    struct kv_place places[REPLICA_NODES_MAX + 1];
    uint32_t count, up_count;
    uint64_t term;
    bool has_leader; /* the first place is the leader's, and otherwise this node's */
};
/* kv_local_places - a data node knows only its own. */
void kv_local_places(const struct kv_server *server, struct kv_places *out_places);

/* kv_local_memory - MEMORY PURGE, or MEMORY STATS with the figures of INFO memory. */
void kv_local_memory(struct kv_local *local, const struct kv_arg *argv);
/* kv_local_is_memory - the table's row of MEMORY is the machine's, and requires a key. */
bool kv_local_is_memory(const struct kv_arg *argv, uint32_t argc);
/* kv_conn_await_messages - wait, for a second at most, until the messages of every acknowledged
 * PUBLISH are in the outbox of @conn, if it is subscribed. A follower applies them late. */
void kv_conn_await_messages(struct kv_conn *conn);

/* kv_info_reset - INFO counts from here on. The metrics go on. */
void kv_info_reset(struct kv_server *server);

/* What the handlers share (local_session.c). */
/* kv_local_is - whether @arg is @word, in any case. */
bool kv_local_is(const struct kv_arg *arg, const char *word);
/* kv_local_name_ok - a name without spaces, newlines and special characters, short enough. */
bool kv_local_name_ok(const struct kv_arg *arg);
/* kv_local_refuse_name - if @arg is no such name, reply why, calling it @what, and return true. */
bool kv_local_refuse_name(struct kv_local *local, const char *what, const struct kv_arg *arg);
/* kv_local_set_name - copy a name that is ok. */
void kv_local_set_name(char out[KV_CONN_NAME_BYTES_MAX + 1], const struct kv_arg *arg);
/* "ERR unknown subcommand 'x'. Try Y HELP.", and "ERR wrong number of arguments for 'y|x' command".
 */
void kv_local_unknown_subcommand(struct kv_local *local, const struct kv_arg *arg,
                                 const char *command);
void kv_local_wrong_arity(struct kv_local *local, const char *command, const char *subcommand);
/* kv_local_help - an array of lines. */
void kv_local_help(struct kv_local *local, const char *const *lines, size_t count);
/* What RESP3 has types for, and RESP2 arrays and bulk strings: a map of @pairs, a set, a text. */
void kv_local_map(struct kv_local *local, uint64_t pairs);
void kv_local_set(struct kv_local *local, uint64_t count);
void kv_local_text(struct kv_local *local, const struct wire_writer *text);
/* kv_local_progress_name - of a peer's progress (local_skein.c). */
const char *kv_local_progress_name(enum raft_progress_state state);
/* kv_local_printf - append formatted text, at most 1 KiB, to a text under construction. */
void kv_local_printf(struct wire_writer *text, const char *format, ...)
    __attribute__((format(printf, 2, 3)));

#endif
