/* SPDX-License-Identifier: Apache-2.0 */
#ifndef NET_TLS_STEADY_H
#define NET_TLS_STEADY_H

#include <gnutls/abstract.h>
#include <stdbool.h>

/*
 * GnuTLS draws its own random numbers. The simulator sees only the lengths of messages, and just
 * one length depends on those numbers: that of an ECDSA signature, two integers in DER. So in the
 * simulator a key signs again until the signature has its most likely length.
 */

/* tls_is_simulated - whether the caller runs in the simulator. */
bool tls_is_simulated(void);

/* tls_usual_signature_bytes - that length, for a curve of @bits. */
size_t tls_usual_signature_bytes(unsigned bits);

/* tls_steady_key - in the simulator, replace an ECDSA *@key with one that signs this way, and owns
 * it. **Returns** 0 or an error of GnuTLS. */
int tls_steady_key(gnutls_privkey_t *key);

#endif
