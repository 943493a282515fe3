/* SPDX-License-Identifier: Apache-2.0 */
/* skein api: any operation of the management API, by its name. */
#include <stdio.h>
#include <string.h>

#include "app/commands.h"
#include "app/json.h"
#include "app/manage/call.h"
#include "base/wire.h"
#include "skein/shard.h"

#define VALUE_BYTES_MAX ((size_t)512 << 20)

struct api_options {
    struct nodes nodes;
    uint64_t timeout_ns;
    const char *field;
    struct admin_request request;
};

static const struct flags_row rows[] = {
    {"field", "NAME", NULL,
     "Print only this field of the result. A string is printed without quotes.", flags_parse_text,
     FLAGS_FIELD(struct api_options, field)},
    MANAGE_ROWS(struct api_options),
};

static const struct flags_command api_command = {
    .name = "api",
    .usage = "[OPTION...] [OPERATION [NAME=VALUE...]]",
    .summary = "call the management API: tokens, roles, backups, the log and more",
    .details =
        "Without an operation, it lists them with their roles and arguments. A member of an\n"
        "object is written as in settings.log-level=debug. put-key reads the value from\n"
        "standard input. Exit status: 0 done; 1 refused or failed.",
    .rows = rows,
    .row_count = BASE_COUNT_OF(rows),
    .argument_max = 1 + ADMIN_PARAM_COUNT_MAX + ADMIN_MAP_COUNT_MAX,
};

static void
list_operations(void)
{
    for (size_t i = 0; i < admin_operation_count; i++) {
        const struct admin_operation *operation = &admin_operations[i];
        printf("%s", operation->name);
        for (const struct admin_param *param = operation->params; param->name; param++)
            printf(param->required ? " %s%s=" : " [%s%s=]", param->name,
                   param->type == ADMIN_MAP ? ".NAME" : "");
        printf("\n    %s Role: %s.\n", operation->summary, skein_role_name(operation->role));
    }
}

static bool
read_request(struct admin_request *request, char **words, int count)
{
    char why[512];
    request->operation = admin_operation_find(words[0]);
    if (!request->operation) {
        fprintf(stderr, "skein api: no such operation: \"%.64s\"; skein api lists them\n",
                words[0]);
        return false;
    }
    for (int i = 1; i < count; i++) {
        if (!admin_argument_add(request->operation, request->args, words[i], why)) {
            fprintf(stderr, "skein api: %s\n", why);
            return false;
        }
    }
    if (admin_arguments_check(request->operation, request->args, why))
        return true;
    fprintf(stderr, "skein api: %s\n", why);
    return false;
}

static bool
read_value(struct wire_writer *value)
{
    char piece[4096];
    for (size_t count;
         value->count <= VALUE_BYTES_MAX && (count = fread(piece, 1, sizeof(piece), stdin));)
        wire_put_raw(value, piece, count);
    if (feof(stdin))
        return true;
    fprintf(stderr, "skein api: standard input cannot be read, or exceeds 512 MiB\n");
    return false;
}

/* The long work that an operation's answer waits for; 0 if there is none. */
static unsigned
work_of(const struct admin_operation *operation)
{
    if (strcmp(operation->name, "create-backup") == 0)
        return PROGRESS_OF(PROGRESS_BACKUP);
    if (strcmp(operation->name, "take-snapshot") == 0 ||
        strcmp(operation->name, "compact-log") == 0)
        return PROGRESS_SAVING;
    return 0;
}

static int
api_main(void *arg)
{
    const struct api_options *options = arg;
    uint64_t deadline_ns = skein_deadline_in(options->timeout_ns);
    struct manage_result result;
    unsigned kinds = flags_was_given("timeout-ms") ? 0 : work_of(options->request.operation);
    if (kinds) {
        (void)manage_send_patiently(&options->request, kinds, PROGRESS_PATIENCE_NS, &result);
        deadline_ns = skein_deadline_in(options->timeout_ns);
    } else {
        (void)manage_send(&options->request, &result, deadline_ns);
    }
    if (!result.response)
        return manage_complain(&result);
    if (!options->request.operation->result)
        return manage_copy_body(&result, options->timeout_ns);
    json_t *answer = manage_take_json(&result, deadline_ns);
    if (!answer)
        return manage_complain(&result);
    const json_t *shown = options->field ? json_object_get(answer, options->field) : answer;
    if (json_is_string(shown))
        manage_print_text(json_string_value(shown), 0);
    else
        json_print_value(shown ? shown : answer, 2);
    putchar('\n');
    if (!shown)
        fprintf(stderr, "skein api: the result has no field \"%.64s\"\n", options->field);
    json_decref(answer);
    return shown ? 0 : 1;
}

int
cmd_api(int argc, char **argv)
{
    struct api_options options = {.timeout_ns = 0};
    struct wire_writer value = {0};
    char **arguments;
    int count, status = FLAGS_EXIT_USAGE;
    enum flags_outcome outcome =
        flags_parse(&api_command, argc - 1, argv + 1, &options, &arguments, &count);
    if (outcome != FLAGS_RUN)
        return flags_exit(outcome);
    if (count == 0) {
        list_operations();
        return 0;
    }
    options.request.args = json_object();
    if (read_request(&options.request, arguments, count) &&
        (!(options.request.operation->flags & ADMIN_TAKES_BYTES) || read_value(&value))) {
        options.request.value = bytes_borrow(value.data, value.count);
        status = nodes_run("api", &options.nodes, api_main, &options);
    }
    json_decref(options.request.args);
    wire_writer_deinit(&value);
    return status;
}
