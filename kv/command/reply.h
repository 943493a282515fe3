/* SPDX-License-Identifier: Apache-2.0 */
#ifndef KV_COMMAND_REPLY_H
#define KV_COMMAND_REPLY_H

#include <stdbool.h>
#include <stdint.h>

#include "base/wire.h"
#include "kv/command/batch.h"

/* Writing replies, and the errors that several layers send or recognize. */

struct kv_command;

/* Redis' error for keys of several Raft groups in a command that must run in one group. */
#define KV_REPLY_CROSSSLOT "CROSSSLOT Keys in request don't hash to the same slot"
/* The CROSSSLOT error for a client that has not asked for redirections, and so expects a
 * transaction across partitions. */
#define KV_REPLY_NO_TRANSACTIONS                                                                \
    KV_REPLY_CROSSSLOT ", and transactions across partitions begin only once every member has " \
                       "run version 0.4.0 or later; start, upgrade or remove the others"

/* Client libraries recognize the text of these errors. */
#define KV_REPLY_OOM "OOM command not allowed when used memory > 'maxmemory'."
#define KV_REPLY_FOLLOWING                                                                        \
    "READONLY this cluster takes writes only from skein follow until its --cut-over; to abandon " \
    "that copy, run: skein cluster set following no"
#define KV_REPLY_NOREPLICAS                                                                       \
    "NOREPLICAS this cluster was restored, and takes writes once most of its peers have joined; " \
    "start them, or go on without them: skein cluster remove NODE..., or with --discover, skein " \
    "cluster set voters 1"
#define KV_REPLY_NOSPACE \
    "NOSPACE command not allowed when the disk is nearly full; delete keys or free disk space."

/* This byte, followed by one error, is the reply to a batch that has reached a limit on the
 * leader. No part of the batch was applied. A MULTI then fails, and a pipeline is divided and
 * sent again. */
#define KV_DISCARDED '?'

#define KV_REPLY_NOTYET \
    "NOTYET not every node of the cluster runs a version that knows this command"

/* RESP2 replies, appended to @out. */
void kv_reply_simple(struct wire_writer *out, const char *text); /* +text */
void kv_reply_simplef(struct wire_writer *out, const char *format, ...)
    __attribute__((format(printf, 2, 3)));
void kv_reply_error(struct wire_writer *out, const char *text); /* -text; CR and LF become spaces */
void kv_reply_errorf(struct wire_writer *out, const char *format, ...)
    __attribute__((format(printf, 2, 3)));
void kv_reply_integer(struct wire_writer *out, int64_t value);               /* :value */
void kv_reply_bulk(struct wire_writer *out, const void *data, size_t count); /* $count data */
void kv_reply_null(struct wire_writer *out);                                 /* $-1 */
void kv_reply_array(struct wire_writer *out, uint64_t count); /* *count, elements follow */
/* kv_reply_aggregate - the head of RESP3's map ('%') or set ('~'). */
void kv_reply_aggregate(struct wire_writer *out, char kind, uint64_t count);
/* "ERR unknown command 'x', with args beginning with: ..." and "ERR wrong number of arguments for
 * 'x' command", as Redis 7. */
void kv_reply_unknown_command(struct wire_writer *out, const struct kv_arg *argv, uint32_t argc);
void kv_reply_wrong_arity(struct wire_writer *out, const struct kv_command *command);
/* kv_reply_too_large - append the error that replaces a reply above @limits. */
void kv_reply_too_large(struct wire_writer *out, const struct kv_limits *limits);
/* kv_reply_has_no_room - whether @replies contain the error of kv_reply_too_large or
 * KV_REPLY_NO_ROOM. A command gets these errors when earlier commands of its batch have used up
 * the space for replies. The match may be false, because a value may contain the same text. */
bool kv_reply_has_no_room(struct bytes replies, const struct kv_limits *limits);
/* kv_reply_is_shortage - whether @reply is an error for lack of memory or disk space. */
bool kv_reply_is_shortage(struct bytes reply);
/* kv_reply_has_too_large - whether the error of kv_reply_too_large occurs in @replies, possibly
 * within a value. */
bool kv_reply_has_too_large(struct bytes replies, const struct kv_limits *limits);

#endif
