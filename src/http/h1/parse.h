/* SPDX-License-Identifier: Apache-2.0 */
#ifndef HTTP_H1_PARSE_H
#define HTTP_H1_PARSE_H

#include "http/exchange.h"

/*
 * The syntax of HTTP/1.1 (RFC 9112), without I/O. A head is parsed where it lies: names are put in
 * lower case and strings get their NUL in place. Whatever two parsers could frame differently is
 * refused, because that is how requests are smuggled past a proxy.
 */

struct h1_head {
    const char *method, *target, *host; /* of a request; host may be NULL */
    int version, status;
    uint64_t length; /* or HTTP_LENGTH_UNKNOWN */
    bool chunked, close, keep_alive, wants_continue;
};

/* h1_head_bytes - the length of the head at @data, or 0 if it is incomplete. *@scanned begins at 0
 * and saves a repeated call from starting over. */
size_t h1_head_bytes(const char *data, size_t count, size_t *scanned);

/* Each takes a complete head and fills @fields up to its capacity. A response is @bodiless if
 * its request rules a body out, as HEAD does.
 * **Returns** 0, or the status with which a server refuses the message. */
int h1_parse_request(char *data, size_t bytes, bool lenient, struct http_fields *fields,
                     struct h1_head *out_head);
int h1_parse_response(char *data, size_t bytes, bool bodiless, struct http_fields *fields,
                      struct h1_head *out_head);
int h1_parse_trailers(char *data, size_t bytes, bool sloppy, struct http_fields *fields);

/*
 * h1_repair_fields - rewrite a response's sloppy field lines, from @at to the @end of its head, so
 * that they parse: unfold lines, drop those that are no field, and blank control characters.
 * **Returns** the new end; NULL if a damaged line may have been meant to frame the body.
 */
char *h1_repair_fields(char *at, const char *end);

enum h1_chunk_state {
    H1_CHUNK_START,
    H1_CHUNK_SIZE,
    H1_CHUNK_SPACE,
    H1_CHUNK_EXTENSION,
    H1_CHUNK_SIZE_LF,
    H1_CHUNK_DATA, /* the caller takes `left` bytes and counts them down */
    H1_CHUNK_DATA_LF,
    H1_CHUNK_TRAILERS
};

/* The chunked coding. Zeroed is the start. */
struct h1_chunks {
    enum h1_chunk_state state;
    uint64_t left;
    uint32_t overhead_bytes;
    bool sloppy; /* of a response: allow bare line feeds, and blanks around a size */
};

/* h1_chunks_step - consume framing until data or the trailers come next.
 * **Returns** the number of bytes consumed; -SKEIN_EPROTO. */
ssize_t h1_chunks_step(struct h1_chunks *chunks, const char *data, size_t count);

#endif
