/* SPDX-License-Identifier: Apache-2.0 */
/* Goal: a transaction in a session is applied once, even if the log edition rises before its retry.
 */
#include "replica/session/sessions.h"
#include "tests/scenario/fixture/replicas.h"

/* More than one command removes. */
#define EXPIRED_COUNT 40u

static uint64_t
blocker(void *machine, const struct txn_locks *locks, struct bytes command, bool writes)
{
    return 0;
}

static void
tune(struct replica_options *options)
{
    struct test_cluster *cluster = options->machine_config;
    cluster->machine_ops->txn_edition = 1;
    cluster->machine_ops->blocker = blocker;
    options->edition_max = (struct replica_edition){REPLICA_EDITION_RENEWALS - 1, 1};
}

/* Submits @command, which it frees. **Ownership**: bytes_unref the reply. */
static struct bytes
submit_in(struct replica *replica, uint64_t session, struct bytes command)
{
    struct replica_call call = {replica, REPLICA_WRITE, .session = session, .command = command};
    replica_submit_any(&call, 1, SKEIN_NEVER);
    EXPECT(call.status == 0);
    bytes_unref(&command);
    return call.reply;
}

static struct txn_reply
send_request(struct replica *replica, const struct txn_request *request)
{
    struct bytes answer = submit_in(replica, TXN_SESSION, txn_request_encode(request));
    struct txn_reply reply;
    EXPECT(txn_reply_decode(answer, &reply));
    reply.list = (struct bytes){0};
    bytes_unref(&answer);
    return reply;
}

/* Returns whether the session exists. */
static bool
renew(struct replica *replica, uint64_t session)
{
    uint8_t id[8];
    wire_store(id, session, sizeof id);
    struct bytes ttls =
        submit_in(replica, session, sessions_encode_renewal(bytes_borrow(id, sizeof id)));
    bool exists = wire_load(ttls.data, 4) != 0;
    bytes_unref(&ttls);
    return exists;
}

static bool
has_renewals(struct test_cluster *cluster, uint64_t node)
{
    return fixture_replica(cluster, (uint32_t)node)->edition.log >= REPLICA_EDITION_RENEWALS;
}

/* The session's time runs out between the LOCK and the COMMIT, which therefore records nothing. */
REPLICA_SCENARIO(a_session_that_missed_a_commit_is_not_revived, 1)
{
    static const uint8_t participant[TXN_PARTICIPANT_BYTES];
    uint64_t session = 0, lasting;
    fixture.tune = tune;
    uint32_t node = fixture_start_all(cluster);
    struct replica *replica = fixture_replica(cluster, node);
    EXPECT(replica_session_open(replica, SESSIONS_TTL_MS_MAX, SKEIN_NEVER, &lasting) == 0);
    for (uint32_t i = 1; i <= EXPIRED_COUNT; i++)
        EXPECT(replica_session_open(replica, SESSIONS_TTL_MS_MIN + 1000 + i, SKEIN_NEVER,
                                    &session) == 0);
    struct txn_request lock = {TXN_LOCK,
                               {1, 1},
                               .flags = TXN_ONCE,
                               .step = 1,
                               .patience_ms = 60000,
                               .participants = bytes_borrow(participant, sizeof participant),
                               .once = {session, 1, 1, bytes_borrow("done", 4)}};
    const struct txn_reply granted = send_request(replica, &lock);
    EXPECT(granted.verdict == TXN_HELD);
    sleep_ms(2 * (SESSIONS_TTL_MS_MIN + 1000));
    const struct txn_request commit = {TXN_COMMIT, lock.id, .record_number = granted.record_number};
    EXPECT(send_request(replica, &commit).verdict == TXN_COMMITTED && !has_renewals(cluster, node));

    replica->host->options.edition_max.log = REPLICA_EDITION_RENEWALS;
    edition_heard(replica->host);
    (void)fixture_await(cluster, has_renewals, node);
    EXPECT(!renew(replica, session) && renew(replica, lasting));
    lock.id = (struct txn_id){2, 2};
    EXPECT(send_request(replica, &lock).verdict == TXN_NO_SESSION);
}
