/* SPDX-License-Identifier: Apache-2.0 */
/* The actions of skein setup that change or show the list of machines. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>
#include <sys/stat.h>

#include "app/folder/setup.h"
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
           "  ssh root@%s systemctl enable --now skein-snapshot.timer\n"
           "  ssh root@%s systemctl start skein-snapshot\n",
           folder->backup_host, host.text, host.text);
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
           folder_bare_host(first->host).text, machine_data_dir(folder, first->node).text,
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

/* ---- new machines ---- */

const struct folder_machine *
setup_find_host(const struct setup *setup, const char *host)
{
    const struct folder_machine *machine = folder_find_host(&setup->folder.machines, host);
    if (!machine)
        folder_say(&setup->folder, "\"%.64s\" is no machine of this cluster; see: skein setup show",
                   host);
    return machine;
}

/* A number that once was a member's is not given again, as long as its files tell. */
static uint32_t
next_number(const struct folder *folder, const struct folder_machines *machines)
{
    uint32_t node = machines->count ? machines->list[machines->count - 1].node + 1 : 1;
    while (machine_has_files(folder, node))
        node++;
    return node;
}

/* Reads HOST or NODE=HOST into @machines, and into @fresh. */
static bool
plan_machine(const struct folder *folder, const char *text, struct folder_machines *machines,
             struct folder_machines *fresh)
{
    struct folder_machine machine;
    struct folder_text entry =
        strchr(text, '=')
            ? folder_format("%s:%u", text, folder->peer_port)
            : folder_format("%u=%s:%u", next_number(folder, machines), text, folder->peer_port);
    if (strchr(text, '@') || !folder_parse_entry(entry.text, &machine))
        return folder_say(folder,
                          "\"%.64s\" is no machine: give each as a host name or an IP address, "
                          "without a user or a port, or as NODE=HOST",
                          text);
    folder_for_each (other, *machines)
        if (strcasecmp(other->host, machine.host) == 0)
            return folder_say(folder, "%s is node %u already%s", machine.host, other->node,
                              folder_find_node(fresh, other->node)
                                  ? ""
                                  : "; if it has lost its disk, copy its files to it again");
    if (folder_find_node(machines, machine.node) || machine_has_files(folder, machine.node))
        return folder_say(folder, "node %u exists, or still has files here; choose another number",
                          machine.node);
    if (!folder_insert(machines, &machine) || !folder_insert(fresh, &machine))
        return folder_say(folder, "a cluster has at most %d members", FOLDER_MACHINES_MAX - 1);
    return true;
}

/* Checks all of @words before it writes anything. */
static bool
make_machines(struct setup *setup, char **words, int count, struct folder_machines *out_fresh)
{
    struct folder *folder = &setup->folder;
    const struct folder_machines models = folder->machines;
    struct folder_machines planned = models;
    out_fresh->count = 0;
    for (int i = 0; i < count; i++)
        if (!plan_machine(folder, words[i], &planned, out_fresh))
            return false;
    folder_for_each (machine, *out_fresh) {
        machine->is_awaited = models.count > 0;
        if (!machine_make(setup, &models, machine))
            return false;
        bool has_room = folder_insert(&folder->machines, machine);
        skein_assert(has_room);
    }
    return true;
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
            return folder_say(folder, "--names: \"%.64s\" is no host name or IP address", name);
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
        return folder_say(folder, "--env-prefix is for a service of your own, as in JOBS_");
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
fill(struct setup *setup)
{
    struct folder *folder = &setup->folder;
    struct folder_machines fresh = {.count = 0};
    if (!setup->options.ca_certificate &&
        (setup->options.ca_key || setup->options.ca_password_file))
        return folder_say(folder, "--ca-key and --ca-password-file need --ca-cert");
    return take_options(folder, &setup->options) &&
           (setup->options.ca_certificate ? adopt_authority(setup)
                                          : authority_create(&setup->authority, folder)) &&
           setup_make_password(folder, FOLDER_PASSWORD) &&
           (folder->kind != FOLDER_STORE || setup_make_password(folder, SETUP_APP_PASSWORD)) &&
           (folder->kind != FOLDER_ETCD || setup_issue_client(setup, "root")) &&
           make_machines(setup, setup->arguments, setup->argument_count, &fresh) &&
           folder_save(folder);
}

bool
setup_new(struct setup *setup)
{
    const struct folder *folder = &setup->folder;
    struct lines files;
    if (!folder_list_files(folder, "", "", &files))
        return false;
    bool is_empty = files.count == 0;
    lines_deinit(&files);
    if (!is_empty)
        return folder_say(folder,
                          "%s is not empty, and a secret is never overwritten; name another "
                          "folder with --context, or extend a cluster with: skein setup add",
                          folder->dir);
    if (chmod(folder->dir, 0700) < 0)
        folder_say(folder, "cannot close %s to other users; its files are private", folder->dir);
    if (!fill(setup)) {
        /* The folder was empty and is locked, so all of it is ours. */
        if (folder_list_files(folder, "", "", &files))
            for (size_t i = 0; i < files.count; i++)
                (void)!skein_file_remove_tree(folder_path(folder, files.list[i]).text);
        lines_deinit(&files);
        return false;
    }
    if (folder->machines.count < 3)
        folder_say(folder, "a cluster needs three machines to survive the loss of one");
    printf("Made %s. It has all the cluster's secrets, so keep it safe, and keep a copy.\n",
           folder->dir);
    print_founding(setup);
    return true;
}

/* ---- add, replace, remove, show ---- */

bool
setup_add(struct setup *setup)
{
    const struct folder *folder = &setup->folder;
    struct folder_machines fresh = {.count = 0};
    bool ok = make_machines(setup, setup->arguments, setup->argument_count, &fresh);
    /* Those that were made before a failure must not be forgotten. */
    if (!folder_save(folder) || !ok)
        return false;
    setup_print_next(folder, "To start and admit what is new");
    folder_for_each (machine, fresh) {
        print_copy(folder, machine);
        print_start(folder, machine);
    }
    printf("  skein cluster add");
    folder_for_each (machine, fresh)
        printf(" %s", folder_bare_host(machine->host).text);
    printf(" --wait\n");
    return true;
}

bool
setup_replace(struct setup *setup)
{
    struct folder *folder = &setup->folder;
    const struct folder_machine *found = setup_find_host(setup, setup->arguments[0]);
    struct folder_machines fresh = {.count = 0};
    if (!found)
        return false;
    const struct folder_machine old = *found, *heir = &fresh.list[0];
    if (old.is_awaited)
        return folder_say(folder, "%s has not joined; remove it, and add the other", old.host);
    if (!make_machines(setup, setup->arguments + 1, 1, &fresh))
        return false;
    bool backs_up = strcasecmp(old.host, folder->backup_host) == 0;
    if (backs_up)
        memcpy(folder->backup_host, heir->host, sizeof(folder->backup_host));
    if (!folder_save(folder))
        return false;
    setup_print_next(folder, backs_up ? "To replace the machine, which also takes the backups"
                                      : "To replace the machine");
    print_copy(folder, heir);
    print_start(folder, heir);
    printf("  skein cluster replace %s %s --wait\n", folder_bare_host(old.host).text,
           folder_bare_host(heir->host).text);
    if (backs_up)
        setup_print_backup_steps(folder);
    return true;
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
        return folder_say(folder, "%s is the last machine", gone->host);
    uint32_t node = gone->node;
    folder->machines = kept;
    if (!folder_save(folder))
        return false;
    printf("Node %u has left the list. Its files %s are still here.\n", node,
           folder_file(folder, node, "*").text);
    return true;
}

static const char *
state_of(const struct setup *setup, const struct folder_machine *machine)
{
    const struct folder *folder = &setup->folder;
    if (machine->is_awaited)
        return "waits for skein cluster add";
    if (!machine_has_files(folder, machine->node))
        return "has no files here";
    if (folder_has(folder, folder_secret(folder, machine->node, "previous.key").text))
        return "waits for a restart with its new key";
    return setup->members.count ? "member" : "listed";
}

bool
setup_show(struct setup *setup)
{
    const struct folder *folder = &setup->folder;
    printf("%-5s %-24s %-16s %-12s %s\n", "NODE", "HOST", "UNIT", "CERTIFICATE", "STATE");
    folder_for_each (machine, folder->machines)
        printf("%-5u %-24s %-16s %-12s %s\n", machine->node, machine->host,
               folder_unit(folder, machine->node).text,
               authority_expiry(folder, folder_secret(folder, machine->node, "tls.pem").text).text,
               state_of(setup, machine));
    printf("\nThe authority is valid until %s.\n", authority_expiry(folder, FOLDER_AUTHORITY).text);
    if (folder->backup_host[0])
        printf("%s takes the backups.\n", folder->backup_host);
    if (folder_has(folder, FOLDER_OLD_PASSWORD) || folder_has(folder, SETUP_OLD_APP_PASSWORD))
        printf("The old passwords are valid until: skein setup passwords --finish\n");
    return true;
}
