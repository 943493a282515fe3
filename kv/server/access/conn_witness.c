/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The local commands that a witness refuses (kv/server/access/login.h). It has no keys, users or
 * scripts and gets no messages, so it would confirm what it cannot do, or describe an empty
 * cluster. It cannot judge a client by the cluster's users either, so it must not act on other
 * nodes for one. Its replica refuses the commands of the state machine.
 */
#include "kv/command/command.h"
#include "kv/server/nodes/fanout.h"
#include "kv/server/local.h"

/* A sentinel's client subscribes to +switch-master, which each node publishes itself, and perhaps
 * to other events of a sentinel. */
static bool
subscribes_to_sentinel(const struct kv_arg *argv, uint32_t argc)
{
    bool has_switch = false;
    for (uint32_t i = 1; i < argc; i++) {
        if (argv[i].count == 0 || (argv[i].data[0] != '+' && argv[i].data[0] != '-'))
            return false;
        has_switch |= kv_local_is(&argv[i], "+switch-master");
    }
    return has_switch;
}

const char *
kv_conn_witness_lacks(const struct kv_conn *conn, const struct kv_command *command)
{
    const struct kv_arg *argv = conn->parser.argv;
    uint32_t argc = conn->parser.argc;
    if (!conn->server->options.is_witness || command->kind != KV_LOCAL ||
        !kv_command_arity_ok(command, argc) ||
        (command->subcommands && argc > 1 && kv_local_is(&argv[1], "help")))
        return NULL;
    switch (command->needs) {
    case KV_NEEDS_DATA:
        return "holds no data";
    case KV_NEEDS_MESSAGES:
        return command->channels && subscribes_to_sentinel(argv, argc) ? NULL : "gets no messages";
    case KV_NEEDS_SCRIPTS:
        return "runs no scripts";
    case KV_NEEDS_USERS:
        if (kv_subcommand_is_among(argv[1], "cat genpass log whoami"))
            return NULL;
        return "has none of the cluster's users";
    case KV_NEEDS_CLIENTS:
        if (kv_local_is(&argv[1], "tracking"))
            return argc > 2 && kv_local_is(&argv[2], "off") ? NULL : "holds no data";
        if (kv_fanout_is_on(conn->server) &&
            kv_subcommand_is_among(argv[1], "kill list pause unblock unpause"))
            return "cannot act on the other nodes' clients";
        return NULL;
    default:
        return NULL;
    }
}
