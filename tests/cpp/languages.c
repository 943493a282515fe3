/* SPDX-License-Identifier: Apache-2.0 */
/* The side of languages_test.cc that is written in C. */
#include <string.h>

#include "../support/shapes.h"

const char *rewrite_in_c(const char *stored, enum skein_encoding encoding,
                         struct skein_arena *arena);

/* **Returns** the tree that C++ has @stored, as C writes it, or NULL. */
const char *
rewrite_in_c(const char *stored, enum skein_encoding encoding, struct skein_arena *arena)
{
    struct tree tree;
    struct skein_bytes text;
    if (skein_struct_read(SKEIN_AS(tree, &tree), SKEIN_ENCODING_STORED, stored, strlen(stored),
                          arena, NULL) < 0 ||
        skein_struct_write(SKEIN_AS(tree, &tree), encoding, arena, &text, NULL) < 0)
        return NULL;
    return (const char *)text.data;
}
