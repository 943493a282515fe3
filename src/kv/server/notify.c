/* SPDX-License-Identifier: Apache-2.0 */
/* What the machines report as they apply the log: published messages, and keyspace events. Each
 * node notifies its own subscribers by its own setting. With a partition map they come through
 * kv/server/feed.h. */
#include <stdio.h>
#include <string.h>

#include "kv/machine/keyspace.h"
#include "kv/machine/machine.h"
#include "kv/server/server.h"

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
kv_notify_event(void *owner, char kind, const char *name, uint8_t db, struct kv_arg key)
{
    struct kv_pubsub *pubsub = owner;
    if (!pubsub->client_count || !(pubsub->event_mask & bit_of(kind)))
        return;
    struct kv_arg event = {(const uint8_t *)name, strlen(name)};
    pubsub->event_key = &key;
    if (pubsub->event_mask & bit_of('K'))
        notify(pubsub, "keyspace", db, key, event);
    if (pubsub->event_mask & bit_of('E'))
        notify(pubsub, "keyevent", db, event, key);
    pubsub->event_key = NULL;
}

static void
on_event(void *server, char kind, const char *name, uint8_t db, struct kv_arg key)
{
    kv_notify_event(&((struct kv_server *)server)->pubsub, kind, name, db, key);
}

static uint64_t
on_publish(void *server, bool sharded, struct kv_arg channel, const struct kv_arg *message)
{
    return kv_pubsub_publish(&((struct kv_server *)server)->pubsub, sharded, channel, message);
}

static void
on_change(void *server, const struct kv_arg *key, uint64_t origin)
{
    if (key)
        kv_tracking_invalidate(server, key, origin);
    else
        kv_tracking_on_flush(server);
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

static void
set_listener(struct kv_server *server, struct keyspace_listener listener)
{
    for (uint32_t i = 0; i < server->group_count; i++)
        kv_machine_keys(replica_machine(kv_server_group(server, i)))->listener = listener;
}

struct keyspace_listener
kv_notify_listener(struct kv_server *server)
{
    return (struct keyspace_listener){.owner = server,
                                      .event = on_event,
                                      .publish = on_publish,
                                      .changed = on_change,
                                      .answer = on_question,
                                      .loaded = on_load};
}

void
kv_notify_attach(struct kv_server *server)
{
    set_listener(server, kv_notify_listener(server));
}

void
kv_notify_detach(struct kv_server *server)
{
    /* With a map the feeds listen instead, for as long as their replicas run. */
    if (!server->layout->epoch)
        set_listener(server, (struct keyspace_listener){0});
}
