/* SPDX-License-Identifier: Apache-2.0 */
#include "node/versions.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>

#include "base/hash/crc32c.h"
#include "base/mem.h"
#include "cluster/partition/timeouts.h"
#include "cluster/partition/node_list.h"
#include "peer/call.h"
#include "core/housekeeping.h"
#include "disk/smallfile.h"
#include "cluster/admin/schema.h"
#include "node/service.h"
#include "replica/control.h"
#include "replica/inspect.h"
#include "replica/reconfig/steer.h"
#include "replica/replica.h"
#include "replica/snapshot/backup.h"
#include "skein/shard.h"

#define FILE_NAME "versions"
#define FILE_VERSION 1
#define FILE_BYTES_MAX ((size_t)64 << 20)
#define FORMER_COUNT_MAX 4
#define ROUND_NS UINT64_C(500000000)
/* The interval between rounds of the version exchange until all versions are known. Writes wait
 * during that time. */
#define FIRST_ROUND_NS UINT64_C(20000000)

enum call_kind { CALL_HELLO, CALL_TRY, CALL_CAN_PARTITION };

static const char magic[8] = {'S', 'K', 'E', 'I', 'N', 'V', 'E', 'R'};

static uint16_t
larger(uint16_t a, uint16_t b)
{
    return a > b ? a : b;
}

static bool
is_same(struct bytes a, struct bytes b)
{
    return skein_bytes_equal(bytes_to_public(a), bytes_to_public(b));
}

static uint16_t
own_edition(const struct skein_node *node)
{
    return larger(node->options.machine->edition, 1);
}

static struct partition_shard *
shard_of(const struct skein_node *node)
{
    return partition_host_shard(node->replicas.host);
}

static uint64_t
deadline_for(const struct skein_node *node, enum timeout kind)
{
    const struct partition_shard *shard = node->replicas.host ? shard_of(node) : NULL;
    return timeouts_deadline(node_timeouts(node->replicas.root, shard), kind);
}

static bool
is_partitioned(const struct skein_node *node)
{
    return !node->replicas.root || (node->replicas.host && partition_shard_map(shard_of(node)));
}

/* Returns the highest edition known to be in force in any Raft group. A witness's own replica is
 * ignored, because it applies nothing and so does not know the edition. */
static uint16_t
highest_in_force(const struct skein_node *node)
{
    const struct replica *root = node->replicas.root;
    uint16_t known = larger(node->versions.highest, node->machine.adapter->upgrade.highest_edition);
    return larger(known, root && !control_is_witness(root) ? replica_edition(root).machine : 1);
}

/* ---- the list ---- */

bool
node_version_matters(const struct skein_node *node, const struct node_version *version)
{
    /* Ignore a version whose edition is below the edition in force, because such a program can no
     * longer run. */
    return version->node != 0 && version->description.count > 0 &&
           version->edition <= own_edition(node) && version->edition >= highest_in_force(node) &&
           !is_same(version->description, node->versions.description);
}

bool
node_versions_have_changed(const struct node_versions *versions)
{
    for (size_t i = 0; i < versions->count; i++)
        if (!is_same(versions->list[i].description, versions->description))
            return true;
    return false;
}

static void
judge(struct skein_node *node)
{
    struct node_versions *versions = &node->versions;
    versions->is_mixed = false;
    for (size_t i = 0; i < versions->count; i++)
        versions->is_mixed |= node_version_matters(node, &versions->list[i]);
    if (versions->is_mixed)
        versions->common_edition = 0;
}

static struct node_version *
find(const struct node_versions *versions, uint32_t number)
{
    for (size_t i = 0; i < versions->count; i++)
        if (versions->list[i].node == number)
            return &versions->list[i];
    return NULL;
}

static struct node_version *
add(struct node_versions *versions, uint32_t number, uint16_t edition, struct bytes description)
{
    mem_grow(&versions->list, &versions->capacity, versions->count, sizeof *versions->list);
    versions->list[versions->count] = (struct node_version){
        number, edition, .description = bytes_copy(description.data, description.count)};
    return &versions->list[versions->count++];
}

/* Records that a different version ran in the past, although its description is unknown. */
static void
note_unknown_past(struct node_versions *versions)
{
    if (versions->description.count == 0 || node_versions_have_changed(versions))
        return;
    add(versions, 0, 0, bytes_borrow("", 0));
    versions->is_unsaved = true;
}

/* Records that the node of @version no longer runs that version. The latest few retired
 * descriptions are kept, because sessions may still hold their commands. */
static void
retire(struct node_versions *versions, struct node_version *version)
{
    struct node_version *unwanted = NULL, *end = versions->list + versions->count;
    size_t former_count = 0;
    for (struct node_version *other = versions->list; other < end; other++) {
        former_count += other->node == 0;
        if (other->node == 0 && is_same(other->description, version->description))
            unwanted = other;
    }
    if (!unwanted && former_count >= FORMER_COUNT_MAX)
        unwanted = find(versions, 0);
    version->node = 0;
    versions->is_unsaved = true;
    if (!unwanted)
        return;
    bytes_unref(&unwanted->description);
    memmove(unwanted, unwanted + 1, (size_t)(end - unwanted - 1) * sizeof *unwanted);
    versions->count--;
}

static void
note(struct skein_node *node, uint32_t number, uint16_t edition, struct bytes description)
{
    struct node_versions *versions = &node->versions;
    struct node_version *version = find(versions, number);
    if (!version || version->edition != edition || !is_same(version->description, description)) {
        if (version)
            retire(versions, version);
        version = add(versions, number, edition, description);
        versions->is_unsaved = true;
    }
    version->is_greeted = true;
    version->is_silent = false;
    judge(node);
}

/* Loads the saved versions. The file is only a cache, so without it the node starts like a new
 * node. */
static void
load(struct skein_node *node)
{
    struct bytes data = {0};
    char why[512];
    if (smallfile_read(skein_node_data_dir(node), FILE_NAME, magic, FILE_VERSION, FILE_BYTES_MAX,
                       &data, why) < 0)
        return;
    struct wire_reader in = wire_reader_of(data.data, data.count);
    while (wire_left(&in) > 0 && !in.failed) {
        uint32_t number = wire_get_u32(&in);
        uint16_t edition = wire_get_u16(&in);
        size_t count = wire_get_u32(&in);
        const uint8_t *description = wire_get_raw(&in, count);
        if (!in.failed)
            add(&node->versions, number, edition, bytes_borrow(description, count));
    }
    node->versions.is_known = !in.failed;
    bytes_unref(&data);
}

static void
save(struct skein_node *node)
{
    struct node_versions *versions = &node->versions;
    struct wire_writer out = {0};
    if (!versions->is_unsaved || !versions->is_known || versions->description.count == 0)
        return;
    for (size_t i = 0; i < versions->count; i++) {
        const struct node_version *version = &versions->list[i];
        wire_put_u32(&out, version->node);
        wire_put_u16(&out, version->edition);
        wire_put_u32(&out, (uint32_t)version->description.count);
        wire_put_raw(&out, version->description.data, version->description.count);
    }
    versions->is_unsaved = false;
    if (smallfile_write(skein_node_data_dir(node), FILE_NAME, magic, FILE_VERSION, out.data,
                        out.count) < 0)
        versions->is_unsaved = true;
    wire_writer_deinit(&out);
}

static void
forget(struct node_versions *versions)
{
    for (size_t i = 0; i < versions->count; i++)
        bytes_unref(&versions->list[i].description);
    mem_free(versions->list);
    *versions = (struct node_versions){.is_directory_new = versions->is_directory_new};
}

/* Commands hold only what every node's version knows. So it is enough to read the data of one of
 * them, which lets a node go back until the last node has been upgraded. */
int
node_versions_check(struct skein_node *node, char out_why[SKEIN_WHY_BYTES_MAX])
{
    struct node_versions *versions = &node->versions;
    const char *schema = node->machine.adapter->extras.schema;
    char change[SKEIN_WHY_BYTES_MAX] = "";
    bool reads_any = false;
    if (!schema)
        return 0;
    const struct bytes own = bytes_borrow(schema, strlen(schema));
    if (own.count > NODE_DESCRIPTION_BYTES_MAX) {
        snprintf(out_why, SKEIN_WHY_BYTES_MAX, "the schema exceeds 256 KiB; use fewer types");
        return -SKEIN_ETOOBIG;
    }
    load(node);
    for (size_t i = 0; i < versions->count && !reads_any; i++)
        if (versions->list[i].node != 0 && versions->list[i].description.count > 0)
            reads_any = schema_reads(own, versions->list[i].description, change);
    forget(versions);
    versions->description = own;
    if (reads_any || !change[0])
        return 0;
    snprintf(out_why, SKEIN_WHY_BYTES_MAX, "%.120s: this program would misread the data: %.340s",
             skein_node_data_dir(node), change);
    return -SKEIN_EFORMAT;
}

/* ---- calls ---- */

static void
put_hello(const struct skein_node *node, struct wire_writer *out)
{
    wire_put_u32(out, node->node.settings->replica.node);
    wire_put_u16(out, own_edition(node));
    wire_put_u16(out, highest_in_force(node));
    wire_put_u16(out, node->versions.lowest);
    wire_put_u8(out, node_versions_have_changed(&node->versions));
    wire_put_raw(out, node->versions.description.data, node->versions.description.count);
}

/* **Returns** the sender's edition, or 0 if the bytes are malformed. */
static uint16_t
take_hello(struct skein_node *node, struct bytes hello)
{
    struct node_versions *versions = &node->versions;
    struct wire_reader in = wire_reader_of(hello.data, hello.count);
    uint32_t number = wire_get_u32(&in);
    uint16_t edition = wire_get_u16(&in), highest = wire_get_u16(&in), lowest = wire_get_u16(&in);
    bool have_changed = wire_get_u8(&in) != 0;
    size_t count = wire_left(&in);
    if (in.failed || number == 0 || number > UINT16_MAX || count > NODE_DESCRIPTION_BYTES_MAX)
        return 0;
    versions->highest = larger(versions->highest, highest);
    versions->lowest = larger(versions->lowest, lowest);
    /* Record the sender's version only if this node has a version description of its own. Without a
     * description, this node may not run the fiber that removes departed nodes from the list. */
    if (versions->description.count > 0)
        note(node, number, edition, bytes_borrow(wire_get_raw(&in, count), count));
    if (have_changed)
        note_unknown_past(versions);
    return edition;
}

static int
serve(void *owner, const struct peer_request *asked, struct wire_writer *reply)
{
    struct skein_node *node = owner;
    const struct bytes request = asked->body;
    const struct node_versions *versions = &node->versions;
    if (request.count == 1 && request.data[0] == CALL_CAN_PARTITION) {
        wire_put_u8(reply, node->machine.can_partition);
        return 0;
    }
    if (!versions->is_running)
        return -ESHUTDOWN;
    if (request.count == 0)
        return -SKEIN_EPROTO;
    struct bytes body = bytes_borrow(request.data + 1, request.count - 1);
    if (request.data[0] == CALL_TRY && versions->encode_again) {
        /* Refuse the call if its checksum does not match this node's version description. The
         * caller may not know yet that this node has restarted with another version. */
        if (body.count < 4 || wire_load(body.data, 4) != crc32c(0, versions->description.data,
                                                                versions->description.count))
            return -SKEIN_EIDENTITY;
        if (!versions->encode_again(versions->arg, bytes_borrow(body.data + 4, body.count - 4),
                                    reply))
            reply->count = 0;
        return 0;
    }
    if (request.data[0] != CALL_HELLO || take_hello(node, body) == 0)
        return -SKEIN_EPROTO;
    put_hello(node, reply);
    return 0;
}

void
node_versions_open(struct skein_node *node)
{
    skein_scope_init(&node->versions.scope);
    node->versions.is_open = true;
    peer_serve(partition_peer_node(shard_of(node)), PEER_VERSIONS, serve, node,
               &node->versions.scope);
}

static struct peer_call
call_of(const struct skein_node *node, struct bytes request)
{
    return (struct peer_call){PEER_VERSIONS, request, deadline_for(node, TIMEOUT_BARRIER)};
}

/* Returns the lowest node number above @after that runs @description and is not silent, or 0.
 * Callers iterate by number, because the list may be reordered while a call is in progress. */
static uint32_t
next_to_ask(const struct node_versions *versions, struct bytes description, uint32_t after)
{
    uint32_t next = 0;
    for (size_t i = 0; i < versions->count; i++) {
        const struct node_version *version = &versions->list[i];
        if (version->node > after && (next == 0 || version->node < next) && !version->is_silent &&
            is_same(version->description, description))
            next = version->node;
    }
    return next;
}

bool
node_versions_try(struct skein_node *node, struct bytes description, struct bytes command,
                  struct wire_writer *out)
{
    struct node_versions *versions = &node->versions;
    struct wire_writer request = {0};
    bool is_answered = false;
    wire_put_u8(&request, CALL_TRY);
    wire_put_u32(&request, crc32c(0, description.data, description.count));
    wire_put_raw(&request, command.data, command.count);
    uint32_t number = 0;
    while (!is_answered && (number = next_to_ask(versions, description, number)) != 0) {
        const struct peer_call call = call_of(node, bytes_borrow(request.data, request.count));
        struct peer_reply reply = peer_call(partition_peer_node(shard_of(node)), number, &call);
        struct node_version *version;
        is_answered = reply.status == 0;
        if (is_answered)
            wire_put_raw(out, reply.body.data, reply.body.count);
        else if ((version = find(versions, number)))
            version->is_silent = true;
        bytes_unref(&reply.body);
    }
    wire_writer_deinit(&request);
    return is_answered;
}

/* Returns why @reply does not show that its node can run partitions, or NULL if it does. */
static const char *
doubt_of(const struct peer_reply *reply, bool is_founding)
{
    if (reply->status == 0 && reply->body.count == 1)
        return reply->body.data[0] ? NULL : "runs a version of the service without partitions";
    /* The founders of a cluster run one program, and may form it while one of them is down. */
    if (is_founding)
        return NULL;
    return reply->status == -SKEIN_EPROTO ? "runs an older release of Skein" : "does not answer";
}

bool
node_versions_may_partition(void *owner, bool is_asked, char out_why[SKEIN_WHY_BYTES_MAX])
{
    struct skein_node *node = owner;
    struct node_list nodes = {0}, others = {0};
    const char *doubt = NULL;
    node_list_add_cluster(&nodes, node->replicas.root, NULL, 0);
    for (uint32_t i = 0; i < nodes.count; i++)
        if (node_list_at(&nodes, i) != node->node.settings->replica.node &&
            !skein_node_is_witness(node, node_list_at(&nodes, i)))
            node_list_add(&others, node_list_at(&nodes, i));
    const uint8_t request = CALL_CAN_PARTITION;
    const struct peer_call call = call_of(node, bytes_borrow(&request, 1));
    struct peer_replies replies =
        peer_call_all(partition_peer_node(shard_of(node)), others.numbers, others.count, &call);
    for (uint32_t i = 0; i < replies.count && !doubt; i++)
        if ((doubt = doubt_of(&replies.list[i], !is_asked && node->versions.is_directory_new)))
            snprintf(out_why, SKEIN_WHY_BYTES_MAX, "node %u %s; upgrade and start all nodes first",
                     node_list_at(&others, i), doubt);
    peer_replies_deinit(&replies);
    return !doubt;
}

/* ---- rounds ---- */

/*
 * Exchanges versions with the other @nodes. This node must be first in that list.
 * **Returns** the lowest edition among this node and those asked, or 0 if any did not answer.
 */
static uint16_t
greet(struct skein_node *node, const struct node_list *nodes, bool asks_all)
{
    struct node_list asked = {0};
    struct wire_writer request = {0};
    uint16_t common = own_edition(node);
    wire_put_u8(&request, CALL_HELLO);
    put_hello(node, &request);
    for (uint32_t i = 1; i < nodes->count; i++) {
        const struct node_version *version = find(&node->versions, node_list_at(nodes, i));
        if (asks_all || !version || !version->is_greeted || node_version_matters(node, version))
            node_list_add(&asked, node_list_at(nodes, i));
    }
    const struct peer_call call = call_of(node, bytes_borrow(request.data, request.count));
    struct peer_replies replies =
        peer_call_all(partition_peer_node(shard_of(node)), asked.numbers, asked.count, &call);
    for (uint32_t i = 0; i < replies.count; i++) {
        uint16_t edition = replies.list[i].status == 0 ? take_hello(node, replies.list[i].body) : 0;
        if (edition < common)
            common = edition;
    }
    wire_writer_deinit(&request);
    peer_replies_deinit(&replies);
    return common;
}

static void
reconsider(void *arg, struct replica *replica)
{
    adapter_reconsider_edition(replica);
}

static void
note_edition(void *highest, struct replica *replica)
{
    if (!control_is_witness(replica))
        *(uint16_t *)highest = larger(*(uint16_t *)highest, replica_edition(replica).machine);
}

/* Lets the leaders on this node raise their editions up to @allowed, and then finds the lowest and
 * highest editions of all partitions. */
static void
raise_partitions(struct skein_node *node, uint16_t allowed)
{
    struct node_versions *versions = &node->versions;
    struct partition_editions editions;
    node->machine.adapter->upgrade.edition_allowed = allowed;
    if (allowed <= versions->lowest)
        return;
    partition_visit_all(node->replicas.host, reconsider, NULL);
    if (node->replicas.root)
        adapter_reconsider_edition(node->replicas.root);
    if (partition_api_editions(node->machine.partitions, NULL, &editions,
                               deadline_for(node, TIMEOUT_COMMIT)) < 0)
        return;
    versions->highest = larger(versions->highest, editions.highest);
    versions->lowest = larger(versions->lowest, editions.lowest);
}

static void
run_round(struct skein_node *node)
{
    struct node_versions *versions = &node->versions;
    bool has_map = partition_shard_map(shard_of(node)) != NULL;
    bool has_joined = node->replicas.root ? replica_leader(node->replicas.root) != 0 : has_map;
    bool awaits_edition = has_map && versions->lowest < own_edition(node);
    if (!awaits_edition && (versions->description.count == 0 || !has_joined)) {
        node->machine.adapter->upgrade.edition_allowed = highest_in_force(node);
        return;
    }
    struct node_list nodes = {0};
    node_list_add(&nodes, node->node.settings->replica.node);
    node_list_add_cluster(&nodes, node->replicas.root, partition_shard_map(shard_of(node)), 0);
    uint16_t common = greet(node, &nodes, awaits_edition);
    versions->is_known |= has_joined && !skein_cancelled();
    for (size_t i = 0; i < versions->count && has_joined; i++)
        if (versions->list[i].node != 0 && !node_list_has(&nodes, versions->list[i].node))
            retire(versions, &versions->list[i]);
    judge(node);
    save(node);
    /* While some nodes do not answer, a data node may not hear which edition is in force, so it
     * consults its own replicas. */
    if (awaits_edition && common == 0 && !node->replicas.root) {
        uint16_t highest = 0;
        partition_visit_all(node->replicas.host, note_edition, &highest);
        versions->highest = larger(versions->highest, highest);
    }
    /* Allow the lowest edition that all nodes support, or the highest edition already in force.
     * Once any Raft group has reached an edition, a rollback is impossible anyway, so the other
     * Raft groups may follow. */
    if (has_map)
        raise_partitions(node, larger(awaits_edition ? common : 0, highest_in_force(node)));
}

static void
run(void *arg)
{
    struct skein_node *node = arg;
    do
        run_round(node);
    while (skein_sleep(node->versions.is_known ? housekeeping_deadline(ROUND_NS)
                                               : skein_deadline_in(FIRST_ROUND_NS)) == 0);
}

int
node_versions_start(struct skein_node *node)
{
    struct node_versions *versions = &node->versions;
    bool is_described = versions->description.count > 0;
    versions->lowest = 1;
    versions->is_known = !is_described;
    if (is_described) {
        load(node);
        if (!versions->is_known && !versions->is_directory_new)
            note_unknown_past(versions);
        note(node, node->node.settings->replica.node, own_edition(node), versions->description);
    }
    versions->is_running = true;
    if (!is_described && (own_edition(node) == 1 || !node->machine.can_partition))
        return 0;
    return skein_spawn(&versions->scope, "versions", run, node, SKEIN_STACK_LARGE);
}

void
node_versions_stop(struct skein_node *node)
{
    struct node_versions *versions = &node->versions;
    const bool was_running = versions->is_running;
    if (!versions->is_open)
        return;
    versions->is_open = versions->is_running = false;
    peer_withdraw(partition_peer_node(shard_of(node)), PEER_VERSIONS);
    skein_scope_cancel(&versions->scope);
    skein_scope_join(&versions->scope);
    if (!was_running)
        return;
    save(node);
    forget(versions);
}

/* ---- the edition ---- */

uint16_t
node_edition(struct skein_node *node)
{
    if (is_partitioned(node))
        return larger(node->versions.lowest, 1);
    if (node->machine.adapter->extras.adoption && !control_is_witness(node->replicas.root))
        return adapter_serving_edition(replica_machine(node->replicas.root));
    return replica_edition(node->replicas.root).machine;
}

/* Returns whether @edition is in force for @key. If it is not known to be in force in all
 * partitions, this asks only the partition of @key, so that a partition that is down does not hold
 * up commands for the others. */
bool
node_has_edition(struct skein_node *node, uint16_t edition, struct bytes key, uint64_t deadline_ns)
{
    struct partition_editions editions;
    if (node_edition(node) >= edition)
        return true;
    return is_partitioned(node) && highest_in_force(node) >= edition &&
           partition_api_editions(node->machine.partitions, &key, &editions, deadline_ns) == 0 &&
           editions.lowest >= edition;
}
