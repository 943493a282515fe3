/* SPDX-License-Identifier: Apache-2.0 */
#include <errno.h>
#include <string.h>
#include <sys/inotify.h>

#include "sim/world/backend.h"
#include "sim/world/disk_internal.h"
#include "skein/file_watch.h"

/* Events that nobody has read; of those beyond only that there were some is told. */
#define EVENT_COUNT_MAX 1024u
#define POLL_NS 1000u

struct watched {
    struct sim_inode *inode; /* a reference */
    uint32_t kinds;          /* SKEIN_WATCH_... */
    int number;
};

struct sim_watch {
    struct skein_list link; /* the disk's */
    struct sim_disk *disk;
    struct watched *watched;
    size_t watched_count, watched_capacity;
    int last_number;
    char *events; /* as the kernel writes them */
    size_t event_bytes, event_capacity;
    unsigned event_count;
    struct sim_op *poll_op;
};

struct sim_watch *
sim_watch_open(struct sim_disk *disk)
{
    struct sim_watch *watch = mem_zalloc(sizeof(*watch));
    watch->disk = disk;
    list_push_back(&disk->watches, &watch->link);
    return watch;
}

void
sim_watch_close(struct sim_watch *watch)
{
    for (size_t i = 0; i < watch->watched_count; i++)
        inode_unref(watch->disk, watch->watched[i].inode);
    list_remove(&watch->link);
    mem_free(watch->watched);
    mem_free(watch->events);
    mem_free(watch);
}

static void
push_event(struct sim_watch *watch, int number, uint32_t mask, uint32_t cookie, const char *name)
{
    struct inotify_event event = {.wd = number, .mask = mask, .cookie = cookie};
    size_t name_bytes = name[0] ? strlen(name) + 1 : 0;
    if (watch->event_count > EVENT_COUNT_MAX)
        return;
    if (watch->event_count++ == EVENT_COUNT_MAX) {
        event = (struct inotify_event){.wd = -1, .mask = IN_Q_OVERFLOW};
        name_bytes = 0;
    }
    event.len = (uint32_t)((name_bytes + sizeof(event) - 1) / sizeof(event) * sizeof(event));
    size_t bytes = watch->event_bytes + sizeof(event) + event.len;
    if (bytes > watch->event_capacity) {
        watch->event_capacity = 2 * bytes;
        watch->events = mem_realloc(watch->events, watch->event_capacity);
    }
    char *to = watch->events + watch->event_bytes;
    memset(to, 0, sizeof(event) + event.len);
    memcpy(to, &event, sizeof(event));
    memcpy(to + sizeof(event), name, name_bytes);
    watch->event_bytes = bytes;
    if (watch->poll_op)
        sim_op_finish(watch->poll_op, 0, POLL_NS);
}

static uint32_t
kind_of(uint32_t mask)
{
    if (mask & (IN_CREATE | IN_MOVED_TO))
        return SKEIN_WATCH_CREATED;
    if (mask & (IN_DELETE | IN_MOVED_FROM | IN_DELETE_SELF | IN_MOVE_SELF))
        return SKEIN_WATCH_REMOVED;
    return mask & IN_MODIFY ? SKEIN_WATCH_WRITTEN : SKEIN_WATCH_CLOSED;
}

static void
end_watched(struct sim_watch *watch, size_t i)
{
    push_event(watch, watch->watched[i].number, IN_IGNORED, 0, "");
    inode_unref(watch->disk, watch->watched[i].inode);
    memmove(&watch->watched[i], &watch->watched[i + 1],
            (watch->watched_count - i - 1) * sizeof(watch->watched[0]));
    watch->watched_count--;
}

void
watch_name(struct sim_disk *disk, const struct sim_inode *directory, const char *name,
           uint32_t mask, uint32_t cookie)
{
    list_for_each (link, &disk->watches) {
        struct sim_watch *watch = LIST_ENTRY(link, struct sim_watch, link);
        for (size_t i = 0; i < watch->watched_count; i++)
            if (watch->watched[i].inode == directory && (watch->watched[i].kinds & kind_of(mask)))
                push_event(watch, watch->watched[i].number, mask, cookie, name);
    }
}

/* What the watched thing is called, when it is a directory that has @inode; NULL: it is neither. */
static const char *
name_in(const struct sim_inode *watched, const struct sim_inode *inode)
{
    if (watched == inode)
        return "";
    for (size_t i = 0; i < watched->entry_count; i++)
        if (watched->entries[i].inode == inode)
            return watched->entries[i].name;
    return NULL;
}

void
sim_watch_tell(struct sim_disk *disk, const struct sim_inode *inode, uint32_t mask)
{
    bool of_itself = mask & (IN_DELETE_SELF | IN_MOVE_SELF);
    list_for_each (link, &disk->watches) {
        struct sim_watch *watch = LIST_ENTRY(link, struct sim_watch, link);
        for (size_t i = watch->watched_count; i-- > 0;) {
            const struct watched *watched = &watch->watched[i];
            const char *name = name_in(watched->inode, inode);
            if (!name || (of_itself && name[0]))
                continue;
            if (watched->kinds & kind_of(mask))
                push_event(watch, watched->number, mask, 0, name);
            if (mask & IN_DELETE_SELF)
                end_watched(watch, i);
        }
    }
}

int
sim_watch_add(struct sim_watch *watch, const char *path, uint32_t kinds)
{
    struct sim_inode *inode;
    int rc = sim_disk_lookup(watch->disk, path, 0, &inode);
    if (rc < 0)
        return rc;
    for (size_t i = 0; i < watch->watched_count; i++)
        if (watch->watched[i].inode == inode) {
            inode_unref(watch->disk, inode);
            watch->watched[i].kinds = kinds;
            return watch->watched[i].number;
        }
    mem_grow(&watch->watched, &watch->watched_capacity, watch->watched_count,
             sizeof(watch->watched[0]));
    watch->watched[watch->watched_count++] = (struct watched){inode, kinds, ++watch->last_number};
    return watch->last_number;
}

int
sim_watch_remove(struct sim_watch *watch, int number)
{
    for (size_t i = 0; i < watch->watched_count; i++)
        if (watch->watched[i].number == number) {
            end_watched(watch, i);
            return 0;
        }
    return -EINVAL;
}

int64_t
sim_watch_read(struct sim_watch *watch, const struct iovec *iov)
{
    size_t bytes = 0;
    while (bytes < watch->event_bytes) {
        struct inotify_event event;
        memcpy(&event, watch->events + bytes, sizeof(event));
        if (bytes + sizeof(event) + event.len > iov->iov_len)
            break;
        bytes += sizeof(event) + event.len;
        watch->event_count--;
    }
    if (bytes == 0)
        return watch->event_bytes > 0 ? -EINVAL : -EAGAIN;
    memcpy(iov->iov_base, watch->events, bytes);
    watch->event_bytes -= bytes;
    memmove(watch->events, watch->events + bytes, watch->event_bytes);
    return (int64_t)bytes;
}

bool
sim_watch_poll(struct sim_op *sop)
{
    struct sim_handle *found =
        sim_handle_get(&sop->host->backend, sop->op->handle, SIM_HANDLE_WATCH);
    if (!found)
        return false;
    struct sim_watch *watch = found->watch;
    if (watch->event_bytes > 0) {
        sim_op_finish(sop, 0, POLL_NS);
    } else if (watch->poll_op) {
        sim_op_finish(sop, -EBUSY, POLL_NS);
    } else {
        sop->waiting = true;
        sop->slot = &watch->poll_op;
        watch->poll_op = sop;
    }
    return true;
}
