/* SPDX-License-Identifier: Apache-2.0 */
#include <stdio.h>

#include "etcd/api/call.h"
#include "etcd/program/commands.h"
#include "etcd/service/service.h"
#include "etcd/sim/sim.h"
#include "skein/version.h"

int
main(int argc, char **argv)
{
    const char *first = argc > 1 ? argv[1] : "";
    if (strcmp(first, "dev") == 0)
        return etcd_dev_main(argc - 2, argv + 2);
    if (strcmp(first, "sim") == 0)
        return etcd_sim_main(argc - 1, argv + 1);
    if (strcmp(first, "import") == 0)
        return etcd_import_main(argc - 2, argv + 2);
    if (strcmp(first, "--version") == 0 || strcmp(first, "version") == 0) {
        printf("skein-etcd %s, with the API of etcd " ETCD_VERSION "\n", skein_version());
        return 0;
    }
    if (strcmp(first, "--help") == 0 || strcmp(first, "-h") == 0)
        printf("skein-etcd serves the etcd v3 API. Without a command it runs one node.\n"
               "  skein-etcd dev       run three nodes on this machine\n"
               "  skein-etcd sim       check a cluster under simulated faults\n"
               "  skein-etcd import    copy a running etcd into a new cluster\n\n");
    return etcd_service_main(argc, argv);
}
