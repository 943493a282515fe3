/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Goal: the state machine keeps the promises that no reply of a healthy node shows.
 *
 *     sim_machine_test PART [SEED]
 *
 * PART is the name of another file in this folder.
 */
#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "kv/command/edition.h"
#include "sim/machine/rig.h"
#include "sim/world/heap.h"

#define WORD_COUNT_MAX 32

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
    kv_batch_add_in(&rig->batch, rig->context, argv, argc);
}

void
sim_rig_write(struct sim_rig *rig, const char *format, ...)
{
    struct kv_arg argv[WORD_COUNT_MAX];
    char line[1024];
    uint32_t argc = 0;
    va_list args;
    va_start(args, format);
    vsnprintf(line, sizeof line, format, args);
    va_end(args);
    for (const char *at = line; *(at += strspn(at, " "));) {
        bool is_quoted = *at == '\'';
        size_t bytes = strcspn(at += is_quoted, is_quoted ? "'" : " ");
        skein_assert(argc < WORD_COUNT_MAX);
        argv[argc++] = (struct kv_arg){(const uint8_t *)at, bytes};
        at += bytes + is_quoted;
    }
    sim_rig_add(rig, argv, argc);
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
    } parts[] = {{"estimates", sim_check_estimates}, {"eviction", sim_check_eviction},
                 {"isolation", sim_check_isolation}, {"damage", sim_check_damage},
                 {"growth", sim_check_growth},       {"patience", sim_check_patience},
                 {"transfer", sim_check_transfer},   {"geometry", sim_check_geometry},
                 {"payloads", sim_check_payloads},   {"shares", sim_check_shares}};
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
