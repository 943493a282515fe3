/* SPDX-License-Identifier: Apache-2.0 */
#ifndef RPC_GENERATOR_H
#define RPC_GENERATOR_H

#include "rpc/protobuf.h"

/*
 * protoc-gen-skein, a plugin for protoc. It writes the stubs of services. With the option
 * `messages` it also writes the messages: it adjusts the descriptors into a form that protobuf-c
 * can compile, and passes them to protoc-gen-c. The encoding of a message never changes by that.
 *
 * The names in a file's output depend only on that file and its imports, so files that are compiled
 * by separate commands fit together. Strings and tables live until the program ends.
 */

/* Field numbers of google/protobuf/compiler/plugin.proto. */
enum {
    PLUGIN_REQUEST_WANTED = 1,
    PLUGIN_REQUEST_OPTIONS = 2,
    PLUGIN_REQUEST_FILE = 15,
    PLUGIN_RESPONSE_ERROR = 1,
    PLUGIN_RESPONSE_FEATURES = 2,
    PLUGIN_RESPONSE_FILE = 15,
    PLUGIN_FILE_CONTENT = 15,
};

/* Field numbers of protobuf-c/protobuf-c.proto, which extends the options. */
enum { PBC_OPTIONS = 1019, PBC_FILE_PACKAGE = 6, PBC_MESSAGE_BASE_NAME = 3 };

/* A package, a message or an enum. A path is a full name such as ".shop.Order", or "". */
struct proto_scope {
    const char *path;          /* as the file has it */
    const char *adjusted_path; /* as protoc-gen-c gets it */
    const char *c_path;        /* the same with the option c_package; C names are spelled from it */
};

struct proto_file {
    const char *name;
    size_t index;
    struct pb_bytes descriptor;
    struct proto_scope package;
    bool *sees;     /* by index: itself, and the files that it imports, directly or not */
    bool is_wanted; /* it was named in the command */
};

struct plugin_request {
    struct proto_file *files; /* each comes after its imports */
    size_t file_count;
    bool with_messages, without_imports;
};

/* ---- output.c: text, and the response to protoc ---- */

/* lasting_alloc - zeroed memory that lives until the program ends. */
void *lasting_alloc(size_t bytes);
__attribute__((format(printf, 1, 2))) char *text_of(const char *format, ...);
/* text_of_field - the string with this number in @message, or "". */
char *text_of_field(struct pb_bytes message, uint32_t number);
/* text_take - the contents of @writer, which is freed. */
char *text_take(struct wire_writer *writer);
__attribute__((format(printf, 2, 3))) void print(struct wire_writer *out, const char *format, ...);

/* read_all - the bytes that @fd yields up to its end or an error. */
struct pb_bytes read_all(int fd);
bool write_all(int fd, const struct wire_writer *bytes);

/* output_for_cpp - @header, with another name in C++ for each member that is a keyword there. */
const char *output_for_cpp(const char *header);
void output_add_file(struct wire_writer *response, const char *name, const char *content);
/* output_send - write and free @response. Returns the program's exit status. */
int output_send(struct wire_writer *response);
/* output_fail - have protoc print @text and fail without writing any file. */
_Noreturn void output_fail(const char *text);

/* ---- names.c: identifiers ---- */

/* protobuf-c has the first four. The stubs' single underscores keep them apart from its names. */
enum spelling {
    SPELL_TYPE,  /* .a.b_c.MyType becomes A__BC__MyType */
    SPELL_LOWER, /* a__b_c__my_type */
    SPELL_UPPER, /* A__B_C__MY_TYPE */
    SPELL_FIELD, /* mytype, with an underscore after a keyword of C++98 */
    SPELL_STUB,  /* a_b_c_my_type */
};

const char *spell(const char *path, enum spelling spelling);
bool is_reserved_in_c(const char *name);
bool is_reserved_only_in_cpp(const char *name);

/* names_slot - the value that is stored for @key, which is NULL at first. */
void **names_slot(const char *key);
/* names_claim - take all @names, which spaces separate, within @scope, which is "" for global ones.
 * Returns false and takes none if @file or one of its imports has taken any of them. */
bool names_claim(const struct proto_file *file, const char *scope, const char *names);
/* names_next - a replacement for @name that is declared nowhere in the descriptor @parent. */
const char *names_next(struct pb_bytes parent, const char *name, const char *suffix);

/* ---- the steps, each in the file of its name ---- */

/* types_declare - give each message and enum of @file a name that is free in C. */
void types_declare(struct proto_file *file);
const struct proto_scope *types_find(const char *path);

/* adjust_file - append the descriptor that protoc-gen-c gets for @file, or call output_fail. */
void adjust_file(const struct proto_file *file, struct wire_writer *out);

/* messages_generate - add the files of protoc-gen-c to @response, or call output_fail. */
void messages_generate(const struct plugin_request *request, struct wire_writer *response);

void stubs_generate(const struct plugin_request *request, const struct proto_file *file,
                    struct wire_writer *response);

#endif
