/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Durable messages, one file for each message and addressee. The names sort in the order of
 * sending. A file holds: addressee's key | u64 expiry by the wall clock | the mailbox message as it
 * is sent
 */
#include <errno.h>
#include <inttypes.h>
#include <stdio.h>

#include "cluster/gossip/message/post.h"
#include "skein/file.h"

#define NAME_LENGTH 37

static const char *
name_of(const struct channel *channel, const struct mailbox_msg *mailbox_msg,
        char out_name[NAME_LENGTH + 1])
{
    snprintf(out_name, NAME_LENGTH + 1, "%020" PRIu64 "-%016" PRIx64, mailbox_msg->id,
             __builtin_bswap64(wire_load(channel->to.bytes, 8)));
    return out_name;
}

/* The same moment on another clock. One that has passed becomes now. */
static uint64_t
convert(uint64_t at_ns, uint64_t from_now_ns, uint64_t to_now_ns)
{
    uint64_t left_ns = at_ns > from_now_ns ? at_ns - from_now_ns : 0;
    return at_ns == SKEIN_NEVER || left_ns > SKEIN_NEVER - to_now_ns ? SKEIN_NEVER
                                                                     : to_now_ns + left_ns;
}

int
outbox_store(const struct channel *channel, const struct mailbox_msg *mailbox_msg)
{
    char name[NAME_LENGTH + 1];
    struct wire_writer out = {0};
    wire_put_raw(&out, &channel->to, sizeof channel->to);
    wire_put_u64(&out, convert(mailbox_msg->expiry_ns, skein_now_ns(), skein_wall_ns()));
    mailbox_msg_encode(&out, mailbox_msg);
    int rc = cluster_file_store(channel->post->outbox, name_of(channel, mailbox_msg, name),
                                bytes_borrow(out.data, out.count));
    wire_writer_deinit(&out);
    return rc;
}

static int
remove_file(const struct post *post, const char *name)
{
    char path[CLUSTER_PATH_BYTES];
    snprintf(path, sizeof path, "%s/%s", post->outbox, name);
    int rc = skein_file_unlink(path, 0);
    return rc == -ENOENT ? 0 : rc;
}

int
outbox_clean(struct channel *channel)
{
    char name[NAME_LENGTH + 1];
    size_t count = 0;
    int rc = 0;
    /* A failed send may append to the list meanwhile. */
    for (struct skein_list *link = channel->spent.next; rc == 0 && link != &channel->spent;
         link = link->next, count++)
        rc = remove_file(channel->post,
                         name_of(channel, LIST_ENTRY(link, struct mailbox_msg, link), name));
    if (rc == 0 && count > 0)
        rc = skein_file_sync_directory(channel->post->outbox);
    for (; rc == 0 && count > 0; count--)
        mem_free(LIST_ENTRY(list_pop_front(&channel->spent), struct mailbox_msg, link));
    return rc;
}

static int
load_mailbox_msg(struct post *post, const char *name, char out_why[SKEIN_WHY_BYTES_MAX])
{
    struct skein_cluster_message message;
    struct skein_public_key to;
    struct channel *channel;
    struct bytes data;
    int rc = cluster_file_load(post->outbox, name, &data, out_why);
    if (rc < 0)
        return rc;
    struct wire_reader in = wire_reader_of(data.data, data.count);
    const uint8_t *key = wire_get_raw(&in, sizeof to);
    uint64_t expiry_wall_ns = wire_get_u64(&in);
    rc = mailbox_msg_decode(&in, &message) && wire_done(&in) ? 0 : -SKEIN_ECORRUPT;
    if (rc == 0)
        rc = channel_open(post, memcpy(&to, key, sizeof to), &channel);
    if (rc == 0) {
        /* It is held until all are loaded, and may have been transmitted before the crash. */
        struct mailbox_msg mailbox_msg = {
            .guarantee = message.guarantee,
            .stream = message.stream,
            .id = message.id,
            .expiry_ns = convert(expiry_wall_ns, skein_wall_ns(), skein_now_ns()),
            .body = {data.buf, message.data, message.count},
            .durable = true,
            .held = true,
            .may_have_arrived = true};
        channel_add(channel, &mailbox_msg);
        if (post->last_id < message.id)
            post->last_id = message.id;
    }
    bytes_unref(&data);
    return rc < 0
               ? cluster_explain(out_why, rc, "%s/%s: %s", post->outbox, name, skein_error_text(rc))
               : 0;
}

int
outbox_load(struct post *post, char out_why[SKEIN_WHY_BYTES_MAX])
{
    struct skein_names names = {0};
    char path[CLUSTER_PATH_BYTES];
    snprintf(path, sizeof path, "%s/outbox", post->cluster->data_dir);
    post->outbox = mem_strdup(path);
    int rc = cluster_make_directory(path);
    if (rc == 0)
        rc = skein_file_list(path, &names);
    if (rc < 0)
        return cluster_explain(out_why, rc, "%s: %s", path, skein_error_text(rc));
    for (size_t i = 0; rc == 0 && i < names.count; i++) {
        const char *name = names.names[i];
        if (strspn(name, "0123456789abcdef-") != NAME_LENGTH)
            continue;
        if (name[NAME_LENGTH] == '\0')
            rc = load_mailbox_msg(post, name, out_why);
        else if (strcmp(name + NAME_LENGTH, ".new") == 0)
            (void)remove_file(post, name); /* its send never returned */
    }
    skein_names_deinit(&names);
    if (rc < 0)
        return rc;
    list_for_each (outer, &post->channels)
        list_for_each (link, &LIST_ENTRY(outer, struct channel, link)->mailbox_msgs)
            LIST_ENTRY(link, struct mailbox_msg, link)->held = false;
    return 0;
}
