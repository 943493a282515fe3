/* SPDX-License-Identifier: Apache-2.0 */
/* Commands between versions that encode them differently (docs/design/services.md). */
#include "base/mem.h"
#include "core/fiber/fiber.h"
#include "node/binding/machine.h"
#include "node/service.h"

static struct bytes
view(const struct wire_writer *writer)
{
    return bytes_borrow(writer->data, writer->count);
}

static bool
is_equal(struct bytes a, struct bytes b)
{
    return skein_bytes_equal(bytes_to_public(a), bytes_to_public(b));
}

/* ---- callbacks ---- */

struct coding {
    const struct skein_binding_extras *extras;
    struct bytes data;
    struct skein_reply out;
    enum skein_binding_type type;
    struct bytes description;
    enum skein_binding_fit fit;
};

static void
call_encode_again(void *arg)
{
    struct coding *it = arg;
    if (it->extras->encode_again(it->type, it->data.data, it->data.count, &it->out))
        it->fit = SKEIN_BINDING_FIT;
}

static void
call_project(void *arg)
{
    struct coding *it = arg;
    it->fit = it->extras->project(it->description.data, it->description.count, it->data.data,
                                  it->data.count, &it->out);
}

bool
binding_encode_again(const struct binding *binding, enum skein_binding_type type, struct bytes data,
                     struct wire_writer *out)
{
    struct coding it = {&binding->own, data, {out}, type};
    if (!binding->own.encode_again) {
        wire_put_raw(out, data.data, data.count);
        return true;
    }
    deep_stack_call(call_encode_again, &it);
    return it.fit == SKEIN_BINDING_FIT;
}

bool
binding_is_same(const struct binding *binding, enum skein_binding_type type, struct bytes a,
                struct bytes b)
{
    struct wire_writer first = {0}, second = {0};
    bool is_same = is_equal(a, b) || (binding_encode_again(binding, type, a, &first) &&
                                      binding_encode_again(binding, type, b, &second) &&
                                      is_equal(view(&first), view(&second)));
    wire_writer_deinit(&first);
    wire_writer_deinit(&second);
    return is_same;
}

static bool
encode_command_again(void *binding, struct bytes command, struct wire_writer *out)
{
    return binding_encode_again(binding, SKEIN_BINDING_COMMAND, command, out);
}

void
binding_attach(struct binding *binding, struct skein_node *node)
{
    node->versions.description =
        bytes_borrow(binding->own.description, binding->own.description_bytes);
    node->versions.encode_again = encode_command_again;
    node->versions.arg = binding;
}

/* ---- forms of a command ---- */

static void
note_misreading(struct node_versions *versions, struct bytes description)
{
    for (size_t i = 0; i < versions->count; i++)
        versions->list[i].has_misread |= is_equal(versions->list[i].description, description);
}

/* Whether a node runs a version that is known to differ where @description hides the type. */
static bool
has_misread(const struct node_versions *versions, struct bytes description)
{
    for (size_t i = 0; i < versions->count; i++) {
        const struct node_version *version = &versions->list[i];
        if (version->node && version->has_misread && is_equal(version->description, description))
            return true;
    }
    return false;
}

/* Replaces @form by what the version of @description would write. **Returns** whether that is still
 * the same command. */
static bool
translate(struct skein_node *node, struct bytes description, struct wire_writer *form)
{
    const struct binding *binding = node->versions.arg;
    struct wire_writer projected = {0}, tried = {0};
    struct coding it = {&binding->own, view(form), {&projected}, .description = description};
    deep_stack_call(call_project, &it);
    struct bytes result = view(&projected);
    bool is_unsure = it.fit == SKEIN_BINDING_UNSURE;
    bool is_tried = is_unsure && node_versions_try(node, description, result, &tried);
    /* Silence alone holds nothing back, because that node may run another build of this source. */
    if (is_tried)
        result = view(&tried);
    else if (is_unsure && has_misread(&node->versions, description))
        it.fit = SKEIN_BINDING_UNFIT;
    bool is_whole = it.fit != SKEIN_BINDING_UNFIT &&
                    binding_is_same(binding, SKEIN_BINDING_COMMAND, view(form), result);
    if (is_tried && !is_whole)
        note_misreading(&node->versions, description);
    form->count = 0;
    wire_put_raw(form, result.data, result.count);
    wire_writer_deinit(&projected);
    wire_writer_deinit(&tried);
    return is_whole;
}

/* The distinct descriptions. The node's own list may change whenever a fiber suspends. */
struct descriptions {
    struct bytes *list;
    size_t count, capacity;
};

static struct descriptions
list_descriptions(const struct skein_node *node, bool wants_all)
{
    struct descriptions found = {0};
    for (size_t i = 0; i < node->versions.count; i++) {
        const struct node_version *version = &node->versions.list[i];
        bool is_wanted =
            wants_all ? version->description.count > 0 : node_version_matters(node, version);
        for (size_t k = 0; k < found.count && is_wanted; k++)
            is_wanted = !is_equal(found.list[k], version->description);
        if (!is_wanted)
            continue;
        mem_grow(&found.list, &found.capacity, found.count, sizeof *found.list);
        found.list[found.count++] = bytes_ref(version->description);
    }
    return found;
}

static void
release(struct descriptions *descriptions)
{
    for (size_t i = 0; i < descriptions->count; i++)
        bytes_unref(&descriptions->list[i]);
    mem_free(descriptions->list);
}

bool
binding_negotiate(struct skein_node *node, struct bytes command, struct wire_writer *out)
{
    struct descriptions others = list_descriptions(node, false);
    bool is_whole = true;
    out->count = 0;
    wire_put_raw(out, command.data, command.count);
    /* One version may need a field that the next has dropped, so all but the last are asked twice.
     */
    for (size_t i = 0; i + 1 < 2 * others.count && is_whole; i++)
        is_whole = translate(node, others.list[i % others.count], out);
    release(&others);
    return is_whole;
}

int
binding_repeat(struct skein_node *node, struct bytes command,
               int (*submit)(void *arg, struct bytes form), void *arg)
{
    struct wire_writer form = {0};
    int rc = -SKEIN_EINVALID;
    if (!node_versions_have_changed(&node->versions))
        return rc;
    struct descriptions all = list_descriptions(node, true);
    for (size_t i = 0; i < all.count && rc == -SKEIN_EINVALID; i++) {
        form.count = 0;
        wire_put_raw(&form, command.data, command.count);
        if (translate(node, all.list[i], &form))
            rc = submit(arg, view(&form));
    }
    wire_writer_deinit(&form);
    release(&all);
    if (rc == -SKEIN_EINVALID || rc == -SKEIN_EREPEATED)
        return -SKEIN_EREPEATED;
    return rc < 0 ? -SKEIN_EUNKNOWN : 0;
}
