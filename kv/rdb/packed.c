/* SPDX-License-Identifier: Apache-2.0 */
/* The three ways in which Redis packs small collections into one string. */
#include <inttypes.h>
#include <stdio.h>

#include "kv/rdb/format.h"

#define END 0xff
#define ZIPLIST_HEAD_BYTES 10
#define LISTPACK_HEAD_BYTES 6

static bool
damaged(struct rdb_packed *packed)
{
    static const char *const names[] = {"ziplist", "listpack", "intset"};
    return rdb_fail(packed->reader, -SKEIN_ECORRUPT, "the %s that ends here is damaged",
                    names[packed->packing]);
}

void
rdb_packed_open(struct rdb_packed *packed, struct rdb_reader *reader, enum rdb_packing packing,
                struct kv_arg blob)
{
    *packed = (struct rdb_packed){reader, wire_reader_of(blob.data, blob.count), packing};
    uint64_t first = wire_get_u32(&packed->in);
    bool valid;
    if (packing == RDB_INTSET) {
        uint64_t count = wire_get_u32(&packed->in);
        packed->integer_bytes = first;
        valid = (first == 2 || first == 4 || first == 8) && count * first == wire_left(&packed->in);
    } else {
        size_t head_bytes = packing == RDB_ZIPLIST ? ZIPLIST_HEAD_BYTES : LISTPACK_HEAD_BYTES;
        valid = first == blob.count && blob.count > head_bytes && blob.data[blob.count - 1] == END;
        if (valid)
            packed->in = wire_reader_of(blob.data + head_bytes, blob.count - head_bytes - 1);
    }
    if (!valid || packed->in.failed)
        damaged(packed);
}

static void
set_integer(struct rdb_item *item, uint64_t value, unsigned bits)
{
    item->is_integer = true;
    item->integer = (int64_t)(value << (64 - bits)) >> (64 - bits);
    int count = snprintf(item->digits, sizeof(item->digits), "%" PRId64, item->integer);
    item->text = (struct kv_arg){(const uint8_t *)item->digits, (size_t)count};
}

static void
take_integer(struct wire_reader *in, struct rdb_item *item, size_t bytes)
{
    set_integer(item, wire_get_uint(in, bytes), 8 * (unsigned)bytes);
}

static void
take_text(struct wire_reader *in, struct rdb_item *item, size_t count)
{
    item->text = (struct kv_arg){wire_get_raw(in, count), count};
}

static void
next_in_ziplist(struct wire_reader *in, struct rdb_item *item)
{
    if (wire_get_u8(in) == 0xfe) /* the length of the previous entry */
        wire_get_u32(in);
    uint8_t tag = wire_get_u8(in);
    if (tag < 0x40)
        take_text(in, item, tag);
    else if (tag < 0x80)
        take_text(in, item, (size_t)(tag & 0x3f) << 8 | wire_get_u8(in));
    else if (tag < 0xc0)
        take_text(in, item, __builtin_bswap32(wire_get_u32(in)));
    else if (tag == 0xc0 || tag == 0xd0 || tag == 0xe0)
        take_integer(in, item, (size_t)2 << ((tag >> 4) - 0xc));
    else if (tag == 0xf0 || tag == 0xfe)
        take_integer(in, item, tag == 0xf0 ? 3 : 1);
    else if (tag > 0xf0 && tag < 0xfe)
        set_integer(item, (tag & 15u) - 1, 64);
    else
        in->failed = true;
}

/* The bytes of the length that follows a listpack's entry of @bytes. */
static size_t
back_length_bytes(size_t bytes)
{
    return 1u + (bytes > 127) + (bytes >= 16383) + (bytes >= 2097151) + (bytes >= 268435455);
}

static void
next_in_listpack(struct wire_reader *in, struct rdb_item *item)
{
    const uint8_t *begin = in->at;
    uint8_t tag = wire_get_u8(in);
    if (tag < 0x80)
        set_integer(item, tag, 64);
    else if (tag < 0xc0)
        take_text(in, item, tag & 0x3f);
    else if (tag < 0xe0)
        set_integer(item, (uint64_t)tag << 8 | wire_get_u8(in), 13);
    else if (tag < 0xf0)
        take_text(in, item, (size_t)(tag & 15) << 8 | wire_get_u8(in));
    else if (tag == 0xf0)
        take_text(in, item, wire_get_u32(in));
    else if (tag <= 0xf4)
        take_integer(in, item, tag == 0xf4 ? 8 : tag - 0xefu);
    else
        in->failed = true;
    wire_get_raw(in, back_length_bytes((size_t)(in->at - begin)));
}

bool
rdb_packed_next(struct rdb_packed *packed, struct rdb_item *out_item)
{
    *out_item = (struct rdb_item){0};
    if (packed->reader->failure || !wire_left(&packed->in))
        return false;
    if (packed->packing == RDB_INTSET)
        take_integer(&packed->in, out_item, packed->integer_bytes);
    else if (packed->packing == RDB_ZIPLIST)
        next_in_ziplist(&packed->in, out_item);
    else
        next_in_listpack(&packed->in, out_item);
    if (!packed->in.failed)
        return true;
    *out_item = (struct rdb_item){0};
    return damaged(packed);
}

bool
rdb_packed_need(struct rdb_packed *packed, struct rdb_item *out_item)
{
    return rdb_packed_next(packed, out_item) || damaged(packed);
}

void
rdb_listpack_begin(struct rdb_listpack *listpack)
{
    listpack->out.count = listpack->count = 0;
    wire_put_space(&listpack->out, LISTPACK_HEAD_BYTES);
}

/* The length is read backwards, seven bits at a time, and a set top bit means that more precede. */
static void
end_entry(struct rdb_listpack *listpack, size_t begin)
{
    size_t bytes = listpack->out.count - begin, count = back_length_bytes(bytes);
    for (size_t i = 0; i < count; i++)
        wire_put_u8(&listpack->out,
                    (uint8_t)(((bytes >> 7 * (count - 1 - i)) & 127) | (i ? 128 : 0)));
    listpack->count++;
}

void
rdb_listpack_add(struct rdb_listpack *listpack, struct kv_arg text)
{
    size_t begin = listpack->out.count;
    wire_put_u8(&listpack->out, text.count < 64 ? (uint8_t)(0x80 | text.count) : 0xf0);
    if (text.count >= 64)
        wire_put_u32(&listpack->out, (uint32_t)text.count);
    wire_put_raw(&listpack->out, text.data, text.count);
    end_entry(listpack, begin);
}

void
rdb_listpack_add_integer(struct rdb_listpack *listpack, int64_t value)
{
    size_t begin = listpack->out.count;
    if (value >= 0 && value < 128) {
        wire_put_u8(&listpack->out, (uint8_t)value);
    } else if (value >= INT16_MIN && value <= INT16_MAX) {
        wire_put_u8(&listpack->out, 0xf1);
        wire_put_u16(&listpack->out, (uint16_t)value);
    } else {
        wire_put_u8(&listpack->out, 0xf4);
        wire_put_u64(&listpack->out, (uint64_t)value);
    }
    end_entry(listpack, begin);
}

struct kv_arg
rdb_listpack_end(struct rdb_listpack *listpack)
{
    wire_put_u8(&listpack->out, END);
    wire_store(listpack->out.data, listpack->out.count, 4);
    wire_store(listpack->out.data + 4, listpack->count < UINT16_MAX ? listpack->count : UINT16_MAX,
               2);
    return (struct kv_arg){listpack->out.data, listpack->out.count};
}
