/* SPDX-License-Identifier: Apache-2.0 */
#include <stdio.h>
#include <string.h>

#include "app/commands.h"
#include "app/json.h"
#include "app/manage/call.h"
#include "skein/fiber.h"
#include "skein/shard.h"

/* A node sends a sign of life every five seconds. */
#define SILENCE_NS UINT64_C(12000000000)
#define RETRY_NS UINT64_C(250000000)
#define PAGE_COUNT 1000

struct events_options {
    struct nodes nodes;
    uint64_t timeout_ns;
    const char *types, *after;
    uint32_t node, last;
    bool json, no_follow;
    json_t *args;
};

#define FIELD(member) FLAGS_FIELD(struct events_options, member)
static const struct flags_row rows[] = {
    {"types", "LIST", NULL,
     "Show only events of these types or their subtypes, such as leader,member.unhealthy,app.",
     flags_parse_text, FIELD(types)},
    {"node", "N", NULL, "Show only events about this node.", flags_parse_number, FIELD(node), 1,
     UINT16_MAX, .env = "events-node"},
    {"last", "N", "20", "Begin with this many past events.", flags_parse_number, FIELD(last), 0,
     PAGE_COUNT},
    {"after", "CURSOR", NULL, "Begin after the event with this cursor instead.", flags_parse_text,
     FIELD(after)},
    {"json", NULL, NULL, "Print each event as a line of JSON, which includes its cursor.",
     flags_parse_switch, FIELD(json)},
    {"no-follow", NULL, NULL, "Exit after the past events.", flags_parse_switch, FIELD(no_follow)},
    MANAGE_ROWS(struct events_options),
};

static const struct flags_command events_command = {
    .name = "events",
    .usage = "[OPTION...]",
    .summary = "follow elections, members, snapshots and other events",
    .details = "If the node fails, the command continues with the next node in --connect.\n"
               "Exit status: 0 done; 1 refused, or no node has answered for --timeout-ms.",
    .rows = rows,
    .row_count = BASE_COUNT_OF(rows),
};

/* Returns false if standard output has gone. */
static bool
print_event(struct events_options *options, const json_t *event)
{
    if (options->json) {
        json_print_value(event, 0);
    } else {
        manage_print_time("%F %T  ", admin_integer(event, "time_ms"));
        size_t count = strlen(admin_text(event, "type"));
        manage_print_text(admin_text(event, "type"), 0);
        printf("%*s", count < 18 ? (int)(18 - count) : 1, "");
        manage_print_text(admin_text(event, "message"), 0);
    }
    putchar('\n');
    json_object_set(options->args, "after", json_object_get(event, "cursor"));
    return fflush(stdout) == 0;
}

static int
print_past(struct events_options *options)
{
    for (size_t count = PAGE_COUNT; count == PAGE_COUNT;) {
        struct manage_result result;
        json_t *page = manage_get("list-events", json_incref(options->args), &result,
                                  skein_deadline_in(options->timeout_ns));
        const json_t *events = json_object_get(page, "events");
        if (!page)
            return manage_complain(&result);
        count = json_array_size(events);
        for (size_t i = 0; i < count; i++)
            print_event(options, json_array_get(events, i));
        json_object_set(options->args, "after", json_object_get(page, "cursor"));
        json_decref(page);
    }
    return 0;
}

static int
follow(struct events_options *options)
{
    const struct admin_request request = {admin_operation_find("list-events"), options->args,
                                          .follow = true};
    uint64_t deadline_ns = skein_deadline_in(options->timeout_ns);
    bool writable = !ferror(stdout);
    do {
        struct manage_result result;
        json_t *event;
        if (!manage_send(&request, &result, deadline_ns)) {
            if (result.status > 0 || skein_deadline_in(RETRY_NS) >= deadline_ns)
                return manage_complain(&result);
            continue;
        }
        while (writable &&
               admin_response_event(result.response, &event, skein_deadline_in(SILENCE_NS)) == 0) {
            writable = !event || print_event(options, event);
            json_decref(event);
        }
        manage_result_deinit(&result);
        deadline_ns = skein_deadline_in(options->timeout_ns);
    } while (writable && skein_sleep(skein_deadline_in(RETRY_NS)) == 0);
    return 0;
}

static int
events_main(void *arg)
{
    struct events_options *options = arg;
    int status = print_past(options);
    if (options->no_follow)
        return status;
    if (options->nodes.path != NODES_RESP)
        return status != 0 ? status : follow(options);
    /* The RESP port has no stream of events. */
    while (status == 0 && !ferror(stdout) && skein_sleep(skein_deadline_in(RETRY_NS)) == 0)
        status = print_past(options);
    return status;
}

int
cmd_events(int argc, char **argv)
{
    struct events_options options = {.timeout_ns = 0};
    char **arguments, why[512] = "--types and --after must be UTF-8";
    int count, status = FLAGS_EXIT_USAGE;
    enum flags_outcome outcome =
        flags_parse(&events_command, argc - 1, argv + 1, &options, &arguments, &count);
    if (outcome != FLAGS_RUN)
        return flags_exit(outcome);
    options.args =
        json_pack("{s:i,s:s*,s:s*,s:o*}", "last", (int)options.last, "types", options.types,
                  "after", options.after, "node", options.node ? json_integer(options.node) : NULL);
    if (options.args &&
        admin_arguments_check(admin_operation_find("list-events"), options.args, why))
        status = nodes_run("events", &options.nodes, events_main, &options);
    else
        fprintf(stderr, "skein events: %s\n", why);
    json_decref(options.args);
    return status;
}
