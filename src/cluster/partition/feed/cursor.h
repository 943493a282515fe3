/* SPDX-License-Identifier: Apache-2.0 */
#ifndef PARTITION_FEED_CURSOR_H
#define PARTITION_FEED_CURSOR_H

#include "replica/feed/format.h"

/*
 * A position in the feeds of all partitions of a service, and its text. The text is a sequence of
 * bits, six in each character of base64url, followed by two characters of a checksum:
 *
 *   6 bits version | 32 bits lineage | gamma(count + 1) | for each of those partitions, ascending:
 *   gamma(step of its number) | signed(step of the generation) |
 *   signed(step of the index's length in bits) | the index without its leading 1
 *
 * gamma is Elias' code, and signed(n) is gamma(1 + zigzag(n)). The steps are from the previous
 * partition, and are small. So a partition takes little more than the bits of its index.
 */

/* Zeroed, it is before all records, and of no lineage. */
struct feed_cursor {
    uint32_t lineage; /* of the root; see replica/feed.h */
    uint32_t count;
    struct feed_position *at; /* by partition number; zero stands for the partition's birth */
};

void feed_cursor_deinit(struct feed_cursor *cursor);
/* feed_cursor_reserve - make `at` long enough for @count partitions. */
void feed_cursor_reserve(struct feed_cursor *cursor, uint32_t count);
/* feed_cursor_format - replace the content of @out by the text and a NUL. */
void feed_cursor_format(const struct feed_cursor *cursor, struct wire_writer *out);
/* feed_cursor_parse - fill the zeroed @cursor from any @text.
 * **Returns** false if that is no cursor, or has a partition number of @count_max or more. */
bool feed_cursor_parse(struct feed_cursor *cursor, const char *text, uint32_t count_max);

#endif
