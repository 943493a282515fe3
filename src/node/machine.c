/* SPDX-License-Identifier: Apache-2.0 */
#include "node/machine.h"

#include <stdio.h>
#include <string.h>

#include "base/mem.h"
#include "cluster/partition/node.h"
#include "obs/log.h"
#include "replica/api/api.h"

#define MAGIC "SKEINND1"
#define MAGIC_BYTES 8u
/* A part is itself made of parts only if its partition has had no checkpoint since a restore. */
#define DEPTH_MAX 4u

struct instance {
    const struct node_machine *machine;
    void *inner;
};

static bool
is_name(const char *name, size_t count)
{
    static const char allowed[] =
        "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789-_.";
    return count > 0 && count <= NODE_NAME_BYTES_MAX && strspn(name, allowed) == count;
}

/* ---- the head of a snapshot ---- */

int
node_snapshot_put_head(struct replica_sink *sink, const char *name, uint32_t part_count)
{
    struct wire_writer head = {0};
    wire_put_raw(&head, MAGIC, MAGIC_BYTES);
    wire_put_u8(&head, (uint8_t)strlen(name));
    wire_put_raw(&head, name, strlen(name));
    wire_put_u32(&head, part_count);
    int rc = sink->write(sink, head.data, head.count);
    wire_writer_deinit(&head);
    return rc;
}

int
node_snapshot_get_head(struct replica_source *source, char out_name[NODE_NAME_BYTES_MAX + 1],
                       uint32_t *out_part_count)
{
    uint8_t head[MAGIC_BYTES + 1], parts[4];
    int rc = source->read(source, head, sizeof head);
    if (rc < 0)
        return rc;
    size_t count = head[MAGIC_BYTES];
    if (memcmp(head, MAGIC, MAGIC_BYTES) != 0 || count > NODE_NAME_BYTES_MAX)
        return -SKEIN_EFORMAT;
    if ((rc = source->read(source, out_name, count)) < 0 ||
        (rc = source->read(source, parts, sizeof parts)) < 0)
        return rc;
    out_name[count] = '\0';
    *out_part_count = (uint32_t)wire_load(parts, sizeof parts);
    return is_name(out_name, count) ? 0 : -SKEIN_EFORMAT;
}

/* ---- saving ---- */

/* The user's machine captures its state before its first byte, and writing may suspend, so the head
 * waits for that byte. */
struct saving {
    struct replica_sink base, *out;
    const char *name; /* NULL once the head is written */
};

static int
write_after_head(struct replica_sink *sink, const void *data, size_t count)
{
    struct saving *saving = BASE_CONTAINER_OF(sink, struct saving, base);
    int rc = saving->name ? node_snapshot_put_head(saving->out, saving->name, 0) : 0;
    saving->name = NULL;
    return rc < 0 || count == 0 ? rc : saving->out->write(saving->out, data, count);
}

static int
instance_save(void *arg, struct replica_sink *sink)
{
    const struct instance *instance = arg;
    const struct node_machine *machine = instance->machine;
    struct saving saving = {{write_after_head}, sink, machine->name + strlen(NODE_MACHINE_PREFIX)};
    int rc = machine->inner->snapshot_save(instance->inner, &saving.base);
    return rc < 0 ? rc : write_after_head(&saving.base, NULL, 0);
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
load_one(const struct instance *instance, struct replica_source *source, bool *has_state)
{
    const struct node_machine *machine = instance->machine;
    bool merges = *has_state;
    *has_state = true;
    if (!merges)
        return machine->inner->snapshot_load(instance->inner, source);
    if (!machine->merge) {
        obs_log(OBS_ERROR, "serve", "the restored backup has several partitions", "fix=\"%s\"",
                "run a program that sets drop and merge in skein_node_options");
        return -SKEIN_EFORMAT;
    }
    return api_load_with(machine->merge, partition_api_user_machine(instance->inner), source);
}

static int
load(const struct instance *instance, struct replica_source *source, unsigned depth,
     bool *has_state)
{
    char name[NODE_NAME_BYTES_MAX + 1];
    uint32_t part_count = 0;
    int rc = depth < DEPTH_MAX ? node_snapshot_get_head(source, name, &part_count) : -SKEIN_EFORMAT;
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

static int
instance_load(void *arg, struct replica_source *source)
{
    const struct instance *instance = arg;
    int rc = load(instance, source, 0, &(bool){false});
    if (rc < 0) /* a load that fails is how a machine is emptied */
        (void)instance->machine->inner->snapshot_load(instance->inner,
                                                      &(struct replica_source){read_damage});
    return rc;
}

/* ---- the rest is passed through ---- */

static int
instance_open(void **out_machine, const char *dir, void *config)
{
    const struct node_machine *machine = config;
    struct instance *instance = mem_alloc(sizeof *instance);
    instance->machine = machine;
    int rc = machine->inner->open(&instance->inner, dir, machine->inner_config);
    if (rc < 0)
        mem_free(instance);
    else
        *out_machine = instance;
    return rc;
}

static void
instance_apply(void *arg, const struct replica_command *command, struct wire_writer *reply)
{
    const struct instance *instance = arg;
    instance->machine->inner->apply(instance->inner, command, reply);
}

static void
instance_query(void *arg, const struct replica_command *command, struct wire_writer *reply)
{
    const struct instance *instance = arg;
    instance->machine->inner->query(instance->inner, command, reply);
}

static uint64_t
instance_blocker(void *arg, const struct txn_locks *locks, struct bytes command, bool writes)
{
    const struct instance *instance = arg;
    return instance->machine->inner->blocker(instance->inner, locks, command, writes);
}

static void
instance_close(void *arg)
{
    struct instance *instance = arg;
    instance->machine->inner->close(instance->inner);
    mem_free(instance);
}

uint64_t
node_machine_count_bytes(struct replica *replica)
{
    const struct instance *instance = replica_machine(replica);
    if (!instance->machine->count_bytes || !replica_machine_is_whole(replica))
        return 0;
    return instance->machine->count_bytes(partition_api_user_machine(instance->inner));
}

int
node_machine_check(const struct skein_node_options *options, char out_why[512])
{
    const struct skein_machine_ops *ops = options->machine;
    const char *why = NULL;
    if (!api_machine_is_whole(ops))
        why = "options.machine needs all six callbacks";
    else if (!ops->name || !is_name(ops->name, strlen(ops->name)))
        why = "the machine needs a name of 1 to 32 letters, digits, \"-\", \"_\" and \".\"";
    else if (!options->drop != !options->merge)
        why = "partitions need both options.drop and options.merge; give both or neither";
    else
        why = partition_api_transaction_objection(options->key_of != NULL,
                                                  options->transaction_edition, ops);
    if (why)
        snprintf(out_why, 512, "%s", why);
    return why ? -SKEIN_EINVALID : 0;
}

void
node_machine_init(struct node_machine *machine, const struct skein_node_options *options)
{
    const struct skein_partitions_options wrapped = {
        .replica = {.machine = options->machine, .machine_config = options->machine_config},
        .drop = options->drop,
        .key_of = options->key_of,
        .transaction_edition = options->transaction_edition};
    *machine = (struct node_machine){.ops = {.name = machine->name,
                                             .edition = options->machine->edition,
                                             .open = instance_open,
                                             .apply = instance_apply,
                                             .query = instance_query,
                                             .snapshot_save = instance_save,
                                             .snapshot_load = instance_load,
                                             .close = instance_close,
                                             .txn_edition = options->transaction_edition,
                                             .blocker = instance_blocker},
                                     .merge = options->merge,
                                     .count_bytes = options->count_bytes};
    snprintf(machine->name, sizeof machine->name, NODE_MACHINE_PREFIX "%s", options->machine->name);
    machine->partitions = partition_api_create(&wrapped, &machine->inner, &machine->inner_config);
}

void
node_machine_deinit(struct node_machine *machine)
{
    partition_api_free(machine->partitions);
}
