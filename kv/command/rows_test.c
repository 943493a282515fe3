/* SPDX-License-Identifier: Apache-2.0 */
/* Goal: a row of the command table cannot omit a field on which safety depends. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <string.h>

#include <cmocka.h>

#include "kv/command/command.h"

static bool
is_listed(const struct kv_command *command, const char *list)
{
    char word[64];
    snprintf(word, sizeof word, " %s ", command->name);
    return strstr(list, word) != NULL;
}

static bool
is_client_write(const struct kv_command *command)
{
    return command->kind == KV_WRITE && !command->internal;
}

/* A pop without `takes` gets no session, so a failover could lose its element. Every write whose
 * reply may hold data must therefore have the field, or a reason here. */
static void
test_a_write_that_returns_data_is_a_pop_or_has_a_reason(void **state)
{
    static const char *const reasons[] = {
        /* The reply is only a status, or numbers that describe the change. */
        " bitop copy flushall flushdb function geosearchstore hexpire hexpireat hpersist hpexpire "
        "hpexpireat hsetex linsert lrem msetnx pfmerge publish restore restore-asking sdiffstore "
        "sinterstore spublish sunionstore swapdb xackdel xdelex xgroup zdiffstore zinterstore "
        "zrangestore zunionstore ",
        /* What the reply holds stays stored. */
        " georadius georadiusbymember getex hgetex hincrbyfloat incrbyfloat increx sort xautoclaim "
        "xclaim ",
        /* The reply is a value that the command replaces, as in SET with GET. */
        " bitfield getset ",
    };
    const struct kv_command *command;
    for (size_t i = 0; (command = kv_command_at(i)); i++) {
        if (!is_client_write(command) || command->brief || command->script)
            continue;
        bool has_reason = false;
        for (size_t j = 0; j < sizeof reasons / sizeof *reasons; j++)
            has_reason |= is_listed(command, reasons[j]);
        if (has_reason == command->takes)
            fail_msg("%s needs either .takes or a reason in this test", command->name);
    }
}

/* Without `expires`, a key could vanish at once while log time is ahead (kv/command/expiry.h). */
static void
test_a_write_that_names_a_moment_says_where(void **state)
{
    const struct kv_command *command;
    for (size_t i = 0; (command = kv_command_at(i)); i++) {
        /* The moment in XCLAIM is that of a delivery. */
        if (!is_client_write(command) || is_listed(command, " xclaim "))
            continue;
        const char *syntax = command->syntax ? command->syntax : "";
        bool names_moment = strstr(syntax, "unix-") || strstr(syntax, "ABSTTL");
        if (names_moment != (command->expires != KV_EXPIRES_NEVER))
            fail_msg("the syntax of %s and its .expires disagree", command->name);
    }
}

int
main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_a_write_that_returns_data_is_a_pop_or_has_a_reason),
        cmocka_unit_test(test_a_write_that_names_a_moment_says_where),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
