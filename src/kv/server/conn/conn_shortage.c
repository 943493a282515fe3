/* SPDX-License-Identifier: Apache-2.0 */
/* Which writes are refused when memory or disk space is short (kv/server/shortage.h). */
#include <string.h>

#include "kv/server/conn.h"
#include "kv/server/conn/evict.h"
#include "kv/server/conn/migrate.h"
#include "kv/server/shortage.h"

/* What the log and the table add to a command. */
#define OVERHEAD_BYTES 128u
/* Assumed for a result of unknown size. More would make every such command measure the room. */
#define AMPLIFIED_BYTES (UINT64_C(16) << 20)

/* A script may write anything. */
static bool
may_grow(const struct kv_command *command)
{
    return strstr(command->flags, "denyoom") || strncmp(command->name, "eval", 4) == 0 ||
           strcmp(command->name, "fcall") == 0;
}

/* A few bytes of some commands can make a value of up to @bytes_max. Returns how large. */
static uint64_t
amplified_bytes(const char *name, const struct kv_arg *argv, uint64_t bytes_max)
{
    int64_t offset;
    if (strncmp(name, "set", 3) == 0) {
        bool is_bit = strcmp(name + 3, "bit") == 0;
        if ((!is_bit && strcmp(name + 3, "range") != 0) ||
            !kv_resp_integer(argv[2].data, argv[2].count, &offset) || offset < 0)
            return 0;
        uint64_t bytes = (uint64_t)offset / (is_bit ? 8 : 1);
        return bytes < bytes_max ? bytes : bytes_max;
    }
    bool amplifies = strncmp(name, "bit", 3) == 0 || strcmp(name, "copy") == 0 ||
                     strcmp(name, "sort") == 0 || strstr(name, "store");
    return !amplifies ? 0 : bytes_max < AMPLIFIED_BYTES ? bytes_max : AMPLIFIED_BYTES;
}

bool
kv_conn_has_room(struct kv_conn *conn, const struct kv_command *command, const struct kv_arg *argv,
                 uint32_t argc)
{
    struct kv_shortage *shortage = conn->server->options.shortage;
    if ((!shortage && !conn->migration.current) || command->kind != KV_WRITE)
        return true;
    uint64_t *allowance_bytes = conn->migration.current ? &conn->migration.current->allowance_bytes
                                                        : &shortage->allowance_bytes;
    uint64_t bytes = OVERHEAD_BYTES;
    for (uint32_t i = 1; i < argc; i++)
        bytes += argv[i].count + 16;
    if (strlen(command->name) > 3) /* SET and DEL need no look */
        bytes += amplified_bytes(command->name, argv, conn->server->options.limits.value_bytes_max);
    if (bytes > *allowance_bytes)
        return !may_grow(command);
    *allowance_bytes -= bytes;
    return true;
}

bool
kv_conn_refuse_growth(struct kv_conn *conn)
{
    struct kv_shortage *shortage = conn->server->options.shortage;
    shortage->measure(shortage);
    kv_server_evict(conn->server);
    uint8_t lack = shortage->own ? shortage->own : shortage->peers;
    if (!lack) {
        /* This write was not counted. Without an allowance the next one measures again. */
        shortage->allowance_bytes /= 2;
        return false;
    }
    struct wire_writer *out = conn_buffer_out(conn);
    /* Client libraries recognize the first sentence. */
    const char *text = lack & KV_SHORT_OF_MEMORY
                           ? "OOM command not allowed when used memory > 'maxmemory'."
                           : "NOSPACE command not allowed when the disk is nearly full; delete "
                             "keys or free disk space.";
    if (shortage->has_lost_files)
        kv_reply_error(out, "NOSPACE this node's data directory was deleted; unless other nodes "
                            "have the data, save a backup before you stop it.");
    else if (shortage->own)
        kv_reply_error(out, text);
    else
        kv_reply_errorf(out, "%s Node %u has reached its limit.", text, shortage->peer_node);
    shortage->refused_total++;
    if (conn->multi.open)
        kv_conn_multi_spoil(conn);
    return true;
}
