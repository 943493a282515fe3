/* SPDX-License-Identifier: Apache-2.0 */
/* Goal: the management API of node 1 keeps the protocol of admin/{peers,forward}.c with node 2,
 * which leads, and which the scenario plays. It judges that node's reports at their exact
 * thresholds. */
#include <inttypes.h>

#include "cluster/admin/insight.h"
#include "peer/conn/link_relay.h"
#include "peer/previous/internal.h"
#include "replica/api/api.h"
#include "tests/scenario/fixture/admin.h"

static struct skein_admin *admin;

static struct {
    int status;    /* of its answers; 0: it gives none */
    json_t *heard; /* the last message that was no report */
    uint32_t heard_count;
    struct skein_scope scope;
} peer;

/* Node 2 speaks as release 0.10.0, whose reports are JSON too. **Ownership**: takes @message. */
static void
tell(json_t *message)
{
    struct wire_writer text = {0};
    admin_json_put(&text, message);
    previous_news_take(admin->peer_node, 2, bytes_borrow(text.data, text.count));
    wire_writer_deinit(&text);
    json_decref(message);
}

static struct peer_node *
second(void)
{
    return replica_link_of(api_replica(replicas[2]))->node;
}

static int
on_message(void *owner, const struct peer_request *request, struct wire_writer *reply)
{
    json_t *message = admin_json_parse(request->body.data, request->body.count, NULL);
    if (!json_object_get(message, "report")) {
        json_decref(peer.heard);
        peer.heard = json_incref(message);
        peer.heard_count++;
    }
    json_decref(message);
    if (request->service == PEER_NEWS)
        return 0;
    json_t *answer = admins_json("{'status':%d,'result':{'error':'e','groups':7}}", peer.status);
    admin_json_put(reply, answer);
    json_decref(answer);
    return peer.status ? 0 : skein_sleep(SKEIN_NEVER);
}

static void
start(void)
{
    replicas_found(2, OPTIONS(0));
    replicas_lead(2);
    admin = admins_open(1, NULL);
    memset(&peer, 0, sizeof peer);
    skein_scope_init(&peer.scope);
    peer_serve(second(), PEER_NEWS, on_message, NULL, &peer.scope);
    peer_serve(second(), PEER_OPERATION_STEP, on_message, NULL, &peer.scope);
    AWAIT(skein_admin_publish(admin, "up", "", NULL, skein_deadline_in(SECOND_NS)) == 0, SECOND_NS);
}

static void
stop_peer(void)
{
    skein_scope_cancel(&peer.scope);
    skein_scope_join(&peer.scope);
    if (replicas[2])
        peer_withdraw(second(), PEER_NEWS);
    replicas_stop(2);
}

static void
stop(void)
{
    skein_admin_close(admin);
    stop_peer();
    replicas_stop_all();
    json_decref(peer.heard);
}

/* The leader's error becomes the caller's, and an answer without a status of HTTP is none. Only a
 * call that may have changed something is in the audit log. */
HOST_SCENARIO(asking)
{
    static const struct {
        int status;
        const char *reply, *logged;
    } rows[] = {{400, "ERR 400 e: ", "result=e"},
                {599, "ERR 599 e: ", "result=e"},
                {200, "'groups':7", "change path=resp"},
                {399, "'groups':7", "change path=resp"},
                {199, "504 outcome_unknown: node 2 leads, and has not", "result=outcome_unknown"},
                {600, "504 outcome_unknown", "result=outcome_unknown"}};
    start();
    for (size_t i = 0; i < BASE_COUNT_OF(rows); i++) {
        const bool is_error = rows[i].status >= 400 && rows[i].status <= 599;
        peer.status = rows[i].status;
        peer.heard_count = 0;
        forget_log();
        uint64_t begun_ns = skein_now_ns();
        SAYS(admin, "step-down", rows[i].reply);
        EXPECT(skein_now_ns() - begun_ns < SOON);
        SAYS(admin, "remove-member node=2", rows[i].reply);
        EXPECT(peer.heard_count == 2 && logged_count(rows[i].logged) == 2);
        sleep_ns(SECOND_NS);
        SAYS(admin, "list-audit last=1", is_error ? "'events':[]" : "remove-member");
        /* Without the leader's view, it shows its own. */
        SAYS(admin, "list-members", rows[i].reply[0] == '\'' ? "'groups':7" : "{'node':1,");
    }
    stop();
}

/* Node 2 asks for a step. **Ownership**: takes @request; json_decref of the answer. */
static json_t *
ask(json_t *request)
{
    struct wire_writer text = {0};
    admin_json_put(&text, request);
    const struct peer_call call = {PEER_OPERATION_STEP, bytes_borrow(text.data, text.count),
                                   skein_deadline_in(SOON), .patience = TIMEOUT_ANSWER};
    struct peer_reply reply = peer_call(second(), 1, &call);
    EXPECT_IS(reply.status, 0);
    json_t *answer = admin_json_parse(reply.body.data, reply.body.count, NULL);
    bytes_unref(&reply.body);
    wire_writer_deinit(&text);
    json_decref(request);
    return answer;
}

HOST_SCENARIO(answering)
{
    static const struct {
        const char *operation, *args;
        int status;
    } rows[] = {{"later", "{}", 409},
                {"get-log", "{}", 409},
                {"list-members", "{'a':1}", 400},
                {"list-members", "{}", 200}};
    start();
    for (size_t i = 0; i < BASE_COUNT_OF(rows); i++) {
        json_t *answer =
            ask(admins_json("{'operation':'%s','args':%s}", rows[i].operation, rows[i].args));
        EXPECT_IS(admin_integer(answer, "status"), rows[i].status);
        json_decref(answer);
    }

    json_t *answer = ask(admins_json("{'operation':'step-down'}"));
    EXPECT_IS(admin_integer_or(json_object_get(answer, "result"), "groups", -1), 0);
    json_decref(answer);

    /* Up to 1,024 messages wait, also after many before them, and none once the API has stopped. */
    for (int turn = 0; turn < 2; turn++) {
        uint64_t before = admin->events.last;
        for (int i = 0; i < 1025; i++)
            tell(admins_json("{'event':{'type':'t','data':{}}}"));
        sleep_ns(MS_NS);
        EXPECT_IS(admin->events.last - before, 1024);
    }
    skein_scope_cancel(&admin->scope);
    skein_scope_join(&admin->scope);
    tell(admins_json("{}"));
    stop();
}

/* The problems of nodes would come before this one. */
#define ONLY_TWO_VOTERS "'problems':[{'severity':'warning','node':null,'message':'fewer than three"

HOST_SCENARIO(thresholds)
{
    static const char *const rows[][2] = {
        {"'disk_total_bytes':104857600,'disk_free_bytes':5242880", ONLY_TWO_VOTERS},
        {"'disk_total_bytes':104857600,'disk_free_bytes':5242879", "node 2 has only 4 MiB"},
        {"'disk_total_bytes':1099511627776,'disk_free_bytes':10737418240", ONLY_TWO_VOTERS},
        {"'disk_total_bytes':1099511627776,'disk_free_bytes':10737418239", "only 10239 MiB"},
        {"'memory_total_bytes':1000,'memory_bytes':900", ONLY_TWO_VOTERS},
        {"'memory_total_bytes':1000,'memory_bytes':901", "node 2 uses over 90 %"},
        {"'lag':{'1':0}", "'state':'follower','reachable':true,'lag_entries':0,"},
        {"'lag':{'1':5000}", ONLY_TWO_VOTERS},
        {"'lag':{'1':5001}", "'node':1,'message':'node 1 is 5001 entries behind'"},
        {"'troubles':[1,'t']",
         "'problems':[{'severity':'warning','node':2,'message':'node 2: t','code':"},
        {"'version':'0.3.0'",
         "'severity':'notice','node':null,'message':'the nodes run different versions"},
        {"'wall_ms':-9223372036854775807,'clock_ahead_ms':9000", ONLY_TWO_VOTERS},
    };
    start();
    for (size_t i = 0; i < BASE_COUNT_OF(rows); i++) {
        tell(admins_json("{'report':{%s}}", rows[i][0]));
        sleep_ns(MS_NS);
        SAYS(admin, "get-cluster", rows[i][1]);
    }
    sleep_ns(DETECTOR_SILENT_NS);
    SAYS(admin, "get-cluster", ONLY_TWO_VOTERS); /* that report is out of date */
    stop();
}

static void
describe_nothing(void *arg, struct node_report *report)
{
}

HOST_SCENARIO(reports)
{
    static const struct admin_store store = {describe_nothing};
    start();
    SAYS(admin, "list-slow-commands", "unsupported");
    SAYS(admin, "list-contended-keys", "unsupported");
    admin_use_store(admin, &store);
    /* Commands of one millisecond keep their order. */
    tell(admins_json("{'report':{'slow_commands':[{'time_ms':5,'n':1},{'time_ms':5,'n':2}]}}"));
    sleep_ns(MS_NS);
    SAYS(admin, "list-slow-commands", "'n':1,'node':2},{'time_ms':5,'n':2");
    tell(admins_json("{'report':{'slow_commands':[{'n':3}]}}")); /* without a time */
    sleep_ns(MS_NS);
    SAYS(admin, "list-slow-commands", "'n':3");
    stop();
}

/* A follower has applied a change of roles when it answers. */
HOST_SCENARIO(own_changes)
{
    start();
    for (int i = 0; i < 10; i++) {
        OMITS(admin, i % 2 ? "set-anonymous role=admin" : "set-anonymous role=none", "ERR");
        EXPECT_IS(admin_anonymous_role(admin), i % 2 ? SKEIN_ROLE_ADMIN : SKEIN_ROLE_NONE);
    }
    stop();
}

/* The leader may be lost after a call has been authorized. */
HOST_SCENARIO(without_a_leader)
{
    struct admin_call call;
    start();
    stop_peer();
    AWAIT(replicas_status(1).leader_node == 0, 10 * SECOND_NS);
    for (int i = 0; i < 2; i++) {
        uint64_t begun_ns = skein_now_ns();
        admins_begin(admin, &call, i ? "invite" : "step-down");
        admin_run(&call);
        EXPECT(admin_failed_as(&call, "no_leader"));
        /* What any leader can do waits for the next one. */
        EXPECT_IN(skein_now_ns() - begun_ns, i ? 4800 * MS_NS : 0, i ? 5 * SECOND_NS : MS_NS);
        admin_call_deinit(&call);
    }
    stop();
}

/* Each change is an event once, and a member without a majority says what it lacks. */
HOST_SCENARIO(a_lost_peer)
{
    start();
    sleep_ns(SECOND_NS);
    SAYS(admin, "list-events types=leader", "'node 2 leads in term ");
    OMITS(admin, "list-events types=member", "member.");
    const uint64_t before = admin->events.last;
    stop_peer();
    sleep_ns(DETECTOR_SILENT_NS + 5 * SECOND_NS);
    SAYS(admin, "list-events types=member", "{'events':[{'type':'member.unhealthy','node':2");
    SAYS(admin, "list-events types=leader", " no longer leads in term ");
    EXPECT_IN(admin->events.last - before, 2, 4);
    const json_t *silent = admin_figure(admin_report_of(admin, 1, true), FIGURE_SILENT);
    EXPECT(json_array_size(silent) == 1 && json_integer_value(json_array_get(silent, 0)) == 2);
    SAYS(admin, "get-cluster", "there is no leader");
    SAYS(admin, "get-cluster", "1 of 2 voters");
    stop();
}

/* ---- data nodes ---- */

static char served[512];

/* Node 9 sends @request, which has a second. **Returns** as admin_serve_data_node. */
static int
serve(json_t *request)
{
    struct wire_writer text = {0}, reply = {0};
    admin_json_put(&text, request);
    const struct peer_request asked = {PEER_OPERATION, 9, bytes_borrow(text.data, text.count),
                                       skein_deadline_in(SECOND_NS)};
    int rc = admin_serve_data_node(admin, &asked, &reply);
    wire_put_u8(&reply, '\0');
    snprintf(served, sizeof served, "%s", (const char *)reply.data);
    wire_writer_deinit(&text);
    wire_writer_deinit(&reply);
    json_decref(request);
    return rc;
}

HOST_SCENARIO(data_nodes)
{
    start();
    /* The news of those of release 0.10.0 reach every member, whichever has got them. */
    static const char news[] = "{\"news\":[{\"event\":{\"type\":\"t.a\",\"data\":{}}}]}";
    previous_news_relay(admin->peer_node, 9, bytes_borrow(news, strlen(news)));
    AWAIT(strcmp(admin_text(json_object_get(peer.heard, "event"), "type"), "t.a") == 0, SOON);
    tell(admins_json("{'relayed':{'node':8,'message':{'event':{'type':'t.b','data':{}}}}}"));
    sleep_ns(MS_NS);
    SAYS(admin, "list-events types=t", "{'type':'t.a','node':9");
    SAYS(admin, "list-events types=t", "{'type':'t.b','node':8");

    /* A call keeps its caller and its deadline, and a command for the leader is turned away. */
    EXPECT_IS(serve(admins_json("{'operation':'step-down','caller':'bob'}")), 0);
    EXPECT(strstr(served, "which bob lacks"));
    EXPECT_IS(serve(admins_json("{'operation':'step-down','command':true}")), -SKEIN_ENOTLEADER);
    const uint64_t begun_ns = skein_now_ns();
    EXPECT_IS(serve(admins_json("{'operation':'step-down','role':%d}", SKEIN_ROLE_ADMIN)), 0);
    EXPECT(strstr(served, "outcome_unknown"));
    EXPECT_IN(skein_now_ns() - begun_ns, SECOND_NS, SECOND_NS + SOON);
    stop();
}

static enum skein_role
check_password(void *arg, const char *user, const char *password)
{
    return SKEIN_ROLE_MONITOR;
}

/* Without a leader, a node cannot rule out that a role was revoked. It still lets monitors read. */
HOST_SCENARIO(exact_roles)
{
    struct admin_call call;
    start();
    stop_peer();
    AWAIT(replicas_status(1).leader_node == 0, 10 * SECOND_NS);
    admins_begin(admin, &call, "set-anonymous");
    EXPECT(call.operation->role == SKEIN_ROLE_ADMIN && admin_still_authorized(&call));
    EXPECT(!admin_authorize(&call) && call.status >= 500);
    admin_call_deinit(&call);
    admin->options.check_password = check_password;
    admins_begin(admin, &call, "get-cluster");
    call.caller.kind = ADMIN_BY_PASSWORD;
    EXPECT(admin_authorize(&call));
    admin_call_deinit(&call);
    stop();
}
