/* SPDX-License-Identifier: Apache-2.0 */
#ifndef TESTS_PORTS_H
#define TESTS_PORTS_H

#include <fcntl.h>
#include <netinet/in.h>
#include <stdint.h>
#include <sys/socket.h>
#include <unistd.h>

#include "base/assert.h"

/*
 * reserve_port - a TCP port on loopback that the test must know before its server listens. A socket
 * is bound to it and does not listen. So connections are refused, the server can listen there, and
 * the kernel gives the port to no other program meanwhile. **Returns** that socket, for close.
 */
static inline int
reserve_port(uint16_t *out_port)
{
    struct sockaddr_in addr = {.sin_family = AF_INET, .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
    socklen_t addr_bytes = sizeof addr;
    int fd = socket(AF_INET, SOCK_STREAM, 0);
    skein_assert(fd >= 0);
    fcntl(fd, F_SETFD, FD_CLOEXEC);
    int rc = setsockopt(fd, SOL_SOCKET, SO_REUSEADDR, &(int){1}, sizeof(int));
    if (rc == 0)
        rc = bind(fd, (struct sockaddr *)&addr, addr_bytes);
    if (rc == 0)
        rc = getsockname(fd, (struct sockaddr *)&addr, &addr_bytes);
    skein_assert(rc == 0);
    *out_port = ntohs(addr.sin_port);
    return fd;
}

#endif
