/* SPDX-License-Identifier: Apache-2.0 */
#include "core/stack/symbol.h"

#include <dlfcn.h>
#include <pthread.h>
#include <stdbool.h>
#include <stdint.h>
#include <stdio.h>
#include <string.h>
#include <sys/resource.h>
#include <unistd.h>
#ifdef SKEIN_LIBDW
#include <elfutils/libdwfl.h>
#endif

#include "base/assert.h"

/*
 * Backtraces use libdw only if the memory limits are at least this high. libdw maps the whole
 * program, which is safe only if the node's memory reserve is many times that size.
 */
#define AMPLE_LIMIT_BYTES (UINT64_C(2) << 30)

static const char *
base_name(const char *path)
{
    const char *slash = strrchr(path, '/');
    return slash ? slash + 1 : path;
}

static void
describe_plain(uintptr_t address, char *out, size_t out_bytes)
{
    Dl_info info;
    if (dladdr((void *)address, &info) == 0 || !info.dli_fname)
        snprintf(out, out_bytes, "0x%lx", (unsigned long)address);
    else if (info.dli_sname)
        snprintf(out, out_bytes, "%s", info.dli_sname);
    else
        snprintf(out, out_bytes, "%s+0x%lx", base_name(info.dli_fname),
                 (unsigned long)(address - (uintptr_t)info.dli_fbase));
}

#ifdef SKEIN_LIBDW
/* libdw is loaded only at the first backtrace, because it depends on four more libraries. */
/* clang-format off */
#define LIBDW_FUNCTIONS(X) \
    X(dwfl_addrmodule) X(dwfl_begin) X(dwfl_end) X(dwfl_lineinfo) X(dwfl_linux_proc_find_elf) \
    X(dwfl_linux_proc_report) X(dwfl_module_addrname) X(dwfl_module_getsrc) X(dwfl_report_end) \
    X(dwfl_report_elf)
/* clang-format on */

static struct {
#define DECLARE(name) __typeof__(name) *name;
    LIBDW_FUNCTIONS(DECLARE)
    Dwfl_Callbacks callbacks;
    bool loaded;
} dw;

/*
 * Use only the debug information in the program's own files, and never query a debuginfod server.
 */
static int
no_debuginfo(Dwfl_Module *module, void **userdata, const char *module_name, Dwarf_Addr base,
             const char *file_name, const char *debuglink_file, GElf_Word debuglink_crc,
             char **debuginfo_file_name)
{
    return -1;
}

static void
load_libdw(void)
{
    void *library = dlopen("libdw.so.1", RTLD_NOW | RTLD_LOCAL);
    if (!library)
        return;
    dw.loaded = true;
#define LOAD(name) dw.loaded &= (dw.name = (__typeof__(dw.name))dlsym(library, #name)) != NULL;
    LIBDW_FUNCTIONS(LOAD)
    dw.callbacks.find_elf = dw.dwfl_linux_proc_find_elf;
    dw.callbacks.find_debuginfo = no_debuginfo;
}

static Dwfl *
session_open(void)
{
    static pthread_once_t once = PTHREAD_ONCE_INIT;
    pthread_once(&once, load_libdw);
    Dwfl *dwfl = dw.loaded ? dw.dwfl_begin(&dw.callbacks) : NULL;
    if (dwfl && (dw.dwfl_linux_proc_report(dwfl, getpid()) != 0 ||
                 dw.dwfl_report_end(dwfl, NULL, NULL) != 0)) {
        dw.dwfl_end(dwfl);
        return NULL;
    }
    return dwfl;
}

static void
describe_in(Dwfl *dwfl, uintptr_t address, char *out, size_t out_bytes)
{
    Dwfl_Module *module = dwfl ? dw.dwfl_addrmodule(dwfl, address) : NULL;
    const char *name = module ? dw.dwfl_module_addrname(module, address) : NULL;
    if (!name) {
        describe_plain(address, out, out_bytes);
        return;
    }
    int line = 0;
    Dwfl_Line *where = dw.dwfl_module_getsrc(module, address);
    const char *file = where ? dw.dwfl_lineinfo(where, NULL, &line, NULL, NULL, NULL) : NULL;
    if (file)
        snprintf(out, out_bytes, "%s (%s:%d)", name, base_name(file), line);
    else
        snprintf(out, out_bytes, "%s", name);
}

/*
 * A simulated program is loaded from a file in memory, whose path only the dynamic loader knows, so
 * report that file to libdw separately.
 */
static void
describe(Dwfl *dwfl, uintptr_t address, char *out, size_t out_bytes)
{
    Dl_info info;
    Dwfl *own = NULL;
    if (dwfl && dladdr((void *)address, &info) && info.dli_fname &&
        strncmp(info.dli_fname, "/proc/", 6) == 0)
        own = dw.dwfl_begin(&dw.callbacks);
    bool is_reported =
        own &&
        dw.dwfl_report_elf(own, "program", info.dli_fname, -1, (uintptr_t)info.dli_fbase, false) &&
        dw.dwfl_report_end(own, NULL, NULL) == 0;
    describe_in(is_reported ? own : dwfl, address, out, out_bytes);
    if (own)
        dw.dwfl_end(own);
}
#endif

static void
list_frames(void *const *frames, size_t frame_count, bool may_map_files, char *out,
            size_t out_bytes)
{
    size_t at = 0;
    skein_assert(out_bytes > 0);
    out[0] = '\0';
#ifdef SKEIN_LIBDW
    Dwfl *dwfl = may_map_files ? session_open() : NULL;
#endif
    for (size_t i = 0; i < frame_count; i++) {
        char one[256];
        /* All frames but the first are return addresses, so subtract 1 to land in the call
         * instruction.
         */
        uintptr_t address = (uintptr_t)frames[i] - (i > 0);
#ifdef SKEIN_LIBDW
        describe(dwfl, address, one, sizeof(one));
#else
        describe_plain(address, one, sizeof(one));
#endif
        int wanted = snprintf(out + at, out_bytes - at, "%s%s", i ? " < " : "", one);
        if (wanted < 0 || (size_t)wanted >= out_bytes - at)
            break;
        at += (size_t)wanted;
    }
#ifdef SKEIN_LIBDW
    if (dwfl)
        dw.dwfl_end(dwfl);
#endif
}

void
symbol_list(void *const *frames, size_t frame_count, char *out, size_t out_bytes)
{
    list_frames(frames, frame_count, true, out, out_bytes);
}

static bool
is_ample(int resource)
{
    struct rlimit limit;
    return getrlimit(resource, &limit) != 0 || (uint64_t)limit.rlim_cur >= AMPLE_LIMIT_BYTES;
}

void
symbol_list_within_limits(void *const *frames, size_t frame_count, char *out, size_t out_bytes)
{
    list_frames(frames, frame_count, is_ample(RLIMIT_DATA) && is_ample(RLIMIT_AS), out, out_bytes);
}
