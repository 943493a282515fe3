/* SPDX-License-Identifier: Apache-2.0 */
#include "node/machine.h"

#include <stdio.h>
#include <string.h>

#include "cluster/partition/node.h"
#include "cluster/admin/schema.h"
#include "node/versions.h"
#include "obs/log.h"
#include "replica/api/activity.h"
#include "replica/api/table_machine.h"
#include "replica/edition.h"
#include "replica/replica.h"

#define MAGIC "SKEINND1"
#define MAGIC_WITH_KEY_NAMES "SKEINND2"
#define MAGIC_BYTES 8u
/* The log edition from which every member reads the second kind of head. */
#define KEY_NAMES_EDITION REPLICA_EDITION_TRIALS
/* A part is itself made of parts only if its partition has had no checkpoint since a restore. */
#define DEPTH_MAX 4u

static bool
is_name(const char *name, size_t count)
{
    static const char allowed[] =
        "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789-_.";
    return count > 0 && count <= NODE_NAME_BYTES_MAX && strspn(name, allowed) == count;
}

/* ---- the head of a snapshot ---- */

static int
put_head(struct replica_sink *sink, const char *name, uint32_t part_count,
         uint32_t missing_slot_count, const struct wire_writer *key_names)
{
    struct wire_writer head = {0};
    wire_put_raw(&head, key_names->count > 0 ? MAGIC_WITH_KEY_NAMES : MAGIC, MAGIC_BYTES);
    wire_put_u8(&head, (uint8_t)strlen(name));
    wire_put_raw(&head, name, strlen(name));
    /* Earlier releases read both as one count of parts, and so refuse a partial backup. */
    skein_assert(part_count <= UINT16_MAX && missing_slot_count <= UINT16_MAX);
    wire_put_u32(&head, part_count | missing_slot_count << 16);
    if (key_names->count > 0) {
        wire_put_u32(&head, (uint32_t)key_names->count);
        wire_put_raw(&head, key_names->data, key_names->count);
    }
    int rc = sink->write(sink, head.data, head.count);
    wire_writer_deinit(&head);
    return rc;
}

int
node_snapshot_put_head(struct replica_sink *sink, const char *name, uint32_t part_count,
                       uint32_t missing_slot_count)
{
    return put_head(sink, name, part_count, missing_slot_count, &(struct wire_writer){0});
}

static int
get_key_names(struct replica_source *source, struct wire_writer *out)
{
    uint8_t length[4];
    int rc = source->read(source, length, sizeof length);
    if (rc < 0)
        return rc;
    const size_t count = wire_load(length, sizeof length);
    if (count == 0 || count > NODE_DESCRIPTION_BYTES_MAX)
        return -SKEIN_EFORMAT;
    uint8_t *lines = mem_alloc(count);
    rc = source->read(source, lines, count);
    if (rc >= 0 && out && (out->count == 0 || !memmem(out->data, out->count, lines, count)))
        wire_put_raw(out, lines, count);
    mem_free(lines);
    return rc < 0 ? rc : 0;
}

int
node_snapshot_get_head(struct replica_source *source, char out_name[NODE_NAME_BYTES_MAX + 1],
                       uint32_t *out_part_count, uint32_t *out_missing_slot_count,
                       struct wire_writer *key_names)
{
    uint8_t head[MAGIC_BYTES + 1], parts[4];
    int rc = source->read(source, head, sizeof head);
    if (rc < 0)
        return rc;
    size_t count = head[MAGIC_BYTES];
    bool has_key_names = memcmp(head, MAGIC_WITH_KEY_NAMES, MAGIC_BYTES) == 0;
    if ((!has_key_names && memcmp(head, MAGIC, MAGIC_BYTES) != 0) || count > NODE_NAME_BYTES_MAX)
        return -SKEIN_EFORMAT;
    if ((rc = source->read(source, out_name, count)) < 0 ||
        (rc = source->read(source, parts, sizeof parts)) < 0)
        return rc;
    out_name[count] = '\0';
    *out_part_count = (uint32_t)wire_load(parts, 2);
    if (out_missing_slot_count)
        *out_missing_slot_count = (uint32_t)wire_load(parts + 2, 2);
    if (!is_name(out_name, count))
        return -SKEIN_EFORMAT;
    return has_key_names ? get_key_names(source, key_names) : 0;
}

/* ---- saving ---- */

/* The user's machine captures its state before its first byte, and writing may suspend, so the head
 * waits for that byte. */
struct saving {
    struct replica_sink base, *out;
    const char *name; /* NULL once the head is written */
    struct wire_writer key_names;
};

static int
write_after_head(struct replica_sink *sink, const void *data, size_t count)
{
    struct saving *saving = BASE_CONTAINER_OF(sink, struct saving, base);
    int rc = saving->name ? put_head(saving->out, saving->name, 0, 0, &saving->key_names) : 0;
    saving->name = NULL;
    return rc < 0 || count == 0 ? rc : saving->out->write(saving->out, data, count);
}

static int
instance_save(void *arg, struct replica_sink *sink)
{
    struct adapted *instance = arg;
    const struct node_machine *machine = instance->adapter->owner;
    struct saving saving = {
        {write_after_head, .is_backup = sink->is_backup, .has_reader = sink->has_reader},
        sink,
        machine->name + strlen(NODE_MACHINE_PREFIX)};
    const char *schema = instance->adapter->extras.schema;
    if (schema &&
        (!instance->replica || replica_edition(instance->replica).log >= KEY_NAMES_EDITION))
        schema_put_key_names(bytes_borrow(schema, strlen(schema)), &saving.key_names);
    int rc = adapter_save(instance, &saving.base);
    if (rc >= 0)
        rc = write_after_head(&saving.base, NULL, 0);
    wire_writer_deinit(&saving.key_names);
    return rc;
}

/* ---- loading ---- */

/* A source that ends where one part does. */
struct part {
    struct replica_source base, *in;
    uint64_t left;
};

static int
read_part(struct replica_source *source, void *data, size_t count)
{
    struct part *part = BASE_CONTAINER_OF(source, struct part, base);
    if (count > part->left)
        return part->left == 0 ? -SKEIN_EEOF : -SKEIN_ECORRUPT;
    part->left -= count;
    return count ? part->in->read(part->in, data, count) : 0;
}

/* The first of the user's snapshots replaces the state, and the others are merged into it. */
static int
load_one(struct adapted *instance, struct replica_source *source, bool *has_state)
{
    const struct node_machine *machine = instance->adapter->owner;
    bool merges = *has_state;
    *has_state = true;
    if (!merges)
        return adapter_load_with(instance, instance->adapter->user.snapshot_load, source);
    if (!machine->merge) {
        obs_log(OBS_ERROR, "serve", "the restored backup has several partitions", "fix=\"%s\"",
                "run a program that sets drop and merge in skein_node_options");
        return -SKEIN_EFORMAT;
    }
    return adapter_load_with(instance, machine->merge, source);
}

static int
load_head(const struct adapted *instance, struct replica_source *source, uint32_t *out_part_count)
{
    const char *schema = instance->adapter->extras.schema;
    char name[NODE_NAME_BYTES_MAX + 1], why[SKEIN_WHY_BYTES_MAX];
    struct wire_writer names = {0};
    int rc = node_snapshot_get_head(source, name, out_part_count, NULL, &names);
    if (rc == 0 && schema &&
        !schema_reads_keys(bytes_borrow(schema, strlen(schema)),
                           bytes_borrow(names.data, names.count), why)) {
        obs_log(OBS_ERROR, "service", "the state has keys that this program would misread",
                "fix=\"%s\"", why);
        rc = -SKEIN_EFORMAT;
    }
    wire_writer_deinit(&names);
    return rc;
}

static int
load(struct adapted *instance, struct replica_source *source, unsigned depth, bool *has_state)
{
    uint32_t part_count = 0;
    int rc = depth < DEPTH_MAX ? load_head(instance, source, &part_count) : -SKEIN_EFORMAT;
    if (rc < 0 || part_count == 0)
        return rc < 0 ? rc : load_one(instance, source, has_state);
    for (uint32_t i = 0; i < part_count && rc == 0; i++) {
        uint8_t bytes[8];
        if ((rc = source->read(source, bytes, sizeof bytes)) < 0)
            break;
        struct part part = {{read_part}, source, wire_load(bytes, sizeof bytes)};
        rc = load(instance, &part.base, depth + 1, has_state);
        if (rc == 0 && part.left > 0)
            rc = -SKEIN_ECORRUPT;
    }
    return rc;
}

static int
read_damage(struct replica_source *source, void *data, size_t count)
{
    return -SKEIN_ECORRUPT;
}

/* A disk, a backup or a peer may be of any version, and a row under another key would seem absent.
 */
static int
check_tables(const struct adapted *instance)
{
    const struct skein_machine_extras *extras = &instance->adapter->extras;
    if (!extras->schema)
        return 0;
    return schema_check_tables(bytes_borrow(extras->schema, strlen(extras->schema)), instance->user,
                               extras->adoption != NULL);
}

/* A table on disk is not loaded. Its storage errors are left to the callers that repair them. */
static int
instance_open(void **out_instance, const char *dir, void *config)
{
    const struct adapter *adapter = config;
    int rc = ((const struct node_machine *)adapter->owner)->open(out_instance, dir, config);
    if (rc < 0 || check_tables(*out_instance) != -SKEIN_EFORMAT)
        return rc;
    adapter->ops.close(*out_instance);
    *out_instance = NULL;
    return skein_machine_fail(-SKEIN_EFORMAT, "this program would misread the table; see the log");
}

static int
instance_load(void *arg, struct replica_source *source)
{
    struct adapted *instance = arg;
    int rc = load(instance, source, 0, &(bool){false});
    if (rc == 0)
        rc = check_tables(instance);
    if (rc < 0) /* a load that fails is how a machine is emptied */
        (void)!adapter_load_with(instance, instance->adapter->user.snapshot_load,
                                 &(struct replica_source){read_damage});
    return rc;
}

/* ---- the machine ---- */

uint64_t
node_machine_count_bytes(struct replica *replica)
{
    const struct adapted *instance = replica_machine(replica);
    const struct node_machine *machine = instance->adapter->owner;
    if (!machine->count_bytes || !replica_machine_is_whole(replica))
        return 0;
    return machine->count_bytes(instance->user);
}

int
node_machine_check(const struct skein_node_options *options,
                   const struct skein_machine_extras *extras, char out_why[512])
{
    const struct skein_machine_ops *ops = options->machine;
    const char *why = adapter_objection(ops, extras);
    if (why) {
        snprintf(out_why, 512, "options.machine: %s", why);
        return -SKEIN_EINVALID;
    }
    bool has_routing_key = adapter_extras(extras).routing_key != NULL;
    if (!ops->name || !is_name(ops->name, strlen(ops->name)))
        why = "the machine needs a name of 1 to 32 letters, digits, \"-\", \"_\" and \".\"";
    else if (!options->drop != !options->merge)
        why = "partitions need both options.drop and options.merge; give both or neither";
    else if (has_routing_key && (options->drop || !options->key_of))
        why = "a routing_key needs options.key_of, and replaces options.drop and options.merge";
    else if (options->drop && adapter_extras(extras).outbox_edition)
        why = "messages follow their keys only with a routing_key; give that in place of "
              "options.drop and options.merge";
    else if (!has_routing_key || options->transaction_edition)
        why = partition_api_transaction_objection(options->key_of != NULL,
                                                  options->transaction_edition, ops);
    if (why)
        snprintf(out_why, 512, "%s", why);
    return why ? -SKEIN_EINVALID : 0;
}

void
node_machine_init(struct node_machine *machine, const struct skein_node_options *options,
                  const struct skein_machine_extras *extras)
{
    const struct skein_partitions_options wrapped = {
        .replica = {.machine = options->machine, .machine_config = options->machine_config},
        .drop = options->drop,
        .key_of = options->key_of,
        .transaction_edition = options->transaction_edition};
    *machine = (struct node_machine){.merge = options->merge, .count_bytes = options->count_bytes};
    snprintf(machine->name, sizeof machine->name, NODE_MACHINE_PREFIX "%s", options->machine->name);
    machine->partitions = partition_api_create(&wrapped, extras, &machine->adapter);
    machine->can_partition = options->drop || machine->adapter->extras.routing_key;
    if (machine->adapter->extras.routing_key)
        machine->merge = table_machine_merge;
    if (machine->adapter->is_table && !machine->count_bytes)
        machine->count_bytes = table_machine_count_bytes;
    if (machine->adapter->extras.schema)
        machine->adapter->activity = activity_open();
    machine->adapter->owner = machine;
    machine->adapter->ops.name = machine->name;
    machine->open = machine->adapter->ops.open;
    machine->adapter->ops.open = instance_open;
    machine->adapter->ops.snapshot_save = instance_save;
    machine->adapter->ops.snapshot_load = instance_load;
}

void
node_machine_deinit(struct node_machine *machine)
{
    activity_close(machine->adapter->activity);
    partition_api_free(machine->partitions);
}
