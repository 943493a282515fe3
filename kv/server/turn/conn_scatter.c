/* SPDX-License-Identifier: Apache-2.0 */
/* Dividing a command among partitions, and submitting its pieces (kv/server/turn/scatter.h). */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "base/amount.h"
#include "base/mem.h"
#include "base/spare.h"
#include "base/units.h"
#include "kv/command/command.h"
#include "kv/command/edition.h"
#include "kv/compat/features.h"
#include "kv/machine/exec.h"
#include "kv/server/turn/scatter.h"
#include "kv/server/conn/watch.h"
#include "kv/server/monitor.h"
#include "skein/shard.h"

/* A person waits for the key browser, and an election is usually over by then. */
#define GAP_TIMEOUT_NS (3 * SECOND_NS)

static const struct kv_layout *
layout_of(const struct kv_scatter_gather *scatter)
{
    return scatter->layout ? scatter->layout : scatter->conn->server->layout;
}

static void
add_piece(struct kv_scatter_gather *scatter, struct kv_slots slots, const struct kv_arg *argv,
          uint32_t argc)
{
    const struct kv_command *command = scatter->command;
    struct kv_conn *conn = scatter->conn;
    struct wire_writer out = {0};
    kv_batch_begin(&out, kv_scatter_limits(scatter));
    if (scatter->layout)
        kv_batch_require(&out, KV_EDITION_TXN);
    kv_conn_batch_add(conn, &out, &scatter->context, scatter->command, argv, argc);
    mem_grow(&scatter->calls, &scatter->capacity, scatter->count, sizeof(*scatter->calls));
    struct kv_call *call = &scatter->calls[scatter->count++];
    *call =
        (struct kv_call){.slots = slots,
                         .call = kv_conn_call(conn, command->kind == KV_WRITE, spare_take(&out)),
                         /* KEYS and SCAN need not wait for pruning, because their replies can be
                          * filtered. */
                         .awaits_pruning = command->kind == KV_READ && !command->first_key &&
                                           (command->scatter == KV_SCATTER_SUM ||
                                            command->scatter == KV_SCATTER_ANY)};
    wire_writer_deinit(&out);
}

/* Every argument after the name is a key, or with MSET a key and its value. */
static int
divide_keys(struct kv_scatter_gather *scatter)
{
    const struct kv_layout *layout = layout_of(scatter);
    const struct kv_arg *argv = scatter->argv;
    uint32_t step = (uint32_t)scatter->command->key_step;
    /* A linked list of argument positions for each partition: `firsts` has the head, and `nexts`
     * the successor of each key. */
    size_t link_count = (size_t)layout->count + scatter->argc;
    uint32_t *firsts = mem_try_alloc(link_count * sizeof(*firsts));
    struct kv_arg *own = mem_try_alloc(scatter->argc * sizeof(*own));
    if (!firsts || !own) {
        mem_free(firsts);
        mem_free(own);
        return -SKEIN_ENOMEM;
    }
    uint32_t *nexts = firsts + layout->count;
    memset(firsts, 0, link_count * sizeof(*firsts));
    for (uint32_t i = scatter->argc; i > step;) {
        i -= step;
        if (scatter->call_of[i] && kv_scatter_counts(&scatter->calls[scatter->call_of[i] - 1]))
            continue;
        uint32_t *first = &firsts[kv_layout_owner(layout, kv_slot(argv[i])) - layout->parts];
        nexts[i] = *first;
        *first = i;
    }
    own[0] = argv[0];
    for (uint32_t part = 0; part < layout->count; part++) {
        uint32_t argc = 1;
        for (uint32_t i = firsts[part]; i; i = nexts[i], argc += step) {
            memcpy(&own[argc], &argv[i], step * sizeof(*own));
            scatter->call_of[i] = (uint32_t)scatter->count + 1;
        }
        if (argc > 1)
            add_piece(scatter, layout->parts[part].slots, own, argc);
    }
    mem_free(firsts);
    mem_free(own);
    return 0;
}

static struct kv_scan_gaps *
gaps_of(const struct kv_scatter_gather *scatter)
{
    bool is_scan = scatter->command->scatter == KV_SCATTER_WALK;
    return is_scan && layout_of(scatter)->epoch ? scatter->conn->scan_gaps : NULL;
}

static bool
is_gap(const struct kv_scan_gaps *gaps, uint32_t partition)
{
    for (size_t i = 0; gaps && i < gaps->count; i++)
        if (gaps->partitions[i] == partition)
            return true;
    return false;
}

/* Partitions never merge, so each partition of a newer layout lies entirely inside @slots or
 * entirely outside. */
static void
divide_slots(struct kv_scatter_gather *scatter, struct kv_slots slots, const struct kv_arg *argv)
{
    struct kv_conn *conn = scatter->conn;
    const struct kv_layout *layout = layout_of(scatter);
    bool own_only =
        !scatter->layout && scatter->command->kind == KV_READ && kv_conn_sees_own_keys(conn);
    for (const struct kv_part *part = layout->parts; part < layout->parts + layout->count; part++)
        if (kv_slots_cover(slots, part->slots) && !is_gap(gaps_of(scatter), part->id) &&
            (!own_only || kv_server_holds(conn->server, part)))
            add_piece(scatter, part->slots, argv, scatter->argc);
}

/* Parses a cursor as the state machine does. Returns UINT64_MAX if it is invalid. */
static uint64_t
parse_cursor(struct kv_arg arg)
{
    uint64_t value = arg.count ? 0 : UINT64_MAX;
    for (size_t i = 0; i < arg.count; i++) {
        uint8_t digit = (uint8_t)(arg.data[i] - '0');
        if (digit > 9 || value > (UINT64_MAX - digit) / 10)
            return UINT64_MAX;
        value = value * 10 + digit;
    }
    return value;
}

/* Divides one step of SCAN. After a split, the pieces so far are discarded and the step starts
 * over. A cursor below scan_base restarts the whole scan. A cursor that is too large is passed
 * unchanged to the machine, which ends the scan or refuses the cursor. */
static int
divide_scan(struct kv_scatter_gather *scatter)
{
    const uint64_t span = KEYSPACE_HASH_MAX + 1;
    uint64_t cursor = parse_cursor(scatter->argv[1]);
    struct kv_arg *own = mem_try_alloc(scatter->argc * sizeof(*own));
    char text[24];
    if (!own)
        return -SKEIN_ENOMEM;
    for (size_t i = 0; i < scatter->count; i++)
        scatter->calls[i].call.status = -SKEIN_EMOVED;
    scatter->scan_base = (layout_of(scatter)->group_count - 1) * span;
    uint64_t hash = cursor > scatter->scan_base ? cursor - scatter->scan_base : 0;
    memcpy(own, scatter->argv, scatter->argc * sizeof(*own));
    if (hash < span)
        own[1] = (struct kv_arg){(const uint8_t *)text,
                                 (size_t)snprintf(text, sizeof(text), "%" PRIu64, hash)};
    divide_slots(scatter, KV_SLOTS_ALL, own);
    mem_free(own);
    return 0;
}

/* Adds the missing pieces, including replacements for the calls from @begun on that met a split. */
static int
divide(struct kv_scatter_gather *scatter, size_t begun)
{
    size_t count = scatter->count;
    if (scatter->command->scatter == KV_SCATTER_WALK)
        return divide_scan(scatter);
    if (scatter->call_of)
        return divide_keys(scatter);
    if (count == 0)
        divide_slots(scatter, KV_SLOTS_ALL, scatter->argv);
    for (size_t i = begun; i < count; i++)
        if (!kv_scatter_counts(&scatter->calls[i]))
            divide_slots(scatter, scatter->calls[i].slots, scatter->argv);
    return 0;
}

int
kv_scatter_divide(struct kv_scatter_gather *scatter)
{
    if (scatter->command->first_key) {
        scatter->call_of = mem_try_alloc(scatter->argc * sizeof(*scatter->call_of));
        if (!scatter->call_of)
            return -SKEIN_ENOMEM;
        memset(scatter->call_of, 0, scatter->argc * sizeof(*scatter->call_of));
    }
    return divide(scatter, 0);
}

void
kv_scatter_deinit(struct kv_scatter_gather *scatter)
{
    for (size_t i = 0; i < scatter->count; i++) {
        bytes_unref(&scatter->calls[i].call.command);
        bytes_unref(&scatter->calls[i].call.reply);
    }
    mem_free(scatter->calls);
    mem_free(scatter->call_of);
}

/* The first failure among the pieces, or 0. */
static int
outcome(const struct kv_scatter_gather *scatter)
{
    for (size_t i = 0; i < scatter->count; i++)
        if (kv_scatter_counts(&scatter->calls[i]) && scatter->calls[i].call.status != 0)
            return scatter->calls[i].call.status;
    return 0;
}

/* Turns the failed pieces into gaps, unless all have failed. */
static void
leave_gaps(struct kv_scatter_gather *scatter, struct kv_scan_gaps *gaps)
{
    bool has_answer = false;
    for (size_t i = 0; i < scatter->count; i++)
        has_answer |= scatter->calls[i].call.status == 0;
    for (size_t i = 0; has_answer && i < scatter->count; i++) {
        struct kv_call *call = &scatter->calls[i];
        if (call->call.status == 0 || !kv_scatter_counts(call))
            continue;
        mem_grow(&gaps->partitions, &gaps->capacity, gaps->count, sizeof(*gaps->partitions));
        gaps->partitions[gaps->count++] = call->part.id;
        call->call.status = -SKEIN_EMOVED;
    }
}

static int
submit(struct kv_scatter_gather *scatter, uint64_t deadline_ns)
{
    bool moved = true;
    int rc = 0;
    for (size_t begun = 0; moved && rc == 0;) {
        size_t count = scatter->count;
        rc = count == 0 ? kv_scatter_divide(scatter) : divide(scatter, begun);
        begun = count;
        moved = false;
        if (scatter->count > begun)
            kv_submit_all(scatter->conn->server, scatter->calls + begun,
                          (uint32_t)(scatter->count - begun), deadline_ns);
        for (size_t i = begun; i < scatter->count; i++)
            moved |= !kv_scatter_counts(&scatter->calls[i]);
    }
    if (rc == 0 && gaps_of(scatter))
        leave_gaps(scatter, gaps_of(scatter));
    return rc < 0 ? rc : outcome(scatter);
}

bool
kv_scatter_is_refused(const struct kv_limits *limits, const struct kv_command *command,
                      const struct kv_arg *argv, uint32_t argc)
{
    if (command->key_step != 2)
        return false;
    for (uint32_t i = 1; i + 1 < argc; i += 2)
        if (argv[i].count > limits->key_bytes_max || argv[i + 1].count > limits->value_bytes_max)
            return true;
    return argc % 2 == 0;
}

static void
read_in_pieces(struct kv_scatter_gather *scatter)
{
    struct kv_conn *conn = scatter->conn;
    struct kv_server *server = conn->server;
    uint64_t begun_ns = skein_now_ns(), timeout_ns = server->options.command_timeout_ns;
    skein_assert(scatter->command->kind == KV_READ);
    if (gaps_of(scatter))
        timeout_ns = amount_min(timeout_ns, GAP_TIMEOUT_NS);
    int rc = kv_server_is_congested(server) ? -SKEIN_EBUSY : 0;
    if (rc == 0) {
        struct kv_measure measure;
        kv_measure_begin(&measure, begun_ns);
        server->clients.waiting_count++;
        rc = submit(scatter, begun_ns + timeout_ns);
        server->clients.waiting_count--;
        kv_measure_end_command(&measure, conn, scatter->argv, scatter->argc);
    }
    kv_server_metrics_batch(server, false, skein_now_ns() - begun_ns);
    server->stats.batches += scatter->count;
    server->stats.failed_batches += rc < 0 ? scatter->count : 0;
    if (rc == 0)
        kv_scatter_reply(scatter, conn_buffer_out(conn));
    else
        kv_conn_error(conn_buffer_out(conn), rc, true, timeout_ns);
}

/* Clients that want redirections get no transaction: they receive CROSSSLOT, and add up the
 * nodes' answers themselves for commands about all keys. */
static bool
wants_transaction(const struct kv_conn *conn, const struct kv_command *command,
                  const struct kv_arg *argv, uint32_t argc)
{
    if (command->scatter == KV_SCATTER_WALK)
        return false;
    if (command->scatter == KV_SCATTER_REFUSED)
        return !conn->redirect.is_wanted ||
               kv_layout_find(conn->server->layout, kv_route(command, argv, argc));
    return command->kind == KV_WRITE || command->first_key || !kv_conn_sees_own_keys(conn);
}

/* Runs the command as a transaction. Returns false, without a reply, if the cluster does not
 * support transactions yet. */
static bool
transact(struct kv_conn *conn, const struct kv_command *command, const struct kv_arg *argv,
         uint32_t argc)
{
    struct kv_server *server = conn->server;
    struct wire_writer out = {0};
    struct bytes reply = {0};
    bool writes = command->kind == KV_WRITE, is_guarded = kv_conn_needs_guard(conn, KV_SLOTS_ALL);
    struct kv_slots slots = kv_route(command, argv, argc);
    kv_batch_begin(&out, &server->options.limits);
    if (is_guarded) {
        kv_conn_guard(conn, &out, KV_SLOTS_ALL, KV_GUARD_LOOK);
        slots = kv_slots_join(slots, kv_conn_watched_slots(conn));
    }
    if (writes)
        kv_tracking_tag(conn, &out);
    struct kv_context context = kv_conn_context(conn);
    context.is_traced = kv_monitor_traces(conn, command);
    kv_conn_batch_add(conn, &out, &context, command, argv, argc);
    struct bytes batch = spare_take(&out);
    wire_writer_deinit(&out);
    int rc = kv_server_is_congested(server) ? -SKEIN_EBUSY
                                            : kv_conn_submit(conn, slots, writes, batch, &reply);
    bytes_unref(&batch);
    if (rc == -SKEIN_EMOVED)
        return false;
    server->stats.batches++;
    server->stats.failed_batches += rc < 0;
    if (rc == 0 && context.is_traced)
        kv_monitor_unwrap(conn, &reply);
    if (rc == 0 && is_guarded)
        kv_conn_take_guard(conn, &reply);
    if (rc == 0)
        conn_buffer_reply(conn, reply);
    else
        kv_conn_fail(conn, rc, !writes);
    return true;
}

void
kv_conn_scatter(struct kv_conn *conn, const struct kv_command *command, const struct kv_arg *argv,
                uint32_t argc)
{
    struct kv_scatter_gather scatter = {conn, command, argv, argc, kv_conn_context(conn)};
    if (wants_transaction(conn, command, argv, argc) &&
        (command->script || kv_server_transacts(conn->server)) &&
        transact(conn, command, argv, argc))
        return;
    if (command->scatter == KV_SCATTER_REFUSED || (conn->watch && command->first_key)) {
        kv_reply_error(conn_buffer_out(conn), kv_conn_crossslot(conn));
    } else if (command->kind == KV_READ) {
        read_in_pieces(&scatter);
        kv_scatter_deinit(&scatter);
    } else if (!kv_conn_refuse_without(conn, KV_FEATURE_TXN_TIME) &&
               !transact(conn, command, argv, argc)) {
        /* A write in pieces could be applied partially, so it is refused without transactions. */
        kv_reply_error(conn_buffer_out(conn), KV_REPLY_NOTYET);
    }
}
