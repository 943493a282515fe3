/* SPDX-License-Identifier: Apache-2.0 */
/* In the administrator's folder, a machine's name stands for its node, and the folder follows. */
#include <ctype.h>
#include <stdio.h>

#include "app/cluster/cluster.h"
#include "app/setup/folder/folder.h"

static bool
is_among(const char *action, const char *list)
{
    return strstr(list, folder_format(" %s ", action).text) != NULL;
}

bool
cluster_resolve_names(const struct folder *folder, char **words, int count)
{
    static struct folder_text texts[1 + FOLDER_MACHINES_MAX];
    const char *action = words[0];
    bool takes_peers = is_among(action, " add learner attach ");
    int first = strcmp(action, "restart") == 0 || strcmp(action, "move") == 0 ? 2 : 1;
    if (strcmp(action, "restart") == 0 && count > 1 &&
        folder_find_host(&folder->machines, words[1]))
        first = 1; /* the command is the folder's */
    if (!takes_peers && !is_among(action, " remove promote demote replace transfer stepdown "
                                          "can-stop reserve-stop release-stop drain undrain move "
                                          "restart detach "))
        return true;
    skein_assert(count <= (int)BASE_COUNT_OF(texts));
    for (int i = first; i < count; i++) {
        const struct folder_machine *machine = folder_find_host(&folder->machines, words[i]);
        if (!machine && isalpha((unsigned char)words[i][0]) && strcasecmp(words[i], "force") != 0)
            return folder_say(folder,
                              "\"%.64s\" is not a machine in this folder; skein setup show lists "
                              "them, and skein setup add prepares a new one",
                              words[i]);
        if (!machine)
            continue;
        bool is_new = takes_peers || (i == 2 && strcmp(action, "replace") == 0);
        texts[i] = is_new ? folder_entry(machine) : folder_format("%u", machine->node);
        words[i] = texts[i].text;
    }
    return true;
}

void
cluster_update_folder(const struct cluster *cluster)
{
    const struct nodes *nodes = &cluster->options.nodes;
    /* Halfway through a change, the list would lack the nodes that a repetition needs. */
    bool has_new_members = cluster->options.wait && !json_object_get(cluster->args, "name") &&
                           is_among(cluster->action, " add learner remove replace set ");
    bool may_have_new_keys = strcmp(cluster->action, "restart") == 0;
    /* Whoever has given --connect or a login may mean another cluster, or lack the rights. */
    if (!nodes->asks_members || !(has_new_members || may_have_new_keys))
        return;
    const struct folder folder = *nodes->folder; /* folder_sync opens the context again */
    if (!folder_sync("cluster", folder.dir))
        folder_say(&folder,
                   "the folder may be out of date until the next restart or membership change");
}
