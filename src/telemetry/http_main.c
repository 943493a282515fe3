/* SPDX-License-Identifier: Apache-2.0 */
/* The telemetry of a program under skein_http_main_with. */
#include <string.h>

#include "base/units.h"
#include "http/server/main.h"
#include "telemetry/telemetry.h"

/* How long a dead collector can delay the end of the program. */
#define LAST_EXPORT_NS SECOND_NS

struct exporters {
    struct skein_telemetry *otlp;
    struct skein_host_metrics *host; /* only on shard 0 */
};

static int
open_exporters(void *local, struct skein_scope *scope, void *name)
{
    struct exporters *exporters = local;
    char why[SKEIN_WHY_BYTES_MAX];
    bool is_first = skein_shard_index() == 0;
    int rc = is_first ? skein_host_metrics_open(&exporters->host, NULL) : 0;
    if (rc < 0)
        return rc;
    /* Every shard reads the same variables, so only the first warns about them. They are often set
     * for a whole machine, so bad ones do not stop the program. */
    struct skein_log_sink *sink = is_first ? NULL : skein_log_set_sink(NULL);
    if (skein_telemetry_open_otlp(&exporters->otlp, name, NULL, 0, why) < 0)
        skein_log(SKEIN_LOG_ERROR, "telemetry", "nothing is exported", "why=\"%s\"", why);
    else if (exporters->otlp)
        skein_log(SKEIN_LOG_INFO, "telemetry", "exporting by OTLP", NULL);
    if (sink)
        skein_log_set_sink(sink);
    return 0;
}

static int64_t
flush_metrics(void *local, void *unused)
{
    const struct exporters *exporters = local;
    telemetry_flush_metrics(exporters->otlp, skein_deadline_in(LAST_EXPORT_NS));
    return 0;
}

static void
finish_exports(void *local)
{
    const struct exporters *exporters = local;
    telemetry_finish(exporters->otlp, skein_deadline_in(LAST_EXPORT_NS));
}

static void
close_exporters(void *local)
{
    struct exporters *exporters = local;
    skein_telemetry_close(exporters->otlp, 0);
    skein_host_metrics_close(exporters->host);
}

int
skein_http_main_with(const struct skein_http_main_options *options)
{
    /* `close` runs on all shards at once, so their waits for the collector do not add up. */
    static const struct http_telemetry telemetry = {.ops = {.bytes = sizeof(struct exporters),
                                                            .start = open_exporters,
                                                            .close = finish_exports,
                                                            .stop = close_exporters},
                                                    .on_drained = flush_metrics};
    return http_main_service(options, &telemetry);
}
