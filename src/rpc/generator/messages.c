/* SPDX-License-Identifier: Apache-2.0 */
/* NAME.pb-c.h and NAME.pb-c.c, for which this plugin runs protoc-gen-c as protoc would. */
#include <errno.h>
#include <spawn.h>
#include <sys/socket.h>
#include <sys/wait.h>
#include <unistd.h>

#include "rpc/generator/generator.h"

extern char **environ;

/* Returns 0 or an errno. The child has @ends[1] as its standard input and output. */
static int
spawn_plugin(const int ends[2], pid_t *out_pid)
{
    char name[] = "protoc-gen-c", *arguments[] = {name, NULL};
    posix_spawn_file_actions_t actions;
    if (posix_spawn_file_actions_init(&actions) != 0 ||
        posix_spawn_file_actions_adddup2(&actions, ends[1], STDIN_FILENO) != 0 ||
        posix_spawn_file_actions_adddup2(&actions, ends[1], STDOUT_FILENO) != 0 ||
        posix_spawn_file_actions_addclose(&actions, ends[0]) != 0)
        mem_exhausted("out of memory");
    int error = posix_spawnp(out_pid, name, &actions, NULL, arguments, environ);
    posix_spawn_file_actions_destroy(&actions);
    return error;
}

static struct pb_bytes
run_plugin(const struct wire_writer *request)
{
    int ends[2], status = 0;
    pid_t pid;
    if (socketpair(AF_UNIX, SOCK_STREAM, 0, ends) < 0)
        output_fail(text_of("cannot create a socket for protoc-gen-c: %s", strerror(errno)));
    int error = spawn_plugin(ends, &pid);
    if (error != 0)
        output_fail(text_of("cannot run protoc-gen-c: %s; install protobuf-c's compiler (Debian: "
                            "protobuf-c-compiler), and put it in PATH",
                            strerror(error)));
    close(ends[1]);
    /* A plugin reads its whole request before it writes, so neither side can block the other. */
    bool is_sent = write_all(ends[0], request);
    shutdown(ends[0], SHUT_WR);
    struct pb_bytes response = read_all(ends[0]);
    close(ends[0]);
    if (waitpid(pid, &status, 0) == pid && WIFSIGNALED(status))
        output_fail(text_of("protoc-gen-c has crashed: %s", strsignal(WTERMSIG(status))));
    if (status != 0 || !is_sent || !pb_valid(response))
        output_fail(
            text_of("protoc-gen-c gave no result, and ended with status %d", WEXITSTATUS(status)));
    const char *refusal = text_of_field(response, PLUGIN_RESPONSE_ERROR);
    if (refusal[0])
        output_fail(text_of("protoc-gen-c: %s", refusal));
    return response;
}

/* Copies a line of initial values, and corrects two of protoc-gen-c's. It prints a proto2 default
 * of infinity or NaN as `inf` or `nan`, which is not C. It also gives each union `{0}`, which draws
 * a warning if the union begins with bytes, as the next byte of @unions says. */
static void
print_values(struct wire_writer *out, const char *line, struct wire_reader unions)
{
    for (size_t length; line[0]; line += length) {
        length = strcspn(line, " ,;-");
        struct pb_bytes value = {(const uint8_t *)line, length};
        if (pb_equal(value, pb_text("inf"))) {
            print(out, "__builtin_inf()");
        } else if (pb_equal(value, pb_text("nan"))) {
            print(out, "__builtin_nan(\"\")");
        } else if (pb_equal(value, pb_text("{0}")) && wire_get_u8(&unions)) {
            print(out, "{{0,NULL}}");
        } else {
            length += strspn(line + length, " ,;-");
            wire_put_raw(out, line, length);
        }
    }
    print(out, "\n");
}

static bool
begins_with(const char *line, const char *text)
{
    return strncmp(line + strspn(line, " "), text, strlen(text)) == 0;
}

/* Whether @line of a field's descriptor is the default of a string in a oneof; its flags begin
 * @rest. protobuf-c does not send such a string if it has the address of its default, and every
 * empty string of a received message has that address. A copy of one would thus lose its presence.
 */
static bool
is_default_in_oneof(const char *line, const char *rest)
{
    static const char flag[] = "PROTOBUF_C_FIELD_FLAG_ONEOF";
    return rest && begins_with(line, "&protobuf_c_empty_string,") &&
           memmem(rest, strcspn(rest, "\n"), flag, strlen(flag));
}

/* Initial values stand in the macro that follows each struct, and in the constants of defaults. */
static const char *
with_valid_defaults(char *source)
{
    struct wire_writer out = {0}, unions = {0};
    bool is_first_of_union = false;
    while (source && source[0]) {
        const char *line = strsep(&source, "\n");
        if (!begins_with(line, "/*") && !begins_with(line, "*")) {
            if (is_first_of_union)
                wire_put_u8(&unions, begins_with(line, "ProtobufCBinaryData "));
            is_first_of_union = begins_with(line, "union {");
        }
        if (begins_with(line, ", ") || begins_with(line, "static const double ") ||
            begins_with(line, "static const float ")) {
            print_values(&out, line, wire_reader_of(unions.data, unions.count));
            unions.count = 0;
        } else if (is_default_in_oneof(line, source)) {
            print(&out, "    NULL,\n");
        } else {
            print(&out, "%s\n", line);
        }
    }
    wire_writer_deinit(&unions);
    return text_take(&out);
}

void
messages_generate(const struct plugin_request *request, struct wire_writer *response)
{
    struct wire_writer adjusted = {0};
    for (size_t i = 0; i < request->file_count; i++) {
        const struct proto_file *file = &request->files[i];
        struct wire_writer descriptor = {0};
        adjust_file(file, &descriptor);
        pb_put_message(&adjusted, PLUGIN_REQUEST_FILE, &descriptor);
        /* A header includes those of all imports, and libprotobuf-c has no well-known types. */
        if (file->is_wanted || !request->without_imports)
            pb_put_bytes(&adjusted, PLUGIN_REQUEST_WANTED, pb_text(file->name));
    }
    struct pb_bytes files = run_plugin(&adjusted);
    struct pb_field file;
    wire_writer_deinit(&adjusted);
    while (pb_next_of(&files, PLUGIN_RESPONSE_FILE, &file)) {
        const char *name = text_of_field(file.bytes, PB_NAME), *suffix = strrchr(name, '.');
        const char *content = with_valid_defaults(text_of_field(file.bytes, PLUGIN_FILE_CONTENT));
        if (suffix && strcmp(suffix, ".h") == 0)
            content = output_for_cpp(content);
        output_add_file(response, name, content);
    }
}
