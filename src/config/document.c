/* SPDX-License-Identifier: Apache-2.0 */
/* The tree of values, its memory and its limits. */
#include "config/document.h"

#include <ctype.h>
#include <stdarg.h>
#include <stdio.h>

#define BLOCK_BYTES ((size_t)16 << 10)

struct text_block {
    struct text_block *next;
    char data[];
};

void *
text_pool_alloc(struct text_pool *pool, size_t bytes)
{
    bytes = (bytes + 7) & ~(size_t)7;
    if (!pool->blocks || bytes > pool->block_bytes - pool->used_bytes) {
        pool->block_bytes = bytes > BLOCK_BYTES ? bytes : BLOCK_BYTES;
        struct text_block *block = mem_alloc(sizeof(*block) + pool->block_bytes);
        block->next = pool->blocks;
        pool->blocks = block;
        pool->used_bytes = 0;
    }
    pool->used_bytes += bytes;
    return pool->blocks->data + pool->used_bytes - bytes;
}

char *
text_pool_copy(struct text_pool *pool, const char *data, size_t count)
{
    char *copy = text_pool_alloc(pool, count + 1);
    if (count)
        memcpy(copy, data, count);
    copy[count] = '\0';
    return copy;
}

void
text_pool_deinit(struct text_pool *pool)
{
    while (pool->blocks) {
        struct text_block *block = pool->blocks;
        pool->blocks = block->next;
        mem_free(block);
    }
}

void
document_deinit(struct document *document)
{
    text_pool_deinit(&document->pool);
    hash_table_deinit(&document->members);
    *document = (struct document){0};
}

bool
document_fail(struct document *document, uint32_t line, const char *format, ...)
{
    va_list arguments;
    if (document->error[0])
        return false;
    document->error_line = line;
    va_start(arguments, format);
    vsnprintf(document->error, sizeof(document->error), format, arguments);
    va_end(arguments);
    for (char *c = document->error; *c; c++)
        if (iscntrl((unsigned char)*c))
            *c = '?';
    return false;
}

struct document_text
document_text(struct document *document, const char *data, size_t count)
{
    return (struct document_text){text_pool_copy(&document->pool, data, count), count};
}

static uint64_t
hash_of(const struct value *table, struct document_text key)
{
    return hash_bytes((uintptr_t)table, key.data, key.count);
}

struct value *
document_find(const struct document *document, const struct value *table, struct document_text key)
{
    uint64_t hash = hash_of(table, key);
    struct value *value = NULL;
    while ((value = hash_table_find(&document->members, hash, value)))
        if (value->parent == table && value->key.count == key.count &&
            memcmp(value->key.data, key.data, key.count) == 0)
            break;
    return value;
}

bool
document_count_text(struct document *document, size_t bytes, uint32_t line)
{
    document->text_bytes += bytes;
    return document->text_bytes <= DOCUMENT_TEXT_BYTES_MAX ||
           document_fail(document, line, "aliases expand to more than %zu MiB; use fewer of them",
                         DOCUMENT_TEXT_BYTES_MAX >> 20);
}

static bool
has_room(struct document *document, const struct value *parent, uint32_t line)
{
    if (parent && parent->depth >= DOCUMENT_DEPTH_MAX)
        return document_fail(document, line, "values are nested more than %u deep; flatten them",
                             DOCUMENT_DEPTH_MAX);
    return document->value_count < DOCUMENT_VALUES_MAX ||
           document_fail(document, line,
                         "too many values: the limit is %u, including what aliases expand to",
                         DOCUMENT_VALUES_MAX);
}

struct value *
document_add(struct document *document, struct value *parent, struct document_text key,
             enum value_type type, uint32_t line)
{
    bool is_member = parent && parent->type == VALUE_TABLE;
    const struct value *twin = is_member ? document_find(document, parent, key) : NULL;
    if (twin) {
        document_fail(document, line, "duplicate key \"%.64s\", first on line %u; remove one",
                      key.data, twin->line);
        return NULL;
    }
    if (!has_room(document, parent, line) || !document_count_text(document, key.count, line))
        return NULL;
    struct value *value = text_pool_alloc(&document->pool, sizeof(*value));
    *value = (struct value){.type = type, .line = line, .text = {"", 0}, .parent = parent};
    if (document->value_count++ == 0)
        document->members = HASH_TABLE_OF(struct value, member_link, hash, 0);
    if (!parent)
        return value;
    value->depth = (uint16_t)(parent->depth + 1);
    *(parent->last ? &parent->last->next : &parent->first) = value;
    parent->last = value;
    if (is_member) {
        value->key = key;
        value->hash = hash_of(parent, key);
        hash_table_add(&document->members, value);
    }
    return value;
}

void
document_set_number(struct document *document, struct value *value, enum value_type type,
                    const char *spelling, size_t count)
{
    const char *at = text_pool_copy(&document->pool, spelling, count);
    char *text = text_pool_alloc(&document->pool, count + 5), *to = text;
    value->type = type;
    value->spelling = at;
    if (*at == '-')
        *to++ = '-';
    at += *at == '-' || *at == '+';
    while (at[0] == '0' && isdigit((unsigned char)at[1]))
        at++;
    if (*at == '.')
        *to++ = '0';
    for (; *at; at++) {
        if (*at != '_')
            *to++ = *at;
        if (*at == '.' && !isdigit((unsigned char)at[1]))
            *to++ = '0';
    }
    *to = '\0';
    if (type == VALUE_INTEGER && strcmp(text, "-0") == 0)
        text++;
    value->text = (struct document_text){text, (size_t)(to - text)};
}
