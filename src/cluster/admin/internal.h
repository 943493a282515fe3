/* SPDX-License-Identifier: Apache-2.0 */
#ifndef ADMIN_INTERNAL_H
#define ADMIN_INTERNAL_H

#include "base/list.h"
#include "base/units.h"
#include "cluster/admin/admin.h"
#include "cluster/admin/transport/command.h"
#include "cluster/admin/health/health.h"
#include "cluster/admin/insight.h"
#include "cluster/admin/settings.h"
#include "cluster/admin/verify/verify.h"
#include "cluster/failure/detector.h"
#include "cluster/member_list.h"
#include "cluster/partition/node_list.h"
#include "peer/call.h"
#include "net/guard.h"
#include "net/tls/watch.h"
#include "peer/reports.h"
#include "skein/fiber.h"
#include "skein/shard.h"

/*
 *   http.c, quic.c, command.c --> call.c: role, arguments --> a handler (op_*.c) --> audit.c
 *                                                                 | for the leader
 *   watch.c: events, a report each second <--> peers.c: messages to the members
 *
 * A data node reaches the members through forward.c, and the registry through root.h.
 */

#define ADMIN_KEEP_ALIVE_NS (5 * SECOND_NS)
#define ADMIN_WRITE_NS (30 * SECOND_NS)
#define ADMIN_URL_BYTES 160
#define ADMIN_CLUSTER_ID_BYTES 33
#define ADMIN_LOCAL_EVENT_COUNT 1024u
#define ADMIN_HISTORY_COUNT 300u

/*
 * Each kind of record has its own journal, so that a flood of one kind does not evict the others.
 */
enum admin_journal { ADMIN_JOURNAL_AUDIT, ADMIN_JOURNAL_KEY_AUDIT, ADMIN_JOURNAL_APP };

struct admin_events {
    uint64_t process; /* a random id, because local event numbers are valid only in this process */
    uint64_t last;    /* the number of the newest local event */
    json_t *local[ADMIN_LOCAL_EVENT_COUNT];
    struct skein_waitq changed;
    uint32_t follower_count;
};

struct admin_audit {
    json_t *queue; /* records that wait to be replicated */
    struct skein_waitq changed;
    uint64_t dropped_count, denied_count;
};

/* A command that is to be checked against the rules of a user (rights.c). */
struct admin_question {
    const char *user;
    const char *words[3];
    uint32_t word_count;
    bool is_allowed_unless_denied; /* the command is allowed unless a rule denies it */
    bool needs_user;               /* if false, a user that does not exist restricts nothing */
};

struct admin_credentials {
    struct tls_watch tls;                                                  /* zeroed without TLS */
    admin_failure_fn *on_failure;                                          /* may be NULL */
    bool (*rules_allow)(void *arg, const struct admin_question *question); /* may be NULL */
    /* Whether the node's own files have this user. If it is NULL, they have all users. */
    bool (*is_own_user)(void *arg, const char *name);
    uint64_t login_failure_count, reload_failure_count;
    uint64_t token_expiry_s; /* the earliest expiry of any token; 0 if there is none */
    uint64_t looked_s;       /* when the tokens' expiry was last checked */
};

struct admin_sample {
    uint64_t time_ms;
    int64_t requests_per_second, latency_us[3];
};
extern const enum figure admin_latency_figures[3];

struct admin_history {
    struct admin_sample samples[ADMIN_HISTORY_COUNT];
    uint64_t count;
};

struct skein_admin {
    uint64_t magic; /* detects misuse (base/usage.h) */
    struct root_access *root;
    bool owns_root;
    struct replica *replica;            /* NULL on a data node */
    struct partition_shard *partitions; /* NULL if the node runs without partitions */
    struct peer_node *peer_node;
    struct reports *reports;
    struct progress_board *progress; /* the table of long-running tasks; may be NULL */
    struct skein_shard *shard;
    uint32_t node, group_count; /* group_count: this node's Raft groups, not counting partitions */
    const char *data_dir;
    struct skein_quic *quic; /* the peer port's endpoint; may be NULL */
    struct skein_admin_options options;
    uint64_t opened_ns;
    struct skein_scope scope;
    struct skein_scope reload_scope; /* ends before the HTTP server, whose certificate it reads */
    struct skein_http_server *http;
    bool http_is_loopback;
    char url[ADMIN_URL_BYTES];        /* the URL at which the HTTP server listens */
    char public_url[ADMIN_URL_BYTES]; /* `url` with a host that other machines can reach */
    char *backup_dir;
    uint32_t backup_stream_count;
    backup_make_fn *save_partitions; /* may be NULL */
    void *save_arg;
    bool backup_running, closing;
    uint32_t command_count;          /* calls on other modules' fibers; closing waits for them */
    enum skein_role anonymous_role;  /* the last known role, used while there is no registry */
    uint32_t quic_conn_count;        /* without those that were evicted */
    struct net_guard quic_strangers; /* the connections that have proved no role */
    struct admin_events events;
    struct admin_audit audit;
    struct admin_credentials credentials;
    struct admin_history history;
    struct admin_insight insight;
    struct cluster_settings settings;
    struct health_gauges gauges;
    const struct admin_verification *verification; /* NULL: this node compares no replicas */
    struct verify_gauges verify_gauges;
    struct admin_watch *watch;
    const struct http_readiness *readiness; /* of admin_use_readiness, or NULL */
};

enum admin_caller_kind {
    ADMIN_ANYBODY,
    ADMIN_BY_TOKEN,
    ADMIN_BY_KEY,
    ADMIN_BY_PASSWORD,
    ADMIN_BY_LOGIN /* a user whom the service's own port has authenticated */
};

struct admin_caller {
    enum admin_caller_kind kind;
    const char *path;   /* "http", "quic" or "resp" */
    const char *secret; /* the token or the password */
    const char *user;   /* the user name for ADMIN_BY_PASSWORD or ADMIN_BY_LOGIN */
    struct skein_public_key key;
    enum skein_role ceiling; /* the highest role for ADMIN_ANYBODY, or the role of ADMIN_BY_LOGIN */
    /* Set by admin_authorize. */
    enum skein_role role;
    uint64_t token_id;
    char name[2 * ACCESS_NAME_BYTES];
};

typedef int admin_put_fn(void *arg, const void *data, size_t count);

struct admin_call {
    struct skein_admin *admin; /* NULL if is_command */
    struct admin_subject subject;
    const struct admin_operation *operation;
    struct admin_caller caller;
    struct skein_addr client; /* zero if it is not known */
    bool login_failed;
    json_t *args;
    struct bytes value; /* borrowed; with ADMIN_TAKES_BYTES */
    uint64_t deadline_ns;
    bool wants_openmetrics;
    bool client_left;  /* ends admin_follow */
    bool is_forwarded; /* another member has forwarded the call, so it is not forwarded again */
    /* the call is a SKEIN command other than SKEIN API; implies is_forwarded */
    bool is_command;
    bool needs_majority; /* the arguments lack "stale", so a majority must confirm the role */
    bool is_stale;       /* this node's copy of the roles may be used without a majority */

    /* The result is JSON, or bytes, or a file, or nothing. */
    int status;
    int error; /* as given to admin_fail_with */
    json_t *json;
    const char *content_type; /* the type of a result that is bytes or a file */
    struct wire_writer bytes;
    int file; /* -1 if the result is not a file */
    uint64_t file_bytes;
    /* If this is set, the result is produced while it is sent, and has no known length. */
    int (*produce)(struct admin_call *call, admin_put_fn *put, void *arg);
};

/* ---- call.c ---- */

struct admin_subject admin_subject_of(const struct skein_admin *admin);
/* admin_subject_group - return the replica of Raft group @group, which is below group_count. */
struct replica *admin_subject_group(const struct admin_subject *subject, uint32_t group);
/* admin_nodes - the numbers of the members, and then of the data nodes. */
void admin_nodes(const struct skein_admin *admin, struct node_list *out_nodes);
/* admin_timeouts, admin_deadline - how long this node waits for others (peer/timeouts.h). */
struct timeouts admin_timeouts(const struct skein_admin *admin);
uint64_t admin_deadline(const struct skein_admin *admin, enum timeout kind);
bool admin_is_witness(const struct skein_admin *admin);
void admin_call_init(struct admin_call *call, struct skein_admin *admin);
void admin_call_deinit(struct admin_call *call);
/* admin_value_bytes_max - the limit for the body of an operation with ADMIN_TAKES_BYTES. */
uint64_t admin_value_bytes_max(const struct admin_call *call);
/* admin_authorize - check that the caller may run the operation. If not, set the result and return
 * false. For roles above monitor it first catches up with the cluster, so it sees every revocation.
 * Suspends. */
bool admin_authorize(struct admin_call *call);
/* admin_may_be_stale - whether the call may run without a majority if it passes "stale". */
bool admin_may_be_stale(const struct admin_call *call);
/* admin_caller_is_client - whether the caller's credentials name a user of the store. */
bool admin_caller_is_client(const struct admin_call *call);
/* admin_still_authorized - check the caller of a long-running call again, using only what this node
 * knows. */
bool admin_still_authorized(struct admin_call *call);
/* admin_accept - check the arguments. If they are invalid, set the result and return false. */
bool admin_accept(struct admin_call *call);
/* admin_run - check the arguments of an authorized call and its user's rules, run and audit it. */
void admin_run(struct admin_call *call);
/* admin_send_result - pass the body of the result to @put, in pieces. */
int admin_send_result(struct admin_call *call,
                      int (*put)(void *arg, const void *data, size_t count), void *arg);
/* admin_seal_result - turn a JSON result into bytes. */
void admin_seal_result(struct admin_call *call);

/* admin_reply - succeed with @value. **Ownership**: takes it. */
void admin_reply(struct admin_call *call, json_t *value);
void admin_fail(struct admin_call *call, int status, const char *code, const char *format, ...)
    __attribute__((format(printf, 4, 5)));
/* admin_fail_with - fail for an error of the replica. @why may be empty. */
void admin_fail_with(struct admin_call *call, int rc, const char *why);
bool admin_failed_as(const struct admin_call *call, const char *code);

/* ---- rights.c ---- */

/* admin_caller_user - the name of the user whose rules apply to the caller, provided that such a
 * user exists. May return NULL. */
const char *admin_caller_user(const struct admin_call *call, char out[2 * ACCESS_NAME_BYTES]);
/* admin_rules_allow - check an accepted call against the rules of the caller's user. If they deny
 * it, set the result and return false. */
bool admin_rules_allow(struct admin_call *call);
/* admin_anonymous_role_without_rules - return the anonymous role to report to nodes that cannot
 * check users' rules, such as witnesses. The role is lowered until it allows nothing that the rules
 * of the user "default" deny. If rules may apply to a client's certificate, it allows no
 * changes. */
enum skein_role admin_anonymous_role_without_rules(struct skein_admin *admin);

/* ---- audit.c ---- */

/* admin_audit_record - the event that describes @call. */
json_t *admin_audit_record(const struct admin_call *call);
/* admin_audit_log - log the outcome of @call. */
void admin_audit_log(const struct admin_call *call);
/* admin_audit_call - log the outcome of @call, and replicate the record if the call may have
 * changed something. */
void admin_audit_call(const struct admin_call *call);
/* admin_audit_enqueue - replicate @record in the background. **Ownership**: takes it. */
void admin_audit_enqueue(struct skein_admin *admin, json_t *record);
void admin_audit_main(void *admin);
/* admin_journal - apply @update to the registry, and add @event to the update's journal.
 * **Ownership**: takes @event. */
int admin_journal(struct skein_admin *admin, struct registry_update *update, json_t *event,
                  uint64_t deadline_ns) SKEIN_MUST_CHECK;

/* ---- credentials.c ---- */

/* admin_count_failed_login - count and log @call as a failed login. */
void admin_count_failed_login(struct admin_call *call);
/* admin_reload_main - reload the files of the HTTP port's TLS once a second. */
void admin_reload_main(void *admin);
/* admin_judge_credentials - log the tokens that expire soon, and append any problems with
 * credentials to @troubles. */
void admin_judge_credentials(struct skein_admin *admin, json_t *troubles);

/* ---- events.c ---- */

/* admin_event - create an event. **Ownership**: takes @message and @data, which may be NULL. */
json_t *admin_event(const char *type, uint32_t node, json_t *message, json_t *data);
/* admin_emit - add a local event. **Ownership**: takes it. */
void admin_emit(struct skein_admin *admin, json_t *event);
/* admin_has_emitted - whether a local event with the message of @event is still kept. */
bool admin_has_emitted(const struct skein_admin *admin, json_t *event);
/* admin_send_fn - deliver @event, or a keep-alive if it is NULL. */
typedef int admin_send_fn(void *arg, const json_t *event);
/* admin_may_follow - check a request for a stream of events. If the arguments are bad or too many
 * streams are open, set the result and return false. */
bool admin_may_follow(struct admin_call *call);
/* admin_follow - send events until @send fails, the role is lost or the node stops. */
void admin_follow(struct admin_call *call, admin_send_fn *send, void *arg);

/* admin_goes_on - whether the call's stream of events is still wanted and allowed. */
bool admin_goes_on(struct admin_call *call);

/* ---- forward.c; all but admin_leads_any suspend ---- */

/* admin_dispatch - run the call's operation on this node, or on a member if this is a data node. */
void admin_dispatch(struct admin_call *call);
/* admin_follow_root - the variant of admin_follow for a data node. */
void admin_follow_root(struct admin_call *call, admin_send_fn *send, void *arg);
/*
 * admin_ask_all - run @operation, which must be ADMIN_FOR_PEERS, on each of @nodes, at most once.
 * Its handler sees is_forwarded there. **Returns** a new array with an object for each node:
 * {"node", "status", "result"}, or else {"node", "error"}. The error is "unreachable" if the node
 * has not run the operation, and "no_answer" if that is unknown.
 */
json_t *admin_ask_all(struct admin_call *call, const struct node_list *nodes, const char *operation,
                      json_t *args, uint64_t deadline_ns);
/* admin_take_answer - make @answer, which a leader gave to admin_ask_all, the result of @call. */
void admin_take_answer(struct admin_call *call, const json_t *answer);
/* admin_ask - both of the above, for one leader, which may be this node. */
void admin_ask(struct admin_call *call, uint32_t node, const char *operation, json_t *args,
               uint64_t deadline_ns);
/* admin_ask_leader - like admin_ask, but on the leader. It waits for a leader until the call's
 * deadline. **Returns** the node that was asked last. */
uint32_t admin_ask_leader(struct admin_call *call, const char *operation, json_t *args);
/* admin_leads_any - whether @node leads a Raft group of the root, as far as this node knows. */
bool admin_leads_any(const struct admin_subject *subject, uint32_t node);
peer_service_fn admin_serve_data_node, admin_serve_step;

/* ---- peers.c ---- */

peer_service_fn admin_on_peer_message;
/* admin_broadcast - send @event to the members other than this node. */
void admin_broadcast(struct skein_admin *admin, json_t *event);
/* admin_announce - emit @event here and on those members, which cannot observe it themselves.
 * **Ownership**: takes it. */
void admin_announce(struct skein_admin *admin, json_t *event);
/* admin_tell_leader - send {@kind: @value} to the leader. **Returns** whether it was sent. */
bool admin_tell_leader(struct skein_admin *admin, const char *kind, json_t *value);

/* ---- watch.c, report.c, status.c ---- */

void admin_watch_main(void *admin);
/* admin_watch_config - emit an event for each option that has changed. */
void admin_watch_config(struct skein_admin *admin);

struct admin_meter;
struct admin_meter *admin_meter_open(void);
/* admin_meter_close - free @meter after its measurement in progress has ended. Suspends. */
void admin_meter_close(struct admin_meter *meter);
/* admin_report - measure this node, and report that to the members. Suspends. */
void admin_report(struct skein_admin *admin, struct admin_meter *meter);
/* admin_report_of - @node's last report, or NULL if there is none, or if @fresh is set and it is
 * out of date. */
const struct node_report *admin_report_of(const struct skein_admin *admin, uint32_t node,
                                          bool fresh);

/* admin_cluster_id - the id of a member's cluster in hexadecimal. **Returns** @out_id. */
const char *admin_cluster_id(const struct skein_admin *admin, char out_id[ADMIN_CLUSTER_ID_BYTES]);
void admin_history_add(struct skein_admin *admin);
/* admin_describe_member - describe @member with the fields common to all lists of members. */
json_t *admin_describe_member(const struct admin_subject *subject,
                              const struct replica_member *member);

/*
 * admin_describe_standbys - return an array of the standbys, which is empty without automatic
 * recovery.
 */
json_t *admin_describe_standbys(struct skein_admin *admin);

/* admin_health - run the checks of a probe, appending each result to @checks. It may suspend. */
bool admin_health(struct skein_admin *admin, bool ready, json_t *checks);
/*
 * admin_health_cheaply - run the readiness checks for a periodic report. While all checks pass, it
 * visits the partitions' replicas only at intervals, which grow with the number of replicas. Set
 * *@next_walk_ns to 0 before the first call.
 */
void admin_health_cheaply(struct skein_admin *admin, uint64_t *next_walk_ns, json_t *checks);

/* admin_disk_state - what the root's replicas say about the disk now, and what the others said at
 * the last readiness check. */
struct partition_disk_state admin_disk_state(const struct skein_admin *admin);

/* ---- health_access.c ---- */

/* admin_report_access - add to @report whether this node and its cluster require logins. */
void admin_report_access(struct skein_admin *admin, struct node_report *report);
void health_judge_access(struct health *health);

/* ---- health_discovery.c ---- */

/* admin_report_discovery - add this node's findings to @report. */
void admin_report_discovery(struct skein_admin *admin, struct node_report *report);
/* admin_has_discovery - whether this node or another is known to run with --discover. */
bool admin_has_discovery(const struct skein_admin *admin);

/* ---- op_settings.c ---- */

/* Options that should be equal on all nodes. The first ADMIN_UNIFORM_LEASE_COUNT of them matter
 * only with lease reads. */
#define ADMIN_UNIFORM_COUNT 7
#define ADMIN_UNIFORM_LEASE_COUNT 3
extern const char *const admin_uniform_options[ADMIN_UNIFORM_COUNT];
/* admin_change_suits_cluster - set the result and return false if nothing in this cluster reads the
 * setting, or if the other nodes' options rule it out. */
struct skein_setting;
bool admin_change_suits_cluster(struct admin_call *call, struct skein_setting change);
/* admin_report_settings - add to @report the settings that this node has applied, and any conflicts
 * with them. */
void admin_report_settings(struct skein_admin *admin, struct node_report *report);

/* ---- http.c, http_origin.c, http_stream.c, quic.c ---- */

int admin_http_start(struct skein_admin *admin, char out_why[512]) SKEIN_MUST_CHECK;
int admin_quic_start(struct skein_admin *admin) SKEIN_MUST_CHECK;

struct skein_http_exchange;
enum admin_origin {
    ADMIN_ORIGIN_OWN,    /* this node's dashboard, or no web page at all */
    ADMIN_ORIGIN_MEMBER, /* another node's dashboard, which may read */
    ADMIN_ORIGIN_FOREIGN
};
enum admin_origin admin_origin_of(struct skein_admin *admin, struct skein_http_exchange *x);
/* admin_anonymous_ceiling - the highest role of this request if it has no credentials. */
enum skein_role admin_anonymous_ceiling(const struct admin_call *call,
                                        struct skein_http_exchange *x);
/* admin_http_wants_stream - whether the request asks for server-sent events or a WebSocket. */
bool admin_http_wants_stream(struct skein_http_exchange *x);
/* admin_http_follow - serve server-sent events or a WebSocket. Call admin_may_follow first. */
int admin_http_follow(struct admin_call *call, struct skein_http_exchange *x);

/* ---- the handlers ---- */

struct replica_peer;
/* admin_may_connect - set the result and return false if @peer would be reached in plaintext where
 * that is not allowed. */
bool admin_may_connect(struct admin_call *call, const struct replica_peer *peer);

typedef void admin_handler(struct admin_call *call);
admin_handler admin_get_cluster, admin_get_history;                      /* status.c */
admin_handler admin_list_members, admin_add_member, admin_update_member; /* op_members.c */
admin_handler admin_remove_member, admin_change_members, admin_invite;
admin_handler admin_transfer_leader, admin_step_down;
admin_handler admin_list_partitions, admin_rebalance, admin_recover; /* op_partitions.c */
admin_handler admin_can_stop, admin_reserve_stop, admin_release_stop;
admin_handler admin_list_fatal_entries, admin_retry_entry; /* crashes.c */
admin_handler admin_drain, admin_undrain, admin_split, admin_move, admin_attach, admin_detach;
admin_handler admin_get_health, admin_check_live, admin_check_ready; /* op_node.c */
admin_handler admin_get_metrics, admin_get_config, admin_update_config, admin_get_openapi;
admin_handler admin_get_key, admin_put_key, admin_delete_key;
admin_handler admin_list_settings, admin_set_setting, admin_unset_setting; /* op_settings.c */
admin_handler admin_get_log, admin_list_entries, admin_compact_log;        /* op_storage.c */
admin_handler admin_get_snapshot, admin_take_snapshot, admin_list_backups;
admin_handler admin_create_backup, admin_stream_backup, admin_download_backup, admin_delete_backup;
admin_handler admin_list_strays, admin_remove_strays, admin_load_entries; /* op_entries.c */
admin_handler admin_verify, admin_get_verification;                       /* verify_report.c */
admin_handler admin_record_backup;                                        /* health_backup.c */
/* places.c */
admin_handler admin_record_shipping, admin_record_inventory, admin_record_rehearsal;
admin_handler admin_describe_history, admin_read_history; /* op_history.c */
admin_handler admin_hold_history, admin_erase_history;
admin_handler admin_list_tables, admin_browse_rows; /* op_rows.c */
/* op_outbox.c */
admin_handler admin_list_failed_messages, admin_retry_messages, admin_drop_messages;
admin_handler admin_list_contended_keys;                                       /* op_insight.c */
admin_handler admin_list_slow_commands, admin_browse_keys, admin_browse_value; /* op_insight.c */
admin_handler admin_list_events, admin_list_audit, admin_publish_event;        /* events.c */
admin_handler admin_who_am_i, admin_get_access, admin_set_anonymous;           /* op_access.c */
admin_handler admin_set_logins, admin_grant_role, admin_revoke_grant, admin_create_token,
    admin_revoke_token;

/* ---- work.c ---- */

void admin_report_work(const struct skein_admin *admin, struct node_report *report);
json_t *admin_describe_work(const struct health *health);

#endif
