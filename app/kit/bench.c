/* SPDX-License-Identifier: Apache-2.0 */
/* `skein bench`: skein/test/load.h as a command. */
#include <errno.h>
#include <inttypes.h>
#include <string.h>
#include <strings.h>
#include <unistd.h>

#include "app/commands.h"
#include "app/kit/kit.h"
#include "base/wire.h"
#include "skein/test/load.h"

#define BODY_BYTES_MAX (32u << 20)

struct bench {
    struct skein_load_request request;
    struct skein_load_options options;
    struct kit_list headers;
    pid_t pids[KIT_LIST_COUNT_MAX];
    uint64_t size;
    const char *data, *data_file, *html;
    bool json;
    struct wire_writer body;
};

static int
parse_shape(const struct flags_row *row, const char *text, void *field,
            char out_why[SKEIN_WHY_BYTES_MAX])
{
    static const char *const names[] = {"constant", "ramp", "spike"};
    for (size_t i = 0; i < BASE_COUNT_OF(names); i++)
        if (strcasecmp(text, names[i]) == 0) {
            *(enum skein_load_shape *)field = (enum skein_load_shape)i;
            return 0;
        }
    snprintf(out_why, SKEIN_WHY_BYTES_MAX, "constant, ramp or spike");
    return -SKEIN_EINVALID;
}

/* Also takes a list, as pidof and pgrep print it. */
static int
parse_pids(const struct flags_row *row, const char *text, void *field,
           char out_why[SKEIN_WHY_BYTES_MAX])
{
    struct bench *bench = BASE_CONTAINER_OF(field, struct bench, pids);
    size_t *count = &bench->options.pid_count;
    for (int pid, used;
         *count < KIT_LIST_COUNT_MAX && sscanf(text, "%9d%n", &pid, &used) == 1 && pid > 0;) {
        bench->pids[(*count)++] = pid;
        text += used;
        if (!*(text += strspn(text, ", \r\n")))
            return 0;
    }
    snprintf(out_why, SKEIN_WHY_BYTES_MAX, "a list of at most %d process ids", KIT_LIST_COUNT_MAX);
    return -SKEIN_EINVALID;
}

#define ROW(...) KIT_ROW("bench", struct bench, __VA_ARGS__)

static const struct flags_row rows[] = {
    ROW("duration-ms", "MS", flags_parse_number, options.duration_ns, "How long to send requests.",
        .fallback = "10s", .min = 1, .max = 604800000, .scale = MS_NS),
    ROW("connections", "N", flags_parse_number, options.connection_count,
        "The number of connections, each with one request or pipeline outstanding.",
        .fallback = "50", .min = 1, .max = 10000),
    ROW("rate", "N", flags_parse_number, options.rate,
        "Send N requests per second in an open loop, and count latency from when each was due. "
        "Without this, each connection sends as fast as it is answered.",
        .min = 1, .max = 100000000),
    ROW("shape", "NAME", parse_shape, options.shape,
        "The shape of the load: constant; ramp, which rises from the low level to the full load; "
        "or spike, which has the full load in the middle fifth of the run. The shape varies the "
        "rate, or without --rate the number of busy connections.",
        .fallback = "constant"),
    ROW("low-percent", "N", flags_parse_number, options.low_percent,
        "The low level of a ramp or spike.", .fallback = "10", .min = 1, .max = 100),
    ROW("timeout-ms", "MS", flags_parse_number, options.timeout_ns,
        "A request fails after this long.", .fallback = "5s", .min = 1, .max = 3600000,
        .scale = MS_NS),
    ROW("pid", "LIST", parse_pids, pids, "Measure the CPU time and memory of these processes.",
        .repeats = true),
    ROW("size", "BYTES", flags_parse_bytes, size, "Send a body of this size.", .min = 1,
        .max = BODY_BYTES_MAX),
    ROW("data", "TEXT", flags_parse_text, data, "Send this body.", .min = 0),
    ROW("data-file", "FILE", flags_parse_text, data_file, "Send this file as the body.", .min = 0),
    ROW("keys", "N", flags_parse_number, request.key_count,
        "RESP: {key} is a random number below N (default 100000).", .min = 1, .max = 1000000000000),
    ROW("pipeline", "N", flags_parse_number, request.pipeline_count,
        "RESP: send N commands at once.", .min = 1, .max = 10000),
    ROW("method", "NAME", flags_parse_text, request.method,
        "HTTP: the request method. The default is GET, or POST if there is a body.", .min = 0),
    ROW("header", "TEXT", kit_parse_list, headers,
        "HTTP and gRPC: send \"name: value\". May be repeated.", .repeats = true),
    ROW("http2", NULL, flags_parse_switch, request.http2, "HTTP: speak HTTP/2.", .min = 0),
    ROW("tls-ca", "FILE", flags_parse_text, request.ca_file,
        "https://, grpcs:// and rediss://: trust these authorities instead of the system's.",
        .min = 0),
    ROW("dialect", "NAME", flags_parse_text, request.dialect,
        "Messaging: msg (the default), sp for nng, or zmtp for ZeroMQ.", .min = 0),
    ROW("json", NULL, flags_parse_switch, json, "Print the result and its intervals as JSON.",
        .min = 0),
    ROW("html", "FILE", flags_parse_text, html, "Write a self-contained page with plots.",
        .min = 0),
};

static const struct flags_command command = {
    .name = "bench",
    .usage = "URL [RESP-COMMAND...] [OPTION...]",
    .summary = "load a RESP, HTTP, gRPC or messaging server and measure it",
    .details = "Exit status: 0 every request succeeded; 1 no connection; 2 some requests failed;\n"
               "64 usage error; 73 a file cannot be written.",
    .rows = rows,
    .row_count = BASE_COUNT_OF(rows),
    .argument_min = 1,
    .argument_max = 4096,
};

static int
read_body(struct bench *bench)
{
    if (!!bench->size + !!bench->data + !!bench->data_file > 1)
        return kit_fail("bench", FLAGS_EXIT_USAGE,
                        "give only one of --size, --data and --data-file");
    if (bench->size)
        memset(wire_put_space(&bench->body, bench->size), 'x', bench->size);
    if (bench->data)
        wire_put_raw(&bench->body, bench->data, strlen(bench->data));
    if (!bench->data_file)
        return 0;
    FILE *file = fopen(bench->data_file, "re");
    if (file)
        bench->body.count =
            fread(wire_put_space(&bench->body, BODY_BYTES_MAX + 1), 1, BODY_BYTES_MAX + 1, file);
    const char *problem = !file || ferror(file)                ? strerror(errno)
                          : bench->body.count > BODY_BYTES_MAX ? "larger than 32 MiB"
                                                               : NULL;
    if (file)
        fclose(file);
    return problem ? kit_fail("bench", FLAGS_EXIT_USAGE, "%s: %s", bench->data_file, problem) : 0;
}

static void
show_progress(void *arg, const struct skein_load_stats *s)
{
    const struct bench *bench = arg;
    fprintf(stderr, "\r%.1f of %.1f s: %.0f a second, p99 %.3f ms, %" PRIu64 " failed\033[K",
            (double)s->end_ns / 1e9, (double)bench->options.duration_ns / 1e9,
            (double)s->ok_count * 1e9 / (double)(s->end_ns - s->begin_ns + 1),
            (double)s->p99_ns / 1e6, s->error_count);
}

static int
write_result(const struct bench *bench, const struct skein_load_result *result)
{
    (bench->json ? skein_load_write_json : skein_load_write_text)(result, stdout);
    if (bench->html) {
        FILE *page = fopen(bench->html, "we");
        if (page)
            skein_load_write_html(result, page);
        if (!page || (ferror(page) | fclose(page)) != 0)
            return kit_fail("bench", FLAGS_EXIT_OUTPUT, "%s: %s", bench->html, strerror(errno));
    }
    return result->total.error_count > 0 ? 2 : 0;
}

static int
run(void *arg)
{
    struct bench *bench = arg;
    struct skein_load_target *target;
    struct skein_load_result result;
    char why[SKEIN_WHY_BYTES_MAX];
    int rc = skein_load_target_open(&target, &bench->request, why);
    rc = rc < 0 ? rc : skein_load_run(target, &bench->options, &result, why);
    skein_load_target_close(target);
    if (rc < 0)
        return kit_fail("bench", rc == -SKEIN_EINVALID ? FLAGS_EXIT_USAGE : 1, "%s", why);
    if (bench->options.on_interval)
        fputs("\r\033[K", stderr);
    int status = write_result(bench, &result);
    skein_load_result_deinit(&result);
    return status;
}

int
cmd_bench(int argc, char **argv)
{
    struct bench bench = {0};
    char **arguments;
    int count;
    enum flags_outcome outcome =
        flags_parse(&command, argc - 1, argv + 1, &bench, &arguments, &count);
    if (outcome != FLAGS_RUN)
        return flags_exit(outcome);
    int status = kit_can_write("bench", bench.html) ? read_body(&bench) : FLAGS_EXIT_OUTPUT;
    bench.request.url = arguments[0];
    bench.request.words = (const char *const *)arguments + 1;
    bench.request.word_count = (size_t)count - 1;
    bench.request.headers = bench.headers.items;
    bench.request.header_count = bench.headers.count;
    bench.request.body = bench.body.data;
    bench.request.body_bytes = bench.body.count;
    bench.options.pids = bench.pids;
    bench.options.on_interval = isatty(STDERR_FILENO) ? show_progress : NULL;
    bench.options.arg = &bench;
    status = status ? status : kit_run("bench", run, &bench);
    wire_writer_deinit(&bench.body);
    return status;
}
