/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The file "users", in which a node saves the root's records once they include rules of access. A
 * restarted node goes by it while its own registry is older, so a restart never brings back a
 * right. It has the output of registry_export, and then the version of the registry.
 */
#include <errno.h>

#include "base/hash/crc32c.h"
#include "cluster/admin/root.h"
#include "core/housekeeping.h"
#include "disk/smallfile.h"
#include "obs/log.h"
#include "skein/shard.h"

#define FILE_NAME "users"
#define FILE_MAGIC "SKEINUSR"
#define FILE_VERSION 1
/* The second half is more than an application's records can take. */
#define FILE_BYTES_MAX (2 * (size_t)REGISTRY_RECORD_COUNT_MAX * REGISTRY_SWAP_BYTES_MAX)

int
root_file_read(const char *dir, struct bytes *out_records, char out_why[512])
{
    return smallfile_read(dir, FILE_NAME, FILE_MAGIC, FILE_VERSION, FILE_BYTES_MAX, out_records,
                          out_why);
}

void
root_file_load(struct root_access *root)
{
    struct bytes content = {0};
    char why[512];
    int rc = root_file_read(root->file.dir, &content, why);
    if (rc == 0 && root_set_copy(root, content, 0)) {
        struct wire_writer records = {0};
        registry_export(root->copy, &records);
        root->copied_version = registry_positions(root->copy).last;
        root->file.exists = true;
        root->file.checksum = crc32c(0, records.data, records.count);
        wire_writer_deinit(&records);
    } else if (rc != -ENOENT) {
        root->file.is_damaged = true;
        obs_log(OBS_WARN, "admin", "ignoring an unreadable copy of the users", "file=%s",
                FILE_NAME);
    }
    bytes_unref(&content);
}

/* Appends the pair in which a registry keeps its version, so that registry_import restores it. */
static void
put_version(struct wire_writer *out, uint64_t version)
{
    const struct registry_positions positions = {.last = version};
    wire_put_u16(out, 1);
    wire_put_u8(out, 'm');
    wire_put_u16(out, sizeof positions);
    wire_put_raw(out, &positions, sizeof positions);
}

/* Every audit record changes the version, so only a change of the records is written. */
static int
save(struct root_access *root)
{
    struct access_view view = root_access_view(root);
    struct wire_writer content = {0};
    uint64_t version = root_registry_version(root);
    int rc = 0;
    if (!root->file.exists && !root->file.is_damaged && !access_has_rules(view))
        return 0;
    registry_export(view.registry, &content);
    uint32_t checksum = crc32c(0, content.data, content.count);
    if (!root->file.exists || checksum != root->file.checksum) {
        /* A member needs the copy while a snapshot replaces its registry. */
        if (view.registry != root->copy)
            (void)root_set_copy(root, bytes_borrow(content.data, content.count), version);
        put_version(&content, version);
        rc = smallfile_write(root->file.dir, FILE_NAME, FILE_MAGIC, FILE_VERSION, content.data,
                             content.count);
    }
    if (rc == 0) {
        root->file.exists = true;
        root->file.checksum = checksum;
    }
    wire_writer_deinit(&content);
    return rc;
}

/* The operator of such a node may wonder why it refuses clients. */
static void
explain_logins(const struct root_access *root, bool *was_required)
{
    bool is_required = access_requires_login(root_access_view(root));
    if (is_required && !*was_required)
        obs_log(OBS_INFO, "admin", "the cluster requires logins, but this node has no password",
                "fix=\"give it the other nodes' password, or --allow-open-node\"");
    *was_required = is_required;
}

/* This is a fiber of its own, so that a node whose disk hangs still learns of changes. */
void
root_file_main(void *arg)
{
    struct root_access *root = arg;
    uint64_t saved_version = 0;
    bool was_required = false;
    do {
        uint64_t version = root_access_version(root);
        if (!root->is_known || version == 0 || version == saved_version)
            continue;
        saved_version = version;
        explain_logins(root, &was_required);
        int rc = save(root);
        if (rc < 0 && rc != -SKEIN_ECANCELED)
            obs_log(OBS_WARN, "admin", "cannot save the copy of the users", "error=%s",
                    skein_error_name(rc));
    } while (skein_wait(&root->changed, housekeeping_deadline(ROOT_LOOK_NS)) != -SKEIN_ECANCELED);
}
