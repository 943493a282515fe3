/* SPDX-License-Identifier: Apache-2.0 */
#ifndef SKEIN_CHANNEL_H
#define SKEIN_CHANNEL_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "skein/error.h"
#include "skein/list.h"

#ifdef __cplusplus
extern "C" {
#endif

/*
 * Channels, which copy fixed-size items in order between the fibers of one shard.
 *
 *     rc = skein_channel_init(&channel, sizeof(job), 16);
 *     rc = skein_channel_send(&channel, &job, deadline_ns);    waits while it is full
 *     rc = skein_channel_recv(&channel, &job, deadline_ns);    waits while it is empty
 *
 * With capacity 0, a send waits for a receiver and passes its item directly. Waiting senders and
 * receivers are each served in FIFO order. An item whose send returned 0 stays in the channel until
 * it is received exactly once, and an item whose send failed is never received. A receiver that is
 * cancelled after it was given an item still returns 0 with that item.
 */

struct skein_channel {
    struct skein_list senders; /* cases that wait */
    struct skein_list receivers;
    char *items; /* a ring */
    size_t item_bytes;
    size_t capacity;
    size_t first;
    size_t count;
    bool closed;
};

/*
 * skein_channel_init - create a channel for @capacity items of @item_bytes (at least 1) each.
 * **Returns** 0; -SKEIN_ENOMEM; -SKEIN_EINVALID if the total size overflows.
 */
int skein_channel_init(struct skein_channel *channel, size_t item_bytes,
                       size_t capacity) SKEIN_MUST_CHECK;

/*
 * skein_channel_deinit - free a channel and discard its items. No fiber may be waiting. Idempotent.
 */
void skein_channel_deinit(struct skein_channel *channel);

/*
 * skein_channel_send - copy @item into the channel, waiting for room.
 * **Returns** 0; -SKEIN_ECLOSED; -SKEIN_ETIMEDOUT; -SKEIN_ECANCELED.
 */
int skein_channel_send(struct skein_channel *channel, const void *item,
                       uint64_t deadline_ns) SKEIN_MUST_CHECK;

/*
 * skein_channel_recv - wait for an item and copy it to @out_item.
 * **Returns** 0; -SKEIN_ECLOSED if the channel is closed and empty; -SKEIN_ETIMEDOUT;
 * -SKEIN_ECANCELED.
 */
int skein_channel_recv(struct skein_channel *channel, void *out_item,
                       uint64_t deadline_ns) SKEIN_MUST_CHECK;

/*
 * skein_channel_try_send, skein_channel_try_recv - send or receive without waiting. They also work
 * outside a fiber, on the channel's shard.
 * **Returns** 0; -SKEIN_ECLOSED; -SKEIN_EAGAIN if the call would have to wait.
 */
int skein_channel_try_send(struct skein_channel *channel, const void *item) SKEIN_MUST_CHECK;
int skein_channel_try_recv(struct skein_channel *channel, void *out_item) SKEIN_MUST_CHECK;

/*
 * skein_channel_close - make waiting and future sends fail with -SKEIN_ECLOSED. Items in the
 * channel can still be received. Idempotent.
 */
void skein_channel_close(struct skein_channel *channel);

/* ---- select ---- */

struct skein_select_case {
    struct skein_channel *channel; /* NULL disables this case */
    bool send;                     /* false means receive */
    void *item;                    /* the source or destination; NULL discards a received item */
    int result;                    /* set in the chosen case: 0 or -SKEIN_ECLOSED */
    struct skein_list link;        /* internal */
    struct skein_select_wait *wait;
};

/*
 * skein_select - perform exactly one of several sends and receives. It chooses the first case that
 * is ready, or waits until one is. A case on a closed channel completes with -SKEIN_ECLOSED.
 * **Returns** the index of the chosen case; -SKEIN_ETIMEDOUT or -SKEIN_ECANCELED if none was
 * performed.
 */
int skein_select(struct skein_select_case *cases, size_t case_count,
                 uint64_t deadline_ns) SKEIN_MUST_CHECK;

#ifdef __cplusplus
}
#endif

#endif
