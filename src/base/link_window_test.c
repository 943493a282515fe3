/* SPDX-License-Identifier: Apache-2.0 */
/* Goal: the window fills a long link without a long queue, and stays small on a short or slow one.
 * Flows keep a line busy and its queue short, alone, together, and when the path changes. */
#include "base/link_window.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <cmocka.h>

#include "base/amount.h"
#include "base/units.h"

#define MIB (UINT64_C(1) << 20)

/* A sender that waits for each answer. **Returns** the share of the link that it uses, in percent.
 */
static uint64_t
run(struct link_window *window, uint64_t trip_ms, uint64_t bytes_per_ms)
{
    uint64_t busy_ns = 0, all_ns = 0;
    for (int round = 0; round < 100; round++) {
        uint64_t sending_ns = window->bytes * MS_NS / bytes_per_ms;
        busy_ns += sending_ns;
        all_ns += sending_ns + trip_ms * MS_NS;
        link_window_note(window, window->bytes, sending_ns + trip_ms * MS_NS);
        assert_in_range(window->bytes, window->bytes_min, window->bytes_max);
    }
    return busy_ns * 100 / all_ns;
}

static void
test_long_link(void **state)
{
    struct link_window window = link_window_of(MIB / 4, 64 * MIB);
    assert_in_range(run(&window, 40, 100000), 50, 75);
    /* The link becomes twenty times slower. */
    run(&window, 40, 5000);
    assert_true(window.bytes <= MIB / 2);
}

static void
test_no_reason_to_grow(void **state)
{
    struct link_window local = link_window_of(MIB, 64 * MIB), idle = local, slow = local;
    run(&local, 1, 1000000);
    run(&slow, 300, 500);
    for (int round = 0; round < 100; round++)
        link_window_note(&idle, 100, 40 * MS_NS);
    assert_true(local.bytes == MIB && idle.bytes == MIB && slow.bytes == MIB);
}

/* ---- flows ---- */

#define FLOW_COUNT 4

/* One queue in front of a line, which senders with endless data share. */
struct line {
    uint64_t now_ms, bytes_per_ms, trip_ms;
    uint64_t free_us; /* when the queue will be empty */
    uint32_t flow_count;
    uint32_t loss_gap; /* one piece in so many needs another round trip; 0: none */
    struct sender {
        struct link_flow flow;
        uint64_t sent_count, acked_count, due_ms[LINK_FLOW_PIECES_MAX];
    } senders[FLOW_COUNT];
    /* Of the last call of `carry`. */
    uint64_t used_percent, queue_ms_max;
};

/* **Returns** the bytes that the sender has queued in this millisecond. */
static uint64_t
take_turn(struct line *line, struct sender *sender)
{
    uint64_t now_ns = line->now_ms * MS_NS, sum = 0, bytes;
    while (sender->acked_count < sender->sent_count &&
           sender->due_ms[sender->acked_count % LINK_FLOW_PIECES_MAX] <= line->now_ms)
        link_flow_ack(&sender->flow, ++sender->acked_count, now_ns);
    while ((bytes = link_flow_next_bytes(&sender->flow, now_ns)) > 0) {
        bytes = amount_min(bytes, MIB / 4);
        line->free_us =
            amount_max(line->free_us, line->now_ms * 1000) + bytes * 1000 / line->bytes_per_ms;
        sender->due_ms[sender->sent_count % LINK_FLOW_PIECES_MAX] =
            line->free_us / 1000 + line->trip_ms;
        if (line->loss_gap && (sender->sent_count + 1) % line->loss_gap == 0)
            sender->due_ms[sender->sent_count % LINK_FLOW_PIECES_MAX] += line->trip_ms;
        link_flow_send(&sender->flow, ++sender->sent_count, bytes, now_ns);
        line->queue_ms_max = amount_max(line->queue_ms_max, line->free_us / 1000 - line->now_ms);
        sum += bytes;
    }
    return sum;
}

static void
carry(struct line *line, uint64_t ms)
{
    uint64_t bytes = 0;
    line->queue_ms_max = 0;
    for (uint64_t end_ms = line->now_ms + ms; line->now_ms < end_ms; line->now_ms++)
        for (uint32_t i = 0; i < line->flow_count; i++)
            bytes += take_turn(line, &line->senders[i]);
    line->used_percent = bytes * 100 / (ms * line->bytes_per_ms);
}

static void
test_flow_fills_any_line(void **state)
{
    static const struct {
        uint64_t bytes_per_ms, trip_ms, queue_ms_max;
    } cases[] = {{62, 2, 200},     {62, 80, 250},     {125, 80, 200},   {125, 700, 1000},
                 {12500, 40, 120}, {12500, 300, 450}, {125000, 1, 100}, {1250000, 1, 20}};
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        struct line line = {1, cases[i].bytes_per_ms, cases[i].trip_ms, .flow_count = 1};
        carry(&line, 120000);
        assert_in_range(line.used_percent, cases[i].trip_ms > 100 ? 70 : 85, 101);
        assert_in_range(line.queue_ms_max, 0, cases[i].queue_ms_max);
    }
}

static void
test_flow_starts_quickly_on_a_lan(void **state)
{
    struct line line = {1, 125000, 1, .flow_count = 1};
    carry(&line, 50);
    assert_true(line.used_percent >= 85);
}

/* Each newcomer takes the others' queue for the path, which must not add up in the course of time.
 */
static void
test_latecomers(void **state)
{
    struct line line = {1, 250, 40};
    for (line.flow_count = 1; line.flow_count < FLOW_COUNT; line.flow_count++)
        carry(&line, 7000);
    carry(&line, 600000);
    assert_in_range(line.used_percent, 90, 101);
    assert_in_range(line.queue_ms_max, 0, 350);
}

static void
test_flow_follows_the_path(void **state)
{
    struct line line = {1, 12500, 2, .flow_count = 1};
    carry(&line, 5000);
    line.trip_ms = 300; /* a relay takes over */
    carry(&line, 30000);
    carry(&line, 30000);
    assert_true(line.used_percent >= 70);
    line.bytes_per_ms = 1250;
    carry(&line, 15000);
    carry(&line, 30000);
    assert_in_range(line.queue_ms_max, 0, 450);
}

static void
test_flow_survives_a_busy_receiver(void **state)
{
    struct line line = {1, 125000, 1, .flow_count = 1};
    carry(&line, 1000);
    line.trip_ms = 80;
    carry(&line, 5000);
    assert_true(line.used_percent >= 10);
}

/* A resent packet delays the pieces behind it once, which is no reason to shrink the window. */
static void
test_flow_tells_loss_from_a_queue(void **state)
{
    struct line line = {1, 500, 90, .flow_count = 1, .loss_gap = 12};
    carry(&line, 60000);
    assert_in_range(line.used_percent, 70, 101);
    assert_in_range(line.queue_ms_max, 0, 250);
}

/* Handshakes add 200 ms to the first round trips, and then the flow's own queue replaces theirs. */
static void
test_flow_begins_behind_a_queue(void **state)
{
    struct line line = {1, 62, 40, .flow_count = 1};
    while (line.now_ms < 800) {
        line.free_us = amount_max(line.free_us, (line.now_ms + 200) * 1000);
        carry(&line, 1);
    }
    carry(&line, 3200);
    carry(&line, 5000);
    assert_in_range(line.queue_ms_max, 0, 150);
    assert_in_range(line.used_percent, 85, 101);
}

int
main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(test_long_link),
                                       cmocka_unit_test(test_no_reason_to_grow),
                                       cmocka_unit_test(test_flow_fills_any_line),
                                       cmocka_unit_test(test_flow_starts_quickly_on_a_lan),
                                       cmocka_unit_test(test_latecomers),
                                       cmocka_unit_test(test_flow_follows_the_path),
                                       cmocka_unit_test(test_flow_survives_a_busy_receiver),
                                       cmocka_unit_test(test_flow_tells_loss_from_a_queue),
                                       cmocka_unit_test(test_flow_begins_behind_a_queue)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
