/* SPDX-License-Identifier: Apache-2.0 */
#ifndef APP_FOLDER_REMOTE_H
#define APP_FOLDER_REMOTE_H

#include "app/setup/folder/folder.h"
#include "base/wire.h"
#include "skein/process.h"

/* The operator's own commands for reaching a machine, which the folder remembers, and running them.
 * Errors are reported as in folder.h, and everything needs a fiber. */

#define REMOTE_FILE "commands"

enum remote_command {
    REMOTE_COPY,
    REMOTE_STOP,
    REMOTE_START,
    REMOTE_RUN,
    REMOTE_DATA,
    REMOTE_COUNT
};

struct remote {
    struct folder_text commands[REMOTE_COUNT]; /* REMOTE_DATA is a path, with $NODE in it */
};

/* remote_load - what the folder remembers, and for the rest rsync, ssh and systemctl. */
bool remote_load(struct remote *out_remote, const struct folder *folder);
/* remote_store - remember @text under @name, such as "copy". An empty one restores the default. */
bool remote_store(const struct folder *folder, const char *name, const char *text);
/* remote_print - the commands before @end. */
void remote_print(const struct remote *remote, enum remote_command end, FILE *to);
struct folder_text remote_data_dir(const struct remote *remote, uint32_t node);
/* remote_quote - @text as one word for a shell. */
struct folder_text remote_quote(const char *text);

/* remote_export - set the variables of the next commands. @folder may be NULL. The values are never
 * part of a command's text, so the shell cannot run them. */
void remote_export(const struct folder *folder, uint32_t node, const char *host);

/* remote_export_inside - the same for a remembered command, which runs in the folder. So it means
 * the same from anywhere, and the spaces of the folder's path do not split $FILES. */
void remote_export_inside(const struct folder *folder, uint32_t node, const char *host);

/* remote_refresh_shipper - give the backups' machine its files, and restart skein-ship if it runs,
 * because systemd copies a unit's secrets only when it starts. @enables: start it in any case.
 * The nodes serve whatever happens here, so a failure is only reported. */
void remote_refresh_shipper(const struct remote *remote, const struct folder *folder, bool enables,
                            FILE *progress);

struct shell {
    const char *command;
    const char *input;                /* a file for standard input; NULL: our own */
    struct folder_list *output;       /* gets the end of standard output; NULL: it is shown */
    struct wire_writer *whole_output; /* instead: gets all of standard output */
    bool shows_as_error;              /* because our standard output is for JSON */
    struct skein_signals *signals;    /* any of these ends the command; may be NULL */
    const char *dir;                  /* where it runs; NULL: here */
    /* After shell_run. */
    int status;             /* -1 unless it has exited */
    struct folder_text why; /* such as "exited with 3" */
};

/* shell_run - run the command with sh. It prints nothing itself. **Returns** whether it succeeded.
 */
bool shell_run(struct shell *shell);

#endif
