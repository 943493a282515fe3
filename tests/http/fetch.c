/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Our client as a program, for peers_test.py. It fetches URL three times, so that connections are
 * reused, and prints the version, the status and the body of the last response. PUT sends its
 * input.
 *
 *     http_fetch auto|1|2|tls13 METHOD URL [CA.pem]
 */
#include <stdio.h>
#include <string.h>

#include "skein/http_client.h"
#include "skein/log.h"
#include "skein/tls.h"

static int
fetch_main(void *arg)
{
    static char input[1 << 20];
    char **argv = arg, why[SKEIN_WHY_BYTES_MAX] = "";
    struct skein_http_client_options options = SKEIN_HTTP_CLIENT_OPTIONS_INIT;
    struct skein_tls_options tls = {.ca_file = argv[4]};
    struct skein_http_request request = {.method = argv[2], .url = argv[3], .body = input};
    struct skein_http_client *client = NULL;
    if (strcmp(argv[2], "PUT") == 0)
        request.body_bytes = fread(input, 1, sizeof(input), stdin);
    options.require_tls13 = argv[1][0] == 't';
    options.proxy_from_environment = true;
    request.out_why = why;
    if (argv[1][0] == '1' || argv[1][0] == '2')
        options.protocol = argv[1][0] == '1' ? SKEIN_HTTP_1 : SKEIN_HTTP_2;
    options.tls = argv[4] ? &tls : NULL;
    options.decompress = true;
    int rc = skein_http_client_open_why(&client, &options, NULL);
    for (int i = 0; i < 3 && rc == 0; i++) {
        struct skein_http_exchange *x = NULL;
        const char *body;
        size_t bytes;
        rc = skein_http_fetch(client, &request, &x, SKEIN_NEVER);
        if (rc == 0 && (rc = skein_http_body(x, &body, &bytes, SKEIN_NEVER)) == 0 && i == 2) {
            printf("%d %d\n", skein_http_version(x), skein_http_status(x));
            fwrite(body, 1, bytes, stdout);
        }
        skein_http_close(x);
    }
    skein_http_client_close(client);
    if (rc < 0)
        printf("%s %s\n", skein_error_name(rc), why);
    return 0;
}

int
main(int argc, char **argv)
{
    struct skein_runtime_options options = {.shard_count = 1};
    struct skein_log_sink sink = skein_log_stderr(SKEIN_LOG_WARN);
    char why[SKEIN_WHY_BYTES_MAX];
    int result;
    skein_log_set_sink(&sink);
    return argc < 4 || skein_runtime_run(&options, fetch_main, (void *)argv, &result, why) < 0;
}
