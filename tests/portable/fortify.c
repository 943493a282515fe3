/* SPDX-License-Identifier: Apache-2.0 */
/* The functions of glibc that Debian's libraries call and that musl lacks, without their checks.
 * With these, `tools/portable musl` can link and run the programs on Debian. */
#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>

/* NOLINTBEGIN: glibc has chosen these names. */
#define RETURN_FORMATTED(call)   \
    va_list arguments;           \
    va_start(arguments, format); \
    int count = call;            \
    va_end(arguments);           \
    return count

int
__fprintf_chk(FILE *file, int flag, const char *format, ...)
{
    RETURN_FORMATTED(vfprintf(file, format, arguments));
}

int
__sprintf_chk(char *out, int flag, size_t capacity, const char *format, ...)
{
    RETURN_FORMATTED(vsprintf(out, format, arguments));
}

int
__snprintf_chk(char *out, size_t bytes, int flag, size_t capacity, const char *format, ...)
{
    RETURN_FORMATTED(vsnprintf(out, bytes, format, arguments));
}

int
__vsnprintf_chk(char *out, size_t bytes, int flag, size_t capacity, const char *format,
                va_list arguments)
{
    return vsnprintf(out, bytes, format, arguments);
}

void *
__memcpy_chk(void *to, const void *from, size_t bytes, size_t capacity)
{
    return memcpy(to, from, bytes);
}

char *
__strncpy_chk(char *to, const char *from, size_t bytes, size_t capacity)
{
    return strncpy(to, from, bytes);
}

void
__longjmp_chk(jmp_buf place, int value)
{
    longjmp(place, value);
}
/* NOLINTEND */
