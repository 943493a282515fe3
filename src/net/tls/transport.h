/* SPDX-License-Identifier: Apache-2.0 */
#ifndef NET_TLS_TRANSPORT_H
#define NET_TLS_TRANSPORT_H

#include "skein/stream.h"

/* For moving an idle TLS stream to another shard, which a context's streams may do freely. */

struct skein_stream *tls_stream_transport(struct skein_stream *stream);
/* tls_stream_take_input - take bytes that were read from the transport behind the stream's back.
 * **Returns** 0; -SKEIN_ENOMEM. */
int tls_stream_take_input(struct skein_stream *stream, const void *data,
                          size_t count) SKEIN_MUST_CHECK;

#endif
