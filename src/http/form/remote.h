/* SPDX-License-Identifier: Apache-2.0 */
#ifndef HTTP_FORM_REMOTE_H
#define HTTP_FORM_REMOTE_H

#include "skein/net.h"

/* http_is_trusted_proxy - whether @list, as in struct skein_http_proxies, covers @endpoint.
 * **Returns** 1 or 0; -SKEIN_EINVALID if the list is malformed. */
int http_is_trusted_proxy(const char *list, const struct skein_endpoint *endpoint);

#endif
