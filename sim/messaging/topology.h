/* SPDX-License-Identifier: Apache-2.0 */
#ifndef SIM_MESSAGING_TOPOLOGY_H
#define SIM_MESSAGING_TOPOLOGY_H

#include "base/prng.h"
#include "base/units.h"
#include "skein/fiber.h"
#include "skein/msg.h"
#include "skein/sim.h"

/*
 * Random topologies of messaging sockets. A seed draws a feed, a pool, a mesh or an exchange, and
 * places its actors on machines. What they send and receive goes into ledgers outside the
 * simulation, which survive crashes. The actors use only the public interface.
 *
 * A judge excuses a loss only for a cause that has occurred. Half of the seeds therefore have no
 * faults, but still have slow peers and peers that come and go.
 */

#define MACHINE_COUNT 5
#define ACTOR_COUNT_MAX 24
#define BODY_BYTES_MAX 5000
#define BATCH_COUNT_MAX 20

#define JUDGE(condition, ...) ((condition) ? (void)0 : skein_sim_fail(run.sim, __VA_ARGS__))

enum phase {
    PHASE_BUSY,  /* faults and churn */
    PHASE_CALM,  /* connections recover, and queues drain */
    PHASE_FINAL, /* the last messages, which must all arrive */
    PHASE_CHECK, /* nothing is sent any more */
};

struct actor {
    void (*main)(struct actor *actor);
    uint32_t machine, number; /* `number` counts the actors of the same kind */
    uint16_t port;            /* the actor may listen at this port and the next */
    struct skein_msg_options options;
    enum skein_msg_dialect dialect;
    bool lacks_extensions; /* in the msg dialect, the actor behaves as msg-rs does */
    struct actor *partner; /* the next actor toward the sender */
    bool listens;          /* the actor listens for its partner; otherwise the partner listens */
};

struct scenario {
    void (*build)(void);
    void (*judge)(void); /* called at the end of the run */
};

extern const struct scenario feed_scenario, pool_scenario, mesh_scenario, company_scenario,
    exchange_scenario;

extern struct run {
    struct skein_sim *sim;
    const struct scenario *scenario;
    struct prng prng; /* for the topology */
    FILE *trace;
    bool has_faults, has_batches;
    uint64_t heartbeat_ns; /* 0 for the default */
    enum phase phase;
    struct actor actors[ACTOR_COUNT_MAX];
    uint32_t actor_count;
    /* For each machine: when its process started, and when it last ran, in true time. */
    uint64_t boot_ns[MACHINE_COUNT + 1], alive_ns[MACHINE_COUNT + 1];
} run;

/* A socket, and a fiber that judges when the socket gives up on its peers. */
struct watched {
    struct skein_msg_socket *socket;
    struct skein_scope scope;
    uint32_t machine;
    uint16_t port; /* names its actor in the trace */
    bool lacks_extensions;
    void (*on_event)(void *arg, const struct skein_msg_event *event);
    uint64_t running_since_ns; /* since when its machine has run without a pause */
    uint64_t behind_ns;        /* when it last had unread messages */
    struct {
        uint64_t peer, seen_ns;
        uint64_t received_bytes, heard_ns; /* and when that count was last seen to change */
    } peers[64];
};

/* ---- main.c ---- */

/* draw - a number below @limit, for the topology. */
uint64_t draw(uint64_t limit);
/* note - add a line that starts with "note" to the trace, if there is one. */
void note(const char *format, ...) __attribute__((format(printf, 1, 2)));
/* actor_add - a new actor on some machine, with small limits in most seeds. */
struct actor *actor_add(void (*main)(struct actor *actor), uint32_t number);

/* ---- socket.c ---- */

void watched_open(struct watched *watched, enum skein_msg_pattern pattern,
                  const struct actor *actor, const struct skein_msg_options *options);
/* watched_close - close the socket. **Returns** as skein_msg_close. */
int watched_close(struct watched *watched);
/* attach - listen at, or connect to, the port of @owner plus @offset. **Returns** the endpoint. */
int attach(struct watched *watched, const struct actor *owner, unsigned offset, bool listens,
           enum skein_msg_dialect dialect);

/* proxy_run - run a proxy until its fiber is cancelled. In a third of the calls it stops at random
 * deadlines and starts again, as in a program that has other work to do in between. */
void proxy_run(struct watched *front, struct watched *back, struct skein_msg_socket *capture);

/* body_make - a message whose size and bytes follow from @id, so that any mix-up shows. */
struct skein_msg body_make(uint32_t id, uint8_t buffer[BODY_BYTES_MAX]);
/* batch_make - @count such messages from @first_id on, each with its id as its tag. They last until
 * the next call, so only one sender of a run may suspend while it sends them. */
struct skein_msg *batch_make(uint32_t first_id, size_t count);
/* body_id - check a body that body_make has made. **Returns** its id, which is below @limit. */
uint32_t body_id(struct skein_bytes body, uint32_t limit);

static inline uint64_t
below(uint64_t limit)
{
    return skein_random() % limit;
}

/* **Returns** how many of @left_count messages to pass to one call. */
static inline size_t
batch_count(size_t left_count)
{
    if (!run.has_batches)
        return 1;
    size_t count = 1 + below(BATCH_COUNT_MAX);
    return count < left_count ? count : left_count;
}

/* A time that can be compared between machines. This is the wall clock, which no seed here lets
 * jump, whereas the machines' monotonic clocks differ. */
static inline uint64_t
true_ns(void)
{
    return skein_wall_ns();
}

/* **Returns** false if the fiber was cancelled. */
static inline bool
nap(uint64_t ns_max)
{
    return skein_sleep(skein_deadline_in(1 + below(ns_max))) == 0;
}

/* Whether a call that has returned @rc met an injected lack of memory, and is to be repeated. */
static inline bool
lacked_memory(int rc)
{
    return rc == -SKEIN_ENOMEM && run.has_faults && nap(20 * MS_NS);
}

/* Answers @request with itself. **Returns** as skein_msg_reply. */
static inline int
echo(struct skein_msg_socket *socket, const struct skein_msg *request)
{
    int rc;
    do
        rc = skein_msg_reply(socket, request, request, SKEIN_NEVER);
    while (lacked_memory(rc));
    return rc;
}

static inline bool
await_phase(enum phase phase)
{
    while (run.phase < phase)
        if (!nap(400 * MS_NS))
            return false;
    return true;
}

#endif
