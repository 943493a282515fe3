/* SPDX-License-Identifier: Apache-2.0 */
/* Reading certificates, keys and authorities into one generation of credentials. */
#include <string.h>

#include "base/hash/table.h"
#include "base/mem.h"
#include "base/units.h"
#include "net/identity/key_der.h"
#include "core/io/file.h"
#include "core/sched/sanitizer.h"
#include "net/tls/context.h"
#include "net/tls/file_form.h"
#include "net/tls/steady.h"
#include "net/tls/secret.h"
#include "skein/file.h"
#include "skein/memory.h"
#include "skein/shard.h"
#include "skein/unstable/files.h"

#define FILE_BYTES_MAX ((size_t)16 << 20)

static bool
contains(const struct tls_input *input, const char *text)
{
    return memmem(input->data.data, input->data.size, text, strlen(text)) != NULL;
}

static gnutls_x509_crt_fmt_t
format_of(const struct tls_input *input)
{
    return contains(input, "-----BEGIN ") ? GNUTLS_X509_FMT_PEM : GNUTLS_X509_FMT_DER;
}

static int
unusable(const struct tls_input *input, const char *wanted, int gnutls_code,
         struct skein_tls_error *error)
{
    const char *cause = gnutls_code < 0 ? gnutls_strerror(gnutls_code) : "it contains none";
    char form[TLS_FORM_CAUSE_BYTES];
    if (strstr(wanted, "key") && contains(input, "ENCRYPTED"))
        cause = "it is encrypted; decrypt it with `openssl pkey`";
    else if (tls_form_explain(&input->data, input->name, form))
        cause = form;
    else if (format_of(input) == GNUTLS_X509_FMT_DER)
        cause = "it is neither PEM nor DER";
    else if (gnutls_code == GNUTLS_E_REQUESTED_DATA_NOT_AVAILABLE ||
             gnutls_code == GNUTLS_E_BASE64_UNEXPECTED_HEADER_ERROR ||
             gnutls_code == GNUTLS_E_BASE64_DECODING_ERROR)
        cause = "it has no intact PEM block of that kind";
    return TLS_CONFIG_ERROR(error, "cannot read %s from %s: %s", wanted, input->name, cause);
}

/* A chain that lacks a link, or a list that lacks a revocation, would fail later or not at all. */
static int
check_blocks(const struct tls_input *input, const char *wanted, struct skein_tls_error *error)
{
    char cause[TLS_FORM_CAUSE_BYTES];
    if (!input->name || !tls_form_hides_block(&input->data, input->name, cause))
        return 0;
    return TLS_CONFIG_ERROR(error, "cannot read %s from %s: %s", wanted, input->name, cause);
}

static bool
key_matches(const struct tls_chain *chain)
{
    uint8_t ids[2][DIGEST_BYTES] = {0};
    size_t sizes[2] = {DIGEST_BYTES, DIGEST_BYTES};
    gnutls_pubkey_t derived;
    if (gnutls_pubkey_init(&derived) < 0)
        return false;
    bool known = gnutls_pubkey_import_privkey(derived, chain->key, 0, 0) >= 0 &&
                 gnutls_pubkey_get_key_id(derived, GNUTLS_KEYID_USE_SHA256, ids[0], sizes) >= 0 &&
                 gnutls_pubkey_get_key_id(chain->certificates[0].pubkey, GNUTLS_KEYID_USE_SHA256,
                                          ids[1], sizes + 1) >= 0;
    gnutls_pubkey_deinit(derived);
    return known && memcmp(ids[0], ids[1], DIGEST_BYTES) == 0;
}

static int
parse_chain(struct tls_chain *chain, const struct tls_input *certificates,
            const struct tls_input *key, struct skein_tls_error *error)
{
    gnutls_x509_crt_t *list;
    unsigned count;
    int rc = check_blocks(certificates, "a certificate", error);
    if (rc < 0)
        return rc;
    rc = gnutls_x509_crt_list_import2(&list, &count, &certificates->data, format_of(certificates),
                                      0);
    if (rc < 0)
        return unusable(certificates, "a certificate", rc, error);
    rc = count > 0 && count <= TLS_CHAIN_COUNT_MAX ? 0 : GNUTLS_E_CONSTRAINT_ERROR;
    for (unsigned i = 0; i < count; i++) {
        if (rc == 0)
            rc = gnutls_pcert_import_x509(&chain->certificates[i], list[i], 0);
        chain->count += rc == 0;
        tls_period_keep_first(i ? &chain->issuer_period : &chain->leaf_period,
                              tls_period_of(list[i]));
        if (i == 0)
            chain->leaf = list[0];
        else
            gnutls_x509_crt_deinit(list[i]);
    }
    gnutls_free(list);
    if (count > TLS_CHAIN_COUNT_MAX)
        return TLS_CONFIG_ERROR(error, "%s holds %u certificates; a chain may have %d",
                                certificates->name, count, TLS_CHAIN_COUNT_MAX);
    if (rc < 0)
        return unusable(certificates, "a certificate", rc, error);
    rc = gnutls_privkey_init(&chain->key);
    if (rc == 0)
        rc = gnutls_privkey_import_x509_raw(chain->key, &key->data, format_of(key), NULL, 0);
    if (rc < 0)
        return unusable(key, "a private key", rc, error);
    if (!key_matches(chain))
        return TLS_CONFIG_ERROR(error,
                                "the private key in %s does not match the first "
                                "certificate in %s",
                                key->name, certificates->name);
    rc = tls_steady_key(&chain->key);
    return rc < 0 ? unusable(key, "a private key", rc, error) : 0;
}

static void
release_chain(struct tls_chain *chain)
{
    sanitizer_release(chain->copy_count);
    if (--*chain->copy_count > 0)
        return;
    sanitizer_acquire(chain->copy_count);
    for (unsigned i = 0; i < chain->count; i++)
        gnutls_pcert_deinit(&chain->certificates[i]);
    gnutls_x509_crt_deinit(chain->leaf);
    gnutls_privkey_deinit(chain->key);
    mem_free(chain->copy_count);
}

/* @same is a chain that was parsed from the same contents, or NULL. */
static int
add_chain(struct tls_credentials *c, const struct tls_input *certificates,
          const struct tls_input *key, const struct tls_chain *same, struct skein_tls_error *error)
{
    struct tls_chain *chain = &c->chains[c->chain_count++];
    *chain = same ? *same : (struct tls_chain){.copy_count = mem_zalloc(sizeof(atomic_uint))};
    ++*chain->copy_count;
    int rc = same ? 0 : parse_chain(chain, certificates, key, error);
    if (rc < 0)
        return rc;
    tls_period_keep_first(&c->leaf_period, chain->leaf_period);
    tls_period_keep_first(&c->issuer_period, chain->issuer_period);
    uint64_t expiry_s = chain->leaf_period.end_s;
    uint64_t expiry_ns = expiry_s < UINT64_MAX / SECOND_NS ? expiry_s * SECOND_NS : UINT64_MAX;
    if (c->chain_count == 1 || expiry_ns < c->expiry_wall_ns)
        c->expiry_wall_ns = expiry_ns;
    return 0;
}

static int
add_self_signed(struct tls_credentials *c, const char *name, struct skein_tls_error *error)
{
    struct tls_input certificate = {.name = "the self-signed certificate"}, key = certificate;
    int rc = tls_self_sign(name, &certificate.data, &key.data);
    rc = rc < 0 ? TLS_CONFIG_ERROR(error, "cannot make a certificate for \"%s\": %s", name,
                                   gnutls_strerror(rc))
                : add_chain(c, &certificate, &key, NULL, error);
    if (key.data.data)
        explicit_bzero(key.data.data, key.data.size);
    gnutls_free(key.data.data);
    gnutls_free(certificate.data.data);
    return rc;
}

static int
add_authorities(struct tls_credentials *c, const struct tls_input *ca, const struct tls_input *crl,
                bool checked_before, struct skein_tls_error *error)
{
    int rc = check_blocks(ca, "an authority's certificate", error);
    if (rc < 0 || (rc = check_blocks(crl, "a revocation list", error)) < 0)
        return rc;
    rc = gnutls_x509_trust_list_init(&c->authorities, 0);
    if (rc == 0)
        rc = gnutls_x509_trust_list_add_trust_mem(c->authorities, &ca->data, NULL, format_of(ca), 0,
                                                  0);
    if (rc <= 0)
        return unusable(ca, "an authority's certificate", rc, error);
    tls_note_trust_periods(c, crl->name ? &crl->data : NULL,
                           crl->name ? format_of(crl) : GNUTLS_X509_FMT_PEM);
    if (!crl->name)
        return 0;
    /* A list that has become overdue while in use must not hold up a new certificate. */
    unsigned flags = checked_before ? 0 : GNUTLS_TL_VERIFY_CRL | GNUTLS_TL_FAIL_ON_INVALID_CRL;
    rc = gnutls_x509_trust_list_add_trust_mem(c->authorities, NULL, &crl->data, format_of(crl),
                                              flags, 0);
    if (rc == GNUTLS_E_CRL_VERIFICATION_ERROR)
        return TLS_CONFIG_ERROR(error,
                                "a revocation list in %s is out of date or not signed by "
                                "an authority in %s",
                                crl->name, ca->name);
    return rc <= 0 ? unusable(crl, "a revocation list", rc, error) : 0;
}

static struct tls_credentials *
credentials_open(void)
{
    struct tls_credentials *c = mem_zalloc(sizeof(*c));
    c->reference_count = 1;
    if (gnutls_certificate_allocate_credentials(&c->gnutls) < 0 ||
        gnutls_session_ticket_key_generate(&c->ticket_key) < 0)
        mem_exhausted("TLS credentials");
    return c;
}

static bool
inputs_differ(const struct tls_input *a, const struct tls_input *b, size_t begin, size_t end)
{
    for (size_t i = begin; i < end; i++)
        if (a[i].data.size != b[i].data.size ||
            (a[i].data.size && memcmp(a[i].data.data, b[i].data.data, a[i].data.size) != 0))
            return true;
    return false;
}

static int
parse_inputs(struct tls_credentials *c, const struct skein_tls *tls,
             const struct tls_credentials *current, bool trust_is_old,
             struct skein_tls_error *error)
{
    const struct tls_input *inputs = c->inputs;
    c->chains = mem_zalloc((tls->source_count / 2) * sizeof(*c->chains));
    int rc = tls->self_signed_name ? add_self_signed(c, tls->self_signed_name, error) : 0;
    for (size_t i = TLS_SOURCE_CHAINS; i < tls->source_count && rc == 0; i += 2) {
        bool is_same = current && !inputs_differ(inputs, current->inputs, i, i + 2);
        rc = add_chain(c, &inputs[i], &inputs[i + 1],
                       is_same ? &current->chains[c->chain_count] : NULL, error);
    }
    if (rc == 0 && inputs[TLS_SOURCE_CA].name)
        rc = add_authorities(c, &inputs[TLS_SOURCE_CA], &inputs[TLS_SOURCE_CRL], trust_is_old,
                             error);
    if (rc == 0 && c->chain_count > 1)
        tls_names_init(c);
    if (c->chain_count > 0)
        gnutls_certificate_set_retrieve_function2(c->gnutls, tls_select_chain);
    return rc;
}

static int
read_source(const struct tls_source *source, struct tls_input *out_input,
            struct skein_tls_error *error)
{
    void *data = source->text;
    size_t count = source->text ? strlen(source->text) : 0;
    int rc = source->path ? skein_file_load(source->path, FILE_BYTES_MAX, &data, &count) : 0;
    if (rc < 0)
        tls_error_set(error, SKEIN_TLS_CONFIG, "cannot read %s: %s", source->path,
                      skein_error_text(rc));
    else if (data)
        *out_input = (struct tls_input){.name = source->path ? source->path : "the PEM text",
                                        .data = {data, (unsigned)count}};
    return rc;
}

int
skein_certificate_common_name(const char *path, char *out_name, size_t capacity)
{
    void *data;
    size_t count;
    int rc = skein_file_load(path, FILE_BYTES_MAX, &data, &count);
    if (rc < 0)
        return rc;
    struct tls_input input = {path, {data, (unsigned)count}};
    gnutls_x509_crt_t certificate = NULL;
    bool is_found = gnutls_x509_crt_init(&certificate) == 0 &&
                    gnutls_x509_crt_import(certificate, &input.data, format_of(&input)) == 0 &&
                    gnutls_x509_crt_get_dn_by_oid(certificate, GNUTLS_OID_X520_COMMON_NAME, 0, 0,
                                                  out_name, &capacity) == 0;
    gnutls_x509_crt_deinit(certificate);
    explicit_bzero(data, count); /* the file may also hold the key */
    skein_free(data);
    return is_found ? 0 : -SKEIN_EFORMAT;
}

/* A generation from the authorities and revocation list in @trust and the certificates in @own. */
static int
build(const struct skein_tls *tls, const struct tls_credentials *current,
      const struct tls_input *trust, const struct tls_input *own, struct tls_credentials **out,
      struct skein_tls_error *error)
{
    struct tls_credentials *c = credentials_open();
    c->inputs = mem_zalloc(tls->source_count * sizeof(*c->inputs));
    for (; c->input_count < tls->source_count; c->input_count++) {
        struct tls_input input = (c->input_count < TLS_SOURCE_CHAINS ? trust : own)[c->input_count];
        unsigned char *copy = mem_zalloc((size_t)input.data.size + 1);
        if (input.data.size)
            memcpy(copy, input.data.data, input.data.size);
        c->inputs[c->input_count] = (struct tls_input){input.name, {copy, input.data.size}};
    }
    int rc = parse_inputs(c, tls, current, current && trust == current->inputs, error);
    if (rc == 0 && current)
        rc = tls_check_successor(c, current, skein_wall_ns() / SECOND_NS, error);
    if (rc < 0)
        tls_credentials_release(c);
    else
        *out = c;
    return rc;
}

/* The two halves are independent: a bad certificate must not delay a revocation, nor a bad list a
 * renewal. @trust and @own are NULL if they could not be read. */
static int
rebuild(const struct skein_tls *tls, const struct tls_credentials *current,
        const struct tls_input *trust, const struct tls_input *own, struct tls_credentials **out,
        struct skein_tls_error *error)
{
    const struct tls_input *old = current->inputs;
    if (!trust || !inputs_differ(trust, old, 0, TLS_SOURCE_CHAINS))
        trust = old;
    if (!own || !inputs_differ(own, old, TLS_SOURCE_CHAINS, tls->source_count))
        own = old;
    int rc = trust == old && own == old ? 0 : build(tls, current, trust, own, out, error);
    if (rc < 0 && trust != old && own != old && build(tls, current, trust, old, out, NULL) < 0)
        (void)build(tls, current, old, own, out, NULL);
    return rc;
}

static int
read_sources(const struct skein_tls *tls, struct tls_input *inputs, size_t begin, size_t end,
             struct skein_tls_error *error)
{
    int rc = 0;
    for (size_t i = begin; i < end && rc == 0; i++)
        rc = read_source(&tls->sources[i], &inputs[i], error);
    return rc;
}

/* Returns a hash of the files' versions, or 0 if a file could change without changing the hash. */
static uint64_t
stamp_sources(const struct skein_tls *tls)
{
    uint64_t stamp = 1;
    for (size_t i = 0; i < tls->source_count; i++) {
        struct storage_version version;
        if (!tls->sources[i].path)
            continue;
        if (file_version_of(tls->sources[i].path, &version) < 0 ||
            !file_version_has_settled(&version))
            return 0;
        const uint64_t parts[] = {version.device, version.inode, version.changed_ns};
        stamp = hash_bytes(stamp, parts, sizeof(parts));
    }
    return stamp;
}

int
tls_credentials_load(const struct skein_tls *tls, struct tls_credentials *current,
                     struct tls_credentials **out, struct skein_tls_error *error)
{
    /* The stamp is taken before the files are read, so a change in between shows next time. */
    uint64_t stamp = current ? stamp_sources(tls) : 0;
    *out = NULL;
    if (stamp != 0 && stamp == current->confirmed_stamp)
        return 0;
    /* Read everything first: no GnuTLS object is then held across a suspension. */
    struct tls_input *inputs = mem_zalloc(tls->source_count * sizeof(*inputs));
    int trust_rc = read_sources(tls, inputs, 0, TLS_SOURCE_CHAINS, error);
    int own_rc = read_sources(tls, inputs, TLS_SOURCE_CHAINS, tls->source_count,
                              trust_rc < 0 ? NULL : error);
    int rc = trust_rc < 0 ? trust_rc : own_rc;
    if (current) {
        int rebuilt = rebuild(tls, current, trust_rc < 0 ? NULL : inputs,
                              own_rc < 0 ? NULL : inputs, out, rc < 0 ? NULL : error);
        rc = rc < 0 ? rc : rebuilt;
        if (rc == 0 && !*out)
            current->confirmed_stamp = stamp;
    } else if (rc == 0) {
        rc = build(tls, NULL, inputs, inputs, out, error);
    }
    for (size_t i = 0; i < tls->source_count; i++) {
        if (tls->sources[i].path && inputs[i].data.data) {
            explicit_bzero(inputs[i].data.data, inputs[i].data.size);
            skein_free(inputs[i].data.data);
        }
    }
    mem_free(inputs);
    return rc;
}

static void
derive_secret(const void *key, size_t key_bytes, uint8_t out_secret[DIGEST_BYTES])
{
    static const char label[] = "skein tls lasting secret";
    digest_hmac_sha256(key, key_bytes, label, sizeof(label) - 1, out_secret);
}

bool
tls_lasting_secret(struct skein_tls *tls, uint8_t out_secret[DIGEST_BYTES])
{
    const size_t key = TLS_SOURCE_CHAINS + 1;
    struct tls_credentials *c = tls_credentials_acquire(tls);
    bool has_pem = c->input_count > key && c->inputs[key].data.size > 0;
    if (tls->raw_keys)
        memcpy(out_secret, c->raw_key_secret, DIGEST_BYTES);
    else if (has_pem)
        derive_secret(c->inputs[key].data.data, c->inputs[key].data.size, out_secret);
    tls_credentials_release(c);
    return tls->raw_keys || has_pem;
}

struct tls_credentials *
tls_credentials_from_key(const struct skein_key *key)
{
    uint8_t spki[KEY_SPKI_BYTES], pkcs8[KEY_PKCS8_BYTES];
    key_to_spki(&key->public_key, spki);
    key_to_pkcs8(key->seed, pkcs8);
    struct tls_credentials *c = credentials_open();
    int rc = gnutls_certificate_set_rawpk_key_mem(c->gnutls, &(gnutls_datum_t){spki, sizeof(spki)},
                                                  &(gnutls_datum_t){pkcs8, sizeof(pkcs8)},
                                                  GNUTLS_X509_FMT_DER, NULL, 0, NULL, 0, 0);
    explicit_bzero(pkcs8, sizeof(pkcs8));
    derive_secret(key->seed, sizeof(key->seed), c->raw_key_secret);
    if (rc >= 0)
        return c;
    tls_credentials_release(c);
    return NULL;
}

static void
forget(gnutls_datum_t *secret)
{
    if (secret->data)
        explicit_bzero(secret->data, secret->size);
    gnutls_free(secret->data);
}

void
tls_credentials_release(struct tls_credentials *c)
{
    if (!c)
        return;
    sanitizer_release(&c->reference_count);
    if (--c->reference_count > 0)
        return;
    sanitizer_acquire(&c->reference_count);
    for (size_t i = 0; i < c->chain_count; i++)
        release_chain(&c->chains[i]);
    for (size_t i = 0; i < TLS_TICKET_COUNT; i++)
        forget(&c->tickets[i].data);
    forget(&c->ticket_key);
    explicit_bzero(c->raw_key_secret, sizeof(c->raw_key_secret));
    if (c->authorities)
        gnutls_x509_trust_list_deinit(c->authorities, 1);
    gnutls_certificate_free_credentials(c->gnutls);
    for (size_t i = 0; i < c->input_count; i++) {
        explicit_bzero(c->inputs[i].data.data, c->inputs[i].data.size);
        mem_free(c->inputs[i].data.data);
    }
    tls_names_deinit(c);
    mem_free(c->inputs);
    mem_free(c->authority_periods);
    mem_free(c->chains);
    mem_free(c);
}
