/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A role is coarser than a user's rules, which can deny a single command. So after its role, a call
 * is judged as the RESP command that does the same, whichever path it came by.
 *
 * A change, and whatever else needs more than the role monitor, needs rules that allow its command.
 * The other reads come with the role, as every user is an observer, unless a rule denies them.
 */
#include <ctype.h>
#include <stdio.h>
#include <stdlib.h>
#include <strings.h>

#include "cluster/admin/internal.h"

#define COMMAND_BYTES 48

/* The verb of SKEIN, if the arguments choose it. */
static const char *
chosen_verb(const struct admin_operation *operation, const json_t *args)
{
    if (operation->run == admin_add_member)
        return admin_is_true(args, "learner") ? "learner" : "add";
    if (operation->run == admin_update_member)
        return strcmp(admin_text(args, "role"), "voter") == 0 ? "promote" : "demote";
    return admin_param_find(operation, "action") ? admin_text(args, "action") : NULL;
}

/* Sets the words of @question, which point into @text and @args. False if there is no command. */
static bool
spell_command(const struct admin_operation *operation, const json_t *args, char text[COMMAND_BYTES],
              struct admin_question *question)
{
    const char *verb = chosen_verb(operation, args);
    verb = verb ? verb : operation->syntax.words;
    if (operation->same_as) {
        snprintf(text, COMMAND_BYTES, "%s", operation->same_as);
    } else if (verb) {
        snprintf(text, COMMAND_BYTES, "SKEIN %.*s", (int)strcspn(verb, " "), verb);
        for (char *c = text; *c; c++)
            *c = (char)toupper((unsigned char)*c);
    } else {
        return false;
    }
    for (char *rest = text; rest;) {
        const char *word = strsep(&rest, " ");
        skein_assert(question->word_count < BASE_COUNT_OF(question->words));
        question->words[question->word_count++] =
            strcmp(word, "<key>") == 0 ? admin_text(args, "key") : word;
    }
    return true;
}

const char *
admin_caller_user(const struct admin_call *call, char out[2 * ACCESS_NAME_BYTES])
{
    const struct admin_caller *caller = &call->caller;
    if (caller->kind == ADMIN_BY_TOKEN || caller->kind == ADMIN_BY_KEY) {
        access_user_of(root_access_view(call->admin->root), caller->token_id, &caller->key, out);
        return out[0] ? out : NULL;
    }
    return caller->kind == ADMIN_ANYBODY || !caller->user[0] ? ACCESS_DEFAULT_USER : caller->user;
}

const char *
admin_implied_verb(const struct admin_subject *subject, const char *verb, const char *peers)
{
    bool promotes = strcasecmp(verb, "add") == 0;
    if (!promotes && strcasecmp(verb, "learner") != 0)
        return NULL;
    const char *implied = promotes ? "PROMOTE" : "DEMOTE";
    if (!subject->replica)
        return implied;
    struct replica_member members[RAFT_MEMBERS_MAX];
    uint32_t count = replica_members(subject->replica, members);
    for (const char *at = peers; *at; at += strspn(at, ", ")) {
        unsigned long node = strtoul(at, NULL, 10);
        for (uint32_t i = 0; i < count; i++)
            if (members[i].node == node &&
                members[i].roles & (promotes ? RAFT_LEARNER : RAFT_VOTER))
                return implied;
        at += strcspn(at, ", ");
    }
    return NULL;
}

/* Leaves the denied command in @question if the rules deny the call, or a change that it implies.
 */
static bool
ask_rules(const struct admin_call *call, struct admin_question *question)
{
    const struct skein_admin *admin = call->admin;
    const char *verb = chosen_verb(call->operation, call->args);
    char number[24];
    if (!admin->credentials.rules_allow(admin->options.arg, question))
        return false;
    snprintf(number, sizeof number, "%lld",
             (long long)json_integer_value(json_object_get(call->args, "node")));
    const char *peers = json_string_value(json_object_get(call->args, "nodes"));
    const char *implied =
        verb ? admin_implied_verb(&call->subject, verb, peers ? peers : number) : NULL;
    if (!implied)
        return true;
    question->words[1] = implied;
    question->is_allowed_unless_denied = true;
    return admin->credentials.rules_allow(admin->options.arg, question);
}

bool
admin_rules_allow(struct admin_call *call)
{
    const struct admin_operation *operation = call->operation;
    struct skein_admin *admin = call->admin;
    enum admin_caller_kind kind = call->caller.kind;
    char text[COMMAND_BYTES], holder[2 * ACCESS_NAME_BYTES];
    struct admin_question question = {
        .is_allowed_unless_denied = operation->role <= SKEIN_ROLE_MONITOR,
        .needs_user = kind == ADMIN_BY_PASSWORD || kind == ADMIN_BY_LOGIN};
    bool has_command = spell_command(operation, call->args, text, &question);
    /* Each change of members, leaders or partitions is a subcommand, which a rule can deny. */
    skein_assert(has_command || operation->role != SKEIN_ROLE_MEMBER_MANAGER);
    /* The client port has an admin's other operations under SKEIN API, which a rule can deny. */
    if (!has_command && operation->role == SKEIN_ROLE_ADMIN &&
        !(operation->flags & ADMIN_AS_CLIENT)) {
        question.words[question.word_count++] = "SKEIN";
        question.words[question.word_count++] = "API";
        has_command = question.is_allowed_unless_denied = true;
    }
    if (!has_command || !admin->credentials.rules_allow)
        return true;
    question.user = admin_caller_user(call, holder);
    if (!question.user || ask_rules(call, &question))
        return true;
    /* A key is no part of the command's name, and stays out of the log. */
    bool has_subcommand = question.word_count > 1 && !strstr(operation->path, "{key}");
    admin_fail(call, 403, "forbidden", "%s needs the command %s%s%s, which the rules of %s deny",
               operation->name, question.words[0], has_subcommand ? " " : "",
               has_subcommand ? question.words[1] : "", call->caller.name);
    return false;
}

enum skein_role
admin_anonymous_role_without_rules(struct skein_admin *admin)
{
    enum skein_role role = admin_anonymous_role(admin);
    if (!admin->credentials.rules_allow || !access_limits_anybody(root_access_view(admin->root)))
        return role;
    if (role > SKEIN_ROLE_MONITOR)
        role = SKEIN_ROLE_MONITOR;
    for (size_t i = 0; i < admin_operation_count; i++) {
        const struct admin_operation *operation = admin_operation_at(i);
        struct admin_question question = {ACCESS_DEFAULT_USER, .is_allowed_unless_denied = true};
        char text[COMMAND_BYTES];
        if (operation->role == SKEIN_ROLE_NONE || operation->role > role ||
            !spell_command(operation, NULL, text, &question))
            continue;
        if (!admin->credentials.rules_allow(admin->options.arg, &question))
            role = operation->role - 1;
    }
    return role;
}
