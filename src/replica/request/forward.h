/* SPDX-License-Identifier: Apache-2.0 */
#ifndef REPLICA_FORWARD_H
#define REPLICA_FORWARD_H

#include "replica/delivery.h"
#include "replica/wire/envelope.h"

struct host;
struct peer;
struct replica;
struct request;
struct request_attempt;

void forward_flush(struct host *host);
void forward_on_reply(struct host *host, uint32_t from, struct bytes message);
void forward_on_request(struct host *host, uint32_t from, struct bytes message);
void forward_flush_replies(struct host *host);

/* ---- forward.c: this node is the origin ---- */
/* forward_request - add @request to the next message for @leader. False if it is not connected. */
bool forward_request(struct replica *replica, struct request *request, uint32_t leader);
/* forward_step - give @event to the request's delivery, and carry out its action. That may end the
 * request, with @reply. */
void forward_step(struct request *request, struct delivery_event event, struct bytes reply);
/* forward_report - like forward_step, for an event about the last attempt or its target. */
void forward_report(struct request *request, enum delivery_event_type type);
/* forward_retry_reads - repeat the repeatable requests that went to a node other than @leader. */
void forward_retry_reads(struct replica *replica, uint32_t leader);
/* forward_lost - the link to @node broke. Reads are resent, and writes are reviewed later. */
void forward_lost(struct replica *replica, uint32_t node);
/* forward_forget_token - forget @peer's token. Until the peer has replied with its current token,
 * attempts carry none and are not executed. */
void forward_forget_token(struct host *host, struct peer *peer);

/* ---- forward_watch.c: a reply is overdue ---- */
/* No process has this token, because all tokens are odd. */
#define FORWARD_PROBE_TOKEN 2u
/* forward_path - the path on which @host forwards to @peer. */
struct peer_path forward_path(struct host *host, struct peer *peer);
/* forward_review - stop waiting for targets that are deposed or do not answer. */
void forward_review(struct replica *replica, uint64_t now_ns);
/* forward_tick - probe the targets of overdue requests, and then call forward_review. */
void forward_tick(struct replica *replica, uint64_t now_ns);
/* forward_turn - review the forwarded requests between ticks if the failure detector suspects their
 * target. */
void forward_turn(struct replica *replica);
/* inquiry_begin - ask the Raft group for the outcome of @write. The inquiry is a separate request,
 * and @write stays in REQUEST_FORWARDED meanwhile. */
void inquiry_begin(struct request *write);
/* inquiry_end - drop the number that this replica gave @request, and any inquiry about it. */
void inquiry_end(struct request *request);

/* ---- forward_serve.c: this node leads, or is believed to ---- */
/* The status code that corresponds to each `enum envelope_outcome` in a reply. */
extern const int forward_statuses[ENVELOPE_OUTCOME_END];
void forward_answer(struct host *host, struct request *request, int status, const void *reply,
                    size_t reply_bytes);

/* ---- forward_long.c: a write's reply that is too long for one message ---- */
/* forward_long_begin - send the first piece. Returns false if there is no memory to keep @reply. */
bool forward_long_begin(struct host *host, const struct request *request, struct bytes reply);
void forward_long_on_more(struct host *host, uint32_t from, const struct envelope_items *items,
                          const struct envelope_forward *item);
/* forward_long_on_piece - take one piece of a long reply. The last piece finishes the request. */
void forward_long_on_piece(const struct request_attempt *attempt, struct bytes piece);
/* forward_long_expire - free the replies that were abandoned, or all if the host is ending. */
void forward_long_expire(struct host *host);

#endif
