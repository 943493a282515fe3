/* SPDX-License-Identifier: Apache-2.0 */
/* Requests to the management API over HTTP, generated from its table of operations. */
#include <ctype.h>
#include <stdio.h>
#include <string.h>

#include "cluster/admin/transport/client.h"
#include "cluster/admin/transport/command.h"
#include "cluster/admin/operation.h"
#include "kv/sim/commands/client.h"
#include "kv/sim/transcript/transcript.h"

#define EVENT_COUNT_MAX 3
#define EVENT_NS (300 * MS_NS)

static const char *
pick(struct command_client *client, const char *words, char out[SIM_WORD_BYTES])
{
    uint64_t count = 0;
    for (const char *at = words; *at; at += strspn(at, " ")) {
        int bytes = (int)strcspn(at, " ");
        if (client_below(client, ++count) == 0)
            snprintf(out, SIM_WORD_BYTES, "%.*s", bytes, at);
        at += bytes;
    }
    return out;
}

static json_t *
draw_text(struct command_client *client, const struct admin_param *param)
{
    struct sim_request request = {0};
    const char *syntax = strcmp(param->name, "key") == 0       ? "key"
                         : strcmp(param->name, "pattern") == 0 ? "pattern"
                         : strcmp(param->name, "types") == 0   ? "'leader,app|'member"
                                                               : "0|name";
    sim_generate_syntax(&client->generator, "", syntax, &request);
    json_t *text = json_string((const char *)request.argv[0].data);
    sim_request_deinit(&request);
    return text;
}

static json_t *
draw_argument(struct command_client *client, const struct admin_param *param)
{
    char word[2 * SIM_WORD_BYTES] = "";
    switch (param->type) {
    case ADMIN_INTEGER:
        return json_integer(param->min +
                            (int64_t)client_below(client, 1 + client_below(client, 5)));
    case ADMIN_BOOLEAN:
        return json_boolean(client_below(client, 2));
    case ADMIN_TEXT:
        return draw_text(client, param);
    case ADMIN_NAME:
        return json_string(pick(client, "one two", word));
    case ADMIN_HEX:
        memset(word, '1' + (int)client_below(client, 2), (size_t)param->max % sizeof(word));
        return json_string(word);
    case ADMIN_CHOICE:
        return json_string(pick(client, param->choices, word));
    case ADMIN_CURSOR:
        return json_string(client->api_cursor);
    case ADMIN_MAP:
        return json_pack("{s:i,s:s}", "a", 1, "b", "c");
    }
    skein_unreachable();
}

static json_t *
draw_arguments(struct command_client *client, const struct admin_operation *operation)
{
    json_t *args = json_object();
    for (const struct admin_param *param = operation->params; param->name; param++)
        if (param->required ||
            (client_below(client, 3) == 0 && (param->type != ADMIN_CURSOR || *client->api_cursor)))
            json_object_set_new(args, param->name, draw_argument(client, param));
    return args;
}

/* The simulated operator alone changes members and partitions, because the oracles must know. */
static bool
is_operators(const struct command_client *client, const struct admin_operation *operation)
{
    if (strstr(operation->path, "/leader/"))
        return !client->cluster->faults_on || client->cluster->plan.faults_none;
    return strcmp(operation->method, "GET") != 0 &&
           (strstr(operation->path, "/member") || strstr(operation->path, "/partitions") ||
            strstr(operation->path, "/invitations") || strstr(operation->path, "/stops") ||
            strstr(operation->path, "/anonymous"));
}

static void
check_result(struct command_client *client, const struct admin_operation *operation, json_t *result)
{
    char field[ADMIN_NAME_MAX];
    if (sim_schema_misfit(result, operation->result, field))
        sim_violation(client->cluster, SIM_SAFETY,
                      "\"%s\" in the result of %s does not fit its schema", field, operation->name);
    if (strcmp(operation->result, "Events") == 0)
        snprintf(client->api_cursor, sizeof(client->api_cursor), "%s",
                 admin_text(result, "cursor"));
    if (strcmp(operation->result, "NewToken") == 0 &&
        strcmp(admin_text(result, "role"), "observer") == 0)
        snprintf(client->observer_token, sizeof(client->observer_token), "%s",
                 admin_text(result, "token"));
}

static void
read_response(struct command_client *client, const struct admin_request *request,
              struct admin_response *response, uint64_t deadline_ns)
{
    json_t *json = NULL;
    uint8_t piece[1024];
    if (request->follow) {
        for (int i = 0; i < EVENT_COUNT_MAX &&
                        admin_response_event(response, &json, skein_deadline_in(EVENT_NS)) == 0;
             i++)
            json_decref(json);
    } else if (request->operation->result && isupper((unsigned char)*request->operation->result)) {
        if ((json = admin_response_json(response, deadline_ns)))
            check_result(client, request->operation, json);
        json_decref(json);
    } else {
        while (admin_response_read(response, piece, sizeof(piece), deadline_ns) > 0)
            continue;
    }
}

static bool
may_answer(const struct admin_request *request, bool is_observer, int status)
{
    const struct admin_operation *operation = request->operation;
    if (is_observer && (status == 401 || operation->role > SKEIN_ROLE_OBSERVER))
        return status == 401 || status == 403 || status == 503; /* a node may not know it yet */
    bool has_arguments = json_object_size(request->args) > 0;
    bool changes = strcmp(operation->method, "GET") != 0;
    return status == operation->status || status == 404 || status == 409 || status >= 503 ||
           (status == 400 && has_arguments) || (status == 500 && (changes || has_arguments));
}

/* The same request as a SKEIN command, now and then with a mistake. */
static void
send_as_command(struct command_client *client, const struct admin_request *request,
                bool is_observer)
{
    const struct admin_operation *operation = request->operation;
    bool as_api = !operation->syntax.words || client_below(client, 2);
    json_t *words = admin_command_write(operation, request->args, as_api), *word;
    struct exchange exchange = {0};
    struct line line;
    size_t i;
    if (is_observer)
        EXCHANGE_ADD(&exchange, "AUTH", client->observer_token);
    bool is_ready = line_open(client, &line, client->line.node) &&
                    exchange_send(client, &line, &exchange) &&
                    exchange_receive(client, &line, &exchange) &&
                    (!is_observer || reply_is(exchange.replies, "OK"));
    exchange_deinit(&exchange);
    struct sim_request *command = exchange_next(&exchange);
    sim_request_word(command, "SKEIN");
    json_array_foreach(words, i, word) sim_request_word(command, json_string_value(word));
    if (client_below(client, 4) == 0)
        sim_generate_mistake(&client->generator, command);
    if (is_ready && exchange_send(client, &line, &exchange) &&
        exchange_receive(client, &line, &exchange) && exchange.reply_count != 1)
        sim_violation(client->cluster, SIM_SAFETY, "%s as a command gets %zu replies",
                      operation->name, exchange.reply_count);
    exchange_deinit(&exchange);
    line_close(&line);
    json_decref(words);
}

void
turn_api(struct command_client *client)
{
    const struct admin_operation *operation =
        &admin_operations[client_below(client, admin_operation_count)];
    bool is_observer = is_operators(client, operation) || client_below(client, 8) == 0;
    if (is_observer && !*client->observer_token) {
        operation = admin_operation_find("create-token");
        is_observer = false;
    }
    json_set_alloc_funcs(mem_alloc, mem_free);
    const struct admin_client_options options = {.token =
                                                     is_observer ? client->observer_token : NULL};
    const struct admin_target target = {sim_host_addr(client->line.node, SIM_API_PORT),
                                        "localhost"};
    json_t *args = draw_arguments(client, operation); /* initializers have no fixed order */
    const struct admin_request request = {
        .operation = operation,
        .args = args,
        .value = bytes_borrow("42", operation->flags & ADMIN_TAKES_BYTES ? 2 : 0),
        .follow = (operation->flags & ADMIN_FOLLOWS) && client_below(client, 2)};
    if (client_below(client, 3) == 0)
        send_as_command(client, &request, is_observer);
    struct admin_client *connection = admin_client_open(&options);
    struct admin_response *response;
    char why[512];
    uint64_t deadline_ns = skein_deadline_in(client->cluster->plan.client_timeout_ns);
    int status = admin_client_send(connection, &target, &request, &response, why, deadline_ns);
    sim_trace_text(&client->cluster->world.trace, client->number, "api", "%s %d", operation->name,
                   status);
    if (status > 0 && !may_answer(&request, is_observer, status))
        sim_violation(client->cluster, SIM_SAFETY, "node %u answers %s%s with status %d",
                      client->line.node, operation->name, is_observer ? " of an observer" : "",
                      status);
    if (status == operation->status)
        read_response(client, &request, response, deadline_ns);
    if (status > 0)
        admin_response_close(response);
    admin_client_close(connection);
    json_decref(request.args);
}
