/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Goal: each field that a replica stores or sends admits the last value within its limit and
 * refuses the next, and no record is taken with a byte too few or too many. The offsets are those
 * that the headers of the formats give.
 */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>
#include <cmocka.h>

#include "replica/control.h"
#include "peer/wire/hello.h"
#include "replica/fence.h"
#include "replica/keys/ticket.h"
#include "peer/link_frame.h"
#include "replica/membership/identity.h"
#include "replica/open.h"
#include "replica/session/fence_record.h"
#include "replica/session/sessions_internal.h"
#include "replica/wire/entry.h"
#include "replica/wire/envelope.h"
#include "skein/error.h"

#define ID_MAX ((UINT64_C(1) << 48) - 1)

static struct wire_writer out;
static bool (*takes)(struct bytes data);
static const uint8_t zeros[FENCE_MAP_BYTES_MAX + ENVELOPE_CHUNK_BYTES];

static void
begin(bool (*decoder)(struct bytes data))
{
    takes = decoder;
    out.count = 0;
}

static bool
is_taken(void)
{
    return takes(bytes_borrow(out.data, out.count));
}

/* @ends_count: how many of its beginnings are whole records of an older form. */
static void
expect_whole(size_t ends_count)
{
    for (size_t count = 0; count < out.count; count++)
        ends_count -= takes(bytes_borrow(out.data, count));
    assert_true(ends_count == 0 && is_taken());
    wire_put_u8(&out, 0);
    assert_false(is_taken());
    out.count--;
}

static void
expect_field(size_t at, size_t bytes, uint64_t good, uint64_t bad)
{
    uint64_t before = wire_load(out.data + at, bytes);
    wire_store(out.data + at, good, bytes);
    bool takes_good = is_taken();
    wire_store(out.data + at, bad, bytes);
    if (!takes_good || is_taken())
        fail_msg("the field at byte %zu", at);
    wire_store(out.data + at, before, bytes);
}

static void
put_name(size_t bytes)
{
    wire_put_u8(&out, (uint8_t)bytes);
    while (bytes-- > 0)
        wire_put_u8(&out, 'n');
}

static void
put_map(uint32_t count)
{
    wire_put_raw(&out, zeros, 16);
    wire_put_u8(&out, (uint8_t)count);
    for (uint64_t node = 1; node <= count; node++)
        wire_put_u64(&out, node << 48 | 1);
}

static struct identity identity;

static bool
takes_identity(struct bytes data)
{
    struct wire_reader in = wire_reader_of(data.data, data.count);
    return identity_decode(&in, &identity) == 0;
}

static void
put_identity(size_t name_bytes, uint32_t member_count)
{
    begin(takes_identity);
    put_name(name_bytes);
    wire_put_u32(&out, 1);
    wire_put_u64(&out, 1);
    wire_put_u8(&out, BOOTSTRAP_JOINING | 0x80);
    wire_put_u8(&out, 1);
    put_map(member_count);
    wire_put_u64(&out, 7);
    wire_put_u32(&out, 2);
    wire_put_raw(&out, "the former one..", 16);
}

static void
test_identity(void **state)
{
    for (uint32_t count = 0; count <= 65; count++) {
        put_identity(count, 1);
        assert_int_equal(is_taken(), count >= 1 && count <= 64);
        put_identity(1, count);
        assert_int_equal(is_taken(), count >= 1 && count <= 15);
    }
    put_identity(1, 2);
    expect_whole(3);
    assert_true(identity.rejoined && identity.log_begun && identity.recovered);
    assert_true(identity.let_in_index == 7 && identity.group_count == 2);
    assert_memory_equal(identity.former, "the former one..", 16);
    expect_field(2, 4, UINT16_MAX, UINT16_MAX + 1);
    expect_field(2, 4, 1, 0);
    expect_field(6, 8, ID_MAX, ID_MAX + 1);
    expect_field(6, 8, 1, 0);
    expect_field(14, 1, BOOTSTRAP_JOINING, BOOTSTRAP_JOINING + 1);
    expect_field(33, 6, 1, 0);
    expect_field(39, 2, 1, 0);
    expect_field(39, 2, 1, 2);
    expect_field(57, 4, REPLICA_GROUPS_MAX, REPLICA_GROUPS_MAX + 1);
    expect_field(57, 4, 1, 0);
}

static bool
takes_envelope(struct bytes data)
{
    return envelope_check(data) == 0;
}

static void
put_bootstrap(size_t name_bytes, uint32_t node_count)
{
    begin(takes_envelope);
    wire_put_raw(&out, (const uint8_t[]){ENVELOPE_BOOTSTRAP, 2, BOOTSTRAP_MEMBER, 0, 1}, 5);
    wire_put_raw(&out, zeros, 31);
    put_name(name_bytes);
    wire_put_u8(&out, (uint8_t)node_count);
    for (uint32_t node = 1; node <= node_count; node++)
        wire_put_u32(&out, node);
    wire_put_u32(&out, 1);
    put_map(1);
}

static void
test_bootstrap_message(void **state)
{
    for (uint32_t count = 0; count <= 65; count++) {
        put_bootstrap(count, 1);
        assert_int_equal(is_taken(), count >= 1 && count <= 64);
        put_bootstrap(1, count);
        assert_int_equal(is_taken(), count >= 1 && count <= 15);
    }
    put_bootstrap(1, 2);
    expect_whole(0);
    expect_field(1, 1, 2, 1);
    expect_field(2, 1, BOOTSTRAP_JOINING, BOOTSTRAP_JOINING + 1);
    expect_field(3, 1, 1, 2);
    expect_field(4, 8, ID_MAX, ID_MAX + 1);
    expect_field(37, 1, 1, 0);
    expect_field(39, 4, 1, 2);
    expect_field(43, 4, UINT16_MAX, UINT16_MAX + 1);
    expect_field(47, 4, 1, 0);
}

static struct roster
roster_of(uint32_t count)
{
    struct roster roster = {.count = count};
    for (uint32_t i = 0; i < count; i++)
        roster.peers[i] = (struct replica_peer){.node = i + 1, .addr = {{1}, 1}, .key = {{1}}};
    return roster;
}

static void
test_other_envelopes(void **state)
{
    struct envelope_chunk chunk = {.transfer = 1,
                                   .snapshot = {1, 1, raft_config_of((uint64_t[]){9}, 1)},
                                   .file = {.index = 1, .file_bytes = 2 * ENVELOPE_CHUNK_BYTES},
                                   .data = bytes_borrow(zeros, ENVELOPE_CHUNK_BYTES)};
    struct envelope_pending_change pending_change = {.id = 1};
    const struct roster roster = roster_of(REPLICA_NODES_MAX);
    begin(takes_envelope);
    envelope_put_chunk(&out, &chunk);
    expect_field(out.count - ENVELOPE_CHUNK_BYTES - 8, 8, ENVELOPE_CHUNK_BYTES,
                 ENVELOPE_CHUNK_BYTES + 1);
    expect_field(21, 8, 1, 0);
    expect_field(37, 8, 1, 0);
    wire_put_u8(&out, 0);
    assert_false(is_taken());

    begin(takes_envelope);
    memset(pending_change.note, 'n', sizeof pending_change.note);
    envelope_put_pending_change(&out, &pending_change);
    expect_whole(0);
    assert_int_equal(out.data[39]++, 200);
    wire_put_u8(&out, 'n');
    assert_false(is_taken());

    begin(takes_envelope);
    envelope_put_roster(&out, zeros, &roster);
    expect_whole(0);
    for (size_t count = 1; count <= ENVELOPE_SIDE_HEADER_BYTES; count++) {
        out.count = count;
        out.data[0] = ENVELOPE_SIDE;
        assert_int_equal(is_taken(), count == ENVELOPE_SIDE_HEADER_BYTES);
        out.data[0] = ENVELOPE_BEAT;
        assert_int_equal(is_taken(), count == 1 || count == 3);
    }
}

/* Names give way to addresses only if release 0.1.0 can read all that is left. */
static void
test_roster_without_names(void **state)
{
    for (int obstacle = 0; obstacle <= 4; obstacle++) {
        struct roster roster = {.count = 2, .peers = {{1, {{1}, 1}, "a"}, {2, {{1}, 2}, "b"}}};
        roster.ticket_floor = obstacle == 1;
        roster.peers[1].ticket = obstacle == 2;
        roster.peers[1].to_promote = obstacle == 3;
        roster.peers[1].addr.ip[0] = obstacle != 4;
        const struct roster before = roster;
        assert_int_equal(roster_drop_names(&roster), obstacle == 0);
        assert_int_equal(roster_is_plain(&roster), obstacle == 0);
        assert_int_equal(roster_equal(&roster, &before), obstacle != 0);
    }
}

static bool
takes_ticket(struct bytes data)
{
    static struct ticket ticket;
    return ticket_decode(data, &ticket) == 0;
}

static void
put_ticket(size_t name_bytes, uint32_t member_count)
{
    const struct roster members = roster_of(member_count);
    begin(takes_ticket);
    wire_put_u16(&out, 1);
    wire_put_raw(&out, zeros, 16);
    wire_put_u64(&out, 1);
    wire_put_u64(&out, 1);
    wire_put_u32(&out, 1);
    wire_put_u16(&out, 1);
    wire_put_u16(&out, 99);
    put_name(name_bytes);
    wire_put_raw(&out, "\003a:1", 4);
    roster_encode(&out, &members);
    wire_put_raw(&out, zeros, SKEIN_SIGNATURE_BYTES);
}

static void
test_ticket(void **state)
{
    for (uint32_t count = 0; count <= 65; count++) {
        put_ticket(count, 1);
        assert_int_equal(is_taken(), count >= 1 && count <= 64);
        put_ticket(1, count % 16);
        assert_int_equal(is_taken(), count % 16 >= 1 && count % 16 <= 14);
    }
    put_ticket(1, 2);
    expect_whole(0);
    expect_field(0, 1, 1, 0);
    expect_field(1, 1, 3, 4);
    expect_field(18, 8, 1, 0);
    expect_field(34, 4, REPLICA_GROUPS_MAX, REPLICA_GROUPS_MAX + 1);
    expect_field(34, 4, 1, 0);
    expect_field(38, 2, 2, 3);
    expect_field(40, 2, 3, 2);
    expect_field(47, 1, '9', '0');
}

static bool
takes_hello(struct bytes data)
{
    struct link_hello hello;
    enum link_channel channel;
    struct bytes credential;
    return link_keyed_hello_decode(data, &hello, &channel, &credential) == 0 &&
           credential.count == 0;
}

static void
test_hello(void **state)
{
    struct link_hello hello = {.versions = {3, 5}};
    memset(hello.name, 'n', 64);
    begin(takes_hello);
    link_keyed_hello_encode(&out, &hello, LINK_CONTROL);
    expect_whole(0);
    expect_field(0, 1, LINK_CHANNEL_END - 1, LINK_CHANNEL_END);
    expect_field(0, 1, LINK_CONTROL, LINK_PLAIN);
    expect_field(85, 2, 5, 6);
    expect_field(85, 2, 1, 0);
    wire_put_u8(&out, 0); /* only a later version may add to it */
    out.data[1]++;
    expect_field(10, 2, LINK_VERSION_MAX + 1, LINK_VERSION_MAX);

    /* The same with a name that is one byte longer. */
    out.count--;
    memmove(out.data + 22, out.data + 21, out.count++ - 21);
    out.data[20]++;
    assert_false(is_taken());
}

static bool
takes_edition(struct bytes data)
{
    struct replica_edition edition;
    assert_int_equal(entry_time_ms(data), data.count < ENTRY_HEADER_BYTES ? 0 : 77);
    assert_int_equal(entry_is_word(data), data.count >= ENTRY_HEADER_BYTES);
    return entry_edition(data, &edition) == 0;
}

static bool
takes_tagged(struct bytes data)
{
    struct control_metadata metadata;
    struct bytes command;
    assert_int_equal(control_is(data), data.count >= SESSIONS_HEAD_BYTES);
    memset(&metadata, 'x', sizeof metadata);
    if (!control_untag(data, &metadata, &command))
        return false;
    assert_true(strcmp(metadata.origin, "o") == 0 && strcmp(metadata.correlation_id, "id") == 0);
    assert_non_null(skein_proposal_priority_name(metadata.priority));
    return command.count == 0;
}

static void
test_entries(void **state)
{
    struct bytes entry = entry_of_edition((struct replica_edition){2, 3}, 77);
    begin(takes_edition);
    wire_put_raw(&out, entry.data, entry.count);
    bytes_unref(&entry);
    expect_whole(0);
    expect_field(8, 1, 1, 2);
    expect_field(12, 2, 1, 0);
    expect_field(14, 2, 1, 0);
    begin(takes_tagged);
    wire_put_u64(&out, 0);
    wire_put_u64(&out, CONTROL_TAGGED);
    wire_put_raw(&out, "\000\001o\002id", 6);
    expect_whole(0);
    expect_field(16, 1, SKEIN_PROPOSAL_CRITICAL, SKEIN_PROPOSAL_CRITICAL + 1);
    assert_null(skein_proposal_priority_name(SKEIN_PROPOSAL_CRITICAL + 1));
}

static bool
takes_session(struct bytes data)
{
    static struct sessions_record record;
    return sessions_record_decode(data, &record) == 0;
}

static void
put_session(uint32_t count, uint32_t reply_bytes)
{
    begin(takes_session);
    wire_put_u64(&out, 1);
    wire_put_u64(&out, SESSIONS_TTL_MS_MIN);
    wire_put_u64(&out, 0);
    wire_put_u32(&out, count);
    for (uint64_t sequence = 1; sequence <= count; sequence++) {
        wire_put_u64(&out, sequence);
        wire_put_u32(&out, reply_bytes);
        wire_put_raw(&out, zeros, reply_bytes);
    }
}

static void
test_rows(void **state)
{
    const struct bytes map = bytes_borrow(FENCE_MAP_KEY, FENCE_KEY_BYTES);
    const struct bytes generation = bytes_borrow(FENCE_GENERATION_KEY, FENCE_KEY_BYTES);
    for (uint32_t over = 0; over < 2; over++) {
        put_session(SESSIONS_WINDOW + over, 0);
        assert_int_equal(is_taken(), !over);
        put_session(1, SESSIONS_REPLY_BYTES_MAX + over);
        assert_int_equal(is_taken(), !over);
        assert_int_equal(fence_owns(map, bytes_borrow(zeros, FENCE_NUMBER_BYTES - over)), !over);
        assert_int_equal(
            fence_owns(map, bytes_borrow(zeros, FENCE_NUMBER_BYTES + FENCE_MAP_BYTES_MAX + over)),
            !over);
        assert_int_equal(fence_owns(generation, bytes_borrow(zeros, FENCE_NUMBER_BYTES + over)),
                         !over);
    }
    put_session(2, 0);
    expect_field(40, 8, 2, 1);
    put_session(1, 1);
    expect_whole(0);
    expect_field(8, 8, SESSIONS_TTL_MS_MIN, SESSIONS_TTL_MS_MIN - 1);
    expect_field(8, 8, SESSIONS_TTL_MS_MAX, SESSIONS_TTL_MS_MAX + 1);
    expect_field(16, 8, 0, 1);
    expect_field(28, 8, SESSIONS_CLOSE - 1, SESSIONS_CLOSE);
}

int
main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_identity),        cmocka_unit_test(test_bootstrap_message),
        cmocka_unit_test(test_other_envelopes), cmocka_unit_test(test_roster_without_names),
        cmocka_unit_test(test_ticket),          cmocka_unit_test(test_hello),
        cmocka_unit_test(test_entries),         cmocka_unit_test(test_rows)};
    int failed = cmocka_run_group_tests(tests, NULL, NULL);
    wire_writer_deinit(&out);
    return failed;
}
