/* SPDX-License-Identifier: Apache-2.0 */
#ifndef SKEIN_MSG_THREAD_H
#define SKEIN_MSG_THREAD_H

#include <poll.h>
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
 *     skein_msgt_release(reply);
 *     skein_msgt_close(socket);
 *
 * Each function does what its namesake in skein/msg.h does, with the same options and errors, and
 * blocks the calling thread. Any number of threads may use a socket at once; a shard must not. A
 * timeout is in milliseconds: -1 waits without limit, and 0 does not wait. A call that runs out of
 * time returns -SKEIN_ETIMEDOUT.
 *
 * On Linux, a signal whose handler was installed without SA_RESTART makes a waiting call return
 * -EINTR, as it does read(2). No message was then sent or taken, except that a request may have
 * left. (signal(3) sets SA_RESTART, so use sigaction.) skein_msgt_poll is interrupted by every
 * signal.
 *
 * One background thread serves all these sockets while any of them is open, and inproc:// connects
 * them with each other. Hooks and callbacks run on that thread, where a call that would wait
 * returns -EDEADLK. While a callback blocks, say on the lock of a logger that writes to a socket,
 * sends exceed their queue by up to 16 MiB, and beyond that return -EDEADLK after 10 s.
 *
 * Messages pass to and from the thread through queues of up to 256 KiB in each
 * direction, so a burst costs one wake-up and not one for each message. After fork, the child can
 * open new sockets; inherited ones return -SKEIN_ECLOSED, and their listeners are closed in the
 * child. Connections and quic:// addresses stay open there until it ends or calls exec.
 *
 * If a socket is still open at exit(3) or the return from main, the process waits up to 10 s while
 * its messages are delivered, or 5 s without progress, and logs on standard error what is dropped.
 * It no longer uses the program's memory or callbacks then. So a socket drops its queue if a lent
 * body is still in use, and it makes no new connection that needs a hook or transport_options.
 * Close a socket to avoid these limits, and to learn whether its messages have arrived.
 */

struct skein_msgt;
struct skein_tls;
struct skein_tls_error;
struct skein_tls_options;

/*
 * skein_msgt_open - open a socket without endpoints. @options and @out_why may be NULL.
 * **Returns** 0; an error of skein_msg_open or skein_runtime_run, which @out_why explains.
 */
int skein_msgt_open(struct skein_msgt **out_socket, enum skein_msg_pattern pattern,
                    const struct skein_msg_options *options,
                    char out_why[SKEIN_WHY_BYTES_MAX]) SKEIN_MUST_CHECK;

/* skein_msgt_set - set an option before the first endpoint. **Returns** as skein_msg_set. */
int skein_msgt_set(struct skein_msgt *socket, enum skein_msg_option_name name, uint64_t value,
                   char out_why[SKEIN_WHY_BYTES_MAX]) SKEIN_MUST_CHECK;

/* skein_msgt_listen - accept peers at @url. **Returns** the endpoint's number. */
int skein_msgt_listen(struct skein_msgt *socket, const char *url,
                      const struct skein_msg_endpoint_options *options,
                      char out_why[SKEIN_WHY_BYTES_MAX]) SKEIN_MUST_CHECK;

/* skein_msgt_connect - keep a connection to @url. **Returns** the endpoint's number. */
int skein_msgt_connect(struct skein_msgt *socket, const char *url,
                       const struct skein_msg_endpoint_options *options,
                       char out_why[SKEIN_WHY_BYTES_MAX]) SKEIN_MUST_CHECK;

/* skein_msgt_endpoint_url - copy the URL of an endpoint, with the port that was picked.
 * **Returns** 0; -SKEIN_ENOTFOUND if there is no such endpoint. */
int skein_msgt_endpoint_url(struct skein_msgt *socket, int endpoint,
                            char out_url[SKEIN_MSG_URL_BYTES]) SKEIN_MUST_CHECK;

/* skein_msgt_endpoint_close - stop listening or connecting, and disconnect the endpoint's peers.
 * **Returns** 0; -SKEIN_ENOTFOUND if there is no such endpoint. */
int skein_msgt_endpoint_close(struct skein_msgt *socket, int endpoint);

/* skein_msgt_disconnect - end one connection and count its queue as dropped.
 * **Returns** 0; -SKEIN_ENOTFOUND if the peer is gone. */
int skein_msgt_disconnect(struct skein_msgt *socket, uint64_t peer_id);

/* skein_msgt_tls_open - make a context for tls:// and quic:// endpoints (skein/msg_tls.h). Any
 * socket may use it, and skein_tls_close runs on any thread. **Returns** as skein_tls_open_why. */
int skein_msgt_tls_open(struct skein_msgt *socket, struct skein_tls **out_tls,
                        const struct skein_tls_options *options,
                        struct skein_tls_error *out_error) SKEIN_MUST_CHECK;

/* skein_msgt_tls_reload - read the files of @tls again, on the background thread of @socket.
 * @out_error may be NULL. **Returns** as skein_tls_reload; -SKEIN_ECLOSED. */
int skein_msgt_tls_reload(struct skein_msgt *socket, struct skein_tls *tls,
                          struct skein_tls_error *out_error) SKEIN_MUST_CHECK;

/*
 * skein_msgt_send - queue a copy of @message, waiting while the queues are full. A ROUTER waits
 * only for the addressee's queue, so a peer that does not read delays no other. If the addressee
 * turns out to be gone, the message is counted as SKEIN_MSG_DROP_DISCONNECTED. Any other
 * failure after the call is counted too, and reported as SKEIN_MSG_REFUSED.
 * message->deadline_ns is on CLOCK_MONOTONIC.
 * **Returns** 0; -SKEIN_ETOOBIG; -SKEIN_ENOMEM.
 */
int skein_msgt_send(struct skein_msgt *socket, const struct skein_msg *message,
                    int timeout_ms) SKEIN_MUST_CHECK;

/*
 * skein_msgt_send_lent - skein_msgt_send without copying the body, which is worthwhile from about
 * 32 KiB. After success the body must stay unchanged until @release(@arg) is called. That happens
 * once, on any thread, and @release must be quick and must not use a socket. It may be NULL for a
 * body that never changes. After an error it is not called. The queue to the background thread
 * takes up to 1 MiB of lent bodies. With the flag SKEIN_MSG_SHARE_PARTS the bytes of the parts are
 * lent too.
 * **Returns** as skein_msgt_send.
 */
int skein_msgt_send_lent(struct skein_msgt *socket, const struct skein_msg *message,
                         void (*release)(void *arg), void *arg, int timeout_ms) SKEIN_MUST_CHECK;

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

/* skein_msgt_reply_lent - skein_msgt_reply that lends the body and the parts, as
 * skein_msgt_send_lent does. **Returns** as skein_msgt_reply. */
int skein_msgt_reply_lent(struct skein_msgt *socket, const struct skein_msg *request,
                          const struct skein_msg *reply, void (*release)(void *arg), void *arg,
                          int timeout_ms) SKEIN_MUST_CHECK;

/* skein_msgt_recv - wait for a message, and free it with skein_msgt_release. **Returns** 0. */
int skein_msgt_recv(struct skein_msgt *socket, struct skein_msg **out_message,
                    int timeout_ms) SKEIN_MUST_CHECK;

/*
 * skein_msgt_recv_into - skein_msgt_recv that puts the body at @data, if it has at most @capacity
 * bytes. A larger body, and any parts, stay in the message. A body of 32 KiB or more without parts
 * is read straight into @data if it arrives during the call; to that end the socket does not read
 * such bodies ahead for 50 ms after each call. Other bodies are copied once. All of @data may be
 * overwritten, even after an error. **Returns** 0.
 */
int skein_msgt_recv_into(struct skein_msgt *socket, void *data, size_t capacity,
                         struct skein_msg **out_message, int timeout_ms) SKEIN_MUST_CHECK;

/* skein_msgt_leave - stop getting new work. Any thread may call it while others receive. They get
 * the rest and then -SKEIN_EEOF, for which the socket also polls as readable. **Returns** 0. */
int skein_msgt_leave(struct skein_msgt *socket);

/*
 * skein_msgt_request - send a request and wait for its reply; -1 waits for the socket's timeout_ns.
 * To keep many requests outstanding from one thread, use skein_msgt_send and skein_msgt_recv.
 * **Returns** 0 or -EREMOTEIO, and then a message to free; after other errors *@out_reply is NULL.
 */
int skein_msgt_request(struct skein_msgt *socket, const struct skein_msg *request,
                       struct skein_msg **out_reply, int timeout_ms) SKEIN_MUST_CHECK;

/* skein_msgt_request_cancel - give up a request that a REQ has queued with a send function and
 * this @tag. It has no outcome then, and is not sent if it is still waiting for a
 * peer. **Returns** 0; -SKEIN_ENOTFOUND if it has had its outcome; -EOPNOTSUPP. */
int skein_msgt_request_cancel(struct skein_msgt *socket, uint64_t tag);

/* skein_msgt_release - free a received message, on any thread, also after its socket was closed.
 * Messages share buffers, so until then it keeps up to 64 KiB allocated, or 256 KiB if the message
 * has 32 KiB or more. @message may be NULL. */
void skein_msgt_release(struct skein_msg *message);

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

/* skein_msgt_wait_routing_id - wait until a ROUTER has a peer with this routing id, and store its
 * number in @out_peer, which may be NULL. **Returns** 0. */
int skein_msgt_wait_routing_id(struct skein_msgt *socket, const void *routing_id,
                               size_t routing_id_bytes, uint64_t *out_peer,
                               int timeout_ms) SKEIN_MUST_CHECK;

/*
 * skein_msgt_proxy - run skein_msg_proxy on the background thread, without copying messages, and
 * wait for its end. Meanwhile skein_msgt_recv gets nothing from @front and @back. After the timeout
 * or -EINTR, a call with the same sockets continues without loss.
 * **Returns** -SKEIN_ECLOSED when a socket is shut down; -SKEIN_EBUSY if a socket is in another
 * proxy, or still has messages that skein_msgt_recv has read ahead; as skein_msg_proxy.
 */
int skein_msgt_proxy(struct skein_msgt *front, struct skein_msgt *back, struct skein_msgt *capture,
                     int timeout_ms) SKEIN_MUST_CHECK;

/* skein_msgt_flush - wait until everything queued was written or dropped. **Returns** 0. */
int skein_msgt_flush(struct skein_msgt *socket, int timeout_ms) SKEIN_MUST_CHECK;

/*
 * skein_msgt_fd - get a descriptor for another event loop. With @event POLLIN it is readable for as
 * long as skein_msgt_recv would not wait, and with POLLOUT it is *readable* for as long as sending
 * would not wait (except for one addressee of a ROUTER). Both are readable after a shutdown. Only
 * poll the descriptor: the socket reads it, and closing the socket closes it.
 * With SKEIN_MSG_SEND_DEADLINES the reported messages may expire, so receive with a timeout of 0,
 * or use skein_msgt_poll.
 * **Returns** the descriptor; -SKEIN_EINVALID for another @event; -EMFILE.
 */
int skein_msgt_fd(struct skein_msgt *socket, short event) SKEIN_MUST_CHECK;

struct skein_msgt_poll_item {
    struct skein_msgt *socket; /* NULL to wait for `fd` */
    int fd;
    short events;  /* as for poll(2); a socket has POLLIN and POLLOUT */
    short revents; /* a socket that was shut down has its `events` and POLLHUP */
};

/*
 * skein_msgt_poll - wait until one of @count sockets or descriptors is ready, as poll(2) does.
 * A message that it reports counts as taken, so it is received even if its deadline passes first.
 * **Returns** how many items have revents; 0 after the timeout; -EINTR; -EMFILE; -SKEIN_ENOMEM.
 */
int skein_msgt_poll(struct skein_msgt_poll_item *items, size_t count,
                    int timeout_ms) SKEIN_MUST_CHECK;

/* skein_msgt_stats_read - read the socket's statistics. **Returns** 0; -SKEIN_ECLOSED. */
int skein_msgt_stats_read(struct skein_msgt *socket,
                          struct skein_msg_stats *out_stats) SKEIN_MUST_CHECK;

/* skein_msgt_last_error - copy the text of skein_msg_last_error. It explains a timeout or a
 * refusal, and never waits. **Returns** @out_text. */
const char *skein_msgt_last_error(struct skein_msgt *socket, char out_text[256]);

/*
 * skein_msgt_call - run @fn in a fiber of the background thread, where it can use the rest of
 * skein/msg.h, except skein_msg_close. It may suspend but must not block that thread, and it must
 * return once a call on the socket has returned -SKEIN_ECLOSED. A signal cancels the fiber.
 * **Returns** what @fn returned, except that a cancellation by a signal gives -EINTR;
 * -SKEIN_ECLOSED; an error of skein_spawn.
 */
int skein_msgt_call(struct skein_msgt *socket,
                    int (*fn)(struct skein_msg_socket *socket, void *arg),
                    void *arg) SKEIN_MUST_CHECK;

/*
 * skein_msgt_shutdown - send what is queued, for at most @timeout_ms and linger_ns, and disconnect.
 * Every call that waits, and every later one, returns -SKEIN_ECLOSED: this is how one thread stops
 * the others that use a socket. @out_report may be NULL.
 * **Returns** 0; -SKEIN_ETIMEDOUT if messages were left unsent or unconfirmed; -SKEIN_ECLOSED if
 * the socket had been shut down before; -EINTR while sending goes on in the background, and then
 * the next call waits for the rest, at most for its own @timeout_ms, and has the report.
 */
int skein_msgt_shutdown(struct skein_msgt *socket, int timeout_ms,
                        struct skein_msg_close_report *out_report);

/*
 * skein_msgt_close - shut the socket down, unless that was done, and free it. Calls in progress end
 * first, and no thread may begin another one. @socket may be NULL.
 * **Returns** 0; -SKEIN_ETIMEDOUT if this call left messages unsent or unconfirmed, or -EINTR if it
 * did so because of a signal. The socket is freed in every case.
 */
int skein_msgt_close(struct skein_msgt *socket);

#ifdef __cplusplus
}
#endif

#endif
