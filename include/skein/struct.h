/* SPDX-License-Identifier: Apache-2.0 */
#ifndef SKEIN_STRUCT_H
#define SKEIN_STRUCT_H

#include "skein/bytes.h"
#include "skein/json.h"

#ifdef __cplusplus
extern "C" {
#endif

/*
 * C structs that are described once, and then read and written as bodies, parameters, messages and
 * stored values. The compiler takes each field's type from the struct.
 *
 *     struct order {
 *         char buyer[24];
 *         enum state state;
 *         uint32_t seats[8], seat_count;
 *     };
 *     SKEIN_ENUM(state, [HELD] = "held", [SOLD] = "sold")
 *     SKEIN_STRUCT(order, SKEIN_MEMBER(buyer), SKEIN_MEMBER_OF(state, state),
 *                  SKEIN_ARRAY(seats, seat_count))
 *
 *     struct order order;
 *     int rc = skein_http_read_struct(x, SKEIN_AS(order, &order), SKEIN_NEVER);
 *     return rc < 0 ? rc : skein_http_reply_struct(x, 200, SKEIN_AS(order, &order));
 *
 * Text, bytes and arrays lie either within the struct, which limits their size, or behind a
 * pointer. **A struct never owns memory.** What a reader makes its pointers point to belongs to the
 * request or the arena that it was given. So you copy structs by assignment, and never free them.
 *
 * The macros are for C; C++ has skein/json.hpp. See docs/library/structs.md.
 */

/* ---- describing ---- */

/* SKEIN_STRUCT(tag, fields...) describes `struct tag` with up to 255 fields. It stands outside of
 * functions, after the descriptions that it uses, and may be in a header. */
#define SKEIN_STRUCT(tag, ...) SKEIN_STRUCT_(tag, false, __VA_ARGS__)

/* SKEIN_WRAPPER(tag, field) is for a struct that is written as its only field, without braces. That
 * gives a bare number or array, or the items of an array of arrays. */
#define SKEIN_WRAPPER(tag, field) SKEIN_STRUCT_(tag, true, field)

/* SKEIN_ENUM(tag, names...) gives the names under which the values of `enum tag` are written. The
 * value 0 must have a name. */
#define SKEIN_ENUM(tag, ...)                                                              \
    typedef enum tag skein_c_##tag;                                                       \
    SKEIN_GETTER_(tag)                                                                    \
    {                                                                                     \
        static const char *const names[] = {__VA_ARGS__};                                 \
        static const struct skein_type type = {                                           \
            .name = #tag, .enumerators = names, .count = sizeof(names) / sizeof(*names)}; \
        return &type;                                                                     \
    }

/*
 * The fields. Each may end with the options below.
 *
 *   SKEIN_MEMBER(member)                   bool, an integer, float, double, char[N] or const char *
 *   SKEIN_MEMBER_OF(member, tag)           a described enum or struct
 *   SKEIN_TIME(member, unit_ns)            a 64-bit count of SKEIN_SECOND, SKEIN_MS, SKEIN_US or
 *                                          nanoseconds (1) since 1970
 *   SKEIN_BYTES(member, count)             uint8_t[N] or a pointer, whose length is in `count`
 *   SKEIN_ARRAY(member, count)             an array or a pointer, with items as in SKEIN_MEMBER
 *   SKEIN_ARRAY_OF(member, count, tag)     the same, with items as in SKEIN_MEMBER_OF
 *   SKEIN_NOT_STORED(member)               a member that is never written, and is read as zero
 */
#define SKEIN_MEMBER(...) SKEIN_MEMBER_(__VA_ARGS__, )
#define SKEIN_MEMBER_OF(...) SKEIN_MEMBER_OF_(__VA_ARGS__, )
#define SKEIN_TIME(...) SKEIN_TIME_(__VA_ARGS__, )
#define SKEIN_BYTES(...) SKEIN_BYTES_(__VA_ARGS__, )
#define SKEIN_ARRAY(...) SKEIN_ARRAY_(__VA_ARGS__, )
#define SKEIN_ARRAY_OF(...) SKEIN_ARRAY_OF_(__VA_ARGS__, )
#define SKEIN_NOT_STORED(member) SKEIN_NOT_STORED_(member)

/* The field may be absent or null, and the bool `member` says whether it has a value. */
#define SKEIN_IF(member) \
    .flag_end = offsetof(skein_self_, member) + _Generic(SKEIN_AT_(member), bool : sizeof(bool))
/* A request may leave the field out, and it is then zero or empty. */
#define SKEIN_OR_ZERO .may_be_omitted = true
/* The field has another name than its member, of letters, digits, "_" and "-". */
#define SKEIN_NAMED(text) .name = (text)

/* SKEIN_TYPE(tag) is the description. SKEIN_AS(tag, pointer) gives the two arguments `type` and
 * `value` of the functions below, and does not compile if the pointer has another type. */
#define SKEIN_TYPE(tag) skein_type_of_##tag()
#define SKEIN_AS(tag, pointer) \
    SKEIN_TYPE(tag), _Generic((pointer), struct tag * : (pointer), const struct tag * : (pointer))

struct skein_type;

/* ---- memory ---- */

/* Memory that is freed all at once. A zeroed arena is empty. Do not copy it once it is in use. */
struct skein_arena {
    /* 0 selects 64 MiB. With SIZE_MAX, a lack of memory ends the process instead of failing. */
    size_t bytes_max;
    /* The other fields are internal. */
    size_t taken_bytes, free_bytes;
    char *free;
    void *blocks;
    void *(*alloc)(void *owner, size_t bytes);
    void *owner;
    uint64_t reserved[2];
};

/* SKEIN_LOCAL_ARENA(name); declares an arena that is freed when its block is left in any way. */
#define SKEIN_LOCAL_ARENA(name) \
    __attribute__((cleanup(skein_arena_deinit))) struct skein_arena name = SKEIN_ZEROED

/* skein_arena_alloc - get memory that is aligned to 16. **Returns** NULL at the arena's limit. */
void *skein_arena_alloc(struct skein_arena *arena, size_t bytes) SKEIN_MUST_CHECK;

/* skein_arena_deinit - free all memory of @arena, which can then be used again. */
void skein_arena_deinit(struct skein_arena *arena);

/* ---- reading and writing ---- */

enum skein_encoding {
    /* Ordinary JSON, for messages and files. It is written in the order of the fields. A field must
     * be present unless its options say otherwise, and unknown fields are ignored. */
    SKEIN_ENCODING_JSON,
    /* How a typed service in C or C++ stores a value. The fields are sorted by name, and left out
     * if they are zero, so a new field changes no bytes until it is used. An unknown field is an
     * error, and so is writing a value that would not be read back exactly. */
    SKEIN_ENCODING_STORED,
    /* A record of a feed. It is like a stored value, but keeps its zeros. Its reader may be older
     * than its writer, and so ignores unknown fields. */
    SKEIN_ENCODING_RECORD,
};

/*
 * skein_struct_read - replace all of @out_value with what @text says. Nothing is ever truncated,
 * and text is never NULL. After a failure @out_value must not be used.
 * @arena: may be NULL if the struct has no pointers. @out_error may be NULL.
 * **Returns** 0, or with @out_error: -SKEIN_EINVALID; -SKEIN_ENOMEM.
 */
int skein_struct_read(const struct skein_type *type, void *out_value, enum skein_encoding encoding,
                      const void *text, size_t bytes, struct skein_arena *arena,
                      struct skein_json_error *out_error) SKEIN_MUST_CHECK;

/*
 * skein_struct_write - write @value to memory of @arena. A NUL follows the text. A NULL pointer
 * counts as empty. @out_why may be NULL.
 * **Returns** 0; -SKEIN_ENOMEM; -SKEIN_EINVALID if a count exceeds its array, a char array lacks
 * its NUL, or an enum's value has no name. Except in SKEIN_ENCODING_JSON, that is also the result
 * for text that is not UTF-8, a number that is not finite, a time with a fraction of a microsecond,
 * and a struct with a member that its description omits.
 */
int skein_struct_write(const struct skein_type *type, const void *value,
                       enum skein_encoding encoding, struct skein_arena *arena,
                       struct skein_bytes *out_text,
                       char out_why[SKEIN_WHY_BYTES_MAX]) SKEIN_MUST_CHECK;

/* skein_json_struct - write @value as one value of a larger text (skein/json.h). */
void skein_json_struct(struct skein_json *json, const char *key, const struct skein_type *type,
                       const void *value);

/* ---- HTTP ---- */

/* skein_http_arena - get an arena whose memory is that of skein_http_alloc. It ends with @x, and
 * needs no skein_arena_deinit. */
struct skein_arena skein_http_arena(struct skein_http_exchange *x);

/*
 * skein_http_read_struct - read the JSON body of a request or a response, which may have 64 levels.
 * @x owns what @out_value points to. A handler that returns -SKEIN_EINVALID from here answers 400,
 * with the field, its position and what was expected.
 * **Returns** 0; an error of skein_http_parse_json.
 */
int skein_http_read_struct(struct skein_http_exchange *x, const struct skein_type *type,
                           void *out_value, uint64_t deadline_ns) SKEIN_MUST_CHECK;

/*
 * skein_http_read_params - read each field from the route's ":name", or else from the query. The
 * struct must have no arrays and no nested structs. An empty parameter counts as absent, unless its
 * field is text. Memory and errors are as above.
 * **Returns** 0; -SKEIN_EINVALID; -SKEIN_ENOMEM.
 */
int skein_http_read_params(struct skein_http_exchange *x, const struct skein_type *type,
                           void *out_value) SKEIN_MUST_CHECK;

/* skein_http_reply_struct - send @value as a complete response.
 * **Returns** as skein_http_end_json. */
int skein_http_reply_struct(struct skein_http_exchange *x, int status,
                            const struct skein_type *type, const void *value);

/* ---- the keys of a typed service, for skein/typed.h, the C++ headers and tools ---- */

struct skein_key_part {
    const char *text; /* NULL if the part is a number */
    size_t bytes;
    uint64_t number; /* in two's complement if it is negative */
    bool is_negative, routes;
};

/* skein_key_write - write the key, or the prefix of keys, that has @count @parts in @table.
 * **Returns** its length. If that exceeds @capacity, @out is incomplete. */
size_t skein_key_write(const char *table, const struct skein_key_part *parts, size_t count,
                       void *out, size_t capacity);

/* skein_key_parts - get a view of what follows the table's name in @row_key. */
struct skein_bytes skein_key_parts(struct skein_bytes row_key);

/* skein_key_next - remove the first part from the view @parts. Its text goes to @out_text, which
 * must be as long as @parts. If that is NULL, the text is a view in which 255 follows each NUL.
 * **Returns** false if @parts does not begin with a whole part. */
bool skein_key_next(struct skein_bytes *parts, struct skein_key_part *out_part, char *out_text);

/* skein_json_key - write the parts of @row_key as an array. */
void skein_json_key(struct skein_json *json, const char *key, struct skein_bytes row_key);

/* skein_key_of_row, skein_key_of_request - a typed service's `routing_key` and `key_of`. */
size_t skein_key_of_row(const void *row_key, size_t count, const void **out_key);
size_t skein_key_of_request(const void *request, size_t count, const void **out_key);

/* skein_key_skip - get a view of the JSON that follows the routing key in @request. */
struct skein_bytes skein_key_skip(const void *request, size_t count);

/* ---- what the macros are made of; do not use any of it directly ---- */

enum skein_field_kind {
    SKEIN_KIND_NONE,
    SKEIN_KIND_BOOL,
    SKEIN_KIND_INT,
    SKEIN_KIND_UINT,
    SKEIN_KIND_REAL,
    SKEIN_KIND_CHARS,
    SKEIN_KIND_TEXT,
    SKEIN_KIND_BYTE,
    SKEIN_KIND_ENUM,
    SKEIN_KIND_STRUCT,
};

struct skein_field {
    const char *member_name, *name;
    const struct skein_type *(*type)(void); /* of an enum or a struct */
    uint32_t offset, bytes, item_bytes;
    uint32_t count_offset, count_bytes; /* the latter is 0 unless it is an array or bytes */
    uint32_t flag_end;                  /* the offset after the bool of SKEIN_IF, or 0 */
    uint32_t unit_ns;                   /* of a time */
    uint8_t kind;                       /* of the member, or of its items */
    bool is_pointer, may_be_omitted;
    uint64_t reserved[2];
};

struct skein_type {
    const char *name;
    const struct skein_field *fields;
    const char *const *enumerators;
    uint32_t count, bytes; /* of either; of the struct */
    uint32_t alignment;
    bool is_wrapper;
    void (*clear_padding)(void *value); /* NULL if the compiler cannot do that */
    uint8_t *cache;                     /* 32 * count + 1 bytes for the library */
    uint64_t reserved[4];
};

#if defined(__has_builtin)
#if __has_builtin(__builtin_clear_padding)
#define SKEIN_CLEAR_PADDING_(pointer) __builtin_clear_padding(pointer)
#define SKEIN_KNOWS_PADDING_ true
#endif
#endif
#ifndef SKEIN_KNOWS_PADDING_
#define SKEIN_CLEAR_PADDING_(pointer) (void)(pointer)
#define SKEIN_KNOWS_PADDING_ false
#endif

/* clang-format off */
#define SKEIN_GETTER_(tag) \
    __attribute__((unused)) static inline const struct skein_type *skein_type_of_##tag(void)
#define SKEIN_STRUCT_(tag, wraps, ...)                                                             \
    typedef struct tag skein_c_##tag;                                                              \
    __attribute__((unused)) static inline void skein_padding_of_##tag(void *value)                 \
    {                                                                                              \
        SKEIN_CLEAR_PADDING_((struct tag *)value);                                                 \
    }                                                                                              \
    SKEIN_GETTER_(tag)                                                                             \
    {                                                                                              \
        typedef struct tag skein_self_;                                                            \
        static const struct skein_field fields[] = {__VA_ARGS__};                                  \
        static uint8_t cache[32 * (sizeof(fields) / sizeof(*fields)) + 1];                         \
        _Static_assert(sizeof(cache) / 32 <= 255, "a struct has at most 255 fields");              \
        static const struct skein_type type = {                                                    \
            .name = #tag, .fields = fields, .count = sizeof(cache) / 32,                           \
            .bytes = sizeof(struct tag), .alignment = _Alignof(struct tag),                        \
            .is_wrapper = (wraps), .cache = cache,                                                 \
            .clear_padding = SKEIN_KNOWS_PADDING_ ? skein_padding_of_##tag : NULL};                \
        return &type;                                                                              \
    }

/* Each enum is compatible with an integer type, but never with another enum. */
enum skein_unsigned_probe_ { SKEIN_UNSIGNED_PROBE_ };
enum skein_signed_probe_ { SKEIN_SIGNED_PROBE_ = -1 };
#define SKEIN_AT_(member) (((skein_self_ *)0)->member)
#define SKEIN_HAS_(item, type) __builtin_types_compatible_p(__typeof__(item), type)
#define SKEIN_IS_ENUM_(item)                                                                       \
    (SKEIN_HAS_(item, unsigned) != SKEIN_HAS_(item, enum skein_unsigned_probe_) ||                 \
     SKEIN_HAS_(item, int) != SKEIN_HAS_(item, enum skein_signed_probe_))
#define SKEIN_REQUIRE_(condition, text) \
    (0 * sizeof(struct { _Static_assert(condition, text); int unused; }))
#define SKEIN_KIND_OF_(item)                                                                       \
    _Generic((item), bool: SKEIN_KIND_BOOL, float: SKEIN_KIND_REAL, double: SKEIN_KIND_REAL,       \
        signed char: SKEIN_KIND_INT, short: SKEIN_KIND_INT, int: SKEIN_KIND_INT,                   \
        long: SKEIN_KIND_INT, long long: SKEIN_KIND_INT, unsigned char: SKEIN_KIND_UINT,           \
        unsigned short: SKEIN_KIND_UINT, unsigned: SKEIN_KIND_UINT,                                \
        unsigned long: SKEIN_KIND_UINT, unsigned long long: SKEIN_KIND_UINT,                       \
        char *: SKEIN_HAS_(item, char *) ? SKEIN_KIND_TEXT : SKEIN_KIND_CHARS,                     \
        const char *: SKEIN_HAS_(item, const char *) ? SKEIN_KIND_TEXT : SKEIN_KIND_CHARS,         \
        default: SKEIN_KIND_NONE)
#define SKEIN_IS_INTEGER_(item) \
    (SKEIN_KIND_OF_(item) == SKEIN_KIND_INT || SKEIN_KIND_OF_(item) == SKEIN_KIND_UINT)

#define SKEIN_PLACE_(member)                                                                       \
    .member_name = #member, .offset = offsetof(skein_self_, member),                               \
    .bytes = sizeof(__typeof__(SKEIN_AT_(member)))
#define SKEIN_PLAIN_(item)                                                                         \
    .item_bytes = sizeof(__typeof__(item)), .kind = SKEIN_KIND_OF_(item) + SKEIN_REQUIRE_(         \
        SKEIN_KIND_OF_(item) != SKEIN_KIND_NONE && !SKEIN_IS_ENUM_(item),                          \
        "this is no number, bool or text; see SKEIN_MEMBER_OF, SKEIN_ARRAY and SKEIN_BYTES")
#define SKEIN_DESCRIBED_(item, tag)                                                                \
    .type = skein_type_of_##tag, .item_bytes = sizeof(item),                                       \
    .kind = (SKEIN_IS_INTEGER_(item) ? SKEIN_KIND_ENUM : SKEIN_KIND_STRUCT) +                      \
            SKEIN_REQUIRE_(SKEIN_HAS_(item, skein_c_##tag), "the member has another type")
#define SKEIN_COUNTED_(member, count)                                                              \
    SKEIN_PLACE_(member), .count_offset = offsetof(skein_self_, count),                            \
    .is_pointer = SKEIN_HAS_(SKEIN_AT_(member), __typeof__(&SKEIN_AT_(member)[0])),                \
    .count_bytes = sizeof(SKEIN_AT_(count)) + SKEIN_REQUIRE_(                                      \
        SKEIN_KIND_OF_(SKEIN_AT_(count)) == SKEIN_KIND_UINT, "the count must be unsigned")

#define SKEIN_NOT_STORED_(member) {SKEIN_PLACE_(member)}
#define SKEIN_MEMBER_(member, ...) \
    {SKEIN_PLACE_(member), SKEIN_PLAIN_(SKEIN_AT_(member)), __VA_ARGS__}
#define SKEIN_MEMBER_OF_(member, tag, ...) \
    {SKEIN_PLACE_(member), SKEIN_DESCRIBED_(SKEIN_AT_(member), tag), __VA_ARGS__}
#define SKEIN_TIME_(member, unit, ...)                                                             \
    {SKEIN_PLACE_(member), SKEIN_PLAIN_(SKEIN_AT_(member)), .unit_ns = (unit) + SKEIN_REQUIRE_(    \
        SKEIN_IS_INTEGER_(SKEIN_AT_(member)) && sizeof(SKEIN_AT_(member)) == 8 &&                  \
        1000000000 % (unit) == 0, "a time has 64 bits, and a unit of at most a second"),           \
     __VA_ARGS__}
#define SKEIN_BYTES_(member, count, ...)                                                           \
    {SKEIN_COUNTED_(member, count), .kind = SKEIN_KIND_BYTE, .item_bytes = 1 + SKEIN_REQUIRE_(     \
        sizeof(SKEIN_AT_(member)[0]) == 1, "bytes are an array of uint8_t or char"), __VA_ARGS__}
#define SKEIN_ARRAY_(member, count, ...) \
    {SKEIN_COUNTED_(member, count), SKEIN_PLAIN_(SKEIN_AT_(member)[0]), __VA_ARGS__}
#define SKEIN_ARRAY_OF_(member, count, tag, ...) \
    {SKEIN_COUNTED_(member, count), SKEIN_DESCRIBED_(SKEIN_AT_(member)[0], tag), __VA_ARGS__}
/* clang-format on */

#ifdef __cplusplus
}
#endif

#endif
