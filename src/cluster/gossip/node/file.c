/* SPDX-License-Identifier: Apache-2.0 */
/* A file is "SKC", a version byte, the content, and the CRC32C of all that. */
#include <errno.h>
#include <stdio.h>

#include "base/hash/crc32c.h"
#include "cluster/gossip/node/node.h"
#include "core/io/path.h"
#include "skein/file.h"
#include "skein/memory.h"

#define MAGIC "SKC\1"
#define FILE_BYTES_MAX (SKEIN_CLUSTER_MESSAGE_BYTES_MAX + 4096)

int
cluster_make_directory(const char *path)
{
    char part[CLUSTER_PATH_BYTES];
    snprintf(part, sizeof part, "%s", path);
    int rc = file_make_path_unsynced(path, 0700);
    if (rc >= 0)
        rc = skein_file_sync_directory(path);
    /* The caller may have passed a path of which several levels were missing. */
    for (int level = 0; rc == 0 && level < 2; level++) {
        char *slash = strrchr(part, '/');
        if (slash)
            slash[slash == part] = '\0';
        else
            snprintf(part, sizeof part, ".");
        rc = skein_file_sync_directory(part);
        if (rc == -EACCES || rc == -EINVAL || rc == -EROFS)
            return 0; /* nothing was created there */
    }
    return rc;
}

int
cluster_file_store(const char *dir, const char *name, struct bytes data)
{
    char path[CLUSTER_PATH_BYTES];
    struct wire_writer out = {0};
    wire_put_raw(&out, MAGIC, 4);
    wire_put_raw(&out, data.data, data.count);
    wire_put_u32(&out, crc32c(0, out.data, out.count));
    snprintf(path, sizeof path, "%s/%s", dir, name);
    int rc = skein_file_store(path, out.data, out.count, 0600);
    wire_writer_deinit(&out);
    return rc;
}

int
cluster_file_load(const char *dir, const char *name, struct bytes *out_data,
                  char out_why[SKEIN_WHY_BYTES_MAX])
{
    char path[CLUSTER_PATH_BYTES];
    void *loaded;
    size_t count;
    snprintf(path, sizeof path, "%s/%s", dir, name);
    int rc = skein_file_load(path, FILE_BYTES_MAX, &loaded, &count);
    if (rc < 0)
        return cluster_explain(out_why, rc, "%s: %s", path, skein_error_text(rc));
    const uint8_t *data = loaded;
    if (count < 8 || crc32c(0, data, count - 4) != wire_load(data + count - 4, 4))
        rc =
            cluster_explain(out_why, -SKEIN_ECORRUPT, "%s is damaged: its checksum is wrong", path);
    else if (memcmp(data, MAGIC, 4) != 0)
        rc = cluster_explain(out_why, -SKEIN_EFORMAT, "%s needs a newer version of Skein", path);
    else
        *out_data = bytes_copy(data + 4, count - 8);
    skein_free(loaded);
    return rc;
}
