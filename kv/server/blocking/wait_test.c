/* SPDX-License-Identifier: Apache-2.0 */
/* Goal: a replica checks a request for a blocked client's turn, and answers it in time. */
#include <string.h>

#include "cluster/partition/node.h"
#include "kv/machine/exec.h"
#include "kv/server/blocking/wait.h"
#include "replica/control.h"
#include "replica/fence.h"
#include "replica/inspect.h"
#include "replica/replica.h"
#include "tests/support/clock_cases.h"
#include "tests/support/lan_timeouts.h"

static struct kv_server server;
static struct keyspace keys = {.loading = true}; /* so that nobody reads its table */
static const char *read_reply;
static uint64_t patience_ms; /* of the caller */
static int status;
static bool leads;
static uint32_t leader = 1;
static uint64_t granted_ms; /* the time that the client's node has given its request */
static unsigned catch_up_count;
static enum kv_type type;

bool
replica_leads(const struct replica *replica)
{
    return leads;
}

uint32_t
replica_leader(const struct replica *replica)
{
    return leader;
}

int
control_catch_up(struct replica *replica, uint64_t deadline_ns)
{
    catch_up_count++;
    return 0;
}

void *
replica_machine(struct replica *replica)
{
    return NULL;
}

struct keyspace *
kv_machine_keys(void *machine)
{
    return &keys;
}

uint32_t
fence_generation(const struct replica *replica)
{
    return 0;
}

void
replica_submit_all(struct replica_call *calls, uint32_t count, uint64_t deadline_ns)
{
    EXPECT(calls->command.count == 5 && memcmp(calls->command.data, "batch", 5) == 0);
    calls->reply = bytes_copy(read_reply, strlen(read_reply));
}

/* Serves one request, and then makes the client go on whatever the answer was. */
void
partition_call_all(struct partition_shard *shard, struct partition_call *calls, uint32_t count,
                   uint64_t deadline_ns)
{
    struct bytes request = calls->call.command;
    struct wire_reader in = wire_reader_of(request.data + 1, request.count - 1);
    struct wire_writer reply = {0};
    granted_ms = (deadline_ns - skein_now_ns()) / MS_NS;
    status = kv_wait_serve(NULL, &in, &reply, skein_deadline_in(patience_ms * MS_NS));
    wire_writer_deinit(&reply);
    calls->call.reply = bytes_copy("\1", 1);
}

static uint64_t
wait_ms(uint8_t db, size_t key_bytes, uint64_t timeout_ms)
{
    static const uint8_t name[KV_KEY_BYTES_MAX + 1];
    const struct keyspace_waiter wanted = {
        7, timeout_ms, db, type, &(struct kv_arg){name, key_bytes}, 1};
    EXPECT(kv_wait_for_turn(&server, KV_SLOTS_ALL, &wanted, bytes_borrow("batch", 5)));
    return lap_ms();
}

static void
limits(void)
{
    EXPECT(wait_ms(KV_DB_COUNT - 1, KV_KEY_BYTES_MAX, 0) == 0 && status == 0);
    EXPECT(wait_ms(KV_DB_COUNT, 1, 0) == 0 && status == -SKEIN_EPROTO);
    EXPECT(wait_ms(0, KV_KEY_BYTES_MAX + 1, 0) == 0 && status == -SKEIN_EPROTO);
}

/* In a fixed layout the replica is on this shard, and gets the same request. */
static void
own_group(void)
{
    server.layout->parts->replica = (struct replica *)&keys;
    status = 1;
    EXPECT(wait_ms(0, 1, 0) == 0 && status == 1);
}

static void
times(void)
{
    read_reply = "!12345678"; /* KV_BLOCKED, and a timeout */
    EXPECT(wait_ms(0, 1, 0) == 4000 && wait_ms(0, 1, UINT64_MAX) == 4000);
    EXPECT(wait_ms(0, 1, 300) == 300);
    patience_ms = 200;
    EXPECT(wait_ms(0, 1, 300) == 200);
}

/* A node with many blocked clients asks less often, unless the replica has no leader. */
static void
crowd(void)
{
    read_reply = "!12345678";
    patience_ms = 1750;
    EXPECT(wait_ms(0, 1, 0) == 1000 && granted_ms == 2000);
    server.blocked.count = 4000;
    patience_ms = 60000;
    EXPECT(wait_ms(0, 1, 0) == 10000 && granted_ms == 11000);
    leader = 0;
    EXPECT(wait_ms(0, 1, 0) == 5000);
    leader = 1;
    server.blocked.count = 0;
}

/* A follower catches up once, unless it knows that it has applied the attempt. */
static void
follower(void)
{
    type = KV_LIST;
    EXPECT(wait_ms(0, 1, 10) == 10 && catch_up_count == 1);
    EXPECT(wait_ms(0, 1, 10) == 10 && catch_up_count == 1);
    keys.observer->unblocked(keys.observer, 7);
    leads = true;
    EXPECT(wait_ms(0, 1, 10) == 10 && catch_up_count == 1);
}

static void
with_replica(clock_case_fn *body)
{
    struct kv_blocking *blocking = kv_blocking_open(&keys);
    server.layout = kv_layout_of_groups(1);
    read_reply = "*0\r\n";
    patience_ms = 5000;
    body();
    kv_layout_unref(server.layout);
    kv_blocking_close(blocking);
}

int
main(void)
{
    static clock_case_fn *cases[] = {limits, own_group, times, crowd, follower};
    return CLOCK_CASES_RUN(cases, with_replica);
}
