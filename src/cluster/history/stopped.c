/* SPDX-License-Identifier: Apache-2.0 */
#include "cluster/history/stopped.h"

#include <errno.h>
#include <stdio.h>

#include "cluster/history/retention.h"
#include "disk/explain.h"
#include "replica/membership/identity.h"
#include "replica/recovery/machine_name.h"
#include "skein/file.h"
#include "skein/shard.h"

static int
ask(struct history_source *base, const struct history_request *request, struct wire_writer *reply,
    char out_why[512])
{
    const struct stopped_source *source = BASE_CONTAINER_OF(base, struct stopped_source, base);
    struct history_name name;
    if (request->action == HISTORY_LIST_WATERMARKS) {
        history_survey_encode(reply, &source->survey);
        return 0;
    }
    bool is_file = request->action == HISTORY_READ && history_name_parse(request->file, &name);
    skein_assert(is_file && request->node - 1 < source->dir_count);
    const char *dir = source->dirs[request->node - 1];
    int rc = history_file_read(dir, &name, request->offset, request->number, reply);
    return rc < 0 ? disk_explain(rc, "cannot read a history file in", dir, out_why) : 0;
}

/*
 * Reads the cluster's id and the machine's name from the data directory above @dir. A data node's
 * directory lacks them and is skipped, so a member's directory must supply them.
 */
static int
identify(struct history_survey *survey, const char *dir, char out_why[512])
{
    struct identity identity;
    char machine[MACHINE_NAME_BYTES], why[512];
    char *data_dir = history_path(dir, "..");
    bool is_member =
        identity_read(data_dir, &identity, why) == 0 && machine_name_read(data_dir, machine);
    mem_free(data_dir);
    if (!is_member)
        return 0;
    if (survey->group_count > 0 &&
        memcmp(survey->timeline, identity.map.cluster, sizeof survey->timeline) != 0) {
        snprintf(out_why, 512,
                 "%.300s belongs to a different cluster than the directories before it", dir);
        return -SKEIN_EIDENTITY;
    }
    memcpy(survey->timeline, identity.map.cluster, sizeof survey->timeline);
    snprintf(survey->machine, sizeof survey->machine, "%.63s", machine);
    survey->group_count = identity.group_count;
    return 0;
}

/* **Returns** as stopped_source_open. */
static int
add_node(struct stopped_source *source, const char *path, char out_why[512])
{
    struct history_survey own = {0};
    struct wire_writer encoded = {0};
    struct skein_stat stat;
    char *dir = history_path(path, HISTORY_FOLDER_NAME);
    if (skein_file_stat(dir, &stat) < 0 || !stat.is_directory)
        dir[strlen(path)] = '\0';
    mem_grow(&source->dirs, &source->dir_capacity, source->dir_count, sizeof dir);
    source->dirs[source->dir_count++] = dir;
    const struct history_node node = {(uint32_t)source->dir_count,
                                      .now_ms = skein_wall_ns() / 1000000};
    int rc = history_files_list(dir, node.node, &own.files);
    if (rc < 0 && rc != -ENOTDIR)
        return disk_explain(rc, "cannot read the history", dir, out_why);
    if (own.files.count == 0)
        return 0;
    history_survey_add_node(&own, &node);
    history_survey_encode(&encoded, &own);
    (void)history_survey_merge(&source->survey, bytes_borrow(encoded.data, encoded.count));
    wire_writer_deinit(&encoded);
    history_survey_deinit(&own);
    rc = identify(&source->survey, dir, out_why);
    return rc < 0 ? rc : 1;
}

/*
 * Lists the partitions that have history files, because the partition map is not available here.
 * The replay reads the map later, and fails if one of its partitions is missing.
 */
static void
list_partitions(struct history_survey *survey)
{
    survey->partitions =
        mem_realloc(survey->partitions, survey->files.count * sizeof *survey->partitions);
    for (struct history_shelf shelf = {0}; history_shelf_next(&survey->files, &shelf);) {
        const struct history_chain *chain = &shelf.first->name.chain;
        if (retention_current(&survey->files, chain->partition).first != shelf.first)
            continue;
        survey->partitions[survey->partition_count++] = chain->partition;
        history_survey_add_watermark(
            survey, &(struct history_watermark){*chain, .node = shelf.first->node});
    }
}

int
stopped_source_open(struct stopped_source *source, const char *paths, char out_why[512])
{
    /*
     * Split @paths at commas only if it is not itself an existing path, whose name may contain a
     * comma.
     */
    const char *separators = skein_file_stat(paths, &(struct skein_stat){0}) == 0 ? "" : ",";
    char *list = mem_strdup(paths), *rest = list;
    int rc = 1;
    *source = (struct stopped_source){{ask, .is_stopped = true}};
    for (char *path; rc == 1 && (path = strsep(&rest, separators));) {
        rc = add_node(source, path, out_why);
        if (rc == 0 && (path != list || rest)) {
            snprintf(out_why, 512, "%.300s is not the directory of a node with a history", path);
            rc = -SKEIN_EINVALID;
        }
    }
    mem_free(list);
    if (rc == 1 && source->survey.group_count == 0) {
        snprintf(out_why, 512,
                 "%.250s: the files \"identity\" and \"machine\" cannot be read beside the folder "
                 "of history; copy them too, or add a member's data directory after a comma",
                 paths);
        return -SKEIN_EINVALID;
    }
    if (rc == 1)
        list_partitions(&source->survey);
    return rc;
}

void
stopped_source_close(struct stopped_source *source)
{
    for (size_t i = 0; i < source->dir_count; i++)
        mem_free(source->dirs[i]);
    mem_free(source->dirs);
    history_survey_deinit(&source->survey);
}
