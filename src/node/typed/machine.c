/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A typed machine as the callbacks of a table's machine, whose config it is.
 *
 * A reply is a stored value; nothing, for an action; or "!" and a refusal. Sessions store replies
 * and replicas compare them, so a refusal has the bytes that C++ gives it.
 */
#include "node/typed/typed.h"

#include <errno.h>
#include <stdio.h>

#include "base/mem.h"
#include "obs/log.h"

static const char timer_command[] = {'t', 'i', 'm', 'e', 'r'};

/* ---- requests ---- */

const struct skein_typed_handler *
typed_find_handler(const struct skein_typed_machine *machine, struct bytes request,
                   struct skein_bytes *out_value)
{
    const struct skein_bytes text = skein_key_skip(request.data, request.count);
    if (text.count < 2 || memcmp(text.data, "{\"", 2) != 0 || text.data[text.count - 1] != '}')
        return NULL;
    const uint8_t *name = text.data + 2, *quote = memchr(name, '"', text.count - 2);
    if (!quote || quote[1] != ':')
        return NULL;
    const size_t bytes = (size_t)(quote - name);
    *out_value = (struct skein_bytes){NULL, quote + 2, text.count - bytes - strlen("{\"\":}")};
    for (const struct skein_typed_handler *at = machine->requests; at->type; at++) {
        const char *own = handler_name(at);
        if (own[0] == (char)name[0] && strlen(own) == bytes && memcmp(own, name, bytes) == 0)
            return at;
    }
    return NULL;
}

/* **Returns** the request's handler, or NULL after step_cannot_read. */
static __attribute__((noinline)) const struct skein_typed_handler *
read_request(struct step *step, const struct skein_command *command, void **out_request)
{
    struct skein_bytes value;
    struct skein_json_error error;
    const struct skein_typed_handler *handler =
        typed_find_handler(step->machine, bytes_borrow(command->data, command->count), &value);
    if (!handler || handler->is_command != step->writes) {
        strcpy(error.text, "its name is unknown");
    } else {
        *out_request = skein_arena_alloc(&step->arena, handler->type()->bytes);
        if (skein_struct_read(handler->type(), *out_request, SKEIN_ENCODING_STORED, value.data,
                              value.count, &step->arena, &error) == 0)
            return handler;
    }
    step_cannot_read(step, step->writes ? "a command" : "a query", "", error.text);
    return NULL;
}

/* SKEIN_COMMAND has checked the function's type, which differs from these only in its pointers. */
#ifdef __clang__
__attribute__((no_sanitize("function")))
#endif
static int
call_handler(struct step *step, const struct skein_typed_handler *handler, const void *request,
             void *reply)
{
    typedef int with_reply(struct skein_step *, const void *, void *);
    typedef int without_reply(struct skein_step *, const void *);
    if (handler->reply)
        return ((with_reply *)handler->function)(&step->user, request, reply);
    return ((without_reply *)handler->function)(&step->user, request);
}

/* ---- replies ---- */

static __attribute__((noinline)) void
put_refusal(struct skein_reply *out, struct refusal refusal)
{
    struct step_text text;
    int rc = step_write(&text, SKEIN_AS(refusal, &refusal), SKEIN_ENCODING_JSON);
    skein_assert(rc == 0);
    skein_reply_put(out, "!", 1);
    skein_reply_put(out, text.bytes.data, text.bytes.count);
    skein_arena_deinit(&text.arena);
}

/* Not every replica builds the reply, so a failure to do so must not undo the command. */
static __attribute__((noinline)) void
put_reply(const struct step *step, struct skein_reply *out, const struct skein_type *type,
          const void *reply)
{
    struct step_text text;
    if (step_write(&text, type, reply, SKEIN_ENCODING_STORED) == 0)
        skein_reply_put(out, text.bytes.data, text.bytes.count);
    else
        put_refusal(out, (struct refusal){.code = step->writes ? -SKEIN_EUNKNOWN : -ENOTRECOVERABLE,
                                          .text = text.why});
    skein_arena_deinit(&text.arena);
}

static struct refusal
refusal_of(const struct step *step, int result)
{
    const char *text = step->reason.status == result ? step->reason.text : NULL;
    if (step->failure.code != 0)
        return step->failure;
    if (result < 0)
        return (struct refusal){.code = result, .text = text ? text : skein_error_text(result)};
    if (result < 400 || result > 599)
        return (struct refusal){
            .code = -ENOTRECOVERABLE,
            .text = "a machine's function must return 0, a status from 400 to 599, or an error"};
    return (struct refusal){.status = result, .text = text ? text : skein_http_reason(result)};
}

static void
undo(void)
{
    int rc = skein_command_undo();
    skein_assert(rc == 0); /* a machine with a schema always can */
}

/* ---- the callbacks ---- */

static void
run_request(void *table, const struct skein_command *command, struct skein_reply *out, bool writes)
{
    struct step step;
    step_begin(&step, table, command->time_ms, writes);
    void *request = NULL, *reply = NULL;
    const struct skein_typed_handler *handler = read_request(&step, command, &request);
    if (handler && handler->reply) {
        reply = skein_arena_alloc(&step.arena, handler->reply()->bytes);
        type_clear(handler->reply(), reply);
    }
    int result = handler ? call_handler(&step, handler, request, reply) : 0;
    if (result != 0 || step.failure.code != 0) {
        if (writes)
            undo();
        if (out)
            put_refusal(out, refusal_of(&step, result));
    } else if (reply && out) {
        put_reply(&step, out, handler->reply(), reply);
    }
    step_end(&step);
}

/* Nobody gets the result of a timer, so its failure belongs in the log. */
static void
log_failure(const struct step *step, const char *function)
{
    obs_log(OBS_ERROR, "service", "a timer has failed", "function=%s error=\"%s\"", function,
            step->failure.text);
}

bool
typed_is_timer(const void *command, size_t count)
{
    return count == sizeof(timer_command) && memcmp(command, timer_command, count) == 0;
}

void
typed_apply(void *table, const struct skein_command *command, struct skein_reply *out)
{
    if (!typed_is_timer(command->data, command->count)) {
        run_request(table, command, out, true);
        return;
    }
    struct step step;
    step_begin(&step, table, command->time_ms, true);
    if (step.machine->on_timer)
        step.machine->on_timer(&step.user);
    if (step.failure.code != 0) {
        log_failure(&step, "on_timer");
        undo();
        put_refusal(out, step.failure);
    }
    step_end(&step);
}

void
typed_query(void *table, const struct skein_command *command, struct skein_reply *out)
{
    run_request(table, command, out, false);
}

uint64_t
typed_next_timer_ms(void *table)
{
    struct step step;
    step_begin(&step, table, 0, false);
    uint64_t due_ms = step.machine->next_timer_ms(&step.user);
    if (step.failure.code != 0) {
        log_failure(&step, "next_timer_ms");
        due_ms = UINT64_MAX;
    }
    step_end(&step);
    return due_ms;
}

void
typed_migrate(void *table, uint16_t edition, const struct skein_command *command,
              struct skein_reply *next)
{
    struct step step;
    struct migration migration = {.command = command, .next = next};
    step_begin(&step, table, command->time_ms, true);
    step.migration = &migration;
    step.machine->migrate(&step.user, edition);
    mem_free(migration.keys);
    step_end_migration(&step, "migrate");
}

/* ---- the node's options ---- */

void
typed_set_timer(struct skein_machine_extras *extras, uint64_t (*next_timer_ms)(void *table))
{
    extras->next_timer_ms = next_timer_ms;
    extras->timer_command = next_timer_ms ? timer_command : NULL;
    extras->timer_command_bytes = next_timer_ms ? sizeof(timer_command) : 0;
}

static void
set_extras(struct skein_machine_extras *extras, const struct skein_typed_machine *machine)
{
    extras->routing_key = machine->routed_by ? skein_key_of_row : NULL;
    extras->migrate = machine->migrate ? typed_migrate : NULL;
    typed_set_timer(extras, machine->on_timer ? typed_next_timer_ms : NULL);
    if (machine->outbox_edition > 0)
        extras->outbox_edition = machine->outbox_edition;
    extras->feed_rows = machine->feed_rows ? machine->feed_rows->name : NULL;
    if ((machine->record || machine->feed_rows) && extras->feed_edition == 0)
        extras->feed_edition = 1;
}

int
skein_typed_init(struct skein_typed_setup *setup, const struct skein_typed_machine *machine,
                 const struct skein_node_options *options, char out_why[SKEIN_WHY_BYTES_MAX])
{
    USAGE_NOT_NULL(setup);
    USAGE_NOT_NULL(machine);
    *setup = (struct skein_typed_setup){.ops = {.name = machine->name,
                                                .apply = typed_apply,
                                                .query = typed_query,
                                                .edition = machine->edition},
                                        .extras = SKEIN_MACHINE_EXTRAS_INIT,
                                        .http = SKEIN_HTTP_SERVER_OPTIONS_INIT,
                                        .arena = {.bytes_max = SIZE_MAX}};
    if (options)
        setup->options = *options;
    if (setup->options.extras)
        setup->extras = *setup->options.extras;
    set_extras(&setup->extras, machine);
    setup->options.machine = &setup->ops;
    setup->options.machine_config = (void *)machine;
    setup->options.extras = &setup->extras;
    setup->options.key_of = machine->routed_by ? skein_key_of_request : NULL;
    setup->http.name = machine->name;
    setup->http.on_error = skein_http_errors_as_json;
    if (setup->options.routes && !setup->options.http)
        setup->options.http = &setup->http;

    struct wire_writer schema = {0};
    int rc = typed_describe(machine, &schema, out_why);
    if (rc == 0 && machine->handlers)
        typed_set_handlers(setup, machine);
    if (rc == 0 && machine->untyped)
        rc = adoption_init(setup, machine, out_why);
    if (rc < 0)
        skein_arena_deinit(&setup->arena);
    else
        setup->extras.schema =
            memcpy(skein_arena_alloc(&setup->arena, schema.count), schema.data, schema.count);
    wire_writer_deinit(&schema);
    return rc;
}

void
skein_typed_deinit(struct skein_typed_setup *setup)
{
    USAGE_NOT_NULL(setup);
    skein_arena_deinit(&setup->arena);
}

int
skein_typed_main(const struct skein_typed_machine *machine,
                 const struct skein_node_options *options, int argc, char **argv)
{
    struct skein_typed_setup setup;
    char why[SKEIN_WHY_BYTES_MAX];
    if (skein_typed_init(&setup, machine, options, why) < 0) {
        fprintf(stderr, "%s: %s\n", argc > 0 ? argv[0] : "skein", why);
        return 1;
    }
    int status = skein_node_main(&setup.options, argc, argv);
    skein_typed_deinit(&setup);
    return status;
}
