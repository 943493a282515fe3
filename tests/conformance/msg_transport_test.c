/* SPDX-License-Identifier: Apache-2.0 */
/* Goal: tcp, ipc, inproc and a transport written against the public header alone pass the suite. */
#include "tests/support/net_fixture.h"

#include <errno.h>
#include <sys/stat.h>
#include <unistd.h>

#include "tests/conformance/msg_transport_suite.h"
#include "tests/support/msg_fixture.h"

/* A transport with one address, whose connections are pipes in memory. Its options are this. */
struct patch_panel {
    bool listening;
    struct skein_stream *waiting;
    struct skein_waitq changed;
};

static int
panel_check(const struct skein_msg_place *place, char out_why[SKEIN_WHY_BYTES_MAX])
{
    return strcmp(place->address, "only") == 0 ? 0 : -SKEIN_EINVALID;
}

static int
panel_connect(const struct skein_msg_place *place, struct skein_stream **out_stream,
              char out_why[SKEIN_WHY_BYTES_MAX], uint64_t deadline_ns)
{
    struct patch_panel *panel = (struct patch_panel *)(uintptr_t)place->options;
    struct skein_stream *ends[2];
    int rc = panel->listening && !panel->waiting ? skein_stream_pipe(ends, 0) : -ECONNREFUSED;
    if (rc < 0)
        return rc;
    *out_stream = ends[0];
    panel->waiting = ends[1];
    skein_wake_all(&panel->changed);
    return 0;
}

static int
panel_listen(const struct skein_msg_place *place, void **out_listener,
             char out_address[SKEIN_MSG_URL_BYTES], char out_why[SKEIN_WHY_BYTES_MAX])
{
    struct patch_panel *panel = (struct patch_panel *)(uintptr_t)place->options;
    if (panel->listening)
        return -EADDRINUSE;
    panel->listening = true;
    *out_listener = panel;
    return 0;
}

static int
panel_accept(void *listener, struct skein_stream **out_stream)
{
    struct patch_panel *panel = listener;
    while (!panel->waiting) {
        int rc = skein_wait(&panel->changed, SKEIN_NEVER);
        if (rc < 0)
            return rc;
    }
    *out_stream = panel->waiting;
    panel->waiting = NULL;
    return 0;
}

static void
panel_close(void *listener)
{
    struct patch_panel *panel = listener;
    panel->listening = false;
    skein_stream_close(panel->waiting);
    panel->waiting = NULL;
}

static const struct skein_msg_transport panel_transport = {.scheme = "panel",
                                                           .check = panel_check,
                                                           .connect = panel_connect,
                                                           .listen = panel_listen,
                                                           .accept = panel_accept,
                                                           .close = panel_close};

static void
register_the_panel(void)
{
    static const struct skein_msg_transport dialer = {.scheme = "dials", .connect = panel_connect};
    struct skein_msg_transport other = panel_transport;
    for (int i = 0; i < 2; i++)
        MUST_BE(skein_msg_transport_register(&panel_transport), 0);
    MUST_BE(skein_msg_transport_register(&other), -SKEIN_EEXIST);
    other.scheme = "tcp";
    MUST_BE(skein_msg_transport_register(&other), -SKEIN_EEXIST);
    other.scheme = "a://";
    MUST_BE(skein_msg_transport_register(&other), -SKEIN_EINVALID);
    MUST_BE(skein_msg_transport_register(&dialer), 0);
    struct skein_msg_socket *socket = msg_test_open(SKEIN_MSG_PULL, NULL);
    MUST_BE(skein_msg_listen(socket, "dials://only", NULL, NULL), -SKEIN_EINVALID);
    msg_test_close(socket);
}

static void
the_socket_file_has_its_mode(const char *url, uint32_t mode)
{
    struct skein_msg_socket *socket = msg_test_open(SKEIN_MSG_PULL, NULL);
    struct stat file;
    MUST_BE(skein_msg_set(socket, SKEIN_MSG_IPC_MODE, 660, NULL), -SKEIN_EINVALID);
    MUST_BE(skein_msg_set(socket, SKEIN_MSG_IPC_MODE, mode, NULL), 0);
    MUST_BE(skein_msg_listen(socket, "ipc://*", NULL, NULL), -SKEIN_EINVALID);
    MUST_BE(stat(msg_test_listen(socket, url, NULL) + strlen("ipc://"), &file), 0);
    MUST_BE(skein_msg_set(socket, SKEIN_MSG_IPC_MODE, 0600, NULL), -SKEIN_EINVALID);
    MUST_BE(file.st_mode & 0777, mode);
    msg_test_close(socket);
}

static int
all_transports(void *arg)
{
    char folder[] = "/tmp/skein-msg-XXXXXX", ipc_url[64];
    MUST(mkdtemp(folder));
    snprintf(ipc_url, sizeof(ipc_url), "ipc://%s/socket", folder);
    struct patch_panel panel = {0};
    skein_waitq_init(&panel.changed);
    const struct msg_transport_subject subjects[] = {
        {"tcp://127.0.0.1:0", "tcp://127.0.0.1", .has_addresses = true},
        {ipc_url, "ipc://", .has_addresses = true, .identity = SKEIN_IDENTITY_USER},
        {"inproc://suite", "inproc://"},
        {"panel://only", "panel://other", &panel_transport, &panel, &panel},
        {"panel://only", "panel://other", NULL, &panel, &panel, .sockets_only = true},
    };
    register_the_panel();
    the_socket_file_has_its_mode(ipc_url, 0600);
    the_socket_file_has_its_mode(ipc_url, 0666);
    for (size_t i = 0; i < BASE_COUNT_OF(subjects); i++)
        msg_transport_suite_run(arg, &subjects[i]);
    MUST_BE(rmdir(folder), 0); /* closing has removed the socket's file */
    return 0;
}

static int
bad_urls(void *arg)
{
    static const char *const cases[][2] = {{"127.0.0.1:7000", "not a URL"},
                                           {"udp://127.0.0.1:7000", "no transport"},
                                           {"tcp://127.0.0.1:70000", "65535"},
                                           {"tcp://127.0.0.1:-1", "65535"},
                                           {"tcp://127.0.0.1:7000/", "65535"},
                                           {"tcp://::1:7000", "brackets"},
                                           {"tcp://[::1]", "port is missing"},
                                           {"tcp://127.0.0.1:0", "needs a host and a port"},
                                           {"tcp://*:7000", "needs a host and a port"}};
    struct skein_msg_socket *socket = msg_test_open(SKEIN_MSG_BUS, NULL);
    char why[SKEIN_WHY_BYTES_MAX];
    for (size_t i = 0; i < BASE_COUNT_OF(cases); i++) {
        MUST_BE(skein_msg_connect(socket, cases[i][0], NULL, why), -SKEIN_EINVALID);
        MUST(strstr(why, cases[i][1]));
    }
    struct skein_msg_endpoint_options zmtp = {.dialect = SKEIN_MSG_DIALECT_ZMTP};
    MUST_BE(skein_msg_connect(socket, "inproc://bus", &zmtp, why), -SKEIN_EINVALID);
    MUST(strstr(why, "ZeroMQ has no bus"));
    msg_test_close(socket);
    return 0;
}

static void
run_cases(void **state)
{
    unsigned before_count = net_test_descriptor_count();
    net_test_run(bad_urls);
    net_test_run(all_transports);
    assert_int_equal(net_test_descriptor_count(), before_count);
}

int
main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(run_cases)};
    return cmocka_run_group_tests_name("msg transports", tests, NULL, NULL);
}
