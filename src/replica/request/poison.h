/* SPDX-License-Identifier: Apache-2.0 */
#ifndef REPLICA_REQUEST_POISON_H
#define REPLICA_REQUEST_POISON_H

#include "replica/link/pulse.h"
#include "replica/machine.h"

/*
 * A write that has crashed or hung its leader before it was logged is void, but would do the same
 * to the next leader. A void write that may be such a poison is therefore not sent again. It ends
 * with -SKEIN_EUNKNOWN, which no layer retries (docs/design/0095-writes.md).
 */

struct void_write {
    struct bytes command;
    uint64_t sent_ns;
    uint32_t target;
    bool is_target_lost; /* it leaves probes unanswered, and another node leads */
};

static inline bool
poison_is_suspected(const struct void_write *write, const struct pulse *pulse,
                    const struct replica_machine_ops *ops)
{
    /* Any peer counts, because the target may have been a relay. */
    if (pulse_has_heard_crash(pulse, write->sent_ns))
        return true;
    /* Only a shard hangs, and the write is one that a leader runs before it logs it. */
    return write->is_target_lost &&
           pulse_has_kept_answering(pulse, write->target, write->sent_ns) && ops && ops->resolver &&
           ops->resolver->is_needed(write->command, ops->edition);
}

#endif
