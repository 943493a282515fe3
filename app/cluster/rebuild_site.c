/* SPDX-License-Identifier: Apache-2.0 */
/* Running the steps of a restore or a recovery on the machines. */
#include <stdlib.h>

#include "app/cluster/rebuild.h"
#include "app/setup/folder/revision.h"

static bool
run_for(const struct rebuild *rebuild, const struct site *site, struct shell shell,
        const char *what)
{
    /* Otherwise ssh would swallow the operator's answer. */
    shell.input = shell.input ? shell.input : "/dev/null";
    shell.dir = rebuild->folder.dir;
    remote_export_inside(&rebuild->folder, site->machine.node, site->machine.host);
    return shell_run(&shell) || folder_say(&rebuild->folder, "%s: this command %s: %s",
                                           site->machine.host, shell.why.text, what);
}

bool
site_do(const struct rebuild *rebuild, const struct site *site, enum remote_command command)
{
    const char *text = rebuild->remote.commands[command].text;
    return run_for(rebuild, site, (struct shell){text}, text);
}

bool
site_run(const struct rebuild *rebuild, const struct site *site, struct shell shell)
{
    const char *text = shell.command;
    setenv("COMMAND", text, 1);
    shell.command = rebuild->remote.commands[REMOTE_RUN].text;
    return run_for(rebuild, site, shell, text);
}

json_t *
site_parse_facts(const char *output)
{
    const char *answer = strstr(output, "{\"running\"");
    return answer ? admin_json_parse(answer, strcspn(answer, "\n"), NULL) : NULL;
}

static bool
inspect(const struct rebuild *rebuild, struct site *site, const char *variables)
{
    struct folder_text command = folder_format("%sskein cluster inspect --data %s", variables,
                                               remote_quote(site->dir.text).text);
    struct folder_list output = {""};
    bool has_run = site_run(rebuild, site, (struct shell){command.text, .output = &output});
    json_decref(site->facts);
    site->facts = has_run ? site_parse_facts(output.text) : NULL;
    if (!site->facts)
        return folder_say(&rebuild->folder,
                          "cannot inspect %s, which must be up and have this version of skein. If "
                          "it is permanently lost, make sure that it stays off, and give --lost %s",
                          site->machine.host, folder_bare_host(site->machine.host).text);
    int64_t node = admin_integer_or(site->facts, "node", site->machine.node);
    return node == site->machine.node ||
           folder_say(&rebuild->folder,
                      "%s on %s is node %d and not node %u; correct DATA with skein setup commands",
                      site->dir.text, site->machine.host, (int)node, site->machine.node);
}

bool
site_survey(const struct rebuild *rebuild, struct site *site)
{
    return inspect(rebuild, site, "");
}

bool
site_verify(const struct rebuild *rebuild, struct site *site)
{
    bool ok = inspect(rebuild, site, CLUSTER_REBUILD_VARIABLE "=" REBUILD_VERIFY " ");
    site->has_damaged_log = admin_is_true(site->facts, "log_damaged");
    site->has_damaged_state = admin_is_true(site->facts, "state_damaged");
    return ok;
}

struct folder_text
site_revision(const struct rebuild *rebuild, const struct site *site, uint32_t node)
{
    struct folder_text name = folder_format("%s=", revision_variable(&rebuild->folder, node).text);
    struct folder_text command = folder_format("grep -s '^%s' /etc/skein/%s || true", name.text,
                                               folder_file(&rebuild->folder, node, "env").text);
    struct folder_list output = {""};
    (void)site_run(rebuild, site, (struct shell){command.text, .output = &output});
    const char *line = strstr(output.text, name.text);
    return folder_format("%s", line ? line + strlen(name.text) : "");
}

/* A backup records only the number of its partitions. The other numbers are known if the old
 * cluster has answered, and have their defaults otherwise. */
static void
take_former_policy(const struct rebuild *rebuild, struct cluster_options *options)
{
    const json_t *policy = json_object_get(rebuild->map, "policy");
    options->force = true; /* the operator has accepted a witness when first partitioning */
    if (!admin_is_true(rebuild->map, "partitioned")) {
        options->policy[CLUSTER_PARTITIONS] = rebuild->contents.partition_count + 1;
        return;
    }
    options->policy[CLUSTER_PARTITIONS] =
        json_array_size(json_object_get(rebuild->map, "partitions")) + 1;
    options->policy[CLUSTER_REPLICAS] = (uint64_t)admin_integer(policy, "replicas") + 1;
    options->policy[CLUSTER_READ_REPLICAS] = (uint64_t)admin_integer(policy, "read_replicas") + 1;
    options->policy[CLUSTER_BYTES_PER_SECOND] =
        (uint64_t)admin_integer(policy, "bytes_per_second") + 1;
    options->policy[CLUSTER_MOVES] = (uint64_t)admin_integer(policy, "moves") + 1;
}

bool
rebuild_run_here(const struct rebuild *rebuild, const struct lines *words)
{
    const struct cluster_options *given = &rebuild->cluster->options;
    const struct folder *folder = &rebuild->folder;
    static struct folder_text dir, password;
    char why[SKEIN_WHY_BYTES_MAX];
    dir = folder_format("%s", folder->dir);
    password = folder_path(folder, folder_password_name(folder));
    /* Every node has the folder's password, whatever the backup says about the operator's login. */
    struct cluster_options options = {
        .nodes.access = {.context = dir.text,
                         .password_file = password.text,
                         .tls_ca_file = given->nodes.access.tls_ca_file,
                         .tls_name = given->nodes.access.tls_name,
                         .tls_certificate_file = given->nodes.access.tls_certificate_file,
                         .tls_key_file = given->nodes.access.tls_key_file},
        .timeout_ns = given->timeout_ns,
        .wait = strcmp(words->list[0], "set") == 0,
        .accept_loss = !rebuild->backup};
    if (strcmp(words->list[0], "rebalance") == 0)
        take_former_policy(rebuild, &options);
    int rc = nodes_parse(NULL, folder_connect(folder, false).text, &options.nodes, why);
    skein_assert(rc == 0); /* folder_open has checked the hosts and the ports */
    fflush(stdout);
    return cluster_run_step(&options, words->list, (int)words->count) == 0;
}
