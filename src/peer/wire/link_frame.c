/* SPDX-License-Identifier: Apache-2.0 */
#include "peer/link_frame.h"

#include <string.h>

#include "base/hash/crc32c.h"
#include "base/spare.h"
#include "base/wire.h"
#include "peer/wire/hello.h"
#include "skein/error.h"

/* The initial buffer size for a long frame. An ordinary message of entries fits, so it is never
 * copied into a larger buffer. */
#define GROW_FROM_BYTES ((size_t)1280 << 10)

static const uint8_t magic[8] = {'S', 'K', 'E', 'I', 'N', 'P', 'E', 'R'};

void
link_frame_header(uint8_t out_header[LINK_FRAME_HEADER_BYTES], const void *payload, size_t count)
{
    wire_store(out_header, count, 4);
    wire_store(out_header + 4, crc32c(0, payload, count), 4);
}

static size_t
min_size(size_t a, size_t b)
{
    return a < b ? a : b;
}

static int
make_room(struct link_frame_parser *parser, size_t want)
{
    size_t capacity = parser->buf ? parser->buf->capacity_bytes : 0;
    if (parser->buf && parser->count < capacity)
        return 0;
    size_t next = capacity ? capacity * 2 : GROW_FROM_BYTES;
    size_t bytes = parser->trusted ? want : min_size(next, want);
    struct skein_bytes_buf *buf = spare_allows(bytes) ? bytes_try_new(bytes) : NULL;
    if (!buf)
        return -SKEIN_ENOMEM;
    if (parser->buf) {
        memcpy(buf->data, parser->buf->data, parser->count);
        struct bytes old = bytes_of(parser->buf, parser->count);
        bytes_unref(&old);
    }
    parser->buf = buf;
    return 0;
}

static void
take(void *to, const uint8_t **data, size_t *count, size_t take_count)
{
    if (to != *data) /* skip the copy if the data was received in place */
        memcpy(to, *data, take_count);
    *data += take_count;
    *count -= take_count;
}

int
link_frame_feed(struct link_frame_parser *parser, const uint8_t **data, size_t *count,
                struct bytes *out_payload)
{
    if (parser->header_count < LINK_FRAME_HEADER_BYTES) {
        size_t n = min_size(*count, LINK_FRAME_HEADER_BYTES - parser->header_count);
        if (n)
            take(parser->header + parser->header_count, data, count, n);
        parser->header_count += (uint32_t)n;
        if (parser->header_count < LINK_FRAME_HEADER_BYTES)
            return 0;
    }
    size_t want = (size_t)wire_load(parser->header, 4);
    if (want == 0 || want > parser->limit_bytes)
        return -SKEIN_ETOOBIG;
    while (parser->count<want && * count> 0) {
        if (make_room(parser, want) < 0)
            return -SKEIN_ENOMEM;
        size_t n = min_size(*count, parser->buf->capacity_bytes - parser->count);
        take(parser->buf->data + parser->count, data, count, n);
        parser->count += n;
    }
    if (parser->count < want)
        return 0;
    if (crc32c(0, parser->buf->data, want) != wire_load(parser->header + 4, 4))
        return -SKEIN_ECORRUPT;
    *out_payload = bytes_of(parser->buf, want);
    parser->buf = NULL;
    parser->count = 0;
    parser->header_count = 0;
    return 1;
}

size_t
link_frame_space(const struct link_frame_parser *parser, uint8_t **out_space)
{
    if (!parser->buf)
        return 0;
    *out_space = parser->buf->data + parser->count;
    return parser->buf->capacity_bytes - parser->count;
}

void
link_frame_parser_deinit(struct link_frame_parser *parser)
{
    if (parser->buf) {
        struct bytes rest = bytes_of(parser->buf, parser->count);
        bytes_unref(&rest);
    }
    parser->buf = NULL;
    parser->count = 0;
    parser->header_count = 0;
}

uint16_t
link_versions_choose(struct link_versions ours, struct link_versions theirs)
{
    uint16_t highest = ours.max < theirs.max ? ours.max : theirs.max;
    uint16_t lowest = ours.min > theirs.min ? ours.min : theirs.min;
    return highest >= lowest ? highest : 0;
}

void
link_claim_encode(struct wire_writer *out, const struct link_claim *claim)
{
    wire_put_raw(out, claim->cluster, sizeof claim->cluster);
    wire_put_u8(out, (uint8_t)(claim->serves | claim->yields << 1 | claim->has_members << 2 |
                               claim->is_replaced << 3 | claim->is_contested << 4));
}

void
link_claim_decode(struct wire_reader *in, struct link_claim *out_claim)
{
    const uint8_t *cluster = wire_get_raw(in, sizeof out_claim->cluster);
    uint8_t flags = wire_get_u8(in);
    *out_claim = (struct link_claim){.serves = flags & 1,
                                     .yields = flags & 2,
                                     .has_members = flags & 4,
                                     .is_replaced = flags & 8,
                                     .is_contested = flags & 16};
    if (cluster)
        memcpy(out_claim->cluster, cluster, sizeof out_claim->cluster);
}

void
link_hello_encode(struct wire_writer *out, const struct link_hello *hello)
{
    size_t name_bytes = strlen(hello->name);
    skein_assert(hello->versions.min >= 1);
    skein_assert(hello->versions.max >= hello->versions.min);
    wire_put_raw(out, magic, sizeof magic);
    wire_put_u16(out, hello->versions.max);
    wire_put_u32(out, hello->from);
    wire_put_u32(out, hello->to);
    wire_put_u8(out, (uint8_t)name_bytes);
    wire_put_raw(out, hello->name, name_bytes);
    wire_put_u16(out, hello->versions.min);
    link_claim_encode(out, &hello->claim);
}

int
link_hello_decode(struct bytes payload, struct link_hello *out_hello)
{
    struct link_hello hello = {0};
    struct wire_reader in = wire_reader_of(payload.data, payload.count);
    const uint8_t *got = wire_get_raw(&in, sizeof magic);
    if (!got || memcmp(got, magic, sizeof magic) != 0)
        return -SKEIN_EPROTO;
    hello.versions.max = wire_get_u16(&in);
    if (hello.versions.max < LINK_VERSION_MIN)
        return in.failed ? -SKEIN_EPROTO : -SKEIN_EFORMAT;
    hello.from = wire_get_u32(&in);
    hello.to = wire_get_u32(&in);
    uint8_t name_bytes = wire_get_u8(&in);
    const uint8_t *name = wire_get_raw(&in, name_bytes);
    hello.versions.min = wire_get_u16(&in);
    link_claim_decode(&in, &hello.claim);
    bool whole = hello.versions.max > LINK_VERSION_MAX ? !in.failed : wire_done(&in);
    if (!whole || name_bytes == 0 || name_bytes >= sizeof hello.name || hello.versions.min == 0 ||
        hello.versions.min > hello.versions.max)
        return -SKEIN_EPROTO;
    memcpy(hello.name, name, name_bytes);
    *out_hello = hello;
    return 0;
}

void
link_keyed_hello_encode(struct wire_writer *out, const struct link_hello *hello,
                        enum link_channel channel)
{
    wire_put_u8(out, (uint8_t)channel);
    wire_put_u8(out, 0);
    size_t begin = out->count;
    link_hello_encode(out, hello);
    out->data[begin - 1] = (uint8_t)(out->count - begin);
}

int
link_keyed_hello_decode(struct bytes payload, struct link_hello *out_hello,
                        enum link_channel *out_channel, struct bytes *out_credential)
{
    struct wire_reader in = wire_reader_of(payload.data, payload.count);
    uint8_t channel = wire_get_u8(&in), count = wire_get_u8(&in);
    const uint8_t *hello = wire_get_raw(&in, count);
    if (in.failed || channel == LINK_PLAIN || channel >= LINK_CHANNEL_END)
        return -SKEIN_EPROTO;
    *out_channel = (enum link_channel)channel;
    *out_credential = bytes_borrow(in.at, wire_left(&in));
    return link_hello_decode(bytes_borrow(hello, count), out_hello);
}

size_t
link_answer_encode(uint8_t out[LINK_ANSWER_BYTES_MAX], const struct link_answer *answer)
{
    out[0] = (uint8_t)answer->verdict;
    if (answer->versions.max == 0)
        return 1;
    wire_store(out + 1, answer->versions.min, 2);
    wire_store(out + 3, answer->versions.max, 2);
    return LINK_ANSWER_BYTES_MAX;
}

int
link_answer_decode(struct bytes payload, struct link_answer *out_answer)
{
    struct link_answer answer = {0};
    struct wire_reader in = wire_reader_of(payload.data, payload.count);
    uint8_t verdict = wire_get_u8(&in);
    answer.verdict = verdict < LINK_VERDICT_END ? (enum link_verdict)verdict : LINK_VERDICT_END;
    if (payload.count > 1) {
        answer.versions.min = wire_get_u16(&in);
        answer.versions.max = wire_get_u16(&in);
        if (answer.versions.min == 0 || answer.versions.min > answer.versions.max)
            return -SKEIN_EPROTO;
    }
    if (!wire_done(&in))
        return -SKEIN_EPROTO;
    *out_answer = answer;
    return 0;
}

const char *
link_verdict_text(enum link_verdict verdict)
{
    switch (verdict) {
    case LINK_WELCOME:
        return "welcome";
    case LINK_WRONG_VERSION:
        return "it speaks another version of the peer protocol";
    case LINK_WRONG_CLUSTER:
        return "it belongs to a cluster with a different name (--cluster)";
    case LINK_WRONG_NODE:
        return "one of the two nodes does not know the other: it was removed from the cluster, or "
               "is not in it yet (skein cluster members), or --node or --peers is wrong";
    case LINK_WRONG_KEY:
        return "the member list has another key for that node: start it with the listed key "
               "(skein cluster members), or name that key as --previous-key";
    case LINK_NEEDS_KEY:
        return "plaintext is not accepted from that node: start it with its --key, and with the "
               "keys of the others in --peers";
    case LINK_NOT_YET:
        return "the ticket has not been checked by the leader yet";
    case LINK_TICKET_INVALID:
        return "the ticket is not for this cluster, or not signed by a current member";
    case LINK_TICKET_EXPIRED:
        return "the ticket has expired";
    case LINK_TICKET_USED:
        return "the ticket has been used, or is older than that of a removed member";
    case LINK_TICKET_CONFLICT:
        return "the ticket's node number or the node's address is taken, or the cluster is full";
    case LINK_OTHER_CLUSTER:
        return "the two nodes belong to different clusters of the same name";
    case LINK_REPLACED:
        return "the dialling node belongs to a cluster that a recovery or a restore has replaced";
    case LINK_VERDICT_END:
        break;
    }
    return "it gave an unknown answer";
}

void
link_loading_encode(uint8_t out[LINK_LOADING_BYTES], const struct link_loading *loading)
{
    wire_store(out, loading->count, 8);
    wire_store(out + 8, loading->done_bytes, 8);
    wire_store(out + 16, loading->total_bytes, 8);
    wire_store(out + 24, (uint32_t)loading->left_s, 4);
    wire_store(out + 28, loading->elapsed_s, 4);
}

struct link_loading
link_loading_decode(const uint8_t data[LINK_LOADING_BYTES])
{
    return (struct link_loading){.count = wire_load(data, 8),
                                 .done_bytes = wire_load(data + 8, 8),
                                 .total_bytes = wire_load(data + 16, 8),
                                 .left_s = (int32_t)wire_load(data + 24, 4),
                                 .elapsed_s = (uint32_t)wire_load(data + 28, 4)};
}
