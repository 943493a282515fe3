/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Goal: no command that the server answers itself reads past its last argument, or past an
 * argument's last byte. A parser's buffers have harmless stale bytes there, so this test puts an
 * unreadable page after each.
 */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <string.h>
#include <cmocka.h>

#include "kv/command/command.h"
#include "kv/server/local.h"
#include "tests/support/server_fake.h"
#include "tests/support/fence.h"
#include "kv/server/conn/watch.h"

#define ARGC_MAX 7u

static struct fence fences[ARGC_MAX + 1];

static struct kv_arg
arg_of(const char *text)
{
    return (struct kv_arg){(const uint8_t *)text, strlen(text)};
}

/* Each call has a connection of its own, and every reply must be one of RESP. */
static void
call(struct fake *fake, const struct kv_arg *words, uint32_t argc)
{
    const struct kv_command *command = kv_command_find(words[0]);
    struct kv_conn conn = {.server = fake->server, .is_internal = true};
    struct kv_request request;
    /* The fake's commands have no documentation to list. */
    if (!kv_command_arity_ok(command, argc) || (argc == 2 && kv_local_is(&words[1], "docs")))
        return;
    struct kv_arg *argv = fence_copy(&fences[ARGC_MAX], words, argc * sizeof(*words));
    for (uint32_t i = 0; i < argc; i++)
        argv[i].data = fence_copy(&fences[i], words[i].data, words[i].count);
    kv_conn_log_out(&conn);
    conn.stream = LIST_ENTRY(fake->server->clients.open.next, struct kv_conn, link)->stream;
    conn.parser = (struct kv_resp){argv, argc};
    conn.sending = 1; /* which keeps pushes from the borrowed stream */
    skein_scope_init(&conn.scope);
    (void)kv_access_judge(kv_login_rules(&conn.user), command, argv, argc, &request);
    kv_conn_run_local(&(struct kv_local){fake->server, &conn, &conn.output.joined}, command, argv,
                      argc);
    if (!CHECK(&fake->check, conn.output.joined.count > 2 &&
                                 conn.output.joined.data[conn.output.joined.count - 1] == '\n'))
        fprintf(stderr, "%s with %u arguments\n", command->name, argc);
    kv_conn_push_close(&conn);
    kv_conn_multi_reset(&conn);
    kv_conn_unwatch(&conn);
    conn_buffer_deinit(&conn);
    fake->batch_count = 0;
}

/* The first @count of @words, and then each number of fillers. */
static void
call_with_fillers(struct fake *fake, struct kv_arg words[ARGC_MAX], uint32_t count)
{
    static const char *const fillers[] = {"", "0", "x"};
    for (size_t i = 0; i < BASE_COUNT_OF(fillers); i++) {
        call(fake, words, count);
        for (uint32_t argc = count; argc < ARGC_MAX; call(fake, words, ++argc))
            words[argc] = arg_of(fillers[i]);
    }
}

static void
every_command(struct fake *fake)
{
    /* These reach the options of a subcommand. */
    static const char *const deeper[][ARGC_MAX] = {{"command", "list", "filterby", "pattern"},
                                                   {"client", "tracking", "on", "bcast", "prefix"},
                                                   {"client", "tracking", "on", "redirect"},
                                                   {"client", "kill", "user"},
                                                   {"client", "list", "id"},
                                                   {"hello", "3", "auth"},
                                                   {"config", "set", "loglevel"},
                                                   {"skein", "session", "open"}};
    struct kv_arg words[ARGC_MAX];
    int handle = fake_connect(fake);
    fake_newest_conn(fake, handle);
    for (size_t i = 0; i < kv_local_command_count; i++) {
        const struct kv_command *command = &kv_local_commands[i];
        words[0] = arg_of(command->name);
        call_with_fillers(fake, words, 1);
        for (const struct kv_subcommands *some = command->subcommands; some && some->names;
             some++) {
            for (const char *names = some->names; *names;) {
                words[1] = kv_subcommand_next(&names);
                call_with_fillers(fake, words, 2);
            }
        }
    }
    for (size_t i = 0; i < BASE_COUNT_OF(deeper); i++) {
        uint32_t count = 0;
        for (; deeper[i][count]; count++)
            words[count] = arg_of(deeper[i][count]);
        call_with_fillers(fake, words, count);
    }
    skein_close(handle);
}

static void
arguments(void **state)
{
    assert_int_equal(fake_run(every_command, NULL), 0);
}

int
main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(arguments)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
