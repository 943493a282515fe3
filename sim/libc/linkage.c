/* SPDX-License-Identifier: Apache-2.0 */
#include "sim/libc/linkage.h"

#include <string.h>
#include <sys/mman.h>
#include <unistd.h>

#include "base/assert.h"

#if defined(__x86_64__)
#define RELOCATION(x86, arm) R_X86_64_##x86
#elif defined(__aarch64__)
#define RELOCATION(x86, arm) R_AARCH64_##arm
#endif

enum sim_library_kind
sim_library_kind(const char *path)
{
    static const struct {
        enum sim_library_kind kind;
        const char *prefixes[20];
    } rows[] = {
        {SIM_LIBRARY_SKEIN, {"libskein"}},
        {SIM_LIBRARY_RUNTIME, {"libstdc++.", "libc++.", "libc++abi."}},
        {SIM_LIBRARY_HELPER, {"libsodium.", "liblmdb."}},
        {SIM_LIBRARY_SANITIZER, {"libasan.", "libtsan.", "liblsan.", "libclang_rt."}},
        {SIM_LIBRARY_SYSTEM,
         {"ld-", "linux-", "libc.", "libm.", "libdl.", "librt.", "libpthread.", "libresolv.",
          "libutil.", "libgcc_s.", "libunwind.", "libubsan.", "vgpreload"}},
        {SIM_LIBRARY_SYSTEM,
         {"libjansson.", "libgnutls.", "libnettle.", "libhogweed.", "libp11-kit.", "libngtcp2",
          "liburing.", "libdw.", "libdw-", "libelf.", "libelf-"}},
    };
    if (strncmp(path, "/proc/", 6) == 0)
        return SIM_LIBRARY_COPY;
    const char *slash = strrchr(path, '/'), *name = slash ? slash + 1 : path;
    for (size_t i = 0; i < BASE_COUNT_OF(rows); i++)
        for (const char *const *prefix = rows[i].prefixes; *prefix; prefix++)
            if (strncmp(name, *prefix, strlen(*prefix)) == 0)
                return rows[i].kind;
    return SIM_LIBRARY_OTHER;
}

const ElfW(Phdr) * sim_object_segment(const struct sim_object *object, uint32_t type)
{
    for (size_t i = 0; i < object->segment_count; i++)
        if (object->segments[i].p_type == type)
            return &object->segments[i];
    return NULL;
}

static const ElfW(Phdr) * find_loaded(const struct sim_object *object, uintptr_t address)
{
    for (size_t i = 0; i < object->segment_count; i++) {
        const ElfW(Phdr) *segment = &object->segments[i];
        if (segment->p_type == PT_LOAD &&
            address - object->base - segment->p_vaddr < segment->p_memsz)
            return segment;
    }
    return NULL;
}

bool
sim_object_contains(const struct sim_object *object, uintptr_t address)
{
    return find_loaded(object, address) != NULL;
}

/* Returns the value of the dynamic section's entry @tag, or 0. An address is made absolute here if
 * it is still relative, because not every system's loader does that. */
static uintptr_t
dynamic_value(const struct sim_object *object, int64_t tag, bool is_address)
{
    const ElfW(Phdr) *segment = sim_object_segment(object, PT_DYNAMIC);
    if (!segment)
        return 0;
    for (const ElfW(Dyn) *entry = (const void *)(object->base + segment->p_vaddr);
         entry->d_tag != DT_NULL; entry++) {
        uintptr_t value = entry->d_un.d_val;
        if (entry->d_tag == tag)
            return is_address && value < object->base ? object->base + value : value;
    }
    return 0;
}

static bool
classify(uint64_t info, enum sim_reference_kind *out_kind)
{
#ifdef RELOCATION
    switch (ELF64_R_TYPE(info)) {
    case RELOCATION(GLOB_DAT, GLOB_DAT):
    case RELOCATION(JUMP_SLOT, JUMP_SLOT):
        *out_kind = SIM_REFERENCE_TABLE;
        return true;
    case RELOCATION(64, ABS64):
        *out_kind = SIM_REFERENCE_DATA;
        return true;
    case RELOCATION(DTPMOD64, TLS_DTPMOD):
        *out_kind = SIM_REFERENCE_TLS_MODULE;
        return true;
    case RELOCATION(DTPOFF64, TLS_DTPREL):
        *out_kind = SIM_REFERENCE_TLS_OFFSET;
        return true;
    case RELOCATION(TLSDESC, TLSDESC):
        *out_kind = SIM_REFERENCE_TLS_FUNCTION;
        return true;
    default:
        break;
    }
#endif
    return false;
}

/* Changes the protection of the relocation pages, which the loader made read-only after it had
 * filled them. */
static bool
protect_table(const struct sim_object *object, int protection)
{
    const ElfW(Phdr) *segment = sim_object_segment(object, PT_GNU_RELRO);
    if (!segment)
        return true;
    uintptr_t mask = ~((uintptr_t)sysconf(_SC_PAGESIZE) - 1);
    uintptr_t begin = object->base + segment->p_vaddr, end = begin + segment->p_memsz;
    return mprotect((void *)(begin & mask), (end & mask) - (begin & mask), protection) == 0;
}

/* Sanitizers are off here, because a reference may lie in a variable that a sanitizer guards. */
__attribute__((no_sanitize("address", "thread"))) void
sim_object_rebind(const struct sim_object *object,
                  uintptr_t (*choose)(void *arg, const struct sim_reference *reference), void *arg)
{
    static const int64_t tags[2][2] = {{DT_RELA, DT_RELASZ}, {DT_JMPREL, DT_PLTRELSZ}};
    const ElfW(Sym) *symbols = (const void *)dynamic_value(object, DT_SYMTAB, true);
    const char *strings = (const char *)dynamic_value(object, DT_STRTAB, true);
    bool is_unprotected = false;
    for (size_t t = 0; t < BASE_COUNT_OF(tags); t++) {
        const ElfW(Rela) *rows = (const void *)dynamic_value(object, tags[t][0], true);
        size_t count = rows ? dynamic_value(object, tags[t][1], false) / sizeof(*rows) : 0;
        for (size_t i = 0; i < count; i++) {
            struct sim_reference reference = {.addend = (uintptr_t)rows[i].r_addend};
            uintptr_t address = object->base + rows[i].r_offset;
            uint64_t number = ELF64_R_SYM((uint64_t)rows[i].r_info);
            if (!classify(rows[i].r_info, &reference.kind))
                continue;
            bool is_descriptor = reference.kind == SIM_REFERENCE_TLS_FUNCTION;
            if (number == 0 && !is_descriptor)
                continue;
            const ElfW(Phdr) *segment = find_loaded(object, address);
            if (!segment || !(segment->p_flags & PF_W) || address % sizeof(address) != 0)
                continue;
            reference.name = strings + symbols[number].st_name;
            if (is_descriptor && ELF64_ST_BIND(symbols[number].st_info) == STB_LOCAL) {
                reference.name = "";
                reference.addend += symbols[number].st_value;
            }
            reference.value = *(volatile uintptr_t *)address;
            uintptr_t value = choose(arg, &reference);
            if (value == reference.value)
                continue;
            if (!is_unprotected && !protect_table(object, PROT_READ | PROT_WRITE))
                return;
            is_unprotected = true;
            *(volatile uintptr_t *)address = value;
            if (is_descriptor) {
                reference.kind = SIM_REFERENCE_TLS_ARGUMENT;
                ((volatile uintptr_t *)address)[1] = choose(arg, &reference);
            }
        }
    }
    if (is_unprotected)
        (void)protect_table(object, PROT_READ);
}
