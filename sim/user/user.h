/* SPDX-License-Identifier: Apache-2.0 */
#ifndef SIM_USER_H
#define SIM_USER_H

#include "base/hash/table.h"
#include "core/stand_in_cluster.h"
#include "core/story.h"
#include "sim/program/process.h"
#include "sim/world/world.h"
#include "skein/sim.h"

/* The internals of skein/sim.h. user.c has the machines and the phases, and user_faults.c the
 * faults. */

#define USER_FAULTS_NS (30 * SECOND_NS) /* the default duration of the faults */

struct user_node {
    struct skein_sim *sim;
    uint32_t number;
    struct sim_host *host;
    struct sim_event restart_event;
    bool is_disk_protected;
    uint64_t delayed_until_ns; /* until this time, a fault may be delaying the node's work */
    struct sim_process *process;
    char *command;          /* the command of the node's next start; NULL means node_main */
    int status;             /* the exit status of its last process, as a shell would show it */
    uint32_t failure_count; /* how many of its latest processes in a row exited with an error */
    char last_error[160];   /* the last line that the latest failed process wrote to stderr */
    /* What the test has asked for (user_direct.c). Random faults do not undo it. */
    struct user_orders {
        bool stays_down, is_stopping, restarts_at_once, is_disk_full;
        uint64_t paused_until_ns, sync_delay_ns;
    } orders;
    /* Its present process has met a failing disk or memory, or has been sent a signal. */
    bool has_excuse;
    bool has_lost_data;       /* that it had synced */
    uint32_t unexcused_count; /* of its exits with an error */
};

/* A node_main that returned an error. */
struct user_exit {
    uint32_t node; /* 0 if no node has failed */
    int result;
};

/* Bytes that last as long as the run, with a NUL after them. */
struct user_text {
    struct user_text *next;
    size_t count;
    char data[];
};

/* The nodes of setup.cluster. Without one, shared.node_count is 0. */
struct user_cluster {
    struct stand_in_cluster shared;
    bool is_busy;             /* a fiber of the workload is giving an order */
    uint32_t last_node;       /* that got one */
    struct user_text *answer; /* to the present order; NULL until there is one */
    int answer_rc;
    struct user_text *backup, *texts;
};

struct user_story {
    struct story shared;
    bool is_told;
    struct hash_table memories;
};

struct skein_sim {
    struct sim_world world;
    struct skein_sim_options options;
    struct skein_sim_result result;
    struct user_exit last_exit;
    struct user_node nodes[SKEIN_SIM_NODES_MAX];
    struct sim_host *workload;
    const struct skein_sim_setup *setup; /* may be NULL */
    struct sim_process *processes;       /* the nodes' processes, and then the workload's */
    char hosts[(SKEIN_SIM_NODES_MAX + 1) * (SIM_NAME_BYTES + 16)];
    struct sim_event fault_event, calm_event;
    struct user_node *target; /* the target of the next fault, or NULL for any node */
    uint32_t spared;          /* the number of setup.spared, or 0 */
    bool calm, done, failed;
    bool yields, reorders;       /* these bits are taken out of options.faults */
    struct skein_log_sink *sink; /* the calling thread's log sink; may be NULL */
    void *signal_stack;
    /* May change the machine, such as its disk, while it is down. NULL for users' programs. */
    void (*before_restart)(struct user_node *node);
    struct user_cluster cluster;
    struct user_story story;
};

/* user_node_crash - crash the node, which is restarted later. @torn_per_mille is the share of the
 * blocks in flight that a power loss tears. */
void user_node_crash(struct user_node *node, bool power_loss, uint32_t torn_per_mille);

/* user_node_start - start a node that is down. */
void user_node_start(struct user_node *node);

/* ---- user_setup.c ---- */

/* What skein_sim_main_with tells the runs in a child process. */
extern struct user_session {
    const struct skein_sim_setup *setup; /* for skein_sim_run in a program's `run` */
    bool is_quiet;                       /* the programs' output is dropped */
    /* Lines are logged whether or not the story is told, so that their arguments are evaluated in
     * every run of a seed. */
    bool logs;
    FILE *story;     /* for --story; else NULL */
    const char *key; /* of --key; else NULL */
} user_session;

/* user_setup_expand - copy @setup, with the @node_count nodes of its cluster as its first machines.
 * **Returns** false with the cause in @out_why. */
bool user_setup_expand(const struct skein_sim_setup *setup, uint32_t node_count,
                       struct skein_sim_setup *out_setup, char out_why[SKEIN_WHY_BYTES_MAX]);

/* user_setup_check - check @setup and load its programs. It sets options->node_count.
 * **Returns** false with the cause in @out_why. */
bool user_setup_check(const struct skein_sim_setup *setup, struct skein_sim_options *options,
                      char out_why[SKEIN_WHY_BYTES_MAX]);
/* user_setup_name - the name of a machine; the number after the last node's is the workload's.
 * **Returns** its command line, or NULL if it has none. */
const char *user_setup_name(const struct skein_sim_setup *setup, uint32_t node_count,
                            uint32_t number, char out_name[SIM_NAME_BYTES]);
/* user_setup_spared - the number of the machine that @setup spares, or 0. @setup may be NULL. */
uint32_t user_setup_spared(const struct skein_sim_setup *setup, uint32_t node_count);
/* user_command_problem - **Returns** what is wrong with a command line, or NULL. */
const char *user_command_problem(const char *line);
/* user_setup_add - give @host its process, and a node its command and files. */
void user_setup_add(struct skein_sim *sim, struct sim_host *host);
void user_setup_copy_files(struct skein_sim *sim, struct sim_disk *disk);

/* ---- user_cluster.c ---- */

void user_cluster_init(struct user_cluster *cluster, uint32_t node_count);
void user_cluster_deinit(struct user_cluster *cluster);

/* ---- user_story.c; its lines are dropped unless story.is_told ---- */

void user_story_init(struct user_story *story, bool has_trace, bool has_cluster);
void user_story_deinit(struct user_story *story);
/* user_story_tell - `tell` of core/story.h, for the running machine. */
uint64_t user_story_tell(const char *kind, uint64_t request, const void *data, size_t count,
                         const char *format, ...) __attribute__((format(printf, 5, 6)));
/* user_story_process - the node's process starts or ends, as @what says. */
void user_story_process(struct user_node *node, const char *what);
/* user_story_mark_restore - the workload restores the cluster, which concerns every key. */
void user_story_mark_restore(void);
/* user_story_log - @host has logged the line @text, which is without its newline. */
void user_story_log(struct sim_host *host, const char *text, size_t count);
/* user_story_print - print what runs have written to user_session.story. @key may be NULL. */
void user_story_print(FILE *file, const char *key);

/* user_draw - write the page for --html. @verdict is "passed" or the failure. */
void user_draw(FILE *trace, const struct skein_sim_setup *setup,
               const struct skein_sim_options *options, const struct skein_sim_result *result,
               const char *verdict, FILE *page);

/* user_log - print the log lines of all machines from now on. */
void user_log(struct skein_sim *sim);

/* Defined in user_log.c. Call these before the first machine is added, for each machine, and after
 * the last turn. */
void user_diagnostics_open(struct skein_sim *sim);
void user_diagnostics_add(struct skein_sim *sim, struct sim_host *host);
void user_diagnostics_close(struct skein_sim *sim);

/* Defined in user_marks.c. Call these before and after a run. */
void user_marks_start(struct skein_sim *sim);
void user_marks_stop(void);
/* user_marks_watch_library - make Skein's own marks count in a hunt, for the rest of this process,
 * which must have only one thread. With @aims, faults are also aimed at marks, and Skein's fault
 * points fire. */
void user_marks_watch_library(bool aims);

/* user_fault_name - the name of the fault whose bit in enum skein_sim_fault is @kind. */
const char *user_fault_name(uint32_t kind);

/* The settings that can be turned off: the kinds of faults, and then the base rates. */
#define USER_SETTING_COUNT (SKEIN_SIM_FAULT_KINDS + 8)
const char *user_setting_name(uint32_t number);
bool user_setting_is_on(const struct skein_sim_options *options, uint32_t number);

void user_faults_start(struct skein_sim *sim);
/* user_faults_may_fail_calls - whether the disk or the memory of @host is failing now. */
bool user_faults_may_fail_calls(struct sim_host *host);
/* user_faults_note_delay - record that a fault may delay the work that @node has begun so far. */
void user_faults_note_delay(struct user_node *node);
/* user_faults_strike - inject the next fault at once, and aim it at @node. */
void user_faults_strike(struct user_node *node);
/* user_faults_on_file_op - sometimes cut the power after a file operation that did not suspend, so
 * that a power loss can also strike in the middle of an SQLite statement. */
void user_faults_on_file_op(struct sim_process *process, const struct backend_op *op);
/* user_faults_keep_orders - restore the full disk or the pause that the test has asked for, in case
 * a random fault has ended it. */
void user_faults_keep_orders(struct user_node *node);
/* user_faults_end - heal all faults. */
void user_faults_end(struct skein_sim *sim);

#endif
