/* SPDX-License-Identifier: Apache-2.0 */
#ifndef NET_ADDR_NAME_H
#define NET_ADDR_NAME_H

#include "net/addr.h"

/*
 * net_addr_parse_name - as net_addr_parse, and "host:port" too, preferring IPv4. This is for a
 * program's own settings, which are read before a shard exists: it blocks the thread, and is not
 * thread-safe. Each name is resolved once, so reading the settings again later does not block.
 */
int net_addr_parse_name(const char *text, struct skein_addr *out_addr,
                        char out_why[128]) SKEIN_MUST_CHECK;

#endif
