/* SPDX-License-Identifier: Apache-2.0 */
#ifndef BENCH_MESSAGING_PEER_H
#define BENCH_MESSAGING_PEER_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

/*
 * The programs that bench/run compares. Each is peer.c and one file of modes:
 *
 *     bench_msg_zmq MODE URL SIZE COUNT OUTSTANDING POLL
 *
 * rep, push, pub and fanout-pub listen and print "ready" to standard error. req, pull, sub, inproc
 * and fanout-pub print their result as JSON. Whatever listens runs until it is killed.
 *
 * feed-pub and feed-proxy listen too, and the URL of feed-proxy is the publisher's, a comma, and
 * its own. Each feed-sub also subscribes to a topic of its own, by which feed-pub counts them.
 * With the prefix "prompt-", those two modes do not let publications gather.
 *
 * crowd-pub sends COUNT bursts to the subscribers of crowd-sub, which are sockets for threads in
 * one process. The URL has a second part as above, at which the subscribers ask for the next burst.
 * Both modes print the cost of one delivery, and run until they are killed.
 */

#define PEER_WARMUP_COUNT 1000
#define PEER_FANOUT_SUBSCRIBERS 1000
#define PEER_FANOUT_TOPICS 100
#define PEER_CROWD_BURST_COUNT 50
#define PEER_FEED_SUBSCRIBERS 10
#define PEER_FEED_PER_SECOND 20000

struct peer {
    const char *url;
    size_t size, count, outstanding;
    bool poll;
    char *body;
};

struct peer_mode {
    const char *name;
    void (*run)(const struct peer *peer);
};

/* Defined by each program; ends with a NULL name. */
extern const struct peer_mode peer_modes[];

/* peer_require - end the program with a message unless @condition holds. */
#define peer_require(condition) ((condition) ? (void)0 : peer_fail(#condition))
_Noreturn void peer_fail(const char *what);

void peer_ready(void);
_Noreturn void peer_wait_for_kill(void);

/* peer_start, peer_report - measure the time and the process's CPU time for @count messages. */
void peer_start(void);
void peer_report(size_t count);

/* peer_requests - the req mode for a library that answers in order. @send and @receive handle one
 * message. */
void peer_requests(const struct peer *peer, void (*send)(const struct peer *, void *),
                   void (*receive)(const struct peer *, void *), void *socket);

/* peer_crowd_publish, peer_crowd_receive - the loops of crowd-pub and crowd-sub. @send and @receive
 * handle one message, and @pacer is the socket of the URL's second part. */
_Noreturn void peer_crowd_publish(const struct peer *peer,
                                  void (*send)(const struct peer *, void *),
                                  void (*receive)(const struct peer *, void *), void *socket,
                                  void *pacer);
_Noreturn void peer_crowd_receive(const struct peer *peer,
                                  void (*send)(const struct peer *, void *),
                                  void (*receive)(const struct peer *, void *), void **sockets,
                                  void *pacer);

/* peer_feed_pace - sleep until publication @index is due, counted from peer_start, and put the time
 * into the body. */
void peer_feed_pace(const struct peer *peer, size_t index);
/* peer_feed_note - publication @index has arrived. After the last one, this prints their delays. */
void peer_feed_note(const struct peer *peer, size_t index, const void *body);
/* peer_feed_own_topic - the subscription by which this process is counted. It starts with "u". */
const char *peer_feed_own_topic(void);
/* peer_feed_sides - the two parts of the URL. */
void peer_feed_sides(const struct peer *peer, struct peer *out_front, struct peer *out_back);

/* peer_pin - move the calling thread to the @index-th processor that the program started with. */
void peer_pin(int index);

/* peer_fanout_topic - the topic of publication or subscriber @index: always 4 bytes. */
const char *peer_fanout_topic(size_t index);

#endif
