/* SPDX-License-Identifier: Apache-2.0 */
/* Preloaded by copies_test.py: counts the bytes that a process copies in user space. */
#include <dlfcn.h>
#include <stdatomic.h>
#include <stddef.h>

#define EXPORTED __attribute__((visibility("default")))

typedef void *copy_fn(void *to, const void *from, size_t count);

EXPORTED extern atomic_size_t copied_bytes;
atomic_size_t copied_bytes;

static void *
copy(void *to, const void *from, size_t count)
{
    static copy_fn *real;
    if (!real)
        real = (copy_fn *)dlsym(RTLD_NEXT, "memmove");
    if (count >= 256) /* smaller ones are the interpreter's own */
        copied_bytes += count;
    return real(to, from, count);
}

/* The fortified forms have a fourth argument, which this ignores. */
#define INTERCEPT(name) \
    EXPORTED copy_fn counted_##name __asm__(#name) __attribute__((alias("copy")))

INTERCEPT(memcpy);
INTERCEPT(memmove);
INTERCEPT(__memcpy_chk);
INTERCEPT(__memmove_chk);
