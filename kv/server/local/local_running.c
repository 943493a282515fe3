/* SPDX-License-Identifier: Apache-2.0 */
/* FUNCTION STATS while a script runs. Any node may lead the script's Raft group, so all are asked.
 */
#include "kv/machine/script_report.h"
#include "kv/server/nodes/fanout.h"
#include "kv/server/local.h"
#include "kv/server/monitor.h"
#include "replica/replica.h"
#include "skein/shard.h"
#include "skein/timer.h"

/* FCALL and the function's name. */
#define PUBLIC_ARGC 2
/* A function that was called this long ago has ended, or has used up the quick budget. */
#define UNDECIDED_NS (3 * KV_SCRIPT_QUICK_NS)
#define UNDECIDED_BYTES 1
#define AGAIN_NS UINT64_C(5000000)

static void
describe_replica(void *arg, uint32_t id, struct replica *replica)
{
    struct wire_writer *out = arg;
    if (out->count == 0)
        (void)kv_running_describe(replica_machine(replica), out);
}

void
kv_server_describe_running(struct kv_server *server, struct wire_writer *out)
{
    for (uint32_t id = 0; id < server->group_count; id++)
        describe_replica(out, id, kv_server_group(server, id));
    if (server->layout->epoch)
        server->options.visit_part_replicas(server->options.owner, describe_replica, out);
    if (out->count == 0 && server->clients.waiting_count > 0 && server->scripts.function_ns &&
        skein_coarse_now_ns() < server->scripts.function_ns + UNDECIDED_NS)
        wire_put_u8(out, 0);
}

static void
keep_best(void *arg, struct bytes answer)
{
    struct wire_writer *description = arg;
    if (description->count > UNDECIDED_BYTES || answer.count == 0)
        return;
    description->count = 0;
    wire_put_raw(description, answer.data, answer.count);
}

/* A function that is on its way to the leader would get there before the command. */
static void
find_running(struct kv_server *server, struct wire_writer *description)
{
    uint64_t deadline_ns = skein_deadline_in(UNDECIDED_NS);
    for (bool is_last = false;; is_last = skein_now_ns() >= deadline_ns) {
        description->count = 0;
        kv_server_describe_running(server, description);
        if (description->count <= UNDECIDED_BYTES)
            (void)kv_fanout_ask(server, KV_FANOUT_RUNNING, (struct bytes){0}, keep_best,
                                description);
        if (is_last || description->count != UNDECIDED_BYTES ||
            skein_sleep(skein_deadline_in(AGAIN_NS)) < 0)
            return;
    }
}

static void
put_function(struct kv_local *local, struct bytes batch, uint64_t duration_ms)
{
    struct kv_batch_reader reader;
    struct kv_arg *argv = NULL;
    size_t capacity = 0;
    uint32_t argc;
    if (kv_batch_open(&reader, batch) < 0 || kv_batch_next(&reader, &argv, &capacity, &argc) < 0 ||
        argc < PUBLIC_ARGC) {
        kv_reply_null(local->out);
        mem_free(argv);
        return;
    }
    /* The arguments are another user's data. */
    if (!kv_conn_may_monitor(local->conn))
        argc = PUBLIC_ARGC;
    kv_local_map(local, 3);
    kv_local_bulk(local, "name");
    kv_reply_bulk(local->out, argv[1].data, argv[1].count);
    kv_local_bulk(local, "command");
    kv_reply_array(local->out, argc);
    for (uint32_t i = 0; i < argc; i++)
        kv_reply_bulk(local->out, argv[i].data, argv[i].count);
    kv_local_bulk(local, "duration_ms");
    kv_reply_integer(local->out, (int64_t)duration_ms);
    mem_free(argv);
}

bool
kv_conn_report_running(struct kv_conn *conn)
{
    struct wire_writer description = {0};
    find_running(conn->server, &description);
    struct wire_reader in = wire_reader_of(description.data, description.count);
    uint64_t duration_ms = wire_get_u64(&in);
    uint64_t library_count = wire_get_u64(&in);
    uint64_t function_count = wire_get_u64(&in);
    if (!in.failed) {
        struct kv_local local = {conn->server, conn, conn_buffer_out(conn)};
        kv_local_map(&local, 2);
        kv_local_bulk(&local, "running_script");
        put_function(&local, bytes_borrow(in.at, wire_left(&in)), duration_ms);
        kv_local_bulk(&local, "engines");
        kv_local_map(&local, 1);
        kv_local_bulk(&local, "LUA");
        kv_local_map(&local, 2);
        kv_local_bulk(&local, "libraries_count");
        kv_reply_integer(local.out, (int64_t)library_count);
        kv_local_bulk(&local, "functions_count");
        kv_reply_integer(local.out, (int64_t)function_count);
    }
    wire_writer_deinit(&description);
    return !in.failed;
}
