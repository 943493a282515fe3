/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Takes a digest of the state machine in the background.
 *
 * Invariant: the machine captures its state after the entry that asks for the digest, and before
 * the next one. `awaits_capture` holds the next entry back until the fiber is about to call the
 * machine, and nothing suspends between there and the capture.
 */
#include "replica/digest.h"

#include <inttypes.h>
#include <string.h>

#include "base/mem.h"
#include "base/sha1.h"
#include "obs/log.h"
#include "replica/compat/edition_raise.h"
#include "replica/control.h"
#include "replica/digest/internal.h"
#include "replica/send/busy.h"
#include "skein/error.h"
#include "skein/shard.h"

/* The fiber pauses after this many bytes, to share the shard. */
#define PIECE_BYTES ((size_t)64 << 10)
#define ABANDONED_NS UINT64_C(30000000000)
#define REPLY_NS UINT64_C(10000000)
#define LOOK_NS UINT64_C(1000000000)

struct digest_sink {
    struct replica_sink base;
    struct replica *replica;
    uint64_t index;
    struct throttle throttle;
    uint8_t *piece; /* the hash of the previous piece, and up to PIECE_BYTES of the state */
    uint64_t bytes;
};

/* ---- the fiber ---- */

static bool
is_wanted(const struct digest_sink *sink)
{
    const struct replica *replica = sink->replica;
    return replica->digest.index == sink->index && !replica->load && !replica->host->ending &&
           replica->quarantine.cause == QUARANTINE_NONE &&
           skein_now_ns() - replica->digest.asked_ns < ABANDONED_NS;
}

static int
pause_after_piece(struct digest_sink *sink)
{
    uint64_t until_ns =
        skein_deadline_in(throttle_take(&sink->throttle, PIECE_BYTES, skein_now_ns()));
    skein_yield();
    while (is_wanted(sink) && skein_now_ns() < until_ns) {
        uint64_t look_ns = skein_deadline_in(LOOK_NS);
        if (skein_wait(&sink->replica->digest.changed, look_ns < until_ns ? look_ns : until_ns) ==
            -SKEIN_ECANCELED)
            return -SKEIN_ECANCELED;
    }
    return is_wanted(sink) ? 0 : -SKEIN_ECANCELED;
}

/* A CRC would not do: it is the same for all values of one length that end with their own CRC. */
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
take(struct replica *replica)
{
    struct digest_job *job = &replica->digest;
    struct digest_sink sink = {.base.write = add_bytes, .replica = replica, .index = job->index};
    throttle_init(&sink.throttle, job->bytes_per_second, skein_now_ns());
    sink.piece = mem_zalloc(SHA1_BYTES + PIECE_BYTES);
    job->awaits_capture = false;
    replica_signal(replica);
    int rc = -SKEIN_ECANCELED;
    if (is_wanted(&sink) && replica->phase != REPLICA_FAILED &&
        replica->applied_index == sink.index)
        rc = replica->host->options.machine_ops->digest(replica->machine, &sink.base);
    hash_piece(&sink, sink.bytes % PIECE_BYTES);
    uint64_t hash = wire_load(sink.piece, 8);
    mem_free(sink.piece);
    if (job->index != sink.index)
        return;
    if (rc == 0)
        job->result = (struct digest_result){DIGEST_DONE, hash};
    else
        job->result.state = rc == -SKEIN_ECORRUPT ? DIGEST_DAMAGED : DIGEST_MISSED;
    obs_log(rc == 0 || rc == -SKEIN_ECANCELED ? OBS_DEBUG : OBS_ERROR, "replica", "digest taken",
            "node=%u group=%u index=%" PRIu64 " bytes=%" PRIu64 " hash=%016" PRIx64 " result=%s",
            replica->host->options.node, replica->group, sink.index, sink.bytes, hash,
            rc < 0 ? skein_error_name(rc) : "whole");
}

static void
run(void *arg)
{
    struct replica *replica = arg;
    struct digest_job *job = &replica->digest;
    while (job->awaits_capture) {
        /* The driver may be paused in the middle of the entry, or of a read after it. */
        if (replica->applied_index < job->index && replica->phase != REPLICA_FAILED &&
            replica->quarantine.cause == QUARANTINE_NONE && !replica->load &&
            skein_sleep(skein_deadline_in(replica->host->options.tick_ns)) == 0)
            continue;
        /* The verifier gets its reply first, and the peers a notice that covers any callback. */
        if (digest_may_block(replica) && skein_sleep(skein_deadline_in(REPLY_NS)) == 0)
            busy_expect(replica->host, BUSY_MS_MAX);
        take(replica);
    }
    job->is_running = false;
    skein_wake_all(&job->changed);
}

int
digest_take(struct replica *replica, uint64_t index, struct bytes body, struct bytes *out_reply)
{
    struct digest_job *job = &replica->digest;
    uint8_t reply[8];
    if (replica->edition.log < REPLICA_EDITION_DIGESTS || body.count != 8)
        return -SKEIN_EINVALID;
    wire_store(reply, index, sizeof reply);
    *out_reply = bytes_copy(reply, sizeof reply);
    /* Without a Raft core, a tool is replaying the log of a stopped node. */
    if (!digest_is_offered(replica) || !replica->raft)
        return 0;
    if (!job->is_running &&
        skein_spawn(&replica->host->scope, "digest", run, replica, SKEIN_STACK_LARGE) < 0)
        return 0;
    job->is_running = job->awaits_capture = true;
    job->index = index;
    job->bytes_per_second = wire_load(body.data, 8);
    job->asked_ns = skein_now_ns();
    job->result = (struct digest_result){DIGEST_RUNNING};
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

int
digest_begin(struct replica *replica, uint64_t bytes_per_second, uint64_t deadline_ns,
             uint64_t *out_index)
{
    struct bytes reply = {0};
    uint8_t body[8];
    wire_store(body, bytes_per_second, sizeof body);
    int rc = edition_await_control(replica, deadline_ns);
    if (rc == 0)
        rc = control_submit(replica, CONTROL_DIGEST, bytes_borrow(body, sizeof body), deadline_ns,
                            &reply);
    if (rc == 0 && reply.count != 8)
        rc = -SKEIN_EPROTO;
    if (rc == 0)
        *out_index = wire_load(reply.data, 8);
    bytes_unref(&reply);
    return rc == -SKEIN_EINVALID ? -SKEIN_EFORMAT : rc;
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
        result = job->result;
    } else if (replica->applied_index < index && digest_is_offered(replica)) {
        result.state = DIGEST_WAITING;
    }
    result.edition = edition_known(replica->host).machine;
    const struct replica_upgrade_ops *upgrade = replica->host->options.machine_ops->upgrade;
    if (upgrade)
        result.edition = DIGEST_TAGGED | upgrade->digest_tag(replica->machine);
    return result;
}

void
digest_mark_odd(struct replica *replica, bool is_odd)
{
    if (is_odd && !quarantine_is_unfit(replica))
        obs_log(
            OBS_ERROR, "replica", "the state differs from the other replicas', and must not lead",
            "node=%u group=%u dir=%s", replica->host->options.node, replica->group, replica->dir);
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
