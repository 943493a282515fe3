/* SPDX-License-Identifier: Apache-2.0 */
/* The subcommands of SKEIN that come from the table of operations
 * (cluster/admin/transport/command.h). */
#include <pthread.h>
#include <stdio.h>

#include "cluster/admin/internal.h"
#include "kv/command/command.h"
#include "kv/server/local.h"
#include "skein/shard.h"

#define VERB_BYTES 32
/* Longer than any argument may be, so a word that is cut here is refused all the same. */
#define WORD_BYTES_MAX 20000

/* The words after SKEIN as strings. Those past the limit are left out, and the rest too many. */
struct words {
    char *list[ADMIN_WORD_COUNT_MAX + 1];
    uint32_t count;
};

/* NUL would end the word early, so it becomes a control character, which no argument may have. */
static void
copy_word(const struct kv_arg *arg, char *out, size_t bytes)
{
    size_t count = arg->count < bytes ? arg->count : bytes - 1;
    for (size_t i = 0; i < count; i++)
        out[i] = (char)(arg->data[i] ? arg->data[i] : 1);
    out[count] = '\0';
}

static void
words_init(struct words *words, const struct kv_arg *argv, uint32_t argc)
{
    for (words->count = 0; words->count + 1 < argc && words->count < BASE_COUNT_OF(words->list);) {
        const struct kv_arg *arg = &argv[words->count + 1];
        size_t bytes = 1 + (arg->count < WORD_BYTES_MAX ? arg->count : WORD_BYTES_MAX);
        words->list[words->count] = mem_alloc(bytes);
        copy_word(arg, words->list[words->count++], bytes);
    }
}

static void
words_deinit(struct words *words)
{
    for (uint32_t i = 0; i < words->count; i++)
        mem_free(words->list[i]);
}

static const struct admin_operation *
operation_of(const struct kv_arg *argv, uint32_t argc)
{
    char verb[VERB_BYTES];
    if (argc < 2)
        return NULL;
    copy_word(&argv[1], verb, sizeof(verb));
    return admin_command_find(verb, argc - 2);
}

bool
kv_manage_rule(const struct kv_arg *argv, uint32_t argc, enum skein_role *out_role,
               bool *out_changes)
{
    const struct admin_operation *operation = operation_of(argv, argc);
    if (!operation)
        return false;
    *out_role = operation->role;
    *out_changes = strcmp(operation->method, "GET") != 0;
    return true;
}

void
kv_manage_help(struct kv_local *local, size_t other_line_count, const char *heading)
{
    size_t count = 0;
    for (size_t i = 0; i < admin_operation_count; i++)
        count += admin_operations[i].syntax.words ? 2 : 0;
    kv_reply_array(local->out, 1 + count + other_line_count);
    kv_reply_simple(local->out, heading);
    for (size_t i = 0; i < admin_operation_count; i++) {
        if (!admin_operations[i].syntax.words)
            continue;
        kv_reply_simple(local->out, admin_operations[i].syntax.words);
        kv_reply_simplef(local->out, "    %s", admin_operations[i].summary);
    }
}

static void
allocate_json_in_arenas(void)
{
    json_set_alloc_funcs(mem_alloc, mem_free);
    json_object_seed(1);
}

/* The simulator crashes a node without unwinding its fibers, and frees only the node's arena. */
static void
prepare_simulation(void)
{
    static pthread_once_t once = PTHREAD_ONCE_INIT;
    struct mem_arena *arena = mem_arena_set_current(NULL);
    mem_arena_set_current(arena);
    if (arena)
        pthread_once(&once, allocate_json_in_arenas);
}

static void
reply(struct kv_local *local, struct admin_answer *answer)
{
    if (answer->type == ADMIN_ANSWER_BULK) {
        kv_reply_bulk(local->out, answer->text.data, answer->text.count);
    } else {
        wire_put_u8(&answer->text, '\0');
        if (answer->type == ADMIN_ANSWER_ERROR)
            kv_reply_errorf(local->out, "%s", (const char *)answer->text.data);
        else
            kv_reply_simple(local->out, (const char *)answer->text.data);
    }
    wire_writer_deinit(&answer->text);
}

/* Replies with an error if the command changes a member's role, and a rule denies that. */
static bool
refuse_implied(struct kv_local *local, const struct admin_subject *subject,
               const struct words *words)
{
    struct kv_arg rules = kv_login_rules(&local->conn->user);
    for (uint32_t i = 1; i < words->count; i++) {
        const char *verb = admin_implied_verb(subject, words->list[0], words->list[i]);
        if (!verb)
            continue;
        const struct kv_arg argv[] = {{(const uint8_t *)"SKEIN", 5},
                                      {(const uint8_t *)verb, strlen(verb)}};
        struct kv_request request;
        if (kv_access_judge(rules, kv_command_find(argv[0]), argv, 2, &request).refusal ==
                KV_ALLOWED ||
            !kv_rules_deny(rules, &request))
            return false;
        kv_reply_errorf(
            local->out,
            "NOPERM this would change a member's role, and the user may not run SKEIN %s", verb);
        return true;
    }
    return false;
}

static void
run_own_syntax(struct kv_local *local, const struct admin_operation *operation, struct words *words)
{
    const struct kv_server *server = local->server;
    const struct admin_subject subject = {server->options.replica, server->partitions,
                                          server->options.node, server->group_count,
                                          !server->options.allow_plaintext};
    struct admin_answer answer;
    if (!operation->syntax.misuse && !admin_command_takes(operation, words->count - 1)) {
        for (char *c = words->list[0]; *c; c++)
            *c |= 0x20;
        kv_local_wrong_arity(local, "skein", words->list[0]);
        return;
    }
    if (refuse_implied(local, &subject, words))
        return;
    prepare_simulation();
    admin_command_run(&subject, operation, (const char *const *)words->list, words->count,
                      skein_deadline_in(server->options.command_timeout_ns), &answer);
    reply(local, &answer);
}

/* The connection has proved who it is, and the operation's own role is checked as on any path. */
static struct admin_caller
caller_of(const struct kv_conn *conn)
{
    const struct kv_login *user = &conn->user;
    struct admin_caller caller = {ADMIN_ANYBODY, "resp", .ceiling = SKEIN_ROLE_ADMIN};
    if (user->token_id) {
        caller.kind = ADMIN_BY_TOKEN;
        caller.token_id = user->token_id;
        snprintf(caller.name, sizeof(caller.name), "token:%s:%016llx", user->name,
                 (unsigned long long)user->token_id);
    } else if (user->proof != KV_BY_DEFAULT) {
        caller.kind = ADMIN_BY_LOGIN;
        caller.user = user->name;
        caller.ceiling = kv_login_role(user);
    }
    return caller;
}

static void
run_api(struct kv_local *local, const struct words *words, struct kv_arg last)
{
    struct kv_server *server = local->server;
    const struct admin_caller caller = caller_of(local->conn);
    const struct admin_api_command command = {&caller, (const char *const *)words->list + 1,
                                              words->count - 1, bytes_borrow(last.data, last.count),
                                              server->options.limits.reply_bytes_max};
    struct admin_answer answer;
    if (words->count < 2 || words->count > ADMIN_WORD_COUNT_MAX) {
        kv_local_wrong_arity(local, "skein", "api");
    } else if (server->admin) {
        admin_command_call(server->admin, &command, &answer);
        reply(local, &answer);
    } else {
        kv_reply_error(local->out, "BUSY 503 busy: this node's management API is not open");
    }
}

bool
kv_local_manage(struct kv_local *local, const struct kv_arg *argv, uint32_t argc)
{
    const struct admin_operation *operation = operation_of(argv, argc);
    struct words words;
    if (!operation && !kv_local_is(&argv[1], ADMIN_API_WORD))
        return false;
    words_init(&words, argv, argc);
    if (operation)
        run_own_syntax(local, operation, &words);
    else
        run_api(local, &words, argv[argc - 1]);
    words_deinit(&words);
    return true;
}
