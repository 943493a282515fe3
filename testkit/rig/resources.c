/* SPDX-License-Identifier: Apache-2.0 */
/* Ports and small disks for services. */
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <netinet/in.h>
#include <sys/file.h>
#include <sys/mount.h>
#include <unistd.h>

#include "testkit/rig/rig.h"
#include "testkit/system.h"

/* Blocks of ports lie below the kernel's ephemeral range, so that no outgoing connection takes the
 * port of a service that is down. A lock file keeps other rigs, and tests/harness, out. */
#define FIRST_PORT 10000
#define BLOCK_PORT_COUNT 250
#define BLOCK_COUNT 40
_Static_assert(RIG_SERVICE_COUNT_MAX <= BLOCK_PORT_COUNT / RIG_PORT_COUNT, "a block is enough");

static bool
can_bind(int type, uint16_t port)
{
    struct sockaddr_in addr = {AF_INET, htons(port), {htonl(INADDR_LOOPBACK)}};
    int fd = socket(AF_INET, type | SOCK_CLOEXEC, 0);
    setsockopt(fd, SOL_SOCKET, SO_REUSEADDR, &(int){type == SOCK_STREAM}, sizeof(int));
    bool taken =
        fd >= 0 && bind(fd, (struct sockaddr *)&addr, sizeof(addr)) < 0 && errno == EADDRINUSE;
    system_close(&fd);
    return !taken;
}

int
rig_reserve_ports(struct skein_rig *rig)
{
    for (int try = 0; try < BLOCK_COUNT; try++) {
        char path[64];
        int first = FIRST_PORT + (getpid() + try) % BLOCK_COUNT * BLOCK_PORT_COUNT;
        snprintf(path, sizeof(path), "/tmp/skein-test-ports-%d.lock", first);
        /* O_CREAT is refused on another user's file in /tmp. */
        int flags = O_RDONLY | O_CLOEXEC | O_NOFOLLOW | O_NONBLOCK, fd = open(path, flags);
        fd = fd >= 0 ? fd : open(path, flags | O_CREAT, 0644);
        bool free = fd >= 0 && flock(fd, LOCK_EX | LOCK_NB) == 0;
        for (int port = first; free && port < first + BLOCK_PORT_COUNT; port++)
            free = can_bind(SOCK_STREAM, (uint16_t)port) && can_bind(SOCK_DGRAM, (uint16_t)port);
        if (free) {
            rig->port_lock = fd;
            rig->first_port = (uint16_t)first;
            return 0;
        }
        system_close(&fd);
    }
    return -EADDRINUSE;
}

/* The mount exists only in a namespace that a descriptor keeps alive, so it cannot be left behind.
 */
static int
mount_disk(void *arg)
{
    struct service *service = arg;
    char size[48];
    snprintf(size, sizeof(size), "size=%" PRIu64 ",mode=0700", service->options.disk_bytes);
    bool ok =
        unshare(CLONE_NEWNS) == 0 && mount("none", "/", NULL, MS_REC | MS_SLAVE, NULL) == 0 &&
        mount("skein-rig", service->dir, "tmpfs", 0, size) == 0 &&
        (service->disk = open(service->dir, O_RDONLY | O_DIRECTORY | O_CLOEXEC)) >= 0 &&
        (service->mount_namespace = open("/proc/thread-self/ns/mnt", O_RDONLY | O_CLOEXEC)) >= 0;
    return ok ? 0 : -errno;
}

int
rig_create_disk(struct service *service)
{
    return system_call_apart(mount_disk, service);
}
