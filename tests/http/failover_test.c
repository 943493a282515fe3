/* SPDX-License-Identifier: Apache-2.0 */
/* Goal: no request is lost or executed twice while servers close connections, refuse streams,
 * freeze or come and go, and a request that cannot be served says why. */
#include <stdio.h>

#include "skein/dns.h"
#include "skein/file.h"
#include "skein/tls.h"
#include "tests/http/fixture.h"

#define CALLER_COUNT 40
#define ROUND_COUNT 10

static int
count_request(struct skein_http_exchange *x, void *counter)
{
    ++*(counter ? (unsigned *)counter : &rig.count);
    return 0;
}

static int
count_slowly(struct skein_http_exchange *x, void *arg)
{
    rig.count++;
    return skein_sleep(skein_deadline_in(100 * MS_NS));
}

static struct skein_http_server *
start_counting(const char *address, unsigned *counter)
{
    struct skein_http_server *server;
    struct skein_http_server_options options = rig.server_options;
    options.listen = address;
    options.handler = count_request;
    options.arg = counter;
    REQUIRE(skein_http_server_start(&server, &options, NULL) == 0);
    return server;
}

/* Accepts connections in the kernel, as a stopped process does. */
static int
listen_only(const char *address)
{
    struct skein_endpoint endpoint;
    char why[128];
    REQUIRE(skein_net_parse(address, &endpoint, why) == 0);
    int handle = skein_net_listen(&endpoint, NULL);
    REQUIRE(handle >= 0);
    return handle;
}

static void
post_many(void *arg)
{
    for (int i = 0; i < ROUND_COUNT; i++)
        FINISH(rig_fetch("POST", "/count", NULL, "body"), 200, "");
}

static void
post_from_all_callers(void)
{
    for (int i = 0; i < CALLER_COUNT; i++)
        rig_spawn(post_many, NULL);
    skein_scope_join(&rig.fibers);
    EXPECT(rig.count == CALLER_COUNT * ROUND_COUNT);
}

static void
closed_connection_is_not_used(void)
{
    char address[SKEIN_ENDPOINT_TEXT_BYTES];
    rig.client_options.pool.trust_ns = SKEIN_NEVER;
    rig.client_options.pool.retry.attempt_count_max = 1;
    rig_start();
    FINISH(rig_fetch("GET", "/", NULL, NULL), 200, "hello");
    for (unsigned i = 1; i <= 4; i++) {
        skein_http_server_stop(rig.server, 0);
        rig.server = start_counting(skein_net_format(&rig.endpoint, address), &rig.count);
        if (rig.simulated)
            (void)skein_sleep(skein_deadline_in(50 * MS_NS)); /* the FIN crosses the network */
        FINISH(rig_fetch(i % 2 ? "POST" : "GET", "/", NULL, NULL), 200, "");
        EXPECT(rig.count == i);
    }
}

static int
refuse_thrice(struct skein_http_exchange *x, void *arg)
{
    if (++rig.done_count % 4 != 0 || skein_http_query(x, "always"))
        skein_http_abort(x, SKEIN_HTTP_RESET_REFUSED_STREAM);
    return 0;
}

static void
refusals_cost_no_budget(void)
{
    rig_route("POST", "/refuse", refuse_thrice);
    rig.client_options.pool.retry.attempt_count_max = 1;
    rig_start();
    for (int i = 0; i < 30; i++)
        FINISH(rig_fetch("POST", "/refuse", NULL, "body"), 200, "");
    rig.done_count = 0;
    FINISH(rig_fetch("POST", "/refuse?always", NULL, "body"), -SKEIN_EAGAIN, NULL);
    EXPECT(rig.done_count < 20);
}

static void
server_replaces_connections(void)
{
    rig_route("POST", "/count", count_slowly);
    rig.server_options.age_ns_max = 150 * MS_NS;
    rig.client_options.pool.retry.attempt_count_max = 1;
    rig.client_options.pool.conn_count_max = 1;
    rig_start();
    post_from_all_callers();
}

static void
callers_wait_for_a_stream(void)
{
    rig_route("POST", "/count", count_slowly);
    rig.server_options.stream_count_max = 3;
    rig.client_options.pool.retry.attempt_count_max = 1;
    rig.client_options.pool.conn_count_max = 2;
    rig_start();
    post_from_all_callers();
}

static void
frozen_address_is_passed_over(void)
{
    const char *backends[] = {"10.0.0.1:8001", "10.0.0.1:8002", "10.0.0.1:8003"};
    int frozen[] = {listen_only(backends[0]), listen_only(backends[1])};
    struct skein_http_server *server = start_counting(backends[2], &rig.count);
    rig.client_options.backends = backends;
    rig.client_options.backend_count = 3;
    rig_start();
    for (int i = 0; i < 100; i++) {
        uint64_t begun_ns = skein_now_ns();
        FINISH(rig_fetch("POST", "/", NULL, "body"), 200, "");
        EXPECT(skein_now_ns() - begun_ns < SECOND_NS);
        (void)skein_sleep(skein_deadline_in(200 * MS_NS));
    }
    EXPECT(rig.count == 100);
    skein_http_server_stop(server, 0);
    skein_close(frozen[0]);
    skein_close(frozen[1]);
}

/* A listener with a full backlog drops further attempts to connect. */
struct black_hole {
    int listener;
    struct skein_stream *queued[8];
    size_t count;
};

static void
black_hole_open(struct black_hole *hole, const char *address)
{
    struct skein_endpoint endpoint;
    char why[128];
    REQUIRE(skein_net_parse(address, &endpoint, why) == 0);
    *hole =
        (struct black_hole){skein_net_listen(&endpoint, &(struct skein_net_options){.backlog = 1})};
    int rc = 0;
    while (hole->count < BASE_COUNT_OF(hole->queued) &&
           (rc = skein_stream_connect(&hole->queued[hole->count], &endpoint, NULL,
                                      skein_deadline_in(SECOND_NS))) == 0)
        hole->count++;
    REQUIRE(hole->listener >= 0 && rc == -SKEIN_ETIMEDOUT);
}

static void
black_hole_close(struct black_hole *hole)
{
    while (hole->count > 0)
        skein_stream_close(hole->queued[--hole->count]);
    skein_close(hole->listener);
}

/* Returns 0 if the request gets a response within @timeout_ns, or else its error. */
static int
post_within(const char *url, uint64_t timeout_ns)
{
    struct skein_http_exchange *x = NULL;
    int rc = skein_http_fetch(rig.client, &(struct skein_http_request){"POST", url}, &x,
                              skein_deadline_in(timeout_ns));
    if (rc == 0)
        FINISH(x, 200, "");
    return rc;
}

static void
unreachable_addresses_leave_time(void)
{
    const char *backends[] = {"10.0.0.1:8001", "10.0.0.1:8002", "10.0.0.1:8003", "10.0.0.1:8004",
                              "10.0.0.1:8005"};
    struct black_hole holes[4];
    for (size_t i = 0; i < BASE_COUNT_OF(holes); i++)
        black_hole_open(&holes[i], backends[i]);
    struct skein_http_server *server = start_counting(backends[4], &rig.count);
    rig.client_options.backends = backends;
    rig.client_options.backend_count = 5;
    rig_start();
    for (int i = 0; i < 20; i++)
        EXPECT(post_within(rig_url("/"), 1500 * MS_NS) == 0);
    /* The silent addresses have been found out by now, and cost no more time. */
    (void)skein_sleep(skein_deadline_in(10 * SECOND_NS));
    for (int i = 0; i < 20; i++)
        EXPECT(post_within(rig_url("/"), 200 * MS_NS) == 0);
    for (size_t i = 0; i < BASE_COUNT_OF(holes); i++)
        black_hole_close(&holes[i]);
    skein_http_server_stop(server, 0);
}

/* A proxy that takes a second to open its tunnel, like a handshake on a long link. */
static void
tunnel_slowly(void *stream)
{
    static const char reply[] = "HTTP/1.1 200 OK\r\n\r\n";
    char request[1024];
    if (skein_stream_read(stream, request, sizeof(request), soon()) > 0 &&
        skein_sleep(skein_deadline_in(SECOND_NS)) == 0 &&
        skein_stream_write(stream, reply, strlen(reply), soon()) == 0)
        skein_http_server_serve(rig.server, stream);
    else
        skein_stream_close(stream);
}

static void
accept_tunnels(void *listener)
{
    for (int handle; (handle = skein_socket_accept(*(int *)listener, NULL, SKEIN_NEVER)) >= 0;)
        rig_spawn(tunnel_slowly, skein_stream_from_socket(handle));
}

static void
fetch_in_a_hurry(void *arg)
{
    /* HTTP/1.1 uses a tunnel only for an upgrade. */
    const struct skein_http_field upgrade = {"upgrade", "other"};
    const struct skein_http_request request = {"GET", rig_url("/"), &upgrade, rig.version == 11};
    struct skein_http_exchange *x;
    if (skein_http_fetch(rig.client, &request, &x, skein_deadline_in(SECOND_NS / 2)) < 0)
        return;
    FINISH(x, 200, "hello");
    rig.count++;
}

/* Returns how many of 100 requests, ten in each second, have succeeded. */
static unsigned
fetch_many_in_a_hurry(void)
{
    struct skein_scope callers;
    skein_scope_init(&callers);
    rig.count = 0;
    for (int i = 0; i < 100; i++) {
        REQUIRE(skein_spawn(&callers, "caller", fetch_in_a_hurry, NULL, SKEIN_STACK_LARGE) == 0);
        (void)skein_sleep(skein_deadline_in(100 * MS_NS));
    }
    skein_scope_join(&callers);
    return rig.count;
}

static void
connect_despite_short_deadlines(bool after_outage)
{
    struct skein_scope proxy;
    rig.client_options.proxy = "http://10.0.0.1:3128";
    rig_start();
    EXPECT(!after_outage || fetch_many_in_a_hurry() == 0);
    int listener = listen_only("10.0.0.1:3128");
    skein_scope_init(&proxy);
    REQUIRE(skein_spawn(&proxy, "proxy", accept_tunnels, &listener, SKEIN_STACK_LARGE) == 0);
    EXPECT(fetch_many_in_a_hurry() > 50);
    skein_scope_cancel(&proxy);
    skein_scope_join(&proxy);
    skein_close(listener);
}

static void
handshake_outlasts_deadlines(void)
{
    connect_despite_short_deadlines(false);
}

static void
handshake_outlasts_deadlines_after_outage(void)
{
    connect_despite_short_deadlines(true);
}

static void
addresses_of_a_name_share_the_load(void)
{
    struct skein_dns_entry entries[] = {{"all.test", {.ip = {[10] = 255, 255, 127, 0, 0, 1}}},
                                        {"all.test", {.ip = {[10] = 255, 255, 127, 0, 0, 2}}}};
    struct skein_dns_options dns_options = SKEIN_DNS_OPTIONS_INIT;
    char text[64];
    dns_options.resolv_conf_path = dns_options.hosts_path = NULL;
    dns_options.entries = entries;
    dns_options.entry_count = 2;
    REQUIRE(skein_dns_open_why(&rig.client_options.dns, &dns_options, NULL) == 0);
    rig_route("POST", "/count", count_request);
    rig_start();
    snprintf(text, sizeof(text), "127.0.0.2:%u", rig.endpoint.addr.port);
    struct skein_http_server *second = start_counting(text, &rig.done_count);
    snprintf(text, sizeof(text), "http://all.test:%u/count", rig.endpoint.addr.port);
    for (uint64_t until_ns = soon(); rig.count < 20 || rig.done_count < 20;) {
        struct skein_http_exchange *x = NULL;
        rig.result =
            skein_http_fetch(rig.client, &(struct skein_http_request){"POST", text}, &x, until_ns);
        FINISH(x, 200, "");
        if (!x)
            break;
    }
    skein_http_client_close(rig.client);
    rig.client = NULL;
    skein_http_server_stop(second, 0);
    skein_dns_close(rig.client_options.dns);
}

/* ---- names that change ---- */

#define HOST_URL "http://a.test:8001/"

/* What the name server says, unless it gives the address 10.0.0.N. */
enum { SILENCE = 0, SERVER_FAILURE = 254, NO_SUCH_NAME = 255 };

/* A name server for a.test and b.test, and two web servers on 10.0.0.1 and 10.0.0.2. */
static struct {
    int handle;
    struct skein_scope fibers;
    uint8_t a, b; /* the answers for IPv4 */
    bool has_ipv6, ignores_ipv6;
    uint8_t ttl_s;
    uint64_t delay_ns;
    struct skein_http_server *server; /* the first one */
    unsigned counts[2];
    bool has_second, is_over;
} names;

struct query {
    uint8_t data[512];
    struct skein_addr from;
};

static void
answer_query(void *arg)
{
    struct query query = *(struct query *)arg;
    mem_free(arg);
    uint8_t *data = query.data, last = data[13] == 'a' ? names.a : names.b;
    size_t end = 12 + strlen((const char *)data + 12) + 5;
    bool is_ipv4 = data[end - 3] == 1;
    uint8_t record[28] = {0xc0, 12, 0,    data[end - 3], 0, 1, [9] = names.ttl_s,
                          0,    16, 0xfd, [27] = 1};
    if (is_ipv4)
        memcpy(record + 11, (const uint8_t[]){4, 10, 0, 0, last}, 5);
    bool has_record = is_ipv4 ? last < SERVER_FAILURE : names.has_ipv6;
    uint8_t code = last == NO_SUCH_NAME ? 3 : 2 * (is_ipv4 && last == SERVER_FAILURE);
    memcpy(data + 2, (const uint8_t[]){0x81, 0x80 | code, 0, 1, 0, has_record, 0, 0, 0, 0}, 10);
    memcpy(data + end, record, sizeof(record));
    struct iovec iov = {data, end + (has_record ? 12u + record[11] : 0)};
    struct skein_datagram reply = {&iov, 1, .has_addr = true, .addr = query.from};
    if (last != SILENCE && (is_ipv4 || !names.ignores_ipv6) &&
        skein_sleep(skein_deadline_in(names.delay_ns)) == 0)
        EXPECT(skein_datagram_send(names.handle, &reply, 1, SKEIN_NEVER) == 1);
}

static void
serve_names(void *arg)
{
    for (;;) {
        struct query query;
        struct iovec iov = {query.data, sizeof(query.data) / 2};
        struct skein_datagram message = {.iov = &iov, .iov_count = 1};
        if (skein_datagram_recv(names.handle, &message, 1, SKEIN_NEVER) < 0)
            return;
        query.from = message.addr;
        void *copy = memcpy(mem_alloc(sizeof(query)), &query, sizeof(query));
        REQUIRE(skein_spawn(&names.fibers, "answer", answer_query, copy, SKEIN_STACK_SMALL) == 0);
    }
}

/* a.test begins at the first server, with a TTL of a second. */
static void
names_start(struct skein_dns_options dns_options)
{
    struct skein_endpoint at = {.addr = {.ip = {[10] = 255, 255, 127, 0, 0, 1}}};
    memset(&names, 0, sizeof(names));
    names.a = names.ttl_s = 1;
    names.delay_ns = 20 * MS_NS;
    REQUIRE((names.handle = skein_datagram_open(&at, NULL, NULL)) >= 0);
    REQUIRE(skein_net_local(names.handle, &at) == 0);
    skein_scope_init(&names.fibers);
    REQUIRE(skein_spawn(&names.fibers, "names", serve_names, NULL, SKEIN_STACK_SMALL) == 0);
    dns_options.servers = &at.addr;
    dns_options.server_count = 1;
    dns_options.resolv_conf_path = NULL;
    REQUIRE(skein_dns_open_why(&rig.client_options.dns, &dns_options, NULL) == 0);
    names.server = start_counting("10.0.0.1:8001", &names.counts[0]);
    WAIT_UNTIL(names.has_second);
    rig_start();
}

static struct skein_dns_options
usual_dns(void)
{
    struct skein_dns_options options = SKEIN_DNS_OPTIONS_INIT;
    options.hosts_path = NULL;
    return options;
}

static void
names_stop(void)
{
    skein_scope_join(&rig.fibers);
    skein_http_client_close(rig.client);
    rig.client = NULL;
    skein_dns_close(rig.client_options.dns);
    skein_scope_cancel(&names.fibers);
    skein_scope_join(&names.fibers);
    skein_close(names.handle);
    skein_http_server_stop(names.server, 0);
    names.is_over = true;
    WAIT_UNTIL(!names.has_second);
}

static void
pause_ms(uint64_t ms)
{
    (void)skein_sleep(skein_deadline_in(ms * MS_NS));
}

static void
second_server(void)
{
    pause_ms(1000); /* until names_start has reset `names` */
    struct skein_http_server *server = start_counting("10.0.0.2:8001", &names.counts[1]);
    for (names.has_second = true; !names.is_over;)
        pause_ms(100);
    skein_http_server_stop(server, 0);
    names.has_second = false;
}

static void
post_to_host(void *arg)
{
    EXPECT(post_within(HOST_URL, 10 * SECOND_NS) == 0);
}

/* Sends a request every 100 ms, and then expects that ten more all reach the server @index. */
static void
expect_server_after(unsigned index, uint64_t ms)
{
    for (uint64_t until_ns = skein_deadline_in(ms * MS_NS); skein_now_ns() < until_ns;) {
        post_to_host(NULL);
        pause_ms(100);
    }
    names.counts[index] = 0;
    for (int i = 0; i < 10; i++)
        post_to_host(NULL);
    EXPECT(names.counts[index] == 10);
}

static void
name_moves_and_its_server_fails(void)
{
    names_start(usual_dns());
    expect_server_after(0, 0);
    names.a = 2;
    expect_server_after(1, 2500);
    names.a = SILENCE;
    for (int i = 0; i < 300; i++) {
        EXPECT(post_within(HOST_URL, 400 * MS_NS) == 0);
        pause_ms(100);
    }
    expect_server_after(1, 0);
    names_stop();
}

static void
no_request_goes_to_an_expired_address(void)
{
    names_start(usual_dns());
    expect_server_after(0, 0);
    names.a = 2;
    names.delay_ns = 600 * MS_NS;
    pause_ms(6000);
    for (int i = 0; i < 20; i++)
        rig_spawn(post_to_host, NULL);
    skein_scope_join(&rig.fibers);
    EXPECT(names.counts[1] == 20);
    names_stop();
}

static void
post_without_pause(void *arg)
{
    while (rig.done_count == 0) {
        post_to_host(NULL);
        pause_ms(7);
    }
}

static void
no_request_fails_while_a_name_moves(void)
{
    names_start(usual_dns());
    for (int i = 0; i < 4; i++)
        rig_spawn(post_without_pause, NULL);
    for (int i = 0; i < 3; i++) {
        pause_ms(2500);
        names.a = 3 - names.a;
    }
    rig.done_count = 1;
    EXPECT(names.counts[0] > 100 && names.counts[1] > 100);
    names_stop();
}

static void
post_through_proxy(void *arg)
{
    EXPECT(post_within(rig_url("/count"), 10 * SECOND_NS) < 0);
}

/* The name of a proxy moves to an address where nothing listens, while a tunnel is being opened. */
static void
no_session_begins_at_an_address_that_has_left(void)
{
    rig.client_options.proxy = "http://a.test:3128";
    rig_route("POST", "/count", count_request);
    names_start(usual_dns());
    int listener = listen_only("10.0.0.1:3128");
    rig_spawn(post_through_proxy, NULL);
    pause_ms(1500);
    names.a = 2;
    rig_spawn(post_through_proxy, NULL);
    pause_ms(500);
    REQUIRE(skein_spawn(&names.fibers, "proxy", accept_tunnels, &listener, SKEIN_STACK_LARGE) == 0);
    pause_ms(3000);
    post_through_proxy(NULL);
    EXPECT(rig.count == 0);
    names_stop();
    skein_close(listener);
}

/* The IPv6 address cannot be reached. */
static void
failure_for_one_family_keeps_its_addresses(void)
{
    names_start(usual_dns());
    names.has_ipv6 = true;
    expect_server_after(0, 0);
    names.a = SERVER_FAILURE;
    expect_server_after(0, 5000);
    names.a = 2;
    expect_server_after(1, 2500);
    names_stop();
}

static void
silence_for_ipv6_delays_little(void)
{
    names_start(usual_dns());
    names.ignores_ipv6 = true;
    EXPECT(post_within(HOST_URL, 2 * SECOND_NS) == 0);
    names.a = 2;
    expect_server_after(1, 2500);
    names_stop();
}

static void
resolver_limits_the_age_of_addresses(void)
{
    struct skein_dns_options options = usual_dns();
    options.ttl_ns_max = SECOND_NS;
    names_start(options);
    names.ttl_s = 250;
    expect_server_after(0, 0);
    names.a = 2;
    expect_server_after(1, 2500);
    names_stop();
}

static void
write_hosts(const char *text)
{
    int file = skein_file_open("/hosts", SKEIN_FILE_RDWR | SKEIN_FILE_CREATE, 0600);
    REQUIRE(file >= 0 && skein_file_pwrite(file, text, strlen(text), 0, 0) >= 0);
    skein_close(file);
}

static void
hosts_file_is_followed(void)
{
    struct skein_dns_options options = usual_dns();
    options.hosts_path = "/hosts";
    write_hosts("10.0.0.1 a.test\n");
    names_start(options);
    expect_server_after(0, 0);
    write_hosts("10.0.0.2 a.test # moved\n");
    expect_server_after(1, 7000);
    /* Both families are looked up at once, and neither may use the file as it was a minute ago. */
    write_hosts("10.0.0.1 a.test\n");
    pause_ms(60000);
    expect_server_after(0, 0);
    names_stop();
}

static void
deleted_name_loses_its_address(void)
{
    names_start(usual_dns());
    expect_server_after(0, 0);
    names.a = NO_SUCH_NAME;
    pause_ms(2000);
    EXPECT(post_within(HOST_URL, 10 * SECOND_NS) == -SKEIN_ENOTFOUND);
    names.a = 2;
    expect_server_after(1, 0);
    names_stop();
}

static void
lookup_outlasts_deadlines(void)
{
    unsigned failed_count = 0;
    names_start(usual_dns());
    names.delay_ns = 600 * MS_NS;
    names.ttl_s = 0;
    while (failed_count < 10 && post_within(HOST_URL, 400 * MS_NS) < 0)
        failed_count++;
    EXPECT(failed_count >= 1 && failed_count <= 3);
    names_stop();
}

static void
failing_name_holds_up_no_other(void)
{
    static const char *const backends[] = {"b.test:8001", "a.test:8001"};
    rig.client_options.backends = backends;
    rig.client_options.backend_count = 2;
    names_start(usual_dns());
    names.b = SERVER_FAILURE;
    expect_server_after(0, 0);
    names.a = 2;
    expect_server_after(1, 2500);
    names.b = SILENCE;
    expect_server_after(1, 2500);
    names.a = 1;
    expect_server_after(0, 2500);
    names_stop();
}

/* ---- servers that fail ---- */

static void
recovery_after_a_long_outage(void)
{
    const char *backend = "10.0.0.1:8001";
    rig.client_options.backends = &backend;
    rig.client_options.backend_count = 1;
    rig_start();
    for (int i = 0; i < 1000; i++) {
        EXPECT(!rig_fetch("GET", "/", NULL, NULL));
        (void)skein_sleep(skein_deadline_in(100 * MS_NS));
    }
    struct skein_http_server *server = start_counting(backend, &rig.count);
    (void)skein_sleep(skein_deadline_in(SECOND_NS));
    for (int i = 0; i < 10; i++)
        FINISH(rig_fetch("GET", "/", NULL, NULL), 200, "");
    skein_http_server_stop(server, 0);
}

/* Answers without taking the body, and then neither reads nor ends the connection. */
static int
refuse_upload(struct skein_http_exchange *x, void *arg)
{
    int rc = skein_http_reply_text(x, 413, "too much");
    while (rc == 0 && rig.done_count == 0)
        rc = skein_sleep(skein_deadline_in(MS_NS));
    return rc;
}

static void
early_answer(void)
{
    const size_t bytes = 15 << 20;
    struct skein_http_exchange *x = NULL;
    char *body = mem_zalloc(bytes);
    rig_route("POST", "/upload", refuse_upload);
    rig_start();
    struct skein_http_request request = {"POST", rig_url("/upload"), NULL, 0, body, bytes};
    rig.result = skein_http_fetch(rig.client, &request, &x, soon());
    FINISH(x, 413, "too much");
    x = rig_begin("POST", "/upload");
    EXPECT(skein_http_write(x, body, bytes, soon()) == -EPIPE);
    FINISH(x, 413, "too much");
    rig.done_count = 1;
    mem_free(body);
}

static void
expect_failure(const char *url, int rc, const char *words)
{
    char why[SKEIN_WHY_BYTES_MAX] = "";
    struct skein_http_exchange *x;
    struct skein_http_request request = {.url = url, .out_why = why};
    if (!EXPECT(skein_http_fetch(rig.client, &request, &x, soon()) == rc && strstr(why, words)))
        fprintf(stderr, "    for %s: %s\n", url, why);
}

static void
failures_are_explained(void)
{
    rig.server_options.http2 = false;
    rig_start();
    expect_failure("example.org/", -SKEIN_EINVALID, "the URL must be");
    expect_failure("http://10.0.0.1:1/", -ECONNREFUSED, "10.0.0.1 port 1: Connection refused");
    if (rig.version == 11)
        return;
    int frozen = listen_only("10.0.0.1:8001");
    expect_failure("http://10.0.0.1:8001/", -SKEIN_ETIMEDOUT, "accepts but does not answer");
    skein_close(frozen);
    expect_failure(rig_url("/"), -ECONNRESET, "check that the server speaks HTTP/2");
}

static void
all_of_many_backends_are_used(void)
{
    enum { COUNT = 50 };
    static char texts[COUNT][24];
    static const char *addresses[COUNT];
    struct skein_http_server *servers[COUNT];
    unsigned counts[COUNT] = {0};
    for (int i = 0; i < COUNT; i++) {
        snprintf(texts[i], sizeof(texts[i]), "10.0.0.1:%d", 8001 + i);
        addresses[i] = texts[i];
        servers[i] = i == 40 ? NULL : start_counting(addresses[i], &counts[i]);
    }
    rig.client_options.backends = addresses;
    rig.client_options.backend_count = COUNT;
    rig_start();
    for (int i = 0; i < 4 * COUNT; i++) {
        FINISH(rig_fetch("GET", "/", NULL, NULL), 200, "");
        (void)skein_sleep(skein_deadline_in(100 * MS_NS));
    }
    for (int i = 0; i < COUNT; i++) {
        EXPECT(counts[i] > 0 || !servers[i]);
        skein_http_server_stop(servers[i], 0);
    }
}

static void
backends_share_the_load_whatever_their_protocol(void)
{
    static const char *const addresses[] = {"10.0.0.1:8001", "10.0.0.1:8002", "10.0.0.1:8003"};
    struct skein_tls_options server_tls = SKEIN_TLS_OPTIONS_INIT, tls = SKEIN_TLS_OPTIONS_INIT;
    struct skein_http_server *servers[3];
    unsigned counts[3] = {0};
    server_tls.self_signed_name = "a.test";
    tls.insecure_skip_verify = true;
    rig.server_options.tls = &server_tls;
    for (size_t i = 0; i < 3; i++) {
        rig.server_options.http2 = i == 1;
        servers[i] = start_counting(addresses[i], &counts[i]);
    }
    rig.client_options.tls = &tls;
    rig.client_options.protocol = SKEIN_HTTP_AUTO;
    rig.client_options.backends = addresses;
    rig.client_options.backend_count = 3;
    rig_start();
    for (int i = 0; i < 60; i++)
        EXPECT(post_within("https://a.test/", 10 * SECOND_NS) == 0);
    EXPECT(counts[0] >= 15 && counts[1] >= 15 && counts[2] >= 15);
    skein_http_server_stop(servers[0], 0);
    skein_http_server_stop(servers[2], 0);
    pause_ms(100);
    for (int i = 0; i < 10; i++)
        EXPECT(post_within("https://a.test/", 10 * SECOND_NS) == 0);
    skein_http_server_stop(servers[1], 0);
}

enum failure { WITH_HTTP_STATUS, WITH_GRPC_STATUS, BY_REFUSING, FAILURE_COUNT };

static int
fail_at_once(struct skein_http_exchange *x, void *failure)
{
    rig.done_count++;
    if (*(enum failure *)failure == WITH_HTTP_STATUS)
        return skein_http_reply_error(x, 503);
    if (*(enum failure *)failure == WITH_GRPC_STATUS)
        return skein_http_add_header(x, "grpc-status", "14");
    skein_http_abort(x, SKEIN_HTTP_RESET_REFUSED_STREAM);
    return 0;
}

static void
post_once(void *arg)
{
    skein_http_close(rig_fetch("POST", "/", NULL, "body"));
}

/* A server that fails at once always has the fewest requests open. */
static void
failing_backend_keeps_its_share(void)
{
    enum { REQUEST_COUNT = 90 };
    static const char *const addresses[] = {"10.0.0.1:8001", "10.0.0.1:8002", "10.0.0.1:8003"};
    struct skein_http_server *servers[3];
    enum failure failure;
    for (size_t i = 0; i < 3; i++) {
        struct skein_http_server_options options = rig.server_options;
        options.listen = addresses[i];
        options.handler = i == 0 ? fail_at_once : count_slowly;
        options.arg = &failure;
        REQUIRE(skein_http_server_start(&servers[i], &options, NULL) == 0);
    }
    rig.client_options.backends = addresses;
    rig.client_options.backend_count = 3;
    rig_start();
    /* HTTP/1.1 has only the first kind of failure. */
    enum failure end = rig.version == 11 ? WITH_GRPC_STATUS : FAILURE_COUNT;
    for (failure = WITH_HTTP_STATUS; failure < end; failure++) {
        rig.count = rig.done_count = 0;
        for (int i = 0; i < REQUEST_COUNT; i++) {
            rig_spawn(post_once, NULL);
            (void)skein_sleep(skein_deadline_in(10 * MS_NS));
        }
        skein_scope_join(&rig.fibers);
        unsigned total = rig.count + rig.done_count;
        EXPECT(rig.done_count > total / 4 && rig.done_count < total * 2 / 5);
    }
    for (size_t i = 0; i < 3; i++)
        skein_http_server_stop(servers[i], 0);
}

int
main(int argc, char **argv)
{
    static const struct rig_case cases[] = {
        {"closed_connection_is_not_used", closed_connection_is_not_used, 0},
        {"refusals_cost_no_budget", refusals_cost_no_budget, ONLY_H2 | IN_SIMULATOR},
        {"server_replaces_connections", server_replaces_connections, IN_SIMULATOR},
        {"callers_wait_for_a_stream", callers_wait_for_a_stream, IN_SIMULATOR},
        {"frozen_address_is_passed_over", frozen_address_is_passed_over, ONLY_H2 | IN_SIMULATOR},
        {"unreachable_addresses_leave_time", unreachable_addresses_leave_time, IN_SIMULATOR},
        {"handshake_outlasts_deadlines", handshake_outlasts_deadlines, IN_SIMULATOR},
        {"handshake_outlasts_deadlines_after_outage", handshake_outlasts_deadlines_after_outage,
         IN_SIMULATOR},
        {"addresses_of_a_name_share_the_load", addresses_of_a_name_share_the_load, ON_KERNEL},
        {"recovery_after_a_long_outage", recovery_after_a_long_outage, IN_SIMULATOR},
        {"name_moves_and_its_server_fails", name_moves_and_its_server_fails, IN_SIMULATOR,
         second_server},
        {"no_request_goes_to_an_expired_address", no_request_goes_to_an_expired_address,
         IN_SIMULATOR, second_server},
        {"no_request_fails_while_a_name_moves", no_request_fails_while_a_name_moves, IN_SIMULATOR,
         second_server},
        {"no_session_begins_at_an_address_that_has_left",
         no_session_begins_at_an_address_that_has_left, ONLY_H2 | IN_SIMULATOR, second_server},
        {"failure_for_one_family_keeps_its_addresses", failure_for_one_family_keeps_its_addresses,
         IN_SIMULATOR, second_server},
        {"silence_for_ipv6_delays_little", silence_for_ipv6_delays_little, IN_SIMULATOR,
         second_server},
        {"resolver_limits_the_age_of_addresses", resolver_limits_the_age_of_addresses, IN_SIMULATOR,
         second_server},
        {"hosts_file_is_followed", hosts_file_is_followed, IN_SIMULATOR | NEEDS_DISK,
         second_server},
        {"deleted_name_loses_its_address", deleted_name_loses_its_address, IN_SIMULATOR,
         second_server},
        {"lookup_outlasts_deadlines", lookup_outlasts_deadlines, IN_SIMULATOR, second_server},
        {"failing_name_holds_up_no_other", failing_name_holds_up_no_other, IN_SIMULATOR,
         second_server},
        {"all_of_many_backends_are_used", all_of_many_backends_are_used, ONLY_H2 | IN_SIMULATOR},
        {"failing_backend_keeps_its_share", failing_backend_keeps_its_share, IN_SIMULATOR},
        {"backends_share_the_load_whatever_their_protocol",
         backends_share_the_load_whatever_their_protocol, ONLY_H2 | IN_SIMULATOR | NEEDS_TLS},
        {"early_answer", early_answer, ALL_TRANSPORTS},
        {"failures_are_explained", failures_are_explained, IN_SIMULATOR},
    };
    return rig_main(cases, BASE_COUNT_OF(cases), argc, argv);
}
