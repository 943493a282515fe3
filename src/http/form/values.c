/* SPDX-License-Identifier: Apache-2.0 */
/* Parameters that are repeated, as from checkboxes. */
#include <string.h>

#include "base/usage.h"
#include "http/url.h"
#include "skein/http_form.h"

static int
find_all(struct skein_http_exchange *x, const char *form, const char *name,
         const char *const **out_values)
{
    size_t count = 0, text_bytes = 0, bytes;
    for (const char *at = form; (at = http_form_find(at, name, &bytes)); at += bytes) {
        text_bytes += bytes + 1;
        if (++count > SKEIN_HTTP_VALUE_COUNT_MAX)
            return -SKEIN_ETOOBIG;
        at += at[bytes] == '&';
    }
    const char **values = skein_http_alloc(x, (count + 1) * sizeof(char *) + text_bytes);
    if (!values)
        return -SKEIN_ENOMEM;
    char *text = (char *)(values + count + 1);
    for (size_t i = 0; i < count; i++) {
        form = http_form_find(form, name, &bytes);
        http_form_decode(form, bytes, text);
        values[i] = text;
        text += bytes + 1;
        form += bytes + (form[bytes] == '&');
    }
    values[count] = NULL;
    *out_values = values;
    return (int)count;
}

int
skein_http_query_all(struct skein_http_exchange *x, const char *name,
                     const char *const **out_values)
{
    OBJECT_CHECK(x);
    const char *query = strchr(skein_http_target(x), '?');
    return find_all(x, query ? query + 1 : "", name, out_values);
}

int
skein_http_form_all(struct skein_http_exchange *x, const char *name, const char *const **out_values,
                    uint64_t deadline_ns)
{
    OBJECT_CHECK(x);
    const char *first, *form;
    /* That call checks the type and the body. */
    int rc = skein_http_form(x, name, &first, deadline_ns);
    if (rc == 0)
        rc = skein_http_body(x, &form, NULL, deadline_ns);
    return rc != 0 ? rc : find_all(x, form, name, out_values);
}
