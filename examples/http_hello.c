/* SPDX-License-Identifier: Apache-2.0 */
/* Hello world on all cores, in HTTP/1.1 and HTTP/2: http_hello [ADDRESS:PORT] */
#include "skein/http.h"

static int
hello(struct skein_http_exchange *x, void *arg)
{
    return skein_http_reply_text(x, 200, "hello");
}

int
main(int argc, char **argv)
{
    struct skein_http_server_options options = SKEIN_HTTP_SERVER_OPTIONS_INIT;
    options.listen = argc > 1 ? argv[1] : "127.0.0.1:8080";
    options.handler = hello;
    return skein_http_main(&options);
}
