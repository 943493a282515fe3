/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The services Lock and Election. A candidate creates the key NAME/LEASE, and has won when no key
 * under NAME/ is older. Client libraries build their own locks the same way, so their locks and
 * these exclude each other.
 */
#include <inttypes.h>
#include <stdio.h>

#include "etcd/api/handlers.h"
#include "etcd/proto/election.pb-c.h"
#include "etcd/proto/kv.pb-c.h"
#include "etcd/proto/lease.pb-c.h"
#include "etcd/proto/lock.pb-c.h"
#include "etcd/state/history.h"
#include "skein/group.h"

/* The TTL of the lease that is granted to a candidate without one. */
#define DEFAULT_TTL_S 60

enum { TXN_SUCCEEDED = 2, LEADER_KV = 2 };

struct waiter {
    struct etcd_subscriber subscriber; /* must be the first member, for on_wake */
    struct skein_waitq *queue;
    int64_t revision; /* the revision that woke the waiter */
};

struct contest {
    struct etcd_buffer bytes;
    struct etcd_keys keys; /* the range of all candidates' keys */
    struct etcd_span key;  /* the caller's own key */
    int64_t lease, create_revision;
    /* True if this call created the key or had to wait, so that no earlier call can have won with
     * the key. Only then may a caller that gives up delete it. */
    bool is_pending;
};

struct leader {
    struct etcd_change change; /* not a put if nobody leads */
    struct etcd_buffer key;    /* a copy; empty if nobody leads, or if memory ran out */
};

static void
on_wake(struct etcd_subscriber *subscriber, int64_t revision)
{
    struct waiter *waiter = (struct waiter *)subscriber;
    waiter->revision = revision;
    skein_wake_one(waiter->queue);
}

/* The caller must free contest->bytes, whatever the result. */
static enum etcd_error
open_contest(struct contest *contest, ProtobufCBinaryData name, int64_t lease)
{
    char suffix[24];
    uint64_t magnitude = lease < 0 ? -(uint64_t)lease : (uint64_t)lease;
    snprintf(suffix, sizeof(suffix), "/%s%" PRIx64, lease < 0 ? "-" : "", magnitude);
    *contest = (struct contest){.lease = lease};
    struct etcd_buffer *bytes = &contest->bytes;
    etcd_put_raw(bytes, name.data, name.len);
    etcd_put_raw(bytes, "0", 1); /* "NAME0" ends the range of the prefix "NAME/" */
    etcd_put_raw(bytes, name.data, name.len);
    etcd_put_raw(bytes, suffix, strlen(suffix));
    if (bytes->failed)
        return ETCD_NO_MEMORY;
    contest->key = etcd_buffer_span(bytes);
    etcd_take_raw(&contest->key, name.len + 1, &contest->keys.end);
    contest->keys.key = (struct etcd_span){contest->key.data, name.len + 1};
    return ETCD_OK;
}

/* ---- writes ---- */

/* Puts @value, or with NULL deletes the key, if the key's create_revision is owner->rev. Otherwise
 * it returns ETCD_ELECTION_NOT_LEADER. */
static enum etcd_error
change_if_owned(struct etcd_call *call, const V3electionpb__LeaderKey *owner,
                const ProtobufCBinaryData *value, int64_t *out_revision)
{
    Etcdserverpb__Compare compare = ETCDSERVERPB__COMPARE__INIT, *compares = &compare;
    Etcdserverpb__RequestOp op = ETCDSERVERPB__REQUEST_OP__INIT, *ops = &op;
    Etcdserverpb__PutRequest put = ETCDSERVERPB__PUT_REQUEST__INIT;
    Etcdserverpb__DeleteRangeRequest deletion = ETCDSERVERPB__DELETE_RANGE_REQUEST__INIT;
    Etcdserverpb__TxnRequest txn = ETCDSERVERPB__TXN_REQUEST__INIT;
    if (!owner)
        return ETCD_NO_LEADER_KEY;
    if (owner->key.len == 0)
        return ETCD_EMPTY_KEY;
    compare.key = put.key = deletion.key = owner->key;
    compare.target = ETCDSERVERPB__COMPARE__COMPARE_TARGET__CREATE;
    compare.target_union_case = ETCDSERVERPB__COMPARE__TARGET_UNION_CREATE_REVISION;
    compare.create_revision = owner->rev;
    if (value) {
        put.value = *value;
        put.lease = owner->lease;
        put.ignore_lease = owner->lease == 0;
        op.request_case = ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_PUT;
        op.request_put = &put;
    } else {
        op.request_case = ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_DELETE_RANGE;
        op.request_delete_range = &deletion;
    }
    txn.n_compare = txn.n_success = 1;
    txn.compare = &compares;
    txn.success = &ops;
    struct etcd_reply reply;
    enum etcd_error error = etcd_call_write(call, ETCD_COMMAND_TXN, &txn.base, &reply);
    if (!error && !etcd_find_field(reply.fields, TXN_SUCCEEDED).value)
        error = ETCD_ELECTION_NOT_LEADER;
    *out_revision = reply.revision;
    skein_bytes_unref(&reply.bytes);
    return error;
}

static V3electionpb__LeaderKey
owner_of(const struct contest *contest)
{
    V3electionpb__LeaderKey owner = V3ELECTIONPB__LEADER_KEY__INIT;
    owner.key = etcd_binary_of(contest->key);
    owner.lease = contest->lease;
    owner.rev = contest->create_revision;
    return owner;
}

static enum etcd_error
grant_lease(struct etcd_call *call, int64_t *out_id)
{
    Etcdserverpb__LeaseGrantRequest grant = ETCDSERVERPB__LEASE_GRANT_REQUEST__INIT;
    struct etcd_reply reply;
    grant.id = *out_id = etcd_new_lease_id();
    grant.ttl = DEFAULT_TTL_S;
    enum etcd_error error = etcd_call_write(call, ETCD_COMMAND_GRANT, &grant.base, &reply);
    skein_bytes_unref(&reply.bytes);
    return error;
}

/* Creates the caller's key. An existing key keeps its position in the queue, and gets @value. */
static enum etcd_error
enter(struct etcd_call *call, struct contest *contest, ProtobufCBinaryData value)
{
    struct etcd_store *store;
    struct etcd_change own;
    enum etcd_error error = etcd_call_as_reader(call, ETCD_LINEARIZABLE, contest->keys, &store);
    if (error)
        return error;
    bool exists = etcd_key_get(store, contest->key, &own);
    contest->create_revision = own.create_revision;
    contest->is_pending = !exists;
    if (exists) {
        struct etcd_record record = etcd_record_get(store, own.at);
        bool is_same = etcd_compare(etcd_record_value(&record), etcd_span_of(value)) == 0;
        etcd_record_release(&record);
        if (is_same)
            return ETCD_OK;
    }
    V3electionpb__LeaderKey owner = owner_of(contest);
    int64_t revision = 0;
    /* Shield the write from cancellation, because a caller that gives up must still learn which key
     * to withdraw. */
    skein_shield(true);
    error = change_if_owned(call, &owner, &value, &revision);
    skein_shield(false);
    if (!exists && !error)
        contest->create_revision = revision;
    return error;
}

/* ---- waiting for one's turn ---- */

struct predecessor {
    int64_t own_revision;
    struct etcd_change found;
};

static void
consider_predecessor(void *arg, const struct etcd_change *change)
{
    struct predecessor *search = arg;
    if (change->create_revision < search->own_revision &&
        change->create_revision > search->found.create_revision)
        search->found = *change;
}

/* Returns the candidate just ahead of the caller in the queue, or a zeroed struct if none is. */
static struct etcd_change
find_predecessor(struct etcd_call *call, struct etcd_store *store, const struct contest *contest)
{
    struct predecessor search = {contest->create_revision};
    etcd_candidates_each(&call->server->candidates, store, contest->keys, consider_predecessor,
                         &search);
    return search.found;
}

static enum etcd_error
await_either(struct etcd_call *call, const struct etcd_span keys[2])
{
    struct skein_waitq queue;
    struct waiter waiters[2];
    enum etcd_error error = ETCD_OK;
    skein_waitq_init(&queue);
    for (size_t i = 0; i < 2; i++) {
        waiters[i] = (struct waiter){.subscriber.wake = on_wake, .queue = &queue};
        if (etcd_subscribe(&call->server->interests, &waiters[i].subscriber,
                           (struct etcd_keys){.key = keys[i]}))
            etcd_subscriber_sleep(&waiters[i].subscriber);
        else
            error = ETCD_TOO_MANY_REQUESTS;
    }
    while (!error && waiters[0].subscriber.sleeps && waiters[1].subscriber.sleeps)
        error = etcd_call_wait(call, &queue, SKEIN_NEVER);
    for (size_t i = 0; i < 2; i++)
        etcd_unsubscribe(&call->server->interests, &waiters[i].subscriber);
    return error;
}

/* Waits until the caller has won. Each candidate watches only its predecessor's key and its own, so
 * a release wakes only one candidate. */
static enum etcd_error
await_turn(struct etcd_call *call, struct contest *contest)
{
    struct etcd_store *store;
    call->awaits_changes = true;
    enum etcd_error error = etcd_call_check(call);
    while (!error && !(error = etcd_server_store(call->server, ETCD_LINEARIZABLE, &store))) {
        struct etcd_change own, predecessor = find_predecessor(call, store, contest);
        if (!etcd_key_get(store, contest->key, &own) ||
            own.create_revision != contest->create_revision)
            return etcd_store_error(store, ETCD_SESSION_EXPIRED);
        if (!etcd_is_put(&predecessor))
            return ETCD_OK;
        contest->is_pending = true;
        struct etcd_record record = etcd_record_get(store, predecessor.at);
        if (!(error = etcd_store_error(store, ETCD_OK)))
            error =
                await_either(call, (struct etcd_span[]){contest->key, etcd_record_key(&record)});
        etcd_record_release(&record);
    }
    return error;
}

static enum etcd_error
win(struct etcd_call *call, struct contest *contest, ProtobufCBinaryData name, int64_t lease,
    ProtobufCBinaryData value)
{
    enum etcd_error error = lease == 0 ? grant_lease(call, &lease) : ETCD_OK;
    if (error || (error = open_contest(contest, name, lease)))
        return error;
    /* Retry, because another call with the same lease may change the key between the read and the
     * write. */
    while ((error = enter(call, contest, value)) == ETCD_ELECTION_NOT_LEADER)
        continue;
    if (error)
        return error;
    error = await_turn(call, contest);
    /* A caller who has given up must not block the others. After any other error the key stays,
     * because the caller may already have won with it through another node. */
    if (contest->is_pending && (error == ETCD_CANCELED || error == ETCD_DEADLINE)) {
        V3electionpb__LeaderKey owner = owner_of(contest);
        int64_t revision;
        skein_shield(true);
        (void)change_if_owned(call, &owner, NULL, &revision);
        skein_shield(false);
    }
    return error;
}

/* ---- the methods ---- */

enum etcd_error
etcd_handle_lock(struct etcd_call *call, void *message)
{
    const V3lockpb__LockRequest *request = message;
    V3lockpb__LockResponse response = V3LOCKPB__LOCK_RESPONSE__INIT;
    struct contest contest = {0};
    enum etcd_error error =
        win(call, &contest, request->name, request->lease, (ProtobufCBinaryData){0});
    response.key = etcd_binary_of(contest.key);
    if (!error)
        error = etcd_call_respond(call, call->server->meta->revision, &response.base);
    etcd_buffer_deinit(&contest.bytes);
    return error;
}

enum etcd_error
etcd_handle_unlock(struct etcd_call *call, void *message)
{
    const V3lockpb__UnlockRequest *request = message;
    Etcdserverpb__DeleteRangeRequest deletion = ETCDSERVERPB__DELETE_RANGE_REQUEST__INIT;
    struct etcd_reply reply;
    if (request->key.len == 0)
        return ETCD_EMPTY_KEY;
    deletion.key = request->key;
    enum etcd_error error = etcd_call_write(call, ETCD_COMMAND_DELETE, &deletion.base, &reply);
    skein_bytes_unref(&reply.bytes);
    return error ? error : etcd_call_respond(call, reply.revision, NULL);
}

enum etcd_error
etcd_handle_campaign(struct etcd_call *call, void *message)
{
    const V3electionpb__CampaignRequest *request = message;
    V3electionpb__CampaignResponse response = V3ELECTIONPB__CAMPAIGN_RESPONSE__INIT;
    struct contest contest = {0};
    enum etcd_error error = win(call, &contest, request->name, request->lease, request->value);
    V3electionpb__LeaderKey owner = owner_of(&contest);
    owner.name = request->name;
    response.leader = &owner;
    if (!error)
        error = etcd_call_respond(call, call->server->meta->revision, &response.base);
    etcd_buffer_deinit(&contest.bytes);
    return error;
}

enum etcd_error
etcd_handle_proclaim(struct etcd_call *call, void *message)
{
    const V3electionpb__ProclaimRequest *request = message;
    int64_t revision = 0;
    enum etcd_error error = change_if_owned(call, request->leader, &request->value, &revision);
    return error ? error : etcd_call_respond(call, revision, NULL);
}

enum etcd_error
etcd_handle_resign(struct etcd_call *call, void *message)
{
    const V3electionpb__ResignRequest *request = message;
    int64_t revision = 0;
    enum etcd_error error = change_if_owned(call, request->leader, NULL, &revision);
    return error && error != ETCD_ELECTION_NOT_LEADER ? error
                                                      : etcd_call_respond(call, revision, NULL);
}

static void
consider_oldest(void *oldest, const struct etcd_change *change)
{
    if (change->create_revision < ((struct etcd_change *)oldest)->create_revision)
        *(struct etcd_change *)oldest = *change;
}

static struct etcd_change
find_oldest(struct etcd_call *call, struct etcd_store *store, struct etcd_keys keys,
            int64_t revision)
{
    struct etcd_change oldest = {.create_revision = INT64_MAX};
    struct etcd_scan scan;
    if (revision == store->meta.revision && !etcd_keys_is_single(keys)) {
        etcd_candidates_each(&call->server->candidates, store, keys, consider_oldest, &oldest);
        return oldest;
    }
    etcd_scan_open(&scan, store, keys, revision);
    while (etcd_scan_next(&scan))
        consider_oldest(&oldest, &scan.change);
    etcd_scan_close(&scan);
    return oldest;
}

/* Moves @leader forward to @revision. No later key can be older than the leader's, so the other
 * candidates are read only when that key has gone. */
static void
update_leader(struct etcd_call *call, struct etcd_store *store, struct etcd_keys keys,
              int64_t revision, struct leader *leader)
{
    if (leader->key.count > 0) {
        struct etcd_keys own = {.key = etcd_buffer_span(&leader->key)};
        struct etcd_change change = find_oldest(call, store, own, revision);
        if (change.create_revision == leader->change.create_revision) {
            leader->change = change;
            return;
        }
    }
    etcd_buffer_deinit(&leader->key);
    leader->change = find_oldest(call, store, keys, revision);
    if (etcd_is_put(&leader->change)) {
        struct etcd_record record = etcd_record_get(store, leader->change.at);
        struct etcd_span key = etcd_record_key(&record);
        etcd_put_raw(&leader->key, key.data, key.count);
        etcd_record_release(&record);
    }
}

/* Updates @leader, and sends its key and value as of @revision if they have changed. */
static enum etcd_error
send_leader(struct etcd_call *call, struct etcd_store *store, struct etcd_keys keys,
            int64_t revision, struct leader *leader)
{
    struct etcd_position sent = leader->change.at;
    update_leader(call, store, keys, revision, leader);
    struct etcd_position at = leader->change.at;
    if (!etcd_is_put(&leader->change) || (at.revision == sent.revision && at.step == sent.step))
        return etcd_store_error(store, ETCD_OK);
    etcd_put_stored_pair(etcd_call_begin(call, revision), LEADER_KV, store, at);
    enum etcd_error error = etcd_store_error(store, ETCD_OK);
    return error ? error : etcd_call_send(call, 0);
}

enum etcd_error
etcd_handle_leader(struct etcd_call *call, void *message)
{
    const V3electionpb__LeaderRequest *request = message;
    struct contest contest;
    struct leader leader = {0};
    struct etcd_store *store;
    enum etcd_error error = open_contest(&contest, request->name, 0);
    if (!error && !(error = etcd_call_as_reader(call, ETCD_LINEARIZABLE, contest.keys, &store)))
        error = send_leader(call, store, contest.keys, store->meta.revision, &leader);
    etcd_buffer_deinit(&leader.key);
    etcd_buffer_deinit(&contest.bytes);
    return !error && !etcd_is_put(&leader.change) ? ETCD_ELECTION_NO_LEADER : error;
}

/* Sleeps until the leader may have changed, and sets all->revision to the first revision to look
 * at. While there is a leader, candidates that come and go wake no observer. */
static enum etcd_error
await_change(struct etcd_call *call, struct waiter *all, const struct leader *leader)
{
    struct etcd_interests *interests = &call->server->interests;
    struct etcd_keys key = {.key = etcd_buffer_span(&leader->key)};
    struct waiter one = {.subscriber.wake = on_wake, .queue = all->queue}, *waiter = all;
    struct etcd_store *store;
    enum etcd_error error = ETCD_OK;
    if (key.key.count > 0 && etcd_subscribe(interests, &one.subscriber, key))
        waiter = &one;
    etcd_subscriber_sleep(&waiter->subscriber);
    while (!error && waiter->subscriber.sleeps) {
        if (etcd_call_has_old_login(call))
            error = etcd_call_as_reader(call, ETCD_ANY_AGE, all->subscriber.interest->keys, &store);
        else
            error = etcd_call_wait(call, waiter->queue, SKEIN_NEVER);
    }
    all->revision = waiter->revision;
    etcd_unsubscribe(interests, &one.subscriber);
    return error;
}

/* Sends each change of the leader's key. It goes through the revisions one by one, so that the
 * client sees every proclaimed value. */
static enum etcd_error
observe(struct etcd_call *call, struct waiter *waiter, struct leader *leader)
{
    const struct etcd_interest *interest = waiter->subscriber.interest;
    struct etcd_store *store;
    call->awaits_changes = true;
    enum etcd_error error = etcd_call_as_reader(call, ETCD_LINEARIZABLE, interest->keys, &store);
    if (error)
        return error;
    waiter->revision = store->meta.revision + 1;
    error = send_leader(call, store, interest->keys, store->meta.revision, leader);
    while (!error && !(error = etcd_call_as_reader(call, ETCD_ANY_AGE, interest->keys, &store))) {
        if (waiter->revision > store->meta.revision || waiter->revision > interest->last_revision) {
            error = await_change(call, waiter, leader);
            continue;
        }
        if (waiter->revision < store->meta.floor)
            waiter->revision = store->meta.floor;
        error = send_leader(call, store, interest->keys, waiter->revision++, leader);
        if (skein_should_yield())
            skein_yield();
        if (!error)
            error = etcd_call_check(call);
    }
    return error;
}

enum etcd_error
etcd_handle_observe(struct etcd_call *call, void *message)
{
    const V3electionpb__LeaderRequest *request = message;
    struct contest contest;
    struct leader leader = {0};
    struct skein_waitq queue;
    struct waiter waiter = {.subscriber.wake = on_wake, .queue = &queue};
    skein_waitq_init(&queue);
    enum etcd_error error = open_contest(&contest, request->name, 0);
    if (!error)
        error = etcd_subscribe(&call->server->interests, &waiter.subscriber, contest.keys)
                    ? observe(call, &waiter, &leader)
                    : ETCD_TOO_MANY_REQUESTS;
    etcd_unsubscribe(&call->server->interests, &waiter.subscriber);
    etcd_buffer_deinit(&leader.key);
    etcd_buffer_deinit(&contest.bytes);
    return error;
}
