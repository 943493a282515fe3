/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The C names of messages and enums. Different types can have the same spelling, as Order_Item and
 * Order.Item do. The later one then gets a digit, because a type's spelling drops underscores.
 */
#include "rpc/generator/generator.h"

static const struct proto_scope *
declare(const struct proto_file *file, const struct proto_scope *outer, struct pb_bytes parent,
        struct pb_bytes descriptor)
{
    struct proto_scope *type = lasting_alloc(sizeof(*type));
    const char *name = text_of_field(descriptor, PB_NAME);
    type->path = text_of("%s.%s", outer->path, name);
    for (;; name = names_next(parent, name, "2")) {
        type->c_path = text_of("%s.%s", outer->c_path, name);
        if (names_claim(file, "",
                        text_of("%s %s__descriptor", spell(type->c_path, SPELL_TYPE),
                                spell(type->c_path, SPELL_LOWER))))
            break;
    }
    type->adjusted_path = text_of("%s.%s", outer->adjusted_path, name);
    *names_slot(type->path) = type;
    return type;
}

/* @parent is a file or a message, which number their lists of types differently. */
static void
declare_all(const struct proto_file *file, const struct proto_scope *outer, struct pb_bytes parent,
            uint32_t messages, uint32_t enums)
{
    struct pb_field child, value;
    for (struct pb_bytes rest = parent; pb_next_of(&rest, messages, &child);)
        declare_all(file, declare(file, outer, parent, child.bytes), child.bytes, PB_MESSAGE_NESTED,
                    PB_MESSAGE_ENUM);
    for (struct pb_bytes rest = parent; pb_next_of(&rest, enums, &child);) {
        const char *prefix = spell(declare(file, outer, parent, child.bytes)->c_path, SPELL_UPPER);
        /* The constants of a oneof must avoid these. */
        while (pb_next_of(&child.bytes, PB_ENUM_VALUE, &value))
            names_claim(file, "", text_of("%s__%s", prefix, text_of_field(value.bytes, PB_NAME)));
    }
}

static const char *
path_of(const char *package)
{
    return package[0] ? text_of(".%s", package) : "";
}

void
types_declare(struct proto_file *file)
{
    const char *path = path_of(text_of_field(file->descriptor, PB_FILE_PACKAGE));
    struct pb_bytes options = pb_get(file->descriptor, PB_FILE_OPTIONS).bytes;
    struct pb_field option;
    file->package = (struct proto_scope){path, path, path};
    while (pb_next_of(&options, PBC_OPTIONS, &option))
        if (pb_get(option.bytes, PBC_FILE_PACKAGE).number)
            file->package.c_path = path_of(text_of_field(option.bytes, PBC_FILE_PACKAGE));
    declare_all(file, &file->package, file->descriptor, PB_FILE_MESSAGE, PB_FILE_ENUM);
}

const struct proto_scope *
types_find(const char *path)
{
    const struct proto_scope *type = *names_slot(path);
    if (!type)
        output_fail(text_of("the request lacks the file that defines %s", path));
    return type;
}
