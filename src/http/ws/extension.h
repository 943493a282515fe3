/* SPDX-License-Identifier: Apache-2.0 */
#ifndef HTTP_WS_EXTENSION_H
#define HTTP_WS_EXTENSION_H

#include <stdbool.h>

/* The header Sec-WebSocket-Extensions, as far as permessage-deflate goes (RFC 7692, section 7.1).
 */

struct ws_extension {
    bool server_no_context, client_no_context;
    int server_bits, client_bits; /* 0: absent; -1: named without a value; else 8 to 15 */
};

/* ws_extension_next - parse the element of the list at *@text, and advance past it.
 * Returns whether it is a well-formed permessage-deflate. */
bool ws_extension_next(const char **text, struct ws_extension *out_extension);

#endif
