/* SPDX-License-Identifier: Apache-2.0 */
#ifndef DISK_WAL_REFERENCE_H
#define DISK_WAL_REFERENCE_H

#include "disk/wal/wal_int.h"

/*
 * The files through which a replica's log moves into a shared log and out of it (wal_shared.h).
 * Everything that takes a directory suspends.
 *
 * The reference is a small file with the magic SKEINREF, version 1:
 *
 *   u32 the log's number | u32 group | u64 token | 16 bytes cluster | u64 raft id
 *
 * Group ids are reused, so a random token proves that the group still belongs to this replica. The
 * shared log stores the token as the vote of the following group id.
 */

/* Room for any path. wal_open refuses a path that exceeds its own, lower limit. */
#define WAL_LONG_PATH_BYTES 4200u

struct wal_reference {
    uint32_t number, group;
    uint64_t token;
    struct wal_identity identity; /* of the replica's own log */
};

/* All shared logs and orphans have this identity. Tokens identify their replicas. */
#define WAL_SHARED_IDENTITY ((struct wal_identity){.cluster = "shared log", .node = 1})

/* wal_reference_read - **Returns** as smallfile_read. */
int wal_reference_read(const char *dir, struct wal_reference *out_reference,
                       char out_why[512]) SKEIN_MUST_CHECK;
/* wal_reference_write - create @dir if need be. */
int wal_reference_write(const char *dir, const struct wal_reference *reference,
                        char out_why[512]) SKEIN_MUST_CHECK;
int wal_reference_remove(const char *dir, char out_why[512]) SKEIN_MUST_CHECK;
/* wal_reference_clear - delete all files in @dir except the reference and quarantined segments. */
int wal_reference_clear(const char *dir, char out_why[512]) SKEIN_MUST_CHECK;

void wal_shared_path(const char *folder, uint32_t number, const char *suffix,
                     char out_path[WAL_LONG_PATH_BYTES]);
void wal_orphan_path(const char *folder, uint64_t token, char out_path[WAL_LONG_PATH_BYTES]);

/* wal_state_read - the only group of the log that @options describe; empty if there is no log. */
int wal_state_read(const struct wal_options *options, struct wal_group_recovery *out_state,
                   char out_why[512]) SKEIN_MUST_CHECK;
/* wal_state_put - durably write @state to @group, which must be empty. */
int wal_state_put(struct wal *wal, uint32_t group,
                  const struct wal_group_recovery *state) SKEIN_MUST_CHECK;
/* wal_state_write - create a log that holds @state in @dir, which must have no segments. */
int wal_state_write(const char *dir, struct wal_identity identity,
                    const struct wal_group_recovery *state, char out_why[512]) SKEIN_MUST_CHECK;

#endif
