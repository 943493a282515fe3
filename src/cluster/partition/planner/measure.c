/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Each poll tells the planner the measurements of the partitions that the node leads (load.h), and
 * carries the section of the node's report with its available space (room.h). An operator's order
 * is checked on the node that receives it, perhaps before there is a map, so that node asks the
 * others directly:
 *
 *   request to PEER_ROOM: empty        reply: the measurements | the section REPORT_SPACE
 */
#include "base/amount.h"
#include "cluster/partition/internal.h"
#include "cluster/partition/timeouts.h"
#include "cluster/partition/node_list.h"
#include "peer/call.h"
#include "core/process/headroom.h"
#include "disk/account.h"
#include "peer/previous/previous.h"
#include "replica/control.h"
#include "replica/inspect.h"
#include "replica/replica.h"

/*
 * Idle partitions are reported this often. That suffices, because the root keeps a measurement for
 * five seconds (load.c), and a poll is sent every second.
 */
#define DORMANT_REPORT_NS (2500 * MS_NS)
/* Bounds on the measured ratio of stored size to data size, because a table on disk may have much
 * garbage, or many changes that are not written yet. */
#define PERCENT_MAX 300u
#define PERCENT_ON_DISK_MIN 100u

struct measuring {
    struct partition_host *host;
    bool is_poll;
    struct partition_reports led;
    struct partition_holdings all;
};

/* The replicas of a shard share one driver, so any of them tells. */
static bool
was_dormant(const struct partition_shard *shard, uint64_t since_ns)
{
    const struct replica *any =
        list_is_empty(&shard->part_replicas)
            ? NULL
            : LIST_ENTRY(shard->part_replicas.prev, struct part_replica, link)->replica;
    return any && replica_driver_was_dormant(any, since_ns);
}

static bool
has_reported_lately(const struct partition_shard *shard)
{
    return skein_now_ns() < shard->reported_ns + DORMANT_REPORT_NS &&
           was_dormant(shard, shard->reported_ns);
}

struct idleness {
    struct partition_host *host;
    uint64_t since_ns;
    bool is_idle;
};

static int64_t
check_idleness(void *arg)
{
    struct idleness *idleness = arg;
    const struct partition_shard *shard = partition_host_shard(idleness->host);
    idleness->is_idle &=
        list_is_empty(&shard->part_replicas) || was_dormant(shard, idleness->since_ns);
    return 0;
}

bool
measure_was_idle(struct partition_host *host, uint64_t since_ns)
{
    struct idleness idleness = {host, since_ns, true};
    partition_on_all(check_idleness, &idleness);
    return idleness.is_idle;
}

uint64_t
measure_bytes(const struct partition_host *host, struct replica *replica)
{
    const struct partition_hooks *hooks = host->options.hooks;
    if (!hooks->count_bytes || control_is_witness(replica) || !replica_machine_is_whole(replica))
        return 0;
    return hooks->count_bytes(replica);
}

/* A partition that is still dropping the other half's keys (not @is_settled) is not reported,
 * because it would seem to need another split. */
static void
measure_replica(struct measuring *measuring, uint32_t id, struct replica *replica, bool is_settled)
{
    const struct partition_hooks *hooks = measuring->host->options.hooks;
    struct partition_holdings *holdings = &partition_host_shard(measuring->host)->holdings;
    uint64_t bytes = measure_bytes(measuring->host, replica);
    holdings->bytes += bytes;
    if (!is_settled)
        return;
    if (bytes >= PARTITION_SMALL_BYTES && hooks->count_stored_bytes) {
        holdings->sampled_bytes += bytes;
        holdings->stored_bytes += hooks->count_stored_bytes(replica);
    }
    if (replica_leads(replica) && replica_machine_is_whole(replica))
        partition_reports_put(&measuring->led,
                              &(struct partition_measure){.id = id,
                                                          .generation = fence_generation(replica),
                                                          .bytes = bytes,
                                                          .requests = replica_load(replica)});
}

static void
measure_replicas(struct measuring *measuring, struct partition_shard *shard)
{
    struct replica *root = shard->map || shard->index ? NULL : shard->host->options.root;
    shard->holdings = (struct partition_holdings){0};
    if (measuring->is_poll)
        shard->reported_ns = skein_now_ns();
    for (uint32_t i = 0; root && i < replica_group_count(root); i++)
        measure_replica(measuring, i, replica_group(root, i), true);
    list_for_each (link, &shard->part_replicas) {
        const struct part_replica *one = LIST_ENTRY(link, struct part_replica, link);
        const struct partition *partition = part_replica_partition(one, shard->map);
        if (one->replica)
            measure_replica(measuring, one->id, one->replica, partition && !partition->pruning);
    }
}

static int64_t
measure_shard(void *arg)
{
    struct measuring *measuring = arg;
    struct partition_shard *shard = partition_host_shard(measuring->host);
    if (!measuring->is_poll || !has_reported_lately(shard))
        measure_replicas(measuring, shard);
    measuring->all.bytes += shard->holdings.bytes;
    measuring->all.sampled_bytes += shard->holdings.sampled_bytes;
    measuring->all.stored_bytes += shard->holdings.stored_bytes;
    return 0;
}

/*
 * The history and retained logs count as available, because they are deleted to make space for a
 * new replica. Part of the disk reserve is held back, so that copying a replica fails before
 * clients' writes do.
 */
uint64_t
measure_disk_room(const struct partition_host *host)
{
    const struct account_disk disk = account_disk(host->options.replica.account);
    return amount_less(disk.slack_bytes, disk.reserve_bytes / 4);
}

static struct partition_room
measure_room(const struct partition_host *host, const struct partition_holdings *all)
{
    const struct partition_options *options = &host->options;
    const struct partition_hooks *hooks = options->hooks;
    struct partition_room room = {.is_on_disk = options->replica.machine_ops->persist != NULL,
                                  .divides = options->replica.machine_ops->divide != NULL,
                                  .held_bytes = all->bytes,
                                  .limit_bytes =
                                      hooks->limit_bytes ? hooks->limit_bytes(options->owner) : 0,
                                  .memory_bytes = account_memory_room(options->replica.account),
                                  .disk_bytes = measure_disk_room(host)};
    room.memory_bytes =
        amount_min(room.memory_bytes, admission_amount(headroom_available(MEMORY_FOR_SPLIT)));
    room.writable_bytes = hooks->room_bytes ? hooks->room_bytes(options->owner) : UINT64_MAX;
    room.evicts = hooks->evicts && hooks->evicts(options->owner);
    if (room.is_on_disk)
        room.limit_bytes = 0;
    if (all->sampled_bytes) {
        uint64_t percent = 100 * all->stored_bytes / all->sampled_bytes + 1;
        percent = amount_max(percent, room.is_on_disk ? PERCENT_ON_DISK_MIN : 0);
        room.percent = (uint16_t)amount_min(percent, PERCENT_MAX);
    }
    return room;
}

/* ---- sending and receiving the measurements ---- */

void
measure_put_partitions(struct partition_host *host, bool is_poll, struct wire_writer *out)
{
    struct reports *reports = reports_of(host->options.link);
    struct measuring measuring = {host, is_poll};
    struct node_report figures = {0};
    partition_on_all(measure_shard, &measuring);
    const struct partition_room room = measure_room(host, &measuring.all);
    partition_room_to_report(&room, &figures);
    reports_publish(reports, REPORT_SPACE, &figures);
    previous_space_put_first(reports, out);
    partition_report_encode(out, &measuring.led);
    partition_reports_deinit(&measuring.led);
}

void
measure_put_space(struct partition_host *host, struct wire_writer *out)
{
    struct reports *reports = reports_of(host->options.link);
    previous_space_put_rest(reports, out);
    reports_attach(reports, REPORT_SPACE, out);
}

bool
measure_take_space(struct partition_host *host, uint32_t from, struct wire_reader *in)
{
    struct reports *reports = reports_of(host->options.link);
    return previous_space_take_rest(reports, from, in) || reports_take(reports, from, in);
}

struct partition_room
measure_room_of(struct partition_host *host, uint32_t node)
{
    return partition_room_of_report(
        reports_last(reports_of(host->options.link), REPORT_SPACE, node));
}

int
measure_serve(void *host, const struct peer_request *request, struct wire_writer *reply)
{
    measure_put_partitions(host, false, reply);
    measure_put_space(host, reply);
    return 0;
}

struct inquiry {
    struct partition_host *host;
    const struct partition_map *map;
    struct partition_load *load;
};

static int64_t
ask_nodes(void *arg)
{
    const struct inquiry *inquiry = arg;
    const struct partition_map *map = inquiry->map;
    struct partition_shard *shard = inquiry->host->shards[0];
    struct partition_reports reports = {0};
    struct node_list all = {0}, up = {0};
    if (inquiry->host->options.hooks->count_bytes)
        node_list_add_cluster(&all, NULL, map, PARTITION_NODE_NO_DATA);
    for (uint32_t i = 0; i < all.count; i++)
        if (partition_node_is_up(shard, node_list_at(&all, i)))
            node_list_add(&up, node_list_at(&all, i));
    const struct peer_call call = {
        PEER_ROOM, .deadline_ns = timeouts_deadline(partition_timeouts(shard), TIMEOUT_ROUND)};
    struct peer_replies replies =
        peer_call_all(partition_peer_node(shard), up.numbers, up.count, &call);
    for (uint32_t i = 0; i < replies.count; i++) {
        const struct peer_reply *reply = &replies.list[i];
        struct wire_reader in = wire_reader_of(reply->body.data, reply->body.count);
        previous_space_take_first(reports_of(inquiry->host->options.link), &in);
        if (partition_report_take(&reports, &in, skein_now_ns()) &&
            measure_take_space(inquiry->host, reply->node, &in))
            inquiry->load->rooms[partition_map_node(map, reply->node) - map->nodes] =
                measure_room_of(inquiry->host, reply->node);
    }
    partition_load_fill(inquiry->load, map, &reports, skein_now_ns());
    partition_reports_deinit(&reports);
    peer_replies_deinit(&replies);
    return 0;
}

struct partition_load
measure_ask(struct partition_host *host, const struct partition_map *map)
{
    struct partition_load load = {.rooms = mem_zalloc(map->node_count * sizeof *load.rooms)};
    partition_on_shard(0, ask_nodes, &(struct inquiry){host, map, &load});
    return load;
}
