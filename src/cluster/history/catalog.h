/* SPDX-License-Identifier: Apache-2.0 */
#ifndef HISTORY_CATALOG_H
#define HISTORY_CATALOG_H

#include "replica/history/format.h"

/*
 * Lists the contents of the nodes' history folders (docs/design/recovery.md). The file names
 * carry nearly all the information, so no index is stored. Only the functions that take a folder
 * suspend.
 */

#define HISTORY_MACHINE_BYTES 64u
#define HISTORY_READ_BYTES ((size_t)1 << 20)

struct history_file {
    struct history_name name;
    uint64_t bytes, modified_ms;
    uint32_t node;
    bool is_doomed; /* the file is to be deleted (retention.h), or a fetch has already tried it */
};

/* Sorted by chain, then by node, then by index. */
struct history_files {
    struct history_file *list;
    size_t count, capacity;
};

/*
 * history_files_list - list the history files in @dir. A missing folder counts as empty. Suspends.
 */
int history_files_list(const char *dir, uint32_t node,
                       struct history_files *out_files) SKEIN_MUST_CHECK;
void history_files_deinit(struct history_files *files);
/*
 * history_file_read - append the reply to a HISTORY_READ request (request.h) to @reply. Blocks of
 * entries that end before @index are skipped. **Returns** 0; -SKEIN_ENOTFOUND; -errno.
 */
int history_file_read(const char *dir, const struct history_name *name, uint64_t offset,
                      uint64_t index, struct wire_writer *reply) SKEIN_MUST_CHECK;

/* The files of one chain on one node: those from `first` up to `end`. */
struct history_shelf {
    struct history_file *first, *end;
    /*
     * The newest run (a gapless sequence of log files) has every entry after this index. It is 0 if
     * there is no log file.
     */
    uint64_t run_index;
    /*
     * The oldest and the newest base (stored checkpoint) from which the newest run can be replayed.
     * Both are NULL if there is no such base.
     */
    struct history_file *oldest_base, *newest_base;
    uint64_t bytes, modified_ms;
};

/*
 * history_shelf_next - advance @shelf to the next shelf, and return false if there is none. Zero
 * @shelf before the first call.
 */
bool history_shelf_next(const struct history_files *files, struct history_shelf *shelf);
/*
 * history_shelf_begin_ms - the earliest time that the files of @shelf can restore. The shelf must
 * have a base.
 */
uint64_t history_shelf_begin_ms(const struct history_shelf *shelf);
/* history_log_follows - whether @log may have an entry after @index. */
bool history_log_follows(const struct history_shelf *shelf, const struct history_file *log,
                         uint64_t index);

/*
 * An open replica's report of how far its history is complete. If time_ms is not 0, every write
 * that was acknowledged before that time is in the entries up to `index`.
 */
struct history_watermark {
    struct history_chain chain;
    uint64_t index, time_ms;
    uint32_t node;
};

struct history_node {
    uint32_t node;
    int status; /* the result of asking the node; the fields below are set only if it is 0 */
    uint64_t now_ms, window_ms, budget_bytes, bytes;
    uint64_t held_until_ms; /* when the hold on the node's history ends; 0 if there is no hold */
};

/* The combined answers of all nodes about the history that they hold. */
struct history_survey {
    uint8_t timeline[HISTORY_LINEAGE_BYTES]; /* the root's lineage */
    uint32_t group_count; /* the root's number of Raft groups; 0 if no member has answered */
    char machine[HISTORY_MACHINE_BYTES];
    uint32_t *partitions; /* the root's Raft groups, and those of the map */
    size_t partition_count;
    struct history_node *nodes; /* the node that received the request comes first */
    size_t node_count, node_capacity;
    struct history_watermark *watermarks;
    size_t watermark_count, watermark_capacity;
    struct history_files files;
};

void history_survey_encode(struct wire_writer *out, const struct history_survey *survey);
/* history_survey_merge - add an encoded survey to @survey, which may be zeroed. False if @data is
 * malformed. */
bool history_survey_merge(struct history_survey *survey, struct bytes data);
void history_survey_add_node(struct history_survey *survey, const struct history_node *node);
void history_survey_add_watermark(struct history_survey *survey,
                                  const struct history_watermark *watermark);
void history_survey_deinit(struct history_survey *survey);

/*
 * history_survey_reach - find the earliest time from which all partitions can be restored.
 * **Returns** false if there is no such time, because partition *@out_partition has no base.
 */
bool history_survey_reach(const struct history_survey *survey, uint64_t *out_from_ms,
                          uint32_t *out_partition);

#endif
