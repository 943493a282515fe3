/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A batch has the lowest edition that its commands need, so that older nodes can read it. The
 * leader replaces its scripts within the limits of one log entry, and keeps no large buffer.
 */
#include <inttypes.h>

#include "kv/command/command.h"
#include "kv/command/edition.h"
#include "kv/command/reply.h"
#include "kv/machine/cost/long_work.h"
#include "kv/machine/machine_internal.h"
#include "kv/machine/scripting.h"
#include "kv/machine/txn_commands.h"
#include "replica/locks/locks.h"
#include "tests/scenario/fixture/store.h"

#define STOPPED "-ERR the script was stopped and has written nothing: "
/* About 6 million steps, in no time. */
#define TOIL "local s = (\"x\"):rep(2 ^ 16) for i = 1, 366 do pcall(math.max, s) end"

static void
require_reply(struct rig *rig, const char *wanted)
{
    EXPECT_THAT(rig_fits((const char *)rig->reply.data, wanted), "%.200s is not %s",
                rig->reply.data, wanted);
}

static void
check_editions(struct rig *rig)
{
    const struct kv_arg rules = RIG_TEXT("rules");
    const struct {
        const char *command;
        struct kv_context sent;
        uint8_t edition;
        struct kv_context read;
    } rows[] = {{"GET k", {.resp3 = true, .admin = true, .rules = rules}, 1},
                {"KEYS *", {0}, 1},
                {"COPY a b DB 0", {0}, 1},
                {"SET k v IFEQ w", {.resp3 = true}, 2},
                {"COPY a b DB 1", {.resp3 = true, .admin = true}, 3, {.resp3 = true}},
                {"GET k", {.db = 15}, 3, {.db = 15}},
                {"ZSCAN z 0", {0}, 3},
                {"ZSCAN z 0 NOSCORES", {.admin = true}, 5, {.admin = true}},
                {"XREAD + + +", {0}, 3},
                {"FUNCTION RESTORE \\x0d\\x00checksum", {0}, 5},
                {"KEYS *", {.rules = rules}, 5, {.rules = rules}}};
    rig->edition = 1;
    for (size_t i = 0; i < BASE_COUNT_OF(rows); i++) {
        struct kv_batch_reader reader;
        struct kv_arg *argv = NULL;
        size_t capacity = 0;
        uint32_t argc;
        rig->context = rows[i].sent;
        rig_write(rig, "%s", rows[i].command);
        EXPECT_THAT(kv_batch_open(&reader, bytes_borrow(rig->batch.data, rig->batch.count)) == 0 &&
                        kv_batch_next(&reader, &argv, &capacity, &argc) == 0 &&
                        reader.edition == rows[i].edition && reader.context.db == rows[i].read.db &&
                        reader.context.resp3 == rows[i].read.resp3 &&
                        reader.context.admin == rows[i].read.admin &&
                        reader.context.rules.count == rows[i].read.rules.count,
                    "%s has edition %u, or a wrong context", rows[i].command, reader.edition);
        rig->batch.count = 0;
        mem_free(argv);
    }
    rig->context = (struct kv_context){0};
    rig->edition = KV_EDITION;
    rig_write(rig, "HTTL h FIELDS 1 f");
    kv_batch_set_edition(&rig->batch, KV_EDITION_TYPES);
    rig_apply(rig);
    require_reply(rig, "-ERR unknown command...");
}

/* A script runs by the rules of its Raft group, although its batch needs an older edition. */
static void
check_script_editions(struct rig *rig)
{
    EXPECT_THAT(kv_script_edition(KV_EDITION_FIELDS, 1) == KV_EDITION_FIELDS &&
                    kv_script_edition(1, KV_EDITION_FIELDS - 1) == KV_EDITION_TYPES,
                "a script has the rules of another edition");
    rig_write(rig, "EVAL 'return redis.call(\"hsetex\", \"h\", \"fields\", 1, \"f\", 1)' 0");
    rig_write(rig, "HGETDEL h FIELDS 1 f");
    rig_write(rig, "EVAL 'return redis.call(\"exists\", \"h\")' 0");
    rig_write(rig, "EVAL 'redis.call(\"incrbyfloat\", \"m\", \"1e30\")' 0");
    rig_write(rig, "EXISTS m");
    kv_batch_set_edition(&rig->batch, KV_EDITION_TYPES);
    rig_apply(rig);
    require_reply(rig, ":1\r\n*1\r\n$1\r\n1\r\n:0\r\n$-1\r\n:1\r\n");
}

/* A follower can apply the entry that raises the edition first, and forward a script at once. */
STORE_SCENARIO(check_lagging_leader)
{
    struct rig rig;
    rig_open(&rig);
    rig_write(&rig, "EVAL 'return redis.call(\"rpush\", KEYS[1], 1)' 1 l");
    rig.edition = 1;
    rig_apply(&rig);
    require_reply(&rig, ":1\r\n");
    rig_close(&rig);
}

/* A node that is held to an older edition stops at a newer batch, and does not apply it. */
STORE_SCENARIO(check_older_node)
{
    struct rig rig;
    char why[512];
    rig_open(&rig);
    kv_machine_of(rig.machine)->edition_max = KV_EDITION_TYPES;
    RIG_CALL(&rig, "SET k v");
    EXPECT_THAT(kv_machine_ops.failure(rig.machine, why) == -SKEIN_EFORMAT &&
                    !kv_keyspace_has(rig.keys, RIG_TEXT("k")),
                "an older node goes on");
    rig_close(&rig);
}

/* The words that look like STORE are values of other options. */
STORE_SCENARIO(check_keys)
{
    static const char *const rows[][2] = {{"SORT a LIMIT store b", "a"},
                                          {"SORT a BY store GET store STORE b", "ab"},
                                          {"SORT a GET store ALPHA", "a"}};
    for (size_t i = 0; i < BASE_COUNT_OF(rows); i++) {
        struct sim_request call = {0};
        char names[8] = "";
        rig_split(rows[i][0], &call);
        struct kv_key_range keys =
            kv_command_keys(kv_command_find(call.argv[0]), call.argv, call.argc);
        for (uint32_t n = 0; n < kv_key_count(keys); n++)
            names[n] = (char)call.argv[kv_key_at(keys, n)].data[0];
        EXPECT_THAT(strcmp(names, rows[i][1]) == 0, "%s has the keys %s", rows[i][0], names);
        sim_request_deinit(&call);
    }
}

static void
check_entry_size(struct rig *rig)
{
    static const char script[] = "EVAL 'local s = (\"x\"):rep(2 ^ 20) for i = 1, %d do "
                                 "redis.call(\"setnx\", \"k\", s) end return s:rep(%d)' 0";
    const struct machine *machine = kv_machine_of(rig->machine);
    RIG_CALL(rig, script, 32, 0);
    require_reply(rig, STOPPED "it wrote too much; a script or a transaction may write 32 MiB\r\n");
    RIG_CALL(rig, script, 31, 1);
    require_reply(rig, STOPPED "its result is too large...");
    RIG_CALL(rig, script, 0, 32);
    require_reply(rig, STOPPED "its result is too large...");
    RIG_CALL(rig, "SETRANGE k 2000000 x");
    RIG_CALL(rig, "EVAL 'return #redis.call(\"get\", \"k\")' 0");
    require_reply(rig, ":2000001\r\n");
    static struct kv_arg argv[5000];
    for (size_t i = 0; i < BASE_COUNT_OF(argv); i++)
        argv[i] = RIG_TEXT("DEL");
    rig_add(rig, argv, BASE_COUNT_OF(argv));
    rig_apply(rig);
    EXPECT_THAT(machine->argv_capacity + machine->scripting->reply.capacity +
                        machine->scripting->writes.capacity <
                    4000,
                "a large buffer is kept");
}

/* Resolves the rig's batch @count times on one fork, without announcing long work. **Returns** the
 * last verdict, and leaves the last entry in the rig's reply. */
static enum replica_resolved
resolve(struct rig *rig, int count, const struct txn_locks *locks)
{
    const struct replica_resolver_ops *resolver = kv_machine_ops.resolver;
    struct replica_command command = rig_take_batch(rig);
    enum replica_resolved verdict = REPLICA_RESOLVED;
    command.locks = locks;
    resolver->begin(rig->machine);
    while (count-- > 0) {
        rig->reply.count = 0;
        verdict = resolver->resolve(rig->machine, &command, REPLICA_RESOLVE_NEEDED, &rig->reply);
    }
    resolver->end(rig->machine);
    bytes_unref(&command.data);
    return verdict;
}

/* No flag and no earlier write lets a script add data to a full disk. */
static void
check_full_disk(struct rig *rig)
{
    RIG_CALL(rig, "SET job 1");
    rig->context.lack = KV_LACKS_DISK;
    RIG_CALL(rig, "EVAL 'redis.call(\"del\", \"job\") redis.pcall(\"set\", \"done\", 1)' 0");
    require_reply(rig, "-NOSPACE ...");
    RIG_CALL(rig, "EVAL 'return redis.call(\"del\", \"job\")' 0");
    require_reply(rig, ":1\r\n");
    rig->context.lack = KV_LACKS_NOTHING;
}

/* The stored bytes of ECHO ECHO in edition 6, with every distance in its reference. */
static void
check_references(void)
{
    uint8_t batch[] = "\6\0\1\0\0\0\1\0\0\0\1\0\0\1\0\0\0\2\0\100\200\4\0\0\0ECHO\10\0\0\200";
    struct kv_batch_reader reader;
    struct kv_arg *argv = NULL;
    size_t capacity = 0, bytes = sizeof(batch) - 1;
    uint32_t argc;
    for (uint8_t distance = 0; distance < 64; distance++) {
        batch[bytes - 4] = distance;
        EXPECT(kv_batch_open(&reader, bytes_borrow(batch, bytes)) == 0);
        EXPECT((kv_batch_next(&reader, &argv, &capacity, &argc) == 0) == (distance == 8));
        EXPECT(distance != 8 ||
               (argv[1].data == argv[0].data && argv[1].count == 4 && reader.context.in_multi &&
                reader.context.lack == KV_LACKS_MEMORY));
    }
    mem_free(argv);
}

/* The effects of a script that has written nothing end with an empty argument. */
static void
check_no_writes(struct rig *rig)
{
    rig_write(rig, "EVAL 'return 7' 0");
    resolve(rig, 1, NULL);
    EXPECT_THAT(memcmp(rig->reply.data + rig->reply.count - 8, ":7\r\n\0\0\0\0", 8) == 0,
                "a script without writes takes room for them");
}

static uint64_t
expected_ms_of_entry(struct rig *rig)
{
    const struct bytes entry = bytes_borrow(rig->reply.data, rig->reply.count);
    return kv_machine_expected_ms(rig->machine, &entry, 1);
}

/* The scripts of a batch share one budget of steps, and the batches of an entry another. */
static void
check_steps(struct rig *rig)
{
    static const char writes[] = "for i = 1, 2000 do redis.call(\"set\", i, i) end";
    rig_write(rig, "EVAL '" TOIL "' 0");
    EXPECT_THAT(resolve(rig, 1, NULL) == REPLICA_RESOLVED, "one script is too long");
    rig_write(rig, "EVAL '" TOIL "' 0");
    EXPECT_THAT(resolve(rig, 2, NULL) == REPLICA_RESOLVED_LAST, "an entry has no limit");
    for (int i = 0; i < 2; i++)
        rig_write(rig, "EVAL '" TOIL "' 0");
    EXPECT_THAT(resolve(rig, 1, NULL) == REPLICA_RESOLVED_REFUSED &&
                    rig->reply.data[0] == KV_DISCARDED,
                "long scripts of a pipeline share a limit");
    rig->context.in_multi = true;
    for (int i = 0; i < 2; i++)
        rig_write(rig, "EVAL '" TOIL "' 0");
    rig->context.in_multi = false;
    EXPECT_THAT(resolve(rig, 1, NULL) == REPLICA_RESOLVED_TOO_LONG, "a batch has no limit");
    rig_write(rig, "EVAL 'for i = 1, 50 do redis.call(\"bitcount\", \"k\") end' 0");
    EXPECT_THAT(resolve(rig, 1, NULL) == REPLICA_RESOLVED_TOO_LONG, "reading bytes is free");
    rig_write(rig, "EVAL 'for i = 1, 50 do redis.call(\"bitcount\", \"k\", 0, 9) "
                   "redis.call(\"setbit\", \"k\", 9, 1) end' 0");
    EXPECT_THAT(resolve(rig, 1, NULL) == REPLICA_RESOLVED, "untouched bytes count");

    /* Followers are told the time of the writes that stand, once. */
    rig_write(rig, "EVAL '%s' 0", writes);
    resolve(rig, 1, NULL);
    uint64_t ms = expected_ms_of_entry(rig);
    rig->limits.reply_bytes_max = 100;
    rig_write(rig, "EVAL '%s return ARGV[1]' 0 $[100]", writes);
    rig_write(rig, "EVAL '%s' 0", writes);
    rig_write(rig, "EVAL 'redis.call(\"get\", \"1\") return ARGV[1]' 0 $[60]");
    uint64_t hit_count = rig->keys->hit_count;
    resolve(rig, 2, NULL);
    EXPECT_THAT(ms > 0 && expected_ms_of_entry(rig) == ms, "the time of writes is misreported");
    EXPECT_THAT(memmem(rig->reply.data, rig->reply.count, "$60\r\n", 5),
                "the replies to an earlier batch count");
    EXPECT_THAT(rig->keys->hit_count == hit_count + 2, "the reads of scripts are not counted");
    rig->limits.reply_bytes_max = 1 << 20;
}

static struct kv_slots
find_no_slots(void *owner)
{
    return KV_SLOTS_NONE;
}

/* A script may use the keys of its partition. One whose range is not known yet has at least the
 * slots from one declared key to the other: those of "b", "c" and "a" are in this order. */
static void
check_foreign_keys(struct rig *rig)
{
    static const char script[] = "EVAL_RO 'return redis.call(\"exists\", \"c\")' %s";
    kv_machine_follow_slots(rig->machine, find_no_slots, NULL);
    RIG_CALL(rig, script, "2 a b");
    require_reply(rig, ":0\r\n");
    rig_write(rig, "DBSIZE");
    rig_write(rig, script, "1 a c");
    rig_query(rig);
    require_reply(rig, KV_REPLY_ELSEWHERE KV_REPLY_ELSEWHERE);
    kv_machine_place(rig->machine, kv_slots_of(RIG_TEXT("a")), NULL);
    rig_write(rig, script, "1 b");
    rig_query(rig);
    require_reply(rig, KV_REPLY_ELSEWHERE);
    kv_machine_place(rig->machine, KV_SLOTS_ALL, NULL);
    rig_write(rig, script, "0");
    rig_query(rig);
    require_reply(rig, ":0\r\n");
}

/* A transaction counts on the rows of its keys, so these outlast their expiry. Others do not. */
static void
check_locked_keys(struct rig *rig)
{
    uint8_t lock[TXN_LOCK_BYTES] = {[8] = true};
    struct txn_locks locks;
    wire_store(lock, txn_key_hash("a", 1), 8);
    txn_locks_init(&locks);
    (void)txn_record_lock(&locks, txn_record_add(&locks, (struct txn_id){1, 1}, 1),
                          bytes_borrow(lock, sizeof lock));
    rig_write(rig, "EVAL 'return redis.call(\"get\", \"a\")' 0");
    EXPECT_THAT(resolve(rig, 1, &locks) == REPLICA_RESOLVED_REFUSED, "a script ignores a lock");
    rig_write(rig, "SET a 1 PX 1");
    RIG_CALL(rig, "SET b 1 PX 2");
    rig->time_ms += 2;
    rig_write(rig, "DBSIZE");
    struct replica_command command = rig_take_batch(rig);
    command.locks = &locks;
    kv_machine_ops.apply(rig->machine, &command, NULL);
    EXPECT_THAT(rig->keys->expired_total == 1 && !rig->keys->locks &&
                    kv_machine_next_expiry_ms(rig->machine) == rig->time_ms - 1,
                "expiry misjudges a lock");
    bytes_unref(&command.data);
    txn_locks_clear(&locks);
}

STORE_SCENARIO(batches)
{
    struct rig rig;
    rig_open(&rig);
    check_editions(&rig);
    check_script_editions(&rig);
    check_foreign_keys(&rig);
    check_locked_keys(&rig);
    check_entry_size(&rig);
    check_steps(&rig);
    check_no_writes(&rig);
    check_full_disk(&rig);
    check_references();
    rig_close(&rig);
}
