/* SPDX-License-Identifier: Apache-2.0 */
#ifndef HTTP_WS_DEFLATE_H
#define HTTP_WS_DEFLATE_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <sys/types.h>

/*
 * permessage-deflate (RFC 7692). Skein compresses each message on its own and asks its clients to
 * do the same. That costs some ratio, but an idle connection holds no zlib state, a broadcast is
 * compressed once, and one message's size reveals nothing about another's content.
 */

/* ws_deflate_available - false in a build without zlib. */
bool ws_deflate_available(void);

/* ws_deflate - compress a message into @out, which has room for @count bytes.
 * Returns the compressed size, or 0 if the message should be sent as it is. */
size_t ws_deflate(const void *data, size_t count, int window_bits, uint8_t *out);

struct ws_inflater;

/* ws_inflater_open - NULL if memory ran out. */
struct ws_inflater *ws_inflater_open(void);
void ws_inflater_close(struct ws_inflater *inflater);

/*
 * ws_inflate - decompress from *@data, which is advanced, into @out. More output may follow if it
 * fills @capacity. Returns the number of bytes written; -SKEIN_EPROTO; -SKEIN_ENOMEM.
 */
ssize_t ws_inflate(struct ws_inflater *inflater, const uint8_t **data, size_t *count, uint8_t *out,
                   size_t capacity);

/* ws_inflater_end_message - prepare for the next message, which may refer back to this one. */
void ws_inflater_end_message(struct ws_inflater *inflater);

#endif
