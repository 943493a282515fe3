// SPDX-License-Identifier: Apache-2.0
// A service in C++ that answers gRPC and HTTP on one port. docs/library/cpp.md builds and runs it.
#include <map>

#include <google/protobuf/descriptor.pb.h>
#include <skein/skein.hpp>

#include "shop.pb.h"

const skein::method<shop::Item, shop::Price> quote{"/shop.Prices/Quote"};
const skein::method<skein::streamed<shop::Item>, shop::Price> total{"/shop.Prices/Total"};

int main(int argc, char **argv)
{
    // All shards share this map, which is safe because they only read it.
    const std::map<std::string, uint64_t> cents{{"tea", 250}, {"cake", 400}};
    auto cost = [&](const shop::Item &item) {
        return cents.at(item.name()) * (item.has_count() ? item.count() : 1);
    };

    skein::rpc_server services;
    services.describe(shop::Item::descriptor()->file()); // for reflection, as grpcurl uses
    services.add(quote, [&](auto &call, shop::Item &item) {
        if (cents.count(item.name()) == 0)
            return call.fail(SKEIN_RPC_NOT_FOUND, "we do not sell " + item.name());
        shop::Price price;
        price.set_cents(cost(item));
        return call.send(price);
    });
    services.add(total, [&](auto &call) {
        shop::Item item;
        shop::Price sum;
        int rc;
        while ((rc = call.recv(item)) == 1)
            sum.set_cents(sum.cents() + cost(item)); // an unknown name throws, and gives INTERNAL
        return rc < 0 ? rc : call.send(sum);
    });

    skein::router router;
    router.use("/", skein_http_access_log, nullptr);
    router.mount(services);
    router.route("GET", "/tea/:count", [&](skein_http_exchange *x) {
        int count = std::stoi(skein_http_param(x, "count")); // a word throws, and gives 500
        return skein_http_reply_text(x, 200, std::to_string(cents.at("tea") * count).c_str());
    });

    skein_http_server_options options = router.options(argc > 1 ? argv[1] : "127.0.0.1:8080");
    return skein_http_main(&options);
}
