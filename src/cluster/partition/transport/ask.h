/* SPDX-License-Identifier: Apache-2.0 */
#ifndef PARTITION_ASK_H
#define PARTITION_ASK_H

#include "cluster/partition/node.h"
#include "cluster/partition/node_list.h"

/*
 * Requests to nodes rather than to partitions. They need no leader and no map, and reach members,
 * witnesses, data nodes and the caller's own node. A request is repeated until it is answered or
 * its deadline passes, so every service must be idempotent. CONTRIBUTING.md says how to add one.
 *
 * On the wire it is a read of the pseudo-partition PARTITION_ASK: u8 service | body.
 */

/* The values are sent between nodes. The file named gives the formats of the body and the reply. */
enum ask_service {
    ASK_REPLICAS = 0x01,      /* local_report.c */
    ASK_DIGEST = 0x80,        /* verify_call.c */
    ASK_PRESENCE = 0x81,      /* local_links.c */
    ASK_ROOM = 0x82,          /* planner/measure.c */
    ASK_HALTED = 0x90,        /* halted.c */
    ASK_HALTED_WRITES = 0x91, /* halted.c */
    ASK_HALTED_RETRY = 0x92,  /* halted.c */
    ASK_HISTORY = 0xa0,       /* cluster/history/serve.c */
    ASK_VERSIONS = 0xb3,      /* node/versions.c */
};

/* ---- asking; ask_all and ask_one suspend ---- */

struct ask_reply {
    uint32_t node;
    /* 0; the service's error; -SKEIN_ENOLEADER if the node has not answered; -SKEIN_EPROTO if it
     * lacks the service; -SKEIN_EFORMAT if it is stopping or runs release 0.2.0; -SKEIN_EBUSY;
     * -SKEIN_ECANCELED. */
    int status;
    struct bytes body; /* empty after an error */
};

struct ask_replies {
    struct ask_reply *list;
    uint32_t count;
};

/* ask_all - ask @nodes concurrently. A node that is down or hangs makes it wait until
 * @deadline_ns, but keeps no other from answering.
 * **Returns** a reply for each, in their order. **Ownership**: ask_replies_deinit. */
struct ask_replies ask_all(struct partition_shard *shard, const struct node_list *nodes,
                           enum ask_service service, struct bytes body, uint64_t deadline_ns);
/* ask_replies_find - **Returns** NULL if @node was not asked. */
const struct ask_reply *ask_replies_find(const struct ask_replies *replies, uint32_t node);
void ask_replies_deinit(struct ask_replies *replies);
/* ask_one - **Ownership**: bytes_unref of the reply's body. */
struct ask_reply ask_one(struct partition_shard *shard, uint32_t node, enum ask_service service,
                         struct bytes body, uint64_t deadline_ns);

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
