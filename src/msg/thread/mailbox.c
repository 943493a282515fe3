/* SPDX-License-Identifier: Apache-2.0 */
/* A mailbox provides callbacks that only queue a notice for another thread. The background thread
 * then never waits for a lock of the application, such as Python's GIL. */
#include <string.h>

#include "base/list.h"
#include "base/mem.h"
#include "base/usage.h"
#include "msg/codec/frame.h"
#include "msg/thread/condition.h"
#include "skein/msg_thread.h"
#include "skein/unstable/msg_thread.h"

#define EVENT_BACKLOG_MAX 65536

struct skein_msgt_mailbox {
    uint64_t magic; /* base/usage.h */
    pthread_mutex_t lock;
    struct condition arrived;
    struct skein_list entries;
    size_t entry_count, ticket_count;
    uint64_t dropped_count; /* since the last entry was posted */
    struct entry *taken;
};

/* A queued notice. A ticket is an entry too, which is queued when the ticket is released, so that
 * releasing needs no allocation. */
struct entry {
    struct skein_list link;
    struct skein_msgt_mailbox *mailbox;
    struct skein_msgt_notice notice;
};

struct event_entry {
    struct entry entry;
    struct skein_msg_event event;
    struct skein_identity identity;
    char data[]; /* the text, and then the routing id */
};

struct skein_msgt_mailbox *
skein_msgt_mailbox_open(void)
{
    struct skein_msgt_mailbox *mailbox = mem_zalloc(sizeof(*mailbox));
    OBJECT_OPEN(mailbox);
    pthread_mutex_init(&mailbox->lock, NULL);
    condition_init(&mailbox->arrived);
    list_init(&mailbox->entries);
    return mailbox;
}

void
skein_msgt_mailbox_close(struct skein_msgt_mailbox *mailbox)
{
    OBJECT_CHECK_OR_NULL(mailbox);
    if (!mailbox)
        return;
    while (skein_msgt_mailbox_take(mailbox))
        continue;
    USAGE_REQUIRE(mailbox->ticket_count == 0,
                  "a ticket is still in use; pass each to skein_msgt_mailbox_release first");
    condition_deinit(&mailbox->arrived);
    pthread_mutex_destroy(&mailbox->lock);
    OBJECT_CLOSE(mailbox);
    mem_free(mailbox);
}

void *
skein_msgt_mailbox_ticket(struct skein_msgt_mailbox *mailbox, uint64_t tag)
{
    OBJECT_CHECK(mailbox);
    struct entry *ticket = mem_alloc(sizeof(*ticket));
    *ticket = (struct entry){.mailbox = mailbox, .notice.tag = tag};
    pthread_mutex_lock(&mailbox->lock);
    mailbox->ticket_count++;
    pthread_mutex_unlock(&mailbox->lock);
    return ticket;
}

/* Broadcasts while holding the lock, because the receiving thread may close the mailbox as soon as
 * it sees the last ticket's release. */
static void
post(struct entry *entry)
{
    struct skein_msgt_mailbox *mailbox = entry->mailbox;
    pthread_mutex_lock(&mailbox->lock);
    if (entry->notice.event && mailbox->entry_count >= EVENT_BACKLOG_MAX) {
        mailbox->dropped_count++;
        mem_free(entry);
    } else {
        if (!entry->notice.event)
            mailbox->ticket_count--;
        entry->notice.dropped_count = mailbox->dropped_count;
        mailbox->dropped_count = 0;
        list_push_back(&mailbox->entries, &entry->link);
        mailbox->entry_count++;
        condition_broadcast(&mailbox->arrived);
    }
    pthread_mutex_unlock(&mailbox->lock);
}

void
skein_msgt_mailbox_on_event(void *ticket, const struct skein_msg_event *event)
{
    USAGE_NOT_NULL(ticket);
    size_t text_bytes = strlen(event->text) + 1, id_bytes = event->routing_id.count;
    struct event_entry *copy = mem_alloc(sizeof(*copy) + text_bytes + id_bytes);
    copy->entry = *(const struct entry *)ticket;
    copy->entry.notice.event = &copy->event;
    copy->event = *event;
    copy->event.text = memcpy(copy->data, event->text, text_bytes);
    frame_copy((uint8_t *)copy->data + text_bytes, event->routing_id.data, id_bytes);
    copy->event.routing_id = skein_bytes_static(copy->data + text_bytes, id_bytes);
    if (event->identity) {
        copy->identity = *event->identity;
        copy->event.identity = &copy->identity;
    }
    post(&copy->entry);
}

void
skein_msgt_mailbox_release(void *ticket)
{
    USAGE_NOT_NULL(ticket);
    post(ticket);
}

int
skein_msgt_mailbox_wait(struct skein_msgt_mailbox *mailbox, int timeout_ms)
{
    OBJECT_CHECK(mailbox);
    uint64_t deadline_ns = timeout_ms == 0 ? 0 : condition_deadline(timeout_ms);
    int rc = timeout_ms == 0 ? -SKEIN_ETIMEDOUT : 0;
    pthread_mutex_lock(&mailbox->lock);
    while (rc == 0 && mailbox->entry_count == 0)
        rc = condition_wait(&mailbox->arrived, &mailbox->lock, deadline_ns);
    if (mailbox->entry_count > 0)
        rc = 0;
    pthread_mutex_unlock(&mailbox->lock);
    return rc;
}

const struct skein_msgt_notice *
skein_msgt_mailbox_take(struct skein_msgt_mailbox *mailbox)
{
    OBJECT_CHECK(mailbox);
    pthread_mutex_lock(&mailbox->lock);
    struct entry *previous = mailbox->taken, *entry = NULL;
    if (mailbox->entry_count > 0) {
        entry = LIST_ENTRY(list_pop_front(&mailbox->entries), struct entry, link);
        mailbox->entry_count--;
    }
    mailbox->taken = entry;
    pthread_mutex_unlock(&mailbox->lock);
    mem_free(previous);
    return entry ? &entry->notice : NULL;
}
