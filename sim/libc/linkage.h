/* SPDX-License-Identifier: Apache-2.0 */
#ifndef SIM_LINKAGE_H
#define SIM_LINKAGE_H

#include <link.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

/* The references of a loaded ELF object to symbols, and how the simulator treats each library. */

struct sim_object {
    uintptr_t base;
    const ElfW(Phdr) * segments;
    size_t segment_count;
};

enum sim_reference_kind {
    SIM_REFERENCE_TABLE,      /* an entry of the global offset table */
    SIM_REFERENCE_DATA,       /* a variable's initial value, which the program may have changed */
    SIM_REFERENCE_TLS_MODULE, /* the module of a thread-local variable */
    SIM_REFERENCE_TLS_OFFSET, /* the variable's offset in that module */
    /* The two words of a TLS descriptor, which takes the place of those on aarch64 and with
     * -mtls-dialect=gnu2. Their name is empty for a variable that the object does not export. */
    SIM_REFERENCE_TLS_FUNCTION,
    SIM_REFERENCE_TLS_ARGUMENT
};

struct sim_reference {
    enum sim_reference_kind kind;
    const char *name;
    uintptr_t value, addend;
};

/* sim_object_rebind - call @choose for each reference, and store the value that it returns. It
 * asks for a descriptor's argument only after it has replaced the function. */
void sim_object_rebind(const struct sim_object *object,
                       uintptr_t (*choose)(void *arg, const struct sim_reference *reference),
                       void *arg);

/* sim_object_segment - the first segment of that type, or NULL. */
const ElfW(Phdr) * sim_object_segment(const struct sim_object *object, uint32_t type);
bool sim_object_contains(const struct sim_object *object, uintptr_t address);

enum sim_library_kind {
    /* Each machine has its own copy, which is watched: its calls to the C library go through the
     * simulator's hooks. */
    SIM_LIBRARY_OTHER,
    /* Like OTHER, but Skein also uses the library, and calls the shared original, which is not
     * watched. */
    SIM_LIBRARY_HELPER,
    SIM_LIBRARY_RUNTIME, /* shared, and watched: the C++ runtime */
    SIM_LIBRARY_SKEIN,   /* shared, and only a few of its calls are watched */
    SIM_LIBRARY_SYSTEM,  /* shared, and not watched */
    SIM_LIBRARY_SANITIZER,
    SIM_LIBRARY_COPY /* a machine's copy */
};

enum sim_library_kind sim_library_kind(const char *path);

#endif
