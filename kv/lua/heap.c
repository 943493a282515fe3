/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The interpreter's memory. Lua never sees an allocation fail: it cannot handle every such failure,
 * and exits at some. The run is abandoned instead, and all blocks are freed without Lua's help.
 */
#include "base/mem.h"
#include "kv/lua/vm_internal.h"

/* A block's link, and about what malloc adds. */
#define BLOCK_OVERHEAD_BYTES 32u
/* What a run may add without the pool, so that a large script cannot make the small ones fail. */
#define FREE_BYTES ((size_t)512 << 10)
#define GRANT_BYTES_MIN ((size_t)256 << 10)
/* Filling such a block takes a while, so the clock is read first. */
#define SLOW_BLOCK_BYTES ((size_t)1 << 20)
#define BUFFER_BYTES_MIN 256u
#define IDLE_TEXT_BYTES ((size_t)1 << 20)
/* An idle interpreter keeps at most this part of the limit. */
#define IDLE_DIVISOR 8u

struct block {
    _Alignas(16) struct skein_list link;
};

static size_t
footprint_bytes(const struct kv_lua *vm)
{
    return vm->heap.bytes + vm->heap.block_count * BLOCK_OVERHEAD_BYTES + vm->text.capacity;
}

/* Returns if the footprint may grow by @bytes. */
static void
admit(struct kv_lua *vm, size_t bytes)
{
    struct vm_heap *heap = &vm->heap;
    if (!heap->pool)
        return;
    size_t wanted = footprint_bytes(vm) + bytes, allowed = heap->free_bytes + heap->granted_bytes;
    if (wanted <= allowed)
        return;
    size_t grant = wanted - allowed > GRANT_BYTES_MIN ? wanted - allowed : GRANT_BYTES_MIN;
    uint64_t used = atomic_load(&heap->pool->used_bytes);
    do {
        if (used + grant > heap->pool->bytes_max)
            vm_abandon(vm, KV_LUA_OUT_OF_MEMORY);
    } while (!atomic_compare_exchange_weak(&heap->pool->used_bytes, &used, used + grant));
    heap->granted_bytes += grant;
}

static void *
resize(struct kv_lua *vm, struct block *block, size_t old_bytes, size_t bytes)
{
    struct vm_heap *heap = &vm->heap;
    if (bytes > old_bytes) {
        if (bytes - old_bytes > KV_LUA_HEAP_BYTES_MAX - heap->bytes)
            vm_abandon(vm, KV_LUA_OUT_OF_MEMORY);
        admit(vm, bytes - old_bytes);
        vm->run->steps += 8 + (bytes - old_bytes) / KV_LUA_STEP_BYTES;
    }
    if (block)
        list_remove(&block->link);
    struct block *moved = block ? mem_try_realloc(block, sizeof(*block) + bytes)
                                : mem_try_alloc(sizeof(*block) + bytes);
    if (!moved) {
        mem_free(block);
        vm_abandon(vm, KV_LUA_OUT_OF_MEMORY);
    }
    *moved = (struct block){0};
    list_push_back(&heap->blocks, &moved->link);
    heap->block_count += !block;
    heap->bytes += bytes - old_bytes;
    return moved + 1;
}

void *
vm_allocate(void *owner, void *data, size_t old_bytes, size_t bytes)
{
    struct kv_lua *vm = owner;
    struct block *block = data ? (struct block *)data - 1 : NULL;
    void *moved = NULL;
    if (bytes > old_bytes && bytes >= SLOW_BLOCK_BYTES)
        vm_abandon_if_late(vm);
    vm_forbid_preemption(vm);
    if (bytes > 0) {
        moved = resize(vm, block, old_bytes, bytes);
    } else if (block) {
        list_remove(&block->link);
        mem_free(block);
        vm->heap.block_count--;
        vm->heap.bytes -= old_bytes;
    }
    vm_allow_preemption(vm);
    return moved;
}

void
vm_reserve(struct kv_lua *vm, struct wire_writer *buffer, size_t count)
{
    if (buffer->capacity - buffer->count >= count)
        return;
    size_t capacity = buffer->capacity + buffer->capacity / 4 + BUFFER_BYTES_MIN;
    if (capacity < buffer->count + count)
        capacity = buffer->count + count;
    vm_forbid_preemption(vm);
    if (buffer == &vm->text)
        admit(vm, capacity - buffer->capacity);
    uint8_t *data = mem_try_realloc(buffer->data, capacity);
    if (!data)
        vm_abandon(vm, KV_LUA_OUT_OF_MEMORY);
    buffer->data = data;
    buffer->capacity = capacity;
    vm_allow_preemption(vm);
}

void
vm_heap_begin(struct kv_lua *vm)
{
    skein_assert(vm->heap.granted_bytes == 0);
    vm->heap.free_bytes = footprint_bytes(vm) + FREE_BYTES;
}

bool
vm_heap_is_large(const struct kv_lua *vm)
{
    const struct kv_lua_pool *pool = vm->heap.pool;
    if (pool)
        return footprint_bytes(vm) - vm->text.capacity > pool->bytes_max / IDLE_DIVISOR;
    return vm->heap.bytes > KV_LUA_HEAP_BYTES_MAX / IDLE_DIVISOR;
}

void
vm_heap_end(struct kv_lua *vm)
{
    if (vm->text.capacity > IDLE_TEXT_BYTES)
        wire_writer_deinit(&vm->text);
    if (vm->heap.granted_bytes)
        atomic_fetch_sub(&vm->heap.pool->used_bytes, vm->heap.granted_bytes);
    vm->heap.granted_bytes = 0;
}

void
vm_heap_free(struct kv_lua *vm)
{
    list_for_each_safe (link, &vm->heap.blocks)
        mem_free(LIST_ENTRY(link, struct block, link));
    list_init(&vm->heap.blocks);
    vm->heap.bytes = vm->heap.block_count = 0;
}
