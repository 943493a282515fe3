/* SPDX-License-Identifier: Apache-2.0 */
#include "rpc/text.h"

#include <ctype.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>

#include "base/assert.h"
#include "skein/rpc.h"

#define DIGITS "0123456789"

static const char units[] = "numSMH";
static const uint64_t units_ns[] = {1, 1000, 1000000, 1000000000, 60000000000, 3600000000000};

bool
rpc_timeout_parse(const char *text, uint64_t *out_ns)
{
    size_t length = strspn(text, DIGITS);
    const char *unit = text[length] ? strchr(units, text[length]) : NULL;
    if (length == 0 || length > 8 || !unit || text[length + 1] != '\0')
        return false;
    if (__builtin_mul_overflow((uint64_t)strtoul(text, NULL, 10), units_ns[unit - units], out_ns))
        *out_ns = UINT64_MAX;
    return true;
}

void
rpc_timeout_format(uint64_t ns, char out[RPC_TIMEOUT_TEXT_BYTES])
{
    size_t unit = 0;
    while (ns / units_ns[unit] >= 99999999)
        unit++;
    snprintf(out, RPC_TIMEOUT_TEXT_BYTES, "%" PRIu64 "%c",
             ns / units_ns[unit] + (ns % units_ns[unit] != 0), units[unit]);
}

void
rpc_message_encode(const char *text, char *out)
{
    for (size_t i = 0; text[i]; i++) {
        unsigned char byte = (unsigned char)text[i];
        /* HTTP/2 forbids a space at either end of a value. */
        bool plain = byte > ' ' ? byte < 0x7f && byte != '%' : byte == ' ' && i > 0 && text[i + 1];
        if (plain)
            *out++ = text[i];
        else
            out += sprintf(out, "%%%02X", byte);
    }
    *out = '\0';
}

void
rpc_message_decode(char *text)
{
    char *out = text;
    for (; *text; text++) {
        if (*text == '%' && isxdigit((unsigned char)text[1]) && isxdigit((unsigned char)text[2])) {
            *out++ = (char)strtoul((const char[]){text[1], text[2], '\0'}, NULL, 16);
            text += 2;
        } else {
            *out++ = *text;
        }
    }
    *out = '\0';
}

int
rpc_code_parse(const char *text)
{
    size_t length = strspn(text, DIGITS);
    unsigned long code = strtoul(text, NULL, 10);
    return length > 0 && !text[length] && code <= SKEIN_RPC_UNAUTHENTICATED ? (int)code
                                                                            : SKEIN_RPC_UNKNOWN;
}

bool
rpc_content_type_valid(const char *text)
{
    return text && strncasecmp(text, "application/grpc", 16) == 0 &&
           (text[16] == '\0' || text[16] == '+' || text[16] == ';');
}

const char *
skein_rpc_code_name(int code)
{
    static const char *const names[] = {"OK",
                                        "CANCELLED",
                                        "UNKNOWN",
                                        "INVALID_ARGUMENT",
                                        "DEADLINE_EXCEEDED",
                                        "NOT_FOUND",
                                        "ALREADY_EXISTS",
                                        "PERMISSION_DENIED",
                                        "RESOURCE_EXHAUSTED",
                                        "FAILED_PRECONDITION",
                                        "ABORTED",
                                        "OUT_OF_RANGE",
                                        "UNIMPLEMENTED",
                                        "INTERNAL",
                                        "UNAVAILABLE",
                                        "DATA_LOSS",
                                        "UNAUTHENTICATED"};
    return names[(unsigned)code < BASE_COUNT_OF(names) ? code : SKEIN_RPC_UNKNOWN];
}
