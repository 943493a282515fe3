/* SPDX-License-Identifier: Apache-2.0 */
/* Goal: every check on a peer refuses what it should and says that it was the one. */
#include <errno.h>
#include <fcntl.h>
#include <gnutls/x509.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/units.h"
#include "core/backend/path_watch.h"
#include "core/sched/internal.h"
#include "net/tls/changes.h"
#include "skein/unstable/files.h"
#include "tests/support/net_fixture.h"
#include "tests/support/tls_fixture.h"
#include "tests/support/tls_pair.h"

enum { CLIENT, SERVER };

static struct tls_fixture fixture;
static char directory[] = "/tmp/skein-tls-XXXXXX";

static const char *
path_of(char out_path[64], const char *name)
{
    snprintf(out_path, 64, "%s/%s", directory, name);
    return out_path;
}

static struct skein_tls_certificate
certificate_of(const struct tls_fixture_cert *cert)
{
    return (struct skein_tls_certificate){.chain_pem = cert->pem, .key_pem = cert->key_pem};
}

/* Whether @side ends the handshake with @failure, and with @words in its message. */
static bool
fails(struct tls_pair *pair, size_t side, enum skein_tls_failure failure, const char *words)
{
    tls_pair_connect(pair);
    bool as_expected = pair->errors[side].failure == failure &&
                       (pair->results[side] == 0) == (failure == SKEIN_TLS_OK) &&
                       strstr(pair->errors[side].text, words);
    if (!as_expected)
        fprintf(stderr, "client: %s\nserver: %s\n", pair->errors[0].text, pair->errors[1].text);
    return as_expected;
}

static bool
outcome(const struct skein_tls_options *client, const struct skein_tls_options *server, size_t side,
        enum skein_tls_failure failure, const char *words)
{
    struct tls_pair pair;
    tls_pair_open(&pair, client, server);
    bool as_expected = fails(&pair, side, failure, words);
    tls_pair_close(&pair);
    return as_expected;
}

static bool
resumes(struct tls_pair *pair)
{
    struct skein_tls_info info;
    skein_assert(tls_pair_connect(pair) && tls_pair_talks(pair));
    return skein_tls_info(pair->ends[SERVER], &info) == 0 && info.resumed;
}

static int
bad_certificates(void *check)
{
    const struct tls_fixture_cert *ca = &fixture.ca;
    const struct {
        struct tls_fixture_spec spec;
        enum skein_tls_failure failure;
        const char *words;
    } rows[] = {
        {{"localhost", ca}, SKEIN_TLS_OK, ""},
        {{"localhost", ca, .padding_bytes = 25000}, SKEIN_TLS_OK, ""},
        {{"localhost", NULL}, SKEIN_TLS_UNTRUSTED, "not signed by a trusted authority"},
        {{"localhost", &fixture.client}, SKEIN_TLS_UNTRUSTED, "CN=localhost"},
        {{"localhost", ca, .shift_days = -40}, SKEIN_TLS_EXPIRED, "has expired"},
        {{"localhost", ca, .shift_days = 5}, SKEIN_TLS_EXPIRED, "not valid yet"},
        {{"localhost", ca, .purpose = GNUTLS_KP_CODE_SIGNING}, SKEIN_TLS_UNTRUSTED, "key usage"},
        {{"localhost", ca, .rsa_bits = 1024}, SKEIN_TLS_UNTRUSTED, "weak"},
        {{"localhost", ca, .padding_bytes = 40000}, SKEIN_TLS_TOO_BIG, "32768"},
    };
    for (size_t i = 0; i < BASE_COUNT_OF(rows); i++) {
        struct tls_fixture_cert cert;
        tls_fixture_issue(&cert, &rows[i].spec);
        for (size_t checker = CLIENT; checker <= SERVER; checker++) {
            struct skein_tls_options options[2] = {tls_fixture_client_options(&fixture, true),
                                                   tls_fixture_server_options(&fixture, true)};
            options[1 - checker].certificate = certificate_of(&cert);
            CHECK(check, outcome(options, options + 1, checker, rows[i].failure, rows[i].words));
        }
        tls_fixture_cert_deinit(&cert);
    }
    return 0;
}

static int
names(void *check)
{
    struct skein_tls_options client = tls_fixture_client_options(&fixture, false);
    struct skein_tls_options server = tls_fixture_server_options(&fixture, false);
    struct tls_fixture_cert wildcard;
    struct skein_tls_info info;
    struct tls_pair pair;
    tls_fixture_issue(&wildcard, &(struct tls_fixture_spec){"*.example.org", &fixture.ca});
    struct skein_tls_certificate second = certificate_of(&wildcard);
    server.sni_certificates = &second;
    server.sni_certificate_count = 1;
    tls_pair_open(&pair, &client, &server);
    static const char *const good[][2] = {{"localhost", "localhost"},
                                          {"127.0.0.1", ""},
                                          {"[::1]", ""},
                                          {"db.example.org.", "db.example.org"}};
    for (size_t i = 0; i < BASE_COUNT_OF(good); i++) {
        pair.peer.name = good[i][0];
        CHECK(check, fails(&pair, CLIENT, SKEIN_TLS_OK, "") &&
                         skein_tls_info(pair.ends[SERVER], &info) == 0 &&
                         !strcmp(info.server_name, good[i][1]) && !strcmp(info.version, "TLS1.3"));
    }
    static const char *const bad[] = {"example.org", "a.b.example.org", "127.0.0.2"};
    for (size_t i = 0; i < BASE_COUNT_OF(bad); i++) {
        pair.peer.name = bad[i];
        CHECK(check, fails(&pair, CLIENT, SKEIN_TLS_NAME, bad[i]));
        CHECK(check, pair.results[CLIENT] == -SKEIN_EIDENTITY);
    }
    pair.peer.name = NULL;
    CHECK(check, fails(&pair, CLIENT, SKEIN_TLS_CONFIG, "without its name"));
    tls_pair_close(&pair);
    tls_fixture_cert_deinit(&wildcard);
    return 0;
}

/* Only the expected certificate has a trusted issuer, so the client's verdict shows the choice. */
static int
first_certificate_for_a_name(void *check)
{
    static const char *const subjects[] = {"a.example.org", "*.example.org", "b.example.org",
                                           "C.Example.NET", "c.example.net", "*.example.net"};
    static const char *const wanted[] = {
        "A.example.org", "b.example.org", NULL, "c.example.net", NULL, "d.EXAMPLE.net"};
    enum { COUNT = BASE_COUNT_OF(subjects) };
    for (size_t chosen = 0; chosen < COUNT; chosen++) {
        if (!wanted[chosen])
            continue;
        struct skein_tls_options client = tls_fixture_client_options(&fixture, false);
        struct skein_tls_options server = tls_fixture_server_options(&fixture, false);
        struct tls_fixture_cert certs[COUNT];
        struct skein_tls_certificate list[COUNT];
        struct tls_pair pair;
        for (size_t i = 0; i < COUNT; i++) {
            tls_fixture_issue(&certs[i], &(struct tls_fixture_spec){
                                             subjects[i], i == chosen ? &fixture.ca : NULL});
            list[i] = certificate_of(&certs[i]);
        }
        server.sni_certificates = list;
        server.sni_certificate_count = COUNT;
        tls_pair_open(&pair, &client, &server);
        pair.peer.name = wanted[chosen];
        CHECK(check, fails(&pair, CLIENT, SKEIN_TLS_OK, ""));
        tls_pair_close(&pair);
        for (size_t i = 0; i < COUNT; i++)
            tls_fixture_cert_deinit(&certs[i]);
    }
    return 0;
}

static int
chains_and_pins(void *check)
{
    struct skein_tls_options client = tls_fixture_client_options(&fixture, false), server = {0};
    struct tls_fixture_cert middle, leaf;
    char chain[4096];
    tls_fixture_issue(&middle, &(struct tls_fixture_spec){"middle", &fixture.ca, true});
    tls_fixture_issue(&leaf, &(struct tls_fixture_spec){"localhost", &middle});
    server.certificate = certificate_of(&leaf);
    CHECK(check, outcome(&client, &server, CLIENT, SKEIN_TLS_UNTRUSTED, "intermediate"));
    snprintf(chain, sizeof(chain), "%s%s", leaf.pem, middle.pem);
    server.certificate.chain_pem = chain;
    CHECK(check, outcome(&client, &server, CLIENT, SKEIN_TLS_OK, ""));

    /* Only the leaf proves that it holds its key, so a pin on another certificate is no match. */
    client.pins = &middle.pin;
    client.pin_count = 1;
    CHECK(check, outcome(&client, &server, CLIENT, SKEIN_TLS_PIN, "not pinned"));
    client = (struct skein_tls_options){.pins = &leaf.pin, .pin_count = 1};
    struct tls_pair pinned;
    struct skein_identity identity;
    tls_pair_open(&pinned, &client, &server);
    CHECK(check, fails(&pinned, CLIENT, SKEIN_TLS_OK, ""));
    /* Nobody has vouched for the subject, so it is no part of the name. */
    skein_stream_identity(pinned.ends[CLIENT], &identity);
    CHECK(check, strncmp(identity.name, "sha256:", 7) == 0 && !strstr(identity.name, "CN="));
    tls_pair_close(&pinned);

    server = (struct skein_tls_options){.self_signed_name = "localhost"};
    CHECK(check, outcome(&client, &server, CLIENT, SKEIN_TLS_PIN, "not pinned"));
    client = (struct skein_tls_options)SKEIN_TLS_OPTIONS_INIT;
    CHECK(check, outcome(&client, &server, CLIENT, SKEIN_TLS_UNTRUSTED, "trusted authority"));
    client.insecure_skip_verify = true;
    CHECK(check, outcome(&client, &server, CLIENT, SKEIN_TLS_OK, ""));
    tls_fixture_cert_deinit(&middle);
    tls_fixture_cert_deinit(&leaf);
    return 0;
}

static bool
admit_named(void *name, const struct skein_identity *peer)
{
    return strcmp(peer->name, name) == 0;
}

static int
mutual(void *check)
{
    struct skein_tls_options client = tls_fixture_client_options(&fixture, false);
    struct skein_tls_options server = tls_fixture_server_options(&fixture, true);
    struct skein_identity identity;
    struct skein_tls_info info;
    struct tls_pair pair;
    char byte, admitted[] = "CN=client";
    tls_pair_open(&pair, &client, &server);
    CHECK(check, fails(&pair, SERVER, SKEIN_TLS_NO_CERTIFICATE, "no certificate"));
    CHECK(check, skein_stream_read(pair.ends[CLIENT], &byte, 1, SKEIN_NEVER) == -SKEIN_EIDENTITY);
    CHECK(check, skein_tls_info(pair.ends[CLIENT], &info) == 0 &&
                     strstr(info.error->text, "requires a client certificate"));
    tls_pair_close(&pair);

    server.client_certificate_optional = true;
    tls_pair_open(&pair, &client, &server);
    for (int i = 0; i < 2; i++) {
        CHECK(check, resumes(&pair) == (i > 0));
        skein_stream_identity(pair.ends[SERVER], &identity);
        CHECK(check, identity.kind == SKEIN_IDENTITY_NONE);
    }
    tls_pair_close(&pair);

    /* A ticket keeps both identities, and does not bypass admission. */
    client = tls_fixture_client_options(&fixture, true);
    server.admit = admit_named;
    server.admit_arg = admitted;
    tls_pair_open(&pair, &client, &server);
    for (int i = 0; i < 3; i++) {
        CHECK(check, resumes(&pair) == (i > 0));
        skein_stream_identity(pair.ends[SERVER], &identity);
        CHECK(check, identity.kind == SKEIN_IDENTITY_CERTIFICATE &&
                         !memcmp(identity.key, fixture.client.pin.bytes, sizeof(identity.key)));
        skein_stream_identity(pair.ends[CLIENT], &identity);
        CHECK(check, !strcmp(identity.name, "CN=localhost"));
    }
    admitted[0] = 'X';
    CHECK(check, fails(&pair, SERVER, SKEIN_TLS_NOT_ADMITTED, "CN=client"));
    tls_pair_close(&pair);

    server = tls_fixture_server_options(&fixture, false);
    server.no_resumption = true;
    tls_pair_open(&pair, &client, &server);
    for (int i = 0; i < 2; i++)
        CHECK(check, !resumes(&pair));
    tls_pair_close(&pair);
    return 0;
}

static int
protocols(void *check)
{
    static const char *const list[] = {"h2", "http/1.1", "h2", "other"};
    struct skein_tls_options client = tls_fixture_client_options(&fixture, false);
    struct skein_tls_options server = tls_fixture_server_options(&fixture, false);
    struct tls_pair pair;
    server.protocols = list;
    server.protocol_count = 2;
    tls_pair_open(&pair, &client, &server);
    CHECK(check, tls_pair_connect(&pair) && !skein_stream_protocol(pair.ends[SERVER]));
    tls_pair_close(&pair);
    client.protocols = list + 1;
    client.protocol_count = 2;
    tls_pair_open(&pair, &client, &server);
    CHECK(check, tls_pair_connect(&pair));
    for (size_t i = 0; i < 2; i++)
        CHECK(check, !strcmp(skein_stream_protocol(pair.ends[i]), "h2"));
    tls_pair_close(&pair);
    client.protocols = list + 3;
    client.protocol_count = 1;
    for (size_t side = CLIENT; side <= SERVER; side++)
        CHECK(check, outcome(&client, &server, side, SKEIN_TLS_ALPN, "ALPN"));
    return 0;
}

static int
raw_keys(void *check)
{
    struct skein_key keys[3];
    struct skein_identity identity;
    struct skein_tls_pin pin;
    struct tls_pair pair;
    for (size_t i = 0; i < 3; i++)
        CHECK(check, skein_key_generate(&keys[i]) == 0);
    memcpy(pin.bytes, keys[CLIENT].public_key.bytes, sizeof(pin.bytes));
    struct skein_tls_options client = {.key = &keys[CLIENT]};
    struct skein_tls_options server = {.key = &keys[SERVER], .pins = &pin, .pin_count = 1};
    tls_pair_open(&pair, &client, &server);
    CHECK(check, fails(&pair, CLIENT, SKEIN_TLS_CONFIG, "without its key"));
    pair.peer.key = &keys[SERVER].public_key;
    CHECK(check, tls_pair_connect(&pair) && tls_pair_talks(&pair));
    skein_stream_identity(pair.ends[SERVER], &identity);
    CHECK(check, identity.kind == SKEIN_IDENTITY_KEY && !memcmp(identity.key, pin.bytes, 32));
    CHECK(check, skein_tls_set_key(pair.contexts[SERVER], &keys[2]) == 0 && tls_pair_talks(&pair));
    CHECK(check, fails(&pair, CLIENT, SKEIN_TLS_PIN, ", not "));
    pair.peer.key = &keys[2].public_key;
    CHECK(check, fails(&pair, SERVER, SKEIN_TLS_OK, ""));
    CHECK(check, skein_tls_set_key(pair.contexts[CLIENT], &keys[2]) == 0);
    CHECK(check, fails(&pair, SERVER, SKEIN_TLS_PIN, "not pinned"));

    /* Claiming a pinned public key is not enough without its seed. */
    struct skein_key impostor = keys[2];
    impostor.public_key = keys[CLIENT].public_key;
    if (skein_tls_set_key(pair.contexts[CLIENT], &impostor) == 0)
        CHECK(check, fails(&pair, SERVER, SKEIN_TLS_UNTRUSTED, "does not hold the private key"));
    tls_pair_close(&pair);

    client = tls_fixture_client_options(&fixture, true);
    CHECK(check, outcome(&client, &server, SERVER, SKEIN_TLS_VERSION, ""));
    return 0;
}

static int
reload(void *check)
{
    char paths[4][64];
    struct skein_tls_options client = tls_fixture_client_options(&fixture, true);
    struct skein_tls_options server = {
        .certificate = {path_of(paths[0], "server.pem"), path_of(paths[1], "server.key")},
        .ca_file = path_of(paths[2], "ca.pem"),
        .crl_file = path_of(paths[3], "crl.pem"),
    };
    struct tls_fixture_cert next;
    struct skein_identity identity;
    struct skein_tls_error error;
    struct tls_pair pair;
    char *crls[2] = {tls_fixture_revoke(&fixture.ca, &fixture.server),
                     tls_fixture_revoke(&fixture.ca, &fixture.client)};
    tls_fixture_issue(&next, &(struct tls_fixture_spec){"localhost", &fixture.ca});
    tls_fixture_write(&fixture, directory);
    char own_path[64], name[16];
    snprintf(own_path, sizeof(own_path), "%s/server.pem", directory);
    CHECK(check, skein_certificate_common_name(own_path, name, 4) == -SKEIN_EFORMAT);
    CHECK(check, skein_certificate_common_name(own_path, name, sizeof(name)) == 0 &&
                     strcmp(name, "localhost") == 0);
    tls_fixture_write_file(directory, "crl.pem", crls[0]);
    tls_pair_open(&pair, &client, &server);
    struct skein_tls *tls = pair.contexts[SERVER];
    CHECK(check, !resumes(&pair) && skein_tls_reload(tls, &error) == 0);

    tls_fixture_write_file(directory, "server.pem", next.pem);
    CHECK(check, skein_tls_reload(tls, &error) == -SKEIN_EINVALID);
    CHECK(check, strstr(error.text, "server.key does not match") && resumes(&pair));
    tls_fixture_write_file(directory, "server.key", next.key_pem);
    CHECK(check, skein_tls_reload(tls, &error) == 1 && tls_pair_talks(&pair) && !resumes(&pair));
    skein_stream_identity(pair.ends[CLIENT], &identity);
    CHECK(check, !memcmp(identity.key, next.pin.bytes, sizeof(identity.key)));

    /* Files that have rested are no longer read, but a rewrite shows even with the old time. */
    struct stat before;
    CHECK(check, skein_sleep(skein_deadline_in(60 * MS_NS)) == 0 && stat(paths[3], &before) == 0);
    CHECK(check, skein_tls_reload(tls, &error) == 0 && skein_tls_reload(tls, &error) == 0);
    tls_fixture_write_file(directory, "crl.pem", crls[1]);
    CHECK(check,
          !utimensat(AT_FDCWD, paths[3], (struct timespec[]){before.st_atim, before.st_mtim}, 0));
    CHECK(check, skein_sleep(skein_deadline_in(60 * MS_NS)) == 0);
    CHECK(check, skein_tls_reload(tls, &error) == 1);
    CHECK(check, fails(&pair, SERVER, SKEIN_TLS_UNTRUSTED, "revoked"));
    tls_pair_close(&pair);
    tls_fixture_cert_deinit(&next);
    free(crls[0]);
    free(crls[1]);
    CHECK(check, skein_file_remove_tree(directory) == 0);
    CHECK(check,
          skein_tls_open_why(&tls, &server, error.text) == -ENOENT && strstr(error.text, "ca.pem"));
    return 0;
}

/* Whether two further turns find nothing, after which the files are only watched. */
static bool
settles(struct skein_tls *tls)
{
    int first = tls_reload_changes(tls, NULL), second = tls_reload_changes(tls, NULL);
    return first == 0 && second == 0;
}

static uint64_t
file_op_count(void)
{
    const uint64_t *counts = skein_shard_current()->stats.ops;
    return counts[BACKEND_STAT] + counts[BACKEND_OPEN];
}

static int
many_files(void *check)
{
    char folder[] = "/tmp/skein-tls-XXXXXX", paths[4][64];
    const char *names[] = {"server.pem", "server.key", "client.pem", "client.key"};
    CHECK(check, mkdtemp(folder) != NULL);
    tls_fixture_write(&fixture, folder);
    for (size_t i = 0; i < 4; i++)
        snprintf(paths[i], sizeof(paths[i]), "%s/%s", folder, names[i]);
    struct skein_tls_certificate sites[20];
    for (size_t i = 0; i < BASE_COUNT_OF(sites); i++)
        sites[i] = (struct skein_tls_certificate){.chain_file = paths[0], .key_file = paths[1]};
    struct skein_tls_options options = {
        .certificate = {.chain_file = paths[2], .key_file = paths[3]},
        .sni_certificates = sites,
        .sni_certificate_count = BASE_COUNT_OF(sites)};
    struct skein_tls *tls;
    if (!CHECK(check, skein_tls_open_why(&tls, &options, NULL) == 0))
        return 0;
    struct path_watch *probe = path_watch_open((const char *[]){paths[0]}, 1);
    CHECK(check, settles(tls));
    uint64_t before = file_op_count();
    /* Another program's mount makes the watch fire, and a system may allow no watch at all. */
    CHECK(check,
          settles(tls) && (file_op_count() == before || !probe || path_watch_has_fired(probe)));
    path_watch_close(probe);
    tls_expect_changes(tls);
    CHECK(check, tls_reload_changes(tls, NULL) == 0 && file_op_count() > before);

    /* Half a renewal is reported at each turn, and the whole of it is in use at the next. */
    tls_fixture_write_file(folder, "client.pem", fixture.server.pem);
    for (int i = 0; i < 3; i++)
        CHECK(check, tls_reload_changes(tls, NULL) == -SKEIN_EINVALID);
    tls_fixture_write_file(folder, "client.key", fixture.server.key_pem);
    CHECK(check, tls_reload_changes(tls, NULL) == 1 && settles(tls));

    CHECK(check, unlink(paths[2]) == 0);
    for (int i = 0; i < 3; i++)
        CHECK(check, tls_reload_changes(tls, NULL) == -ENOENT);
    tls_fixture_write(&fixture, folder);
    CHECK(check, tls_reload_changes(tls, NULL) == 1 && settles(tls));
    skein_tls_close(tls);
    CHECK(check, skein_file_remove_tree(folder) == 0);
    return 0;
}

static int
configuration(void *check)
{
    static const char *const empty[] = {""};
    const char *pem = fixture.server.pem, *key = fixture.server.key_pem;
    char trusted[4096], damaged[4096];
    snprintf(trusted, sizeof(trusted), "%.2000s-----BEGIN TRUSTED CERTIFICATE-----\n", pem);
    snprintf(damaged, sizeof(damaged), "%.2000s%.2000s", pem, pem + 1);
    const struct {
        struct skein_tls_options options;
        const char *words;
    } rows[] = {
        {{.certificate.chain_pem = pem}, "one private key"},
        {{.certificate = {.chain_pem = key, .key_pem = pem}}, "cannot read a certificate"},
        {{.certificate = {.chain_pem = pem, .key_pem = pem}}, "cannot read a private key"},
        {{.certificate = {.chain_pem = pem, .key_pem = "-----BEGIN ENCRYPTED"}}, "decrypt it"},
        {{.ca_pem = ""}, "empty"},
        {{.ca_pem = "hello"}, "neither PEM nor DER"},
        {{.ca_pem = "\xff\xfe-"}, "UTF-16"},
        {{.ca_pem = "\xfe\xed\xfe\xed"}, "keytool -list"},
        {{.ca_pem = "MIIB"}, "base64 -di FILE"},
        {{.ca_pem = "-----BEGIN PKCS7-----"}, "openssl pkcs7 -print_certs"},
        {{.ca_pem = "-----BEGIN CERTIFICATE REQUEST-----"}, "(CSR)"},
        {{.ca_pem = trusted}, "TRUSTED CERTIFICATE block; convert it with: openssl"},
        {{.ca_pem = damaged}, "is damaged"},
        {{.certificate = {.chain_pem = damaged, .key_pem = key}}, "is damaged"},
        {{.ca_pem = key}, "authority's certificate"},
        {{.ca_pem = pem, .insecure_skip_verify = true}, "cannot be combined"},
        {{.crl_file = "crl.pem"}, "authorities"},
        {{.protocols = empty, .protocol_count = 1}, "1 to 31"},
    };
    char why[SKEIN_WHY_BYTES_MAX];
    struct skein_tls *tls = NULL;
    for (size_t i = 0; i < BASE_COUNT_OF(rows); i++)
        if (!CHECK(check, skein_tls_open_why(&tls, &rows[i].options, why) == -SKEIN_EINVALID &&
                              strstr(why, rows[i].words)))
            fprintf(stderr, "row %zu: %s\n", i, why);

    /* One file for both, as an editor on Windows saves it. */
    char both[4096] = "\xef\xbb\xbf", *at = both + 3;
    for (size_t i = 0; i < 2; i++)
        for (const char *c = i ? pem : key; *c; *at++ = *c++)
            if (*c == '\n')
                *at++ = '\r';
    struct skein_tls_options server = {.certificate = {.chain_pem = both, .key_pem = both}};
    struct skein_tls_options client = tls_fixture_client_options(&fixture, false);
    CHECK(check, outcome(&client, &server, CLIENT, SKEIN_TLS_OK, ""));
    CHECK(check, outcome(&client, &client, SERVER, SKEIN_TLS_CONFIG, "needs a certificate"));
    return 0;
}

static int (*cases[])(void *) = {bad_certificates, names,  first_certificate_for_a_name,
                                 chains_and_pins,  mutual, protocols,
                                 raw_keys,         reload, many_files,
                                 configuration};

static void
every_case(void **state)
{
    assert_non_null(mkdtemp(directory));
    for (size_t i = 0; i < BASE_COUNT_OF(cases); i++)
        net_test_run(cases[i]);
}

int
main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(every_case)};
    tls_fixture_init(&fixture);
    int failed_count = cmocka_run_group_tests_name("TLS verification", tests, NULL, NULL);
    tls_fixture_deinit(&fixture);
    return failed_count;
}
