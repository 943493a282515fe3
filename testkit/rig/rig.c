/* SPDX-License-Identifier: Apache-2.0 */
/* The rig and the description of its services. */
#include "testkit/rig/rig.h"

#include <errno.h>
#include <stdarg.h>
#include <string.h>
#include <sys/stat.h>

#include "base/options.h"
#include "base/usage.h"
#include "base/wire.h"
#include "skein/net.h"
#include "testkit/system.h"

#define NAME_CHARACTERS "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789-_"

int
skein_rig_open(struct skein_rig **out_rig, const struct skein_rig_options *options,
               char out_why[WHY_BYTES])
{
    OPTIONS_CHECK(rig_options, options, out_why);
    *out_rig = NULL;
    if (system_is_simulated())
        return FAIL_WITH(-ENOSYS, out_why,
                         "a rig's processes cannot be simulated; open it outside skein_sim_run");
    struct skein_rig *rig = mem_zalloc(sizeof(*rig));
    OBJECT_OPEN(rig);
    if (options)
        rig->options = *options;
    if (rig->options.timeout_ns == 0)
        rig->options.timeout_ns = 30000 * MS_NS;
    rig->port_lock = -1;
    int rc = rig_folder_open(&rig->folder);
    *out_rig = rc < 0 ? NULL : rig;
    if (rc == 0)
        return 0;
    mem_free(rig);
    return FAIL_WITH(rc, out_why, "cannot create a folder in $TMPDIR or /tmp: %s", strerror(-rc));
}

void
skein_rig_close(struct skein_rig *rig)
{
    OBJECT_CHECK_OR_NULL(rig);
    if (!rig)
        return;
    for (size_t i = rig->service_count; i-- > 0;) {
        struct service *service = &rig->services[i];
        fault_stop_burning(service);
        if (service->keeper.pid)
            keeper_stop(&service->keeper);
        system_close(&service->disk);
        system_close(&service->mount_namespace);
    }
    rig_folder_close(&rig->folder);
    system_close(&rig->port_lock);
    for (size_t i = 0; i < rig->owned_count; i++)
        mem_free(rig->owned[i]);
    mem_free(rig->owned);
    OBJECT_CLOSE(rig);
    mem_free(rig);
}

const char *
skein_rig_folder(const struct skein_rig *rig)
{
    OBJECT_CHECK(rig);
    return rig->folder.path;
}

void
skein_rig_keep(struct skein_rig *rig)
{
    OBJECT_CHECK(rig);
    rig->folder.keep = true;
}

const char *
skein_rig_why(const struct skein_rig *rig)
{
    OBJECT_CHECK(rig);
    return rig->why;
}

static void *
own(struct skein_rig *rig, void *memory)
{
    mem_grow(&rig->owned, &rig->owned_capacity, rig->owned_count, sizeof(void *));
    return rig->owned[rig->owned_count++] = memory;
}

static const char *
own_text(struct skein_rig *rig, const char *text)
{
    return text ? own(rig, mem_strdup(text)) : NULL;
}

__attribute__((format(printf, 2, 3))) static const char *
own_path(struct skein_rig *rig, const char *format, ...)
{
    char path[PATH_MAX];
    va_list args;
    va_start(args, format);
    vsnprintf(path, sizeof(path), format, args);
    va_end(args);
    return own_text(rig, path);
}

static const char *const *
own_list(struct skein_rig *rig, const char *const *list)
{
    size_t count = 0;
    while (list && list[count])
        count++;
    const char **copy = own(rig, mem_zalloc((count + 1) * sizeof(*copy)));
    for (size_t i = 0; i < count; i++)
        copy[i] = own_text(rig, list[i]);
    return copy;
}

static struct service *
find(struct skein_rig *rig, const char *name, size_t count)
{
    for (struct service *s = rig->services; s < rig->services + rig->service_count; s++)
        if (strncmp(s->options.name, name, count) == 0 && s->options.name[count] == '\0')
            return s;
    return NULL;
}

struct service *
rig_find(struct skein_rig *rig, const char *name)
{
    struct service *service = name ? find(rig, name, strlen(name)) : NULL;
    if (!service)
        snprintf(rig->why, WHY_BYTES, "no such service: \"%.64s\"", name ? name : "");
    return service;
}

static int
check_service(struct skein_rig *rig, const struct skein_rig_service *s)
{
    size_t count = s->name ? strlen(s->name) : 0;
    if (count == 0 || count > 63 || strspn(s->name, NAME_CHARACTERS) < count)
        return FAIL_WITH(-SKEIN_EINVALID, rig->why,
                         "a service's name must have 1 to 63 letters, digits, '-' and '_'");
    if (find(rig, s->name, count))
        return FAIL_WITH(-SKEIN_EEXIST, rig->why, "two services are called %s", s->name);
    if (rig->service_count == RIG_SERVICE_COUNT_MAX)
        return FAIL_WITH(-SKEIN_ETOOBIG, rig->why, "a rig has at most 64 services");
    if (!s->argv || !s->argv[0])
        return FAIL_WITH(-SKEIN_EINVALID, rig->why, "%s has no program in argv", s->name);
    if (s->ready > SKEIN_RIG_READY_STARTED || (s->ready == SKEIN_RIG_READY_LOG && !s->expect))
        return FAIL_WITH(-SKEIN_EINVALID, rig->why, "%s needs a text to expect", s->name);
    if (s->host && (!rig->options.netem || !skein_netem_address(rig->options.netem, s->host)))
        return FAIL_WITH(-SKEIN_EINVALID, rig->why, "%s: the rig's network has no host \"%.32s\"",
                         s->name, s->host);
    return 0;
}

int
skein_rig_add(struct skein_rig *rig, const struct skein_rig_service *given)
{
    OBJECT_CHECK(rig);
    int rc = check_service(rig, given);
    if (rc < 0)
        return rc;
    if (!given->foreground && rig->port_lock < 0 && (rc = rig_reserve_ports(rig)) < 0)
        return FAIL_WITH(rc, rig->why, "no block of 250 ports from 10000 to 19999 is free");
    struct service *s = &rig->services[rig->service_count];
    *s = (struct service){.options = *given, .mount_namespace = -1, .disk = -1};
    const char **texts[] = {&s->options.name, &s->options.after, &s->options.probe,
                            &s->options.expect, &s->options.host};
    for (size_t i = 0; i < BASE_COUNT_OF(texts); i++)
        *texts[i] = own_text(rig, *texts[i]);
    s->options.ready = given->foreground ? SKEIN_RIG_READY_STARTED : given->ready;
    s->options.argv = own_list(rig, given->argv);
    s->options.env = own_list(rig, given->env);
    s->address = given->host ? skein_netem_address(rig->options.netem, given->host) : "127.0.0.1";
    s->port = (uint16_t)(rig->first_port + rig->service_count * RIG_PORT_COUNT);
    s->own_dir = s->dir = own_path(rig, "%s/%s.data", rig->folder.path, given->name);
    s->log = own_path(rig, "%s/%s.log", rig->folder.path, given->name);
    if (mkdir(s->dir, 0700) < 0 && errno != EEXIST) {
        rc = -errno;
        return FAIL_WITH(rc, rig->why, "%.200s: %s", s->dir, strerror(-rc));
    }
    if (given->disk_bytes && (rc = rig_create_disk(s)) < 0) {
        system_close(&s->disk);
        return FAIL_WITH(rc, rig->why, "%s: cannot mount a disk, which needs root: %s", given->name,
                         strerror(-rc));
    }
    if (given->disk_bytes)
        s->own_dir = own_path(rig, "/proc/self/fd/%d/.", s->disk);
    rig->service_count++;
    return 0;
}

const char *
skein_rig_name(const struct skein_rig *rig, size_t index)
{
    OBJECT_CHECK(rig);
    return index < rig->service_count ? rig->services[index].options.name : NULL;
}

/* The value of the placeholder that begins at @text, or NULL. */
static const char *
look_up(struct skein_rig *rig, const struct service *service, const char *text, bool inside,
        char number[8])
{
    static const char *const ports[RIG_PORT_COUNT] = {"port}", "port2}", "port3}"};
    size_t count = strspn(++text, NAME_CHARACTERS);
    if (text[count] == '.') {
        service = find(rig, text, count);
        text += count + 1;
    }
    if (!service)
        return NULL;
    for (int i = 0; i < RIG_PORT_COUNT; i++)
        if (strncmp(text, ports[i], strlen(ports[i])) == 0) {
            snprintf(number, 8, "%d", service->port + i);
            return number;
        }
    if (strncmp(text, "dir}", 4) == 0)
        return inside ? service->dir : service->own_dir;
    return strncmp(text, "host}", 5) == 0 ? service->address : NULL;
}

char *
rig_expand(struct skein_rig *rig, const struct service *service, const char *text, bool inside)
{
    struct wire_writer out = {0};
    for (; *text; text++) {
        char number[8];
        const char *value = *text == '{' && !service->options.foreground
                                ? look_up(rig, service, text, inside, number)
                                : NULL;
        wire_put_raw(&out, value ? value : text, value ? strlen(value) : 1);
        text = value ? strchr(text, '}') : text;
    }
    wire_put_u8(&out, 0);
    return (char *)out.data;
}

const char *
skein_rig_expand(struct skein_rig *rig, const char *name, const char *text)
{
    OBJECT_CHECK(rig);
    const struct service *service = rig_find(rig, name);
    return service ? own(rig, rig_expand(rig, service, text, false)) : NULL;
}

struct skein_addr
skein_rig_addr(struct skein_rig *rig, const char *name)
{
    OBJECT_CHECK(rig);
    const struct service *service = rig_find(rig, name);
    struct skein_endpoint endpoint = {0};
    char text[32], why[128];
    if (service) {
        snprintf(text, sizeof(text), "%s:%d", service->address, service->port);
        int rc = skein_net_parse(text, &endpoint, why);
        skein_assert(rc == 0);
    }
    return endpoint.addr;
}
