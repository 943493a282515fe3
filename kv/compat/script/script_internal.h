/* SPDX-License-Identifier: Apache-2.0 */
/* The frozen interpreter of release 0.1.0: the parts that its files share. */
#ifndef KV_SCRIPT_INTERNAL_H
#define KV_SCRIPT_INTERNAL_H

#include "kv/compat/script/script.h"

/* What the files of the scripts share (kv/compat/script/script.h). */

/*
 * A node of a compiled script. 0 is no node: the first one is never used. Lists go by `next`.
 *
 *   expressions   a, b                        statements   a, b, c
 *   CONSTANT      a: the constant             LOCAL        a: first slot, b: values; op: names
 *   SLOT          a: the local                ASSIGN       a: targets, b: values
 *   INDEX         a: table, b: key            EVALUATE     a: a call
 *   CALL          a: function, b: arguments   IF           a: condition, b: block, c: else
 *   BINARY        a, b; op: its token         WHILE        a: condition, b: block
 *   AND, OR       a, b                        REPEAT       a: condition, b: block
 *   NOT MINUS     a                           COUNT        a: slot, b: from, to, step; c: block
 *   LENGTH        a                           EACH         a: slot, b: table, c: block; op: pairs
 *   TABLE         a: ITEMs                    RETURN       a: values
 *   ITEM          a: key or 0, b: value       BREAK DO     b: block
 */
enum script_kind {
    NODE_CONSTANT = 1,
    NODE_SLOT,
    NODE_INDEX,
    NODE_CALL,
    NODE_BINARY,
    NODE_AND,
    NODE_OR,
    NODE_NOT,
    NODE_MINUS,
    NODE_LENGTH,
    NODE_TABLE,
    NODE_ITEM,
    NODE_LOCAL,
    NODE_ASSIGN,
    NODE_EVALUATE,
    NODE_IF,
    NODE_WHILE,
    NODE_REPEAT,
    NODE_COUNT,
    NODE_EACH,
    NODE_RETURN,
    NODE_BREAK,
    NODE_DO
};

struct script_node {
    uint8_t kind; /* enum script_kind */
    uint8_t op;
    uint8_t height; /* of the tree below it: how deep it is to be executed */
    uint32_t line;
    uint32_t a, b, c, next;
};

struct script_program {
    struct script_node *nodes;
    uint32_t node_count, node_capacity;
    struct script_value *constants;
    uint32_t constant_count, constant_capacity;
    uint32_t block; /* the first statement */
};

enum script_function {
    SCRIPT_CALL,
    SCRIPT_PCALL,
    SCRIPT_ERROR_REPLY,
    SCRIPT_STATUS_REPLY,
    SCRIPT_REPLICATE_COMMANDS,
    SCRIPT_LOG,
    SCRIPT_TONUMBER,
    SCRIPT_TOSTRING,
    SCRIPT_TYPE,
    SCRIPT_ERROR,
    SCRIPT_ASSERT,
    SCRIPT_UNPACK,
    SCRIPT_IPAIRS,
    SCRIPT_PAIRS,
    SCRIPT_FLOOR,
    SCRIPT_CEIL,
    SCRIPT_ABS,
    SCRIPT_MAX,
    SCRIPT_MIN,
    SCRIPT_SUB,
    SCRIPT_LEN,
    SCRIPT_LOWER,
    SCRIPT_UPPER,
    SCRIPT_INSERT,
    SCRIPT_REMOVE,
    SCRIPT_CONCAT,
    SCRIPT_GETN
};

/* script_compile - false: script->error. The program lives in @script's heap. */
bool script_compile(struct script *script, struct kv_arg text, struct script_program *out_program);
/* script_function_find - @library: "", or "redis", "math" ...; -1: there is none. */
int script_function_find(struct kv_arg library, struct kv_arg name);
/* script_function_call - false: the script has failed. */
bool script_function_call(struct script *script, enum script_function function,
                          const struct script_value *argv, uint32_t argc,
                          struct script_value *out_value);

/* ---- script_value.c ---- */

/* script_fail - end the script with an error; false, for the caller to return. The first one
 * stays. */
bool script_fail(struct script *script, const char *format, ...)
    __attribute__((format(printf, 2, 3)));
/* script_charge - @steps more; false: too many, and the script has failed. */
bool script_charge(struct script *script, uint64_t steps);
/* script_alloc - zeroed; NULL: the limit, and the script has failed. */
void *script_alloc(struct script *script, size_t bytes);
/* script_grow - room for one more behind @count elements; *@array moves. */
bool script_grow(struct script *script, void *array, uint32_t *capacity, uint32_t count,
                 size_t element_bytes);
struct script_value script_nil(void);
struct script_value script_boolean(bool boolean);
struct script_value script_number(double number);
/* script_text - a view of @data. */
struct script_value script_text(const void *data, size_t count);
/* script_copy - a string of its own; nil when the script has failed. */
struct script_value script_copy(struct script *script, const void *data, size_t count);
bool script_true(const struct script_value *value);
/* script_same, script_equal - charged for the bytes they look at; false, too, when the script has
 * failed by that. */
bool script_same(struct script *script, struct kv_arg a, struct kv_arg b);
bool script_equal(struct script *script, const struct script_value *a,
                  const struct script_value *b);
const char *script_type_name(const struct script_value *value);
/* script_to_number - of a number, or a string that is one, with at most 1024 bytes. */
bool script_to_number(const struct script_value *value, double *out_number);
/* script_to_text - of a string, or a number as Lua writes it ("%.14g"); @room is for that. false:
 * neither. */
#define SCRIPT_NUMBER_BYTES 32
bool script_to_text(const struct script_value *value, char room[SCRIPT_NUMBER_BYTES],
                    struct kv_arg *out_text);
/* script_floor - the largest whole number that is not above @number. */
double script_floor(double number);
struct script_table *script_table_new(struct script *script);
struct script_value script_table_get(struct script *script, const struct script_table *table,
                                     const struct script_value *key);
/* script_table_set - false: the script has failed. */
bool script_table_set(struct script *script, struct script_table *table,
                      const struct script_value *key, struct script_value value);
/* script_table_field - of a string's name. */
struct script_value script_table_field(struct script *script, const struct script_table *table,
                                       const char *name);

#endif
