/* SPDX-License-Identifier: Apache-2.0 */
#ifndef HTTP_DASHBOARD_DASHBOARD_H
#define HTTP_DASHBOARD_DASHBOARD_H

#include <stddef.h>

struct http_asset {
    const char *name, *type;
    const unsigned char *data;
    size_t bytes;
};

/* http_dashboard_asset - a file that a node's dashboard shares with a service's, or NULL. */
const struct http_asset *http_dashboard_asset(const char *name);

#endif
