/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The model of atomic accesses and fences. A location keeps all its stores, in their coherence
 * order. Each thread has a view, which names the latest store that it knows in each location. It
 * may read that store or any later one, and may place its own store anywhere after it. A release
 * attaches the thread's view to the store, and an acquire that reads the store adopts that view.
 *
 * The compiler's instrumentation for ThreadSanitizer calls the functions at the end of this file.
 */
#include <string.h>

#include "base/assert.h"
#include "tests/interleavings/internal.h"

#define LOCATION_COUNT_MAX 96
#define STORE_COUNT_MAX 8192
#define READ_COUNT_MAX 20000
#define OPTION_COUNT_MAX 256
/* The distance between the times of two stores, which leaves room for stores between them. */
#define TIME_STEP (1u << 18)

struct view {
    uint32_t times[LOCATION_COUNT_MAX];
    uint32_t clock[CHECKER_THREAD_COUNT_MAX]; /* the steps that have happened before */
};

/* The steps of each thread that have led to a step, through reads of any strength. */
struct causes {
    uint32_t counts[CHECKER_THREAD_COUNT_MAX];
};

struct store {
    struct store *earlier, *later;
    uint64_t value;
    uint32_t time;
    bool is_updated; /* the next store has read this one atomically, so none may come between */
    struct view view;
    struct causes causes;
};

/* A read that has happened, and that a later store may show to be worth delaying. */
struct read {
    struct read *earlier;
    unsigned thread;
    uint32_t step;
    int choice;
    bool has_written;
    uint64_t value;
};

struct location {
    volatile void *address;
    unsigned bytes;
    struct store *latest;
    struct read *reads;
};

struct thread {
    struct view view;
    struct view released; /* the view at its last release fence */
    struct view pending;  /* the views that an acquire fence would adopt */
    struct causes causes;
};

static struct thread threads[CHECKER_THREAD_COUNT_MAX];
static struct location locations[LOCATION_COUNT_MAX];
static struct store stores[STORE_COUNT_MAX];
static struct read reads[READ_COUNT_MAX];
static size_t location_count, store_count, read_count;
/* What the threads knew at their fences of each kind, and a word whose updates order the fences. */
static struct view fenced[FENCE_ALL_THREADS + 1];
static uint32_t fence_order;

static void
raise_all(uint32_t *to, const uint32_t *from, size_t count)
{
    for (size_t i = 0; i < count; i++)
        to[i] = to[i] > from[i] ? to[i] : from[i];
}

static void
join(struct view *to, const struct view *from)
{
    raise_all(to->times, from->times, location_count);
    raise_all(to->clock, from->clock, CHECKER_THREAD_COUNT_MAX);
}

static bool
acquires(int order)
{
    return order != __ATOMIC_RELAXED && order != __ATOMIC_RELEASE;
}

static bool
releases(int order)
{
    return order == __ATOMIC_RELEASE || order == __ATOMIC_ACQ_REL || order == __ATOMIC_SEQ_CST;
}

void
atomics_reset(void)
{
    location_count = store_count = read_count = 0;
    memset(threads, 0, sizeof(threads));
    memset(fenced, 0, sizeof(fenced));
}

void
atomics_start_thread(unsigned thread)
{
    struct thread *parent = &threads[checker_thread];
    threads[thread] = (struct thread){.view = parent->view, .causes = parent->causes};
    threads[thread].view.clock[thread]++;
    parent->view.clock[checker_thread]++;
}

const uint32_t *
atomics_clock(void)
{
    return threads[checker_thread].view.clock;
}

/* ---- locations ---- */

/* The machine is little-endian, so the first bytes of a number are its low ones. */
static uint64_t
peek(const struct access *access)
{
    uint64_t value = 0;
    memcpy(&value, (const void *)access->address, access->bytes);
    return value;
}

static uint64_t
truncated(const struct access *access, uint64_t value)
{
    return value & UINT64_MAX >> (64 - 8 * access->bytes);
}

static struct store *
new_store(uint64_t value)
{
    skein_assert(store_count < STORE_COUNT_MAX);
    stores[store_count] = (struct store){.value = value};
    return &stores[store_count++];
}

/* Memory always holds the latest store. If it does not, it has been reused for another variable. */
static struct location *
location_of(const struct access *access)
{
    races_access(access->address, access->bytes, false, access->caller);
    for (struct location *location = locations; location < locations + location_count; location++) {
        if (location->address != access->address)
            continue;
        if (location->bytes == access->bytes && location->latest->value == peek(access))
            return location;
        location->address = NULL;
    }
    skein_assert(location_count < LOCATION_COUNT_MAX);
    locations[location_count] =
        (struct location){access->address, access->bytes, new_store(peek(access)), NULL};
    return &locations[location_count++];
}

/* Adds a store directly after @earlier. */
static struct store *
insert(struct location *location, struct store *earlier, const struct access *access,
       uint64_t value)
{
    struct thread *self = &threads[checker_thread];
    struct store *store = new_store(truncated(access, value)), *later = earlier->later;
    store->time = earlier->time + (later ? (later->time - earlier->time) / 2 : TIME_STEP);
    skein_assert(store->time > earlier->time);
    store->earlier = earlier;
    store->later = later;
    earlier->later = store;
    *(later ? &later->earlier : &location->latest) = store;
    if (!later)
        memcpy((void *)location->address, &store->value, location->bytes);
    self->view.times[location - locations] = store->time;
    store->view = releases(access->order) ? self->view : self->released;
    store->causes = self->causes;
    self->view.clock[checker_thread]++;
    checker_unpark(location);
    return store;
}

/*
 * The running thread writes to @location, or tries to. Each read of another thread that has not led
 * to this step could have come after it, so the search must try that too.
 */
static void
allow_delays(const struct location *location, const struct access *access, bool writes)
{
    const struct causes *causes = &threads[checker_thread].causes;
    for (const struct read *read = location->reads; read; read = read->earlier) {
        bool could_go_first =
            access->otherwise == ACCESS_ANY_VALUE || access->expected == read->value;
        if (causes->counts[read->thread] < read->step &&
            (read->has_written ? could_go_first : writes))
            checker_allow_delay(read->choice);
    }
}

/* ---- reading and writing ---- */

static bool
writes_after(const struct access *access, const struct store *store)
{
    return access->update &&
           (access->otherwise == ACCESS_ANY_VALUE || store->value == access->expected);
}

/* Lists the stores that the running thread may read, from the latest on, and none that is older
 * than @oldest in the order of execution. */
static unsigned
list_options(const struct location *location, const struct access *access,
             const struct store *oldest, struct store *out_options[OPTION_COUNT_MAX])
{
    uint32_t known = threads[checker_thread].view.times[location - locations];
    unsigned count = 0;
    for (struct store *store = location->latest; store && store->time >= known;
         store = store->earlier) {
        bool writes = writes_after(access, store);
        if (store < oldest || (writes ? store->is_updated : access->otherwise == ACCESS_WAITS))
            continue;
        skein_assert(count < OPTION_COUNT_MAX);
        out_options[count++] = store;
    }
    return count;
}

static struct store *
choose_store(const struct location *location, const struct access *access, int *out_choice)
{
    for (const struct store *oldest = stores;;) {
        struct store *options[OPTION_COUNT_MAX];
        unsigned count = list_options(location, access, oldest, options);
        if (count > 0) {
            unsigned taken = checker_choose_or_delay(count, out_choice);
            if (taken < count)
                return options[taken];
            oldest = stores + store_count;
        }
        if (!checker_park(location, oldest != stores))
            oldest = stores;
    }
}

uint64_t
atomics_access(const struct access *access)
{
    struct thread *self = &threads[checker_thread];
    struct location *location = location_of(access);
    int choice;
    struct store *source = choose_store(location, access, &choice);
    races_access(access->address, access->bytes, false, access->caller); /* it may have waited */
    bool writes = writes_after(access, source);
    checker_note(access->name, (const void *)access->address, source->value, access->caller);
    if (access->update)
        allow_delays(location, access, writes);

    uint32_t step = ++self->causes.counts[checker_thread];
    skein_assert(read_count < READ_COUNT_MAX);
    reads[read_count] =
        (struct read){location->reads, checker_thread, step, choice, writes, source->value};
    location->reads = &reads[read_count++];
    raise_all(self->causes.counts, source->causes.counts, CHECKER_THREAD_COUNT_MAX);

    self->view.times[location - locations] = source->time;
    int order = access->update && !writes ? access->failure_order : access->order;
    join(acquires(order) ? &self->view : &self->pending, &source->view);
    if (writes) {
        source->is_updated = true;
        struct store *store =
            insert(location, source, access, access->update(source->value, access->operand));
        join(&store->view, &source->view); /* an update continues a release sequence */
    }
    return source->value;
}

void
atomics_store(const struct access *access)
{
    struct location *location = location_of(access);
    struct store *options[OPTION_COUNT_MAX];
    const struct access like_update = {.update = atomics_replace};
    unsigned count = list_options(location, &like_update, stores, options);
    checker_note(access->name, (const void *)access->address, access->operand, access->caller);
    allow_delays(location, access, true);
    insert(location, options[checker_choose(count)], access, access->operand);
}

uint64_t
atomics_replace(uint64_t old, uint64_t operand)
{
    return operand;
}

static uint64_t
keep(uint64_t old, uint64_t operand)
{
    return old;
}

/*
 * Of two full fences, the later one learns the stores that the earlier one knew. A compiler barrier
 * pairs in that way only with membarrier, which promises no more.
 */
void
atomics_fence(enum fence fence, void *caller)
{
    static const char *const names[] = {"barrier", "fence", "membarrier"};
    struct thread *self = &threads[checker_thread];
    atomics_access(&(struct access){names[fence], caller, &fence_order, 4, .update = keep});
    if (fence != FENCE_COMPILER)
        join(&self->view, &self->pending);
    for (unsigned other = 0; other <= FENCE_ALL_THREADS; other++)
        if (fence + other >= FENCE_ALL_THREADS)
            raise_all(self->view.times, fenced[other].times, location_count);
    join(&fenced[fence], &self->view);
    if (fence != FENCE_COMPILER) {
        self->released = self->view;
        self->view.clock[checker_thread]++;
    }
}

/* ---- what instrumented code calls ---- */

/* NOLINTBEGIN(bugprone-reserved-identifier,cert-dcl37-c,cert-dcl51-cpp): the compiler's names */
#pragma GCC diagnostic ignored "-Wmissing-prototypes"
#define CALLER __builtin_return_address(0)

static uint64_t
add(uint64_t old, uint64_t operand)
{
    return old + operand;
}

static uint64_t
subtract(uint64_t old, uint64_t operand)
{
    return old - operand;
}

/*
 * Sequentially consistent loads and stores count as updates. Those always take the latest of such
 * accesses, so that all threads agree on one order. As on ARM, they are no full fences.
 */
static uint64_t
load(struct access access)
{
    if (access.order == __ATOMIC_SEQ_CST) {
        access.order = __ATOMIC_ACQUIRE;
        access.update = keep;
    }
    return atomics_access(&access);
}

static void
store(struct access access)
{
    if (access.order != __ATOMIC_SEQ_CST) {
        atomics_store(&access);
        return;
    }
    access.order = __ATOMIC_RELEASE;
    access.update = atomics_replace;
    atomics_access(&access);
}

#define UPDATE(bits, name, fn)                                                             \
    uint##bits##_t __tsan_atomic##bits##_##name(volatile void *at, uint##bits##_t operand, \
                                                int order)                                 \
    {                                                                                      \
        return (uint##bits##_t)atomics_access(                                             \
            &(struct access){#name, CALLER, at, (bits) / 8, order, order, fn, operand});   \
    }

#define COMPARE(bits, strength)                                                                    \
    int __tsan_atomic##bits##_compare_exchange_##strength(                                         \
        volatile void *at, uint##bits##_t *expected, uint##bits##_t value, int order, int failure) \
    {                                                                                              \
        uint64_t wanted = *expected;                                                               \
        uint64_t old =                                                                             \
            atomics_access(&(struct access){"compare", CALLER, at, (bits) / 8, order, failure,     \
                                            atomics_replace, value, ACCESS_ONLY_READS, wanted});   \
        if (old != wanted)                                                                         \
            *expected = (uint##bits##_t)old;                                                       \
        return old == wanted;                                                                      \
    }

#define ATOMICS(bits)                                                                        \
    uint##bits##_t __tsan_atomic##bits##_load(volatile void *at, int order)                  \
    {                                                                                        \
        return (uint##bits##_t)load((struct access){"load", CALLER, at, (bits) / 8, order}); \
    }                                                                                        \
    void __tsan_atomic##bits##_store(volatile void *at, uint##bits##_t value, int order)     \
    {                                                                                        \
        store((struct access){"store", CALLER, at, (bits) / 8, order, .operand = value});    \
    }                                                                                        \
    UPDATE(bits, exchange, atomics_replace)                                                  \
    UPDATE(bits, fetch_add, add)                                                             \
    UPDATE(bits, fetch_sub, subtract)                                                        \
    COMPARE(bits, weak)                                                                      \
    COMPARE(bits, strong)

ATOMICS(8)
ATOMICS(32)
ATOMICS(64)

void
__tsan_atomic_thread_fence(int order)
{
    skein_assert(order == __ATOMIC_SEQ_CST); /* Skein has no weaker fences */
    atomics_fence(FENCE_FULL, CALLER);
}

void
__tsan_atomic_signal_fence(int order)
{
    atomics_fence(FENCE_COMPILER, CALLER);
}
/* NOLINTEND(bugprone-reserved-identifier,cert-dcl37-c,cert-dcl51-cpp) */
