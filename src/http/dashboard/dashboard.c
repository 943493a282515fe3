/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The dashboard of a web service. The page asks for its parts with ?part=NAME, so it needs only one
 * route, and works under whatever path a proxy gives it.
 */
#include "http/dashboard/dashboard.h"

#include <string.h>

#include "base/assert.h"
#include "base/usage.h"
#include "http/dashboard_assets.h"
#include "http/server/main.h"
#include "skein/http_middleware.h"

#define PAGE_POLICY \
    "default-src 'self'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'"
#define SCRIPT_TYPE "text/javascript; charset=utf-8"

const struct http_asset *
http_dashboard_asset(const char *name)
{
    static const struct http_asset shared[] = {
        {"dashboard.css", "text/css; charset=utf-8", dashboard_css, sizeof(dashboard_css)},
        {"view.js", SCRIPT_TYPE, view_js, sizeof(view_js)},
        {"icon.svg", "image/svg+xml", icon_svg, sizeof(icon_svg)},
    };
    for (size_t i = 0; i < BASE_COUNT_OF(shared); i++)
        if (strcmp(name, shared[i].name) == 0)
            return &shared[i];
    return NULL;
}

int
skein_http_serve_dashboard(struct skein_http_exchange *x, void *health)
{
    OBJECT_CHECK(x);
    const char *part = skein_http_query(x, "part");
    skein_http_set_header(x, "Cache-Control", "no-store");
    skein_http_set_header(x, "X-Content-Type-Options", "nosniff");
    skein_http_set_header(x, "Content-Security-Policy", PAGE_POLICY);
    if (!part)
        return skein_http_reply(x, 200, "text/html; charset=utf-8", service_html,
                                sizeof(service_html));
    if (strcmp(part, "service.js") == 0)
        return skein_http_reply(x, 200, SCRIPT_TYPE, service_js, sizeof(service_js));
    if (strcmp(part, "metrics") == 0)
        return skein_http_serve_metrics(x, NULL);
    if (strcmp(part, "health") == 0)
        return http_reply_checks(x, health);
    const struct http_asset *asset = http_dashboard_asset(part);
    if (!asset)
        return skein_http_reply_error(x, 404);
    return skein_http_reply(x, 200, asset->type, asset->data, asset->bytes);
}
