/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Takes a digest of the state machine in the background.
 *
 * Invariant: the machine captures its state after the entry that asks for the digest, and before
 * the next one. `awaits_capture` holds the next entry back until the fiber is about to call the
 * machine, and nothing suspends between there and the capture. The same holds for each range of a
 * digest, and between two ranges nothing is captured.
 */
#include "replica/digest.h"

#include <inttypes.h>
#include <string.h>

#include "base/amount.h"
#include "base/mem.h"
#include "base/hash/sha1.h"
#include "disk/progress.h"
#include "replica/upgrade/edition_raise.h"
#include "replica/audit.h"
#include "replica/control.h"
#include "replica/digest/internal.h"
#include "replica/replica.h"
#include "replica/send/busy.h"
#include "replica/state/log.h"
#include "skein/error.h"
#include "skein/shard.h"
#include "table/table_stream.h"

/* The fiber pauses after this many bytes, to share the shard. */
#define PIECE_BYTES ((size_t)64 << 10)
#define ABANDONED_NS UINT64_C(30000000000)
#define REPLY_NS UINT64_C(10000000)
#define LOOK_NS UINT64_C(1000000000)
#define QUICK_CAPTURE_MS 50u
#define RANGE_BYTES_MIN (UINT64_C(1) << 10)
#define RANGE_BYTES_MAX (UINT64_C(64) << 20)
#define WHOLE_BODY_BYTES 8u
#define RANGE_BODY_BYTES 28u
#define ROUND_BODY_BYTES 30u
/* A replica takes its turn unasked if the verifier has not polled it for this long. The first wait
 * is short, because the entry may only be replayed. */
#define FIRST_TURN_NS UINT64_C(1000000000)
#define TURN_NS UINT64_C(10000000000)
#define LENT_NS UINT64_C(30000000000)
/* Entries have waited long after this time, or for this many bytes on a fast machine. */
#define LONG_HOLD_NS UINT64_C(100000000)
#define LONG_HOLD_BYTES (UINT64_C(8) << 20)

struct digest_sink {
    struct replica_sink base;
    struct replica *replica;
    uint64_t index;
    struct throttle throttle;
    uint8_t *piece; /* the hash of the previous piece, and up to PIECE_BYTES of the state */
    uint64_t bytes;
    struct table_range range;
    /* The bytes other than rows that the state machine wrote for the last range. */
    uint64_t repeated_bytes;
    uint64_t range_begun_ns, range_begun_bytes;
    struct replica_pin pin;
    struct progress_task task;
};

/* ---- the fiber ---- */

static bool
is_wanted(const struct digest_sink *sink)
{
    const struct replica *replica = sink->replica;
    return replica->digest.index == sink->index && !replica->load && !replica->host->ending &&
           replica->quarantine.cause == QUARANTINE_NONE &&
           !(digest_bars_leading(replica) && replica_is_leader(replica)) &&
           skein_now_ns() - replica->digest.asked_ns < ABANDONED_NS;
}

static int
pause_after_piece(struct digest_sink *sink)
{
    uint64_t until_ns = 0;
    if (sink->replica->digest.index == sink->index)
        sink->replica->digest.result.is_hashing = true;
    if (!replica_is_held(sink->replica))
        until_ns = skein_deadline_in(throttle_take(&sink->throttle, PIECE_BYTES, skein_now_ns()));
    skein_yield();
    progress_reach(&sink->task, sink->bytes);
    int rc;
    while ((rc = pin_check(&sink->pin, sink->bytes, NULL, 0)) == 0 && is_wanted(sink) &&
           skein_now_ns() < until_ns && !pin_is_urgent(&sink->pin)) {
        uint64_t look_ns = skein_deadline_in(PIN_CHECK_NS);
        if (skein_wait(&sink->replica->digest.changed, look_ns < until_ns ? look_ns : until_ns) ==
            -SKEIN_ECANCELED)
            return -SKEIN_ECANCELED;
    }
    return rc == 0 && is_wanted(sink) ? 0 : -SKEIN_ECANCELED;
}

/* Hashes the previous hash together with @count new bytes. It uses SHA-1, because a CRC would miss
 * changes in values that end with their own CRC: all such values of one length have the same
 * CRC. */
static void
hash_piece(struct digest_sink *sink, size_t count)
{
    uint8_t hash[SHA1_BYTES];
    sha1(sink->piece, SHA1_BYTES + count, hash);
    memcpy(sink->piece, hash, SHA1_BYTES);
}

static int
add_bytes(struct replica_sink *base, const void *data, size_t count)
{
    struct digest_sink *sink = BASE_CONTAINER_OF(base, struct digest_sink, base);
    int rc = 0;
    for (size_t at = 0; at < count && rc == 0;) {
        size_t room = PIECE_BYTES - sink->bytes % PIECE_BYTES;
        size_t piece = count - at < room ? count - at : room;
        memcpy(sink->piece + SHA1_BYTES + PIECE_BYTES - room, (const uint8_t *)data + at, piece);
        sink->bytes += piece;
        at += piece;
        if (piece < room)
            break;
        hash_piece(sink, PIECE_BYTES);
        rc = pause_after_piece(sink);
    }
    return rc;
}

static void
note_captured(struct replica_sink *base)
{
    struct digest_sink *sink = BASE_CONTAINER_OF(base, struct digest_sink, base);
    struct digest_job *job = &sink->replica->digest;
    if (job->index != sink->index)
        return;
    job->result.is_captured = true;
    job->result.has_held = skein_now_ns() - sink->range_begun_ns >= LONG_HOLD_NS ||
                           sink->bytes - sink->range_begun_bytes >= LONG_HOLD_BYTES;
}

/* A capture may block the thread, and a leader needs a majority that answers. So the replicas of a
 * round begin one at a time, and the others keep their state meanwhile. */
static void
await_turn(struct replica *replica)
{
    struct digest_job *job = &replica->digest;
    while (job->is_round && job->index != 0 && skein_now_ns() < job->turn_ns &&
           !replica_is_leader(replica) && !replica->host->ending &&
           skein_wait(&job->changed, skein_deadline_in(replica->host->options.tick_ns)) !=
               -SKEIN_ECANCELED)
        continue;
}

static void
await_entry(struct replica *replica)
{
    /* Wait until the entry that requested the digest is fully applied. The driver may be paused in
     * the middle of that entry, or of a read after it. */
    while (replica->applied_index < replica->digest.range_index && replica->digest.index != 0 &&
           !replica_is_halted(replica) && !replica->load &&
           skein_sleep(skein_deadline_in(replica->host->options.tick_ns)) == 0)
        continue;
    await_turn(replica);
    /* The peers need no warning if the previous range has shown that the capture is quick. */
    if (replica->digest.result.range > 0 && busy_capture_ms(replica) < QUICK_CAPTURE_MS)
        return;
    if (replica->digest.is_sample) /* code takes no simulated time */
        return;
    /* The capture may block this thread. Sleep briefly so that the verifier's reply is sent, and
     * then tell the peers to expect the longest allowed pause. */
    if (digest_may_block(replica) && skein_sleep(skein_deadline_in(REPLY_NS)) == 0)
        busy_expect(replica->host, BUSY_MS_MAX);
}

static int
read_range(struct digest_sink *sink, uint32_t number)
{
    struct replica *replica = sink->replica;
    struct digest_job *job = &replica->digest;
    uint64_t before_bytes = sink->bytes;
    job->awaits_capture = false;
    replica_signal(replica);
    if (!is_wanted(sink) || replica->phase == REPLICA_FAILED ||
        replica->applied_index != job->range_index || job->result.range != number)
        return -SKEIN_ECANCELED;
    if (sink->throttle.bytes_per_second != job->bytes_per_second)
        throttle_init(&sink->throttle, job->bytes_per_second, skein_now_ns());
    sink->base.range = job->range_bytes ? &sink->range : NULL;
    sink->range.bytes_max = amount_max(job->range_bytes, sink->repeated_bytes);
    sink->range.table_count = 0;
    sink->range.has_more = false;
    sink->base.on_captured = note_captured;
    sink->range_begun_ns = skein_now_ns();
    sink->range_begun_bytes = sink->bytes;
    pin_begin(&sink->pin, replica, "comparison");
    sink->pin.is_optional = true;
    int rc = replica->host->options.machine_ops->digest(replica->machine, &sink->base);
    pin_end(&sink->pin);
    sink->repeated_bytes = amount_less(sink->bytes - before_bytes, sink->range.row_bytes);
    return rc;
}

/* Waits for the entry that requests the next range, and returns false if this digest is no longer
 * wanted. If a new digest has replaced it, `awaits_capture` stays set, so that the new digest runs
 * next. */
static bool
await_range(struct digest_sink *sink)
{
    struct digest_job *job = &sink->replica->digest;
    if (!is_wanted(sink))
        return false;
    job->result.state = DIGEST_PARTIAL;
    while (is_wanted(sink) && !job->awaits_capture)
        if (skein_wait(&job->changed, skein_deadline_in(LOOK_NS)) == -SKEIN_ECANCELED)
            return false;
    if (is_wanted(sink))
        await_entry(sink->replica);
    return is_wanted(sink);
}

static void
take(struct replica *replica)
{
    struct digest_job *job = &replica->digest;
    struct digest_sink sink = {.base.write = add_bytes, .replica = replica, .index = job->index};
    struct audit_event sample = {AUDIT_DIGEST};
    if (job->is_sample) {
        sample.replica = audit_replica_of(replica);
        sample.version = replica->host->options.machine_ops->upgrade->digest_tag(replica->machine);
    }
    sink.piece = mem_zalloc(SHA1_BYTES + PIECE_BYTES);
    replica_progress_begin(replica, &sink.task, PROGRESS_VERIFY, 0);
    progress_phase(&sink.task, "reading", replica->room.state_bytes);
    int rc = read_range(&sink, 0);
    for (uint32_t number = 1; rc == 0 && sink.range.has_more; number++)
        rc = await_range(&sink) ? read_range(&sink, number) : -SKEIN_ECANCELED;
    progress_end(&sink.task);
    bytes_unref(&sink.range.next_key);
    hash_piece(&sink, sink.bytes % PIECE_BYTES);
    uint64_t hash = wire_load(sink.piece, 8);
    mem_free(sink.piece);
    if (job->index != sink.index)
        return;
    sample.request.reply = hash | 1;
    if (rc == 0 && job->is_sample)
        (void)audit_hook(&sample);
    if (rc == 0) {
        job->result.state = DIGEST_DONE;
        job->result.hash = hash;
    } else {
        job->result.state = rc == -SKEIN_ECORRUPT ? DIGEST_DAMAGED : DIGEST_MISSED;
    }
    replica_log(replica, rc == 0 || rc == -SKEIN_ECANCELED ? OBS_DEBUG : OBS_ERROR, "digest taken",
                "index=%" PRIu64 " bytes=%" PRIu64 " hash=%016" PRIx64 " result=%s", sink.index,
                sink.bytes, hash, rc < 0 ? skein_error_name(rc) : "whole");
}

static void
run(void *arg)
{
    struct replica *replica = arg;
    struct digest_job *job = &replica->digest;
    while (job->awaits_capture) {
        await_entry(replica);
        take(replica);
    }
    job->is_running = false;
    skein_wake_all(&job->changed);
}

/* Returns whether this replica can now read @range of the digest at @index. If it is not ready for
 * that range, it abandons the digest. It cannot read the range later, because all replicas must
 * read it as of the same log entry. */
static bool
continues(struct digest_job *job, uint64_t index, uint32_t range)
{
    if (index == 0 || job->index != index || range <= job->result.range)
        return false;
    if (job->result.state == DIGEST_PARTIAL && range == job->result.range + 1)
        return true;
    if (job->result.state == DIGEST_PARTIAL || job->result.state == DIGEST_RUNNING) {
        job->index = 0;
        skein_wake_all(&job->changed);
    }
    return false;
}

static bool
start_fiber(struct replica *replica)
{
    struct digest_job *job = &replica->digest;
    if (!job->is_running &&
        skein_spawn(&replica->host->scope, "digest", run, replica, SKEIN_STACK_LARGE) < 0)
        return false;
    job->is_running = job->awaits_capture = true;
    job->asked_ns = skein_now_ns();
    return true;
}

void
digest_sample(struct replica *replica)
{
    struct digest_job *job = &replica->digest;
    bool is_in_use =
        job->index != 0 && !job->is_sample && skein_now_ns() - job->asked_ns < ABANDONED_NS;
    if (!digest_is_offered(replica) || job->is_running || is_in_use ||
        job->index == replica->applied_index || replica->host->ending || !start_fiber(replica))
        return;
    job->is_sample = true;
    job->is_round = false;
    job->index = job->range_index = replica->applied_index;
    job->range_bytes = job->bytes_per_second = 0;
    job->result = (struct digest_result){DIGEST_RUNNING};
}

int
digest_take(struct replica *replica, uint64_t index, struct bytes body, struct bytes *out_reply)
{
    struct digest_job *job = &replica->digest;
    uint8_t reply[8];
    bool is_round =
        replica->edition.log >= REPLICA_EDITION_ROUNDS && body.count == ROUND_BODY_BYTES;
    bool has_range = is_round || (replica->edition.log >= REPLICA_EDITION_RANGES &&
                                  body.count == RANGE_BODY_BYTES);
    if (replica->edition.log < REPLICA_EDITION_DIGESTS ||
        (body.count != WHOLE_BODY_BYTES && !has_range))
        return -SKEIN_EINVALID;
    wire_store(reply, index, sizeof reply);
    *out_reply = bytes_copy(reply, sizeof reply);
    /* Without a Raft core, a tool is replaying the log of a stopped node. */
    if (!digest_is_offered(replica) || !replica->raft)
        return 0;
    if (is_round && wire_load(body.data + RANGE_BODY_BYTES, 2) == replica->host->options.node)
        return 0;
    uint32_t range = has_range ? (uint32_t)wire_load(body.data + 24, 4) : 0;
    if (range > 0 && !continues(job, wire_load(body.data + 16, 8), range))
        return 0;
    if (!start_fiber(replica))
        return 0;
    job->is_sample = false;
    job->is_round = is_round;
    job->turn_ns = skein_deadline_in(FIRST_TURN_NS);
    job->index = range > 0 ? job->index : index;
    job->range_index = index;
    job->range_bytes = has_range ? wire_load(body.data + 8, 8) : 0;
    job->bytes_per_second = wire_load(body.data, 8);
    job->result = (struct digest_result){DIGEST_RUNNING, .range = range};
    skein_wake_all(&job->changed);
    return 0;
}

int
digest_forget(struct replica *replica)
{
    struct digest_job *job = &replica->digest;
    job->index = 0;
    skein_wake_all(&job->changed);
    while (job->is_running)
        if (skein_wait(&job->changed, SKEIN_NEVER) < 0)
            return -SKEIN_ECANCELED;
    return 0;
}

/* ---- for the verifier ---- */

bool
digest_is_offered(const struct replica *replica)
{
    return replica->host->options.machine_ops->digest && !replica->host->options.witness;
}

bool
digest_may_block(const struct replica *replica)
{
    return busy_capture_ms(replica) > 0;
}

bool
digest_needs_rounds(const struct replica *replica)
{
    return replica->host->options.machine_ops->digest_may_hold &&
           replica->edition.log >= REPLICA_EDITION_ROUNDS;
}

bool
digest_bars_leading(const struct replica *replica)
{
    const struct digest_job *job = &replica->digest;
    return job->is_round && job->is_running && job->index != 0 &&
           job->result.state == DIGEST_RUNNING && !job->result.is_captured;
}

void
digest_give_turn(struct replica *replica, uint64_t index)
{
    struct digest_job *job = &replica->digest;
    if (index == 0 || job->index != index)
        return;
    job->turn_ns = 0;
    skein_wake_all(&job->changed);
}

void
digest_lend(struct replica *replica, bool is_lent)
{
    replica->digest.lent_until_ns = is_lent ? skein_deadline_in(LENT_NS) : 0;
}

bool
digest_is_lent(const struct replica *replica)
{
    return skein_now_ns() < replica->digest.lent_until_ns;
}

static int
submit(struct replica *replica, struct bytes body, uint64_t deadline_ns, uint64_t *out_index)
{
    struct bytes reply = {0};
    int rc = edition_await_control(replica, deadline_ns);
    if (replica->edition.log < REPLICA_EDITION_RANGES)
        body.count = WHOLE_BODY_BYTES;
    if (rc == 0)
        rc = control_submit(replica, CONTROL_DIGEST, body, deadline_ns, &reply);
    if (rc == 0 && reply.count != 8)
        rc = -SKEIN_EPROTO;
    if (rc == 0)
        *out_index = wire_load(reply.data, 8);
    bytes_unref(&reply);
    return rc == -SKEIN_EINVALID ? -SKEIN_EFORMAT : rc;
}

int
digest_begin(struct replica *replica, uint64_t bytes_per_second, uint64_t deadline_ns,
             uint64_t *out_index)
{
    uint8_t body[WHOLE_BODY_BYTES];
    wire_store(body, bytes_per_second, sizeof body);
    return submit(replica, bytes_borrow(body, sizeof body), deadline_ns, out_index);
}

int
digest_begin_range(struct replica *replica, uint64_t bytes_per_second, uint32_t range,
                   uint16_t spared_node, uint64_t deadline_ns, uint64_t *index)
{
    uint8_t body[ROUND_BODY_BYTES];
    uint64_t bytes = bytes_per_second ? bytes_per_second / 2 : RANGE_BYTES_MAX, entry_index;
    if ((range > 0 && replica->edition.log < REPLICA_EDITION_RANGES) ||
        (spared_node && replica->edition.log < REPLICA_EDITION_ROUNDS))
        return -SKEIN_EFORMAT;
    wire_store(body, bytes_per_second, 8);
    wire_store(body + 8, amount_min(amount_max(bytes, RANGE_BYTES_MIN), RANGE_BYTES_MAX), 8);
    wire_store(body + 16, range > 0 ? *index : 0, 8);
    wire_store(body + 24, range, 4);
    wire_store(body + RANGE_BODY_BYTES, spared_node, 2);
    return submit(replica, bytes_borrow(body, spared_node ? ROUND_BODY_BYTES : RANGE_BODY_BYTES),
                  deadline_ns, range > 0 ? &entry_index : index);
}

struct digest_result
digest_result(struct replica *replica, uint64_t index)
{
    struct digest_job *job = &replica->digest;
    struct digest_result result = {DIGEST_MISSED};
    if (replica->quarantine.cause != QUARANTINE_NONE) {
        result.state = DIGEST_QUARANTINED;
    } else if (index != 0 && job->index == index) {
        job->asked_ns = skein_now_ns();
        if (job->turn_ns != 0)
            job->turn_ns = job->asked_ns + TURN_NS;
        result = job->result;
    } else if (replica->applied_index < index && digest_is_offered(replica)) {
        result.state = DIGEST_WAITING;
    }
    result.is_behind = replica->backlog.count > 0;
    result.leads = replica_leads(replica);
    result.edition = edition_known(replica->host).machine;
    const struct replica_upgrade_ops *upgrade = replica->host->options.machine_ops->upgrade;
    if (upgrade)
        result.edition = DIGEST_TAGGED | upgrade->digest_tag(replica->machine);
    return result;
}

void
digest_flag_odd(struct replica *replica, bool is_odd)
{
    if (is_odd && !quarantine_is_unfit(replica))
        replica_log(replica, OBS_ERROR,
                    "the state differs from the other replicas', and must not lead", "dir=%s",
                    replica->dir);
    replica->quarantine.odd_until_ns = is_odd ? skein_deadline_in(DIGEST_ODD_NS) : 0;
    replica_signal(replica);
}

void
digest_replace(struct replica *replica, uint64_t index, const uint16_t *distrusted,
               uint32_t distrusted_count)
{
    struct quarantine *quarantine = &replica->quarantine;
    enum digest_state state = digest_result(replica, index).state;
    skein_assert(distrusted_count <= BASE_COUNT_OF(quarantine->distrusted));
    if ((state != DIGEST_DONE && state != DIGEST_DAMAGED) || replica->load)
        return;
    quarantine_begin(replica, QUARANTINE_DIVERGED,
                     state == DIGEST_DONE ? "its digest differs from the majority's"
                                          : "a value in its table is damaged");
    memcpy(quarantine->distrusted, distrusted, distrusted_count * sizeof *distrusted);
    quarantine->distrusted_count = distrusted_count;
}
