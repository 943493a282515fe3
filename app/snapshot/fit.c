/* SPDX-License-Identifier: Apache-2.0 */
/* skein snapshot load finds out before its first write whether every key fits the cluster. */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "app/snapshot/rdb.h"
#include "base/escape.h"
#include "kv/backup/commands.h"
#include "kv/machine/types/tree.h"
#include "skein/error.h"
#include "skein/fiber.h"
#include "skein/shard.h"

/* What a batch adds to a command, and to each of its arguments. */
#define BATCH_FRAME_BYTES 21u
#define ARGUMENT_FRAME_BYTES 4u
/* The least that a table in memory spends on a row beside its bytes. */
#define ROW_BYTES_MIN 24u
#define SHOWN_BYTES_MAX 60u

/* The lowest of any node that answers. */
struct room {
    uint64_t key_bytes, value_bytes, command_bytes, memory_bytes;
};

struct fitting {
    struct kv_import_visitor visitor;
    struct kv_command_sink sink;
    const struct snapshot_load *load;
    struct room room;
    uint64_t memory_bytes;                  /* of the keys so far */
    uint64_t argument_bytes, command_bytes; /* the longest for the current key */
    struct wire_writer name;
    uint64_t db_mask; /* of the keys so far */
    char why[512];
};

static void
lower(uint64_t *limit, uint64_t reported)
{
    if (reported > 0 && reported < *limit)
        *limit = reported;
}

static void
take_limits(struct room *room, struct bytes info)
{
    char policy[32];
    lower(&room->key_bytes, nodes_number(info, "key_bytes_max"));
    lower(&room->value_bytes, nodes_number(info, "value_bytes_max"));
    lower(&room->command_bytes, nodes_number(info, "command_bytes_max"));
    /* An earlier release reports none of these, and a partitioned node holds only some keys. */
    if (!nodes_number(info, "key_bytes_max") || nodes_number(info, "keys_on_disk") ||
        nodes_number(info, "partition_epoch") ||
        strcmp(nodes_text(info, "maxmemory_policy", policy, sizeof policy), "noeviction") != 0)
        return;
    lower(&room->memory_bytes, nodes_number(info, "maxmemory"));
}

/* A node that does not answer is reported by the load itself. */
static struct room
ask_nodes(const struct snapshot_load *load)
{
    static const char *const argv[] = {"INFO", "memory", "skein"};
    struct room room = {UINT64_MAX, UINT64_MAX, UINT64_MAX, UINT64_MAX};
    for (uint32_t i = 0; i < load->nodes->count && !nodes_denied(); i++) {
        struct kv_reply reply;
        if (nodes_call(&load->nodes->list[i], BASE_COUNT_OF(argv), argv, &reply,
                       skein_deadline_in(load->timeout_ns / load->nodes->count)) < 0)
            continue;
        if (reply.type == KV_REPLY_BULK)
            take_limits(&room, reply.text);
        kv_reply_deinit(&reply);
    }
    return room;
}

static bool
measure(struct kv_command_sink *sink, const struct kv_arg *argv, uint32_t argc)
{
    struct fitting *fitting = BASE_CONTAINER_OF(sink, struct fitting, sink);
    uint64_t bytes = BATCH_FRAME_BYTES;
    for (uint32_t i = 0; i < argc; i++) {
        bytes += ARGUMENT_FRAME_BYTES + argv[i].count;
        if (i >= 2 && argv[i].count > fitting->argument_bytes)
            fitting->argument_bytes = argv[i].count;
    }
    if (bytes > fitting->command_bytes)
        fitting->command_bytes = bytes;
    snapshot_yield();
    return true;
}

/* Sets command_bytes, and returns the length of the string or of the longest element. */
static uint64_t
measure_key(struct fitting *fitting, struct keyspace *keys, struct kv_arg key)
{
    struct keyspace_entry entry = {0};
    fitting->argument_bytes = fitting->command_bytes = 0;
    bool is_small = kv_commands_of_small(keys, key, &fitting->sink);
    /* The argument of RESTORE holds all elements, so a long one proves nothing. */
    if (!is_small || fitting->argument_bytes > fitting->room.value_bytes) {
        uint64_t command_bytes = fitting->command_bytes;
        fitting->argument_bytes = 0;
        kv_commands_of_large(keys, key, &fitting->sink);
        fitting->command_bytes = is_small ? command_bytes : fitting->command_bytes;
    }
    (void)kv_keyspace_get(keys, key, &entry);
    uint64_t bytes = entry.type == KV_STRING ? entry.value_bytes : fitting->argument_bytes;
    kv_keyspace_entry_deinit(&entry);
    return bytes;
}

/* It errs on the low side. */
static uint64_t
memory_of(struct keyspace *keys, struct kv_arg key)
{
    struct keyspace_entry entry = {0};
    struct kv_object object;
    (void)kv_keyspace_get(keys, key, &entry);
    uint64_t bytes = key.count + entry.value_bytes + ROW_BYTES_MIN;
    if (entry.type != KV_STRING && kv_object_open(&object, keys, key, entry.type)) {
        bytes += kv_object_bytes(&object);
        kv_object_close(&object);
    }
    kv_keyspace_entry_deinit(&entry);
    return bytes;
}

static bool
refuse(struct fitting *fitting, const struct keyspace *keys, struct kv_arg key, const char *problem,
       uint64_t bytes, const char *flag, uint64_t limit)
{
    char name[SHOWN_BYTES_MAX + sizeof("\\xNN...") - 1];
    snprintf(fitting->why, sizeof fitting->why,
             "the key \"%s\" in database %u %s %" PRIu64 " bytes, and the cluster allows %" PRIu64
             "; raise %s of skein serve on every node; nothing was loaded",
             escape_name(key.data, key.count, name, sizeof name), keys->db, problem, bytes, limit,
             flag);
    return false;
}

static bool
check_key(struct kv_import_visitor *visitor, struct keyspace *keys, struct kv_arg key,
          size_t offset)
{
    struct fitting *fitting = BASE_CONTAINER_OF(visitor, struct fitting, visitor);
    const struct room *room = &fitting->room;
    if (!snapshot_selects(fitting->load, keys->db, key))
        return !skein_cancelled();
    fitting->db_mask |= UINT64_C(1) << keys->db;
    if (fitting->load->has_target_db && fitting->db_mask != UINT64_C(1) << keys->db) {
        snprintf(fitting->why, sizeof fitting->why,
                 "the keys are in several databases, and could overwrite each other in the "
                 "database of --to-db; choose one source database with --db; nothing was loaded");
        return false;
    }
    const struct kv_arg name = snapshot_name_of(fitting->load, key, &fitting->name);
    fitting->sink.name = &name;
    uint64_t value_bytes = measure_key(fitting, keys, key);
    fitting->sink.name = NULL;
    fitting->memory_bytes += memory_of(keys, key);
    if (name.count > room->key_bytes)
        return refuse(fitting, keys, name, "has a name of", name.count, "--key-bytes-max",
                      room->key_bytes);
    if (value_bytes > room->value_bytes)
        return refuse(fitting, keys, key, "has a value of", value_bytes, "--value-bytes-max",
                      room->value_bytes);
    if (fitting->command_bytes > room->command_bytes)
        return refuse(fitting, keys, key, "needs a command of", fitting->command_bytes,
                      "--command-bytes-max", room->command_bytes);
    if (fitting->memory_bytes > room->memory_bytes)
        return refuse(fitting, keys, key, "brings the data to", fitting->memory_bytes,
                      "--maxmemory", room->memory_bytes);
    return !skein_cancelled();
}

int
snapshot_check_fit(const struct snapshot_load *load, char out_why[512])
{
    struct fitting fitting = {
        .visitor = {check_key, .yield = snapshot_yield, .skipper = snapshot_quiet_skipper(load)},
        .sink = {measure},
        .load = load,
        .room = ask_nodes(load)};
    struct kv_import import = {0};
    int rc = snapshot_scan(load, &fitting.visitor, &import, out_why);
    kv_import_close(&import);
    wire_writer_deinit(&fitting.name);
    if (!fitting.why[0])
        return rc;
    memcpy(out_why, fitting.why, sizeof fitting.why);
    return -SKEIN_ETOOBIG;
}
