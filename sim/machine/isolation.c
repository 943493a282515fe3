/* SPDX-License-Identifier: Apache-2.0 */
/*
 * What transactions and scripts stand on, for generated calls of every command:
 *
 * - A change of a key shows in its digest for WATCH and in its stamp, and a read shows in neither.
 * - Trying commands on a copy gives their real reply, and changes nothing.
 * - A script that is stopped leaves nothing, not even for the next script of its batch.
 */
#include <string.h>

#include "kv/machine/share.h"
#include "kv/rdb/rdb.h"
#include "sim/commands/reference.h"
#include "sim/machine/rig.h"

#define ROUND_COUNT 12
#define KEY_COUNT_MAX 8
/* Where a stamp is in the bulk string of KV_INTERNAL_SHARE. */
#define STAMP_AT 21

struct scene {
    struct sim_generator generator;
    struct sim_rig rig, twin; /* the twin runs no script that is stopped, and tries nothing */
};

/* What a coordinator or a watching client remembers of a key. */
struct sight {
    struct wire_writer value;
    uint8_t digest[KV_DIGEST_BYTES];
    uint64_t stamp, stamp_of_all;
};

static uint64_t
stamp_of(struct sim_rig *rig, uint8_t op, struct kv_arg key)
{
    uint8_t name = KV_INTERNAL_SHARE;
    sim_rig_add(rig, (struct kv_arg[]){{&name, 1}, {&op, 1}, key}, op == KV_SHARE_STAMPS ? 3 : 2);
    return wire_load((const uint8_t *)strchr(sim_rig_query(rig), '\n') + 1 + STAMP_AT, 8);
}

static struct sight
look(struct sim_rig *rig, struct kv_arg key)
{
    uint8_t name = KV_INTERNAL_GUARD, mode = KV_GUARD_DIGEST;
    struct rdb_writer writer = {.flush_bytes = SIZE_MAX};
    struct keyspace_entry entry;
    if (kv_keyspace_get(rig->keys, key, &entry)) {
        wire_put_u64(&writer.out, entry.expiry_ms);
        rdb_write_value(&writer, rig->keys, key, &entry);
        kv_keyspace_entry_deinit(&entry);
    }
    struct sight sight = {.value = writer.out, .stamp = stamp_of(rig, KV_SHARE_STAMPS, key)};
    sight.stamp_of_all = stamp_of(rig, KV_SHARE_STAMP_ALL, key);
    sim_rig_add(rig, (struct kv_arg[]){{&name, 1}, {&mode, 1}, key}, 3);
    memcpy(sight.digest, sim_rig_query(rig) + strlen("*1\r\n$16\r\n"), sizeof sight.digest);
    sim_rig_require((sight.stamp & 1) == (sight.value.count == 0), "a stamp errs on existence");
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
compare(struct sim_rig *rig, struct kv_arg key, struct sight *before, enum since since,
        const char *what)
{
    uint8_t name = KV_INTERNAL_GUARD, mode = KV_GUARD_LOOK;
    struct sight now = look(rig, key);
    sim_rig_add(
        rig, (struct kv_arg[]){{&name, 1}, {&mode, 1}, key, {before->digest, KV_DIGEST_BYTES}}, 4);
    bool is_guarded = sim_rig_query(rig)[1] == '1', is_stamped = now.stamp == before->stamp;
    if (since == TOUCHED || !is_equal(&now.value, &before->value))
        sim_rig_require(since != READ && !is_guarded && !is_stamped, "%s goes unnoticed", what);
    if (since == READ)
        sim_rig_require(is_guarded && is_stamped && now.stamp_of_all == before->stamp_of_all,
                        "%s counts as a change", what);
    if ((now.stamp ^ before->stamp) & 1)
        sim_rig_require(now.stamp_of_all != before->stamp_of_all, "%s hides a key's life", what);
    wire_writer_deinit(&now.value);
    wire_writer_deinit(&before->value);
}

static void
apply_to_both(struct scene *scene, struct sim_request *request)
{
    sim_rig_add(&scene->rig, request->argv, request->argc);
    sim_rig_add(&scene->twin, request->argv, request->argc);
    sim_rig_apply(&scene->rig);
    sim_rig_apply(&scene->twin);
}

static void
check_watch(struct scene *scene, const struct kv_command *command, struct sim_request *request)
{
    struct kv_key_range range = kv_command_keys(command, request->argv, request->argc);
    uint32_t count = kv_key_count(range) < KEY_COUNT_MAX ? kv_key_count(range) : KEY_COUNT_MAX;
    struct sight sights[KEY_COUNT_MAX];
    for (uint32_t i = 0; i < count; i++)
        sights[i] = look(&scene->rig, request->argv[kv_key_at(range, i)]);
    apply_to_both(scene, request);
    for (uint32_t i = 0; i < count; i++)
        compare(&scene->rig, request->argv[kv_key_at(range, i)], &sights[i],
                command->kind == KV_WRITE ? WRITTEN : READ, command->name);
}

static void
check_try(struct scene *scene, const struct sim_request *fill, const struct sim_request *request,
          const char *what)
{
    struct sim_rig *rig = &scene->rig;
    uint8_t name = KV_INTERNAL_TRY;
    struct wire_writer tried = {0};
    sim_rig_add(rig, fill->argv, fill->argc);
    sim_rig_add(rig, request->argv, request->argc);
    struct wire_writer batch = rig->batch;
    rig->batch = (struct wire_writer){0};
    sim_rig_add(rig, (struct kv_arg[]){{&name, 1}, {batch.data, batch.count}}, 2);
    sim_rig_query(rig);
    wire_put_raw(&tried, rig->reply.data, rig->reply.count);
    for (struct sim_rig *one = rig; one; one = one == rig ? &scene->twin : NULL) {
        sim_rig_add(one, fill->argv, fill->argc);
        sim_rig_apply(one);
        sim_rig_add(one, request->argv, request->argc);
        sim_rig_apply(one);
    }
    sim_rig_require(is_equal(&tried, &rig->reply), "%s replies otherwise on a copy", what);
    wire_writer_deinit(&batch);
    wire_writer_deinit(&tried);
}

static void
add_script(struct sim_rig *rig, const char *text, const struct sim_request *inner)
{
    struct sim_request request = {0};
    sim_request_word(&request, "EVAL");
    sim_request_word(&request, text);
    sim_request_word(&request, "0");
    for (uint32_t i = 0; i < inner->argc; i++)
        sim_request_add(&request, inner->argv[i].data, inner->argv[i].count);
    sim_rig_add(rig, request.argv, request.argc);
    sim_request_deinit(&request);
}

static void
check_undo(struct scene *scene, const struct sim_request *fill, const struct sim_request *request,
           const char *what)
{
    static const char plain[] = "return redis.pcall(unpack(ARGV))";
    static const char *const stopped[] = {
        "redis.pcall(unpack(ARGV)) redis.pcall(unpack(ARGV)) return ('x'):rep(70000)",
        "redis.pcall(unpack(ARGV)) redis.call('flushall') redis.pcall(unpack(ARGV)) "
        "return ('x'):rep(70000)",
        "for i = 1, 140 do redis.call('rpush', 'undone', i) redis.call('incr', 'counted') end "
        "redis.pcall(unpack(ARGV)) redis.pcall(unpack(ARGV)) return ('x'):rep(70000)"};
    uint64_t dice = prng_below(&scene->generator.random, 16);
    for (struct sim_rig *one = &scene->rig; one; one = one == &scene->rig ? &scene->twin : NULL) {
        add_script(one, plain, fill);
        add_script(one,
                   one == &scene->rig ? stopped[dice < 3 ? dice : 0] : "return ('x'):rep(70000)",
                   request);
        add_script(one, plain, request);
        sim_rig_write(one,
                      "EVAL 'return {redis.call(\"dbsize\"), redis.call(\"get\", \"counted\")}' 0");
        sim_rig_apply(one);
    }
    sim_rig_require(is_equal(&scene->rig.reply, &scene->twin.reply), "a stopped %s is seen", what);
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
    struct scene scene;
    sim_generator_init(&scene.generator, seed);
    sim_rig_open(&scene.rig);
    sim_rig_open(&scene.twin);
    scene.rig.context.admin = scene.twin.context.admin = true;
    /* A result beyond this limit is the quickest way to have a script stopped. */
    scene.rig.limits.reply_bytes_max = scene.twin.limits.reply_bytes_max = 1 << 16;
    scene.generator.wall_ms = scene.rig.time_ms;
    for (int i = 0; i < 16 + ROUND_COUNT; i++) {
        struct sim_request fill = {0}, request = {0};
        sim_generate_fill(&scene.generator, i % 8 ? SIM_SMALL_FILL_COUNT : 200, &fill);
        sim_generate(&scene.generator, command, &request);
        if (i < 16 || !kv_command_arity_ok(command, request.argc))
            apply_to_both(&scene, &fill);
        else if (i % 3 == 0)
            check_try(&scene, &fill, &request, command->name);
        else if (i % 3 == 1)
            check_undo(&scene, &fill, &request, command->name);
        else
            check_watch(&scene, command, &request);
        sim_request_deinit(&fill);
        sim_request_deinit(&request);
    }
    sim_rig_require(sim_state_checksum(scene.rig.keys) == sim_state_checksum(scene.twin.keys),
                    "a tried or stopped %s has left something", command->name);
    sim_rig_close(&scene.rig);
    sim_rig_close(&scene.twin);
    sim_generator_deinit(&scene.generator);
}

/* A key that is changed and changed back has changed too. */
static void
check_round_trips(void)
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
        struct sim_rig rig;
        sim_rig_open(&rig);
        SIM_RIG_CALL(&rig, "%s", trips[i][0]);
        struct sight sight = look(&rig, key);
        SIM_RIG_CALL(&rig, "%s", trips[i][1]);
        SIM_RIG_CALL(&rig, "%s", trips[i][2]);
        compare(&rig, key, &sight, TOUCHED, trips[i][2]);
        /* What came before a look does not count. */
        sight = look(&rig, key);
        compare(&rig, key, &sight, READ, "an earlier write");
        sim_rig_close(&rig);
    }
}

void
sim_check_isolation(uint64_t seed)
{
    const struct kv_command *command;
    check_round_trips();
    for (size_t i = 0; (command = kv_command_at(i)); i++)
        if (is_repeatable(command))
            check_command(seed * SIM_COMMANDS_MAX + i, command);
}
