/* SPDX-License-Identifier: Apache-2.0 */
/* Standbys, certificates, slow commands and the key browser (insight.h). */
#include <errno.h>
#include <stdio.h>

#include "base/text/hex.h"
#include "cluster/admin/internal.h"
#include "net/addr.h"
#include "replica/api/activity.h"
#include "replica/api/adapter.h"
#include "skein/cluster.h"

#define STANDBY_COUNT_MAX 256
#define CONTENDED_COUNT 10u

void
admin_use_store(struct skein_admin *admin, const struct admin_store *store)
{
    admin->insight.store = store;
}

void
admin_use_service(struct skein_admin *admin, struct admin_service service)
{
    admin->insight.service = service;
}

void
admin_use_files(struct skein_admin *admin, const char *text)
{
    admin->insight.files = text;
}

void
admin_use_standbys(struct skein_admin *admin, admin_standbys_fn *list, void *arg)
{
    admin->insight.list_standbys = list;
    admin->insight.standbys_arg = arg;
}

void
admin_report_certificates(struct node_report *report, const char *port,
                          const struct tls_watch *watch)
{
    const char *const kinds[] = {"certificate", "authority", "revocation-list"};
    const uint64_t ends_s[] = {watch->certificate_expiry_s, watch->authority_expiry_s,
                               watch->crl_expiry_s};
    for (size_t i = 0; i < BASE_COUNT_OF(kinds); i++)
        if (ends_s[i])
            admin_append_figure(report, FIGURE_CERTIFICATES,
                                json_pack("{s:s,s:s,s:I}", "port", port, "kind", kinds[i],
                                          "expires", (json_int_t)ends_s[i]));
}

json_t *
admin_describe_standbys(struct skein_admin *admin)
{
    const struct admin_insight *insight = &admin->insight;
    json_t *list = json_array();
    if (!insight->list_standbys)
        return list;
    struct skein_cluster_member *members = mem_alloc(STANDBY_COUNT_MAX * sizeof(*members));
    size_t count = insight->list_standbys(insight->standbys_arg, members, STANDBY_COUNT_MAX);
    for (const struct skein_cluster_member *one = members; one < members + count; one++) {
        char key[SKEIN_PUBLIC_KEY_TEXT_BYTES], address[NET_ADDR_TEXT_BYTES];
        json_array_append_new(
            list, json_pack("{s:o,s:s,s:s,s:o,s:b,s:b}", "name", admin_json_format("%s", one->name),
                            "key", skein_public_key_format(&one->id, key), "address",
                            net_addr_format(&one->addr, address), "zone",
                            one->zone[0] ? admin_json_format("%s", one->zone) : json_null(),
                            "witness", one->witness, "up", one->state == SKEIN_CLUSTER_ALIVE));
    }
    mem_free(members);
    return list;
}

static json_t *
describe_slow(const struct slow_command *slow)
{
    json_t *entry = json_pack("{s:I,s:s,s:i,s:I,s:s,s:I}", "time_ms", (json_int_t)slow->time_ms,
                              "command", slow->name, "more", (int)slow->more_count, "total_us",
                              (json_int_t)(slow->took_ns / 1000), "cause", slow->cause, "other_us",
                              (json_int_t)((slow->took_ns - slow->stages.total_ns) / 1000));
    for (size_t i = 0; i < TRACE_STAGE_COUNT; i++) {
        char name[32];
        snprintf(name, sizeof(name), "%s_us", trace_stage_names[i]);
        json_object_set_new(entry, name, json_integer((json_int_t)(slow->stages.ns[i] / 1000)));
    }
    json_object_set_new(entry, "partitions", json_integer(slow->transaction.partition_count));
    json_object_set_new(entry, "conflicts", json_integer(slow->transaction.conflict_count));
    return entry;
}

void
admin_report_slow(struct node_report *report, const struct slow_command *commands, uint32_t count)
{
    for (uint32_t i = 0; i < count; i++)
        admin_append_figure(report, FIGURE_SLOW_COMMANDS, describe_slow(&commands[i]));
}

void
admin_report_contended(struct node_report *report, const struct txn_contention *sum)
{
    for (uint32_t i = 0; i < sum->count && i < CONTENDED_COUNT; i++) {
        const struct txn_contended_key *key = &sum->keys[i];
        admin_append_figure(report, FIGURE_CONTENDED_KEYS,
                            json_pack("{s:o,s:b,s:I}", "hex",
                                      admin_json_hex(key->name.data, key->name.count), "cut",
                                      key->name.is_cut, "waits", (json_int_t)key->wait_count));
    }
}

const struct adapter *
admin_typed_machine(const struct skein_admin *admin)
{
    const struct adapter *machine = admin->insight.service.machine;
    return machine && machine->extras.schema ? machine : NULL;
}

void
admin_report_activity(const struct skein_admin *admin, struct node_report *report)
{
    if (!admin_typed_machine(admin))
        return;
    struct activity_view *view = activity_view(admin_typed_machine(admin)->activity);
    admin_report_slow(report, view->slow, view->slow_count);
    admin_report_contended(report, &view->contention);
    mem_free(view);
}

/* The last report of a node that is down is included, because it may show why the node failed. */
void
admin_list_slow_commands(struct admin_call *call)
{
    struct node_list nodes;
    if (!call->admin->insight.store && !admin_typed_machine(call->admin)) {
        admin_fail(call, 409, "unsupported", "this service keeps no list of slow commands");
        return;
    }
    json_t *all = json_array();
    admin_nodes(call->admin, &nodes);
    for (uint32_t m = 0; m < nodes.count; m++) {
        const uint32_t node = node_list_at(&nodes, m);
        const struct node_report *report = admin_report_of(call->admin, node, false);
        const json_t *own = admin_figure(report, FIGURE_SLOW_COMMANDS);
        for (size_t i = 0, at = 0; i < json_array_size(own); i++) {
            json_t *entry = json_copy(admin_json_at(own, i));
            while (at < json_array_size(all) && admin_integer(json_array_get(all, at), "time_ms") >=
                                                    admin_integer(entry, "time_ms"))
                at++;
            json_object_set_new(entry, "node", json_integer(node));
            json_array_insert_new(all, at, entry);
        }
    }
    admin_reply(call, json_pack("{s:o}", "commands", all));
}

static void
browse(struct admin_call *call, bool is_value)
{
    const struct admin_store *store = call->admin->insight.store;
    const struct admin_caller *caller = &call->caller;
    struct admin_browse browse = {
        .args = call->args, .client = call->client, .deadline_ns = call->deadline_ns};
    char holder[2 * ACCESS_NAME_BYTES];
    if (!store) {
        admin_fail(call, 409, "unsupported", "this service has no keys to browse%s",
                   admin_typed_machine(call->admin) ? "; see its rows with: skein rows" : "");
        return;
    }
    if (caller->kind == ADMIN_BY_PASSWORD || caller->kind == ADMIN_BY_TOKEN) {
        browse.user = caller->kind == ADMIN_BY_PASSWORD ? caller->user : NULL;
        browse.secret = caller->secret;
    } else if (caller->kind != ADMIN_ANYBODY && caller->kind != ADMIN_BY_KEY) {
        admin_fail(call, 409, "unsupported", "on this connection, use SCAN and the other commands");
        return;
    }
    if (!browse.secret)
        browse.user = admin_caller_user(call, holder);
    skein_assert(browse.secret || caller->role == SKEIN_ROLE_ADMIN);
    int rc =
        (is_value ? store->browse_value : store->browse_keys)(call->admin->options.arg, &browse);
    if (rc == 0)
        admin_reply(call, browse.result);
    else if (rc == -EACCES)
        admin_fail(call, 403, "forbidden", "%s", browse.why);
    else
        admin_fail_with(call, rc, browse.why);
}

void
admin_browse_keys(struct admin_call *call)
{
    browse(call, false);
}

void
admin_browse_value(struct admin_call *call)
{
    browse(call, true);
}

json_t *
admin_sum_contended(const json_t *entries, bool (*may_read)(const void *arg, struct bytes key),
                    const void *arg)
{
    struct txn_contention *sum = mem_zalloc(2 * sizeof(*sum)), *sorted = sum + 1;
    json_t *keys = json_array();
    char text[TXN_KEY_NAME_TEXT_BYTES];
    for (size_t i = 0; i < json_array_size(entries); i++) {
        const json_t *entry = json_array_get(entries, i);
        uint8_t name[TXN_KEY_NAME_BYTES + 1] = {0};
        size_t count = hex_read(admin_text(entry, "hex"), name, TXN_KEY_NAME_BYTES);
        /* One more byte stands for the rest. */
        const struct bytes key = bytes_borrow(name, count + admin_is_true(entry, "cut"));
        if (!may_read || may_read(arg, key))
            txn_contention_note(sum, key, (uint64_t)admin_integer(entry, "waits"), skein_now_ns());
    }
    txn_contention_add(sorted, sum, skein_now_ns());
    for (uint32_t i = 0; i < sorted->count && i < CONTENDED_COUNT; i++)
        json_array_append_new(keys, json_pack("{s:s,s:I}", "key",
                                              txn_key_name_text(&sorted->keys[i].name, text),
                                              "waits", (json_int_t)sorted->keys[i].wait_count));
    mem_free(sum);
    return json_pack("{s:o}", "keys", keys);
}

/* The store omits the keys that the caller may not read. A service has no rules for single keys, so
 * it shows them to admins, and refuses everybody else. */
void
admin_list_contended_keys(struct admin_call *call)
{
    const struct admin_store *store = call->admin->insight.store;
    const struct admin_caller *caller = &call->caller;
    struct node_list nodes;
    if (!store && !admin_typed_machine(call->admin)) {
        admin_fail(call, 409, "unsupported", "this service keeps no list of contended keys");
        return;
    }
    if (!store && caller->role < SKEIN_ROLE_ADMIN) {
        admin_fail(call, 403, "forbidden", "listing a service's keys needs the role admin");
        return;
    }
    json_t *all = json_array();
    struct admin_browse browse = {
        .args = all, .client = call->client, .deadline_ns = call->deadline_ns};
    char holder[2 * ACCESS_NAME_BYTES];
    bool may_browse = caller->role == SKEIN_ROLE_ADMIN &&
                      (caller->kind == ADMIN_ANYBODY || caller->kind == ADMIN_BY_KEY ||
                       (caller->kind == ADMIN_BY_TOKEN && caller->secret));
    if (admin_caller_is_client(call)) {
        browse.user = caller->kind == ADMIN_BY_PASSWORD ? caller->user : NULL;
        browse.secret = caller->secret;
        may_browse = true;
    } else {
        browse.user = admin_caller_user(call, holder);
    }
    admin_nodes(call->admin, &nodes);
    for (uint32_t i = 0; (may_browse || !store) && i < nodes.count; i++) {
        const struct node_report *report =
            admin_report_of(call->admin, node_list_at(&nodes, i), true);
        json_array_extend(all, admin_figure(report, FIGURE_CONTENDED_KEYS));
    }
    int rc = 0;
    if (!store)
        browse.result = admin_sum_contended(all, NULL, NULL);
    else if (json_array_size(all) > 0)
        rc = store->browse_contended(call->admin->options.arg, &browse);
    json_decref(all);
    if (rc < 0 && rc != -EACCES)
        admin_fail_with(call, rc, browse.why);
    else
        admin_reply(call, browse.result ? browse.result : json_pack("{s:[]}", "keys"));
}
