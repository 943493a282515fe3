/* SPDX-License-Identifier: Apache-2.0 */
/* How names are spelled in C, which are reserved, and which have been taken. */
#include <ctype.h>
#include <search.h>

#include "rpc/generator/generator.h"

/* A space precedes and follows each word. protobuf-c renames fields with the names of the first two
 * lists by itself, but it does not rename methods. */
static const char keywords_of_both[] =
    " asm auto bool break case char const continue default do double else enum extern false float"
    " for goto if inline int long register return short signed sizeof static struct switch true"
    " typedef union unsigned void volatile while ";
static const char keywords_of_cpp98[] =
    " and and_eq bitand bitor catch class compl const_cast delete dynamic_cast explicit friend"
    " mutable namespace new not not_eq operator or or_eq private protected public reinterpret_cast"
    " static_cast template this throw try typeid typename using virtual wchar_t xor xor_eq ";
/* Further keywords, and macros of the compiler or of headers that most programs include. */
static const char reserved_in_c[] = " errno linux restrict static_assert typeof unix ";
/* Later keywords, and the types of other members, which a member of that name would hide. */
static const char reserved_in_cpp[] =
    " alignas alignof char8_t char16_t char32_t co_await co_return co_yield concept consteval"
    " constexpr constinit contract_assert decltype export noexcept nullptr requires thread_local"
    " int32_t int64_t protobuf_c_boolean size_t uint32_t uint64_t ";

struct slot {
    const char *key;
    void *value;
};

/* Files that do not import each other can have the same name. */
struct claim {
    size_t file_index;
    struct claim *next;
};

static bool
is_listed(const char *list, const char *name)
{
    return strstr(list, text_of(" %s ", name)) != NULL;
}

bool
is_reserved_in_c(const char *name)
{
    return is_listed(keywords_of_both, name) || is_listed(reserved_in_c, name);
}

bool
is_reserved_only_in_cpp(const char *name)
{
    return is_listed(keywords_of_cpp98, name) || is_listed(reserved_in_cpp, name);
}

const char *
spell(const char *path, enum spelling spelling)
{
    struct wire_writer out = {0};
    for (int previous = '.', c; (c = (uint8_t)*path++); previous = c) {
        if (c == '.') {
            if (out.count > 0)
                print(&out, spelling == SPELL_STUB ? "_" : "__");
        } else if (spelling != SPELL_TYPE) {
            if (spelling != SPELL_FIELD && isupper(c) && previous != '.' && !isupper(previous))
                wire_put_u8(&out, '_');
            wire_put_u8(&out, (uint8_t)(spelling == SPELL_UPPER ? toupper(c) : tolower(c)));
        } else if (c != '_') {
            wire_put_u8(&out, (uint8_t)(previous == '.' || previous == '_' ? toupper(c) : c));
        }
    }
    const char *name = text_take(&out);
    if (spelling == SPELL_FIELD &&
        (is_listed(keywords_of_both, name) || is_listed(keywords_of_cpp98, name)))
        return text_of("%s_", name);
    return name;
}

static int
compare_slots(const void *a, const void *b)
{
    return strcmp(((const struct slot *)a)->key, ((const struct slot *)b)->key);
}

void **
names_slot(const char *key)
{
    static void *tree;
    struct slot *slot = lasting_alloc(sizeof(*slot));
    slot->key = key;
    struct slot **found = tsearch(slot, &tree, compare_slots);
    if (!found)
        mem_exhausted("out of memory");
    return &(*found)->value;
}

/* Takes the first name off *@names, and returns the list of its claims. */
static void **
next_claims(const char *scope, char **names)
{
    return names_slot(text_of("%s %s", scope, strsep(names, " ")));
}

bool
names_claim(const struct proto_file *file, const char *scope, const char *names)
{
    for (char *rest = text_of("%s", names); rest;)
        for (const struct claim *claim = *next_claims(scope, &rest); claim; claim = claim->next)
            if (file->sees[claim->file_index])
                return false;
    for (char *rest = text_of("%s", names); rest;) {
        void **claims = next_claims(scope, &rest);
        struct claim *claim = lasting_alloc(sizeof(*claim));
        *claim = (struct claim){file->index, *claims};
        *claims = claim;
    }
    return true;
}

static bool
declares(struct pb_bytes parent, const char *name)
{
    struct pb_field child;
    while (pb_next(&parent, &child))
        if (pb_equal(pb_get(child.bytes, PB_NAME).bytes, pb_text(name)))
            return true;
    return false;
}

const char *
names_next(struct pb_bytes parent, const char *name, const char *suffix)
{
    do
        name = text_of("%s%s", name, suffix);
    while (declares(parent, name));
    return name;
}
