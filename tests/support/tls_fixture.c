/* SPDX-License-Identifier: Apache-2.0 */
#include "tests/support/tls_fixture.h"

#include <gnutls/abstract.h>
#include <gnutls/crypto.h>
#include <gnutls/x509.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

#include "base/assert.h"
#include "base/units.h"

#define MUST(call) skein_assert((call) >= 0)

static char *
take_text(gnutls_datum_t pem)
{
    char *text = strndup((char *)pem.data, pem.size);
    skein_assert(text);
    gnutls_free(pem.data);
    return text;
}

static void
parse(const struct tls_fixture_cert *cert, gnutls_x509_crt_t *out_crt,
      gnutls_x509_privkey_t *out_key)
{
    gnutls_datum_t pem = {(unsigned char *)cert->pem, (unsigned)strlen(cert->pem)};
    gnutls_datum_t key = {(unsigned char *)cert->key_pem, (unsigned)strlen(cert->key_pem)};
    MUST(gnutls_x509_crt_init(out_crt));
    MUST(gnutls_x509_crt_import(*out_crt, &pem, GNUTLS_X509_FMT_PEM));
    MUST(gnutls_x509_privkey_init(out_key));
    MUST(gnutls_x509_privkey_import(*out_key, &key, GNUTLS_X509_FMT_PEM));
}

static void
add_names(gnutls_x509_crt_t crt, const char *name)
{
    static const uint8_t v4[4] = {127, 0, 0, 1}, v6[16] = {[15] = 1};
    MUST(gnutls_x509_crt_set_subject_alt_name(crt, GNUTLS_SAN_DNSNAME, name, (unsigned)strlen(name),
                                              GNUTLS_FSAN_APPEND));
    if (strcmp(name, "localhost") != 0)
        return;
    MUST(
        gnutls_x509_crt_set_subject_alt_name(crt, GNUTLS_SAN_IPADDRESS, v4, 4, GNUTLS_FSAN_APPEND));
    MUST(gnutls_x509_crt_set_subject_alt_name(crt, GNUTLS_SAN_IPADDRESS, v6, 16,
                                              GNUTLS_FSAN_APPEND));
}

static void
describe(gnutls_x509_crt_t crt, const struct tls_fixture_spec *spec)
{
    uint8_t serial[8];
    time_t from = time(NULL) + (spec->shift_days - 1) * DAY_S;
    MUST(gnutls_rnd(GNUTLS_RND_NONCE, serial, sizeof(serial)));
    serial[0] = 1;
    MUST(gnutls_x509_crt_set_version(crt, 3));
    MUST(gnutls_x509_crt_set_serial(crt, serial, sizeof(serial)));
    MUST(gnutls_x509_crt_set_activation_time(crt, from));
    MUST(gnutls_x509_crt_set_expiration_time(crt, from + 30 * DAY_S));
    MUST(gnutls_x509_crt_set_dn_by_oid(crt, GNUTLS_OID_X520_COMMON_NAME, 0, spec->name,
                                       (unsigned)strlen(spec->name)));
    MUST(gnutls_x509_crt_set_basic_constraints(crt, spec->authority, -1));
    MUST(gnutls_x509_crt_set_key_usage(crt, spec->authority
                                                ? GNUTLS_KEY_KEY_CERT_SIGN | GNUTLS_KEY_CRL_SIGN
                                                : GNUTLS_KEY_DIGITAL_SIGNATURE));
    if (!spec->authority)
        add_names(crt, spec->name);
    if (spec->purpose)
        MUST(gnutls_x509_crt_set_key_purpose_oid(crt, spec->purpose, 0));
    if (spec->padding_bytes > 0) {
        void *padding = calloc(1, spec->padding_bytes);
        MUST(gnutls_x509_crt_set_extension_by_oid(crt, "2.999.1", padding, spec->padding_bytes, 0));
        free(padding);
    }
}

static void
compute_pin(gnutls_x509_crt_t crt, struct skein_tls_pin *out_pin)
{
    size_t bytes = sizeof(out_pin->bytes);
    MUST(gnutls_x509_crt_get_key_id(crt, GNUTLS_KEYID_USE_SHA256, out_pin->bytes, &bytes));
}

void
tls_fixture_issue(struct tls_fixture_cert *out_cert, const struct tls_fixture_spec *spec)
{
    gnutls_x509_privkey_t key, issuer_key = NULL;
    gnutls_x509_crt_t crt, issuer = NULL;
    gnutls_datum_t pem;
    unsigned curve = GNUTLS_CURVE_TO_BITS(GNUTLS_ECC_CURVE_SECP256R1);
    MUST(gnutls_x509_privkey_init(&key));
    MUST(gnutls_x509_privkey_generate(key, spec->rsa_bits ? GNUTLS_PK_RSA : GNUTLS_PK_ECDSA,
                                      spec->rsa_bits ? spec->rsa_bits : curve, 0));
    MUST(gnutls_x509_crt_init(&crt));
    MUST(gnutls_x509_crt_set_key(crt, key));
    describe(crt, spec);
    compute_pin(crt, &out_cert->pin);
    MUST(gnutls_x509_crt_set_subject_key_id(crt, out_cert->pin.bytes, 20));
    if (spec->issuer) {
        parse(spec->issuer, &issuer, &issuer_key);
        MUST(gnutls_x509_crt_set_authority_key_id(crt, spec->issuer->pin.bytes, 20));
    }
    MUST(gnutls_x509_crt_sign2(crt, issuer ? issuer : crt, issuer ? issuer_key : key,
                               GNUTLS_DIG_SHA256, 0));
    MUST(gnutls_x509_crt_export2(crt, GNUTLS_X509_FMT_PEM, &pem));
    out_cert->pem = take_text(pem);
    MUST(
        gnutls_x509_privkey_export2_pkcs8(key, GNUTLS_X509_FMT_PEM, NULL, GNUTLS_PKCS_PLAIN, &pem));
    out_cert->key_pem = take_text(pem);
    gnutls_x509_crt_deinit(issuer);
    gnutls_x509_privkey_deinit(issuer_key);
    gnutls_x509_crt_deinit(crt);
    gnutls_x509_privkey_deinit(key);
}

char *
tls_fixture_revoke(const struct tls_fixture_cert *issuer, const struct tls_fixture_cert *revoked)
{
    gnutls_x509_crt_t crts[2];
    gnutls_x509_privkey_t keys[2];
    gnutls_x509_crl_t crl;
    gnutls_datum_t pem;
    time_t now = time(NULL);
    parse(issuer, &crts[0], &keys[0]);
    parse(revoked, &crts[1], &keys[1]);
    MUST(gnutls_x509_crl_init(&crl));
    MUST(gnutls_x509_crl_set_version(crl, 2));
    MUST(gnutls_x509_crl_set_this_update(crl, now - DAY_S));
    MUST(gnutls_x509_crl_set_next_update(crl, now + DAY_S));
    MUST(gnutls_x509_crl_set_crt(crl, crts[1], now - DAY_S));
    MUST(gnutls_x509_crl_sign2(crl, crts[0], keys[0], GNUTLS_DIG_SHA256, 0));
    MUST(gnutls_x509_crl_export2(crl, GNUTLS_X509_FMT_PEM, &pem));
    gnutls_x509_crl_deinit(crl);
    for (size_t i = 0; i < 2; i++) {
        gnutls_x509_crt_deinit(crts[i]);
        gnutls_x509_privkey_deinit(keys[i]);
    }
    return take_text(pem);
}

void
tls_fixture_cert_deinit(struct tls_fixture_cert *cert)
{
    free(cert->pem);
    free(cert->key_pem);
}

void
tls_fixture_init(struct tls_fixture *f)
{
    tls_fixture_issue(&f->ca, &(struct tls_fixture_spec){.name = "test CA", .authority = true});
    tls_fixture_issue(&f->server, &(struct tls_fixture_spec){"localhost", .issuer = &f->ca});
    tls_fixture_issue(&f->client, &(struct tls_fixture_spec){"client", .issuer = &f->ca});
}

void
tls_fixture_deinit(struct tls_fixture *f)
{
    tls_fixture_cert_deinit(&f->ca);
    tls_fixture_cert_deinit(&f->server);
    tls_fixture_cert_deinit(&f->client);
}

void
tls_fixture_write_file(const char *directory, const char *name, const char *text)
{
    char path[4096];
    snprintf(path, sizeof(path), "%s/%s", directory, name);
    FILE *file = fopen(path, "w");
    skein_assert(file);
    MUST(fputs(text, file));
    MUST(fclose(file));
}

void
tls_fixture_write(const struct tls_fixture *f, const char *directory)
{
    tls_fixture_write_file(directory, "ca.pem", f->ca.pem);
    tls_fixture_write_file(directory, "server.pem", f->server.pem);
    tls_fixture_write_file(directory, "server.key", f->server.key_pem);
    tls_fixture_write_file(directory, "client.pem", f->client.pem);
    tls_fixture_write_file(directory, "client.key", f->client.key_pem);
}

struct skein_tls_options
tls_fixture_server_options(const struct tls_fixture *f, bool mutual)
{
    return (struct skein_tls_options){
        .certificate = {.chain_pem = f->server.pem, .key_pem = f->server.key_pem},
        .ca_pem = mutual ? f->ca.pem : NULL,
    };
}

struct skein_tls_options
tls_fixture_client_options(const struct tls_fixture *f, bool mutual)
{
    return (struct skein_tls_options){
        .certificate = {.chain_pem = mutual ? f->client.pem : NULL,
                        .key_pem = mutual ? f->client.key_pem : NULL},
        .ca_pem = f->ca.pem,
    };
}
