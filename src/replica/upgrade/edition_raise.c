/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Raises the edition of a Raft group, whose members may run earlier releases. Release 0.1.0 reads
 * log edition 2, so it knows no keys, host names or control commands. Each release has its own
 * edition of the store.
 */
#include "replica/upgrade/edition_raise.h"
#include "replica/upgrade/upgrade.h"
#include "replica/edition.h"

#include <inttypes.h>
#include <stdatomic.h>
#include <stdio.h>

#include "base/mutation.h"
#include "raft/inspect.h"
#include "replica/control.h"
#include "replica/fence.h"
#include "peer/conn/link_relay.h"
#include "replica/membership/cluster_id.h"
#include "replica/membership/indexes.h"
#include "replica/pruning.h"
#include "replica/replica.h"
#include "replica/request/request.h"
#include "replica/state/log.h"
#include "replica/txn/participant.h"
#include "replica/wire/entry.h"
#include "replica/state/replica.h"
#include "peer/timeouts.h"
#include "replica/membership/relays.h"
#include "skein/error.h"
#include "skein/shard.h"

#define POLL_NS UINT64_C(10000000)
#define LOOK_NS UINT64_C(1000000000)
/* How long to wait for the members to report their editions. It covers two status messages from
 * every member that is up. */
#define AWAIT_NS UINT64_C(2500000000)
#define DRAIN_REST_NS UINT64_C(5000000000)

int
edition_explain(const struct host *host, struct replica_edition edition, char out_why[512])
{
    struct replica_edition known = edition_known(host);
    snprintf(
        out_why, 512,
        "%.300s: the cluster writes entries of edition %u.%u, which a newer version introduced, "
        "and this one reads them up to %u.%u; start this node with the newer version",
        host->data_dir, edition.log, edition.machine, known.log, known.machine);
    return -SKEIN_EFORMAT;
}

static uint16_t
smaller(uint16_t a, uint16_t b)
{
    return a < b ? a : b;
}

static uint16_t
larger(uint16_t a, uint16_t b)
{
    return a > b ? a : b;
}

/*
 * Returns whether this process founded the cluster together with @node, and so knows that node's
 * edition without a report from it. The knowledge is not stored, so after a restart, as in an
 * upgrade, the edition cannot rise until that member has reported.
 */
static bool
is_fellow_founder(const struct replica *replica, uint32_t node)
{
    const struct bootstrap *bootstrap = &replica->host->bootstrap;
    int place = members_find(replica, node);
    return bootstrap->founders_edition.log && place >= 0 &&
           bootstrap_map_has(&bootstrap->map, replica->config.ids[place]);
}

/*
 * Returns the edition that @member is known to read, or 0.0. A member that can connect only with
 * its key must support keys, even if it has not reported so. Without this rule, a founder that is
 * lost before the edition first rises could never be removed, because the list of remaining members
 * has keys.
 */
static struct replica_edition
read_by(const struct replica *replica, const struct replica_peer *member)
{
    const struct peer *peer = host_peer(replica->host, member->node);
    const struct replica_keys *keys = replica->host->keys->own;
    if (peer && peer->edition.log)
        return peer->edition;
    /* A restored or imported cluster must reach this release's rules without the peers that have
     * not joined it, and they have no state to keep. */
    if (members_find(replica, member->node) < 0 && !replica->host->options.is_partition &&
        cluster_id_is_restored(replica->host->identity.map.cluster) &&
        skein_now_ns() - replica->host->started_ns >= AWAIT_NS)
        return edition_known(replica->host);
    /*
     * Assume that a member reads the first Raft group's edition, as all members of that group must.
     * A member that is down then does not keep the other Raft groups from the splits and
     * transactions that the first group already allows.
     */
    const struct replica *first = replica->group ? replica->host->groups[0] : NULL;
    if (first && first->edition.log >= REPLICA_EDITION_CONTROL &&
        roster_find(members_roster(first), member->node))
        return first->edition;
    if (is_fellow_founder(replica, member->node))
        return replica->host->bootstrap.founders_edition;
    bool needs_key = keys && !keys->migrating && replica_key_is_set(&member->key);
    if (needs_key && replica->change.status.state == REPLICA_CHANGE_RUNNING)
        return (struct replica_edition){REPLICA_EDITION_KEYS, replica->edition.machine};
    return (struct replica_edition){0};
}

/* Keeps a partition's edition from passing the root's, which is the edition that operators see. A
 * node of the previous release can then rejoin every partition, and not only those it was in. A
 * service's machine has a rule of its own (edition_allowed). */
static struct replica_edition
cap_by_root(const struct replica *replica, struct replica_edition edition)
{
    const struct replica_options *options = &replica->host->options;
    if (!options->root_edition)
        return edition;
    struct replica_edition root = edition_unpack(atomic_load(options->root_edition));
    edition.log = smaller(edition.log, larger(root.log, replica->edition.log));
    if (!options->machine_ops->upgrade)
        edition.machine = smaller(edition.machine, larger(root.machine, replica->edition.machine));
    return edition;
}

/* The highest edition that all members support, including any that await admission. It is 0.0 while
 * a member's edition is unknown. */
static struct replica_edition
common(const struct replica *replica)
{
    struct replica_edition all = cap_by_root(replica, edition_known(replica->host));
    const struct roster *roster = members_roster(replica);
    const struct replica_upgrade_ops *upgrade = replica->host->options.machine_ops->upgrade;
    if (upgrade && upgrade->edition_allowed(replica->machine) < all.machine) {
        uint16_t allowed = upgrade->edition_allowed(replica->machine);
        all.machine = allowed > replica->edition.machine ? allowed : replica->edition.machine;
    }
    for (uint32_t i = 0; i < roster->count; i++) {
        const struct replica_peer *member = roster_at(roster, i);
        if (member->node == replica->host->options.node || mutation_on(MUTATION_EDITION_UNASKED))
            continue;
        struct replica_edition read = read_by(replica, member);
        all.log = smaller(all.log, read.log);
        all.machine = smaller(all.machine, read.machine);
    }
    return all;
}

bool
edition_bars_names(const struct replica *replica)
{
    return replica->edition.log < REPLICA_EDITION_KEYS &&
           common(replica).log < REPLICA_EDITION_KEYS;
}

/* Returns whether @node would need a relay to reach some member, but cannot use one. A node
 * without --relay cannot dial a node that has no address. */
static bool
lacks_needed_relay(const struct replica *replica, uint32_t node)
{
    const struct host *host = replica->host;
    const struct roster *roster = members_roster(replica);
    struct replica_peer newcomer;
    if (!link_relays(host->link) ||
        !peer_table_listing(host->nodes, PEER_MEMBERS, node, &newcomer) ||
        !replica_find_relay_user(roster->peers, roster->count))
        return false;
    const struct link_path path = link_path_to(host->link, &newcomer.key);
    return path.kind != LINK_PATH_NONE && !path.peer_has_relays;
}

/* Returns the entry that is @offset entries after the next one to be applied, or NULL. */
static const struct raft_entry *
unapplied_entry(const struct replica *replica, uint64_t offset)
{
    return replica->raft ? raft_entry_at(replica->raft, replica->applied_index + 1 + offset) : NULL;
}

struct replica_edition
edition_of_log(const struct replica *replica)
{
    struct replica_edition newest = replica->edition, next;
    const struct raft_entry *entry;
    for (uint64_t i = 0; (entry = unapplied_entry(replica, i)); i++)
        if (entry->type == RAFT_ENTRY_NORMAL && entry_edition(entry->data, &next) == 0 &&
            edition_covers(next, newest))
            newest = next;
    return newest;
}

/* Returns whether a change of members is in the log, but not yet in the roster. */
static bool
has_unapplied_config(const struct replica *replica)
{
    const struct raft_entry *entry;
    for (uint64_t i = 0; (entry = unapplied_entry(replica, i)); i++)
        if (entry->type == RAFT_ENTRY_CONFIG || entry->type == RAFT_ENTRY_CONFIG_V2)
            return true;
    return false;
}

bool
edition_admits(const struct replica *replica, uint32_t node)
{
    const struct peer *peer = host_peer(replica->host, node);
    const struct replica_edition edition = edition_of_log(replica);
    if (lacks_needed_relay(replica, node)) {
        replica_log(replica, OBS_ERROR, "a node without a relay is not admitted",
                    "from=%u remedy=\"start it with this version and --relay\"", node);
        return false;
    }
    if (edition_covers(REPLICA_EDITION_FIRST, edition))
        return true;
    if (!peer || peer->edition.log == 0)
        return false;
    if (edition_covers(peer->edition, edition))
        return true;
    replica_log(replica, OBS_ERROR, "a node of an older version is not admitted",
                "from=%u reads=%u.%u edition=%u.%u remedy=\"start it with the newer version\"",
                node, peer->edition.log, peer->edition.machine, edition.log, edition.machine);
    return false;
}

void
edition_heard(struct host *host)
{
    /* If a peer reports less than the edition that all founders supported, it has been downgraded.
     * Stop assuming that edition, or it could come into force while the peer restarts and shut the
     * peer out. */
    for (uint32_t i = 0; i < host->peer_count; i++) {
        struct replica_edition read = peer_at(host, i)->edition;
        if (read.log && !edition_covers(read, host->bootstrap.founders_edition))
            host->bootstrap.founders_edition = (struct replica_edition){0};
    }
    for (uint32_t i = 0; i < host->group_count; i++) {
        struct replica *replica = host->groups[i];
        if (!replica_is_leader(replica) ||
            edition_covers(replica->edition, edition_known(replica->host)))
            continue;
        replica->next_edition_ns = 0;
        if (replica->awake)
            continue;
        raft_wake(replica->raft);
        replica_signal(replica);
    }
}

bool
edition_drains_locks(const struct replica *replica)
{
    return replica->edition_drain_until_ns && skein_now_ns() < replica->edition_drain_until_ns;
}

/*
 * Returns whether raising the edition to @next, or the next step of a migration, could fall between
 * a transaction's reads and its writes. The new rules might then refuse the writes in only one
 * partition, and a step might change what was read. Unapplied entries count too, because they may
 * take a lock.
 */
static bool
would_divide_transaction(const struct replica *replica, struct replica_edition next)
{
    const struct replica_machine_ops *ops = replica->host->options.machine_ops;
    struct raft_status status;
    /* A migration may send messages, so it must not run under a backup's lock either. */
    bool has_locks = (ops->txn_edition && replica->edition.machine >= ops->txn_edition) ||
                     (ops->outbox_edition && replica->edition.machine >= ops->outbox_edition);
    if (!ops->upgrade || !has_locks ||
        (next.machine <= replica->edition.machine && !migration_is_pending(replica)))
        return false;
    raft_status(replica->raft, &status);
    return replica->applied_index < status.last_index || txn_held_locks(replica);
}

/* Returns whether the Raft group is the parent of a split, which a new edition would abort. Every
 * member learns that from the map, so the leader need not be the split's source. An edition from
 * before partitioned services must still rise, because the split itself may need that. */
static bool
awaits_end_of_split(const struct replica *replica)
{
    return replica->fence.is_shrinking && replica->edition.log >= REPLICA_EDITION_SERVICES;
}

void
edition_tick(struct replica *replica, uint64_t now_ns)
{
    struct replica_edition next;
    uint64_t index, term;
    if (now_ns < replica->next_edition_ns || !replica_is_leader(replica) ||
        replica->applied_term != raft_term(replica->raft))
        return;
    /* Do not raise the edition during a split. The new Raft group begins with one member, and must
     * still be able to admit members that run older releases. */
    if (fence_generation(replica) < replica->fence.least_generation ||
        pruning_holds_keyless(replica))
        return;
    replica->next_edition_ns = now_ns + LOOK_NS;
    if (migration_is_pending(replica) ? migration_is_paused() : awaits_end_of_split(replica))
        return;
    next = common(replica);
    if (would_divide_transaction(replica, next)) {
        uint64_t *until_ns = &replica->edition_drain_until_ns;
        /* Hold back new transactions until the locks drain, but only for limited periods with rests
         * between them, because a lock may be waiting for a partition that is down. */
        if (*until_ns == 0 || now_ns >= *until_ns + DRAIN_REST_NS)
            *until_ns = now_ns + timeouts_ns(replica_timeouts(replica), TIMEOUT_ANSWER);
        replica->next_edition_ns = 0;
        return;
    }
    replica->edition_drain_until_ns = 0;
    if (migration_is_pending(replica)) {
        next = replica->edition; /* repeating the entry runs the migration's next step */
    } else if (!edition_covers(next, replica->edition) || edition_covers(replica->edition, next)) {
        return;
    } else if (has_unapplied_config(replica)) {
        replica->next_edition_ns = 0; /* that entry may add a node that does not read @next */
        return;
    }
    skein_assert(edition_covers(next, replica->edition));
    skein_assert(next.machine == replica->edition.machine || !migration_is_pending(replica));
    skein_assert(!would_divide_transaction(replica, next));
    struct bytes data = entry_of_edition(next, replica_stamp(replica));
    /* If Raft refuses, because too much is in flight or a transfer is in progress, a later tick
     * tries again. */
    if (raft_propose(replica->raft, data, &index, &term) == 0)
        replica_signal(replica);
    bytes_unref(&data);
}

static bool
has_member_below(const struct replica *replica, uint16_t log_edition)
{
    const struct roster *roster = members_roster(replica);
    for (uint32_t i = 0; i < roster->count; i++) {
        const struct peer *peer = host_peer(replica->host, roster_at(roster, i)->node);
        if (peer && peer->edition.log && peer->edition.log < log_edition)
            return true;
    }
    return edition_known(replica->host).log < log_edition;
}

/* Returns whether writes to a user's state machine should wait for a new log's first edition. That
 * is so if each member answers or founded the cluster with this process. A write would otherwise be
 * applied by the rules of edition 1.1. */
static bool
awaits_first_rules(const struct replica *replica)
{
    const struct roster *roster = members_roster(replica);
    if (!replica->host->options.machine_ops->upgrade)
        return false;
    for (uint32_t i = 0; i < roster->count; i++) {
        uint32_t node = roster_at(roster, i)->node;
        if (!members_answers(replica, node) && !is_fellow_founder(replica, node))
            return false;
    }
    return true;
}

/* A cluster counts as restored permanently, so this must not hold for long in its later upgrades.
 * It is therefore false whenever something other than a report that is about to come delays the
 * rise.
 */
static bool
is_rise_after_restore_due(const struct replica *replica)
{
    const struct host *host = replica->host;
    const struct replica_upgrade_ops *upgrade = host->options.machine_ops->upgrade;
    if (replica->applied_index == 0) /* a new member has yet to learn the edition */
        return true;
    struct replica_edition next = edition_known(replica->host);
    if (upgrade)
        next.machine = smaller(next.machine, upgrade->edition_allowed(replica->machine));
    if (edition_covers(replica->edition, next) || migration_is_pending(replica) ||
        awaits_end_of_split(replica) || pruning_holds_keyless(replica) ||
        (upgrade && txn_held_locks(replica)))
        return false;
    const struct roster *roster = members_roster(replica);
    for (uint32_t i = 0; i < roster->count; i++) {
        if (roster_at(roster, i)->node == host->options.node)
            continue;
        struct replica_edition read = read_by(replica, roster_at(roster, i));
        if (read.log ? !edition_covers(read, next) : skein_now_ns() - host->started_ns >= AWAIT_NS)
            return false;
    }
    return true;
}

bool
replica_is_restored(const struct replica *replica)
{
    const struct host *host = replica->host;
    return !host->options.is_partition && cluster_id_is_restored(host->identity.map.cluster);
}

bool
replica_awaits_edition(const struct replica *replica)
{
    if (witness_is_self(replica) || replica->phase == REPLICA_FAILED)
        return false;
    return replica->phase == REPLICA_FORMING ||
           (replica_is_restored(replica) && is_rise_after_restore_due(replica));
}

bool
edition_bars_first_map(const struct replica *root)
{
    for (uint32_t i = 0; i < root->host->group_count; i++)
        if (replica_awaits_edition(root->host->groups[i]))
            return true;
    return false;
}

bool
edition_holds_sessions(struct replica *replica, uint64_t now_ns)
{
    uint64_t *until_ns = &replica->edition_awaited_until_ns;
    if (replica->edition.log >= REPLICA_EDITION_COMPARES || (*until_ns && now_ns >= *until_ns) ||
        has_member_below(replica, REPLICA_EDITION_COMPARES))
        return false;
    bool holds_all = awaits_first_rules(replica);
    list_for_each (link, &replica->queue) {
        if (!holds_all && !LIST_ENTRY(link, struct request, link)->in_session)
            continue;
        if (*until_ns == 0)
            *until_ns = now_ns + AWAIT_NS;
        return true;
    }
    return false;
}

int
edition_await_log(struct replica *replica, uint16_t log_edition, uint64_t deadline_ns)
{
    struct host *host = replica->host;
    struct bytes reply = {0};
    if (replica->edition.log >= log_edition)
        return 0;
    if (has_member_below(replica, log_edition))
        return -SKEIN_EFORMAT;
    int rc = control_submit(replica, CONTROL_PROBE, (struct bytes){0}, deadline_ns, &reply);
    bytes_unref(&reply);
    /* The probe only asks the leader to raise the edition, so -SKEIN_EINVALID is its normal result.
     * If its outcome is unknown, return a definite error, because the caller's own write has not
     * been sent. */
    if (rc < 0 && rc != -SKEIN_EINVALID)
        return rc == -SKEIN_EUNKNOWN ? -SKEIN_ENOLEADER : rc;
    host->requests.local_count++; /* replica_stop waits for this fiber */
    for (rc = 0; rc == 0 && replica->edition.log < log_edition;) {
        if (host->stopping)
            rc = -SKEIN_ECLOSED;
        else if (skein_now_ns() >= deadline_ns || has_member_below(replica, log_edition))
            rc = -SKEIN_EFORMAT;
        else
            rc = skein_sleep(skein_deadline_in(POLL_NS));
    }
    if (--host->requests.local_count == 0)
        skein_wake_all(&host->requests.idle_wake);
    return rc;
}

int
edition_await_control(struct replica *replica, uint64_t deadline_ns)
{
    return edition_await_log(replica, REPLICA_EDITION_CONTROL, deadline_ns);
}

bool
replica_edition_comes(const struct replica *replica, uint32_t machine)
{
    const struct roster *roster = members_roster(replica);
    for (uint32_t i = 0; i < roster->count; i++) {
        const struct peer *peer = host_peer(replica->host, roster_at(roster, i)->node);
        if (peer && peer->edition.machine && peer->edition.machine < machine)
            return false;
    }
    return edition_known(replica->host).machine >= machine;
}

struct replica_edition
replica_edition(const struct replica *replica)
{
    /* A witness never sees the entries that raise the edition. Report the newest edition, so that
     * its requests are refused because it is a witness, and not because of the edition. */
    return witness_is_self(replica) ? edition_known(replica->host) : replica->edition;
}
