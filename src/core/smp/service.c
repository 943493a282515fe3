/* SPDX-License-Identifier: Apache-2.0 */
#include "skein/service.h"

#include <string.h>

#include "base/assert.h"
#include "base/mem.h"
#include "base/options.h"
#include "core/fiber/fiber.h"
#include "core/smp/call.h"
#include "core/owner.h"
#include "core/sched/sanitizer.h"
#include "skein/group.h"

/*
 * Each shard's instance of a service has a "keeper" fiber, which shuts it down. These are the steps
 * that the keeper can be asked to take. STEP_STOP includes STEP_CLOSE, while STEP_FORGET only frees
 * an instance that failed to start.
 */
enum step { STEP_SERVE, STEP_CLOSE, STEP_STOP, STEP_FORGET };

struct instance {
    struct skein_service *service;
    void *local; /* allocated on its shard */
    struct skein_scope scope;
    uint64_t invoked_count; /* invocations in progress */
    struct skein_waitq changed;
    enum step asked;
    struct owner_hold hold; /* registered if the shard ends before the service was stopped */
};

/*
 * An invocation may still be on its way when skein_service_stop returns, for example because it
 * waits in a backlog. It needs the service's record to be refused, so the last user frees that
 * record. Each shard counts its own users in a cache line of its own: its instance, and the
 * invocations that its fibers have made.
 */
struct users {
    _Alignas(128) uint64_t count;
};

struct skein_service {
    uint64_t magic; /* detects misuse; see base/usage.h */
    const struct skein_service_ops *ops;
    void *start_arg;
    unsigned count;
    unsigned home; /* the shard that started it */
    /*
     * How many instances' keeper fibers have yet to answer. Only the home shard uses this and
     * `answers`.
     */
    unsigned unanswered_count;
    struct skein_waitq answers;  /* woken when a keeper answers */
    struct instance **instances; /* one per shard, used only on that shard; NULL if not started */
    struct users *users;         /* one per shard, used only on that shard */
    /* Atomic. One for each shard that has users, and one until the service has stopped. */
    unsigned ref_count;
};

static void
unref(struct skein_service *service)
{
    sanitizer_release(&service->ref_count);
    if (__atomic_sub_fetch(&service->ref_count, 1, __ATOMIC_ACQ_REL) > 0)
        return;
    sanitizer_acquire(&service->ref_count);
    mem_free(service->users);
    mem_free(service->instances);
    OBJECT_CLOSE(service);
    mem_free(service);
}

static void
begin_use(struct skein_service *service)
{
    if (service->users[skein_shard_index()].count++ == 0)
        __atomic_add_fetch(&service->ref_count, 1, __ATOMIC_RELAXED);
}

static void
end_use(struct skein_service *service)
{
    struct users *users = &service->users[skein_shard_index()];
    skein_assert(users->count > 0);
    if (--users->count == 0)
        unref(service);
}

static struct instance *
here(const struct skein_service *service)
{
    return service->instances[skein_shard_index()];
}

/* ---- an instance's keeper: a fiber spawned in advance, so that stopping needs no new one ---- */

static void
note_answer(void *arg)
{
    struct skein_service *service = arg;
    skein_assert(service->unanswered_count > 0);
    service->unanswered_count--;
    skein_wake_all(&service->answers);
}

/* Waits until @step is requested. **Returns** false if the fiber is cancelled first. */
static bool
wait_for_step(struct instance *instance, enum step step)
{
    while (instance->asked < step)
        if (skein_wait(&instance->changed, SKEIN_NEVER) < 0)
            return false;
    return true;
}

/*
 * Waits until the instance must close. When a run ends, the keeper is cancelled with the scope of
 * its shard, but another cancelled fiber may yet stop the service as it cleans up. The keeper
 * therefore moves to a scope that ends only when all shards are quiet.
 * **Returns** false if the run ends although the service was not stopped.
 */
static bool
wait_for_close(struct instance *instance)
{
    if (wait_for_step(instance, STEP_CLOSE))
        return true;
    skein_detach(&port_current()->keeper_scope);
    fiber_end_recall();
    return wait_for_step(instance, STEP_CLOSE);
}

static void
free_instance(struct instance *instance)
{
    mem_free(instance->local);
    mem_free(instance);
}

static void
keep(void *arg)
{
    struct instance *instance = arg;
    struct skein_service *service = instance->service;
    if (!wait_for_close(instance)) {
        owner_hold_acquire(&instance->hold, "skein_service_stop or skein_listener_stop");
        return;
    }
    if (instance->asked == STEP_FORGET) {
        free_instance(instance);
        return;
    }
    skein_shield(true);
    while (instance->invoked_count > 0) {
        int rc = skein_wait(&instance->changed, SKEIN_NEVER);
        skein_assert(rc == 0);
    }
    if (service->ops->close)
        service->ops->close(instance->local);
    call_post_surely(service->home, note_answer, service);
    (void)wait_for_step(instance, STEP_STOP);
    skein_scope_cancel(&instance->scope);
    skein_scope_join(&instance->scope);
    if (service->ops->stop)
        service->ops->stop(instance->local);
    service->instances[skein_shard_index()] = NULL;
    free_instance(instance);
    end_use(service);
    call_post_surely(service->home, note_answer, service);
    skein_shield(false);
}

static void
ask(struct instance *instance, enum step step)
{
    instance->asked = step;
    skein_wake_all(&instance->changed);
}

static void
ask_to_close(void *arg)
{
    ask(here(arg), STEP_CLOSE);
}

static void
ask_to_stop(void *arg)
{
    ask(here(arg), STEP_STOP);
}

/* ---- starting and stopping all instances ---- */

static int64_t
start_here(void *arg)
{
    struct skein_service *service = arg;
    struct instance *instance = mem_zalloc(sizeof(*instance));
    instance->service = service;
    skein_scope_init(&instance->scope);
    skein_waitq_init(&instance->changed);
    int rc = skein_spawn_at(SKEIN_PRIORITY_NORMAL, skein_shard_scope(), "service", keep, instance,
                            SKEIN_STACK_SMALL);
    if (rc < 0) {
        free_instance(instance);
        return rc;
    }
    instance->local = mem_zalloc(service->ops->bytes);
    service->instances[skein_shard_index()] = instance;
    rc = service->ops->start(instance->local, &instance->scope, service->start_arg);
    if (rc > 0)
        usage_fail("skein_sharded_service_start",
                   "`start` returned %d; return 0 or a negative code", rc);
    if (rc == 0) {
        begin_use(service);
        return 0;
    }
    skein_scope_cancel(&instance->scope);
    skein_scope_join(&instance->scope);
    service->instances[skein_shard_index()] = NULL;
    ask(instance, STEP_FORGET);
    return rc;
}

static void
wait_for_answers(struct skein_service *service)
{
    while (service->unanswered_count > 0) {
        int rc = skein_wait(&service->answers, SKEIN_NEVER);
        skein_assert(rc == 0);
    }
}

/* Stops the first @count instances, which must have started, and releases the service. */
static void
stop_first(struct skein_service *service, unsigned count)
{
    skein_shield(true);
    service->unanswered_count = count;
    for (unsigned i = 0; i < count; i++)
        call_post_surely(i, ask_to_close, service);
    wait_for_answers(service);
    for (unsigned i = count; i-- > 0;) {
        service->unanswered_count = 1;
        call_post_surely(i, ask_to_stop, service);
        wait_for_answers(service);
    }
    skein_shield(false);
    unref(service);
}

int
skein_sharded_service_start(struct skein_service **out_service, const struct skein_service_ops *ops,
                            void *arg)
{
    OPTIONS_CHECK(service_ops, ops, NULL);
    USAGE_REQUIRE(ops->start != NULL, "`ops->start` is NULL; it is required, so set it");
    struct skein_service *service = mem_zalloc(sizeof(*service));
    OBJECT_OPEN(service);
    service->ops = ops;
    service->start_arg = arg;
    service->count = skein_shard_count();
    service->home = skein_shard_index();
    skein_waitq_init(&service->answers);
    service->instances = mem_zalloc(service->count * sizeof(service->instances[0]));
    size_t users_bytes = service->count * sizeof(service->users[0]);
    service->users = memset(mem_alloc_aligned(_Alignof(struct users), users_bytes), 0, users_bytes);
    service->ref_count = 1;
    for (unsigned i = 0; i < service->count; i++) {
        int64_t rc = call_own(i, start_here, service, SKEIN_NEVER);
        if (rc < 0) {
            stop_first(service, i);
            return (int)rc;
        }
    }
    *out_service = service;
    return 0;
}

void *
skein_service_local(const struct skein_service *service)
{
    OBJECT_CHECK(service);
    return here(service)->local;
}

struct invocation {
    struct skein_service *service;
    int64_t (*fn)(void *local, void *arg);
    void *arg;
};

static int64_t
invoke_here(void *arg)
{
    const struct invocation *invocation = arg;
    struct instance *instance = here(invocation->service);
    if (!instance || instance->asked != STEP_SERVE)
        return -SKEIN_ECLOSED;
    instance->invoked_count++;
    int64_t result = invocation->fn(instance->local, invocation->arg);
    if (--instance->invoked_count == 0)
        skein_wake_all(&instance->changed);
    return result;
}

int64_t
skein_service_invoke_on(struct skein_service *service, unsigned shard,
                        int64_t (*fn)(void *local, void *arg), void *arg, uint64_t deadline_ns)
{
    OBJECT_CHECK(service);
    struct invocation invocation = {.service = service, .fn = fn, .arg = arg};
    begin_use(service);
    int64_t result = skein_call(shard, invoke_here, &invocation, deadline_ns);
    end_use(service);
    return result;
}

int
skein_service_invoke_all(struct skein_service *service, int64_t (*fn)(void *local, void *arg),
                         void *arg, int64_t *out_results, uint64_t deadline_ns)
{
    OBJECT_CHECK(service);
    struct invocation invocation = {.service = service, .fn = fn, .arg = arg};
    begin_use(service);
    int rc = skein_call_all(invoke_here, &invocation, out_results, deadline_ns);
    end_use(service);
    return rc;
}

int
call_own_service(struct skein_service *service, int64_t (*fn)(void *local, void *arg), void *arg)
{
    struct invocation invocation = {.service = service, .fn = fn, .arg = arg};
    begin_use(service);
    int rc = call_own_all(invoke_here, &invocation, SKEIN_NEVER);
    end_use(service);
    return rc;
}

int
skein_service_invoke_others(struct skein_service *service, int64_t (*fn)(void *local, void *arg),
                            void *arg, int64_t *out_results, uint64_t deadline_ns)
{
    OBJECT_CHECK(service);
    struct invocation invocation = {.service = service, .fn = fn, .arg = arg};
    begin_use(service);
    int rc = skein_call_others(invoke_here, &invocation, out_results, deadline_ns);
    end_use(service);
    return rc;
}

int
skein_service_map_reduce(struct skein_service *service, int64_t (*map)(void *local, void *arg),
                         void *arg, int64_t (*reduce)(int64_t so_far, int64_t result),
                         int64_t initial, int64_t *out_value, uint64_t deadline_ns)
{
    OBJECT_CHECK(service);
    struct invocation invocation = {.service = service, .fn = map, .arg = arg};
    begin_use(service);
    int rc = skein_map_reduce(invoke_here, &invocation, reduce, initial, out_value, deadline_ns);
    end_use(service);
    return rc;
}

void
skein_service_stop(struct skein_service *service)
{
    OBJECT_CHECK_OR_NULL(service);
    if (!service)
        return;
    if (skein_shard_index() != service->home)
        owner_violated("skein_service_stop or skein_listener_stop");
    stop_first(service, service->count);
}
