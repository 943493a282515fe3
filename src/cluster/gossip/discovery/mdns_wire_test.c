/* SPDX-License-Identifier: Apache-2.0 */
/* Goal: the decoder keeps each of its limits from both sides, and never reads beyond a packet. */
#include "cluster/gossip/discovery/mdns_wire.h"

#include <setjmp.h>
#include <stdarg.h>
#include <string.h>
#include <sys/mman.h>
#include <cmocka.h>

/* A multiple of every page size. */
#define ROOM_BYTES ((size_t)64 << 10)
#define PUT(text) wire_put_raw(&packet, text, sizeof(text) - 1)
#define SERVICE "\6_skein\4_udp\5local\0"
#define PTR_IN "\0\14\0\1"
#define SRV "\1n" SERVICE "\0\41\0\1\0\0\0\170\0"
#define TXT "\1n" SERVICE "\0\20\0\1\0\0\0\170\0"
#define PORT_7 "\0\0\0\0\0\7"

static const struct mdns_self self = {"c", {{1}}, {.port = 7}};
static struct wire_writer packet;
static struct mdns_packet decoded;
static uint8_t *room; /* followed by memory that cannot be read */

static bool
decode_first(size_t count)
{
    const uint8_t *data = memcpy(room + ROOM_BYTES - count, packet.data, count);
    return mdns_decode(bytes_borrow(data, count), &self, &self.addr, &decoded);
}

static bool
decode(void)
{
    return decode_first(packet.count);
}

static void
begin(bool is_response, uint8_t question_count, uint8_t answer_count)
{
    const uint8_t header[12] = {[2] = is_response << 7, [5] = question_count, [7] = answer_count};
    packet.count = 0;
    wire_put_raw(&packet, header, sizeof header);
}

static void
every_cut_is_malformed(void **state)
{
    begin(false, 0, 0);
    assert_true(decode() && !decoded.asked);
    begin(false, 2, 1);
    PUT(SERVICE PTR_IN "\1n\300\14" PTR_IN "\300\14\0\20\0\1\0\0\0\0\0\0");
    assert_true(decode() && decoded.asked == MDNS_PTR);
    for (size_t count = 0; count < packet.count; count++)
        assert_false(decode_first(count));
}

/* A name has up to 255 bytes before its final zero (RFC 6762, appendix C). */
static void
names_have_limits(void **state)
{
    for (size_t wanted = 255; wanted <= 256; wanted++) {
        begin(false, 1, 0);
        for (size_t at = 0; at < wanted; at++)
            wire_put_u8(&packet, at % 64 ? 'x' : at < 192 ? 63 : (uint8_t)(wanted - 193));
        PUT("\0" PTR_IN);
        assert_int_equal(decode(), wanted <= 255);
    }
    for (uint8_t pointer_count = 16; pointer_count <= 17; pointer_count++) {
        begin(false, pointer_count + 1, 0);
        PUT("\0" PTR_IN);
        for (uint8_t i = 0, previous = 12; i < pointer_count; i++) {
            const uint8_t pointer[] = {0xc0, previous};
            previous = (uint8_t)packet.count;
            wire_put_raw(&packet, pointer, sizeof pointer);
            PUT(PTR_IN);
        }
        assert_int_equal(decode(), pointer_count == 16);
    }
    /* The root is a name of its own, and not the one before it. */
    begin(false, 2, 0);
    PUT(SERVICE "\0\1\0\1"
                "\0" PTR_IN);
    assert_true(decode() && !decoded.asked);
}

static void
a_node_needs_complete_records(void **state)
{
#define ROW(records, found_count)                 \
    {                                             \
        records, sizeof(records) - 1, found_count \
    }
    static const struct {
        const char *records;
        size_t count;
        uint32_t found_count;
    } rows[] = {
        ROW(SRV "\7" PORT_7 "\0" TXT "\12\11cluster=c", 1),
        ROW(SRV "\6" PORT_7 TXT "\12\11cluster=c", 0),
        ROW(SRV "\7" PORT_7 "\0" TXT "\12\11cluster=d", 0),
        ROW(SRV "\7" PORT_7 "\0" TXT "\11\11cluster=", 0),
        ROW(SRV "\7" PORT_7 "\0" TXT "\0", 0),
        ROW(TXT "\12\11cluster=c" SRV "\11" PORT_7 "\1h\0", 1),
        ROW(TXT "\12\11cluster=c" SRV "\10" PORT_7 "\1h", 0),
        ROW(TXT "\12\11cluster=c" SRV "\10" PORT_7 "\300\14", 1),
    };
    for (size_t i = 0; i < BASE_COUNT_OF(rows); i++) {
        begin(true, 0, 2);
        wire_put_raw(&packet, rows[i].records, rows[i].count);
        assert_true(decode());
        assert_int_equal(decoded.found.count, rows[i].found_count);
    }
}

static void
only_128_records_are_read(void **state)
{
    for (uint8_t count = 128; count <= 129; count++) {
        begin(true, 0, count);
        PUT(TXT "\12\11cluster=c");
        for (uint8_t i = 2; i < count; i++)
            PUT("\0\0\2\0\1\0\0\0\0\0\0");
        PUT(SRV "\7" PORT_7 "\0");
        assert_true(decode());
        assert_int_equal(decoded.found.count, count == 128);
    }
}

int
main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(every_cut_is_malformed),
                                       cmocka_unit_test(names_have_limits),
                                       cmocka_unit_test(a_node_needs_complete_records),
                                       cmocka_unit_test(only_128_records_are_read)};
    room = mmap(NULL, 2 * ROOM_BYTES, PROT_NONE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
    if (room == MAP_FAILED || mprotect(room, ROOM_BYTES, PROT_READ | PROT_WRITE) < 0)
        return 1;
    int failed_count = cmocka_run_group_tests(tests, NULL, NULL);
    wire_writer_deinit(&packet);
    return failed_count;
}
