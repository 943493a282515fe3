/* SPDX-License-Identifier: Apache-2.0 */
#ifndef TESTS_TLS_FIXTURE_H
#define TESTS_TLS_FIXTURE_H

#include "skein/tls.h"

/* Certificates for tests, made on the spot. Nothing here needs a shard; a failure aborts. */

struct tls_fixture_cert {
    char *pem, *key_pem;
    struct skein_tls_pin pin;
};

struct tls_fixture_spec {
    const char *name; /* the common name and DNS name; "localhost" also covers 127.0.0.1 and ::1 */
    const struct tls_fixture_cert *issuer; /* NULL: self-signed */
    bool authority;
    int shift_days;       /* it is valid from yesterday for 30 days, moved by this */
    const char *purpose;  /* an extended key usage (GNUTLS_KP_*); NULL: any */
    unsigned rsa_bits;    /* 0: ECDSA P-256 */
    size_t padding_bytes; /* of a meaningless extension */
};

void tls_fixture_issue(struct tls_fixture_cert *out_cert, const struct tls_fixture_spec *spec);
void tls_fixture_cert_deinit(struct tls_fixture_cert *cert);
/* tls_fixture_revoke - a revocation list, as PEM, to be freed with free. */
char *tls_fixture_revoke(const struct tls_fixture_cert *issuer,
                         const struct tls_fixture_cert *revoked);

/* An authority, a server called "localhost" and a client whose subject is "CN=client". */
struct tls_fixture {
    struct tls_fixture_cert ca, server, client;
};

void tls_fixture_init(struct tls_fixture *fixture);
void tls_fixture_deinit(struct tls_fixture *fixture);
/* tls_fixture_write - write ca.pem, server.pem, server.key, client.pem and client.key into an
 * existing @directory. Scripts get the same from the program `make_certificates DIRECTORY`. */
void tls_fixture_write(const struct tls_fixture *fixture, const char *directory);
void tls_fixture_write_file(const char *directory, const char *name, const char *text);

/* Options that borrow from @fixture. With @mutual the client presents its certificate, and the
 * server requires one. A client connects with the name "localhost". */
struct skein_tls_options tls_fixture_server_options(const struct tls_fixture *fixture, bool mutual);
struct skein_tls_options tls_fixture_client_options(const struct tls_fixture *fixture, bool mutual);

#endif
