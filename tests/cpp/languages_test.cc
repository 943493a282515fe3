// SPDX-License-Identifier: Apache-2.0
// Goal: C and C++ write the same bytes for the same value, and the two versions of one service form
// a cluster, open each other's data and handle each other's messages. languages.c is the other
// side.
#include "skein/node.hpp"

#pragma GCC diagnostic push
#pragma GCC diagnostic ignored "-Wshadow"
#include "skein/node_cluster.h"
#include "skein/sim.h"
#include "skein/timer.h"
#include "skein/typed.h"
#pragma GCC diagnostic pop

#include <map>
#include <random>
#include <set>

extern "C" const char *rewrite_in_c(const char *stored, skein_encoding encoding,
                                    skein_arena *arena);
extern "C" bool understands_in_c(skein_bytes other, skein_bytes own, skein_bytes request);
extern "C" int describe_in_c(skein_typed_setup *setup);
extern "C" int64_t deposit_in_c(skein_node *node, const char *account, int32_t cents);
extern "C" int pay_in_c(skein_node *node, const char *account, int32_t cents);

// What the handlers have seen for each account, and in which languages they have run.
static std::map<std::string, std::string> outside;
static std::set<std::string> handling_languages;

extern "C" void note_outside(const char *language, const char *account, const char *what)
{
    handling_languages.insert(language);
    outside[account] += what;
}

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

// ---- what only C++ has ----

enum class Colour { red, green, blue = 9 };
SKEIN_ENUMERATORS(Colour::red, Colour::green, Colour::blue)

struct Cash {
    int32_t cents = 7;
    SKEIN_FIELDS(cents)
};

struct Kinds {
    Colour colour;
    std::variant<Cash, Point> either;
    std::set<Colour> colours;
    std::array<bool, 2> pair;
    SKEIN_FIELDS(colour, either, colours, pair)
};

struct Forgetful {
    optional<int> first;
    optional<string> second;
    Kinds third;
    optional<Point> fourth;
    vector<bool> fifth;
    string sixth;
    bool forgotten;
    SKEIN_FIELDS(first, second, third, fourth, fifth, sixth)
};

struct Deliberate {
    string stored;
    char scratch[3];
    void *cache;
    SKEIN_FIELDS(stored)
    SKEIN_UNSTORED_FIELDS(scratch, cache)
};

struct Derived : std::monostate {
    string stored;
    SKEIN_FIELDS(stored)
};

using skein::detail::omits_member;
static_assert(omits_member<Forgetful>() && !omits_member<Deliberate>());
static_assert(!omits_member<Derived>() && !omits_member<Tree>() && !omits_member<skein::none>());

string restored(const string &text)
{
    using namespace skein::detail;
    try {
        return to_stored(parse_json<Kinds>(text, json_source::stored));
    } catch (const skein::json_error &error) {
        return string(error.what()).substr(0, string(error.what()).find(" (line"));
    }
}

void further_kinds_are_stored_by_name()
{
    expect_same(restored(R"({"colour":9})"), "colour must be one of: red green blue");
    expect_same(restored(R"({"pair":[true]})"), "pair must be an array of 2 items");
    expect_same(restored(R"({"colours":{}})"), "colours must be an array");
    expect_same(restored(R"({"either":{"Point":{"x":""}}})"),
                "either.Point.x must be an integer from -128 to 127");
    for (string bad : {"{}", "[]", R"({"Card":{}})", R"({"Cash":{},"Point":{}})"})
        expect_same(restored("{\"either\":" + bad + "}"),
                    "either must be an object whose only key is one of: Cash Point");
    expect_same(restored(R"({"colours":["blue","red","blue"]})"), R"({"colours":["red","blue"]})");
    for (string same : {"{}", R"({"colour":"blue","either":{"Point":{}},"pair":[false,true]})"})
        expect_same(restored(same), same);
    expect_same(skein::to_json(Kinds{}),
                R"({"colour":"red","either":{"Cash":{"cents":7}},"colours":[],)"
                R"("pair":[false,false]})");

    // Nodes keep each other's schemas on disk, so these lines must never change.
    skein::detail::schema schema;
    schema.add<Kinds>("k");
    expect_same(schema.text().substr(schema.text().find("k.either")),
                "k.either variant Cash =\nk.either.Cash struct\nk.either.Cash.cents int32 =\n"
                "k.either.Point struct\nk.either.Point.x int8\nk.either.Point.label text\n"
                "k.colours set\nk.colours.* enum red\nk.colours.*.red enumerator\n"
                "k.colours.*.green enumerator\nk.colours.*.blue enumerator\n"
                "k.pair array of 2\nk.pair.* bool\n");

    const string own = "command.K struct\ncommand.K.e variant A\ncommand.K.e.A struct\n"
                       "command.K.s set\ncommand.K.s.* array of 1\ncommand.K.s.*.* bool\n";
    auto understands = [&](const string &other, const string &request) {
        auto view = [](const string &text) { return skein_bytes_static(text.data(), text.size()); };
        return understands_in_c(view(other), view(own + "command.K.e.B struct\n"), view(request));
    };
    expect_same(skein::to_json(vector{understands(own, R"({"K":{"e":{"A":{}},"s":[[true]]}})"),
                                      understands(own, R"({"K":{"e":{"B":{}}}})")}),
                "[true,false]");
}

// ---- one service in both languages ----

struct Deposit {
    string account;
    int32_t cents;
    Colour colour = Colour::red;
    SKEIN_FIELDS(account, cents, colour)
};

struct Statement {
    string account;
    SKEIN_FIELDS(account)
};

struct Entry {
    int32_t cents;
    string account, note;
    SKEIN_FIELDS(cents, account, note)
};

struct Pay {
    string account;
    int32_t cents;
    SKEIN_FIELDS(account, cents)
};

struct Charge {
    string account;
    int32_t cents;
    SKEIN_FIELDS(account, cents)
};

struct Note {
    string account, text;
    SKEIN_FIELDS(account, text)
};

struct Bank : skein::machine<Deposit> {
    static constexpr const char *name = "bank";
    static constexpr uint16_t outbox_edition = 1;
    using commands = skein::one_of<Deposit, Pay>;
    using messages = skein::one_of<Charge, Note>;
    skein::outbox<Bank> outbox;
    using queries = skein::one_of<Statement>;
    skein::table<string, int64_t> totals{this, "totals"};
    skein::table<Entry, Tree, 1> entries{this, "entries"};

    template <class Request> static string routing_key(const Request &any) { return any.account; }

    int64_t apply(const Deposit &deposit)
    {
        Tree tree{};
        tree.whole = totals.get(deposit.account).value_or(0) + deposit.cents;
        tree.text = deposit.account;
        totals.put(deposit.account, tree.whole);
        entries.put({deposit.cents, deposit.account, "in"}, tree);
        emit(deposit.account, deposit);
        return tree.whole < 0 ? throw skein::http_error(409, "too little") : tree.whole;
    }

    void apply(const Pay &pay)
    {
        outbox.send(Deposit{"shop", pay.cents});
        outbox.send(Deposit{pay.account, -5000});
        outbox.schedule("bonus", now_ms() + 200, Deposit{pay.account, 1000});
        outbox.schedule("bonus", now_ms() + 400, Deposit{pay.account, 100});
        outbox.schedule("mistake", 0, Deposit{pay.account, 1000});
        outbox.set_sender(pay.account);
        outbox.cancel("mistake");
        outbox.send(Charge{pay.account, 0});
        outbox.send(Charge{pay.account, pay.cents}, {pay.cents == 0 ? "name" : "", 0, "own"});
        outbox.send(Note{pay.account, "a"});
        outbox.send(Note{pay.account, "b"});
        if (pay.cents > 9)
            throw skein::http_error(402, "Payment Required");
    }

    vector<int32_t> query(const Statement &statement) const
    {
        vector<int32_t> amounts;
        for (int32_t cents = -10; cents <= 10; cents++)
            if (entries.get({cents, statement.account, "in"}))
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
        return skein::node<Bank>(node).write(Deposit{account, cents, Colour::green});
    } catch (const skein::http_error &error) {
        expect_same(error.what(), "too little");
        return -error.status();
    }
}

void transactions_are_whole(const skein::node<Bank> &node)
{
    const string payer = "payer";
    auto move = [&](int32_t cents) -> string {
        try {
            return node.transact([&](auto &attempt) {
                const string before = skein::to_json(attempt.read(Statement{"payee"}));
                attempt.write(Deposit{"payee", cents});
                attempt.write(Deposit{payer, -cents});
                return cents == 3 ? throw std::logic_error("not three") : before;
            });
        } catch (const skein::http_error &error) {
            return std::to_string(error.status()) + " " + error.what();
        } catch (const std::logic_error &error) {
            return error.what();
        }
    };
    const uint64_t session = node.open_session(60000);
    for (int repeat = 0; repeat < 2; repeat++)
        node.transact_once(session, 1, [&](auto &attempt) { attempt.write(Deposit{payer, 5}); });
    expect_same(move(6), "409 too little");
    expect_same(move(3), "not three");
    expect_same(move(4), "[]");
    expect_same(move(1), "[4]");
}

void add_handlers(skein::service<Bank> &service)
{
    service.handle<Charge>([](const skein::delivery<Charge> &charge) {
        const auto &[account, cents] = charge.message;
        if (cents == 0)
            throw skein::call_error(-SKEIN_EREFUSED, "no amount for " + account);
        if (charge.attempt == 1)
            throw std::runtime_error("not yet");
        note_outside("C++", account.c_str(), charge.id.c_str());
        return Deposit{account, cents};
    });
    service.handle_batches<Note>([](const auto &notes) {
        for (const skein::delivery<Note> &note : notes)
            note_outside("C++", note.message.account.c_str(), note.message.text.c_str());
    });
}

int pay_in_cpp(skein_node *node, const char *account, int32_t cents)
{
    try {
        return skein::node<Bank>(node).write(Pay{account, cents}), 0;
    } catch (const skein::http_error &error) {
        return -error.status();
    } catch (const skein::call_error &error) {
        return error.code();
    }
}

bool has_failed(skein_node *node, const string &reason)
{
    char *list = nullptr, why[SKEIN_WHY_BYTES_MAX];
    const int rc = skein_node_manage(node, "list-messages", nullptr, &list, why);
    const bool is_listed = rc == 0 && std::strstr(list, reason.c_str());
    skein_free(list);
    return is_listed;
}

// Only the last payment is kept. It gets the result of its charge and the second bonus.
void messages_arrive(skein_node *node, bool is_c, const string &account, int64_t shop_total)
{
    auto pay = is_c ? pay_in_c : pay_in_cpp;
    const vector<int> results = {pay(node, account.c_str(), 10), pay(node, account.c_str(), 0),
                                 pay(node, account.c_str(), 7)};
    expect_same(skein::to_json(results), skein::to_json(vector{-402, -SKEIN_EINVALID, 0}));
    auto total = [&](const string &name) { return deposit_in_cpp(node, name.c_str(), 0); };
    while (total(account) < 107 || total("shop") < shop_total || outside[account].size() < 5 ||
           !has_failed(node, "no amount for " + account))
        (void)!skein_sleep(skein_deadline_in(100 * SKEIN_MS));
    expect_same(skein::to_json(vector{total(account), total("shop")}),
                skein::to_json(vector<int64_t>{107, shop_total}));
    expect_same(outside[account], "abown");
    while (!has_failed(node, R"x("too little (status 409)","data":"{\"Deposit\":{\"account\":\")x" +
                                 account))
        (void)!skein_sleep(skein_deadline_in(100 * SKEIN_MS));
}

void await_partitions(skein_node *node)
{
    skein_partitions_status status{};
    while (skein_partitions_list(skein_node_partitions(node), &status, nullptr, 0,
                                 skein_deadline_in(SKEIN_SECOND)) < 0 ||
           !status.settled || status.partition_count < 2)
        (void)!skein_sleep(skein_deadline_in(100 * SKEIN_MS));
}

// The simulator compares the replicas' changes, records and replies after each command.
void use_bank(skein_node *node, bool is_c, const char *account, int life)
{
    auto deposit = is_c ? deposit_in_c : deposit_in_cpp;
    const vector<int64_t> totals = {deposit(node, account, 5), deposit(node, account, -2 - life),
                                    deposit(node, account, -9)};
    expect_same(skein::to_json(totals), life == 0 ? "[5,3,-409]" : "[8,5,-409]");
    expect_same(skein::to_json(skein::node<Bank>(node).read(Statement{account})),
                life == 0 ? "[-2,5]" : "[-3,-2,5]");
}

// Each node changes its language for its second life. In two further lives all nodes have the same
// one, so that the handlers of both run, whichever nodes lead.
int node_main(skein_sim *, uint32_t number, void *)
{
    skein::service<Bank> in_cpp;
    in_cpp.options.transaction_edition = 1;
    add_handlers(in_cpp);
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
    for (int life = 0; life < 4; life++) {
        const bool is_c = ((life < 2 ? number : 0) + life) % 2;
        skein_node *node = nullptr;
        char why[SKEIN_WHY_BYTES_MAX] = "";
        if (skein_node_open(&node, is_c ? &in_c.options : &in_cpp.options,
                            static_cast<int>(argv.size()), argv.data(), why) < 0)
            return expect_same(why, ""), 1;
        await_partitions(node);
        if (life < 2)
            use_bank(node, is_c, std::array{"", "ann", "é"}[number - 1], life);
        messages_arrive(node, is_c, "buyer-" + std::to_string(life * node_count + number),
                        7 * node_count * (life + 1));
        if (number == 2 && life == 0)
            transactions_are_whole(skein::node<Bank>(node));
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
        while (arrival_count < 9 * node_count)
            (void)!skein_sleep(skein_deadline_in(100 * SKEIN_MS));
        return skein_sleep(skein_deadline_in(SKEIN_SECOND));
    };
    skein_sim_result result{};
    expect_same(std::to_string(skein_sim_run(&options, &result)) + result.why, "0");
    expect_same(skein::to_json(handling_languages), R"(["C","C++"])");
}

} // namespace

int main()
{
    values_have_the_same_bytes();
    further_kinds_are_stored_by_name();
    both_languages_form_one_cluster();
    return failure_count > 0;
}
