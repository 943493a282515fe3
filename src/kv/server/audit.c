/* SPDX-License-Identifier: Apache-2.0 */
#include "kv/server/audit.h"

#include <stdio.h>
#include <string.h>

#include "base/list.h"
#include "cluster/admin/access.h"
#include "cluster/partition/node.h"
#include "kv/command/service.h"
#include "skein/metrics.h"

#define QUEUE_COUNT_MAX 1024
#define SEND_NS UINT64_C(2000000000)
#define DRAIN_NS UINT64_C(250000000)

struct queued {
    struct skein_list link;
    struct wire_writer request;
};

/* Under the name that it has on a member, so that one alert covers all nodes. */
static const struct skein_metric dropped_row = {
    "skein_admin_audit_dropped_total", "Audit records that were logged but not replicated.",
    SKEIN_COUNTER, SKEIN_FIELD(struct kv_audit, dropped_count)};

void
kv_audit_init(struct kv_audit *audit)
{
    *audit = (struct kv_audit){0};
    list_init(&audit->queue);
    skein_waitq_init(&audit->changed);
    skein_scope_init(&audit->scope);
}

void
kv_audit_add(struct kv_audit *audit, const struct kv_audit_record *record, bool done)
{
    char message[400];
    snprintf(message, sizeof(message), "%.100s: %.16s arguments=%.*s", record->actor,
             record->operation, record->arguments.count < 160 ? (int)record->arguments.count : 159,
             record->arguments.count ? (const char *)record->arguments.data : "");
    access_log_change("resp", done ? "done" : "refused", message);
    if (!done)
        return;
    if (!audit->partitions || audit->queue_count == QUEUE_COUNT_MAX) {
        audit->dropped_count++;
        return;
    }
    struct queued *queued = mem_zalloc(sizeof(*queued));
    wire_put_u8(&queued->request, KV_SERVE_AUDIT);
    wire_put_u16(&queued->request, (uint16_t)record->node);
    wire_put_raw(&queued->request, record->actor, strlen(record->actor) + 1);
    wire_put_raw(&queued->request, record->operation, strlen(record->operation) + 1);
    wire_put_raw(&queued->request, record->arguments.data, record->arguments.count);
    list_push_back(&audit->queue, &queued->link);
    audit->queue_count++;
    skein_wake_all(&audit->changed);
}

static const char *
get_text(struct wire_reader *in)
{
    const uint8_t *end = in->failed || !wire_left(in) ? NULL : memchr(in->at, 0, wire_left(in));
    return end ? (const char *)wire_get_raw(in, (size_t)(end - in->at) + 1) : NULL;
}

bool
kv_audit_decode(struct wire_reader *in, struct kv_audit_record *out_record)
{
    out_record->node = wire_get_u16(in);
    out_record->actor = get_text(in);
    out_record->operation = get_text(in);
    out_record->arguments = bytes_borrow(in->at, wire_left(in));
    return out_record->actor && out_record->operation;
}

static void
drop_first(struct kv_audit *audit)
{
    struct queued *queued = LIST_ENTRY(list_pop_front(&audit->queue), struct queued, link);
    wire_writer_deinit(&queued->request);
    mem_free(queued);
    audit->queue_count--;
    skein_wake_all(&audit->changed);
}

/* After an unknown outcome the record is sent again: twice is better than never. */
static int
send_first(struct kv_audit *audit)
{
    const struct queued *queued = LIST_ENTRY(audit->queue.next, struct queued, link);
    struct partition_call call = {
        PARTITION_SERVE,
        0,
        0,
        {.kind = REPLICA_READ,
         .command = bytes_borrow(queued->request.data, queued->request.count)}};
    uint64_t deadline_ns = skein_deadline_in(SEND_NS);
    partition_call_all(audit->partitions, &call, 1, deadline_ns);
    bytes_unref(&call.call.reply);
    if (call.call.status < 0 && call.call.status != -SKEIN_EPROTO)
        return skein_sleep(deadline_ns);
    audit->dropped_count += call.call.status < 0;
    drop_first(audit);
    return 0;
}

static void
send_main(void *arg)
{
    struct kv_audit *audit = arg;
    while ((audit->queue_count ? send_first(audit) : skein_wait(&audit->changed, SKEIN_NEVER)) == 0)
        continue;
}

int
kv_audit_start(struct kv_audit *audit, struct partition_shard *partitions)
{
    int rc = skein_spawn(&audit->scope, "audit-send", send_main, audit, SKEIN_STACK_LARGE);
    if (rc < 0)
        return rc;
    audit->partitions = partitions;
    (void)!skein_metrics_add(skein_shard_metrics(), audit, &dropped_row, 1, NULL, 0);
    return 0;
}

void
kv_audit_stop(struct kv_audit *audit)
{
    uint64_t deadline_ns = skein_deadline_in(DRAIN_NS);
    if (!audit->partitions)
        return;
    while (audit->queue_count > 0 && skein_wait(&audit->changed, deadline_ns) == 0)
        continue;
    skein_scope_cancel(&audit->scope);
    skein_scope_join(&audit->scope);
    while (audit->queue_count > 0)
        drop_first(audit);
    skein_metrics_remove(skein_shard_metrics(), audit);
    audit->partitions = NULL;
}
