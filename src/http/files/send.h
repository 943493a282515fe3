/* SPDX-License-Identifier: Apache-2.0 */
#ifndef HTTP_FILES_SEND_H
#define HTTP_FILES_SEND_H

#include "skein/file.h"
#include "skein/http_middleware.h"

/* Which compressed copies may be sent in place of a file. */
enum http_copies {
    HTTP_COPIES_NONE,
    HTTP_COPIES_VERIFIED, /* NAME.gz, if it has the same contents */
    HTTP_COPIES_TRUSTED   /* NAME.br and NAME.gz, whatever they contain */
};

/* http_file_send - answer with the file at @path. A `root` in @options is already part of @path,
 * and `precompressed` is not used. If the file cannot be opened, it returns that error, or -EISDIR,
 * and leaves the response untouched. */
int http_file_send(struct skein_http_exchange *x, const char *path,
                   const struct skein_http_send_file_options *options,
                   enum http_copies copies) SKEIN_MUST_CHECK;

#endif
