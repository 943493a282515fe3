/* SPDX-License-Identifier: Apache-2.0 */
/* Goal: a long message gets through a slow connection, however long that takes; virtual time. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>
#include <cmocka.h>

#include "base/wire.h"
#include "peer/transport/link_tcp.h"
#include "sim/world/net/net.h"
#include "sim/world/world.h"
#include "skein/fiber.h"
#include "skein/file.h"
#include "skein/shard.h"
#include "skein/socket.h"

#define MESSAGE_BYTES ((size_t)8 << 20)
#define READ_BYTES ((size_t)64 << 10)

static void
on_message(void *owner, uint32_t from, struct bytes message)
{
    (void)owner;
    (void)from;
    (void)message;
}

static void
on_lost(void *owner, uint32_t node)
{
    (void)owner;
    (void)node;
}

/* Node 2, played by the test, which reads 256 KiB a second. */
static size_t
read_slowly(int handle)
{
    static uint8_t buffer[READ_BYTES];
    size_t have = 0;
    for (;;) {
        ssize_t n = skein_socket_recv(handle, buffer, READ_BYTES, skein_deadline_in(SECOND_NS));
        if (n <= 0)
            return have;
        have += (size_t)n;
        skein_assert(skein_sleep(skein_deadline_in((uint64_t)n * SECOND_NS >> 18)) == 0);
    }
}

static int
slow_reader(void *arg)
{
    (void)arg;
    const struct replica_peer peers[] = {{.node = 1, .addr = sim_host_addr(1, 1)},
                                         {.node = 2, .addr = sim_host_addr(1, 2)}};
    const struct replica_link_handler handler = {.on_message = on_message, .on_lost = on_lost};
    const struct link_tcp_options options = {.cluster_name = "test",
                                             .node = 1,
                                             .peers = peers,
                                             .peer_count = 2,
                                             .queue_bytes_max = 2 * MESSAGE_BYTES};
    struct replica_link *link;
    struct skein_addr from;
    uint8_t hello[1000],
        welcome[LINK_FRAME_HEADER_BYTES + 1] = {[LINK_FRAME_HEADER_BYTES] = LINK_WELCOME};
    int listener = skein_socket_listen(&peers[1].addr, 4);
    skein_assert(listener >= 0);
    skein_assert(link_tcp_open(&link, &options) == 0);
    skein_assert(link->ops->start(link, &handler) == 0);
    int handle = skein_socket_accept(listener, &from, skein_deadline_in(5 * SECOND_NS));
    skein_assert(handle >= 0);
    skein_assert(skein_socket_recv(handle, hello, sizeof hello, skein_deadline_in(SECOND_NS)) > 0);
    link_frame_header(welcome, welcome + LINK_FRAME_HEADER_BYTES, 1);
    skein_assert(skein_socket_send(handle, welcome, sizeof welcome, skein_deadline_in(SECOND_NS)) ==
                 0);
    while (!link->ops->connected(link, 2))
        skein_assert(skein_sleep(skein_deadline_in(SECOND_NS / 100)) == 0);
    struct bytes message = bytes_of(bytes_new(MESSAGE_BYTES), MESSAGE_BYTES);
    memset((uint8_t *)(uintptr_t)message.data, 'm', MESSAGE_BYTES);
    skein_assert(link->ops->send(link, 2, message) == 0);
    bytes_unref(&message);
    skein_assert(read_slowly(handle) == LINK_FRAME_HEADER_BYTES + MESSAGE_BYTES);
    link->ops->stop(link);
    skein_close(handle);
    skein_close(listener);
    return 0;
}

static void
on_exit_of_main(struct sim_host *host, int result)
{
    *(int *)host->world->owner = result;
    sim_world_stop(host->world);
}

static void
test_long_message(void **state)
{
    (void)state;
    struct sim_world world;
    int result = -1;
    sim_world_open(&world, 1, NULL);
    world.owner = &result;
    struct sim_host *host = sim_host_add(&world, NULL);
    host->main_fn = slow_reader;
    host->on_exit = on_exit_of_main;
    sim_host_start(host);
    assert_true(sim_world_run(&world, 3600 * SECOND_NS));
    assert_int_equal(result, 0);
    sim_world_close(&world);
}

int
main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(test_long_message)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
