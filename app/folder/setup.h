/* SPDX-License-Identifier: Apache-2.0 */
#ifndef APP_FOLDER_SETUP_H
#define APP_FOLDER_SETUP_H

#include "app/folder/authority.h"

/* skein setup: what its files share. Errors are reported as in folder.h. */

#define SETUP_SETTINGS_MAX 64
#define SETUP_APP_PASSWORD "app.password"
#define SETUP_OLD_APP_PASSWORD "app-old.password"
/* A value of --set that begins so names a file of the machine's secrets. */
#define SETUP_SECRET "secret:"

struct setup_settings {
    const char *list[SETUP_SETTINGS_MAX]; /* NAME=VALUE */
    uint32_t count;
};

/* A text is NULL and a port 0 if it was not given. */
struct setup_options {
    const char *context, *program, *env_prefix, *names;
    const char *ca_certificate, *ca_key, *ca_password_file;
    uint32_t client_port, peer_port, http_port, days;
    struct setup_settings settings;
    bool offline, finish;
    uint64_t timeout_ns;
};

struct setup {
    struct setup_options options;
    char **arguments; /* after the action */
    int argument_count;
    struct folder folder;
    struct authority authority;
    struct folder_machines members; /* empty unless the cluster has answered */
};

/* ---- machine.c: one machine's files ---- */

/* machine_check_setting - whether @text is a NAME=VALUE that --set may give. */
bool machine_check_setting(const struct folder *folder, const char *text);
/* machine_make - write the files of a machine that has none, and fill in its key. It gets the
 * settings and users that all of @models have. After a failure, no file of it is left. */
bool machine_make(const struct setup *setup, const struct folder_machines *models,
                  struct folder_machine *machine);
/* machine_has_files - whether any of them exists. */
bool machine_has_files(const struct folder *folder, uint32_t node);
/* machine_data_dir - where its unit keeps the data. */
struct folder_text machine_data_dir(const struct folder *folder, uint32_t node);
bool machine_issue(const struct setup *setup, const struct folder_machine *machine);
bool machine_write_key(const struct folder *folder, uint32_t node);
/* machine_write_passwords - make it accept the folder's passwords, the old ones included. */
bool machine_write_passwords(const struct folder *folder, uint32_t node);

/* ---- the actions, which run in a fiber ---- */

typedef bool setup_action_fn(struct setup *setup);
setup_action_fn setup_new, setup_add, setup_replace, setup_remove, setup_show; /* members.c */
setup_action_fn setup_renew, setup_keys, setup_passwords, setup_client,
    setup_backups; /* secrets.c */

bool setup_make_password(const struct folder *folder, const char *name);
bool setup_issue_client(const struct setup *setup, const char *name);
/* setup_find_host - the machine that an argument names. */
const struct folder_machine *setup_find_host(const struct setup *setup, const char *host);
/* setup_print_next - announce commands for the operator, who has to be in the folder for them. */
void setup_print_next(const struct folder *folder, const char *purpose);
void setup_print_backup_steps(const struct folder *folder);

#endif
