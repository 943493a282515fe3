/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CORE_TYPE_TYPE_H
#define CORE_TYPE_TYPE_H

#include <string.h>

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
    if (!__atomic_load_n(&type->cache[type->count], __ATOMIC_ACQUIRE))
        type_check_now(type);
    return __atomic_load_n(&type->cache[type->count], __ATOMIC_RELAXED);
}

/* type_sorted_field - the field of the checked @type whose name has the rank @index. */
static inline const struct skein_field *
type_sorted_field(const struct skein_type *type, size_t index)
{
    return &type->fields[type->cache[index]];
}

static inline const char *
field_name(const struct skein_field *field)
{
    return field->name ? field->name : field->member_name;
}

/* field_is_optional - whether it has SKEIN_IF, or is a wrapper of a field that has. */
bool field_is_optional(const struct skein_field *field);

/* field_capacity - how many items the array @field can have. */
size_t field_capacity(const struct skein_field *field);

/* field_load, field_store - access an integer of @bytes bytes. A signed one is extended. */
uint64_t field_load(const void *item, size_t bytes, bool is_signed);
void field_store(void *item, size_t bytes, uint64_t value);

/* field_text - the text at @item. **Returns** NULL if a char array lacks its NUL. */
const char *field_text(const struct skein_field *field, const void *item, size_t *out_bytes);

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

/* type_read_params - skein_http_read_params, where @find gives a parameter's text or NULL. */
int type_read_params(const struct skein_type *type, void *out_value,
                     const char *(*find)(void *arg, const char *name), void *arg,
                     struct skein_arena *arena,
                     struct skein_json_error *out_error) SKEIN_MUST_CHECK;

/* type_clear - set @out_value to zero, with "" in each pointer to text. */
void type_clear(const struct skein_type *type, void *out_value);

/* ---- write.c ---- */

/* type_write - skein_json_struct in any @encoding. **Returns** the field that has made @json fail,
 * or NULL. */
const struct skein_field *type_write(struct skein_json *json, const char *key,
                                     const struct skein_type *type, const void *value,
                                     enum skein_encoding encoding);

/* type_finish - skein_json_finish, whose message names the field from type_write. */
int type_finish(struct skein_json *json, const struct skein_field *wrong,
                struct skein_bytes *out_text, char out_why[SKEIN_WHY_BYTES_MAX]) SKEIN_MUST_CHECK;

/* ---- key.c ---- */

void key_put_part(struct wire_writer *out, const struct skein_key_part *part);

/* ---- arena.c ---- */

/* type_alloc_block - memory for mem_free, which fails only if @arena may. @arena may be NULL. */
void *type_alloc_block(const struct skein_arena *arena, size_t bytes) SKEIN_MUST_CHECK;

/* type_begin_json - begin a text in the memory of @arena. */
void type_begin_json(struct skein_arena *arena, struct skein_json *json);

#endif
