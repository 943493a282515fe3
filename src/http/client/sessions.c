/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The HTTP/2 connections of an origin. A connection gets requests only once the server has greeted
 * us with its SETTINGS. So no request is lost to an address that accepts connections without
 * serving them, such as a frozen process or a TCP proxy without a back end.
 */
#include <errno.h>

#include "base/amount.h"
#include "base/list.h"
#include "base/mem.h"
#include "core/fiber/fiber.h"
#include "http/client/client.h"
#include "http/h2/h2.h"
#include "net/pool/pool_internal.h"
#include "skein/timer.h"

/* The most addresses that one request dials. */
#define DIAL_COUNT_MAX 32
/* With more targets than that, requests look only this often for targets that lack a session,
 * because a census takes quadratic time. */
#define CENSUS_NS (SECOND_NS / 100)
/* Less than the penalty of an unanswered probe, and more than any number of streams. */
#define FAILING_PENALTY (INT32_MAX / 2)
/* The longest wait for a target that speaks HTTP/1.1 while a session is at hand. */
#define H1_WAIT_NS SECOND_NS
#define PING_NS (60 * SECOND_NS)
/* After this much silence, the end of a connection may be waiting to be read. */
#define FRESH_NS (SECOND_NS / 1000)

struct shared {
    struct skein_list link;
    struct http_origin *origin;
    struct h2_session *session;
    struct skein_stream *stream;
    struct skein_target_id target;
    struct pool_shared pooled;
    bool is_retired;    /* its target has been removed */
    uint64_t leased_at; /* the origin's `lease_count` after this session's last lease */
};

void
http_sessions_init(struct http_sessions *sessions)
{
    *sessions = (struct http_sessions){0};
    list_init(&sessions->list);
    skein_scope_init(&sessions->fibers);
    skein_waitq_init(&sessions->changed);
}

void
http_sessions_close(struct http_sessions *sessions)
{
    skein_scope_cancel(&sessions->fibers);
    skein_scope_join(&sessions->fibers);
    mem_free(sessions->spread_avoid);
    sessions->spread_avoid = NULL;
}

/* ---- one connection ---- */

static void
note_ungreeted(struct shared *shared, int rc)
{
    struct http_origin *origin = shared->origin;
    origin->sessions.ungreeted_count++;
    for (uint32_t i = 0; i < origin->target_count; i++)
        if (origin->targets[i].id.value == shared->target.value)
            origin->targets[i].ungreeted_at = origin->sessions.ungreeted_count;
    if (rc == -SKEIN_EIDENTITY)
        http_origin_fail(origin, rc, "TLS: %s", http_stream_error_text(shared->stream, rc));
    else if (rc == -ETIMEDOUT)
        http_origin_fail(origin, -SKEIN_ETIMEDOUT, "the server accepts but does not answer");
    else
        http_origin_fail(origin, rc == -SKEIN_EPROTO ? rc : -ECONNRESET,
                         "the connection ended without an HTTP/2 greeting; check that the server "
                         "speaks HTTP/2, and whether it needs TLS");
    origin->sessions.ungreeted_rc = origin->failure.rc;
}

static void
shared_main(void *arg)
{
    struct shared *shared = arg;
    int rc = h2_client_run(shared->session);
    if (rc < 0 && !shared->is_retired)
        note_ungreeted(shared, rc);
    list_remove(&shared->pooled.link);
    list_remove(&shared->link);
    skein_wake_all(&shared->origin->sessions.changed);
    h2_client_release(shared->session);
    mem_free(shared);
}

static bool
speaks_h2(const struct http_origin *origin, struct skein_stream *stream)
{
    const char *protocol = skein_stream_protocol(stream);
    return origin->client->options.protocol == SKEIN_HTTP_2 ||
           (protocol && strcmp(protocol, "h2") == 0);
}

/* Returns whether @conn speaks HTTP/1.1, and remembers that of its target. */
static bool
note_protocol(struct http_origin *origin, const struct skein_pool_conn *conn)
{
    bool speaks_h1 = !speaks_h2(origin, conn->stream);
    for (uint32_t i = 0; i < origin->target_count; i++) {
        struct http_target *target = &origin->targets[i];
        if (target->id.value != conn->target.value)
            continue;
        origin->h1_count = origin->h1_count - target->speaks_h1 + speaks_h1;
        target->speaks_h1 = speaks_h1;
    }
    return speaks_h1;
}

static void
retire(struct pool_shared *pooled)
{
    struct shared *shared = LIST_ENTRY(&pooled->link, struct shared, pooled.link);
    shared->is_retired = true;
    h2_client_retire(shared->session);
}

/* Takes over @shared and @stream, also after a failure. */
static int
start_session(struct http_origin *origin, struct shared *shared, struct skein_target_id target,
              struct skein_stream *stream)
{
    const struct skein_http_client_options *options = &origin->client->options;
    struct http_sessions *sessions = &origin->sessions;
    struct h2_limits limits = {
        .head_bytes_max = options->head_bytes_max,
        .idle_ns = options->pool.idle_ns_max,
        .answer_ns = options->pool.connect_ns_max,
        .write_ns = options->pool.idle_ns_max,
        .ping_ns = options->ping_ns ? options->ping_ns : PING_NS,
        .ping_timeout_ns = options->ping_timeout_ns ? options->ping_timeout_ns : H2_PING_TIMEOUT_NS,
        .aged_ns = http_age_deadline(options->pool.lifetime_ns_max)};
    shared->origin = origin;
    shared->target = target;
    shared->pooled.retire = retire;
    shared->stream = stream;
    shared->session =
        h2_client_open(shared->stream, &origin->client->budget, &limits, &sessions->changed);
    int rc = skein_spawn_in(fiber_home_group(origin->client->group), &sessions->fibers,
                            "http2-reader", shared_main, shared, SKEIN_STACK_SMALL);
    if (rc < 0) {
        list_remove(&shared->pooled.link);
        h2_client_release(shared->session);
        mem_free(shared);
        return rc;
    }
    list_push_front(&sessions->list, &shared->link);
    return 0;
}

/* Starts a session on the connection, unless its target was removed during the handshake. */
static int
share(struct http_origin *origin, struct skein_pool_conn *conn)
{
    struct shared *shared = mem_zalloc(sizeof(*shared));
    struct skein_target_id target = conn->target;
    struct skein_stream *stream =
        origin->pool ? pool_share(origin->pool, conn, &shared->pooled) : conn->stream;
    if (stream)
        return start_session(origin, shared, target, stream);
    mem_free(shared);
    return 0;
}

/* ---- choosing ---- */

/* The session with the fewest streams; equals take turns. A server that fails at once always has
 * the fewest streams, so it comes last until it would have its turn in a round robin. */
static struct shared *
pick(struct http_origin *origin)
{
    struct http_sessions *sessions = &origin->sessions;
    struct shared *best = NULL;
    uint32_t best_load = UINT32_MAX;
    list_for_each (link, &sessions->list) {
        struct shared *shared = LIST_ENTRY(link, struct shared, link);
        uint32_t load = h2_client_load(shared->session);
        bool is_early = sessions->lease_count - shared->leased_at + 1 < origin->target_count;
        if (load < best_load && is_early && h2_client_is_failing(shared->session))
            load += FAILING_PENALTY;
        if (load < best_load) {
            best = shared;
            best_load = load;
        }
    }
    return best;
}

/* The sessions that take requests or are about to, and the targets that are not worth dialing. */
struct census {
    uint32_t live_count, greeting_count;
    struct skein_ask ask;
    struct skein_target_id *avoid;
    uint32_t avoid_count_max;
};

static void
avoid(struct census *census, struct skein_target_id target)
{
    for (uint32_t i = 0; i < census->ask.avoid_count; i++)
        if (census->avoid[i].value == target.value)
            return;
    if (census->ask.avoid_count < census->avoid_count_max)
        census->avoid[census->ask.avoid_count++] = target;
}

/* Avoids the targets that have yet to greet us or have failed to since @ungreeted_count, and with
 * @new_targets also those that have a session or need none. */
static void
take_census(struct http_origin *origin, uint64_t ungreeted_count, bool new_targets,
            struct census *census)
{
    census->live_count = census->greeting_count = 0;
    census->ask = (struct skein_ask){.avoid = census->avoid};
    list_for_each (link, &origin->sessions.list) {
        struct shared *shared = LIST_ENTRY(link, struct shared, link);
        if (shared->is_retired)
            continue;
        enum h2_client_state state = h2_client_state(shared->session);
        census->live_count += state != H2_CLIENT_ENDING;
        census->greeting_count += state == H2_CLIENT_GREETING;
        if (state == H2_CLIENT_GREETING || (state == H2_CLIENT_OPEN && new_targets))
            avoid(census, shared->target);
    }
    for (uint32_t i = 0; i < origin->target_count; i++)
        if (origin->targets[i].ungreeted_at > ungreeted_count ||
            (new_targets && origin->targets[i].speaks_h1))
            avoid(census, origin->targets[i].id);
}

bool
http_sessions_take_spare(void *arg, struct pool_target *target, struct skein_stream *stream)
{
    struct http_origin *origin = arg;
    const struct skein_pool_conn conn = {.target = target->id, .stream = stream};
    struct census census = {0};
    if (origin->sessions.fibers.cancelled || note_protocol(origin, &conn))
        return false;
    take_census(origin, origin->sessions.ungreeted_count, false, &census);
    if (census.live_count >= origin->client->options.pool.conn_count_max)
        return false;
    struct shared *shared = mem_zalloc(sizeof(*shared));
    list_push_back(&target->shared, &shared->pooled.link);
    (void)start_session(origin, shared, target->id, stream); /* after a failure, a request dials */
    return true;
}

/* Takes a census, and returns whether a target lacks a session and may get one. Only one fiber at a
 * time does this, so all use the same list. */
static bool
may_spread(struct http_origin *origin, uint64_t ungreeted_count, struct census *census)
{
    struct http_sessions *sessions = &origin->sessions;
    uint32_t count_max = origin->client->options.pool.target_count_max;
    if (!sessions->spread_avoid)
        sessions->spread_avoid = mem_alloc(count_max * sizeof(sessions->spread_avoid[0]));
    *census = (struct census){.avoid = sessions->spread_avoid, .avoid_count_max = count_max};
    take_census(origin, ungreeted_count, true, census);
    return census->ask.avoid_count < origin->target_count &&
           census->live_count < origin->client->options.pool.conn_count_max;
}

/* Connects to the targets that have no session, without delaying any request. */
static void
spread_main(void *arg)
{
    struct http_origin *origin = arg;
    uint64_t ungreeted_count = origin->sessions.ungreeted_count;
    for (uint32_t i = 0; i < origin->target_count; i++) {
        struct census census;
        struct http_lease lease;
        if (!may_spread(origin, ungreeted_count, &census) ||
            http_origin_dial(origin, &census.ask, true, &lease, SKEIN_NEVER) < 0)
            break;
        if (note_protocol(origin, &lease.conn)) {
            origin->speaks_h1 |= list_is_empty(&origin->sessions.list);
            http_origin_release(origin, &lease.conn, SKEIN_OUTCOME_OK);
        } else if (share(origin, &lease.conn) < 0) {
            break;
        }
    }
    origin->sessions.spreading = false;
    origin->sessions.spread_after_ns = skein_deadline_in(SECOND_NS);
}

static void
spread(struct http_origin *origin)
{
    struct http_sessions *sessions = &origin->sessions;
    struct census census;
    if (sessions->spreading || skein_coarse_now_ns() < sessions->spread_after_ns)
        return;
    if (origin->target_count > DIAL_COUNT_MAX)
        sessions->spread_after_ns = skein_coarse_now_ns() + CENSUS_NS;
    sessions->spreading = may_spread(origin, sessions->ungreeted_count, &census) &&
                          skein_spawn(&sessions->fibers, "http2-connect", spread_main, origin,
                                      SKEIN_STACK_SMALL) == 0;
}

/* ---- leasing ---- */

/* One request's search for a connection. */
struct search {
    struct http_origin *origin;
    uint64_t ungreeted_count; /* when it began */
    uint64_t deadline_ns;
    uint64_t stagger_until_ns;
    uint32_t dial_count, round_count;
    int failure; /* there is nothing left to dial */
    bool verify, polled;
};

/* Returns 1 with an HTTP/1.1 connection in @lease, and else 0. */
static int
dial(struct search *search, const struct skein_ask *ask, struct http_lease *lease)
{
    struct http_origin *origin = search->origin;
    struct http_sessions *sessions = &origin->sessions;
    bool alone = !origin->speaks_h1,
         ungreeted = sessions->ungreeted_count > search->ungreeted_count;
    int rc = -SKEIN_EBUSY;
    if (search->dial_count++ == DIAL_COUNT_MAX) {
        rc = http_origin_fail(origin, -ECONNRESET, "the server ends every connection at once");
    } else if (origin->pool || !ungreeted) {
        sessions->dialing |= alone;
        rc = http_origin_dial(origin, ask, search->verify, lease, search->deadline_ns);
        sessions->dialing &= !alone;
        skein_wake_all(&sessions->changed);
    }
    if (rc == 0) {
        origin->speaks_h1 = note_protocol(origin, &lease->conn);
        if (origin->speaks_h1)
            return 1;
        rc = share(origin, &lease->conn);
    }
    search->failure = rc;
    search->stagger_until_ns = skein_deadline_in(NET_STAGGER_NS);
    return 0;
}

static int
wait_for_change(struct search *search, uint64_t until_ns)
{
    struct http_sessions *sessions = &search->origin->sessions;
    sessions->waiting_count++;
    int rc = skein_wait(&sessions->changed, http_min(until_ns, search->deadline_ns));
    sessions->waiting_count--;
    bool expired = skein_now_ns() >= skein_deadline_nearest(search->deadline_ns);
    return rc == -SKEIN_ETIMEDOUT && !expired ? 0 : rc;
}

/* Every target has failed. The pool has repeated what it saw fail, but not a missing greeting. */
static int
begin_round(struct search *search)
{
    struct http_origin *origin = search->origin;
    struct http_sessions *sessions = &origin->sessions;
    uint64_t delay_ns;
    if (search->failure != -SKEIN_EBUSY || sessions->ungreeted_count == search->ungreeted_count)
        return search->failure;
    int rc = sessions->ungreeted_rc;
    if (rc == -SKEIN_EIDENTITY || rc == -SKEIN_EPROTO ||
        skein_retry_take(&origin->retry, search->round_count++, skein_random(), &delay_ns) < 0 ||
        skein_deadline_in(delay_ns) >= search->deadline_ns)
        return rc;
    search->ungreeted_count = sessions->ungreeted_count;
    search->failure = 0;
    return skein_sleep(skein_deadline_in(delay_ns));
}

/* Dials or waits once. Returns as dial, or an error. */
static int
step(struct search *search, struct http_lease *lease)
{
    struct http_origin *origin = search->origin;
    struct http_sessions *sessions = &origin->sessions;
    const struct skein_pool_options *pool = &origin->client->options.pool;
    struct skein_target_id avoided[DIAL_COUNT_MAX];
    struct census census = {.avoid = avoided, .avoid_count_max = DIAL_COUNT_MAX};
    take_census(origin, search->ungreeted_count, false, &census);
    if (search->failure < 0 && census.greeting_count == 0)
        return begin_round(search);
    bool full = census.live_count >= pool->conn_count_max;
    if (full && census.greeting_count == 0 && sessions->waiting_count >= pool->waiter_count_max)
        return -SKEIN_EAGAIN;
    if (search->failure < 0 || sessions->dialing || full)
        return wait_for_change(search, SKEIN_NEVER);
    if (census.greeting_count == 0)
        return dial(search, &census.ask, lease);
    if (census.ask.avoid_count >= origin->target_count)
        return wait_for_change(search, SKEIN_NEVER);
    if (search->stagger_until_ns == 0)
        search->stagger_until_ns = skein_deadline_in(NET_STAGGER_NS);
    if (skein_now_ns() < search->stagger_until_ns)
        return wait_for_change(search, search->stagger_until_ns);
    return dial(search, &census.ask, lease);
}

/* Where only some targets offer HTTP/2, the others get their share of the requests. */
static bool
is_turn_of_h1(struct http_origin *origin)
{
    if (origin->h1_count == 0 || !pick(origin))
        return false;
    uint64_t count = origin->h1_count;
    list_for_each (link, &origin->sessions.list)
        count += h2_client_state(LIST_ENTRY(link, struct shared, link)->session) == H2_CLIENT_OPEN;
    return origin->sessions.turn_count++ % http_min(count, origin->target_count) < origin->h1_count;
}

/* Returns whether @lease has got a connection to one of the targets that speak HTTP/1.1. A session
 * could serve the request too, so this does not wait long. After a failure those targets get no
 * further turn until `spread` has reached them again. */
static bool
lease_h1(struct http_origin *origin, bool verify, struct http_lease *lease, uint64_t deadline_ns)
{
    struct skein_target_id *avoid = mem_alloc(origin->target_count * sizeof(avoid[0]));
    struct skein_ask ask = {.avoid = avoid};
    for (uint32_t i = 0; i < origin->target_count; i++)
        if (!origin->targets[i].speaks_h1)
            avoid[ask.avoid_count++] = origin->targets[i].id;
    uint64_t left_ns = amount_less(skein_deadline_nearest(deadline_ns), skein_now_ns());
    int rc = http_origin_dial(origin, &ask, verify, lease,
                              skein_deadline_in(http_min(H1_WAIT_NS, left_ns / 2)));
    mem_free(avoid);
    if (rc == 0 && note_protocol(origin, &lease->conn))
        return true;
    if (rc == 0) {
        (void)share(origin, &lease->conn); /* if this fails, another session serves */
    } else if (rc != -SKEIN_ECANCELED) {
        for (uint32_t i = 0; i < origin->target_count; i++)
            origin->targets[i].speaks_h1 = false;
        origin->h1_count = 0;
    }
    return false;
}

int
http_sessions_lease(struct http_origin *origin, bool verify, struct http_lease *out_lease,
                    uint64_t deadline_ns)
{
    struct http_sessions *sessions = &origin->sessions;
    struct search search = {.origin = origin,
                            .ungreeted_count = sessions->ungreeted_count,
                            .deadline_ns = deadline_ns,
                            .verify = verify};
    if (is_turn_of_h1(origin) && lease_h1(origin, verify, out_lease, deadline_ns))
        return 0;
    for (;;) {
        struct shared *shared = pick(origin);
        int rc = 0;
        if (!shared) {
            rc = step(&search, out_lease);
        } else if (!search.polled &&
                   skein_now_ns() >= h2_client_heard_ns(shared->session) + FRESH_NS) {
            /* The shard may have been busy. One turn lets the session read what has come. */
            search.polled = true;
            rc = skein_sleep(0);
        } else {
            list_remove(&shared->link);
            list_push_back(&sessions->list, &shared->link);
            shared->leased_at = ++sessions->lease_count;
            *out_lease = (struct http_lease){.session = shared->session};
            if (origin->target_count > 1)
                spread(origin);
            return 0;
        }
        if (rc < 0)
            skein_wake_one(&sessions->changed); /* in case this fiber was woken for a free stream */
        if (rc != 0)
            return rc < 0 ? rc : 0;
    }
}
