/* SPDX-License-Identifier: Apache-2.0 */
/* The checks of a description that need more than the compiler, and access to fields. */
#include "core/type/type.h"

#include <pthread.h>
#include <stdio.h>

#include "base/mem.h"
#include "base/usage.h"

#define SHORT_BYTES 64
#define NAME_CHARACTERS "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789_-"

_Static_assert(sizeof(struct type_key) == 32, "SKEIN_STRUCT gives each field that much");

/* ---- fields ---- */

static const struct skein_field *
wrapped_field(const struct skein_field *field)
{
    bool is_one_struct = field->kind == SKEIN_KIND_STRUCT && field->count_bytes == 0;
    return is_one_struct && field->type()->is_wrapper ? field->type()->fields : NULL;
}

bool
field_is_optional(const struct skein_field *field)
{
    while (field && field->flag_end == 0)
        field = wrapped_field(field);
    return field != NULL;
}

size_t
field_capacity(const struct skein_field *field)
{
    skein_assert(field->count_bytes > 0);
    uint64_t count_max = UINT64_MAX >> (64 - 8 * field->count_bytes);
    uint64_t room = field->is_pointer ? SIZE_MAX : field->bytes / field->item_bytes;
    return (size_t)(room < count_max ? room : count_max);
}

/* ---- checks ---- */

bool
type_is_name(const char *name)
{
    return name[0] && !name[strspn(name, NAME_CHARACTERS)] && strlen(name) <= TYPE_NAME_BYTES_MAX;
}

static void
check_name(const struct skein_type *type, const char *name)
{
    if (!type_is_name(name))
        usage_fail("SKEIN_STRUCT", "the name \"%s\" in %s needs " TYPE_NAME_RULE, name, type->name);
}

static void
check_enum(const struct skein_type *type)
{
    if (!type->enumerators[0])
        usage_fail("SKEIN_ENUM", "the value 0 of enum %s needs a name, since absent fields have it",
                   type->name);
    for (size_t i = 0; i < type->count; i++) {
        const char *name = type->enumerators[i];
        if (!name)
            continue;
        check_name(type, name);
        for (size_t j = 0; j < i; j++)
            if (type->enumerators[j] && strcmp(type->enumerators[j], name) == 0)
                usage_fail("SKEIN_ENUM", "enum %s has the name %s twice", type->name, name);
    }
}

/* Marks the @count bytes at @offset as described. */
static void
claim(const struct skein_type *type, const struct skein_field *field, uint8_t *unclaimed,
      size_t offset, size_t count)
{
    if (memchr(unclaimed + offset, 0, count))
        usage_fail("SKEIN_STRUCT", "the field %s of %s shares a member with another field",
                   field->member_name, type->name);
    memset(unclaimed + offset, 0, count);
}

/* Whether a run of unclaimed bytes is too long to be padding for an alignment up to @alignment. */
static bool
has_gap(const uint8_t *unclaimed, size_t bytes, size_t alignment)
{
    for (size_t end = 1, gap_bytes = 0; end <= bytes; end++) {
        gap_bytes = unclaimed[end - 1] ? gap_bytes + 1 : 0;
        size_t next_alignment = (end | alignment) & -(end | alignment);
        if ((end == bytes || !unclaimed[end]) && gap_bytes >= next_alignment)
            return true;
    }
    return false;
}

/* GCC 12 clears the wrong bytes after a long array whose items have padding. */
static bool
can_clear_padding(const struct skein_type *type)
{
    for (const struct skein_field *field = type->fields; field < type->fields + type->count;
         field++) {
        if (field->kind != SKEIN_KIND_NONE &&
            (field->kind != SKEIN_KIND_STRUCT || field->is_pointer))
            continue;
        if (field->bytes <= SHORT_BYTES)
            continue;
        if (field->kind == SKEIN_KIND_NONE || field->count_bytes > 0 ||
            type_check(field->type()) & TYPE_OMITS_MEMBER || !can_clear_padding(field->type()))
            return false;
    }
    return type->clear_padding && type->alignment <= SHORT_BYTES;
}

static bool
omits_member(const struct skein_type *type)
{
    uint8_t *unclaimed = memset(mem_alloc_aligned(SHORT_BYTES, type->bytes), 0xff, type->bytes);
    for (const struct skein_field *field = type->fields; field < type->fields + type->count;
         field++) {
        claim(type, field, unclaimed, field->offset, field->bytes);
        claim(type, field, unclaimed, field->count_offset, field->count_bytes);
        if (field->flag_end > 0)
            claim(type, field, unclaimed, field->flag_end - 1, 1);
    }
    bool omits = has_gap(unclaimed, type->bytes, type->alignment);
    /* Only the compiler can tell a small member from padding. */
    if (!omits && can_clear_padding(type)) {
        type->clear_padding(unclaimed);
        omits = has_gap(unclaimed, type->bytes, 1);
    }
    mem_free(unclaimed);
    return omits;
}

static enum type_shape
shape_of(const struct skein_field *field)
{
    if (field->count_bytes > 0 || field->flag_end > 0 || field->unit_ns > 0)
        return TYPE_OTHER;
    if (field->kind == SKEIN_KIND_UINT && field->item_bytes >= 4)
        return field->item_bytes == 4 ? TYPE_UINT32 : TYPE_UINT64;
    if (field->kind == SKEIN_KIND_ENUM && field->item_bytes == 4)
        return TYPE_ENUM;
    return field->kind == SKEIN_KIND_CHARS ? TYPE_CHARS : TYPE_OTHER;
}

static void
sort_fields(const struct skein_type *type)
{
    for (size_t i = 0; i < type->count; i++) {
        const char *name = field_name(&type->fields[i]);
        size_t rank = 0;
        for (size_t j = 0; j < type->count; j++) {
            int order = strcmp(field_name(&type->fields[j]), name);
            if (order == 0 && i != j)
                usage_fail("SKEIN_STRUCT", "%s has the field %s twice", type->name, name);
            rank += order < 0;
        }
        struct type_key *key = &type_keys(type)[rank];
        size_t bytes = (size_t)snprintf(key->text, sizeof(key->text), "\"%s\":", name);
        bool is_usable = bytes < sizeof(key->text) && type->fields[i].kind != SKEIN_KIND_NONE;
        key->bytes = is_usable ? (uint8_t)bytes : 0;
        key->shape = is_usable ? shape_of(&type->fields[i]) : TYPE_OTHER;
        key->index = (uint8_t)i;
        type_keys(type)[i].rank = (uint8_t)rank;
    }
}

void
type_check_now(const struct skein_type *type)
{
    for (const struct skein_field *field = type->fields; field < type->fields + type->count;
         field++) {
        check_name(type, field_name(field));
        if (field->kind == SKEIN_KIND_ENUM)
            check_enum(field->type());
        if (field->flag_end > 0 && field_is_optional(wrapped_field(field)))
            usage_fail("SKEIN_IF", "the field %s of %s is optional twice", field->member_name,
                       type->name);
    }
    if (type->is_wrapper && type->fields->kind == SKEIN_KIND_NONE)
        usage_fail("SKEIN_WRAPPER", "the field of %s must be stored", type->name);
    uint8_t flags = TYPE_IS_CHECKED | (omits_member(type) ? TYPE_OMITS_MEMBER : 0);

    /* Shards share a description, and may all meet it at once. */
    static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER;
    pthread_mutex_lock(&lock);
    if (!__atomic_load_n(type->cache, __ATOMIC_RELAXED)) {
        sort_fields(type);
        __atomic_store_n(type->cache, flags, __ATOMIC_RELEASE);
    }
    pthread_mutex_unlock(&lock);
}
