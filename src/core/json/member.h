/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CORE_JSON_MEMBER_H
#define CORE_JSON_MEMBER_H

#include <string.h>

#include "skein/json.h"

/* json_find_member - get the value of the checked @object whose key is @name, without escapes. */
static inline bool
json_find_member(struct skein_json_value object, const char *name, struct skein_json_value *out)
{
    const size_t bytes = strlen(name);
    for (struct skein_json_value at = {0}; skein_json_next(object, &at);) {
        const bool is_wanted = at.bytes == bytes + 2 && memcmp(at.text + 1, name, bytes) == 0;
        skein_json_next(object, &at);
        if (is_wanted) {
            *out = at;
            return true;
        }
    }
    return false;
}

#endif
