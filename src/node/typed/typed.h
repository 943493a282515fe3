/* SPDX-License-Identifier: Apache-2.0 */
#ifndef NODE_TYPED_TYPED_H
#define NODE_TYPED_TYPED_H

#include "base/bytes.h"
#include "base/wire.h"
#include "core/type/type.h"
#include "skein/typed.h"

/*
 * The parts of skein/typed.h. Requests, replies, rows and the schema have the formats of
 * docs/design/services.md, which skein/machine.hpp writes too.
 */

/* A refusal on its way to the caller, after a "!". It has either a code or a status. */
struct refusal {
    int code, status;
    const char *text, *field;
};
SKEIN_STRUCT(refusal, SKEIN_MEMBER(code), SKEIN_MEMBER(status), SKEIN_MEMBER(text),
             SKEIN_MEMBER(field))

static inline const char *
handler_name(const struct skein_typed_handler *handler)
{
    return handler->name ? handler->name : handler->type()->name;
}

static inline const char *
outlet_name(const struct skein_typed_outlet *outlet)
{
    return outlet->options.name ? outlet->options.name : outlet->type()->name;
}

/* ---- adoption.c ---- */

/* adoption_init - change the finished @setup of a machine that has `untyped`.
 * **Returns** 0; -SKEIN_EINVALID. */
int adoption_init(struct skein_typed_setup *setup, const struct skein_typed_machine *machine,
                  char out_why[SKEIN_WHY_BYTES_MAX]) SKEIN_MUST_CHECK;

/* adoption_wait - suspend until the partition of @routing_key has only typed rows.
 * **Returns** as skein_node_wait_understood. */
int adoption_wait(struct skein_node *node, struct bytes routing_key,
                  uint64_t deadline_ns) SKEIN_MUST_CHECK;

/* ---- call.c ---- */

struct skein_node *caller_node(const struct skein_caller *caller);

/* typed_put_frame - append @request as the machine gets it, with its routing key in front. */
void typed_put_frame(struct wire_writer *frame, const struct skein_typed_request *request);

/* ---- keys.c ---- */

bool key_is_text(const struct skein_field *field);

/* key_is_part - whether @field can be a part of a key. */
bool key_is_part(const struct skein_field *field);

/* key_routing_field - the field of @type that routes it in @machine, or NULL. */
const struct skein_field *key_routing_field(const struct skein_typed_machine *machine,
                                            const struct skein_type *type);

/* key_routing_part - the index of the part that routes a row with the key @type. */
size_t key_routing_part(const struct skein_typed_machine *machine, const struct skein_type *type);

/* key_routing_bytes - the routing key of the rows that have this @field of @value, which must have
 * been written. It borrows from @value or from @buffer. */
struct skein_bytes key_routing_bytes(const struct skein_field *field, const void *value,
                                     uint64_t *buffer);

/* key_put_parts - append the first @count fields of @value, of which none routes.
 * **Returns** false if a char array lacks its NUL. */
bool key_put_parts(struct wire_writer *out, const struct skein_type *type, const void *value,
                   size_t count) SKEIN_MUST_CHECK;

/* key_put_row - the same after the name of @table. A @count of SIZE_MAX selects all parts. */
bool key_put_row(struct wire_writer *out, const struct skein_typed_machine *machine,
                 const struct skein_typed_table *table, const void *key,
                 size_t count) SKEIN_MUST_CHECK;

/* key_read_row - the reverse. **Returns** 0; -SKEIN_EINVALID unless @row_key fits @type exactly;
 * -SKEIN_ENOMEM. */
int key_read_row(struct skein_bytes row_key, const struct skein_type *type, void *out_value,
                 struct skein_arena *arena) SKEIN_MUST_CHECK;

/* ---- machine.c ---- */

/* The callbacks of skein_machine_ops and skein_machine_extras. */
void typed_apply(void *table, const struct skein_command *command, struct skein_reply *out);
void typed_query(void *table, const struct skein_command *command, struct skein_reply *out);
uint64_t typed_next_timer_ms(void *table);
void typed_migrate(void *table, uint16_t edition, const struct skein_command *command,
                   struct skein_reply *next);

/* typed_find_handler - the handler that @request names, or NULL, and the text of its struct. */
const struct skein_typed_handler *typed_find_handler(const struct skein_typed_machine *machine,
                                                     struct bytes request,
                                                     struct skein_bytes *out_value);

bool typed_is_timer(const void *command, size_t count);

/* typed_set_timer - give @extras the timer's command, or no timer if @next_timer_ms is NULL. */
void typed_set_timer(struct skein_machine_extras *extras, uint64_t (*next_timer_ms)(void *table));

/* ---- message.c ---- */

/* typed_find_command - the command of @machine that has @type, or NULL. */
const struct skein_typed_handler *typed_find_command(const struct skein_typed_machine *machine,
                                                     const struct skein_type *type);

/* typed_set_handlers - give the options of @setup the `handlers` of @machine. */
void typed_set_handlers(struct skein_typed_setup *setup, const struct skein_typed_machine *machine);

/* ---- schema.c ---- */

/* typed_describe - check @machine, and write its schema, with a NUL.
 * **Returns** 0; -SKEIN_EINVALID. */
int typed_describe(const struct skein_typed_machine *machine, struct wire_writer *out,
                   char out_why[SKEIN_WHY_BYTES_MAX]) SKEIN_MUST_CHECK;

/* ---- step.c ---- */

struct step {
    struct skein_step user; /* the first member */
    const struct skein_typed_machine *machine;
    struct skein_table *table;
    bool writes;
    struct skein_arena arena;
    struct wire_writer key;    /* of the row at hand */
    struct refusal reason;     /* of skein_step_refuse */
    struct refusal failure;    /* the first invalid change, if `code` is not 0 */
    struct skein_bytes sender; /* of skein_step_set_sender */
    struct migration *migration;
    uint32_t slot_end; /* in `convert`, one more than the hash slot of the untyped row; or 0 */
    _Alignas(16) char first_block[512]; /* of the arena, which most steps do not outgrow */
};

/* The keys that a step of `migrate` visits, which are listed when they are first needed. */
struct migration {
    const struct skein_command *command;
    struct skein_reply *next;
    struct skein_bytes *keys;
    size_t key_count, key_capacity;
    bool is_listed;
};

/* step_begin, step_end - surround a call of the running machine on its @table. */
void step_begin(struct step *step, void *table, uint64_t now_ms, bool writes);
void step_end(struct step *step);

/* step_end_migration - step_end, which stops the replica if the machine's @function has failed. */
void step_end_migration(struct step *step, const char *function);

/* step_fail - remember the first failure, which every replica meets alike. */
void step_fail(struct step *step, int code, const char *text);

/* step_cannot_read - stop the replica in a write, and otherwise fail the step. */
void step_cannot_read(struct step *step, const char *what, const char *name, const char *why);

/* step_copy - copy bytes to the step's arena, with a NUL after them. */
struct skein_bytes step_copy(struct step *step, const void *data, size_t count);

/* A text that is on the stack if it is short, and that cannot run out of memory. */
struct step_text {
    struct skein_bytes bytes;
    struct skein_arena arena;
    char why[SKEIN_WHY_BYTES_MAX], first[768];
};

/* step_write - write @value to @out, whose arena the caller frees in any case.
 * **Returns** 0; -SKEIN_EINVALID. */
int step_write(struct step_text *out, const struct skein_type *type, const void *value,
               enum skein_encoding encoding) SKEIN_MUST_CHECK;

#endif
