/* SPDX-License-Identifier: Apache-2.0 */
/* A reverse proxy for beside_nginx_test.py: http_gateway ADDRESS URL TIMEOUT_MS. */
#include <stdlib.h>

#include "base/units.h"
#include "skein/http_proxy.h"

int
main(int argc, char **argv)
{
    struct skein_http_proxy *proxy;
    if (argc != 4)
        return 2;
    struct skein_http_proxy_options backend = {.url = argv[2],
                                               .timeout_ns = strtoull(argv[3], NULL, 10) * MS_NS};
    if (skein_http_proxy_open(&proxy, &backend, NULL) < 0)
        return 1;
    struct skein_http_server_options options = SKEIN_HTTP_SERVER_OPTIONS_INIT;
    options.listen = argv[1];
    options.handler = skein_http_proxy_pass;
    options.arg = proxy;
    options.all_shards = false; /* so that all requests share one pool and one breaker */
    int status = skein_http_main(&options);
    skein_http_proxy_close(proxy);
    return status;
}
