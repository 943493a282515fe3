/* SPDX-License-Identifier: Apache-2.0 */
#ifndef DB_REDIS_DIAL_H
#define DB_REDIS_DIAL_H

#include "skein/stream.h"

/*
 * redis_dial - connect and log in to the server at @url, as skein_redis_open does, and hand over
 * the connection. It is for conversations that the client cannot hold, such as replication.
 * Unless @port is 0, it dials that port of @host instead; an empty @host is the URL's first. That
 * server's certificate must be valid for @host, for @alias ("": none), or for the URL's first host.
 * **Returns** as skein_redis_open.
 */
int redis_dial(struct skein_stream **out_stream, const char *url, const char *host, uint16_t port,
               const char *alias, char out_why[256], uint64_t deadline_ns) SKEIN_MUST_CHECK;

#endif
