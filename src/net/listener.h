/* SPDX-License-Identifier: Apache-2.0 */
#ifndef NET_LISTENER_H
#define NET_LISTENER_H

#include <stdint.h>

/*
 * listener_choose - which shard serves a connection that shard @self has accepted, given how many
 * each of @count shards serves: @self, or the emptiest (of several the first) when @self has more
 * than that by more than 1 + a sixteenth of it. Pure.
 */
unsigned listener_choose(const uint64_t *loads, unsigned count, unsigned self);

struct skein_addr;
struct skein_listener;
struct skein_listener_options;
struct skein_stream;

/* A connection's claim on `live_count_max`. */
struct listener_place;

typedef void listener_serve_fn(void *arg, struct skein_stream *stream,
                               const struct skein_addr *peer, struct listener_place *place);

/* listener_start_lasting - like skein_listener_start, for connections that may outlast their
 * fibers.
 * @serve_lasting replaces the handler of @options. Each connection counts as served until its place
 * is released on its shard, which must happen before skein_listener_stop. */
int listener_start_lasting(struct skein_listener **out_listener,
                           const struct skein_listener_options *options,
                           listener_serve_fn *serve_lasting);
void listener_release(struct listener_place *place);

/* listener_stop_accepting - close the port on all shards, and go on serving the connections. */
void listener_stop_accepting(struct skein_listener *listener);

#endif
