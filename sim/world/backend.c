/* SPDX-License-Identifier: Apache-2.0 */
#include "sim/world/backend.h"

#include <errno.h>

#include "base/arena.h"
#include "sim/world/disk.h"
#include "sim/world/net/net.h"
#include "sim/world/story.h"
#include "skein/error.h"

#define HANDLE_FIRST 3
#define HANDLE_COUNT_MAX 20000
#define WAITS_ONE_IN 4
/* For BACKEND_WORK: the function has run, and only its simulated time has yet to pass. */
#define HAS_WORKED(op) ((op)->scratch[1])

static struct sim_backend *
backend_of(struct skein_backend *backend)
{
    return (struct sim_backend *)backend;
}

static uint64_t
now_ns(struct skein_backend *backend)
{
    struct sim_host *host = backend_of(backend)->host;
    return sim_host_mono_ns(host);
}

static uint64_t
wall_ns(struct skein_backend *backend)
{
    return sim_host_wall_ns(backend_of(backend)->host);
}

static void
entropy(struct skein_backend *backend, void *data, size_t count)
{
    prng_fill(&backend_of(backend)->host->entropy, data, count);
}

/* Allocates an op. Finished ops are reused, so their number never exceeds the most that were in
 * flight at once. */
static struct sim_op *
op_new(struct sim_world *world)
{
    struct sim_op *sop = world->free_ops;
    if (!sop)
        return mem_alloc(sizeof(*sop));
    world->free_ops = sop->next_free;
    return sop;
}

static void
op_free(struct sim_world *world, struct sim_op *sop)
{
    sop->next_free = world->free_ops;
    world->free_ops = sop;
}

void
sim_ops_close(struct sim_world *world)
{
    while (world->free_ops) {
        struct sim_op *sop = world->free_ops;
        world->free_ops = sop->next_free;
        mem_free(sop);
    }
}

static void begin(struct sim_world *world, struct sim_op *sop);

static void
on_op(struct sim_event *event)
{
    struct sim_op *sop = event->owner;
    struct sim_host *host = sop->host;
    if (sop->is_deferred && !sop->decided) {
        sop->is_deferred = sop->waiting = false;
        begin(host->world, sop);
        return;
    }
    sop->is_held_back = sim_host_paused(host);
    if (sop->is_held_back) {
        sim_event_at(host->world, event, host->paused_until_ns);
        return;
    }
    if (host->dying)
        return;
    if (!sop->decided && sop->op->kind == BACKEND_CONNECT) {
        sim_net_connect(host->world->net, sop);
        return;
    }
    if (!sop->decided)
        sop->result = sop->op->kind == BACKEND_WORK ? 0 : sim_file_perform(sop);
    struct backend_op *op = sop->op;
    op->result = sop->result;
    sim_story_op(sop, "op");
    unsigned shard = sop->shard;
    list_remove(&sop->link);
    op_free(host->world, sop);
    sim_shard_complete(host, shard, op);
}

void
sim_op_decide(struct sim_op *sop, int64_t result)
{
    skein_assert(!sop->decided);
    sop->decided = true;
    sop->waiting = false;
    sop->result = result;
    if (sop->slot)
        *sop->slot = NULL;
    sop->slot = NULL;
}

void
sim_op_finish(struct sim_op *sop, int64_t result, uint64_t delay_ns)
{
    sim_op_decide(sop, result);
    sim_event_at(sop->host->world, &sop->event, sop->host->world->now_ns + delay_ns);
}

static void
submit_file(struct sim_world *world, struct sim_op *sop)
{
    uint64_t latency_ns = sim_file_latency_ns(sop);
    sim_event_at(world, &sop->event, world->now_ns + latency_ns);
    if (world->on_write && sop->op->kind == BACKEND_WRITE && (sop->op->flags & SKEIN_FILE_DSYNC))
        world->on_write(sop->host, latency_ns);
}

static void
begin(struct sim_world *world, struct sim_op *sop)
{
    if (sop->op->kind == BACKEND_WORK)
        sim_event_at(world, &sop->event, world->now_ns + sim_draw(world, 5000, 2 * MS_NS));
    else if (sim_is_file_op(sop->op->kind))
        submit_file(world, sop);
    else
        sim_net_submit(world->net, sop);
}

static struct sim_op *
add_op(struct sim_host *host, unsigned shard, struct backend_op *op)
{
    struct sim_op *sop = op_new(host->world);
    *sop = (struct sim_op){
        .op = op, .host = host, .shard = shard, .event = {.fire = on_op, .owner = sop}};
    sim_story_begin(sop);
    op->scratch[0] = (uint64_t)(uintptr_t)sop;
    list_push_back(&host->backend.ops, &sop->link);
    return sop;
}

static bool
is_blocked(const struct sim_host *host)
{
    return host->blocked_until_ns > host->world->now_ns;
}

static void
submit(struct skein_backend *backend, struct backend_op *op)
{
    struct sim_host *host = backend_of(backend)->host;
    if (host->dying)
        return;
    struct mem_arena *previous = mem_arena_set_current(NULL);
    struct sim_op *sop = add_op(host, backend_of(backend)->shard, op);
    HAS_WORKED(op) = false;
    if (is_blocked(host)) {
        sop->is_deferred = true;
        sop->waiting = op->kind == BACKEND_RECV || op->kind == BACKEND_SEND ||
                       op->kind == BACKEND_ACCEPT || op->kind == BACKEND_CONNECT ||
                       op->kind == BACKEND_POLL;
        sim_event_at(host->world, &sop->event, host->blocked_until_ns);
    } else {
        begin(host->world, sop);
    }
    mem_arena_set_current(previous);
}

static void
call_work(void *arg)
{
    struct backend_op *op = arg;
    op->result = op->work(op->work_arg);
}

/* If the function blocks, only its own result is delayed, as on a real helper thread. The host's
 * clock is therefore set back afterwards, and the op completes that much later. */
bool
sim_work_run(struct sim_host *host, unsigned shard, struct backend_op *op)
{
    if (HAS_WORKED(op))
        return true;
    if (!host->process) {
        call_work(op);
        return true;
    }
    uint64_t before_ns = sim_host_now_ns(host);
    host->is_working = true;
    host->process->call(host->process, call_work, op);
    host->is_working = false;
    uint64_t taken_ns = sim_host_now_ns(host) - before_ns;
    host->blocked_until_ns = before_ns;
    if (host->dying || taken_ns == 0)
        return !host->dying;
    struct mem_arena *previous = mem_arena_set_current(NULL);
    HAS_WORKED(op) = true;
    sim_op_finish(add_op(host, shard, op), op->result, taken_ns);
    mem_arena_set_current(previous);
    return false;
}

int64_t
sim_backend_perform(struct sim_host *host, struct backend_op *op)
{
    if (host->dying)
        return -EIO;
    struct mem_arena *previous = mem_arena_set_current(NULL);
    struct sim_op sop = {.op = op, .host = host};
    if (op->kind == BACKEND_CLOSE) {
        skein_assert(sim_net_try_now(host, op));
    } else {
        sim_host_block(host, sim_file_latency_ns(&sop));
        op->result = sim_file_perform(&sop);
    }
    sim_story_op(&sop, "op.now");
    mem_arena_set_current(previous);
    return op->result;
}

/* Whether real backends and kernels have usually completed @op by the time that the call
 * returns. */
static bool
is_quick(const struct backend_op *op)
{
    if (op->kind == BACKEND_OPEN)
        return (op->flags & (SKEIN_FILE_CREATE | SKEIN_FILE_TRUNC)) == 0;
    return op->kind == BACKEND_RECV || op->kind == BACKEND_SEND || op->kind == BACKEND_CLOSE ||
           op->kind == BACKEND_STAT || op->kind == BACKEND_LIST || op->kind == BACKEND_UNLINK ||
           op->kind == BACKEND_SPACE;
}

/* Tries to complete a quick op without suspending its fiber. It refuses at random, once in
 * WAITS_ONE_IN calls, so that other fibers sometimes run in between. */
static bool
try_now(struct skein_backend *backend, struct backend_op *op)
{
    struct sim_backend *sim = backend_of(backend);
    struct sim_host *host = sim->host;
    struct sim_world *world = host->world;
    if (!is_quick(op) || host->dying || is_blocked(host) ||
        prng_chance(&world->random, 1, WAITS_ONE_IN))
        return false;
    struct mem_arena *previous = mem_arena_set_current(NULL);
    struct sim_op sop = {.op = op, .host = host};
    bool done = true;
    sim_story_begin(&sop);
    if (sim_is_file_op(op->kind))
        op->result = sim_file_perform(&sop);
    else
        done = sim_net_try_now(host, op);
    if (done)
        sim_story_op(&sop, "op.now");
    mem_arena_set_current(previous);
    return done;
}

static void
cancel(struct skein_backend *backend, struct backend_op *op)
{
    if (backend_of(backend)->host->dying)
        return;
    struct mem_arena *previous = mem_arena_set_current(NULL);
    struct sim_op *sop = (struct sim_op *)(uintptr_t)op->scratch[0];
    skein_assert(sop->op == op);
    if (sop->waiting && !sop->decided)
        sim_op_finish(sop, -SKEIN_ECANCELED, 1000);
    mem_arena_set_current(previous);
}

static void
wait_never(struct skein_backend *backend, uint64_t deadline_ns)
{
    skein_unreachable();
}

static void
wake(struct skein_backend *backend)
{
    struct sim_host *host = backend_of(backend)->host;
    if (host->state == SIM_HOST_UP)
        sim_event_at(host->world, sim_turn_event(host, backend_of(backend)->shard),
                     host->world->now_ns);
}

struct file_user {
    struct skein_list link;
    void (*abandon)(void *user);
    void *user;
};

void
sim_backend_add_user(struct sim_backend *backend, void (*abandon)(void *user), void *user)
{
    struct mem_arena *arena = mem_arena_set_current(NULL);
    struct file_user *entry = mem_alloc(sizeof(*entry));
    *entry = (struct file_user){.abandon = abandon, .user = user};
    list_push_back(&backend->file_users, &entry->link);
    mem_arena_set_current(arena);
}

/* Gives a library that does its own I/O a real file for the simulated @path. That file is in memory
 * and belongs to the simulated inode, so it is renamed, deleted and wiped with the simulated file.
 * Disk faults do not affect it. */
static int
file_acquire(struct skein_backend *base, const char *path, void (*abandon)(void *user), void *user)
{
    struct sim_backend *backend = &backend_of(base)->host->backend;
    struct sim_disk *disk = backend->host->disk;
    struct sim_inode *inode;
    if (!disk)
        return -ENOENT;
    struct mem_arena *arena = mem_arena_set_current(NULL);
    int rc = sim_disk_lookup(disk, path, SKEIN_FILE_RDWR | SKEIN_FILE_CREATE, &inode);
    if (rc == 0) {
        sim_backend_add_user(backend, abandon, user);
        rc = sim_inode_memory_file(inode);
        if (rc < 0)
            base_die(__FILE__, __LINE__, "the simulator cannot create a file in memory");
        sim_disk_release(disk, inode, false);
    }
    mem_arena_set_current(arena);
    return rc;
}

static void
file_release(struct skein_backend *base, const void *user)
{
    struct mem_arena *arena = mem_arena_set_current(NULL);
    list_for_each_safe (link, &backend_of(base)->host->backend.file_users) {
        struct file_user *entry = LIST_ENTRY(link, struct file_user, link);
        if (entry->user == user) {
            list_remove(link);
            mem_free(entry);
        }
    }
    mem_arena_set_current(arena);
}

static uint64_t
memory(struct skein_backend *base, uint64_t *out_limit_bytes)
{
    const struct sim_host *host = backend_of(base)->host;
    *out_limit_bytes = host->memory_bytes_max;
    return arena_used_bytes(host->arena);
}

static const struct backend_ops ops = {.name = "sim",
                                       .virtual_time = true,
                                       .now_ns = now_ns,
                                       .boot_ns = now_ns,
                                       .wall_ns = wall_ns,
                                       .entropy = entropy,
                                       .submit = submit,
                                       .try_now = try_now,
                                       .cancel = cancel,
                                       .wait = wait_never,
                                       .wake = wake,
                                       .file_acquire = file_acquire,
                                       .file_release = file_release,
                                       .memory = memory};

void
sim_backend_init(struct sim_backend *backend, struct sim_host *host, unsigned shard)
{
    *backend = (struct sim_backend){.base.ops = &ops, .host = host, .shard = shard};
    list_init(&backend->ops);
    list_init(&backend->file_users);
}

void
sim_backend_drop(struct sim_backend *backend, bool power_loss)
{
    struct skein_list *link;
    while ((link = list_pop_front(&backend->file_users))) {
        struct file_user *entry = LIST_ENTRY(link, struct file_user, link);
        entry->abandon(entry->user);
        mem_free(entry);
    }
    while ((link = list_pop_front(&backend->ops))) {
        struct sim_op *sop = LIST_ENTRY(link, struct sim_op, link);
        sim_event_cancel(backend->host->world, &sop->event);
        if (sop->slot)
            *sop->slot = NULL;
        if (sim_is_file_op(sop->op->kind) && !sop->decided && !sop->is_deferred)
            sim_file_cut(sop);
        op_free(backend->host->world, sop);
    }
    for (size_t i = 0; i < backend->handle_count; i++) {
        struct sim_handle *handle = &backend->handles[i];
        if (handle->kind == SIM_HANDLE_FILE)
            sim_disk_release(backend->host->disk, handle->inode, handle->locked);
        else if (handle->kind == SIM_HANDLE_WATCH)
            sim_watch_close(handle->watch);
        handle->kind = SIM_HANDLE_FREE;
    }
    backend->handle_count = 0;
}

int
sim_handle_new(struct sim_backend *backend, enum sim_handle_kind kind)
{
    size_t slot = 0;
    while (slot < backend->handle_count && backend->handles[slot].kind != SIM_HANDLE_FREE)
        slot++;
    if (slot >= HANDLE_COUNT_MAX)
        return -EMFILE;
    if (slot == backend->handle_count) {
        mem_grow(&backend->handles, &backend->handle_capacity, backend->handle_count,
                 sizeof(backend->handles[0]));
        backend->handle_count++;
    }
    backend->handles[slot] = (struct sim_handle){.kind = kind};
    return (int)slot + HANDLE_FIRST;
}

struct sim_handle *
sim_handle_find(struct sim_backend *backend, int handle)
{
    if (handle < HANDLE_FIRST || (size_t)(handle - HANDLE_FIRST) >= backend->handle_count)
        return NULL;
    struct sim_handle *found = &backend->handles[handle - HANDLE_FIRST];
    return found->kind == SIM_HANDLE_FREE ? NULL : found;
}

struct sim_handle *
sim_handle_get(struct sim_backend *backend, int handle, enum sim_handle_kind kind)
{
    struct sim_handle *found = sim_handle_find(backend, handle);
    return found && found->kind == kind ? found : NULL;
}

void
sim_handle_free(struct sim_backend *backend, int handle)
{
    skein_assert(handle >= HANDLE_FIRST);
    backend->handles[handle - HANDLE_FIRST] = (struct sim_handle){0};
}
