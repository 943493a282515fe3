/* SPDX-License-Identifier: Apache-2.0 */
#include "etcd/state/machine.h"

#include <assert.h>
#include <stdio.h>

#include "etcd/proto/auth.pb-c.h"
#include "etcd/proto/import.pb-c.h"
#include "etcd/proto/kv.pb-c.h"
#include "etcd/proto/lease.pb-c.h"
#include "etcd/proto/maintenance.pb-c.h"
#include "etcd/state/commands.h"
#include "skein/log.h"
#include "skein/memory.h"

/* A reply up to this size is always built, regardless of the memory limit. */
#define SMALL_REPLY_BYTES ((size_t)64 << 10)

/* ---- commands ---- */

enum sender { NODE, USER, ADMIN };

#define API(name) (&etcdserverpb__##name##_request__descriptor)
#define OWN(name) (&skeinetcd__##name##__descriptor)

static const struct {
    etcd_apply_fn *apply;
    const ProtobufCMessageDescriptor *type;
    enum sender sender;
} commands[ETCD_COMMAND_END] = {
    [ETCD_COMMAND_ADOPT] = {etcd_apply_adopt, OWN(adopt), NODE},
    [ETCD_COMMAND_TICK] = {etcd_apply_tick, OWN(tick), NODE},
    [ETCD_COMMAND_PUT] = {etcd_apply_put, API(put), USER},
    [ETCD_COMMAND_DELETE] = {etcd_apply_delete, API(delete_range), USER},
    [ETCD_COMMAND_TXN] = {etcd_apply_txn, API(txn), USER},
    [ETCD_COMMAND_COMPACT] = {etcd_apply_compact, API(compaction), ADMIN},
    [ETCD_COMMAND_GRANT] = {etcd_apply_grant, API(lease_grant), USER},
    [ETCD_COMMAND_REVOKE] = {etcd_apply_revoke, API(lease_revoke), USER},
    [ETCD_COMMAND_RENEW] = {etcd_apply_renew, OWN(renew), USER},
    [ETCD_COMMAND_ALARM] = {etcd_apply_alarm, API(alarm), ADMIN},
    [ETCD_COMMAND_IMPORT] = {etcd_apply_import, OWN(load_request), ADMIN},
    [ETCD_COMMAND_AUTH_ENABLE] = {etcd_apply_auth_enable, OWN(enable_auth), ADMIN},
    [ETCD_COMMAND_AUTH_DISABLE] = {etcd_apply_auth_disable, API(auth_disable), ADMIN},
    [ETCD_COMMAND_USER_ADD] = {etcd_apply_user_add, API(auth_user_add), ADMIN},
    [ETCD_COMMAND_USER_DELETE] = {etcd_apply_user_delete, API(auth_user_delete), ADMIN},
    [ETCD_COMMAND_USER_PASSWORD] = {etcd_apply_user_password, API(auth_user_change_password),
                                    ADMIN},
    [ETCD_COMMAND_USER_GRANT] = {etcd_apply_user_grant, API(auth_user_grant_role), ADMIN},
    [ETCD_COMMAND_USER_REVOKE] = {etcd_apply_user_revoke, API(auth_user_revoke_role), ADMIN},
    [ETCD_COMMAND_ROLE_ADD] = {etcd_apply_role_add, API(auth_role_add), ADMIN},
    [ETCD_COMMAND_ROLE_DELETE] = {etcd_apply_role_delete, API(auth_role_delete), ADMIN},
    [ETCD_COMMAND_ROLE_GRANT] = {etcd_apply_role_grant, API(auth_role_grant_permission), ADMIN},
    [ETCD_COMMAND_ROLE_REVOKE] = {etcd_apply_role_revoke, API(auth_role_revoke_permission), ADMIN},
    [ETCD_COMMAND_PUBLISH] = {etcd_apply_publish, OWN(publish), NODE},
    [ETCD_COMMAND_RAISE_AUTH] = {etcd_apply_raise_auth, OWN(raise_auth), NODE},
};

bool
etcd_command_needs_admin(enum etcd_command command)
{
    return commands[command].sender == ADMIN;
}

void
etcd_command_begin(struct etcd_buffer *out, enum etcd_command command, struct etcd_user user)
{
    etcd_put_numbers(out, (int64_t[]){command, user.password_revision, (int64_t)user.name.count},
                     3);
    etcd_put_raw(out, user.name.data, user.name.count);
}

enum etcd_error
etcd_check_serving(const struct etcd_meta *meta)
{
    if (meta->is_importing)
        return ETCD_IMPORTING;
    return meta->alarms & 1 << ETCDSERVERPB__ALARM_TYPE__CORRUPT ? ETCD_CORRUPT : ETCD_OK;
}

static enum etcd_error
admit(struct etcd_context *context, enum sender sender, struct etcd_user user)
{
    if (sender == NODE)
        return ETCD_OK;
    enum etcd_error error = etcd_context_login(context, user);
    if (error)
        return error;
    if (sender == USER)
        return etcd_check_serving(&context->store->meta);
    return context->is_admin ? ETCD_OK : ETCD_PERMISSION_DENIED;
}

enum etcd_error
etcd_command_apply(struct etcd_store *store, struct etcd_span command, int64_t time_ms,
                   struct etcd_buffer *out)
{
    uint64_t kind, name_bytes;
    struct etcd_user user;
    if (!etcd_take_varint(&command, &kind) || kind == 0 || kind >= ETCD_COMMAND_END ||
        !etcd_take_varint(&command, (uint64_t *)&user.password_revision) ||
        !etcd_take_varint(&command, &name_bytes) ||
        !etcd_take_raw(&command, name_bytes, &user.name))
        return ETCD_MALFORMED;
    struct etcd_context context;
    void *message = NULL;
    etcd_context_init(&context, store, out);
    context.time_ms = time_ms;
    enum etcd_error error = admit(&context, commands[kind].sender, user);
    if (!error)
        error = etcd_decode(&context.arena, commands[kind].type, command, &message);
    if (!error)
        error = commands[kind].apply(&context, message);
    /* Running out of memory is fatal for this node. Other nodes may have executed the command, so
     * continuing without it would make this node's state diverge. */
    if (context.arena.failed)
        etcd_store_fail(store, -SKEIN_ENOMEM);
    etcd_context_deinit(&context);

    struct etcd_meta *meta = &store->meta;
    meta->time_ms = time_ms;
    if (meta->live_bytes + meta->wanted_bytes <= meta->quota_bytes)
        meta->wanted_bytes = 0;
    assert(store->step_count == 0);
    assert(meta->floor <= meta->compacted && meta->compacted <= meta->revision);
    return error;
}

/* Returns a pool that limits the size of a reply to a command of the log entry @index. The limit is
 * enforced here because skein_reply_put cannot fail. The proposing node has estimated the reply's
 * size, but the state may have grown since. */
static struct etcd_pool
pool_for_reply(struct etcd_store *store, uint64_t index)
{
    if (store->replies.index != index)
        store->replies.bytes = 0;
    store->replies.index = index;
    size_t bytes = SMALL_REPLY_BYTES;
    if (store->replies.bytes + SMALL_REPLY_BYTES < store->replies.bytes_max)
        bytes = store->replies.bytes_max - store->replies.bytes;
    return (struct etcd_pool){.bytes_max = store->replies.bytes_max ? SIZE_MAX : 0,
                              .buffer_bytes_max = bytes};
}

static void
apply(void *machine, const struct skein_command *command, struct skein_reply *reply)
{
    struct etcd_store *store = machine;
    struct etcd_pool pool = pool_for_reply(store, command->index);
    struct etcd_buffer out = {.data = store->replies.small,
                              .capacity = SMALL_REPLY_BYTES,
                              .is_borrowed = true,
                              .pool = &pool};
    store->is_before_key_ranges = skein_command_edition() < ETCD_EDITION_KEY_RANGES;
    enum etcd_error error =
        etcd_command_apply(store, (struct etcd_span){command->data, command->count},
                           (int64_t)command->time_ms, reply ? &out : NULL);
    store->is_before_key_ranges = false;
    if (!reply)
        return;
    if (!error && out.failed)
        error = ETCD_RESPONSE_TOO_LARGE;
    uint8_t two_varints[20];
    struct etcd_buffer head = {
        .data = two_varints, .capacity = sizeof two_varints, .is_borrowed = true};
    etcd_put_numbers(&head, (int64_t[]){error, store->meta.revision}, 2);
    assert(head.is_borrowed && !head.failed);
    skein_reply_put(reply, head.data, head.count);
    if (!error && out.count > 0)
        skein_reply_put(reply, out.data, out.count);
    if (!error && out.count > SMALL_REPLY_BYTES)
        store->replies.bytes += out.count;
    etcd_buffer_deinit(&out);
}

enum etcd_error
etcd_reply_take(struct etcd_span *reply, int64_t *out_revision)
{
    uint64_t error;
    if (!etcd_take_varint(reply, &error) || error >= ETCD_ERROR_COUNT ||
        !etcd_take_varint(reply, (uint64_t *)out_revision))
        return ETCD_TIMED_OUT; /* this error tells a client that the outcome is unknown */
    return (enum etcd_error)error;
}

/* This is empty, because all reads use skein_node_local. */
static void
query(void *machine, const struct skein_command *command, struct skein_reply *reply)
{
}

/* ---- opening, checkpoints and snapshots ---- */

static void
close_store(void *machine)
{
    etcd_store_close(machine);
    skein_free(machine);
}

static int
open_store(void **out_machine, const char *dir, void *arg)
{
    const struct etcd_machine_config *config = arg;
    const struct skein_table_options options = {dir, config->buffer_bytes};
    char why[SKEIN_WHY_BYTES_MAX];
    struct etcd_store *store = skein_zalloc(sizeof(*store));
    if (!store || !(store->replies.small = skein_alloc(SMALL_REPLY_BYTES))) {
        skein_free(store);
        return -SKEIN_ENOMEM;
    }
    store->is_on_disk = dir != NULL;
    store->failure = skein_table_open(&store->table, &options, why);
    if (store->failure)
        skein_log(SKEIN_LOG_ERROR, "etcd", "cannot open the table", "why=\"%s\"", why);
    etcd_store_read_meta(store);
    int rc = store->failure;
    if (rc < 0)
        close_store(store);
    else
        *out_machine = store;
    return rc;
}

static int
open_in_memory(void **out_machine, void *config)
{
    return open_store(out_machine, NULL, config);
}

static int
save(void *machine, struct skein_sink *sink)
{
    struct etcd_store *store = machine;
    etcd_store_write_meta(store);
    return store->failure ? store->failure : skein_table_save(store->table, sink);
}

static int
load(void *machine, struct skein_source *source)
{
    struct etcd_store *store = machine;
    if (store->observer.on_reset)
        store->observer.on_reset(store->observer.arg, store->meta.revision + 1);
    if (store->failure == -SKEIN_ECORRUPT) /* the damaged rows are being replaced */
        store->failure = 0;
    int rc = skein_table_load(store->table, source);
    etcd_store_read_meta(store);
    return rc < 0 ? rc : store->failure;
}

static int
persist(void *machine, const void *position, size_t count)
{
    struct etcd_store *store = machine;
    etcd_store_write_meta(store);
    return store->failure ? store->failure : skein_table_persist(store->table, position, count);
}

static int
get_position(void *machine, struct skein_bytes *out_position)
{
    return skein_table_note(((struct etcd_store *)machine)->table, out_position);
}

struct upcoming {
    const struct skein_command *commands;
    size_t reply_bytes_max;
};

/* Makes a dry run of a command, to read its rows ahead. It builds the reply too, because that
 * also reads rows, and any node may have to build it. */
static void
dry_run_command(struct etcd_store *scratch, const void *arg, size_t index)
{
    const struct upcoming *upcoming = arg;
    const struct skein_command *command = &upcoming->commands[index];
    scratch->replies.bytes_max = upcoming->reply_bytes_max;
    struct etcd_pool pool = pool_for_reply(scratch, command->index);
    struct etcd_buffer out = {.pool = &pool};
    (void)etcd_command_apply(scratch, (struct etcd_span){command->data, command->count},
                             (int64_t)command->time_ms, &out);
    etcd_buffer_deinit(&out);
}

static int
throttle(void *machine)
{
    struct etcd_store *store = machine;
    struct upcoming upcoming = {.reply_bytes_max = store->replies.bytes_max};
    int rc = skein_table_throttle(store->table);
    size_t count = skein_command_upcoming(&upcoming.commands);
    etcd_store_dry_run(store, dry_run_command, &upcoming, count);
    return rc;
}

static bool
is_full(void *machine)
{
    return skein_table_is_full(((struct etcd_store *)machine)->table);
}

static bool
is_durable(void *config)
{
    return ((const struct etcd_machine_config *)config)->is_on_disk;
}

static int
get_failure(void *machine, char out_why[SKEIN_WHY_BYTES_MAX])
{
    int rc = ((struct etcd_store *)machine)->failure;
    if (rc == -SKEIN_ENOMEM)
        snprintf(out_why, SKEIN_WHY_BYTES_MAX,
                 "out of memory; lower --history-bytes, or use --store lmdb");
    else if (rc < 0)
        snprintf(out_why, SKEIN_WHY_BYTES_MAX,
                 "the table of keys has failed: %s; if the other nodes are healthy, restart this "
                 "one with an empty --data",
                 skein_error_text(rc));
    return rc;
}

const struct skein_machine_ops etcd_machine_ops = {
    .name = "etcd",
    .open = open_in_memory,
    .apply = apply,
    .query = query,
    .snapshot_save = save,
    .snapshot_load = load,
    .close = close_store,
    .edition = ETCD_EDITION_KEY_RANGES,
};

const struct skein_machine_extras etcd_machine_extras = {
    .open_durable = open_store,
    .persist = persist,
    .position = get_position,
    .throttle = throttle,
    .is_full = is_full,
    .is_durable = is_durable,
    .failure = get_failure,
    .digest = save,
    .replies_on_all_nodes = true,
};
