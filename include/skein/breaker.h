/* SPDX-License-Identifier: Apache-2.0 */
#ifndef SKEIN_BREAKER_H
#define SKEIN_BREAKER_H

#include <stdbool.h>
#include <stdint.h>

#include "skein/error.h"

#ifdef __cplusplus
extern "C" {
#endif

/*
 * A circuit breaker, an adaptive timeout and a retry budget, which protect callers from a slow or
 * dead service. They do no I/O and need no cleanup. You provide their memory, the time and random
 * numbers.
 *
 * For each call, ask skein_breaker_allow, take the deadline from skein_adaptive_timeout_ns, and
 * then pass the outcome to skein_breaker_report and skein_adaptive_observe. After a failure,
 * skein_retry_take says whether and when to retry.
 */

/*
 * ---- circuit breaker ----
 *
 * A closed breaker allows every call. It opens when the window holds at least call_count_min calls
 * and either failure_per_mille of them or the last failure_run have failed. An open breaker refuses
 * calls for open_ns, and then becomes half open and allows probe_count concurrent calls. It closes
 * after probe_count successes, and a failure opens it again for twice as long. A call that began
 * before the last change of state is not counted.
 */

enum skein_breaker_state { SKEIN_BREAKER_CLOSED, SKEIN_BREAKER_OPEN, SKEIN_BREAKER_HALF_OPEN };

struct skein_breaker_options {
    uint64_t window_ns;         /* slides in steps of a tenth */
    uint32_t call_count_min;    /* fewer calls in the window never open it */
    uint32_t failure_per_mille; /* 1 to 1000 */
    uint64_t open_ns;
    uint64_t open_ns_max; /* >= open_ns */
    uint32_t probe_count;
    uint32_t failure_run; /* consecutive failures that open it; 0 disables this */
    uint64_t reserved[4];
};

#define SKEIN_BREAKER_OPTIONS_INIT                                                   \
    {                                                                                \
        10000000000ull, 20, 500, 1000000000ull, 30000000000ull, 3, 20, SKEIN_ZEROED, \
    }

#define SKEIN_BREAKER_BUCKET_COUNT 10

struct skein_breaker {
    struct skein_breaker_options options;
    enum skein_breaker_state state;
    uint32_t generation;     /* counts changes of state */
    uint64_t until_ns;       /* OPEN: when it becomes half open */
    uint64_t next_open_ns;   /* how long the next opening lasts */
    uint32_t probing_count;  /* HALF OPEN: calls in flight */
    uint32_t probe_ok_count; /* HALF OPEN: successes so far */
    uint32_t failed_run;     /* CLOSED: failures since the last success */
    uint64_t tenth;          /* number of the newest tenth of the window */
    uint32_t ok_counts[SKEIN_BREAKER_BUCKET_COUNT];
    uint32_t failed_counts[SKEIN_BREAKER_BUCKET_COUNT];
    /* Totals since init. */
    uint64_t allowed_count, refused_count, opened_count;
};

/* Permission for one call, to be passed to skein_breaker_report. */
struct skein_breaker_pass {
    uint32_t generation;
};

enum skein_outcome {
    SKEIN_OUTCOME_OK,
    SKEIN_OUTCOME_FAILED,
    SKEIN_OUTCOME_NONE /* the caller did not make the call, or abandoned it */
};

/*
 * skein_breaker_init - initialize a closed breaker.
 * **Returns** 0; -SKEIN_EINVALID if an option is out of range.
 */
int skein_breaker_init(struct skein_breaker *breaker, const struct skein_breaker_options *options,
                       uint64_t now_ns) SKEIN_MUST_CHECK;

/*
 * skein_breaker_allow - ask whether a call may be made. If so, report @out_pass exactly once.
 * **Returns** 0; -SKEIN_EBUSY if the call should fail without being tried.
 */
int skein_breaker_allow(struct skein_breaker *breaker, struct skein_breaker_pass *out_pass,
                        uint64_t now_ns) SKEIN_MUST_CHECK;

/* skein_breaker_report - record the outcome of an allowed call. */
void skein_breaker_report(struct skein_breaker *breaker, const struct skein_breaker_pass *pass,
                          enum skein_outcome outcome, uint64_t now_ns);

/* skein_breaker_now - get the state that skein_breaker_allow would find at @now_ns. */
enum skein_breaker_state skein_breaker_now(const struct skein_breaker *breaker, uint64_t now_ns);

/*
 * skein_breaker_metrics_add - export the breaker in the current shard's metrics. Its series have
 * the label breaker=@name, which is copied. The breaker must not move until they are removed.
 * **Returns** 0, or an error of skein_metrics_add.
 */
int skein_breaker_metrics_add(const struct skein_breaker *breaker,
                              const char *name) SKEIN_MUST_CHECK;

/* skein_breaker_metrics_remove - remove the breaker's metrics, on the shard that added them. */
void skein_breaker_metrics_remove(const struct skein_breaker *breaker);

/*
 * ---- adaptive timeout ----
 *
 * The timeout is a quantile of recent latencies times a factor, within bounds. Observe a call that
 * timed out with the time that it waited: if a service stays slow, the timeout then grows by the
 * factor until answers arrive again. Each step takes enough timeouts to move the quantile, which is
 * up to 11 by default. Latencies are kept in buckets of 1/8 octave, so a quantile is up to 13 % too
 * high. All counts are halved on reaching sample_count, so old samples fade.
 */

struct skein_adaptive_options {
    uint32_t quantile_per_mille; /* 1 to 999 */
    uint32_t factor_percent;     /* 100 to 10000 */
    uint64_t timeout_ns_min;
    uint64_t timeout_ns_max; /* >= timeout_ns_min; used until 16 calls are observed */
    uint32_t sample_count;   /* 32 to 1000000 */
    uint64_t reserved[4];
};

#define SKEIN_ADAPTIVE_OPTIONS_INIT                              \
    {                                                            \
        990, 200, 1000000ull, 5000000000ull, 1024, SKEIN_ZEROED, \
    }

#define SKEIN_ADAPTIVE_BUCKET_COUNT 496

struct skein_adaptive {
    struct skein_adaptive_options options;
    uint32_t count;
    uint32_t counts[SKEIN_ADAPTIVE_BUCKET_COUNT];
};

/*
 * skein_adaptive_init - initialize an adaptive timeout.
 * **Returns** 0; -SKEIN_EINVALID if an option is out of range.
 */
int skein_adaptive_init(struct skein_adaptive *adaptive,
                        const struct skein_adaptive_options *options) SKEIN_MUST_CHECK;

/* skein_adaptive_observe - record the latency of a call. */
void skein_adaptive_observe(struct skein_adaptive *adaptive, uint64_t latency_ns);

/* skein_adaptive_timeout_ns - get the timeout for the next call. */
uint64_t skein_adaptive_timeout_ns(const struct skein_adaptive *adaptive);

/*
 * ---- retries ----
 *
 * The backoff before attempt n is random in [0, min(delay_ns_max, delay_ns << n)] (full jitter), so
 * callers that failed together do not retry together. The budget keeps retries from multiplying the
 * load on an overloaded service: each call deposits ratio_per_mille, each retry withdraws 1000, and
 * the balance is bounded.
 */

struct skein_retry_options {
    uint32_t attempt_count_max; /* including the first attempt */
    uint64_t delay_ns;
    uint64_t delay_ns_max;    /* >= delay_ns */
    uint32_t ratio_per_mille; /* retries per thousand calls, 0 to 1000 */
    uint32_t saved_count_max; /* the largest and the initial balance, in retries */
    uint64_t reserved[4];
};

#define SKEIN_RETRY_OPTIONS_INIT                              \
    {                                                         \
        3, 10000000ull, 1000000000ull, 100, 10, SKEIN_ZEROED, \
    }

struct skein_retry_budget {
    struct skein_retry_options options;
    uint64_t saved_milli; /* thousandths of a retry */
};

/*
 * skein_retry_init - initialize a full retry budget.
 * **Returns** 0; -SKEIN_EINVALID if an option is out of range.
 */
int skein_retry_init(struct skein_retry_budget *budget,
                     const struct skein_retry_options *options) SKEIN_MUST_CHECK;

/* skein_retry_call - record a first attempt, which adds to the budget. */
void skein_retry_call(struct skein_retry_budget *budget);

/*
 * skein_retry_take - ask for a retry after attempt @attempt_index (from 0) has failed. @random is
 * 64 random bits, and @out_delay_ns receives the backoff.
 * **Returns** 0; -SKEIN_EBUSY if the attempts or the budget are used up.
 */
int skein_retry_take(struct skein_retry_budget *budget, uint32_t attempt_index, uint64_t random,
                     uint64_t *out_delay_ns) SKEIN_MUST_CHECK;

#ifdef __cplusplus
}
#endif

#endif
