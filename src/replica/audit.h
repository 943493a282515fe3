/* SPDX-License-Identifier: Apache-2.0 */
#ifndef REPLICA_AUDIT_H
#define REPLICA_AUDIT_H

#include "base/audit.h"
#include "base/bytes.h"
#include "replica/order.h"

/* What a replica tells the simulator (base/audit.h). Call these only if audit_is_on. */

struct replica_call;
struct request;

/* ---- state/audit.c ---- */

__attribute__((cold)) struct audit_replica audit_replica_of(const struct replica *replica);

/* audit_note - emit an event that describes only the replica, and let its state be compared. */
__attribute__((cold)) void audit_note(struct replica *replica, enum audit_kind kind,
                                      bool is_heartbeat);

/* audit_request_of - describe @call, which has no address and no group yet. */
__attribute__((cold)) struct audit_request audit_request_of(const struct replica_call *call);

/* audit_offer - a caller that follows the partition map begins @call, or has its status. */
__attribute__((cold)) void audit_offer(const struct replica_call *call, bool has_ended);

/* The events of a numbered write (replica/outcome.h). @write lacks only its number and reply. */
__attribute__((cold)) uint64_t audit_number_of(struct order_stamp stamp);
__attribute__((cold)) void audit_numbered(const struct replica *replica, struct order_stamp stamp,
                                          uint32_t ordinal, struct bytes reply);
__attribute__((cold)) void audit_void(struct order_stamp stamp);
__attribute__((cold)) void audit_recover(struct audit_request write, struct order_stamp stamp,
                                         struct bytes reply);

/* ---- request/request_audit.c ---- */

__attribute__((cold)) void audit_recover_request(const struct request *write, struct bytes reply);

__attribute__((cold)) void audit_begin(const struct request *request);

/* audit_direct, audit_direct_call - no call to a partition accounts for this request. */
__attribute__((cold)) void audit_direct(const struct request *request);
__attribute__((cold)) void audit_direct_call(const struct replica_call *call);

/* audit_end - **Returns** whether @request is to be repeated instead, as if its reply were lost. */
__attribute__((cold)) bool audit_end(const struct request *request, int status, struct bytes reply);

/* audit_execute - the machine has executed @body, which is @command without its head. @waiter may
 * be NULL. */
__attribute__((cold)) void audit_execute(struct replica *replica, uint32_t ordinal,
                                         struct bytes command, struct bytes body,
                                         const struct request *waiter, struct bytes reply);

/* audit_begin_aside, audit_end_aside - around a read that runs on a snapshot, outside the replica.
 * The first describes the state that it is about to see. */
__attribute__((cold)) struct audit_event audit_begin_aside(const struct replica_call *call);
__attribute__((cold)) void audit_end_aside(struct audit_event *event, struct bytes reply);

#endif
