/* SPDX-License-Identifier: Apache-2.0 */
#ifndef SKEIN_UNSTABLE_FILES_H
#define SKEIN_UNSTABLE_FILES_H

#include <stdbool.h>
#include <stddef.h>

#include "skein/error.h"

#ifdef __cplusplus
extern "C" {
#endif

/* Reading an operator's files, for skein-etcd. Any release may change or remove these calls. */

/*
 * skein_file_first_line - copy the first line of a text file to @out_line, without its line end and
 * without a byte order mark, of which @out_had_mark tells. Suspends.
 * **Returns** 0; -SKEIN_EFORMAT if it is UTF-16; -SKEIN_ETOOBIG if the file would not fit in
 * @capacity bytes; an error of skein_file_load.
 */
int skein_file_first_line(const char *path, char *out_line, size_t capacity, bool *out_had_mark,
                          char out_why[SKEIN_WHY_BYTES_MAX]) SKEIN_MUST_CHECK;

/*
 * skein_certificate_common_name - copy the common name of the first certificate in a file of PEM or
 * DER. Suspends.
 * **Returns** 0; -SKEIN_EFORMAT if there is no such name that fits; -EOPNOTSUPP in a build without
 * TLS; an error of skein_file_load.
 */
int skein_certificate_common_name(const char *path, char *out_name,
                                  size_t capacity) SKEIN_MUST_CHECK;

#ifdef __cplusplus
}
#endif

#endif
