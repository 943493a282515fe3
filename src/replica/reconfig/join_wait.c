/* SPDX-License-Identifier: Apache-2.0 */
#include "replica/reconfig/join_wait.h"

#include <stdarg.h>
#include <stdio.h>
#include <string.h>

#include "base/mem.h"
#include "base/units.h"
#include "replica/replica.h"
#include "replica/state/log.h"
#include "skein/shard.h"

/* A node that waits dials every second, so an older note is of a wait that has ended. */
#define CURRENT_NS (3 * SECOND_NS)

static bool
is_current(uint64_t noted_ns)
{
    return noted_ns != 0 && skein_now_ns() - noted_ns < CURRENT_NS;
}

static bool
is_listed(const struct host *host, uint32_t node)
{
    return roster_find(members_roster(host->groups[0]), node) != NULL;
}

static struct join_wait *
find(const struct host *host, uint32_t node)
{
    struct join_wait *waits = host->keys->waits;
    for (uint32_t i = 0; waits && i < REPLICA_NODES_MAX; i++)
        if (waits[i].node == node && is_current(waits[i].last_ns))
            return &waits[i];
    return NULL;
}

static struct join_wait *
find_oldest(struct host *host)
{
    if (!host->keys->waits)
        host->keys->waits = mem_zalloc(REPLICA_NODES_MAX * sizeof *host->keys->waits);
    struct join_wait *waits = host->keys->waits, *oldest = waits;
    for (uint32_t i = 1; i < REPLICA_NODES_MAX; i++)
        if (waits[i].last_ns < oldest->last_ns)
            oldest = &waits[i];
    return oldest;
}

void
join_wait_note(struct host *host, uint32_t node, const char *format, ...)
{
    struct join_wait *wait = find(host, node);
    bool is_member = is_listed(host, node);
    bool goes_on = wait && wait->is_member == is_member;
    if (!wait)
        wait = find_oldest(host);
    if (!goes_on)
        *wait = (struct join_wait){node, is_member, skein_now_ns()};
    wait->last_ns = skein_now_ns();
    va_list args;
    va_start(args, format);
    vsnprintf(wait->why, sizeof wait->why, format, args);
    va_end(args);
}

/* ---- the leader ---- */

uint32_t
replica_join_waits(const struct replica *replica, struct join_wait out_waits[REPLICA_NODES_MAX])
{
    const struct join_wait *waits = replica->host->keys->waits;
    uint32_t count = 0;
    for (uint32_t i = 0; waits && replica_leads(replica) && i < REPLICA_NODES_MAX; i++) {
        const struct replica_peer *listed = roster_find(members_roster(replica), waits[i].node);
        bool goes_on = waits[i].is_member ? listed && listed->to_promote : !listed;
        if (goes_on && is_current(waits[i].last_ns) &&
            waits[i].last_ns - waits[i].first_ns >= JOIN_WAIT_LONG_NS)
            out_waits[count++] = waits[i];
    }
    return count;
}

/* A leader puts a node off only after it has verified the ticket, so strangers learn nothing. */
const char *
join_wait_explain(void *owner, uint32_t node)
{
    const struct host *host = owner;
    const struct join_wait *wait = find(host, node);
    return wait && !host->ending && replica_leads(host->groups[0]) ? wait->why : NULL;
}

/* ---- the node that waits ---- */

void
join_wait_on_answer(void *owner, uint32_t from, const char *reason)
{
    struct host *host = owner;
    host->keys->put_off_ns = skein_now_ns();
    if (reason)
        join_wait_note(host, host->options.node, "%s", reason);
}

const char *
join_wait_own(const struct host *host)
{
    const struct replica *first = host->groups[0];
    if (host->keys->ticket.count == 0 || host->identity.let_in_index || first->removal.was_member)
        return NULL;
    const struct join_wait *wait = find(host, host->options.node);
    if (wait)
        return wait->why;
    if (first->phase != REPLICA_FORMING)
        return NULL;
    if (is_current(host->keys->put_off_ns))
        return "none of the members that answer can admit it; if the leader is not listed in its "
               "ticket, get a new ticket";
    return "no member in its ticket answers; check that they run, and that this machine reaches "
           "them";
}

void
join_wait_tick(struct host *host, uint64_t now_ns)
{
    const char *why = join_wait_own(host);
    if (!why || now_ns < host->started_ns + JOIN_WAIT_LONG_NS ||
        now_ns < host->keys->next_warning_ns)
        return;
    host->keys->next_warning_ns = now_ns + JOIN_WAIT_REPEAT_NS;
    host_log(host, OBS_WARN, "waits to be admitted with its ticket", "why=\"%s\"", why);
}
