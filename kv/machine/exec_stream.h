/* SPDX-License-Identifier: Apache-2.0 */
#ifndef KV_EXEC_STREAM_H
#define KV_EXEC_STREAM_H

#include "kv/machine/exec.h"
#include "kv/machine/types/stream.h"

/* What the stream commands share. A function that returns false has replied the error. */

/* The arguments for "%.*s" that show a name in an error. */
#define KV_SHOWN(arg) (int)((arg).count < 128 ? (arg).count : 128), (const char *)(arg).data

/* kv_stream_parse_id - "ms-seq", or "ms" with @missing_seq. It replies nothing. */
bool kv_stream_parse_id(struct kv_arg arg, uint64_t missing_seq, struct stream_id *out_id);
/* kv_stream_parse_references - whether @word is KEEPREF, DELREF or ACKED. It replies nothing. */
bool kv_stream_parse_references(struct kv_arg word, enum kv_stream_references *out);
/* kv_stream_find_option - the position of the first option of XADD or XTRIM that is one of @words,
 * which are in lower case and end with NULL; or 0. Arguments of options and fields do not count. */
uint32_t kv_stream_find_option(const struct kv_arg *argv, uint32_t argc, const char *const *words);
#define KV_STREAM_OPTION(argv, argc, ...) \
    kv_stream_find_option(argv, argc, (const char *const[]){__VA_ARGS__, NULL})
/* kv_stream_options_end - the position of XADD's id. It is beyond the command if there is none. */
uint32_t kv_stream_options_end(const struct kv_arg *argv, uint32_t argc);
bool kv_exec_id_arg(struct kv_exec *exec, struct kv_arg arg, struct stream_id *out_id);
/* kv_exec_bound_arg - an inclusive bound from an id, "-", "+" or an exclusive "(id". */
bool kv_exec_bound_arg(struct kv_exec *exec, struct kv_arg arg, bool is_max,
                       struct stream_id *out_id);
bool kv_exec_open_stream(struct kv_exec *exec, struct kv_stream *stream, struct kv_arg key);
/* kv_exec_open_group - @hint ends the NOGROUP error. */
bool kv_exec_open_group(struct kv_exec *exec, struct kv_stream *stream, struct kv_arg key,
                        struct kv_arg name, const char *hint, struct stream_group *out_group);
/* kv_exec_group_of - XGROUP's and XINFO's way to find a group in an open stream. */
bool kv_exec_group_of(struct kv_exec *exec, struct kv_stream *stream, struct kv_arg name,
                      struct stream_group *out_group);
/* kv_exec_see_consumer - find or create the consumer, and record that it was seen now. */
void kv_exec_see_consumer(struct kv_exec *exec, struct kv_stream *stream,
                          const struct stream_group *group, struct kv_arg name,
                          struct stream_consumer *out_consumer);

struct stream_idempotence;
struct stream_record;
/* kv_exec_add_record - remember a new entry for XADD IDMP, and count it in @state. */
void kv_exec_add_record(struct kv_stream *stream, struct stream_idempotence *state,
                        const struct stream_record *record);

/* A subcommand of XGROUP or XINFO. Its arity counts as a command's does. */
struct kv_subcommand {
    const char *name;
    int arity;
    void (*exec)(struct kv_exec *exec, const struct kv_arg *argv, uint32_t argc);
};
void kv_exec_subcommand(struct kv_exec *exec, const char *title, const struct kv_subcommand *table,
                        size_t count, const struct kv_arg *argv, uint32_t argc);
void kv_exec_subcommand_error(struct kv_exec *exec, const char *title, struct kv_arg name);

void kv_exec_id(struct kv_exec *exec, struct stream_id id);
/* kv_exec_entries - reply these entries, without an array around them. In a write they count
 * against the batch's budget on every member. */
void kv_exec_entries(struct kv_exec *exec, struct kv_stream *stream, struct stream_range range,
                     bool reverse);
void kv_exec_entry(struct kv_exec *exec, struct stream_entry *entry);
/* kv_exec_may_deliver - is some of that budget left? A write stops delivering once it is not. */
bool kv_exec_may_deliver(const struct kv_exec *exec);

#endif
