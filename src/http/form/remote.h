/* SPDX-License-Identifier: Apache-2.0 */
#ifndef HTTP_FORM_REMOTE_H
#define HTTP_FORM_REMOTE_H

#include <netinet/in.h>

#include "skein/http_form.h"
#include "skein/net.h"

/* A part of a header's value. A zeroed struct is the empty text. */
struct http_text {
    const char *begin, *end;
};

/* The address from which a request reached the first trusted proxy. */
struct http_remote {
    struct skein_endpoint endpoint;
    bool is_behind_proxy; /* the connection's peer is trusted */
    /* The text that the first trusted proxy added to `proxies.header`; may be empty. */
    struct http_text element;
};

/* http_is_trusted_proxy - whether @list, as in struct skein_http_proxies, covers @endpoint.
 * **Returns** 1 or 0; -SKEIN_EINVALID if the list is malformed. */
int http_is_trusted_proxy(const char *list, const struct skein_endpoint *endpoint);

/* http_remote_find - skein_http_remote for a request from @peer. After an error, only the
 * `endpoint` of *@out_remote is undefined. */
int http_remote_find(const struct skein_http_exchange *x, const struct skein_http_proxies *proxies,
                     const struct skein_endpoint *peer,
                     struct http_remote *out_remote) SKEIN_MUST_CHECK;

/* http_remote_report - a fact about the original request, as the trusted proxies report it. If they
 * use the Forwarded header, this is the value of its @parameter, such as "proto=". Otherwise it is
 * the value of @header. The header that the proxies do not use is ignored, because it may come from
 * the client. */
struct http_text http_remote_report(const struct skein_http_exchange *x,
                                    const struct skein_http_proxies *proxies,
                                    const struct http_remote *remote, const char *parameter,
                                    const char *header);

/* http_last_value - the last element of the list in @header. Only that element can be trusted,
 * because a proxy that appends its report leaves the client's own claim in front. */
struct http_text http_last_value(const struct skein_http_exchange *x, const char *header);

/* http_remote_format - the IP address without a port, or "unknown" for NULL or a Unix socket. */
const char *http_remote_format(const struct skein_endpoint *endpoint, char out[INET6_ADDRSTRLEN]);

#endif
