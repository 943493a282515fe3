/* SPDX-License-Identifier: Apache-2.0 */
#ifndef APP_TELL_H
#define APP_TELL_H

#include <stdbool.h>
#include <stdint.h>

#include "base/units.h"

/*
 * What a command that waits says of how it comes on. "node 4 catches up: 17 of 90 entries" is new
 * with each look for as long as others write: what differs only behind the colon is said once in
 * ten seconds, all else at once.
 */

#define TELL_NS (10 * SECOND_NS)

struct tell {
    char said[256]; /* zeroed: nothing yet */
    uint64_t said_ns;
};

/* tell_is_due - whether to say @note now; then it counts as said. */
bool tell_is_due(struct tell *tell, const char *note, uint64_t now_ns);

#endif
