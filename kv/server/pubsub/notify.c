/* SPDX-License-Identifier: Apache-2.0 */
/* What log entries cause for this node's clients: messages, keyspace events and invalidations. Each
 * node notifies its own subscribers by its own setting. The replicas of a fixed layout report here
 * as they apply an entry, and any others through their feeds (kv/server/pubsub/feed.h). */
#include <stdio.h>
#include <string.h>

#include "kv/machine/keyspace/keyspace.h"
#include "kv/machine/machine.h"
#include "kv/server/pubsub/feed.h"
#include "kv/server/server.h"
#include "replica/replica.h"

/* A letter's bit is its place here. "A" stands for the first ALL_COUNT. */
static const char letters[] = "g$lshzxetdnKEm";
#define ALL_COUNT 10
#define ALL_MASK ((UINT32_C(1) << ALL_COUNT) - 1)

static uint32_t
bit_of(char letter)
{
    const char *found = letter ? strchr(letters, letter) : NULL;
    return found ? UINT32_C(1) << (found - letters) : letter == 'A' ? ALL_MASK : 0;
}

bool
kv_events_parse(struct kv_arg text, uint32_t *out_mask)
{
    uint32_t mask = 0;
    for (size_t i = 0; i < text.count; i++) {
        if (!bit_of((char)text.data[i]))
            return false;
        mask |= bit_of((char)text.data[i]);
    }
    *out_mask = mask;
    return true;
}

const char *
kv_events_format(uint32_t mask, char out[KV_EVENTS_TEXT_BYTES])
{
    bool all = (mask & ALL_MASK) == ALL_MASK;
    size_t count = 0;
    if (all)
        out[count++] = 'A';
    for (size_t i = all ? ALL_COUNT : 0; letters[i]; i++)
        if (mask >> i & 1)
            out[count++] = letters[i];
    out[count] = 0;
    return out;
}

static void
notify(struct kv_pubsub *pubsub, const char *prefix, uint8_t db, struct kv_arg subject,
       struct kv_arg message)
{
    char head[32];
    struct wire_writer channel = {0};
    wire_put_raw(&channel, head, (size_t)snprintf(head, sizeof(head), "__%s@%u__:", prefix, db));
    wire_put_raw(&channel, subject.data, subject.count);
    kv_pubsub_publish(pubsub, false, (struct kv_arg){channel.data, channel.count}, &message);
    wire_writer_deinit(&channel);
}

bool
kv_events_include(uint32_t mask, char kind)
{
    return (mask & bit_of(kind)) && (mask & (bit_of('K') | bit_of('E')));
}

void
kv_notify_deliver(struct kv_server *server, const struct feed_record *record)
{
    struct kv_pubsub *pubsub = &server->pubsub;
    if (record->kind == KV_FEED_MESSAGE || record->kind == KV_FEED_SHARD_MESSAGE) {
        kv_pubsub_publish(pubsub, record->kind == KV_FEED_SHARD_MESSAGE, record->name,
                          &record->text);
    } else if (record->kind == KV_FEED_CHANGE && record->name.count == 8) {
        kv_tracking_invalidate(server, &record->text, wire_load(record->name.data, 8));
    } else if (record->kind == KV_FEED_CHANGE_OF_ALL) {
        kv_tracking_on_flush(server);
    } else if (pubsub->client_count && pubsub->event_mask & bit_of((char)record->kind)) {
        pubsub->event_key = &record->text;
        if (pubsub->event_mask & bit_of('K'))
            notify(pubsub, "keyspace", record->db, record->text, record->name);
        if (pubsub->event_mask & bit_of('E'))
            notify(pubsub, "keyevent", record->db, record->name, record->text);
        pubsub->event_key = NULL;
    }
}

/* A node that catches up applies a long stretch of its log at once. A subscriber that loses its
 * right within that stretch must not get the rest. */
static void
follow_rules(struct kv_server *server)
{
    if (server->pubsub.client_count && !kv_access_is_fresh(server))
        kv_access_follow(server, false);
}

static void
on_event(void *owner, char kind, const char *name, uint8_t db, struct kv_arg key)
{
    struct kv_server *server = owner;
    follow_rules(server);
    if (server->pubsub.client_count && server->pubsub.event_mask)
        kv_notify_deliver(
            server,
            &(struct feed_record){(uint8_t)kind, db, {(const uint8_t *)name, strlen(name)}, key});
}

static uint64_t
on_publish(void *server, bool sharded, struct kv_arg channel, const struct kv_arg *message)
{
    follow_rules(server);
    return kv_pubsub_publish(&((struct kv_server *)server)->pubsub, sharded, channel, message);
}

static void
on_change(void *owner, const struct kv_arg *key, uint64_t origin)
{
    struct kv_server *server = owner;
    if (!key)
        kv_tracking_on_flush(server);
    else if (server->tracking.tracker_count > 0)
        kv_tracking_invalidate(server, key, origin);
}

static void
on_load(void *server)
{
    kv_pubsub_report_gap(server);
}

static bool
on_question(void *server, const struct kv_arg *argv, uint32_t argc, struct wire_writer *out)
{
    kv_server_answer_script(server, argv, argc, out);
    return true;
}

static bool
is_following(void *owner)
{
    const struct kv_server *server = owner;
    return (server->worker.main ? server->worker.main : server)->options.is_following;
}

static void
set_listener(struct kv_server *server, struct keyspace_listener listener)
{
    for (uint32_t i = 0; i < server->layout->count; i++)
        if (server->layout->parts[i].replica)
            kv_machine_keys(replica_machine(server->layout->parts[i].replica))->listener = listener;
}

struct keyspace_listener
kv_notify_listener(struct kv_server *server)
{
    return (struct keyspace_listener){.owner = server,
                                      .event = on_event,
                                      .publish = on_publish,
                                      .changed = on_change,
                                      .answer = on_question,
                                      .loaded = on_load,
                                      .is_following = is_following};
}

void
kv_notify_attach(struct kv_server *server)
{
    set_listener(server, kv_notify_listener(server));
}

void
kv_notify_detach(struct kv_server *server)
{
    set_listener(server, (struct keyspace_listener){0});
}
