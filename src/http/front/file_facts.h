/* SPDX-License-Identifier: Apache-2.0 */
#ifndef HTTP_FRONT_FILE_FACTS_H
#define HTTP_FRONT_FILE_FACTS_H

#include "base/hash/table.h"
#include "http/exchange.h"

/* A shard's cache of what it has learned by reading static files. It drops the least recently used
 * facts. Zeroed memory is an empty cache. */
struct http_file_facts {
    struct hash_table by_path;
    struct skein_list by_use; /* the least recently used first */
    size_t bytes;
};

enum http_fact_kind {
    HTTP_FACT_EXACT_COPY, /* whether NAME.gz has the contents of NAME (http/files/copy.h) */
    HTTP_FACT_CHECKSUM    /* of a file's contents, for its ETag */
};

struct http_fact_key {
    enum http_fact_kind kind;
    const char *path;
    /* Attributes of the files that were read. A fact holds for as long as none of them changes. */
    uint64_t version[4];
};

/* http_facts_find - **Returns** whether the fact is known for this version. */
bool http_facts_find(struct http_file_facts *facts, const struct http_fact_key *key,
                     uint32_t *out_value);
/* http_facts_add - replace the fact of that kind and path. The cache's size follows from the
 * server's @budget, and shrinks while requests need most of that. */
void http_facts_add(struct http_file_facts *facts, const struct http_fact_key *key, uint32_t value,
                    const struct skein_budget *budget);
void http_facts_deinit(struct http_file_facts *facts);

#endif
