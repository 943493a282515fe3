/* SPDX-License-Identifier: Apache-2.0 */
/* A command can use a folder of skein setup as its context. The folder then supplies the addresses
 * and credentials that no flag or environment variable has set. */
#include <dirent.h>
#include <fnmatch.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "app/setup/folder/record.h"
#include "app/manage/call.h"
#include "skein/shard.h"

#define ASK_NS UINT64_C(1000000000)

/* The command's options point into this struct. It can be static, because a process runs only one
 * command. */
static struct {
    struct folder folder;
    struct folder_text authority, password, certificate, key;
} context;

/* Whether the file @name belongs to the current user. Otherwise the folder is ignored, so that
 * files which another user has put in a place such as /tmp cannot redirect the command. */
static bool
is_own(const char *command, const struct nodes *nodes, const char *name)
{
    struct stat file;
    if (stat(name, &file) == 0 && file.st_uid == geteuid())
        return true;
    if (nodes->is_default)
        fprintf(stderr,
                "skein %s: ignoring this folder of skein setup, which belongs to another user; "
                "--context . uses it\n",
                command);
    return false;
}

/* Whether to use the current directory as the context. Even an incomplete folder of skein setup is
 * used, so that the command fails instead of reaching whatever listens on the default ports. */
static bool
is_in_folder(const char *command, const struct nodes *nodes)
{
    struct folder_list missing;
    uint32_t count = folder_survey(".", &missing);
    if (!missing.text[0])
        return is_own(command, nodes, FOLDER_PEERS);
    if (count == 0 || !nodes->is_default)
        return false;
    if (access(FOLDER_SETTINGS, F_OK) == 0)
        return is_own(command, nodes, FOLDER_SETTINGS);
    /* Only warn, because the directory may have been made by hand, or its files may have the names
     * of setup files by chance. */
    if (count > 1)
        fprintf(stderr,
                "skein %s: the current directory lacks %s, so it is not used as a folder of "
                "skein setup; trying the default ports\n",
                command, missing.text);
    return false;
}

static bool
names_only_machines(const struct nodes *nodes)
{
    for (uint32_t i = 0; i < nodes->count; i++)
        if (!folder_find_host(&context.folder.machines, nodes->hosts[i]))
            return false;
    return true;
}

static void
supply_credentials(struct nodes *nodes)
{
    struct nodes_access *access = &nodes->access;
    context.authority = folder_path(&context.folder, FOLDER_AUTHORITY);
    context.password = folder_path(&context.folder, folder_password_name(&context.folder));
    if (!access->tls_ca_file)
        access->tls_ca_file = context.authority.text;
    if (access->user || access->password || access->password_file || access->token ||
        access->token_file || access->tls_certificate_file || nodes->url_user[0] ||
        nodes->url_password[0])
        return;
    access->password_file = context.password.text;
    nodes->asks_members = nodes->is_default;
}

/* Finds the file name of a client certificate for the command. A folder made by release 0.6.0 has
 * no certificate for the administrator, so any client's certificate is used, which the nodes accept
 * too. */
static struct folder_text
find_certificate(const struct folder *folder)
{
    struct folder_text name = {"client-" FOLDER_CLIENT ".pem"};
    if (folder_has(folder, name.text))
        return name;
    DIR *dir = folder_needs_certificate(folder) ? opendir(folder->dir) : NULL;
    name.text[0] = '\0';
    if (!dir)
        return name;
    for (const struct dirent *entry; (entry = readdir(dir));)
        if (fnmatch("client-*.pem", entry->d_name, 0) == 0 && strcmp(entry->d_name, name.text) > 0)
            name = folder_format("%s", entry->d_name);
    closedir(dir);
    return name;
}

static void
supply_certificate(struct nodes_access *access)
{
    struct folder_text name = find_certificate(&context.folder);
    if (!name.text[0] || access->tls_certificate_file || access->tls_key_file)
        return;
    context.certificate = folder_path(&context.folder, name.text);
    context.key = folder_format("%.*skey", (int)(strlen(context.certificate.text) - strlen("pem")),
                                context.certificate.text);
    access->tls_certificate_file = context.certificate.text;
    access->tls_key_file = context.key.text;
}

int
nodes_use_context(const char *command, struct nodes *nodes)
{
    const char *dir = nodes->access.context;
    char why[SKEIN_WHY_BYTES_MAX];
    if (nodes->has_sought_context)
        return 0;
    nodes->has_sought_context = true;
    if (!dir && !is_in_folder(command, nodes))
        return 0;
    /* A broken folder in the current directory is no error if --connect was given. */
    if (!folder_open(&context.folder, command, dir ? dir : "."))
        return dir || nodes->is_default ? FLAGS_EXIT_USAGE : 0;
    if (nodes->is_default) {
        struct folder_list list = folder_connect(&context.folder, nodes->path == NODES_HTTP);
        int rc = nodes_parse(NULL, list.text, nodes, why);
        skein_assert(rc == 0); /* folder_open has checked the hosts and the ports */
        nodes->is_default = nodes->has_sought_context = true;
    } else if (!dir && !names_only_machines(nodes)) {
        return 0; /* do not send the folder's password to other machines */
    }
    nodes->folder = &context.folder;
    if (nodes->path != NODES_QUIC)
        supply_credentials(nodes);
    if (nodes->path == NODES_RESP)
        supply_certificate(&nodes->access);
    return 0;
}

static void
add_members(struct nodes *nodes, const json_t *members)
{
    const struct folder *folder = nodes->folder;
    for (size_t i = 0; i < json_array_size(members); i++) {
        const char *address = admin_text(json_array_get(members, i), "address");
        struct folder_machine member;
        if (folder_parse_entry(folder_format("1=%s", address).text, &member) &&
            !folder_find_host(&folder->machines, member.host))
            nodes_extend(nodes, folder_format("%s:%u", member.host,
                                              nodes->path == NODES_RESP ? folder->client_port
                                                                        : folder->http_port)
                                    .text);
    }
}

static bool
is_own_cluster(const struct nodes *nodes, uint32_t at)
{
    struct manage_result result;
    json_t *view = manage_ask_within(at, "get-cluster", NULL, &result, ASK_NS, SKEIN_NEVER);
    const char *id = admin_text(view, "id");
    bool is_own = record_meet(nodes->folder, id) || nodes->use == NODES_REBUILDS ||
                  record_name_difference(nodes->folder, nodes->hosts[at], id);
    json_decref(view);
    return is_own;
}

bool
nodes_ask_members(struct nodes *nodes)
{
    const struct admin_request request = {admin_operation_find("list-members"), .own_syntax = true};
    json_t *members = NULL, *view = NULL;
    uint32_t at = 0;
    for (; at < nodes->count && json_array_size(members) == 0; at++) {
        struct manage_result result;
        json_decref(view);
        uint64_t deadline_ns = manage_send_within(at, &request, &result, ASK_NS, SKEIN_NEVER);
        view = manage_take_json(&result, deadline_ns);
        members = json_object_get(view, "members");
    }
    bool is_own = json_array_size(members) == 0 || is_own_cluster(nodes, at - 1);
    if (is_own)
        add_members(nodes, members);
    json_decref(view);
    return is_own || nodes->use == NODES_LOOKS;
}
