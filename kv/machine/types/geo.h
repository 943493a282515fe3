/* SPDX-License-Identifier: Apache-2.0 */
#ifndef KV_GEO_H
#define KV_GEO_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

/*
 * Positions as scores of a sorted set, as in Redis: a 52-bit geohash that interleaves longitude and
 * latitude, on a sphere. Searches decide what is stored, so the math uses only IEEE 754's exactly
 * rounded operations and gives the same bits on every member. The C library's sine does not.
 */

#define GEO_LONGITUDE_MAX 180.0
#define GEO_LATITUDE_MAX 85.05112878
#define GEO_RANGES_MAX 16
#define GEO_TEXT_BYTES 11

struct geo_point {
    double longitude, latitude;
};

/* A circle if height_m is negative, and then width_m is its radius. */
struct geo_shape {
    struct geo_point center;
    double width_m, height_m;
};

/* Scores from `first` up to, but not including, `end`. */
struct geo_range {
    double first, end;
};

double kv_geo_encode(struct geo_point point);
/* kv_geo_decode - the center of the score's cell. */
struct geo_point kv_geo_decode(double score);
/* kv_geo_text - the standard geohash, in base 32. */
void kv_geo_text(struct geo_point point, char out[GEO_TEXT_BYTES]);
double kv_geo_distance_m(struct geo_point a, struct geo_point b);
/* kv_geo_contains - if so, it also gives the distance from the center, unless that is NULL. */
bool kv_geo_contains(const struct geo_shape *shape, struct geo_point point, double *out_distance_m);
/* kv_geo_cover - disjoint ranges that hold every point of the shape. Returns their number. */
size_t kv_geo_cover(const struct geo_shape *shape, struct geo_range out[GEO_RANGES_MAX]);

#endif
