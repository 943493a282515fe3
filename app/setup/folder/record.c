/* SPDX-License-Identifier: Apache-2.0 */
#include "app/setup/folder/record.h"

#include <stdio.h>
#include <string.h>

#include "skein/file.h"

static bool
read_id(const struct lines *lines, const char *name, uint8_t out_id[CLUSTER_ID_BYTES])
{
    struct lines_variable variable;
    return lines_get(lines, name, &variable) && cluster_id_parse(variable.value, out_id);
}

struct folder_record
record_load(const struct folder *folder)
{
    struct folder_record record = {{0}};
    struct lines lines = {0};
    if (!folder_has(folder, FOLDER_RECORD) || !folder_load(folder, FOLDER_RECORD, &lines))
        return record;
    if (read_id(&lines, "CLUSTER", record.cluster))
        (void)read_id(&lines, "COPY_OF", record.copy_of);
    else
        folder_say(folder, "ignoring %s, which has no line CLUSTER=ID",
                   folder_path(folder, FOLDER_RECORD).text);
    lines_deinit(&lines);
    return record;
}

static int
write_record(const struct folder *folder, const struct folder_record *record)
{
    char id[CLUSTER_ID_TEXT_BYTES];
    struct folder_text text =
        folder_format("# The cluster that this folder serves; see: man skein-setup\nCLUSTER=%s\n",
                      cluster_id_format(record->cluster, id));
    skein_assert(cluster_id_is_set(record->cluster));
    if (cluster_id_is_set(record->copy_of))
        text = folder_format("%sCOPY_OF=%s\n", text.text, cluster_id_format(record->copy_of, id));
    /* An id is no secret, and the folder's owner must be able to read what root has recorded. */
    return skein_file_store(folder_path(folder, FOLDER_RECORD).text, text.text, strlen(text.text),
                            0644);
}

bool
record_store(const struct folder *folder, const struct folder_record *record)
{
    int rc = write_record(folder, record);
    return rc == 0 || folder_say(folder, "cannot write %s: %s",
                                 folder_path(folder, FOLDER_RECORD).text, skein_error_text(rc));
}

bool
record_is_related(const struct folder_record *record, const uint8_t id[CLUSTER_ID_BYTES],
                  bool has_own_files)
{
    if (cluster_id_shares_line(id, record->cluster))
        return true;
    return has_own_files &&
           (cluster_id_copies(id, record->cluster) || cluster_id_copies(record->cluster, id));
}

bool
record_advance(struct folder_record *record, const uint8_t id[CLUSTER_ID_BYTES])
{
    if (cluster_id_is_set(record->cluster) && cluster_id_copies(id, record->cluster))
        memcpy(record->copy_of, record->cluster, CLUSTER_ID_BYTES);
    else if (cluster_id_is_set(record->cluster) && !cluster_id_replaces(id, record->cluster))
        return false;
    memcpy(record->cluster, id, CLUSTER_ID_BYTES);
    return true;
}

bool
record_meet(const struct folder *folder, const char *id_text)
{
    uint8_t id[CLUSTER_ID_BYTES];
    if (!cluster_id_parse(id_text, id) || !cluster_id_is_set(id))
        return true; /* a node with an empty disk has no cluster yet */
    struct folder_record record = record_load(folder);
    /* A folder that cannot be written still works, and learns again at each contact. */
    if (record_advance(&record, id))
        (void)write_record(folder, &record);
    return record_is_related(&record, id, true);
}

bool
record_name_difference(const struct folder *folder, const char *host, const char *id_text)
{
    const struct folder_record record = record_load(folder);
    char own[CLUSTER_ID_TEXT_BYTES];
    if (!cluster_id_is_set(record.cluster))
        return folder_say(folder, "%s holds the cluster %s, which was set up from another folder",
                          host, id_text);
    return folder_say(folder,
                      "%s holds another cluster (%s), which is unrelated to this folder's (%s).\n"
                      "  If this folder is meant to serve that cluster from now on, delete %s.",
                      host, id_text, cluster_id_format(record.cluster, own),
                      folder_path(folder, "./" FOLDER_RECORD).text);
}
