/* SPDX-License-Identifier: Apache-2.0 */
#include "etcd/state/members.h"

#include <stdio.h>

#include "etcd/state/commands.h"

enum etcd_error
etcd_apply_publish(struct etcd_context *context, const void *message)
{
    const Skeinetcd__Publish *request = message;
    struct etcd_store *store = context->store;
    struct etcd_row row = etcd_row_numbered(ETCD_ROW_CLIENT_URL, request->node);
    if (strlen(request->url) >= ETCD_URL_BYTES)
        return ETCD_TOO_LARGE;
    if (request->is_gone) {
        etcd_row_remove(store, row);
        return ETCD_OK;
    }
    etcd_put_numbers(&store->value, &store->meta.cluster_id, 1);
    etcd_put_raw(&store->value, request->url, strlen(request->url));
    etcd_row_put_value(store, row);
    return ETCD_OK;
}

bool
etcd_member_url(struct etcd_store *store, uint64_t cluster_id, uint32_t node,
                char out_url[ETCD_URL_BYTES])
{
    struct skein_bytes row;
    int64_t published_in;
    out_url[0] = '\0';
    if (!etcd_row_get(store, etcd_row_numbered(ETCD_ROW_CLIENT_URL, node), &row))
        return false;
    struct etcd_span url = etcd_span_of_bytes(row);
    bool is_ours =
        etcd_take_numbers(store, &url, &published_in, 1) && (uint64_t)published_in == cluster_id;
    if (is_ours)
        snprintf(out_url, ETCD_URL_BYTES, "%.*s", (int)url.count, (const char *)url.data);
    skein_bytes_unref(&row);
    return is_ours;
}
