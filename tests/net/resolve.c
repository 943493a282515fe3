/* SPDX-License-Identifier: Apache-2.0 */
/* resolve skein|libc NAME: prints the IPv4 address that this resolver finds, or nothing. */
#include <arpa/inet.h>
#include <netdb.h>
#include <stdio.h>
#include <string.h>

#include "skein/dns.h"
#include "skein/fiber.h"
#include "skein/runtime.h"

static char why[SKEIN_WHY_BYTES_MAX];

static int
run(void *arg)
{
    char **argv = arg, text[INET_ADDRSTRLEN] = "";
    struct skein_dns_addresses found;
    struct skein_dns *dns;
    struct addrinfo *info;
    if (strcmp(argv[1], "skein") == 0) {
        if (skein_dns_open_why(&dns, NULL, why) < 0)
            return 1;
        if (skein_dns_lookup(dns, argv[2], SKEIN_DNS_ANY, &found, SKEIN_NEVER) == 0)
            inet_ntop(AF_INET, found.list[0].ip + 12, text, sizeof text);
        skein_dns_close(dns);
    } else if (getaddrinfo(argv[2], NULL, &(struct addrinfo){0}, &info) == 0) {
        getnameinfo(info->ai_addr, info->ai_addrlen, text, sizeof text, NULL, 0, NI_NUMERICHOST);
        freeaddrinfo(info);
    }
    fputs(text, stdout);
    return 0;
}

int
main(int argc, char **argv)
{
    struct skein_runtime_options options = SKEIN_RUNTIME_OPTIONS_INIT;
    int result;
    options.shard_count = 1;
    options.pin = false;
    setvbuf(stdout, NULL, _IOLBF, 0);
    return argc == 3 && skein_runtime_run(&options, run, argv, &result, why) == 0 ? result : 64;
}
