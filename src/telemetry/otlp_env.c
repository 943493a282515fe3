/* SPDX-License-Identifier: Apache-2.0 */
/* The OTLP exporter, configured by the variables of the OpenTelemetry specification. */
#include <inttypes.h>
#include <stdatomic.h>
#include <ctype.h>
#include <langinfo.h>
#include <stdio.h>
#include <stdlib.h>
#include <strings.h>
#include <unistd.h>

#include "base/units.h"
#include "base/text/utf8.h"
#include "http/text.h"
#include "http/url.h"
#include "skein/log.h"
#include "skein/shard.h"
#include "skein/version.h"
#include "telemetry/otlp.h"
#include "telemetry/telemetry.h"

struct signal {
    const char *word; /* in the names of variables */
    const char *http_path, *grpc_path;
};
static const struct signal traces = {"TRACES", "/v1/traces",
                                     "/opentelemetry.proto.collector.trace.v1.TraceService/Export"};
static const struct signal metrics = {
    "METRICS", "/v1/metrics", "/opentelemetry.proto.collector.metrics.v1.MetricsService/Export"};

struct otlp {
    struct otlp_pairs resource;
    struct otlp_target traces, metrics;
    uint64_t start_wall_ns;
};

/* A variable's value without white space around it, which env files from Windows have. */
struct variable {
    char name[64];
    char text[4096]; /* empty if it is unset; lists can be longer, and do not use it */
    bool is_cut;
};

static bool
get(struct variable *out, const char *name)
{
    const char *text = getenv(name);
    snprintf(out->name, sizeof(out->name), "%s", name);
    snprintf(out->text, sizeof(out->text), "%s", text ? text + strspn(text, " \t") : "");
    out->is_cut = text && strlen(text) >= sizeof(out->text);
    for (size_t count = strlen(out->text);
         count > 0 && isspace((unsigned char)out->text[count - 1]);)
        out->text[--count] = '\0';
    return out->text[0] != '\0';
}

/* The variable of @signal, or else the one for all signals. */
static bool
get_otlp(struct variable *out, const struct signal *signal, const char *suffix)
{
    char own[64], common[64];
    snprintf(own, sizeof(own), "OTEL_EXPORTER_OTLP_%s_%s", signal->word, suffix);
    snprintf(common, sizeof(common), "OTEL_EXPORTER_OTLP_%s", suffix);
    return get(out, own) || get(out, common);
}

static bool
is(const struct variable *variable, const char *word)
{
    return strcasecmp(variable->text, word) == 0;
}

/* The value is never shown, because it may hold a key. */
static void
ignore(const struct variable *variable, const char *expected)
{
    skein_log(SKEIN_LOG_WARN, "telemetry", "ignoring a variable", "name=%s expected=\"%s\"",
              variable->name, expected);
}

static int
refuse(const struct variable *variable, const char *expected, char out_why[512])
{
    snprintf(out_why, 512, "%s: expected %s", variable->name, expected);
    return -SKEIN_EINVALID;
}

static uint64_t
number_in(const struct variable *variable, uint64_t fallback, uint64_t max)
{
    char *end, expected[64];
    uint64_t value = strtoull(variable->text, &end, 10);
    if (!*end && value >= 1 && value <= max)
        return value;
    snprintf(expected, sizeof(expected), "a whole number from 1 to %llu", (unsigned long long)max);
    if (variable->text[0])
        ignore(variable, expected);
    return fallback;
}

/* A timeout of 0 means no limit. */
static uint64_t
timeout_in(const struct variable *variable, uint64_t fallback_ns)
{
    if (variable->text[0] && !variable->text[strspn(variable->text, "0")])
        return SKEIN_NEVER;
    return number_in(variable, fallback_ns / MS_NS, DAY_MS) * MS_NS;
}

static void
get_timeout(const char *name, uint64_t *timeout_ns)
{
    struct variable variable;
    (void)get(&variable, name);
    *timeout_ns = timeout_in(&variable, *timeout_ns);
}

static uint64_t
get_number(const char *name, uint64_t fallback, uint64_t max)
{
    struct variable variable;
    (void)get(&variable, name);
    return number_in(&variable, fallback, max);
}

static void
get_duration(const char *name, uint64_t *duration_ns)
{
    *duration_ns = get_number(name, *duration_ns / MS_NS, DAY_MS) * MS_NS;
}

/* ---- lists of names and values ---- */

/* Replaces an earlier value. Returns false if the list is full. */
static bool
pairs_put(struct otlp_pairs *pairs, const char *name, const char *value)
{
    size_t at = 0;
    while (at < pairs->count && strcmp(pairs->list[at].name, name) != 0)
        at++;
    if (at == OTLP_PAIRS_MAX || !utf8_valid(name, strlen(name)) ||
        !utf8_valid(value, strlen(value)))
        return false;
    if (at == pairs->count)
        pairs->list[pairs->count++].name = mem_strdup(name);
    mem_free((void *)(uintptr_t)pairs->list[at].value);
    pairs->list[at].value = mem_strdup(value);
    return true;
}

static void
pairs_deinit(struct otlp_pairs *pairs)
{
    for (size_t i = 0; i < pairs->count; i++) {
        mem_free((void *)(uintptr_t)pairs->list[i].name);
        mem_free((void *)(uintptr_t)pairs->list[i].value);
    }
}

/* Trim @text and undo its percent-encoding, in place. */
static char *
decode(char *text)
{
    char *start = text + strspn(text, " \t"), *to = start, *kept = start;
    for (const char *at = start; *at; at++) {
        bool is_blank = isspace((unsigned char)*at);
        bool is_escape =
            *at == '%' && isxdigit((unsigned char)at[1]) && isxdigit((unsigned char)at[2]);
        *to++ = (char)(is_escape ? strtol((char[]){at[1], at[2], '\0'}, NULL, 16) : *at);
        at += is_escape ? 2 : 0;
        kept = is_blank ? kept : to;
    }
    *kept = '\0';
    return start;
}

/* "a=1,b=x%20y". It changes @text. */
static bool
pairs_parse(struct otlp_pairs *pairs, char *text, bool folds_case)
{
    for (char *item; (item = strsep(&text, ","));) {
        char *name = decode(strsep(&item, "="));
        for (char *c = name; folds_case && *c; c++)
            *c = (char)(*c >= 'A' && *c <= 'Z' ? *c | 0x20 : *c);
        if (item ? !*name || !pairs_put(pairs, name, decode(item)) : *name != '\0')
            return false;
    }
    return true;
}

/* Adds all pairs of a variable that is set, or none. */
static bool
pairs_read(struct otlp_pairs *pairs, const struct variable *variable, bool folds_case)
{
    struct otlp_pairs grown = {0};
    const char *value = getenv(variable->name);
    char *text = mem_strdup(value ? value : "");
    for (size_t i = 0; i < pairs->count; i++)
        pairs_put(&grown, pairs->list[i].name, pairs->list[i].value);
    bool valid = pairs_parse(&grown, text, folds_case);
    pairs_deinit(valid ? pairs : &grown);
    if (valid)
        *pairs = grown;
    mem_free(text);
    return valid;
}

/* All shards must report the same instance, and a forked process another. A host's name and a
 * process id alone would repeat between containers. */
static void
put_instance(struct otlp_pairs *resource)
{
    static _Atomic uint64_t of_process;
    uint64_t unset = 0, drawn;
    char text[32];
    skein_entropy(&drawn, sizeof(drawn));
    atomic_compare_exchange_strong(&of_process, &unset, drawn | 1);
    snprintf(text, sizeof(text), "%016" PRIx64 "-%08x", atomic_load(&of_process),
             (unsigned)getpid());
    pairs_put(resource, "service.instance.id", text);
}

static void
describe_process(struct otlp_pairs *resource, const char *service_name,
                 const struct skein_label *labels, size_t count)
{
    struct variable variable;
    char host[256] = "";
    pairs_put(resource, "service.name", service_name);
    put_instance(resource);
    pairs_put(resource, "telemetry.sdk.name", "skein");
    pairs_put(resource, "telemetry.sdk.language", "c");
    pairs_put(resource, "telemetry.sdk.version", SKEIN_VERSION_STRING);
    if (gethostname(host, sizeof(host) - 1) == 0)
        pairs_put(resource, "host.name", host);
    for (size_t i = 0; i < count; i++)
        pairs_put(resource, labels[i].name, labels[i].value);
    if (get(&variable, "OTEL_RESOURCE_ATTRIBUTES") && !pairs_read(resource, &variable, false))
        ignore(&variable, "key=value pairs separated by commas");
    if (get(&variable, "OTEL_SERVICE_NAME") &&
        (variable.is_cut || !pairs_put(resource, "service.name", variable.text)))
        ignore(&variable, "up to 4095 bytes of UTF-8");
}

/* ---- targets ---- */

static bool
is_wanted(const struct signal *signal)
{
    struct variable variable;
    char name[32];
    snprintf(name, sizeof(name), "OTEL_%s_EXPORTER", signal->word);
    if (!get(&variable, name))
        return get_otlp(&variable, signal, "ENDPOINT");
    bool wanted = http_list_find(variable.text, "otlp") != NULL;
    if (!wanted && !is(&variable, "none"))
        ignore(&variable, "otlp or none");
    return wanted;
}

static int
read_url(struct otlp_target *target, const struct signal *signal, char out_why[512])
{
    struct variable endpoint, insecure;
    struct http_url url;
    if (!get_otlp(&endpoint, signal, "ENDPOINT"))
        snprintf(endpoint.text, sizeof(endpoint.text), "http://localhost:%d",
                 target->is_grpc ? 4317 : 4318);
    /* Over HTTP, a signal's own endpoint is used as it is, and the common one is a base. */
    bool is_complete = !target->is_grpc && strstr(endpoint.name, signal->word);
    const char *scheme = "", *path = target->is_grpc ? signal->grpc_path : signal->http_path;
    if (target->is_grpc && !strstr(endpoint.text, "://"))
        scheme = get_otlp(&insecure, signal, "INSECURE") && is(&insecure, "true") ? "http://"
                                                                                  : "https://";
    int length = (int)strcspn(endpoint.text, "?#");
    const char *query = target->is_grpc ? "" : endpoint.text + length;
    length -= !is_complete && length > 0 && endpoint.text[length - 1] == '/';
    length = snprintf(target->url, sizeof(target->url), "%s%.*s%s%s", scheme, length, endpoint.text,
                      is_complete ? "" : path, query);
    return (size_t)length < sizeof(target->url) && http_url_parse(target->url, &url)
               ? 0
               : refuse(&endpoint, "a URL like http://collector:4318", out_why);
}

static int
read_headers(struct otlp_target *target, const struct signal *signal, char out_why[512])
{
    struct variable variable;
    pairs_put(&target->headers, "user-agent", "skein/" SKEIN_VERSION_STRING);
    bool valid =
        !get_otlp(&variable, signal, "HEADERS") || pairs_read(&target->headers, &variable, true);
    for (size_t i = 0; i < target->headers.count; i++) {
        const struct skein_http_field *field = &target->headers.list[i];
        size_t bytes = strlen(field->value);
        valid = valid && http_token_bytes(field->name) > 0 &&
                http_value_span(field->value, bytes) == bytes;
    }
    return valid ? 0 : refuse(&variable, "name=value pairs separated by commas", out_why);
}

static int
connect_target(struct otlp_target *target, const struct signal *signal, char out_why[512])
{
    struct variable authority, certificate, key;
    struct skein_tls_options tls = {
        .ca_file = get_otlp(&authority, signal, "CERTIFICATE") ? authority.text : NULL,
        .certificate = {.chain_file = get_otlp(&certificate, signal, "CLIENT_CERTIFICATE")
                                          ? certificate.text
                                          : NULL,
                        .key_file = get_otlp(&key, signal, "CLIENT_KEY") ? key.text : NULL}};
    bool has_files = tls.ca_file || tls.certificate.chain_file || tls.certificate.key_file;
    int rc = otlp_target_connect(target, has_files ? &tls : NULL);
    if (rc < 0)
        snprintf(out_why, 512, "%s: %s",
                 has_files ? "OTEL_EXPORTER_OTLP_CERTIFICATE, _CLIENT_CERTIFICATE or _CLIENT_KEY"
                           : "OTEL_EXPORTER_OTLP_PROTOCOL",
                 skein_error_text(rc));
    return rc;
}

static int
open_target(struct otlp_target *target, const struct signal *signal, char out_why[512])
{
    struct variable variable;
    target->is_grpc = get_otlp(&variable, signal, "PROTOCOL") && is(&variable, "grpc");
    if (variable.text[0] && !target->is_grpc && !is(&variable, "http/protobuf"))
        return refuse(&variable, "http/protobuf or grpc", out_why);
    target->compresses = get_otlp(&variable, signal, "COMPRESSION") && is(&variable, "gzip");
    if (variable.text[0] && !target->compresses && !is(&variable, "none"))
        ignore(&variable, "gzip or none");
    (void)get_otlp(&variable, signal, "TIMEOUT");
    target->timeout_ns = timeout_in(&variable, 10000 * MS_NS);
    int rc = read_url(target, signal, out_why);
    if (rc == 0)
        rc = read_headers(target, signal, out_why);
    return rc < 0 ? rc : connect_target(target, signal, out_why);
}

/* ---- the exporter ---- */

struct delivery {
    struct otlp_target *target;
    uint64_t deadline_ns;
};

static int
deliver(void *owner, const struct wire_writer *message)
{
    const struct delivery *delivery = owner;
    return otlp_send(delivery->target, message, delivery->deadline_ns);
}

static int
export_spans(void *arg, const struct skein_span_data *const *spans, size_t count,
             uint64_t deadline_ns)
{
    struct otlp *otlp = arg;
    struct delivery delivery = {&otlp->traces, deadline_ns};
    return otlp_encode_spans(&otlp->resource, spans, count, deliver, &delivery);
}

static int
export_metrics(void *arg, const struct skein_snapshot *snapshot, uint64_t deadline_ns)
{
    struct otlp *otlp = arg;
    struct delivery delivery = {&otlp->metrics, deadline_ns};
    return otlp_encode_metrics(&otlp->resource, snapshot, otlp->start_wall_ns, deliver, &delivery);
}

/* A backoff can last longer than the close may take, although the collector is back. */
static void
hurry_otlp(void *arg)
{
    struct otlp *otlp = arg;
    otlp_target_hurry(&otlp->traces);
    otlp_target_hurry(&otlp->metrics);
}

static void
close_otlp(void *arg)
{
    struct otlp *otlp = arg;
    skein_http_client_close(otlp->traces.client);
    skein_http_client_close(otlp->metrics.client);
    pairs_deinit(&otlp->traces.headers);
    pairs_deinit(&otlp->metrics.headers);
    pairs_deinit(&otlp->resource);
    mem_free(otlp);
}

/* strtod expects the decimal point of the program's locale, but the variable has a period. */
static bool
parse_ratio(const char *text, double *out_ratio)
{
    char local[128], *end;
    const char *period = strchr(text, '.');
    if (period && (size_t)snprintf(local, sizeof(local), "%.*s%s%s", (int)(period - text), text,
                                   nl_langinfo(RADIXCHAR), period + 1) < sizeof(local))
        text = local;
    *out_ratio = strtod(text, &end);
    return !*end && *out_ratio >= 0 && *out_ratio <= 1;
}

static void
read_sampler(struct skein_telemetry_options *options)
{
    static const char prefix[] = "parentbased_";
    struct variable sampler, argument;
    if (!get(&sampler, "OTEL_TRACES_SAMPLER"))
        return;
    bool follows = strncasecmp(sampler.text, prefix, strlen(prefix)) == 0;
    const char *name = sampler.text + (follows ? strlen(prefix) : 0);
    if (strcasecmp(name, "always_off") == 0) {
        options->sample_ratio = 0;
    } else if (strcasecmp(name, "traceidratio") == 0) {
        double ratio = 1;
        if (!get(&argument, "OTEL_TRACES_SAMPLER_ARG") || parse_ratio(argument.text, &ratio))
            options->sample_ratio = ratio;
        else
            ignore(&argument, "a number from 0 to 1, such as 0.01");
    } else if (strcasecmp(name, "always_on") != 0) {
        ignore(&sampler, "always_on, always_off or traceidratio, optionally after parentbased_");
        return;
    }
    options->follow_parent = follows;
}

/* A receiver that wants another form drops what it gets, so the user must hear of it. */
static void
check_metric_forms(void)
{
    struct variable variable;
    if (get(&variable, "OTEL_EXPORTER_OTLP_METRICS_TEMPORALITY_PREFERENCE") &&
        !is(&variable, "cumulative"))
        ignore(&variable, "cumulative; a collector's cumulativetodelta processor can convert it");
    if (get(&variable, "OTEL_EXPORTER_OTLP_METRICS_DEFAULT_HISTOGRAM_AGGREGATION") &&
        !is(&variable, "explicit_bucket_histogram"))
        ignore(&variable, "explicit_bucket_histogram");
}

static void
read_schedule(struct skein_telemetry_options *options)
{
    options->queue_spans_max =
        (uint32_t)get_number("OTEL_BSP_MAX_QUEUE_SIZE", options->queue_spans_max, 1 << 20);
    options->batch_spans_max =
        (uint32_t)get_number("OTEL_BSP_MAX_EXPORT_BATCH_SIZE", options->batch_spans_max, 1 << 20);
    get_duration("OTEL_BSP_SCHEDULE_DELAY", &options->span_delay_ns);
    get_timeout("OTEL_BSP_EXPORT_TIMEOUT", &options->span_timeout_ns);
    get_duration("OTEL_METRIC_EXPORT_INTERVAL", &options->metric_interval_ns);
    get_timeout("OTEL_METRIC_EXPORT_TIMEOUT", &options->metric_timeout_ns);
}

int
skein_telemetry_open_otlp(struct skein_telemetry **out_telemetry, const char *service_name,
                          const struct skein_label *resource, size_t resource_count,
                          char out_why[512])
{
    struct skein_telemetry_options options = SKEIN_TELEMETRY_OPTIONS_INIT;
    struct variable disabled;
    *out_telemetry = NULL;
    if (get(&disabled, "OTEL_SDK_DISABLED") && is(&disabled, "true"))
        return 0;
    options.exporter.export_spans = is_wanted(&traces) ? export_spans : NULL;
    options.exporter.export_metrics = is_wanted(&metrics) ? export_metrics : NULL;
    if (!options.exporter.export_spans && !options.exporter.export_metrics)
        return 0;
    struct otlp *otlp = mem_zalloc(sizeof(*otlp));
    otlp->start_wall_ns = skein_wall_ns();
    describe_process(&otlp->resource, service_name, resource, resource_count);
    int rc = options.exporter.export_spans ? open_target(&otlp->traces, &traces, out_why) : 0;
    if (rc == 0 && options.exporter.export_metrics)
        rc = open_target(&otlp->metrics, &metrics, out_why);
    if (rc < 0) {
        close_otlp(otlp);
        return rc;
    }
    options.exporter.close = close_otlp;
    options.exporter.arg = otlp;
    read_sampler(&options);
    read_schedule(&options);
    if (options.exporter.export_metrics)
        check_metric_forms();
    rc = skein_telemetry_open_why(out_telemetry, &options, NULL);
    if (rc < 0)
        snprintf(out_why, 512, "cannot start exporting: %s", skein_error_text(rc));
    else
        telemetry_on_finish(*out_telemetry, hurry_otlp);
    return rc;
}
