/* SPDX-License-Identifier: Apache-2.0 */
#ifndef HISTORY_CATALOG_H
#define HISTORY_CATALOG_H

#include "replica/history/format.h"

/*
 * What the nodes' folders of history hold (docs/design/0086-history.md). The files' names say
 * nearly all, so nothing else is stored. Only the functions that take a folder suspend.
 */

#define HISTORY_MACHINE_BYTES 64u
#define HISTORY_READ_BYTES ((size_t)1 << 20)

struct history_file {
    struct history_name name;
    uint64_t bytes, modified_ms;
    uint32_t node;
    bool is_doomed; /* for retention.h */
};

/* Sorted by chain, then by node, then by index. */
struct history_files {
    struct history_file *list;
    size_t count, capacity;
};

/* history_files_list - of one folder, which may be absent. Suspends. */
int history_files_list(const char *dir, uint32_t node,
                       struct history_files *out_files) SKEIN_MUST_CHECK;
void history_files_deinit(struct history_files *files);
/* history_file_read - the reply to HISTORY_READ (request.h), without the blocks that end before
 * @index. **Returns** 0; -SKEIN_ENOTFOUND; -errno. */
int history_file_read(const char *dir, const struct history_name *name, uint64_t offset,
                      uint64_t index, struct wire_writer *reply) SKEIN_MUST_CHECK;

/* The files of one chain on one node: those from `first` up to `end`. */
struct history_shelf {
    struct history_file *first, *end;
    /* The newest run has every entry after this index; 0 without a log. */
    uint64_t run_index;
    /* Of the bases from which that run can be replayed; NULL if there is none. */
    struct history_file *oldest_base, *newest_base;
    uint64_t bytes, modified_ms;
};

/* history_shelf_next - move @shelf, which begins zeroed, to the next one. False at the end. */
bool history_shelf_next(const struct history_files *files, struct history_shelf *shelf);
/* history_shelf_begin_ms - from when on a shelf that has a base can restore its chain. */
uint64_t history_shelf_begin_ms(const struct history_shelf *shelf);
/* history_log_follows - whether @log may have an entry after @index. */
bool history_log_follows(const struct history_shelf *shelf, const struct history_file *log,
                         uint64_t index);

/* A replica that is open. With a time, its chain has no entry after `index` that was acknowledged
 * before then. */
struct history_watermark {
    struct history_chain chain;
    uint64_t index, time_ms;
    uint32_t node;
};

struct history_node {
    uint32_t node;
    int status; /* of the call; nothing else is set unless it is 0 */
    uint64_t now_ms, window_ms, budget_bytes, bytes;
    uint64_t held_until_ms; /* 0: it is not held */
};

/* All that the nodes have said. */
struct history_survey {
    uint8_t timeline[HISTORY_LINEAGE_BYTES]; /* the root's lineage */
    uint32_t group_count;                    /* of the root; 0 if no member has answered */
    char machine[HISTORY_MACHINE_BYTES];
    uint32_t *partitions; /* the root's Raft groups, and those of the map */
    size_t partition_count;
    struct history_node *nodes; /* the one that was asked comes first */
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

/* history_survey_reach - the time from which on everything can be restored. False if there is none,
 * because *@out_partition has no base. */
bool history_survey_reach(const struct history_survey *survey, uint64_t *out_from_ms,
                          uint32_t *out_partition);

#endif
