/* SPDX-License-Identifier: Apache-2.0 */
#ifndef SKEIN_UNSTABLE_MSG_THREAD_H
#define SKEIN_UNSTABLE_MSG_THREAD_H

#include "skein/msg_thread.h"

#ifdef __cplusplus
extern "C" {
#endif

/* Messaging calls for the Python package. Any release may change or remove them. */

struct skein_msgt_mailbox;
struct skein_msgt_pending;

/*
 * skein_msgt_request_start - begin skein_msgt_request with a copy of @request, and do not wait.
 * This is for a thread that must go on waiting for the same reply after a signal. Pass
 * *@out_pending to skein_msgt_request_end before the socket is closed. **Returns** 0;
 * -SKEIN_ENOMEM.
 */
int skein_msgt_request_start(struct skein_msgt *socket, const struct skein_msg *request,
                             struct skein_msgt_pending **out_pending,
                             int timeout_ms) SKEIN_MUST_CHECK;

/* skein_msgt_request_start_lent - skein_msgt_request_start that lends the body and the parts, as
 * skein_msgt_send_lent does, at least until skein_msgt_request_end.
 * **Returns** 0; -SKEIN_ETOOBIG for too many parts; -SKEIN_ENOMEM. */
int skein_msgt_request_start_lent(struct skein_msgt *socket, const struct skein_msg *request,
                                  void (*release)(void *arg), void *arg,
                                  struct skein_msgt_pending **out_pending,
                                  int timeout_ms) SKEIN_MUST_CHECK;

/* skein_msgt_request_wait - wait for the outcome of a request. **Returns** -SKEIN_EAGAIN after
 * @timeout_ms, or -EINTR, while it is still outstanding; then, once, as skein_msgt_request. */
int skein_msgt_request_wait(struct skein_msgt_pending *pending, struct skein_msg **out_reply,
                            int timeout_ms) SKEIN_MUST_CHECK;

/* skein_msgt_request_end - give a request up if it is outstanding, and free @pending, or NULL. */
void skein_msgt_request_end(struct skein_msgt_pending *pending);

/*
 * skein_msgt_review_requests - for a pool's worker that cannot release the requests that it drops.
 * Each request that was held at the last review too, and is not among the @count in @running, stops
 * being outstanding, but can still be answered.
 * **Returns** how many requests are still held; an error of skein_msgt_call.
 */
int skein_msgt_review_requests(struct skein_msgt *socket, struct skein_msg *const *running,
                               size_t count);

/*
 * skein_msgt_retire - after skein_msgt_shutdown, wait for the calls in progress to end, and give up
 * the socket's descriptors and its share in the background thread. Other threads may go on calling
 * it, and get -SKEIN_ECLOSED. This is for a program that cannot tell when they have stopped, such
 * as one with a garbage collector; skein_msgt_close then frees the remaining kilobyte.
 * **Returns** 0, also the second time; -SKEIN_EINVALID before the shutdown; -SKEIN_ETIMEDOUT;
 * -EINTR; -EDEADLK in a callback.
 */
int skein_msgt_retire(struct skein_msgt *socket, int timeout_ms);

/*
 * A mailbox takes the callbacks `on_event` and `release` off the background thread. It is for code
 * that may have to wait, as an interpreter does for its lock. Give one of the two functions below
 * as the callback and a ticket as its `arg`, and take the notices on a thread of your own:
 *
 *     void *ticket = skein_msgt_mailbox_ticket(mailbox, 7);
 *     if (skein_msgt_send_lent(socket, &message, skein_msgt_mailbox_release, ticket, -1) < 0)
 *         skein_msgt_mailbox_release(ticket);
 *
 *     while (skein_msgt_mailbox_wait(mailbox, -1) == 0)
 *         handle(skein_msgt_mailbox_take(mailbox));
 *
 * Any thread may call these functions, and only skein_msgt_mailbox_wait waits.
 */
struct skein_msgt_notice {
    uint64_t tag;                        /* of the ticket */
    const struct skein_msg_event *event; /* a copy; NULL if the ticket was released */
    /* The events, of any ticket, that were dropped just before this notice because 65,536 notices
     * were waiting. A release is never dropped. */
    uint64_t dropped_count;
};

/* skein_msgt_mailbox_open - make an empty mailbox. It does not fail. */
struct skein_msgt_mailbox *skein_msgt_mailbox_open(void);

/* skein_msgt_mailbox_close - free @mailbox, which may be NULL, with the notices in it. Every ticket
 * must have been released, and no thread may be waiting. */
void skein_msgt_mailbox_close(struct skein_msgt_mailbox *mailbox);

/* skein_msgt_mailbox_ticket - make the `arg` for the next two functions, whose notices will carry
 * @tag. It does not fail. */
void *skein_msgt_mailbox_ticket(struct skein_msgt_mailbox *mailbox, uint64_t tag);

/* skein_msgt_mailbox_on_event - post a copy of @event. Release the ticket once its socket has been
 * shut down. */
void skein_msgt_mailbox_on_event(void *ticket, const struct skein_msg_event *event);

/* skein_msgt_mailbox_release - post the last notice of @ticket, which must not be used again. */
void skein_msgt_mailbox_release(void *ticket);

/* skein_msgt_mailbox_wait - wait until there is a notice, and leave it there.
 * **Returns** 0; -SKEIN_ETIMEDOUT; -EINTR. */
int skein_msgt_mailbox_wait(struct skein_msgt_mailbox *mailbox, int timeout_ms) SKEIN_MUST_CHECK;

/* skein_msgt_mailbox_take - take the oldest notice, which stays valid until the next call of this
 * function or skein_msgt_mailbox_close. **Returns** NULL if there is none. */
const struct skein_msgt_notice *skein_msgt_mailbox_take(struct skein_msgt_mailbox *mailbox);

#ifdef __cplusplus
}
#endif

#endif
