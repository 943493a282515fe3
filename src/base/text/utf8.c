/* SPDX-License-Identifier: Apache-2.0 */
#include "base/text/utf8.h"

#include <string.h>

/* The narrow ranges exclude overlong forms, surrogates and values above U+10FFFF. */
static bool
begin_character(struct utf8_state *state, uint8_t lead)
{
    if (lead < 0xc2 || lead > 0xf4)
        return false;
    state->missing_count = lead < 0xe0 ? 1 : lead < 0xf0 ? 2 : 3;
    state->low = lead == 0xe0 ? 0xa0 : lead == 0xf0 ? 0x90 : 0x80;
    state->high = lead == 0xed ? 0x9f : lead == 0xf4 ? 0x8f : 0xbf;
    return true;
}

static bool
feed_bytes(struct utf8_state *state, const uint8_t *bytes, size_t count)
{
    for (size_t i = 0; i < count;) {
        uint64_t word;
        if (state->missing_count == 0 && count - i >= sizeof(word)) {
            memcpy(&word, bytes + i, sizeof(word));
            if ((word & UINT64_C(0x8080808080808080)) == 0) {
                i += sizeof(word);
                continue;
            }
        }
        uint8_t byte = bytes[i++];
        if (state->missing_count == 0) {
            if (byte >= 0x80 && !begin_character(state, byte))
                return false;
        } else if (byte < state->low || byte > state->high) {
            return false;
        } else {
            *state = (struct utf8_state){(uint8_t)(state->missing_count - 1), 0x80, 0xbf};
        }
    }
    return true;
}

/* The compiler turns this into the processor's vector instructions, or into plain ones. */
typedef uint8_t block __attribute__((vector_size(16)));

#define LOOK_BACK_BYTES 3

static inline block
block_at(const uint8_t *at)
{
    block loaded;
    memcpy(&loaded, at, sizeof(loaded));
    return loaded;
}

static inline bool
has_top_bit(block bytes)
{
    uint64_t halves[2];
    memcpy(halves, &bytes, sizeof(halves));
    return ((halves[0] | halves[1]) & UINT64_C(0x8080808080808080)) != 0;
}

/* Whether each of the 16 bytes at @at may follow the three before it. */
static inline bool
is_valid_block(const uint8_t *at)
{
    block byte = block_at(at), third = block_at(at - 3);
    if (!has_top_bit(byte | third))
        return true;
    block first = block_at(at - 1);
    block must_continue = (block)(first >= 0xc0), continues = (block)((byte & 0xc0) == 0x80);
    block wrong = (block)((byte & 0xfe) == 0xc0);
    /* Most alphabets have only characters of two bytes, for which that is all. */
    if (!has_top_bit((block)((byte >= 0xe0) | (third >= 0xe0))))
        return !has_top_bit(wrong | (must_continue ^ continues));
    must_continue |= (block)((block_at(at - 2) >= 0xe0) | (third >= 0xf0));
    wrong |= (must_continue ^ continues) | (block)(byte > 0xf4);
    wrong |= (block)(((first == 0xe0) & (byte < 0xa0)) | ((first == 0xed) & (byte >= 0xa0)));
    wrong |= (block)(((first == 0xf0) & (byte < 0x90)) | ((first == 0xf4) & (byte >= 0x90)));
    return !has_top_bit(wrong);
}

bool
utf8_feed(struct utf8_state *state, const void *data, size_t count)
{
    const uint8_t *bytes = data;
    if (count < 2 * sizeof(block))
        return feed_bytes(state, bytes, count);
    /* These bytes complete any character of the last piece, so the blocks need no state. */
    size_t at = LOOK_BACK_BYTES;
    if (!feed_bytes(state, bytes, at))
        return false;
    for (; count - at >= sizeof(block); at += sizeof(block))
        if (!is_valid_block(bytes + at))
            return false;
    /* The last character of the blocks may be incomplete, so take it again from its start. */
    do
        at--;
    while ((bytes[at] & 0xc0) == 0x80);
    *state = (struct utf8_state){0};
    return feed_bytes(state, bytes + at, count - at);
}

bool
utf8_valid(const void *data, size_t count)
{
    struct utf8_state state = {0};
    return utf8_feed(&state, data, count) && state.missing_count == 0;
}

size_t
utf8_encode(uint32_t code, char *out)
{
    static const uint8_t leads[] = {0, 0xc0, 0xe0, 0xf0};
    int more = (code >= 0x80) + (code >= 0x800) + (code >= 0x10000);
    for (int i = more; i > 0; i--, code >>= 6)
        out[i] = (char)(0x80 | (code & 0x3f));
    out[0] = (char)(leads[more] | code);
    return (size_t)more + 1;
}
