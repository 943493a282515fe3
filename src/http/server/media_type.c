/* SPDX-License-Identifier: Apache-2.0 */
#include "http/server/media_type.h"

#include <string.h>

#include "base/assert.h"
#include "base/mem.h"
#include "http/text.h"

struct http_media_type {
    struct http_media_type *next;
    char *extension; /* without its dot */
    char *type;
};

int
http_media_types_add(struct http_media_type **list, const char *extension, const char *type)
{
    if (*extension == '.')
        extension++;
    if (http_token_bytes(extension) == 0 || strchr(extension, '*') || !strchr(type, '/') ||
        http_value_span(type, strlen(type)) != strlen(type))
        return -SKEIN_EINVALID;
    struct http_media_type *entry = mem_alloc(sizeof(*entry));
    *entry = (struct http_media_type){*list, mem_strdup(extension), mem_strdup(type)};
    *list = entry;
    return 0;
}

void
http_media_types_free(struct http_media_type *list)
{
    while (list) {
        struct http_media_type *entry = list;
        list = entry->next;
        mem_free(entry->extension);
        mem_free(entry->type);
        mem_free(entry);
    }
}

static const char *
built_in_type_of(const char *path)
{
    static const char *const types[][2] = {
        {".html", "text/html; charset=utf-8"},
        {".htm", "text/html; charset=utf-8"},
        {".css", "text/css; charset=utf-8"},
        {".js", "text/javascript; charset=utf-8"},
        {".mjs", "text/javascript; charset=utf-8"},
        {".txt", "text/plain; charset=utf-8"},
        {".md", "text/markdown; charset=utf-8"},
        {".csv", "text/csv; charset=utf-8"},
        {".json", "application/json"},
        {".map", "application/json"},
        {".xml", "application/xml"},
        {".wasm", "application/wasm"},
        {".pdf", "application/pdf"},
        {".zip", "application/zip"},
        {".gz", "application/gzip"},
        {".svg", "image/svg+xml"},
        {".png", "image/png"},
        {".jpg", "image/jpeg"},
        {".jpeg", "image/jpeg"},
        {".gif", "image/gif"},
        {".webp", "image/webp"},
        {".avif", "image/avif"},
        {".ico", "image/x-icon"},
        {".woff", "font/woff"},
        {".woff2", "font/woff2"},
        {".mp3", "audio/mpeg"},
        {".mp4", "video/mp4"},
        {".webm", "video/webm"},
    };
    const char *extension = strrchr(path, '.');
    for (size_t i = 0; extension && i < BASE_COUNT_OF(types); i++)
        if (http_same(extension, types[i][0]))
            return types[i][1];
    return "application/octet-stream";
}

const char *
http_media_type_of(const struct http_media_type *list, const char *path)
{
    /* The longest extension is tried first, so ".tar.gz" takes precedence over ".gz". */
    for (const char *dot = strchr(path, '.'); dot; dot = strchr(dot + 1, '.'))
        for (const struct http_media_type *entry = list; entry; entry = entry->next)
            if (http_same(dot + 1, entry->extension))
                return entry->type;
    return built_in_type_of(path);
}
