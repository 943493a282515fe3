// SPDX-License-Identifier: Apache-2.0
// Goal: C and C++ write the same bytes for the same value, in every encoding. languages.c is the
// other side.
#include "skein/detail/stored.hpp"
#include "skein/struct.h"

#include <random>

extern "C" const char *rewrite_in_c(const char *stored, skein_encoding encoding,
                                    skein_arena *arena);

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

} // namespace

int main()
{
    values_have_the_same_bytes();
    return failure_count > 0;
}
