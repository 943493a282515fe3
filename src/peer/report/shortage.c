/* SPDX-License-Identifier: Apache-2.0 */
/* Reads, writes and offers the section REPORT_SHORTAGE of the nodes' reports. */
#include "base/amount.h"
#include "peer/durations.h"
#include "peer/node.h"
#include "peer/report/internal.h"
#include "peer/table/entry.h"
#include "skein/shard.h"

/* Near a limit, writes measure far more often than a repeat can be due. */
#define OFFER_GAP_NS (PEER_REPORT_EARLY_NS / 2)

struct shortage_report
shortage_of_report(const struct node_report *report)
{
    const int64_t known = SHORT_OF_MEMORY | SHORT_OF_DISK | SHORT_RECLAIMS;
    return (struct shortage_report){(uint8_t)(report_number(report, FIGURE_SHORTAGE) & known),
                                    (uint64_t)report_number(report, FIGURE_ROOM_BYTES)};
}

/* A node without a shortage or a limit has an empty section, which costs no messages. */
void
shortage_to_report(struct shortage_report shortage, struct node_report *report)
{
    if (shortage.reasons)
        report_put_number(report, FIGURE_SHORTAGE, shortage.reasons);
    if (shortage.room_bytes)
        report_put_number(report, FIGURE_ROOM_BYTES,
                          (int64_t)amount_min(shortage.room_bytes, INT64_MAX));
}

struct shortage_report
shortage_published(const struct reports *reports)
{
    return shortage_of_report(&reports->own->report);
}

void
shortage_offer(struct reports *reports)
{
    struct peer_table *table = reports->node->table;
    struct replica_link *link = reports->node->link;
    if (reports->versions[REPORT_SHORTAGE] == 0 || skein_now_ns() < reports->next_offer_ns)
        return;
    reports->next_offer_ns = skein_deadline_in(OFFER_GAP_NS);
    /* The link has a new member before the list of the cluster does. */
    for (struct peer_entry *entry = peer_table_first(table); entry; entry = peer_entry_next(entry))
        if (peer_table_listing(table, PEER_CLUSTER, entry->node, NULL) ||
            link->ops->connected(link, entry->node))
            reports_offer(reports, REPORT_SHORTAGE, entry->node);
}

void
shortage_publish(struct reports *reports, struct shortage_report own)
{
    /* Writes measure often, and rarely find a change. */
    const struct shortage_report before = shortage_published(reports);
    if (own.reasons != before.reasons || own.room_bytes != before.room_bytes) {
        struct node_report figures = {0};
        shortage_to_report(own, &figures);
        reports_publish(reports, REPORT_SHORTAGE, &figures);
        reports->next_offer_ns = 0;
    }
    shortage_offer(reports);
}

/* Whether @peer, which has a report, is another node whose shortage is current and is asked for. */
static bool
counts(const struct reports *reports, const struct peer_entry *peer, shortage_filter *filter,
       const void *arg)
{
    const struct report_entry *entry = atomic_load(&peer->report);
    return entry != reports->own && skein_now_ns() < entry->shortage.until_ns &&
           (!filter || filter(arg, peer->node));
}

struct short_node
shortage_worst(const struct reports *reports, shortage_filter *filter, const void *arg)
{
    const struct peer_entry *peer = peer_table_first(reports->node->table);
    struct short_node worst = {0};
    for (; peer; peer = peer_entry_next(peer)) {
        const struct report_entry *entry = atomic_load(&peer->report);
        uint8_t reasons = entry ? entry->shortage.reasons : 0;
        if (reasons && counts(reports, peer, filter, arg))
            worst = short_node_worse(worst, (struct short_node){reasons, peer->node});
    }
    return worst;
}

uint64_t
shortage_least_room(const struct reports *reports, shortage_filter *filter, const void *arg)
{
    const struct peer_entry *peer = peer_table_first(reports->node->table);
    uint64_t least_bytes = UINT64_MAX;
    for (; peer; peer = peer_entry_next(peer)) {
        const struct report_entry *entry = atomic_load(&peer->report);
        uint64_t bytes = entry ? entry->shortage.room_bytes : 0;
        if (bytes && bytes < least_bytes && counts(reports, peer, filter, arg))
            least_bytes = bytes;
    }
    return least_bytes;
}
