/* SPDX-License-Identifier: Apache-2.0 */
#include "cluster/partition/replica/owner.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "cluster/partition/internal.h"
#include "disk/explain.h"
#include "disk/smallfile.h"

#define FILE_NAME PARTITION_OWNER_FILE
#define FILE_VERSION 1
#define FILE_BYTES_MAX (3 + BOOTSTRAP_NAME_BYTES_MAX)
#define PATH_BYTES 4400

static const char magic[8] = {'S', 'K', 'E', 'I', 'N', 'O', 'W', 'N'};

static const char *
folder_of(const char *dir, char out[PATH_BYTES])
{
    snprintf(out, PATH_BYTES, "%.4000s/" PARTITION_FOLDER, dir);
    return out;
}

struct partition_owner
partition_owner_of(const struct replica_options *options, bool is_member)
{
    struct partition_owner owner = {.kind = !is_member         ? PARTITION_OWNER_DATA_NODE
                                            : options->witness ? PARTITION_OWNER_WITNESS
                                                               : PARTITION_OWNER_MEMBER,
                                    .node = options->node};
    snprintf(owner.name, sizeof owner.name, "%s", options->cluster_name);
    return owner;
}

static int
compare_names(const void *a, const void *b)
{
    return strverscmp(*(char *const *)a, *(char *const *)b);
}

int
partition_list_replicas(const char *dir, struct skein_names *out_names)
{
    char folder[PATH_BYTES];
    size_t count = 0;
    *out_names = (struct skein_names){0};
    int rc = skein_file_list(folder_of(dir, folder), out_names);
    if (rc < 0)
        return rc == -ENOENT || rc == -ENOTDIR ? 0 : rc;
    for (size_t i = 0; i < out_names->count; i++) {
        struct part_replica_dir found;
        if (part_replica_dir_parse(out_names->names[i], &found) &&
            found.kind == PART_REPLICA_DIR_PLAIN)
            out_names->names[count++] = out_names->names[i];
        else
            mem_free(out_names->names[i]);
    }
    out_names->count = count;
    if (count > 1)
        qsort(out_names->names, count, sizeof *out_names->names, compare_names);
    return 0;
}

/* The number of the node that made the replica @name; 0 if that cannot be read. */
static uint32_t
node_of_replica(const char *dir, const char *name)
{
    char path[PATH_BYTES], why[512];
    struct identity identity;
    snprintf(path, sizeof path, "%.4000s/" PARTITION_FOLDER "/%.64s", dir, name);
    return identity_read(path, &identity, why) == 0 ? identity.node : 0;
}

static void
infer(const char *dir, struct partition_owner *owner)
{
    struct identity identity;
    struct partition_map *map = NULL;
    struct skein_names names;
    char why[512];
    *owner = (struct partition_owner){0};
    if (partition_list_replicas(dir, &names) == 0)
        for (size_t i = 0; i < names.count && !owner->node; i++)
            owner->node = node_of_replica(dir, names.names[i]);
    skein_names_deinit(&names);
    /* If there is an identity file, the kind is not inferred from the map, because that file is
     * more recent than any map. */
    if (!owner->node || identity_read(dir, &identity, why) != -ENOENT ||
        partition_saved_map(dir, &map, why) < 0)
        return;
    const struct partition_node *node = partition_map_node(map, owner->node);
    if (node)
        owner->kind =
            node->flags & PARTITION_NODE_ROOT ? PARTITION_OWNER_MEMBER : PARTITION_OWNER_DATA_NODE;
    partition_map_unref(map);
}

static int
decode(struct bytes stored, struct partition_owner *out_owner)
{
    struct wire_reader in = wire_reader_of(stored.data, stored.count);
    *out_owner = (struct partition_owner){.kind = wire_get_u8(&in)};
    out_owner->node = wire_get_u16(&in);
    if (in.failed || out_owner->kind > PARTITION_OWNER_DATA_NODE)
        return -SKEIN_ECORRUPT;
    skein_assert(wire_left(&in) < sizeof out_owner->name);
    memcpy(out_owner->name, in.at, wire_left(&in));
    return 0;
}

int
partition_owner_read(const char *dir, struct partition_owner *out_owner, char out_why[512])
{
    char folder[PATH_BYTES], why[512];
    struct bytes stored = {0};
    int rc = smallfile_read(folder_of(dir, folder), FILE_NAME, magic, FILE_VERSION, FILE_BYTES_MAX,
                            &stored, why);
    if (rc == 0 && (rc = decode(stored, out_owner)) < 0)
        snprintf(why, sizeof why, "the file %.300s/" FILE_NAME " is malformed", folder);
    bytes_unref(&stored);
    if (rc != 0)
        infer(dir, out_owner);
    if (rc == 0 || rc == -ENOENT || rc == -ENOTDIR || rc == -ENAMETOOLONG)
        return 0;
    memcpy(out_why, why, sizeof why);
    return rc;
}

int
partition_owner_write(const char *dir, const struct partition_owner *owner)
{
    char folder[PATH_BYTES];
    struct wire_writer out = {0};
    int rc = skein_file_mkdir(folder_of(dir, folder), 0700);
    if (rc == 0 || rc == -EEXIST)
        rc = skein_file_sync_directory(dir);
    if (rc < 0)
        return rc;
    wire_put_u8(&out, (uint8_t)owner->kind);
    wire_put_u16(&out, (uint16_t)owner->node);
    wire_put_raw(&out, owner->name, strlen(owner->name));
    rc = smallfile_write(folder, FILE_NAME, magic, FILE_VERSION, out.data, out.count);
    wire_writer_deinit(&out);
    return rc;
}

static bool
has(const char *dir, const char *name)
{
    char path[PATH_BYTES];
    struct skein_stat stat;
    snprintf(path, sizeof path, "%.4000s/%s", dir, name);
    return skein_file_stat(path, &stat) == 0;
}

static int
check_kind(const char *dir, enum partition_owner_kind kind, enum partition_owner_kind wanted,
           char out_why[512])
{
    static const char *const names[] = {"node", "member", "witness", "data node"};
    /* A data node must not start in a member's directory, because it would silently ignore the
     * member's data. */
    if (wanted == PARTITION_OWNER_DATA_NODE && kind != PARTITION_OWNER_WITNESS &&
        (has(dir, "identity") || has(dir, "wal")))
        kind = PARTITION_OWNER_MEMBER;
    if (kind == PARTITION_OWNER_UNKNOWN || kind == wanted)
        return 0;
    snprintf(out_why, 512, "%.300s is the directory of a %s; %s, or give an empty one", dir,
             names[kind],
             kind == PARTITION_OWNER_DATA_NODE     ? "start it with --data-node"
             : wanted == PARTITION_OWNER_DATA_NODE ? "leave out --data-node"
             : kind == PARTITION_OWNER_WITNESS     ? "start it with --witness"
                                                   : "leave out --witness");
    return -SKEIN_EIDENTITY;
}

/*
 * Refuses a replica directory that was copied in from another node, because the replica would vote
 * under that node's identity.
 */
static int
check_replicas(const char *dir, uint32_t node, char out_why[512])
{
    struct skein_names names;
    int rc = partition_list_replicas(dir, &names);
    if (rc < 0)
        return disk_explain(rc, "cannot list the partitions in", dir, out_why);
    for (size_t i = 0; i < names.count && rc == 0; i++) {
        uint32_t found = node_of_replica(dir, names.names[i]);
        if (found == 0 || found == node)
            continue;
        snprintf(out_why, 512,
                 "%.300s/" PARTITION_FOLDER "/%.64s: belongs to node %u, and this is node %u; move "
                 "it out of the data directory",
                 dir, names.names[i], found, node);
        rc = -SKEIN_EIDENTITY;
    }
    skein_names_deinit(&names);
    return rc;
}

int
partition_owner_check(const char *dir, const struct partition_owner *wanted, char out_why[512])
{
    struct partition_owner found;
    char why[512];
    int rc = partition_owner_read(dir, &found, why);
    /* A corrupt record is treated like a missing record, and is replaced in the same way. */
    if (rc < 0 && rc != -SKEIN_ECORRUPT) {
        memcpy(out_why, why, sizeof why);
        return rc;
    }
    if ((rc = check_kind(dir, found.kind, wanted->kind, out_why)) < 0)
        return rc;
    if (found.node && wanted->node && found.node != wanted->node) {
        snprintf(out_why, 512,
                 "%.300s: belongs to node %u, and this is node %u; give the directory of this node",
                 dir, found.node, wanted->node);
        return -SKEIN_EIDENTITY;
    }
    if (found.name[0] && strcmp(found.name, wanted->name) != 0) {
        snprintf(
            out_why, 512,
            "%.200s: belongs to cluster \"%s\", and this is a node of cluster \"%s\"; give the "
            "directory of this node",
            dir, found.name, wanted->name);
        return -SKEIN_EIDENTITY;
    }
    return wanted->node ? check_replicas(dir, wanted->node, out_why) : 0;
}
