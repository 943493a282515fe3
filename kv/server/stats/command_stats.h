/* SPDX-License-Identifier: Apache-2.0 */
#ifndef KV_COMMAND_STATS_H
#define KV_COMMAND_STATS_H

#include <stdbool.h>
#include <stdint.h>

#include "base/bytes.h"

/* What INFO commandstats and errorstats report beside the calls, which are metrics. Zeroed memory
 * has counted nothing. */

struct kv_command;

#define KV_STATS_DATA_ROWS 256u
#define KV_STATS_ROWS (KV_STATS_DATA_ROWS + 64u)
#define KV_STATS_ERROR_CODES 32u

struct kv_command_stat {
    uint64_t took_ns; /* until the reply; commands that run together share their time equally */
    uint64_t rejected_count, failed_count;
};

struct kv_command_stats {
    struct kv_command_stat rows[KV_STATS_ROWS];
    uint64_t error_counts[KV_STATS_ERROR_CODES];
};

/* kv_stats_row - the index in `rows` of a command that clients can name. */
size_t kv_stats_row(const struct kv_command *command);

/* kv_stats_count_reply - count @reply if it begins with an error. @command is NULL if it is
 * unknown; @rejected: it was refused without being executed. */
void kv_stats_count_reply(struct kv_command_stats *stats, const struct kv_command *command,
                          struct bytes reply, bool rejected);
/* kv_stats_error_code - the name of error_counts[@index]; NULL behind the last. */
const char *kv_stats_error_code(size_t index);
/* kv_stats_combine - add @other to @stats, or with @sign -1 subtract it. */
void kv_stats_combine(struct kv_command_stats *stats, const struct kv_command_stats *other,
                      int sign);

/* The first word of an error reply. Scripts can invent others without limit, which count as ERR. */
/* clang-format off */
#define KV_ERROR_CODES(X) \
    X(ERR) X(ASK) X(BUSY) X(BUSYGROUP) X(BUSYKEY) X(CROSSSLOT) X(DISKFAILED) X(EXECABORT) \
    X(MOVED) X(NOAUTH) X(NOGROUP) X(NOLEADER) X(NOPERM) X(NOPROTO) X(NOSCRIPT) X(NOSESSION) \
    X(NOSPACE) X(NOTBUSY) X(NOTLEADER) X(NOTYET) X(OOM) X(REPEATED) X(STALE) X(STOPPING) \
    X(TRYAGAIN) X(UNBLOCKED) X(UNKNOWN) X(WITNESS) X(WRONGPASS) X(WRONGTYPE)
#define KV_ERROR_CONSTANT(code) KV_ERROR_##code,
enum kv_error_code { KV_ERROR_CODES(KV_ERROR_CONSTANT) KV_NO_ERROR };
/* clang-format on */

/* kv_reply_error_code - classify the reply at the start of @reply. */
enum kv_error_code kv_reply_error_code(struct bytes reply);

#endif
