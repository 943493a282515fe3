/* SPDX-License-Identifier: Apache-2.0 */
/* Goal: the Redis client works against a real Redis, and never repeats a write there. */
#include "tests/db/redis.h"

#include <errno.h>
#include <signal.h>
#include <sys/stat.h>

#include "core/failure.h"
#include "db/redis/internal.h"
#include "skein/file.h"
#include "skein/socket.h"

struct skein_redis_reply last;
static struct skein_child *server;
static char url[128];

struct skein_redis_reply *
fresh_reply(void)
{
    failure_context = NULL;
    skein_redis_reply_deinit(&last);
    return &last;
}

int
note_reply(int rc)
{
    failure_context = last.data;
    MUST(rc == 0 || (last.type == SKEIN_REDIS_ERROR && last.bytes > 0));
    return rc;
}

struct skein_redis_options
patient_options(void)
{
    struct skein_redis_options options = SKEIN_REDIS_OPTIONS_INIT;
    options.connect_ns = options.silence_ns = 60000 * MS_NS;
    return options;
}

struct skein_redis *
connect_redis(const char *address, const struct skein_redis_options *options)
{
    static char why[SKEIN_WHY_BYTES_MAX];
    struct skein_redis_options defaults = patient_options();
    struct skein_redis *redis;
    failure_context = why;
    EVENTUALLY(skein_redis_open(&redis, address, options ? options : &defaults, why, patient()) ==
               0);
    return redis;
}

struct skein_redis_stats
redis_stats(const struct skein_redis *redis)
{
    struct skein_redis_stats stats;
    skein_redis_stats_read(redis, &stats);
    return stats;
}

struct skein_child *
start_redis(unsigned offset, const char *const *args)
{
    const char *argv[40] = {getenv("REDIS_SERVER"),
                            "--port",
                            text("%u", setting.port + offset),
                            "--bind",
                            "127.0.0.1",
                            "--dir",
                            setting.folder,
                            "--save",
                            ""};
    for (size_t argc = 9; *args; argc++)
        argv[argc] = *args++;
    return start_process(argv);
}

static void
start_server(void)
{
    const char *folder = setting.folder;
    const char *args[] = {"--requirepass",
                          "p@ss",
                          "--unixsocket",
                          text("%s/redis.sock", folder),
                          "--tls-port",
                          text("%u", setting.port + 1),
                          "--tls-cert-file",
                          text("%s/server.pem", folder),
                          "--tls-key-file",
                          text("%s/server.key", folder),
                          "--tls-protocols",
                          "TLSv1.2",
                          "--tls-ca-cert-file",
                          text("%s/ca.pem", folder),
                          NULL};
    if (!setting.has_certificates)
        args[4] = NULL;
    server = start_redis(0, args);
    skein_redis_close(connect_redis(url, NULL));
}

static int
try_url(const char *address, const char *wanted_text)
{
    static char why[SKEIN_WHY_BYTES_MAX];
    struct skein_redis_options options = patient_options();
    struct skein_redis *redis;
    failure_context = why;
    int rc = skein_redis_open(&redis, address, &options, why, patient());
    MUST(strstr(why, wanted_text) && !strstr(why, "secret"));
    if (rc == 0) {
        OK(DO(redis, "SET", "reached", "1"));
        skein_redis_close(redis);
    }
    return rc;
}

static void
urls(void)
{
    static const char *const malformed[] = {"",
                                            "localhost:1",
                                            "http://localhost:1",
                                            "redis://",
                                            "redis://:secret%zz@localhost:1",
                                            "redis://:secret/x@localhost:1",
                                            "redis://localhost:65536",
                                            "redis://[::1",
                                            "redis://localhost:1/one",
                                            "redis://localhost:1?cacert=x",
                                            "redis+unix://"};
    unsigned port = setting.port;
    for (size_t i = 0; i < BASE_COUNT_OF(malformed); i++)
        EQUAL(try_url(malformed[i], "malformed"), -SKEIN_EINVALID);
    EQUAL(try_url(text("%s?colour=red", url), "colour"), -SKEIN_EINVALID);
    EQUAL(try_url(text("redis://127.0.0.1:%u", port + 2), "refused"), -ECONNREFUSED);
    EQUAL(try_url(text("redis://127.0.0.1:%u", port), "NOAUTH"), -SKEIN_EIDENTITY);
    EQUAL(try_url(text("redis://:secret@127.0.0.1:%u", port), "WRONGPASS"), -SKEIN_EIDENTITY);
    EQUAL(try_url(text("%s/99", url), "out of range"), -SKEIN_EREFUSED);
    OK(try_url(text("redis://default:p%%40ss@127.0.0.1:%u,localhost:%u/3\r\n", port + 2, port),
               ""));
    OK(try_url(text("redis+unix://:p%%40ss@%s/redis.sock?db=4", setting.folder), ""));
    struct skein_redis *redis = connect_redis(url, NULL);
    OK(DO(redis, "INFO", "keyspace"));
    MUST(strstr(last.data, "db3:") && strstr(last.data, "db4:") && !strstr(last.data, "db0:"));
    skein_redis_close(redis);
    if (!setting.has_certificates)
        return;
    const char *secure = text("rediss://:p%%40ss@localhost:%u?cacert=%s", port + 1, setting.folder);
    OK(try_url(text("%s/ca.pem&cert=%s/client.pem&key=%s/client.key", secure, setting.folder,
                    setting.folder),
               ""));
    EQUAL(try_url(text("%s/client.pem", secure), "certificate"), -SKEIN_EIDENTITY);
}

static void
replies_in(unsigned protocol)
{
    static char big[1 << 20] = "a\0\r\n";
    struct skein_redis_options options = patient_options();
    options.protocol = protocol;
    struct skein_redis *redis = connect_redis(url, &options);
    const struct skein_redis_arg set[] = {WORD("SET"), WORD("big"), {big, sizeof(big)}};
    OK(skein_redis_call(redis, set, 3, NULL, patient()));
    OK(DO(redis, "GET", "big"));
    MUST(last.bytes == sizeof(big) && memcmp(last.data, big, sizeof(big)) == 0);
    MUST(last.data[sizeof(big)] == '\0');
    /* Long replies keep the buffer that they arrived in, with the start of the next one cut off. */
    const struct skein_redis_arg get[] = {WORD("MGET"), WORD("big"), WORD("none"), WORD("big")};
    const struct skein_redis_step steps[] = {{get, 2}, {get, 4}, {get, 3}};
    struct skein_redis_reply replies[BASE_COUNT_OF(steps)];
    OK(skein_redis_pipeline(redis, steps, BASE_COUNT_OF(steps), replies, patient()));
    for (size_t i = 0; i < BASE_COUNT_OF(steps); i++) {
        EQUAL(replies[i].count, steps[i].argc - 1);
        for (size_t k = 0; k < replies[i].count; k += 2) {
            const struct skein_redis_reply *value = &replies[i].elements[k];
            MUST(value->bytes == sizeof(big) && memcmp(value->data, big, sizeof(big)) == 0 &&
                 value->data[sizeof(big)] == '\0');
        }
        skein_redis_reply_deinit(&replies[i]);
    }
    MUST(DO(redis, "GET", "none") == 0 && last.type == SKEIN_REDIS_NULL);
    MUST(DO(redis, "HSET", "h", "f", "v") == 0 && last.type == SKEIN_REDIS_INTEGER);
    OK(DO(redis, "HGETALL", "h"));
    EQUAL(last.type, protocol == 3 ? SKEIN_REDIS_MAP : SKEIN_REDIS_ARRAY);
    MUST(last.count == 2 && strcmp(last.elements[1].data, "v") == 0);
    MUST(DO(redis, "ZADD", "z", "1.5", "m") == 0 && DO(redis, "ZSCORE", "z", "m") == 0);
    MUST(strcmp(last.data, "1.5") == 0 && (protocol == 2 || last.real == 1.5));
    MUST(DO(redis, "INCR", "h") == -SKEIN_EREFUSED && strncmp(last.data, "WRONGTYPE", 9) == 0);
    EQUAL(DO(redis, "multi"), -SKEIN_EINVALID);
    EQUAL(DO(redis, "CLIENT", "REPLY", "OFF"), -SKEIN_EINVALID);
    EQUAL(skein_redis_call(redis, NULL, 0, NULL, patient()), -SKEIN_EINVALID);
    skein_redis_close(redis);

    options.queue_bytes_max = options.reply_bytes_max = 4096;
    redis = connect_redis(url, &options);
    EQUAL(skein_redis_call(redis, set, 3, NULL, patient()), -SKEIN_ETOOBIG);
    EQUAL(DO(redis, "GET", "big"), -SKEIN_ETOOBIG);
    OK(DO(redis, "PING"));
    skein_redis_close(redis);
}

static void
replies(void)
{
    replies_in(2);
    replies_in(3);
}

static int
count_to_100(void *redis, size_t index)
{
    char key[32];
    snprintf(key, sizeof(key), "own-%zu", index);
    for (int i = 1; i <= 100; i++) {
        struct skein_redis_reply reply;
        OK(skein_redis_command(redis, &reply, patient(), "INCR", key, NULL));
        EQUAL(reply.integer, i);
        skein_redis_reply_deinit(&reply);
    }
    return 0;
}

static void
automatic_pipelining(void)
{
    struct skein_redis_options options = patient_options();
    for (int narrow = 0; narrow < 2; narrow++) {
        options.queue_bytes_max = narrow ? 4096 : options.queue_bytes_max;
        struct skein_redis *redis = connect_redis(url, &options);
        OK(DO(redis, "FLUSHALL"));
        uint64_t connect_count = redis_stats(redis).connect_count;
        run_fibers(50, count_to_100, redis);
        struct skein_redis_stats stats = redis_stats(redis);
        MUST(stats.connect_count == connect_count &&
             (narrow || stats.write_count < stats.command_count / 5));
        skein_redis_close(redis);
    }
}

static void
pop_blocking(void *redis)
{
    struct skein_redis_reply reply;
    OK(skein_redis_command(redis, &reply, patient(), "BLPOP", "queue", "0", NULL));
    MUST(strcmp(reply.elements[1].data, "job") == 0);
    skein_redis_reply_deinit(&reply);
}

static void
read_group_blocking(void *redis)
{
    OK(skein_redis_command(redis, NULL, patient(), "XREADGROUP", "GROUP", "streams", "c", "BLOCK",
                           "0", "STREAMS", "events", ">", NULL));
}

static void
groups_named_like_options(void)
{
    struct skein_redis *redis = connect_redis(url, NULL);
    struct skein_scope scope;
    OK(DO(redis, "XGROUP", "CREATE", "events", "streams", "$", "MKSTREAM"));
    const struct skein_redis_step read =
        STEP(WORD("XREADGROUP"), WORD("GROUP"), WORD("block"), WORD("c"), WORD("STREAMS"),
             WORD("events"), WORD(">"));
    skein_scope_init(&scope);
    OK(skein_spawn(&scope, "read", read_group_blocking, redis, SKEIN_STACK_SMALL));
    EVENTUALLY(DO(redis, "INFO", "clients") == 0 && strstr(last.data, "blocked_clients:1"));
    OK(DO(redis, "XADD", "events", "*", "a", "b"));
    skein_scope_join(&scope);
    OK(DO(redis, "XGROUP", "CREATE", "events", "block", "$"));
    OK(skein_redis_pipeline(redis, &read, 1, NULL, patient()));
    skein_redis_close(redis);
}

static void
blocking_and_timeouts(void)
{
    struct skein_redis *redis = connect_redis(url, NULL);
    struct skein_scope scope;
    skein_scope_init(&scope);
    OK(skein_spawn(&scope, "pop", pop_blocking, redis, SKEIN_STACK_SMALL));
    EVENTUALLY(DO(redis, "INFO", "clients") == 0 && strstr(last.data, "blocked_clients:1"));
    OK(DO(redis, "RPUSH", "queue", "job"));
    skein_scope_join(&scope);

    /* Late replies go to nobody else. */
    OK(skein_child_kill(server, SIGSTOP));
    EVENTUALLY(is_stopped(skein_child_pid(server)));
    EQUAL(skein_redis_command(redis, NULL, skein_deadline_in(20 * MS_NS), "ECHO", "late", NULL),
          -SKEIN_ETIMEDOUT);
    int rc = skein_redis_command(redis, NULL, skein_deadline_in(20 * MS_NS), "INCR", "late", NULL);
    OK(skein_child_kill(server, SIGCONT));
    MUST(DO(redis, "EXISTS", "late") == 0 &&
         rc == (last.integer ? -SKEIN_EUNKNOWN : -SKEIN_ETIMEDOUT));

    /* An error that a script makes up does not get it run again. */
    EQUAL(DO(redis, "EVAL", "redis.call('INCR', KEYS[1]) return {err='BUSY now'}", "1", "runs"),
          -SKEIN_EREFUSED);
    MUST(DO(redis, "GET", "runs") == 0 && strcmp(last.data, "1") == 0);
    skein_redis_close(redis);
}

static void
transactions_and_pipelines(void)
{
    struct skein_redis *redis = connect_redis(url, NULL);
    const struct skein_redis_step steps[] = {STEP(WORD("SET"), WORD("x"), WORD("1")),
                                             STEP(WORD("INCR"), WORD("x")), STEP(WORD("INCR"))};
    struct skein_redis_reply replies[3];
    struct skein_redis_watch *watch;
    OK(note_reply(skein_redis_exec(redis, NULL, steps, 2, fresh_reply(), patient())));
    MUST(last.count == 2 && last.elements[1].integer == 2);
    EQUAL(note_reply(skein_redis_exec(redis, NULL, steps, 3, fresh_reply(), patient())),
          -SKEIN_EREFUSED);
    MUST(strstr(last.data, "wrong number"));
    for (int disturbed = 0; disturbed < 2; disturbed++) {
        OK(skein_redis_watch_open(redis, &steps[0].argv[1], 1, &watch, NULL, patient()));
        OK(DO(redis, disturbed ? "INCR" : "GET", "x"));
        EQUAL(skein_redis_exec(redis, watch, steps, 2, NULL, patient()),
              disturbed ? -SKEIN_EBUSY : 0);
    }
    OK(skein_redis_watch_open(redis, &steps[0].argv[1], 1, &watch, NULL, patient()));
    skein_redis_watch_close(watch);
    EQUAL(skein_redis_pipeline(redis, steps, 3, replies, patient()), -SKEIN_EREFUSED);
    MUST(replies[1].integer == 2 && replies[2].type == SKEIN_REDIS_ERROR);
    for (size_t i = 0; i < 3; i++)
        skein_redis_reply_deinit(&replies[i]);
    skein_redis_close(redis);
}

static void
expect_message(struct skein_redis_subscriber *subscriber, const char *channel, const char *pattern)
{
    struct skein_redis_message message;
    OK(skein_redis_receive(subscriber, &message, patient()));
    MUST(!message.gap && strcmp(message.channel, channel) == 0 && strcmp(message.data, "hi") == 0);
    MUST(pattern ? message.pattern && strcmp(message.pattern, pattern) == 0 : !message.pattern);
}

static void
publish_and_subscribe(void)
{
    struct skein_redis_options options = patient_options();
    for (options.protocol = 2; options.protocol <= 3; options.protocol++) {
        struct skein_redis *redis = connect_redis(url, &options);
        struct skein_redis_subscriber *subscriber = skein_redis_subscriber_open(redis);
        struct skein_redis_message message;
        OK(skein_redis_subscribe(subscriber, SKEIN_REDIS_CHANNEL, "news", patient()));
        OK(DO(redis, "PUBLISH", "news", "hi"));
        OK(skein_redis_subscribe(subscriber, SKEIN_REDIS_PATTERN, "log.*", patient()));
        expect_message(subscriber, "news", NULL);
        EQUAL(skein_redis_receive(subscriber, &message, skein_deadline_in(MS_NS)),
              -SKEIN_ETIMEDOUT);
        OK(skein_redis_unsubscribe(subscriber, SKEIN_REDIS_CHANNEL, "news", patient()));
        OK(DO(redis, "CLIENT", "KILL", "TYPE", "pubsub"));
        MUST(skein_redis_receive(subscriber, &message, patient()) == 0 && message.gap);
        MUST(DO(redis, "PUBLISH", "news", "hi") == 0 && last.integer == 0);
        OK(DO(redis, "PUBLISH", "log.db", "hi"));
        expect_message(subscriber, "log.db", "log.*");
        skein_redis_subscriber_close(subscriber);
        skein_redis_close(redis);
    }
}

static int
straddle_restart(void *redis, size_t index)
{
    if (index == 0)
        EQUAL(skein_redis_command(redis, NULL, patient(), "INCR", "lost", NULL), -SKEIN_EUNKNOWN);
    if (index == 1)
        OK(skein_redis_command(redis, NULL, patient(), "GET", "lost", NULL));
    if (index == 2) {
        pause_ms(1);
        stop_process(&server, SIGKILL);
        start_server();
    }
    return 0;
}

static void
restart(void)
{
    struct skein_redis *redis = connect_redis(url, NULL);
    OK(DO(redis, "SET", "lost", "5"));
    OK(skein_child_kill(server, SIGSTOP));
    EVENTUALLY(is_stopped(skein_child_pid(server)));
    run_fibers(3, straddle_restart, redis);
    MUST(DO(redis, "GET", "lost") == 0 && last.type == SKEIN_REDIS_NULL);
    skein_redis_close(redis);
}

static void
silent_host_is_left(void)
{
    struct skein_child *spare = start_redis(3, (const char *[]){"--requirepass", "p@ss", NULL});
    struct skein_redis_options options = patient_options();
    options.silence_ns = 200 * MS_NS;
    options.connect_ns = 1000 * MS_NS;
    skein_redis_close(connect_redis(text("redis://:p%%40ss@127.0.0.1:%u", setting.port + 3), NULL));
    struct skein_redis *redis =
        connect_redis(text("%s,127.0.0.1:%u", url, setting.port + 3), &options);
    OK(skein_child_kill(server, SIGSTOP));
    EVENTUALLY(is_stopped(skein_child_pid(server)));
    OK(DO(redis, "INFO", "server"));
    MUST(strstr(last.data, text("tcp_port:%u", setting.port + 3)));
    OK(skein_child_kill(server, SIGCONT));
    skein_redis_close(redis);
    stop_process(&spare, SIGKILL);
}

static void
pause_server(void)
{
    OK(skein_child_kill(server, SIGSTOP));
    EVENTUALLY(is_stopped(skein_child_pid(server)));
}

/* If each call began a new attempt, a handshake that is slower than the calls would never end. */
static void
connecting_outlasts_its_callers(void)
{
    struct skein_redis *admin = connect_redis(url, NULL), *redis = connect_redis(url, NULL);
    struct skein_redis_subscriber *subscriber = skein_redis_subscriber_open(redis);
    struct skein_redis_message message;
    OK(skein_redis_subscribe(subscriber, SKEIN_REDIS_CHANNEL, "news", patient()));
    OK(DO(admin, "CLIENT", "KILL", "USER", "default"));
    pause_server();
    uint64_t before = redis_stats(redis).connect_count;
    for (int round = 0; round < 5 || redis_stats(redis).connect_count < before + 3; round++) {
        EQUAL(skein_redis_command(redis, NULL, skein_deadline_in(10 * MS_NS), "GET", "k", NULL),
              -SKEIN_ETIMEDOUT);
        EQUAL(skein_redis_command(redis, NULL, skein_deadline_in(10 * MS_NS), "BLPOP", "none",
                                  "0.01", NULL),
              -SKEIN_ETIMEDOUT);
        EQUAL(skein_redis_receive(subscriber, &message, skein_deadline_in(10 * MS_NS)),
              -SKEIN_ETIMEDOUT);
    }
    OK(skein_child_kill(server, SIGCONT));
    OK(DO(redis, "GET", "k"));
    OK(DO(redis, "BLPOP", "none", "0.01"));
    MUST(skein_redis_receive(subscriber, &message, patient()) == 0 && message.gap);
    EQUAL(redis_stats(redis).connect_count - before, 3);

    /* An attempt that is under way holds up neither unsubscribing nor closing. */
    OK(DO(admin, "CLIENT", "KILL", "USER", "default"));
    pause_server();
    EVENTUALLY(skein_redis_receive(subscriber, &message, skein_deadline_in(MS_NS)) < 0 &&
               redis_stats(redis).connect_count == before + 4);
    OK(skein_redis_unsubscribe(subscriber, SKEIN_REDIS_CHANNEL, "news", patient()));
    EQUAL(skein_redis_receive(subscriber, &message, skein_deadline_in(MS_NS)), -SKEIN_ETIMEDOUT);
    EQUAL(skein_redis_command(redis, NULL, skein_deadline_in(10 * MS_NS), "GET", "k", NULL),
          -SKEIN_ETIMEDOUT);
    skein_redis_subscriber_close(subscriber);
    skein_redis_close(redis);
    OK(skein_child_kill(server, SIGCONT));
    skein_redis_close(admin);
}

static void
many_subscriptions_are_renewed(void)
{
    struct skein_redis *redis = connect_redis(url, NULL);
    struct skein_redis_subscriber *subscriber = skein_redis_subscriber_open(redis);
    struct skein_redis_message message;
    for (int i = 0; i < 400; i++)
        OK(skein_redis_subscribe(subscriber, SKEIN_REDIS_CHANNEL, text("c%d", i % 300), patient()));
    for (int i = 0; i < 300; i += 3)
        OK(skein_redis_unsubscribe(subscriber, SKEIN_REDIS_CHANNEL, text("c%d", i), patient()));
    OK(skein_redis_subscribe(subscriber, SKEIN_REDIS_PATTERN, "c3", patient()));
    OK(DO(redis, "CLIENT", "KILL", "TYPE", "pubsub"));
    MUST(skein_redis_receive(subscriber, &message, patient()) == 0 && message.gap);
    MUST(DO(redis, "PUBSUB", "CHANNELS") == 0 && last.count == 200);
    OK(DO(redis, "PUBLISH", "c3", "hi"));
    expect_message(subscriber, "c3", "c3");
    skein_redis_subscriber_close(subscriber);
    skein_redis_close(redis);
}

/* The server holds the command back for longer than its timeout and silence_ns together. */
static void
blocking_outlasts_silence(void)
{
    struct skein_redis_options options = patient_options();
    options.silence_ns = 50 * MS_NS;
    struct skein_redis *admin = connect_redis(url, NULL), *redis = connect_redis(url, &options);
    OK(DO(admin, "RPUSH", "held", "job"));
    OK(DO(admin, "CLIENT", "PAUSE", "1500", "WRITE"));
    MUST(DO(redis, "BLPOP", "held", "0.01") == 0 && last.count == 2);
    skein_redis_close(redis);
    skein_redis_close(admin);
}

static void
wait_for_link(struct skein_redis *replica)
{
    EVENTUALLY(DO(replica, "INFO", "replication") == 0 && strstr(last.data, "link_status:up"));
}

/* The URL of the servers at the offsets @first to @last_offset. @query is empty or ends with &. */
static const char *
pair_url(const char *login, unsigned first, unsigned last_offset, const char *query)
{
    const char *hosts = text("127.0.0.1:%u", setting.port + first);
    if (last_offset > first)
        hosts = text("%s,127.0.0.1:%u", hosts, setting.port + last_offset);
    if (setting.uses_tls)
        return text("rediss://%s%s?%scacert=%s/ca.pem", login, hosts, query, setting.folder);
    return text("redis://%s%s?%sdb=0", login, hosts, query);
}

static struct skein_child *
start_pair_member(unsigned offset, struct skein_redis **out_admin)
{
    const char *folder = setting.folder;
    const char *args[] = {"--repl-diskless-sync-delay",
                          "0",
                          "--busy-reply-threshold",
                          "10",
                          "--dbfilename",
                          text("%u.rdb", offset),
                          "--port",
                          "0",
                          "--tls-port",
                          text("%u", setting.port + offset),
                          "--tls-replication",
                          "yes",
                          "--tls-auth-clients",
                          "no",
                          "--tls-cert-file",
                          text("%s/server.pem", folder),
                          "--tls-key-file",
                          text("%s/server.key", folder),
                          "--tls-ca-cert-file",
                          text("%s/ca.pem", folder),
                          NULL};
    if (!setting.uses_tls)
        args[6] = NULL;
    struct skein_child *child = start_redis(offset, args);
    /* An empty password is none. */
    *out_admin = connect_redis(pair_url(":@", offset, offset, ""), NULL);
    return child;
}

static bool
talks_to(struct skein_redis *redis, unsigned offset)
{
    OK(DO(redis, "INFO", "server"));
    return strstr(last.data, text("tcp_port:%u", setting.port + offset)) != NULL;
}

static void
stay_busy(void *redis)
{
    EQUAL(skein_redis_command(redis, NULL, patient(), "EVAL", "while true do end", "0", NULL),
          -SKEIN_EREFUSED);
}

/* A read waits for a busy primary, and is not answered by its replica. */
static void
outlast_a_script(struct skein_redis *redis, struct skein_redis *admin, unsigned offset)
{
    struct skein_redis *looper = connect_redis(pair_url("", offset, offset, ""), NULL);
    struct skein_scope scope;
    skein_scope_init(&scope);
    OK(skein_spawn(&scope, "busy", stay_busy, looper, SKEIN_STACK_SMALL));
    EVENTUALLY(skein_redis_command(redis, fresh_reply(), skein_deadline_in(300 * MS_NS), "GET", "k",
                                   NULL) == -SKEIN_ETIMEDOUT);
    /* A pipeline is not repeated, so it gets past the errors that other calls wait out. */
    EVENTUALLY(skein_redis_pipeline(admin,
                                    &(struct skein_redis_step)STEP(WORD("SCRIPT"), WORD("KILL")), 1,
                                    NULL, patient()) == 0);
    skein_scope_join(&scope);
    skein_redis_close(looper);
    EVENTUALLY(talks_to(redis, offset));
}

static void
failover(void)
{
    struct skein_redis *admins[2];
    struct skein_child *pair[] = {start_pair_member(4, &admins[0]),
                                  start_pair_member(5, &admins[1])};
    const struct skein_redis_step incr = STEP(WORD("INCR"), WORD("k"));
    OK(DO(admins[0], "REPLICAOF", "127.0.0.1", text("%u", setting.port + 5)));
    wait_for_link(admins[0]);
    MUST(DO(admins[0], "INCR", "k") == -SKEIN_EREFUSED && strstr(last.data, "READONLY"));
    struct skein_redis *redis = connect_redis(pair_url("", 4, 5, ""), NULL);
    MUST(talks_to(redis, 5));
    outlast_a_script(redis, admins[1], 5);
    for (unsigned round = 0; round < 3; round++) {
        unsigned next = round % 2;
        EVENTUALLY(DO(redis, "WAIT", "1", "0") == 0 && last.integer == 1);
        /* Here it is the refusal of a write that tells the client. */
        redis_link_wire(redis_node_for(redis, REDIS_NO_SLOT)->shared)->role_due_ns = SKEIN_NEVER;
        OK(DO(admins[next], "REPLICAOF", "NO", "ONE"));
        OK(DO(admins[!next], "REPLICAOF", "127.0.0.1", text("%u", setting.port + 4 + next)));
        if (round == 2)
            EQUAL(skein_redis_pipeline(redis, &incr, 1, NULL, patient()), -SKEIN_EREFUSED);
        OK(round == 0   ? DO(redis, "INCR", "k")
           : round == 1 ? skein_redis_exec(redis, NULL, &incr, 1, NULL, patient())
                        : skein_redis_pipeline(redis, &incr, 1, NULL, patient()));
    }
    MUST(DO(admins[0], "GET", "k") == 0 && strcmp(last.data, "3") == 0);

    /* WAIT counts a replica only if it has the write, which went over another connection. */
    const struct skein_redis_step steps[] = {incr, STEP(WORD("WAIT"), WORD("1"), WORD("50")), incr};
    struct skein_redis_reply replies[3];
    EVENTUALLY(DO(redis, "WAIT", "1", "0") == 0 && last.integer == 1);
    OK(skein_child_kill(pair[1], SIGSTOP));
    EVENTUALLY(is_stopped(skein_child_pid(pair[1])));
    OK(skein_redis_pipeline(redis, steps, 3, replies, patient()));
    MUST(replies[0].integer == 4 && replies[1].integer == 0 && replies[2].integer == 5);
    for (size_t i = 0; i < 3; i++)
        skein_redis_reply_deinit(&replies[i]);
    MUST(DO(redis, "DBSIZE") == 0 && last.integer == 1);
    OK(skein_child_kill(pair[1], SIGCONT));

    /* Without any primary, reads go on only if the URL allows that. */
    stop_process(&pair[0], SIGKILL);
    EQUAL(skein_redis_command(redis, NULL, skein_deadline_in(200 * MS_NS), "GET", "k", NULL),
          -SKEIN_ETIMEDOUT);
    skein_redis_close(redis);
    redis = connect_redis(pair_url("", 4, 5, "replica_reads=true&"), NULL);
    MUST(talks_to(redis, 5));
    skein_redis_close(redis);
    skein_redis_close(admins[0]);
    skein_redis_close(admins[1]);
    stop_process(&pair[1], SIGKILL);
}

static int
write_and_wait(void *redis, size_t index)
{
    static unsigned written_count;
    OK(skein_redis_command(redis, NULL, patient(), "INCR", "order", NULL));
    if (++written_count == 2)
        OK(skein_redis_command(redis, NULL, patient(), "CLIENT", "KILL", "TYPE", "normal", "SKIPME",
                               "no", NULL));
    EVENTUALLY(((struct skein_redis *)redis)->writes.loss_epoch != 0);
    EQUAL(skein_redis_command(redis, NULL, patient(), "WAIT", "1", "0", NULL), -SKEIN_EUNKNOWN);
    OK(skein_redis_command(redis, NULL, patient(), "INCR", "order", NULL));
    return skein_redis_command(redis, NULL, patient(), "WAIT", "1", "0", NULL);
}

/* The user may not run ROLE. Neither client writes after the switchover, so nothing is refused. */
static void
demoted_primary_is_left(void)
{
    struct skein_redis *admins[2];
    struct skein_child *pair[] = {start_pair_member(7, &admins[0]),
                                  start_pair_member(8, &admins[1])};
    char both[512];
    snprintf(both, sizeof(both), "%s", pair_url("narrow:word@", 7, 8, ""));
    for (size_t i = 0; i < 2; i++)
        OK(DO(admins[i], "ACL", "SETUSER", "narrow", "on", ">word", "~*", "&*", "+@all", "-role"));
    OK(DO(admins[1], "REPLICAOF", "127.0.0.1", text("%u", setting.port + 7)));
    wait_for_link(admins[1]);
    /* Each fiber learns that its write may be lost, although the other has been told before. */
    struct skein_redis *writer = connect_redis(both, NULL), *reader = connect_redis(both, NULL);
    run_fibers(2, write_and_wait, writer);

    struct skein_redis *publisher = connect_redis(both, NULL);
    struct skein_redis_subscriber *subscriber = skein_redis_subscriber_open(admins[1]);
    OK(skein_redis_subscribe(subscriber, SKEIN_REDIS_CHANNEL, "news", patient()));
    MUST(talks_to(reader, 7) && DO(writer, "INCR", "order") == 0);
    /* No regular question tells the publishers in time. Only the late one may run ROLE. */
    struct skein_redis *late = connect_redis(pair_url("", 7, 8, ""), NULL);
    struct skein_redis_subscriber *local = skein_redis_subscriber_open(admins[0]);
    OK(skein_redis_subscribe(local, SKEIN_REDIS_CHANNEL, "local", patient()));
    redis_link_wire(redis_node_for(publisher, REDIS_NO_SLOT)->shared)->role_due_ns = SKEIN_NEVER;
    redis_link_wire(redis_node_for(late, REDIS_NO_SLOT)->shared)->role_due_ns = SKEIN_NEVER;
    OK(DO(admins[1], "REPLICAOF", "NO", "ONE"));
    OK(DO(admins[0], "REPLICAOF", "127.0.0.1", text("%u", setting.port + 8)));
    const struct skein_redis_step messages[] = {STEP(WORD("PUBLISH"), WORD("local"), WORD("hi")),
                                                STEP(WORD("PUBLISH"), WORD("news"), WORD("hi"))};
    struct skein_redis_reply replies[2];
    EQUAL(skein_redis_pipeline(late, messages, 2, replies, patient()), -SKEIN_EUNKNOWN);
    for (size_t i = 0; i < 2; i++) {
        MUST(replies[i].type == SKEIN_REDIS_ERROR && strstr(replies[i].data, "replica"));
        skein_redis_reply_deinit(&replies[i]);
    }
    skein_redis_subscriber_close(local);
    skein_redis_close(late);
    EQUAL(DO(writer, "WAIT", "1", "0"), -SKEIN_EUNKNOWN);
    MUST(DO(publisher, "PUBLISH", "news", "hi") == 0 && last.integer == 1);
    expect_message(subscriber, "news", NULL);
    EVENTUALLY(talks_to(reader, 8));
    MUST(DO(admins[0], "PUBLISH", "news", "hi") == -SKEIN_EREFUSED && strstr(last.data, "replica"));
    skein_redis_subscriber_close(subscriber);
    skein_redis_close(publisher);
    skein_redis_close(reader);
    skein_redis_close(writer);
    for (size_t i = 0; i < 2; i++) {
        skein_redis_close(admins[i]);
        stop_process(&pair[i], SIGKILL);
    }
}

static void
read_from_now(void *redis)
{
    EQUAL(skein_redis_command(redis, NULL, patient(), "XREAD", "BLOCK", "0", "STREAMS", "a", "b",
                              "0", "$", NULL),
          -SKEIN_ECLOSED);
}

static void
stream_position_is_not_lost_silently(void)
{
    struct skein_redis *admin = connect_redis(url, NULL), *redis = connect_redis(url, NULL);
    struct skein_scope scope;
    skein_scope_init(&scope);
    OK(skein_spawn(&scope, "read", read_from_now, redis, SKEIN_STACK_SMALL));
    EVENTUALLY(DO(admin, "INFO", "clients") == 0 && strstr(last.data, "blocked_clients:1"));
    OK(DO(admin, "CLIENT", "KILL", "TYPE", "normal"));
    skein_scope_join(&scope);
    skein_redis_close(redis);
    skein_redis_close(admin);
}

static void
blocking_ends_on_a_frozen_server(void)
{
    struct skein_redis *redis = connect_redis(url, NULL);
    OK(DO(redis, "BLPOP", "none", "0.01"));
    redis->options.silence_ns = 50 * MS_NS;
    pause_server();
    EQUAL(skein_redis_command(redis, NULL, SKEIN_NEVER, "BLPOP", "none", "0.01", NULL),
          -SKEIN_EUNKNOWN);
    OK(skein_child_kill(server, SIGCONT));
    skein_redis_close(redis);
}

/* A proxy that knows two commands, and closes the connection at any other. */
static void
serve_strictly(void *stream)
{
    char in[256] = "";
    while (skein_stream_read(stream, in, sizeof(in) - 1, SKEIN_NEVER) > 0 &&
           (strstr(in, "\nPING\r") || strstr(in, "\nSET\r")) &&
           skein_stream_write(stream, "+OK\r\n", 5, SKEIN_NEVER) == 0)
        memset(in, 0, sizeof(in));
    skein_stream_close(stream);
}

static void
accept_strictly(void *listener)
{
    struct skein_scope scope;
    skein_scope_init(&scope);
    for (int handle; (handle = skein_socket_accept(*(int *)listener, NULL, SKEIN_NEVER)) >= 0;)
        OK(skein_spawn(&scope, "proxy", serve_strictly, skein_stream_from_socket(handle),
                       SKEIN_STACK_SMALL));
    skein_scope_join(&scope);
}

static void
writes_pass_a_strict_proxy(void)
{
    struct skein_addr addr = {.ip = {[10] = 0xff, [11] = 0xff, [12] = 127, [15] = 1}};
    struct skein_scope scope;
    int listener = skein_socket_listen(&addr, 16);
    OK(skein_socket_local_addr(listener, &addr));
    skein_scope_init(&scope);
    OK(skein_spawn(&scope, "proxy", accept_strictly, &listener, SKEIN_STACK_SMALL));
    OK(try_url(text("redis://127.0.0.1:%u", addr.port), ""));
    OK(try_url(text("redis://127.0.0.1:%u,127.0.0.1:%u", addr.port, setting.port + 2), ""));
    skein_scope_cancel(&scope);
    skein_scope_join(&scope);
    OK(skein_close(listener));
}

static void
wait_forever(void *redis)
{
    EQUAL(skein_redis_command(redis, NULL, patient(), "WAIT", "1", "0", NULL), -SKEIN_ECANCELED);
}

static void
wait_holds_up_nobody(void)
{
    struct skein_redis *redis = connect_redis(url, NULL);
    struct skein_scope scope;
    skein_scope_init(&scope);
    OK(skein_spawn(&scope, "wait", wait_forever, redis, SKEIN_STACK_SMALL));
    EVENTUALLY(DO(redis, "INFO", "clients") == 0 && strstr(last.data, "blocked_clients:1"));
    skein_scope_cancel(&scope);
    skein_scope_join(&scope);
    EQUAL(DO(redis, "WAIT"), -SKEIN_EREFUSED);
    /* A user who may write only some keys can still wait. */
    OK(DO(redis, "ACL", "SETUSER", "narrow", "on", ">word", "+@all", "~mine:*"));
    skein_redis_close(redis);
    redis = connect_redis(text("redis://narrow:word@127.0.0.1:%u", setting.port), NULL);
    MUST(DO(redis, "WAIT", "0", "0") == 0 && last.type == SKEIN_REDIS_INTEGER);
    skein_redis_close(redis);
}

static void
server_cannot_save(void)
{
    struct skein_redis *admin;
    struct skein_child *child = start_pair_member(6, &admin);
    OK(mkdir(text("%s/6.rdb", setting.folder), 0700));
    OK(DO(admin, "CONFIG", "SET", "save", "3600 1"));
    OK(DO(admin, "BGSAVE"));
    EVENTUALLY(DO(admin, "PING") == -SKEIN_EREFUSED);
    struct skein_redis *redis = connect_redis(pair_url("", 6, 6, ""), NULL);
    OK(DO(redis, "GET", "k"));
    MUST(DO(redis, "SET", "k", "v") == -SKEIN_EREFUSED && strstr(last.data, "MISCONF"));
    skein_redis_close(redis);
    skein_redis_close(admin);
    stop_process(&child, SIGKILL);
}

static void
blame_and_spans(void)
{
    struct skein_redis *redis = connect_redis(url, NULL);
    OK(DO(redis, "set", "blamed", "text"));
    EQUAL(DO(redis, "LPOP", "blamed"), -SKEIN_EREFUSED);
    const struct failure *failure = failure_find(-SKEIN_EREFUSED);
    MUST(failure && strstr(failure->cause, "WRONGTYPE"));
    MUST(DO(redis, "NOSUCH", "secret") == -SKEIN_EREFUSED && strstr(last.data, "secret"));
    MUST(!strstr(failure_find(-SKEIN_EREFUSED)->cause, "secret"));
    const struct skein_redis_step step = STEP(WORD("DEL"), WORD("blamed"));
    OK(skein_redis_pipeline(redis, &step, 1, NULL, patient()));
    OK(skein_redis_exec(redis, NULL, &step, 1, NULL, patient()));
    MUST(has_span("SET", false) && has_span("LPOP", true));
    MUST(has_span("PIPELINE", false) && has_span("MULTI", false));
    skein_redis_close(redis);
}

void
test_redis(void)
{
    static const struct test_case cases[] = {
        CASE(test_redis_codec),
        CASE(test_redis_trickle),
        CASE(urls),
        CASE(replies),
        CASE(blame_and_spans),
        CASE(automatic_pipelining),
        CASE(blocking_and_timeouts),
        CASE(groups_named_like_options),
        CASE(transactions_and_pipelines),
        CASE(publish_and_subscribe),
        CASE(restart),
        CASE(silent_host_is_left),
        CASE(connecting_outlasts_its_callers),
        CASE(many_subscriptions_are_renewed),
        CASE(blocking_outlasts_silence),
        CASE(blocking_ends_on_a_frozen_server),
        CASE(stream_position_is_not_lost_silently),
        CASE(writes_pass_a_strict_proxy),
        CASE(failover),
        CASE(demoted_primary_is_left),
        CASE(wait_holds_up_nobody),
        CASE(server_cannot_save),
    };
    snprintf(url, sizeof(url), "redis://:p%%40ss@127.0.0.1:%u", setting.port);
    start_server();
    run_cases(cases, BASE_COUNT_OF(cases));
    stop_process(&server, SIGKILL);
    fresh_reply();
}
