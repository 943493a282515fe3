/* SPDX-License-Identifier: Apache-2.0 */
#ifndef SIM_TRANSCRIPT_H
#define SIM_TRANSCRIPT_H

#include <stdio.h>

#include "base/wire.h"
#include "cluster/admin/operation.h"
#include "sim/world/world.h"

/*
 * A transcript is a text of statements and of the replies that they must get. It runs in a
 * simulated cluster without random faults, where nothing excuses a refusal or a delay.
 * tests/scenario/README.md describes the language.
 *
 *   transcript.c  the statements in order, their words, variables and expectations
 *   pattern.c   the patterns of expected replies
 *   talk.c      statements for the client port
 *   manage.c    statements for the management API
 *   trouble.c   statements that disturb a machine, and one that tells what it has used
 *
 * tests/scenario/fixture/serve.c adds the statements that start and stop nodes.
 */

#define TRANSCRIPT_CLIENT_PORT 7000
#define TRANSCRIPT_HTTP_PORT 8080
#define TRANSCRIPT_PEER_PORT 7100
#define TRANSCRIPT_LETTER_COUNT ('z' - 'a' + 1)
#define TRANSCRIPT_WORKERS_MAX 240
#define TRANSCRIPT_MACHINE_COUNT 6
#define TRANSCRIPT_WORD_COUNT_MAX 64
#define TRANSCRIPT_VARIABLE_COUNT_MAX 64
#define TRANSCRIPT_NAME_BYTES 24
#define TRANSCRIPT_WHY_BYTES 768

/* Each word is followed by a NUL. */
struct transcript_words {
    const char *at[TRANSCRIPT_WORD_COUNT_MAX];
    size_t bytes[TRANSCRIPT_WORD_COUNT_MAX];
    uint32_t count;
};

struct transcript;

struct transcript_verb {
    /* NULL ends a table. A leading "." in the name matches the letter that names a connection. */
    const char *name;
    uint32_t word_count_min;
    void (*run)(struct transcript *transcript, const struct transcript_words *words);
};

struct transcript_connection {
    struct skein_stream *stream; /* NULL if the connection is closed */
    struct skein_tls *tls;       /* NULL for plaintext */
    struct wire_writer in;       /* received, and not yet part of a reply */
};

/* What trouble.c remembers of a machine. */
struct transcript_machine {
    char failing_path[64];
    uint64_t now_ns, turns, sent_bytes, datagram_bytes, writes, syncs; /* at the last "usage" */
};

/* The caller sets the first group of fields, and zeroes the rest. */
struct transcript {
    const char *name, *text;
    struct sim_world *world;
    const struct transcript_verb *own_verbs; /* may be NULL */
    void *owner;
    /* If not NULL, this gets each statement and reply, and failures do not end the run. */
    FILE *output;

    uint32_t line; /* the line of the statement in progress */
    uint64_t within_ns;
    struct wire_writer reply; /* the statement's reply, as one line */
    /* Where the reply's body begins. The text before it is matched only by the expectations "~" and
     * "!". */
    size_t body_at;
    /* The reply is an error, so the statement fails unless it expects a reply with "=>". */
    bool is_error;
    struct transcript_connection connections[TRANSCRIPT_LETTER_COUNT + TRANSCRIPT_WORKERS_MAX];
    size_t worker_count; /* the workers' connections follow those that are named by letters */
    struct transcript_machine machines[TRANSCRIPT_MACHINE_COUNT];
    struct {
        char name[TRANSCRIPT_NAME_BYTES];
        char *value;
    } variables[TRANSCRIPT_VARIABLE_COUNT_MAX];
    char why[TRANSCRIPT_WHY_BYTES]; /* the first failure, or "" */
};

/* ---- transcript.c ---- */

/* transcript_run - run the transcript, and free what it has allocated. **Runs on** a simulated
 * machine, in a fiber with a large stack. **Returns** false, with a line in `why`, if a statement
 * has failed. */
bool transcript_run(struct transcript *transcript);
/* transcript_execute - run one statement, and leave its reply. */
void transcript_execute(struct transcript *transcript, const struct transcript_words *words);
/* transcript_fail - note the first failure, with the present line. */
void transcript_fail(struct transcript *transcript, const char *format, ...)
    __attribute__((format(printf, 2, 3)));
/* transcript_set, transcript_get - set or get a variable. A variable that was never set is NULL. */
void transcript_set(struct transcript *transcript, const char *name, const char *value,
                    size_t bytes);
const char *transcript_get(const struct transcript *transcript, const char *name);
/* transcript_put - add to the reply. A line's end becomes \n, and an unprintable byte \xNN. */
void transcript_put(struct transcript *transcript, const void *data, size_t count);
void transcript_print(struct transcript *transcript, const char *format, ...)
    __attribute__((format(printf, 2, 3)));
/* transcript_number - the word @at as a number from 1 to @max; otherwise the transcript fails. */
uint64_t transcript_number(struct transcript *transcript, const struct transcript_words *words,
                           uint32_t at, uint64_t max);

/* ---- pattern.c ---- */

/* transcript_match - whether @pattern matches all of @text, or with @anywhere a part of it. A match
 * sets the variables that the pattern names, unless @transcript is NULL. */
bool transcript_match(struct transcript *transcript, const char *pattern, const char *text,
                      bool anywhere);

/* ---- talk.c, manage.c, trouble.c ---- */

extern const struct transcript_verb transcript_talk_verbs[], transcript_manage_verbs[],
    transcript_trouble_verbs[];
/* transcript_talk_together - run a statement that names several connections, such as "abc: PING".
 * Returns false for any other statement. */
bool transcript_talk_together(struct transcript *transcript, const struct transcript_words *words);
/* transcript_connect - connect to a port of machine @node. On failure it sets the reply and returns
 * false. */
bool transcript_connect(struct transcript *transcript, struct transcript_connection *connection,
                        uint32_t node, uint16_t port);
/* transcript_open_tls - open a TLS client that trusts the file named by the variable $trust, and
 * presents the certificate in $certificate if that is set. Returns NULL if $trust is not set. */
struct skein_tls *transcript_open_tls(struct transcript *transcript);
/* transcript_receive - receive more bytes. **Returns** as skein_stream_read. */
ssize_t transcript_receive(struct transcript_connection *connection, uint64_t deadline_ns);
void transcript_disconnect(struct transcript_connection *connection);

/* ---- schema.c ---- */

/* sim_schema_misfit - **Returns** the name of a field, at any depth, that @object lacks or has with
 * another type than the management API's @schema says, or that the schema lacks; else NULL. */
const char *sim_schema_misfit(json_t *object, const char *schema, char out_name[ADMIN_NAME_MAX]);

#endif
