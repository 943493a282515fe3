/* SPDX-License-Identifier: Apache-2.0 */
#ifndef KV_GUARD_H
#define KV_GUARD_H

#include "base/bytes.h"
#include "skein/admin.h"

/*
 * What the RESP port needs of the management layer. kv/admin/admin.c implements these functions,
 * none of which suspends. They are pointers so that the server links without a replica.
 */

struct kv_guard {
    /* The anonymous role on a member without a registry, such as a witness. */
    enum skein_role (*reported_role)(struct kv_guard *guard);
    void (*audit)(struct kv_guard *guard, const char *actor, const char *operation,
                  struct bytes arguments, bool done);
    /* As admin_is_reported_closed. */
    bool (*is_reported_closed)(struct kv_guard *guard);
};

#endif
