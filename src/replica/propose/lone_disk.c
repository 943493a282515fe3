/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A restored cluster begins with one voter. If that node was given further peers, or expects to
 * discover some, its clients expect a write to survive the loss of a disk. It therefore takes none
 * until a majority of those peers has joined. Control commands go on, and so the operator can add,
 * replace or remove the peers. Writes also wait until the edition has risen from the backup's.
 */
#include "replica/propose/propose.h"

#include <string.h>

#include "base/amount.h"
#include "replica/control.h"
#include "replica/log_timer.h"
#include "replica/membership/indexes.h"
#include "replica/replica.h"
#include "replica/request/request.h"
#include "replica/state/log.h"
#include "replica/state/replica.h"
#include "peer/timeouts.h"
#include "skein/error.h"

#define LOG_GAP_NS UINT64_C(10000000000)

struct census {
    uint32_t named_count, joined_count;
    bool is_anyone_joining; /* a peer that has not joined answers */
};

/* With discovery, the member list has only the nodes that were found so far. Lowering the number
 * of voters resumes the writes, and raising it stops none. */
static uint32_t
count_expected(const struct replica_options *options)
{
    uint32_t wanted_count = options->wanted_voter_count ? *options->wanted_voter_count : 0;
    return wanted_count ? amount_min(wanted_count, options->expect_count) : options->expect_count;
}

/* Without discovery, this counts only the peers that both the options and the member list name.
 * Adding a node to a restored cluster of one therefore stops no writes, and removing the absent
 * peers resumes them. */
static struct census
count_peers(const struct replica *replica)
{
    const struct host *host = replica->host;
    const struct roster *roster = members_roster(replica);
    bool discovers = host->options.expect_count > 0;
    struct census census = {.named_count = count_expected(&host->options),
                            .is_anyone_joining =
                                replica->change.status.state == REPLICA_CHANGE_RUNNING};
    for (uint32_t i = 0; i < roster->count; i++) {
        const struct replica_peer *peer = roster_at(roster, i);
        if (!discovers && !roster_find(&host->configured, peer->node))
            continue;
        int place = members_find(replica, peer->node);
        census.named_count += !discovers;
        /* A discovered node is a learner while it copies, without the promise of a vote. */
        if (place >= 0 && !peer->to_promote &&
            (!discovers || replica->config.roles[place] != RAFT_LEARNER))
            census.joined_count++;
        else if (members_answers(replica, peer->node) ||
                 host->link->ops->connected(host->link, peer->node))
            census.is_anyone_joining = true;
    }
    return census;
}

/* Reads wait until the timer's command has expired the keys that are due. It is recognized by its
 * bytes, because any member may have forwarded it. */
static bool
is_timers(const struct replica *replica, const struct request *request)
{
    struct log_timer *timer = replica->reads.time.timer;
    struct wire_writer command = {0};
    if (!timer)
        return false;
    timer->ops->put_command(timer, &command);
    bool is_same = request->command.count == command.count &&
                   memcmp(request->command.data, command.data, command.count) == 0;
    wire_writer_deinit(&command);
    return is_same;
}

static bool
is_clients_write(const struct replica *replica, const struct request *request)
{
    struct bytes command;
    if (request->kind != REPLICA_WRITE)
        return false;
    return request->is_control ? control_untag(request->command, NULL, &command)
                               : !is_timers(replica, request);
}

/* Whether @request should wait for the peers. It also needs time for its refusal to arrive. */
static bool
is_worth_waiting(const struct replica *replica, const struct request *request, struct census census,
                 uint64_t now_ns)
{
    const struct timeouts timeouts = replica_timeouts(replica);
    if (replica->applied_term != raft_term(replica->raft))
        return true; /* the member list may be an old one */
    return request->deadline_ns >= now_ns + timeouts_ns(timeouts, TIMEOUT_ANSWER) &&
           (census.is_anyone_joining ||
            now_ns - replica->leader_since_ns < timeouts_ns(timeouts, TIMEOUT_FAILOVER));
}

static void
log_refusal(struct replica *replica, struct census census, uint64_t now_ns)
{
    if (now_ns < replica->host->room.next_log_ns)
        return;
    replica->host->room.next_log_ns = now_ns + LOG_GAP_NS;
    replica_log(replica, OBS_WARN,
                "a restored cluster takes no writes until most peers have joined",
                "joined=%u peers=%u fix=\"start the other nodes on empty directories, or go on "
                "without them: skein cluster %s\"",
                census.joined_count, census.named_count,
                replica->host->options.expect_count ? "set voters 1" : "remove NODE...");
}

/* Holds the clients' writes while the rules of the backup's edition would apply to them. */
static bool
hold_for_edition(struct replica *replica, struct skein_list *held)
{
    if (!replica_is_leader(replica) || !replica_awaits_edition(replica))
        return false;
    list_for_each_safe (link, &replica->queue) {
        if (!is_clients_write(replica, LIST_ENTRY(link, struct request, link)))
            continue;
        list_remove(link);
        list_push_front(held, link);
    }
    return true;
}

void
lone_disk_hold_writes(struct replica *replica, struct skein_list *held, uint64_t now_ns)
{
    /* A node that has yet to be admitted does not know who has joined. */
    if (replica->phase != REPLICA_RUNNING || hold_for_edition(replica, held) ||
        replica->has_enough_peers)
        return;
    struct census census = replica_is_restored(replica) ? count_peers(replica) : (struct census){0};
    if (census.named_count == 0 || 2 * census.joined_count > census.named_count) {
        replica->has_enough_peers = true;
        return;
    }
    if (raft_leader(replica->raft) == RAFT_NONE)
        return;
    list_for_each_safe (link, &replica->queue) {
        struct request *request = LIST_ENTRY(link, struct request, link);
        if (!is_clients_write(replica, request))
            continue;
        if (is_worth_waiting(replica, request, census, now_ns)) {
            list_remove(link);
            list_push_front(held, link);
        } else {
            log_refusal(replica, census, now_ns);
            request_finish(replica, request, -SKEIN_EREFUSED, NULL, 0);
        }
    }
}

void
lone_disk_return_writes(struct replica *replica, struct skein_list *held)
{
    while (!list_is_empty(held))
        list_push_front(&replica->queue, list_pop_front(held));
}
