// SPDX-License-Identifier: Apache-2.0
// The log beside spdlog, metrics beside prometheus-cpp, and a table beside Abseil's B-tree. SIZE
// counts series or keys. Both logs make one write for each line, to /dev/null.
#include <absl/container/btree_map.h>
#include <prometheus/counter.h>
#include <prometheus/histogram.h>
#include <prometheus/registry.h>
#include <prometheus/text_serializer.h>
#include <spdlog/logger.h>
#include <spdlog/sinks/stdout_sinks.h>

#include "bench/wide/turns.h"
#include "skein/log.h"
#include "skein/metrics.h"
#include "skein/table.h"

namespace {

constexpr size_t sample_count = 100, value_bytes = 32;

bool is_case(std::string_view name) { return name == wide_name; }

uint64_t sample_ns(size_t index) { return (index + 1) * 9999991; }

std::vector<std::string> names_like(const std::string &prefix)
{
    std::vector<std::string> names;
    for (size_t i = 0; i < wide_size; i++)
        names.push_back(prefix + std::to_string(i * 2654435761 % (size_t(1) << 32)));
    return names;
}

void ours_log()
{
    wide_require(freopen("/dev/null", "w", stderr));
    skein_log_sink sink =
        skein_log_stderr_as(SKEIN_LOG_INFO, is_case("log-json") ? SKEIN_LOG_JSON : SKEIN_LOG_TEXT);
    sink.lines_per_second = 0;
    skein_log_set_sink(&sink);
    for (int n = 0; wide_next(1); n++)
        skein_log(SKEIN_LOG_INFO, "jobs", "job finished", "id=%d queue=%s tries=%d", n, "mail", 2);
}

void theirs_log()
{
    wide_require(freopen("/dev/null", "w", stderr));
    spdlog::logger log("jobs", std::make_shared<spdlog::sinks::stderr_sink_st>());
    for (int n = 0; is_case("log-text") && wide_next(1); n++)
        log.info(R"("job finished" id={} queue={} tries={})", n, "mail", 2);
    log.set_pattern(R"({"time":"%Y-%m-%dT%T.%fZ","level":"%l","module":"%n",%v})");
    for (int n = 0; wide_next(1); n++)
        log.info(R"("event":"job finished","fields":{{"id":"{}","queue":"{}","tries":"{}"}})", n,
                 "mail", 2);
}

struct Series {
    uint64_t count;
    skein_histogram *times;
};

int append(void *text, const char *piece, size_t bytes)
{
    static_cast<std::string *>(text)->append(piece, bytes);
    return 0;
}

void ours_metrics()
{
    static const skein_metric kinds[] = {
        {"jobs_total", "Jobs.", SKEIN_COUNTER, SKEIN_FIELD(Series, count)},
        {"job_seconds", "Their time.", SKEIN_HISTOGRAM, SKEIN_FIELD(Series, times), 9}};
    const bool has_times = is_case("record") || is_case("histograms");
    const skein_metrics_options limits = {1000000, 1000000};
    const skein_histogram_options range = {1000, 60000000000, 2};
    const std::vector<std::string> queues = names_like("queue");
    skein_metrics *metrics = skein_metrics_open(&limits);
    std::vector<Series> all(wide_size, {12345, nullptr});
    auto add_all = [&] {
        for (size_t i = 0; i < wide_size; i++) {
            const skein_label labels[] = {{"state", "done"}, {"queue", queues[i].c_str()}};
            wide_check(skein_metrics_add(metrics, &all[i], &kinds[has_times], 1, labels, 2));
        }
    };
    auto record = [](Series &series) {
        for (size_t i = 0; i < sample_count; i++)
            skein_histogram_record(series.times, sample_ns(i));
    };
    while (is_case("series") && wide_next(wide_size)) {
        add_all();
        for (Series &series : all)
            skein_metrics_remove(metrics, &series);
    }
    for (size_t i = 0; has_times && i < wide_size; i++) {
        wide_check(skein_histogram_open(&all[i].times, &range));
        record(all[i]);
    }
    add_all();
    while (is_case("record") && wide_next(sample_count))
        record(all[0]);
    while (wide_next(wide_size)) {
        skein_snapshot *snapshot = skein_metrics_snapshot_open();
        std::string text;
        for (uint64_t cursor = 0; skein_metrics_snapshot(metrics, snapshot, &cursor, 256, 0);)
            continue;
        wide_check(skein_snapshot_write(snapshot, SKEIN_FORMAT_PROMETHEUS, 0, append, &text));
        skein_snapshot_close(snapshot);
    }
}

void theirs_metrics()
{
    prometheus::Registry registry;
    auto &counters = prometheus::BuildCounter().Name("jobs_total").Register(registry);
    auto &histograms = prometheus::BuildHistogram().Name("job_seconds").Register(registry);
    const std::vector<std::string> queues = names_like("queue");
    std::vector<prometheus::Counter *> added(wide_size);
    std::vector<double> bounds; // those that Skein exports
    for (int power = 10; power <= 36; power++)
        bounds.push_back(double(uint64_t(1) << power) / 1e9);
    auto labels = [&](size_t i) { return prometheus::Labels{{"state", "done"}, {"queue", queues[i]}}; };
    auto record = [](prometheus::Histogram &times) {
        for (size_t i = 0; i < sample_count; i++)
            times.Observe(double(sample_ns(i)) / 1e9);
    };
    while (is_case("series") && wide_next(wide_size)) {
        for (size_t i = 0; i < wide_size; i++)
            added[i] = &counters.Add(labels(i));
        for (prometheus::Counter *counter : added)
            counters.Remove(counter);
    }
    for (size_t i = 0; i < wide_size; i++) {
        if (is_case("counters"))
            counters.Add(labels(i)).Increment(12345);
        else
            record(histograms.Add(labels(i), bounds));
    }
    if (is_case("record")) {
        for (auto &times = histograms.Add(labels(0), bounds); wide_next(sample_count);)
            record(times);
    }
    while (wide_next(wide_size))
        wide_sink = prometheus::TextSerializer().Serialize(registry.Collect()).size();
}

template <class Write, class Read> void use_table(Write write, Read read)
{
    const std::vector<std::string> keys = names_like("user:");
    std::for_each(keys.begin(), keys.end(), write);
    while (is_case("table-write") && wide_next(wide_size))
        std::for_each(keys.begin(), keys.end(), write);
    while (wide_next(wide_size))
        std::for_each(keys.begin(), keys.end(), read);
}

void ours_table()
{
    char *value = wide_noise(value_bytes);
    skein_table *table;
    wide_check(skein_table_open(&table, nullptr, nullptr));
    use_table(
        [&](auto &key) { wide_check(skein_table_write(table, key.data(), key.size(), value, value_bytes)); },
        [&](auto &key) { wide_check(skein_table_read(table, key.data(), key.size(), value, value_bytes)); });
}

void theirs_table()
{
    char *value = wide_noise(value_bytes);
    absl::btree_map<std::string, std::string> table;
    use_table([&](auto &key) { table[key].assign(value, value_bytes); },
              [&](auto &key) { table.find(key)->second.copy(value, value_bytes); });
}

} // namespace

const wide_case wide_cases[] = {{"log-text", ours_log, theirs_log, 1},
                                {"log-json", ours_log, theirs_log, 1},
                                {"record", ours_metrics, theirs_metrics, 1},
                                {"series", ours_metrics, theirs_metrics, 1},
                                {"counters", ours_metrics, theirs_metrics, 1},
                                {"histograms", ours_metrics, theirs_metrics, 1},
                                {"table-write", ours_table, theirs_table, 1},
                                {"table-read", ours_table, theirs_table, 1},
                                {}};
