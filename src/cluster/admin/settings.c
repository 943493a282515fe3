/* SPDX-License-Identifier: Apache-2.0 */
#include "cluster/admin/settings.h"

#include <string.h>

#include "cluster/partition/timeouts.h"
#include "core/housekeeping.h"
#include "disk/smallfile.h"
#include "obs/log.h"
#include "skein/shard.h"

#define RECORD_VERSION 1
#define FILE_NAME "settings"
#define FILE_MAGIC "SKEINSET"
#define FILE_VERSION 1
#define FILE_BYTES_MAX ((size_t)REGISTRY_RECORD_COUNT_MAX * (2 + REGISTRY_VALUE_BYTES_MAX))
#define LOOK_NS UINT64_C(100000000)
#define RETRY_NS UINT64_C(1000000000)

/* ---- the format ---- */

void
cluster_setting_encode(struct wire_writer *out, const struct cluster_setting *setting)
{
    skein_assert(setting->change_id != 0);
    wire_put_u8(out, RECORD_VERSION);
    wire_put_u64(out, setting->change_id);
    wire_put_raw(out, setting->name, strlen(setting->name) + 1);
    wire_put_raw(out, setting->value, strlen(setting->value) + 1);
}

static const char *
get_text(struct wire_reader *in)
{
    if (in->failed)
        return NULL;
    return (const char *)wire_get_raw(in, strnlen((const char *)in->at, wire_left(in)) + 1);
}

static void
export_record(void *out, struct bytes record)
{
    wire_put_u16(out, (uint16_t)record.count);
    wire_put_raw(out, record.data, record.count);
}

void
cluster_settings_export(struct table *registry, struct wire_writer *out)
{
    registry_each(registry, CLUSTER_SETTING_PREFIX, export_record, out);
}

struct cluster_setting
cluster_settings_find(struct bytes exported, const char *name)
{
    struct wire_reader all = wire_reader_of(exported.data, exported.count);
    while (wire_left(&all) > 0) {
        size_t record_bytes = wire_get_u16(&all);
        const uint8_t *record = wire_get_raw(&all, record_bytes);
        if (all.failed)
            break;
        struct wire_reader in = wire_reader_of(record, record_bytes);
        uint8_t version = wire_get_u8(&in);
        struct cluster_setting setting = {.change_id = wire_get_u64(&in)};
        setting.name = get_text(&in);
        setting.value = get_text(&in);
        if (version == RECORD_VERSION && setting.change_id && setting.name && setting.value &&
            strcmp(setting.name, name) == 0)
            return setting;
    }
    return (struct cluster_setting){.name = name};
}

/* ---- applying ---- */

/*
 * Applies the settings in several passes, until a pass makes no progress, because one option may
 * become valid only after another has changed.
 */
static void
apply(struct skein_config *config, struct bytes exported, char out_refusal[512])
{
    size_t refused_count = SIZE_MAX, refused_before;
    do {
        struct skein_config_entry entry;
        refused_before = refused_count;
        refused_count = 0;
        out_refusal[0] = '\0';
        for (size_t i = 0; skein_config_at(config, i, &entry); i++) {
            if (!entry.option->live)
                continue;
            struct cluster_setting setting = cluster_settings_find(exported, entry.option->name);
            if (config_set_cluster(config, (struct skein_setting){setting.name, setting.value},
                                   setting.change_id, out_refusal) < 0)
                refused_count++;
        }
    } while (refused_count > 0 && refused_count < refused_before);
}

/*
 * Returns the file's content, which is empty if the file is missing or unusable. **Ownership**:
 * bytes_unref.
 */
static struct bytes
read_file(const char *data_dir)
{
    struct bytes exported = {0};
    char why[512];
    int rc = smallfile_read(data_dir, FILE_NAME, FILE_MAGIC, FILE_VERSION, FILE_BYTES_MAX,
                            &exported, why);
    if (rc == -SKEIN_ECORRUPT || rc == -SKEIN_EFORMAT)
        obs_log(OBS_WARN, "config", "ignoring an unreadable copy of the cluster's settings",
                "file=%s", FILE_NAME);
    return exported;
}

void
cluster_settings_load(struct skein_config *config, const char *data_dir)
{
    struct bytes exported = read_file(data_dir);
    char refusal[512]; /* ignored, because cluster_settings_main reports the same refusal later */
    apply(config, exported, refusal);
    bytes_unref(&exported);
}

void
cluster_settings_apply(struct skein_config *config, struct table *registry)
{
    struct wire_writer exported = {0};
    char refusal[512]; /* ignored, as above */
    if (!registry)
        return;
    cluster_settings_export(registry, &exported);
    apply(config, bytes_borrow(exported.data, exported.count), refusal);
    wire_writer_deinit(&exported);
}

static bool
is_saved(const struct wire_writer *exported, struct bytes saved)
{
    return exported->count == saved.count &&
           (saved.count == 0 || memcmp(exported->data, saved.data, saved.count) == 0);
}

static int
save(struct cluster_settings *settings, const struct wire_writer *exported, struct bytes *saved)
{
    const void *data = exported->count ? (const void *)exported->data : "";
    int rc = smallfile_write(settings->data_dir, FILE_NAME, FILE_MAGIC, FILE_VERSION, data,
                             exported->count);
    if (rc < 0) {
        snprintf(settings->refusal, sizeof(settings->refusal),
                 "its file \"" FILE_NAME "\" cannot be written: %s", skein_error_text(rc));
        return rc;
    }
    bytes_unref(saved);
    *saved = bytes_copy(data, exported->count);
    return 0;
}

/*
 * Applies the registry's settings, and saves them unless they equal *@saved. Suspends. **Returns**
 * 0; -SKEIN_ESTALE if the node must catch up first; an error of the disk.
 */
static int
follow(struct cluster_settings *settings, struct bytes *saved)
{
    struct wire_writer out = {0};
    cluster_settings_export(root_access_view(settings->root).registry, &out);
    bool is_new = !is_saved(&out, *saved);
    /*
     * Apply nothing until the node has caught up, because the registry passes through obsolete
     * values while the log is replayed.
     */
    int rc = is_new && !settings->root->is_current ? -SKEIN_ESTALE : 0;
    if (rc == 0)
        apply(settings->config, bytes_borrow(out.data, out.count), settings->refusal);
    if (rc == 0 && is_new)
        rc = save(settings, &out, saved);
    wire_writer_deinit(&out);
    return rc;
}

void
cluster_settings_main(void *arg)
{
    struct cluster_settings *settings = arg;
    struct root_access *root = settings->root;
    struct bytes saved = read_file(settings->data_dir);
    uint64_t followed_version = 0;
    apply(settings->config, saved, settings->refusal);
    while (!skein_cancelled()) {
        uint64_t version = root_access_version(root), pause_ns = LOOK_NS;
        if (version != 0 && version != followed_version) {
            int rc = follow(settings, &saved);
            if (rc == 0)
                followed_version = version;
            else if (rc != -SKEIN_ESTALE)
                pause_ns = RETRY_NS;
            else if (root_access_sync(
                         root, timeouts_deadline(node_timeouts(root->replica, root->partitions),
                                                 TIMEOUT_ANSWER)) == 0)
                continue;
        }
        (void)!skein_sleep(housekeeping_deadline(pause_ns));
    }
    bytes_unref(&saved);
}
