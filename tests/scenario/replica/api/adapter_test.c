/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Goal: a replica treats a user's state machine as skein/replica.h says, and its metrics and spans
 * show what has happened.
 */
#include "tests/scenario/fixture/replicas.h"

#include "core/sched/internal.h"
#include "core/trace/trace.h"
#include "replica/api/api.h"
#include "skein/metrics.h"

/* ---- a user's state machine ---- */

/* The machine puts pieces of these sizes, and then returns its result. */
static struct save {
    size_t pieces[3];
    int result, disk_result;
    size_t early_bytes; /* that had been written when it returned */
    size_t written_bytes;
} save;

static int
open_machine(void **out_machine, void *config)
{
    *out_machine = NULL;
    return 0;
}

static void
close_machine(void *machine)
{
}

static void
run_command(void *machine, const struct skein_command *command, struct skein_reply *reply)
{
    EXPECT_HAS(shard_self()->suspend_forbidden,
               command->count ? "apply callback" : "query callback");
}

static int
save_machine(void *machine, struct skein_sink *sink)
{
    static const uint8_t zeros[SKEIN_SINK_HELD_BYTES + 1];
    int rc = 0;
    for (size_t i = 0; i < BASE_COUNT_OF(save.pieces) && rc == 0; i++)
        rc = skein_sink_put(sink, zeros, save.pieces[i]);
    save.early_bytes = save.written_bytes;
    return rc < 0 ? rc : save.result;
}

static int
load_machine(void *machine, struct skein_source *source)
{
    return 0;
}

static const struct skein_machine_ops user_ops = {
    "user", open_machine, run_command, run_command, save_machine, load_machine, close_machine};

static int
write_to_disk(struct replica_sink *sink, const void *data, size_t count)
{
    save.written_bytes += count;
    return save.disk_result;
}

/* A small snapshot is written after snapshot_save has returned, and its errors still count. */
REPLICA_SCENARIO(small_snapshots, 1)
{
    enum { HELD = SKEIN_SINK_HELD_BYTES };
    static const struct save rows[] = {{{HELD - 1, 1}, 0, 0, 0, HELD},
                                       {{HELD, 1, 5}, 0, 0, HELD + 6, HELD + 6},
                                       {{HELD + 1, 5}, 0, 0, HELD + 6, HELD + 6},
                                       {{8}, 0, -ENOSPC, 0, 8},
                                       {{HELD, 1}, 0, -ENOSPC, HELD, HELD},
                                       {{8}, -ENOMEM, 0, 0, 0}};
    struct adapter adapter;
    struct replica_sink sink = {write_to_disk};
    void *machine;
    adapter_init(&adapter, &user_ops, NULL, NULL);
    EXPECT(adapter.ops.open(&machine, "", &adapter) == 0);
    for (const struct save *row = rows; row < rows + BASE_COUNT_OF(rows); row++) {
        save = *row;
        save.written_bytes = 0;
        int rc = adapter.ops.snapshot_save(machine, &sink);
        EXPECT(rc == row->result + row->disk_result);
        EXPECT(save.early_bytes == row->early_bytes);
        EXPECT(save.written_bytes == row->written_bytes);
    }
    adapter.ops.close(machine);
}

/* ---- metrics ---- */

static int
put_text(void *out, const char *text, size_t bytes)
{
    wire_put_raw(out, text, bytes);
    return 0;
}

static bool
has_metric(const char *line)
{
    struct skein_snapshot *snapshot = skein_metrics_snapshot_open();
    struct wire_writer out = {0};
    EXPECT(skein_metrics_gather(snapshot, SKEIN_NEVER) == 0);
    EXPECT(skein_snapshot_write(snapshot, SKEIN_FORMAT_PROMETHEUS, 0, put_text, &out) == 0);
    wire_put_u8(&out, 0);
    bool found = strstr((const char *)out.data, line) != NULL;
    wire_writer_deinit(&out);
    skein_snapshot_close(snapshot);
    return found;
}

static void
tune_no_metrics(struct replica_options *options)
{
    options->no_metrics = true;
}

REPLICA_SCENARIO(metrics, 1)
{
    struct replica *replica = fixture_replica(cluster, fixture_start_all(cluster));
    EXPECT(has_metric("\nskein_replica_failed 0\n") && has_metric("\nskein_wal_"));
    host_fail(replica->host, -EIO, "a test");
    EXPECT(has_metric("\nskein_replica_failed 1\n"));
    test_stop(cluster, 1);

    /* A partition's replica has only the series with its number. */
    fixture.tune = tune_no_metrics;
    replica = fixture_replica(cluster, fixture_start_all(cluster));
    replica_add_partition_metrics(replica, 1024);
    EXPECT(!has_metric("\nskein_replica_") && !has_metric("\nskein_wal_"));
    EXPECT(has_metric("\nskein_partition_leads{partition=\"1024\"} 1\n"));
    skein_metrics_remove(skein_shard_metrics(), replica);
}

/* ---- spans ---- */

static struct tracer tracer;

static const struct skein_span_data *
find_span(const char *name)
{
    const struct skein_span_record *record = tracer.first;
    while (record && strcmp(record->data.name, name) != 0)
        record = record->next;
    EXPECT(record);
    return &record->data;
}

static void
drop_spans(void)
{
    for (struct skein_span_record *next; tracer.first; tracer.first = next) {
        next = tracer.first->next;
        mem_free(tracer.first);
    }
    tracer.last = NULL;
    tracer.count = 0;
}

static const struct skein_trace_context parent = {{1}, {2}, SKEIN_TRACE_SAMPLED};

/* The stages of a write follow each other without a gap, and fill its span. */
REPLICA_SCENARIO(spans_of_a_write, 1)
{
    struct replica *replica = fixture_replica(cluster, fixture_start_all(cluster));
    struct skein_span span;
    tracer = (struct tracer){.follow_parent = true, .count_max = 100};
    prng_init(&tracer.ids, 1);
    skein_waitq_init(&tracer.filled);
    EXPECT(trace_install(&tracer));
    fixture_delay(BACKEND_WRITE, ".wal", 10);
    skein_span_begin(&span, "test", SKEIN_SPAN_INTERNAL, &parent);
    EXPECT(fixture_write(replica, 1, 4) == 0);
    skein_span_end(&span, 0);
    const struct skein_span_data *write = find_span("replica.write");
    uint64_t at_ns = write->start_wall_ns;
    for (enum trace_stage stage = TRACE_QUEUE; stage <= TRACE_APPLY; stage++) {
        const struct skein_span_data *part = find_span(trace_stage_names[stage]);
        EXPECT(part->start_wall_ns == at_ns);
        at_ns = part->end_wall_ns;
    }
    EXPECT(at_ns == write->end_wall_ns && at_ns - write->start_wall_ns >= 10 * MS_NS);
    drop_spans();

    /* An attempt that the leader has refused ends as failed. */
    struct request request = {.replica = replica, .state = REQUEST_QUEUED};
    timing_begin(&request, &parent);
    EXPECT(timing_forward(&request, skein_now_ns()));
    timing_leave(&request);
    (void)timing_end(&request, -SKEIN_ENOLEADER, skein_now_ns());
    EXPECT_HAS(find_span(trace_stage_names[TRACE_FORWARD])->error, "ENOTLEADER");
    drop_spans();
    EXPECT(trace_install(NULL));
}

/* A node that exports no spans still passes the caller's context on to the leader. */
REPLICA_SCENARIO(context_is_forwarded, 1)
{
    struct request request = {0};
    timing_begin(&request, &parent);
    EXPECT(memcmp(timing_forward(&request, skein_now_ns()), &parent, sizeof parent) == 0);
    (void)timing_end(&request, 0, skein_now_ns());
    EXPECT(!request.timing.trace);
}
