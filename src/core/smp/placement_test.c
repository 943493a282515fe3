/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Goal: lists of processors are understood or refused; from a fake /sys and /proc each shard gets
 * the processor it should: whole cores first, node by node or in turn, inside the cpuset only.
 */
#include <errno.h>
#include <limits.h>
#include <sched.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/resource.h>
#include <sys/stat.h>
#include <unistd.h>
#include <cmocka.h>

#include "base/have.h"
#include "core/process/limits.h"
#include "core/smp/placement.h"
#include "skein/memory.h"

struct fake {
    char root[64];
};

static void
make_parents(char *path)
{
    for (char *slash = strchr(path + 1, '/'); slash; slash = strchr(slash + 1, '/')) {
        *slash = '\0';
        assert_true(mkdir(path, 0700) == 0 || errno == EEXIST);
        *slash = '/';
    }
}

static void
put(const struct fake *fake, const char *path, const char *text)
{
    char whole[256];
    snprintf(whole, sizeof(whole), "%s%s", fake->root, path);
    make_parents(whole);
    FILE *file = fopen(whole, "w");
    assert_non_null(file);
    assert_true(fputs(text, file) >= 0);
    assert_int_equal(fclose(file), 0);
}

/* Two nodes of four processors, each core two threads: 0/4, 1/5 | 2/6, 3/7. */
static void
two_nodes(struct fake *fake, const char *allowed)
{
    char text[128];
    strcpy(fake->root, "/tmp/skein-placement-XXXXXX");
    assert_non_null(mkdtemp(fake->root));
    snprintf(text, sizeof(text), "Name:\tx\nCpus_allowed_list:\t%s\nMems_allowed:\t1\n", allowed);
    put(fake, "/proc/self/status", text);
    put(fake, "/sys/devices/system/node/online", "0-1\n");
    put(fake, "/sys/devices/system/node/node0/cpulist", "0-1,4-5\n");
    put(fake, "/sys/devices/system/node/node1/cpulist", "2-3,6-7\n");
    for (int i = 0; i < 8; i++) {
        char path[100];
        snprintf(path, sizeof(path), "/sys/devices/system/cpu/cpu%d/topology/thread_siblings_list",
                 i);
        snprintf(text, sizeof(text), "%d,%d\n", i % 4, i % 4 + 4);
        put(fake, path, text);
    }
}

static void
remove_fake(const struct fake *fake)
{
    char command[128];
    snprintf(command, sizeof(command), "rm -r %s", fake->root);
    assert_int_equal(system(command), 0);
}

static void
assert_order(const struct placement *placement, const char *expected)
{
    char text[256] = "";
    for (unsigned i = 0; i < placement->cpu_count; i++)
        snprintf(text + strlen(text), sizeof(text) - strlen(text), "%u ",
                 placement->cpus[i].number);
    assert_string_equal(text, expected);
}

static void
lists_are_understood_or_refused(void **state)
{
    static const char *const bad[] = {
        "",    "\n",   ",",  "1,",   "-1",  "3-1", "1-",  "a",          "0-3x",
        "0;1", "1,,2", "64", "0-64", "0 1", "+1",  "0x1", "4294967296", "18446744073709551616"};
    bool set[64];
    for (size_t i = 0; i < sizeof(bad) / sizeof(bad[0]); i++)
        assert_int_equal(placement_list_parse(bad[i], set, 64), -SKEIN_EINVALID);
    assert_int_equal(placement_list_parse("63", set, 64), 1);
    assert_true(set[63]);
    assert_int_equal(placement_list_parse(" 0-2,2,5 \n", set, 64), 4);
    assert_true(set[0] && set[1] && set[2] && !set[3] && !set[4] && set[5] && !set[63]);
}

static void
whole_cores_come_first(void **state)
{
    struct fake fake;
    static struct placement placement;
    char why[SKEIN_WHY_BYTES_MAX];
    two_nodes(&fake, "0-7");
    assert_int_equal(placement_read(&placement, fake.root, NULL, why), 0);
    assert_int_equal(placement.cpu_count, 8);
    assert_int_equal(placement.node_count, 2);
    placement_order(&placement, false);
    assert_order(&placement, "0 1 2 3 4 5 6 7 ");
    placement_order(&placement, true);
    assert_order(&placement, "0 2 1 3 4 6 5 7 ");
    for (int i = 0; i < 8; i++)
        assert_int_equal(placement_memory_node(&placement, placement.cpus[i]), i % 2);
    assert_int_equal(placement_read(&placement, fake.root, "2,7", why), 0);
    assert_int_equal(placement.node_count, 1);
    assert_int_equal(placement_memory_node(&placement, placement.cpus[0]), -1);
    remove_fake(&fake);
}

static void
only_the_cpuset_is_used(void **state)
{
    struct fake fake;
    static struct placement placement;
    char why[SKEIN_WHY_BYTES_MAX];
    two_nodes(&fake, "1,3-7");
    assert_int_equal(placement_read(&placement, fake.root, NULL, why), 0);
    placement_order(&placement, false);
    /* 4 and 6 are second threads although the first ones of their cores are not ours. */
    assert_order(&placement, "1 3 4 5 6 7 ");
    assert_int_equal(placement_read(&placement, fake.root, "6,5,1", why), 0);
    placement_order(&placement, true);
    assert_order(&placement, "1 5 6 ");
    assert_int_equal(placement.node_count, 2);
    assert_int_equal(placement_read(&placement, fake.root, "0-1", why), -SKEIN_EINVALID);
    assert_non_null(strstr(why, "processor 0"));
    assert_int_equal(placement_read(&placement, fake.root, "one", why), -SKEIN_EINVALID);
    remove_fake(&fake);
}

static void
a_machine_without_the_files_has_one_node(void **state)
{
    struct fake fake;
    static struct placement placement;
    char why[SKEIN_WHY_BYTES_MAX];
    strcpy(fake.root, "/tmp/skein-placement-XXXXXX");
    assert_non_null(mkdtemp(fake.root));
    assert_int_equal(placement_read(&placement, fake.root, NULL, why), 0);
    assert_in_range(placement.cpu_count, 1, sysconf(_SC_NPROCESSORS_ONLN));
    put(&fake, "/proc/self/status", "Name: x\n");
    assert_int_equal(placement_read(&placement, fake.root, NULL, why), 0);
    assert_in_range(placement.cpu_count, 1, sysconf(_SC_NPROCESSORS_ONLN));
    put(&fake, "/proc/self/status", "Cpus_allowed_list:\t2-3");
    assert_int_equal(placement_read(&placement, fake.root, NULL, why), 0);
    assert_int_equal(placement.node_count, 1);
    placement_order(&placement, true);
    assert_order(&placement, "2 3 ");
    remove_fake(&fake);
}

static void
nonsense_counts_as_absent(void **state)
{
    static const struct {
        const char *path;
        const char *text;
    } bad[] = {
        {"/proc/self/status", "Cpus_allowed_list:\t0-9999\n"},
        {"/sys/devices/system/node/online", "0-99\n"},
        {"/sys/devices/system/node/node1/cpulist", "two\n"},
        {"/sys/devices/system/cpu/cpu3/topology/thread_siblings_list", "\n"},
    };
    static struct placement placement;
    char why[SKEIN_WHY_BYTES_MAX];
    for (size_t i = 0; i < sizeof(bad) / sizeof(bad[0]); i++) {
        struct fake fake;
        two_nodes(&fake, "0-7");
        put(&fake, bad[i].path, bad[i].text);
        assert_int_equal(placement_read(&placement, fake.root, NULL, why), 0);
        assert_true(i == 0 ? placement.cpu_count > 0 : placement.cpu_count == 8);
        remove_fake(&fake);
    }
}

static void
a_node_without_processors_is_memory_only(void **state)
{
    struct fake fake;
    static struct placement placement;
    char why[SKEIN_WHY_BYTES_MAX];
    two_nodes(&fake, "0-1");
    put(&fake, "/sys/devices/system/node/node1/cpulist", "\n");
    assert_int_equal(placement_read(&placement, fake.root, NULL, why), 0);
    assert_int_equal(placement.node_count, 1);
    remove_fake(&fake);
}

static void
the_smallest_quota_counts(void **state)
{
    struct fake fake;
    two_nodes(&fake, "0-7");
    assert_int_equal(placement_quota(fake.root), UINT_MAX);
    put(&fake, "/proc/self/cgroup", "0::/pods/one\n");
    put(&fake, "/sys/fs/cgroup/pods/one/cpu.max", "max 100000\n");
    assert_int_equal(placement_quota(fake.root), UINT_MAX);
    put(&fake, "/sys/fs/cgroup/pods/cpu.max", "250000 100000\n");
    assert_int_equal(placement_quota(fake.root), 3);
    put(&fake, "/sys/fs/cgroup/pods/one/cpu.max", "5000 100000\n");
    assert_int_equal(placement_quota(fake.root), 1);
    /* Version 1, in a container that sees its own group as the root. */
    put(&fake, "/proc/self/cgroup", "5:cpuset:/x\n4:cpu,cpuacct:/docker/abc\n");
    put(&fake, "/sys/fs/cgroup/cpu/cpu.cfs_period_us", "100000\n");
    put(&fake, "/sys/fs/cgroup/cpu/cpu.cfs_quota_us", "-1\n");
    assert_int_equal(placement_quota(fake.root), UINT_MAX);
    put(&fake, "/sys/fs/cgroup/cpu/cpu.cfs_quota_us", "200000\n");
    assert_int_equal(placement_quota(fake.root), 2);
    remove_fake(&fake);
}

/* A sanitizer has mapped terabytes, so the limit is far above any machine's memory. */
static void
the_limit_of_the_address_space_counts(void **state)
{
    const rlim_t limit_bytes = (rlim_t)1 << 47;
    struct rlimit before;
    assert_int_equal(getrlimit(RLIMIT_AS, &before), 0);
    if (before.rlim_cur < limit_bytes)
        skip();
    assert_int_equal(setrlimit(RLIMIT_AS, &(struct rlimit){limit_bytes, before.rlim_max}), 0);
    struct rlimit now;
    if (getrlimit(RLIMIT_AS, &now) == 0 && now.rlim_cur != limit_bytes)
        skip(); /* an emulator ignores the limit */
    uint64_t found_bytes = skein_memory_limit_bytes();
    uint64_t current_bytes = skein_memory_current_limit_bytes();
    assert_int_equal(setrlimit(RLIMIT_AS, &before), 0);
    assert_in_range(found_bytes, 1, limit_bytes);
    assert_in_range(current_bytes, 1, found_bytes);
}

static void
the_address_space_is_the_largest_gap(void **state)
{
    struct fake fake;
    struct rlimit limit;
    assert_int_equal(getrlimit(RLIMIT_AS, &limit), 0);
    if (limit.rlim_cur != RLIM_INFINITY)
        skip();
    two_nodes(&fake, "0-7");
    assert_in_range(limits_address_space(fake.root), 1 << 30, UINT64_C(1) << 46);
    put(&fake, "/proc/self/maps",
        "00400000-00500000 r-xp 00000000 fe:00 1 /a-program\n"
        "60000000-70000000 rw-p 00000000 00:00 0\n"
        "80000000-80001000 rw-p 00000000 00:00 0 [stack]\n"
        "ffffffffff600000-ffffffffff601000 --xp 00000000 00:00 0 [vsyscall]\n");
    assert_int_equal(limits_address_space(fake.root), 1 << 30);
    remove_fake(&fake);
}

static void
the_firmware_tells_a_virtual_machine(void **state)
{
    struct fake fake;
    two_nodes(&fake, "0-7");
    assert_false(placement_is_virtual(fake.root));
    put(&fake, "/sys/firmware/devicetree/base/compatible", "raspberrypi,5-model-b");
    assert_false(placement_is_virtual(fake.root));
    put(&fake, "/sys/firmware/devicetree/base/compatible", "linux,dummy-virt");
    assert_true(placement_is_virtual(fake.root));
    put(&fake, "/sys/firmware/devicetree/base/compatible", "");
    put(&fake, "/sys/class/dmi/id/sys_vendor", "Amazon EC2\n");
    put(&fake, "/sys/class/dmi/id/product_name", "c7g.large\n");
    assert_true(placement_is_virtual(fake.root));
    put(&fake, "/sys/class/dmi/id/product_name", "c7g.metal\n");
    assert_false(placement_is_virtual(fake.root));
    remove_fake(&fake);
}

static void
the_smallest_memory_limit_counts(void **state)
{
    struct fake fake;
    two_nodes(&fake, "0-7");
    assert_int_equal(limits_cgroup_memory(fake.root), 0);
    put(&fake, "/proc/self/cgroup", "0::/pods/one\n");
    put(&fake, "/sys/fs/cgroup/pods/one/memory.max", "max\n");
    assert_int_equal(limits_cgroup_memory(fake.root), 0);
    put(&fake, "/sys/fs/cgroup/pods/memory.max", "2000\n");
    assert_int_equal(limits_cgroup_memory(fake.root), 2000);
    put(&fake, "/sys/fs/cgroup/pods/one/memory.max", "1000\n");
    assert_int_equal(limits_cgroup_memory(fake.root), 1000);
    put(&fake, "/proc/self/cgroup", "5:cpuset:/x\n4:memory:/docker/abc\n");
    put(&fake, "/sys/fs/cgroup/memory/memory.limit_in_bytes", "9223372036854771712\n");
    assert_int_equal(limits_cgroup_memory(fake.root), 0);
    put(&fake, "/sys/fs/cgroup/memory/memory.limit_in_bytes", "3000\n");
    assert_int_equal(limits_cgroup_memory(fake.root), 3000);
    remove_fake(&fake);
}

static void
the_soft_limit_and_the_kernels_memory_count(void **state)
{
    struct fake fake;
    struct limits_cgroup cgroup;
    struct rlimit files;
    two_nodes(&fake, "0-7");
    put(&fake, "/proc/self/cgroup", "0::/pods/one\n");
    put(&fake, "/proc/self/status", "VmRSS:\t 900 kB\nVmPTE:\t       2 kB\n");
    put(&fake, "/sys/fs/cgroup/pods/one/memory.high", "max\n");
    put(&fake, "/sys/fs/cgroup/pods/memory.high", "70000\n");
    assert_true(limits_cgroup_read(fake.root, &cgroup));
    assert_int_equal(cgroup.max_bytes, 0);
    assert_int_equal(cgroup.high_bytes, 70000);
    assert_int_equal(cgroup.kernel_bytes, 2048);
    put(&fake, "/sys/fs/cgroup/pods/memory.stat", "sock 60000\n");
    put(&fake, "/sys/fs/cgroup/pods/one/memory.stat",
        "anon 9\nfile 9\npagetables 3000\nsec_pagetables 9\nsock 400\nslab_reclaimable 9\n");
    assert_true(limits_cgroup_read(fake.root, &cgroup));
    assert_int_equal(cgroup.kernel_bytes, 3400);

    /* A process without descriptors must not conclude that it has no limit. */
    assert_int_equal(getrlimit(RLIMIT_NOFILE, &files), 0);
    assert_int_equal(setrlimit(RLIMIT_NOFILE, &(struct rlimit){0, files.rlim_max}), 0);
    bool is_known = limits_cgroup_read(fake.root, &cgroup);
    assert_int_equal(setrlimit(RLIMIT_NOFILE, &files), 0);
    assert_false(is_known);
    remove_fake(&fake);
}

static void
only_allowed_processors_count_as_idle(void **state)
{
#if HAVE_AFFINITY
    char text[200];
    struct fake fake;
    cpu_set_t allowed;
    int own = 0, other = 0;
    assert_int_equal(sched_getaffinity(0, sizeof allowed, &allowed), 0);
    while (!CPU_ISSET(own, &allowed))
        own++;
    while (other < CPU_SETSIZE && CPU_ISSET(other, &allowed))
        other++;
    two_nodes(&fake, "0-7");
    assert_int_equal(limits_idle_us(fake.root, 1), 0);
    snprintf(text, sizeof text,
             "cpu  0 9 9 900 90 9\ncpu%d 1 2 3 400 50 6\ncpu%d 1 2 3 500 40 6\nintr 1 2 3 4 5\n",
             own, other);
    put(&fake, "/proc/stat", text);
    assert_int_equal(limits_idle_us(fake.root, 1), 450 * (1000000 / sysconf(_SC_CLK_TCK)));
    assert_int_equal(limits_idle_us(fake.root, (unsigned)CPU_COUNT(&allowed) + 1), 0);
    remove_fake(&fake);
#else
    skip();
#endif
}

static void
shards_fit_the_limits_of_the_cgroup(void **state)
{
    struct fake fake;
    const char *limit = NULL;
    two_nodes(&fake, "0-7");
    put(&fake, "/proc/self/cgroup", "0::/pod\n");
    put(&fake, "/sys/fs/cgroup/pod/pids.max", "max\n");
    assert_true(limits_shard_count(fake.root, &limit) >= 8);
    put(&fake, "/sys/fs/cgroup/pod/pids.max", "32\n");
    assert_in_range(limits_shard_count(fake.root, &limit), 2, 7);
    assert_non_null(strstr(limit, "threads"));
    put(&fake, "/sys/fs/cgroup/memory.max", "20000000\n");
    assert_int_equal(limits_shard_count(fake.root, &limit), 1);
    assert_non_null(strstr(limit, "memory"));
    remove_fake(&fake);
}

int
main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(lists_are_understood_or_refused),
        cmocka_unit_test(whole_cores_come_first),
        cmocka_unit_test(only_the_cpuset_is_used),
        cmocka_unit_test(a_machine_without_the_files_has_one_node),
        cmocka_unit_test(nonsense_counts_as_absent),
        cmocka_unit_test(shards_fit_the_limits_of_the_cgroup),
        cmocka_unit_test(the_smallest_quota_counts),
        cmocka_unit_test(the_limit_of_the_address_space_counts),
        cmocka_unit_test(the_address_space_is_the_largest_gap),
        cmocka_unit_test(the_firmware_tells_a_virtual_machine),
        cmocka_unit_test(the_smallest_memory_limit_counts),
        cmocka_unit_test(the_soft_limit_and_the_kernels_memory_count),
        cmocka_unit_test(only_allowed_processors_count_as_idle),
        cmocka_unit_test(a_node_without_processors_is_memory_only),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
