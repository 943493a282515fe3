/* SPDX-License-Identifier: Apache-2.0 */
/* Holds a typed service's request back until every node would read it as its author does. */
#include "base/usage.h"
#include "core/failure.h"
#include "cluster/admin/schema.h"
#include "node/service.h"
#include "replica/inspect.h"
#include "replica/replica.h"
#include "skein/call.h"
#include "skein/timer.h"

/* Poll, because no event signals a new edition or a peer's new version. */
#define POLL_NS UINT64_C(50000000)

struct question {
    struct skein_node *node;
    const struct skein_partition_request *request;
    uint16_t edition;
    uint64_t deadline_ns;
};

/* Runs on shard 0. **Returns** 0, or the error with which the wait would end now. */
static int64_t
judge_request(void *arg)
{
    const struct question *question = arg;
    const struct skein_partition_request *request = question->request;
    struct skein_node *node = question->node;
    struct node_versions *versions = &node->versions;
    if (!versions->is_known)
        return -SKEIN_ENOLEADER;
    if (question->edition > 1 &&
        !node_has_edition(node, question->edition, bytes_borrow(request->key, request->key_bytes),
                          question->deadline_ns)) {
        bool has_leader = !node->replicas.root || replica_leader(node->replicas.root) != 0;
        return has_leader ? -SKEIN_EFORMAT : -SKEIN_ENOLEADER;
    }
    const struct bytes command = bytes_borrow(request->command, request->command_bytes);
    for (size_t i = 0; i < versions->count && command.count > 0; i++)
        if (node_version_matters(node, &versions->list[i]) &&
            !schema_understands(versions->list[i].description, versions->description, command,
                                request->write))
            return -SKEIN_EFORMAT;
    if (!versions->is_mixed) {
        uint16_t edition = node_edition(node);
        versions->common_edition = edition > 1 ? edition : 1;
    }
    return 0;
}

int
skein_node_wait_understood(struct skein_node *node, const struct skein_partition_request *request,
                           uint16_t edition, uint64_t deadline_ns)
{
    OBJECT_CHECK(node);
    uint16_t common = atomic_load_explicit(&node->versions.common_edition, memory_order_relaxed);
    if (common > 0 && edition <= common)
        return 0;
    struct question question = {node, request, edition, node_command_deadline(node, deadline_ns)};
    for (;;) {
        /* The caller sleeps on its own shard, where it holds nothing that other calls need. */
        int rc = (int)(skein_shard_index() == 0
                           ? judge_request(&question)
                           : skein_call(0, judge_request, &question, question.deadline_ns));
        if (rc != -SKEIN_EFORMAT && rc != -SKEIN_ENOLEADER)
            return rc;
        uint64_t next_ns = skein_deadline_in(POLL_NS);
        int slept = next_ns < question.deadline_ns ? skein_sleep(next_ns) : -SKEIN_ETIMEDOUT;
        if (slept == -SKEIN_ETIMEDOUT)
            return failure_record(rc, FAILURE_TEMPORARY, "%s",
                                  rc == -SKEIN_EFORMAT
                                      ? "the request needs every node to run this version"
                                      : "the node has not reached its cluster yet");
        if (slept < 0)
            return slept;
    }
}
