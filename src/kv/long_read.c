/* SPDX-License-Identifier: Apache-2.0 */
#include "kv/long_read.h"

#include "kv/machine/long_work.h"
#include "skein/error.h"
#include "skein/shard.h"

/* Each holds a reply and the old version of whatever is written meanwhile. The rest wait. */
#define RUNNING_MAX 4u

struct job {
    struct replica *replica;
    struct bytes batch;
    struct wire_writer reply;
    int status;
};

static void
run_job(void *arg)
{
    struct job *job = arg;
    job->status =
        replica_machine_is_whole(job->replica)
            ? kv_machine_query_snapshot(replica_machine(job->replica), job->batch, &job->reply)
            : -SKEIN_EBUSY;
}

static int
await_freshness(struct replica *replica, enum replica_level level, uint64_t stale_ns,
                struct bytes batch, uint64_t deadline_ns)
{
    struct kv_batch_reader reader;
    struct wire_writer out = {0};
    struct bytes reply = {0};
    int rc = kv_batch_open(&reader, batch);
    if (rc < 0)
        return rc;
    kv_batch_begin(&out, &reader.limits);
    struct bytes empty = bytes_copy(out.data, out.count);
    wire_writer_deinit(&out);
    /* REPLICA_FOLLOWER is linearizable too, and is answered here. */
    rc = replica_read(replica, level == REPLICA_STALE ? level : REPLICA_FOLLOWER, stale_ns, empty,
                      deadline_ns, &reply);
    bytes_unref(&reply);
    bytes_unref(&empty);
    return rc;
}

/* In a fiber of its own, because commands need a larger stack than a connection has. */
static int
query_snapshot(struct replica *replica, struct bytes batch, struct bytes *out_reply)
{
    struct job job = {.replica = replica, .batch = batch};
    struct skein_scope scope;
    skein_scope_init(&scope);
    int rc = skein_spawn(&scope, "long-read", run_job, &job, SKEIN_STACK_LARGE);
    skein_scope_join(&scope);
    if (rc == 0 && (rc = job.status) == 0)
        *out_reply = bytes_copy(job.reply.data, job.reply.count);
    wire_writer_deinit(&job.reply);
    return rc;
}

static int
read_batch(struct kv_long_reads *reads, struct replica *replica, enum replica_level level,
           uint64_t stale_ns, struct bytes batch, uint64_t deadline_ns, struct bytes *out_reply)
{
    if (!replica_machine_is_whole(replica) ||
        !kv_machine_is_long_read(replica_machine(replica), batch))
        return replica_read(replica, level, stale_ns, batch, deadline_ns, out_reply);
    int rc = await_freshness(replica, level, stale_ns, batch, deadline_ns);
    while (rc == 0 && reads->running_count >= RUNNING_MAX)
        rc = skein_wait(&reads->finished, SKEIN_NEVER);
    if (rc < 0)
        return rc;
    reads->running_count++;
    rc = query_snapshot(replica, batch, out_reply);
    reads->running_count--;
    skein_wake_all(&reads->finished);
    return rc;
}

void
kv_long_reads_init(struct kv_long_reads *reads)
{
    *reads = (struct kv_long_reads){.read = read_batch};
    skein_waitq_init(&reads->finished);
}
