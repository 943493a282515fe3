/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Rewrites a file's descriptor into one that protobuf-c can compile:
 *
 * - protoc wraps each `optional` field of proto3 in a oneof. Without its flag, the field is an
 *   ordinary member of that oneof, which has the same presence and the same encoding.
 * - A field or a oneof whose C names are reserved or taken gets another name.
 * - Extensions are left out. protobuf-c keeps their values as unknown fields in any case.
 * - A message's `reserved` names are left out, because a field's new name could be among them.
 *
 * The last value of a field in an encoded message wins, so a change is appended to a copy.
 */
#include "rpc/generator/generator.h"

enum { LABEL_OPTIONAL = 1, LABEL_REPEATED = 3 };
enum { TYPE_STRING = 9, TYPE_GROUP = 10, TYPE_MESSAGE = 11 };
enum { MESSAGE_RESERVED_NAME = 10 };

struct message {
    const struct proto_file *file;
    const struct proto_scope *type;
    struct pb_bytes descriptor;
    struct wire_writer adjusted;
};

static struct wire_writer
copy_as(struct pb_bytes descriptor, const char *name)
{
    struct wire_writer copy = {0};
    wire_put_raw(&copy, descriptor.data, descriptor.count);
    pb_put_bytes(&copy, PB_NAME, pb_text(name));
    return copy;
}

static void
adjust_reference(struct wire_writer *copy, struct pb_bytes descriptor, uint32_t number)
{
    const char *path = text_of_field(descriptor, number);
    if (path[0])
        pb_put_bytes(copy, number, pb_text(types_find(path)->adjusted_path));
}

static const struct proto_scope *
type_in(const struct proto_scope *outer, struct pb_bytes descriptor)
{
    return types_find(text_of("%s.%s", outer->path, text_of_field(descriptor, PB_NAME)));
}

static const char *
adjusted_name(const struct proto_scope *type)
{
    return strrchr(type->adjusted_path, '.') + 1;
}

static bool
has_syntax(const struct proto_file *file, const char *syntax)
{
    return pb_equal(pb_get(file->descriptor, PB_FILE_SYNTAX).bytes, pb_text(syntax));
}

/* Takes the members that protobuf-c would declare for @field if it were called @name. */
static bool
claim_field(const struct message *message, struct pb_bytes field, const char *name)
{
    const char *member = spell(name, SPELL_FIELD), *names = member;
    uint64_t label = pb_get(field, PB_FIELD_LABEL).value, type = pb_get(field, PB_FIELD_TYPE).value;
    struct pb_field oneof = pb_get(field, PB_FIELD_ONEOF);
    if (is_reserved_in_c(member))
        return false;
    if (is_reserved_only_in_cpp(member))
        names = text_of("%s %s_", names, member);
    if (oneof.number) /* its constant must differ from the others of that oneof */
        names = text_of("%s %u:%s", names, (unsigned)oneof.value, spell(name, SPELL_UPPER));
    else if (label == LABEL_REPEATED)
        names = text_of("%s n_%s", names, member);
    else if (label == LABEL_OPTIONAL && type != TYPE_STRING && type != TYPE_MESSAGE &&
             !has_syntax(message->file, "proto3"))
        names = text_of("%s has_%s", names, member);
    return names_claim(message->file, message->type->path, names);
}

static void
adjust_field(struct message *message, struct pb_bytes field)
{
    const char *name = text_of_field(field, PB_NAME);
    if (pb_get(field, PB_FIELD_TYPE).value == TYPE_GROUP)
        output_fail(text_of("%s: the field %s.%s is a group, which protobuf-c does not support; "
                            "use Google's C++ protobuf with skein/skein.hpp for this file",
                            message->file->name, message->type->path + 1, name));
    while (!claim_field(message, field, name))
        name = names_next(message->descriptor, name, "_");
    struct wire_writer copy = copy_as(field, name);
    adjust_reference(&copy, field, PB_FIELD_TYPE_NAME);
    pb_put_varint(&copy, PB_FIELD_PROTO3_OPTIONAL, false);
    pb_put_message(&message->adjusted, PB_MESSAGE_FIELD, &copy);
}

/* Takes a oneof's member, enum and constants. The message's fields have been adjusted. */
static bool
claim_oneof(const struct message *message, uint64_t index, const char *name)
{
    const char *path = text_of("%s.%s", message->type->c_path, name);
    const char *prefix = spell(path, SPELL_UPPER);
    struct pb_bytes rest = {message->adjusted.data, message->adjusted.count};
    struct wire_writer globals = {0};
    struct pb_field field;
    if (!names_claim(message->file, message->type->path,
                     text_of("%s_case", spell(name, SPELL_LOWER))))
        return false;
    print(&globals, "%sCase %s__NOT_SET", spell(path, SPELL_TYPE), prefix);
    while (pb_next_of(&rest, PB_MESSAGE_FIELD, &field)) {
        struct pb_field oneof = pb_get(field.bytes, PB_FIELD_ONEOF);
        if (oneof.number && oneof.value == index)
            print(&globals, " %s_%s", prefix,
                  spell(text_of_field(field.bytes, PB_NAME), SPELL_UPPER));
    }
    return names_claim(message->file, "", text_take(&globals));
}

static void
adjust_oneofs(struct message *message)
{
    struct pb_bytes rest = message->descriptor;
    struct pb_field oneof;
    for (uint64_t index = 0; pb_next_of(&rest, PB_MESSAGE_ONEOF, &oneof); index++) {
        const char *name = text_of_field(oneof.bytes, PB_NAME);
        while (!claim_oneof(message, index, name))
            name = names_next(message->descriptor, name, "2");
        struct wire_writer copy = copy_as(oneof.bytes, name);
        pb_put_message(&message->adjusted, PB_MESSAGE_ONEOF, &copy);
    }
}

static void
adjust_enum(const struct proto_scope *outer, struct pb_field source, struct wire_writer *out)
{
    struct wire_writer copy = copy_as(source.bytes, adjusted_name(type_in(outer, source.bytes)));
    pb_put_message(out, source.number, &copy);
}

/* The name of the ProtobufCMessage with which every struct begins. */
static const char *
base_name(struct pb_bytes message)
{
    struct pb_bytes options = pb_get(message, PB_MESSAGE_OPTIONS).bytes;
    struct pb_field option;
    while (pb_next_of(&options, PBC_OPTIONS, &option))
        if (pb_get(option.bytes, PBC_MESSAGE_BASE_NAME).number)
            return text_of_field(option.bytes, PBC_MESSAGE_BASE_NAME);
    return "base";
}

static void
adjust_message(const struct proto_file *file, const struct proto_scope *outer,
               struct pb_field source, struct wire_writer *out)
{
    struct message message = {file, type_in(outer, source.bytes), source.bytes, {0}};
    struct wire_writer *adjusted = &message.adjusted;
    struct pb_field part;
    names_claim(file, message.type->path, base_name(source.bytes));
    for (struct pb_bytes rest = source.bytes; pb_next(&rest, &part);) {
        if (part.number == PB_MESSAGE_FIELD)
            adjust_field(&message, part.bytes);
        else if (part.number == PB_MESSAGE_NESTED)
            adjust_message(file, message.type, part, adjusted);
        else if (part.number == PB_MESSAGE_ENUM)
            adjust_enum(message.type, part, adjusted);
        else if (part.number != PB_MESSAGE_ONEOF && part.number != PB_MESSAGE_EXTENSION &&
                 part.number != MESSAGE_RESERVED_NAME)
            wire_put_raw(adjusted, part.record.data, part.record.count);
    }
    adjust_oneofs(&message);
    pb_put_bytes(adjusted, PB_NAME, pb_text(adjusted_name(message.type)));
    /* A map's entry could not be renamed. protobuf-c treats it as a plain message anyway. */
    struct wire_writer options = {0};
    pb_put_varint(&options, PB_OPTIONS_MAP_ENTRY, false);
    pb_put_message(adjusted, PB_MESSAGE_OPTIONS, &options);
    pb_put_message(out, source.number, adjusted);
}

/* The stubs do not use protobuf-c's own code for a service, but a program may. So it is left out
 * only where it would not compile. */
static void
adjust_service(const struct proto_file *file, struct pb_bytes service, struct wire_writer *out)
{
    const char *path = text_of("%s.%s", file->package.c_path, text_of_field(service, PB_NAME));
    const char *prefix = spell(path, SPELL_LOWER);
    bool compiles = names_claim(file, "",
                                text_of("%s_Service %s__descriptor %s__init %s__method_descriptors "
                                        "%s__method_indices_by_name",
                                        spell(path, SPELL_TYPE), prefix, prefix, prefix, prefix));
    struct wire_writer adjusted = {0};
    struct pb_field method;
    pb_put_bytes(&adjusted, PB_NAME, pb_get(service, PB_NAME).bytes);
    while (compiles && pb_next_of(&service, PB_SERVICE_METHOD, &method)) {
        const char *name = text_of_field(method.bytes, PB_NAME), *member = spell(name, SPELL_LOWER);
        compiles = !is_reserved_in_c(member) && strcmp(member, "base") != 0 &&
                   names_claim(file, "", text_of("%s__%s", prefix, member));
        struct wire_writer copy = copy_as(method.bytes, name);
        adjust_reference(&copy, method.bytes, PB_METHOD_INPUT);
        adjust_reference(&copy, method.bytes, PB_METHOD_OUTPUT);
        pb_put_message(&adjusted, PB_SERVICE_METHOD, &copy);
    }
    if (compiles)
        pb_put_message(out, PB_FILE_SERVICE, &adjusted);
    wire_writer_deinit(&adjusted);
}

void
adjust_file(const struct proto_file *file, struct wire_writer *out)
{
    struct pb_field part;
    if (has_syntax(file, "editions"))
        output_fail(text_of("%s uses protobuf's editions, which protobuf-c does not support; write "
                            "it with syntax = \"proto3\", or use Google's C++ protobuf with "
                            "skein/skein.hpp",
                            file->name));
    for (struct pb_bytes rest = file->descriptor; pb_next(&rest, &part);) {
        if (part.number == PB_FILE_MESSAGE)
            adjust_message(file, &file->package, part, out);
        else if (part.number == PB_FILE_ENUM)
            adjust_enum(&file->package, part, out);
        else if (part.number == PB_FILE_SERVICE)
            adjust_service(file, part.bytes, out);
        else if (part.number != PB_FILE_EXTENSION)
            wire_put_raw(out, part.record.data, part.record.count);
    }
}
