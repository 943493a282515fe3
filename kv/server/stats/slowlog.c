/* SPDX-License-Identifier: Apache-2.0 */
#include "kv/server/stats/slowlog.h"

#include <ctype.h>
#include <inttypes.h>
#include <stdio.h>

#include "base/text/decimal.h"
#include "kv/command/command.h"
#include "kv/server/local.h"
#include "net/addr.h"
#include "skein/shard.h"

/* As in Redis. */
#define ARGUMENTS_MAX 32u
#define ARGUMENT_BYTES_MAX 128u
#define GET_COUNT_DEFAULT 10

#define NAME_BYTES 32
#define MORE_NAMES_BYTES 128

/* Under load most requests can be slow, and few entries are ever read. So an entry keeps its facts,
 * and SLOWLOG GET turns them into text. */
struct entry {
    struct skein_list link;
    uint64_t id;
    struct slow_command summary;
    struct wire_writer arguments; /* as bulk strings, already shortened and redacted */
    uint32_t shown_count, omitted_count;
    char more_names[MORE_NAMES_BYTES];
    bool is_traced;
    struct skein_trace_context trace;
    struct skein_addr client;
    char client_name[];
};

/* What was measured. */
struct subject {
    const struct kv_arg *argv; /* of the first command */
    uint32_t argc;
    uint32_t more_count;               /* commands that were submitted with it */
    char more_names[MORE_NAMES_BYTES]; /* some of their names, each once and after a space */
};

void
kv_slowlog_trim(struct kv_slowlog *slowlog, uint32_t count_max)
{
    for (; slowlog->count > count_max; slowlog->count--) {
        struct entry *entry = LIST_ENTRY(slowlog->entries.prev, struct entry, link);
        list_remove(&entry->link);
        wire_writer_deinit(&entry->arguments);
        mem_free(entry);
    }
}

void
kv_slowlog_move(struct kv_slowlog *to, struct kv_slowlog *from)
{
    kv_latency_move(&to->latency, &from->latency);
    for (; from->count > 0; from->count--, to->count++) {
        struct entry *entry = LIST_ENTRY(from->entries.prev, struct entry, link);
        list_remove(&entry->link);
        entry->id = to->next_id++;
        list_push_front(&to->entries, &entry->link);
    }
}

uint32_t
kv_slowlog_newest(const struct kv_slowlog *slowlog, struct slow_command *out_commands,
                  uint32_t count_max)
{
    uint32_t count = slowlog->count < count_max ? slowlog->count : count_max;
    const struct skein_list *link = slowlog->entries.next;
    for (uint32_t i = 0; i < count; i++, link = link->next)
        out_commands[i] = LIST_ENTRY(link, struct entry, link)->summary;
    return count;
}

/* ---- recording ---- */

static void
put_text(struct wire_writer *out, const char *text)
{
    kv_reply_bulk(out, text, strlen(text));
}

uint32_t
kv_public_argc(const struct kv_server *server, const struct kv_arg *argv, uint32_t argc)
{
    const struct kv_command *command = kv_command_find(argv[0]);
    if (!command || command->local == kv_local_auth || command->local == kv_local_hello)
        return 1;
    bool is_config = command->local == kv_local_config;
    if (!is_config && command->local != kv_local_acl && command->local != kv_local_skein &&
        command->local != kv_local_sentinel)
        return argc;
    if (argc < 2 || kv_subcommand_find(command, argv[1]).count == 0)
        return 1;
    if (is_config && argc > 2 &&
        (kv_local_is(&argv[1], "get") || kv_local_is_setting(server, &argv[2])))
        return 3;
    return 2;
}

static void
put_argument(struct wire_writer *out, struct kv_arg argument)
{
    char text[ARGUMENT_BYTES_MAX + 48];
    if (argument.count <= ARGUMENT_BYTES_MAX) {
        kv_reply_bulk(out, argument.data, argument.count);
        return;
    }
    memcpy(text, argument.data, ARGUMENT_BYTES_MAX);
    char *end = stpcpy(text + ARGUMENT_BYTES_MAX, "... (");
    end += decimal_put(end, argument.count - ARGUMENT_BYTES_MAX);
    end = stpcpy(end, " more bytes)");
    kv_reply_bulk(out, text, (size_t)(end - text));
}

static void
keep_arguments(struct entry *entry, const struct kv_server *server, const struct subject *subject)
{
    uint32_t open_count = kv_public_argc(server, subject->argv, subject->argc);
    entry->shown_count = subject->argc > ARGUMENTS_MAX ? ARGUMENTS_MAX - 1 : subject->argc;
    entry->omitted_count = subject->argc - entry->shown_count;
    for (uint32_t i = 0; i < entry->shown_count; i++) {
        if (i < open_count)
            put_argument(&entry->arguments, subject->argv[i]);
        else
            put_text(&entry->arguments, "(redacted)");
    }
    memcpy(entry->more_names, subject->more_names, MORE_NAMES_BYTES);
}

/* Only a known command's name is used, so that clients cannot invent names of spans. */
static const char *
name_of(struct kv_arg word, char out[NAME_BYTES])
{
    const struct kv_command *command = kv_command_find(word);
    const char *name = command ? command->name : "unknown";
    size_t count = strnlen(name, NAME_BYTES - 1);
    for (size_t i = 0; i < count; i++)
        out[i] = (char)toupper((unsigned char)name[i]);
    out[count] = '\0';
    return out;
}

static void
record(struct kv_conn *conn, const struct kv_measure *measure, const struct subject *subject,
       uint64_t took_ns)
{
    struct kv_slowlog *slowlog = &conn->server->slowlog;
    size_t name_bytes = strlen(conn->info.name) + 1;
    struct entry *entry = mem_zalloc(sizeof(*entry) + name_bytes);
    struct slow_command *summary = &entry->summary;
    entry->id = slowlog->next_id++;
    *summary = slow_command_of(&measure->stages, took_ns);
    summary->more_count = subject->more_count;
    summary->transaction = measure->transaction;
    name_of(subject->argv[0], summary->name);
    keep_arguments(entry, conn->server, subject);
    entry->is_traced = skein_span_is_recording(&measure->span);
    entry->trace = measure->span.context;
    entry->client = conn->peer;
    memcpy(entry->client_name, conn->info.name, name_bytes);
    list_push_front(&slowlog->entries, &entry->link);
    slowlog->count++;
    kv_slowlog_trim(slowlog, conn->server->options.slowlog.entries_max);
}

/* Keys and values stay out of traces. */
static void
describe_span(struct skein_span *span, const struct kv_conn *conn, const struct subject *subject)
{
    char name[NAME_BYTES], address[NET_ADDR_TEXT_BYTES];
    const char *operation = subject->more_count ? "PIPELINE" : name_of(subject->argv[0], name);
    trace_rename(span, operation);
    skein_span_set_text(span, "db.system.name", "skein");
    skein_span_set_text(span, "db.operation.name", operation);
    if (subject->more_count)
        skein_span_set_number(span, "db.operation.batch.size", subject->more_count + 1);
    skein_span_set_text(span, "skein.client", net_addr_format(&conn->peer, address));
}

static bool
is_slow(const struct kv_conn *conn, uint64_t took_ns)
{
    const struct kv_slowlog_options *options = &conn->server->options.slowlog;
    return took_ns >= options->threshold_ns && options->entries_max > 0;
}

void
kv_measure_begin(struct kv_measure *measure, uint64_t now_ns)
{
    measure->begun_ns = 0;
    if (trace_watched_stages())
        return;
    measure->begun_ns = now_ns | 1;
    measure->stages.total_ns = 0;
    measure->span = (struct skein_span){0};
    measure->transaction = (struct slow_transaction){0};
    trace_watch_stages(&measure->stages);
    if (trace_may_be_on())
        skein_span_begin(&measure->span, "", SKEIN_SPAN_SERVER, NULL);
}

void
kv_measure_note_transaction(struct slow_transaction transaction)
{
    struct trace_stages *stages = trace_watched_stages();
    if (!stages)
        return;
    struct kv_measure *measure = BASE_CONTAINER_OF(stages, struct kv_measure, stages);
    /* A transaction's reads may run in another fiber, whose stages are not watched. */
    if (stages->total_ns == 0)
        *stages = (struct trace_stages){0};
    measure->transaction.partition_count = transaction.partition_count;
    measure->transaction.conflict_count += transaction.conflict_count;
}

/* Returns how long it took. */
static uint64_t
stop(struct kv_measure *measure, struct kv_server *server, uint64_t now_ns)
{
    uint64_t took_ns = now_ns > measure->begun_ns ? now_ns - measure->begun_ns : 0;
    trace_watch_stages(NULL);
    took_ns = took_ns > measure->stages.total_ns ? took_ns : measure->stages.total_ns;
    const struct kv_slowlog_options *options = &server->options.slowlog;
    if (options->latency_ns && took_ns >= options->latency_ns)
        kv_latency_add(&server->slowlog.latency,
                       (struct kv_latency_sample){skein_wall_ns() / 1000000000, took_ns / 1000000});
    return took_ns;
}

static void
report(struct kv_measure *measure, struct kv_conn *conn, const struct subject *subject,
       uint64_t took_ns)
{
    /* WAIT is meant to take long. */
    if (is_slow(conn, took_ns) && !kv_local_is(&subject->argv[0], "wait"))
        record(conn, measure, subject, took_ns);
    if (measure->span.record)
        describe_span(&measure->span, conn, subject);
    if (measure->span.record && measure->transaction.partition_count) {
        skein_span_set_number(&measure->span, "skein.partitions",
                              measure->transaction.partition_count);
        skein_span_set_number(&measure->span, "skein.conflicts",
                              measure->transaction.conflict_count);
    }
}

static void
note_name(struct subject *subject, struct kv_arg word)
{
    char padded[NAME_BYTES + 1] = " ";
    size_t used = strlen(subject->more_names);
    size_t bytes = 1 + strlen(name_of(word, padded + 1));
    for (const char *at = subject->more_names; (at = strstr(at, padded)); at++)
        if (at[bytes] == ' ' || at[bytes] == '\0')
            return;
    if (used + bytes < sizeof(subject->more_names))
        memcpy(subject->more_names + used, padded, bytes + 1);
}

/* The batch's internal commands, whose names have one byte, are left out. */
static __attribute__((noinline)) void
report_batch(struct kv_measure *measure, struct kv_conn *conn, struct bytes batch,
             uint32_t other_count, uint64_t took_ns)
{
    struct kv_batch_reader reader;
    struct subject subject = {.more_count = other_count};
    struct kv_arg *argv[2] = {NULL, NULL}; /* the first command, and the current one after it */
    size_t capacities[2] = {0, 0}, at = 0;
    struct kv_arg noted = {0};
    uint32_t argc;
    int rc = kv_batch_open(&reader, batch);
    while (rc == 0 && (rc = kv_batch_next(&reader, &argv[at], &capacities[at], &argc)) == 0) {
        if (argv[at][0].count == 1)
            continue;
        if (at == 0) {
            subject.argv = argv[at++];
            subject.argc = argc;
            continue;
        }
        subject.more_count++;
        /* Under overload every batch is slow, and most repeat one command. */
        struct kv_arg name = argv[at][0];
        bool repeats =
            noted.count == name.count && noted.data && !memcmp(noted.data, name.data, name.count);
        if (!repeats && is_slow(conn, took_ns))
            note_name(&subject, name);
        noted = name;
    }
    if (subject.argv)
        report(measure, conn, &subject, took_ns);
    else
        trace_rename(&measure->span, "INTERNAL");
    mem_free(argv[0]);
    mem_free(argv[1]);
}

void
kv_measure_end_batch(struct kv_measure *measure, struct kv_conn *conn, struct bytes batch,
                     uint32_t other_count, int status, uint64_t now_ns)
{
    if (!measure->begun_ns)
        return;
    uint64_t took_ns = stop(measure, conn->server, now_ns);
    if (measure->span.record || is_slow(conn, took_ns))
        report_batch(measure, conn, batch, other_count, took_ns);
    if (measure->span.is_current)
        skein_span_end(&measure->span, status);
}

void
kv_measure_end_command(struct kv_measure *measure, struct kv_conn *conn, const struct kv_arg *argv,
                       uint32_t argc)
{
    if (!measure->begun_ns)
        return;
    uint64_t took_ns = stop(measure, conn->server, skein_now_ns());
    if (measure->span.record || is_slow(conn, took_ns))
        report(measure, conn, &(struct subject){argv, argc}, took_ns);
    skein_span_end(&measure->span, 0);
}

/* ---- the command ---- */

static void
put_breakdown(struct wire_writer *out, const struct entry *entry)
{
    const struct slow_command *summary = &entry->summary;
    const uint64_t *ns = summary->stages.ns;
    uint64_t other_ns = summary->took_ns - summary->stages.total_ns;
    struct wire_writer text = {0};
    char context[SKEIN_TRACE_TEXT_BYTES];
    kv_local_printf(&text, "(cause=%s", summary->cause);
    for (size_t i = 0; i < TRACE_STAGE_COUNT; i++)
        kv_local_printf(&text, " %s_us=%" PRIu64, trace_stage_names[i], ns[i] / 1000);
    kv_local_printf(&text, " other_us=%" PRIu64, other_ns / 1000);
    if (summary->transaction.partition_count)
        kv_local_printf(&text, " partitions=%u conflicts=%u", summary->transaction.partition_count,
                        summary->transaction.conflict_count);
    if (entry->is_traced)
        kv_local_printf(&text, " trace=%.32s", skein_trace_format(&entry->trace, context) + 3);
    kv_local_printf(&text, ")");
    kv_reply_bulk(out, text.data, text.count);
    wire_writer_deinit(&text);
}

/* Client libraries expect exactly six fields in an entry, so what Skein adds goes after the
 * arguments, as Redis's own notes do. */
static void
put_arguments(struct wire_writer *out, const struct entry *entry)
{
    const struct slow_command *summary = &entry->summary;
    bool was_replicated = summary->stages.total_ns > 0 || summary->transaction.partition_count > 0;
    char text[200];
    kv_reply_array(out, entry->shown_count + (entry->omitted_count > 0) +
                            (summary->more_count > 0) + was_replicated);
    wire_put_raw(out, entry->arguments.data, entry->arguments.count);
    if (entry->omitted_count > 0) {
        snprintf(text, sizeof(text), "... (%u more arguments)", entry->omitted_count);
        put_text(out, text);
    }
    if (summary->more_count > 0) {
        snprintf(text, sizeof(text), "... (%u more commands%s%s)", summary->more_count,
                 entry->more_names[0] ? ":" : "", entry->more_names);
        put_text(out, text);
    }
    if (was_replicated)
        put_breakdown(out, entry);
}

static void
put_entry(struct wire_writer *out, const struct entry *entry)
{
    char address[NET_ADDR_TEXT_BYTES];
    kv_reply_array(out, 6);
    kv_reply_integer(out, (int64_t)entry->id);
    kv_reply_integer(out, (int64_t)(entry->summary.time_ms / 1000));
    kv_reply_integer(out, (int64_t)(entry->summary.took_ns / 1000));
    put_arguments(out, entry);
    put_text(out, net_addr_format(&entry->client, address));
    put_text(out, entry->client_name);
}

static void
get(struct kv_local *local, const struct kv_arg *argument)
{
    const struct kv_slowlog *slowlog = &local->server->slowlog;
    int64_t wanted = GET_COUNT_DEFAULT;
    if (argument && (!kv_resp_integer(argument->data, argument->count, &wanted) || wanted < -1)) {
        kv_reply_error(local->out, "ERR count should be greater than or equal to -1");
        return;
    }
    uint32_t count = wanted >= 0 && wanted < slowlog->count ? (uint32_t)wanted : slowlog->count;
    kv_reply_array(local->out, count);
    for (const struct skein_list *link = slowlog->entries.next; count > 0;
         count--, link = link->next)
        put_entry(local->out, LIST_ENTRY(link, struct entry, link));
}

void
kv_local_slowlog(struct kv_local *local, const struct kv_arg *argv, uint32_t argc)
{
    static const char *const help[] = {
        "SLOWLOG <subcommand> [<arg> ...]. Subcommands are:",
        "GET [<count>]",
        "    Return this node's newest entries: 10 by default, all for -1. An entry has an id, a",
        "    time, the microseconds taken, the arguments, and the client's address and name. The",
        "    last argument of a data command says where the time went.",
        "LEN",
        "    Return the number of entries.",
        "RESET",
        "    Remove all entries.",
        "HELP",
        "    Print this help.",
    };
    kv_server_collect_stats(local->server);
    if (kv_local_is(&argv[1], "get") && argc <= 3) {
        get(local, argc == 3 ? &argv[2] : NULL);
    } else if (kv_local_is(&argv[1], "len") && argc == 2) {
        kv_reply_integer(local->out, local->server->slowlog.count);
    } else if (kv_local_is(&argv[1], "reset") && argc == 2) {
        kv_slowlog_trim(&local->server->slowlog, 0);
        kv_reply_simple(local->out, "OK");
    } else if (kv_local_is(&argv[1], "help") && argc == 2) {
        kv_local_help(local, help, BASE_COUNT_OF(help));
    } else {
        kv_local_unknown_subcommand(local, &argv[1], "SLOWLOG");
    }
}
