/* SPDX-License-Identifier: Apache-2.0 */
/* libpq's lists of hosts, which may come from the URL, the environment or a service file. */
#include <netdb.h>

#include "db/number.h"
#include "db/postgres/internal.h"
#include "db/url.h"

/* The lists are walked in step. A single port is that of every host. */
struct walk {
    PQconninfoOption *options;
    char *names, *addresses, *ports; /* what is left of them */
    const char *name, *address, *port;
};

char *
postgres_option(PQconninfoOption *options, const char *keyword)
{
    for (; options && options->keyword; options++)
        if (strcmp(options->keyword, keyword) == 0)
            return options->val && options->val[0] ? options->val : NULL;
    return NULL;
}

static struct walk
walk_hosts(PGconn *conn)
{
    PQconninfoOption *options = PQconninfo(conn);
    return (struct walk){.options = options,
                         .names = postgres_option(options, "host"),
                         .addresses = postgres_option(options, "hostaddr"),
                         .ports = postgres_option(options, "port"),
                         .port = ""};
}

static bool
next_host(struct walk *walk)
{
    if (!walk->names && !walk->addresses)
        return false;
    walk->name = walk->names ? strsep(&walk->names, ",") : "";
    walk->address = walk->addresses ? strsep(&walk->addresses, ",") : "";
    walk->port = walk->ports ? strsep(&walk->ports, ",") : walk->port;
    return true;
}

static bool
is_current(const struct walk *walk, PGconn *conn)
{
    const char *port = walk->port[0] ? walk->port : "5432";
    return strcmp(walk->name[0] ? walk->name : walk->address, PQhost(conn)) == 0 &&
           strcmp(port, PQport(conn)[0] ? PQport(conn) : "5432") == 0 &&
           (!walk->address[0] || strcmp(walk->address, PQhostaddr(conn)) == 0);
}

size_t
postgres_hosts_read(PGconn *conn, int64_t *out_timeout_s)
{
    struct walk walk = walk_hosts(conn);
    const char *timeout = postgres_option(walk.options, "connect_timeout");
    if (!timeout || !db_parse_int(timeout, strlen(timeout), out_timeout_s))
        *out_timeout_s = 0;
    /* libpq does not tell in which order it has shuffled the hosts, so any may still be left. */
    const char *order = postgres_option(walk.options, "load_balance_hosts");
    bool is_shuffled = order && strcmp(order, "random") == 0;
    size_t count = 0;
    while (next_host(&walk))
        count += count > 0 || is_shuffled || is_current(&walk, conn);
    PQconninfoFree(walk.options);
    return count;
}

bool
postgres_hosts_are_local(PGconn *conn)
{
    struct walk walk = walk_hosts(conn);
    bool are_local = true;
    while (next_host(&walk)) {
        const char *host = walk.address[0] ? walk.address : walk.name;
        bool is_unix_socket = !host[0] || host[0] == '/' || host[0] == '@';
        are_local &= is_unix_socket || db_url_is_loopback(host);
    }
    PQconninfoFree(walk.options);
    return are_local;
}

static void
append(char **list, const char *item)
{
    size_t at = *list ? strlen(*list) + 1 : 0;
    *list = mem_realloc(*list, at + strlen(item) + 1);
    if (at > 0)
        (*list)[at - 1] = ',';
    memcpy(*list + at, item, strlen(item) + 1);
}

static void
add_host(struct postgres_hosts *hosts, const struct walk *walk, const char *address)
{
    append(&hosts->names, walk->name);
    append(&hosts->addresses, address);
    append(&hosts->ports, walk->port[0] ? walk->port : "5432");
}

static void
add_other_addresses(struct postgres_hosts *hosts, const struct walk *walk, const char *stalled)
{
    struct addrinfo *list;
    if (walk->address[0] || !stalled[0] ||
        getaddrinfo(walk->name, NULL, &(struct addrinfo){.ai_socktype = SOCK_STREAM}, &list) != 0)
        return;
    for (const struct addrinfo *entry = list; entry; entry = entry->ai_next) {
        char address[128];
        if (getnameinfo(entry->ai_addr, entry->ai_addrlen, address, sizeof(address), NULL, 0,
                        NI_NUMERICHOST) == 0 &&
            strcmp(address, stalled) != 0)
            add_host(hosts, walk, address);
    }
    freeaddrinfo(list);
}

bool
postgres_hosts_skip(struct postgres_hosts *hosts, PGconn *conn)
{
    struct walk walk = walk_hosts(conn);
    bool found = false;
    postgres_hosts_deinit(hosts);
    while (next_host(&walk)) {
        if (is_current(&walk, conn)) {
            found = true;
            add_other_addresses(hosts, &walk, PQhostaddr(conn));
        } else {
            add_host(hosts, &walk, walk.address);
        }
    }
    PQconninfoFree(walk.options);
    return found && hosts->names;
}

void
postgres_hosts_deinit(struct postgres_hosts *hosts)
{
    mem_free(hosts->names);
    mem_free(hosts->addresses);
    mem_free(hosts->ports);
    *hosts = (struct postgres_hosts){0};
}
