/* SPDX-License-Identifier: Apache-2.0 */
#ifndef NET_LOCAL_ADDR_H
#define NET_LOCAL_ADDR_H

#include <errno.h>
#include <string.h>

#include "skein/file.h"
#include "skein/net.h"

/* Questions about this host's network. They may suspend, and send no packet. */

/* net_host_lacks_addr - whether the kernel says that no interface has the address of @addr. */
static inline bool
net_host_lacks_addr(struct skein_addr addr)
{
    addr.port = 0;
    int handle = skein_datagram_open(&(struct skein_endpoint){.addr = addr}, NULL, NULL);
    if (handle >= 0)
        skein_close(handle);
    return handle == -EADDRNOTAVAIL;
}

/* net_host_lacks_route - whether the kernel says that it has no route to @addr. */
static inline bool
net_host_lacks_route(struct skein_addr addr)
{
    struct skein_endpoint any = {.addr = {.ip = {[10] = 0xff, 0xff}}};
    if (memcmp(any.addr.ip, addr.ip, 12) != 0) /* IPv6 */
        any.addr = (struct skein_addr){0};
    int handle = skein_datagram_open(&any, &(struct skein_endpoint){.addr = addr}, NULL);
    if (handle >= 0)
        skein_close(handle);
    return handle == -ENETUNREACH || handle == -EADDRNOTAVAIL;
}

#endif
