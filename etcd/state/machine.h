/* SPDX-License-Identifier: Apache-2.0 */
#ifndef ETCD_STATE_MACHINE_H
#define ETCD_STATE_MACHINE_H

#include "etcd/state/access.h"
#include "skein/machine.h"

/* The state machine. Its `void *machine` is a struct etcd_store. */

/* These numbers are in the log. A new command, or a new effect of one, needs a new edition. */
enum etcd_command {
    ETCD_COMMAND_ADOPT = 1,
    ETCD_COMMAND_TICK,
    ETCD_COMMAND_PUT,
    ETCD_COMMAND_DELETE,
    ETCD_COMMAND_TXN,
    ETCD_COMMAND_COMPACT,
    ETCD_COMMAND_GRANT,
    ETCD_COMMAND_REVOKE,
    ETCD_COMMAND_RENEW,
    ETCD_COMMAND_ALARM,
    ETCD_COMMAND_IMPORT,
    ETCD_COMMAND_AUTH_ENABLE,
    ETCD_COMMAND_AUTH_DISABLE,
    ETCD_COMMAND_USER_ADD,
    ETCD_COMMAND_USER_DELETE,
    ETCD_COMMAND_USER_PASSWORD,
    ETCD_COMMAND_USER_GRANT,
    ETCD_COMMAND_USER_REVOKE,
    ETCD_COMMAND_ROLE_ADD,
    ETCD_COMMAND_ROLE_DELETE,
    ETCD_COMMAND_ROLE_GRANT,
    ETCD_COMMAND_ROLE_REVOKE,
    ETCD_COMMAND_PUBLISH,    /* from ETCD_EDITION_PUBLISH on */
    ETCD_COMMAND_RAISE_AUTH, /* from ETCD_EDITION_RAISE_AUTH on */
    ETCD_COMMAND_END
};

/* Release 0.4.0 has edition 1. */
#define ETCD_EDITION_PUBLISH 2
#define ETCD_EDITION_RAISE_AUTH 2
/* A permission for a single key counts towards a range, and deletions make room for the puts of
 * their transaction. */
#define ETCD_EDITION_KEY_RANGES 3

struct etcd_machine_config {
    bool is_on_disk;
    uint64_t buffer_bytes;
};

extern const struct skein_machine_ops etcd_machine_ops;
extern const struct skein_machine_extras etcd_machine_extras;

bool etcd_command_needs_admin(enum etcd_command command);

/* etcd_command_begin - append the head of a command, which its message must follow. */
void etcd_command_begin(struct etcd_buffer *out, enum etcd_command command, struct etcd_user user);

/* etcd_command_apply - execute any bytes as a command. @out gets the response, and may be NULL. */
enum etcd_error etcd_command_apply(struct etcd_store *store, struct etcd_span command,
                                   int64_t time_ms, struct etcd_buffer *out);

/* etcd_reply_take - take the head from a reply, which leaves the response without its header. */
enum etcd_error etcd_reply_take(struct etcd_span *reply, int64_t *out_revision);

/* etcd_check_serving - ETCD_IMPORTING or ETCD_CORRUPT while clients may not use keys and leases. */
enum etcd_error etcd_check_serving(const struct etcd_meta *meta);

#endif
