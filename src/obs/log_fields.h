/* SPDX-License-Identifier: Apache-2.0 */
#ifndef OBS_LOG_FIELDS_H
#define OBS_LOG_FIELDS_H

#include <stdarg.h>
#include <stddef.h>

#include "skein/log.h"

#define LOG_LINE_BYTES_MAX 1024

/* A log line or its fields while they are being built, always followed by a NUL. Zeroed is empty.
 * Text that does not fit is cut off. */
struct log_text {
    char text[LOG_LINE_BYTES_MAX];
    size_t count;
    bool cut;
};

/* log_put_raw - append @count bytes as they are. */
void log_put_raw(struct log_text *out, const char *text, size_t count);
/* log_put_word - like log_put_fields with the format " %s". */
void log_put_word(struct log_text *out, const char *text);
/* log_put_fields - append fields as skein_log does, with each argument confined to its value. */
void log_put_fields(struct log_text *out, const char *format, ...)
    __attribute__((format(printf, 2, 3)));
void log_vput_fields(struct log_text *out, const char *format, va_list arguments)
    __attribute__((format(printf, 2, 0)));

/* log_fields_line - like skein_log_line, for a line whose fields depend on conditions. */
void log_fields_line(enum skein_log_level level, const char *module, const char *event,
                     const struct log_text *fields);
/* log_loss_line - the whole line with which a sink reports lines that it could not write. It has a
 * newline and no NUL. **Returns** its length. */
size_t log_loss_line(struct log_text *out, uint64_t wall_ns, uint64_t lost_count);

#endif
