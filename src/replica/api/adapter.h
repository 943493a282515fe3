/* SPDX-License-Identifier: Apache-2.0 */
#ifndef REPLICA_ADAPTER_H
#define REPLICA_ADAPTER_H

#include <stdatomic.h>

#include "base/list.h"
#include "replica/feed/format.h"
#include "replica/machine.h"
#include "replica/outbox/rows.h"
#include "skein/fiber.h"
#include "skein/machine.h"
#include "table/undo.h"

/*
 * A user's state machine (skein/replica.h, skein/machine.h) as a replica_machine_ops. The layers
 * above replace single functions in `ops`: partitions frame the commands, and a node the snapshots.
 */

/* A durable machine's folder in its Raft group's directory. The store's has the same name, which
 * the offline tools know. */
#define ADAPTER_DIR "table"

struct activity;
struct adapted;
struct feed_log;
struct table_change;
struct table_guard;

struct skein_reply {
    struct wire_writer *out;
};

/* What the machines of a node share, on all its shards (adapter_upgrade.c). */
struct adapter_upgrade {
    /* Set by the node. */
    _Atomic uint16_t edition_allowed; /* in a partitioned cluster; 0: any */
    _Atomic uint16_t state_tag;       /* of the state's type */
    _Atomic bool saves_at_stop;
    /* Set by the machines. */
    _Atomic uint16_t highest_edition; /* that one of them was raised to */
    _Atomic uint16_t old_edition;     /* of a command that was applied before has_asked; or 0 */
    _Atomic bool has_asked;           /* for skein_command_edition */
    _Atomic uint64_t unreadable_ns;   /* when a value last failed to decode; or 0 */
    _Atomic uint32_t loading_count;   /* of the machines with is_loading */
    _Atomic uint32_t overdue_count;   /* of the machines with timer_watch.is_overdue */
    _Atomic uint32_t overdue_group;   /* the last of them */
    _Atomic uint64_t long_drop_ns;    /* when an overdue `drop` last returned false; or 0 */
    const char *_Atomic shortage;     /* what the node is short of, or NULL (shortage.c) */
    const char *_Atomic slow_callback;
    _Atomic uint64_t slow_ms, slow_at_ns;
    /* When a command was last undone in a commit, or 0, and where in the logs. */
    _Atomic uint64_t torn_ns, torn_index;
    _Atomic uint32_t torn_group;
};

struct adapter {
    struct replica_machine_ops ops; /* its config is this struct */
    struct skein_machine_ops user;
    struct skein_machine_extras extras;
    void *config;
    bool is_table;               /* replica/api/table_machine.h */
    bool wants_disk;             /* for a table without `is_durable` */
    bool is_compared_by_binding; /* in a simulation, which knows the types of its replies */
    struct bytes command_prefix; /* that `ops` expect before a user's command */
    struct adapter_upgrade upgrade;
    struct activity *activity; /* on the node of a machine with a schema, and otherwise NULL */
    /* In a replay, it may receive each command and then what its unit has changed, including the
     * replaced rows (table/changes.h). */
    struct wire_writer *journal;
    void *owner; /* for a layer above */
    /* update_mask - called before the user's code sees its table (table/api.h); may be NULL. */
    void (*update_mask)(struct adapted *adapted);
    /* key_of - the service's function of that name; may be NULL. */
    size_t (*key_of)(const struct adapted *adapted, struct bytes command, const void **out_key);
};

/* What the running command has emitted (adapter_feed.c). */
struct adapter_emission {
    struct feed_log *log; /* NULL unless a command is running and the feed is on */
    struct wire_writer records;
    bool is_too_long;
};

/* What the leader has noticed of a timer that stays due (adapter_timer.c). */
struct adapter_timer_watch {
    /* The timer's commands have changed nothing since the log time idle_since_ms, or it is 0. While
     * the timer stays at idle_timer_ms, the next command waits until retry_ms. */
    uint64_t idle_since_ms, idle_timer_ms, retry_ms;
    uint64_t due_since_ns; /* 0 unless the timer was due at the last look */
    bool is_overdue;
};

/* What `ops.open` returns. */
struct adapted {
    struct adapter *adapter;
    void *user;
    const struct replica *replica;       /* NULL in tests of the machine alone */
    struct skein_list tables;            /* that the user's machine opened with itself */
    uint64_t entry_index, command_count; /* the last entry with commands, and their number so far */
    uint64_t change_count;
    struct skein_waitq changed;
    struct skein_waitq *alarm;   /* of replica/log_timer.h */
    uint64_t timer_ms;           /* as the timer's fiber last saw it */
    int failure;                 /* of `throttle`, or of the table */
    const char *failure_text;    /* its explanation, or NULL */
    uint32_t holding_save_count; /* the saves that are reading the live state */
    struct table_undo undo;      /* of the running command */
    bool is_in_trial;            /* that command is going to be undone in any case */
    bool is_loading;             /* as pruning_is_loading last said */
    uint64_t capture_ms;         /* of the last snapshot_save or digest */
    uint64_t next_complaint_ms;  /* the log time from which a refused change is logged again */
    struct {
        uint64_t first_ns, last_ns; /* of its calls so far; 0 if it has finished */
    } drop;
    /* The state at the last checkpoint that a shortage has asked for (shortage.c). */
    struct {
        uint64_t shortage_number, change_count, bytes;
    } compacted;
    struct adapter_timer_watch timer_watch;
    struct adapter_emission emission;
    struct {
        struct outbox_rows rows;
        struct wire_writer staged; /* what the running command has sent (table/changes.h) */
    } outbox;
    struct wire_writer audited_changes; /* of the running command, in a simulation */
    uint64_t story_line; /* of the last command, if this replica was the first to apply it */
    uint64_t audited_fault_count; /* mem_fault_count when that command began */
};

/* adapter_extras - a copy of @extras, or the defaults for NULL. */
struct skein_machine_extras adapter_extras(const struct skein_machine_extras *extras);
/* adapter_objection - why these, which may both be NULL, are no state machine; else NULL. */
const char *adapter_objection(const struct skein_machine_ops *ops,
                              const struct skein_machine_extras *extras);
/* adapter_init - for a machine without objection. @adapter must outlive its machines. */
void adapter_init(struct adapter *adapter, const struct skein_machine_ops *ops,
                  const struct skein_machine_extras *extras, void *config);
/* adapter_running - the machine whose callback runs on this thread. */
struct adapted *adapter_running(void);
/* adapter_writing - the table whose `apply` or `migrate` runs on this thread, or NULL.
 * *@out_command is NULL in `migrate`. */
struct adapted *adapter_writing(const struct bytes **out_command);
/* adapter_choose_storage - make `ops` durable if the machine wants that. Call it once the user's
 * config is complete, and not for a witness. */
void adapter_choose_storage(struct adapter *adapter);

/* The functions of `ops` that the layers above wrap. */
void adapter_apply(void *machine, const struct replica_command *command, struct wire_writer *out);
/* adapter_apply_guarded - adapter_apply, with a rule for the changes of a machine that is a table.
 */
void adapter_apply_guarded(struct adapted *adapted, const struct replica_command *command,
                           struct table_guard *guard, struct wire_writer *out);
/* The steps of adapter_apply_guarded. The commands between the first and the last are one unit,
 * which is kept or undone as a whole, and whose replies begin at @reply_at of @out. */
void adapter_begin_unit(struct adapted *adapted, struct table_guard *guard);
void adapter_run_command(struct adapted *adapted, const struct replica_command *command,
                         const struct table_guard *guard, struct wire_writer *out);
void adapter_end_unit(struct adapted *adapted, const struct replica_command *command,
                      struct table_guard *guard, struct wire_writer *out, size_t reply_at);
/* adapter_count_command - in place of adapter_run_command, if the caller makes the changes itself.
 * **Returns** as adapter_story_command. */
uint64_t adapter_count_command(struct adapted *adapted, const struct replica_command *command);
/* adapter_may_go_on - whether the commands that have run under @guard can still be kept. */
bool adapter_may_go_on(const struct table_guard *guard);
/* adapter_next_command - take a command with its u32 length, and skip its first @prefix_bytes.
 * False at the end of the list. */
bool adapter_next_command(struct wire_reader *in, size_t prefix_bytes, struct bytes *out_command);
void adapter_query(void *machine, const struct replica_command *command, struct wire_writer *out);
/* adapter_query_guarded - adapter_query, with a rule for the lookups of a machine that is a table.
 */
void adapter_query_guarded(struct adapted *adapted, const struct replica_command *command,
                           struct table_guard *guard, struct wire_writer *out);
/* adapter_probe - run the simulator's own @query on a machine that is not a table.
 * **Returns** false if the callback has read a clock or random numbers. */
bool adapter_probe(struct adapted *adapted, const struct replica_command *query,
                   struct wire_writer *out);
/* adapter_load_with - call @load, a user's function that reads a snapshot. */
int adapter_load_with(struct adapted *adapted, int (*load)(void *user, struct skein_source *source),
                      struct replica_source *inner) SKEIN_MUST_CHECK;

/* adapter_source_extras - those of the machine that is loading from @source. */
const struct skein_machine_extras *adapter_source_extras(const struct skein_source *source);

/* adapter_command_number - in `apply`, the command's number among those that its log entry has
 * applied, from 1; 0 in a trial and elsewhere. */
uint64_t adapter_command_number(void);

/* adapter_note_change - the library itself has changed the state, so a timer may be due. */
void adapter_note_change(struct adapted *adapted);

/* adapter_cluster_id - the id that the public headers speak of. */
uint64_t adapter_cluster_id(const struct adapted *adapted);

/* adapter_migrate - as in struct replica_upgrade_ops. */
void adapter_migrate(void *machine, const struct replica_command *step, struct wire_writer *next);

/* ---- adapter_adoption.c ---- */

typedef size_t adapter_key_fn(const void *data, size_t count, const void **out_key);

/* The extras' `adoption`: the untyped table that a typed machine was in its earlier editions. */
struct adoption {
    uint16_t edition; /* the first typed one */
    struct skein_machine_ops ops;
    struct skein_machine_extras extras;
    adapter_key_fn *key_of;
    bool (*is_typed_row)(const void *config, struct bytes key);
    bool (*is_typed_request)(const void *config, struct bytes request);
    _Atomic bool has_begun; /* this node has seen that edition in force */
};

/* adapter_is_untyped - whether the machine has an adoption, whose edition is not in force yet. */
bool adapter_is_untyped(const struct adapted *adapted);
/* adapter_extras_in_force - the extras that describe the timer's command and the rows now. */
const struct skein_machine_extras *adapter_extras_in_force(const struct adapted *adapted);
/* adapter_serving_edition - adapter_edition, but the last untyped one during the conversion. */
uint16_t adapter_serving_edition(const struct adapted *adapted);
/* adapter_key_of - the `key_of` for @request, which is the options' @own unless that is untyped.
 * @adapted is NULL on the caller's side. */
adapter_key_fn *adapter_key_of(const struct adapter *adapter, const struct adapted *adapted,
                               adapter_key_fn *own, struct bytes request);
/* adapter_routing_key - likewise the `routing_key` for a row. */
adapter_key_fn *adapter_routing_key(const struct adapter *adapter, struct bytes row_key);

/* ---- adapter_story.c, only if story_is_on or with a journal ---- */

/* These two precede the machine's callback. **Returns** 0, or the line that
 * adapter_story_reply must then get. */
__attribute__((cold)) uint64_t adapter_story_command(struct adapted *adapted,
                                                     const struct replica_command *command);
__attribute__((cold)) uint64_t adapter_story_query(const struct adapted *adapted,
                                                   const struct replica_command *query);
/* adapter_story_reply - the reply is what @out, which may be NULL, has from @reply_at on. */
__attribute__((cold)) void adapter_story_reply(uint64_t line, const struct table_guard *guard,
                                               const struct wire_writer *out, size_t reply_at);
/* adapter_story_rows - give the changes of a finished unit to the story, or to the journal. */
__attribute__((cold)) void adapter_story_rows(struct adapted *adapted,
                                              const struct table_guard *guard);

/* ---- adapter_audit.c, only if audit_is_on ---- */

/* adapter_audit_begin, adapter_audit_effect - enclose a command or a step, whose effect the
 * simulator compares with that on the other replicas. @ordinal tells it from the others of its
 * entry, and its reply is what @out, which may be NULL, has from @reply_at on. */
__attribute__((cold)) void adapter_audit_begin(struct adapted *adapted, struct table_guard *guard);
__attribute__((cold)) void adapter_audit_effect(struct adapted *adapted,
                                                const struct replica_command *command,
                                                uint64_t ordinal, const struct table_guard *guard,
                                                const struct wire_writer *out, size_t reply_at);
/* adapter_audit_torn - tell the simulator that @command was undone in a commit. */
__attribute__((cold)) void adapter_audit_torn(struct adapted *adapted,
                                              const struct replica_command *command);
/* adapter_audit_query - tell the simulator of a client's @query. */
__attribute__((cold)) void adapter_audit_query(struct adapted *adapted, struct bytes query);
/* adapter_audit_state - as in struct replica_upgrade_ops. */
__attribute__((cold)) void adapter_audit_state(void *machine, struct replica *replica,
                                               bool has_applied);

/* ---- adapter_feed.c, only for a machine with a feed_edition ---- */

/* The state of one partition, as its feed names it. The lineage is 0 if the feed is off. */
struct feed_place {
    uint32_t lineage, partition;
    struct feed_position position;
};

/* adapter_feed_begin, adapter_feed_end - enclose a command that runs under @guard. @out is its
 * finished reply, and may be NULL. */
void adapter_feed_begin(struct adapted *adapted, struct table_guard *guard);
void adapter_feed_end(struct adapted *adapted, const struct table_guard *guard,
                      struct wire_writer *out);
/* adapter_feed_emit - as skein_feed_emit, for any machine. */
int adapter_feed_emit(struct adapted *adapted, struct bytes key, struct bytes value);
/* adapter_feed_skip - the library has changed rows of any machine, and emits nothing for them. */
void adapter_feed_skip(struct adapted *adapted);
/* adapter_put_place, adapter_take_place - append the present place to a reply, and remove it again.
 * **Returns** false if @reply has none. */
void adapter_put_place(struct adapted *adapted, struct wire_writer *out);
bool adapter_take_place(struct bytes *reply, struct feed_place *out_place);

/* ---- adapter_outbox.c ---- */

/* adapter_outbox_init - reserve the rows of a table that has an outbox_edition, once it is open. */
void adapter_outbox_init(struct adapted *adapted);
/* adapter_has_outbox - whether the machine has an outbox_edition, and that is in force. */
bool adapter_has_outbox(const struct adapted *adapted);
/* adapter_outbox_rows - the rows of a machine with an outbox_edition, as of the last entry. */
struct outbox_rows *adapter_outbox_rows(struct adapted *adapted);
/* adapter_outbox_slot_of - the hash slot of the key of @command, or @own_slot if it has none. */
uint16_t adapter_outbox_slot_of(const struct adapted *adapted, struct bytes command,
                                uint16_t own_slot);
/* adapter_outbox_stage - add a TABLE_CHANGE_MESSAGE or a TABLE_CHANGE_CANCEL to the running unit.
 */
void adapter_outbox_stage(struct adapted *adapted, const struct table_change *change);
/* adapter_outbox_end - store or forget what a unit has staged. */
void adapter_outbox_end(struct adapted *adapted, bool is_kept, uint64_t time_ms);
/* adapter_partition - the number of the machine's partition, which is 0 without partitions. */
uint32_t adapter_partition(const struct adapted *adapted);

/* ---- adapter_save.c ---- */

/* These three are functions of `ops`. */
int adapter_save(void *machine, struct replica_sink *inner) SKEIN_MUST_CHECK;
int adapter_digest(void *machine, struct replica_sink *inner) SKEIN_MUST_CHECK;
bool adapter_holds_entries(void *machine);

/* ---- adapter_undo.c ---- */

/* Why a command on a table was undone, or has failed its trial. These numbers are stored. */
enum undo_cause {
    UNDO_NONE,
    UNDO_FORBIDDEN,
    UNDO_TOO_BIG,
    UNDO_SHORTAGE,
    UNDO_FOREIGN_READ,
    UNDO_WANTED,
    UNDO_LOCKED_ROW, /* the trial has changed a row that another transaction has locked */
    UNDO_UNCONVERTED,
    UNDO_OUTBOX_FULL
};

/* adapter_has_undo - whether the machine is a table, and its edition reports causes to callers. */
bool adapter_has_undo(const struct adapted *adapted);
/* adapter_undo_begin - give @guard an undo log, if adapter_has_undo. */
void adapter_undo_begin(struct adapted *adapted, struct table_guard *guard);
/* adapter_undo_cause - whether the changes under @guard must be undone. */
enum undo_cause adapter_undo_cause(const struct table_guard *guard);
void adapter_undo_revert(struct adapted *adapted);
/* adapter_undo_end - keep or undo a command. Its reply begins at @reply_at of @out, which may be
 * NULL. */
void adapter_undo_end(struct adapted *adapted, const struct replica_command *command,
                      const struct table_guard *guard, struct wire_writer *out, size_t reply_at);
/* adapter_was_undone - whether @reply, to a command of a commit, says that it was undone. */
bool adapter_was_undone(struct bytes reply);
/* adapter_undo_error - the error that a caller gets, which is also recorded for its request. */
int adapter_undo_error(enum undo_cause cause);
/* adapter_take_reply - turn a write's @reply into what the machine has put.
 * **Returns** 0; if the write was undone, its error, and @reply is then released. */
int adapter_take_reply(const struct adapter *adapter, struct bytes *reply) SKEIN_MUST_CHECK;
/* adapter_take_placed_reply - the same, and get the place just after the write. */
int adapter_take_placed_reply(const struct adapter *adapter, struct bytes *reply,
                              struct feed_place *out_place) SKEIN_MUST_CHECK;

/* adapter_mark_answer - add the verdict of @guard to a query's reply, which begins at @reply_at. */
void adapter_mark_answer(const struct table_guard *guard, struct wire_writer *out, size_t reply_at);
/* adapter_take_answer - turn a query's @reply into what the machine has put.
 * **Returns** UNDO_NONE; UNDO_UNCONVERTED; UNDO_FOREIGN_READ if the query has looked up an entry
 * that another partition may own. */
enum undo_cause adapter_take_answer(const struct adapter *adapter, struct bytes *reply);

/* adapter_try - in a @query, apply @commands, each with a u32 length, and undo them all. @aim
 * prepares @guard for each, and may be NULL. **Returns** why they could not have been kept. */
typedef void adapter_aim_fn(struct adapted *adapted, struct bytes command,
                            struct table_guard *guard);
enum undo_cause adapter_try(struct adapted *adapted, const struct replica_command *query,
                            struct bytes commands, bool must_not_grow, struct table_guard *guard,
                            adapter_aim_fn *aim);

/* adapter_dry_run - the core of adapter_try, for a table and at the place in the log of @at. Each
 * command has a prefix of @prefix_bytes. @last_reply, which may be NULL, gets the reply of the
 * last command that has run. **Returns** whether they add data. */
bool adapter_dry_run(struct adapted *adapted, const struct replica_command *at,
                     struct bytes commands, size_t prefix_bytes, struct table_guard *guard,
                     adapter_aim_fn *aim, struct wire_writer *last_reply);

/* ---- adapter_trial.c, only for a table ---- */

/* Gets the hash of the lock that keeps other commands from changing the row with @key. */
typedef uint64_t adapter_row_lock_fn(const struct adapted *adapted, struct bytes key);

/* These three are the functions of replica_trial_ops. @guard is zeroed, and @aim prepares it for
 * each command. */
void adapter_prepare_record(struct adapted *adapted, const struct replica_command *lock,
                            struct txn_locks *locks, struct txn_record *record,
                            struct table_guard *guard, adapter_aim_fn *aim,
                            adapter_row_lock_fn *lock_of);
bool adapter_commit_record(struct adapted *adapted, const struct replica_command *commit,
                           struct txn_locks *locks, struct txn_record *record,
                           struct table_guard *guard, adapter_aim_fn *aim);
uint64_t adapter_row_blocker(struct adapted *adapted, const struct replica_command *command);
/* adapter_recall_trial - get what adapter_try would have returned for the trial of @record, which
 * may be NULL. False if it has had none. */
bool adapter_recall_trial(const struct txn_record *record, bool must_not_grow,
                          enum undo_cause *out_cause);
/* adapter_note_torn - @command was undone in a commit, whose other commands stand. */
void adapter_note_torn(struct adapted *adapted, const struct replica_command *command);

/* ---- adapter_timer.c ---- */

/* adapter_is_timer - whether @command is the machine's timer_command. */
bool adapter_is_timer(const struct adapted *adapted, struct bytes command);
/* adapter_timer_note_command - a timer's command has run at @time_ms, and left the timer at
 * @next_ms. @is_idle: it is certain to have changed nothing. */
void adapter_timer_note_command(struct adapted *adapted, uint64_t time_ms, uint64_t next_ms,
                                bool is_idle);
/* adapter_timer_fires_ms - when to write the command for a timer that is at @next_ms. */
uint64_t adapter_timer_fires_ms(const struct adapted *adapted, uint64_t next_ms);
/* adapter_timer_look - judge whether the timer at @next_ms is overdue. A replica that does not lead
 * passes UINT64_MAX. */
void adapter_timer_look(struct adapted *adapted, uint64_t next_ms);

/* ---- adapter_upgrade.c ---- */

extern const struct replica_upgrade_ops adapter_upgrade_ops;

/* adapter_edition - the edition in force as of the last applied entry. */
uint16_t adapter_edition(const struct adapted *adapted);
/* adapter_is_migrating - whether steps of a migration remain. */
bool adapter_is_migrating(const struct adapted *adapted);
/* adapter_reconsider_edition - `edition_allowed` has risen, so wake @replica if it leads. */
void adapter_reconsider_edition(struct replica *replica);

/* adapter_note_unasked - a command was applied, and the program has never asked for an edition. */
void adapter_note_unasked(struct adapted *adapted);
/* adapter_note_unreadable - the callback that runs has stored a value that it cannot decode. */
void adapter_note_unreadable(void);
/* adapter_note_duration - the user's @callback, a literal, has held the thread for @ns. */
void adapter_note_duration(struct adapted *adapted, const char *callback, uint64_t ns);
/* adapter_note_drop - the user's `drop` has returned @is_done. */
void adapter_note_drop(struct adapted *adapted, bool is_done);

/* adapter_canonical_value - a table's @value as replicas compare it, perhaps in @scratch. */
struct bytes adapter_canonical_value(struct adapted *adapted, struct bytes value,
                                     struct wire_writer *scratch);
/* adapter_digest_values - the digest of a table that has `digest_value`. */
int adapter_digest_values(struct adapted *adapted, struct replica_sink *sink) SKEIN_MUST_CHECK;

struct adapter_problem {
    const char *code, *fix;
    char message[160];
};
#define ADAPTER_PROBLEM_COUNT_MAX 8
/* adapter_problems - list what the operator should know of the user's code. **Returns** the count.
 */
size_t adapter_problems(const struct adapter *adapter,
                        struct adapter_problem out[ADAPTER_PROBLEM_COUNT_MAX]);

#endif
