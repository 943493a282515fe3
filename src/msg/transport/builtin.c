/* SPDX-License-Identifier: Apache-2.0 */
#include "msg/transport/builtin.h"

#include <string.h>

#include "base/assert.h"
#include "core/process/plugin.h"
#include "obs/log.h"

static const struct skein_msg_transport *const transports[] = {
    &msg_transport_inproc, &msg_transport_ipc,     &msg_transport_tcp,
    &msg_transport_tls,    &msg_transport_tls_tcp, &msg_transport_quic,
    &msg_transport_tcp4,   &msg_transport_tcp6,    &msg_transport_abstract,
};

/* WebSocket brings HTTP and its libraries, which most messaging programs do not want. */
static const struct skein_msg_transport *
find_websocket(bool secure)
{
    static struct plugin plugin = PLUGIN("msg-ws", msg_websocket_transports);
    char why[256];
    const struct skein_msg_transport *const *table = plugin_load(&plugin, why, sizeof(why));
    if (!table)
        obs_log(OBS_ERROR, "msg", "WebSocket is not available", "fix=\"%s\"", why);
    return table ? table[secure] : NULL;
}

const struct skein_msg_transport *
skein_msg_transport_find(const char *scheme)
{
    for (size_t i = 0; i < BASE_COUNT_OF(transports); i++)
        if (strcmp(transports[i]->scheme, scheme) == 0)
            return transports[i];
    bool secure = strcmp(scheme, "wss") == 0;
    return secure || strcmp(scheme, "ws") == 0 ? find_websocket(secure) : NULL;
}
