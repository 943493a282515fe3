/* SPDX-License-Identifier: Apache-2.0 */
/* Goal: an operation that the kernel cancels unasked is submitted again, but not for ever, and only
 * one that the caller cancelled is reported as cancelled. A durable write ends only after a sync,
 * unless RWF_DSYNC is known to hold. A large buffered read is cut short. */
#include <errno.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <sys/mman.h>
#include <unistd.h>

#include <cmocka.h>

#include "core/backend/uring/uring_internal.h"

static void
an_unasked_cancellation_is_retried(void **state)
{
    struct backend_op op = {.kind = BACKEND_OPEN};
    assert_false(uring_finish(&op, -ECANCELED));
    assert_true(uring_finish(&op, 7));
    assert_int_equal(op.result, 7);
}

static void
a_lasting_lack_of_threads_is_an_error(void **state)
{
    struct backend_op op = {.kind = BACKEND_OPEN};
    for (int attempt = 0; !uring_finish(&op, -ECANCELED); attempt++)
        assert_in_range(attempt, 0, 1000);
    assert_int_equal(op.result, -EAGAIN);
}

static void
a_requested_cancellation_is_reported(void **state)
{
    struct backend_op op = {.kind = BACKEND_OPEN};
    uring_op_of(&op)->cancel_asked = true;
    assert_true(uring_finish(&op, -ECANCELED));
    assert_int_equal(op.result, -SKEIN_ECANCELED);
}

static void
an_interrupted_close_is_not_repeated(void **state)
{
    struct backend_op op = {.kind = BACKEND_CLOSE};
    assert_true(uring_finish(&op, -EINTR));
    assert_int_equal(op.result, 0);
}

static _Alignas(4096) char block[4096];
static struct iovec whole_block = {block, sizeof(block)};

static struct backend_op
durable_write(int fd)
{
    return (struct backend_op){.kind = BACKEND_WRITE,
                               .handle = fd,
                               .flags = SKEIN_FILE_DSYNC,
                               .iov = &whole_block,
                               .iov_count = 1};
}

/* The kernel must be asked for @opcode, and answers @result. **Returns** whether @op has ended. */
static bool
step(struct backend_op *op, int opcode, int result)
{
    struct io_uring_sqe sqe = {0};
    assert_int_equal(uring_prepare(&sqe, op), 0);
    assert_int_equal(sqe.opcode, opcode);
    return uring_finish(op, result);
}

static void
an_unknown_file_system_gets_a_sync(void **state)
{
    int fd = memfd_create("log", 0);
    struct backend_op op = durable_write(fd);
    assert_false(step(&op, IORING_OP_WRITE, 512));
    assert_true(step(&op, IORING_OP_FSYNC, 0));
    assert_int_equal(op.result, 512);

    op = durable_write(fd);
    assert_false(step(&op, IORING_OP_WRITE, 4096));
    assert_true(step(&op, IORING_OP_FSYNC, -EINVAL));
    assert_int_equal(op.result, -EINVAL);
    close(fd);
}

static void
refused_flags_are_left_out(void **state)
{
    int fd = memfd_create("log", 0);
    struct backend_op op = durable_write(fd);
    assert_false(uring_finish(&op, -EOPNOTSUPP));      /* RWF_DSYNC */
    assert_false(step(&op, IORING_OP_WRITE, -EINVAL)); /* O_DIRECT */
    struct backend_op hopeless = op;
    assert_true(step(&hopeless, IORING_OP_WRITE, -EINVAL));
    assert_false(step(&op, IORING_OP_WRITE, 4096));
    assert_true(step(&op, IORING_OP_FSYNC, 0));
    assert_int_equal(op.result, 4096);
    close(fd);
}

static void
a_large_buffered_read_is_cut_short(void **state)
{
    size_t large_bytes = (size_t)1 << 30;
    struct iovec iov[] = {{block, 10}, {block, 0}, {block, large_bytes}};
    int fd = memfd_create("log", 0);
    for (int first = 0; first < 3; first++) {
        struct backend_op op = {
            .kind = BACKEND_READ, .handle = fd, .iov = iov + first, .iov_count = 3 - first};
        struct io_uring_sqe sqe = {0};
        assert_int_equal(uring_prepare(&sqe, &op), 0);
        assert_int_equal(sqe.opcode, first == 0 ? IORING_OP_READV : IORING_OP_READ);
        assert_in_range(sqe.len, 1, first == 0 ? 2 : large_bytes / 256);
    }
    close(fd);
}

int
main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(an_unasked_cancellation_is_retried),
        cmocka_unit_test(a_lasting_lack_of_threads_is_an_error),
        cmocka_unit_test(a_requested_cancellation_is_reported),
        cmocka_unit_test(an_interrupted_close_is_not_repeated),
        cmocka_unit_test(an_unknown_file_system_gets_a_sync),
        cmocka_unit_test(refused_flags_are_left_out),
        cmocka_unit_test(a_large_buffered_read_is_cut_short),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
