/* SPDX-License-Identifier: Apache-2.0 */
/* skein follow: the flags, the messages, and starting again after a lost connection. */
#include <stdarg.h>
#include <stdio.h>
#include <strings.h>

#include "app/commands.h"
#include "app/follow/follow.h"
#include "base/text/escape.h"
#include "skein/shard.h"

#define FIELD(member) FLAGS_FIELD(struct follow_options, member)

static const struct flags_row rows[] = {
    {"source", "URL", NULL,
     "The Redis or Valkey server, or any node of a Redis Cluster, as "
     "redis://USER:PASSWORD@HOST:PORT or rediss://HOST?cacert=FILE.",
     flags_parse_text, FIELD(source_url), .secret = true},
    {"connect", "LIST", NODES_DEFAULT, "Client addresses of the nodes, separated by commas.",
     nodes_parse, FIELD(nodes)},
    {"cut-over", NULL, NULL,
     "Catch up, compare both sides, pause the source's writes, and exit once the sides are equal.",
     flags_parse_switch, FIELD(cut_over)},
    {"writers-stopped", NULL, NULL,
     "With --cut-over: do not pause the source, because nothing writes to it any more.",
     flags_parse_switch, FIELD(writers_stopped)},
    {"failover-stopped", NULL, NULL,
     "With --cut-over: confirm that no Sentinel will promote a replica while the source is paused.",
     flags_parse_switch, FIELD(failover_stopped)},
    {"replace", NULL, NULL,
     "If the cluster is not a copy of this source, delete all its keys and functions first.",
     flags_parse_switch, FIELD(replace), .env = "follow-replace"},
    {"skip-modules", NULL, NULL,
     "Leave out the data of modules, such as JSON keys and search indexes, and list what was left "
     "out.",
     flags_parse_switch, FIELD(skip_modules)},
    {"temporary-dir", "DIR", "/var/tmp", "Where the source's snapshot is kept while it is loaded.",
     flags_parse_text, FIELD(temporary_dir)},
    {"buffer-bytes", "BYTES", "1G", "Memory for writes that are received and not yet applied.",
     flags_parse_bytes, FIELD(buffer_bytes), 1 << 20, UINT64_C(1) << 40},
    {"timeout-ms", "MS", "300000", "Give up when either side has not answered for this long.",
     flags_parse_number, FIELD(timeout_ns), 1, 86400000, 1000000},
    NODES_ACCESS_ROWS(struct follow_options),
};

static const struct flags_command follow_command = {
    .name = "follow",
    .usage = "--source URL [OPTION...]",
    .summary = "copy a running Redis or Valkey, and keep up with its writes",
    .details =
        "Stop it at any time; the same command continues where it left off. The\n"
        "cluster refuses other clients' writes until a run with --cut-over has exited with 0.",
    .rows = rows,
    .row_count = BASE_COUNT_OF(rows),
};

int
follow_fail(struct follow *follow, int rc, const char *format, ...)
{
    char text[sizeof follow->why]; /* an argument may be the earlier reason */
    va_list arguments;
    va_start(arguments, format);
    vsnprintf(text, sizeof text, format, arguments);
    va_end(arguments);
    memcpy(follow->why, text, sizeof text);
    return rc;
}

void
follow_say(struct follow *follow, const char *format, ...)
{
    char note[sizeof follow->tell.said];
    va_list arguments;
    va_start(arguments, format);
    vsnprintf(note, sizeof note, format, arguments);
    va_end(arguments);
    if (tell_is_due(&follow->tell, note, skein_now_ns()))
        fprintf(stderr, "%s\n", note);
}

const char *
follow_quote(struct kv_arg text, char out[256])
{
    return escape_name(text.data, text.count, out, 256);
}

bool
follow_is(struct kv_arg text, const char *word)
{
    return text.count == strlen(word) &&
           strncasecmp((const char *)text.data, word, text.count) == 0;
}

bool
follow_begins(const struct kv_reply *reply, const char *prefix)
{
    return reply->type == KV_REPLY_ERROR && reply->text.count >= strlen(prefix) &&
           memcmp(reply->text.data, prefix, strlen(prefix)) == 0;
}

const struct kv_reply *
follow_field(const struct kv_reply *map, const char *name)
{
    static const struct kv_reply empty = {.type = KV_REPLY_NULL};
    for (size_t i = 0; i + 1 < map->element_count; i += 2)
        if (follow_is(follow_text_of(&map->elements[i]), name))
            return &map->elements[i + 1];
    return &empty;
}

/* One connection to the source, from the marker on. *@out_synced: the source has accepted it. */
static int
follow_once(struct follow *follow, bool *out_synced)
{
    follow->suspects = follow_keys_open();
    follow->is_comparing = false;
    int rc = follow_target_open(follow);
    if (rc == 0)
        rc = follow_sources_open(follow);
    if (rc == 0)
        rc = follow_sync(follow);
    *out_synced = rc == 0;
    if (rc == 0)
        rc = follow->options->cut_over ? follow_cut_over(follow) : follow_keep_up(follow);
    if (rc == -SKEIN_EAGAIN && *out_synced)
        rc = follow_drain(follow);
    follow_sources_close(follow);
    follow_target_close(&follow->target);
    follow->suspects->ops->close(follow->suspects);
    return rc;
}

static int
follow_main(void *arg)
{
    struct follow *follow = mem_zalloc(sizeof *follow);
    uint64_t give_up_ns = 0; /* a source that was never reached is more likely a mistake */
    bool synced;
    int rc;
    follow->options = arg;
    skein_waitq_init(&follow->arrived);
    follow->may_replace = follow->options->replace;
    follow->left_out = follow_keys_open();
    follow->commands = follow_keys_open();
    while ((rc = follow_once(follow, &synced)) == -SKEIN_EAGAIN || rc == FOLLOW_OVERTAKEN) {
        if (synced || rc == FOLLOW_OVERTAKEN)
            give_up_ns = skein_deadline_in(follow->options->timeout_ns);
        if (skein_now_ns() >= give_up_ns)
            break;
        follow_say(follow, "reconnecting: %s", follow->why);
        (void)skein_sleep(skein_deadline_in(SECOND_NS / 5));
    }
    if (rc < 0 && !nodes_denied())
        fprintf(stderr, "skein follow: %s\n", follow->why);
    follow->left_out->ops->close(follow->left_out);
    follow->commands->ops->close(follow->commands);
    mem_free(follow);
    return rc < 0;
}

int
cmd_follow(int argc, char **argv)
{
    struct follow_options options = {0};
    char **arguments;
    int count;
    enum flags_outcome outcome =
        flags_parse(&follow_command, argc - 1, argv + 1, &options, &arguments, &count);
    if (outcome != FLAGS_RUN)
        return flags_exit(outcome);
    if (!options.source_url || (options.writers_stopped && !options.cut_over)) {
        fprintf(stderr, "skein follow: %s\n",
                options.source_url ? "--writers-stopped needs --cut-over"
                                   : "name the server to copy, as in --source redis://db:6379");
        return FLAGS_EXIT_USAGE;
    }
    return nodes_run("follow", &options.nodes, follow_main, &options);
}
