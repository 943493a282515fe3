/* SPDX-License-Identifier: Apache-2.0 */
/* The commands by which a transaction's coordinator reads and writes a partition keep to
 * kv/machine/txn_commands.h, also when their arguments do not. */
#include <string.h>

#include "kv/command/command.h"
#include "kv/machine/txn_commands.h"
#include "replica/locks/locks.h"
#include "replica/locks/protocol.h"
#include "tests/scenario/fixture/store.h"

#define ARGUMENT_COUNT_MAX 4
#define NO_PAGE UINT32_MAX

static void
add(struct rig *rig, uint8_t name, uint8_t op, const struct kv_arg *rest, uint32_t count)
{
    struct kv_arg argv[2 + ARGUMENT_COUNT_MAX] = {{&name, 1}, {&op, 1}};
    for (uint32_t i = 0; i < count; i++)
        argv[2 + i] = rest[i];
    rig_add(rig, argv, 2 + count);
}

struct answer {
    uint64_t mark, first_version;
    struct wire_reader rest; /* what the operation adds */
};

static struct answer
ask(struct rig *rig, enum kv_fetch_op op, const struct kv_arg *rest, uint32_t count)
{
    struct answer answer = {0};
    add(rig, KV_INTERNAL_FETCH, (uint8_t)op, rest, count);
    const char *reply = rig_query(rig);
    size_t head_bytes = strcspn(reply, "\n") + 1;
    EXPECT_THAT(reply[0] == '$', "operation %d fails: %s", op, reply);
    answer.rest = wire_reader_of(reply + head_bytes, rig->reply.count - head_bytes - 2);
    EXPECT_THAT(wire_get_u8(&answer.rest) == !rig->keys->plain.is_on, "the layout is misreported");
    answer.mark = wire_get_u64(&answer.rest);
    wire_get_u64(&answer.rest);
    for (uint32_t i = 0, version_count = wire_get_u32(&answer.rest); i < version_count; i++) {
        uint64_t version = wire_get_u64(&answer.rest);
        answer.first_version = i == 0 ? version : answer.first_version;
    }
    return answer;
}

static void
check_versions(bool has_versions)
{
    static const struct {
        const char *command;
        bool exists, comes_or_goes;
    } steps[] = {{"SET k 1", true, true},     {"SET k 2", true},          {"PEXPIRE k 99", true},
                 {"APPEND k 3", true},        {"DEL k", false, true},     {"SET k 1", true, true},
                 {"RENAME k j", false, true}, {"RENAME j k", true, true}, {"FLUSHDB", false, true}};
    const struct kv_arg key = rig_word("k");
    struct rig rig;
    rig_open(&rig);
    if (has_versions)
        RIG_CALL(&rig, "RPUSH list 1");
    for (size_t i = 0; i <= BASE_COUNT_OF(steps); i++) {
        uint64_t own = ask(&rig, KV_FETCH_VERSIONS, &key, 1).first_version;
        uint64_t all = ask(&rig, KV_FETCH_DB_VERSION, NULL, 0).first_version;
        EXPECT_THAT(own % 2 == !(i > 0 && steps[i - 1].exists) && all % 2 == 0 &&
                        ask(&rig, KV_FETCH_KEYS, &key, 1).first_version == own,
                    "a version is wrong before step %zu", i);
        /* At last the key comes and goes between two looks. */
        bool is_last = i == BASE_COUNT_OF(steps);
        if (is_last)
            rig_write(&rig, "SET k 1");
        RIG_CALL(&rig, "%s", is_last ? "DEL k" : steps[i].command);
        EXPECT_THAT(ask(&rig, KV_FETCH_VERSIONS, &key, 1).first_version != own,
                    "the key's version misses step %zu", i);
        EXPECT_THAT(ask(&rig, KV_FETCH_DB_VERSION, NULL, 0).first_version != all ||
                        !(is_last || steps[i].comes_or_goes),
                    "the database's version misses step %zu", i);
    }
    rig_close(&rig);
}

/* A key that has expired counts as absent, and another that takes its place is noticed. */
STORE_SCENARIO(check_expired_versions)
{
    const struct kv_arg key = rig_word("k");
    struct rig rig;
    rig_open(&rig);
    RIG_CALL(&rig, "SET k v PX 1");
    uint64_t all = ask(&rig, KV_FETCH_DB_VERSION, NULL, 0).first_version;
    kv_keyspace_advance(rig.keys, ++rig.time_ms);
    EXPECT_THAT(ask(&rig, KV_FETCH_VERSIONS, &key, 1).first_version % 2, "an expired key exists");
    struct wire_reader in = ask(&rig, KV_FETCH_KEYS, &key, 1).rest;
    wire_get_raw(&in, 16); /* the times */
    EXPECT_THAT(txn_get_list(&in).count == 0 && wire_done(&in), "an expired key is served");
    kv_keyspace_put(rig.keys, rig_word("other"), key, key, 0);
    EXPECT_THAT(ask(&rig, KV_FETCH_DB_VERSION, NULL, 0).first_version != all,
                "the database's version misses an expiry");
    rig_close(&rig);
}

/* A partition that has applied nothing yet can try any command, and its first command can move the
 * mark. */
STORE_SCENARIO(check_new_partition)
{
    const uint8_t name = KV_INTERNAL_TRY;
    struct rig rig;
    rig_open(&rig);
    rig_write(&rig, "RPUSH list a b");
    struct replica_command tried = rig_take_batch(&rig);
    rig_add(&rig, (struct kv_arg[]){{&name, 1}, {tried.data.data, tried.data.count}}, 2);
    EXPECT_THAT(strcmp(rig_query(&rig), ":2\r\n") == 0, "a first trial fails");
    bytes_unref(&tried.data);
    uint64_t mark = ask(&rig, KV_FETCH_VERSIONS, NULL, 0).mark;
    add(&rig, KV_INTERNAL_INSTALL, KV_INSTALL_NEW_VERSION, NULL, 0);
    rig_apply(&rig);
    EXPECT_THAT(ask(&rig, KV_FETCH_VERSIONS, NULL, 0).mark != mark, "the first mark stays");
    rig_close(&rig);
}

/* WATCH compares values until the plain layout ends, and versions from then on. */
STORE_SCENARIO(check_watching)
{
    static const struct {
        uint8_t edition;
        const char *before, *between[2];
        bool is_same;
    } cases[] = {{2, "SET k 12345678same", {"SET k 87654321same"}},
                 {2, "SET k v", {"SET other v"}, true},
                 {2, "DEL k", {"RPUSH other v"}, true},
                 {3, "SET other v", {"SET k v", "DEL k"}},
                 {3, "SET k v", {"SET other v"}, true}};
    for (size_t i = 0; i < BASE_COUNT_OF(cases); i++) {
        uint8_t seen[KV_DIGEST_BYTES];
        const struct kv_arg rest[] = {rig_word("k"), {seen, sizeof seen}};
        struct rig rig;
        rig_open(&rig);
        rig.edition = cases[i].edition;
        RIG_CALL(&rig, "%s", cases[i].before);
        add(&rig, KV_INTERNAL_GUARD, KV_GUARD_DIGEST, rest, 1);
        memcpy(seen, rig_query(&rig) + strlen("*1\r\n$16\r\n"), sizeof seen);
        for (size_t j = 0; j < 2 && cases[i].between[j]; j++)
            RIG_CALL(&rig, "%s", cases[i].between[j]);
        /* The key was watched in database 0, whichever is selected now. */
        rig.context.db = !rig.keys->plain.is_on;
        add(&rig, KV_INTERNAL_GUARD, KV_GUARD_LOOK, rest, 2);
        EXPECT_THAT(rig_query(&rig)[1] == '0' + cases[i].is_same, "WATCH errs in case %zu", i);
        rig_close(&rig);
    }
}

static void
check_size_limit(struct rig *rig)
{
    /* Beside the value there are two times, the length of its row, and the row's head. */
    const struct kv_arg keys[] = {rig_word("large"), rig_word("none")};
    RIG_CALL(rig, "SETRANGE large %zu x", KV_FETCH_BYTES_MAX - 16 - 4 - 16 - 1);
    struct answer answer = ask(rig, KV_FETCH_KEYS, keys, 1);
    EXPECT_THAT(wire_get_u64(&answer.rest) == rig->time_ms, "the log time is misreported");
    add(rig, KV_INTERNAL_FETCH, KV_FETCH_KEYS, keys, 2);
    EXPECT_THAT(strcmp(rig_query(rig), "-TOOBIG\r\n") == 0, "a share has another limit");
    RIG_CALL(rig, "DEL large");
}

static struct answer
ask_for_pages(struct rig *rig, uint64_t version, uint64_t wanted, uint64_t from,
              size_t request_bytes)
{
    uint8_t request[KV_FETCH_REQUEST_BYTES] = {0};
    wire_store(request, version, 8);
    wire_store(request + 8, wanted, 8);
    wire_store(request + 16, from, 8);
    wire_store(request + 24, 1, 8);
    return ask(rig, KV_FETCH_PAGES, (struct kv_arg[]){rig_word("pages"), {request, request_bytes}},
               2);
}

/* A sweep that asks for one byte at a time still advances, and brings each page once. */
static void
check_pages(struct rig *rig)
{
    struct keyspace_entry entry;
    uint64_t from = 0, bytes = 0, step_count = 0;
    for (int i = 0; i < 300; i++)
        rig_write(rig, "RPUSH pages %0100d", i);
    rig_apply(rig);
    EXPECT_THAT(kv_keyspace_get(rig->keys, rig_word("pages"), &entry), "the list is missing");
    uint64_t version = entry.version;
    kv_keyspace_entry_deinit(&entry);
    do {
        struct wire_reader in =
            ask_for_pages(rig, version, NO_PAGE, from, KV_FETCH_REQUEST_BYTES).rest;
        uint64_t next = wire_get_u64(&in);
        EXPECT_THAT(wire_get_u64(&in) >= from && (next == 0 || next > from), "a sweep goes back");
        bytes += txn_get_list(&in).count;
        EXPECT_THAT(wire_done(&in), "a step of a sweep has more than was asked for");
        from = next;
        step_count++;
    } while (from > 0);
    EXPECT_THAT(step_count > 1 && bytes >= 300 * 100 && bytes < 300 * 110,
                "a sweep brings %zu bytes", (size_t)bytes);
    struct wire_reader in = ask_for_pages(rig, version + 1, 1, 0, KV_FETCH_REQUEST_BYTES).rest;
    EXPECT_THAT(wire_done(&in), "pages of another version are served");
    in = ask_for_pages(rig, version, 1, 0, KV_FETCH_REQUEST_BYTES - 1).rest;
    EXPECT_THAT(wire_done(&in), "a request for pages that is cut short is served");
    in = ask_for_pages(rig, version, 7, 0, KV_FETCH_REQUEST_BYTES).rest;
    wire_get_u64(&in);
    EXPECT_THAT(wire_get_u64(&in) == 7, "the wanted page does not come first");
}

static void
check_installing(struct rig *rig)
{
    static const struct {
        uint8_t type, head_bytes, argument_count;
        const char *reply;
    } cases[] = {{KV_NONE, KV_INSTALL_HEAD_BYTES, 4, "$3\r\nold\r\n"},
                 {KV_STREAM + 1, KV_INSTALL_HEAD_BYTES, 4, "$3\r\nold\r\n"},
                 {KV_LIST, KV_INSTALL_HEAD_BYTES, 4, "$3\r\nold\r\n"},
                 {KV_STRING, KV_INSTALL_HEAD_BYTES - 1, 4, "$3\r\nold\r\n"},
                 {KV_STRING, KV_INSTALL_HEAD_BYTES, 3, "$3\r\nold\r\n"},
                 {KV_STRING, KV_INSTALL_HEAD_BYTES, 4, "$3\r\nnew\r\n"}};
    RIG_CALL(rig, "SET k old");
    for (size_t i = 0; i < BASE_COUNT_OF(cases); i++) {
        const uint8_t head[KV_INSTALL_HEAD_BYTES] = {cases[i].type};
        const struct kv_arg rest[] = {
            rig_word("k"), {head, cases[i].head_bytes}, rig_word("new"), rig_word("")};
        add(rig, KV_INTERNAL_INSTALL, KV_INSTALL_PUT, rest, cases[i].argument_count);
        EXPECT_THAT(strcmp(RIG_CALL(rig, "GET k"), cases[i].reply) == 0,
                    "case %zu of installing gives %s", i, rig->reply.data);
    }
    for (int i = 0; i < 2; i++) {
        uint64_t mark = ask(rig, KV_FETCH_VERSIONS, NULL, 0).mark;
        add(rig, KV_INTERNAL_INSTALL, KV_INSTALL_NEW_VERSION, NULL, 0);
        rig_apply(rig);
        EXPECT_THAT(ask(rig, KV_FETCH_VERSIONS, NULL, 0).mark != mark, "the mark stays");
    }
}

/* A collection that keeps its pages loses those that the transaction has dropped. */
static void
check_dropping_a_page(struct rig *rig)
{
    const uint8_t head[KV_INSTALL_HEAD_BYTES] = {KV_LIST, [9] = true}, first_page[13] = {1};
    struct table *table = rig->keys->table;
    struct table_stats before, after;
    struct keyspace_entry entry;
    EXPECT_THAT(kv_keyspace_get(rig->keys, rig_word("pages"), &entry), "the list is missing");
    const struct kv_arg rest[] = {rig_word("pages"),
                                  {head, sizeof head},
                                  {entry.value, entry.value_bytes},
                                  {first_page, sizeof first_page}};
    add(rig, KV_INTERNAL_INSTALL, KV_INSTALL_PUT, rest, BASE_COUNT_OF(rest));
    kv_keyspace_entry_deinit(&entry);
    table->ops->stats(table, &before);
    rig_apply(rig);
    table->ops->stats(table, &after);
    EXPECT_THAT(after.key_count == before.key_count - 1, "a dropped page stays");
}

static void
check_installing_a_stream(struct rig *rig)
{
    const uint8_t head[KV_INSTALL_HEAD_BYTES] = {KV_STREAM};
    struct keyspace_entry entry;
    RIG_CALL(rig, "XADD stream 1 f v");
    EXPECT_THAT(kv_keyspace_get(rig->keys, rig_word("stream"), &entry), "it is missing");
    const struct kv_arg rest[] = {
        rig_word("copy"), {head, sizeof head}, {entry.value, entry.value_bytes}, rig_word("")};
    add(rig, KV_INTERNAL_INSTALL, KV_INSTALL_PUT, rest, BASE_COUNT_OF(rest));
    kv_keyspace_entry_deinit(&entry);
    EXPECT_THAT(strcmp(RIG_CALL(rig, "XLEN copy"), ":1\r\n") == 0, "a stream is refused");
}

/* A batch removes at least as many deleted pages as it installs. */
static void
check_installing_pages(struct rig *rig)
{
    const uint8_t head[KV_INSTALL_HEAD_BYTES] = {KV_LIST};
    struct wire_writer pages = {0};
    struct keyspace_entry entry;
    for (uint64_t number = 1; number <= 200; number++) {
        rig_write(rig, "RPUSH replaced $[1000]");
        wire_put_u64(&pages, number);
        wire_put_u8(&pages, true);
        txn_put_list(&pages, "\0\1x", 3);
    }
    rig_apply(rig);
    EXPECT_THAT(kv_keyspace_get(rig->keys, rig_word("replaced"), &entry), "it is missing");
    const struct kv_arg rest[] = {rig_word("other"),
                                  {head, sizeof head},
                                  {entry.value, entry.value_bytes},
                                  {pages.data, pages.count}};
    rig_write(rig, "DEL replaced");
    add(rig, KV_INTERNAL_INSTALL, KV_INSTALL_PUT, rest, BASE_COUNT_OF(rest));
    kv_keyspace_entry_deinit(&entry);
    rig_apply(rig);
    EXPECT_THAT(rig->keys->garbage_count == 0, "installing outruns the removal of pages");
    wire_writer_deinit(&pages);
}

static void
check_trying(struct rig *rig)
{
    const uint8_t name = KV_INTERNAL_TRY;
    RIG_CALL(rig, "SET n 5");
    uint32_t checksum = kv_machine_checksum(rig->machine);
    rig_write(rig, "INCR n");
    rig_write(rig, "INCR n too many");
    rig_write(rig, "NONSENSE n");
    rig_write(rig, "EVAL 'return redis.call(\"incr\", \"n\")' 0");
    rig->context.db = 1;
    rig_write(rig, "INCR n");
    rig->context.db = 0;
    rig_write(rig, "INCR n");
    struct replica_command tried = rig_take_batch(rig);
    rig_add(rig, (struct kv_arg[]){{&name, 1}, {tried.data.data, tried.data.count}}, 2);
    EXPECT_THAT(strcmp(rig_query(rig), ":7\r\n") == 0 &&
                    kv_machine_checksum(rig->machine) == checksum,
                "a trial gives %s, or leaves a trace", rig->reply.data);
    bytes_unref(&tried.data);
}

/* Appends the lock's key, or * for the partition, and whether it is shared (r) or exclusive (w). */
static uint64_t
note_lock(void *text, uint64_t hash, bool is_exclusive)
{
    char name = hash == TXN_ALL ? '*' : hash == KV_LOCK_NO_KEY ? '-' : '?';
    for (const char *key = "abc"; *key; key++)
        if (hash == txn_key_hash(key, 1))
            name = *key;
    wire_put_raw(text, (char[]){name, is_exclusive ? 'w' : 'r'}, 2);
    return 0;
}

STORE_SCENARIO(check_locks)
{
    static const char *const cases[][2] = {
        {"GET a", "ar"},
        {"MSET a c b c", "awbw"},
        {"FLUSHDB", "*w"},
        {"KEYS a", "*r"},
        {"SCAN 0", "-r"},
        {"FUNCTION FLUSH", ""},
        {"EVAL '' 1 a b", "-raw"},
        {"SORT_RO a ALPHA", "ar"},
        {"SORT_RO a BY w*", "*rar"},
        {"SORT a GET w* STORE b", "*rawbw"},
        /* Internal commands: WATCH's digests and its guard, and a share's pages and other rows. */
        {"\\x00 \\x01 a b", "arbr"},
        {"\\x00 \\x03 a c b c", "arbr"},
        {"\\x0a \\x03 a b", "ar"},
        {"\\x0a \\x04 a", "-r"}};
    for (size_t i = 0; i < BASE_COUNT_OF(cases); i++) {
        struct wire_writer text = {0};
        struct sim_request call = {0};
        rig_split(cases[i][0], &call);
        (void)kv_command_each_lock(kv_data_command_find(call.argv[0]), call.argv, call.argc,
                                   note_lock, &text);
        wire_put_u8(&text, 0);
        EXPECT_THAT(strcmp((const char *)text.data, cases[i][1]) == 0, "%s needs %s", cases[i][0],
                    text.data);
        wire_writer_deinit(&text);
        sim_request_deinit(&call);
    }
}

STORE_SCENARIO(sub_batches)
{
    struct rig rig;
    check_versions(false);
    check_versions(true);
    rig_open(&rig);
    check_pages(&rig);
    check_size_limit(&rig);
    check_installing(&rig);
    check_installing_a_stream(&rig);
    check_installing_pages(&rig);
    check_trying(&rig);
    check_dropping_a_page(&rig);
    rig_close(&rig);
}
