/* SPDX-License-Identifier: Apache-2.0 */
#ifndef ADMIN_OPERATION_H
#define ADMIN_OPERATION_H

#include <jansson.h>

#include "base/assert.h"
#include "skein/admin.h"

/*
 * The one definition of the management API (operations.c). Routing, argument checks, role checks,
 * the OpenAPI document, the SKEIN commands (command.h) and the client all come from it, so a new
 * operation is a row and its function.
 *
 * An operation takes named arguments as a JSON object. Over HTTP they come from the path, and from
 * a JSON body if the method has one, or else from the query.
 */

#define ADMIN_PROTOCOL "skein-mgmt/1"
#define ADMIN_REQUEST_BYTES_MAX ((size_t)32 << 10) /* without the value of a key */
#define ADMIN_PARAM_COUNT_MAX 7
#define ADMIN_MAP_COUNT_MAX 16
#define ADMIN_MAP_TEXT_MAX 256
#define ADMIN_NAME_MAX 64
#define ADMIN_INTEGER_MAX INT64_C(9007199254740991) /* what JavaScript holds exactly */

enum admin_type {
    ADMIN_INTEGER, /* from `min` to `max` */
    ADMIN_BOOLEAN,
    ADMIN_TEXT,   /* `min` to `max` characters, none of them a control character */
    ADMIN_NAME,   /* letters, digits, ".", "-" and "_", beginning with a letter or digit */
    ADMIN_HEX,    /* `max` digits */
    ADMIN_CHOICE, /* one of the words in `choices` */
    ADMIN_CURSOR,
    ADMIN_MAP /* names with texts, numbers, booleans or null; only in a body */
};

struct admin_param {
    const char *name;
    enum admin_type type;
    bool required;
    const char *help;
    int64_t min, max;
    const char *choices; /* separated by spaces */
};

enum admin_flag {
    ADMIN_FOR_PEERS = 65536, /* a node may ask others to run it, with admin_ask_all */
    ADMIN_ON_LEADER = 1,     /* the node that it is passed to must lead */
    ADMIN_TAKES_BYTES = 2,   /* the request's body is a value */
    ADMIN_GIVES_BYTES = 4,
    ADMIN_GIVES_TEXT = 8,
    ADMIN_FOLLOWS = 16,     /* can also be an endless stream of events */
    ADMIN_AS_CLIENT = 1024, /* a user with rules needs no role: the store judges the reads */
    ADMIN_AUDITED_READ = 2048,
    ADMIN_SELF_AUDITED = 32,
    ADMIN_ROUTINE = 32768, /* the handler decides which calls are audited and logged */
    /* It fixes a root that cannot confirm the caller's role, so the node's own copy has to do. */
    ADMIN_WITHOUT_LEADER = 16384,
    /* The handler needs no replica of the root. A data node forwards every other operation. */
    ADMIN_LOCAL = 64
};

/*
 * A SKEIN subcommand for an operation, beside SKEIN API. Its handler may use only call->subject.
 * `words` is the verb and these parts, each of which is optional in square brackets:
 *
 *   ADD|REMOVE           several verbs; the one given is the argument "action"
 *   <name>               the argument of that name
 *   [NAME]               a boolean argument
 *   <peer>, <peer>...    NUMBER[=[KEY@]HOST:PORT] as "node", "key" and "address", or as "nodes"
 *   [A|B <number> ...]   arguments with their names before them, in any order. Any argument of the
 *                        operation fits, so what follows this part is only for the reader.
 */
struct admin_syntax {
    const char *words;  /* NULL if there is no such subcommand */
    const char *misuse; /* the error for words that do not fit, if not the usual one */
};

struct admin_call;

struct admin_operation {
    const char *name;
    const char *method, *path; /* "{name}" may end the path */
    enum skein_role role;
    int status;         /* of success */
    const char *result; /* the name of a schema in openapi.c; NULL: none, or as `flags` say */
    void (*run)(struct admin_call *call);
    const char *summary;
    unsigned flags;
    struct admin_param params[ADMIN_PARAM_COUNT_MAX + 1];
    struct admin_syntax syntax;
    /* The RESP command that does the same, if that is not the row's own syntax. A user's rules
     * judge the operation as that command (rights.c). "<key>" stands for that argument. */
    const char *same_as;
};

extern const struct admin_operation admin_operations[];
extern const size_t admin_operation_count;

/* ---- arguments.c ---- */

const struct admin_operation *admin_operation_at(size_t place);
const struct admin_operation *admin_operation_find(const char *name);
const struct admin_param *admin_param_find(const struct admin_operation *operation,
                                           const char *name);
/* admin_path_param - the argument that ends the path, or NULL. */
const struct admin_param *admin_path_param(const struct admin_operation *operation);
bool admin_has_json_body(const struct admin_operation *operation);

/* admin_argument_of_text - a value from a URL or a command line. Text that is not of the type of
 * @param, which may be NULL, stays a string for admin_arguments_check to refuse. NULL: no UTF-8. */
json_t *admin_argument_of_text(const struct admin_param *param, const char *text);
/* admin_argument_add - add NAME=VALUE, or NAME.MEMBER=VALUE of an object, to @args.
 * **Returns** false, with a line in @out_why, if @word is neither. */
bool admin_argument_add(const struct admin_operation *operation, json_t *args, const char *word,
                        char out_why[512]);
/* admin_arguments_check - **Returns** false, with a line in @out_why, if @args do not fit. */
bool admin_arguments_check(const struct admin_operation *operation, json_t *args,
                           char out_why[512]);
bool admin_is_name(const char *text);

/* ---- json.c ---- */

/* admin_json_parse - **Returns** NULL unless @text is a JSON object of moderate depth. @out_error
 * may be NULL. */
json_t *admin_json_parse(const void *text, size_t count, json_error_t *out_error);
struct wire_writer;
/* admin_json_put - append @value on one line, and a line feed. */
void admin_json_put(struct wire_writer *out, const json_t *value);
/* admin_json_at - an element that @array must have, borrowed. */
json_t *admin_json_at(const json_t *array, size_t place);
/* admin_json_bytes - a string of any bytes. What is not UTF-8, and NUL, become "?". */
json_t *admin_json_bytes(const void *data, size_t count);
/* admin_json_format - the same of formatted text, up to 1 KiB. */
json_t *admin_json_format(const char *format, ...) __attribute__((format(printf, 1, 2)));
/* admin_json_hex - a string of the bytes in hexadecimal. */
json_t *admin_json_hex(const void *data, size_t count);
/* admin_json_count - an integer, or null if @value is negative. */
json_t *admin_json_count(int64_t value);

/* Members of an object, which may be NULL. What is absent or of another type is "", 0 or false. */
const char *admin_text(const json_t *object, const char *name);
int64_t admin_integer(const json_t *object, const char *name);
int64_t admin_integer_or(const json_t *object, const char *name, int64_t fallback);
bool admin_is_true(const json_t *object, const char *name);

/* ---- openapi.c ---- */
json_t *admin_openapi(void);
/* admin_schema_type - the type of a field, such as "integer?" or "Host[]", and the rest of the
 * schema after it. Such a type also serves as @schema. NULL if there is no such field. */
const char *admin_schema_type(const char *schema, const char *field);
/* admin_schema_blank - an object of @schema in which every field is null, 0, false or empty. */
json_t *admin_schema_blank(const char *schema);

#endif
