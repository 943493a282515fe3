/* SPDX-License-Identifier: Apache-2.0 */
/* skein outbox: the messages of a service that have failed, or wait for a handler. */
#include <inttypes.h>
#include <stdio.h>

#include "app/commands.h"
#include "app/manage/call.h"
#include "base/amount.h"
#include "skein/shard.h"

#define PAGE_COUNT 50u

struct outbox_options {
    struct nodes nodes;
    uint64_t timeout_ns, count_max;
    bool is_for_all, is_waiting;
    const char *handler;
    char **words; /* the action, and the ids */
    int word_count;
};

static const struct flags_row rows[] = {
    {"limit", "N", "50", "The maximum number of messages to list.", flags_parse_number,
     FLAGS_FIELD(struct outbox_options, count_max), 1, UINT32_MAX},
    {"waiting", NULL, NULL, "List or drop messages that wait for a handler, and not failed ones.",
     flags_parse_switch, FLAGS_FIELD(struct outbox_options, is_waiting)},
    {"all", NULL, NULL, "Retry or drop all messages. With --waiting, it needs --handler.",
     flags_parse_switch, FLAGS_FIELD(struct outbox_options, is_for_all)},
    {"handler", "NAME", NULL, "Only the messages for this handler.", flags_parse_text,
     FLAGS_FIELD(struct outbox_options, handler)},
    MANAGE_ROWS(struct outbox_options),
};

static const struct flags_command outbox_command = {
    .name = "outbox",
    .usage = "[OPTION...] [list | retry ID... | drop ID...]",
    .summary = "list, retry or drop the failed messages of a service",
    .details =
        "A message that is dropped is gone permanently. It needs the role admin. For JSON, use\n"
        "skein api list-messages. Exit status: 0 done; 1 refused or failed.",
    .rows = rows,
    .row_count = BASE_COUNT_OF(rows),
    .argument_max = 1024,
};

static void
print_field(const char *before, const json_t *message, const char *name)
{
    fputs(before, stdout);
    manage_print_text(admin_text(message, name), 0);
}

static void
print_message(const json_t *message)
{
    print_field("", message, "id");
    manage_print_time("  sent %F %T", admin_integer(message, "sent_ms"));
    print_field(admin_text(message, "handler")[0] ? " to the handler " : " as a command", message,
                "handler");
    print_field(" by the key \"", message, "key");
    fputs(admin_is_true(message, "holds") ? "\", whose export it holds up" : "\"", stdout);
    if (admin_text(message, "reason")[0])
        print_field("\n  reason: ", message, "reason");
    printf("\n  data, %" PRId64 " bytes", admin_integer(message, "data_bytes"));
    print_field(": ", message, "data");
    putchar('\n');
}

/* **Returns** a new reference to the cursor of @page, or NULL if it is the last. */
static json_t *
cursor_of(const json_t *page)
{
    return admin_text(page, "cursor")[0] ? json_incref(json_object_get(page, "cursor")) : NULL;
}

/* **Returns** the arguments that all actions have. It takes the reference to @cursor. */
static json_t *
args_of(const struct outbox_options *options, json_t *cursor)
{
    json_t *args = json_pack("{s:o*}", "cursor", cursor);
    if (options->is_waiting)
        json_object_set_new(args, "waiting", json_true());
    if (options->handler)
        json_object_set_new(args, "handler", admin_json_format("%s", options->handler));
    return args;
}

static int
list_messages(void *arg)
{
    const struct outbox_options *options = arg;
    json_t *cursor = NULL;
    uint64_t left = options->count_max;
    do {
        struct manage_result result;
        json_t *args = args_of(options, cursor);
        json_object_set_new(args, "limit", json_integer((json_int_t)amount_min(left, PAGE_COUNT)));
        json_t *page =
            manage_get("list-messages", args, &result, skein_deadline_in(options->timeout_ns));
        if (!page)
            return manage_complain(&result);
        const json_t *messages = json_object_get(page, "messages");
        for (size_t i = 0; i < json_array_size(messages); i++)
            print_message(json_array_get(messages, i));
        left = amount_less(left, json_array_size(messages));
        cursor = cursor_of(page);
        json_decref(page);
    } while (cursor && left > 0 && !ferror(stdout));
    fflush(stdout);
    if (cursor)
        fprintf(stderr, "skein outbox: more messages %s; raise --limit to see them\n",
                options->is_waiting ? "wait" : "have failed");
    else if (left == options->count_max)
        fprintf(stderr, "skein outbox: no message %s\n",
                options->is_waiting ? "waits for a handler"
                                    : "has failed; --waiting lists those that are still tried");
    json_decref(cursor);
    return 0;
}

static int
settle_messages(void *arg)
{
    const struct outbox_options *options = arg;
    const bool retries = strcmp(options->words[0], "retry") == 0;
    json_t *cursor = NULL;
    int64_t count = 0;
    int status = 0, next = 1;
    do {
        struct manage_result result;
        json_t *args = args_of(options, cursor);
        if (options->is_for_all)
            json_object_set_new(args, "all", json_true());
        else
            json_object_set_new(args, "id", admin_json_format("%s", options->words[next]));
        json_t *page = manage_get(retries ? "retry-messages" : "drop-messages", args, &result,
                                  skein_deadline_in(options->timeout_ns));
        if (!page)
            status = manage_complain(&result);
        count += admin_integer(page, "count");
        cursor = cursor_of(page);
        json_decref(page);
        if (!cursor)
            next++;
    } while (cursor || (status == 0 && next < options->word_count));
    if (status == 0 || count > 0)
        printf("%s %" PRId64 " message%s\n", retries ? "retrying" : "dropped", count,
               count == 1 ? "" : "s");
    return status;
}

int
cmd_outbox(int argc, char **argv)
{
    struct outbox_options options = {0};
    enum flags_outcome outcome = flags_parse(&outbox_command, argc - 1, argv + 1, &options,
                                             &options.words, &options.word_count);
    if (outcome != FLAGS_RUN)
        return flags_exit(outcome);
    const char *action = options.word_count > 0 ? options.words[0] : "list", *why = NULL;
    const bool lists = strcmp(action, "list") == 0, has_ids = options.word_count > 1;
    if (!lists && strcmp(action, "retry") != 0 && strcmp(action, "drop") != 0)
        why = "the action is list, retry or drop";
    else if (lists && (has_ids || options.is_for_all))
        why = "ids and --all are for retry and drop";
    else if (!lists && has_ids == options.is_for_all)
        why = "give either the ids of messages, or --all";
    else if (options.handler && !options.handler[0])
        why = "--handler needs a name";
    else if (options.is_waiting && strcmp(action, "retry") == 0)
        why = "a waiting message is retried anyway; --waiting is for list and drop";
    else if (options.is_waiting && options.is_for_all && !options.handler)
        why = "to drop all waiting messages, name their --handler";
    if (why) {
        fprintf(stderr, "skein outbox: %s\n", why);
        return FLAGS_EXIT_USAGE;
    }
    return nodes_run("outbox", &options.nodes, lists ? list_messages : settle_messages, &options);
}
