/* SPDX-License-Identifier: Apache-2.0 */
#ifndef PEER_PREVIOUS_HANDSHAKE_H
#define PEER_PREVIOUS_HANDSHAKE_H

#include "base/assert.h"
#include "base/wire.h"

/*
 * The handshakes of release 0.10.0 for shards and for pings (peer/previous/handshake.c). They take
 * and give the values of the one handshake. Between members, that release speaks its version 5.
 */

struct mesh;
struct peer_answer;
struct peer_conn;
struct peer_dial;
struct peer_greeting;

/* previous_greeting_decode - as peer_greeting_decode, for the rest of a frame whose magic is
 * followed by the byte @protocol. */
int previous_greeting_decode(uint8_t protocol, struct wire_reader *in, bool is_keyed,
                             struct peer_greeting *out_greeting) SKEIN_MUST_CHECK;
int previous_send_answer(struct peer_conn *conn, const struct peer_greeting *greeting,
                         const struct peer_answer *answer, uint64_t deadline_ns) SKEIN_MUST_CHECK;

/* previous_redial - replace the socket *@handle by a new one to the peer of @dial. */
int previous_redial(int *handle, const struct peer_dial *dial) SKEIN_MUST_CHECK;
/* previous_greet - as peer_conn_greet, on a new stream, after that has returned PEER_UNANSWERED. */
int previous_greet(struct peer_conn *conn, struct peer_dial *dial) SKEIN_MUST_CHECK;
/* previous_connect - the same for @mesh, after @failure_count failures in a row. It opens the new
 * stream itself. */
int previous_connect(struct mesh *mesh, struct peer_conn *conn, struct peer_dial *dial,
                     uint32_t failure_count) SKEIN_MUST_CHECK;

void previous_mesh_open(struct mesh *mesh);
void previous_mesh_close(struct mesh *mesh);

#endif
