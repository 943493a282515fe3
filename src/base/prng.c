/* SPDX-License-Identifier: Apache-2.0 */
#include "base/prng.h"

#include <string.h>

static uint64_t
splitmix64(uint64_t *state)
{
    uint64_t z = (*state += 0x9e3779b97f4a7c15ull);
    z = (z ^ (z >> 30)) * 0xbf58476d1ce4e5b9ull;
    z = (z ^ (z >> 27)) * 0x94d049bb133111ebull;
    return z ^ (z >> 31);
}

void
prng_init(struct prng *prng, uint64_t seed)
{
    for (int i = 0; i < 4; i++)
        prng->s[i] = splitmix64(&seed);
}

void
prng_fill(struct prng *prng, void *data, size_t count)
{
    uint8_t *p = data;
    struct prng own = *prng; /* the compiler must assume that @data overlaps @prng */
    for (; count >= 8; p += 8, count -= 8) {
        uint64_t word = prng_next(&own);
        memcpy(p, &word, 8);
    }
    if (count) {
        uint64_t word = prng_next(&own);
        memcpy(p, &word, count);
    }
    *prng = own;
}
