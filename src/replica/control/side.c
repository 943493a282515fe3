/* SPDX-License-Identifier: Apache-2.0 */
/* ENVELOPE_SIDE: u8 kind | 16 bytes cluster id | bytes that only the management layer reads. */
#include <string.h>

#include "replica/control.h"
#include "replica/control/internal.h"
#include "replica/send/outbox.h"
#include "replica/state/replica.h"

#define HEAD_BYTES ENVELOPE_SIDE_HEADER_BYTES

bool
control_side_listen(struct replica *replica, control_side_handler *handler, void *owner)
{
    if (handler && replica->host->on_side)
        return false;
    replica->host->on_side = handler;
    replica->host->side_owner = owner;
    return true;
}

bool
control_side_send(struct replica *replica, uint32_t node, const void *data, size_t count)
{
    struct host *host = replica->host;
    const struct peer *peer = host_peer(host, node);
    struct wire_writer out = {0};
    if (!peer || peer->edition.log < REPLICA_EDITION_CONTROL || count > CONTROL_SIDE_BYTES_MAX ||
        host->failure || host->ending || !host->link->ops->connected(host->link, node))
        return false;
    wire_put_u8(&out, ENVELOPE_SIDE);
    wire_put_raw(&out, host->identity.map.cluster, 16);
    wire_put_raw(&out, data, count);
    int rc = outbox_send_writer(host, node, &out);
    wire_writer_deinit(&out);
    return rc == 0;
}

void
control_side_listen_for_service(struct replica *replica, control_side_handler *handler, void *owner)
{
    replica->host->on_service = handler;
    replica->host->service_owner = owner;
}

void
control_side_on_message(struct host *host, uint32_t from, struct bytes message)
{
    if (message.count < HEAD_BYTES || message.count > HEAD_BYTES + CONTROL_SIDE_BYTES_MAX) {
        host->counters.undecodable_dropped++;
        return;
    }
    if (memcmp(message.data + 1, host->identity.map.cluster, 16) != 0)
        return;
    struct bytes body = bytes_borrow(message.data + HEAD_BYTES, message.count - HEAD_BYTES);
    if (host->on_service && body.count > 0 && body.data[0] == CONTROL_SIDE_SERVICE)
        host->on_service(host->service_owner, from, body);
    else if (host->on_side)
        host->on_side(host->side_owner, from, body);
}
