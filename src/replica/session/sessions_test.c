/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Goal: a sequence is executed once and answered the same ever after, or refused with the
 * reason; sessions end by log time and never sooner; memory is bounded; a checkpoint holds them as
 * they were when it began, and damaged bytes are refused.
 */
#include <endian.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <string.h>
#include <cmocka.h>

#include "base/mem.h"
#include "base/prng.h"
#include "replica/session/forecast.h"
#include "replica/session/sessions.h"
#include "replica/session/sessions_internal.h"
#include "skein/error.h"

#define TTL_MS 10000u

static int
send(struct sessions *sessions, uint64_t id, uint64_t sequence, const void *body, size_t count,
     uint64_t time_ms, struct bytes *out_kept)
{
    struct bytes command, data = sessions_encode(id, sequence, body, count);
    int rc = sessions_take(sessions, data, time_ms, &command, out_kept);
    if (rc == 1) {
        assert_int_equal(command.count, count);
        assert_memory_equal(command.data, body, count);
    }
    bytes_unref(&data);
    return rc;
}

static int
open_one(struct sessions *sessions, uint64_t id, uint64_t ttl_ms, uint64_t time_ms)
{
    uint8_t ttl[8];
    struct bytes kept;
    wire_store(ttl, ttl_ms, 8);
    return send(sessions, id, SESSIONS_OPEN, ttl, 8, time_ms, &kept);
}

/* Execute @sequence, with @count times 'r' as its reply. */
static int
write_one(struct sessions *sessions, uint64_t id, uint64_t sequence, size_t count, uint64_t time_ms)
{
    struct bytes kept;
    int rc = send(sessions, id, sequence, "command", 7, time_ms, &kept);
    if (rc == 1) {
        char *reply = mem_alloc(count + 1);
        memset(reply, 'r', count + 1);
        sessions_keep(sessions, reply, count);
        mem_free(reply);
        return 1;
    }
    if (rc == 0)
        assert_int_equal(kept.count, count);
    bytes_unref(&kept);
    return rc;
}

static void
once(void **state)
{
    (void)state;
    struct sessions *s;
    assert_int_equal(sessions_open(&s), 0);
    assert_int_equal(write_one(s, 7, 1, 3, 100), -SKEIN_ESESSION);
    assert_int_equal(open_one(s, 7, TTL_MS, 100), 0);
    assert_int_equal(open_one(s, 7, TTL_MS, 100), 0);
    assert_int_equal(write_one(s, 7, 1, 3, 100), 1);
    assert_int_equal(write_one(s, 7, 1, 3, 100), 0);
    assert_int_equal(write_one(s, 8, 1, 3, 100), -SKEIN_ESESSION);
    assert_int_equal(open_one(s, 7, TTL_MS, 100), 0); /* a late copy does not begin it anew */
    assert_int_equal(write_one(s, 7, 1, 3, 100), 0);
    struct bytes kept;
    assert_int_equal(send(s, 7, SESSIONS_CLOSE, "", 0, 100, &kept), 0);
    assert_int_equal(send(s, 7, SESSIONS_CLOSE, "", 0, 100, &kept), 0);
    assert_int_equal(write_one(s, 7, 1, 3, 100), -SKEIN_ESESSION);
    struct sessions_stats stats;
    sessions_stats(s, &stats);
    assert_int_equal(stats.count, 0);
    assert_int_equal(stats.reply_bytes, 0);
    sessions_close(s);
}

/* From the moment that commands are compared, and by what is behind their head. */
static void
another_command(void **state)
{
    (void)state;
    struct sessions *s;
    struct bytes kept;
    assert_int_equal(sessions_open(&s), 0);
    assert_int_equal(open_one(s, 7, TTL_MS, 100), 0);
    assert_int_equal(send(s, 7, 1, "Aset", 4, 100, &kept), 1);
    sessions_keep(s, "old", 3);
    sessions_compare(s, 1);
    assert_int_equal(send(s, 7, 1, "Adel", 4, 100, &kept), 0); /* nobody knows any more */
    bytes_unref(&kept);
    assert_int_equal(send(s, 7, 2, "Aset", 4, 100, &kept), 1);
    sessions_keep(s, "new", 3);
    assert_int_equal(send(s, 7, 2, "Adel", 4, 100, &kept), -SKEIN_EINVALID);
    assert_int_equal(send(s, 7, 2, "Bset", 4, 100, &kept), 0);
    assert_memory_equal(kept.data, "new", 3);
    bytes_unref(&kept);
    assert_int_equal(send(s, 7, 3, "", 0, 100, &kept), 1); /* shorter than a head */
    sessions_keep(s, "", 0);
    assert_int_equal(send(s, 7, 3, "", 0, 100, &kept), 0);
    bytes_unref(&kept);
    sessions_close(s);
}

static void
nonsense(void **state)
{
    (void)state;
    struct sessions *s;
    struct bytes command, kept;
    assert_int_equal(sessions_open(&s), 0);
    assert_int_equal(sessions_take(s, bytes_borrow("short", 5), 1, &command, &kept),
                     -SKEIN_EINVALID);
    assert_int_equal(send(s, 0, 1, "x", 1, 1, &kept), -SKEIN_EINVALID);
    assert_int_equal(send(s, 7, SESSIONS_OPEN, "1234567", 7, 1, &kept), -SKEIN_EINVALID);
    assert_int_equal(open_one(s, 7, 0, 1), -SKEIN_EINVALID);
    assert_int_equal(open_one(s, 7, SESSIONS_TTL_MS_MIN - 1, 1), -SKEIN_EINVALID);
    assert_int_equal(open_one(s, 7, SESSIONS_TTL_MS_MAX + 1ull, 1), -SKEIN_EINVALID);
    assert_int_equal(open_one(s, 7, UINT64_MAX, 1), -SKEIN_EINVALID);
    assert_int_equal(open_one(s, 7, SESSIONS_TTL_MS_MAX, 1), 0);
    sessions_close(s);
}

/* In any order within the window; below it, nothing is executed any more. */
static void
window(void **state)
{
    (void)state;
    struct sessions *s;
    assert_int_equal(sessions_open(&s), 0);
    assert_int_equal(open_one(s, 7, TTL_MS, 1), 0);
    for (uint64_t q = 2 + SESSIONS_WINDOW; q > 2; q--)
        assert_int_equal(write_one(s, 7, q, q, 1), 1);
    for (uint64_t q = 3; q < 3 + SESSIONS_WINDOW; q++)
        assert_int_equal(write_one(s, 7, q, q, 1), 0);
    /* 2 is new, and the lowest of too many: executed, and not to be told from 1 any more. */
    assert_int_equal(write_one(s, 7, 2, 2, 1), 1);
    assert_int_equal(write_one(s, 7, 2, 2, 1), -SKEIN_EREPEATED);
    assert_int_equal(write_one(s, 7, 1, 1, 1), -SKEIN_EREPEATED);
    assert_int_equal(write_one(s, 7, 3, 3, 1), 0);
    assert_int_equal(write_one(s, 7, UINT64_MAX - 1, 5, 1), 1);
    assert_int_equal(write_one(s, 7, 3, 3, 1), -SKEIN_EREPEATED);
    assert_int_equal(write_one(s, 7, 4, 4, 1), 0);
    sessions_close(s);
}

/* A serial session keeps only its last reply, except in a log from before that edition. */
static void
serial_sessions(void **state)
{
    const uint64_t first = SESSIONS_SERIAL + 2;
    for (int knows = 0; knows < 2; knows++) {
        struct sessions *s;
        struct sessions_stats stats;
        assert_int_equal(sessions_open(&s), 0);
        s->knows_serial = knows;
        assert_int_equal(open_one(s, 7, TTL_MS, 1), 0);
        assert_int_equal(write_one(s, 7, first, 100, 1), 1);
        assert_int_equal(write_one(s, 7, first + 2, 10, 1), 1);
        assert_int_equal(write_one(s, 7, first + 2, 10, 1), 0);
        assert_int_equal(write_one(s, 7, first, 100, 1), knows ? -SKEIN_EREPEATED : 0);
        sessions_stats(s, &stats);
        assert_int_equal(stats.reply_bytes, knows ? 10 : 110);
        assert_int_equal(write_one(s, 7, first + 4 + SESSIONS_UNSTORED, 10, 1), 1);
        assert_int_equal(write_one(s, 7, first + 4 + SESSIONS_UNSTORED, 10, 1),
                         knows ? -SKEIN_EREPEATED : 0);
        sessions_close(s);
    }
}

static void
replies_are_bounded(void **state)
{
    (void)state;
    struct sessions *s;
    struct sessions_stats stats;
    assert_int_equal(sessions_open(&s), 0);
    assert_int_equal(open_one(s, 1, TTL_MS, 1), 0);
    assert_int_equal(write_one(s, 1, 1, SESSIONS_REPLY_BYTES_MAX, 1), 1);
    assert_int_equal(write_one(s, 1, 1, SESSIONS_REPLY_BYTES_MAX, 1), 0);
    assert_int_equal(write_one(s, 1, 2, SESSIONS_REPLY_BYTES_MAX + 1, 1), 1);
    assert_int_equal(write_one(s, 1, 2, 0, 1), -SKEIN_EREPEATED);
    assert_int_equal(write_one(s, 1, 1, SESSIONS_REPLY_BYTES_MAX, 1), 0);
    assert_int_equal(write_one(s, 1, 3, 1, 1), 1); /* pushes the first one out */
    assert_int_equal(write_one(s, 1, 1, 0, 1), -SKEIN_EREPEATED);
    uint64_t sessions = SESSIONS_REPLY_BYTES_ALL_MAX / SESSIONS_REPLY_BYTES_MAX;
    for (uint64_t id = 2; id < sessions + 2; id++) {
        assert_int_equal(open_one(s, id, TTL_MS, 1), 0);
        assert_int_equal(write_one(s, id, 1, SESSIONS_REPLY_BYTES_MAX, 1), 1);
    }
    sessions_stats(s, &stats);
    assert_true(stats.reply_bytes <= SESSIONS_REPLY_BYTES_ALL_MAX);
    assert_int_equal(write_one(s, sessions, 1, SESSIONS_REPLY_BYTES_MAX, 1), 0);
    assert_int_equal(write_one(s, sessions + 1, 1, 0, 1), -SKEIN_EREPEATED);
    sessions_close(s);
}

static void
expiry(void **state)
{
    (void)state;
    struct sessions *s;
    struct sessions_stats stats;
    const uint64_t most = TTL_MS + TTL_MS / 8;
    assert_int_equal(sessions_open(&s), 0);
    assert_int_equal(open_one(s, 7, TTL_MS, 1000), 0);
    assert_int_equal(open_one(s, 8, TTL_MS, 1000), 0);
    assert_int_equal(write_one(s, 7, 1, 2, 1000 + most - 1), 1);
    assert_int_equal(write_one(s, 8, 1, 2, 1000 + most), -SKEIN_ESESSION);
    /* The use of 7 moved its end. */
    assert_int_equal(write_one(s, 7, 1, 2, 1000 + most - 1 + TTL_MS), 0);
    sessions_stats(s, &stats);
    assert_int_equal(stats.count, 1);
    assert_int_equal(stats.expired, 1);
    assert_int_equal(write_one(s, 7, 1, 2, 1000 + 4 * most), -SKEIN_ESESSION);
    sessions_stats(s, &stats);
    assert_int_equal(stats.count, 0);
    assert_int_equal(stats.reply_bytes, 0);
    sessions_close(s);
}

/* Every member must remove the same sessions at the same entry: sixteen of those that are due. */
static void
expiry_in_steps(void **state)
{
    const uint64_t end_ms = 1 + TTL_MS + TTL_MS / 8;
    struct sessions *s;
    assert_int_equal(sessions_open(&s), 0);
    for (uint64_t id = 1; id <= 40; id++)
        assert_int_equal(open_one(s, id, TTL_MS, 1), 0);
    assert_int_equal(write_one(s, 99, 1, 2, end_ms - 1), -SKEIN_ESESSION);
    for (uint64_t left = 40; left > 0; left = left > 16 ? left - 16 : 0) {
        assert_int_equal(s->stats.count, left);
        assert_int_equal(write_one(s, 40, 1, 2, end_ms), -SKEIN_ESESSION);
    }
    assert_true(s->stats.count == 0 && s->stats.opened == 40 && s->stats.expired == 40);

    /* A use moves the end only when less than the ttl is left. */
    for (uint64_t late = 0; late < 2; late++) {
        uint64_t opened_ms = (late + 1) * 10 * TTL_MS;
        assert_int_equal(open_one(s, 7, TTL_MS, opened_ms), 0);
        assert_int_equal(write_one(s, 7, 1, 2, opened_ms + TTL_MS / 8 + late), 1);
        assert_int_equal(write_one(s, 7, 1, 2, opened_ms + TTL_MS / 8 + TTL_MS),
                         late ? 0 : -SKEIN_ESESSION);
    }
    sessions_close(s);
}

/* A write of which only the checksum is known is compared by it. */
static void
checked_writes(void **state)
{
    struct sessions *s;
    struct bytes kept = bytes_borrow("junk", 4);
    assert_int_equal(sessions_open(&s), 0);
    assert_int_equal(open_one(s, 7, TTL_MS, 1), 0);
    assert_int_equal(sessions_take_checked(s, 7, SESSIONS_CLOSE, 5, 1, &kept), -SKEIN_EINVALID);
    assert_int_equal(sessions_take_checked(s, 7, 1, 0, 1, &kept), 1);
    assert_int_equal(kept.count, 0);
    sessions_keep(s, "r", 1);
    assert_int_equal(sessions_take_checked(s, 7, 1, 5, 1, &kept), -SKEIN_EINVALID);
    assert_int_equal(sessions_take_checked(s, 7, 1, 0, 1, &kept), 0);
    assert_true(kept.count == 1 && s->stats.repeated == 1);
    bytes_unref(&kept);
    sessions_close(s);
}

/* Full of sessions in use: no other. As soon as one is idle it makes room. */
static void
full(void **state)
{
    (void)state;
    struct sessions *s;
    struct sessions_stats stats;
    const uint64_t ttl_ms = SESSIONS_TTL_MS_MAX, idle_ms = ttl_ms / 8 + SESSIONS_IDLE_MS;
    assert_int_equal(sessions_open(&s), 0);
    for (uint64_t id = 1; id <= SESSIONS_COUNT_MAX; id++)
        assert_int_equal(open_one(s, id, ttl_ms, 1 + (id > 1)), 0);
    assert_int_equal(open_one(s, SESSIONS_COUNT_MAX + 1, ttl_ms, 2), -SKEIN_EBUSY);
    assert_int_equal(open_one(s, 5, ttl_ms, 2), 0); /* it is there */
    assert_int_equal(open_one(s, SESSIONS_COUNT_MAX + 1, ttl_ms, idle_ms), -SKEIN_EBUSY);
    assert_int_equal(open_one(s, SESSIONS_COUNT_MAX + 1, ttl_ms, 1 + idle_ms), 0);
    assert_int_equal(write_one(s, 1, 1, 2, 1 + idle_ms), -SKEIN_ESESSION);
    assert_int_equal(write_one(s, 2, 1, 2, 1 + idle_ms), 1);
    sessions_stats(s, &stats);
    assert_int_equal(stats.count, SESSIONS_COUNT_MAX);
    sessions_close(s);
}

/* ---- streams ---- */

struct buffer {
    struct replica_sink sink;
    struct replica_source source;
    struct wire_writer out;
    size_t at;
};

static int
buffer_write(struct replica_sink *sink, const void *data, size_t count)
{
    wire_put_raw(&BASE_CONTAINER_OF(sink, struct buffer, sink)->out, data, count);
    return 0;
}

static int
buffer_read(struct replica_source *source, void *data, size_t count)
{
    struct buffer *buffer = BASE_CONTAINER_OF(source, struct buffer, source);
    if (buffer->out.count - buffer->at < count)
        return -SKEIN_EEOF;
    memcpy(data, buffer->out.data + buffer->at, count);
    buffer->at += count;
    return 0;
}

static struct sessions *changed_while_saving;

static int
machine_save(void *machine, struct replica_sink *sink)
{
    uint8_t byte = *(uint8_t *)machine;
    /* Commands go on when the first byte is written, and change the sessions. */
    if (changed_while_saving)
        assert_int_equal(write_one(changed_while_saving, 7, 99, 4, 2), 1);
    return byte ? sink->write(sink, &byte, 1) : 0;
}

static int
machine_load(void *machine, struct replica_source *source)
{
    int rc = source->read(source, machine, 1);
    return rc == -SKEIN_EEOF ? 0 : rc;
}

static const struct replica_machine_ops byte_ops = {.snapshot_save = machine_save,
                                                    .snapshot_load = machine_load};

static void
fill(struct sessions *s)
{
    for (uint64_t id = 5; id < 300; id++) {
        assert_int_equal(open_one(s, id, TTL_MS, id), 0);
        for (uint64_t q = 1; q < 6; q++)
            assert_int_equal(write_one(s, id, q, (size_t)(q * 7), id), 1);
    }
    assert_int_equal(write_one(s, 9, 9, SESSIONS_REPLY_BYTES_MAX + 1, 300), 1);
}

static void
saved_and_loaded(void **state)
{
    (void)state;
    struct buffer buffer = {.sink.write = buffer_write, .source.read = buffer_read};
    struct sessions *s, *t;
    struct sessions_stats before, after;
    uint8_t machine = 42, other = 0;
    assert_int_equal(sessions_open(&s), 0);
    assert_int_equal(sessions_open(&t), 0);
    fill(s);
    assert_int_equal(open_one(t, 4711, TTL_MS, 1), 0);
    sessions_stats(s, &before);
    uint32_t sum = sessions_checksum(s);
    changed_while_saving = s;
    assert_int_equal(sessions_save(s, &byte_ops, &machine, &buffer.sink), 0);
    changed_while_saving = NULL;
    assert_int_not_equal(sessions_checksum(s), sum);
    assert_int_equal(sessions_load(t, &byte_ops, &other, &buffer.source), 0);
    assert_int_equal(other, 42);
    assert_int_equal(buffer.at, buffer.out.count);
    assert_int_equal(sessions_checksum(t), sum);
    sessions_stats(t, &after);
    assert_int_equal(after.count, before.count);
    assert_int_equal(after.reply_bytes, before.reply_bytes);
    assert_int_equal(write_one(t, 4711, 1, 1, 300), -SKEIN_ESESSION);
    assert_int_equal(write_one(t, 9, 9, 1, 300), -SKEIN_EREPEATED);
    assert_int_equal(write_one(t, 200, 3, 21, 300), 0);
    assert_int_equal(write_one(t, 200, 6, 21, 300), 1);
    wire_writer_deinit(&buffer.out);
    sessions_close(s);
    sessions_close(t);
}

/* As many sessions and replies as there may be, and transactions that fill more than a row. */
static void
largest_state(void **state)
{
    static const uint8_t commands[300 << 10];
    struct buffer buffer = {.sink.write = buffer_write, .source.read = buffer_read};
    struct sessions *s;
    uint8_t machine = 0;
    assert_int_equal(sessions_open(&s), 0);
    for (uint64_t id = 1; id <= SESSIONS_COUNT_MAX; id++) {
        assert_int_equal(open_one(s, id, TTL_MS, 1), 0);
        assert_int_equal(write_one(s, id, 1, SESSIONS_REPLY_BYTES_ALL_MAX / SESSIONS_COUNT_MAX, 1),
                         1);
    }
    assert_int_equal(s->stats.reply_bytes, SESSIONS_REPLY_BYTES_ALL_MAX);
    uint32_t plain_sum = sessions_checksum(s);
    struct txn_record *record =
        txn_record_add(&s->locks, (struct txn_id){1, 1}, ++s->locks.last_record_number);
    txn_record_store(&s->locks, record, bytes_borrow(commands, sizeof commands));
    uint32_t sum = sessions_checksum(s);
    assert_int_equal(sessions_save(s, &byte_ops, &machine, &buffer.sink), 0);
    assert_true(sum != plain_sum && sessions_checksum(s) == sum);
    assert_int_equal(sessions_load(s, &byte_ops, &machine, &buffer.source), 0);
    assert_int_equal(sessions_checksum(s), sum);
    wire_writer_deinit(&buffer.out);
    sessions_close(s);
}

/* A machine that writes nothing has sessions all the same. */
static void
machine_without_bytes(void **state)
{
    (void)state;
    struct buffer buffer = {.sink.write = buffer_write, .source.read = buffer_read};
    struct sessions *s;
    uint8_t machine = 0;
    assert_int_equal(sessions_open(&s), 0);
    /* Without transactions there is no row for them, which older builds would refuse. */
    assert_int_equal(sessions_save(s, &byte_ops, &machine, &buffer.sink), 0);
    assert_int_equal(buffer.out.count, sizeof "SKEINSE1" - 1 + 12);
    buffer.out.count = 0;
    assert_int_equal(open_one(s, 5, TTL_MS, 1), 0);
    assert_int_equal(sessions_save(s, &byte_ops, &machine, &buffer.sink), 0);
    assert_int_equal(sessions_load(s, &byte_ops, &machine, &buffer.source), 0);
    assert_int_equal(write_one(s, 5, 1, 1, 1), 1);
    wire_writer_deinit(&buffer.out);
    sessions_close(s);
}

/* Any byte changed, any length: refused or another valid table, never a crash. */
static void
damaged_streams(void **state)
{
    (void)state;
    struct buffer good = {.sink.write = buffer_write};
    struct sessions *s, *t;
    uint8_t machine = 42, other = 0;
    assert_int_equal(sessions_open(&s), 0);
    assert_int_equal(sessions_open(&t), 0);
    for (uint64_t id = 5; id < 9; id++) {
        assert_int_equal(open_one(s, id, TTL_MS, 1), 0);
        assert_int_equal(write_one(s, id, 1, 3, 1), 1);
    }
    assert_int_equal(sessions_save(s, &byte_ops, &machine, &good.sink), 0);
    uint32_t sum = sessions_checksum(s);
    for (size_t at = 0; at + 1 < good.out.count; at++) {
        struct buffer bad = {.source.read = buffer_read};
        wire_put_raw(&bad.out, good.out.data, good.out.count);
        bad.out.data[at] ^= 0x41;
        int rc = sessions_load(t, &byte_ops, &other, &bad.source);
        assert_true(rc < 0 || sessions_checksum(t) != sum);
        bad.at = 0;
        bad.out.data[at] ^= 0x41;
        bad.out.count = at;
        assert_true(sessions_load(t, &byte_ops, &other, &bad.source) < 0);
        wire_writer_deinit(&bad.out);
    }
    struct buffer old = {.source.read = buffer_read};
    wire_put_raw(&old.out, "a machine's own bytes", 20);
    assert_int_equal(sessions_load(t, &byte_ops, &other, &old.source), -SKEIN_EFORMAT);
    wire_writer_deinit(&old.out);
    wire_writer_deinit(&good.out);
    sessions_close(s);
    sessions_close(t);
}

/* A session that the index of expiries lacks would never end. */
static void
session_without_expiry(void **state)
{
    struct buffer buffer = {.sink.write = buffer_write, .source.read = buffer_read};
    struct sessions *s;
    uint8_t machine = 0, key[17] = {'x', [16] = 5};
    const uint64_t expiry_ms = htobe64(1 + TTL_MS + TTL_MS / 8);
    memcpy(key + 1, &expiry_ms, sizeof expiry_ms);
    assert_int_equal(sessions_open(&s), 0);
    assert_int_equal(open_one(s, 5, TTL_MS, 1), 0);
    assert_true(s->table->ops->remove(s->table, key, sizeof key) >= 0);
    assert_int_equal(sessions_save(s, &byte_ops, &machine, &buffer.sink), 0);
    assert_int_equal(sessions_load(s, &byte_ops, &machine, &buffer.source), -SKEIN_ECORRUPT);
    wire_writer_deinit(&buffer.out);
    sessions_close(s);
}

/* A record is replicated, so its bytes must not depend on what its memory held before. */
static void
unused_places_are_ignored(void **state)
{
    static struct sessions_record record = {.count = 1, .kept = {{.sequence = 1}}};
    struct wire_writer clean = {0}, stale = {0};
    sessions_record_encode(&clean, &record);
    record.kept[1].print = 7;
    sessions_record_encode(&stale, &record);
    assert_int_equal(stale.count, clean.count);
    wire_writer_deinit(&clean);
    wire_writer_deinit(&stale);
}

static struct bytes
renewal_of(uint64_t first, uint64_t second)
{
    uint8_t ids[16];
    wire_store(ids, first, 8);
    wire_store(ids + 8, second, 8);
    struct bytes body = sessions_encode_renewal(bytes_borrow(ids, sizeof ids));
    struct bytes data = sessions_encode(first, SESSIONS_OPEN, body.data, body.count);
    bytes_unref(&body);
    return data;
}

static void
renewal(void **state)
{
    (void)state;
    struct sessions *s;
    struct bytes data = renewal_of(8, 7), command, reply;
    assert_int_equal(sessions_open(&s), 0);
    assert_int_equal(open_one(s, 7, TTL_MS, 0), 0);
    assert_int_equal(write_one(s, 7, 1, 3, 0), 1);
    /* Before its edition, a renewal changes nothing. */
    assert_int_equal(sessions_take(s, data, 1, &command, &reply), -SKEIN_EINVALID);
    reply = sessions_renew(s, data, TTL_MS);
    assert_int_equal(reply.count, 8);
    assert_int_equal(wire_load(reply.data, 4), 0);
    assert_int_equal(wire_load(reply.data + 4, 4), TTL_MS);
    bytes_unref(&reply);
    assert_int_equal(write_one(s, 8, 1, 3, TTL_MS), -SKEIN_ESESSION);
    assert_int_equal(write_one(s, 7, 1, 3, 2 * TTL_MS), 0);
    /* A session that has been dropped has forgotten its writes, and so stays closed. */
    assert_int_equal(write_one(s, 7, 1, 3, 4 * TTL_MS), -SKEIN_ESESSION);
    reply = sessions_renew(s, data, 4 * TTL_MS);
    assert_int_equal(write_one(s, 7, 1, 3, 4 * TTL_MS), -SKEIN_ESESSION);
    bytes_unref(&reply);
    bytes_unref(&data);
    sessions_close(s);
}

static struct bytes
draw_command(struct prng *random, uint64_t next_sequences[4])
{
    uint64_t id = 1 + prng_below(random, 3), kind = prng_below(random, 40);
    uint8_t ttl[8];
    wire_store(ttl, TTL_MS, 8);
    if (kind < 3)
        return sessions_encode(id, SESSIONS_OPEN, ttl, 8);
    if (kind == 3)
        return sessions_encode(id, SESSIONS_CLOSE, NULL, 0);
    if (kind == 4)
        return renewal_of(id, 1);
    uint64_t back = kind < 25 ? 0 : prng_below(random, kind < 35 ? 4 : 2 * SESSIONS_WINDOW);
    next_sequences[id] += 1 + prng_below(random, 2);
    return sessions_encode(id, 100 + next_sequences[id] - back, "command", 7);
}

/* Whatever a leader predicts for the commands of an entry comes true when it is applied. */
static void
forecasts_come_true(void **state)
{
    (void)state;
    static const char reply[SESSIONS_REPLY_BYTES_MAX * 2 / 3];
    struct sessions *s;
    struct prng random;
    uint64_t time_ms = 0, next_sequences[4] = {0}, counts[SESSIONS_UNSURE + 1] = {0};
    prng_init(&random, 1);
    assert_int_equal(sessions_open(&s), 0);
    for (uint32_t entry = 0; entry < 3000; entry++) {
        struct sessions_forecast forecast = {0};
        struct bytes commands[12], command, kept;
        enum sessions_fate fates[BASE_COUNT_OF(commands)];
        size_t count = 0;
        time_ms += prng_below(&random, 10) ? 100 : prng_below(&random, 2 * TTL_MS);
        do {
            commands[count] = draw_command(&random, next_sequences);
            fates[count] = sessions_forecast_next(&forecast, s, commands[count], time_ms);
        } while (fates[count++] != SESSIONS_UNSURE && count < BASE_COUNT_OF(commands));
        for (size_t i = 0; i < count; i++) {
            int rc = 0;
            if (sessions_is_renewal(commands[i]))
                kept = sessions_renew(s, commands[i], time_ms);
            else
                rc = sessions_take(s, commands[i], time_ms, &command, &kept);
            if (rc == 1)
                sessions_keep(s, reply, prng_below(&random, 4) ? 3 : sizeof reply);
            assert_int_not_equal(fates[i], rc == 1 ? SESSIONS_SKIPS : SESSIONS_EXECUTES);
            counts[fates[i]]++;
            bytes_unref(&kept);
            bytes_unref(&commands[i]);
        }
        sessions_forecast_deinit(&forecast);
    }
    assert_true(counts[SESSIONS_EXECUTES] > counts[SESSIONS_UNSURE]);
    assert_true(counts[SESSIONS_SKIPS] > 1000);
    sessions_close(s);
}

static int
borrow(struct sessions *sessions, uint64_t id, uint32_t count_max, uint64_t time_ms)
{
    uint8_t body[SESSIONS_BORROWING_BYTES];
    struct bytes kept;
    sessions_encode_borrowing(TTL_MS, count_max, body);
    return send(sessions, id, SESSIONS_OPEN, body, sizeof body, time_ms, &kept);
}

static struct sessions_stats
stats_of(const struct sessions *sessions)
{
    struct sessions_stats stats;
    sessions_stats(sessions, &stats);
    return stats;
}

/* Neither kind takes the other's places or its room for replies, also after a checkpoint. */
static void
borrowed_sessions(void **state)
{
    const uint64_t first = 100000, count = SESSIONS_COUNT_MAX + 1, later_ms = 10 * SESSIONS_IDLE_MS;
    struct wire_writer saved = {0};
    struct sessions *s;
    assert_int_equal(sessions_open(&s), 0);
    assert_int_equal(borrow(s, first, UINT32_MAX, 1), -SKEIN_EINVALID);
    s->knows_serial = s->knows_borrowed = true;
    for (uint64_t id = 1; id <= SESSIONS_COUNT_MAX; id++)
        assert_int_equal(open_one(s, id, SESSIONS_TTL_MS_MAX, 1), 0);
    for (uint64_t id = first; id < first + count; id++) {
        assert_int_equal(borrow(s, id, UINT32_MAX, later_ms), 0);
        assert_int_equal(write_one(s, id, SESSIONS_SERIAL + 2, 4096, later_ms), 1);
    }
    assert_int_equal(borrow(s, first + count, (uint32_t)count, later_ms), -SKEIN_EBUSY);
    assert_int_equal(stats_of(s).borrowed_reply_bytes, SESSIONS_REPLY_BYTES_ALL_MAX);
    assert_int_equal(write_one(s, 1, 1, 100, later_ms), 1);
    assert_int_equal(sessions_save_alone(s, &saved), 0);
    assert_int_equal(sessions_load_alone(s, bytes_borrow(saved.data, saved.count)), 0);
    assert_int_equal(write_one(s, 1, 1, 100, later_ms), 0);
    assert_int_equal(stats_of(s).count, SESSIONS_COUNT_MAX + count);

    uint64_t sweep_ms = sessions_sweep_ms(s);
    assert_in_range(sweep_ms, later_ms + TTL_MS, later_ms + 2 * TTL_MS);
    sessions_sweep(s, sweep_ms - 1);
    assert_int_equal(stats_of(s).borrowed_count, count);
    while (sessions_sweep_ms(s) != UINT64_MAX)
        sessions_sweep(s, sweep_ms);
    assert_int_equal(stats_of(s).count, SESSIONS_COUNT_MAX);
    assert_int_equal(stats_of(s).reply_bytes, 100);
    wire_writer_deinit(&saved);
    sessions_close(s);
}

/* What the pops of an earlier edition have left behind stops counting against applications. */
static void
serial_sessions_are_adopted(void **state)
{
    struct sessions *s;
    assert_int_equal(sessions_open(&s), 0);
    s->knows_serial = true;
    for (uint64_t id = 1; id <= SESSIONS_COUNT_MAX; id++) {
        assert_int_equal(open_one(s, id, TTL_MS, 1), 0);
        assert_int_equal(write_one(s, id, id == 1 ? 1 : SESSIONS_SERIAL + 2, 5, 1), 1);
    }
    assert_int_equal(open_one(s, 100000, TTL_MS, 1), -SKEIN_EBUSY);
    sessions_adopt_serial(s);
    assert_int_equal(stats_of(s).borrowed_count, SESSIONS_COUNT_MAX - 1);
    assert_int_equal(open_one(s, 100000, TTL_MS, 1), 0);
    assert_int_equal(write_one(s, 2, SESSIONS_SERIAL + 2, 5, 1), 0);
    sessions_close(s);
}

/* The stored samples of log edition 10: the opening of a borrowed session, and its record. */
static void
borrowed_samples(void **state)
{
    static const char opening[] = "b\x10\x27\0\0\0\0\0\0\2\0\0\0";
    static const char record[] =
        "\xf3\x2b\0\0\0\0\0\0\x10\x27\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\x40";
    struct sessions *s;
    struct bytes value;
    assert_int_equal(sessions_open(&s), 0);
    s->knows_borrowed = true;
    assert_int_equal(send(s, 7, SESSIONS_OPEN, opening, sizeof opening - 1, 1, &value), 0);
    assert_int_equal(sessions_look_up(s, 7, &value), 0);
    assert_true(s->record.is_borrowed && value.count == sizeof record - 1);
    assert_memory_equal(value.data, record, value.count);
    bytes_unref(&value);
    sessions_close(s);
}

int
main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(once),
        cmocka_unit_test(another_command),
        cmocka_unit_test(nonsense),
        cmocka_unit_test(window),
        cmocka_unit_test(serial_sessions),
        cmocka_unit_test(replies_are_bounded),
        cmocka_unit_test(expiry),
        cmocka_unit_test(expiry_in_steps),
        cmocka_unit_test(checked_writes),
        cmocka_unit_test(full),
        cmocka_unit_test(borrowed_sessions),
        cmocka_unit_test(serial_sessions_are_adopted),
        cmocka_unit_test(borrowed_samples),
        cmocka_unit_test(renewal),
        cmocka_unit_test(forecasts_come_true),
        cmocka_unit_test(largest_state),
        cmocka_unit_test(saved_and_loaded),
        cmocka_unit_test(machine_without_bytes),
        cmocka_unit_test(damaged_streams),
        cmocka_unit_test(session_without_expiry),
        cmocka_unit_test(unused_places_are_ignored),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
