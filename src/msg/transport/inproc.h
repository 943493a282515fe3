/* SPDX-License-Identifier: Apache-2.0 */
#ifndef MSG_TRANSPORT_INPROC_H
#define MSG_TRANSPORT_INPROC_H

#include "base/hash/table.h"
#include "msg/queue/send_queue.h"
#include "skein/stream.h"

/*
 * A stream between two shards of one runtime, or within one. Hooks and greetings read and write it
 * like any stream. Messages take a shortcut: the receiver gets references to the sender's buffers.
 */

#define MSG_INPROC_PIECE_COUNT_MAX 32

struct msg_inproc_link;

/* msg_inproc_link_open - a link whose side 0 is on this shard and whose side 1 is on @shard. Each
 * side is either opened and closed on its shard, or abandoned. */
struct msg_inproc_link *msg_inproc_link_open(unsigned shard);
/* msg_inproc_link_stream - open one side, on its shard. Does not suspend. */
struct skein_stream *msg_inproc_link_stream(struct msg_inproc_link *link, unsigned side);
/* msg_inproc_link_abandon - free a link of which no side was opened. */
void msg_inproc_link_abandon(struct msg_inproc_link *link);

bool msg_inproc_is(const struct skein_stream *stream);

/* msg_inproc_give - write counted buffers without a copy. The caller keeps its references.
 * **Returns** as skein_stream_writev. */
int msg_inproc_give(struct skein_stream *stream, const struct msg_piece *pieces,
                    size_t count) SKEIN_MUST_CHECK;

/* msg_inproc_take - read the next buffer, with a reference. **Returns** as skein_stream_read. */
ssize_t msg_inproc_take(struct skein_stream *stream,
                        struct skein_bytes *out_bytes) SKEIN_MUST_CHECK;

/* msg_inproc_listeners - an empty index for a shard's listeners. */
struct hash_table msg_inproc_listeners(void);

#endif
