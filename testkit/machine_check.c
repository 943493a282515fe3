/* SPDX-License-Identifier: Apache-2.0 */
/* skein/test/machine.h. It calls a machine through the adapter, as a replica does. */
#include "skein/test/machine.h"

#include <stdio.h>
#include <string.h>

#include "base/mem.h"
#include "base/options.h"
#include "base/prng.h"
#include "replica/api/adapter.h"
#include "skein/file.h"

#define QUERY_COUNT 64
#define TIMER_COMMAND_COUNT_MAX 100000
#define FIRST_TIME_MS UINT64_C(1767225600000)

/* The log is a function of the seed, so an index stands for a state. */
struct instance {
    struct check *check;
    void *machine;
    uint64_t index;
    char dir[4096];
};

struct check {
    struct skein_machine_check_options options;
    struct adapter adapter;
    struct instance a, b;
    struct wire_writer reply, snapshot;
    uint64_t empty; /* the digest of a new machine */
    char *why;
    uint8_t text[SKEIN_MACHINE_CHECK_BYTES_MAX];
};

/* Keeps the first complaint. Returns whether there is none. */
static bool
require(struct check *check, bool holds, const char *complaint)
{
    if (!holds && !check->why[0])
        snprintf(check->why, SKEIN_WHY_BYTES_MAX, "%s", complaint);
    return !check->why[0];
}

static bool
succeeds(struct check *check, int rc, const char *what)
{
    if (rc < 0 && !check->why[0])
        snprintf(check->why, SKEIN_WHY_BYTES_MAX, "%s failed: %s", what, skein_error_text(rc));
    return !check->why[0];
}

/* ---- commands and queries ---- */

static struct replica_command
generate(struct instance *instance, size_t (*make)(void *, uint64_t, void *), uint64_t number)
{
    struct check *check = instance->check;
    struct prng prng;
    prng_init(&prng, check->options.seed * 1000003 + number);
    size_t count = make(check->options.arg, prng_next(&prng), check->text);
    return (struct replica_command){.index = instance->index,
                                    .time_ms = FIRST_TIME_MS + 7 * instance->index,
                                    .data = bytes_copy(check->text, count)};
}

/* Returns the FNV-1a hash of the replies since the last call. */
static uint64_t
take_replies(struct instance *instance)
{
    struct check *check = instance->check;
    uint64_t hash = UINT64_C(0xcbf29ce484222325);
    char why[512] = "";
    for (size_t i = 0; i < check->reply.count; i++)
        hash = (hash ^ check->reply.data[i]) * UINT64_C(0x100000001b3);
    check->reply.count = 0;
    if (check->adapter.ops.failure)
        require(check, check->adapter.ops.failure(instance->machine, why) == 0, why);
    return hash;
}

static uint64_t
advance(struct instance *instance, bool wants_replies)
{
    struct check *check = instance->check;
    for (uint32_t i = 0; i < check->options.command_count; i++) {
        instance->index++;
        struct replica_command command =
            generate(instance, check->options.command, instance->index);
        adapter_apply(instance->machine, &command, wants_replies ? &check->reply : NULL);
        bytes_unref(&command.data);
    }
    return take_replies(instance);
}

static uint64_t
digest(struct instance *instance)
{
    struct check *check = instance->check;
    for (uint64_t i = 0; i < QUERY_COUNT; i++) {
        struct replica_command query = generate(instance, check->options.query, ~i);
        adapter_query(instance->machine, &query, &check->reply);
        bytes_unref(&query.data);
    }
    if (check->adapter.extras.next_timer_ms) {
        const struct adapted *adapted = instance->machine;
        wire_put_u64(&check->reply, check->adapter.extras.next_timer_ms(adapted->user));
    }
    return take_replies(instance);
}

static bool
check_commands(struct check *check)
{
    struct instance *a = &check->a, *b = &check->b;
    check->empty = digest(a);
    require(check, advance(a, true) == advance(b, true),
            "two machines reply differently to the same commands; use no clock, random number, "
            "address or global");
    uint64_t before = digest(a);
    require(check, before != check->empty,
            "the queries show no effect of the commands; generate different queries or commands");
    require(check, digest(a) == before, "a query changes the state");
    require(check, digest(b) == before, "two machines differ after the same commands");
    advance(a, true);
    advance(b, false);
    return require(check, digest(a) == digest(b),
                   "apply has a different effect when its reply is NULL");
}

/* ---- snapshots ---- */

struct sink {
    struct replica_sink base;
    struct instance *instance;
    bool has_advanced;
};

/* The first write that holds up no command stands for a suspension, in which some are applied. */
static int
write_snapshot(struct replica_sink *base, const void *data, size_t count)
{
    struct sink *sink = BASE_CONTAINER_OF(base, struct sink, base);
    struct instance *instance = sink->instance;
    if (!sink->has_advanced && !adapter_holds_entries(instance->machine)) {
        sink->has_advanced = true;
        advance(instance, false);
    }
    wire_put_raw(&instance->check->snapshot, data, count);
    return 0;
}

struct source {
    struct replica_source base;
    const uint8_t *data;
    size_t left;
    int error; /* at the end */
};

static int
read_snapshot(struct replica_source *base, void *data, size_t count)
{
    struct source *source = BASE_CONTAINER_OF(base, struct source, base);
    if (count > source->left)
        return source->error;
    if (count > 0) {
        memcpy(data, source->data, count);
        source->data += count;
        source->left -= count;
    }
    return 0;
}

/* Loads the snapshot, which is corrupt after @count bytes if it has more. */
static int
load(struct instance *instance, size_t count)
{
    struct check *check = instance->check;
    struct source source = {{read_snapshot},
                            check->snapshot.data,
                            count,
                            count < check->snapshot.count ? -SKEIN_ECORRUPT : -SKEIN_EEOF};
    int rc = check->adapter.ops.snapshot_load(instance->machine, &source.base);
    require(check, rc < 0 || source.error == -SKEIN_EEOF,
            "snapshot_load hides an error of skein_source_get");
    require(check, rc < 0 || source.left == 0, "snapshot_load reads less than snapshot_save wrote");
    return rc;
}

static bool
check_snapshots(struct check *check)
{
    struct instance *a = &check->a, *b = &check->b;
    uint64_t saved = digest(a), index = a->index;
    struct sink sink = {{write_snapshot}, a};
    if (!succeeds(check, adapter_save(a->machine, &sink.base), "snapshot_save"))
        return false;
    if (!sink.has_advanced)
        advance(a, false);
    size_t count = check->snapshot.count;
    const size_t cuts[] = {0, count / 2, count - 1};
    advance(b, false);
    for (size_t i = 0; i < BASE_COUNT_OF(cuts); i++) {
        b->index = index;
        if (!succeeds(check, load(b, count), "snapshot_load") ||
            !require(check, digest(b) == saved,
                     "a loaded snapshot is not the state at the call of snapshot_save; capture it "
                     "before skein_sink_captured, and replace all of it in snapshot_load"))
            return false;
        advance(b, false);
        require(check, digest(b) == digest(a),
                "a snapshot lacks state that later commands depend on");
        load(b, cuts[i]);
        b->index = 0;
        require(check, digest(b) == check->empty,
                "the state is not empty after snapshot_load has failed");
    }
    return !check->why[0];
}

/* ---- a durable machine ---- */

/* Also closes the machine first, and checks its position. */
static bool
open_at(struct instance *instance, uint64_t index)
{
    struct check *check = instance->check;
    const struct replica_machine_ops *ops = &check->adapter.ops;
    struct bytes position = {0};
    if (instance->machine)
        ops->close(instance->machine);
    instance->machine = NULL;
    instance->index = index;
    if (!succeeds(check, ops->open(&instance->machine, instance->dir, &check->adapter), "opening"))
        return false;
    int rc = ops->persist ? ops->note(instance->machine, &position) : -SKEIN_ENOTFOUND;
    bool is_right = index == 0 ? rc == -SKEIN_ENOTFOUND
                               : rc == 0 && position.count == sizeof index &&
                                     memcmp(position.data, &index, sizeof index) == 0;
    bytes_unref(&position);
    return require(
        check, is_right,
        "`position` is not that of the last persist, or -SKEIN_ENOTFOUND before the first");
}

static void
advance_meanwhile(void *instance)
{
    advance(instance, false);
}

static bool
check_durability(struct check *check)
{
    struct instance *a = &check->a;
    for (int round = 0; round < 3 && !check->why[0]; round++) {
        struct skein_scope scope;
        advance(a, false);
        uint64_t persisted = digest(a), index = a->index;
        skein_scope_init(&scope);
        int rc = skein_spawn(&scope, "apply", advance_meanwhile, a, SKEIN_STACK_LARGE);
        if (rc == 0)
            rc = check->adapter.ops.persist(a->machine, bytes_borrow(&index, sizeof index));
        skein_scope_join(&scope);
        if (!succeeds(check, rc, "persist") || !open_at(a, index) ||
            !require(check, digest(a) == persisted,
                     "the reopened state is not that of the last persist, so a restart would lose "
                     "commands or apply them twice"))
            return false;
        if (succeeds(check, load(a, check->snapshot.count), "snapshot_load") && open_at(a, index))
            require(check, digest(a) == persisted,
                    "a loaded snapshot became durable before persist");
    }
    return !check->why[0];
}

/* ---- timers ---- */

static void
check_timer(struct check *check)
{
    const struct skein_machine_extras *extras = &check->adapter.extras;
    struct adapted *adapted = check->a.machine;
    uint64_t due_ms = extras->next_timer_ms(adapted->user),
             now_ms = FIRST_TIME_MS + 7 * check->a.index;
    struct replica_command command = {
        .index = check->a.index + 1,
        .time_ms = due_ms > now_ms ? due_ms : now_ms,
        .data = bytes_borrow(extras->timer_command, extras->timer_command_bytes)};
    for (int i = 0; due_ms != UINT64_MAX && extras->next_timer_ms(adapted->user) <= command.time_ms;
         i++) {
        if (!require(check, i < TIMER_COMMAND_COUNT_MAX,
                     "a timer stays due however often timer_command is applied"))
            return;
        adapter_apply(adapted, &command, NULL);
    }
}

/* ---- the suite ---- */

static bool
begin(struct check *check, struct instance *instance, const char *name)
{
    instance->check = check;
    snprintf(instance->dir, sizeof instance->dir, "%.4000s/%s",
             check->options.dir ? check->options.dir : ".", name);
    if (check->adapter.ops.persist &&
        !succeeds(check, skein_file_mkdir(instance->dir, 0700), "creating a directory"))
        return false;
    return open_at(instance, 0);
}

static void
run(struct check *check)
{
    const struct skein_machine_check_options *options = &check->options;
    const char *objection = adapter_objection(options->machine, options->extras);
    if (objection || !options->command || !options->query) {
        require(check, false, objection ? objection : "set options.command and options.query");
        return;
    }
    adapter_init(&check->adapter, options->machine, options->extras, options->machine_config);
    adapter_choose_storage(&check->adapter);
    bool is_durable = check->adapter.ops.persist != NULL;
    if (is_durable &&
        (!require(check, options->dir != NULL, "a durable machine needs options.dir") ||
         !succeeds(check, skein_file_mkdir(options->dir, 0700), "creating options.dir")))
        return;
    if (begin(check, &check->a, "a") && begin(check, &check->b, "b") && check_commands(check) &&
        check_snapshots(check) && (!is_durable || check_durability(check)) &&
        check->adapter.ops.timer)
        check_timer(check);
}

int
skein_machine_check(const struct skein_machine_check_options *options,
                    char out_why[SKEIN_WHY_BYTES_MAX])
{
    OPTIONS_CHECK(machine_check_options, options, out_why);
    struct check *check = mem_zalloc(sizeof *check);
    check->options = *options;
    if (options->command_count == 0)
        check->options.command_count = 500;
    check->why = out_why;
    out_why[0] = '\0';
    run(check);
    if (check->a.machine)
        check->adapter.ops.close(check->a.machine);
    if (check->b.machine)
        check->adapter.ops.close(check->b.machine);
    wire_writer_deinit(&check->reply);
    wire_writer_deinit(&check->snapshot);
    mem_free(check);
    return out_why[0] ? -SKEIN_EINVALID : 0;
}
