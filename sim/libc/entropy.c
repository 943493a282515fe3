/* SPDX-License-Identifier: Apache-2.0 */
/* The C library's sources of entropy, and its generators, whose state is reset at each start of a
 * program. */
#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "sim/program/process.h"

#define DRAWING(name) sim_call_simulate(SIM_CALL(name, "draws real entropy", "use skein_entropy"))
#define GENERATING(name) \
    sim_call_simulate(   \
        SIM_CALL(name, "shares its state with all machines and starts", "use skein_random"))

static void
fill(struct sim_process *process, void *data, size_t count)
{
    prng_fill(&process->host->entropy, data, count);
}

HOOK(ssize_t, getrandom, void *data, size_t count, unsigned flags)
{
    struct sim_process *process = DRAWING("getrandom");
    if (!process)
        return real_getrandom(data, count, flags);
    fill(process, data, count);
    return (ssize_t)count;
}

HOOK(int, getentropy, void *data, size_t count)
{
    struct sim_process *process = DRAWING("getentropy");
    if (!process || count > 256)
        return real_getentropy(data, count);
    fill(process, data, count);
    return 0;
}

HOOK(void, arc4random_buf, void *data, size_t count)
{
    struct sim_process *process = DRAWING("arc4random_buf");
    if (process)
        fill(process, data, count);
    else
        real_arc4random_buf(data, count);
}

HOOK(uint32_t, arc4random, void)
{
    struct sim_process *process = DRAWING("arc4random");
    return process ? (uint32_t)prng_next(&process->host->entropy) : real_arc4random();
}

HOOK(uint32_t, arc4random_uniform, uint32_t limit)
{
    struct sim_process *process = DRAWING("arc4random_uniform");
    if (!process || limit < 2)
        return real_arc4random_uniform(limit);
    return (uint32_t)prng_range(&process->host->entropy, 0, limit - 1);
}

/* This needs its own hook, because libstdc++ asks the processor and not the kernel. */
HOOK(unsigned, random_device, void *device)
{
    struct sim_process *process = DRAWING("std::random_device");
    return process ? (unsigned)prng_next(&process->host->entropy) : real_random_device(device);
}

/* GnuTLS needs its own hook, because all machines share it, and it has one generator for the whole
 * process. */
HOOK(int, gnutls_rnd, int level, void *data, size_t count)
{
    struct sim_process *process = sim_process_current();
    if (!process)
        return real_gnutls_rnd(level, data, count);
    fill(process, data, count);
    return 0;
}

/* ---- generators ---- */

/* An unseeded rand gives the same numbers after each start, as it does in a real process. */
static struct random_data *
generator_of(struct sim_process *process)
{
    struct sim_life *life = &process->life;
    if (!life->generator.state)
        initstate_r(1, (char *)life->generator_state, sizeof(life->generator_state),
                    &life->generator);
    return &life->generator;
}

static int32_t
generate(struct sim_process *process)
{
    int32_t value;
    random_r(generator_of(process), &value);
    return value;
}

HOOK(int, rand, void)
{
    struct sim_process *process = GENERATING("rand");
    return process ? generate(process) : real_rand();
}

HOOK(long, random, void)
{
    struct sim_process *process = GENERATING("random");
    return process ? generate(process) : real_random();
}

#define SEEDING(name, type, simulated)                   \
    HOOK(void, name, type seed)                          \
    {                                                    \
        struct sim_process *process = GENERATING(#name); \
        if (process)                                     \
            simulated;                                   \
        else                                             \
            real_##name(seed);                           \
    }
SEEDING(srand, unsigned, srandom_r(seed, generator_of(process)))
SEEDING(srandom, unsigned, srandom_r(seed, generator_of(process)))
SEEDING(srand48, long, srand48_r(seed, &process->life.generator48))
SEEDING(lcong48, unsigned short *, lcong48_r(seed, &process->life.generator48))

/* The generator's buffer begins one word before its state. */
static char *
buffer_of(struct sim_process *process)
{
    return (char *)(generator_of(process)->state - 1);
}

HOOK(char *, initstate, unsigned seed, char *buffer, size_t bytes)
{
    struct sim_process *process = GENERATING("initstate");
    if (!process)
        return real_initstate(seed, buffer, bytes);
    char *before = buffer_of(process);
    return initstate_r(seed, buffer, bytes, generator_of(process)) == 0 ? before : NULL;
}

HOOK(char *, setstate, char *buffer)
{
    struct sim_process *process = GENERATING("setstate");
    if (!process)
        return real_setstate(buffer);
    char *before = buffer_of(process);
    return setstate_r(buffer, generator_of(process)) == 0 ? before : NULL;
}

HOOK(unsigned short *, seed48, unsigned short *seed)
{
    struct sim_process *process = GENERATING("seed48");
    if (!process)
        return real_seed48(seed);
    seed48_r(seed, &process->life.generator48);
    return process->life.generator48.__old_x;
}

#define RAND48(type, name)                               \
    HOOK(type, name, void)                               \
    {                                                    \
        struct sim_process *process = GENERATING(#name); \
        type value;                                      \
        if (!process)                                    \
            return real_##name();                        \
        name##_r(&process->life.generator48, &value);    \
        return value;                                    \
    }
RAND48(double, drand48)
RAND48(long, lrand48)
RAND48(long, mrand48)

/* These get their state from the caller, but their multiplier and addend from lcong48. */
#define RAND48_WITH_STATE(type, name)                        \
    HOOK(type, name, unsigned short *state)                  \
    {                                                        \
        struct sim_process *process = sim_process_current(); \
        type value;                                          \
        if (!process || !process->life.generator48.__init)   \
            return real_##name(state);                       \
        name##_r(state, &process->life.generator48, &value); \
        return value;                                        \
    }
RAND48_WITH_STATE(double, erand48)
RAND48_WITH_STATE(long, nrand48)
RAND48_WITH_STATE(long, jrand48)

/* ---- /dev/urandom ---- */

bool
sim_entropy_is_device(const char *path)
{
    return path && (strcmp(path, "/dev/urandom") == 0 || strcmp(path, "/dev/random") == 0);
}

void
sim_entropy_adopt(struct sim_process *process, int fd)
{
    if (fd >= 0)
        *(int *)sim_array_push(&process->life.devices, sizeof(int)) = fd;
}

static int *
find_device(struct sim_process *process, int fd)
{
    for (size_t i = 0; process && i < process->life.devices.count; i++)
        if (((int *)process->life.devices.items)[i] == fd)
            return (int *)process->life.devices.items + i;
    return NULL;
}

static void
forget_device(int fd)
{
    struct sim_process *process = sim_process_current();
    int *device = find_device(process, fd);
    if (device)
        *device = ((int *)process->life.devices.items)[--process->life.devices.count];
}

HOOK(ssize_t, read, int fd, void *data, size_t count)
{
    struct sim_process *process = sim_process_current();
    SIM_REFUSE_HANDLE(fd, "read", "skein_file_pread or skein_socket_recv");
    if (!find_device(process, fd))
        return real_read(fd, data, count);
    fill(process, data, count);
    return (ssize_t)count;
}

HOOK(ssize_t, __read_chk, int fd, void *data, size_t count, size_t capacity)
{
    SIM_REFUSE_HANDLE(fd, "read", "skein_file_pread or skein_socket_recv");
    if (count > capacity || !find_device(sim_process_current(), fd))
        return real___read_chk(fd, data, count, capacity);
    return hook_read(fd, data, count);
}

/* The device ignores the offset. */
#define DEFINE_PREAD(name)                                           \
    HOOK(intptr_t, name, SIM_WORDS)                                  \
    {                                                                \
        SIM_REFUSE_HANDLE(a, #name, "skein_file_pread");             \
        intptr_t count = real_##name(a, b, c, d, e, f);              \
        if (count > 0 && find_device(sim_process_current(), (int)a)) \
            fill(sim_process_current(), (void *)b, (size_t)count);   \
        return count;                                                \
    }
DEFINE_PREAD(pread)
DEFINE_PREAD(pread64)
DEFINE_PREAD(__pread_chk)
DEFINE_PREAD(__pread64_chk)

HOOK(int, close, int fd)
{
    SIM_REFUSE_HANDLE(fd, "close", "skein_close");
    forget_device(fd);
    return real_close(fd);
}

static ssize_t
read_stream(void *fd, char *data, size_t count)
{
    return hook_read((int)(intptr_t)fd, data, count);
}

static int
close_stream(void *fd)
{
    return hook_close((int)(intptr_t)fd);
}

void *
sim_entropy_stream(struct sim_process *process, int fd)
{
    const cookie_io_functions_t functions = {.read = read_stream, .close = close_stream};
    FILE *file = fd < 0 ? NULL : fopencookie((void *)(intptr_t)fd, "r", functions);
    if (!file)
        return NULL;
    sim_entropy_adopt(process, fd);
    file->_fileno = fd; /* std::ifstream reads from the descriptor */
    return file;
}

const struct sim_hook sim_entropy_hooks[] = {
    HOOK_ROW(getrandom, USERS),
    HOOK_ROW(getentropy, SKEIN),
    HOOK_ROW(arc4random_buf, USERS),
    HOOK_ROW(arc4random, USERS),
    HOOK_ROW(arc4random_uniform, USERS),
    {"_ZNSt13random_device9_M_getvalEv", (void *)hook_random_device, (void **)&real_random_device},
    HOOK_ROW(gnutls_rnd, COPIES),
    HOOK_ROW(rand, USERS),
    HOOK_ROW(random, USERS),
    HOOK_ROW(srand, USERS),
    HOOK_ROW(srandom, USERS),
    HOOK_ROW(srand48, USERS),
    HOOK_ROW(initstate, USERS),
    HOOK_ROW(setstate, USERS),
    HOOK_ROW(seed48, USERS),
    HOOK_ROW(drand48, USERS),
    HOOK_ROW(lrand48, USERS),
    HOOK_ROW(mrand48, USERS),
    HOOK_ROW(lcong48, USERS),
    HOOK_ROW(erand48, USERS),
    HOOK_ROW(nrand48, USERS),
    HOOK_ROW(jrand48, USERS),
    HOOK_ROW(read, USERS),
    HOOK_ROW(__read_chk, USERS),
    HOOK_ROW(pread, USERS),
    HOOK_ROW(pread64, USERS),
    HOOK_ROW(__pread_chk, USERS),
    HOOK_ROW(__pread64_chk, USERS),
    HOOK_ROW(close, USERS),
    {NULL}};
