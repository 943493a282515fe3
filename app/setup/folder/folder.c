/* SPDX-License-Identifier: Apache-2.0 */
#include "app/setup/folder/folder.h"
#include "base/text/host_port.h"

#include <arpa/inet.h>
#include <ctype.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>
#include <unistd.h>

#define LOWER "abcdefghijklmnopqrstuvwxyz"
#define UPPER "ABCDEFGHIJKLMNOPQRSTUVWXYZ"
#define DIGITS "0123456789"

bool
folder_say(const struct folder *folder, const char *format, ...)
{
    va_list arguments;
    fflush(stdout);
    fprintf(stderr, "skein %s: ", folder->command);
    va_start(arguments, format);
    vfprintf(stderr, format, arguments);
    va_end(arguments);
    fputc('\n', stderr);
    return false;
}

/* ---- names ---- */

struct folder_text
folder_format(const char *format, ...)
{
    struct folder_text result;
    va_list arguments;
    va_start(arguments, format);
    vsnprintf(result.text, sizeof(result.text), format, arguments);
    va_end(arguments);
    return result;
}

void
folder_append(struct folder_list *list, const char *separator, const char *text)
{
    size_t used = strlen(list->text);
    int bytes =
        snprintf(list->text + used, sizeof(list->text) - used, "%s%s", used ? separator : "", text);
    skein_assert(used + (size_t)bytes < sizeof(list->text));
}

struct folder_text
folder_path(const struct folder *folder, const char *name)
{
    if (strcmp(folder->dir, ".") == 0)
        return folder_format("%s", name);
    return folder_format("%s/%s", folder->dir, name);
}

bool
folder_has(const struct folder *folder, const char *name)
{
    return access(folder_path(folder, name).text, F_OK) == 0;
}

static const char *
program_name(const struct folder *folder)
{
    const char *slash = strrchr(folder->program, '/');
    return slash ? slash + 1 : folder->program;
}

struct folder_text
folder_file(const struct folder *folder, uint32_t node, const char *ending)
{
    if (node == FOLDER_BACKUPS)
        return folder_format("snapshot.%s", ending);
    if (folder->kind == FOLDER_STORE)
        return folder_format("%u.%s", node, ending);
    return folder_format("%s-%u.%s", folder->kind == FOLDER_ETCD ? "etcd" : program_name(folder),
                         node, ending);
}

struct folder_text
folder_secret(const struct folder *folder, uint32_t node, const char *name)
{
    return folder_file(folder, node, folder_format("secrets/%s", name).text);
}

struct folder_text
folder_unit(const struct folder *folder, uint32_t node)
{
    if (node == FOLDER_BACKUPS)
        return folder_format("skein-snapshot");
    return folder_format("%s%c%u", program_name(folder), folder->kind == FOLDER_SERVICE ? '-' : '@',
                         node);
}

static void
spell_as_variable(char *name)
{
    for (; *name; name++)
        *name = (char)(*name == '-' ? '_' : toupper((unsigned char)*name));
}

struct folder_text
folder_variable(const struct folder *folder, const char *flag)
{
    struct folder_text name = folder_format("%s%s", folder->env_prefix, flag);
    spell_as_variable(name.text + strlen(folder->env_prefix));
    return name;
}

struct folder_text
folder_credential(const struct folder *folder, uint32_t node, const char *name)
{
    return folder_format("/run/credentials/%s.service/secret_%s", folder_unit(folder, node).text,
                         name);
}

static void
append_file(const struct folder *folder, const char *name, bool is_inside, struct folder_list *list)
{
    if (folder_has(folder, name))
        folder_append(list, " ", is_inside ? name : folder_path(folder, name).text);
}

struct folder_list
folder_files_of(const struct folder *folder, uint32_t node, const char *host, bool is_inside)
{
    static const char *const endings[] = {"env", "secrets", "service"};
    struct folder_list list = {""};
    for (size_t i = 0; i < BASE_COUNT_OF(endings); i++)
        append_file(folder, folder_file(folder, node, endings[i]).text, is_inside, &list);
    if (strcasecmp(host, folder->backup_host) == 0) {
        append_file(folder, FOLDER_BACKUP_ENV, is_inside, &list);
        append_file(folder, FOLDER_BACKUP_SECRETS, is_inside, &list);
    }
    return list;
}

struct folder_text
folder_entry(const struct folder_machine *machine)
{
    return folder_format("%u=%s%s%s:%u", machine->node, machine->key, machine->key[0] ? "@" : "",
                         machine->host, machine->peer_port);
}

struct folder_list
folder_connect(const struct folder *folder, bool wants_http)
{
    bool is_http = wants_http || folder->kind != FOLDER_STORE;
    struct folder_list list = {""};
    folder_for_each (machine, folder->machines)
        folder_append(&list, ",",
                      folder_format("%s%s:%u", is_http ? "https://" : "", machine->host,
                                    is_http ? folder->http_port : folder->client_port)
                          .text);
    return list;
}

const char *
folder_password_name(const struct folder *folder)
{
    return folder_has(folder, FOLDER_OLD_PASSWORD) ? FOLDER_OLD_PASSWORD : FOLDER_PASSWORD;
}

struct folder_text
folder_bare_host(const char *host)
{
    host += host[0] == '[';
    return folder_format("%.*s", (int)strcspn(host, "]"), host);
}

struct folder_text
folder_data_dir(const struct folder *folder, uint32_t node)
{
    if (folder->kind == FOLDER_SERVICE)
        return folder_format("/var/lib/skein/%s", folder_unit(folder, node).text);
    return folder_format("/var/lib/%s/%u", program_name(folder), node);
}

/* ---- a node's variables ---- */

struct folder_text
folder_setting(const struct folder *folder, uint32_t node, const char *flag)
{
    struct lines env;
    struct lines_variable variable;
    int rc = lines_load(&env, folder_path(folder, folder_file(folder, node, "env").text).text);
    lines_unfold(&env);
    bool is_set = rc == 0 && lines_get(&env, folder_variable(folder, flag).text, &variable);
    lines_deinit(&env);
    return folder_format("%s", is_set ? variable.value : "");
}

bool
folder_is_on(const struct folder *folder, uint32_t node, const char *flag)
{
    char why[SKEIN_WHY_BYTES_MAX];
    bool is_on = false;
    return skein_option_switch(NULL, folder_setting(folder, node, flag).text, &is_on, why) == 0 &&
           is_on;
}

bool
folder_needs_certificate(const struct folder *folder)
{
    folder_for_each (machine, folder->machines)
        if (folder->kind == FOLDER_STORE &&
            folder_setting(folder, machine->node, "tls-client-ca").text[0])
            return true;
    return false;
}

struct folder_text
folder_local_path(const struct folder *folder, uint32_t node, const char *path)
{
    const struct folder_text prefixes[] = {
        folder_credential(folder, node, ""),
        folder_format("/etc/skein/%s", folder_secret(folder, node, "").text)};
    for (size_t i = 0; i < BASE_COUNT_OF(prefixes); i++) {
        size_t bytes = strlen(prefixes[i].text);
        if (strncmp(path, prefixes[i].text, bytes) == 0)
            return folder_path(folder, folder_secret(folder, node, path + bytes).text);
    }
    return (struct folder_text){""};
}

struct folder_text
folder_path_for(const struct folder *folder, uint32_t node, const char *flag)
{
    return folder_local_path(folder, node, folder_setting(folder, node, flag).text);
}

/* ---- machines ---- */

bool
folder_parse_host(const char *text, size_t bytes, char out_host[FOLDER_HOST_BYTES])
{
    char host[FOLDER_HOST_BYTES], canonical[INET6_ADDRSTRLEN];
    struct in6_addr address;
    if (bytes == 0 || bytes >= sizeof(host))
        return false;
    bool has_brackets = bytes > 2 && text[0] == '[' && text[bytes - 1] == ']';
    snprintf(host, sizeof(host), "%.*s", (int)bytes - 2 * has_brackets, text + has_brackets);
    if (inet_pton(AF_INET6, host, &address) == 1) {
        snprintf(out_host, FOLDER_HOST_BYTES, "[%s]",
                 inet_ntop(AF_INET6, &address, canonical, sizeof(canonical)));
        return true;
    }
    if (has_brackets || host[strspn(host, LOWER UPPER DIGITS "-_.")] || strstr(host, "..") ||
        !isalnum((unsigned char)host[0]) || !isalnum((unsigned char)host[bytes - 1]))
        return false;
    if (!host[strspn(host, DIGITS ".")] && inet_pton(AF_INET, host, &address) != 1)
        return false;
    memcpy(out_host, host, sizeof(host));
    return true;
}

/* A number from 1 to 65535 that @end follows, or 0. */
static uint32_t
parse_number(const char *text, char end)
{
    size_t count = strspn(text, DIGITS);
    unsigned long number = count > 0 && count <= 5 ? strtoul(text, NULL, 10) : 0;
    return text[count] == end && number <= UINT16_MAX ? (uint32_t)number : 0;
}

bool
folder_parse_entry(const char *text, struct folder_machine *out_machine)
{
    struct skein_public_key key;
    *out_machine = (struct folder_machine){.node = parse_number(text, '=')};
    if (out_machine->node == 0)
        return false;
    const char *host = strchr(text, '=') + 1, *at = strchr(host, '@');
    if (at) {
        if (skein_public_key_parse(&key, host, (size_t)(at - host)) < 0)
            return false;
        skein_public_key_format(&key, out_machine->key);
        host = at + 1;
    }
    struct host_port parts = host_port_split(host);
    out_machine->peer_port = parts.port > 0 ? (uint32_t)parts.port : 0;
    if (!out_machine->peer_port || !folder_parse_host(host, parts.written.count, out_machine->host))
        return false;
    /* The cluster lists it so, and the certificate must be for the name that the cluster lists. */
    if (strcmp(out_machine->host, "localhost") == 0)
        snprintf(out_machine->host, sizeof(out_machine->host), "127.0.0.1");
    return true;
}

const struct folder_machine *
folder_find_node(const struct folder_machines *machines, uint32_t node)
{
    folder_for_each (machine, *machines)
        if (machine->node == node)
            return machine;
    return NULL;
}

const struct folder_machine *
folder_find_host(const struct folder_machines *machines, const char *host)
{
    const struct folder_machine *found = NULL;
    char wanted[FOLDER_HOST_BYTES];
    if (!folder_parse_host(host, strlen(host), wanted))
        return NULL;
    folder_for_each (machine, *machines) {
        if (strcasecmp(machine->host, wanted) != 0)
            continue;
        if (found)
            return NULL;
        found = machine;
    }
    return found;
}

bool
folder_insert(struct folder_machines *machines, const struct folder_machine *machine)
{
    if (machines->count == FOLDER_MACHINES_MAX || folder_find_node(machines, machine->node))
        return false;
    uint32_t at = machines->count++;
    for (; at > 0 && machines->list[at - 1].node > machine->node; at--)
        machines->list[at] = machines->list[at - 1];
    machines->list[at] = *machine;
    return true;
}

/* ---- opening ---- */

static const char *const required_files[] = {FOLDER_PEERS, FOLDER_AUTHORITY, FOLDER_PASSWORD};

uint32_t
folder_survey(const char *dir, struct folder_list *out_missing)
{
    uint32_t count = 0;
    out_missing->text[0] = '\0';
    for (size_t i = 0; i < BASE_COUNT_OF(required_files); i++) {
        if (access(folder_format("%s/%s", dir, required_files[i]).text, F_OK) == 0)
            count++;
        else
            folder_append(out_missing, " and ", required_files[i]);
    }
    return count;
}

bool
folder_is_at(const char *dir)
{
    struct folder_list missing;
    return folder_survey(dir, &missing) == BASE_COUNT_OF(required_files);
}

/* "Skein" would silently be taken for somebody's service. */
static bool
is_miscased(const char *name)
{
    return (strcasecmp(name, "skein") == 0 || strcasecmp(name, "skein-etcd") == 0) &&
           strpbrk(name, UPPER);
}

bool
folder_init(struct folder *out_folder, const char *command, const char *dir, const char *program)
{
    struct folder *folder = out_folder;
    *folder = (struct folder){.command = command,
                              .kind = FOLDER_SERVICE,
                              .client_port = 7001,
                              .peer_port = 7101,
                              .http_port = 7201};
    if (strlen(dir) >= sizeof(folder->dir))
        return folder_say(folder, "the folder's path is longer than %d bytes",
                          FOLDER_DIR_BYTES - 1);
    snprintf(folder->dir, sizeof(folder->dir), "%s", dir);
    snprintf(folder->program, sizeof(folder->program), "%s", program);
    const char *name = program_name(folder);
    bool is_path = name != folder->program;
    if (strlen(program) >= sizeof(folder->program) || (is_path && program[0] != '/') ||
        program[strspn(program, LOWER UPPER DIGITS "-_./")] || strchr(name, '.') ||
        !isalpha((unsigned char)name[0]) || strlen(name) > 48 || is_miscased(name))
        return folder_say(folder,
                          "\"%.64s\" is not a valid program: give skein, skein-etcd, or your "
                          "service's name or absolute path, using only letters, digits, - and _",
                          program);
    snprintf(folder->env_prefix, sizeof(folder->env_prefix), "%.48s_", name);
    spell_as_variable(folder->env_prefix);
    if (strcmp(name, "skein") == 0)
        folder->kind = FOLDER_STORE;
    if (strcmp(name, "skein-etcd") == 0) {
        folder->kind = FOLDER_ETCD;
        folder->client_port = 2379;
        folder->peer_port = 2380;
        folder->http_port = 2381;
    }
    return true;
}

bool
folder_load(const struct folder *folder, const char *name, struct lines *out_lines)
{
    struct folder_text path = folder_path(folder, name);
    int rc = lines_load(out_lines, path.text);
    return rc == 0 || folder_say(folder, "%s: %s", path.text,
                                 rc == -SKEIN_EFORMAT ? "it is UTF-16 or binary; save it as UTF-8"
                                                      : skein_error_text(rc));
}

bool
folder_files_equal(const struct folder *folder, const char *a, const char *b)
{
    struct lines first = {0}, second = {0};
    bool is_same = folder_load(folder, a, &first) && folder_load(folder, b, &second) &&
                   first.count == second.count;
    for (size_t i = 0; is_same && i < first.count; i++)
        is_same = strcmp(first.list[i], second.list[i]) == 0;
    lines_deinit(&first);
    lines_deinit(&second);
    return is_same;
}

static bool
take_text(const char *value, char *field, size_t field_bytes)
{
    return (size_t)snprintf(field, field_bytes, "%s", value) < field_bytes;
}

static bool
take_port(const char *value, uint32_t *field)
{
    *field = parse_number(value, '\0');
    return *field != 0;
}

static void
mark_awaited(struct folder *folder, const char *numbers)
{
    struct folder_text list = folder_format(",%s,", numbers);
    folder_for_each (machine, folder->machines)
        machine->is_awaited = strstr(list.text, folder_format(",%u,", machine->node).text) != NULL;
}

static bool
take_setting(struct folder *folder, const char *name, const char *value)
{
    if (strcmp(name, "ENV_PREFIX") == 0)
        return !value[strspn(value, LOWER UPPER DIGITS "_")] &&
               take_text(value, folder->env_prefix, sizeof(folder->env_prefix));
    if (strcmp(name, "CLIENT_PORT") == 0)
        return take_port(value, &folder->client_port);
    if (strcmp(name, "PEER_PORT") == 0)
        return take_port(value, &folder->peer_port);
    if (strcmp(name, "HTTP_PORT") == 0)
        return take_port(value, &folder->http_port);
    if (strcmp(name, "CA_KEY") == 0)
        return take_text(value, folder->ca_key, sizeof(folder->ca_key));
    if (strcmp(name, "NAMES") == 0)
        return take_text(value, folder->names, sizeof(folder->names));
    if (strcmp(name, "BACKUP_HOST") == 0)
        return !value[0] || folder_parse_host(value, strlen(value), folder->backup_host);
    if (strcmp(name, "AWAITED") == 0) {
        mark_awaited(folder, value);
        return true;
    }
    return strcmp(name, "PROGRAM") == 0;
}

static bool
take_settings(struct folder *folder, const struct lines *settings)
{
    struct lines_variable variable;
    for (size_t i = 0; i < settings->count; i++) {
        const char *line = lines_trim(settings->list[i]);
        if (line[0] &&
            !(lines_parse(line, &variable) && take_setting(folder, variable.name, variable.value)))
            return folder_say(folder, "%s:%zu: no such setting or value; see: man skein-setup",
                              folder_path(folder, FOLDER_SETTINGS).text, i + 1);
    }
    return true;
}

static bool
read_peers(struct folder *folder)
{
    struct folder_text path = folder_path(folder, FOLDER_PEERS);
    struct lines lines;
    bool ok = folder_load(folder, FOLDER_PEERS, &lines);
    for (size_t i = 0; ok && i < lines.count; i++) {
        const char *line = lines_trim(lines.list[i]);
        struct folder_machine machine;
        if (!line[0])
            continue;
        if (!folder_parse_entry(line, &machine))
            ok = folder_say(folder, "%s:%zu: a line must be NODE=KEY@HOST:PORT", path.text, i + 1);
        else if (!folder_insert(&folder->machines, &machine))
            ok = folder_say(folder, "%s:%zu: node %u is listed twice, or there are over %d nodes",
                            path.text, i + 1, machine.node, FOLDER_MACHINES_MAX);
    }
    lines_deinit(&lines);
    if (ok && folder->machines.count == 0)
        return folder_say(folder, "%s lists no node; add a line NODE=KEY@HOST:PORT", path.text);
    return ok;
}

bool
folder_open(struct folder *out_folder, const char *command, const char *dir)
{
    struct folder *folder = out_folder;
    struct lines settings = {0};
    struct lines_variable program;
    if (!folder_init(folder, command, dir, "skein"))
        return false;
    const char *place = strcmp(dir, ".") == 0 ? "the current directory" : dir;
    struct folder_list missing;
    if (folder_survey(dir, &missing) == 0)
        return folder_say(folder,
                          "%s is not a folder of skein setup, which has " FOLDER_PEERS
                          ", " FOLDER_AUTHORITY " and " FOLDER_PASSWORD
                          "; enter yours, give --context DIR, or make one with: skein setup new",
                          place);
    if (missing.text[0])
        return folder_say(folder,
                          "%s lacks %s, which a folder of skein setup needs; restore that from a "
                          "copy of the folder, or name another with --context DIR",
                          place, missing.text);
    /* The manual of 0.4.0 had a folder made by hand. It has no settings, and backs up on db3. */
    if (!folder_has(folder, FOLDER_SETTINGS)) {
        if (folder_has(folder, FOLDER_BACKUP_ENV))
            snprintf(folder->backup_host, sizeof(folder->backup_host), "db3");
        return read_peers(folder);
    }
    bool ok = folder_load(folder, FOLDER_SETTINGS, &settings);
    if (ok && lines_get(&settings, "PROGRAM", &program))
        ok = folder_init(folder, command, dir, program.value) ||
             folder_say(folder, "correct PROGRAM in %s", folder_path(folder, FOLDER_SETTINGS).text);
    ok = ok && read_peers(folder) && take_settings(folder, &settings);
    lines_deinit(&settings);
    return ok;
}
