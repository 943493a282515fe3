/* SPDX-License-Identifier: Apache-2.0 */
/* Goal: a described struct takes no value that it cannot hold and says why, random values come back
 * from every encoding, damaged text does no harm, and a lack of memory leaks nothing. */
#include <math.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <setjmp.h> /* cmocka.h needs it and what stands above */

#include <cmocka.h>

#include "../support/shapes.h"
#include "core/type/type.h"
#include "base/assert.h"
#include "base/mem.h"
#include "base/prng.h"

#define JSON SKEIN_ENCODING_JSON
#define STORED SKEIN_ENCODING_STORED
#define RECORD SKEIN_ENCODING_RECORD
#define PICK(list) (list)[prng_below(&prng, BASE_COUNT_OF(list))]

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t count);

static struct prng prng;
static struct skein_arena arena;

/* The text, or else the reason why there is none. */
static const char *
written(const struct skein_type *type, const void *value, enum skein_encoding encoding)
{
    static char why[SKEIN_WHY_BYTES_MAX];
    struct skein_bytes text;
    int rc = skein_struct_write(type, value, encoding, &arena, &text, why);
    return rc < 0 ? why : (const char *)text.data;
}

/* The stored form of what @text says, or else the explanation. */
static const char *
reread(enum skein_encoding encoding, const char *text)
{
    static struct skein_json_error error;
    struct box box;
    memset(&box, 0xa5, sizeof(box));
    if (skein_struct_read(SKEIN_AS(box, &box), encoding, text, strlen(text), &arena, &error) < 0)
        return error.text;
    assert_null(box.scratch);
    assert_non_null(box.tree.corner.label);
    return written(SKEIN_AS(box, &box), STORED);
}

static void
expect_part(const char *text, const char *part)
{
    if (!strstr(text, part))
        fail_msg("\"%s\" lacks \"%s\"", text, part);
}

static void
wrong_values_are_explained(void **state)
{
    static const char *const rows[][2] = {
        {"[]", "the JSON must be an object (line 1, column 1)"},
        {"{\"name\":\"abcdef\"}", "name must be a string of at most 5 bytes (line 1, column 9)"},
        {"{\"name\":\"a\\u0000\"}", "name must not contain \\u0000"},
        {"{\"name\":null}", "name must be a string (line"},
        {"{\"colour\":1}", "colour must be one of: red green blue"},
        {"{\"others\":[\"red\",\n\"Red\"]}", "others[1] must be one of: red green blue (line 2,"},
        {"{\"tags\":[\"\",\"\",\"\"]}", "tags must have at most 2 items"},
        {"{\"tags\":{}}", "tags must be an array"},
        {"{\"sizes\":[65536]}", "sizes[0] must be an integer from 0 to 65535"},
        {"{\"sizes\":[-1]}", "must be an integer"},
        {"{\"sizes\":[1.5]}", "must be an integer"},
        {"{\"sizes\":[\"1\"]}", "must be an integer"},
        {"{\"key\":\"AAAAAAA=\"}", "key must have at most 4 bytes"},
        {"{\"key\":\"a\"}", "key must be bytes in base64"},
        {"{\"key\":\"a=bc\"}", "key must be bytes in base64"},
        {"{\"due\":7}", "due must be a time such as"},
        {"{\"due\":\"1969-12-31\"}", "due must be a time from 1970 on"},
        {"{\"due\":\"-infinity\"}", "due must be a time such as"},
        {"{\"tree\":{\"at\":\"999999-01-01\"}}", "tree.at must be an earlier time"},
        {"{\"tree\":{\"flag\":1}}", "tree.flag must be true or false"},
        {"{\"tree\":{\"ratio\":1e39}}", "must be a number from -3.4e38 to 3.4e38"},
        {"{\"tree\":{\"real\":null}}", "tree.real must be a number (line"},
        {"{\"tree\":{\"whole\":9223372036854775808}}", "tree.whole must be an integer"},
        {"{\"tree\":{\"limit\":18446744073709551616}}", "to 18446744073709551615"},
        {"{\"tree\":{\"children\":[{},{\"origin\":{\"x\":-129}}]}}",
         "tree.children[1].origin.x must be an integer from -128 to 127"},
        {"{\"scratch\":1}", "scratch is an unknown field"},
        {"{\"name\":\"a\",}", "a comma must not follow"},
    };
    for (size_t i = 0; i < BASE_COUNT_OF(rows); i++)
        expect_part(reread(STORED, rows[i][0]), rows[i][1]);
    assert_string_equal(reread(JSON, "{}"), "name is missing (line 1, column 1)");
    expect_part(reread(JSON, "{\"name\":\"\",\"tree\":\n{}}"), "tree.flag is missing (line 2,");
}

static void
ordinary_input_is_accepted(void **state)
{
    assert_string_equal(reread(JSON, "\xef\xbb\xbf{\"new\":[{}],\"n\\u0061me\":\"\\u00e9abc\","
                                     "\"key\":\"\\/w\",\"tree\":null,\"tags\":null,\"sizes\":[-0],"
                                     "\"due\":\"2026-11-20T22:00+0100\"}"),
                        "{\"due\":\"2026-11-20T21:00:00.000000Z\",\"key\":\"/w==\","
                        "\"name\":\"éabc\",\"sizes\":[0]}");
    assert_string_equal(reread(RECORD, "{\"new\":1,\"colour\":\"red\"}"), "{}");
    assert_string_equal(reread(STORED, "{\"tree\":{\"whole\":1},\"tree\":{\"real\":-0.0}}"),
                        "{\"tree\":{\"real\":-0}}");
}

struct price {
    float amount;
};
SKEIN_WRAPPER(price, SKEIN_MEMBER(amount))

static void
each_encoding_has_its_form(void **state)
{
    struct box box = {.name = "b", .colour = COLOUR_BLUE, .due_ms = UINT64_MAX, .scratch = &box};
    assert_string_equal(written(SKEIN_AS(box, &box), JSON),
                        "{\"name\":\"b\",\"colour\":\"blue\",\"tags\":[],\"others\":[],"
                        "\"sizes\":[],\"key\":\"\",\"due\":\"infinity\",\"tree\":null}");
    assert_string_equal(written(SKEIN_AS(box, &box), STORED),
                        "{\"colour\":\"blue\",\"due\":\"infinity\",\"name\":\"b\"}");
    assert_string_equal(written(SKEIN_AS(box, &box), RECORD),
                        "{\"colour\":\"blue\",\"due\":\"infinity\",\"key\":\"\",\"name\":\"b\","
                        "\"others\":[],\"sizes\":[],\"tags\":[]}");

    struct price price;
    assert_int_equal(skein_struct_read(SKEIN_AS(price, &price), JSON, "19.995", 5, NULL, NULL), 0);
    struct skein_json json;
    const char *text = NULL;
    skein_json_init(&json);
    skein_json_array(&json, NULL);
    skein_json_struct(&json, NULL, SKEIN_AS(price, &price));
    skein_json_end(&json);
    assert_int_equal(skein_json_finish(&json, &text, NULL, NULL), 0);
    assert_string_equal(text, "[19.99]");
    skein_json_deinit(&json);
}

struct forgetful {
    uint32_t listed, forgotten;
    uint32_t last;
};
SKEIN_STRUCT(forgetful, SKEIN_MEMBER(listed), SKEIN_MEMBER(last))

struct padded {
    struct point points[9];
    uint8_t count;
};
SKEIN_STRUCT(padded, SKEIN_ARRAY_OF(points, count, point))

struct hidden {
    bool listed, forgotten;
    uint32_t last;
};
SKEIN_STRUCT(hidden, SKEIN_MEMBER(listed), SKEIN_MEMBER(last))

struct instant {
    int64_t ns;
};
SKEIN_WRAPPER(instant, SKEIN_TIME(ns, 1))

struct outer {
    struct forgetful inner;
};
SKEIN_STRUCT(outer, SKEIN_MEMBER_OF(inner, forgetful))

static void
what_would_be_lost_is_not_written(void **state)
{
    expect_part(written(SKEIN_AS(box, &(struct box){.colour = 2}), JSON), "colour: its struct has");
    expect_part(written(SKEIN_AS(box, &(struct box){.size_count = 4}), JSON), "exceeds its array");
    expect_part(written(SKEIN_AS(tree, &(struct tree){.hole_count = 1}), JSON), "exceeds its");
    struct box box = {.name = {'a', 'b', 'c', 'd', 'e', 'f'}};
    expect_part(written(SKEIN_AS(box, &box), JSON), "without a NUL");
    expect_part(written(SKEIN_AS(instant, &(struct instant){1001}), STORED),
                "a time that JSON cannot hold");
    expect_part(written(SKEIN_AS(tree, &(struct tree){.text = "\xe9"}), STORED), "not UTF-8");
    expect_part(written(SKEIN_AS(tree, &(struct tree){.real = NAN}), RECORD), "not finite");
    expect_part(written(SKEIN_AS(tree, &(struct tree){.real = NAN}), JSON), "\"real\":null");
    struct tree loop = {.children = &loop, .child_count = 1};
    expect_part(written(SKEIN_AS(tree, &loop), STORED), "128 levels");

    assert_string_equal(written(SKEIN_AS(padded, &(struct padded){0}), STORED), "{}");
    if (SKEIN_TYPE(hidden)->clear_padding)
        expect_part(written(SKEIN_AS(hidden, &(struct hidden){0}), STORED), "omits");
    struct outer outer = {{.forgotten = 1}};
    expect_part(written(SKEIN_AS(outer, &outer), STORED), "its description omits");
    assert_string_equal(written(SKEIN_AS(outer, &outer), JSON),
                        "{\"inner\":{\"listed\":0,\"last\":0}}");
}

/* ---- random values ---- */

static uint64_t
any_number(void)
{
    uint64_t shifted = prng_next(&prng) >> prng_below(&prng, 64);
    const uint64_t choices[] = {0, 0, shifted, -shifted, INT64_MAX, (uint64_t)INT64_MIN};
    return PICK(choices);
}

static const char *
any_text(void)
{
    static const char *const texts[] = {"", "a", "\"\\\n\x1f", "é\xf0\x9f\xa7\xb6", "]},\"x\":"};
    return PICK(texts);
}

static void *
any_memory(size_t count, size_t item_bytes)
{
    void *memory = skein_arena_alloc(&arena, count * item_bytes);
    prng_fill(&prng, memory, count * item_bytes);
    return memory;
}

static struct tree
any_tree(unsigned depth)
{
    struct tree tree = {.flag = prng_chance(&prng, 1, 2), .whole = (int64_t)any_number()};
    tree.at_us = (int64_t)any_number();
    tree.text = any_text();
    do
        prng_fill(&prng, &tree.ratio, sizeof(tree.ratio));
    while (!isfinite(tree.ratio));
    do
        memcpy(&tree.real, &(uint64_t){any_number()}, sizeof(tree.real));
    while (!isfinite(tree.real));
    tree.limit = (tree.has_limit = prng_chance(&prng, 1, 2)) ? any_number() : 0;
    tree.origin = (struct point){(int8_t)any_number(), any_text()};
    tree.has_corner = prng_chance(&prng, 1, 2);
    tree.corner = tree.has_corner ? tree.origin : (struct point){0, ""};
    tree.blob = any_memory(tree.blob_bytes = prng_below(&prng, 40), 1);
    tree.holes = any_memory(tree.hole_count = prng_below(&prng, 4), sizeof(struct maybe));
    for (size_t i = 0; i < tree.hole_count; i++)
        tree.holes[i] = prng_chance(&prng, 1, 2) ? (struct maybe){(int16_t)any_number(), true}
                                                 : (struct maybe){0};
    tree.child_count = prng_below(&prng, depth + 1);
    struct tree *children = any_memory(tree.child_count, sizeof(tree));
    for (size_t i = 0; i < tree.child_count; i++)
        children[i] = any_tree(depth - 1);
    tree.children = children;
    return tree;
}

static void
expect_equal_trees(const struct tree *a, const struct tree *b)
{
    assert_true(a->flag == b->flag && a->whole == b->whole && a->at_us == b->at_us);
    assert_true(a->has_limit == b->has_limit && a->limit == b->limit);
    assert_true(a->has_corner == b->has_corner && a->corner.x == b->corner.x);
    assert_true(a->origin.x == b->origin.x && a->blob_bytes == b->blob_bytes);
    assert_true(a->hole_count == b->hole_count && a->child_count == b->child_count);
    assert_memory_equal(&a->ratio, &b->ratio, sizeof(a->ratio));
    assert_memory_equal(&a->real, &b->real, sizeof(a->real));
    assert_memory_equal(a->blob, b->blob, a->blob_bytes);
    assert_string_equal(a->text, b->text);
    assert_string_equal(a->origin.label, b->origin.label);
    assert_string_equal(a->corner.label, b->corner.label);
    for (size_t i = 0; i < a->hole_count; i++)
        assert_true(a->holes[i].is_set == b->holes[i].is_set &&
                    a->holes[i].value == b->holes[i].value);
    for (size_t i = 0; i < a->child_count; i++)
        expect_equal_trees(&a->children[i], &b->children[i]);
}

static void
random_values_come_back(void **state)
{
    for (uint64_t seed = 1; seed <= 1500; seed++) {
        prng_init(&prng, seed);
        struct tree tree = any_tree(3), again;
        const enum skein_encoding encoding = (enum skein_encoding)(seed % 3);
        const char *text = written(SKEIN_AS(tree, &tree), encoding);
        struct skein_json_error error;
        if (skein_struct_read(SKEIN_AS(tree, &again), encoding, text, strlen(text), &arena, &error))
            fail_msg("seed %d: %s: %s", (int)seed, text, error.text);
        expect_equal_trees(&tree, &again);
        skein_arena_deinit(&arena);
    }
}

static const char *
any_box(void)
{
    struct box box = {.name = "é\n", .tags = {"a", "bcd"}, .tag_count = 2, .colour = COLOUR_GREEN};
    box.others[box.other_count++] = COLOUR_BLUE;
    box.sizes[box.size_count++] = 65535;
    box.key[box.key_bytes++] = 0xff;
    box.due_ms = 1800000000250;
    box.tree = any_tree(1);
    box.has_tree = true;
    return written(SKEIN_AS(box, &box), JSON);
}

/* Most of these need neither the general reader nor the general writer. */
static const char *
any_plain_box(void)
{
    static const char *const texts[] = {"", "a", "]},x:", "\x7f ~"};
    struct box box = {.tags = {"", "bcd"}, .others = {COLOUR_RED, COLOUR_BLUE}, .sizes = {0, 9}};
    strcpy(box.name, PICK(texts));
    box.colour = prng_chance(&prng, 1, 2) ? COLOUR_RED : COLOUR_GREEN;
    box.tag_count = (uint8_t)prng_below(&prng, 3);
    box.other_count = (uint8_t)prng_below(&prng, 3);
    box.size_count = (uint8_t)(1 + prng_below(&prng, 3));
    box.sizes[2] = (uint16_t)any_number();
    box.has_tree = prng_chance(&prng, 2, 3);
    box.tree = (struct tree){.flag = prng_chance(&prng, 1, 2),
                             .has_limit = prng_chance(&prng, 1, 2),
                             .has_corner = prng_chance(&prng, 1, 2),
                             .text = PICK(texts)};
    box.tree.whole = (int64_t)any_number();
    box.tree.limit = any_number();
    box.tree.origin.x = (int8_t)any_number();
    box.tree.corner.label = PICK(texts);
    return written(SKEIN_AS(box, &box), STORED);
}

static void
the_quick_ways_are_taken_and_agree(void **state)
{
    unsigned read_count = 0;
    for (uint64_t seed = 1; seed <= 1000; seed++) {
        prng_init(&prng, seed);
        const char *text = any_plain_box();
        struct box box;
        char again[400];
        LLVMFuzzerTestOneInput((const uint8_t *)text, strlen(text));
        read_count += type_read_quickly(SKEIN_AS(box, &box), SKEIN_ENCODING_STORED, text,
                                        strlen(text), &arena);
        assert_int_equal(
            skein_struct_read(SKEIN_AS(box, &box), STORED, text, strlen(text), &arena, NULL), 0);
        assert_int_equal(type_write_quickly(SKEIN_AS(box, &box), again, sizeof(again)),
                         strlen(text));
        for (size_t bytes = 0; bytes < strlen(text); bytes++) {
            char *cut = memcpy(malloc(bytes + !bytes), text, bytes);
            assert_false(
                type_read_quickly(SKEIN_AS(box, &box), SKEIN_ENCODING_STORED, cut, bytes, &arena));
            free(cut);
        }
        skein_arena_deinit(&arena);
    }
    assert_true(read_count > 400);
}

struct line {
    char name[20];
    uint32_t count, scratch;
    uint64_t total;
    enum colour colour;
    bool has_limit;
    uint32_t limit;
    int16_t sizes[2];
    uint8_t size_count;
};
SKEIN_STRUCT(line, SKEIN_MEMBER(total), SKEIN_MEMBER(name), SKEIN_NOT_STORED(scratch),
             SKEIN_MEMBER(count), SKEIN_MEMBER_OF(colour, colour),
             SKEIN_MEMBER(limit, SKEIN_IF(has_limit)), SKEIN_ARRAY(sizes, size_count))

/* With any capacity, a quick writer gives the general one's text or nothing, and stays in bounds.
 */
static void
check_quick_writer(const struct line *line, enum skein_encoding encoding)
{
    const char *text = written(SKEIN_AS(line, line), encoding);
    size_t bytes = 0;
    for (size_t capacity = 65; capacity < 250; capacity++) {
        char *out = malloc(capacity);
        bytes = encoding == STORED ? type_write_quickly(SKEIN_AS(line, line), out, capacity)
                                   : type_write_json_quickly(SKEIN_AS(line, line), out, capacity);
        assert_true(bytes == 0 || (bytes == strlen(text) && memcmp(out, text, bytes) == 0));
        free(out);
    }
    assert_true(bytes > 0);
}

static void
the_common_shapes_agree(void **state)
{
    static const char *const names[] = {"", "a", "exactly-nineteen-19"};
    static const char *const wrong[] = {
        "{\"count\":4294967296}", "{\"count\":-1}",        "{\"count\":01}",
        "{\"total\":}",           "{\"count\":1,}",        "{,\"count\":1}",
        "{\"colour\":\"re\"}",    "{\"colour\":\"redd\"}", "{\"name\":\"exactly-twenty-bytes\"}"};
    struct line line, again;
    for (uint64_t seed = 1; seed <= 300; seed++) {
        prng_init(&prng, seed);
        line = (struct line){.scratch = 1, .limit = 7, .sizes = {-1, 0}};
        strcpy(line.name, PICK(names));
        line.count = (uint32_t)any_number();
        line.total = any_number() % UINT64_C(1000000000000000000);
        line.colour = prng_chance(&prng, 1, 2) ? COLOUR_RED : COLOUR_BLUE;
        line.has_limit = prng_chance(&prng, 1, 2);
        line.size_count = (uint8_t)prng_below(&prng, 3);
        check_quick_writer(&line, SKEIN_ENCODING_JSON);
        check_quick_writer(&line, STORED);
        const char *text = written(SKEIN_AS(line, &line), STORED);
        assert_true(type_read_quickly(SKEIN_AS(line, &again), SKEIN_ENCODING_STORED, text,
                                      strlen(text), NULL));
        assert_string_equal(written(SKEIN_AS(line, &again), STORED), text);
        skein_arena_deinit(&arena);
    }
    for (size_t i = 0; i < BASE_COUNT_OF(wrong); i++)
        assert_false(type_read_quickly(SKEIN_AS(line, &again), SKEIN_ENCODING_STORED, wrong[i],
                                       strlen(wrong[i]), NULL));
    memset(line.name, 'x', sizeof(line.name));
    assert_int_equal(type_write_quickly(SKEIN_AS(line, &line), (char[400]){0}, 400), 0);
}

/* The fuzz target compares each result with that of the general reader. */
static void
bodies_are_read_quickly_in_any_order(void **state)
{
    static const char *const members[] = {
        "\"name\":\"a\"",       "\"name\": \"\"",         "\"colour\":\n\"blue\"",
        "\"sizes\":[0, 65535]", "\"tags\":[ \"x\",\"\"]", "\"others\":[\"green\"]",
        "\"scratch\":1",        "\"sizes\":[1,2,3,4]",    "\"tree\":{\"flag\":false}"};
    static const char *const gaps[] = {"", "", " ", "\r\n\t"};
    unsigned read_count = 0;
    for (uint64_t seed = 1; seed <= 4000; seed++) {
        prng_init(&prng, seed);
        char text[1000],
            *at = text + sprintf(text, "{%*s", seed % 8 ? 0 : 400 + (int)seed % 99, "");
        for (uint64_t left = 1 + prng_below(&prng, 4); left > 0; left--) {
            at = stpcpy(at, PICK(members));
            at = stpcpy(stpcpy(at, PICK(gaps)), left > 1 ? "," : "}");
            at = stpcpy(at, PICK(gaps));
        }
        struct box box;
        const size_t bytes = (size_t)(at - text);
        read_count +=
            type_read_quickly(SKEIN_AS(box, &box), SKEIN_ENCODING_JSON, text, bytes, NULL);
        LLVMFuzzerTestOneInput((const uint8_t *)text, bytes);
        text[bytes - 1 - prng_below(&prng, bytes < 60 ? bytes : 60)] = "\0 ,}]\"0"[seed % 7];
        LLVMFuzzerTestOneInput((const uint8_t *)text, bytes);
    }
    assert_true(read_count > 400);
}

static void
damaged_text_does_no_harm(void **state)
{
    static const char likely[] = "0123456789\"\\{}[],:-.entfA=";
    for (uint64_t seed = 1; seed <= 12000; seed++) {
        prng_init(&prng, seed);
        const char *sound = seed <= 4000 ? any_box() : any_plain_box();
        size_t bytes = strlen(sound), at = prng_below(&prng, bytes - 8);
        size_t cut = prng_chance(&prng, 1, 2) ? prng_below(&prng, 8) : 0;
        uint8_t *text = malloc(bytes - cut);
        memcpy(mempcpy(text, sound, at), sound + at + cut, bytes - at - cut);
        text[at] = (uint8_t)PICK(likely);
        LLVMFuzzerTestOneInput(text, bytes - cut);
        free(text);
        skein_arena_deinit(&arena);
    }
}

struct review {
    const char *text, *words[40];
    uint8_t word_count;
    double score;
};
SKEIN_STRUCT(review, SKEIN_MEMBER(text), SKEIN_ARRAY(words, word_count),
             SKEIN_MEMBER(score, SKEIN_OR_ZERO))

/* The quick reader gives up at the real number, or at too many texts, after it has seen the others.
 */
static void
a_text_needs_its_memory_only_once(void **state)
{
    for (unsigned round = 0; round < 160; round++) {
        const unsigned word_count = 1 + round / 4;
        char text[2000], *at = text + sprintf(text, "{\"text\":\"%01023d\",\"words\":", 0);
        for (unsigned i = 0; i < word_count; i++)
            at += sprintf(at, "%c\"%u\"", i == 0 ? '[' : ',', i);
        strcpy(at, round & 1 ? "],\"score\":1.5}" : "]}");
        struct review review;
        SKEIN_LOCAL_ARENA(own);
        own.bytes_max = 1024 + 16 * word_count;
        assert_int_equal(skein_struct_read(SKEIN_AS(review, &review), round & 2 ? JSON : RECORD,
                                           text, strlen(text), &own, NULL),
                         0);
        assert_true(strlen(review.text) == 1023 && review.word_count == word_count);
        for (unsigned i = 0; i < word_count; i++)
            assert_int_equal(strtoul(review.words[i], NULL, 10), i);
    }
}

static void
memory_is_limited(void **state)
{
    char text[4000];
    snprintf(text, sizeof(text), "{\"text\":\"\\n%01500d\",\"children\":[{},{},{},{},{},{},{}]}",
             0);
    struct tree tree;
    struct skein_json_error error;
    int rc = -SKEIN_ENOMEM;
    uint64_t nth =
        1; /* the first is the quick reader's, whose failure the general one makes up for */
    mem_fail_at(nth);
    assert_int_equal(
        skein_struct_read(SKEIN_AS(tree, &tree), STORED, text, strlen(text), &arena, &error), 0);
    skein_arena_deinit(&arena);
    while (rc == -SKEIN_ENOMEM) {
        SKEIN_LOCAL_ARENA(own);
        mem_fail_at(++nth);
        rc = skein_struct_read(SKEIN_AS(tree, &tree), STORED, text, strlen(text), &own, &error);
    }
    mem_fail_at(0);
    assert_true(rc == 0 && nth > 4);

    SKEIN_LOCAL_ARENA(small);
    small.bytes_max = 2000;
    rc = skein_struct_read(SKEIN_AS(tree, &tree), STORED, text, strlen(text), &small, &error);
    assert_int_equal(rc, -SKEIN_ENOMEM);
    expect_part(error.text, "memory");
    assert_null(skein_arena_alloc(&small, SIZE_MAX));
}

static int
free_arena(void **state)
{
    skein_arena_deinit(&arena);
    return 0;
}

int
main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(wrong_values_are_explained),
        cmocka_unit_test(what_would_be_lost_is_not_written),
        cmocka_unit_test(a_text_needs_its_memory_only_once),
        cmocka_unit_test(memory_is_limited),
        cmocka_unit_test(ordinary_input_is_accepted),
        cmocka_unit_test(each_encoding_has_its_form),
        cmocka_unit_test(random_values_come_back),
        cmocka_unit_test(the_quick_ways_are_taken_and_agree),
        cmocka_unit_test(the_common_shapes_agree),
        cmocka_unit_test(bodies_are_read_quickly_in_any_order),
        cmocka_unit_test(damaged_text_does_no_harm),
    };
    return cmocka_run_group_tests(tests, NULL, free_arena);
}
