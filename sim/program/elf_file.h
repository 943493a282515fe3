/* SPDX-License-Identifier: Apache-2.0 */
#ifndef SIM_ELF_FILE_H
#define SIM_ELF_FILE_H

#include <link.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

/* A shared object's file in memory, which is edited before it is loaded. */
struct sim_elf {
    int fd; /* the descriptor of the file in memory */
    char *data;
    size_t bytes;
    ElfW(Dyn) * dynamic;
    size_t dynamic_count;
    char *strings;
    size_t strings_bytes;
    ElfW(Sym) * symbols;
    size_t symbol_count;
    /* Where the names of SKEIN_SOMETIMES and SKEIN_BUGGIFY lie in the loaded object. */
    uintptr_t marks_at, marks_bytes;
};

/* Constructors or destructors, by their offsets in the loaded object. */
struct sim_elf_functions {
    uintptr_t single, array;
    size_t count;
};

/* sim_elf_init - copy the file. **Returns** NULL, or what is wrong with it. */
const char *sim_elf_init(struct sim_elf *elf, const char *path);
/* sim_elf_deinit - free @elf. Its descriptor stays open if @keeps_file. */
void sim_elf_deinit(struct sim_elf *elf, bool keeps_file);

/* sim_elf_string - the text of the @nth dynamic entry with @tag, or NULL. */
char *sim_elf_string(const struct sim_elf *elf, int64_t tag, size_t nth);

/* sim_elf_isolate - hide the constructors and destructors from the loader, and keep it from merging
 * variables with those of other copies. */
void sim_elf_isolate(struct sim_elf *elf, struct sim_elf_functions *out_constructors,
                     struct sim_elf_functions *out_destructors);

/* sim_elf_rename - change the first three letters of the library's name @name, wherever the file
 * mentions it, to a prefix that only the image @serial has. */
void sim_elf_rename(struct sim_elf *elf, const char *name, uint32_t serial);

#endif
