/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The member list and its events as the program sees them. A node's metadata is
 *
 *   u8 flags | u8 expected founders | name, NUL | zone, NUL | tags, NUL
 */
#include <stdio.h>

#include "base/usage.h"
#include "base/text/utf8.h"
#include "cluster/gossip/node/node.h"

#define FLAG_WITNESS 1u
#define FLAG_FORMED 2u
#define EVENTS_MAX 1024u

_Static_assert(2 + 2 * SKEIN_CLUSTER_NAME_BYTES + SKEIN_CLUSTER_TAGS_BYTES <= GOSSIP_META_BYTES_MAX,
               "the metadata fits into a record");
_Static_assert((int)SKEIN_CLUSTER_LEFT == (int)GOSSIP_LEFT &&
                   (int)SKEIN_CLUSTER_ON_LEFT == (int)GOSSIP_ON_LEFT &&
                   SKEIN_CLUSTER_BROADCAST_BYTES_MAX == GOSSIP_BROADCAST_BYTES_MAX,
               "the public values are those of the machine");

struct queued_event {
    struct skein_list link;
    struct skein_cluster_event event;
};

bool
cluster_is_text(const char *text, size_t capacity)
{
    size_t count = strnlen(text, capacity);
    for (size_t i = 0; i < count; i++)
        if ((uint8_t)text[i] < ' ' || text[i] == 0x7f)
            return false;
    return count < capacity && utf8_valid(text, count);
}

static void
get_text(struct wire_reader *in, char *out_text, size_t capacity)
{
    size_t count = wire_left(in) ? strnlen((const char *)in->at, wire_left(in)) : 0;
    const char *text = (const char *)wire_get_raw(in, count + 1);
    if (text && cluster_is_text(text, capacity))
        memcpy(out_text, text, count + 1);
}

void
cluster_describe(const struct gossip_node *member, struct cluster_meta *out_meta)
{
    struct wire_reader in = wire_reader_of(member->meta, member->meta_bytes);
    uint8_t flags = wire_get_u8(&in);
    *out_meta = (struct cluster_meta){.member = {.id = member->id,
                                                 .addr = member->addr,
                                                 .state = (enum skein_cluster_state)member->state,
                                                 .witness = flags & FLAG_WITNESS},
                                      .expect_count = wire_get_u8(&in),
                                      .formed = flags & FLAG_FORMED};
    get_text(&in, out_meta->member.name, sizeof out_meta->member.name);
    get_text(&in, out_meta->member.zone, sizeof out_meta->member.zone);
    get_text(&in, out_meta->member.tags, sizeof out_meta->member.tags);
}

void
cluster_announce(struct skein_cluster *cluster)
{
    const struct skein_cluster_member *self = &cluster->self.member;
    struct wire_writer out = {0};
    wire_put_u8(&out,
                (self->witness ? FLAG_WITNESS : 0) | (cluster->self.formed ? FLAG_FORMED : 0));
    wire_put_u8(&out, (uint8_t)cluster->self.expect_count);
    wire_put_raw(&out, self->name, strlen(self->name) + 1);
    wire_put_raw(&out, self->zone, strlen(self->zone) + 1);
    wire_put_raw(&out, self->tags, strlen(self->tags) + 1);
    gossip_set_self(cluster->gossip, &self->addr, bytes_borrow(out.data, out.count));
    wire_writer_deinit(&out);
    cluster_wake(cluster);
    skein_wake_all(&cluster->senders);
}

static struct skein_cluster_member
public_member(const struct gossip_node *member)
{
    struct cluster_meta meta;
    cluster_describe(member, &meta);
    return meta.member;
}

size_t
skein_cluster_members(struct skein_cluster *cluster, struct skein_cluster_member *out_members,
                      size_t count_max)
{
    OBJECT_CHECK(cluster);
    OWNER_CHECK(cluster->shard);
    uint32_t count = gossip_count(cluster->gossip);
    for (uint32_t i = 0; i < count && i < count_max; i++)
        out_members[i] = public_member(gossip_at(cluster->gossip, i));
    return count;
}

int
skein_cluster_find(struct skein_cluster *cluster, const struct skein_public_key *id,
                   struct skein_cluster_member *out_member)
{
    OBJECT_CHECK(cluster);
    OWNER_CHECK(cluster->shard);
    const struct gossip_node *member = gossip_find(cluster->gossip, id);
    if (!member)
        return -SKEIN_ENOTFOUND;
    *out_member = public_member(member);
    return 0;
}

bool
skein_cluster_has_tag(const struct skein_cluster_member *member, const char *tag)
{
    size_t wanted = strlen(tag);
    for (const char *at = member->tags; wanted && *at;) {
        at += strspn(at, ", ");
        size_t count = strcspn(at, ","), trimmed = count;
        while (trimmed && at[trimmed - 1] == ' ')
            trimmed--;
        if (trimmed >= wanted && memcmp(at, tag, wanted) == 0 &&
            (trimmed == wanted || at[wanted] == '='))
            return true;
        at += count;
    }
    return false;
}

int
skein_cluster_set_tags(struct skein_cluster *cluster, const char *tags)
{
    OBJECT_CHECK(cluster);
    OWNER_CHECK(cluster->shard);
    if (!cluster_is_text(tags, SKEIN_CLUSTER_TAGS_BYTES))
        return -SKEIN_EINVALID;
    if (strcmp(tags, cluster->self.member.tags) == 0)
        return 0;
    snprintf(cluster->self.member.tags, SKEIN_CLUSTER_TAGS_BYTES, "%s", tags);
    cluster_announce(cluster);
    return 0;
}

static struct skein_cluster_event *
add_event(struct skein_cluster *cluster, enum skein_cluster_event_kind kind)
{
    if (cluster->event_count == EVENTS_MAX) {
        mem_free(LIST_ENTRY(list_pop_front(&cluster->events), struct queued_event, link));
        cluster->event_count--;
        cluster->missed_count++;
    }
    struct queued_event *queued = mem_zalloc(sizeof *queued);
    queued->event.kind = kind;
    list_push_back(&cluster->events, &queued->link);
    cluster->event_count++;
    skein_wake_all(&cluster->event_wake);
    return &queued->event;
}

void
cluster_on_event(void *owner, enum gossip_event event, const struct gossip_node *member)
{
    add_event(owner, (enum skein_cluster_event_kind)event)->member = public_member(member);
}

void
cluster_on_broadcast(void *owner, const struct skein_public_key *origin, struct bytes data)
{
    struct skein_cluster_event *event = add_event(owner, SKEIN_CLUSTER_ON_BROADCAST);
    if (skein_cluster_find(owner, origin, &event->member) < 0)
        event->member.id = *origin;
    event->count = data.count;
    memcpy(event->data, data.data, data.count);
}

int
skein_cluster_event_next(struct skein_cluster *cluster, struct skein_cluster_event *out_event,
                         uint64_t deadline_ns)
{
    OBJECT_CHECK(cluster);
    OWNER_CHECK(cluster->shard);
    while (cluster->event_count == 0) {
        int rc = cluster->twin.has_yielded ? -SKEIN_EBUSY
                                           : skein_wait(&cluster->event_wake, deadline_ns);
        if (rc < 0)
            return rc;
    }
    struct queued_event *queued =
        LIST_ENTRY(list_pop_front(&cluster->events), struct queued_event, link);
    *out_event = queued->event;
    out_event->missed_count = cluster->missed_count;
    cluster->missed_count = 0;
    cluster->event_count--;
    mem_free(queued);
    return 0;
}

const char *
skein_cluster_event_name(enum skein_cluster_event_kind kind)
{
    static const char *const names[] = {"joined", "updated", "suspected", "cleared",
                                        "failed", "left",    "broadcast"};
    return (size_t)kind < BASE_COUNT_OF(names) ? names[kind] : "unknown";
}

int
skein_cluster_broadcast(struct skein_cluster *cluster, const void *data, size_t count)
{
    OBJECT_CHECK(cluster);
    OWNER_CHECK(cluster->shard);
    if (cluster->twin.has_yielded)
        return -SKEIN_EBUSY;
    if (count > SKEIN_CLUSTER_BROADCAST_BYTES_MAX)
        return -SKEIN_ETOOBIG;
    cluster_wake(cluster);
    return gossip_broadcast(cluster->gossip, bytes_borrow(data, count), skein_now_ns());
}
