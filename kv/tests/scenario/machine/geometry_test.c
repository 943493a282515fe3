/* SPDX-License-Identifier: Apache-2.0 */
/* The store's own trigonometry agrees with the C library's, and a search misses no point of its
 * shape: also at the poles, across the date line, and on the shape's very edge. */
#include <math.h>

#include "kv/machine/types/geo.h"
#include "tests/scenario/fixture/store.h"

#define EARTH_RADIUS_M 6372797.560856
#define RADIAN (M_PI / 180)
#define CELL_COUNT 0x1p26

/* From -1 to 1. One draw in eight is an end. */
static double
draw(struct prng *random)
{
    if (prng_below(random, 8) == 0)
        return prng_below(random, 2) ? 1 : -1;
    return (double)prng_below(random, 1u << 30) / 0x1p29 - 1;
}

static struct geo_point
draw_near(struct prng *random, struct geo_point center, double degrees)
{
    double longitude = center.longitude + degrees * draw(random);
    double latitude = center.latitude + degrees / 2 * draw(random);
    return (struct geo_point){remainder(longitude, 360),
                              fmax(fmin(latitude, GEO_LATITUDE_MAX), -GEO_LATITUDE_MAX)};
}

static void
check_distance(struct geo_point a, struct geo_point b)
{
    double along = sin((b.latitude - a.latitude) * RADIAN / 2);
    double across = sin((b.longitude - a.longitude) * RADIAN / 2);
    double width = cos(a.latitude * RADIAN) * cos(b.latitude * RADIAN);
    double half_chord = fmin(sqrt(along * along + width * across * across), 1);
    double error_m = kv_geo_distance_m(a, b) - 2 * EARTH_RADIUS_M * asin(half_chord);
    /* The formula itself loses half of its digits near the antipode. */
    EXPECT_THAT(fabs(error_m) < (half_chord < 0.999 ? 1e-5 : 1),
                "the distance from %.17g %.17g to %.17g %.17g is off by %g m", a.longitude,
                a.latitude, b.longitude, b.latitude, error_m);
}

static void
check_cell(struct geo_point point)
{
    struct geo_point stored = kv_geo_decode(kv_geo_encode(point));
    /* At 180 degrees east the hash has 54 bits, and the score drops the latitude's last one. */
    double latitude_error = (point.longitude == GEO_LONGITUDE_MAX ? 256 : 86) / CELL_COUNT;
    EXPECT_THAT(fabs(stored.longitude - point.longitude) < 181 / CELL_COUNT &&
                    fabs(stored.latitude - point.latitude) < latitude_error &&
                    fabs(stored.longitude) <= GEO_LONGITUDE_MAX &&
                    fabs(stored.latitude) <= GEO_LATITUDE_MAX,
                "%.17g %.17g is not stored as the middle of its cell", point.longitude,
                point.latitude);
}

/* The member with @score lies on the edge of @shape, which still counts. */
static void
check_edge(struct geo_shape shape, double score)
{
    struct geo_range ranges[GEO_RANGES_MAX];
    struct geo_point point = kv_geo_decode(score);
    size_t count = kv_geo_cover(&shape, ranges), hit_count = 0;
    double distance_m = -1, area = 0;
    for (size_t i = 0; i < count; i++) {
        hit_count += ranges[i].first <= score && score < ranges[i].end;
        area += ranges[i].first < 0x1p52 ? ranges[i].end - ranges[i].first : 0;
    }
    EXPECT_THAT(kv_geo_contains(&shape, point, &distance_m) &&
                    distance_m == kv_geo_distance_m(shape.center, point),
                "a shape lacks its edge");
    EXPECT_THAT(count <= GEO_RANGES_MAX && hit_count == 1,
                "%zu ranges around %.17g %.17g hold %.0f", hit_count, shape.center.longitude,
                shape.center.latitude, score);
    /* A cell is 5 cm wide at the highest latitude, and a search reads some times its shape. */
    double side = 16 * (fmax(2 * shape.width_m, shape.height_m) / 0.05 + 4);
    EXPECT_THAT(area <= side * side, "a search of %g m reads %g cells", shape.width_m, area);
    for (int i = 0; i < 2; i++) {
        struct geo_shape smaller = shape;
        double *side_m = i ? &smaller.height_m : &smaller.width_m;
        *side_m *= 0.999;
        EXPECT_THAT(*side_m <= 0 || !kv_geo_contains(&smaller, point, &distance_m),
                    "a shape reaches beyond its edge");
    }
}

STORE_SCENARIO(geometry)
{
    struct prng random;
    prng_init(&random, scenario.seed);
    for (int i = 0; i < 20000; i++) {
        struct geo_point center = draw_near(&random, (struct geo_point){0}, 180);
        struct geo_point near = draw_near(&random, center, ldexp(360, -(i % 28)));
        double score = kv_geo_encode(near);
        struct geo_point point = kv_geo_decode(score);
        if (i % 11 == 0)
            center.latitude = point.latitude;
        if (i % 13 == 0)
            center.longitude = point.longitude;
        struct geo_point beside = {center.longitude, point.latitude};
        check_cell(near);
        check_distance(center, near);
        check_edge((struct geo_shape){center, kv_geo_distance_m(center, point), -1}, score);
        check_edge((struct geo_shape){center, 2 * kv_geo_distance_m(point, beside),
                                      2 * kv_geo_distance_m(center, beside)},
                   score);
    }
}
