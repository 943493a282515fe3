/* SPDX-License-Identifier: Apache-2.0 */
#ifndef BASE_COMPAT_H
#define BASE_COMPAT_H

/*
 * Small extensions of Linux's C libraries, for systems that lack them. There, the build includes
 * this before every file. Whole facilities, such as epoll, are tested with base/have.h instead.
 */

#ifndef __ASSEMBLER__
#include <errno.h>
#include <stddef.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>
#include <sys/mman.h>
#include <unistd.h>

#include "base/have.h"

/* Linux's error numbers that Skein's interface uses. They stay below the codes of skein/error.h. */
#ifndef ENODATA
#define ENODATA 4001
#endif
#ifndef EREMOTEIO
#define EREMOTEIO 4002
#endif
#ifndef ENONET
#define ENONET 4003
#endif

#ifndef MAP_NORESERVE
#define MAP_NORESERVE 0
#endif

extern char **environ;

#ifdef __APPLE__
static inline void *
compat_mempcpy(void *to, const void *from, size_t bytes)
{
    return (char *)memcpy(to, from, bytes) + bytes;
}
#define mempcpy compat_mempcpy

static inline char *
compat_strchrnul(const char *text, int byte)
{
    const char *at = strchr(text, byte);
    return (char *)(at ? at : text + strlen(text));
}
#define strchrnul compat_strchrnul

static inline char *
compat_secure_getenv(const char *name)
{
    return issetugid() ? NULL : getenv(name);
}
#define secure_getenv compat_secure_getenv
#endif

#if !HAVE_EXPLICIT_BZERO
static inline void
compat_explicit_bzero(void *data, size_t bytes)
{
    memset(data, 0, bytes);
    __asm__ volatile("" : : "r"(data) : "memory");
}
#define explicit_bzero compat_explicit_bzero
#endif

#if !HAVE_MEMRCHR
static inline void *
compat_memrchr(const void *data, int byte, size_t bytes)
{
    const unsigned char *at = data;
    while (bytes-- > 0)
        if (at[bytes] == (unsigned char)byte)
            return (void *)(at + bytes);
    return NULL;
}
#define memrchr compat_memrchr
#endif

#endif
#endif
