/* SPDX-License-Identifier: Apache-2.0 */
#ifndef APP_SERVE_ACCESS_H
#define APP_SERVE_ACCESS_H

#include "app/flags.h"

/* The flags of `skein serve` for TLS and passwords on the client ports. */

struct serve_config;

/* clang-format off */
#define SERVE_ACCESS_TEXT(name, value, member, help) \
    {name, value, NULL, help, flags_parse_text, \
     FLAGS_FIELD(struct serve_config, node.access.member)}
#define SERVE_ACCESS_SWITCH(name, member, help) \
    {name, NULL, NULL, help, flags_parse_switch, FLAGS_FIELD(struct serve_config, member)}

#define SERVE_ACCESS_ROWS \
    {"requirepass", "PASSWORD", NULL, \
        "Clients must authenticate. This is the password of the user \"default\", an admin. " \
        "Other local users can see command lines, so prefer --requirepass-file.", \
        flags_parse_text, FLAGS_FIELD(struct serve_config, node.access.password), .secret = true}, \
    SERVE_ACCESS_TEXT("requirepass-file", "FILE", password_file, \
        "The same, from a file of one line; white space around the password is ignored. " \
        "Changes apply without a restart."), \
    SERVE_ACCESS_TEXT("users-file", "FILE", users_file, \
        "Clients must authenticate as a user in this file. Each line is NAME, then read-only, " \
        "read-write or admin, then the password or sha256:HEX. Lines that begin with # are " \
        "comments. Changes apply without a restart."), \
    {"tls-listen", "ADDR:PORT", NULL, \
        "Also accept clients with TLS here. Needs --tls-cert and --tls-key.", \
        serve_parse_tls_listen, FLAGS_FIELD(struct serve_config, node.access.tls_listen)}, \
    SERVE_ACCESS_SWITCH("tls-only", node.access.tls_only, \
        "Do not open the plaintext port of --listen."), \
    SERVE_ACCESS_TEXT("tls-cert", "FILE", tls_certificate_file, \
        "The certificate of the TLS port, then its intermediates, as PEM. Changes to the TLS " \
        "files apply without a restart."), \
    SERVE_ACCESS_TEXT("tls-key", "FILE", tls_key_file, \
        "The unencrypted private key of --tls-cert."), \
    SERVE_ACCESS_TEXT("tls-client-ca", "FILE", tls_client_ca_file, \
        "TLS clients must present a certificate from one of these authorities."), \
    SERVE_ACCESS_TEXT("tls-crl", "FILE", tls_crl_file, \
        "Revocation lists of the authorities in --tls-client-ca."), \
    SERVE_ACCESS_SWITCH("allow-tls12", node.access.allow_tls12, \
        "Accept TLS 1.2 from clients as well as TLS 1.3."), \
    SERVE_ACCESS_SWITCH("allow-unauthenticated", allow_unauthenticated, \
        "Allow a client port that is not on loopback although it needs no password and no " \
        "client certificate, and likewise the metrics port. --allow-plaintext implies this.")
/* clang-format on */

flags_parse_fn serve_parse_tls_listen;

/* serve_access_check - check that these flags fit together, and that no port is open to the network
 * by accident. **Returns** 0; -SKEIN_EINVALID with a line in @out_why. */
int serve_access_check(const struct serve_config *config, char out_why[256]) SKEIN_MUST_CHECK;

#endif
