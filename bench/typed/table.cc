// SPDX-License-Identifier: Apache-2.0
// The CPU time of put and get on 100,000 numbers, in a typed table within one command, and in a
// std::map, and in the bare table below it. It prints the nanoseconds of each, and takes the flags
// of one node.
#include <algorithm>
#include <cstring>
#include <ctime>
#include <map>
#include <random>
#include <vector>

#include "skein/node.hpp"
#include "skein/node_cluster.h"

namespace {

constexpr uint64_t row_count = 100000;
volatile uint64_t sink;

double cpu_ns()
{
    timespec now;
    clock_gettime(CLOCK_THREAD_CPUTIME_ID, &now);
    return 1e9 * static_cast<double>(now.tv_sec) + static_cast<double>(now.tv_nsec);
}

template <class F> void print_best(const char *name, const char *order, const std::vector<uint32_t> &keys, F fn)
{
    double best_ns = HUGE_VAL;
    for (int turn = 0; turn < 5; turn++) {
        const double begun_ns = cpu_ns();
        for (uint32_t key : keys)
            fn(key);
        best_ns = std::min(best_ns, cpu_ns() - begun_ns);
    }
    std::printf("%s-%s %.1f\n", name, order, best_ns / row_count);
}

// The first turn of `put` adds the rows, so the best turn replaces them. In the order of adding, a
// std::map reads its nodes in the order of their addresses, so a shuffled order is measured too.
template <class F> void print_best(const char *name, F fn)
{
    std::vector<uint32_t> keys(row_count);
    for (uint64_t i = 0; i < row_count; i++)
        keys[i] = static_cast<uint32_t>(i * 7919 % row_count);
    print_best(name, "strided", keys, fn);
    std::shuffle(keys.begin(), keys.end(), std::mt19937_64(row_count));
    print_best(name, "shuffled", keys, fn);
}

struct Measure {
    SKEIN_FIELDS()
};

struct Numbers : skein::machine<> {
    static constexpr const char *name = "numbers";
    using commands = skein::one_of<Measure>;
    skein::table<uint64_t, uint64_t> numbers{this, "numbers"};

    void apply(const Measure &)
    {
        print_best("put", [&](uint64_t key) { numbers.put(key, key); });
        print_best("get", [&](uint64_t key) { sink = numbers.get(key).value(); });
    }
};

// The least that a typed table can cost: its ordered table, with no encoding and no undo log.
void measure_bare_table()
{
    skein_table *table;
    skein::detail::check(skein_table_open(&table, nullptr, nullptr));
    char row[17] = "numbers\0P";
    auto key_of = [&](uint64_t key) {
        const uint64_t big_endian = __builtin_bswap64(key);
        std::memcpy(row + 9, &big_endian, sizeof big_endian);
        return row;
    };
    print_best("bare-put", [&](uint64_t key) {
        skein::detail::check(skein_table_write(table, key_of(key), sizeof row, &key, sizeof key));
    });
    print_best("bare-get", [&](uint64_t key) {
        skein::detail::check(skein_table_read(table, key_of(key), sizeof row, &key, sizeof key));
        sink = key;
    });
    skein_table_close(table);
}

int argument_count;

int run(void *arguments)
{
    measure_bare_table();
    skein::service<Numbers> service;
    char why[SKEIN_WHY_BYTES_MAX];
    skein_node *node;
    if (skein_node_open(&node, &service.options, argument_count, static_cast<char **>(arguments), why) < 0)
        return std::fprintf(stderr, "%s\n", why), 1;
    for (skein_node_view view{}; !view.leads;)
        skein::detail::check(skein_node_wait_view(node, &view, SKEIN_NEVER));
    skein::node<Numbers>(node).write(Measure{});
    skein_node_close(node);
    return 0;
}

} // namespace

int main(int argc, char **argv)
{
    std::map<uint64_t, uint64_t> numbers;
    print_best("map-put", [&](uint64_t key) { numbers[key] = key; });
    print_best("map-get", [&](uint64_t key) { sink = numbers.at(key); });
    skein_runtime_options options{};
    options.shard_count = 1;
    options.stall_ns = SKEIN_NEVER;
    argument_count = argc - 1;
    int status = 1;
    return skein_runtime_run(&options, run, argv + 1, &status, nullptr) < 0 ? 1 : status;
}
