/* SPDX-License-Identifier: Apache-2.0 */
/* Health, metrics, configuration and keys. */
#include <inttypes.h>
#include <stdio.h>

#include "cluster/admin/internal.h"
#include "cluster/partition/report/replica_reports.h"
#include "http/json.h"
#include "http/server/main.h"
#include "replica/inspect.h"
#include "replica/replica.h"
#include "skein/config.h"
#include "skein/health.h"
#include "skein/memory.h"
#include "skein/metrics.h"

#define WALK_GAP_NS_PER_PARTITION (4 * MS_NS)

/* ---- health ---- */

static void
add_check(void *checks, const struct skein_health_result *result)
{
    json_array_append_new(checks, json_pack("{s:s,s:s,s:b,s:o}", "name", result->name, "probe",
                                            result->probe == SKEIN_HEALTH_LIVE ? "live" : "ready",
                                            "ok", result->status == 0, "detail",
                                            admin_json_format("%s", result->detail)));
}

/* Appends a built-in check to @checks. It passes, and this returns true, if @trouble is empty. */
static bool
check(json_t *checks, const char *name, enum skein_health_probe probe, const char *trouble)
{
    add_check(checks, &(struct skein_health_result){name, probe, trouble[0] ? -1 : 0, trouble});
    return !trouble[0];
}

static bool
check_membership(struct skein_admin *admin, json_t *checks)
{
    struct replica_status status;
    bool led = true, loading = false;
    replica_status(admin->replica, &status);
    for (uint32_t i = 0; i < admin->group_count; i++) {
        const struct replica *group = replica_group(admin->replica, i);
        led &= control_figures(group).leader != 0;
        loading |= !control_registry(group) && !control_is_witness(group);
    }
    bool ok = check(checks, "member", SKEIN_HEALTH_READY,
                    status.phase == REPLICA_FORMING   ? "the cluster has not formed yet"
                    : status.phase == REPLICA_JOINING ? "it waits to be admitted"
                    : status.repairing                ? "its log is being repaired"
                    : loading                         ? "it is loading a snapshot"
                    : admin->closing                  ? "it is stopping"
                                                      : "");
    return check(checks, "leader", SKEIN_HEALTH_READY, led ? "" : "it knows no leader") && ok;
}

struct partition_disk_state
admin_disk_state(const struct skein_admin *admin)
{
    struct partition_disk_state disk = {0};
    if (admin->partitions)
        disk = partition_disk_state(admin->partitions);
    for (uint32_t i = 0; i < admin->group_count; i++)
        partition_disk_state_add(&disk, replica_group(admin->replica, i));
    return disk;
}

/* Runs the checks of a service's ports, and those of its hooks on this shard. */
static bool
check_service(struct skein_admin *admin, enum skein_health_probe probe, json_t *checks)
{
    static const char *const troubles[] = {[HTTP_STARTING] = "its ports are not open yet",
                                           [HTTP_SERVING] = "",
                                           [HTTP_STOPPING] = "its ports are closing"};
    bool ok = probe == SKEIN_HEALTH_LIVE ||
              check(checks, "serving", probe, troubles[admin->readiness->phase]);
    if (http_hooks_health())
        ok &= skein_health_run(http_hooks_health(), probe, add_check, checks);
    return ok;
}

/* Runs the liveness checks, and with @ready also the readiness checks. A data node's readiness does
 * not depend on the root Raft group, because its partitions serve without the root. */
static bool
run_checks(struct skein_admin *admin, bool ready, bool walks_replicas, json_t *checks)
{
    char why[512] = "";
    /* Check only the root's replica, because a node whose partition has failed exits by itself. */
    if (admin->replica)
        (void)replica_failure(admin->replica, why);
    bool ok = check(checks, "replica", SKEIN_HEALTH_LIVE, why);
    if (ready && admin->replica)
        ok &= check_membership(admin, checks);
    /* Ask the partitions' replicas whether they are ready. That also updates the state of the disk,
     * so do it even after a failed check if the disk was hung, to report the right cause. */
    if (ready && admin->partitions && walks_replicas &&
        (ok || partition_disk_state(admin->partitions).stall_ns))
        (void)partition_is_ready(admin->partitions, why);
    if (ready && admin_disk_state(admin).stall_ns)
        ok &= check(checks, "disk", SKEIN_HEALTH_READY, "its disk completes no writes");
    if (ready && admin->partitions && ok)
        ok &=
            check(checks, "replicas", SKEIN_HEALTH_READY, admin->closing ? "it is stopping" : why);
    if (admin->options.health)
        ok &= skein_health_run(admin->options.health,
                               ready ? SKEIN_HEALTH_READY : SKEIN_HEALTH_LIVE, add_check, checks);
    if (admin->readiness)
        ok &= check_service(admin, ready ? SKEIN_HEALTH_READY : SKEIN_HEALTH_LIVE, checks);
    return ok;
}

bool
admin_health(struct skein_admin *admin, bool ready, json_t *checks)
{
    enum skein_health_probe probe = ready ? SKEIN_HEALTH_READY : SKEIN_HEALTH_LIVE;
    char failed[HTTP_CHECK_NAME_BYTES];
    if (!run_checks(admin, ready, true, checks))
        return false;
    return !admin->readiness || http_run_checks(probe, failed) ||
           check(checks, failed, probe, "it fails on a shard other than the first");
}

void
admin_use_readiness(struct skein_admin *admin, const struct http_readiness *readiness)
{
    admin->readiness = readiness;
}

bool
admin_is_healthy(struct skein_admin *admin, enum skein_health_probe probe, char out_failed[64])
{
    json_t *checks = json_array();
    bool ok = run_checks(admin, probe == SKEIN_HEALTH_READY, true, checks);
    out_failed[0] = '\0';
    for (size_t i = json_array_size(checks); i-- > 0;)
        if (!admin_is_true(json_array_get(checks, i), "ok"))
            snprintf(out_failed, 64, "%s", admin_text(json_array_get(checks, i), "name"));
    json_decref(checks);
    return ok;
}

void
admin_health_cheaply(struct skein_admin *admin, uint64_t *next_walk_ns, json_t *checks)
{
    bool walks = skein_now_ns() >= *next_walk_ns;
    bool ok = run_checks(admin, true, walks, checks);
    const struct partition_map *map = partition_shard_map(admin->partitions);
    if (!ok)
        *next_walk_ns = 0;
    else if (walks && map)
        *next_walk_ns = skein_deadline_in(map->count * WALK_GAP_NS_PER_PARTITION);
}

void
admin_get_health(struct admin_call *call)
{
    json_t *checks = json_array();
    bool live = admin_health(call->admin, false, checks);
    json_array_clear(checks);
    bool ready = admin_health(call->admin, true, checks);
    uint64_t unit_ns = timeouts_ns(admin_timeouts(call->admin), TIMEOUT_ANSWER);
    admin_reply(call, json_pack("{s:b,s:b,s:o,s:I}", "live", live, "ready", ready, "checks", checks,
                                "timeout_unit_ms", (json_int_t)(unit_ns / MS_NS)));
}

/* Anybody may probe, so the answer names a failing check and leaves its details out. */
static void
probe(struct admin_call *call, bool ready)
{
    json_t *checks = json_array();
    if (admin_health(call->admin, ready, checks))
        admin_reply(call, json_pack("{s:s}", "status", "ok"));
    for (size_t i = json_array_size(checks); i-- > 0;)
        if (!admin_is_true(json_array_get(checks, i), "ok"))
            admin_fail(call, 503, "unhealthy", "the check \"%s\" fails; see /api/v1/health",
                       admin_text(json_array_get(checks, i), "name"));
    json_decref(checks);
}

void
admin_check_live(struct admin_call *call)
{
    probe(call, false);
}

void
admin_check_ready(struct admin_call *call)
{
    probe(call, true);
}

/* ---- metrics ---- */

static int
put_metrics(void *out, const char *text, size_t bytes)
{
    wire_put_raw(out, text, bytes);
    skein_yield();
    return 0;
}

void
admin_get_metrics(struct admin_call *call)
{
    int format = skein_format_find(admin_text(call->args, "format"));
    if (format < 0 && strcmp(call->operation->name, "scrape") != 0)
        format = SKEIN_FORMAT_JSON;
    else if (format < 0)
        format = call->wants_openmetrics ? SKEIN_FORMAT_OPENMETRICS : SKEIN_FORMAT_PROMETHEUS;
    admin_refresh_health(call->admin);
    struct skein_snapshot *snapshot = skein_metrics_snapshot_open();
    int rc = skein_metrics_gather(snapshot, skein_deadline_in(call->admin->options.timeout_ns));
    if (rc == 0)
        rc = skein_snapshot_write(snapshot, format, skein_wall_ns(), put_metrics, &call->bytes);
    skein_snapshot_close(snapshot);
    call->content_type = skein_format_content_type(format);
    if (rc < 0)
        admin_fail(call, 503, "busy", "a shard did not deliver its metrics: %s",
                   skein_error_text(rc));
}

void
admin_get_openapi(struct admin_call *call)
{
    admin_reply(call, admin_openapi());
}

/* ---- configuration ---- */

static json_t *
value_of(const struct skein_config_entry *entry)
{
    return entry->value ? admin_json_bytes(entry->value, strlen(entry->value)) : json_null();
}

void
admin_get_config(struct admin_call *call)
{
    const struct skein_config *config = call->admin->options.config;
    struct skein_config_entry entry;
    json_t *options = json_array();
    for (size_t i = 0; config && skein_config_at(config, i, &entry); i++)
        json_array_append_new(
            options, json_pack("{s:s,s:o,s:s,s:b,s:b}", "name", entry.option->name, "value",
                               value_of(&entry), "source", skein_config_source_name(entry.source),
                               "live", entry.option->live, "needs_restart", entry.needs_restart));
    admin_reply(call, json_pack("{s:o}", "options", options));
}

/* Masks the values of secret options, because the arguments go into the audit log next. Values of
 * unknown options are masked too, because the name may be a misspelt secret option. */
static void
mask_secrets(const struct skein_config *config, json_t *settings)
{
    struct skein_config_entry entry;
    for (void *at = json_object_iter(settings); at; at = json_object_iter_next(settings, at))
        if (!config || skein_config_get(config, json_object_iter_key(at), &entry) < 0 ||
            entry.option->secret)
            json_object_iter_set_new(settings, at, json_string(SKEIN_CONFIG_MASK));
}

void
admin_update_config(struct admin_call *call)
{
    struct skein_config *config = call->admin->options.config;
    json_t *settings = json_object_get(call->args, "settings");
    struct skein_setting changes[ADMIN_MAP_COUNT_MAX];
    char texts[ADMIN_MAP_COUNT_MAX][40] = {""}, why[512] = "this service has no options to change";
    size_t count = 0;
    for (void *at = json_object_iter(settings); at; at = json_object_iter_next(settings, at)) {
        const json_t *value = json_object_iter_value(at);
        changes[count] = (struct skein_setting){json_object_iter_key(at), json_string_value(value)};
        if (json_is_number(value) || json_is_boolean(value)) {
            http_json_format(texts[count], sizeof(texts[0]), value);
            changes[count].value = texts[count];
        }
        count++;
    }
    for (size_t i = 0; i < count; i++) {
        if (!admin_change_suits_cluster(call, changes[i])) {
            mask_secrets(config, settings);
            return;
        }
    }
    int rc = config ? skein_config_set(config, changes, count, why) : -SKEIN_EREFUSED;
    mask_secrets(config, settings);
    if (rc < 0) {
        admin_fail(call, 409, "refused", "%s", why);
        return;
    }
    admin_watch_config(call->admin);
    admin_get_config(call);
}

/* ---- keys ---- */

static void
call_keys(struct admin_call *call, struct skein_admin_key_call *key_call)
{
    const struct skein_admin_options *options = &call->admin->options;
    struct skein_proposal_metadata metadata = {admin_text(call->args, "origin"),
                                               admin_text(call->args, "correlation_id")};
    for (int i = 0; i < SKEIN_PROPOSAL_PRIORITY_COUNT; i++)
        if (strcmp(skein_proposal_priority_name(i), admin_text(call->args, "priority")) == 0)
            metadata.priority = i;
    if (!options->keys) {
        admin_fail(call, 409, "unsupported", "this service has no keys; use its own client");
        return;
    }
    key_call->key = admin_text(call->args, "key");
    key_call->metadata = json_object_size(call->args) > 1 ? &metadata : NULL;
    key_call->deadline_ns = call->deadline_ns;
    int rc = options->keys(options->arg, key_call);
    key_call->metadata = NULL;
    if (rc == 0)
        wire_put_raw(&call->bytes, key_call->found, key_call->found_bytes);
    else
        admin_fail_with(call, rc, rc == -SKEIN_ENOTFOUND ? "there is no such key" : key_call->why);
    skein_free(key_call->found);
}

void
admin_get_key(struct admin_call *call)
{
    call->content_type = "application/octet-stream";
    call_keys(call, &(struct skein_admin_key_call){SKEIN_ADMIN_GET});
}

void
admin_put_key(struct admin_call *call)
{
    call_keys(call,
              &(struct skein_admin_key_call){
                  SKEIN_ADMIN_PUT, .value = call->value.count ? (const void *)call->value.data : "",
                  .value_bytes = call->value.count});
}

void
admin_delete_key(struct admin_call *call)
{
    call_keys(call, &(struct skein_admin_key_call){SKEIN_ADMIN_DELETE});
}
