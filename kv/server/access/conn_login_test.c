/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Goal: a certificate's subject names its user, and a change of the users applies to all
 * connections as soon as this node learns of it, by whichever way. The registry is a fake.
 */
#include <string.h>

#include "kv/command/command.h"
#include "kv/command/edition.h"
#include "kv/server/access/guard.h"
#include "kv/server/local.h"
#include "kv/server/access/acl_cache.h"
#include "kv/server/conn/migrate.h"
#include "tests/support/clock_cases.h"
#include "tests/support/lan_timeouts.h"

#define ARG(literal) ((struct kv_arg){(const uint8_t *)(literal), sizeof(literal) - 1})

/* The registry has one user. */
static struct {
    struct kv_conn conn;
    const char *name;
    struct wire_writer record;
    uint64_t version;
    uint32_t export_count;
    enum skein_role token_role;
} fake;

static struct kv_conn *const conn = &fake.conn;
static struct kv_server *server;

bool
registry_get(struct table *table, const char *name, struct bytes *out_value)
{
    bool is_there = fake.name && strcmp(name + strlen(ACCESS_USERS), fake.name) == 0;
    if (is_there)
        *out_value = bytes_copy(fake.record.data, fake.record.count);
    return is_there;
}

void
registry_each(struct table *table, const char *prefix, void (*visit)(void *arg, struct bytes value),
              void *arg)
{
}

void
registry_export(struct table *table, struct wire_writer *out)
{
    fake.export_count++;
    wire_put_raw(out, fake.record.data, fake.record.count);
}

static void
set_user(const char *name, const char *rules)
{
    const struct kv_account account = {.name = {(const uint8_t *)name, strlen(name)}};
    struct kv_resp words;
    char why[512];
    kv_resp_init(&words, 1000);
    EXPECT(kv_resp_split_line(&words, (const uint8_t *)rules, strlen(rules)) == 0);
    fake.name = name;
    fake.record.count = 0;
    fake.version++;
    EXPECT(kv_account_edit(&account, words.argv, words.argc, &fake.record, why));
    kv_resp_deinit(&words);
}

static struct access_view
view(struct kv_acl_cache *cache)
{
    return (struct access_view){(struct table *)&fake};
}

static uint64_t
version(struct kv_acl_cache *cache)
{
    return fake.version;
}

static int
check_token(struct access_view unused, const char *token, size_t count,
            struct access_record *out_record)
{
    *out_record = (struct access_record){.id = 1, .name = "t"};
    return 0;
}

static enum skein_role
token_role(struct access_view unused, uint64_t id)
{
    return fake.token_role;
}

/* What the node learns by catching up. */
static int
close_default(struct kv_acl_cache *cache, uint64_t deadline_ns)
{
    set_user("default", "off");
    return 0;
}

static bool
requires_no_login(struct access_view unused)
{
    return false;
}

static int
settle(struct kv_acl_cache *cache, enum root_trust trust, uint64_t deadline_ns)
{
    close_default(cache, deadline_ns);
    kv_access_follow(server, false);
    return 0;
}

static bool
has_replied(const char *part)
{
    bool is_so = conn->output.joined.count > 0 &&
                 memmem(conn->output.joined.data, conn->output.joined.count, part, strlen(part));
    conn->output.joined.count = 0;
    return is_so;
}

static void
subjects(void)
{
    static const struct {
        char subject[24];
        bool is_found;
    } rows[] = {{"CN=a", true},       {"O=x,OU=y+CN=a,C=z", true}, {"O=x\\,CN=a", false},
                {"CN=b,CN=a", false}, {"O=x\\\0,CN=a", false},     {"", false}};
    struct kv_migration migration = {0};
    set_user("cert:a", "on");
    conn->migration.of_subscriber =
        &migration; /* which has the identity in place of a TLS stream */
    for (size_t i = 0; i < BASE_COUNT_OF(rows); i++) {
        memcpy(migration.identity.name, rows[i].subject, sizeof(rows[i].subject));
        kv_conn_log_out(conn);
        EXPECT(conn->user.proof == (rows[i].is_found ? KV_BY_CERTIFICATE : KV_BY_DEFAULT));
    }
    conn->migration.of_subscriber = NULL;
}

/* A record of a later version closes its user rather than leaving it out. */
static void
unreadable_record(void)
{
    struct kv_account account;
    fake.name = "default";
    wire_put_u8(&fake.record, 255);
    EXPECT(kv_access_find(server, ARG("default"), &account) && !account.is_on);
    EXPECT(account.name.count == strlen("default"));
    bytes_unref(&account.record);

    /* The management API's own connection needs no user. */
    kv_conn_log_out(conn);
    EXPECT(conn->unauthenticated.until_ns != 0);
    kv_conn_log_in_for_api(conn, NULL);
    EXPECT(conn->unauthenticated.until_ns == 0 && kv_access_review(server) == 0);
}

static void
learns_by_settling(void)
{
    EXPECT(!kv_conn_settle(conn, kv_command_find(ARG("get"))) && has_replied("-NOAUTH"));
}

static void
learns_by_login(void)
{
    EXPECT(!kv_conn_log_in(conn, &ARG("other"), ARG("password")) && conn->closing);
    EXPECT(take_warnings() == 1);
}

static void
learns_by_listing(void)
{
    kv_local_acl(&(struct kv_local){server, conn, &conn->output.joined},
                 (const struct kv_arg[]){ARG("acl"), ARG("users")}, 2);
    EXPECT(conn->closing);
}

static void
learns_by_command(void)
{
    struct skein_stream *ends[2];
    char got[16];
    server->options.query_bytes_max = 1000;
    EXPECT(skein_stream_pipe(ends, 0) == 0);
    EXPECT(kv_conn_open(server, ends[0], false, &(struct skein_addr){0}) == 0);
    struct kv_conn *client = LIST_ENTRY(server->clients.open.prev, struct kv_conn, link);
    client->is_internal = true; /* it came through no acceptor */
    set_user("default", "off");
    EXPECT(skein_stream_write(ends[1], "ping\r\n", 6, SKEIN_NEVER) == 0);
    EXPECT(skein_stream_read(ends[1], got, sizeof(got), SKEIN_NEVER) == 0);
    skein_stream_close(ends[1]);
    skein_scope_join(&client->scope);
    list_remove(&client->link);
    mem_free(client);
}

/* A token expires without a change, and only the look that is meant to find that visits clients. */
static void
token(void)
{
    set_user("token:t", "on +get");
    fake.token_role = SKEIN_ROLE_OBSERVER;
    EXPECT(kv_conn_log_in(conn, NULL, ARG(ACCESS_TOKEN_PREFIX "secret")));
    kv_access_follow(server, true);
    kv_access_follow(server, true);
    EXPECT(!conn->closing && fake.export_count == 1);
    fake.token_role = SKEIN_ROLE_NONE;
    kv_access_follow(server, false);
    EXPECT(!conn->closing);
    kv_access_follow(server, true);
    EXPECT(conn->closing && conn->user.rules.buf->refs == 1);
}

/* Its rules are being read on another shard, so they change when it has returned. */
static void
migrated_connection(void)
{
    conn->migration.is_away = true;
    set_user("default", "on nopass +get");
    kv_access_follow(server, false);
    EXPECT(server->workers.recall_count == 1 && conn->user.preset == KV_PRESET_ADMIN);
    conn->migration.is_away = false;
    kv_conn_follow_rules(conn);
    EXPECT(conn->user.preset == KV_PRESET_CUSTOM);
}

static bool
allows(const char *line)
{
    EXPECT(kv_resp_split_line(&conn->parser, (const uint8_t *)line, strlen(line)) == 0);
    const struct kv_command *command = kv_command_find(conn->parser.argv[0]);
    return kv_conn_permit(conn, &command);
}

static enum skein_role
any_role(struct kv_acl_cache *cache)
{
    return SKEIN_ROLE_ADMIN;
}

static void
judging(void)
{
    set_user("default", "on nopass +@all -@dangerous -command");
    kv_conn_log_out(conn);
    EXPECT(allows("skein members") && !allows("command") && allows("client") &&
           !allows("client list"));

    /* A command that was refused stays so although the rules have changed since. */
    EXPECT(allows("ping"));
    kv_conn_deny(conn, kv_command_find(ARG("ping")));
    EXPECT(has_replied("to run the 'ping' command"));

    /* ACL LOG groups what is repeated within less than a minute. */
    for (uint64_t ms = 59999; ms <= 60000; ms++) {
        sleep_ms(ms);
        kv_conn_deny(conn, kv_command_find(ARG("ping")));
        kv_local_acl_log(&(struct kv_local){server, conn, &conn->output.joined},
                         (const struct kv_arg[]){ARG("acl"), ARG("log")}, 2);
        EXPECT(has_replied(ms < 60000 ? "\r\n*1\r\n*20" : "\r\n*2\r\n*20"));
    }
}

static int
refuse_update(struct kv_acl_cache *cache, const struct registry_update *update,
              uint64_t deadline_ns)
{
    return -SKEIN_EAGAIN;
}

static void
full_registry(void)
{
    server->edition.known = KV_EDITION_USERS;
    kv_local_acl(&(struct kv_local){server, conn, &conn->output.joined},
                 (const struct kv_arg[]){ARG("acl"), ARG("setuser"), ARG("u")}, 3);
    EXPECT(has_replied("users, tokens and grants; remove some"));
}

static size_t audited_bytes;

static void
audit(struct kv_guard *guard, const char *actor, const char *operation, struct bytes text,
      bool done)
{
    audited_bytes = text.count;
}

/* An argument that would take an audit record to 2,048 bytes is left out. */
static void
long_audit_record(void)
{
    static const uint8_t word[2048];
    struct kv_guard guard = {.audit = audit};
    server->options.guard = &guard;
    for (size_t bytes = 2047; bytes <= 2048; bytes++) {
        const struct kv_arg argv[] = {ARG("flushall"), {word, bytes}};
        kv_conn_audit_early(conn, kv_command_find(argv[0]), argv, 2);
        EXPECT(audited_bytes == (bytes < 2048 ? bytes : 0));
    }
    server->options.guard = NULL;
}

static void
closed_api(void)
{
    const struct kv_arg argv[] = {ARG("skein"), ARG("api"), ARG("who-am-i")};
    EXPECT(kv_local_manage(&(struct kv_local){server, conn, &conn->output.joined}, argv, 3));
    EXPECT(has_replied("-BUSY 503"));
}

static void
with_conn(clock_case_fn *body)
{
    static struct kv_acl_cache cache = {view,
                                        version,
                                        check_token,
                                        token_role,
                                        any_role,
                                        .sync = close_default,
                                        .update = refuse_update,
                                        .settle = settle,
                                        .requires_login = requires_no_login,
                                        .fresh_until_ns = 1};
    char why[512];
    memset(&fake, 0, sizeof(fake));
    server = conn->server = kv_server_create(&(struct kv_server_options){.acl_cache = &cache});
    EXPECT(kv_access_open(server, why) == 0);
    kv_resp_init(&conn->parser, 1000);
    kv_conn_log_out(conn);
    list_push_back(&server->clients.open, &conn->link);
    body();
    list_remove(&conn->link);
    bytes_unref(&conn->user.rules);
    kv_resp_deinit(&conn->parser);
    conn_buffer_deinit(conn);
    wire_writer_deinit(&fake.record);
    kv_access_close(server);
    kv_server_free(server);
}

int
main(void)
{
    static clock_case_fn *cases[] = {subjects,        unreadable_record,   learns_by_settling,
                                     learns_by_login, learns_by_listing,   learns_by_command,
                                     token,           migrated_connection, judging,
                                     full_registry,   long_audit_record,   closed_api};
    return CLOCK_CASES_RUN(cases, with_conn);
}
