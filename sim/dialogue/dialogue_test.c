/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Goal: without faults, nodes answer each statement of a dialogue as it says, and in time.
 *
 *     sim_dialogue_test [--show] [--log] NAME [FIRST_SEED [COUNT]]
 *
 * NAME is that of a file NAME.txt in any folder below this one. --show prints each statement with
 * its reply, and goes on after a failure. --log prints the nodes' logs.
 */
#include "sim/dialogue/dialogue.h"

#include <glob.h>
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

static char *
load(const char *path)
{
    FILE *file = fopen(path, "re");
    char *text = NULL;
    size_t capacity = 0;
    if (file && getdelim(&text, &capacity, '\0', file) < 0) {
        free(text);
        text = NULL;
    }
    if (file)
        fclose(file);
    return text;
}

static bool
take_flag(char ***argv, const char *flag)
{
    bool given = **argv && strcmp(**argv, flag) == 0;
    *argv += given;
    return given;
}

int
main(int argc, char **argv)
{
    char path[4096];
    argv++;
    bool shows = take_flag(&argv, "--show"), shows_log = take_flag(&argv, "--log"), passed = true;
    snprintf(path, sizeof path, "%s/*/%s.txt", DIALOGUE_DIR, argv[0] ? argv[0] : "NAME");
    glob_t found = {0};
    if (glob(path, 0, NULL, &found) == 0 && found.gl_pathc == 1)
        snprintf(path, sizeof path, "%s", found.gl_pathv[0]);
    globfree(&found);
    char *text = load(path);
    if (!text || !argv[0]) {
        fprintf(stderr, "sim_dialogue_test: cannot read %s\n", path);
        free(text);
        return 64;
    }
    uint64_t first = argv[1] ? strtoull(argv[1], NULL, 10) : 1;
    uint64_t count = argv[1] && argv[2] ? strtoull(argv[2], NULL, 10) : 1;
    for (uint64_t seed = first; seed < first + count; seed++) {
        struct dialogue dialogue = {
            .name = strrchr(path, '/') + 1, .text = text, .transcript = shows ? stdout : NULL};
        if (dialogue_perform(&dialogue, seed, shows_log))
            continue;
        printf("%s\nreplay: sim_dialogue_test --show %s %" PRIu64 "\n", dialogue.why, argv[0],
               seed);
        passed = false;
    }
    if (passed)
        printf("%s: %" PRIu64 " seeds passed\n", argv[0], count);
    free(text);
    return !passed;
}
