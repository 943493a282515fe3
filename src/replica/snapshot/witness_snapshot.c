/* SPDX-License-Identifier: Apache-2.0 */
#include <stdio.h>

#include "replica/snapshot/send.h"
#include "replica/state/replica.h"
#include "skein/file.h"
#include "core/io/path.h"

int
witness_open_snapshot(struct replica *replica, uint32_t node, const struct checkpoint_info *info)
{
    struct checkpoint_writer *writer;
    char dir[4096], made[4200];
    int rc;
    skein_shield(true);
    snprintf(dir, sizeof dir, "%.4000s/for-witness-%u", replica->dir, node);
    checkpoint_path(dir, info->snapshot.index, made, sizeof made);
    if ((rc = file_make_path_unsynced(dir, 0700)) >= 0 &&
        (rc = checkpoint_create(&writer, dir, info)) == 0 && (rc = checkpoint_commit(writer)) == 0)
        rc = skein_file_open(made, SKEIN_FILE_RDONLY, 0);
    (void)!skein_file_remove_tree(dir); /* the open file stays readable */
    skein_shield(false);
    return rc;
}
