/* SPDX-License-Identifier: Apache-2.0 */
#include "kv/server/access/access.h"

#include <stdio.h>
#include <string.h>

#include "core/housekeeping.h"
#include "kv/server/conn.h"
#include "obs/log.h"
#include "skein/file.h"
#include "skein/memory.h"
#include "skein/metrics.h"
#include "skein/shard.h"

#define FILE_BYTES_MAX ((size_t)1 << 20)
#define RELOAD_NS UINT64_C(1000000000)
#define UNUSABLE " is unusable, so its old contents apply; the log has the reason"
#define FIELD(member) SKEIN_FIELD(struct kv_access, member)

static const struct skein_metric rows[] = {
    {"skein_kv_auth_failures_total",
     "Logins with a wrong name, password, token or key, on any port.", SKEIN_COUNTER,
     FIELD(auth_failure_count)},
    {"skein_kv_commands_denied_total", "Commands refused with NOAUTH or NOPERM.", SKEIN_COUNTER,
     FIELD(denied_count)},
    {"skein_kv_unauthenticated_dropped_total",
     "Unauthenticated clients closed for exceeding a limit or to make room.", SKEIN_COUNTER,
     FIELD(unauthenticated_drop_count)},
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
    {"skein_kv_tls_certificate_expiry_seconds",
     "When the certificate or an intermediate expires, in Unix time.", SKEIN_GAUGE,
     FIELD(tls_watch.certificate_expiry_s)},
};

static const struct skein_metric authority_row = {
    "skein_kv_tls_authority_expiry_seconds",
    "The next expiry among the CA certificates for clients, in Unix time.", SKEIN_GAUGE,
    FIELD(tls_watch.authority_expiry_s)};
static const struct skein_metric crl_row = {
    "skein_kv_tls_crl_expiry_seconds", "When the first revocation list is overdue, in Unix time.",
    SKEIN_GAUGE, FIELD(tls_watch.crl_expiry_s)};

static const struct skein_metric failure_row = {"skein_kv_tls_failures_total",
                                                "TLS connections that failed, by reason.",
                                                SKEIN_COUNTER, 0, sizeof(uint64_t)};

/* The server runs even if the registry has no room for these metrics. */
static void
add_metrics(struct kv_access *access, const struct kv_access_options *options)
{
    struct skein_metrics *metrics = skein_shard_metrics();
    (void)!skein_metrics_add(metrics, access, rows, BASE_COUNT_OF(rows), NULL, 0);
    if (!access->tls)
        return;
    (void)!skein_metrics_add(metrics, access, tls_rows, BASE_COUNT_OF(tls_rows), NULL, 0);
    if (options->tls_client_ca_file)
        (void)!skein_metrics_add(metrics, access, &authority_row, 1, NULL, 0);
    if (options->tls_crl_file)
        (void)!skein_metrics_add(metrics, access, &crl_row, 1, NULL, 0);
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
    if (rc == 0 && options->users_file && users->count == 0) {
        snprintf(out_why, 512,
                 "--users-file %.200s: it has no users; a line is NAME read-only|read-write|admin "
                 "PASSWORD",
                 options->users_file);
        rc = -SKEIN_EINVALID;
    }
    return rc;
}

static void
warn_of_reserved_names(const struct kv_users *users)
{
    for (size_t i = 0; i < users->count; i++) {
        const char *name = users->list[i].name;
        if (kv_account_name_is_reserved((struct kv_arg){(const uint8_t *)name, strlen(name)}))
            obs_log(OBS_WARN, "kv",
                    "ignoring a user of --users-file; rename it, because no password logs in as "
                    "token:, key: or cert:",
                    "user=\"%s\"", name);
    }
}

static bool
same_users(const struct kv_users *a, const struct kv_users *b)
{
    bool same = a->count == b->count;
    for (size_t i = 0; i < a->count && same; i++)
        same = kv_users_has(&(struct kv_users){.list = &b->list[i], .count = 1}, &a->list[i]);
    return same;
}

/* Logs a failure only when its reason has changed. */
static void
report(struct kv_access *access, char failure[512], const char why[512])
{
    if (why[0] && strcmp(failure, why) != 0) {
        access->reload_failure_count++;
        obs_log(OBS_WARN, "kv", "cannot reload; keeping the old contents", "why=\"%s\"", why);
    }
    memcpy(failure, why, 512);
}

/* Appends the users of one source, which are the present ones from @begin to @end if it has no file
 * or an unusable one. So a mistake in one file does not hold up a change in the other.
 * **Returns** false if the fiber was cancelled. */
static bool
reread(struct kv_access *access, struct kv_users *users, const char *path, bool lists_users,
       size_t begin, size_t end)
{
    char why[512] = "";
    size_t count_before = users->count;
    int rc = path ? read_file(users, path, lists_users, why) : 0;
    if (rc == -SKEIN_ECANCELED)
        return false;
    /* A program that fetches the file leaves it empty while it works, or after it has failed. */
    if (path && rc == 0 && lists_users && users->had_blank_file && begin < end) {
        snprintf(why, sizeof(why),
                 "--users-file %.200s: it is empty; to remove all users, leave a comment in it",
                 path);
        rc = -SKEIN_EINVALID;
    }
    report(access, lists_users ? access->users_failure : access->password_failure, why);
    if (path && rc == 0)
        return true;
    users->count = count_before;
    for (size_t i = begin; i < end; i++) {
        rc = kv_users_add(users, &access->users.list[i], why);
        skein_assert(rc == 0);
    }
    return true;
}

static void
reload_users(struct kv_server *server)
{
    const struct kv_access_options *options = &server->options.access;
    struct kv_access *access = &server->access;
    struct kv_users users = {0};
    size_t first_listed = options->password || options->password_file;
    if (!reread(access, &users, options->password_file, false, 0, first_listed) ||
        !reread(access, &users, options->users_file, true, first_listed, access->users.count)) {
        kv_users_deinit(&users);
        return;
    }
    /* A half-written file lacks users or ends in half a password, so a change must be seen twice.
     */
    bool settled = access->has_seen_users && same_users(&users, &access->seen_users);
    access->has_seen_users = true;
    kv_users_deinit(&access->seen_users);
    if (!settled || same_users(&users, &access->users)) {
        access->seen_users = users;
        return;
    }
    kv_users_deinit(&access->users);
    access->users = users;
    access->has_seen_users = false;
    warn_of_reserved_names(&users);
    unsigned ended_count = kv_access_review(server);
    obs_log(OBS_INFO, "kv", "users reloaded", "passwords=%zu clients_closed=%u", users.count,
            ended_count);
    if (users.count == 0)
        obs_log(OBS_WARN, "kv", "no users are left; only tokens can log in", NULL);
}

static void
append_trouble(char *text, size_t capacity, const char *before, const char *trouble)
{
    size_t at = strlen(text);
    if (trouble[0])
        snprintf(text + at, capacity - at, "%s%s%s", at ? "; " : "", before, trouble);
}

void
kv_access_describe_troubles(const struct kv_access *access, char *text, size_t capacity)
{
    append_trouble(text, capacity, "", access->tls_watch.warning);
    append_trouble(text, capacity, "", access->tls_watch.failure);
    /* The reason may name a user, and observers read this. */
    if (access->password_failure[0])
        append_trouble(text, capacity, "--requirepass-file", UNUSABLE);
    if (access->users_failure[0])
        append_trouble(text, capacity, "--users-file", UNUSABLE);
    if (access->has_passwords && access->users.count == 0)
        append_trouble(text, capacity, "--users-file", " has no users, which prevents a restart");
}

/* Reading the files, unlike watching them, also sees a replaced symbolic link or mount. */
static void
reload_main(void *arg)
{
    struct kv_server *server = arg;
    while (skein_sleep(housekeeping_deadline(RELOAD_NS)) == 0) {
        struct kv_access *access = &server->access;
        if (access->tls) {
            if (tls_watch_turn(&access->tls_watch))
                access->reload_failure_count++;
            skein_tls_stats_read(access->tls, &access->tls_stats);
        }
        if (server->options.access.password_file || server->options.access.users_file)
            reload_users(server);
    }
}

static int
open_tls(struct kv_access *access, const struct kv_access_options *options, char out_why[512])
{
    char why[SKEIN_WHY_BYTES_MAX];
    struct skein_tls_options tls = {
        .certificate = {.chain_file = options->tls_certificate_file,
                        .key_file = options->tls_key_file},
        .ca_file = options->tls_client_ca_file,
        .crl_file = options->tls_crl_file,
        .allow_tls12 = options->allow_tls12,
    };
    int rc = skein_tls_open_why(&access->tls, &tls, why);
    if (rc < 0)
        snprintf(out_why, 512, "TLS: %.500s", why);
    else
        tls_watch_init(&access->tls_watch, access->tls, "kv", "client");
    return rc;
}

int
kv_access_open(struct kv_server *server, char out_why[512])
{
    const struct kv_access_options *options = &server->options.access;
    struct kv_access *access = &server->access;
    kv_access_guard_init(server);
    access->has_passwords = options->password || options->password_file || options->users_file;
    int rc = read_users(options, &access->users, out_why);
    if (rc == 0 && options->tls_certificate_file)
        rc = open_tls(access, options, out_why);
    if (rc < 0)
        return rc;
    warn_of_reserved_names(&access->users);
    add_metrics(access, options);
    if (access->tls || options->password_file || options->users_file)
        rc = skein_spawn(&server->scope, "access-reload", reload_main, server, SKEIN_STACK_LARGE);
    if (rc < 0)
        snprintf(out_why, 512, "cannot watch the access files: %s", skein_error_text(rc));
    return rc;
}

void
kv_access_close(struct kv_server *server)
{
    struct kv_access *access = &server->access;
    struct skein_metrics *metrics = skein_shard_metrics();
    skein_assert(access->unauthenticated_clients.count == 0);
    mem_free(access->log);
    skein_metrics_remove(metrics, access);
    for (size_t f = SKEIN_TLS_TRANSPORT; access->tls && f < SKEIN_TLS_FAILURE_COUNT; f++)
        skein_metrics_remove(metrics, &access->tls_stats.failure_counts[f]);
    skein_tls_close(access->tls);
    wire_writer_deinit(&access->records);
    kv_users_deinit(&access->users);
    kv_users_deinit(&access->seen_users);
}
