/* SPDX-License-Identifier: Apache-2.0 */
/* skein serve: a process that runs one node of the store. */
#include "app/commands.h"
#include "app/serve/serve.h"
#include "base/mem_cache.h"
#include "kv/daemon/daemon.h"
#include "node/memory.h"
#include "node/process.h"

int
cmd_serve(int argc, char **argv)
{
    struct kv_daemon serve;
    int status = FLAGS_EXIT_USAGE;
    if (flags_wants_help(argc - 1, argv + 1)) {
        flags_print_help(serve_command(), argc - 1, argv + 1);
        return 0;
    }
    kv_daemon_init(&serve, serve_resources_find);
    if (serve_load(&serve.settings, argc - 1, argv + 1) == 0) {
        mem_prefer_huge_pages();
        node_memory_prepare();
        (void)mem_cache_enable();
        status = node_process_run(&serve.node, "skein serve");
    } else {
        flags_print_problems("serve", serve.settings.node.config);
    }
    skein_config_close(serve.settings.node.config);
    return status;
}
