/* SPDX-License-Identifier: Apache-2.0 */
#ifndef HTTP_SERVER_MEDIA_TYPE_H
#define HTTP_SERVER_MEDIA_TYPE_H

#include "skein/http.h"

/* The media types of files, by the endings of their names. */

/* A list of a program's own types, with the newest first. NULL is the empty list. */
struct http_media_type;

/* http_media_types_add - returns as skein_http_set_media_type. */
int http_media_types_add(struct http_media_type **list, const char *extension,
                         const char *type) SKEIN_MUST_CHECK;
void http_media_types_free(struct http_media_type *list);
/* http_media_type_of - the type of @path according to @list, or else to the built-in table. */
const char *http_media_type_of(const struct http_media_type *list, const char *path);

/* http_router_media_types - the list of @router, which may be NULL (router.c). */
const struct http_media_type *http_router_media_types(const struct skein_http_router *router);

#endif
