/* SPDX-License-Identifier: Apache-2.0 */
#include "app/backup/history/writes.h"

#include "base/hash/crc32c.h"
#include "kv/machine/exec.h"
#include "kv/machine/machine.h"
#include "kv/machine/txn_commands.h"
#include "kv/machine/unit.h"
#include "replica/driver/offline.h"
#include "replica/wire/entry.h"

#define EFFECTS_ARGC 4u

/* Where the commands of a batch come from. */
struct origin {
    struct write write;
    bool is_whole; /* the commands share one id, because they are one unit */
    uint64_t salt;
    uint32_t position; /* of the next command, counted through all pieces of a transaction */
    bool is_transaction;
    const struct kv_command *executed; /* the command whose result they are; may be NULL */
};

static bool
is_named(const struct kv_command *command, const char *name)
{
    return strcmp(command->name, name) == 0;
}

/* Describes an internal command in @write. Returns false if the command is not listed, as with the
 * pruning of keys after a split. */
static bool
describe_internal(const struct kv_arg *argv, uint32_t argc, struct write *write)
{
    uint8_t kind = argv[0].data[0], op = argc > 2 && argv[1].count ? argv[1].data[0] : UINT8_MAX;
    if (kind == KV_INTERNAL_EVICT && argc > 2) {
        write->row.name = "evict";
        write->keys = (struct kv_key_range){2, argc, 1};
        write->deletes_keys = true;
        return true;
    }
    if (kind != KV_INTERNAL_INSTALL || (op != KV_INSTALL_PUT && op != KV_INSTALL_DELETE))
        return false;
    /* The transaction's coordinator ran the original commands, and the log has only their results,
     * so the write gets a generic name. */
    write->deletes_keys = op == KV_INSTALL_DELETE;
    write->row.name = write->deletes_keys ? "del" : "write";
    write->keys = (struct kv_key_range){2, 3, 1};
    return true;
}

static bool
describe(const struct kv_arg *argv, uint32_t argc, struct write *write)
{
    const struct kv_command *command = kv_data_command_find(argv[0]);
    if (!command || command->kind != KV_WRITE || command->publishes ||
        !kv_command_arity_ok(command, argc))
        return false;
    write->argv = argv;
    if (command->internal)
        return describe_internal(argv, argc, write);
    write->row.name = command->name;
    write->keys = kv_command_has_keys(command) ? kv_command_keys(command, argv, argc)
                                               : (struct kv_key_range){0, 0, 1};
    write->row.flushes = is_named(command, "flushall") || is_named(command, "flushdb");
    write->affects_all_keys = write->row.flushes || is_named(command, "swapdb");
    /* A command that deletes from a string deletes the whole key. For the other types, only a
     * replay shows whether the key is gone. */
    write->deletes_keys = command->uses[0] & KV_KEY_RM ||
                          (command->uses[0] & KV_KEY_DELETE && command->group == KV_GROUP_STRING);
    return true;
}

/* Makes @origin that of the commands which follow the marker of @unit. */
static void
enter_unit(struct origin *origin, const struct kv_unit *unit, uint32_t position)
{
    origin->is_whole = unit->kind != KV_UNIT_PLAIN;
    origin->executed = unit->command;
    origin->write.row.id.position = position;
    origin->write.row.within = kv_unit_spans(unit) ? "transaction" : NULL;
}

static void
scan_batch(struct write_scan *scan, struct origin *origin, /* NOLINT(misc-no-recursion) */
           struct bytes batch, bool is_nested)
{
    struct kv_batch_reader reader;
    uint32_t argc;
    if (kv_batch_open(&reader, batch) < 0)
        return;
    for (uint32_t position = 0;; position++) {
        const uint8_t *begin = reader.in.at;
        if (kv_batch_next(&reader, &scan->argv, &scan->argv_capacity, &argc) < 0)
            return;
        struct kv_unit unit;
        if (origin->is_transaction && kv_unit_read(scan->argv, argc, &unit))
            enter_unit(origin, &unit, origin->position);
        struct origin own = *origin;
        if (!origin->is_whole)
            own.write.row.id.position = origin->position;
        origin->position++;
        if (!own.write.row.within && (reader.context.is_joined || kv_batch_next_continues(&reader)))
            own.write.row.within = "MULTI";
        own.salt += position;
        if (scan->argv[0].count == 1 && scan->argv[0].data[0] == KV_INTERNAL_EFFECTS) {
            own.is_whole = true;
            own.write.row.within = "script";
            own.salt <<= 16;
            if (argc == EFFECTS_ARGC && !is_nested)
                scan_batch(scan, &own, bytes_borrow(scan->argv[3].data, scan->argv[3].count), true);
            continue;
        }
        own.write.row.db = reader.context.db;
        own.write.row.identity =
            own.salt << 32 ^ own.salt ^ crc32c(0, begin, (size_t)(reader.in.at - begin));
        if (!describe(scan->argv, argc, &own.write))
            continue;
        if (own.executed)
            own.write.row.name = own.executed->name;
        scan->visit(scan->arg, &own.write);
    }
}

static void
scan_command(struct write_scan *scan, struct origin *origin, struct bytes command)
{
    if (strcmp(scan->machine, kv_machine_ops.name) == 0) {
        scan_batch(scan, origin, command, false);
        return;
    }
    /* A service's own commands begin with a zero byte. Skip the others, which are the library's
     * (cluster/partition/api/api.c). */
    if (command.count == 0 || command.data[0] != 0)
        return;
    origin->write.row.bytes = command.count - 1;
    origin->write.command = bytes_borrow(command.data + 1, command.count - 1);
    origin->write.keys.step = 1;
    origin->write.row.identity = origin->salt << 32 ^ crc32c(0, command.data, command.count);
    scan->visit(scan->arg, &origin->write);
}

/* ---- transactions ---- */

static struct pending_commands *
find_pending(struct write_scan *scan, struct txn_id id)
{
    for (size_t i = scan->pending_count; i > 0; i--)
        if (memcmp(&scan->pending[i - 1].id, &id, sizeof id) == 0)
            return &scan->pending[i - 1];
    return NULL;
}

static void
drop_pending(struct write_scan *scan, struct pending_commands *pending)
{
    wire_writer_deinit(&pending->commands);
    *pending = scan->pending[--scan->pending_count];
}

static void
scan_request(struct write_scan *scan, struct origin *origin, const struct txn_request *request)
{
    struct pending_commands *pending = find_pending(scan, request->id);
    if (request->op == TXN_LOCK && request->commands.count > 0) {
        if (!pending) {
            mem_grow(&scan->pending, &scan->pending_capacity, scan->pending_count, sizeof *pending);
            pending = &scan->pending[scan->pending_count++];
            *pending = (struct pending_commands){request->id};
        }
        if (request->step > pending->step) /* otherwise it is a repeated LOCK */
            wire_put_raw(&pending->commands, request->commands.data, request->commands.count);
        pending->step = request->step > pending->step ? request->step : pending->step;
    }
    if (pending && request->op == TXN_COMMIT) {
        struct wire_reader in = wire_reader_of(pending->commands.data, pending->commands.count);
        origin->is_whole = origin->is_transaction = true;
        origin->salt = request->id.random;
        origin->write.row.within = "transaction";
        if (request->time_ms > origin->write.row.time_ms)
            origin->write.row.time_ms = request->time_ms;
        while (wire_left(&in) > 0 && !in.failed)
            scan_command(scan, origin, txn_get_list(&in));
    }
    if (pending && (request->op == TXN_COMMIT || request->op == TXN_ABORT))
        drop_pending(scan, pending);
}

/* ---- entries ---- */

static void
scan_entry(struct write_scan *scan, uint64_t index, struct bytes entry)
{
    struct entry_reader reader;
    if (entry_open(&reader, entry) < 0)
        return;
    for (uint32_t ordinal = 0; reader.left > 0; ordinal++) {
        struct origin origin = {
            .write.row = {reader.time_ms, .id = {scan->chain.partition, index, ordinal}},
            .salt = reader.time_ms + ((uint64_t)ordinal << 12)};
        struct txn_request request;
        bool in_session;
        struct bytes command = entry_next(&reader, &in_session);
        if (offline_txn_request(command, in_session, &request))
            scan_request(scan, &origin, &request);
        else
            scan_command(scan, &origin, offline_machine_command(command, in_session));
    }
}

int
write_scan_block(void *arg, const struct history_block *block, struct bytes body)
{
    struct write_scan *scan = arg;
    struct wire_reader in = wire_reader_of(body.data, body.count);
    if (history_chain_compare(&scan->chain, &block->chain) != 0) {
        while (scan->pending_count > 0)
            drop_pending(scan, scan->pending);
        scan->chain = block->chain;
        scan->next_index = 0;
    }
    for (uint64_t index = block->index; index < block->index + block->count; index++) {
        struct bytes entry = history_next_entry(&in);
        if (index < scan->next_index)
            continue;
        scan->next_index = index + 1;
        scan_entry(scan, index, entry);
    }
    return 0;
}

void
write_scan_deinit(struct write_scan *scan)
{
    while (scan->pending_count > 0)
        drop_pending(scan, scan->pending);
    mem_free(scan->pending);
    mem_free(scan->argv);
}
