/* SPDX-License-Identifier: Apache-2.0 */
#include "cluster/shipping/place.h"

#include <errno.h>
#include <stdarg.h>
#include <stdio.h>

#include "base/units.h"
#include "skein/shard.h"

#define BYTES_PER_SECOND_MIN 1024u
#define LONG_CALL_FACTOR 30u

uint64_t
place_deadline(const struct place *place, uint64_t bytes)
{
    uint64_t seconds = bytes / BYTES_PER_SECOND_MIN;
    if (seconds > UINT32_MAX)
        seconds = UINT32_MAX;
    return skein_deadline_in(place->patience_ns + seconds * SECOND_NS);
}

uint64_t
place_long_deadline(const struct place *place)
{
    return skein_deadline_in(LONG_CALL_FACTOR * place->patience_ns);
}

void
place_say(struct place *place, enum place_priority priority, const char *format, ...)
{
    char text[1024];
    va_list args;
    va_start(args, format);
    vsnprintf(text, sizeof text, format, args);
    va_end(args);
    /* Whoever can write to the place chooses the names of its files. */
    for (char *at = text; *at; at++)
        if ((unsigned char)*at < ' ' || *at == '\x7f')
            *at = '?';
    place->say(place, priority, text);
}

void
place_say_unlisted(struct place *place, int rc)
{
    place_say(place, PLACE_ERROR, "cannot list BACKUP_TO%s",
              rc == -ENOENT ? ": it is not found, so either it does not exist or its store is down"
                            : "");
}

void
place_files_add(struct place_files *files, const char *name, int64_t bytes)
{
    mem_grow(&files->list, &files->capacity, files->count, sizeof *files->list);
    files->list[files->count++] = (struct place_file){mem_strdup(name), bytes};
}

const struct place_file *
place_files_find(const struct place_files *files, const char *name)
{
    for (size_t i = 0; i < files->count; i++)
        if (strcmp(files->list[i].name, name) == 0)
            return &files->list[i];
    return NULL;
}

void
place_files_deinit(struct place_files *files)
{
    for (size_t i = 0; i < files->count; i++)
        mem_free(files->list[i].name);
    mem_free(files->list);
    *files = (struct place_files){0};
}
