// SPDX-License-Identifier: Apache-2.0
// shop.cc under faults. docs/library/simulator.md says how to build and run this test.
#include <skein/core.h>
#include <skein/sim.h>
#include <skein/skein.hpp>

#include "shop.pb.h"

static int
buy_cakes(skein_sim *sim, void *)
{
    const skein::method<shop::Item, shop::Price> quote{"/shop.Prices/Quote"};
    skein::rpc_channel channel;
    char why[SKEIN_WHY_BYTES_MAX];
    int rc = skein_rpc_channel_open_why(channel.out(), "shop:8080", nullptr, why);
    for (uint32_t count = 1; rc == 0 && !skein_sim_calm(sim); count++) {
        shop::Item item;
        shop::Price price;
        item.set_name("cake");
        item.set_count(count);
        do
            skein_sleep(skein_deadline_in(50 * SKEIN_MS));
        while (skein::client_call(channel, quote, skein_deadline_in(SKEIN_SECOND))
                   .request(item, price) < 0);
        if (price.cents() != 400 * count)
            skein_sim_fail(sim, "%u cakes have the wrong price", count);
    }
    return rc;
}

int
main(int argc, char **argv)
{
    skein_sim_program program = SKEIN_SIM_PROGRAM_INIT;
    skein_sim_setup setup = SKEIN_SIM_SETUP_INIT;
    setup.machines[0] = "shop: ./shop.so";
    program.options.workload_main = buy_cakes;
    return skein_sim_main_with(&program, &setup, argc, argv);
}
