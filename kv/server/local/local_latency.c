/* SPDX-License-Identifier: Apache-2.0 */
#include <string.h>

#include "kv/server/local.h"

#define EVENT "command"

void
kv_latency_add(struct kv_latency *latency, struct kv_latency_sample sample)
{
    struct kv_latency_sample *samples = latency->samples;
    uint32_t at = latency->count;
    if (sample.took_ms > latency->longest_ms)
        latency->longest_ms = sample.took_ms;
    /* The samples of other shards arrive late. */
    while (at > 0 && samples[at - 1].unix_s > sample.unix_s)
        at--;
    if (at > 0 && samples[at - 1].unix_s == sample.unix_s) {
        if (sample.took_ms > samples[at - 1].took_ms)
            samples[at - 1] = sample;
    } else if (latency->count < KV_LATENCY_SAMPLES_MAX) {
        memmove(samples + at + 1, samples + at, (latency->count++ - at) * sizeof(sample));
        samples[at] = sample;
    } else if (at > 0) {
        memmove(samples, samples + 1, (at - 1) * sizeof(sample));
        samples[at - 1] = sample;
    }
}

void
kv_latency_move(struct kv_latency *to, struct kv_latency *from)
{
    for (uint32_t i = 0; i < from->count; i++)
        kv_latency_add(to, from->samples[i]);
    if (from->longest_ms > to->longest_ms)
        to->longest_ms = from->longest_ms;
    from->longest_ms = from->count = 0;
}

static void
put_sample(struct kv_local *local, struct kv_latency_sample sample)
{
    kv_reply_integer(local->out, (int64_t)sample.unix_s);
    kv_reply_integer(local->out, (int64_t)sample.took_ms);
}

static void
latency_latest(struct kv_local *local, const struct kv_arg *argv, uint32_t argc)
{
    const struct kv_latency *latency = &local->server->slowlog.latency;
    kv_reply_array(local->out, latency->count > 0);
    if (latency->count == 0)
        return;
    kv_reply_array(local->out, 4);
    kv_local_bulk(local, EVENT);
    put_sample(local, latency->samples[latency->count - 1]);
    kv_reply_integer(local->out, (int64_t)latency->longest_ms);
}

static void
latency_history(struct kv_local *local, const struct kv_arg *argv, uint32_t argc)
{
    const struct kv_latency *latency = &local->server->slowlog.latency;
    uint32_t count = kv_local_is(&argv[2], EVENT) ? latency->count : 0;
    kv_reply_array(local->out, count);
    for (uint32_t i = 0; i < count; i++) {
        kv_reply_array(local->out, 2);
        put_sample(local, latency->samples[i]);
    }
}

static void
latency_reset(struct kv_local *local, const struct kv_arg *argv, uint32_t argc)
{
    struct kv_latency *latency = &local->server->slowlog.latency;
    bool named = argc == 2;
    for (uint32_t i = 2; i < argc; i++)
        named |= kv_local_is(&argv[i], EVENT);
    kv_reply_integer(local->out, named && latency->count > 0);
    if (named)
        latency->longest_ms = latency->count = 0;
}

void
kv_local_latency(struct kv_local *local, const struct kv_arg *argv, uint32_t argc)
{
    static const struct kv_subcommand rows[] = {
        {"history", 3, latency_history, "<event>",
         "Return the time and milliseconds of each sample. The only event is \"" EVENT "\"."},
        {"latest", 2, latency_latest, "", "Return each event's newest sample and its maximum."},
        {"reset", -2, latency_reset, "[<event> ...]",
         "Remove the samples of the named events, or of all events."}};
    kv_server_collect_stats(local->server);
    kv_local_dispatch(local, "LATENCY", rows, BASE_COUNT_OF(rows), argv, argc);
}
