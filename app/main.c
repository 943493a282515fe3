/* SPDX-License-Identifier: Apache-2.0 */
#include <signal.h>
#include <stdio.h>
#include <string.h>

#include "app/commands.h"
#include "app/flags.h"
#include "core/backend/descriptor.h"

struct command {
    const char *name;
    int (*run)(int argc, char **argv);
    const char *summary;
    const char *heading; /* begins a group in the help */
};

static const struct command commands[] = {
    {"dev", cmd_dev, "run a local cluster in the foreground", "Running a cluster"},
    {"serve", cmd_serve, "run one node of a cluster"},
#ifdef SKEIN_HAVE_SETUP
    {"setup", cmd_setup, "make and renew a secure cluster's certificates, keys and files"},
#endif
    {"status", cmd_status, "show the state of each node, and the cluster's health"},
    {"cluster", cmd_cluster, "list or change the members, leaders, partitions and settings"},
    {"backup", cmd_backup, "save, ship, check and restore backups"},
    {"undo", cmd_undo, "put back the keys that a wrong write has deleted or changed"},
#ifdef SKEIN_HAVE_FOLLOW
    {"follow", cmd_follow, "copy a running Redis or Valkey, and keep up with its writes"},
#endif
    {"get", cmd_get, "print the value of a key", "Reading and writing keys"},
    {"set", cmd_set, "set a key to a value"},
    {"del", cmd_del, "delete keys"},
    {"top", cmd_top, "watch the nodes, throughput, latency and events", "Watching and managing"},
    {"events", cmd_events, "follow elections, members, snapshots and other events"},
    {"rows", cmd_rows, "browse the tables of a typed service"},
    {"outbox", cmd_outbox, "list, retry or drop the failed messages of a service"},
    {"metrics", cmd_metrics, "print the metrics of a node"},
    {"api", cmd_api, "call the management API: tokens, roles, backups and more"},
    {"log", cmd_log, "inspect or verify a node's write-ahead log"},
    {"config", cmd_config, "check, show or convert a configuration file", "Setting up"},
    {"key", cmd_key, "make or show the key that identifies a node"},
    {"iotune", cmd_iotune, "measure a disk, for skein serve --io-properties"},
    {"completion", cmd_completion, "print a completion script for bash, zsh or fish"},
    {"version", cmd_version, "print the version, kernel and available backends"},
    {"relay", cmd_relay, "forward encrypted packets between nodes behind NATs", "Networking"},
#ifdef SKEIN_HAVE_MSG
    {"msg", cmd_msg, "send and receive messages, also with msg-rs, nng and ZeroMQ"},
#endif
    {"sim", cmd_sim, "simulate clusters deterministically from seeds", "Testing"},
    {"chaos", cmd_chaos, "inject faults into a local cluster and check its history"},
    {"bench", cmd_bench, "load a RESP, HTTP, gRPC or messaging server and measure it"},
    {"netem", cmd_netem, "emulate a network with delay, loss and partitions"},
    {"check-history", cmd_check_history, "check a history of clients for linearizability"},
    {"snapshot", cmd_snapshot, "save, verify, restore or load a backup", "Beneath backup and undo"},
    {"history", cmd_history, "list, keep, erase or export the recent writes"},
};

void
commands_describe(void (*visit)(const struct flags_command *command))
{
    flags_divert_help(visit);
    for (size_t i = 0; i < BASE_COUNT_OF(commands); i++) {
        char name[32], help[] = "--help";
        snprintf(name, sizeof(name), "%s", commands[i].name);
        (void)commands[i].run(2, (char *[]){name, help, NULL});
    }
    flags_divert_help(NULL);
}

static void
print_help(FILE *to)
{
    fprintf(to, "skein - a replicated, linearizable, Redis-compatible key-value store\n\n"
                "usage: skein COMMAND [ARGUMENT...]\n\n"
                "Examples:\n"
                "  $ skein dev                   # three nodes on this machine\n"
                "  $ skein set greeting hello    # in another terminal\n");
    for (size_t i = 0; i < BASE_COUNT_OF(commands); i++) {
        if (commands[i].heading)
            fprintf(to, "\n%s:\n", commands[i].heading);
        fprintf(to, "  %-13s  %s\n", commands[i].name, commands[i].summary);
    }
    fprintf(to,
            "\nskein COMMAND -h shows the common options, and skein help COMMAND all of them.\n");
}

/* **Returns** @status, or FLAGS_EXIT_OUTPUT if the command succeeded but its standard output could
 * not be written. */
static int
finish(const char *name, int status)
{
    bool whole = fflush(stdout) == 0 && !ferror(stdout);
    if (whole || status != 0)
        return status;
    fprintf(stderr, "skein %s: standard output cannot be written\n", name);
    return FLAGS_EXIT_OUTPUT;
}

int
main(int argc, char **argv)
{
    /* A client that hangs up must cause an error code, not a signal. */
    signal(SIGPIPE, SIG_IGN);
    /* Reset SIGCHLD, because if it was inherited as ignored, the kernel would discard the exit
     * status of children. */
    signal(SIGCHLD, SIG_DFL);
    descriptor_hold_standard();
    if (argc < 2) {
        print_help(stderr);
        return FLAGS_EXIT_USAGE;
    }
    char help[] = "--help";
    if (argc > 2 && strcmp(argv[1], "help") == 0) {
        argv[1] = argv[2];
        argv[2] = help;
    }
    const char *name = argv[1];
    if (strcmp(name, "--help") == 0 || strcmp(name, "-h") == 0 || strcmp(name, "help") == 0) {
        print_help(stdout);
        return finish("--help", 0);
    }
    if (strcmp(name, "--version") == 0)
        name = "version";
    for (size_t i = 0; i < BASE_COUNT_OF(commands); i++)
        if (strcmp(name, commands[i].name) == 0)
            return finish(name, commands[i].run(argc - 1, argv + 1));
    fprintf(stderr, "skein: no such command: \"%.64s\"; skein --help lists them\n", name);
    return FLAGS_EXIT_USAGE;
}
