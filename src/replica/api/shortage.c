/* SPDX-License-Identifier: Apache-2.0 */
#include "peer/conn/link_relay.h"
#include "replica/api/shortage.h"

#include <stdio.h>

#include "base/amount.h"
#include "base/callback.h"
#include "base/mem_trim.h"
#include "base/units.h"
#include "core/backend.h"
#include "core/housekeeping.h"
#include "core/process/headroom.h"
#include "disk/account.h"
#include "obs/log.h"
#include "replica/api/table_machine.h"
#include "replica/locks/protocol.h"
#include "replica/replica.h"
#include "replica/state/replica.h"
#include "skein/shard.h"
#include "table/api.h"
#include "table/compactor.h"

#define LOOK_NS (100 * MS_NS)
/* A follower sees writes only as they are applied, so it looks often while little is left. */
#define LOOK_NEAR_NS (10 * MS_NS)
#define QUIET_NS SECOND_NS
/* A shard measures again when it has admitted this much. */
#define STEP_BYTES ((size_t)1 << 20)
#define WRITE_OVERHEAD_BYTES 256u
/* A command exists in its request, in the log and in the state. */
#define COPY_COUNT 3u
#define RELIEF_GAP_NS SECOND_NS

/* ---- measuring ---- */

/*
 * The memory that the state may still take. A state in memory leaves a third of the limit to the
 * log, to old versions during a checkpoint and to a restart. One that is not a table leaves half,
 * because it may be copied or reallocated whole.
 */
static uint64_t
spare_memory_bytes(const struct adapter *adapter)
{
    const struct headroom_limits limits = headroom_limits();
    if (limits.bound_bytes == 0)
        return ACCOUNT_PLENTY;
    uint64_t bytes = admission_amount(headroom_available(MEMORY_FOR_LARGE_WRITE));
    if (adapter->ops.persist)
        return bytes;
    uint64_t kept_bytes = limits.bound_bytes / (adapter->is_table ? 3 : 2);
    return amount_less(bytes, kept_bytes - admission_reserve_bytes(limits.bound_bytes));
}

/* **Returns** what this node lacks for a write of @bytes. */
static uint8_t
measure(const struct shortage_options *options, size_t bytes, uint64_t *out_spare_bytes)
{
    uint64_t memory_bytes = spare_memory_bytes(options->adapter);
    uint64_t disk_bytes = account_disk(options->account).room_bytes;
    *out_spare_bytes = amount_min(memory_bytes, disk_bytes);
    if (options->is_witness)
        return 0;
    return (memory_bytes <= COPY_COUNT * bytes ? SHORT_OF_MEMORY : 0) |
           (disk_bytes <= COPY_COUNT * bytes ? SHORT_OF_DISK : 0);
}

/* ---- a write ---- */

bool
shortage_is_own(const struct shortage *shortage, uint64_t *unmeasured_bytes, size_t bytes)
{
    *unmeasured_bytes += bytes + WRITE_OVERHEAD_BYTES;
    if (*unmeasured_bytes < STEP_BYTES)
        return shortage->own != 0;
    bool is_short = measure(&shortage->options, bytes, &(uint64_t){0}) != 0;
    /* Near the limit every write is measured. */
    *unmeasured_bytes = is_short ? STEP_BYTES : 0;
    return is_short;
}

bool
shortage_exempts(const struct shortage *shortage, struct bytes command)
{
    return shortage->options.frees &&
           CALLBACK(shortage->options.frees(command.data, command.count));
}

struct trial {
    struct replica *replica;
    struct bytes command;
    enum undo_cause cause;
};

/* Every node has the whole table, so this one tries the command itself. Its copy may lag, which at
 * worst misjudges the few commands that depend on the latest writes. */
static void
try_locally(void *arg)
{
    struct trial *trial = arg;
    struct wire_writer list = {0};
    if (!replica_machine_is_whole(trial->replica))
        return;
    const struct replica_command query = {.index = trial->replica->applied_index,
                                          .time_ms = replica_now_ms(trial->replica)};
    txn_put_list(&list, trial->command.data, trial->command.count);
    trial->cause = adapter_try(replica_machine(trial->replica), &query, txn_view(&list), true,
                               &(struct table_guard){0}, NULL);
    wire_writer_deinit(&list);
}

int
shortage_admit(struct shortage *shortage, uint64_t *unmeasured_bytes, struct replica *replica,
               struct bytes command)
{
    struct trial trial = {replica, command, UNDO_SHORTAGE};
    if (!shortage_is_own(shortage, unmeasured_bytes, command.count) && !shortage->in_root)
        return 0;
    if (shortage_exempts(shortage, command))
        return 0;
    if (!shortage->options.adapter->is_table || command.count > SHORTAGE_TRIED_BYTES_MAX)
        return adapter_undo_error(UNDO_SHORTAGE);
    if (shortage->is_stopping)
        return -SKEIN_ECLOSED;
    /* The caller's stack may be too small for the user's `apply`. */
    struct skein_scope scope;
    skein_scope_init(&scope);
    shortage->trial_count++;
    (void)!skein_spawn(&scope, "trial", try_locally, &trial, SKEIN_STACK_LARGE);
    skein_scope_join(&scope);
    if (--shortage->trial_count == 0)
        skein_wake_all(&shortage->tried);
    return trial.cause == UNDO_WANTED ? 0 : adapter_undo_error(trial.cause);
}

/* ---- giving room back ---- */

/* **Returns** the size of a state in memory, or 0 if that is unknown. */
static uint64_t
state_bytes(const struct shortage_options *options, const struct adapted *adapted)
{
    if (options->adapter->ops.persist)
        return 0;
    if (options->count_bytes)
        return options->count_bytes(adapted->user);
    return options->adapter->is_table ? table_machine_count_bytes(adapted->user) : 0;
}

/* A checkpoint frees the log, and the file that still has deleted data. One is due when a shortage
 * begins, and again when the state has shrunk, or has changed if its size does not tell. */
void
shortage_compact(void *arg, struct replica *replica)
{
    const struct shortage *shortage = arg;
    if (!replica_machine_is_whole(replica))
        return;
    struct adapted *adapted = replica_machine(replica);
    uint64_t bytes = state_bytes(&shortage->options, adapted);
    bool has_shrunk = bytes == 0 ? adapted->change_count != adapted->compacted.change_count
                                 : bytes < adapted->compacted.bytes / 8 * 7;
    if (adapted->compacted.shortage_number == shortage->number && !has_shrunk)
        return;
    adapted->compacted.shortage_number = shortage->number;
    adapted->compacted.change_count = adapted->change_count;
    adapted->compacted.bytes = bytes;
    replica_want_checkpoint(replica);
}

static void
relieve(struct shortage *shortage)
{
    struct replica *root = shortage->options.root;
    if ((shortage->own & SHORT_OF_MEMORY) && !skein_shard_backend()->ops->virtual_time) {
        table_compactor_hurry();
        mem_trim();
    }
    for (uint32_t i = 0; root && i < replica_group_count(root); i++)
        shortage_compact(shortage, replica_group(root, i));
    if (shortage->options.on_relief)
        shortage->options.on_relief(shortage);
    shortage->next_relief_ns = skein_deadline_in(RELIEF_GAP_NS);
}

/* ---- the fiber ---- */

static void
note_change(struct shortage *shortage, uint8_t own)
{
    static const char *const names[] = {NULL, "memory", "disk space", "memory and disk space"};
    shortage->number += shortage->own == 0;
    shortage->own = own;
    shortage->options.adapter->upgrade.shortage = names[own];
    if (own)
        obs_log(OBS_WARN, "service", "refusing writes that add data",
                "short_of=\"%s\" fix=\"delete data, or give the node more of that\"", names[own]);
    else
        obs_log(OBS_INFO, "service", "there is room for writes again", NULL);
}

/* The program reports its room itself, if it has a limit (skein_node_exchange_room). */
static void
exchange(struct shortage *shortage)
{
    struct reports *reports = shortage->options.reports;
    struct replica *root = shortage->options.root;
    const struct shortage_report own = {shortage->own, shortage_published(reports).room_bytes};
    shortage_publish(reports, own);
    shortage->in_root = root && shortage_worst(reports, replica_is_live_voter, root).reasons != 0;
    shortage->is_elsewhere = shortage_worst(reports, NULL, NULL).reasons != 0;
}

/* **Returns** when to look again. */
static uint64_t
look(struct shortage *shortage)
{
    uint64_t spare_bytes, now_ns = skein_now_ns();
    /* A shortage ends only with room for some writes, so that it does not come and go with each. */
    uint8_t own =
        measure(&shortage->options, shortage->own ? 2 * STEP_BYTES : STEP_BYTES, &spare_bytes);
    if (own != shortage->own)
        note_change(shortage, own);
    exchange(shortage);
    if (own && now_ns >= shortage->next_relief_ns)
        relieve(shortage);
    if (spare_bytes != shortage->seen_bytes)
        shortage->changed_ns = now_ns;
    shortage->seen_bytes = spare_bytes;
    if (spare_bytes < ACCOUNT_NEAR_BYTES && now_ns < shortage->changed_ns + QUIET_NS)
        return skein_deadline_in(LOOK_NEAR_NS);
    return housekeeping_deadline(LOOK_NS);
}

static void
watch(void *shortage)
{
    while (skein_sleep(look(shortage)) == 0)
        continue;
}

int
shortage_start(struct shortage *shortage, const struct shortage_options *options,
               char out_why[SKEIN_WHY_BYTES_MAX])
{
    skein_assert(!shortage->is_started);
    shortage->options = *options;
    if (options->root)
        shortage->options.reports = reports_of(replica_link_of(options->root));
    shortage->is_started = true;
    skein_scope_init(&shortage->scope);
    skein_waitq_init(&shortage->tried);
    int rc = skein_spawn(&shortage->scope, "shortage", watch, shortage, SKEIN_STACK_LARGE);
    if (rc < 0)
        snprintf(out_why, SKEIN_WHY_BYTES_MAX, "cannot start another fiber: %s",
                 skein_error_text(rc));
    return rc;
}

void
shortage_stop(struct shortage *shortage)
{
    if (!shortage->is_started)
        return;
    shortage->is_stopping = true;
    skein_scope_cancel(&shortage->scope);
    skein_scope_join(&shortage->scope);
    /* A write that is being tried is not known to its replica yet, which would not wait for it. */
    skein_shield(true);
    while (shortage->trial_count > 0)
        (void)!skein_wait(&shortage->tried, SKEIN_NEVER);
    skein_shield(false);
}
