// SPDX-License-Identifier: Apache-2.0
// Goal: a service on skein/node.hpp keeps its values and their order, no exception leaves half a
// command behind, and no change of its types makes a node misread what another version has written.
//
//     cpp_service_test stored_sample.txt
#include "skein/node.hpp"

#include <map>

#pragma GCC diagnostic push
#pragma GCC diagnostic ignored "-Wshadow"
#include "skein/file.h"
#include "skein/sim.h"
#include "skein/sim_http.h"
#include "skein/timer.h"
#pragma GCC diagnostic pop

#define EXPECT(...) expect((__VA_ARGS__), #__VA_ARGS__, __LINE__)
#define THROWN(...) thrown_by([&] { (void)(__VA_ARGS__); })

namespace {

using std::optional, std::string;

int failure_count;

void expect(bool holds, const char *condition, int line)
{
    if (!holds)
        std::printf("line %d: %s\n", line, condition);
    failure_count += !holds;
}

bool has(const string &text, const char *part) { return text.find(part) != text.npos; }

string thrown_by(const std::function<void()> &fn)
{
    try {
        fn();
    } catch (const skein::http_error &error) {
        return std::to_string(error.status()) + " " + error.what();
    } catch (const skein::call_error &error) {
        return skein_error_name(error.code()) + string(" ") + error.what();
    } catch (const std::exception &error) {
        return error.what();
    }
    return "nothing";
}

void pause_ms(uint64_t ms) { (void)!skein_sleep(skein_deadline_in(ms * SKEIN_MS)); }

// ---- a machine with all features ----

struct Job {
    string id;
    int32_t rank = 0;
    uint64_t due_ms = 0;
    SKEIN_FIELDS(id, rank, due_ms)
};

struct Add {
    string queue, id;
    int32_t rank = 0;
    optional<uint32_t> life_ms = {};
    string mistake = "";
    SKEIN_FIELDS(queue, id, rank, life_ms, mistake)
};

struct Take {
    string queue;
    SKEIN_FIELDS(queue)
};

struct List {
    string queue;
    optional<Job> after = {};
    SKEIN_FIELDS(queue, after)
};

struct Count {
    string queue = "";
    SKEIN_FIELDS()
    SKEIN_UNSTORED_FIELDS(queue)
};

struct Event {
    string id;
    int32_t rank;
    SKEIN_FIELDS(id, rank)
};

template <class Record> struct Queues : skein::machine<Record> {
    static constexpr const char *name = "queues";
    using commands = skein::one_of<Add, Take>;
    using queries = skein::one_of<List, Count>;
    skein::table<std::tuple<string, int32_t, string>, Job> jobs{this, "jobs"};
    skein::table<std::tuple<uint64_t, string, int32_t, string>, skein::none, 1> timers{this,
                                                                                       "timers"};

    template <class Request> static string routing_key(const Request &r) { return r.queue; }

    void apply(const Add &add)
    {
        const Job job{add.id, add.rank, add.life_ms ? this->now_ms() + *add.life_ms : 0};
        jobs.put({add.queue, add.rank, add.id}, job);
        if (add.life_ms)
            timers.put({job.due_ms, add.queue, add.rank, add.id});
        if constexpr (!std::is_void_v<Record>)
            this->emit(add.queue + "/" + add.id, {add.id, add.rank});
        if (add.mistake == "refuse")
            throw skein::http_error(409, "not today");
        if (add.mistake == "bug")
            (void)add.life_ms.value();
        if (add.mistake == "json")
            skein::from_json<int>("x");
        if (add.mistake == "bytes")
            jobs.put({add.queue, 0, ""}, {"\xff"});
        if (add.mistake == "stray")
            jobs.put({"other", 0, ""}, job);
    }

    optional<Job> apply(const Take &take)
    {
        auto row = jobs.first(take.queue);
        if (!row)
            return {};
        jobs.remove(row->first);
        return row->second;
    }

    std::vector<string> query(const List &list) const
    {
        std::vector<string> ids;
        const Job from = list.after.value_or(Job{"", INT32_MIN});
        for (const auto &row : jobs.scan_after({list.queue, from.rank, from.id}, 3, list.queue))
            ids.push_back(std::get<2>(row.first));
        return ids;
    }

    size_t query(const Count &) const { return jobs.scan(SIZE_MAX).size(); }

    uint64_t next_timer_ms() const
    {
        auto row = timers.first();
        return row ? std::get<0>(row->first) : UINT64_MAX;
    }

    void on_timer()
    {
        for (const auto &[key, nothing] : timers.scan(100)) {
            const auto &[due_ms, queue, rank, id] = key;
            if (due_ms <= this->now_ms() && timers.remove(key))
                jobs.remove({queue, rank, id});
        }
    }
};

// ---- the stored format ----

struct Tree {
    bool flag = false;
    int8_t small = 0;
    double real = 0;
    uint32_t tries = 5;
    string text;
    std::vector<std::byte> bytes;
    std::chrono::time_point<std::chrono::system_clock, std::chrono::milliseconds> at;
    optional<uint64_t> maybe;
    std::map<string, std::vector<optional<int16_t>>> lists;
    skein::raw_json extra;
    std::vector<Tree> children;
    SKEIN_FIELDS(flag, small, real, tries, text, bytes, at, maybe, lists, extra, children)
};

string escaped(const string &bytes)
{
    string text;
    for (unsigned char c : bytes)
        text += c < ' ' || c > '~' ? "<" + std::to_string(c) + ">" : string(1, char(c));
    return text + "\n";
}

// The sample must never change, because logs and backups hold such bytes.
void the_format_is_that_of_the_sample(const char *path)
{
    using namespace skein::detail;
    Tree tree{true, -8, 0.1, 0, "é\n", {std::byte{255}}, {}, 0, {{"a", {1, {}}}}, {"[1]"}, {}};
    tree.at += std::chrono::milliseconds(1800000000250);
    tree.children.emplace_back();
    using codec = key_codec<std::tuple<int32_t, string, uint64_t>, 1>;
    const string key = codec::write("trees", {-2, string("a\0b", 3), 258}), value = to_stored(tree);
    schema types;
    types.add<Tree>("command.Tree");
    codec::describe(types, "table.trees");
    const string made = escaped(key) + value + "\n" + to_stored(Event{"a", 0}, zeros::kept) + "\n" +
                        escaped("3:a b " + to_stored(Take{"a b"}, zeros::omitted, "Take")) +
                        failure{0, 409, "not today", ""}.to_reply() + "\n" + types.text();
    string sample(4096, '\0');
    FILE *file = std::fopen(path, "r");
    sample.resize(std::fread(sample.data(), 1, sample.size(), file));
    std::fclose(file);
    EXPECT(made == sample);
    if (made != sample)
        std::printf("%s", made.c_str());
    EXPECT(to_stored(parse_json<Tree>(value, json_source::stored)) == value);
    EXPECT(codec::read(key) == std::tuple(-2, string("a\0b", 3), 258u));
    for (size_t count = 0; count < 1000; count++) {
        string text(count, 'a');
        EXPECT(to_stored(text) == '"' + text + '"');
        if (count < 17)
            EXPECT(has(THROWN(to_stored(text + "\xc3" + string(16 - count, 'a'))), "not UTF-8"));
    }
    EXPECT(to_stored(string("\xef\xbf\xbd")) == "\"\xef\xbf\xbd\""); // U+FFFD itself is text
    for (std::vector<std::byte> bytes, again; bytes.size() < 300;) {
        string text = to_stored(bytes);
        EXPECT(parse_json<decltype(bytes)>(text, json_source::stored) == bytes);
        EXPECT(!parse_bytes(text.substr(1, text.size() - 2).insert(bytes.size() / 2, "\x80***"), again));
        bytes.push_back(std::byte(bytes.size() * 37));
    }
    std::vector<std::byte> hex;
    EXPECT(parse_bytes("\\x00ff7a", hex) && to_stored(hex) == "\"AP96\"");
    EXPECT(!parse_bytes("\\x00f", hex) && !parse_bytes("\\x0g00", hex) && !parse_bytes("QUJDR", hex));
    const void *routing;
    EXPECT(skein_key_of_row(key.data(), key.size(), &routing) == 4 && !memcmp(routing, "a\0\377b", 4));
    EXPECT(key_codec<string, 0>::read(key_codec<string, 0>::write("t", string(300, 0))) == string(300, 0));

    EXPECT(
        has(THROWN(parse_json<Job>(R"({"prio":1})", json_source::stored)), "unknown field prio"));
    EXPECT(has(THROWN(parse_json<Job>(R"({"rank":"1"})", json_source::stored)), "rank must be"));
    EXPECT(parse_json<Job>(R"({"prio":1,"rank":2})", json_source::reply).rank == 2);
    EXPECT(has(THROWN(key_codec<std::tuple<uint32_t, string, uint64_t>, 1>::read(key)),
               "another type"));
    EXPECT(has(THROWN(key_codec<std::tuple<int32_t, string>, 1>::read(key)), "more parts"));
    tree.real = NAN;
    EXPECT(THROWN(to_stored(tree)) == "EINVALID real is not a finite number");
    EXPECT(has(THROWN(types.add<Job>("command.Tree")), "used twice"));
}

// ---- simulated machines ----

struct site {
    skein_sim *sim;
    uint32_t number;
    skein_node *node = nullptr;
    std::vector<string> words = {};
    char why[SKEIN_WHY_BYTES_MAX] = "";

    // Returns the reason for a refusal, or "".
    string open(const skein_node_options &options, uint32_t node_count, const string &flags = "")
    {
        close();
        words = {"--preset=testing", "--data=a", "--allow-plaintext", "--peers=1=10.0.0.1:7101",
                 "--node=" + std::to_string(number)};
        if (node_count == 2)
            words[3] += ",2=10.0.0.2:7101";
        for (const string &flag : skein::detail::split_names(flags))
            words.push_back(flag);
        std::vector<char *> argv;
        for (string &word : words)
            argv.push_back(word.data());
        int rc = skein_node_open(&node, &options, int(argv.size()), argv.data(), why);
        return rc < 0 ? why : "";
    }

    void close() { skein_node_close(std::exchange(node, nullptr)); }
};

// Node 1 runs the script. Node 2 runs the version in `peer_wanted`.
void (*script)(site &);
const skein_node_options *peer_wanted, *peer_running;
bool is_done;

void run_peer(const skein_node_options &options)
{
    for (peer_wanted = &options; peer_running != peer_wanted;)
        pause_ms(20);
}

int node_main(skein_sim *sim, uint32_t number, void *)
{
    site own{sim, number};
    if (number == 1) {
        const string thrown = THROWN(script(own));
        if (thrown != "nothing")
            skein_sim_fail(sim, "%s", thrown.c_str());
        is_done = true;
    }
    for (;; pause_ms(20)) {
        if (number == 2 && peer_running != peer_wanted) {
            EXPECT(own.open(*peer_wanted, 2) == "");
            peer_running = peer_wanted;
        }
    }
}

// Returns why the run has failed, or "".
string simulate(void (*fn)(site &), uint32_t node_count = 1)
{
    script = fn;
    peer_wanted = peer_running = nullptr;
    is_done = false;
    skein_sim_options options{};
    options.seed = 1;
    options.node_count = node_count;
    options.shard_count = 2;
    options.faults_ns = 1;
    options.time_ns_max = 300 * SKEIN_SECOND;
    options.node_main = node_main;
    options.workload_main = [](skein_sim *, void *) {
        while (!is_done)
            pause_ms(100);
        return 0;
    };
    skein_sim_result result;
    EXPECT(skein_sim_run(&options, &result) == 0);
    return result.why;
}

void passes(void (*fn)(site &), uint32_t node_count = 1)
{
    const string why = simulate(fn, node_count);
    expect(why.empty(), why.c_str(), __LINE__);
}

void await_partitions(site &own, uint32_t count)
{
    skein_partitions_status status{};
    while (skein_partitions_list(skein_node_partitions(own.node), &status, nullptr, 0,
                                 SKEIN_NEVER) < 0 ||
           status.partition_count < count || !status.settled)
        pause_ms(50);
}

using ids = std::vector<string>;

void commands_are_whole_and_rows_are_ordered(site &own)
{
    skein::service<Queues<void>> service;
    EXPECT(own.open(service.options, 1) == "");
    skein::node<Queues<void>> node(own.node);
    const string odd("q\0", 2);
    for (const Add &add : {Add{"q", "b", 300},
                           {"q", "a", 300},
                           {"q", "c", -1},
                           {"q", "d", 2},
                           {odd, "e"},
                           {"qq", "f"},
                           {"", "g"}})
        node.write(add);
    EXPECT(node.read(List{"q"}) == ids{"c", "d", "a"});
    EXPECT(node.read(List{"q", Job{"a", 300}}) == ids{"b"});

    EXPECT(THROWN(node.write(Add{"q", "x", 0, {}, "refuse"})) == "409 not today");
    EXPECT(
        has(THROWN(node.write(Add{"q", "x", 0, {}, "bug"})), "ENOTRECOVERABLE apply has thrown"));
    EXPECT(has(THROWN(node.write(Add{"q", "x", 0, {}, "json"})), "ENOTRECOVERABLE"));
    EXPECT(has(THROWN(node.write(Add{"q", "x", 0, {}, "bytes"})), "EINVALID id is not UTF-8"));
    EXPECT(has(THROWN(node.write(Add{"q", "x", 0, {}, "stray"})), "EINVALID"));
    EXPECT(has(THROWN(node.write(Add{"q", "\xc3"})), "EINVALID id is not UTF-8"));
    EXPECT(node.read_all(Count{}) == std::vector<size_t>{7});

    EXPECT(skein_command_undo() == -SKEIN_EINVALID);

    const uint64_t session = node.open_session(60000);
    for (int i = 0; i < 2; i++) {
        EXPECT(node.write_once(session, 1, Take{"q"})->id == "c");
        EXPECT(THROWN(node.write_once(session, 2, Add{"q", "x", 0, {}, "refuse"})) ==
               "409 not today");
    }
    node.close_session(session);
    EXPECT(has(THROWN(node.write_once(session, 3, Take{"q"})), "ESESSION"));

    // The rows and their timers follow their queues into the partitions.
    for (char c = 'a'; c < 'i'; c++)
        node.write(Add{string(1, c), "brief", 0, 20000});
    EXPECT(own.open(service.options, 1, "--partitions=3") == "");
    await_partitions(own, 3);
    node = skein::node<Queues<void>>(own.node);
    auto count = [&] {
        const std::vector<size_t> counts = node.read_all(Count{});
        return counts.size() == 3 ? counts[0] + counts[1] + counts[2] : 0;
    };
    EXPECT(count() == 14);
    pause_ms(21000);
    EXPECT(count() == 6);
    EXPECT(0 == skein::on_shard(1, [&] {
               EXPECT(node.write(Take{odd})->id == "e" && node.write(Take{""})->id == "g");
               EXPECT(!node.write(Take{""}));
           }));
    own.close();
}

// ---- versions ----

struct Get {
    SKEIN_FIELDS()
};

template <class Row> struct Put {
    static constexpr const char *skein_name = "Put";
    Row row;
    SKEIN_FIELDS(row)
};

struct Clear {
    SKEIN_FIELDS()
};

template <class Row, class Commands = skein::one_of<Put<Row>, Clear>, class Key = uint32_t>
struct Version : skein::machine<> {
    static constexpr const char *name = "versions";
    using commands = Commands;
    using queries = skein::one_of<Get>;
    skein::table<Key, Row> rows{this, "rows"};

    void apply(const Put<Row> &put) { rows.put({}, put.row); }
    bool apply(const Clear &) { return rows.get({}) && rows.remove({}); }
    string query(const Get &) const { return skein::to_json(rows.get({})); }
};

struct First {
    string text;
    uint16_t number;
    SKEIN_FIELDS(text, number)
};

struct Second {
    optional<bool> flag;
    uint32_t number;
    string renamed;
    uint32_t added = 0;
    SKEIN_NAMED_FIELDS("flag, number, text, added", flag, number, renamed, added)
};

using first = Version<First>;
using second = Version<Second, skein::one_of<Clear, Put<Second>>>;

skein::service<first> old;
skein::service<second> next;

// The reason for which the first version's directory is refused, with one part of the schema
// changed.
string refusal(site &own, const string &part, const char *replacement)
{
    skein::service<first> service;
    string schema = service.extras.schema;
    schema.replace(schema.find(part), part.size(), replacement);
    service.extras.schema = schema.c_str();
    const string why = own.open(service.options, 1);
    own.close();
    return why;
}

struct Initialized {
    string text;
    uint16_t number, tries = 5;
    SKEIN_FIELDS(text, number, tries)
};

void a_misreading_version_is_refused(site &own)
{
    EXPECT(own.open(old.options, 1) == "");
    skein::node<first>(own.node).write(Put<First>{{"abcd", 7}});
    own.close();
    EXPECT(has(refusal(own, "value.text", "value.name"), "lacks table.rows.value.text"));
    EXPECT(has(refusal(own, "command.Put.row.text text\n", ""), "lacks command.Put.row.text"));
    EXPECT(has(refusal(own, "command.Clear", "command.Wipe"), "lacks command.Clear"));
    EXPECT(has(refusal(own, "value.text text", "value.text bytes"),
               R"(was "text" and is now "bytes")"));
    EXPECT(has(refusal(own, "value.text text", "value.text optional text"), "is now"));
    EXPECT(has(refusal(own, "value.number uint16", "value.number int16"), "is now"));
    EXPECT(has(refusal(own, "key.0 uint32", "key.0 text"), "table.rows.key.0 was"));
    EXPECT(has(refusal(own, "answer.Get text", "answer.Get bool"), "answer.Get was"));
    EXPECT(refusal(own, "query.Get struct\nanswer.Get text\n", "") == "");
    skein::service<Version<Initialized>> initialized;
    EXPECT(has(own.open(initialized.options, 1), "row.tries has an initializer"));

    EXPECT(own.open(next.options, 1) == "");
    EXPECT(skein::node<second>(own.node).read(Get{}) ==
           R"({"flag":null,"number":7,"text":"abcd","added":0})");
    EXPECT(has(own.open(old.options, 1), "would misread the data"));
}

void a_snapshot_with_other_tables_is_refused(site &own)
{
    EXPECT(own.open(old.options, 1) == "");
    skein::node<first>(own.node).write(Put<First>{{"a", 1}});
    own.close();
    // As in a restored directory, only the checkpoint tells what was stored.
    EXPECT(skein_file_unlink("a/versions", 0) == 0);
    EXPECT(refusal(own, "table.rows.key ", "table.other.key ") != "");
    EXPECT(refusal(own, "key.0 uint32", "key.0 text") != "");
    EXPECT(refusal(own, "1 parts", "2 parts") != "");
    EXPECT(own.open(next.options, 1) == "");
    EXPECT(has(skein::node<second>(own.node).read(Get{}), R"("text":"a")"));
    own.close();
}

struct Debt {
    string from, to;
    SKEIN_FIELDS(from, to)
};

struct Credit {
    string from, to;
    SKEIN_FIELDS(to, from)
};

struct Debts : first {
    skein::table<Debt, uint32_t> owed{this, "owed"};

    void apply(const Put<First> &put) { owed.put({"ann", put.row.text}, put.row.number); }
    bool apply(const Clear &) { return owed.first("ann")->first.to == "bob"; }
};

template <class Key> struct Rekeyed : first {
    skein::table<Key, uint32_t> owed{this, "owed"};
};

void the_parts_of_a_key_keep_their_order(site &own)
{
    skein::service<Rekeyed<std::tuple<string, string>>> unnamed;
    skein::service<Debts> named;
    skein::service<Rekeyed<Credit>> swapped;
    EXPECT(own.open(unnamed.options, 1) == "");
    skein::node<first>(own.node).write(Clear{});
    EXPECT(own.open(named.options, 1) == "");
    skein::node<Debts>(own.node).write(Put<First>{{"bob", 7}});
    EXPECT(has(own.open(swapped.options, 1), R"(part.owed.from was "at 0" and is now "at 1")"));
    EXPECT(has(own.open(unnamed.options, 1), "lacks part.owed.from"));
    // As in a restored directory, only the checkpoint tells what was stored.
    EXPECT(skein_file_unlink("a/versions", 0) == 0);
    EXPECT(own.open(swapped.options, 1) != "");
    EXPECT(own.open(named.options, 1) == "");
    EXPECT(skein::node<Debts>(own.node).write(Clear{}));
    own.close();
}

void a_tuple_keeps_the_order_of_its_types(site &own)
{
    skein::service<Rekeyed<std::tuple<int64_t, uint64_t>>> stored;
    skein::service<Rekeyed<std::tuple<uint64_t, int64_t>>> swapped;
    EXPECT(own.open(stored.options, 1) == "");
    skein::node<first>(own.node).write(Clear{});
    EXPECT(has(own.open(swapped.options, 1), "keep the order"));
    EXPECT(skein_file_unlink("a/versions", 0) == 0);
    EXPECT(own.open(swapped.options, 1) != "");
    EXPECT(own.open(stored.options, 1) == "");
    own.close();
}

// Without the file `versions`, as after a restore, the stored field itself stops the older program.
void an_unknown_field_halts_the_replica(site &own)
{
    EXPECT(own.open(next.options, 1) == "");
    skein::node<second>(own.node).write(Put<Second>{{true, 1, "a"}});
    own.close();
    EXPECT(skein_file_unlink("a/versions", 0) == 0);
    EXPECT(own.open(old.options, 1) == "");
    const skein::node<first> node(own.node);
    EXPECT(has(THROWN(node.read(Get{})), "ENOTRECOVERABLE"));
    node.write(Clear{});
    own.close();
}

struct Stamp {
    static constexpr uint16_t skein_edition = 2;
    SKEIN_FIELDS()
};

struct third : second {
    static constexpr uint16_t edition = 2;
    using commands = skein::one_of<Stamp, Clear, Put<Second>>;
    using second::apply;

    // Fills the table beyond one step of a migration.
    uint32_t apply(const Stamp &)
    {
        for (uint32_t key = 1; key <= 600; key++)
            rows.put(key, {});
        return edition_in_force();
    }
};

struct fourth : third {
    static constexpr uint16_t edition = 3;

    void migrate(skein::migration &step)
    {
        if (step.edition() == 3)
            for (auto &[key, row] : step.rows(rows))
                rows.put(key, {row.flag, row.number, row.renamed, row.added + 1});
    }

    string query(const Get &) const
    {
        uint32_t sum = 0;
        for (const auto &row : rows.scan(SIZE_MAX))
            sum += row.second.added;
        return std::to_string(sum);
    }
};

skein::service<third> later;
skein::service<fourth> last;

void new_names_wait_for_the_upgrade(site &own)
{
    const string flags = "--command-timeout-ms=4000";
    run_peer(old.options);
    EXPECT(own.open(old.options, 2, flags) == "");
    const uint64_t session = skein::node<first>(own.node).open_session(600000);
    skein::node<first>(own.node).write_once(session, 1, Put<First>{{"a", 1}});

    EXPECT(own.open(next.options, 2, flags) == "");
    auto put = [&](Second row) {
        return THROWN(skein::node<second>(own.node).write(Put<Second>{row}));
    };
    EXPECT(put({{}, 65535, "b"}) == "nothing");
    skein::node<second>(own.node).write_once(session, 1, Put<Second>{{{}, 1, "a"}});
    EXPECT(has(put({false, 1, "c"}), "EFORMAT"));
    EXPECT(has(put({{}, 65536, "c"}), "EFORMAT"));
    EXPECT(0 == skein::on_shard(1, [&] { EXPECT(has(put({{}, 1, "c", 1}), "EFORMAT")); }));
    const string unknown = R"({"Stamp":{}})";
    const skein_partition_request request{
        nullptr, unknown.data(), 0, unknown.size(), true, {}, 0, 0, 0, {}};
    EXPECT(skein_node_wait_understood(own.node, &request, 1, 0) == -SKEIN_EFORMAT);
    // Until the last node is upgraded, the others can go back.
    EXPECT(own.open(old.options, 2, flags) == "");
    EXPECT(skein::node<first>(own.node).read(Get{}) == R"({"text":"b","number":65535})");

    EXPECT(own.open(later.options, 2, flags) == "");
    run_peer(next.options);
    EXPECT(put({true, 65536, "d", 1}) == "nothing");
    EXPECT(has(THROWN(skein::node<third>(own.node).write(Stamp{})), "EFORMAT"));
    run_peer(later.options);
    EXPECT(skein::node<third>(own.node).write(Stamp{}) == 2);

    EXPECT(own.open(last.options, 2, flags) == "");
    run_peer(last.options);
    pause_ms(5000);
    EXPECT(skein::node<fourth>(own.node).read(Get{}) == "602");
}

// ---- ports ----

struct Served {
    explicit Served(int first_count) : count(first_count) {}
    int count;
};

void routes_and_messages_reach_the_machine(site &own)
{
    using machine = Queues<void>;
    skein::service<machine> service;
    service.on_each_shard<Served>(100);
    service.routes().route("POST", "/jobs", [](skein_http_exchange *x) {
        skein::node<machine>().write(skein::body<Add>(x));
        return skein::reply(x, 201, skein::shard_state<Served>().count);
    });
    service.on_message<skein::one_of<Take, Add>>([](const auto &message) {
        skein::shard_state<Served>().count++;
        return skein::node<machine>().write(message);
    });
    EXPECT(own.open(service.options, 1, "--listen=127.0.0.1:80 --messaging=tcp://127.0.0.1:70") ==
           "");
    auto post = [](const Add &add) {
        const string body = skein::to_json(add);
        const skein_http_field type{"content-type", "application/json"};
        const skein_http_request request{
            "POST", "http://127.0.0.1/jobs", &type, 1, body.data(), body.size(), false, nullptr,
            {}};
        char reply[100];
        const int status = skein_sim_fetch(&request, reply, sizeof reply);
        return std::to_string(status) + " " + reply;
    };
    EXPECT(skein::node<machine>(own.node).read(List{"q"}).empty());
    EXPECT(post({"q", "a"}) == "201 100");
    EXPECT(post({"q", "b", 0, {}, "refuse"}) == R"(409 {"error":"not today"})");
    EXPECT(has(post({"q", "b", 0, {}, "bug"}), "500 "));

    skein::msg_socket socket(SKEIN_MSG_REQ);
    socket.connect("tcp://127.0.0.1:70");
    auto ask = [&](const char *json) {
        return THROWN(socket.request<void>(skein::raw_json{json}));
    };
    socket.request<void>(skein::named(Add{"q", "c"}));
    EXPECT(socket.request<Job>(skein::named(Take{"q"})).id == "a");
    EXPECT(ask(R"({"Take": {"queue": "q", "later": 1}})") == "nothing");
    EXPECT(!socket.request<optional<Job>>(skein::named(Take{"q"})));
    EXPECT(skein::shard_state<Served>().count == 104);
    EXPECT(ask(R"({"Take": {}})") == "EREMOTEIO Take.queue is missing (line 1, column 10)");
    EXPECT(has(ask(R"({"List": {"queue": "q"}})"), "one of: Take Add"));
    EXPECT(has(ask(R"({"Take": {"queue": "q"}, "Add": {}})"), "whose only key"));
    EXPECT(THROWN(socket.request<void>(skein::named(Add{"q", "d", 0, {}, "refuse"}))) ==
           "EREMOTEIO 409 not today");
    own.close();
}

void sockets_carry_values(site &)
{
    skein::msg_socket server(SKEIN_MSG_REP), client(SKEIN_MSG_REQ), pub(SKEIN_MSG_PUB),
        sub(SKEIN_MSG_SUB), push(SKEIN_MSG_PUSH), pull(SKEIN_MSG_PULL);
    EXPECT(has(THROWN(server.listen("nonsense://")), "nonsense"));
    server.listen("tcp://127.0.0.1:71");
    client.connect("tcp://127.0.0.1:71");
    skein::scope fibers;
    fibers.spawn("serve", [&] {
        return server.serve<Event>([](const Event &event, const skein_msg &message) {
            if (event.rank < 0)
                throw std::runtime_error("a secret");
            if (event.rank >= 400)
                throw skein::http_error(event.rank, "no");
            return Event{event.id, event.rank + (message.peer != 0)};
        });
    });
    EXPECT(client.request<Event>(Event{"a", 1}).rank == 2);
    const string thrown = THROWN(client.request<Event>(Event{"a", -1}));
    EXPECT(has(thrown, "EREMOTEIO") && !has(thrown, "secret"));
    auto code_of = [&](const auto &message) {
        try {
            client.request<void>(message);
        } catch (const skein::remote_error &error) {
            return std::pair(error.remote_code(), error.is_temporary());
        }
        return std::pair(0, false);
    };
    EXPECT(code_of(7) == std::pair(-SKEIN_EINVALID, false));
    EXPECT(code_of(Event{"a", 403}) == std::pair(-SKEIN_EREFUSED, false));
    EXPECT(code_of(Event{"a", 503}) == std::pair(-SKEIN_EBUSY, true));

    pub.listen("tcp://127.0.0.1:72");
    sub.connect("tcp://127.0.0.1:72");
    sub.subscribe("jobs");
    EXPECT(skein_msg_wait_subscribers(pub.get(), "jobs", 4, 1, SKEIN_NEVER) == 0);
    pub.publish("jobs", Event{"b", 2});
    EXPECT(sub.recv<Event>().id == "b");

    pull.listen("tcp://127.0.0.1:73");
    push.connect("tcp://127.0.0.1:73");
    push.send(Take{"q"});
    EXPECT(THROWN(pull.recv<Event>()) == "id is missing (line 1, column 1)");
    EXPECT(has(THROWN(pull.recv<Event>(skein_deadline_in(SKEIN_MS))), "ETIMEDOUT"));
}

// ---- feeds ----

// The data of the events that arrive within a second.
string events_at(const string &path)
{
    const string url = "http://127.0.0.1" + path;
    skein_http_request request{};
    request.url = url.c_str();
    string all;
    char id[256] = "";
    auto add = [](void *arg, const skein_http_event *event) {
        *static_cast<string *>(arg) += event->data;
    };
    const int status =
        skein_sim_follow(&request, id, sizeof id, add, &all, skein_deadline_in(SKEIN_SECOND));
    return status == 200 ? all : std::to_string(status);
}

template <class Machine> int stream_queue(skein_http_exchange *x)
{
    return skein::node<Machine>().stream(x, skein::query(x, "cursor"), skein::param(x, "prefix"));
}

void records_follow_a_cursor(site &own)
{
    using machine = Queues<Event>;
    skein::service<machine> service;
    service.routes().route("GET", "/:prefix", stream_queue<machine>);
    EXPECT(own.open(service.options, 1, "--listen=127.0.0.1:80 --partitions=2") == "");
    await_partitions(own, 2);
    const skein::node<machine> node(own.node);
    string listed, read, written;
    node.write(Add{"q", "early"});
    EXPECT(node.read_all(Count{}, &listed).size() == 2);
    skein::follower<machine> live = node.follow();
    node.write(Add{"q", "a"}, {&written});
    EXPECT(THROWN(node.write(Add{"q", "undone", 0, {}, "refuse"})) == "409 not today");
    node.write(Add{"r", "other"});
    EXPECT(node.read(List{"q"}, {&read}) == ids{"a", "early"});
    node.write(Add{"q", "b", 2});
    node.wait(written);

    auto drain = [](skein::follower<machine> &&changes) {
        ids found;
        while (auto change = changes.next(skein_deadline_in(SKEIN_SECOND)))
            found.push_back(change->key + " " + change->value.id);
        return found;
    };
    EXPECT(drain(node.follow(listed, "q/")) == ids{"q/a a", "q/b b"});
    EXPECT(drain(node.follow(written, "q/")) == ids{"q/b b"});
    EXPECT(drain(node.follow(read, "q/")) == ids{"q/b b"});
    EXPECT(live.next() && drain(node.follow(live.cursor())).size() == 2);
    EXPECT(drain(skein::follower<machine>(std::move(live))).size() == 2);
    EXPECT(has(THROWN(node.follow("?")), "EINVALID"));
    EXPECT(events_at("/q?cursor=" + listed) == R"({"id":"a","rank":0}{"id":"b","rank":2})");
    own.close();
}

struct WithRows : Queues<void> {
    static constexpr auto feed_rows = &WithRows::jobs;
    skein::table<string, skein::none> similar{this, "jobs_taken"};
    skein::table<string, Tree> trees{this, "trees"};
    skein::table<Debt, uint32_t> owed{this, "owed"};

    using Queues::apply;
    optional<Job> apply(const Take &take)
    {
        similar.put(take.queue);
        return Queues::apply(take);
    }
};

void a_table_emits_its_rows(site &own)
{
    skein::service<WithRows> service;
    service.routes().route("GET", "/:prefix", stream_queue<WithRows>);
    EXPECT(own.open(service.options, 1, "--listen=127.0.0.1:80") == "");
    const skein::node<WithRows> node(own.node);
    string cursor;
    node.write(Add{"qq", "early"}, {&cursor});
    node.write(Add{"qq", "other", 0, 60000});
    node.write(Add{"q", "a", -3});
    node.write(Take{"q"});
    EXPECT(node.follow(cursor).next()->value.id == "other");
    {
        auto changes = node.follow(cursor, "q", -3);
        auto added = changes.next(), removed = changes.next();
        EXPECT(added->key == std::tuple("q", -3, "a") && added->value.rank == -3);
        EXPECT(!added->is_removed && removed->is_removed && removed->key == added->key);
    }
    EXPECT(events_at("/q?cursor=" + cursor) ==
           R"({"key":["q",-3,"a"],"value":{"id":"a","rank":-3,"due_ms":0}})"
           R"({"key":["q",-3,"a"],"removed":true})");

    // No other table is emitted, although its name begins with that of the chosen one.
    skein_feed *all = nullptr;
    skein_feed_record record;
    int count = 0;
    EXPECT(skein_feed_open(&all, own.node, "", 0, cursor.c_str(), SKEIN_NEVER) == 0);
    while (skein_feed_next(all, &record, skein_deadline_in(SKEIN_SECOND)) == 0)
        count++;
    skein_feed_close(all);
    EXPECT(count == 3);
    own.close();
}

// ---- loading a backup ----

// Takes one step of `skein backup load`, and returns the status and reply. Without a key, the value
// is the whole body.
string load(const char *step, const string &key = "", const string &value = "")
{
    const string url = string("http://127.0.0.1:81/api/v1/backup/") + step;
    string body = key.empty() ? value : "";
    for (const string &part : {key, value})
        if (!key.empty())
            body += string{char(part.size()), char(part.size() >> 8), 0, 0} + part;
    const skein_http_field type{"content-type", "application/octet-stream"};
    skein_http_request request{};
    request.method = "PUT";
    request.url = url.c_str();
    request.headers = &type;
    request.header_count = 1;
    request.body = body.data();
    request.body_bytes = body.size();
    char reply[500];
    const int status = skein_sim_fetch(&request, reply, sizeof reply);
    return std::to_string(status) + " " + reply;
}

void a_load_checks_the_rows_and_ends_all_cursors(site &own)
{
    skein::service<WithRows> service;
    EXPECT(own.open(service.options, 1, "--partitions=2, --http=81") == "");
    await_partitions(own, 2);
    const skein::node<WithRows> node(own.node);
    using codec = decltype(WithRows::jobs)::codec;
    const string key = codec::write("jobs", {"q", 0, "a"}), row = R"({"id":"a","rank":-1})";
    string cursor;
    node.read_all(Count{}, &cursor);
    EXPECT(has(load("check-empty", "", "part.owed.to at 0\npart.owed.from at 1\n"), "the order"));
    EXPECT(load("check", "", "part.owed.from at 0\npart.owed.to at 1\npart.a.b at 0\n")[0] == '2');
    EXPECT(load("begin")[0] == '2');
    EXPECT(has(load("entries", codec::write("tasks", {"q", 0, "a"}), row), "misread"));
    EXPECT(has(load("entries", codec::write("timers", {"q", 0, "a"}), "{}"), "misread"));
    for (const char *other : {R"({"name":"a"})", R"({"id":7})", R"({"rank":"7"})",
                              R"({"due_ms":-1})", R"({"id":["a"]})", "7", "{", ""})
        expect(has(load("entries", key, other), "misread"), other, __LINE__);
    EXPECT(node.read(List{"q"}).empty() && !node.follow(cursor).next(0));
    Tree tree{true, -8, 0.1, 0, "é", {std::byte{255}}, {}, 0, {{"a", {1, {}}}}, {"[1]"}, {}};
    tree.at += std::chrono::seconds(1);
    for (int depth = 0; depth < 60; depth++) {
        Tree parent;
        parent.children.push_back(std::move(tree));
        tree = std::move(parent);
    }
    EXPECT(load("entries", decltype(WithRows::trees)::codec::write("trees", "q"),
                skein::detail::to_stored(tree))[0] == '2');
    EXPECT(load("entries", key, row)[0] == '2' && load("end")[0] == '2');
    EXPECT(has(THROWN(node.follow(cursor).next()), "ETRIMMED"));
    EXPECT(node.write(Take{"q"})->rank == -1);
    own.close();
}

} // namespace

int main(int, char **argv)
{
    the_format_is_that_of_the_sample(argv[1]);
    passes(commands_are_whole_and_rows_are_ordered);
    passes(a_misreading_version_is_refused);
    passes(a_snapshot_with_other_tables_is_refused);
    passes(the_parts_of_a_key_keep_their_order);
    passes(a_tuple_keeps_the_order_of_its_types);
    passes(routes_and_messages_reach_the_machine);
    passes(sockets_carry_values);
    passes(records_follow_a_cursor);
    passes(a_table_emits_its_rows);
    passes(a_load_checks_the_rows_and_ends_all_cursors);
    passes(new_names_wait_for_the_upgrade, 2);
    EXPECT(has(simulate(an_unknown_field_halts_the_replica), "has the unknown field flag"));
    return failure_count > 0;
}
