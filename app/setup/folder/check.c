/* SPDX-License-Identifier: Apache-2.0 */
#include "app/setup/folder/folder.h"

#include <stdlib.h>
#include <string.h>
#include <strings.h>
#include <sysexits.h>
#include <unistd.h>

#include "app/flags.h"
#include "app/setup/folder/remote.h"
#include "app/serve/serve.h"
#include "base/mem.h"
#include "node/process.h"
#include "skein/tls.h"
#ifdef SKEIN_HAVE_SETUP
#include "app/setup/folder/authority.h"
#endif

/* ---- variables ---- */

bool
check_values(const struct folder *folder, const char *file, const struct lines *env,
             const struct lines *copied)
{
    struct lines_variable variable, copy;
    bool ok = true;
    for (size_t i = 0; i < env->count; i++) {
        const char *why = lines_ambiguity(env->list[i]);
        if (!why || !lines_parse(env->list[i], &variable))
            continue;
        bool is_copied = copied && lines_get(copied, variable.name, &copy);
        folder_say(folder, "%s:%zu: %s%s: %s", file, i + 1,
                   is_copied ? "" : "warning: ", variable.name, why);
        ok &= !is_copied;
    }
    return ok;
}

static bool
is_store_option(const struct folder *folder, const char *variable)
{
    const struct flags_command *serve = serve_command();
    for (size_t i = 0; i < serve->row_count; i++)
        if (strcmp(folder_variable(folder, serve->rows[i].name).text, variable) == 0)
            return true;
    return false;
}

/* Warns if @name, which lacks the program's prefix, was probably meant as an option. The options of
 * a service are not known here, but of other programs' variables only those for proxies are usually
 * in lower case. */
static void
warn_of_misspelling(const struct folder *folder, const char *file, size_t line, const char *name)
{
    size_t prefix_bytes = strlen(folder->env_prefix);
    bool has_prefix = strncasecmp(name, folder->env_prefix, prefix_bytes) == 0;
    struct folder_text meant = folder_variable(folder, has_prefix ? name + prefix_bytes : name);
    bool is_lower = name[0] >= 'a' && name[0] <= 'z' && !strstr(name, "_proxy");
    if (has_prefix || is_lower ||
        (folder->kind == FOLDER_STORE && is_store_option(folder, meant.text)))
        folder_say(folder, "%s:%zu: warning: the node ignores %s; did you mean %s?", file, line,
                   name, meant.text);
}

/* What the node's unit would give it, with the folder's paths for its secrets. */
static bool
make_environment(const struct folder *folder, uint32_t node, struct lines *out_variables)
{
    struct folder_text file = folder_file(folder, node, "env");
    struct lines env;
    struct lines_variable variable;
    bool ok = folder_load(folder, file.text, &env);
    lines_unfold(&env);
    (void)check_values(folder, file.text, &env, NULL);
    *out_variables = (struct lines){0};
    lines_add(out_variables, "%s=%u", folder_variable(folder, "node").text, node);
    lines_add(out_variables, "%s=%s", folder_variable(folder, "data").text,
              folder_data_dir(folder, node).text);
    for (size_t i = env.count; i-- > 0;) { /* the last line counts */
        const char *line = lines_trim(env.list[i]);
        struct lines_variable later;
        if (!lines_parse(line, &variable)) {
            if (line[0])
                folder_say(folder, "%s:%zu: warning: systemd ignores a line that is not NAME=VALUE",
                           file.text, i + 1);
            continue;
        }
        /* The rest, such as LD_PRELOAD, is meant for the machine and must have no effect here. */
        if (strncmp(variable.name, folder->env_prefix, strlen(folder->env_prefix)) != 0) {
            warn_of_misspelling(folder, file.text, i + 1, variable.name);
            continue;
        }
        if (i == 0 && env.had_mark)
            folder_say(folder,
                       "%s:1: warning: systemd ignores a line that begins with a byte order mark",
                       file.text);
        if (lines_get(out_variables, variable.name, &later))
            continue;
        struct folder_text path = folder_local_path(folder, node, variable.value);
        if (path.text[0] && access(path.text, R_OK) < 0)
            ok = folder_say(folder, "%s:%zu: %s needs %s; put that file there", file.text, i + 1,
                            variable.name, path.text);
        lines_add(out_variables, "%s=%s", variable.name, path.text[0] ? path.text : variable.value);
    }
    for (char **own = environ; *own; own++)
        if (strncmp(*own, folder->env_prefix, strlen(folder->env_prefix)) != 0)
            lines_add(out_variables, "%s", *own);
    lines_deinit(&env);
    return ok;
}

static bool
parse_as_store(const struct folder *folder, const char *file)
{
    struct kv_settings *settings = mem_alloc(sizeof(*settings));
    (void)!serve_load(settings, 0, (char *[]){NULL});
    int status = node_print_check(folder_format("skein %s: %s", folder->command, file).text,
                                  settings->node.config);
    skein_config_close(settings->node.config);
    mem_free(settings);
    return status == 0;
}

/* folder_init has allowed no character in the program's name that a shell would read. */
static bool
parse_as_service(const struct folder *folder, const char *file)
{
    struct folder_text command = folder_format("timeout 20 %s check 2>&1", folder->program);
    struct folder_list output = {""};
    struct shell shell = {command.text, "/dev/null", &output};
    bool has_passed = shell_run(&shell);
    /* The options are sound, and a file that they name need only be on the node's machine. */
    if (shell.status == EX_NOINPUT)
        return true;
    if (!has_passed && shell.status != EX_DATAERR) {
        folder_say(folder, "%s is not checked, because this machine has no current %s", file,
                   folder->program);
        return true;
    }
    for (char *rest = output.text, *line; (line = strsep(&rest, "\n")) && line[0];)
        folder_say(folder, "%s: %s", file, line);
    return shell.status == 0;
}

static bool
check_variables(const struct folder *folder, uint32_t node)
{
    struct folder_text file = folder_file(folder, node, "env");
    struct lines variables;
    bool ok = make_environment(folder, node, &variables);
    if (folder_setting(folder, node, "config").text[0] &&
        !folder_path_for(folder, node, "config").text[0]) {
        folder_say(folder, "%s is not checked, because its configuration file is not here",
                   file.text);
    } else if (ok) {
        /* The parser reads the process's environment. No other fiber does meanwhile. */
        char **own = environ, **list = mem_zalloc((variables.count + 1) * sizeof(*list));
        environ = memcpy(list, variables.list, variables.count * sizeof(*list));
        fflush(stdout);
        ok = folder->kind == FOLDER_STORE ? parse_as_store(folder, file.text)
                                          : parse_as_service(folder, file.text);
        environ = own;
        mem_free(list);
    }
    lines_deinit(&variables);
    return ok;
}

/* ---- secrets ---- */

static bool
check_users(const struct folder *folder, uint32_t node)
{
    const struct folder_text paths[] = {folder_path_for(folder, node, "requirepass-file"),
                                        folder_path_for(folder, node, "users-file")};
    struct kv_users users = {0};
    bool ok = true;
    for (size_t i = 0; ok && i < BASE_COUNT_OF(paths); i++) {
        struct kv_arg text, password;
        char *data, why[SKEIN_WHY_BYTES_MAX];
        if (lines_read_file(paths[i].text, &data, &text.count) < 0)
            continue;
        text.data = (const uint8_t *)data;
        if ((i == 0 ? kv_password_parse(text, &password, why) : kv_users_parse(&users, text, why)) <
            0)
            ok = folder_say(folder, "%s: %s", paths[i].text, why);
        mem_free(data);
    }
    kv_users_deinit(&users);
    return ok;
}

/* @port: how the names of its options begin. */
static bool
check_tls(const struct folder *folder, const struct folder_machine *machine, const char *port)
{
    enum { CERTIFICATE, KEY, AUTHORITY, REVOKED, COUNT };
    static const char *const endings[COUNT] = {"cert", "key", "client-ca", "crl"};
    struct folder_text paths[COUNT];
    char error[SKEIN_WHY_BYTES_MAX];
    struct skein_tls *tls;
    for (size_t i = 0; i < COUNT; i++)
        paths[i] =
            folder_path_for(folder, machine->node, folder_format("%s-%s", port, endings[i]).text);
    if (!paths[CERTIFICATE].text[0] || !paths[KEY].text[0])
        return true;
    struct skein_tls_options options = {
        .certificate = {.chain_file = paths[CERTIFICATE].text, .key_file = paths[KEY].text}};
    if (paths[AUTHORITY].text[0]) {
        options.ca_file = paths[AUTHORITY].text;
        options.crl_file = paths[REVOKED].text[0] ? paths[REVOKED].text : NULL;
    }
    if (skein_tls_open_why(&tls, &options, error) < 0)
        return folder_say(folder, "%s", error);
    skein_tls_close(tls);
#ifdef SKEIN_HAVE_SETUP
    /* The folder's clients use this port. Another may have the certificate of a public authority.
     */
    if ((strcmp(port, "tls") == 0) == (folder->kind == FOLDER_STORE))
        return authority_check_server(folder, paths[CERTIFICATE].text, machine->host);
#endif
    return true;
}

bool
check_files(const struct folder *folder, const struct folder_machine *machine)
{
    return check_variables(folder, machine->node) &&
           (folder->kind != FOLDER_STORE || check_users(folder, machine->node)) &&
           (folder->kind == FOLDER_SERVICE || check_tls(folder, machine, "tls")) &&
           check_tls(folder, machine, "http-tls");
}
