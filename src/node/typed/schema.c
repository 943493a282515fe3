/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Checks a machine, and writes its schema for cluster/admin/schema.c. The lines are in the order of
 * skein/detail/callbacks.hpp.
 */
#include "node/typed/typed.h"

#include <stdarg.h>
#include <stdio.h>

#define SECOND_IN_NS 1000000000u

struct schema {
    const struct skein_typed_machine *machine;
    struct wire_writer *out;
    struct wire_writer path;
    char *why; /* the first mistake, or "" */
};

/* A struct whose fields are being added. Its path is a prefix of the present one. */
struct open_struct {
    const struct skein_type *type;
    size_t path_bytes;
    const struct open_struct *outer;
};

static __attribute__((format(printf, 3, 4))) void
require(struct schema *schema, bool holds, const char *format, ...)
{
    if (holds || schema->why[0])
        return;
    va_list arguments;
    va_start(arguments, format);
    vsnprintf(schema->why, SKEIN_WHY_BYTES_MAX, format, arguments);
    va_end(arguments);
}

/* ---- lines ---- */

static void
put(struct wire_writer *out, const char *text)
{
    wire_put_raw(out, text, strlen(text));
}

/* Makes the path its first @outer_bytes and @name. */
static void
enter(struct schema *schema, size_t outer_bytes, const char *name)
{
    schema->path.count = outer_bytes;
    put(&schema->path, outer_bytes > 0 ? "." : "");
    put(&schema->path, name);
}

static void
begin_line(struct schema *schema, bool is_optional)
{
    wire_put_raw(schema->out, schema->path.data, schema->path.count);
    put(schema->out, is_optional ? " optional " : " ");
}

static __attribute__((format(printf, 3, 4), noinline)) void
add_line(struct schema *schema, bool is_optional, const char *format, ...)
{
    char type[TYPE_NAME_BYTES_MAX + 32];
    va_list arguments;
    va_start(arguments, format);
    vsnprintf(type, sizeof(type), format, arguments);
    va_end(arguments);
    begin_line(schema, is_optional);
    put(schema->out, type);
    put(schema->out, "\n");
}

/* No request or row is large enough to exceed a count of 32 bits. */
static void
add_limited(struct schema *schema, bool is_optional, const char *type, size_t capacity)
{
    if (capacity >= UINT32_MAX)
        add_line(schema, is_optional, "%s", type);
    else
        add_line(schema, is_optional, "%s[%zu]", type, capacity);
}

/* ---- types ---- */

static void add_struct(struct schema *schema, const struct skein_type *type, bool is_optional,
                       const struct open_struct *outer);

/* The line names the enumerator 0, which absent fields stand for, so that it cannot change. */
static void
add_enum(struct schema *schema, const struct skein_type *type, bool is_optional)
{
    add_line(schema, is_optional, "enum %s", type->enumerators[0]);
    for (size_t i = 0, path_bytes = schema->path.count; i < type->count; i++) {
        if (type->enumerators[i]) {
            enter(schema, path_bytes, type->enumerators[i]);
            add_line(schema, false, "enumerator");
        }
    }
}

static void
add_item(struct schema *schema, const struct skein_field *field, bool is_optional,
         const struct open_struct *outer)
{
    if (field->kind == SKEIN_KIND_STRUCT)
        add_struct(schema, field->type(), is_optional, outer);
    else if (field->kind == SKEIN_KIND_ENUM)
        add_enum(schema, field->type(), is_optional);
    else if (field->kind == SKEIN_KIND_BOOL)
        add_line(schema, is_optional, "bool");
    else if (field->kind == SKEIN_KIND_TEXT)
        add_line(schema, is_optional, "text");
    else if (field->kind == SKEIN_KIND_CHARS)
        add_limited(schema, is_optional, "text", field->item_bytes - 1);
    else if (field->kind == SKEIN_KIND_REAL)
        add_line(schema, is_optional, "float%u", 8 * field->item_bytes);
    else if (field->unit_ns > 0)
        add_line(schema, is_optional, "%stime in 1/%u",
                 field->kind == SKEIN_KIND_UINT ? "unsigned " : "", SECOND_IN_NS / field->unit_ns);
    else
        add_line(schema, is_optional, "%sint%u", field->kind == SKEIN_KIND_UINT ? "u" : "",
                 8 * field->item_bytes);
}

static void
add_field(struct schema *schema, const struct skein_field *field, bool is_optional,
          const struct open_struct *outer)
{
    is_optional |= field->flag_end > 0;
    if (field->kind == SKEIN_KIND_BYTE) {
        add_limited(schema, is_optional, "bytes", field_capacity(field));
    } else if (field->count_bytes > 0) {
        add_limited(schema, is_optional, "list", field_capacity(field));
        enter(schema, schema->path.count, "*");
        add_item(schema, field, false, outer);
    } else {
        add_item(schema, field, is_optional, outer);
    }
}

static void
add_struct(struct schema *schema, const struct skein_type *type, bool is_optional,
           const struct open_struct *outer)
{
    require(schema, !(type_check(type) & TYPE_OMITS_MEMBER), "struct %s " TYPE_OMISSION,
            type->name);
    for (const struct open_struct *at = outer; at; at = at->outer) {
        if (at->type == type) {
            require(schema, !type->is_wrapper, "the wrapper %s contains itself", type->name);
            begin_line(schema, is_optional);
            put(schema->out, "like ");
            wire_put_raw(schema->out, schema->path.data, at->path_bytes);
            put(schema->out, "\n");
            return;
        }
    }
    const struct open_struct own = {type, schema->path.count, outer};
    if (type->is_wrapper) {
        add_field(schema, type->fields, is_optional, &own);
        return;
    }
    add_line(schema, is_optional, "struct");
    for (size_t i = 0; i < type->count; i++) {
        if (type->fields[i].kind != SKEIN_KIND_NONE) {
            enter(schema, own.path_bytes, field_name(&type->fields[i]));
            add_field(schema, &type->fields[i], false, &own);
        }
    }
}

/* ---- the machine ---- */

static void
enter_root(struct schema *schema, const char *root, const char *name)
{
    require(schema, type_is_name(name), "the name \"%.100s\" needs " TYPE_NAME_RULE, name);
    enter(schema, 0, root);
    enter(schema, schema->path.count, name);
}

static void
require_routing(struct schema *schema, const struct skein_type *type)
{
    const char *name = schema->machine->routed_by;
    require(schema, !name || key_routing_field(schema->machine, type),
            "struct %s cannot be routed; give it the field %.100s, of text or an integer",
            type->name, name ? name : "");
}

static void
check_handlers(struct schema *schema)
{
    const struct skein_typed_handler *all = schema->machine->requests;
    for (const struct skein_typed_handler *handler = all; handler->type; handler++) {
        const char *tag = handler->type()->name, *name = handler_name(handler);
        for (const struct skein_typed_handler *other = all; other < handler; other++)
            require(schema, strcmp(other->type()->name, tag) && strcmp(handler_name(other), name),
                    "the request %.100s is listed twice; give each its own struct and name", name);
        require(schema, handler->edition <= 1 || handler->edition <= schema->machine->edition,
                "the request %.100s would wait for ever; raise the machine's edition", name);
        if (handler->is_command)
            require_routing(schema, handler->type());
    }
}

static void
add_handlers(struct schema *schema, const char *root, bool of_commands, bool of_replies)
{
    for (const struct skein_typed_handler *at = schema->machine->requests; at->type; at++) {
        if (at->is_command != of_commands)
            continue;
        enter_root(schema, root, handler_name(at));
        if (of_replies && !at->reply)
            add_line(schema, false, "void");
        else
            add_struct(schema, of_replies ? at->reply() : at->type(), false, NULL);
    }
}

/* A key is stored without names, so two texts or two integers could change places unnoticed. */
static void
add_part_names(struct schema *schema, const struct skein_typed_table *table)
{
    const struct skein_type *key = table->key();
    size_t text_count = 0;
    for (size_t i = 0; i < key->count; i++)
        text_count += key_is_text(&key->fields[i]);
    for (size_t i = 0; (text_count > 1 || key->count - text_count > 1) && i < key->count; i++) {
        enter_root(schema, "part", table->name);
        enter(schema, schema->path.count, field_name(&key->fields[i]));
        add_line(schema, false, "at %zu", i);
    }
}

/* Waiting messages are stored, so their types may change only as those of rows may. */
static void
add_outlets(struct schema *schema)
{
    const struct skein_typed_machine *machine = schema->machine;
    for (const struct skein_typed_outlet *at = machine->handlers; at && at->type; at++) {
        const char *tag = at->type()->name;
        require(schema, machine->outbox_edition > 0,
                "`handlers` need the machine's outbox_edition");
        bool is_unique = !typed_find_command(machine, at->type());
        for (const struct skein_typed_outlet *other = machine->handlers; other < at; other++)
            is_unique &= strcmp(other->type()->name, tag) != 0;
        require(
            schema, is_unique,
            "the message %.100s is listed twice, or is also a command; give each its own struct",
            tag);
        require(schema, !at->result || typed_find_command(machine, at->result()),
                "the result of the handler of %.100s must be one of the machine's commands", tag);
        require(schema, at->is_export || at->options.batch_count == 0,
                "the handler of %.100s has a batch_count; make it a SKEIN_EXPORT", tag);
        enter_root(schema, "message", outlet_name(at));
        add_struct(schema, at->type(), false, NULL);
    }
}

static void
add_table(struct schema *schema, const struct skein_typed_table *table)
{
    const struct skein_type *key = table->key();
    require(schema, !(type_check(key) & TYPE_OMITS_MEMBER), "struct %s " TYPE_OMISSION, key->name);
    require_routing(schema, key);
    enter_root(schema, "table", table->name);
    const size_t table_bytes = schema->path.count;
    enter(schema, table_bytes, "key");
    add_line(schema, false, "%u parts, by part %zu", key->count,
             key_routing_part(schema->machine, key));
    for (size_t i = 0, key_bytes = schema->path.count; i < key->count; i++) {
        char index[24];
        snprintf(index, sizeof(index), "%zu", i);
        enter(schema, key_bytes, index);
        require(schema, key_is_part(&key->fields[i]),
                "the part %s of the key of %.100s must be a plain integer or text",
                key->fields[i].member_name, table->name);
        add_item(schema, &key->fields[i], false, NULL);
    }
    enter(schema, table_bytes, "value");
    add_struct(schema, table->value(), false, NULL);
    add_part_names(schema, table);
}

static void
add_tables(struct schema *schema)
{
    const struct skein_typed_table *const *tables = schema->machine->tables;
    size_t count = 0;
    while (tables && tables[count])
        count++;
    const struct skein_typed_table *rows = schema->machine->feed_rows;
    bool has_rows = !rows;
    while (count-- > 0) {
        has_rows |= rows && strcmp(rows->name, tables[count]->name) == 0;
        for (size_t i = 0; i < count; i++)
            require(schema, strcmp(tables[i]->name, tables[count]->name) != 0,
                    "the table %.100s is listed twice", tables[i]->name);
        add_table(schema, tables[count]);
    }
    require(schema, has_rows, "add the `feed_rows` to the machine's `tables`");
}

int
typed_describe(const struct skein_typed_machine *machine, struct wire_writer *out,
               char out_why[SKEIN_WHY_BYTES_MAX])
{
    struct schema schema = {.machine = machine, .out = out, .why = out_why};
    out_why[0] = '\0';
    require(&schema, machine->name && machine->requests, "a machine needs `name` and `requests`");
    require(&schema, !machine->next_timer_ms == !machine->on_timer,
            "timers need both next_timer_ms and on_timer");
    require(&schema, !machine->record || !machine->feed_rows, "a feed has either records or rows");
    for (size_t i = 0; i < BASE_COUNT_OF(machine->reserved); i++)
        require(&schema, machine->reserved[i] == 0, "the machine has a field of a later release");
    if (out_why[0])
        return -SKEIN_EINVALID;
    check_handlers(&schema);
    add_handlers(&schema, "command", true, false);
    add_handlers(&schema, "reply", true, true);
    add_handlers(&schema, "query", false, false);
    add_handlers(&schema, "answer", false, true);
    add_tables(&schema);
    enter(&schema, 0, "feed");
    if (machine->record)
        add_struct(&schema, machine->record(), false, NULL);
    if (machine->feed_rows)
        add_line(&schema, false, "rows of %.100s", machine->feed_rows->name);
    add_outlets(&schema);
    wire_put_u8(out, 0);
    wire_writer_deinit(&schema.path);
    return out_why[0] ? -SKEIN_EINVALID : 0;
}
