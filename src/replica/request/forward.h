/* SPDX-License-Identifier: Apache-2.0 */
#ifndef REPLICA_FORWARD_H
#define REPLICA_FORWARD_H

#include <stdbool.h>
#include <stdint.h>

#include "base/bytes.h"
#include "base/list.h"

struct envelope_forward;
struct envelope_items;
struct host;
struct peer;
struct replica;
struct request;

void forward_flush(struct host *host);
void forward_on_reply(struct host *host, uint32_t from, struct bytes message);
void forward_on_request(struct host *host, uint32_t from, struct bytes message);
void forward_flush_replies(struct host *host);

/* ---- forward.c: this node is the origin ---- */
/* forward_request - into the message for the leader's node. False: there is no way to it now. */
bool forward_request(struct replica *replica, struct request *request, uint32_t leader);
/* forward_retry_reads - reads handed to others than @leader start again. */
void forward_retry_reads(struct replica *replica, uint32_t leader);
/* forward_lost - the link to @node broke: reads start again, and writes are reviewed later. */
void forward_lost(struct replica *replica, uint32_t node);
/* forward_forget_token - the link to @peer broke: what is forwarded to it from now on carries no
 * token until it has named one. */
void forward_forget_token(struct host *host, struct peer *peer);

/* ---- forward_watch.c: a reply is overdue ---- */
/* No process has this token, because all tokens are odd. */
#define FORWARD_PROBE_TOKEN 2u
/* forward_review - stop waiting for the targets that are deposed, or do not answer. */
void forward_review(struct replica *replica, uint64_t now_ns);
/* forward_tick - probe the targets of overdue requests, and review those. */
void forward_tick(struct replica *replica, uint64_t now_ns);
/* forward_turn - review them between two ticks if the failure detector suspects their target. */
void forward_turn(struct replica *replica);

/* ---- forward_serve.c: this node leads, or is believed to ---- */
void forward_answer(struct host *host, struct request *request, int status, const void *reply,
                    size_t reply_bytes);

/* ---- forward_long.c: a write's reply that is too long for one message ---- */
/* forward_long_begin - send the first piece. False: there is no room to keep @reply. */
bool forward_long_begin(struct host *host, const struct request *request, struct bytes reply);
void forward_long_on_more(struct host *host, uint32_t from, const struct envelope_items *items,
                          const struct envelope_forward *item);
/* forward_long_on_piece - the last one finishes @request. */
void forward_long_on_piece(struct request *request, struct bytes piece);
/* forward_long_expire - free the replies that were abandoned, or all if the host is ending. */
void forward_long_expire(struct host *host);

#endif
