/* SPDX-License-Identifier: Apache-2.0 */
/* Goal: a key's history leads only along endorsements that its previous keys have signed. */
#include "cluster/partition/succession.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>

#include <cmocka.h>

#include "replica/keys/endorsement.h"

#define NODE 7

static struct skein_key
key_of(uint8_t number)
{
    const uint8_t seed[SKEIN_KEY_SEED_BYTES] = {number};
    struct skein_key key;
    assert_int_equal(skein_key_from_seed(&key, seed), 0);
    return key;
}

static void
rotate(struct key_history *history, uint8_t from, uint8_t to, uint8_t signer)
{
    struct succession *entry = &history->list[history->count++];
    const struct skein_key secret = key_of(signer);
    struct wire_writer body = {0};
    entry->previous = key_of(from).public_key;
    entry->next = history->current = key_of(to).public_key;
    endorsement_put(&body, "skein", NODE, &entry->next);
    skein_key_sign(&secret, body.data, body.count, entry->signature);
    wire_writer_deinit(&body);
}

static bool
leads_from(const struct key_history *history, uint8_t known)
{
    const struct skein_key key = key_of(known);
    return succession_leads_from(history, "skein", NODE, &key.public_key);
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
    assert_false(succession_leads_from(&history, "skein", NODE + 1, &history.list[0].previous));
    assert_false(succession_leads_from(&history, "other", NODE, &history.list[0].previous));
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

int
main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_link_must_be_signed_by_its_previous_key),
        cmocka_unit_test(a_history_holds_for_one_node_of_one_cluster),
        cmocka_unit_test(a_key_that_was_replaced_from_outside_leads_nowhere),
        cmocka_unit_test(a_rotation_that_was_given_up_is_skipped)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
