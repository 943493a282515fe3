/* SPDX-License-Identifier: Apache-2.0 */
/* Standbys, certificates, slow commands and the key browser (insight.h). */
#include <errno.h>

#include "cluster/admin/internal.h"
#include "net/addr.h"
#include "skein/cluster.h"

#define STANDBY_COUNT_MAX 256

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
admin_report_certificates(json_t *report, const char *port, const struct tls_watch *watch)
{
    const char *const kinds[] = {"certificate", "authority", "revocation-list"};
    const uint64_t ends_s[] = {watch->certificate_expiry_s, watch->authority_expiry_s,
                               watch->crl_expiry_s};
    for (size_t i = 0; i < BASE_COUNT_OF(kinds); i++)
        if (ends_s[i])
            json_array_append_new(json_object_get(report, "certificates"),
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

/* The last report of a node that is down is included, because it may show why the node failed. */
void
admin_list_slow_commands(struct admin_call *call)
{
    struct node_list nodes;
    if (!call->admin->insight.store) {
        admin_fail(call, 409, "unsupported", "this service keeps no list of slow commands");
        return;
    }
    json_t *all = json_array();
    admin_nodes(call->admin, &nodes);
    for (uint32_t m = 0; m < nodes.count; m++) {
        const uint32_t node = node_list_at(&nodes, m);
        const json_t *report = admin_report_of(call->admin, node, false);
        const json_t *own = json_object_get(report, "slow_commands");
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
        admin_fail(call, 409, "unsupported", "this service has no keys to browse");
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

/* Dashboards poll this every second, so a caller without rights gets an empty list, not a
 * refusal. */
void
admin_list_contended_keys(struct admin_call *call)
{
    const struct admin_store *store = call->admin->insight.store;
    const struct admin_caller *caller = &call->caller;
    struct node_list nodes;
    if (!store) {
        admin_fail(call, 409, "unsupported", "this service keeps no list of contended keys");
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
    for (uint32_t i = 0; may_browse && i < nodes.count; i++) {
        const json_t *report = admin_report_of(call->admin, node_list_at(&nodes, i), true);
        json_array_extend(all, json_object_get(report, "contended_keys"));
    }
    int rc =
        json_array_size(all) > 0 ? store->browse_contended(call->admin->options.arg, &browse) : 0;
    json_decref(all);
    if (rc < 0 && rc != -EACCES)
        admin_fail_with(call, rc, browse.why);
    else
        admin_reply(call, browse.result ? browse.result : json_pack("{s:[]}", "keys"));
}
