/* SPDX-License-Identifier: Apache-2.0 */
#ifndef SIM_USER_H
#define SIM_USER_H

#include "sim/world/world.h"
#include "skein/sim.h"

/* The inside of skein/sim.h: user.c has the machines and the phases, user_faults.c the trouble. */

#define USER_FAULTS_NS (30 * SECOND_NS) /* unless the options say otherwise */

struct user_node {
    struct skein_sim *sim;
    uint32_t number;
    struct sim_host *host;
    struct sim_event restart_event;
    bool is_disk_protected;
    uint64_t delayed_until_ns; /* a fault may hold its work up until then */
};

/* A node_main that returned an error. */
struct user_exit {
    uint32_t node; /* 0: none has */
    int result;
};

struct skein_sim {
    struct sim_world world;
    struct skein_sim_options options;
    struct skein_sim_result result;
    struct user_exit last_exit;
    struct user_node nodes[SKEIN_SIM_NODES_MAX];
    struct sim_host *workload;
    struct sim_event fault_event, calm_event;
    struct user_node *target; /* of the next fault; NULL: any */
    bool calm, done, failed;
    struct skein_log_sink *sink; /* the calling thread's; may be NULL */
    void *signal_stack;
    /* May change the machine, such as its disk, while it is down. NULL for users' programs. */
    void (*before_restart)(struct user_node *node);
};

/* user_node_crash - and it is started again later. @torn_per_mille: of the blocks that are in
 * flight, when the power goes. */
void user_node_crash(struct user_node *node, bool power_loss, uint32_t torn_per_mille);

/* user_log - print the log lines of all machines from now on. */
void user_log(struct skein_sim *sim);

/* user_log.c: before the first machine is added, for each machine, and after the last turn. */
void user_diagnostics_open(struct skein_sim *sim);
void user_diagnostics_add(struct skein_sim *sim, struct sim_host *host);
void user_diagnostics_close(struct skein_sim *sim);

/* user_marks.c: around a run. */
void user_marks_start(struct skein_sim *sim);
void user_marks_stop(void);
/* user_marks_watch_library - for the rest of this process, which has one thread, Skein's own marks
 * count in a hunt. With @aims, faults are also aimed at marks, and Skein's fault points fire. */
void user_marks_watch_library(bool aims);

/* user_fault_name - by the bit of enum skein_sim_fault. */
const char *user_fault_name(uint32_t kind);

/* The settings that can be turned off: the kinds of faults, and then the base rates. */
#define USER_SETTING_COUNT (SKEIN_SIM_FAULT_KINDS + 8)
const char *user_setting_name(uint32_t number);
bool user_setting_is_on(const struct skein_sim_options *options, uint32_t number);

void user_faults_start(struct skein_sim *sim);
/* user_faults_note_delay - a fault holds up work that @node has begun by now. */
void user_faults_note_delay(struct user_node *node);
/* user_faults_strike - the next fault comes at once, and is for @node. */
void user_faults_strike(struct user_node *node);
/* user_faults_end - all is mended. */
void user_faults_end(struct skein_sim *sim);

#endif
