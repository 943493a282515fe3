/* SPDX-License-Identifier: Apache-2.0 */
#include "replica/reconfig/open_tickets.h"

#include <string.h>
#include <sys/param.h>

#include "base/units.h"
#include "replica/cluster_time.h"
#include "replica/control.h"
#include "skein/shard.h"

#define RECORD_NAME "tickets"
#define RECORD_VERSION 1

struct open_tickets
open_tickets_decode(struct bytes record, uint64_t now_s)
{
    struct wire_reader in = wire_reader_of(record.data, record.count);
    struct open_tickets found = {0};
    if (wire_get_u8(&in) != RECORD_VERSION)
        return found;
    found.last_id = wire_get_u64(&in);
    uint32_t count = wire_get_u8(&in);
    for (uint32_t i = 0; i < count && i < OPEN_TICKETS_RANGE_COUNT_MAX; i++) {
        struct open_range *range = &found.ranges[found.count];
        range->first = wire_get_u16(&in);
        range->last = wire_get_u16(&in);
        range->expiry_s = wire_get_u64(&in);
        found.count += range->expiry_s > now_s;
    }
    return wire_done(&in) ? found : (struct open_tickets){0};
}

void
open_tickets_encode(struct wire_writer *out, const struct open_tickets *tickets)
{
    skein_assert(tickets->count <= OPEN_TICKETS_RANGE_COUNT_MAX);
    wire_put_u8(out, RECORD_VERSION);
    wire_put_u64(out, tickets->last_id);
    wire_put_u8(out, (uint8_t)tickets->count);
    for (uint32_t i = 0; i < tickets->count; i++) {
        wire_put_u16(out, (uint16_t)tickets->ranges[i].first);
        wire_put_u16(out, (uint16_t)tickets->ranges[i].last);
        wire_put_u64(out, tickets->ranges[i].expiry_s);
    }
}

static uint32_t
distance(const struct open_range *range, uint32_t node)
{
    if (node < range->first)
        return range->first - node;
    return node > range->last ? node - range->last : 0;
}

bool
open_tickets_hold(const struct open_tickets *tickets, uint32_t node)
{
    for (uint32_t i = 0; i < tickets->count; i++)
        if (distance(&tickets->ranges[i], node) == 0)
            return true;
    return false;
}

void
open_tickets_add(struct open_tickets *tickets, const struct open_ticket *ticket)
{
    struct open_range *nearest = tickets->ranges;
    tickets->last_id = MAX(tickets->last_id, ticket->id);
    if (tickets->count < OPEN_TICKETS_RANGE_COUNT_MAX &&
        !open_tickets_hold(tickets, ticket->node)) {
        tickets->ranges[tickets->count++] =
            (struct open_range){ticket->node, ticket->node, ticket->expiry_s};
        return;
    }
    for (uint32_t i = 1; i < tickets->count; i++)
        if (distance(&tickets->ranges[i], ticket->node) < distance(nearest, ticket->node))
            nearest = &tickets->ranges[i];
    nearest->first = MIN(nearest->first, ticket->node);
    nearest->last = MAX(nearest->last, ticket->node);
    nearest->expiry_s = MAX(nearest->expiry_s, ticket->expiry_s);
}

/* Returns the registry's record of open tickets. **Ownership**: bytes_unref the result. */
static struct bytes
read_record(const struct replica *replica)
{
    struct table *registry = control_registry(replica);
    struct bytes record;
    return registry && registry_get(registry, RECORD_NAME, &record) ? record : (struct bytes){0};
}

struct open_tickets
open_tickets_read(const struct replica *replica)
{
    struct bytes record = read_record(replica);
    const struct open_tickets found =
        open_tickets_decode(record, replica_cluster_time_ms(replica) / 1000);
    bytes_unref(&record);
    return found;
}

static int
try_swap(struct replica *replica, const struct open_ticket *ticket, uint64_t deadline_ns)
{
    struct bytes record = read_record(replica);
    struct open_tickets tickets =
        open_tickets_decode(record, replica_cluster_time_ms(replica) / 1000);
    struct wire_writer next = {0};
    int rc = -SKEIN_EEXIST;
    if (ticket->may_share || !open_tickets_hold(&tickets, ticket->node)) {
        open_tickets_add(&tickets, ticket);
        open_tickets_encode(&next, &tickets);
        const struct registry_update update = {.action = REGISTRY_SWAP,
                                               .name =
                                                   bytes_borrow(RECORD_NAME, strlen(RECORD_NAME)),
                                               .value = bytes_borrow(next.data, next.count),
                                               .expected = record};
        rc = control_update(replica, &update, deadline_ns);
    }
    wire_writer_deinit(&next);
    bytes_unref(&record);
    return rc;
}

int
open_tickets_record(struct replica *replica, const struct open_ticket *ticket, uint64_t deadline_ns)
{
    for (;;) {
        /* The registry is missing only on a witness, or while a snapshot is being loaded. */
        if (!control_registry(replica))
            return -SKEIN_ENOTLEADER;
        int rc = try_swap(replica, ticket, deadline_ns);
        if (rc != -SKEIN_ENOTFOUND)
            return rc;
        rc = control_catch_up(replica, deadline_ns);
        if (rc < 0)
            return rc;
    }
}
