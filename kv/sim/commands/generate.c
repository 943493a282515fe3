/* SPDX-License-Identifier: Apache-2.0 */
#include "kv/sim/commands/generate.h"

#include <ctype.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>

#include "base/mem.h"
#include "db/redis/reply.h"
#include "kv/command/command.h"
#include "kv/rdb/rdb.h"
#include "kv/lua/script_cache.h"

#define TAG_COUNT 3
#define KEYS_PER_TYPE 3
#define PAYLOAD_FOOTER_BYTES 10

#define PICK(generator, array) (array)[below(generator, BASE_COUNT_OF(array))]

struct text {
    const char *at, *end;
};

/* One command in the making. */
struct making {
    struct sim_generator *generator;
    const char *context;
    struct sim_request *request;
    uint32_t announced; /* by "numkeys" or "FIELDS count": the length of the next repetition */
    uint32_t key_count; /* of the last repetition of keys */
};

static uint64_t
below(struct sim_generator *generator, uint64_t limit)
{
    return prng_below(&generator->random, limit);
}

void
sim_request_add(struct sim_request *request, const void *data, size_t count)
{
    uint8_t *copy = mem_zalloc(count + 1);
    if (count > 0)
        memcpy(copy, data, count);
    mem_grow(&request->argv, &request->capacity, request->argc, sizeof(request->argv[0]));
    request->argv[request->argc++] = (struct kv_arg){copy, count};
}

void
sim_request_word(struct sim_request *request, const char *word)
{
    sim_request_add(request, word, strlen(word));
}

void
sim_request_deinit(struct sim_request *request)
{
    for (uint32_t i = 0; i < request->argc; i++)
        mem_free((void *)request->argv[i].data);
    mem_free(request->argv);
    *request = (struct sim_request){0};
}

bool
sim_request_is(const struct sim_request *request, uint32_t at, const char *word)
{
    return at < request->argc && strcasecmp((const char *)request->argv[at].data, word) == 0;
}

void
sim_generator_init(struct sim_generator *generator, uint64_t seed)
{
    *generator = (struct sim_generator){0};
    prng_init(&generator->random, seed);
    for (const struct kv_command *command; (command = kv_command_at(generator->command_count));) {
        skein_assert(generator->command_count < SIM_COMMANDS_MAX);
        generator->commands[generator->command_count++] = command;
    }
}

void
sim_generator_deinit(struct sim_generator *generator)
{
    wire_writer_deinit(&generator->payload);
    wire_writer_deinit(&generator->libraries);
    sim_request_deinit(&generator->repair);
}

/* ---- values ---- */

static void
put_text(struct wire_writer *out, const char *text)
{
    wire_put_raw(out, text, strlen(text));
}

static void
put_number(struct wire_writer *out, uint64_t number)
{
    char text[24];
    snprintf(text, sizeof(text), "%" PRIu64, number);
    put_text(out, text);
}

/* Mostly a key that holds the type of the command. */
static void
put_key(struct making *making, struct wire_writer *out)
{
    static const char *const types[] = {"string", "bitmap", "hyperloglog", "hash", "list",
                                        "sorted", "set",    "stream",      "geo"};
    struct sim_generator *generator = making->generator;
    const char *type = PICK(generator, types);
    if (below(generator, 25) > 0)
        for (size_t i = 0; i < BASE_COUNT_OF(types); i++)
            type = strncmp(making->context, types[i], strlen(types[i])) == 0 ? types[i] : type;
    put_text(out, "{");
    put_number(out,
               generator->mixes_tags ? below(generator, TAG_COUNT) : generator->tag % TAG_COUNT);
    put_text(out, "}");
    put_text(out, type);
    put_number(out, below(generator, 1 + below(generator, KEYS_PER_TYPE)));
}

/* Now and then with a changed byte under a correct checksum, which only the parser can refuse. */
static void
put_payload(struct sim_generator *generator, bool of_key, struct wire_writer *out)
{
    const struct wire_writer *learnt = of_key ? &generator->payload : &generator->libraries;
    struct kv_arg payload = {learnt->data, learnt->count};
    if (of_key && below(generator, 2))
        payload = sim_redis_payloads[below(generator, sim_redis_payload_count)];
    wire_put_raw(out, payload.data, payload.count);
    if (generator->keeps_payloads_intact || out->count <= PAYLOAD_FOOTER_BYTES ||
        below(generator, 4) > 0)
        return;
    uint64_t bit = below(generator, 8 * (out->count - PAYLOAD_FOOTER_BYTES));
    out->data[bit / 8] ^= 1u << bit % 8;
    wire_store(out->data + out->count - 8, rdb_crc64(0, out->data, out->count - 8), 8);
}

static const char *
draw_script(struct sim_generator *generator)
{
    return sim_other_scripts[below(generator, sim_other_script_count)];
}

static void
put_escape(struct making *making, char letter, struct wire_writer *out)
{
    struct sim_generator *generator = making->generator;
    char digest[KV_SHA1_DIGITS + 1];
    const char *text = "";
    if (letter == 'k')
        put_key(making, out);
    else if (letter == 't')
        put_number(out, generator->wall_ms / 1000 + below(generator, 5));
    else if (letter == 'T')
        put_number(out, generator->wall_ms + below(generator, 3000));
    else if (letter == 'p' || letter == 'f')
        put_payload(generator, letter == 'p', out);
    else if (letter == 'w')
        for (uint64_t left = below(generator, 8) ? below(generator, 150) : 1200; left > 0; left--)
            wire_put_u8(out, (uint8_t)('a' + left % 7));
    else if (letter == 'i')
        text = *(text = PICK(generator, generator->ids)) ? text : "0-1";
    else if (letter == 'c' || letter == 'n')
        text = *(text = letter == 'c' ? generator->cursor : generator->client_id) ? text : "0";
    else if (letter == 'l')
        text = sim_libraries[below(generator, sim_library_count)];
    else
        text = draw_script(generator);
    if (letter == 'h')
        kv_sha1(text, strlen(text), digest);
    put_text(out, letter == 'h' ? digest : text);
}

static struct text
choose(struct sim_generator *generator, struct text text)
{
    struct text chosen = text;
    const char *begin = text.at;
    uint64_t count = 0;
    int depth = 0;
    for (const char *at = text.at; at <= text.end; at++) {
        if (at < text.end && (*at != '|' || depth > 0)) {
            depth += (*at == '<' || *at == '[') - (*at == '>' || *at == ']');
            continue;
        }
        if (below(generator, ++count) == 0)
            chosen = (struct text){begin, at};
        begin = at + 1;
    }
    return chosen;
}

/*
 * @values are alternatives, separated by commas. In them, %N is a number below N, and
 *
 *   %k a key        %w filler         %t, %T a time soon, in seconds and in milliseconds
 *   %s a script     %h its digest     %l a library      %f what FUNCTION DUMP replied
 *   %i a stream id  %c a cursor       %n a client's id  %p what DUMP replied
 */
static void
expand(struct making *making, const char *values)
{
    struct wire_writer out = {0};
    const char *at = values;
    uint64_t count = 1;
    for (const char *comma = strchr(values, ','); comma; comma = strchr(comma + 1, ','))
        at = below(making->generator, ++count) == 0 ? comma + 1 : at;
    while (*at && *at != ',') {
        char *end;
        if (*at != '%') {
            wire_put_u8(&out, (uint8_t)*at++);
        } else if (isdigit((unsigned char)at[1])) {
            put_number(&out, below(making->generator, strtoull(at + 1, &end, 10)));
            at = end;
        } else {
            put_escape(making, at[1], &out);
            at += 2;
        }
    }
    sim_request_add(making->request, out.data, out.count);
    wire_writer_deinit(&out);
}

/* ---- syntax (struct kv_command); here a word that begins with a quote is a keyword too ---- */

static void
make_word(struct making *making, struct text word)
{
    struct sim_request *request = making->request;
    char name[SIM_WORD_BYTES];
    snprintf(name, sizeof(name), "%.*s", (int)(word.end - word.at), word.at);
    if (!islower((unsigned char)name[0])) {
        sim_request_word(request, name + (name[0] == '\''));
    } else if (strcmp(name, "numkeys") == 0 || strcmp(name, "numids") == 0 ||
               (strcmp(name, "count") == 0 &&
                sim_request_is(request, request->argc - 1, "FIELDS"))) {
        making->announced = 1 + (uint32_t)below(making->generator, 3);
        sim_request_add(request, &"0123"[making->announced], 1);
    } else {
        expand(making, sim_values_of(making->context, name));
    }
}

static const char *
end_of_element(struct text text)
{
    int depth = 0;
    const char *at = text.at;
    bool is_group = *at == '<' || *at == '[';
    for (; at < text.end && (depth > 0 || *at != ' '); at++)
        depth += is_group * ((*at == '<' || *at == '[') - (*at == '>' || *at == ']'));
    return at;
}

static uint32_t
draw_repetitions(struct making *making, struct text element)
{
    uint32_t count = 1 + (uint32_t)below(making->generator, 3);
    bool follows_keys =
        strncmp(element.at, "id+", 3) == 0 || strncmp(element.at, "weight+", 7) == 0;
    if (making->announced)
        count = making->announced;
    else if (follows_keys && making->key_count)
        count = making->key_count;
    else if (*element.at == '[')
        count--;
    making->announced = 0;
    if (strncmp(element.at, "key+", 4) == 0)
        making->key_count = count;
    return count;
}

static void
make_choice(struct making *making, struct text text) /* NOLINT(misc-no-recursion) */
{
    text = choose(making->generator, text);
    while (text.at < text.end) {
        struct text element = {text.at, end_of_element(text)};
        text.at = element.end + (element.end < text.end);
        uint32_t count = *element.at != '[' || below(making->generator, 5) < 2;
        if (element.end - element.at > 1 && element.end[-1] == '+') {
            count = draw_repetitions(making, element);
            element.end--;
        }
        while (count-- > 0) {
            if (*element.at == '[' || *element.at == '<')
                make_choice(making, (struct text){element.at + 1, element.end - 1});
            else
                make_word(making, element);
        }
    }
}

void
sim_generate_syntax(struct sim_generator *generator, const char *context, const char *syntax,
                    struct sim_request *request)
{
    struct making making = {generator, context, request};
    make_choice(&making, (struct text){syntax, syntax + strlen(syntax)});
}

void
sim_generate(struct sim_generator *generator, const struct kv_command *command,
             struct sim_request *request)
{
    const char *syntax = sim_syntax_of(command->name);
    char context[2 * SIM_WORD_BYTES];
    snprintf(context, sizeof(context), "%s %s", kv_group_name(command->group), command->name);
    sim_request_word(request, command->name);
    sim_generate_syntax(generator, context, syntax ? syntax : command->syntax, request);
}

void
sim_generate_fill(struct sim_generator *generator, uint32_t count, struct sim_request *request)
{
    static const struct {
        const char *context, *head, *element;
    } kinds[] = {{"string", "'set key value", ""},
                 {"stream", "'xadd key * field value", ""},
                 {"list", "'rpush key", "element"},
                 {"set", "'sadd key", "member"},
                 {"hash", "'hset key", "field value"},
                 {"sorted-set", "'zadd key", "score member"},
                 {"sorted-set", "'zadd key", "1 member"},
                 {"geo", "'geoadd key", "longitude latitude member"},
                 {"list", "'rpush key", "many"},
                 {"set", "'sadd key", "many"},
                 {"set", "'sadd key", "number"},
                 {"hash", "'hset key", "many value"},
                 {"sorted-set", "'zadd key", "score many"},
                 {"hyperloglog", "'pfadd key", "number number number number"},
                 {"geo", "'geoadd key", "longitude latitude many"}};
    const size_t small_kind_count = 8;
    size_t kind =
        count <= SIM_SMALL_FILL_COUNT
            ? below(generator, small_kind_count)
            : small_kind_count + below(generator, BASE_COUNT_OF(kinds) - small_kind_count);
    sim_generate_syntax(generator, kinds[kind].context, kinds[kind].head, request);
    while (count-- > 0)
        sim_generate_syntax(generator, kinds[kind].context, kinds[kind].element, request);
}

static void
add_number(struct sim_request *request, uint32_t number)
{
    char text[12];
    snprintf(text, sizeof(text), "%u", number);
    sim_request_word(request, text);
}

void
sim_generate_checked(struct sim_generator *generator, uint32_t count, struct sim_request *request)
{
    generator->mixes_tags &= generator->has_transactions;
    sim_request_word(request, "EVAL");
    sim_request_word(request, sim_model_script);
    sim_generate_syntax(generator, "", "1 key", request);
    while (count > 0) {
        const struct kv_command *command =
            generator->commands[below(generator, generator->command_count)];
        struct sim_request inner = {0};
        if (command->kind == KV_LOCAL || command->script || command->publishes)
            continue;
        if (below(generator, SIM_SMALL_FILL_ONE_IN) == 0)
            sim_generate_fill(generator, SIM_SMALL_FILL_COUNT, &inner);
        else
            sim_generate(generator, command, &inner);
        command = kv_command_find(inner.argv[0]);
        struct kv_key_range keys = kv_command_arity_ok(command, inner.argc)
                                       ? kv_command_keys(command, inner.argv, inner.argc)
                                       : (struct kv_key_range){.step = 1};
        if (kv_key_count(keys) > 0) {
            sim_request_word(request, command->kind == KV_WRITE ? "w" : "r");
            add_number(request, kv_key_count(keys));
            add_number(request, inner.argc);
            for (uint32_t i = 0; i < kv_key_count(keys) + inner.argc; i++) {
                struct kv_arg arg =
                    inner
                        .argv[i < kv_key_count(keys) ? kv_key_at(keys, i) : i - kv_key_count(keys)];
                sim_request_add(request, arg.data, arg.count);
            }
            count--;
        }
        sim_request_deinit(&inner);
    }
}

void
sim_generate_mistake(struct sim_generator *generator, struct sim_request *request)
{
    uint64_t dice = below(generator, 4);
    if (dice > 0)
        sim_generate_syntax(generator, "", "mistake", request);
    if (dice == 1 || request->argc < 2 + (dice > 0))
        return;
    /* The last argument, which may be the new one, replaces another. */
    struct kv_arg last = request->argv[--request->argc];
    struct kv_arg *gone =
        dice > 0 ? &request->argv[1 + below(generator, request->argc - 1)] : &last;
    mem_free((void *)gone->data);
    *gone = last;
}

bool
sim_generate_repair(struct sim_generator *generator, struct sim_request *request)
{
    *request = generator->repair;
    generator->repair = (struct sim_request){0};
    return request->argc > 0;
}

/* ---- learning ---- */

static void
plan_repair(struct sim_generator *generator, const struct sim_request *failed, bool lacks_group)
{
    const struct kv_command *command = kv_command_find(failed->argv[0]);
    struct kv_key_range keys = kv_command_keys(command, failed->argv, failed->argc);
    struct sim_request *repair = &generator->repair;
    if (kv_key_count(keys) == 0 || repair->argc > 0)
        return;
    struct kv_arg key =
        failed->argv[kv_key_at(keys, (uint32_t)below(generator, kv_key_count(keys)))];
    sim_generate_syntax(generator, "", lacks_group ? "XGROUP CREATE" : "DEL", repair);
    sim_request_add(repair, key.data, key.count);
    sim_generate_syntax(generator, "", lacks_group ? "group 0 MKSTREAM" : "", repair);
}

static void
learn_ids(struct sim_generator *generator, /* NOLINT(misc-no-recursion) */
          const struct skein_redis_reply *reply)
{
    if (reply->type == SKEIN_REDIS_STRING && reply->bytes < SIM_WORD_BYTES &&
        isdigit((unsigned char)reply->data[0]) && strchr(reply->data, '-'))
        memcpy(PICK(generator, generator->ids), reply->data, reply->bytes + 1);
    for (size_t i = 0; i < reply->count && i < 3; i++)
        learn_ids(generator, &reply->elements[i]);
}

void
sim_generator_learn(struct sim_generator *generator, const struct sim_request *request,
                    const struct skein_redis_reply *reply)
{
    const char *name = (const char *)request->argv[0].data;
    struct wire_writer *payload = sim_request_is(request, 0, "dump")   ? &generator->payload
                                  : sim_request_is(request, 1, "dump") ? &generator->libraries
                                                                       : NULL;
    if (redis_is_error(reply, "WRONGTYPE") || redis_is_error(reply, "NOGROUP")) {
        plan_repair(generator, request, reply->data[0] == 'N');
    } else if (payload && reply->type == SKEIN_REDIS_STRING &&
               reply->bytes <= SIM_PAYLOAD_BYTES_MAX) {
        payload->count = 0;
        wire_put_raw(payload, reply->data, reply->bytes);
    } else if (strcasestr(name, "scan") && reply->count == 2) {
        snprintf(generator->cursor, SIM_WORD_BYTES, "%s", reply->elements[0].data);
    } else if (sim_request_is(request, 0, "client") && sim_request_is(request, 1, "id")) {
        snprintf(generator->client_id, SIM_WORD_BYTES, "%" PRId64, reply->integer);
    } else if (tolower((unsigned char)name[0]) == 'x') {
        learn_ids(generator, reply);
    }
}
