/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Goal: every protocol follows names and dials by the same rules (src/net/dialer.h).
 *
 * The client and its name server run on 10.0.0.1. The hosts 10.0.0.2 and 10.0.0.3 each have a
 * server behind a front, and packets to 10.0.0.4 are lost. Every call gives up after 200 ms.
 *
 *     dialing_test names|dialer [PROTOCOL [CASE]]
 */
#include <string.h>

#include "base/amount.h"
#include "base/mem.h"
#include "base/units.h"
#include "sim/world/disk.h"
#include "sim/world/net/net.h"
#include "sim/world/world.h"
#include "skein/file.h"
#include "skein/log.h"
#include "skein/timer.h"
#include "tests/conformance/dialing.h"
#include "tests/support/check.h"

#define SEED_COUNT 2
#define CALL_NS (200 * MS_NS)
#define CALLS_PER_SECOND 10
#define SLOW_NS (900 * MS_NS)
#define EXPECT(condition) CHECK(&run.check, condition)

enum { FIRST = 2, SECOND = 3, DEAD = 4 };

enum front_mode { FRONT_RELAYS, FRONT_IS_SLOW, FRONT_STALLS, FRONT_HANGS_UP, FRONT_HANGS_UP_SOON };

struct front {
    enum front_mode mode;
    unsigned cut_count;   /* raising it ends the connections that exist */
    unsigned login_count; /* connections or QUIC handshakes that have begun */
    uint64_t relayed_bytes;
};

enum name_mode { NAME_ANSWERS, NAME_FAILS, NAME_FAILS_FOR_IPV4, NAME_IS_SILENT, NAME_IS_DELETED };

struct dialing_case {
    const char *suite, *name;
    void (*body)(void);
    unsigned excused_traits;
};

static struct {
    struct check check;
    const struct dialing_protocol *protocol;
    const struct dialing_case *one;
    struct front fronts[SECOND + 1];
    uint8_t hosts[2]; /* the addresses of the name; 0: none */
    enum name_mode name_mode;
    uint64_t name_delay_ns;
    int name_server;
    unsigned ok_count, server_count;
    bool is_open, is_over, has_ended;
} run;

static void
pause_ms(uint64_t ms)
{
    (void)skein_sleep(skein_deadline_in(ms * MS_NS));
}

/* ---- the name server, whose records last a second ---- */

struct query {
    uint8_t data[512];
    struct skein_addr from;
};

static void
answer_query(void *arg)
{
    struct query query = *(struct query *)arg;
    uint8_t *data = query.data, code = 0, count = 0;
    size_t end = 12 + strlen((const char *)data + 12) + 5;
    bool is_ipv4 = data[end - 3] == 1;
    mem_free(arg);
    if (run.name_mode == NAME_IS_DELETED)
        code = 3;
    else if (run.name_mode == NAME_FAILS || (run.name_mode == NAME_FAILS_FOR_IPV4 && is_ipv4))
        code = 2;
    for (; code == 0 && is_ipv4 && count < 2 && run.hosts[count]; count++, end += 16)
        memcpy(data + end,
               (uint8_t[]){0xc0, 12, 0, 1, 0, 1, [9] = 1, 0, 4, 10, 0, 0, run.hosts[count]}, 16);
    /* Nothing can be reached at this IPv6 address. */
    if (run.name_mode == NAME_FAILS_FOR_IPV4 && !is_ipv4) {
        memcpy(data + end, (uint8_t[]){0xc0, 12, 0, 28, 0, 1, [9] = 1, 0, 16, 0xfd, [27] = 1}, 28);
        end += 28;
        count = 1;
    }
    memcpy(data + 2, (uint8_t[]){0x81, 0x80 | code, 0, 1, 0, count, 0, 0, 0, 0}, 10);
    struct skein_datagram reply = {&(struct iovec){data, end}, 1, .has_addr = true,
                                   .addr = query.from};
    if (run.name_mode != NAME_IS_SILENT && skein_sleep(skein_deadline_in(run.name_delay_ns)) == 0)
        EXPECT(skein_datagram_send(run.name_server, &reply, 1, SKEIN_NEVER) == 1);
}

static void
serve_names(void *scope)
{
    for (;;) {
        struct query query;
        struct iovec iov = {query.data, sizeof(query.data) / 2};
        struct skein_datagram message = {.iov = &iov, .iov_count = 1};
        if (skein_datagram_recv(run.name_server, &message, 1, SKEIN_NEVER) < 0)
            return;
        query.from = message.addr;
        void *copy = memcpy(mem_alloc(sizeof(query)), &query, sizeof(query));
        skein_assert(skein_spawn(scope, "answer", answer_query, copy, SKEIN_STACK_SMALL) == 0);
    }
}

/* ---- the fronts ---- */

struct relay {
    uint32_t host;
    int handles[2]; /* the client's and the server's */
    unsigned cut_count;
    bool has_ended;
    uint64_t until_ns;
};

/* @to is negative if the bytes are to be dropped. */
static void
pump(struct relay *relay, int from, int to)
{
    struct front *front = &run.fronts[relay->host];
    while (!relay->has_ended && relay->cut_count == front->cut_count &&
           skein_now_ns() < relay->until_ns) {
        uint8_t data[4096];
        ssize_t n = skein_socket_recv(from, data, sizeof(data),
                                      amount_min(skein_deadline_in(50 * MS_NS), relay->until_ns));
        if (n == -SKEIN_ETIMEDOUT)
            continue;
        if (n <= 0 || (to >= 0 && skein_socket_send(to, data, (size_t)n, SKEIN_NEVER) < 0))
            break;
        front->relayed_bytes += (size_t)n;
    }
    relay->has_ended = true;
}

static void
pump_back(void *arg)
{
    struct relay *relay = arg;
    pump(relay, relay->handles[1], relay->handles[0]);
}

static void
relay_connection(void *arg)
{
    struct relay *relay = arg;
    const struct skein_addr server = sim_host_addr(relay->host, DIALING_SERVER_PORT);
    const struct front *front = &run.fronts[relay->host];
    struct skein_scope scope;
    skein_scope_init(&scope);
    if (front->mode == FRONT_IS_SLOW)
        (void)skein_sleep(skein_deadline_in(SLOW_NS));
    if (front->mode == FRONT_STALLS) {
        pump(relay, relay->handles[0], -1);
    } else if (front->mode != FRONT_HANGS_UP &&
               (relay->handles[1] = skein_socket_connect(&server, SKEIN_NEVER)) >= 0) {
        skein_assert(skein_spawn(&scope, "back", pump_back, relay, SKEIN_STACK_SMALL) == 0);
        pump(relay, relay->handles[0], relay->handles[1]);
        skein_scope_join(&scope);
        skein_close(relay->handles[1]);
    }
    skein_close(relay->handles[0]);
    mem_free(relay);
}

static void
run_tcp_front(void *arg)
{
    uint32_t host = (uint32_t)(uintptr_t)arg;
    const struct skein_addr at = sim_host_addr(host, DIALING_FRONT_PORT);
    struct skein_scope scope;
    int listener = skein_socket_listen(&at, 64);
    skein_scope_init(&scope);
    for (int handle; (handle = skein_socket_accept(listener, NULL, SKEIN_NEVER)) >= 0;) {
        struct relay *relay = mem_alloc(sizeof(*relay));
        *relay = (struct relay){host, {handle}, run.fronts[host].cut_count};
        bool is_brief = run.fronts[host].mode == FRONT_HANGS_UP_SOON;
        relay->until_ns = is_brief ? skein_deadline_in(20 * MS_NS) : SKEIN_NEVER;
        run.fronts[host].login_count++;
        skein_assert(skein_spawn(&scope, "relay", relay_connection, relay, SKEIN_STACK_SMALL) == 0);
    }
    skein_scope_cancel(&scope);
    skein_scope_join(&scope);
    skein_close(listener);
}

/* The handshakes that a UDP front has seen, by their source connection IDs. */
struct handshakes {
    uint64_t ids[512], begun_ns[512];
};

/* Returns whether a client's QUIC packet may pass. */
static bool
admits_packet(struct front *front, struct handshakes *seen, const uint8_t *data)
{
    uint64_t id;
    unsigned index = 0;
    if (!(data[0] & 0x80)) /* a short header */
        return front->mode != FRONT_STALLS;
    memcpy(&id, data + 7 + data[5], sizeof(id));
    while (index < front->login_count && seen->ids[index] != id)
        index++;
    if (index == front->login_count) {
        skein_assert(++front->login_count <= BASE_COUNT_OF(seen->ids));
        seen->ids[index] = id;
        seen->begun_ns[index] = skein_now_ns();
    }
    if (front->mode == FRONT_IS_SLOW)
        return skein_now_ns() - seen->begun_ns[index] >= SLOW_NS;
    return front->mode == FRONT_RELAYS;
}

static void
run_udp_front(void *arg)
{
    uint32_t host = (uint32_t)(uintptr_t)arg;
    const struct skein_endpoint at = {.addr = sim_host_addr(host, DIALING_FRONT_PORT)};
    struct skein_addr client = {0};
    struct handshakes seen = {0};
    uint8_t data[2048] = {0};
    int handle = skein_datagram_open(&at, NULL, NULL);
    for (;;) {
        struct iovec iov = {data, sizeof(data)};
        struct skein_datagram packet = {.iov = &iov, .iov_count = 1};
        if (skein_datagram_recv(handle, &packet, 1, SKEIN_NEVER) < 0)
            break;
        bool is_reply = packet.addr.port == DIALING_SERVER_PORT;
        if (!is_reply)
            client = packet.addr;
        iov.iov_len = packet.bytes;
        packet = (struct skein_datagram){&iov, 1, .has_addr = true};
        packet.addr = is_reply ? client : sim_host_addr(host, DIALING_SERVER_PORT);
        if (is_reply || admits_packet(&run.fronts[host], &seen, data))
            (void)!skein_datagram_send(handle, &packet, 1, SKEIN_NEVER);
    }
    skein_close(handle);
}

static void
run_server(void *host)
{
    const struct skein_addr at = sim_host_addr((uint32_t)(uintptr_t)host, DIALING_SERVER_PORT);
    run.protocol->serve(&at);
}

static int
server_main(void *host)
{
    bool is_udp = run.protocol->traits & DIALING_USES_DATAGRAMS;
    struct skein_scope scope;
    skein_scope_init(&scope);
    skein_assert(skein_spawn(&scope, "server", run_server, host, SKEIN_STACK_LARGE) == 0);
    skein_assert(!skein_spawn(&scope, "front", is_udp ? run_udp_front : run_tcp_front, host,
                              SKEIN_STACK_LARGE));
    for (run.server_count++; !run.is_over;)
        pause_ms(500);
    skein_scope_cancel(&scope);
    skein_scope_join(&scope);
    run.server_count--;
    return 0;
}

/* ---- the client ---- */

static void
call_once(void *arg)
{
    if (run.protocol->call(skein_deadline_in(CALL_NS)) == 0)
        run.ok_count++;
}

/* Calls at a steady rate, and returns whether every call has succeeded. */
static bool
call_for(unsigned seconds)
{
    struct skein_scope callers;
    skein_scope_init(&callers);
    run.ok_count = 0;
    for (unsigned i = 0; i < seconds * CALLS_PER_SECOND; i++) {
        skein_assert(skein_spawn(&callers, "caller", call_once, NULL, SKEIN_STACK_LARGE) == 0);
        pause_ms(1000 / CALLS_PER_SECOND);
    }
    skein_scope_join(&callers);
    return run.ok_count == seconds * CALLS_PER_SECOND;
}

static bool
works_after(unsigned seconds)
{
    call_for(seconds);
    return call_for(2);
}

static void
open_client(uint8_t first, uint8_t second)
{
    const struct skein_addr addrs[] = {sim_host_addr(first, DIALING_FRONT_PORT),
                                       sim_host_addr(second ? second : first, DIALING_FRONT_PORT)};
    run.hosts[0] = first;
    run.hosts[1] = second;
    skein_assert(run.protocol->open(addrs, second ? 2 : 1) == 0);
    run.is_open = true;
}

/* The client has a working connection to FIRST afterwards. */
static void
begin_healthy(void)
{
    open_client(FIRST, 0);
    EXPECT(works_after(1));
}

/* Makes the client dial again. A QUIC connection would need its idle timeout for that. */
static void
cut(uint8_t host)
{
    run.fronts[host].cut_count++;
    if (run.protocol->traits & (DIALING_USES_DATAGRAMS | DIALING_JOINS_ONCE)) {
        run.protocol->close();
        open_client(run.hosts[0], run.hosts[1]);
    }
}

/* ---- the suite of the dialer ---- */

static void
handshake_outlasts_deadlines(void)
{
    begin_healthy();
    run.fronts[FIRST].mode = FRONT_IS_SLOW;
    cut(FIRST);
    EXPECT(works_after(3));
}

static void
dead_first_address_is_raced(void)
{
    uint64_t begun_ns = skein_now_ns();
    open_client(DEAD, FIRST);
    EXPECT(skein_now_ns() - begun_ns < SECOND_NS);
    EXPECT(works_after(2));
}

/* Up to three calls overlap, and an attempt takes at least three seconds. */
static void
stalled_server_is_not_flooded(void)
{
    struct front *front = &run.fronts[FIRST];
    begin_healthy();
    front->mode = FRONT_STALLS;
    unsigned before = front->login_count;
    cut(FIRST);
    call_for(15);
    EXPECT(front->login_count > before && front->login_count - before <= 3 * 5);
    front->mode = FRONT_RELAYS;
    front->cut_count++;
    EXPECT(works_after(6));
}

static void
stalled_first_address_is_left(void)
{
    begin_healthy();
    run.fronts[FIRST].mode = FRONT_STALLS;
    run.hosts[1] = SECOND;
    if (run.protocol->traits & DIALING_TAKES_ADDRESSES) {
        run.protocol->close();
        open_client(FIRST, SECOND);
    }
    cut(FIRST);
    EXPECT(works_after(15));
}

static void
failing_server_attracts_nothing(void)
{
    struct front *front = &run.fronts[FIRST];
    open_client(FIRST, SECOND);
    EXPECT(works_after(1));
    front->mode = FRONT_HANGS_UP;
    cut(FIRST);
    EXPECT(works_after(3));
    unsigned before = front->login_count;
    EXPECT(call_for(10));
    EXPECT(front->login_count - before <= 10 * CALLS_PER_SECOND / 4);
}

/* A call may dial, and a retry budget may add to that, but nothing dials in a loop. */
static void
expect_pauses(enum front_mode mode)
{
    struct front *front = &run.fronts[FIRST];
    begin_healthy();
    front->mode = mode;
    cut(FIRST);
    call_for(10);
    EXPECT(front->login_count <= 2 * 10 * CALLS_PER_SECOND);
    front->mode = FRONT_RELAYS;
    EXPECT(works_after(6));
}

static void
failing_server_is_dialed_with_pauses(void)
{
    expect_pauses(FRONT_HANGS_UP);
}

static void
server_that_admits_and_hangs_up_gets_pauses(void)
{
    expect_pauses(FRONT_HANGS_UP_SOON);
}

/* ---- the suite of names ---- */

/* Calls until the name's record has expired everywhere, and ends a connection that would stay. */
static void
outlast_record(void)
{
    call_for(3);
    if (run.protocol->traits & DIALING_KEEPS_CONNECTION)
        cut(FIRST);
    call_for(1);
}

static void
address_leaves_the_name(void)
{
    begin_healthy();
    run.hosts[0] = SECOND;
    outlast_record();
    uint64_t before = run.fronts[FIRST].relayed_bytes;
    EXPECT(call_for(2));
    EXPECT(run.fronts[FIRST].relayed_bytes == before);
}

static void
deleted_name_loses_its_address(void)
{
    begin_healthy();
    run.name_mode = NAME_IS_DELETED;
    outlast_record();
    call_for(2);
    EXPECT(run.ok_count == 0);
    /* A failure of the name server does not bring the address back. */
    run.name_mode = NAME_FAILS;
    call_for(6);
    EXPECT(run.ok_count == 0);
}

static void
outlast_name_server(enum name_mode mode)
{
    begin_healthy();
    run.name_mode = mode;
    call_for(3);
    cut(FIRST);
    EXPECT(works_after(3));
    run.name_mode = NAME_ANSWERS;
    run.hosts[0] = SECOND;
    call_for(8);
    cut(FIRST);
    EXPECT(works_after(1));
    EXPECT(run.fronts[SECOND].relayed_bytes > 0);
}

static void
addresses_outlast_a_failing_name_server(void)
{
    outlast_name_server(NAME_FAILS);
}

static void
addresses_outlast_a_silent_name_server(void)
{
    outlast_name_server(NAME_IS_SILENT);
}

static void
each_family_has_its_own_verdict(void)
{
    outlast_name_server(NAME_FAILS_FOR_IPV4);
}

static void
lookup_outlasts_deadlines(void)
{
    run.name_delay_ns = 600 * MS_NS;
    open_client(FIRST, 0);
    EXPECT(works_after(3));
}

static const struct dialing_case cases[] = {
#define CASE(suite, body, excused_traits)  \
    {                                      \
        suite, #body, body, excused_traits \
    }
    CASE("dialer", handshake_outlasts_deadlines, 0),
    CASE("dialer", dead_first_address_is_raced, 0),
    CASE("dialer", stalled_server_is_not_flooded, 0),
    CASE("dialer", stalled_first_address_is_left, DIALING_HAS_NO_GREETING),
    CASE("dialer", failing_server_attracts_nothing, DIALING_USES_DATAGRAMS),
    CASE("dialer", failing_server_is_dialed_with_pauses, DIALING_USES_DATAGRAMS),
    CASE("dialer", server_that_admits_and_hangs_up_gets_pauses, DIALING_USES_DATAGRAMS),
    CASE("names", address_leaves_the_name, DIALING_TAKES_ADDRESSES),
    CASE("names", deleted_name_loses_its_address, DIALING_TAKES_ADDRESSES),
    CASE("names", addresses_outlast_a_failing_name_server, DIALING_TAKES_ADDRESSES),
    CASE("names", addresses_outlast_a_silent_name_server, DIALING_TAKES_ADDRESSES),
    CASE("names", each_family_has_its_own_verdict, DIALING_TAKES_ADDRESSES),
    CASE("names", lookup_outlasts_deadlines, DIALING_TAKES_ADDRESSES),
};

/* ---- the world ---- */

static int
client_main(void *arg)
{
    static const char text[] = "nameserver 127.0.0.1\nsearch .\n";
    const struct skein_endpoint at = {.addr = {.ip = {[10] = 255, 255, 127, 0, 0, 1}, .port = 53}};
    struct skein_scope scope;
    skein_assert(skein_file_mkdir("/etc", 0700) == 0);
    int file = skein_file_open("/etc/resolv.conf", SKEIN_FILE_RDWR | SKEIN_FILE_CREATE, 0600);
    skein_assert(file >= 0 && skein_file_pwrite(file, text, strlen(text), 0, 0) >= 0);
    skein_close(file);
    skein_assert((run.name_server = skein_datagram_open(&at, NULL, NULL)) >= 0);
    skein_scope_init(&scope);
    skein_assert(skein_spawn(&scope, "names", serve_names, &scope, SKEIN_STACK_SMALL) == 0);
    pause_ms(100); /* for the servers */
    run.one->body();
    if (run.is_open)
        run.protocol->close();
    dialing_end();
    skein_scope_cancel(&scope);
    skein_scope_join(&scope);
    skein_close(run.name_server);
    for (run.is_over = true; run.server_count > 0;)
        pause_ms(500);
    pause_ms(500);
    return 0;
}

static void
on_exit_of_client(struct sim_host *host, int result)
{
    run.has_ended = true;
    sim_world_stop(host->world);
}

static bool
passes(const struct dialing_protocol *protocol, const struct dialing_case *one, uint64_t seed)
{
    struct sim_world world;
    memset(&run, 0, sizeof(run));
    run.protocol = protocol;
    run.one = one;
    sim_world_open(&world, seed, NULL);
    sim_net_options(world.net)->tail_per_mille = 0; /* the cases know what takes how long */
    struct sim_host *client = sim_host_add(&world, sim_disk_open(&world));
    client->main_fn = client_main;
    client->on_exit = on_exit_of_client;
    for (uintptr_t number = FIRST; number <= SECOND; number++) {
        struct sim_host *server = sim_host_add(&world, NULL);
        server->main_fn = server_main;
        server->main_arg = (void *)number;
        sim_host_start(server);
    }
    sim_net_block(world.net, client->number, sim_host_add(&world, NULL)->number, true);
    sim_host_start(client);
    EXPECT(sim_world_run(&world, 3600 * SECOND_NS) && run.has_ended);
    sim_world_close(&world);
    return run.check.failed_count == 0;
}

int
main(int argc, char **argv)
{
    unsigned run_count = 0, failed_count = 0;
    for (const struct dialing_protocol *protocol = dialing_protocols; protocol->name; protocol++) {
        for (const struct dialing_case *one = cases; one < cases + BASE_COUNT_OF(cases); one++) {
            if ((one->excused_traits & protocol->traits) ||
                (argc > 1 && strcmp(argv[1], one->suite)) ||
                (argc > 2 && strcmp(argv[2], protocol->name)) ||
                (argc > 3 && strcmp(argv[3], one->name)))
                continue;
            uint64_t seed = 1;
            while (seed <= SEED_COUNT && passes(protocol, one, seed))
                seed++;
            run_count++;
            if (seed > SEED_COUNT)
                continue;
            failed_count++;
            fprintf(stderr, "FAILED with seed %d: %s %s %s %s\n", (int)seed, argv[0], one->suite,
                    protocol->name, one->name);
        }
    }
    printf("%u of %u cases have failed\n", failed_count, run_count);
    return run_count == 0 || failed_count > 0;
}
