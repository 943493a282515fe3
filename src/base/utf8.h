/* SPDX-License-Identifier: Apache-2.0 */
#ifndef BASE_UTF8_H
#define BASE_UTF8_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

/* Validation of UTF-8 (RFC 3629) that may arrive in pieces. Zeroed: at the start of a character. */
struct utf8_state {
    uint8_t missing_count; /* continuation bytes still to come */
    uint8_t low, high;     /* the range of the next one */
};

/* utf8_feed - false as soon as the bytes so far cannot begin valid text. The text is complete when
 * `missing_count` is 0. */
bool utf8_feed(struct utf8_state *state, const void *data, size_t count);

/* utf8_valid - whether @data is complete, valid UTF-8. */
bool utf8_valid(const void *data, size_t count);

#endif
