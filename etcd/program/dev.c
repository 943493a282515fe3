/* SPDX-License-Identifier: Apache-2.0 */
/* `skein-etcd dev`: three nodes on loopback, as child processes. */
#include "etcd/program/commands.h"

#include <errno.h>
#include <limits.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <sysexits.h>

#include "etcd/api/server.h"
#include "skein/file.h"
#include "skein/process.h"
#include "skein/stream.h"

#define NODE_COUNT 3
#define EXTRA_COUNT_MAX 100
#define CHECK_NS (100 * MS_NS)
#define STOP_NS (20000 * MS_NS)

struct settings {
    uint32_t port;
    const char *dir;
};

struct dev {
    struct settings settings;
    char **extras; /* options for every node */
    int extra_count;
    char program[PATH_MAX];
    struct skein_child *nodes[NODE_COUNT];
};

static const struct skein_option rows[] = {
    {"base-port", "PORT", "2379",
     "The first of six ports: three for clients, then three for the peers.", skein_option_number,
     SKEIN_OPTION_FIELD(struct settings, port), 1, 65536 - 2 * NODE_COUNT},
    {"data", "DIR", NULL, "Keep the data here. Otherwise it is deleted at the end.",
     skein_option_text, SKEIN_OPTION_FIELD(struct settings, dir), 0, PATH_MAX - 64},
};

static const struct skein_config_schema schema = {.options = rows,
                                                  .option_count = ETCD_COUNT_OF(rows),
                                                  .settings_bytes = sizeof(struct settings)};

static int
start_node(struct dev *dev, unsigned index)
{
    char node[32], listen[48], peers[128], data[PATH_MAX], why[SKEIN_WHY_BYTES_MAX];
    unsigned port = dev->settings.port;
    snprintf(node, sizeof(node), "--node=%u", index + 1);
    snprintf(listen, sizeof(listen), "--listen=127.0.0.1:%u", port + index);
    snprintf(peers, sizeof(peers), "--peers=1=127.0.0.1:%u,2=127.0.0.1:%u,3=127.0.0.1:%u", port + 3,
             port + 4, port + 5);
    snprintf(data, sizeof(data), "--data=%s/node-%u", dev->settings.dir, index + 1);
    const char *argv[5 + EXTRA_COUNT_MAX + 1] = {"skein-etcd", node, listen, peers, data};
    for (int i = 0; i < dev->extra_count; i++)
        argv[5 + i] = dev->extras[i];
    const struct skein_child_options options = {
        .path = dev->program,
        .argv = argv,
        .streams = {SKEIN_CHILD_NULL, SKEIN_CHILD_INHERIT, SKEIN_CHILD_INHERIT},
        .group = true,
        .parent_death_signal = SIGTERM};
    int rc = skein_child_open_why(&dev->nodes[index], &options, why);
    if (rc < 0)
        fprintf(stderr, "skein-etcd dev: %s\n", why);
    return rc;
}

/* Returns how many nodes still run. */
static unsigned
reap(struct dev *dev)
{
    unsigned count = 0;
    for (unsigned i = 0; i < NODE_COUNT; i++) {
        struct skein_child_status status;
        if (dev->nodes[i] &&
            skein_child_wait(dev->nodes[i], &status, skein_deadline_in(MS_NS)) == 0) {
            fprintf(stderr, "skein-etcd dev: node %u has ended with %s %d\n", i + 1,
                    status.exited ? "status" : "signal", status.code);
            skein_child_close(dev->nodes[i]);
            dev->nodes[i] = NULL;
        }
        count += dev->nodes[i] != NULL;
    }
    return count;
}

/* An open port is enough, because a node holds requests until there is a leader. */
static bool
are_listening(const struct dev *dev)
{
    for (unsigned i = 0; i < NODE_COUNT; i++) {
        char address[32], why[128];
        struct skein_endpoint endpoint;
        struct skein_stream *stream;
        snprintf(address, sizeof(address), "127.0.0.1:%u", dev->settings.port + i);
        if (skein_net_parse(address, &endpoint, why) < 0 ||
            skein_stream_connect(&stream, &endpoint, NULL, skein_deadline_in(CHECK_NS)) < 0)
            return false;
        skein_stream_close(stream);
    }
    return true;
}

static int
run(struct dev *dev, struct skein_signals *signals)
{
    unsigned port = dev->settings.port;
    struct skein_signal signal;
    for (unsigned i = 0; i < NODE_COUNT; i++)
        if (start_node(dev, i) < 0)
            return 1;
    do {
        if (skein_signals_next(signals, &signal, skein_deadline_in(CHECK_NS)) == 0)
            return 0;
        if (reap(dev) < NODE_COUNT)
            return 1;
    } while (!are_listening(dev));
    for (unsigned i = 0; i < NODE_COUNT; i++)
        printf("node %u: 127.0.0.1:%u, process %d\n", i + 1, port + i,
               (int)skein_child_pid(dev->nodes[i]));
    printf("ready: etcdctl --endpoints 127.0.0.1:%u,127.0.0.1:%u,127.0.0.1:%u\n", port, port + 1,
           port + 2);
    fflush(stdout);
    while (skein_signals_next(signals, &signal, skein_deadline_in(CHECK_NS)) == -SKEIN_ETIMEDOUT)
        if (reap(dev) == 0)
            return 1;
    return 0;
}

static int
dev_main(void *arg)
{
    static const int numbers[] = {SIGINT, SIGTERM, SIGHUP};
    struct dev *dev = arg;
    struct skein_signals *signals;
    char temporary[PATH_MAX - 64];
    int rc = skein_signals_open(&signals, numbers, ETCD_COUNT_OF(numbers));
    if (rc < 0) {
        fprintf(stderr, "skein-etcd dev: cannot handle signals: %s\n", skein_error_text(rc));
        return 1;
    }
    bool is_temporary = !dev->settings.dir;
    if (is_temporary) {
        const char *parent = getenv("TMPDIR");
        snprintf(temporary, sizeof(temporary), "%s/skein-etcd-XXXXXX",
                 parent && parent[0] ? parent : "/tmp");
        dev->settings.dir = temporary;
        rc = mkdtemp(temporary) ? 0 : -errno;
    } else {
        rc = skein_file_make_path(dev->settings.dir, 0700);
    }
    if (rc < 0)
        fprintf(stderr, "skein-etcd dev: cannot create %s: %s\n", dev->settings.dir,
                skein_error_text(rc));
    int result = rc < 0 ? 1 : run(dev, signals);
    for (unsigned i = 0; i < NODE_COUNT; i++)
        if (dev->nodes[i])
            skein_child_kill(dev->nodes[i], SIGTERM);
    for (unsigned i = 0; i < NODE_COUNT; i++) {
        struct skein_child_status status;
        if (dev->nodes[i] &&
            skein_child_wait(dev->nodes[i], &status, skein_deadline_in(STOP_NS)) < 0)
            result = 1;
        skein_child_close(dev->nodes[i]);
    }
    if (rc == 0 && is_temporary && skein_file_remove_tree(temporary) < 0)
        fprintf(stderr, "skein-etcd dev: cannot delete %s\n", temporary);
    dev->settings.dir = NULL;
    skein_signals_close(signals);
    return result;
}

int
etcd_dev_main(int argc, char **argv)
{
    struct dev dev = {.extras = argv};
    const struct skein_runtime_options runtime = {.shard_count = 1};
    char why[SKEIN_WHY_BYTES_MAX] = "cannot find this program through /proc/self/exe";
    if (argc > 0 && (strcmp(argv[0], "--help") == 0 || strcmp(argv[0], "-h") == 0)) {
        printf("usage: skein-etcd dev [OPTION...] [-- NODE-OPTION...]\n"
               "Runs three nodes on this machine until Ctrl-C.\n");
        skein_config_print_help(&schema, stdout);
        return 0;
    }
    struct skein_config *config = skein_config_open(&schema);
    int status = EX_USAGE;
    setenv("SKEIN_ETCD_LOG_LEVEL", "error", 0);
    if (skein_config_load(config, argc, argv, &dev.settings, &dev.extra_count) < 0) {
        fprintf(stderr, "skein-etcd dev: %s\nOptions for the nodes go after \"--\".\n",
                skein_config_problem(config, 0));
    } else if (dev.extra_count > EXTRA_COUNT_MAX) {
        fprintf(stderr, "skein-etcd dev: more than %d arguments; use --config\n", EXTRA_COUNT_MAX);
    } else if (!realpath("/proc/self/exe", dev.program) ||
               skein_runtime_run(&runtime, dev_main, &dev, &status, why) < 0) {
        fprintf(stderr, "skein-etcd dev: %s\n", why);
        status = 1;
    }
    skein_config_close(config);
    return status;
}
