/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CORE_TYPE_TYPE_H
#define CORE_TYPE_TYPE_H

#include <string.h>

#include "base/copy.h"
#include "base/usage.h"
#include "base/wire.h"
#include "skein/struct.h"

/*
 * The descriptions of skein/struct.h. A field holds one *item*, or a counted array of items. The
 * functions here take the address of a field's struct as @base, and that of an item as @item.
 */

/* ---- type.c ---- */

#define TYPE_NAME_BYTES_MAX 100
#define TYPE_NAME_RULE "1 to 100 letters, digits, _ or -"

/* The check of a public function's arguments. */
#define TYPE_REQUIRE_STRUCT(type, value) \
    USAGE_REQUIRE((type) && (type)->fields && (value), "pass SKEIN_AS(tag, pointer) for a struct")

#define TYPE_OMISSION "has a member that its description omits; add it, or SKEIN_NOT_STORED"

#define TYPE_IS_CHECKED 1
#define TYPE_OMITS_MEMBER 2

/* type_is_name - whether @name needs no escapes in JSON, and cannot pass for a path in a schema. */
bool type_is_name(const char *name);

void type_check_now(const struct skein_type *type);

/* type_check - on its first use, check what the compiler cannot check of the struct @type, and sort
 * its fields. A mistake ends the process. **Returns** the flags above. */
static inline unsigned
type_check(const struct skein_type *type)
{
    if (!__atomic_load_n(type->cache, __ATOMIC_ACQUIRE))
        type_check_now(type);
    return __atomic_load_n(type->cache, __ATOMIC_RELAXED);
}

/* type_is_same - each source file has its own copy of a description, so this compares the tags. */
static inline bool
type_is_same(const struct skein_type *a, const struct skein_type *b)
{
    return a == b || strcmp(a->name, b->name) == 0;
}

/* The commonest kinds of single, mandatory fields, for which quick.c has code of their own. */
enum type_shape { TYPE_OTHER, TYPE_UINT32, TYPE_UINT64, TYPE_CHARS, TYPE_ENUM /* of 32 bits */ };

/* The cache of a type has the flags above, and then one of these for each field. */
struct type_key {
    uint8_t index; /* of the field */
    uint8_t bytes; /* of the text; 0 if it is too long, or the field is not stored */
    uint8_t shape; /* TYPE_OTHER if there is no text */
    uint8_t rank;  /* in the nth of these, where the key of the nth field is */
    char text[28]; /* the name in quotes, and a colon */
};

/* type_keys - those of the checked @type, sorted by name. */
static inline struct type_key *
type_keys(const struct skein_type *type)
{
    return (struct type_key *)(type->cache + 1);
}

/* type_sorted_field - the field of the checked @type whose name has the rank @index. */
static inline const struct skein_field *
type_sorted_field(const struct skein_type *type, size_t index)
{
    return &type->fields[type_keys(type)[index].index];
}

static inline const char *
field_name(const struct skein_field *field)
{
    return field->name ? field->name : field->member_name;
}

/* field_is_optional - whether it has SKEIN_IF, or is a wrapper of a field that has. */
bool field_is_optional(const struct skein_field *field);

/* field_may_be_absent - whether ordinary JSON may lack it. */
static inline bool
field_may_be_absent(const struct skein_field *field)
{
    return field->kind == SKEIN_KIND_NONE || field->may_be_omitted || field_is_optional(field);
}

/* field_capacity - how many items the array @field can have. */
size_t field_capacity(const struct skein_field *field);

/* The member may be a long or a long long, or an enum. */
typedef __attribute__((may_alias)) uint16_t any16;
typedef __attribute__((may_alias)) uint32_t any32;
typedef __attribute__((may_alias)) uint64_t any64;

/* field_load, field_store - access an integer of @bytes bytes. A signed one is extended. */
static inline uint64_t
field_load(const void *item, size_t bytes, bool is_signed)
{
    uint64_t value;
    if (bytes == 8)
        return *(const any64 *)item;
    if (bytes == 4)
        value = *(const any32 *)item;
    else if (bytes == 2)
        value = *(const any16 *)item;
    else
        value = *(const uint8_t *)item;
    uint64_t sign = (uint64_t)is_signed << (8 * bytes - 1);
    return (value ^ sign) - sign;
}

static inline void
field_store(void *item, size_t bytes, uint64_t value)
{
    if (bytes == 8)
        *(any64 *)item = value;
    else if (bytes == 4)
        *(any32 *)item = (uint32_t)value;
    else if (bytes == 2)
        *(any16 *)item = (uint16_t)value;
    else
        *(uint8_t *)item = (uint8_t)value;
}

/* field_text - the text at @item. **Returns** NULL if a char array lacks its NUL. */
static inline const char *
field_text(const struct skein_field *field, const void *item, size_t *out_bytes)
{
    if (field->kind == SKEIN_KIND_CHARS) {
        *out_bytes = strnlen(item, field->item_bytes);
        return *out_bytes < field->item_bytes ? item : NULL;
    }
    const char *text = *(const char *const *)item;
    *out_bytes = text ? strlen(text) : 0;
    return text ? text : "";
}

/* ---- scalar.c ---- */

/*
 * scalar_read - set an @item that is no struct from its plain @text, which for a real number must
 * be followed by a byte that cannot continue it. Text behind a pointer is copied to @arena.
 * **Returns** 0; -SKEIN_EINVALID; -SKEIN_ENOMEM.
 */
int scalar_read(const struct skein_field *field, void *item, const char *text, size_t bytes,
                struct skein_arena *arena) SKEIN_MUST_CHECK;

#define SCALAR_PROBLEM_BYTES 256

/* scalar_problem - say what an item must be, given the @text that scalar_read has refused, or NULL
 * for a value of the wrong kind. */
void scalar_problem(const struct skein_field *field, const char *text, size_t bytes,
                    char out_problem[SCALAR_PROBLEM_BYTES]);

/* scalar_format_time - write the time at @item. **Returns** whether it would be read back. */
bool scalar_format_time(const struct skein_field *field, const void *item,
                        char out_text[SKEIN_JSON_TIME_BYTES]);

/* scalar_widen - the double with the shortest digits of @value, so that 19.99f is not written as
 * 19.989999771118164. */
double scalar_widen(float value);

/* ---- read.c ---- */

/* type_read - skein_struct_read for @value, which lies within the checked @text. */
int type_read(const struct skein_type *type, void *out_value, enum skein_encoding encoding,
              const char *text, struct skein_json_value value, struct skein_arena *arena,
              struct skein_json_error *out_error) SKEIN_MUST_CHECK;

/* type_read_text - skein_struct_read for a text at which the quick reader has given up. */
int type_read_text(const struct skein_type *type, void *out_value, enum skein_encoding encoding,
                   const char *text, size_t bytes, struct skein_arena *arena,
                   struct skein_json_error *out_error) SKEIN_MUST_CHECK;

/* type_read_params - skein_http_read_params, where @find gives a parameter's text or NULL. */
int type_read_params(const struct skein_type *type, void *out_value,
                     const char *(*find)(void *arg, const char *name), void *arg,
                     struct skein_arena *arena,
                     struct skein_json_error *out_error) SKEIN_MUST_CHECK;

void type_leave_struct_empty(const struct skein_type *type, char *base);

/* type_leave_empty - give a zeroed field the empty texts that it needs, so that no caller meets
 * NULL. */
static inline void
type_leave_empty(const struct skein_field *field, char *base)
{
    if (field->kind == SKEIN_KIND_TEXT && field->count_bytes == 0)
        *(const char **)(base + field->offset) = "";
    else if (field->kind == SKEIN_KIND_STRUCT && field->count_bytes == 0)
        type_leave_struct_empty(field->type(), base + field->offset);
}

/* type_clear - set @out_value to zero, with "" in each pointer to text. */
void type_clear(const struct skein_type *type, void *out_value);

/* ---- write.c ---- */

bool type_is_zero(const struct skein_type *type, const char *base);

/* field_is_zero - whether the stored form leaves @field out. */
static inline bool
field_is_zero(const struct skein_field *field, const char *base)
{
    const char *item = base + field->offset;
    if (field->flag_end > 0)
        return !base[field->flag_end - 1];
    if (field->count_bytes > 0)
        return field_load(base + field->count_offset, field->count_bytes, false) == 0;
    if (field->kind == SKEIN_KIND_TEXT)
        item = *(const char *const *)item;
    if (field->kind == SKEIN_KIND_TEXT || field->kind == SKEIN_KIND_CHARS)
        return !item || !item[0];
    if (field->kind == SKEIN_KIND_STRUCT)
        return type_is_zero(field->type(), item);
    /* Comparing the bits keeps a negative zero. */
    return field->kind == SKEIN_KIND_NONE || field_load(item, field->item_bytes, false) == 0;
}

/* type_write - skein_json_struct in any @encoding. **Returns** the field that has made @json fail,
 * or NULL. */
const struct skein_field *type_write(struct skein_json *json, const char *key,
                                     const struct skein_type *type, const void *value,
                                     enum skein_encoding encoding);

/* type_finish - skein_json_finish, whose message names the field from type_write. */
int type_finish(struct skein_json *json, const struct skein_field *wrong,
                struct skein_bytes *out_text, char out_why[SKEIN_WHY_BYTES_MAX]) SKEIN_MUST_CHECK;

/* ---- quick.c ---- */

#define TYPE_QUICK_DEPTH_MAX 8 /* of structs within structs */

/* type_read_quickly - skein_struct_read for the usual texts. **Returns** false, and leaves
 * @out_value undefined, if @text needs the general reader. */
bool type_read_quickly(const struct skein_type *type, void *out_value, enum skein_encoding encoding,
                       const char *text, size_t bytes, struct skein_arena *arena) SKEIN_MUST_CHECK;

/* type_write_quickly - write the stored form of a usual value, without a NUL.
 * **Returns** its length, or 0 if it needs the general writer. */
size_t type_write_quickly(const struct skein_type *type, const void *value, char *out,
                          size_t capacity) SKEIN_MUST_CHECK;

/* type_write_json_quickly - the same for SKEIN_ENCODING_JSON. */
size_t type_write_json_quickly(const struct skein_type *type, const void *value, char *out,
                               size_t capacity) SKEIN_MUST_CHECK;

/* ---- key.c ---- */

#define KEY_LOWER_CASE 0x20
#define KEY_NUMBER_BYTES 8
#define KEY_TEXT_END "\0\1"

/* key_part_bytes - the length of @part, unless its text has a 0. */
static inline size_t
key_part_bytes(const struct skein_key_part *part)
{
    return 1 + (part->text ? part->bytes + 2 : KEY_NUMBER_BYTES);
}

/* key_store_part - write those bytes. */
static inline __attribute__((always_inline)) void
key_store_part(uint8_t *out, const struct skein_key_part *part)
{
    const uint8_t letter = part->text ? 's' : part->is_negative ? 'n' : 'p';
    out[0] = part->routes ? letter ^ KEY_LOWER_CASE : letter;
    if (part->text) {
        mem_copy(out + 1, part->text, part->bytes);
        memcpy(out + 1 + part->bytes, KEY_TEXT_END, 2);
    } else {
        wire_store(out + 1, __builtin_bswap64(part->number), KEY_NUMBER_BYTES);
    }
}

/* key_put_part - append @part, whose text has no 0. */
static inline void
key_put_part(struct wire_writer *out, const struct skein_key_part *part)
{
    key_store_part(wire_put_space(out, key_part_bytes(part)), part);
}

/* ---- arena.c ---- */

/* type_alloc_block - memory for mem_free, which fails only if @arena may. @arena may be NULL. */
void *type_alloc_block(const struct skein_arena *arena, size_t bytes) SKEIN_MUST_CHECK;

/* type_begin_json - begin a text in the memory of @arena. */
void type_begin_json(struct skein_arena *arena, struct skein_json *json);

#endif
