/* SPDX-License-Identifier: Apache-2.0 */
#ifndef HTTP_FRONT_VERDICTS_H
#define HTTP_FRONT_VERDICTS_H

#include "base/hash/table.h"
#include "http/exchange.h"

/* A shard's cache of whether NAME.gz has the contents of NAME (http/files/copy.h). It drops the
 * least recently used verdicts. Zeroed memory is an empty cache. */
struct http_verdicts {
    struct hash_table by_path;
    struct skein_list by_use; /* the least recently used first */
    size_t bytes;
};

/* The versions of the two files. A verdict holds for as long as neither changes. */
struct http_checked_copy {
    uint64_t source_ns, source_bytes, copy_ns, copy_bytes;
};

/* http_verdicts_find - **Returns** whether there is a verdict on this version of @path. */
bool http_verdicts_find(struct http_verdicts *verdicts, const char *path,
                        const struct http_checked_copy *version, bool *out_is_exact);
/* http_verdicts_add - replace the verdict on @path. The cache's size follows from the server's
 * @budget, and shrinks while requests need most of that. */
void http_verdicts_add(struct http_verdicts *verdicts, const char *path,
                       const struct http_checked_copy *version, bool is_exact,
                       const struct skein_budget *budget);
void http_verdicts_deinit(struct http_verdicts *verdicts);

#endif
