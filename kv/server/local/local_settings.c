/* SPDX-License-Identifier: Apache-2.0 */
#include <stdio.h>

#include "base/amount.h"
#include "base/mem.h"
#include "base/units.h"
#include "kv/machine/exec.h"
#include "kv/server/local/settings.h"
#include "kv/server/nodes/fanout.h"
#include "replica/locks/protocol.h"
#include "skein/timer.h"

#define REPEAT_NS SECOND_NS

struct change {
    struct bytes name, value;
    uint64_t stamp;
    uint32_t checksum; /* of the setting just after the change */
};

struct kv_shared_settings {
    struct change *changes; /* the latest for each setting */
    size_t count, capacity;
    uint64_t last_stamp;
    bool is_repeating;
};

static struct kv_arg
arg_of(struct bytes text)
{
    return (struct kv_arg){text.data, text.count};
}

static struct change *
find_change(const struct kv_server *server, struct kv_arg name)
{
    struct kv_shared_settings *shared = server->shared_settings;
    for (size_t i = 0; shared && i < shared->count; i++)
        if (kv_exec_same(arg_of(shared->changes[i].name), name))
            return &shared->changes[i];
    return NULL;
}

/* A change that a reload or a setting of the cluster has replaced is left out. */
static void
encode(const struct kv_server *server, struct wire_writer *out)
{
    const struct kv_shared_settings *shared = server->shared_settings;
    for (const struct change *one = shared->changes; one < shared->changes + shared->count; one++) {
        if (kv_setting_checksum(server, arg_of(one->name)) != one->checksum)
            continue;
        wire_put_u64(out, one->stamp);
        txn_put_list(out, one->name.data, one->name.count);
        txn_put_list(out, one->value.data, one->value.count);
    }
}

static uint32_t
ask(struct kv_server *server, kv_fanout_take_fn *take, void *arg)
{
    struct wire_writer request = {0};
    uint32_t missing_node = 0;
    encode(server, &request);
    if (request.count > 0)
        missing_node = kv_fanout_ask(server, KV_FANOUT_SETTINGS,
                                     bytes_borrow(request.data, request.count), take, arg);
    wire_writer_deinit(&request);
    return missing_node;
}

static void
repeat_main(void *arg)
{
    while (skein_sleep(skein_deadline_in(REPEAT_NS)) == 0)
        (void)ask(arg, NULL, NULL);
}

static void
remember(struct kv_server *server, struct kv_arg name, struct kv_arg value, uint64_t stamp)
{
    if (!server->shared_settings)
        server->shared_settings = mem_zalloc(sizeof(*server->shared_settings));
    struct kv_shared_settings *shared = server->shared_settings;
    struct change *change = find_change(server, name);
    if (!change) {
        mem_grow(&shared->changes, &shared->capacity, shared->count, sizeof(*shared->changes));
        change = &shared->changes[shared->count++];
        *change = (struct change){bytes_copy(name.data, name.count)};
    }
    bytes_unref(&change->value);
    change->value = bytes_copy(value.data, value.count);
    change->stamp = stamp;
    change->checksum = kv_setting_checksum(server, name);
    shared->last_stamp = amount_max(shared->last_stamp, stamp);
    if (!shared->is_repeating)
        shared->is_repeating =
            skein_spawn(&server->scope, "settings", repeat_main, server, SKEIN_STACK_SMALL) == 0;
}

void
kv_settings_note(struct kv_server *server, struct kv_arg name, struct kv_arg value)
{
    uint64_t last_stamp = server->shared_settings ? server->shared_settings->last_stamp : 0;
    remember(server, name, value, amount_max(last_stamp + 1, skein_wall_ns()));
}

static void
take_refusal(void *out_why, struct bytes answer)
{
    if (answer.count > 1)
        snprintf(out_why, KV_SETTING_WHY_BYTES, "%.*s", (int)(answer.count - 1), answer.data + 1);
}

void
kv_settings_share(struct kv_local *local)
{
    char why[KV_SETTING_WHY_BYTES] = "";
    uint32_t missing_node = ask(local->server, take_refusal, why);
    if (why[0])
        kv_reply_errorf(local->out,
                        "ERR CONFIG SET has changed this node, but another node has refused: %s; "
                        "use skein cluster set",
                        why);
    else if (missing_node)
        kv_reply_errorf(local->out,
                        "UNKNOWN node %u has not answered, so it may get this change only later",
                        missing_node);
    else
        kv_reply_simple(local->out, "OK");
}

void
kv_settings_serve(struct kv_server *server, struct bytes request, struct wire_writer *out)
{
    char why[KV_SETTING_WHY_BYTES];
    struct wire_reader in = wire_reader_of(request.data, request.count);
    wire_put_u8(out, 1);
    while (wire_left(&in) > 0) {
        uint64_t stamp = wire_get_u64(&in);
        struct kv_arg name = arg_of(txn_get_list(&in)), value = arg_of(txn_get_list(&in));
        if (in.failed)
            return;
        const struct change *known = find_change(server, name);
        if (known && known->stamp >= stamp)
            continue;
        if (kv_setting_apply(server, name, value, why))
            remember(server, name, value, stamp);
        else if (out->count == 1)
            wire_put_raw(out, why, strlen(why));
    }
}

void
kv_settings_close(struct kv_server *server)
{
    struct kv_shared_settings *shared = server->shared_settings;
    if (!shared)
        return;
    for (size_t i = 0; i < shared->count; i++) {
        bytes_unref(&shared->changes[i].name);
        bytes_unref(&shared->changes[i].value);
    }
    mem_free(shared->changes);
    mem_free(shared);
    server->shared_settings = NULL;
}
