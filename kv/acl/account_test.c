/* SPDX-License-Identifier: Apache-2.0 */
/* Goal: stored users stay readable, damaged records and rules allow nothing, the limits of a user
 * hold, and a swap in the registry changes only the value that it expects. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <string.h>

#include <cmocka.h>

#include "kv/acl/account.h"
#include "kv/command/command.h"
#include "replica/registry.h"
#include "skein/error.h"
#include "table/table.h"

#define WORDS_MAX 16

/* As version 0.3.0 stores them: a record, its swap in the log, and a node's copy of the records. */
/* clang-format off */
#define RECORD \
    "\x01\x01\x01\x03" "app" "\x01" "0123456789abcdef0123456789abcdef" \
    "\x07\x02\0a*" "\x05\x02\0r*" "\x06\x02\0w*" "\x08\x02\0c*" "\x01\x01\0\x01" "\x02\x01\0\x11" \
    "\x03\x03\0set" "\x04\x04\0type" "\x09\0\0" "\x01\x01\0\xff"
#define RECORD_BYTES "\x58\0"
static const char swap[] = "\x03\x08\0user/app" RECORD_BYTES RECORD
                           "\0\0\0\0\0\0\0\0" "\0" "\0\0" "\0\0";
static const char copy[] = "\x09\0auser/app" "\x60\0" "\0\0\0\0\0\0\0\0" RECORD;
/* clang-format on */

static uint32_t
split(const char *line, struct kv_arg out_words[WORDS_MAX])
{
    uint32_t count = 0;
    while (*line)
        out_words[count++] = kv_subcommand_next(&line);
    return count;
}

static enum kv_refusal
judge(struct kv_arg rules, const char *line)
{
    struct kv_arg argv[WORDS_MAX] = {{0}};
    uint32_t argc = split(line, argv);
    struct kv_request request = kv_request_of(kv_command_find(argv[0]), argv, argc);
    return kv_rules_check(rules, &request).refusal;
}

static void
damage_allows_nothing(void **state)
{
    struct kv_account account;
    for (size_t count = 0; count < sizeof(RECORD) - 1; count++) {
        bool is_read = kv_account_decode(bytes_borrow(RECORD, count), &account);
        assert_true(is_read || !account.is_on);
        assert_int_not_equal(judge(account.rules, "get other"), KV_ALLOWED);
    }
    assert_false(kv_account_decode(bytes_borrow("\x02\x04\x03\x01u\0", 6), &account));
}

static void
rules_have_a_limit(void **state)
{
    static uint8_t pattern[REGISTRY_SWAP_BYTES_MAX] = "~";
    const struct kv_account account = {.name = {(const uint8_t *)"u", 1}};
    struct wire_writer record = {0};
    char why[512];
    memset(pattern + 1, 'a', sizeof(pattern) - 1);
    assert_false(
        kv_account_edit(&account, &(struct kv_arg){pattern, sizeof(pattern)}, 1, &record, why));
    assert_non_null(strstr(why, "8 KiB"));
    assert_true(kv_account_edit(&account, &(struct kv_arg){pattern, 8000}, 1, &record, why));
    wire_writer_deinit(&record);
}

/* A record has 6 bytes beside its rules here, and a pattern takes 2 more than its modifier. */
static void
limit_is_exact(void **state)
{
    static uint8_t pattern[REGISTRY_SWAP_BYTES_MAX];
    const struct kv_account account = {.name = {(const uint8_t *)"u", 1}};
    char why[512];
    memset(pattern, '~', sizeof(pattern));
    for (size_t excess = 0; excess < 2; excess++) {
        struct wire_writer record = {0};
        const struct kv_arg modifier = {pattern, sizeof(pattern) - 8 + excess};
        assert_int_equal(kv_account_edit(&account, &modifier, 1, &record, why), !excess);
        wire_writer_deinit(&record);
    }
}

/* A newer release may store categories and kinds of rules that this one lacks. */
static void
unknown_rules_allow_nothing(void **state)
{
    static const uint8_t rules[] = {KV_RULE_ALLOW_CATEGORY, 1, 0, KV_CATEGORY_COUNT,
                                    KV_RULE_SELECTOR + 1,   1, 0, '*'};
    const struct kv_arg selector = {rules, sizeof(rules)};
    struct kv_request request = {kv_command_find((struct kv_arg){(const uint8_t *)"ping", 4}),
                                 UINT32_MAX, NULL, 1};
    struct wire_writer text = {0};
    assert_int_equal(kv_rules_check(selector, &request).refusal, KV_REFUSED_COMMAND);
    kv_selector_describe_commands(selector, &text);
    kv_selector_describe_keys(selector, &text);
    assert_null(memchr(text.data, '*', text.count));
    wire_writer_deinit(&text);

    /* A rule for a subcommand does not apply to the command without one. */
    static const char by_argument[] = "\x03\x06\0ping|x";
    assert_int_equal(
        kv_rules_check((struct kv_arg){(const uint8_t *)by_argument, 9}, &request).refusal,
        KV_REFUSED_COMMAND);
}

static void
fewer_keys_give_no_more_rights(void **state)
{
    static const struct {
        const char *rules;
        bool may_add;
    } rows[] = {{"~* +@all", true},
                {"+@member-manager", true},
                {"+skein|add", true},
                {"~a* +@all (+@member-manager)", true},
                {"~a* +@member-manager", false},
                {"~a* +@all resetkeys", false},
                {"&chat +@admin", false},
                {"%R~* +@all", false},
                {"~a* +@all (+@all)", false}};
    for (size_t i = 0; i < BASE_COUNT_OF(rows); i++) {
        struct kv_account account = {.name = {(const uint8_t *)"u", 1}};
        struct kv_arg words[WORDS_MAX];
        struct wire_writer record = {0};
        char why[512];
        assert_true(kv_account_edit(&account, words, split(rows[i].rules, words), &record, why));
        assert_true(kv_account_decode(bytes_borrow(record.data, record.count), &account));
        assert_int_equal(judge(account.rules, "skein add 9") == KV_ALLOWED, rows[i].may_add);
        assert_int_equal(kv_rules_role(account.rules) >= SKEIN_ROLE_MEMBER_MANAGER,
                         rows[i].may_add);
        wire_writer_deinit(&record);
    }
}

static void
stored_user_is_read(void **state)
{
    static const char line[] =
        "user app on #3031323334353637383961626364656630313233343536373839616263646566 ~a* %R~r* "
        "%W~w* resetchannels &c* -@all +@read -@dangerous +set -type (resetchannels +@all)";
    struct wire_writer text = {0};
    struct kv_account account;
    assert_true(kv_account_decode(bytes_borrow(RECORD, sizeof(RECORD) - 1), &account));
    kv_account_describe(&account, &text);
    wire_put_u8(&text, 0);
    assert_string_equal((const char *)text.data, line);
    assert_int_equal(judge(account.rules, "get r1"), KV_ALLOWED);
    assert_int_equal(judge(account.rules, "set w1 v"), KV_ALLOWED);
    assert_int_equal(judge(account.rules, "set w1 v ifeq old"), KV_REFUSED_KEY);
    assert_int_equal(judge(account.rules, "type a"), KV_REFUSED_KEY);
    assert_int_equal(judge(account.rules, "ping"), KV_ALLOWED);
    wire_writer_deinit(&text);
}

static void
swap_needs_the_expected_value(void **state)
{
    const struct registry_update removal = {.action = REGISTRY_SWAP,
                                            .name = bytes_borrow("user/app", 8),
                                            .expected = bytes_borrow(RECORD, sizeof(RECORD) - 1)};
    struct wire_writer records = {0}, encoded = {0};
    struct table *table;
    assert_int_equal(table_memtable_open(&table), 0);
    assert_int_equal(registry_apply(table, bytes_borrow(swap, sizeof(swap) - 1), 1), 0);
    assert_int_equal(registry_apply(table, bytes_borrow(swap, sizeof(swap) - 1), 2),
                     -SKEIN_ENOTFOUND);
    registry_export(table, &records);
    assert_int_equal(records.count, sizeof(copy) - 1);
    assert_memory_equal(records.data, copy, records.count);
    assert_true(registry_encode(&encoded, &removal));
    struct bytes update = bytes_borrow(encoded.data, encoded.count);
    assert_int_equal(registry_apply(table, update, 3), 0);
    assert_int_equal(registry_apply(table, update, 4), -SKEIN_ENOTFOUND);
    assert_int_equal(registry_positions(table).last, 2);
    assert_int_equal(registry_import(table, bytes_borrow(copy, sizeof(copy) - 2)), -SKEIN_ECORRUPT);
    assert_int_equal(registry_import(table, bytes_borrow(copy, sizeof(copy) - 1)), 0);
    assert_int_equal(registry_apply(table, update, 5), 0);
    table->ops->close(table);
    wire_writer_deinit(&records);
    wire_writer_deinit(&encoded);
}

/* What lies after a modifier, after the last modifier, or after the last digest does not count. */
static void
nothing_is_read_past_its_end(void **state)
{
    static const struct {
        const char *first, *second, *why;
        uint32_t count;
    } cases[] = {{"+@all", "+", "Unknown command", 2},
                 {"%RWR~a", "%RW", "Syntax error", 2},
                 {"(+get", "~a)", "Unmatched parenthesis", 1},
                 {"(+get)", "", "", 2}};
    struct kv_account account = {.name = {(const uint8_t *)"u", 1}, .is_on = true};
    struct wire_writer record = {0};
    char why[512];
    for (size_t i = 0; i < BASE_COUNT_OF(cases); i++) {
        const char *second = cases[i].second;
        const struct kv_arg words[] = {{(const uint8_t *)cases[i].first, strlen(cases[i].first)},
                                       {(const uint8_t *)(*second ? second : "("), strlen(second)}};
        bool is_valid = kv_account_edit(&account, words, cases[i].count, &record, why);
        assert_true(is_valid == !*cases[i].why && strstr(why, cases[i].why));
    }
    struct kv_arg words[WORDS_MAX];
    record.count = 0;
    if (kv_account_edit(&account, words, split(">a >b", words), &record, why)) {
        assert_true(kv_account_decode(bytes_borrow(record.data, record.count), &account));
        account.digests.count /= 2;
        assert_true(kv_account_accepts(&account, (struct kv_arg){(const uint8_t *)"a", 1}) !=
                    kv_account_accepts(&account, (struct kv_arg){(const uint8_t *)"b", 1}));
    }
    wire_writer_deinit(&record);
}

/* Of two selectors that refuse a key, a later one that gets less far does not decide the error. */
static void
refusal_names_a_key(void **state)
{
    struct kv_account account = {.name = {(const uint8_t *)"u", 1}};
    struct wire_writer record = {0};
    struct kv_arg words[WORDS_MAX];
    char why[512];
    assert_true(
        kv_account_edit(&account, words, split("+mget ~a (+mget ~b)", words), &record, why));
    assert_true(kv_account_decode(bytes_borrow(record.data, record.count), &account));
    uint32_t argc = split("mget a b", words);
    struct kv_request request = kv_request_of(kv_command_find(words[0]), words, argc);
    assert_ptr_equal(kv_rules_check(account.rules, &request).object.data, words[2].data);
    wire_writer_deinit(&record);
}

int
main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(damage_allows_nothing),
                                       cmocka_unit_test(rules_have_a_limit),
                                       cmocka_unit_test(limit_is_exact),
                                       cmocka_unit_test(unknown_rules_allow_nothing),
                                       cmocka_unit_test(fewer_keys_give_no_more_rights),
                                       cmocka_unit_test(nothing_is_read_past_its_end),
                                       cmocka_unit_test(refusal_names_a_key),
                                       cmocka_unit_test(stored_user_is_read),
                                       cmocka_unit_test(swap_needs_the_expected_value)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
