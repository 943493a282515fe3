/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The store's state machine alone, as a follower runs it: no network, no log and no replies.
 *
 *   bench_apply COUNT RANGE WORD...
 *
 * applies COUNT commands in batches of 16. As in redis-benchmark, __rand_int__ in a word stands for
 * twelve digits of a random number below RANGE. It prints one line:
 *
 *   command  cpu_ns_per_command  table_bytes  checksum
 *
 * The checksum covers every stored byte, so two builds that print different ones cannot share a
 * cluster. Under callgrind, --toggle-collect=kv_machine_apply counts the machine's instructions.
 */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

#include "kv/command/batch.h"
#include "kv/machine/machine.h"

#define BATCH_COMMANDS 16
#define BATCHES_PER_ROUND 256
#define WORDS_MAX 16
#define WORD_BYTES_MAX 1024
#define RANDOM_MARK "__rand_int__"

static uint64_t
cpu_ns(void)
{
    struct timespec now;
    clock_gettime(CLOCK_THREAD_CPUTIME_ID, &now);
    return (uint64_t)now.tv_sec * 1000000000 + (uint64_t)now.tv_nsec;
}

static void
add_command(struct wire_writer *batch, char **words, uint32_t count, uint64_t range,
            uint64_t *state)
{
    static char texts[WORDS_MAX][WORD_BYTES_MAX];
    struct kv_arg argv[WORDS_MAX];
    for (uint32_t i = 0; i < count; i++) {
        snprintf(texts[i], sizeof(texts[i]), "%s", words[i]);
        char *mark = strstr(texts[i], RANDOM_MARK);
        if (mark) {
            *state = *state * UINT64_C(6364136223846793005) + UINT64_C(1442695040888963407);
            uint64_t number = (*state >> 24) % range;
            for (size_t at = strlen(RANDOM_MARK); at > 0; number /= 10)
                mark[--at] = (char)('0' + number % 10);
        }
        argv[i] = (struct kv_arg){(const uint8_t *)texts[i], strlen(texts[i])};
    }
    kv_batch_add(batch, argv, count);
}

int
main(int argc, char **argv)
{
    static struct wire_writer batches[BATCHES_PER_ROUND];
    const struct kv_limits limits = {
        .key_bytes_max = 1 << 16, .value_bytes_max = 1 << 20, .reply_bytes_max = 1 << 20};
    uint64_t count = argc > 3 ? strtoull(argv[1], NULL, 10) : 0;
    uint64_t range = argc > 3 ? strtoull(argv[2], NULL, 10) : 0;
    uint64_t done = 0, spent_ns = 0, state = 1;
    struct kv_machine_stats stats;
    void *machine;
    if (count == 0 || range == 0 || argc - 3 > WORDS_MAX) {
        fprintf(stderr, "usage: bench_apply COUNT RANGE WORD...\n");
        return 64;
    }
    mem_prefer_huge_pages();
    if (kv_machine_ops.open(&machine, "", NULL) < 0)
        return 1;
    while (done < count) {
        size_t batch_count = 0;
        for (; batch_count < BATCHES_PER_ROUND && done < count; batch_count++) {
            kv_batch_begin(&batches[batch_count], &limits);
            for (size_t i = 0; i < BATCH_COMMANDS && done < count; i++, done++)
                add_command(&batches[batch_count], argv + 3, (uint32_t)argc - 3, range, &state);
        }
        uint64_t begun_ns = cpu_ns();
        for (size_t i = 0; i < batch_count; i++) {
            const struct replica_command command = {
                .time_ms = 1, .data = bytes_borrow(batches[i].data, batches[i].count)};
            kv_machine_ops.apply(machine, &command, NULL);
        }
        spent_ns += cpu_ns() - begun_ns;
    }
    kv_machine_stats(machine, &stats);
    printf("%s\t%" PRIu64 "\t%" PRIu64 "\t%08" PRIx32 "\n", argv[3], spent_ns / count,
           stats.table.memory_bytes, kv_machine_checksum(machine));
    kv_machine_ops.close(machine);
    for (size_t i = 0; i < BATCHES_PER_ROUND; i++)
        wire_writer_deinit(&batches[i]);
    return 0;
}
