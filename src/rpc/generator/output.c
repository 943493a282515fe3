/* SPDX-License-Identifier: Apache-2.0 */
/* Building text, and the response that carries it to protoc. */
#include <stdarg.h>
#include <stdio.h>
#include <sysexits.h>
#include <unistd.h>

#include "rpc/generator/generator.h"

#define FEATURE_PROTO3_OPTIONAL 1

void *
lasting_alloc(size_t bytes)
{
    /* The list tells a leak checker that these blocks are meant to stay. */
    static void **blocks;
    static size_t count, capacity;
    mem_grow(&blocks, &capacity, count, sizeof(*blocks));
    blocks[count] = mem_zalloc(bytes);
    return blocks[count++];
}

__attribute__((format(printf, 2, 0), nonnull(2))) static void
print_list(struct wire_writer *out, const char *format, va_list arguments)
{
    va_list copy;
    va_copy(copy, arguments);
    int length = vsnprintf(NULL, 0, format, copy);
    va_end(copy);
    skein_assert(length >= 0);
    size_t bytes = (size_t)length + 1;
    vsnprintf((char *)wire_put_space(out, bytes), bytes, format, arguments);
    out->count--; /* the NUL */
}

void
print(struct wire_writer *out, const char *format, ...)
{
    va_list arguments;
    va_start(arguments, format);
    print_list(out, format, arguments);
    va_end(arguments);
}

char *
text_take(struct wire_writer *writer)
{
    char *text = lasting_alloc(writer->count + 1);
    if (writer->count > 0)
        memcpy(text, writer->data, writer->count);
    wire_writer_deinit(writer);
    return text;
}

char *
text_of(const char *format, ...)
{
    struct wire_writer text = {0};
    va_list arguments;
    va_start(arguments, format);
    print_list(&text, format, arguments);
    va_end(arguments);
    return text_take(&text);
}

char *
text_of_field(struct pb_bytes message, uint32_t number)
{
    struct pb_bytes bytes = pb_get(message, number).bytes;
    struct wire_writer text = {0};
    wire_put_raw(&text, bytes.data, bytes.count);
    return text_take(&text);
}

struct pb_bytes
read_all(int fd)
{
    struct wire_writer all = {0};
    char piece[4096];
    for (ssize_t n; (n = read(fd, piece, sizeof(piece))) > 0;)
        wire_put_raw(&all, piece, (size_t)n);
    size_t count = all.count;
    return (struct pb_bytes){(const uint8_t *)text_take(&all), count};
}

bool
write_all(int fd, const struct wire_writer *bytes)
{
    for (size_t at = 0; at < bytes->count;) {
        ssize_t n = write(fd, bytes->data + at, bytes->count - at);
        if (n <= 0)
            return false;
        at += (size_t)n;
    }
    return true;
}

/* If @line declares a member whose name is a keyword of C++, returns the end of that name. Both
 * generators indent a member, and write it as `TYPE *NAME;` or as `TYPE (*NAME)(`. */
static const char *
find_cpp_keyword(const char *line)
{
    const char *type = line + strspn(line, " ");
    if (type == line || strchr("/*(,{", *type))
        return NULL;
    const char *name = type + (strncmp(type, "const ", 6) == 0 ? 6 : 0);
    name += strcspn(name, " ");
    name += strspn(name, " (*");
    int length = (int)strcspn(name, " ;)");
    return is_reserved_only_in_cpp(text_of("%.*s", length, name)) ? name + length : NULL;
}

const char *
output_for_cpp(const char *header)
{
    struct wire_writer out = {0};
    char *rest = text_of("%s", header);
    while (rest && rest[0]) {
        const char *line = strsep(&rest, "\n"), *end = find_cpp_keyword(line);
        if (end)
            print(&out, "#ifdef __cplusplus\n%.*s_%s\n#else\n%s\n#endif\n", (int)(end - line), line,
                  end, line);
        else
            print(&out, "%s\n", line);
    }
    return text_take(&out);
}

void
output_add_file(struct wire_writer *response, const char *name, const char *content)
{
    struct wire_writer file = {0};
    pb_put_bytes(&file, PB_NAME, pb_text(name));
    pb_put_bytes(&file, PLUGIN_FILE_CONTENT, pb_text(content));
    pb_put_message(response, PLUGIN_RESPONSE_FILE, &file);
}

int
output_send(struct wire_writer *response)
{
    pb_put_varint(response, PLUGIN_RESPONSE_FEATURES, FEATURE_PROTO3_OPTIONAL);
    bool is_written = write_all(STDOUT_FILENO, response);
    wire_writer_deinit(response);
    return is_written ? 0 : EX_IOERR;
}

void
output_fail(const char *text)
{
    struct wire_writer response = {0};
    pb_put_bytes(&response, PLUGIN_RESPONSE_ERROR, pb_text(text));
    _exit(output_send(&response));
}
