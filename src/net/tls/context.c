/* SPDX-License-Identifier: Apache-2.0 */
#include "net/tls/context.h"

#include <stdio.h>
#include <string.h>
#include <sys/auxv.h>

#include "base/list.h"
#include "base/options.h"
#include "core/sched/sanitizer.h"
#include "base/mem.h"
#include "base/usage.h"
#include "core/backend/path_watch.h"
#include "core/why.h"
#include "net/tls/open.h"

#define HANDSHAKE_TIMEOUT_NS UINT64_C(10000000000)
#define HANDSHAKE_COUNT 1024

static bool
has_certificate(const struct skein_tls_certificate *c)
{
    return c->chain_file || c->key_file || c->chain_pem || c->key_pem;
}

static int
check_certificate(const struct skein_tls_certificate *c, struct skein_tls_error *error)
{
    if (!c->chain_file == !c->chain_pem || !c->key_file == !c->key_pem)
        return TLS_CONFIG_ERROR(error, "a certificate needs one chain and one private key");
    return 0;
}

static int
check_options(const struct skein_tls_options *o, struct skein_tls_error *error)
{
    bool certificate = has_certificate(&o->certificate), authorities = o->ca_file || o->ca_pem;
    if (certificate + !!o->self_signed_name + !!o->key > 1)
        return TLS_CONFIG_ERROR(error, "set only one of certificate, self_signed_name and key");
    if (o->sni_certificate_count > 0 && !certificate)
        return TLS_CONFIG_ERROR(error, "sni_certificates need a default certificate");
    if (o->ca_file && o->ca_pem)
        return TLS_CONFIG_ERROR(error, "set only one of ca_file and ca_pem");
    if (o->crl_file && !authorities)
        return TLS_CONFIG_ERROR(error, "a revocation list needs the authorities that signed it");
    if (o->key && (authorities || o->allow_tls12))
        return TLS_CONFIG_ERROR(error, "raw keys need TLS 1.3 and have no authorities; use pins");
    if (o->insecure_skip_verify && (authorities || o->pin_count > 0 || o->admit))
        return TLS_CONFIG_ERROR(
            error, "skipping verification cannot be combined with authorities, pins or `admit`");
    if (o->protocol_count > SKEIN_TLS_PROTOCOL_COUNT_MAX)
        return TLS_CONFIG_ERROR(error, "more than %d ALPN protocols", SKEIN_TLS_PROTOCOL_COUNT_MAX);
    for (size_t i = 0; i < o->protocol_count; i++)
        if (!o->protocols[i][0] || strlen(o->protocols[i]) > SKEIN_TLS_PROTOCOL_BYTES_MAX)
            return TLS_CONFIG_ERROR(error, "the ALPN protocol \"%s\" must have 1 to %d bytes",
                                    o->protocols[i], SKEIN_TLS_PROTOCOL_BYTES_MAX);
    int rc = certificate ? check_certificate(&o->certificate, error) : 0;
    for (size_t i = 0; i < o->sni_certificate_count && rc == 0; i++)
        rc = check_certificate(&o->sni_certificates[i], error);
    return rc;
}

static void
add_source(struct skein_tls *tls, const char *path, const char *text)
{
    tls->sources[tls->source_count++] =
        (struct tls_source){path ? mem_strdup(path) : NULL, text ? mem_strdup(text) : NULL};
}

static void
add_certificate(struct skein_tls *tls, const struct skein_tls_certificate *c)
{
    add_source(tls, c->chain_file, c->chain_pem);
    add_source(tls, c->key_file, c->key_pem);
}

static void
copy_options(struct skein_tls *tls, const struct skein_tls_options *o)
{
    tls->sources =
        mem_alloc((TLS_SOURCE_CHAINS + 2 + 2 * o->sni_certificate_count) * sizeof(*tls->sources));
    add_source(tls, o->ca_file, o->ca_pem);
    add_source(tls, o->crl_file, NULL);
    if (has_certificate(&o->certificate))
        add_certificate(tls, &o->certificate);
    for (size_t i = 0; i < o->sni_certificate_count; i++)
        add_certificate(tls, &o->sni_certificates[i]);
    tls->self_signed_name = o->self_signed_name ? mem_strdup(o->self_signed_name) : NULL;
    tls->pins = mem_alloc(o->pin_count * sizeof(*tls->pins));
    for (; tls->pin_count < o->pin_count; tls->pin_count++)
        tls->pins[tls->pin_count] = o->pins[tls->pin_count];
    for (; tls->protocol_count < o->protocol_count; tls->protocol_count++)
        snprintf(tls->protocols[tls->protocol_count], sizeof(tls->protocols[0]), "%s",
                 o->protocols[tls->protocol_count]);
    tls->admit = o->admit;
    tls->admit_arg = o->admit_arg;
    tls->raw_keys = o->key != NULL;
    tls->client_optional = o->client_certificate_optional;
    tls->skip_verify = o->insecure_skip_verify;
    tls->resumption = !o->no_resumption && !o->key;
    tls->handshake_timeout_ns =
        o->handshake_timeout_ns ? o->handshake_timeout_ns : HANDSHAKE_TIMEOUT_NS;
    tls->handshake_count_max = o->handshake_count_max ? o->handshake_count_max : HANDSHAKE_COUNT;
}

/* AES-GCM is ten times as fast as ChaCha20 with the processor's help, and slower without it. */
static bool
has_aes_instructions(void)
{
#if defined(__x86_64__)
    return __builtin_cpu_supports("aes");
#elif defined(__aarch64__)
    return getauxval(AT_HWCAP) & HWCAP_AES;
#else
    return false;
#endif
}

static int
make_priority(gnutls_priority_t *out, bool raw_keys, const char *extra,
              struct skein_tls_error *error)
{
    char text[512];
    snprintf(text, sizeof(text),
             "NORMAL:%%SERVER_PRECEDENCE:-VERS-ALL:+VERS-TLS1.3:-CIPHER-ALL:%s:-MAC-ALL:+AEAD:"
             "-KX-ALL:+ECDHE-ECDSA:+ECDHE-RSA:-SIGN-RSA-SHA1:-SIGN-ECDSA-SHA1:"
             "-GROUP-ALL:+GROUP-X25519:+GROUP-SECP256R1:+GROUP-SECP384R1:+GROUP-SECP521R1%s%s",
             has_aes_instructions() ? "+AES-128-GCM:+AES-256-GCM:+CHACHA20-POLY1305"
                                    : "+CHACHA20-POLY1305:+AES-128-GCM:+AES-256-GCM",
             raw_keys ? ":-CTYPE-ALL:+CTYPE-CLI-RAWPK:+CTYPE-SRV-RAWPK" : "", extra);
    int rc = gnutls_priority_init(out, text, NULL);
    if (rc < 0) {
        *out = NULL;
        return TLS_CONFIG_ERROR(error, "GnuTLS refuses our ciphers: %s", gnutls_strerror(rc));
    }
    return 0;
}

int
tls_open(struct skein_tls **out_tls, const struct skein_tls_options *options,
         struct skein_tls_error *out_error)
{
    tls_error_set(out_error, SKEIN_TLS_OK, "%s", "");
    const char *fault = OPTIONS_FAULT(tls_options, options);
    int rc = fault ? TLS_CONFIG_ERROR(out_error, "%s", fault) : check_options(options, out_error);
    if (rc < 0)
        return rc;
    struct skein_tls *tls = mem_zalloc(sizeof(*tls));
    OBJECT_OPEN(tls);
    tls->reference_count = 1;
    pthread_mutex_init(&tls->lock, NULL);
    list_init(&tls->queues);
    copy_options(tls, options);
    rc = make_priority(&tls->stream_priority, tls->raw_keys,
                       options->allow_tls12 ? ":+VERS-TLS1.2" : "", out_error);
    if (rc == 0)
        rc = make_priority(&tls->quic_priority, tls->raw_keys, ":%DISABLE_TLS13_COMPAT_MODE",
                           out_error);
    if (rc == 0 && options->key && skein_tls_set_key(tls, options->key) < 0)
        rc = TLS_CONFIG_ERROR(out_error, "GnuTLS cannot use the raw key");
    else if (rc == 0 && !options->key)
        rc = tls_credentials_load(tls, NULL, &tls->credentials, out_error);
    if (rc < 0) {
        skein_tls_close(tls);
        return rc;
    }
    /* Only a client can do without a certificate, and this one will need the system's list. */
    if (!tls->raw_keys && tls->credentials->chain_count == 0 && !tls->credentials->authorities &&
        tls->pin_count == 0 && !tls->skip_verify)
        tls_system_trust_preload();
    *out_tls = tls;
    return 0;
}

int
skein_tls_open_why(struct skein_tls **out_tls, const struct skein_tls_options *options,
                   char out_why[SKEIN_WHY_BYTES_MAX])
{
    struct skein_tls_error error;
    if (out_why)
        out_why[0] = '\0';
    int rc = tls_open(out_tls, options, &error);
    return rc < 0 ? why_fail(out_why, rc, "%s", error.text) : 0;
}

struct tls_credentials *
tls_credentials_acquire(struct skein_tls *tls)
{
    pthread_mutex_lock(&tls->lock);
    struct tls_credentials *credentials = tls->credentials;
    credentials->reference_count++;
    pthread_mutex_unlock(&tls->lock);
    return credentials;
}

static void
replace_credentials(struct skein_tls *tls, struct tls_credentials *fresh)
{
    pthread_mutex_lock(&tls->lock);
    struct tls_credentials *old = tls->credentials;
    tls->credentials = fresh;
    tls->generation++;
    pthread_mutex_unlock(&tls->lock);
    tls_credentials_release(old);
}

int
skein_tls_reload(struct skein_tls *tls, struct skein_tls_error *out_error)
{
    OBJECT_CHECK(tls);
    tls_error_set(out_error, SKEIN_TLS_OK, "%s", "");
    if (tls->raw_keys)
        return 0;
    struct tls_credentials *current = tls_credentials_acquire(tls), *fresh = NULL;
    int rc = tls_credentials_load(tls, current, &fresh, out_error);
    tls_credentials_release(current);
    if (!fresh)
        return rc;
    replace_credentials(tls, fresh);
    return rc < 0 ? rc : 1;
}

int
skein_tls_set_key(struct skein_tls *tls, const struct skein_key *key)
{
    OBJECT_CHECK(tls);
    if (!tls->raw_keys)
        return -SKEIN_EINVALID;
    struct tls_credentials *fresh = tls_credentials_from_key(key);
    if (!fresh)
        return -SKEIN_ENOMEM;
    replace_credentials(tls, fresh);
    return 0;
}

bool
tls_uses_raw_keys(const struct skein_tls *tls)
{
    return tls->raw_keys;
}

struct skein_tls *
skein_tls_retain(struct skein_tls *tls)
{
    OBJECT_CHECK(tls);
    tls->reference_count++;
    return tls;
}

void
skein_tls_close(struct skein_tls *tls)
{
    OBJECT_CHECK_OR_NULL(tls);
    if (!tls)
        return;
    sanitizer_release(&tls->reference_count);
    if (--tls->reference_count > 0)
        return;
    sanitizer_acquire(&tls->reference_count);
    skein_assert(list_is_empty(&tls->queues));
    for (size_t i = 0; i < tls->source_count; i++) {
        char *text = tls->sources[i].text;
        if (text)
            explicit_bzero(text, strlen(text));
        mem_free(text);
        mem_free(tls->sources[i].path);
    }
    if (tls->stream_priority)
        gnutls_priority_deinit(tls->stream_priority);
    if (tls->quic_priority)
        gnutls_priority_deinit(tls->quic_priority);
    path_watch_close(tls->changes.watch);
    tls_credentials_release(tls->credentials);
    pthread_mutex_destroy(&tls->lock);
    mem_free(tls->sources);
    mem_free(tls->self_signed_name);
    mem_free(tls->pins);
    OBJECT_CLOSE(tls);
    mem_free(tls);
}

void
skein_tls_stats_read(struct skein_tls *tls, struct skein_tls_stats *out_stats)
{
    OBJECT_CHECK(tls);
    struct tls_credentials *credentials = tls_credentials_acquire(tls);
    out_stats->expiry_wall_ns = credentials->expiry_wall_ns;
    tls_credentials_release(credentials);
    out_stats->handshake_count = tls->handshake_count;
    out_stats->resumed_count = tls->resumed_count;
    out_stats->pending_count = tls->pending_count;
    for (size_t i = 0; i < SKEIN_TLS_FAILURE_COUNT; i++)
        out_stats->failure_counts[i] = tls->failure_counts[i];
}
