/* SPDX-License-Identifier: Apache-2.0 */
#include "kv/server/access.h"

#include <stdio.h>
#include <string.h>

#include "kv/server/conn.h"
#include "obs/log.h"
#include "skein/file.h"
#include "skein/memory.h"
#include "skein/metrics.h"
#include "skein/shard.h"

#define FILE_BYTES_MAX ((size_t)1 << 20)
#define RELOAD_NS UINT64_C(1000000000)
#define FIELD(member) SKEIN_FIELD(struct kv_access, member)

static const struct skein_metric rows[] = {
    {"skein_kv_auth_failures_total", "Attempts to authenticate with a wrong name or password.",
     SKEIN_COUNTER, FIELD(auth_failure_count)},
    {"skein_kv_commands_denied_total", "Commands refused with NOAUTH or NOPERM.", SKEIN_COUNTER,
     FIELD(denied_count)},
    {"skein_kv_unauthenticated_dropped_total",
     "Unauthenticated clients closed for exceeding a limit or to make room.", SKEIN_COUNTER,
     FIELD(guest_drop_count)},
    {"skein_kv_access_reload_failures_total",
     "Times that changed certificate or password files could not be used.", SKEIN_COUNTER,
     FIELD(reload_failure_count)},
};

static const struct skein_metric tls_rows[] = {
    {"skein_kv_tls_handshakes_total", "TLS handshakes completed with clients.", SKEIN_COUNTER,
     FIELD(tls_stats.handshake_count)},
    {"skein_kv_tls_resumed_total", "TLS handshakes that resumed a session.", SKEIN_COUNTER,
     FIELD(tls_stats.resumed_count)},
    {"skein_kv_tls_handshakes_pending", "TLS handshakes in progress.", SKEIN_GAUGE,
     FIELD(tls_stats.pending_count)},
    {"skein_kv_tls_certificate_expiry_seconds", "When the certificate expires, since 1970.",
     SKEIN_GAUGE, FIELD(tls_stats.expiry_wall_ns), .decimals = 9},
};

static const struct skein_metric failure_row = {
    "skein_kv_tls_failures_total", "TLS connections that failed, by the check that failed.",
    SKEIN_COUNTER, 0, sizeof(uint64_t)};

/* A full registry counts what it refuses, and the server runs all the same. */
static void
add_metrics(struct kv_access *access)
{
    struct skein_metrics *metrics = skein_shard_metrics();
    (void)!skein_metrics_add(metrics, access, rows, BASE_COUNT_OF(rows), NULL, 0);
    if (!access->tls)
        return;
    skein_tls_stats_read(access->tls, &access->tls_stats);
    (void)!skein_metrics_add(metrics, access, tls_rows, BASE_COUNT_OF(tls_rows), NULL, 0);
    for (enum skein_tls_failure f = SKEIN_TLS_TRANSPORT; f < SKEIN_TLS_FAILURE_COUNT; f++) {
        struct skein_label label = {"reason", skein_tls_failure_name(f)};
        (void)!skein_metrics_add(metrics, &access->tls_stats.failure_counts[f], &failure_row, 1,
                                 &label, 1);
    }
}

static int
read_file(struct kv_users *users, const char *path, bool lists_users, char out_why[512])
{
    void *data;
    struct kv_arg text, password;
    char why[256];
    int rc = skein_file_load(path, FILE_BYTES_MAX, &data, &text.count);
    if (rc < 0) {
        snprintf(why, sizeof(why), "%s", skein_error_text(rc));
    } else {
        text.data = data;
        rc = lists_users ? kv_users_parse(users, text, why)
                         : kv_password_parse(text, &password, why);
        if (rc == 0 && !lists_users)
            rc = kv_users_add_default(users, password, why);
        explicit_bzero(data, text.count);
        skein_free(data);
    }
    if (rc < 0)
        snprintf(out_why, 512, "%s %.200s: %s", lists_users ? "--users-file" : "--requirepass-file",
                 path, why);
    return rc;
}

static int
read_users(const struct kv_access_options *options, struct kv_users *users, char out_why[512])
{
    char why[256];
    int rc = 0;
    if (options->password) {
        struct kv_arg password = {(const uint8_t *)options->password, strlen(options->password)};
        rc = kv_users_add_default(users, password, why);
        if (rc < 0)
            snprintf(out_why, 512, "--requirepass: %s", why);
    }
    if (rc == 0 && options->password_file)
        rc = read_file(users, options->password_file, false, out_why);
    if (rc == 0 && options->users_file)
        rc = read_file(users, options->users_file, true, out_why);
    if (rc < 0)
        kv_users_deinit(users);
    return rc;
}

static bool
same_users(const struct kv_users *a, const struct kv_users *b)
{
    bool same = a->count == b->count;
    for (size_t i = 0; i < a->count && same; i++)
        same = kv_users_has(&(struct kv_users){.list = &b->list[i], .count = 1}, &a->list[i]);
    return same;
}

/* Says it once, and again only after the files were usable in between. */
static void
report(struct kv_access *access, bool *failing, int rc, const char *why)
{
    char quoted[600];
    if (rc == -SKEIN_ECANCELED)
        return;
    if (rc < 0 && !*failing) {
        access->reload_failure_count++;
        obs_log(OBS_WARN, "kv", "cannot reload; keeping the old contents", "why=%s",
                obs_quote(quoted, sizeof(quoted), why, strlen(why)));
    }
    *failing = rc < 0;
}

static void
reload_users(struct kv_face *face)
{
    struct kv_access *access = &face->access;
    struct kv_users users = {0};
    char why[512];
    int rc = read_users(&face->options.access, &users, why);
    report(access, &access->users_failing, rc, why);
    /* A half-written file lacks users or ends in half a password, so a change must be seen twice.
     */
    bool settled = rc == 0 && same_users(&users, &access->seen_users);
    kv_users_deinit(&access->seen_users);
    if (!settled || same_users(&users, &access->users)) {
        access->seen_users = users;
        return;
    }
    kv_users_deinit(&access->users);
    access->users = users;
    unsigned ended_count = 0;
    list_for_each (link, &face->conns) {
        struct kv_conn *conn = LIST_ENTRY(link, struct kv_conn, link);
        if (conn->user.rights != KV_RIGHTS_NONE && !conn->user.token_id &&
            !kv_users_has(&users, &conn->user)) {
            kv_conn_end(conn);
            ended_count++;
        }
    }
    obs_log(OBS_INFO, "kv", "users reloaded", "passwords=%zu clients_closed=%u", users.count,
            ended_count);
}

static void
reload_tls(struct kv_access *access)
{
    struct skein_tls_error error;
    int rc = skein_tls_reload(access->tls, &error);
    report(access, &access->tls_failing, rc, error.text);
    if (rc > 0)
        obs_log(OBS_INFO, "kv", "certificates reloaded", NULL);
    skein_tls_stats_read(access->tls, &access->tls_stats);
}

/* Reading the files, unlike watching them, also sees a replaced symbolic link or mount. */
static void
reload_main(void *arg)
{
    struct kv_face *face = arg;
    while (skein_sleep(skein_deadline_in(RELOAD_NS)) == 0) {
        if (face->access.tls)
            reload_tls(&face->access);
        if (face->options.access.password_file || face->options.access.users_file)
            reload_users(face);
    }
}

static int
open_tls(struct kv_access *access, const struct kv_access_options *options, char out_why[512])
{
    struct skein_tls_error error;
    struct skein_tls_options tls = {
        .certificate = {.chain_file = options->tls_certificate_file,
                        .key_file = options->tls_key_file},
        .ca_file = options->tls_client_ca_file,
        .crl_file = options->tls_crl_file,
        .allow_tls12 = options->allow_tls12,
    };
    int rc = skein_tls_open(&access->tls, &tls, &error);
    if (rc < 0)
        snprintf(out_why, 512, "TLS: %.500s", error.text);
    return rc;
}

int
kv_access_open(struct kv_face *face, char out_why[512])
{
    const struct kv_access_options *options = &face->options.access;
    struct kv_access *access = &face->access;
    list_init(&access->guests);
    int rc = read_users(options, &access->users, out_why);
    if (rc == 0 && options->tls_certificate_file)
        rc = open_tls(access, options, out_why);
    if (rc < 0)
        return rc;
    add_metrics(access);
    if (access->tls || options->password_file || options->users_file)
        rc = skein_spawn(&face->scope, "access-reload", reload_main, face, SKEIN_STACK_LARGE);
    if (rc < 0)
        snprintf(out_why, 512, "cannot watch the access files: %s", skein_error_text(rc));
    return rc;
}

void
kv_access_close(struct kv_face *face)
{
    struct kv_access *access = &face->access;
    struct skein_metrics *metrics = skein_shard_metrics();
    skein_metrics_remove(metrics, access);
    for (size_t f = SKEIN_TLS_TRANSPORT; access->tls && f < SKEIN_TLS_FAILURE_COUNT; f++)
        skein_metrics_remove(metrics, &access->tls_stats.failure_counts[f]);
    skein_tls_close(access->tls);
    kv_users_deinit(&access->users);
    kv_users_deinit(&access->seen_users);
}
