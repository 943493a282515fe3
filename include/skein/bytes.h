/* SPDX-License-Identifier: Apache-2.0 */
#ifndef SKEIN_BYTES_H
#define SKEIN_BYTES_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <sys/uio.h>

#include "skein/error.h"

#ifdef __cplusplus
extern "C" {
#endif

/*
 * Immutable, reference-counted byte slices.
 *
 * A struct skein_bytes is a view that is passed by value and holds one reference to its buffer.
 * Slices, splits and chains copy no data, and keep the whole buffer alive. Release each view once
 * with skein_bytes_unref.
 *
 * The count is not atomic, so a buffer belongs to one shard. To pass a view to another shard, pack
 * it as a parcel:
 *
 *     parcel = skein_bytes_pack(&view);           on the sending shard
 *     rc = skein_bytes_unpack(parcel, &view);     on the receiving shard
 *
 * The bytes are not copied. The receiving shard counts its own references, and releases the
 * original when the last of them is dropped.
 */

struct skein_bytes_buf;

struct skein_bytes {
    struct skein_bytes_buf *buf; /* NULL: borrowed or empty */
    const uint8_t *data;
    size_t count;
};

/* ---- creating ---- */

/*
 * skein_bytes_alloc - allocate a buffer from the current shard's heap. Fill it through @out_data
 * before sharing the view.
 * **Returns** 0; -ENOMEM.
 */
int skein_bytes_alloc(size_t count, struct skein_bytes *out_bytes,
                      uint8_t **out_data) SKEIN_MUST_CHECK;

/* skein_bytes_copy - create a view of a copy of @data. **Returns** 0; -ENOMEM. */
int skein_bytes_copy(const void *data, size_t count,
                     struct skein_bytes *out_bytes) SKEIN_MUST_CHECK;

/*
 * skein_bytes_wrap - create a view of memory that you own. @drop(@context) is called on this shard
 * when the last reference is released.
 * **Returns** 0; -ENOMEM, without calling @drop.
 */
int skein_bytes_wrap(const void *data, size_t count, void (*drop)(void *context), void *context,
                     struct skein_bytes *out_bytes) SKEIN_MUST_CHECK;

/* skein_bytes_static - create an uncounted view of memory that outlives all its views. */
struct skein_bytes skein_bytes_static(const void *data, size_t count);

/* ---- sharing, splitting, joining ---- */

/* skein_bytes_ref - get another reference to the same bytes. */
struct skein_bytes skein_bytes_ref(struct skein_bytes bytes);

/* skein_bytes_unref - release the reference and clear the view. Idempotent. */
void skein_bytes_unref(struct skein_bytes *bytes);

/* skein_bytes_slice - get a new reference to a range, which must lie within @bytes. */
struct skein_bytes skein_bytes_slice(struct skein_bytes bytes, size_t offset, size_t count);

/*
 * skein_bytes_split - remove up to @count bytes from the front of @bytes, and return them as a
 * view.
 */
struct skein_bytes skein_bytes_split(struct skein_bytes *bytes, size_t count);

/*
 * skein_bytes_join - merge two adjacent views of one buffer into @bytes, and clear @next.
 * **Returns** false, with nothing changed, if @next does not directly follow @bytes; use a chain
 * then.
 */
bool skein_bytes_join(struct skein_bytes *bytes, struct skein_bytes *next);

/* skein_bytes_equal - compare the contents of two views. */
bool skein_bytes_equal(struct skein_bytes a, struct skein_bytes b);

/* ---- chains: many views as one stream ---- */

struct skein_chain {
    struct skein_bytes *views; /* the valid views start at `first` */
    size_t first, view_count, view_capacity;
    size_t view_count_max;
    size_t bytes; /* the total length */
};

/* skein_chain_init - initialize an empty chain of up to @view_count_max views (0 means 1024). */
void skein_chain_init(struct skein_chain *chain, size_t view_count_max);

/* skein_chain_deinit - release all views. Idempotent, and valid on a zeroed chain. */
void skein_chain_deinit(struct skein_chain *chain);

/*
 * skein_chain_push - append a view and take over its reference. Adjacent views are merged. On
 * failure the caller keeps the reference.
 * **Returns** 0; -SKEIN_ETOOBIG if the chain is full; -ENOMEM.
 */
int skein_chain_push(struct skein_chain *chain, struct skein_bytes bytes) SKEIN_MUST_CHECK;

/*
 * skein_chain_split - move up to @count bytes from the front of @chain to the end of @out.
 * **Returns** 0, or an error of skein_chain_push, with nothing moved.
 */
int skein_chain_split(struct skein_chain *chain, size_t count,
                      struct skein_chain *out) SKEIN_MUST_CHECK;

/* skein_chain_drop - discard up to @count bytes from the front, for example after sending them. */
void skein_chain_drop(struct skein_chain *chain, size_t count);

/* skein_chain_peek - copy up to @count bytes from @offset. **Returns** the number copied. */
size_t skein_chain_peek(const struct skein_chain *chain, size_t offset, void *out_data,
                        size_t count);

/*
 * skein_chain_iov - describe the first views in @iov, for skein_socket_sendv. The vector is valid
 * until the chain changes.
 * **Returns** the number of elements filled.
 */
int skein_chain_iov(const struct skein_chain *chain, struct iovec *iov, int iov_count);

/* ---- to other shards ---- */

struct skein_parcel;

/*
 * skein_bytes_pack - move the reference of @bytes into a parcel, and clear the view. Call it on a
 * shard of a runtime. Unpack or drop the parcel exactly once, on any shard of that runtime.
 * **Returns** the parcel, or NULL with @bytes unchanged if memory runs out.
 */
struct skein_parcel *skein_bytes_pack(struct skein_bytes *bytes) SKEIN_MUST_CHECK;

/*
 * skein_bytes_unpack - turn a parcel into a view with one reference, and free the parcel.
 * **Returns** 0; -ENOMEM, with the parcel unchanged.
 */
int skein_bytes_unpack(struct skein_parcel *parcel, struct skein_bytes *out_bytes) SKEIN_MUST_CHECK;

/* skein_parcel_drop - discard a parcel without unpacking it. @parcel may be NULL. */
void skein_parcel_drop(struct skein_parcel *parcel);

#ifdef __cplusplus
}
#endif

#endif
