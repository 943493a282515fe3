/* SPDX-License-Identifier: Apache-2.0 */
/* Sends messages of many sizes to an echo server and checks the answers: client URL [CA_FILE] */
#include <stdio.h>
#include <string.h>

#include "skein/tls.h"
#include "skein/websocket.h"

static int
exchange_messages(struct skein_ws *ws, uint64_t deadline_ns)
{
    static char text[300000];
    struct skein_ws_message m;
    struct skein_ws_info info;
    for (size_t i = 0; i < sizeof(text); i++)
        text[i] = (char)('a' + i * i % 19);
    int rc = skein_ws_ping(ws);
    for (size_t count = 0; count < sizeof(text) && rc == 0; count = count * 3 + 1) {
        rc = skein_ws_send(ws, SKEIN_WS_TEXT, text, count, deadline_ns);
        if (rc == 0 && (rc = skein_ws_recv(ws, &m, deadline_ns)) == 0 &&
            (m.count != count || memcmp(m.data, text, count) != 0))
            rc = -SKEIN_ECORRUPT;
    }
    if (rc < 0 || (rc = skein_ws_shutdown(ws, SKEIN_WS_NORMAL, "done")) < 0 ||
        (rc = skein_ws_recv(ws, &m, deadline_ns)) != -SKEIN_ECLOSED)
        return rc;
    skein_ws_info(ws, &info);
    printf("protocol %s, %scompressed, closed with %d\n", info.protocol ? info.protocol : "none",
           info.compressed ? "" : "not ", info.close_code);
    return info.round_trip_ns > 0 ? 0 : -SKEIN_ENOTFOUND;
}

static int
main_fiber(void *arg)
{
    static const char *const protocols[] = {"one", "two", NULL};
    char **argv = arg;
    uint64_t deadline_ns = skein_deadline_in(60000000000);
    struct skein_http_client_options http = SKEIN_HTTP_CLIENT_OPTIONS_INIT;
    struct skein_ws_options options = SKEIN_WS_OPTIONS_INIT;
    struct skein_tls_options tls = SKEIN_TLS_OPTIONS_INIT;
    struct skein_http_client *client = NULL;
    struct skein_ws *ws = NULL;
    options.protocols = protocols;
    tls.ca_file = argv[2];
    http.tls = argv[2] ? &tls : NULL;
    int rc = skein_http_client_open_why(&client, &http, NULL);
    if (rc == 0)
        rc = skein_ws_connect(client, &(struct skein_http_request){.url = argv[1]}, &options, &ws,
                              NULL, deadline_ns);
    skein_http_client_close(client);
    if (rc == 0)
        rc = exchange_messages(ws, deadline_ns);
    skein_ws_close(ws, deadline_ns);
    if (rc < 0)
        printf("%s\n", skein_error_text(rc));
    return rc < 0;
}

int
main(int argc, char **argv)
{
    char why[SKEIN_WHY_BYTES_MAX];
    int status = 1;
    return argc < 2 ||
           skein_runtime_run(&(struct skein_runtime_options){.shard_count = 1}, main_fiber, argv,
                             &status, why) < 0 ||
           status;
}
