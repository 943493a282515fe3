/* SPDX-License-Identifier: Apache-2.0 */
#ifndef RPC_DECODER_WHY_H
#define RPC_DECODER_WHY_H

/* A codec's `decode` returns only NULL for a bad message. While a call runs it, this points to
 * SKEIN_WHY_BYTES_MAX bytes in which Skein's own decoder says what is wrong. */
extern __thread char *rpc_decoder_why;

#endif
