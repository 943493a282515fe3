/* SPDX-License-Identifier: Apache-2.0 */
/* Running SKEIN commands, and their errors in both directions. */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "cluster/admin/internal.h"

#define UNKNOWN_SUBCOMMAND "ERR unknown subcommand"

/* The first word of an error. A client takes a word's first row. Every other error is ERR. */
static const struct error_word {
    const char *word;
    int status;
    const char *code;
} error_words[] = {
    {"NOTLEADER", 503, "not_leader"}, {"NOTLEADER", 503, "no_leader"},
    {"BUSY", 409, "change_running"},  {"BUSY", 503, "busy"},
    {"NOMEMBER", 404, "not_found"},   {"REFUSED", 409, "needs_force"},
    {"NOTYET", 503, "not_yet"},       {"UNKNOWN", 504, "outcome_unknown"},
    {"NOPERM", 403, "forbidden"},     {"NOPERM", 401, "unauthenticated"},
};

static const char *
error_word(const struct admin_call *call)
{
    for (size_t i = 0; i < BASE_COUNT_OF(error_words); i++)
        if (admin_failed_as(call, error_words[i].code))
            return error_words[i].word;
    return call->error == -SKEIN_EREFUSED ? "REFUSED" : "ERR";
}

/* "WORD message", or "WORD status code: message" for SKEIN API. */
static void
answer_error(const struct admin_call *call, bool as_api, struct admin_answer *out_answer)
{
    const char *message = admin_text(call->json, "message");
    char head[96];
    if (as_api)
        snprintf(head, sizeof(head), "%s %d %.32s: ", error_word(call), call->status,
                 admin_text(call->json, "error"));
    else
        snprintf(head, sizeof(head), "%s ", error_word(call));
    out_answer->type = ADMIN_ANSWER_ERROR;
    out_answer->text.count = 0;
    wire_put_raw(&out_answer->text, head, strlen(head));
    wire_put_raw(&out_answer->text, message, strlen(message));
}

void
admin_command_run(const struct admin_subject *subject, const struct admin_operation *operation,
                  const char *const *words, uint32_t count, uint64_t deadline_ns,
                  struct admin_answer *out_answer)
{
    struct admin_call call = {.subject = *subject,
                              .operation = operation,
                              .args = json_object(),
                              .deadline_ns = deadline_ns,
                              .is_forwarded = true,
                              .is_command = true,
                              .status = operation->status,
                              .file = -1};
    char why[512];
    *out_answer = (struct admin_answer){0};
    /* A witness cannot judge a client by the cluster's users. Every release's tools try the next
     * node after NOTLEADER. */
    if (operation->role > SKEIN_ROLE_MONITOR && subject->replica &&
        control_is_witness(subject->replica))
        admin_fail(&call, 503, "not_leader",
                   "this node is a witness, which makes no changes; ask another node");
    else if (!admin_command_read(operation, words, count, call.args, why))
        admin_fail(&call, 400, "invalid", "%s", why);
    else
        admin_dispatch(&call);
    if (call.status < 400)
        admin_command_answer(operation, call.json, out_answer);
    else
        answer_error(&call, false, out_answer);
    admin_call_deinit(&call);
}

/* ---- SKEIN API ---- */

struct api_call {
    struct admin_call call;
    const struct admin_api_command *command;
    struct admin_answer *answer;
};

static bool
read_arguments(struct admin_call *call, const struct admin_api_command *command)
{
    bool takes_value = call->operation->flags & ADMIN_TAKES_BYTES;
    uint64_t limit = admin_value_bytes_max(call);
    char why[512];
    for (uint32_t i = 1; i + takes_value < command->count; i++) {
        if (!admin_argument_add(call->operation, call->args, command->words[i], why)) {
            admin_fail(call, 400, "invalid", "%s", why);
            return false;
        }
    }
    if (takes_value)
        call->value = command->last_word;
    if (call->value.count <= limit)
        return true;
    admin_fail(call, 413, "too_large", "a value may have at most %" PRIu64 " bytes", limit);
    return false;
}

static int
append(void *text, const void *data, size_t count)
{
    wire_put_raw(text, data, count);
    return 0;
}

/* A reply is held in memory, which a large backup must not fill. */
static void
answer_result(struct api_call *api)
{
    struct admin_call *call = &api->call;
    admin_seal_result(call);
    uint64_t bytes = call->file < 0 ? call->bytes.count : call->file_bytes;
    int rc = 0;
    api->answer->type = ADMIN_ANSWER_BULK;
    if (call->produce)
        admin_fail(call, 413, "too_large", "the result is a stream; use HTTP or QUIC");
    else if (bytes > api->command->answer_bytes_max)
        admin_fail(call, 413, "too_large",
                   "the result has %" PRIu64 " bytes, more than a reply may have; use HTTP or QUIC",
                   bytes);
    else if ((rc = admin_send_result(call, append, &api->answer->text)) < 0)
        admin_fail_with(call, rc, "");
}

/* Of a store, only the client port does without a majority, as it does for SKEIN SNAPSHOT STALE.
 * Over HTTP and QUIC a revocation holds at once. */
static bool
may_be_stale(const struct admin_call *call, const struct admin_api_command *command)
{
    for (uint32_t i = 1; i < command->count; i++)
        if (strcmp(command->words[i], "stale=true") == 0)
            return admin_may_be_stale(call);
    return false;
}

static void
api_main(void *arg)
{
    struct api_call *api = arg;
    struct admin_call *call = &api->call;
    call->is_stale = may_be_stale(call, api->command);
    if (admin_authorize(call) && read_arguments(call, api->command))
        admin_run(call);
    if (call->status < 400)
        answer_result(api);
}

void
admin_command_call(struct skein_admin *admin, const struct admin_api_command *command,
                   struct admin_answer *out_answer)
{
    struct api_call api = {.command = command, .answer = out_answer};
    struct admin_call *call = &api.call;
    struct skein_scope scope;
    *out_answer = (struct admin_answer){0};
    admin_call_init(call, admin);
    call->caller = *command->caller;
    call->operation = admin_operation_find(command->words[0]);
    skein_scope_init(&scope);
    admin->command_count++;
    /* The fiber of a client's connection has too small a stack for some operations. */
    if (!call->operation)
        admin_fail(call, 404, "not_found", "there is no such operation; skein api lists them");
    else if (skein_spawn(&scope, "admin-call", api_main, &api, SKEIN_STACK_LARGE) < 0)
        admin_fail_with(call, -SKEIN_EBUSY, "");
    skein_scope_join(&scope);
    admin->command_count--;
    if (admin->closing)
        skein_wake_all(&admin->audit.changed);
    if (call->status >= 400)
        answer_error(call, true, out_answer);
    admin_call_deinit(call);
}

/* ---- a client's view ---- */

static json_t *
error_of(const char *code, const char *message)
{
    return json_pack("{s:o,s:o}", "error", admin_json_format("%s", code), "message",
                     admin_json_format("%s", message));
}

/* Returns the body of an error over HTTP. */
static json_t *
read_error(const struct admin_operation *operation, bool as_api, char *text, int *out_status)
{
    char *rest = text;
    *out_status = 409;
    if (strncmp(text, UNKNOWN_SUBCOMMAND, strlen(UNKNOWN_SUBCOMMAND)) == 0)
        return error_of("older_version", "the node runs an older version, which does not have this "
                                         "command; upgrade it, or ask another node");
    const char *word = strsep(&rest, " ");
    if (!rest)
        return error_of("refused", word);
    char *code, *message = strstr(rest, ": ");
    long status = strtol(rest, &code, 10);
    if (as_api && status >= 400 && status <= 599 && *code == ' ' && message) {
        *message = '\0';
        *out_status = (int)status;
        return error_of(code + 1, message + 2);
    }
    if (strcmp(word, "WITNESS") == 0) {
        *out_status = 503;
        return error_of("witness", rest);
    }
    /* Force overcomes every refusal of a change of members, and not every other. */
    const char *schema = operation->result ? operation->result : "";
    bool is_final = strcmp(word, "REFUSED") == 0 && strcmp(schema, "Change") != 0;
    if (is_final && !as_api &&
        (strcmp(schema, "CanStop") == 0 || strcmp(schema, "Reservation") == 0)) {
        *out_status = operation->status;
        json_t *result = admin_schema_blank(operation->result);
        json_object_set_new(result, "reason", admin_json_format("%s", rest));
        return result;
    }
    for (size_t i = 0; !is_final && i < BASE_COUNT_OF(error_words); i++) {
        if (strcmp(word, error_words[i].word) == 0) {
            *out_status = error_words[i].status;
            return error_of(error_words[i].code, rest);
        }
    }
    return error_of("refused", rest);
}

int
admin_command_response(const struct admin_operation *operation, bool as_api, bool is_error,
                       struct bytes text, struct admin_response **out_response)
{
    int status = operation->status;
    json_t *result = NULL;
    char line[1024];
    if (is_error) {
        snprintf(line, sizeof(line), "%.*s", (int)text.count, text.count ? (char *)text.data : "");
        result = read_error(operation, as_api, line, &status);
    } else if (!as_api) {
        result = admin_command_result(operation, text);
    }
    *out_response = admin_response_of(result, text);
    return status;
}
