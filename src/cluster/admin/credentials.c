/* SPDX-License-Identifier: Apache-2.0 */
/* Reports failed logins, and tokens and HTTP certificates that are about to expire. */
#include <inttypes.h>
#include <stdio.h>

#include "base/units.h"
#include "cluster/admin/internal.h"
#include "core/housekeeping.h"
#include "obs/log.h"
#include "replica/replica.h"
#include "skein/http.h"

#define NOTICE_S (7 * DAY_S)

void
admin_on_failure(struct skein_admin *admin, admin_failure_fn *count)
{
    admin->credentials.on_failure = count;
}

void
admin_count_failed_login(struct admin_call *call)
{
    struct admin_credentials *credentials = &call->admin->credentials;
    call->login_failed = true;
    access_log_failed_login(call->caller.path, &call->client);
    credentials->login_failure_count++;
    if (credentials->on_failure)
        credentials->on_failure(call->admin->options.arg, ADMIN_LOGIN_FAILED);
}

void
admin_reload_main(void *arg)
{
    struct skein_admin *admin = arg;
    struct admin_credentials *credentials = &admin->credentials;
    while (skein_sleep(housekeeping_deadline(SECOND_NS)) == 0) {
        if (!tls_watch_turn(&credentials->tls))
            continue;
        credentials->reload_failure_count++;
        if (credentials->on_failure)
            credentials->on_failure(admin->options.arg, ADMIN_RELOAD_FAILED);
    }
}

struct survey {
    struct admin_credentials *credentials;
    uint64_t now_s, before_s;
    bool has_admin, has_lasting_admin;
};

/*
 * Warns of a token that expires soon. The warning period is at most a quarter of the token's life,
 * because a short-lived token is meant to expire.
 */
static void
look_at_token(void *arg, struct bytes value)
{
    struct survey *survey = arg;
    struct access_record token;
    if (!access_record_decode(value, &token) || token.expiry_s <= survey->now_s)
        return;
    uint64_t quarter_s = (token.expiry_s - token.created_s) / 4;
    /* An application may give each of its users a token that lasts for some hours or days. */
    if (token.is_app && quarter_s < NOTICE_S)
        return;
    uint64_t notice_from_s = token.expiry_s - (quarter_s < NOTICE_S ? quarter_s : NOTICE_S);
    uint64_t *first_s = &survey->credentials->token_expiry_s;
    if (!*first_s || token.expiry_s < *first_s)
        *first_s = token.expiry_s;
    survey->has_admin |= token.role == SKEIN_ROLE_ADMIN;
    survey->has_lasting_admin |= token.role == SKEIN_ROLE_ADMIN && survey->now_s < notice_from_s;
    /* Warn when the warning period begins or the node starts, and then once a day. */
    if (survey->now_s < notice_from_s ||
        (survey->before_s >= notice_from_s && survey->before_s / DAY_S == survey->now_s / DAY_S))
        return;
    obs_log(OBS_WARN, "admin", "token expires soon",
            "id=%016" PRIx64 " name=\"%s\" seconds=%" PRIu64, token.id, token.name,
            token.expiry_s - survey->now_s);
}

static void
add_trouble(json_t *troubles, const char *text)
{
    if (text[0])
        json_array_append_new(troubles, admin_json_format("%s", text));
}

void
admin_judge_credentials(struct skein_admin *admin, json_t *troubles)
{
    struct admin_credentials *credentials = &admin->credentials;
    struct table *registry = root_access_view(admin->root).registry;
    struct survey survey = {credentials, root_access_now_ms(admin->root) / 1000,
                            credentials->looked_s};
    const struct admin_service *service = &admin->insight.service;
    add_trouble(troubles, credentials->tls.failure);
    add_trouble(troubles, credentials->tls.warning);
    if (service->client_tls) {
        add_trouble(troubles, service->client_tls->failure);
        add_trouble(troubles, service->client_tls->warning);
        add_trouble(troubles, service->password_failure);
    }
    if (!registry)
        return;
    credentials->token_expiry_s = 0;
    registry_each(registry, ACCESS_TOKENS, look_at_token, &survey);
    registry_each(registry, ACCESS_APP_TOKENS, look_at_token, &survey);
    if (credentials->token_expiry_s)
        credentials->looked_s = survey.now_s;
    /* Only the leader reports this problem, because every member has the same tokens. */
    if (survey.has_admin && !survey.has_lasting_admin && admin->replica &&
        replica_leads(admin->replica) && admin_anonymous_role(admin) < SKEIN_ROLE_ADMIN)
        json_array_append_new(troubles,
                              json_string("the last admin token expires soon; create another"));
}
