/* SPDX-License-Identifier: Apache-2.0 */
#include "kv/server/nodes/functions.h"

#include <string.h>

#include "base/mem.h"
#include "base/units.h"
#include "cluster/partition/timeouts.h"
#include "kv/compat/features.h"
#include "kv/server/stats/command_stats.h"
#include "obs/log.h"
#include "replica/fence.h"
#include "skein/shard.h"

/* The number of partitions that are asked at once, because several may have been lost together. */
#define SOURCE_COUNT_MAX 8u
/* A payload without libraries is a version and a checksum. */
#define EMPTY_PAYLOAD_BYTES 10u

/* Builds a FUNCTION DUMP if @policy is NULL, and otherwise a FUNCTION RESTORE. */
static struct replica_call
call_of(const struct kv_limits *limits, uint32_t generation, struct kv_arg payload,
        const char *policy)
{
    const struct kv_arg argv[] = {kv_arg_of("function"), kv_arg_of(policy ? "restore" : "dump"),
                                  payload, kv_arg_of(policy ? policy : "")};
    struct wire_writer out = {0};
    struct kv_limits own = *limits;
    own.reply_bytes_max = KV_REPLY_BYTES_MAX; /* --reply-bytes-max is only for clients */
    kv_batch_begin(&out, &own);
    kv_batch_add(&out, argv, policy ? 4 : 2);
    struct replica_call call = {.kind = REPLICA_WRITE,
                                .generation = generation,
                                .command = bytes_copy(out.data, out.count)};
    wire_writer_deinit(&out);
    return call;
}

static void
call_deinit(struct replica_call *call)
{
    bytes_unref(&call->command);
    bytes_unref(&call->reply);
}

/* A view of the bulk string that a dump has returned. It is empty if the dump failed. */
static struct kv_arg
payload_of(const struct replica_call *call)
{
    const struct bytes *reply = &call->reply;
    const uint8_t *end = call->status == 0 && reply->count > 0 && reply->data[0] == '$'
                             ? memchr(reply->data, '\n', reply->count)
                             : NULL;
    size_t head_bytes = end ? (size_t)(end - reply->data) + 1 : 0;
    if (!end || reply->count < head_bytes + 2)
        return (struct kv_arg){0};
    return (struct kv_arg){end + 1, reply->count - head_bytes - 2};
}

/* Dumps the libraries of any partition that serves. @out_dump has no payload if none answers. */
static void
dump_any(struct partition_shard *shard, const struct kv_limits *limits, uint32_t count_max,
         uint64_t deadline_ns, struct replica_call *out_dump)
{
    const struct partition_map *map = partition_shard_map(shard);
    struct partition_call calls[SOURCE_COUNT_MAX];
    uint32_t count = 0;
    for (uint32_t i = 0, first = (uint32_t)(skein_random() % map->count);
         i < map->count && count < count_max; i++) {
        const struct partition *one = &map->partitions[(first + i) % map->count];
        if (!one->recovering && !partition_is_empty(map, one))
            calls[count++] =
                (struct partition_call){PARTITION_SUBMIT, one->id, 0,
                                        call_of(limits, one->generation, (struct kv_arg){0}, NULL)};
    }
    partition_call_all(shard, calls, count, deadline_ns);
    *out_dump = (struct replica_call){.status = -SKEIN_ENOLEADER};
    for (uint32_t i = 0; i < count; i++) {
        bool is_fuller = payload_of(&calls[i].call).count > payload_of(out_dump).count;
        call_deinit(is_fuller ? out_dump : &calls[i].call);
        if (is_fuller)
            *out_dump = calls[i].call;
    }
}

static struct replica_call
call_root(struct partition_shard *shard, const struct kv_limits *limits, struct kv_arg payload,
          const char *policy, uint64_t deadline_ns)
{
    uint32_t generation = partition_map_find(partition_shard_map(shard), 0)->generation;
    struct partition_call call = {PARTITION_SUBMIT, 0, 0,
                                  call_of(limits, generation, payload, policy)};
    partition_call_all(shard, &call, 1, deadline_ns);
    return call.call;
}

static struct replica_call
call_replica(struct replica *replica, const struct kv_limits *limits, struct kv_arg payload,
             const char *policy, uint64_t deadline_ns)
{
    struct replica_call call = call_of(limits, fence_generation(replica), payload, policy);
    call.replica = replica;
    replica_submit_all(&call, 1, deadline_ns);
    return call;
}

/* The spare copy may be older than the replica's own libraries, so it is used only if the replica
 * has none. */
static int
dump_spare(struct partition_shard *shard, struct replica *replica, const struct kv_limits *limits,
           uint64_t deadline_ns, struct replica_call *out_dump)
{
    struct replica_call own = call_replica(replica, limits, (struct kv_arg){0}, NULL, deadline_ns);
    bool has_own = payload_of(&own).count > EMPTY_PAYLOAD_BYTES;
    call_deinit(&own);
    if (own.status < 0 || has_own)
        return own.status;
    *out_dump = call_root(shard, limits, (struct kv_arg){0}, NULL, deadline_ns);
    return out_dump->status;
}

int
kv_functions_replenish(struct partition_shard *shard, struct replica *replica,
                       const struct kv_limits *limits, uint64_t deadline_ns)
{
    struct replica_call dump;
    /* Try again later, because an empty partition gains its features a moment after it starts. */
    if (!kv_replica_has(replica, KV_FEATURE_FUNCTIONS))
        return -SKEIN_EAGAIN;
    /* Try with a short timeout first, because a lost partition uses up the whole timeout. */
    dump_any(shard, limits, SOURCE_COUNT_MAX, skein_deadline_in(SECOND_NS / 10), &dump);
    if (dump.status < 0)
        dump_any(shard, limits, SOURCE_COUNT_MAX,
                 timeouts_deadline(partition_timeouts(shard), TIMEOUT_ANSWER), &dump);
    int rc = dump.status < 0 ? dump_spare(shard, replica, limits, deadline_ns, &dump) : 0;
    if (rc == 0 && payload_of(&dump).count > EMPTY_PAYLOAD_BYTES) {
        /* Nothing is flushed, because the replica may have the last copy of a library. */
        struct replica_call restore =
            call_replica(replica, limits, payload_of(&dump), "replace", deadline_ns);
        /* If the replica refuses the libraries, log that but report success. Retrying would keep
         * the partition's keys unavailable, in addition to its functions. */
        bool is_refused =
            restore.status == -SKEIN_ETOOBIG || kv_reply_error_code(restore.reply) != KV_NO_ERROR;
        rc = is_refused ? 0 : restore.status;
        if (is_refused)
            obs_log(OBS_ERROR, "partition", "a recovered partition refuses the functions",
                    "error=%s why=\"%.*s\" fix=\"load the libraries again\"",
                    skein_error_name(restore.status ? restore.status : -SKEIN_EREFUSED),
                    (int)restore.reply.count,
                    restore.reply.count ? (const char *)restore.reply.data : "");
        call_deinit(&restore);
    }
    call_deinit(&dump);
    return rc;
}

bool
kv_functions_save_spare(struct partition_shard *shard, const struct kv_limits *limits)
{
    struct partition_map *map = partition_shard_map(shard);
    uint64_t deadline_ns = timeouts_deadline(partition_timeouts(shard), TIMEOUT_ANSWER);
    struct replica_call dump;
    /* While the root owns keys, it receives every change to the libraries like any other
     * partition. */
    if (!partition_is_empty(map, partition_map_find(map, 0)))
        return true;
    dump_any(shard, limits, 1, deadline_ns, &dump);
    bool saved = false;
    if (dump.status == 0) {
        struct replica_call restore =
            call_root(shard, limits, payload_of(&dump), "flush", deadline_ns);
        saved = restore.status == 0;
        call_deinit(&restore);
    }
    call_deinit(&dump);
    return saved;
}
