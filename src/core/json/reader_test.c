/* SPDX-License-Identifier: Apache-2.0 */
/* Goal: the paths that take many bytes at a time agree with those that take one, wherever a token
 * falls within a block, and read nothing beyond the text. */
#include <stdarg.h>
#include <stdlib.h>
#include <string.h>

#include <setjmp.h> /* cmocka.h needs it and what stands above */

#include <cmocka.h>

#include "base/prng.h"
#include "base/text/plain.h"
#include "base/text/utf8.h"
#include "core/json/json.h"

#define PICK(list) (list)[prng_below(&prng, BASE_COUNT_OF(list))]
#define NODE_COUNT_MAX 2000

static struct prng prng;

/* A random document, and its values and keys in the order in which they begin. */
static struct {
    char text[1 << 18], meanings[1 << 18];
    char *end, *meanings_end;
    struct node {
        size_t begin, end, meaning_bytes;
        const char *meaning; /* of a string */
    } nodes[NODE_COUNT_MAX];
    size_t node_count;
} made;

static void
put(const char *text)
{
    made.end = stpcpy(made.end, text);
}

static void
put_space(void)
{
    static const char *const spaces[] = {"", "", "", " ", "\r\n\t    "};
    put(PICK(spaces));
}

static void
put_string(struct node *node)
{
    static const char *const pieces[][2] = {
        {"a", "a"},       {"some plain text", "some plain text"},
        {"]}", "]}"},     {"{[,:", "{[,:"},
        {"\\\"", "\""},   {"\\\\", "\\"},
        {"\\n", "\n"},    {"\\u00e9", "é"},
        {"ещё€", "ещё€"}, {"\\ud83e\\uddf6", "\xf0\x9f\xa7\xb6"}};
    node->meaning = made.meanings_end;
    put("\"");
    size_t kind_count = prng_chance(&prng, 2, 3) ? 4 : BASE_COUNT_OF(pieces);
    for (uint64_t left = prng_below(&prng, 7); left > 0; left--) {
        const char *const *piece = pieces[prng_below(&prng, kind_count)];
        put(piece[0]);
        made.meanings_end = stpcpy(made.meanings_end, piece[1]);
    }
    put("\"");
    node->meaning_bytes = (size_t)(made.meanings_end - node->meaning);
}

/* Returns the value's depth. */
static int
put_value(int depth_max, bool is_key)
{
    static const char *const words[] = {"true", "false", "null", "0", "-12.50e+3", "1E9"};
    put_space();
    assert_true(made.node_count < NODE_COUNT_MAX);
    struct node *node = &made.nodes[made.node_count++];
    *node = (struct node){.begin = (size_t)(made.end - made.text)};
    uint64_t kind = is_key ? 0 : prng_below(&prng, depth_max > 0 ? 5 : 2);
    int depth = kind > 1;
    if (kind == 0) {
        put_string(node);
    } else if (kind == 1) {
        put(PICK(words));
    } else {
        put(kind == 2 ? "{" : "[");
        put_space();
        for (uint64_t left = prng_below(&prng, 5); left > 0; left--) {
            if (kind == 2) {
                put_value(0, true);
                put(":");
            }
            int inner = put_value(depth_max - 1, false);
            depth = inner >= depth ? inner + 1 : depth;
            put(left > 1 ? "," : "");
        }
        put(kind == 2 ? "}" : "]");
    }
    node->end = (size_t)(made.end - made.text);
    put_space();
    return depth;
}

static void
expect_nodes(const char *text, struct skein_json_value value, size_t *next)
{
    const struct node *node = &made.nodes[(*next)++];
    assert_ptr_equal(value.text, text + node->begin);
    assert_int_equal(value.bytes, node->end - node->begin);
    if (node->meaning) {
        char meaning[128];
        assert_int_equal(skein_json_unquote(value, meaning), node->meaning_bytes);
        assert_memory_equal(meaning, node->meaning, node->meaning_bytes);
    }
    for (struct skein_json_value item = {0}; skein_json_next(value, &item);)
        expect_nodes(text, item, next);
}

static void
random_documents_are_taken_apart(void **state)
{
    for (uint64_t seed = 0; seed < 5000; seed++) {
        prng_init(&prng, seed);
        made.end = made.text;
        made.meanings_end = made.meanings;
        made.node_count = 0;
        int depth = put_value(4, false);
        /* A sanitizer sees any read beyond this copy. */
        size_t bytes = (size_t)(made.end - made.text), next = 0;
        char *text = memcpy(malloc(bytes), made.text, bytes);
        struct skein_json_value value;
        assert_int_equal(skein_json_parse(text, bytes, &value), depth);
        expect_nodes(text, value, &next);
        assert_int_equal(next, made.node_count);
        if (depth > 0) {
            size_t cut = prng_below(&prng, made.nodes[0].end);
            assert_int_equal(skein_json_parse(text, cut, &value), -SKEIN_EINVALID);
        }
        /* A control character is valid nowhere, and neither is a byte that UTF-8 lacks. */
        text[prng_below(&prng, bytes)] = seed % 2 ? '\x1f' : '\xc1';
        assert_int_equal(skein_json_parse(text, bytes, &value), -SKEIN_EINVALID);
        free(text);
    }
}

static void
blocks_agree_with_single_bytes(void **state)
{
    static const uint32_t codes[] = {' ',   '!',    '~',    0x7f,   0x80,    0x7ff,
                                     0x800, 0xd7ff, 0xe000, 0xffff, 0x10000, 0x10ffff};
    static const uint8_t damage[] = {0,    0x1f, '"',  '\\', 'a',  0x80, 0x8f,
                                     0x90, 0x9f, 0xa0, 0xa2, 0xbf, 0xc0, 0xc1,
                                     0xc2, 0xdc, 0xe0, 0xed, 0xf0, 0xf4, 0xf5};
    for (uint64_t seed = 0; seed < 50000; seed++) {
        char text[128];
        size_t bytes = 0;
        prng_init(&prng, seed);
        for (size_t wanted = 1 + prng_below(&prng, 120); bytes < wanted;)
            bytes += utf8_encode(seed % 2 && prng_chance(&prng, 9, 10) ? 'a' : PICK(codes),
                                 text + bytes);
        if (seed % 8 > 1)
            text[prng_below(&prng, bytes)] = (char)PICK(damage);

        struct utf8_state slow = {0}, fast = {0};
        size_t valid = 0, split = prng_below(&prng, bytes);
        while (valid < bytes && utf8_feed(&slow, text + valid, 1))
            valid++;
        assert_int_equal(utf8_feed(&fast, text, split), valid >= split);
        if (valid >= split)
            assert_int_equal(utf8_feed(&fast, text + split, bytes - split), valid == bytes);
        if (valid == bytes)
            assert_int_equal(fast.missing_count, slow.missing_count);

        for (enum plain_kind kind = PLAIN_ASCII; kind <= PLAIN_ANY; kind++) {
            const char *at = text, *end = text + bytes;
            while (at < end && plain_byte((uint8_t)*at, kind))
                at++;
            assert_ptr_equal(plain_end(text, end, kind), at);
            assert_ptr_equal(plain_end_portable(text, end, kind), at);
        }
    }
}

int
main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(random_documents_are_taken_apart),
        cmocka_unit_test(blocks_agree_with_single_bytes),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
