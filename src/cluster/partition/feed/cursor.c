/* SPDX-License-Identifier: Apache-2.0 */
#include "cluster/partition/feed/cursor.h"

#include "base/hash/crc32c.h"
#include "base/mem.h"

#define VERSION 28u /* the letter c */
#define DIGIT_BITS 6u
#define CHECKSUM_DIGITS 2u
/* Three gamma codes of up to 67 bits, and an index. All the rest of a cursor also fits in this. */
#define POSITION_DIGITS_MAX ((3 * 67 + 64) / DIGIT_BITS + 1)

static const char digits[] = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_";

void
feed_cursor_deinit(struct feed_cursor *cursor)
{
    mem_free(cursor->at);
    *cursor = (struct feed_cursor){0};
}

void
feed_cursor_reserve(struct feed_cursor *cursor, uint32_t count)
{
    if (count <= cursor->count)
        return;
    cursor->at = mem_realloc(cursor->at, count * sizeof *cursor->at);
    while (cursor->count < count)
        cursor->at[cursor->count++] = (struct feed_position){0};
}

static unsigned
length_of(uint64_t number)
{
    return number ? 64 - (unsigned)__builtin_clzll(number) : 0;
}

static bool
is_listed(struct feed_position position)
{
    return position.generation != 0 || position.index != 0;
}

static uint32_t
checksum_of(const void *text, size_t count)
{
    return crc32c(0, text, count) & ((1u << CHECKSUM_DIGITS * DIGIT_BITS) - 1);
}

/* ---- writing ---- */

struct bit_writer {
    uint8_t *to;
    uint64_t bits;
    unsigned count; /* of the low `bits` that are not written yet */
};

/* Writes the low @count bits of @number. */
static inline void
put_bits(struct bit_writer *writer, uint64_t number, unsigned count)
{
    while (count > 0) {
        unsigned taken = count < 32 ? count : 32;
        count -= taken;
        writer->bits = writer->bits << taken | (number >> count & ((UINT64_C(1) << taken) - 1));
        writer->count += taken;
        while (writer->count >= DIGIT_BITS) {
            writer->count -= DIGIT_BITS;
            *writer->to++ = (uint8_t)digits[writer->bits >> writer->count & 63];
        }
    }
}

static inline void
put_gamma(struct bit_writer *writer, uint64_t number)
{
    put_bits(writer, number, 2 * length_of(number) - 1); /* with leading zeros */
}

static inline void
put_step(struct bit_writer *writer, uint64_t from, uint64_t to)
{
    put_gamma(writer, to >= from ? 2 * (to - from) + 1 : 2 * (from - to));
}

void
feed_cursor_format(const struct feed_cursor *cursor, struct wire_writer *out)
{
    struct feed_position previous = {0};
    uint32_t listed_count = 0, next_id = 0;
    for (uint32_t id = 0; id < cursor->count; id++)
        listed_count += is_listed(cursor->at[id]);
    out->count = 0;
    size_t bytes_max = (listed_count + (size_t)1) * POSITION_DIGITS_MAX;
    struct bit_writer writer = {wire_put_space(out, bytes_max)};
    put_bits(&writer, VERSION, DIGIT_BITS);
    put_bits(&writer, cursor->lineage, 32);
    put_gamma(&writer, listed_count + UINT64_C(1));
    for (uint32_t id = 0; id < cursor->count; id++) {
        const struct feed_position at = cursor->at[id];
        if (!is_listed(at))
            continue;
        put_gamma(&writer, id + 1 - next_id);
        put_step(&writer, previous.generation, at.generation);
        put_step(&writer, length_of(previous.index), length_of(at.index));
        if (at.index > 0)
            put_bits(&writer, at.index, length_of(at.index) - 1);
        previous = at;
        next_id = id + 1;
    }
    put_bits(&writer, 0, (DIGIT_BITS - writer.count) % DIGIT_BITS);
    uint32_t checksum = checksum_of(out->data, (size_t)(writer.to - out->data));
    put_bits(&writer, checksum, CHECKSUM_DIGITS * DIGIT_BITS);
    *writer.to++ = 0;
    out->count = (size_t)(writer.to - out->data);
    skein_assert(out->count <= bytes_max);
}

/* ---- reading ---- */

struct bit_reader {
    const char *at, *end;
    unsigned bits, count; /* the low `count` bits come next */
    bool has_failed;
};

static uint64_t
get_bits(struct bit_reader *reader, unsigned count)
{
    uint64_t number = 0;
    for (; count > 0 && !reader->has_failed; count--) {
        if (reader->count == 0) {
            const char *digit = reader->at < reader->end ? strchr(digits, *reader->at++) : NULL;
            reader->has_failed = !digit;
            reader->bits = digit ? (unsigned)(digit - digits) : 0;
            reader->count = DIGIT_BITS;
        }
        number = number << 1 | (reader->bits >> --reader->count & 1);
    }
    return number;
}

/* No number in a cursor has more than 34 bits in this code. */
static uint64_t
get_gamma(struct bit_reader *reader)
{
    unsigned zero_count = 0;
    while (!reader->has_failed && get_bits(reader, 1) == 0)
        reader->has_failed |= ++zero_count > 33;
    return UINT64_C(1) << zero_count | get_bits(reader, zero_count);
}

static uint64_t
get_step(struct bit_reader *reader, uint64_t from, uint64_t max)
{
    uint64_t code = get_gamma(reader), to = code % 2 ? from + code / 2 : from - code / 2;
    reader->has_failed |= to > max;
    return reader->has_failed ? 0 : to;
}

bool
feed_cursor_parse(struct feed_cursor *cursor, const char *text, uint32_t count_max)
{
    size_t count = strlen(text);
    if (count <= CHECKSUM_DIGITS)
        return false;
    struct bit_reader reader = {text, text + count - CHECKSUM_DIGITS};
    struct bit_reader tail = {reader.end, text + count};
    if (get_bits(&tail, CHECKSUM_DIGITS * DIGIT_BITS) !=
            checksum_of(text, count - CHECKSUM_DIGITS) ||
        tail.has_failed || get_bits(&reader, DIGIT_BITS) != VERSION)
        return false;
    struct feed_position at = {0};
    cursor->lineage = (uint32_t)get_bits(&reader, 32);
    for (uint64_t left = get_gamma(&reader) - 1; left > 0; left--) {
        uint64_t id = cursor->count + get_gamma(&reader) - 1;
        at.generation = (uint32_t)get_step(&reader, at.generation, FEED_UNKNOWN - 1);
        unsigned length = (unsigned)get_step(&reader, length_of(at.index), 64);
        at.index = length ? UINT64_C(1) << (length - 1) | get_bits(&reader, length - 1) : 0;
        if (reader.has_failed || id >= count_max)
            return false;
        feed_cursor_reserve(cursor, (uint32_t)id + 1);
        cursor->at[id] = at;
    }
    return !reader.has_failed && reader.at == reader.end;
}
