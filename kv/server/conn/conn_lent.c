/* SPDX-License-Identifier: Apache-2.0 */
#include "kv/server/conn/lent.h"

#include "base/spare.h"
#include "kv/command/room.h"
#include "resp/resp3.h"
#include "skein/error.h"

/* Replicas refuse long replies beyond half of the budget, or without the memory for them. A value
 * that is not lent is copied, and so meets those refusals. */
static bool
charge(void *owner, size_t bytes)
{
    struct kv_server *server = owner;
    uint64_t total_bytes = server->buffers.reply_bytes + bytes;
    if (total_bytes > kv_server_reply_bytes_max(server) / 2 ||
        !kv_room_takes_reply(server->options.room, total_bytes))
        return false;
    conn_output_charge(server, bytes, 0);
    return true;
}

struct kv_loans *
kv_conn_ask_for_loans(struct kv_conn *conn, struct replica_call *call)
{
    size_t bytes_min = buggify("reply.asks_for_loans") ? 1 : KV_LENT_BYTES_MIN;
    skein_assert(call->kind == REPLICA_READ);
    return kv_loans_open(&call->command,
                         (struct kv_lending_terms){bytes_min, charge, conn->server});
}

static bool
must_be_whole(const struct kv_conn *conn, const struct kv_loans *loans, struct bytes reply,
              bool (*needs_look)(struct bytes replies))
{
    for (size_t i = 0; i <= loans->count; i++) {
        struct bytes text = kv_loans_text(loans, reply, i);
        if (i > 0) /* skip the line end of the lent value */
            text = bytes_borrow(text.data + 2, text.count - 2);
        if (needs_look(text) ||
            (conn->resp3 && kv_resp3_null(text.data, text.count, 0) < text.count))
            return true;
    }
    return false;
}

static void
make_whole(const struct kv_loans *loans, struct replica_call *call)
{
    struct wire_writer whole = {0};
    size_t bytes = call->reply.count;
    for (size_t i = 0; i < loans->count; i++)
        bytes += loans->items[i].value.count;
    if (spare_reserve(&whole, bytes))
        kv_loans_fill(loans, call->reply, &whole);
    else
        call->status = -SKEIN_EBUSY; /* as if the replica had lacked the memory */
    bytes_unref(&call->reply);
    if (call->status == 0)
        call->reply = spare_take(&whole);
    wire_writer_deinit(&whole);
}

static void
move_reply(const struct kv_loans *loans, struct bytes *reply, struct kv_outgoing *out)
{
    for (size_t i = 0; i <= loans->count; i++) {
        kv_outgoing_add(out, bytes_ref(kv_loans_text(loans, *reply, i)));
        if (i < loans->count)
            kv_outgoing_add(out, bytes_ref(loans->items[i].value));
    }
    bytes_unref(reply);
}

void
kv_conn_take_loans(struct kv_conn *conn, struct kv_loans *loans, struct replica_call *call,
                   bool (*needs_look)(struct bytes replies), struct kv_outgoing *out_reply)
{
    if (call->status == 0 && kv_loans_are_in(loans, call->reply)) {
        if (must_be_whole(conn, loans, call->reply, needs_look))
            make_whole(loans, call);
        else
            move_reply(loans, &call->reply, out_reply);
    }
    if (loans->charged_bytes > 0)
        conn_output_charge(conn->server, 0, loans->charged_bytes);
    kv_loans_close(loans, &call->command);
}
