/* SPDX-License-Identifier: Apache-2.0 */
#include <errno.h>
#include <stdio.h>
#include <string.h>

#include "app/commands.h"
#include "app/flags.h"
#include "app/world.h"
#include "net/identity/key_error.h"
#include "skein/key.h"

static const struct flags_command key_command = {
    .name = "key",
    .usage = "new|show FILE",
    .summary = "make or show the key that identifies a node",
    .details = "new writes an Ed25519 private key to FILE, as PKCS#8 with mode 0600. It never\n"
               "overwrites a file. Both actions print the public key, which is the node's id.\n\n"
               "Exit status: 0 done; 1 failure; 64 usage error.",
    .argument_min = 2,
    .argument_max = 2,
};

static int
key_main(void *arg)
{
    char **arguments = arg, text[SKEIN_PUBLIC_KEY_TEXT_BYTES];
    const char *path = arguments[1];
    struct skein_key key;
    bool create = strcmp(arguments[0], "new") == 0;
    int rc = create ? skein_key_generate(&key) : skein_key_load_why(&key, path, NULL);
    if (rc == 0 && create)
        rc = skein_key_store(&key, path);
    if (rc == 0)
        puts(skein_public_key_format(&key.public_key, text));
    else
        fprintf(stderr, "skein key: %s: %s\n", path,
                rc == -EEXIST
                    ? "the file exists, and a key is never overwritten; choose another name"
                    : key_error_text(rc));
    skein_key_wipe(&key);
    return rc < 0;
}

int
cmd_key(int argc, char **argv)
{
    char **arguments;
    int count;
    enum flags_outcome outcome =
        flags_parse(&key_command, argc - 1, argv + 1, NULL, &arguments, &count);
    if (outcome != FLAGS_RUN)
        return flags_exit(outcome);
    if (strcmp(arguments[0], "new") != 0 && strcmp(arguments[0], "show") != 0) {
        fprintf(stderr, "skein key: no such action: \"%.40s\"; use new or show\n", arguments[0]);
        return FLAGS_EXIT_USAGE;
    }
    return world_run("key", key_main, arguments);
}
