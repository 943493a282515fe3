/* SPDX-License-Identifier: Apache-2.0 */
/* Goal: the management API's HTTP server keeps its limits, and its client reports exactly what a
 * server, which the scenario plays, has answered. */
#include "net/addr.h"
#include "replica/edition.h"
#include "replica/replica.h"
#include "tests/scenario/fixture/admin.h"

#define PORT 8080
#define CONNECTION_COUNT_MAX 512

static int
connect_and_send(const char *data, size_t count)
{
    const struct skein_addr addr = skein_sim_addr(1, PORT);
    int handle = skein_socket_connect(&addr, skein_deadline_in(SOON));
    EXPECT(handle >= 0);
    EXPECT_IS(skein_socket_send(handle, data, count, SKEIN_NEVER), 0);
    return handle;
}

#define SEND(text) connect_and_send(text, sizeof(text) - 1)

/* **Returns** whether the bytes that arrive soon contain @part. */
static bool
receives(int handle, const char *part)
{
    char text[4096];
    size_t at = 0;
    for (ssize_t n;
         (n = skein_socket_recv(handle, text + at, sizeof text - at, skein_deadline_in(SOON))) > 0;)
        if (memmem(text, at += (size_t)n, part, strlen(part)))
            return true;
    return false;
}

static int
take_value(void *arg, struct skein_admin_key_call *call)
{
    EXPECT(call->value_bytes == 1 && call->deadline_ns > skein_deadline_in(4 * SECOND_NS));
    return 0;
}

HOST_SCENARIO(server)
{
    static const char probe[] = "GET /healthz HTTP/1.1\r\nHost: localhost\r\n\r\n";
    struct skein_admin_options options = SKEIN_ADMIN_OPTIONS_INIT;
    int handles[CONNECTION_COUNT_MAX + 1];
    options.http_listen = "10.0.0.1:8080";
    options.trust_network = true;
    options.keys = take_value;
    replicas_found(1, OPTIONS(0));
    struct skein_admin *admin = admins_open(1, &options);

    /* The time that a body takes to arrive does not count against the operation. */
    handles[0] =
        SEND("PUT /api/v1/keys/k HTTP/1.1\r\nHost: localhost\r\nContent-Length: 1\r\n\r\n");
    sleep_ns(6 * SECOND_NS);
    EXPECT(skein_socket_send(handles[0], "v", 1, SKEIN_NEVER) == 0 &&
           receives(handles[0], " 204 "));
    skein_close(handles[0]);
    SAYS(admin, "scrape", "{server='admin'");

    /* A body that no operation could take is refused before it is sent. */
    handles[0] =
        SEND("PUT /api/v1/keys/k HTTP/1.1\r\nHost: localhost\r\nContent-Length: 2000000\r\n\r\n");
    EXPECT(receives(handles[0], " 413 "));
    skein_close(handles[0]);

    /* A further connection waits until one has ended. */
    for (size_t i = 0; i <= CONNECTION_COUNT_MAX; i++) {
        handles[i] = SEND(probe);
        EXPECT_IS(receives(handles[i], " 200 "), i < CONNECTION_COUNT_MAX);
    }
    for (size_t i = 0; i < CONNECTION_COUNT_MAX; i++)
        skein_close(handles[i]);
    EXPECT(receives(handles[CONNECTION_COUNT_MAX], " 200 "));
    skein_close(handles[CONNECTION_COUNT_MAX]);

    /* Credentials of an unknown kind count as a failed login. */
    handles[0] =
        SEND("GET /api/v1/log HTTP/1.1\r\nHost: localhost\r\nAuthorization: Other\r\n\r\n");
    EXPECT(receives(handles[0], " 401 "));
    skein_close(handles[0]);
    SAYS(admin, "scrape", "\nskein_admin_denied_total 1\n");
    SAYS(admin, "scrape", "\nskein_admin_auth_failures_total 1\n");

    /* A stream of events does not delay the close. */
    handles[0] =
        SEND("GET /api/v1/events HTTP/1.1\r\nHost: localhost\r\nAccept: text/event-stream\r\n\r\n");
    EXPECT(receives(handles[0], " 200 "));
    uint64_t begun_ns = skein_now_ns();
    skein_admin_close(admin);
    EXPECT(skein_now_ns() - begun_ns < SOON);
    skein_close(handles[0]);
    replicas_stop_all();
}

/* Only on loopback does a request without credentials have a role. Port 0 is any free one. */
HOST_SCENARIO(addresses)
{
    static const char request[] = "GET /api/v1/log HTTP/1.1\r\nHost: localhost\r\n\r\n";
    struct skein_admin_options options = SKEIN_ADMIN_OPTIONS_INIT;
    struct skein_addr addr;
    replicas_found(1, OPTIONS(0));
    for (int is_loopback = 0; is_loopback < 2; is_loopback++) {
        options.http_listen = is_loopback ? "127.0.0.1:0" : "10.0.0.1:0";
        struct skein_admin *admin = admins_open(1, &options);
        EXPECT_IS(net_addr_parse(skein_admin_url(admin) + strlen("http://"), &addr, replicas_why),
                  0);
        int handle = skein_socket_connect(&addr, SKEIN_NEVER);
        EXPECT(handle >= 0 &&
               skein_socket_send(handle, request, strlen(request), SKEIN_NEVER) == 0);
        EXPECT(receives(handle, is_loopback ? " 200 " : " 401 "));
        skein_close(handle);
        sleep_ns(SOON); /* for its first report */
        SAYS(admin, "get-cluster", skein_admin_url(admin));
        /* It has asked for the edition that its audit log needs, before the first change. */
        AWAIT(replica_edition(admin->replica).log >= REPLICA_EDITION_CONTROL, 2 * SECOND_NS);
        skein_admin_close(admin);
    }
    replicas_stop_all();
}

static struct skein_admin *
start_server(uint32_t node_count)
{
    struct skein_admin_options options = SKEIN_ADMIN_OPTIONS_INIT;
    options.http_listen = "10.0.0.1:8080";
    options.trust_network = true;
    replicas_found(node_count, OPTIONS(0));
    struct skein_admin *admin = admins_open(1, &options);
    sleep_ns(SOON); /* for its first report */
    return admin;
}

static bool
is_closed(int handle)
{
    char rest[256];
    ssize_t n;
    while ((n = skein_socket_recv(handle, rest, sizeof rest, skein_deadline_in(SOON))) > 0)
        continue;
    return n != -SKEIN_ETIMEDOUT;
}

/* A connection ends with its 32nd failed login. Other requests do not count. */
HOST_SCENARIO(failed_logins)
{
    static const char good[] = "GET /healthz HTTP/1.1\r\nHost: localhost\r\n\r\n";
    static const char bad[] =
        "GET /api/v1/log HTTP/1.1\r\nHost: localhost\r\nAuthorization: Other\r\n\r\n";
    struct skein_admin *admin = start_server(1);
    int handle = SEND(good);
    EXPECT(receives(handle, " 200 "));
    for (uint32_t i = 1; i <= ACCESS_FAILED_LOGINS_MAX; i++) {
        EXPECT_IS(skein_socket_send(handle, bad, strlen(bad), SKEIN_NEVER), 0);
        EXPECT(receives(handle, "Bearer realm=\"skein\""));
        EXPECT_IS(is_closed(handle), i == ACCESS_FAILED_LOGINS_MAX);
    }
    EXPECT(logged_count("\"authentication failed\" client=10.0.0.1:") > 0);
    skein_close(handle);
    skein_admin_close(admin);
    replicas_stop_all();
}

/* ---- streams of events ---- */

#define FOLLOWER_COUNT_MAX 128
#define FOLLOW "GET /api/v1/events?types=t,app HTTP/1.1\r\nHost: localhost\r\n"
#define AS_EVENTS "Accept: text/event-stream\r\n\r\n"

static void
publish(struct skein_admin *admin, const char *type)
{
    AWAIT(skein_admin_publish(admin, type, "", NULL, skein_deadline_in(SECOND_NS)) == 0,
          3 * SECOND_NS);
}

/* This node's events come at once, and another node's with the next look at the journal. */
HOST_SCENARIO(event_streams)
{
    struct skein_admin *admin = start_server(2), *other = admins_open(2, NULL);
    int handles[FOLLOWER_COUNT_MAX + 1];
    char text[256];
    publish(admin, "up");
    json_t *list = admins_json("%s", admins_call(admin, "list-events last=0"));
    handles[0] = SEND(FOLLOW AS_EVENTS);
    EXPECT(receives(handles[0], " 200 "));
    for (int i = 0; i < 3; i++) {
        admin_emit(admin, admin_event("t.local", 1, json_string(""), NULL));
        EXPECT(receives(handles[0], "t.local"));
        publish(admin, "own");
        EXPECT(receives(handles[0], "app.own"));
        sleep_ns(200 * MS_NS);
        publish(other, "far");
        sleep_ns(200 * MS_NS);
        EXPECT(receives(handles[0], "app.far"));
    }

    /* A browser that connects again names the last event that it has seen. */
    snprintf(text, sizeof text, FOLLOW "Last-Event-ID: %s\r\n" AS_EVENTS,
             admin_text(list, "cursor"));
    json_decref(list);
    handles[1] = connect_and_send(text, strlen(text));
    EXPECT(receives(handles[1], "app.own"));
    for (size_t i = 2; i <= FOLLOWER_COUNT_MAX; i++) {
        handles[i] = SEND(FOLLOW AS_EVENTS);
        EXPECT(receives(handles[i], i < FOLLOWER_COUNT_MAX ? " 200 " : "128 clients follow"));
    }
    for (size_t i = 0; i <= FOLLOWER_COUNT_MAX; i++)
        skein_close(handles[i]);
    skein_admin_close(other);
    skein_admin_close(admin);
    replicas_stop_all();
}

/* The page is a member's dashboard under another name than the host's. It gets no compression. */
static int
open_websocket(void)
{
    char head[1024] = "";
    int handle = SEND(FOLLOW "Origin: http://10.0.0.1:8080\r\nConnection: Upgrade\r\n"
                             "Upgrade: websocket\r\nSec-WebSocket-Version: 13\r\n"
                             "Sec-WebSocket-Key: AAAAAAAAAAAAAAAAAAAAAA==\r\n"
                             "Sec-WebSocket-Extensions: permessage-deflate\r\n\r\n");
    sleep_ns(SOON);
    EXPECT(skein_socket_recv(handle, head, sizeof head - 1, skein_deadline_in(SOON)) > 0);
    EXPECT(strstr(head, " 101 ") && !strstr(head, "deflate"));
    return handle;
}

/* The close frames of RFC 6455 have the codes 1009 for too big, and 1001 for going away. */
HOST_SCENARIO(websockets)
{
    struct skein_admin *admin = start_server(1);
    int handle = open_websocket();
    for (size_t bytes = 1024; bytes <= 1025; bytes++) {
        const uint8_t frame[8 + 1025] = {0x82, 0xfe, (uint8_t)(bytes >> 8), (uint8_t)bytes};
        EXPECT_IS(skein_socket_send(handle, frame, 8 + bytes, SKEIN_NEVER), 0);
        EXPECT_IS(receives(handle, "\x03\xf1"), bytes > 1024);
    }
    skein_close(handle);

    /* The stream ends when its caller loses the role. */
    publish(admin, "up");
    handle = open_websocket();
    OMITS(admin, "set-anonymous role=none", "ERR");
    sleep_ns(200 * MS_NS);
    EXPECT(receives(handle, "\x88\x02\x03\xe9"));
    skein_close(handle);
    skein_admin_close(admin);
    replicas_stop_all();
}

/* ---- the client ---- */

static struct {
    int listener;
    const char *response;
    char request[1024]; /* the last one */
    uint32_t request_count;
} played;

static void
play_server(void *arg)
{
    for (int handle; (handle = skein_socket_accept(played.listener, NULL, SKEIN_NEVER)) >= 0;) {
        size_t at = 0;
        for (ssize_t n;
             (n = skein_socket_recv(handle, played.request + at, sizeof played.request - 1 - at,
                                    skein_deadline_in(SOON))) > 0;)
            at += (size_t)n;
        played.request[at] = '\0';
        played.request_count++;
        EXPECT_IS(skein_socket_send(handle, played.response, strlen(played.response), SKEIN_NEVER),
                  0);
        skein_close(handle);
    }
}

static struct admin_client *client;
static struct admin_response *response;

/* **Returns** as admin_client_send. The request is sent once, whatever the server does. */
static int
ask(struct admin_request request, const char *answer)
{
    const struct admin_target target = {skein_sim_addr(1, PORT), "db-1"};
    admin_response_close(response);
    response = NULL;
    played.response = answer;
    played.request_count = 0;
    int rc = admin_client_send(client, &target, &request, &response, replicas_why,
                               skein_deadline_in(SECOND_NS));
    json_decref(request.args);
    EXPECT_IS(played.request_count, 1);
    return rc;
}

#define ASK(answer, name, ...) \
    ask((struct admin_request){admin_operation_find(name), __VA_ARGS__}, answer)

static void
responses(void)
{
    json_t *event;
    char byte;
    EXPECT_IS(ASK("", "get-key", admins_json("{'key':'a/b c'}")), -SKEIN_EUNKNOWN);
    EXPECT(strstr(replicas_why, "no answer: ") && !strstr(played.request, "Authorization"));
    EXPECT(strstr(played.request, "GET /api/v1/keys/a%2Fb%20c HTTP/1.1\r\n"));
    EXPECT_IS(
        ASK("HTTP/1.1 302 Found\r\nLocation: /\r\nContent-Length: 0\r\n\r\n", "get-log", NULL),
        302);
    EXPECT(!admin_response_json(response, SKEIN_NEVER));

    /* A backup may have any size, but must arrive in full. */
    EXPECT_IS(ASK("HTTP/1.1 200 OK\r\nContent-Length: 9000000000\r\n\r\nx", "download-backup",
                  admins_json("{'name':'b'}")),
              200);
    EXPECT(admin_response_read(response, &byte, 1, SKEIN_NEVER) == 1 && byte == 'x');
    EXPECT(admin_response_read(response, &byte, 1, SKEIN_NEVER) < 0);

    EXPECT_IS(ASK("HTTP/1.0 200 OK\r\n\r\n:\ndata:{\"n\":1}\n", "list-events",
                  admins_json("{'last':2,'types':'t'}"), .follow = true),
              200);
    EXPECT(strstr(played.request, "/events?last=2&types=t ") &&
           strstr(played.request, "event-stream"));
    EXPECT(admin_response_event(response, &event, SKEIN_NEVER) == 0 && !event);
    EXPECT(admin_response_event(response, &event, SKEIN_NEVER) == 0 &&
           admin_integer(event, "n") == 1);
    json_decref(event);
    EXPECT_IS(admin_response_event(response, &event, SKEIN_NEVER), -SKEIN_EEOF);
    admin_response_close(response);
    response = NULL;
}

HOST_SCENARIO(the_client)
{
    const struct skein_addr addr = skein_sim_addr(1, PORT);
    struct skein_scope scope;
    admins_prepare();
    played.listener = skein_socket_listen(&addr, 8);
    skein_scope_init(&scope);
    EXPECT_IS(skein_spawn(&scope, "server", play_server, NULL, SKEIN_STACK_LARGE), 0);
    client = admin_client_open(&(struct admin_client_options){0});
    responses();
    skein_scope_cancel(&scope);
    skein_scope_join(&scope);
    skein_close(played.listener);
    const struct admin_request request = {admin_operation_find("get-log")};
    int rc = admin_client_send(client, &(struct admin_target){addr, "db-1"}, &request, &response,
                               replicas_why, skein_deadline_in(SECOND_NS));
    EXPECT(rc < 0 && strstr(replicas_why, skein_error_text(rc)));
    admin_response_close(response);
    admin_client_close(client);
}
