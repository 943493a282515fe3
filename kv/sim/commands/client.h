/* SPDX-License-Identifier: Apache-2.0 */
#ifndef SIM_COMMANDS_CLIENT_H
#define SIM_COMMANDS_CLIENT_H

#include "kv/sim/commands/generate.h"
#include "kv/sim/commands/reference.h"

#define EXCHANGE_COUNT_MAX 24
#define SIM_API_PORT 8080
/* What a node is told that its disk has left. */
#define SIM_FREE_BYTES ((uint64_t)1 << 30)

/* A connection. Zeroed: closed. */
struct line {
    struct skein_stream *stream;
    uint32_t node;
    uint8_t db;
    bool resp3;
};

struct command_client {
    struct sim_cluster *cluster;
    struct sim_reference *reference;
    struct sim_generator generator;
    uint32_t number, group;
    struct line line;
    uint64_t sequence;        /* makes tokens and messages unique */
    bool may_destroy;         /* the other workloads have ended, so their keys may go too */
    uint32_t huge_count_left; /* of collections that take long to read */
    uint64_t kills_until_ns;  /* its last SCRIPT KILL was answered; SKEIN_NEVER: not yet */
    char api_cursor[2 * SIM_WORD_BYTES], observer_token[4 * SIM_WORD_BYTES]; /* or empty */
};

/* Commands that are sent together, and what came back. Zeroed: empty. */
struct exchange {
    struct sim_request requests[EXCHANGE_COUNT_MAX];
    uint32_t count;
    struct skein_redis_reply *replies;
    size_t reply_count, reply_capacity;
    uint64_t begun_ns; /* in the world's time */
};

static inline uint64_t
client_below(struct command_client *client, uint64_t limit)
{
    return prng_below(&client->generator.random, limit);
}

/* ---- commands.c ---- */

/* clients_may_have_killed - a SCRIPT KILL of any client was in flight at or after @since_ns. */
bool clients_may_have_killed(const struct sim_cluster *cluster, uint64_t since_ns);

/* ---- exchange.c ---- */

/* line_open - connect to @node, or with 0 to any. False if it cannot be reached. */
bool line_open(struct command_client *client, struct line *line, uint32_t node);
void line_close(struct line *line);

/* exchange_next - a further, empty request. */
struct sim_request *exchange_next(struct exchange *exchange);
/* exchange_add - a further request; NULL ends @words. */
void exchange_add(struct exchange *exchange, const char *const *words);
#define EXCHANGE_ADD(exchange, ...) exchange_add(exchange, (const char *const[]){__VA_ARGS__, NULL})
/* exchange_send - the requests, and behind them a PING with a token. False closes @line. */
bool exchange_send(struct command_client *client, struct line *line, struct exchange *exchange);
/* exchange_receive - everything up to the token, which must be well-formed. False closes @line. */
bool exchange_receive(struct command_client *client, struct line *line, struct exchange *exchange);
/* exchange_run - both on the client's own line, where each request must get exactly one reply. */
bool exchange_run(struct command_client *client, struct exchange *exchange);
/* exchange_deinit - it is empty afterwards. */
void exchange_deinit(struct exchange *exchange);

bool reply_is(const struct skein_redis_reply *reply, const char *text);
/* reply_is_trouble - an error that says something of the node or the cluster, not the command. */
bool reply_is_trouble(const struct skein_redis_reply *reply);

/* ---- turn_table.c ---- */

/* client_generate - any command that is safe for the other workloads. One that @is_plain gets one
 * reply, and leaves the connection as it was. */
void client_generate(struct command_client *client, bool is_plain, struct sim_request *request);
/* client_check - @reply must be what a machine replied to @request. */
void client_check(struct command_client *client, const struct exchange *exchange,
                  const struct sim_request *request, const struct skein_redis_reply *reply);
/* client_run - exchange_run, and client_check of every reply. */
bool client_run(struct command_client *client, struct exchange *exchange);

void turn_pipeline(struct command_client *client);
void turn_transaction(struct command_client *client);
void turn_in_script(struct command_client *client);
void turn_wild(struct command_client *client);

/* ---- turn_special.c ---- */

void turn_fill(struct command_client *client);
void turn_long_read(struct command_client *client);
void turn_script(struct command_client *client);
void turn_shortage(struct command_client *client);
void turn_pubsub(struct command_client *client);
void turn_blocking(struct command_client *client);
void turn_model(struct command_client *client);

/* ---- turn_api.c, turn_export.c, turn_scatter.c ---- */

void turn_api(struct command_client *client);
void turn_export(struct command_client *client);
void turn_scatter(struct command_client *client);

#endif
