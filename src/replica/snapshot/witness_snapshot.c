/* SPDX-License-Identifier: Apache-2.0 */
#include <stdio.h>

#include "replica/snapshot/transfer.h"
#include "replica/state/replica.h"
#include "skein/file.h"

int
witness_open_snapshot(struct replica *replica, uint32_t node, const char *path)
{
    struct checkpoint_reader *reader;
    struct checkpoint_writer *writer;
    struct checkpoint_info info;
    char dir[4096], made[4200], why[512];
    int rc = checkpoint_open(&reader, path, NULL, &info, why);
    if (rc < 0)
        return rc;
    skein_shield(true);
    checkpoint_close(reader);
    snprintf(dir, sizeof dir, "%.4000s/for-witness-%u", replica->dir, node);
    checkpoint_path(dir, info.snapshot.index, made, sizeof made);
    if ((rc = skein_file_make_path(dir, 0700)) == 0 &&
        (rc = checkpoint_create(&writer, dir, &info)) == 0 && (rc = checkpoint_commit(writer)) == 0)
        rc = skein_file_open(made, SKEIN_FILE_RDONLY, 0);
    (void)!skein_file_remove_tree(dir); /* the open file stays readable */
    skein_shield(false);
    return rc;
}
