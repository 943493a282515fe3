/* SPDX-License-Identifier: Apache-2.0 */
#ifndef KV_RESP_REPLY_H
#define KV_RESP_REPLY_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/bytes.h"
#include "skein/error.h"

/*
 * The parser of RESP2 and RESP3 replies: pure, in two passes.
 *
 *   bytes --> kv_reply_scan: where does one whole reply end? (incremental) --> kv_reply_build
 *
 * Nothing is allocated before all of the reply has been received, so what a server claims costs
 * nothing. Limits: arrays nest at most KV_REPLY_DEPTH_MAX deep; a reply has at most the given
 * bytes. The client library builds its public form of a reply from the same tokens.
 */

#define KV_REPLY_DEPTH_MAX 32

enum kv_reply_type {
    KV_REPLY_SIMPLE,
    KV_REPLY_ERROR,
    KV_REPLY_INTEGER,
    KV_REPLY_BULK,
    KV_REPLY_NULL,
    KV_REPLY_ARRAY
};

struct kv_reply {
    enum kv_reply_type type;
    int64_t integer;
    struct bytes text;         /* SIMPLE, ERROR (without the dash), BULK */
    struct kv_reply *elements; /* ARRAY */
    size_t element_count;
};
void kv_reply_deinit(struct kv_reply *reply);

/* One element, without its children. */
struct kv_reply_token {
    char kind;
    const char *text;
    size_t bytes;
    int64_t number; /* an integer, a boolean, a length, or the number of children; -1: null */
    bool is_aggregate;
};
/* kv_reply_next - the element at *@position, which moves on, of a reply that was scanned. */
struct kv_reply_token kv_reply_next(const void *data, size_t count, size_t *position);

/* Zeroed: at the start of a reply. */
struct kv_reply_scan {
    /* Also accept RESP3, except streamed strings, and any depth. kv_reply_build takes neither. */
    bool resp3;
    bool is_too_deep; /* to be built */
    size_t position;
    size_t scanned;                    /* no newline before here */
    size_t element_count;              /* that were announced as children */
    uint32_t depth;                    /* aggregates that are open */
    uint32_t left[KV_REPLY_DEPTH_MAX]; /* elements to come, of each */
};

/*
 * kv_reply_scan - look for the end of the reply that starts at @data; call again with more bytes.
 * **Returns** 1: it ends at @scan->position; 0: more bytes are needed; -SKEIN_EPROTO;
 * -SKEIN_ETOOBIG: larger than @reply_bytes_max.
 */
int kv_reply_scan(struct kv_reply_scan *scan, const uint8_t *data, size_t count,
                  size_t reply_bytes_max) SKEIN_MUST_CHECK;

/*
 * kv_reply_build - the reply in the @count bytes that kv_reply_scan accepted.
 * **Ownership**: kv_reply_deinit frees @out_reply. **Returns** 0 or -SKEIN_ENOMEM.
 */
int kv_reply_build(const uint8_t *data, size_t count, struct kv_reply *out_reply) SKEIN_MUST_CHECK;

#endif
