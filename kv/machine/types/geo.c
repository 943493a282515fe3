/* SPDX-License-Identifier: Apache-2.0 */
#include "kv/machine/types/geo.h"

#include <math.h>

#define STEPS 26
#define CELLS 0x1p26
#define EARTH_RADIUS_M 6372797.560856
#define RADIAN (M_PI / 180)
/* A search covers its shape with at most this many cells along each axis. */
#define SIDE_MAX 4

/* Taylor series in Horner's form. The sine takes |x| up to pi, and the cosine up to pi / 2. */
static double
sine(double x)
{
    double sum = 1;
    if (fabs(x) > M_PI / 2)
        x = (x > 0 ? M_PI : -M_PI) - x;
    for (int n = 24; n > 0; n -= 2)
        sum = 1 - sum * x * x / (n * (n + 1));
    return x * sum;
}

static double
cosine(double x)
{
    double sum = 1;
    for (int n = 24; n > 0; n -= 2)
        sum = 1 - sum * x * x / (n * (n - 1));
    return sum;
}

/* For 0 to 1. Three halvings of the angle make the series of the arctangent converge quickly. */
static double
arcsine(double s)
{
    double t = s < 1 ? s / (1 + sqrt((1 - s) * (1 + s))) : 1, sum = 0;
    for (int i = 0; i < 2; i++)
        t /= 1 + sqrt(1 + t * t);
    for (int n = 27; n > 0; n -= 2)
        sum = 1.0 / n - sum * t * t;
    return 8 * t * sum;
}

static const uint64_t runs_of[] = {0x5555555555555555u, 0x3333333333333333u, 0x0f0f0f0f0f0f0f0fu,
                                   0x00ff00ff00ff00ffu, 0x0000ffff0000ffffu, 0x00000000ffffffffu};

/* Moves the low 32 bits to the even positions. */
static uint64_t
spread(uint64_t bits)
{
    bits &= runs_of[5];
#pragma GCC unroll 5
    for (int i = 4; i >= 0; i--)
        bits = (bits | bits << (1 << i)) & runs_of[i];
    return bits;
}

static uint64_t
gather(uint64_t bits)
{
    bits &= runs_of[0];
#pragma GCC unroll 5
    for (int i = 0; i < 5; i++)
        bits = (bits | bits >> (1 << i)) & runs_of[i + 1];
    return bits;
}

static uint64_t
interleave(uint64_t column, uint64_t row)
{
    return spread(row) | spread(column) << 1;
}

/* The upper limit itself is in the cell 2^26, as in Redis. */
static double
cell_of(double value, double max)
{
    return (value + max) / (2 * max) * CELLS;
}

static uint64_t
encode(struct geo_point point, double latitude_max)
{
    return interleave((uint64_t)cell_of(point.longitude, GEO_LONGITUDE_MAX),
                      (uint64_t)cell_of(point.latitude, latitude_max));
}

double
kv_geo_encode(struct geo_point point)
{
    return (double)encode(point, GEO_LATITUDE_MAX);
}

/* The middle of the cell that every other bit of @hash names. */
static double
middle(uint64_t hash, double max)
{
    uint64_t cell = gather(hash);
    double low = -max + (double)cell / CELLS * (2 * max);
    double high = -max + (double)(cell + 1) / CELLS * (2 * max), value = (low + high) / 2;
    return value < max ? value : max;
}

struct geo_point
kv_geo_decode(double score)
{
    uint64_t hash = score > 0 && score < 0x1p64 ? (uint64_t)score : 0;
    return (struct geo_point){middle(hash >> 1, GEO_LONGITUDE_MAX), middle(hash, GEO_LATITUDE_MAX)};
}

void
kv_geo_text(struct geo_point point, char out[GEO_TEXT_BYTES])
{
    uint64_t hash = encode(point, 90);
    for (int i = 0; i < GEO_TEXT_BYTES - 1; i++)
        out[i] = "0123456789bcdefghjkmnpqrstuvwxyz"[hash >> (2 * STEPS - 5 * (i + 1)) & 31];
    out[GEO_TEXT_BYTES - 1] = '0';
}

static double
meridian_distance_m(struct geo_point a, struct geo_point b)
{
    return EARTH_RADIUS_M * fabs(b.latitude * RADIAN - a.latitude * RADIAN);
}

/* The haversine formula. */
double
kv_geo_distance_m(struct geo_point a, struct geo_point b)
{
    double across = sine((b.longitude * RADIAN - a.longitude * RADIAN) / 2);
    if (across == 0)
        return meridian_distance_m(a, b);
    double along = sine((b.latitude * RADIAN - a.latitude * RADIAN) / 2);
    double width = cosine(a.latitude * RADIAN) * cosine(b.latitude * RADIAN);
    return 2 * EARTH_RADIUS_M * arcsine(sqrt(along * along + width * across * across));
}

/* Within 0.02 % at any latitude of the grid. */
static double
rough_cosine(double x)
{
    double s = x * x;
    return 1 - s * (1.0 / 2 - s * (1.0 / 24 - s * (1.0 / 720 - s * (1.0 / 40320))));
}

/* Whether kv_geo_distance_m is at most @limit_m. Over a few degrees, the square of the distance on
 * a plane is right within 0.2 %, which decides all points but those near the limit. */
static bool
is_within(struct geo_point a, struct geo_point b, double limit_m)
{
    double across = b.longitude * RADIAN - a.longitude * RADIAN;
    double along = b.latitude * RADIAN - a.latitude * RADIAN;
    double width = rough_cosine(a.latitude * RADIAN) * rough_cosine(b.latitude * RADIAN);
    double square = (along * along + width * across * across) * (EARTH_RADIUS_M * EARTH_RADIUS_M);
    if (fabs(across) + fabs(along) < 0.1 && fabs(square - limit_m * limit_m) > 0.01 * square + 1e-6)
        return square < limit_m * limit_m;
    return kv_geo_distance_m(a, b) <= limit_m;
}

bool
kv_geo_contains(const struct geo_shape *shape, struct geo_point point, double *out_distance_m)
{
    struct geo_point beside = {shape->center.longitude, point.latitude};
    bool is_inside;
    if (shape->height_m < 0)
        is_inside = is_within(shape->center, point, shape->width_m);
    else
        is_inside = meridian_distance_m(shape->center, point) <= shape->height_m / 2 &&
                    is_within(point, beside, shape->width_m / 2);
    if (is_inside && out_distance_m)
        *out_distance_m = kv_geo_distance_m(shape->center, point);
    return is_inside;
}

/* How many degrees of longitude the shape reaches to each side, at most. */
static double
reach_across(double distance_m, double latitude_max)
{
    double half_angle = distance_m / EARTH_RADIUS_M / 2;
    double ratio = half_angle < M_PI / 2 ? sine(half_angle) / cosine(latitude_max * RADIAN) : 1;
    return 2 * arcsine(ratio) / RADIAN;
}

size_t
kv_geo_cover(const struct geo_shape *shape, struct geo_range out[GEO_RANGES_MAX])
{
    struct geo_point center = shape->center;
    bool is_box = shape->height_m >= 0;
    double along = (is_box ? shape->height_m / 2 : shape->width_m) / EARTH_RADIUS_M / RADIAN;
    double south = fmax(center.latitude - along, -GEO_LATITUDE_MAX);
    double north = fmin(center.latitude + along, GEO_LATITUDE_MAX);
    double across = reach_across(is_box ? shape->width_m / 2 : shape->width_m, fmax(-south, north));
    /* One cell of margin absorbs rounding. Columns are offset by a full turn, to stay positive. */
    int64_t turn = INT64_C(1) << STEPS;
    int64_t left = (int64_t)cell_of(center.longitude - across + 360, GEO_LONGITUDE_MAX) - 1;
    int64_t right = (int64_t)cell_of(center.longitude + across + 360, GEO_LONGITUDE_MAX) + 1;
    int64_t low = (int64_t)fmax(cell_of(south, GEO_LATITUDE_MAX) - 1, 0);
    int64_t high = (int64_t)fmin(cell_of(north, GEO_LATITUDE_MAX) + 1, CELLS - 1);
    unsigned shift = 0;
    size_t count = 0;
    while (shift < STEPS && ((right >> shift) - (left >> shift) >= SIDE_MAX - 1 ||
                             (high >> shift) - (low >> shift) >= SIDE_MAX))
        shift++;
    for (int64_t column = left >> shift; column <= right >> shift; column++) {
        if (column - (left >> shift) == turn >> shift)
            break;
        for (int64_t row = low >> shift; row <= high >> shift; row++) {
            uint64_t hash = interleave((uint64_t)(column % (turn >> shift)), (uint64_t)row);
            out[count++] =
                (struct geo_range){(double)(hash << 2 * shift), (double)((hash + 1) << 2 * shift)};
        }
    }
    /* Points exactly on an upper limit have scores beyond the grid. */
    out[count++] = (struct geo_range){0x1p52, 0x1p54};
    return count;
}
