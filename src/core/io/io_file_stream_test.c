/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Goal: a stream over a disk that answers late, in any order and in parts gives and writes each
 * byte once and in its place, keeps to its blocks, and tells the first failure. The disk is the
 * test's: seeds decide which op is answered next, and with how much.
 */
#include <errno.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <string.h>
#include <cmocka.h>

#include "core/backend/io_storage.h"
#include "tests/support/check.h"
#include "tests/support/clock_world.h"
#include "skein/file.h"
#include "skein/file_stream.h"

#define SEED_COUNT 50
#define DISK_BYTES 100000u
#define BLOCK_BYTES 4096u
#define BLOCK_COUNT 3u
#define ANSWER_NS 1000u

struct disk {
    struct clock_world world; /* first */
    struct check check;
    struct skein_list ops;
    unsigned op_count, op_count_max;
    uint64_t answer_ns; /* when the next one is answered */
    char data[DISK_BYTES];
    size_t size_bytes;
    uint64_t failing_offset; /* an op that begins there or behind it fails with -EIO */
    bool direct;             /* only whole blocks are taken */
};

static void
submit(struct skein_backend *backend, struct backend_op *op)
{
    struct disk *disk = (struct disk *)(void *)backend;
    list_push_back(&disk->ops, &op->link);
    if (disk->op_count == 0)
        disk->answer_ns = disk->world.now_ns + ANSWER_NS;
    if (++disk->op_count > disk->op_count_max)
        disk->op_count_max = disk->op_count;
}

static int64_t
transfer(struct disk *disk, struct backend_op *op)
{
    size_t count = op->iov[0].iov_len;
    CHECK(&disk->check, count > 0 && op->iov_count == 1);
    if (op->offset >= disk->failing_offset)
        return -EIO;
    if (disk->direct && !(op->flags & STORAGE_UNALIGNED) &&
        (op->offset % BLOCK_BYTES != 0 || count % BLOCK_BYTES != 0))
        return -EINVAL;
    if (!disk->direct)
        count = 1 + prng_below(&disk->world.random, count);
    if (op->kind == BACKEND_READ) {
        size_t there = op->offset < disk->size_bytes ? disk->size_bytes - op->offset : 0;
        count = count < there ? count : there;
        memcpy(op->iov[0].iov_base, disk->data + op->offset, count);
        return (int64_t)count;
    }
    skein_assert(op->offset + count <= DISK_BYTES);
    memcpy(disk->data + op->offset, op->iov[0].iov_base, count);
    if (op->offset + count > disk->size_bytes)
        disk->size_bytes = op->offset + count;
    return (int64_t)count;
}

/* One answer at a time, each after a while. */
static void
wait_for_disk(struct skein_backend *backend, uint64_t deadline_ns)
{
    struct disk *disk = (struct disk *)(void *)backend;
    if (disk->op_count == 0 || deadline_ns < disk->answer_ns) {
        clock_world_wait(backend, deadline_ns);
        return;
    }
    disk->world.now_ns = disk->answer_ns;
    disk->answer_ns += ANSWER_NS;
    struct skein_list *link = disk->ops.next;
    for (uint64_t skip = prng_below(&disk->world.random, disk->op_count); skip > 0; skip--)
        link = link->next;
    struct backend_op *op = LIST_ENTRY(link, struct backend_op, link);
    list_remove(link);
    disk->op_count--;
    /* A truncation could cut off what somebody else has written. */
    CHECK(&disk->check, op->kind == BACKEND_READ || op->kind == BACKEND_WRITE);
    op->result = transfer(disk, op);
    op->complete(op);
}

static char
byte_at(size_t position)
{
    return (char)(position * 7 + (position >> 10));
}

static void
run_seeds(int (*main_fn)(void *arg))
{
    struct backend_ops ops = clock_world_ops;
    static struct disk disk;
    ops.submit = submit;
    ops.wait = wait_for_disk;
    for (uint64_t seed = 1; seed <= SEED_COUNT; seed++) {
        memset(&disk, 0, sizeof(disk));
        clock_world_open(&disk.world);
        disk.world.base.ops = &ops;
        disk.failing_offset = UINT64_MAX;
        list_init(&disk.ops);
        prng_init(&disk.world.random, seed);
        int rc = clock_world_run(&disk.world, (struct skein_shard_options){0}, main_fn, &disk);
        clock_world_close(&disk.world);
        if (rc != 42 || disk.check.failed_count > 0)
            fprintf(stderr, "seed %d\n", (int)seed);
        assert_int_equal(rc, 42);
        assert_int_equal(disk.check.failed_count, 0);
        assert_int_equal(disk.op_count, 0);
    }
}

static const struct skein_file_stream_options usual = {.block_bytes = BLOCK_BYTES,
                                                       .block_count = BLOCK_COUNT};

/* ---- reading ---- */

/* Reads on until the end or a failure, through deadlines that are too short. */
static ssize_t
read_rest(struct disk *disk, struct skein_file_reader *reader, size_t *at)
{
    const void *data;
    ssize_t n;
    while ((n = skein_file_reader_peek(reader, &data, skein_deadline_in(300))) != 0) {
        if (n == -SKEIN_ETIMEDOUT)
            continue;
        if (n < 0)
            return n;
        size_t count = 1 + prng_below(&disk->world.random, (uint64_t)n);
        for (size_t i = 0; i < count; i++)
            CHECK(&disk->check, ((const char *)data)[i] == byte_at((*at)++));
        skein_file_reader_skip(reader, count);
    }
    return 0;
}

static int
reader_main(void *arg)
{
    struct disk *disk = arg;
    struct skein_file_stream_options options = usual;
    disk->size_bytes = prng_below(&disk->world.random, 10 * BLOCK_BYTES);
    for (size_t i = 0; i < disk->size_bytes; i++)
        disk->data[i] = byte_at(i);
    options.offset = prng_below(&disk->world.random, disk->size_bytes + 1);
    size_t at = options.offset;
    struct skein_file_reader *reader = skein_file_reader_open(1, &options);
    CHECK(&disk->check, read_rest(disk, reader, &at) == 0);
    CHECK(&disk->check, at == disk->size_bytes);
    CHECK(&disk->check, disk->op_count_max <= BLOCK_COUNT);
    skein_file_reader_close(reader);
    return 42;
}

static void
a_reader_gives_each_byte_in_order(void **state)
{
    run_seeds(reader_main);
}

static int
past_the_end_main(void *arg)
{
    struct disk *disk = arg;
    struct skein_file_stream_options options = usual;
    const void *data;
    options.offset = 100;
    struct skein_file_reader *reader = skein_file_reader_open(1, &options);
    CHECK(&disk->check, skein_file_reader_peek(reader, &data, 0) == -SKEIN_ETIMEDOUT);
    skein_file_reader_skip(reader, 0);
    CHECK(&disk->check, skein_file_reader_peek(reader, &data, SKEIN_NEVER) == 0);
    skein_file_reader_skip(reader, 0);
    skein_file_reader_close(reader);
    return 42;
}

static void
nothing_can_always_be_skipped(void **state)
{
    run_seeds(past_the_end_main);
}

static int
failing_reader_main(void *arg)
{
    struct disk *disk = arg;
    disk->size_bytes = 10 * BLOCK_BYTES;
    disk->failing_offset = 1 + prng_below(&disk->world.random, disk->size_bytes - 1);
    for (size_t i = 0; i < disk->size_bytes; i++)
        disk->data[i] = byte_at(i);
    size_t at = 0;
    struct skein_file_reader *reader = skein_file_reader_open(1, &usual);
    CHECK(&disk->check, read_rest(disk, reader, &at) == -EIO);
    CHECK(&disk->check, read_rest(disk, reader, &at) == -EIO);
    /* All before it was given; an answer may have reached further than it began. */
    CHECK(&disk->check, at >= disk->failing_offset / BLOCK_BYTES * BLOCK_BYTES);
    CHECK(&disk->check, at < disk->size_bytes);
    skein_file_reader_close(reader);
    return 42;
}

static void
what_lies_before_a_failure_is_given(void **state)
{
    run_seeds(failing_reader_main);
}

/* ---- writing ---- */

static int
write_pieces(struct disk *disk, struct skein_file_writer *writer, size_t count)
{
    char piece[2 * BLOCK_BYTES];
    int rc = 0;
    for (size_t at = 0, taken = 0; at < count && (rc == 0 || rc == -SKEIN_ETIMEDOUT); at += taken) {
        size_t n = 1 + prng_below(&disk->world.random, sizeof(piece));
        n = n < count - at ? n : count - at;
        for (size_t i = 0; i < n; i++)
            piece[i] = byte_at(at + i);
        rc = skein_file_writer_write(writer, piece, n, &taken, skein_deadline_in(700));
        if (rc == 0 && prng_below(&disk->world.random, 8) == 0)
            rc = skein_file_writer_flush(writer);
    }
    return rc == -SKEIN_ETIMEDOUT ? 0 : rc;
}

static int
writer_main(void *arg)
{
    struct disk *disk = arg;
    struct skein_file_stream_options options = usual;
    size_t count = prng_below(&disk->world.random, 10 * BLOCK_BYTES);
    disk->direct = prng_below(&disk->world.random, 2) == 1;
    options.flags = disk->direct ? SKEIN_FILE_DIRECT : 0;
    struct skein_file_writer *writer = skein_file_writer_open(1, &options);
    CHECK(&disk->check, write_pieces(disk, writer, count) == 0);
    CHECK(&disk->check, skein_file_writer_close(writer) == 0);
    CHECK(&disk->check, disk->size_bytes == count);
    CHECK(&disk->check, disk->op_count_max <= BLOCK_COUNT);
    bool same = true;
    for (size_t i = 0; i < count; i++)
        same = same && disk->data[i] == byte_at(i);
    CHECK(&disk->check, same);
    return 42;
}

static void
a_writer_puts_each_byte_in_its_place(void **state)
{
    run_seeds(writer_main);
}

/* In the middle of a file that goes on behind what is written. */
static int
overwriter_main(void *arg)
{
    struct disk *disk = arg;
    struct skein_file_stream_options options = usual;
    size_t count = prng_below(&disk->world.random, 5 * BLOCK_BYTES);
    size_t before = prng_below(&disk->world.random, 9 * BLOCK_BYTES);
    memset(disk->data, 'b', before);
    disk->size_bytes = before;
    disk->direct = prng_below(&disk->world.random, 4) > 0;
    options.flags = disk->direct ? SKEIN_FILE_DIRECT : 0;
    options.offset = BLOCK_BYTES;
    struct skein_file_writer *writer = skein_file_writer_open(1, &options);
    CHECK(&disk->check, write_pieces(disk, writer, count) == 0);
    CHECK(&disk->check, skein_file_writer_close(writer) == 0);
    size_t end = BLOCK_BYTES + count;
    CHECK(&disk->check, count == 0 || disk->size_bytes == (before > end ? before : end));
    bool same = true;
    for (size_t i = 0; i < disk->size_bytes; i++) {
        char old = i < before ? 'b' : 0;
        bool is_new = i >= BLOCK_BYTES && i < end;
        same = same && disk->data[i] == (is_new ? byte_at(i - BLOCK_BYTES) : old);
    }
    CHECK(&disk->check, same);
    return 42;
}

static void
a_writer_leaves_what_lies_behind(void **state)
{
    run_seeds(overwriter_main);
}

#define SECTION_COUNT 6
#define SECTION_BYTES (3 * BLOCK_BYTES)

struct sections {
    struct disk *disk;
    struct skein_file_writer *writers[SECTION_COUNT];
    size_t counts[SECTION_COUNT];
};

static int
write_section(void *arg, size_t index)
{
    struct sections *sections = arg;
    struct disk *disk = sections->disk;
    skein_sleep(skein_deadline_in(prng_below(&disk->world.random, 20 * ANSWER_NS)));
    int rc = write_pieces(disk, sections->writers[index], sections->counts[index]);
    if (rc == 0)
        rc = skein_file_writer_flush(sections->writers[index]);
    skein_sleep(skein_deadline_in(prng_below(&disk->world.random, 20 * ANSWER_NS)));
    int close_rc = skein_file_writer_close(sections->writers[index]);
    return rc < 0 ? rc : close_rc;
}

/* Direct writers fill the sections of one file in any order, and some have nothing to write. */
static int
sections_main(void *arg)
{
    struct disk *disk = arg;
    struct sections sections = {disk};
    struct skein_file_stream_options options = usual;
    size_t end = 0;
    disk->direct = true;
    options.flags = SKEIN_FILE_DIRECT;
    for (size_t i = 0; i < SECTION_COUNT; i++) {
        options.offset = i * SECTION_BYTES;
        sections.writers[i] = skein_file_writer_open(1, &options);
        if (prng_chance(&disk->world.random, 1, 3))
            continue;
        sections.counts[i] = 1 + prng_below(&disk->world.random, SECTION_BYTES);
        end = options.offset + sections.counts[i];
    }
    CHECK(&disk->check,
          skein_for_each(SECTION_COUNT, SECTION_COUNT, write_section, &sections) == 0);
    CHECK(&disk->check, disk->size_bytes == end);
    bool same = true;
    for (size_t i = 0; i < end; i++) {
        size_t at = i % SECTION_BYTES;
        same = same && disk->data[i] == (at < sections.counts[i / SECTION_BYTES] ? byte_at(at) : 0);
    }
    CHECK(&disk->check, same);
    return 42;
}

static void
closing_a_writer_leaves_later_sections(void **state)
{
    run_seeds(sections_main);
}

static int
failing_writer_main(void *arg)
{
    struct disk *disk = arg;
    size_t count = 10 * BLOCK_BYTES;
    disk->failing_offset = prng_below(&disk->world.random, count - BLOCK_BYTES);
    struct skein_file_writer *writer = skein_file_writer_open(1, &usual);
    int rc = write_pieces(disk, writer, count);
    CHECK(&disk->check, rc == 0 || rc == -EIO); /* 0: it was not told before the last piece */
    CHECK(&disk->check, skein_file_writer_flush(writer) == -EIO);
    size_t size_bytes = disk->size_bytes;
    CHECK(&disk->check, skein_file_writer_write(writer, "x", 1, NULL, SKEIN_NEVER) == -EIO);
    CHECK(&disk->check, skein_file_writer_close(writer) == -EIO);
    CHECK(&disk->check, disk->size_bytes == size_bytes);
    return 42;
}

static void
a_writer_stops_at_the_first_failure(void **state)
{
    run_seeds(failing_writer_main);
}

static void
writes_cancelled(void *arg)
{
    struct disk *disk = arg;
    char block[BLOCK_BYTES + 10] = {0};
    struct skein_file_writer *writer = skein_file_writer_open(1, &usual);
    for (unsigned i = 0; i < BLOCK_COUNT; i++)
        CHECK(&disk->check,
              skein_file_writer_write(writer, block, BLOCK_BYTES, NULL, SKEIN_NEVER) == 0);
    /* Every block is in flight. */
    CHECK(&disk->check, skein_file_writer_write(writer, block, sizeof(block), NULL, SKEIN_NEVER) ==
                            -SKEIN_ECANCELED);
    CHECK(&disk->check, skein_file_writer_close(writer) == 0);
    CHECK(&disk->check, disk->size_bytes == BLOCK_COUNT * BLOCK_BYTES);
}

static int
cancelled_main(void *arg)
{
    struct skein_scope scope;
    skein_scope_init(&scope);
    CHECK(&((struct disk *)arg)->check,
          skein_spawn(&scope, "writes", writes_cancelled, arg, SKEIN_STACK_SMALL) == 0);
    skein_scope_cancel(&scope);
    skein_scope_join(&scope);
    return 42;
}

static void
a_cancelled_writer_finishes_what_it_took(void **state)
{
    run_seeds(cancelled_main);
}

int
main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_reader_gives_each_byte_in_order),
        cmocka_unit_test(nothing_can_always_be_skipped),
        cmocka_unit_test(what_lies_before_a_failure_is_given),
        cmocka_unit_test(a_writer_puts_each_byte_in_its_place),
        cmocka_unit_test(a_writer_leaves_what_lies_behind),
        cmocka_unit_test(closing_a_writer_leaves_later_sections),
        cmocka_unit_test(a_writer_stops_at_the_first_failure),
        cmocka_unit_test(a_cancelled_writer_finishes_what_it_took),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
