/* SPDX-License-Identifier: Apache-2.0 */
#ifndef PARTITION_ASK_H
#define PARTITION_ASK_H

#include "cluster/partition/node.h"
#include "cluster/partition/node_list.h"
#include "core/pending.h"
#include "peer/liveness/peer_path.h"
#include "peer/timeouts.h"

/*
 * Requests to nodes rather than to partitions. They need no leader and no map, and reach members,
 * witnesses, data nodes and the caller's own node. A request is repeated until it is answered or
 * its deadline passes, so every service must be idempotent. CONTRIBUTING.md says how to add one.
 *
 * On the wire it is a read of the pseudo-partition PARTITION_ASK: u8 service | body.
 *
 * A question that must not be repeated uses ask_once, and brings its own encoding.
 */

/* The services that a node can be asked for. The numbers are part of the wire format. The file
 * beside each service defines the formats of its request and its reply. */
enum ask_service {
    ASK_REPLICAS = 0x01,      /* local_report.c */
    ASK_DIGEST = 0x80,        /* verify_call.c */
    ASK_PRESENCE = 0x81,      /* local_links.c */
    ASK_ROOM = 0x82,          /* planner/measure.c */
    ASK_HALTED = 0x90,        /* halted.c */
    ASK_HALTED_WRITES = 0x91, /* halted.c */
    ASK_HALTED_RETRY = 0x92,  /* halted.c */
    ASK_HISTORY = 0xa0,       /* cluster/history/serve.c */
    ASK_RULES = 0xac,         /* cluster/admin/root_follow.c */
    ASK_VERSIONS = 0xb3,      /* node/versions.c */
};

/* ---- asking; ask_all and ask_one suspend ---- */

struct ask_reply {
    uint32_t node;
    /* 0; the service's error; -SKEIN_ENOLEADER if the node has not answered; -SKEIN_EPROTO if it
     * lacks the service; -ESHUTDOWN if it is stopping; -SKEIN_EBUSY;
     * -SKEIN_ECANCELED. */
    int status;
    struct bytes body; /* empty after an error */
};

struct ask_replies {
    struct ask_reply *list;
    uint32_t count;
};

/* ask_all - ask @nodes concurrently. A node that is down or hangs makes it wait until @deadline_ns,
 * but does not delay the other nodes' answers. **Returns** a reply for each, in their order.
 * **Ownership**: ask_replies_deinit. */
struct ask_replies ask_all(struct partition_shard *shard, const struct node_list *nodes,
                           enum ask_service service, struct bytes body, uint64_t deadline_ns);
/* ask_replies_find - **Returns** NULL if @node was not asked. */
const struct ask_reply *ask_replies_find(const struct ask_replies *replies, uint32_t node);
void ask_replies_deinit(struct ask_replies *replies);
/* ask_one - like ask_all, for one node. **Ownership**: bytes_unref of the reply's body. */
struct ask_reply ask_one(struct partition_shard *shard, uint32_t node, enum ask_service service,
                         struct bytes body, uint64_t deadline_ns);

/* ---- asking at most once ---- */

/* A question that is sent to each node at most once. The caller encodes it and decodes the answers
 * itself, because older releases expect particular formats, and some questions travel on the root's
 * link instead of the mesh. No callback may suspend. */
struct ask_once {
    uint32_t *nodes; /* borrowed, and reordered */
    uint32_t count;
    /*
     * The caller gives up on a node once this question, or an earlier probe, has been unanswered
     * for this long.
     */
    enum timeout patience;
    /* Give up at once on a node that answers no pings. Set this if wrongly giving up on a node does
     * little harm. */
    bool is_hasty;

    void *arg;
    /* Sends the question. Returns false if there is no connection, and the node is then left
     * out. */
    bool (*send)(void *arg, uint32_t node, uint64_t id);
    /* Gets the path that `send` takes. Returns false if there is no path any more. */
    bool (*path_to)(void *arg, uint32_t node, struct peer_path *out_path);
    /* Returns a future time until which all nodes are awaited even if they seem to be down, or 0.
     * This callback may be NULL. */
    uint64_t (*excuse)(void *arg);

    struct pending_call pending; /* private */
};

/* ask_once - send @question to its nodes, and wait until each has answered or timed out. The
 * timeout includes earlier unanswered probes, so a node that has stopped answering delays only the
 * first few questions. Suspends. **Returns** 0, or a node that got the question and has not
 * answered. */
uint32_t ask_once(struct pending_table *calls, struct ask_once *question, uint64_t deadline_ns);
/*
 * ask_once_on_answer - **Returns** the `arg` of the question @id if that question still awaits an
 * answer from @from, and otherwise NULL.
 */
void *ask_once_on_answer(struct pending_table *calls, uint64_t id, uint32_t from);

/* partition_peer_path - the path of this shard's calls and notes to @node. */
struct peer_path partition_peer_path(struct partition_shard *shard, uint32_t node);

/* ---- answering ---- */

struct ask_request {
    struct partition_host *host;
    enum ask_service service;
    struct bytes body;
};

/* A handler runs in its own fiber on shard 0, and may suspend. **Returns** 0, or an error such as
 * -SKEIN_EPROTO for a malformed body. The transport retries after errors like -SKEIN_ENOLEADER and
 * -SKEIN_ECLOSED, so a service reports the failures of its work in @reply. */
typedef int ask_handler(const struct ask_request *request, struct wire_writer *reply);

ask_handler local_report_serve, verify_serve, local_presence_serve, measure_serve, halted_serve;

/* ask_serve - pass a call for PARTITION_ASK to its handler. */
int ask_serve(struct partition_host *host, struct bytes command, struct wire_writer *reply);

#endif
