/* SPDX-License-Identifier: Apache-2.0 */
#ifndef NET_TLS_SECRET_H
#define NET_TLS_SECRET_H

#include "net/identity/digest.h"
#include "skein/tls.h"

/* tls_lasting_secret - derive a secret from the context's private key, so that it is the same after
 * a restart. **Returns** false if the context has no key, or made one up. */
bool tls_lasting_secret(struct skein_tls *tls, uint8_t out_secret[DIGEST_BYTES]);

#endif
