/* SPDX-License-Identifier: Apache-2.0 */
#include "msg/transport/builtin.h"

#include <string.h>

#include "base/assert.h"

static const struct skein_msg_transport *const transports[] = {
    &msg_transport_ws,   &msg_transport_wss,  &msg_transport_inproc,   &msg_transport_ipc,
    &msg_transport_tcp,  &msg_transport_tls,  &msg_transport_tls_tcp,  &msg_transport_quic,
    &msg_transport_tcp4, &msg_transport_tcp6, &msg_transport_abstract,
};

const struct skein_msg_transport *
skein_msg_transport_find(const char *scheme)
{
    for (size_t i = 0; i < BASE_COUNT_OF(transports); i++)
        if (strcmp(transports[i]->scheme, scheme) == 0)
            return transports[i];
    return NULL;
}
