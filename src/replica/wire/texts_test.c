/* SPDX-License-Identifier: Apache-2.0 */
/* Goal: a packed command is restored exactly or not at all, and a text travels only once. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <string.h>
#include <cmocka.h>

#include "replica/machine.h"
#include "replica/texts.h"

#define TEXT_BYTES ((size_t)1000)

/* A command is a byte, two texts and another byte. */
static uint8_t command[2 * TEXT_BYTES + 2];
static struct texts sender, receiver;
static struct wire_writer packed;

static void
visit_texts(struct bytes body, void (*visit)(void *arg, struct bytes text), void *arg)
{
    visit(arg, bytes_borrow(body.data, TEXT_BYTES));
    visit(arg, bytes_borrow(body.data + TEXT_BYTES, TEXT_BYTES));
}

static bool
pack(uint32_t first, uint32_t second, enum texts_form form)
{
    static const struct replica_machine_ops ops = {.visit_texts = visit_texts};
    command[0]++;
    wire_store(command + 1, first, 4);
    wire_store(command + 1 + TEXT_BYTES, second, 4);
    packed.count = 0;
    return texts_pack(&sender, &ops, bytes_borrow(command, sizeof command), 1, form, &packed);
}

static bool
unpacks(size_t count)
{
    struct bytes restored;
    if (!texts_unpack(&receiver, bytes_borrow(packed.data, count), &restored))
        return false;
    assert_int_equal(restored.count, sizeof command);
    assert_memory_equal(restored.data, command, sizeof command);
    bytes_unref(&restored);
    return true;
}

static void
expect_sent(uint32_t first, uint32_t second, enum texts_form form, size_t text_count, bool arrives)
{
    assert_true(pack(first, second, form));
    assert_int_equal(packed.count / TEXT_BYTES, text_count);
    assert_int_equal(unpacks(packed.count), arrives);
}

static void
malformed(void **state)
{
    assert_true(pack(1, 1, TEXTS_ONCE));
    for (size_t count = 0; count < packed.count; count++)
        assert_false(unpacks(count));
    static const uint32_t lengths[] = {0, sizeof command - 1, sizeof command + 1, UINT32_MAX};
    for (size_t i = 0; i < BASE_COUNT_OF(lengths); i++) {
        wire_store(packed.data, lengths[i], 4);
        assert_false(unpacks(packed.count));
    }
    assert_true(pack(1, 1, TEXTS_ONCE));
    packed.data[4] = 3;
    assert_false(unpacks(packed.count));
}

static void
forms(void **state)
{
    expect_sent(1, 1, TEXTS_BY_DIGEST, 1, true);
    expect_sent(1, 2, TEXTS_BY_DIGEST, 1, true);
    expect_sent(2, 1, TEXTS_BY_DIGEST, 0, true);
    texts_deinit(&receiver);
    expect_sent(1, 1, TEXTS_BY_DIGEST, 0, false);
    expect_sent(1, 1, TEXTS_ONCE, 1, true);
    expect_sent(1, 2, TEXTS_BY_DIGEST, 0, false);
    assert_false(pack(1, 2, TEXTS_UNPACKED));
}

static void
bounds(void **state)
{
    static const uint8_t long_text[1 << 20];
    expect_sent(0, 0, TEXTS_BY_DIGEST, 1, true);
    for (uint32_t i = 1; i < 2 * TEXTS_COUNT_MAX; i++)
        expect_sent(0, i, TEXTS_BY_DIGEST, 1, true);
    expect_sent(0, 1, TEXTS_BY_DIGEST, 1, true);
    for (uint8_t digest[SHA1_BYTES] = {0}; digest[0] < 8; digest[0]++)
        texts_keep(&receiver, digest, bytes_borrow(long_text, sizeof long_text));
    assert_true(receiver.bytes <= TEXTS_BYTES_MAX);
    expect_sent(0, 1, TEXTS_BY_DIGEST, 0, false);
}

static int
clear(void **state)
{
    texts_deinit(&sender);
    texts_deinit(&receiver);
    wire_writer_deinit(&packed);
    return 0;
}

int
main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test_teardown(malformed, clear),
                                       cmocka_unit_test_teardown(forms, clear),
                                       cmocka_unit_test_teardown(bounds, clear)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
