/* SPDX-License-Identifier: Apache-2.0 */
/* Goal: the client follows a real Redis Cluster's redirects, and counts exactly on Skein while the
 * leader is killed under it. */
#include <signal.h>

#include "db/redis/internal.h"
#include "tests/db/redis.h"

/* ---- Redis Cluster ---- */

static struct skein_redis *admins[2];
static char ids[2][48];

/* @login is empty or ends with @. */
static const char *
node_url(const char *login, unsigned index)
{
    if (setting.uses_tls)
        return text("rediss://%slocalhost:%u?cacert=%s/ca.pem", login, setting.port + index,
                    setting.folder);
    return text("redis://%s127.0.0.1:%u", login, setting.port + index);
}

/* A script runs on the node that gets it, whereas the client would take @command to every node. */
static int
on_node(size_t index, const char *command)
{
    return DO(admins[index], "EVAL", "return redis.call(ARGV[1])", "0", command);
}

static bool
cluster_is_up(struct skein_redis *admin)
{
    return DO(admin, "CLUSTER", "INFO") == 0 && strstr(last.data, "cluster_state:ok") &&
           strstr(last.data, "cluster_known_nodes:2");
}

static void
form_cluster(struct skein_child *servers[2])
{
    for (unsigned i = 0; i < 2; i++) {
        const char *folder = setting.folder;
        const char *args[] = {
            "--cluster-enabled", "yes", "--cluster-config-file", text("nodes-%u.conf", i),
            "--cluster-port", text("%u", setting.port + 10 + i), "--port", "0", "--tls-port",
            text("%u", setting.port + i), "--tls-cluster", "yes", "--tls-auth-clients", "no",
            "--tls-cert-file", text("%s/server.pem", folder), "--tls-key-file",
            text("%s/server.key", folder), "--tls-ca-cert-file", text("%s/ca.pem", folder),
            /* The nodes announce an address that their certificate lacks. */
            "--bind", "127.0.0.1", "127.0.0.2", "--cluster-announce-ip", "127.0.0.2", NULL};
        if (!setting.uses_tls)
            args[6] = NULL;
        servers[i] = start_redis(i, args);
        admins[i] = connect_redis(node_url("", i), NULL);
        OK(DO(admins[i], "CLUSTER", "ADDSLOTSRANGE", i ? "8192" : "0", i ? "16383" : "8191"));
        OK(DO(admins[i], "CLUSTER", "SET-CONFIG-EPOCH", i ? "2" : "1"));
        OK(DO(admins[i], "CLUSTER", "MYID"));
        snprintf(ids[i], sizeof(ids[i]), "%s", last.data);
    }
    OK(DO(admins[0], "CLUSTER", "MEET", "127.0.0.1", text("%u", setting.port + 1),
          text("%u", setting.port + 11)));
    EVENTUALLY(cluster_is_up(admins[0]) && cluster_is_up(admins[1]));
}

/* The loop of a watch cannot succeed until the slot has moved, and must stay cheap meanwhile. */
static void
watch_waits_for_the_move(struct skein_redis *redis, const struct skein_redis_step *step)
{
    enum { ROUND_COUNT = 5 };
    uint64_t connect_count = redis_stats(redis).connect_count, begun_ns = skein_now_ns();
    for (int round = 0; round < ROUND_COUNT; round++) {
        struct skein_redis_watch *watch;
        OK(skein_redis_watch_open(redis, &step->argv[1], 1, &watch, NULL, patient()));
        EQUAL(skein_redis_exec(redis, watch, step, 1, NULL, patient()), -SKEIN_EBUSY);
    }
    MUST(redis_stats(redis).connect_count - connect_count <= 2);
    MUST(skein_now_ns() - begun_ns >= ROUND_COUNT * (10 * MS_NS));
}

/* The tag {b} is in slot 3300, on the first node. */
static void
move_a_slot(struct skein_redis *redis)
{
    const struct skein_redis_step steps[] = {STEP(WORD("INCR"), WORD("{b}new")),
                                             STEP(WORD("INCR"), WORD("a"))};
    struct skein_redis_reply replies[2];
    OK(DO(admins[1], "CLUSTER", "SETSLOT", "3300", "IMPORTING", ids[0]));
    OK(DO(admins[0], "CLUSTER", "SETSLOT", "3300", "MIGRATING", ids[1]));
    uint64_t before = redis_stats(redis).redirect_count;
    MUST(DO(redis, "INCR", "{b}new") == 0 && last.integer == 1);
    OK(skein_redis_pipeline(redis, steps, 2, replies, patient()));
    MUST(replies[0].integer == 2 && replies[1].integer == 1);
    skein_redis_reply_deinit(&replies[0]);
    skein_redis_reply_deinit(&replies[1]);
    OK(note_reply(skein_redis_exec(redis, NULL, steps, 1, fresh_reply(), patient())));
    EQUAL(last.elements[0].integer, 3);
    EQUAL(redis_stats(redis).redirect_count - before, 3);
    watch_waits_for_the_move(redis, steps);

    before = redis_stats(redis).redirect_count;
    OK(DO(admins[1], "CLUSTER", "SETSLOT", "3300", "NODE", ids[1]));
    OK(DO(admins[0], "CLUSTER", "SETSLOT", "3300", "NODE", ids[1]));
    OK(note_reply(skein_redis_exec(redis, NULL, steps, 1, fresh_reply(), patient())));
    MUST(DO(redis, "INCR", "{b}new") == 0 && last.integer == 5);
    EQUAL(redis_stats(redis).redirect_count - before, 1);
    MUST(DO(redis, "MGET", "a", "c") == -SKEIN_EREFUSED && strstr(last.data, "CROSSSLOT"));
}

/* The keys {a} and {b} are on different nodes. */
static void
scripts_reach_every_node(struct skein_redis *redis)
{
    char digest[48];
    OK(DO(redis, "SCRIPT", "LOAD", "return redis.call('INCR', KEYS[1])"));
    snprintf(digest, sizeof(digest), "%s", last.data);
    for (int count = 1; count <= 2; count++) {
        MUST(DO(redis, "EVALSHA", digest, "1", "{a}n") == 0 && last.integer == count);
        MUST(DO(redis, "EVALSHA", digest, "1", "{b}n") == 0 && last.integer == count);
        OK(DO(admins[0], "SCRIPT", "FLUSH"));
    }
    OK(DO(redis, "SCRIPT", "FLUSH"));
    EQUAL(DO(redis, "EVALSHA", digest, "1", "{a}n"), -SKEIN_EREFUSED);

    OK(DO(admins[0], "SCRIPT", "LOAD",
          "redis.call('INCR', KEYS[1]) return {err = 'NOSCRIPT No matching script'}"));
    snprintf(digest, sizeof(digest), "%s", last.data);
    EQUAL(DO(admins[0], "EVALSHA", digest, "1", "{b}n"), -SKEIN_EREFUSED);
    MUST(DO(redis, "GET", "{b}n") == 0 && strcmp(last.data, "3") == 0);
}

/* A new client knows no slots, so it sends everything to the wrong node. */
static void
redirects_stay_pipelined(void)
{
    enum { COUNT = 100 };
    static struct skein_redis_step steps[COUNT];
    static struct skein_redis_reply replies[COUNT];
    const struct skein_redis_step both[] = {STEP(WORD("INCR"), WORD("{a}piped")),
                                            STEP(WORD("INCR"), WORD("{b}piped"))};
    struct skein_redis *redis = connect_redis(node_url("", 0), NULL);
    for (size_t i = 0; i < COUNT; i++)
        steps[i] = both[i % 2];
    OK(skein_redis_pipeline(redis, steps, COUNT, replies, patient()));
    for (size_t i = 0; i < COUNT; i++) {
        EQUAL(replies[i].integer, (long long)i / 2 + 1);
        skein_redis_reply_deinit(&replies[i]);
    }
    MUST(redis_stats(redis).write_count < 10);
    skein_redis_close(redis);
}

static void
watch_needs_the_commands_slot(struct skein_redis *redis)
{
    const struct skein_redis_step step = STEP(WORD("INCR"), WORD("{b}n"));
    struct skein_redis_watch *watch;
    OK(skein_redis_watch_open(redis, &(struct skein_redis_arg)WORD("a"), 1, &watch, NULL,
                              patient()));
    EQUAL(note_reply(skein_redis_exec(redis, watch, &step, 1, fresh_reply(), patient())),
          -SKEIN_EREFUSED);
    MUST(strstr(last.data, "CROSSSLOT"));
}

/* With TLS, the client has written to the first node under two names. */
static long
waits_for(size_t index)
{
    return index == 0 && setting.uses_tls ? 2 : 1;
}

static long
wait_count(size_t index)
{
    OK(DO(admins[index], "INFO", "commandstats"));
    const char *field = strstr(last.data, "_wait:calls=");
    return field ? strtol(field + strlen("_wait:calls="), NULL, 10) : 0;
}

/* WAIT must ask a primary again whose slots the client has dropped after a failure. */
static void
wait_recalls_a_failed_node(struct skein_redis *redis)
{
    const long before[] = {wait_count(0), wait_count(1)};
    redis_node_failed(redis, redis_node_for(redis, redis_key_slot(skein_redis_text("a"))));
    OK(DO(redis, "WAIT", "1", "10"));
    for (size_t i = 0; i < 2; i++)
        EQUAL(wait_count(i), before[i] + waits_for(i));
}

static void
wait_needs_no_slot_map(void)
{
    for (size_t i = 0; i < 2; i++)
        OK(DO(admins[i], "ACL", "SETUSER", "narrow", "on", ">word", "~*", "+@all", "-cluster"));
    struct skein_redis *redis = connect_redis(node_url("narrow:word@", 0), NULL);
    OK(DO(redis, "SET", "a", "0"));
    MUST(DO(redis, "WAIT", "1", "10") == 0 && last.type == SKEIN_REDIS_INTEGER);
    OK(DO(redis, "DEL", "a"));
    MUST(DO(redis, "DBSIZE") == -SKEIN_EREFUSED && strstr(last.data, "CLUSTER SLOTS"));
    skein_redis_close(redis);
}

/* The first node, which owns the tag {c}, leaves the cluster, and the second takes its slots. It
 * then answers CLUSTERDOWN and names no successor, as a primary does that is cut off. */
static void
refusing_node_is_left(void)
{
    const struct skein_redis_step step = STEP(WORD("INCR"), WORD("{c}n"));
    struct skein_redis *clients[2];
    for (size_t i = 0; i < 2; i++) {
        clients[i] = connect_redis(node_url("", 0), NULL);
        OK(DO(clients[i], "GET", "a"));
    }
    OK(on_node(0, "FLUSHALL"));
    OK(DO(admins[1], "CLUSTER", "FORGET", ids[0]));
    OK(DO(admins[0], "CLUSTER", "RESET"));
    OK(DO(admins[1], "CLUSTER", "ADDSLOTSRANGE", "0", "3299", "3301", "8191"));
    EVENTUALLY(DO(admins[1], "CLUSTER", "INFO") == 0 && strstr(last.data, "cluster_state:ok"));
    OK(DO(clients[0], "EVAL", "return redis.call('INCR', KEYS[1])", "1", "{c}n"));
    EQUAL(last.integer, 1);
    EQUAL(skein_redis_pipeline(clients[1], &step, 1, NULL, patient()), -SKEIN_EREFUSED);
    int rc = skein_redis_pipeline(clients[1], &step, 1, fresh_reply(), patient());
    if (rc < 0 && setting.uses_tls) /* it has tried that node's other name */
        rc = skein_redis_pipeline(clients[1], &step, 1, fresh_reply(), patient());
    OK(note_reply(rc));
    EQUAL(last.integer, 2);
    for (size_t i = 0; i < 2; i++)
        skein_redis_close(clients[i]);
}

/* The client is new, so no redirect has told it of the cluster. */
static void
commands_cover_every_primary(void)
{
    const struct skein_redis_step steps[] = {STEP(WORD("SET"), WORD("a"), WORD("1")),
                                             STEP(WORD("SET"), WORD("b"), WORD("1")),
                                             STEP(WORD("DBSIZE"))};
    struct skein_redis_reply replies[3];
    struct skein_redis *redis = connect_redis(node_url("", 0), NULL);
    EQUAL(DO(redis, "SCAN", "0"), -SKEIN_EINVALID);
    EQUAL(skein_redis_exec(redis, NULL, &steps[2], 1, NULL, patient()), -SKEIN_EINVALID);
    MUST(DO(redis, "KEYS", "key-*") == 0 && last.count == 200);
    MUST(strncmp(last.elements[199].data, "key-", 4) == 0);
    OK(DO(redis, "FLUSHALL"));
    MUST(DO(redis, "RANDOMKEY") == 0 && last.type == SKEIN_REDIS_NULL);
    OK(skein_redis_pipeline(redis, steps, 3, replies, patient()));
    EQUAL(replies[2].integer, 2);
    for (size_t i = 0; i < 3; i++)
        skein_redis_reply_deinit(&replies[i]);
    OK(DO(redis, "DEL", "b"));
    for (int i = 0; i < 8; i++)
        MUST(DO(redis, "RANDOMKEY") == 0 && strcmp(last.data, "a") == 0);
    OK(DO(redis, "FUNCTION", "LOAD",
          "#!lua name=own\nredis.register_function('one', function() return 1 end)"));
    MUST(DO(redis, "FCALL", "one", "1", "a") == 0 && DO(redis, "FCALL", "one", "1", "b") == 0);
    OK(DO(redis, "FLUSHDB"));
    skein_redis_close(redis);
}

void
test_redis_cluster(void)
{
    struct skein_child *servers[2];
    form_cluster(servers);
    struct skein_redis *redis = connect_redis(node_url("", 0), NULL);
    for (int i = 0; i < 200; i++)
        OK(DO(redis, "SET", text("key-%d", i), "v"));
    /* One redirect teaches the whole map. */
    EQUAL(redis_stats(redis).redirect_count, 1);
    MUST(on_node(1, "DBSIZE") == 0 && last.integer > 50 && last.integer < 150);
    /* WAIT visits every primary that was written to. */
    MUST(DO(redis, "WAIT", "1", "10") == 0 && last.type == SKEIN_REDIS_INTEGER && !last.integer);
    for (size_t i = 0; i < 2; i++)
        EQUAL(wait_count(i), waits_for(i));
    wait_recalls_a_failed_node(redis);
    wait_needs_no_slot_map();
    redirects_stay_pipelined();
    watch_needs_the_commands_slot(redis);
    scripts_reach_every_node(redis);
    commands_cover_every_primary();
    move_a_slot(redis);
    refusing_node_is_left();
    skein_redis_close(redis);
    for (size_t i = 0; i < 2; i++) {
        skein_redis_close(admins[i]);
        stop_process(&servers[i], SIGKILL);
    }
    fresh_reply();
    puts("ok redis-cluster");
}

/* ---- Skein ---- */

enum { NODE_COUNT = 3, COUNTER_COUNT = 40 };
static struct skein_child *nodes[NODE_COUNT + 1];
static uint64_t call_count;
static bool stopping;

static void
start_node(unsigned n)
{
    unsigned peer = setting.port + 100;
    nodes[n] = start_process((const char *[]){
        setting.args[0], "serve", "--node", text("%u", n), "--cluster", "kills", "--peers",
        text("1=127.0.0.1:%u,2=127.0.0.1:%u,3=127.0.0.1:%u", peer + 1, peer + 2, peer + 3),
        "--listen", text("127.0.0.1:%u", setting.port + n), "--data",
        text("%s/node-%u", setting.folder, n), "--tick-ms", "20", NULL});
}

/* The leader according to node @n, or 0. */
static unsigned
leader_of(unsigned n)
{
    struct skein_redis *redis = connect_redis(text("redis://127.0.0.1:%u", setting.port + n), NULL);
    const char *field = DO(redis, "INFO") == 0 ? strstr(last.data, "\nleader:") : NULL;
    skein_redis_close(redis);
    return field ? (unsigned)strtoul(field + 8, NULL, 10) : 0;
}

/* There are more counting fibers than a session's window has room for. */
static void
count(void *redis)
{
    static unsigned next_number;
    char own[32];
    snprintf(own, sizeof(own), "own-%u", next_number++);
    for (int64_t i = 1; !stopping; i++) {
        struct skein_redis_reply reply;
        int rc = skein_redis_command(redis, &reply, patient(), "INCR", own, NULL);
        if (rc < 0 || reply.integer != i)
            check_failed(__FILE__, __LINE__, reply.data, rc < 0 ? rc : reply.integer);
        skein_redis_reply_deinit(&reply);
        OK(skein_redis_command(redis, NULL, patient(), "INCR", "counter", NULL));
        call_count++;
    }
}

/* The session is ended behind the client's back, as by its expiry. */
static void
survive_lost_session(struct skein_redis *redis)
{
    OK(DO(redis, "SKEIN", "SESSION", "CLOSE", text("%s", redis->session.id)));
    MUST(DO(redis, "INCR", "after") == 0 && last.integer == 1);
    EQUAL(DO(redis, "NOSUCHCOMMAND"), -SKEIN_EREFUSED);
    /* Each node answers for all keys, also to a client that has not found out with a session. */
    struct skein_redis *reader =
        connect_redis(text("redis://127.0.0.1:%u", setting.port + 1), NULL);
    MUST(DO(reader, "DBSIZE") == 0 && last.integer == COUNTER_COUNT + 2);
    MUST(reader->deployment == REDIS_SKEIN && DO(reader, "SCAN", "0") == 0);
    skein_redis_close(reader);
}

void
test_leader_kills(void)
{
    unsigned kill_count = (unsigned)strtoul(setting.args[1], NULL, 10), port = setting.port;
    struct skein_scope scope;
    for (unsigned n = 1; n <= NODE_COUNT; n++)
        start_node(n);
    struct skein_redis *redis = connect_redis(
        text("redis://127.0.0.1:%u,127.0.0.1:%u,127.0.0.1:%u", port + 1, port + 2, port + 3), NULL);
    skein_scope_init(&scope);
    for (int i = 0; i < COUNTER_COUNT; i++)
        OK(skein_spawn(&scope, "counter", count, redis, SKEIN_STACK_SMALL));
    for (unsigned round = 0, leader = 1; round <= kill_count; round++) {
        uint64_t before = call_count;
        EVENTUALLY(call_count >= before + 2 * (uint64_t)COUNTER_COUNT);
        unsigned witness = leader;
        EVENTUALLY((leader = leader_of(witness)) != 0);
        if (round == kill_count)
            break;
        stop_process(&nodes[leader], SIGKILL);
        start_node(leader);
    }
    stopping = true;
    skein_scope_join(&scope);
    OK(DO(redis, "GET", "counter"));
    printf("%u leader kills, %llu calls, %llu retries, the counter is %s\n", kill_count,
           (unsigned long long)call_count, (unsigned long long)redis_stats(redis).retry_count,
           last.data);
    EQUAL(strtoll(last.data, NULL, 10), (long long)call_count);
    survive_lost_session(redis);
    skein_redis_close(redis);
    for (unsigned n = 1; n <= NODE_COUNT; n++)
        stop_process(&nodes[n], SIGKILL);
    fresh_reply();
}
