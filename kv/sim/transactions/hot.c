/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Slow disks and hot keys, which are no faults. Once the operator has finished with the map, every
 * sync of a calm run becomes slow, and many clients move money among a few accounts without a
 * pause. None of them may get an error or wait in vain, and the accounts must add up in the end.
 * In half of the seeds, the writers also use the other ways to make a transfer.
 */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/amount.h"
#include "kv/sim/oracle/oracle.h"
#include "kv/sim/transactions/transactions.h"

#define HOT_SEED UINT64_C(0x686f74)
#define WRITER_COUNT 16u
#define OTHER_CLIENT_COUNT 3u
#define TEXT_BYTES 24
#define AUDITED_COUNT_MAX 100u

enum way { IN_MULTI, IN_SCRIPT, WITH_WATCH, IN_SESSION, WAY_COUNT };

struct writer_session {
    char id[TEXT_BYTES];
    uint32_t sequence; /* of its last write */
};

struct transfers {
    struct sim_cluster *cluster;
    uint32_t writer_count;
    uint64_t count, took_ns, took_ns_max;
    int64_t balances[AUDITED_COUNT_MAX];
};

void
sim_hot_fit(struct sim_plan *plan)
{
    static const uint64_t syncs_ms[] = {5, 20, 50, 100, 200};
    static const uint32_t account_counts[] = {2, 12, 12, 20, 100, 100000};
    struct prng random;
    prng_init(&random, plan->seed ^ HOT_SEED);
    uint64_t sync_ns = syncs_ms[prng_below(&random, BASE_COUNT_OF(syncs_ms))] * MS_NS;
    uint32_t account_count = account_counts[prng_below(&random, BASE_COUNT_OF(account_counts))];
    if (!plan->hot)
        return;
    if (plan->hot_sync_ns == 0)
        plan->hot_sync_ns = plan->distant ? MS_NS : sync_ns;
    if (plan->hot_account_count == 0)
        plan->hot_account_count = account_count;
    plan->client_count = (uint32_t)amount_min(plan->client_count, OTHER_CLIENT_COUNT);
    plan->outage = false;
    /* This is the election timeout of --preset production. */
    if (plan->tick_ns * plan->election_ticks < SECOND_NS) {
        plan->tick_ns = 100 * MS_NS;
        plan->election_ticks = 10;
    }
    plan->command_timeout_ns =
        amount_max(plan->command_timeout_ns, 5 * SECOND_NS); /* the default */
    plan->client_timeout_ns = 2 * plan->command_timeout_ns;
    /* The other runs checkpoint all the time, and each checkpoint takes several syncs. */
    plan->checkpoint_log_bytes = plan->segment_bytes = 1 << 20;
    plan->checkpoint_entries = plan->checkpoint_interval_ns = 0;
    plan->append_bytes_max = 1 << 20;
}

static void
delay_syncs(struct sim_cluster *cluster, uint64_t delay_ns)
{
    for (uint32_t i = 0; i < cluster->plan.node_count; i++)
        sim_disk_faults(cluster->nodes[i].host->disk)->sync_delay_ns = delay_ns;
}

static void
send_words(struct kv_client *client, const char *const *words, uint32_t count)
{
    struct kv_arg argv[9];
    skein_assert(count <= BASE_COUNT_OF(argv));
    for (uint32_t i = 0; i < count; i++)
        argv[i] = (struct kv_arg){(const uint8_t *)words[i], strlen(words[i])};
    kv_client_send(client, argv, count);
}

/* Receives @count replies, none of which may be an error or be missing. The caller frees the last,
 * which is @out_last. */
static bool
receive(struct sim_cluster *cluster, struct kv_client *client, uint32_t count,
        struct kv_reply *out_last)
{
    uint64_t deadline_ns = skein_deadline_in(cluster->plan.client_timeout_ns);
    bool is_done = true;
    for (uint32_t i = 0; i < count && is_done; i++) {
        struct kv_reply reply = {0};
        int rc = kv_client_receive(client, &reply, deadline_ns);
        is_done = rc == 0 && reply.type != KV_REPLY_ERROR;
        if (!is_done && rc != -SKEIN_ECANCELED)
            sim_violation(cluster, SIM_LIVENESS,
                          "with syncs of %" PRIu64 " ms, a transfer among %u accounts gets %s%.*s",
                          (uint64_t)(cluster->plan.hot_sync_ns / MS_NS),
                          cluster->plan.hot_account_count, rc < 0 ? "no reply" : "the error ",
                          (int)reply.text.count, rc < 0 ? "" : (const char *)reply.text.data);
        kv_reply_deinit(out_last);
        *out_last = reply;
    }
    return is_done;
}

static bool
mixes_ways(uint64_t seed)
{
    return seed / 6 % 2;
}

/* The seeds that do not mix all ways use only MULTI, only scripts, or both. */
static enum way
draw_way(uint64_t seed)
{
    if (mixes_ways(seed))
        return transactions_below(WAY_COUNT);
    return seed % 3 == 2 ? transactions_below(2) : (enum way)(seed % 3);
}

/* Watches @name, and sets @out_text to one less than its balance. Only WATCH keeps the transfer
 * that writes this value from undoing another. */
static bool
watch_balance(struct sim_cluster *cluster, struct kv_client *client, const char *name,
              char out_text[TEXT_BYTES])
{
    struct kv_reply reply = {0};
    char text[TEXT_BYTES] = "";
    send_words(client, (const char *[]){"WATCH", name}, 2);
    send_words(client, (const char *[]){"GET", name}, 2);
    bool is_done = receive(cluster, client, 2, &reply);
    if (is_done && reply.type == KV_REPLY_BULK && reply.text.count < sizeof text)
        memcpy(text, reply.text.data, reply.text.count);
    snprintf(out_text, TEXT_BYTES, "%lld", strtoll(text, NULL, 10) - 1);
    kv_reply_deinit(&reply);
    return is_done;
}

static bool
transfer(struct transfers *transfers, struct kv_client *client, struct writer_session *session)
{
    static const char script[] = "redis.call('DECR', KEYS[1]) return redis.call('INCR', KEYS[2])";
    struct sim_cluster *cluster = transfers->cluster;
    uint32_t count = cluster->plan.hot_account_count, from = transactions_below(count);
    uint32_t to = (from + 1 + transactions_below(count - 1)) % count;
    enum way way = draw_way(cluster->plan.seed);
    struct kv_reply reply = {0};
    char names[2][TEXT_BYTES], balance[TEXT_BYTES], sequence[TEXT_BYTES];
    uint32_t reply_count = 1;
    snprintf(names[0], sizeof names[0], "hot:%u", from);
    snprintf(names[1], sizeof names[1], "hot:%u", to);
    if (way == WITH_WATCH && !watch_balance(cluster, client, names[0], balance))
        return false;
    if (way == IN_SESSION) {
        snprintf(sequence, sizeof sequence, "%u", ++session->sequence);
        reply_count += transactions_below(4) == 0; /* a retry, which must change nothing */
        for (uint32_t i = 0; i < reply_count; i++)
            send_words(client,
                       (const char *[]){"SKEIN", "ONCE", session->id, sequence, "EVAL", script, "2",
                                        names[0], names[1]},
                       9);
    } else if (way == IN_SCRIPT) {
        send_words(client, (const char *[]){"EVAL", script, "2", names[0], names[1]}, 5);
    } else {
        send_words(client, (const char *[]){"MULTI"}, 1);
        if (way == WITH_WATCH)
            send_words(client, (const char *[]){"SET", names[0], balance}, 3);
        else
            send_words(client, (const char *[]){"DECR", names[0]}, 2);
        send_words(client, (const char *[]){"INCR", names[1]}, 2);
        send_words(client, (const char *[]){"EXEC"}, 1);
        reply_count = 4;
    }
    uint64_t sent_ns = cluster->world.now_ns;
    bool is_done = receive(cluster, client, reply_count, &reply);
    bool is_applied = is_done && reply.type != KV_REPLY_NULL;
    kv_reply_deinit(&reply);
    if (!is_applied)
        return is_done;
    transfers->count++;
    transfers->took_ns += cluster->world.now_ns - sent_ns;
    transfers->took_ns_max = amount_max(transfers->took_ns_max, cluster->world.now_ns - sent_ns);
    if (count <= AUDITED_COUNT_MAX) {
        transfers->balances[from]--;
        transfers->balances[to]++;
    }
    return true;
}

/* Opens the writer's session, and for some writers turns tracking on. */
static bool
prepare_writer(struct sim_cluster *cluster, struct kv_client *client,
               struct writer_session *out_session)
{
    struct kv_reply reply = {0};
    bool tracks = transactions_below(4) == 0;
    if (tracks)
        send_words(client, (const char *[]){"CLIENT", "TRACKING", "ON", "NOLOOP"}, 4);
    send_words(client, (const char *[]){"SKEIN", "SESSION", "OPEN"}, 3);
    bool is_done = receive(cluster, client, 1 + tracks, &reply);
    if (is_done)
        snprintf(out_session->id, TEXT_BYTES, "%.*s", (int)reply.text.count,
                 (const char *)reply.text.data);
    kv_reply_deinit(&reply);
    return is_done;
}

static void
writer_main(void *arg)
{
    struct transfers *transfers = arg;
    struct sim_cluster *cluster = transfers->cluster;
    struct kv_client *client =
        transactions_connect(cluster, 1 + transfers->writer_count++ % cluster->plan.founder_count);
    struct writer_session session = {0};
    bool is_ready =
        client && (!mixes_ways(cluster->plan.seed) || prepare_writer(cluster, client, &session));
    while (is_ready && cluster->faults_on && transfer(transfers, client, &session))
        continue;
    if (client)
        kv_client_close(client);
}

static void
audit(const struct transfers *transfers)
{
    struct sim_cluster *cluster = transfers->cluster;
    struct kv_client *client = transactions_connect(cluster, 1);
    for (uint32_t i = 0; client && i < cluster->plan.hot_account_count; i++) {
        struct kv_reply reply = {0};
        char name[24];
        snprintf(name, sizeof name, "hot:%u", i);
        int rc = kv_client_call(client, &reply, skein_deadline_in(cluster->plan.client_timeout_ns),
                                3, (const char *[]){"INCRBY", name, "0"});
        if (rc == 0 && reply.type == KV_REPLY_INTEGER && reply.integer != transfers->balances[i])
            sim_violation(cluster, SIM_SAFETY, "%s is %" PRId64 " instead of %" PRId64, name,
                          reply.integer, transfers->balances[i]);
        kv_reply_deinit(&reply);
    }
    if (client)
        kv_client_close(client);
}

void
hot_main(void *arg)
{
    struct sim_cluster *cluster = arg;
    struct transfers transfers = {cluster};
    struct skein_scope scope;
    while (cluster->faults_on && !oracle_is_calm(cluster))
        if (skein_sleep(skein_deadline_in(100 * MS_NS)) < 0)
            return;
    cluster->transactions->is_hot = true;
    delay_syncs(cluster, cluster->plan.hot_sync_ns);
    skein_scope_init(&scope);
    for (uint32_t i = 0; i < WRITER_COUNT; i++)
        (void)!skein_spawn(&scope, "writer", writer_main, &transfers, SKEIN_STACK_SMALL);
    skein_scope_join(&scope);
    delay_syncs(cluster, 0);
    if (cluster->world.log && transfers.count > 0)
        fprintf(stderr,
                "%" PRIu64 " transfers among %u accounts with syncs of %" PRIu64 " ms took %" PRIu64
                " ms on average, and at most %" PRIu64 "\n",
                transfers.count, cluster->plan.hot_account_count,
                (uint64_t)(cluster->plan.hot_sync_ns / MS_NS),
                (uint64_t)(transfers.took_ns / transfers.count / MS_NS),
                (uint64_t)(transfers.took_ns_max / MS_NS));
    if (cluster->plan.hot_account_count <= AUDITED_COUNT_MAX && !skein_cancelled())
        audit(&transfers);
}
