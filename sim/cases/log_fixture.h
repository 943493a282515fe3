/* SPDX-License-Identifier: Apache-2.0 */
#ifndef SIM_CASES_LOG_FIXTURE_H
#define SIM_CASES_LOG_FIXTURE_H

#include "sim/cases/cases.h"

#include "disk/wal/wal_int.h"

/* A write-ahead log without a replica, and a model of what has been written to it. */

#define LOG_DIR "/test/wal"
#define LOG_SEGMENT_BYTES (64 << 10)
#define LOG_GROUP_COUNT 5
#define LOG_INDEX_MAX 2048
#define LOG_ENTRY_COUNT_MAX 3

/* One Raft group. An entry's bytes follow from its index and term. */
struct log_model {
    bool is_known;
    struct raft_hard_state hard_state;
    uint64_t start, last, held;
    uint16_t terms[LOG_INDEX_MAX];
};

extern struct log_case {
    struct wal *wal;
    struct skein_scope scope, helper;
    struct wal_options options;
    struct log_model groups[LOG_GROUP_COUNT];
    uint64_t submit_count, rot_counts[LOG_GROUP_COUNT];
    size_t entry_bytes; /* 0: of all sizes */
} log_case;

/* log_begin - reset the options and the model. log_start - the same, and log_open. */
void log_begin(size_t entry_bytes);
void log_start(size_t entry_bytes);
/* log_recover - wal_open; the message is in case_why. log_try_open and log_open also require that
 * the log holds what the model does. */
int log_recover(struct wal_recovery *out_recovery);
int log_try_open(void);
void log_open(void);
void log_close(void);
/* log_close_and_verify - the next start must find everything. */
void log_close_and_verify(void);
struct wal_stats log_stats(void);

/* log_append_after - @count entries in one write. Those after @after are replaced in a new term. */
int log_append_after(struct wal *wal, uint32_t group, struct log_model *model, uint64_t after,
                     size_t count);
/* log_append - @times writes of one entry. */
void log_append(uint32_t group, uint32_t times);
void log_compact(uint32_t group, uint64_t index);

uint32_t log_known_count(void);
void log_expect_entries(const struct log_model *model, const struct wal_group_recovery *found,
                        uint64_t after);
void log_expect_group(const struct log_model *model, struct wal_recovery *recovery, uint32_t group);
void log_expect_all(struct wal_recovery *recovery);

/* log_path - valid until the next call. */
const char *log_path(uint32_t number);
void log_read_block(struct wal_position at, uint8_t out_raw[WAL_BLOCK_BYTES]);
void log_write_block(struct wal_position at, const uint8_t raw[WAL_BLOCK_BYTES]);
/* log_unseal - read an intact block, so that it can be changed. log_seal writes it with the right
 * checksums, to the place that it names. */
struct wal_block log_unseal(struct wal_position at, uint8_t out_raw[WAL_BLOCK_BYTES]);
void log_seal(const struct wal_block *block, uint8_t raw[WAL_BLOCK_BYTES]);

/* log_spawn - run @fn in a second fiber, which log_join waits for. */
void log_spawn(void (*fn)(void *arg), void *arg);
void log_join(void);

#endif
