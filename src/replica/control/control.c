/* SPDX-License-Identifier: Apache-2.0 */
#include "replica/control.h"

#include <string.h>

#include "replica/upgrade/edition_raise.h"
#include "replica/control/delta.h"
#include "replica/control/internal.h"
#include "replica/digest/internal.h"
#include "replica/membership/indexes.h"
#include "replica/session/sessions_internal.h"
#include "replica/state/replica.h"
#include "replica/submit.h"
#include "skein/error.h"
#include "skein/shard.h"

/* The reply to an update is one byte, an index into this table. */
static const int update_results[] = {0, -SKEIN_EINVALID, -SKEIN_ENOTFOUND, -SKEIN_EAGAIN};

/* Frees @body. */
static int
submit(struct replica *replica, enum control_kind kind, struct wire_writer *body,
       uint64_t deadline_ns, struct bytes *out_reply)
{
    int rc = edition_await_control(replica, deadline_ns);
    if (rc == 0)
        rc = control_submit(replica, kind, bytes_borrow(body->data, body->count), deadline_ns,
                            out_reply);
    wire_writer_deinit(body);
    return rc;
}

int
control_change(struct replica *replica, enum control_kind kind, struct wire_writer *body,
               uint64_t deadline_ns)
{
    struct bytes reply = {0};
    int rc = submit(replica, kind, body, deadline_ns, &reply);
    if (rc == 0)
        rc = reply.count == 1 && reply.data[0] < BASE_COUNT_OF(update_results)
                 ? update_results[reply.data[0]]
                 : -SKEIN_EUNKNOWN;
    bytes_unref(&reply);
    return rc;
}

int
control_update(struct replica *replica, const struct registry_update *update, uint64_t deadline_ns)
{
    struct wire_writer body = {0};
    if (registry_is_app(update->name) && update->action != REGISTRY_DELETE) {
        int rc = edition_await_log(replica, REPLICA_EDITION_APP_RECORDS, deadline_ns);
        if (rc < 0)
            return rc;
    }
    return registry_encode(&body, update)
               ? control_change(replica, CONTROL_UPDATE, &body, deadline_ns)
               : -SKEIN_ETOOBIG;
}

static bool
put_text(struct wire_writer *out, const char *text)
{
    size_t count = text ? strlen(text) : 0;
    if (count > SKEIN_PROPOSAL_TEXT_BYTES_MAX)
        return false;
    wire_put_u8(out, (uint8_t)count);
    wire_put_raw(out, text, count);
    return true;
}

bool
control_tag(struct wire_writer *out, const struct skein_proposal_metadata *metadata,
            struct bytes command)
{
    wire_put_u8(out, (uint8_t)metadata->priority);
    if (!skein_proposal_priority_name(metadata->priority) || !put_text(out, metadata->origin) ||
        !put_text(out, metadata->correlation_id)) {
        wire_writer_deinit(out);
        return false;
    }
    wire_put_raw(out, command.data, command.count);
    return true;
}

int
control_write(struct replica *replica, const struct skein_proposal_metadata *metadata,
              struct bytes command, uint64_t deadline_ns, struct bytes *out_reply)
{
    struct wire_writer body = {0};
    if (!metadata)
        return replica_submit(replica, REPLICA_WRITE, command, deadline_ns, out_reply);
    return control_tag(&body, metadata, command)
               ? submit(replica, CONTROL_TAGGED, &body, deadline_ns, out_reply)
               : -SKEIN_EINVALID;
}

void
control_watch_records(struct replica *replica, void (*on_change)(void *arg), void *arg)
{
    skein_assert(replica->group == 0);
    replica->host->on_records = on_change;
    replica->host->records_arg = arg;
}

static int
take_update(struct replica *replica, struct bytes body, uint64_t time_ms)
{
    const struct host *host = replica->host;
    struct registry_update update;
    int rc = registry_apply_in(replica->edition.log, replica->sessions->table, body, time_ms);
    if (rc == 0 && replica->group == 0 && host && host->on_records &&
        registry_decode(body, &update) && update.action != REGISTRY_KEEP)
        host->on_records(host->records_arg);
    return rc;
}

int
control_take(struct replica *replica, struct replica_command *command, struct bytes *out_reply)
{
    struct bytes data = command->data;
    if (replica->edition.log < REPLICA_EDITION_CONTROL) {
        edition_heard(replica->host); /* the command's sender waits for the edition to rise */
        /* Exactly what an older build does, which includes expiring sessions. */
        return sessions_take(replica->sessions, data, command->time_ms, &command->data, out_reply);
    }
    if (control_untag(data, NULL, &command->data))
        return 1;
    uint64_t kind = wire_load(data.data + 8, 8);
    struct bytes body =
        bytes_borrow(data.data + SESSIONS_HEAD_BYTES, data.count - SESSIONS_HEAD_BYTES);
    if (kind == CONTROL_DIGEST)
        return digest_take(replica, command->index, body, out_reply);
    if (kind == CONTROL_DELTA && replica->edition.log >= REPLICA_EDITION_DELTAS)
        return delta_take(replica, body);
    if (kind != CONTROL_UPDATE && kind != CONTROL_FENCE && kind != CONTROL_MAP)
        return -SKEIN_EINVALID;
    int rc = kind == CONTROL_UPDATE ? take_update(replica, body, command->time_ms)
                                    : fence_take(replica, kind, body);
    for (size_t i = 0; i < BASE_COUNT_OF(update_results); i++)
        if (update_results[i] == rc)
            *out_reply = bytes_copy(&(uint8_t){(uint8_t)i}, 1);
    skein_assert(out_reply->count == 1);
    return 0;
}
