/* SPDX-License-Identifier: Apache-2.0 */
#include "kv/group/long_read.h"

#include <stdio.h>

#include "base/spare.h"
#include "core/fiber/crash.h"
#include "kv/command/command.h"
#include "kv/machine/keyspace/keyspace.h"
#include "kv/machine/cost/long_work.h"
#include "kv/machine/machine.h"
#include "replica/audit.h"
#include "replica/fence.h"
#include "replica/lease_read.h"
#include "replica/replica.h"
#include "replica/submit.h"
#include "replica/txn/participant.h"
#include "skein/error.h"
#include "skein/group.h"
#include "skein/shard.h"
#include "table/cold.h"

/* The most long reads that run at once; further reads wait. Each running read holds a reply, and
 * the old version of all data that is written meanwhile. */
#define RUNNING_MAX 4u
#define LOCKED_NS UINT64_C(1000000)
/* The most arguments that the commands of a quick read have together. */
#define QUICK_ARGC_MAX 256u

struct job {
    const struct replica_call *call;
    struct wire_writer reply;
    int status;
    bool is_short;
    struct crash_activity *client; /* the activity of the waiting client's fiber; may be NULL */
};

static void
name_command(void *arg, const struct command_summary *summary)
{
    struct crash_record *record = arg;
    if (!record->command[0] || summary->is_running)
        snprintf(record->command, sizeof record->command, "%s", summary->name);
}

/* Fills in a crash record with the job's command. The driver does this for other commands, but a
 * job runs in its own fiber. */
static void
describe_job(const void *subject, struct crash_record *record)
{
    const struct job *job = subject;
    kv_machine_ops.summarize(job->call->command, name_command, record);
    if (job->client && job->client->subject)
        job->client->describe(job->client->subject, record);
}

static int
query(struct job *job)
{
    struct replica *replica = job->call->replica;
    struct audit_event event = {0};
    if (audit_is_on())
        event = audit_begin_aside(job->call);
    int rc = kv_machine_query_snapshot(replica_machine(replica), job->call->command,
                                       replica_now_ms(replica), &job->reply);
    if (audit_is_on() && rc == 0)
        audit_end_aside(&event, bytes_borrow(job->reply.data, job->reply.count));
    return rc;
}

/* Runs the read. It fails with -SKEIN_EMOVED if the partition's key range has changed since the
 * read was routed, because the replica may already have dropped the requested keys. */
static void
run_job(void *arg)
{
    struct job *job = arg;
    struct replica *replica = job->call->replica;
    struct crash_activity activity = {.describe = describe_job, .subject = job};
    (void)crash_set_activity(&activity);
    if (!replica_machine_is_whole(replica))
        job->status = -SKEIN_EBUSY;
    else if (fence_generation(replica) != job->call->generation)
        job->status = -SKEIN_EMOVED;
    else if (txn_blocks_query(replica, job->call->command))
        job->status = -SKEIN_EAGAIN;
    else
        job->status = query(job);
    (void)crash_set_activity(NULL);
}

static int
await_freshness(const struct replica_call *call, uint64_t deadline_ns)
{
    struct kv_batch_reader reader;
    struct wire_writer out = {0};
    struct replica_call empty = *call;
    int rc = kv_batch_open(&reader, call->command);
    if (rc < 0)
        return rc;
    kv_batch_begin(&out, &reader.limits);
    empty.command = bytes_copy(out.data, out.count);
    wire_writer_deinit(&out);
    /* Submit an empty read, which returns once the local replica is fresh enough. REPLICA_FOLLOWER
     * makes the local replica answer, and is still linearizable. */
    empty.level = call->level == REPLICA_STALE ? REPLICA_STALE : REPLICA_FOLLOWER;
    empty.prefers_local = false;
    empty.is_unconfirmed = false; /* only a leader answers such a read */
    replica_submit_all(&empty, 1, deadline_ns);
    bytes_unref(&empty.reply);
    bytes_unref(&empty.command);
    return empty.status;
}

static void
warm_job(void *arg)
{
    struct job *job = arg;
    struct replica *replica = job->call->replica;
    struct crash_activity activity = {.describe = describe_job, .subject = job};
    (void)crash_set_activity(&activity);
    job->is_short =
        replica_machine_is_whole(replica) &&
        kv_machine_warm_read(replica_machine(replica), job->call->command, replica_now_ms(replica));
    (void)crash_set_activity(NULL);
}

/* Runs the job in a separate fiber, because commands need a larger stack than a connection's fiber
 * has. */
static int
run_aside(void (*run)(void *job), struct job *job)
{
    job->client = crash_set_activity(NULL);
    (void)crash_set_activity(job->client);
    struct skein_scope scope;
    skein_scope_init(&scope);
    int rc = skein_spawn(&scope, "long-read", run, job, SKEIN_STACK_LARGE);
    skein_scope_join(&scope);
    return rc;
}

/* Fetches the read's data from the disk, and returns whether the read is short once that data is in
 * memory. Such a read must not queue behind the long reads. */
static bool
proves_short(const struct replica_call *call)
{
    struct job job = {.call = call};
    return replica_machine_is_whole(call->replica) &&
           table_is_cold(kv_machine_keys(replica_machine(call->replica))->table) &&
           run_aside(warm_job, &job) == 0 && job.is_short;
}

static int
query_snapshot(struct replica_call *call)
{
    struct job job = {.call = call};
    int rc = run_aside(run_job, &job);
    if (rc == 0 && (rc = job.status) == 0)
        call->reply = spare_take(&job.reply);
    wire_writer_deinit(&job.reply);
    return rc;
}

static void
read_batch(struct kv_long_reads *reads, struct replica_call *call, uint64_t deadline_ns)
{
    if (audit_is_on())
        (void)audit_hook(&(struct audit_event){AUDIT_BEGIN, .request = {call, AUDIT_CONFIRMED}});
    call->status = await_freshness(call, deadline_ns);
    bool is_long = call->status == 0 && !proves_short(call);
    while (call->status == 0 && is_long && reads->running_count >= RUNNING_MAX)
        call->status = skein_wait(&reads->finished, SKEIN_NEVER);
    if (call->status < 0)
        return;
    reads->running_count += is_long;
    while ((call->status = query_snapshot(call)) == -SKEIN_EAGAIN) {
        call->status = skein_now_ns() < deadline_ns ? skein_sleep(skein_deadline_in(LOCKED_NS))
                                                    : -SKEIN_ENOLEADER;
        if (call->status < 0)
            break;
    }
    reads->running_count -= is_long;
    skein_wake_all(&reads->finished);
}

bool
kv_is_long_read(const struct replica_call *call)
{
    return replica_machine_is_whole(call->replica) &&
           kv_machine_is_long_read(replica_machine(call->replica), call->command);
}

/* Whether @batch has only a few commands that take constant time, and little stack. */
static bool
is_quick(struct bytes batch)
{
    struct kv_batch_reader reader;
    struct kv_arg name;
    uint32_t argc, total_argc = 0;
    if (kv_batch_is_one_cheap(batch))
        return true;
    if (kv_batch_open(&reader, batch) < 0)
        return false;
    while (reader.left > 0) {
        if (kv_batch_skim(&reader, &name, 1, &argc) < 0 || (total_argc += argc) > QUICK_ARGC_MAX)
            return false;
        const struct kv_command *command = kv_data_command_find(name);
        if (!command || command->kind != KV_READ || !(command->flags & KV_FLAG_FAST) ||
            command->reach != KV_REACH_FEW)
            return false;
    }
    return true;
}

/* Once the time slice is over, reads queue again. Their clients then wait, and Raft gets its turn.
 */
static bool
read_in_place(struct replica_call *call)
{
    if (!is_quick(call->command) || skein_should_yield())
        return false;
    struct job job = {.call = call};
    struct crash_activity activity = {.describe = describe_job, .subject = &job};
    job.client = crash_set_activity(&activity);
    bool is_answered = replica_read_in_place(call);
    (void)crash_set_activity(job.client);
    return is_answered;
}

void
kv_long_reads_init(struct kv_long_reads *reads)
{
    *reads = (struct kv_long_reads){
        .is_long = kv_is_long_read, .read = read_batch, .read_in_place = read_in_place};
    skein_waitq_init(&reads->finished);
}
