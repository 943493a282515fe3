/* SPDX-License-Identifier: Apache-2.0 */
#include "cluster/admin/fingerprints.h"

#include <inttypes.h>

#include "base/hash/crc32c.h"
#include "cluster/admin/places.h"

#define EXPIRY_BYTES 8u /* the size of the expiry time at the start of an exported value */

/* **Returns** the rest of @name, or NULL if it does not begin with @prefix. */
static const char *
after_prefix(const char *name, const char *prefix)
{
    return strncmp(name, prefix, strlen(prefix)) == 0 ? name + strlen(prefix) : NULL;
}

static void
add_record(json_t *all, const char *name, struct bytes value, struct bytes settings)
{
    struct access_record record;
    json_t *label = NULL;
    const char *rest;
    if ((rest = after_prefix(name, ACCESS_USERS))) {
        label = admin_json_format("the user %s", rest);
    } else if ((rest = after_prefix(name, ACCESS_KEYS))) {
        label = admin_json_format("the grant to the key %s", rest);
    } else if (strcmp(name, ACCESS_ANONYMOUS) == 0) {
        label = json_string("the choice of the anonymous role");
    } else if ((rest = after_prefix(name, ACCESS_TOKENS)) ||
               (rest = after_prefix(name, ACCESS_APP_TOKENS))) {
        if (access_record_decode(value, &record) && record.expiry_s > skein_wall_ns() / SECOND_NS)
            label = admin_json_format("the token %s (%s)", record.name, rest);
    } else if ((rest = after_prefix(name, CLUSTER_SETTING_PREFIX))) {
        /*
         * Use only the setting's value, because its record changes even when the same value is set
         * again.
         */
        const char *text = cluster_settings_find(settings, rest).value;
        if (text)
            value = bytes_borrow(text, strlen(text));
        label = admin_json_format("the setting %s", rest);
    }
    if (label)
        json_object_set_new(all, json_string_value(label),
                            admin_json_format("%08" PRIx32, crc32c(0, value.data, value.count)));
    json_decref(label);
}

json_t *
admin_fingerprints(struct table *registry)
{
    struct wire_writer records = {0}, settings = {0};
    json_t *all = json_object();
    if (!registry)
        return all;
    registry_export(registry, &records);
    cluster_settings_export(registry, &settings);
    for (struct wire_reader in = wire_reader_of(records.data, records.count); wire_left(&in) > 0;) {
        char name[REGISTRY_KEY_BYTES_MAX];
        int key_bytes = wire_get_u16(&in);
        const char *key = (const char *)wire_get_raw(&in, (size_t)key_bytes);
        size_t value_bytes = wire_get_u16(&in);
        const uint8_t *value = wire_get_raw(&in, value_bytes);
        if (in.failed || key_bytes == 0 || value_bytes < EXPIRY_BYTES)
            break;
        snprintf(name, sizeof name, "%.*s", key_bytes - 1, key + 1);
        add_record(all, name, bytes_borrow(value + EXPIRY_BYTES, value_bytes - EXPIRY_BYTES),
                   bytes_borrow(settings.data, settings.count));
    }
    wire_writer_deinit(&records);
    wire_writer_deinit(&settings);
    return all;
}

void
admin_list_fingerprints(struct admin_call *call)
{
    struct table *registry = root_access_view(call->admin->root).registry;
    if (registry)
        admin_reply(call, json_pack("{s:o}", "records", admin_fingerprints(registry)));
    else
        admin_fail_with(call, -SKEIN_EBUSY, "this node is loading a snapshot; ask another node");
}
