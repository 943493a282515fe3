/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The replies that the releases gave to SKEIN commands, which scripts and older programs read. One
 * template for each line says how the node writes it and how a client reads it. Any other result
 * is sent as JSON.
 */
#include <stdio.h>
#include <stdlib.h>

#include "cluster/admin/transport/command.h"

#define NAME_BYTES 32

/*
 * {NAME} is a field of the result, of its object `within`, or of each object of its array `within`.
 * {NAME|TEXT} writes TEXT for null or an empty list. With {NAME?}, null ends the line after the
 * previous field.
 */
struct line {
    const char *template, *within;
};

/* clang-format off */
static const struct line members_lines[] = {
    {"node:{node}"}, {"leader:{leader|0}"}, {"groups:{groups}"}, {"commit:{commit_index}"},
    {"change:{state}", "change"}, {"change_id:{id}", "change"},
    {"change_failure:{failure}", "change"}, {"change_note:{note}", "change"},
    {"member:{node} {role} {address} {raft_id} leads={groups_led} answers={answers} "
     "match={match_index} state={progress} key={key?}", "members"},
    {NULL}};

static const struct line map_lines[] = {
    {"node:{node}"}, {"epoch:{epoch}"}, {"current:{current}"}, {"settled:{settled}"},
    {"policy_partitions:{partitions}", "policy"}, {"policy_replicas:{replicas}", "policy"},
    {"policy_read_replicas:{read_replicas}", "policy"},
    {"policy_bytes_per_second:{bytes_per_second}", "policy"}, {"policy_moves:{moves}", "policy"},
    {"partition:{id} slots={first_slot}-{last_slot} leader={leader|0} state={state} "
     "voters={voters|-} readers={readers|-} leaving={leaving|-}", "partitions"},
    {"host:{node} address={address} client={client|-} member={member} up={up} state={state} "
     "slots={slots} replicas={replicas} leads={leads} zone={zone|}", "nodes"},
    {"replica:{partition} node={node} root={root} state={state} lag={lag_entries|-1} "
     "keys={keys|-1} term={last_term} index={last_index}", "replicas"},
    {"left_bytes:{left_bytes?}", "outlook"}, {"lack:{lack?}", "outlook"},
    {"aborts:{aborts?}", "outlook"}, {"abort_reason:{abort_reason?}", "outlook"},
    {"best_replica:{best_replica?}"},
    {NULL}};

/* The first form that fits an operation's result and method is its reply. */
static const struct form {
    const char *result, *method;
    int type;
    const char *template;     /* of the whole reply, */
    const struct line *lines; /* or of each of its lines */
} forms[] = {
    {"Members", "GET", ADMIN_ANSWER_BULK, NULL, members_lines},
    {"Map", "GET", ADMIN_ANSWER_BULK, NULL, map_lines},
    {"Map", "POST", ADMIN_ANSWER_STATUS, "STARTED"},
    {"Change", "POST", ADMIN_ANSWER_STATUS, "STARTED {id}"},
    {"Transfer", "POST", ADMIN_ANSWER_STATUS, "STARTED"},
    {"Ticket", "POST", ADMIN_ANSWER_BULK, "{ticket}"},
    {"CanStop", "GET", ADMIN_ANSWER_STATUS, "OK"},
    {"Reservation", "POST", ADMIN_ANSWER_STATUS, "OK reserved={reserved} {reason?}"},
    {"Release", "DELETE", ADMIN_ANSWER_STATUS, "OK"},
};
/* clang-format on */

static const struct form *
form_of(const struct admin_operation *operation)
{
    for (size_t i = 0; operation->result && i < BASE_COUNT_OF(forms); i++)
        if (strcmp(forms[i].result, operation->result) == 0 &&
            strcmp(forms[i].method, operation->method) == 0)
            return &forms[i];
    return NULL;
}

/* A field of a template, and the text before it. */
struct field {
    struct bytes before, absent;
    char name[NAME_BYTES];
    char mark; /* '|', '?' or '}' */
};

/* Returns false once only plain text is left at *@template. */
static bool
next_field(const char **template, struct field *out)
{
    const char *name = strchr(*template, '{');
    if (!name)
        return false;
    size_t count = strcspn(++name, "|?}"), all = strcspn(name, "}");
    *out = (struct field){.before = bytes_borrow(*template, (size_t)(name - 1 - *template)),
                          .mark = name[count]};
    if (out->mark == '|')
        out->absent = bytes_borrow(name + count + 1, all - count - 1);
    snprintf(out->name, sizeof(out->name), "%.*s", (int)count, name);
    *template = name + all + 1;
    return true;
}

/* ---- writing ---- */

static void
put_scalar(struct wire_writer *out, const json_t *value)
{
    char number[24];
    if (json_is_string(value))
        wire_put_raw(out, json_string_value(value), json_string_length(value));
    else
        wire_put_raw(out, number,
                     (size_t)snprintf(number, sizeof(number), "%" JSON_INTEGER_FORMAT,
                                      json_is_true(value) ? 1 : json_integer_value(value)));
}

static void
put_template(struct wire_writer *out, const char *template, const json_t *object)
{
    struct field field;
    while (next_field(&template, &field)) {
        const json_t *value = json_object_get(object, field.name);
        if (json_is_null(value) && field.mark == '?')
            return;
        wire_put_raw(out, field.before.data, field.before.count);
        if (json_is_null(value) || (json_is_array(value) && json_array_size(value) == 0))
            wire_put_raw(out, field.absent.data, field.absent.count);
        else if (!json_is_array(value))
            put_scalar(out, value);
        for (size_t i = 0; i < json_array_size(value); i++) {
            wire_put_raw(out, ",", i > 0);
            put_scalar(out, json_array_get(value, i));
        }
    }
    wire_put_raw(out, template, strlen(template));
}

static void
put_line(struct wire_writer *out, const char *template, const json_t *object)
{
    size_t before = out->count;
    put_template(out, template, object);
    wire_put_raw(out, "\r\n", out->count > before ? 2 : 0);
}

void
admin_command_answer(const struct admin_operation *operation, const json_t *result,
                     struct admin_answer *out_answer)
{
    const struct form *form = form_of(operation);
    struct wire_writer *out = &out_answer->text;
    *out_answer = (struct admin_answer){.type = form ? form->type : ADMIN_ANSWER_BULK};
    if (json_is_false(json_object_get(result, "can_stop"))) {
        out_answer->type = ADMIN_ANSWER_ERROR;
        put_template(out, "REFUSED {reason}", result);
    } else if (!form && result) {
        admin_json_put(out, result);
    } else if (form && form->template) {
        put_template(out, form->template, result);
    }
    for (const struct line *line = form ? form->lines : NULL; line && line->template; line++) {
        const json_t *part = line->within ? json_object_get(result, line->within) : result;
        if (!json_is_array(part))
            put_line(out, line->template, part);
        for (size_t i = 0; i < json_array_size(part); i++)
            put_line(out, line->template, json_array_get(part, i));
    }
}

/* ---- reading ---- */

/* @type is as in a schema. @text is followed by something that is no digit. */
static json_t *
value_of(const char *type, const char *text, size_t count)
{
    if (strncmp(type, "integer[]", 9) == 0) {
        json_t *list = json_array();
        for (size_t at = 0; at < count; at += strcspn(text + at, ",") + 1)
            json_array_append_new(list, json_integer(strtoll(text + at, NULL, 10)));
        return list;
    }
    if (strncmp(type, "string", 6) == 0)
        return admin_json_bytes(text, count);
    json_int_t number = count ? strtoll(text, NULL, 10) : 0;
    return strncmp(type, "boolean", 7) == 0 ? json_boolean(number) : json_integer(number);
}

/* A line of an older release ends early. The values of a list's line have no spaces, so a later
 * release may append more. */
static void
read_template(const char *text, const char *template, const char *schema, bool in_list,
              json_t *object)
{
    struct field field;
    while (next_field(&template, &field) &&
           strncmp(text, (const char *)field.before.data, field.before.count) == 0) {
        const char ends[] = {template[0] || !in_list ? template[0] : ' ', '\0'};
        text += field.before.count;
        size_t count = strcspn(text, ends);
        const char *type = admin_schema_type(schema, field.name);
        bool is_absent = field.mark == '|' && count == field.absent.count &&
                         memcmp(text, field.absent.data, count) == 0;
        if (type && !is_absent)
            json_object_set_new(object, field.name, value_of(type, text, count));
        text += count;
    }
}

static void
read_line(const char *text, const struct form *form, json_t *result)
{
    const struct line *line = form->lines;
    while (line->template && strncmp(text, line->template, strcspn(line->template, "{")) != 0)
        line++;
    if (!line->template)
        return;
    const char *schema =
        line->within ? admin_schema_type(form->result, line->within) : form->result;
    json_t *object = line->within ? json_object_get(result, line->within) : result;
    bool in_list = json_is_array(object);
    if (in_list) {
        json_array_append_new(object, admin_schema_blank(schema));
        object = json_array_get(object, json_array_size(object) - 1);
    }
    read_template(text, line->template, schema, in_list, object);
}

json_t *
admin_command_result(const struct admin_operation *operation, struct bytes text)
{
    const struct form *form = form_of(operation);
    if (!form)
        return admin_json_parse(text.data, text.count, NULL);
    json_t *result = admin_schema_blank(form->result);
    struct wire_writer copy = {0};
    wire_put_raw(&copy, text.data, text.count);
    wire_put_u8(&copy, '\0');
    char *at = (char *)copy.data;
    if (form->template)
        read_template(at, form->template, form->result, false, result);
    for (char *line; form->lines && (line = strsep(&at, "\r\n"));)
        read_line(line, form, result);
    wire_writer_deinit(&copy);
    /* The replies leave these fields to be inferred. */
    json_t *inferred =
        json_pack("{s:b,s:b}", "can_stop", true, "partitioned", admin_integer(result, "epoch") > 0);
    json_object_update_existing(result, inferred);
    json_decref(inferred);
    return result;
}
