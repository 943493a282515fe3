/* SPDX-License-Identifier: Apache-2.0 */
/* One machine's files for /etc/skein: its variables, its secrets, and for a service its unit. */
#include <errno.h>
#include <stdio.h>
#include <string.h>

#include "app/setup/setup.h"
#include "app/serve/serve.h"
#include "app/unit.h"
#include "base/mem.h"
#include "skein/file.h"

static const char *const endings[] = {"env", "secrets", "service"};

bool
machine_has_files(const struct folder *folder, uint32_t node)
{
    for (size_t i = 0; i < BASE_COUNT_OF(endings); i++)
        if (folder_has(folder, folder_file(folder, node, endings[i]).text))
            return true;
    return false;
}

void
machine_delete(const struct folder *folder, uint32_t node)
{
    for (size_t i = 0; i < BASE_COUNT_OF(endings); i++)
        (void)!skein_file_remove_tree(
            folder_path(folder, folder_file(folder, node, endings[i]).text).text);
}

static bool
says_data_node(const struct folder *folder, const struct lines *env)
{
    struct lines_variable variable;
    char why[SKEIN_WHY_BYTES_MAX];
    bool is_on = false;
    return lines_get(env, folder_variable(folder, "data-node").text, &variable) &&
           skein_option_switch(NULL, variable.value, &is_on, why) == 0 && is_on;
}

/* ---- secrets ---- */

bool
machine_write_revoked(const struct folder *folder, uint32_t node)
{
    return !folder_has(folder, FOLDER_REVOKED) ||
           folder_copy(folder, FOLDER_REVOKED, folder_secret(folder, node, FOLDER_REVOKED).text);
}

bool
machine_issue(const struct setup *setup, const struct folder_machine *machine)
{
    struct folder_text certificate = folder_secret(&setup->folder, machine->node, "tls.pem");
    struct folder_text key = folder_secret(&setup->folder, machine->node, "tls.key");
    const struct authority_request request = {machine->host, false, setup->options.days,
                                              certificate.text, key.text};
    struct folder_text trusted = folder_secret(&setup->folder, machine->node, FOLDER_AUTHORITY);
    struct folder_text path = folder_path(&setup->folder, trusted.text);
    /* Clients are trusted by the issuer alone: a company's root vouches for many others too. */
    return authority_issue(&setup->authority, &request) &&
           machine_write_revoked(&setup->folder, machine->node) &&
           ((setup->folder.kind == FOLDER_STORE &&
             !authority_is_listed(&setup->authority, path.text)) ||
            authority_add_issuer(&setup->authority, trusted.text));
}

/* The temporary files that a crash has left were never in use, and must not reach the machine. */
static void
delete_unused_keys(const struct folder *folder, uint32_t node)
{
    static const char prefix[] = "node.key.new";
    struct folder_text dir = folder_path(folder, folder_file(folder, node, "secrets").text);
    struct skein_names files = {0};
    if (skein_file_list(dir.text, &files) < 0)
        return;
    for (size_t i = 0; i < files.count; i++)
        if (strncmp(files.names[i], prefix, strlen(prefix)) == 0)
            (void)folder_delete(folder, folder_secret(folder, node, files.names[i]).text);
    skein_names_deinit(&files);
}

bool
machine_write_key(const struct folder *folder, uint32_t node)
{
    struct folder_text path = folder_path(folder, folder_secret(folder, node, "node.key").text);
    struct folder_text fresh = folder_format("%s.new", path.text);
    struct skein_key key;
    delete_unused_keys(folder, node);
    int rc = skein_key_generate(&key);
    rc = rc ? rc : skein_key_store(&key, fresh.text);
    rc = rc ? rc : skein_file_rename_durable(fresh.text, path.text);
    skein_key_wipe(&key);
    return rc == 0 || folder_say(folder, "cannot write %s: %s", path.text, skein_error_text(rc));
}

/* Adds the line @prefix and the password of the folder's file @name, if there is that file. */
static bool
add_password(const struct folder *folder, const char *name, const char *prefix, struct lines *lines)
{
    struct folder_text path = folder_path(folder, name);
    struct kv_arg password;
    char *text = NULL, why[SKEIN_WHY_BYTES_MAX];
    size_t bytes = 0;
    if (!folder_has(folder, name))
        return true;
    int rc = lines_read_file(path.text, &text, &bytes);
    if (rc < 0)
        return folder_say(folder, "%s: %s", path.text, skein_error_text(rc));
    rc = kv_password_parse((struct kv_arg){(const uint8_t *)text, bytes}, &password, why);
    if (rc == 0)
        lines_add(lines, "%s%.*s", prefix, (int)password.count, (const char *)password.data);
    mem_free(text);
    return rc == 0 || folder_say(folder, "%s: %s", path.text, why);
}

static bool
is_line_of(const char *line, const char *user)
{
    line += strspn(line, " \t");
    return strcspn(line, " \t") == strlen(user) && strncmp(line, user, strlen(user)) == 0;
}

/* The lines of app and default are ours, and all others the operator's. */
static bool
write_users(const struct folder *folder, uint32_t node)
{
    struct folder_text name = folder_secret(folder, node, "users");
    struct lines users = {0};
    bool ok = !folder_has(folder, name.text) || folder_load(folder, name.text, &users);
    for (size_t i = users.count; i-- > 0;)
        if (is_line_of(users.list[i], "app") || is_line_of(users.list[i], KV_USER_DEFAULT))
            lines_remove(&users, i);
    ok = ok && add_password(folder, FOLDER_OLD_APP_PASSWORD, "app read-write ", &users) &&
         add_password(folder, FOLDER_APP_PASSWORD, "app read-write ", &users) &&
         add_password(folder, FOLDER_OLD_PASSWORD, KV_USER_DEFAULT " admin ", &users) &&
         folder_write_lines(folder, name.text, &users);
    lines_deinit(&users);
    return ok;
}

bool
machine_write_passwords(const struct folder *folder, uint32_t node)
{
    struct lines admin = {0};
    /* The store's file holds one password, so the old one is a line among its users. */
    bool ok =
        add_password(folder, FOLDER_PASSWORD, "", &admin) &&
        (folder->kind == FOLDER_STORE ? write_users(folder, node)
                                      : add_password(folder, FOLDER_OLD_PASSWORD, "", &admin)) &&
        folder_write_lines(folder, folder_secret(folder, node, "password").text, &admin);
    lines_deinit(&admin);
    return ok;
}

/* ---- what the other machines have in common ---- */

/* Spells each variable in one way, with the model's own secrets as in --set. */
static void
generalize(const struct folder *folder, uint32_t node, struct lines *env)
{
    struct folder_text own = folder_credential(folder, node, "");
    struct lines general = {0};
    struct lines_variable variable;
    lines_unfold(env);
    for (size_t i = 0; i < env->count; i++) {
        if (!lines_parse(env->list[i], &variable))
            continue;
        if (strncmp(variable.value, own.text, strlen(own.text)) == 0)
            lines_set(&general, variable.name,
                      folder_format(SETUP_SECRET "%s", variable.value + strlen(own.text)).text);
        else
            lines_copy(&general, env->list[i]);
    }
    lines_set(&general, folder_variable(folder, "files-revision").text, NULL);
    lines_deinit(env);
    *env = general;
}

/* Spells each user in one way. A password may have spaces within it. */
static void
generalize_users(struct lines *users)
{
    struct lines general = {0};
    for (size_t i = 0; i < users->count; i++) {
        const char *line = users->list[i];
        char name[KV_USER_NAME_BYTES_MAX + 1], rights[16];
        int at = 0, end = (int)strlen(line);
        while (end > 0 && strchr(" \t", line[end - 1]))
            end--;
        if (sscanf(line, "%64s %15s %n", name, rights, &at) == 2 && at < end &&
            !strchr("#;", name[0]))
            lines_add(&general, "%s %s %.*s", name, rights, end - at, line + at);
        else
            lines_add(&general, "%s", line);
    }
    lines_deinit(users);
    *users = general;
}

/* The lines that stand in the file with @ending of every model that has one. */
static bool
find_shared(const struct folder *folder, const struct folder_machines *models, const char *ending,
            struct lines *out_shared, uint32_t *out_count)
{
    *out_shared = (struct lines){0};
    *out_count = 0;
    folder_for_each (model, *models) {
        struct folder_text name = folder_file(folder, model->node, ending);
        struct lines own;
        if (!folder_has(folder, name.text))
            continue;
        if (!folder_load(folder, name.text, &own))
            return false;
        if (strcmp(ending, "env") == 0)
            generalize(folder, model->node, &own);
        else
            generalize_users(&own);
        if ((*out_count)++ == 0) {
            *out_shared = own;
            continue;
        }
        for (size_t i = out_shared->count; i-- > 0;)
            if (!lines_contain(&own, out_shared->list[i]))
                lines_remove(out_shared, i);
        lines_deinit(&own);
    }
    return true;
}

static void
name_unshared_users(const struct folder *folder, const struct folder_machines *models,
                    const struct lines *shared, uint32_t node)
{
    struct lines named = {0}, theirs;
    lines_add(&named, "app");
    lines_add(&named, KV_USER_DEFAULT);
    folder_for_each (model, *models) {
        struct folder_text file = folder_secret(folder, model->node, "users");
        if (!folder_has(folder, file.text) || !folder_load(folder, file.text, &theirs))
            continue;
        generalize_users(&theirs);
        for (size_t i = 0; i < theirs.count; i++) {
            const char *line = lines_trim(theirs.list[i]);
            struct folder_text user = folder_format("%.*s", (int)strcspn(line, " "), line);
            if (!line[0] || lines_contain(shared, line) || lines_contain(&named, user.text))
                continue;
            folder_say(folder,
                       "a line of the user %s is left out of %s, because the other machines do not "
                       "agree on it",
                       user.text, folder_secret(folder, node, "users").text);
            lines_add(&named, "%s", user.text);
        }
        lines_deinit(&theirs);
    }
    lines_deinit(&named);
}

static bool
is_missing_or_empty(const struct folder *folder, const char *name)
{
    struct skein_stat stat;
    int rc = skein_file_stat(folder_path(folder, name).text, &stat);
    return rc == -ENOENT || (rc == 0 && stat.size_bytes == 0);
}

static bool
recover_password(const struct folder *folder, const char *name, const char *password)
{
    if (!password || !is_missing_or_empty(folder, name))
        return true;
    folder_say(folder, "%s was missing or empty, and is written again from the machines' files",
               folder_path(folder, name).text);
    struct lines text = {0};
    lines_add(&text, "%s", password);
    bool ok = folder_write_lines(folder, name, &text);
    lines_deinit(&text);
    return ok;
}

bool
machine_recover_passwords(const struct folder *folder)
{
    static const char app_prefix[] = "app read-write ", admin_prefix[] = KV_USER_DEFAULT " admin ";
    const char *app = NULL, *old_app = NULL, *old_admin = NULL;
    struct lines users = {0};
    bool ok = folder->kind != FOLDER_STORE ||
              find_shared(folder, &folder->machines, "secrets/users", &users, &(uint32_t){0});
    /* write_users puts the old password before the new one. */
    for (size_t i = 0; ok && i < users.count; i++) {
        if (strncmp(users.list[i], app_prefix, strlen(app_prefix)) == 0) {
            old_app = app;
            app = users.list[i] + strlen(app_prefix);
        } else if (strncmp(users.list[i], admin_prefix, strlen(admin_prefix)) == 0) {
            old_admin = users.list[i] + strlen(admin_prefix);
        }
    }
    ok = ok && recover_password(folder, FOLDER_APP_PASSWORD, app) &&
         recover_password(folder, FOLDER_OLD_APP_PASSWORD, old_app) &&
         recover_password(folder, FOLDER_OLD_PASSWORD, old_admin);
    lines_deinit(&users);
    return ok;
}

bool
machine_has_users(const struct folder *folder, uint32_t node)
{
    const struct folder_text name = folder_secret(folder, node, "users");
    bool is_named = strcmp(folder_path_for(folder, node, "users-file").text,
                           folder_path(folder, name.text).text) == 0;
    bool may_be_empty = !folder_has(folder, FOLDER_APP_PASSWORD) && folder_has(folder, name.text);
    return !is_named || may_be_empty || !is_missing_or_empty(folder, name.text) ||
           folder_say(folder,
                      "%s is missing or empty, and a new one would lack that node's users; copy it "
                      "from /etc/skein on the machine",
                      folder_path(folder, name.text).text);
}

/* The authorities for clients are the same everywhere, and are no secret. */
static bool
inherit_client_authority(const struct setup *setup, const struct folder_machines *models,
                         uint32_t node)
{
    const struct folder *folder = &setup->folder;
    struct folder_text path = folder_path_for(folder, node, "tls-client-ca");
    const char *slash = strrchr(path.text, '/');
    if (!slash || folder_has(folder, folder_secret(folder, node, slash + 1).text))
        return true;
    struct folder_text own = folder_secret(folder, node, slash + 1);
    folder_for_each (model, *models) {
        struct folder_text theirs = folder_secret(folder, model->node, slash + 1);
        if (folder_has(folder, theirs.text))
            return folder_copy(folder, theirs.text, own.text);
    }
    return strcmp(slash + 1, FOLDER_AUTHORITY) != 0 ||
           authority_add_issuer(&setup->authority, own.text);
}

static bool
inherit_users(const struct folder *folder, const struct folder_machines *models, uint32_t node)
{
    struct lines users;
    uint32_t count;
    bool ok = find_shared(folder, models, "secrets/users", &users, &count) &&
              (users.count == 0 ||
               folder_write_lines(folder, folder_secret(folder, node, "users").text, &users));
    if (ok)
        name_unshared_users(folder, models, &users, node);
    lines_deinit(&users);
    return ok;
}

/* ---- variables ---- */

/* Only the store's options are known here. Another program checks its own when it starts. */
static bool
check_store_setting(const struct folder *folder, const char *name, const char *value)
{
    const struct flags_command *serve = serve_command();
    struct folder_text variable = folder_variable(folder, name);
    for (const struct flags_row *row = serve->rows; row < serve->rows + serve->row_count; row++) {
        if (strcmp(folder_variable(folder, row->name).text, variable.text) != 0)
            continue;
        char *scratch = mem_zalloc(sizeof(struct kv_settings)), why[SKEIN_WHY_BYTES_MAX];
        int rc = row->parse(row, value, scratch + row->field_offset, why);
        mem_free(scratch);
        return rc == 0 || folder_say(folder, "--set %s: the value must be %s", name, why);
    }
    return folder_say(folder, "--set %s: no such option; see: skein serve --help", name);
}

bool
machine_check_setting(const struct folder *folder, const char *text)
{
    static const char *const managed[] = {"node", "data", "peers", "key", "previous-key"};
    size_t bytes = strspn(text, "abcdefghijklmnopqrstuvwxyz0123456789-_");
    if (bytes == 0 || bytes > 60 || text[bytes] != '=' || !text[bytes + 1])
        return folder_say(folder, "--set takes the name of a flag and a value, as in store=lmdb");
    struct folder_text name = folder_format("%.*s", (int)bytes, text);
    const char *value = text + bytes + 1;
    for (const char *c = value; *c; c++)
        if ((unsigned char)*c < ' ' || *c == '\'' || c - value >= 500)
            return folder_say(folder,
                              "--set %s: a value may have up to 500 bytes, and no apostrophe or "
                              "control character; edit the .env files instead",
                              name.text);
    for (size_t i = 0; i < BASE_COUNT_OF(managed); i++)
        if (strcmp(folder_variable(folder, managed[i]).text,
                   folder_variable(folder, name.text).text) == 0)
            return folder_say(folder,
                              "--set %s: this option is set by skein setup or by the systemd unit",
                              name.text);
    return folder->kind != FOLDER_STORE || check_store_setting(folder, name.text, value);
}

struct env {
    const struct folder *folder;
    const struct folder_machine *machine;
    struct lines lines;
};

static void
put_variable(struct env *env, const char *variable, const char *value)
{
    size_t bytes = strlen(SETUP_SECRET);
    if (strncmp(value, SETUP_SECRET, bytes) == 0)
        lines_set(&env->lines, variable,
                  folder_credential(env->folder, env->machine->node, value + bytes).text);
    else
        lines_set(&env->lines, variable, value);
}

static void
put(struct env *env, const char *flag, const char *value)
{
    put_variable(env, folder_variable(env->folder, flag).text, value);
}

/* Machines with loopback addresses are a trial on one host, whose ports they cannot share. */
static void
put_listener(struct env *env, const char *flag, uint32_t port)
{
    const char *host = env->machine->host;
    bool is_loopback = strncmp(host, "127.", 4) == 0 && !host[strspn(host, "0123456789.")];
    if (!is_loopback)
        host = host[0] == '[' ? "[::]" : "0.0.0.0";
    put(env, flag, folder_format("%s:%u", host, port).text);
}

static void
put_essentials(struct env *env)
{
    const struct folder *folder = env->folder;
    put(env, "peers", ""); /* folder_save fills it in */
    put_listener(env, "peer-listen", env->machine->peer_port);
    put(env, "key", SETUP_SECRET "node.key");
    put(env, "join", "yes");
    put_listener(env, folder->kind == FOLDER_STORE ? "tls-listen" : "listen", folder->client_port);
    put(env, "advertise", folder_format("%s:%u", env->machine->host, folder->client_port).text);
    if (folder->kind != FOLDER_SERVICE) {
        put(env, "tls-cert", SETUP_SECRET "tls.pem");
        put(env, "tls-key", SETUP_SECRET "tls.key");
    }
    if (folder->kind == FOLDER_ETCD)
        put(env, "tls-client-ca", SETUP_SECRET FOLDER_AUTHORITY);
    if (folder->kind == FOLDER_STORE) {
        put(env, "tls-only", "yes");
        put(env, "requirepass-file", SETUP_SECRET "password");
        put(env, "users-file", SETUP_SECRET "users");
    } else {
        put(env, "http-password-file", SETUP_SECRET "password");
    }
    put_listener(env, "http", folder->http_port);
    put(env, "http-tls-cert", SETUP_SECRET "tls.pem");
    put(env, "http-tls-key", SETUP_SECRET "tls.key");
}

/* A single model does not tell its own values from the cluster's, so ours win against its. */
static void
put_shared(struct env *env, const struct lines *shared, bool is_of_one)
{
    struct lines_variable variable, own;
    for (size_t i = 0; i < shared->count; i++) {
        if (!lines_parse(shared->list[i], &variable) ||
            (is_of_one && lines_get(&env->lines, variable.name, &own)))
            continue;
        if (strncmp(variable.value, SETUP_SECRET, strlen(SETUP_SECRET)) == 0)
            put_variable(env, variable.name, variable.value);
        else
            lines_copy(&env->lines, shared->list[i]);
    }
    lines_set(&env->lines, folder_variable(env->folder, "previous-key").text, NULL);
}

static void
name_missing_secrets(const struct env *env)
{
    struct folder_text prefix = folder_credential(env->folder, env->machine->node, "");
    struct lines_variable variable;
    for (size_t i = 0; i < env->lines.count; i++) {
        if (!lines_parse(env->lines.list[i], &variable) ||
            strncmp(variable.value, prefix.text, strlen(prefix.text)) != 0)
            continue;
        struct folder_text secret =
            folder_secret(env->folder, env->machine->node, variable.value + strlen(prefix.text));
        if (!folder_has(env->folder, secret.text))
            folder_say(env->folder, "%s needs %s; put that file there", variable.name, secret.text);
    }
}

/* A zone is rightly left out, but --store lmdb on all machines but one may not be. */
static void
name_unshared(const struct env *env, const struct folder_machines *models)
{
    const struct folder *folder = env->folder;
    struct lines_variable variable, own;
    struct lines named = {0}, theirs;
    lines_add(&named, "%s", folder_variable(folder, "previous-key").text);
    lines_add(&named, "%s", folder_variable(folder, "files-revision").text);
    lines_add(&named, "%s", folder_variable(folder, "join").text);
    lines_add(&named, "%s", folder_variable(folder, "data-node").text);
    folder_for_each (model, *models) {
        struct folder_text name = folder_file(folder, model->node, "env");
        if (!folder_has(folder, name.text) || !folder_load(folder, name.text, &theirs))
            continue;
        lines_unfold(&theirs);
        for (size_t i = 0; i < theirs.count; i++) {
            if (!lines_parse(theirs.list[i], &variable) || lines_contain(&named, variable.name) ||
                lines_get(&env->lines, variable.name, &own))
                continue;
            folder_say(folder,
                       "%s is left out of %s, because the other machines do not agree on its value",
                       variable.name, folder_file(folder, env->machine->node, "env").text);
            lines_add(&named, "%s", variable.name);
        }
        lines_deinit(&theirs);
    }
    lines_deinit(&named);
}

/* TLS over TCP takes less CPU than QUIC (docs/performance.md), but a relay carries only QUIC. */
static void
put_transport(struct env *env)
{
    struct lines_variable given;
    if (!lines_get(&env->lines, folder_variable(env->folder, "peer-transport").text, &given) &&
        !lines_get(&env->lines, folder_variable(env->folder, "relay").text, &given))
        put(env, "peer-transport", "tls");
}

/* A comment after a value is neither copied nor dropped. The other machines run with it in their
 * value, so dropping it would make the new machine differ from them. */
static bool
check_models(const struct folder *folder, const struct folder_machines *models)
{
    struct lines shared, theirs;
    if (!find_shared(folder, models, "env", &shared, &(uint32_t){0})) {
        lines_deinit(&shared);
        return false;
    }
    bool ok = true;
    folder_for_each (model, *models) {
        struct folder_text name = folder_file(folder, model->node, "env");
        if (!folder_has(folder, name.text) || !folder_load(folder, name.text, &theirs))
            continue;
        lines_unfold(&theirs);
        ok &= check_values(folder, name.text, &theirs, &shared);
        lines_deinit(&theirs);
    }
    lines_deinit(&shared);
    return ok;
}

static bool
write_env(const struct setup *setup, const struct folder_machines *models,
          const struct folder_machine *machine)
{
    const struct folder *folder = &setup->folder;
    struct env env = {folder, machine};
    struct lines shared;
    uint32_t model_count;
    bool ok = find_shared(folder, models, "env", &shared, &model_count);
    lines_add(&env.lines, "# Node %u on %s. skein setup keeps the lines that you add or change.",
              machine->node, machine->host);
    put_essentials(&env);
    put_shared(&env, &shared, model_count == 1);
    /* A later machine follows its cluster, which may be older than these recommendations. */
    if (model_count == 0)
        put(&env, "preset", "production");
    if (model_count == 0 && folder->kind == FOLDER_STORE)
        put(&env, "redis-mode", "standalone");
    for (uint32_t i = 0; i < setup->options.settings.count; i++) {
        const char *text = setup->options.settings.list[i], *value = strchr(text, '=') + 1;
        put(&env, folder_format("%.*s", (int)(value - 1 - text), text).text, value);
    }
    if (model_count == 0)
        put_transport(&env);
    if (says_data_node(folder, &env.lines)) /* it would refuse to start */
        lines_set(&env.lines, folder_variable(folder, "join").text, NULL);
    ok = ok &&
         folder_write_lines(folder, folder_file(folder, machine->node, "env").text, &env.lines) &&
         inherit_client_authority(setup, models, machine->node);
    if (ok) {
        name_unshared(&env, models);
        name_missing_secrets(&env);
    }
    lines_deinit(&shared);
    lines_deinit(&env.lines);
    return ok;
}

/* ---- a service's unit ---- */

/* It is skein@.service with another command, so that both are confined alike. */
static bool
write_unit(const struct folder *folder, uint32_t node)
{
    struct folder_text instance = folder_unit(folder, node);
    char *text = mem_zalloc(sizeof(skein__service_in) + 1);
    struct lines unit = {0};
    memcpy(text, skein__service_in, sizeof(skein__service_in));
    for (char *rest = text, *line; (line = strsep(&rest, "\n")) && rest;) {
        struct folder_text own = folder_format("%s", line);
        if (line[0] == '#' || strncmp(line, "Documentation=", 14) == 0)
            continue;
        if (strncmp(line, "Description=", 12) == 0)
            own = folder_format("Description=%s, node %u", folder->program, node);
        if (strncmp(line, "ExecStart=", 10) == 0)
            own = folder_format("ExecStart=%s --node %u --data %s", folder->program, node,
                                folder_data_dir(folder, node).text);
        for (const char *mark; (mark = strstr(own.text, "%i"));)
            own = folder_format("%.*s%s%s", (int)(mark - own.text), own.text, instance.text,
                                mark + 2);
        lines_add(&unit, "%s", own.text);
    }
    bool ok = folder_write_lines(folder, folder_file(folder, node, "service").text, &unit);
    lines_deinit(&unit);
    mem_free(text);
    return ok;
}

/* ---- the whole ---- */

static bool
write_secrets(const struct setup *setup, const struct folder_machines *models,
              struct folder_machine *machine)
{
    const struct folder *folder = &setup->folder;
    uint32_t node = machine->node;
    struct folder_text dir = folder_path(folder, folder_file(folder, node, "secrets").text);
    int rc = skein_file_mkdir(dir.text, 0700);
    if (rc < 0 && rc != -EEXIST)
        return folder_say(folder, "cannot make %s: %s", dir.text, skein_error_text(rc));
    return (folder_has(folder, folder_secret(folder, node, "node.key").text) ||
            machine_write_key(folder, node)) &&
           folder_public_key(folder, node, "node.key", machine->key) &&
           machine_issue(setup, machine) && inherit_users(folder, models, node) &&
           machine_write_passwords(folder, node);
}

bool
machine_make(const struct setup *setup, const struct folder_machines *models,
             struct folder_machine *machine)
{
    const struct folder *folder = &setup->folder;
    return check_models(folder, models) && write_secrets(setup, models, machine) &&
           write_env(setup, models, machine) &&
           (folder->kind != FOLDER_SERVICE || write_unit(folder, machine->node));
}
