/* SPDX-License-Identifier: Apache-2.0 */
#ifndef SHIPPING_SHA256_H
#define SHIPPING_SHA256_H

#include <stddef.h>

#define SHA256_TEXT_BYTES 65u

/* sha256_text - as sha256sum prints it. The file `cursor` has this checksum also in a build without
 * GnuTLS. Anything that concerns security uses net/identity/digest.h. */
const char *sha256_text(const void *data, size_t count, char out[SHA256_TEXT_BYTES]);

#endif
