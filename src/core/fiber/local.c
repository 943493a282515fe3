/* SPDX-License-Identifier: Apache-2.0 */
#include "base/mem.h"
#include "core/fiber/fiber.h"
#include "core/fiber/request.h"
#include "core/sched/internal.h"

struct fiber_local {
    struct fiber_local *next;
    const struct skein_local *key;
    void *value; /* NULL only if this entry hides an outer value */
};

static void *
value_in(const struct fiber_local *local, const struct skein_local *key)
{
    while (local && local->key != key)
        local = local->next;
    return local ? local->value : NULL;
}

void
skein_local_set(const struct skein_local *key, void *value)
{
    struct skein_fiber *fiber = fiber_self();
    USAGE_REQUIRE(key != NULL, "`key` is NULL; it is required, so set it");
    struct fiber_local **at = &fiber->locals;
    while (*at != fiber->outer_locals && (*at)->key != key)
        at = &(*at)->next;
    struct fiber_local *local = *at != fiber->outer_locals ? *at : NULL;
    /*
     * The outer value is the one from before the current request. Store no entry if @value equals
     * it. Otherwise a request that sets a key back to its outer value would own that value, and
     * destroy it when the request ends.
     */
    bool is_own = value != value_in(fiber->outer_locals, key);
    if (local && is_own) {
        local->value = value;
    } else if (local) {
        *at = local->next;
        mem_free(local);
    } else if (is_own) {
        local = mem_alloc(sizeof(*local));
        *local = (struct fiber_local){fiber->locals, key, value};
        fiber->locals = local;
    }
}

void *
skein_local_get(const struct skein_local *key)
{
    return value_in(fiber_self()->locals, key);
}

void
fiber_locals_destroy(struct skein_fiber *fiber)
{
    fiber->shield_depth++;
    while (fiber->locals != fiber->outer_locals) {
        struct fiber_local local = *fiber->locals;
        mem_free(fiber->locals);
        fiber->locals = local.next;
        if (local.value && local.key->destroy)
            local.key->destroy(local.value);
    }
    fiber->shield_depth--;
}

void
fiber_locals_borrow(const struct skein_fiber *owner)
{
    struct skein_fiber *fiber = fiber_self();
    skein_assert(fiber->locals == NULL);
    fiber->locals = fiber->outer_locals = owner->locals;
}

struct skein_group *
fiber_current_group(void)
{
    return fiber_is_running() ? fiber_self()->group : NULL;
}

struct skein_group *
fiber_home_group(struct skein_group *group)
{
    struct skein_shard *shard = shard_self();
    list_for_each (link, &shard->sched.groups) {
        if (LIST_ENTRY(link, struct skein_group, link) == group && group->child_count == 0)
            return group;
    }
    return shard->sched.normal;
}

void
fiber_request_undo(const struct fiber_request *request)
{
    struct skein_fiber *fiber = request->fiber;
    skein_assert(fiber == fiber_self());
    fiber_locals_destroy(fiber);
    if (fiber->deadlines != request->deadlines) {
        fiber->deadlines = request->deadlines;
        fiber->deadline_ns = request->deadline_ns;
    }
    if (fiber->group != request->group)
        skein_group_switch(fiber_home_group(request->group));
}

bool
fiber_is_running(void)
{
    return shard_current && shard_current->running;
}
