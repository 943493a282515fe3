/* SPDX-License-Identifier: Apache-2.0 */
#include <errno.h>
#include <inttypes.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

#include "app/commands.h"
#include "app/dev/dev.h"
#include "app/serve/serve.h"
#include "app/flags.h"
#include "app/client/nodes.h"
#include "net/identity/key_error.h"
#include "skein/fiber.h"
#include "skein/file.h"
#include "skein/partition.h"
#include "skein/socket.h"
#include "skein/shard.h"
#include "kv/command/route.h"
#include "net/addr.h"
#include "skein/error.h"

/* A node would refuse another word only in its log. */
static int
parse_redis_mode(const struct flags_row *row, const char *text, void *field,
                 char out_why[SKEIN_WHY_BYTES_MAX])
{
    enum kv_redis_mode mode;
    int rc = kv_parse_redis_mode(row, text, &mode, out_why);
    return rc < 0 ? rc : flags_parse_text(row, text, field, out_why);
}

static const struct flags_row rows[] = {
    {"nodes", "N", "3", "The number of nodes.", flags_parse_number,
     FLAGS_FIELD(struct dev_options, nodes), 1, DEV_NODES_MAX},
    {"data", "DIR", "skein-data",
     "The directory for each node's data and log file (DIR/node-1, DIR/node-1.log). It is created "
     "if needed.",
     flags_parse_text, FLAGS_FIELD(struct dev_options, data_dir), .max = 4000},
    {"base-port", "PORT", "7001",
     "The first node's client port on 127.0.0.1; the other nodes use the following ports. Peer "
     "ports are 100 higher, and HTTP ports (dashboard, API, metrics) 200 higher.",
     flags_parse_number, FLAGS_FIELD(struct dev_options, base_port), 1, 65000},
    {"store", "NAME", "memory",
     "memory or lmdb: where the nodes keep their keys (see skein serve --help).", kv_parse_store,
     FLAGS_FIELD(struct dev_options, store)},
    {"groups", "N", "1", "The number of Raft groups (see skein serve --help).", flags_parse_number,
     FLAGS_FIELD(struct dev_options, groups), 1, KV_GROUPS_MAX},
    {"shards", "N", "1", "The number of threads of each node. 0 means one for each core.",
     flags_parse_number, FLAGS_FIELD(struct dev_options, shards), 0, 256},
    {"partitions", "N", "0",
     "Split the keys into at least this many partitions (see skein serve --help).",
     flags_parse_number, FLAGS_FIELD(struct dev_options, partitions), 0, SKEIN_PARTITION_COUNT_MAX},
    {"replicas", "R", "0", "Keep each partition on this many nodes. 0 means every node.",
     flags_parse_number, FLAGS_FIELD(struct dev_options, replicas), 0,
     SKEIN_PARTITION_REPLICAS_MAX},
    {"redis-mode", "MODE", "standalone",
     "The kind of Redis server that clients see: standalone, cluster or both.", parse_redis_mode,
     FLAGS_FIELD(struct dev_options, redis_mode), .max = 16},
    {"plaintext", NULL, NULL,
     "Let the nodes talk plain TCP. By default they talk QUIC, each with a key in DIR/node-N.key.",
     flags_parse_switch, FLAGS_FIELD(struct dev_options, plaintext)},
    {"no-restart", NULL, NULL, "Do not restart a node that exits.", flags_parse_switch,
     FLAGS_FIELD(struct dev_options, no_restart)},
};

static const struct flags_command dev_command = {
    .name = "dev",
    .usage = "[--nodes N] [--data DIR] [--no-restart] [OPTION...]",
    .summary = "run a local cluster in the foreground",
    .details = "Each node is a separate skein serve process, and is restarted if it dies. On a\n"
               "terminal a table shows the nodes' state; otherwise each event is printed as a\n"
               "line. Ctrl-C or SIGTERM shuts the nodes down gracefully, keeps their data and\n"
               "exits with 0. The nodes inherit variables such as SKEIN_LOG_LEVEL (see skein\n"
               "serve --help). With SKEIN_USERS_FILE, also set SKEIN_USER and SKEIN_PASSWORD.",
    .rows = rows,
    .row_count = BASE_COUNT_OF(rows),
};

/* A port that somebody else has is better said once, here, than by a node again and again. */
static int
check_port(uint32_t port)
{
    struct skein_addr addr;
    char why[128];
    int rc = net_addr_parse("127.0.0.1:1", &addr, why);
    addr.port = (uint16_t)port;
    int handle = rc < 0 ? rc : skein_socket_listen(&addr, 1);
    if (handle < 0) {
        fprintf(stderr,
                "skein dev: port %" PRIu32 ": %s; stop the program that uses it (another skein "
                "dev?) or choose other ports with --base-port\n",
                port, skein_error_text(handle));
        return handle;
    }
    return skein_close(handle);
}

/* The key lies beside the node's directory, so that an emptied node comes back as itself. */
static int
prepare_key(struct dev_node *node)
{
    struct skein_key key;
    int rc = skein_key_load_why(&key, node->key_path, NULL);
    if (rc == -ENOENT) {
        rc = skein_key_generate(&key);
        if (rc == 0)
            rc = skein_key_store(&key, node->key_path);
    }
    if (rc == -EOPNOTSUPP) { /* a build without TLS */
        node->dev->options.plaintext = true;
        return 0;
    }
    if (rc < 0) {
        fprintf(stderr, "skein dev: %s: %s\n", node->key_path, key_error_text(rc));
        return rc;
    }
    skein_public_key_format(&key.public_key, node->key);
    skein_key_wipe(&key);
    return 0;
}

static int
prepare(struct dev *dev)
{
    int rc = 0;
    for (uint32_t i = 0; i < dev->options.nodes && rc == 0; i++) {
        rc = check_port(dev->options.base_port + i);
        if (rc == 0)
            rc = check_port(dev->options.base_port + DEV_PEER_PORT_OFFSET + i);
        if (rc == 0)
            rc = check_port(dev->options.base_port + DEV_METRICS_PORT_OFFSET + i);
    }
    if (rc < 0)
        return rc;
    rc = skein_file_mkdir(dev->options.data_dir, 0700);
    if (rc < 0 && rc != -EEXIST) {
        fprintf(stderr,
                "skein dev: %s: cannot be created: %s; choose another folder with --data (its "
                "parent must exist)\n",
                dev->options.data_dir, skein_error_text(rc));
        return rc;
    }
    for (uint32_t i = 0; i < dev->options.nodes; i++) {
        rc = dev_node_init(&dev->nodes[i], dev, i + 1);
        if (rc == 0) {
            rc = dev_log_open(&dev->nodes[i]);
            if (rc >= 0)
                rc = close(rc);
        }
        if (rc < 0) {
            fprintf(stderr,
                    "skein dev: %s: cannot be written: %s; choose another folder with --data\n",
                    dev->nodes[i].log_path, skein_error_text(rc));
            return rc;
        }
        rc = dev->options.plaintext ? 0 : prepare_key(&dev->nodes[i]);
        if (rc < 0)
            return rc;
    }
    return 0;
}

static void
stop(struct dev *dev)
{
    if (dev->stopping) {
        for (uint32_t i = 0; i < dev->options.nodes; i++)
            dev_node_kill(&dev->nodes[i]);
        return;
    }
    dev_event(dev, "stopping (again: at once)");
    dev->stopping = true;
    skein_wake_all(&dev->changed);
    for (uint32_t i = 0; i < dev->options.nodes; i++)
        skein_wake_all(&dev->nodes[i].changed);
}

static void
watch_signals(void *arg)
{
    struct dev *dev = arg;
    struct skein_signal signal;
    while (skein_signals_next(dev->signals, &signal, SKEIN_NEVER) == 0)
        stop(dev);
}

static int
dev_main(void *arg)
{
    struct dev *dev = arg;
    struct skein_scope scope, watch;
    if (prepare(dev) < 0)
        return 1;
    skein_scope_init(&scope);
    skein_scope_init(&watch);
    skein_waitq_init(&dev->changed);
    dev_event(dev, "starting %" PRIu32 " node%s, data in %s", dev->options.nodes,
              dev->options.nodes > 1 ? "s" : "", dev->options.data_dir);
    int rc = skein_spawn(&watch, "signals", watch_signals, dev, SKEIN_STACK_SMALL);
    for (uint32_t i = 0; i < dev->options.nodes && rc == 0; i++)
        rc = skein_spawn(&scope, "node", dev_node_run, &dev->nodes[i], SKEIN_STACK_SMALL);
    if (rc == 0)
        rc = skein_spawn(&scope, "status", dev_status_run, dev, SKEIN_STACK_SMALL);
    if (rc < 0) {
        fprintf(stderr, "skein dev: %s\n", skein_error_text(rc));
        stop(dev);
    }
    skein_scope_join(&scope);
    skein_scope_cancel(&watch);
    skein_scope_join(&watch);
    return rc < 0 ? 1 : 0;
}

/* The nodes inherit the environment, and with it perhaps a configuration file and a password. This
 * process then needs the password too, to ask them for their state. */
static int
run(struct dev *dev)
{
    struct kv_settings inherited;
    const struct kv_access_options *access = &inherited.store.server.access;
    struct nodes nodes = {.count = 1};
    /* Without the nodes' flags this has problems. Any real ones the nodes will report. */
    (void)!serve_load(&inherited, 0, NULL);
    if (access->password) {
        nodes.access.password = access->password;
    } else if (access->password_file) {
        nodes.access.password_file = access->password_file;
    } else if (access->users_file && getenv("SKEIN_PASSWORD")) {
        nodes.access.password = getenv("SKEIN_PASSWORD");
        nodes.access.user = getenv("SKEIN_USER");
    }
    int status = nodes_run("dev", &nodes, dev_main, dev);
    skein_config_close(inherited.node.config);
    return status;
}

int
cmd_dev(int argc, char **argv)
{
    static const int signals[] = {SIGTERM, SIGINT, SIGHUP};
    struct dev dev = {0};
    char **arguments;
    int count;
    enum flags_outcome outcome =
        flags_parse(&dev_command, argc - 1, argv + 1, &dev.options, &arguments, &count);
    if (outcome != FLAGS_RUN)
        return flags_exit(outcome);
    int rc = skein_signals_open(&dev.signals, signals, BASE_COUNT_OF(signals));
    if (rc < 0) {
        fprintf(stderr, "skein dev: signals: %s\n", skein_error_text(rc));
        return 1;
    }
    dev.terminal = isatty(STDOUT_FILENO) == 1;
    int status = run(&dev);
    skein_signals_close(dev.signals);
    return status;
}
