/* SPDX-License-Identifier: Apache-2.0 */
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "app/commands.h"
#include "app/manage/call.h"
#include "app/setup/folder/backups.h"
#include "app/setup/folder/record.h"
#include "app/setup/folder/remote.h"
#include "app/setup/folder/revision.h"
#include "app/setup/setup.h"
#include "app/world.h"

#define DEFAULT_DIR "skein-admin"
#define FIELD(member) FLAGS_FIELD(struct setup_options, member)

static int
parse_setting(const struct flags_row *row, const char *text, void *field,
              char out_why[SKEIN_WHY_BYTES_MAX])
{
    struct setup_settings *settings = field;
    if (settings->count == SETUP_SETTINGS_MAX) {
        snprintf(out_why, SKEIN_WHY_BYTES_MAX, "one of at most %d settings", SETUP_SETTINGS_MAX);
        return -SKEIN_EINVALID;
    }
    settings->list[settings->count++] = text;
    return 0;
}

static const struct flags_row rows[] = {
    {"context", "DIR", NULL,
     "The folder that holds the cluster's files. By default it is the current directory, and for "
     "new it is " DEFAULT_DIR ".",
     flags_parse_text, FIELD(context)},
    {"program", "NAME", NULL,
     "new: skein (the default), skein-etcd, or the name or absolute path of your own service.",
     flags_parse_text, FIELD(program)},
    {"set", "NAME=VALUE", NULL,
     "new, add and replace: give the new nodes this option, as in store=lmdb. It may be repeated. "
     "The value secret:FILE names a file among a node's secrets.",
     parse_setting, FIELD(settings), .repeats = true, .env = "setup-set"},
    {"ca-cert", "FILE", NULL,
     "new: use this certificate authority instead of making one. The file may hold a chain up to "
     "the root.",
     flags_parse_text, FIELD(ca_certificate)},
    {"ca-key", "FILE", NULL,
     "The authority's private key, unless it is in the file of --ca-cert. It is not copied, but "
     "the folder records its path.",
     flags_parse_text, FIELD(ca_key)},
    {"ca-password-file", "FILE", NULL, "The password of --ca-key, if it is encrypted.",
     flags_parse_text, FIELD(ca_password_file)},
    {"days", "N", "365", "How long new certificates are valid.", flags_parse_number, FIELD(days), 1,
     3650},
    {"names", "LIST", NULL,
     "new: further host names or addresses for every node's certificate, such as a load "
     "balancer's, separated by commas.",
     flags_parse_text, FIELD(names), .max = 400},
    {"client-port", "PORT", NULL, "new: the port for clients; 7001, or for skein-etcd 2379.",
     flags_parse_number, FIELD(client_port), 1, 65535},
    {"peer-port", "PORT", NULL, "new: the port for peers; 7101, or for skein-etcd 2380.",
     flags_parse_number, FIELD(peer_port), 1, 65535},
    {"http-port", "PORT", NULL, "new: the port for management; 7201, or for skein-etcd 2381.",
     flags_parse_number, FIELD(http_port), 1, 65535},
    {"env-prefix", "PREFIX", NULL,
     "new: the prefix of your own service's environment variables. For the program jobs, the "
     "default is JOBS_.",
     flags_parse_text, FIELD(env_prefix), .max = 60},
    {"finish", NULL, NULL, "passwords: remove the old passwords, once every node has the new ones.",
     flags_parse_switch, FIELD(finish), .env = "setup-finish"},
    {"authority", NULL, NULL,
     "renew: first extend the validity of the folder's own certificate authority by ten years.",
     flags_parse_switch, FIELD(renews_authority), .env = "setup-authority"},
    {"tls-cert", "FILE", NULL, "Present this client certificate instead of the folder's own.",
     flags_parse_text, FIELD(tls_certificate), .env = "client-tls-cert"},
    {"tls-key", "FILE", NULL, "The private key of --tls-cert.", flags_parse_text, FIELD(tls_key),
     .env = "client-tls-key"},
    {"force", NULL, NULL,
     "Continue even if the nodes have configuration changes that this folder lacks.",
     flags_parse_switch, FIELD(force), .env = "setup-force"},
    {"offline", NULL, NULL, "Do not ask the cluster, but trust the folder's list of machines.",
     flags_parse_switch, FIELD(offline), .env = "setup-offline"},
    {"timeout-ms", "MS", "10000", "How long to wait for the cluster's leader.", flags_parse_number,
     FIELD(timeout_ns), 1, 3600000, 1000000},
};

static const struct flags_command setup_command = {
    .name = "setup",
    .usage = "ACTION [HOST...] [OPTION...]",
    .summary = "make and renew a secure cluster's certificates, keys and files",
    .details =
        "new HOST...            make the folder: an authority, passwords, and each machine's\n"
        "                       files for /etc/skein\n"
        "show                   list the machines and certificates, and compare the\n"
        "                       folder with what the nodes run\n"
        "add HOST...            make the files of further machines\n"
        "replace HOST NEW       the same for a machine that takes the place of another\n"
        "remove HOST            forget a machine that is not a member\n"
        "renew [HOST...]        issue new certificates\n"
        "keys [HOST...]         make new node keys\n"
        "passwords [--finish]   make new passwords; later, remove the old ones\n"
        "client NAME            issue a client certificate\n"
        "revoke NAME            revoke all certificates of that client\n"
        "commands [NAME=TEXT]   show or set how files are copied and nodes are started\n"
        "backups HOST PLACE     make the files with which HOST backs up to REMOTE:PATH\n"
        "\n"
        "A new HOST may be NODE=HOST, which chooses its number. An action first asks the\n"
        "cluster for its members, changes the folder, and prints the commands that\n"
        "copy the files. In the folder, the other commands of skein need no flags to connect.\n"
        "\n"
        "Exit status: 0 done; 1 failure; 64 usage error.",
    .rows = rows,
    .row_count = BASE_COUNT_OF(rows),
    .argument_min = 1,
    .argument_max = FOLDER_MACHINES_MAX,
};

enum {
    CREATES = 1,
    NEEDS_MEMBERS = 2,
    WANTS_MEMBERS = 4, /* it must work when the nodes' certificates have expired */
    ISSUES = 8,
    MAKES_MACHINES = 16,
    KEEPS_MACHINES = 32, /* it writes neither their files nor their list */
};

#define MANY (FOLDER_MACHINES_MAX - 1)

static const struct action {
    const char *name;
    setup_action_fn *run;
    unsigned traits;
    int min, max;
    const char *usage;
} actions[] = {
    {"new", setup_new, CREATES | MAKES_MACHINES, 1, MANY, "the machines' names"},
    {"show", setup_show, WANTS_MEMBERS | KEEPS_MACHINES, 0, 0, "no argument"},
    {"add", setup_add, NEEDS_MEMBERS | ISSUES | MAKES_MACHINES, 1, MANY, "the machines' names"},
    {"replace", setup_replace, NEEDS_MEMBERS | ISSUES | MAKES_MACHINES, 2, 2, "HOST NEW"},
    {"remove", setup_remove, NEEDS_MEMBERS, 1, 1, "one machine's name"},
    {"renew", setup_renew, WANTS_MEMBERS | ISSUES, 0, MANY, "machines' names"},
    {"keys", setup_keys, NEEDS_MEMBERS, 0, MANY, "machines' names"},
    {"passwords", setup_passwords, NEEDS_MEMBERS, 0, 0, "no argument"},
    {"client", setup_client, ISSUES | KEEPS_MACHINES, 1, 1, "one name"},
    {"revoke", setup_revoke, WANTS_MEMBERS | ISSUES, 1, 1, "one client's name"},
    {"commands", setup_commands, KEEPS_MACHINES, 0, REMOTE_COUNT, "NAME=COMMAND..."},
    {"backups", setup_backups, WANTS_MEMBERS, 2, 2, "HOST REMOTE:PATH"},
};

struct job {
    struct setup setup;
    const struct action *action;
};

/* A flag that an action ignored would make it report success for something else than was meant. */
static const char *
find_mistake(const struct job *job)
{
    const struct setup_options *options = &job->setup.options;
    bool shapes_cluster = options->program || options->ca_certificate || options->names ||
                          options->client_port || options->peer_port || options->http_port ||
                          options->env_prefix;
    if (shapes_cluster && !(job->action->traits & CREATES))
        return "only new takes --program, --ca-cert, --names, --env-prefix and the ports";
    if (options->settings.count && !(job->action->traits & MAKES_MACHINES))
        return "only new, add and replace take --set; edit the .env file of an existing machine";
    if (options->finish && job->action->run != setup_passwords)
        return "only passwords takes --finish";
    if (options->renews_authority &&
        (job->action->run != setup_renew || job->setup.argument_count > 0))
        return "only renew takes --authority, which applies to all machines and cannot be combined "
               "with a HOST";
    if (!options->tls_certificate != !options->tls_key)
        return "give both --tls-cert and --tls-key";
    return NULL;
}

bool
setup_open_authority(struct setup *setup)
{
    const struct folder *folder = &setup->folder;
    struct folder_text key = folder_path(folder, FOLDER_AUTHORITY_KEY);
    if (setup->options.ca_key)
        key = folder_format("%s", setup->options.ca_key);
    else if (folder->ca_key[0] && !folder_has(folder, FOLDER_AUTHORITY_KEY))
        key = folder_format("%s", folder->ca_key);
    return authority_load(&setup->authority, folder, folder_path(folder, FOLDER_AUTHORITY).text,
                          key.text, setup->options.ca_password_file);
}

/* Whatever an outdated folder makes has outdated secrets, even the files of a new machine. */
static bool
follow_cluster(struct setup *setup)
{
    struct folder *folder = &setup->folder;
    /* Asking has named the difference. */
    if (!record_meet(folder, admin_text(setup->view, "id")))
        return folder_say(folder, "nothing was changed");
    uint32_t lacking = served_find_lacking(folder, setup->view);
    if (lacking && !setup->options.force)
        return revision_refuse(folder, lacking);
    if (!machine_recover_passwords(folder))
        return false;
    if (setup->members.count == 0)
        return revision_stamp(folder);
    return folder_adopt(folder, &setup->members) && folder_save(folder) &&
           served_prepare(folder, setup->view);
}

static int
setup_main(void *arg)
{
    struct job *job = arg;
    struct setup *setup = &job->setup;
    bool writes = !(job->action->traits & KEEPS_MACHINES);
    setup_name_strays(&setup->folder);
    bool ok = (!writes || follow_cluster(setup)) &&
              (!setup->options.renews_authority || authority_renew(&setup->folder)) &&
              (!(job->action->traits & ISSUES) || setup_open_authority(setup)) &&
              job->action->run(setup) && (!writes || revision_stamp(&setup->folder));
    struct remote remote;
    if (ok && setup->refreshes_shipper && remote_load(&remote, &setup->folder))
        remote_refresh_shipper(&remote, &setup->folder, false, stdout);
    authority_deinit(&setup->authority);
    json_decref(setup->view);
    return !ok;
}

static bool
ask_cluster(struct job *job)
{
    struct setup *setup = &job->setup;
    const struct setup_options *options = &setup->options;
    if (options->offline || !(job->action->traits & (NEEDS_MEMBERS | WANTS_MEMBERS)) ||
        folder_ask(&setup->folder, options->finish, options->timeout_ns, &setup->members,
                   &setup->view))
        return true;
    setup->members.count = 0;
    if (options->finish)
        return folder_say(&setup->folder, "the old passwords stay until every node accepts the new "
                                          "ones; copy the files to the nodes first");
    if (job->action->traits & NEEDS_MEMBERS)
        return folder_say(&setup->folder, "nothing was changed; to rely on the folder's list of "
                                          "machines instead, give --offline");
    folder_say(&setup->folder, "using the folder's list of machines, which may be out of date");
    return true;
}

static int
record_backups(void *folder)
{
    backups_record(folder);
    return 0;
}

/* The folder is locked. */
static int
run(struct job *job, const char *dir)
{
    struct setup *setup = &job->setup;
    if (!(job->action->traits & CREATES) && !folder_open(&setup->folder, "setup", dir))
        return 1;
    for (uint32_t i = 0; i < setup->options.settings.count; i++)
        if (!machine_check_setting(&setup->folder, setup->options.settings.list[i]))
            return FLAGS_EXIT_USAGE;
    if (setup->options.tls_certificate) {
        setenv("SKEIN_CLIENT_TLS_CERT", setup->options.tls_certificate, 1);
        setenv("SKEIN_CLIENT_TLS_KEY", setup->options.tls_key, 1);
    }
    int status = ask_cluster(job) ? world_run("setup", setup_main, job) : 1;
    /* The operator copies these files by hand, so no later command could tell the cluster. */
    if (status == 0 && job->action->run == setup_backups && setup->members.count > 0)
        (void)folder_run(&setup->folder, record_backups, &setup->folder);
    return status;
}

static int
lock_and_run(struct job *job)
{
    const struct setup_options *options = &job->setup.options;
    struct folder *folder = &job->setup.folder;
    bool creates = job->action->traits & CREATES;
    const char *fallback = creates ? DEFAULT_DIR : ".";
    const char *dir = options->context ? options->context : fallback;
    if (!folder_init(folder, "setup", dir, options->program ? options->program : "skein"))
        return FLAGS_EXIT_USAGE;
    if (creates && !options->context && folder_is_at("."))
        return !folder_say(folder, "this is a cluster's folder already; extend that cluster with "
                                   "skein setup add, or name a new folder with --context");
    bool is_made = creates && mkdir(dir, 0700) == 0;
    if (creates && !is_made && errno != EEXIST)
        return !folder_say(folder, "cannot make %s: %s", dir, strerror(errno));
    int lock = folder_lock(folder);
    int status = lock < 0 ? 1 : run(job, dir);
    if (status != 0 && is_made && lock >= 0)
        rmdir(dir);
    if (lock >= 0)
        close(lock);
    return status;
}

int
cmd_setup(int argc, char **argv)
{
    static struct job job;
    char **arguments;
    int count;
    enum flags_outcome outcome =
        flags_parse(&setup_command, argc - 1, argv + 1, &job.setup.options, &arguments, &count);
    if (outcome != FLAGS_RUN)
        return flags_exit(outcome);
    for (size_t i = 0; i < BASE_COUNT_OF(actions); i++)
        if (strcmp(arguments[0], actions[i].name) == 0)
            job.action = &actions[i];
    job.setup.action = arguments[0];
    job.setup.arguments = arguments + 1;
    job.setup.argument_count = --count;
    if (!job.action)
        fprintf(stderr,
                "skein setup: no such action: \"%.40s\"; to set up a cluster, run: skein setup new "
                "HOST...\n",
                arguments[0]);
    else if (count < job.action->min || count > job.action->max)
        fprintf(stderr, "skein setup: %s takes %s; see: skein setup --help\n", job.action->name,
                job.action->usage);
    else if (find_mistake(&job))
        fprintf(stderr, "skein setup: %s\n", find_mistake(&job));
    else
        return lock_and_run(&job);
    return FLAGS_EXIT_USAGE;
}
