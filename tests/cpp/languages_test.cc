// SPDX-License-Identifier: Apache-2.0
// Goal: C and C++ write the same bytes for the same value, and the two versions of one service form
// a cluster and open each other's data. languages.c is the other side.
#include "skein/node.hpp"

#pragma GCC diagnostic push
#pragma GCC diagnostic ignored "-Wshadow"
#include "skein/node_cluster.h"
#include "skein/sim.h"
#include "skein/timer.h"
#include "skein/typed.h"
#pragma GCC diagnostic pop

#include <random>

extern "C" const char *rewrite_in_c(const char *stored, skein_encoding encoding,
                                    skein_arena *arena);
extern "C" int describe_in_c(skein_typed_setup *setup);
extern "C" int64_t deposit_in_c(skein_node *node, const char *account, int32_t cents);

namespace {

using std::optional, std::string, std::vector;
using micros = std::chrono::time_point<std::chrono::system_clock, std::chrono::microseconds>;

int failure_count;

void expect_same(const string &got, const string &wanted)
{
    if (got != wanted && ++failure_count < 10)
        std::printf("got    %s\nwanted %s\n", got.c_str(), wanted.c_str());
}

// ---- values, as in tests/support/shapes.h ----

struct Point {
    int8_t x;
    string label;
    SKEIN_FIELDS(x, label)
};

struct Tree {
    bool flag;
    int64_t whole;
    float ratio;
    double real;
    string text;
    vector<std::byte> blob;
    micros at;
    optional<uint64_t> limit;
    Point origin;
    optional<Point> corner;
    vector<optional<int16_t>> holes;
    vector<Tree> children;
    SKEIN_FIELDS(flag, whole, ratio, real, text, blob, at, limit, origin, corner, holes, children)
};

std::mt19937_64 draw(1);

uint64_t any_number()
{
    const uint64_t shifted = draw() >> draw() % 64;
    return std::array<uint64_t, 6>{0, 0, shifted, -shifted, INT64_MAX, 1ull << 63}[draw() % 6];
}

string any_text()
{
    return std::array{"", "a", "\"\\\n\x1f\x7f/", "é€\xf0\x9f\xa7\xb6"}[draw() % 4];
}

template <class T> T any_real()
{
    T value = NAN;
    while (!std::isfinite(value)) {
        const uint64_t bits = draw() % 2 ? draw() : any_number();
        std::memcpy(&value, &bits, sizeof value);
    }
    return draw() % 3 ? value : static_cast<T>(any_number());
}

Tree any_tree(unsigned depth)
{
    Tree tree{};
    tree.flag = draw() % 2;
    tree.whole = static_cast<int64_t>(any_number());
    tree.ratio = any_real<float>();
    tree.real = any_real<double>();
    tree.text = any_text();
    tree.blob.resize(draw() % 5, static_cast<std::byte>(draw()));
    tree.at = micros(micros::duration(static_cast<int64_t>(any_number())));
    tree.origin = {static_cast<int8_t>(any_number()), any_text()};
    if (draw() % 2)
        tree.limit = any_number();
    if (draw() % 2)
        tree.corner = tree.origin;
    for (uint64_t left = draw() % 3; left > 0; left--)
        tree.holes.push_back(draw() % 2 ? optional(static_cast<int16_t>(any_number()))
                                        : std::nullopt);
    for (uint64_t left = draw() % (depth + 1); left > 0; left--)
        tree.children.push_back(any_tree(depth - 1));
    return tree;
}

void expect_same_bytes(const Tree &tree)
{
    using namespace skein::detail;
    SKEIN_LOCAL_ARENA(arena);
    const string stored = to_stored(tree);
    auto in_c = [&](skein_encoding encoding) -> string {
        const char *text = rewrite_in_c(stored.c_str(), encoding, &arena);
        return text ? text : "an error";
    };
    expect_same(in_c(SKEIN_ENCODING_STORED), stored);
    expect_same(in_c(SKEIN_ENCODING_RECORD), to_stored(tree, zeros::kept));
    expect_same(in_c(SKEIN_ENCODING_JSON), skein::to_json(tree));
}

void values_have_the_same_bytes()
{
    for (int round = 0; round < 1000; round++)
        expect_same_bytes(any_tree(2));
    // The shortest digits are hardest to find at a power of two.
    for (int power = -149; power < 128; power++) {
        Tree tree{};
        tree.ratio = std::ldexp(1.0f, power);
        expect_same_bytes(tree);
    }
}

// ---- one service in both languages ----

struct Deposit {
    string account;
    int32_t cents;
    SKEIN_FIELDS(account, cents)
};

struct Statement {
    string account;
    SKEIN_FIELDS(account)
};

struct Bank : skein::machine<Deposit> {
    static constexpr const char *name = "bank";
    using commands = skein::one_of<Deposit>;
    using queries = skein::one_of<Statement>;
    skein::table<string, int64_t> totals{this, "totals"};
    skein::table<std::tuple<int32_t, string>, Tree, 1> entries{this, "entries"};

    template <class Request> static string routing_key(const Request &any) { return any.account; }

    int64_t apply(const Deposit &deposit)
    {
        Tree tree{};
        tree.whole = totals.get(deposit.account).value_or(0) + deposit.cents;
        tree.text = deposit.account;
        totals.put(deposit.account, tree.whole);
        entries.put({deposit.cents, deposit.account}, tree);
        emit(deposit.account, deposit);
        return tree.whole < 0 ? throw skein::http_error(409, "too little") : tree.whole;
    }

    vector<int32_t> query(const Statement &statement) const
    {
        vector<int32_t> amounts;
        for (int32_t cents = -10; cents <= 10; cents++)
            if (entries.get({cents, statement.account}))
                amounts.push_back(cents);
        return amounts;
    }
};

const unsigned node_count = 3;
unsigned arrival_count;

// Waits until every node has come here for the `nth` time.
void meet(unsigned &nth)
{
    for (arrival_count++, nth++; arrival_count < nth * node_count;)
        (void)!skein_sleep(skein_deadline_in(100 * SKEIN_MS));
}

int64_t deposit_in_cpp(skein_node *node, const char *account, int32_t cents)
{
    try {
        return skein::node<Bank>(node).write(Deposit{account, cents});
    } catch (const skein::http_error &error) {
        expect_same(error.what(), "too little");
        return -error.status();
    }
}

// The simulator compares the replicas' changes, records and replies after each command.
void use_bank(skein_node *node, bool is_c, const char *account, int life)
{
    skein_partitions_status status{};
    while (skein_partitions_list(skein_node_partitions(node), &status, nullptr, 0,
                                 skein_deadline_in(SKEIN_SECOND)) < 0 ||
           !status.settled || status.partition_count < 2)
        (void)!skein_sleep(skein_deadline_in(100 * SKEIN_MS));
    auto deposit = is_c ? deposit_in_c : deposit_in_cpp;
    const vector<int64_t> totals = {deposit(node, account, 5), deposit(node, account, -2 - life),
                                    deposit(node, account, -9)};
    expect_same(skein::to_json(totals), life == 0 ? "[5,3,-409]" : "[8,5,-409]");
    expect_same(skein::to_json(skein::node<Bank>(node).read(Statement{account})),
                life == 0 ? "[-2,5]" : "[-3,-2,5]");
}

// Each node changes its language for its second life.
int node_main(skein_sim *, uint32_t number, void *)
{
    skein::service<Bank> in_cpp;
    skein_typed_setup in_c;
    if (describe_in_c(&in_c) < 0)
        return 1;
    expect_same(in_c.extras.schema, in_cpp.extras.schema);
    string flags[] = {"--node=" + std::to_string(number), "--preset=testing", "--data=data",
                      "--partitions=2", "--allow-plaintext",
                      "--peers=1=10.0.0.1:7101,2=10.0.0.2:7101,3=10.0.0.3:7101"};
    vector<char *> argv;
    for (string &flag : flags)
        argv.push_back(flag.data());
    unsigned nth = 0;
    for (int life = 0; life < 2; life++) {
        const bool is_c = (number + life) % 2;
        skein_node *node = nullptr;
        char why[SKEIN_WHY_BYTES_MAX] = "";
        if (skein_node_open(&node, is_c ? &in_c.options : &in_cpp.options,
                            static_cast<int>(argv.size()), argv.data(), why) < 0)
            return expect_same(why, ""), 1;
        use_bank(node, is_c, std::array{"", "ann", "é"}[number - 1], life);
        meet(nth);
        skein_node_close(node);
        meet(nth);
    }
    skein_typed_deinit(&in_c);
    meet(nth);
    return 0;
}

void both_languages_form_one_cluster()
{
    skein_sim_options options = SKEIN_SIM_OPTIONS_INIT;
    options.seed = 1;
    options.node_count = node_count;
    options.faults_ns = 1;
    options.node_main = [](skein_sim *sim, uint32_t number, void *arg) {
        return node_main(sim, number, arg) != 0 ? 1 : skein_sleep(SKEIN_NEVER);
    };
    options.workload_main = [](skein_sim *, void *) {
        while (arrival_count < 5 * node_count)
            (void)!skein_sleep(skein_deadline_in(100 * SKEIN_MS));
        return skein_sleep(skein_deadline_in(SKEIN_SECOND));
    };
    skein_sim_result result{};
    expect_same(std::to_string(skein_sim_run(&options, &result)) + result.why, "0");
}

} // namespace

int main()
{
    values_have_the_same_bytes();
    both_languages_form_one_cluster();
    return failure_count > 0;
}
