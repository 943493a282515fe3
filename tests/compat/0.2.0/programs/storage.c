/* SPDX-License-Identifier: Apache-2.0 */
/* A configuration file, SQLite with migrations, and the Redis client against a scripted server.
 * Links with skein. */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <skein/config.h>
#include <skein/core.h>
#include <skein/db.h>
#include <skein/redis.h>
#include <skein/stream.h>

#define SECOND UINT64_C(1000000000)
#define SOON skein_deadline_in(10 * SECOND)
#define CHECK(condition)                                                    \
    do {                                                                    \
        if (!(condition)) {                                                 \
            fprintf(stderr, "%s:%d: %s\n", __FILE__, __LINE__, #condition); \
            exit(1);                                                        \
        }                                                                   \
    } while (0)

static char folder[256];

static const char *
put_file(const char *name, const char *text)
{
    static char path[512];
    snprintf(path, sizeof path, "%s/%s", folder, name);
    CHECK(skein_file_store(path, text, strlen(text), 0600) == 0);
    return path;
}

struct settings {
    const char *file, *name;
    uint32_t workers;
    uint64_t lease_ns;
};

static void
changed(void *owner, const void *settings)
{
    *(uint32_t *)owner = ((const struct settings *)settings)->workers;
}

static void
check_config(void)
{
    static const struct skein_option options[] = {
        {"config", "FILE", NULL, "A file.", skein_option_file,
         SKEIN_OPTION_FIELD(struct settings, file)},
        {"name", "TEXT", "none", "A name.", skein_option_text,
         SKEIN_OPTION_FIELD(struct settings, name)},
        {"workers", "N", "4", "Workers.", skein_option_number,
         SKEIN_OPTION_FIELD(struct settings, workers), 1, 64, .live = true},
        {"lease-ms", "MS", "100", "A lease.", skein_option_number,
         SKEIN_OPTION_FIELD(struct settings, lease_ns), 1, 60000, 1000000}};
    static const struct skein_config_schema schema = {
        .options = options, .option_count = 4, .settings_bytes = sizeof(struct settings)};
    char path[512], why[512];
    strcpy(path, put_file("app.toml", "name = \"file\"\nworkers = 8\nlease-ms = \"5s\"\n"));
    char *argv[] = {"--config", path, "--name", "flag"};
    struct settings settings = {0};
    struct skein_config_entry entry;
    struct skein_config *config = skein_config_open(&schema);
    CHECK(skein_config_load(config, 4, argv, &settings, NULL) == 0);
    CHECK(strcmp(settings.name, "flag") == 0 && settings.workers == 8 &&
          settings.lease_ns == 5 * SECOND);
    CHECK(skein_config_get(config, "workers", &entry) == 0);
    CHECK(entry.source == SKEIN_CONFIG_FILE && entry.line == 2);
    skein_config_on_change(config, changed, &settings.workers);
    CHECK(skein_config_set(config, &(struct skein_setting){"workers", "99"}, 1, why) ==
          -SKEIN_EINVALID);
    CHECK(skein_config_set(config, &(struct skein_setting){"name", "x"}, 1, why) ==
          -SKEIN_EREFUSED);
    put_file("app.toml", "name = \"file\"\nworkers = 9\nlease-ms = \"5s\"\n");
    CHECK(skein_config_reload(config) == 1 && settings.workers == 9);
    skein_config_close(config);
}

static int
insert(struct skein_db *db, void *name)
{
    struct skein_db_value params[] = {skein_db_text(name), skein_db_int(7)};
    int64_t rc = skein_db_exec(db, "INSERT INTO jobs VALUES ($1, $2)", params, 2, SOON);
    return rc < 0 ? (int)rc : 0;
}

static void
check_sqlite(void)
{
    char url[512], migrations[512];
    struct skein_db_pool *pool;
    struct skein_db *db;
    struct skein_db_row row;
    snprintf(url, sizeof url, "sqlite:%s/app.db", folder);
    snprintf(migrations, sizeof migrations, "%s/migrations", folder);
    CHECK(skein_file_mkdir(migrations, 0700) == 0);
    put_file("migrations/1_jobs.sql", "CREATE TABLE jobs (name TEXT PRIMARY KEY, cost INTEGER);\n");
    CHECK(skein_db_pool_open(&pool, url, NULL, NULL) == 0);
    CHECK(skein_db_acquire(pool, &db, NULL, SOON) == 0);
    CHECK(skein_db_migrate(db, migrations, SOON) == 1 &&
          skein_db_migrate(db, migrations, SOON) == 0);
    CHECK(skein_db_transact(pool, 0, insert, "a", NULL, SOON) == 0);
    CHECK(skein_db_transact(pool, 0, insert, "a", NULL, SOON) == -SKEIN_EEXIST);
    CHECK(skein_db_begin(db, 0, SOON) == 0 && insert(db, "b") == 0);
    skein_db_rollback(db);
    CHECK(skein_db_get(db, "SELECT count(*), sum(cost), min(name) FROM jobs", NULL, 0, &row,
                       SOON) == 1);
    CHECK(row.values[0].integer == 1 && row.values[1].integer == 7 &&
          strcmp(row.values[2].data, "a") == 0);
    skein_db_release(db);
    skein_db_pool_close(pool);
}

/* Answers each command by its name alone. */
static void
scripted_redis(void *listener)
{
    struct skein_addr peer;
    struct skein_stream_reader reader;
    char buffer[1024];
    const char *line;
    int handle = skein_socket_accept(*(int *)listener, &peer, SOON);
    CHECK(handle >= 0);
    struct skein_stream *stream = skein_stream_from_socket(handle);
    skein_stream_reader_init(&reader, stream, buffer, sizeof buffer);
    while (skein_stream_reader_until(&reader, '\n', &line, SOON) > 0) {
        const char *reply = "-ERR unknown command\r\n";
        for (int i = 0, count = 2 * atoi(line + 1); i < count; i++) {
            CHECK(skein_stream_reader_until(&reader, '\n', &line, SOON) > 0);
            if (i == 1 && strncmp(line, "PING\r", 5) == 0)
                reply = "+PONG\r\n";
            if (i == 1 && strncmp(line, "INCR\r", 5) == 0)
                reply = ":42\r\n";
            if (i == 1 && strncmp(line, "MGET\r", 5) == 0)
                reply = "*2\r\n$5\r\nhello\r\n$-1\r\n";
        }
        CHECK(skein_stream_write(stream, reply, strlen(reply), SOON) == 0);
    }
    skein_stream_close(stream);
}

static void
check_redis(void)
{
    struct skein_addr addr = {.ip = {[10] = 255, 255, 127, 0, 0, 1}};
    struct skein_scope scope;
    struct skein_redis *redis;
    struct skein_redis_reply reply;
    char url[64], why[256];
    int listener = skein_socket_listen(&addr, 4);
    CHECK(listener >= 0 && skein_socket_local_addr(listener, &addr) == 0);
    skein_scope_init(&scope);
    CHECK(skein_spawn(&scope, "redis", scripted_redis, &listener, SKEIN_STACK_SMALL) == 0);
    snprintf(url, sizeof url, "redis://127.0.0.1:%u", addr.port);
    CHECK(skein_redis_open(&redis, url, NULL, why, SOON) == 0);
    CHECK(skein_redis_command(redis, &reply, SOON, "INCR", "n", NULL) == 0 && reply.integer == 42);
    skein_redis_reply_deinit(&reply);
    CHECK(skein_redis_command(redis, &reply, SOON, "MGET", "a", "b", NULL) == 0 &&
          reply.count == 2);
    CHECK(strcmp(reply.elements[0].data, "hello") == 0 &&
          reply.elements[1].type == SKEIN_REDIS_NULL);
    skein_redis_reply_deinit(&reply);
    CHECK(skein_redis_command(redis, &reply, SOON, "GET", "a", NULL) == -SKEIN_EREFUSED);
    CHECK(reply.type == SKEIN_REDIS_ERROR && strstr(reply.data, "unknown command"));
    skein_redis_reply_deinit(&reply);
    skein_redis_close(redis);
    skein_scope_join(&scope);
    skein_close(listener);
}

static int
run(void *arg)
{
    check_config();
    check_sqlite();
    check_redis();
    return skein_file_remove_tree(folder);
}

int
main(void)
{
    struct skein_runtime_options options = {.shard_count = 1};
    char why[SKEIN_WHY_BYTES];
    int result;
    snprintf(folder, sizeof folder, "%s/storage-XXXXXX",
             getenv("TMPDIR") ? getenv("TMPDIR") : "/tmp");
    CHECK(mkdtemp(folder) != NULL);
    CHECK(skein_runtime_run(&options, run, NULL, &result, why) == 0 && result == 0);
    puts("ok");
    return 0;
}
