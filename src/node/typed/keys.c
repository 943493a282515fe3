/* SPDX-License-Identifier: Apache-2.0 */
/* Described structs as the keys of core/type/key.c. */
#include "node/typed/typed.h"

#include <endian.h>

bool
key_is_text(const struct skein_field *field)
{
    return field->kind == SKEIN_KIND_CHARS || field->kind == SKEIN_KIND_TEXT;
}

bool
key_is_part(const struct skein_field *field)
{
    bool is_integer = field->kind == SKEIN_KIND_INT || field->kind == SKEIN_KIND_UINT;
    return (key_is_text(field) || is_integer) && field->count_bytes == 0 && field->flag_end == 0 &&
           field->unit_ns == 0;
}

static const struct skein_field *
find_routing_field(const struct skein_typed_machine *machine, const struct skein_type *type)
{
    const char *wanted = machine->routed_by;
    /* The linker usually merges equal literals. */
    for (const struct skein_field *field = type->fields;
         wanted && field < type->fields + type->count; field++)
        if (field_name(field) == wanted || strcmp(field_name(field), wanted) == 0)
            return field;
    return NULL;
}

const struct skein_field *
key_routing_field(const struct skein_typed_machine *machine, const struct skein_type *type)
{
    const struct skein_field *field = find_routing_field(machine, type);
    return field && key_is_part(field) ? field : NULL;
}

size_t
key_routing_part(const struct skein_typed_machine *machine, const struct skein_type *type)
{
    const struct skein_field *field = find_routing_field(machine, type);
    return field ? (size_t)(field - type->fields) : 0;
}

/* **Returns** false if a char array lacks its NUL. */
static inline __attribute__((always_inline)) bool
key_part_of(const struct skein_field *field, const void *value, struct skein_key_part *out_part)
{
    const char *item = (const char *)value + field->offset;
    *out_part = (struct skein_key_part){0};
    if (key_is_text(field))
        return (out_part->text = field_text(field, item, &out_part->bytes)) != NULL;
    out_part->number = field_load(item, field->item_bytes, field->kind == SKEIN_KIND_INT);
    out_part->is_negative = field->kind == SKEIN_KIND_INT && out_part->number >> 63;
    return true;
}

/* Text in C has no 0, so it is its own routing key. An empty one is routed by the 0 that ends it.
 */
struct skein_bytes
key_routing_bytes(const struct skein_field *field, const void *value, uint64_t *buffer)
{
    struct skein_key_part part;
    bool is_whole = key_part_of(field, value, &part);
    skein_assert(is_whole);
    if (part.text)
        return skein_bytes_static(part.text, part.bytes > 0 ? part.bytes : 1);
    *buffer = htobe64(part.number);
    return skein_bytes_static(buffer, sizeof(*buffer));
}

/* The place is kept in @at, because the compiler must load that of @out again after each store. */
static inline __attribute__((always_inline)) uint8_t *
make_room(struct wire_writer *out, uint8_t *at, const uint8_t **end, size_t bytes)
{
    if (__builtin_expect(bytes <= (size_t)(*end - at), 1))
        return at;
    out->count = (size_t)(at - out->data);
    wire_grow(out, bytes);
    *end = out->data + out->capacity;
    return out->data + out->count;
}

/* Appends @name with its NUL, unless it is NULL, and the parts before @last. */
static inline __attribute__((always_inline)) bool
put_key(struct wire_writer *out, const char *name, const struct skein_field *field,
        const struct skein_field *last, const struct skein_field *routing, const void *value)
{
    const size_t name_bytes = name ? strlen(name) + 1 : 0;
    if (out->capacity - out->count <= name_bytes)
        wire_grow(out, name_bytes + 1);
    const uint8_t *end = out->data + out->capacity;
    uint8_t *at = out->data + out->count;
    mem_copy(at, name, name_bytes);
    at += name_bytes;
    for (struct skein_key_part part; field < last && key_part_of(field, value, &part); field++) {
        part.routes = field == routing;
        at = make_room(out, at, &end, key_part_bytes(&part));
        key_store_part(at, &part);
        at += key_part_bytes(&part);
    }
    out->count = (size_t)(at - out->data);
    return field == last;
}

bool
key_put_parts(struct wire_writer *out, const struct skein_type *type, const void *value,
              size_t count)
{
    return put_key(out, NULL, type->fields, type->fields + count, NULL, value);
}

__attribute__((flatten)) bool
key_put_row(struct wire_writer *out, const struct skein_typed_machine *machine,
            const struct skein_typed_table *table, const void *key, size_t count)
{
    const struct skein_type *type = table->key();
    const struct skein_field *routing = type->fields;
    if (count == SIZE_MAX)
        count = type->count;
    if (count > type->count)
        usage_fail("SKEIN_TABLE", "the key of %s has only %u parts", table->name, type->count);
    /* The first part usually routes. The machine's check has made sure that some part does. */
    if (machine->routed_by && field_name(routing) != machine->routed_by)
        routing = find_routing_field(machine, type);
    return put_key(out, table->name, type->fields, type->fields + count, routing, key);
}

/* A text that C++ has stored with a 0 does not fit in C, so it need not be unescaped. */
int
key_read_row(struct skein_bytes row_key, const struct skein_type *type, void *out_value,
             struct skein_arena *arena)
{
    struct skein_bytes parts = skein_key_parts(row_key);
    memset(out_value, 0, type->bytes);
    for (const struct skein_field *field = type->fields; field < type->fields + type->count;
         field++) {
        struct skein_key_part part, again;
        char *item = (char *)out_value + field->offset;
        if (!skein_key_next(&parts, &part, NULL) || key_is_text(field) != (part.text != NULL))
            return -SKEIN_EINVALID;
        if (part.text) {
            int rc = scalar_read(field, item, part.text, part.bytes, arena);
            if (rc < 0)
                return rc;
            continue;
        }
        field_store(item, field->item_bytes, part.number);
        if (!key_part_of(field, out_value, &again) || again.number != part.number ||
            again.is_negative != part.is_negative)
            return -SKEIN_EINVALID;
    }
    return parts.count == 0 ? 0 : -SKEIN_EINVALID;
}
