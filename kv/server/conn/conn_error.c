/* SPDX-License-Identifier: Apache-2.0 */
#include <errno.h>

#include <inttypes.h>

#include "kv/command/room.h"
#include "kv/server/conn.h"
#include "kv/server/txn/outcome.h"
#include "skein/error.h"

void
kv_conn_error(struct wire_writer *out, int rc, bool read, uint64_t timeout_ns)
{
    uint64_t ms = timeout_ns / 1000000;
    switch (rc) {
    case -SKEIN_EUNKNOWN:
    case -SKEIN_ECANCELED:
        if (!read) {
            kv_reply_errorf(
                out,
                "UNKNOWN the outcome of this write is unknown (%s); it may or may not "
                "have been applied",
                rc == -SKEIN_ECANCELED
                    ? "this node is stopping, or the client has closed its side"
                    : "no answer in time, or the leader or the connection to it was lost");
            return;
        }
        kv_reply_errorf(out, "NOLEADER no answer from a leader within %" PRIu64 " ms; try again",
                        ms);
        return;
    case -SKEIN_ENOLEADER:
    case -SKEIN_ENOTLEADER:
    case -SKEIN_ETIMEDOUT:
        kv_reply_errorf(
            out, "NOLEADER no leader within %" PRIu64 " ms; the command was not applied, try again",
            ms);
        return;
    case -SKEIN_EBUSY:
    case -SKEIN_EAGAIN:
        kv_reply_error(out, "BUSY too many commands are waiting on this node; the command was not "
                            "applied, try again");
        return;
    case -SKEIN_EMOVED:
        kv_reply_error(out, KV_REPLY_NO_TRANSACTIONS);
        return;
    case KV_TXN_PRUNING:
        kv_reply_error(out, "TRYAGAIN a partition has just been split and is still removing the "
                            "other half's keys");
        return;
    case -SKEIN_ETOOBIG:
        kv_reply_error(out, "ERR the command is larger than a log entry may be "
                            "(--command-bytes-max); it was not applied");
        return;
    case KV_TXN_TOO_SLOW:
        kv_reply_errorf(out,
                        "ERR the transaction took longer than %" PRIu64
                        " ms across partitions; it was "
                        "not applied; give its keys one {tag}, or divide it",
                        ms);
        return;
    case KV_TXN_LATE:
        kv_reply_errorf(out,
                        "BUSY the partitions did not commit the transaction within %" PRIu64
                        " ms, although they have leaders; it was not applied; try again, and check "
                        "for slow disks and competing writers, or raise --command-timeout-ms",
                        ms);
        return;
    case KV_TXN_TOO_LARGE:
        kv_reply_error(out,
                       "ERR the transaction reads or writes too much across partitions; it was "
                       "not applied; give its keys one {tag}, or divide it");
        return;
    case KV_TXN_TOO_BUSY:
        kv_reply_error(out, "ERR the transaction is so large that it would lock its keys for too "
                            "long; it was not applied; give its keys one {tag}, or divide it");
        return;
    case KV_TXN_NO_ROOM:
        kv_reply_error(out, KV_REPLY_NO_ROOM);
        return;
    case -SKEIN_EREFUSED:
        kv_reply_error(out, KV_REPLY_NOREPLICAS);
        return;
    case -EOPNOTSUPP:
        kv_reply_error(out, "WITNESS this node is a witness and holds no data; the command was not "
                            "applied, use another node");
        return;
    case -SKEIN_ELATCHED:
        kv_reply_error(out, "DISKFAILED the disk or the memory of this node failed and it serves "
                            "nothing more; the command was not applied, use another node");
        return;
    case -SKEIN_ECLOSED:
        kv_reply_error(out, "STOPPING this node is shutting down; the command was not applied, use "
                            "another node");
        return;
    case -SKEIN_ESTALE:
        kv_reply_error(out, "STALE this node cannot show that its state is as fresh as this read "
                            "asks for; try again, or use another node");
        return;
    case -SKEIN_ESESSION:
        kv_reply_error(out, "NOSESSION no such session, or it has expired; whether an earlier copy "
                            "of this write was applied is not known");
        return;
    case -SKEIN_EREPEATED:
        kv_reply_error(
            out,
            "REPEATED this sequence number was already applied or skipped; its reply is not kept");
        return;
    case -SKEIN_EINVALID:
        kv_reply_error(
            out,
            "ERR another command was applied under this sequence number; this one was not applied");
        return;
    default:
        kv_reply_errorf(out, "ERR the command was not applied: %s (%s)", skein_error_text(rc),
                        skein_error_name(rc));
        return;
    }
}

void
kv_conn_fail(struct kv_conn *conn, int rc, bool read)
{
    const struct txn_key_name *key = &conn->txn.locked_key;
    char text[TXN_KEY_NAME_TEXT_BYTES];
    if (rc != KV_TXN_LOCKED) {
        kv_conn_error(conn_buffer_out(conn), rc, read, conn->server->options.command_timeout_ns);
        return;
    }
    kv_reply_errorf(conn_buffer_out(conn),
                    "BUSY the key '%s' stayed locked by transactions across partitions; the "
                    "command was not applied, try again",
                    txn_key_name_text(key, text));
}
