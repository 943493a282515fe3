/* SPDX-License-Identifier: Apache-2.0 */
#ifndef RPC_TEXT_H
#define RPC_TEXT_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

/* The values of gRPC's headers. No I/O. */

#define RPC_TIMEOUT_TEXT_BYTES 24

/* rpc_timeout_parse - grpc-timeout: up to eight digits and a unit. It saturates. */
bool rpc_timeout_parse(const char *text, uint64_t *out_ns);
/* rpc_timeout_format - the inverse, rounded up. */
void rpc_timeout_format(uint64_t ns, char out[RPC_TIMEOUT_TEXT_BYTES]);

/* rpc_message_encode - percent-encode a grpc-message. @out has room for three times its length and
 * a NUL. */
void rpc_message_encode(const char *text, char *out);
/* rpc_message_decode - the inverse, in place. A malformed escape stays as it is. */
void rpc_message_decode(char *text);

/* rpc_code_parse - grpc-status. Anything that is no code means UNKNOWN. */
int rpc_code_parse(const char *text);

/* rpc_content_type_valid - whether @text, which may be NULL, is application/grpc or a subtype. */
bool rpc_content_type_valid(const char *text);

#endif
