/* SPDX-License-Identifier: Apache-2.0 */
/* GEOADD, GEOPOS, GEOHASH and GEODIST. */
#include "kv/machine/exec/exec_geo.h"
#include "kv/machine/cost/trial.h"

#include <math.h>
#include <stdio.h>

bool
kv_exec_point_args(struct kv_exec *exec, const struct kv_arg args[2], struct geo_point *out_point)
{
    if (!kv_exec_double_arg(exec, args[0], &out_point->longitude) ||
        !kv_exec_double_arg(exec, args[1], &out_point->latitude))
        return false;
    if (fabs(out_point->longitude) <= GEO_LONGITUDE_MAX &&
        fabs(out_point->latitude) <= GEO_LATITUDE_MAX)
        return true;
    kv_exec_errorf(exec, "ERR invalid longitude,latitude pair %f,%f", out_point->longitude,
                   out_point->latitude);
    return false;
}

bool
kv_exec_unit_arg(struct kv_exec *exec, struct kv_arg arg, double *out_meters)
{
    *out_meters = kv_exec_is(arg, "m")    ? 1
                  : kv_exec_is(arg, "km") ? 1000
                  : kv_exec_is(arg, "ft") ? 0.3048
                  : kv_exec_is(arg, "mi") ? 1609.34
                                          : 0;
    if (*out_meters == 0)
        kv_exec_error(exec, "ERR unsupported unit provided. please use M, KM, FT, MI");
    return *out_meters > 0;
}

static void
reply_degrees(struct kv_exec *exec, double degrees)
{
    char text[KV_DOUBLE_BYTES_MAX];
    size_t count = (size_t)snprintf(text, sizeof(text), "%.17f", degrees);
    while (text[count - 1] == '0')
        count--;
    kv_exec_number(exec, text, count - (text[count - 1] == '.'));
}

void
kv_exec_point(struct kv_exec *exec, struct geo_point point)
{
    kv_exec_array(exec, 2);
    reply_degrees(exec, point.longitude);
    reply_degrees(exec, point.latitude);
}

void
kv_exec_distance(struct kv_exec *exec, double distance)
{
    char text[KV_DOUBLE_BYTES_MAX];
    snprintf(text, sizeof(text), "%.4f", distance);
    kv_exec_text(exec, text);
}

/* It is ZADD with the positions as scores. */
KV_EXEC_COMMAND(geoadd)
{
    struct geo_point point;
    bool nx = false, xx = false;
    uint32_t first = 2;
    for (; first < argc; first++) {
        nx |= kv_exec_is(argv[first], "nx");
        xx |= kv_exec_is(argv[first], "xx");
        if (!kv_exec_is(argv[first], "nx") && !kv_exec_is(argv[first], "xx") &&
            !kv_exec_is(argv[first], "ch"))
            break;
    }
    if ((argc - first) % 3 || (nx && xx)) {
        kv_exec_syntax_error(exec);
        return;
    }
    if (!kv_keyspace_reserve(exec->keys,
                             argc * sizeof(*argv) + (uint64_t)argc / 3 * KV_DOUBLE_BYTES_MAX))
        return;
    struct kv_arg *zadd = mem_alloc(argc * sizeof(*zadd));
    char *texts = mem_alloc((size_t)(argc / 3) * KV_DOUBLE_BYTES_MAX), *text = texts;
    uint32_t at = first, count = first;
    memcpy(zadd, argv, first * sizeof(*zadd));
    for (; at < argc && kv_exec_point_args(exec, argv + at, &point); at += 3) {
        zadd[count++] = (struct kv_arg){(const uint8_t *)text,
                                        kv_exec_format_double(kv_geo_encode(point), text)};
        zadd[count++] = argv[at + 2];
        text += KV_DOUBLE_BYTES_MAX;
    }
    if (at == argc)
        kv_exec_cmd_zadd(exec, zadd, count);
    mem_free(texts);
    mem_free(zadd);
}

static void
reply_positions(struct kv_exec *exec, const struct kv_arg *argv, uint32_t argc, bool as_text)
{
    struct kv_object zset;
    char text[GEO_TEXT_BYTES];
    double score;
    if (!kv_exec_open(exec, &zset, argv[1], KV_ZSET))
        return;
    kv_exec_array(exec, argc - 2);
    for (uint32_t i = 2; i < argc; i++) {
        if (!kv_zset_score(&zset, argv[i], &score)) {
            (as_text ? kv_exec_null : kv_exec_null_array)(exec);
        } else if (as_text) {
            kv_geo_text(kv_geo_decode(score), text);
            kv_exec_bulk(exec, text, sizeof(text));
        } else {
            kv_exec_point(exec, kv_geo_decode(score));
        }
    }
    kv_object_close(&zset);
}

KV_EXEC_COMMAND(geopos)
{
    reply_positions(exec, argv, argc, false);
}

KV_EXEC_COMMAND(geohash)
{
    reply_positions(exec, argv, argc, true);
}

KV_EXEC_COMMAND(geodist)
{
    struct kv_object zset;
    double unit_m = 1, a, b;
    if (argc > 5) {
        kv_exec_syntax_error(exec);
        return;
    }
    if ((argc == 5 && !kv_exec_unit_arg(exec, argv[4], &unit_m)) ||
        !kv_exec_open(exec, &zset, argv[1], KV_ZSET))
        return;
    if (kv_zset_score(&zset, argv[2], &a) && kv_zset_score(&zset, argv[3], &b))
        kv_exec_distance(exec, kv_geo_distance_m(kv_geo_decode(a), kv_geo_decode(b)) / unit_m);
    else
        kv_exec_null(exec);
    kv_object_close(&zset);
}
