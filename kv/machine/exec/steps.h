/* SPDX-License-Identifier: Apache-2.0 */
#ifndef KV_EXEC_STEPS_H
#define KV_EXEC_STEPS_H

#include "kv/machine/exec.h"

/* Commands of which the caller chooses one step, and the parts that such a step is made of. */

/* ---- bits ---- */

/* As in Redis, whose values end at 512 MiB. */
#define KV_BIT_OFFSET_MAX ((INT64_C(1) << 32) - 1)
unsigned kv_bit_at(const struct keyspace_entry *entry, int64_t offset);
/* kv_bit_put - write one bit of the string @old, which grows as needed. */
void kv_bit_put(struct kv_exec *exec, struct kv_arg key, struct keyspace_entry *old, int64_t offset,
                bool value);

enum kv_bitfield_writes { KV_WRITES_CHANGES, KV_WRITES_ALWAYS };
void kv_exec_bitfield(struct kv_exec *exec, const struct kv_arg *argv, uint32_t argc,
                      enum kv_bitfield_writes when);

/* ---- decimal sums ---- */

/* kv_decimal_is_large - whether @number is valid, but beyond the range of fixed point. */
bool kv_decimal_is_large(struct kv_arg number);

/* kv_decimal_is_valid - whether @number is a decimal number, and finite as a double. */
bool kv_decimal_is_valid(struct kv_arg number);
/* kv_decimal_compare - of numbers that are valid or infinite. */
int kv_decimal_compare(struct kv_arg a, struct kv_arg b);
/* kv_decimal_add - the sum or difference of valid numbers, in @text. false: it is infinite. */
bool kv_decimal_add(struct kv_arg a, struct kv_arg b, bool subtracts,
                    uint8_t text[KV_DECIMAL_BYTES_MAX], struct kv_arg *out_result);

enum kv_sum { KV_SUM_EXACT, KV_SUM_REFUSED, KV_SUM_TOO_LARGE };
/* kv_exec_add_exact - kv_exec_add_decimal in fixed point alone. Only a refusal has replied. */
enum kv_sum kv_exec_add_exact(struct kv_exec *exec, const struct kv_arg *old, struct kv_arg by,
                              const char *invalid, uint8_t text[KV_DECIMAL_BYTES_MAX],
                              struct kv_arg *out_sum);

/* As kv_exec_add_decimal. */
typedef bool kv_add_fn(struct kv_exec *exec, const struct kv_arg *old, struct kv_arg by,
                       const char *invalid, uint8_t text[KV_DECIMAL_BYTES_MAX],
                       struct kv_arg *out_sum);
void kv_exec_incrbyfloat(struct kv_exec *exec, const struct kv_arg *argv, kv_add_fn *add);
void kv_exec_hincrbyfloat(struct kv_exec *exec, const struct kv_arg *argv, kv_add_fn *add);

/* ---- ranges of sorted sets ---- */

enum kv_range_by { KV_BY_UNSET, KV_BY_RANK, KV_BY_SCORE, KV_BY_NAME };
/* Returns the number of elements before @name, or with @after up to it. */
typedef uint64_t kv_name_rank_fn(struct kv_object *zset, double lowest_score, struct kv_arg name,
                                 bool after);
void kv_exec_get_range(struct kv_exec *exec, const struct kv_arg *argv, uint32_t argc,
                       enum kv_range_by by, bool reverse, kv_name_rank_fn *name_rank);
void kv_exec_count_range(struct kv_exec *exec, const struct kv_arg *argv, enum kv_range_by by,
                         kv_name_rank_fn *name_rank);

/* ---- streams ---- */

/* What becomes of an ENTRIESREAD above the number of entries that were ever added. */
enum kv_entries_read { KV_ENTRIES_READ_LOWERED, KV_ENTRIES_READ_AS_GIVEN };
/* kv_exec_place_group - XGROUP CREATE or SETID, with a valid arity. */
void kv_exec_place_group(struct kv_exec *exec, const struct kv_arg *argv, uint32_t argc,
                         enum kv_entries_read excess);

/* ---- SORT and RESTORE ---- */

enum kv_sort_reads { KV_READS_NEEDED, KV_READS_ALL };
void kv_exec_sort(struct kv_exec *exec, const struct kv_arg *argv, uint32_t argc,
                  enum kv_sort_reads reads);

struct rdb_reader;
/* As rdb_read_value. */
typedef bool kv_read_value_fn(struct rdb_reader *reader, uint8_t type, struct keyspace *keys,
                              struct kv_arg key, uint64_t expiry_ms, bool last);
void kv_exec_restore(struct kv_exec *exec, const struct kv_arg *argv, uint32_t argc,
                     kv_read_value_fn *read_value);

#endif
