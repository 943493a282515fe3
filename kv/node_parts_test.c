/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Goal: a node gives each of its parts what it needs, and refuses wrong options with a reason. The
 * parts are the machine, the server, the partitions, the management API and the backups.
 */
#include "tests/support/kv_node_fixture.h"

#include <errno.h>
#include <sys/stat.h>

#include "cluster/admin/internal.h"
#include "cluster/partition/internal.h"
#include "disk/checkpoint/checkpoint.h"
#include "kv/backup/checkpoint_scan.h"
#include "kv/backup/export.h"
#include "kv/directory.h"
#include "kv/machine/machine_internal.h"
#include "kv/machine/scripting.h"
#include "kv/partition/shards.h"
#include "kv/server/server.h"
#include "replica/locks/locks.h"
#include "replica/locks/protocol.h"
#include "replica/replica.h"
#include "replica/snapshot/backup.h"
#include "skein/file.h"
#include "skein/log.h"

static void
exceed_limit(struct fixture *f, struct kv_node_options *options)
{
    options->server.limits.key_bytes_max = KV_KEY_BYTES_MAX + 1;
}

static void
wrong_options_body(struct fixture *f)
{
    static const char *const folders[] = {"", "/partitions", "/partitions/1-1",
                                          "/partitions/1-1/table"};
    char why[512] = "", path[256];
    for (size_t i = 0; i < BASE_COUNT_OF(folders); i++) {
        snprintf(path, sizeof(path), "%s%s", f->data, folders[i]);
        if (i == 1 && start(f)) {
            stop(f);
            CHECK(&f->check, kv_directory_check(&f->options, why) == 0 && !why[0]);
        }
        CHECK(&f->check, mkdir(path, 0700) == 0);
    }
    CHECK(&f->check, open_node(f, "test", why) == -SKEIN_EIDENTITY);
    CHECK(&f->check, strstr(why, "1-1: was begun with --store lmdb") != NULL);
    f->adjust = exceed_limit;
    CHECK(&f->check, open_node(f, "test", why) == -SKEIN_EINVALID);
    CHECK(&f->check, strstr(why, "the limits of keys") != NULL);
}

static void
note_load(struct kv_machine_tap *tap, struct keyspace *keys, uint64_t *tap_word)
{
    *tap_word = 1;
}

static void
check_tap(struct fixture *f)
{
    struct kv_machine_tap tap = {.on_load = note_load};
    struct kv_machine_config config = {.data_dir = f->data, .tap = &tap};
    void *machine = NULL;
    if (CHECK(&f->check, kv_machine_ops.open(&machine, f->data, &config) == 0))
        CHECK(&f->check, kv_machine_of(machine)->tap_word == 1);
    kv_machine_ops.close(machine);
}

static void
equip(struct fixture *f, struct kv_node_options *options)
{
    options->resources.is_watched = true;
    options->resources.process_bytes_max = UINT64_C(1) << 27;
    options->resources.policy = KV_EVICT_ALLKEYS_LRU;
    kv_admin_init(&f->admin, options);
}

/* A call shields its fiber only while it lasts. */
static void
check_unshielded(struct fixture *f)
{
    struct skein_deadline deadline;
    skein_deadline_push(&deadline, soon());
    CHECK(&f->check, skein_deadline_ns() != SKEIN_NEVER);
    skein_deadline_pop(&deadline);
}

/* The machine and the server get what they need of the node, also after a change of options. */
static void
parts_body(struct fixture *f)
{
    check_tap(f);
    f->adjust = equip;
    if (!start(f))
        return;
    struct kv_server *server = kv_node_server(f->node);
    const struct machine *machine = kv_machine_of(replica_machine(kv_node_replica(f->node)));
    CHECK(&f->check,
          machine->scripting->now_ns && machine->keys.usage && server->options.long_reads);
    expect(f, "SET k v", "+OK");
    f->options.command_timeout_ns++;
    kv_node_update(f->node, &f->options);
    CHECK(&f->check, server->options.command_timeout_ns == f->options.command_timeout_ns);

    kv_node_stop_accepting(f->node);
    CHECK(&f->check, strncmp(call(f, "PING", (char[128]){0}), "failed", 6) == 0);
    stop(f);
    check_unshielded(f);
}

/* A node without partitions itself aborts a prepared transaction whose coordinator has gone. */
static void
abandoned_body(struct fixture *f)
{
    uint8_t lock[TXN_LOCK_BYTES] = {[8] = true};
    const uint8_t only_member[12] = {0};
    const struct kv_arg set[] = {
        {(const uint8_t *)"SET", 3}, {(const uint8_t *)"k", 1}, {(const uint8_t *)"v", 1}};
    struct wire_writer batch = {0}, commands = {0};
    struct txn_reply reply;
    if (!start(f))
        return;
    expect(f, "HSETEX h FIELDS 1 f v", ":1"); /* it needs the edition of transactions */
    wire_store(lock, txn_key_hash("k", 1), 8);
    kv_batch_begin(&batch, &f->options.server.limits);
    kv_batch_add(&batch, set, 3);
    txn_put_list(&commands, batch.data, batch.count);
    const struct txn_request request = {TXN_LOCK,
                                        {1, 1},
                                        .step = 1,
                                        .patience_ms = 1,
                                        .locks = bytes_borrow(lock, sizeof(lock)),
                                        .commands = txn_view(&commands),
                                        .participants =
                                            bytes_borrow(only_member, sizeof(only_member))};
    struct replica_call locking = {kv_node_replica(f->node), REPLICA_WRITE, .session = TXN_SESSION,
                                   .command = txn_request_encode(&request)};
    replica_submit_any(&locking, 1, soon());
    CHECK(&f->check, locking.status == 0 && txn_reply_decode(locking.reply, &reply) &&
                         reply.verdict == TXN_HELD);
    expect(f, "APPEND k w", ":1");
    wire_writer_deinit(&batch);
    wire_writer_deinit(&commands);
    bytes_unref(&locking.command);
    bytes_unref(&locking.reply);
    stop(f);
}

static void
enable_partitions(struct fixture *f, struct kv_node_options *options)
{
    equip(f, options);
    options->partitions.enabled = true;
}

/* The partitions learn of the node's room, of new options, and of the loss of its directory. */
static void
partitions_body(struct fixture *f)
{
    f->adjust = enable_partitions;
    if (!start(f))
        return;
    const struct kv_server *server = kv_node_server(f->node);
    struct kv_shards *shards = server->options.owner;
    struct kv_shortage *shortage = server->options.shortage;
    expect(f, "SET k v", "+OK");
    CHECK(&f->check, shards->room_bytes > 0);
    kv_node_update(f->node, &f->options);
    CHECK(&f->check, shards->host->update.keep_log_bytes < f->options.replica.keep_log_bytes);
    char log[4200], moved[4200];
    snprintf(log, sizeof log, "%.4000s/wal", f->data);
    snprintf(moved, sizeof moved, "%.4000s/moved", f->data);
    CHECK(&f->check, skein_file_rename(log, moved) == 0);
    for (uint64_t end_ns = soon(); !shortage->own && skein_now_ns() < end_ns;)
        (void)!skein_sleep(skein_deadline_in(1000000));
    CHECK(&f->check, skein_file_rename(moved, log) == 0);
    CHECK(&f->check, atomic_load(&shards->host->has_lost_files));
    stop(f);
}

static char logged[512];

static void
keep_line(void *owner, const char *line, uint64_t line_bytes)
{
    snprintf(logged, sizeof(logged), "%.*s", (int)line_bytes, line);
}

static void
audit_early(struct fixture *f)
{
    struct skein_log_sink sink = skein_log_stderr(SKEIN_LOG_INFO);
    sink.write = keep_line;
    struct skein_log_sink *outer = skein_log_set_sink(&sink);
    f->admin.guard.audit(&f->admin.guard, "alice", "flushall", (struct bytes){0}, true);
    skein_log_set_sink(outer);
    CHECK(&f->check, strstr(logged, "alice: flushall") != NULL);
}

/* Puts a key by the API, with @allowance_bytes of room. Returns the least that is left of it in a
 * few attempts, because a periodic measurement may renew the allowance meanwhile. */
static uint64_t
put_key(struct fixture *f, uint64_t allowance_bytes)
{
    struct kv_shortage *shortage = kv_node_server(f->node)->options.shortage;
    uint64_t left_bytes = UINT64_MAX;
    for (int i = 0; i < 20; i++) {
        struct skein_admin_key_call call = {SKEIN_ADMIN_PUT, "k", "v", 1, .deadline_ns = 1};
        shortage->allowance_bytes = allowance_bytes;
        (void)f->admin.admin->options.keys(&f->admin, &call);
        if (shortage->allowance_bytes < left_bytes)
            left_bytes = shortage->allowance_bytes;
    }
    return left_bytes;
}

static void
management_body(struct fixture *f)
{
    char why[512] = "";
    f->adjust = equip;
    if (!start(f))
        return;
    audit_early(f);
    expect(f, "SET k v", "+OK");
    struct kv_server *server = kv_node_server(f->node);
    const struct skein_admin_options given = SKEIN_ADMIN_OPTIONS_INIT;
    server->options.command_timeout_ns++;
    CHECK(&f->check, kv_admin_open(&f->admin, f->node, given, why) == 0);
    if (f->admin.admin) {
        const struct skein_admin_options *options = &f->admin.admin->options;
        CHECK(&f->check, options->loopback_peers_only &&
                             options->timeout_ns == server->options.command_timeout_ns);
        CHECK(&f->check, put_key(f, 130) == 0);
        /* After a measurement, half of the new allowance is left. */
        server->options.shortage->measure(server->options.shortage);
        uint64_t allowance_bytes = server->options.shortage->allowance_bytes;
        CHECK(&f->check, put_key(f, 0) <= allowance_bytes / 2);
    }
    kv_admin_close(&f->admin);
    CHECK(&f->check, !server->admin && !f->admin.admin);
    stop(f);
}

static size_t last_offset;

static struct replica_peer listed = {.node = 1};
static size_t largest_bytes;

static void
ask_for_map(struct fixture *f, struct kv_node_options *options)
{
    enable_partitions(f, options);
    options->partitions.policy.partition_count = 1;
    options->replica.peers = &listed;
}

static int
note_piece(struct kv_export *export, const void *data, size_t count)
{
    largest_bytes = count > largest_bytes ? count : largest_bytes;
    return 0;
}

/* An export holds one piece at a time in memory, and says why it has failed. */
static void
exports_body(struct fixture *f)
{
    const struct skein_admin_options given = SKEIN_ADMIN_OPTIONS_INIT;
    char why[512] = "";
    /* A map needs a port for each node. The only node dials none, so a silent one does. */
    int listener = skein_socket_listen(&f->peer.addr, 1);
    CHECK(&f->check, listener >= 0 && skein_socket_local_addr(listener, &listed.addr) == 0);
    f->adjust = ask_for_map;
    if (!start(f))
        return;
    expect(f, "SETRANGE k 999999 x", ":1000000");
    struct kv_export export = {kv_node_partitions(f->node), KV_EXPORT_KEYS, 10 * SECOND_NS,
                               note_piece};
    for (uint64_t deadline_ns = soon(); !partition_shard_map(export.shard);)
        if (skein_now_ns() > deadline_ns || skein_sleep(skein_deadline_in(SECOND_NS / 1000)) < 0)
            break;
    CHECK(&f->check, kv_export_run(&export, why) == 0 && largest_bytes < 1000000);

    CHECK(&f->check, kv_admin_open(&f->admin, f->node, given, why) == 0);
    const struct skein_admin *admin = f->admin.admin;
    CHECK(&f->check, !admin || (backup_save(f->data, admin->save_partitions, admin->save_arg,
                                            why) == -EISDIR &&
                                strstr(why, "cannot write the backup")));
    check_unshielded(f);
    (void)kv_node_drain(f->node, soon());
    CHECK(&f->check,
          !admin || (admin->save_partitions(admin->save_arg, NULL, why) == -SKEIN_ECLOSED &&
                     strstr(why, "stopping")));
    kv_admin_close(&f->admin);
    stop(f);
    skein_close(listener);
}

static bool
note_offset(struct kv_import_visitor *visitor, struct keyspace *keys, struct kv_arg key,
            size_t offset)
{
    last_offset = offset;
    return true;
}

/* Writes the next checkpoint, with the content of the one at @path and one more byte. */
static void
lengthen(struct fixture *f, char path[256])
{
    struct checkpoint_info info;
    struct checkpoint_reader *reader;
    struct checkpoint_writer *writer;
    char why[512];
    uint8_t piece[1024] = {0};
    if (!CHECK(&f->check, checkpoint_open(&reader, path, NULL, &info, why) == 0))
        return;
    info.snapshot.index++;
    if (CHECK(&f->check, checkpoint_create(&writer, f->data, &info) == 0)) {
        for (size_t count; checkpoint_read_some(reader, piece, sizeof(piece), &count) == 0;)
            CHECK(&f->check, checkpoint_write(writer, piece, count) == 0);
        CHECK(&f->check, checkpoint_write(writer, piece, 1) == 0 && checkpoint_commit(writer) == 0);
    }
    checkpoint_close(reader);
    checkpoint_path(f->data, info.snapshot.index, path, 256);
}

static void
backups_body(struct fixture *f)
{
    const uint64_t expiry_ms = UINT64_C(9000000000000);
    struct kv_import_visitor visitor = {note_offset};
    struct replica_backup_file file;
    struct kv_import counts;
    char why[512] = "", path[4096];
    if (!start(f))
        return;
    expect(f, "SET k v PXAT 9000000000000", "+OK");
    CHECK(&f->check, replica_backup(kv_node_replica(f->node), soon(), &file) == 0);
    replica_backup_close(kv_node_replica(f->node), &file);
    stop(f);
    checkpoint_path(f->data, file.index, path, sizeof(path));
    for (uint64_t expired = 0; expired < 2; expired++) {
        int rc = kv_checkpoint_scan(&counts, path, expiry_ms - 1 + expired, &visitor, why);
        CHECK(&f->check, rc == 0 && !why[0] && counts.expired_count == expired);
    }
    CHECK(&f->check, last_offset > 0 && last_offset <= file.bytes);
    lengthen(f, path);
    CHECK(&f->check, kv_checkpoint_scan(&counts, path, 0, &visitor, why) < 0 && why[0]);

    /* The name of the temporary file has 5 more bytes, and must not be cut short. */
    snprintf(path, sizeof(path), "%s/none/%0*d", f->dir, 4091 - 6 - (int)strlen(f->dir), 0);
    CHECK(&f->check, backup_save(path, NULL, NULL, why) == -ENAMETOOLONG);
    CHECK(&f->check, strstr(why, "cannot write") != NULL);
}

static void
refuses_wrong_options(void **state)
{
    run(wrong_options_body);
}

static void
connects_its_parts(void **state)
{
    run(parts_body);
    run(abandoned_body);
    run(partitions_body);
}

static void
is_managed(void **state)
{
    run(management_body);
}

static void
has_readable_backups(void **state)
{
    run(backups_body);
    run(exports_body);
}

int
main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(refuses_wrong_options), cmocka_unit_test(connects_its_parts),
        cmocka_unit_test(is_managed), cmocka_unit_test(has_readable_backups)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
