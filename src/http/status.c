/* SPDX-License-Identifier: Apache-2.0 */
#include "http/status.h"

#include <errno.h>

#include "base/assert.h"
#include "core/failure.h"
#include "skein/http.h"

static const struct {
    int status;
    const char *reason;
} reasons[] = {
    {100, "Continue"},
    {101, "Switching Protocols"},
    {103, "Early Hints"},
    {200, "OK"},
    {201, "Created"},
    {202, "Accepted"},
    {203, "Non-Authoritative Information"},
    {204, "No Content"},
    {205, "Reset Content"},
    {206, "Partial Content"},
    {300, "Multiple Choices"},
    {301, "Moved Permanently"},
    {302, "Found"},
    {303, "See Other"},
    {304, "Not Modified"},
    {307, "Temporary Redirect"},
    {308, "Permanent Redirect"},
    {400, "Bad Request"},
    {401, "Unauthorized"},
    {402, "Payment Required"},
    {403, "Forbidden"},
    {404, "Not Found"},
    {405, "Method Not Allowed"},
    {406, "Not Acceptable"},
    {407, "Proxy Authentication Required"},
    {408, "Request Timeout"},
    {409, "Conflict"},
    {410, "Gone"},
    {411, "Length Required"},
    {412, "Precondition Failed"},
    {413, "Content Too Large"},
    {414, "URI Too Long"},
    {415, "Unsupported Media Type"},
    {416, "Range Not Satisfiable"},
    {417, "Expectation Failed"},
    {421, "Misdirected Request"},
    {422, "Unprocessable Content"},
    {425, "Too Early"},
    {426, "Upgrade Required"},
    {428, "Precondition Required"},
    {429, "Too Many Requests"},
    {431, "Request Header Fields Too Large"},
    {451, "Unavailable For Legal Reasons"},
    {500, "Internal Server Error"},
    {501, "Not Implemented"},
    {502, "Bad Gateway"},
    {503, "Service Unavailable"},
    {504, "Gateway Timeout"},
    {505, "HTTP Version Not Supported"},
    {507, "Insufficient Storage"},
};

const char *
skein_http_reason(int status)
{
    for (size_t i = 0; i < BASE_COUNT_OF(reasons); i++)
        if (reasons[i].status == status)
            return reasons[i].reason;
    return "";
}

int
http_status_of_error(int rc)
{
    switch (-rc) {
    case SKEIN_EINVALID:
    case SKEIN_EPROTO:
    case SKEIN_EEOF:
        return 400;
    case SKEIN_ENOTFOUND:
        return 404;
    case SKEIN_EEXIST:
    case SKEIN_EREFUSED:
    case SKEIN_EREPEATED:
        return 409;
    case SKEIN_ESESSION:
    case SKEIN_ETRIMMED:
        return 410;
    case SKEIN_ETOOBIG:
        return 413;
    case SKEIN_EFORMAT:
        return 415;
    case ECONNREFUSED:
    case EHOSTUNREACH:
    case ENETUNREACH:
        return 502;
    case SKEIN_EBUSY:
    case SKEIN_EAGAIN:
    case SKEIN_ENOMEM:
    case SKEIN_ENOLEADER:
    case SKEIN_ENOTLEADER:
    case SKEIN_ESTALE:
    case SKEIN_EMOVED:
    case SKEIN_ECLOSED:
    case SKEIN_ELATCHED:
    case SKEIN_EREMOVED:
        return 503;
    case SKEIN_ETIMEDOUT:
    case SKEIN_EUNKNOWN:
        return 504;
    default:
        return 500;
    }
}

int
http_status_of_failure(const struct failure *failure)
{
    int status = http_status_of_error(failure->code);
    if (status == 504)
        return status;
    if (failure->flags & FAILURE_TEMPORARY)
        status = 503;
    if ((status == 502 || status == 503) && !(failure->flags & FAILURE_MAY_HAVE_ACTED))
        return status;
    return failure->flags & FAILURE_UPSTREAM ? 502 : 500;
}
