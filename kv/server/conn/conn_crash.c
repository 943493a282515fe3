/* SPDX-License-Identifier: Apache-2.0 */
/* Names a connection in the record of a crash. It runs in a signal handler. */
#include <stdio.h>

#include "cluster/admin/access.h"
#include "core/fiber/crash.h"
#include "kv/command/command.h"
#include "kv/server/conn.h"
#include "net/addr.h"

static void
describe(const void *subject, struct crash_record *record)
{
    const struct kv_conn *conn = subject;
    _Static_assert(sizeof record->client >= NET_ADDR_TEXT_BYTES, "any address fits");
    /* The name is the one that ACL SETUSER takes. */
    snprintf(record->user, sizeof record->user, "%s%s",
             conn->user.proof == KV_BY_TOKEN ? ACCESS_OF_TOKEN : "", conn->user.name);
    net_addr_format(&conn->peer, record->client);
    /* If the crash is in the state machine, that has named the command of a pipeline exactly. */
    if (!record->command[0] && conn->info.last_command)
        snprintf(record->command, sizeof record->command, "%s", conn->info.last_command->name);
}

struct crash_activity
kv_conn_activity(const struct kv_conn *conn)
{
    return (struct crash_activity){.describe = describe, .subject = conn};
}
