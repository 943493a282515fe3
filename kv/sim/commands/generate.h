/* SPDX-License-Identifier: Apache-2.0 */
#ifndef SIM_GENERATE_H
#define SIM_GENERATE_H

#include "base/prng.h"
#include "base/wire.h"
#include "resp/arg.h"
#include "skein/redis.h"

/*
 * Random commands, made from the command table and from the syntax that COMMAND DOCS shows. A new
 * command needs nothing here unless its arguments have new names (values.c), or its syntax ends in
 * "[arg]+". kv/sim/commands/generate_test.c fails for a command that never succeeds.
 *
 * Keys are "{tag}type0" and so on. No other workload has such keys.
 */

struct kv_command;

/* Zeroed: empty. It owns its arguments. */
struct sim_request {
    struct kv_arg *argv;
    uint32_t argc;
    size_t capacity;
};

void sim_request_add(struct sim_request *request, const void *data, size_t count);
void sim_request_word(struct sim_request *request, const char *word);
void sim_request_deinit(struct sim_request *request);
/* sim_request_is - whether argument @at exists and is @word, in any case. */
bool sim_request_is(const struct sim_request *request, uint32_t at, const char *word);

#define SIM_PAYLOAD_BYTES_MAX 32768
#define SIM_WORD_BYTES 48

#define SIM_COMMANDS_MAX 512

struct sim_generator {
    const struct kv_command *commands[SIM_COMMANDS_MAX]; /* the table; kv_command_at is slow */
    size_t command_count;
    struct prng random;
    uint64_t wall_ms; /* for expiries at a time */
    uint32_t tag;     /* of the keys */
    bool mixes_tags;
    bool keeps_payloads_intact; /* a real Redis accepts a damaged one, and crashes later */
    bool has_transactions;      /* so a script may use the keys of any tag */
    /* Learnt from replies, because they cannot be guessed. */
    char ids[4][SIM_WORD_BYTES], cursor[SIM_WORD_BYTES], client_id[SIM_WORD_BYTES];
    struct wire_writer payload, libraries;
    struct sim_request repair; /* of the key at which a command has just failed; or empty */
};

void sim_generator_init(struct sim_generator *generator, uint64_t seed);
void sim_generator_deinit(struct sim_generator *generator);

/* sim_generate - append @command and random arguments to @request. */
void sim_generate(struct sim_generator *generator, const struct kv_command *command,
                  struct sim_request *request);
/* sim_generate_syntax - append what @syntax describes, for a command of @context: a group of the
 * documentation, such as "list", and a name. */
void sim_generate_syntax(struct sim_generator *generator, const char *context, const char *syntax,
                         struct sim_request *request);
/* sim_generate_fill - a command that adds @count elements to a collection. A small fill has those
 * that other commands name, which would mostly meet empty keys without it. */
#define SIM_SMALL_FILL_COUNT 5
#define SIM_SMALL_FILL_ONE_IN 4
void sim_generate_fill(struct sim_generator *generator, uint32_t count,
                       struct sim_request *request);
/* sim_generate_repair - a command that deletes a key of the wrong type, or creates a missing
 * consumer group. Most commands would fail without these. False if none is needed. */
bool sim_generate_repair(struct sim_generator *generator, struct sim_request *request);
/* sim_generate_checked - an EVAL of model.lua, which checks @count commands and replies "ok". */
void sim_generate_checked(struct sim_generator *generator, uint32_t count,
                          struct sim_request *request);
/* sim_generate_mistake - drop, add, or replace an argument. */
void sim_generate_mistake(struct sim_generator *generator, struct sim_request *request);
void sim_generator_learn(struct sim_generator *generator, const struct sim_request *request,
                         const struct skein_redis_reply *reply);

/* ---- values.c ---- */

/* sim_values_of - the values of the argument @name: see expand in generate.c. */
const char *sim_values_of(const char *context, const char *name);
/* sim_syntax_of - the arguments of a command whose documentation leaves them open; else NULL. */
const char *sim_syntax_of(const char *name);

/* ---- edges.c ---- */

/* sim_generate_edge - replace the argument @at by a value of its kind at which some limit lies. */
void sim_generate_edge(struct sim_generator *generator, struct sim_request *request, uint32_t at);
/* sim_generate_library_call - a script that calls one of the functions in @row of a table, with
 * arguments of any number and type. False if there is no such row. */
bool sim_generate_library_call(struct sim_generator *generator, size_t row, bool is_frozen,
                               struct wire_writer *out);
/* sim_generate_expression - a script that gives values of any type to operators and statements. */
void sim_generate_expression(struct sim_generator *generator, struct wire_writer *out);

/* ---- payloads.c ---- */

extern const struct kv_arg sim_redis_payloads[];
extern const size_t sim_redis_payload_count;

/* ---- scripts.c ---- */

/* Scripts that check their own results and return "ok". They take one key, and delete it. The
 * first few also run in the first release's interpreter. */
#define SIM_FROZEN_SCRIPT_COUNT 4
extern const char *const sim_checking_scripts[];
extern const size_t sim_checking_script_count;
/* Scripts with any result, errors included. They take one key and one argument. */
extern const char *const sim_other_scripts[];
extern const size_t sim_other_script_count;
extern const char *const sim_libraries[];
extern const size_t sim_library_count;
extern const char sim_model_script[]; /* model.lua */

#endif
