// SPDX-License-Identifier: Apache-2.0
// A service on skein/node.hpp with one node and one shard, and its feed. The peer of `write` and
// `read` is a machine in C, which stores the command's bytes as they are. The words are the kind of
// the value, which has SIZE bytes, and the node's flags. The other cases count rows or followers.
#include "bench/wide/turns.h"
#include "skein/node.hpp"
#include "skein/node_cluster.h"

namespace {

constexpr size_t client_count = 16;

struct Note {
    std::string text;
    std::vector<std::byte> bytes;
    SKEIN_FIELDS(text, bytes)
};
struct Put {
    uint64_t id;
    Note note;
    SKEIN_FIELDS(id, note)
};
struct Announce {
    uint64_t first, count;
    SKEIN_FIELDS(first, count)
};
struct Get {
    uint64_t id;
    SKEIN_FIELDS(id)
};
struct List {
    uint64_t count;
    SKEIN_FIELDS(count)
};

std::string key_of(uint64_t user) { return "users/" + std::to_string(user) + "/"; }

struct Notes : skein::machine<uint64_t> {
    static constexpr const char *name = "notes";
    using commands = skein::one_of<Put, Announce>;
    using queries = skein::one_of<Get, List>;
    skein::table<uint64_t, Note> notes{this, "notes"};

    void apply(const Put &put) { notes.put(put.id, put.note); }
    void apply(const Announce &range)
    {
        for (uint64_t user = range.first; user < range.first + range.count; user++)
            emit(key_of(user), user);
    }
    Note query(const Get &get) const { return notes.get(get.id).value(); }
    std::vector<Note> query(const List &list) const
    {
        std::vector<Note> all;
        for (auto &row : notes.scan(list.count))
            all.push_back(std::move(row.second));
        return all;
    }
};

using Node = skein::node<Notes>;

skein_node *open_node(const skein_node_options &options)
{
    char why[SKEIN_WHY_BYTES_MAX];
    skein_node *node;
    skein_node_view view{};
    if (skein_node_open(&node, &options, 3, wide_words + 1, why) < 0)
        wide_fail(why, 0);
    while (!view.leads)
        wide_check(skein_node_wait_view(node, &view, SKEIN_NEVER));
    return node;
}

Node open_service()
{
    static skein::service<Notes> service;
    return Node(open_node(service.options));
}

template <class F> void at_once(size_t count, F fn)
{
    auto call = [](void *arg, size_t index) { return (*static_cast<F *>(arg))(index), 0; };
    wide_check(skein_for_each(count, client_count, call, &fn));
}

// Each case writes before it reads.
template <class Write, class Read> void use_values(Write write, Read read)
{
    at_once(client_count, write);
    while (std::string_view(wide_name) == "write" && wide_next(client_count))
        at_once(client_count, write);
    while (wide_next(client_count))
        at_once(client_count, read);
}

void typed_values()
{
    const std::string_view kind = wide_words[0];
    const Node node = open_service();
    Put put{};
    while (kind != "bytes" && put.note.text.size() < wide_size)
        put.note.text += kind == "ASCII" ? "a few more" : "ещё да";
    if (auto *noise = reinterpret_cast<std::byte *>(wide_noise(wide_size)); kind == "bytes")
        put.note.bytes.assign(noise, noise + wide_size);
    use_values([&](size_t id) { put.id = id, node.write(put); },
               [&](size_t id) { wide_sink = node.read(Get{id}).text.size(); });
}

// The first byte of a command or a query is its key.
void plain_values()
{
    static skein_machine_ops machine{};
    skein_node_options options = SKEIN_NODE_OPTIONS_INIT;
    machine.name = "notes";
    machine.apply = [](void *table, const skein_command *put, skein_reply *) {
        skein_table_write(static_cast<skein_table *>(table), put->data, 1, put->data, put->count);
    };
    machine.query = [](void *table, const skein_command *get, skein_reply *reply) {
        skein_bytes value;
        wide_check(skein_table_get(static_cast<skein_table *>(table), get->data, 1, &value));
        skein_reply_put(reply, value.data, value.count);
        skein_bytes_unref(&value);
    };
    options.machine = &machine;
    skein_node *node = open_node(options);
    char *values = wide_noise(client_count + wide_size);
    std::iota(values, values + client_count, 0);
    auto submit = [&](size_t id, bool writes) {
        skein_partition_request request{};
        skein_bytes reply;
        request.write = writes;
        request.command = values + id;
        request.command_bytes = writes ? wide_size : 1;
        wide_check(skein_node_request(node, &request, &reply, SKEIN_NEVER));
        skein_bytes_unref(&reply);
    };
    use_values([&](size_t id) { submit(id, true); }, [&](size_t id) { submit(id, false); });
}

void list()
{
    const Node node = open_service();
    at_once(wide_size, [&](size_t id) { node.write(Put{id, {"a note of a usual length", {}}}); });
    while (wide_next(wide_size))
        wide_require(node.read(List{wide_size}).size() == wide_size);
}

// With `fan-out` every follower gets each record, and with `prefixes` only one does.
void followers()
{
    const bool has_own_prefix = std::string_view(wide_name) == "prefixes";
    const Node node = open_service();
    const std::string start = node.follow().cursor();
    std::vector<skein::follower<Notes>> all;
    for (size_t user = 0; user < wide_size; user++)
        all.push_back(node.follow(start, has_own_prefix ? key_of(user) : ""));
    while (has_own_prefix && wide_next(1)) {
        const uint64_t user = uint64_t(random()) % wide_size;
        node.write(Announce{user, 1});
        wide_require(all[user].next()->value == user);
    }
    while (wide_next(wide_size)) {
        node.write(Announce{0, 1});
        for (auto &follower : all)
            wide_sink = follower.next()->value;
    }
}

void catch_up()
{
    const Node node = open_service();
    const std::string start = node.follow().cursor();
    node.write(Announce{0, wide_size});
    while (wide_next(wide_size)) {
        auto follower = node.follow(start);
        for (uint64_t user = 0; user < wide_size; user++)
            wide_require(follower.next()->value == user);
    }
}

// As a client that polls, or a follower in Rust, does for each change. Another follower has seen
// SIZE single writes by then.
void resume()
{
    const Node node = open_service();
    auto follower = node.follow();
    std::string cursor;
    for (uint64_t user = 0; user < wide_size; user++) {
        cursor = follower.cursor();
        node.write(Announce{user, 1});
        wide_require(follower.next()->value == user);
    }
    while (wide_next(1))
        wide_require(node.follow(cursor).next()->value == wide_size - 1);
}

} // namespace

const wide_case wide_cases[] = {{"write", typed_values, plain_values, 1, true},
                                {"read", typed_values, plain_values, 1, true},
                                {"list", list, nullptr, 1},
                                {"fan-out", followers, nullptr, 1},
                                {"prefixes", followers, nullptr, 1},
                                {"catch-up", catch_up, nullptr, 1},
                                {"resume", resume, nullptr, 1},
                                {}};
