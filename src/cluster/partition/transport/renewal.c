/* SPDX-License-Identifier: Apache-2.0 */
#include "cluster/partition/transport/renewal.h"

#include "cluster/partition/internal.h"
#include "cluster/partition/timeouts.h"
#include "replica/session/sessions.h"
#include "skein/timer.h"
#include "table/table.h"

#define RENEWALS_PER_TTL 8u
/* A round collects sessions for this long, which bounds the rate of renewals in the logs. It is a
 * small part of what the shortest session has left when it falls due. */
#define GATHER_NS (SESSIONS_TTL_MS_MIN / 20 * MS_NS)
/* With this many rows, most belong to sessions that have ended, and the table starts afresh. That
 * costs each live session one early renewal. */
#define KNOWN_COUNT_MAX (2 * SESSIONS_COUNT_MAX)

struct known {
    uint64_t since_ns, ttl_ms;
};

static void
forget_all(struct partition_renewals *renewals)
{
    if (renewals->known)
        renewals->known->ops->close(renewals->known);
    renewals->known = NULL;
}

void
renewals_deinit(struct partition_renewals *renewals)
{
    forget_all(renewals);
    wire_writer_deinit(&renewals->due);
}

/* A row that cannot be stored only makes the session's next use renew it again. */
void
renewals_note(struct partition_renewals *renewals, uint64_t session, uint64_t ttl_ms,
              uint64_t since_ns)
{
    const struct known known = {since_ns, ttl_ms};
    struct table_stats stats = {0};
    if (renewals->known)
        renewals->known->ops->stats(renewals->known, &stats);
    if (stats.key_count >= KNOWN_COUNT_MAX)
        forget_all(renewals);
    if (!renewals->known && table_memtable_open(&renewals->known) < 0)
        return;
    (void)!renewals->known->ops->put(renewals->known, &session, sizeof session,
                                     bytes_borrow(&known, sizeof known));
}

/* A session that another node has opened counts as having the shortest ttl, until a renewal has
 * told the real one. */
static struct known
look_up(const struct partition_renewals *renewals, uint64_t session)
{
    struct known known = {.ttl_ms = SESSIONS_TTL_MS_MIN};
    struct bytes value = {0};
    if (renewals->known &&
        renewals->known->ops->get(renewals->known, &session, sizeof session, &value) == 0)
        memcpy(&known, value.data, sizeof known);
    bytes_unref(&value);
    return known;
}

/* Records the ttls that @reply has for @ids. After a failure, @rc, a use repeats the renewal within
 * TIMEOUT_OPERATION. It waits for that long if a partition's edition has no renewals yet. */
static void
take_reply(struct partition_shard *shard, struct bytes ids, struct bytes reply, int rc)
{
    struct wire_reader ttls = wire_reader_of(reply.data, reply.count);
    uint64_t retry_ns = timeouts_deadline(partition_timeouts(shard), TIMEOUT_OPERATION);
    for (struct wire_reader in = wire_reader_of(ids.data, ids.count); wire_left(&in) > 0;) {
        uint64_t session = wire_get_u64(&in), ttl_ms = wire_get_u32(&ttls);
        struct known known = look_up(&shard->renewals, session);
        if (!known.since_ns) /* the table has started afresh */
            continue;
        uint64_t retry_ttl_ms = (retry_ns - known.since_ns) / MS_NS * RENEWALS_PER_TTL;
        if (ttl_ms >= SESSIONS_TTL_MS_MIN)
            known.ttl_ms = ttl_ms;
        if (rc == -SKEIN_EINVALID || (rc < 0 && retry_ttl_ms < known.ttl_ms))
            known.ttl_ms = retry_ttl_ms;
        renewals_note(&shard->renewals, session, known.ttl_ms, known.since_ns);
    }
}

/* Each round has a fiber of its own, so that a partition which is down delays no later round. */
static void
round_main(void *arg)
{
    struct partition_shard *shard = arg;
    int rc = skein_sleep(skein_deadline_in(GATHER_NS));
    struct wire_writer due = shard->renewals.due;
    shard->renewals.due = (struct wire_writer){0};
    if (rc == 0) {
        const struct bytes ids = bytes_borrow(due.data, due.count);
        struct bytes command = sessions_encode_renewal(ids), reply = {0};
        rc = route_renew_sessions(shard, wire_load(ids.data, 8), command, &reply,
                                  timeouts_deadline(partition_timeouts(shard), TIMEOUT_ABANDON));
        take_reply(shard, ids, reply, rc);
        bytes_unref(&command);
        bytes_unref(&reply);
    }
    wire_writer_deinit(&due);
}

void
partition_session_used(struct partition_shard *shard, uint64_t session)
{
    struct partition_renewals *renewals = &shard->renewals;
    const struct partition_map *map = shard->map ? shard->map : shard->fixed_map;
    if (!map || map->count == 1 || shard->stopping)
        return;
    const struct known known = look_up(renewals, session);
    uint64_t now_ns = skein_now_ns();
    if (known.since_ns && now_ns < known.since_ns + known.ttl_ms / RENEWALS_PER_TTL * MS_NS)
        return;
    /* Without a fiber the session stays due, and its next use tries again. */
    if (renewals->due.count == 0 &&
        skein_spawn(&shard->serving, "session renewal", round_main, shard, SKEIN_STACK_SMALL) < 0)
        return;
    wire_put_u64(&renewals->due, session);
    renewals_note(renewals, session, known.ttl_ms, now_ns);
}
