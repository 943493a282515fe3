/* SPDX-License-Identifier: Apache-2.0 */
#ifndef SKEIN_MSG_THREAD_H
#define SKEIN_MSG_THREAD_H

#include <stddef.h>
#include <stdint.h>

#include "skein/msg.h"

#ifdef __cplusplus
extern "C" {
#endif

/*
 * Messaging sockets for ordinary threads, in programs that know nothing of shards and fibers.
 *
 *     struct skein_msgt *socket;
 *     struct skein_msg request = skein_msg_of("hello", 5), *reply;
 *
 *     rc = skein_msgt_open(&socket, SKEIN_MSG_REQ, NULL, why);
 *     rc = skein_msgt_connect(socket, "tcp://127.0.0.1:7000", NULL, why);
 *     rc = skein_msgt_request(socket, &request, &reply, 1000);
 *     fwrite(reply->body.data, 1, reply->body.count, stdout);
 *     skein_msgt_free(reply);
 *     skein_msgt_close(socket);
 *
 * Each function does what its namesake in skein/msg.h does, with the same options and errors, and
 * blocks the calling thread. Any number of threads may use a socket at once; a shard must not. A
 * timeout is in milliseconds: -1 waits without limit, and 0 does not wait. A call that runs out of
 * time returns -SKEIN_ETIMEDOUT.
 *
 * One background thread serves all these sockets while any of them is open, and inproc:// connects
 * them with each other. Hooks and callbacks run on that thread. Messages are copied to it and from
 * it through queues of 256 KiB in each direction, so a burst costs one wake-up and not one for each
 * message. After fork, the child can open new sockets; inherited ones return -SKEIN_ECLOSED.
 */

struct skein_msgt;

/*
 * skein_msgt_open - open a socket without endpoints. @options and @out_why may be NULL.
 * **Returns** 0; an error of skein_msg_open or skein_runtime_run, which @out_why explains.
 */
int skein_msgt_open(struct skein_msgt **out_socket, enum skein_msg_pattern pattern,
                    const struct skein_msg_options *options,
                    char out_why[SKEIN_MSG_WHY_BYTES]) SKEIN_MUST_CHECK;

/* skein_msgt_listen - accept peers at @url. **Returns** the endpoint's number. */
int skein_msgt_listen(struct skein_msgt *socket, const char *url,
                      const struct skein_msg_endpoint_options *options,
                      char out_why[SKEIN_MSG_WHY_BYTES]) SKEIN_MUST_CHECK;

/* skein_msgt_connect - keep a connection to @url. **Returns** the endpoint's number. */
int skein_msgt_connect(struct skein_msgt *socket, const char *url,
                       const struct skein_msg_endpoint_options *options,
                       char out_why[SKEIN_MSG_WHY_BYTES]) SKEIN_MUST_CHECK;

/* skein_msgt_endpoint_url - copy the URL of an endpoint, with the port that was picked.
 * **Returns** 0; -SKEIN_ENOTFOUND if there is no such endpoint. */
int skein_msgt_endpoint_url(struct skein_msgt *socket, int endpoint,
                            char out_url[SKEIN_MSG_URL_BYTES]) SKEIN_MUST_CHECK;

/*
 * skein_msgt_send - queue a copy of @message, waiting while the queues are full. If a ROUTER's
 * addressee turns out to be gone, the message is counted as SKEIN_MSG_DROP_DISCONNECTED.
 * message->deadline_ns is on CLOCK_MONOTONIC.
 * **Returns** 0; -SKEIN_ETOOBIG; -SKEIN_ENOMEM.
 */
int skein_msgt_send(struct skein_msgt *socket, const struct skein_msg *message,
                    int timeout_ms) SKEIN_MUST_CHECK;

/* skein_msgt_publish - skein_msgt_send for a topic and a body. **Returns** 0. */
int skein_msgt_publish(struct skein_msgt *socket, const char *topic, const void *data, size_t count,
                       int timeout_ms) SKEIN_MUST_CHECK;

/*
 * skein_msgt_reply - queue @reply as the answer to @request, a pointer that skein_msgt_recv gave.
 * The request may be freed as soon as this returns.
 * **Returns** as skein_msgt_send; -SKEIN_EINVALID if @request was received on another socket.
 */
int skein_msgt_reply(struct skein_msgt *socket, const struct skein_msg *request,
                     const struct skein_msg *reply, int timeout_ms) SKEIN_MUST_CHECK;

/* skein_msgt_recv - wait for a message, and free it with skein_msgt_free. **Returns** 0. */
int skein_msgt_recv(struct skein_msgt *socket, struct skein_msg **out_message,
                    int timeout_ms) SKEIN_MUST_CHECK;

/*
 * skein_msgt_request - send a request and wait for its reply; -1 waits for the socket's timeout_ns.
 * To keep many requests outstanding from one thread, use skein_msgt_send and skein_msgt_recv.
 * **Returns** 0 or -EREMOTEIO, and then a message to free; after other errors *@out_reply is NULL.
 */
int skein_msgt_request(struct skein_msgt *socket, const struct skein_msg *request,
                       struct skein_msg **out_reply, int timeout_ms) SKEIN_MUST_CHECK;

/* skein_msgt_free - free a received message, on any thread, also after its socket was closed. Until
 * then it keeps up to 64 KiB of its neighbors' memory alive. @message may be NULL. */
void skein_msgt_free(struct skein_msg *message);

/* skein_msgt_subscribe - receive the topics that match @filter. **Returns** 0. */
int skein_msgt_subscribe(struct skein_msgt *socket, const void *filter,
                         size_t filter_bytes) SKEIN_MUST_CHECK;

/* skein_msgt_unsubscribe - undo skein_msgt_subscribe. **Returns** 0; -SKEIN_ENOTFOUND. */
int skein_msgt_unsubscribe(struct skein_msgt *socket, const void *filter, size_t filter_bytes);

/* skein_msgt_wait_subscribed - wait until the subscriptions are in effect. **Returns** 0. */
int skein_msgt_wait_subscribed(struct skein_msgt *socket, int timeout_ms) SKEIN_MUST_CHECK;

/* skein_msgt_wait_subscribers - wait until @count peers would receive @topic. **Returns** 0. */
int skein_msgt_wait_subscribers(struct skein_msgt *socket, const void *topic, size_t topic_bytes,
                                size_t count, int timeout_ms) SKEIN_MUST_CHECK;

/* skein_msgt_wait_peers - wait until at least @count peers are connected. **Returns** 0. */
int skein_msgt_wait_peers(struct skein_msgt *socket, size_t count, int timeout_ms) SKEIN_MUST_CHECK;

/* skein_msgt_flush - wait until everything queued was written or dropped. **Returns** 0. */
int skein_msgt_flush(struct skein_msgt *socket, int timeout_ms) SKEIN_MUST_CHECK;

/* skein_msgt_stats_read - read the socket's statistics. **Returns** 0; -SKEIN_ECLOSED. */
int skein_msgt_stats_read(struct skein_msgt *socket,
                          struct skein_msg_stats *out_stats) SKEIN_MUST_CHECK;

/* skein_msgt_last_error - copy why a connection last failed or ended, or an empty text. It explains
 * a timeout. **Returns** @out_text. */
const char *skein_msgt_last_error(struct skein_msgt *socket, char out_text[SKEIN_MSG_WHY_BYTES]);

/*
 * skein_msgt_call - run @fn in a fiber of the background thread, where it can use the rest of
 * skein/msg.h, except skein_msg_close. It may suspend but must not block that thread, and it must
 * return once a call on the socket has returned -SKEIN_ECLOSED.
 * **Returns** what @fn returned; -SKEIN_ECLOSED; an error of skein_thread_call.
 */
int skein_msgt_call(struct skein_msgt *socket,
                    int (*fn)(struct skein_msg_socket *socket, void *arg),
                    void *arg) SKEIN_MUST_CHECK;

/*
 * skein_msgt_shutdown - send what is queued, for at most @timeout_ms and linger_ns, and disconnect.
 * Every call that waits, and every later one, returns -SKEIN_ECLOSED: this is how one thread stops
 * the others that use a socket. @out_report may be NULL.
 * **Returns** 0; -SKEIN_ETIMEDOUT if messages were left unsent or unconfirmed; -SKEIN_ECLOSED if
 * the socket had been shut down before.
 */
int skein_msgt_shutdown(struct skein_msgt *socket, int timeout_ms,
                        struct skein_msg_close_report *out_report);

/*
 * skein_msgt_close - shut the socket down, unless that was done, and free it. Calls in progress end
 * first, but no thread may begin another one. @socket may be NULL.
 * **Returns** 0; -SKEIN_ETIMEDOUT if this call left messages unsent or unconfirmed.
 */
int skein_msgt_close(struct skein_msgt *socket);

#ifdef __cplusplus
}
#endif

#endif
