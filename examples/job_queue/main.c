/* SPDX-License-Identifier: Apache-2.0 */
#include "queue.h"

int
main(int argc, char **argv)
{
    struct service service;
    const struct skein_node_options options = queue_service(&service);
    struct skein_machine_extras extras = SKEIN_MACHINE_EXTRAS_INIT;
    extras.replies_on_all_nodes = true;
    return skein_node_main_with(&options, &extras, argc, argv);
}
