/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Goal: the state machine answers as it did. The simulator's reference machines run the same code
 * as the nodes, so they agree with a command that has become wrong everywhere. replies.txt has a
 * digest for each command and edition, of its replies, its events and the values that it leaves,
 * over a fixed series of generated calls. The series depends only on the command's name, its syntax
 * and the generator.
 *
 * The digests say that nothing has changed, not that it was right: model.lua and the comparisons
 * with Redis do that. Nodes of different versions apply one log, so a changed write of a released
 * edition is a bug, or needs a new edition.
 *
 *     sim_replies_test                 compare with replies.txt
 *     sim_replies_test --show NAME     print what is digested, to compare two builds with diff
 *     sim_replies_test --write         accept the present behaviour
 */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/crc32c.h"
#include "db/redis/reply.h"
#include "kv/command/edition.h"
#include "kv/machine/machine.h"
#include "kv/rdb/rdb.h"
#include "sim/commands/generate.h"

#define DIGESTS_PATH SOURCE_DIR "/sim/commands/replies.txt"
#define SCRIPTS_PATH SOURCE_DIR "/tests/redis_scripts.txt"
#define BEGIN_MS UINT64_C(1767225600000)
#define CALL_COUNT 160
#define LINE_BYTES 2048
#define VARIANT_COUNT 12
#define DAMAGED_COUNT 3000
#define PAYLOAD_TAIL_BYTES 10 /* the version and the checksum */

struct series {
    struct sim_generator generator;
    void *machine;
    uint8_t edition;
    bool is_shown, is_digested; /* the latter is false while keys are prepared */
    uint32_t digest;
};

struct report {
    const char *shown; /* the name of --show, or NULL */
    struct wire_writer lines;
};

static uint64_t
below(struct series *series, uint64_t limit)
{
    return prng_below(&series->generator.random, limit);
}

static void
note(struct series *series, const char *what, const void *data, size_t count)
{
    if (!series->is_digested)
        return;
    series->digest = crc32c(series->digest + (uint32_t)count, count ? data : "", count);
    if (!series->is_shown)
        return;
    printf("%s ", what);
    for (const uint8_t *at = data; count > 0; at++, count--)
        printf(*at >= ' ' && *at <= '~' ? "%c" : "\\x%02x", *at);
    printf("\n");
}

static void
on_event(void *owner, char kind, const char *name, uint8_t db, struct kv_arg key)
{
    char text[64];
    note(owner, "event", text, (size_t)snprintf(text, sizeof text, "%c %.40s %u", kind, name, db));
    note(owner, "  of", key.data, key.count);
}

static void
on_changed(void *owner, const struct kv_arg *key, uint64_t origin)
{
    note(owner, "changed", key ? key->data : NULL, key ? key->count : 0);
}

/* As DUMP has them, which does not depend on how the machine keeps them. */
static void
note_values(struct series *series, const struct sim_request *request)
{
    const struct kv_command *command = kv_command_find(request->argv[0]);
    struct keyspace *keys = kv_machine_keys(series->machine);
    if (!series->is_digested || command->kind != KV_WRITE ||
        !kv_command_arity_ok(command, request->argc))
        return;
    struct kv_key_range range = kv_command_keys(command, request->argv, request->argc);
    for (uint32_t i = 0; i < kv_key_count(range); i++) {
        struct kv_arg key = request->argv[kv_key_at(range, i)];
        struct rdb_writer writer = {.flush_bytes = SIZE_MAX};
        struct keyspace_entry entry;
        if (kv_keyspace_get(keys, key, &entry)) {
            wire_put_u64(&writer.out, entry.expiry_ms);
            rdb_write_value(&writer, keys, key, &entry);
            kv_keyspace_entry_deinit(&entry);
        }
        note(series, "value", writer.out.data, writer.out.count);
        wire_writer_deinit(&writer.out);
    }
}

/* As the leader does, it first turns a script into its effects. */
static void
execute(struct series *series, const struct sim_request *request, struct wire_writer *out)
{
    const struct kv_limits limits = {1 << 16, 1 << 20, 1 << 24};
    const struct replica_resolver_ops *resolver = kv_machine_ops.resolver;
    const struct kv_context context = {.resp3 = series->edition >= KV_EDITION_TYPES &&
                                                below(series, 3) == 0};
    struct wire_writer batch = {0};
    kv_batch_begin(&batch, &limits);
    kv_batch_require(&batch, series->edition);
    kv_batch_add_in(&batch, context, request->argv, request->argc);
    series->generator.wall_ms += below(series, 20);
    struct replica_command command = {.time_ms = series->generator.wall_ms,
                                      .edition = series->edition,
                                      .data = bytes_copy(batch.data, batch.count)};
    if (resolver->is_needed(command.data, series->edition)) {
        batch.count = 0;
        resolver->begin(series->machine);
        (void)resolver->resolve(series->machine, &command,
                                REPLICA_RESOLVE_NEEDED | REPLICA_RESOLVE_LONG, &batch);
        resolver->end(series->machine);
        bytes_unref(&command.data);
        command.data = bytes_copy(batch.data, batch.count);
    }
    kv_machine_ops.apply(series->machine, &command, out);
    bytes_unref(&command.data);
    wire_writer_deinit(&batch);
}

/* It empties @request. */
static void
run(struct series *series, struct sim_request *request)
{
    struct wire_writer out = {0};
    struct redis_scan scan = {0};
    struct skein_redis_reply reply;
    for (uint32_t i = 0; i < request->argc; i++)
        note(series, i ? " " : "call", request->argv[i].data, request->argv[i].count);
    execute(series, request, &out);
    note(series, "reply", out.data, out.count);
    note_values(series, request);
    if (redis_scan(&scan, (const char *)out.data, out.count, KV_REPLY_BYTES_MAX) == 1 &&
        redis_build(&scan, (const char *)out.data, &reply) == 0) {
        sim_generator_learn(&series->generator, request, &reply);
        skein_redis_reply_deinit(&reply);
    }
    wire_writer_deinit(&out);
    sim_request_deinit(request);
}

/* ---- the series ---- */

/* What gives the commands of a group something to work on. The last row is for all others. */
static const struct {
    const char *group, *syntax;
} preparations[] = {
    {"string", "SET key value [PX ms]"},
    {"bitmap", "SETBIT key offset 1|SETBIT key offset 1|SET key value"},
    {"hyperloglog", "PFADD key <element element element element>+"},
    {"list", "RPUSH key <element element>+"},
    {"hash", "HSET key <field value>+|HSET key <field value>+|HPEXPIRE key ms FIELDS 1 field"},
    {"set", "SADD key <member member>+|SADD key <number number>+"},
    {"sorted-set", "ZADD key <score member>+|ZADD key <1 member>+"},
    {"geo", "GEOADD key <longitude latitude member>+"},
    {"stream", "XADD key * <field value>+|XADD key * field value|XGROUP CREATE key group 0|"
               "XREADGROUP GROUP group consumer COUNT count STREAMS key '>|XDEL key id"},
    {"scripting", "FUNCTION LOAD REPLACE library|FUNCTION DUMP"},
    {"", "DUMP key|PEXPIRE key ms|RPUSH key <score score>+"}};

static void
prepare(struct series *series, const struct kv_command *command, uint32_t count)
{
    const char *group = kv_group_name(command->group);
    size_t row = 0;
    while (*preparations[row].group && strcmp(preparations[row].group, group) != 0)
        row++;
    series->is_digested = false;
    while (count-- > 0) {
        struct sim_request request = {0};
        bool is_general = !*preparations[row].group;
        if (below(series, is_general ? 2 : 8) == 0)
            sim_generate_fill(&series->generator, below(series, 6) ? SIM_SMALL_FILL_COUNT : 200,
                              &request);
        else if (!sim_generate_repair(&series->generator, &request))
            sim_generate_syntax(&series->generator, group, preparations[row].syntax, &request);
        run(series, &request);
    }
    series->is_digested = true;
}

static void
call_command(struct series *series, const char *name)
{
    const struct kv_command *command =
        kv_command_find((struct kv_arg){(const uint8_t *)name, strlen(name)});
    prepare(series, command, 30);
    for (int i = 0; i < CALL_COUNT; i++) {
        struct sim_request request = {0};
        prepare(series, command, command->kind == KV_WRITE || below(series, 2));
        sim_generate(&series->generator, command, &request);
        if (below(series, 5) == 0)
            sim_generate_mistake(&series->generator, &request);
        run(series, &request);
    }
}

static void
call_script(struct series *series, const char *text, size_t bytes)
{
    struct sim_request request = {0};
    sim_request_word(&request, "EVAL");
    sim_request_add(&request, text, bytes);
    sim_generate_syntax(&series->generator, "", "2 'k 'h 10 'word", &request);
    run(series, &request);
}

/* The scripts that are compared with Redis', but for those that run into a limit. */
static void
call_compared_scripts(struct series *series, const char *name)
{
    char line[LINE_BYTES];
    FILE *file = fopen(SCRIPTS_PATH, "re");
    skein_assert(file);
    while (fgets(line, sizeof line, file)) {
        const char *text = line + strspn(line, "~ ");
        if (!strchr("#\n", *line) && !strstr(line, "while true"))
            call_script(series, text, strcspn(text, "\n"));
    }
    fclose(file);
}

/* The checking scripts, also cut short and without one character, for the errors of each part of
 * the language. The first has a loop that could become endless. */
static void
call_checking_scripts(struct series *series, const char *name)
{
    size_t count =
        series->edition == KV_EDITION_SCRIPT ? SIM_FROZEN_SCRIPT_COUNT : sim_checking_script_count;
    for (size_t i = 0; i < count; i++) {
        const char *text = sim_checking_scripts[i];
        size_t bytes = strlen(text);
        char variant[LINE_BYTES];
        skein_assert(bytes < sizeof variant);
        call_script(series, text, bytes);
        for (int j = 0; j < (series->edition == KV_EDITION_SCRIPT ? 10 : 1) * VARIANT_COUNT; j++) {
            size_t at = below(series, bytes);
            memcpy(variant, text, at);
            memcpy(variant + at, text + at + 1, bytes - at - 1);
            call_script(series, variant, i == 0 || j % 4 == 0 ? at : bytes - 1);
        }
    }
}

/* Payloads of Skein and of Redis with one byte changed, under a checksum that fits again. */
static void
restore_damaged(struct series *series, const char *name)
{
    const struct kv_command *dump = kv_command_find((struct kv_arg){(const uint8_t *)"dump", 4});
    for (int i = 0; i < DAMAGED_COUNT; i++) {
        struct sim_request request = {0};
        prepare(series, dump, 1);
        sim_generate_syntax(&series->generator, "", "RESTORE 'damaged 0 payload REPLACE", &request);
        uint8_t *data = (uint8_t *)request.argv[3].data;
        size_t bytes = request.argv[3].count;
        if (bytes > PAYLOAD_TAIL_BYTES) {
            uint8_t *at = data + below(series, below(series, 4) ? bytes - PAYLOAD_TAIL_BYTES : 1);
            *at = (uint8_t)(below(series, 2) ? *at + below(series, 5) - 2 : below(series, 256));
            wire_store(data + bytes - 8, rdb_crc64(0, data, bytes - 8), 8);
        }
        run(series, &request);
    }
}

static void
digest(struct report *report, const char *name, uint8_t edition,
       void (*call)(struct series *series, const char *name))
{
    struct series series = {.edition = edition, .is_shown = report->shown, .is_digested = true};
    char line[96], suffix[8] = "";
    if (report->shown && strcmp(report->shown, name) != 0)
        return;
    sim_generator_init(&series.generator, crc32c(0, name, strlen(name)));
    series.generator.wall_ms = BEGIN_MS;
    int rc = kv_machine_ops.open(&series.machine, "", NULL);
    skein_assert(rc == 0);
    kv_machine_keys(series.machine)->listener =
        (struct keyspace_listener){.owner = &series, .event = on_event, .changed = on_changed};
    call(&series, name);
    kv_machine_ops.close(series.machine);
    sim_generator_deinit(&series.generator);
    /* A new edition changes only the lines of the commands that it changes. */
    if (edition < KV_EDITION)
        snprintf(suffix, sizeof suffix, "@%u", edition);
    wire_put_raw(&report->lines, line,
                 (size_t)snprintf(line, sizeof line, "%.60s%s %08" PRIx32 "\n", name, suffix,
                                  series.digest));
}

static void
digest_all(struct report *report)
{
    const struct kv_command *command;
    for (size_t i = 0; (command = kv_command_at(i)); i++) {
        /* The server turns these into other commands, and MEMORY estimates. */
        if (command->kind == KV_LOCAL || command->publishes || strstr(command->name, "evalsha") ||
            strcmp(command->name, "memory") == 0)
            continue;
        digest(report, command->name, KV_EDITION, call_command);
        if (command->revised)
            digest(report, command->name, KV_EDITION_TYPES, call_command);
    }
    digest(report, "eval", KV_EDITION_SCRIPT, call_command);
    digest(report, "checking-scripts", KV_EDITION, call_checking_scripts);
    digest(report, "checking-scripts", KV_EDITION_SCRIPT, call_checking_scripts);
    digest(report, "compared-scripts", KV_EDITION, call_compared_scripts);
    digest(report, "compared-scripts", KV_EDITION_SCRIPT, call_compared_scripts);
    digest(report, "damaged-payloads", KV_EDITION, restore_damaged);
    wire_put_u8(&report->lines, 0);
}

/* **Returns** how many of @lines the file lacks. */
static uint32_t
compare(const char *lines, FILE *file)
{
    struct wire_writer stored = {0};
    char line[LINE_BYTES] = "\n";
    uint32_t count = 0, changed_count = 0;
    do
        wire_put_raw(&stored, line, strlen(line));
    while (fgets(line, sizeof line, file));
    wire_put_u8(&stored, 0);
    for (const char *at = lines; *at; at += strlen(line) - 1, count++) {
        snprintf(line, sizeof line, "\n%.*s\n", (int)strcspn(at, "\n"), at);
        if (!strstr((const char *)stored.data, line) && ++changed_count)
            printf("new or changed: %s", line + 1);
    }
    printf("%u of %u digests differ%s\n", changed_count, count,
           changed_count ? "; see sim_replies_test --show NAME, and --write if that is meant" : "");
    wire_writer_deinit(&stored);
    return changed_count;
}

int
main(int argc, char **argv)
{
    bool writes = argc == 2 && strcmp(argv[1], "--write") == 0;
    struct report report = {.shown = argc == 3 && strcmp(argv[1], "--show") == 0 ? argv[2] : NULL};
    if (argc > 1 && !writes && !report.shown) {
        fprintf(stderr, "usage: sim_replies_test [--show NAME | --write]\n");
        return 64;
    }
    digest_all(&report);
    const char *lines = (const char *)report.lines.data;
    FILE *file = fopen(DIGESTS_PATH, writes ? "we" : "re");
    bool failed = !file;
    if (!file)
        perror(DIGESTS_PATH);
    else if (writes)
        failed = fprintf(file, "# Written by sim_replies_test --write.\n%s", lines) < 0;
    else
        failed = compare(lines, file) > 0;
    failed |= file && fclose(file) != 0;
    wire_writer_deinit(&report.lines);
    return failed;
}
