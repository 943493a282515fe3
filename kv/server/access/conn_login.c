/* SPDX-License-Identifier: Apache-2.0 */
/* Proving an identity, and keeping its rules current (kv/server/access/login.h). */
#include <stdio.h>
#include <string.h>

#include "base/amount.h"
#include "kv/command/command.h"
#include "kv/server/access/acl_cache.h"
#include "kv/server/conn.h"
#include "kv/server/conn/migrate.h"
#include "kv/server/conn/watch.h"
#include "kv/server/access/guard.h"
#include "kv/server/timeouts.h"
#include "skein/shard.h"

static bool
begins(struct kv_arg text, const char *prefix)
{
    return text.count >= strlen(prefix) && memcmp(text.data, prefix, strlen(prefix)) == 0;
}

static bool
is_default(struct kv_arg name)
{
    return name.count == strlen(KV_USER_DEFAULT) && begins(name, KV_USER_DEFAULT);
}

static struct access_view
view_of(const struct kv_server *server)
{
    struct kv_acl_cache *cache = server->options.acl_cache;
    return cache ? cache->view(cache) : (struct access_view){0};
}

static bool
cluster_requires_login(const struct kv_server *server)
{
    struct kv_acl_cache *cache = server->options.acl_cache;
    return cache && cache->requires_login(cache->view(cache));
}

bool
kv_access_is_fresh(const struct kv_server *server)
{
    const struct kv_acl_cache *cache = server->options.acl_cache;
    return !cache || skein_coarse_now_ns() < cache->fresh_until_ns;
}

bool
kv_access_may_deliver(const struct kv_server *server)
{
    return kv_access_is_fresh(server) || server->options.acl_cache->is_outrun;
}

int
kv_access_await_settings(struct kv_server *server, uint64_t deadline_ns)
{
    struct kv_acl_cache *cache = server->options.acl_cache;
    /* Wait in steps, because a partition may turn out to serve without the root. */
    while (!kv_access_may_deliver(server)) {
        int rc = cache->settle(cache, ROOT_FRESH,
                               amount_min(deadline_ns, skein_deadline_in(ROOT_LOOK_NS)));
        if (rc < 0 && (rc != -SKEIN_ENOLEADER || skein_now_ns() >= deadline_ns))
            return rc;
    }
    return 0;
}

void
kv_conn_note_stale_read(struct kv_conn *conn)
{
    conn->has_unconfirmed_reads |=
        kv_login_depends_on_cluster(&conn->user) && !kv_access_is_fresh(conn->server);
}

void
kv_conn_confirm_reads(struct kv_conn *conn)
{
    struct kv_acl_cache *cache = conn->server->options.acl_cache;
    if (!kv_access_is_fresh(conn->server))
        cache->await_news(cache);
    kv_access_follow(conn->server, false);
}

void
kv_access_learn(struct kv_server *server)
{
    struct kv_acl_cache *cache = server->options.acl_cache;
    if (cache)
        (void)cache->sync(cache, timeouts_deadline(kv_server_timeouts(server), TIMEOUT_BARRIER));
    kv_access_follow(server, false);
}

/* ---- finding a user ---- */

static struct kv_account
preset_account(struct kv_arg name, enum kv_preset preset)
{
    return (struct kv_account){
        .name = name, .rules = kv_preset_rules(preset), .is_on = true, .preset = preset};
}

static bool
find_record(const struct kv_server *server, const char *prefix, struct kv_arg name,
            struct kv_account *out_account)
{
    struct table *registry = view_of(server).registry;
    char record_name[ACCESS_RECORD_NAME_BYTES];
    struct bytes record = {0};
    *out_account = (struct kv_account){0};
    if (!registry || !kv_account_name_ok(name) ||
        strlen(prefix) + name.count > KV_USER_NAME_BYTES_MAX)
        return false;
    snprintf(record_name, sizeof(record_name), ACCESS_USERS "%.8s%.*s", prefix, (int)name.count,
             (const char *)name.data);
    if (!registry_get(registry, record_name, &record))
        return false;
    if (!kv_account_decode(record, out_account))
        out_account->name = name;
    return true;
}

bool
kv_access_find(const struct kv_server *server, struct kv_arg name, struct kv_account *out_account)
{
    const struct kv_user *listed = kv_users_named(&server->access.users, name);
    if (listed) {
        *out_account = preset_account(kv_arg_of(listed->name), listed->preset);
        return true;
    }
    /* If this node was started with passwords or its cluster requires logins, the user "default"
     * always needs a password, whatever its replicated record says. */
    bool may_be_open =
        is_default(name) && !server->access.has_passwords && !cluster_requires_login(server);
    if (find_record(server, "", name, out_account)) {
        out_account->needs_no_password &= may_be_open || !is_default(name);
        return true;
    }
    if (!may_be_open)
        return false;
    *out_account = preset_account(kv_arg_of(KV_USER_DEFAULT), KV_PRESET_ADMIN);
    out_account->needs_no_password = true;
    return true;
}

bool
kv_access_is_open(const struct kv_server *server)
{
    struct kv_account account;
    bool is_open = kv_access_find(server, kv_arg_of(KV_USER_DEFAULT), &account) && account.is_on &&
                   account.needs_no_password;
    bytes_unref(&account.record);
    return is_open;
}

bool
kv_access_lacks_password(const struct kv_server *server)
{
    struct kv_account account = {0};
    bool lacks = !server->access.has_passwords && cluster_requires_login(server) &&
                 !kv_access_find(server, kv_arg_of(KV_USER_DEFAULT), &account);
    bytes_unref(&account.record);
    return lacks;
}

bool
kv_access_is_unlimited(const struct kv_server *server)
{
    struct kv_account account;
    bool is_unlimited = kv_access_find(server, kv_arg_of(KV_USER_DEFAULT), &account) &&
                        account.needs_no_password && account.preset == KV_PRESET_ADMIN;
    bytes_unref(&account.record);
    return is_unlimited;
}

static void
take_rules(struct kv_login *login, struct kv_account *account)
{
    login->preset = account->preset;
    login->rules = account->preset == KV_PRESET_CUSTOM
                       ? bytes_copy(account->rules.data, account->rules.count)
                       : bytes_borrow(account->rules.data, account->rules.count);
    bytes_unref(&account->record);
}

static struct kv_login
login_of(enum kv_proof proof, struct kv_account *account)
{
    struct kv_login login = {.proof = proof};
    skein_assert(account->name.count < sizeof(login.name));
    memcpy(login.name, account->name.data, account->name.count);
    take_rules(&login, account);
    return login;
}

bool
kv_access_check_password(const struct kv_server *server, struct kv_arg name, struct kv_arg password,
                         struct kv_login *out_login)
{
    const struct kv_users *users = &server->access.users;
    const struct kv_user *listed = users->count ? kv_users_find(users, name, password) : NULL;
    struct kv_account account = {0};
    /* Reserved users hold the rules for other kinds of login, such as tokens, so their "nopass"
     * must admit nobody. */
    if (kv_account_name_is_reserved(name) || !kv_access_find(server, name, &account) ||
        !(listed || kv_account_accepts(&account, password))) {
        bytes_unref(&account.record);
        return false;
    }
    bool is_anybody = account.needs_no_password && is_default(name);
    *out_login = login_of(listed       ? KV_BY_FILE
                          : is_anybody ? KV_BY_DEFAULT
                                       : KV_BY_PASSWORD,
                          &account);
    if (listed)
        memcpy(out_login->password_digest, listed->password_digest, DIGEST_BYTES);
    return true;
}

bool
kv_login_depends_on_cluster(const struct kv_login *login)
{
    return login->proof != KV_BY_FILE && login->proof != KV_BY_API && login->proof != KV_BY_NOTHING;
}

enum skein_role
kv_login_role(const struct kv_login *login)
{
    if (login->preset == KV_PRESET_CUSTOM)
        return kv_rules_role(kv_login_rules(login));
    return login->preset <= KV_PRESET_ADMIN ? (enum skein_role)login->preset : SKEIN_ROLE_OBSERVER;
}

/* A token has the rules of the user "token:NAME", or else those of its role. Returns false if the
 * token is no longer valid. */
static bool
find_token_rules(const struct kv_server *server, struct kv_login *login)
{
    struct kv_account account;
    enum skein_role role = server->options.acl_cache->token_role(view_of(server), login->token_id);
    if (role == SKEIN_ROLE_NONE)
        return false;
    if (!find_record(server, ACCESS_OF_TOKEN, kv_arg_of(login->name), &account))
        account = preset_account(kv_arg_of(login->name), (enum kv_preset)role);
    take_rules(login, &account);
    return true;
}

static bool
check_token(const struct kv_server *server, struct kv_arg token, struct kv_login *out_login)
{
    struct access_record record;
    if (server->options.acl_cache->check_token(view_of(server), (const char *)token.data,
                                               token.count, &record) < 0)
        return false;
    *out_login = (struct kv_login){.proof = KV_BY_TOKEN, .token_id = record.id};
    snprintf(out_login->name, sizeof(out_login->name), "%.*s", KV_USER_NAME_BYTES_MAX, record.name);
    return find_token_rules(server, out_login);
}

/* The first CN of a subject in the form of RFC 4514, where a backslash escapes a separator. */
static struct kv_arg
common_name(const char *subject)
{
    while (*subject) {
        size_t count = 0;
        while (subject[count] && subject[count] != ',' && subject[count] != '+')
            count += subject[count] == '\\' && subject[count + 1] ? 2 : 1;
        if (strncmp(subject, "CN=", 3) == 0)
            return (struct kv_arg){(const uint8_t *)subject + 3, count - 3};
        subject += count + (subject[count] != '\0');
    }
    return kv_arg_of("");
}

/* **Ownership**: as kv_access_find. The account may borrow its name from @out_peer. */
static bool
find_certificate_user(const struct kv_conn *conn, struct skein_identity *out_peer,
                      struct kv_account *out_account)
{
    *out_peer = (struct skein_identity){0};
    if (conn->migration.of_subscriber)
        *out_peer = conn->migration.of_subscriber->identity;
    else if (conn->tls)
        skein_stream_identity(conn->stream, out_peer);
    return find_record(conn->server, ACCESS_OF_CERTIFICATE, common_name(out_peer->name),
                       out_account);
}

/* Whether logging in as @name would escape the rules of the connection's certificate without any
 * proof of identity, because that user accepts every password. */
static bool
escapes_certificate(const struct kv_conn *conn, struct kv_arg name)
{
    struct skein_identity peer;
    struct kv_account wanted, own = {0};
    bool escapes = kv_access_find(conn->server, name, &wanted) && wanted.needs_no_password &&
                   find_certificate_user(conn, &peer, &own);
    bytes_unref(&wanted.record);
    bytes_unref(&own.record);
    return escapes;
}

/* The identity of a connection before any AUTH: its certificate's user, "default", or an
 * unauthenticated client. */
static struct kv_login
implicit_login(const struct kv_conn *conn)
{
    struct skein_identity peer;
    struct kv_account account = {0};
    if (find_certificate_user(conn, &peer, &account)) {
        if (account.is_on)
            return login_of(KV_BY_CERTIFICATE, &account);
    } else if (kv_access_find(conn->server, kv_arg_of(KV_USER_DEFAULT), &account) &&
               account.is_on && account.needs_no_password) {
        return login_of(KV_BY_DEFAULT, &account);
    }
    bytes_unref(&account.record);
    return (struct kv_login){.proof = KV_BY_NOTHING, .name = KV_USER_DEFAULT};
}

/* ---- logging in and out ---- */

static void
become(struct kv_conn *conn, struct kv_login login)
{
    bytes_unref(&conn->user.rules);
    conn->user = login;
    conn->user.generation = conn->server->access.generation;
}

void
kv_conn_log_out(struct kv_conn *conn)
{
    if (conn->has_unconfirmed_reads)
        kv_conn_confirm_reads(conn);
    become(conn, implicit_login(conn));
    if (conn->user.proof == KV_BY_NOTHING)
        kv_conn_track_unauthenticated(conn);
}

void
kv_conn_log_in_for_api(struct kv_conn *conn, const char *user)
{
    struct kv_account account;
    if (!user || !kv_access_find(conn->server, kv_arg_of(user), &account))
        account = preset_account(kv_arg_of(KV_USER_DEFAULT), KV_PRESET_ADMIN);
    become(conn, login_of(KV_BY_API, &account));
    kv_conn_untrack_unauthenticated(conn);
}

static void
refuse_login(struct kv_conn *conn, struct kv_arg name)
{
    struct kv_account account;
    /* Log the name only if it is known, because an unknown name may be a misplaced password. */
    bool is_known = kv_access_find(conn->server, name, &account);
    bytes_unref(&account.record);
    access_log_failed_login("resp", &conn->peer);
    conn->server->access.auth_failure_count++;
    kv_acl_log_add(conn, &(struct kv_refused){KV_ALLOWED, is_known ? name : kv_arg_of("(unknown)"),
                                              kv_arg_of("AUTH")});
    kv_reply_error(conn_buffer_out(conn),
                   "WRONGPASS invalid username-password pair or user is disabled.");
    kv_conn_count_refusal(conn);
}

/* A witness does not know the cluster's users, so the credentials may be right. They count as a
 * failed login only if the name is in this node's files. The reply is the same in both cases,
 * and so reveals no name. */
static void
refuse_login_at_witness(struct kv_conn *conn, struct kv_arg name)
{
    if (kv_users_named(&conn->server->access.users, name)) {
        access_log_failed_login("resp", &conn->peer);
        conn->server->access.auth_failure_count++;
    }
    kv_reply_error(conn_buffer_out(conn), "WITNESS this node is a witness and accepts only the "
                                          "passwords of its own files; use another node");
    kv_conn_count_refusal(conn);
}

/* Whether this node is a witness in a cluster that requires a login. A witness knows that much, but
 * not whether the user "default" has a password. */
static bool
is_witness_of_closed_cluster(const struct kv_server *server)
{
    struct kv_guard *guard = server->options.guard;
    return server->options.is_witness && guard && server->admin &&
           guard->reported_role(guard) == SKEIN_ROLE_NONE;
}

bool
kv_conn_log_in(struct kv_conn *conn, const struct kv_arg *given_name, struct kv_arg password)
{
    struct kv_server *server = conn->server;
    struct kv_acl_cache *cache = server->options.acl_cache;
    struct kv_arg name = given_name ? *given_name : kv_arg_of(KV_USER_DEFAULT);
    struct kv_login login = {0};
    if (conn->has_unconfirmed_reads)
        kv_conn_confirm_reads(conn);
    bool is_token = cache && begins(password, ACCESS_TOKEN_PREFIX);
    bool needs_rules = cache && (is_token || !kv_users_named(&server->access.users, name));
    if (needs_rules && !kv_conn_await_rules(conn))
        return false;
    bool ok = is_token && check_token(server, password, &login);
    if (!ok && needs_rules) {
        kv_access_learn(server);
        ok = is_token && check_token(server, password, &login);
    }
    bool is_open = !ok && is_default(name) && kv_access_is_open(server);
    if (is_open && is_witness_of_closed_cluster(server)) {
        refuse_login_at_witness(conn, name);
        return false;
    }
    if (is_open && !is_token && !given_name) {
        kv_reply_error(conn_buffer_out(conn),
                       "ERR AUTH <password> called without any password configured for the "
                       "default user. Are you sure your configuration is correct?");
        return false;
    }
    if (!ok && ((is_open && is_token) || escapes_certificate(conn, name) ||
                !kv_access_check_password(server, name, password, &login))) {
        if (server->options.is_witness && (is_token || !is_default(name)))
            refuse_login_at_witness(conn, is_token ? kv_arg_of("") : name);
        else
            refuse_login(conn, name);
        return false;
    }
    become(conn, login);
    kv_conn_untrack_unauthenticated(conn);
    return true;
}

/* ---- changes of the rules ---- */

/* Looks up the rules of @login again. The old rules are not freed, because @login only borrows
 * them. Returns false if the login has been revoked. */
static bool
look_up_again(const struct kv_conn *conn, struct kv_login *login)
{
    const struct kv_server *server = conn->server;
    struct kv_account account;
    login->rules = (struct bytes){0};
    if (login->proof == KV_BY_TOKEN)
        return find_token_rules(server, login);
    if (login->proof == KV_BY_DEFAULT && !login->is_kept) {
        *login = implicit_login(conn);
        return login->proof != KV_BY_NOTHING;
    }
    if (login->proof == KV_BY_PASSWORD && escapes_certificate(conn, kv_arg_of(login->name)))
        return false;
    /* If the account is now a preset, a user from the files has taken over the name. */
    bool is_valid = kv_access_find(server, kv_arg_of(login->name), &account) &&
                    (account.is_on || login->is_kept) &&
                    (account.preset == KV_PRESET_CUSTOM || login->proof == KV_BY_DEFAULT);
    take_rules(login, &account);
    return is_valid;
}

/* Checks the connection's subscriptions, transaction and blocked command against its new rules. */
static void
apply_new_rules(struct kv_conn *conn)
{
    const struct kv_resp *parser = &conn->parser;
    struct kv_request request;
    if (conn->has_unconfirmed_reads)
        kv_conn_kill(conn);
    else if (!kv_pubsub_is_allowed(conn))
        kv_conn_end(conn);
    if (conn->multi.open)
        conn->multi.is_outdated = true;
    if (conn->watch)
        kv_conn_assume_changed(conn);
    if (conn->block &&
        kv_access_judge(kv_login_rules(&conn->user), kv_command_find(parser->argv[0]), parser->argv,
                        parser->argc, &request)
                .refusal != KV_ALLOWED)
        kv_conn_refuse_blocked(conn);
}

static bool
has_file_password(const struct kv_conn *conn)
{
    struct kv_user user = {.preset = conn->user.preset};
    memcpy(user.name, conn->user.name, sizeof(user.name));
    memcpy(user.password_digest, conn->user.password_digest, DIGEST_BYTES);
    return kv_users_has(&conn->server->access.users, &user);
}

/* Returns false if it has closed the connection. */
static bool
review(struct kv_conn *conn)
{
    struct kv_login login = conn->user;
    if (conn->closing && !conn->has_unconfirmed_reads)
        return true;
    if (conn->migration.is_away &&
        !conn->migration.of_subscriber) { /* the other shard is reading the connection's rules */
        kv_server_recall(conn->server);
        return login.proof != KV_BY_FILE || has_file_password(conn);
    }
    conn->user.generation = conn->server->access.generation;
    if (login.proof == KV_BY_NOTHING || login.proof == KV_BY_API ||
        (login.proof == KV_BY_FILE ? has_file_password(conn) : !view_of(conn->server).registry))
        return true;
    if (login.proof == KV_BY_FILE || !look_up_again(conn, &login)) {
        bytes_unref(&login.rules);
        (conn->block || conn->has_unconfirmed_reads ? kv_conn_kill : kv_conn_end)(conn);
        return false;
    }
    bool has_changed = login.rules.count != conn->user.rules.count ||
                       (login.rules.count > 0 &&
                        memcmp(login.rules.data, conn->user.rules.data, login.rules.count) != 0);
    become(conn, login);
    if (has_changed)
        apply_new_rules(conn);
    return true;
}

void
kv_conn_follow_rules(struct kv_conn *conn)
{
    if (conn->user.generation != conn->server->access.generation)
        review(conn);
    skein_assert(conn->closing || conn->user.generation == conn->server->access.generation);
}

uint32_t
kv_access_review(struct kv_server *server)
{
    uint32_t closed_count = 0;
    server->access.generation++;
    list_for_each (link, &server->clients.open) {
        struct kv_conn *conn = LIST_ENTRY(link, struct kv_conn, link);
        skein_assert(conn->user.generation != server->access.generation);
        closed_count += !review(conn);
        /* A migrated connection is reviewed when it returns to this shard. */
        skein_assert(conn->closing || conn->migration.is_away ||
                     conn->user.generation == server->access.generation);
    }
    return closed_count;
}

void
kv_access_close_dependents(struct kv_server *server)
{
    list_for_each (link, &server->clients.open) {
        struct kv_conn *conn = LIST_ENTRY(link, struct kv_conn, link);
        if (conn->has_unconfirmed_reads)
            kv_conn_kill(conn);
        else if (!conn->closing && kv_login_depends_on_cluster(&conn->user))
            (conn->block && !conn->migration.is_away ? kv_conn_kill : kv_conn_end)(conn);
    }
}

/* Whether the access records have changed. The registry's version alone does not tell, because
 * every audit record changes it too, and that is no reason to visit every client. */
static bool
have_records_changed(struct kv_server *server)
{
    struct kv_acl_cache *cache = server->options.acl_cache;
    struct kv_access *access = &server->access;
    struct wire_writer records = {0};
    uint64_t version = cache ? cache->version(cache) : 0;
    if (version == 0 || version == access->records_version)
        return false;
    access->records_version = version;
    registry_export(view_of(server).registry, &records);
    bool has_changed =
        records.count != access->records.count ||
        (records.count > 0 && memcmp(records.data, access->records.data, records.count) != 0);
    wire_writer_deinit(&access->records);
    access->records = records;
    return has_changed;
}

void
kv_access_follow(struct kv_server *server, bool checks_tokens)
{
    if (have_records_changed(server)) {
        kv_access_review(server);
    } else if (checks_tokens && server->access.records.count > 0) {
        list_for_each (link, &server->clients.open) {
            struct kv_conn *conn = LIST_ENTRY(link, struct kv_conn, link);
            if (conn->user.proof == KV_BY_TOKEN)
                review(conn);
        }
    }
}
