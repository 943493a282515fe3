/* SPDX-License-Identifier: Apache-2.0 */
#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/statvfs.h>
#include <unistd.h>

#include "base/have.h"
#include "base/mem.h"
#include "core/backend/io_plain.h"
#include "core/backend/io_storage.h"
#include "core/backend/under_valgrind.h"
#include "skein/error.h"

#if HAVE_EPOLL && __has_include(<linux/openat2.h>)
#include <linux/openat2.h>
#include <sys/syscall.h>
#endif

#ifdef __APPLE__
#define st_mtim st_mtimespec
#endif

/* Listing a directory with more entries than this fails with -SKEIN_ETOOBIG. */
#define LIST_NAME_COUNT_MAX ((size_t)1 << 20)

#define PATH_BYTES 4096u
#define DIRECTORY_FLAGS (O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC)

/* Returns -ENOTDIR for a link, which systems report in various ways. */
static int
open_directory(int parent, const char *name)
{
    int fd = openat(parent, name, DIRECTORY_FLAGS);
    if (fd >= 0)
        return fd;
    return errno == ELOOP || errno == EMLINK ? -ENOTDIR : -errno;
}

/* Opens the directory @names below @top without following a link. Closes @top, and cuts @names. */
static int
descend(int top, char *names)
{
    int fd = top;
    char *rest;
#if defined(RESOLVE_NO_SYMLINKS) && defined(SYS_openat2)
    /* One call does for any depth. Valgrind would warn that it is unknown. */
    struct open_how how = {.flags = DIRECTORY_FLAGS, .resolve = RESOLVE_NO_SYMLINKS};
    int found = RUNNING_ON_VALGRIND ? -1 : (int)syscall(SYS_openat2, top, names, &how, sizeof(how));
    if (found >= 0) {
        close(top);
        return found;
    }
#endif
    for (char *name = strtok_r(names, "/", &rest); name && fd >= 0;
         name = strtok_r(NULL, "/", &rest)) {
        int parent = fd;
        fd = open_directory(parent, name);
        close(parent);
    }
    return fd;
}

/* Opens the directory that the first @bytes of the op's path name, in the tree of op->bytes. */
static int
open_in_tree(const struct backend_op *op, size_t bytes)
{
    char names[PATH_BYTES];
    skein_assert(op->bytes <= bytes && bytes < sizeof(names));
    snprintf(names, sizeof(names), "%.*s", (int)op->bytes, op->path);
    int top = open_directory(AT_FDCWD, names);
    if (top < 0 || bytes == op->bytes)
        return top;
    snprintf(names, sizeof(names), "%.*s", (int)(bytes - op->bytes - 1), op->path + op->bytes + 1);
    return descend(top, names);
}

static int
compare_names(const void *a, const void *b)
{
    return strcmp(*(char *const *)a, *(char *const *)b);
}

static int
append_name(struct skein_names *names, size_t *capacity, const char *name)
{
    if (names->count >= LIST_NAME_COUNT_MAX)
        return -SKEIN_ETOOBIG;
    if (names->count == *capacity) {
        size_t wanted = *capacity ? 2 * *capacity : 16;
        char **grown = mem_try_realloc(names->names, wanted * sizeof(char *));
        if (!grown)
            return -ENOMEM;
        names->names = grown;
        *capacity = wanted;
    }
    size_t bytes = strlen(name) + 1;
    char *copy = mem_try_alloc(bytes);
    if (!copy)
        return -ENOMEM;
    memcpy(copy, name, bytes);
    names->names[names->count++] = copy;
    return 0;
}

static int
read_names(DIR *dir, struct skein_names *names)
{
    size_t capacity = 0;
    for (;;) {
        errno = 0;
        struct dirent *entry = readdir(dir);
        if (!entry)
            return -errno;
        if (strcmp(entry->d_name, ".") == 0 || strcmp(entry->d_name, "..") == 0)
            continue;
        int rc = append_name(names, &capacity, entry->d_name);
        if (rc < 0)
            return rc;
    }
}

static int
open_to_list(const char *path)
{
    int fd = open(path, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    return fd < 0 ? -errno : fd;
}

static int
list_directory(const struct backend_op *op, struct skein_names *names)
{
    int fd = op->bytes > 0 ? open_in_tree(op, strlen(op->path)) : open_to_list(op->path);
    if (fd < 0)
        return fd;
    DIR *dir = fdopendir(fd);
    if (!dir) {
        int rc = -errno;
        close(fd);
        return rc;
    }
    int rc = read_names(dir, names);
    closedir(dir);
    if (rc < 0) {
        for (size_t i = 0; i < names->count; i++)
            mem_free(names->names[i]);
        mem_free(names->names);
        *names = (struct skein_names){0};
    } else if (names->count > 1) {
        qsort(names->names, names->count, sizeof(char *), compare_names);
    }
    return rc;
}

static int
read_stat(const struct backend_op *op, struct skein_stat *out)
{
    struct stat st;
    if ((op->path ? stat(op->path, &st) : fstat(op->handle, &st)) < 0)
        return -errno;
    out->size_bytes = (uint64_t)st.st_size;
    out->is_directory = S_ISDIR(st.st_mode);
    out->modified_ns = (uint64_t)st.st_mtim.tv_sec * 1000000000u + (uint64_t)st.st_mtim.tv_nsec;
    return 0;
}

static int
read_space(const char *path, struct backend_space *out)
{
    struct stat file;
    struct statvfs disk;
    if (stat(path, &file) < 0)
        return -errno;
    *out = (struct backend_space){.link_count = file.st_nlink};
    if (statvfs(path, &disk) == 0) {
        out->free_bytes = (uint64_t)disk.f_bavail * disk.f_frsize;
        out->total_bytes = (uint64_t)disk.f_blocks * disk.f_frsize;
    }
    return 0;
}

static int
open_file(const struct backend_op *op)
{
    int flags = plain_open_flags(op->flags);
    int fd = open(op->path, flags, op->mode);
    if (fd < 0)
        return -errno;
    storage_on_opened(op, fd);
    return fd;
}

static int
zero_or_errno(int rc)
{
    return rc < 0 ? -errno : 0;
}

/*
 * Without SKEIN_FILE_DIRECTORY, this returns -EISDIR for a directory on every system. Linux reports
 * that itself, but macOS and the BSDs report EPERM, as POSIX prescribes.
 */
static int
unlink_name(int parent, const char *name, uint32_t flags)
{
    struct stat info;
    if (flags & SKEIN_FILE_DIRECTORY)
        return zero_or_errno(unlinkat(parent, name, AT_REMOVEDIR));
    int rc = zero_or_errno(unlinkat(parent, name, 0));
    if (rc == -EPERM && fstatat(parent, name, &info, AT_SYMLINK_NOFOLLOW) == 0 &&
        S_ISDIR(info.st_mode))
        return -EISDIR;
    return rc;
}

static int
unlink_path(const struct backend_op *op)
{
    if (op->bytes == 0)
        return unlink_name(AT_FDCWD, op->path, op->flags);
    const char *slash = strrchr(op->path, '/');
    skein_assert(slash != NULL);
    int parent = open_in_tree(op, (size_t)(slash - op->path));
    if (parent < 0)
        return parent;
    int rc = unlink_name(parent, slash + 1, op->flags);
    close(parent);
    return rc;
}

static int64_t
run_once(struct backend_op *op)
{
    switch (op->kind) {
    case BACKEND_OPEN:
        return open_file(op);
    case BACKEND_CLOSE:
        return zero_or_errno(close(op->handle));
    case BACKEND_READ:
    case BACKEND_WRITE:
        return storage_transfer(op);
    case BACKEND_SYNC:
        return storage_sync(op->handle, op->flags & SKEIN_FILE_DATA_ONLY);
    case BACKEND_ALLOCATE:
        return storage_allocate(op);
    case BACKEND_TRUNCATE:
        return zero_or_errno(ftruncate(op->handle, (off_t)op->bytes));
    case BACKEND_STAT:
        return read_stat(op, op->stat);
    case BACKEND_RENAME:
        return zero_or_errno(rename(op->path, op->path2));
    case BACKEND_UNLINK:
        return unlink_path(op);
    case BACKEND_MKDIR:
        return zero_or_errno(mkdir(op->path, op->mode));
    case BACKEND_LIST:
        return list_directory(op, op->names);
    case BACKEND_ALIGNMENT:
        return plain_file_alignment(op->handle, op->alignment);
    case BACKEND_SEND_FILE:
        return plain_send_file(op);
    case BACKEND_MAP:
        return plain_map(op);
    case BACKEND_SPACE:
        return read_space(op->path, op->space);
    case BACKEND_LINK:
        return zero_or_errno(link(op->path, op->path2));
    case BACKEND_WATCH_ADD:
        return plain_watch_add(op);
    case BACKEND_WORK:
        return op->work(op->work_arg);
    case BACKEND_LOCK:
    case BACKEND_LISTEN:
    case BACKEND_LOCAL:
    case BACKEND_ACCEPT:
    case BACKEND_CONNECT:
    case BACKEND_RECV:
    case BACKEND_SEND:
    case BACKEND_SHUTDOWN:
    case BACKEND_RELEASE:
    case BACKEND_SPLICE:
    case BACKEND_POLL:
    case BACKEND_SET_OPTIONS:
    case BACKEND_GET_OPTION:
    case BACKEND_PEER:
    case BACKEND_CREDENTIALS:
    case BACKEND_DATAGRAM:
    case BACKEND_JOIN:
    case BACKEND_LEAVE:
    case BACKEND_SEND_MESSAGES:
    case BACKEND_RECV_MESSAGES:
    case BACKEND_WATCH_OPEN:
    case BACKEND_WATCH_REMOVE:
    case BACKEND_WATCH_READ:
        skein_unreachable();
    }
    skein_unreachable();
}

int64_t
plain_run(struct backend_op *op)
{
    int64_t result;
    bool again;
    do {
        result = run_once(op);
        /* Retry after EINTR, with two exceptions: an interrupted close has still closed the
         * descriptor, and the result of a work function is passed on unchanged.
         */
        again = result == -EINTR && op->kind != BACKEND_WORK && op->kind != BACKEND_CLOSE;
    } while (again);
    return result == -EINTR && op->kind == BACKEND_CLOSE ? 0 : result;
}
