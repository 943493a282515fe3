/* SPDX-License-Identifier: Apache-2.0 */
/* Supports upgrades of a user's state machine, and reports problems in its code. */
#include <inttypes.h>
#include <stdio.h>

#include "core/backend.h"
#include "core/sched/watchdog.h"
#include "replica/state/log.h"
#include "replica/api/adapter.h"
#include "replica/upgrade/edition_raise.h"
#include "replica/upgrade/upgrade.h"
#include "replica/fence.h"
#include "replica/state/replica.h"
#include "skein/shard.h"
#include "table/api.h"
#include "table/table_stream.h"

/* Work that takes longer than this, the default election timeout, is reported as slow. */
#define SLOW_NS UINT64_C(500000000)
/* How long a problem stays listed. It is longer than the one-day interval between digests. */
#define LISTED_NS (25 * UINT64_C(3600000000000))
/* A `drop` that has not finished after this time is reported. */
#define LONG_DROP_NS UINT64_C(60000000000)
/* A `drop` that is not called for this time counts as finished, because its replica may have been
 * closed or replaced by a snapshot before the last call. */
#define DROP_GAP_NS UINT64_C(10000000000)

static const char edition_fix[] = "if a rule has changed, choose it in apply by "
                                  "skein_command_edition, or in Rust by Context::edition";

/* ---- editions ---- */

uint16_t
adapter_edition(const struct adapted *adapted)
{
    if (adapted->replica)
        return adapted->replica->edition.machine;
    return adapted->adapter->user.edition ? adapted->adapter->user.edition : 1;
}

bool
adapter_is_migrating(const struct adapted *adapted)
{
    return adapted->replica && migration_is_pending(adapted->replica);
}

void
adapter_reconsider_edition(struct replica *replica)
{
    edition_heard(replica->host);
}

/* Returns the highest edition that may come into force. Without partitions this function sets no
 * limit, because every node is a member and the leader asks the members itself. */
static uint16_t
edition_allowed(void *machine)
{
    const struct adapted *adapted = machine;
    const struct replica *replica = adapted->replica;
    uint16_t allowed = adapted->adapter->upgrade.edition_allowed;
    if (allowed == 0 || (!replica->host->options.is_partition && fence_map(replica, NULL) == 0))
        return UINT16_MAX;
    return allowed;
}

static bool
saves_at_stop(void *machine)
{
    return ((const struct adapted *)machine)->adapter->upgrade.saves_at_stop;
}

/* ---- digests ---- */

static uint16_t
digest_tag(void *machine)
{
    const struct adapted *adapted = machine;
    return edition_known(adapted->replica->host).machine ^ adapted->adapter->upgrade.state_tag;
}

static uint64_t
capture_ms(void *machine)
{
    const struct adapted *adapted = machine;
    return adapted->adapter->is_table ? 0 : adapted->capture_ms + 1;
}

struct bytes
adapter_canonical_value(struct adapted *adapted, struct bytes value, struct wire_writer *scratch)
{
    struct adapter *adapter = adapted->adapter;
    if (!adapter->extras.digest_value)
        return value;
    scratch->count = 0;
    if (adapter->extras.digest_value(value.data, value.count, &(struct skein_reply){scratch}))
        return bytes_borrow(scratch->data, scratch->count);
    adapter->upgrade.unreadable_ns = skein_now_ns();
    return value;
}

struct digesting {
    struct adapted *adapted;
    struct replica_sink *sink;
    struct wire_writer scratch;
};

static struct bytes
map_value(void *arg, struct bytes key, struct bytes value)
{
    struct digesting *digesting = arg;
    if (table_is_reserved(digesting->adapted->user, key.data, key.count))
        return value;
    return adapter_canonical_value(digesting->adapted, value, &digesting->scratch);
}

static int
write_digested(void *arg, const void *data, size_t count)
{
    const struct digesting *digesting = arg;
    return digesting->sink->write(digesting->sink, data, count);
}

int
adapter_digest_values(struct adapted *adapted, struct replica_sink *sink)
{
    struct skein_table *table = adapted->user, *frozen = skein_table_snapshot(table);
    struct digesting digesting = {adapted, sink};
    int rc = table_stream_save_mapped(table->inner, frozen->snapshot, sink->range, map_value,
                                      write_digested, &digesting);
    skein_table_close(frozen);
    wire_writer_deinit(&digesting.scratch);
    return rc;
}

/* ---- problems ---- */

void
adapter_note_unasked(struct adapted *adapted)
{
    struct adapter *adapter = adapted->adapter;
    uint16_t edition = adapter_edition(adapted);
    if (edition >= adapter->user.edition || adapter->upgrade.old_edition != 0)
        return;
    adapter->upgrade.old_edition = edition;
    obs_log(OBS_WARN, "service", "commands of an older edition are applied by this version's rules",
            "edition=%u program=%u fix=\"%s\"", edition, adapter->user.edition, edition_fix);
}

void
adapter_note_duration(struct adapted *adapted, const char *callback, uint64_t ns)
{
    struct adapter_upgrade *upgrade = &adapted->adapter->upgrade;
    if (ns >= SLOW_NS && !skein_shard_backend()->ops->virtual_time)
        ns = watchdog_without_pause(ns);
    if (ns < SLOW_NS)
        return;
    upgrade->slow_callback = callback;
    upgrade->slow_ms = ns / 1000000;
    upgrade->slow_at_ns = skein_now_ns();
    obs_log(OBS_WARN, "service", "a slow callback has held up the node",
            "group=%u callback=%s ms=%" PRIu64,
            adapted->replica ? replica_number(adapted->replica) : 0, callback, ns / 1000000);
}

void
adapter_note_drop(struct adapted *adapted, bool is_done)
{
    uint64_t now_ns = skein_now_ns();
    if (adapted->drop.last_ns == 0 || now_ns > adapted->drop.last_ns + DROP_GAP_NS)
        adapted->drop.first_ns = now_ns;
    adapted->drop.last_ns = is_done ? 0 : now_ns;
    if (!is_done && now_ns > adapted->drop.first_ns + LONG_DROP_NS)
        adapted->adapter->upgrade.long_drop_ns = now_ns;
}

static void
on_applied(void *machine, uint64_t ns)
{
    adapter_note_duration(machine, "apply", ns);
}

static bool
is_recent(uint64_t at_ns)
{
    return at_ns != 0 && skein_now_ns() < at_ns + LISTED_NS;
}

size_t
adapter_problems(const struct adapter *adapter,
                 struct adapter_problem out[ADAPTER_PROBLEM_COUNT_MAX])
{
    const struct adapter_upgrade *upgrade = &adapter->upgrade;
    size_t count = 0;
    if (upgrade->old_edition != 0 && !upgrade->has_asked) {
        out[count] = (struct adapter_problem){"old_edition", edition_fix};
        snprintf(out[count++].message, sizeof out->message,
                 "its program has edition %u, and applied commands of edition %u without asking "
                 "for their edition",
                 adapter->user.edition, (unsigned)upgrade->old_edition);
    }
    if (is_recent(upgrade->slow_at_ns)) {
        out[count] = (struct adapter_problem){
            "slow_callback", "do less in one call, and keep a large state in a table"};
        snprintf(out[count++].message, sizeof out->message,
                 "the slow callback %s held it up for %" PRIu64 " ms",
                 (const char *)upgrade->slow_callback, (uint64_t)upgrade->slow_ms);
    }
    if (is_recent(upgrade->unreadable_ns))
        out[count++] = (struct adapter_problem){"unreadable_value",
                                                "run a version whose type reads all stored values",
                                                "its program cannot decode a value of the table"};
    if (is_recent(upgrade->torn_ns)) {
        out[count] = (struct adapter_problem){
            "partial_transaction", "upgrade every node, and repair that transaction's data"};
        snprintf(out[count++].message, sizeof out->message,
                 "a command was undone in the commit at entry %" PRIu64
                 " of Raft group %u, so a transaction is applied only in part",
                 (uint64_t)upgrade->torn_index, (unsigned)upgrade->torn_group);
    }
    if (upgrade->loading_count > 0)
        out[count++] = (struct adapter_problem){
            "unfinished_load", "if skein backup load no longer runs, repeat it with --replace",
            "a backup is partly loaded, and the service's timers wait for the rest"};
    if (upgrade->long_drop_ns != 0 && skein_now_ns() < upgrade->long_drop_ns + DROP_GAP_NS)
        out[count++] = (struct adapter_problem){
            "unfinished_drop", "check that drop makes progress, and returns true at its end",
            "the callback drop has run for over a minute, and its partition's timers wait for it"};
    if (upgrade->overdue_count > 0) {
        out[count] = (struct adapter_problem){
            "timer_overdue",
            "if it lasts, check that timer_command removes what next_timer_ms reports"};
        snprintf(out[count++].message, sizeof out->message,
                 "the service's timer has been due for over 10 s in Raft group %u",
                 (unsigned)upgrade->overdue_group);
    }
    const char *shortage = upgrade->shortage;
    if (shortage) {
        out[count] = (struct adapter_problem){
            "service_full", "delete some of the service's data, or give the node more of that"};
        snprintf(out[count++].message, sizeof out->message,
                 "it is short of %s, so writes that add data are refused", shortage);
    }
    return count;
}

const struct replica_upgrade_ops adapter_upgrade_ops = {.edition_allowed = edition_allowed,
                                                        .migrate = adapter_migrate,
                                                        .capture_ms = capture_ms,
                                                        .on_applied = on_applied,
                                                        .saves_at_stop = saves_at_stop,
                                                        .digest_tag = digest_tag,
                                                        .audit_state = adapter_audit_state};
