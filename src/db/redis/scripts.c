/* SPDX-License-Identifier: Apache-2.0 */
/* The scripts that the client has loaded. SCRIPT LOAD reaches one server, which forgets at a
 * restart, so the client keeps the text for a server that lacks it. */
#include <strings.h>

#include "db/redis/internal.h"

#define KEPT_BYTES_MAX ((size_t)4 << 20)
#define DIGEST_BYTES 40

struct redis_script {
    struct redis_script *next;
    char digest[DIGEST_BYTES];
    size_t bytes;
    char text[];
};

static const struct redis_script *
find(const struct skein_redis *redis, const char *digest, size_t bytes)
{
    const struct redis_script *script = bytes == DIGEST_BYTES ? redis->scripts : NULL;
    while (script && strncasecmp(script->digest, digest, DIGEST_BYTES) != 0)
        script = script->next;
    return script;
}

/* Frees the oldest scripts, beyond @room_bytes. */
static void
trim(struct skein_redis *redis, size_t room_bytes)
{
    struct redis_script **link = &redis->scripts;
    for (; *link && sizeof(**link) + (*link)->bytes <= room_bytes; link = &(*link)->next)
        room_bytes -= sizeof(**link) + (*link)->bytes;
    while (*link) {
        struct redis_script *old = *link;
        *link = old->next;
        mem_free(old);
    }
}

void
redis_scripts_forget(struct skein_redis *redis)
{
    trim(redis, 0);
}

void
redis_scripts_note(struct skein_redis *redis, const struct skein_redis_step *step,
                   const struct skein_redis_reply *reply)
{
    if (!redis_has_word(step, 0, "script"))
        return;
    if (redis_has_word(step, 1, "flush"))
        redis_scripts_forget(redis);
    if (!redis_has_word(step, 1, "load") || step->argc != 3 || reply->bytes != DIGEST_BYTES)
        return;
    struct skein_redis_arg text = step->argv[2];
    /* A script that can answer NOSCRIPT itself may have run, and must not be repeated. */
    if (text.bytes == 0 || text.bytes > KEPT_BYTES_MAX / 2 ||
        find(redis, reply->data, reply->bytes) || memmem(text.data, text.bytes, "NOSCRIPT", 8))
        return;
    struct redis_script *script = mem_alloc(sizeof(*script) + text.bytes);
    script->next = redis->scripts;
    script->bytes = text.bytes;
    memcpy(script->digest, reply->data, DIGEST_BYTES);
    memcpy(script->text, text.data, text.bytes);
    redis->scripts = script;
    trim(redis, KEPT_BYTES_MAX);
}

struct skein_redis_arg *
redis_scripts_expand(const struct skein_redis *redis, const struct skein_redis_step *step,
                     const struct skein_redis_reply *reply)
{
    bool read_only = redis_has_word(step, 0, "evalsha_ro");
    if (step->argc < 2 || !(read_only || redis_has_word(step, 0, "evalsha")) ||
        !redis_is_error(reply, "NOSCRIPT No matching"))
        return NULL;
    const struct redis_script *script = find(redis, step->argv[1].data, step->argv[1].bytes);
    if (!script)
        return NULL;
    /* The text is copied, because another fiber may free the script during the call. */
    struct skein_redis_arg *argv = mem_alloc(step->argc * sizeof(*argv) + script->bytes);
    memcpy(argv, step->argv, step->argc * sizeof(*argv));
    argv[0] = skein_redis_text(read_only ? "EVAL_RO" : "EVAL");
    argv[1].data = memcpy(argv + step->argc, script->text, script->bytes);
    argv[1].bytes = script->bytes;
    return argv;
}
