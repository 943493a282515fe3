/* SPDX-License-Identifier: Apache-2.0 */
#ifndef NODE_PROCESS_H
#define NODE_PROCESS_H

#include <stdbool.h>
#include <stddef.h>

#include "cluster/history/replay.h"
#include "config/help.h"
#include "node/machine.h"
#include "node/node.h"
#include "skein/backend.h"
#include "skein/log.h"

/* node_process_run - start the runtime, and run @node, whose service and settings are set, until a
 * signal or a failure. Call it on the main thread, before any other thread exists.
 * @program: begins the messages, as "skein serve". **Returns** the exit status. */
int node_process_run(struct node *node, const char *program);

/* node_print_check - print the problems and the unknown variables of a loaded configuration.
 * **Returns** the exit status: 0, or EX_DATAERR if a node would not start. */
int node_print_check(const char *lead, const struct skein_config *config);

/* ---- help.c ---- */

/* How the help of every node, the store's or a service's, arranges the rows of settings.c. */
extern const struct help_common node_help_common[];
extern const struct help_section node_help_sections[];

/* ---- log_output.c ---- */

/* How a node's process writes its log to standard error. All shards read it, and none changes it.
 */
struct node_log_output {
    struct skein_log_sink plain;
};

/* node_log_output_init - **Returns** a sink that borrows @output. */
struct skein_log_sink node_log_output_init(struct node_log_output *output, bool is_json);

/* node_log_output_divert - before that, offer each line of this process to @take first, which
 * returns whether it has dealt with the line. */
void node_log_output_divert(bool (*take)(const char *line, size_t line_bytes));

/* ---- owner.c ---- */

/*
 * node_restore_owner - after root has run an offline command on a data directory that belongs to
 * another user, give root's files in it to that user, whose node could not read them otherwise.
 * It blocks, and runs outside the shard. **Returns** the command's exit @status, or 1 after
 * printing what to do if the owner cannot be changed.
 */
int node_restore_owner(const char *program, const char *data_dir, int status);

/* ---- put_back.c ---- */

/*
 * node_put_back - the command put-back: undo the quarantines in the directory of a stopped node,
 * whatever its state machine. Each replica is judged by itself (replica/recovery/put_back.h). It
 * prints what it has done or refused, runs on a fiber and suspends.
 * **Returns** the exit status: 1 if anything was refused or failed, else 0.
 */
int node_put_back(const char *program, const char *data_dir, bool force, bool json);

/* ---- replay.c ---- */

/* A service's side of a restore to a point in time (docs/design/recovery.md). */

/* node_replay - write the state at @moment, from the pieces at @history, as a backup at @path. The
 * file is complete or absent. With @lists_changes it is a journal of all writes since @moment.
 * Suspends. **Returns** as replay_backup. */
int node_replay(struct node_machine *machine, const char *history, const struct moment *moment,
                bool lists_changes, const char *path, struct replay_report *out_report,
                char out_why[512]) SKEIN_MUST_CHECK;

/* ---- runtime.c ---- */

/* The shards of a program. Both functions return the result of @main_fn, or 1 after printing a line
 * that begins with @program. @out_choice is filled in before @main_fn runs. */

/* node_run_one_shard - for a tool: run @main_fn on one shard, which has no runtime for skein_call.
 */
int node_run_one_shard(const char *program, struct skein_backend_options wanted,
                       struct skein_backend_choice *out_choice, int (*main_fn)(void *arg),
                       void *arg);

/* node_run_shards - run @main_fn on the first of @shard_count shards. 0 means one for each core, or
 * a single one if those cannot be started. */
int node_run_shards(const char *program, unsigned shard_count, struct skein_backend_options wanted,
                    struct skein_backend_choice *out_choice, int (*main_fn)(void *arg), void *arg);

#endif
