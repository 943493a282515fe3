/* SPDX-License-Identifier: Apache-2.0 */
#include "net/tls/simulated.h"

#include <stdio.h>
#include <string.h>

#include "core/stand_in.h"
#include "net/identity/key_der.h"
#include "net/tls/context.h"

#define AUTHORITY 0 /* in place of a node's number */
/* From 2025 to 2100, which covers every simulated wall clock that a test does not shift far. */
#define ACTIVATION_S 1735689600
#define EXPIRY_S 4102444800

struct holder {
    gnutls_x509_privkey_t key;
    gnutls_x509_crt_t certificate;
};

static pthread_once_t authority_once = PTHREAD_ONCE_INIT;
static struct holder authority;
static gnutls_x509_trust_list_t authorities; /* NULL if the authority could not be made */

static void
make_seed(uint32_t node, uint8_t out_seed[SKEIN_KEY_SEED_BYTES])
{
    memset(out_seed, 0, SKEIN_KEY_SEED_BYTES);
    snprintf((char *)out_seed, SKEIN_KEY_SEED_BYTES, "simulated machine %u", node);
}

static int
add_names(gnutls_x509_crt_t crt, uint32_t node, const char *name)
{
    const uint8_t ip[] = {10, 0, 0, (uint8_t)node};
    int rc = gnutls_x509_crt_set_subject_alt_name(crt, GNUTLS_SAN_DNSNAME, name,
                                                  (unsigned)strlen(name), GNUTLS_FSAN_SET);
    return rc ? rc
              : gnutls_x509_crt_set_subject_alt_name(crt, GNUTLS_SAN_IPADDRESS, ip, sizeof(ip),
                                                     GNUTLS_FSAN_APPEND);
}

/* Ed25519 signs without random numbers, so a certificate has the same bytes in every run. */
static int
issue(uint32_t node, struct holder *holder)
{
    uint8_t seed[SKEIN_KEY_SEED_BYTES], der[KEY_PKCS8_BYTES], serial = (uint8_t)(node + 1);
    char name[32] = "simulated authority";
    if (node != AUTHORITY)
        snprintf(name, sizeof(name), "node%u", node);
    make_seed(node, seed);
    key_to_pkcs8(seed, der);
    int rc = gnutls_x509_privkey_init(&holder->key);
    rc = rc ? rc
            : gnutls_x509_privkey_import_pkcs8(holder->key, &(gnutls_datum_t){der, sizeof(der)},
                                               GNUTLS_X509_FMT_DER, NULL, GNUTLS_PKCS_PLAIN);
    rc = rc ? rc : gnutls_x509_crt_init(&holder->certificate);
    gnutls_x509_crt_t crt = holder->certificate;
    rc = rc ? rc : gnutls_x509_crt_set_version(crt, 3);
    rc = rc ? rc : gnutls_x509_crt_set_serial(crt, &serial, 1);
    rc = rc ? rc : gnutls_x509_crt_set_activation_time(crt, ACTIVATION_S);
    rc = rc ? rc : gnutls_x509_crt_set_expiration_time(crt, EXPIRY_S);
    rc = rc ? rc : gnutls_x509_crt_set_key(crt, holder->key);
    rc = rc ? rc
            : gnutls_x509_crt_set_dn_by_oid(crt, GNUTLS_OID_X520_COMMON_NAME, 0, name,
                                            (unsigned)strlen(name));
    rc = rc ? rc : gnutls_x509_crt_set_basic_constraints(crt, node == AUTHORITY, -1);
    if (rc == 0 && node != AUTHORITY)
        rc = add_names(crt, node, name);
    return rc ? rc
              : gnutls_x509_crt_sign2(crt, authority.certificate, authority.key, GNUTLS_DIG_SHA512,
                                      0);
}

static void
make_authority(void)
{
    gnutls_x509_trust_list_t list = NULL;
    gnutls_datum_t der = {0};
    /* A list finds an issuer only in a certificate that GnuTLS has parsed, not in one it built. */
    int rc = issue(AUTHORITY, &authority);
    rc = rc ? rc : gnutls_x509_crt_export2(authority.certificate, GNUTLS_X509_FMT_DER, &der);
    rc = rc ? rc : gnutls_x509_trust_list_init(&list, 0);
    if (rc == 0 &&
        gnutls_x509_trust_list_add_trust_mem(list, &der, NULL, GNUTLS_X509_FMT_DER, 0, 0) == 1)
        authorities = list;
    else
        gnutls_x509_trust_list_deinit(list, 1);
    gnutls_free(der.data);
}

gnutls_x509_trust_list_t
tls_simulated_authorities(void)
{
    /* Only a process's first run does this work, so it must leave no mark on that run. */
    struct stand_in *left = stand_in_leave();
    pthread_once(&authority_once, make_authority);
    stand_in_return(left);
    return authorities;
}

int
tls_simulated_key(uint32_t node, struct skein_key *out_key)
{
    uint8_t seed[SKEIN_KEY_SEED_BYTES];
    make_seed(node, seed);
    return skein_key_from_seed(out_key, seed);
}

int
tls_simulated_node(uint32_t node, struct tls_simulated_node *out_node)
{
    struct holder holder = {0};
    size_t key_bytes = sizeof(out_node->key), certificate_bytes = sizeof(out_node->certificate);
    int rc = tls_simulated_authorities() ? issue(node, &holder) : GNUTLS_E_MEMORY_ERROR;
    rc = rc ? rc
            : gnutls_x509_privkey_export_pkcs8(holder.key, GNUTLS_X509_FMT_PEM, NULL,
                                               GNUTLS_PKCS_PLAIN, out_node->key, &key_bytes);
    rc = rc ? rc
            : gnutls_x509_crt_export(holder.certificate, GNUTLS_X509_FMT_PEM, out_node->certificate,
                                     &certificate_bytes);
    gnutls_x509_crt_deinit(holder.certificate);
    gnutls_x509_privkey_deinit(holder.key);
    return rc < 0 ? -SKEIN_ENOMEM : 0;
}
