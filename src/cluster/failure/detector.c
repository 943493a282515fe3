/* SPDX-License-Identifier: Apache-2.0 */
#include "cluster/failure/detector.h"

#include "base/amount.h"
#include "replica/control.h"
#include "peer/liveness/peer_table.h"
#include "replica/replica.h"
#include "skein/shard.h"

uint64_t
detector_silent_ns(const struct replica *root, uint32_t node)
{
    return root ? replica_lapse_ns(root, node) : DETECTOR_SILENT_NS;
}

bool
detector_hears(const struct replica *root, uint32_t node)
{
    return control_silence_ns(root, node) <= detector_silent_ns(root, node);
}

static uint64_t
gone_ns_of(const struct detector *detector)
{
    if (detector->replace_after_ns)
        return detector->replace_after_ns;
    return detector->policy_ns ? detector->policy_ns : DETECTOR_GONE_NS_DEFAULT;
}

struct sighting *
detector_sighting(struct detector *detector, uint64_t term, uint32_t node)
{
    struct sighting *oldest = detector->sightings;
    if (detector->term != term)
        detector->count = 0;
    detector->term = term;
    for (uint32_t i = 0; i < detector->count; i++) {
        struct sighting *sighting = &detector->sightings[i];
        if (sighting->node == node)
            return sighting;
        if (sighting->polled_ns < oldest->polled_ns)
            oldest = sighting;
    }
    if (detector->count < SKEIN_PARTITION_NODES_MAX)
        oldest = &detector->sightings[detector->count++];
    *oldest = (struct sighting){.node = node, .since_ns = skein_now_ns()};
    return oldest;
}

enum detector_verdict
detector_verdict(const struct detector *detector, const struct sighting *sighting,
                 uint64_t link_silence_ns, bool must_poll, uint64_t now_ns)
{
    uint64_t gone_ns = gone_ns_of(detector);
    uint64_t silent_ns = amount_max(sighting->silent_ns, DETECTOR_SILENT_NS);
    uint64_t last_ns = sighting->polled_ns ? sighting->polled_ns : sighting->since_ns;
    skein_assert(now_ns >= last_ns);
    bool is_linked = link_silence_ns < silent_ns;
    if (is_linked && !must_poll)
        return DETECTOR_UP;
    if (now_ns - last_ns < silent_ns)
        return sighting->polled_ns ? DETECTOR_UP : DETECTOR_UNKNOWN;
    return !is_linked && link_silence_ns >= gone_ns && now_ns - last_ns >= gone_ns
               ? DETECTOR_GONE
               : DETECTOR_SILENT;
}

enum detector_verdict
detector_judge(struct detector *detector, const struct replica *root, uint32_t node, bool must_poll)
{
    struct sighting *sighting = detector_sighting(detector, control_figures(root).term, node);
    sighting->silent_ns = detector_silent_ns(root, node);
    enum detector_verdict verdict = detector_verdict(
        detector, sighting, control_silence_ns(root, node), must_poll, skein_now_ns());
    /*
     * Do not declare a node gone while it loads its state, because filling a replacement would take
     * longer than the load.
     */
    if (verdict == DETECTOR_GONE && replica_peer_loading(root, node, NULL))
        return DETECTOR_SILENT;
    return verdict;
}
