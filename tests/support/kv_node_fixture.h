/* SPDX-License-Identifier: Apache-2.0 */
#ifndef KV_NODE_FIXTURE_H
#define KV_NODE_FIXTURE_H

/* One real node of the store in a temporary folder, with a client on its loopback port. */

#include <ftw.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>
#include <cmocka.h>

#include "base/units.h"
#include "core/backend.h"
#include "db/redis/client.h"
#include "kv/admin/admin.h"
#include "kv/node.h"
#include "peer/transport/link_tcp.h"
#include "skein/error.h"
#include "skein/fiber.h"
#include "skein/socket.h"
#include "tests/support/check.h"
#include "tests/support/kernel_backend.h"

#define LOOPBACK                                               \
    {                                                          \
        .ip = { [10] = 255, [11] = 255, [12] = 127, [15] = 1 } \
    }

struct fixture {
    struct check check;
    char dir[64];
    char data[96];
    struct replica_peer peer;
    struct kv_node *node;
    struct kv_client *client;
    uint32_t groups; /* 0: 1 */
    enum kv_store store;
    uint64_t checkpoint_entries;
    void (*adjust)(struct fixture *f, struct kv_node_options *options); /* may be NULL */
    struct kv_node_options options;                                     /* of the last start */
    struct kv_admin admin;
    void (*body)(struct fixture *f);
};

static inline uint64_t
soon(void)
{
    return skein_deadline_in(10 * SECOND_NS);
}

static inline int
open_node(struct fixture *f, const char *cluster, char why[512])
{
    struct kv_node_options options;
    kv_node_options_init(&options);
    options.replica.cluster_name = cluster;
    options.replica.node = 1;
    options.replica.peers = &f->peer;
    options.replica.peer_count = 1;
    options.replica.data_dir = f->data;
    options.replica.tick_ns = SECOND_NS / 200;
    options.replica.segment_bytes = UINT64_C(1) << 20;
    options.replica.group_count = f->groups;
    options.replica.checkpoint_entries = f->checkpoint_entries;
    options.store = f->store;
    options.listen = (struct skein_addr)LOOPBACK;
    struct link_tcp_options link = {.cluster_name = cluster,
                                    .node = 1,
                                    .peers = &f->peer,
                                    .peer_count = 1,
                                    .queue_bytes_max = UINT64_C(1) << 20};
    if (f->adjust)
        f->adjust(f, &options);
    f->options = options;
    int rc = link_tcp_open(&options.replica.link, &link);
    return rc < 0 ? rc : kv_node_open(&f->node, &options, why);
}

static inline bool
start(struct fixture *f)
{
    char why[512] = "";
    int rc = open_node(f, "test", why);
    if (!CHECK(&f->check, rc == 0)) {
        fprintf(stderr, "%s: %s\n", skein_error_name(rc), why);
        return false;
    }
    CHECK(&f->check, !why[0]);
    struct skein_addr addr = kv_node_addr(f->node);
    return CHECK(&f->check, kv_client_connect(&f->client, &addr, soon()) == 0);
}

static inline void
stop(struct fixture *f)
{
    kv_client_close(f->client);
    kv_node_stop(f->node);
    f->client = NULL;
    f->node = NULL;
}

/* The reply as text: "+OK", "-ERR ...", ":1", "$value", "nil". */
static inline char *
call(struct fixture *f, const char *command, char out[128])
{
    char copy[256];
    const char *argv[8];
    uint32_t argc = 0;
    struct kv_reply reply = {0};
    snprintf(copy, sizeof(copy), "%s", command);
    char *rest = copy;
    for (char *word; (word = strtok_r(rest, " ", &rest)) && argc < 8;)
        argv[argc++] = word;
    int rc = kv_client_call(f->client, &reply, soon(), argc, argv);
    if (rc < 0)
        snprintf(out, 128, "failed: %s", skein_error_name(rc));
    else if (reply.type == KV_REPLY_INTEGER)
        snprintf(out, 128, ":%lld", (long long)reply.integer);
    else if (reply.type == KV_REPLY_NULL)
        snprintf(out, 128, "nil");
    else
        snprintf(out, 128, "%c%.*s",
                 reply.type == KV_REPLY_SIMPLE  ? '+'
                 : reply.type == KV_REPLY_ERROR ? '-'
                                                : '$',
                 (int)reply.text.count, (const char *)reply.text.data);
    kv_reply_deinit(&reply);
    return out;
}

static inline void
expect(struct fixture *f, const char *command, const char *wanted)
{
    char got[128];
    if (!CHECK(&f->check, strcmp(call(f, command, got), wanted) == 0))
        fprintf(stderr, "%s: wanted %s, got %s\n", command, wanted, got);
}

static inline int
fixture_main(void *arg)
{
    struct fixture *f = arg;
    f->body(f);
    return 0;
}

static inline int
remove_one(const char *path, const struct stat *stat, int type, struct FTW *ftw)
{
    return remove(path);
}

static inline void
run(void (*body)(struct fixture *f))
{
    struct fixture f = {.body = body, .peer = {.node = 1, .addr = LOOPBACK}};
    snprintf(f.dir, sizeof(f.dir), "/tmp/skein-node-test-XXXXXX");
    assert_non_null(mkdtemp(f.dir));
    snprintf(f.data, sizeof(f.data), "%s/data", f.dir);
    struct skein_backend *backend;
    struct skein_shard *shard;
    assert_int_equal(kernel_backend_open(&backend, 1), 0);
    struct skein_stack_pool *stacks = skein_stack_pool_open();
    struct skein_shard_options options = {.backend = backend, .stacks = stacks};
    assert_int_equal(skein_shard_open(&shard, &options), 0);
    skein_shard_run(shard, fixture_main, &f);
    skein_shard_close(shard);
    skein_stack_pool_close(stacks);
    skein_backend_close(backend);
    nftw(f.dir, remove_one, 8, FTW_DEPTH | FTW_PHYS);
    assert_int_equal(f.check.failed_count, 0);
}

#endif
