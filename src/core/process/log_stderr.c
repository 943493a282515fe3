/* SPDX-License-Identifier: Apache-2.0 */
#include <errno.h>
#include <unistd.h>

#include "core/backend/io_plain.h"
#include "skein/log.h"

#define LINES_PER_SECOND 100

static uint64_t
wall_ns(void *owner)
{
    return plain_wall_ns();
}

static void
write_line(void *owner, const char *line, uint64_t line_bytes)
{
    while (line_bytes > 0) {
        ssize_t count = write(STDERR_FILENO, line, line_bytes);
        if (count < 0 && errno == EINTR)
            continue;
        if (count <= 0)
            return; /* nobody can be told */
        line += count;
        line_bytes -= (uint64_t)count;
    }
}

struct skein_log_sink
skein_log_stderr(enum skein_log_level level)
{
    return (struct skein_log_sink){.levels.fallback = level,
                                   .wall_ns = wall_ns,
                                   .write = write_line,
                                   .lines_per_second = LINES_PER_SECOND};
}
