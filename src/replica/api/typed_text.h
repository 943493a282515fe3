/* SPDX-License-Identifier: Apache-2.0 */
#ifndef REPLICA_TYPED_TEXT_H
#define REPLICA_TYPED_TEXT_H

#include "base/bytes.h"
#include "table/changes.h"

/*
 * A typed service's requests and rows as text for people. Any bytes are safe to pass, and nothing
 * allocates, because the simulator's story must not change a run.
 *
 * The text is one line of UTF-8. What a terminal would obey or a reader would miss becomes an
 * escape of JSON, so JSON keeps its meaning. A byte NN that is not UTF-8 becomes \udcNN, as in
 * Python.
 */

/* A string in the caller's buffer. If it does not fit, it ends in "...". */
struct typed_text {
    char *data;
    size_t capacity, count;
    bool is_cut;
};
#define TYPED_TEXT(buffer) (*(buffer) = '\0', &(struct typed_text){buffer, sizeof(buffer)})

void typed_text_put(struct typed_text *text, struct bytes raw);
void typed_text_word(struct typed_text *text, const char *word);
/* typed_text_key - the parts of @row_key as an array, such as ["ann", 7]. */
void typed_text_key(struct typed_text *text, struct bytes row_key);

struct typed_request {
    struct bytes name, value; /* the timer's command has no value */
    struct bytes key;         /* its data is NULL unless it is routed; a number is in decimal */
    char digits[24];
};

/* typed_request_parse - **Returns** false if @bytes are not a typed service's request. */
bool typed_request_parse(struct bytes bytes, struct typed_request *out_request);
/* typed_text_request - what precedes the value of @request, such as: deposit "ann" */
void typed_text_request(struct typed_text *text, const struct typed_request *request);

/* typed_text_refusal - a machine's refusal, which may have been cut, such as: sold out (409)
 * **Returns** false, and adds nothing, if @reply is none. */
bool typed_text_refusal(struct typed_text *text, struct bytes reply);

/* typed_next_row - take the next write or real removal from a list of changes that includes the
 * replaced rows. A removal gets the former value. */
bool typed_next_row(struct wire_reader *in, struct table_change *out_change);
/* typed_text_row - what precedes the value of such a change, such as: balances ["ann"] = */
void typed_text_row(struct typed_text *text, const struct table_change *change);

/* typed_json_has - whether @matches accepts any string or number among the values of @json. */
bool typed_json_has(struct bytes json, bool (*matches)(const void *arg, struct bytes value),
                    const void *arg);

#endif
