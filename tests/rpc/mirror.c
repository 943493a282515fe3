/* SPDX-License-Identifier: Apache-2.0 */
/* The server of messages_test.py: `mirror ADDRESS`. */
#include <errno.h> /* its macro must not disturb the field of that name */

#include "mirror_unit.h"

static int
send_back(struct skein_rpc_call *call, Mirror__Sample *request, void *arg)
{
    return skein_rpc_send(call, request);
}

static int
fill_in(struct skein_rpc_call *call, Mirror__Sample *request, void *arg)
{
    Mirror__Sample answer = MIRROR__SAMPLE__INIT;
    answer.base_ = request->_errno_case ? request->errno_ : -1;
    answer.weight = 2;                                 /* without its presence */
    answer._shade_case = MIRROR__SAMPLE___SHADE_SHADE; /* present, although it is zero */
    if (request->_requires_case) {
        answer.restrict_ = request->text;
        answer._restrict_case = MIRROR__SAMPLE___RESTRICT_RESTRICT_;
    }
    return skein_rpc_send(call, &answer);
}

int
main(int argc, char **argv)
{
    static const struct mirror_mirror_handlers handlers = {.register_ = send_back,
                                                           .delete = fill_in};
    struct skein_rpc_server *server = skein_rpc_server_open(NULL);
    struct skein_http_server_options options = SKEIN_HTTP_SERVER_OPTIONS_INIT;
    options.listen = argv[1];
    options.handler = skein_rpc_dispatch;
    options.arg = server;
    int status = mirror_mirror_serve(server, &handlers) == 0 ? skein_http_main(&options) : 1;
    skein_rpc_server_close(server);
    return status;
}
