/* SPDX-License-Identifier: Apache-2.0 */
/* Goal: the management API's HTTP server keeps its limits, and its client reports exactly what a
 * server, which the scene plays, has answered. */
#include "net/addr.h"
#include "replica/edition.h"
#include "sim/scenes/admins.h"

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
    EXPECT(call->value_bytes == 1 && call->deadline_ns > skein_deadline_in(4 * SECOND));
    return 0;
}

static void
server(void)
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
    scene_sleep(6 * SECOND);
    EXPECT(skein_socket_send(handles[0], "v", 1, SKEIN_NEVER) == 0 &&
           receives(handles[0], " 204 "));
    skein_close(handles[0]);
    SAYS(admin, "scrape", "{server='admin'");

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
static void
addresses(void)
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
        scene_sleep(SOON); /* for its first report */
        SAYS(admin, "get-cluster", skein_admin_url(admin));
        /* It has asked for the edition that its audit log needs, before the first change. */
        AWAIT(replica_edition(admin->replica).log >= REPLICA_EDITION_CONTROL, 2 * SECOND);
        skein_admin_close(admin);
    }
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
                               skein_deadline_in(SECOND));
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

static void
the_client(void)
{
    const struct skein_addr addr = skein_sim_addr(1, PORT);
    struct skein_scope scope;
    admins_prepare();
    played.listener = skein_socket_listen(&addr, 8);
    skein_scope_init(&scope);
    EXPECT_IS(skein_spawn(&scope, "server", play_server, NULL, SKEIN_STACK_LARGE), 0);
    client = admin_client_open(&(struct admin_client_options){0});
    responses();
    admin_client_close(client);
    skein_scope_cancel(&scope);
    skein_scope_join(&scope);
    skein_close(played.listener);
}

const struct scene admin_http_scenes[] = {SCENE(server), SCENE(addresses), SCENE(the_client), {0}};
