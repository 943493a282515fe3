/* SPDX-License-Identifier: Apache-2.0 */
#ifndef KV_FIELDS_H
#define KV_FIELDS_H

#include "kv/machine/types/object.h"

/*
 * The expiry of hash fields. A hash that has any is laid out as a large one,
 * with two more entries for each such field. They come before the fields, whose hash is never 0:
 *
 *   0(6) 'n' name -> expiry(8)        0(6) 't' expiry(8) name -> ""
 *
 * A field is *due* once log time reaches its expiry. Commands do not see it then. Each batch
 * removes a bounded number of due fields, which it finds by the keyspace's 'h' rows, and a write
 * reaps the fields that it names. Until the last one is removed, the key exists.
 */

/* As in Redis: in the year 4199. */
#define KV_FIELD_EXPIRY_MS_MAX ((INT64_C(1) << 46) - 1)

/* kv_field_expiry - 0 if the field has none, or does not exist. */
uint64_t kv_field_expiry(struct kv_object *hash, struct kv_arg name);
/* kv_field_set_expiry - of a field that exists; 0 removes the expiry, and takes any name. */
void kv_field_set_expiry(struct kv_object *hash, struct kv_arg name, uint64_t expiry_ms);
/* kv_field_remove - a field and its expiry. Returns whether it existed and was not due. */
bool kv_field_remove(struct kv_object *hash, struct kv_arg name);

static inline bool
kv_fields_any_due(const struct kv_object *object)
{
    return object->expiring_count > 0 && object->first_expiry_ms <= object->keys->time_ms;
}

static inline bool
kv_field_is_due(struct kv_object *object, struct kv_arg name)
{
    uint64_t expiry_ms = kv_fields_any_due(object) ? kv_field_expiry(object, name) : 0;
    return expiry_ms != 0 && expiry_ms <= object->keys->time_ms;
}

/* kv_field_reap - remove the field if it is due. */
void kv_field_reap(struct kv_object *hash, struct kv_arg name);
/* kv_fields_size - kv_object_size without the fields that are due. */
uint64_t kv_fields_size(struct kv_object *object);

/* kv_fields_expire - remove at most @count_max due fields, of any keys. */
void kv_fields_expire(struct keyspace *keys, uint64_t count_max);
/* kv_fields_next_expiry_ms - of all databases; UINT64_MAX: none. */
uint64_t kv_fields_next_expiry_ms(struct keyspace *keys);

#endif
