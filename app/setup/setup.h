/* SPDX-License-Identifier: Apache-2.0 */
#ifndef APP_FOLDER_SETUP_H
#define APP_FOLDER_SETUP_H

#include "app/setup/folder/authority.h"

/* skein setup: what its files share. Errors are reported as in folder.h. */

#define SETUP_SETTINGS_MAX 64
/* A value of --set that begins so names a file of the machine's secrets. */
#define SETUP_SECRET "secret:"
#define OWN_CERTIFICATE "client-" FOLDER_CLIENT ".pem"
#define OWN_KEY "client-" FOLDER_CLIENT ".key"

struct setup_settings {
    const char *list[SETUP_SETTINGS_MAX]; /* NAME=VALUE */
    uint32_t count;
};

/* A text is NULL and a port 0 if it was not given. */
struct setup_options {
    const char *context, *program, *env_prefix, *names;
    const char *ca_certificate, *ca_key, *ca_password_file;
    const char *tls_certificate, *tls_key; /* for logging in */
    uint32_t client_port, peer_port, http_port, days;
    struct setup_settings settings;
    bool offline, finish, force, renews_authority;
    uint64_t timeout_ns;
};

struct setup {
    struct setup_options options;
    const char *action;
    char **arguments; /* after the action */
    int argument_count;
    struct folder folder;
    struct authority authority;
    struct folder_machines members; /* empty unless the cluster has answered */
    json_t *view;                   /* of revision.h, or NULL */
    bool refreshes_shipper;         /* no rolling restart will give the shipper its new files */
};

/* ---- machine.c: one machine's files ---- */

/* machine_check_setting - whether @text is a NAME=VALUE that --set may give. */
bool machine_check_setting(const struct folder *folder, const char *text);
/* machine_make - write the files of a machine that is not in use, and fill in its key. It keeps a
 * node key that it has, and gets the settings and users that all of @models have. */
bool machine_make(const struct setup *setup, const struct folder_machines *models,
                  struct folder_machine *machine);
void machine_delete(const struct folder *folder, uint32_t node);
/* machine_has_files - whether any of them exists. */
bool machine_has_files(const struct folder *folder, uint32_t node);
bool machine_issue(const struct setup *setup, const struct folder_machine *machine);
/* machine_write_revoked - give it the folder's revocation list, if there is one. */
bool machine_write_revoked(const struct folder *folder, uint32_t node);
bool machine_write_key(const struct folder *folder, uint32_t node);
/* machine_recover_passwords - write each password file that the folder has lost, but whose password
 * the machines' files still have. A missing file must not lock anybody out. */
bool machine_recover_passwords(const struct folder *folder);
/* machine_has_users - whether the node's list of users, if it needs one, is in the folder. */
bool machine_has_users(const struct folder *folder, uint32_t node);
/* machine_write_passwords - make it accept the folder's passwords, the old ones included. */
bool machine_write_passwords(const struct folder *folder, uint32_t node);

/* ---- plan.c: the machines that a command makes ---- */

struct plan {
    struct folder_machines machines;
    bool is_resumed; /* the same command was interrupted, and may have left files of them */
    bool is_listed;  /* it had even saved the folder's list with them */
};

/* plan_is_interrupted - whether the unfinished command of the folder is this one. */
bool plan_is_interrupted(const struct setup *setup);
/* plan_begin - check and number the machines of @words, and record the command as unfinished. */
bool plan_begin(const struct setup *setup, char **words, int count, struct plan *out_plan);
/* plan_make - write their files, and put them into the folder's list, which the caller saves. */
bool plan_make(struct setup *setup, struct plan *plan);
/* plan_end - record the command as finished, after its last output. */
bool plan_end(const struct folder *folder);

/* ---- the actions, which run in a fiber ---- */

typedef bool setup_action_fn(struct setup *setup);
setup_action_fn setup_new, setup_add, setup_replace, setup_remove; /* members.c */
setup_action_fn setup_show, setup_commands;                        /* show.c */
setup_action_fn setup_renew, setup_keys, setup_passwords, setup_client,
    setup_revoke;              /* secrets.c */
setup_action_fn setup_backups; /* backups.c */

/* setup_name_strays - warn of files that look like passwords, but that nothing reads. */
void setup_name_strays(const struct folder *folder);
bool setup_make_password(const struct folder *folder, const char *name);
bool setup_issue_client(const struct setup *setup, const char *name);
/* setup_issue_own - issue the folder's own client certificate if it @is_due, or is needed and
 * missing. */
bool setup_issue_own(const struct setup *setup, bool is_due);
/* setup_write_backup_login - give the backups, if there are any, the folder's present credentials.
 */
bool setup_write_backup_login(const struct folder *folder);
/* setup_open_authority - for an action that does not always issue certificates. */
bool setup_open_authority(struct setup *setup);
/* setup_find_host - the machine that an argument names. */
const struct folder_machine *setup_find_host(const struct setup *setup, const char *host);
/* setup_print_next - announce commands for the operator, who has to be in the folder for them. */
void setup_print_next(const struct folder *folder, const char *purpose);
void setup_print_admission(const struct folder *folder, const struct folder_machines *machines);
void setup_print_backup_steps(const struct folder *folder);

#endif
