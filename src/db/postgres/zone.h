/* SPDX-License-Identifier: Apache-2.0 */
#ifndef DB_POSTGRES_ZONE_H
#define DB_POSTGRES_ZONE_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

/*
 * A session's time zone. Unless its DateStyle is ISO, the server writes an abbreviation such as IST
 * in place of an offset, and its meaning depends on the zone and on the date. A zeroed struct has
 * no zone yet.
 */
struct postgres_zone {
    char *name;
    void *file; /* the system's description (RFC 8536), or NULL if it has none */
    size_t file_bytes;
    bool is_loaded; /* false after a failure that may pass, such as a lack of descriptors */
};

/* postgres_zone_load - make @zone the one called @name. It suspends unless it is that already. */
void postgres_zone_load(struct postgres_zone *zone, const char *name);
void postgres_zone_deinit(struct postgres_zone *zone);

/*
 * postgres_zone_offset - find how far the clock is ahead of UTC when it shows @local_s, which
 * counts from 1970, with @abbreviation. **Returns** false unless there is exactly one answer.
 */
bool postgres_zone_offset(const struct postgres_zone *zone, int64_t local_s,
                          const char *abbreviation, int *out_offset_s);

#endif
