/* SPDX-License-Identifier: Apache-2.0 */
/* The cluster's setting "following", with which its nodes refuse the writes of other clients
 * (kv/server/conn/following.h). The cut-over removes it, and an operator who abandons the copy sets
 * it to "no". */
#include <jansson.h>

#include "app/follow/follow.h"
#include "cluster/admin/operation.h"
#include "skein/shard.h"

#define LOOK_NS (20 * MS_NS)
/* A node that is up applies a setting much sooner, so one that takes longer serves nobody. */
#define APPLY_NS (10 * SECOND_NS)

struct guard {
    bool is_set, is_abandoned;
    bool is_pending; /* some node has yet to apply it */
};

static int
read_guard(struct follow *follow, struct guard *out_guard)
{
    struct kv_reply reply = {0};
    *out_guard = (struct guard){0};
    int rc =
        follow_target_call(follow, (const char *[]){"SKEIN", "API", "list-settings", NULL}, &reply);
    json_t *result = rc == 0 ? admin_json_parse(reply.text.data, reply.text.count, NULL) : NULL;
    const json_t *settings = json_object_get(result, "settings");
    for (size_t i = 0; i < json_array_size(settings); i++) {
        const json_t *setting = json_array_get(settings, i);
        const char *name = json_string_value(json_object_get(setting, "name"));
        const char *value = json_string_value(json_object_get(setting, "value"));
        if (!name || strcmp(name, "following") != 0)
            continue;
        bool is_set = value && strcmp(value, "yes") == 0;
        *out_guard = (struct guard){is_set, value && !is_set,
                                    json_array_size(json_object_get(setting, "pending")) > 0};
    }
    json_decref(result);
    kv_reply_deinit(&reply);
    return rc;
}

static int
change_guard(struct follow *follow, const char *operation, const char *value)
{
    struct kv_reply reply = {0};
    struct guard guard = {.is_pending = true};
    int rc = follow_target_call(
        follow, (const char *[]){"SKEIN", "API", operation, "name=following", value, NULL}, &reply);
    kv_reply_deinit(&reply);
    uint64_t until_ns = skein_deadline_in(APPLY_NS);
    while (rc == 0 && guard.is_pending && skein_now_ns() < until_ns) {
        (void)skein_sleep(skein_deadline_in(LOOK_NS));
        rc = read_guard(follow, &guard);
    }
    return rc;
}

int
follow_guard_check(struct follow *follow)
{
    struct guard guard;
    int rc = read_guard(follow, &guard);
    if (rc < 0 || !guard.is_abandoned || follow->options->replace)
        return rc;
    return follow_fail(follow, -SKEIN_EREFUSED,
                       "this copy was abandoned, so applications may have written to the cluster; "
                       "give --replace to overwrite what they wrote");
}

int
follow_guard_begin(struct follow *follow)
{
    struct guard guard;
    int rc = read_guard(follow, &guard);
    if (rc == 0 && !guard.is_set)
        rc = change_guard(follow, "set-setting", "value=yes");
    if (rc == -SKEIN_EREFUSED)
        return follow_fail(follow, rc, "%s; making the cluster read-only needs an admin's rights",
                           follow->why);
    return rc;
}

int
follow_guard_end(struct follow *follow)
{
    return change_guard(follow, "unset-setting", NULL);
}
