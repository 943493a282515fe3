/* SPDX-License-Identifier: Apache-2.0 */
/* Goal: commands have the categories that Redis documents, and each role includes those below. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>

#include <cmocka.h>

#include "kv/command/category.h"
#include "kv/command/command.h"

static struct kv_arg
arg(const char *text)
{
    return (struct kv_arg){(const uint8_t *)text, strlen(text)};
}

static void
test_categories(void **state)
{
    static const struct {
        const char *name;
        uint32_t has, lacks;
    } cases[] = {{"get", KV_ACL_READ | KV_ACL_READ_ONLY | KV_ACL_READ_WRITE, KV_ACL_WRITE},
                 {"set", KV_ACL_WRITE | KV_ACL_READ_WRITE, KV_ACL_READ_ONLY},
                 {"flushall", KV_ACL_KEYSPACE | KV_ACL_DANGEROUS, KV_ACL_READ_WRITE},
                 {"sort", KV_ACL_LIST | KV_ACL_DANGEROUS, KV_ACL_KEYSPACE},
                 {"eval_ro", KV_ACL_SCRIPTING, KV_ACL_READ}};
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        uint32_t bits = kv_command_categories(kv_command_find(arg(cases[i].name)), NULL);
        assert_int_equal(bits & (cases[i].has | cases[i].lacks), cases[i].has);
    }
}

static void
test_implied_categories(void **state)
{
    const struct kv_command *command;
    for (size_t i = 0; (command = kv_command_at(i)); i++) {
        uint32_t bits = command->internal ? 0 : kv_command_categories(command, NULL);
        assert_true(!(bits & KV_ACL_ADMIN) || bits & KV_ACL_DANGEROUS);
        assert_true(!(bits & KV_ACL_OBSERVER) || bits & KV_ACL_MONITOR);
    }
}

/* A user who may only write a key must not learn its value. */
static void
test_set_reads_only_with_some_options(void **state)
{
    static const char *const options[] = {"nx", "get", "ifeq"};
    for (size_t i = 0; i < 3; i++) {
        const struct kv_arg argv[] = {arg("set"), arg("k"), arg("v"), arg(options[i])};
        unsigned use = kv_command_key_use(kv_command_find(argv[0]), argv, 4, 0);
        assert_int_equal((use & KV_KEY_ACCESS) != 0, i > 0);
    }
}

int
main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_categories),
        cmocka_unit_test(test_implied_categories),
        cmocka_unit_test(test_set_reads_only_with_some_options),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
