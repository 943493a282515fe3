/* SPDX-License-Identifier: Apache-2.0 */
/* The topic index has the documented semantics, keeps its limits, and agrees with a plain scan. */
#include "msg/topic/topic.h"

#include "tests/support/net_fixture.h"

static bool
indexed(enum topic_kind kind, const char *pattern, const char *topic)
{
    struct topic_index index = {0};
    struct topic_subscriber subscriber = {0};
    assert_int_equal(topic_subscribe(&index, &subscriber, kind, pattern, strlen(pattern)), 1);
    size_t count = topic_match(&index, topic, strlen(topic));
    assert_int_equal(count,
                     topic_pattern_matches(kind, pattern, strlen(pattern), topic, strlen(topic)));
    topic_remove_subscriber(&index, &subscriber);
    topic_index_deinit(&index);
    return count;
}

static void
semantics(void **state)
{
    assert_true(indexed(TOPIC_DOTTED, "foo.>", "foo.bar"));
    assert_true(indexed(TOPIC_DOTTED, "foo.>", "foo.bar.baz"));
    assert_false(indexed(TOPIC_DOTTED, "foo.>", "foo"));
    assert_true(indexed(TOPIC_DOTTED, ">", "foo"));
    assert_true(indexed(TOPIC_DOTTED, "foo.*.baz", "foo.bar.baz"));
    assert_false(indexed(TOPIC_DOTTED, "foo.*", "foo.bar.baz"));
    assert_false(indexed(TOPIC_DOTTED, "foo", "foo.bar"));
    assert_false(indexed(TOPIC_DOTTED, "f*", "foo"));
    assert_false(indexed(TOPIC_DOTTED, "", "foo"));
    assert_true(indexed(TOPIC_PREFIX, "", "foo"));
    assert_true(indexed(TOPIC_PREFIX, "fo", "foo"));
    assert_false(indexed(TOPIC_PREFIX, "foo", "fo"));
    assert_false(indexed(TOPIC_PREFIX, "*", "foo"));
    assert_int_equal(topic_pattern_prefix("a.bc.*.d", 8), 5);
    assert_int_equal(topic_pattern_prefix(">", 1), 0);
    assert_int_equal(topic_pattern_prefix("a*.b", 4), 4);
}

static void
limits(void **state)
{
    struct topic_index index = {.bytes_max = 6000};
    struct topic_subscriber small = {.bytes_max = 2000}, large = {0};
    assert_int_equal(topic_subscribe(&index, &small, TOPIC_DOTTED, "a.>.c", 5), -SKEIN_EINVALID);
    char stars[2 * TOPIC_WILDCARD_COUNT_MAX + 1];
    for (size_t i = 0; i < sizeof(stars); i++)
        stars[i] = i % 2 ? '.' : '*';
    assert_false(topic_pattern_valid(TOPIC_DOTTED, stars, sizeof(stars)));
    /* A topic made of "*" tokens takes one path through the tree, not 2^32. */
    assert_int_equal(topic_subscribe(&index, &small, TOPIC_DOTTED, stars, sizeof(stars) - 2), 1);
    assert_int_equal(topic_match(&index, stars, sizeof(stars)), 0);

    int rc;
    for (int i = 0; (rc = topic_subscribe(&index, &small, TOPIC_PREFIX, &i, sizeof(i))) == 1;)
        i++;
    assert_int_equal(rc, -SKEIN_ETOOBIG);
    assert_in_range(small.bytes, 1000, 2000);
    for (int i = 0; (rc = topic_subscribe(&index, &large, TOPIC_PREFIX, &i, sizeof(i))) == 1;)
        i++;
    assert_int_equal(rc, -SKEIN_ETOOBIG);
    assert_in_range(index.bytes, 5000, 6000);
    topic_remove_subscriber(&index, &small);
    topic_remove_subscriber(&index, &large);
    assert_int_equal(index.bytes, 0);
    topic_index_deinit(&index);
}

enum { SUBSCRIBERS = 6, PATTERNS = 120, TEXT_BYTES = 8 };

static void
random_text(unsigned *seed, char text[TEXT_BYTES])
{
    memset(text, 0, TEXT_BYTES);
    for (int i = rand_r(seed) % 6; i-- > 0;)
        text[i] = "aab..*>"[rand_r(seed) % 7];
}

static void
agrees_with_a_scan(void **state)
{
    struct topic_index index = {0};
    struct topic_subscriber subscribers[SUBSCRIBERS] = {0};
    char patterns[PATTERNS][TEXT_BYTES], topic[TEXT_BYTES] = "";
    int refs[SUBSCRIBERS][PATTERNS] = {0};
    unsigned seed = 1;
    for (int p = 0; p < PATTERNS;) {
        random_text(&seed, patterns[p]);
        bool usable = topic_pattern_valid(p % 8 == 0, patterns[p], strlen(patterns[p]));
        for (int q = 0; q < p; q++)
            usable = usable && strcmp(patterns[p], patterns[q]) != 0;
        p += usable;
    }
    for (int round = 0; round < 20000; round++) {
        int s = rand_r(&seed) % SUBSCRIBERS, p = rand_r(&seed) % PATTERNS;
        size_t count = strlen(patterns[p]);
        if (rand_r(&seed) % 4 == 0) {
            int rc = topic_subscribe(&index, &subscribers[s], p % 8 == 0, patterns[p], count);
            assert_int_equal(rc, refs[s][p]++ == 0);
        } else {
            int rc = topic_unsubscribe(&index, &subscribers[s], p % 8 == 0, patterns[p], count);
            assert_int_equal(rc, refs[s][p] == 0 ? -SKEIN_ENOTFOUND : --refs[s][p] == 0);
        }
        if (round % 2) /* the other rounds try the cache */
            random_text(&seed, topic);
        unsigned expected = 0, got = 0;
        for (s = 0; s < SUBSCRIBERS; s++) {
            for (p = 0; p < PATTERNS; p++) {
                if (refs[s][p] && topic_pattern_matches(p % 8 == 0, patterns[p],
                                                        strlen(patterns[p]), topic, strlen(topic)))
                    expected |= 1u << s;
            }
        }
        for (size_t i = topic_match(&index, topic, strlen(topic)); i-- > 0;)
            got += 1u << (index.matches[i] - subscribers);
        assert_int_equal(got, expected);
    }
    for (int s = 0; s < SUBSCRIBERS; s++)
        topic_remove_subscriber(&index, &subscribers[s]);
    topic_index_deinit(&index);
}

int
main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(semantics), cmocka_unit_test(limits),
                                       cmocka_unit_test(agrees_with_a_scan)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
