/* SPDX-License-Identifier: Apache-2.0 */
#ifndef SKEIN_TLS_H
#define SKEIN_TLS_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "skein/error.h"
#include "skein/key.h"
#include "skein/stream.h"

#ifdef __cplusplus
extern "C" {
#endif

/*
 * TLS 1.3 as a stream over any other stream. A context holds the credentials and the rules for
 * accepting a peer. It serves as client, as server or as both.
 *
 *     struct skein_tls_options options = SKEIN_TLS_OPTIONS_INIT;
 *     options.ca_file = "ca.pem";
 *     rc = skein_tls_open_why(&tls, &options, why);
 *     rc = skein_stream_connect(&stream, &endpoint, NULL, deadline_ns);
 *     struct skein_tls_peer peer = {.name = "db.example.org"};
 *     rc = skein_tls_connect(tls, &stream, &peer, &error, deadline_ns);
 *     if (rc < 0)
 *         fprintf(stderr, "%s\n", error.text);
 *     ...
 *     skein_stream_close(stream);
 *
 * Unlike most objects, one context may be used by all shards at once, so a listener needs only
 * one. A fiber that uses a context or a TLS stream needs a stack of at least 64 KiB
 * (SKEIN_STACK_LARGE is safe). Every @out_error may be NULL.
 *
 * A read returns 0 after the peer's close_notify alert, and -SKEIN_EEOF if the transport ended
 * without it, because an attacker may have truncated the data. A forged or damaged record gives
 * -SKEIN_EPROTO. In TLS 1.3 a client finishes its handshake before the server has checked the
 * client's certificate, so a refusal arrives as -SKEIN_EIDENTITY from the client's first read.
 *
 * In a build without the `tls` feature, skein_tls_open_why returns -EOPNOTSUPP.
 *
 * A subject of over 255 bytes is reported as sha256:KEY,CN=NAME, and a peer that only a pin vouches
 * for as sha256:KEY. A server presents the first certificate that covers the requested name, so put
 * wildcards last. Resumption bypasses neither expiry nor admit, and early data is never used. A
 * chain may have 10 certificates, and an RSA key needs 2,048 to 8,192 bits. GnuTLS ends a
 * connection whose peer updates its keys more than eight times in a second.
 *
 * skein_stream_close sends close_notify. To show that the data is incomplete instead, first set
 * SKEIN_SOCKET_LINGER_S to 0 on the handle from skein_stream_socket. If a client has written and
 * has read nothing, its close waits until the server has taken the data, or has taken none for 5 s,
 * which it logs as a possible loss. It does not wait after a read that followed the last write and
 * had more than 10 ms for an answer.
 */

struct skein_tls;

/* The check that failed. */
enum skein_tls_failure {
    SKEIN_TLS_OK,
    SKEIN_TLS_CONFIG,    /* the options or the files they name are unusable */
    SKEIN_TLS_TRANSPORT, /* the stream underneath failed or ended, or the fiber was cancelled */
    SKEIN_TLS_TIMEOUT,   /* the handshake took too long */
    SKEIN_TLS_OVERLOAD,  /* dropped because too many handshakes were unfinished */
    SKEIN_TLS_TOO_BIG,   /* the handshake exceeds SKEIN_TLS_HANDSHAKE_BYTES_MAX */
    SKEIN_TLS_NOT_TLS,   /* the peer does not speak TLS */
    SKEIN_TLS_PROTOCOL,  /* the peer broke the rules of TLS */
    SKEIN_TLS_VERSION,   /* no common TLS version, cipher or kind of credential */
    SKEIN_TLS_ALPN,      /* no common application protocol */
    SKEIN_TLS_NO_CERTIFICATE, /* the peer presented no certificate or key */
    SKEIN_TLS_UNTRUSTED,      /* the chain is invalid, revoked or not from a trusted authority */
    SKEIN_TLS_EXPIRED,        /* a certificate has expired or is not valid yet */
    SKEIN_TLS_NAME,           /* the certificate is for another name */
    SKEIN_TLS_PIN,            /* the peer's key is not the expected or a pinned one */
    SKEIN_TLS_NOT_ADMITTED,   /* the `admit` function refused the peer */
    SKEIN_TLS_REFUSED,        /* the peer refused our certificate or key */
    SKEIN_TLS_FAILURE_COUNT,
};

/* The length of an array by failure, which leaves space for the failures of later releases. */
#define SKEIN_TLS_FAILURE_COUNT_MAX 32

struct skein_tls_error {
    enum skein_tls_failure failure;
    char text[512]; /* for a person: the check, the cause and, where there is one, the fix */
    uint64_t reserved[4];
};

/* skein_tls_failure_name - a short static name for metrics, such as "untrusted". */
const char *skein_tls_failure_name(enum skein_tls_failure failure);

/* The most that a peer may send during a handshake, its certificates included. */
#define SKEIN_TLS_HANDSHAKE_BYTES_MAX 32768
#define SKEIN_TLS_PROTOCOL_COUNT_MAX 8
#define SKEIN_TLS_PROTOCOL_BYTES_MAX 31

/* An X.509 chain, leaf first, and its unencrypted private key: each a PEM file or PEM text. */
struct skein_tls_certificate {
    const char *chain_file, *key_file; /* may be the same file */
    const char *chain_pem, *key_pem;
};

/* The same bytes as `key` in struct skein_identity: a raw public key itself, or the SHA-256 of a
 * certificate's SubjectPublicKeyInfo. */
struct skein_tls_pin {
    uint8_t bytes[SKEIN_IDENTITY_KEY_BYTES];
};

/* Everything is copied by skein_tls_open_why, except `admit_arg`. */
struct skein_tls_options {
    /* Who we are. A server needs one of these three; a client needs one for mutual TLS. */
    struct skein_tls_certificate certificate;
    const char *self_signed_name; /* make a throwaway certificate for this name */
    /* Use raw public keys (RFC 7250) in both directions instead of X.509. A server then accepts
     * any key that `pins` and `admit` allow, and skein_stream_identity reports it. */
    const struct skein_key *key;

    /* Further certificates of a server, chosen by the name that the client asks for (SNI). */
    const struct skein_tls_certificate *sni_certificates;
    size_t sni_certificate_count;

    /*
     * Whom we trust. A client checks the server's chain against these authorities (the system's if
     * there are neither authorities nor pins) and checks its name. A server with authorities or
     * pins requires a client certificate (mutual TLS).
     */
    const char *ca_file, *ca_pem;
    const char *crl_file; /* revocation lists of those authorities, PEM */
    /* The peer's key must be one of these. Without authorities, this is the only check. */
    const struct skein_tls_pin *pins;
    size_t pin_count;
    bool client_certificate_optional; /* a server also accepts clients without a certificate */
    bool insecure_skip_verify;        /* a client accepts any server; its identity stays NONE */
    /* Called last, for every authenticated peer, on the connection's shard; must not suspend. */
    bool (*admit)(void *arg, const struct skein_identity *peer);
    void *admit_arg;

    /* ALPN, most preferred first. A peer that offers only other protocols is refused; a peer that
     * offers none is accepted, and skein_stream_protocol returns NULL. */
    const char *const *protocols;
    size_t protocol_count;

    bool allow_tls12;   /* also speak TLS 1.2, with ECDHE and AEAD ciphers only */
    bool no_resumption; /* neither issue nor use session tickets; raw keys never use them */

    uint64_t handshake_timeout_ns; /* 0 means 10 s; a caller's earlier deadline also applies */
    /* Unfinished server handshakes on each shard; 0 means 1,024. A further handshake drops another,
     * a silent one first, so stalled clients cannot lock others out. Up to three times as many more
     * clients may wait for the server to begin their handshakes. */
    uint32_t handshake_count_max;
    uint64_t reserved[8];
};

#define SKEIN_TLS_OPTIONS_INIT SKEIN_ZEROED

/*
 * skein_tls_open_why - make a context. **Runs on** a fiber, and suspends to read files.
 * @out_why: NULL, or receives the cause of an error and its fix.
 * **Returns** 0; -SKEIN_EINVALID if options contradict each other, a file is not what it should be
 * or a key does not match its certificate; an error of skein_file_load.
 */
int skein_tls_open_why(struct skein_tls **out_tls, const struct skein_tls_options *options,
                       char out_why[SKEIN_WHY_BYTES_MAX]) SKEIN_MUST_CHECK;

/*
 * skein_tls_reload - read the context's files again. New handshakes use the new contents, and
 * established connections continue. Earlier session tickets become invalid. A certificate or an
 * authority that has expired or is not valid yet does not replace a valid one, and is a failure.
 * The certificates with their keys are one half, and the authorities with the revocation list the
 * other. A half that fails keeps its old contents, and the other half is still replaced.
 * **Runs on** a fiber of any shard, suspends.
 * **Returns** 1 if a file had changed, 0 if none had; an error of skein_tls_open_why.
 */
int skein_tls_reload(struct skein_tls *tls, struct skein_tls_error *out_error) SKEIN_MUST_CHECK;

/* skein_tls_set_key - use another raw key for new handshakes. Does not suspend.
 * **Returns** 0; -SKEIN_EINVALID if the context was opened without `key`; -SKEIN_ENOMEM. */
int skein_tls_set_key(struct skein_tls *tls, const struct skein_key *key) SKEIN_MUST_CHECK;

/* skein_tls_retain - take another reference, to be dropped with skein_tls_close. Returns @tls. */
struct skein_tls *skein_tls_retain(struct skein_tls *tls);

/* skein_tls_close - drop a reference. Every stream holds its own, so streams may outlive this call.
 * @tls may be NULL. Does not suspend. */
void skein_tls_close(struct skein_tls *tls);

/* The server that a client expects. */
struct skein_tls_peer {
    /* A host name or IP address that the certificate must cover. A host name is sent as SNI. */
    const char *name;
    const struct skein_public_key *key; /* raw keys: the key that the server must have */
};

/*
 * skein_tls_connect, skein_tls_accept - run the handshake over *@stream, as client or as server.
 * On success *@stream becomes the TLS stream, which owns the old one. On failure *@stream is
 * unchanged and can only be closed. A client needs a name or a key in @peer, unless the context has
 * pins or skips verification, or has raw keys and `admit`; then @peer may be NULL.
 * **Runs on** a fiber, suspends.
 * **Returns** 0; -SKEIN_EIDENTITY if either side refused the other's credentials; -SKEIN_EPROTO if
 * they cannot agree; -SKEIN_ETOOBIG; -SKEIN_EBUSY (SKEIN_TLS_OVERLOAD); -SKEIN_EINVALID if the
 * context or @peer lacks what this role needs; -SKEIN_EEOF or another error of the stream.
 */
int skein_tls_connect(struct skein_tls *tls, struct skein_stream **stream,
                      const struct skein_tls_peer *peer, struct skein_tls_error *out_error,
                      uint64_t deadline_ns) SKEIN_MUST_CHECK;
int skein_tls_accept(struct skein_tls *tls, struct skein_stream **stream,
                     struct skein_tls_error *out_error, uint64_t deadline_ns) SKEIN_MUST_CHECK;

/* The texts live as long as the stream. */
struct skein_tls_info {
    const char *version;     /* "TLS1.3" or "TLS1.2" */
    const char *cipher;      /* such as "AES-128-GCM" */
    const char *server_name; /* the name that the client asked for, or "" */
    bool resumed;
    const struct skein_tls_error *error; /* why a read or a write failed, or SKEIN_TLS_OK */
    uint64_t reserved[4];
};

/* skein_tls_info - describe a connection. Does not suspend.
 * **Returns** 0; -SKEIN_EINVALID if @stream is not a TLS stream. */
int skein_tls_info(struct skein_stream *stream, struct skein_tls_info *out_info) SKEIN_MUST_CHECK;

struct skein_tls_stats {
    uint64_t handshake_count; /* completed, resumed ones included */
    uint64_t resumed_count;
    uint64_t pending_count; /* server handshakes in progress */
    uint64_t failure_counts[SKEIN_TLS_FAILURE_COUNT_MAX];
    uint64_t expiry_wall_ns; /* when the first of our certificates expires; 0 if there is none */
    uint64_t reserved[8];
};

/* skein_tls_stats_read - the totals of all shards. Runs anywhere, does not suspend. */
void skein_tls_stats_read(struct skein_tls *tls, struct skein_tls_stats *out_stats);

#ifdef __cplusplus
}
#endif

#endif
