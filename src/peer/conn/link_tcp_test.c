/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Goal: on the kernel's sockets, links of different versions agree on one, peers can be replaced,
 * and a heartbeat overtakes long messages. tests/scenario/replica/link has the other tests.
 */
#include <errno.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>
#include <cmocka.h>

#include "base/mem.h"
#include "base/units.h"
#include "base/wire.h"
#include "skein/fiber.h"
#include "skein/file.h"
#include "skein/socket.h"
#include "skein/shard.h"
#include "core/backend.h"
#include "peer/link_frame.h"
#include "peer/conn/link_tcp_internal.h"
#include "skein/error.h"
#include "tests/support/ports.h"
#include "tests/support/kernel_backend.h"

#define QUEUE_BYTES ((uint64_t)1 << 20)

struct end {
    struct replica_link *link;
    struct replica_link_handler handler;
    uint64_t messages;
    uint64_t bytes;
    uint64_t lost;
    uint64_t refused;
    uint32_t last_from;
};

struct fixture {
    struct replica_peer peers[2];
    struct end ends[2];
};

static void
on_message(void *owner, uint32_t from, struct bytes message)
{
    struct end *end = owner;
    end->messages++;
    end->bytes += message.count;
    end->last_from = from;
}

static void
on_lost(void *owner, uint32_t node)
{
    struct end *end = owner;
    (void)node;
    end->lost++;
}

static void
on_refused(void *owner, uint32_t node)
{
    struct end *end = owner;
    (void)node;
    end->refused++;
}

static int
start(struct fixture *f, uint32_t node)
{
    struct end *end = &f->ends[node - 1];
    struct link_tcp_options options = {.cluster_name = "test",
                                       .node = node,
                                       .peers = f->peers,
                                       .peer_count = 2,
                                       .queue_bytes_max = QUEUE_BYTES};
    *end = (struct end){0};
    end->handler =
        (struct replica_link_handler){end, on_message, on_lost, .on_refused = on_refused};
    int rc = link_tcp_open(&end->link, &options);
    skein_assert(rc == 0);
    return end->link->ops->start(end->link, &end->handler);
}

static void
stop(struct fixture *f, uint32_t node)
{
    struct end *end = &f->ends[node - 1];
    if (end->link)
        end->link->ops->stop(end->link);
    end->link = NULL;
}

static struct replica_link_stats
stats(struct fixture *f, uint32_t node)
{
    struct replica_link_stats s;
    f->ends[node - 1].link->ops->stats(f->ends[node - 1].link, &s);
    return s;
}

#define WAIT(condition)                                                          \
    for (uint64_t until_ns = skein_deadline_in(10 * SECOND_NS); !(condition);) { \
        skein_assert(skein_now_ns() < until_ns);                                 \
        skein_assert(skein_sleep(skein_deadline_in(SECOND_NS / 500)) == 0);      \
    }

static bool
joined(struct fixture *f)
{
    return f->ends[0].link->ops->connected(f->ends[0].link, 2) &&
           f->ends[1].link->ops->connected(f->ends[1].link, 1);
}

static int
send_bytes(struct fixture *f, uint32_t from, size_t count)
{
    struct bytes message = bytes_of(bytes_new(count), count);
    memset((uint8_t *)(uintptr_t)message.data, 'm', count);
    struct replica_link *link = f->ends[from - 1].link;
    int rc = link->ops->send(link, 3 - from, message);
    bytes_unref(&message);
    return rc;
}

static int
dial(struct fixture *f, uint32_t node)
{
    int handle = skein_socket_connect(&f->peers[node - 1].addr, skein_deadline_in(SECOND_NS));
    skein_assert(handle >= 0);
    return handle;
}

static void
send_frame(int handle, const void *payload, size_t count)
{
    uint8_t header[LINK_FRAME_HEADER_BYTES];
    link_frame_header(header, payload, count);
    skein_assert(skein_socket_send(handle, header, sizeof header, skein_deadline_in(SECOND_NS)) ==
                 0);
    skein_assert(skein_socket_send(handle, payload, count, skein_deadline_in(SECOND_NS)) == 0);
}

static void
send_hello(int handle, const char *name, uint32_t from, uint32_t to)
{
    struct link_hello hello = {
        .from = from, .to = to, .versions = {LINK_VERSION_MIN, LINK_VERSION_MAX}};
    struct wire_writer out = {0};
    memcpy(hello.name, name, strlen(name));
    link_hello_encode(&out, &hello);
    send_frame(handle, out.data, out.count);
    wire_writer_deinit(&out);
}

/* The verdict, or -1 when the connection ends without one. @out_versions: of an answer that has
 * them. */
static int
answer(int handle, size_t count, struct link_versions *out_versions)
{
    uint8_t frame[LINK_FRAME_HEADER_BYTES + LINK_ANSWER_BYTES_MAX];
    struct link_answer got;
    size_t have = 0;
    count += LINK_FRAME_HEADER_BYTES;
    while (have < count) {
        ssize_t n = skein_socket_recv(handle, frame + have, count - have,
                                      skein_deadline_in(10 * SECOND_NS));
        skein_assert(n != -SKEIN_ETIMEDOUT);
        if (n <= 0)
            return -1;
        have += (size_t)n;
    }
    skein_assert(wire_load(frame, 4) + LINK_FRAME_HEADER_BYTES == count);
    skein_assert(link_answer_decode(
                     bytes_borrow(frame + LINK_FRAME_HEADER_BYTES, count - LINK_FRAME_HEADER_BYTES),
                     &got) == 0);
    *out_versions = got.versions;
    return (int)got.verdict;
}

static int
verdict(int handle)
{
    struct link_versions versions;
    return answer(handle, LINK_ANSWER_BYTES_MAX, &versions);
}

static void
expect_end(int handle)
{
    uint8_t byte;
    ssize_t n = skein_socket_recv(handle, &byte, 1, skein_deadline_in(10 * SECOND_NS));
    skein_assert(n <= 0 && n != -SKEIN_ETIMEDOUT);
    skein_close(handle);
}

/* After a power loss a peer dials again, and its first connection has not been closed. */
static void
replaced_carrier_is_lost(struct fixture *f)
{
    int handles[2];
    skein_assert(start(f, 2) == 0);
    for (uint64_t i = 0; i < 2; i++) {
        handles[i] = dial(f, 2);
        send_hello(handles[i], "test", 1, 2);
        skein_assert(verdict(handles[i]) == LINK_WELCOME);
        send_frame(handles[i], "x", 1);
        WAIT(f->ends[1].messages == i + 1);
        skein_assert(f->ends[1].lost == i);
    }
    expect_end(handles[0]);
    skein_assert(f->ends[1].lost == 1);
    skein_close(handles[1]);
}

/* The test plays the peer of @node: it takes the connection and then reads nothing, until the queue
 * is full and a send is stuck. */
static void
get_stuck(struct fixture *f, uint32_t node, int *out_listener, int *out_handle)
{
    struct skein_addr from;
    int listener = skein_socket_listen(&f->peers[2 - node].addr, 4);
    skein_assert(listener >= 0);
    skein_assert(start(f, node) == 0);
    int handle = skein_socket_accept(listener, &from, skein_deadline_in(5 * SECOND_NS));
    skein_assert(handle >= 0);
    uint8_t frame[LINK_FRAME_HEADER_BYTES + 1] = {[LINK_FRAME_HEADER_BYTES] = LINK_WELCOME};
    link_frame_header(frame, frame + LINK_FRAME_HEADER_BYTES, 1);
    skein_assert(skein_socket_send(handle, frame, sizeof frame, skein_deadline_in(SECOND_NS)) == 0);
    struct replica_link *link = f->ends[node - 1].link;
    WAIT(link->ops->connected(link, 3 - node));
    uint64_t taken = 0;
    while (taken < 1000 && send_bytes(f, node, 64 << 10) == 0) {
        taken++;
        skein_yield();
    }
    skein_assert(taken < 1000);
    *out_listener = listener;
    *out_handle = handle;
}

/* Long messages fill one connection: a heartbeat goes by the other one. */
static void
go_past_long_ones(struct fixture *f, uint32_t node)
{
    int listener, handle;
    uint8_t frame[LINK_FRAME_HEADER_BYTES + 4];
    get_stuck(f, node, &listener, &handle);
    struct replica_link *link = f->ends[node - 1].link;
    struct bytes beat = bytes_copy("beat", 4);
    int other = dial(f, node);
    send_hello(other, "test", 3 - node, node);
    skein_assert(verdict(other) == LINK_WELCOME);
    skein_assert(link->ops->send_ahead(link, 3 - node, beat) == 0);
    for (size_t have = 0; have < sizeof frame;) {
        ssize_t n = skein_socket_recv(other, frame + have, sizeof frame - have,
                                      skein_deadline_in(5 * SECOND_NS));
        skein_assert(n > 0);
        have += (size_t)n;
    }
    skein_assert(memcmp(frame + LINK_FRAME_HEADER_BYTES, "beat", 4) == 0);
    bytes_unref(&beat);
    skein_close(other);
    skein_close(handle);
    skein_close(listener);
}

static void
goes_past_long_ones(struct fixture *f)
{
    go_past_long_ones(f, 1);
}

/* The one that is to carry comes while they are in flight on the other. */
static void
goes_by_the_carrier(struct fixture *f)
{
    go_past_long_ones(f, 2);
}

/* Dropped: nothing goes either way, and the other side is told. Taken back: as before. */
static void
peers_change(struct fixture *f)
{
    skein_assert(start(f, 1) == 0 && start(f, 2) == 0);
    WAIT(joined(f));
    struct replica_link *one = f->ends[0].link;
    one->ops->drop_peer(one, 9);
    one->ops->drop_peer(one, 2);
    struct bytes message = bytes_copy("x", 1);
    skein_assert(one->ops->send(one, 2, message) == -SKEIN_ENOTFOUND);
    bytes_unref(&message);
    WAIT(f->ends[1].refused > 0);
    skein_assert(!f->ends[1].link->ops->connected(f->ends[1].link, 1));
    uint64_t before = f->ends[0].messages;

    struct replica_peer elsewhere = f->peers[1];
    elsewhere.addr.port = 1;
    skein_assert(one->ops->set_peer(one, &elsewhere) == 0);
    WAIT(f->ends[1].link->ops->connected(f->ends[1].link, 1)); /* it is a peer again */
    WAIT(one->ops->connected(one, 2)); /* by the one that the other side dialled */
    skein_assert(one->ops->set_peer(one, &f->peers[1]) == 0);
    skein_assert(one->ops->set_peer(one, &f->peers[1]) == 0);
    WAIT(joined(f));
    skein_assert(send_bytes(f, 2, 10) == 0);
    WAIT(f->ends[0].messages == before + 1);
    for (int i = 0; i < 20; i++) { /* none of what was dropped stays behind */
        one->ops->drop_peer(one, 2);
        skein_assert(one->ops->set_peer(one, &f->peers[1]) == 0);
    }
    WAIT(joined(f));
}

/* A hello of the versions @min to @max, as their build would send it, and the answer. */
static int
ask(struct fixture *f, uint16_t min, uint16_t max, size_t answer_bytes,
    struct link_versions *out_versions)
{
    struct link_hello hello = {.from = 2, .to = 1, .name = "test", .versions = {min, max}};
    struct wire_writer out = {0};
    int handle = dial(f, 1);
    link_hello_encode(&out, &hello);
    if (max > LINK_VERSION_MAX)
        wire_put_u32(&out, 4711); /* what a later version may add */
    send_frame(handle, out.data, out.count);
    wire_writer_deinit(&out);
    int got = answer(handle, answer_bytes, out_versions);
    skein_close(handle);
    return got;
}

/* The newest that both speak; none: who is older hears what would do. */
static void
versions_of_a_connection(struct fixture *f)
{
    struct link_versions v;
    skein_assert(start(f, 1) == 0);
    skein_assert(ask(f, 4, 5, 5, &v) == LINK_WELCOME && v.min == 5 && v.max == 5);
    skein_assert(ask(f, 5, 9, 5, &v) == LINK_WELCOME && v.min == 6 && v.max == 6);
    skein_assert(ask(f, 7, 9, 5, &v) == LINK_WRONG_VERSION && v.min == 5 && v.max == 6);
    skein_assert(ask(f, 4, 4, 1, &v) == LINK_WRONG_VERSION && v.max == 0);
    skein_assert(stats(f, 1).refused == 2);
}

struct run {
    void (*fn)(struct fixture *f);
};

static int
main_fiber(void *arg)
{
    struct run *run = arg;
    struct fixture f = {0};
    struct skein_addr any = {.ip = {[10] = 0xff, [11] = 0xff, [12] = 127, [15] = 1}};
    int held[2];
    for (uint32_t i = 0; i < 2; i++) {
        f.peers[i].node = i + 1;
        f.peers[i].addr = any;
        held[i] = reserve_port(&f.peers[i].addr.port);
    }
    run->fn(&f);
    stop(&f, 1);
    stop(&f, 2);
    close(held[0]);
    close(held[1]);
    return 0;
}

static void
run_case(void (*fn)(struct fixture *f))
{
    struct run run = {fn};
    struct skein_backend *backend;
    struct skein_shard *shard;
    struct skein_stack_pool *stacks = skein_stack_pool_open();
    skein_assert(kernel_backend_open(&backend, 1) == 0);
    struct skein_shard_options options = {.backend = backend, .stacks = stacks};
    skein_assert(skein_shard_open(&shard, &options) == 0);
    skein_assert(skein_shard_run(shard, main_fiber, &run) == 0);
    skein_shard_close(shard);
    skein_backend_close(backend);
    skein_stack_pool_close(stacks);
}

#define CASE(name)                        \
    static void test_##name(void **state) \
    {                                     \
        (void)state;                      \
        run_case(name);                   \
    }
CASE(versions_of_a_connection)
CASE(replaced_carrier_is_lost)
CASE(goes_past_long_ones)
CASE(goes_by_the_carrier)
CASE(peers_change)

int
main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_versions_of_a_connection),
        cmocka_unit_test(test_replaced_carrier_is_lost),
        cmocka_unit_test(test_goes_past_long_ones),
        cmocka_unit_test(test_goes_by_the_carrier),
        cmocka_unit_test(test_peers_change),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
