/* SPDX-License-Identifier: Apache-2.0 */
#include "replica/send/send.h"

#include "replica/membership/indexes.h"
#include "replica/replica.h"
#include "replica/send/outbox.h"
#include "replica/state/replica.h"
#include "skein/shard.h"

/* A yield would come straight back to the driver, which has the highest priority. */
#define PAUSE_NS UINT64_C(200000)

enum notice { NOTICE_ENDED, NOTICE_BEGUN, NOTICE_INTERRUPT };

static bool
send_notice(struct host *host, const struct peer *peer, enum notice notice)
{
    struct wire_writer out = {0};
    if (peer->is_removed || !host->link_started)
        return false;
    wire_put_u8(&out, ENVELOPE_BEAT);
    wire_put_u8(&out, notice);
    int rc = outbox_send_ahead(host, peer->node, &out);
    wire_writer_deinit(&out);
    return rc == 0;
}

static void
set_active(struct host *host, bool is_active)
{
    host->pause.is_active = is_active;
    for (uint32_t i = 0; i < host->peer_count; i++)
        (void)send_notice(host, peer_at(host, i), is_active ? NOTICE_BEGUN : NOTICE_ENDED);
}

bool
pause_work(void *opaque)
{
    struct host *host = opaque;
    if (!host->pause.is_active)
        set_active(host, true);
    (void)!skein_sleep(skein_deadline_in(PAUSE_NS));
    /* One interruption ends one script, and the rest of its pipeline runs. */
    bool is_interrupted = host->pause.is_interrupted;
    host->pause.is_interrupted = false;
    return is_interrupted;
}

void
pause_end(struct host *host)
{
    if (!host->pause.is_active)
        return;
    skein_assert(!host->pause.is_interrupted);
    set_active(host, false);
    skein_wake_all(&host->pause.ended);
}

void
pause_on_beat(struct host *host, uint32_t from, struct bytes message)
{
    struct peer *peer = message.count == 2 ? host_peer(host, from) : NULL;
    if (peer && message.data[1] == NOTICE_INTERRUPT)
        host->pause.is_interrupted = host->pause.is_active;
    else if (peer)
        peer->pauses = message.data[1] == NOTICE_BEGUN;
}

bool
replica_interrupt(struct replica *replica)
{
    struct host *host = replica->host;
    bool found = host->pause.is_interrupted = host->pause.is_active;
    for (uint32_t i = 0; i < host->peer_count; i++) {
        const struct peer *peer = peer_at(host, i);
        /* The notice of the end may have been lost. */
        if (peer->pauses && skein_now_ns() < peer->busy_until_ns)
            found |= send_notice(host, peer, NOTICE_INTERRUPT);
    }
    return found;
}
