/* SPDX-License-Identifier: Apache-2.0 */
#ifndef REPLICA_MACHINE_H
#define REPLICA_MACHINE_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/assert.h"
#include "base/bytes.h"
#include "base/wire.h"

/*
 * The internal interface of a replicated state machine. It has six required callbacks (open, apply,
 * query, snapshot_save, snapshot_load and close) and some optional ones.
 * skein/replica.h exposes the required ones, and skein/machine.h some of the others.
 *
 * A machine is deterministic: the same commands in the same order give the same state and replies
 * on every member. It reads no clock; each command carries log time (milliseconds since 1970, never
 * decreasing). All calls are made on one shard. They do not suspend or overlap unless their comment
 * says so.
 *
 * **A machine that keeps its own state on disk** also has persist and note. Its checkpoint is a
 * call of persist, which makes the state durable together with the replica's note (index,
 * configuration ...). After a restart, the replica starts from that note instead of a file. Only a
 * lagging follower or a backup needs snapshot_save. A received snapshot is loaded as usual and then
 * persisted.
 */

/* The edition says which kinds of entries may be in the log (replica/edition.h). Both numbers start
 * at 1. */
struct replica_edition {
    uint16_t log;     /* the edition of the replica's own entry formats */
    uint16_t machine; /* the edition of the state machine's commands */
};

struct log_timer_ops;
struct replica;
struct replica_divide_ops;
struct table_size;
struct table_range;
struct txn_locks;
struct txn_record;

#define REPLICA_USAGE_BYTES_MAX ((size_t)256 << 10)

struct replica_command {
    uint64_t index;    /* the log entry's index, which several commands may share */
    uint64_t time_ms;  /* log time */
    struct bytes data; /* borrowed for the call; take a reference to keep parts of it */
    /* The next fields are set only for query and resolve, because their values differ between
     * members. */
    uint64_t now_ms;  /* the log time that an entry would get now */
    uint16_t edition; /* the edition in force for the state machine's commands */
    /* Set when a query runs again after it was abandoned as too slow. The peers then wait for up to
     * the resolver's long_ms. */
    bool is_long;
    /* Set only for apply, if no caller waits on this node. The reply is then a spare copy, kept in
     * case the reply to the caller is lost (replica/outcome.h). The state machine may stop writing
     * it once it exceeds OUTCOME_REPLY_BYTES_MAX. */
    bool is_spare;
    /*
     * If this is not NULL, call it every few milliseconds during long work. It lets other fibers
     * run, but nothing is applied meanwhile. It returns true if the work must be abandoned
     * (replica/send/send.h).
     */
    bool (*pause)(void *owner);
    void *pause_owner;
    uint64_t deadline_ns; /* the client's deadline for long work; 0 or SKEIN_NEVER if it has none */
    /* The locks of transactions (replica/locks/locks.h), or NULL if none is held. */
    const struct txn_locks *locks;
    uint64_t term; /* only for query: the term of the last applied entry */
    /* Only for apply: the time of the command's transaction, which is not after time_ms; or 0. */
    uint64_t txn_time_ms;
    /* The transaction that this command of a commit, or this query of a LOCK, belongs to. */
    const struct txn_record *record;
    /*
     * A buffer for usage records, which is set only for a query on a follower. The machine may
     * append which data the query used, up to REPLICA_USAGE_BYTES_MAX in total. The leader
     * receives these records in take_usage_records.
     */
    struct wire_writer *usage_records;
};

/* Where snapshot_save puts its bytes and snapshot_load gets them. Both may suspend the fiber. */
struct replica_sink {
    int (*write)(struct replica_sink *sink, const void *data, size_t count);
    struct table_range *range; /* only for a digest: the rows to write; NULL: all */
    bool is_backup;            /* of one partition, so it omits the rows that a split is removing */
    bool has_reader;           /* a write waits until a peer or a client has taken the bytes */
    /* on_captured - tell the sink that entries need no longer wait for it (holds_entries). It may
     * be NULL. */
    void (*on_captured)(struct replica_sink *sink);
};
struct replica_source {
    /* Reads exactly @count bytes. Returns 0; -SKEIN_EEOF at the end; -SKEIN_ECORRUPT if the data is
     * damaged, whose location the caller reports. */
    int (*read)(struct replica_source *source, void *data, size_t count);
};

/*
 * Commands that only the leader executes, such as scripts (replica/propose/resolve.h). Before such
 * a command enters the log, the leader runs it on a scratch copy of the state, and proposes a
 * deterministic command with the same effect in its place. None of these suspends.
 */
enum {
    /* The command needs resolving. Without this flag, it runs on the scratch copy only because a
     * later command needs resolving. */
    REPLICA_RESOLVE_NEEDED = 1,
    REPLICA_RESOLVE_IN_SESSION = 2,
    REPLICA_RESOLVE_LONG = 4, /* the peers wait for up to long_ms (replica/send/busy.h) */
    /* Replaces REPLICA_RESOLVE_NEEDED for a trial run, which checks whether the command must be
     * refused. The command is logged unchanged if `resolve` appends nothing. */
    REPLICA_RESOLVE_TRIAL = 8
};
enum replica_resolved {
    REPLICA_RESOLVED,
    REPLICA_RESOLVED_LAST,     /* the entry has taken long enough, and ends with this command */
    REPLICA_RESOLVED_TOO_LONG, /* abandoned; start again with REPLICA_RESOLVE_LONG */
    /* The command is not logged, and the bytes that `resolve` appended are its reply. */
    REPLICA_RESOLVED_REFUSED
};
/* Says which writes lie between the applied state and a command that is about to be logged. */
enum replica_preceding {
    REPLICA_AFTER_APPLIED, /* no writes */
    /* No writes other than the command last passed to `classify` and the writes before it. */
    REPLICA_AFTER_CLASSIFIED,
    REPLICA_AFTER_UNKNOWN
};
struct replica_resolver_ops {
    uint64_t long_ms;
    /* is_needed - whether @command, which may be any bytes, can get REPLICA_RESOLVE_NEEDED. */
    bool (*is_needed)(struct bytes command, uint16_t edition);
    /* begin, end - create the scratch copy of the applied state, and discard it. */
    void (*begin)(void *machine);
    void (*end)(void *machine);
    /* resolve - execute @command on the scratch copy, as apply would. With REPLICA_RESOLVE_NEEDED,
     * append its replacement to @out. */
    enum replica_resolved (*resolve)(void *machine, const struct replica_command *command,
                                     unsigned flags, struct wire_writer *out);
    /* gave_up - whether the last query was abandoned because it needs long_ms. If so, its reply is
     * dropped and it runs again. */
    bool (*gave_up)(void *machine);
    /*
     * original_checksum - get the checksum by which a session recognizes a retry of @command. If
     * @command is a replacement that `resolve` made, get the checksum of the client's original
     * command. If this returns false, the checksum is the CRC-32C of the bytes after head_bytes.
     * @is_borrowed is the kind of the session (session/sessions.h).
     */
    bool (*original_checksum)(struct bytes command, bool is_borrowed, uint32_t *out_checksum);
    /*
     * classify - return REPLICA_RESOLVE_NEEDED if @command must be resolved; REPLICA_RESOLVE_TRIAL
     * if @command is to run on the scratch copy only so that it can be refused; else 0. A leader
     * asks in the order of its log, and may ask again. @command may be any bytes, and is empty for
     * a write that the replica makes itself. If this is NULL, is_needed alone decides.
     */
    unsigned (*classify)(void *machine, struct bytes command, uint16_t edition,
                         enum replica_preceding preceding);
    /*
     * replay - run @command, which is logged but not yet applied, on the scratch copy, before
     * anything is resolved. If it returns false or is NULL, the leader waits until its log is
     * applied.
     */
    bool (*replay)(void *machine, const struct replica_command *command);
};

/* One of the operations in a command, as far as an operator may see it. It contains no stored
 * values. */
struct command_summary {
    const char *name;
    char script[48];  /* the script's digest or a function's name; otherwise empty */
    struct bytes key; /* the first key; its data is NULL if there is none */
    bool has_more_keys, writes;
    bool is_running; /* the operation is running on this thread */
};
typedef void command_summary_fn(void *arg, const struct command_summary *summary);

/* The callbacks that support upgrades of a user's state machine
 * (docs/design/services.md). */
struct replica_upgrade_ops {
    /* edition_allowed - the highest edition that a leader may set, given what the nodes outside its
     * Raft group support. */
    uint16_t (*edition_allowed)(void *machine);
    /* migrate - one step toward step->edition, from the cursor in step->data. Append the next
     * cursor to @next, or nothing after the last step. */
    void (*migrate)(void *machine, const struct replica_command *step, struct wire_writer *next);
    /* capture_ms - how long snapshot_save has lately blocked the thread, and at least 1; 0 if it
     * captures the state in constant time. */
    uint64_t (*capture_ms)(void *machine);
    /* on_applied - report that the commands of an entry took @ns. */
    void (*on_applied)(void *machine, uint64_t ns);
    /* saves_at_stop - whether replica_stop is to write a checkpoint. */
    bool (*saves_at_stop)(void *machine);
    /* digest_tag - a tag that differs between versions that may compute different digests for the
     * same state. */
    uint16_t (*digest_tag)(void *machine);
    /* audit_state - in a simulation, called after each entry and before each Raft message. */
    void (*audit_state)(void *machine, struct replica *replica, bool has_applied);
};

/* The callbacks of a machine that can undo a command, and must therefore try a transaction before
 * it may commit. They are used from REPLICA_EDITION_TRIALS on, and must be deterministic. */
struct replica_trial_ops {
    /* prepare - try the commands of @record at its final @lock, and fill in record->trial. It may
     * give the record further locks. */
    void (*prepare)(void *machine, const struct replica_command *lock, struct txn_locks *locks,
                    struct txn_record *record);
    /* commit - apply the commands of @record, which get no replies. Returns false if it leaves them
     * to `apply`. */
    bool (*commit)(void *machine, const struct replica_command *commit, struct txn_locks *locks,
                   struct txn_record *record);
    /* blocker - as replica_machine_ops.blocker, for the further locks. It may run @command and undo
     * it, and so is called only when that command is about to be applied. */
    uint64_t (*blocker)(void *machine, const struct replica_command *command);
};

struct replica_machine_ops {
    const char *name; /* recorded in the data directory (replica/recovery/machine_name.h) */
    /* The newest edition of commands that apply can read; 0 means 1. A command of edition N is
     * submitted only once replica_edition reports N. From then on, every member can read it. */
    uint16_t edition;
    /*
     * The length of a prefix of each command that belongs to the submitting node, and not to the
     * command itself. A session ignores the prefix when it compares commands, because retries may
     * come through different nodes.
     */
    uint32_t head_bytes;
    /* open - create an empty machine. @dir is its Raft group's directory, which exists; the string
     * is borrowed. @config is the value that the program gave to replica_open. */
    int (*open)(void **out_machine, const char *dir, void *config);
    /*
     * apply - execute one committed command, and append its reply to @reply, which is NULL if no
     * caller can ask for it. apply itself never fails: it reports in the reply that a command
     * cannot be executed. Malformed bytes from a faulty peer must change nothing and get an error
     * reply.
     */
    void (*apply)(void *machine, const struct replica_command *command, struct wire_writer *reply);
    /* query - execute a read that changes nothing. @command->time_ms is the log time of the last
     * applied command. */
    void (*query)(void *machine, const struct replica_command *command, struct wire_writer *reply);
    /* snapshot_save - write the state as of the start of the call. A write may suspend, so it
     * must capture that state before its first write, or use holds_entries. */
    int (*snapshot_save)(void *machine, struct replica_sink *sink);
    /* snapshot_load - replace the whole state. On failure the machine is empty. */
    int (*snapshot_load)(void *machine, struct replica_source *source);
    void (*close)(void *machine);

    /* The remaining fields are optional, and may be NULL or zero. */

    /* Whether several calls of snapshot_save may run at once. If so, backups and followers can be
     * served without a checkpoint file. */
    bool saves_overlap;
    /* holds_entries - whether a snapshot_save or a digest is reading the live state. No entry is
     * applied meanwhile, and their sinks make no pauses. */
    bool (*holds_entries)(void *machine);
    bool digest_may_hold; /* a digest may do so for long; it then calls on_captured */
    /*
     * If set, apply gets a reply buffer only if a caller waits on this node, or in a session. A
     * write whose reply is lost with its leader then ends with an unknown outcome
     * (replica/outcome.h).
     */
    bool replies_only_to_callers;
    const struct replica_resolver_ops *resolver;
    const struct replica_upgrade_ops *upgrade;
    /* Without these callbacks, each child of a split begins as a full copy. They require
     * `failure`. */
    const struct replica_divide_ops *divide;
    /* The replica runs this timer (replica/log_timer.h) for as long as it is open. */
    const struct log_timer_ops *timer;
    /* attach - called right after open, with the replica that the machine belongs to. */
    void (*attach)(void *machine, const struct replica *replica);

    /* summarize - visit the operations of @command, which may be any bytes. It runs in the handler
     * of a crash too, so it must not allocate. */
    void (*summarize)(struct bytes command, command_summary_fn *visit, void *arg);
    /* visit_texts - visit the parts of @command that many commands repeat (replica/texts.h), in
     * order and without overlap. @command may be any bytes. */
    void (*visit_texts)(struct bytes command, void (*visit)(void *arg, struct bytes text),
                        void *arg);

    /* The edition from which the machine supports transactions (replica/txn/participant.h); 0 if it
     * never does. */
    uint16_t txn_edition;
    /* The edition from which the machine honours replica_command.txn_time_ms; 0 if it never
     * does. */
    uint16_t txn_time_edition;
    /*
     * blocker - call txn_locks_blocker for each key of @command, and return the first result that
     * is not 0. @command may be any bytes. It must be deterministic. @writes is false for a query.
     */
    uint64_t (*blocker)(void *machine, const struct txn_locks *locks, struct bytes command,
                        bool writes);
    const struct replica_trial_ops *trial;
    /* is_keyless - whether @command, which may be any bytes, could see the entries that a split is
     * removing. Only a machine with this callback gets the records of replica/pruning.h. */
    bool (*is_keyless)(void *machine, struct bytes command, bool writes);

    /* If the machine keeps its state on disk, the name of its subdirectory in the Raft group's
     * directory. */
    const char *directory;

    /*
     * failure - return 0, or an error if the machine cannot continue, as when memory is exhausted
     * or its table is damaged. @out_why receives one line with the remedy. It is called after each
     * apply and query. A failure is permanent: the replies since the previous call are discarded,
     * and the replica stops serving. Use it only for problems of this member. An error that all
     * members share belongs in the reply.
     */
    int (*failure)(void *machine, char out_why[512]);
    /* digest - like snapshot_save, but write only what is the same on every member, whatever its
     * storage (replica/digest.h). It may overlap snapshot_save. If a machine has this callback and
     * its `failure` returns -SKEIN_ECORRUPT, its state is replaced from a peer, so its
     * snapshot_load must clear that failure. */
    int (*digest)(void *machine, struct replica_sink *sink);
    /* measure - add the machine's tables to @size, after any entry. Returns false if it has no
     * tables. */
    bool (*measure)(void *machine, struct table_size *size);
    /* has_room - whether the node has the memory to pass on a long reply. If not, a read ends with
     * -SKEIN_EBUSY and a write with -SKEIN_EUNKNOWN. */
    bool (*has_room)(void *machine, uint64_t reply_bytes);
    /*
     * take_usage_records - receive the usage records of a follower's queries
     * (replica_command.usage_records). @usage_records may be any bytes, and must not affect the
     * replicated state.
     */
    void (*take_usage_records)(void *machine, struct bytes usage_records);
    /*
     * prepare - announce commands that will soon be applied or queried. The machine may read ahead,
     * or briefly throttle writers that outpace the disk. It may suspend for some milliseconds,
     * during which its node does nothing else. Returns true if the machine wants to be persisted
     * soon.
     */
    bool (*prepare)(void *machine, const struct bytes *commands, size_t count);
    /* expected_ms - a generous estimate of how long these commands take, after prepare; 0 if
     * they are quick. Peers are asked to wait that long (replica/send/busy.h). */
    uint64_t (*expected_ms)(void *machine, const struct bytes *commands, size_t count);
    /* is_full - whether applying must wait until the persist in progress has ended. Does not
     * suspend. */
    bool (*is_full)(void *machine);
    /* persist - atomically make the current state durable, together with @note. It suspends, and
     * meanwhile commands may be applied and queried, and snapshots saved. A failure is
     * permanent. */
    int (*persist)(void *machine, struct bytes note);
    /*
     * note - get the note that was persisted with the state that open found.
     * **Ownership**: bytes_unref @out_note. **Returns** 0; -SKEIN_ENOTFOUND if open found no state.
     */
    int (*note)(void *machine, struct bytes *out_note);

    /* The edition from which the replica keeps a feed (replica/feed.h), or 0, and its size. */
    uint16_t feed_edition;
    uint64_t feed_bytes;

    /* The edition from which the machine sends messages (skein/outbox.h); 0 if it never does. */
    uint16_t outbox_edition;
    /* accompany - a fiber's function for a struct replica. It runs beside each started replica that
     * is no witness, and must return when it is cancelled. */
    void (*accompany)(void *replica);
};

#endif
