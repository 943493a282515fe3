/* SPDX-License-Identifier: Apache-2.0 */
#ifndef SIM_WORLD_H
#define SIM_WORLD_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/arena.h"
#include "base/list.h"
#include "base/mem.h"
#include "base/prng.h"
#include "base/units.h"
#include "core/backend.h"
#include "core/stand_in.h"
#include "skein/shard.h"
#include "obs/log.h"
#include "sim/world/trace.h"

/*
 * The simulated world runs on one thread, in virtual time, and draws everything from one seed.
 *
 *   event queue (time, sequence) --> a backend completes an op --> skein_shard_turn of its host
 *        ^                                                              |
 *        +------- disk, network, link, faults: events later <-----------+ ops submitted
 *
 * A host is a machine: an arena (all memory of the code on it), a shard, a backend, sockets, and,
 * for nodes of the cluster, a disk that outlives crashes. Hosts 1..n are nodes; the last one is the
 * clients'.
 *
 * Memory: whatever runs on a host allocates in its arena; the world's own things live in the C
 * library's heap. Each function of sim/ that host code can reach (the backend's ops, the link's)
 * therefore begins by making NULL the current arena and ends by putting the previous one back.
 *
 * A crash does not unwind: the shard is abandoned, the arena dropped, the ops in flight forgotten
 * after the disk has decided at random which of its ops took effect.
 */

#define SIM_HOST_MAX 17     /* hosts on simulated links: 15 nodes, the clients, one spare */
#define SIM_MACHINE_MAX 255 /* hosts on the simulated network */
#define SIM_SHARD_MAX 4
/* Virtual time begins here and not at 0, so that earlier times can be expressed. */
#define SIM_TIME_START SECOND_NS
/* The wall clock starts at 2026-01-01T00:00:00Z. */
#define SIM_WALL_START 1767225600000000000ull
#define SIM_ARENA_LIMIT_BYTES ((size_t)768 << 20)

struct sim_world;
struct sim_host;
struct sim_disk;
struct sim_net;
struct sim_op;
struct sim_link;
struct launch;

/* A scheduled event, which is owned by the struct that embeds it. It is taken off the queue before
 * `fire` is called, once. */
struct sim_event {
    uint64_t at_ns;
    size_t slot; /* the position in the heap + 1, or 0 if it is not queued */
    void (*fire)(struct sim_event *event);
    void *owner;
};

/* An element of the heap. It holds the sort key, so that comparing two elements need not load their
 * events. */
struct sim_slot {
    uint64_t at_ns, sequence;
    struct sim_event *event;
};

struct sim_queue {
    struct sim_slot *heap;
    size_t count, capacity;
    uint64_t next_sequence;
    /* Set while the heap's first slot is empty because its event is firing. The heap is repaired
     * only later, because that event usually queues another, which can take the slot. */
    bool hole;
};

struct sim_handle; /* sim/world/backend.h */

struct sim_backend {
    struct skein_backend base; /* must be the first field */
    struct sim_host *host;
    unsigned shard;
    struct skein_list ops; /* struct sim_op, in order of submission */
    struct sim_handle *handles;
    size_t handle_count, handle_capacity;
    /* Users of backend_ops.file_acquire; the first shard's list serves all shards. */
    struct skein_list file_users;
};

enum sim_host_state {
    SIM_HOST_DOWN,
    SIM_HOST_UP,
    SIM_HOST_BROKEN /* its disk is damaged: it refuses to start until the disk is replaced */
};

/* A shard other than the first. */
struct sim_shard {
    struct skein_shard *shard;
    struct sim_backend backend;
    struct sim_event turn_event;
};

/* The hooks of a host that runs a user's program through skein/sim.h (sim/program/process.h). */
struct sim_host_process {
    struct stand_in stand_in; /* must be the first field */
    /* Called before and after each call into the host's code, and after each process has ended. */
    void (*on_enter)(struct sim_host_process *process);
    void (*on_leave)(struct sim_host_process *process);
    void (*on_end)(struct sim_host_process *process);
    /* Calls a helper thread's function, which may end the process. */
    void (*call)(struct sim_host_process *process, void (*fn)(void *arg), void *arg);
    uint64_t enter_count;
};

struct sim_host {
    struct sim_world *world;
    uint32_t number; /* counted from 1 */
    enum sim_host_state state;
    /* Counts the host's starts, so that late events of an earlier process can be recognized. */
    uint64_t boot;
    uint64_t turns;          /* counts the times that the host's code has run */
    uint64_t sent_bytes;     /* bytes sent on streams, by all its processes */
    uint64_t datagram_bytes; /* the same for datagrams, without their headers */
    void *region;
    struct mem_arena *arena; /* set while the host is up */
    struct skein_shard *shard;
    struct sim_backend backend;
    struct sim_disk *disk; /* NULL if the host has no disk */
    struct sim_link *link; /* set while a simulated link is started */
    struct prng entropy;   /* the source of random numbers for the host's code */
    int64_t wall_offset_ns;
    uint64_t mono_offset_ns; /* the monotonic clock starts at a different value at each boot */
    /* The monotonic clock also runs fast or slow. drifted_ns is the drift accumulated up to
     * drift_from_ns. */
    int64_t drift_ppm, drifted_ns;
    uint64_t drift_from_ns;
    uint64_t paused_until_ns;
    uint64_t blocked_until_ns;        /* see sim_host_block */
    bool is_working;                  /* a helper thread's function is running */
    struct sim_host_process *process; /* may be NULL */
    struct sim_event turn_event;
    /* Set this before the start, for a process with several shards (skein/runtime.h). 0 means one
     * shard without a runtime. */
    unsigned shard_count;
    struct sim_shard others[SIM_SHARD_MAX - 1];
    struct launch *launch; /* allocated in the host's arena */
    struct obs_sink sink;
    /* The failure rate of mem_try_alloc and similar calls. failing_in is how many more calls
     * succeed before the next failure. */
    uint32_t memory_error_per_mille;
    uint64_t failing_in;
    bool fails_once; /* failing_in applies even if the rate is 0 */
    /* Set when an allocation that must not fail has failed. exhausted_event then ends the process
     * at this instant, and nothing that it does until then leaves the host. */
    bool dying;
    struct sim_event exhausted_event;
    uint64_t memory_bytes_max; /* the memory limit reported to its process; 0: none */
    size_t arena_bytes_max;    /* the arena's highest sampled size */
    size_t leaked_bytes;       /* memory not freed by the last process that ended by itself */
    size_t leaked_file_count;  /* files and sockets that this process left open */
    /* Randomizes the scheduling on the first shard, if chaos_on is set. chaos_others does that for
     * the other shards, with the same seed. The world's `shuffle` sets chaos_on. */
    struct skein_chaos chaos;
    struct skein_chaos chaos_others;
    bool chaos_on;
    /* The host's main function, which runs as its shard's main. The result goes to on_exit, which
     * is called outside the arena. */
    int (*main_fn)(void *arg);
    void *main_arg;
    void (*on_exit)(struct sim_host *host, int result);
};

struct sim_world {
    struct watch *watch; /* lent to every shard; NULL if stalls are not detected */
    uint64_t now_ns;
    uint64_t event_count, event_count_max;
    struct sim_queue queue;
    struct prng random; /* the random stream of the simulated environment */
    struct sim_trace trace;
    struct skein_stack_pool *stacks;
    struct sim_host *hosts[SIM_MACHINE_MAX]; /* by number - 1 */
    uint32_t host_count;
    struct sim_net *net;
    struct sim_op *free_ops;
    bool log;            /* print the nodes' log lines to standard error */
    bool shuffle;        /* ready fibers run in an order drawn from the seed (struct skein_chaos) */
    bool reorders_names; /* a power loss undoes changes of names in any order (disk.h) */
    bool is_closing;
    /* The latest end of a process, to which the story attributes losses. */
    struct sim_ending {
        uint32_t node;
        const char *how;
        uint64_t loss_count;
    } ending;
    bool stopped; /* sim_world_stop was called */
    void *owner;
    /* Called when a durable write of @host was submitted that will take @latency_ns; may be NULL.
     */
    void (*on_write)(struct sim_host *host, uint64_t latency_ns);
    /* A hook for every query of a disk's free space. It may change @space, and returns the query's
     * result. May be NULL. */
    int (*on_space)(const char *path, struct backend_space *space, int result);
};

/* sim_world_open - open a world without hosts. @trace is borrowed, and may be NULL. */
void sim_world_open(struct sim_world *world, uint64_t seed, FILE *trace);
/* sim_world_close - crash what is up and free everything. */
void sim_world_close(struct sim_world *world);

/* sim_host_add - add a host, which is down at first. **Ownership**: the world takes @disk, which
 * may be NULL. */
struct sim_host *sim_host_add(struct sim_world *world, struct sim_disk *disk);
/* sim_host_start - boot the host with a fresh arena and shard, and main_fn as its first fiber. */
void sim_host_start(struct sim_host *host);
/* sim_host_crash - crash the host without unwinding anything. With @power_loss, data that the disk
 * had not synced may be lost, and the peers of its connections hear nothing. Otherwise only the
 * process dies, so the kernel keeps what was written and resets the connections. */
void sim_host_crash(struct sim_host *host, bool power_loss);
/* sim_host_exit - the process ends as by exit: nothing is unwound, and on_exit gets @result. */
void sim_host_exit(struct sim_host *host, int result);
/* sim_host_run_shards - run @main_fn with the limits of @options, as skein_runtime_run does. Call
 * it from a fiber of a host that was started without a runtime. **Returns** the result of @main_fn.
 */
int sim_host_run_shards(struct sim_host *host, const struct skein_runtime_options *options,
                        int (*main_fn)(void *arg), void *arg);
/* sim_host_block - simulate that the running code blocks for @ns without suspending. The host's
 * clocks jump ahead of the world's, and its next ops begin only once the world has caught up. */
void sim_host_block(struct sim_host *host, uint64_t ns);
/* sim_host_wake - each shard gets a turn now. */
void sim_host_wake(struct sim_host *host);
/* sim_host_pause - let no event reach the host for @pause_ns. */
void sim_host_pause(struct sim_host *host, uint64_t pause_ns);
/* sim_host_resume - end a pause early. The ops that it has held back complete now. */
void sim_host_resume(struct sim_host *host);
/* sim_host_drift - from now on the host's monotonic clock is @drift_ppm too fast. */
void sim_host_drift(struct sim_host *host, int64_t drift_ppm);
/* sim_host_drifted_ns - the drift that the host's clock has accumulated so far. */
static inline int64_t
sim_host_drifted_ns(const struct sim_host *host)
{
    if (host->drift_ppm == 0)
        return host->drifted_ns;
    int64_t past_ns = (int64_t)(host->world->now_ns - host->drift_from_ns);
    return host->drifted_ns + past_ns / 1000 * host->drift_ppm / 1000;
}

/* sim_host_now_ns - the world's time, or a later time if the host's code has blocked and so runs
 * ahead. */
static inline uint64_t
sim_host_now_ns(const struct sim_host *host)
{
    return host->blocked_until_ns > host->world->now_ns ? host->blocked_until_ns
                                                        : host->world->now_ns;
}

static inline uint64_t
sim_host_wall_ns(const struct sim_host *host)
{
    return SIM_WALL_START + sim_host_now_ns(host) + (uint64_t)host->wall_offset_ns;
}

/* sim_host_mono_ns - the time on the host's monotonic clock. */
static inline uint64_t
sim_host_mono_ns(const struct sim_host *host)
{
    return sim_host_now_ns(host) + host->mono_offset_ns + (uint64_t)sim_host_drifted_ns(host);
}

static inline bool
sim_host_paused(const struct sim_host *host)
{
    return host->paused_until_ns > host->world->now_ns;
}

/* sim_host_enter / leave - make the host's arena and sink current around a call into its code. */
struct sim_context {
    struct mem_arena *arena;
    struct obs_sink *sink;
    struct sim_host *failing; /* the host whose allocations may fail meanwhile, or NULL */
    struct stand_in *stand_in;
};
struct sim_context sim_host_enter(struct sim_host *host);
void sim_host_leave(struct sim_context context);
/* sim_host_turn - run what is ready (after an op was completed) and note the next timer. */
void sim_host_turn(struct sim_host *host);
/* sim_shard_turn is like sim_host_turn, for shard @shard. sim_turn_event returns the event of that
 * shard's next turn. */
void sim_shard_turn(struct sim_host *host, unsigned shard);
struct sim_event *sim_turn_event(struct sim_host *host, unsigned shard);

/* sim_event_at queues @event, or moves it if it is already queued. sim_event_cancel takes it off
 * the queue, if it is there. */
void sim_event_at(struct sim_world *world, struct sim_event *event, uint64_t at_ns);
void sim_event_cancel(struct sim_world *world, struct sim_event *event);
/* sim_world_run - run events in order until virtual time @until_ns, sim_world_stop, or too many
 * events. **Returns** false if event_count_max was exceeded, which means that something spins. */
bool sim_world_run(struct sim_world *world, uint64_t until_ns) SKEIN_MUST_CHECK;
void sim_world_stop(struct sim_world *world);

/* sim_draw - a uniform number from @low to @high, both included, from the environment's random
 * stream. */
static inline uint64_t
sim_draw(struct sim_world *world, uint64_t low, uint64_t high)
{
    return prng_range(&world->random, low, high);
}

/* sim_chance - true with a probability of @per_mille in a thousand. */
static inline bool
sim_chance(struct sim_world *world, uint32_t per_mille)
{
    return per_mille > 0 && prng_chance(&world->random, per_mille, 1000);
}

#endif
