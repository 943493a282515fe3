/* SPDX-License-Identifier: Apache-2.0 */
#ifndef SIM_COMMANDS_H
#define SIM_COMMANDS_H

#include "kv/admin/admin.h"
#include "kv/sim/cluster.h"

/*
 * Clients that send every command of the store, beside those whose history is checked
 * (docs/design/testing.md). Without plan.commands they only open the reference.
 *
 *   generate.c   random commands, from the command table
 *   reference.c  unreplicated machines, against which replies and states are compared
 *   model.lua    a second implementation of most commands, which runs as a script
 *   commands.c   the clients, and what they do in turn
 *   exchange.c   their connections
 *   turn_*.c     what each kind of turn sends and checks
 */

/* sim_commands_open - before the nodes start. */
void sim_commands_open(struct sim_cluster *cluster);
/* sim_commands_close - after the world is closed. */
void sim_commands_close(struct sim_cluster *cluster);
/* sim_commands_on_start - complete the options of a process on @host. */
void sim_commands_on_start(struct sim_cluster *cluster, struct sim_host *host,
                           struct kv_node_options *options);
/* sim_commands_serve_api - once @kv is open; HTTP only with plan.api. **Returns** as kv_admin_open.
 */
int sim_commands_serve_api(struct sim_node *node, struct kv_admin *api,
                           struct kv_node *kv) SKEIN_MUST_CHECK;
/* sim_commands_spawn - on the clients' host. They end when the workload stops. */
void sim_commands_spawn(struct sim_cluster *cluster, struct skein_scope *scope);
bool sim_commands_done(const struct sim_cluster *cluster);
/* sim_commands_checked_count - replies and states that were compared with the reference's. */
uint64_t sim_commands_checked_count(const struct sim_cluster *cluster);

#endif
