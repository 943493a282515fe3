/* SPDX-License-Identifier: Apache-2.0 */
#include "sim/program/output.h"

#include <string.h>
#include <unistd.h>

#include "base/assert.h"

static void
remember(struct sim_output *output, const char *text, size_t count)
{
    size_t at = strlen(output->last_error);
    for (size_t i = 0; i < count; i++) {
        if (text[i] == '\n') {
            output->has_line_ended = true;
            continue;
        }
        if (output->has_line_ended)
            at = 0;
        output->has_line_ended = false;
        if (at + 1 < sizeof(output->last_error))
            output->last_error[at++] = text[i];
    }
    output->last_error[at] = '\0';
}

static ssize_t
write_stream(void *cookie, const char *text, size_t count)
{
    struct sim_stream *stream = cookie;
    if (stream == &stream->output->error)
        remember(stream->output, text, count);
    if (!stream->output->is_quiet) {
        /* Flush at once, because a crash of the real process must not swallow what the program has
         * printed. */
        fwrite(text, 1, count, stream->real);
        fflush(stream->real);
    }
    return (ssize_t)count;
}

static int
close_stream(void *cookie)
{
    ((struct sim_stream *)cookie)->own = NULL;
    return 0;
}

static void
replace(struct sim_output *output, struct sim_stream *stream, FILE **variable, int fd)
{
    if (!stream->own) {
        const cookie_io_functions_t functions = {.write = write_stream, .close = close_stream};
        stream->output = output;
        stream->own = fopencookie(stream, "w", functions);
        skein_assert(stream->own);
        setvbuf(stream->own, NULL, _IOLBF, 0);
        stream->own->_fileno = fd; /* so that fileno works */
    }
    stream->real = *variable;
    *variable = stream->own;
}

void
sim_output_enter(struct sim_output *output)
{
    replace(output, &output->out, &stdout, STDOUT_FILENO);
    replace(output, &output->error, &stderr, STDERR_FILENO);
}

void
sim_output_leave(struct sim_output *output)
{
    stdout = output->out.real;
    stderr = output->error.real;
}

void
sim_output_flush(struct sim_output *output)
{
    if (output->out.own)
        fflush(output->out.own);
    if (output->error.own)
        fflush(output->error.own);
}

void
sim_output_deinit(struct sim_output *output)
{
    if (output->out.own)
        fclose(output->out.own);
    if (output->error.own)
        fclose(output->error.own);
}
