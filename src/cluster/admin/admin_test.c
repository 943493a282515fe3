/* SPDX-License-Identifier: Apache-2.0 */
/* Goal: the registry keeps its limits and its stored format, and a user's own state machine gets
 * metadata, events and the API through the public headers. tests/admin has the rest. */
#include <errno.h>
#include <stdarg.h>
#include <stdlib.h>
#include <unistd.h>

#include "base/wire.h"
#include "cluster/admin/access.h"
#include "cluster/admin/places.h"
#include "cluster/admin/transport/client.h"
#include "net/addr.h"
#include "replica/driver/offline.h"
#include "skein/file.h"
#include "skein/health.h"
#include "skein/runtime.h"
#include "table/table.h"

#include <setjmp.h>
#include <cmocka.h>

#define SAMPLE(text) bytes_borrow(text, sizeof(text) - 1)
#define PATIENCE_NS UINT64_C(60000000000)

/* Log edition 4. These bytes are in logs and checkpoints, so never change them. */
static const char stored_update[] = "\x01"
                                    "\x07\x00token/a"
                                    "\x3c\x00"
                                    "\x01\x03"
                                    "\x07\0\0\0\0\0\0\0"
                                    "\x01\0\0\0\0\0\0\0"
                                    "\x02\0\0\0\0\0\0\0"
                                    "kkkkkkkkkkkkkkkkkkkkkkkkkkkkkkkk"
                                    "ci"
                                    "\xd0\x07\0\0\0\0\0\0"
                                    "\x02"
                                    "\x02\x00{}";
static const char stored_tagged[] = "\0\0\0\0\0\0\0\0"
                                    "\x02\0\0\0\0\0\0\0"
                                    "\x02"
                                    "\x03web"
                                    "\x02r7"
                                    "add";

static int
update(struct table *table, struct registry_update change, uint64_t time_ms)
{
    struct wire_writer out = {0};
    assert_true(registry_encode(&out, &change));
    int rc = registry_apply(table, bytes_borrow(out.data, out.count), time_ms);
    wire_writer_deinit(&out);
    return rc;
}

static void
reads_the_stored_formats(void **state)
{
    struct table *table;
    struct access_record record;
    struct control_metadata metadata;
    struct registry_note note;
    struct bytes value = {0};
    assert_int_equal(table_memtable_open(&table), 0);
    for (size_t count = 0; count < sizeof(stored_update) - 1; count++)
        assert_int_equal(registry_apply(table, bytes_borrow(stored_update, count), 1),
                         -SKEIN_EINVALID);
    assert_int_equal(registry_apply(table, SAMPLE(stored_update), 1000), 0);
    assert_true(registry_get(table, "token/a", &value) && access_record_decode(value, &record));
    assert_true(record.role == SKEIN_ROLE_MEMBER_MANAGER && record.id == 7 && record.expiry_s == 2);
    assert_string_equal(record.name, "ci");
    assert_true(registry_next_note(table, 2, 0, &note) && note.number == 1 && note.time_ms == 1000);
    bytes_unref(&note.text);
    bytes_unref(&value);
    table->ops->close(table);

    assert_true(control_untag(SAMPLE(stored_tagged), &metadata, &value));
    assert_true(metadata.priority == SKEIN_PROPOSAL_HIGH && value.count == 3);
    assert_string_equal(metadata.origin, "web");
    assert_string_equal(metadata.correlation_id, "r7");
    for (size_t count = 0; count < sizeof(stored_tagged) - 4; count++)
        assert_false(control_untag(bytes_borrow(stored_tagged, count), &metadata, &value));
}

/* A replayed backup has the inverted id, and incarnation 2 of node 1 as its only member. */
static void
reads_the_id_of_a_replayed_backup(void **state)
{
    static const char stored[] = "\xcf\xce\xcd\xcc\xcb\xca\xc9\xc8\xc7\xc6\x9e\x9d\x9c\x9b\x9a\x99";
    struct checkpoint_info info = {
        .snapshot.config = {.count = 1, .ids = {UINT64_C(0x0001000000000002)}}};
    uint8_t origin[16];
    memcpy(info.cluster, stored, sizeof info.cluster);
    offline_origin(&info, origin);
    assert_memory_equal(origin, "0123456789abcdef", sizeof origin);
    info.snapshot.config.ids[0] = UINT64_C(0x0001000000000001);
    offline_origin(&info, origin);
    assert_memory_equal(origin, stored, sizeof origin);
}

static void
the_registry_is_bounded(void **state)
{
    struct registry_update put = {REGISTRY_PUT, .expiry_ms = 50, .note = SAMPLE("n")};
    struct table *table;
    struct registry_note note;
    uint32_t number;
    put.name = bytes_borrow(&number, sizeof(number));
    assert_int_equal(table_memtable_open(&table), 0);
    assert_int_equal(update(table, (struct registry_update){.journal = 1, .note = SAMPLE("x")}, 1),
                     0);
    for (number = 0; number < REGISTRY_RECORD_COUNT_MAX; number++)
        assert_int_equal(update(table, put, 1), 0);
    assert_int_equal(update(table, put, 49), -SKEIN_EAGAIN);
    assert_int_equal(registry_positions(table).last, 1 + REGISTRY_RECORD_COUNT_MAX);
    assert_int_equal(update(table, put, 50), 0); /* the others have expired */

    /* The full journal has dropped its oldest note, and the other one has kept its own. */
    assert_int_equal(registry_positions(table).journals[0].last_dropped, 2);
    assert_true(registry_next_note(table, 0, 0, &note) && note.number == 3);
    bytes_unref(&note.text);
    assert_true(registry_next_note(table, 1, 0, &note) && note.number == 1);
    bytes_unref(&note.text);
    table->ops->close(table);
}

/* ---- a state machine that counts the bytes of its commands ---- */

static unsigned query_count;
static int save_result;

static int
sum_open(void **out_machine, void *config)
{
    *out_machine = calloc(1, sizeof(uint64_t));
    return 0;
}

static void
sum_apply(void *machine, const struct skein_command *command, struct skein_reply *reply)
{
    *(uint64_t *)machine += command->count;
    skein_reply_put(reply, machine, sizeof(uint64_t));
}

static void
sum_query(void *machine, const struct skein_command *command, struct skein_reply *reply)
{
    query_count++;
}

static int
sum_save(void *machine, struct skein_sink *sink)
{
    return save_result < 0 ? save_result : skein_sink_put(sink, machine, sizeof(uint64_t));
}

static int
sum_load(void *machine, struct skein_source *source)
{
    return skein_source_get(source, machine, sizeof(uint64_t));
}

static int
check_cache(void *arg, char out_detail[256])
{
    return -SKEIN_EAGAIN;
}

struct service {
    struct skein_replica *replica;
    struct skein_admin *admin;
    struct skein_health *health;
    struct admin_target target;
};

static void
choose_address(char out_text[NET_ADDR_TEXT_BYTES])
{
    char why[128];
    struct skein_addr addr;
    skein_assert(net_addr_parse("127.0.0.1:0", &addr, why) == 0);
    int probe = skein_socket_listen(&addr, 1);
    skein_assert(probe >= 0 && skein_socket_local_addr(probe, &addr) == 0);
    skein_close(probe);
    net_addr_format(&addr, out_text);
}

static void
service_open(struct service *service, const char *dir)
{
    static const struct skein_machine_ops ops = {"sum",    sum_open, sum_apply, sum_query,
                                                 sum_save, sum_load, free};
    struct skein_admin_options options = SKEIN_ADMIN_OPTIONS_INIT;
    struct skein_admin *second;
    char peers[NET_ADDR_TEXT_BYTES + 2] = "1=", why[SKEIN_WHY_BYTES_MAX];
    const struct skein_replica_options replica = {.cluster_name = "sum",
                                                  .node = 1,
                                                  .peers = peers,
                                                  .data_dir = dir,
                                                  .machine = &ops,
                                                  .tick_ns = 2000000,
                                                  .segment_bytes = 1 << 16};
    int rc;
    do /* another program may take the port first */
        choose_address(peers + 2);
    while ((rc = skein_replica_open(&service->replica, &replica, why)) == -EADDRINUSE);
    skein_assert(rc == 0);
    options.http_listen = "127.0.0.1:0";
    options.timeout_ns = PATIENCE_NS;
    options.health = service->health = skein_health_open();
    skein_assert(skein_admin_open(&service->admin, service->replica, &options, why) == 0);
    skein_assert(skein_admin_open(&second, service->replica, &options, why) == -SKEIN_EEXIST);
    skein_assert(strstr(why, "open already"));
    options.timeout_ns = 0;
    skein_assert(skein_admin_open(&second, service->replica, &options, why) == -SKEIN_EINVALID);
    skein_assert(strstr(why, "SKEIN_ADMIN_OPTIONS_INIT"));
    service->target.host = "127.0.0.1";
    skein_assert(net_addr_parse(skein_admin_url(service->admin) + 7, &service->target.addr, why) ==
                 0);
}

static void
service_close(struct service *service)
{
    skein_admin_close(service->admin);
    skein_health_close(service->health);
    skein_replica_close(service->replica, skein_deadline_in(PATIENCE_NS));
}

static json_t *
ask(struct service *service, const char *operation, int *out_status)
{
    struct admin_client *client = admin_client_open(&(struct admin_client_options){0});
    struct admin_response *response;
    char why[512];
    int rc = admin_client_send(client, &service->target,
                               &(struct admin_request){admin_operation_find(operation)}, &response,
                               why, skein_deadline_in(PATIENCE_NS));
    skein_assert(rc > 0);
    json_t *result = admin_response_json(response, SKEIN_NEVER);
    admin_response_close(response);
    admin_client_close(client);
    *out_status = rc;
    return result;
}

/* Whether the operation answers with @status and a body that contains @text. */
static bool
answers(struct service *service, const char *operation, int status, const char *text)
{
    int rc;
    json_t *result = ask(service, operation, &rc);
    char *body = json_dumps(result, JSON_COMPACT);
    bool found = rc == status && strstr(body, text);
    free(body);
    json_decref(result);
    return found;
}

/* The simulator replaces these figures, so only a real process can show that they are measured. */
static bool
shows_its_resources(struct service *service)
{
    int status;
    json_t *cluster = ask(service, "get-cluster", &status);
    const json_t *own = json_array_get(json_object_get(cluster, "members"), 0);
    json_int_t used = json_integer_value(json_object_get(own, "memory_bytes"));
    json_int_t total = json_integer_value(json_object_get(own, "memory_total_bytes"));
    json_int_t free_bytes = admin_integer(own, "disk_free_bytes");
    bool has_disk = free_bytes > 0 && free_bytes <= admin_integer(own, "disk_total_bytes");
    json_decref(cluster);
    return used > 256 << 10 && used < total && has_disk;
}

/* How often the file from which the memory is read is open. */
static unsigned
count_open_statm(void)
{
    struct skein_names names;
    unsigned found = 0;
    skein_assert(skein_file_list("/proc/self/fd", &names) == 0);
    for (size_t i = 0; i < names.count; i++) {
        char path[64], target[256] = "";
        snprintf(path, sizeof(path), "/proc/self/fd/%.20s", names.names[i]);
        found += readlink(path, target, sizeof(target) - 1) > 0 && strstr(target, "/statm");
    }
    skein_names_deinit(&names);
    return found;
}

#define AWAIT(...)                                                                 \
    for (uint64_t end_ns = skein_deadline_in(PATIENCE_NS); !answers(__VA_ARGS__);) \
    skein_assert(skein_now_ns() < end_ns && skein_sleep(skein_deadline_in(10000000)) == 0)

static uint64_t
propose(struct service *service, const char *origin, ssize_t expected)
{
    uint64_t sum = 0;
    skein_assert(skein_replica_propose(service->replica, &(struct skein_proposal_metadata){origin},
                                       "abc", 3, &sum, sizeof(sum),
                                       skein_deadline_in(PATIENCE_NS)) == expected);
    return sum;
}

static void
put_record(struct service *service, const char *name, const char *value)
{
    const struct registry_update put = {REGISTRY_PUT, bytes_borrow(name, strlen(name)),
                                        .value = bytes_borrow(value, strlen(value))};
    skein_assert(root_access_update(service->admin->root, &put, skein_deadline_in(PATIENCE_NS)) ==
                 0);
}

/* These records are in logs and backups, so never change them. */
static void
check_backup_records(struct service *service)
{
    char backup[256];
    unsigned long long now_ms = skein_wall_ns() / 1000000; /* only a recent gap is reported */
    snprintf(backup, sizeof backup,
             "{\"name\":\"monday\",\"time_ms\":%llu,\"max_age_seconds\":93600,"
             "\"place\":\"far:bucket\",\"gap_ms\":864000000,\"gap_end_ms\":%llu}",
             now_ms, now_ms);
    put_record(service, "backup-files",
               "{\"place\":\"far:bucket\",\"revision\":\"2-ab\",\"keep_days\":90,\"keep_count\":5,"
               "\"keys\":\"age1key\",\"timeline\":\"0123456789abcdef0123456789abcdef\"}");
    put_record(service, "backup", backup);
    json_t *fields = admin_last_backup(service->admin);
    json_object_update_new(fields,
                           admin_backup_files(service->admin, "0123456789abcdef0123456789abcdef"));
    skein_assert(admin_integer(fields, "backup_ms") > 0);
    json_object_del(fields, "backup_ms");
    json_t *expected = json_pack("{s:i,s:s,s:s,s:i,s:s,s:s,s:i,s:i,s:s}", "earlier_backup_ms", 0,
                                 "backup_name", "monday", "backup_place", "far:bucket",
                                 "backup_gap_ms", 864000000, "place", "far:bucket", "revision",
                                 "2-ab", "keep_days", 90, "keep_count", 5, "keys", "age1key");
    skein_assert(json_equal(fields, expected));
    json_decref(expected);
    json_decref(fields);
}

static int
service_main(void *dir)
{
    char too_long[SKEIN_PROPOSAL_TEXT_BYTES_MAX + 2] = "";
    struct service service;
    memset(too_long, 'x', sizeof(too_long) - 1);
    service_open(&service, dir);
    propose(&service, too_long, -SKEIN_EINVALID);
    skein_assert(propose(&service, "billing", 8) == 3);
    AWAIT(&service, "list-entries", 200, "\"origin\":\"billing\"");
    for (uint64_t end_ns = skein_deadline_in(PATIENCE_NS); !shows_its_resources(&service);)
        skein_assert(skein_now_ns() < end_ns && skein_sleep(skein_deadline_in(10000000)) == 0);
    AWAIT(&service, "browse-keys", 409, "no keys to browse");
    AWAIT(&service, "get-config", 200, "\"options\":[]");
    AWAIT(&service, "get-cluster", 200, "\"is_store\":false");
    skein_assert(skein_admin_publish(service.admin, "a b", "", NULL, 0) == -SKEIN_EINVALID);
    skein_assert(skein_admin_publish(service.admin, "a", "", "[]", 0) == -SKEIN_EINVALID);
    skein_assert(skein_admin_publish(service.admin, "import", "done", "{\"rows\": [42]}",
                                     skein_deadline_in(PATIENCE_NS)) == 0);
    skein_assert(skein_health_add(service.health, "cache", SKEIN_HEALTH_READY, check_cache, NULL) ==
                 0);
    AWAIT(&service, "check-ready", 503, "cache");
    save_result = -ENOSPC;
    AWAIT(&service, "take-snapshot", 503, "no checkpoint");
    AWAIT(&service, "list-events", 200, "snapshot.failed");
    save_result = 0;
    AWAIT(&service, "compact-log", 200, "first_index");
    service_close(&service);

    service_open(&service, dir);
    AWAIT(&service, "list-events", 200, "\"data\":{\"rows\":[42]}");
    skein_assert(propose(&service, NULL, 8) == 6 && query_count == 0);
    check_backup_records(&service);
    service_close(&service);
    /* The process keeps one descriptor for its memory limit, and the two services leave none. */
    skein_assert(count_open_statm() == 1);
    return skein_file_remove_tree(dir);
}

static void
a_service_gets_the_api(void **state)
{
    char dir[] = "/tmp/skein-admin-test-XXXXXX", why[SKEIN_WHY_BYTES_MAX];
    int result = -1;
    assert_non_null(mkdtemp(dir));
    assert_int_equal(skein_runtime_run(&(struct skein_runtime_options){.shard_count = 1},
                                       service_main, dir, &result, why),
                     0);
    assert_int_equal(result, 0);
}

int
main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(reads_the_stored_formats),
                                       cmocka_unit_test(reads_the_id_of_a_replayed_backup),
                                       cmocka_unit_test(the_registry_is_bounded),
                                       cmocka_unit_test(a_service_gets_the_api)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
