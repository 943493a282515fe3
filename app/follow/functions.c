/* SPDX-License-Identifier: Apache-2.0 */
/* The libraries of functions, which are the only data outside the keys. The target must have the
 * union of the sources' libraries. */
#include "app/follow/follow.h"

static const char *const list_words[] = {"FUNCTION", "LIST", "WITHCODE", NULL};

static struct kv_arg
text_of(const struct kv_reply *library, const char *field)
{
    return follow_text_of(follow_field(library, field));
}

static bool
agree(const struct kv_reply *a, const struct kv_reply *b, const char *field)
{
    struct kv_arg x = text_of(a, field), y = text_of(b, field);
    return x.count == y.count && (x.count == 0 || memcmp(x.data, y.data, x.count) == 0);
}

/* The first library with the name of @library in @count replies to FUNCTION LIST, or NULL. */
static const struct kv_reply *
find(const struct kv_reply *lists, uint32_t count, const struct kv_reply *library)
{
    for (const struct kv_reply *list = lists; list < lists + count; list++)
        for (size_t i = 0; i < list->element_count; i++)
            if (agree(&list->elements[i], library, "library_name"))
                return &list->elements[i];
    return NULL;
}

/* A source without libraries is not asked for them, because it may lack the command or forbid it.
 */
static int
list_source(struct follow *follow, struct follow_source *source, struct kv_reply *out_list)
{
    struct kv_reply info;
    int rc = follow_call(follow, source, (const char *[]){"INFO", "memory", NULL}, &info);
    if (rc == 0 && nodes_number(info.text, "number_of_libraries") > 0)
        rc = follow_call(follow, source, list_words, out_list);
    kv_reply_deinit(&info);
    return rc;
}

static int
change(struct follow *follow, const char *verb, const struct kv_reply *library, const char *field)
{
    const struct kv_arg argv[] = {kv_arg_of("FUNCTION"), kv_arg_of(verb), text_of(library, field)};
    uint64_t error_count = follow->target.error_count;
    char name[256];
    follow_quote(text_of(library, "library_name"), name);
    follow_say(follow, "the library \"%s\" differs, and is brought up to date", name);
    follow->functions_changed = true;
    follow_target_add(&follow->target, argv, BASE_COUNT_OF(argv));
    int rc = follow_target_advance(follow);
    if (rc == 0 && follow->target.error_count > error_count)
        return follow_fail(follow, -SKEIN_EFORMAT, "the library \"%s\" cannot be copied (%s)", name,
                           follow->target.last_error);
    return rc;
}

/* Deletes first, because a function may have moved from one library to another. */
static int
reconcile(struct follow *follow, const struct kv_reply *lists, const struct kv_reply *present)
{
    char name[256];
    int rc = 0;
    for (size_t i = 0; rc == 0 && i < present->element_count; i++) {
        const struct kv_reply *own = &present->elements[i];
        const struct kv_reply *wanted = find(lists, follow->source_count, own);
        if (!wanted || !agree(wanted, own, "library_code"))
            rc = change(follow, "DELETE", own, "library_name");
    }
    for (uint32_t source = 0; source < follow->source_count; source++) {
        for (size_t i = 0; rc == 0 && i < lists[source].element_count; i++) {
            const struct kv_reply *wanted = &lists[source].elements[i];
            const struct kv_reply *earlier = find(lists, source, wanted),
                                  *own = find(present, 1, wanted);
            /* Before the cut-over, a new version may still be on its way to the other masters. */
            if (earlier && follow->is_comparing && !agree(earlier, wanted, "library_code"))
                rc = follow_fail(follow, -SKEIN_EREFUSED,
                                 "the masters have different versions of the library \"%s\"; load "
                                 "one version on all of them",
                                 follow_quote(text_of(wanted, "library_name"), name));
            else if (!earlier && !(own && agree(own, wanted, "library_code")))
                rc = change(follow, "LOAD", wanted, "library_code");
        }
    }
    return rc;
}

int
follow_compare_functions(struct follow *follow)
{
    struct kv_reply *lists = mem_zalloc(follow->source_count * sizeof *lists), present = {0};
    follow->functions_changed = false;
    int rc = follow_target_call(follow, list_words, &present);
    for (uint32_t i = 0; rc == 0 && i < follow->source_count; i++)
        rc = list_source(follow, &follow->sources[i], &lists[i]);
    if (rc == 0)
        rc = follow_catch_up(follow, NULL);
    /* As for keys, a change in the stream voids the verdict. */
    if (rc == 0 && !follow->functions_changed)
        rc = reconcile(follow, lists, &present);
    for (uint32_t i = 0; i < follow->source_count; i++)
        kv_reply_deinit(&lists[i]);
    kv_reply_deinit(&present);
    mem_free(lists);
    return rc;
}
