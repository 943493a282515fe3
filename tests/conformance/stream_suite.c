/* SPDX-License-Identifier: Apache-2.0 */
#include "tests/conformance/stream_suite.h"

#include <errno.h>
#include <string.h>

#include "base/mem.h"
#include "base/units.h"

#define CHUNK_BYTES ((size_t)64 << 10)
#define BULK_BYTES (16 * CHUNK_BYTES)
/* More than any stream may buffer for a peer that does not read. */
#define FLOOD_BYTES ((size_t)256 << 20)

struct pair {
    struct check *check;
    const struct stream_subject *subject;
    struct skein_stream *ends[2];
    struct skein_scope scope;
};

static uint64_t
patient(void)
{
    return skein_deadline_in(30000 * MS_NS);
}

static void
spawn(struct pair *pair, struct skein_task *task, int (*fn)(void *arg), void *arg)
{
    int rc = skein_task_spawn(task, &pair->scope, "stream-case", fn, arg, SKEIN_STACK_LARGE);
    skein_assert(rc == 0);
}

static int
result_of(struct skein_task *task)
{
    int result;
    int rc = skein_task_join(task, SKEIN_NEVER, &result);
    return rc < 0 ? rc : result;
}

static bool
reads(struct skein_stream *stream, const char *text)
{
    char got[64];
    size_t count = strlen(text);
    return skein_stream_read_all(stream, got, count, patient()) == 0 && !memcmp(got, text, count);
}

static bool
writes(struct skein_stream *stream, const char *text)
{
    return skein_stream_write(stream, text, strlen(text), patient()) == 0;
}

static int
read_one(void *stream)
{
    char byte;
    return (int)skein_stream_read(stream, &byte, 1, patient());
}

static void
timeout_and_cancel_lose_nothing(struct pair *p)
{
    char byte;
    CHECK(p->check,
          skein_stream_read(p->ends[1], &byte, 1, skein_deadline_in(MS_NS)) == -SKEIN_ETIMEDOUT);
    struct skein_task task;
    spawn(p, &task, read_one, p->ends[1]);
    skein_yield();
    skein_task_cancel(&task);
    CHECK(p->check, result_of(&task) == -SKEIN_ECANCELED);
    CHECK(p->check, writes(p->ends[0], "after") && reads(p->ends[1], "after"));
}

static void
vectors_arrive_in_order(struct pair *p)
{
    char one[] = "one ", two[] = "two";
    struct iovec iov[] = {{one, 0}, {one, 4}, {NULL, 0}, {two, 3}};
    CHECK(p->check, skein_stream_writev(p->ends[0], iov, 0, patient()) == 0);
    CHECK(p->check, skein_stream_write(p->ends[0], "", 0, patient()) == 0);
    CHECK(p->check, skein_stream_writev(p->ends[0], iov, 4, patient()) == 0);
    CHECK(p->check, reads(p->ends[1], "o") && reads(p->ends[1], "ne two"));
}

static void
shutdown_ends_one_direction(struct pair *p)
{
    CHECK(p->check, writes(p->ends[0], "last"));
    CHECK(p->check, skein_stream_shutdown(p->ends[0], patient()) == 0);
    CHECK(p->check, reads(p->ends[1], "last"));
    CHECK(p->check, read_one(p->ends[1]) == 0 && read_one(p->ends[1]) == 0);
    CHECK(p->check, writes(p->ends[1], "reply") && reads(p->ends[0], "reply"));
    CHECK(p->check, !writes(p->ends[0], "more"));
}

static uint8_t
pattern(size_t at)
{
    return (uint8_t)(at * 31 + (at >> 11));
}

static int
write_bulk(void *stream)
{
    uint8_t *data = mem_alloc(BULK_BYTES);
    for (size_t i = 0; i < BULK_BYTES; i++)
        data[i] = pattern(i);
    int rc = skein_stream_write(stream, data, BULK_BYTES, patient());
    mem_free(data);
    return rc;
}

static int
read_bulk(void *stream)
{
    uint8_t *data = mem_alloc(BULK_BYTES);
    int rc = skein_stream_read_all(stream, data, BULK_BYTES, patient());
    for (size_t i = 0; i < BULK_BYTES && rc == 0; i++)
        rc = data[i] == pattern(i) ? 0 : -SKEIN_ECORRUPT;
    mem_free(data);
    return rc;
}

static void
both_directions_at_once(struct pair *p)
{
    struct skein_task tasks[4];
    for (size_t i = 0; i < 4; i++)
        spawn(p, &tasks[i], i < 2 ? write_bulk : read_bulk, p->ends[i % 2]);
    for (size_t i = 0; i < 4; i++)
        CHECK(p->check, result_of(&tasks[i]) == 0);
}

struct flood {
    struct skein_stream *stream;
    uint64_t wait_ns; /* for each write */
    size_t written_bytes;
};

static int
flood(void *arg)
{
    static const char zeros[CHUNK_BYTES];
    struct flood *f = arg;
    int rc = 0;
    for (; rc == 0 && f->written_bytes < FLOOD_BYTES; f->written_bytes += CHUNK_BYTES)
        rc = skein_stream_write(f->stream, zeros, CHUNK_BYTES, skein_deadline_in(f->wait_ns));
    return rc;
}

static void
a_slow_reader_blocks_the_writer(struct pair *p)
{
    CHECK(p->check, flood(&(struct flood){p->ends[0], 50 * MS_NS, 0}) == -SKEIN_ETIMEDOUT);
}

static void
cancel_ends_a_blocked_write(struct pair *p)
{
    struct flood f = {p->ends[0], 30000 * MS_NS, 0};
    struct skein_task task;
    spawn(p, &task, flood, &f);
    for (size_t seen = SIZE_MAX; seen != f.written_bytes;) {
        seen = f.written_bytes;
        skein_sleep(skein_deadline_in(20 * MS_NS));
    }
    /* Whatever it returns, a shutdown beside a blocked write must respect its deadline. */
    (void)!skein_stream_shutdown(p->ends[0], skein_deadline_in(20 * MS_NS));
    skein_task_cancel(&task);
    int rc = result_of(&task);
    CHECK(p->check, rc < 0 && rc != -SKEIN_ETIMEDOUT);
}

static void
close_reaches_the_peer(struct pair *p)
{
    struct skein_task task;
    spawn(p, &task, read_one, p->ends[1]);
    skein_yield();
    skein_stream_close(p->ends[0]);
    p->ends[0] = NULL;
    int rc = result_of(&task);
    CHECK(p->check, rc <= 0 && rc != -SKEIN_ETIMEDOUT);
    rc = flood(&(struct flood){p->ends[1], 30000 * MS_NS, 0});
    CHECK(p->check, rc < 0 && rc != -SKEIN_ETIMEDOUT);
}

static void
the_peer_is_known(struct pair *p)
{
    for (size_t i = 0; i < 2; i++) {
        struct skein_endpoint endpoint;
        struct skein_identity identity;
        int rc = skein_stream_peer(p->ends[i], &endpoint);
        CHECK(p->check, rc == (p->subject->has_addresses ? 0 : -EOPNOTSUPP));
        skein_stream_identity(p->ends[i], &identity);
        CHECK(p->check, identity.kind == p->subject->identity);
        CHECK(p->check, (identity.name[0] != 0) == (identity.kind != SKEIN_IDENTITY_NONE));
    }
}

static void
buffered_lines(struct pair *p)
{
    char in[16], out[16];
    const char *line;
    struct skein_stream_reader reader;
    struct skein_stream_writer writer;
    skein_stream_reader_init(&reader, p->ends[1], in, sizeof(in));
    skein_stream_writer_init(&writer, p->ends[0], out, sizeof(out));
    for (int i = 0; i < 4; i++)
        CHECK(p->check, skein_stream_writer_printf(&writer, patient(), "line %d\n", i) == 0);
    CHECK(p->check, skein_stream_writer_write(&writer, "rest", 4, patient()) == 0);
    CHECK(p->check, skein_stream_writer_flush(&writer, patient()) == 0);
    CHECK(p->check, skein_stream_shutdown(p->ends[0], patient()) == 0);
    for (int i = 0; i < 4; i++)
        CHECK(p->check, skein_stream_reader_until(&reader, '\n', &line, patient()) == 7 &&
                            line[5] == '0' + i);
    CHECK(p->check, skein_stream_reader_until(&reader, '\n', &line, patient()) == -ENODATA);
}

void
stream_suite_run(struct check *check, const struct stream_subject *subject)
{
    static void (*const cases[])(struct pair *) = {
        timeout_and_cancel_lose_nothing,
        vectors_arrive_in_order,
        shutdown_ends_one_direction,
        both_directions_at_once,
        a_slow_reader_blocks_the_writer,
        cancel_ends_a_blocked_write,
        close_reaches_the_peer,
        the_peer_is_known,
        buffered_lines,
    };
    for (size_t i = 0; i < BASE_COUNT_OF(cases); i++) {
        unsigned failed_before = check->failed_count;
        struct pair pair = {.check = check, .subject = subject};
        skein_scope_init(&pair.scope);
        if (CHECK(check, subject->open(subject->arg, pair.ends) == 0)) {
            cases[i](&pair);
            skein_scope_join(&pair.scope);
            skein_stream_close(pair.ends[0]);
            skein_stream_close(pair.ends[1]);
        }
        if (check->failed_count > failed_before)
            fprintf(stderr, "stream suite: case %zu failed on %s\n", i, subject->name);
    }
}
