/* SPDX-License-Identifier: Apache-2.0 */
#include "net/tls/watch.h"

#include <stdio.h>
#include <string.h>
#include <time.h>

#include "base/units.h"
#include "net/tls/changes.h"
#include "obs/log.h"
#include "skein/error.h"
#include "skein/metrics.h"
#include "skein/shard.h"

#define NOTICE_S (14 * DAY_S)

static const struct {
    const char *name, *soon, *over;
} parts[TLS_PART_COUNT] = {
    [TLS_PART_CERTIFICATE] = {"certificate", "expires", "expired"},
    [TLS_PART_INTERMEDIATE] = {"intermediate certificate", "expires", "expired"},
    [TLS_PART_AUTHORITY] = {"client authority", "expires", "expired"},
    [TLS_PART_CRL] = {"revocation list", "is overdue and prevents a restart",
                      "became overdue, which prevents a restart,"},
};

static const char *
format_time(uint64_t seconds, char out[32])
{
    time_t at = (time_t)seconds;
    struct tm fields = {0};
    gmtime_r(&at, &fields);
    if (strftime(out, 32, "%Y-%m-%dT%H:%M:%SZ", &fields) == 0)
        out[0] = '\0';
    return out;
}

/* Short-lived certificates are always within the notice. They are logged like others, but need
 * attention only in the last quarter of their life, by when automatic renewal is late. */
static void
judge(struct tls_watch *watch, enum tls_part part, struct tls_period period, uint64_t now_s)
{
    bool is_over = now_s > period.end_s, is_early = now_s < period.begin_s;
    char when[32];
    if (!period.end_s || (!is_over && !is_early && period.end_s - now_s > NOTICE_S))
        return;
    format_time(is_early ? period.begin_s : period.end_s, when);
    bool is_urgent =
        is_over || is_early || period.end_s - now_s <= (period.end_s - period.begin_s) / 4;
    if (is_urgent && !watch->warning[0])
        snprintf(watch->warning, sizeof(watch->warning), "the %s of the %s port %s at %s",
                 parts[part].name, watch->port,
                 is_early  ? "only becomes valid"
                 : is_over ? parts[part].over
                           : parts[part].soon,
                 when);
    if (watch->logged[part].end_s == period.end_s && now_s < watch->logged[part].next_s)
        return;
    uint64_t next_s = now_s + (is_urgent ? HOUR_S : DAY_S);
    watch->logged[part].end_s = period.end_s;
    watch->logged[part].next_s = is_over || next_s <= period.end_s ? next_s : period.end_s + 1;
    if (is_early)
        obs_log(OBS_ERROR, watch->module, "credentials are not valid yet",
                "port=%s what=\"%s\" from=%s", watch->port, parts[part].name, when);
    else if (is_over)
        obs_log(OBS_ERROR, watch->module, "credentials have expired", "port=%s what=\"%s\" at=%s",
                watch->port, parts[part].name, when);
    else
        obs_log(OBS_WARN, watch->module, "credentials expire soon", "port=%s what=\"%s\" at=%s",
                watch->port, parts[part].name, when);
}

static uint64_t
chain_expiry_s(const struct tls_period periods[TLS_PART_COUNT])
{
    uint64_t leaf_s = periods[TLS_PART_CERTIFICATE].end_s;
    uint64_t issuer_s = periods[TLS_PART_INTERMEDIATE].end_s;
    return issuer_s && issuer_s < leaf_s ? issuer_s : leaf_s;
}

static void
look(struct tls_watch *watch)
{
    struct tls_period periods[TLS_PART_COUNT];
    uint64_t now_s = skein_wall_ns() / 1000000000;
    tls_periods_read(watch->tls, now_s, periods);
    watch->certificate_expiry_s = chain_expiry_s(periods);
    watch->authority_expiry_s = periods[TLS_PART_AUTHORITY].end_s;
    watch->crl_expiry_s = periods[TLS_PART_CRL].end_s;
    watch->warning[0] = '\0';
    for (enum tls_part part = 0; part < TLS_PART_COUNT; part++)
        judge(watch, part, periods[part], now_s);
}

void
tls_watch_init(struct tls_watch *watch, struct skein_tls *tls, const char *module, const char *port)
{
    *watch = (struct tls_watch){.tls = tls, .module = module, .port = port};
    look(watch);
}

bool
tls_watch_turn(struct tls_watch *watch)
{
    struct skein_tls_error error;
    char failure[TLS_WATCH_TEXT_BYTES] = "";
    int rc = tls_reload_changes(watch->tls, &error);
    if (rc == -SKEIN_ECANCELED)
        return false;
    if (rc < 0)
        snprintf(failure, sizeof(failure), "the %.32s port keeps its old TLS files: %.320s",
                 watch->port, error.text);
    bool is_new = rc < 0 && strcmp(failure, watch->failure) != 0;
    memcpy(watch->failure, failure, sizeof(failure));
    if (is_new)
        obs_log(OBS_WARN, watch->module, "cannot reload; keeping the old contents",
                "port=%s why=\"%s\"", watch->port, error.text);
    else if (rc > 0)
        obs_log(OBS_INFO, watch->module, "certificates reloaded", "port=%s", watch->port);
    look(watch);
    return is_new;
}

/* ---- metrics ---- */

static int64_t
read_expiry(const struct tls_expiry_metrics *metrics, enum tls_part part)
{
    struct tls_period periods[TLS_PART_COUNT];
    tls_periods_read(metrics->tls, skein_wall_ns() / 1000000000, periods);
    return (int64_t)(part == TLS_PART_CERTIFICATE ? chain_expiry_s(periods) : periods[part].end_s);
}

static int64_t
read_certificate(const void *metrics)
{
    return read_expiry(metrics, TLS_PART_CERTIFICATE);
}

static int64_t
read_authority(const void *metrics)
{
    return read_expiry(metrics, TLS_PART_AUTHORITY);
}

static int64_t
read_crl(const void *metrics)
{
    return read_expiry(metrics, TLS_PART_CRL);
}

void
tls_expiry_metrics_add(struct tls_expiry_metrics *metrics, struct skein_tls *tls, const char *port)
{
    /* A port may be registered twice, by its server and by its node, and times must not add up. */
    static const struct skein_metric rows[] = {
        {"skein_tls_certificate_expiry_seconds",
         "When the certificate or an intermediate expires, in Unix time.", SKEIN_GAUGE,
         .merge = SKEIN_MERGE_MAX, .read = read_certificate},
        {"skein_tls_authority_expiry_seconds",
         "The next expiry among the CA certificates for clients, in Unix time.", SKEIN_GAUGE,
         .merge = SKEIN_MERGE_MAX, .read = read_authority},
        {"skein_tls_crl_expiry_seconds", "When the first revocation list is overdue, in Unix time.",
         SKEIN_GAUGE, .merge = SKEIN_MERGE_MAX, .read = read_crl},
    };
    const struct skein_label label = {"port", port};
    metrics->tls = tls;
    for (size_t i = 0; i < sizeof(rows) / sizeof(rows[0]); i++)
        if (rows[i].read(metrics) > 0) /* a full registry counts the refusal itself */
            (void)!skein_metrics_add(skein_shard_metrics(), metrics, &rows[i], 1, &label, 1);
}

void
tls_expiry_metrics_remove(struct tls_expiry_metrics *metrics)
{
    if (metrics->tls)
        skein_metrics_remove(skein_shard_metrics(), metrics);
    metrics->tls = NULL;
}
