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

/* Which kinds of entries may be in the log (replica/edition.h): two numbers, each from 1 on. */
struct replica_edition {
    uint16_t log;     /* the replica's own */
    uint16_t machine; /* its machine's commands */
};

struct log_timer_ops;
struct replica;
struct replica_divide_ops;
struct store_size;
struct table_range;
struct txn_locks;

#define REPLICA_USE_MARKS_BYTES_MAX ((size_t)256 << 10)

struct replica_command {
    uint64_t index;    /* of the log entry; several commands may share one */
    uint64_t time_ms;  /* log time */
    struct bytes data; /* borrowed for the call; take a reference to keep parts of it */
    /* Only for query and resolve, because members differ in them. */
    uint64_t now_ms;  /* the log time that an entry would get now */
    uint16_t edition; /* of the machine's commands, in force */
    bool is_long;     /* a query that was given up runs again, and the peers wait for long_ms */
    /* Only for apply: the reply is a spare copy (replica/outcome.h), which may be left unfinished
     * once it is longer than OUTCOME_REPLY_BYTES_MAX. */
    bool is_spare;
    /* NULL, or to be called every few milliseconds of long work: other fibers run, but nothing is
     * applied. True if the work is to be given up (replica/send/pause.h). */
    bool (*pause)(void *owner);
    void *pause_owner;
    uint64_t
        deadline_ns; /* of long work: its client waits until then; 0 or SKEIN_NEVER: for ever */
    const struct txn_locks *locks; /* of transactions (replica/locks/locks.h); NULL: none is held */
    uint64_t term;                 /* only for query: that of the last applied entry */
    /* Only for apply: the time of the command's transaction, which is not after time_ms; or 0. */
    uint64_t txn_time_ms;
    /* Only for a query on a follower, and else NULL. The machine may append what the query has
     * used, up to REPLICA_USE_MARKS_BYTES_MAX in all, for take_use_marks on the leader. */
    struct wire_writer *use_marks;
};

/* Where snapshot_save puts its bytes and snapshot_load gets them. Both may suspend the fiber. */
struct replica_sink {
    int (*write)(struct replica_sink *sink, const void *data, size_t count);
    struct table_range *range; /* only for a digest: the rows to write; NULL: all */
};
struct replica_source {
    /* exactly @count bytes; -SKEIN_EEOF: none left; -SKEIN_ECORRUPT: damaged (the caller reports
     * where). */
    int (*read)(struct replica_source *source, void *data, size_t count);
};

/*
 * Commands that only the leader executes, such as scripts (replica/propose/resolve.h). Before such
 * a command enters the log, the leader runs it on a scratch copy of the state, and proposes a
 * deterministic command with the same effect in its place. None of these suspends.
 */
enum {
    REPLICA_RESOLVE_NEEDED = 1, /* otherwise the command only precedes one that needs it */
    REPLICA_RESOLVE_IN_SESSION = 2,
    REPLICA_RESOLVE_LONG = 4, /* the peers wait for up to long_ms (replica/send/busy.h) */
    REPLICA_RESOLVE_TRIAL = 8 /* in place of NEEDED: it stays as it is if nothing is appended */
};
enum replica_resolved {
    REPLICA_RESOLVED,
    REPLICA_RESOLVED_LAST,     /* the entry has taken long enough, and ends with this command */
    REPLICA_RESOLVED_TOO_LONG, /* given up: begin again with REPLICA_RESOLVE_LONG */
    REPLICA_RESOLVED_REFUSED   /* it stays out of the log, and what was appended is its reply */
};
/* The writes that lie between the applied state and a command that is about to be logged. */
enum replica_preceding {
    REPLICA_AFTER_APPLIED,    /* none */
    REPLICA_AFTER_CLASSIFIED, /* at most the last classified command, and those before that one */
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
    /* gave_up - the last query needs long_ms. Its reply is dropped, and it is made again. */
    bool (*gave_up)(void *machine);
    /* original_checksum - get the checksum by which sessions recognize a retry of @command; for a
     * replacement, that of the original. If false, it is the CRC-32C behind head_bytes. */
    bool (*original_checksum)(struct bytes command, uint32_t *out_checksum);
    /* classify - REPLICA_RESOLVE_NEEDED; REPLICA_RESOLVE_TRIAL if @command is to run on the scratch
     * copy only so that it can be refused; else 0. A leader asks in the order of its log, and may
     * ask again. @command may be any bytes, and is empty for a write of the replica's own. If this
     * is NULL, is_needed alone decides. */
    unsigned (*classify)(void *machine, struct bytes command, uint16_t edition,
                         enum replica_preceding preceding);
    /* replay - apply a logged @command that is not yet applied to the scratch copy, before anything
     * is resolved. If it returns false or is NULL, the leader waits until its log is applied. */
    bool (*replay)(void *machine, const struct replica_command *command);
};

/* One of the operations in a command, as far as an operator may see it. It has no values. */
struct command_summary {
    const char *name;
    char script[48];  /* its digest, or a function's name; else empty */
    struct bytes key; /* the first; without data if there is none */
    bool has_more_keys, writes;
    bool is_running; /* on this thread */
};
typedef void command_summary_fn(void *arg, const struct command_summary *summary);

/* What a user's machine has for its later versions (docs/design/0093-service-upgrades.md). */
struct replica_upgrade_ops {
    /* edition_allowed - the highest edition that a leader may set, as far as the nodes outside its
     * Raft group are concerned. */
    uint16_t (*edition_allowed)(void *machine);
    /* migrate - one step toward step->edition, from the cursor in step->data. Append the next
     * cursor to @next, or nothing after the last step. */
    void (*migrate)(void *machine, const struct replica_command *step, struct wire_writer *next);
    /* capture_ms - how long snapshot_save has lately held the thread, and at least 1; 0 if it
     * captures the state in constant time. */
    uint64_t (*capture_ms)(void *machine);
    /* on_applied - the commands of an entry took @ns. */
    void (*on_applied)(void *machine, uint64_t ns);
    /* saves_at_stop - whether replica_stop is to write a checkpoint. */
    bool (*saves_at_stop)(void *machine);
    /* digest_tag - differs between versions whose digests of one state may differ. */
    uint16_t (*digest_tag)(void *machine);
};

struct replica_machine_ops {
    const char *name; /* recorded in the data directory (replica/recovery/machine_name.h) */
    /* The newest edition of commands that apply reads; 0: 1. A command of edition N is submitted
     * only when replica_edition says N: every member reads it then, and goes on doing so. */
    uint16_t edition;
    /* In front of each command: what is not the command, but of the node that submits it. In a
     * session the same command may come by way of several. */
    uint32_t head_bytes;
    /* open - an empty machine. @dir: the directory of its group, which exists; borrowed. @config:
     * what the program gave to replica_open. */
    int (*open)(void **out_machine, const char *dir, void *config);
    /*
     * apply - one committed command. @reply: NULL where nobody can ask for it; else the reply's
     * bytes are appended to it. A command that cannot be executed is answered in the reply;
     * apply itself does not fail. Bytes that are no command at all (a peer's fault) change nothing
     * and reply an error.
     */
    void (*apply)(void *machine, const struct replica_command *command, struct wire_writer *reply);
    /* query - a read that changes nothing; log time as of the last applied command in
     * @command->time_ms. */
    void (*query)(void *machine, const struct replica_command *command, struct wire_writer *reply);
    /* snapshot_save - the state as it is at the call: whatever it needs it captures before its
     * first write (which may suspend, and commands are applied meanwhile). */
    int (*snapshot_save)(void *machine, struct replica_sink *sink);
    /* snapshot_load - replace the whole state. On failure the machine is empty. */
    int (*snapshot_load)(void *machine, struct replica_source *source);
    void (*close)(void *machine);

    /* What not every machine has; NULL else. */

    /* Several snapshot_save may run at a time, so backups and followers need no file. */
    bool saves_overlap;
    /* apply gets a reply only where a caller waits, or in a session. A write whose reply is lost
     * with its leader then ends as unknown (replica/outcome.h). */
    bool replies_only_to_callers;
    const struct replica_resolver_ops *resolver;
    const struct replica_upgrade_ops *upgrade;
    /* Without it, each child of a split begins as a whole copy. It needs `failure`. */
    const struct replica_divide_ops *divide;
    /* The replica runs this timer (replica/log_timer.h) for as long as it is open. */
    const struct log_timer_ops *timer;
    /* attach - right after open: the replica that the machine belongs to. */
    void (*attach)(void *machine, const struct replica *replica);

    /* summarize - visit the operations of @command, which may be any bytes. It runs in the handler
     * of a crash too, so it must not allocate. */
    void (*summarize)(struct bytes command, command_summary_fn *visit, void *arg);
    /* visit_texts - visit the parts of @command that many commands repeat (replica/texts.h), in
     * order and without overlap. @command may be any bytes. */
    void (*visit_texts)(struct bytes command, void (*visit)(void *arg, struct bytes text),
                        void *arg);

    /* From this edition on, it takes part in transactions (replica/txn/participant.h); 0: never. */
    uint16_t txn_edition;
    /* From this edition on, it honours replica_command.txn_time_ms; 0: never. */
    uint16_t txn_time_edition;
    /* blocker - the first txn_locks_blocker that is not 0 among the keys of @command, which may be
     * any bytes. It must be deterministic. @writes is false for a query. */
    uint64_t (*blocker)(void *machine, const struct txn_locks *locks, struct bytes command,
                        bool writes);

    /* The name in its group's directory under which it keeps its state, if it does. */
    const char *directory;

    /*
     * failure - 0, or why the machine cannot go on (memory is out, its table is damaged); @out_why:
     * one line with the remedy. Asked after each apply and query, and never undone: what was
     * replied since the last time counts for nothing, and the replica stops serving. For what only
     * this member suffers from: what is every member's is answered in the reply.
     */
    int (*failure)(void *machine, char out_why[512]);
    /* digest - like snapshot_save, but write only what is the same on every member, whatever its
     * storage (replica/digest.h). It may overlap snapshot_save. A machine that has it is repaired
     * from a peer when its failure is -SKEIN_ECORRUPT, so its snapshot_load must end a failure. */
    int (*digest)(void *machine, struct replica_sink *sink);
    /* measure - add the machine's tables to @size, after any entry. False: it has none. */
    bool (*measure)(void *machine, struct store_size *size);
    /* has_room - whether the node has the memory to pass on a long reply. If not, a read ends with
     * -SKEIN_EBUSY and a write with -SKEIN_EUNKNOWN. */
    bool (*has_room)(void *machine, uint64_t reply_bytes);
    /* take_use_marks - learn what the queries of a follower have used. @marks may be any bytes, and
     * must not affect the replicated state. */
    void (*take_use_marks)(void *machine, struct bytes marks);
    /* prepare - these commands are applied or queried soon: the chance to read ahead, or to hold
     * back a little whoever writes faster than the disk. Suspends, for some milliseconds: its node
     * does nothing else meanwhile. true: it wants to be persisted soon. */
    bool (*prepare)(void *machine, const struct bytes *commands, size_t count);
    /* expected_ms - a generous estimate of how long these commands take, after prepare; 0 if
     * they are quick. Peers are asked to wait that long (replica/send/busy.h). */
    uint64_t (*expected_ms)(void *machine, const struct bytes *commands, size_t count);
    /* is_full - nothing more can be applied before a persist that is in progress has ended. Does
     * not suspend. */
    bool (*is_full)(void *machine);
    /* persist - make the state as it is at the call durable with @note, in one step. Suspends;
     * commands are applied and queried meanwhile, snapshots are saved. A failure is permanent. */
    int (*persist)(void *machine, struct bytes note);
    /* note - of the state that open found; **Ownership**: bytes_unref. -SKEIN_ENOTFOUND: it found
     * nothing. */
    int (*note)(void *machine, struct bytes *out_note);
};

#endif
