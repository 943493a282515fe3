/* SPDX-License-Identifier: Apache-2.0 */
/* The leader runs scripts on a fork of the machine, and replaces each by its effects (scripting.h,
 * replica/propose/resolve.h). Batches that may need much memory are tried there too (trial.h). */
#include "base/audit.h"
#include "base/mem.h"
#include "base/sometimes.h"
#include "base/spare.h"
#include "kv/command/command.h"
#include "kv/command/edition.h"
#include "kv/command/budget.h"
#include "kv/command/reply.h"
#include "kv/machine/cost/long_work.h"
#include "kv/machine/machine_internal.h"
#include "kv/machine/scripting.h"
#include "kv/machine/cost/shared.h"
#include "kv/machine/cost/trial.h"
#include "kv/machine/txn_commands.h"
#include "replica/options.h"
#include "skein/error.h"
#include "table/overlay.h"

/* If a pipeline uses up the quick time limit before this many of its scripts have finished, the
 * scripts count as long. They are then run singly, because together they might exceed the long time
 * limit too. */
#define SHORT_SCRIPTS_MIN 64u
#define REPLAYED_BYTES_MAX ((size_t)1 << 20)
#define KEPT_BYTES_MAX ((size_t)1 << 20)
/* A batch that is expected to take less time than this gets a trial even if its memory use has a
 * known bound, because other batches can then follow it in the same entry. */
#define BOUNDED_MS_MIN 20u
/* A batch's memory bound is reserved in full, so it may take only a fraction (one over this) of the
 * available memory. The rest is left for other writes. */
#define BOUNDED_SHARE 4u

struct kv_fork {
    struct machine machine;
    uint64_t steps; /* the script steps of the whole entry */
    uint32_t checksum;
    /* Totals for the scripts that this batch has run so far. */
    struct tally {
        size_t replied_bytes, written_bytes;
        uint32_t count, finished_count;
        bool in_multi;
        bool is_crowded;   /* a script ran out of space that earlier scripts had used */
        bool is_short;     /* a script has failed for a shortage before it wrote anything */
        bool is_discarded; /* a script in a MULTI has reached a limit, which `reply` names */
    } scripts;
    struct wire_writer batch, reply;
    uint64_t reply_bytes_max; /* the limit on the replies of a shared batch */
    /* Whether to verify the reply bound that lets other batches skip their trial
     * (reply_bound.h). */
    bool checks_bound;
    struct kv_trial trial;
    uint32_t batch_count;    /* the batches that the entry has so far */
    struct kv_promise taken; /* the memory that those batches have taken */
    /* The machine's previous reservation, which still holds if its entry is replayed. */
    struct kv_promise before;
};

static bool
is_script(struct kv_arg name)
{
    uint8_t first = name.count >= 4 ? name.data[0] | 0x20 : 0;
    const struct kv_command *command =
        first == 'e' || first == 'f' ? kv_data_command_find(name) : NULL;
    return command && command->script;
}

static void
begin(void *opaque)
{
    struct machine *machine = kv_machine_of(opaque);
    skein_assert(!machine->fork);
    const struct kv_promise before = machine->promise;
    /* Release the earlier memory reservation. Its entry is applied, or will be replayed on the
     * fork. */
    kv_trial_promise(machine, 0, 0);
    machine->pending.is_unknown =
        true; /* this entry may have writes that were classified earlier */
    struct kv_fork *fork = machine->fork = mem_alloc(sizeof(*fork));
    *fork = (struct kv_fork){.machine = *machine, .before = before};
    /* The check is skipped for a table on disk, because it reads rows that were not fetched
     * ahead. */
    fork->checks_bound = audit_is_on() && !machine->keys.table->ops->disk;
    struct keyspace *keys = &fork->machine.keys;
    keys->listener = (struct keyspace_listener){0};
    keys->observer = NULL;
    keys->usage = NULL;
    fork->machine.tap = NULL;
    fork->machine.argv = NULL;
    fork->machine.argv_capacity = 0;
    if (table_overlay_open(&keys->table, machine->keys.table) < 0)
        mem_exhausted("no memory to run a script");
}

static void
end(void *opaque)
{
    struct machine *machine = kv_machine_of(opaque);
    struct kv_fork *fork = machine->fork;
    struct keyspace *keys = &fork->machine.keys;
    /* Pass the fork's failure on to the machine. The scripts saw wrong data, and applying the log
     * would meet the same failure. */
    if (!machine->keys.failure && keys->failure != -SKEIN_ENOMEM)
        machine->keys.failure = keys->failure;
    kv_trial_promise(machine, fork->taken.index, fork->taken.bytes);
    machine->keys.drawn = keys->drawn;
    machine->keys.hit_count = keys->hit_count;
    machine->keys.miss_count = keys->miss_count;
    keys->table->ops->close(keys->table);
    kv_keyspace_learn(&machine->keys, keys, true);
    wire_writer_deinit(&fork->batch);
    wire_writer_deinit(&fork->reply);
    wire_writer_deinit(&fork->trial.refused);
    if (machine->scripting->writes.capacity > KEPT_BYTES_MAX)
        wire_writer_deinit(&machine->scripting->writes);
    mem_free(fork->machine.argv);
    mem_free(fork);
    machine->fork = NULL;
}

/* Undoes all changes since table_overlay_savepoint. @before is the keyspace as it was then. */
static void
undo(struct keyspace *keys, const struct keyspace *before, bool is_refused)
{
    int rc = table_overlay_undo(keys->table),
        failure = is_refused ? before->failure : keys->failure;
    *keys = *before;
    keys->failure = failure ? failure : rc;
}

/* Runs a command other than a script, within the trial's limit. */
static void
try_command(struct kv_fork *fork, struct kv_exec *outer, const struct kv_command *command,
            const struct kv_batch_reader *reader, uint32_t argc)
{
    struct keyspace *keys = &fork->machine.keys, before = *keys;
    struct kv_exec exec = *outer;
    table_overlay_savepoint(keys->table);
    kv_trial_enter(&fork->trial, keys);
    kv_exec_run(&exec, command, fork->machine.argv, argc);
    if (kv_trial_leave(&fork->trial, keys, reader)) {
        undo(keys, &before, true);
    } else {
        table_overlay_keep(keys->table);
        *outer = exec;
    }
    outer->waiter = 0;
    outer->stopped |= !kv_trial_goes_on(&fork->trial);
}

/* Runs a command other than a script, if the trial must limit its memory or measure its time.
 * Returns false if the caller should simply apply the command instead. A timed batch builds the
 * replies of its reads, because a read without a reply skips its work. */
static bool
try_if_needed(struct kv_fork *fork, struct kv_exec *exec, const struct kv_command *command,
              const struct kv_batch_reader *reader, uint32_t argc)
{
    struct kv_trial *trial = &fork->trial;
    struct keyspace *keys = exec->keys;
    bool is_limited = kv_trial_covers(trial, command, fork->machine.argv);
    if (trial->end_ns && fork->machine.scripting->now_ns() > trial->end_ns) {
        trial->is_late = exec->stopped = true;
        return true;
    }
    if (!trial->end_ns || exec->out || command->kind != KV_READ || command->reach == KV_REACH_FEW) {
        if (is_limited)
            try_command(fork, exec, command, reader, argc);
        return is_limited;
    }
    uint64_t hit_count = keys->hit_count, miss_count = keys->miss_count;
    fork->reply.count = 0;
    exec->out = &fork->reply;
    try_command(fork, exec, command, reader, argc);
    exec->out = NULL;
    keys->hit_count = hit_count; /* hits are counted when the command is applied */
    keys->miss_count = miss_count;
    return true;
}

/* Runs the script, and leaves its reply in fork->reply and its writes in scripting->writes. */
static void
run_script(struct kv_fork *fork, const struct kv_exec *outer, const struct kv_command *command,
           const struct kv_batch_reader *reader, uint32_t argc)
{
    struct kv_scripting *scripting = fork->machine.scripting;
    struct keyspace *keys = &fork->machine.keys, before = *keys;
    struct kv_exec exec = *outer;
    exec.out = &fork->reply;
    /* Scripts have their own reply budget. Only the leader checks it, and the entry records the
     * result. The other writes do not share this budget, because they must behave the same here as
     * where the entry is applied. */
    exec.out_bytes_max -= fork->scripts.replied_bytes < exec.out_bytes_max
                              ? fork->scripts.replied_bytes
                              : exec.out_bytes_max;
    fork->reply.count = 0;
    scripting->write_steps = 0;
    scripting->undo = false;
    kv_batch_begin(&scripting->writes, exec.limits);
    size_t head_bytes = scripting->writes.count;
    table_overlay_savepoint(keys->table);
    scripting->mode = KV_SCRIPT_RESOLVE;
    kv_trial_enter(&fork->trial, keys);
    kv_exec_run(&exec, command, fork->machine.argv, argc);
    bool is_refused = kv_trial_leave(&fork->trial, keys, reader);
    scripting->mode = KV_SCRIPT_REPLAY;
    if (!scripting->undo && !is_refused) {
        fork->scripts.replied_bytes += fork->reply.count;
        fork->scripts.written_bytes += scripting->writes.count - head_bytes;
        table_overlay_keep(keys->table);
        return;
    }
    undo(keys, &before, is_refused);
    scripting->write_steps = 0;
    kv_batch_begin(&scripting->writes, exec.limits);
}

bool
kv_machine_replace(struct machine *machine, struct kv_exec *exec,
                   const struct kv_batch_reader *reader, uint32_t argc)
{
    struct kv_fork *fork = machine->fork;
    struct kv_scripting *scripting = machine->scripting;
    const struct kv_command *command = kv_data_command_find(machine->argv[0]);
    bool is_valid = command && kv_command_arity_ok(command, argc);
    /* Stop once the replies are too large. Only try_shared builds replies, and it will refuse the
     * batch. */
    if (exec->out && exec->out->count > fork->reply_bytes_max) {
        exec->stopped = true;
        return true;
    }
    if (!machine->replaces || !is_valid || !is_script(machine->argv[0])) {
        if (machine->replaces)
            kv_batch_add_in(&fork->batch, &reader->context, machine->argv, argc);
        return is_valid && command->edition <= exec->edition &&
               try_if_needed(fork, exec, command, reader, argc);
    }
    size_t taken = fork->scripts.replied_bytes + fork->scripts.written_bytes;
    size_t bytes_max = kv_budget_bytes(scripting->process_bytes_max, KV_BUDGET_SCRIPT_OUTPUT);
    scripting->room_bytes = taken < bytes_max ? bytes_max - taken : 0;
    exec->lack = reader->context.lack;
    run_script(fork, exec, command, reader, argc);
    fork->scripts.is_short |=
        reader->context.lack && kv_batch_count(&scripting->writes) == 0 &&
        kv_reply_is_shortage(bytes_borrow(fork->reply.data, fork->reply.count));
    fork->scripts.count++;
    fork->scripts.finished_count += !scripting->ran_out;
    fork->scripts.in_multi |= reader->context.in_multi;
    fork->scripts.is_crowded |= scripting->is_full && taken > 0;
    /* Discard the whole MULTI if one of its scripts has reached a limit, which is the only reason
     * to undo a script. counts_keys excludes FUNCTION, which is undone after any error. */
    exec->stopped = fork->scripts.is_discarded =
        scripting->undo && reader->context.in_multi && command->counts_keys;
    exec->stopped |= !kv_trial_goes_on(&fork->trial);
    uint8_t name = KV_INTERNAL_EFFECTS, head[KV_EFFECTS_HEAD_BYTES];
    wire_store(head, fork->checksum, 4);
    uint64_t work_us = scripting->write_steps / KV_SCRIPT_STEPS_PER_US;
    wire_store(head + 4, work_us < UINT32_MAX ? work_us : UINT32_MAX, 4);
    kv_batch_set_edition(&scripting->writes, exec->edition);
    bool wrote = kv_batch_count(&scripting->writes) > 0;
    const struct kv_arg argv[] = {{&name, 1},
                                  {head, sizeof(head)},
                                  {fork->reply.data, fork->reply.count},
                                  {scripting->writes.data, wrote ? scripting->writes.count : 0}};
    kv_batch_add_in(&fork->batch, &reader->context, argv, BASE_COUNT_OF(argv));
    return true;
}

/* The scripts of a pipeline share a batch only to save commits, so no script may fail because of
 * resources that the others have used. In that case the client's node divides the batch. */
static bool
must_run_singly(const struct kv_fork *fork, uint8_t batch_edition)
{
    const struct kv_scripting *scripting = fork->machine.scripting;
    bool are_long = scripting->ran_out && !scripting->is_long &&
                    fork->scripts.finished_count < SHORT_SCRIPTS_MIN;
    return fork->scripts.count > 1 && !fork->scripts.in_multi &&
           kv_compat_flags_multi(batch_edition) && (fork->scripts.is_crowded || are_long);
}

/* Runs a shared batch and builds its replies. Returns false if a command may have failed because of
 * resources that the others have used. The scripts' replies are not built here, but count towards
 * the limit too. */
static bool
try_shared(struct kv_fork *fork, const struct replica_command *command, bool is_strict)
{
    struct kv_batch_reader reader;
    struct wire_writer replies = {0};
    int rc = kv_batch_open(&reader, command->data);
    skein_assert(rc == 0);
    struct keyspace *keys = &fork->machine.keys;
    uint64_t hit_count = keys->hit_count, miss_count = keys->miss_count;
    fork->reply_bytes_max = kv_shared_reply_bytes_max(keys, &reader.limits);
    uint64_t bound_bytes =
        fork->checks_bound ? kv_batch_reply_bound(keys, command->data) : UINT64_MAX;
    kv_machine_apply(&fork->machine, command, &replies);
    skein_assert(replies.count <= bound_bytes || keys->failure);
    if (fork->scripts.count == 0) { /* the batch's reads are counted when it is applied */
        keys->hit_count = hit_count;
        keys->miss_count = miss_count;
    }
    bool fits = replies.count + fork->scripts.replied_bytes <= fork->reply_bytes_max &&
                !kv_reply_has_too_large(bytes_borrow(replies.data, replies.count), &reader.limits);
    wire_writer_deinit(&replies);
    return fits && !(is_strict && fork->machine.scripting->ran_out) && !fork->scripts.is_crowded &&
           fork->batch.count <= REPLICA_COMMAND_BYTES_MAX && !buggify("pipeline.leader_unshares");
}

static void
refuse_batch(struct kv_fork *fork, struct bytes batch, struct wire_writer *out)
{
    if (fork->scripts.in_multi)
        wire_put_u8(out, KV_DISCARDED);
    if (fork->scripts.is_discarded) {
        wire_put_raw(out, fork->reply.data, fork->reply.count);
        return;
    }
    for (uint32_t left = fork->scripts.in_multi ? 1 : kv_batch_count_of(batch); left > 0; left--)
        kv_reply_error(
            out, "ERR the commands and what their scripts write exceed the 63 MiB of a log entry");
}

/* Appends to @out the form in which the batch enters the log, unless the batch is unchanged. */
static enum replica_resolved
admit(struct kv_fork *fork, const struct replica_command *command, struct wire_writer *out)
{
    struct bytes batch = command->data;
    if (fork->machine.replaces) {
        kv_batch_set_edition(&fork->batch, fork->machine.replacement_edition);
        batch = bytes_borrow(fork->batch.data, fork->batch.count);
    }
    if (fork->trial.refused.count > 0)
        kv_trial_rewrite(&fork->trial, batch, fork->checksum, out);
    else if (fork->machine.replaces)
        wire_put_raw(out, batch.data, batch.count);
    fork->batch_count++;
    if (fork->trial.bytes_max)
        fork->taken =
            (struct kv_promise){table_overlay_bytes(fork->machine.keys.table), command->index};
    /* A rewritten batch may have a later edition, so the state after it is not known exactly. */
    bool is_exact = fork->trial.refused.count == 0 && !fork->machine.keys.failure;
    /* A timed batch also ends the entry, because its work is not counted in fork->steps. */
    is_exact &= !fork->trial.end_ns;
    return is_exact && fork->steps < KV_SCRIPT_QUICK_STEPS ? REPLICA_RESOLVED
                                                           : REPLICA_RESOLVED_LAST;
}

/* Admits a long batch to the log without a trial run, if an upper bound shows that its memory use
 * fits. The fork then lacks the batch's writes, so no other batch may follow in this entry. */
static bool
admit_by_bound(struct kv_fork *fork, const struct replica_command *command, uint64_t expected_ms)
{
    const struct kv_trial *trial = &fork->trial;
    struct keyspace *keys = &fork->machine.keys;
    if (fork->machine.replaces || !trial->bytes_max || trial->end_ns || trial->is_large ||
        expected_ms < BOUNDED_MS_MIN)
        return false;
    uint64_t bytes = table_overlay_bytes(keys->table) + kv_trial_bound(keys, command->data);
    if (bytes > trial->bytes_max / BOUNDED_SHARE ||
        (trial->growth_bytes_max && bytes > trial->growth_bytes_max))
        return false;
    fork->taken = (struct kv_promise){bytes, command->index};
    return true;
}

/* Whether the whole batch must be refused for lack of memory. To refuse just one command, the
 * leader logs an error as a script's effect in its place. A new cluster cannot do that until its
 * edition has risen, in about its first second. */
static bool
lacks_room(const struct kv_fork *fork, const struct replica_command *command)
{
    if (fork->machine.intercepts && fork->machine.keys.failure == -SKEIN_ENOMEM)
        return true;
    return fork->trial.refused.count > 0 &&
           (!kv_trial_goes_on(&fork->trial) || kv_batch_count_of(command->data) == 1 ||
            !kv_compat_may_hold_effects((uint8_t)command->edition));
}

/* Sets the batch's time limit. This needs KV_EDITION_TIMED, because a pipeline that exceeds the
 * limit must be sent again as separate commands, which older nodes may not support. */
static void
limit_time(struct kv_fork *fork, const struct replica_command *command, bool is_long)
{
    uint64_t (*now_ns)(void) = fork->machine.scripting->now_ns;
    if (fork->machine.intercepts && command->edition >= KV_EDITION_TIMED && now_ns &&
        kv_batch_may_take_long(&fork->machine.keys, command->data))
        fork->trial.end_ns = kv_trial_end_ns(command, is_long, now_ns());
}

static enum replica_resolved
refuse_late(bool is_long, struct wire_writer *out)
{
    if (!is_long)
        return REPLICA_RESOLVED_TOO_LONG;
    wire_put_u8(out, KV_DISCARDED);
    kv_reply_error(out, "ERR the commands would stop the cluster for longer than a script may; "
                        "nothing was applied; divide the transaction");
    return REPLICA_RESOLVED_REFUSED;
}

/* Prepares the fork for a batch, and opens @out_reader if its scripts are to be replaced. */
static void
begin_batch(struct kv_fork *fork, const struct replica_command *command, unsigned flags,
            struct kv_batch_reader *out_reader)
{
    struct bytes batch = command->data;
    fork->machine.replaces =
        (flags & REPLICA_RESOLVE_NEEDED) && kv_batch_open(out_reader, batch) == 0;
    fork->machine.intercepts = fork->machine.replaces || (flags & REPLICA_RESOLVE_TRIAL);
    fork->scripts = (struct tally){0};
    kv_trial_begin(&fork->trial, &fork->machine.keys,
                   fork->machine.intercepts ? batch : (struct bytes){0}, command->edition,
                   fork->batch_count == 0);
    limit_time(fork, command, flags & REPLICA_RESOLVE_LONG);
    if (fork->machine.intercepts)
        fork->checksum = flags & REPLICA_RESOLVE_IN_SESSION ? kv_batch_checksum(batch) : 0;
    if (!fork->machine.replaces)
        return;
    kv_batch_begin(&fork->batch, &out_reader->limits);
    fork->machine.replacement_edition = kv_script_edition(out_reader->edition, command->edition);
    kv_batch_require(&fork->batch, fork->machine.replacement_edition);
}

static enum replica_resolved
resolve(void *opaque, const struct replica_command *command, unsigned flags,
        struct wire_writer *out)
{
    struct kv_fork *fork = kv_machine_of(opaque)->fork;
    struct kv_scripting *scripting = fork->machine.scripting;
    struct kv_batch_reader reader = {0};
    struct bytes batch = command->data;
    bool is_long = flags & REPLICA_RESOLVE_LONG;
    begin_batch(fork, command, flags, &reader);
    /* The replacement needs three times the batch's size: it is built, handed over, and copied into
     * the entry. */
    if (fork->machine.replaces && !spare_allows(3 * batch.count)) {
        kv_trial_refuse_all(&fork->trial, batch, out);
        return REPLICA_RESOLVED_REFUSED;
    }
    /* The estimate covers the whole batch, because commands other than scripts run on the fork
     * too. */
    uint64_t expected_ms = kv_machine_expected_ms(&fork->machine, &batch, 1);
    if (!is_long && expected_ms > KV_SCRIPT_QUICK_NS / 1000000)
        return REPLICA_RESOLVED_TOO_LONG;
    if (admit_by_bound(fork, command, expected_ms))
        return REPLICA_RESOLVED_LAST;
    kv_scripting_begin(scripting, KV_SCRIPT_REPLAY, command, is_long);
    bool may_share = true;
    struct kv_shared markers = kv_shared_markers_of(batch);
    if (markers.is_strict || (markers.growth_bytes_max && fork->machine.intercepts))
        may_share = try_shared(fork, command, markers.is_strict);
    else
        kv_machine_apply(&fork->machine, command, NULL);
    if (scripting->is_elsewhere) {
        kv_reply_elsewhere(out, batch);
        return REPLICA_RESOLVED_REFUSED;
    }
    /* A session must not record this refusal, so that a retry can succeed once there is room. */
    if (fork->scripts.is_short && (flags & REPLICA_RESOLVE_IN_SESSION) &&
        kv_batch_count_of(batch) == 1) {
        wire_put_raw(out, fork->reply.data, fork->reply.count);
        return REPLICA_RESOLVED_REFUSED;
    }
    if (fork->trial.is_late)
        return refuse_late(is_long, out);
    if (lacks_room(fork, command)) {
        if (fork->batch_count > 0) /* the batch may fit once the earlier batches are applied */
            return REPLICA_RESOLVED_TOO_LONG;
        kv_trial_refuse_all(&fork->trial, batch, out);
        return REPLICA_RESOLVED_REFUSED;
    }
    if (!may_share || (fork->machine.replaces && must_run_singly(fork, reader.edition))) {
        wire_put_u8(out, KV_DISCARDED);
        kv_reply_error(out, "ERR the commands together exceed a limit");
        return REPLICA_RESOLVED_REFUSED;
    }
    if (scripting->ran_out && !is_long)
        return REPLICA_RESOLVED_TOO_LONG;
    if (fork->scripts.is_discarded ||
        (fork->machine.replaces && fork->batch.count > REPLICA_COMMAND_BYTES_MAX)) {
        refuse_batch(fork, batch, out);
        return REPLICA_RESOLVED_REFUSED;
    }
    fork->steps += kv_scripting_cost(scripting) + expected_ms * 1000 * KV_SCRIPT_STEPS_PER_US;
    return admit(fork, command, out);
}

/* Replays an unapplied entry on the fork. This work has no limit, so it is done only for an entry
 * that was small and quick. */
static bool
replay(void *opaque, const struct replica_command *command)
{
    struct kv_fork *fork = kv_machine_of(opaque)->fork;
    struct keyspace *keys = &fork->machine.keys;
    uint64_t hit_count = keys->hit_count, miss_count = keys->miss_count;
    skein_assert(!fork->machine.replaces && !fork->machine.intercepts);
    fork->taken = fork->before;
    if (fork->before.bytes > REPLAYED_BYTES_MAX ||
        kv_machine_expected_ms(&fork->machine, &command->data, 1) > 0)
        return false;
    kv_scripting_begin(fork->machine.scripting, KV_SCRIPT_REPLAY, command, false);
    kv_machine_apply(&fork->machine, command, NULL);
    keys->hit_count = hit_count; /* the batch's reads are counted when it is applied */
    keys->miss_count = miss_count;
    fork->batch_count++;
    return !keys->failure;
}

static bool
gave_up(void *opaque)
{
    return kv_machine_of(opaque)->scripting->ran_out;
}

/* Finds the checksum that a session's batch had when the client sent it. If the leader has replaced
 * a command by its effects, their header has that checksum. An application's batch has one command,
 * but in a borrowed session any command of a pipeline or a MULTI may have been replaced. */
static bool
original_checksum(struct bytes batch, bool is_borrowed, uint32_t *out_checksum)
{
    struct kv_batch_reader reader;
    struct kv_arg argv[2];
    uint32_t argc;
    if (kv_batch_open(&reader, batch) < 0 || !kv_compat_may_hold_effects(reader.edition))
        return false;
    while (kv_batch_skim(&reader, argv, BASE_COUNT_OF(argv), &argc) == 0) {
        if (argc > 1 && argv[0].count == 1 && argv[0].data[0] == KV_INTERNAL_EFFECTS &&
            argv[1].count == KV_EFFECTS_HEAD_BYTES) {
            *out_checksum = (uint32_t)wire_load(argv[1].data, 4);
            return true;
        }
        if (!is_borrowed)
            break;
    }
    *out_checksum = kv_batch_checksum(batch);
    return true;
}

const struct replica_resolver_ops kv_machine_resolver = {.is_needed = kv_batch_may_be_replaced,
                                                         .begin = begin,
                                                         .end = end,
                                                         .resolve = resolve,
                                                         .gave_up = gave_up,
                                                         .replay = replay,
                                                         .original_checksum = original_checksum,
                                                         .classify = kv_machine_classify,
                                                         .long_ms = KV_LUA_TIME_NS_MAX / 1000000};

void
kv_machine_place(void *opaque, struct kv_slots slots, uint64_t (*now_ns)(void))
{
    struct kv_scripting *scripting = kv_machine_of(opaque)->scripting;
    scripting->slots = slots;
    scripting->find_slots = NULL;
    scripting->now_ns = now_ns;
}

void
kv_machine_follow_slots(void *opaque, struct kv_slots (*find_slots)(void *owner), void *owner)
{
    struct kv_scripting *scripting = kv_machine_of(opaque)->scripting;
    scripting->find_slots = find_slots;
    scripting->owner = owner;
}
