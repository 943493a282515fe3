/* SPDX-License-Identifier: Apache-2.0 */
#ifndef REPLICA_CONTROL_H
#define REPLICA_CONTROL_H

#include "replica/registry.h"
#include "skein/proposal.h"

/*
 * The replica functions for the management layer (docs/design/membership.md). Everything runs
 * on the replica's shard, and the functions that take a deadline suspend.
 *
 * A control command is a command in session 0, which no client can open. Its sequence number holds
 * its enum control_kind. All replicas treat it alike: every build rejects it below log edition 4,
 * and executes it from that edition on. No session filters out duplicates, so it is resent only if
 * the earlier attempt is known never to be applied.
 */

struct raft_entry;
struct replica;

enum control_kind {
    CONTROL_PROBE,  /* asks the leader to raise the log edition */
    CONTROL_UPDATE, /* its body is a struct registry_update */
    CONTROL_TAGGED, /* proposal metadata, then a command of the state machine */
    CONTROL_FENCE,  /* see replica/fence.h for this kind and the next */
    CONTROL_MAP,
    CONTROL_DIGEST, /* replica/digest.h */
    CONTROL_DELTA,  /* replica/divide.h */
    CONTROL_INQUIRY /* replica/outcome.h */
};

/* ---- commands (session/control_command.c) ---- */

/* control_is - whether @command, which is marked as being in a session, is a control command. */
bool control_is(struct bytes command);

struct control_metadata {
    char origin[SKEIN_PROPOSAL_TEXT_BYTES_MAX + 1];
    char correlation_id[SKEIN_PROPOSAL_TEXT_BYTES_MAX + 1];
    enum skein_proposal_priority priority;
};

/* control_untag - split a CONTROL_TAGGED command. @out_metadata may be NULL, and @out_command is a
 * view. **Returns** false for any other bytes. */
bool control_untag(struct bytes command, struct control_metadata *out_metadata,
                   struct bytes *out_command);

/* control_each_metadata - call @visit for each command of the log entry that has metadata.
 * **Returns** the number of commands in the entry. */
uint32_t control_each_metadata(const struct raft_entry *entry,
                               void (*visit)(void *arg, uint32_t ordinal,
                                             const struct control_metadata *metadata),
                               void *arg);

/* ---- submitting and applying (control/control.c) ---- */

/* control_update - change the registry. **Returns** as registry_apply and replica_submit;
 * -SKEIN_EFORMAT, with nothing changed, if some member has not shown that it knows the command. */
int control_update(struct replica *replica, const struct registry_update *update,
                   uint64_t deadline_ns) SKEIN_MUST_CHECK;

/* control_change - submit a control command of @kind, and free @body. **Returns** as
 * control_update. */
int control_change(struct replica *replica, enum control_kind kind, struct wire_writer *body,
                   uint64_t deadline_ns) SKEIN_MUST_CHECK;

/* control_write - submit a write with proposal metadata. **Returns** as replica_submit and
 * skein_replica_propose. */
int control_write(struct replica *replica, const struct skein_proposal_metadata *metadata,
                  struct bytes command, uint64_t deadline_ns,
                  struct bytes *out_reply) SKEIN_MUST_CHECK;

/* control_tag - append @command with its metadata to @out. To submit the result with a generation,
 * use a replica_call with session 0 and the sequence CONTROL_TAGGED. **Returns** false, and frees
 * @out, for input that control_write rejects with -SKEIN_EINVALID. */
bool control_tag(struct wire_writer *out, const struct skein_proposal_metadata *metadata,
                 struct bytes command) SKEIN_MUST_CHECK;

/* control_registry - return this node's copy of the registry, or NULL on a witness and while a
 * snapshot is replacing it. Do not keep the pointer across a suspension. */
struct table *control_registry(const struct replica *replica);
/* control_registry_last - `last` of registry_positions for that copy, without searching it. */
uint64_t control_registry_last(const struct replica *replica);
/* control_watch_records - call @on_change, which must not suspend, whenever an entry of the first
 * Raft group has changed a record. A snapshot does not call it. */
void control_watch_records(struct replica *replica, void (*on_change)(void *arg), void *arg);

/* The next two functions are defined in request/request.c. */
/* control_submit - submit a control command of @kind. **Returns** as replica_submit. */
int control_submit(struct replica *replica, enum control_kind kind, struct bytes body,
                   uint64_t deadline_ns, struct bytes *out_reply) SKEIN_MUST_CHECK;
/* control_catch_up - wait until this node has applied every write that was acknowledged before the
 * call. The state machine sees no query. **Returns** as replica_read. */
int control_catch_up(struct replica *replica, uint64_t deadline_ns) SKEIN_MUST_CHECK;

/* ---- the node's log and files (control/inspect.c) ---- */

struct control_figures {
    uint64_t checkpoint_index, checkpoint_count, checkpoint_failure_count;
    int checkpoint_failure;       /* the error of the last checkpoint attempt, or 0 */
    uint64_t file_index;          /* the index of the newest checkpoint file, or 0 */
    uint64_t term, request_count; /* requests submitted on this node */
    uint64_t commit_index, applied_index;
    uint32_t leader;
};
/* control_figures - return some of the figures of replica_status, at a lower cost. */
struct control_figures control_figures(const struct replica *replica);

/* control_entry - the log entry, borrowed until the caller suspends; NULL if it is not kept. */
const struct raft_entry *control_entry(const struct replica *replica, uint64_t index);
/* control_compact - drop the entries that the last checkpoint covers, including those that were
 * kept for lagging followers. */
void control_compact(struct replica *replica);
bool control_is_witness(const struct replica *replica);
const char *control_data_dir(const struct replica *replica);
const char *control_cluster_name(const struct replica *replica);
/* control_own_key - return the node's public key, or NULL if it has none. */
const struct skein_public_key *control_own_key(const struct replica *replica);
/* control_silence_ns - the time since the last message from @node, or since this node started. */
uint64_t control_silence_ns(const struct replica *replica, uint32_t node);

#endif
