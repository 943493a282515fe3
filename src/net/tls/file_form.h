/* SPDX-License-Identifier: Apache-2.0 */
#ifndef NET_TLS_FILE_FORM_H
#define NET_TLS_FILE_FORM_H

#include <gnutls/gnutls.h>
#include <stdbool.h>

/* Tells what a file of certificates holds when it is not plain PEM or DER, and how to convert it.
 * A cause is a clause that may name @path in a command. */

#define TLS_FORM_CAUSE_BYTES 200

/* tls_form_hides_block - whether GnuTLS would silently skip a certificate or a revocation list of
 * this file, because its block is damaged or of another kind. */
bool tls_form_hides_block(const gnutls_datum_t *file, const char *path,
                          char out_cause[TLS_FORM_CAUSE_BYTES]);

/* tls_form_explain - whether the form of a file explains why GnuTLS has refused it. */
bool tls_form_explain(const gnutls_datum_t *file, const char *path,
                      char out_cause[TLS_FORM_CAUSE_BYTES]);

#endif
