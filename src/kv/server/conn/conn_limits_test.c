/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Goal: a connection's buffers, outbox and allowance hold their limits to the byte, and it is lent
 * exactly when that pays. The connections have no socket, and the test sets their state.
 */
#include <errno.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <string.h>
#include <cmocka.h>

#include "kv/server/local.h"
#include "kv/server/shortage.h"
#include "skein/error.h"
#include "tests/support/check.h"
#include "tests/support/clock_world.h"

#define KIB ((size_t)1 << 10)
#define MIB ((uint64_t)1 << 20)
#define MS_NS UINT64_C(1000000)
#define ARG(literal) ((struct kv_arg){(const uint8_t *)(literal), sizeof(literal) - 1})
#define EXPECT(condition) CHECK(&check, condition)

static struct check check;
static struct kv_face *face;
static struct kv_conn conn;
static struct kv_shortage shortage;

/* Fills the buffer, of which @left_bytes are not parsed, and returns its next size. */
static size_t
refill(size_t left_bytes)
{
    conn.in_end = conn.in_capacity;
    conn.in_begin = conn.in_end - left_bytes;
    return conn_buffer_room(&conn) == 0 ? conn.in_capacity : 0;
}

static void
input_buffer(void)
{
    face->options.query_bytes_max = MIB;
    EXPECT(refill(0) == 4 * KIB && conn_buffer_room(&conn) == 0 && conn.in_capacity == 4 * KIB);
    conn.guest_until_ns = SKEIN_NEVER;
    EXPECT(refill(0) == 4 * KIB);
    conn.guest_until_ns = 0;
    EXPECT(refill(0) == 8 * KIB);
    EXPECT(refill(0) == 16 * KIB && !conn_buffer_is_big(&conn));
    conn_buffer_shrink(&conn);
    EXPECT(refill(0) == 32 * KIB && conn_buffer_is_big(&conn));
    EXPECT(refill(0) == 64 * KIB && refill(1) == 64 * KIB && refill(64 * KIB) == 128 * KIB);
    conn_buffer_shrink(&conn);
    EXPECT(conn.in_capacity == 128 * KIB);
    conn.in_begin = conn.in_end;
    conn_buffer_shrink(&conn);
    EXPECT(conn.in_capacity == 0 && face->query_bytes == 0);

    /* When the node has no more memory for input, a client still gets what an idle one may keep. */
    face->options.query_bytes_max = 0;
    EXPECT(refill(0) == 4 * KIB && refill(4 * KIB) == 8 * KIB && refill(8 * KIB) == 16 * KIB);
    EXPECT(refill(1) == 16 * KIB && refill(16 * KIB) == 0);
    face->options.query_bytes_max = 32 * KIB / KV_FACE_QUERY_COMMANDS_MAX;
    EXPECT(refill(16 * KIB) == 32 * KIB && refill(32 * KIB) == 0);
}

static void
output_buffer(void)
{
    for (size_t more = 0; more < 2; more++) {
        conn.out.capacity = KV_CONN_IDLE_BYTES + more;
        conn.out.data = mem_realloc(conn.out.data, conn.out.capacity);
        EXPECT(conn_buffer_is_big(&conn) == more);
        conn_buffer_shrink(&conn);
        EXPECT((conn.out.data == NULL) == more);
    }
    memset(wire_put_space(&conn.out, 256 * KIB), '+', 256 * KIB);
    EXPECT(conn_buffer_send_if_long(&conn) == 0 && conn_buffer_pending(&conn) == 256 * KIB);

    /* A long line of a local reply is cut. */
    conn.out.count = 0;
    for (int width = 1023; width <= 1025; width++, conn.out.count = 0) {
        kv_local_printf(&conn.out, "%*s", width, "");
        EXPECT(conn.out.count == 1023);
    }
}

/* Returns the number of spare buffers afterwards. */
static uint32_t
use_command_buffer(size_t bytes, uint32_t spare_count_meanwhile, bool is_shared)
{
    struct bytes command = bytes_of(conn_buffer_command(&conn, bytes), bytes);
    struct bytes other = is_shared ? bytes_ref(command) : (struct bytes){0};
    EXPECT(face->spare_count == spare_count_meanwhile);
    conn_buffer_command_done(&conn, &command);
    EXPECT(!command.buf);
    bytes_unref(&other);
    return face->spare_count;
}

static void
command_buffers(void)
{
    EXPECT(use_command_buffer(10, 0, false) == 1);
    EXPECT(use_command_buffer(KIB, 0, false) == 1);
    EXPECT(use_command_buffer(KIB + 1, 1, false) == 1);
    EXPECT(use_command_buffer(10, 0, true) == 0);
}

static void
outbox(void)
{
    static const uint64_t all_max = KV_PUBSUB_ALL_OUTBOX_BYTES_MAX;
    static const struct {
        size_t behind_bytes, bytes, limit_bytes;
        uint64_t others_bytes;
        bool fits;
    } rows[] = {{0, 200, 100, 0, true}, /* a client that keeps up gets a message of any size */
                {1, 99, 100, 0, true},
                {1, 100, 100, 0, false},
                {0, 64 * KIB, MIB, all_max + 1, true},
                {1, 64 * KIB, MIB, all_max + 1, false},
                {1, 64 * KIB, MIB, all_max, true}};
    static uint8_t text[64 * KIB];
    for (size_t i = 0; i < BASE_COUNT_OF(rows); i++) {
        struct kv_subscriber subscriber = {.sending_bytes = rows[i].behind_bytes};
        uint64_t overflow_count = face->pubsub.overflow_count;
        skein_waitq_init(&subscriber.wake);
        conn.subscriber = &subscriber;
        conn.killed = false;
        face->pubsub.outbox_bytes_max = rows[i].limit_bytes;
        face->pubsub.outbox_bytes = rows[i].others_bytes;
        kv_conn_push_raw(&conn, &(struct wire_writer){text, rows[i].bytes});
        if (!rows[i].fits) /* it gets nothing after the gap */
            kv_conn_push_raw(&conn, &(struct wire_writer){text, 1});
        EXPECT(conn.killed == !rows[i].fits);
        EXPECT(face->pubsub.overflow_count == overflow_count + !rows[i].fits);
        struct wire_writer taken = kv_conn_push_yield(&conn);
        EXPECT(taken.count == (rows[i].fits ? rows[i].bytes : 0));
        EXPECT(face->pubsub.outbox_bytes == rows[i].others_bytes);
        wire_writer_deinit(&taken);
    }
    face->pubsub.outbox_bytes = 0;
    conn.subscriber = NULL;
}

static bool
closes_guest(const char *first, size_t count)
{
    static uint8_t input[2 * KV_GUEST_COMMAND_BYTES_MAX];
    struct kv_conn guest = {.face = face, .in = input, .in_end = count};
    guest.user.proof = KV_BY_NOTHING;
    guest.active_ns = conn.active_ns;
    guest.guest_until_ns = 100;
    memcpy(input, first, 2);
    kv_conn_check_input(&guest);
    wire_writer_deinit(&guest.out);
    return guest.closing;
}

static void
guests(void)
{
    conn.active_ns = 99;
    EXPECT(!closes_guest("\x16\x03", 1) && closes_guest("\x16\x03", 2));
    EXPECT(face->stats.protocol_errors == 1);
    EXPECT(!closes_guest("*1", KV_GUEST_COMMAND_BYTES_MAX));
    EXPECT(closes_guest("*1", KV_GUEST_COMMAND_BYTES_MAX + 1));
    conn.active_ns = 100;
    EXPECT(closes_guest("*1", 2) && face->access.guest_drop_count == 2);
}

static void
grant_allowance(struct kv_shortage *measured)
{
    measured->allowance_bytes = 1000;
}

/* A write costs 128 bytes, its arguments with 16 more each, and what it may make of them. */
static void
allowance(void)
{
    static const struct {
        const char *name, *offset;
        uint64_t value_bytes_max, more_bytes;
    } rows[] = {{"set", "800", MIB, 0},        {"setex", "800", MIB, 0},
                {"setrange", "800", MIB, 800}, {"setrange", "800", 700, 700},
                {"setrange", "-80", MIB, 0},   {"setbit", "800", MIB, 100},
                {"copy", "800", MIB, MIB},     {"sort", "800", 17 * MIB, 16 * MIB}};
    for (size_t i = 0; i < BASE_COUNT_OF(rows); i++) {
        const struct kv_command command = {rows[i].name, -3, KV_WRITE, "write denyoom"};
        const struct kv_arg argv[] = {ARG("name"), ARG("k"), {(const uint8_t *)rows[i].offset, 3}};
        uint64_t bytes = 128 + 17 + 19 + rows[i].more_bytes;
        face->options.limits.value_bytes_max = rows[i].value_bytes_max;
        shortage.allowance_bytes = bytes - 1;
        EXPECT(!kv_conn_has_room(&conn, &command, argv, 3));
        shortage.allowance_bytes = bytes;
        EXPECT(kv_conn_has_room(&conn, &command, argv, 3) && shortage.allowance_bytes == 0);
    }
    shortage.measure = grant_allowance;
    EXPECT(!kv_conn_refuse_growth(&conn) && shortage.allowance_bytes == 500);
}

static uint64_t used_us, idle_us;

static void
measure_process(struct kv_process *out_process)
{
    *out_process = (struct kv_process){.user_us = used_us};
}

static uint64_t
measure_idle_us(void)
{
    return idle_us;
}

static bool
is_lent_after(uint64_t ms, uint64_t more_used_us, uint64_t more_idle_us)
{
    (void)!skein_sleep(skein_deadline_in(ms * MS_NS));
    used_us += more_used_us;
    idle_us += more_idle_us;
    return kv_conn_may_lend(&conn);
}

static bool
is_lent_with(uint32_t plain_count, uint32_t waiting_count, uint64_t allowance_bytes)
{
    conn.plain_count = plain_count;
    face->waiting_count = waiting_count;
    shortage.allowance_bytes = allowance_bytes;
    return kv_conn_may_lend(&conn);
}

static void
lending(void)
{
    face->worker_count = face->conn_count = 1;
    EXPECT(!is_lent_with(15, 2, 2 * MIB) && !is_lent_with(16, 1, 2 * MIB));
    EXPECT(!is_lent_with(16, 2, 2 * MIB - 1) && is_lent_with(16, 2, 2 * MIB));

    /* The process must use 85 % of a core, and be able to get 150 %. It is measured every 200 ms.
     */
    face->options.lends_when_saturated = true;
    shortage.resources.measure_process = measure_process;
    shortage.resources.measure_idle_us = measure_idle_us;
    EXPECT(!is_lent_after(1000, 0, 1));
    EXPECT(!is_lent_after(199, 170000, 130000) && is_lent_after(1, 0, 0));
    EXPECT(!is_lent_after(200, 169999, 200000) && !is_lent_after(200, 170000, 129999));

    struct kv_subscriber subscriber = {.counts = {1}};
    struct kv_courier courier = {.is_running = true};
    conn.subscriber = &subscriber;
    conn.last = kv_command_find(ARG("subscribe"));
    face->couriers = &courier;
    face->pubsub.client_count = 15;
    EXPECT(!kv_conn_may_lend(&conn));
    face->pubsub.client_count = 16;
    EXPECT(kv_conn_may_lend(&conn));
    conn.subscriber = NULL;
    face->couriers = NULL;
    face->conn_count = face->waiting_count = 0;
}

static void
commands_per_second(void)
{
    static const uint64_t times_ms[] = {5000, 5999, 6000, 6001, 6002, 8000};
    static const uint64_t rates[][3] = {{0, 1, 0}, {0, 2, 0}, {2, 1, 0},
                                        {2, 2, 0}, {2, 3, 0}, {0, 1, 0}};
    for (size_t i = 0; i < BASE_COUNT_OF(times_ms); i++) {
        kv_face_count_command(face, times_ms[i] * MS_NS);
        for (uint64_t later_s = 0; later_s < 3; later_s++)
            EXPECT(kv_face_commands_per_second(face, (times_ms[i] + 1000 * later_s) * MS_NS) ==
                   rates[i][later_s]);
    }
}

/* Clients decide by the first word of an error whether and where to try again. */
static void
error_codes(void)
{
    static const struct {
        int rc;
        const char *begin;
    } cases[] = {{-EINPROGRESS, "-TRYAGAIN "},
                 {-ETIME, "-ERR the transaction took longer than 3 ms"},
                 {-SKEIN_ELATCHED, "-DISKFAILED "},
                 {-SKEIN_ECLOSED, "-STOPPING "}};
    for (size_t i = 0; i < BASE_COUNT_OF(cases); i++) {
        struct wire_writer out = {0};
        size_t bytes = strlen(cases[i].begin);
        kv_conn_error(&out, cases[i].rc, false, 3000000);
        EXPECT(out.count > bytes && memcmp(out.data, cases[i].begin, bytes) == 0);
        wire_writer_deinit(&out);
    }
}

static int
face_main(void *body)
{
    shortage = (struct kv_shortage){0};
    face = kv_face_create(&(struct kv_face_options){.shortage = &shortage});
    conn = (struct kv_conn){.face = face};
    skein_scope_init(&conn.scope);
    (*(void (**)(void))body)();
    conn_buffer_deinit(&conn);
    kv_face_free(face);
    return 0;
}

static void
limits(void **state)
{
    static void (*bodies[])(void) = {
        input_buffer, output_buffer, command_buffers,     outbox,     guests,
        allowance,    lending,       commands_per_second, error_codes};
    struct clock_world world;
    clock_world_open(&world);
    for (size_t i = 0; i < BASE_COUNT_OF(bodies); i++)
        assert_int_equal(
            clock_world_run(&world, (struct skein_shard_options){0}, face_main, (void *)&bodies[i]),
            0);
    clock_world_close(&world);
    assert_int_equal(check.failed_count, 0);
}

int
main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(limits)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
