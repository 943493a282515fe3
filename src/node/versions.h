/* SPDX-License-Identifier: Apache-2.0 */
#ifndef NODE_VERSIONS_H
#define NODE_VERSIONS_H

#include "base/bytes.h"
#include "base/wire.h"
#include "skein/error.h"
#include "skein/fiber.h"

/*
 * Which versions of a service its other nodes run, data nodes included
 * (docs/design/services.md). Everything runs on shard 0.
 *
 * A node greets every other when it starts, and each learns the other's version. It goes on asking
 * only while they differ, so a cluster of one version sends nothing.
 */

#define NODE_DESCRIPTION_BYTES_MAX ((size_t)256 << 10)

struct skein_node;

struct node_version {
    uint32_t node; /* 0: a version that some node ran earlier */
    uint16_t edition;
    bool is_greeted;  /* since this process began */
    bool is_silent;   /* it has missed a call since its last greeting */
    bool has_misread; /* a command, although its description gave no reason to expect that */
    struct bytes description; /* of its commands; may be empty */
};

struct node_versions {
    /* A binding sets these in the service's `start`. A machine's schema is a description too. */
    struct bytes description; /* borrowed */
    bool (*encode_again)(void *arg, struct bytes command, struct wire_writer *out);
    void *arg;

    struct node_version *list; /* this node's too */
    size_t count, capacity;
    bool is_known; /* the list is from the file, or every node has had its chance to answer */
    bool is_mixed; /* node_version_matters is true of some entry */
    bool is_open, is_running, is_unsaved, is_directory_new;
    /* The editions that are known to be in force in some Raft group, and in all partitions. */
    uint16_t highest, lowest;
    struct skein_scope scope;
    /* For any shard: an edition that is in force while no other version matters, or else 0. */
    _Atomic uint16_t common_edition;
};

/* node_versions_check - before the replicas open, adopt the machine's schema, if it has one.
 * **Returns** 0; -SKEIN_EFORMAT if it would misread what the cluster has stored. */
int node_versions_check(struct skein_node *node,
                        char out_why[SKEIN_WHY_BYTES_MAX]) SKEIN_MUST_CHECK;

/* node_versions_open - begin to answer other nodes, once the partitions are open. */
void node_versions_open(struct skein_node *node);
/* node_versions_start - once the replicas are open. **Returns** as skein_spawn. */
int node_versions_start(struct skein_node *node) SKEIN_MUST_CHECK;
/* node_versions_stop - before the replicas stop, with or without a start. */
void node_versions_stop(struct skein_node *node);

/* node_versions_may_partition - the hook of struct partition_hooks. */
bool node_versions_may_partition(void *owner, bool is_asked, char out_why[SKEIN_WHY_BYTES_MAX]);

/* node_version_matters - whether a node runs @version, and may misread this node's commands. */
bool node_version_matters(const struct skein_node *node, const struct node_version *version);

/* node_versions_have_changed - whether another version may ever have written commands. */
bool node_versions_have_changed(const struct node_versions *versions);

/* node_versions_try - have a node with @description decode @command and encode it again. It appends
 * nothing if that fails. Suspends. **Returns** false if no such node has answered. */
bool node_versions_try(struct skein_node *node, struct bytes description, struct bytes command,
                       struct wire_writer *out);

/* node_edition - the edition that is known to be in force in every partition. */
uint16_t node_edition(struct skein_node *node);
/* node_has_edition - whether @edition is in force for @key. It may suspend. */
bool node_has_edition(struct skein_node *node, uint16_t edition, struct bytes key,
                      uint64_t deadline_ns);

#endif
