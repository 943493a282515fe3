/* SPDX-License-Identifier: Apache-2.0 */
/* The metrics of a service's messages, and what its node reports of them. Each partition is counted
 * by its leader, so the figures of all nodes add up to the cluster's. */
#include "base/amount.h"
#include "cluster/admin/insight.h"
#include "cluster/partition/node.h"
#include "node/outbox/courier.h"
#include "node/outbox/handlers.h"
#include "node/service.h"
#include "replica/replica.h"
#include "skein/metrics.h"

static void
add_couriers(const struct node_outbox_shard *shard, struct admin_outbox *sum)
{
    list_for_each (link, &shard->couriers) {
        const struct courier *courier = LIST_ENTRY(link, struct courier, link);
        const struct courier_figures *figures = &courier->figures;
        sum->waiting_count += figures->total.waiting_count;
        sum->later_count += figures->total.later_count;
        sum->failed_count += figures->total.failed_count;
        sum->bytes += figures->total.bytes;
        uint64_t age_ms = amount_less(replica_now_ms(courier->replica), figures->oldest_ms);
        if (figures->oldest_ms != 0 && age_ms > sum->age_ms) {
            sum->age_ms = age_ms;
            sum->oldest_partition = courier->partition;
        }
        uint64_t percent = figures->total.bytes * 100 / amount_max(figures->limit_bytes, 1u);
        if (figures->limit_bytes != 0 && percent > sum->used_percent) {
            sum->used_percent = percent;
            sum->fullest_partition = courier->partition;
        }
    }
}

#define READER(field)                              \
    static int64_t read_##field(const void *shard) \
    {                                              \
        struct admin_outbox sum = {0};             \
        add_couriers(shard, &sum);                 \
        return (int64_t)sum.field;                 \
    }
READER(waiting_count)
READER(later_count)
READER(failed_count)
READER(bytes)
READER(age_ms)
READER(used_percent)

static const struct skein_metric shard_rows[] = {
    {"skein_outbox_waiting_messages",
     "Messages that wait for their delivery or their handler, in the partitions that this node "
     "leads.",
     SKEIN_GAUGE, .read = read_waiting_count},
    {"skein_outbox_later_messages", "Messages that wait for their due time.", SKEIN_GAUGE,
     .read = read_later_count},
    {"skein_outbox_failed_messages", "Messages that have failed, and wait for an operator.",
     SKEIN_GAUGE, .read = read_failed_count},
    {"skein_outbox_bytes", "The size of all those messages.", SKEIN_GAUGE, .read = read_bytes},
    {"skein_outbox_oldest_seconds", "How long the oldest waiting message has waited.", SKEIN_GAUGE,
     .decimals = 3, .merge = SKEIN_MERGE_MAX, .read = read_age_ms},
    {"skein_outbox_used_ratio", "The share of --outbox-bytes that the fullest partition uses.",
     SKEIN_GAUGE, .decimals = 2, .merge = SKEIN_MERGE_MAX, .read = read_used_percent},
};

static const struct skein_metric handler_rows[] = {
    {"skein_outbox_attempts_total", "Attempts that have begun, by handler.", SKEIN_COUNTER,
     SKEIN_FIELD(struct handler_counts, attempt_count)},
    {"skein_outbox_attempts_failed_total", "Attempts that have failed, by handler.", SKEIN_COUNTER,
     SKEIN_FIELD(struct handler_counts, failure_count)},
    {"skein_outbox_attempts_running", "Attempts in progress, by handler.", SKEIN_GAUGE,
     SKEIN_FIELD(struct handler_counts, running_count)},
    {"skein_outbox_handled_total", "Messages in the attempts that have succeeded, by handler.",
     SKEIN_COUNTER, SKEIN_FIELD(struct handler_counts, done_count)},
};

/* The service works without metrics, and a full registry counts the failure itself. */
void
outbox_figures_open(struct skein_node *node)
{
    struct node_outbox_shard *shard = &node->shards[skein_shard_index()].outbox;
    const size_t count = handlers_count(node->options.handlers);
    shard->handler_counts = mem_zalloc((count + 1) * sizeof(*shard->handler_counts));
    (void)!skein_metrics_add(skein_shard_metrics(), shard, shard_rows, BASE_COUNT_OF(shard_rows),
                             NULL, 0);
    for (size_t i = 0; i < count; i++) {
        const struct skein_label label = {"handler", node->options.handlers[i].name};
        (void)!skein_metrics_add(skein_shard_metrics(), &shard->handler_counts[i], handler_rows,
                                 BASE_COUNT_OF(handler_rows), &label, 1);
    }
}

void
outbox_figures_close(struct skein_node *node)
{
    struct node_outbox_shard *shard = &node->shards[skein_shard_index()].outbox;
    if (!shard->handler_counts)
        return;
    skein_metrics_remove(skein_shard_metrics(), shard);
    for (size_t i = 0; i < handlers_count(node->options.handlers); i++)
        skein_metrics_remove(skein_shard_metrics(), &shard->handler_counts[i]);
    mem_free(shard->handler_counts);
    shard->handler_counts = NULL;
}

struct measurement {
    const struct skein_node *node;
    struct admin_outbox *sum;
};

static int64_t
measure_shard(void *arg)
{
    const struct measurement *measurement = arg;
    const struct node_outbox_shard *shard = &measurement->node->shards[skein_shard_index()].outbox;
    if (shard->handler_counts)
        add_couriers(shard, measurement->sum);
    return 0;
}

void
outbox_figures_measure(void *node, struct admin_outbox *out)
{
    *out = (struct admin_outbox){0};
    partition_on_all(measure_shard, &(struct measurement){node, out});
}
