/* SPDX-License-Identifier: Apache-2.0 */
#include "app/client/nodes.h"

#include <ctype.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>

#include "base/text/host_port.h"
#include "net/addr.h"
#include "skein/error.h"
#include "replica/membership/relays.h"

/* Undoes the percent-encoding of a part of a URL. */
static bool
decode(const char *text, const char *end, char *out, size_t out_bytes)
{
    size_t count = 0;
    for (; text < end && count + 1 < out_bytes; count++) {
        out[count] = *text++;
        if (out[count] != '%')
            continue;
        if (end - text < 2 || !isxdigit((unsigned char)text[0]) ||
            !isxdigit((unsigned char)text[1]))
            return false;
        out[count] = (char)strtol((char[]){text[0], text[1], '\0'}, NULL, 16);
        text += 2;
    }
    out[count] = '\0';
    return text == end && strlen(out) == count;
}

/* Takes "rediss://user:password@" off the front of @entry, and "/0" off its end. */
static char *
strip_url(struct nodes *nodes, char *entry)
{
    static const struct {
        const char *prefix;
        enum nodes_path path;
        bool tls;
    } schemes[] = {{"redis://", NODES_RESP},
                   {"rediss://", NODES_RESP, true},
                   {"http://", NODES_HTTP},
                   {"https://", NODES_HTTP, true},
                   {"quic://", NODES_QUIC}};
    const char *bare = entry;
    for (size_t i = 0; i < BASE_COUNT_OF(schemes) && entry == bare; i++) {
        if (strncasecmp(entry, schemes[i].prefix, strlen(schemes[i].prefix)) != 0)
            continue;
        if (nodes->count > 0 && nodes->path != schemes[i].path)
            return NULL;
        nodes->path = schemes[i].path;
        nodes->url_tls |= schemes[i].tls;
        entry += strlen(schemes[i].prefix);
    }
    char *at = strrchr(entry, '@');
    if (nodes->path == NODES_QUIC) {
        size_t key_bytes = at ? (size_t)(at - entry) : strlen(entry);
        if (skein_public_key_parse(&nodes->keys[nodes->count], entry, key_bytes) < 0)
            return NULL;
        return at ? at + 1 : entry + key_bytes;
    }
    if (entry == bare)
        return entry;
    if (at) {
        const char *colon = memchr(entry, ':', (size_t)(at - entry));
        if (!decode(entry, colon ? colon : entry, nodes->url_user, sizeof(nodes->url_user)) ||
            !decode(colon ? colon + 1 : entry, at, nodes->url_password,
                    sizeof(nodes->url_password)))
            return NULL;
        entry = at + 1;
    }
    char *path = entry + strcspn(entry, "/");
    if (strcmp(path, "/") == 0 || strcmp(path, "/0") == 0)
        *path = '\0';
    return entry;
}

static bool
is_host_name(const char *host)
{
    for (const char *c = host; *c; c++)
        if (!isalnum((unsigned char)*c) && !strchr("-_.", *c))
            return false;
    return host[strspn(host, "0123456789.")] != '\0';
}

/* Commands tell nodes apart by their addresses, so the key supplies one. */
static void
add_key_only(struct nodes *nodes)
{
    const struct skein_public_key *key = &nodes->keys[nodes->count];
    memcpy(nodes->list[nodes->count].ip, key->bytes, sizeof(nodes->list[0].ip));
    skein_public_key_format(key, nodes->hosts[nodes->count++]);
}

static bool
add_node(struct nodes *nodes, const char *entry)
{
    struct skein_addr *addr = &nodes->list[nodes->count];
    char *host = nodes->hosts[nodes->count], stand_in[32], reason[128];
    if (entry && nodes->path == NODES_QUIC && (!entry[0] || !strcmp(entry, REPLICA_PLACE_RELAY))) {
        add_key_only(nodes);
        return true;
    }
    struct host_port parts = host_port_split(entry ? entry : "");
    if (parts.port < 1 || parts.written.count >= SKEIN_DNS_NAME_BYTES)
        return false;
    snprintf(host, SKEIN_DNS_NAME_BYTES, "%.*s", (int)parts.written.count, entry);
    if (net_addr_parse(entry, addr, reason) < 0) {
        host_port_join(stand_in, sizeof(stand_in), "127.0.0.1", (unsigned)parts.port);
        if (!is_host_name(host) || net_addr_parse(stand_in, addr, reason) < 0)
            return false;
        nodes->unresolved[nodes->count] = true;
    }
    nodes->count++;
    return true;
}

int
nodes_parse(const struct flags_row *row, const char *text, void *field,
            char out_why[SKEIN_WHY_BYTES_MAX])
{
    struct nodes nodes = {.access = ((struct nodes *)field)->access,
                          .use = ((struct nodes *)field)->use,
                          .is_default = row && text == row->fallback};
    for (;;) {
        char entry[2048];
        size_t bytes = strcspn(text, ",");
        if (nodes.count == NODES_MAX) {
            snprintf(out_why, SKEIN_WHY_BYTES_MAX, "a list of at most %d addresses", NODES_MAX);
            return -SKEIN_EINVALID;
        }
        snprintf(entry, sizeof(entry), "%.*s", (int)(bytes < sizeof(entry) ? bytes : 0), text);
        if (!add_node(&nodes, strip_url(&nodes, entry))) {
            snprintf(out_why, SKEIN_WHY_BYTES_MAX,
                     "a list of addresses like 127.0.0.1:7001,127.0.0.1:7002 or "
                     "rediss://db-1:7443,db-2:7443 (or http://db-1:7201, or quic://KEY@db-1:7101)");
            return -SKEIN_EINVALID;
        }
        if (text[bytes] == '\0')
            break;
        text += bytes + 1;
    }
    *(struct nodes *)field = nodes;
    return 0;
}

int
nodes_parse_relay(const struct flags_row *row, const char *text, void *field,
                  char out_why[SKEIN_WHY_BYTES_MAX])
{
    return replica_relays_parse(text, field, out_why);
}

int
nodes_info(const struct skein_addr *addr, struct bytes *out_text, uint64_t deadline_ns)
{
    static const char *const argv[] = {"INFO", "stats", "skein"};
    struct kv_reply reply = {.type = KV_REPLY_NULL};
    int rc = nodes_call(addr, BASE_COUNT_OF(argv), argv, &reply, deadline_ns);
    if (rc < 0)
        return rc;
    if (reply.type == KV_REPLY_BULK)
        *out_text = bytes_ref(reply.text);
    else
        rc = -SKEIN_EPROTO;
    kv_reply_deinit(&reply);
    return rc;
}

bool
nodes_next(struct bytes text, const char *section, size_t *at, struct nodes_line *out_line)
{
    const char *data = (const char *)text.data;
    bool inside = !section;
    size_t scan = section ? 0 : *at;
    while (scan < text.count) {
        const char *line = data + scan;
        const char *end = memchr(line, '\n', text.count - scan);
        size_t bytes = end ? (size_t)(end - line) : text.count - scan;
        size_t next = scan + bytes + (end != NULL);
        bool passed = scan < *at;
        scan = next;
        if (bytes > 0 && line[bytes - 1] == '\r')
            bytes--;
        if (bytes >= 2 && line[0] == '#' && section)
            inside = bytes - 2 == strlen(section) && strncasecmp(line + 2, section, bytes - 2) == 0;
        const char *colon = bytes ? memchr(line, ':', bytes) : NULL;
        if (passed || !inside || !colon || line[0] == '#')
            continue;
        *out_line = (struct nodes_line){.key = line,
                                        .key_bytes = (size_t)(colon - line),
                                        .value = colon + 1,
                                        .value_bytes = (size_t)(line + bytes - colon - 1)};
        *at = next;
        return true;
    }
    return false;
}

const char *
nodes_text(struct bytes text, const char *key, char *out, size_t out_bytes)
{
    struct nodes_line line;
    size_t at = 0, key_bytes = strlen(key);
    skein_assert(out_bytes > 0);
    out[0] = '\0';
    while (nodes_next(text, NULL, &at, &line)) {
        if (line.key_bytes != key_bytes || memcmp(line.key, key, key_bytes) != 0)
            continue;
        size_t count = line.value_bytes < out_bytes ? line.value_bytes : out_bytes - 1;
        memcpy(out, line.value, count);
        out[count] = '\0';
        break;
    }
    return out;
}

uint64_t
nodes_number(struct bytes text, const char *key)
{
    char value[32];
    return strtoull(nodes_text(text, key, value, sizeof(value)), NULL, 10);
}

bool
nodes_error_may_pass(struct bytes error)
{
    static const char *const codes[] = {"NOLEADER ",   "UNKNOWN ",  "BUSY ",
                                        "STOPPING ",   "NOTYET ",   "WITNESS ",
                                        "DISKFAILED ", "TRYAGAIN ", "LOADING "};
    for (size_t i = 0; i < BASE_COUNT_OF(codes); i++)
        if (error.count >= strlen(codes[i]) && memcmp(error.data, codes[i], strlen(codes[i])) == 0)
            return true;
    return false;
}
