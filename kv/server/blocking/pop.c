/* SPDX-License-Identifier: Apache-2.0 */
#include "kv/server/blocking/pop.h"

#include "base/mem.h"
#include "base/sometimes.h"
#include "kv/command/command.h"
#include "kv/compat/features.h"
#include "kv/machine/txn_commands.h"
#include "kv/server/conn/session.h"
#include "skein/error.h"
#include "skein/shard.h"
#include "skein/timer.h"

/* One call of kv_pop_submit_all that has been submitted. */
struct pop {
    struct kv_call *call;
    struct kv_block_session session; /* its id is 0 if the call has none */
    struct kv_part first;            /* the partition that had its slots at the beginning */
};

static bool
has_command(struct bytes batch, bool (*fits)(const struct kv_command *))
{
    struct kv_batch_reader reader;
    struct kv_arg name;
    uint32_t argc;
    if (kv_batch_open(&reader, batch) < 0)
        return false;
    while (kv_batch_skim(&reader, &name, 1, &argc) == 0) {
        const struct kv_command *command = kv_data_command_find(name);
        if (command && fits(command))
            return true;
    }
    return false;
}

static bool
takes(const struct kv_command *command)
{
    return command->takes;
}

bool
kv_pop_surely_takes(struct bytes batch)
{
    return has_command(batch, takes);
}

static bool
is_script(const struct kv_command *command)
{
    return command->script;
}

bool
kv_pop_is_in(struct bytes batch)
{
    struct kv_batch_reader reader;
    struct kv_arg name;
    uint32_t argc;
    uint8_t roles = 0;
    if (kv_batch_open(&reader, batch) < 0)
        return false;
    while (roles != KV_POP_TAKES && kv_batch_skim(&reader, &name, 1, &argc) == 0) {
        const struct kv_command *command = kv_data_command_find(name);
        roles |= command ? kv_pop_role_of(command) : 0;
    }
    return roles == KV_POP_TAKES;
}

/* Before REPLICA_EDITION_BORROWED, a session recognizes the retry of a batch with scripts only if a
 * script comes first. Such a batch relies on an inquiry instead, as other writes do. */
static bool
needs_borrowed_session(struct bytes batch)
{
    struct kv_batch_reader reader;
    struct kv_arg name;
    uint32_t argc;
    if (kv_batch_open(&reader, batch) < 0 || kv_batch_skim(&reader, &name, 1, &argc) < 0)
        return false;
    const struct kv_command *first = kv_data_command_find(name);
    return !(first && first->script) && has_command(batch, is_script) &&
           !kv_pop_surely_takes(batch);
}

bool
kv_pop_is_awaited(const struct kv_conn *conn)
{
    if (conn->block)
        return kv_conn_awaits_pop(conn);
    return conn->is_popping && !conn->input.has_ended && !conn->closing && !conn->killed;
}

/* The end of the client's input can cancel the fiber (kv/server/conn/abandon.h). The reply is still
 * owed then, because a client that has closed only its sending side looks the same. */
bool
kv_pop_may_learn_outcome(struct kv_conn *conn, uint16_t slot, uint64_t begun_ns)
{
    const bool *has_ended = &conn->input.has_ended;
    if (conn->killed)
        return false;
    if (!*has_ended) {
        conn_input_read_ahead(conn, true); /* only a read notices the end */
        if (kv_block_may_learn_outcome(conn->server, slot, begun_ns, has_ended))
            return true;
        if (!*has_ended || !skein_cancelled())
            return false;
    }
    skein_shield(true);
    bool may = kv_block_may_learn_outcome(conn->server, slot, begun_ns, has_ended);
    skein_shield(false);
    return may;
}

/* Whether the call may have been applied, although its result is not the reply of that. */
static bool
is_in_doubt(const struct kv_conn *conn, const struct replica_call *call)
{
    if (call->status == -SKEIN_ECANCELED)
        return conn->input.has_ended;
    if (call->status < 0)
        return call->status == -SKEIN_EUNKNOWN;
    if (call->is_doubtful &&
        (kv_session_is_refusal(0, call->reply) || kv_reply_is_elsewhere(call->reply)))
        return true;
    return buggify("pop.reply_lost");
}

/* Learns the outcome of a submitted call. Returns its status, or -SKEIN_EAGAIN if it will never be
 * applied and may be submitted anew. */
static int
learn_outcome(struct kv_conn *conn, const struct pop *pop, uint64_t begun_ns)
{
    struct kv_server *server = conn->server;
    struct replica_call *call = &pop->call->call;
    struct kv_slots slots = pop->call->slots;
    int rc = call->status;
    if (is_in_doubt(conn, call)) {
        bytes_unref(&call->reply);
        rc = -SKEIN_EUNKNOWN;
    }
    for (;;) {
        if (rc == -SKEIN_EREPEATED)
            rc = kv_block_session_recover(server, slots.first, &pop->first, call);
        if (rc != -SKEIN_EUNKNOWN || !kv_pop_may_learn_outcome(conn, slots.first, begun_ns))
            return rc == -SKEIN_EREPEATED ? -SKEIN_EUNKNOWN : rc;
        rc = kv_block_session_settle(server, slots, call, (struct bytes){0},
                                     skein_deadline_in(server->options.command_timeout_ns));
        if (rc == -SKEIN_ECANCELED)
            return -SKEIN_EAGAIN;
    }
}

/* Gives a write its session. Returns false, with the call's status set, if it is not to be made. */
static bool
begin(struct kv_conn *conn, struct kv_call *call, struct pop *out_pop, bool holds_others,
      uint64_t deadline_ns)
{
    struct kv_server *server = conn->server;
    *out_pop = (struct pop){call};
    if (call->call.kind != REPLICA_WRITE)
        return true;
    bool may_vary = !conn->has_steady_replies && has_command(call->call.command, kv_pop_may_vary);
    /* A node that has just started may not know the edition in force yet. */
    if (may_vary && !kv_server_await(server, KV_FEATURE_UNSTORED_REPLIES, deadline_ns)) {
        call->call.status = -SKEIN_ENOLEADER;
        return !kv_server_edition_comes(server, KV_FEATURE_UNSTORED_REPLIES);
    }
    skein_assert(call->call.session == 0);
    /* A script without keys goes to the first partition, and must stay with its session. */
    if (kv_slots_is_empty(call->slots))
        call->slots = (struct kv_slots){0, 0};
    call->call.status =
        kv_block_session_acquire(server, call->slots, holds_others, deadline_ns, &out_pop->session);
    if (call->call.status < 0)
        return false;
    if (!out_pop->session.is_borrowed && needs_borrowed_session(call->call.command))
        kv_block_session_release(&out_pop->session, -SKEIN_EAGAIN, 0);
    out_pop->first = *kv_layout_owner(server->layout, call->slots.first);
    call->call.session = out_pop->session.id;
    call->call.sequence =
        out_pop->session.id ? kv_block_session_next(&out_pop->session, !may_vary) : 0;
    return true;
}

/* Gives a submitted call its final status, and takes it out of its session. Returns false if it is
 * to be submitted anew. */
static bool
end(struct kv_conn *conn, struct pop *pop, uint64_t begun_ns, uint64_t deadline_ns)
{
    struct replica_call *call = &pop->call->call;
    if (pop->session.id == 0)
        return true;
    bool is_suspect = call->is_suspect;
    int rc = learn_outcome(conn, pop, begun_ns);
    kv_block_session_release(&pop->session, rc, call->reply.count);
    call->session = call->sequence = 0;
    call->is_doubtful = false;
    /* It would crash the next leader too, so its client is not told to try again either. */
    if (is_suspect && rc == -SKEIN_EAGAIN)
        rc = -SKEIN_EUNKNOWN;
    /* A session is missing after it has expired, or after a recovery by force. */
    bool is_void = rc == -SKEIN_EAGAIN || rc == -SKEIN_ESESSION;
    call->status = is_void ? -SKEIN_ENOLEADER : rc;
    return !is_void || skein_cancelled() || skein_now_ns() >= deadline_ns;
}

static void
submit_one(struct kv_conn *conn, struct kv_call *call, bool holds_others, uint64_t deadline_ns)
{
    struct pop pop;
    uint64_t begun_ns = skein_coarse_now_ns();
    if (!begin(conn, call, &pop, holds_others, deadline_ns))
        return;
    /* On slow disks, the commit that opens a session must not make the pop fail. */
    deadline_ns += skein_coarse_now_ns() - begun_ns;
    do
        kv_submit_all(conn->server, call, 1, deadline_ns);
    while (!end(conn, &pop, begun_ns, deadline_ns) &&
           begin(conn, call, &pop, holds_others, deadline_ns));
}

void
kv_pop_submit_all(struct kv_conn *conn, struct kv_call *calls, uint32_t count, uint64_t deadline_ns)
{
    skein_assert(conn->is_popping && !conn->block);
    if (count == 1) {
        submit_one(conn, calls, false, deadline_ns);
        return;
    }
    struct pop *pops = mem_alloc(count * sizeof(*pops));
    struct kv_call *ready = mem_alloc(count * sizeof(*ready));
    uint64_t begun_ns = skein_coarse_now_ns();
    uint64_t allowed_ns = deadline_ns > begun_ns ? deadline_ns - begun_ns : 0;
    uint32_t ready_count = 0;
    /* Each step has the whole time, so that a partition without a leader fails only its own call.
     */
    for (uint32_t i = 0; i < count; i++)
        if (begin(conn, &calls[i], &pops[ready_count], i > 0, skein_deadline_in(allowed_ns)))
            ready[ready_count++] = calls[i];
    deadline_ns = skein_deadline_in(allowed_ns);
    if (ready_count > 0)
        kv_submit_all(conn->server, ready, ready_count, deadline_ns);
    for (uint32_t i = 0; i < ready_count; i++) {
        *pops[i].call = ready[i];
        if (!end(conn, &pops[i], begun_ns, deadline_ns))
            submit_one(conn, pops[i].call, true, deadline_ns);
    }
    mem_free(ready);
    mem_free(pops);
}
