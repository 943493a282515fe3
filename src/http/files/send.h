/* SPDX-License-Identifier: Apache-2.0 */
#ifndef HTTP_FILES_SEND_H
#define HTTP_FILES_SEND_H

#include "skein/file.h"
#include "skein/http_middleware.h"

/* http_file_send - answer with the file at @path, which @stat describes. `root` of @options is not
 * used. If the file cannot be opened, it returns that error and leaves the response untouched. */
int http_file_send(struct skein_http_exchange *x, const char *path, const struct skein_stat *stat,
                   const struct skein_http_send_file_options *options) SKEIN_MUST_CHECK;

#endif
