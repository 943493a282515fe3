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

/* net_host_source_toward - the address from which the kernel would send to @addr.
 * **Returns** 0, or -errno. */
static inline int
net_host_source_toward(struct skein_addr addr, struct skein_addr *out_source)
{
    struct skein_endpoint local = {.addr = {.ip = {[10] = 0xff, 0xff}}};
    if (memcmp(local.addr.ip, addr.ip, 12) != 0) /* IPv6 */
        local.addr = (struct skein_addr){0};
    int handle = skein_datagram_open(&local, &(struct skein_endpoint){.addr = addr}, NULL);
    if (handle < 0)
        return handle;
    int rc = skein_net_local(handle, &local);
    skein_close(handle);
    if (rc == 0)
        *out_source = local.addr;
    return rc;
}

/* net_host_lacks_route - whether the kernel says that it has no route to @addr. */
static inline bool
net_host_lacks_route(struct skein_addr addr)
{
    int rc = net_host_source_toward(addr, &addr);
    return rc == -ENETUNREACH || rc == -EADDRNOTAVAIL;
}

#endif
