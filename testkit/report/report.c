/* SPDX-License-Identifier: Apache-2.0 */
#include "skein/test/report.h"

#include <errno.h>
#include <string.h>
#include <strings.h>

#include "base/usage.h"
#include "base/wire.h"
#include "testkit/report/markup.h"

struct entry {
    char *name, *message;
    enum skein_report_status status;
    double seconds;
};

struct log {
    char *name;
    struct wire_writer text;
};

struct skein_report {
    uint64_t magic; /* base/usage.h */
    char *name;
    struct entry *entries;
    struct log *logs;
    size_t entry_count, entry_capacity, log_count, log_capacity;
    size_t counts[SKEIN_REPORT_SKIPPED + 1];
    double seconds;
};

static const char *const status_names[] = {"passed", "failed", "skipped"};

struct skein_report *
skein_report_open(const char *name)
{
    struct skein_report *report = mem_zalloc(sizeof(*report));
    OBJECT_OPEN(report);
    report->name = mem_strdup(name);
    return report;
}

void
skein_report_close(struct skein_report *report)
{
    OBJECT_CHECK_OR_NULL(report);
    if (!report)
        return;
    for (size_t i = 0; i < report->entry_count; i++) {
        mem_free(report->entries[i].name);
        mem_free(report->entries[i].message);
    }
    for (size_t i = 0; i < report->log_count; i++) {
        mem_free(report->logs[i].name);
        wire_writer_deinit(&report->logs[i].text);
    }
    mem_free(report->entries);
    mem_free(report->logs);
    mem_free(report->name);
    OBJECT_CLOSE(report);
    mem_free(report);
}

void
skein_report_add(struct skein_report *report, const struct skein_report_case *test)
{
    OBJECT_CHECK(report);
    USAGE_REQUIRE(test->status <= SKEIN_REPORT_SKIPPED,
                  "`test->status` is out of range; pass a value of its enum");
    struct entry entry = {mem_strdup(test->name), mem_strdup(test->message ? test->message : ""),
                          test->status, (double)test->duration_ns / 1e9};
    mem_grow(&report->entries, &report->entry_capacity, report->entry_count, sizeof(entry));
    report->entries[report->entry_count++] = entry;
    report->counts[entry.status]++;
    report->seconds += entry.seconds;
}

void
skein_report_attach(struct skein_report *report, const char *name, const void *data, size_t count)
{
    OBJECT_CHECK(report);
    struct log log = {mem_strdup(name)};
    wire_put_raw(&log.text, data, count);
    mem_grow(&report->logs, &report->log_capacity, report->log_count, sizeof(log));
    report->logs[report->log_count++] = log;
}

size_t
skein_report_count(const struct skein_report *report, enum skein_report_status status)
{
    OBJECT_CHECK(report);
    USAGE_REQUIRE(status <= SKEIN_REPORT_SKIPPED,
                  "`status` is out of range; pass a value of its enum");
    return report->counts[status];
}

static void
write_totals(const struct skein_report *report, FILE *file)
{
    fprintf(file, "%zu passed, %zu failed, %zu skipped in %.1f s\n", report->counts[0],
            report->counts[1], report->counts[2], report->seconds);
}

static void
write_text(const struct skein_report *report, FILE *file)
{
    for (size_t i = 0; report->counts[SKEIN_REPORT_FAILED] && i < report->log_count; i++) {
        markup_text(file, MARKUP_LINE, "---- ", report->logs[i].name, " ----\n");
        markup_bytes(file, MARKUP_TERMINAL, report->logs[i].text.data, report->logs[i].text.count);
        fputc('\n', file);
    }
    for (size_t i = 0; i < report->entry_count; i++) {
        const struct entry *entry = &report->entries[i];
        fprintf(file, "%-7s %6.1f s  ", status_names[entry->status], entry->seconds);
        markup_text(file, MARKUP_LINE, "", entry->name, *entry->message ? ": " : "");
        markup_text(file, MARKUP_LINE, "", entry->message, "\n");
    }
    markup_text(file, MARKUP_LINE, "", report->name, ": ");
    write_totals(report, file);
}

static void
write_json(const struct skein_report *report, FILE *file)
{
    markup_text(file, MARKUP_JSON, "{\"name\":\"", report->name, "\",");
    fprintf(file, "\"passed\":%zu,\"failed\":%zu,\"skipped\":%zu,\"seconds\":%.3f,\"cases\":[",
            report->counts[0], report->counts[1], report->counts[2], report->seconds);
    for (size_t i = 0; i < report->entry_count; i++) {
        const struct entry *entry = &report->entries[i];
        markup_text(file, MARKUP_JSON, i ? ",\n{\"name\":\"" : "\n{\"name\":\"", entry->name,
                    "\",");
        fprintf(file, "\"status\":\"%s\",\"seconds\":%.3f,", status_names[entry->status],
                entry->seconds);
        markup_text(file, MARKUP_JSON, "\"message\":\"", entry->message, "\"}");
    }
    fputs("],\"logs\":[", file);
    for (size_t i = 0; i < report->log_count; i++) {
        const struct log *log = &report->logs[i];
        markup_text(file, MARKUP_JSON, i ? ",\n{\"name\":\"" : "\n{\"name\":\"", log->name,
                    "\",\"text\":\"");
        markup_bytes(file, MARKUP_JSON, log->text.data, log->text.count);
        fputs("\"}", file);
    }
    fputs("]}\n", file);
}

static void
write_junit(const struct skein_report *report, FILE *file)
{
    static const char *const elements[] = {"<system-out>", "<failure message=\"",
                                           "<skipped message=\""};
    fputs("<?xml version=\"1.0\" encoding=\"UTF-8\"?>\n<testsuites>\n", file);
    markup_text(file, MARKUP_XML, "<testsuite name=\"", report->name, "\"");
    fprintf(file, " tests=\"%zu\" failures=\"%zu\" errors=\"0\" skipped=\"%zu\" time=\"%.3f\">\n",
            report->entry_count, report->counts[1], report->counts[2], report->seconds);
    for (size_t i = 0; i < report->entry_count; i++) {
        const struct entry *entry = &report->entries[i];
        markup_text(file, MARKUP_XML, "<testcase classname=\"", report->name, "\"");
        markup_text(file, MARKUP_XML, " name=\"", entry->name, "\"");
        fprintf(file, " time=\"%.3f\">", entry->seconds);
        markup_text(file, MARKUP_XML, elements[entry->status], entry->message,
                    entry->status == SKEIN_REPORT_PASSED ? "</system-out>" : "\"/>");
        fputs("</testcase>\n", file);
    }
    fputs("<system-out>", file);
    for (size_t i = 0; i < report->log_count; i++) {
        markup_text(file, MARKUP_XML, "---- ", report->logs[i].name, " ----\n");
        markup_bytes(file, MARKUP_XML, report->logs[i].text.data, report->logs[i].text.count);
        fputc('\n', file);
    }
    fputs("</system-out>\n</testsuite>\n</testsuites>\n", file);
}

static void
write_html(const struct skein_report *report, FILE *file)
{
    markup_page_begin(file, report->name);
    fputs("<p>", file);
    write_totals(report, file);
    fputs("</p>\n<table><tr><th>Result</th><th>Test</th><th>Seconds</th><th>Details</th></tr>\n",
          file);
    for (size_t i = 0; i < report->entry_count; i++) {
        const struct entry *entry = &report->entries[i];
        const char *status = status_names[entry->status];
        fprintf(file, "<tr><td class=\"%s\">%s</td>", status, status);
        markup_text(file, MARKUP_XML, "<td>", entry->name, "</td>");
        fprintf(file, "<td>%.1f</td>", entry->seconds);
        markup_text(file, MARKUP_XML, "<td><pre>", entry->message, "</pre></td></tr>\n");
    }
    fputs("</table>\n", file);
    for (size_t i = 0; i < report->log_count; i++) {
        markup_text(file, MARKUP_XML, "<details><summary>", report->logs[i].name,
                    "</summary><pre>");
        markup_bytes(file, MARKUP_XML, report->logs[i].text.data, report->logs[i].text.count);
        fputs("</pre></details>\n", file);
    }
    markup_page_end(file);
}

void
skein_report_write(const struct skein_report *report, enum skein_report_format format, FILE *file)
{
    OBJECT_CHECK(report);
    static void (*const writers[])(const struct skein_report *, FILE *) = {write_text, write_json,
                                                                           write_junit, write_html};
    USAGE_REQUIRE(format < BASE_COUNT_OF(writers),
                  "`format` is out of range; pass a value of its enum");
    writers[format](report, file);
}

int
skein_report_save(const struct skein_report *report, const char *path)
{
    OBJECT_CHECK(report);
    static const char *const endings[] = {".txt", ".json", ".xml", ".html"};
    const char *ending = strrchr(path, '.');
    enum skein_report_format format = SKEIN_REPORT_HTML;
    while (format > SKEIN_REPORT_TEXT && (!ending || strcasecmp(ending, endings[format]) != 0))
        format--;
    FILE *file = fopen(path, "we");
    if (!file)
        return -errno;
    skein_report_write(report, format, file);
    bool failed = ferror(file);
    return fclose(file) != 0 ? -errno : failed ? -EIO : 0;
}
