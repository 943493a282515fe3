/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The request is u8 1, and the answer has a record for each replica:
 *
 *   u32 partition | u8 flags | u16 its leader | u16 a bit for each database that follows |
 *   for each of those, u64 keys | u64 expiring keys
 *
 * Every record has the flag RECORD_NAMES_LEADER. The reader stops at a record without it.
 */
#include "kv/server/nodes/census.h"

#include <stdlib.h>
#include <string.h>

#include "base/units.h"
#include "cluster/partition/map/leaders.h"
#include "kv/machine/machine.h"
#include "kv/server/nodes/fanout.h"
#include "kv/server/server.h"
#include "kv/server/timeouts.h"
#include "replica/inspect.h"
#include "replica/replica.h"
#include "skein/shard.h"

#define AGE_NS_MAX SECOND_NS
#define REQUEST bytes_borrow("\1", 1)

enum { RECORD_LEADS = 1, RECORD_NAMES_LEADER = 2 };
_Static_assert(KV_DB_COUNT == 16, "a record has a bit for each database in a u16");

struct record {
    uint32_t id, leader;
    uint8_t flags;
    uint64_t keys[KV_DB_COUNT], expiring[KV_DB_COUNT];
};

/* What the replicas of one partition have answered. */
struct tally {
    struct record best; /* the leader's record, or any replica's if the leader has not answered */
    uint32_t answer_count;
    /* The leader that each of the first answers named. */
    uint16_t named_leaders[PARTITION_HOLDERS_MAX];
    /* Set if the replicas disagreed, so that the partition itself was asked. asked_leader is the
     * leader that it named, or 0. */
    bool was_asked;
    uint32_t asked_leader;
    bool was_leaderless; /* the partition had no leader in the previous census */
};

struct kv_census {
    struct kv_server *server;
    uint32_t refs, epoch;
    uint64_t begun_ns;
    bool has_ended;
    struct skein_waitq ended;
    uint32_t count, unheard_count;
    struct tally tallies[]; /* sorted by partition id */
};

/* ---- answering ---- */

static void
put_record(void *arg, uint32_t id, struct replica *replica)
{
    struct wire_writer *out = arg;
    struct kv_machine_stats stats;
    uint8_t flags = replica_leads(replica) ? RECORD_LEADS : 0;
    uint16_t listed = 0;
    kv_machine_stats(replica_machine(replica), &stats);
    for (size_t db = 0; db < KV_DB_COUNT; db++)
        if (stats.dbs[db].key_count > 0)
            listed |= (uint16_t)(1u << db);
    wire_put_u32(out, id);
    wire_put_u8(out, flags | RECORD_NAMES_LEADER);
    wire_put_u16(out, (uint16_t)replica_leader(replica));
    wire_put_u16(out, listed);
    for (size_t db = 0; db < KV_DB_COUNT; db++) {
        if (listed >> db & 1) {
            wire_put_u64(out, stats.dbs[db].key_count);
            wire_put_u64(out, stats.dbs[db].expiring_key_count);
        }
    }
}

void
kv_census_serve(struct kv_server *server, struct bytes request, struct wire_writer *out)
{
    if (request.count == 0) /* the sender is too old to read the answer */
        return;
    for (uint32_t id = 0; id < server->group_count; id++)
        put_record(out, id, kv_server_group(server, id));
    if (server->layout->epoch)
        server->options.visit_part_replicas(server->options.owner, put_record, out);
}

/* ---- asking ---- */

static int
compare_ids(const void *left, const void *right)
{
    _Static_assert(offsetof(struct tally, best.id) == 0, "a tally is compared like an id");
    uint32_t a = *(const uint32_t *)left, b = *(const uint32_t *)right;
    return (a > b) - (a < b);
}

/* Returns NULL if the partition owned no keys when the census began. */
static struct tally *
tally_of(struct kv_census *census, uint32_t id)
{
    return bsearch(&id, census->tallies, census->count, sizeof(struct tally), compare_ids);
}

static bool
get_record(struct wire_reader *in, struct record *out)
{
    *out = (struct record){.id = wire_get_u32(in)};
    out->flags = wire_get_u8(in);
    out->leader = wire_get_u16(in);
    uint16_t listed = wire_get_u16(in);
    for (size_t db = 0; db < KV_DB_COUNT; db++) {
        if (listed >> db & 1) {
            out->keys[db] = wire_get_u64(in);
            out->expiring[db] = wire_get_u64(in);
        }
    }
    return !in->failed && (out->flags & RECORD_NAMES_LEADER);
}

static void
take_answer(void *arg, struct bytes answer)
{
    struct kv_census *census = arg;
    struct wire_reader in = wire_reader_of(answer.data, answer.count);
    struct record record;
    while (wire_left(&in) > 0 && get_record(&in, &record)) {
        struct tally *tally = tally_of(census, record.id);
        if (!tally)
            continue;
        census->unheard_count -= tally->answer_count == 0;
        /* A follower's counts may lag, so they are used only until the leader's arrive. */
        if (!(tally->best.flags & RECORD_LEADS))
            tally->best = record;
        if (tally->answer_count < BASE_COUNT_OF(tally->named_leaders))
            tally->named_leaders[tally->answer_count++] = (uint16_t)record.leader;
    }
}

static struct kv_census *
open_census(struct kv_server *server)
{
    const struct kv_layout *layout = server->layout;
    struct kv_census *census = mem_zalloc(sizeof *census + layout->count * sizeof(struct tally));
    census->server = server;
    census->refs = 1;
    census->epoch = layout->epoch;
    census->begun_ns = skein_now_ns();
    census->count = census->unheard_count = layout->count;
    skein_waitq_init(&census->ended);
    for (uint32_t i = 0; i < layout->count; i++)
        census->tallies[i].best.id = layout->parts[i].id;
    qsort(census->tallies, census->count, sizeof(struct tally), compare_ids);
    return census;
}

void
kv_census_unref(struct kv_census *census)
{
    if (census && --census->refs == 0)
        mem_free(census);
}

static void
take_own_answer(struct kv_census *census)
{
    struct wire_writer own = {0};
    kv_census_serve(census->server, REQUEST, &own);
    take_answer(census, bytes_borrow(own.data, own.count));
    wire_writer_deinit(&own);
}

static void
census_main(void *arg)
{
    struct kv_census *census = arg;
    take_own_answer(census);
    kv_fanout_ask(census->server, KV_FANOUT_CENSUS, REQUEST, take_answer, census);
    census->has_ended = true;
    skein_wake_all(&census->ended);
    kv_census_unref(census);
}

static void
await_end(struct kv_census *census, uint64_t age_ns)
{
    uint64_t until_ns = census->begun_ns + age_ns;
    if (!census->has_ended && skein_now_ns() < until_ns)
        (void)!skein_wait(&census->ended, until_ns);
}

static void
remember_leaderless(struct kv_census *census, struct kv_census *previous)
{
    for (struct tally *tally = census->tallies; tally < census->tallies + census->count; tally++) {
        const struct tally *old = tally_of(previous, tally->best.id);
        tally->was_leaderless = old && old->was_asked && old->asked_leader == 0;
    }
}

/* A census runs on its own fiber, so that the clients that wait for it can give up.
 * **Ownership**: release the result with kv_census_unref. */
static struct kv_census *
recent_census(struct kv_server *server)
{
    struct kv_census **latest = &server->census, *census = *latest;
    if (census && census->epoch == server->layout->epoch &&
        skein_now_ns() - census->begun_ns < AGE_NS_MAX) {
        census->refs++;
    } else {
        census = open_census(server);
        if (*latest)
            remember_leaderless(census, *latest);
        kv_census_unref(*latest);
        *latest = census;
        census->refs += 2; /* one reference for the caller and one for the fiber */
        if (server->stopping ||
            skein_spawn(&server->scope, "census", census_main, census, SKEIN_STACK_SMALL) < 0)
            census_main(census);
    }
    /* Wait only briefly for the answers. A census is taken up to once a second, and a hung node
     * makes each one last this whole timeout, until the node is known to be silent. */
    await_end(census, timeouts_ns(kv_server_timeouts(server), TIMEOUT_EXCHANGE));
    return census;
}

/* ---- keys ---- */

static bool
holds_all(const struct kv_server *server)
{
    for (uint32_t i = 0; i < server->layout->count; i++)
        if (!kv_server_holds(server, &server->layout->parts[i]))
            return false;
    return true;
}

void
kv_census_count_keys(struct kv_server *server, struct kv_machine_stats *stats)
{
    struct kv_census *census;
    if (!kv_fanout_is_on(server) || !server->layout->epoch)
        return;
    if (holds_all(server)) {
        census = open_census(server);
        take_own_answer(census);
    } else {
        census = recent_census(server);
        /* Wait longer for a partition without any answer: its replicas may just be far away. */
        if (census->unheard_count > 0)
            await_end(census, AGE_NS_MAX);
    }
    memset(stats->dbs, 0, sizeof(stats->dbs));
    for (uint32_t i = 0; i < census->count; i++) {
        for (size_t db = 0; db < KV_DB_COUNT; db++) {
            stats->dbs[db].key_count += census->tallies[i].best.keys[db];
            stats->dbs[db].expiring_key_count += census->tallies[i].best.expiring[db];
        }
    }
    kv_census_unref(census);
}

/* ---- leaders ---- */

struct inquiry {
    struct kv_server *server;
    struct kv_census *census; /* NULL while this node's replicas know all leaders */
    struct wire_writer asked; /* u32 ids of the partitions that the census has left in doubt */
};

/* A majority must name the leader, because an idle leader keeps leading after it has lost its
 * majority. */
static bool
is_agreed(const struct tally *tally, uint32_t majority)
{
    uint32_t count = 0;
    for (uint32_t i = 0; i < tally->answer_count; i++)
        count += tally->named_leaders[i] == tally->best.leader;
    return (tally->best.flags & RECORD_LEADS) && tally->best.leader != 0 && count >= majority;
}

static bool
decide_leader(void *arg, struct partition_summary *summary)
{
    struct inquiry *inquiry = arg;
    uint32_t voter_count = 0;
    if (!inquiry->census)
        inquiry->census = recent_census(inquiry->server);
    struct tally *tally = tally_of(inquiry->census, summary->id);
    if (!tally)
        return false;
    for (uint32_t i = 0; i < summary->holder_count; i++)
        voter_count += summary->holders[i].role == PARTITION_VOTER;
    uint32_t majority = voter_count / 2 + 1;
    /* Answers do not say whether a replica votes, so assume that every non-voter has answered. */
    uint32_t sure_count = majority + (summary->holder_count - voter_count);
    if (tally->was_asked) {
        summary->leader = tally->asked_leader;
    } else if (is_agreed(tally, sure_count) && tally->best.leader == summary->leader) {
        return true;
    } else if (inquiry->census->has_ended && tally->answer_count < majority &&
               partition_lacks_majority(inquiry->server->partitions, summary)) {
        summary->leader = 0;
    } else if (tally->was_leaderless && tally->answer_count > 0 && inquiry->census->has_ended &&
               tally->best.flags == RECORD_NAMES_LEADER && tally->best.leader == 0) {
        /* Do not ask again. A client waits for a change of leader, but not repeatedly for a
         * partition that stays down. */
        tally->was_asked = true;
        summary->leader = 0;
    } else {
        /* The reply also corrects this node's guess of the leader, by which it routes and
         * redirects. */
        wire_put_u32(&inquiry->asked, summary->id);
        return false;
    }
    return true;
}

void
kv_census_map_status(struct kv_server *server, struct partition_map_status *out)
{
    struct inquiry inquiry = {server};
    partition_map_status_sparing(server->partitions, decide_leader, &inquiry, out);
    size_t at = 0;
    for (uint32_t i = 0; i < out->count && at < inquiry.asked.count; i++) {
        if (out->partitions[i].id != wire_load(inquiry.asked.data + at, sizeof(uint32_t)))
            continue;
        struct tally *tally = tally_of(inquiry.census, out->partitions[i].id);
        tally->was_asked = !skein_cancelled();
        tally->asked_leader = out->partitions[i].leader;
        at += sizeof(uint32_t);
    }
    wire_writer_deinit(&inquiry.asked);
    kv_census_unref(inquiry.census);
}
