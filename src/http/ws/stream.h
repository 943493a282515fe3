/* SPDX-License-Identifier: Apache-2.0 */
#ifndef HTTP_WS_STREAM_H
#define HTTP_WS_STREAM_H

#include "skein/websocket.h"

/* ws_stream_of_records - like skein_ws_stream, but message boundaries are kept: in the stream each
 * message follows its length, as a big-endian 64-bit number. */
struct skein_stream *ws_stream_of_records(struct skein_ws *ws);

/* ws_meter - make a read return -SKEIN_EAGAIN when an unfinished message exceeds @bytes, and again
 * each time that it has doubled, so that the reader can account for that memory. */
void ws_meter(struct skein_ws *ws, size_t bytes);

#endif
