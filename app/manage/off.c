/* SPDX-License-Identifier: Apache-2.0 */
/* In a build without the `json` feature, manage_open fails and the rest is never reached. */
#include <errno.h>
#include <stdio.h>

#include "app/manage/manage.h"

int
manage_open(const char *command, const struct nodes *nodes, const char *secret,
            struct skein_tls *tls)
{
    fprintf(stderr, "skein %s: this build has no management API; connect to the RESP port\n",
            command);
    return -EOPNOTSUPP;
}

void
manage_close(void)
{
}

int
manage_translate(const struct skein_addr *addr, uint32_t argc, const char *const *argv,
                 struct kv_reply *out_reply, uint64_t deadline_ns)
{
    skein_unreachable();
}

int
manage_keys(uint32_t argc, const char *const *argv, uint64_t deadline_ns)
{
    skein_unreachable();
}

int
manage_metrics(const char *format, uint64_t deadline_ns)
{
    skein_unreachable();
}

int
manage_fetch_backup(const char *path, uint64_t timeout_ns, char out_why[512])
{
    skein_unreachable();
}
