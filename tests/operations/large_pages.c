/* SPDX-License-Identifier: Apache-2.0 */
/* For LD_PRELOAD: the rules of a kernel with 64 KiB pages, for the calls that a program makes. */
#undef _FILE_OFFSET_BITS /* it would rename mmap to mmap64 */
#include <errno.h>
#include <stdint.h>
#include <sys/mman.h>
#include <sys/syscall.h>
#include <unistd.h>

#define PAGE ((uintptr_t)65536)
#define EXPORT __attribute__((visibility("default")))

static uintptr_t
round_up(uintptr_t bytes)
{
    return (bytes + PAGE - 1) / PAGE * PAGE;
}

static int
on_pages(long call, void *start, size_t bytes, long argument)
{
    if ((uintptr_t)start % PAGE == 0)
        return (int)syscall(call, start, round_up(bytes), argument);
    errno = EINVAL;
    return -1;
}

EXPORT int
getpagesize(void)
{
    return PAGE;
}

EXPORT void *
mmap(void *start, size_t bytes, int protection, int flags, int file, off_t offset)
{
    if ((uintptr_t)offset % PAGE != 0 || (uintptr_t)start % PAGE != 0) {
        errno = EINVAL;
        return MAP_FAILED;
    }
    uintptr_t at = (uintptr_t)start, whole = round_up(bytes);
    if (!(flags & MAP_FIXED)) {
        long room = syscall(SYS_mmap, NULL, whole + PAGE, PROT_NONE,
                            MAP_PRIVATE | MAP_ANONYMOUS | MAP_NORESERVE, -1, 0);
        if (room == -1)
            return MAP_FAILED;
        at = round_up((uintptr_t)room);
    }
    return (void *)syscall(SYS_mmap, at, whole, protection, flags | MAP_FIXED, file, offset);
}

#ifdef __GLIBC__
/* Libraries call either name. A mapping that missed the rounding would be unmapped together with
 * its neighbor. */
EXPORT void *
mmap64(void *start, size_t bytes, int protection, int flags, int file, off64_t offset)
{
    return mmap(start, bytes, protection, flags, file, (off_t)offset);
}
#endif

EXPORT int
munmap(void *start, size_t bytes)
{
    return on_pages(SYS_munmap, start, bytes, 0);
}

EXPORT int
mprotect(void *start, size_t bytes, int protection)
{
    return on_pages(SYS_mprotect, start, bytes, protection);
}

EXPORT int
madvise(void *start, size_t bytes, int advice)
{
    return on_pages(SYS_madvise, start, bytes, advice);
}
