/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Goal: bytes of peers are decoded whole or refused; an id is taken once; an entry gives back what
 * was put in; frames come out of any cut of the stream, and a broken one ends it.
 */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>
#include <cmocka.h>

#include "base/prng.h"
#include "raft/codec.h"
#include "replica/wire/entry.h"
#include "replica/wire/envelope.h"
#include "peer/link_frame.h"
#include "replica/request/internal.h"
#include "skein/error.h"

static void
test_window(void **state)
{
    (void)state;
    struct window *window = mem_zalloc(sizeof *window);
    assert_true(window_take(window, 5));
    assert_false(window_take(window, 5));
    assert_true(window_take(window, 4));
    assert_true(window_take(window, 5 + WINDOW_IDS - 1));
    assert_false(window_take(window, 5));
    assert_true(window_take(window, 6));
    assert_false(window_take(window, 4));
    assert_true(window_take(window, 10 * WINDOW_IDS));
    assert_false(window_take(window, 7));
    assert_true(window_take(window, 10 * WINDOW_IDS - 1));
    assert_false(window_take(window, 10 * WINDOW_IDS));
    mem_free(window);
}

static void
test_entry(void **state)
{
    (void)state;
    struct entry_writer writer;
    struct entry_reader reader;
    entry_begin(&writer, ENTRY_HEADER_BYTES + 3 * 4 + 5, 77, 3);
    entry_add(&writer, bytes_borrow("abc", 3), false);
    entry_add(&writer, bytes_borrow("", 0), true);
    entry_add(&writer, bytes_borrow("de", 2), true);
    struct bytes data = entry_end(&writer);
    for (size_t count = 0; count < data.count; count++)
        assert_int_equal(entry_open(&reader, bytes_borrow(data.data, count)), -SKEIN_EPROTO);
    assert_int_equal(entry_open(&reader, data), 0);
    assert_int_equal(reader.time_ms, 77);
    bool in_session = true;
    assert_memory_equal(entry_next(&reader, &in_session).data, "abc", 3);
    assert_false(in_session);
    assert_int_equal(entry_next(&reader, &in_session).count, 0);
    assert_true(in_session);
    assert_memory_equal(entry_next(&reader, &in_session).data, "de", 2);
    assert_true(in_session);
    assert_int_equal(reader.left, 0);
    bytes_unref(&data);
}

static struct wire_writer
some_forwards(void)
{
    struct wire_writer out = {0};
    envelope_begin_items(&out, ENVELOPE_FORWARD, 9, 8);
    struct envelope_forward item = {.id = 1, .left_ns = 5, .command = bytes_borrow("xyz", 3)};
    envelope_add_forward(&out, &item);
    item.id = 2;
    item.kind = ENVELOPE_SESSION_WRITE;
    envelope_add_forward(&out, &item);
    return out;
}

static void
test_forwards(void **state)
{
    (void)state;
    struct wire_writer out = some_forwards();
    struct envelope_items items;
    struct envelope_forward item;
    for (size_t count = 0; count < out.count; count++)
        assert_true(envelope_check(bytes_borrow(out.data, count)) < 0);
    assert_int_equal(envelope_open_items(&items, bytes_borrow(out.data, out.count)), 0);
    assert_int_equal(items.token, 8);
    assert_int_equal(envelope_next_forward(&items, &item), 0);
    assert_int_equal(item.id, 1);
    assert_int_equal(envelope_next_forward(&items, &item), 0);
    assert_int_equal(item.kind, ENVELOPE_SESSION_WRITE);
    assert_memory_equal(item.command.data, "xyz", 3);
    assert_int_equal(envelope_next_forward(&items, &item), -SKEIN_ENOTFOUND);
    wire_writer_deinit(&out);
}

/* A forwarded write with a trace context, and a reply with stages, as they are on the wire. */
static void
test_timing_samples(void **state)
{
    static const char request[] = "\x02\x09\0\0\0\0\0\0\0\x08\0\0\0\0\0\0\0\x01\0\0\0"
                                  "\0\0\0\0\x01\0\0\0\0\0\0\0\x82\x05\0\0\0\0\0\0\0\x03\0\0\0xyz"
                                  "0123456789abcdefspan-id!\x01";
    static const char reply[] = "\x03\x09\0\0\0\0\0\0\0\x08\0\0\0\0\0\0\0\x01\0\0\0"
                                "\x01\0\0\0\0\0\0\0\x80\x02\0\0\0ok"
                                "\x01\0\0\0\x02\0\0\0\x03\0\0\0\x04\0\0\0";
    struct envelope_items items;
    struct envelope_forward item;
    struct envelope_reply answer;
    for (size_t count = 0; count < sizeof request - 1; count++)
        assert_true(envelope_check(bytes_borrow(request, count)) < 0);
    for (size_t count = 0; count < sizeof reply - 1; count++)
        assert_true(envelope_check(bytes_borrow(reply, count)) < 0);
    assert_int_equal(envelope_open_items(&items, bytes_borrow(request, sizeof request - 1)), 0);
    assert_int_equal(envelope_next_forward(&items, &item), 0);
    assert_true(item.kind == ENVELOPE_SESSION_WRITE);
    assert_memory_equal(item.trace->span_id, "span-id!", 8);
    assert_int_equal(envelope_open_items(&items, bytes_borrow(reply, sizeof reply - 1)), 0);
    assert_int_equal(envelope_next_reply(&items, &answer), 0);
    assert_true(answer.outcome == ENVELOPE_DONE && answer.reply.count == 2);
    assert_int_equal(answer.stage_us[3], 4);
}

static void
test_rafts_of_two_groups(void **state)
{
    (void)state;
    struct wire_writer out = {0};
    struct envelope_rafts items;
    struct bytes body;
    uint32_t group;
    const uint8_t cluster[16] = {3, 4};
    envelope_begin_raft(&out, cluster);
    for (uint32_t i = 0; i < 2; i++)
        envelope_add_raft(&out, i * 70000,
                          &(struct raft_message){.type = RAFT_HEARTBEAT, .to = 5, .from = 6 + i});
    size_t one = ENVELOPE_RAFT_HEADER_BYTES + (out.count - ENVELOPE_RAFT_HEADER_BYTES) / 2;
    for (size_t count = 0; count < out.count; count++)
        assert_int_equal(envelope_check(bytes_borrow(out.data, count)),
                         count == ENVELOPE_RAFT_HEADER_BYTES || count == one ? 0 : -SKEIN_EPROTO);
    assert_int_equal(envelope_open_raft(&items, bytes_borrow(out.data, out.count)), 0);
    assert_memory_equal(items.cluster, cluster, sizeof cluster);
    for (uint32_t i = 0; i < 2; i++) {
        struct raft_message message;
        assert_int_equal(envelope_next_raft(&items, &group, &body), 0);
        assert_int_equal(group, i * 70000);
        assert_int_equal(raft_decode_message(body, &message), 0);
        assert_int_equal(message.from, 6 + i);
        raft_message_deinit(&message);
    }
    assert_int_equal(envelope_next_raft(&items, &group, &body), -SKEIN_ENOTFOUND);
    /* An item may be framed well, and still hold no Raft message. */
    memset(out.data + out.count - body.count, 0xff, body.count);
    assert_true(envelope_check(bytes_borrow(out.data, out.count)) < 0);
    wire_writer_deinit(&out);
}

/* Cut anywhere, or with a byte behind it, it is refused. */
static void
check_whole(struct wire_writer *out)
{
    for (size_t count = 0; count < out->count; count++)
        assert_int_equal(envelope_check(bytes_borrow(out->data, count)), -SKEIN_EPROTO);
    assert_int_equal(envelope_check(bytes_borrow(out->data, out->count)), 0);
    wire_put_u8(out, 0);
    assert_int_equal(envelope_check(bytes_borrow(out->data, out->count)), -SKEIN_EPROTO);
}

static void
test_status_msg(void **state)
{
    (void)state;
    struct wire_writer out = {0};
    const struct envelope_status_msg status_msg = {.rank = 3,
                                                   .client = {.ip = {[15] = 1}, .port = 7001},
                                                   .edition = {1, 5},
                                                   .process = 7,
                                                   .first = 78};
    struct envelope_status_msg back;
    envelope_put_status_msg(&out, &status_msg);
    assert_int_equal(envelope_get_status_msg(bytes_borrow(out.data, out.count), &back), 0);
    assert_int_equal(back.rank, 3);
    assert_int_equal(back.client.port, 7001);
    assert_int_equal(back.edition.machine, 5);
    assert_int_equal(back.process, 7);
    assert_int_equal(back.first, 78);
    assert_memory_equal(back.client.ip, status_msg.client.ip, sizeof status_msg.client.ip);
    check_whole(&out);
    out.data[1] = 99; /* a later one has something behind it, which is skipped */
    assert_int_equal(envelope_check(bytes_borrow(out.data, out.count)), 0);
    out.count -= 100; /* of a release that is too old, nothing after the edition is read */
    for (out.data[1] = 3; out.data[1] < 14; out.data[1]++) {
        assert_int_equal(envelope_get_status_msg(bytes_borrow(out.data, out.count), &back), 0);
        assert_true(back.edition.machine == 5 && back.process == 0);
    }
    assert_int_equal(envelope_check(bytes_borrow(out.data, out.count)), -SKEIN_EPROTO);
    out.data[1] = 3;
    out.data[2] = RAFT_RANK_MAX + 1;
    assert_int_equal(envelope_check(bytes_borrow(out.data, out.count)), -SKEIN_EPROTO);
    wire_writer_deinit(&out);
}

/* Version 14, as it is on the wire. */
static void
test_status_msg_sample(void **state)
{
    static const char head[] = "\x09\x0e\x03"
                               "\0\0\0\0\0\0\0\0\0\0\xff\xff\x0a\0\0\x01\x59\x1b"
                               "\x09\0\0\0\0\0\0\0\x07\0\x08\0"
                               "\x01\0\0\0\0\0\0\0\x02\0\0\0\0\0\0\0"
                               "\x03\0\0\0\0\0\0\0\x04\0\0\0\0\0\0\0"
                               "\x00\x10\xa5\xd4\xe8\0\0\0\x02\x04"
                               "db-1";
    static const char tail[] = "0123456789abcdef\x01"
                               "\x01\x02\x02\0\x09\x01"
                               "\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\xbd\x1b\x02"
                               "db"
                               "\x01\x02\0\0\0\0\0\0\x02\x02\0\0\0\0\0\0\x03\x02\0\0\x01"
                               "\x01\x04\x02\0\0\0\0\0\0\x0a\0\0\0"
                               "\x01\x84\x03\0\0";
    const size_t head_bytes = sizeof head - 1, heard_count_at = head_bytes + 18;
    struct wire_writer out = {0};
    struct envelope_status_msg status_msg;
    wire_put_raw(&out, head, head_bytes);
    wire_put_raw(&out, tail, sizeof tail - 1);
    assert_int_equal(envelope_get_status_msg(bytes_borrow(out.data, out.count), &status_msg), 0);
    assert_int_equal(status_msg.client.port, 7001);
    assert_true(status_msg.edition.log == 7 && status_msg.edition.machine == 8);
    assert_int_equal(status_msg.first, 4);
    assert_int_equal(status_msg.wall_ms, 1000000000000);
    assert_int_equal(status_msg.shortage, 2);
    assert_string_equal(status_msg.client_host, "db-1");
    assert_memory_equal(status_msg.claim.cluster, "0123456789abcdef", 16);
    assert_true(status_msg.claim.serves && !status_msg.claim.yields);
    assert_true(status_msg.reach.is_told && status_msg.reach.heard_count == 2);
    assert_true(status_msg.reach.heard[0] == 2 && status_msg.reach.heard[1] == 265);
    assert_int_equal(status_msg.reach.addr.port, 7101);
    assert_string_equal(status_msg.reach.host, "db");
    assert_true(status_msg.room_bytes == 513 && status_msg.write_rate == 514);
    assert_true(status_msg.sync_us == 515 && status_msg.declines && status_msg.complains);
    check_whole(&out);
    out.count--;
    out.data[head_bytes - 1] = '\n'; /* the name goes into replies */
    assert_int_equal(envelope_check(bytes_borrow(out.data, out.count)), -SKEIN_EPROTO);
    out.data[head_bytes - 1] = '1';
    assert_true(status_msg.tick_ns == 516 && status_msg.election_ticks == 10);
    assert_true(status_msg.is_quiet && status_msg.release == 900);
    out.data[1] = 13; /* of release 0.8.0, whose edition is read so that it can be refused */
    assert_int_equal(envelope_get_status_msg(bytes_borrow(out.data, out.count), &status_msg), 0);
    assert_true(status_msg.release == 0 && status_msg.edition.log == 7);
    out.data[1] = 14;
    out.data[heard_count_at] = REPLICA_NODES_MAX + 1;
    assert_int_equal(envelope_check(bytes_borrow(out.data, out.count)), -SKEIN_EPROTO);
    for (size_t bytes = REPLICA_HOST_BYTES - 1; bytes <= REPLICA_HOST_BYTES; bytes++) {
        out.count = sizeof head - sizeof "db-1" - 1;
        wire_put_u8(&out, (uint8_t)bytes);
        memset(wire_put_space(&out, bytes), 'x', bytes);
        wire_put_raw(&out, tail, sizeof tail - 1);
        assert_int_equal(envelope_check(bytes_borrow(out.data, out.count)),
                         bytes < REPLICA_HOST_BYTES ? 0 : -SKEIN_EPROTO);
    }
    wire_writer_deinit(&out);
}

static void
test_pending_change(void **state)
{
    (void)state;
    struct wire_writer out = {0};
    const struct envelope_pending_change pending_change = {.cluster = {3, 4},
                                                           .term = 7,
                                                           .id = 9,
                                                           .state = 3,
                                                           .failure = -SKEIN_ENOTLEADER,
                                                           .note = "why not"};
    struct envelope_pending_change back;
    envelope_put_pending_change(&out, &pending_change);
    assert_int_equal(envelope_get_pending_change(bytes_borrow(out.data, out.count), &back), 0);
    assert_memory_equal(back.cluster, pending_change.cluster, sizeof pending_change.cluster);
    assert_int_equal(back.term, 7);
    assert_int_equal(back.id, 9);
    assert_int_equal(back.state, 3);
    assert_int_equal(back.failure, -SKEIN_ENOTLEADER);
    assert_string_equal(back.note, "why not");
    check_whole(&out);
    out.count--;
    out.data[out.count - 1] = '\n';
    assert_int_equal(envelope_check(bytes_borrow(out.data, out.count)), -SKEIN_EPROTO);
    wire_writer_deinit(&out);
}

static void
test_garbage(void **state)
{
    (void)state;
    struct prng prng;
    prng_init(&prng, 2);
    for (int i = 0; i < 50000; i++) {
        uint8_t data[200];
        size_t count = prng_below(&prng, sizeof data);
        prng_fill(&prng, data, count);
        if (count)
            data[0] = (uint8_t)prng_below(&prng, ENVELOPE_ROSTER + 2);
        (void)!envelope_check(bytes_borrow(data, count));
    }
}

static int
chunk_try(const struct envelope_chunk *chunk, struct envelope_chunk *out_chunk)
{
    struct wire_writer out = {0};
    envelope_put_chunk(&out, chunk);
    struct bytes frame = bytes_copy(out.data, out.count);
    wire_writer_deinit(&out);
    int rc = envelope_get_chunk(frame, out_chunk);
    if (rc == 0 && chunk->data.count)
        assert_memory_equal(out_chunk->data.data, chunk->data.data, chunk->data.count);
    if (rc == 0)
        assert_int_equal(out_chunk->data.count, chunk->data.count);
    bytes_unref(&frame);
    return rc;
}

static void
test_chunk(void **state)
{
    (void)state;
    struct envelope_chunk got;
    struct envelope_chunk chunk = {.transfer = 3,
                                   .term = 7,
                                   .snapshot = {.index = 5, .term = 2},
                                   .file = {5, 10, 0xabcdef01, 0x23456789},
                                   .offset = 6,
                                   .data = bytes_borrow("1234", 4)};
    chunk.snapshot.config = raft_config_of((uint64_t[]){9}, 1);
    assert_int_equal(chunk_try(&chunk, &got), 0);
    assert_int_equal(got.snapshot.config.ids[0], 9);
    assert_int_equal(got.term, 7);
    assert_true(checkpoint_identity_equal(&got.file, &chunk.file));
    chunk.offset = 7; /* beyond its file */
    assert_int_equal(chunk_try(&chunk, &got), -SKEIN_EPROTO);
    chunk.data.count = 0; /* no question either */
    assert_int_equal(chunk_try(&chunk, &got), -SKEIN_EPROTO);
    chunk.offset = 0;
    assert_int_equal(chunk_try(&chunk, &got), 0);
    chunk.file.file_bytes = 0;
    assert_int_equal(chunk_try(&chunk, &got), -SKEIN_EPROTO);
}

static void
test_ack(void **state)
{
    (void)state;
    struct envelope_ack got;
    for (int at = ENVELOPE_ACK_MORE; at <= ENVELOPE_ACK_BUSY + 1; at++) {
        struct wire_writer out = {0};
        struct envelope_ack ack = {
            .transfer = 8, .offset = 9, .state = (enum envelope_ack_state)at};
        envelope_put_ack(&out, &ack);
        int rc = envelope_get_ack(bytes_borrow(out.data, out.count), &got);
        assert_int_equal(rc, at <= ENVELOPE_ACK_BUSY ? 0 : -SKEIN_EPROTO);
        assert_int_equal(envelope_get_ack(bytes_borrow(out.data, out.count - 1), &got),
                         -SKEIN_EPROTO);
        wire_writer_deinit(&out);
        if (rc == 0)
            assert_int_equal(got.state, at);
    }
}

static void
put_frame(struct wire_writer *out, const void *payload, size_t count)
{
    uint8_t header[LINK_FRAME_HEADER_BYTES];
    link_frame_header(header, payload, count);
    wire_put_raw(out, header, sizeof header);
    wire_put_raw(out, payload, count);
}

static void
test_frames(void **state)
{
    (void)state;
    struct wire_writer out = {0};
    struct prng prng;
    static uint8_t big[200000];
    prng_init(&prng, 3);
    prng_fill(&prng, big, sizeof big);
    for (int i = 0; i < 20; i++)
        put_frame(&out, big, 1 + prng_below(&prng, i % 5 == 0 ? sizeof big : 100));
    for (int turn = 0; turn < 20; turn++) {
        struct link_frame_parser parser = {.limit_bytes = sizeof big};
        int frames = 0;
        for (size_t at = 0; at < out.count;) {
            size_t count = 1 + prng_below(&prng, turn % 2 ? 50 : 100000);
            count = count < out.count - at ? count : out.count - at;
            const uint8_t *data = out.data + at;
            at += count;
            struct bytes payload;
            int rc;
            while ((rc = link_frame_feed(&parser, &data, &count, &payload)) == 1) {
                assert_memory_equal(payload.data, big, payload.count);
                bytes_unref(&payload);
                frames++;
            }
            assert_int_equal(rc, 0);
        }
        assert_int_equal(frames, 20);
        link_frame_parser_deinit(&parser);
    }
    wire_writer_deinit(&out);
}

static int
feed(const uint8_t *data, size_t count)
{
    struct link_frame_parser parser = {.limit_bytes = 100};
    struct bytes payload;
    int rc = link_frame_feed(&parser, &data, &count, &payload);
    if (rc == 1)
        bytes_unref(&payload);
    /* A parser that was given up in the middle of a frame is like a new one. */
    link_frame_parser_deinit(&parser);
    assert_true(!parser.buf && parser.count == 0 && parser.header_count == 0);
    return rc;
}

static void
test_broken_frames(void **state)
{
    (void)state;
    struct wire_writer out = {0};
    put_frame(&out, "hello", 5);
    assert_int_equal(feed(out.data, out.count), 1);
    out.data[9] ^= 1;
    assert_int_equal(feed(out.data, out.count), -SKEIN_ECORRUPT);
    wire_store(out.data, 0, 4);
    assert_int_equal(feed(out.data, out.count), -SKEIN_ETOOBIG);
    wire_store(out.data, 101, 4);
    assert_int_equal(feed(out.data, out.count), -SKEIN_ETOOBIG);
    wire_writer_deinit(&out);
}

static void
test_read_report_sample(void **state)
{
    static const uint8_t sample[] = "\x0f"
                                    "0123456789abcdef"
                                    "\x02\0\0\0\x01\x04\0\0\x04\0\0\0mark";
    struct envelope_read_report report;
    struct wire_writer out = {0};
    assert_int_equal(envelope_get_read_report(bytes_borrow(sample, sizeof sample - 1), &report), 0);
    assert_true(report.group == 2 && report.load_bytes == 1025 && report.usage_records.count == 4);
    envelope_put_read_report(&out, &report);
    assert_int_equal(out.count, sizeof sample - 1);
    assert_memory_equal(out.data, sample, out.count);
    check_whole(&out);
    wire_writer_deinit(&out);
}

int
main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_timing_samples),
        cmocka_unit_test(test_status_msg),
        cmocka_unit_test(test_status_msg_sample),
        cmocka_unit_test(test_read_report_sample),
        cmocka_unit_test(test_pending_change),
        cmocka_unit_test(test_garbage),
        cmocka_unit_test(test_broken_frames),
        cmocka_unit_test(test_frames),
        cmocka_unit_test(test_forwards),
        cmocka_unit_test(test_chunk),
        cmocka_unit_test(test_ack),
        cmocka_unit_test(test_rafts_of_two_groups),
        cmocka_unit_test(test_window),
        cmocka_unit_test(test_entry),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
