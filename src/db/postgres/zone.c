/* SPDX-License-Identifier: Apache-2.0 */
/* Resolves the abbreviations of a time zone. The C library cannot do that for us, because it has
 * only one zone for the whole process. */
#include "db/postgres/zone.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/mem.h"
#include "base/units.h"
#include "core/failure.h"
#include "skein/fiber.h"
#include "skein/file.h"
#include "skein/memory.h"

#define FILE_BYTES_MAX ((size_t)256 << 10)
#define HEADER_BYTES 44
#define TYPE_BYTES 6

void
postgres_zone_deinit(struct postgres_zone *zone)
{
    mem_free(zone->name);
    skein_free(zone->file);
    *zone = (struct postgres_zone){0};
}

void
postgres_zone_load(struct postgres_zone *zone, const char *name)
{
    if (zone->is_loaded && strcmp(zone->name, name) == 0)
        return;
    /* Other fibers of a shared connection may use @zone while the file is being read. */
    struct postgres_zone loaded = {.name = mem_strdup(name)};
    char path[300];
    snprintf(path, sizeof(path), "/usr/share/zoneinfo/%s", name);
    struct failures *paused = failure_pause();
    skein_shield(true);
    /* The name comes from the server, and must not lead out of that folder. */
    int rc = -ENOENT;
    if (!strchr(name, '.'))
        rc = skein_file_load(path, FILE_BYTES_MAX, &loaded.file, &loaded.file_bytes);
    if (rc < 0)
        loaded.file = NULL;
    loaded.is_loaded = rc == 0 || rc == -ENOENT;
    skein_shield(false);
    failure_resume(paused);
    postgres_zone_deinit(zone);
    *zone = loaded;
}

/* ---- rules in POSIX's form, such as CET-1CEST,M3.5.0,M10.5.0/3 or <+03>-3 ---- */

/* Consumes an abbreviation. **Returns** whether it is @wanted. */
static bool
take_name(const char **at, const char *wanted)
{
    bool is_quoted = **at == '<';
    const char *name = *at + is_quoted;
    size_t bytes = strcspn(name, is_quoted ? ">" : "0123456789+-,\n");
    *at = name + bytes + (name[bytes] == '>');
    return bytes == strlen(wanted) && memcmp(name, wanted, bytes) == 0;
}

/* Consumes an offset, which POSIX counts westward. Without one, *@out_offset_s is unchanged. */
static bool
take_offset(const char **at, int *out_offset_s)
{
    int sign = **at == '-' ? 1 : -1;
    *at += **at == '-' || **at == '+';
    if (**at < '0' || **at > '9')
        return false;
    *out_offset_s = 0;
    for (int unit_s = HOUR_S; unit_s > 0; unit_s /= 60) {
        char *end;
        *out_offset_s += sign * unit_s * (int)(strtoul(*at, &end, 10) % 1000);
        *at = end + (*end == ':');
        if (*end != ':')
            break;
    }
    return true;
}

/* The dates in the rule do not matter, because the abbreviation shows whether it is summer. */
static bool
offset_by_rule(const char *rule, const char *abbreviation, int *out_offset_s)
{
    bool is_standard = take_name(&rule, abbreviation);
    if (!take_offset(&rule, out_offset_s))
        return false;
    if (is_standard)
        return true;
    if (!take_name(&rule, abbreviation))
        return false;
    if (!take_offset(&rule, out_offset_s))
        *out_offset_s += (int)HOUR_S;
    return true;
}

/* ---- the system's files ---- */

/* A data block of RFC 8536, section 3.2. */
struct block {
    uint64_t change_count, type_count, name_bytes;
    const uint8_t *changes, *change_types, *types, *names, *end;
};

static uint64_t
big_endian(const uint8_t *at, size_t bytes)
{
    uint64_t value = 0;
    for (size_t i = 0; i < bytes; i++)
        value = value << 8 | at[i];
    return value;
}

static bool
read_block(const uint8_t *at, const uint8_t *end, size_t time_bytes, struct block *out)
{
    if (end - at < HEADER_BYTES || memcmp(at, "TZif", 4) != 0)
        return false;
    uint64_t flag_count = big_endian(at + 20, 4) + big_endian(at + 24, 4);
    uint64_t leap_count = big_endian(at + 28, 4);
    out->change_count = big_endian(at + 32, 4);
    out->type_count = big_endian(at + 36, 4);
    out->name_bytes = big_endian(at + 40, 4);
    uint64_t bytes = HEADER_BYTES + out->change_count * (time_bytes + 1) +
                     out->type_count * TYPE_BYTES + out->name_bytes +
                     leap_count * (time_bytes + 4) + flag_count;
    if (bytes >= (uint64_t)(end - at)) /* another block or the rule must follow */
        return false;
    out->changes = at + HEADER_BYTES;
    out->change_types = out->changes + out->change_count * time_bytes;
    out->types = out->change_types + out->change_count;
    out->names = out->types + out->type_count * TYPE_BYTES;
    out->end = at + bytes;
    return true;
}

/* Period number @period ends at the change of that number. The file's rule describes the last. */
static bool
offset_in_period(const struct block *block, size_t period, const char *abbreviation,
                 int *out_offset_s)
{
    if (period == block->change_count &&
        offset_by_rule((const char *)block->end + 1, abbreviation, out_offset_s))
        return true;
    size_t index = period > 0 ? block->change_types[period - 1] : 0;
    if (index >= block->type_count)
        return false;
    const uint8_t *type = block->types + index * TYPE_BYTES;
    *out_offset_s = (int32_t)big_endian(type, 4);
    return type[5] < block->name_bytes &&
           strcmp((const char *)block->names + type[5], abbreviation) == 0;
}

static bool
is_in_period(const struct block *block, size_t period, int64_t utc_s)
{
    const uint8_t *end = block->changes + period * 8;
    return (period == 0 || utc_s >= (int64_t)big_endian(end - 8, 8)) &&
           (period == block->change_count || utc_s < (int64_t)big_endian(end, 8));
}

bool
postgres_zone_offset(const struct postgres_zone *zone, int64_t local_s, const char *abbreviation,
                     int *out_offset_s)
{
    if (!zone->file) {
        bool is_utc = strcmp(zone->name, "UTC") == 0 || strcmp(zone->name, "Etc/UTC") == 0;
        return offset_by_rule(is_utc ? "UTC0" : zone->name, abbreviation, out_offset_s);
    }
    const uint8_t *begin = zone->file, *end = begin + zone->file_bytes;
    struct block block;
    if (!read_block(begin, end, 4, &block) || !read_block(block.end, end, 8, &block))
        return false;
    size_t found_count = 0;
    for (size_t period = 0; period <= block.change_count; period++) {
        int offset_s;
        if (offset_in_period(&block, period, abbreviation, &offset_s) &&
            is_in_period(&block, period, local_s - offset_s)) {
            *out_offset_s = offset_s;
            found_count++;
        }
    }
    return found_count == 1;
}
