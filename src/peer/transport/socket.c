/* SPDX-License-Identifier: Apache-2.0 */
/* What the kernel can tell about the peer of a socket. */
#include "peer/transport/link_tcp.h"

#include <errno.h>

#include "base/assert.h"
#include "base/mutation.h"
#include "peer/durations.h"
#include "skein/error.h"
#include "skein/net.h"

/*
 * Enables keepalives and a user timeout. A peer that loses power or is cut off does not close its
 * connection. TCP would otherwise retry for a quarter of an hour, and stall long after the network
 * has recovered.
 */
void
link_watch(int handle)
{
    static const struct skein_socket_option options[] = {
        {SKEIN_SOCKET_USER_TIMEOUT_MS, PEER_DEAD_NS / MS_NS},
        {SKEIN_SOCKET_KEEPALIVE_IDLE_S, PEER_TCP_IDLE_NS / SECOND_NS},
        {SKEIN_SOCKET_KEEPALIVE_INTERVAL_S, PEER_TCP_PROBE_NS / SECOND_NS},
        {SKEIN_SOCKET_KEEPALIVE, 1}};
    if (mutation_on(MUTATION_DEAD_CONNECTION_KEPT))
        return;
    for (size_t i = 0; handle >= 0 && i < BASE_COUNT_OF(options); i++)
        (void)!skein_net_set(handle, options[i].name, options[i].value);
}

bool
link_is_hang_up(int error)
{
    if (mutation_on(MUTATION_HANG_UP_IGNORED))
        return false;
    return error == -SKEIN_EEOF || error == -ECONNRESET || error == -EPIPE ||
           error == -ECONNREFUSED;
}
