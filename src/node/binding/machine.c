/* SPDX-License-Identifier: Apache-2.0 */
#include "node/binding/machine.h"

#include <string.h>

#include "base/hash/crc32c.h"
#include "base/usage.h"
#include "core/fiber/fiber.h"
#include "node/service.h"
#include "node/versions.h"
#include "obs/log.h"
#include "replica/api/adapter.h"
#include "skein/process.h"
#include "skein/shard.h"
#include "table/api.h"

_Static_assert(SKEIN_BINDING_STACK_BYTES == DEEP_STACK_BYTES, "as the public header says");

#define CHUNK_BYTES ((size_t)1 << 20)
#define REPORT_GAP_NS UINT64_C(60000000000)

enum frame_kind { FRAME_PLAIN, FRAME_KEYED, FRAME_TIMER };

/* A state machine whose state (a "value state") is one object in the binding's language, instead of
 * a table. */
struct value {
    struct binding *binding;
    void *state;
    uint32_t node;
    struct skein_list link; /* in binding_checks.values */
};

static struct binding *of_process;
static _Thread_local struct binding *of_thread;
static _Thread_local struct binding_checks *of_simulation;

static struct binding *
current(void)
{
    if (of_simulation)
        return of_simulation->find(of_simulation);
    return of_thread ? of_thread : of_process;
}

static void *
state_of(const struct binding *binding, void *machine)
{
    return binding->machine->load ? ((struct value *)machine)->state : machine;
}

/* ---- frames ---- */

void
binding_put_command(struct wire_writer *out, const struct skein_partition_request *request)
{
    wire_put_u8(out, request->key ? FRAME_KEYED : FRAME_PLAIN);
    if (request->key) {
        skein_assert(request->key_bytes <= UINT32_MAX);
        wire_put_u32(out, (uint32_t)request->key_bytes);
        wire_put_raw(out, request->key, request->key_bytes);
    }
    wire_put_raw(out, request->command, request->command_bytes);
}

struct frame {
    bool is_valid, is_timer;
    const void *key;
    size_t key_bytes;
    struct skein_command command;
};

static struct frame
frame_of(const struct skein_command *whole)
{
    struct wire_reader in = wire_reader_of(whole->data, whole->count);
    struct frame frame = {.command = *whole};
    uint8_t kind = wire_get_u8(&in);
    if (kind == FRAME_KEYED) {
        frame.key_bytes = wire_get_u32(&in);
        frame.key = wire_get_raw(&in, frame.key_bytes);
    }
    if (in.failed || kind > FRAME_TIMER)
        return (struct frame){0};
    frame.is_valid = true;
    frame.is_timer = kind == FRAME_TIMER;
    frame.command.count = wire_left(&in);
    frame.command.data = (const char *)whole->data + (whole->count - frame.command.count);
    return frame;
}

static size_t
key_of(const void *command, size_t count, const void **out_key)
{
    struct frame frame = frame_of(&(struct skein_command){.data = command, .count = count});
    *out_key = frame.key;
    return frame.key_bytes;
}

/* ---- callbacks ---- */

enum callback {
    CALLBACK_RUN,
    CALLBACK_MIGRATE,
    CALLBACK_MERGE_VALUE,
    CALLBACK_LOAD,
    CALLBACK_SAVE,
    CALLBACK_CLOSE,
    CALLBACK_NEXT_TIMER,
    CALLBACK_ROUTING_KEY
};

/* The arguments and results of any callback. Keep this struct small, because it is initialized for
 * every command. */
struct invocation {
    enum callback callback;
    const struct binding *binding;
    skein_binding_run_fn *run;
    void *state;
    const struct skein_command *input;
    struct skein_reply *reply;
    const void *key;
    uint64_t number;
    char *why;
};

static void
dispatch(void *arg)
{
    struct invocation *it = arg;
    const struct skein_binding_machine *machine = it->binding->machine;
    switch (it->callback) {
    case CALLBACK_RUN:
        it->run(it->state, it->input, it->reply, it->why);
        return;
    case CALLBACK_MIGRATE:
        it->binding->own.migrate(it->state, (uint16_t)it->number, it->input, it->reply, it->why);
        return;
    case CALLBACK_MERGE_VALUE:
        it->binding->own.merge_value(it->key, it->reply, it->why);
        return;
    case CALLBACK_LOAD:
        it->state = machine->load(it->input->data, it->input->count, it->why);
        return;
    case CALLBACK_SAVE:
        machine->save(it->state, it->reply, it->why);
        return;
    case CALLBACK_CLOSE:
        machine->close(it->state);
        return;
    case CALLBACK_NEXT_TIMER:
        it->number = machine->next_timer_ms(it->state, it->why);
        return;
    case CALLBACK_ROUTING_KEY:
        it->number = machine->routing_key(it->input->data, it->input->count, &it->key, it->why);
        return;
    }
}

/* Runs a callback and reports its failure, if any. Outside a simulation, a failure with @is_fatal
 * ends the process. **Returns** whether the callback succeeded. */
static bool
invoke(struct binding *binding, struct invocation *it, bool is_fatal)
{
    char why[SKEIN_WHY_BYTES_MAX];
    why[0] = '\0';
    it->binding = binding;
    it->why = why;
    deep_stack_call(dispatch, it);
    it->why = NULL;
    if (!why[0])
        return true;
    if (binding->checks) {
        binding->checks->fail(binding->checks, why,
                              it->callback == CALLBACK_RUN ? it->input : NULL);
    } else if (is_fatal) {
        skein_crash(why);
    } else {
        obs_log(OBS_ERROR, "service", "a callback failed", "why=\"%s\"", why);
    }
    return false;
}

static bool
run(struct binding *binding, skein_binding_run_fn *fn, void *state,
    const struct skein_command *command, struct skein_reply *reply, bool is_fatal)
{
    struct invocation it = {CALLBACK_RUN, .run = fn, .state = state, .input = command,
                            .reply = reply};
    return invoke(binding, &it, is_fatal);
}

static bool
encode(struct binding *binding, void *state, struct wire_writer *out)
{
    struct skein_reply reply = {out};
    return invoke(binding, &(struct invocation){CALLBACK_SAVE, .state = state, .reply = &reply},
                  false);
}

static bool
decode(struct binding *binding, const struct wire_writer *bytes, void **out_state)
{
    /* Never pass NULL, because `load` takes that as a request for the initial value. */
    const void *data = bytes->data ? bytes->data : (const void *)"";
    struct invocation it = {CALLBACK_LOAD,
                            .input = &(struct skein_command){.data = data, .count = bytes->count}};
    bool is_good = invoke(binding, &it, false);
    *out_state = it.state;
    return is_good;
}

static bool
create(struct binding *binding, void **out_state, bool is_fatal)
{
    struct invocation it = {CALLBACK_LOAD, .input = &(struct skein_command){0}};
    bool is_good = invoke(binding, &it, is_fatal);
    *out_state = it.state;
    return is_good;
}

static void
destroy(struct binding *binding, void *state)
{
    (void)invoke(binding, &(struct invocation){CALLBACK_CLOSE, .state = state}, false);
}

static uint64_t
find_timer_ms(struct binding *binding, void *state)
{
    struct invocation it = {CALLBACK_NEXT_TIMER, .state = state};
    return binding->machine->next_timer_ms && invoke(binding, &it, false) ? it.number : UINT64_MAX;
}

/* ---- the checks of a simulation ---- */

/* After a storage error the node drops the reply and stops, so there is nothing to compare. */
static bool
has_storage_error(const struct binding *binding, const void *state)
{
    return !binding->machine->load && ((const struct skein_table *)state)->guard->failure != 0;
}

/* Adds @data to @crc. During a simulated upgrade, @data is first re-encoded as the new version
 * would write it, so that both versions get the same checksum. */
static uint32_t
checksum(struct binding *binding, enum skein_binding_type type, uint32_t crc, const void *data,
         size_t count)
{
    struct binding_checks *checks = binding->checks;
    struct wire_writer again = {0};
    if (!checks->newer || count == 0)
        return crc32c(crc, data, count);
    if (!binding_encode_again(checks->newer, type, bytes_borrow(data, count), &again))
        checks->fail(checks,
                     type == SKEIN_BINDING_REPLY ? "the new version cannot decode a reply"
                                                 : "the new version cannot decode the stored state",
                     NULL);
    crc = crc32c(crc, again.data, again.count);
    wire_writer_deinit(&again);
    return crc;
}

static bool
summarize(struct binding *binding, void *state, struct history_state *out)
{
    *out = (struct history_state){0};
    if (binding->machine->load) {
        struct wire_writer bytes = {0};
        bool is_good = encode(binding, state, &bytes);
        *out = (struct history_state){
            checksum(binding, SKEIN_BINDING_STORED, 0, bytes.data, bytes.count), bytes.count};
        wire_writer_deinit(&bytes);
        return is_good;
    }
    struct skein_table_cursor *cursor = skein_table_cursor_open(state, "", 0);
    struct skein_bytes key, value;
    while (skein_table_cursor_next(cursor, &key, &value) == 0) {
        out->crc = checksum(binding, SKEIN_BINDING_STORED, crc32c(out->crc, key.data, key.count),
                            value.data, value.count);
        out->bytes += key.count + value.count;
    }
    skein_table_cursor_close(cursor);
    return true;
}

static void
compare_results(struct binding *binding, void *state, const struct skein_command *command,
                const struct wire_writer *reply)
{
    struct history_state after = {0};
    bool with_state = history_wants_state(&binding->checks->history, command->index);
    if (with_state && !summarize(binding, state, &after))
        return;
    /* Compare the next timer too. Only the leader acts on its timer, so a wrong timer would
     * otherwise show up only as a delay. */
    uint64_t timer_ms = find_timer_ms(binding, state);
    if (has_storage_error(binding, state))
        return;
    const char *what =
        history_compare(&binding->checks->history,
                        checksum(binding, SKEIN_BINDING_REPLY, 0, reply->data, reply->count),
                        timer_ms, with_state ? &after : NULL);
    if (!what)
        return;
    char why[SKEIN_WHY_BYTES_MAX];
    history_explain(what, command->index, binding->checks->newer != NULL, why);
    binding->checks->fail(binding->checks, why, command);
}

static void
apply_and_compare(struct binding *binding, skein_binding_run_fn *fn, void *state,
                  const struct skein_command *command, struct skein_reply *reply)
{
    /* Always collect the reply for comparison, even on replicas that have no client waiting for
     * it. */
    struct wire_writer own = {0};
    if (run(binding, fn, state, command, &(struct skein_reply){&own}, true))
        compare_results(binding, state, command, &own);
    skein_reply_put(reply, own.data, own.count);
    wire_writer_deinit(&own);
}

/* Repeats a query to check that it is deterministic. A value state is first copied by saving and
 * loading it, as a snapshot would, which also reorders its hash tables. */
static bool
ask_again(struct binding *binding, void *state, const struct skein_command *query,
          struct wire_writer *out)
{
    skein_binding_run_fn *fn = binding->machine->query;
    if (!binding->machine->load)
        return run(binding, fn, state, query, &(struct skein_reply){out}, false);
    struct wire_writer bytes = {0};
    void *copy = NULL;
    bool is_good = encode(binding, state, &bytes) && decode(binding, &bytes, &copy);
    wire_writer_deinit(&bytes);
    if (!is_good)
        return false;
    is_good = run(binding, fn, copy, query, &(struct skein_reply){out}, false);
    destroy(binding, copy);
    return is_good;
}

static void
query_and_compare(struct binding *binding, void *state, const struct skein_command *query,
                  struct skein_reply *reply)
{
    struct wire_writer first = {0}, second = {0};
    if (run(binding, binding->machine->query, state, query, &(struct skein_reply){&first}, false) &&
        history_wants_query(&binding->checks->history) &&
        ask_again(binding, state, query, &second) && !has_storage_error(binding, state) &&
        (first.count != second.count ||
         (first.count > 0 && memcmp(first.data, second.data, first.count) != 0)))
        binding->checks->fail(
            binding->checks,
            "the machine is not deterministic: a query has two answers for one state; do "
            "not use a clock, random numbers, the order of a hash table, or anything "
            "that the saved state lacks",
            query);
    skein_reply_put(reply, first.data, first.count);
    wire_writer_deinit(&first);
    wire_writer_deinit(&second);
}

/* ---- commands ---- */

static void
machine_apply(void *machine, const struct skein_command *command, struct skein_reply *reply)
{
    struct binding *binding = current();
    struct frame frame = frame_of(command);
    /* Skipping an unknown command would make this replica diverge from those that understand it. */
    if (!frame.is_valid)
        skein_crash("the log has a command that another kind of program, or a later one, wrote");
    skein_binding_run_fn *fn =
        frame.is_timer ? binding->machine->on_timer : binding->machine->apply;
    if (!fn)
        skein_crash("the log has a timer, and this program has no on_timer");
    if (binding->checks)
        apply_and_compare(binding, fn, state_of(binding, machine), &frame.command, reply);
    else
        (void)run(binding, fn, state_of(binding, machine), &frame.command, reply, true);
}

static void
machine_query(void *machine, const struct skein_command *query, struct skein_reply *reply)
{
    struct binding *binding = current();
    struct frame frame = frame_of(query);
    void *state = state_of(binding, machine);
    if (!frame.is_valid || frame.is_timer)
        return;
    if (binding->checks)
        query_and_compare(binding, state, &frame.command, reply);
    else
        (void)run(binding, binding->machine->query, state, &frame.command, reply, false);
}

static void
migrate(void *machine, uint16_t edition, const struct skein_command *step, struct skein_reply *next)
{
    struct binding *binding = current();
    struct invocation it = {CALLBACK_MIGRATE, .state = state_of(binding, machine), .input = step,
                            .reply = next, .number = edition};
    (void)invoke(binding, &it, true);
}

static void
merge_value(struct skein_bytes key, struct skein_bytes first, struct skein_bytes second,
            struct skein_reply *out)
{
    const struct skein_bytes parts[] = {key, first, second};
    (void)invoke(current(), &(struct invocation){CALLBACK_MERGE_VALUE, .reply = out, .key = parts},
                 true);
}

static bool
digest_value(const void *value, size_t count, struct skein_reply *out)
{
    return binding_encode_again(current(), SKEIN_BINDING_STORED, bytes_borrow(value, count),
                                out->out);
}

void
skein_binding_report_unreadable(const char *why)
{
    static _Thread_local uint64_t next_line_ns;
    struct binding *binding = current();
    USAGE_REQUIRE(binding && why,
                  "no callback is running, or `why` is NULL; pass a text from a callback");
    adapter_note_unreadable();
    if (binding->checks) {
        binding->checks->fail(binding->checks, why, NULL);
    } else if (skein_now_ns() >= next_line_ns) {
        next_line_ns = skein_deadline_in(REPORT_GAP_NS);
        obs_log(OBS_ERROR, "service", "a stored value cannot be read back", "why=\"%s\"", why);
    }
}

static uint64_t
next_timer_ms(void *machine)
{
    struct binding *binding = current();
    return find_timer_ms(binding, state_of(binding, machine));
}

static size_t
routing_key(const void *row_key, size_t count, const void **out_key)
{
    struct invocation it = {CALLBACK_ROUTING_KEY,
                            .input = &(struct skein_command){.data = row_key, .count = count}};
    bool is_good = invoke(current(), &it, true);
    *out_key = is_good ? it.key : NULL;
    return is_good ? it.number : 0;
}

/* ---- a state that is a value ---- */

static int
value_open(void **out_machine, void *config)
{
    struct binding *binding = current();
    void *state;
    if (!create(binding, &state, false))
        return skein_machine_fail(-SKEIN_EREFUSED, "the service cannot create its initial state");
    struct mem_arena *arena = mem_arena_set_current(NULL);
    struct value *value = mem_alloc(sizeof *value);
    mem_arena_set_current(arena);
    *value =
        (struct value){.binding = binding, .state = state, .node = (uint32_t)(uintptr_t)config};
    if (binding->checks)
        list_push_back(&binding->checks->values, &value->link);
    *out_machine = value;
    return 0;
}

static void
value_close(void *machine)
{
    struct value *value = machine;
    list_remove(&value->link);
    destroy(value->binding, value->state);
    mem_free(value);
}

static bool
can_decode(struct binding *binding, const struct wire_writer *bytes)
{
    void *copy;
    if (!decode(binding, bytes, &copy))
        return false;
    destroy(binding, copy);
    return true;
}

/* Encodes the whole value first, so that commands need not wait while it is written. */
static int
put_value(const struct value *value, bool is_checked, struct skein_sink *sink)
{
    struct wire_writer bytes = {0};
    wire_put_u64(&bytes, 0);
    int rc = encode(current(), value->state, &bytes) ? 0 : -SKEIN_EINVALID;
    if (rc == 0 && is_checked &&
        !can_decode(value->binding,
                    &(struct wire_writer){.data = bytes.data + 8, .count = bytes.count - 8}))
        rc = -SKEIN_EFORMAT;
    wire_store(bytes.data, bytes.count - 8, 8);
    skein_sink_captured(sink);
    for (size_t at = 0; rc == 0 && at < bytes.count; at += CHUNK_BYTES) {
        size_t left = bytes.count - at;
        rc = skein_sink_put(sink, bytes.data + at, left < CHUNK_BYTES ? left : CHUNK_BYTES);
    }
    wire_writer_deinit(&bytes);
    return rc;
}

/* Fails the checkpoint if the saved state cannot be loaded again, because the log is dropped after
 * a checkpoint. */
static int
value_save(void *machine, struct skein_sink *sink)
{
    return put_value(machine, true, sink);
}

static int
value_digest(void *machine, struct skein_sink *sink)
{
    return put_value(machine, false, sink);
}

/* Reads a length-prefixed value. The buffer grows only as bytes arrive, so that a wrong length
 * cannot cause a huge allocation. */
static int
read_value(struct skein_source *source, struct wire_writer *out)
{
    uint8_t head[8];
    int rc = skein_source_get(source, head, sizeof head);
    for (uint64_t left = rc == 0 ? wire_load(head, sizeof head) : 0; rc == 0 && left > 0;) {
        size_t count = left < CHUNK_BYTES ? (size_t)left : CHUNK_BYTES;
        rc = skein_source_get(source, wire_put_space(out, count), count);
        left -= count;
    }
    return rc;
}

static int
value_load(void *machine, struct skein_source *source)
{
    struct binding *binding = current();
    struct value *value = machine;
    struct wire_writer bytes = {0};
    void *state = NULL;
    int rc = read_value(source, &bytes);
    /* The checksums were correct, so a decoding failure is the program's fault. Report a format
     * error, which does not quarantine the file. */
    if (rc == 0 && !decode(binding, &bytes, &state))
        rc = -SKEIN_EFORMAT;
    wire_writer_deinit(&bytes);
    if (rc == 0 || create(binding, &state, true)) {
        destroy(binding, value->state);
        value->state = state;
    }
    return rc;
}

/*
 * Converts a snapshot of a value state into a table, and returns 1. Returns 0 if the snapshot
 * already holds a table. The first bytes tell the two apart: a table's snapshot begins with the
 * lengths of its first chunk and first key, or with zeros. Read as a value's length, those bytes
 * give 0 or at least 4 GiB.
 */
static int
convert(void *table, struct skein_source *source)
{
    struct binding *binding = current();
    struct wire_writer bytes = {0};
    uint8_t head[8];
    int rc = skein_source_peek(source, head);
    if (rc < 0 || wire_load(head, 8) == 0 || wire_load(head, 8) > UINT32_MAX)
        return rc;
    rc = read_value(source, &bytes);
    if (rc == 0 &&
        !run(binding, binding->own.convert, table,
             &(struct skein_command){.data = bytes.data, .count = bytes.count}, NULL, false))
        rc = -SKEIN_EFORMAT;
    wire_writer_deinit(&bytes);
    return rc < 0 ? rc : 1;
}

void
binding_close_values(struct binding_checks *checks, uint32_t node)
{
    list_for_each_safe (link, &checks->values) {
        struct value *value = LIST_ENTRY(link, struct value, link);
        if (value->node == node)
            value_close(value);
    }
}

/* ---- the tables of functions ---- */

const char *
binding_objection(const struct skein_binding_machine *machine,
                  const struct skein_binding_extras *extras)
{
    if (!machine || !machine->apply || !machine->query)
        return "a machine needs the callbacks apply and query";
    if (machine->load && (!machine->save || !machine->close))
        return "a machine with load needs the callbacks save and close";
    if (!machine->load && (machine->save || machine->close))
        return "a machine with save or close needs the callback load";
    if (machine->next_timer_ms && !machine->on_timer)
        return "a machine with next_timer_ms needs the callback on_timer";
    if (machine->on_timer && !machine->next_timer_ms)
        return "a machine with on_timer needs the callback next_timer_ms";
    if (!extras)
        return NULL;
    for (size_t count = 0; extras->handlers && extras->handlers[count].name; count++)
        if (count == SKEIN_BINDING_HANDLER_COUNT_MAX)
            return "a machine has at most 64 handlers";
    if (extras->transaction_edition &&
        (!machine->routing_key || extras->transaction_edition > UINT16_MAX))
        return "transaction_edition needs a routing_key, and is at most the machine's edition";
    if ((extras->project || extras->description_bytes) &&
        !(extras->project && extras->encode_again && extras->description &&
          extras->description_bytes))
        return "a description and project must be given together, with the callback encode_again";
    return extras->description_bytes > NODE_DESCRIPTION_BYTES_MAX
               ? "a description has at most 256 KiB"
               : NULL;
}

void
binding_init(struct binding *binding, const struct skein_binding_machine *machine,
             const struct skein_binding_extras *extras, struct binding_checks *checks)
{
    static const uint8_t timer_command = FRAME_TIMER;
    *binding = (struct binding){.machine = machine,
                                .ops = {.name = machine->name,
                                        .edition = machine->edition,
                                        .apply = machine_apply,
                                        .query = machine_query},
                                .extras = SKEIN_MACHINE_EXTRAS_INIT,
                                .checks = checks};
    if (extras)
        binding->own = *extras;
    binding->extras.feed_edition = binding->own.feed_edition;
    binding->extras.feed_rows = binding->own.feed_rows;
    binding->extras.feed_bytes = binding->own.feed_bytes;
    binding->extras.outbox_edition = binding->own.outbox_edition;
    if (machine->next_timer_ms) {
        binding->extras.next_timer_ms = next_timer_ms;
        binding->extras.timer_command = &timer_command;
        binding->extras.timer_command_bytes = sizeof timer_command;
    }
    if (machine->routing_key)
        binding->extras.routing_key = routing_key;
    if (binding->own.migrate)
        binding->extras.migrate = migrate;
    if (binding->own.merge_value && machine->routing_key)
        binding->extras.merge_value = merge_value;
    if (binding->own.convert)
        binding->extras.convert = convert;
    if (machine->load) {
        binding->ops.open = value_open;
        binding->ops.close = value_close;
        binding->ops.snapshot_save = value_save;
        binding->ops.snapshot_load = value_load;
        binding->extras.digest = value_digest;
    } else if (binding->own.encode_again) {
        binding->extras.digest_value = digest_value;
    }
}

void
binding_tag_state(struct skein_node *node)
{
    if (node->options.machine->apply != machine_apply)
        return;
    const struct binding *binding = BASE_CONTAINER_OF(node->options.machine, struct binding, ops);
    node->machine.adapter->is_compared_by_binding = true;
    node->machine.adapter->upgrade.state_tag = binding->own.state_tag;
}

void
binding_require_free_thread(const char *function)
{
    if (of_simulation || skein_shard_current())
        usage_fail(function, "this thread runs a node or a simulation already; use another thread");
}

void
binding_use_in_process(struct binding *binding)
{
    of_process = binding;
}

void
binding_use_in_thread(struct binding *binding)
{
    of_thread = binding;
}

void
binding_use_in_simulation(struct binding_checks *checks)
{
    of_simulation = checks;
}

struct skein_node_options
binding_options(const struct binding *binding, uint32_t node)
{
    return (struct skein_node_options){.machine = &binding->ops,
                                       .machine_config = (void *)(uintptr_t)node,
                                       .key_of = binding->machine->routing_key ? key_of : NULL,
                                       .transaction_edition =
                                           (uint16_t)binding->own.transaction_edition};
}
