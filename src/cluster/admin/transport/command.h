/* SPDX-License-Identifier: Apache-2.0 */
#ifndef ADMIN_COMMAND_H
#define ADMIN_COMMAND_H

#include "base/wire.h"
#include "cluster/admin/transport/client.h"

/*
 * The operations as SKEIN commands, for the node and for its clients. There are two forms:
 *
 *   SKEIN DRAIN 4            the row's own syntax, if it has one. Every release understands these,
 *                            and the node runs them itself instead of asking the leader.
 *   SKEIN API drain node=4   any row, with the results of HTTP and QUIC.
 *
 * A "row" is an operation's entry in the table of operations.
 * "Words" are a command's arguments after SKEIN, so the first is the subcommand.
 */

#define ADMIN_API_WORD "API"
#define ADMIN_WORD_COUNT_MAX (2 + ADMIN_PARAM_COUNT_MAX + ADMIN_MAP_COUNT_MAX + 1)

/* A reply. **Ownership**: wire_writer_deinit of `text`. */
struct admin_answer {
    enum { ADMIN_ANSWER_STATUS, ADMIN_ANSWER_ERROR, ADMIN_ANSWER_BULK } type;
    struct wire_writer text;
};

/* ---- command_words.c ---- */

/* admin_command_find - the operation whose syntax begins with @verb, in any case, or NULL. If two
 * rows match, it returns the row that takes @argument_count further words. */
const struct admin_operation *admin_command_find(const char *verb, uint32_t argument_count);
/* admin_command_takes - whether the syntax allows @argument_count words after the verb. */
bool admin_command_takes(const struct admin_operation *operation, uint32_t argument_count);
/* admin_command_read - add the arguments in @words to @args. **Returns** false, with a line in
 * @out_why, if they do not fit the syntax. */
bool admin_command_read(const struct admin_operation *operation, const char *const *words,
                        uint32_t count, json_t *args, char out_why[512]);
/* admin_command_write - the reverse of admin_command_read. With @as_api, it writes the words of
 * SKEIN API without a value. **Returns** an array of strings. */
json_t *admin_command_write(const struct admin_operation *operation, const json_t *args,
                            bool as_api);

/* ---- command_text.c ---- */

/* admin_command_answer - format the reply to a successful command in the operation's own syntax. */
void admin_command_answer(const struct admin_operation *operation, const json_t *result,
                          struct admin_answer *out_answer);
/* admin_command_result - parse such a reply back into a result. Fields that the reply lacks are
 * null, 0 or empty. */
json_t *admin_command_result(const struct admin_operation *operation, struct bytes text);

/* ---- command.c ---- */

/* The node that an operation acts on. Operations with their own SKEIN syntax need only this, and no
 * struct skein_admin. */
struct admin_subject {
    struct replica *replica;            /* NULL on a data node */
    struct partition_shard *partitions; /* NULL if the node runs without partitions */
    uint32_t node, group_count;
    bool loopback_peers_only;
};

/*
 * admin_implied_verb - find the role change that a command implies: ADD promotes an existing
 * learner, and LEARNER demotes an existing voter. @peers is a list such as "2,4=db-4:7101".
 * **Returns** "PROMOTE" or "DEMOTE" if @verb changes the role of one of @peers, and otherwise NULL.
 * A data node does not know the members' roles, so it assumes that a role changes.
 */
const char *admin_implied_verb(const struct admin_subject *subject, const char *verb,
                               const char *peers);

/* admin_command_run - run a command in its own syntax, which the caller has authorized and will
 * audit. Suspends. */
void admin_command_run(const struct admin_subject *subject, const struct admin_operation *operation,
                       const char *const *words, uint32_t count, uint64_t deadline_ns,
                       struct admin_answer *out_answer);

struct admin_caller;
struct admin_api_command {
    const struct admin_caller *caller;
    const char *const *words; /* the words after SKEIN API */
    uint32_t count;
    struct bytes last_word; /* the last word as raw bytes, because it may be a binary value */
    uint64_t answer_bytes_max;
};
/* admin_command_call - authorize, run and audit SKEIN API. Suspends. */
void admin_command_call(struct skein_admin *admin, const struct admin_api_command *command,
                        struct admin_answer *out_answer);

/* admin_command_response - convert a reply to a response for the client. @is_error says that it is
 * an error reply. **Ownership**: admin_response_close. **Returns** the status, as over HTTP. */
int admin_command_response(const struct admin_operation *operation, bool as_api, bool is_error,
                           struct bytes text, struct admin_response **out_response);

#endif
