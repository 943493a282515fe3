/* SPDX-License-Identifier: Apache-2.0 */
#include "etcd/api/pages.h"

#include "etcd/state/range.h"

void
etcd_pages_note(struct etcd_pages *pages, int64_t revision, struct etcd_keys rest, int64_t count)
{
    if (rest.end.count > ETCD_KEY_BYTES_MAX)
        return;
    struct etcd_page *page = &pages->recent[pages->next++ % ETCD_COUNT_OF(pages->recent)];
    etcd_buffer_clear(&page->key);
    etcd_buffer_clear(&page->end);
    etcd_put_raw(&page->key, rest.key.data, rest.key.count);
    etcd_put_raw(&page->key, "", 1);
    etcd_put_raw(&page->end, rest.end.data, rest.end.count);
    page->revision = revision;
    page->count = page->key.failed || page->end.failed ? ETCD_COUNT_UNKNOWN : count;
}

int64_t
etcd_pages_find(const struct etcd_pages *pages, int64_t revision, struct etcd_keys keys)
{
    for (size_t i = 0; i < ETCD_COUNT_OF(pages->recent); i++) {
        const struct etcd_page *page = &pages->recent[i];
        struct etcd_keys noted = {etcd_buffer_span(&page->key), etcd_buffer_span(&page->end)};
        if (page->revision == revision && etcd_keys_compare(noted, keys) == 0)
            return page->count;
    }
    return ETCD_COUNT_UNKNOWN;
}

void
etcd_pages_deinit(struct etcd_pages *pages)
{
    for (size_t i = 0; i < ETCD_COUNT_OF(pages->recent); i++) {
        etcd_buffer_deinit(&pages->recent[i].key);
        etcd_buffer_deinit(&pages->recent[i].end);
    }
}
