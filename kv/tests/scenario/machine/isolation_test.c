/* SPDX-License-Identifier: Apache-2.0 */
/*
 * What transactions and scripts stand on, for generated calls of every command:
 *
 * - A change of a key shows in its digest for WATCH and in its version, and a read shows in
 * neither.
 * - Trying commands on a copy gives their real reply, and changes nothing.
 * - A script that is stopped leaves nothing, not even for the next script of its batch.
 */
#include <string.h>

#include "kv/command/command.h"
#include "kv/machine/txn_commands.h"
#include "kv/rdb/rdb.h"
#include "kv/sim/commands/reference.h"
#include "tests/scenario/fixture/store.h"

#define ROUND_COUNT 12
#define KEY_COUNT_MAX 8
/* Where a version is in the bulk string of KV_INTERNAL_FETCH. */
#define VERSION_AT 21

struct model {
    struct sim_generator generator;
    struct rig rig, twin; /* the twin runs no script that is stopped, and tries nothing */
};

/* What a coordinator or a watching client remembers of a key. */
struct sight {
    struct wire_writer value;
    uint8_t digest[KV_DIGEST_BYTES];
    uint64_t version, version_of_all;
};

static uint64_t
version_of(struct rig *rig, uint8_t op, struct kv_arg key)
{
    uint8_t name = KV_INTERNAL_FETCH;
    rig_add(rig, (struct kv_arg[]){{&name, 1}, {&op, 1}, key}, op == KV_FETCH_VERSIONS ? 3 : 2);
    return wire_load((const uint8_t *)strchr(rig_query(rig), '\n') + 1 + VERSION_AT, 8);
}

static struct sight
look(struct rig *rig, struct kv_arg key)
{
    uint8_t name = KV_INTERNAL_GUARD, mode = KV_GUARD_DIGEST;
    struct rdb_writer writer = {.flush_bytes = SIZE_MAX};
    struct keyspace_entry entry;
    if (kv_keyspace_get(rig->keys, key, &entry)) {
        wire_put_u64(&writer.out, entry.expiry_ms);
        rdb_write_value(&writer, rig->keys, key, &entry);
        kv_keyspace_entry_deinit(&entry);
    }
    struct sight sight = {.value = writer.out, .version = version_of(rig, KV_FETCH_VERSIONS, key)};
    sight.version_of_all = version_of(rig, KV_FETCH_DB_VERSION, key);
    rig_add(rig, (struct kv_arg[]){{&name, 1}, {&mode, 1}, key}, 3);
    memcpy(sight.digest, rig_query(rig) + strlen("*1\r\n$16\r\n"), sizeof sight.digest);
    EXPECT_THAT((sight.version & 1) == (sight.value.count == 0), "a version errs on existence");
    return sight;
}

static bool
is_equal(const struct wire_writer *a, const struct wire_writer *b)
{
    return a->count == b->count && (a->count == 0 || memcmp(a->data, b->data, a->count) == 0);
}

enum since { READ, WRITTEN, TOUCHED };

/* Frees @before. TOUCHED: it has changed meanwhile, even if it is as it was. */
static void
compare(struct rig *rig, struct kv_arg key, struct sight *before, enum since since,
        const char *what)
{
    uint8_t name = KV_INTERNAL_GUARD, mode = KV_GUARD_LOOK;
    struct sight now = look(rig, key);
    rig_add(rig, (struct kv_arg[]){{&name, 1}, {&mode, 1}, key, {before->digest, KV_DIGEST_BYTES}},
            4);
    bool is_guarded = rig_query(rig)[1] == '1', is_versioned = now.version == before->version;
    if (since == TOUCHED || !is_equal(&now.value, &before->value))
        EXPECT_THAT(since != READ && !is_guarded && !is_versioned, "%s goes unnoticed", what);
    if (since == READ)
        EXPECT_THAT(is_guarded && is_versioned && now.version_of_all == before->version_of_all,
                    "%s counts as a change", what);
    if ((now.version ^ before->version) & 1)
        EXPECT_THAT(now.version_of_all != before->version_of_all, "%s hides a key's life", what);
    wire_writer_deinit(&now.value);
    wire_writer_deinit(&before->value);
}

static void
apply_to_both(struct model *model, struct sim_request *request)
{
    rig_add(&model->rig, request->argv, request->argc);
    rig_add(&model->twin, request->argv, request->argc);
    rig_apply(&model->rig);
    rig_apply(&model->twin);
}

static void
check_watch(struct model *model, const struct kv_command *command, struct sim_request *request)
{
    struct kv_key_range range = kv_command_keys(command, request->argv, request->argc);
    uint32_t count = kv_key_count(range) < KEY_COUNT_MAX ? kv_key_count(range) : KEY_COUNT_MAX;
    struct sight sights[KEY_COUNT_MAX];
    for (uint32_t i = 0; i < count; i++)
        sights[i] = look(&model->rig, request->argv[kv_key_at(range, i)]);
    apply_to_both(model, request);
    for (uint32_t i = 0; i < count; i++)
        compare(&model->rig, request->argv[kv_key_at(range, i)], &sights[i],
                command->kind == KV_WRITE ? WRITTEN : READ, command->name);
}

static void
check_try(struct model *model, const struct sim_request *fill, const struct sim_request *request,
          const char *what)
{
    struct rig *rig = &model->rig;
    uint8_t name = KV_INTERNAL_TRY;
    struct wire_writer tried = {0};
    rig_add(rig, fill->argv, fill->argc);
    rig_add(rig, request->argv, request->argc);
    struct wire_writer batch = rig->batch;
    rig->batch = (struct wire_writer){0};
    rig_add(rig, (struct kv_arg[]){{&name, 1}, {batch.data, batch.count}}, 2);
    rig_query(rig);
    wire_put_raw(&tried, rig->reply.data, rig->reply.count);
    for (struct rig *one = rig; one; one = one == rig ? &model->twin : NULL) {
        rig_add(one, fill->argv, fill->argc);
        rig_apply(one);
        rig_add(one, request->argv, request->argc);
        rig_apply(one);
    }
    EXPECT_THAT(is_equal(&tried, &rig->reply), "%s replies otherwise on a copy", what);
    wire_writer_deinit(&batch);
    wire_writer_deinit(&tried);
}

static void
add_script(struct rig *rig, const char *text, const struct sim_request *inner)
{
    struct sim_request request = {0};
    sim_request_word(&request, "EVAL");
    sim_request_word(&request, text);
    sim_request_word(&request, "0");
    for (uint32_t i = 0; i < inner->argc; i++)
        sim_request_add(&request, inner->argv[i].data, inner->argv[i].count);
    rig_add(rig, request.argv, request.argc);
    sim_request_deinit(&request);
}

static void
check_undo(struct model *model, const struct sim_request *fill, const struct sim_request *request,
           const char *what)
{
    static const char plain[] = "return redis.pcall(unpack(ARGV))";
    static const char *const stopped[] = {
        "redis.pcall(unpack(ARGV)) redis.pcall(unpack(ARGV)) return ('x'):rep(70000)",
        "redis.pcall(unpack(ARGV)) redis.call('flushall') redis.pcall(unpack(ARGV)) "
        "return ('x'):rep(70000)",
        "for i = 1, 140 do redis.call('rpush', 'undone', i) redis.call('incr', 'counted') end "
        "redis.pcall(unpack(ARGV)) redis.pcall(unpack(ARGV)) return ('x'):rep(70000)"};
    uint64_t dice = prng_below(&model->generator.random, 16);
    for (struct rig *one = &model->rig; one; one = one == &model->rig ? &model->twin : NULL) {
        add_script(one, plain, fill);
        add_script(one,
                   one == &model->rig ? stopped[dice < 3 ? dice : 0] : "return ('x'):rep(70000)",
                   request);
        add_script(one, plain, request);
        rig_write(one,
                  "EVAL 'return {redis.call(\"dbsize\"), redis.call(\"get\", \"counted\")}' 0");
        rig_apply(one);
    }
    EXPECT_THAT(is_equal(&model->rig.reply, &model->twin.reply), "a stopped %s is seen", what);
}

static bool
is_repeatable(const struct kv_command *command)
{
    return command->kind != KV_LOCAL && !command->publishes && !command->script &&
           !strstr(command->name, "eval") && !strstr(command->name, "rand") &&
           !strstr("spop memory script function", command->name);
}

static void
check_command(uint64_t seed, const struct kv_command *command)
{
    struct model model;
    sim_generator_init(&model.generator, seed);
    rig_open(&model.rig);
    rig_open(&model.twin);
    model.rig.context.admin = model.twin.context.admin = true;
    /* A result beyond this limit is the quickest way to have a script stopped. */
    model.rig.limits.reply_bytes_max = model.twin.limits.reply_bytes_max = 1 << 16;
    model.generator.wall_ms = model.rig.time_ms;
    for (int i = 0; i < 16 + ROUND_COUNT; i++) {
        struct sim_request fill = {0}, request = {0};
        sim_generate_fill(&model.generator, i % 8 ? SIM_SMALL_FILL_COUNT : 200, &fill);
        sim_generate(&model.generator, command, &request);
        if (i < 16 || !kv_command_arity_ok(command, request.argc))
            apply_to_both(&model, &fill);
        else if (i % 3 == 0)
            check_try(&model, &fill, &request, command->name);
        else if (i % 3 == 1)
            check_undo(&model, &fill, &request, command->name);
        else
            check_watch(&model, command, &request);
        sim_request_deinit(&fill);
        sim_request_deinit(&request);
    }
    EXPECT_THAT(sim_state_checksum(model.rig.keys) == sim_state_checksum(model.twin.keys),
                "a tried or stopped %s has left something", command->name);
    rig_close(&model.rig);
    rig_close(&model.twin);
    sim_generator_deinit(&model.generator);
}

/* A key that is changed and changed back has changed too. */
STORE_SCENARIO(check_round_trips)
{
    static const char *const trips[][3] = {{"DEL k", "SET k v", "DEL k"},
                                           {"DEL k", "RPUSH k v", "LPOP k"},
                                           {"DEL k", "SET k v", "RENAME k other"},
                                           {"DEL k", "SET k v", "PEXPIRE k 0"},
                                           {"SET k v", "SET k w", "SET k v"},
                                           {"SET k v", "DEL k", "SET k v"},
                                           {"SET k v", "EXPIRE k 5", "PERSIST k"},
                                           {"SETRANGE k 9999 v", "SETBIT k 0 1", "SETBIT k 0 0"},
                                           {"SADD k a", "SADD k b", "SREM k b"}};
    const struct kv_arg key = {(const uint8_t *)"k", 1};
    for (size_t i = 0; i < BASE_COUNT_OF(trips); i++) {
        struct rig rig;
        rig_open(&rig);
        RIG_CALL(&rig, "%s", trips[i][0]);
        struct sight sight = look(&rig, key);
        RIG_CALL(&rig, "%s", trips[i][1]);
        RIG_CALL(&rig, "%s", trips[i][2]);
        compare(&rig, key, &sight, TOUCHED, trips[i][2]);
        /* What came before a look does not count. */
        sight = look(&rig, key);
        compare(&rig, key, &sight, READ, "an earlier write");
        rig_close(&rig);
    }
}

STORE_SCENARIO(isolation)
{
    const struct kv_command *command;
    for (size_t i = 0; (command = kv_command_at(i)); i++)
        if (is_repeatable(command))
            check_command(scenario.seed * SIM_COMMANDS_MAX + i, command);
}
