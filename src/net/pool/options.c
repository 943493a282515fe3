/* SPDX-License-Identifier: Apache-2.0 */
#include "net/pool/options.h"

#include "base/options.h"

#define CONN_COUNT_MAX_DEFAULT 64

struct skein_breaker_options
breaker_options_complete(const struct skein_breaker_options *options)
{
    static const struct skein_breaker_options usual = SKEIN_BREAKER_OPTIONS_INIT;
    struct skein_breaker_options own = options ? *options : usual;
    if (!own.window_ns) { /* sparse */
        OPTION_DEFAULT(failure_run);
    }
    OPTION_DEFAULT(window_ns);
    OPTION_DEFAULT(call_count_min);
    OPTION_DEFAULT(failure_per_mille);
    OPTION_DEFAULT(open_ns);
    OPTION_DEFAULT(probe_count);
    if (!own.open_ns_max)
        own.open_ns_max = own.open_ns > usual.open_ns_max ? own.open_ns : usual.open_ns_max;
    return own;
}

struct skein_retry_options
retry_options_complete(const struct skein_retry_options *options)
{
    static const struct skein_retry_options usual = SKEIN_RETRY_OPTIONS_INIT;
    struct skein_retry_options own = options ? *options : usual;
    if (!own.saved_count_max) { /* sparse */
        OPTION_DEFAULT(ratio_per_mille);
    }
    OPTION_DEFAULT(attempt_count_max);
    OPTION_DEFAULT(delay_ns);
    OPTION_DEFAULT(saved_count_max);
    if (!own.delay_ns_max)
        own.delay_ns_max = own.delay_ns > usual.delay_ns_max ? own.delay_ns : usual.delay_ns_max;
    return own;
}

struct skein_pool_options
pool_options_complete(const struct skein_pool_options *options)
{
    static const struct skein_pool_options usual = SKEIN_POOL_OPTIONS_INIT;
    struct skein_pool_options own = options ? *options : usual;
    if (!own.name) { /* sparse */
        OPTION_DEFAULT(waiter_count_max);
        OPTION_DEFAULT(trust_ns);
        OPTION_DEFAULT(balancer);
    }
    /* The initializer leaves this zero, so that a proxy can tell whether a limit was set. */
    if (own.conn_count_max == 0)
        own.conn_count_max = CONN_COUNT_MAX_DEFAULT;
    OPTION_DEFAULT(target_count_max);
    OPTION_DEFAULT(idle_ns_max);
    OPTION_DEFAULT(lifetime_ns_max);
    OPTION_DEFAULT(connect_ns_max);
    OPTION_DEFAULT(check_ns);
    OPTION_DEFAULT(net.backlog);
    OPTION_DEFAULT(name);
    own.breaker = breaker_options_complete(&own.breaker);
    own.retry = retry_options_complete(&own.retry);
    return own;
}

const char *
pool_options_fault(const struct skein_pool_options *options)
{
    struct skein_breaker breaker;
    struct skein_retry_budget retry;
    const char *const faults[] = {
        OPTIONS_FAULT(pool_options, options), OPTIONS_FAULT(breaker_options, &options->breaker),
        OPTIONS_FAULT(retry_options, &options->retry), OPTIONS_FAULT(net_options, &options->net)};
    for (size_t i = 0; i < BASE_COUNT_OF(faults); i++)
        if (faults[i])
            return faults[i];
    if (options->conn_count_min > options->conn_count_max)
        return "conn_count_min exceeds conn_count_max";
    if (options->target_count_max > SKEIN_BALANCER_TARGETS_MAX)
        return "target_count_max must be at most 1024";
    if (options->net.backlog < 0)
        return "net.backlog is negative";
    if (skein_breaker_init(&breaker, &options->breaker, 0) < 0)
        return "breaker.failure_per_mille must be at most 1000, and breaker.open_ns at most "
               "open_ns_max";
    if (skein_retry_init(&retry, &options->retry) < 0)
        return "retry.ratio_per_mille must be at most 1000, and retry.delay_ns at most "
               "delay_ns_max";
    return NULL;
}
