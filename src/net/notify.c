/* SPDX-License-Identifier: Apache-2.0 */
#include "net/notify.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "obs/log.h"
#include "skein/file.h"
#include "skein/net.h"

static int
send_state(const char *path, const char *state)
{
    const struct skein_endpoint unnamed = {.is_unix = true};
    struct skein_endpoint manager = unnamed;
    if (strlen(path) >= sizeof(manager.unix_addr.path))
        return -ENAMETOOLONG;
    memcpy(manager.unix_addr.path, path, strlen(path) + 1);
    int handle = skein_datagram_open(&unnamed, &manager, NULL);
    if (handle < 0)
        return handle;
    struct iovec text = {(void *)(uintptr_t)state, strlen(state)};
    struct skein_datagram datagram = {.iov = &text, .iov_count = 1};
    int rc = skein_datagram_send(handle, &datagram, 1, skein_deadline_in(1000000000));
    skein_close(handle);
    return rc;
}

void
notify_manager(const char *state)
{
    const char *path = getenv("NOTIFY_SOCKET");
    int rc = path && *path ? send_state(path, state) : 0;
    if (rc < 0)
        obs_log(OBS_WARN, "serve", "cannot notify the service manager", "state=%s error=%s", state,
                skein_error_name(rc));
}
