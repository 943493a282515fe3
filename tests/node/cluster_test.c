/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Goal: through skein/node_cluster.h a service learns of each new leader and member without delay,
 * misses no event, manages its cluster from any node and shard, and lets only the right keys speak
 * its own protocols. All nodes of a scenario run on one simulated machine.
 */
#include <errno.h>
#include <stdarg.h>

#include "base/units.h"
#include "skein/call.h"
#include "skein/memory.h"
#include "skein/node_cluster.h"
#include "skein/sim.h"
#include "skein/token.h"
#include "tests/support/node_calls.h"
#include "tests/support/scenario.h"

#define ECHO "echo/1"
#define OPEN "open/1"

static struct site {
    struct skein_node *node;
    struct skein_scope scope;
    struct skein_node_view view;
    char events[4096]; /* as "member.added 2,leader.elected 1," */
    char flags[SKEIN_TICKET_TEXT_BYTES + 512], *argv[24];
    int serve_result;
    uint32_t handler_count;
} sites[5];
static struct skein_key first_key, guest_key;
static char why[SKEIN_WHY_BYTES_MAX], result[16384], first_peer[128];

/* ---- the service ---- */

static void
ignore_command(void *table, const struct skein_command *command, struct skein_reply *reply)
{
}

static size_t
key_of(const void *bytes, size_t count, const void **out_key)
{
    *out_key = bytes;
    return count;
}

static void
follow_view(void *arg)
{
    struct site *site = arg;
    int rc;
    while ((rc = skein_node_wait_view(site->node, &site->view, SKEIN_NEVER)) == 0)
        continue;
    EXPECT_IS(rc, -SKEIN_ECLOSED);
}

static void
note_event(void *text, const struct skein_node_event *event)
{
    size_t at = strlen(text);
    EXPECT(event->time_ms > 0 && event->cursor[0]);
    snprintf((char *)text + at, sizeof sites->events - at, "%s %u %s,", event->type, event->node,
             event->data);
}

static void
follow_events(void *arg)
{
    struct site *site = arg;
    char cursor[SKEIN_NODE_CURSOR_BYTES] = "";
    int rc;
    do
        rc = skein_node_wait_events(site->node, "leader.elected,member", cursor, note_event,
                                    site->events, SKEIN_NEVER);
    while (rc > 0);
    EXPECT_IS(rc, -SKEIN_ECLOSED);
}

/* Each stream gets the number of the node that has dialled. */
static void
tell_number(void *arg, struct skein_quic_conn *conn, uint32_t from)
{
    struct site *site = arg;
    struct skein_stream *stream;
    site->handler_count++;
    while (skein_quic_stream_accept(conn, &stream, SKEIN_NEVER) == 0) {
        (void)!skein_stream_write(stream, &from, sizeof from, SKEIN_NEVER);
        skein_stream_close(stream);
    }
    site->handler_count--;
}

static int
start(void *arg, struct skein_node *node, const char *listen, char out_why[512])
{
    struct site *site = arg;
    site->node = node;
    skein_scope_init(&site->scope);
    EXPECT_IS(skein_spawn(&site->scope, "view", follow_view, site, SKEIN_STACK_SMALL), 0);
    EXPECT_IS(skein_spawn(&site->scope, "events", follow_events, site, SKEIN_STACK_SMALL), 0);
    sleep_ms(1);
    EXPECT_IS(skein_node_manage(node, "get-cluster", NULL, NULL, why), -SKEIN_EAGAIN);
    EXPECT_HAS(why, "opens after `start`");
    site->serve_result = skein_node_serve(node, ECHO, SKEIN_ROLE_MONITOR, tell_number, site, why);
    return 0;
}

/* The waits end without being cancelled. */
static void
stop(void *arg, uint64_t deadline_ns)
{
    struct site *site = arg;
    EXPECT_IS(site->handler_count, 0);
    skein_scope_join(&site->scope);
}

/* ---- the fixture ---- */

static void __attribute__((format(printf, 2, 3)))
open_site(uint32_t number, const char *format, ...)
{
    static const struct skein_machine_ops machine = {
        .name = "probe", .apply = ignore_command, .query = ignore_command};
    struct site *site = &sites[number];
    const struct skein_node_options options = {
        .machine = &machine, .arg = site, .start = start, .stop = stop, .key_of = key_of};
    struct skein_machine_extras extras = SKEIN_MACHINE_EXTRAS_INIT;
    va_list args;
    int argc = 0;
    extras.routing_key = key_of;
    int at = snprintf(site->flags, sizeof site->flags, "--segment-bytes 64K --data /%u ", number);
    va_start(args, format);
    vsnprintf(site->flags + at, sizeof site->flags - (size_t)at, format, args);
    va_end(args);
    for (char *rest = site->flags; rest;)
        site->argv[argc++] = strsep(&rest, " ");
    EXPECT_THAT(skein_node_open_with(&site->node, &options, &extras, argc, site->argv, why) == 0,
                "%s", why);
}

static void
close_site(uint32_t number)
{
    skein_node_close(sites[number].node);
    sites[number].node = NULL;
}

static int __attribute__((format(printf, 3, 4)))
manage(uint32_t number, const char *operation, const char *format, ...)
{
    char text[512], *reply;
    va_list args;
    va_start(args, format);
    vsnprintf(text, sizeof text, format, args);
    va_end(args);
    int rc = skein_node_manage(sites[number].node, operation, text, &reply, why);
    EXPECT((rc == 0) == (reply != NULL));
    snprintf(result, sizeof result, "%s", reply ? reply : "");
    skein_free(reply);
    return rc;
}

/* A text of the last result. It is valid until the next call. */
static const char *
field(const char *name)
{
    static char text[SKEIN_TICKET_TEXT_BYTES];
    snprintf(text, sizeof text, "\"%s\":\"", name);
    const char *at = strstr(result, text);
    EXPECT(at != NULL);
    at += strlen(text);
    snprintf(text, sizeof text, "%.*s", (int)strcspn(at, "\""), at);
    return text;
}

static const char *
text_of(const struct skein_key *key)
{
    static char text[SKEIN_PUBLIC_KEY_TEXT_BYTES];
    return skein_public_key_format(&key->public_key, text);
}

/* Each node is invited through the one before it, which for the third is a follower. */
static void
form(uint32_t count, const char *first_flags)
{
    EXPECT(skein_key_generate(&first_key) == 0 && skein_key_store(&first_key, "/key") == 0);
    EXPECT(skein_key_generate(&guest_key) == 0 && skein_key_store(&guest_key, "/guest") == 0);
    snprintf(first_peer, sizeof first_peer, "1=%s@10.0.0.1:7101", text_of(&first_key));
    open_site(1, "--node 1 --key /key --peers %s%s", first_peer, first_flags);
    AWAIT(sites[1].view.leads, 10 * SECOND_NS);
    for (uint32_t number = 2; number <= count; number++) {
        const struct skein_node_view *view = &sites[number].view;
        EXPECT_IS(manage(number - 1, "invite", "{}"), 0);
        open_site(number, "--ticket %s", field("ticket"));
        AWAIT(view->member_count == number && view->members[number - 1].votes, 10 * SECOND_NS);
    }
    sleep_ms(2000);
}

static void (*body)(void);
static bool has_ended;

static int
machine_main(struct skein_sim *sim, uint32_t number, void *arg)
{
    scenario.detail = why;
    body();
    for (uint32_t i = BASE_COUNT_OF(sites); i-- > 0;)
        close_site(i);
    has_ended = true;
    return skein_sleep(SKEIN_NEVER);
}

static int
await_end(struct skein_sim *sim, void *arg)
{
    while (!has_ended)
        sleep_ms(100);
    return 0;
}

static void
simulate(void (*one)(void))
{
    const struct skein_sim_options options = {.seed = scenario.seed,
                                              .node_count = 1,
                                              .shard_count = 2,
                                              .node_main = machine_main,
                                              .workload_main = await_end,
                                              .faults_ns = 1};
    struct skein_sim_result outcome;
    body = one;
    EXPECT_THAT(skein_sim_run(&options, &outcome) == 0 && outcome.verdict == SKEIN_SIM_PASSED, "%s",
                outcome.why);
}

#define NODE_SCENARIO(name) SCENARIO_IN(simulate(name), name, void)

/* ---- the scenarios ---- */

NODE_SCENARIO(mistakes_are_named)
{
    char cursor[SKEIN_NODE_CURSOR_BYTES] = "yesterday";
    struct skein_quic_conn *conn;
    open_site(4, "--node 4 --peers 4=127.0.0.1:7104");
    EXPECT(sites[4].serve_result == -EOPNOTSUPP && !skein_node_quic(sites[4].node));
    EXPECT_IS(skein_node_connect(sites[4].node, 1, ECHO, &conn, SKEIN_NEVER), -EOPNOTSUPP);
    close_site(4);
    form(1, "");
    struct skein_node *node = sites[1].node;
    EXPECT(manage(1, "fly", "{}") == -SKEIN_EINVALID && strstr(why, "no operation \"fly\""));
    EXPECT(manage(1, "invite", "node=2") == -SKEIN_EINVALID && strstr(why, "JSON object"));
    EXPECT(manage(1, "invite", "{\"colour\":1}") == -SKEIN_EINVALID && strstr(why, "colour"));
    EXPECT_IS(manage(1, "remove-member", "{\"node\":9}"), -SKEIN_ENOTFOUND);
    EXPECT_IS(manage(1, "remove-member", "{\"node\":1}"), -SKEIN_EREFUSED);
    EXPECT_IS(manage(1, "stream-backup", "{}"), -EOPNOTSUPP);
    EXPECT_IS(skein_node_wait_events(node, NULL, cursor, note_event, result, 0), -SKEIN_EINVALID);
    EXPECT_IS(skein_node_connect(node, 1, ECHO, &conn, SKEIN_NEVER), -SKEIN_EINVALID);
    EXPECT_IS(skein_node_connect(node, 2, ECHO, &conn, SKEIN_NEVER), -SKEIN_ENOTFOUND);
    static const struct {
        const char *name;
        int rc;
    } rows[] = {{"", -SKEIN_EINVALID},
                {"skein-mgmt/2", -SKEIN_EINVALID},
                {"a-name-of-just-thirty-two-bytes!", -SKEIN_EINVALID},
                {ECHO, -SKEIN_EEXIST},
                {"b", 0},
                {"c", 0},
                {"d", 0},
                {"e", -SKEIN_ETOOBIG}};
    for (size_t i = 0; i < BASE_COUNT_OF(rows); i++)
        EXPECT_IS(skein_node_serve(node, rows[i].name, SKEIN_ROLE_NONE, tell_number, NULL, why),
                  rows[i].rc);
}

NODE_SCENARIO(views_follow_the_leader_and_the_members)
{
    struct skein_node_status status;
    form(3, "");
    struct skein_node_view view = sites[3].view;
    EXPECT(view.node == 3 && view.leader_node == 1 && !view.leads);
    EXPECT(skein_public_key_equal(&view.members[0].key, &first_key.public_key));
    EXPECT_IS(write_at_node(sites[3].node, "k", 1, "k", 1, NULL, 0), 0);
    EXPECT_IS(skein_node_wait_view(sites[3].node, &view, in_ms(2000)), -SKEIN_ETIMEDOUT);

    EXPECT_IS(skein_members_transfer(skein_node_replica(sites[1].node), 2, why), 0);
    AWAIT((skein_node_status(sites[2].node, &status), status.leads), SECOND_NS);
    AWAIT(sites[2].view.leads && !sites[1].view.leads, MS_NS);
    EXPECT(sites[2].view.term > view.term);
    EXPECT_IS(manage(3, "remove-member", "{\"node\":1}"), 0);
    AWAIT(sites[3].view.member_count == 2 && sites[3].view.members[0].node == 2, 5 * SECOND_NS);
    AWAIT(strstr(sites[3].events, "member.removed 1 "), SECOND_NS);
    EXPECT_HAS(sites[3].events, "leader.elected 2 ");
    EXPECT_HAS(sites[1].events, "member.changed 3 {\"role\":\"voter\"},");
    close_site(3);
    AWAIT(!sites[2].view.leads && sites[2].view.leader_node == 0, 2 * SECOND_NS);
}

NODE_SCENARIO(a_cursor_misses_nothing)
{
    char cursor[SKEIN_NODE_CURSOR_BYTES] = "", seen[sizeof sites->events] = "";
    form(2, "");
    struct skein_node *node = sites[2].node;
    EXPECT_IS(manage(2, "publish-event", "{\"type\":\"old\"}"), 0);
    sleep_ms(200);
    EXPECT_IS(skein_node_wait_events(node, "app", cursor, note_event, seen, 0), -SKEIN_ETIMEDOUT);
    for (int i = 0; i < 2; i++)
        EXPECT_IS(manage(1, "publish-event", "{\"type\":\"new\",\"data\":{\"i\":%d}}", i), 0);
    while (skein_node_wait_events(node, "app", cursor, note_event, seen, in_ms(1000)) > 0)
        continue;
    EXPECT_THAT(strcmp(seen, "app.new 1 {\"i\":0},app.new 1 {\"i\":1},") == 0, "%s", seen);
    EXPECT_IS(manage(2, "list-audit", "{}"), 0);
    EXPECT_HAS(result, "\"actor\":\"user:probe\",\"path\":\"library\",\"operation\":\"invite\"");
}

static int
token_role(const char *token, bool linearizable)
{
    enum skein_role role = SKEIN_ROLE_ADMIN;
    int rc = skein_node_token_role(sites[2].node, token, linearizable, &role);
    EXPECT(rc == 0 || role == SKEIN_ROLE_NONE);
    return rc < 0 ? rc : (int)role;
}

static int
key_role(uint32_t number, const struct skein_key *key)
{
    enum skein_role role;
    int rc = skein_node_key_role(sites[number].node, &key->public_key, true, &role);
    return rc < 0 ? rc : (int)role;
}

static int64_t
check_roles(void *arg)
{
    struct skein_node_view view = SKEIN_ZEROED;
    char token[256];
    EXPECT(skein_node_wait_view(sites[2].node, &view, 0) == 0 && view.leader_node == 1);
    EXPECT_IS(key_role(2, &first_key), SKEIN_ROLE_ADMIN);
    EXPECT_IS(key_role(2, &guest_key), SKEIN_ROLE_NONE);
    EXPECT_IS(
        manage(1, "grant-role", "{\"key\":\"%s\",\"role\":\"observer\"}", text_of(&guest_key)), 0);
    EXPECT_IS(key_role(2, &guest_key), SKEIN_ROLE_OBSERVER);
    EXPECT_IS(manage(1, "create-token", "{\"name\":\"ci\",\"role\":\"monitor\"}"), 0);
    snprintf(token, sizeof token, "%.255s", field("token"));
    EXPECT_IS(token_role(token, true), SKEIN_ROLE_MONITOR);
    char *digit = &token[strlen(token) - 9], right = *digit;
    *digit = right == '0' ? '1' : '0';
    EXPECT(token_role(token, true) == 0 && token_role(NULL, true) == 0 &&
           token_role("skein1.", true) == 0);
    *digit = right;
    EXPECT_IS(manage(1, "revoke-token", "{\"id\":\"%s\"}", field("id")), 0);
    EXPECT_IS(token_role(token, true), SKEIN_ROLE_NONE);
    return 0;
}

NODE_SCENARIO(roles_are_current_on_a_follower_and_another_shard)
{
    form(2, "");
    EXPECT_IS(skein_call(1, check_roles, NULL, SKEIN_NEVER), 0);
    EXPECT_IS(manage(1, "create-token", "{\"name\":\"ci\",\"role\":\"admin\"}"), 0);
    EXPECT_IS(token_role(field("token"), true), SKEIN_ROLE_ADMIN);
    close_site(1);
    EXPECT_IS(token_role(field("token"), true), -SKEIN_ENOLEADER);
    EXPECT_IS(token_role(field("token"), false), SKEIN_ROLE_ADMIN);
    EXPECT_IS(manage(2, "invite", "{}"), -SKEIN_EAGAIN);
}

NODE_SCENARIO(a_partition_without_the_root_admits_no_token)
{
    char token[256];
    form(2, " --partitions 2 --replicas 1");
    EXPECT_IS(manage(1, "create-token", "{\"name\":\"ci\",\"role\":\"admin\"}"), 0);
    snprintf(token, sizeof token, "%.255s", field("token"));
    EXPECT_IS(manage(1, "drain", "{\"node\":1}"), 0);
    sleep_ms(10000);
    EXPECT_IS(token_role(token, false), SKEIN_ROLE_ADMIN);
    close_site(1);
    sleep_ms(8000);
    EXPECT_IS(token_role(token, false), -SKEIN_EAGAIN);
}

NODE_SCENARIO(a_partition_without_the_root_admits_no_applications_token)
{
    char text[SKEIN_TOKEN_TEXT_BYTES];
    struct skein_token token;
    form(2, " --partitions 2 --replicas 1");
    EXPECT_IS(skein_token_create(sites[1].node, "app", "", 0, text, why), 0);
    EXPECT_IS(manage(1, "drain", "{\"node\":1}"), 0);
    sleep_ms(10000);
    EXPECT_IS(skein_token_check(sites[2].node, text, &token, SKEIN_NEVER), 0);
    close_site(1);
    sleep_ms(8000);
    EXPECT_IS(skein_token_check(sites[2].node, text, &token, SKEIN_NEVER), -SKEIN_EAGAIN);
}

NODE_SCENARIO(a_node_that_starts_admits_no_revoked_token)
{
    static char ticket[SKEIN_TICKET_TEXT_BYTES];
    char token[256];
    form(3, "");
    snprintf(ticket, sizeof ticket, "%s", sites[2].argv[5]);
    EXPECT_IS(manage(1, "create-token", "{\"name\":\"ci\",\"role\":\"admin\"}"), 0);
    snprintf(token, sizeof token, "%.255s", field("token"));
    sleep_ms(1000);
    EXPECT_IS(token_role(token, false), SKEIN_ROLE_ADMIN);
    close_site(2);
    EXPECT_IS(manage(1, "revoke-token", "{\"id\":\"%s\"}", field("id")), 0);
    open_site(2, "--ticket %s", ticket);
    int role;
    while ((role = token_role(token, false)) == -SKEIN_EAGAIN)
        sleep_ms(1);
    EXPECT_IS(role, SKEIN_ROLE_NONE);
}

struct late_request {
    const char *token;
    struct skein_partition_request request;
    int result;
};

/* As a handler does. */
static void
request_with_token(void *arg)
{
    struct late_request *late = arg;
    struct skein_bytes reply = {0};
    EXPECT_IS(token_role(late->token, false), SKEIN_ROLE_ADMIN);
    late->result = skein_node_request(sites[2].node, &late->request, &reply, SKEIN_NEVER);
    skein_bytes_unref(&reply);
}

/* Node 2 starts alone, and its requests wait until node 1 returns. */
static void
outwait_an_outage(bool revokes)
{
    static char ticket[SKEIN_TICKET_TEXT_BYTES];
    char token[256];
    struct skein_scope scope;
    struct late_request late[] = {
        {token, {.command = "k", .command_bytes = 1, .write = true}},
        {token, {.command = "k", .command_bytes = 1}},
        {token,
         {.command = "k", .command_bytes = 1, .level = SKEIN_READ_STALE, .stale_ns = SECOND_NS}}};
    form(3, "");
    snprintf(ticket, sizeof ticket, "%s", sites[2].argv[5]);
    EXPECT_IS(manage(1, "create-token", "{\"name\":\"ci\",\"role\":\"admin\"}"), 0);
    snprintf(token, sizeof token, "%.255s", field("token"));
    sleep_ms(1000);
    close_site(2);
    if (revokes)
        EXPECT_IS(manage(1, "revoke-token", "{\"id\":\"%s\"}", field("id")), 0);
    close_site(3);
    close_site(1);
    open_site(2, "--ticket %s", ticket);
    sleep_ms(8000);
    skein_scope_init(&scope);
    for (size_t i = 0; i < BASE_COUNT_OF(late); i++)
        EXPECT_IS(skein_spawn(&scope, "late", request_with_token, &late[i], SKEIN_STACK_LARGE), 0);
    sleep_ms(100);
    open_site(1, "--node 1 --key /key --peers %s", first_peer);
    skein_scope_join(&scope);
    EXPECT_IS(late[0].result, revokes ? -SKEIN_ENOLEADER : 0);
    EXPECT_IS(late[1].result, revokes ? -SKEIN_ENOLEADER : 0);
    EXPECT_IS(late[2].result, revokes ? -SKEIN_ESTALE : 0);
    struct skein_bytes reply;
    EXPECT_IS(skein_node_request(sites[2].node, &late[0].request, &reply, SKEIN_NEVER), 0);
    skein_bytes_unref(&reply);
}

NODE_SCENARIO(a_revoked_tokens_request_does_not_outwait_an_outage)
{
    outwait_an_outage(true);
}

NODE_SCENARIO(a_valid_tokens_request_outwaits_an_outage)
{
    outwait_an_outage(false);
}

/* **Returns** the number that the handler was given, or the code with which the node has closed. */
static uint64_t
ask(struct skein_quic_conn *conn)
{
    struct skein_quic_conn_info info;
    struct skein_stream *stream = NULL;
    uint32_t from = 0;
    int rc = skein_quic_stream_open(conn, &stream, in_ms(5000));
    if (rc == 0)
        rc = skein_stream_read_all(stream, &from, sizeof from, in_ms(5000));
    skein_stream_close(stream);
    skein_quic_conn_info(conn, &info);
    EXPECT(rc == 0 || info.close_code != 0);
    return rc == 0 ? from : info.close_code;
}

static void
expect_dials(uint32_t from, uint32_t to)
{
    struct skein_quic_conn *conn;
    EXPECT_IS(skein_node_connect(sites[from].node, to, ECHO, &conn, in_ms(5000)), 0);
    EXPECT_IS(ask(conn), from);
    skein_quic_conn_close(conn);
}

/* Node 4 is a cluster of its own. **Returns** NULL if the refusal arrives with the handshake. */
static struct skein_quic_conn *
dial_as_guest(const char *protocol)
{
    const struct skein_addr addr = skein_sim_addr(1, 7101);
    const struct skein_quic_peer peer = {
        .key = &first_key.public_key, .addrs = &addr, .addr_count = 1};
    struct skein_quic_conn *conn = NULL;
    int rc = skein_quic_connect(skein_node_quic(sites[4].node), &peer, protocol, &conn, NULL,
                                in_ms(5000));
    EXPECT(rc == 0 || rc == -ECONNRESET);
    return rc == 0 ? conn : NULL;
}

static void
expect_guest_refused(const char *protocol, uint64_t code)
{
    struct skein_quic_conn *conn = dial_as_guest(protocol);
    EXPECT(!conn || ask(conn) == code);
    skein_quic_conn_close(conn);
}

NODE_SCENARIO(protocols_admit_nodes_and_roles)
{
    struct skein_quic_conn *conn, *crowd[32];
    form(2, "");
    open_site(4, "--node 4 --key /guest --peers 4=%s@10.0.0.1:7104", text_of(&guest_key));
    expect_dials(1, 2);
    EXPECT_IS(skein_node_link(sites[1].node, 2), SKEIN_NODE_LINK_DIRECT);
    EXPECT_IS(skein_node_peer_timeout_ns(sites[1].node), 1000000000);
    EXPECT_IS(skein_node_link(sites[1].node, 1), SKEIN_NODE_LINK_DOWN);
    EXPECT_IS(skein_node_link(sites[1].node, 4), SKEIN_NODE_LINK_DOWN);
    EXPECT_IS(skein_node_connect(sites[1].node, 2, OPEN, &conn, in_ms(5000)), -SKEIN_EPROTO);
    expect_guest_refused(ECHO, SKEIN_NODE_CLOSE_FORBIDDEN);
    EXPECT_IS(manage(1, "grant-role", "{\"key\":\"%s\",\"role\":\"monitor\"}", text_of(&guest_key)),
              0);
    EXPECT_IS(ask(conn = dial_as_guest(ECHO)), 0);
    EXPECT_IS(manage(1, "revoke-grant", "{\"key\":\"%s\"}", text_of(&guest_key)), 0);
    sleep_ms(1100);
    EXPECT_IS(ask(conn), SKEIN_NODE_CLOSE_FORBIDDEN);
    skein_quic_conn_close(conn);

    /* Outsiders leave room for the nodes, and do not keep a node from stopping. */
    EXPECT_IS(skein_node_serve(sites[1].node, OPEN, SKEIN_ROLE_NONE, tell_number, &sites[1], why),
              0);
    for (size_t i = 0; i < BASE_COUNT_OF(crowd); i++)
        EXPECT_IS(ask(crowd[i] = dial_as_guest(OPEN)), 0);
    expect_guest_refused(OPEN, SKEIN_NODE_CLOSE_UNAVAILABLE);
    expect_dials(2, 1);
    close_site(1);
    EXPECT_IS(ask(crowd[0]), SKEIN_NODE_CLOSE_UNAVAILABLE);
    for (size_t i = 0; i < BASE_COUNT_OF(crowd); i++)
        skein_quic_conn_close(crowd[i]);
}

NODE_SCENARIO(a_data_node_and_a_witness_take_part)
{
    form(2, " --partitions 2 --replicas 1");
    EXPECT_IS(manage(1, "attach-node", "{\"node\":4,\"address\":\"10.0.0.1:7104\",\"key\":\"%s\"}",
                     text_of(&guest_key)),
              0);
    open_site(4, "--node 4 --data-node --key /guest --peers %s,4=%s@10.0.0.1:7104", first_peer,
              text_of(&guest_key));
    AWAIT(sites[4].view.member_count == 2, 10 * SECOND_NS);
    sleep_ms(2000);
    expect_dials(4, 2);
    expect_dials(2, 4);
    EXPECT_IS(key_role(4, &first_key), SKEIN_ROLE_ADMIN);
    EXPECT_IS(manage(4, "invite", "{\"node\":\"3\"}"), 0);
    open_site(3, "--witness --ticket %s", field("ticket"));
    AWAIT(sites[4].view.members[2].is_witness && sites[3].view.members[2].is_witness,
          10 * SECOND_NS);
    AWAIT(strstr(sites[4].events, "member.added 3 "), SECOND_NS);
    expect_dials(1, 3);
    EXPECT_IS(key_role(3, &first_key), -EOPNOTSUPP);
    EXPECT_IS(manage(3, "invite", "{}"), -EOPNOTSUPP);

    char text[SKEIN_TOKEN_TEXT_BYTES];
    struct skein_token token;
    EXPECT_IS(skein_token_create(sites[1].node, "app", "submit", 0, text, why), 0);
    EXPECT_IS(skein_token_check(sites[3].node, text, &token, SKEIN_NEVER), -EOPNOTSUPP);
    EXPECT_IS(skein_token_check(sites[4].node, text, &token, SKEIN_NEVER), 0);
    EXPECT_IS(skein_token_revoke(sites[4].node, token.id, why), 0);
    EXPECT_IS(skein_token_check(sites[4].node, text, &token, SKEIN_NEVER), -EACCES);
    EXPECT_IS(skein_token_create(sites[4].node, "app", "submit", 0, text, why), 0);
    EXPECT_IS(skein_token_check(sites[2].node, text, &token, SKEIN_NEVER), 0);
}
