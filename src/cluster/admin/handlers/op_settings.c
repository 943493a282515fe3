/* SPDX-License-Identifier: Apache-2.0 */
/* The operations on cluster-wide settings, and each node's report of its own settings. */
#include <inttypes.h>
#include <strings.h>

#include "cluster/admin/internal.h"
#include "cluster/partition/node.h"

/* After running for this long, a node has received the other nodes' reports. */
#define REPORTS_KNOWN_S 3

/* These options only create the first partition map, which stores them from then on. */
static const char *const policy_options[] = {"replicas", "read-replicas", "partitions"};

/* Add new options only at the end, because reports identify them by position. */
const char *const admin_uniform_options[ADMIN_UNIFORM_COUNT] = {
    "lease-drift-ppm", "tick-ms",          "election-ticks",  "split-bytes",
    "split-requests",  "replace-after-ms", "maxmemory-policy"};

/* ---- changing ---- */

/*
 * Returns the option that the call names. If the option cannot be set for the whole cluster, it
 * fails the call and returns NULL.
 */
static const struct skein_option *
settable_option(struct admin_call *call)
{
    const struct skein_config *config = call->admin->options.config;
    const char *name = admin_text(call->args, "name");
    struct skein_config_entry entry;
    if (!config || skein_config_get(config, name, &entry) < 0) {
        admin_fail(call, 404, "not_found", "%s is not an option; skein cluster settings lists them",
                   name);
        return NULL;
    }
    if (entry.option->live && !entry.option->secret)
        return entry.option;
    name = entry.option->name;
    for (size_t i = 0; i < BASE_COUNT_OF(policy_options); i++) {
        if (strcmp(name, policy_options[i]) == 0) {
            admin_fail(call, 409, "refused",
                       "the partition map stores %s; change it with skein cluster rebalance --%s N",
                       name, name);
            return NULL;
        }
    }
    if (entry.option->secret)
        admin_fail(call, 409, "refused",
                   "%s is a secret, which every log and backup would hold; give it to each node",
                   name);
    else
        admin_fail(call, 409, "refused",
                   "%s cannot change at run time; restart each node with the new value", name);
    return NULL;
}

/* Stores @value, or deletes the setting if that is NULL, in one log entry with the audit record. */
static void
store(struct admin_call *call, const char *name, const char *value)
{
    char key[sizeof(CLUSTER_SETTING_PREFIX) + ADMIN_NAME_MAX];
    struct wire_writer record = {0};
    snprintf(key, sizeof(key), CLUSTER_SETTING_PREFIX "%s", name);
    if (value) /* the random change id has 52 bits, so that a JSON number holds it exactly */
        cluster_setting_encode(&record,
                               &(struct cluster_setting){skein_random() >> 12 | 1, name, value});
    struct registry_update update = {.action = value ? REGISTRY_PUT : REGISTRY_DELETE,
                                     .name = bytes_borrow(key, strlen(key)),
                                     .value = bytes_borrow(record.data, record.count),
                                     .journal = ADMIN_JOURNAL_AUDIT};
    int rc = admin_journal(call->admin, &update, admin_audit_record(call), call->deadline_ns);
    wire_writer_deinit(&record);
    if (rc == -SKEIN_EAGAIN)
        admin_fail(call, 409, "refused",
                   "the cluster has %u tokens, grants, users and settings; remove some",
                   REGISTRY_RECORD_COUNT_MAX);
    else if (rc < 0 && rc != -SKEIN_ENOTFOUND) /* unsetting an absent setting succeeds */
        admin_fail_with(call, rc, "");
    else
        admin_reply(call, json_pack("{s:s,s:s?}", "name", name, "value", value));
}

/*
 * Checks that @node reports the same values as this node for the options that leases depend on. If
 * not, it fails the call and returns false.
 */
static bool
shares_timing(struct admin_call *call, uint32_t node)
{
    const struct skein_admin *admin = call->admin;
    const json_t *uniform = admin_figure(admin_report_of(admin, node, true), FIGURE_UNIFORM);
    if (json_array_size(uniform) < ADMIN_UNIFORM_LEASE_COUNT) {
        admin_fail(call, 409, "refused",
                   "leases need the same timing on all nodes, but node %u has not reported its "
                   "options; try again when it is up",
                   node);
        return false;
    }
    for (size_t i = 0; i < ADMIN_UNIFORM_LEASE_COUNT; i++) {
        const char *name = admin_uniform_options[i];
        uint64_t value = (uint64_t)json_integer_value(json_array_get(uniform, i));
        if (value == config_number(admin->options.config, name))
            continue;
        admin_fail(call, 409, "refused",
                   "leases need the same timing on all nodes, but nodes %u and %u differ in --%s; "
                   "restart one with the other's value",
                   admin->node, node, name);
        return false;
    }
    return true;
}

static bool
all_share_timing(struct admin_call *call)
{
    struct node_list nodes;
    admin_nodes(call->admin, &nodes);
    for (uint32_t i = 0; i < nodes.count; i++) {
        uint32_t node = node_list_at(&nodes, i);
        if (node != call->admin->node && !shares_timing(call, node))
            return false;
    }
    return true;
}

bool
admin_change_suits_cluster(struct admin_call *call, struct skein_setting change)
{
    struct skein_config_entry entry;
    const struct skein_config *config = call->admin->options.config;
    if (!change.value || !config || skein_config_get(config, change.name, &entry) < 0)
        return true;
    if (strcmp(entry.option->name, "read-level") == 0 && strcasecmp(change.value, "lease") == 0)
        return all_share_timing(call);
    if (strcmp(entry.option->name, "voters") != 0 || strcmp(change.value, "0") == 0 ||
        admin_has_discovery(call->admin))
        return true;
    admin_fail(call, 409, "refused",
               "voters has no effect without --discover; change the voters with skein cluster add, "
               "promote, demote or remove");
    return false;
}

void
admin_set_setting(struct admin_call *call)
{
    const struct skein_option *option = settable_option(call);
    char why[512];
    if (!option) { /* mask the value, which is logged next and may be a password */
        json_object_set_new(call->args, "value", json_string(SKEIN_CONFIG_MASK));
        return;
    }
    struct skein_setting change = {option->name, admin_text(call->args, "value")};
    if (config_check_change(call->admin->options.config, change, why) < 0)
        admin_fail(call, 409, "refused", "%s", why);
    else if (admin_change_suits_cluster(call, change))
        store(call, change.name, change.value);
}

void
admin_unset_setting(struct admin_call *call)
{
    const struct skein_option *option = settable_option(call);
    if (option)
        store(call, option->name, NULL);
}

/* ---- listing ---- */

static json_t *
describe_setting(struct skein_admin *admin, const struct node_list *nodes,
                 struct cluster_setting setting)
{
    json_t *pending = json_array(), *absent = json_array();
    for (uint32_t i = 0; i < nodes->count; i++) {
        uint32_t node = node_list_at(nodes, i);
        const json_t *applied = admin_figure(admin_report_of(admin, node, true), FIGURE_SETTINGS);
        if (!applied)
            json_array_append_new(absent, json_integer(node));
        else if ((uint64_t)admin_integer(applied, setting.name) != setting.change_id)
            json_array_append_new(pending, json_integer(node));
    }
    return json_pack("{s:s,s:o,s:o,s:o}", "name", setting.name, "value",
                     setting.value ? admin_json_format("%s", setting.value) : json_null(),
                     "pending", pending, "absent", absent);
}

void
admin_list_settings(struct admin_call *call)
{
    struct skein_admin *admin = call->admin;
    if (admin_is_witness(admin)) {
        admin_fail(call, 503, "witness",
                   "this node is a witness, which stores no settings; ask another node");
        return;
    }
    int rc = root_access_sync(admin->root, call->deadline_ns);
    struct table *registry = root_access_view(admin->root).registry;
    if (rc < 0 || !registry) {
        admin_fail_with(call, rc < 0 ? rc : -SKEIN_EBUSY, "");
        return;
    }
    const struct skein_config *config = admin->options.config;
    struct skein_config_entry entry;
    struct wire_writer out = {0};
    struct node_list nodes;
    json_t *list = json_array();
    admin_nodes(admin, &nodes);
    cluster_settings_export(registry, &out);
    struct bytes exported = bytes_borrow(out.data, out.count);
    for (size_t i = 0; config && skein_config_at(config, i, &entry); i++)
        if (entry.option->live && !entry.option->secret)
            json_array_append_new(
                list, describe_setting(admin, &nodes,
                                       cluster_settings_find(exported, entry.option->name)));
    wire_writer_deinit(&out);
    admin_reply(call, json_pack("{s:o}", "settings", list));
}

/* ---- this node's report ---- */

/* **Ownership**: takes @message and @fix. */
static void
add_conflict(struct node_report *report, bool is_warning, json_t *message, json_t *fix)
{
    admin_append_figure(
        report, FIGURE_SETTING_CONFLICTS,
        json_pack("{s:b,s:o,s:o}", "warning", is_warning, "message", message, "fix", fix));
}

static void
report_policy(struct skein_config *config, const struct partition_map *map,
              struct node_report *report)
{
    const uint32_t stored[BASE_COUNT_OF(policy_options)] = {
        map->policy.replica_count, map->policy.read_replica_count, map->policy.partition_count};
    for (size_t i = 0; i < BASE_COUNT_OF(policy_options); i++) {
        const char *name = policy_options[i];
        config_note_in_force(config, name, stored[i], SKEIN_CONFIG_CLUSTER);
        /*
         * A value of 0 counts as not given. It is the default, which templates and skein dev pass
         * explicitly.
         */
        uint64_t own = config_is_given(config, name) ? config_number(config, name) : 0;
        /* --partitions is only a minimum. */
        bool is_met = strcmp(name, "partitions") == 0 &&
                      (own < stored[i] || own <= partition_map_owning_count(map));
        if (own == 0 || own == stored[i] || is_met)
            continue;
        bool promises_more_copies =
            strcmp(name, "replicas") == 0 && stored[i] != 0 && own > stored[i];
        add_conflict(
            report, promises_more_copies,
            admin_json_format("--%s %" PRIu64 " has no effect, because the cluster has stored %u",
                              name, own, stored[i]),
            promises_more_copies
                ? admin_json_format("run skein cluster rebalance --%s %" PRIu64
                                    ", or correct the flag",
                                    name, own)
                : admin_json_format("remove the flag on that node, or make it %u", stored[i]));
    }
}

static void
report_applied(const struct skein_config *config, struct node_report *report)
{
    struct skein_config_entry entry;
    json_t *applied = json_object();
    for (size_t i = 0; skein_config_at(config, i, &entry); i++) {
        struct config_cluster_state state = config_cluster_state(config, i);
        const char *name = entry.option->name;
        if (state.change_id)
            json_object_set_new(applied, name, json_integer((json_int_t)state.change_id));
        /* Observers see problems but not the configuration, so the values are left out. */
        if (state.own_value)
            add_conflict(
                report, false,
                admin_json_format(
                    "--%s has no effect, because the cluster has stored another value", name),
                admin_json_format("remove the option on that node, or run skein cluster unset %s",
                                  name));
        if (state.runtime_value)
            add_conflict(
                report, false,
                admin_json_format("a change at run time overrides the cluster's %s", name),
                admin_json_format("run skein cluster set %s VALUE to remove the override", name));
    }
    admin_put_figure(report, FIGURE_SETTINGS, applied);
}

void
admin_report_settings(struct skein_admin *admin, struct node_report *report)
{
    struct skein_config *config = admin->options.config;
    const struct partition_map *map = partition_shard_map(admin->partitions);
    if (!config)
        return;
    json_t *uniform = json_array();
    size_t uniform_count =
        admin_is_witness(admin) ? ADMIN_UNIFORM_LEASE_COUNT : ADMIN_UNIFORM_COUNT;
    for (size_t i = 0; i < uniform_count; i++)
        json_array_append_new(
            uniform, json_integer((json_int_t)config_number(config, admin_uniform_options[i])));
    admin_put_figure(report, FIGURE_UNIFORM, uniform);
    if (admin_is_witness(admin))
        return;
    report_applied(config, report);
    if (config_number(config, "voters") && !admin_has_discovery(admin) &&
        report_number(report, FIGURE_UPTIME_SECONDS) > REPORTS_KNOWN_S)
        add_conflict(
            report, false, json_string("--voters has no effect without --discover"),
            json_string("remove the option on that node, or run skein cluster unset voters"));
    if (map)
        report_policy(config, map, report);
    if (admin->settings.refusal[0])
        add_conflict(report, true,
                     admin_json_format("a setting of the cluster cannot be applied: %s",
                                       admin->settings.refusal),
                     json_string("remove that cause, or run skein cluster unset NAME"));
}
