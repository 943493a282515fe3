/* SPDX-License-Identifier: Apache-2.0 */
#ifndef TESTS_SUPPORT_SHAPES_H
#define TESTS_SUPPORT_SHAPES_H

/* A struct with every kind of field of skein/struct.h. tests/cpp/languages_test.cc has the same in
 * C++. */

#include "skein/core.h"
#include "skein/struct.h"

enum colour { COLOUR_RED, COLOUR_GREEN, COLOUR_BLUE = 5 };
SKEIN_ENUM(colour, [COLOUR_RED] = "red", [COLOUR_GREEN] = "green", [COLOUR_BLUE] = "blue")

struct point {
    int8_t x;
    const char *label;
};
SKEIN_STRUCT(point, SKEIN_MEMBER(x), SKEIN_MEMBER(label, SKEIN_OR_ZERO))

struct maybe {
    int16_t value;
    bool is_set;
};
SKEIN_WRAPPER(maybe, SKEIN_MEMBER(value, SKEIN_IF(is_set)))

/* All that C++ has too. */
struct tree {
    bool flag, has_limit, has_corner;
    int64_t whole, at_us;
    uint64_t limit;
    float ratio;
    double real;
    const char *text;
    const uint8_t *blob;
    struct point origin, corner;
    struct maybe *holes;
    const struct tree *children;
    size_t blob_bytes, hole_count, child_count;
};
SKEIN_STRUCT(tree, SKEIN_MEMBER(flag), SKEIN_MEMBER(whole), SKEIN_MEMBER(ratio), SKEIN_MEMBER(real),
             SKEIN_MEMBER(text), SKEIN_BYTES(blob, blob_bytes),
             SKEIN_TIME(at_us, SKEIN_US, SKEIN_NAMED("at")),
             SKEIN_MEMBER(limit, SKEIN_IF(has_limit)), SKEIN_MEMBER_OF(origin, point),
             SKEIN_MEMBER_OF(corner, point, SKEIN_IF(has_corner)),
             SKEIN_ARRAY_OF(holes, hole_count, maybe), SKEIN_ARRAY_OF(children, child_count, tree))

/* Enums, and all that has a capacity. */
struct box {
    char name[6], tags[2][4];
    enum colour colour, others[2];
    uint16_t sizes[3];
    uint8_t key[4], key_bytes, tag_count, other_count, size_count;
    uint64_t due_ms;
    struct tree tree;
    bool has_tree;
    void *scratch;
};
SKEIN_STRUCT(box, SKEIN_MEMBER(name), SKEIN_MEMBER_OF(colour, colour, SKEIN_OR_ZERO),
             SKEIN_ARRAY(tags, tag_count, SKEIN_OR_ZERO),
             SKEIN_ARRAY_OF(others, other_count, colour, SKEIN_OR_ZERO),
             SKEIN_ARRAY(sizes, size_count, SKEIN_OR_ZERO),
             SKEIN_BYTES(key, key_bytes, SKEIN_OR_ZERO),
             SKEIN_TIME(due_ms, SKEIN_MS, SKEIN_OR_ZERO, SKEIN_NAMED("due")),
             SKEIN_MEMBER_OF(tree, tree, SKEIN_IF(has_tree)), SKEIN_NOT_STORED(scratch))

#endif
