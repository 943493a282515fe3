/* SPDX-License-Identifier: Apache-2.0 */
#include "net/addr_name.h"

#include <netdb.h>
#include <netinet/in.h>
#include <stdio.h>
#include <string.h>
#include <strings.h>
#include <sys/socket.h>

#include "base/mem.h"
#include "core/stand_in.h"
#include "skein/dns.h"
#include "skein/error.h"

#define LETTERS "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ"

static struct known_name {
    struct known_name *next;
    char name[SKEIN_DNS_NAME_BYTES];
    uint8_t ip[16];
} * known_names;

static void
take_ip(const struct addrinfo *list, uint8_t out_ip[16])
{
    const struct addrinfo *chosen = list;
    for (const struct addrinfo *at = list; at && chosen->ai_family != AF_INET; at = at->ai_next)
        chosen = at->ai_family == AF_INET ? at : chosen;
    const void *addr = chosen->ai_addr;
    if (chosen->ai_family == AF_INET) {
        memset(out_ip + 10, 0xff, 2);
        memcpy(out_ip + 12, &((const struct sockaddr_in *)addr)->sin_addr, 4);
    } else {
        memcpy(out_ip, &((const struct sockaddr_in6 *)addr)->sin6_addr, 16);
    }
}

static const struct known_name *
resolve(const char *name, char out_why[128])
{
    struct known_name *known = known_names;
    struct addrinfo *list;
    while (known && strcmp(known->name, name) != 0)
        known = known->next;
    if (known)
        return known;
    int rc = getaddrinfo(name, NULL, &(struct addrinfo){.ai_socktype = SOCK_STREAM}, &list);
    if (rc != 0) {
        snprintf(out_why, 128, "cannot resolve %.60s: %.48s", name, gai_strerror(rc));
        return NULL;
    }
    known = mem_zalloc(sizeof *known);
    snprintf(known->name, sizeof known->name, "%s", name);
    take_ip(list, known->ip);
    freeaddrinfo(list);
    known->next = known_names;
    known_names = known;
    return known;
}

/* Resolves a name in the simulator, where only the names of simulated machines exist. The result is
 * not cached in known_names, because all simulated machines would share that list. */
static int
resolve_simulated(const char *name, const char *port, struct skein_addr *out_addr,
                  char out_why[128])
{
    char ip[16], known[64], text[48];
    int bytes;
    for (const char *at = stand_in->hosts; sscanf(at, "%15s %63s%n", ip, known, &bytes) == 2;
         at += bytes) {
        snprintf(text, sizeof text, "%s%.20s", ip, port);
        if (strcasecmp(known, name) == 0)
            return net_addr_parse(text, out_addr, out_why);
    }
    snprintf(out_why, 128, "cannot resolve %.60s: no simulated machine has that name", name);
    return -SKEIN_EINVALID;
}

int
net_addr_parse_name(const char *text, struct skein_addr *out_addr, char out_why[128])
{
    char name[SKEIN_DNS_NAME_BYTES], with_port[32];
    struct skein_addr addr;
    size_t bytes = strspn(text, LETTERS "0123456789-_.");
    int rc = net_addr_parse(text, out_addr, out_why);
    if (rc == 0 || text[bytes] != ':' || bytes >= sizeof name || strcspn(text, LETTERS) >= bytes)
        return rc;
    snprintf(name, sizeof name, "%.*s", (int)bytes, text);
    snprintf(with_port, sizeof with_port, "[::]%.20s", text + bytes);
    rc = net_addr_parse(with_port, &addr, out_why);
    if (rc == 0 && stand_in && stand_in->hosts)
        return resolve_simulated(name, text + bytes, out_addr, out_why);
    const struct known_name *known = rc == 0 ? resolve(name, out_why) : NULL;
    if (!known)
        return -SKEIN_EINVALID;
    memcpy(addr.ip, known->ip, sizeof addr.ip);
    *out_addr = addr;
    return 0;
}
