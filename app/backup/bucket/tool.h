/* SPDX-License-Identifier: Apache-2.0 */
#ifndef APP_BUCKET_TOOL_H
#define APP_BUCKET_TOOL_H

#include "app/client/nodes.h"
#include "cluster/shipping/place.h"

/* For skein backup and skein undo: messages, questions, and other programs such as rclone. */

struct bucket_text {
    char text[4096];
};
struct bucket_text bucket_text(const char *format, ...) __attribute__((format(printf, 1, 2)));

/* ---- tool.c ---- */

/* tool_begin - set the @name with which messages begin. */
void tool_begin(const char *name);
/* tool_say - the `say` of a place, which may be NULL. */
void tool_say(struct place *place, enum place_priority priority, const char *text);
/* tool_error - say that as an error. **Returns** @status. */
int tool_error(int status, const char *format, ...) __attribute__((format(printf, 2, 3)));
/* tool_ask - the operator's answer in lower case; empty at the end of the input. */
struct bucket_text tool_ask(const char *question);
/* tool_find - whether PATH has @program. If it does, @out_path says where. */
bool tool_find(const char *program, struct bucket_text *out_path);
/* tool_time - @time_ms as the value of a flag such as --at. */
struct bucket_text tool_time(uint64_t time_ms);

struct tool {
    const char *argv[24];
    struct bytes input;
    struct wire_writer *output; /* gets standard output */
    bool shares_output;         /* with neither, standard output is dropped */
    struct wire_writer *errors; /* likewise; NULL: it shares ours */
    uint64_t deadline_ns;       /* 0: none */
};

/* tool_run - **Returns** the exit status; or, after saying why, a negative code. */
int tool_run(const struct tool *tool);
/* tool_text - what tool_run has collected. */
char *tool_text(struct wire_writer *collected);

/* ---- work.c ---- */

#define WORK_PREFIX ".skein-work."

/* work_run - call @run in a child process with a private folder in @parent, or with NULL in TMPDIR.
 * The folder is removed however the child ends. No shard may run yet. **Returns** the exit status,
 * in both processes. */
int work_run(const char *parent, int (*run)(void *arg, const char *folder), void *arg);

#endif
