/* SPDX-License-Identifier: Apache-2.0 */
#include "replica/api/adapter.h"

#include <errno.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>

#include "base/mem.h"
#include "base/usage.h"
#include "core/owner.h"
#include "core/story.h"
#include "core/why.h"
#include "replica/audit.h"
#include "replica/feed.h"
#include "replica/feed/log.h"
#include "replica/replica.h"
#include "replica/state/log.h"
#include "replica/api/adapter_outbox.h"
#include "replica/api/table_machine.h"
#include "replica/locks/protocol.h"
#include "replica/fence.h"
#include "replica/log_timer.h"
#include "replica/pruning.h"
#include "replica/state/replica.h"
#include "replica/upcoming.h"
#include "skein/feed.h"
#include "skein/file.h"
#include "skein/process.h"
#include "skein/shard.h"
#include "table/api.h"
#include "table/changes.h"
#include "table/size.h"

#define COMPLAINT_GAP_MS 10000
#define CURSOR_BYTES_MAX ((size_t)128 << 10)
#define QUERY_SUSPENDED                                                  \
    "a state machine's query callback suspended, which would stall the " \
    "replica; do not sleep, wait or do I/O in query: leave that work to the caller's fiber"

/* ---- what the callbacks call ---- */

struct skein_source {
    struct replica_source *inner;
    uint64_t cluster_id;
    const struct skein_machine_extras *extras;
    uint8_t peeked[8]; /* the last peeked_bytes of this array are read next */
    size_t peeked_bytes;
};

void
skein_reply_put(struct skein_reply *reply, const void *data, size_t count)
{
    if (reply)
        wire_put_raw(reply->out, data, count);
}

int
skein_source_get(struct skein_source *source, void *data, size_t count)
{
    OBJECT_CHECK_LENT(source);
    size_t taken = count < source->peeked_bytes ? count : source->peeked_bytes;
    if (taken == 0)
        return source->inner->read(source->inner, data, count);
    memcpy(data, source->peeked + sizeof source->peeked - source->peeked_bytes, taken);
    source->peeked_bytes -= taken;
    return taken == count ? 0
                          : source->inner->read(source->inner, (char *)data + taken, count - taken);
}

int
skein_source_peek(struct skein_source *source, uint8_t out_bytes[8])
{
    OBJECT_CHECK_LENT(source);
    int rc = skein_source_get(source, out_bytes, sizeof source->peeked);
    if (rc < 0)
        return rc;
    memcpy(source->peeked, out_bytes, sizeof source->peeked);
    source->peeked_bytes = sizeof source->peeked;
    return 0;
}

void *
skein_reply_reserve(struct skein_reply *reply, size_t count)
{
    return reply ? wire_put_space(reply->out, count) : NULL;
}

uint64_t
skein_source_cluster_id(const struct skein_source *source)
{
    OBJECT_CHECK_LENT(source);
    return source->cluster_id;
}

const struct skein_machine_extras *
adapter_source_extras(const struct skein_source *source)
{
    return source->extras;
}

int
skein_machine_fail(int code, const char *format, ...)
{
    char text[SKEIN_WHY_BYTES_MAX];
    va_list arguments;
    va_start(arguments, format);
    vsnprintf(text, sizeof text, format, arguments);
    va_end(arguments);
    return why_report(code, text);
}

/* The command that a user's `apply` is running. A thread-local is safe because `apply` cannot
 * suspend, and is needed because struct skein_command has no field for the command's buffer. */
static _Thread_local const struct bytes *applying;

/* The state machine that is inside its `apply`, `query`, `migrate` or `next_timer_ms` callback on
 * this thread, or NULL. */
static _Thread_local struct adapted *running;

struct adapted *
adapter_running(void)
{
    skein_assert(running);
    return running;
}

struct adapted *
adapter_writing(const struct bytes **out_command)
{
    const struct table_guard *guard =
        running && running->adapter->is_table ? ((struct skein_table *)running->user)->guard : NULL;
    *out_command = applying;
    return guard && (applying || guard->drains) ? running : NULL;
}

uint16_t
skein_command_edition(void)
{
    if (!running)
        return UINT16_MAX;
    /* Write the flag only once, so that the shards do not contend for its cache line. */
    if (applying && !running->adapter->upgrade.has_asked)
        running->adapter->upgrade.has_asked = true;
    return adapter_edition(running);
}

int
skein_command_undo(void)
{
    if (!applying || !running->adapter->is_table)
        return -SKEIN_EINVALID;
    struct table_guard *guard = ((struct skein_table *)running->user)->guard;
    if (!guard->undo)
        return -SKEIN_EFORMAT;
    guard->wants_undo = true;
    return 0;
}

uint64_t
skein_command_cluster_id(void)
{
    return running ? adapter_cluster_id(running) : 0;
}

int
skein_feed_emit(const void *key, size_t key_bytes, const void *data, size_t count)
{
    if (!applying)
        return -SKEIN_EINVALID;
    if (running->adapter->is_table) /* a timer's command that only emits is not idle */
        ((struct skein_table *)running->user)->guard->has_changed = true;
    return adapter_feed_emit(running, bytes_borrow(key, key_bytes), bytes_borrow(data, count));
}

uint64_t
adapter_command_number(void)
{
    return applying && !running->is_in_trial ? running->command_count : 0;
}

void
adapter_note_unreadable(void)
{
    if (running)
        running->adapter->upgrade.unreadable_ns = skein_now_ns();
}

struct skein_bytes
skein_command_keep(const void *data, size_t count)
{
    if (applying && applying->buf && count >= applying->buf->capacity_bytes / 2) {
        size_t offset = (uintptr_t)data - (uintptr_t)applying->data;
        if (offset <= applying->count && count <= applying->count - offset)
            return bytes_to_public(bytes_slice(*applying, offset, count));
    }
    return bytes_to_public(bytes_copy(data, count));
}

static void
update_mask(struct adapted *adapted)
{
    if (adapted->adapter->update_mask)
        adapted->adapter->update_mask(adapted);
}

/* ---- timers ---- */

/* An interrupted load of a backup stops the timers permanently, so the operator must be told. */
static void
note_loading(struct adapted *adapted, bool is_loading)
{
    if (is_loading && !adapted->is_loading)
        adapted->adapter->upgrade.loading_count++;
    else if (!is_loading && adapted->is_loading)
        adapted->adapter->upgrade.loading_count--;
    adapted->is_loading = is_loading;
}

static uint64_t
next_timer_ms(void *machine)
{
    struct adapted *adapted = machine;
    if (pruning_holds_keyless(adapted->replica)) {
        note_loading(adapted, pruning_is_loading(adapted->replica));
        return adapted->timer_ms = UINT64_MAX;
    }
    update_mask(adapted);
    running = adapted;
    adapted->timer_ms = adapted->adapter->extras.next_timer_ms(adapted->user);
    running = NULL;
    return adapted->timer_ms;
}

static uint64_t
timer_fires_ms(void *machine)
{
    return adapter_timer_fires_ms(machine, next_timer_ms(machine));
}

static void
look_at_timer(void *machine)
{
    struct adapted *adapted = machine;
    bool fires = replica_leads(adapted->replica) && !fence_is_unfinished(adapted->replica);
    adapter_timer_look(adapted, fires ? next_timer_ms(adapted) : UINT64_MAX);
}

static void
set_alarm(void *machine, struct skein_waitq *alarm)
{
    if (!alarm)
        adapter_timer_look(machine, UINT64_MAX);
    ((struct adapted *)machine)->alarm = alarm;
}

static void
put_timer_command(struct log_timer *timer, struct wire_writer *out)
{
    const struct adapted *adapted = replica_machine(timer->replica);
    const struct skein_machine_extras *extras = adapter_extras_in_force(adapted);
    wire_put_raw(out, adapted->adapter->command_prefix.data,
                 adapted->adapter->command_prefix.count);
    wire_put_raw(out, extras->timer_command, extras->timer_command_bytes);
}

static const struct log_timer_ops timer_ops = {timer_fires_ms, set_alarm, put_timer_command,
                                               .on_look = look_at_timer};

/* Wakes the timer fiber if a new timer is due before that fiber would wake by itself. Timers fire
 * only on the leader. */
static void
check_alarm(struct adapted *adapted, uint64_t time_ms)
{
    if (!adapted->alarm || !replica_leads(adapted->replica))
        return;
    uint64_t known_ms = adapted->timer_ms, next_ms = next_timer_ms(adapted);
    if (next_ms < known_ms && next_ms <= time_ms + LOG_TIMER_CHECK_NS / 1000000)
        skein_wake_one(adapted->alarm);
}

/* Whether @command is the timer's, and this replica is to find out if it changes anything. */
static bool
watches_command(const struct adapted *adapted, struct bytes command)
{
    return adapted->alarm && adapted->adapter->is_table && adapter_is_timer(adapted, command) &&
           replica_leads(adapted->replica);
}

static void
note_timer_command(struct adapted *adapted, const struct table_guard *guard, uint64_t time_ms)
{
    bool is_undone = guard->undo && adapter_undo_cause(guard) != UNDO_NONE;
    adapter_timer_note_command(adapted, time_ms, next_timer_ms(adapted),
                               is_undone || !guard->has_changed);
}

/* ---- opening and closing ---- */

static int
open_user(const struct adapter *adapter, const char *group_dir, void **out_user)
{
    char dir[4200];
    struct skein_stat stat;
    snprintf(dir, sizeof dir, "%.4000s/" ADAPTER_DIR, group_dir);
    /* Use open_durable if the state is kept on disk. Also use it if the state machine has no `open`
     * callback, even on a witness, which persists nothing. */
    if (adapter->ops.persist || !adapter->user.open) {
        int rc = skein_file_mkdir(dir, 0700);
        if (rc == 0 || rc == -EEXIST)
            rc = skein_file_sync_directory(group_dir);
        return rc < 0 ? rc : adapter->extras.open_durable(out_user, dir, adapter->config);
    }
    /* Refuse to open in memory if the state is on disk. The log before that state is gone, so
     * continuing would look like corruption. */
    if (adapter->extras.persist && skein_file_stat(dir, &stat) == 0) {
        return skein_machine_fail(
            -SKEIN_EIDENTITY,
            "the state is on disk, but this node is configured to keep it in memory; give the "
            "flags that it had, such as --store lmdb, or an empty directory");
    }
    return adapter->user.open(out_user, adapter->config);
}

/* Unlinks the tables before freeing, because a table may outlive the state machine that opened
 * it. */
static void
free_adapted(struct adapted *adapted)
{
    while (list_pop_front(&adapted->tables))
        continue;
    table_undo_deinit(&adapted->undo);
    wire_writer_deinit(&adapted->audited_changes);
    wire_writer_deinit(&adapted->emission.records);
    wire_writer_deinit(&adapted->outbox.staged);
    outbox_rows_deinit(&adapted->outbox.rows);
    mem_free(adapted);
}

static bool
adapter_measure(void *machine, struct table_size *size)
{
    struct adapted *adapted = machine;
    list_for_each (link, &adapted->tables)
        table_size_add(size, LIST_ENTRY(link, struct skein_table, link)->inner);
    return !list_is_empty(&adapted->tables);
}

static int
adapter_open(void **out_machine, const char *dir, void *config)
{
    struct adapted *adapted = mem_alloc(sizeof *adapted);
    *adapted = (struct adapted){.adapter = config, .timer_ms = UINT64_MAX};
    skein_waitq_init(&adapted->changed);
    list_init(&adapted->tables);
    table_collect(&adapted->tables);
    int rc = open_user(config, dir, &adapted->user);
    table_collect(NULL);
    if (rc >= 0 && adapted->adapter->extras.outbox_edition)
        adapter_outbox_init(adapted);
    if (rc < 0)
        free_adapted(adapted);
    else
        *out_machine = adapted;
    return rc;
}

static void
adapter_attach(void *machine, const struct replica *replica)
{
    ((struct adapted *)machine)->replica = replica;
    replica_feed_begin(replica, 0);
}

static void
adapter_close(void *machine)
{
    struct adapted *adapted = machine;
    note_loading(adapted, false);
    adapted->adapter->user.close(adapted->user);
    free_adapted(adapted);
}

/* ---- commands and snapshots ---- */

uint64_t
adapter_cluster_id(const struct adapted *adapted)
{
    if (!adapted->replica)
        return 0;
    const uint8_t *id = adapted->replica->host->identity.map.cluster;
    return wire_load(id, 8) ^ wire_load(id + 8, 8);
}

static void
note_change(struct adapted *adapted)
{
    adapted->change_count++;
    skein_wake_all(&adapted->changed);
}

void
adapter_note_change(struct adapted *adapted)
{
    note_change(adapted);
    note_loading(adapted, pruning_is_loading(adapted->replica));
    if (adapted->alarm)
        skein_wake_one(adapted->alarm);
}

static int
adapter_failure(void *machine, char out_why[512])
{
    const struct adapted *adapted = machine;
    int rc = adapted->failure;
    if (rc < 0 && adapted->failure_text)
        snprintf(out_why, 512, "%s", adapted->failure_text);
    if (rc == 0 && adapted->adapter->extras.failure)
        rc = adapted->adapter->extras.failure(adapted->user, out_why);
    if (rc < 0 && !out_why[0])
        snprintf(out_why, 512, "the state machine cannot continue: %s", skein_error_text(rc));
    return rc;
}

static struct skein_command
outer(const struct replica_command *command)
{
    return (struct skein_command){.index = command->index,
                                  .time_ms = command->time_ms,
                                  .data = command->data.data,
                                  .count = command->data.count};
}

static void
guard_begin(struct adapted *adapted, struct table_guard *guard)
{
    if (guard)
        update_mask(adapted);
    running = guard ? adapted : NULL;
    if (adapted->adapter->is_table)
        ((struct skein_table *)adapted->user)->guard = guard;
}

static void
guard_end(struct adapted *adapted, const struct table_guard *guard, uint64_t time_ms)
{
    guard_begin(adapted, NULL);
    if (adapted->failure == 0)
        adapted->failure = guard->failure;
    if (!guard->refused || time_ms < adapted->next_complaint_ms)
        return;
    adapted->next_complaint_ms = time_ms + COMPLAINT_GAP_MS;
    obs_log(OBS_ERROR, "replica", "a change of the state machine's table was refused",
            "group=%u why=\"%s\"", adapted->replica ? replica_number(adapted->replica) : 0,
            guard->refused);
}

void
adapter_apply(void *machine, const struct replica_command *command, struct wire_writer *out)
{
    adapter_apply_guarded(machine, command, &(struct table_guard){0}, out);
}

/* Tells the simulator which callback is running that must be deterministic. @name may be NULL. */
static void
note_callback(const char *name, void (*code)(void))
{
    if (stand_in)
        stand_in->pure = (struct stand_in_pure){name, code};
}

static void
run_apply(struct adapted *adapted, const struct replica_command *command, struct wire_writer *out)
{
    const struct skein_machine_ops *user = &adapted->adapter->user;
    struct skein_command one = outer(command);
    owner_forbid_suspending(
        "a state machine's apply callback suspended, which would stall the "
        "replica; do not sleep, wait or do I/O in apply: leave that work to another fiber");
    applying = &command->data;
    if (adapted->adapter->extras.outbox_edition)
        adapter_outbox_begin(adapted, applying);
    note_callback("apply", (void (*)(void))user->apply);
    user->apply(adapted->user, &one, out ? &(struct skein_reply){out} : NULL);
    note_callback(NULL, NULL);
    if (adapted->adapter->extras.outbox_edition)
        adapter_outbox_finish(adapted);
    applying = NULL;
    owner_forbid_suspending(NULL);
}

bool
adapter_may_go_on(const struct table_guard *guard)
{
    return guard->failure == 0 && adapter_undo_cause(guard) == UNDO_NONE;
}

bool
adapter_next_command(struct wire_reader *in, size_t prefix_bytes, struct bytes *out_command)
{
    if (wire_left(in) == 0)
        return false;
    struct bytes whole = txn_get_list(in);
    if (in->failed || whole.count < prefix_bytes)
        return false;
    *out_command = bytes_borrow(whole.data + prefix_bytes, whole.count - prefix_bytes);
    return true;
}

bool
adapter_dry_run(struct adapted *adapted, const struct replica_command *at, struct bytes commands,
                size_t prefix_bytes, struct table_guard *guard, adapter_aim_fn *aim,
                struct wire_writer *last_reply)
{
    struct wire_reader in = wire_reader_of(commands.data, commands.count);
    struct replica_command command = *at;
    uint64_t before_bytes = table_machine_count_bytes(adapted->user);
    guard->undo = &adapted->undo;
    adapted->is_in_trial = true;
    guard_begin(adapted, guard);
    while (adapter_may_go_on(guard) && adapter_next_command(&in, prefix_bytes, &command.data)) {
        if (aim)
            aim(adapted, command.data, guard);
        if (last_reply)
            last_reply->count = 0;
        run_apply(adapted, &command, last_reply);
    }
    guard_end(adapted, guard, at->time_ms);
    adapted->is_in_trial = false;
    adapter_outbox_end(adapted, false, 0);
    bool grows = guard->has_sent || guard->has_skipped_write ||
                 table_machine_count_bytes(adapted->user) > before_bytes;
    adapter_undo_revert(adapted);
    return grows && !guard->has_skipped_clear;
}

enum undo_cause
adapter_try(struct adapted *adapted, const struct replica_command *query, struct bytes commands,
            bool must_not_grow, struct table_guard *guard, adapter_aim_fn *aim)
{
    if (!adapted->adapter->is_table)
        return must_not_grow ? UNDO_SHORTAGE : UNDO_NONE;
    guard->is_trial = true;
    bool grows = adapter_dry_run(adapted, query, commands, 0, guard, aim, NULL);
    if (adapter_undo_cause(guard) != UNDO_NONE)
        return adapter_undo_cause(guard);
    return must_not_grow && grows ? UNDO_SHORTAGE : UNDO_NONE;
}

void
adapter_begin_unit(struct adapted *adapted, struct table_guard *guard)
{
    if (audit_is_on() || adapted->adapter->journal)
        adapter_audit_begin(adapted, guard);
    adapter_undo_begin(adapted, guard);
    if (adapted->adapter->extras.feed_edition)
        adapter_feed_begin(adapted, guard);
    guard_begin(adapted, guard);
}

uint64_t
adapter_count_command(struct adapted *adapted, const struct replica_command *command)
{
    adapted->command_count =
        command->index == adapted->entry_index ? adapted->command_count + 1 : 1;
    adapted->entry_index = command->index;
    if (adapted->adapter->journal)
        table_change_put(adapted->adapter->journal,
                         (struct table_change){TABLE_CHANGE_COMMAND, .value = command->data});
    return story_is_on() ? adapter_story_command(adapted, command) : 0;
}

void
adapter_run_command(struct adapted *adapted, const struct replica_command *command,
                    const struct table_guard *guard, struct wire_writer *out)
{
    size_t reply_at = out ? out->count : 0;
    uint64_t line = adapter_count_command(adapted, command);
    run_apply(adapted, command, out);
    if (line)
        adapter_story_reply(line, guard, out, reply_at);
}

void
adapter_end_unit(struct adapted *adapted, const struct replica_command *command,
                 struct table_guard *guard, struct wire_writer *out, size_t reply_at)
{
    guard_end(adapted, guard, command->time_ms);
    adapter_undo_end(adapted, command, guard, out, reply_at);
    if (adapted->outbox.staged.count > 0)
        adapter_outbox_end(adapted, adapter_undo_cause(guard) == UNDO_NONE, command->time_ms);
    if (adapted->emission.log)
        adapter_feed_end(adapted, guard, out);
    if (audit_is_on())
        adapter_audit_effect(adapted, command, adapted->command_count, guard, out, reply_at);
    if (story_is_on() || adapted->adapter->journal)
        adapter_story_rows(adapted, guard);
    note_change(adapted);
    check_alarm(adapted, command->time_ms);
    if (adapted->adapter->user.edition > 1 && !adapted->adapter->upgrade.has_asked)
        adapter_note_unasked(adapted);
}

void
adapter_apply_guarded(struct adapted *adapted, const struct replica_command *command,
                      struct table_guard *guard, struct wire_writer *out)
{
    size_t reply_at = out ? out->count : 0;
    guard->compares = watches_command(adapted, command->data);
    guard->drains |= command->record != NULL;
    adapter_begin_unit(adapted, guard);
    adapter_run_command(adapted, command, guard, out);
    adapter_end_unit(adapted, command, guard, out, reply_at);
    if (guard->compares)
        note_timer_command(adapted, guard, command->time_ms);
}

void
adapter_migrate(void *machine, const struct replica_command *step, struct wire_writer *next)
{
    struct adapted *adapted = machine;
    struct adapter *adapter = adapted->adapter;
    const struct skein_command one = outer(step);
    struct table_guard guard = {.drains = true};
    if (step->edition > adapter->upgrade.highest_edition)
        adapter->upgrade.highest_edition = step->edition;
    /* Even without a migration, the new edition may change when the next timer is due. */
    if (!adapter->extras.migrate) {
        check_alarm(adapted, step->time_ms);
        return;
    }
    uint64_t begun_ns = skein_now_ns();
    owner_forbid_suspending("a state machine's migrate callback suspended; do not sleep, wait or "
                            "do I/O in it, and divide long work into steps");
    if (audit_is_on())
        adapter_audit_begin(adapted, &guard);
    adapter_feed_begin(adapted, &guard);
    guard_begin(adapted, &guard);
    if (adapter->extras.outbox_edition)
        adapter_outbox_begin(adapted, NULL);
    note_callback("migrate", (void (*)(void))adapter->extras.migrate);
    adapter->extras.migrate(adapted->user, step->edition, &one, &(struct skein_reply){next});
    note_callback(NULL, NULL);
    if (adapter->extras.outbox_edition)
        adapter_outbox_finish(adapted);
    guard_end(adapted, &guard, step->time_ms);
    adapter_outbox_end(adapted, true, step->time_ms);
    adapter_feed_end(adapted, &guard, NULL);
    owner_forbid_suspending(NULL);
    /* One entry may run a step for each of several editions. */
    if (audit_is_on())
        adapter_audit_effect(adapted, step, UINT32_MAX - step->edition, &guard, NULL, 0);
    if (next->count > CURSOR_BYTES_MAX)
        skein_crash("migrate has put a cursor of more than 128 KiB; keep such data in the state");
    adapter_note_duration(adapted, "migrate", skein_now_ns() - begun_ns);
    note_change(adapted);
    check_alarm(adapted, step->time_ms);
}

static const char *
refuse_in_query(const void *arg, const void *key, size_t key_bytes)
{
    return "a query runs on only one replica; make the change in apply";
}

void
adapter_query(void *machine, const struct replica_command *command, struct wire_writer *out)
{
    struct table_guard guard = {0};
    size_t reply_at = out->count;
    uint64_t line = story_is_on() ? adapter_story_query(machine, command) : 0;
    adapter_query_guarded(machine, command, &guard, out);
    if (line)
        adapter_story_reply(line, &guard, out, reply_at);
}

void
adapter_query_guarded(struct adapted *adapted, const struct replica_command *command,
                      struct table_guard *guard, struct wire_writer *out)
{
    struct skein_command one = outer(command);
    struct skein_reply reply = {out};
    if (audit_is_on())
        adapter_audit_query(adapted, command->data);
    owner_forbid_suspending(QUERY_SUSPENDED);
    guard->refusal = refuse_in_query;
    guard_begin(adapted, guard);
    uint64_t begun_ns = skein_now_ns();
    adapted->adapter->user.query(adapted->user, &one, &reply);
    adapter_note_duration(adapted, "query", skein_now_ns() - begun_ns);
    guard_end(adapted, guard, command->time_ms);
    owner_forbid_suspending(NULL);
}

bool
adapter_probe(struct adapted *adapted, const struct replica_command *query, struct wire_writer *out)
{
    const struct skein_command one = outer(query);
    owner_forbid_suspending(QUERY_SUSPENDED);
    running = adapted;
    note_callback("query", NULL);
    adapted->adapter->user.query(adapted->user, &one, &(struct skein_reply){out});
    bool is_pure = stand_in->pure.name != NULL;
    note_callback(NULL, NULL);
    running = NULL;
    owner_forbid_suspending(NULL);
    return is_pure;
}

int
adapter_load_with(struct adapted *adapted, int (*load)(void *user, struct skein_source *source),
                  struct replica_source *inner)
{
    if (adapted->failure == -SKEIN_ECORRUPT) /* the damaged state is being replaced */
        adapted->failure = 0;
    struct skein_source source = {inner, adapter_cluster_id(adapted), &adapted->adapter->extras};
    int rc = 0;
    note_loading(adapted, pruning_is_loading(adapted->replica));
    /* The mask and its counts describe the state that is being replaced. */
    if (adapted->adapter->update_mask)
        table_set_mask(adapted->user, (struct table_mask){0});
    if (adapted->adapter->extras.convert && load == adapted->adapter->user.snapshot_load) {
        skein_table_clear(adapted->user);
        if ((rc = adapted->adapter->extras.convert(adapted->user, &source)) < 0)
            skein_table_clear(adapted->user);
    }
    if (rc == 0)
        rc = load(adapted->user, &source);
    note_change(adapted);
    return rc < 0 ? rc : 0;
}

static int
adapter_load(void *machine, struct replica_source *inner)
{
    struct adapted *adapted = machine;
    return adapter_load_with(adapted, adapted->adapter->user.snapshot_load, inner);
}

/* ---- a durable machine ---- */

static int
adapter_persist(void *machine, struct bytes note)
{
    const struct adapted *adapted = machine;
    char why[512] = "";
    /* A failed machine may hold a part of a command, which must not become durable. */
    int rc = adapter_failure(machine, why);
    return rc < 0 ? rc : adapted->adapter->extras.persist(adapted->user, note.data, note.count);
}

static int
adapter_note(void *machine, struct bytes *out_note)
{
    struct adapted *adapted = machine;
    struct skein_bytes position = {0};
    int rc = adapted->adapter->extras.position(adapted->user, &position);
    if (rc < 0)
        return rc;
    *out_note = bytes_of_public(position);
    note_change(adapted); /* this call changes the state, as loading a checkpoint does */
    return 0;
}

/* The commands for skein_command_upcoming. They are listed only if the machine asks. */
struct listing {
    struct bytes prefix;
    struct skein_command *commands;
    size_t count;
};

static const struct skein_local listing_key;

size_t
skein_command_upcoming(const struct skein_command **out_commands)
{
    const struct upcoming *upcoming = upcoming_get();
    struct listing *listing = upcoming ? skein_local_get(&listing_key) : NULL;
    *out_commands = NULL;
    if (!listing || upcoming->kind != UPCOMING_APPLY)
        return 0;
    if (!listing->commands) {
        const struct bytes prefix = listing->prefix;
        listing->commands = mem_alloc(upcoming->count * sizeof(*listing->commands));
        for (size_t i = 0; i < upcoming->count; i++) {
            const struct bytes data = upcoming->commands[i];
            if (data.count > prefix.count &&
                (prefix.count == 0 || memcmp(data.data, prefix.data, prefix.count) == 0))
                listing->commands[listing->count++] =
                    (struct skein_command){upcoming->index, upcoming->time_ms,
                                           data.data + prefix.count, data.count - prefix.count};
        }
    }
    *out_commands = listing->commands;
    return listing->count;
}

static bool
adapter_prepare(void *machine, const struct bytes *commands, size_t count)
{
    struct adapted *adapted = machine;
    struct listing listing = {adapted->adapter->command_prefix};
    bool lists = upcoming_get() != NULL;
    if (lists)
        skein_local_set(&listing_key, &listing);
    int rc = adapted->adapter->extras.throttle(adapted->user);
    if (lists)
        skein_local_set(&listing_key, NULL);
    mem_free(listing.commands);
    if (rc < 0 && rc != -SKEIN_ECANCELED && adapted->failure == 0)
        adapted->failure = rc;
    return rc > 0;
}

static bool
adapter_is_full(void *machine)
{
    const struct adapted *adapted = machine;
    return adapted->adapter->extras.is_full(adapted->user);
}

/* ---- the table of functions ---- */

void
adapter_init(struct adapter *adapter, const struct skein_machine_ops *ops,
             const struct skein_machine_extras *extras, void *config)
{
    *adapter = (struct adapter){.ops = {.name = ops->name,
                                        .edition = ops->edition,
                                        .open = adapter_open,
                                        .attach = adapter_attach,
                                        .measure = adapter_measure,
                                        .upgrade = &adapter_upgrade_ops,
                                        .apply = adapter_apply,
                                        .query = adapter_query,
                                        .snapshot_save = adapter_save,
                                        .holds_entries = adapter_holds_entries,
                                        .failure = adapter_failure,
                                        .snapshot_load = adapter_load,
                                        .close = adapter_close},
                                .user = *ops,
                                .extras = adapter_extras(extras),
                                .config = config};
    adapter->ops.replies_only_to_callers = !adapter->extras.replies_on_all_nodes;
    adapter->ops.outbox_edition = adapter->extras.outbox_edition;
    adapter->ops.feed_edition = adapter->extras.feed_edition;
    adapter->ops.feed_bytes =
        adapter->extras.feed_bytes ? adapter->extras.feed_bytes : FEED_LOG_BYTES_DEFAULT;
    adapter->is_table = table_machine_is(ops, &adapter->extras);
    if (adapter->is_table)
        table_machine_complete(&adapter->user, &adapter->extras);
    else if (!extras)
        return;
    /* Allow overlapping calls of snapshot_save for a table, and for a function that also serves as
     * the digest callback. That function must already tolerate them, because a digest may run
     * during a snapshot. */
    adapter->ops.saves_overlap =
        adapter->is_table || adapter->extras.digest == adapter->user.snapshot_save;
    adapter->ops.digest = adapter->extras.digest ? adapter_digest : NULL;
    adapter->ops.digest_may_hold = !adapter->is_table;
    adapter->ops.timer = adapter->extras.next_timer_ms ? &timer_ops : NULL;
    adapter->ops.directory = adapter->extras.persist ? ADAPTER_DIR : NULL;
}

void
adapter_choose_storage(struct adapter *adapter)
{
    const struct skein_machine_extras *extras = &adapter->extras;
    bool is_durable = adapter->is_table ? adapter->wants_disk : extras->persist != NULL;
    if (extras->is_durable)
        is_durable = extras->is_durable(adapter->config);
    if (!is_durable)
        return;
    adapter->ops.persist = adapter_persist;
    adapter->ops.note = adapter_note;
    adapter->ops.prepare = extras->throttle ? adapter_prepare : NULL;
    adapter->ops.is_full = extras->is_full ? adapter_is_full : NULL;
}
