/* SPDX-License-Identifier: Apache-2.0 */
/* The partition map. */
#include "cluster/admin/restored.h"
#include "cluster/partition/operator.h"

static json_t *
holders_of(const struct partition_summary *partition, enum partition_role role)
{
    json_t *list = json_array();
    for (uint32_t i = 0; i < partition->holder_count; i++) {
        const struct partition_holder *holder = &partition->holders[i];
        /* A reader is known not to vote, which a demoted voter is only when its move has ended. */
        if ((holder->is_demoted ? PARTITION_LEAVING : holder->role) == role)
            json_array_append_new(list, json_integer(holder->node));
    }
    return list;
}

static json_t *
describe_partition(const struct partition_summary *one)
{
    return json_pack("{s:I,s:i,s:i,s:o,s:s,s:o,s:o,s:o}", "id", (json_int_t)one->id, "first_slot",
                     (int)one->first_slot, "last_slot", (int)one->last_slot, "leader",
                     admin_json_count(one->leader ? (int64_t)one->leader : -1), "state", one->state,
                     "voters", holders_of(one, PARTITION_VOTER), "readers",
                     holders_of(one, PARTITION_LEARNER), "leaving",
                     holders_of(one, PARTITION_LEAVING));
}

static json_t *
text_or_null(const char *text)
{
    return text[0] ? admin_json_format("%s", text) : json_null();
}

static json_t *
describe_node(const struct partition_node_summary *node)
{
    return json_pack("{s:i,s:b,s:b,s:s,s:o,s:o,s:o,s:i,s:i,s:i}", "node", (int)node->node, "member",
                     node->is_member, "up", node->is_up, "state", node->state, "address",
                     admin_json_format("%s", node->address), "client", text_or_null(node->client),
                     "zone", text_or_null(node->zone), "slots", (int)node->slot_count, "replicas",
                     (int)node->replica_count, "leads", (int)node->leader_count);
}

static json_t *
describe_replica(const struct replica_report *one)
{
    return json_pack(
        "{s:I,s:i,s:b,s:s,s:o,s:o,s:I,s:I}", "partition", (json_int_t)one->partition, "node",
        (int)one->node, "root", one->is_root, "state", replica_report_state_name(one->state),
        "lag_entries", admin_json_count(one->lag_entries), "keys", admin_json_count(one->key_count),
        "last_term", (json_int_t)one->last_term, "last_index", (json_int_t)one->last_index);
}

static json_t *
count_or_null(uint64_t count)
{
    return count ? json_integer((json_int_t)count) : json_null();
}

static json_t *
describe_outlook(const struct replica_context *context)
{
    const struct partition_outlook none = {0}, *outlook = context ? &context->outlook : &none;
    return json_pack("{s:o,s:o,s:o,s:o}", "left_bytes", count_or_null(outlook->left_bytes), "lack",
                     text_or_null(outlook->lack), "aborts", count_or_null(outlook->abort_count),
                     "abort_reason", text_or_null(outlook->abort_reason));
}

/* Frees @map_status. */
static void
reply_with_map(struct admin_call *call, struct partition_map_status map_status)
{
    json_t *partitions = json_array(), *nodes = json_array(), *replicas = json_array();
    for (uint32_t i = 0; i < map_status.count; i++)
        json_array_append_new(partitions, describe_partition(&map_status.partitions[i]));
    for (uint32_t i = 0; i < map_status.node_count; i++)
        json_array_append_new(nodes, describe_node(&map_status.nodes[i]));
    for (size_t i = 0; i < map_status.replica_reports.count; i++)
        json_array_append_new(replicas, describe_replica(&map_status.replica_reports.list[i]));
    json_t *policy =
        json_pack("{s:i,s:i,s:i,s:I,s:i}", "partitions", (int)map_status.policy.partition_count,
                  "replicas", (int)map_status.policy.replica_count, "read_replicas",
                  (int)map_status.policy.read_replica_count, "bytes_per_second",
                  (json_int_t)map_status.policy.move_bytes_per_second, "moves",
                  (int)map_status.policy.move_count_max);
    admin_reply(
        call,
        json_pack("{s:b,s:I,s:b,s:b,s:o,s:o,s:o,s:o,s:o,s:o}", "partitioned", map_status.epoch > 0,
                  "epoch", (json_int_t)map_status.epoch, "current", map_status.current, "settled",
                  map_status.settled, "policy", policy, "partitions", partitions, "nodes", nodes,
                  "outlook", describe_outlook(map_status.replica_reports.context), "replicas",
                  replicas, "best_replica",
                  admin_json_count(map_status.best_node ? (int64_t)map_status.best_node : -1)));
    if (call->is_command) /* only its reply says who has answered */
        json_object_set_new(call->json, "node", json_integer(map_status.node));
    partition_map_status_deinit(&map_status);
}

void
admin_list_partitions(struct admin_call *call)
{
    struct partition_map_status map_status;
    uint32_t id = (uint32_t)admin_integer_or(call->args, "partition", REPLICA_REPORTS_ALL);
    partition_map_status_fully(call->subject.partitions, id, &map_status);
    bool may_exist =
        id == REPLICA_REPORTS_ALL || !map_status.current || map_status.replica_reports.count > 0;
    for (uint32_t i = 0; i < map_status.count; i++)
        may_exist |= map_status.partitions[i].id == id;
    if (may_exist) {
        reply_with_map(call, map_status);
        return;
    }
    admin_fail(call, 404, "not_found", "the cluster has no partition %u", id);
    partition_map_status_deinit(&map_status);
}

void
admin_can_stop(struct admin_call *call)
{
    char why[512] = "";
    uint32_t node = (uint32_t)admin_integer(call->args, "node");
    int rc = partition_can_stop(call->subject.partitions, node, why);
    if (rc == 0 || rc == -SKEIN_EREFUSED)
        admin_reply(call, json_pack("{s:i,s:b,s:o}", "node", (int)node, "can_stop", rc == 0,
                                    "reason", text_or_null(why)));
    else
        admin_fail_with(call, rc, why);
}

void
admin_reserve_stop(struct admin_call *call)
{
    char why[512] = "";
    uint32_t node = (uint32_t)admin_integer(call->args, "node");
    int64_t valid_s = admin_integer_or(call->args, "valid_seconds", PARTITION_RESERVE_S_DEFAULT);
    bool is_reserved;
    int rc = partition_reserve_stop(call->subject.partitions, node, (uint32_t)valid_s,
                                    admin_is_true(call->args, "exclusive"), &is_reserved, why);
    if (rc == 0 || rc == -SKEIN_EREFUSED)
        admin_reply(call, json_pack("{s:i,s:b,s:b,s:o}", "node", (int)node, "can_stop", rc == 0,
                                    "reserved", is_reserved, "reason", text_or_null(why)));
    else
        admin_fail_with(call, rc, why);
}

void
admin_release_stop(struct admin_call *call)
{
    char why[512] = "";
    uint32_t node = (uint32_t)admin_integer(call->args, "node");
    int rc = partition_release_stop(call->subject.partitions, node, why);
    if (rc == 0)
        admin_reply(call, json_pack("{s:i}", "node", (int)node));
    else
        admin_fail_with(call, rc, why);
}

static void
give_order(struct admin_call *call, const struct partition_order *order)
{
    char why[512];
    int rc = partition_order(call->subject.partitions, order, call->deadline_ns, why);
    struct partition_map_status map_status;
    bool is_refused = rc == -SKEIN_EREFUSED || rc == -SKEIN_EFORMAT;
    if (order->kind == PARTITION_ORDER_RECOVER && !is_refused &&
        !admin_record_doubt(call, OUTBOX_DOUBT_RECOVERY))
        return;
    if (rc < 0) {
        admin_fail_with(call, is_refused ? rc : -SKEIN_EUNKNOWN, why);
        return;
    }
    if (call->is_command) /* its reply has no map */
        return;
    partition_map_status(call->subject.partitions, PARTITION_ASK_ROOT, &map_status);
    reply_with_map(call, map_status);
}

static uint32_t
number(const struct admin_call *call, const char *name)
{
    return (uint32_t)admin_integer(call->args, name);
}

void
admin_rebalance(struct admin_call *call)
{
    const json_t *args = call->args;
    give_order(
        call,
        &(struct partition_order){
            .kind = PARTITION_ORDER_REBALANCE,
            .partitions = admin_integer_or(args, "partitions", PARTITION_UNCHANGED),
            .replicas = admin_integer_or(args, "replicas", PARTITION_UNCHANGED),
            .read_replicas = admin_integer_or(args, "read_replicas", PARTITION_UNCHANGED),
            .bytes_per_second = admin_integer_or(args, "bytes_per_second", PARTITION_UNCHANGED),
            .moves = admin_integer_or(args, "moves", PARTITION_UNCHANGED),
            .force = admin_is_true(args, "force")});
}

void
admin_drain(struct admin_call *call)
{
    give_order(call,
               &(struct partition_order){PARTITION_ORDER_DRAIN, .peer.node = number(call, "node")});
}

void
admin_undrain(struct admin_call *call)
{
    give_order(call, &(struct partition_order){PARTITION_ORDER_UNDRAIN,
                                               .peer.node = number(call, "node")});
}

void
admin_split(struct admin_call *call)
{
    struct partition_bound at = partition_bound_of_slot(number(call, "slot"));
    give_order(call, &(struct partition_order){PARTITION_ORDER_SPLIT,
                                               .partition = number(call, "partition"),
                                               .at = number(call, "slot") ? &at : NULL});
}

void
admin_move(struct admin_call *call)
{
    give_order(call, &(struct partition_order){
                         PARTITION_ORDER_MOVE, .peer.node = number(call, "from"),
                         .partition = number(call, "partition"), .to = number(call, "to")});
}

void
admin_attach(struct admin_call *call)
{
    struct partition_order order = {PARTITION_ORDER_ATTACH, .peer.node = number(call, "node")};
    const char *key = admin_text(call->args, "key");
    char reason[128];
    int rc = key[0] ? skein_public_key_parse(&order.peer.key, key, strlen(key)) : 0;
    skein_assert(rc == 0); /* any ADMIN_HEX of its length is a key */
    if (replica_place_parse(admin_text(call->args, "address"), &order.peer, reason) < 0) {
        admin_fail(call, 409, "refused", "\"address\" is one address, such as db-16:7101");
        return;
    }
    if (admin_may_connect(call, &order.peer))
        give_order(call, &order);
}

void
admin_detach(struct admin_call *call)
{
    give_order(
        call, &(struct partition_order){PARTITION_ORDER_DETACH, .peer.node = number(call, "node")});
}

void
admin_recover(struct admin_call *call)
{
    uint32_t from = (uint32_t)admin_integer_or(call->args, "from", PARTITION_BEST);
    give_order(call, &(struct partition_order){PARTITION_ORDER_RECOVER, .peer.node = from,
                                               .partition = number(call, "partition")});
}
