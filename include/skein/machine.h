/* SPDX-License-Identifier: Apache-2.0 */
#ifndef SKEIN_MACHINE_H
#define SKEIN_MACHINE_H

#include "skein/bytes.h"
#include "skein/replica.h"

#ifdef __cplusplus
extern "C" {
#endif

/*
 * Optional features of a state machine of skein/replica.h, beyond its six callbacks: state on disk,
 * timers in log time, and a way to fail. A node takes them as `extras` in skein_node_options, and a
 * bare replica through skein_replica_open_with.
 *
 *     struct skein_machine_extras extras = SKEIN_MACHINE_EXTRAS_INIT;
 *     extras.open_durable = open_database;
 *     extras.persist = commit_with_position;
 *     extras.position = read_position;
 *
 * **A durable machine** keeps its own state on disk. Its checkpoint is a call of `persist`, which
 * stores the state together with a position: opaque bytes that say how far the log has been
 * applied, and hold the members and sessions of that moment. After a restart the node reads the
 * position back, and applies the log from there. So changes since the last `persist`, those of
 * snapshot_load included, must not survive `close` or a crash, or they are applied twice.
 * snapshot_save is called only for a lagging follower or a backup.
 *
 * skein/test/machine.h checks these rules. See docs/library/machines.md and examples/sqlite.
 */

/* Every callback may be NULL. They run on the machine's shard, and suspend only if they say so. */
struct skein_machine_extras {
    /* A durable machine has the first three of these. */

    /* open_durable - in place of `open`, which may then be NULL: open the state of the last
     * `persist`, or an empty one. @dir exists, belongs only to this machine, and is borrowed. It
     * may suspend. Return 0 or a negative code. */
    int (*open_durable)(void **out_machine, const char *dir, void *config);
    /* persist - make the state as it is at the call durable, atomically with @position. It may
     * suspend, and commands are applied meanwhile. It may be called from within skein_sink_put. An
     * error stops the node. */
    int (*persist)(void *machine, const void *position, size_t count);
    /* position - get the position of the state that open_durable found. The node releases it.
     * Return 0; -SKEIN_ENOTFOUND if nothing was ever persisted; or another negative code. */
    int (*position)(void *machine, struct skein_bytes *out_position);
    /* throttle - called before each log entry and batch of queries. It may suspend for a few
     * milliseconds to hold writers back. Return 1 to be persisted soon, 0, or a negative code that
     * stops the node. Without it, the checkpoint options alone decide when to persist. */
    int (*throttle)(void *machine);
    /* is_full - whether commands must wait for the `persist` that is in progress. */
    bool (*is_full)(void *machine);
    /* is_durable - for a program that chooses by a flag. It is asked once the flags are read. If it
     * returns false, `open` is used, and the five callbacks above are ignored. A machine that is a
     * table needs none of those five. If it lacks this callback too, its node gets the flag
     * --store. */
    bool (*is_durable)(void *config);

    /* failure - return 0, or the error that keeps this node's machine from continuing, such as a
     * disk error, with a line in @out_why. It is asked after each apply and query. After a failure
     * their reply is dropped and the node stops. An error that would be the same on all nodes
     * belongs in the reply instead. */
    int (*failure)(void *machine, char out_why[SKEIN_WHY_BYTES_MAX]);

    /* next_timer_ms - the log time at which the machine next has work, or UINT64_MAX. The leader
     * asks after each apply, so it must be quick. From that time on, the leader writes
     * timer_command until this callback returns a later time. `apply` must compare the command's
     * time_ms with its own deadlines, because the command may come more than once. */
    uint64_t (*next_timer_ms)(void *machine);
    const void *timer_command;
    size_t timer_command_bytes;

    /* routing_key - for a service whose machine is a table: point @out_key at the key that routes
     * the commands for the entry @row_key, and return its length. With it, and `key_of` in
     * skein_node_options, the service can be partitioned without `drop` and `merge`, and a command
     * fails as a whole if it changes an entry outside its own hash slot. It must be deterministic,
     * and take any bytes. After a split, no callback sees the entries that have gone to other
     * partitions. Return an empty key for an entry that a timer keeps for its whole partition. */
    size_t (*routing_key)(const void *row_key, size_t count, const void **out_key);

    /* digest - have the replicas compared, once a day and on `skein cluster verify`; it needs a
     * node of skein/node.h. It is like snapshot_save, but replicas that have applied the same
     * commands must write the same bytes, as skein_table_save does. It may run while snapshot_save
     * does. If a new version writes other bytes, raise the machine's edition. Return 0, the sink's
     * error, or -SKEIN_ECORRUPT if the state cannot be read. A replica that differs from the
     * majority is given a peer's snapshot. So is one whose `failure` is -SKEIN_ECORRUPT, instead of
     * stopping the node, so snapshot_load must clear that failure. A machine that is a table needs
     * no such callback. */
    int (*digest)(void *machine, struct skein_sink *sink);
    /* digest_value - for a machine that is a table, whose versions may store one value as different
     * bytes: put the value's canonical form, which replicas then compare. Return false if it cannot
     * be read, which is reported as a problem. */
    bool (*digest_value)(const void *value, size_t count, struct skein_reply *out);

    /* migrate - change the state for @edition. It runs like `apply`, on every replica at the log
     * entry that puts the edition in force, and for each edition from 2 on in order, also in a new
     * cluster. To continue in a later step, put a cursor of up to 128 KiB into @next. That step has
     * it as its `data`, which is empty in the first. Commands run between the steps, under the new
     * edition. See skein_table_migrate and docs/library/upgrades.md. */
    void (*migrate)(void *machine, uint16_t edition, const struct skein_command *step,
                    struct skein_reply *next);
    /* convert - for a machine that is a table, but was not a table in an earlier version. It is
     * offered each snapshot, with an empty table. If skein_source_peek shows the earlier format,
     * read the snapshot into the table and return 1. Otherwise return 0, or a negative code. */
    int (*convert)(void *table, struct skein_source *source);

    /* merge_value - for a table with a routing_key: put the one value that replaces @first and
     * @second, which two partitions of a restored backup have for @key, such as the sum of their
     * timers' totals. Without it, a node refuses such a backup. */
    void (*merge_value)(struct skein_bytes key, struct skein_bytes first, struct skein_bytes second,
                        struct skein_reply *out);

    /* `apply` gets a `reply` on every node for a write that was forwarded, so the caller gets that
     * reply even if the leader fails before sending it. It is on in the initializer and without
     * extras. Turn it off if replies are costly to build, and such a write then ends with
     * -SKEIN_EUNKNOWN. It is applied at most once in both cases. */
    bool replies_on_all_nodes;

    /* The machine's first edition that has a feed (skein/feed.h), which is 1 in a new program, or 0
     * for none. A program that adds a feed raises its edition, so that all nodes begin to emit at
     * the same command. Later versions must keep this field and the next as they are. */
    uint16_t feed_edition;
    /* For a machine that is a table: emit each row that a command writes or removes, if its key
     * begins with this text. "" selects all rows, and NULL none. */
    const char *feed_rows;
    /* How many bytes of records each partition retains, up to 64 MiB; 0 selects 4 MiB. */
    uint64_t feed_bytes;

    /* The types of a table's machine, which skein/node.hpp fills in. A node then refuses to start
     * with types that would misread its cluster's data. See skein_node_wait_understood. */
    const char *schema;
    void *adoption; /* internal to skein/typed.h */

    /* For a service whose machine is a table: its first edition that sends messages
     * (skein/outbox.h), which is 1 in a new program, or 0 for none. A program that adds messages
     * raises its edition. Later versions must keep this field as it is. */
    uint16_t outbox_edition;
    uint64_t reserved[6];
};

#define SKEIN_MACHINE_EXTRAS_INIT                                                              \
    {                                                                                          \
        NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, 0, NULL, NULL, NULL, NULL, NULL, \
            NULL, true, 0, NULL, 0, NULL, NULL, 0, SKEIN_ZEROED                                \
    }

/* skein_replica_open_with, skein_replica_recover_with - like skein_replica_open and
 * skein_replica_recover, for a machine with @extras, which are copied and may be NULL. */
int skein_replica_open_with(struct skein_replica **out_replica,
                            const struct skein_replica_options *options,
                            const struct skein_machine_extras *extras,
                            char out_why[SKEIN_WHY_BYTES_MAX]) SKEIN_MUST_CHECK;
int skein_replica_recover_with(const char *data_dir, const struct skein_machine_ops *machine,
                               void *machine_config, const struct skein_machine_extras *extras,
                               char out_why[SKEIN_WHY_BYTES_MAX]) SKEIN_MUST_CHECK;

/* ---- for the callbacks of any machine ---- */

/*
 * skein_machine_fail - in `open` or `open_durable`, say why the machine cannot be opened. The text
 * becomes part of the node's message. The message of a failed skein_table_open is included
 * automatically.
 * **Returns** @code, for the callback to return.
 */
int skein_machine_fail(int code, const char *format, ...) __attribute__((format(printf, 2, 3)));

/*
 * skein_command_keep - in `apply`, keep @count bytes at @data beyond the call. A large part of the
 * command shares the log entry's buffer. Anything else is copied, so that a small value never keeps
 * a large buffer alive. Like skein_reply_put, it ends the process if memory runs out.
 * **Returns** a view, which you release with skein_bytes_unref.
 */
struct skein_bytes skein_command_keep(const void *data, size_t count);

/*
 * skein_command_undo - in `apply` of a machine that is a table, have all the command's changes and
 * records undone when it returns. Its caller still gets the reply. A transaction with such a
 * command in its trial (see skein_transaction_write) fails with -SKEIN_EREFUSED.
 * **Returns** 0; -SKEIN_EINVALID anywhere else; -SKEIN_EFORMAT if the machine has no `schema`, and
 * the cluster still has the edition of release 0.9.0.
 */
int skein_command_undo(void) SKEIN_MUST_CHECK;

/*
 * skein_command_edition - in `apply`, get the edition that was in force at the command's log entry;
 * in `query`, `migrate` and `next_timer_ms`, that of the state. It rises to
 * skein_machine_ops.edition once every node runs that version, and is the same whenever and
 * wherever the command is applied. So a version that changes a rule keeps the old one for lower
 * editions.
 * **Returns** the edition; UINT16_MAX anywhere else, as in a unit test.
 */
uint16_t skein_command_edition(void);

/*
 * skein_command_cluster_id - in `apply`, `query` and `migrate`, get the id of the cluster, as
 * skein_sink_cluster_id does. It is the same whenever and wherever the command is applied. So a
 * table that stores the id beside a counter notices a restore or a recovery when the two differ,
 * and can raise the counter. A split changes the id too. Use it only if the table has a routing_key
 * or no partitions, because any other child repeats its parent's last commands under its own id.
 * **Returns** the id; 0 anywhere else.
 */
uint64_t skein_command_cluster_id(void);

/*
 * skein_command_upcoming - in `throttle`, get the commands that `apply` is about to get, in order
 * to read ahead with skein_table_warm or skein_table_rehearse. Those may take long here, because
 * the node tells its peers that it is busy meanwhile. The commands are borrowed for the call of
 * `throttle`. They are a hint: a retry among them may be skipped, and some may be queries.
 * **Returns** their number, which is 0 anywhere else.
 */
size_t skein_command_upcoming(const struct skein_command **out_commands);

/* skein_sink_edition - get the edition of the state that is being saved. The program of that
 * edition may load the snapshot, so write a format that it can read. */
uint16_t skein_sink_edition(const struct skein_sink *sink);

/* skein_source_peek - get the next 8 bytes of a snapshot, and leave them to be read. May suspend.
 * **Returns** the same as skein_source_get. */
int skein_source_peek(struct skein_source *source, uint8_t out_bytes[8]) SKEIN_MUST_CHECK;

struct skein_table;
typedef void skein_table_visit_fn(void *arg, struct skein_bytes key, struct skein_bytes value);

/*
 * skein_table_migrate - in `migrate`, call @visit for the next 256 entries of @table, and ask for
 * another step if there are more. @visit borrows the entry, and may change the table. It is also
 * called for entries that were written since the migration began, so it must recognize the new
 * form.
 * **Returns** 0, or the table's error. If the machine is that table, the node deals with the error.
 */
int skein_table_migrate(struct skein_table *table, const struct skein_command *step,
                        struct skein_reply *next, skein_table_visit_fn *visit, void *arg);

/* skein_reply_reserve - append @count bytes to the reply, for you to fill before the next call on
 * it. **Returns** their address; NULL if @reply is NULL. */
void *skein_reply_reserve(struct skein_reply *reply, size_t count);

/*
 * skein_sink_cluster_id, skein_source_cluster_id - get the id of the cluster that is saving, or
 * loading, a snapshot. Restoring a backup and recovering from a lost majority each create a cluster
 * with a new id. So a machine that saves the first id, and finds on loading that the second one
 * differs, knows that its clients may have seen a later state. Every node finds that at the same
 * point of the log, so snapshot_load may change the state in response, for example to raise a
 * counter. Each partition has an id of its own, so a split looks like a restore to the new
 * partition.
 */
uint64_t skein_sink_cluster_id(const struct skein_sink *sink);
uint64_t skein_source_cluster_id(const struct skein_source *source);

#ifdef __cplusplus
}
#endif

#endif
