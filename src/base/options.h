/* SPDX-License-Identifier: Apache-2.0 */
#ifndef BASE_OPTIONS_H
#define BASE_OPTIONS_H

#include <stddef.h>
#include <stdio.h>
#include <string.h>

#include "base/usage.h"
#include "skein/error.h"

/*
 * In a public option struct, zero means the default (docs/library/conventions.md).
 *
 * A few fields give zero a meaning of its own, such as "no pings". They keep it in a struct that
 * began as its _INIT value, and get their defaults in a sparse one. A struct is sparse if it has a
 * zero with which nothing could work.
 */

/* OPTION_DEFAULT - give @field of the local struct `own` its value in `usual`, if it is zero. */
#define OPTION_DEFAULT(field) ((void)(own.field = own.field ? own.field : usual.field))

/*
 * A later release turns the words of `reserved` into fields. A word that is not zero therefore asks
 * for something that this library cannot do, or shows that the struct was never initialized. Each
 * macro takes the name of the struct without "skein_", and a pointer that may be NULL.
 */

/* OPTIONS_FAULT - NULL if the reserved words are zero, and otherwise the text of the error. */
#define OPTIONS_FAULT(name, options)                                                               \
    options_fault((const struct skein_##name *){options}, offsetof(struct skein_##name, reserved), \
                  sizeof(struct skein_##name),                                                     \
                  "`reserved` is not zero in struct skein_" #name                                  \
                  "; start from its initializer, and use no older library than you built with")

/* OPTIONS_CHECK - return -SKEIN_EINVALID from the calling function after such a fault. @out_why may
 * be NULL. */
#define OPTIONS_CHECK(name, options, out_why)                          \
    do {                                                               \
        if (options_refuse(OPTIONS_FAULT(name, options), out_why) < 0) \
            return -SKEIN_EINVALID;                                    \
    } while (0)

/* OPTIONS_REQUIRE - end the process after such a fault, in a function that cannot report it. */
#define OPTIONS_REQUIRE(name, options) \
    USAGE_REQUIRE(!OPTIONS_FAULT(name, options), "%s", OPTIONS_FAULT(name, options))

static inline const char *
options_fault(const void *options, size_t reserved_offset, size_t bytes, const char *text)
{
    for (size_t at = reserved_offset; options && at < bytes; at += sizeof(uint64_t)) {
        uint64_t word;
        memcpy(&word, (const char *)options + at, sizeof(word));
        if (word != 0)
            return text;
    }
    return NULL;
}

/* options_refuse - put @fault into @out_why, which may be NULL, and return -SKEIN_EINVALID. Without
 * a fault, it empties @out_why and returns 0. */
static inline int
options_refuse(const char *fault, char *out_why)
{
    if (fault && out_why)
        snprintf(out_why, SKEIN_WHY_BYTES_MAX, "%s", fault);
    else if (out_why)
        out_why[0] = '\0';
    return fault ? -SKEIN_EINVALID : 0;
}

#endif
