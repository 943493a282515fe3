/* SPDX-License-Identifier: Apache-2.0 */
#include "msg/transport/builtin.h"

#include <stdatomic.h>
#include <string.h>

#include "base/assert.h"
#include "base/options.h"
#include "core/process/plugin.h"
#include "obs/log.h"

#define REGISTERED_COUNT_MAX 64
#define SCHEME_BYTES_MAX 31
#define LETTERS "abcdefghijklmnopqrstuvwxyz"

/* Filled from the front and never emptied, so that neither a lookup nor a fork needs a lock. */
static const struct skein_msg_transport *_Atomic registered[REGISTERED_COUNT_MAX];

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
    char why[SKEIN_WHY_BYTES_MAX];
    const struct skein_msg_transport *const *table = plugin_load(&plugin, why, sizeof(why));
    if (!table)
        obs_log(OBS_ERROR, "msg", "WebSocket is not available", "fix=\"%s\"", why);
    return table ? table[secure] : NULL;
}

static bool
is_websocket(const char *scheme)
{
    return strcmp(scheme, "ws") == 0 || strcmp(scheme, "wss") == 0;
}

static const struct skein_msg_transport *
find_builtin(const char *scheme)
{
    for (size_t i = 0; i < BASE_COUNT_OF(transports); i++)
        if (strcmp(transports[i]->scheme, scheme) == 0)
            return transports[i];
    return NULL;
}

static const struct skein_msg_transport *
find_own(const char *scheme)
{
    return is_websocket(scheme) ? find_websocket(strcmp(scheme, "wss") == 0) : find_builtin(scheme);
}

bool
msg_transport_is_builtin(const struct skein_msg_transport *transport)
{
    return transport == find_own(transport->scheme);
}

const struct skein_msg_transport *
skein_msg_transport_find(const char *scheme)
{
    for (size_t i = 0; i < REGISTERED_COUNT_MAX; i++) {
        const struct skein_msg_transport *transport = atomic_load(&registered[i]);
        if (transport && strcmp(transport->scheme, scheme) == 0)
            return transport;
    }
    return find_own(scheme);
}

/* RFC 3986 section 3.1, in lower case. */
static bool
is_scheme(const char *text)
{
    return text && strspn(text, LETTERS) > 0 && strlen(text) <= SCHEME_BYTES_MAX &&
           !text[strspn(text, LETTERS "0123456789+-.")];
}

int
skein_msg_transport_register(const struct skein_msg_transport *transport)
{
    OPTIONS_CHECK(msg_transport, transport, NULL);
    if (!transport || !is_scheme(transport->scheme) ||
        (!transport->connect && !transport->listen) ||
        (transport->listen && (!transport->accept || !transport->close)))
        return -SKEIN_EINVALID;
    if (is_websocket(transport->scheme) || find_builtin(transport->scheme))
        return -SKEIN_EEXIST;
    for (size_t i = 0; i < REGISTERED_COUNT_MAX; i++) {
        const struct skein_msg_transport *holder = NULL;
        if (atomic_compare_exchange_strong(&registered[i], &holder, transport) ||
            holder == transport)
            return 0;
        if (strcmp(holder->scheme, transport->scheme) == 0)
            return -SKEIN_EEXIST;
    }
    return -SKEIN_ETOOBIG;
}
