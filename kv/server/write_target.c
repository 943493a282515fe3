/* SPDX-License-Identifier: Apache-2.0 */
#include "kv/server/write_target.h"

#include "base/amount.h"
#include "base/mem.h"
#include "kv/command/command.h"
#include "kv/machine/exec.h"

typedef void visit_fn(void *arg, struct kv_slots slots);

static void
visit_command(const struct kv_command *command, const struct kv_arg *argv, uint32_t argc,
              visit_fn *visit, void *arg)
{
    const struct kv_key_range keys = kv_command_keys(command, argv, argc);
    uint32_t count = kv_command_has_keys(command) ? kv_key_count(keys) : 0;
    if (count == 0)
        visit(arg, KV_SLOTS_ALL);
    for (uint32_t n = 0; n < count; n++)
        visit(arg, kv_slots_of(argv[kv_key_at(keys, n)]));
}

/* With @only_growing it skips a transaction's reads and deletes, which a full node still serves. */
static void
visit_target(const struct kv_write_target *target, bool only_growing, visit_fn *visit, void *arg)
{
    struct kv_batch_reader reader;
    struct kv_arg *argv = NULL;
    size_t capacity = 0;
    uint32_t argc;
    if (target->command) {
        visit_command(target->command, target->argv, target->argc, visit, arg);
        return;
    }
    int rc = kv_batch_open(&reader, bytes_borrow(target->batch->data, target->batch->count));
    while (rc == 0 && reader.left > 0 &&
           (rc = kv_batch_next(&reader, &argv, &capacity, &argc)) == 0) {
        const struct kv_command *command = kv_data_command_find(argv[0]);
        if (!command || (command->internal && command->special != KV_SPECIAL_PUBLISH))
            continue;
        if (!only_growing || kv_command_may_grow(command, argv))
            visit_command(command, argv, argc, visit, arg);
    }
    if (rc < 0)
        visit(arg, KV_SLOTS_ALL);
    mem_free(argv);
}

struct shortage_search {
    const struct kv_shortage *shortage;
    struct short_node worst;
};

static void
note_shortage(void *arg, struct kv_slots slots)
{
    struct shortage_search *search = arg;
    const struct kv_shortage *shortage = search->shortage;
    search->worst = short_node_worse(search->worst, shortage->find_short(shortage->shards, slots));
}

struct short_node
kv_target_shortage(const struct kv_server *server, const struct kv_write_target *target)
{
    const struct kv_shortage *shortage = kv_server_shortage(server);
    if (kv_server_is_short_by_partition(server)) {
        struct shortage_search search = {shortage};
        visit_target(target, true, note_shortage, &search);
        return search.worst;
    }
    if (!shortage || server->worker.main || kv_shortage_admission(shortage) == ADMISSION_ADMIT)
        return (struct short_node){0};
    if (kv_shortage_admission(shortage) == ADMISSION_WAIT)
        return (struct short_node){SHORT_OF_MEMORY | SHORT_RECLAIMS};
    return short_node_worse((struct short_node){shortage->own, server->options.node},
                            (struct short_node){shortage->peers, shortage->peer_node});
}

enum kv_lack
kv_target_lack(const struct kv_server *server, const struct kv_write_target *target)
{
    const struct short_node found = kv_target_shortage(server, target);
    if (short_node_admission(found) != ADMISSION_REFUSE)
        return KV_LACKS_NOTHING;
    return found.reasons & SHORT_OF_DISK ? KV_LACKS_DISK : KV_LACKS_MEMORY;
}

struct room_search {
    struct kv_room *room;
    uint64_t least_bytes;
};

static void
note_room(void *arg, struct kv_slots slots)
{
    struct room_search *search = arg;
    search->least_bytes = amount_min(search->least_bytes, kv_room_least_in(search->room, slots));
}

uint64_t
kv_target_room(struct kv_room *room, const struct kv_write_target *target)
{
    struct room_search search = {room, UINT64_MAX};
    if (kv_room_is_uneven(room))
        visit_target(target, false, note_room, &search);
    return search.least_bytes == UINT64_MAX ? kv_room_least(room) : search.least_bytes;
}
