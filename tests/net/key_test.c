/* SPDX-License-Identifier: Apache-2.0 */
/* Goal: keys agree with OpenSSL, reject what is not theirs, and repeat exactly in the simulator,
 * where TLS also keeps the contract of a stream. */
#include <errno.h>
#include <string.h>

#include "net/identity/digest.h"
#include "sim/world/disk.h"
#include "sim/world/world.h"
#include "tests/conformance/stream_suite.h"
#include "tests/support/net_fixture.h"
#include "tests/support/tls_pair.h"

static struct skein_public_key
bytes_of_hex(const char *text)
{
    struct skein_public_key parsed;
    assert_int_equal(skein_public_key_parse(&parsed, text, strlen(text)), 0);
    return parsed;
}

static void
text_forms(void **state)
{
    static const char hex[] = "00ff10a0000000000000000000000000000000000000000000000000000000Cd";
    struct skein_public_key key = bytes_of_hex(hex), other;
    char text[80];
    assert_int_equal(strcasecmp(skein_public_key_format(&key, text), hex), 0);
    snprintf(text, sizeof(text), " %s\r\n", hex);
    other = bytes_of_hex(text);
    assert_true(skein_public_key_equal(&key, &other) && key.bytes[31] == 0xcd);
    assert_int_equal(skein_public_key_parse(&other, hex, 63), -SKEIN_EINVALID);
    assert_int_equal(skein_public_key_parse(&other, hex, 65), -SKEIN_EINVALID);
    assert_int_equal(skein_public_key_parse(&other, "", 0), -SKEIN_EINVALID);
    text[9] = 'g';
    assert_int_equal(skein_public_key_parse(&other, text, strlen(text)), -SKEIN_EINVALID);
}

/* The expected values are OpenSSL's for the seed 0, 1 ... 31 and the message "skein". */
static void
signatures(void **state)
{
    struct skein_key key, other;
    uint8_t seed[SKEIN_KEY_SEED_BYTES], signature[SKEIN_SIGNATURE_BYTES], digest[DIGEST_BYTES];
    for (size_t i = 0; i < sizeof(seed); i++)
        seed[i] = (uint8_t)i;
    assert_int_equal(skein_key_from_seed(&key, seed), 0);
    skein_key_sign(&key, "skein", 5, signature);
    digest_hmac_sha256(seed, sizeof(seed), "skein", 5, digest);
    const uint8_t *actual[] = {key.public_key.bytes, signature, signature + 32, digest};
    static const char *const expected[] = {
        "03a107bff3ce10be1d70dd18e74bc09967e4d6309ba50d5f1ddc8664125531b8",
        "9f31b8963aa25f3641e15ad36eba72759cdaa1b7dd5f6b9218347e45c4459866",
        "49d222e97d45b7e63fd5c28c330a3261d1e228f2fd7732c34e1aed1eaceddd0c",
        "62449d9f931ac5f89129dc70794fe050c6abb06a3d9d34e0612fbfdd1ae21e83",
    };
    for (size_t i = 0; i < BASE_COUNT_OF(expected); i++) {
        struct skein_public_key bytes = bytes_of_hex(expected[i]);
        assert_memory_equal(actual[i], bytes.bytes, 32);
    }
    assert_true(skein_public_key_verify(&key.public_key, "skein", 5, signature));
    assert_false(skein_public_key_verify(&key.public_key, "skein", 4, signature));
    assert_int_equal(skein_key_generate(&other), 0);
    assert_false(skein_public_key_verify(&other.public_key, "skein", 5, signature));
    for (size_t i = 0; i < sizeof(signature); i += 7) {
        signature[i] ^= 1;
        assert_false(skein_public_key_verify(&key.public_key, "skein", 5, signature));
        signature[i] ^= 1;
    }
    skein_key_sign(&key, NULL, 0, signature);
    assert_true(skein_public_key_verify(&key.public_key, NULL, 0, signature));
}

struct outcome {
    struct check check;
    struct skein_key key;
    bool with_tls;
};

static int
simulated_main(void *arg)
{
    struct outcome *o = arg;
    struct skein_key loaded, other;
    CHECK(&o->check, skein_key_generate(&o->key) == 0 && skein_key_generate(&other) == 0);
    CHECK(&o->check, skein_key_load_why(&loaded, "/node.key", NULL) == -ENOENT);
    CHECK(&o->check, skein_key_store(&o->key, "/node.key") == 0);
    CHECK(&o->check, skein_key_store(&other, "/node.key") == -EEXIST);
    CHECK(&o->check, skein_key_load_why(&loaded, "/node.key", NULL) == 0);
    CHECK(&o->check, memcmp(&loaded, &o->key, sizeof(loaded)) == 0);
    if (!o->with_tls)
        return 0;
    struct tls_pair pair;
    tls_pair_open(&pair, &(struct skein_tls_options){.key = &other},
                  &(struct skein_tls_options){.key = &loaded});
    pair.peer = (struct skein_tls_peer){.key = &loaded.public_key};
    pair.over_tcp = true;
    stream_suite_run(&o->check, &(struct stream_subject){"TLS in the simulator", tls_pair_subject,
                                                         &pair, true, SKEIN_IDENTITY_KEY});
    tls_pair_close(&pair);
    return 0;
}

static void
stop_world(struct sim_host *host, int result)
{
    sim_world_stop(host->world);
}

static struct skein_key
simulate(uint64_t seed, bool with_tls)
{
    struct sim_world world;
    struct outcome outcome = {.with_tls = with_tls};
    sim_world_open(&world, seed, NULL);
    struct sim_host *host = sim_host_add(&world, sim_disk_open(&world));
    host->main_fn = simulated_main;
    host->main_arg = &outcome;
    host->on_exit = stop_world;
    sim_host_start(host);
    assert_true(sim_world_run(&world, 3600 * SECOND_NS));
    assert_int_equal(outcome.check.failed_count, 0);
    sim_world_close(&world);
    return outcome.key;
}

static void
in_the_simulator(void **state)
{
    struct skein_key first = simulate(1, true), again = simulate(1, false),
                     other = simulate(2, false);
    assert_memory_equal(&first, &again, sizeof(first));
    assert_false(skein_public_key_equal(&first.public_key, &other.public_key));
}

int
main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(text_forms), cmocka_unit_test(signatures),
                                       cmocka_unit_test(in_the_simulator)};
    return cmocka_run_group_tests_name("keys", tests, NULL, NULL);
}
