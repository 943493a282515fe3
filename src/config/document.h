/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CONFIG_DOCUMENT_H
#define CONFIG_DOCUMENT_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/hash/table.h"
#include "base/assert.h"
#include "base/wire.h"

/*
 * A TOML, YAML or JSON file as a tree of values that know their lines.
 *
 * All three readers build the tree with document_add, so the limits below hold for each format, and
 * also for what YAML aliases expand to. The first error is kept, and ends the reading.
 */

#define DOCUMENT_FILE_BYTES_MAX ((size_t)4 << 20)
#define DOCUMENT_TEXT_BYTES_MAX ((size_t)16 << 20) /* of all keys and scalars */
#define DOCUMENT_VALUES_MAX 250000u
#define DOCUMENT_DEPTH_MAX 100u

enum document_format { DOCUMENT_UNKNOWN, DOCUMENT_TOML, DOCUMENT_YAML, DOCUMENT_JSON };

enum value_type {
    VALUE_NULL,
    VALUE_BOOL,
    VALUE_INTEGER,
    VALUE_FLOAT,
    VALUE_STRING,
    VALUE_DATETIME,
    VALUE_LOCAL_DATETIME,
    VALUE_LOCAL_DATE,
    VALUE_LOCAL_TIME,
    VALUE_ARRAY,
    VALUE_TABLE
};

/* Text that ends with a NUL, and may also contain one. */
struct document_text {
    const char *data;
    size_t count;
};

struct value {
    enum value_type type;
    uint32_t line;
    uint16_t depth;
    uint8_t mark;             /* for the reader's own use */
    struct document_text key; /* within a table */
    /* A scalar in canonical form: true or false; a number as JSON writes it, or inf, -inf or nan; a
     * date or time as in RFC 3339. */
    struct document_text text;
    const char *spelling; /* of a scalar that is no string, as the file has it: 007, 1_000, True */
    struct value *parent, *first, *last, *next;
    struct skein_list member_link;
    uint64_t hash;
};

/* Memory that is freed all at once. Zeroed is empty. */
struct text_pool {
    struct text_block *blocks;
    size_t used_bytes, block_bytes; /* of the newest block */
};
void *text_pool_alloc(struct text_pool *pool, size_t bytes);
char *text_pool_copy(struct text_pool *pool, const char *data, size_t count);
void text_pool_deinit(struct text_pool *pool);

/* Zeroed is empty. */
struct document {
    struct value *root;
    struct text_pool pool;
    struct hash_table members; /* the members of all tables, by table and key */
    size_t value_count, text_bytes;
    bool has_text; /* the input has more than white space */
    bool is_piped; /* the input came from a pipe or standard input, and cannot be read again */
    uint32_t error_line; /* 0 if the error concerns the whole file */
    char error[256];
};

/* document_format_named - the format called "toml", "yaml", "yml" or "json", in any case. */
enum document_format document_format_named(const char *name);

/*
 * document_load - read and parse the file @path; "-" is standard input. An unknown @format is taken
 * from the file's extension, or else from its contents. In a fiber it suspends.
 * **Returns** 0; -SKEIN_EINVALID for bad contents; an error of reading. `error` is set for both.
 */
int document_load(struct document *document, const char *path,
                  enum document_format format) SKEIN_MUST_CHECK;

/* document_parse - parse @count bytes. **Returns** 0; -SKEIN_EINVALID with `error` set. */
int document_parse(struct document *document, const char *data, size_t count,
                   enum document_format format) SKEIN_MUST_CHECK;

void document_deinit(struct document *document);

/* document_write_json - append the tree as indented JSON. With @tagged, each scalar becomes
 * {"type": ..., "value": ...}, which loses nothing of a TOML file. */
void document_write_json(const struct document *document, bool tagged, struct wire_writer *out);
void document_write_yaml(const struct document *document, struct wire_writer *out);
/* document_write_toml - **Returns** false, with `error` set, if TOML cannot express the tree. */
bool document_write_toml(struct document *document, struct wire_writer *out) SKEIN_MUST_CHECK;
/* document_write_string - append a quoted string, which is valid in all three formats. */
void document_write_string(struct document_text text, struct wire_writer *out);

/* ---- for the readers, which are given valid UTF-8 without NUL or byte order mark ---- */

bool toml_read(struct document *document, const char *data, size_t count);
bool yaml_read(struct document *document, const char *data, size_t count);
bool json_read(struct document *document, const char *data, size_t count);

/* document_fail - record an error, unless there is one already. **Returns** false. */
bool document_fail(struct document *document, uint32_t line, const char *format, ...)
    __attribute__((format(printf, 3, 4)));
/* document_text - copy text into the document. */
struct document_text document_text(struct document *document, const char *data, size_t count);
/* document_find - the member @key of @table, or NULL. */
struct value *document_find(const struct document *document, const struct value *table,
                            struct document_text key);
/*
 * document_add - append a value to @parent, which may be NULL. @key belongs to the document, and is
 * used if @parent is a table. **Returns** NULL, with `error` set, for a duplicate key or at a
 * limit.
 */
struct value *document_add(struct document *document, struct value *parent,
                           struct document_text key, enum value_type type, uint32_t line);
/* document_count_text - charge @bytes to the limit on text. **Returns** false beyond it. */
bool document_count_text(struct document *document, size_t bytes, uint32_t line);
/* document_set_number - set an integer or a float from a decimal spelling, such as +1_0 or .5. */
void document_set_number(struct document *document, struct value *value, enum value_type type,
                         const char *spelling, size_t count);

#endif
