/* SPDX-License-Identifier: Apache-2.0 */
/* Decides whether a leader runs a batch on its fork before it logs the batch
 * (docs/design/replication.md). One pass over the commands finds the batch's traits. The traits
 * decide most batches, and otherwise select the guards that must look at the keys. */
#include "base/mem.h"
#include "base/sometimes.h"
#include "kv/command/command.h"
#include "kv/command/edition.h"
#include "kv/compat/scripts.h"
#include "kv/machine/exec.h"
#include "kv/machine/cost/long_work.h"
#include "kv/machine/machine_internal.h"
#include "kv/machine/dry_run.h"
#include "kv/machine/cost/shared.h"
#include "kv/machine/cost/trial.h"
#include "table/cold.h"

/* Enough for most commands, so that the array seldom grows. */
#define USUAL_ARGC 16u

struct traits {
    struct kv_batch_reader start;
    struct kv_shared markers;
    struct kv_returns returns;
    bool has_script;
    bool may_take_long;
    enum kv_amplifies amplifies;
};

/* Finds the traits of @batch and adds its writes to @writes. False if the batch is invalid. */
static bool
survey(struct bytes batch, struct kv_pending_writes *writes, struct traits *out)
{
    struct kv_batch_reader reader;
    int rc = kv_batch_open(&reader, batch);
    if (rc < 0)
        return false;
    size_t capacity = USUAL_ARGC;
    struct kv_arg *argv = mem_alloc(capacity * sizeof(*argv));
    uint32_t argc;
    *out = (struct traits){.start = reader};
    for (const uint8_t *at = reader.in.at;
         (rc = kv_batch_next(&reader, &argv, &capacity, &argc)) == 0; at = reader.in.at) {
        size_t bytes = (size_t)(reader.in.at - at);
        if (kv_bound_add_plain(writes, &out->returns, argv[0], argc, bytes))
            continue;
        const struct kv_command *command = kv_data_command_find(argv[0]);
        out->has_script |= command && command->script && command->special != KV_SPECIAL_EFFECTS;
        if (!command || !kv_command_arity_ok(command, argc)) {
            out->returns.fixed_bytes += KV_UNBOUNDED_BYTES;
            continue;
        }
        if (command->internal && reader.edition >= KV_EDITION_SHARED)
            kv_shared_note(&out->markers, argv, argc, reader.left == 0);
        enum kv_amplifies amplifies = kv_command_amplifies(command);
        if (amplifies > out->amplifies)
            out->amplifies = amplifies;
        if (command->reach != KV_REACH_FEW)
            out->may_take_long |= kv_command_may_take_long(command, argv, argc);
        kv_bound_add(writes, &out->returns, command, argv, argc, bytes);
    }
    mem_free(argv);
    return rc == -SKEIN_ENOTFOUND;
}

bool
kv_batch_may_be_replaced(struct bytes batch, uint16_t edition)
{
    struct traits traits;
    return survey(batch, &(struct kv_pending_writes){0}, &traits) && traits.has_script &&
           kv_compat_resolves(traits.start.edition, edition);
}

uint64_t
kv_batch_reply_bound(struct keyspace *keys, struct bytes batch)
{
    struct kv_pending_writes writes = {0};
    struct traits traits;
    if (!survey(batch, &writes, &traits))
        return KV_UNBOUNDED_BYTES;
    uint64_t bytes = kv_bound_by_keys(keys, &writes, batch);
    skein_assert(bytes <= kv_bound_by_longest(keys, &writes, &traits.returns) + batch.count ||
                 bytes >= KV_UNBOUNDED_BYTES);
    return bytes;
}

/* ---- the guards that look at keys ---- */

static bool
may_lack_memory(struct machine *machine, struct bytes batch)
{
    return kv_trial_is_needed(&machine->keys, batch);
}

static bool
may_take_long(struct machine *machine, struct bytes batch)
{
    return kv_batch_may_take_long(&machine->keys, batch);
}

static bool
may_overflow_by_estimate(struct machine *machine, struct bytes batch)
{
    return kv_shared_may_overflow(&machine->keys, batch);
}

static bool
may_overflow_by_bound(struct machine *machine, struct bytes batch)
{
    struct kv_batch_reader reader;
    return kv_batch_open(&reader, batch) < 0 ||
           !kv_shared_replies_fit(&machine->keys, &reader.limits,
                                  kv_bound_by_keys(&machine->keys, &machine->pending, batch));
}

/* Returns the answer of @guard, or true if answering would have to read the disk. A needless trial
 * run costs less than blocking here, because a trial's data is read ahead. */
static bool
ask(struct machine *machine, bool (*guard)(struct machine *, struct bytes), struct bytes batch)
{
    if (table_is_cold(machine->keys.table))
        return kv_ask_or_assume(machine, guard, batch);
    return guard(machine, batch);
}

static bool
may_exceed_limits(struct machine *machine, struct bytes batch, const struct traits *traits)
{
    struct keyspace *keys = &machine->keys;
    if (kv_trial_may_be_needed(keys, &traits->start, traits->amplifies) &&
        ask(machine, may_lack_memory, batch))
        return true;
    if (traits->may_take_long && ask(machine, may_take_long, batch))
        return true;
    if (!traits->markers.is_strict && !traits->markers.growth_bytes_max)
        return false;
    if (kv_shared_replies_fit(keys, &traits->start.limits,
                              kv_bound_by_longest(keys, &machine->pending, &traits->returns)))
        return false;
    return ask(machine,
               traits->markers.is_strict ? may_overflow_by_bound : may_overflow_by_estimate, batch);
}

/* Returns whether a strict batch needs a trial run because the guards cannot be trusted for it. The
 * guards for memory and time see only the applied state, and so miss any large value that a pending
 * write puts under one of the batch's keys. */
static bool
is_uncertain(const struct machine *machine, const struct traits *traits)
{
    const struct kv_pending_writes *pending = &machine->pending;
    if (pending->is_unknown || machine->keys.loading || traits->markers.growth_bytes_max)
        return true;
    if (traits->amplifies != KV_AMPLIFIES_NOTHING && kv_room_is_limited(machine->keys.room) &&
        (pending->renames || pending->longest_bytes > KV_ROOM_SMALL_BYTES))
        return true;
    return buggify("pipeline.leader_tries_anyway");
}

unsigned
kv_machine_classify(void *opaque, struct bytes batch, uint16_t edition,
                    enum replica_preceding preceding)
{
    struct machine *machine = kv_machine_of(opaque);
    struct traits traits;
    if (preceding != REPLICA_AFTER_CLASSIFIED)
        machine->pending =
            (struct kv_pending_writes){.is_unknown = preceding == REPLICA_AFTER_UNKNOWN};
    if (!survey(batch, &machine->pending, &traits)) {
        /* A command that is not a valid batch may be a transaction's commit, with unknown
         * writes. */
        machine->pending.is_unknown = true;
        return 0;
    }
    if (traits.has_script && kv_compat_resolves(traits.start.edition, edition))
        return REPLICA_RESOLVE_NEEDED;
    if (traits.markers.is_strict && is_uncertain(machine, &traits))
        return REPLICA_RESOLVE_TRIAL;
    if (!machine->keys.loading && may_exceed_limits(machine, batch, &traits))
        return REPLICA_RESOLVE_TRIAL;
    return 0;
}
