/* SPDX-License-Identifier: Apache-2.0 */
/* protoc-gen-skein reads a CodeGeneratorRequest on standard input, and writes the response. */
#include <signal.h>
#include <stdio.h>
#include <sysexits.h>
#include <unistd.h>

#include "rpc/generator/generator.h"

static bool
read_options(struct plugin_request *request, char *options)
{
    for (const char *option; (option = strsep(&options, ","));) {
        if (strcmp(option, "messages") == 0) {
            request->with_messages = true;
        } else if (strcmp(option, "no_imports") == 0) {
            request->without_imports = true;
        } else if (option[0]) {
            fprintf(stderr,
                    "protoc-gen-skein: there is no option \"%s\"; the options are \"messages\" and "
                    "\"no_imports\"\n",
                    option);
            return false;
        }
    }
    return true;
}

static void
read_files(struct plugin_request *request, struct pb_bytes input)
{
    struct pb_bytes *descriptors = NULL;
    size_t count = 0, capacity = 0;
    struct pb_field field;
    for (struct pb_bytes rest = input; pb_next_of(&rest, PLUGIN_REQUEST_FILE, &field);) {
        mem_grow(&descriptors, &capacity, count, sizeof(*descriptors));
        descriptors[count++] = field.bytes;
    }
    request->files = lasting_alloc(count * sizeof(*request->files));
    request->file_count = count;
    for (size_t i = 0; i < count; i++) {
        struct proto_file *file = &request->files[i];
        *file = (struct proto_file){.name = text_of_field(descriptors[i], PB_NAME),
                                    .index = i,
                                    .descriptor = descriptors[i],
                                    .sees = lasting_alloc(count * sizeof(bool))};
        pb_mark_imports(descriptors, count, i, file->sees);
        for (struct pb_bytes rest = input; pb_next_of(&rest, PLUGIN_REQUEST_WANTED, &field);)
            file->is_wanted |= pb_equal(pb_text(file->name), field.bytes);
        types_declare(file);
    }
    mem_free(descriptors);
}

int
main(int argc, char **argv)
{
    struct pb_bytes input = {0};
    if (argc == 1 && !isatty(STDIN_FILENO))
        input = read_all(STDIN_FILENO);
    if (input.count == 0 || !pb_valid(input)) {
        fprintf(stderr, "protoc-gen-skein is run by protoc: "
                        "protoc --skein_out=. --skein_opt=messages FILE.proto\n");
        return EX_USAGE;
    }
    signal(SIGPIPE, SIG_IGN); /* protoc-gen-c may end without reading its request */
    struct plugin_request request = {0};
    struct wire_writer response = {0};
    if (!read_options(&request, text_of_field(input, PLUGIN_REQUEST_OPTIONS)))
        return EX_USAGE;
    read_files(&request, input);
    if (request.with_messages)
        messages_generate(&request, &response);
    for (size_t i = 0; i < request.file_count; i++)
        if (request.files[i].is_wanted)
            stubs_generate(&request, &request.files[i], &response);
    return output_send(&response);
}
