/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Resolves each path as the kernel does, and watches every inode on the way for events of its own.
 * That covers the names too: a name cannot lead elsewhere unless its inode is moved or loses a
 * link, or the mounts change. Each inode is watched before it is examined, so no change falls in
 * between.
 */
#include "core/backend/path_watch.h"

#include <sys/stat.h>

#include "base/have.h"

#if HAVE_INOTIFY && defined(STATX_INO) && __has_include(<linux/magic.h>)

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <linux/magic.h>
#include <poll.h>
#include <stdint.h>
#include <string.h>
#include <sys/inotify.h>
#include <sys/vfs.h>
#include <unistd.h>

#include "base/mem.h"

#define LINK_COUNT_MAX 40 /* in one path, as in the kernel */
#define ZFS_MAGIC 0x2fc12fc1
#define NAME_EVENTS (IN_MOVE_SELF | IN_DELETE_SELF | IN_ATTRIB)
#define CONTENT_EVENTS (IN_MODIFY | IN_CLOSE_WRITE)
/* Directories also report on their other entries. Reading this many buffers of such events costs
 * about as much as a new watch. */
#define READ_COUNT_MAX 64

struct identity {
    uint64_t device, inode;
};

struct path_watch {
    int events, mounts;
    bool has_fired, has_relative_path;
    struct identity working_directory;
};

/* The state of resolving one path. */
struct walk {
    char done[PATH_MAX]; /* has no symbolic links; empty for the root */
    char rest[PATH_MAX], target[PATH_MAX];
};

static struct identity
working_directory(void)
{
    struct statx found;
    if (statx(AT_FDCWD, "", AT_EMPTY_PATH | AT_STATX_DONT_SYNC, STATX_INO, &found) < 0)
        return (struct identity){0};
    return (struct identity){(uint64_t)found.stx_dev_major << 32 | found.stx_dev_minor,
                             found.stx_ino};
}

/* Whether every change to the file system of @path passes through this kernel. */
static bool
is_local(const char *path)
{
    static const uint32_t types[] = {EXT4_SUPER_MAGIC,      XFS_SUPER_MAGIC, BTRFS_SUPER_MAGIC,
                                     F2FS_SUPER_MAGIC,      ZFS_MAGIC,       TMPFS_MAGIC,
                                     OVERLAYFS_SUPER_MAGIC, RAMFS_MAGIC};
    struct statfs system;
    if (statfs(path, &system) < 0)
        return false;
    for (size_t i = 0; i < sizeof(types) / sizeof(types[0]); i++)
        if ((uint32_t)system.f_type == types[i])
            return true;
    return false;
}

static bool
add(const struct path_watch *watch, const char *path, uint32_t events)
{
    return inotify_add_watch(watch->events, path, events | IN_DONT_FOLLOW | IN_MASK_ADD) >= 0;
}

static bool
add_start(const struct path_watch *watch, const char *path)
{
    return add(watch, path, NAME_EVENTS) && is_local(path);
}

/* Puts the link's target, of @bytes, in front of @rest. */
static bool
follow_link(struct walk *walk, size_t bytes, const char *rest)
{
    size_t rest_bytes = strlen(rest) + 1;
    if (bytes + rest_bytes > sizeof(walk->rest))
        return false;
    memmove(walk->rest + bytes, rest, rest_bytes);
    memcpy(walk->rest, walk->target, bytes);
    return true;
}

static bool
add_path(const struct path_watch *watch, struct walk *walk, const char *path)
{
    if (strlen(path) >= sizeof(walk->rest))
        return false;
    memcpy(walk->rest, path, strlen(path) + 1);
    walk->done[0] = '.';
    size_t done_bytes = path[0] == '/' ? 0 : 1;
    int link_count = 0;
    for (const char *at = walk->rest; *(at += strspn(at, "/"));) {
        size_t name_bytes = strcspn(at, "/");
        if (done_bytes + name_bytes + 2 > sizeof(walk->done))
            return false;
        walk->done[done_bytes] = '/';
        *(char *)mempcpy(walk->done + done_bytes + 1, at, name_bytes) = '\0';
        at += name_bytes;
        if (!add(watch, walk->done, *at ? NAME_EVENTS : NAME_EVENTS | CONTENT_EVENTS))
            return false;
        ssize_t bytes = readlink(walk->done, walk->target, sizeof(walk->target));
        if (bytes <= 0) {
            if (bytes == 0 || errno != EINVAL || !is_local(walk->done))
                return false;
            done_bytes += 1 + name_bytes;
            continue;
        }
        if (++link_count > LINK_COUNT_MAX || !follow_link(walk, (size_t)bytes, at))
            return false;
        at = walk->rest;
        if (at[0] == '/')
            done_bytes = 0;
    }
    return true;
}

static bool
add_paths(struct path_watch *watch, const char *const *paths, size_t count)
{
    for (size_t i = 0; i < count; i++)
        watch->has_relative_path |= paths[i] && paths[i][0] != '/';
    if (watch->has_relative_path) {
        watch->working_directory = working_directory();
        if (watch->working_directory.inode == 0 || !add_start(watch, "."))
            return false;
    }
    struct walk *walk = mem_alloc(sizeof(*walk));
    bool is_complete = add_start(watch, "/");
    for (size_t i = 0; i < count && is_complete; i++)
        is_complete = !paths[i] || add_path(watch, walk, paths[i]);
    mem_free(walk);
    return is_complete;
}

struct path_watch *
path_watch_open(const char *const *paths, size_t count)
{
    struct path_watch *watch = mem_zalloc(sizeof(*watch));
    watch->mounts = open("/proc/self/mountinfo", O_RDONLY | O_CLOEXEC);
    watch->events = inotify_init1(IN_NONBLOCK | IN_CLOEXEC);
    if (watch->mounts >= 0 && watch->events >= 0 && add_paths(watch, paths, count))
        return watch;
    path_watch_close(watch);
    return NULL;
}

/* An event with a name concerns an entry of a directory. If that entry matters, it has a watch of
 * its own. An overflow of the queue is an event without a name. */
static bool
has_own_event(const struct path_watch *watch)
{
    char buffer[4096];
    for (int i = 0; i < READ_COUNT_MAX; i++) {
        ssize_t bytes = read(watch->events, buffer, sizeof(buffer));
        if (bytes <= 0)
            return bytes == 0 || errno != EAGAIN;
        struct inotify_event event;
        for (size_t at = 0; at < (size_t)bytes; at += sizeof(event) + event.len) {
            memcpy(&event, buffer + at, sizeof(event));
            if (event.len == 0)
                return true;
        }
    }
    return true;
}

static bool
has_news(const struct path_watch *watch)
{
    struct pollfd polls[] = {{.fd = watch->mounts, .events = POLLPRI},
                             {.fd = watch->events, .events = POLLIN}};
    if (poll(polls, 2, 0) < 0 || polls[0].revents || (polls[1].revents && has_own_event(watch)))
        return true;
    if (!watch->has_relative_path)
        return false;
    struct identity now = working_directory();
    return memcmp(&now, &watch->working_directory, sizeof(now)) != 0;
}

bool
path_watch_has_fired(struct path_watch *watch)
{
    if (!watch->has_fired)
        watch->has_fired = has_news(watch);
    return watch->has_fired;
}

void
path_watch_close(struct path_watch *watch)
{
    if (!watch)
        return;
    if (watch->events >= 0)
        close(watch->events);
    if (watch->mounts >= 0)
        close(watch->mounts);
    mem_free(watch);
}

#else

struct path_watch *
path_watch_open(const char *const *paths, size_t count)
{
    return NULL;
}

bool
path_watch_has_fired(struct path_watch *watch)
{
    return true;
}

void
path_watch_close(struct path_watch *watch)
{
}

#endif
