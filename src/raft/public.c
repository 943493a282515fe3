/* SPDX-License-Identifier: Apache-2.0 */
/* Implements skein/raft.h, which wraps the Raft core in an interface of plain data types. */
#include "raft/public.h"

#include <stdio.h>
#include <string.h>
#include <sys/random.h>
#include <unistd.h>

#include "base/mem.h"
#include "base/options.h"
#include "base/usage.h"
#include "raft/codec.h"
#include "raft/internal.h"

_Static_assert(SKEIN_RAFT_MEMBERS_MAX == RAFT_MEMBERS_MAX, "members");
_Static_assert(SKEIN_RAFT_VOTERS_MAX == RAFT_VOTERS_MAX, "voters");
_Static_assert((int)SKEIN_RAFT_WITNESS == (int)RAFT_WITNESS, "roles");
_Static_assert((int)SKEIN_RAFT_ENTRY_WITNESSED == (int)RAFT_ENTRY_WITNESSED, "entries");
_Static_assert((int)SKEIN_RAFT_ADD_WITNESS == (int)RAFT_CHANGE_ADD_WITNESS, "changes");
_Static_assert((int)SKEIN_RAFT_LEADER == (int)RAFT_LEADER, "roles");

/* Conversions between public and internal types. */

struct raft_config
public_config_of(const struct skein_raft_members *members)
{
    struct raft_config config = {.count = members->count, .auto_leave = members->auto_leave};
    memcpy(config.ids, members->ids, sizeof config.ids);
    memcpy(config.roles, members->roles, sizeof config.roles);
    return config;
}

struct skein_raft_members
public_members_of(const struct raft_config *config)
{
    struct skein_raft_members members = {.count = config->count, .auto_leave = config->auto_leave};
    memcpy(members.ids, config->ids, sizeof members.ids);
    memcpy(members.roles, config->roles, sizeof members.roles);
    return members;
}

struct skein_raft_hard_state
public_hard_state_of(const struct raft_hard_state *hard_state)
{
    return (struct skein_raft_hard_state){hard_state->term, hard_state->vote, hard_state->commit};
}

/* Opening. */

static int
copy_entries(const struct skein_raft_options *options, struct raft_entry **out_entries)
{
    struct raft_entry *entries = mem_try_alloc(options->entry_count * sizeof *entries);
    if (!entries)
        return -SKEIN_ENOMEM;
    for (size_t i = 0; i < options->entry_count; i++) {
        const struct skein_raft_entry *from = &options->entries[i];
        entries[i] = (struct raft_entry){.term = from->term,
                                         .index = from->index,
                                         .type = (enum raft_entry_type)from->type,
                                         .data = bytes_copy(from->data, from->bytes)};
    }
    *out_entries = entries;
    return 0;
}

static struct raft_options
options_of(const struct skein_raft_options *o)
{
    return (struct raft_options){
        .id = o->id,
        .seed = o->seed,
        .election_ticks = o->election_ticks,
        .heartbeat_ticks = o->heartbeat_ticks,
        .election_rank = o->election_rank,
        .quiesce_ticks = o->quiesce_ticks,
        .lease_ns = o->lease_ns,
        .drift_ppm = o->drift_ppm,
        .append_bytes_max = o->append_bytes_max,
        .inflight_count_max = o->inflight_count_max,
        .inflight_bytes_max = o->inflight_bytes_max,
        .uncommitted_bytes_max = o->uncommitted_bytes_max,
        .apply_bytes_max = o->apply_bytes_max,
        .forward_proposals = o->forward_proposals,
        .pre_vote = true,
        .check_quorum = true,
        .step_down_on_removal = true,
        .hard_state = {o->hard_state.term, o->hard_state.vote, o->hard_state.commit},
        .snapshot = {o->snapshot.index, o->snapshot.term, public_config_of(&o->snapshot.members)},
        .applied = o->applied,
        .entry_count = o->entry_count,
    };
}

static int
explain(char out_why[SKEIN_WHY_BYTES_MAX], int rc, const char *fault)
{
    if (out_why && rc == -SKEIN_ECORRUPT)
        snprintf(out_why, SKEIN_WHY_BYTES_MAX,
                 "Raft's stored state is inconsistent: %s; pass exactly what was written", fault);
    else if (out_why)
        snprintf(out_why, SKEIN_WHY_BYTES_MAX, "%s", fault);
    return rc;
}

int
skein_raft_open_why(struct skein_raft **out_raft, const struct skein_raft_options *options,
                    char out_why[SKEIN_WHY_BYTES_MAX])
{
    OPTIONS_CHECK(raft_options, options, out_why);
    struct raft_options inner = options_of(options);
    /* The seed tells this start's reads from those of an earlier one, whose replies may still come.
     * This is the only system call of the layer, and a node always supplies its own seed. */
    if (inner.seed == 0 && getentropy(&inner.seed, sizeof inner.seed) < 0)
        return explain(out_why, -SKEIN_EINVALID, "the system has no entropy; set a random `seed`");
    for (size_t i = 0; i < options->entry_count; i++)
        if (options->entries[i].type >= RAFT_ENTRY_TYPE_END)
            return explain(out_why, -SKEIN_ECORRUPT, "an entry has an unknown type");
    int rc = copy_entries(options, &inner.entries);
    if (rc)
        return explain(out_why, rc, "there is no memory for the entries of Raft's log");
    struct raft *core;
    const char *fault;
    rc = raft_open_why(&core, &inner, &fault);
    for (size_t i = 0; i < inner.entry_count; i++)
        bytes_unref(&inner.entries[i].data);
    mem_free(inner.entries);
    if (rc)
        return explain(out_why, rc, fault);
    struct skein_raft *raft = mem_zalloc(sizeof *raft);
    *raft = (struct skein_raft){.magic = PUBLIC_MAGIC, .core = core, .id = options->id};
    raft->forwarded.seed = inner.seed;
    *out_raft = raft;
    return explain(out_why, 0, "");
}

void
public_drop_messages(struct raft_message *messages, size_t count)
{
    for (size_t i = 0; i < count; i++)
        raft_message_deinit(&messages[i]);
    mem_free(messages);
}

void
skein_raft_close(struct skein_raft *raft)
{
    OBJECT_CHECK_OR_NULL(raft);
    if (!raft)
        return;
    for (size_t i = raft->pending_head; i < raft->pending_count; i++)
        public_drop_messages(raft->pending[i].responses, raft->pending[i].count);
    mem_free(raft->pending);
    public_drop_messages(raft->held, raft->held_count);
    forwarded_reads_deinit(&raft->forwarded);
    raft_close(raft->core);
    raft->magic = 0;
    mem_free(raft);
}

/* Events and requests. */

void
skein_raft_tick(struct skein_raft *raft)
{
    OBJECT_CHECK(raft);
    raft_tick(raft->core);
}

static int
decode(const struct skein_raft *raft, uint64_t from, const void *data, size_t bytes,
       struct raft_message *out_message)
{
    if (bytes == 0)
        return -SKEIN_EPROTO;
    struct skein_bytes_buf *buffer = bytes_try_new(bytes);
    if (!buffer)
        return -SKEIN_ENOMEM;
    memcpy(buffer->data, data, bytes);
    struct bytes frame = bytes_of(buffer, bytes);
    int rc = raft_decode_message(frame, out_message);
    bytes_unref(&frame);
    if (rc)
        return rc;
    if (out_message->from == from && from != raft->id && out_message->type != RAFT_STORAGE_APPENDED)
        return 0;
    raft_message_deinit(out_message);
    return -SKEIN_EPROTO;
}

int
skein_raft_receive(struct skein_raft *raft, uint64_t from, const void *data, size_t bytes)
{
    OBJECT_CHECK(raft);
    struct raft_message message;
    int rc = decode(raft, from, data, bytes, &message);
    if (rc) {
        raft->core->dropped++;
        return rc;
    }
    /* The core takes no read from a reply of a later term, because its sender is not the leader
     * that was asked. It still checks that term, and adopts it. */
    if (message.type == RAFT_READ_INDEX_RESPONSE && message.term <= raft->core->term &&
        !forwarded_reads_answer(&raft->forwarded, message.context, &message.context)) {
        raft_message_deinit(&message);
        return 0;
    }
    return raft_step(raft->core, &message);
}

void
skein_raft_unreachable(struct skein_raft *raft, uint64_t member)
{
    OBJECT_CHECK(raft);
    raft_report_unreachable(raft->core, member);
}

void
skein_raft_snapshot_sent(struct skein_raft *raft, uint64_t member, bool ok)
{
    OBJECT_CHECK(raft);
    raft_report_snapshot(raft->core, member, ok);
}

int
skein_raft_propose(struct skein_raft *raft, const void *data, size_t bytes, uint64_t *out_index,
                   uint64_t *out_term)
{
    OBJECT_CHECK(raft);
    if (bytes > UINT32_MAX)
        return -SKEIN_EINVALID;
    struct bytes copy = bytes_copy(data, bytes);
    int rc = raft_propose(raft->core, copy, out_index, out_term);
    bytes_unref(&copy);
    return rc;
}

static int
change_members(struct skein_raft *raft, const struct skein_raft_change *changes, uint32_t count,
               enum raft_transition transition, uint64_t *out_index, uint64_t *out_term)
{
    if (!count || count > RAFT_CHANGES_MAX)
        return -SKEIN_EINVALID;
    struct raft_conf_change change = {.change_count = count, .transition = transition};
    for (uint32_t i = 0; i < count; i++) {
        if ((unsigned)changes[i].type >= RAFT_CHANGE_TYPE_END || !changes[i].member)
            return -SKEIN_EINVALID;
        change.changes[i].type = (enum raft_change_type)changes[i].type;
        change.changes[i].node = changes[i].member;
    }
    return raft_propose_config(raft->core, &change, out_index, out_term);
}

int
skein_raft_change(struct skein_raft *raft, const struct skein_raft_change *changes, uint32_t count,
                  uint64_t *out_index, uint64_t *out_term)
{
    OBJECT_CHECK(raft);
    return change_members(raft, changes, count, RAFT_TRANSITION_AUTO, out_index, out_term);
}

int
skein_raft_change_joint(struct skein_raft *raft, const struct skein_raft_change *changes,
                        uint32_t count, bool auto_leave, uint64_t *out_index, uint64_t *out_term)
{
    OBJECT_CHECK(raft);
    return change_members(raft, changes, count,
                          auto_leave ? RAFT_TRANSITION_JOINT_IMPLICIT
                                     : RAFT_TRANSITION_JOINT_EXPLICIT,
                          out_index, out_term);
}

int
skein_raft_leave_joint(struct skein_raft *raft, uint64_t *out_index, uint64_t *out_term)
{
    OBJECT_CHECK(raft);
    return raft_propose_config(raft->core, &(struct raft_conf_change){0}, out_index, out_term);
}

int
skein_raft_read(struct skein_raft *raft, uint64_t context)
{
    OBJECT_CHECK(raft);
    return raft_read_index(raft->core, context);
}

int
skein_raft_read_lease(const struct skein_raft *raft, uint64_t now_ns, uint64_t *out_index)
{
    OBJECT_CHECK(raft);
    return raft_read_lease(raft->core, now_ns, out_index);
}

void
skein_raft_clock(struct skein_raft *raft, uint64_t now_ns)
{
    OBJECT_CHECK(raft);
    raft_clock(raft->core, now_ns);
}

int
skein_raft_transfer(struct skein_raft *raft, uint64_t member)
{
    OBJECT_CHECK(raft);
    return raft_transfer(raft->core, member);
}

void
skein_raft_campaign(struct skein_raft *raft)
{
    OBJECT_CHECK(raft);
    raft_campaign(raft->core);
}

void
skein_raft_forget_leader(struct skein_raft *raft)
{
    OBJECT_CHECK(raft);
    raft_forget_leader(raft->core);
}

bool
skein_raft_asleep(const struct skein_raft *raft)
{
    OBJECT_CHECK(raft);
    return raft_asleep(raft->core);
}

void
skein_raft_wake(struct skein_raft *raft)
{
    OBJECT_CHECK(raft);
    raft_wake(raft->core);
}

void
skein_raft_applied(struct skein_raft *raft, const struct skein_raft_entry *entry)
{
    OBJECT_CHECK(raft);
    const struct raft_log *log = &raft->core->log;
    USAGE_REQUIRE(entry->index <= log->applying,
                  "no Ready has handed out this entry; pass one from its `apply` array");
    /* One call may stand for many entries, so take the configuration changes from the log. */
    for (uint64_t index = log->applied + 1; index <= entry->index; index++) {
        /* This is a copy, because a change may move the log's array by appending to it. */
        const struct raft_entry applied = *raft_log_at(log, index);
        /* Ignore the error for an invalid change. Every member skips that change, so the members
         * still agree. */
        if (raft_entry_is_config(applied.type))
            (void)!raft_apply_config(raft->core, &applied);
    }
    raft_applied(raft->core, entry->index);
}
