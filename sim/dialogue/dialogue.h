/* SPDX-License-Identifier: Apache-2.0 */
#ifndef SIM_DIALOGUE_H
#define SIM_DIALOGUE_H

#include <stdio.h>

#include "base/wire.h"
#include "sim/world/world.h"

/*
 * A dialogue is a text of statements and of the replies that they must get. It runs in a simulated
 * cluster without random faults, where nothing excuses a refusal or a delay.
 * docs/design/0012-simulator.md describes the language.
 *
 *   dialogue.c  the statements in order, their words, variables and expectations
 *   pattern.c   the patterns of expected replies
 *   talk.c      statements for the client port
 *   manage.c    statements for the management API
 *   trouble.c   statements that disturb a machine, and one that tells what it has used
 *   offline.c   the tools that work on the files of a stopped node
 *   equipment.c what a node finds on its machine
 *   multicast.c a statement for multicast DNS
 *   stage.c     machines that run `skein serve`, and the statements that start and stop them
 */

#define DIALOGUE_CLIENT_PORT 7000
#define DIALOGUE_HTTP_PORT 8080
#define DIALOGUE_PEER_PORT 7100
#define DIALOGUE_MACHINE_COUNT 6
#define DIALOGUE_WORD_COUNT_MAX 64
#define DIALOGUE_VARIABLE_COUNT_MAX 64
#define DIALOGUE_NAME_BYTES 24
#define DIALOGUE_WHY_BYTES 768

/* Each word is followed by a NUL. */
struct dialogue_words {
    const char *at[DIALOGUE_WORD_COUNT_MAX];
    size_t bytes[DIALOGUE_WORD_COUNT_MAX];
    uint32_t count;
};

struct dialogue;

struct dialogue_verb {
    const char *name; /* NULL ends a table; a leading "." stands for a connection's letter */
    uint32_t word_count_min;
    void (*run)(struct dialogue *dialogue, const struct dialogue_words *words);
};

struct dialogue_connection {
    struct skein_stream *stream; /* NULL: closed */
    struct skein_tls *tls;       /* NULL: plaintext */
    struct wire_writer in;       /* received, and not yet part of a reply */
};

/* What trouble.c remembers of a machine. */
struct dialogue_machine {
    char failing_path[64];
    uint64_t now_ns, turns, sent_bytes, writes, syncs; /* at the last "usage" */
};

/* Set the first group of fields, and zero the rest. */
struct dialogue {
    const char *name, *text;
    struct sim_world *world;
    const struct dialogue_verb *own_verbs; /* may be NULL */
    void *owner;
    FILE *transcript; /* gets each statement and reply, and failures do not end the run; or NULL */

    uint32_t line; /* of the statement in progress */
    uint64_t within_ns;
    struct wire_writer reply; /* as one line */
    size_t body_at;           /* what precedes this offset is only for "~" and "!" */
    bool is_error;            /* the reply fails a statement that has no "=>" */
    struct dialogue_connection connections['z' - 'a' + 1];
    struct dialogue_machine machines[DIALOGUE_MACHINE_COUNT];
    struct {
        char name[DIALOGUE_NAME_BYTES];
        char *value;
    } variables[DIALOGUE_VARIABLE_COUNT_MAX];
    char why[DIALOGUE_WHY_BYTES]; /* the first failure, or "" */
};

/* ---- dialogue.c ---- */

/* dialogue_run - **Runs on** a simulated machine, in a fiber with a large stack. It frees what it
 * has allocated. **Returns** false, with a line in `why`, if a statement has failed. */
bool dialogue_run(struct dialogue *dialogue);
/* dialogue_execute - run one statement, and leave its reply. */
void dialogue_execute(struct dialogue *dialogue, const struct dialogue_words *words);
/* dialogue_fail - note the first failure, with the present line. */
void dialogue_fail(struct dialogue *dialogue, const char *format, ...)
    __attribute__((format(printf, 2, 3)));
/* dialogue_set, dialogue_get - a variable. One that was never set is NULL. */
void dialogue_set(struct dialogue *dialogue, const char *name, const char *value, size_t bytes);
const char *dialogue_get(const struct dialogue *dialogue, const char *name);
/* dialogue_put - add to the reply. A line's end becomes \n, and an unprintable byte \xNN. */
void dialogue_put(struct dialogue *dialogue, const void *data, size_t count);
void dialogue_print(struct dialogue *dialogue, const char *format, ...)
    __attribute__((format(printf, 2, 3)));
/* dialogue_number - the word @at as a number from 1 to @max; otherwise the dialogue fails. */
uint64_t dialogue_number(struct dialogue *dialogue, const struct dialogue_words *words, uint32_t at,
                         uint64_t max);

/* ---- pattern.c ---- */

/* dialogue_match - whether @pattern matches all of @text, or with @anywhere a part of it. A match
 * sets the variables that the pattern names, unless @dialogue is NULL. */
bool dialogue_match(struct dialogue *dialogue, const char *pattern, const char *text,
                    bool anywhere);

/* ---- talk.c, manage.c, trouble.c ---- */

extern const struct dialogue_verb dialogue_talk_verbs[], dialogue_manage_verbs[],
    dialogue_trouble_verbs[];
/* dialogue_talk_together - run a statement that names several connections, such as "abc: PING".
 * False if it is none. */
bool dialogue_talk_together(struct dialogue *dialogue, const struct dialogue_words *words);
/* dialogue_connect - to a port of machine @node. False, with the reply set, if that fails. */
bool dialogue_connect(struct dialogue *dialogue, struct dialogue_connection *connection,
                      uint32_t node, uint16_t port);
/* dialogue_open_tls - trust the file $trust, and show the file $certificate if that is set. NULL if
 * $trust is not set. */
struct skein_tls *dialogue_open_tls(struct dialogue *dialogue);
/* dialogue_receive - more bytes. **Returns** as skein_stream_read. */
ssize_t dialogue_receive(struct dialogue_connection *connection, uint64_t deadline_ns);
void dialogue_disconnect(struct dialogue_connection *connection);

/* ---- offline.c ---- */

/* dialogue_offline - run the tool that @argv names. @out_text gets its findings or its error. */
int dialogue_offline(int argc, char **argv, char out_text[512]);

/* ---- stage.c ---- */

/* dialogue_perform - run the dialogue in a world of its own. The seed decides the latencies, the
 * order of fibers and the number of shards. **Returns** as dialogue_run. */
bool dialogue_perform(struct dialogue *dialogue, uint64_t seed, bool shows_log);

#endif
