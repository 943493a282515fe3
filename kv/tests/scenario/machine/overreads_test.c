/* SPDX-License-Identifier: Apache-2.0 */
/*
 * No command reads past its last argument, or past the last byte of an argument. In a batch such a
 * read finds stale or foreign bytes, which no sanitizer notices. Here the array and each argument
 * end at a page that cannot be read, so a failure is a segmentation fault.
 */
#include <string.h>
#include <sys/mman.h>
#include <unistd.h>

#include "kv/acl/rules.h"
#include "kv/command/command.h"
#include "kv/command/edition.h"
#include "kv/command/glob.h"
#include "kv/lua/vm_internal.h"
#include "kv/machine/cost/long_work.h"
#include "kv/machine/types/page.h"
#include "kv/machine/txn_commands.h"
#include "kv/compat/script/script_internal.h"
#include "tests/scenario/fixture/store.h"

#define FENCE_COUNT 25
#define CALL_COUNT 12

/* Every command, but not every key. */
static const uint8_t some_rules[] = {KV_RULE_ALLOW_CATEGORY, 1, 0, KV_RULE_ALL,
                                     KV_RULE_KEYS,           1, 0, '?'};

static uint8_t *pages;
static size_t page_bytes;

/* A copy that ends at fence @number, if it fits there. */
static const void *
at_fence(uint32_t number, const void *data, size_t count)
{
    if (count > page_bytes)
        return data;
    uint8_t *to = pages + (2 * (size_t)number + 1) * page_bytes - count;
    return count ? memcpy(to, data, count) : to;
}

static uint64_t
ignore_lock(void *owner, uint64_t hash, bool is_exclusive)
{
    return 0;
}

/* All that a node does with a command, from routing to execution. */
static void
handle(struct rig *rig, const struct kv_arg *words, uint32_t argc)
{
    struct kv_arg copies[FENCE_COUNT - 1];
    for (uint32_t i = 0; i < argc; i++)
        copies[i] = (struct kv_arg){at_fence(1 + i, words[i].data, words[i].count), words[i].count};
    const struct kv_arg *argv = at_fence(0, copies, argc * sizeof *copies);
    const struct kv_command *command = kv_data_command_find(argv[0]);
    if (!command->internal) {
        const struct kv_request request = kv_request_of(command, argv, argc);
        (void)kv_request_name(&request, (char[KV_REQUEST_NAME_BYTES]){0});
        (void)kv_rules_check((struct kv_arg){some_rules, sizeof some_rules}, &request);
    }
    (void)kv_edition_of(argv, argc);
    (void)kv_command_expected_us(rig->keys, argv, argc);
    if (!kv_command_arity_ok(command, argc))
        return;
    struct kv_key_range keys = kv_command_keys(command, argv, argc);
    for (uint32_t n = 0; n < kv_key_count(keys); n++) {
        EXPECT_THAT(kv_key_at(keys, n) < argc, "a key of %s is no argument", command->name);
        (void)kv_command_key_use(command, argv, argc, n);
    }
    (void)kv_route(command, argv, argc);
    (void)kv_command_each_lock(command, argv, argc, ignore_lock, NULL);
    struct kv_exec exec = {.keys = rig->keys,
                           .limits = &rig->limits,
                           .edition = KV_EDITION,
                           .out = &rig->reply,
                           .out_bytes_max = rig->limits.reply_bytes_max};
    rig->reply.count = 0;
    kv_exec_run(&exec, command, argv, argc);
    EXPECT_THAT(rig->keys->db == 0 && !rig->keys->failure, "%s does harm", command->name);
}

/* The call is cut short after each argument, and each argument where a parser expects more. */
static void
handle_variants(struct rig *rig, struct kv_arg *argv, uint32_t argc)
{
    static const char *const stumps[] = {"", "1e", "("};
    for (uint32_t count = 1; count <= argc; count++)
        handle(rig, argv, count);
    for (uint32_t i = 1; i < argc; i++) {
        const struct kv_arg whole = argv[i];
        for (size_t j = 0; j < BASE_COUNT_OF(stumps); j++) {
            argv[i] = rig_word(stumps[j]);
            handle(rig, argv, argc);
        }
        argv[i] = whole;
    }
}

static void
check_command(struct sim_generator *generator, const struct kv_command *command)
{
    struct rig rig;
    rig_open(&rig);
    rig.limits.value_bytes_max = rig.limits.reply_bytes_max = 1 << 16;
    generator->wall_ms = rig.time_ms;
    for (int i = 0; i < CALL_COUNT; i++) {
        struct sim_request fill = {0}, call = {0};
        sim_generate_fill(generator, SIM_SMALL_FILL_COUNT, &fill);
        rig_add(&rig, fill.argv, fill.argc);
        rig_apply(&rig);
        sim_generate(generator, command, &call);
        handle_variants(&rig, call.argv, call.argc < FENCE_COUNT ? call.argc : FENCE_COUNT - 1);
        sim_request_deinit(&fill);
        sim_request_deinit(&call);
    }
    rig_close(&rig);
}

/* Calls whose later arguments are looked at only if their keys exist, and internal commands. */
static void
check_chosen_calls(void)
{
    static const char *const calls[] = {"XREADGROUP GROUP g c COUNT 99 BLOCK 1 NOACK STREAMS x >",
                                        "XREAD COUNT 99 BLOCK 1 STREAMS x 0",
                                        "XREAD COUNT 1 COUNT 1 STREAMS x 0",
                                        "XTRIM x NOMKSTREAM MAXLEN",
                                        "HSETEX h FNX FNX FNX PX 9",
                                        "XPENDING x g - + 9 c",
                                        "XPENDING x g IDLE 0 - + 9 c",
                                        "XCLAIM x g c 0 1 1 IDLE 1 TIME 1 RETRYCOUNT 1 LASTID 1",
                                        "XAUTOCLAIM x g c 0 0 JUSTID COUNT 1",
                                        "XINFO STREAM x FULL COUNT 1",
                                        "XGROUP SETID x g 0 ENTRIESREAD 0",
                                        "XTRIM x MAXLEN ~ 9 LIMIT 1",
                                        "XADD x NOMKSTREAM MINID = 0 * f v",
                                        "XACK x g 1",
                                        "ZRANGE z 0 9 BYSCORE LIMIT 0 1",
                                        "ZADD z NX CH 1 m",
                                        "ZUNION 1 z WEIGHTS 1 AGGREGATE MIN",
                                        "GEOADD z NX CH CH 1 1 m",
                                        "GEORADIUS z 1 1 1 m STORE a STOREDIST b",
                                        "HSETEX h FNX PX 9 FIELDS 1 f v",
                                        "HGETEX h PX 9 FIELDS 1 f",
                                        "HEXPIRE h 9 NX FIELDS 1 f",
                                        "SORT z LIMIT 0 1 BY a*-> GET *- STORE b",
                                        "SORT z BY a GET b",
                                        "BITFIELD b GET u8 0 OVERFLOW SAT",
                                        "SET k v PX 9 IFEQ v",
                                        "EVAL 'redis.call(\"get\", \"j\")' 1 k",
                                        "FUNCTION RESTORE payload",
                                        "\\x00 \\x02 k digest",
                                        "\\x06 channel message tail",
                                        "\\x0a \\x03 k request",
                                        "\\x0a \\x04 name",
                                        "\\x0b \\x02 k event",
                                        "\\x0b \\x00 k head value pages"};
    struct rig rig;
    rig_open(&rig);
    for (int i = 1; i <= 100; i++)
        rig_write(&rig, "ZADD z %d %d", i, i);
    rig_write(&rig, "XADD x 1 f v");
    RIG_CALL(&rig, "XGROUP CREATE x g 0");
    for (size_t i = 0; i < BASE_COUNT_OF(calls); i++) {
        struct sim_request call = {0};
        rig_split(calls[i], &call);
        handle_variants(&rig, call.argv, call.argc);
        sim_request_deinit(&call);
    }
    rig_close(&rig);
}

/* Every beginning of a pattern, and of a script for the first release's interpreter. */
static void
check_texts(void)
{
    static const char pattern[] = "*[^\\]x-z]\\b?*",
                      text[] =
                          "--[=[a]=] local s = [[\n]] .. 'a\\65\\n' .. 1e+1 -- b\nreturn s ~= s";
    for (size_t count = 0; count < sizeof pattern; count++)
        (void)kv_glob_match(at_fence(0, pattern, count), count, at_fence(1, "abc", 3), 3);
    for (size_t count = 0; count < sizeof text; count++) {
        struct script *script = mem_zalloc(sizeof *script);
        struct script_value value;
        bool ok = script_run(script, (struct kv_arg){at_fence(0, text, count), count},
                             at_fence(1, NULL, 0), 0, at_fence(1, NULL, 0), 0, &value);
        EXPECT_THAT(ok || count < strlen(text), "the whole script fails: %s", script->error);
        script_deinit(script);
        mem_free(script);
    }
}

static void
check_words(void)
{
    struct kv_arg line = {at_fence(0, "a ", 2), 2};
    const struct kv_arg first = vm_next_word(&line, " ");
    EXPECT_THAT(first.count == 1 && vm_next_word(&line, " ").count == 0, "a line has other words");
    /* A key at the start of a page, and a name of one byte that no internal command has. */
    for (size_t count = 0; count <= 16; count++)
        (void)kv_keyspace_hash((struct kv_arg){pages + 2 * page_bytes, count});
    for (unsigned byte = 0; byte <= UINT8_MAX; byte++) {
        const struct kv_command *command =
            kv_data_command_find((struct kv_arg){(uint8_t[]){(uint8_t)byte}, 1});
        EXPECT_THAT(!command || command->internal, "the name %u is taken for a command", byte);
    }
}

/* The first release's interpreter reads a key where it lies, and has all of its heap. */
static void
check_first_interpreter(void)
{
    const struct kv_arg key = {at_fence(0, "key", 3), 3};
    struct script *script = mem_zalloc(sizeof *script);
    struct script_value value;
    EXPECT_THAT(script_run(script, RIG_TEXT("return KEYS[1]:upper()"), &key, 1, NULL, 0, &value),
                "%s", script->error);
    EXPECT_THAT(script_run(script, RIG_TEXT("local a"), NULL, 0, NULL, 0, &value) &&
                    value.type == SCRIPT_NIL,
                "a script without a result has one");
    script_deinit(script);
    EXPECT_THAT(script_alloc(script, SCRIPT_HEAP_BYTES_MAX) && !script_alloc(script, 1),
                "the heap has another limit");
    script_deinit(script);
    mem_free(script);
}

/* Every beginning of the value of a small and of a large hash with expiring fields. */
static void
check_values(void)
{
    struct rig rig;
    rig_open(&rig);
    for (int i = 0; i < 2; i++) {
        struct keyspace_entry entry, cut = {.type = KV_HASH};
        RIG_CALL(&rig, "HSETEX h PX 9 FIELDS 2 f $[%d] g $[%d]", 600 * i, 600 * i);
        EXPECT_THAT(kv_keyspace_get(rig.keys, RIG_TEXT("h"), &entry), "the hash is missing");
        for (; cut.value_bytes < entry.value_bytes; cut.value_bytes++) {
            cut.value = at_fence(0, entry.value, cut.value_bytes);
            cut.field_expiry_ms =
                kv_row_field_expiry(KV_HASH, (struct kv_arg){cut.value, cut.value_bytes});
            (void)kv_tree_root_ok(&cut);
        }
        kv_keyspace_entry_deinit(&entry);
    }
    rig_close(&rig);
}

STORE_SCENARIO(overreads)
{
    struct sim_generator generator;
    page_bytes = (size_t)sysconf(_SC_PAGESIZE);
    pages = mmap(NULL, page_bytes * 2 * FENCE_COUNT, PROT_NONE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
    EXPECT_THAT(pages != MAP_FAILED, "no address space");
    for (size_t i = 0; i < FENCE_COUNT; i++)
        EXPECT_THAT(!mprotect(pages + 2 * i * page_bytes, page_bytes, PROT_READ | PROT_WRITE),
                    "no memory");
    check_texts();
    check_words();
    check_first_interpreter();
    check_values();
    check_chosen_calls();
    sim_generator_init(&generator, scenario.seed);
    for (size_t i = 0; i < kv_data_command_count; i++)
        check_command(&generator, &kv_data_commands[i]);
    sim_generator_deinit(&generator);
    munmap(pages, page_bytes * 2 * FENCE_COUNT);
}
