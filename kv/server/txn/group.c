/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Groups of contended writes (docs/design/partitions.md). The first request of a group leads
 * it: it closes the group, and runs all its requests in its own fiber, as one transaction. A
 * request has the states
 *
 *   FREE -> WAITING -> RUNNING -> FREE
 *
 * Groups whose keys overlap form a *line*, in which one group collects requests while the previous
 * one runs. A request joins the oldest line that has one of its keys. The writes on a connected set
 * of keys thus end up in one line, where they have no rivals, and other keys do not wait for it.
 *
 * 1. A request is in at most one group, and its fiber does not return while it is RUNNING.
 * 2. All requests of a group were waiting at once, so any order among them is linearizable.
 * 3. They share a success or an unknown outcome. After any other end nothing is applied, and each
 *    begins again, so that no client gets another's error.
 * 4. A write that its session refuses, as a retry or otherwise, leaves the group with that answer.
 *    No group has two copies of one write in a session.
 * 5. All requests of a group use the same placements (kv/group/placements.h), so a line may have
 *    an open group for each such set. A script that *strays* beyond the placements of its declared
 *    keys counts as using all, and shares a group only with others that stray.
 *
 * Groups are only in memory. To the participants and to recovery, a group is one transaction, so
 * lines affect only speed.
 */
#include "base/amount.h"
#include "base/mem.h"
#include "base/sometimes.h"
#include "base/units.h"
#include "kv/command/command.h"
#include "kv/server/timeouts.h"
#include "kv/server/txn/attempt.h"
#include "skein/shard.h"
#include "skein/timer.h"

#define GROUP_REQUESTS_MAX 256u
#define STALLED_GROUPS_MAX 3u
#define FILTER_BITS 4096u
#define FILTER_PROBE_COUNT 4u
/* Only so many of a request's keys connect it with others. */
#define FILTERED_KEYS_MAX 32u
/* The time that a client on the same network may take to send its next request. */
#define RETURN_NS (3 * MS_NS)
/* After a conflict, this many groups of the line lock their keys before they read them. */
#define WARY_GROUP_COUNT 16u
/* The most commits that a group without rivals takes. */
#define GROUP_COMMIT_COUNT 3u
#define STRAY_SCRIPTS_MAX 16u

/* A set of keys as a Bloom filter. A false match only makes a key count as contended. */
struct key_filter {
    uint64_t words[FILTER_BITS / 64];
};

/* What a request needs of the cluster. Only requests with equal needs share a group. */
struct needs {
    uint32_t epoch; /* of the layout; 0 while all its partitions have the same voters */
    bool strays;
    struct kv_placements placements; /* empty if it strays, or if the epoch is 0 */
};

/* The hashes of the scripts that have lately strayed in a line. Each would otherwise have to find
 * that out anew, at the cost of an attempt of its whole group. */
struct stray_scripts {
    uint64_t hashes[STRAY_SCRIPTS_MAX];
    uint32_t next;
};

enum group_state {
    GROUP_OPEN,
    GROUP_CLOSED,
    GROUP_ENDED /* it has no requests, and only keeps its line for the clients that return */
};

struct kv_txn_group {
    struct kv_txn_group *next;     /* the next older group of any line */
    struct kv_txn_group *previous; /* of its line, until that has ended */
    uint64_t line;                 /* lower numbers are older */
    enum group_state state;
    /* Forwarded requests carry the size limits of their own nodes, and a group has only one set. */
    uint8_t limits[KV_BATCH_LIMITS_BYTES - 1];
    size_t bytes;
    /* Once the previous group has ended, this one waits until returned_ns for that one's clients,
     * which would bring it to awaited_count requests. An ended group has both for its successor. */
    uint32_t awaited_count;
    uint64_t returned_ns;
    uint64_t overdue_ns; /* when it stops waiting for the previous group */
    uint32_t wary_count; /* the groups of the line, from this one on, that lock before they read */
    struct key_filter keys, previous_keys;
    struct needs needs;
    struct stray_scripts stray_scripts;
    bool regroups; /* its requests have turned out to have different needs */
    struct kv_attempt attempt;
    struct kv_txn_request *requests[GROUP_REQUESTS_MAX];
};

/* ---- keys ---- */

static uint64_t
hash_of(struct kv_arg key)
{
    return txn_key_hash(key.data, key.count);
}

static bool
filter_has(const struct key_filter *filter, uint64_t hash)
{
    for (uint32_t i = 0; i < FILTER_PROBE_COUNT; i++, hash /= FILTER_BITS)
        if (!(filter->words[hash % FILTER_BITS / 64] >> hash % 64 & 1))
            return false;
    return true;
}

static void
filter_add(struct key_filter *filter, uint64_t hash)
{
    for (uint32_t i = 0; i < FILTER_PROBE_COUNT; i++, hash /= FILTER_BITS)
        filter->words[hash % FILTER_BITS / 64] |= UINT64_C(1) << hash % 64;
}

struct key_hashes {
    uint64_t at[FILTERED_KEYS_MAX + 1];
    uint32_t count;
};

static struct key_hashes
hashes_of(const struct kv_txn_request *request, struct kv_arg hot_key)
{
    struct key_hashes hashes = {{hash_of(hot_key)}, 1};
    struct wire_reader in = kv_txn_keys_of(request);
    for (struct kv_arg key; hashes.count <= FILTERED_KEYS_MAX && kv_txn_next_key(&in, &key);)
        hashes.at[hashes.count++] = hash_of(key);
    return hashes;
}

static bool
line_has(const struct kv_txn_group *group, uint64_t hash)
{
    return filter_has(&group->keys, hash) || filter_has(&group->previous_keys, hash);
}

/* Groups prevent conflicts, so a key that @request shares with the line counts as one. The key
 * would otherwise stop being contended. */
static void
note_shared_keys(const struct kv_txn_group *group, struct kv_txn_request *request)
{
    struct kv_server *server = request->conn->server;
    struct wire_reader in = kv_txn_keys_of(request);
    struct kv_arg key;
    for (uint32_t i = 0; i < FILTERED_KEYS_MAX && kv_txn_next_key(&in, &key); i++) {
        if (!line_has(group, hash_of(key)) ||
            kv_txn_lists_key(txn_view(&request->shared_keys), hash_of(key)))
            continue;
        kv_txn_note_contended(server, key, 1);
        txn_put_list(&request->shared_keys, key.data, key.count);
    }
}

/* Adds the locks of the contended keys of all requests of @group. */
static void
want_hot_keys(struct txn *txn, const struct kv_txn_group *group)
{
    struct kv_arg key;
    for (uint32_t i = 0; i < group->attempt.request_count; i++) {
        const struct kv_server *server = group->requests[i]->conn->server;
        for (struct wire_reader in = kv_txn_keys_of(group->requests[i]);
             kv_txn_next_key(&in, &key);) {
            const struct kv_part *owner = kv_layout_owner(server->layout, kv_slot(key));
            if (kv_txn_is_hot(server, key))
                txn_want(txn_part(txn, owner->id, owner->generation), hash_of(key), true);
        }
    }
}

/* ---- placements (invariant 5) ---- */

/* Returns a hash of the scripts that @request runs, or 0 if it has none. */
static uint64_t
scripts_of(const struct kv_txn_request *request)
{
    struct kv_batch_reader reader;
    struct kv_arg argv[2];
    uint32_t argc;
    uint64_t hash = 0;
    int rc = kv_batch_open(&reader, request->call->command);
    while (rc == 0 && (rc = kv_batch_skim(&reader, argv, 2, &argc)) == 0)
        if (argc > 1 && kv_data_command_find(argv[0])->script)
            hash = 31 * hash + hash_of(argv[1]);
    return hash;
}

static bool
has_strayed(const struct stray_scripts *scripts, uint64_t hash)
{
    for (uint32_t i = 0; hash && i < STRAY_SCRIPTS_MAX; i++)
        if (scripts->hashes[i] == hash)
            return true;
    return false;
}

static void
note_stray(const struct kv_txn_group *group, struct kv_txn_request *request)
{
    uint64_t hash = scripts_of(request);
    request->strays = true;
    for (struct kv_txn_group *other = request->conn->server->txn.groups; other;
         other = other->next) {
        struct stray_scripts *scripts = &other->stray_scripts;
        if (other->line == group->line && hash && !has_strayed(scripts, hash))
            scripts->hashes[scripts->next++ % STRAY_SCRIPTS_MAX] = hash;
    }
}

static uint32_t
epoch_of(const struct kv_layout *layout)
{
    return layout->last_placement == 0 ? 0 : layout->epoch;
}

/* @last is the latest group of the request's line, or NULL. */
static struct needs
needs_of(const struct kv_txn_request *request, const struct kv_txn_group *last)
{
    const struct kv_layout *layout = request->conn->server->layout;
    struct needs needs = {.epoch = epoch_of(layout)};
    if (needs.epoch == 0)
        return needs;
    bool strays = request->strays || (last && last->stray_scripts.next > 0 &&
                                      has_strayed(&last->stray_scripts, scripts_of(request)));
    struct wire_reader in = kv_txn_keys_of(request);
    for (struct kv_arg key; !strays && kv_txn_next_key(&in, &key);) {
        const struct kv_part *owner = kv_layout_owner(layout, kv_slot(key));
        if (request->keys.count - wire_left(&in) <= request->named_bytes)
            kv_placements_add(&needs.placements, owner);
        strays = !kv_placements_has(&needs.placements, owner);
    }
    return strays ? (struct needs){needs.epoch, .strays = true} : needs;
}

static bool
are_equal(const struct needs *a, const struct needs *b)
{
    return a->epoch == b->epoch && a->strays == b->strays &&
           (a->epoch == 0 || kv_placements_equal(&a->placements, &b->placements));
}

/* ---- the leader ---- */

/* How long the clients of a group that has just ended may take to come back. Without this wait,
 * they and the next group's clients would alternate, and each would wait for two transactions. */
static uint64_t
return_ns(const struct kv_server *server)
{
    uint64_t commit_ns = server->txn.coordinator.commit_ns;
    uint64_t work_ns = amount_min(2 * commit_ns, amount_max(RETURN_NS, commit_ns / 4));
    return work_ns + amount_min(kv_server_timeouts(server).round_trip_ns, commit_ns) / 4 * 5;
}

/* Waits for the previous group and for its clients. If that group is stuck, this one goes on, and
 * leaves their order to the locks. **Returns** as skein_wait. */
static int
await_turn(struct kv_txn_group *group)
{
    struct kv_txn_request *leader = group->requests[0];
    int rc = 0;
    while (rc == 0 && group->previous)
        rc = skein_wait(&leader->freed, amount_min(group->overdue_ns, leader->deadline_ns));
    while (rc == 0 && group->attempt.request_count < group->awaited_count &&
           skein_now_ns() < group->returned_ns)
        rc = skein_wait(&leader->freed, group->returned_ns);
    return rc;
}

/* Reading without locks saves a commit, but costs two if another transaction interferes. Where
 * commits are slow, that could use up the clients' time. */
static bool
reads_without_locks(const struct kv_txn_group *group)
{
    return group->wary_count == 0 && !kv_txn_has_slow_commits(group->attempt.conn->server);
}

/* Ends the requests that their sessions have refused (invariant 4). The leader's fiber goes on with
 * the others even if its own request is among those. */
static void
end_refused(struct kv_txn_group *group, struct bytes refusals)
{
    uint32_t count = 0;
    for (uint32_t i = 0; i < group->attempt.request_count; i++) {
        struct kv_txn_request *request = group->requests[i];
        struct txn_reply reply;
        if (!txn_find_refusal(refusals, request->call->session, request->call->sequence, &reply)) {
            group->requests[count++] = request;
            continue;
        }
        sometimes("txn.group_answers_retry");
        request->reply.count = 0;
        wire_put_raw(&request->reply, reply.list.data, reply.list.count);
        request->status = reply.verdict == TXN_REPEATED ? 0 : reply.session_error;
        request->state = KV_TXN_FREE;
        skein_wake_all(&request->freed);
    }
    group->attempt.request_count = count;
}

static int
attempt_as_group(struct txn *txn, void *arg)
{
    struct kv_txn_group *group = BASE_CONTAINER_OF(arg, struct kv_txn_group, attempt);
    struct kv_attempt *attempt = &group->attempt;
    uint32_t epoch = epoch_of(attempt->conn->server->layout);
    /* A new map may have moved the partitions apart. */
    group->regroups = epoch != 0 && epoch != group->needs.epoch && attempt->request_count > 1;
    if (group->regroups)
        return KV_TXN_RESTART;
    bool is_bounded = epoch != 0 && epoch == group->needs.epoch && !group->needs.strays;
    attempt->placements = is_bounded ? &group->needs.placements : NULL;
    attempt->stray = NULL;
    txn->locks_first |= !reads_without_locks(group);
    if (txn->locks_first && !kv_attempt_is_divisible(&group->attempt))
        want_hot_keys(txn, group); /* which scripts may use without declaring them */
    int rc = kv_attempt_run(&group->attempt);
    if (attempt->stray)
        note_stray(group, attempt->stray);
    group->regroups = kv_attempt_must_regroup(attempt);
    if (txn->refusals.count > 0)
        end_refused(group, txn_view(&txn->refusals));
    if (group->attempt.request_count == 0)
        return KV_TXN_RESTART;
    if (rc != -SKEIN_EAGAIN)
        return rc;
    group->wary_count = WARY_GROUP_COUNT;
    kv_attempt_note_conflict(&group->attempt);
    bool is_stuck = txn->has_stuck_rival && txn->blocked_hash != TXN_ALL;
    if (!is_stuck && !txn_has_silent_part(txn))
        return rc;
    /* Only the requests that need the stuck key or the silent partition should wait for it. Their
     * keys usually identify them, but not if they need the partition for a sharded message, so a
     * request that stalls repeatedly runs alone too. */
    for (uint32_t i = 0; i < group->attempt.request_count; i++) {
        struct kv_txn_request *request = group->requests[i];
        if (++request->stalled_count >= STALLED_GROUPS_MAX ||
            (is_stuck && kv_txn_lists_key(txn_view(&request->keys), txn->blocked_hash)))
            request->may_group = false;
    }
    return KV_TXN_RESTART;
}

/* @was_alone: the group has never had more than one request, so any error is that request's. */
static void
end_requests(struct kv_txn_group *group, int rc, bool was_alone)
{
    uint32_t count = group->attempt.request_count;
    bool is_shared = rc == 0 || rc == -SKEIN_EUNKNOWN || was_alone; /* invariant 3 */
    /* If only one request has timed out or was cancelled, the others may still be grouped. */
    bool is_ones =
        rc == -SKEIN_ECANCELED || skein_now_ns() >= kv_attempt_deadline_ns(&group->attempt);
    sometimes_if(count > 1 && rc == 0, "txn.group_committed");
    sometimes_if(!is_shared, "txn.group_dissolved");
    sometimes_if(count > 1 && rc == -SKEIN_EUNKNOWN, "txn.group_outcome_unknown");
    for (uint32_t i = 0; i < count; i++) {
        struct kv_txn_request *request = group->requests[i];
        skein_assert(request->state == KV_TXN_RUNNING && (is_shared || !request->has_succeeded));
        request->has_shared = count > 1;
        request->status = is_shared ? rc : KV_TXN_RESTART;
        if (rc == 0 && request->has_lost_reply)
            request->status = -SKEIN_EUNKNOWN;
        if (rc != KV_TXN_RESTART && !is_ones)
            request->may_group = false;
        request->is_postponed = rc == KV_TXN_RESTART && group->regroups && request->may_group;
        request->state = KV_TXN_FREE;
        skein_wake_all(&request->freed);
    }
}

static void
free_group(struct kv_server_txn *own, struct kv_txn_group *group)
{
    struct kv_txn_group **place = &own->groups;
    while (*place != group)
        place = &(*place)->next;
    *place = group->next;
    mem_free(group);
}

/* Hands the line over to the next group, or else keeps it for one. */
static void
end_group(struct kv_server *server, struct kv_txn_group *group)
{
    struct kv_txn_group *next = server->txn.groups;
    while (next && next->previous != group)
        next = next->next;
    group->state = GROUP_ENDED;
    group->previous = NULL;
    group->awaited_count = group->attempt.request_count;
    group->returned_ns = skein_deadline_in(return_ns(server));
    group->wary_count -= group->wary_count > 0;
    if (!next)
        return;
    next->previous = NULL;
    next->wary_count = group->wary_count;
    if (are_equal(&next->needs, &group->needs)) /* otherwise those clients join another group */
        next->awaited_count =
            amount_min(next->attempt.request_count + group->awaited_count, GROUP_REQUESTS_MAX);
    next->returned_ns = group->returned_ns;
    skein_wake_all(&next->requests[0]->freed);
    free_group(&server->txn, group);
}

/* ---- a request in a group ---- */

/* Takes @request out of the open @group. If it has led the group, the next request does so now. */
static void
leave_group(struct kv_txn_group *group, struct kv_txn_request *request)
{
    uint32_t count = 0;
    for (uint32_t i = 0; i < group->attempt.request_count; i++)
        if (group->requests[i] != request)
            group->requests[count++] = group->requests[i];
    skein_assert(group->state == GROUP_OPEN && count + 1 == group->attempt.request_count);
    sometimes("txn.group_left");
    group->attempt.request_count = count;
    request->state = KV_TXN_FREE;
    request->status = KV_TXN_RESTART;
    skein_wake_all(&request->freed);
    if (count > 0)
        skein_wake_all(&group->requests[0]->freed);
    else
        end_group(request->conn->server, group);
}

/* Whether an earlier request of @group is the same write in a session as the one at @index. */
static bool
is_second_copy(const struct kv_txn_group *group, uint32_t index)
{
    const struct replica_call *call = group->requests[index]->call;
    for (uint32_t i = 0; call->session && i < index; i++)
        if (group->requests[i]->call->session == call->session &&
            group->requests[i]->call->sequence == call->sequence)
            return true;
    return false;
}

/* Removes the requests that would make the others fail with them. This may end the group. */
static void
leave_out_doomed(struct kv_txn_group *group)
{
    struct kv_server *server = group->requests[0]->conn->server;
    uint64_t committed_ns = skein_deadline_in(server->txn.coordinator.commit_ns);
    if (kv_txn_has_slow_commits(server))
        kv_txn_assume_versions(server);
    for (uint32_t i = group->attempt.request_count; i-- > 0;) {
        struct kv_txn_request *request = group->requests[i];
        if (request->deadline_ns <= committed_ns && group->attempt.request_count > 1)
            request->may_group = false;
        else if (is_second_copy(group, i))
            request->is_postponed = true;
        else if (!kv_txn_has_old_view(request))
            continue;
        leave_group(group, request);
    }
}

static void
run_group(struct kv_txn_group *group)
{
    struct kv_server *server = group->requests[0]->conn->server;
    skein_assert(group->state == GROUP_OPEN);
    group->state = GROUP_CLOSED;
    for (uint32_t i = 0; i < group->attempt.request_count; i++) {
        skein_assert(group->requests[i]->state == KV_TXN_WAITING);
        group->requests[i]->state = KV_TXN_RUNNING;
    }
    bool is_alone = group->attempt.request_count == 1;
    int rc = kv_attempt_transact(&group->attempt, attempt_as_group);
    end_requests(group, rc, is_alone);
    end_group(server, group);
}

/* Waits until @request has left @group or has run in it. @group is valid only while it waits. */
static void
take_part(struct kv_txn_group *group, struct kv_txn_request *request)
{
    int rc = 0;
    while (rc == 0 && request->state != KV_TXN_FREE &&
           (request->state == KV_TXN_RUNNING || group->requests[0] != request))
        rc = skein_wait(&request->freed, request->deadline_ns);
    if (rc == 0 && request->state == KV_TXN_WAITING) {
        buggify_pause("txn.group_opened");
        rc = await_turn(group) == -SKEIN_ECANCELED ? -SKEIN_ECANCELED : 0;
        if (rc == 0)
            leave_out_doomed(group);
        if (rc == 0 && request->state == KV_TXN_WAITING)
            run_group(group);
    }
    if (request->state == KV_TXN_WAITING)
        leave_group(group, request);
    request->is_withdrawn = rc == -SKEIN_ECANCELED;
    skein_shield(true);
    while (request->state == KV_TXN_RUNNING) /* invariant 1 */
        (void)!skein_wait(&request->freed, SKEIN_NEVER);
    skein_shield(false);
}

/* ---- lines ---- */

/* Frees the ended groups whose clients have not returned by @now_ns. */
static void
drop_ended(struct kv_server_txn *own, uint64_t now_ns)
{
    for (struct kv_txn_group *group = own->groups, *next; group; group = next) {
        next = group->next;
        if (group->state == GROUP_ENDED && group->returned_ns <= now_ns)
            free_group(own, group);
    }
}

/* Whether @group's line has so few clients that it can take others without needing more groups. */
static bool
has_ample_space(const struct kv_txn_group *group)
{
    for (const struct kv_txn_group *other = group->next; other; other = other->next)
        if (other->line == group->line && other->state == GROUP_OPEN)
            return false;
    return group->attempt.request_count < GROUP_REQUESTS_MAX / 2 &&
           group->bytes < KV_TXN_GROUP_BYTES_MAX / 2;
}

/* Returns the latest group of @line. */
static struct kv_txn_group *
last_of_line(struct kv_txn_group *groups, uint64_t line)
{
    while (groups && groups->line != line)
        groups = groups->next;
    return groups;
}

/* Returns the latest group of the oldest line that has one of @hashes, or NULL. While all writes
 * are grouped, the oldest line with the same needs takes the request if it has the space. */
static struct kv_txn_group *
find_line(const struct kv_txn_request *request, const struct key_hashes *hashes)
{
    struct kv_txn_group *groups = request->conn->server->txn.groups;
    uint64_t line = UINT64_MAX, oldest_line = UINT64_MAX;
    bool groups_all = kv_txn_groups_all(request->conn->server);
    for (const struct kv_txn_group *group = groups; group; group = group->next) {
        if (memcmp(group->limits, request->call->command.data + 1, sizeof group->limits) != 0)
            continue;
        if (groups_all && group->line < oldest_line) {
            const struct needs needs = needs_of(request, group);
            if (are_equal(&needs, &group->needs))
                oldest_line = group->line;
        }
        for (uint32_t i = 0; i < hashes->count && group->line < line; i++)
            if (line_has(group, hashes->at[i]))
                line = group->line;
    }
    if (oldest_line < line && has_ample_space(last_of_line(groups, oldest_line)))
        line = oldest_line;
    return last_of_line(groups, line);
}

/* Returns the open group of @last's line that can take a request with @needs, or NULL. */
static struct kv_txn_group *
find_open_group(struct kv_txn_group *last, const struct needs *needs)
{
    for (struct kv_txn_group *group = last; group; group = group->next) {
        if (group->line != last->line || !are_equal(&group->needs, needs))
            continue;
        bool has_space = group->attempt.request_count < GROUP_REQUESTS_MAX &&
                         group->bytes < KV_TXN_GROUP_BYTES_MAX;
        return group->state == GROUP_OPEN && has_space ? group : NULL;
    }
    return NULL;
}

/* Opens the group that follows @last in its line, or without @last the first of a new line. */
static struct kv_txn_group *
open_group(const struct kv_txn_request *request, struct kv_txn_group *last,
           const struct needs *needs)
{
    struct kv_server_txn *own = &request->conn->server->txn;
    struct kv_txn_group *group = mem_zalloc(sizeof(*group));
    group->next = own->groups;
    own->groups = group;
    group->line = last ? last->line : ++own->line_count;
    group->attempt = (struct kv_attempt){.requests = group->requests, .is_group = true};
    memcpy(group->limits, request->call->command.data + 1, sizeof group->limits);
    group->wary_count = last ? last->wary_count : 1; /* a new line has just met a rival */
    group->needs = *needs;
    if (!last)
        return group;
    bool is_alike = are_equal(needs, &last->needs);
    group->stray_scripts = last->stray_scripts;
    group->previous_keys = last->keys;
    if (last->state != GROUP_ENDED) {
        group->previous = last;
        group->overdue_ns =
            timeouts_deadline(kv_server_timeouts(request->conn->server), TIMEOUT_ROUND) +
            8 * own->coordinator.commit_ns;
        if (!is_alike && last->previous) /* the line's sets of placements take turns */
            group->overdue_ns =
                amount_max(group->overdue_ns,
                           last->overdue_ns + GROUP_COMMIT_COUNT * own->coordinator.commit_ns);
        return group;
    }
    group->awaited_count = is_alike ? last->awaited_count : 0;
    group->returned_ns = last->returned_ns;
    free_group(own, last);
    return group;
}

static void
join_line(struct kv_txn_request *request, struct kv_arg hot_key)
{
    const struct key_hashes hashes = hashes_of(request, hot_key);
    drop_ended(&request->conn->server->txn, skein_coarse_now_ns());
    struct kv_txn_group *last = find_line(request, &hashes);
    /* A client that follows only its own last request has no rival. */
    if (last && (last->state != GROUP_ENDED || last->awaited_count > 1))
        note_shared_keys(last, request);
    const struct needs needs = needs_of(request, last);
    struct kv_txn_group *group = find_open_group(last, &needs);
    if (!group)
        group = open_group(request, last, &needs);
    for (uint32_t i = 0; i < hashes.count; i++)
        filter_add(&group->keys, hashes.at[i]);
    skein_assert(request->state == KV_TXN_FREE);
    group->requests[group->attempt.request_count++] = request;
    group->bytes += request->call->command.count;
    request->state = KV_TXN_WAITING;
    if (group->attempt.request_count == group->awaited_count)
        skein_wake_all(&group->requests[0]->freed);
    take_part(group, request);
}

int
kv_txn_run_in_group(struct kv_txn_request *request, struct kv_arg hot_key)
{
    do {
        request->is_postponed = false;
        join_line(request, hot_key);
    } while (request->is_postponed && !skein_cancelled());
    return request->status;
}

void
kv_txn_drop_groups(struct kv_server *server)
{
    drop_ended(&server->txn, SKEIN_NEVER);
    skein_assert(!server->txn.groups);
}
