/* SPDX-License-Identifier: Apache-2.0 */
/* The actions of skein setup that change the list of machines. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>
#include <sys/stat.h>

#include "app/setup/setup.h"
#include "skein/file.h"

/* ---- telling the operator what to do next ---- */

void
setup_print_next(const struct folder *folder, const char *purpose)
{
    printf("%s:\n", purpose);
    if (strcmp(folder->dir, ".") != 0)
        printf("  cd '%s'\n", folder->dir);
}

static void
print_copy(const struct folder *folder, const struct folder_machine *machine)
{
    printf("  rsync -rc %s root@%s:/etc/skein/\n", folder_file(folder, machine->node, "*").text,
           machine->host);
}

static void
print_start(const struct folder *folder, const struct folder_machine *machine)
{
    struct folder_text unit = folder_unit(folder, machine->node);
    if (folder->kind == FOLDER_SERVICE)
        unit = folder_format("/etc/skein/%s.service", unit.text);
    printf("  ssh root@%s systemctl enable --now %s\n", folder_bare_host(machine->host).text,
           unit.text);
}

void
setup_print_backup_steps(const struct folder *folder)
{
    struct folder_text host = folder_bare_host(folder->backup_host);
    printf("  rsync -rc snapshot.* root@%s:/etc/skein/\n"
           "  ssh root@%s systemctl enable --now skein-ship\n",
           folder->backup_host, host.text);
}

static void
print_founding(const struct setup *setup)
{
    const struct folder *folder = &setup->folder;
    const struct folder_machine *first = &folder->machines.list[0];
    setup_print_next(folder, "To start the cluster");
    folder_for_each (machine, folder->machines)
        print_copy(folder, machine);
    printf("  ssh root@%s skein cluster init --data %s --node %u",
           folder_bare_host(first->host).text, folder_data_dir(folder, first->node).text,
           first->node);
    for (uint32_t i = 0; i < setup->options.settings.count; i++) {
        const char *text = setup->options.settings.list[i];
        if (strncmp(text, "cluster=", 8) == 0 || strncmp(text, "groups=", 7) == 0)
            printf(" --%s", text);
    }
    putchar('\n');
    folder_for_each (machine, folder->machines)
        print_start(folder, machine);
    printf("  skein status\n");
}

/* ---- arguments ---- */

const struct folder_machine *
setup_find_host(const struct setup *setup, const char *host)
{
    const struct folder_machine *machine = folder_find_host(&setup->folder.machines, host);
    if (!machine)
        folder_say(&setup->folder,
                   "\"%.64s\" is not a machine of this cluster; see: skein setup show", host);
    return machine;
}

/* ---- new ---- */

static bool
take_names(struct folder *folder, const char *names)
{
    struct folder_text list = folder_format("%s", names);
    char host[FOLDER_HOST_BYTES];
    for (char *rest = list.text, *name; (name = strsep(&rest, ", "));) {
        size_t used = strlen(folder->names);
        if (name[0] && !folder_parse_host(name, strlen(name), host))
            return folder_say(folder, "--names: \"%.64s\" is not a host name or IP address", name);
        if (name[0])
            snprintf(folder->names + used, sizeof(folder->names) - used, "%s%s", used ? "," : "",
                     host);
    }
    return true;
}

static bool
take_options(struct folder *folder, const struct setup_options *options)
{
    const char *prefix = options->env_prefix;
    folder->client_port = options->client_port ? options->client_port : folder->client_port;
    folder->peer_port = options->peer_port ? options->peer_port : folder->peer_port;
    folder->http_port = options->http_port ? options->http_port : folder->http_port;
    if (folder->client_port == folder->peer_port || folder->client_port == folder->http_port ||
        folder->peer_port == folder->http_port)
        return folder_say(folder, "--client-port, --peer-port and --http-port must all differ");
    if (prefix && (folder->kind != FOLDER_SERVICE ||
                   prefix[strspn(prefix, "ABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789_")]))
        return folder_say(folder, "--env-prefix applies only to a service of your own, and must be "
                                  "a prefix such as JOBS_");
    if (prefix)
        snprintf(folder->env_prefix, sizeof(folder->env_prefix), "%s", prefix);
    return !options->names || take_names(folder, options->names);
}

/* Somebody else's key is never copied. The folder remembers where it is, unless that is a pipe. */
static bool
adopt_authority(struct setup *setup)
{
    const struct setup_options *options = &setup->options;
    const char *key = options->ca_key ? options->ca_key : options->ca_certificate;
    struct stat status;
    if (!authority_load(&setup->authority, &setup->folder, options->ca_certificate, key,
                        options->ca_password_file))
        return false;
    char *path = realpath(key, NULL);
    if (path && stat(path, &status) == 0 && S_ISREG(status.st_mode) &&
        strlen(path) < sizeof(setup->folder.ca_key) && !strpbrk(path, "'\n\r"))
        snprintf(setup->folder.ca_key, sizeof(setup->folder.ca_key), "%s", path);
    free(path);
    return authority_write(&setup->authority);
}

static bool
provide_authority(struct setup *setup)
{
    const struct folder *folder = &setup->folder;
    if (setup->options.ca_certificate)
        return adopt_authority(setup);
    if (folder_has(folder, FOLDER_AUTHORITY_KEY))
        return authority_load(&setup->authority, folder, folder_path(folder, FOLDER_AUTHORITY).text,
                              folder_path(folder, FOLDER_AUTHORITY_KEY).text, NULL);
    return authority_create(&setup->authority, folder);
}

static bool
provide_password(const struct folder *folder, const char *name)
{
    return folder_has(folder, name) || setup_make_password(folder, name);
}

static bool
fill(struct setup *setup)
{
    struct folder *folder = &setup->folder;
    struct plan plan;
    return plan_begin(setup, setup->arguments, setup->argument_count, &plan) &&
           provide_authority(setup) && provide_password(folder, FOLDER_PASSWORD) &&
           (folder->kind != FOLDER_STORE || provide_password(folder, FOLDER_APP_PASSWORD)) &&
           (folder->kind != FOLDER_ETCD || setup_issue_client(setup, "root")) &&
           plan_make(setup, &plan) && setup_issue_own(setup, false) && folder_save(folder);
}

static bool
check_empty(const struct folder *folder)
{
    struct lines files;
    if (!folder_list_files(folder, "", "", &files))
        return false;
    /* A command that was killed at its first write has left only a temporary file. */
    bool is_empty = files.count == (lines_contain(&files, FOLDER_UNFINISHED ".new") ? 1 : 0);
    lines_deinit(&files);
    if (is_empty)
        return true;
    if (folder_has(folder, FOLDER_UNFINISHED) && !folder_is_at(folder->dir))
        return folder_say(folder,
                          "another skein setup new was interrupted here; repeat the command in %s, "
                          "or delete the folder",
                          folder_path(folder, FOLDER_UNFINISHED).text);
    return folder_say(folder,
                      "%s is not empty, and a secret is never overwritten; name another "
                      "folder with --context, or extend a cluster with: skein setup add",
                      folder->dir);
}

static bool
fill_empty(struct setup *setup)
{
    const struct folder *folder = &setup->folder;
    struct lines files;
    if (!check_empty(folder))
        return false;
    if (chmod(folder->dir, 0700) < 0)
        folder_say(folder,
                   "cannot restrict the permissions of %s; other users still cannot read its files",
                   folder->dir);
    if (fill(setup))
        return true;
    /* The folder was empty and is locked, so all of it is ours. */
    if (folder_list_files(folder, "", "", &files))
        for (size_t i = 0; i < files.count; i++)
            (void)!skein_file_remove_tree(folder_path(folder, files.list[i]).text);
    lines_deinit(&files);
    return false;
}

bool
setup_new(struct setup *setup)
{
    struct folder *folder = &setup->folder;
    const struct setup_options *options = &setup->options;
    if (!options->ca_certificate && (options->ca_key || options->ca_password_file))
        return folder_say(folder, "--ca-key and --ca-password-file need --ca-cert");
    if (!take_options(folder, options))
        return false;
    bool ok;
    if (!plan_is_interrupted(setup))
        ok = fill_empty(setup);
    else if (folder_has(folder, FOLDER_PEERS)) /* it is complete, and may be in use */
        ok = folder_open(folder, folder->command, folder_format("%s", folder->dir).text);
    else
        ok = fill(setup);
    if (!ok)
        return false;
    if (folder->machines.count < 3)
        folder_say(folder, "a cluster needs three machines to survive the loss of one");
    printf("Made %s. It has all the cluster's secrets, so keep it safe, and keep a copy.\n",
           folder->dir);
    print_founding(setup);
    return plan_end(folder);
}

/* ---- add, replace, remove ---- */

bool
setup_add(struct setup *setup)
{
    const struct folder *folder = &setup->folder;
    struct plan plan;
    if (!plan_begin(setup, setup->arguments, setup->argument_count, &plan) ||
        !plan_make(setup, &plan) || !folder_save(folder))
        return false;
    if (setup->options.offline) {
        folder_for_each (machine, plan.machines)
            printf("The files of %s: %s\n", machine->host,
                   folder_file(folder, machine->node, "*").text);
        setup_print_next(folder,
                         "If the cluster is lost, this copies the files and starts the nodes");
        printf("  skein backup restore --lost HOST,...\n"
               "If some of its disks are left, use this instead:\n"
               "  skein cluster recover --lost HOST,...\n"
               "If it still has its majority, skein setup show prints the steps.\n");
    } else {
        setup_print_admission(folder, &plan.machines);
    }
    return plan_end(folder);
}

void
setup_print_admission(const struct folder *folder, const struct folder_machines *machines)
{
    struct folder_list members = {""};
    setup_print_next(folder, "To start the new nodes and add them to the cluster");
    folder_for_each (machine, *machines) {
        print_copy(folder, machine);
        print_start(folder, machine);
    }
    folder_for_each (machine, *machines)
        if (folder_is_on(folder, machine->node, "data-node"))
            printf("  skein cluster attach %s\n", folder_bare_host(machine->host).text);
        else
            folder_append(&members, " ", folder_bare_host(machine->host).text);
    if (members.text[0])
        printf("  skein cluster add %s --wait\n", members.text);
}

bool
setup_replace(struct setup *setup)
{
    struct folder *folder = &setup->folder;
    const struct folder_machine *found = setup_find_host(setup, setup->arguments[0]);
    struct plan plan;
    if (!found)
        return false;
    const struct folder_machine old = *found, *heir = &plan.machines.list[0];
    if (folder_is_on(folder, old.node, "data-node"))
        return folder_say(folder,
                          "%s is a data node; add the new machine, then drain and detach this one",
                          old.host);
    if (old.is_awaited)
        return folder_say(folder, "%s has not joined; remove it, and add the new machine",
                          old.host);
    if (!plan_begin(setup, setup->arguments + 1, 1, &plan) || !plan_make(setup, &plan))
        return false;
    if (folder_is_on(folder, heir->node, "data-node") && !plan.is_listed) {
        machine_delete(folder, heir->node);
        return plan_end(folder) &&
               folder_say(folder, "a data node cannot replace a member; use: skein setup add");
    }
    bool backs_up = strcasecmp(old.host, folder->backup_host) == 0 ||
                    (plan.is_resumed && strcasecmp(heir->host, folder->backup_host) == 0);
    if (backs_up)
        memcpy(folder->backup_host, heir->host, sizeof(folder->backup_host));
    if (!folder_save(folder))
        return false;
    setup_print_next(folder, backs_up ? "To replace the machine, which also runs the backup job"
                                      : "To replace the machine");
    print_copy(folder, heir);
    print_start(folder, heir);
    printf("  skein cluster replace %s %s --wait\n", folder_bare_host(old.host).text,
           folder_bare_host(heir->host).text);
    if (backs_up)
        setup_print_backup_steps(folder);
    return plan_end(folder);
}

bool
setup_remove(struct setup *setup)
{
    struct folder *folder = &setup->folder;
    const struct folder_machine *gone = setup_find_host(setup, setup->arguments[0]);
    struct folder_machines kept = {.count = 0};
    if (!gone)
        return false;
    if (folder_find_node(&setup->members, gone->node))
        return folder_say(folder, "%s is a member; remove it with: skein cluster remove %s --wait",
                          gone->host, folder_bare_host(gone->host).text);
    folder_for_each (machine, folder->machines)
        if (machine != gone)
            kept.list[kept.count++] = *machine;
    if (kept.count == 0)
        return folder_say(folder, "%s is the last machine, so it cannot be removed", gone->host);
    uint32_t node = gone->node;
    folder->machines = kept;
    if (!folder_delete(folder, FOLDER_UNFINISHED) || !folder_save(folder))
        return false;
    printf("Node %u was removed from the folder's list. Its files %s are still here.\n", node,
           folder_file(folder, node, "*").text);
    return true;
}
