/* SPDX-License-Identifier: Apache-2.0 */
#ifndef HTTP_FILES_COPY_H
#define HTTP_FILES_COPY_H

#include "core/io/file.h"
#include "skein/http.h"

/*
 * http_copy_is_exact - whether the open file @handle, which @copy describes, is the gzip form of
 * the file @path, which @source describes. It compares the contents, and the shard remembers the
 * answer until the size or time of either file changes. It suspends. An error counts as false.
 */
bool http_copy_is_exact(struct skein_http_exchange *x, const char *path,
                        const struct storage_version *source, int handle,
                        const struct storage_version *copy);

#endif
