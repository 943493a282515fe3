/* SPDX-License-Identifier: Apache-2.0 */
/* Goal: a key's history leads only along endorsements that its previous keys have signed. */
#include "peer/rotation.h"

#include <errno.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdio.h>

#include <cmocka.h>

#include "peer/table/entry.h"
#include "tests/support/disk_fixture.h"

#define NODE 7

static struct skein_key
key_of(uint8_t number)
{
    const uint8_t seed[SKEIN_KEY_SEED_BYTES] = {number};
    struct skein_key key;
    assert_int_equal(skein_key_from_seed(&key, seed), 0);
    return key;
}

static const struct replica_keys verifier = {.verify = skein_public_key_verify};

/* The text that is signed is spelled out here, because released nodes check it. */
static void
rotate(struct key_history *history, uint8_t from, uint8_t to, uint8_t signer)
{
    struct succession *entry = &history->list[history->count++];
    const struct skein_key secret = key_of(signer);
    struct wire_writer body = {0};
    entry->previous = key_of(from).public_key;
    entry->next = history->current = key_of(to).public_key;
    wire_put_raw(&body, "skein successor\7\0\0\0", 19);
    wire_put_raw(&body, entry->next.bytes, sizeof entry->next.bytes);
    wire_put_raw(&body, "skein", 5);
    skein_key_sign(&secret, body.data, body.count, entry->signature);
    wire_writer_deinit(&body);
}

static bool
leads_from(const struct key_history *history, uint8_t known)
{
    const struct skein_key key = key_of(known);
    return rotation_leads_from(&verifier, "skein", NODE, &key.public_key, history);
}

static struct peer_table *table;

static void
stop(void)
{
    struct link_secure *secure = table ? table->secure : NULL;
    peer_table_close(table);
    link_secure_close(secure);
    table = NULL;
}

/* Starts a node with key @to, and with the previous key @from unless that is 0. */
static void
restart(uint8_t from, uint8_t to)
{
    const struct skein_key previous = key_of(from), key = key_of(to);
    const struct link_tcp_options options = {.key = &key, .previous_key = from ? &previous : NULL};
    stop();
    table = peer_table_open(NODE, "skein", 0, link_secure_open(&options), false);
}

static void
a_link_must_be_signed_by_its_previous_key(void **state)
{
    struct key_history history = {0};
    rotate(&history, 1, 2, 1);
    rotate(&history, 2, 3, 3);
    rotate(&history, 3, 4, 3);
    assert_true(leads_from(&history, 3));
    assert_false(leads_from(&history, 2));
    assert_false(leads_from(&history, 1));
}

static void
a_history_holds_for_one_node_of_one_cluster(void **state)
{
    struct key_history history = {0};
    rotate(&history, 1, 2, 1);
    assert_true(leads_from(&history, 1));
    assert_false(
        rotation_leads_from(&verifier, "skein", NODE + 1, &history.list[0].previous, &history));
    assert_false(
        rotation_leads_from(&verifier, "other", NODE, &history.list[0].previous, &history));
}

static void
a_key_that_was_replaced_from_outside_leads_nowhere(void **state)
{
    struct key_history history = {0};
    rotate(&history, 1, 2, 1);
    rotate(&history, 5, 6, 5);
    assert_true(leads_from(&history, 5));
    assert_false(leads_from(&history, 2));
    assert_false(leads_from(&history, 1));
}

static void
a_rotation_that_was_given_up_is_skipped(void **state)
{
    struct key_history history = {0};
    rotate(&history, 1, 2, 1);
    rotate(&history, 2, 3, 2);
    rotate(&history, 2, 4, 2);
    assert_true(leads_from(&history, 1));
    assert_true(leads_from(&history, 4));
    assert_false(leads_from(&history, 3));
}

/* A stored file of version 1, with the rotation from key 1 to key 2. */
static int
sample_main(void *folder)
{
    static const char sample[] =
        "\x53\x4b\x45\x49\x4e\x53\x55\x43\x01\x00\x00\x00\x80\x00\x00\x00\xb5\xe3\x83\xdd"
        "\xce\xcc\x15\x07\xdc\x1d\xdd\x72\x95\x95\x1c\x29\x08\x88\xf0\x95\xad\xb9\x04\x4d"
        "\x1b\x73\xd6\x96\xe6\xdf\x06\x5d\x68\x3b\xd4\xfc\x6b\x79\xc5\x7e\x6a\x09\x52\x39"
        "\x28\x2c\x04\x81\x8e\x96\x11\x2f\x3f\x03\xa4\x00\x1b\xa9\x7a\x56\x4c\x23\x85\x2a"
        "\x3f\x1e\xa5\xfc\xcb\xd6\xa7\x85\x3f\x9c\x96\xbb\xfd\xfa\xcc\x9f\xf1\x17\x1a\x47"
        "\x71\xf8\xde\xdb\x9e\x2f\xc5\xa0\x70\xed\x47\x0a\x29\x7d\x6c\x92\xca\x53\xed\xc6"
        "\xee\x6c\x7c\x4b\x88\xa4\x32\x08\x83\xcc\xd4\xe2\xd6\xe9\xc9\x60\x7f\x2a\x82\x90"
        "\x1f\xfe\x52\xe6\xea\xd3\xe6\x0f";
    char path[300];
    snprintf(path, sizeof path, "%s/successions", (const char *)folder);
    disk_test_write(path, sample, sizeof sample - 1);
    restart(2, 3);
    assert_false(leads_from(&table->history, 1));
    peer_table_keep_history(table, folder);
    assert_true(leads_from(&table->history, 1));
    stop();
    return 0;
}

static void
a_stored_history_is_continued(void **state)
{
    char folder[256];
    disk_test_dir(folder);
    disk_test_run(sample_main, folder);
    disk_test_remove(folder);
}

static struct peer_table *
start(char *folder, uint8_t from, uint8_t to)
{
    restart(from, to);
    peer_table_keep_history(table, folder);
    return table;
}

static int
rotations_main(void *folder)
{
    const uint8_t last = SUCCESSION_COUNT_MAX + 2;
    char path[300];
    snprintf(path, sizeof path, "%s/successions", (const char *)folder);
    assert_int_equal(start(folder, 0, 1)->history.count, 0);
    for (uint8_t key = 1; key <= SUCCESSION_COUNT_MAX; key++)
        assert_int_equal(start(folder, key, key + 1)->history.count, key);

    /* A restart, with the previous key or without it, adds nothing and writes nothing. */
    *disk_test_fault() = (struct disk_test_fault){BACKEND_WRITE, .countdown = 1, .code = -EIO};
    assert_true(leads_from(&start(folder, last - 2, last - 1)->history, 1));
    assert_true(leads_from(&start(folder, 0, last - 1)->history, 1));

    /* After a failed write it is tried again. The oldest rotation makes room. */
    (void)start(folder, last - 1, last);
    assert_false(table->has_kept_history);
    assert_true(leads_from(&table->history, last - 1));
    *disk_test_fault() = (struct disk_test_fault){0};
    peer_table_keep_history(table, folder);
    assert_true(table->has_kept_history);
    (void)start(folder, 0, last);
    assert_int_equal(table->history.count, SUCCESSION_COUNT_MAX);
    assert_true(leads_from(&table->history, 2));
    assert_false(leads_from(&table->history, 1));

    /* A damaged file is begun anew. */
    disk_test_flip(path, 100, 1);
    assert_true(start(folder, last, last + 1)->has_kept_history);
    (void)start(folder, 0, last + 1);
    assert_int_equal(table->history.count, 1);
    assert_true(leads_from(&table->history, last));
    stop();
    return 0;
}

static void
the_last_rotations_are_kept(void **state)
{
    char folder[256];
    disk_test_dir(folder);
    disk_test_run(rotations_main, folder);
    disk_test_remove(folder);
}

int
main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_link_must_be_signed_by_its_previous_key),
        cmocka_unit_test(the_last_rotations_are_kept),
        cmocka_unit_test(a_stored_history_is_continued),
        cmocka_unit_test(a_history_holds_for_one_node_of_one_cluster),
        cmocka_unit_test(a_key_that_was_replaced_from_outside_leads_nowhere),
        cmocka_unit_test(a_rotation_that_was_given_up_is_skipped)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
