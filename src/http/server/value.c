/* SPDX-License-Identifier: Apache-2.0 */
/* Values that middleware attaches to a request. */
#include "base/callback.h"
#include "base/mem.h"
#include "http/server/server.h"

struct http_value {
    struct http_value *next;
    const struct skein_local *key;
    void *value;
};

static void
destroy(struct http_value *entry)
{
    skein_shield(true);
    if (entry->key->destroy)
        CALLBACK(entry->key->destroy(entry->value));
    skein_shield(false);
    mem_free(entry);
}

void
skein_http_set_value(struct skein_http_exchange *x, const struct skein_local *key, void *value)
{
    OBJECT_CHECK(x);
    OWNER_CHECK(x->shard);
    USAGE_NOT_NULL(key);
    USAGE_REQUIRE(x->front != NULL,
                  "the exchange belongs to a client; attach values to a request that is served");
    struct http_value **at = &x->values;
    while (*at && (*at)->key != key)
        at = &(*at)->next;
    struct http_value *old = *at;
    if (old && old->value == value)
        return;
    if (old)
        *at = old->next;
    if (value) {
        struct http_value *entry = mem_alloc(sizeof(*entry));
        *entry = (struct http_value){x->values, key, value};
        x->values = entry;
    }
    /* Destroy the old value last, because a destructor may suspend while other fibers use the
     * list. */
    if (old)
        destroy(old);
}

void *
skein_http_value(const struct skein_http_exchange *x, const struct skein_local *key)
{
    OBJECT_CHECK(x);
    const struct http_value *entry = x->values;
    while (entry && entry->key != key)
        entry = entry->next;
    return entry ? entry->value : NULL;
}

void
http_values_destroy(struct skein_http_exchange *x)
{
    while (x->values) {
        struct http_value *entry = x->values;
        x->values = entry->next;
        destroy(entry);
    }
}
