/* SPDX-License-Identifier: Apache-2.0 */
#include "http/blame.h"

#include <errno.h>

#include "http/trace.h"
#include "skein/log.h"

int
http_blame_peer(struct skein_http_exchange *x, int rc, const char *cause)
{
    if (rc >= 0)
        return rc;
    if (x->front)
        return failure_forget(rc);
    /* These leave the exchange broken. After others, such as a timeout, it may still succeed. */
    if (x->span && (rc == -SKEIN_EEOF || rc == -SKEIN_EPROTO || rc == -ECONNRESET))
        trace_fail(x->span, skein_error_name(rc));
    unsigned flags = FAILURE_UPSTREAM;
    if (rc != -SKEIN_EAGAIN)
        flags |= FAILURE_MAY_HAVE_ACTED;
    /* The target is left out, because it may hold secrets. */
    return failure_record(rc, flags, "%.16s to %.100s: %s", x->method, x->authority,
                          cause ? cause : skein_error_text(rc));
}

void
http_blame_server(struct skein_http_exchange *x, int rc)
{
    const struct failure *failure = failure_find(rc);
    const char *cause = failure ? failure->cause : skein_error_text(rc);
    if (x->out.refused)
        cause = "an invalid header, or a body that does not match its declared length";
    if (x->blame == HTTP_BLAME_SERVER)
        return;
    x->blame = HTTP_BLAME_SERVER;
    /* A span gets only the code, because a database's message may quote the user's values. */
    if (x->span)
        skein_span_set_text(x->span, "error.type", skein_error_name(rc));
    skein_log(SKEIN_LOG_WARN, "http", "handler failed", "path=\"%s\" error=\"%s\" code=%s", x->path,
              cause, skein_error_name(rc));
}
