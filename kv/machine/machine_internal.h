/* SPDX-License-Identifier: Apache-2.0 */
#ifndef KV_MACHINE_INTERNAL_H
#define KV_MACHINE_INTERNAL_H

#include "kv/machine/keyspace/keyspace.h"
#include "kv/machine/machine.h"
#include "kv/machine/cost/reply_bound.h"
#include "kv/machine/tap.h"

/* The internals of the built-in machine, shared by the files kv/machine/machine*.c. */

#define MACHINE_MAGIC 0x6b766d6163686e65u

/* The most keys and fields that expire before one batch, so that a burst of expiries is spread
 * over many batches. */
#define EXPIRE_COUNT_MAX 64
#define EXPIRE_FIELDS_MAX 128
/* The rows of garbage that are removed after a batch. Two more are removed for each page that the
 * batch created. */
#define COLLECT_COUNT 64

/* The memory that a trial has reserved for the leader's last entry, until that entry is applied. */
struct kv_promise {
    uint64_t bytes, index, made_ns;
};

struct machine {
    uint64_t magic;
    struct keyspace keys;
    uint8_t edition_max; /* the newest edition that the machine can read */
    uint8_t unread;      /* the edition of a batch that was too new to read, or 0 */
    struct kv_arg *argv;
    size_t argv_capacity;
    struct kv_scripting *scripting; /* shared with the fork */
    struct kv_fork *fork;           /* set while the leader runs scripts (machine_resolve.c) */
    struct kv_machine_tap *tap;     /* may be NULL */
    uint64_t tap_word;
    struct kv_watcher *watcher; /* may be NULL */
    struct kv_promise promise;
    struct kv_pending_writes pending; /* the unapplied writes that a leader has classified */
    /* The list that was just prepared, if that has shown all its commands to be quick; or NULL.
     * The estimate of their duration, which follows, then need not decode them again. */
    const struct bytes *quick_batches;
    bool closes_slowly;
    bool intercepts;             /* this is the fork, and the batch has scripts or needs a trial */
    bool replaces;               /* this is the fork, and the batch has scripts to replace */
    uint8_t replacement_edition; /* the edition under which that batch runs */
};

struct machine *kv_machine_of(void *opaque);

/* machine.c: the operations that work on any table. */
void kv_machine_close(void *opaque);
void kv_machine_apply(void *opaque, const struct replica_command *command,
                      struct wire_writer *reply);
void kv_machine_query(void *opaque, const struct replica_command *command,
                      struct wire_writer *reply);
/* kv_machine_limit_query - limit a query's reply, which begins at @start, by the available
 * memory. Call it only if the memory is limited. */
struct kv_exec;
void kv_machine_limit_query(struct kv_exec *exec, size_t start);
int kv_machine_digest(void *opaque, struct replica_sink *sink);
int kv_machine_snapshot_save(void *opaque, struct replica_sink *sink);
int kv_machine_snapshot_load(void *opaque, struct replica_source *source);

/* Defined in summary.c. */
/* The first argument of the command that this thread runs, or ran last. */
extern _Thread_local const uint8_t *kv_machine_running_name;
void kv_machine_summarize(struct bytes batch, command_summary_fn *visit, void *arg);

/* Defined in classify.c. These implement is_needed and classify of replica_resolver_ops. */
bool kv_batch_may_be_replaced(struct bytes batch, uint16_t edition);
unsigned kv_machine_classify(void *opaque, struct bytes batch, uint16_t edition,
                             enum replica_preceding preceding);
/* kv_batch_reply_bound - the tightest bound on the size of @batch's replies, if it is applied to
 * exactly @keys. */
uint64_t kv_batch_reply_bound(struct keyspace *keys, struct bytes batch);

/* Defined in machine_resolve.c. */
struct kv_command;
extern const struct replica_resolver_ops kv_machine_resolver;
/* kv_machine_replace - add the command in machine->argv to the replacement of its batch. Returns
 * true if it was a script or needed a trial, and has then been executed. */
bool kv_machine_replace(struct machine *machine, struct kv_exec *exec,
                        const struct kv_batch_reader *reader, uint32_t argc);

/* Defined in trial_resolve.c: the state of a trial, in which the leader runs one batch on its fork,
 * under limits, before it logs the batch (trial.h). */
struct kv_trial {
    uint64_t bytes_max; /* the limit on all that the fork has written; 0 if there is no trial */
    bool is_large, in_multi;
    /* The batch is a pipeline, which its node divides if any command runs out of space. */
    bool is_divisible;
    uint64_t growth_bytes_max; /* the limit on table_overlay_growth, or 0 for none */
    bool is_first;             /* the batch is the first of its log entry */
    /* For each command that ran out of memory, a u32 with the number of commands after it. */
    struct wire_writer refused;
    uint64_t end_ns; /* no command begins after this; 0: the batch is not timed */
    bool is_late;    /* end_ns has passed, so the batch has stopped */
};
/* kv_trial_begin - start the trial of @batch. An empty @batch gets no trial. */
void kv_trial_begin(struct kv_trial *trial, struct keyspace *keys, struct bytes batch,
                    uint16_t edition, bool is_first);
/* kv_trial_end_ns - the time limit of a batch that may take long and begins at @now_ns. */
uint64_t kv_trial_end_ns(const struct replica_command *command, bool is_long, uint64_t now_ns);
/* kv_trial_covers - whether the trial limits @command, whose arity must be valid. */
bool kv_trial_covers(const struct kv_trial *trial, const struct kv_command *command,
                     const struct kv_arg *argv);
/* kv_trial_enter, kv_trial_leave - call these before and after a command that the trial covers.
 * If kv_trial_leave returns true, the command ran out of memory, and the caller must undo it and
 * clear the keyspace's failure. */
void kv_trial_enter(const struct kv_trial *trial, struct keyspace *keys);
bool kv_trial_leave(struct kv_trial *trial, struct keyspace *keys,
                    const struct kv_batch_reader *reader);
/* kv_trial_goes_on - whether the trial should continue with the batch's next command. */
bool kv_trial_goes_on(const struct kv_trial *trial);
/* kv_trial_refuse_all - append the reply to a batch that stays out of the log. */
void kv_trial_refuse_all(const struct kv_trial *trial, struct bytes batch, struct wire_writer *out);
/* kv_trial_rewrite - append @batch, with an error in place of each refused command. The error
 * carries the @checksum by which a session recognizes a retry. */
void kv_trial_rewrite(const struct kv_trial *trial, struct bytes batch, uint32_t checksum,
                      struct wire_writer *out);
/* kv_trial_promise - reserve @bytes of memory for the entry @index, in place of the machine's
 * previous reservation. */
void kv_trial_promise(struct machine *machine, uint64_t index, uint64_t bytes);
void kv_trial_forget_lost_entry(struct machine *machine);
/* kv_trial_on_applied - call this after each batch of the entry @index, if keys.room is set. */
void kv_trial_on_applied(struct machine *machine, uint64_t index);
/* kv_machine_has_room - implements replica_machine_ops.has_room. */
bool kv_machine_has_room(void *opaque, uint64_t reply_bytes);

/* Defined in machine_prepare.c. */
typedef void kv_machine_key_fn(void *owner, const struct keyspace *keys, struct kv_arg key);
/* kv_machine_each_key - visit the keys that the commands of these batches name, in order.
 * Commands that cannot be decoded are skipped. */
void kv_machine_each_key(struct machine *machine, const struct bytes *commands, size_t count,
                         kv_machine_key_fn *visit, void *owner);
bool kv_machine_prepare(void *opaque, const struct bytes *commands, size_t count);
/* kv_machine_prefetch - prefetch the first of the keys that one command is about to read. */
void kv_machine_prefetch(const struct keyspace *keys, const struct kv_arg *names, uint32_t count);
/* kv_machine_is_long_batch - whether kv_machine_prepare leaves the batch to
 * kv_machine_prepare_long. */
bool kv_machine_is_long_batch(const struct machine *machine, const struct kv_batch_reader *reader);
/* kv_machine_prepare_long - read the next few commands of a batch, and prefetch their keys. It
 * reads at most KV_PREPARED_COMMANDS, because further keys would leave the CPU cache before they
 * are used. **Returns** the last result of kv_batch_next. */
int kv_machine_prepare_long(struct machine *machine, struct kv_batch_reader *reader);
#define KV_PREPARED_COMMANDS 32u

/* machine_disk.c: the operations for a table that is stored on disk. */
/* The note that is stored with a table on disk: u8 version | u64 time_ms | u64 expired_total | u64
 * commands_total | u64 expiring_count | kv_keyspace_save's fields | the replica's note. */
/* kv_machine_restore - load the machine's part of the note. **Returns** 0; -SKEIN_ENOTFOUND if
 * there is no note; -SKEIN_EFORMAT; or an error of the table. */
int kv_machine_restore(struct machine *machine) SKEIN_MUST_CHECK;
bool kv_machine_disk_is_full(void *opaque);
bool kv_machine_disk_prepare(void *opaque, const struct bytes *commands, size_t count);
int kv_machine_persist(void *opaque, struct bytes note);
int kv_machine_note(void *opaque, struct bytes *out_note);

/* Defined in machine_divide.c. */
extern const struct replica_divide_ops kv_machine_divide_ops;

#endif
