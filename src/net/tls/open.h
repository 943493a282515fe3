/* SPDX-License-Identifier: Apache-2.0 */
#ifndef NET_TLS_OPEN_H
#define NET_TLS_OPEN_H

#include "skein/tls.h"

/* tls_open - skein_tls_open_why for a caller that also needs the kind of a failure.
 * @out_error may be NULL. */
int tls_open(struct skein_tls **out_tls, const struct skein_tls_options *options,
             struct skein_tls_error *out_error) SKEIN_MUST_CHECK;

#endif
