/* SPDX-License-Identifier: Apache-2.0 */
/* skein setup backups: the files of the machine that takes the backups. */
#include "app/setup/folder/backups.h"

#include <stdio.h>
#include <string.h>
#include <strings.h>

#include "app/setup/folder/revision.h"
#include "app/manage/call.h"
#include "app/setup/setup.h"
#include "skein/file.h"

#define CERTIFICATE_VARIABLE "SKEIN_CLIENT_TLS_CERT"
#define KEY_VARIABLE "SKEIN_CLIENT_TLS_KEY"
#define KEY_SHOWN_BYTES 62 /* all of a classic key of age */

static bool
copy_secret(const struct folder *folder, const char *from, const char *name)
{
    return folder_copy(folder, from, folder_secret(folder, FOLDER_BACKUPS, name).text);
}

static bool
name_secret(const struct folder *folder, const char *variable, const char *name)
{
    return folder_set(folder, FOLDER_BACKUP_ENV, variable,
                      folder_credential(folder, FOLDER_BACKUPS, name).text);
}

bool
setup_write_backup_login(const struct folder *folder)
{
    if (!folder_has(folder, FOLDER_BACKUP_SECRETS))
        return true;
    if (!copy_secret(folder, folder_password_name(folder), FOLDER_PASSWORD) ||
        !copy_secret(folder, FOLDER_AUTHORITY, FOLDER_AUTHORITY))
        return false;
    if (folder->kind != FOLDER_STORE || !folder_has(folder, OWN_KEY) ||
        !folder_has(folder, FOLDER_BACKUP_ENV))
        return true;
    /* The operator may have named another certificate. */
    bool has_one = folder_setting(folder, FOLDER_BACKUPS, "client-tls-cert").text[0];
    return copy_secret(folder, OWN_CERTIFICATE, OWN_CERTIFICATE) &&
           copy_secret(folder, OWN_KEY, OWN_KEY) &&
           (has_one || (name_secret(folder, KEY_VARIABLE, OWN_KEY) &&
                        name_secret(folder, CERTIFICATE_VARIABLE, OWN_CERTIFICATE)));
}

static bool
import_secret(const struct folder *folder, const char *path, const char *variable, const char *name)
{
    struct lines lines;
    int rc = lines_load(&lines, path);
    bool ok = rc == 0 || folder_say(folder, "%s: %s", path, skein_error_text(rc));
    ok = ok &&
         folder_write_lines(folder, folder_secret(folder, FOLDER_BACKUPS, name).text, &lines) &&
         name_secret(folder, variable, name);
    lines_deinit(&lines);
    return ok;
}

/* The folder's own certificate is better than the operator's, which may be revoked when they leave.
 */
static bool
provide_certificate(struct setup *setup)
{
    const struct folder *folder = &setup->folder;
    const struct setup_options *options = &setup->options;
    bool is_named = options->tls_certificate && options->tls_key;
    if (!folder_needs_certificate(folder) || (!is_named && folder_has(folder, OWN_KEY)))
        return true;
    struct folder_text trusted =
        folder_path_for(folder, folder->machines.list[0].node, "tls-client-ca");
    bool can_issue = setup_open_authority(setup);
    if (!is_named || (can_issue && authority_is_listed(&setup->authority, trusted.text)))
        return can_issue && setup_issue_own(setup, false);
    printf(
        "The backup job logs in with a copy of %s; repeat this command when that file changes.\n",
        options->tls_certificate);
    return import_secret(folder, options->tls_key, KEY_VARIABLE, "client.key") &&
           import_secret(folder, options->tls_certificate, CERTIFICATE_VARIABLE, "client.pem");
}

/* The operator may have added further recipients. With a new key they go, because nothing tells
 * which of them is the key that was replaced, and that may have leaked. */
static void
set_recipient(struct lines *env, const char *recipient)
{
    struct lines_variable old;
    struct lines keys =
        backups_recipients(lines_get(env, "BACKUP_RECIPIENTS", &old) ? old.value : "");
    if (!lines_contain(&keys, recipient)) {
        lines_set(env, "BACKUP_RECIPIENTS", NULL);
        lines_set(env, "BACKUP_RECIPIENTS", recipient);
        printf("New backups are encrypted only for " BACKUPS_KEY ", %.*s.\n", KEY_SHOWN_BYTES,
               recipient);
        for (size_t i = 0; i < keys.count; i++)
            if (strncmp(keys.list[i], "age1", strlen("age1")) == 0)
                printf("The key %.*s CAN NO LONGER READ them. Keep it for the earlier backups, or "
                       "add it\n"
                       "to BACKUP_RECIPIENTS in " FOLDER_BACKUP_ENV " again.\n",
                       KEY_SHOWN_BYTES, keys.list[i]);
    }
    lines_deinit(&keys);
}

static bool
write_env(const struct folder *folder, const char *place, const char *recipient)
{
    struct lines env = {0};
    if (folder_has(folder, FOLDER_BACKUP_ENV) && !folder_load(folder, FOLDER_BACKUP_ENV, &env))
        return false;
    lines_unfold(&env);
    lines_set(&env, "SKEIN_CONNECT", folder_connect(folder, false).text);
    lines_set(&env, "SKEIN_TLS_CA",
              folder_credential(folder, FOLDER_BACKUPS, FOLDER_AUTHORITY).text);
    lines_set(&env, "SKEIN_PASSWORD_FILE",
              folder_credential(folder, FOLDER_BACKUPS, FOLDER_PASSWORD).text);
    if (folder_has(folder, BACKUPS_RCLONE_CONFIG))
        lines_set(&env, "RCLONE_CONFIG",
                  folder_credential(folder, FOLDER_BACKUPS, BACKUPS_RCLONE_CONFIG).text);
    lines_set(&env, "BACKUP_TO", place);
    set_recipient(&env, recipient);
    bool ok = folder_write_lines(folder, FOLDER_BACKUP_ENV, &env);
    lines_deinit(&env);
    return ok;
}

static bool
check_arguments(struct setup *setup)
{
    struct folder *folder = &setup->folder;
    const char *host = setup->arguments[0], *place = setup->arguments[1];
    const char *running = admin_text(json_object_get(setup->view, "backup_files"), "revision");
    if (!folder_parse_host(host, strlen(host), folder->backup_host))
        return folder_say(folder, "\"%.64s\" is not a host name or IP address", host);
    if (backups_check_destination(place) || strpbrk(place, "'\n\r") || strlen(place) > 1000)
        return folder_say(
            folder,
            "the destination of backups must be REMOTE:PATH for rclone, or an absolute folder");
    if (place[0] != '/' && place[0] != ':' && !folder_has(folder, BACKUPS_RCLONE_CONFIG))
        return folder_say(folder, "set up the remote in the folder first, with: rclone config "
                                  "--config " BACKUPS_RCLONE_CONFIG);
    /* This copy is from before the backups were set up. */
    if (running[0] && !folder_has(folder, FOLDER_BACKUP_ENV) && !setup->options.force &&
        revision_lacks_edit(folder, FOLDER_BACKUPS, running))
        return revision_refuse(folder, FOLDER_BACKUPS);
    return true;
}

bool
setup_backups(struct setup *setup)
{
    struct folder *folder = &setup->folder;
    struct folder_list recipient = backups_own_recipient(folder);
    struct folder_text dir = folder_path(folder, FOLDER_BACKUP_SECRETS);
    const struct folder_text former_host = folder_format("%s", folder->backup_host);
    if (!check_arguments(setup))
        return false;
    if (!recipient.text[0])
        return folder_say(folder, "backups need an encryption key from age-keygen; create it in "
                                  "the folder with: age-keygen -o " BACKUPS_KEY);
    int rc = skein_file_make_path(dir.text, 0700);
    if (rc < 0)
        return folder_say(folder, "cannot make %s: %s", dir.text, skein_error_text(rc));
    if ((folder_has(folder, BACKUPS_RCLONE_CONFIG) &&
         !copy_secret(folder, BACKUPS_RCLONE_CONFIG, BACKUPS_RCLONE_CONFIG)) ||
        !write_env(folder, setup->arguments[1], recipient.text) ||
        !setup_write_backup_login(folder) || !provide_certificate(setup) || !folder_save(folder) ||
        !served_prepare(folder, setup->view) || !backups_check(folder))
        return false;
    struct lines differences = served_compare(folder, FOLDER_BACKUPS, setup->view);
    for (size_t i = 0; i < differences.count; i++)
        printf("%s\n", differences.list[i]);
    lines_deinit(&differences);
    bool has_job = strcasecmp(former_host.text, folder->backup_host) == 0;
    setup->refreshes_shipper = has_job && !setup->options.offline;
    setup_print_next(folder, setup->refreshes_shipper
                                 ? "If the shipper does not run yet, start it"
                                 : "To ship the history, with a backup every day");
    setup_print_backup_steps(folder);
    if (former_host.text[0] && !setup->refreshes_shipper) /* it reads its files when it starts */
        printf("  ssh root@%s systemctl restart skein-ship\n",
               folder_bare_host(folder->backup_host).text);
    return true;
}
