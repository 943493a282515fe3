/* SPDX-License-Identifier: Apache-2.0 */
#ifndef PARTITION_DIRECTORY_H
#define PARTITION_DIRECTORY_H

#include "peer/call.h"

struct partition_shard;

/* A call (peer/call.h) for whichever member of the root can serve it. */
struct member_call {
    /* Its service is PEER_AT_MOST_ONCE. A member is awaited for as long as it shows signs of life,
     * and refuses with -SKEIN_ENOTLEADER or -SKEIN_ENOLEADER if another member should be asked. */
    struct peer_call call;
    bool reads;    /* it may go to a further member even if it may have run */
    uint32_t node; /* the only member to ask, or 0 */
};

/*
 * directory_call_member - ask one member after another, beginning with the root's leader, until one
 * runs the request. **Runs on** shard 0, and suspends. **Ownership**: as peer_call.
 * **Returns** the member's reply; -SKEIN_ENOLEADER if none has served it; -SKEIN_EUNKNOWN if a
 * request that does not only read may have run; -SKEIN_ECANCELED.
 */
struct peer_reply directory_call_member(struct partition_shard *shard, struct member_call request);

#endif
