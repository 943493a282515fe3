/* SPDX-License-Identifier: Apache-2.0 */
#include "queue.h"

int
main(int argc, char **argv)
{
    struct service service;
    const struct skein_node_options options = queue_service(&service);
    return skein_node_main(&options, argc, argv);
}
