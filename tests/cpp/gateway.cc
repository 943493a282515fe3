// SPDX-License-Identifier: Apache-2.0
// A gateway with a gRPC service. Its database is always down.
//     gateway LISTEN BACKEND-URL
#include <skein/http_proxy.h>
#include <skein/skein.hpp>

namespace
{

struct checks {
    checks()
    {
        auto query = [](void *, char *) -> int { return -SKEIN_ETIMEDOUT; };
        if (skein_health_add(skein_http_main_health(), "db", SKEIN_HEALTH_READY, query, nullptr) <
            0)
            std::abort();
    }
};

} // namespace

int
main(int argc, char **argv)
try {
    skein_http_proxy_options backend = SKEIN_HTTP_PROXY_OPTIONS_INIT;
    skein_http_proxy *proxy = nullptr;
    backend.url = argc == 3 ? argv[2] : nullptr;
    backend.timeout_ns = UINT64_C(3600000000000);
    backend.proxies.trusted = "127.0.0.1";
    backend.proxies.header = "forwarded";
    if (skein_http_proxy_open(&proxy, &backend, nullptr) < 0)
        return 64;
    skein::rpc_server services;
    skein::router router;
    router.mount(services);
    router.route("GET", "/readyz", skein_http_serve_readyz, nullptr);
    router.route(nullptr, "/shop", skein_http_proxy_pass, proxy);
    skein_http_main_options options = SKEIN_HTTP_MAIN_OPTIONS_INIT;
    options.server = router.options(argv[1]);
    options.shard_count = 1;
    int status = skein::http_main<checks>(options);
    skein_http_proxy_close(proxy);
    return status;
} catch (...) {
    return 1;
}
