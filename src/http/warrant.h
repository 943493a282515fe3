/* SPDX-License-Identifier: Apache-2.0 */
#ifndef HTTP_WARRANT_H
#define HTTP_WARRANT_H

#include "skein/fiber.h"

/*
 * A client's credentials, which middleware keeps watching after it has admitted the request. A
 * WebSocket may outlive its request, so it takes a share in them, and ends when they do.
 */
struct http_warrant {
    /* The WebSocket sets these. The middleware calls `end` at most once, and @is_revoked is false
     * if the client may try again with the same credentials. */
    void (*end)(void *socket, bool is_revoked);
    void *socket;
    /* The WebSocket calls this when it closes. */
    void (*release)(struct http_warrant *warrant);
};

/* The key of a request's warrant, for skein_http_set_value. It has no destructor. */
extern const struct skein_local http_warrant_key;

#endif
