/* SPDX-License-Identifier: Apache-2.0 */
/* Health checks over HTTP. The answers have the form of a node's /healthz and /readyz. */
#include <stdio.h>

#include "base/text/escape.h"
#include "base/usage.h"
#include "core/smp/call.h"
#include "http/server/main.h"
#include "http/server/server.h"

/* The results of the health checks of all shards. The shards are visited one after the other, so no
 * two write to this struct at once. */
struct survey {
    const struct skein_http_server *server; /* NULL for http_run_checks */
    const struct skein_health *given;
    enum skein_health_probe probe;
    char failed[HTTP_CHECK_NAME_BYTES]; /* the name of the first check that fails */
    struct wire_writer *items; /* receives the elements of a JSON array, unless it is NULL */
    size_t item_count;
};

static void
put(struct wire_writer *out, const char *text)
{
    wire_put_raw(out, text, strlen(text));
}

static void
put_member(struct wire_writer *out, const char *lead, const char *value)
{
    put(out, lead);
    escape_json_to_wire(out, value, strlen(value), 0);
}

static void
note_result(void *arg, const struct skein_health_result *result)
{
    struct survey *survey = arg;
    if (result->status < 0 && !survey->failed[0])
        snprintf(survey->failed, sizeof(survey->failed), "%s", result->name);
    if (!survey->items)
        return;
    if (survey->item_count++ > 0)
        put(survey->items, ",");
    put_member(survey->items, "{\"name\":", result->name);
    put_member(survey->items, ",\"detail\":", result->detail);
    put(survey->items, result->status < 0 ? ",\"ok\":false}" : ",\"ok\":true}");
}

static void
note_unready(struct survey *survey, const char *name, const char *detail)
{
    const struct skein_health_result result = {name, SKEIN_HEALTH_READY, -SKEIN_EAGAIN, detail};
    if (survey->probe == SKEIN_HEALTH_READY)
        note_result(survey, &result);
}

static void
survey_owner(struct survey *survey)
{
    const struct http_readiness *readiness = http_hooks_readiness();
    char name[HTTP_CHECK_NAME_BYTES];
    const struct skein_health_result result = {name, survey->probe, -SKEIN_EAGAIN,
                                               "the node's /api/v1/health has the details"};
    if (readiness && readiness->owner &&
        !readiness->is_owner_healthy(readiness->owner, survey->probe, name))
        note_result(survey, &result);
}

static int64_t
survey_shard(void *arg)
{
    struct survey *survey = arg;
    const struct skein_http_server *server = survey->server;
    if (server && server->shard == skein_shard_current()) {
        if (http_hooks_phase() == HTTP_STOPPING || http_front_of(server)->draining)
            note_unready(survey, "serving", "the server is stopping");
        else if (http_hooks_phase() == HTTP_STARTING)
            note_unready(survey, "serving", "the server is starting");
        if (survey->given)
            skein_health_run(survey->given, survey->probe, note_result, survey);
        if (skein_shard_index() == 0)
            survey_owner(survey);
    }
    if (http_hooks_health())
        skein_health_run(http_hooks_health(), survey->probe, note_result, survey);
    return 0;
}

/* Runs the checks on every shard. A blocked shard leaves the probe unanswered, which is a failure
 * too. A shard that merely has no fiber to spare counts as alive, because a restart would only add
 * to the overload. */
static void
survey_all(struct survey *survey)
{
    for (unsigned i = 0; i < skein_shard_count(); i++) {
        if (i == skein_shard_index())
            survey_shard(survey);
        else if (call_own(i, survey_shard, survey, SKEIN_NEVER) < 0)
            note_unready(survey, "shards", "a shard cannot take more work");
    }
}

bool
http_run_checks(enum skein_health_probe probe, char out_failed[HTTP_CHECK_NAME_BYTES])
{
    struct survey survey = {.probe = probe};
    survey_all(&survey);
    memcpy(out_failed, survey.failed, sizeof(survey.failed));
    return !survey.failed[0];
}

bool
http_is_serving(struct skein_http_exchange *x)
{
    struct survey survey = {.server = x->front->server, .probe = SKEIN_HEALTH_READY};
    /* The answer may go to a liveness probe, so the checks count only on request. Otherwise an
     * outage of the database would restart every instance. */
    if (!http_hooks_govern_grpc())
        return !x->front->draining && http_hooks_phase() != HTTP_STOPPING;
    survey_all(&survey);
    return !survey.failed[0];
}

static int
reply_probe(struct skein_http_exchange *x, const struct skein_health *health,
            enum skein_health_probe probe)
{
    struct survey survey = {.server = x->front->server, .given = health, .probe = probe};
    char body[160] = "{\"status\":\"ok\"}\n";
    survey_all(&survey);
    /* Anybody may probe, so the details are left out. A check's name needs no escapes. */
    if (survey.failed[0])
        snprintf(body, sizeof(body),
                 "{\"error\":\"unhealthy\",\"message\":\"the check \\\"%s\\\" fails\"}\n",
                 survey.failed);
    skein_http_set_header(x, "Cache-Control", "no-store");
    return skein_http_reply(x, survey.failed[0] ? 503 : 200, "application/json", body,
                            strlen(body));
}

int
skein_http_serve_healthz(struct skein_http_exchange *x, void *health)
{
    OBJECT_CHECK(x);
    return reply_probe(x, health, SKEIN_HEALTH_LIVE);
}

int
skein_http_serve_readyz(struct skein_http_exchange *x, void *health)
{
    OBJECT_CHECK(x);
    return reply_probe(x, health, SKEIN_HEALTH_READY);
}

int
http_reply_checks(struct skein_http_exchange *x, const struct skein_health *health)
{
    struct wire_writer out = {0};
    struct survey survey = {
        .server = x->front->server, .given = health, .probe = SKEIN_HEALTH_READY, .items = &out};
    const char *route = http_route_pattern(x);
    put_member(&out, "{\"name\":", x->front->options->name);
    put_member(&out, ",\"route\":", route ? route : "");
    put(&out, ",\"checks\":[");
    survey_all(&survey);
    put(&out, "]}\n");
    int rc = skein_http_reply(x, 200, "application/json", out.data, out.count);
    wire_writer_deinit(&out);
    return rc;
}
