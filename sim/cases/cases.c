/* SPDX-License-Identifier: Apache-2.0 */
#include "sim/cases/cases.h"

#include <inttypes.h>
#include <stdlib.h>

#include "core/internal.h"
#include "raft/codec.h"
#include "sim/world/backend.h"

#define AWAIT_MS_MAX 120000
#define PATH_BYTES 512

struct case_state case_state;
char case_why[512];

void
case_in(uint64_t value, uint64_t least, uint64_t most, const char *what, const char *file, int line)
{
    if (value >= least && value <= most)
        return;
    fprintf(stderr, "%s:%d: %s is %" PRIu64 ", and not %" PRIu64 " to %" PRIu64 "\n", file, line,
            what, value, least, most);
    abort();
}

void
case_has(const char *text, const char *part, const char *file, int line)
{
    if (strstr(text, part))
        return;
    fprintf(stderr, "%s:%d: \"%s\" lacks \"%s\"\n", file, line, text, part);
    abort();
}

/* ---- nodes ---- */

/* Each node has a copy of its link's functions, by which the link is recognized. */
static struct replica_link_ops tapped_ops[REPLICA_NODES_MAX + 1];
static const struct replica_link_ops *real_ops;

static bool
tap(const struct replica_link *link, uint32_t to, struct bytes message)
{
    uint32_t from = (uint32_t)(link->ops - tapped_ops);
    skein_assert(message.count > 0 && message.data[0] < CASE_KIND_COUNT);
    case_state.sent[from][message.data[0]].count++;
    case_state.sent[from][message.data[0]].bytes += message.count;
    return !case_state.passes || case_state.passes(from, to, message);
}

static int
tapped_send(struct replica_link *link, uint32_t to, struct bytes message)
{
    return tap(link, to, message) ? real_ops->send(link, to, message) : 0;
}

static int
tapped_send_ahead(struct replica_link *link, uint32_t to, struct bytes message)
{
    return tap(link, to, message) ? real_ops->send_ahead(link, to, message) : 0;
}

struct replica_options
case_options(struct test_cluster *cluster, uint32_t node)
{
    struct replica_options options = test_options(cluster, node);
    real_ops = options.link->ops;
    tapped_ops[node] = *real_ops;
    tapped_ops[node].send = tapped_send;
    tapped_ops[node].send_ahead = tapped_send_ahead;
    options.link->ops = &tapped_ops[node];
    options.segment_bytes = 64 << 10;
    if (case_state.tune)
        case_state.tune(&options);
    return options;
}

int
case_open(struct test_cluster *cluster, const struct replica_options *options)
{
    struct replica *replica;
    uint32_t node = (uint32_t)(options->link->ops - tapped_ops);
    snprintf(case_why, sizeof case_why, "junk");
    int rc = replica_open(&replica, options, case_why);
    skein_assert(rc == 0 || (case_why[0] && !strstr(case_why, "junk")));
    if (rc == 0)
        cluster->nodes[node - 1].replica = replica;
    return rc;
}

int
case_try_start(struct test_cluster *cluster, uint32_t node)
{
    const struct replica_options options = case_options(cluster, node);
    return case_open(cluster, &options);
}

void
case_start(struct test_cluster *cluster, uint32_t node)
{
    int rc = case_try_start(cluster, node);
    if (rc < 0)
        fprintf(stderr, "node %u: %s\n", node, case_why);
    skein_assert(rc == 0);
}

uint32_t
case_start_all(struct test_cluster *cluster)
{
    for (uint32_t node = 1; node <= cluster->count; node++)
        if (!case_replica(cluster, node))
            case_start(cluster, node);
    (void)test_leader(cluster);
    case_sleep(1500);
    return test_leader(cluster);
}

void
case_start_led_by(struct test_cluster *cluster, uint32_t node)
{
    uint32_t count = cluster->founder_count ? cluster->founder_count : cluster->count;
    for (uint32_t founder = 1; founder <= count; founder++)
        case_start(cluster, founder);
    (void)test_leader(cluster);
    case_sleep(1500);
    uint32_t leader = test_leader(cluster);
    skein_assert(leader == node ||
                 replica_transfer(case_replica(cluster, leader), node, case_why) == 0);
    case_sleep(3 * CASE_TICK_MS);
    skein_assert(case_leads(cluster, node));
}

static uint32_t mute_node;

static bool
passes_unless_mute(uint32_t from, uint32_t to, struct bytes message)
{
    return from != mute_node;
}

void
case_mute(uint32_t node)
{
    mute_node = node;
    case_state.passes = passes_unless_mute;
}

struct replica *
case_replica(struct test_cluster *cluster, uint32_t node)
{
    return cluster->nodes[node - 1].replica;
}

void
case_inject(struct test_cluster *cluster, uint32_t from, uint32_t to, struct wire_writer *message)
{
    const struct replica_link_handler *handler = &case_replica(cluster, to)->host->handler;
    struct bytes copy = bytes_copy(message->data, message->count);
    handler->on_message(handler->owner, from, copy);
    bytes_unref(&copy);
    wire_writer_deinit(message);
}

bool
case_take_signal(struct replica *replica)
{
    if (!replica->ready)
        return false;
    list_remove(&replica->ready_link);
    replica->ready = false;
    return true;
}

uint32_t
case_raft_count(struct bytes message, enum raft_message_type type)
{
    struct envelope_rafts items;
    struct bytes body;
    uint32_t group, count = 0;
    if (message.data[0] != ENVELOPE_RAFT || envelope_open_raft(&items, message) < 0)
        return 0;
    while (envelope_next_raft(&items, &group, &body) == 0) {
        struct raft_message one = {0};
        skein_assert(raft_decode_message(body, &one) == 0);
        count += one.type == type;
        raft_message_deinit(&one);
    }
    return count;
}

int
case_write(struct replica *replica, uint32_t id, size_t bytes)
{
    struct bytes_buf *buf = bytes_try_new(bytes);
    struct bytes reply = {0};
    skein_assert(buf && bytes >= 4);
    memset(buf->data, 0, bytes);
    wire_store(buf->data, id, 4);
    struct bytes command = bytes_of(buf, bytes);
    int rc =
        replica_submit(replica, REPLICA_WRITE, command, skein_deadline_in(5 * SIM_SECOND), &reply);
    bytes_unref(&command);
    bytes_unref(&reply);
    return rc;
}

void
case_checkpoint(struct test_cluster *cluster, uint32_t node)
{
    struct replica *replica = case_replica(cluster, node);
    uint64_t index = replica->applied_index, count = replica->counters.checkpoints_taken;
    replica_want_checkpoint(replica);
    while (replica->counters.checkpoints_taken == count || replica->checkpoint.busy)
        skein_assert(skein_wait(&replica->checkpoint.ended, skein_deadline_in(SIM_SECOND)) == 0);
    skein_assert(replica->checkpoint.index >= index);
}

bool
case_has_failed(struct test_cluster *cluster, uint64_t node)
{
    return replica_failure(case_replica(cluster, (uint32_t)node), case_why) < 0;
}

bool
case_leads(struct test_cluster *cluster, uint64_t node)
{
    return replica_leads(case_replica(cluster, (uint32_t)node));
}

bool
case_has_caught_up(struct test_cluster *cluster, uint64_t node)
{
    const struct replica *leader = case_replica(cluster, test_leader(cluster));
    return case_replica(cluster, (uint32_t)node)->applied_index == leader->applied_index;
}

/* ---- time ---- */

uint64_t
case_now_ms(void)
{
    return skein_now_ns() / SIM_MS;
}

void
case_sleep(uint64_t ms)
{
    skein_assert(skein_sleep(skein_deadline_in(ms * SIM_MS)) == 0);
}

uint64_t
case_await(struct test_cluster *cluster, bool (*done)(struct test_cluster *cluster, uint64_t arg),
           uint64_t arg)
{
    uint64_t begun_ms = case_now_ms();
    while (!done(cluster, arg)) {
        skein_assert(case_now_ms() - begun_ms < AWAIT_MS_MAX);
        case_sleep(1 + (case_now_ms() - begun_ms) / 200);
    }
    return case_now_ms() - begun_ms;
}

void
case_compute(uint64_t ms)
{
    case_state.host->mono_offset_ns += ms * SIM_MS;
}

void
case_limit_fibers(uint32_t count)
{
    struct skein_shard *shard = case_state.host->shard;
    shard->fiber_count_max = shard->fiber_count + count;
}

/* ---- the disk ---- */

static struct fault {
    enum backend_op_kind kind;
    const char *word;
    int code;
    uint64_t ms;
} broken, delayed;

static bool
hits(const struct fault *fault, const struct backend_op *op)
{
    char path[PATH_BYTES] = "";
    if (op->kind != fault->kind)
        return false;
    const struct sim_handle *file =
        sim_handle_get(&case_state.host->backend, op->handle, SIM_HANDLE_FILE);
    if (!op->path && file)
        sim_disk_path_of(case_state.host->disk, file->inode, path, sizeof path);
    return strstr(op->path ? op->path : path, fault->word) != NULL;
}

static int
intercept(void *owner, const struct backend_op *op)
{
    return hits(&broken, op) ? broken.code : 0;
}

static uint64_t
delay(void *owner, const struct backend_op *op)
{
    return hits(&delayed, op) ? delayed.ms * SIM_MS : 0;
}

void
case_break(enum backend_op_kind kind, const char *word, int code)
{
    broken = (struct fault){kind, word, .code = code};
    sim_disk_faults(case_state.host->disk)->intercept = code ? intercept : NULL;
}

void
case_delay(enum backend_op_kind kind, const char *word, uint64_t ms)
{
    delayed = (struct fault){kind, word, .ms = ms};
    sim_disk_faults(case_state.host->disk)->delay = ms ? delay : NULL;
}

const char *
case_path(uint32_t node, const char *name)
{
    static char paths[4][PATH_BYTES];
    static uint32_t next;
    char *path = paths[next++ % BASE_COUNT_OF(paths)];
    snprintf(path, PATH_BYTES, "/test/%u%s%s", node, name[0] ? "/" : "", name);
    return path;
}

const char *
case_checkpoint_path(struct test_cluster *cluster, uint32_t node)
{
    static char path[PATH_BYTES];
    const struct replica *replica = case_replica(cluster, node);
    checkpoint_path(replica->dir, replica->checkpoint.file_index, path, sizeof path);
    return path;
}

uint32_t
case_file_count(const char *dir, const char *suffix)
{
    struct skein_names names;
    uint32_t count = 0;
    skein_assert(skein_file_list(dir, &names) == 0);
    for (size_t i = 0; i < names.count; i++) {
        size_t bytes = strlen(names.names[i]);
        count +=
            bytes >= strlen(suffix) && strcmp(names.names[i] + bytes - strlen(suffix), suffix) == 0;
    }
    skein_names_deinit(&names);
    return count;
}

void
case_durable(const char *dir, const char *file, int line)
{
    char path[PATH_BYTES];
    if (!sim_disk_find_unsynced(case_state.host->disk, dir, path, sizeof path))
        return;
    fprintf(stderr, "%s:%d: %s is not durable\n", file, line, path);
    abort();
}
