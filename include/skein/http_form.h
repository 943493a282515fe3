/* SPDX-License-Identifier: Apache-2.0 */
#ifndef SKEIN_HTTP_FORM_H
#define SKEIN_HTTP_FORM_H

#include "skein/error.h"
#include "skein/http.h"

#ifdef __cplusplus
extern "C" {
#endif

/*
 * What browsers and proxies put in a request: repeated parameters, multipart forms, cookies and the
 * client's address. The rules and common errors of skein/http.h apply.
 *
 *     struct skein_http_multipart *form;
 *     struct skein_http_part part;
 *     int rc = skein_http_multipart_open(x, 0, &form);
 *     while (rc >= 0 && (rc = skein_http_multipart_next(form, &part, SKEIN_NEVER)) > 0)
 *         if (part.filename)
 *             rc = save(form);  // calls skein_http_multipart_read until it returns 0
 *     return rc;
 */

struct skein_http_multipart;

/* ---- repeated parameters ---- */

#define SKEIN_HTTP_VALUE_COUNT_MAX 10000

/*
 * skein_http_query_all - the decoded values of all query parameters called @name, in order.
 * **Returns** their number; -SKEIN_ETOOBIG above SKEIN_HTTP_VALUE_COUNT_MAX; -SKEIN_ENOMEM.
 */
int skein_http_query_all(struct skein_http_exchange *x, const char *name,
                         const char *const **out_values) SKEIN_MUST_CHECK;

/*
 * skein_http_form_all - the same for an application/x-www-form-urlencoded body.
 * **Returns** as skein_http_query_all, or an error of skein_http_form.
 */
int skein_http_form_all(struct skein_http_exchange *x, const char *name,
                        const char *const **out_values, uint64_t deadline_ns) SKEIN_MUST_CHECK;

/* ---- reading multipart/form-data (RFC 7578) ---- */

struct skein_http_part {
    const char *name;
    /* NULL for a plain field. A received name has no directory, and is "" if no file was chosen. It
     * is the client's text, so do not store a file under it unchecked. */
    const char *filename;
    const char *content_type; /* NULL if there is none, which means text/plain */
    uint64_t reserved[4];
};

/*
 * skein_http_multipart_open - begin to read the body as a form of at most @part_count_max parts; 0
 * means 1,000. It takes 24 KiB whatever the size of the parts, and `body_bytes_max` applies to the
 * whole body. Does not suspend. **Ownership**: the form ends with the exchange.
 * **Returns** 0; -SKEIN_EFORMAT for another content type; -SKEIN_EINVALID if it has no boundary of
 * 1 to 70 characters; -SKEIN_ENOMEM.
 */
int skein_http_multipart_open(struct skein_http_exchange *x, uint32_t part_count_max,
                              struct skein_http_multipart **out_form) SKEIN_MUST_CHECK;

/*
 * skein_http_multipart_next - skip the rest of the current part, and begin the next one. The
 * strings of @out_part are valid until the next call.
 * **Returns** 1; 0 after the last part; -SKEIN_EINVALID if the form is malformed or cut short;
 * -SKEIN_ETOOBIG for too many parts or a part's head above 8 KiB; an error of skein_http_read.
 */
int skein_http_multipart_next(struct skein_http_multipart *form, struct skein_http_part *out_part,
                              uint64_t deadline_ns) SKEIN_MUST_CHECK;

/*
 * skein_http_multipart_read - read 1 to @count bytes of the current part.
 * **Returns** the number of bytes; 0 once the part is complete; -SKEIN_EINVALID if the form is cut
 * short, no part was begun or @count is 0; an error of skein_http_read.
 */
ssize_t skein_http_multipart_read(struct skein_http_multipart *form, void *data, size_t count,
                                  uint64_t deadline_ns) SKEIN_MUST_CHECK;

/*
 * skein_http_multipart_text - read the rest of the current part into memory of the exchange,
 * followed by a NUL. @out_bytes may be NULL. After a failure, what was read is lost.
 * **Returns** 0; -SKEIN_ETOOBIG above @bytes_max; an error of skein_http_multipart_read.
 */
int skein_http_multipart_text(struct skein_http_multipart *form, size_t bytes_max,
                              const char **out_text, size_t *out_bytes,
                              uint64_t deadline_ns) SKEIN_MUST_CHECK;

/* ---- saving uploads ---- */

/*
 * skein_http_save_body - stream the rest of the incoming body into the file @path, which is created
 * or replaced atomically and durably. A failed upload leaves nothing behind, though a crash can
 * leave a file ".upload-*" in that directory. Choose @path yourself, and not from a client's text.
 * **Returns** the number of bytes; an error of skein_http_read; or an error of the file system,
 * which is logged with the path.
 */
int64_t skein_http_save_body(struct skein_http_exchange *x, const char *path,
                             uint64_t deadline_ns) SKEIN_MUST_CHECK;

/* skein_http_multipart_save - the same for the rest of the current part of a form. */
int64_t skein_http_multipart_save(struct skein_http_multipart *form, const char *path,
                                  uint64_t deadline_ns) SKEIN_MUST_CHECK;

/* ---- sending multipart/form-data ---- */

struct skein_http_multipart_writer {
    char content_type[64]; /* the value for the request's Content-Type header */
    bool has_part;
};

/* skein_http_multipart_writer_init - choose a random boundary. It needs no deinit. */
void skein_http_multipart_writer_init(struct skein_http_multipart_writer *writer);

/*
 * skein_http_multipart_add - begin a part, whose content then goes through skein_http_write. Quotes
 * and line breaks in its names are percent-encoded, as browsers do.
 * **Returns** as skein_http_write; -SKEIN_EINVALID if it has no name, or its content type has a
 * control character.
 */
int skein_http_multipart_add(struct skein_http_exchange *x,
                             struct skein_http_multipart_writer *writer,
                             const struct skein_http_part *part,
                             uint64_t deadline_ns) SKEIN_MUST_CHECK;

/* skein_http_multipart_end - end the form and the message. **Returns** as skein_http_end. */
int skein_http_multipart_end(struct skein_http_exchange *x,
                             const struct skein_http_multipart_writer *writer,
                             uint64_t deadline_ns) SKEIN_MUST_CHECK;

/* ---- cookies (RFC 6265) ---- */

/*
 * skein_http_cookie - get the request's first cookie called @name, without the quotes around it. It
 * is not decoded. **Returns** 0, with NULL in *@out_value if there is none; -SKEIN_ENOMEM.
 */
int skein_http_cookie(struct skein_http_exchange *x, const char *name,
                      const char **out_value) SKEIN_MUST_CHECK;

enum skein_http_same_site {
    SKEIN_HTTP_SAME_SITE_UNSET, /* the browser decides */
    SKEIN_HTTP_SAME_SITE_LAX,
    SKEIN_HTTP_SAME_SITE_STRICT,
    SKEIN_HTTP_SAME_SITE_NONE /* needs `secure` */
};

struct skein_http_cookie_options {
    const char *path;   /* NULL: "/" */
    const char *domain; /* NULL: only this host */
    int64_t max_age_s;  /* 0: until the browser closes; negative: delete the cookie */
    bool secure;        /* only over https */
    bool http_only;     /* hidden from scripts */
    enum skein_http_same_site same_site;
    uint64_t reserved[4];
};

#define SKEIN_HTTP_COOKIE_OPTIONS_INIT SKEIN_ZEROED

/*
 * skein_http_set_cookie - add a Set-Cookie header to the response. @options may be NULL.
 * **Returns** as skein_http_add_header; -SKEIN_EINVALID for a cookie that would not arrive as
 * given: @name is not a token; @value has a space, a quote, a comma, a semicolon, a backslash or a
 * byte that is not printable ASCII; the two exceed 4096 bytes; or the options do not satisfy
 * SameSite=None or the prefix __Secure- or __Host-.
 */
int skein_http_set_cookie(struct skein_http_exchange *x, const char *name, const char *value,
                          const struct skein_http_cookie_options *options) SKEIN_MUST_CHECK;

/* ---- the client behind proxies ---- */

struct skein_http_proxies {
    /* Addresses, networks and the word "unix", such as "10.0.0.0/8, ::1". NULL: none. */
    const char *trusted;
    /* The one header that those proxies append to or replace: "forwarded" (RFC 7239), or one with
     * a list of addresses, such as "x-real-ip". NULL: "x-forwarded-for". */
    const char *header;
    uint64_t reserved[2];
};

/*
 * skein_http_remote - get the address of the client. It starts from the connection's peer and,
 * while that is a trusted proxy, goes on to the address that this proxy has added to the header. So
 * what a client itself puts in the header is never trusted. The port is 0 if the proxy omits it.
 * **Returns** 0; -SKEIN_EINVALID if `trusted` is malformed; -SKEIN_EPROTO if a trusted proxy gives
 * something other than an address, such as "unknown"; an error of skein_http_peer.
 */
int skein_http_remote(struct skein_http_exchange *x, const struct skein_http_proxies *proxies,
                      struct skein_endpoint *out_endpoint) SKEIN_MUST_CHECK;

#ifdef __cplusplus
}
#endif

#endif
