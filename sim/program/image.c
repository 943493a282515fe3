/* SPDX-License-Identifier: Apache-2.0 */
#include "sim/program/image.h"

#include <dlfcn.h>
#include <errno.h>
#include <limits.h>
#include <stdarg.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/amount.h"
#include "sim/libc/hooks.h"
#include "sim/program/array.h"
#include "sim/program/elf_file.h"
#include "sim/world/heap.h"
#include "skein/log.h"

#define DEPTH_MAX 32

void *__tls_get_addr(const struct sim_tls_index *index); /* NOLINT: the loader's name */

/* Writable memory, as it was before any constructor ran. */
struct region {
    uintptr_t begin, saved_end, end; /* the memory after saved_end is whole pages of zeros */
    uintptr_t *saved;
};

struct copy {
    char *name; /* the name by which other objects depend on it */
    void *library;
    struct sim_object object;
    struct sim_elf_functions constructors, destructors;
    struct sim_array regions;
    const char *marks, *marks_end;
    size_t tls_module; /* 0 if it has no thread-local variables */
    char *tls[SKEIN_SIM_SHARDS_MAX];
};

struct sim_image {
    struct sim_image *next;
    struct stat file;
    uint32_t number, serial;
    struct sim_array copies; /* in dependency order, so the program comes last */
    int (*main_fn)(int argc, char **argv, char **variables);
    uint64_t start_count;
    bool is_constructing;
    const struct copy *binding;   /* the copy whose references are being bound */
    struct sim_array tls_indexes; /* the arguments of its TLS descriptors, as pointers */
    char *why;                    /* gets the reason for a failure during loading */
};

static struct sim_image *images;
static uint32_t image_count;

static struct copy *
copy_at(const struct sim_image *image, size_t at)
{
    return (struct copy *)image->copies.items + at;
}

__attribute__((format(printf, 3, 4))) static bool
refuse(struct sim_image *image, const char *path, const char *format, ...)
{
    va_list arguments;
    size_t bytes = strlen(path);
    int at = snprintf(image->why, SKEIN_WHY_BYTES_MAX,
                      "cannot load %s: ", path + amount_less(bytes, 100));
    va_start(arguments, format);
    vsnprintf(image->why + at, SKEIN_WHY_BYTES_MAX - (size_t)at, format, arguments);
    va_end(arguments);
    return false;
}

/* ---- loading ---- */

/* Looks for the library @name in the run path of the file at @path. This cannot be left to the
 * loader, which would resolve $ORIGIN relative to the copy in memory and not to the original
 * file. */
static bool
search_runpath(const struct sim_elf *elf, const char *path, const char *name, char out[PATH_MAX])
{
    const char *list = sim_elf_string(elf, DT_RUNPATH, 0), *slash = strrchr(path, '/');
    list = list ? list : sim_elf_string(elf, DT_RPATH, 0);
    while (list && *list) {
        size_t bytes = strcspn(list, ":"), skipped = 0;
        if (strncmp(list, "$ORIGIN", 7) == 0 || strncmp(list, "${ORIGIN}", 9) == 0)
            skipped = list[1] == '{' ? 9 : 7;
        snprintf(out, PATH_MAX, "%.*s%s%.*s/%s", skipped && slash ? (int)(slash - path) : 0, path,
                 skipped && !slash ? "." : "", (int)(bytes - skipped), list + skipped, name);
        if (access(out, R_OK) == 0)
            return true;
        list += bytes + (list[bytes] == ':');
    }
    return false;
}

static bool load_copy(struct sim_image *image, const char *path, const char *name, int depth);

static bool
load_needed(struct sim_image *image, struct sim_elf *elf, const char *path, const char *name,
            int depth)
{
    enum sim_library_kind kind = sim_library_kind(name);
    bool is_copied = kind == SIM_LIBRARY_OTHER || kind == SIM_LIBRARY_HELPER;
    char found[PATH_MAX];
    if (!is_copied && dlopen(name, RTLD_NOW | RTLD_GLOBAL | RTLD_NOLOAD))
        return true;
    if (kind == SIM_LIBRARY_SANITIZER)
        return refuse(image, path, "it needs %s; build the test with the same -fsanitize", name);
    /* The C++ runtime must be linked to the test, because AddressSanitizer looks for the functions
     * that throw exceptions only when it starts. */
    if (kind == SIM_LIBRARY_RUNTIME && dlsym(RTLD_DEFAULT, "__asan_init"))
        return refuse(image, path,
                      "for AddressSanitizer, link the test with -Wl,--no-as-needed -l:%s", name);
    bool is_found = search_runpath(elf, path, name, found);
    if (!is_copied)
        return dlopen(is_found ? found : name, RTLD_NOW | RTLD_GLOBAL) ||
               refuse(image, path, "%s", dlerror());
    for (size_t i = 0; i < image->copies.count; i++)
        if (strcmp(copy_at(image, i)->name, name) == 0)
            return true;
    if (!is_found) {
        /* Let the loader find the file, because only the loader knows its cache of libraries. */
        void *original = dlopen(name, RTLD_LAZY | RTLD_LOCAL);
        struct link_map *map;
        if (!original || dlinfo(original, RTLD_DI_LINKMAP, &map) < 0)
            return refuse(image, path, "%s", dlerror());
        snprintf(found, sizeof(found), "%s", map->l_name);
    }
    return load_copy(image, found, name, depth + 1);
}

static bool
prepare_file(struct sim_image *image, struct sim_elf *elf, const char *path, const char *name,
             int depth)
{
    const char *own_name = sim_elf_string(elf, DT_SONAME, 0), *needed;
    if (depth > DEPTH_MAX)
        return refuse(image, path, "its libraries need each other in a circle");
    if (name && (!own_name || strcmp(own_name, name) != 0 || strlen(name) < 3))
        return refuse(image, path, "link this library with -Wl,-soname,NAME, and then the program");
    if (name)
        sim_elf_rename(elf, name, image->serial);
    for (size_t i = 0; (needed = sim_elf_string(elf, DT_NEEDED, i)); i++) {
        enum sim_library_kind kind = sim_library_kind(needed);
        char *unchanged = mem_strdup(needed);
        bool is_loaded = load_needed(image, elf, path, unchanged, depth);
        if (is_loaded && (kind == SIM_LIBRARY_OTHER || kind == SIM_LIBRARY_HELPER))
            sim_elf_rename(elf, unchanged, image->serial);
        mem_free(unchanged);
        if (!is_loaded)
            return false;
    }
    return true;
}

static int
find_object(struct dl_phdr_info *info, size_t info_bytes, void *arg)
{
    struct sim_object *object = arg;
    if (info->dlpi_addr != object->base)
        return 0;
    *object = (struct sim_object){info->dlpi_addr, info->dlpi_phdr, info->dlpi_phnum};
    return 1;
}

static bool
open_copy(struct sim_image *image, struct sim_elf *elf, const char *path, const char *name)
{
    struct copy copy = {0};
    struct link_map *map;
    char file[48];
    sim_elf_isolate(elf, &copy.constructors, &copy.destructors);
    /* The path uses the process id, because with "self" a debugger would look among its own
     * descriptors. */
    char self[16] = "";
    if (readlink("/proc/self", self, sizeof(self) - 1) < 0)
        return refuse(image, path, "/proc is not mounted");
    snprintf(file, sizeof(file), "/proc/%s/fd/%d", self, elf->fd);
    copy.library = dlopen(file, RTLD_NOW | RTLD_LOCAL);
    if (!copy.library || dlinfo(copy.library, RTLD_DI_LINKMAP, &map) < 0 ||
        dlinfo(copy.library, RTLD_DI_TLS_MODID, &copy.tls_module) < 0) {
        const char *error = dlerror();
        bool has_path = strncmp(error, file, strlen(file)) == 0;
        return refuse(image, path, "%s", error + (has_path ? strlen(file) + 2 : 0));
    }
    copy.object.base = map->l_addr;
    dl_iterate_phdr(find_object, &copy.object);
    skein_assert(copy.object.segments);
    copy.marks = (const char *)(copy.object.base + elf->marks_at);
    copy.marks_end = copy.marks + elf->marks_bytes;
    copy.name = mem_strdup(name ? name : "");
    *(struct copy *)sim_array_push(&image->copies, sizeof(copy)) = copy;
    return true;
}

/* @name is NULL for the program itself. */
static bool
load_copy(struct sim_image *image, const char *path, const char *name, int depth)
{
    struct sim_elf elf;
    const char *problem = sim_elf_init(&elf, path);
    bool is_loaded = problem ? refuse(image, path, "%s", problem)
                             : prepare_file(image, &elf, path, name, depth) &&
                                   open_copy(image, &elf, path, name);
    sim_elf_deinit(&elf, is_loaded);
    return is_loaded;
}

/* ---- binding ---- */

static char *
tls_of_thread(const struct copy *copy)
{
    return __tls_get_addr(&(struct sim_tls_index){copy->tls_module, 0});
}

/* Whether @name is malloc, new or a related function. A program's own definitions of these are
 * ignored, because memory passes between it and the shared libraries, so all must use one
 * allocator. */
static bool
is_allocator(const char *name)
{
    static const char *const names[] = {"malloc",   "calloc",        "realloc",       "free",
                                        "memalign", "aligned_alloc", "posix_memalign"};
    for (size_t i = 0; i < BASE_COUNT_OF(names); i++)
        if (strcmp(name, names[i]) == 0)
            return true;
    return strncmp(name, "_Znw", 4) == 0 || strncmp(name, "_Zna", 4) == 0 ||
           strncmp(name, "_Zdl", 4) == 0 || strncmp(name, "_Zda", 4) == 0;
}

/* Finds the thread-local variable that @reference names, if it is the image's own. */
static bool
find_tls(const struct sim_image *image, const struct sim_reference *reference,
         struct sim_tls_index *out_index)
{
    *out_index = (struct sim_tls_index){image->binding->tls_module, reference->addend};
    if (!reference->name[0])
        return true;
    void *program = copy_at(image, image->copies.count - 1)->library;
    uintptr_t found = (uintptr_t)dlsym(program, reference->name);
    for (size_t i = 0; found && i < image->copies.count; i++) {
        const struct copy *copy = copy_at(image, i);
        if (!copy->tls_module)
            continue;
        uintptr_t offset = found - (uintptr_t)tls_of_thread(copy);
        if (offset < sim_object_segment(&copy->object, PT_TLS)->p_memsz) {
            *out_index = (struct sim_tls_index){copy->tls_module, offset + reference->addend};
            return true;
        }
    }
    return false;
}

static uintptr_t
choose_tls(struct sim_image *image, const struct sim_reference *reference)
{
    struct sim_tls_index index;
    if (!find_tls(image, reference, &index))
        return reference->value;
    if (reference->kind == SIM_REFERENCE_TLS_MODULE)
        return index.module;
    if (reference->kind == SIM_REFERENCE_TLS_OFFSET)
        return index.offset;
#if defined(__x86_64__) || defined(__aarch64__)
    if (reference->kind == SIM_REFERENCE_TLS_FUNCTION)
        return (uintptr_t)sim_tls_resolve;
#endif
    void **kept = sim_array_push(&image->tls_indexes, sizeof(*kept));
    *kept = memcpy(mem_alloc(sizeof(index)), &index, sizeof(index));
    return (uintptr_t)*kept;
}

/* Binds a reference to the program's own definition of the symbol, as in an executable. The loader
 * has instead bound it to the test's or the C library's definition, which is wrong if, for example,
 * the test has its own copy of protobuf. */
static uintptr_t
choose_definition(void *arg, const struct sim_reference *reference)
{
    struct sim_image *image = arg;
    if (reference->kind != SIM_REFERENCE_TABLE && reference->kind != SIM_REFERENCE_DATA)
        return choose_tls(image, reference);
    void *program = copy_at(image, image->copies.count - 1)->library;
    uintptr_t found =
        is_allocator(reference->name) ? 0 : (uintptr_t)dlsym(program, reference->name);
    for (size_t i = 0; found && i < image->copies.count; i++)
        if (sim_object_contains(&copy_at(image, i)->object, found))
            return found + reference->addend;
    return sim_hooks_choose(SIM_LIBRARY_COPY, reference);
}

/* Copies a program's variables without sanitizer checks. The pointers are volatile so that the loop
 * does not become a memcpy, which would trip over the gaps that AddressSanitizer has poisoned
 * between the variables. */
__attribute__((no_sanitize("address", "thread"))) static void
copy_words(volatile uintptr_t *to, const volatile uintptr_t *from, size_t bytes)
{
    for (size_t i = 0; i < bytes / sizeof(*to); i++)
        to[i] = from[i];
}

static void
save_regions(struct copy *copy)
{
    const struct sim_object *object = &copy->object;
    const ElfW(Phdr) *fixed = sim_object_segment(object, PT_GNU_RELRO);
    uintptr_t page = (uintptr_t)sysconf(_SC_PAGESIZE), mask = ~(page - 1);
    for (size_t i = 0; i < object->segment_count; i++) {
        const ElfW(Phdr) *segment = &object->segments[i];
        uintptr_t begin = object->base + segment->p_vaddr;
        struct region region = {begin & mask, (begin + segment->p_filesz + page - 1) & mask,
                                (begin + segment->p_memsz + page - 1) & mask};
        if (fixed && fixed->p_vaddr - segment->p_vaddr < segment->p_memsz)
            region.begin = (object->base + fixed->p_vaddr + fixed->p_memsz) & mask;
        if (segment->p_type != PT_LOAD || !(segment->p_flags & PF_W) || region.begin >= region.end)
            continue;
        region.saved_end = amount_max(region.saved_end, region.begin);
        region.saved = mem_alloc(region.saved_end - region.begin);
        copy_words(region.saved, (uintptr_t *)region.begin, region.saved_end - region.begin);
        *(struct region *)sim_array_push(&copy->regions, sizeof(region)) = region;
    }
}

static bool
load_image(struct sim_image *image, const char *path)
{
    if (!load_copy(image, path, NULL, 0))
        return false;
    const struct copy *program = copy_at(image, image->copies.count - 1);
    void *main_fn = dlsym(program->library, "main");
    if (!sim_object_contains(&program->object, (uintptr_t)main_fn))
        return refuse(image, path, "it exports no main; build it without -fvisibility=hidden");
    image->main_fn = (int (*)(int, char **, char **))main_fn;
    void *threshold = dlsym(program->library, "skein_log_threshold");
    if (threshold && threshold != &skein_log_threshold)
        return refuse(image, path,
                      "it and the test each have their own Skein; link both to the shared library");
    sim_hooks_install();
    for (size_t i = 0; i < image->copies.count; i++) {
        image->binding = copy_at(image, i);
        sim_object_rebind(&copy_at(image, i)->object, choose_definition, image);
        save_regions(copy_at(image, i));
    }
    (void)dlerror(); /* clear the errors from weak references without a definition */
    return true;
}

static bool
is_same_file(const struct stat *a, const struct stat *b)
{
    return a->st_dev == b->st_dev && a->st_ino == b->st_ino && a->st_size == b->st_size &&
           a->st_mtim.tv_sec == b->st_mtim.tv_sec && a->st_mtim.tv_nsec == b->st_mtim.tv_nsec;
}

struct sim_image *
sim_image_get(const char *path, uint32_t number, char out_why[SKEIN_WHY_BYTES_MAX])
{
    struct sim_image wanted = {.next = images, .number = number, .why = out_why};
    if (stat(path, &wanted.file) < 0) {
        refuse(&wanted, path, "%s; give the path of a shared object", strerror(errno));
        return NULL;
    }
    for (struct sim_image *image = images; image; image = image->next)
        if (image->number == number && is_same_file(&image->file, &wanted.file))
            return image;
    wanted.serial = image_count++;
    if (load_image(&wanted, path)) {
        wanted.why = NULL;
        return images = memcpy(mem_alloc(sizeof(wanted)), &wanted, sizeof(wanted));
    }
    /* Objects that were loaded stay loaded, but none of their code has run. */
    for (size_t i = 0; i < wanted.copies.count; i++)
        mem_free(copy_at(&wanted, i)->name);
    sim_array_deinit(&wanted.copies);
    return NULL;
}

/* ---- running ---- */

static void
reset_tls(const struct copy *copy, char *block)
{
    const ElfW(Phdr) *segment = sim_object_segment(&copy->object, PT_TLS);
    memset(block, 0, segment->p_memsz);
    memcpy(block, (const void *)(copy->object.base + segment->p_vaddr), segment->p_filesz);
}

static void
reset_copy(const struct copy *copy)
{
    const struct region *regions = copy->regions.items;
    for (const struct region *region = regions; region < regions + copy->regions.count; region++) {
        sim_heap_excuse((void *)region->begin, (void *)region->end);
        copy_words((uintptr_t *)region->begin, region->saved, region->saved_end - region->begin);
        if (region->end > region->saved_end)
            skein_assert(madvise((void *)region->saved_end, region->end - region->saved_end,
                                 MADV_DONTNEED) == 0);
    }
    if (copy->tls_module)
        reset_tls(copy, tls_of_thread(copy));
    for (size_t shard = 1; shard < BASE_COUNT_OF(copy->tls); shard++)
        if (copy->tls[shard])
            reset_tls(copy, copy->tls[shard]);
}

char *
sim_image_tls(struct sim_image *image, unsigned long module, unsigned shard)
{
    for (size_t i = 0; i < image->copies.count; i++) {
        struct copy *copy = copy_at(image, i);
        if (copy->tls_module != module)
            continue;
        if (!copy->tls[shard]) {
            struct mem_arena *arena = mem_arena_set_current(NULL);
            size_t bytes = sim_object_segment(&copy->object, PT_TLS)->p_memsz;
            reset_tls(copy, copy->tls[shard] = mem_alloc_aligned(4096, bytes));
            mem_arena_set_current(arena);
        }
        return copy->tls[shard];
    }
    return NULL;
}

typedef void constructor(int argc, char **argv, char **variables);

int
sim_image_run(struct sim_image *image, int argc, char **argv, char **variables)
{
    image->start_count++;
    for (size_t i = 0; i < image->copies.count; i++)
        reset_copy(copy_at(image, i));
    image->is_constructing = true;
    for (size_t i = 0; i < image->copies.count; i++) {
        const struct copy *copy = copy_at(image, i);
        constructor **array = (constructor **)(copy->object.base + copy->constructors.array);
        if (copy->constructors.single)
            ((constructor *)(copy->object.base + copy->constructors.single))(argc, argv, variables);
        for (size_t k = 0; k < copy->constructors.count; k++)
            array[k](argc, argv, variables);
    }
    image->is_constructing = false;
    return image->main_fn(argc, argv, variables);
}

void
sim_image_destruct(const struct sim_image *image)
{
    for (size_t i = image->copies.count; !image->is_constructing && i-- > 0;) {
        const struct copy *copy = copy_at(image, i);
        void (**array)(void) = (void (**)(void))(copy->object.base + copy->destructors.array);
        for (size_t k = copy->destructors.count; k-- > 0;)
            array[k]();
        if (copy->destructors.single)
            ((void (*)(void))(copy->object.base + copy->destructors.single))();
    }
}

void
sim_images_list_marks(void (*on_mark)(void *arg, const char *name), void *arg)
{
    for (const struct sim_image *image = images; image; image = image->next) {
        for (size_t i = 0; i < image->copies.count; i++) {
            const struct copy *copy = copy_at(image, i);
            for (const char *name = copy->marks; name < copy->marks_end; name += strlen(name) + 1)
                on_mark(arg, name);
        }
    }
}

bool
sim_image_is_new(const struct sim_image *image)
{
    return image->start_count == 1 && image->is_constructing;
}

bool
sim_image_is_program(const struct sim_image *image, const void *address)
{
    return sim_object_contains(&copy_at(image, image->copies.count - 1)->object,
                               (uintptr_t)address);
}
