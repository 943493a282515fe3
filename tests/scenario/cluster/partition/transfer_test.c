/* SPDX-License-Identifier: Apache-2.0 */
/* Goal: a backup gets the content of each partition intact and without needless waits, goes on with
 * a spare or a second attempt, says why it gives up, and leaves no source behind. The content is
 * made up, so that a scenario decides its length, its pace and its failures. */
#include "cluster/partition/backup/transfer_part.h"
#include "replica/txn/participant.h"
#include "tests/scenario/fixture/partitions.h"
#include "sim/world/disk.h"

#define SERVICE 9u
#define PARTS 1u
#define FIRST_PARTS 2u
#define HALF (SKEIN_PARTITION_SLOT_COUNT / 2)
#define TIMEOUT_MS UINT64_C(3000)

static struct transfer_sources sources[NODE_COUNT + 1][SIM_SHARD_MAX];
static struct transfer_source_ops source_ops;
static struct transfer_fetch fetch;

/* What the sources do, and what they have done. */
static struct trial {
    size_t bytes;
    uint64_t prepare_ms, write_ms;
    uint32_t failure_count; /* so many writes fail after their content */
    uint32_t silent_count;  /* so many READs get no reply */
    int capture_status, tick_status;
    bool spares_first_half; /* from capture_status */
    bool cannot_prepare;
    uint32_t capture_count, locked_count, write_count, release_count, tick_count;
} now;

static uint8_t
byte_at(const struct transfer_request *request, size_t at)
{
    return (uint8_t)(at % 251 + request->parts + request->last_slot / HALF * 16);
}

static int
prepare_source(struct transfer_source *source)
{
    return now.prepare_ms ? skein_sleep(in_ms(now.prepare_ms)) : 0;
}

static int
capture_source(struct transfer_source *source)
{
    now.capture_count++;
    now.locked_count += txn_held_locks(source->replica) != NULL;
    return now.spares_first_half && source->request.first_slot == 0 ? 0 : now.capture_status;
}

static int
write_source(struct transfer_source *source)
{
    size_t bytes = now.bytes;
    uint8_t *content = mem_alloc(bytes + 1);
    for (size_t at = 0; at < bytes; at++)
        content[at] = byte_at(&source->request, at);
    now.write_count++;
    int rc = now.write_ms ? skein_sleep(in_ms(now.write_ms)) : 0;
    if (rc == 0)
        rc = transfer_offer(source, content, bytes);
    mem_free(content);
    if (rc < 0 || now.failure_count == 0)
        return rc;
    now.failure_count--;
    return -EIO;
}

static void
release_source(struct transfer_source *source)
{
    now.release_count++;
}

static int
serve(void *owner, uint32_t id, struct replica *replica, struct bytes request,
      struct wire_writer *reply, uint64_t deadline_ns)
{
    struct partition_shard *shard = partition_api_shard(owner);
    EXPECT(request.count >= 2 && request.data[0] == SERVICE);
    if (now.cannot_prepare && request.data[1] == TRANSFER_PREPARE)
        return -SKEIN_EPROTO;
    if (now.silent_count > 0 && request.data[1] == TRANSFER_READ) {
        now.silent_count--;
        return skein_sleep(SKEIN_NEVER);
    }
    return transfer_serve(&sources[shard->node][shard->index], shard, id, replica,
                          bytes_borrow(request.data + 1, request.count - 1), reply, deadline_ns);
}

static int
tick(struct transfer_fetch *ticking)
{
    now.tick_count++;
    if (now.tick_status < 0)
        snprintf(ticking->why, 512, "the client has gone");
    return now.tick_status;
}

static void
open_sources(void)
{
    (void)settle(ROOT_COUNT);
    await_leaders();
    increment_all();
    source_ops = (struct transfer_source_ops){sizeof(struct transfer_source), NULL, capture_source,
                                              write_source, release_source};
    for (uint32_t number = 1; number <= ROOT_COUNT; number++) {
        own_hooks(number)->serve = serve;
        for (unsigned i = 0; i < SIM_SHARD_MAX; i++)
            transfer_sources_init(&sources[number][i], &source_ops);
    }
}

static uint32_t
source_count(void)
{
    uint32_t count = 0;
    for (uint32_t i = 0; i < ROOT_COUNT * SIM_SHARD_MAX; i++)
        list_for_each (link, &sources[1 + i / SIM_SHARD_MAX][i % SIM_SHARD_MAX].list)
            count++;
    return count;
}

/* ---- the asking side ---- */

/* As in the store, sources that need preparation have no spares. */
static void
begin(struct trial trial, bool has_spares)
{
    now = trial;
    source_ops.prepare = has_spares ? NULL : prepare_source;
    fetch = (struct transfer_fetch){partition_api_shard(t.node), SERVICE,      TIMEOUT_MS * MS_NS,
                                    .has_spares = has_spares,    .tick = tick, .why = t.why};
    snprintf(t.why, sizeof t.why, "an earlier reason");
    EXPECT(transfer_fetch_open(&fetch) == 0 && t.why[0] == '\0');
}

static void
end(void)
{
    t.why[0] = '\0';
    transfer_fetch_close(&fetch, 0);
    sleep_ms(20);
    EXPECT(t.why[0] == '\0' && !fetch.snapshot && source_count() == 0);
}

static int
fetch_snapshot(void)
{
    return transfer_fetch_snapshot(&fetch, PARTS, FIRST_PARTS);
}

/* Fetches one of the two partitions behind what the file has, and checks its content. */
static int
fetch_half(uint32_t slot)
{
    struct transfer_request request = {PARTS | (fetch.snapshot && !slot ? FIRST_PARTS : 0),
                                       .last_slot = (uint16_t)(slot + HALF - 1)};
    uint32_t next_slot = 0;
    fetch.begin += fetch.bytes;
    int rc = transfer_fetch_one(&fetch, PARTS, slot, &next_slot);
    if (rc < 0)
        return rc;
    uint8_t *content = mem_alloc(now.bytes + 1);
    EXPECT(next_slot == slot + HALF && fetch.bytes == now.bytes);
    EXPECT(now.bytes == 0 || transfer_fetch_read(&fetch, content, now.bytes, fetch.begin) == 0);
    for (size_t at = 0; at < now.bytes; at += at + 98 < now.bytes ? 97 : 1)
        EXPECT(content[at] == byte_at(&request, at));
    mem_free(content);
    return 0;
}

/* **Returns** how long that took. */
static uint64_t
fetch_both(void)
{
    uint64_t begun_ns = skein_now_ns();
    EXPECT(fetch_half(0) == 0 && fetch_half(HALF) == 0);
    return ms_since(begun_ns);
}

PARTITION_SCENARIO(transfer_contents, {.partition_count = 2})
{
    const size_t sizes[] = {0, 1, TRANSFER_PIECE_BYTES, TRANSFER_PIECE_BYTES + 1};
    open_sources();
    for (size_t i = 0; i < 3 * BASE_COUNT_OF(sizes); i++) {
        bool has_snapshot = i % 3 > 0, has_spares = i % 3 == 2;
        uint64_t begun_ns = skein_now_ns();
        begin((struct trial){sizes[i / 3]}, has_spares);
        EXPECT(!has_snapshot || fetch_snapshot() == 0);
        /* A spare costs nothing but its capture. */
        EXPECT(!has_spares || (now.locked_count == 4 && now.write_count == 0));
        (void)fetch_both();
        EXPECT(ms_since(begun_ns) < 400 && now.write_count == 2);
        EXPECT(now.locked_count == (has_snapshot ? now.capture_count : 0));
        end();
        EXPECT(now.release_count == now.capture_count && now.capture_count == (has_spares ? 4 : 2));
    }

    /* A source that is slow shows that it is up, and the client is looked after meanwhile. */
    begin((struct trial){10, .write_ms = TIMEOUT_MS + 200}, false);
    EXPECT(fetch_both() / 100 == 2 * now.write_ms / 100 && now.write_count == 2);
    EXPECT(now.tick_count >= 12);
    end();

    /* Sources wait for a slow client. The spare of a partition that was fetched is closed. */
    begin((struct trial){10}, true);
    EXPECT(fetch_snapshot() == 0 && fetch_half(0) == 0);
    sleep_ms(2500);
    EXPECT(source_count() == 2);
    sleep_ms(12500);
    EXPECT(source_count() == 2 && fetch_half(HALF) == 0);
    /* A second snapshot replaces the first. */
    EXPECT(fetch_snapshot() == 0);
    sleep_ms(20);
    EXPECT(source_count() == 4);
    end();

    /* Nothing is locked while the sources prepare, however long that takes. */
    begin((struct trial){10, .prepare_ms = 17000}, false);
    EXPECT(fetch_snapshot() == 0 && now.capture_count == 2 && now.tick_count > 10);
    EXPECT(fetch_both() < 100);
    end();

    begin((struct trial){10, .prepare_ms = 100}, false);
    uint64_t begun_ns = skein_now_ns();
    EXPECT(fetch_snapshot() == 0 && ms_since(begun_ns) < 300);
    end();

    begin((struct trial){10, .cannot_prepare = true}, true);
    EXPECT(fetch_snapshot() < 0 && !fetch.snapshot);
    end();
}

static int
fail_writes(void *owner, const struct backend_op *op)
{
    return op->kind == BACKEND_WRITE && op->iov[0].iov_len == 10 ? -ENOSPC : 0;
}

/* Sources that were left wait for ten seconds. */
static void
abandon(void)
{
    transfer_fetch_close(&fetch, 0);
    sleep_ms(10100);
    EXPECT(source_count() == 0);
}

PARTITION_SCENARIO(fail_sources, {.partition_count = 2})
{
    uint32_t next_slot;
    open_sources();

    /* Without a consistent snapshot, a partition is fetched up to eight times, however long each
     * takes. */
    begin((struct trial){10, .write_ms = 2000, .failure_count = 7}, false);
    EXPECT(fetch_half(0) == 0 && now.write_count == 8);
    now = (struct trial){10, .failure_count = 99};
    EXPECT_ERROR(fetch_half(HALF), -EIO, "(slots 8192-16383) is unavailable (EIO)");
    EXPECT(now.write_count == 8);
    EXPECT_ERROR(transfer_fetch_one(&fetch, TRANSFER_ROOT, 0, &next_slot), -EIO,
                 "the root Raft group is unavailable (EIO)");
    /* A source that is busy lacks no majority. */
    EXPECT_ERROR(transfer_give_up(&fetch, &(struct transfer_part){.id = 7}, -SKEIN_EBUSY),
                 -SKEIN_EBUSY, "partition 7 (slots 0-0) is busy with other backups");
    end();

    /* With a consistent snapshot only the spare can help, and a silent source is not waited for
     * long. */
    begin((struct trial){10, .failure_count = 1}, true);
    EXPECT(fetch_snapshot() == 0 && fetch_half(0) == 0 && now.write_count == 2);
    now.failure_count = 2;
    EXPECT_ERROR(fetch_half(HALF), -SKEIN_EAGAIN, "(slots 8192-16383) is unavailable (EIO)");
    now.silent_count = 1;
    EXPECT(fetch_snapshot() == 0 && fetch_both() / 100 == 25);
    abandon();
    begin((struct trial){10, .silent_count = 1}, false);
    uint64_t begun_ns = skein_now_ns();
    EXPECT(fetch_snapshot() == 0 && fetch_half(0) == -SKEIN_EAGAIN);
    EXPECT(ms_since(begun_ns) >= TIMEOUT_MS);
    abandon();

    /* A capture that keeps failing is tried for three timeouts. */
    begin((struct trial){10, .capture_status = -ENOMEM}, true);
    fetch.timeout_ns = 300 * MS_NS;
    begun_ns = skein_now_ns();
    EXPECT_ERROR(fetch_snapshot(), -SKEIN_ENOLEADER, "(slots 0-8191) is unavailable (ENOMEM)");
    EXPECT(ms_since(begun_ns) / 300 == 3 && now.tick_count > 2);
    end();

    /* A source that has reported its failure is released, so the attempts never use up all 32. */
    begin((struct trial){10, .capture_status = -EIO}, false);
    EXPECT_ERROR(fetch_snapshot(), -SKEIN_ENOLEADER, "(slots 0-8191) is unavailable (EIO)");
    EXPECT(now.capture_count > 2 * 32);
    end();
    begin((struct trial){10, .capture_status = -ENOMEM, .spares_first_half = true}, true);
    fetch.timeout_ns = 100 * MS_NS;
    EXPECT_ERROR(fetch_snapshot(), -SKEIN_ENOLEADER, "(slots 8192-16383) is unavailable");

    /* So is a partition whose replicas have another generation than the map shows. */
    now.capture_status = 0;
    fetch.shard->map->partitions[fetch.shard->map->count - 1].generation++;
    EXPECT_ERROR(fetch_snapshot(), -SKEIN_EMOVED, "(slots 8192-16383) is unavailable");
    fetch.shard->map->partitions[fetch.shard->map->count - 1].generation--;
    abandon();
    increment_all();
}

/* What fails on the asking node is not tried again. */
PARTITION_SCENARIO(fail_the_fetch, {.partition_count = 2})
{
    uint8_t byte;
    open_sources();
    for (int has_snapshot = 0; has_snapshot <= 1; has_snapshot++) {
        begin((struct trial){10}, true);
        EXPECT(!has_snapshot || fetch_snapshot() == 0);
        sim_disk_faults(disk_of(1))->intercept = fail_writes;
        EXPECT_ERROR(fetch_half(0), -ENOSPC, "cannot use a temporary file");
        sim_disk_faults(disk_of(1))->intercept = NULL;
        EXPECT(now.write_count == 1);
        now = (struct trial){10, .tick_status = -EPIPE};
        EXPECT(!has_snapshot || fetch_snapshot() == 0);
        EXPECT_ERROR(fetch_half(0), -EPIPE, "the client has gone");
        EXPECT(now.write_count == 1);
        abandon();
    }
    begin((struct trial){10, .prepare_ms = 700, .tick_status = -EPIPE}, false);
    EXPECT_ERROR(fetch_snapshot(), -EPIPE, "the client has gone");
    EXPECT_ERROR(transfer_fetch_read(&fetch, &byte, 1, 0), -EIO, "cannot use a temporary file");
    transfer_fetch_close(&fetch, -EIO);
    EXPECT(strstr(t.why, "cannot use a temporary file") && now.tick_count == 1);
    begin((struct trial){0}, false);
    transfer_fetch_close(&fetch, -EPIPE);
    EXPECT(strstr(t.why, "the backup was interrupted (EPIPE)"));

    /* A pruning partition is not read unless it hides its foreign keys in the map's generation. */
    for (int has_snapshot = 0; has_snapshot <= 1; has_snapshot++) {
        struct partition *last = &fetch.shard->map->partitions[fetch.shard->map->count - 1];
        begin((struct trial){10}, true);
        last->pruning = fetch.awaits_pruning = true;
        last->generation--;
        fetch.timeout_ns = 100 * MS_NS;
        EXPECT_ERROR(has_snapshot ? fetch_snapshot() : fetch_half(HALF), -SKEIN_EMOVED,
                     "is still dropping the keys of a split");
        EXPECT(now.capture_count == 0);
        last->pruning = false;
        last->generation++;
        transfer_fetch_close(&fetch, 0);
    }
}

/* ---- single requests ---- */

/* **Returns** the status, or else the reply's length. A reply to OPEN or PREPARE goes to @part. */
static int
ask(struct transfer_part *part, enum transfer_op op)
{
    struct partition_call call = transfer_call(&fetch, part, op);
    int rc = call_one(fetch.shard, &call, soon());
    if (rc == 0 && (op == TRANSFER_OPEN || op == TRANSFER_PREPARE))
        EXPECT(transfer_take_source(part, call.call.reply) == 0);
    rc = rc < 0 ? rc : (int)call.call.reply.count;
    bytes_unref(&call.call.command);
    bytes_unref(&call.call.reply);
    return rc;
}

PARTITION_SCENARIO(answer_requests, {.partition_count = 2})
{
    open_sources();
    begin((struct trial){10}, false);
    struct transfer_part part = transfer_part_at(fetch.shard->map, PARTS, 0), other = part;
    other.request.generation++;
    EXPECT(ask(&other, TRANSFER_OPEN) == -SKEIN_EMOVED && ask(&part, TRANSFER_OPEN) > 0);
    EXPECT(ask(&part, 0) == -SKEIN_EPROTO && ask(&part, UINT8_MAX) == -SKEIN_EPROTO);
    other = part;
    other.source++;
    EXPECT(ask(&other, TRANSFER_READ) == -SKEIN_ENOTFOUND);

    /* A READ can be repeated until the next one has acknowledged it. */
    EXPECT(ask(&part, TRANSFER_READ) == 11 && ask(&part, TRANSFER_READ) == 11);
    fetch.bytes = 9;
    EXPECT(ask(&part, TRANSFER_READ) == -SKEIN_ENOTFOUND);
    fetch.bytes = 10;
    EXPECT(ask(&part, TRANSFER_READ) == 1);
    sleep_ms(5);
    EXPECT(source_count() == 0);

    /* A source that gets no fiber is released. */
    uint32_t release_count = now.release_count;
    leave_fibers(part.node, 1);
    EXPECT(ask(&part, TRANSFER_PREPARE) == -SKEIN_EBUSY && now.release_count == release_count + 1);
    leave_fibers(part.node, FIBERS_PLENTY);

    /* A replica has at most 32 sources, and each waits for ten seconds after its last request. */
    for (int i = 0; i < 32; i++)
        EXPECT(ask(&part, TRANSFER_PREPARE) > 0);
    EXPECT(ask(&part, TRANSFER_PREPARE) == -SKEIN_EBUSY);
    sleep_ms(9000);
    EXPECT(source_count() == 32 && ask(&part, TRANSFER_KEEP) == 1);
    sleep_ms(1100);
    EXPECT(source_count() == 1 && ask(&part, TRANSFER_CLOSE) == 0 && now.capture_count == 1);
    end();
}

/* A node's earlier replica of a partition may still be closing, with its sources, while a new one
 * answers. Only the new one catches up. */
PARTITION_SCENARIO(refuse_source_of_earlier_replica, {.partition_count = 2})
{
    static max_align_t earlier; /* only its address is compared */
    struct transfer_source *source = NULL;
    open_sources();
    begin((struct trial){10}, false);
    struct transfer_part part = transfer_part_at(fetch.shard->map, PARTS, 0);
    EXPECT(ask(&part, TRANSFER_PREPARE) > 0 && source_count() == 1);
    for (unsigned i = 0; i < SIM_SHARD_MAX; i++)
        list_for_each (link, &sources[part.node][i].list)
            source = LIST_ENTRY(link, struct transfer_source, link);
    skein_assert(source);
    struct replica *current = source->replica;
    source->replica = (struct replica *)&earlier;
    EXPECT(ask(&part, TRANSFER_CAPTURE) == -SKEIN_ENOTFOUND && !source->is_wanted);
    source->replica = current;
    EXPECT(ask(&part, TRANSFER_CAPTURE) == 1 && now.capture_count == 1);
    EXPECT(ask(&part, TRANSFER_CLOSE) == 0);
    end();
}

static void
read_at_own_rate(struct skein_partitions *node)
{
    static uint8_t data[TRANSFER_PIECE_BYTES];
    struct partition_shard *shard = partition_api_shard(node);
    struct transfer_fetch own = {shard, .why = t.why};
    shard->host->options.replica.snapshot_bytes_per_second = sizeof data;
    EXPECT(transfer_fetch_open(&own) == 0 &&
           skein_file_pwrite(own.file, data, sizeof data, 0, 0) == 0);
    uint64_t begun_ns = skein_now_ns();
    for (int i = 0; i < 4; i++)
        EXPECT(transfer_fetch_read(&own, data, sizeof data, 0) == 0);
    EXPECT(ms_since(begun_ns) >= 2000);
    transfer_fetch_close(&own, 0);
}

/* A source keeps to its replica's rate, and a data node passes the content on at its own. */
PARTITION_SCENARIO(keep_to_rates, {.partition_count = 2, .manual = true})
{
    open_sources();
    t.policy.move_bytes_per_second = TRANSFER_PIECE_BYTES;
    EXPECT(skein_partitions_set_policy(t.node, &t.policy, soon(), t.why) == 0);
    sleep_ms(300);
    begin((struct trial){4 * TRANSFER_PIECE_BYTES}, false);
    uint64_t begun_ns = skein_now_ns();
    EXPECT(fetch_half(0) == 0 && ms_since(begun_ns) >= 2000);
    end();
    set_running(4, true);
    (void)run_on(4, read_at_own_rate);
}

/* The sources of a node that was silent once are tried second. A replica that cannot catch up may
 * lack writes, and gets no source. */
PARTITION_SCENARIO(avoid_lost_nodes, {.partition_count = 2})
{
    open_sources();
    begin((struct trial){10}, false);
    struct transfer_part part = transfer_part_at(fetch.shard->map, PARTS, 0);
    part.node = 1;
    isolate(1);
    struct partition_call call = transfer_call(&fetch, &part, TRANSFER_OPEN);
    EXPECT(call_one(fetch.shard, &call, in_ms(300)) < 0 && source_count() == 0);
    bytes_unref(&call.call.command);
    heal();
    end();

    sleep_ms(3000);
    await_leaders();
    begin((struct trial){10}, true);
    for (uint32_t i = 0; i < t.status.partition_count; i++) {
        fetch.shard->hints[t.all[i].id].partition = t.all[i].id;
        fetch.shard->hints[t.all[i].id].leader = 3;
    }
    EXPECT(fetch_snapshot() == 0);
    cut(1, 3);
    EXPECT(fetch_both() / 100 == 25);
    abandon();
}
