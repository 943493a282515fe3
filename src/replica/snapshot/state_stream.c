/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A fiber of the host runs snapshot_save, and lends each piece to the reader. It never waits for
 * the reader's own I/O, so it can let go of the state at any time.
 *
 * Invariants:
 * - The header and the state are captured without suspending in between, so they have one index.
 * - No snapshot is loaded while checkpoint.stream_count is above 0.
 * - The stream is freed by the later of the fiber's end and state_stream_close.
 */
#include "replica/snapshot/state_stream.h"

#include <string.h>

#include "base/audit_act.h"
#include "base/mem.h"
#include "base/sometimes.h"
#include "replica/snapshot/checkpoint.h"
#include "replica/state/replica.h"
#include "skein/error.h"
#include "skein/group.h"
#include "skein/shard.h"

struct state_stream {
    struct replica_sink sink;
    struct replica *replica;
    enum state_stream_content content;
    const char *what;
    struct checkpoint_info info;
    struct checkpoint_writer *writer; /* only for STATE_STREAM_CHECKPOINT */
    struct replica_pin pin;
    struct wire_reader lent; /* what the reader has yet to take of the fiber's piece */
    uint64_t read_bytes;
    bool is_captured, has_ended, is_closed;
    int failure;
    char why[400];
    struct skein_waitq changed;
};

bool
state_stream_is_offered(const struct replica *replica)
{
    return replica->host->options.machine_ops->saves_overlap && !witness_is_self(replica);
}

uint64_t
state_stream_expected_bytes(struct replica *replica)
{
    room_post(replica);
    return replica->room.is_measured ? replica->room.state_bytes : replica->checkpoint.file_bytes;
}

/* ---- the fiber ---- */

static int
check_wanted(const struct state_stream *stream)
{
    const struct replica *replica = stream->replica;
    if (stream->is_closed || replica->host->ending || replica->phase == REPLICA_FAILED)
        return -SKEIN_ECLOSED;
    if (replica->load || replica_is_halted(replica))
        return -SKEIN_EBUSY;
    return replica->raft && replica->applied_index > 0 ? 0 : -SKEIN_ENOTFOUND;
}

static int
lend(void *arg, const void *data, size_t count)
{
    struct state_stream *stream = arg;
    int rc = stream->failure;
    stream->lent = wire_reader_of(data, count);
    skein_wake_all(&stream->changed);
    while (rc == 0 && wire_left(&stream->lent) > 0) {
        rc = check_wanted(stream);
        if (rc == 0)
            rc = pin_check(&stream->pin, stream->read_bytes, stream->why, sizeof stream->why);
        if (rc == 0 &&
            skein_wait(&stream->changed, skein_deadline_in(PIN_CHECK_NS)) == -SKEIN_ECANCELED)
            rc = -SKEIN_ECLOSED;
    }
    stream->lent = (struct wire_reader){0};
    stream->failure = rc;
    return rc;
}

static int
write_state(struct replica_sink *sink, const void *data, size_t count)
{
    struct state_stream *stream = BASE_CONTAINER_OF(sink, struct state_stream, sink);
    int rc =
        stream->writer ? checkpoint_write(stream->writer, data, count) : lend(stream, data, count);
    buggify_pause("stream.slow_machine");
    return rc;
}

static int
save(struct state_stream *stream)
{
    struct replica *replica = stream->replica;
    const struct replica_machine_ops *ops = replica->host->options.machine_ops;
    skein_assert(!replica->load && replica->checkpoint.stream_count > 0);
    audit_act(AUDIT_ACT_CAPTURES, replica, NULL, stream->info.snapshot.index);
    if (stream->content == STATE_STREAM_MACHINE)
        return ops->snapshot_save(replica->machine, &stream->sink);
    stream->writer = checkpoint_create_stream(&stream->info, lend, stream);
    int rc = sessions_save(replica->sessions, ops, replica->machine, &stream->sink);
    if (rc == 0)
        return checkpoint_commit(stream->writer);
    checkpoint_abort(stream->writer);
    return rc;
}

static void
produce(void *arg)
{
    struct state_stream *stream = arg;
    struct replica *replica = stream->replica;
    int rc = check_wanted(stream);
    if (rc == 0) {
        checkpoint_describe(replica, &stream->info);
        pin_begin(&stream->pin, replica, stream->what);
        /* The reader runs only when this fiber suspends, which is after the capture. */
        stream->is_captured = true;
        skein_wake_all(&stream->changed);
        replica->checkpoint.stream_count++;
        rc = save(stream);
        pin_end(&stream->pin);
        replica->checkpoint.stream_count--;
        skein_wake_all(&replica->checkpoint.ended);
    }
    if (stream->failure == 0)
        stream->failure = rc;
    stream->has_ended = true;
    skein_wake_all(&stream->changed);
    if (stream->is_closed)
        mem_free(stream);
}

/* ---- the reader ---- */

int
state_stream_open(struct state_stream **out_stream, struct replica *replica,
                  enum state_stream_content content, const char *what)
{
    skein_assert(state_stream_is_offered(replica));
    struct state_stream *stream = mem_alloc(sizeof *stream);
    *stream = (struct state_stream){
        .sink.write = write_state, .replica = replica, .content = content, .what = what};
    stream->sink.is_backup = content == STATE_STREAM_MACHINE;
    stream->sink.has_reader = true;
    skein_waitq_init(&stream->changed);
    int rc = check_wanted(stream);
    if (rc == 0)
        rc = skein_spawn_at(SKEIN_PRIORITY_LOW, &replica->host->scope, "state-stream", produce,
                            stream, SKEIN_STACK_LARGE);
    stream->has_ended = rc < 0;
    while (rc == 0 && !stream->is_captured)
        rc = stream->has_ended ? stream->failure : skein_wait(&stream->changed, SKEIN_NEVER);
    if (rc < 0)
        state_stream_close(stream);
    else
        *out_stream = stream;
    return rc;
}

const struct checkpoint_info *
state_stream_info(const struct state_stream *stream)
{
    return &stream->info;
}

const char *
state_stream_why(const struct state_stream *stream)
{
    return stream->why;
}

ssize_t
state_stream_read(struct state_stream *stream, void *data, size_t count)
{
    size_t done = 0;
    while (done < count && !stream->has_ended) {
        size_t left = wire_left(&stream->lent), taken = left < count - done ? left : count - done;
        if (left == 0) {
            if (skein_wait(&stream->changed, SKEIN_NEVER) < 0)
                return -SKEIN_ECANCELED;
            continue;
        }
        memcpy((uint8_t *)data + done, wire_get_raw(&stream->lent, taken), taken);
        done += taken;
        stream->read_bytes += taken;
        if (taken == left)
            skein_wake_all(&stream->changed);
    }
    return stream->failure < 0 ? stream->failure : (ssize_t)done;
}

void
state_stream_close(struct state_stream *stream)
{
    if (!stream)
        return;
    stream->is_closed = true;
    skein_wake_all(&stream->changed);
    if (stream->has_ended)
        mem_free(stream);
}

/* ---- pins of other layers ---- */

struct state_pin {
    struct replica_pin inner;
};

struct state_pin *
state_pin_open(struct replica *replica, const char *what)
{
    struct state_pin *pin = mem_alloc(sizeof *pin);
    pin_begin(&pin->inner, replica, what);
    return pin;
}

int
state_pin_check(struct state_pin *pin, uint64_t done_bytes)
{
    return pin_check(&pin->inner, done_bytes, NULL, 0);
}

void
state_pin_close(struct state_pin *pin)
{
    if (pin)
        pin_end(&pin->inner);
    mem_free(pin);
}
