/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CLUSTER_DETECTOR_H
#define CLUSTER_DETECTOR_H

#include "skein/partition.h"

/*
 * The verdicts of the root's leader on other nodes (docs/design/0098-silence.md). It alone decides
 * that a node is gone, after which the partitions replace its replicas and automatic recovery
 * replaces it as a member. A node is up while it speaks on the root's link or polls for the map.
 *
 * Nothing is stored or sent, so a new leader starts counting again. Zeroed memory is a detector.
 * Everything runs on shard 0, and does not suspend.
 */

/* The least value of detector_silent_ns. */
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
    uint64_t since_ns, polled_ns; /* 0: it has not polled */
    uint64_t silent_ns;           /* detector_silent_ns at the last verdict */
    /* The partitions' controller keeps these here. */
    uint64_t room_bytes;
    uint8_t rank;    /* from its --priority; 0 if it has not said */
    bool is_refused; /* its last poll came from a release that is too old */
    bool counted;    /* the map has been rebalanced since it came up */
};

struct detector {
    /* The silence after which a node is gone: the first of these that is not 0, or the default. */
    uint64_t replace_after_ns; /* --replace-after-ms */
    uint64_t policy_ns;        /* down_ns of the partition map */
    uint64_t term;
    uint32_t count;
    struct sighting sightings[SKEIN_PARTITION_NODES_MAX];
};

struct replica;

/* detector_silent_ns - the silence after which @node is down. @root may be NULL. */
uint64_t detector_silent_ns(const struct replica *root, uint32_t node);
/* detector_hears - whether @node has spoken on the link of @root within that time. */
bool detector_hears(const struct replica *root, uint32_t node);

/* detector_sighting - valid until the next call. If it is new, the count of silence begins. */
struct sighting *detector_sighting(struct detector *detector, uint64_t term, uint32_t node);

/* detector_verdict - on a node whose last message on the link is @link_silence_ns old. A node that
 * @must_poll is up only while it does, because it could take no replicas otherwise. Whether it is
 * gone does not depend on that, so all callers agree. */
enum detector_verdict detector_verdict(const struct detector *detector,
                                       const struct sighting *sighting, uint64_t link_silence_ns,
                                       bool must_poll, uint64_t now_ns);

/* detector_judge - the same with the figures of @root, which leads. A node that is loading is not
 * gone. */
enum detector_verdict detector_judge(struct detector *detector, const struct replica *root,
                                     uint32_t node, bool must_poll);

#endif
