/* SPDX-License-Identifier: Apache-2.0 */
#include "sim/small/bucket.h"

#include <errno.h>
#include <stdio.h>

#include "skein/fiber.h"
#include "skein/shard.h"

enum fate { SUCCEEDS, FAILS, LOSES_REPLY, HANGS, ARRIVES_LATE, NOT_FOUND, FATE_COUNT };

#define NOT_FOUND_CALLS_MAX 5u

static struct sim_bucket *
bucket_of(struct place *place)
{
    return BASE_CONTAINER_OF(place, struct sim_bucket, place);
}

struct sim_object *
sim_bucket_find(struct sim_bucket *bucket, const char *name)
{
    for (size_t i = 0; i < bucket->count; i++)
        if (bucket->objects[i].due_ns == 0 && strcmp(bucket->objects[i].name, name) == 0)
            return &bucket->objects[i];
    return NULL;
}

void
sim_bucket_drop(struct sim_bucket *bucket, const char *name)
{
    struct sim_object *object = sim_bucket_find(bucket, name);
    if (!object)
        return;
    bytes_unref(&object->content);
    *object = bucket->objects[--bucket->count];
}

static void
put(struct sim_bucket *bucket, struct sim_object object)
{
    const struct sim_object *replaced = sim_bucket_find(bucket, object.name);
    object.created_ns = replaced ? replaced->created_ns : skein_now_ns();
    if (object.due_ns == 0)
        sim_bucket_drop(bucket, object.name);
    mem_grow(&bucket->objects, &bucket->capacity, bucket->count, sizeof object);
    bucket->objects[bucket->count++] = object;
}

static void
deliver_late_writes(struct sim_bucket *bucket)
{
    for (size_t i = 0; i < bucket->count; i++) {
        struct sim_object object = bucket->objects[i];
        if (object.due_ns == 0 || object.due_ns > skein_now_ns())
            continue;
        bucket->objects[i] = bucket->objects[--bucket->count];
        object.due_ns = 0;
        put(bucket, object);
    }
}

static int
travel(const struct place *place)
{
    return skein_sleep(skein_deadline_in(1 + skein_random() % (place->patience_ns / 64)));
}

static enum fate
begin_call(struct place *place)
{
    struct sim_bucket *bucket = bucket_of(place);
    if (travel(place) < 0)
        return FAILS;
    deliver_late_writes(bucket);
    if (bucket->not_found_count > 0) {
        bucket->not_found_count--;
        return NOT_FOUND;
    }
    uint64_t dice = skein_random() % 1000;
    if (dice >= bucket->fault_per_mille)
        return dice < bucket->fault_per_mille + bucket->late_per_mille ? ARRIVES_LATE : SUCCEEDS;
    enum fate fate = (enum fate)(FAILS + skein_random() % (FATE_COUNT - FAILS));
    if (fate == NOT_FOUND)
        bucket->not_found_count = (uint32_t)(skein_random() % NOT_FOUND_CALLS_MAX);
    return fate;
}

static int
end_call(struct place *place, enum fate fate, uint64_t deadline_ns)
{
    skein_assert(deadline_ns != SKEIN_NEVER);
    if (fate == HANGS)
        (void)skein_sleep(deadline_ns);
    return travel(place) == 0 && fate == SUCCEEDS ? 0 : -EIO;
}

static void
list_objects(struct sim_bucket *bucket, const char *folder, uint64_t age_ns_min,
             struct place_files *out_files)
{
    for (size_t i = 0; i < bucket->count; i++) {
        struct sim_object object = bucket->objects[i];
        if (object.due_ns != 0 || strncmp(object.name, folder, strlen(folder)) != 0)
            continue;
        if (object.created_ns + age_ns_min > skein_now_ns()) {
            bucket->hidden_count++;
            continue;
        }
        char *name = object.name + strlen(folder), *slash = strchr(name, '/');
        if (slash)
            slash[1] = '\0';
        if (!slash || !place_files_find(out_files, name))
            place_files_add(out_files, name, (int64_t)object.content.count);
    }
}

static int
list_truly(struct place *truth, const char *folder, struct place_files *out_files,
           uint64_t deadline_ns)
{
    list_objects(BASE_CONTAINER_OF(truth, struct sim_bucket, truth), folder, 0, out_files);
    return 0;
}

static int
read_truly(struct place *truth, const char *name, struct wire_writer *out, uint64_t deadline_ns)
{
    const struct sim_object *object =
        sim_bucket_find(BASE_CONTAINER_OF(truth, struct sim_bucket, truth), name);
    if (object)
        wire_put_raw(out, object->content.data, object->content.count);
    return 0;
}

/* A listing that fails may have returned some of the files. */
static int
list_folder(struct place *place, const char *folder, struct place_files *out_files,
            uint64_t deadline_ns)
{
    enum fate fate = begin_call(place);
    bool is_late = fate == ARRIVES_LATE && bucket_of(place)->lists_late;
    if (fate == NOT_FOUND)
        return -ENOENT;
    list_objects(bucket_of(place), folder, is_late ? place->patience_ns : 0, out_files);
    if (is_late)
        fate = SUCCEEDS;
    for (size_t half = out_files->count / 2; fate != SUCCEEDS && out_files->count > half;)
        mem_free(out_files->list[--out_files->count].name);
    return end_call(place, fate, deadline_ns);
}

/* If the reply is lost, the read succeeds and returns an empty file, as it does with rclone. */
static int
read_file(struct place *place, const char *name, struct wire_writer *out, uint64_t deadline_ns)
{
    enum fate fate = begin_call(place);
    if (fate == SUCCEEDS)
        (void)read_truly(&bucket_of(place)->truth, name, out, deadline_ns);
    return end_call(place, fate == LOSES_REPLY || fate == NOT_FOUND ? SUCCEEDS : fate, deadline_ns);
}

static int
write_file(struct place *place, const char *name, struct bytes content, uint64_t deadline_ns)
{
    enum fate fate = begin_call(place);
    if (fate != FAILS && fate != HANGS && fate != NOT_FOUND) {
        struct sim_object object = {.content = bytes_copy(content.data, content.count)};
        snprintf(object.name, sizeof object.name, "%s", name);
        if (fate == ARRIVES_LATE)
            object.due_ns = skein_deadline_in(skein_random() % (4 * place->patience_ns));
        put(bucket_of(place), object);
    }
    return end_call(place, fate, deadline_ns);
}

static int
upload(struct place *place, const char *path, const char *name, uint64_t deadline_ns)
{
    struct bytes content = bucket_of(place)->load(path);
    int rc = write_file(place, name, content, deadline_ns);
    bytes_unref(&content);
    return rc;
}

static int
remove_files(struct place *place, const struct place_files *files, uint64_t deadline_ns)
{
    enum fate fate = begin_call(place);
    for (size_t i = 0; fate != FAILS && fate != NOT_FOUND && i < files->count; i++)
        if (fate == SUCCEEDS || fate == LOSES_REPLY || skein_random() % 2 == 0)
            sim_bucket_drop(bucket_of(place), files->list[i].name);
    return end_call(place, fate, deadline_ns);
}

void
sim_bucket_init(struct sim_bucket *bucket)
{
    *bucket = (struct sim_bucket){{list_folder, read_file, write_file, upload, remove_files},
                                  {list_truly, read_truly}};
}

void
sim_bucket_deinit(struct sim_bucket *bucket)
{
    for (size_t i = 0; i < bucket->count; i++)
        bytes_unref(&bucket->objects[i].content);
    mem_free(bucket->objects);
}
