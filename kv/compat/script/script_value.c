/* SPDX-License-Identifier: Apache-2.0 */
/* The frozen interpreter of release 0.1.0: its values. */
#include <math.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/mem.h"
#include "kv/compat/script/script_internal.h"

#define BLOCK_BYTES ((size_t)16 << 10)
#define ALIGN 16u
/* Of a string that is a number, with its spaces: to look through more would take more than a step.
 */
#define PADDED_BYTES_MAX 1024u

bool
script_fail(struct script *script, const char *format, ...)
{
    va_list args;
    if (script->failed)
        return false;
    script->failed = true;
    int bytes = snprintf(script->error, sizeof(script->error), "user_script:%u: ", script->line);
    skein_assert(bytes > 0);
    va_start(args, format);
    vsnprintf(script->error + bytes, sizeof(script->error) - (size_t)bytes, format, args);
    va_end(args);
    return false;
}

bool
script_charge(struct script *script, uint64_t steps)
{
    script->steps += steps;
    return script->steps <= SCRIPT_STEPS_MAX ||
           script_fail(script, "the script takes more than %u steps", SCRIPT_STEPS_MAX);
}

void *
script_alloc(struct script *script, size_t bytes)
{
    struct script_heap *heap = &script->heap;
    if (bytes > SCRIPT_HEAP_BYTES_MAX || heap->used_bytes + bytes > SCRIPT_HEAP_BYTES_MAX) {
        script_fail(script, "the script uses more than %zu bytes of memory", SCRIPT_HEAP_BYTES_MAX);
        return NULL;
    }
    bytes = (bytes + ALIGN - 1) / ALIGN * ALIGN;
    heap->used_bytes += bytes;
    if (bytes > heap->free_bytes) {
        size_t block_bytes = ALIGN + (bytes > BLOCK_BYTES ? bytes : BLOCK_BYTES);
        uint8_t *block = mem_try_alloc(block_bytes);
        if (!block) {
            script->lacks_memory |= !script->failed;
            script_fail(script, "this node has no memory for the script");
            return NULL;
        }
        memset(block, 0, block_bytes);
        memcpy(block, &heap->blocks, sizeof(heap->blocks));
        heap->blocks = block;
        heap->free = block + ALIGN;
        heap->free_bytes = block_bytes - ALIGN;
    }
    void *found = heap->free;
    heap->free += bytes;
    heap->free_bytes -= bytes;
    return found;
}

void
script_deinit(struct script *script)
{
    while (script->heap.blocks) {
        void *block = script->heap.blocks;
        memcpy(&script->heap.blocks, block, sizeof(script->heap.blocks));
        mem_free(block);
    }
    script->heap = (struct script_heap){0};
}

bool
script_grow(struct script *script, void *array, uint32_t *capacity, uint32_t count,
            size_t element_bytes)
{
    void *old;
    if (count < *capacity)
        return true;
    uint32_t wanted = count < 8 ? 8 : 2 * count;
    void *grown = script_alloc(script, wanted * element_bytes);
    if (!grown)
        return false;
    memcpy(&old, array, sizeof(old));
    if (count)
        memcpy(grown, old, count * element_bytes);
    memcpy(array, &grown, sizeof(grown));
    *capacity = wanted;
    return true;
}

struct script_value
script_nil(void)
{
    return (struct script_value){.type = SCRIPT_NIL};
}

struct script_value
script_boolean(bool boolean)
{
    return (struct script_value){.type = SCRIPT_BOOLEAN, .boolean = boolean};
}

struct script_value
script_number(double number)
{
    return (struct script_value){.type = SCRIPT_NUMBER, .number = number};
}

struct script_value
script_text(const void *data, size_t count)
{
    return (struct script_value){.type = SCRIPT_STRING, .string = {data, count}};
}

struct script_value
script_copy(struct script *script, const void *data, size_t count)
{
    uint8_t *own =
        script_charge(script, count / SCRIPT_STEP_BYTES) ? script_alloc(script, count + 1) : NULL;
    if (!own)
        return script_nil();
    if (count)
        memcpy(own, data, count);
    return script_text(own, count);
}

bool
script_true(const struct script_value *value)
{
    return value->type != SCRIPT_NIL && (value->type != SCRIPT_BOOLEAN || value->boolean);
}

bool
script_same(struct script *script, struct kv_arg a, struct kv_arg b)
{
    return a.count == b.count && script_charge(script, a.count / SCRIPT_STEP_BYTES) &&
           (a.count == 0 || memcmp(a.data, b.data, a.count) == 0);
}

bool
script_equal(struct script *script, const struct script_value *a, const struct script_value *b)
{
    if (a->type != b->type)
        return false;
    switch (a->type) {
    case SCRIPT_NIL:
        return true;
    case SCRIPT_BOOLEAN:
        return a->boolean == b->boolean;
    case SCRIPT_NUMBER:
        return a->number == b->number;
    case SCRIPT_STRING:
        return script_same(script, a->string, b->string);
    case SCRIPT_TABLE:
        return a->table == b->table;
    case SCRIPT_FUNCTION:
        return a->function == b->function;
    }
    skein_unreachable();
}

const char *
script_type_name(const struct script_value *value)
{
    static const char *const names[] = {"nil", "boolean", "number", "string", "table", "function"};
    return names[value->type];
}

/* A decimal number with spaces around it. What strtod knows besides (nan, inf, hexadecimal) is
 * none. */
bool
script_to_number(const struct script_value *value, double *out_number)
{
    char text[64], *end;
    if (value->type == SCRIPT_NUMBER) {
        *out_number = value->number;
        return true;
    }
    if (value->type != SCRIPT_STRING || value->string.count > PADDED_BYTES_MAX)
        return false;
    const uint8_t *from = value->string.data;
    size_t count = value->string.count;
    for (; count && (*from == ' ' || (*from >= '\t' && *from <= '\r')); count--)
        from++;
    while (count &&
           (from[count - 1] == ' ' || (from[count - 1] >= '\t' && from[count - 1] <= '\r')))
        count--;
    if (count == 0 || count >= sizeof(text))
        return false;
    memcpy(text, from, count);
    text[count] = 0;
    if (strspn(text, "0123456789.eE+-") != count)
        return false;
    *out_number = strtod(text, &end);
    return end == text + count;
}

bool
script_to_text(const struct script_value *value, char room[SCRIPT_NUMBER_BYTES],
               struct kv_arg *out_text)
{
    if (value->type == SCRIPT_STRING) {
        *out_text = value->string;
        return true;
    }
    if (value->type != SCRIPT_NUMBER)
        return false;
    double number = value->number;
    int count;
    if (isnan(number)) /* its sign is the processor's */
        count = snprintf(room, SCRIPT_NUMBER_BYTES, "nan");
    else
        count = snprintf(room, SCRIPT_NUMBER_BYTES, "%.14g", number);
    *out_text = (struct kv_arg){(const uint8_t *)room, (size_t)count};
    return true;
}

/* Beyond 2^52 all numbers are whole. */
double
script_floor(double number)
{
    if (!(number > -4503599627370496.0 && number < 4503599627370496.0))
        return number;
    double whole = (double)(int64_t)number;
    return whole == number ? number : whole > number ? whole - 1 : whole;
}

struct script_table *
script_table_new(struct script *script)
{
    return script_alloc(script, sizeof(struct script_table));
}

/* The place in items of the key, which may be the one behind the last; UINT32_MAX: none. */
static uint32_t
item_of(const struct script_table *table, const struct script_value *key)
{
    if (key->type != SCRIPT_NUMBER || !(key->number >= 1) || key->number > table->count + 1.0)
        return UINT32_MAX;
    uint32_t place = (uint32_t)key->number;
    return (double)place == key->number ? place - 1 : UINT32_MAX;
}

static struct script_pair *
find_pair(struct script *script, const struct script_table *table, const struct script_value *key)
{
    if (!script_charge(script, table->pair_count / 4))
        return NULL;
    for (uint32_t i = 0; i < table->pair_count; i++)
        if (script_equal(script, &table->pairs[i].key, key))
            return &table->pairs[i];
    return NULL;
}

struct script_value
script_table_get(struct script *script, const struct script_table *table,
                 const struct script_value *key)
{
    uint32_t item = item_of(table, key);
    if (item < table->count)
        return table->items[item];
    const struct script_pair *pair = find_pair(script, table, key);
    return pair ? pair->value : script_nil();
}

struct script_value
script_table_field(struct script *script, const struct script_table *table, const char *name)
{
    struct script_value key = script_text(name, strlen(name));
    return script_table_get(script, table, &key);
}

/* What came before its turn follows the last item now. */
static bool
take_followers(struct script *script, struct script_table *table)
{
    while (table->pair_count) {
        struct script_value key = script_number(table->count + 1.0);
        struct script_pair *pair = find_pair(script, table, &key);
        if (!pair || pair->value.type == SCRIPT_NIL)
            break;
        if (!script_grow(script, &table->items, &table->capacity, table->count,
                         sizeof(*table->items)))
            return false;
        table->items[table->count++] = pair->value;
        pair->value = script_nil();
    }
    return !script->failed;
}

static bool
set_item(struct script *script, struct script_table *table, uint32_t item,
         struct script_value value)
{
    if (item == table->count) {
        if (!script_grow(script, &table->items, &table->capacity, table->count,
                         sizeof(*table->items)))
            return false;
        table->items[table->count++] = value;
        return take_followers(script, table);
    }
    table->items[item] = value;
    while (table->count && table->items[table->count - 1].type == SCRIPT_NIL)
        table->count--;
    return true;
}

bool
script_table_set(struct script *script, struct script_table *table, const struct script_value *key,
                 struct script_value value)
{
    uint32_t item = item_of(table, key);
    if (key->type == SCRIPT_NIL || (key->type == SCRIPT_NUMBER && isnan(key->number)))
        return script_fail(script, "table index is %s", key->type == SCRIPT_NIL ? "nil" : "NaN");
    if (item < table->count || (item == table->count && value.type != SCRIPT_NIL))
        return set_item(script, table, item, value);
    struct script_pair *pair = find_pair(script, table, key);
    if (pair) {
        pair->value = value;
        return true;
    }
    if (script->failed || value.type == SCRIPT_NIL)
        return !script->failed;
    if (!script_grow(script, &table->pairs, &table->pair_capacity, table->pair_count,
                     sizeof(*table->pairs)))
        return false;
    table->pairs[table->pair_count++] = (struct script_pair){*key, value};
    return true;
}
