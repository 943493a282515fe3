/* SPDX-License-Identifier: Apache-2.0 */
#include "node/binding/log.h"

#include <string.h>

#include "core/fiber/fiber.h"

/* A line has 1 KiB, and the simulator adds two fields. */
#define LINE_BYTES_MAX 1200

struct offer {
    skein_binding_log_fn *log;
    const char *line;
    size_t line_bytes;
    bool is_taken;
};

static void
make_offer(void *arg)
{
    struct offer *offer = arg;
    char copy[LINE_BYTES_MAX + 1], *rest;
    size_t count = offer->line_bytes < LINE_BYTES_MAX ? offer->line_bytes : LINE_BYTES_MAX;
    memcpy(copy, offer->line, count);
    copy[count] = '\0';
    if (!strtok_r(copy, " ", &rest)) /* the time */
        return;
    const char *level_name = strtok_r(NULL, " ", &rest);
    const char *module = strtok_r(NULL, " ", &rest);
    const char *text = strtok_r(NULL, "\n", &rest);
    int level = text ? skein_log_level_find(level_name) : -1;
    offer->is_taken = level >= 0 && offer->log((enum skein_log_level)level, module, text);
}

bool
binding_log(skein_binding_log_fn *log, const char *line, size_t line_bytes)
{
    struct offer offer = {log, line, line_bytes};
    deep_stack_call(make_offer, &offer);
    return offer.is_taken;
}
