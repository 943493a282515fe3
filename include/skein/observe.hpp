// SPDX-License-Identifier: Apache-2.0
#ifndef SKEIN_OBSERVE_HPP
#define SKEIN_OBSERVE_HPP

// Metrics and spans that end with their C++ objects. See skein/metrics.h and skein/trace.h.

#include "skein/skein.hpp"

#pragma GCC diagnostic push
#pragma GCC diagnostic ignored "-Wshadow"
#include "skein/metrics.h"
#include "skein/shard.h"
#include "skein/trace.h"
#pragma GCC diagnostic pop

namespace skein {

// A counter or a gauge in the current shard's registry, usually as a member of the shard's state.
// A scrape adds up those of all shards. Both texts must be literals, and a malformed name throws
// std::invalid_argument.
class metric : detail::immovable {
public:
    int64_t value = 0;

    metric(const char *name, const char *help, skein_metric_kind kind = SKEIN_COUNTER)
        : row_{name, help, kind, 0, sizeof value, 0, SKEIN_MERGE_SUM, nullptr}
    {
        int rc = kind == SKEIN_COUNTER || kind == SKEIN_GAUGE
                     ? skein_metrics_add(skein_shard_metrics(), &value, &row_, 1, nullptr, 0)
                     : -SKEIN_EINVALID;
        detail::require(rc, "add the metric", name);
    }
    ~metric() { skein_metrics_remove(skein_shard_metrics(), &value); }

private:
    skein_metric row_;
};

// The running fiber's current span as a traceparent, for work that continues later; or "".
inline std::string traceparent()
{
    char text[SKEIN_TRACE_TEXT_BYTES];
    const skein_trace_context *context = skein_trace_current();
    return context ? skein_trace_format(context, text) : "";
}

// The running fiber's current span, which counts as failed if an exception ends it. Its parent is
// the traceparent `parent`, or the current span if that is empty or malformed.
class span : detail::immovable {
public:
    explicit span(const char *name, skein_span_kind kind = SKEIN_SPAN_INTERNAL,
                  const std::string &parent = "")
    {
        skein_trace_context context;
        bool has_parent = skein_trace_parse(parent.c_str(), &context) == 0;
        skein_span_begin(&span_, name, kind, has_parent ? &context : nullptr);
    }
    ~span() { skein_span_end(&span_, std::uncaught_exceptions() > thrown_ ? -ENOTRECOVERABLE : 0); }
    skein_span *get() { return &span_; }

private:
    skein_span span_;
    int thrown_ = std::uncaught_exceptions();
};

} // namespace skein

#endif
