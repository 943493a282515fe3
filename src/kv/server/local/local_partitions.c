/* SPDX-License-Identifier: Apache-2.0 */
/* SKEIN PARTITIONS, and the subcommands that change the partition map. */
#include <inttypes.h>
#include <stdio.h>

#include "cluster/partition/operator.h"
#include "kv/server/local.h"
#include "skein/shard.h"

/* An error reply has room for about this many. */
#define NAMED_MEMBERS_BYTES_MAX 380

bool
kv_local_is_partitioned(const struct kv_face *face)
{
    return face->layout->epoch > 0 || !face->options.replica;
}

bool
kv_local_needs_root(struct kv_local *local)
{
    struct partition_survey survey;
    struct wire_writer list = {0};
    if (local->face->options.replica)
        return false;
    partition_survey(local->face->partitions, 0, &survey);
    for (uint32_t i = 0; i < survey.node_count; i++) {
        const struct partition_node_summary *node = &survey.nodes[i];
        if (node->is_member && node->is_up && node->client[0] &&
            list.count + strlen(node->client) < NAMED_MEMBERS_BYTES_MAX)
            kv_local_printf(&list, "%s%s", list.count ? "," : "", node->client);
    }
    wire_put_u8(&list, 0);
    kv_reply_errorf(local->out, KV_DATA_NODE_ERROR "%s", (const char *)list.data);
    wire_writer_deinit(&list);
    partition_survey_deinit(&survey);
    return true;
}

/* ---- PARTITIONS ---- */

static void
put_holders(struct wire_writer *text, const char *name, const struct partition_summary *partition,
            enum partition_role role)
{
    uint32_t count = 0;
    kv_local_printf(text, " %s=", name);
    for (uint32_t i = 0; i < partition->holder_count; i++)
        if (partition->holders[i].role == role)
            kv_local_printf(text, "%s%u", count++ ? "," : "", partition->holders[i].node);
    if (count == 0)
        kv_local_printf(text, "-");
}

static void
put_replica(struct wire_writer *text, const struct holding *holding)
{
    kv_local_printf(text,
                    "replica:%u node=%u root=%d state=%s lag=%" PRId64 " keys=%" PRId64
                    " term=%" PRIu64 " index=%" PRIu64 "\r\n",
                    holding->partition, holding->node, holding->is_root,
                    holding_state_name(holding->state), holding->lag_entries, holding->key_count,
                    holding->last_term, holding->last_index);
}

static void
list_partitions(struct kv_local *local, uint32_t partition)
{
    struct partition_survey survey;
    struct wire_writer text = {0};
    const struct skein_partition_policy *policy = &survey.policy;
    partition_survey_fully(local->face->partitions, partition, &survey);
    kv_local_printf(&text, "node:%u\r\nepoch:%u\r\ncurrent:%d\r\nsettled:%d\r\n", survey.node,
                    survey.epoch, survey.current, survey.settled);
    kv_local_printf(&text,
                    "policy_partitions:%u\r\npolicy_replicas:%u\r\npolicy_read_replicas:%u\r\n"
                    "policy_bytes_per_second:%" PRIu64 "\r\npolicy_moves:%u\r\n",
                    policy->partition_count, policy->replica_count, policy->read_replica_count,
                    policy->move_bytes_per_second, policy->move_count_max);
    for (uint32_t i = 0; i < survey.count; i++) {
        const struct partition_summary *one = &survey.partitions[i];
        kv_local_printf(&text, "partition:%u slots=%u-%u leader=%u state=%s", one->id,
                        one->first_slot, one->last_slot, one->leader, one->state);
        put_holders(&text, "voters", one, PARTITION_VOTER);
        put_holders(&text, "readers", one, PARTITION_LEARNER);
        put_holders(&text, "leaving", one, PARTITION_LEAVING);
        kv_local_printf(&text, "\r\n");
    }
    for (uint32_t i = 0; i < survey.node_count; i++) {
        const struct partition_node_summary *node = &survey.nodes[i];
        kv_local_printf(&text,
                        "host:%u address=%s client=%s member=%d up=%d state=%s slots=%u "
                        "replicas=%u leads=%u zone=%s\r\n",
                        node->node, node->address, node->client[0] ? node->client : "-",
                        node->is_member, node->is_up, node->state, node->slot_count,
                        node->replica_count, node->leader_count, node->zone);
    }
    for (size_t i = 0; i < survey.holdings.count; i++)
        put_replica(&text, &survey.holdings.list[i]);
    if (survey.best_node)
        kv_local_printf(&text, "best_replica:%u\r\n", survey.best_node);
    kv_reply_bulk(local->out, text.data, text.count);
    wire_writer_deinit(&text);
    partition_survey_deinit(&survey);
}

/* ---- changes ---- */

static bool
parse_number(const struct kv_arg *arg, const char *what, int64_t min, int64_t max, int64_t *out,
             char why[256])
{
    if (kv_resp_integer(arg->data, arg->count, out) && *out >= min && *out <= max)
        return true;
    snprintf(why, 256, "%s is a number from %" PRId64 " to %" PRId64 ", not \"%.*s\"", what, min,
             max, (int)(arg->count < 40 ? arg->count : 40), (const char *)arg->data);
    return false;
}

static bool
parse_u32(const struct kv_arg *arg, const char *what, uint32_t min, uint32_t max, uint32_t *out,
          char why[256])
{
    int64_t number = 0;
    bool ok = parse_number(arg, what, min, max, &number, why);
    *out = (uint32_t)number;
    return ok;
}

static bool
parse_policy(const struct kv_arg *argv, uint32_t argc, struct partition_order *order, char why[256])
{
    const struct {
        const char *name;
        int64_t *field, max;
    } fields[] = {{"PARTITIONS", &order->partitions, SKEIN_PARTITION_COUNT_MAX},
                  {"REPLICAS", &order->replicas, SKEIN_PARTITION_REPLICAS_MAX},
                  {"READ-REPLICAS", &order->read_replicas, SKEIN_PARTITION_READ_REPLICAS_MAX},
                  {"BYTES-PER-SECOND", &order->bytes_per_second, PARTITION_RATE_MAX},
                  {"MOVES", &order->moves, SKEIN_PARTITION_COUNT_MAX}};
    for (size_t k = 0; k < BASE_COUNT_OF(fields); k++)
        *fields[k].field = PARTITION_UNCHANGED;
    for (uint32_t i = 0; i < argc; i += 2) {
        size_t k = 0;
        while (k < BASE_COUNT_OF(fields) && !kv_local_is(&argv[i], fields[k].name))
            k++;
        if (k == BASE_COUNT_OF(fields) || i + 1 == argc) {
            snprintf(why, 256,
                     "REBALANCE takes PARTITIONS, REPLICAS, READ-REPLICAS, BYTES-PER-SECOND and "
                     "MOVES, each with a number");
            return false;
        }
        if (!parse_number(&argv[i + 1], fields[k].name, 0, fields[k].max, fields[k].field, why))
            return false;
    }
    return true;
}

static bool
parse_order(const struct kv_local *local, const struct kv_arg *argv, uint32_t argc,
            struct partition_order *order, char why[256])
{
    switch (order->kind) {
    case PARTITION_ORDER_REBALANCE:
        return parse_policy(argv, argc, order, why);
    case PARTITION_ORDER_SPLIT:
        return parse_u32(&argv[0], "a partition", 0, INT32_MAX, &order->partition, why) &&
               (argc == 1 ||
                parse_u32(&argv[1], "a slot", 1, KV_SLOT_COUNT - 1, &order->slot, why));
    case PARTITION_ORDER_MOVE:
        return parse_u32(&argv[0], "a partition", 0, INT32_MAX, &order->partition, why) &&
               parse_u32(&argv[1], "a node", 1, UINT16_MAX, &order->peer.node, why) &&
               parse_u32(&argv[2], "a node", 1, UINT16_MAX, &order->to, why);
    case PARTITION_ORDER_RECOVER:
        order->peer.node = PARTITION_BEST;
        return parse_u32(&argv[0], "a partition", 0, INT32_MAX, &order->partition, why) &&
               (argc == 1 || parse_u32(&argv[1], "a node", 0, UINT16_MAX, &order->peer.node, why));
    case PARTITION_ORDER_ATTACH:
        if (!kv_local_parse_node(local, &argv[0], &order->peer, why))
            return false;
        snprintf(why, 256, "the node needs its peer address, as in 16=127.0.0.1:7116");
        return order->peer.addr.port != 0;
    default:
        return parse_u32(&argv[0], "a node", 1, UINT16_MAX, &order->peer.node, why);
    }
}

static void
give_order(struct kv_local *local, enum partition_order_kind kind, const struct kv_arg *argv,
           uint32_t argc)
{
    struct partition_order order = {.kind = kind};
    char why[512];
    if (kv_local_needs_root(local))
        return;
    if (!parse_order(local, argv, argc, &order, why)) {
        kv_reply_errorf(local->out, "ERR %s", why);
        return;
    }
    int rc = partition_order(local->face->partitions, &order,
                             skein_deadline_in(local->face->options.command_timeout_ns), why);
    if (rc == 0)
        kv_reply_simple(local->out, "STARTED");
    else
        kv_reply_errorf(local->out, "%s %s",
                        rc == -SKEIN_EREFUSED  ? "REFUSED"
                        : rc == -SKEIN_EFORMAT ? "NOTYET"
                                               : "UNKNOWN",
                        why);
}

static void
can_stop(struct kv_local *local, const struct kv_arg *node_arg)
{
    char why[512];
    uint32_t node;
    if (kv_local_needs_root(local))
        return;
    int rc = parse_u32(node_arg, "a node", 1, UINT16_MAX, &node, why)
                 ? partition_can_stop(local->face->partitions, node, why)
                 : -SKEIN_EINVALID;
    if (rc == 0)
        kv_reply_simple(local->out, "OK");
    else
        kv_reply_errorf(local->out, "%s %s",
                        rc == -SKEIN_EREFUSED    ? "REFUSED"
                        : rc == -SKEIN_ENOLEADER ? "NOTLEADER"
                        : rc == -SKEIN_ENOTFOUND ? "NOMEMBER"
                                                 : "ERR",
                        why);
}

bool
kv_local_partitions(struct kv_local *local, const struct kv_arg *argv, uint32_t argc)
{
    static const struct {
        const char *name;
        enum partition_order_kind kind;
        uint32_t min, max; /* of its arguments */
    } orders[] = {{"rebalance", PARTITION_ORDER_REBALANCE, 0, 10},
                  {"drain", PARTITION_ORDER_DRAIN, 1, 1},
                  {"undrain", PARTITION_ORDER_UNDRAIN, 1, 1},
                  {"split", PARTITION_ORDER_SPLIT, 1, 2},
                  {"move", PARTITION_ORDER_MOVE, 3, 3},
                  {"attach", PARTITION_ORDER_ATTACH, 1, 1},
                  {"detach", PARTITION_ORDER_DETACH, 1, 1},
                  {"recover", PARTITION_ORDER_RECOVER, 1, 2}};
    for (size_t i = 0; i < BASE_COUNT_OF(orders); i++) {
        if (!kv_local_is(&argv[1], orders[i].name))
            continue;
        if (argc - 2 < orders[i].min || argc - 2 > orders[i].max)
            kv_local_wrong_arity(local, "skein", orders[i].name);
        else
            give_order(local, orders[i].kind, argv + 2, argc - 2);
        return true;
    }
    bool lists = kv_local_is(&argv[1], "partitions");
    uint32_t partition = HOLDINGS_ALL;
    char why[256];
    if (!lists && !kv_local_is(&argv[1], "can-stop"))
        return false;
    if (lists ? argc > 3 : argc != 3)
        kv_local_wrong_arity(local, "skein", lists ? "partitions" : "can-stop");
    else if (!lists)
        can_stop(local, &argv[2]);
    else if (argc == 2 || parse_u32(&argv[2], "a partition", 0, INT32_MAX, &partition, why))
        list_partitions(local, partition);
    else
        kv_reply_errorf(local->out, "ERR %s", why);
    return true;
}
