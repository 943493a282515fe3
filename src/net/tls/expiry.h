/* SPDX-License-Identifier: Apache-2.0 */
#ifndef NET_TLS_EXPIRY_H
#define NET_TLS_EXPIRY_H

#include "skein/tls.h"

/* When the things that a TLS context has loaded run out. */

enum tls_part {
    TLS_PART_CERTIFICATE,
    TLS_PART_INTERMEDIATE,
    TLS_PART_AUTHORITY,
    TLS_PART_CRL,
    TLS_PART_COUNT
};

/* In seconds since 1970. Both are 0 if there is no such part, or if it never runs out. */
struct tls_period {
    uint64_t begin_s, end_s;
};

/* tls_periods_read - for each part, the period of the item that runs out first. An authority that
 * has expired counts only if all have, because bundles keep such ones. Does not suspend. */
void tls_periods_read(struct skein_tls *tls, uint64_t now_s, struct tls_period out[TLS_PART_COUNT]);

#endif
