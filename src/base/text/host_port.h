/* SPDX-License-Identifier: Apache-2.0 */
#ifndef BASE_TEXT_HOST_PORT_H
#define BASE_TEXT_HOST_PORT_H

#include "base/text/url.h"

/* The syntax of "host", "host:port", "[::1]" and "[::1]:port". Which hosts and ports are allowed is
 * left to the caller. */

enum host_form {
    HOST_PLAIN,
    HOST_BRACKETED,
    HOST_AMBIGUOUS, /* several colons and no brackets; the last colon is taken to begin the port */
    HOST_MALFORMED, /* the bracket is not closed, or no colon follows it; there is no port then */
};

/* The spans point into the text. */
struct host_port {
    enum host_form form;
    struct url_span host;      /* without its brackets */
    struct url_span written;   /* the host with its brackets */
    struct url_span port_text; /* what follows the colon; absent without a colon */
    int port;                  /* -1 unless port_text is a decimal number up to 65535 */
};

struct host_port host_port_split(const char *text);
struct host_port host_port_split_span(struct url_span text);

/* host_port_copy_host - copy the host without its brackets, cut to fit @size bytes with its NUL.
 * **Returns** whether all of it has fit. */
bool host_port_copy_host(const char *text, char *out_host, size_t size);

/* host_port_join - write "host:port", with brackets around an IPv6 address. **Returns** @out. */
const char *host_port_join(char *out, size_t size, const char *host, unsigned port);

#endif
