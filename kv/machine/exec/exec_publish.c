/* SPDX-License-Identifier: Apache-2.0 */
/* PUBLISH changes nothing. Each node passes it to its own subscribers (kv/server/pubsub/pubsub.h).
 */
#include "kv/machine/publish.h"

#include "kv/command/command.h"

void
kv_exec_cmd_publish(struct kv_exec *exec, const struct kv_arg *argv, uint32_t argc)
{
    const struct keyspace_listener *listener = &exec->keys->listener;
    struct wire_reader tail =
        argc > 3 ? wire_reader_of(argv[3].data, argv[3].count) : (struct wire_reader){0};
    bool sharded = wire_get_u8(&tail) || exec->command->first_key;
    if (listener->publish)
        listener->publish(listener->owner, sharded, argv[1], &argv[2]);
    kv_exec_integer(exec, wire_get_u32(&tail));
}
