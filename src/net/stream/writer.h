/* SPDX-License-Identifier: Apache-2.0 */
#ifndef NET_STREAM_WRITER_H
#define NET_STREAM_WRITER_H

#include <stdarg.h>

#include "skein/stream.h"

/* stream_writer_vprintf - skein_stream_writer_printf with a va_list. */
int stream_writer_vprintf(struct skein_stream_writer *writer, uint64_t deadline_ns,
                          const char *format, va_list arguments)
    __attribute__((format(printf, 3, 0)));

#endif
