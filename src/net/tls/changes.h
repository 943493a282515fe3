/* SPDX-License-Identifier: Apache-2.0 */
#ifndef NET_TLS_CHANGES_H
#define NET_TLS_CHANGES_H

#include "skein/tls.h"

/* tls_reload_changes - like skein_tls_reload, for a caller that asks again and again. While nothing
 * changes, its cost does not grow with the number of files. */
int tls_reload_changes(struct skein_tls *tls, struct skein_tls_error *out_error) SKEIN_MUST_CHECK;
/* tls_expect_changes - make the next tls_reload_changes examine every file. Does not suspend. */
void tls_expect_changes(struct skein_tls *tls);

#endif
