/* SPDX-License-Identifier: Apache-2.0 */
#include "etcd/sim/record.h"

#include <inttypes.h>
#include <string.h>

/* The machines' clocks may differ a little in speed. */
#define LEASE_NS_MIN (RECORD_LEASE_TTL_S * UINT64_C(990000000))

#define for_each_request(name, record)                    \
    for (const struct request *name = (record)->requests; \
         name < (record)->requests + (record)->request_count; name++)

struct check {
    const struct record *record;
    struct model_text *why;
    bool is_explained[RECORD_REVISION_MAX + 1];
    bool is_used[RECORD_REQUEST_COUNT_MAX]; /* a request of unknown outcome has put its value */
};

/* Keeps the first complaint. */
#define COMPLAIN(check, ...) ((check)->why->count ? (void)0 : model_say((check)->why, __VA_ARGS__))

static bool
may_have_applied(const struct request *request)
{
    return request->outcome == OUTCOME_DONE || request->outcome == OUTCOME_UNKNOWN;
}

/* ---- keys ---- */

static void
check_answer(struct check *check, const struct request *request)
{
    const struct record *record = check->record;
    int64_t revision = request->revision, base = revision - request->has_written;
    struct model_revision next;
    struct model_text answer;
    model_execute(record->revisions, base, &request->txn, &next, &answer);
    if (strcmp(answer.text, request->answer.text) != 0)
        COMPLAIN(check, "a wrong answer at revision %" PRId64 ":%s instead of%s", revision,
                 request->answer.text, answer.text);
    if (!request->has_written)
        return;
    if (check->is_explained[revision] || !model_same_events(&next, &record->revisions[revision]))
        COMPLAIN(check, "revision %" PRId64 " is not the write that was acknowledged with it",
                 revision);
    check->is_explained[revision] = true;
}

/* ---- compaction ---- */

bool
record_may_compact(const struct record *record, int64_t revision)
{
    for_each_request (request, record) {
        if (request->kind == REQUEST_COMPACT && request->target == revision &&
            may_have_applied(request))
            return true;
    }
    return false;
}

static void
check_compaction(struct check *check, const struct request *request)
{
    /* A read at the compacted revision works, but a second compaction there does not. */
    int64_t least = request->target + (request->kind == REQUEST_KV);
    bool may_fail = false, must_fail = false;
    for_each_request (other, check->record) {
        if (other == request || other->kind != REQUEST_COMPACT || other->target < least)
            continue;
        may_fail |= may_have_applied(other) && other->begin_ns <= request->end_ns;
        must_fail |= other->outcome == OUTCOME_DONE && other->end_ns < request->begin_ns;
    }
    if (request->outcome == OUTCOME_COMPACTED && (!may_fail || request->target == 0))
        COMPLAIN(check, "revision %" PRId64 " is refused, but was not compacted", request->target);
    if (request->outcome == OUTCOME_DONE && must_fail)
        COMPLAIN(check, "revision %" PRId64 " is accepted, but was compacted", request->target);
}

/* ---- leases ---- */

/* The lease had ended by @ended_ns, and by @revision unless that is 0. */
static void
check_lease_end(struct check *check, int64_t lease, uint64_t ended_ns, int64_t revision)
{
    const struct record *record = check->record;
    bool is_early = false, may_be_revoked = false;
    for_each_request (request, record) {
        if (request->lease != lease || request->kind == REQUEST_KV)
            continue;
        may_be_revoked |= request->kind == REQUEST_REVOKE && may_have_applied(request) &&
                          request->begin_ns <= ended_ns;
        if (request->outcome != OUTCOME_DONE)
            continue;
        if (request->begin_ns > ended_ns)
            COMPLAIN(check, "lease %" PRId64 " lives again after its end", lease);
        if (request->kind == REQUEST_GRANT || request->kind == REQUEST_RENEW)
            is_early |= ended_ns < request->begin_ns + LEASE_NS_MIN;
    }
    if (is_early && !may_be_revoked)
        COMPLAIN(check, "lease %" PRId64 " ended before its time", lease);
    for (; revision > 0 && revision <= record->last_revision; revision++)
        for (size_t key = 0; key < MODEL_KEY_COUNT; key++)
            if (record->revisions[revision].pairs[key].lease == lease)
                COMPLAIN(check, "k%zu outlives lease %" PRId64 " at revision %" PRId64, key, lease,
                         revision);
}

static void
check_lease_keys(struct check *check, const struct request *request)
{
    struct model_text keys = {0};
    for (size_t key = 0; key < MODEL_KEY_COUNT; key++)
        if (check->record->revisions[request->revision].pairs[key].lease == request->lease)
            model_say(&keys, " k%zu", key);
    if (strcmp(keys.text, request->answer.text) != 0)
        COMPLAIN(check, "lease %" PRId64 " lists [%s ] instead of [%s ]", request->lease,
                 request->answer.text, keys.text);
}

/* ---- the whole record ---- */

static void
check_request(struct check *check, const struct request *request)
{
    bool is_done = request->outcome == OUTCOME_DONE;
    int64_t floor = request->floor;
    if (request->is_serializable)
        floor = request->own_floor > 1 ? request->own_floor : 1;
    if (request->revision > check->record->last_revision) {
        COMPLAIN(check, "revision %" PRId64 " was answered, and is lost", request->revision);
        return;
    }
    if (is_done && request->revision - request->has_written < floor) {
        COMPLAIN(check, "a stale answer: revision %" PRId64 " after %" PRId64 " was seen",
                 request->revision, floor);
        return;
    }
    if (is_done && request->kind == REQUEST_KV)
        check_answer(check, request);
    if (request->target || request->outcome == OUTCOME_COMPACTED)
        check_compaction(check, request);
    if (is_done && request->kind == REQUEST_TIME_TO_LIVE)
        check_lease_keys(check, request);
    if (request->outcome == OUTCOME_NO_LEASE && request->lease == 0)
        COMPLAIN(check, "a request without a lease is refused for its lease");
    if (request->outcome == OUTCOME_NO_LEASE || (is_done && request->kind == REQUEST_REVOKE))
        check_lease_end(check, request->lease, request->end_ns, request->revision);
}

/* For a revision that no answer names. Deletions look alike, so one request may explain several. */
static void
explain(struct check *check, int64_t revision)
{
    const struct record *record = check->record;
    const struct model_revision *actual = &record->revisions[revision];
    struct model_revision next;
    struct model_text answer;
    for_each_request (request, record) {
        bool *is_used = &check->is_used[request - record->requests];
        if (request->kind != REQUEST_KV || request->outcome != OUTCOME_UNKNOWN ||
            request->floor >= revision || *is_used)
            continue;
        model_execute(record->revisions, revision - 1, &request->txn, &next, &answer);
        if (!model_same_events(&next, actual))
            continue;
        for (size_t i = 0; i < next.event_count; i++)
            *is_used |= next.events[i].version > 0;
        return;
    }
    int64_t lease = record->revisions[revision - 1].pairs[actual->events[0].key].lease;
    model_end_lease(record->revisions, revision - 1, lease, &next);
    if (lease != 0 && model_same_events(&next, actual))
        check_lease_end(check, lease, record->seen_ns[revision], revision);
    else
        COMPLAIN(check, "no request and no lease explains revision %" PRId64, revision);
}

static bool
passes(const struct watch_filter *filter, const struct model_pair *event)
{
    bool is_omitted = event->version ? filter->omits_puts : filter->omits_deletes;
    return !is_omitted && event->key >= filter->first && event->key <= filter->last;
}

static bool
has_right_previous(const struct record *record, const struct delivery *delivery, size_t index)
{
    const struct model_pair *event = &delivery->events[index], *given = &delivery->previous[index];
    const struct model_pair *right = &record->revisions[event->mod - 1].pairs[event->key];
    if (!delivery->filter.wants_previous)
        return given->version == 0;
    return memcmp(given, right, sizeof(*right)) == 0 ||
           (given->version == 0 && record_may_compact(record, event->mod));
}

static void
check_delivery(struct check *check, const struct delivery *delivery)
{
    const struct record *record = check->record;
    size_t count = 0;
    for (int64_t at = delivery->from; at <= delivery->through && at <= record->last_revision;
         at++) {
        for (size_t i = 0; i < record->revisions[at].event_count; i++) {
            const struct model_pair *event = &record->revisions[at].events[i];
            if (!passes(&delivery->filter, event))
                continue;
            if (count == delivery->event_count ||
                memcmp(event, &delivery->events[count], sizeof(*event)) != 0) {
                COMPLAIN(check, "a watch missed k%" PRId64 " at revision %" PRId64, event->key, at);
                return;
            }
            if (!has_right_previous(record, delivery, count++))
                COMPLAIN(check, "a watch got a wrong prev_kv at revision %" PRId64, at);
        }
    }
    if (count < delivery->event_count || delivery->through > record->last_revision)
        COMPLAIN(check, "a watch got too much at revision %" PRId64, delivery->through);
}

bool
record_check(const struct record *record, struct model_text *out_why)
{
    struct check check = {.record = record, .why = out_why};
    *out_why = (struct model_text){0};
    for_each_request (request, record) {
        check_request(&check, request);
    }
    for (int64_t revision = 2; revision <= record->last_revision; revision++)
        if (!check.is_explained[revision])
            explain(&check, revision);
    for (size_t i = 0; i < record->delivery_count; i++)
        check_delivery(&check, &record->deliveries[i]);
    return out_why->count == 0;
}
