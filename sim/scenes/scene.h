/* SPDX-License-Identifier: Apache-2.0 */
#ifndef SIM_SCENE_H
#define SIM_SCENE_H

#include <stdio.h>
#include <string.h>

#include "base/mem.h"
#include "base/wire.h"
#include "sim/world/world.h"
#include "skein/fiber.h"
#include "skein/file.h"
#include "skein/key.h"
#include "skein/sim.h"

/*
 * A scene is to the library what a dialogue is to the store. It is a function that runs on one
 * simulated machine with two shards and no faults, plays the user or the peer of one component, and
 * says what must happen and how soon. It must free its memory and close its files and sockets.
 */

#define MS SIM_MS
#define SECOND SIM_SECOND

struct scene {
    const char *name; /* NULL ends a table */
    void (*run)(void);
};

#define SCENE(run) \
    {              \
#run, run  \
    }

extern const struct scene admin_scenes[], admin_http_scenes[], admin_peer_scenes[],
    admin_status_scenes[], cluster_limit_scenes[], data_node_scenes[], link_socket_scenes[],
    reconciler_scenes[];
extern const struct scene gossip_scenes[], formation_scenes[], cluster_scenes[], message_scenes[],
    link_scenes[], replica_scenes[], request_scenes[], mdns_scenes[], shortage_scenes[];

/* scene_fail - print the place and the command that replays the scene, and end the process. */
_Noreturn void scene_fail(const char *file, int line, const char *what, int64_t value);

static inline void
scene_expect(const char *file, int line, const char *what, int64_t value, int64_t low, int64_t high)
{
    if (value < low || value > high)
        scene_fail(file, line, what, value);
}

static inline void
scene_expect_equal(const char *file, int line, const char *what, int64_t value, int64_t wanted)
{
    scene_expect(file, line, what, value, wanted, wanted);
}

#define EXPECT(holds) scene_expect_equal(__FILE__, __LINE__, #holds, !!(holds), 1)
#define EXPECT_IS(value, wanted) \
    scene_expect_equal(__FILE__, __LINE__, #value, (int64_t)(value), (int64_t)(wanted))
#define EXPECT_IN(value, low, high) \
    scene_expect(__FILE__, __LINE__, #value, (int64_t)(value), (int64_t)(low), (int64_t)(high))

/* AWAIT - look every millisecond until @holds, and fail after @ns. */
#define AWAIT(holds, ns)                                       \
    for (uint64_t until_ns = skein_deadline_in(ns); !(holds);) \
    scene_poll(__FILE__, __LINE__, #holds, until_ns)
void scene_poll(const char *file, int line, const char *what, uint64_t until_ns);

void scene_sleep(uint64_t ns);
/* scene_logged - count the log lines that contain @text. */
uint32_t scene_logged(const char *text);
void scene_forget_log(void);
/* scene_key - the same key for the same @number. */
struct skein_key scene_key(uint32_t number);
/* scene_text - @count times "x", valid until the next call. */
const char *scene_text(size_t count);
/* scene_host - the machine, whose disk and allocations a scene may make fail. */
struct sim_host *scene_host(void);

#endif
