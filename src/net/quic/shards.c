/* SPDX-License-Identifier: Apache-2.0 */
/* Lets several shards share one port. The kernel picks a socket by the sender's address, so after a
 * migration, and for dialed connections, packets may arrive at another shard than their owner. */
#include "base/usage.h"
#include "core/stand_in.h"
#include "net/quic/internal.h"
#include "skein/call.h"

#define SHARD_COUNT_MAX 256 /* a connection ID has one byte for the shard */

struct skein_quic_shards {
    uint64_t magic; /* detects misuse of the handle (base/usage.h) */
    uint8_t secret[DIGEST_BYTES], retry_secret[DIGEST_BYTES];
    /* Distinguishes the endpoints of this object from those of an earlier object at the same
     * address. */
    uint64_t id;
};

struct member {
    uint64_t shards_id;
    struct skein_shard *shard;
    struct skein_quic *quic;
    struct member *next;
};

/* The endpoints on this thread that share a port with other shards. A packet from another shard
 * finds its endpoint here by id. It cannot carry a pointer, because the endpoints and their
 * skein_quic_shards may be freed while it is in transit. */
static __thread struct member *members;

struct forward {
    struct skein_message message;
    uint64_t shards_id;
    struct quic_route route;
    size_t bytes;
    uint8_t data[];
};

struct skein_quic_shards *
skein_quic_shards_open(void)
{
    struct skein_quic_shards *shards = mem_alloc(sizeof(*shards));
    skein_entropy(shards, sizeof(*shards));
    OBJECT_OPEN(shards);
    return shards;
}

void
skein_quic_shards_close(struct skein_quic_shards *shards)
{
    OBJECT_CHECK_OR_NULL(shards);
    if (!shards)
        return;
    OBJECT_CLOSE(shards);
    mem_free(shards);
}

static struct member **
find(uint64_t shards_id)
{
    struct member **at = &members;
    while (*at && ((*at)->shards_id != shards_id || (*at)->shard != skein_shard_current()))
        at = &(*at)->next;
    return at;
}

/* Unlinks the member when a simulated machine crashes, because the crash frees the member's memory
 * while this thread's list lives on. */
static void
drop_member(void *member)
{
    struct member **at = &members;
    while (*at != member)
        at = &(*at)->next;
    *at = (*at)->next;
}

int
quic_shards_join(struct skein_quic *quic)
{
    const struct skein_quic_shards *shards = quic->options.shards;
    if (skein_shard_count() > SHARD_COUNT_MAX || *find(shards->id))
        return -SKEIN_EINVALID;
    memcpy(quic->secret, shards->secret, sizeof(quic->secret));
    memcpy(quic->retry_secret, shards->retry_secret, sizeof(quic->retry_secret));
    if (skein_shard_count() == 1)
        return 0;
    struct member *member = mem_alloc(sizeof(*member));
    *member = (struct member){shards->id, quic->shard, quic, members};
    members = member;
    if (stand_in)
        stand_in->ops->on_crash(drop_member, member);
    return 0;
}

void
quic_shards_leave(struct skein_quic *quic)
{
    struct member **at = find(quic->options.shards->id), *member = *at;
    if (!member || member->quic != quic)
        return;
    *at = member->next;
    if (stand_in)
        stand_in->ops->forget_crash(member);
    mem_free(member);
}

static void
on_forwarded(struct skein_message *message)
{
    struct forward *forward = BASE_CONTAINER_OF(message, struct forward, message);
    struct member *member = *find(forward->shards_id);
    if (!member)
        return;
    member->quic->now_ns = skein_now_ns();
    quic_receive(member->quic, &forward->route, forward->data, forward->bytes);
}

static void
on_returned(struct skein_message *message)
{
    mem_free(BASE_CONTAINER_OF(message, struct forward, message));
}

void
quic_shards_forward(struct skein_quic *quic, unsigned shard, const struct quic_route *route,
                    const uint8_t *data, size_t count)
{
    struct forward *forward = mem_try_alloc(sizeof(*forward) + count);
    if (forward) {
        *forward =
            (struct forward){{on_forwarded, on_returned}, quic->options.shards->id, *route, count};
        memcpy(forward->data, data, count);
    }
    if (forward && skein_send(shard, &forward->message) == 0) {
        quic->stats.forwarded_packet_count++;
        return;
    }
    quic->stats.overflow_packet_count++;
    mem_free(forward);
}
