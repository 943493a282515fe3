/* SPDX-License-Identifier: Apache-2.0 */
#include "core/backend/ready/io_ready.h"

#include <errno.h>
#include <poll.h>
#include <string.h>
#include <unistd.h>

#include "base/have.h"
#include "base/mem.h"
#include "core/backend/io_plain.h"
#include "core/backend/ready/io_ready_try.h"
#include "core/backend/io_storage.h"
#include "core/fiber/fiber.h"
#include "skein/error.h"
#include "skein/shard.h"

/*
 * The event which reports that the peer has stopped sending. Systems without POLLRDHUP report that
 * as POLLIN or POLLHUP.
 */
#if HAVE_EPOLL
#define READY_PEER_ENDED POLLRDHUP
#else
#define READY_PEER_ENDED 0
#endif

#define READY_MAGIC 0x736b726561647931ull
/* The most ops and bytes that try_now handles between two waits. Further ops must be submitted. */
#define INLINE_COUNT_MAX 1024u
#define INLINE_BYTES_MAX ((size_t)1 << 20)
/* Copying more than this from the page cache is left to a helper thread. */
#define CACHED_READ_BYTES_MAX ((size_t)128 << 10)

struct ready *
ready_of(struct skein_backend *backend)
{
    struct ready *ready = (struct ready *)(void *)backend;
    skein_assert(ready->magic == READY_MAGIC);
    return ready;
}

static uint64_t
on_now_ns(struct skein_backend *backend)
{
    return plain_monotonic_ns();
}

static uint64_t
on_boot_ns(struct skein_backend *backend)
{
    return plain_boot_ns();
}

static uint64_t
on_wall_ns(struct skein_backend *backend)
{
    return plain_wall_ns();
}

static void
on_entropy(struct skein_backend *backend, void *data, size_t count)
{
    entropy_draw(&ready_of(backend)->entropy, data, count);
}

/* ---- slots ---- */

static struct ready_slot *
find(struct ready *ready, int fd)
{
    return fd >= 0 && (size_t)fd < ready->slot_capacity ? ready->slots[fd] : NULL;
}

static struct ready_slot *
find_or_open(struct ready *ready, int fd)
{
    struct ready_slot *slot = find(ready, fd);
    if (slot)
        return slot;
    size_t capacity = ready->slot_capacity ? ready->slot_capacity : 64;
    while (capacity <= (size_t)fd)
        capacity *= 2;
    if (capacity != ready->slot_capacity) {
        ready->slots = mem_realloc(ready->slots, capacity * sizeof(ready->slots[0]));
        memset(ready->slots + ready->slot_capacity, 0,
               (capacity - ready->slot_capacity) * sizeof(ready->slots[0]));
        ready->slot_capacity = capacity;
    }
    slot = mem_zalloc(sizeof(*slot));
    slot->fd = fd;
    list_init(&slot->readers);
    list_init(&slot->writers);
    ready->slots[fd] = slot;
    return slot;
}

static void
free_slot(struct ready *ready, struct ready_slot *slot)
{
    skein_assert(list_is_empty(&slot->readers));
    skein_assert(list_is_empty(&slot->writers));
    if (slot->watched)
        ready->poller->forget(ready, slot);
    ready->slots[slot->fd] = NULL;
    mem_free(slot);
}

/*
 * Frees a slot that has no waiters, unless it belongs to one of this backend's sockets. A slot for
 * any other descriptor cannot be kept, because other code may close that descriptor without telling
 * the backend.
 */
static void
let_go(struct ready *ready, struct ready_slot *slot)
{
    if (!slot->kept && list_is_empty(&slot->readers) && list_is_empty(&slot->writers))
        free_slot(ready, slot);
}

static void
finish(struct ready *ready, struct backend_op *op, int64_t result)
{
    struct ready_op *mine = ready_op_of(op);
    op->result = result;
    mine->place = READY_DONE;
    list_push_back(&ready->done, &op->link);
    if (op->kind != BACKEND_CONNECT || mine->fd < 0)
        return;
    struct ready_slot *slot = find(ready, mine->fd);
    if (slot)
        free_slot(ready, slot);
    close(mine->fd);
    mine->fd = -1;
}

static void
end_all(struct ready *ready, struct skein_list *waiters)
{
    struct skein_list *link;
    while ((link = list_pop_front(waiters)))
        finish(ready, LIST_ENTRY(link, struct backend_op, link), -ECONNRESET);
}

/* ---- ops that wait ---- */

/*
 * Tries the ops in @waiters in order. Once a transfer would block, only polls are still tried,
 * since they consume nothing. The slot may have been freed on return, for example after a failed
 * connect.
 */
static void
serve(struct ready *ready, struct ready_slot *slot, struct skein_list *waiters)
{
    bool exhausted = false;
    list_for_each_safe (link, waiters) {
        struct backend_op *op = LIST_ENTRY(link, struct backend_op, link);
        bool takes = op->kind != BACKEND_POLL;
        int64_t result = takes && exhausted ? -EAGAIN : ready_try(slot, op);
        if (result == -EAGAIN) {
            exhausted = exhausted || takes;
            continue;
        }
        list_remove(&op->link);
        finish(ready, op, result);
        if (op->kind == BACKEND_CONNECT)
            return;
    }
    let_go(ready, slot);
}

short
ready_wanted(const struct ready *ready, const struct ready_slot *slot)
{
    short events = slot->fd == ready->wakeup.read_fd ? POLLIN : 0;
    events |= list_is_empty(&slot->readers) ? 0 : POLLIN | READY_PEER_ENDED;
    events |= list_is_empty(&slot->writers) ? 0 : POLLOUT;
    list_for_each (link, &slot->readers) {
        const struct backend_op *op = LIST_ENTRY(link, struct backend_op, link);
        events |= op->kind == BACKEND_POLL && (op->flags & SKEIN_WRITABLE) ? POLLOUT : 0;
    }
    return events;
}

void
ready_on_event(struct ready *ready, int fd, uint32_t what)
{
    struct ready_slot *slot = find(ready, fd);
    if (!slot)
        return;
    bool trouble = what & (POLLHUP | POLLERR | POLLNVAL);
    bool ended = trouble || (what & READY_PEER_ENDED);
    if (ended || (what & POLLIN))
        slot->dry = false;
    slot->ended = slot->ended || ended;
    /*
     * Serve the readers on every event, because a poll in this list may also be waiting to write.
     */
    serve(ready, slot, &slot->readers);
    slot = find(ready, fd);
    if (slot && (trouble || (what & POLLOUT)))
        serve(ready, slot, &slot->writers);
}

static void
enqueue(struct ready *ready, struct ready_slot *slot, struct backend_op *op)
{
    list_push_back(ready_reads(op) ? &slot->readers : &slot->writers, &op->link);
    ready_op_of(op)->place = READY_SLOT;
    int rc = ready->poller->watch(ready, slot);
    if (rc == 0)
        return;
    list_remove(&op->link);
    finish(ready, op, rc);
    if (op->kind != BACKEND_CONNECT)
        let_go(ready, slot);
}

static void
submit_to_socket(struct ready *ready, struct backend_op *op)
{
    /* A socket that this backend keeps is known to be open, which saves asking the kernel. */
    const struct ready_slot *known = find(ready, op->handle);
    bool is_transfer = op->kind == BACKEND_RECV || op->kind == BACKEND_SEND;
    int fd = is_transfer && known && known->kept ? op->handle : ready_begin(op);
    if (fd < 0) {
        finish(ready, op, fd);
        return;
    }
    struct ready_slot *slot = find_or_open(ready, fd);
    slot->kept = slot->kept || op->kind != BACKEND_POLL;
    bool first = op->kind == BACKEND_POLL ||
                 list_is_empty(ready_reads(op) ? &slot->readers : &slot->writers);
    int64_t result = first ? ready_try(slot, op) : -EAGAIN;
    if (result == -EAGAIN) {
        enqueue(ready, slot, op);
        return;
    }
    finish(ready, op, result);
    if (op->kind != BACKEND_CONNECT)
        let_go(ready, slot);
}

static void
submit_to_helpers(struct ready *ready, struct backend_op *op)
{
    ready_op_of(op)->place = READY_HELPER;
    int rc = helper_submit(&ready->helpers, op);
    if (rc < 0)
        finish(ready, op, rc);
}

/*
 * Closes a socket on the shard's thread, or returns false for a file, which a helper thread must
 * close. Closing a socket never waits for a disk. If a helper thread closed it, the socket would
 * stay open a little longer, and an op that began to wait for it in that time would never be woken.
 */
static bool
close_socket(struct ready *ready, struct backend_op *op)
{
    struct ready_slot *slot = find(ready, op->handle);
    if (!slot && storage_is_on_a_disk(op->handle))
        return false;
    if (slot) {
        end_all(ready, &slot->readers);
        end_all(ready, &slot->writers);
        free_slot(ready, slot);
    }
    op->result = plain_run(op);
    return true;
}

/*
 * Executes BACKEND_RELEASE. This backend never reads ahead, so it only has to stop watching the
 * descriptor.
 */
static int
release(struct ready *ready, int fd)
{
    struct ready_slot *slot = find(ready, fd);
    int rc = plain_may_release(fd);
    if (rc < 0 || !slot)
        return rc;
    if (!list_is_empty(&slot->readers) || !list_is_empty(&slot->writers))
        return -EBUSY;
    free_slot(ready, slot);
    return 0;
}

/* Keeps @fd registered, because a splice usually waits for the same two sockets again. */
static void
keep(struct ready *ready, int fd)
{
    find_or_open(ready, fd)->kept = true;
}

static int64_t
splice_streams(struct ready *ready, const struct backend_op *op)
{
    const struct ready_slot *from = find(ready, op->source);
    if (op->passage->held_bytes == 0 && from)
        list_for_each (link, &from->readers)
            if (LIST_ENTRY(link, struct backend_op, link)->kind == BACKEND_RECV)
                return -EBUSY;
    int64_t result = splice_now(&ready->pipes, op);
    if (result == -EAGAIN)
        keep(ready, op->passage->held_bytes > 0 ? op->handle : op->source);
    return result;
}

/* Executes a read or a stat whose answer the kernel has in memory, or returns false. */
static bool
answer_from_cache(struct ready *ready, struct backend_op *op)
{
    if (op->kind == BACKEND_STAT)
        return storage_stat_cached(op);
    if (op->kind != BACKEND_READ || ready->inline_bytes >= INLINE_BYTES_MAX ||
        backend_op_bytes(op) > CACHED_READ_BYTES_MAX)
        return false;
    if (op->handle != ready->buffered_handle && !storage_is_buffered(op->handle))
        return false;
    ready->buffered_handle = op->handle;
    if (!storage_read_cached(op))
        return false;
    ready->inline_bytes += (size_t)op->result;
    return true;
}

static void
on_submit(struct skein_backend *backend, struct backend_op *op)
{
    struct ready *ready = ready_of(backend);
    skein_assert(op->complete != NULL);
    memset(ready_op_of(op), 0, sizeof(struct ready_op));
    ready_op_of(op)->fd = -1;
    op->link = (struct skein_list){0};
    ready->op_count++;
    if (plain_at_once(op) || answer_from_cache(ready, op) ||
        (op->kind == BACKEND_CLOSE && close_socket(ready, op)))
        finish(ready, op, op->result);
    else if (op->kind == BACKEND_SPLICE)
        finish(ready, op, splice_streams(ready, op));
    else if (op->kind == BACKEND_RELEASE)
        finish(ready, op, release(ready, op->handle));
    else if (ready_waits(op->kind))
        submit_to_socket(ready, op);
    else
        submit_to_helpers(ready, op);
}

static bool
on_try_now(struct skein_backend *backend, struct backend_op *op)
{
    struct ready *ready = ready_of(backend);
    if (ready->inline_count >= INLINE_COUNT_MAX || ready->inline_bytes >= INLINE_BYTES_MAX)
        return false;
    if (op->kind == BACKEND_RECV || op->kind == BACKEND_SEND) {
        struct ready_slot *slot = find(ready, op->handle);
        if (!slot || !list_is_empty(ready_reads(op) ? &slot->readers : &slot->writers))
            return false;
        op->result = ready_try(slot, op);
        if (op->result == -EAGAIN)
            return false;
    } else if (op->kind == BACKEND_SPLICE) {
        op->result = splice_streams(ready, op);
    } else if (!plain_at_once(op)) {
        return false;
    }
    ready->inline_count++;
    ready->inline_bytes += plain_moved_bytes(op);
    return true;
}

static void
on_cancel(struct skein_backend *backend, struct backend_op *op)
{
    struct ready *ready = ready_of(backend);
    if (ready_op_of(op)->place == READY_HELPER && helper_withdraw(&ready->helpers, op))
        finish(ready, op, -SKEIN_ECANCELED);
    if (ready_op_of(op)->place != READY_SLOT)
        return; /* an op that a helper thread has started runs to completion */
    int fd = op->kind == BACKEND_CONNECT ? -1 : op->handle;
    list_remove(&op->link);
    finish(ready, op, -SKEIN_ECANCELED);
    struct ready_slot *slot = find(ready, fd);
    if (slot)
        let_go(ready, slot);
}

/* ---- waiting and delivering completions ---- */

static void
deliver(struct ready *ready)
{
    struct skein_list *last = ready->done.prev;
    struct skein_list *link;
    do {
        link = list_pop_front(&ready->done);
        if (!link)
            break;
        struct backend_op *op = LIST_ENTRY(link, struct backend_op, link);
        skein_assert(ready->op_count > 0);
        ready->op_count--;
        op->complete(op);
    } while (link != last);
}

/*
 * Drains the wake-up descriptor, which has a slot but no op, and collects the ops that the helpers
 * have finished.
 */
static void
take_event(struct ready *ready)
{
    struct ready_slot *slot = find(ready, ready->wakeup.read_fd);
    if (slot->dry)
        return;
    slot->dry = true; /* until ready_on_event reports it again */
    if (wakeup_take(&ready->wakeup))
        helper_collect(&ready->helpers, &ready->done);
}

static void
on_wait(struct skein_backend *backend, uint64_t deadline_ns)
{
    struct ready *ready = ready_of(backend);
    deadline_ns = helper_flush(&ready->helpers, deadline_ns);
    ready->inline_count = 0;
    ready->inline_bytes = 0;
    ready->buffered_handle = -1;
    uint64_t timeout_ns = 0;
    if (list_is_empty(&ready->done) && deadline_ns == SKEIN_NEVER) {
        timeout_ns = SKEIN_NEVER;
    } else if (list_is_empty(&ready->done) && deadline_ns != 0) {
        uint64_t now_ns = plain_monotonic_ns();
        timeout_ns = deadline_ns > now_ns ? deadline_ns - now_ns : 0;
    }
    ready->poller->sleep(ready, timeout_ns);
    take_event(ready);
    deliver(ready);
}

static void
on_wake(struct skein_backend *backend)
{
    helper_announce(((struct ready *)(void *)backend)->wakeup.write_fd);
}

/* ---- embedding, setup and teardown ---- */

static int
on_descriptor(struct skein_backend *backend)
{
    struct ready *ready = ready_of(backend);
    return ready->poller->descriptor(ready);
}

static bool
on_may_rest(struct skein_backend *backend)
{
    struct ready *ready = ready_of(backend);
    if (!list_is_empty(&ready->done))
        return false;
    if (ready->poller->rest)
        ready->poller->rest(ready);
    return true;
}

static const struct backend_ops ready_ops = {
    .now_ns = on_now_ns,
    .boot_ns = on_boot_ns,
    .wall_ns = on_wall_ns,
    .entropy = on_entropy,
    .submit = on_submit,
    .try_now = on_try_now,
    .cancel = on_cancel,
    .wait = on_wait,
    .wake = on_wake,
    .descriptor = on_descriptor,
    .may_rest = on_may_rest,
};

int
ready_init(struct ready *ready, const struct ready_poller *poller, unsigned helper_count)
{
    int rc = wakeup_open(&ready->wakeup);
    if (rc < 0)
        return rc;
    ready->ops = ready_ops;
    ready->ops.name = poller->name;
    ready->ops.close = poller->close;
    ready->base.ops = &ready->ops;
    ready->magic = READY_MAGIC;
    ready->poller = poller;
    ready->buffered_handle = -1;
    list_init(&ready->done);
    helper_init(&ready->helpers, helper_count, ready->wakeup.write_fd);
    struct ready_slot *slot = find_or_open(ready, ready->wakeup.read_fd);
    slot->kept = true;
    ready->signal_stack = overflow_watch();
    rc = poller->watch(ready, slot);
    if (rc < 0)
        ready_deinit(ready);
    return rc;
}

void
ready_deinit(struct ready *ready)
{
    skein_assert(ready->op_count == 0);
    helper_deinit(&ready->helpers);
    for (size_t fd = 0; fd < ready->slot_capacity; fd++)
        if (ready->slots[fd])
            free_slot(ready, ready->slots[fd]);
    mem_free(ready->slots);
    splice_deinit(&ready->pipes);
    entropy_deinit(&ready->entropy);
    wakeup_close(&ready->wakeup);
    overflow_unwatch(ready->signal_stack);
    ready->magic = 0;
}
