/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Goal: whatever makes a path give other contents makes its watch fire, and other activity in the
 * same directories does not. A seed draws changes to a tree of directories and links.
 */
#include "core/backend/path_watch.h"

#include <fcntl.h>
#include <ftw.h>
#include <sched.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mount.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <unistd.h>

#include <setjmp.h> /* cmocka.h needs it and what stands above */

#include <cmocka.h>

#include "base/prng.h"

#define SEED_COUNT 60
#define STEP_COUNT 40
#define TEXT_BYTES 64

static char root[] = "/tmp/skein-path-watch-XXXXXX";

/* `site/live` leads to `data/cert`, `data` to `one`, and `one/cert` has a second name. */
static const char *const names[] = {"site",     "site/live", "site/other", "data",  "one",
                                    "one/cert", "one/other", "two",        "spare", "two/cert",
                                    "second",   "next",      "two/other"};

static void
write_text(const char *path, unsigned number)
{
    int fd = open(path, O_WRONLY | O_CREAT, 0600);
    if (fd < 0)
        return;
    assert_true(dprintf(fd, "%08u", number) > 0);
    close(fd);
}

static void
read_text(const char *path, char out[TEXT_BYTES])
{
    memset(out, 0, TEXT_BYTES);
    int fd = open(path, O_RDONLY);
    if (fd < 0)
        return;
    (void)!read(fd, out, TEXT_BYTES);
    close(fd);
}

static void
enter_new_tree(void)
{
    char folder[TEXT_BYTES], target[2 * TEXT_BYTES];
    snprintf(folder, sizeof(folder), "%s/XXXXXX", root);
    assert_true(mkdtemp(folder) && chdir(folder) == 0);
    assert_true(mkdir("site", 0700) == 0 && mkdir("one", 0700) == 0 && mkdir("two", 0700) == 0);
    write_text("one/cert", 1);
    write_text("two/cert", 2);
    snprintf(target, sizeof(target), "%s/one", folder);
    assert_true(symlink(target, "data") == 0 && symlink("two", "next") == 0);
    assert_true(symlink("..//data/./cert", "site/live") == 0 && link("one/cert", "second") == 0);
}

/* Many of these fail, which changes nothing. */
static void
change_something(struct prng *prng, unsigned number)
{
    const size_t count = sizeof(names) / sizeof(names[0]);
    const char *a = names[prng_below(prng, count)], *b = names[prng_below(prng, count)];
    switch (prng_below(prng, 6)) {
    case 0:
        write_text(a, number);
        break;
    case 1:
        (void)!rename(a, b);
        break;
    case 2:
#ifdef RENAME_EXCHANGE
        (void)!renameat2(AT_FDCWD, a, AT_FDCWD, b, RENAME_EXCHANGE);
#endif
        break;
    case 3:
        (void)!remove(a);
        break;
    case 4:
        (void)!truncate(a, 3);
        break;
    default:
        write_text("fresh", number);
        (void)!rename("fresh", a);
    }
}

static struct path_watch *
watch_or_skip(const char *path)
{
    struct path_watch *watch = path_watch_open((const char *[]){NULL, path}, 2);
    if (!watch)
        skip();
    return watch;
}

static void
refuses_what_it_cannot_follow(void **state)
{
    enter_new_tree();
    assert_int_equal(symlink("loop", "loop"), 0);
    const char *paths[] = {"absent", "one/cert/below", "loop", "/proc/self/cwd/one/cert"};
    for (size_t i = 0; i < sizeof(paths) / sizeof(paths[0]); i++)
        assert_null(path_watch_open((const char *[]){"one/cert", paths[i]}, 2));
}

static void
notices_every_change(void **state)
{
    unsigned changed_count = 0, quiet_count = 0;
    for (unsigned seed = 0; seed < SEED_COUNT; seed++) {
        char before[TEXT_BYTES], after[TEXT_BYTES], folder[TEXT_BYTES], path[2 * TEXT_BYTES];
        struct prng prng;
        prng_init(&prng, seed);
        enter_new_tree();
        assert_non_null(getcwd(folder, sizeof(folder)));
        snprintf(path, sizeof(path), "%s/site/live", seed % 2 ? folder : ".");
        struct path_watch *watch = watch_or_skip(path);
        read_text(path, before);
        for (unsigned step = 0; step < STEP_COUNT && !path_watch_has_fired(watch); step++) {
            change_something(&prng, 3 + step);
            read_text(path, after);
            bool has_changed = memcmp(before, after, TEXT_BYTES) != 0;
            if (has_changed && !path_watch_has_fired(watch))
                fail_msg("seed %u, step %u: the change went unnoticed", seed, step);
            changed_count += has_changed;
            quiet_count += !path_watch_has_fired(watch);
        }
        path_watch_close(watch);
    }
    assert_true(changed_count > SEED_COUNT / 2 && quiet_count > SEED_COUNT / 2);
}

static void
notices_another_working_directory(void **state)
{
    enter_new_tree();
    assert_int_equal(chdir("one"), 0);
    struct path_watch *watch = watch_or_skip("cert");
    assert_true(chdir("../two") == 0 && path_watch_has_fired(watch));
    assert_true(chdir("../one") == 0 && path_watch_has_fired(watch));
    path_watch_close(watch);
}

/* Runs in a child with mounts of its own. Returns its exit status. */
static int
mount_over_the_path(void)
{
#ifdef __linux__
    if (unshare(CLONE_NEWUSER | CLONE_NEWNS) < 0)
        return 77;
    struct path_watch *watch = path_watch_open((const char *[]){"site/live"}, 1);
    if (!watch || mount("two", "one", "none", MS_BIND, NULL) < 0)
        return 77;
    return path_watch_has_fired(watch) ? 0 : 1;
#else
    return 77;
#endif
}

static void
notices_a_mount(void **state)
{
    enter_new_tree();
    pid_t child = fork();
    if (child == 0)
        _exit(mount_over_the_path());
    int status = 0;
    assert_true(child > 0 && waitpid(child, &status, 0) == child && WIFEXITED(status));
    if (WEXITSTATUS(status) == 77)
        skip();
    assert_int_equal(WEXITSTATUS(status), 0);
}

static int
remove_entry(const char *path, const struct stat *facts, int kind, struct FTW *position)
{
    return remove(path);
}

int
main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(refuses_what_it_cannot_follow),
        cmocka_unit_test(notices_every_change),
        cmocka_unit_test(notices_another_working_directory),
        cmocka_unit_test(notices_a_mount),
    };
    if (!mkdtemp(root))
        return 1;
    int failed_count = cmocka_run_group_tests(tests, NULL, NULL);
    return failed_count +
           (chdir("/") != 0 || nftw(root, remove_entry, 8, FTW_DEPTH | FTW_PHYS) != 0);
}
