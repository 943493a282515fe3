/* SPDX-License-Identifier: Apache-2.0 */
/* Whatever has gone wrong, a node says what it was. */
#include "kv/sim/oracle/oracle.h"

#include <errno.h>
#include <string.h>

#define LINE_BYTES 2048

bool
oracle_is_garbled(const char *text)
{
    /* The last two are what the compiler, if asked to, fills unset variables with. */
    static const char *const signs[] = {"why=\"\"", "\"message\":\"\"}", "(null)", "\xfe\xfe",
                                        "\\xfe\\xfe"};
    for (size_t i = 0; i < BASE_COUNT_OF(signs); i++)
        if (strstr(text, signs[i]))
            return true;
    size_t count = strlen(text);
    return count == 0 || (count >= 2 && strcmp(text + count - 2, ": ") == 0);
}

void
sim_oracle_on_log(void *owner, const char *line, uint64_t bytes)
{
    const struct sim_host *host = owner;
    struct sim_cluster *cluster = host->world->owner;
    char text[LINE_BYTES];
    snprintf(text, sizeof text, "%.*s", (int)bytes - 1, line);
    if (host->world->log)
        fprintf(stderr, "%u: %s\n", host->number, text);
    /* These two repeat what clients have sent. */
    if ((!strstr(text, "Z warn ") && !strstr(text, "Z error ")) || strstr(text, " audit ") ||
        strstr(text, " script "))
        return;
    struct mem_arena *arena = mem_arena_set_current(NULL);
    if (oracle_is_garbled(text))
        sim_violation(cluster, SIM_SAFETY, "node %u gives no reason: %.600s", host->number, text);
    else if (oracle_is_calm(cluster))
        sim_violation(cluster, SIM_LIVENESS, "without any fault, node %u logs %.600s", host->number,
                      text);
    mem_arena_set_current(arena);
}

void
sim_oracle_on_end(struct sim_node *node, int code)
{
    /* A process that finds no memory where it must is ended by the world. */
    if (code < 0 && code != -ENOMEM && oracle_is_garbled(node->why))
        sim_violation(node->cluster, SIM_SAFETY, "node %u ends with %s, and gives no reason: %s",
                      node->host->number, skein_error_name(code), node->why);
}
