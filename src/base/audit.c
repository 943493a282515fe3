/* SPDX-License-Identifier: Apache-2.0 */
#include "base/audit.h"

#include <skein/error.h>

#include "base/audit_act.h"
#include "base/audit_outbox.h"
#include "base/audit_raft.h"
#include "base/hash/crc32c.h"

__thread uint64_t (*audit_act_hook)(const struct audit_act *act);
__thread bool (*audit_outbox_hook)(const struct audit_outbox *event);
__thread bool (*audit_delay_hook)(uint64_t within_ns);
__thread bool (*audit_hook)(const struct audit_event *event);
__thread void (*audit_raft_hook)(const struct audit_core *core,
                                 const struct audit_raft_event *event);

uint64_t
audit_hash(const void *data, uint64_t count)
{
    const uint8_t *bytes = data;
    uint64_t half = count / 2;
    if (count == 0)
        return 0;
    return ((uint64_t)crc32c(0, bytes, half) << 32 | crc32c(0, bytes + half, count - half)) + count;
}

enum audit_kind
audit_end_of(int status)
{
    bool may_be_applied =
        status == -SKEIN_EUNKNOWN || status == -SKEIN_ECANCELED || status == -SKEIN_EREPEATED;
    return may_be_applied ? AUDIT_DOUBT : AUDIT_REFUSAL;
}

uint64_t
audit_act_emit(enum audit_act_kind kind, const struct replica *replica, const void *subject,
               uint64_t number)
{
    return audit_act_hook(&(struct audit_act){kind, replica, subject, number});
}
