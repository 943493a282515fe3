/* SPDX-License-Identifier: Apache-2.0 */
/* A result as text, JSON and a page with plots. */
#include <inttypes.h>
#include <math.h>

#include "testkit/load/load.h"
#include "testkit/report/markup.h"

#define MIB 1048576.0
/* The percentile plot has ten points for each nine, up to 99.999 %. */
#define TAIL_POINT_COUNT 51

static const char *const shape_names[] = {"constant", "ramp", "spike"};

static double
ratio(uint64_t a, uint64_t b)
{
    return b ? (double)a / (double)b : 0;
}

static double
per_second(const struct skein_load_stats *stats, uint64_t count)
{
    return 1e9 * ratio(count, stats->end_ns - stats->begin_ns);
}

static double
us_per_request(const struct skein_load_stats *stats, uint64_t cpu_ns)
{
    return ratio(cpu_ns, stats->ok_count + stats->error_count) / 1e3;
}

static double
ms(uint64_t ns)
{
    return (double)ns / 1e6;
}

static void
write_summary(const struct skein_load_result *result, enum markup markup, FILE *file)
{
    const struct skein_load_options *o = &result->options;
    const struct skein_load_stats *s = &result->total;
    if (o->rate)
        fprintf(file, "load       open loop at %" PRIu64 " a second", o->rate);
    else
        fprintf(file, "load       closed loop");
    fprintf(file, ", %s, %" PRIu32 " connection%s, %.1f s\n", shape_names[o->shape],
            o->connection_count, o->connection_count == 1 ? "" : "s", ms(s->end_ns) / 1e3);
    fprintf(file, "requests   %" PRIu64 " ok, %" PRIu64 " failed, %.0f ok a second\n", s->ok_count,
            s->error_count, per_second(s, s->ok_count));
    fprintf(file, "latency    p50 %.3f, p90 %.3f, p99 %.3f, p99.9 %.3f, max %.3f, mean %.3f ms\n",
            ms(s->p50_ns), ms(s->p90_ns), ms(s->p99_ns), ms(s->p999_ns), ms(s->max_ns),
            ms(s->mean_ns));
    fprintf(file, "generator  %.2f us of CPU a request, %.0f %% of a core\n",
            us_per_request(s, s->own_cpu_ns), 100 * ratio(s->own_cpu_ns, s->end_ns));
    if (o->pid_count > 0)
        fprintf(file, "target     %.2f us of CPU a request, %.0f %% of a core, %.1f MiB at most\n",
                us_per_request(s, s->target_cpu_ns), 100 * ratio(s->target_cpu_ns, s->end_ns),
                (double)s->target_bytes / MIB);
    if (s->error_count > 0)
        markup_text(file, markup, "error      ", result->first_error, "\n");
}

void
skein_load_write_text(const struct skein_load_result *result, FILE *file)
{
    markup_text(file, MARKUP_LINE, "", result->name, "\n");
    write_summary(result, MARKUP_LINE, file);
}

static void
write_stats(const struct skein_load_stats *s, bool has_target, FILE *file)
{
    fprintf(file,
            "\"end_s\":%.3f,\"ok\":%" PRIu64 ",\"errors\":%" PRIu64 ",\"per_sec\":%.1f,"
            "\"mean_ms\":%.4f,\"p50_ms\":%.4f,\"p90_ms\":%.4f,\"p99_ms\":%.4f,\"p999_ms\":%.4f,"
            "\"max_ms\":%.4f,\"generator_cpu_us\":%.3f",
            ms(s->end_ns) / 1e3, s->ok_count, s->error_count, per_second(s, s->ok_count),
            ms(s->mean_ns), ms(s->p50_ns), ms(s->p90_ns), ms(s->p99_ns), ms(s->p999_ns),
            ms(s->max_ns), us_per_request(s, s->own_cpu_ns));
    if (has_target)
        fprintf(file, ",\"target_cpu_us\":%.3f,\"target_bytes\":%" PRIu64,
                us_per_request(s, s->target_cpu_ns), s->target_bytes);
}

void
skein_load_write_json(const struct skein_load_result *result, FILE *file)
{
    const struct skein_load_options *o = &result->options;
    markup_text(file, MARKUP_JSON, "{\"target\":\"", result->name, "\",");
    fprintf(file, "\"rate\":%" PRIu64 ",\"shape\":\"%s\",\"connections\":%" PRIu32 ",", o->rate,
            shape_names[o->shape], o->connection_count);
    write_stats(&result->total, o->pid_count > 0, file);
    markup_text(file, MARKUP_JSON, ",\"first_error\":\"", result->first_error,
                "\",\"intervals\":[");
    for (size_t i = 0; i < result->interval_count; i++) {
        fputs(i ? ",\n{" : "\n{", file);
        write_stats(&result->intervals[i], o->pid_count > 0, file);
        fputc('}', file);
    }
    fputs("]}\n", file);
}

static double
rate_at(const void *intervals, int series, size_t point)
{
    const struct skein_load_stats *s = (const struct skein_load_stats *)intervals + point;
    return series < 0 ? ms(s->end_ns) / 1e3 : per_second(s, series ? s->error_count : s->ok_count);
}

static double
latency_at(const void *intervals, int series, size_t point)
{
    const struct skein_load_stats *s = (const struct skein_load_stats *)intervals + point;
    const uint64_t values[] = {s->end_ns / 1000, s->p50_ns, s->p99_ns, s->max_ns};
    return ms(values[series + 1]);
}

static double
cpu_at(const void *intervals, int series, size_t point)
{
    const struct skein_load_stats *s = (const struct skein_load_stats *)intervals + point;
    return series < 0 ? ms(s->end_ns) / 1e3
                      : per_second(s, series ? s->target_cpu_ns : s->own_cpu_ns) / 1e7;
}

static double
memory_at(const void *intervals, int series, size_t point)
{
    const struct skein_load_stats *s = (const struct skein_load_stats *)intervals + point;
    return series < 0 ? ms(s->end_ns) / 1e3 : (double)s->target_bytes / MIB;
}

static double
tail_at(const void *result, int series, size_t point)
{
    double nines = (double)point / 10;
    return series < 0 ? nines : ms(skein_load_percentile_ns(result, 100 - 100 * pow(10, -nines)));
}

void
skein_load_write_html(const struct skein_load_result *result, FILE *file)
{
    bool has_target = result->options.pid_count > 0;
    size_t count = result->interval_count;
    const void *intervals = result->intervals;
    const struct plot plots[] = {
        {"Requests a second", "seconds", {"ok", "failed"}, count, rate_at, intervals},
        {"Latency in ms", "seconds", {"p50", "p99", "max"}, count, latency_at, intervals},
        {"Latency in ms by percentile",
         "nines (1 is p90, 2 is p99, 3 is p99.9)",
         {"whole run"},
         TAIL_POINT_COUNT,
         tail_at,
         result},
        {"CPU in % of a core",
         "seconds",
         {"generator", has_target ? "target" : NULL},
         count,
         cpu_at,
         intervals},
        {"Resident memory in MiB", "seconds", {"target"}, count, memory_at, intervals}};
    markup_page_begin(file, result->name);
    fputs("<pre>", file);
    write_summary(result, MARKUP_XML, file);
    fputs("</pre>\n", file);
    for (size_t i = 0; i < 4u + has_target; i++)
        plot_write(file, &plots[i]);
    markup_page_end(file);
}
