/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Goal: a real node, with its log on a disk: what was acknowledged is there after a restart, keys
 * expire though nobody writes, also in several groups; what cannot be opened is refused with a line
 * that says why.
 */
#include "tests/support/kv_node_fixture.h"

#include "kv/command/route.h"
#include "replica/snapshot/backup.h"
#include "skein/file.h"
#include "skein/metrics.h"
#include "tests/support/metric_check.h"

static int
put_text(void *owner, const char *text, size_t bytes)
{
    wire_put_raw(owner, text, bytes);
    return 0;
}

static bool
has_line(const struct metric_check *check, const char *line)
{
    for (size_t i = 0; i < check->count; i++)
        if (strcmp(check->lines[i], line) == 0)
            return true;
    return false;
}

/* Everything that a whole node registers, in both of Prometheus' formats. */
static void
metrics_body(struct fixture *f)
{
    if (!start(f))
        return;
    expect(f, "SET k v", "+OK");
    expect(f, "GET k", "$v");
    struct skein_snapshot *snapshot = skein_metrics_snapshot_open();
    CHECK(&f->check, skein_metrics_gather(snapshot, soon()) == 0);
    for (int format = SKEIN_FORMAT_PROMETHEUS; format <= SKEIN_FORMAT_OPENMETRICS; format++) {
        struct wire_writer text = {0};
        struct metric_check check = {0};
        CHECK(&f->check, skein_snapshot_write(snapshot, (enum skein_metric_format)format, 0,
                                              put_text, &text) == 0);
        metric_check_prometheus(&check, (const char *)text.data, text.count,
                                format == SKEIN_FORMAT_OPENMETRICS);
        if (!CHECK(&f->check, check.why[0] == '\0'))
            fprintf(stderr, "%s\n", check.why);
        CHECK(&f->check, has_line(&check, "skein_kv_commands_total{command=set;} 1"));
        CHECK(&f->check, has_line(&check, "skein_kv_keys{} 1"));
        CHECK(&f->check, has_line(&check, "skein_replica_leads{} 1"));
        CHECK(&f->check, has_line(&check, "skein_metrics_refused_total{} 0"));
        metric_check_deinit(&check);
        wire_writer_deinit(&text);
    }
    skein_snapshot_close(snapshot);
    stop(f);
}

static void
keeps_data_body(struct fixture *f)
{
    char text[64];
    if (!start(f))
        return;
    expect(f, "SET k v", "+OK");
    expect(f, "GET k", "$v");
    expect(f, "GET none", "nil");
    expect(f, "INCR n", ":1");
    expect(f, "INCR n", ":2");
    expect(f, "INCR k", "-ERR value is not an integer or out of range");
    expect(f, "SET gone x", "+OK");
    expect(f, "DEL gone", ":1");
    stop(f);
    for (int i = 3; i < 6; i++) {
        if (!start(f))
            return;
        expect(f, "GET k", "$v");
        expect(f, "GET gone", "nil");
        snprintf(text, sizeof(text), ":%d", i);
        expect(f, "INCR n", text);
        expect(f, "DBSIZE", ":2");
        stop(f);
    }
}

/* Nobody writes after the key was set: the expirer has to move log time. */
static void
expires_body(struct fixture *f)
{
    char got[128];
    if (!start(f))
        return;
    expect(f, "SET forever v", "+OK");
    uint64_t begin_ns = skein_now_ns();
    expect(f, "SET k v PX 150", "+OK");
    uint64_t deadline_ns = soon();
    while (strcmp(call(f, "GET k", got), "$v") == 0 && skein_now_ns() < deadline_ns)
        if (skein_sleep(skein_deadline_in(SECOND_NS / 1000)) < 0)
            break;
    uint64_t took_ns = skein_now_ns() - begin_ns;
    CHECK(&f->check, strcmp(got, "nil") == 0);
    CHECK(&f->check, took_ns > SECOND_NS / 10);
    expect(f, "DBSIZE", ":1");
    stop(f);
    if (!start(f))
        return;
    expect(f, "GET k", "nil");
    expect(f, "GET forever", "$v");
    stop(f);
}

/* All keys that SCAN returns, each once. */
static uint32_t
scan_all(struct fixture *f)
{
    char cursor[32] = "0";
    uint32_t count = 0, steps = 0;
    do {
        const char *argv[] = {"SCAN", cursor, "COUNT", "7"};
        struct kv_reply reply = {0};
        if (!CHECK(&f->check, kv_client_call(f->client, &reply, soon(), 4, argv) == 0))
            return 0;
        snprintf(cursor, sizeof(cursor), "%.*s", (int)reply.elements[0].text.count,
                 (const char *)reply.elements[0].text.data);
        count += (uint32_t)reply.elements[1].element_count;
        kv_reply_deinit(&reply);
    } while (strcmp(cursor, "0") != 0 && ++steps < 1000);
    CHECK(&f->check, steps < 1000);
    return count;
}

static void
groups_body(struct fixture *f)
{
    char command[128], session[128], why[512] = "";
    f->groups = 8;
    if (!start(f))
        return;
    for (int i = 0; i < 100; i++) {
        snprintf(command, sizeof(command), "SET k%d %d", i, i);
        expect(f, command, "+OK");
    }
    expect(f, "MSETNX k1 x k2 y", ":0");
    expect(f, "MSET {k1}a x {k1}b y", "+OK");
    expect(f, "EXISTS k1 k2 k3 k1 none", ":4");
    expect(f, "SET brief v PX 100", "+OK");
    stop(f);
    if (!start(f))
        return;
    expect(f, "GET k77", "$77");
    uint64_t deadline_ns = soon();
    while (strcmp(call(f, "DBSIZE", command), ":102") != 0 && skein_now_ns() < deadline_ns)
        if (skein_sleep(skein_deadline_in(SECOND_NS / 1000)) < 0)
            break;
    expect(f, "DBSIZE", ":102");
    CHECK(&f->check, scan_all(f) == 102);
    /* A session counts in every group, and a write in parts is executed once. */
    call(f, "SKEIN SESSION OPEN", session);
    for (int i = 0; i < 2; i++) {
        snprintf(command, sizeof(command), "SKEIN ONCE %.16s 1 DEL k0 k1 k2", session + 1);
        expect(f, command, ":3");
        snprintf(command, sizeof(command), "SKEIN ONCE %.16s 2 INCR k10", session + 1);
        expect(f, command, ":11");
    }
    expect(f, "DBSIZE", ":99");
    expect(f, "FLUSHALL", "+OK");
    expect(f, "DBSIZE", ":0");
    stop(f);
    f->groups = 4;
    CHECK(&f->check, open_node(f, "test", why) == -SKEIN_EIDENTITY);
    CHECK(&f->check, strstr(why, "founded with 8 groups") != NULL);
    f->groups = KV_GROUPS_MAX;
    CHECK(&f->check, open_node(f, "test", why) == -SKEIN_EIDENTITY);
    f->groups = KV_GROUPS_MAX + 1;
    CHECK(&f->check, open_node(f, "test", why) == -SKEIN_EINVALID);
    CHECK(&f->check, strstr(why, "groups: at most") != NULL);
}

static void
groups_on_disk_body(struct fixture *f)
{
    f->store = KV_STORE_LMDB;
    groups_body(f);
}

static int
count_files(struct fixture *f)
{
    struct skein_names names;
    int count = 0;
    CHECK(&f->check, skein_file_list(f->data, &names) == 0);
    for (size_t i = 0; i < names.count; i++)
        count += strncmp(names.names[i], "checkpoint-", 11) == 0;
    skein_names_deinit(&names);
    return count;
}

/* A table on disk needs no checkpoint file when it is newer, also one of an earlier process. */
static void
file_is_dropped_body(struct fixture *f)
{
    struct replica_backup_file file;
    f->store = KV_STORE_LMDB;
    f->checkpoint_entries = 10;
    if (!start(f))
        return;
    expect(f, "SET k v", "+OK");
    CHECK(&f->check, replica_backup(kv_node_replica(f->node), soon(), &file) == 0);
    replica_backup_close(kv_node_replica(f->node), &file);
    stop(f);
    CHECK(&f->check, count_files(f) == 1);
    if (!start(f))
        return;
    for (int i = 0; i < 30; i++)
        expect(f, "SET k w", "+OK");
    uint64_t deadline_ns = soon();
    while (count_files(f) > 0 && skein_now_ns() < deadline_ns)
        if (skein_sleep(skein_deadline_in(SECOND_NS / 1000)) < 0)
            break;
    CHECK(&f->check, count_files(f) == 0);
    expect(f, "GET k", "$w");
    stop(f);
}

static void
refuses_body(struct fixture *f)
{
    char why[512] = "";
    struct kv_node *first;
    if (!start(f))
        return;
    first = f->node;
    CHECK(&f->check, open_node(f, "test", why) == -SKEIN_EBUSY);
    CHECK(&f->check, strlen(why) > 0);
    f->node = first;
    expect(f, "SET k v", "+OK");
    stop(f);
    why[0] = 0;
    CHECK(&f->check, open_node(f, "other", why) == -SKEIN_EIDENTITY);
    CHECK(&f->check, strstr(why, "other") != NULL);
    if (start(f)) {
        expect(f, "GET k", "$v");
        stop(f);
    }
}

static void
waiter_main(void *arg)
{
    struct fixture *f = arg;
    char why[512];
    CHECK(&f->check, kv_node_wait(f->node, why) == -SKEIN_ECANCELED);
}

static void
wait_is_cancelled_body(struct fixture *f)
{
    struct skein_scope scope;
    if (!start(f))
        return;
    skein_scope_init(&scope);
    CHECK(&f->check, skein_spawn(&scope, "waiter", waiter_main, f, SKEIN_STACK_SMALL) == 0);
    skein_yield();
    skein_scope_cancel(&scope);
    skein_scope_join(&scope);
    stop(f);
}

static void
refuses(void **state)
{
    run(refuses_body);
}

static void
tells_its_metrics(void **state)
{
    run(metrics_body);
}

static void
keeps_data(void **state)
{
    run(keeps_data_body);
}

static void
expires(void **state)
{
    run(expires_body);
}

static void
has_groups(void **state)
{
    run(groups_body);
}

static void
has_groups_on_disk(void **state)
{
    run(groups_on_disk_body);
}

static void
file_is_dropped(void **state)
{
    run(file_is_dropped_body);
}

static void
wait_is_cancelled(void **state)
{
    run(wait_is_cancelled_body);
}

/* The log's buffers together take less than half of the process, but the largest command fits. */
static void
fits_its_memory(void **state)
{
    for (uint64_t bytes = UINT64_C(1) << 26; bytes <= UINT64_C(1) << 40; bytes *= 2) {
        struct kv_node_options options;
        kv_node_options_init(&options);
        options.replica.command_bytes_max = UINT64_C(1) << 24;
        const struct replica_options given = options.replica, *fitted = &options.replica;
        kv_resources_fit(&(struct kv_resources){.process_bytes_max = bytes}, &options.replica);
        assert_in_range(fitted->pending_bytes_max, given.command_bytes_max + 1,
                        given.pending_bytes_max);
        assert_true(fitted->pending_bytes_max <= bytes / 8 || bytes / 8 <= given.command_bytes_max);
        assert_in_range(fitted->checkpoint_log_bytes, 1, given.checkpoint_log_bytes);
        assert_true(fitted->checkpoint_log_bytes + fitted->keep_log_bytes +
                        fitted->catchup_log_bytes <=
                    bytes / 4);
    }
}

int
main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(refuses),         cmocka_unit_test(keeps_data),
        cmocka_unit_test(file_is_dropped), cmocka_unit_test(tells_its_metrics),
        cmocka_unit_test(expires),         cmocka_unit_test(wait_is_cancelled),
        cmocka_unit_test(has_groups),      cmocka_unit_test(has_groups_on_disk),
        cmocka_unit_test(fits_its_memory),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
