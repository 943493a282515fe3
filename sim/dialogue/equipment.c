/* SPDX-License-Identifier: Apache-2.0 */
/* What a real node finds on its machine: memory, disk space, a release, tracing, certificates. */
#include "sim/dialogue/equipment.h"

#include <errno.h>
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#include "cluster/admin/resources.h"
#include "cluster/partition/internal.h"
#include "core/internal.h"
#include "disk/wal/wal_int.h"
#include "node/node.h"
#include "obs/log.h"
#include "replica/white_box.h"
#include "skein/file.h"
#ifdef HAVE_TLS
#include "net/tls/context.h"
#endif

#define FREE_BYTES (INT64_C(100) << 30)
#define OLDER_LOG_EDITION 2

enum item {
    FREE,
    MEMORY,
    FILES,
    EDITION,
    BUSY,
    DELETED,
    TRACES,
    LOG_EDITION,
    SHARDS,
    FIBERS,
    ITEM_COUNT
};

/* Of all machines, because the store's hooks take no argument. */
static int64_t items[ITEM_COUNT];
static struct admin_resources reported;

void
dialogue_equipment_open(void)
{
    memset(items, 0, sizeof items);
    items[FREE] = FREE_BYTES;
    items[LOG_EDITION] = OLDER_LOG_EDITION;
    reported = (struct admin_resources){NULL, 1 << 20, 1 << 30, FREE_BYTES, 2 * FREE_BYTES};
    admin_use_resources(&reported);
}

void
dialogue_equipment_close(void)
{
    admin_use_resources(NULL);
}

void
dialogue_equip(struct dialogue *dialogue, const struct dialogue_words *words)
{
    static const char *const names[ITEM_COUNT] = {"free",   "memory",  "files",  "edition",
                                                  "busy",   "deleted", "traces", "log-edition",
                                                  "shards", "fibers"};
    size_t item = 0;
    if (strcmp(words->at[1], "resident") == 0) { /* only reported, so it is no item */
        reported.memory_bytes = strtoll(words->at[2], NULL, 10);
        return;
    }
    while (item < ITEM_COUNT && strcmp(names[item], words->at[1]) != 0)
        item++;
    if (item == ITEM_COUNT) {
        dialogue_fail(dialogue, "a machine has no such thing");
        return;
    }
    items[item] = strtoll(words->at[2], NULL, 10);
    reported.disk_free_bytes = items[FREE];
}

unsigned
dialogue_shard_count(unsigned drawn)
{
    return items[SHARDS] ? (unsigned)items[SHARDS] : drawn;
}

int
dialogue_start_node(struct node *node, char out_why[512])
{
    struct skein_shard *shard = skein_shard_current();
    uint32_t fiber_count_max = shard->fiber_count_max;
    if (items[FIBERS])
        shard->fiber_count_max = shard->fiber_count + (uint32_t)items[FIBERS];
    int rc = node_start(node, out_why);
    shard->fiber_count_max = fiber_count_max;
    return rc;
}

static int
measure_disk(const char *data_dir, struct kv_disk_space *out_space)
{
    out_space->free_bytes = (uint64_t)items[FREE];
    out_space->folders = items[DELETED] ? 0 : out_space->folders;
    return items[FREE] < 0 ? -EIO : 0;
}

/* It is busy for a constant share of the time, mostly in user mode. */
static void
measure_process(struct kv_process *out_process)
{
    uint64_t used_us = skein_now_ns() / 1000 * (uint64_t)items[BUSY] / 100;
    *out_process = (struct kv_process){
        4242, 3 << 20, UINT64_C(1) << 30, used_us - used_us / 4, used_us / 4, "Simulated"};
}

static void
trim_heap(void)
{
    obs_log(OBS_INFO, "machine", "heap trimmed", NULL);
}

void
dialogue_find_resources(struct kv_node_options *options)
{
    options->resources.measure_disk = measure_disk;
    options->resources.trim_heap = trim_heap;
    options->resources.measure_process = items[BUSY] ? measure_process : NULL;
    options->resources.process_bytes_max = (uint64_t)items[MEMORY];
    options->resources.descriptor_count = (uint32_t)items[FILES];
    if (items[EDITION])
        options->replica.edition_max =
            (struct replica_edition){(uint16_t)items[LOG_EDITION], (uint16_t)items[EDITION]};
}

void
dialogue_narrow_logs(struct kv_node *node, uint64_t queue_bytes_max)
{
    const struct partition_shard *first = kv_node_partitions(node);
    const struct replica *root = kv_node_replica(node);
    if (root && root->host->wal)
        root->host->wal->options.queue_bytes_max = queue_bytes_max;
    for (unsigned i = 0; first && i < first->host->shard_count; i++)
        list_for_each (link, &first->host->shards[i]->part_replicas) {
            const struct replica *replica = LIST_ENTRY(link, struct part_replica, link)->replica;
            if (replica && replica->host->wal)
                replica->host->wal->options.queue_bytes_max = queue_bytes_max;
        }
}

static void
log_span(const struct skein_span_data *span)
{
    char text[512] = "";
    for (uint32_t i = 0; i < span->attribute_count; i++) {
        const struct skein_attribute *one = &span->attributes[i];
        size_t at = strlen(text);
        if (one->text)
            snprintf(text + at, sizeof text - at, " %s=%s", one->key, one->text);
        else
            snprintf(text + at, sizeof text - at, " %s=%" PRId64, one->key, one->number);
    }
    obs_log(OBS_INFO, "span", span->name,
            "kind=%d trace=%" PRIx64 " id=%" PRIx64 " parent=%" PRIx64 " us=%" PRIu64
            " failed=%d%s",
            (int)span->kind, wire_load(span->context.trace_id, 8),
            wire_load(span->context.span_id, 8), wire_load(span->parent_id, 8),
            (span->end_wall_ns - span->start_wall_ns) / 1000, span->error != NULL, text);
}

static int
log_spans(void *arg, const struct skein_span_data *const *spans, size_t count, uint64_t deadline_ns)
{
    for (size_t i = 0; i < count; i++)
        log_span(spans[i]);
    return 0;
}

int
dialogue_open_exporter(void *arg, struct skein_telemetry **out_telemetry, char out_why[512])
{
    struct skein_telemetry_options options = SKEIN_TELEMETRY_OPTIONS_INIT;
    options.exporter.export_spans = log_spans;
    options.span_delay_ns = 10 * SIM_MS;
    return items[TRACES] ? skein_telemetry_open(out_telemetry, &options) : 0;
}

bool
dialogue_make_certificate(const char *name, struct wire_writer *out)
{
#ifdef HAVE_TLS
    gnutls_datum_t parts[2] = {{0}};
    bool is_made = tls_self_sign(name, &parts[0], &parts[1]) == 0;
    for (size_t i = 0; i < BASE_COUNT_OF(parts); i++) {
        wire_put_raw(out, parts[i].data, parts[i].size);
        gnutls_free(parts[i].data);
    }
    return is_made;
#else
    return false;
#endif
}
