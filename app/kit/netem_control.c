/* SPDX-License-Identifier: Apache-2.0 */
/* The control socket of `skein netem`. A client sends one request and shuts down its side; the
 * answer is "+" and a text, or "-" and a reason. A path reaches the socket from every namespace. */
#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/un.h>
#include <unistd.h>

#include "app/kit/kit.h"
#include "base/wire.h"

static int
open_socket(const char *path, struct sockaddr_un *out_addr)
{
    *out_addr = (struct sockaddr_un){AF_UNIX};
    if (strlen(path) >= sizeof(out_addr->sun_path))
        return -ENAMETOOLONG;
    memcpy(out_addr->sun_path, path, strlen(path));
    int fd = socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0);
    return fd < 0 ? -errno : fd;
}

static int
close_with_errno(int fd)
{
    int rc = -errno;
    close(fd);
    return rc;
}

static int
connect_to(const char *path)
{
    struct sockaddr_un addr;
    int fd = open_socket(path, &addr);
    return fd >= 0 && connect(fd, (struct sockaddr *)&addr, sizeof(addr)) < 0 ? close_with_errno(fd)
                                                                              : fd;
}

int
control_listen(const char *path)
{
    struct sockaddr_un addr;
    struct stat status;
    int fd = connect_to(path);
    if (fd >= 0)
        close(fd);
    else if (fd == -ECONNREFUSED && lstat(path, &status) == 0 && S_ISSOCK(status.st_mode))
        unlink(path); /* its emulator was killed */
    /* The file takes the socket's mode, so other users can never connect. */
    if ((fd = open_socket(path, &addr)) >= 0 &&
        (fchmod(fd, 0600) < 0 || bind(fd, (struct sockaddr *)&addr, sizeof(addr)) < 0 ||
         listen(fd, 64) < 0))
        return close_with_errno(fd);
    return fd;
}

static void
answer(struct skein_netem *netem, const char *verb, const char *argument, FILE *out)
{
    char why[SKEIN_WHY_BYTES_MAX];
    if (strcmp(verb, "show") == 0) {
        fputc('+', out);
        skein_netem_print(netem, out);
    } else if (strcmp(verb, "set") == 0) {
        if (skein_netem_apply(netem, argument, why) == 0)
            fputc('+', out);
        else
            fprintf(out, "-%s", why);
    } else if (!skein_netem_address(netem, argument)) {
        fprintf(out, "-no such host: \"%.32s\"; skein netem show lists them", argument);
    } else if (strcmp(verb, "address") == 0) {
        fprintf(out, "+%s\n", skein_netem_address(netem, argument));
    } else {
        fprintf(out, "+/proc/%d/fd/%d", (int)getpid(), skein_netem_namespace(netem, argument));
    }
}

void
control_serve(int listener, struct skein_netem *netem)
{
    char request[1024] = "";
    int fd = accept4(listener, NULL, NULL, SOCK_CLOEXEC);
    if (fd < 0)
        return;
    const struct timeval patience = {5};
    setsockopt(fd, SOL_SOCKET, SO_RCVTIMEO, &patience, sizeof(patience));
    setsockopt(fd, SOL_SOCKET, SO_SNDTIMEO, &patience, sizeof(patience));
    char *space =
        recv(fd, request, sizeof(request) - 1, MSG_WAITALL) > 0 ? strchr(request, ' ') : NULL;
    FILE *out = space ? fdopen(fd, "w") : NULL;
    if (!out) {
        close(fd);
        return;
    }
    *space = '\0';
    answer(netem, request, space + 1, out);
    fclose(out);
}

int
control_ask(const char *path, const char *verb, const char *argument, char **out_text)
{
    if (!path)
        return kit_fail("netem", FLAGS_EXIT_USAGE,
                        "give --control or SKEIN_NETEM_CONTROL, as skein netem run prints it");
    int fd = connect_to(path);
    if (fd < 0)
        return kit_fail("netem", 1, "%s: %s; is skein netem run or proxy running?", path,
                        strerror(-fd));
    struct wire_writer reply = {0};
    char piece[4096];
    dprintf(fd, "%s %.900s", verb, argument);
    shutdown(fd, SHUT_WR);
    for (ssize_t n; (n = read(fd, piece, sizeof(piece))) > 0;)
        wire_put_raw(&reply, piece, (size_t)n);
    close(fd);
    wire_put_u8(&reply, 0);
    const char *text = (const char *)reply.data;
    int status = *text == '+'   ? 0
                 : *text == '-' ? kit_fail("netem", FLAGS_EXIT_USAGE, "%s", text + 1)
                                : kit_fail("netem", 1, "%s: the emulator did not answer", path);
    *out_text = status ? NULL : mem_strdup(text + 1);
    wire_writer_deinit(&reply);
    return status;
}
