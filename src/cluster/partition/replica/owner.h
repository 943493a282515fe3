/* SPDX-License-Identifier: Apache-2.0 */
#ifndef PARTITION_OWNER_H
#define PARTITION_OWNER_H

#include "replica/membership/identity.h"
#include "skein/file.h"

/*
 * Records which node owns the replicas in the folder `partitions` of a data directory. The file
 * `identity` cannot tell that, because a data node has none, and a member keeps this folder when it
 * is emptied after a recovery. So the folder has its own record, the smallfile `owner`:
 *
 *   u8 kind | u16 node | the cluster's name
 *
 * Version 0.2.0 wrote no record. Without one, the node's number is taken from the replicas'
 * identity files, and its kind from the saved map. The record is then written once the cluster has
 * answered the node.
 */

#define PARTITION_FOLDER "partitions"
#define PARTITION_OWNER_FILE "owner"

/* These values are stored on disk. */
enum partition_owner_kind {
    PARTITION_OWNER_UNKNOWN,
    PARTITION_OWNER_MEMBER,
    PARTITION_OWNER_WITNESS,
    PARTITION_OWNER_DATA_NODE
};

struct partition_owner {
    enum partition_owner_kind kind;
    uint32_t node;                           /* 0: unknown */
    char name[BOOTSTRAP_NAME_BYTES_MAX + 1]; /* "": unknown */
};

/* All of these suspend. @dir is the node's data directory, which need not exist. */

/* partition_owner_of - the node that @options describe. */
struct partition_owner partition_owner_of(const struct replica_options *options, bool is_member);

/*
 * partition_owner_read - read the owner record, without changing any file. Without a record,
 * @out_owner holds what can be inferred. **Returns** 0, also without a record; otherwise an error
 * of smallfile_read, and @out_owner is then inferred too.
 */
int partition_owner_read(const char *dir, struct partition_owner *out_owner,
                         char out_why[512]) SKEIN_MUST_CHECK;
/* partition_owner_check - whether @wanted, whose number may be unknown, may use @dir. Changes
 * nothing. **Returns** 0; with @out_why, -SKEIN_EIDENTITY, -SKEIN_EFORMAT or -errno. */
int partition_owner_check(const char *dir, const struct partition_owner *wanted,
                          char out_why[512]) SKEIN_MUST_CHECK;
/* partition_owner_write - create the folder and its record, durably. **Returns** 0 or -errno. */
int partition_owner_write(const char *dir, const struct partition_owner *owner) SKEIN_MUST_CHECK;

/* partition_list_replicas - the names of the replicas' directories in the folder, by partition.
 * **Ownership**: skein_names_deinit. **Returns** 0, also without the folder; -errno. */
int partition_list_replicas(const char *dir, struct skein_names *out_names) SKEIN_MUST_CHECK;
/* partition_saved_map - the map that the node saved last. **Ownership**: partition_map_unref.
 * **Returns** as smallfile_read. */
struct partition_map;
int partition_saved_map(const char *dir, struct partition_map **out_map,
                        char out_why[512]) SKEIN_MUST_CHECK;

#endif
