/* SPDX-License-Identifier: Apache-2.0 */
#include "etcd/port/port.h"

#include <jansson.h>
#include <stdio.h>

#include "etcd/api/server.h"
#include "skein/http_middleware.h"
#include "skein/unstable/node.h"

/* Whether the query has this parameter, which may be among others of its name. */
static bool
has_parameter(struct skein_http_exchange *x, const char *name, const char *value)
{
    char wanted[64];
    size_t count = (size_t)snprintf(wanted, sizeof(wanted), "%s=%s", name, value);
    for (const char *at = strchr(skein_http_target(x), '?'); at; at = strchr(at + 1, '&'))
        if (strcspn(at + 1, "&") == count && memcmp(at + 1, wanted, count) == 0)
            return true;
    return false;
}

static int
serve_health(struct skein_http_exchange *x, struct etcd_server *server)
{
    char reason[200] = "";
    enum etcd_error error = etcd_server_probe(server, !has_parameter(x, "serializable", "true"));
    enum etcd_error alarm = etcd_server_alarm(server);
    const char *alarm_name = alarm == ETCD_CORRUPT ? "CORRUPT" : "NOSPACE";
    if (alarm && !has_parameter(x, "exclude", alarm_name))
        snprintf(reason, sizeof(reason), "ALARM %s", alarm_name);
    else if (error == ETCD_NO_LEADER)
        snprintf(reason, sizeof(reason), "RAFT NO LEADER");
    else if (error)
        snprintf(reason, sizeof(reason), "RANGE ERROR:%s", etcd_error_text(error));
    return skein_http_reply_json(
        x, reason[0] ? 503 : 200,
        json_pack("{ssss}", "health", reason[0] ? "false" : "true", "reason", reason));
}

/* /livez has only the first. */
enum check { SERIALIZABLE_READ, DATA_CORRUPTION, LINEARIZABLE_READ, CHECK_COUNT };

static enum etcd_error
run_check(struct etcd_server *server, enum check check)
{
    if (check == DATA_CORRUPTION)
        return etcd_server_alarm(server) == ETCD_CORRUPT ? ETCD_CORRUPT : ETCD_OK;
    return etcd_server_probe(server, check == LINEARIZABLE_READ);
}

/* @rest is empty, or a slash and the name of one check. */
static int
serve_checks(struct skein_http_exchange *x, struct etcd_server *server, unsigned count,
             const char *rest)
{
    static const char *const names[] = {"serializable_read", "data_corruption",
                                        "linearizable_read"};
    char text[CHECK_COUNT * 200] = "";
    size_t used = 0;
    bool is_known = false, has_failed = false;
    for (unsigned i = 0; i < count; i++) {
        if (rest[0] && (rest[0] != '/' || strcmp(rest + 1, names[i]) != 0))
            continue;
        is_known = true;
        if (has_parameter(x, "exclude", names[i]))
            continue;
        enum etcd_error error = run_check(server, i);
        /* A witness has no state to read, and a failure of /livez would have it restarted. */
        if (error == ETCD_WITNESS && count < CHECK_COUNT)
            error = ETCD_OK;
        has_failed |= error != ETCD_OK;
        if (error)
            used += (size_t)snprintf(text + used, sizeof(text) - used, "[-]%s failed: %.150s\n",
                                     names[i], etcd_error_text(error));
        else
            used += (size_t)snprintf(text + used, sizeof(text) - used, "[+]%s ok\n", names[i]);
    }
    if (!is_known)
        return -SKEIN_ENOTFOUND;
    if (has_failed)
        return skein_http_reply_text(x, 503, text);
    snprintf(text + used, sizeof(text) - used, "ok\n");
    return skein_http_reply_text(x, 200, skein_http_query(x, "verbose") ? text : "ok\n");
}

int
etcd_probes_serve(struct skein_http_exchange *x, struct etcd_server *server)
{
    const char *path = skein_http_path(x);
    if (strcmp(path, "/version") == 0)
        return skein_http_reply_json(x, 200,
                                     json_pack("{ssssss}", "etcdserver", ETCD_VERSION,
                                               "etcdcluster", ETCD_VERSION, "storage",
                                               ETCD_VERSION));
    if (strcmp(path, "/metrics") == 0) {
        skein_node_refresh_metrics(server->node);
        return skein_http_serve_metrics(x, NULL);
    }
    if (strcmp(path, "/health") == 0)
        return serve_health(x, server);
    if (strncmp(path, "/livez", 6) == 0)
        return serve_checks(x, server, 1, path + 6);
    if (strncmp(path, "/readyz", 7) == 0)
        return serve_checks(x, server, CHECK_COUNT, path + 7);
    return -SKEIN_ENOTFOUND;
}
