/* SPDX-License-Identifier: Apache-2.0 */
/* Commands that a member of release 0.1.0, 0.2.0 or 0.3.0 could not apply. */
#include "kv/command/edition.h"
#include "kv/server/conn.h"
#include "skein/timer.h"

#define LOOK_NS UINT64_C(5000000)

bool
kv_server_await_edition(const struct kv_server *server, uint32_t edition, uint64_t deadline_ns)
{
    while (kv_server_edition(server) < edition && skein_now_ns() < deadline_ns &&
           kv_server_edition_comes(server, edition))
        if (skein_sleep(skein_deadline_in(LOOK_NS)) < 0)
            break;
    return kv_server_edition(server) >= edition;
}

bool
kv_conn_lacks_edition(struct kv_conn *conn, uint8_t edition)
{
    uint64_t deadline_ns = skein_deadline_in(conn->server->options.command_timeout_ns);
    if (edition <= 1 || kv_server_await_edition(conn->server, edition, deadline_ns))
        return false;
    kv_reply_error(conn_buffer_out(conn), KV_REPLY_NOTYET);
    return true;
}

bool
kv_conn_too_new(struct kv_conn *conn, const struct kv_arg *argv, uint32_t argc)
{
    return kv_conn_lacks_edition(conn, kv_edition_of(argv, argc));
}
