/* SPDX-License-Identifier: Apache-2.0 */
#include "replica/wire/envelope.h"

#include <string.h>

#include "raft/codec.h"
#include "replica/inspect.h"
#include "replica/membership/bootstrap.h"
#include "replica/membership/peers.h"
#include "peer/link.h"
#include "skein/error.h"

_Static_assert((int)ENVELOPE_RAFT == LINK_KIND_RAFT && (int)ENVELOPE_FORWARD == LINK_KIND_FORWARD &&
                   (int)ENVELOPE_FORWARD_REPLY == LINK_KIND_FORWARD_REPLY &&
                   (int)ENVELOPE_SNAP_CHUNK == LINK_KIND_SNAPSHOT,
               "the link chooses a channel by these kinds");

#define FORWARD_HAS_NUMBER 0x08u
#define FORWARD_PACKED 7u /* an extra byte before the kind byte, which has no free bit */
#define FORWARD_HAS_STAMP 0x10u
#define FORWARD_HAS_GENERATION 0x20u
#define FORWARD_HAS_TRACE 0x80u
#define REPLY_HAS_STAGES 0x80u
#define STATUS_MSG_VERSION 14
#define STATUS_MSG_VERSION_OLDEST 14 /* the version of the release in peer/oldest.h */
#define STATUS_MSG_VERSION_EDITION 3
#define PENDING_CHANGE_VERSION 1

void
envelope_begin_raft(struct wire_writer *out, const uint8_t cluster[16])
{
    wire_put_u8(out, ENVELOPE_RAFT);
    wire_put_raw(out, cluster, 16);
}

void
envelope_add_raft(struct wire_writer *out, uint32_t group, const struct raft_message *message)
{
    wire_put_u32(out, group);
    wire_put_u32(out, 0);
    size_t begin = out->count;
    raft_encode_message(out, message);
    wire_store(out->data + begin - 4, out->count - begin, 4);
}

int
envelope_open_raft(struct envelope_rafts *items, struct bytes frame)
{
    *items = (struct envelope_rafts){.frame = frame, .in = wire_reader_of(frame.data, frame.count)};
    wire_get_u8(&items->in);
    const uint8_t *cluster = wire_get_raw(&items->in, 16);
    if (items->in.failed)
        return -SKEIN_EPROTO;
    memcpy(items->cluster, cluster, 16);
    return 0;
}

int
envelope_next_raft(struct envelope_rafts *items, uint32_t *out_group, struct bytes *out_message)
{
    if (items->in.at == items->in.end)
        return -SKEIN_ENOTFOUND;
    uint32_t group = wire_get_u32(&items->in);
    uint32_t count = wire_get_u32(&items->in);
    const uint8_t *data = wire_get_raw(&items->in, count);
    if (items->in.failed)
        return -SKEIN_EPROTO;
    *out_group = group;
    *out_message = (struct bytes){.buf = items->frame.buf, .data = data, .count = count};
    return 0;
}

void
envelope_begin_items(struct wire_writer *out, enum envelope_kind kind, uint64_t session,
                     uint64_t token)
{
    wire_put_u8(out, (uint8_t)kind);
    wire_put_u64(out, session);
    wire_put_u64(out, token);
    wire_put_u32(out, 0);
}

static void
count_item(struct wire_writer *out)
{
    uint8_t *at = out->data + ENVELOPE_FORWARD_HEADER_BYTES - 4;
    wire_store(at, wire_load(at, 4) + 1, 4);
}

void
envelope_add_forward(struct wire_writer *out, const struct envelope_forward *item)
{
    wire_put_u32(out, item->group);
    wire_put_u64(out, item->id);
    if (item->is_packed)
        wire_put_u8(out, FORWARD_PACKED);
    wire_put_u8(out, (uint8_t)(item->kind | (item->trace ? FORWARD_HAS_TRACE : 0) |
                               (item->stamp.origin ? FORWARD_HAS_STAMP : 0) |
                               (item->stamp.number ? FORWARD_HAS_NUMBER : 0) |
                               (item->generation ? FORWARD_HAS_GENERATION : 0)));
    if (item->generation)
        wire_put_u32(out, item->generation);
    if (item->stamp.origin)
        order_store_stamp(wire_put_space(out, ORDER_STAMP_BYTES), item->stamp);
    if (item->stamp.number)
        wire_put_u64(out, item->stamp.number);
    wire_put_u64(out, item->left_ns);
    wire_put_u32(out, (uint32_t)item->command.count);
    wire_put_raw(out, item->command.data, item->command.count);
    if (item->trace)
        wire_put_raw(out, item->trace, sizeof(*item->trace));
    count_item(out);
}

void
envelope_add_reply(struct wire_writer *out, const struct envelope_reply *item)
{
    wire_put_u64(out, item->id);
    wire_put_u8(out, (uint8_t)(item->outcome | (item->has_stages ? REPLY_HAS_STAGES : 0)));
    wire_put_u32(out, (uint32_t)item->reply.count);
    wire_put_raw(out, item->reply.data, item->reply.count);
    if (item->has_stages)
        wire_put_raw(out, item->stage_us, sizeof(item->stage_us));
    count_item(out);
}

int
envelope_open_items(struct envelope_items *items, struct bytes frame)
{
    *items = (struct envelope_items){.frame = frame, .in = wire_reader_of(frame.data, frame.count)};
    wire_get_u8(&items->in);
    items->session = wire_get_u64(&items->in);
    items->token = wire_get_u64(&items->in);
    items->left = wire_get_u32(&items->in);
    return items->in.failed || items->session == 0 ? -SKEIN_EPROTO : 0;
}

static int
get_view(struct envelope_items *items, struct bytes *out_view)
{
    uint32_t count = wire_get_u32(&items->in);
    const uint8_t *data = wire_get_raw(&items->in, count);
    if (items->in.failed)
        return -SKEIN_EPROTO;
    *out_view = (struct bytes){.buf = items->frame.buf, .data = data, .count = count};
    return 0;
}

static int
at_end(const struct envelope_items *items)
{
    return items->in.at == items->in.end ? -SKEIN_ENOTFOUND : -SKEIN_EPROTO;
}

int
envelope_next_forward(struct envelope_items *items, struct envelope_forward *out_item)
{
    if (items->left == 0)
        return at_end(items);
    items->left--;
    struct envelope_forward item = {.group = wire_get_u32(&items->in)};
    item.id = wire_get_u64(&items->in);
    uint8_t kind = wire_get_u8(&items->in);
    item.is_packed = kind == FORWARD_PACKED;
    if (item.is_packed)
        kind = wire_get_u8(&items->in);
    item.generation = kind & FORWARD_HAS_GENERATION ? wire_get_u32(&items->in) : 0;
    if (kind & FORWARD_HAS_STAMP)
        item.stamp = order_get_stamp(&items->in);
    if (item.stamp.origin && kind & FORWARD_HAS_NUMBER) {
        item.stamp.number = wire_get_u64(&items->in);
        kind &= (uint8_t)~FORWARD_HAS_NUMBER;
    }
    item.left_ns = wire_get_u64(&items->in);
    item.kind = kind & ~(FORWARD_HAS_STAMP | FORWARD_HAS_GENERATION | FORWARD_HAS_TRACE);
    if (get_view(items, &item.command) == 0 && (kind & FORWARD_HAS_TRACE))
        item.trace = (const void *)wire_get_raw(&items->in, sizeof(*item.trace));
    if (items->in.failed || item.id == 0 || item.kind >= ENVELOPE_REQUEST_END)
        return -SKEIN_EPROTO;
    *out_item = item;
    return 0;
}

int
envelope_next_reply(struct envelope_items *items, struct envelope_reply *out_item)
{
    if (items->left == 0)
        return at_end(items);
    items->left--;
    struct envelope_reply item = {.id = wire_get_u64(&items->in)};
    uint8_t outcome = wire_get_u8(&items->in);
    item.has_stages = outcome & REPLY_HAS_STAGES;
    item.outcome = outcome & ~REPLY_HAS_STAGES;
    int rc = get_view(items, &item.reply);
    for (size_t i = 0; item.has_stages && i < ENVELOPE_STAGE_COUNT; i++)
        item.stage_us[i] = wire_get_u32(&items->in);
    if (rc < 0 || items->in.failed || item.outcome >= ENVELOPE_OUTCOME_END)
        return -SKEIN_EPROTO;
    *out_item = item;
    return 0;
}

void
envelope_put_chunk(struct wire_writer *out, const struct envelope_chunk *chunk)
{
    skein_assert(chunk->data.count <= ENVELOPE_CHUNK_BYTES);
    skein_assert(chunk->file.index == chunk->snapshot.index);
    wire_put_u8(out, ENVELOPE_SNAP_CHUNK);
    wire_put_raw(out, chunk->cluster, 16);
    wire_put_u32(out, chunk->group);
    wire_put_u64(out, chunk->transfer);
    wire_put_u64(out, chunk->term);
    wire_put_u64(out, chunk->snapshot.index);
    wire_put_u64(out, chunk->snapshot.term);
    raft_encode_config(out, &chunk->snapshot.config);
    wire_put_u64(out, chunk->file.file_bytes);
    wire_put_u32(out, chunk->file.header_crc);
    wire_put_u32(out, chunk->file.chain);
    wire_put_u64(out, chunk->offset);
    wire_put_raw(out, chunk->data.data, chunk->data.count);
}

int
envelope_get_chunk(struct bytes frame, struct envelope_chunk *out_chunk)
{
    struct envelope_chunk chunk = {0};
    struct wire_reader in = wire_reader_of(frame.data, frame.count);
    wire_get_u8(&in);
    const uint8_t *cluster = wire_get_raw(&in, 16);
    chunk.group = wire_get_u32(&in);
    chunk.transfer = wire_get_u64(&in);
    chunk.term = wire_get_u64(&in);
    chunk.snapshot.index = wire_get_u64(&in);
    chunk.snapshot.term = wire_get_u64(&in);
    if (in.failed || raft_decode_config(&in, &chunk.snapshot.config) < 0)
        return -SKEIN_EPROTO;
    chunk.file.index = chunk.snapshot.index;
    chunk.file.file_bytes = wire_get_u64(&in);
    chunk.file.header_crc = wire_get_u32(&in);
    chunk.file.chain = wire_get_u32(&in);
    chunk.offset = wire_get_u64(&in);
    size_t count = wire_left(&in);
    uint64_t file_bytes = chunk.file.file_bytes;
    if (in.failed || chunk.transfer == 0 || chunk.snapshot.index == 0 || file_bytes == 0 ||
        count > ENVELOPE_CHUNK_BYTES || chunk.offset > file_bytes ||
        file_bytes - chunk.offset < count || (count == 0 && chunk.offset != 0))
        return -SKEIN_EPROTO;
    memcpy(chunk.cluster, cluster, 16);
    chunk.data = (struct bytes){.buf = frame.buf, .data = in.at, .count = count};
    *out_chunk = chunk;
    return 0;
}

void
envelope_put_ack(struct wire_writer *out, const struct envelope_ack *ack)
{
    wire_put_u8(out, ENVELOPE_SNAP_ACK);
    wire_put_u32(out, ack->group);
    wire_put_u64(out, ack->transfer);
    wire_put_u64(out, ack->offset);
    wire_put_u8(out, (uint8_t)ack->state);
}

int
envelope_get_ack(struct bytes frame, struct envelope_ack *out_ack)
{
    struct wire_reader in = wire_reader_of(frame.data, frame.count);
    wire_get_u8(&in);
    struct envelope_ack ack = {.group = wire_get_u32(&in)};
    ack.transfer = wire_get_u64(&in);
    ack.offset = wire_get_u64(&in);
    uint8_t state = wire_get_u8(&in);
    if (!wire_done(&in) || state > ENVELOPE_ACK_BUSY)
        return -SKEIN_EPROTO;
    ack.state = state;
    *out_ack = ack;
    return 0;
}

void
envelope_put_recovered(struct wire_writer *out, const uint8_t former[16], const uint8_t cluster[16])
{
    wire_put_u8(out, ENVELOPE_RECOVERED);
    wire_put_raw(out, former, 16);
    wire_put_raw(out, cluster, 16);
}

int
envelope_get_recovered(struct bytes frame, uint8_t out_former[16], uint8_t out_cluster[16])
{
    struct wire_reader in = wire_reader_of(frame.data, frame.count);
    wire_get_u8(&in);
    const uint8_t *former = wire_get_raw(&in, 16);
    const uint8_t *cluster = wire_get_raw(&in, 16);
    if (!wire_done(&in))
        return -SKEIN_EPROTO;
    memcpy(out_former, former, 16);
    memcpy(out_cluster, cluster, 16);
    return 0;
}

void
envelope_put_roster(struct wire_writer *out, const uint8_t cluster[16], const struct roster *roster)
{
    wire_put_u8(out, ENVELOPE_ROSTER);
    wire_put_raw(out, cluster, 16);
    roster_encode(out, roster);
}

int
envelope_get_roster(struct bytes frame, uint8_t out_cluster[16], struct roster *out_roster)
{
    struct wire_reader in = wire_reader_of(frame.data, frame.count);
    wire_get_u8(&in);
    const uint8_t *cluster = wire_get_raw(&in, 16);
    if (in.failed)
        return -SKEIN_EPROTO;
    memcpy(out_cluster, cluster, 16);
    return roster_decode(bytes_borrow(in.at, wire_left(&in)), out_roster);
}

void
envelope_put_roster_at(struct wire_writer *out, const uint8_t cluster[16], uint64_t index,
                       const struct roster *roster)
{
    wire_put_u8(out, ENVELOPE_ROSTER_AT);
    wire_put_raw(out, cluster, 16);
    wire_put_u64(out, index);
    roster_encode(out, roster);
}

int
envelope_get_roster_at(struct bytes frame, uint8_t out_cluster[16], uint64_t *out_index,
                       struct roster *out_roster)
{
    struct wire_reader in = wire_reader_of(frame.data, frame.count);
    wire_get_u8(&in);
    const uint8_t *cluster = wire_get_raw(&in, 16);
    *out_index = wire_get_u64(&in);
    if (in.failed)
        return -SKEIN_EPROTO;
    memcpy(out_cluster, cluster, 16);
    return roster_decode(bytes_borrow(in.at, wire_left(&in)), out_roster);
}

static void
put_reach(struct wire_writer *out, const struct peer_links *reach)
{
    wire_put_u8(out, reach->is_told);
    if (!reach->is_told)
        return;
    wire_put_u8(out, reach->heard_count);
    for (uint32_t i = 0; i < reach->heard_count; i++)
        wire_put_u16(out, reach->heard[i]);
    wire_put_raw(out, reach->addr.ip, sizeof reach->addr.ip);
    wire_put_u16(out, reach->addr.port);
    wire_put_u8(out, (uint8_t)strlen(reach->host));
    wire_put_raw(out, reach->host, strlen(reach->host));
}

static bool
get_reach(struct wire_reader *in, struct peer_links *out_reach)
{
    out_reach->is_told = wire_get_u8(in) != 0;
    if (!out_reach->is_told)
        return true;
    out_reach->heard_count = wire_get_u8(in);
    if (out_reach->heard_count > REPLICA_NODES_MAX)
        return false;
    for (uint32_t i = 0; i < out_reach->heard_count; i++)
        out_reach->heard[i] = wire_get_u16(in);
    const uint8_t *ip = wire_get_raw(in, sizeof out_reach->addr.ip);
    out_reach->addr.port = wire_get_u16(in);
    uint8_t host_bytes = wire_get_u8(in);
    const char *host = (const char *)wire_get_raw(in, host_bytes);
    if (in->failed || (host_bytes && !replica_host_is_valid(host, host_bytes)))
        return false;
    memcpy(out_reach->addr.ip, ip, sizeof out_reach->addr.ip);
    memcpy(out_reach->host, host, host_bytes);
    return true;
}

void
envelope_put_status_msg(struct wire_writer *out, const struct envelope_status_msg *status_msg)
{
    wire_put_u8(out, ENVELOPE_STATUS_MSG);
    wire_put_u8(out, STATUS_MSG_VERSION);
    wire_put_u8(out, status_msg->rank);
    wire_put_raw(out, status_msg->client.ip, sizeof status_msg->client.ip);
    wire_put_u16(out, status_msg->client.port);
    wire_put_u64(out, status_msg->load);
    wire_put_u16(out, status_msg->edition.log);
    wire_put_u16(out, status_msg->edition.machine);
    wire_put_u64(out, status_msg->process);
    wire_put_u64(out, status_msg->named);
    wire_put_u64(out, status_msg->addressee);
    wire_put_u64(out, status_msg->first);
    wire_put_u64(out, status_msg->wall_ms);
    wire_put_u8(out, status_msg->shortage);
    wire_put_u8(out, (uint8_t)strlen(status_msg->client_host));
    wire_put_raw(out, status_msg->client_host, strlen(status_msg->client_host));
    link_claim_encode(out, &status_msg->claim);
    put_reach(out, &status_msg->reach);
    wire_put_u64(out, status_msg->room_bytes);
    wire_put_u64(out, status_msg->write_rate);
    wire_put_u32(out, status_msg->sync_us);
    wire_put_u8(out, status_msg->declines);
    wire_put_u8(out, status_msg->complains);
    wire_put_u64(out, status_msg->tick_ns);
    wire_put_u32(out, status_msg->election_ticks);
    wire_put_u8(out, status_msg->is_quiet);
    wire_put_u32(out, status_msg->release);
}

/* Reads the fields after the edition. **Returns** false if a name or a list is invalid. */
static bool
get_status_details(struct wire_reader *in, uint8_t version, struct envelope_status_msg *status_msg)
{
    status_msg->process = wire_get_u64(in);
    status_msg->named = wire_get_u64(in);
    status_msg->addressee = wire_get_u64(in);
    status_msg->first = wire_get_u64(in);
    status_msg->wall_ms = wire_get_u64(in);
    status_msg->shortage = wire_get_u8(in);
    uint8_t host_bytes = wire_get_u8(in);
    const char *host = (const char *)wire_get_raw(in, host_bytes);
    if (in->failed || (host_bytes && !replica_host_is_valid(host, host_bytes)))
        return false;
    memcpy(status_msg->client_host, host, host_bytes);
    link_claim_decode(in, &status_msg->claim);
    if (!get_reach(in, &status_msg->reach))
        return false;
    status_msg->room_bytes = wire_get_u64(in);
    status_msg->write_rate = wire_get_u64(in);
    status_msg->sync_us = wire_get_u32(in);
    status_msg->declines = wire_get_u8(in) != 0;
    status_msg->complains = wire_get_u8(in) != 0;
    status_msg->tick_ns = wire_get_u64(in);
    status_msg->election_ticks = wire_get_u32(in);
    status_msg->is_quiet = wire_get_u8(in) != 0;
    status_msg->release = wire_get_u32(in);
    return version > STATUS_MSG_VERSION || wire_done(in);
}

int
envelope_get_status_msg(struct bytes frame, struct envelope_status_msg *out_status_msg)
{
    struct wire_reader in = wire_reader_of(frame.data, frame.count);
    struct envelope_status_msg status_msg = {0};
    wire_get_u8(&in);
    uint8_t version = wire_get_u8(&in);
    status_msg.rank = wire_get_u8(&in);
    const uint8_t *ip = wire_get_raw(&in, sizeof status_msg.client.ip);
    status_msg.client.port = wire_get_u16(&in);
    status_msg.load = wire_get_u64(&in);
    status_msg.edition.log = wire_get_u16(&in);
    status_msg.edition.machine = wire_get_u16(&in);
    if (version >= STATUS_MSG_VERSION_OLDEST && !get_status_details(&in, version, &status_msg))
        return -SKEIN_EPROTO;
    if (in.failed || version < STATUS_MSG_VERSION_EDITION || status_msg.rank > RAFT_RANK_MAX ||
        status_msg.edition.log == 0 || status_msg.edition.machine == 0)
        return -SKEIN_EPROTO;
    memcpy(status_msg.client.ip, ip, sizeof status_msg.client.ip);
    *out_status_msg = status_msg;
    return 0;
}

void
envelope_put_pending_change(struct wire_writer *out,
                            const struct envelope_pending_change *pending_change)
{
    size_t bytes = strnlen(pending_change->note, sizeof pending_change->note - 1);
    wire_put_u8(out, ENVELOPE_PENDING_CHANGE);
    wire_put_u8(out, PENDING_CHANGE_VERSION);
    wire_put_raw(out, pending_change->cluster, sizeof pending_change->cluster);
    wire_put_u64(out, pending_change->term);
    wire_put_u64(out, pending_change->id);
    wire_put_u8(out, pending_change->state);
    wire_put_u32(out, (uint32_t)-pending_change->failure);
    wire_put_u8(out, (uint8_t)bytes);
    wire_put_raw(out, pending_change->note, bytes);
}

int
envelope_get_pending_change(struct bytes frame, struct envelope_pending_change *out_pending_change)
{
    struct wire_reader in = wire_reader_of(frame.data, frame.count);
    struct envelope_pending_change pending_change = {0};
    wire_get_u8(&in);
    uint8_t version = wire_get_u8(&in);
    const uint8_t *cluster = wire_get_raw(&in, sizeof pending_change.cluster);
    pending_change.term = wire_get_u64(&in);
    pending_change.id = wire_get_u64(&in);
    pending_change.state = wire_get_u8(&in);
    uint32_t failure = wire_get_u32(&in);
    uint8_t bytes = wire_get_u8(&in);
    const uint8_t *note = wire_get_raw(&in, bytes);
    if (!wire_done(&in) || version != PENDING_CHANGE_VERSION || pending_change.id == 0 ||
        failure > INT32_MAX || bytes >= sizeof pending_change.note)
        return -SKEIN_EPROTO;
    for (uint8_t i = 0; i < bytes; i++)
        if (note[i] < ' ')
            return -SKEIN_EPROTO;
    memcpy(pending_change.cluster, cluster, sizeof pending_change.cluster);
    memcpy(pending_change.note, note, bytes);
    pending_change.failure = -(int)failure;
    *out_pending_change = pending_change;
    return 0;
}

static int
check_items(struct bytes frame)
{
    struct envelope_items items;
    int rc = envelope_open_items(&items, frame);
    while (rc == 0) {
        struct envelope_forward forward;
        struct envelope_reply reply;
        rc = frame.data[0] == ENVELOPE_FORWARD ? envelope_next_forward(&items, &forward)
                                               : envelope_next_reply(&items, &reply);
    }
    return rc == -SKEIN_ENOTFOUND ? 0 : rc;
}

static int
check_raft(struct bytes frame)
{
    struct envelope_rafts items;
    struct bytes body;
    uint32_t group;
    int rc = envelope_open_raft(&items, frame);
    while (rc == 0 && (rc = envelope_next_raft(&items, &group, &body)) == 0) {
        struct raft_message message = {0};
        rc = raft_decode_message(body, &message);
        if (rc == 0)
            raft_message_deinit(&message);
    }
    return rc == -SKEIN_ENOTFOUND ? 0 : rc;
}

void
envelope_put_quarantine(struct wire_writer *out, const struct envelope_quarantine *message)
{
    wire_put_u8(out, ENVELOPE_QUARANTINE);
    wire_put_raw(out, message->cluster, sizeof message->cluster);
    wire_put_u32(out, message->group);
    wire_put_u8(out, message->cause);
    wire_put_u8(out, message->is_odd);
    wire_put_u32(out, message->source);
    wire_put_u64(out, message->applied_index);
}

int
envelope_get_quarantine(struct bytes frame, struct envelope_quarantine *out_message)
{
    struct wire_reader in = wire_reader_of(frame.data, frame.count);
    uint8_t kind = wire_get_u8(&in);
    const uint8_t *cluster = wire_get_raw(&in, sizeof out_message->cluster);
    out_message->group = wire_get_u32(&in);
    out_message->cause = wire_get_u8(&in);
    out_message->is_odd = wire_get_u8(&in) != 0;
    out_message->source = wire_get_u32(&in);
    out_message->applied_index = wire_get_u64(&in);
    if (!wire_done(&in) || kind != ENVELOPE_QUARANTINE ||
        out_message->cause >= QUARANTINE_CAUSE_END)
        return -SKEIN_EPROTO;
    memcpy(out_message->cluster, cluster, sizeof out_message->cluster);
    return 0;
}

void
envelope_put_read_report(struct wire_writer *out, const struct envelope_read_report *report)
{
    wire_put_u8(out, ENVELOPE_READ_REPORT);
    wire_put_raw(out, report->cluster, sizeof report->cluster);
    wire_put_u32(out, report->group);
    wire_put_u32(out, report->load_bytes);
    wire_put_u32(out, (uint32_t)report->usage_records.count);
    wire_put_raw(out, report->usage_records.data, report->usage_records.count);
}

int
envelope_get_read_report(struct bytes frame, struct envelope_read_report *out_report)
{
    struct wire_reader in = wire_reader_of(frame.data, frame.count);
    uint8_t kind = wire_get_u8(&in);
    const uint8_t *cluster = wire_get_raw(&in, sizeof out_report->cluster);
    out_report->group = wire_get_u32(&in);
    out_report->load_bytes = wire_get_u32(&in);
    uint32_t usage_bytes = wire_get_u32(&in);
    const uint8_t *usage_records = wire_get_raw(&in, usage_bytes);
    if (!wire_done(&in) || kind != ENVELOPE_READ_REPORT)
        return -SKEIN_EPROTO;
    memcpy(out_report->cluster, cluster, sizeof out_report->cluster);
    out_report->usage_records = bytes_borrow(usage_records, usage_bytes);
    return 0;
}

int
envelope_check(struct bytes frame)
{
    if (frame.count == 0)
        return -SKEIN_EPROTO;
    struct envelope_chunk chunk;
    struct envelope_ack ack;
    struct bootstrap_message bootstrap;
    uint8_t former[16], cluster[16];
    struct envelope_status_msg status_msg;
    struct envelope_pending_change pending_change;
    struct roster roster;
    struct wire_reader in = wire_reader_of(frame.data + 1, frame.count - 1);
    switch (frame.data[0]) {
    case ENVELOPE_RAFT:
        return check_raft(frame);
    case ENVELOPE_FORWARD:
    case ENVELOPE_FORWARD_REPLY:
        return check_items(frame);
    case ENVELOPE_SNAP_CHUNK:
        return envelope_get_chunk(frame, &chunk);
    case ENVELOPE_SNAP_ACK:
        return envelope_get_ack(frame, &ack);
    case ENVELOPE_BOOTSTRAP:
        return bootstrap_decode(&in, &bootstrap);
    case ENVELOPE_BEAT:
        return frame.count == 1 || frame.count == 3 ? 0 : -SKEIN_EPROTO;
    case ENVELOPE_RECOVERED:
        return envelope_get_recovered(frame, former, cluster);
    case ENVELOPE_STATUS_MSG:
        return envelope_get_status_msg(frame, &status_msg);
    case ENVELOPE_PENDING_CHANGE:
        return envelope_get_pending_change(frame, &pending_change);
    case ENVELOPE_ROSTER:
        return envelope_get_roster(frame, cluster, &roster);
    case ENVELOPE_ROSTER_AT:
        return envelope_get_roster_at(frame, cluster, &(uint64_t){0}, &roster);
    case ENVELOPE_QUARANTINE:
        return envelope_get_quarantine(frame, &(struct envelope_quarantine){0});
    case ENVELOPE_READ_REPORT:
        return envelope_get_read_report(frame, &(struct envelope_read_report){0});
    case ENVELOPE_SIDE:
        return frame.count >= ENVELOPE_SIDE_HEADER_BYTES ? 0 : -SKEIN_EPROTO;
    }
    return -SKEIN_EPROTO;
}
