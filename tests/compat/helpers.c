/* SPDX-License-Identifier: Apache-2.0 */
/* The private helpers that a release's tests use for their own needs, on top of the C library.
 * check-behaviour.py links them, because the installed libraries do not export the originals. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/mem.h"

void
base_die(const char *file, int line, const char *text)
{
    fprintf(stderr, "%s:%d: %s\n", file, line, text);
    abort();
}

void *
mem_realloc(void *p, size_t bytes)
{
    p = realloc(p, bytes ? bytes : 1);
    skein_assert(p != NULL);
    return p;
}

void *
mem_alloc(size_t bytes)
{
    return mem_realloc(NULL, bytes);
}

void *
mem_zalloc(size_t bytes)
{
    return memset(mem_alloc(bytes), 0, bytes);
}

char *
mem_strdup(const char *text)
{
    return memcpy(mem_alloc(strlen(text) + 1), text, strlen(text) + 1);
}

void
mem_free(void *p)
{
    free(p);
}
