/* SPDX-License-Identifier: Apache-2.0 */
#ifndef MSG_TRANSPORT_QUIC_H
#define MSG_TRANSPORT_QUIC_H

#include "skein/stream.h"

/*
 * msg_quic_abort_if_unread - prepare to close @stream, by aborting its connection if it has unread
 * input, as TCP does, or if the caller @has_refused some. Does nothing for a stream of another
 * transport, or while output is still unacknowledged, because an abort would lose that output. Runs
 * in a fiber and may suspend.
 */
void msg_quic_abort_if_unread(struct skein_stream *stream, bool has_refused);

#endif
