/* SPDX-License-Identifier: Apache-2.0 */
/* Which writes are refused when memory or disk space is short (kv/server/shortage.h). */
#include <stdio.h>

#include "base/sometimes.h"
#include "kv/command/command.h"
#include "kv/compat/features.h"
#include "kv/machine/exec.h"
#include "kv/server/conn.h"
#include "kv/server/conn/evict.h"
#include "kv/server/conn/migrate.h"
#include "kv/server/shortage.h"

/* What the log and the table add to a command. */
#define OVERHEAD_BYTES 128u
#define COPY_COUNT 4u
/* With the leader's trial, a large write needs up to so many times the room for those copies. */
#define TRIAL_FACTOR 2u
/* Assumed for a result of unknown size. More would make every such command measure the room. */
#define AMPLIFIED_BYTES (UINT64_C(16) << 20)
/* A pipelined command draws at most this part of the allowance for what it might make. */
#define AMPLIFIED_SHARE 16u

/* The end of the last field that a BITFIELD writes. An offset after "#" counts whole fields. */
static uint64_t
bitfield_bytes(const struct kv_arg *argv, uint32_t argc)
{
    uint64_t end = 0;
    for (uint32_t i = 4; i < argc; i++) {
        size_t in_fields = argv[i].count > 0 && argv[i].data[0] == '#';
        int64_t offset;
        if ((!kv_exec_is(argv[i - 2], "set") && !kv_exec_is(argv[i - 2], "incrby")) ||
            !kv_resp_integer(argv[i].data + in_fields, argv[i].count - in_fields, &offset) ||
            offset < 0 || offset > UINT32_MAX)
            continue;
        uint64_t own = (uint64_t)(in_fields ? offset * 8 : offset / 8) + 9;
        end = own > end ? own : end;
    }
    return end;
}

/* How large a value a short command can make, up to @bytes_max. */
static uint64_t
amplified_bytes(const struct kv_command *command, const struct kv_arg *argv, uint32_t argc,
                uint64_t bytes_max)
{
    enum kv_growth growth = command->growth;
    uint64_t bytes = AMPLIFIED_BYTES;
    int64_t offset;
    if (command->special == KV_SPECIAL_BITFIELD) {
        bytes = bitfield_bytes(argv, argc);
    } else if (growth != KV_GROWS_UNKNOWN) {
        if (!kv_resp_integer(argv[2].data, argv[2].count, &offset) || offset < 0)
            return 0;
        bytes = (uint64_t)offset / (growth == KV_GROWS_TO_BIT ? 8 : 1);
    }
    return bytes < bytes_max ? bytes : bytes_max;
}

/* Commands are copied into a batch, a message and a log entry before the leader can judge them, and
 * each may be answered with an error. */
static uint64_t
copies_bytes(uint64_t bytes, uint32_t command_count)
{
    return COPY_COUNT * bytes + (uint64_t)command_count * OVERHEAD_BYTES;
}

bool
kv_conn_is_too_large(const struct kv_conn *conn, const struct kv_write_target *target,
                     uint64_t bytes, uint32_t command_count)
{
    struct kv_room *room = conn->server->options.room;
    return bytes > KV_ROOM_SMALL_BYTES && kv_room_is_limited(room) &&
           copies_bytes(bytes, command_count) > kv_target_room(room, target);
}

static bool
wants_more_room(const struct kv_conn *conn, const struct kv_write_target *target, uint64_t bytes,
                uint32_t command_count)
{
    return bytes > KV_ROOM_SMALL_BYTES &&
           kv_conn_is_too_large(conn, target, TRIAL_FACTOR * bytes, command_count);
}

void
kv_conn_keep_room(struct kv_conn *conn, const struct kv_write_target *target, uint64_t bytes,
                  uint32_t command_count)
{
    uint64_t bytes_min = copies_bytes(bytes, command_count);
    if (!conn->migration.current && wants_more_room(conn, target, bytes, command_count))
        kv_server_keep_room(conn->server, bytes_min, TRIAL_FACTOR * bytes_min);
}

/* A session's command is among the parser's arguments too. */
static uint64_t
request_bytes(const struct kv_conn *conn)
{
    uint64_t bytes = 0;
    for (uint32_t i = 0; i < conn->parser.argc; i++)
        bytes += conn->parser.argv[i].count + sizeof(struct kv_arg);
    return bytes;
}

static __attribute__((noinline)) bool
is_large_for_room(const struct kv_conn *conn, const struct kv_command *command,
                  const struct kv_arg *argv, uint32_t argc)
{
    const struct kv_write_target target = {command, argv, argc};
    if (!kv_room_is_limited(conn->server->options.room))
        return false;
    if (command->kind == KV_WRITE && kv_command_may_grow(command, argv))
        return wants_more_room(conn, &target, request_bytes(conn), 1);
    return kv_conn_is_too_large(conn, &target, request_bytes(conn), 1);
}

/* Only the leader can tell whether a command really makes a large value. Its trial of the batch
 * (kv/machine/cost/trial.h) can enforce the allowance, but a transaction's coordinator does not. */
static bool
may_leave_to_leader(const struct kv_conn *conn, const struct kv_turn *turn)
{
    return turn && turn->edition >= KV_EDITION_DIVIDED && !kv_turn_is_transaction(turn->kind) &&
           !conn->migration.current && kv_room_is_limited(conn->server->options.room);
}

static __attribute__((cold, noinline)) bool
needs_short_node(const struct kv_conn *conn, const struct kv_command *command,
                 const struct kv_arg *argv, uint32_t argc)
{
    if (!command->counts_keys && !kv_command_may_grow(command, argv))
        return false;
    const struct kv_write_target target = {command, argv, argc};
    bool is_short = kv_target_shortage(conn->server, &target).reasons != 0;
    sometimes_if(!is_short, "shortage.other_partition_written");
    return is_short;
}

bool
kv_conn_draw_allowance(struct kv_conn *conn, struct kv_turn *turn, const struct kv_command *command,
                       const struct kv_arg *argv, uint32_t argc)
{
    struct kv_shortage *shortage = conn->server->options.shortage;
    if ((!shortage && !conn->migration.current) || command->kind != KV_WRITE)
        return true;
    if (kv_server_is_short_by_partition(conn->server) &&
        needs_short_node(conn, command, argv, argc))
        return false;
    uint64_t *allowance_bytes = conn->migration.current ? &conn->migration.current->allowance_bytes
                                                        : &shortage->allowance_bytes;
    uint64_t bytes = OVERHEAD_BYTES;
    for (uint32_t i = 1; i < argc; i++)
        bytes += argv[i].count + 16;
    if (command->growth != KV_GROWS_BY_ARGUMENTS) {
        uint64_t more_bytes =
            amplified_bytes(command, argv, argc, conn->server->options.limits.value_bytes_max);
        if (may_leave_to_leader(conn, turn) && (turn->traits & KV_TRAIT_LIMITS_GROWTH ||
                                                more_bytes > *allowance_bytes / AMPLIFIED_SHARE))
            turn->traits |= KV_TRAIT_LIMITS_GROWTH;
        else
            bytes += more_bytes;
    }
    if (bytes > *allowance_bytes)
        return !command->counts_keys && !kv_command_may_grow(command, argv);
    *allowance_bytes -= bytes;
    return true;
}

bool
kv_conn_has_room(struct kv_conn *conn, struct kv_turn *turn, const struct kv_command *command,
                 const struct kv_arg *argv, uint32_t argc)
{
    if (conn->input.capacity > KV_ROOM_SMALL_BYTES / 4 &&
        is_large_for_room(conn, command, argv, argc))
        return false;
    return kv_conn_draw_allowance(conn, turn, command, argv, argc);
}

uint64_t
kv_conn_take_allowance(struct kv_conn *conn)
{
    struct kv_shortage *shortage = conn->server->options.shortage;
    uint64_t bytes = shortage->allowance_bytes;
    shortage->allowance_bytes = 0;
    return bytes;
}

const char *
kv_conn_admit(struct kv_conn *conn, const struct kv_write_target *target)
{
    enum admission admission = kv_server_admit(conn->server, target);
    if (admission == ADMISSION_ADMIT)
        return NULL;
    conn->server->options.shortage->refused_total++;
    if (admission == ADMISSION_WAIT)
        return KV_REPLY_RECLAIMING;
    return kv_conn_lack(conn, target) == KV_LACKS_MEMORY ? KV_REPLY_OOM : KV_REPLY_NOSPACE;
}

/* Only shard 0 can wait or refuse, and a shortage recalls the connections of the others. */
bool
kv_conn_is_short(const struct kv_conn *conn, const struct kv_write_target *target)
{
    return !conn->migration.current && kv_target_shortage(conn->server, target).reasons != 0;
}

enum kv_lack
kv_conn_lack(const struct kv_conn *conn, const struct kv_write_target *target)
{
    return kv_target_lack(conn->server, target);
}

static bool
refuse(struct kv_conn *conn, const char *error)
{
    kv_reply_error(conn_buffer_out(conn), error);
    conn->server->options.shortage->refused_total++;
    if (conn->multi.open)
        kv_conn_multi_spoil(conn);
    return true;
}

bool
kv_conn_refuse_growth(struct kv_conn *conn, const struct kv_write_target *target,
                      bool spares_script)
{
    struct kv_shortage *shortage = conn->server->options.shortage;
    kv_conn_keep_room(conn, target, request_bytes(conn), 1);
    if (kv_server_admit(conn->server, target) == ADMISSION_WAIT)
        return refuse(conn, KV_REPLY_RECLAIMING);
    if (kv_conn_is_too_large(conn, target, request_bytes(conn), 1))
        return refuse(conn, KV_REPLY_NO_ROOM);
    const struct short_node found = kv_target_shortage(conn->server, target);
    if (!found.reasons)
        return false;
    if (spares_script && !shortage->has_lost_files &&
        kv_server_has(conn->server, KV_FEATURE_SCRIPT_SHORTAGE))
        return false;
    const char *text = found.reasons & SHORT_OF_MEMORY ? KV_REPLY_OOM : KV_REPLY_NOSPACE;
    if (shortage->has_lost_files)
        return refuse(conn, "NOSPACE this node's data directory was deleted; unless other nodes "
                            "have the data, save a backup before you stop it.");
    if (found.node == conn->server->options.node)
        return refuse(conn, text);
    char named[256];
    snprintf(named, sizeof(named), "%s Node %u has reached its limit.", text, found.node);
    return refuse(conn, named);
}
