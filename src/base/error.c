/* SPDX-License-Identifier: Apache-2.0 */
#include "skein/error.h"

#include <errno.h>
#include <string.h>

#include "base/have.h"

static const struct {
    int code;
    const char *name;
    const char *text;
} errors[] = {
    {SKEIN_ECANCELED, "ECANCELED", "the operation was cancelled"},
    {SKEIN_ETIMEDOUT, "ETIMEDOUT", "the deadline passed"},
    {SKEIN_EAGAIN, "EAGAIN", "not possible at the moment, try again"},
    {SKEIN_EBUSY, "EBUSY", "busy"},
    {SKEIN_ECLOSED, "ECLOSED", "closed"},
    {SKEIN_EEOF, "EEOF", "the data ends too early"},
    {SKEIN_ECORRUPT, "ECORRUPT", "damaged bytes"},
    {SKEIN_EFORMAT, "EFORMAT", "a format this version does not read"},
    {SKEIN_EPROTO, "EPROTO", "the peer broke the protocol"},
    {SKEIN_ETOOBIG, "ETOOBIG", "larger than the limit"},
    {SKEIN_EINVALID, "EINVALID", "an argument is out of its range"},
    {SKEIN_ENOTFOUND, "ENOTFOUND", "not found"},
    {SKEIN_EEXIST, "EEXIST", "exists already"},
    {SKEIN_EIDENTITY, "EIDENTITY",
     "a certificate, key or identity is not trusted, or is not the expected one"},
    {SKEIN_ENOLEADER, "ENOLEADER", "no leader within the deadline, nothing was applied"},
    {SKEIN_ENOTLEADER, "ENOTLEADER", "this node does not lead, nothing was applied"},
    {SKEIN_EUNKNOWN, "EUNKNOWN", "the outcome of the write is unknown"},
    {SKEIN_ELATCHED, "ELATCHED", "an earlier disk failure stopped the log"},
    {SKEIN_ENOMEM, "ENOMEM", "a memory budget is used up"},
    {SKEIN_EREFUSED, "EREFUSED", "refused, because it would do harm"},
    {SKEIN_EREMOVED, "EREMOVED", "removed from the cluster"},
    {SKEIN_ESESSION, "ESESSION", "no such session, or it has expired"},
    {SKEIN_ESTALE, "ESTALE", "this node cannot show that its state is fresh enough"},
    {SKEIN_EREPEATED, "EREPEATED", "executed before, and the reply is not kept any more"},
    {SKEIN_EMOVED, "EMOVED", "the key has moved to another partition"},
    {SKEIN_ETRIMMED, "ETRIMMED", "the cursor is too old, or from before a restore"},
};

#if HAVE_STRERRORNAME
#define errno_name strerrorname_np
#define errno_text strerrordesc_np
#else
#define NAMED(code) \
    {               \
        code, #code \
    }

/* Only glibc knows the names, so these are the ones that Skein's calls can return. */
static const char *
errno_name(int code)
{
    static const struct {
        int code;
        const char *name;
    } names[] = {
        NAMED(EACCES),       NAMED(EADDRINUSE),   NAMED(EADDRNOTAVAIL), NAMED(EAFNOSUPPORT),
        NAMED(EAGAIN),       NAMED(EBADF),        NAMED(EBUSY),         NAMED(ECHILD),
        NAMED(ECONNABORTED), NAMED(ECONNREFUSED), NAMED(ECONNRESET),    NAMED(EDQUOT),
        NAMED(EEXIST),       NAMED(EFAULT),       NAMED(EFBIG),         NAMED(EHOSTUNREACH),
        NAMED(EINPROGRESS),  NAMED(EINTR),        NAMED(EINVAL),        NAMED(EIO),
        NAMED(EISDIR),       NAMED(ELOOP),        NAMED(EMFILE),        NAMED(EMSGSIZE),
        NAMED(ENAMETOOLONG), NAMED(ENETDOWN),     NAMED(ENETUNREACH),   NAMED(ENFILE),
        NAMED(ENOBUFS),      NAMED(ENODATA),      NAMED(ENODEV),        NAMED(ENOENT),
        NAMED(ENOMEM),       NAMED(ENOPROTOOPT),  NAMED(ENOSPC),        NAMED(ENOSYS),
        NAMED(ENOTCONN),     NAMED(ENOTDIR),      NAMED(ENOTEMPTY),     NAMED(ENOTSOCK),
        NAMED(EOPNOTSUPP),   NAMED(EPERM),        NAMED(EPIPE),         NAMED(ERANGE),
        NAMED(EROFS),        NAMED(ESPIPE),       NAMED(ESRCH),         NAMED(ETIMEDOUT),
        NAMED(EXDEV),        NAMED(ECANCELED),    NAMED(EDEADLK),       NAMED(ENOTRECOVERABLE),
        NAMED(EOVERFLOW),    NAMED(EPROTO),       NAMED(EREMOTEIO),
    };
    for (size_t i = 0; i < sizeof(names) / sizeof(names[0]); i++)
        if (names[i].code == code)
            return names[i].name;
    return NULL;
}

static const char *
errno_text(int code)
{
    return code == ENODATA ? "No data available" : strerror(code);
}
#endif

const char *
skein_error_name(int code)
{
    if (code < 0)
        code = code == -__INT_MAX__ - 1 ? 0 : -code;
    for (size_t i = 0; i < sizeof(errors) / sizeof(errors[0]); i++)
        if (errors[i].code == code)
            return errors[i].name;
    const char *name = code < 4096 ? errno_name(code) : NULL;
    return name ? name : "E?";
}

const char *
skein_error_text(int code)
{
    if (code < 0)
        code = code == -__INT_MAX__ - 1 ? 0 : -code;
    for (size_t i = 0; i < sizeof(errors) / sizeof(errors[0]); i++)
        if (errors[i].code == code)
            return errors[i].text;
    const char *text = code < 4096 ? errno_text(code) : NULL;
    return text ? text : "an unknown error";
}
