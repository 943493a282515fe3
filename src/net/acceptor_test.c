/* SPDX-License-Identifier: Apache-2.0 */
/* Goal: accepting keeps to its limit and survives a shortage of descriptors; thousands of connects
 * to hosts that are dead or refuse end with their documented errors and leave nothing behind. */
#include "tests/support/net_fixture.h"

#include <errno.h>
#include <netinet/in.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <unistd.h>

#include "core/sched/internal.h"
#include "net/guard.h"
#include "obs/log.h"
#include <sys/resource.h>

struct late {
    struct check *check;
    struct skein_acceptor *acceptor;
    struct rlimit limit;
    int handle;
};

static void
release_late(void *arg)
{
    struct late *late = arg;
    CHECK(late->check, skein_sleep(skein_deadline_in(30 * MS_NS)) == 0);
    CHECK(late->check, skein_close(late->handle) == 0);
    skein_acceptor_release(late->acceptor);
}

static int
keeps_to_its_limit(void *arg)
{
    struct skein_endpoint at;
    struct skein_acceptor acceptor;
    struct skein_scope scope;
    struct skein_addr peer;
    int clients[3], first, second;
    int listener = skein_net_listen(&net_test_loopback, NULL);
    CHECK(arg, skein_net_local(listener, &at) == 0);
    skein_acceptor_init(&acceptor, listener, 2);
    for (int i = 0; i < 3; i++)
        clients[i] = skein_net_connect(&at, NULL, net_test_soon());
    first = skein_acceptor_accept(&acceptor, &peer, net_test_soon());
    second = skein_acceptor_accept(&acceptor, NULL, net_test_soon());
    CHECK(arg, first >= 0 && second >= 0 && peer.port != 0);
    uint64_t deadline_ns = skein_deadline_in(10 * MS_NS);
    CHECK(arg, skein_acceptor_accept(&acceptor, NULL, deadline_ns) == -SKEIN_ETIMEDOUT);
    struct late late = {.check = arg, .acceptor = &acceptor, .handle = first};
    skein_scope_init(&scope);
    CHECK(arg, skein_spawn(&scope, "late", release_late, &late, SKEIN_STACK_SMALL) == 0);
    first = skein_acceptor_accept(&acceptor, NULL, net_test_soon());
    CHECK(arg, first >= 0 && acceptor.live_count == 2 && acceptor.pause_count == 0);
    skein_scope_join(&scope);
    CHECK(arg, skein_close(first) == 0 && skein_close(second) == 0);
    for (int i = 0; i < 3; i++)
        CHECK(arg, skein_close(clients[i]) == 0);
    CHECK(arg, skein_close(listener) == 0);
    skein_acceptor_release(&acceptor);
    CHECK(arg, skein_acceptor_accept(&acceptor, NULL, net_test_soon()) == -EBADF);
    return 0;
}

static void
accept_late(void *arg)
{
    struct late *late = arg;
    late->handle = skein_acceptor_accept(late->acceptor, NULL, net_test_soon());
}

/* Two wait for room; the one that it is given to gives up. */
static int
room_is_handed_on(void *arg)
{
    struct skein_endpoint at;
    struct skein_acceptor acceptor;
    struct skein_scope scopes[2];
    struct late late[2];
    int clients[2];
    int listener = skein_net_listen(&net_test_loopback, NULL);
    CHECK(arg, skein_net_local(listener, &at) == 0);
    skein_acceptor_init(&acceptor, listener, 1);
    for (int i = 0; i < 2; i++)
        clients[i] = skein_net_connect(&at, NULL, net_test_soon());
    int first = skein_acceptor_accept(&acceptor, NULL, net_test_soon());
    for (int i = 0; i < 2; i++) {
        late[i] = (struct late){.check = arg, .acceptor = &acceptor};
        skein_scope_init(&scopes[i]);
        CHECK(arg, skein_spawn(&scopes[i], "late", accept_late, &late[i], SKEIN_STACK_SMALL) == 0);
    }
    skein_yield();
    CHECK(arg, skein_close(first) == 0);
    skein_acceptor_release(&acceptor);
    skein_scope_cancel(&scopes[0]);
    skein_scope_join(&scopes[0]);
    skein_scope_join(&scopes[1]);
    CHECK(arg, late[0].handle == -SKEIN_ECANCELED);
    CHECK(arg, late[1].handle >= 0 && skein_close(late[1].handle) == 0);
    for (int i = 0; i < 2; i++)
        CHECK(arg, skein_close(clients[i]) == 0);
    CHECK(arg, skein_close(listener) == 0);
    return 0;
}

static void
raise_limit(void *arg)
{
    struct late *late = arg;
    CHECK(late->check, skein_sleep(skein_deadline_in(40 * MS_NS)) == 0);
    CHECK(late->check, setrlimit(RLIMIT_NOFILE, &late->limit) == 0);
}

static int
serves_on_after_a_shortage(void *arg)
{
    struct skein_endpoint at;
    struct skein_acceptor acceptor;
    struct skein_scope scope;
    struct late late = {.check = arg};
    int listener = skein_net_listen(&net_test_loopback, NULL);
    CHECK(arg, skein_net_local(listener, &at) == 0);
    skein_acceptor_init(&acceptor, listener, 10);
    int client = skein_net_connect(&at, NULL, net_test_soon());
    CHECK(arg, getrlimit(RLIMIT_NOFILE, &late.limit) == 0);
    struct rlimit low = {.rlim_cur = 3, .rlim_max = late.limit.rlim_max};
    CHECK(arg, setrlimit(RLIMIT_NOFILE, &low) == 0);
    CHECK(arg, skein_net_connect(&at, NULL, net_test_soon()) == -EMFILE);
    CHECK(arg, skein_net_listen(&net_test_loopback, NULL) == -EMFILE);
    CHECK(arg, skein_datagram_open(&net_test_loopback, NULL, NULL) == -EMFILE);
    CHECK(arg,
          skein_acceptor_accept(&acceptor, NULL, skein_deadline_in(MS_NS)) == -SKEIN_ETIMEDOUT);
    struct skein_deadline near;
    skein_deadline_push(&near, skein_deadline_in(15 * MS_NS));
    CHECK(arg, skein_acceptor_accept(&acceptor, NULL, SKEIN_NEVER) == -SKEIN_ETIMEDOUT);
    skein_deadline_pop(&near);
    CHECK(arg, acceptor.pause_count <= 4);
    skein_scope_init(&scope);
    CHECK(arg, skein_spawn(&scope, "raise", raise_limit, &late, SKEIN_STACK_SMALL) == 0);
    int server = skein_acceptor_accept(&acceptor, NULL, net_test_soon());
    skein_scope_join(&scope);
    CHECK(arg, server >= 0 && acceptor.pause_count >= 2 && acceptor.live_count == 1);
    CHECK(arg, skein_close(server) == 0);
    CHECK(arg, skein_close(client) == 0);
    CHECK(arg, skein_close(listener) == 0);
    return 0;
}

/* ---- the guard's choice; tests/conformance/guard_test.c runs the protocols ---- */

static struct net_guard_entry *evicted;
static struct rlimit usual_limit;

/* Stands for closing the connection, after which a descriptor is free. */
static void
note_eviction(struct net_guard_entry *entry)
{
    evicted = entry;
    skein_assert(setrlimit(RLIMIT_NOFILE, &usual_limit) == 0);
}

static int
guard_chooses_and_frees_descriptors(void *arg)
{
    enum { HONEST = 1, FLOODER = 2 };
    struct net_guard guard;
    struct net_guard_entry entries[6] = {0};
    CHECK(arg, getrlimit(RLIMIT_NOFILE, &usual_limit) == 0);
    net_guard_init(&guard, (struct net_guard_options){.count_max = 4,
                                                      .timeout_ns = 3600 * SECOND_NS,
                                                      .evict = note_eviction});
    for (size_t i = 0; i < BASE_COUNT_OF(entries); i++) {
        net_guard_enter(&guard, &entries[i], i == 0 || i == 2 ? HONEST : FLOODER);
        net_guard_hear(&entries[i]);
    }
    /* The first two are spared. Then the flooding host goes, unless another one is silent. */
    CHECK(arg, net_guard_evict(&guard, HONEST) == &entries[3]);
    entries[5].host = HONEST;
    entries[5].has_spoken = false;
    entries[5].waiting_since_ns -= NET_GUARD_STALL_NS;

    struct skein_endpoint at;
    struct skein_acceptor acceptor;
    int listener = skein_net_listen(&net_test_loopback, NULL);
    CHECK(arg, skein_net_local(listener, &at) == 0);
    skein_acceptor_init(&acceptor, listener, 10);
    int client = skein_net_connect(&at, NULL, net_test_soon());
    CHECK(arg, setrlimit(RLIMIT_NOFILE, &(struct rlimit){3, usual_limit.rlim_max}) == 0);
    int server = skein_acceptor_accept(&acceptor, NULL, net_test_soon());
    CHECK(arg, server >= 0 && evicted == &entries[5] && guard.count == 4);
    for (size_t i = 0; i < BASE_COUNT_OF(entries); i++)
        net_guard_leave(&entries[i]);
    CHECK(arg, !net_guard_free_descriptor());
    CHECK(arg, skein_close(server) == 0 && skein_close(client) == 0 && skein_close(listener) == 0);
    return 0;
}

/* ---- errors nobody thought of ---- */

/* In place of the backend's own: accepts fail with these first. */
static struct {
    const struct backend_ops *real;
    struct backend_ops ops;
    int errors[4];
    int count;
} failing;

static char logged[1024];

static bool
fail_accepts(struct skein_backend *backend, struct backend_op *op)
{
    if (op->kind != BACKEND_ACCEPT || failing.count == 0)
        return failing.real->try_now(backend, op);
    op->result = failing.errors[--failing.count];
    return true;
}

static uint64_t
log_now(void *owner)
{
    return 0;
}

static void
log_line(void *owner, const char *line, uint64_t line_bytes)
{
    if (memmem(line, line_bytes, " stall ", 7)) /* on a busy machine, any turn can take long */
        return;
    size_t at = strlen(logged);
    snprintf(logged + at, sizeof(logged) - at, "%.*s", (int)line_bytes, line);
}

static void
accept_until_closed(void *arg)
{
    struct late *late = arg;
    late->handle = skein_acceptor_accept(late->acceptor, NULL, net_test_soon());
}

static int
goes_on_after_any_error(void *arg)
{
    static struct obs_sink sink = {.level = OBS_WARN, .wall_ns = log_now, .write = log_line};
    struct skein_backend *backend = skein_shard_current()->backend;
    struct skein_endpoint at;
    struct skein_acceptor acceptor;
    int listener = skein_net_listen(&net_test_loopback, NULL);
    CHECK(arg, skein_net_local(listener, &at) == 0);
    skein_acceptor_init(&acceptor, listener, 10);
    int client = skein_net_connect(&at, NULL, net_test_soon());
    failing.real = backend->ops;
    failing.ops = *backend->ops;
    failing.ops.try_now = fail_accepts;
    memcpy(failing.errors, (int[]){-EPERM, -ECONNABORTED, -EIO, -EDOM}, sizeof(failing.errors));
    failing.count = 4;
    backend->ops = &failing.ops;
    obs_set_sink(&sink);
    int server = skein_acceptor_accept(&acceptor, NULL, net_test_soon());
    CHECK(arg, server >= 0 && failing.count == 0 && acceptor.pause_count == 3);
    CHECK(arg, strstr(logged, "cannot accept") != NULL);
    failing.errors[0] = -EINVAL;
    failing.count = 1;
    CHECK(arg, skein_acceptor_accept(&acceptor, NULL, net_test_soon()) == -EINVAL);
    CHECK(arg, strstr(logged, "accepts no more") != NULL);
    backend->ops = failing.real;
    CHECK(arg, skein_close(server) == 0);
    CHECK(arg, skein_close(client) == 0);
    /* Who closes the listener knows why it ends. */
    struct late late = {.check = arg, .acceptor = &acceptor};
    struct skein_scope scope;
    skein_scope_init(&scope);
    logged[0] = '\0';
    CHECK(arg, skein_spawn(&scope, "accept", accept_until_closed, &late, SKEIN_STACK_SMALL) == 0);
    skein_yield();
    CHECK(arg, skein_close(listener) == 0);
    skein_scope_join(&scope);
    CHECK(arg, late.handle == -ECONNRESET && logged[0] == '\0');
    obs_set_sink(NULL);
    return 0;
}

/* ---- thousands of connects ---- */

#define FIBER_COUNT 200
#define CONNECTS_EACH 50

struct crowd {
    struct check *check;
    const struct skein_endpoint *at;
    uint64_t timeout_ns;
    int expected;
    unsigned count;
};

static void
connect_often(void *arg)
{
    struct crowd *crowd = arg;
    for (int i = 0; i < CONNECTS_EACH; i++) {
        int rc = skein_net_connect(crowd->at, NULL, skein_deadline_in(crowd->timeout_ns));
        if (CHECK(crowd->check, rc == crowd->expected))
            crowd->count++;
        else if (rc >= 0)
            skein_close(rc);
    }
}

static void
connect_all(struct check *check, struct crowd *crowd)
{
    struct skein_scope scope;
    skein_scope_init(&scope);
    for (int i = 0; i < FIBER_COUNT; i++)
        CHECK(check, skein_spawn(&scope, "crowd", connect_often, crowd, SKEIN_STACK_SMALL) == 0);
    skein_scope_join(&scope);
    CHECK(check, crowd->count == FIBER_COUNT * CONNECTS_EACH);
}

/* Not all descriptors: to report a long turn, a helper thread reads the program's files. */
static unsigned
count_sockets(void)
{
    unsigned count = 0;
    DIR *dir = opendir("/proc/self/fd");
    if (!dir)
        return 0;
    for (const struct dirent *entry; (entry = readdir(dir));) {
        struct stat status;
        count += fstatat(dirfd(dir), entry->d_name, &status, 0) == 0 && S_ISSOCK(status.st_mode);
    }
    closedir(dir);
    return count;
}

/* A listener whose backlog is full answers nothing at all, as a host that is gone. */
static int
connects_to_the_dead(void *arg)
{
    struct skein_endpoint at;
    struct skein_net_options options = SKEIN_NET_OPTIONS_INIT;
    int fillers[8];
    int filler_count = 0;
    options.backlog = 1;
    int listener = skein_net_listen(&net_test_loopback, &options);
    CHECK(arg, skein_net_local(listener, &at) == 0);
    while (filler_count < 8) {
        int rc = skein_net_connect(&at, NULL, skein_deadline_in(100 * MS_NS));
        if (rc == -SKEIN_ETIMEDOUT)
            break;
        if (!CHECK(arg, rc >= 0))
            return 0;
        fillers[filler_count++] = rc;
    }
    CHECK(arg, filler_count < 8);
    unsigned before_count = count_sockets();
    struct crowd crowd = {
        .check = arg, .at = &at, .timeout_ns = 10 * MS_NS, .expected = -SKEIN_ETIMEDOUT};
    connect_all(arg, &crowd);
    CHECK(arg, count_sockets() == before_count);
    for (int i = 0; i < filler_count; i++)
        CHECK(arg, skein_close(fillers[i]) == 0);
    CHECK(arg, skein_close(listener) == 0);
    /* A port that is bound without listening refuses, and no other test can take it meanwhile. */
    const struct sockaddr_in any_port = {.sin_family = AF_INET,
                                         .sin_addr = {htonl(INADDR_LOOPBACK)}};
    int bound = socket(AF_INET, SOCK_STREAM, 0);
    CHECK(arg, bind(bound, (const struct sockaddr *)&any_port, sizeof any_port) == 0);
    CHECK(arg, skein_net_local(bound, &at) == 0);
    crowd = (struct crowd){
        .check = arg, .at = &at, .timeout_ns = 5000 * MS_NS, .expected = -ECONNREFUSED};
    before_count = count_sockets();
    connect_all(arg, &crowd);
    CHECK(arg, count_sockets() == before_count);
    CHECK(arg, skein_close(bound) == 0);
    return 0;
}

/* Connections beyond the limit take no descriptors, even if the backend had begun to accept ahead
 * while the limit was far away. */
static int
the_rest_stays_in_the_backlog(void *arg)
{
    enum { LIMIT = 200, BACKLOG = 40, COUNT = LIMIT + BACKLOG / 2 };
    struct skein_endpoint at;
    struct skein_acceptor acceptor;
    int clients[COUNT], servers[LIMIT];
    int listener =
        skein_net_listen(&net_test_loopback, &(struct skein_net_options){.backlog = BACKLOG});
    CHECK(arg, skein_net_local(listener, &at) == 0);
    skein_acceptor_init(&acceptor, listener, LIMIT);
    unsigned before_count = net_test_descriptor_count();
    for (int i = 0; i < COUNT; i++) {
        clients[i] = skein_net_connect(&at, NULL, net_test_soon());
        if (i < LIMIT)
            servers[i] = skein_acceptor_accept(&acceptor, NULL, net_test_soon());
    }
    uint64_t deadline_ns = skein_deadline_in(10 * MS_NS);
    CHECK(arg, skein_acceptor_accept(&acceptor, NULL, deadline_ns) == -SKEIN_ETIMEDOUT);
    CHECK(arg, net_test_descriptor_count() <= before_count + COUNT + LIMIT);
    for (int i = 0; i < COUNT; i++) {
        CHECK(arg, skein_close(servers[i % LIMIT]) == 0);
        skein_acceptor_release(&acceptor);
        if (i < COUNT - LIMIT)
            servers[i] = skein_acceptor_accept(&acceptor, NULL, net_test_soon());
        CHECK(arg, skein_close(clients[i]) == 0);
    }
    return skein_close(listener);
}

/* A backlog that fits under the limit is accepted, and one that does not stays where it is. */
static int
bursts_keep_to_the_limit(void *arg)
{
    enum { LIMIT = 12, BURST = 8 };
    struct skein_endpoint at;
    struct skein_acceptor acceptor;
    int clients[2 * BURST], servers[LIMIT];
    int listener = skein_net_listen(&net_test_loopback, NULL);
    CHECK(arg, skein_net_local(listener, &at) == 0);
    skein_acceptor_init(&acceptor, listener, LIMIT);
    unsigned before_count = net_test_descriptor_count();
    for (int i = 0; i < LIMIT; i++) {
        for (int j = i; i % BURST == 0 && j < i + BURST; j++)
            clients[j] = skein_net_connect(&at, NULL, net_test_soon());
        servers[i] = skein_acceptor_accept(&acceptor, NULL, net_test_soon());
    }
    CHECK(arg, net_test_descriptor_count() <= before_count + 2 * BURST + LIMIT);
    for (int i = 0; i < LIMIT; i++)
        CHECK(arg, skein_close(servers[i]) == 0);
    for (int i = 0; i < 2 * BURST; i++)
        CHECK(arg, skein_close(clients[i]) == 0);
    return skein_close(listener);
}

enum { LATE_COUNT = 20 };

struct late_burst {
    uint16_t port;
    struct skein_acceptor *acceptor;
    int server, clients[LATE_COUNT];
};

static void
accept_early(void *arg)
{
    struct late_burst *burst = arg;
    burst->server = skein_acceptor_accept(burst->acceptor, NULL, net_test_soon());
}

/* It does not suspend, so all its connections arrive before the shard next enters the kernel. */
static void
connect_late(void *arg)
{
    struct late_burst *burst = arg;
    const struct sockaddr_in to = {AF_INET, htons(burst->port), {htonl(INADDR_LOOPBACK)}};
    for (int i = 0; i < LATE_COUNT; i++) {
        burst->clients[i] = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
        if (connect(burst->clients[i], (const struct sockaddr *)&to, sizeof to) < 0)
            abort();
    }
}

/* Connections that arrive just after an accept has begun do not take it beyond the limit. */
static int
late_burst_keeps_to_the_limit(void *arg)
{
    enum { LIMIT = 4, EARLY_COUNT = 2 };
    struct skein_endpoint at;
    struct skein_acceptor acceptor;
    struct skein_scope scope;
    int clients[EARLY_COUNT];
    int listener = skein_net_listen(&net_test_loopback, NULL);
    CHECK(arg, skein_net_local(listener, &at) == 0);
    skein_acceptor_init(&acceptor, listener, LIMIT);
    unsigned before_count = net_test_descriptor_count();
    for (int i = 0; i < EARLY_COUNT; i++)
        clients[i] = skein_net_connect(&at, NULL, net_test_soon());
    struct late_burst burst = {at.addr.port, &acceptor};
    skein_scope_init(&scope);
    CHECK(arg, skein_spawn(&scope, "early", accept_early, &burst, SKEIN_STACK_LARGE) == 0);
    CHECK(arg, skein_spawn(&scope, "late", connect_late, &burst, SKEIN_STACK_LARGE) == 0);
    skein_scope_join(&scope);
    CHECK(arg, net_test_descriptor_count() <= before_count + EARLY_COUNT + LATE_COUNT + LIMIT);
    CHECK(arg, skein_close(burst.server) == 0);
    for (int i = 0; i < EARLY_COUNT; i++)
        CHECK(arg, skein_close(clients[i]) == 0);
    for (int i = 0; i < LATE_COUNT; i++)
        CHECK(arg, close(burst.clients[i]) == 0);
    return skein_close(listener);
}

static void
run_the_rest_stays_in_the_backlog(void **state)
{
    net_test_run(late_burst_keeps_to_the_limit);
    net_test_run(bursts_keep_to_the_limit);
    net_test_run(the_rest_stays_in_the_backlog);
}

static void
run_keeps_to_its_limit(void **state)
{
    net_test_run(keeps_to_its_limit);
}

static void
run_room_is_handed_on(void **state)
{
    net_test_run(room_is_handed_on);
}

static void
run_serves_on_after_a_shortage(void **state)
{
    net_test_run(serves_on_after_a_shortage);
}

static void
run_goes_on_after_any_error(void **state)
{
    net_test_run(goes_on_after_any_error);
}

static void
run_connects_to_the_dead(void **state)
{
    unsigned before_count = net_test_descriptor_count();
    net_test_run(connects_to_the_dead);
    assert_int_equal(net_test_descriptor_count(), before_count);
}

static void
run_guard_chooses_and_frees_descriptors(void **state)
{
    net_test_run(guard_chooses_and_frees_descriptors);
}

int
main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(run_keeps_to_its_limit),
        cmocka_unit_test(run_the_rest_stays_in_the_backlog),
        cmocka_unit_test(run_room_is_handed_on),
        cmocka_unit_test(run_serves_on_after_a_shortage),
        cmocka_unit_test(run_guard_chooses_and_frees_descriptors),
        cmocka_unit_test(run_goes_on_after_any_error),
        cmocka_unit_test(run_connects_to_the_dead),
    };
    return cmocka_run_group_tests_name("acceptor", tests, NULL, NULL);
}
