/* SPDX-License-Identifier: Apache-2.0 */
#include "core/backend/entropy.h"

#include <stdint.h>
#include <string.h>
#include <sys/mman.h>

#include "core/backend/io_plain.h"

#define BUFFERED_DRAW_BYTES_MAX sizeof(uint64_t)

struct entropy_page {
    /* The unused bytes. A fork zeroes this page, and so leaves the child an empty buffer. */
    size_t left_bytes;
    uint8_t bytes[256];
};

static struct entropy_page *
map_page(void)
{
#ifdef MADV_WIPEONFORK
    struct entropy_page *page =
        mmap(NULL, sizeof(*page), PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
    if (page == MAP_FAILED)
        return NULL;
    /* An emulator such as QEMU accepts any advice, even an invalid one, and follows none. */
    if (madvise(page, sizeof(*page), -1) < 0 && madvise(page, sizeof(*page), MADV_WIPEONFORK) == 0)
        return page;
    munmap(page, sizeof(*page));
#endif
    return NULL;
}

void
entropy_draw(struct entropy *entropy, void *data, size_t count)
{
    bool is_small = count > 0 && count <= BUFFERED_DRAW_BYTES_MAX;
    if (is_small && !entropy->page && !entropy->is_unavailable) {
        entropy->page = map_page();
        entropy->is_unavailable = !entropy->page;
    }
    struct entropy_page *page = entropy->page;
    if (!is_small || !page) {
        plain_entropy(data, count);
        return;
    }
    if (page->left_bytes < count) {
        plain_entropy(page->bytes, sizeof(page->bytes));
        page->left_bytes = sizeof(page->bytes);
    }
    page->left_bytes -= count;
    memcpy(data, page->bytes + page->left_bytes, count);
    memset(page->bytes + page->left_bytes, 0, count);
}

void
entropy_deinit(struct entropy *entropy)
{
    if (entropy->page)
        munmap(entropy->page, sizeof(*entropy->page));
    *entropy = (struct entropy){0};
}
