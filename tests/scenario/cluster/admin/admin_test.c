/* SPDX-License-Identifier: Apache-2.0 */
/* Goal: skein/admin.h keeps what it says to a program that has its own state machine. */
#include <errno.h>
#include <stdarg.h>

#include "cluster/admin/resources.h"
#include "core/sched/internal.h"
#include "replica/white_box.h"
#include "tests/scenario/fixture/admin.h"
#include "sim/world/disk.h"
#include "skein/call.h"
#include "skein/health.h"
#include "skein/memory.h"
#include "skein/metrics.h"
#include "skein/tls.h"

#define why replicas_why

static struct skein_admin *admin;

static void
start(const struct skein_admin_options *options)
{
    const struct skein_key key = fixture_key(1);
    replicas_found(1, OPTIONS(.key = &key));
    admin = admins_open(1, options);
}

static void
stop(void)
{
    skein_admin_close(admin);
    replicas_stop_all();
}

static void
expect_refused(struct skein_admin_options options, int rc, const char *part)
{
    why[0] = '\0';
    EXPECT_IS(skein_admin_open(&admin, replicas[1], &options, why), rc);
    EXPECT(strstr(why, part));
}

/* An open that fails says why and leaves nothing behind, so that the next one succeeds. */
HOST_SCENARIO(opening)
{
    struct skein_admin_options good = SKEIN_ADMIN_OPTIONS_INIT, options = good;
    start(NULL);
    expect_refused(good, -SKEIN_EEXIST, "open already");
    EXPECT(strcmp(skein_admin_url(admin), "") == 0);
    skein_admin_close(admin);
    uint32_t series_count = skein_metrics_series(skein_shard_metrics());
    options.anonymous_role = SKEIN_ROLE_ADMIN + 1;
    expect_refused(options, -SKEIN_EINVALID, "SKEIN_ADMIN_OPTIONS_INIT");
    options = good;
    options.http_listen = "unix:/socket";
    expect_refused(options, -SKEIN_EINVALID, "unix:/socket: it must be an address and a port");
    options.http_listen = "0.0.0.0:8080";
    const uint32_t plenty = shard_self()->fiber_count_max;
    int rc = -SKEIN_EAGAIN;
    for (uint32_t count = 0; rc < 0; count++) {
        why[0] = '\0';
        shard_self()->fiber_count_max = shard_self()->fiber_count + count;
        rc = skein_admin_open(&admin, replicas[1], &options, why);
        shard_self()->fiber_count_max = plenty;
        EXPECT(count < 20 && (rc == 0 ? !why[0] : (rc == -SKEIN_EAGAIN && strstr(why, "cannot "))));
    }
    EXPECT(strcmp(skein_admin_url(admin), "http://0.0.0.0:8080") == 0);
    sleep_ns(SOON);
    SAYS(admin, "get-cluster", "'url':'http://10.0.0.1:8080'");
    skein_admin_close(admin);
    EXPECT_IS(skein_metrics_series(skein_shard_metrics()), series_count);
    replicas_stop_all();
}

static int
fail_check(void *arg, char out_detail[256])
{
    snprintf(out_detail, 256, "cold");
    return -SKEIN_EAGAIN;
}

HOST_SCENARIO(a_bare_service)
{
    struct skein_admin_options options = SKEIN_ADMIN_OPTIONS_INIT;
    options.health = skein_health_open();
    start(&options);
    SAYS(admin, "get-key key=k", "409 unsupported: this service has no keys;");
    SAYS(admin, "browse-keys", "409 unsupported: this service has no keys to browse");
    SAYS(admin, "update-config settings.a=1", "409 refused: this service has no options");
    SAYS(admin, "list-entries partition=0", "404 not_found: this node has no replica of partition");
    SAYS(admin, "list-entries", "'type':'empty','committed':true,'bytes':0,'time_ms':null");
    SAYS(admin, "check-ready", "'ok'");
    EXPECT_IS(skein_health_add(options.health, "cache", SKEIN_HEALTH_READY, fail_check, NULL), 0);
    SAYS(admin, "get-health", "{'live':true,'ready':false,");
    sleep_ns(SECOND_NS);
    SAYS(admin, "get-cluster", "'message':'node 1: cold'");
    stop();
    skein_health_close(options.health);
}

static int
find_key(void *arg, struct skein_admin_key_call *call)
{
    EXPECT(!call->metadata); /* the request has none */
    EXPECT(call->deadline_ns > skein_deadline_in(4 * SECOND_NS));
    call->found_bytes = 5;
    call->found = memcpy(skein_alloc(call->found_bytes), "value", call->found_bytes);
    return 0;
}

static int
fail_all(void *owner, const struct backend_op *op)
{
    return -EIO;
}

HOST_SCENARIO(keys_and_storage)
{
    struct skein_admin_options options = SKEIN_ADMIN_OPTIONS_INIT;
    options.keys = find_key;
    start(&options);
    SAYS(admin, "get-key key=k", "value");
    EXPECT_IS(replicas_write(1, SECOND_NS), 1);
    SAYS(admin, "list-entries limit=1", "'committed':true");
    OMITS(admin, "compact-log", "'first_index':1,");
    SAYS(admin, "get-snapshot", "'error':null");
    SAYS(admin, "get-health",
         "'checks':[{'name':'replica','probe':'live','ok':true,'detail':''},{'name':'member'");
    SAYS(admin, "check-live", "'ok'");
    sim_disk_faults(fixture_host()->disk)->intercept = fail_all;
    EXPECT(replicas_write(1, SECOND_NS) < 0);
    sim_disk_faults(fixture_host()->disk)->intercept = NULL;
    SAYS(admin, "check-live", "503 unhealthy: the check 'replica' fails");
    stop();
}

static int
publish(const char *type, const char *message, const char *data)
{
    return skein_admin_publish(admin, type, message, data, skein_deadline_in(SECOND_NS));
}

HOST_SCENARIO(publishing)
{
    static char data[REGISTRY_NOTE_BYTES_MAX + 2];
    start(NULL);
    EXPECT_IS(publish("a b", "", NULL), -SKEIN_EINVALID);
    EXPECT_IS(publish(NULL, "", NULL), -SKEIN_EINVALID);
    EXPECT_IS(publish("a", "\xff", "{}"), -SKEIN_EINVALID);
    EXPECT_IS(publish("a", "", "[]"), -SKEIN_EINVALID);
    for (int extra = 0; extra <= 1; extra++) {
        snprintf(data, sizeof data, "%-*s", (int)REGISTRY_NOTE_BYTES_MAX + extra, "{\"n\":1}");
        EXPECT_IS(publish("a", NULL, data), extra ? -SKEIN_ETOOBIG : 0);
    }
    SAYS(admin, "list-events types=app", "[{'type':'app.a','node':1,'message':'','data':{'n':1},");

    struct registry_note note;
    EXPECT(registry_next_note(root_access_view(admin->root).registry, ADMIN_JOURNAL_APP, 0, &note));
    EXPECT_IS(note.text.data[note.text.count - 1], '}');
    bytes_unref(&note.text);

    /* What another port has refused is only logged. */
    admin_audit_command(admin, "u", "resp", "X", (struct bytes){0}, false);
    sleep_ns(SOON);
    EXPECT_IS(logged_count("path=resp result=refused what=\"u: X\""), 1);
    SAYS(admin, "list-audit", "'events':[]");

    /* An audit record keeps arguments of up to 6,000 bytes. */
    for (size_t bytes = 6000; bytes <= 6001; bytes++) {
        const size_t count = bytes - strlen("{'arguments':''}");
        admin_audit_command(admin, "u", "resp", "X", bytes_borrow(fixture_text(count), count),
                            true);
        sleep_ns(SOON);
        SAYS(admin, "list-audit last=1",
             bytes == 6000 ? "'arguments':{'arguments':'x" : "'arguments':null");
    }
    stop();
}

HOST_SCENARIO(full_registry)
{
    char line[128];
    start(NULL);
    for (uint32_t i = 0; i < REGISTRY_RECORD_COUNT_MAX; i++) {
        const struct registry_update update = {REGISTRY_PUT, bytes_borrow(&i, sizeof i)};
        AWAIT(root_access_update(admin->root, &update, skein_deadline_in(SECOND_NS)) == 0,
              SECOND_NS);
    }
    snprintf(line, sizeof line, "grant-role role=admin key=%064d", 1);
    SAYS(admin, line, "409 refused: the cluster already has 1024 tokens, grants and users");
    SAYS(admin, "create-token name=t role=admin", "409 refused: the cluster already has 1024");
    stop();
}

/* ---- calls in progress ---- */

static uint32_t finished_count;

static int
act_slowly(void *arg, struct skein_admin_key_call *call)
{
    return skein_sleep(skein_deadline_in(SECOND_NS));
}

static void
use_key(void *arg)
{
    OMITS(admin, finished_count ? "get-key key=k" : "delete-key key=k", "ERR");
    finished_count++;
}

/* The close waits for a call and for its audit record, and no longer. */
HOST_SCENARIO(closing)
{
    struct skein_admin_options options = SKEIN_ADMIN_OPTIONS_INIT;
    struct skein_scope scope;
    options.keys = act_slowly;
    start(&options);
    EXPECT_IS(publish("a", "", NULL), 0);
    finished_count = 0;
    for (uint32_t turn = 1; turn <= 2; turn++) {
        uint64_t begun_ns = skein_now_ns();
        skein_scope_init(&scope);
        EXPECT_IS(skein_spawn(&scope, "call", use_key, NULL, SKEIN_STACK_LARGE), 0);
        sleep_ns(SOON);
        skein_admin_close(admin);
        EXPECT_IS(finished_count, turn);
        EXPECT_IN(skein_now_ns() - begun_ns, SECOND_NS, SECOND_NS + SOON);
        skein_scope_join(&scope);
        admin = admins_open(1, &options);
    }
    SAYS(admin, "list-audit", "user:u: delete-key key=k");
    stop();
}

static int64_t
hold_shard(void *arg)
{
    const uint32_t plenty = shard_self()->fiber_count_max;
    shard_self()->fiber_count_max = 1;
    sleep_ns(SECOND_NS);
    shard_self()->fiber_count_max = plenty;
    return 0;
}

static void
hold_shard_1(void *arg)
{
    EXPECT_IS(skein_call(1, hold_shard, NULL, SKEIN_NEVER), 0);
}

/* A client over QUIC. With key 1, which is the node's own, it is an admin. */
static struct {
    struct skein_tls *tls;
    struct skein_quic *quic;
    struct skein_quic_conn *conns[40];
    uint32_t count;
} client;

static struct skein_quic_conn *
dial(uint32_t key_number)
{
    const struct skein_key key = fixture_key(1), own = fixture_key(key_number);
    const struct skein_addr addr = skein_sim_addr(1, 7101), local = skein_sim_addr(1, 0);
    const struct skein_quic_peer peer = {.key = &key.public_key, .addrs = &addr, .addr_count = 1};
    if (client.count == 0) {
        EXPECT_IS(skein_tls_open_why(&client.tls, &(struct skein_tls_options){.key = &own}, NULL),
                  0);
        EXPECT_IS(skein_quic_open_why(&client.quic, &local,
                                      &(struct skein_quic_options){.tls = client.tls}, NULL),
                  0);
    }
    EXPECT_IS(skein_quic_connect(client.quic, &peer, ADMIN_PROTOCOL, &client.conns[client.count],
                                 NULL, skein_deadline_in(SECOND_NS)),
              0);
    sleep_ns(SOON);
    return client.conns[client.count++];
}

static void
hang_up(void)
{
    while (client.count > 0)
        skein_quic_conn_close(client.conns[--client.count]);
    skein_quic_close(client.quic, skein_deadline_in(SECOND_NS));
    skein_tls_close(client.tls);
}

/* Sends the first byte of @request, and after @pause_ns the rest, but never its end. **Returns**
 * how the response has ended. */
static ssize_t
exchange(const char *request, uint64_t pause_ns, char out_text[256])
{
    const uint64_t deadline_ns = skein_deadline_in(12 * SECOND_NS);
    struct skein_stream *stream;
    ssize_t count, at = 0;
    EXPECT_IS(skein_quic_stream_open(client.conns[0], &stream, deadline_ns), 0);
    EXPECT_IS(skein_stream_write(stream, request, 1, deadline_ns), 0);
    sleep_ns(pause_ns);
    (void)!skein_stream_write(stream, request + 1, strlen(request) - 1, deadline_ns);
    while ((count = skein_stream_read(stream, out_text + at, 255 - (size_t)at, deadline_ns)) > 0)
        at += count;
    out_text[at] = '\0';
    skein_stream_close(stream);
    EXPECT(count != -SKEIN_ETIMEDOUT);
    return count;
}

/* Without a fiber for it, a call is refused at once, and leaves nothing behind. */
HOST_SCENARIO(without_fibers)
{
    const uint32_t plenty = shard_self()->fiber_count_max;
    char text[256];
    start(NULL);
    (void)dial(1);
    shard_self()->fiber_count_max = 1;
    SAYS(admin, "check-live", "BUSY 503 busy");
    EXPECT(skein_quic_conn_wait(dial(1), skein_deadline_in(SECOND_NS)) != -SKEIN_ETIMEDOUT);
    EXPECT(exchange("{}\n", 0, text) <= 0 && !text[0]);
    shard_self()->fiber_count_max = plenty;
    hang_up();

    struct skein_scope scope;
    skein_scope_init(&scope);
    EXPECT_IS(skein_spawn(&scope, "hold", hold_shard_1, NULL, SKEIN_STACK_LARGE), 0);
    sleep_ns(SOON);
    SAYS(admin, "get-metrics", "503 busy: a shard did not deliver its metrics");
    skein_scope_join(&scope);
    stop();
}

static int
fail_once(void *left, const struct backend_op *op)
{
    return --*(int *)left == 0 ? -EIO : 0;
}

/* A download that meets a disk error at any step says so, and leaves no file open. */
HOST_SCENARIO(failing_downloads)
{
    struct sim_disk_faults *faults = sim_disk_faults(fixture_host()->disk);
    start(NULL);
    EXPECT_IS(skein_file_mkdir("/1/backups", 0700), 0);
    EXPECT_IS(skein_file_store("/1/backups/b.backup", "whole", 5, 0600), 0);
    SAYS(admin, "download-backup name=b", "whole");
    for (int at = 1; at <= 3; at++) {
        int left = at;
        sleep_ns(SECOND_NS); /* for the audit record */
        faults->owner = &left;
        faults->intercept = fail_once;
        SAYS(admin, "download-backup name=b", "Input/output error");
        faults->intercept = NULL;
    }
    stop();
}

static int
fail_reads(void *owner, const struct backend_op *op)
{
    return op->kind == BACKEND_READ ? -EIO : 0;
}

/* Neither half a value nor half a backup passes for a whole one. */
HOST_SCENARIO(unfinished_transfers)
{
    static const char download[] =
        "{\"operation\":\"download-backup\",\"args\":{\"name\":\"b\"}}\n";
    char text[256];
    start(NULL);
    (void)dial(1);
    EXPECT_IS(exchange("{\"operation\":\"put-key\",\"args\":{\"key\":\"k\"}}\nv", 0, text), 0);
    EXPECT(strstr(text, "\"status\":400") && strstr(text, "cannot read the value"));
    EXPECT_IS(skein_file_mkdir("/1/backups", 0700), 0);
    EXPECT_IS(skein_file_store("/1/backups/b.backup", "whole", 5, 0600), 0);
    /* The time that a request takes to arrive does not count against it. */
    EXPECT(exchange(download, 6 * SECOND_NS, text) == 0 && strstr(text, "\nwhole"));
    sim_disk_faults(fixture_host()->disk)->intercept = fail_reads;
    EXPECT(exchange(download, 0, text) < 0);
    sim_disk_faults(fixture_host()->disk)->intercept = NULL;
    hang_up();
    stop();
}

/* A client gives the error of a SKEIN command the status and the code that HTTP would have. */
HOST_SCENARIO(errors_of_commands)
{
    static const struct {
        const char *operation, *text;
        bool as_api;
        int status;
        const char *code, *message;
    } rows[] = {
        {"drain", "ERR 400 a: b: c", true, 400, "a", "b: c"},
        {"drain", "ERR 599 a: b", true, 599, "a", "b"},
        {"drain", "ERR 399 a: b", true, 409, "refused", "399 a: b"},
        {"drain", "ERR 600 a: b", true, 409, "refused", "600 a: b"},
        {"drain", "ERR 400 a: b", false, 409, "refused", "400 a: b"},
        {"drain", "ERR", false, 409, "refused", "ERR"},
        {"drain", "NOPERM b", false, 403, "forbidden", "b"},
        {"drain", "UNKNOWN b", false, 504, "outcome_unknown", "b"},
        {"drain", "REFUSED b", false, 409, "refused", "b"},
        {"change-members", "REFUSED b", false, 409, "needs_force", "b"},
    };
    admins_prepare();
    for (size_t i = 0; i < BASE_COUNT_OF(rows); i++) {
        struct admin_response *response;
        EXPECT_IS(admin_command_response(admin_operation_find(rows[i].operation), rows[i].as_api,
                                         true, bytes_borrow(rows[i].text, strlen(rows[i].text)),
                                         &response),
                  rows[i].status);
        json_t *error = admin_response_json(response, 0);
        EXPECT(strcmp(admin_text(error, "error"), rows[i].code) == 0);
        EXPECT(strcmp(admin_text(error, "message"), rows[i].message) == 0);
        json_decref(error);
        admin_response_close(response);
    }
}

/* A call that is refused does not earn an unknown key more than its ten seconds. */
HOST_SCENARIO(refused_keys)
{
    char text[256];
    start(NULL);
    struct skein_quic_conn *conn = dial(2);
    EXPECT(exchange("{\"operation\":\"get-log\"}\n", 0, text) == 0 &&
           strstr(text, "\"status\":40"));
    EXPECT_IS(skein_quic_conn_wait(conn, skein_deadline_in(9 * SECOND_NS)), -SKEIN_ETIMEDOUT);
    EXPECT(skein_quic_conn_wait(conn, skein_deadline_in(2 * SECOND_NS)) != -SKEIN_ETIMEDOUT);
    hang_up();
    stop();
}

static int
fail_later_reads(void *owner, const struct backend_op *op)
{
    return op->kind == BACKEND_READ && op->offset > 0 ? -EIO : 0;
}

static int
count_bytes(void *total, const void *data, size_t count)
{
    EXPECT(count > 0);
    *(size_t *)total += count;
    return 0;
}

/* A download keeps to the rate of snapshots, and a failure in its middle leaves only the error. */
HOST_SCENARIO(long_downloads)
{
    static const uint8_t zeros[300 << 10];
    const char *words[] = {"download-backup", "name=b"};
    const struct admin_api_command command = {&admins_caller, words, 2,
                                              .answer_bytes_max = sizeof zeros};
    struct admin_answer answer;
    struct admin_call call;
    size_t total = 0;
    start(NULL);
    EXPECT_IS(skein_file_mkdir("/1/backups", 0700), 0);
    EXPECT_IS(skein_file_store("/1/backups/b.backup", zeros, sizeof zeros, 0600), 0);
    admins_begin(admin, &call, "download-backup");
    snprintf(why, sizeof why, "untouched");
    EXPECT(admin_argument_add(call.operation, call.args, "name=b", why) && why[0] == 'u');
    admin_run(&call);
    call.file_bytes++; /* as if the file had been cut since */
    EXPECT(admin_send_result(&call, count_bytes, &total) == -SKEIN_EEOF && total == sizeof zeros);
    EXPECT_IS(admin->replica->host->counters.snapshot_bytes_sent, sizeof zeros);
    admin_call_deinit(&call);
    sim_disk_faults(fixture_host()->disk)->intercept = fail_later_reads;
    admin_command_call(admin, &command, &answer);
    sim_disk_faults(fixture_host()->disk)->intercept = NULL;
    EXPECT(answer.type == ADMIN_ANSWER_ERROR && answer.text.count < 256);
    wire_writer_deinit(&answer.text);
    stop();
}

static int
fail_checkpoints(void *owner, const struct backend_op *op)
{
    return op->kind == BACKEND_RENAME && strstr(op->path2, ".skc") ? -ENOSPC : 0;
}

static uint64_t
delay_checkpoints(void *owner, const struct backend_op *op)
{
    return fail_checkpoints(owner, op) ? 2 * SECOND_NS : 0;
}

/* The failure of an earlier checkpoint is not blamed on one that takes long. */
HOST_SCENARIO(slow_checkpoints)
{
    struct sim_disk_faults *faults = sim_disk_faults(fixture_host()->disk);
    start(NULL);
    EXPECT_IS(replicas_write(1, SECOND_NS), 1);
    faults->intercept = fail_checkpoints;
    SAYS(admin, "take-snapshot", "no checkpoint was written: No space");
    faults->intercept = NULL;
    faults->delay = delay_checkpoints;
    SAYS(admin, "take-snapshot", "'error':null");
    faults->delay = NULL;
    stop();
}

/* A follower asks the leader about the caller's role, and has its full time for that. */
HOST_SCENARIO(slow_requests)
{
    struct skein_admin_options options = SKEIN_ADMIN_OPTIONS_INIT;
    char text[256];
    options.keys = find_key;
    for (uint32_t node = 1; node <= 2; node++) {
        const struct skein_key key = fixture_key(node);
        EXPECT_IS(replicas_open(node, 2, 0, OPTIONS(.key = &key)), 0);
    }
    replicas_lead(2);
    admin = admins_open(1, &options);
    (void)dial(1);
    EXPECT_IS(
        exchange("{\"operation\":\"get-key\",\"args\":{\"key\":\"k\"}}\n", 6 * SECOND_NS, text), 0);
    EXPECT(strstr(text, "\nvalue"));
    hang_up();
    stop();
}
