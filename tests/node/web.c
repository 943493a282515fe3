/* SPDX-License-Identifier: Apache-2.0 */
/* The program of web_test.py. */
#include "tests/node/web_service.h"

int
main(int argc, char **argv)
{
    static struct web_site site;
    const struct skein_node_options options = web_options(&site);
    return skein_node_main(&options, argc, argv);
}
