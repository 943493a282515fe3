/* SPDX-License-Identifier: Apache-2.0 */
#include "net/dns/dns_config.h"

#include <arpa/inet.h>
#include <net/if.h>
#include <stdio.h>
#include <string.h>

#include "base/mem.h"
#include "base/text/host_port.h"
#include "base/units.h"
#include "net/addr.h"
#include "net/dns/dns_wire.h"

#define WORD_BYTES 256
#define HOSTS_MAX 100000

/* A line at a time, and the words of it. */
struct text {
    const char *at, *end;
    const char *line_end;
};

static bool
next_line(struct text *text)
{
    if (text->line_end)
        text->at = text->line_end < text->end ? text->line_end + 1 : text->end;
    if (text->at >= text->end)
        return false;
    const char *newline = memchr(text->at, '\n', (size_t)(text->end - text->at));
    text->line_end = newline ? newline : text->end;
    return true;
}

/* False at the end of the line or a comment; a word that is too long comes out as "". */
static bool
next_word(struct text *text, char out[WORD_BYTES])
{
    while (text->at < text->line_end && strchr(" \t\r", *text->at))
        text->at++;
    const char *begin = text->at;
    while (text->at < text->line_end && !strchr(" \t\r#;", *text->at))
        text->at++;
    size_t count = (size_t)(text->at - begin);
    if (count == 0)
        return false;
    out[0] = '\0';
    if (count >= WORD_BYTES || memchr(begin, '\0', count))
        return true;
    memcpy(out, begin, count);
    out[count] = '\0';
    return true;
}

bool
dns_parse_ip(const char *text, struct skein_addr *out_addr)
{
    char full[80], why[128];
    if (strlen(text) > 64 || strchr(text, '[') || strcmp(text, "localhost") == 0)
        return false;
    host_port_join(full, sizeof(full), text, 0);
    return net_addr_parse(full, out_addr, why) == 0;
}

/* A server may also be written as "127.1", or with an interface's name, as in "fe80::1%eth0". */
static bool
parse_server(char *word, struct skein_addr *out_addr)
{
    struct in_addr v4;
    char *percent = strchr(word, '%');
    if (dns_parse_ip(word, out_addr))
        return true;
    if (inet_aton(word, &v4)) {
        *out_addr = (struct skein_addr){.ip = {[10] = 0xff, 0xff}};
        memcpy(out_addr->ip + 12, &v4, sizeof v4);
        return true;
    }
    if (!percent)
        return false;
    *percent = '\0';
    if (!strchr(word, ':') || !dns_parse_ip(word, out_addr))
        return false;
    out_addr->scope = if_nametoindex(percent + 1);
    return true;
}

/* "ndots:2": whether @word begins with @key; its number, at most @max. */
static bool
number_after(const char *word, const char *key, uint32_t max, uint32_t *out)
{
    size_t count = strlen(key);
    uint32_t value = 0;
    if (strncmp(word, key, count) != 0 || word[count] < '0' || word[count] > '9')
        return false;
    /* The C library ignores what follows the digits, such as a comma. */
    for (const char *at = word + count; *at >= '0' && *at <= '9'; at++) {
        value = value * 10 + (uint32_t)(*at - '0');
        if (value > max)
            value = max;
    }
    *out = value;
    return true;
}

static void
read_options(struct dns_config *config, struct text *text)
{
    char word[WORD_BYTES];
    uint32_t value;
    while (next_word(text, word)) {
        if (strcmp(word, "rotate") == 0)
            config->rotate = true;
        else if (strcmp(word, "use-vc") == 0)
            config->uses_tcp = true;
        else if (number_after(word, "ndots:", 15, &value))
            config->dot_count_min = value;
        else if (number_after(word, "timeout:", 30, &value) && value > 0)
            config->timeout_ns = value * SECOND_NS;
        else if (number_after(word, "attempts:", 5, &value) && value > 0)
            config->attempt_count = value;
    }
}

static void
read_search(struct dns_config *config, struct text *text)
{
    char word[WORD_BYTES];
    config->search_count = 0; /* the last line counts */
    config->has_search = true;
    while (config->search_count < DNS_SEARCH_MAX && next_word(text, word)) {
        config->search =
            mem_realloc(config->search, (config->search_count + 1) * sizeof(config->search[0]));
        if (dns_name_check(word, config->search[config->search_count]) == 0)
            config->search_count++;
    }
}

void
dns_config_resolv(struct dns_config *config, const char *data, size_t count, uint16_t port)
{
    struct text text = {.at = data, .end = data + count};
    char word[WORD_BYTES];
    while (next_line(&text)) {
        struct skein_addr addr;
        if (!next_word(&text, word))
            continue;
        if (strcmp(word, "options") == 0) {
            read_options(config, &text);
        } else if (strcmp(word, "search") == 0 || strcmp(word, "domain") == 0) {
            struct text rest = text;
            if (next_word(&rest, word))
                read_search(config, &text);
        } else if (strcmp(word, "nameserver") == 0 && next_word(&text, word) &&
                   config->server_count < DNS_SERVERS_MAX && parse_server(word, &addr)) {
            addr.port = port;
            config->servers[config->server_count++] = addr;
        }
    }
}

static struct text
line_of(const char *line)
{
    const char *end = line + strcspn(line, "\n");
    return (struct text){.at = line, .end = end, .line_end = end};
}

void
dns_config_complete(struct dns_config *config, const char *local_domain, const char *options,
                    const char *host_name, uint16_t port)
{
    const char *dot = strchr(host_name, '.');
    if (!local_domain && !config->has_search && dot)
        local_domain = dot + 1;
    if (local_domain) {
        struct text text = line_of(local_domain);
        read_search(config, &text);
    }
    if (options) {
        struct text text = line_of(options);
        read_options(config, &text);
    }
    if (config->server_count == 0)
        config->servers[config->server_count++] =
            (struct skein_addr){.ip = {[10] = 0xff, 0xff, 127, 0, 0, 1}, .port = port};
}

void
dns_config_add_host(struct dns_config *config, const char *name, const struct skein_addr *addr)
{
    char checked[SKEIN_DNS_NAME_BYTES];
    if (config->host_count == HOSTS_MAX || dns_name_check(name, checked) < 0)
        return;
    mem_grow(&config->hosts, &config->host_capacity, config->host_count, sizeof(config->hosts[0]));
    struct dns_host *host = &config->hosts[config->host_count++];
    host->name = mem_strdup(checked);
    host->addr = *addr;
    host->addr.port = 0;
}

void
dns_config_hosts(struct dns_config *config, const char *data, size_t count)
{
    struct text text = {.at = data, .end = data + count};
    char word[WORD_BYTES];
    while (next_line(&text)) {
        struct skein_addr addr;
        if (!next_word(&text, word) || !dns_parse_ip(word, &addr))
            continue;
        while (next_word(&text, word))
            dns_config_add_host(config, word, &addr);
    }
}

void
dns_config_deinit(struct dns_config *config)
{
    for (size_t i = 0; i < config->host_count; i++)
        mem_free(config->hosts[i].name);
    mem_free(config->hosts);
    mem_free(config->search);
    config->hosts = NULL;
    config->search = NULL;
    config->search_count = 0;
    config->host_count = config->host_capacity = 0;
}
