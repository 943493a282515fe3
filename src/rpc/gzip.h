/* SPDX-License-Identifier: Apache-2.0 */
#ifndef RPC_GZIP_H
#define RPC_GZIP_H

#include "http/buffer.h"
#include "http/exchange.h"

/* Compression of one message. Without http_has_gzip, none is offered, sent or accepted. */

/* rpc_gzip - compress into @out, which has room for @count bytes. Returns the compressed size, or 0
 * if the message should be sent as it is. */
size_t rpc_gzip(const void *data, size_t count, void *out);

/* rpc_gunzip - append what @data, in gzip or zlib format, holds to @out.
 * Returns 0; -SKEIN_ETOOBIG above @bytes_max; -SKEIN_ECORRUPT; -SKEIN_ENOMEM. */
int rpc_gunzip(const void *data, size_t count, size_t bytes_max, struct http_buffer *out,
               struct skein_budget *budget);

#endif
