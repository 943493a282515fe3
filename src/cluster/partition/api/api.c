/* SPDX-License-Identifier: Apache-2.0 */
/* Implements skein/partition.h. It wraps the user's machine, and a prefix byte distinguishes the
 * user's commands from the library's. */
#include <errno.h>
#include <stdio.h>
#include <string.h>

#include "base/audit.h"
#include "base/callback.h"
#include "base/mem.h"
#include "base/mutation.h"
#include "base/options.h"
#include "base/usage.h"
#include "cluster/failure/detector.h"
#include "cluster/partition/api/api_failed.h"
#include "cluster/partition/api/api_outbox.h"
#include "cluster/partition/api/api_shortage.h"
#include "cluster/partition/api/api_table.h"
#include "cluster/partition/api/commands.h"
#include "cluster/partition/node.h"
#include "cluster/partition/replica/owner.h"
#include "core/failure.h"
#include "core/smp/call.h"
#include "core/story.h"
#include "replica/api/activity.h"
#include "replica/api/api.h"
#include "replica/api/outbox_audit.h"
#include "replica/edition.h"
#include "replica/left_out.h"
#include "replica/locks/locks.h"
#include "replica/locks/protocol.h"
#include "replica/replica.h"
#include "replica/session/sessions.h"
#include "skein/call.h"
#include "skein/file.h"
#include "skein/timer.h"

struct skein_partitions {
    uint64_t magic; /* detects misuse (base/usage.h) */
    struct skein_partitions_options options;
    /* The root's handle, which also holds the adapter that all replicas use. */
    struct skein_replica handle;
    struct replica *root;
    struct partition_host *host;
    struct detector detector;
    int lock;                        /* the data directory's lock, on a node without a root */
    bool is_lent;                    /* made by partition_api_create; its cluster may have no map */
    partition_api_observer *observe; /* may be NULL */
    void *observer_arg;
    partition_api_gate *gate; /* may be NULL */
    void *gate_arg;
    struct partition_shortage shortage;
};

const struct skein_partitions_options *
partition_api_options_of(const struct adapted *adapted)
{
    return &BASE_CONTAINER_OF(adapted->adapter, struct skein_partitions, handle.adapter)->options;
}

/* Gets the user's command that @command contains. **Returns** false if it is the library's own. */
static bool
unwrap(struct bytes command, struct bytes *out_command)
{
    if (command.count == 0 || command.data[0] != COMMAND_USER)
        return false;
    *out_command = command;
    out_command->data++;
    out_command->count--;
    return true;
}

/* The same for a query, or for a command if it @writes. */
static bool
unwrap_any(struct bytes command, bool writes, struct bytes *out_command)
{
    if (writes || command.count == 0 || command.data[0] != COMMAND_PLACED)
        return unwrap(command, out_command);
    *out_command = bytes_borrow(command.data + 1, command.count - 1);
    return true;
}

size_t
partition_key_of(const struct adapted *adapted, struct bytes command, const void **out_key)
{
    adapter_key_fn *own = partition_api_options_of(adapted)->key_of;
    return adapter_key_of(adapted->adapter, adapted, own, command)(command.data, command.count,
                                                                   out_key);
}

bool
partition_is_timer(const struct adapted *adapted, struct bytes command)
{
    const struct skein_machine_extras *extras = adapter_extras_in_force(adapted);
    return extras->timer_command && command.count == extras->timer_command_bytes &&
           memcmp(command.data, extras->timer_command, command.count) == 0;
}

static bool
has_kind(struct bytes command, enum command_kind kind)
{
    return command.count > 0 && command.data[0] == kind;
}

static bool
moves_messages(struct bytes command)
{
    return has_kind(command, COMMAND_DELIVER) || has_kind(command, COMMAND_SETTLE);
}

static struct bytes
body_of(struct bytes command)
{
    return bytes_borrow(command.data + 1, command.count - 1);
}

static void
machine_apply(void *machine, const struct replica_command *command, struct wire_writer *reply)
{
    struct adapted *adapted = machine;
    struct replica_command own = *command;
    if (adapted->adapter->ops.outbox_edition && left_out_is_offered(adapted->replica)) {
        if (has_kind(command->data, COMMAND_DELIVER))
            partition_outbox_apply(adapted, command, reply);
    } else if (unwrap(command->data, &own.data)) {
        partition_table_apply(adapted, &own, reply);
    } else if (command->data.count >= DROP_BYTES && command->data.data[0] == COMMAND_DROP) {
        partition_apply_drop(adapted, command, reply);
    } else if (has_kind(command->data, COMMAND_STRAYS)) {
        partition_run_strays(adapted, body_of(command->data), true, reply);
    } else if (has_kind(command->data, COMMAND_LOAD)) {
        partition_run_load(adapted, body_of(command->data), true, reply);
    } else if (moves_messages(command->data)) {
        partition_outbox_apply(adapted, command, reply);
    }
}

static void
machine_query(void *machine, const struct replica_command *command, struct wire_writer *reply)
{
    struct replica_command own = *command;
    if (unwrap(command->data, &own.data)) {
        partition_table_query(machine, &own, reply);
    } else if (unwrap_any(command->data, false, &own.data)) {
        partition_table_query(machine, &own, reply);
        adapter_put_place(machine, reply);
    } else if (command->data.count == 1 && command->data.data[0] == COMMAND_EDITION) {
        wire_put_u16(reply, adapter_serving_edition(machine));
        wire_put_u8(reply, adapter_is_migrating(machine));
    } else if (has_kind(command->data, COMMAND_TRY)) {
        partition_table_try(machine, command, reply);
    } else if (has_kind(command->data, COMMAND_HIDES)) {
        wire_put_u8(reply, !partition_shows_foreign(machine, true));
    } else if (has_kind(command->data, COMMAND_STRAYS)) {
        partition_run_strays(machine, body_of(command->data), false, reply);
    } else if (has_kind(command->data, COMMAND_LOAD)) {
        partition_run_load(machine, body_of(command->data), false, reply);
    } else if (has_kind(command->data, COMMAND_ROWS)) {
        partition_run_rows(machine, body_of(command->data), reply);
    } else if (has_kind(command->data, COMMAND_SETTLE) && adapter_has_outbox(machine)) {
        outbox_audit_all(adapter_outbox_rows(machine)); /* node/sim/census.c */
        wire_put_u8(reply, 1);
    } else if (has_kind(command->data, COMMAND_FAILED)) {
        partition_run_failed(machine, body_of(command->data), reply);
    }
}

static uint64_t
machine_blocker(void *machine, const struct txn_locks *locks, struct bytes command, bool writes)
{
    const struct adapted *adapted = machine;
    bool has_scopes = replica_edition(adapted->replica).log >= REPLICA_EDITION_SERVICES;
    if (writes && moves_messages(command))
        return partition_outbox_blocker(machine, locks, command);
    if (has_scopes && writes && has_kind(command, COMMAND_LOAD))
        return txn_locks_blocker(locks, TXN_ALL, true);
    /* The user's `drop` may change any row, such as a total that a trial has changed too. */
    if (writes && has_kind(command, COMMAND_DROP) && adapted->adapter->is_table &&
        !adapted->adapter->extras.routing_key && locks->stored_bytes > 0 &&
        replica_edition(adapted->replica).log >= REPLICA_EDITION_TRIALS)
        return txn_locks_blocker(locks, TXN_ALL, true);
    if (!unwrap_any(command, writes, &command))
        return 0;
    return partition_user_blocker(adapted, locks, command, writes);
}

uint64_t
partition_user_blocker(const struct adapted *adapted, const struct txn_locks *locks,
                       struct bytes command, bool writes)
{
    bool has_scopes = replica_edition(adapted->replica).log >= REPLICA_EDITION_SERVICES;
    const void *key = NULL;
    size_t key_bytes = adapted->adapter->key_of ? partition_key_of(adapted, command, &key) : 0;
    if (!key || (has_scopes && writes && partition_is_timer(adapted, command)))
        return txn_locks_blocker(locks, TXN_ALL, writes);
    /* With key ranges, and in the logs of release 0.8.0, a lock covers only its key. */
    uint64_t blocker = txn_locks_blocker(locks, txn_key_hash(key, key_bytes), writes);
    if (blocker || !has_scopes || mutation_on(MUTATION_LOCK_COVERS_ONLY_KEY))
        return blocker;
    return txn_locks_blocker(locks, partition_scope_hash(adapted->adapter, key, key_bytes), writes);
}

static bool
machine_is_keyless(void *machine, struct bytes command, bool writes)
{
    const struct adapted *adapted = machine;
    const void *key = NULL;
    /* A table hides the foreign entries from every query. */
    if (!unwrap_any(command, writes, &command) || (!writes && adapted->adapter->extras.routing_key))
        return false;
    if (writes && partition_is_timer(adapted, command))
        return true;
    if (!partition_api_options_of(adapted)->key_of)
        return false;
    (void)partition_key_of(adapted, command, &key);
    return !key;
}

static bool
admit(void *owner, uint32_t number, const struct skein_public_key *key)
{
    const struct skein_partitions_options *options = &((struct skein_partitions *)owner)->options;
    return options->admit ? options->admit(options->admit_arg, number, key)
                          : !replica_key_is_set(key);
}

/* ---- opening ---- */

const char *
partition_api_transaction_objection(bool has_key_of, uint16_t edition,
                                    const struct skein_machine_ops *ops)
{
    if (has_key_of != (edition != 0))
        return "transactions need both key_of and transaction_edition; give both or neither";
    return edition > 1 && edition > ops->edition
               ? "transaction_edition is above the machine's edition"
               : NULL;
}

static const char *
objection(const struct skein_partitions_options *options)
{
    const struct skein_machine_ops *ops = options->replica.machine;
    if (adapter_objection(ops, NULL) || !options->drop)
        return "the machine needs its six callbacks, or only apply and query, and `drop`";
    if (options->replica.group_count > 1 || options->replica.ticket || options->replica.ticket_file)
        return "group_count and ticket cannot be used with partitions";
    if ((unsigned)options->scheme > SKEIN_PARTITION_RANGES)
        return "there is no such scheme";
    for (size_t i = 0; options->zone && options->zone[i]; i++)
        if (i + 1 == SKEIN_PARTITION_ZONE_BYTES || (uint8_t)options->zone[i] <= ' ' ||
            options->zone[i] == 0x7f)
            return "a zone has at most 63 bytes, and no spaces";
    if (skein_shard_index() != 0)
        return "call skein_partitions_open on shard 0";
    const char *why = partition_api_transaction_objection(options->key_of != NULL,
                                                          options->transaction_edition, ops);
    return why ? why : partition_policy_objection(&options->policy);
}

/* Sets @out_own to the peers of this node's link, which without a root is this node alone. */
static int
read_peers(const struct skein_partitions_options *given, struct partition_options *options,
           struct replica_peers *out_own, char out_why[512])
{
    char reason[256];
    if (replica_peers_parse(given->replica.peers ? given->replica.peers : "", &options->seeds,
                            reason) < 0) {
        snprintf(out_why, 512, "the peers are not %s", reason);
        return -SKEIN_EINVALID;
    }
    *out_own = options->seeds;
    for (uint32_t i = 0; i < options->seeds.count; i++)
        if (options->seeds.list[i].node == given->replica.node)
            return 1;
    struct replica_peer *self = &options->self.peer;
    self->node = given->replica.node;
    if (given->replica.key)
        self->key = given->replica.key->public_key;
    if (self->node == 0 || self->node > UINT16_MAX || !given->address ||
        replica_place_parse(given->address, self, reason) < 0) {
        snprintf(out_why, 512,
                 "a node that is not among the peers needs a number from 1 to 65535, and an "
                 "`address` such as \"10.0.0.4:7101\"");
        return -SKEIN_EINVALID;
    }
    *out_own = (struct replica_peers){{*self}, 1};
    return 0;
}

static int
start(struct skein_partitions *node, char out_why[512])
{
    static const struct partition_hooks hooks = {.prune = partition_api_prune, .admit = admit};
    const struct skein_partitions_options *given = &node->options;
    struct partition_options options = {.key = given->replica.key,
                                        .detector = &node->detector,
                                        .creates_map = true,
                                        .scheme = given->scheme,
                                        .policy = given->policy,
                                        .hooks = &hooks,
                                        .owner = node};
    struct replica_peers own;
    snprintf(options.self.zone, sizeof options.self.zone, "%s", given->zone ? given->zone : "");
    int is_member = read_peers(given, &options, &own, out_why);
    int rc =
        is_member < 0 ? is_member : api_check_plaintext(&given->replica, &options.seeds, out_why);
    if (rc == 0)
        rc = api_prepare(&node->handle, &given->replica, &own, &options.replica, out_why);
    if (rc < 0)
        return rc;
    options.link = options.replica.link;
    struct partition_owner owner = partition_owner_of(&options.replica, is_member);
    rc = partition_owner_check(given->replica.data_dir, &owner, out_why);
    if (rc == 0 && !is_member)
        rc = node->lock = partition_lock_directory(&options.replica, out_why);
    if (rc < 0)
        options.link->ops->stop(options.link);
    else if (is_member)
        rc = replica_open(&node->root, &options.replica, out_why);
    options.root = node->root;
    if (rc >= 0)
        rc = partition_host_open(&node->host, &options, out_why);
    if (rc >= 0)
        rc = api_start_account(&node->handle, out_why);
    const struct shortage_options shortage = {.account = node->handle.account,
                                              .frees = given->replica.frees};
    return rc < 0 ? rc
                  : partition_api_watch_shortage(node, given->replica.node, &shortage, out_why);
}

static struct skein_partitions *
create(const struct skein_partitions_options *options, const struct skein_machine_extras *extras)
{
    static const uint8_t prefix = COMMAND_USER;
    struct skein_partitions *node = mem_zalloc(sizeof *node);
    OBJECT_OPEN(node);
    node->options = *options;
    struct adapter *adapter = &node->handle.adapter;
    adapter_init(adapter, options->replica.machine, extras, options->replica.machine_config);
    adapter->command_prefix = bytes_borrow(&prefix, 1);
    adapter->key_of = options->key_of ? partition_key_of : NULL;
    adapter->ops.apply = machine_apply;
    adapter->ops.query = machine_query;
    adapter->ops.txn_edition = options->transaction_edition;
    adapter->ops.blocker = machine_blocker;
    if (adapter->is_table)
        adapter->ops.trial = &partition_table_trial_ops;
    if (options->drop || adapter->extras.routing_key)
        adapter->ops.is_keyless = machine_is_keyless;
    if (adapter->extras.routing_key) {
        adapter->ops.divide = &partition_table_divide_ops;
        adapter->update_mask = partition_update_mask;
    }
    node->lock = -1;
    return node;
}

int
skein_partitions_open(struct skein_partitions **out_node,
                      const struct skein_partitions_options *options,
                      char out_why[SKEIN_WHY_BYTES_MAX])
{
    OPTIONS_CHECK(partitions_options, options, out_why);
    OPTIONS_CHECK(replica_options, &options->replica, out_why);
    const char *why = objection(options);
    if (why) {
        snprintf(out_why, SKEIN_WHY_BYTES_MAX, "%s", why);
        return -SKEIN_EINVALID;
    }
    struct skein_partitions *node = create(options, NULL);
    struct api_files files;
    int rc = api_files_load(&files, &node->options.replica, out_why);
    if (rc == 0)
        rc = start(node, out_why);
    /* Drop the pointers to the keys, which have been copied and are freed next. */
    node->options.replica.key = node->options.replica.previous_key = NULL;
    api_files_deinit(&files);
    if (rc < 0)
        skein_partitions_close(node, 0);
    else
        *out_node = node;
    return rc;
}

void
skein_partitions_close(struct skein_partitions *node, uint64_t deadline_ns)
{
    OBJECT_CHECK_OR_NULL(node);
    if (!node)
        return;
    USAGE_REQUIRE(!node->is_lent,
                  "the handle comes from skein_node_partitions; call skein_node_close instead");
    partition_api_unwatch_shortage(node);
    if (node->host)
        partition_host_stop(node->host, deadline_ns);
    if (node->root)
        replica_stop(node->root, deadline_ns);
    if (node->lock >= 0)
        skein_close(node->lock);
    api_close_account(&node->handle);
    partition_shortage_deinit(&node->shortage);
    OBJECT_CLOSE(node);
    mem_free(node);
}

struct root_failure {
    struct replica *root;
    char *why;
};

static int64_t
read_root_failure(void *arg)
{
    const struct root_failure *failure = arg;
    return -(int64_t)replica_failure(failure->root, failure->why);
}

int
skein_partitions_failure(struct skein_partitions *node, char out_why[SKEIN_WHY_BYTES_MAX])
{
    OBJECT_CHECK(node);
    struct root_failure failure = {node->root, out_why};
    int rc = partition_host_failure(node->host, out_why);
    if (rc < 0 || !node->root)
        return rc;
    int64_t code = skein_shard_index() == 0 ? read_root_failure(&failure)
                                            : call_own(0, read_root_failure, &failure, SKEIN_NEVER);
    return code > 0 ? (int)-code : 0;
}

/* ---- a handle for replicas that another module has opened ---- */

struct skein_partitions *
partition_api_create(const struct skein_partitions_options *options,
                     const struct skein_machine_extras *extras, struct adapter **out_adapter)
{
    struct skein_partitions *node = create(options, extras);
    node->is_lent = node->handle.is_lent = true;
    *out_adapter = &node->handle.adapter;
    return node;
}

void
partition_api_attach(struct skein_partitions *node, struct replica *root,
                     struct partition_host *host)
{
    node->root = node->handle.replica = root;
    node->host = host;
    if (root)
        api_attach(&node->handle);
}

void
partition_api_free(struct skein_partitions *node)
{
    OBJECT_CLOSE(node);
    partition_shortage_deinit(&node->shortage);
    mem_free(node->handle.groups);
    mem_free(node);
}

struct skein_replica *
partition_api_root(struct skein_partitions *node)
{
    return node->root ? &node->handle : NULL;
}

const struct skein_partitions_options *
partition_api_options(struct skein_partitions *node)
{
    return &node->options;
}

const struct adapter *
partition_api_adapter(const struct skein_partitions *node)
{
    return &node->handle.adapter;
}

bool
partition_api_is_lent(const struct skein_partitions *node)
{
    return node->is_lent;
}

/* ---- commands ---- */

static struct bytes
wrap(enum command_kind kind, const void *command, size_t count)
{
    struct skein_bytes_buf *buf = bytes_new(1 + count);
    buf->data[0] = (uint8_t)kind;
    if (count)
        memcpy(buf->data + 1, command, count);
    return bytes_of(buf, 1 + count);
}

struct bytes
partition_api_wrap(const void *command, size_t count)
{
    return wrap(COMMAND_USER, command, count);
}

int
partition_api_watch_shortage(struct skein_partitions *node, uint32_t number,
                             const struct shortage_options *options, char out_why[512])
{
    struct shortage_options whole = *options;
    whole.adapter = &node->handle.adapter;
    whole.root = node->root;
    return partition_shortage_start(&node->shortage, node->host, number, whole, out_why);
}

void
partition_api_unwatch_shortage(struct skein_partitions *node)
{
    shortage_stop(&node->shortage.base);
}

bool
partition_api_is_short(struct skein_partitions *node, struct bytes key, struct bytes command)
{
    return node->shortage.base.is_started &&
           partition_shortage_applies(&node->shortage, key, command.count) &&
           !shortage_exempts(&node->shortage.base, command);
}

int
partition_api_admit(struct skein_partitions *node, struct bytes key, struct bytes command,
                    uint64_t deadline_ns)
{
    if (!partition_api_is_short(node, key, command))
        return 0;
    struct wire_writer query = {0};
    if (!node->handle.adapter.is_table || command.count > SHORTAGE_TRIED_BYTES_MAX)
        return adapter_undo_error(UNDO_SHORTAGE);
    wire_put_raw(&query, (uint8_t[]){COMMAND_TRY, true}, 2);
    txn_put_list(&query, command.data, command.count);
    struct replica_call call = {.kind = REPLICA_READ,
                                .command = bytes_copy(query.data, query.count)};
    wire_writer_deinit(&query);
    int rc = partition_route(partition_host_shard(node->host), key, &call, deadline_ns);
    /* A command that undoes itself adds nothing, and its caller needs its reply. */
    enum undo_cause cause = call.reply.count == 1 ? call.reply.data[0] : UNDO_SHORTAGE;
    if (rc == 0 && cause != UNDO_WANTED)
        rc = adapter_undo_error(cause);
    bytes_unref(&call.reply);
    bytes_unref(&call.command);
    return rc;
}

/* The keys of a request: the one that routes it, and the one that `key_of` finds in its command. */
struct request_keys {
    struct bytes route, own; /* own.data is NULL if there is none */
};

static void
find_keys(const struct skein_partitions *node, const struct skein_partition_request *request,
          struct request_keys *out_keys)
{
    const void *key = NULL;
    *out_keys = (struct request_keys){.route = {.data = request->key, .count = request->key_bytes}};
    if (!node->options.key_of)
        return;
    adapter_key_fn *key_of = adapter_key_of(&node->handle.adapter, NULL, node->options.key_of,
                                            bytes_borrow(request->command, request->command_bytes));
    size_t key_bytes = CALLBACK(key_of(request->command, request->command_bytes, &key));
    if (key)
        out_keys->own = bytes_borrow(key, key_bytes);
    if (key && request->key_bytes == 0)
        out_keys->route = bytes_borrow(key, key_bytes);
}

static bool
are_equal(const struct request_keys *keys)
{
    const struct bytes *route = &keys->route, *own = &keys->own;
    return route->count == own->count && (route->data == own->data || own->count == 0 ||
                                          memcmp(route->data, own->data, own->count) == 0);
}

/* Refuses a write that is routed to a different hash slot than its own key has. With a routing_key,
 * it would put rows into a partition that does not own them. */
static int
check_write(const struct skein_partitions *node, const struct request_keys *keys)
{
    if (!node->handle.adapter.extras.routing_key || !keys->own.data || are_equal(keys) ||
        skein_partition_slot(keys->own.data, keys->own.count) ==
            skein_partition_slot(keys->route.data, keys->route.count))
        return 0;
    return failure_record(-SKEIN_EINVALID, 0,
                          "the request's key is in another hash slot than its command's key_of");
}

/* Refuses a read that has asked a partition about data of others. The map is consulted after the
 * read, because only then is it known to be as new as the partition that has answered. */
static int
check_read(const struct skein_partitions *node, const struct request_keys *keys)
{
    const struct partition_map *map = partition_shard_map(partition_host_shard(node->host));
    if (!map || !node->options.key_of || (keys->own.data && are_equal(keys)))
        return 0;
    if (!keys->own.data) {
        if (keys->route.count > 0 || partition_map_owning_count(map) == 1)
            return 0;
        return failure_record(-SKEIN_EINVALID, 0,
                              "a query without a key would see only one partition; give it a key, "
                              "or use skein_partitions_read_all");
    }
    const struct partition_bound routed = partition_position(map->scheme, keys->route.data,
                                                             keys->route.count),
                                 own = partition_position(map->scheme, keys->own.data,
                                                          keys->own.count);
    if (partition_map_owner(map, &routed) == partition_map_owner(map, &own))
        return 0;
    return failure_record(-SKEIN_EINVALID, 0,
                          "the request's key is in another partition than its query's key_of");
}

void
partition_api_observe(struct skein_partitions *node, partition_api_observer *observe, void *arg)
{
    node->observe = observe;
    node->observer_arg = arg;
}

void
partition_api_set_gate(struct skein_partitions *node, partition_api_gate *gate, void *arg)
{
    node->gate = gate;
    node->gate_arg = arg;
}

int
partition_api_pass(struct skein_partitions *node, struct partition_api_passage *passage,
                   uint64_t deadline_ns)
{
    struct partition_api_passage current = {0};
    return node->gate ? node->gate(node->gate_arg, passage ? passage : &current, deadline_ns) : 0;
}

/* Makes the read @call. A version without a feed answers a placed query with nothing, or without a
 * place, and is asked again in the usual way. */
static int
read_placed(struct skein_partitions *node, const struct skein_partition_request *request,
            struct bytes key, struct replica_call *call, struct feed_place *out_place,
            uint64_t deadline_ns)
{
    call->command = wrap(COMMAND_PLACED, request->command, request->command_bytes);
    int rc = partition_route(partition_host_shard(node->host), key, call, deadline_ns);
    if (rc < 0 || adapter_take_place(&call->reply, out_place))
        return rc;
    bytes_unref(&call->reply);
    bytes_unref(&call->command);
    call->command = partition_api_wrap(request->command, request->command_bytes);
    return partition_route(partition_host_shard(node->host), key, call, deadline_ns);
}

/* @out_place may be NULL. */
int
partition_api_placed_request(struct skein_partitions *node,
                             const struct skein_partition_request *request, struct bytes *out_reply,
                             struct feed_place *out_place, uint64_t deadline_ns)
{
    OPTIONS_CHECK(partition_request, request, NULL);
    bool bad_sequence = request->sequence == SESSIONS_OPEN || request->sequence == SESSIONS_CLOSE;
    if ((unsigned)request->level > SKEIN_READ_STALE || (request->write && request->level) ||
        (request->session && (!request->write || bad_sequence)))
        return -SKEIN_EINVALID;
    struct request_keys keys;
    find_keys(node, request, &keys);
    struct replica_call call = {.kind = request->write ? REPLICA_WRITE : REPLICA_READ,
                                .level = (enum replica_level)request->level,
                                .stale_ns = request->stale_ns,
                                .session = request->session,
                                .sequence = request->session ? request->sequence : 0};
    uint64_t began_ns = skein_coarse_now_ns();
    struct activity_measure measure;
    activity_begin(node->handle.adapter.activity, &measure);
    struct partition_api_passage passage = {.is_stale = request->level == SKEIN_READ_STALE};
    int rc = request->write ? check_write(node, &keys) : 0;
    if (rc == 0)
        rc = partition_api_pass(node, &passage, deadline_ns);
    if (rc == 0 && request->write)
        rc = partition_api_admit(
            node, keys.route, bytes_borrow(request->command, request->command_bytes), deadline_ns);
    if (rc == 0 && out_place && !request->write) {
        rc = read_placed(node, request, keys.route, &call, out_place, deadline_ns);
    } else if (rc == 0) {
        call.command = partition_api_wrap(request->command, request->command_bytes);
        rc = partition_route(partition_host_shard(node->host), keys.route, &call, deadline_ns);
    }
    if (rc == 0 && passage.is_stale && passage.mark)
        rc = partition_api_pass(node, &passage, deadline_ns);
    if (request->session && (rc == 0 || rc == -SKEIN_EREPEATED))
        partition_session_used(partition_host_shard(node->host), request->session);
    if (rc == 0 && request->write)
        rc = adapter_take_placed_reply(&node->handle.adapter, &call.reply,
                                       out_place ? out_place : &(struct feed_place){0});
    else if (rc == 0)
        rc = adapter_undo_error(adapter_take_answer(&node->handle.adapter, &call.reply));
    if (rc == 0 && !request->write)
        rc = check_read(node, &keys);
    activity_end(&measure, bytes_borrow(request->command, request->command_bytes));
    if (node->observe)
        node->observe(node->observer_arg, request->write, began_ns, rc);
    if (rc < 0 && story_is_on())
        stand_in->story->tell("failed", 0, request->command, request->command_bytes,
                              "%s for the %s", skein_error_name(rc),
                              request->write ? "write" : "read");
    if (rc < 0)
        bytes_unref(&call.reply);
    *out_reply = call.reply;
    bytes_unref(&call.command);
    return api_note_outage(rc);
}

int
partition_api_request(struct skein_partitions *node, const struct skein_partition_request *request,
                      struct bytes *out_reply, uint64_t deadline_ns)
{
    return partition_api_placed_request(node, request, out_reply, NULL, deadline_ns);
}

ssize_t
skein_partitions_request(struct skein_partitions *node,
                         const struct skein_partition_request *request, void *reply,
                         size_t capacity, uint64_t deadline_ns)
{
    OBJECT_CHECK(node);
    struct bytes answer = {0};
    ssize_t n = partition_api_request(node, request, &answer, deadline_ns);
    if (n == 0 && (n = (ssize_t)answer.count) > 0 && capacity > 0)
        memcpy(reply, answer.data, answer.count < capacity ? answer.count : capacity);
    bytes_unref(&answer);
    return n;
}

ssize_t
skein_partitions_write(struct skein_partitions *node, const void *key, size_t key_bytes,
                       const void *command, size_t count, void *reply, size_t capacity,
                       uint64_t deadline_ns)
{
    OBJECT_CHECK(node);
    struct skein_partition_request request = {key, command, key_bytes, count, .write = true};
    return skein_partitions_request(node, &request, reply, capacity, deadline_ns);
}

ssize_t
skein_partitions_read(struct skein_partitions *node, const void *key, size_t key_bytes,
                      const void *command, size_t count, void *reply, size_t capacity,
                      uint64_t deadline_ns)
{
    OBJECT_CHECK(node);
    struct skein_partition_request request = {key, command, key_bytes, count, .write = false};
    return skein_partitions_request(node, &request, reply, capacity, deadline_ns);
}

struct visitor {
    void (*visit)(void *arg, const void *reply, size_t reply_bytes);
    void *arg;
    const struct adapter *adapter;
    bool is_unconverted;
};

static void
visit_reply(void *arg, struct bytes reply)
{
    struct visitor *visitor = arg;
    /* Every partition is asked, so the query may look up any entry. */
    visitor->is_unconverted |= adapter_take_answer(visitor->adapter, &reply) == UNDO_UNCONVERTED;
    if (!visitor->is_unconverted)
        CALLBACK(visitor->visit(visitor->arg, reply.data, reply.count));
}

int
skein_partitions_read_all(struct skein_partitions *node, const void *command, size_t count,
                          void (*visit)(void *arg, const void *reply, size_t reply_bytes),
                          void *arg, uint64_t deadline_ns)
{
    OBJECT_CHECK(node);
    struct visitor visitor = {visit, arg, &node->handle.adapter};
    struct replica_call call = {.kind = REPLICA_READ,
                                .command = partition_api_wrap(command, count)};
    struct activity_measure measure;
    activity_begin(node->handle.adapter.activity, &measure);
    int rc = partition_api_pass(node, NULL, deadline_ns);
    if (rc == 0)
        rc = partition_route_all(partition_host_shard(node->host), &call, visit_reply, &visitor,
                                 deadline_ns);
    activity_end(&measure, bytes_borrow(command, count));
    bytes_unref(&call.command);
    if (rc == 0 && visitor.is_unconverted)
        return adapter_undo_error(UNDO_UNCONVERTED);
    return api_note_outage(rc);
}

struct placed_visitor {
    void (*visit)(void *arg, struct bytes reply, const struct feed_place *place);
    void *arg;
    const struct adapter *adapter;
    bool lacks_edition; /* that of the feed, or that of the query */
};

static void
visit_placed_reply(void *arg, struct bytes reply)
{
    struct placed_visitor *visitor = arg;
    struct feed_place place;
    visitor->lacks_edition |= !adapter_take_place(&reply, &place);
    visitor->lacks_edition |= adapter_take_answer(visitor->adapter, &reply) == UNDO_UNCONVERTED;
    if (!visitor->lacks_edition)
        visitor->visit(visitor->arg, reply, &place);
}

int
partition_api_placed_read_all(struct skein_partitions *node, struct bytes query,
                              void (*visit)(void *arg, struct bytes reply,
                                            const struct feed_place *place),
                              void *arg, uint64_t deadline_ns)
{
    struct placed_visitor visitor = {visit, arg, &node->handle.adapter};
    struct replica_call call = {.kind = REPLICA_READ,
                                .command = wrap(COMMAND_PLACED, query.data, query.count)};
    struct activity_measure measure;
    activity_begin(node->handle.adapter.activity, &measure);
    int rc = partition_api_pass(node, NULL, deadline_ns);
    if (rc == 0)
        rc = partition_route_all(partition_host_shard(node->host), &call, visit_placed_reply,
                                 &visitor, deadline_ns);
    activity_end(&measure, query);
    bytes_unref(&call.command);
    return rc == 0 && visitor.lacks_edition ? -SKEIN_EFORMAT : api_note_outage(rc);
}

static void
add_edition(void *arg, struct bytes reply)
{
    struct partition_editions *editions = arg;
    uint16_t edition = reply.count >= 3 ? (uint16_t)wire_load(reply.data, 2) : 0;
    editions->is_migrating |= reply.count >= 3 && reply.data[2];
    if (edition < editions->lowest)
        editions->lowest = edition;
    if (edition > editions->highest)
        editions->highest = edition;
}

int
partition_api_editions(struct skein_partitions *node, const struct bytes *key,
                       struct partition_editions *out_editions, uint64_t deadline_ns)
{
    struct partition_shard *shard = partition_host_shard(node->host);
    struct replica_call call = {.kind = REPLICA_READ,
                                .command = bytes_copy(&(uint8_t){COMMAND_EDITION}, 1)};
    int rc;
    *out_editions = (struct partition_editions){.lowest = UINT16_MAX};
    if (!key)
        rc = partition_route_all(shard, &call, add_edition, out_editions, deadline_ns);
    else if ((rc = partition_route(shard, *key, &call, deadline_ns)) == 0)
        add_edition(out_editions, call.reply);
    bytes_unref(&call.reply);
    bytes_unref(&call.command);
    return rc;
}

int
skein_partitions_session_open(struct skein_partitions *node, uint64_t ttl_ms, uint64_t *out_session,
                              uint64_t deadline_ns)
{
    OBJECT_CHECK(node);
    return partition_session_open(partition_host_shard(node->host), ttl_ms, deadline_ns,
                                  out_session);
}

int
skein_partitions_session_close(struct skein_partitions *node, uint64_t session,
                               uint64_t deadline_ns)
{
    OBJECT_CHECK(node);
    return partition_session_close(partition_host_shard(node->host), session, deadline_ns);
}

struct partition_shard *
partition_api_shard(struct skein_partitions *node)
{
    return partition_host_shard(node->host);
}
