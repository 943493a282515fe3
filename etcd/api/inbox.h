/* SPDX-License-Identifier: Apache-2.0 */
#ifndef ETCD_API_INBOX_H
#define ETCD_API_INBOX_H

#include "etcd/api/handlers.h"

/* The requests of a client's stream, for a handler that waits for requests and for other things at
 * once. If the transport cannot do that, a second fiber collects them. */

struct etcd_inbox {
    struct etcd_call *call;
    struct skein_scope scope;
    struct skein_waitq wake; /* the handler waits here */
    struct skein_waitq room;
    struct etcd_buffer queued; /* each request is a field */
    struct etcd_buffer taken;
    bool has_ended; /* the client will send no more */
    enum etcd_error error;
};

void etcd_inbox_open(struct etcd_inbox *inbox, struct etcd_call *call);
void etcd_inbox_close(struct etcd_inbox *inbox);

/* etcd_inbox_take - take all requests so far, for etcd_take_field. They are valid until the next
 * call on the inbox. Returns the error with which the stream has to end, if any. */
enum etcd_error etcd_inbox_take(struct etcd_inbox *inbox, struct etcd_span *out_requests);
/* etcd_inbox_wait - etcd_call_wait for `wake`, unless there is something to take. */
enum etcd_error etcd_inbox_wait(struct etcd_inbox *inbox, uint64_t deadline_ns);

#endif
