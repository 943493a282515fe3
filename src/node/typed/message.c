/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A typed machine's messages (skein/outbox.h) and their handlers (skein/handler.h). A message to a
 * key and a handler's result are ordinary requests. A message to a handler is a stored value, and
 * the handler has its struct's name.
 */
#include "node/typed/typed.h"

#include <stdarg.h>
#include <stdio.h>

#include "base/options.h"

/* ---- encoded messages, which are also those of C++ ---- */

int
skein_typed_send(const struct skein_typed_request *request, const struct skein_outbox_message *how)
{
    USAGE_REQUIRE(request && how, "it needs a request and a message");
    if (request->edition > skein_command_edition())
        return -SKEIN_EFORMAT;
    struct skein_outbox_message message = *how;
    struct wire_writer frame = {0};
    message.data = request->text;
    if (!message.handler) {
        typed_put_frame(&frame, request);
        message.data = skein_bytes_static(frame.data, frame.count);
    }
    int rc = skein_outbox_send(&message);
    wire_writer_deinit(&frame);
    return rc;
}

const char *
skein_typed_explain(int rc)
{
    if (rc == -SKEIN_EFORMAT)
        return "a message needs an edition that is not in force yet; ask skein_command_edition";
    if (rc == -SKEIN_ETOOBIG)
        return "a message exceeds 1 MiB, a name or a key 4 KiB, or a command's messages 32 MiB";
    if (rc == -SKEIN_EINVALID)
        return "a message needs the machine's outbox_edition and a command, a timer or a "
               "migration; those two must set a sender, with partitions that of a row which they "
               "have read, and a name needs a due time";
    return skein_error_text(rc);
}

void
skein_typed_put_result(const struct skein_delivery *message,
                       const struct skein_typed_request *result)
{
    USAGE_REQUIRE(message && result, "it needs a message and a result");
    struct wire_writer frame = {0};
    typed_put_frame(&frame, result);
    skein_reply_put(message->result, frame.data, frame.count);
    *message->result_edition = result->edition;
    wire_writer_deinit(&frame);
}

/* ---- structs as messages ---- */

const struct skein_typed_handler *
typed_find_command(const struct skein_typed_machine *machine, const struct skein_type *type)
{
    for (const struct skein_typed_handler *at = machine->requests; at->type; at++)
        if (at->is_command && type_is_same(at->type(), type))
            return at;
    return NULL;
}

static const struct skein_typed_outlet *
find_outlet(const struct skein_typed_machine *machine, const struct skein_type *type)
{
    for (const struct skein_typed_outlet *at = machine->handlers; at && at->type; at++)
        if (type_is_same(at->type(), type))
            return at;
    return NULL;
}

/* A command whose stored value has been written. It borrows from that struct, and from @buffer. */
static struct skein_typed_request
request_of(const struct skein_typed_machine *machine, const struct skein_typed_handler *command,
           const void *value, struct skein_bytes stored, struct wire_writer *buffer)
{
    const struct skein_field *field = key_routing_field(machine, command->type());
    const char *name = handler_name(command);
    uint64_t number;
    struct skein_bytes key =
        field ? key_routing_bytes(field, value, &number) : (struct skein_bytes){0};
    buffer->count = 0;
    wire_put_raw(buffer, key.data, key.count);
    wire_put_raw(buffer, "{\"", 2);
    wire_put_raw(buffer, name, strlen(name));
    wire_put_raw(buffer, "\":", 2);
    wire_put_raw(buffer, stored.data, stored.count);
    wire_put_u8(buffer, '}');
    return (struct skein_typed_request){
        .text = skein_bytes_static(buffer->data + key.count, buffer->count - key.count),
        .key = skein_bytes_static(buffer->data, key.count),
        .edition = command->edition};
}

/* ---- sending ---- */

static struct skein_bytes
bytes_of_text(const char *text)
{
    return text ? skein_bytes_static(text, strlen(text)) : (struct skein_bytes){0};
}

static void
note_result(struct step *step, int rc)
{
    if (rc < 0)
        step_fail(step, rc, skein_typed_explain(rc));
}

void
skein_step_send_with(struct skein_step *user, const struct skein_send_options *options,
                     const struct skein_type *type, const void *value)
{
    USAGE_REQUIRE(user && options, "it needs a step and options");
    TYPE_REQUIRE_STRUCT(type, value);
    struct step *step = (struct step *)user;
    const struct skein_typed_outlet *outlet = find_outlet(step->machine, type);
    const struct skein_typed_handler *command =
        outlet ? NULL : typed_find_command(step->machine, type);
    USAGE_REQUIRE(outlet || command, "add struct %s to the machine's commands or `handlers`",
                  type->name);
    OPTIONS_REQUIRE(send_options, options);
    const struct skein_outbox_message how = {.handler = outlet ? outlet_name(outlet) : NULL,
                                             .from = step->sender,
                                             .due_ms = options->due_ms,
                                             .name = bytes_of_text(options->name),
                                             .idempotency_key =
                                                 bytes_of_text(options->idempotency_key)};
    struct step_text text;
    int rc = step_write(&text, type, value, SKEIN_ENCODING_STORED);
    if (rc < 0)
        step_fail(step, rc, text.why);
    if (step->failure.code == 0) {
        struct skein_typed_request request = {.text = text.bytes};
        if (command)
            request = request_of(step->machine, command, value, text.bytes, &step->key);
        note_result(step, skein_typed_send(&request, &how));
    }
    skein_arena_deinit(&text.arena);
}

void
skein_step_send(struct skein_step *step, const struct skein_type *type, const void *value)
{
    skein_step_send_with(step, &(struct skein_send_options){0}, type, value);
}

void
skein_step_schedule(struct skein_step *step, const char *name, uint64_t due_ms,
                    const struct skein_type *type, const void *value)
{
    /* The time 0 has passed like any other early one, and is not the lack of a time. */
    const struct skein_send_options options = {.name = name, .due_ms = due_ms > 0 ? due_ms : 1};
    skein_step_send_with(step, &options, type, value);
}

void
skein_step_cancel(struct skein_step *user, const char *name)
{
    USAGE_REQUIRE(user && name, "it needs a step and a name");
    struct step *step = (struct step *)user;
    if (step->failure.code == 0)
        note_result(step, skein_outbox_cancel(step->sender, bytes_of_text(name)));
}

void
skein_step_set_sender(struct skein_step *user, const struct skein_type *type, const void *value)
{
    USAGE_NOT_NULL(user);
    TYPE_REQUIRE_STRUCT(type, value);
    struct step *step = (struct step *)user;
    const struct skein_field *field = key_routing_field(step->machine, type);
    USAGE_REQUIRE(field, "struct %s lacks the field of the machine's `routed_by`", type->name);
    uint64_t number;
    size_t bytes;
    if (field->kind == SKEIN_KIND_CHARS &&
        !field_text(field, (const char *)value + field->offset, &bytes)) {
        step_fail(step, -SKEIN_EINVALID, "a sender has a char array without a NUL");
        return;
    }
    const struct skein_bytes key = key_routing_bytes(field, value, &number);
    step->sender = step_copy(step, key.data, key.count);
}

/* ---- handlers ---- */

/* The `arg` of a row of skein_node_options.handlers. */
struct handling {
    const struct skein_typed_machine *machine;
    const struct skein_typed_outlet *outlet;
};

int
skein_attempt_fail(struct skein_attempt *attempt, int code, const char *format, ...)
{
    USAGE_NOT_NULL(attempt);
    va_list arguments;
    va_start(arguments, format);
    vsnprintf(attempt->why, SKEIN_WHY_BYTES_MAX, format, arguments);
    va_end(arguments);
    return code;
}

/* A newer node may have sent a field that this one lacks. The message then waits for an upgrade,
 * instead of losing that field. */
static int
read_messages(struct skein_attempt *attempt, const struct skein_type *type, size_t count,
              char *out_values)
{
    struct skein_json_error error;
    for (size_t i = 0; i < count; i++) {
        const struct skein_bytes data = attempt->messages[i].data;
        int rc = skein_struct_read(type, out_values + i * type->bytes, SKEIN_ENCODING_STORED,
                                   data.data, data.count, attempt->arena, &error);
        if (rc < 0)
            return skein_attempt_fail(attempt, rc == -SKEIN_ENOMEM ? rc : -SKEIN_EFORMAT,
                                      "cannot read the message: %s", error.text);
    }
    return 0;
}

/* The macros have checked the function's type, which differs from these only in its pointers. */
#ifdef __clang__
__attribute__((no_sanitize("function")))
#endif
static int
call_outlet(const struct skein_typed_outlet *outlet, struct skein_attempt *attempt, void *values,
            size_t count, void *result)
{
    typedef int of_export(struct skein_attempt *, void *, size_t);
    typedef int with_result(struct skein_attempt *, const void *, void *);
    typedef int without_result(struct skein_attempt *, const void *);
    if (outlet->is_export)
        return ((of_export *)outlet->function)(attempt, values, count);
    if (outlet->result)
        return ((with_result *)outlet->function)(attempt, values, result);
    return ((without_result *)outlet->function)(attempt, values);
}

/* Another attempt would repeat the effect and give the same result, so the operator must decide. */
static int
put_result(const struct handling *handling, struct skein_attempt *attempt, const void *result)
{
    const struct skein_type *type = handling->outlet->result();
    struct step_text text;
    struct wire_writer buffer = {0};
    int rc = step_write(&text, type, result, SKEIN_ENCODING_STORED);
    if (rc < 0) {
        rc = skein_attempt_fail(attempt, -SKEIN_EREFUSED, "cannot store the result: %s", text.why);
    } else {
        const struct skein_typed_request request =
            request_of(handling->machine, typed_find_command(handling->machine, type), result,
                       text.bytes, &buffer);
        skein_typed_put_result(attempt->messages, &request);
    }
    wire_writer_deinit(&buffer);
    skein_arena_deinit(&text.arena);
    return rc;
}

static int
run_attempt(void *arg, const struct skein_delivery *messages, size_t count,
            char out_why[SKEIN_WHY_BYTES_MAX], uint64_t deadline_ns)
{
    const struct handling *handling = arg;
    const struct skein_typed_outlet *outlet = handling->outlet;
    SKEIN_LOCAL_ARENA(arena);
    struct skein_attempt attempt = {messages, deadline_ns, &arena, out_why};
    void *values = skein_arena_alloc(&arena, count * outlet->type()->bytes);
    void *result = outlet->result ? skein_arena_alloc(&arena, outlet->result()->bytes) : NULL;
    if (!values || (outlet->result && !result))
        return -SKEIN_ENOMEM;
    if (result)
        type_clear(outlet->result(), result);
    out_why[0] = '\0';
    int rc = read_messages(&attempt, outlet->type(), count, values);
    if (rc < 0)
        return rc;
    rc = call_outlet(outlet, &attempt, values, count, result);
    if (rc < 0)
        return rc;
    if (rc > 0 && rc / 100 != 2)
        return out_why[0] ? -SKEIN_EAGAIN
                          : skein_attempt_fail(&attempt, -SKEIN_EAGAIN, "the status is %d", rc);
    return result ? put_result(handling, &attempt, result) : 0;
}

void
typed_set_handlers(struct skein_typed_setup *setup, const struct skein_typed_machine *machine)
{
    size_t count = 0;
    while (machine->handlers[count].type)
        count++;
    struct skein_handler *rows = skein_arena_alloc(&setup->arena, (count + 1) * sizeof(*rows));
    for (size_t i = 0; i < count; i++) {
        const struct skein_typed_outlet *outlet = &machine->handlers[i];
        struct handling *handling = skein_arena_alloc(&setup->arena, sizeof(*handling));
        *handling = (struct handling){machine, outlet};
        rows[i] = outlet->options;
        rows[i].name = outlet_name(outlet);
        rows[i].run = run_attempt;
        rows[i].arg = handling;
        if (outlet->is_export && rows[i].batch_count == 0)
            rows[i].batch_count = SKEIN_EXPORT_BATCH_COUNT;
    }
    rows[count] = (struct skein_handler){0};
    setup->options.handlers = rows;
}
