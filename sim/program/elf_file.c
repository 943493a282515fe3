/* SPDX-License-Identifier: Apache-2.0 */
#include "sim/program/elf_file.h"

#include <errno.h>
#include <fcntl.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/sendfile.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/assert.h"

#define NOT_SHARED "it is no shared object; build it again with -shared -fPIC"

static const char *
copy_file(struct sim_elf *elf, const char *path)
{
    struct stat status;
    int from = open(path, O_RDONLY | O_CLOEXEC | O_NONBLOCK);
    if (from < 0)
        return strerror(errno);
    const char *problem = NULL;
    if (fstat(from, &status) < 0 || (elf->fd = memfd_create("skein-program", MFD_CLOEXEC)) < 0)
        problem = strerror(errno);
    else if (!S_ISREG(status.st_mode) || status.st_size < (off_t)sizeof(ElfW(Ehdr)))
        problem = NOT_SHARED;
    while (!problem && elf->bytes < (size_t)status.st_size) {
        ssize_t count = sendfile(elf->fd, from, NULL, (size_t)status.st_size - elf->bytes);
        if (count <= 0)
            problem = count < 0 ? strerror(errno) : "it changed while it was read";
        else
            elf->bytes += (size_t)count;
    }
    close(from);
    if (problem)
        return problem;
    void *data = mmap(NULL, elf->bytes, PROT_READ | PROT_WRITE, MAP_SHARED, elf->fd, 0);
    if (data == MAP_FAILED)
        return strerror(errno);
    elf->data = data;
    return NULL;
}

static void *
part(const struct sim_elf *elf, uint64_t offset, uint64_t bytes)
{
    return offset <= elf->bytes && bytes <= elf->bytes - offset ? elf->data + offset : NULL;
}

static bool
has_name(const struct sim_elf *elf, const ElfW(Shdr) * sections, size_t at, const char *name)
{
    const ElfW(Ehdr) *header = (const void *)elf->data;
    if (header->e_shstrndx >= header->e_shnum)
        return false;
    const char *own =
        part(elf, sections[header->e_shstrndx].sh_offset + sections[at].sh_name, strlen(name) + 1);
    return own && memcmp(own, name, strlen(name) + 1) == 0;
}

static bool
find_sections(struct sim_elf *elf)
{
    const ElfW(Ehdr) *header = (const void *)elf->data;
    const ElfW(Shdr) *sections = part(elf, header->e_shoff, header->e_shnum * sizeof(*sections));
    for (size_t i = 0; sections && i < header->e_shnum; i++) {
        const ElfW(Shdr) *section = &sections[i];
        if (section->sh_type == SHT_DYNSYM) {
            elf->symbols = part(elf, section->sh_offset, section->sh_size);
            elf->symbol_count = section->sh_size / sizeof(*elf->symbols);
        } else if (section->sh_type == SHT_DYNAMIC && section->sh_link < header->e_shnum) {
            elf->dynamic = part(elf, section->sh_offset, section->sh_size);
            elf->dynamic_count = section->sh_size / sizeof(*elf->dynamic);
            elf->strings_bytes = sections[section->sh_link].sh_size;
            elf->strings = part(elf, sections[section->sh_link].sh_offset, elf->strings_bytes);
        } else if (has_name(elf, sections, i, "skein_marks")) {
            elf->marks_at = section->sh_addr;
            elf->marks_bytes = section->sh_size;
        }
    }
    return elf->symbols && elf->dynamic && elf->strings && elf->strings_bytes > 0 &&
           elf->strings[elf->strings_bytes - 1] == '\0';
}

static ElfW(Dyn) * find_entry(const struct sim_elf *elf, int64_t tag, size_t nth)
{
    for (size_t i = 0; i < elf->dynamic_count; i++)
        if (elf->dynamic[i].d_tag == tag && nth-- == 0)
            return &elf->dynamic[i];
    return NULL;
}

const char *
sim_elf_init(struct sim_elf *elf, const char *path)
{
    *elf = (struct sim_elf){.fd = -1};
    const char *problem = copy_file(elf, path);
    if (problem)
        return problem;
    const ElfW(Ehdr) *header = (const void *)elf->data;
    if (memcmp(header->e_ident, ELFMAG, SELFMAG) != 0 || header->e_ident[EI_CLASS] != ELFCLASS64 ||
        header->e_type != ET_DYN)
        return NOT_SHARED;
    if (!find_sections(elf))
        return "its table of sections is missing or damaged; build it again";
    const ElfW(Dyn) *flags = find_entry(elf, DT_FLAGS_1, 0);
    return flags && (flags->d_un.d_val & DF_1_PIE) ? NOT_SHARED : NULL;
}

void
sim_elf_deinit(struct sim_elf *elf, bool keeps_file)
{
    if (elf->data)
        munmap(elf->data, elf->bytes);
    if (elf->fd >= 0 && !keeps_file)
        close(elf->fd);
    *elf = (struct sim_elf){.fd = -1};
}

char *
sim_elf_string(const struct sim_elf *elf, int64_t tag, size_t nth)
{
    const ElfW(Dyn) *entry = find_entry(elf, tag, nth);
    return entry && entry->d_un.d_val < elf->strings_bytes ? elf->strings + entry->d_un.d_val
                                                           : NULL;
}

/* Hides a dynamic entry by changing its tag to DT_CHECKSUM, which the loader ignores. */
static uintptr_t
take_entry(struct sim_elf *elf, int64_t tag)
{
    ElfW(Dyn) *entry = find_entry(elf, tag, 0);
    if (!entry)
        return 0;
    entry->d_tag = DT_CHECKSUM;
    return entry->d_un.d_val;
}

void
sim_elf_isolate(struct sim_elf *elf, struct sim_elf_functions *out_constructors,
                struct sim_elf_functions *out_destructors)
{
    *out_constructors =
        (struct sim_elf_functions){take_entry(elf, DT_INIT), take_entry(elf, DT_INIT_ARRAY),
                                   take_entry(elf, DT_INIT_ARRAYSZ) / sizeof(void *)};
    *out_destructors =
        (struct sim_elf_functions){take_entry(elf, DT_FINI), take_entry(elf, DT_FINI_ARRAY),
                                   take_entry(elf, DT_FINI_ARRAYSZ) / sizeof(void *)};
    for (size_t i = 0; i < elf->symbol_count; i++) {
        unsigned char *info = &elf->symbols[i].st_info;
        if (ELF64_ST_BIND(*info) == STB_GNU_UNIQUE)
            *info = ELF64_ST_INFO(STB_WEAK, ELF64_ST_TYPE(*info));
    }
}

/* This also renames a symbol version that shares its string with the library's name, as a library's
 * first version does. That is harmless, because the string changes in the library and in its users
 * alike, and the loader does not recompute the version's hash. */
void
sim_elf_rename(struct sim_elf *elf, const char *name, uint32_t serial)
{
    static const char digits[] = "0123456789abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ";
    const char prefix[3] = {digits[serial / (62 * 62) % 10], digits[serial / 62 % 62],
                            digits[serial % 62]};
    size_t bytes = strlen(name) + 1;
    skein_assert(bytes > sizeof(prefix));
    for (char *at = elf->strings, *end = at + elf->strings_bytes; at < end; at += strlen(at) + 1)
        if (strcmp(at, name) == 0)
            memcpy(at, prefix, sizeof(prefix));
}
