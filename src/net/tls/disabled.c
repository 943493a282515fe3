/* SPDX-License-Identifier: Apache-2.0 */
/* skein/key.h and skein/tls.h in a build without GnuTLS. No key or context can be made, so the
 * layers above need no conditional code, and the functions that take one are never reached. */
#include <errno.h>
#include <stdio.h>

#include "base/assert.h"
#include "core/why.h"
#include "net/identity/digest.h"
#include "net/identity/key_error.h"
#include "net/tls/changes.h"
#include "net/tls/expiry.h"
#include "net/tls/open.h"
#include "net/tls/secret.h"
#include "net/tls/simulated.h"
#include "net/tls/transport.h"
#include "skein/tls.h"
#include "skein/unstable/files.h"

bool
digest_available(void)
{
    return false;
}

void
digest_sha256(const void *data, size_t count, uint8_t out_digest[DIGEST_BYTES])
{
    skein_unreachable();
}

void
digest_hmac_sha256(const void *key, size_t key_bytes, const void *data, size_t count,
                   uint8_t out_digest[DIGEST_BYTES])
{
    skein_unreachable();
}

int
skein_key_generate(struct skein_key *out_key)
{
    return -EOPNOTSUPP;
}

int
skein_key_from_seed(struct skein_key *out_key, const uint8_t seed[SKEIN_KEY_SEED_BYTES])
{
    return -EOPNOTSUPP;
}

int
skein_key_load_why(struct skein_key *out_key, const char *path, char out_why[SKEIN_WHY_BYTES_MAX])
{
    return why_fail(out_why, -EOPNOTSUPP, "%s: %s", path, key_error_text(-EOPNOTSUPP));
}

int
skein_key_store(const struct skein_key *key, const char *path)
{
    return -EOPNOTSUPP;
}

void
skein_key_sign(const struct skein_key *key, const void *data, size_t count,
               uint8_t out_signature[SKEIN_SIGNATURE_BYTES])
{
    skein_unreachable();
}

bool
skein_public_key_verify(const struct skein_public_key *key, const void *data, size_t count,
                        const uint8_t signature[SKEIN_SIGNATURE_BYTES])
{
    return false;
}

int
tls_open(struct skein_tls **out_tls, const struct skein_tls_options *options,
         struct skein_tls_error *out_error)
{
    if (out_error) {
        out_error->failure = SKEIN_TLS_CONFIG;
        snprintf(out_error->text, sizeof(out_error->text), "%s", key_error_text(-EOPNOTSUPP));
    }
    return -EOPNOTSUPP;
}

int
skein_tls_open_why(struct skein_tls **out_tls, const struct skein_tls_options *options,
                   char out_why[SKEIN_WHY_BYTES_MAX])
{
    struct skein_tls_error error;
    int rc = tls_open(out_tls, options, &error);
    return rc < 0 ? why_fail(out_why, rc, "%s", error.text) : 0;
}

int
skein_tls_reload(struct skein_tls *tls, struct skein_tls_error *out_error)
{
    return -EOPNOTSUPP;
}

int
tls_reload_changes(struct skein_tls *tls, struct skein_tls_error *out_error)
{
    skein_unreachable();
}

void
tls_expect_changes(struct skein_tls *tls)
{
    skein_unreachable();
}

int
skein_tls_set_key(struct skein_tls *tls, const struct skein_key *key)
{
    return -EOPNOTSUPP;
}

struct skein_tls *
skein_tls_retain(struct skein_tls *tls)
{
    return tls;
}

void
skein_tls_close(struct skein_tls *tls)
{
    skein_assert(!tls);
}

int
skein_tls_connect(struct skein_tls *tls, struct skein_stream **stream,
                  const struct skein_tls_peer *peer, struct skein_tls_error *out_error,
                  uint64_t deadline_ns)
{
    return tls_open(&tls, NULL, out_error);
}

int
skein_tls_accept(struct skein_tls *tls, struct skein_stream **stream,
                 struct skein_tls_error *out_error, uint64_t deadline_ns)
{
    return tls_open(&tls, NULL, out_error);
}

int
skein_tls_info(struct skein_stream *stream, struct skein_tls_info *out_info)
{
    return -SKEIN_EINVALID;
}

void
skein_tls_stats_read(struct skein_tls *tls, struct skein_tls_stats *out_stats)
{
    *out_stats = (struct skein_tls_stats){0};
}

void
tls_periods_read(struct skein_tls *tls, uint64_t now_s, struct tls_period out[TLS_PART_COUNT])
{
    skein_unreachable();
}

struct skein_stream *
tls_stream_transport(struct skein_stream *stream)
{
    skein_unreachable();
}

int
tls_stream_take_input(struct skein_stream *stream, const void *data, size_t count)
{
    skein_unreachable();
}

bool
tls_lasting_secret(struct skein_tls *tls, uint8_t out_secret[DIGEST_BYTES])
{
    return false;
}

int
tls_simulated_key(uint32_t node, struct skein_key *out_key)
{
    return -EOPNOTSUPP;
}

int
tls_simulated_node(uint32_t node, struct tls_simulated_node *out_node)
{
    return -EOPNOTSUPP;
}

int
skein_certificate_common_name(const char *path, char *out_name, size_t capacity)
{
    return -EOPNOTSUPP;
}
