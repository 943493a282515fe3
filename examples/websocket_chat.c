/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A chat room: open http://127.0.0.1:PORT/ in several browser windows.
 *
 *     websocket_chat PORT
 *
 * It runs on one shard, because a broadcast group belongs to a shard.
 */
#include <stdio.h>

#include "skein/websocket.h"

static const char page[] =
    "<!doctype html><meta charset=utf-8><meta name=viewport content='width=device-width'>\n"
    "<title>Chat</title>\n"
    "<style>body{font:16px system-ui;max-width:40em;margin:2em auto;padding:0 1em}\n"
    "input{width:100%;padding:.5em;box-sizing:border-box}li{overflow-wrap:anywhere}</style>\n"
    "<h1>Chat</h1><ul id=lines aria-live=polite></ul>\n"
    "<form id=form><input id=text aria-label=Message placeholder=Connecting disabled></form>\n"
    "<script>\n"
    "const socket = new WebSocket(location.origin.replace('http', 'ws') + '/chat');\n"
    "socket.onopen = () => { text.disabled = false; text.placeholder = 'Message'; text.focus(); "
    "};\n"
    "socket.onclose = () => { text.disabled = true; text.placeholder = 'Disconnected'; };\n"
    "socket.onmessage = event => {\n"
    "  lines.appendChild(document.createElement('li')).textContent = event.data;\n"
    "  form.scrollIntoView();\n"
    "};\n"
    "form.onsubmit = () => { if (text.value) socket.send(text.value); form.reset(); return false; "
    "};\n"
    "</script>\n";

static struct skein_ws_group *room;
static unsigned guest_count, present_count;

static int
show_page(struct skein_http_exchange *x, void *arg)
{
    return skein_http_reply(x, 200, "text/html; charset=utf-8", page, sizeof(page) - 1);
}

static void
say(unsigned guest, const char *separator, const char *text)
{
    char line[1100];
    int length = snprintf(line, sizeof(line), "guest %u%s%s", guest, separator, text);
    skein_ws_broadcast(room, SKEIN_WS_TEXT, line, (size_t)length);
}

static int
chat(struct skein_http_exchange *x, void *arg)
{
    struct skein_ws_options options = SKEIN_WS_OPTIONS_INIT;
    options.message_bytes_max = 1000;
    struct skein_ws *ws;
    struct skein_ws_message message;
    int rc = skein_ws_accept(x, &options, &ws);
    if (rc < 0)
        return rc;
    unsigned guest = ++guest_count;
    if (present_count++ == 0)
        room = skein_ws_group_open();
    skein_ws_group_join(room, ws);
    say(guest, " ", "joined");
    while (skein_ws_recv(ws, &message, SKEIN_NEVER) == 0)
        if (message.type == SKEIN_WS_TEXT)
            say(guest, ": ", message.data);
    skein_ws_close(ws, skein_deadline_in(SKEIN_SECOND));
    say(guest, " ", "left");
    if (--present_count == 0)
        skein_ws_group_close(room);
    return 0;
}

int
main(int argc, char **argv)
{
    char address[64];
    if (argc != 2) {
        fprintf(stderr, "usage: websocket_chat PORT\n");
        return 64;
    }
    snprintf(address, sizeof(address), "127.0.0.1:%s", argv[1]);
    struct skein_http_router *router = skein_http_router_open();
    struct skein_http_server_options options = SKEIN_HTTP_SERVER_OPTIONS_INIT;
    options.listen = address;
    options.handler = skein_http_dispatch;
    options.arg = router;
    options.all_shards = false;
    int status = 1;
    if (skein_http_route(router, "GET", "/", show_page, NULL) == 0 &&
        skein_http_route(router, "GET", "/chat", chat, NULL) == 0)
        status = skein_http_main(&options);
    skein_http_router_close(router);
    return status;
}
