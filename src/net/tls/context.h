/* SPDX-License-Identifier: Apache-2.0 */
#ifndef NET_TLS_CONTEXT_H
#define NET_TLS_CONTEXT_H

#include <gnutls/abstract.h>
#include <gnutls/x509.h>
#include <pthread.h>
#include <stdatomic.h>

#include "base/hash/table.h"
#include "net/identity/digest.h"
#include "net/tls/expiry.h"
#include "net/tls/session.h"
#include "skein/list.h"

/* The state behind struct skein_tls. All shards share it: what changes after skein_tls_open_why is
 * atomic or guarded by `lock`, which is never held across a suspension or a signature. */

#define TLS_CHAIN_COUNT_MAX 10
#define TLS_TICKET_COUNT 64

/* A reload shares each chain whose files are unchanged with the generation before. */
struct tls_chain {
    atomic_uint *copy_count;
    gnutls_pcert_st certificates[TLS_CHAIN_COUNT_MAX];
    unsigned count;
    gnutls_x509_crt_t leaf;
    gnutls_privkey_t key;
    struct tls_period leaf_period, issuer_period; /* the latter of the first issuer to expire */
};

/* The contents of a source. */
struct tls_input {
    const char *name; /* for messages; NULL if the source was not given */
    gnutls_datum_t data;
};

/* A session ticket that a client has received. */
struct tls_ticket {
    uint8_t server[DIGEST_BYTES]; /* a hash of the server's name and address */
    gnutls_datum_t data;
};

/* One generation of the files' contents. Tickets belong to it, so none survives a reload. */
struct tls_credentials {
    atomic_uint reference_count;
    gnutls_certificate_credentials_t gnutls;
    struct tls_chain *chains; /* the default one first */
    size_t chain_count;
    gnutls_x509_trust_list_t authorities; /* NULL if none were given */
    gnutls_datum_t ticket_key;
    uint8_t raw_key_secret[DIGEST_BYTES]; /* see tls_lasting_secret */
    struct tls_input *inputs; /* a copy for each source, so that a reload can keep some of them */
    size_t input_count;
    /* A hash of the files' versions when they were last found to hold `inputs`, or 0. */
    _Atomic uint64_t confirmed_stamp;
    struct tls_period leaf_period, issuer_period; /* of the first among all chains to expire */
    struct tls_period *authority_periods, crl_period;
    size_t authority_count;
    uint64_t expiry_wall_ns;
    struct tls_ticket tickets[TLS_TICKET_COUNT]; /* guarded by the context's lock */
    unsigned ticket_next;
    struct hash_table names; /* of the chains, if there are several */
};

/* PEM from a file or from the caller. Both are NULL if it was not given. */
struct tls_source {
    char *path, *text;
};

/* Positions in `sources`. Each certificate takes two: its chain, then its key. */
enum { TLS_SOURCE_CA, TLS_SOURCE_CRL, TLS_SOURCE_CHAINS };

/* The state of changes.c. Only the caller that has set `is_in_use` touches the other fields. */
struct tls_changes {
    atomic_bool is_in_use;
    struct path_watch *watch; /* NULL if there is none */
    uint64_t confirmed_generation, recheck_ns;
};

struct skein_tls {
    uint64_t magic; /* base/usage.h */
    atomic_uint reference_count;
    struct tls_source *sources;
    size_t source_count;
    char *self_signed_name;
    struct skein_tls_pin *pins;
    size_t pin_count;
    bool (*admit)(void *arg, const struct skein_identity *peer);
    void *admit_arg;
    char protocols[SKEIN_TLS_PROTOCOL_COUNT_MAX][SKEIN_TLS_PROTOCOL_BYTES_MAX + 1];
    size_t protocol_count;
    bool raw_keys, client_optional, skip_verify, resumption;
    uint64_t handshake_timeout_ns;
    uint32_t handshake_count_max;
    gnutls_priority_t stream_priority, quic_priority;

    pthread_mutex_t lock;
    struct tls_credentials *credentials;
    _Atomic uint64_t generation; /* rises whenever `credentials` may no longer match the files */
    struct tls_changes changes;
    struct skein_list queues; /* a handshake queue for each shard that has handshakes in progress */

    atomic_uint_least64_t handshake_count, resumed_count, pending_count;
    atomic_uint_least64_t failure_counts[SKEIN_TLS_FAILURE_COUNT];
};

/* tls_error_set - fill @error, which may be NULL. Control characters become '?', because the text
 * may quote a peer and ends up in logs. */
void tls_error_set(struct skein_tls_error *error, enum skein_tls_failure failure,
                   const char *format, ...) __attribute__((format(printf, 3, 4)));
#define TLS_CONFIG_ERROR(error, ...) \
    (tls_error_set(error, SKEIN_TLS_CONFIG, __VA_ARGS__), -SKEIN_EINVALID)

/* tls_session_fail - record and count the session's first failure. **Returns** its error code. */
int tls_session_fail(struct tls_session *session, enum skein_tls_failure failure,
                     const char *format, ...) __attribute__((format(printf, 3, 4)));

/* tls_credentials_load - read and parse the context's sources. *@out is NULL if the files are the
 * same as those of @current, which may be NULL. After an error it may still be set, to credentials
 * with the usable half of the changes. Suspends. */
int tls_credentials_load(const struct skein_tls *tls, struct tls_credentials *current,
                         struct tls_credentials **out, struct skein_tls_error *error);
/* tls_credentials_from_key - NULL if memory ran out. */
struct tls_credentials *tls_credentials_from_key(const struct skein_key *key);
struct tls_credentials *tls_credentials_acquire(struct skein_tls *tls);
void tls_credentials_release(struct tls_credentials *credentials);

/* ---- names.c ---- */
/* tls_names_init - index the names of all chains. */
void tls_names_init(struct tls_credentials *c);
void tls_names_deinit(struct tls_credentials *c);
/* tls_names_find - the first chain whose certificate covers @name, or NULL. */
struct tls_chain *tls_names_find(const struct tls_credentials *c, const char *name);

/* ---- expiry.c ---- */
struct tls_period tls_period_of(gnutls_x509_crt_t certificate);
/* tls_period_keep_first - replace *@first if @other ends earlier. */
void tls_period_keep_first(struct tls_period *first, struct tls_period other);
/* tls_note_trust_periods - after the authorities were loaded. @crl may be NULL. */
void tls_note_trust_periods(struct tls_credentials *c, const gnutls_datum_t *crl,
                            gnutls_x509_crt_fmt_t crl_format);
/* tls_check_successor - refuse @fresh if a part of it is out of date and that of @current is not.
 */
int tls_check_successor(const struct tls_credentials *fresh, const struct tls_credentials *current,
                        uint64_t now_s, struct skein_tls_error *error);

/* tls_self_sign - make a certificate and its key as PEM. **Returns** a GnuTLS code. */
int tls_self_sign(const char *name, gnutls_datum_t *out_certificate, gnutls_datum_t *out_key);

/* tls_select_chain - GnuTLS's callback for the certificate to present. */
gnutls_certificate_retrieve_function2 tls_select_chain;

/* tls_verify_peer - run every check on the peer. **Returns** 0 or the code of tls_session_fail. */
int tls_verify_peer(struct tls_session *session);
/* tls_checks_clients - whether a server asks clients for a certificate or key. */
bool tls_checks_clients(const struct tls_session *session);
/* tls_system_trust_preload - read the system's authorities off the shard's thread. Suspends. */
void tls_system_trust_preload(void);
/* tls_simulated_authorities - what replaces them in a simulated cluster (simulated.h), or NULL. */
gnutls_x509_trust_list_t tls_simulated_authorities(void);

/* tls_ticket_offer - give the session a stored ticket for @server, which is then forgotten. */
void tls_ticket_offer(struct tls_session *session, const uint8_t server[DIGEST_BYTES]);
void tls_ticket_store(struct tls_session *session, const uint8_t server[DIGEST_BYTES]);

#endif
