/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Goal: run the scenes of one part of the library (scene.h), each in a world of its own.
 *
 *     sim_scenes_test [--log] PART[.SCENE] FIRST_SEED [COUNT]
 */
#include <inttypes.h>
#include <stdlib.h>

#include "core/internal.h"
#include "sim/scenes/scene.h"
#include "sim/user/user.h"
#include "sim/world/disk.h"
#include "skein/memory.h"
#include "sim/world/net.h"

static const struct {
    const char *name;
    const struct scene *scenes;
} parts[] = {{"admin", admin_scenes},
             {"admin_peers", admin_peer_scenes},
             {"admin_http", admin_http_scenes},
             {"admin_status", admin_status_scenes},
             {"data_node", data_node_scenes},
             {"reconciler", reconciler_scenes},
             {"cluster_limits", cluster_limit_scenes},
             {"gossip", gossip_scenes},
             {"formation", formation_scenes},
             {"cluster", cluster_scenes},
             {"messages", message_scenes},
             {"link", link_scenes},
             {"link_sockets", link_socket_scenes},
             {"replica", replica_scenes},
             {"requests", request_scenes},
             {"mdns", mdns_scenes},
             {"shortage", shortage_scenes}};

static struct {
    const struct scene *scene;
    char name[96];
    uint64_t seed;
    struct sim_host *host;
    bool has_begun, has_ended, shows_log;
    char log[1 << 20];
    size_t log_bytes;
} playing;

void
scene_fail(const char *file, int line, const char *what, int64_t value)
{
    printf("%s:%d: %s is %" PRId64 "; replay: sim_scenes_test --log %s %" PRIu64 "\n", file, line,
           what, value, playing.name, playing.seed);
    fflush(stdout);
    _Exit(1);
}

void
scene_sleep(uint64_t ns)
{
    EXPECT_IS(skein_sleep(skein_deadline_in(ns)), 0);
}

void
scene_poll(const char *file, int line, const char *what, uint64_t until_ns)
{
    if (skein_now_ns() >= until_ns)
        scene_fail(file, line, what, 0);
    scene_sleep(MS);
}

/* Each line ends with a NUL. */
static void
on_log(void *owner, const char *line, uint64_t bytes)
{
    if (playing.shows_log)
        printf("%.*s", (int)bytes, line);
    EXPECT(bytes < sizeof playing.log - playing.log_bytes);
    memcpy(playing.log + playing.log_bytes, line, bytes);
    playing.log_bytes += bytes;
    playing.log[playing.log_bytes++] = '\0';
}

uint32_t
scene_logged(const char *text)
{
    uint32_t count = 0;
    for (size_t at = 0; at < playing.log_bytes; at += strlen(playing.log + at) + 1)
        count += strstr(playing.log + at, text) != NULL;
    return count;
}

void
scene_forget_log(void)
{
    playing.log_bytes = 0;
}

struct skein_key
scene_key(uint32_t number)
{
    const uint8_t seed[SKEIN_KEY_SEED_BYTES] = {(uint8_t)number, (uint8_t)playing.seed};
    struct skein_key key;
    EXPECT_IS(skein_key_from_seed(&key, seed), 0);
    return key;
}

const char *
scene_text(size_t count)
{
    static char text[8192];
    EXPECT(count < sizeof text);
    memset(text, 'x', count);
    text[count] = '\0';
    return text;
}

struct sim_host *
scene_host(void)
{
    return playing.host;
}

static int
node_main(struct skein_sim *sim, uint32_t number, void *arg)
{
    if (playing.has_begun)
        return skein_sleep(SKEIN_NEVER);
    playing.has_begun = true;
    playing.host = sim->nodes[0].host;
    playing.host->sink.level = OBS_INFO;
    playing.host->sink.write = on_log;
    sim_disk_faults(playing.host->disk)->is_steady = true;
    sim_net_options(sim->world.net)->tail_per_mille = 0;
    struct skein_memory_stats before, after;
    skein_memory_stats_read(&before);
    playing.scene->run();
    skein_memory_stats_read(&after); /* of skein_alloc, whose pool is freed as a whole */
    EXPECT_IS(after.used_bytes, before.used_bytes);
    EXPECT_IS(fiber_self()->shield_depth, 0);
    playing.has_ended = true;
    return 0;
}

static int
await_end(struct skein_sim *sim, void *arg)
{
    while (sim->result.exits == 0)
        scene_sleep(SECOND);
    EXPECT(playing.has_ended);
    EXPECT_IS(playing.host->leaked_bytes, 0);
    EXPECT_IS(playing.host->leaked_file_count, 0);
    return 0;
}

static void
play(const struct scene *scene, uint64_t seed)
{
    const struct skein_sim_options options = {.seed = seed,
                                              .node_count = 1,
                                              .shard_count = 2,
                                              .node_main = node_main,
                                              .workload_main = await_end,
                                              .faults_ns = 1,
                                              .latency_ns_max = MS / 5,
                                              .time_ns_max = 3600 * SECOND};
    struct skein_sim_result result;
    playing.scene = scene;
    playing.seed = seed;
    playing.has_begun = playing.has_ended = false;
    scene_forget_log();
    if (skein_sim_run(&options, &result) < 0 || result.verdict != SKEIN_SIM_PASSED)
        scene_fail(__FILE__, __LINE__, result.why, 0);
}

int
main(int argc, char **argv)
{
    playing.shows_log = argc > 1 && strcmp(argv[1], "--log") == 0;
    argv += playing.shows_log;
    argc -= playing.shows_log;
    uint64_t first = argc > 2 ? strtoull(argv[2], NULL, 10) : 0, played_count = 0;
    uint64_t count = argc > 3 ? strtoull(argv[3], NULL, 10) : 1;
    for (size_t i = 0; argc > 2 && i < BASE_COUNT_OF(parts); i++) {
        for (const struct scene *scene = parts[i].scenes; scene->name; scene++) {
            snprintf(playing.name, sizeof playing.name, "%s.%s", parts[i].name, scene->name);
            if (strcmp(argv[1], parts[i].name) != 0 && strcmp(argv[1], playing.name) != 0)
                continue;
            for (uint64_t seed = first; seed < first + count; seed++, played_count++)
                play(scene, seed);
        }
    }
    if (played_count == 0) {
        fprintf(stderr, "usage: sim_scenes_test [--log] PART[.SCENE] FIRST_SEED [COUNT]\n");
        return 64;
    }
    printf("%" PRIu64 " scenes passed\n", played_count);
    return 0;
}
