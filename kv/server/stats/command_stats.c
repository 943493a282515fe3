/* SPDX-License-Identifier: Apache-2.0 */
#include "kv/server/stats/command_stats.h"

#include <string.h>

#include "kv/command/command.h"

#define NAME_OF(code) #code,
static const char *const codes[KV_STATS_ERROR_CODES] = {KV_ERROR_CODES(NAME_OF)};

const char *
kv_stats_error_code(size_t index)
{
    return index < KV_STATS_ERROR_CODES ? codes[index] : NULL;
}

enum kv_error_code
kv_reply_error_code(struct bytes reply)
{
    if (reply.count == 0 || reply.data[0] != '-')
        return KV_NO_ERROR;
    for (size_t i = 0; kv_stats_error_code(i); i++) {
        size_t count = strlen(codes[i]);
        if (reply.count > count + 1 && memcmp(reply.data + 1, codes[i], count) == 0 &&
            reply.data[count + 1] <= ' ')
            return (enum kv_error_code)i;
    }
    return KV_ERROR_ERR;
}

void
kv_stats_count_reply(struct kv_command_stats *stats, const struct kv_command *command,
                     struct bytes reply, bool rejected)
{
    skein_assert(reply.count > 0);
    enum kv_error_code code = kv_reply_error_code(reply);
    if (code == KV_NO_ERROR)
        return;
    stats->error_counts[code]++;
    if (!command)
        return;
    skein_assert(kv_stats_row(command) < KV_STATS_ROWS);
    struct kv_command_stat *row = &stats->rows[kv_stats_row(command)];
    row->rejected_count += rejected;
    row->failed_count += !rejected;
}

void
kv_stats_combine(struct kv_command_stats *stats, const struct kv_command_stats *other, int sign)
{
    uint64_t factor = (uint64_t)(int64_t)sign;
    for (size_t i = 0; i < KV_STATS_ROWS; i++) {
        stats->rows[i].took_ns += factor * other->rows[i].took_ns;
        stats->rows[i].rejected_count += factor * other->rows[i].rejected_count;
        stats->rows[i].failed_count += factor * other->rows[i].failed_count;
    }
    for (size_t i = 0; i < KV_STATS_ERROR_CODES; i++)
        stats->error_counts[i] += factor * other->error_counts[i];
}

size_t
kv_stats_row(const struct kv_command *command)
{
    return command->kind == KV_LOCAL ? KV_STATS_DATA_ROWS + (size_t)(command - kv_local_commands)
                                     : (size_t)(command - kv_data_commands);
}
