/* SPDX-License-Identifier: Apache-2.0 */
/* Goal: the decoder refuses what RFC 6455 and RFC 7692 forbid, with the right close code, and gives
 * the same messages however the bytes are split. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <cmocka.h>

#include "http/ws/decoder.h"
#include "http/ws/deflate.h"
#include "http/ws/extension.h"

#define BYTES(literal) literal, sizeof(literal) - 1

/* Returns the close code, or 0 with the events in @out as "opcode:payload;". */
static int
decode(struct ws_decoder d, const void *input, size_t count, size_t step, char *out)
{
    uint8_t *copy = malloc(count);
    memcpy(copy, input, count);
    int rc = 0;
    for (size_t at = 0; at < count && rc >= 0; at += step) {
        uint8_t *data = copy + at;
        size_t left = count - at < step ? count - at : step;
        struct ws_event event;
        while ((rc = ws_decoder_feed(&d, &data, &left, &event)) == 1) {
            assert_int_equal(event.data[event.count], 0);
            out += sprintf(out, "%d:%s;", event.opcode, event.data);
        }
        assert_true(d.message_capacity <= d.message_bytes_max + 8192);
    }
    int code = d.close_code;
    ws_decoder_deinit(&d);
    free(copy);
    return code;
}

static void
frames(void **state)
{
    static const struct {
        const char *input;
        size_t count;
        int code;
        const char *events;
    } rows[] = {
        {BYTES("\xa1\x00"), 1002}, /* a reserved bit */
        {BYTES("\x83\x00"), 1002}, /* reserved opcodes */
        {BYTES("\x8b\x00"), 1002},
        {BYTES("\x80\x00"), 1002},         /* a continuation of nothing */
        {BYTES("\x01\x00\x81\x00"), 1002}, /* a message inside a message */
        {BYTES("\x09\x00"), 1002},         /* a fragmented ping */
        {BYTES("\x89\x7e\x00\x7e"), 1002}, /* a long ping */
        {BYTES("\x81\x80....."), 1002},    /* a masked frame from a server */
        {BYTES("\x82\x7f\x80\0\0\0\0\0\0\0"), 1002},
        {BYTES("\x82\x7f\0\0\0\1\0\0\0\0"), 1009},
        {BYTES("\x02\x01x\x80\x64"), 1009}, /* the fragments together */
        {BYTES("\x81\x09\xff"), 1007},      /* before the frame is complete */
        {BYTES("\x81\x01\xc3"), 1007},
        {BYTES("\x88\x01x"), 1002},
        {BYTES("\x88\x02\x03\xed"), 1002}, /* code 1005 */
        {BYTES("\x88\x03\x03\xe8\xff"), 1007},
        {BYTES("\x81\x00\x88\x00"), 0, "1:;8:;"},
        {BYTES("\x01\x02h\xc3\x89\x01p\x80\x01\xa9\x82\x7e\0\1z"), 0, "9:p;1:h\xc3\xa9;2:z;"},
    };
    for (size_t i = 0; i < BASE_COUNT_OF(rows); i++) {
        for (size_t step = 1; step <= rows[i].count; step++) {
            char events[64] = "";
            const struct ws_decoder client = {.message_bytes_max = 100};
            assert_int_equal(decode(client, rows[i].input, rows[i].count, step, events),
                             rows[i].code);
            assert_string_equal(events, rows[i].events ? rows[i].events : "");
        }
    }
}

static void
round_trips(void **state)
{
    static const size_t sizes[] = {0, 1, 125, 126, 4096, 65535, 65536, 200000};
    char *text = malloc(200001), *events = malloc(200010);
    for (size_t i = 0; i < 2 * BASE_COUNT_OF(sizes); i++) {
        size_t count = sizes[i / 2];
        bool compress = i % 2 && ws_deflate_available();
        for (size_t at = 0; at < count; at++)
            text[at] = (char)('a' + at * at % 23);
        struct bytes frame = ws_frame_encode(WS_FINAL | WS_TEXT, text, count,
                                             (const uint8_t *)"mask", compress ? 15 : 0);
        const struct ws_decoder server = {
            .masked = true, .compression = compress, .message_bytes_max = count};
        assert_true(!compress || count < 4096 || frame.count < count / 4);
        assert_int_equal(decode(server, frame.data, frame.count, 1001, events), 0);
        assert_int_equal(strlen(events), count + 3);
        assert_int_equal(memcmp(events + 2, text, count), 0);
        bytes_unref(&frame);
    }
    free(events);
    free(text);
}

static void
compression(void **state)
{
    if (!ws_deflate_available())
        skip();
    /* RFC 7692, section 7.2.3: a message, one that refers back to it, and one with a final block.
     */
    static const char hellos[] =
        "\xc1\x07\xf2\x48\xcd\xc9\xc9\x07\x00\xc1\x05\xf2\x00\x11\x00\x00"
        "\xc1\x08\xf3\x48\xcd\xc9\xc9\x07\x00\x00\xc1\x05\xf2\x00\x11\x00\x00";
    char events[64] = "";
    struct ws_decoder client = {
        .compression = true, .keeps_context = true, .message_bytes_max = 1 << 16};
    assert_int_equal(decode(client, BYTES(hellos), 1, events), 0);
    assert_string_equal(events, "1:Hello;1:Hello;1:Hello;1:Hello;");
    assert_int_equal(decode(client, BYTES("\xc1\x02\xff\xff"), 1, events), 1007);
    void *zeros = calloc(1, 8 << 20);
    struct bytes bomb = ws_frame_encode(WS_FINAL | WS_BINARY, zeros, 8 << 20, NULL, 15);
    assert_true(bomb.count < client.message_bytes_max);
    assert_int_equal(decode(client, bomb.data, bomb.count, bomb.count, events), 1009);
    bytes_unref(&bomb);
    free(zeros);
    client.compression = false;
    assert_int_equal(decode(client, BYTES(hellos), 1, events), 1002);
}

static void
offers(void **state)
{
    struct ws_extension e;
    const char *text =
        "x-other; a=\"b,c\", permessage-deflate; server_max_window_bits, "
        "permessage-deflate; client_max_window_bits=16,permessage-deflate;z,"
        "permessage-deflate; server_no_context_takeover; server_no_context_takeover,"
        " Permessage-Deflate ;server_max_window_bits = \"10\";client_max_window_bits";
    for (int i = 0; i < 5; i++)
        assert_false(ws_extension_next(&text, &e));
    assert_true(ws_extension_next(&text, &e));
    assert_true(e.server_bits == 10 && e.client_bits == -1 && !e.server_no_context && !*text);
}

static size_t
offer_after_header(struct ws_decoder *d, size_t payload_bytes)
{
    uint8_t space[WS_HEADER_BYTES_MAX], *end = space + sizeof(space);
    uint8_t *header = ws_put_header(end, WS_FINAL | WS_BINARY, payload_bytes, NULL);
    size_t count = (size_t)(end - header), offered_bytes = 0;
    struct ws_event event;
    assert_int_equal(ws_decoder_feed(d, &header, &count, &event), 0);
    assert_non_null(ws_decoder_offer(d, &offered_bytes));
    return offered_bytes;
}

static void
memory_follows_real_bytes(void **state)
{
    static uint8_t payload[1 << 20];
    struct ws_decoder d = {.message_bytes_max = 64 * sizeof(payload)};
    struct ws_event event;
    uint8_t *data = payload;
    size_t count = sizeof(payload);
    assert_true(offer_after_header(&d, count) <= count / 4);
    assert_int_equal(ws_decoder_feed(&d, &data, &count, &event), 1);
    assert_true(offer_after_header(&d, d.message_bytes_max) > sizeof(payload));
    assert_true(d.message_capacity <= 2 * sizeof(payload) + 1);
    ws_decoder_deinit(&d);
}

int
main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(frames), cmocka_unit_test(round_trips),
                                       cmocka_unit_test(compression), cmocka_unit_test(offers),
                                       cmocka_unit_test(memory_follows_real_bytes)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
