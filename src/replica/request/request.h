/* SPDX-License-Identifier: Apache-2.0 */
#ifndef REPLICA_REQUEST_H
#define REPLICA_REQUEST_H

#include <stdbool.h>
#include <stdint.h>

#include "base/list.h"
#include "replica/delivery.h"
#include "replica/order.h"
#include "replica/request/timing.h"
#include "replica/submit.h"
#include "replica/texts.h"
#include "replica/txn/participant.h"
#include "replica/wave.h"
#include "skein/fiber.h"

/*
 * The life of a request:
 *
 *   QUEUED --leader here, write--> PROPOSED --applied--> done
 *     |  ^ \--leader here, read--> READING  --applied--> done
 *     |  |  \-leader elsewhere---> FORWARDED --reply---> done
 *     |  +---- certainly not executed (refused or void), or repeatable: reads, writes in sessions
 *     +--deadline--> -SKEIN_ENOLEADER
 *
 * A local request lives on its submitter's stack. Every request ends in request_finish.
 */

#define REPLICA_REQUEST_BYTES 256u /* the memory charged in addition to the command */

enum request_state {
    REQUEST_QUEUED,
    REQUEST_PROPOSED,
    REQUEST_READING,
    REQUEST_FORWARDED,
    REQUEST_DONE
};

/* Whether the leader must run a write first and log its effects, as it does for a script
 * (replica/propose/resolve.h). RESOLVE_LONG means long work, and is used for reads too. */
enum resolve_need { RESOLVE_UNKNOWN, RESOLVE_NO, RESOLVE_YES, RESOLVE_LONG };

/* A write's state in replica/propose/propose.h. SEQUENCE_FREE means that the write is not a
 * blocked client's attempt, and so is never held. */
struct request_sequence {
    enum { SEQUENCE_UNKNOWN, SEQUENCE_FREE, SEQUENCE_HELD, SEQUENCE_RELEASED } state;
    uint64_t waiter;
    uint64_t arrived_ns; /* when a leader with a sequencer first saw it, even if it is free */
};

/* A message in which a request was forwarded, and to which a reply may come. */
struct request_attempt {
    struct skein_list link; /* in forward_attempts.buckets */
    struct request *request;
    uint64_t id, token;
    uint32_t target;
};

struct request {
    struct replica *replica;
    struct skein_list link; /* in the queue, a proposal, a read batch or the forwarded list */
    enum request_state state;
    enum replica_kind kind;
    enum replica_level level; /* of a read */
    uint64_t stale_ns;
    bool in_session;     /* a write whose command was encoded by sessions_encode */
    bool is_control;     /* it is in_session with the id 0 (replica/control.h) */
    bool is_inquiry;     /* a control command that changes nothing (replica/outcome.h) */
    bool is_barrier;     /* a read barrier, which does not query the state machine */
    bool is_unconfirmed; /* as in replica_call */
    bool is_timer;       /* as in replica_call */
    bool prefers_local;  /* as in replica_call; cleared when the request is requeued */
    /* The request arrived with an order stamp (replica/order.h), which must not be replaced. Its
     * caller waits on another node or shard, and may have given up. */
    bool keeps_stamp;
    uint32_t generation; /* of the partition's key range (replica/fence.h) */
    enum resolve_need resolve_need;
    bool is_suspect; /* as in struct replica_call */
    bool is_trial;   /* it was classified as REPLICA_RESOLVE_TRIAL */
    struct bytes command;
    uint64_t deadline_ns;
    uint32_t ordinal;                /* its position among the commands of its entry */
    const struct proposal *proposal; /* while it is proposed */
    struct request_timing timing;
    struct txn_wait wait;
    struct request_sequence sequence;
    struct wave_member wave;

    /* replica/order.h */
    struct order_stamp stamp; /* as received, or as last forwarded or admitted */
    uint64_t admitted_term;   /* the term in which it passed request_admit_writes, or 0 */

    /* The node that forwarded the request, or 0 for a local request. */
    uint32_t origin;
    uint64_t origin_session;
    uint64_t origin_token;
    uint64_t origin_id;
    struct skein_list remote_link; /* in replica.remotes */

    /* The state of forwarding the request to another node. */
    struct delivery delivery;
    struct request_attempt attempt, open_attempt; /* the last attempt, and the first unanswered */
    enum texts_form texts_form;
    uint64_t refused_until_ns; /* the last attempt's target refused, and is avoided until then */
    uint64_t result_until_ns;  /* after -SKEIN_EREPEATED, a late result is awaited until then */
    struct {
        uint64_t index;          /* outcome_index when this replica numbered the write, or 0 */
        struct request *request; /* the inquiry in progress, or NULL */
    } inquiry;

    /* The result for the submitter. If on_done is set, no fiber waits, and the request is in
     * replica.remotes. */
    replica_done_fn *on_done;
    void *done_arg;
    struct skein_waitq done;
    int status;
    struct bytes reply;

    uint64_t silent_after_ns; /* as in replica_call */
    uint64_t claim; /* of a LOCK with TXN_QUEUE, a signature of its locks (lock_queue.c); else 0 */
};

/* A proposed log entry that has not been applied yet. */
struct proposal {
    struct skein_list link;
    uint64_t index;
    uint64_t term;
    uint64_t begun_ns, synced_ns, committed_ns; /* for the last two, see request/timing.h */
    uint32_t write_count;
    bool has_timer; /* one of its writes is a timer's command */
    /* The entry's data, kept while later commands may be resolved before it is applied
     * (resolve.h). */
    struct bytes replayable;
    struct skein_list requests; /* ascending ordinal */
};

/* request_finish - answer a local or remote @request. @reply may be NULL. A request for which no
 * fiber waits is freed. */
void request_finish(struct replica *replica, struct request *request, int status, const void *reply,
                    size_t reply_bytes);
/* inquiry_is - whether @command, which is flagged as being in a session, is an inquiry. */
bool inquiry_is(struct bytes command);
/* request_enqueue - classify and queue a new request. It counts as pending until it ends. */
void request_enqueue(struct replica *replica, struct request *request);
/* request_requeue - queue a request again that was certainly not executed, or is repeatable. */
void request_requeue(struct replica *replica, struct request *request);
/* request_repeat - requeue a repeatable request that was proposed here and may have been
 * executed. */
void request_repeat(struct replica *replica, struct request *request);
/* request_finish_all - end all requests with @queued_status. Writes that may still be applied end
 * with -SKEIN_EUNKNOWN instead. */
void request_finish_all(struct replica *replica, int queued_status);
/* request_admit_writes - on a leader: refuse each queued write whose caller may have given up on it
 * and sent later writes (replica/order.h). The others must enter the log in queue order. */
void request_admit_writes(struct replica *replica);
/* request_send_away - refuse the queued requests, because this node was removed. */
void request_send_away(struct replica *replica);
/* request_expire - end the remote requests whose deadline has passed. If this replica has lost its
 * leadership or its leader, also return writes to their origin, which can ask other nodes. */
void request_expire(struct replica *replica, uint64_t now_ns);

#endif
