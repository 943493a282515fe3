/* SPDX-License-Identifier: Apache-2.0 */
#include "tests/support/socket_stream_cases.h"

#include <errno.h>
#include <string.h>

#include "base/assert.h"
#include "base/units.h"
#include "core/io/bulk.h"
#include "tests/support/check.h"
#include "skein/fiber.h"
#include "skein/file.h"
#include "skein/net.h"
#include "skein/socket_stream.h"

#define STREAM_BYTES 200000u

static const struct skein_addr loopback = {.ip = {[10] = 0xff, [11] = 0xff, [12] = 127, [15] = 1}};

struct pair {
    int near, far;
};

static uint64_t
soon(void)
{
    return skein_deadline_in(5000 * MS_NS);
}

static struct pair
open_pair(struct check *check)
{
    struct skein_addr addr;
    int listener = skein_socket_listen(&loopback, 4);
    CHECK(check, listener >= 0 && skein_socket_local_addr(listener, &addr) == 0);
    struct pair pair = {.near = skein_socket_connect(&addr, soon())};
    pair.far = skein_socket_accept(listener, NULL, soon());
    CHECK(check, pair.near >= 0 && pair.far >= 0);
    CHECK(check, skein_close(listener) == 0);
    return pair;
}

static void
close_pair(struct check *check, const struct pair *pair)
{
    CHECK(check, skein_close(pair->near) == 0);
    CHECK(check, skein_close(pair->far) == 0);
}

static void
broken_handles(struct check *check)
{
    struct skein_socket_reader reader;
    struct skein_socket_writer writer;
    char in[8], out[8], data[16] = "";
    const void *bytes = NULL;
    const char *text = NULL;
    size_t taken = 1;
    skein_socket_reader_init(&reader, -1, in, sizeof(in));
    CHECK(check, skein_socket_reader_peek(&reader, 1, &bytes, soon()) == -EBADF);
    CHECK(check, skein_socket_reader_until(&reader, '\n', &text, soon()) == -EBADF);
    CHECK(check, skein_socket_reader_read(&reader, data, 16, soon()) == -EBADF);
    CHECK(check, skein_socket_reader_read_all(&reader, data, 16, &taken, soon()) == -EBADF);
    CHECK(check, taken == 0 && !bytes && !text && !skein_socket_reader_has(&reader));
    skein_socket_writer_init(&writer, -1, out, sizeof(out));
    CHECK(check, skein_socket_writer_flush(&writer, soon()) == 0);
    CHECK(check, skein_socket_writer_write(&writer, "12345678", 8, soon()) == 0);
    CHECK(check, skein_socket_writer_write(&writer, "9", 1, soon()) == -EBADF);
    CHECK(check, skein_socket_writer_write(&writer, "", 0, soon()) == -EBADF);
    CHECK(check, skein_socket_writer_printf(&writer, soon(), "x") == -EBADF);
    CHECK(check, skein_socket_writer_flush(&writer, soon()) == -EBADF);
}

static void
expect_line(struct check *check, struct skein_socket_reader *reader, const char *line)
{
    const char *text = "";
    ssize_t n = skein_socket_reader_until(reader, '\n', &text, soon());
    CHECK(check, n == (ssize_t)strlen(line) && memcmp(text, line, strlen(line)) == 0);
}

static void
lines(struct check *check)
{
    struct pair pair = open_pair(check);
    struct skein_socket_reader reader;
    const char *text;
    const void *rest = "";
    char in[8];
    skein_socket_reader_init(&reader, pair.far, in, sizeof(in));
    CHECK(check, skein_socket_send(pair.near, "ab\n\n1234567\nc", 13, soon()) == 0);
    expect_line(check, &reader, "ab\n");
    expect_line(check, &reader, "\n");
    expect_line(check, &reader, "1234567\n"); /* as long as the buffer */
    CHECK(check, skein_socket_reader_until(&reader, '\n', &text, skein_deadline_in(5 * MS_NS)) ==
                     -SKEIN_ETIMEDOUT);
    CHECK(check, skein_socket_send(pair.near, "d\n12345678\n", 11, soon()) == 0);
    expect_line(check, &reader, "cd\n");
    CHECK(check, skein_socket_reader_until(&reader, '\n', &text, soon()) == -SKEIN_ETOOBIG);
    CHECK(check, skein_socket_reader_peek(&reader, 8, &rest, soon()) == 8);
    CHECK(check, memcmp(rest, "12345678", 8) == 0);
    skein_socket_reader_skip(&reader, 8);
    expect_line(check, &reader, "\n");
    CHECK(check, skein_socket_send(pair.near, "end", 3, soon()) == 0);
    CHECK(check, skein_socket_shutdown(pair.near) == 0);
    CHECK(check, skein_socket_reader_until(&reader, '\n', &text, soon()) == -ENODATA);
    CHECK(check, skein_socket_reader_peek(&reader, 8, &rest, soon()) == 3);
    CHECK(check, memcmp(rest, "end", 3) == 0);
    skein_socket_reader_skip(&reader, 3);
    CHECK(check, skein_socket_reader_until(&reader, '\n', &text, soon()) == 0);
    close_pair(check, &pair);
}

static void
records(struct check *check)
{
    struct pair pair = open_pair(check);
    struct skein_socket_reader reader;
    char in[8], data[32];
    const void *head = "";
    size_t taken;
    skein_socket_reader_init(&reader, pair.far, in, sizeof(in));
    CHECK(check, skein_socket_send(pair.near, "1234567890abcdefghij", 20, soon()) == 0);
    CHECK(check, skein_socket_reader_read(&reader, data, 6, soon()) == 6);
    CHECK(check, skein_socket_reader_has(&reader));
    /* Two bytes are left at the buffer's end: the rest of the record follows at its beginning. */
    CHECK(check, skein_socket_reader_peek(&reader, 4, &head, soon()) >= 4);
    CHECK(check, memcmp(head, "7890", 4) == 0);
    CHECK(check, skein_socket_reader_read_all(&reader, data, 14, NULL, soon()) == 0);
    CHECK(check, memcmp(data, "7890abcdefghij", 14) == 0);
    CHECK(check, skein_socket_send(pair.near, "short", 5, soon()) == 0);
    CHECK(check, skein_socket_reader_read_all(&reader, data, 32, &taken,
                                              skein_deadline_in(20 * MS_NS)) == -SKEIN_ETIMEDOUT);
    CHECK(check, taken == 5 && memcmp(data, "short", 5) == 0);
    CHECK(check, skein_socket_shutdown(pair.near) == 0);
    CHECK(check, skein_socket_reader_read_all(&reader, data, 32, &taken, soon()) == -ENODATA);
    CHECK(check, taken == 0);
    CHECK(check, skein_socket_reader_read(&reader, data, 32, soon()) == 0);
    CHECK(check, skein_socket_reader_read(&reader, data, 1, soon()) == 0);
    close_pair(check, &pair);
}

static void
text_is_gathered(struct check *check)
{
    struct pair pair = open_pair(check);
    struct skein_socket_writer writer;
    struct skein_socket_reader reader;
    char out[8], in[8], data[32];
    skein_socket_writer_init(&writer, pair.near, out, sizeof(out));
    skein_socket_reader_init(&reader, pair.far, in, sizeof(in));
    CHECK(check, skein_socket_writer_printf(&writer, soon(), "%d", 12345678) == -SKEIN_ETOOBIG);
    CHECK(check, skein_socket_writer_printf(&writer, soon(), "%d", 1234567) == 0);
    CHECK(check, skein_socket_reader_read(&reader, data, 1, skein_deadline_in(5 * MS_NS)) ==
                     -SKEIN_ETIMEDOUT);
    CHECK(check, skein_socket_writer_printf(&writer, soon(), "%s", "ab") == 0);
    CHECK(check, skein_socket_reader_read_all(&reader, data, 7, NULL, soon()) == 0);
    CHECK(check, !skein_socket_reader_has(&reader));
    /* What does not fit leaves with what was there. */
    CHECK(check, skein_socket_writer_write(&writer, "0123456789", 10, soon()) == 0);
    CHECK(check, skein_socket_reader_read_all(&reader, data, 12, NULL, soon()) == 0);
    CHECK(check, memcmp(data, "ab0123456789", 12) == 0);
    close_pair(check, &pair);
}

/* ---- the same bytes, whatever the pieces ---- */

struct transfer {
    struct check *check;
    int handle;
};

static char
byte_at(size_t position)
{
    return (char)(position * 31 + (position >> 8));
}

static void
write_in_pieces(void *arg)
{
    const struct transfer *transfer = arg;
    struct skein_socket_writer writer;
    char out[512], piece[1500];
    int rc = 0;
    skein_socket_writer_init(&writer, transfer->handle, out, sizeof(out));
    for (size_t at = 0, count; at < STREAM_BYTES && rc == 0; at += count) {
        count = skein_random() % sizeof(piece);
        count = count < STREAM_BYTES - at ? count : STREAM_BYTES - at;
        for (size_t i = 0; i < count; i++)
            piece[i] = byte_at(at + i);
        rc = skein_socket_writer_write(&writer, piece, count, soon());
    }
    CHECK(transfer->check, rc == 0 && skein_socket_writer_flush(&writer, soon()) == 0);
    CHECK(transfer->check, skein_socket_shutdown(transfer->handle) == 0);
}

/* The next bytes, in one of the ways there are; 0: the end. */
static ssize_t
read_piece(struct skein_socket_reader *reader, char *data, size_t count)
{
    const void *there;
    const char *line;
    size_t taken;
    ssize_t n;
    switch (skein_random() % 4) {
    case 0:
        n = skein_socket_reader_peek(reader, 1 + skein_random() % reader->bytes_max, &there,
                                     soon());
        if (n > 0)
            memcpy(data, there, (size_t)n);
        if (n > 0)
            skein_socket_reader_skip(reader, (size_t)n);
        return n;
    case 1:
        n = skein_socket_reader_until(reader, 'x', &line, soon());
        if (n > 0)
            memcpy(data, line, (size_t)n);
        return n == -ENODATA || n == -SKEIN_ETOOBIG
                   ? skein_socket_reader_read(reader, data, count, soon())
                   : n;
    case 2:
        n = skein_socket_reader_read_all(reader, data, 1 + skein_random() % count, &taken, soon());
        return n == 0 || n == -ENODATA ? (ssize_t)taken : n;
    default:
        return skein_socket_reader_read(reader, data, 1 + skein_random() % count, soon());
    }
}

static void
any_pieces(struct check *check)
{
    struct pair pair = open_pair(check);
    struct transfer transfer = {check, pair.near};
    struct skein_scope scope;
    struct skein_socket_reader reader;
    char in[700], data[2000];
    bool same = true;
    size_t at = 0;
    ssize_t n;
    skein_scope_init(&scope);
    CHECK(check, skein_spawn(&scope, "writer", write_in_pieces, &transfer, SKEIN_STACK_SMALL) == 0);
    skein_socket_reader_init(&reader, pair.far, in, sizeof(in));
    while ((n = read_piece(&reader, data, sizeof(data))) > 0)
        for (ssize_t i = 0; i < n; i++)
            same = same && data[i] == byte_at(at++);
    CHECK(check, n == 0 && same && at == STREAM_BYTES);
    skein_scope_join(&scope);
    close_pair(check, &pair);
}

struct owed {
    int handle;
    ssize_t n;
    char data[1 << 20];
};

static void
receive_owed(void *arg)
{
    struct owed *owed = arg;
    do {
        owed->n = socket_recv_owed(owed->handle, owed->data, sizeof(owed->data), sizeof(owed->data),
                                   SKEIN_NEVER);
    } while (owed->n == -SKEIN_EAGAIN);
}

static void
send_late(void *handle)
{
    (void)skein_sleep(skein_deadline_in(MS_NS));
    skein_assert(skein_socket_send(*(int *)handle, "ab", 2, SKEIN_NEVER) == 0);
}

/* Neither a peer that sends less than it owes nor a cancelled wait may hide what arrives. */
static void
owed_bytes_come_slowly(struct check *check)
{
    static struct owed owed;
    struct pair pair = open_pair(check);
    struct skein_scope scope;
    owed.handle = pair.far;
    skein_scope_init(&scope);
    CHECK(check, skein_spawn(&scope, "sender", send_late, &pair.near, SKEIN_STACK_SMALL) == 0);
    receive_owed(&owed);
    CHECK(check, owed.n == 2);
    CHECK(check, skein_spawn(&scope, "reader", receive_owed, &owed, SKEIN_STACK_SMALL) == 0);
    (void)skein_sleep(skein_deadline_in(SOCKET_OWED_WAIT_NS / 4));
    skein_scope_cancel(&scope);
    skein_scope_join(&scope);
    CHECK(check, owed.n == -SKEIN_ECANCELED);
    skein_scope_init(&scope);
    CHECK(check, skein_spawn(&scope, "sender", send_late, &pair.near, SKEIN_STACK_SMALL) == 0);
    CHECK(check, skein_socket_recv(pair.far, owed.data, sizeof(owed.data), soon()) == 2);
    skein_scope_join(&scope);
    close_pair(check, &pair);
}

int
stream_cases(void *arg)
{
    broken_handles(arg);
    lines(arg);
    records(arg);
    text_is_gathered(arg);
    any_pieces(arg);
    owed_bytes_come_slowly(arg);
    return 0;
}
