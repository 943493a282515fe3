/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The guards of WATCH (kv/server/conn/conn_watch.c) in a transaction. Only a key's partition can
 * judge its digest, so each watched key becomes a query in the round of validation, under its lock.
 * A request that runs alone needs no more: if its guard fails, the transaction commits nothing.
 *
 * In a group the other requests must commit all the same, so the verdicts are needed before the
 * commands run. The first round therefore has the same queries.
 *
 * 1. A request of a group runs only if its guard has passed in the first round, and no earlier
 *    request of the group has changed a key that it watches.
 * 2. The attempt succeeds only if the validation repeats the first round's verdict for each guard.
 *    After a conflict the first round holds the locks, so that no writer can change a verdict.
 */
#include "base/mem.h"
#include "base/sometimes.h"
#include "kv/server/txn/remote.h"

bool
kv_txn_is_exec_guard(const struct kv_arg *argv, uint32_t argc)
{
    return argv[0].count == 1 && argv[0].data[0] == KV_INTERNAL_GUARD && argc >= 2 &&
           argv[1].count == 1 && argv[1].data[0] == KV_GUARD_STOP;
}

void
kv_attempt_add_guard(struct kv_attempt *attempt, const struct kv_arg *argv, uint32_t argc)
{
    struct kv_txn_request *request = attempt->request;
    if (request->guard.mode) /* the commands are read again for each run */
        return;
    request->guard.mode = argv[1].data[0];
    attempt->has_guard = true;
    for (uint32_t i = 2; i + 1 < argc; i += 2) {
        struct kv_sub_batch *sub = kv_attempt_sub_of(attempt, argv[i]);
        txn_want(sub->txn, txn_key_hash(argv[i].data, argv[i].count), false);
        kv_attempt_add(attempt, &sub->guard, 0, KV_INTERNAL_GUARD, KV_GUARD_LOOK, &argv[i], 2);
        size_t index = kv_batch_count(&sub->guard) - 1;
        mem_grow(&sub->watchers, &sub->watcher_capacity, index, sizeof(struct kv_txn_request *));
        sub->watchers[index] = request;
    }
}

int
kv_attempt_take_verdicts(struct kv_sub_batch *sub)
{
    for (uint32_t i = 0, count = kv_batch_count(&sub->guard); i < count; i++) {
        struct bytes answer = kv_attempt_next_reply(sub);
        if (kv_txn_lacks_room(answer))
            return KV_TXN_NO_ROOM;
        if (answer.count < 2 || answer.data[0] != ':')
            return -SKEIN_EFORMAT;
        sub->watchers[i]->guard.is_broken |= answer.data[1] != '1';
    }
    return 0;
}

/* ---- a request that runs alone ---- */

void
kv_attempt_add_guard_reply(struct kv_attempt *attempt)
{
    struct wire_writer out = {0}, *reply = &attempt->request->reply;
    skein_assert(attempt->request_count == 1);
    kv_reply_integer(&out, !attempt->request->guard.is_broken);
    if (kv_attempt_is_stopped(attempt))
        reply->count = 0;
    /* Prepend in place, because the reply may be large and nothing may fail after the commit. */
    (void)wire_put_space(reply, out.count);
    memmove(reply->data + out.count, reply->data, reply->count - out.count);
    memcpy(reply->data, out.data, out.count);
    wire_writer_deinit(&out);
}

/* ---- a group ---- */

void
kv_attempt_ask_first_verdicts(struct kv_attempt *attempt)
{
    /* A guard waits for exclusive locks, so it cannot be part of a peek. */
    skein_assert(!kv_attempt_peeks(attempt));
    for (uint32_t i = 0; i < attempt->used_count; i++) {
        struct kv_sub_batch *sub = attempt->used[i];
        struct wire_writer fetches = sub->query;
        if (sub->guard.count == 0)
            continue;
        sub->query = (struct wire_writer){0};
        kv_batch_append(kv_attempt_begin(attempt, &sub->query), txn_view(&sub->guard));
        if (fetches.count > 0)
            kv_batch_append(&sub->query, txn_view(&fetches));
        wire_writer_deinit(&fetches);
    }
}

int
kv_attempt_take_first_verdicts(struct kv_attempt *attempt)
{
    int rc = 0;
    for (uint32_t i = 0; i < attempt->used_count && rc == 0; i++)
        rc = kv_attempt_take_verdicts(attempt->used[i]);
    for (uint32_t i = 0; i < attempt->request_count; i++) {
        struct kv_txn_guard *guard = &attempt->requests[i]->guard;
        *guard = (struct kv_txn_guard){guard->mode, .was_broken = guard->is_broken};
    }
    return rc;
}

bool
kv_remote_passes_guard(struct kv_remote *remote, const struct kv_arg *argv, uint32_t argc)
{
    skein_assert(kv_txn_is_exec_guard(argv, argc) && remote->changed);
    if (remote->attempt->request->guard.was_broken) { /* invariant 1 */
        sometimes("txn.group_finds_watch_broken");
        return false;
    }
    for (uint32_t i = 2; i + 1 < argc; i += 2) {
        /* A byte after the digest names the key's database. A group swaps no databases. */
        struct kv_arg seen = argv[i + 1];
        uint8_t db = seen.count > KV_DIGEST_BYTES ? seen.data[KV_DIGEST_BYTES] % KV_DB_COUNT : 0;
        if (kv_remote_has_changed(remote, kv_remote_name_key(remote, db, argv[i]))) {
            sometimes("txn.group_breaks_watch");
            return false;
        }
    }
    return true;
}

int
kv_attempt_compare_verdicts(const struct kv_attempt *attempt)
{
    for (uint32_t i = 0; i < attempt->request_count; i++)
        if (attempt->requests[i]->guard.is_broken != attempt->requests[i]->guard.was_broken)
            return -SKEIN_EAGAIN; /* invariant 2 */
    return 0;
}
