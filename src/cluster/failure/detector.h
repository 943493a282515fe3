/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CLUSTER_DETECTOR_H
#define CLUSTER_DETECTOR_H

#include "skein/partition.h"

/*
 * The failure detector, with which the root's leader judges other nodes
 * (docs/design/nodes.md). Only that leader decides that a node is gone, after which the
 * partitions replace its replicas and automatic recovery replaces it as a member. A node is up
 * while it sends messages on the root's link or polls for the map.
 *
 * Nothing is stored or sent, so a new leader starts counting again. Zeroed memory is a valid
 * detector. Everything runs on shard 0, and does not suspend.
 */

/* The lowest value that detector_silent_ns() returns. */
#define DETECTOR_SILENT_NS UINT64_C(3000000000)
#define DETECTOR_GONE_NS_DEFAULT UINT64_C(300000000000)

enum detector_verdict {
    DETECTOR_UP,
    DETECTOR_UNKNOWN, /* this leader has not listened for long enough */
    DETECTOR_SILENT,
    DETECTOR_GONE
};

/* What the leader knows of one node in its present term. */
struct sighting {
    uint32_t node;
    uint64_t since_ns, polled_ns; /* when counting began, and the last poll (0 if none) */
    uint64_t silent_ns;           /* detector_silent_ns at the last verdict */
    /* The partition controller owns the remaining fields. */
    uint8_t rank;    /* from the node's --priority; 0 if the node has not reported it */
    bool is_refused; /* its last poll came from a release that is too old */
    bool counted;    /* the map has been rebalanced since the node came up */
};

struct detector {
    /*
     * A node is gone after this long a silence. The first of these two fields that is not 0
     * applies, or else the default.
     */
    uint64_t replace_after_ns; /* --replace-after-ms */
    uint64_t policy_ns;        /* down_ns of the partition map */
    uint64_t term;
    uint32_t count;
    struct sighting sightings[SKEIN_PARTITION_NODES_MAX];
};

struct replica;

/*
 * detector_silent_ns - how long @node must be silent before it counts as down. @root may be NULL.
 */
uint64_t detector_silent_ns(const struct replica *root, uint32_t node);
/* detector_hears - whether @node has sent a message on the link of @root within
 * detector_silent_ns. */
bool detector_hears(const struct replica *root, uint32_t node);

/* detector_sighting - the record of @node, valid until the next call. For a new record, the silence
 * counts from now. */
struct sighting *detector_sighting(struct detector *detector, uint64_t term, uint32_t node);

/*
 * detector_verdict - judge a node whose last message on the link is @link_silence_ns old. With
 * @must_poll, the node is up only while it polls for the map, because it could take no replicas
 * otherwise. Whether the node is gone does not depend on @must_poll, so all callers agree.
 */
enum detector_verdict detector_verdict(const struct detector *detector,
                                       const struct sighting *sighting, uint64_t link_silence_ns,
                                       bool must_poll, uint64_t now_ns);

/*
 * detector_judge - call detector_verdict with the silence that @root has measured for @node. @root
 * must be the leader. A node that is still loading its state is never judged as gone.
 */
enum detector_verdict detector_judge(struct detector *detector, const struct replica *root,
                                     uint32_t node, bool must_poll);

#endif
