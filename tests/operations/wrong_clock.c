/* SPDX-License-Identifier: Apache-2.0 */
/* For LD_PRELOAD: the wall clock is ahead by the seconds in the file that $CLOCK_OFFSET names. */
#include <fcntl.h>
#include <stdlib.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

__attribute__((visibility("default"))) int
clock_gettime(clockid_t id, struct timespec *now)
{
    int rc = (int)syscall(SYS_clock_gettime, id, now);
    const char *path = id == CLOCK_REALTIME ? getenv("CLOCK_OFFSET") : NULL;
    int file = path ? open(path, O_RDONLY | O_CLOEXEC) : -1;
    char text[32] = "";
    if (file < 0)
        return rc;
    if (read(file, text, sizeof(text) - 1) > 0)
        now->tv_sec += strtol(text, NULL, 10);
    close(file);
    return rc;
}
