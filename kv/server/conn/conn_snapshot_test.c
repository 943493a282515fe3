/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Goal: SKEIN SNAPSHOT and SYNC frame their files as clients expect, and no client takes a file
 * that has failed for a complete one. SAVE waits for the right checkpoint. The replicas, their
 * files and the export are fakes.
 */
#include <errno.h>
#include <string.h>

#include "disk/checkpoint/checkpoint.h"
#include "kv/backup/export.h"
#include "kv/server/local.h"
#include "replica/control.h"
#include "replica/replica.h"
#include "replica/snapshot/backup.h"
#include "replica/snapshot/state_stream.h"
#include "replica/status.h"
#include "skein/file.h"
#include "tests/support/clock_cases.h"
#include "tests/support/kv_machine_fixture.h"
#include "tests/support/lan_timeouts.h"

static struct {
    struct kv_conn conn;
    struct skein_stream *client;
    struct bench bench;
    int read_status, export_status, pin_status;
    uint64_t checkpoint_index, checkpoint_step;
    bool wants_checkpoint;
    bool exports_nothing;
    char got[2 * CHECKPOINT_SET_HEAD_BYTES];
    size_t got_bytes;
} fake;

static struct kv_conn *const conn = &fake.conn;
static struct kv_server *server;

struct replica *
replica_group(struct replica *any, uint32_t group)
{
    return any;
}

int
replica_check_unpartitioned(const struct replica *replica)
{
    return 0;
}

void *
replica_machine(struct replica *replica)
{
    return fake.bench.machine;
}

bool
replica_machine_is_whole(const struct replica *replica)
{
    return true;
}

void
replica_refuse_long_replies(struct replica *replica, bool refuse)
{
}

void
replica_submit_all(struct replica_call *calls, uint32_t count, uint64_t deadline_ns)
{
    calls->status = fake.read_status;
}

int
replica_backup_send(struct replica *any, struct backup_sink *sink, uint64_t deadline_ns,
                    char out_why[512])
{
    snprintf(out_why, 512, "why");
    sink->expected_bytes = 3;
    EXPECT(sink->write(sink, NULL, 0) == 0);
    EXPECT(fake.exports_nothing || sink->write(sink, "aaa", 3) == 0);
    return fake.export_status;
}

int
kv_export_backup(struct partition_shard *shard, uint64_t timeout_ns, struct backup_sink *sink,
                 char out_why[512])
{
    snprintf(out_why, 512, "why");
    EXPECT(sink->write(sink, NULL, 0) == 0 && sink->write(sink, "file", 4) == 0);
    return fake.export_status;
}

struct state_pin *
state_pin_open(struct replica *replica, const char *what)
{
    return NULL;
}

int
state_pin_check(struct state_pin *pin, uint64_t done_bytes)
{
    return fake.pin_status;
}

void
state_pin_close(struct state_pin *pin)
{
}

void
replica_progress_begin(const struct replica *replica, struct progress_task *task,
                       enum progress_kind kind, uint32_t peer)
{
    progress_begin(task, NULL, kind, 0, peer);
}

void
replica_want_checkpoint(struct replica *replica)
{
    fake.wants_checkpoint = true;
}

struct progress_board *
replica_progress(const struct replica *replica)
{
    return NULL;
}

struct control_figures
control_figures(const struct replica *replica)
{
    return (struct control_figures){0};
}

void
replica_status(struct replica *replica, struct replica_status *out_status)
{
    fake.checkpoint_index += fake.wants_checkpoint ? fake.checkpoint_step : 0;
    fake.wants_checkpoint = false;
    *out_status =
        (struct replica_status){.raft.applied = 10, .checkpoint_index = fake.checkpoint_index};
}

int
kv_export_run(struct kv_export *export, char out_why[512])
{
    snprintf(out_why, 512, "why");
    EXPECT(export->write(export, NULL, 0) == 0);
    EXPECT(fake.exports_nothing || export->write(export, "file", 4) == 0);
    return fake.export_status;
}

static const char *
receive(void)
{
    EXPECT(conn_output_flush(conn) == 0);
    ssize_t n = skein_stream_read(fake.client, fake.got, sizeof(fake.got) - 1, skein_now_ns() + 1);
    fake.got_bytes = n > 0 ? (size_t)n : 0;
    fake.got[fake.got_bytes] = '\0';
    return fake.got;
}

static bool
sends(int status, const char *begin)
{
    return kv_conn_send_snapshot(conn) == status && strncmp(receive(), begin, strlen(begin)) == 0;
}

static bool
ends_with(const char *end)
{
    return fake.got_bytes >= strlen(end) &&
           strcmp(fake.got + fake.got_bytes - strlen(end), end) == 0;
}

static void
checkpoints(void)
{
    struct kv_arg words[] = {{(const uint8_t *)"skein", 5},
                             {(const uint8_t *)"snapshot", 8},
                             {(const uint8_t *)"pieces", 6}};
    EXPECT(sends(0, "$3\r\naaa\r\n"));
    conn->parser.argv = words;
    conn->parser.argc = 3;
    EXPECT(sends(0, "+PIECES 3\r\n$0\r\n\r\n$3\r\naaa\r\n+OK\r\n") && !conn->closing);
    fake.export_status = -ENOSPC;
    EXPECT(sends(0, "+PIECES") && ends_with("aaa\r\n-ERR why\r\n"));
    conn->parser.argv = NULL;
}

/* Once the length has been sent, only the end of the connection can report a failure. */
static void
failures(void)
{
    fake.export_status = -EIO;
    EXPECT(sends(-EIO, "$3\r\n") && ends_with("aaa"));
    fake.exports_nothing = true;
    EXPECT(sends(0, "-ERR why\r\n"));
    fake.read_status = -EOPNOTSUPP;
    EXPECT(sends(0, "-WITNESS"));
}

static void
partitions(void)
{
    server->layout->epoch = 1;
    EXPECT(sends(0, "+") && ends_with("\r\n$0\r\n\r\n$4\r\nfile\r\n+OK\r\n") && conn->closing);
    fake.export_status = -EIO;
    EXPECT(sends(0, "+") && ends_with("file\r\n-ERR why\r\n"));
}

static const char *
sync_reply(void)
{
    conn->sync.takes_mark = conn->sync.file_only = true;
    kv_local_sync(&(struct kv_local){server, conn, &conn->output.joined}, NULL, 1);
    return receive();
}

/* The mark must be random, or a value that has it would end the file early. */
static void
rdb_file(void)
{
    char marks[2][41];
    server->layout->epoch = 1;
    for (size_t i = 0; i < 2; i++)
        EXPECT(sscanf(sync_reply(), "\n$EOF:%40[0-9a-f]", marks[i]) == 1 && ends_with(marks[i]) &&
               fake.got_bytes == strlen("\n$EOF:\r\nfile") + 80);
    EXPECT(strcmp(marks[0], marks[1]) != 0);
    fake.export_status = -EIO;
    EXPECT(sync_reply() && ends_with("file") && take_warnings() == 1);
    fake.exports_nothing = true;
    EXPECT(strcmp(sync_reply(), "\n-ERR why\r\n") == 0);
}

/* Without a map, the file is sent in pieces as it is made, and no further once one has failed. */
static void
own_rdb_file(void)
{
    fake.bench = bench_open(NULL);
    EXPECT(sync_reply() && fake.got[fake.got_bytes - 40 - 9] == '\xff'); /* and then a checksum */
    for (char line[] = "setrange 0 200000 x"; line[9] < '3'; line[9]++)
        bench_call(&fake.bench, line, false);
    lap_ms();
    sync_reply(); /* the client reads only when the node has given up */
    EXPECT(lap_ms() == 1000 && server->stats.output_bytes < 400000);
    fake.pin_status = -SKEIN_ENOMEM;
    sync_reply();
    EXPECT(lap_ms() == STATE_PIN_CHECK_NS / MS_NS);
    bench_close(&fake.bench);
}

/* SAVE asks again after a checkpoint that had begun earlier, and gives up without progress. */
static void
save(void)
{
    for (fake.checkpoint_step = 0; fake.checkpoint_step <= 5; fake.checkpoint_step += 5) {
        kv_local_save(&(struct kv_local){server, conn, &conn->output.joined}, NULL, 1);
        EXPECT(receive()[0] == (fake.checkpoint_step ? '+' : '-'));
        EXPECT(lap_ms() == (fake.checkpoint_step ? 20 : 60000));
    }
}

static void
with_conn(clock_case_fn *body)
{
    struct skein_stream *ends[2];
    EXPECT(skein_stream_pipe(ends, 0) == 0);
    memset(&fake, 0, sizeof(fake));
    server = kv_server_create(&(struct kv_server_options){.replica = (struct replica *)&fake,
                                                          .send_timeout_ns = 1000 * MS_NS});
    server->partitions = (struct partition_shard *)&fake;
    *conn = (struct kv_conn){.server = server, .stream = ends[0]};
    fake.client = ends[1];
    body();
    conn_buffer_deinit(conn);
    skein_stream_close(ends[0]);
    skein_stream_close(ends[1]);
    server->group_count = 0;
    kv_server_free(server);
}

int
main(void)
{
    static clock_case_fn *cases[] = {checkpoints, failures,     partitions,
                                     rdb_file,    own_rdb_file, save};
    return CLOCK_CASES_RUN(cases, with_conn);
}
