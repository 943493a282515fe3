/* SPDX-License-Identifier: Apache-2.0 */
/* SCRIPT and EVALSHA: the texts of scripts that this node keeps for its clients
 * (kv/script/script_cache.h). */
#include <string.h>

#include "kv/server/local.h"
#include "kv/script/script.h"

#define NOSCRIPT "NOSCRIPT No matching script. Please use EVAL."

const struct kv_command *
kv_conn_script(struct kv_conn *conn, const struct kv_command *command)
{
    static const struct kv_arg names[] = {{(const uint8_t *)"eval", 4},
                                          {(const uint8_t *)"eval_ro", 7}};
    struct kv_scripts *scripts = &conn->face->scripts;
    struct kv_arg *argv = conn->parser.argv;
    char digest[KV_SHA1_DIGITS + 1];
    if (command->counts_keys) {
        if (argv[1].count <= SCRIPT_TEXT_BYTES_MAX)
            kv_scripts_add(scripts, argv[1], digest);
        return command;
    }
    if (command->local != kv_local_evalsha)
        return command;
    struct bytes text = kv_scripts_find(scripts, argv[1]);
    if (!text.buf)
        return command;
    bytes_unref(&conn->script);
    conn->script = text;
    bool read = strcmp(command->name, "evalsha_ro") == 0;
    argv[0] = names[read];
    argv[1] = (struct kv_arg){text.data, text.count};
    return kv_command_find(argv[0]);
}

void
kv_local_evalsha(struct kv_local *local, const struct kv_arg *argv, uint32_t argc)
{
    kv_reply_error(local->out, NOSCRIPT);
}

static const char *const help[] = {
    "SCRIPT <subcommand> [<arg> ...]. Subcommands are:",
    "EXISTS <sha1> [<sha1> ...]",
    "    Return information about the existence of the scripts in the script cache.",
    "FLUSH [ASYNC|SYNC]",
    "    Forget the scripts of this node's clients.",
    "LOAD <script>",
    "    Load a script into the scripts cache without executing it.",
    "HELP",
    "    Print this help.",
};

static void
script_load(struct kv_local *local, struct kv_arg text)
{
    char digest[KV_SHA1_DIGITS + 1];
    if (text.count > SCRIPT_TEXT_BYTES_MAX) {
        kv_reply_errorf(local->out, "ERR a script has at most %zu bytes", SCRIPT_TEXT_BYTES_MAX);
        return;
    }
    kv_scripts_add(&local->face->scripts, text, digest);
    kv_reply_bulk(local->out, digest, KV_SHA1_DIGITS);
}

static void
script_exists(struct kv_local *local, const struct kv_arg *digests, uint32_t count)
{
    kv_reply_array(local->out, count);
    for (uint32_t i = 0; i < count; i++) {
        struct bytes text = kv_scripts_find(&local->face->scripts, digests[i]);
        kv_reply_integer(local->out, text.buf != NULL);
        bytes_unref(&text);
    }
}

void
kv_local_script(struct kv_local *local, const struct kv_arg *argv, uint32_t argc)
{
    bool load = kv_local_is(&argv[1], "load"), exists = kv_local_is(&argv[1], "exists");
    if (load && argc == 3) {
        script_load(local, argv[2]);
    } else if (exists && argc > 2) {
        script_exists(local, argv + 2, argc - 2);
    } else if (load || exists) {
        kv_local_wrong_arity(local, "script", load ? "load" : "exists");
    } else if (kv_local_is(&argv[1], "flush")) {
        if (argc == 2 ||
            (argc == 3 && (kv_local_is(&argv[2], "sync") || kv_local_is(&argv[2], "async")))) {
            kv_scripts_clear(&local->face->scripts);
            kv_reply_simple(local->out, "OK");
        } else {
            kv_reply_error(local->out, "ERR SCRIPT FLUSH only support SYNC|ASYNC option");
        }
    } else if (kv_local_is(&argv[1], "help")) {
        kv_local_help(local, help, BASE_COUNT_OF(help));
    } else {
        kv_local_unknown_subcommand(local, &argv[1], "SCRIPT");
    }
}
