/* SPDX-License-Identifier: Apache-2.0 */
/* Each shard's part of a web service or of a node: its state, its hooks and its checks. */
#include <stdio.h>

#include "base/mem.h"
#include "base/usage.h"
#include "core/stand_in.h"
#include "http/server/main.h"

#define OUTSIDE                                                                                    \
    "this shard has no state now; the state exists only under skein_http_main_with, once `start` " \
    "is called, and in a node from `start_shard` on"

struct launch {
    const struct skein_http_main_options *options;
    char *why;
    const struct http_readiness *readiness;
};

struct part {
    struct launch launch;
    struct skein_scope *scope;
    struct skein_health *health;
    void *state;
    bool needs_stop;
};

/* A thread-local variable is not enough in the simulator, where all shards share one thread. */
static void **
part_slot(void)
{
    static __thread void *of_thread;
    return stand_in && skein_shard_current() ? &stand_in->http_parts[skein_shard_index()]
                                             : &of_thread;
}

void *
skein_http_main_state(void)
{
    const struct part *this_part = *part_slot();
    USAGE_REQUIRE(this_part, OUTSIDE);
    USAGE_REQUIRE(this_part->state, "there is no state; set the option `state_bytes`");
    return this_part->state;
}

struct skein_health *
skein_http_main_health(void)
{
    const struct part *this_part = *part_slot();
    USAGE_REQUIRE(this_part, OUTSIDE);
    return this_part->health;
}

struct skein_health *
http_hooks_health(void)
{
    const struct part *this_part = *part_slot();
    return this_part ? this_part->health : NULL;
}

const struct http_readiness *
http_hooks_readiness(void)
{
    const struct part *this_part = *part_slot();
    return this_part ? this_part->launch.readiness : NULL;
}

enum http_phase
http_hooks_phase(void)
{
    const struct part *this_part = *part_slot();
    return this_part ? atomic_load(&this_part->launch.readiness->phase) : HTTP_SERVING;
}

bool
http_hooks_govern_grpc(void)
{
    const struct part *this_part = *part_slot();
    return this_part && this_part->launch.readiness->governs_grpc;
}

static int
open_part(void *local, struct skein_scope *scope, void *launch)
{
    struct part *part = local;
    part->launch = *(struct launch *)launch;
    part->scope = scope;
    part->health = skein_health_open();
    if (part->launch.options->state_bytes > 0)
        part->state = mem_zalloc(part->launch.options->state_bytes);
    *part_slot() = part;
    return 0;
}

/* Background fibers may call other shards, so all of them end before the first stop hook runs. */
static void
end_fibers(void *local)
{
    struct part *part = local;
    skein_scope_cancel(part->scope);
    skein_scope_join(part->scope);
}

static void
close_part(void *local)
{
    struct part *part = local;
    const struct skein_http_main_options *options = part->launch.options;
    if (part->needs_stop && options->stop)
        options->stop(part->state, options->arg);
    *part_slot() = NULL;
    skein_health_close(part->health);
    mem_free(part->state);
}

static int
call_start(void *arg)
{
    struct part *part = arg;
    const struct skein_http_main_options *options = part->launch.options;
    part->needs_stop = true;
    if (!options->start)
        return 0;
    return options->start(part->state, part->scope, options->arg, part->launch.why);
}

/* Runs the start hook in a new fiber, because a call between shards has a small stack, and loading
 * a configuration needs a large stack. */
static int64_t
start_on_large_stack(void *part, void *unused)
{
    struct skein_scope scope;
    struct skein_task task;
    skein_scope_init(&scope);
    int rc = skein_task_spawn(&task, &scope, "start", call_start, part, SKEIN_STACK_LARGE);
    if (rc == 0 && skein_task_join(&task, SKEIN_NEVER, &rc) < 0) {
        skein_task_cancel(&task);
        rc = -SKEIN_ECANCELED;
    }
    skein_scope_join(&scope);
    return rc;
}

int
http_hooks_start(struct skein_service **out_service, const struct skein_http_main_options *options,
                 const struct http_readiness *readiness, char out_why[SKEIN_WHY_BYTES_MAX])
{
    static const struct skein_service_ops ops = {sizeof(struct part), open_part, close_part,
                                                 end_fibers};
    struct skein_service *service = NULL;
    int rc =
        skein_sharded_service_start(&service, &ops, &(struct launch){options, out_why, readiness});
    for (unsigned i = 0; rc >= 0 && i < skein_shard_count(); i++) {
        out_why[0] = '\0';
        rc = (int)skein_service_invoke_on(service, i, start_on_large_stack, NULL, SKEIN_NEVER);
        if (rc < 0 && !out_why[0])
            snprintf(out_why, SKEIN_WHY_BYTES_MAX, "the start hook failed on shard %u: %s", i,
                     skein_error_text(rc));
    }
    if (rc < 0) {
        skein_service_stop(service);
        return rc;
    }
    *out_service = service;
    return 0;
}
