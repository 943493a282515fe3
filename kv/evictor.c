/* SPDX-License-Identifier: Apache-2.0 */
#include "kv/node_parts.h"

#include "base/units.h"
#include "cluster/member_list.h"
#include "kv/server/conn/evict.h"
#include "kv/server/shortage.h"
#include "replica/control.h"
#include "replica/replica.h"
#include "skein/timer.h"

#define ROUND_GAP_NS (10 * MS_NS)
#define NO_VICTIMS_GAP_NS (200 * MS_NS)
/* Members with equal limits would each evict the same amount, so the leader gets a head start. */
#define FOLLOWER_DELAY_NS (50 * MS_NS)

/* No write waits for a learner, and so no key is evicted for it. */
static bool
is_voter(const struct kv_server *server)
{
    struct member_list members;
    member_list_read(server->options.replica, &members);
    for (uint32_t i = 0; i < members.count; i++)
        if (member_list_at(&members, i)->node == server->options.node)
            return member_list_at(&members, i)->roles & RAFT_VOTER;
    return false;
}

/* It begins halfway between the level and the limit, so that one round serves many writes. */
static bool
is_due(const struct kv_shortage *shortage)
{
    return kv_shortage_excess(shortage) >
           (kv_shortage_limit(shortage) - kv_shortage_level(shortage)) / 2;
}

/* Without a partition map all members hold the same keys. One that lags must first apply what the
 * others have evicted or deleted. */
static bool
must_member_evict(struct kv_server *server)
{
    struct kv_shortage *shortage = server->options.shortage;
    struct replica *replica = server->options.replica;
    if (!replica || !is_due(shortage) || !is_voter(server))
        return false;
    if (!replica_leads(replica) && skein_sleep(skein_deadline_in(FOLLOWER_DELAY_NS)) < 0)
        return false;
    uint64_t deadline_ns = skein_deadline_in(server->options.command_timeout_ns);
    for (uint32_t i = 0; i < server->group_count; i++)
        if (control_catch_up(replica_group(replica, i), deadline_ns) < 0)
            return false;
    shortage->measure(shortage);
    return is_due(shortage);
}

void
kv_evictor_run(void *arg)
{
    struct kv_server *server = arg;
    struct kv_shortage *shortage = server->options.shortage;
    while (skein_wait(&shortage->above_level, SKEIN_NEVER) == 0) {
        if (!server->layout->epoch && !must_member_evict(server))
            continue;
        do {
            kv_server_evict(server);
            uint64_t gap_ns = shortage->has_no_victims ? NO_VICTIMS_GAP_NS : ROUND_GAP_NS;
            if (skein_sleep(skein_deadline_in(gap_ns)) < 0)
                return;
        } while (kv_shortage_excess(shortage) > 0);
    }
}
