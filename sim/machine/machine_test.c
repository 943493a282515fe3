/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Goal: the state machine keeps the promises that no reply of a healthy node shows.
 *
 *     sim_machine_test PART [SEED]
 *
 * PART is the name of another file in this folder, without its extension.
 */
#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "kv/command/edition.h"
#include "kv/machine/machine_internal.h"
#include "kv/machine/scripting.h"
#include "sim/machine/rig.h"
#include "sim/world/heap.h"

static char replay[64];

void
sim_rig_require(bool holds, const char *format, ...)
{
    if (holds)
        return;
    va_list args;
    va_start(args, format);
    vprintf(format, args);
    va_end(args);
    printf("\nreplay: sim_machine_test %s\n", replay);
    exit(1);
}

void
sim_rig_open(struct sim_rig *rig)
{
    *rig = (struct sim_rig){.time_ms = UINT64_C(1767225600000),
                            .edition = KV_EDITION,
                            .limits = {1 << 16, 1 << 26, 1 << 26}};
    int rc = kv_machine_ops.open(&rig->machine, "", NULL);
    skein_assert(rc == 0);
    rig->keys = kv_machine_keys(rig->machine);
}

void
sim_rig_close(struct sim_rig *rig)
{
    kv_machine_ops.close(rig->machine);
    wire_writer_deinit(&rig->batch);
    wire_writer_deinit(&rig->reply);
}

void
sim_rig_add(struct sim_rig *rig, const struct kv_arg *argv, uint32_t argc)
{
    if (rig->batch.count == 0) {
        kv_batch_begin(&rig->batch, &rig->limits);
        kv_batch_require(&rig->batch, rig->edition);
    }
    kv_batch_add_in(&rig->batch, &rig->context, argv, argc);
}

/* Appends what the first character or abbreviation of @text stands for, and returns the rest. */
static const char *
expand(const char *text, bool decodes, struct wire_writer *out)
{
    char *end;
    if (decodes && strncmp(text, "\\x", 2) == 0) {
        wire_put_u8(out, (uint8_t)strtoul((char[]){text[2], text[3], 0}, NULL, 16));
        return text + 4;
    }
    if (strncmp(text, "$[", 2) != 0) {
        wire_put_u8(out, (uint8_t)*text);
        return text + 1;
    }
    for (unsigned long left = strtoul(text + 2, &end, 10); left > 0; left--)
        for (const char *at = *end == ':' ? end + 1 : "x]"; *at != ']';)
            at = expand(at, decodes, out);
    return strchr(end, ']') + 1;
}

void
sim_split(const char *line, struct sim_request *request)
{
    struct wire_writer word = {0};
    while (*(line += strspn(line, " "))) {
        bool is_quoted = *line == '\'';
        for (line += is_quoted, word.count = 0; *line && *line != (is_quoted ? '\'' : ' ');)
            line = expand(line, true, &word);
        line += is_quoted;
        sim_request_add(request, word.count ? (const char *)word.data : "", word.count);
    }
    wire_writer_deinit(&word);
}

static bool
fits(const char *text, const char *pattern)
{
    const char *gap = strstr(pattern, "...");
    if (!gap)
        return strcmp(text, pattern) == 0;
    size_t count = (size_t)(gap - pattern);
    if (strncmp(text, pattern, count) != 0)
        return false;
    for (text += count; !fits(text, gap + 3); text++)
        if (!*text)
            return false;
    return true;
}

bool
sim_fits(const char *text, const char *pattern)
{
    struct wire_writer expanded = {0};
    while (*pattern)
        pattern = expand(pattern, false, &expanded);
    wire_put_u8(&expanded, 0);
    bool is_fit = fits(text, (const char *)expanded.data);
    wire_writer_deinit(&expanded);
    return is_fit;
}

void
sim_rig_write(struct sim_rig *rig, const char *format, ...)
{
    struct sim_request request = {0};
    char line[1024];
    va_list args;
    va_start(args, format);
    vsnprintf(line, sizeof line, format, args);
    va_end(args);
    sim_split(line, &request);
    sim_rig_add(rig, request.argv, request.argc);
    sim_request_deinit(&request);
}

struct replica_command
sim_rig_take_batch(struct sim_rig *rig)
{
    struct bytes data = bytes_copy(rig->batch.data, rig->batch.count);
    rig->batch.count = rig->reply.count = 0;
    return (struct replica_command){
        .time_ms = rig->time_ms, .now_ms = rig->time_ms, .edition = rig->edition, .data = data};
}

static const char *
finish(struct sim_rig *rig, struct replica_command *command)
{
    const struct keyspace *keys = rig->keys;
    sim_rig_require(!keys->db && !keys->origin && !keys->query_ms && !keys->reading &&
                        kv_machine_of(rig->machine)->scripting->mode == KV_SCRIPT_REPLAY,
                    "the context of a batch outlasts it");
    bytes_unref(&command->data);
    wire_put_u8(&rig->reply, 0);
    rig->reply.count--;
    return (const char *)rig->reply.data;
}

const char *
sim_rig_apply(struct sim_rig *rig)
{
    const struct replica_resolver_ops *resolver = kv_machine_ops.resolver;
    struct replica_command command = sim_rig_take_batch(rig);
    if (resolver->is_needed(command.data, rig->edition)) {
        resolver->begin(rig->machine);
        (void)resolver->resolve(rig->machine, &command,
                                REPLICA_RESOLVE_NEEDED | REPLICA_RESOLVE_LONG, &rig->batch);
        resolver->end(rig->machine);
        bytes_unref(&command.data);
        command = sim_rig_take_batch(rig);
    }
    kv_machine_ops.apply(rig->machine, &command, &rig->reply);
    return finish(rig, &command);
}

const char *
sim_rig_query(struct sim_rig *rig)
{
    struct replica_command command = sim_rig_take_batch(rig);
    kv_machine_ops.query(rig->machine, &command, &rig->reply);
    return finish(rig, &command);
}

int
main(int argc, char **argv)
{
    static const struct {
        const char *name;
        void (*check)(uint64_t seed);
    } parts[] = {{"answers", sim_check_answers},     {"batches", sim_check_batches},
                 {"contracts", sim_check_contracts}, {"damage", sim_check_damage},
                 {"estimates", sim_check_estimates}, {"eviction", sim_check_eviction},
                 {"fences", sim_check_fences},       {"files", sim_check_files},
                 {"formats", sim_check_formats},     {"geometry", sim_check_geometry},
                 {"growth", sim_check_growth},       {"isolation", sim_check_isolation},
                 {"libraries", sim_check_libraries}, {"overlays", sim_check_overlays},
                 {"patience", sim_check_patience},   {"payloads", sim_check_payloads},
                 {"shares", sim_check_shares},       {"steps", sim_check_steps},
                 {"tables", sim_check_tables},       {"traces", sim_check_traces},
                 {"transfer", sim_check_transfer},   {"turns", sim_check_turns}};
    uint64_t seed = argc > 2 ? strtoull(argv[2], NULL, 10) : 1;
    for (size_t i = 0; argc > 1 && i < BASE_COUNT_OF(parts); i++) {
        if (strcmp(argv[1], parts[i].name) != 0)
            continue;
        snprintf(replay, sizeof replay, "%s %" PRIu64, parts[i].name, seed);
        sim_heap_enter();
        parts[i].check(seed);
        size_t leaked_bytes = sim_heap_leave();
        sim_rig_require(leaked_bytes == 0, "%zu bytes were not freed", leaked_bytes);
        return 0;
    }
    fprintf(stderr, "usage: sim_machine_test PART [SEED]\n");
    return 64;
}
