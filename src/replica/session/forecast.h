/* SPDX-License-Identifier: Apache-2.0 */
#ifndef REPLICA_SESSIONS_FORECAST_H
#define REPLICA_SESSIONS_FORECAST_H

#include "base/bytes.h"

/*
 * Predicts whether the sessions will let each write of the next log entry through. A leader that
 * runs scripts before it logs them must know which of the earlier writes are retries, because those
 * are skipped when the entry is applied (replica/propose/resolve.h).
 */

struct sessions;

enum sessions_fate {
    SESSIONS_EXECUTES,
    SESSIONS_SKIPS, /* it is a retry, its session is gone, or it is no write */
    SESSIONS_UNSURE /* it depends on an earlier command of the entry */
};

/* Zero it before the entry's first command. */
struct sessions_forecast {
    struct sessions_earlier {
        uint64_t id, sequence;
    } * earlier;
    size_t count, capacity;
    uint64_t id_bits[128];  /* a Bloom filter of their ids, because few sessions occur twice */
    uint32_t opening_count; /* the commands that may open or renew a session */
};

void sessions_forecast_deinit(struct sessions_forecast *forecast);

/* sessions_forecast_next - the fate of @data, the entry's next command in a session, if the entry
 * is applied to @sessions as they are now, at log time @time_ms. If @forecast also has the commands
 * of an earlier entry, which may renew a session, only SESSIONS_EXECUTES is certain. */
enum sessions_fate sessions_forecast_next(struct sessions_forecast *forecast,
                                          struct sessions *sessions, struct bytes data,
                                          uint64_t time_ms);

#endif
