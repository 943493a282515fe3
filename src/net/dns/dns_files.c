/* SPDX-License-Identifier: Apache-2.0 */
#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "base/amount.h"
#include "base/mem.h"
#include "base/units.h"
#include "core/stand_in.h"
#include "net/dns/dns_internal.h"
#include "skein/file.h"

#define FILE_BYTES_MAX ((uint64_t)1 << 20)
/* The interval between checks of whether the files have changed. */
#define FOLLOW_NS (5 * SECOND_NS)
/* How long a stalled disk may hold up the lookups that wait for a check. */
#define CHECK_WAIT_NS SECOND_NS

static int
read_file(const char *path, char **out_text, size_t *out_count)
{
    struct skein_stat stat;
    int rc = skein_file_stat(path, &stat);
    if (rc < 0)
        return rc;
    if (stat.size_bytes > FILE_BYTES_MAX)
        return -SKEIN_ETOOBIG;
    int handle = skein_file_open(path, SKEIN_FILE_RDONLY, 0);
    if (handle < 0)
        return handle;
    size_t room = (size_t)stat.size_bytes;
    char *text = mem_try_alloc(room + 1);
    ssize_t got = text ? skein_file_pread(handle, text, room + 1, 0) : -SKEIN_ENOMEM;
    skein_close(handle);
    if (got < 0) {
        mem_free(text);
        return (int)got;
    }
    *out_text = text;
    *out_count = (size_t)got;
    return 0;
}

/* Reads a configuration file. A missing file is not an error if the resolver has never seen it, in
 * which case @stamp is still zero. */
static int
read_one(const char *path, const struct dns_stamp *stamp, char **out_text, size_t *out_count)
{
    *out_text = NULL;
    int rc = path ? read_file(path, out_text, out_count) : 0;
    return rc == -ENOENT && stamp->modified_ns == 0 ? 0 : rc;
}

/* The options override the settings from the files. */
static void
apply_options(const struct skein_dns *dns, struct dns_config *config)
{
    const struct skein_dns_options *options = &dns->options;
    if (options->server_count > 0) {
        config->server_count = options->server_count;
        memcpy(config->servers, dns->servers, sizeof(config->servers));
    }
    if (options->timeout_ns > 0)
        config->timeout_ns = options->timeout_ns;
    if (options->attempt_count > 0)
        config->attempt_count = options->attempt_count;
}

static void
read_stamps(const struct skein_dns *dns, struct dns_stamp out_stamps[2])
{
    const char *const paths[] = {dns->options.hosts_path, dns->options.resolv_conf_path};
    for (int i = 0; i < 2; i++) {
        struct skein_stat stat;
        if (paths[i] && skein_file_stat(paths[i], &stat) == 0)
            out_stamps[i] = (struct dns_stamp){stat.size_bytes, stat.modified_ns};
    }
}

/* The environment and the host's name are consulted only if resolv.conf exists, so that a simulated
 * node without that file stays deterministic. */
static void
read_resolv_conf(const struct skein_dns *dns, struct dns_config *config, const char *text,
                 size_t count)
{
    char host_name[SKEIN_DNS_NAME_BYTES] = "";
    if (gethostname(host_name, sizeof(host_name) - 1) < 0)
        host_name[0] = '\0';
    dns_config_resolv(config, text, count, dns->options.port);
    dns_config_complete(config, secure_getenv("LOCALDOMAIN"), secure_getenv("RES_OPTIONS"),
                        host_name, dns->options.port);
}

static int
read_files(const struct skein_dns *dns, const struct dns_stamp stamps[2], struct dns_config *config)
{
    char *text;
    size_t count = 0;
    int rc = read_one(dns->options.hosts_path, &stamps[0], &text, &count);
    if (text)
        dns_config_hosts(config, text, count);
    mem_free(text);
    if (rc < 0)
        return rc;
    if (dns->options.hosts_path && stand_in && stand_in->hosts)
        dns_config_hosts(config, stand_in->hosts, strlen(stand_in->hosts));
    rc = read_one(dns->options.resolv_conf_path, &stamps[1], &text, &count);
    if (text)
        read_resolv_conf(dns, config, text, count);
    mem_free(text);
    return rc;
}

int
dns_files_read(struct skein_dns *dns)
{
    struct dns_config config = {
        .dot_count_min = 1, .timeout_ns = 5 * SECOND_NS, .attempt_count = 2};
    struct dns_stamp stamps[2];
    dns->followed_ns = skein_now_ns();
    memcpy(stamps, dns->stamps, sizeof(stamps));
    /* Record the files' sizes and modification times before reading them, so that the next check
     * notices any later change. */
    read_stamps(dns, stamps);
    for (size_t i = 0; i < dns->entry_count; i++)
        dns_config_add_host(&config, dns->config.hosts[i].name, &dns->config.hosts[i].addr);
    int rc = read_files(dns, stamps, &config);
    if (rc < 0) {
        dns_config_deinit(&config);
        return rc;
    }
    apply_options(dns, &config);
    dns_config_deinit(&dns->config);
    dns->config = config;
    memcpy(dns->stamps, stamps, sizeof(stamps));
    return 0;
}

/* The hosts file's addresses may be of any age while a check runs, so other lookups wait for it. */
static void
await_check(struct skein_dns *dns, uint64_t deadline_ns)
{
    bool has_hosts_file = dns->stamps[0].modified_ns != 0;
    uint64_t until_ns = amount_min(deadline_ns, dns->followed_ns + CHECK_WAIT_NS);
    while (has_hosts_file && dns->following_count > 0 && skein_wait(&dns->followed, until_ns) == 0)
        continue;
}

void
dns_files_follow(struct skein_dns *dns, uint64_t deadline_ns)
{
    uint64_t now_ns = skein_now_ns();
    struct dns_stamp stamps[2];
    if (now_ns - dns->followed_ns < FOLLOW_NS) {
        await_check(dns, deadline_ns);
        return;
    }
    dns->followed_ns = now_ns;
    dns->following_count++;
    /* Start from the previous sizes and modification times. A deleted file then appears unchanged,
     * so its settings stay in force. */
    memcpy(stamps, dns->stamps, sizeof(stamps));
    read_stamps(dns, stamps);
    if (memcmp(stamps, dns->stamps, sizeof(stamps)) != 0 && dns_files_read(dns) == 0)
        dns_cache_forget(dns);
    dns->following_count--;
    skein_wake_all(&dns->followed);
}
