/* SPDX-License-Identifier: Apache-2.0 */
/* For LD_PRELOAD: the folder $LIMITED_DISK is a small or slow disk. The file $LIMITED_DISK_LIMITS
 * holds a struct limits, which disk.py may change at any time. */
#undef _FILE_OFFSET_BITS
#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <ftw.h>
#include <limits.h>
#include <pthread.h>
#include <stdbool.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <sys/statvfs.h>
#include <sys/uio.h>
#include <time.h>
#include <unistd.h>

#define REAL(name) (__extension__(__typeof__(name) *) dlsym(RTLD_NEXT, #name))
#define AT_POSITION (-1)
#define SYNC_STEP_MS 20u

struct limits {
    uint64_t size_bytes, sync_ms, bytes_per_second, checkpoint_bytes_per_second;
};

static const volatile struct limits *limits;
static const char *folder;
static _Thread_local uint64_t counted_bytes;

__attribute__((constructor)) static void
map_limits(void)
{
    const char *path = getenv("LIMITED_DISK_LIMITS");
    int file = path ? open(path, O_RDONLY | O_CLOEXEC) : -1;
    if (file < 0)
        abort();
    limits = mmap(NULL, sizeof *limits, PROT_READ, MAP_SHARED, file, 0);
    if (limits == MAP_FAILED)
        abort();
    close(file);
    folder = getenv("LIMITED_DISK");
}

static bool
is_in_folder(const char *whole)
{
    if (!folder)
        return false;
    size_t length = strlen(folder);
    return strncmp(whole, folder, length) == 0 && (whole[length] == '/' || whole[length] == '\0');
}

static bool
has_path(const char *path)
{
    char whole[PATH_MAX];
    return realpath(path, whole) && is_in_folder(whole);
}

static bool
has_file(int file)
{
    char link[40], whole[PATH_MAX] = "";
    snprintf(link, sizeof link, "/proc/self/fd/%d", file);
    return readlink(link, whole, sizeof whole - 1) > 0 && is_in_folder(whole);
}

static uint64_t
less(uint64_t amount, uint64_t taken)
{
    return amount > taken ? amount - taken : 0;
}

static int
count_file(const char *path, const struct stat *file, int kind, struct FTW *place)
{
    if (kind == FTW_F && file->st_nlink > 0)
        counted_bytes += (uint64_t)file->st_blocks * 512 / file->st_nlink;
    return 0;
}

static uint64_t
free_bytes(void)
{
    counted_bytes = 0;
    (void)nftw(folder, count_file, 4, FTW_PHYS);
    return less(limits->size_bytes, counted_bytes);
}

/* Assumes that a file's blocks are at its start, so only a write behind them needs space. */
static bool
fits(int file, off64_t offset, uint64_t bytes)
{
    struct stat status;
    if (limits->size_bytes == 0 || fstat(file, &status) != 0)
        return true;
    if (offset == AT_POSITION)
        offset = lseek(file, 0, SEEK_CUR);
    uint64_t behind_bytes = less((uint64_t)offset + bytes, (uint64_t)status.st_blocks * 512);
    if (behind_bytes == 0 || (behind_bytes < bytes ? behind_bytes : bytes) <= free_bytes())
        return true;
    errno = ENOSPC;
    return false;
}

static void
sleep_us(uint64_t us)
{
    struct timespec left = {(time_t)(us / 1000000), (long)(us % 1000000 * 1000)};
    while (nanosleep(&left, &left) != 0)
        continue;
}

static bool
await_sync(void)
{
    /* A test may change the limit meanwhile. The steps are long, because each one also waits for a
     * processor, which a real disk does not. */
    for (uint64_t waited_ms = 0, left_ms; (left_ms = less(limits->sync_ms, waited_ms)) > 0;) {
        uint64_t step_ms = left_ms < SYNC_STEP_MS ? left_ms : SYNC_STEP_MS;
        sleep_us(step_ms * 1000);
        waited_ms += step_ms;
    }
    return true;
}

/* A checkpoint then takes as long as a much larger one, while the log keeps its speed. */
static bool
pace_checkpoint(int file, uint64_t bytes)
{
    static pthread_mutex_t busy = PTHREAD_MUTEX_INITIALIZER;
    char link[40], whole[PATH_MAX] = "";
    snprintf(link, sizeof link, "/proc/self/fd/%d", file);
    if (!limits->checkpoint_bytes_per_second || readlink(link, whole, sizeof whole - 1) < 0 ||
        !strstr(whole, "checkpoint-"))
        return true;
    pthread_mutex_lock(&busy);
    for (uint64_t rate; bytes > 0 && (rate = limits->checkpoint_bytes_per_second);) {
        sleep_us(10000);
        bytes = less(bytes, rate / 100 + 1);
    }
    pthread_mutex_unlock(&busy);
    return true;
}

static bool
admit_write(int file, off64_t offset, uint64_t bytes, int flags)
{
    /* All threads share the disk's speed. */
    static pthread_mutex_t busy = PTHREAD_MUTEX_INITIALIZER;
    uint64_t bytes_per_second = limits->bytes_per_second;
    if (bytes_per_second) {
        pthread_mutex_lock(&busy);
        sleep_us(bytes * 1000000 / bytes_per_second);
        pthread_mutex_unlock(&busy);
    }
    if ((flags & RWF_DSYNC) || (fcntl(file, F_GETFL) & O_DSYNC))
        await_sync();
    return pace_checkpoint(file, bytes) && fits(file, offset, bytes);
}

static uint64_t
bytes_of(const struct iovec *parts, int count)
{
    uint64_t bytes = 0;
    for (int i = 0; i < count; i++)
        bytes += parts[i].iov_len;
    return bytes;
}

/* A ring would bypass the functions below. */
int io_uring_queue_init_params(unsigned entry_count, void *ring, void *params);
int
io_uring_queue_init_params(unsigned entry_count, void *ring, void *params)
{
    return -ENOSYS;
}

/* NOLINTBEGIN(bugprone-macro-parentheses) */
#define GUARD(type, name, parameters, arguments, is_admitted)                \
    type name parameters                                                     \
    {                                                                        \
        return !has_file(file) || (is_admitted) ? REAL(name) arguments : -1; \
    }

#define MEASURE(name, place_type, result, has_place)                        \
    int name(place_type place, struct result *disk)                         \
    {                                                                       \
        int rc = REAL(name)(place, disk);                                   \
        if (rc == 0 && has_place(place) && limits->size_bytes) {            \
            disk->f_blocks = limits->size_bytes / disk->f_frsize;           \
            disk->f_bavail = disk->f_bfree = free_bytes() / disk->f_frsize; \
        }                                                                   \
        return rc;                                                          \
    }

/* The C library has these functions twice, and a program's build decides which it calls. */
#define WITH_OFFSETS(bits, v2)                                                                   \
    GUARD(ssize_t, pwrite##bits, (int file, const void *data, size_t bytes, off##bits##_t at),   \
          (file, data, bytes, at), admit_write(file, at, bytes, 0))                              \
    GUARD(ssize_t, pwritev##bits,                                                                \
          (int file, const struct iovec *parts, int count, off##bits##_t at),                    \
          (file, parts, count, at), admit_write(file, at, bytes_of(parts, count), 0))            \
    GUARD(ssize_t, v2,                                                                           \
          (int file, const struct iovec *parts, int count, off##bits##_t at, int flags),         \
          (file, parts, count, at, flags), admit_write(file, at, bytes_of(parts, count), flags)) \
    GUARD(int, fallocate##bits, (int file, int mode, off##bits##_t at, off##bits##_t bytes),     \
          (file, mode, at, bytes),                                                               \
          (mode & FALLOC_FL_PUNCH_HOLE) || fits(file, at, (uint64_t)bytes))                      \
    MEASURE(statvfs##bits, const char *, statvfs##bits, has_path)                                \
    MEASURE(fstatvfs##bits, int, statvfs##bits, has_file)
/* NOLINTEND(bugprone-macro-parentheses) */

WITH_OFFSETS(, pwritev2)
WITH_OFFSETS(64, pwritev64v2)
GUARD(ssize_t, write, (int file, const void *data, size_t bytes), (file, data, bytes),
      admit_write(file, AT_POSITION, bytes, 0))
GUARD(ssize_t, writev, (int file, const struct iovec *parts, int count), (file, parts, count),
      admit_write(file, AT_POSITION, bytes_of(parts, count), 0))
GUARD(ssize_t, preadv64v2, (int file, const struct iovec *parts, int count, off64_t at, int flags),
      (file, parts, count, at, flags), pace_checkpoint(file, bytes_of(parts, count)))
GUARD(ssize_t, preadv64, (int file, const struct iovec *parts, int count, off64_t at),
      (file, parts, count, at), pace_checkpoint(file, bytes_of(parts, count)))
GUARD(int, fsync, (int file), (file), await_sync())
GUARD(int, fdatasync, (int file), (file), await_sync())
