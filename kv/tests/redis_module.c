/* SPDX-License-Identifier: Apache-2.0 */
/* A Redis module for redis_stack.py. Its keys and its auxiliary data have an item of every kind.
 * NOTES.SET key makes such a key, and NOTES.INDEX is a write without keys. */
#include <stddef.h>
#include <stdint.h>

#define KEY_WRITE 2
#define BEFORE_KEYS 1

/* Redis hands out its functions by name. */
static struct {
    void (*SetModuleAttribs)(void *, const char *, int, int);
    void *(*CreateDataType)(void *, const char *, int, void *);
    int (*CreateCommand)(void *, const char *, int (*)(void *, void **, int), const char *, int,
                         int, int);
    void *(*OpenKey)(void *, void *, int);
    void (*CloseKey)(void *);
    int (*ModuleTypeSetValue)(void *, void *, void *);
    int (*ReplicateVerbatim)(void *);
    int (*ReplyWithLongLong)(void *, long long);
    void (*SaveUnsigned)(void *, uint64_t);
    void (*SaveSigned)(void *, int64_t);
    void (*SaveFloat)(void *, float);
    void (*SaveDouble)(void *, double);
    void (*SaveStringBuffer)(void *, const char *, size_t);
} api;
static void *type;

static void
save(void *io, void *value)
{
    static const char zeros[500];
    api.SaveUnsigned(io, UINT64_MAX);
    api.SaveSigned(io, -1);
    api.SaveFloat(io, 0);
    api.SaveDouble(io, 0);
    api.SaveStringBuffer(io, zeros, sizeof zeros);
    api.SaveStringBuffer(io, "12", 2);
}

static void
save_auxiliary(void *io, int when)
{
    save(io, NULL);
}

static void
release(void *value)
{
}

static int
write_note(void *context, void **argv, int argc)
{
    if (argc == 2) {
        void *key = api.OpenKey(context, argv[1], KEY_WRITE);
        api.ModuleTypeSetValue(key, type, &type);
        api.CloseKey(key);
    }
    api.ReplicateVerbatim(context);
    return api.ReplyWithLongLong(context, 1);
}

__attribute__((visibility("default"))) int RedisModule_OnLoad(void *context, void **argv, int argc);

int
RedisModule_OnLoad(void *context, void **argv, int argc)
{
    int (*get)(const char *, void *) = *(int (**)(const char *, void *))context;
    struct {
        uint64_t version;
        void *load;
        void (*save)(void *, void *);
        void *rewrite, *usage, *digest;
        void (*release)(void *);
        void *load_auxiliary;
        void (*save_auxiliary)(void *, int);
        int when;
    } methods = {2, .save = save, .release = release, .save_auxiliary = save_auxiliary,
                 .when = BEFORE_KEYS};
#define GET(name) get("RedisModule_" #name, (void *)&api.name)
    if (GET(SetModuleAttribs) || GET(CreateDataType) || GET(CreateCommand) || GET(OpenKey) ||
        GET(CloseKey) || GET(ModuleTypeSetValue) || GET(ReplicateVerbatim) ||
        GET(ReplyWithLongLong) || GET(SaveUnsigned) || GET(SaveSigned) || GET(SaveFloat) ||
        GET(SaveDouble) || GET(SaveStringBuffer))
        return 1;
    api.SetModuleAttribs(context, "notes", 1, 1);
    type = api.CreateDataType(context, "testnotes", 1, &methods);
    return !type || api.CreateCommand(context, "notes.set", write_note, "write", 1, 1, 1) ||
           api.CreateCommand(context, "notes.index", write_note, "write", 0, 0, 0);
}
