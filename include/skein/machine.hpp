// SPDX-License-Identifier: Apache-2.0
#ifndef SKEIN_MACHINE_HPP
#define SKEIN_MACHINE_HPP

// A replicated state machine whose commands, replies, rows and records are C++ values, which
// skein/node.hpp runs. The types are those of skein/json.hpp, and a struct needs SKEIN_FIELDS.
//
//     struct Deposit {
//         std::string account;
//         uint64_t cents;
//         SKEIN_FIELDS(account, cents)
//     };
//
//     struct Bank : skein::machine<> {
//         static constexpr const char *name = "bank";
//         using commands = skein::one_of<Deposit>;
//         skein::table<std::string, uint64_t> balances{this, "balances"};
//
//         uint64_t apply(const Deposit &deposit)
//         {
//             uint64_t cents = balances.get(deposit.account).value_or(0) + deposit.cents;
//             balances.put(deposit.account, cents);
//             return cents;
//         }
//     };
//
// The object is constructed anew for each call, so all state is in its tables. Its functions must
// be deterministic and must not wait, as in skein/replica.h.
//
// **Exceptions.** One that leaves `apply` undoes the command and its records. The caller gets an
// http_error or a call_error as it was thrown, so those are the way to refuse a command. Any other
// is logged, and becomes a call_error with -ENOTRECOVERABLE. An exception in `migrate`, and a
// std::bad_alloc in any function that changes the state, end the process as skein_crash does.
//
// **Changing the types.** Names are stored, so fields, enumerators, alternatives, commands and
// tables may be reordered and added, and an integer may be widened. Older data has zero or no value
// in a new field, so an enum's value 0 and a variant's first alternative must stay. A node refuses
// to start after any other change, such as a renamed, removed or retyped field. To rename only the
// C++ name, use SKEIN_NAMED_FIELDS, SKEIN_NAMED_ENUMERATORS or `skein_name`.
//
// While a node runs an older version, a request that uses a new name waits. Put a new field of a
// row to use only because of such a command, or under a new edition. A replica that still meets a
// field which it does not know halts, instead of dropping the field.

#include "skein/detail/keys.hpp"
#include "skein/skein.hpp"

#pragma GCC diagnostic push
#pragma GCC diagnostic ignored "-Wshadow"
#include "skein/feed.h"
#include "skein/machine.h"
#include "skein/process.h"
#include "skein/table.h"
#pragma GCC diagnostic pop

namespace skein {

// The value of a table that needs only its keys.
struct none {
    SKEIN_FIELDS()
};

class migration;

namespace detail {

template <class Machine> struct callbacks;

inline std::string_view view_of(skein_bytes bytes)
{
    return {reinterpret_cast<const char *>(bytes.data), bytes.count};
}

struct owned_bytes : immovable {
    skein_bytes bytes{};
    ~owned_bytes() { skein_bytes_unref(&bytes); }
};

// Other replicas may be able to read the data, so a command that went on without it, or that was
// undone, would make them differ.
[[noreturn]] inline void fail_to_read(const std::string &what, const json_error &error, bool writes)
{
    std::string text = "cannot read " + what + ": " + error.what() + "; run a version that can";
    if (writes)
        skein_crash(text.c_str());
    throw std::runtime_error(text);
}

// What a machine's tables share during one call.
class machine_base : immovable {
public:
    // Log time, in milliseconds since 1970. In a query it is that of the last write, which can be
    // of any age. It is 0 in next_timer_ms.
    uint64_t now_ms() const { return command_.time_ms; }
    // As skein_command_edition. A version that changes a rule keeps the old one for lower editions.
    uint16_t edition_in_force() const { return skein_command_edition(); }
    // The C form of the running command.
    const skein_command &command() const { return command_; }

private:
    friend class table_base;
    template <class Machine> friend struct callbacks;

    skein_table *state_ = nullptr;
    skein_command command_{};
    bool writes_ = false;
    const class table_base *tables_ = nullptr;
};

class table_base : immovable {
public:
    const char *name() const { return name_; }

protected:
    using describer = void(schema &out, const std::string &path);
    using visitor = void(void *arg, std::string_view key, std::string_view value);

    table_base(machine_base *owner, const char *table_name, describer *describe)
        : owner_(owner), name_(table_name), describe_(describe),
          next_(std::exchange(owner->tables_, this))
    {
    }

    skein_table *state() const { return owner_->state_; }

    bool get_text(const row_key &key, owned_bytes &out_text) const
    {
        return found(skein_table_get(state(), key.data(), key.size(), &out_text.bytes));
    }

    void put_text(const row_key &key, std::string_view text)
    {
        check(skein_table_write(state(), key.data(), key.size(), text.data(), text.size()));
    }

    void put_value(const row_key &key, writer *write, const void *value)
    {
        json_text text;
        write(&text.out, nullptr, value, zeros::omitted);
        put_text(key, text.view());
    }

    void read_text(std::string_view text, reader *read, void *out_value) const
    {
        try {
            read_placed(text.data(), parse_value(text), json_source::stored, nullptr, read,
                        out_value);
        } catch (const json_error &error) {
            fail(error);
        }
    }

    [[noreturn]] void fail(const json_error &error) const
    {
        fail_to_read(std::string("a row of ") + name_, error, owner_->writes_);
    }

    // Visits up to `limit` rows that begin with `prefix`, from the key `first` on.
    void visit(const std::string &prefix, const std::string &first, size_t limit, visitor *fn,
               void *arg) const
    {
        const std::string &start = std::max(prefix, first);
        handle<skein_table_cursor, skein_table_cursor_close> cursor(
            skein_table_cursor_open(state(), start.data(), start.size()));
        skein_bytes key, value;
        for (; limit > 0 && found(skein_table_cursor_next(cursor.get(), &key, &value)) &&
               view_of(key).substr(0, prefix.size()) == prefix;
             limit--)
            fn(arg, view_of(key), view_of(value));
    }

    static bool found(int rc) { return rc != -SKEIN_ENOTFOUND && check(rc) >= 0; }

private:
    template <class Machine> friend struct callbacks;

    machine_base *owner_;
    const char *name_;
    describer *describe_;
    const table_base *next_;
};

} // namespace detail

// Ordered rows, as a member of a machine. Key is an integer, a std::string, or a struct of those,
// which sorts in the order of its SKEIN_FIELDS. A std::tuple gives the same bytes, but only the
// names of a struct let a node refuse a version in which two parts of one type have changed places.
// With partitions, a row is routed by the part of its key that has the index RoutingPart.
template <class Key, class Value, size_t RoutingPart = 0> class table : public detail::table_base {
public:
    using key_type = Key;
    using value_type = Value;
    using row = std::pair<Key, Value>;
    using codec = detail::key_codec<Key, RoutingPart>;

    // The name, of up to 100 bytes, is stored with each row. It is borrowed, like a literal.
    table(detail::machine_base *owner, const char *table_name)
        : table_base(owner, table_name, describe)
    {
    }

    std::optional<Value> get(const Key &key) const
    {
        detail::owned_bytes text;
        if (!get_text(codec::whole(name(), key), text))
            return std::nullopt;
        Value value{};
        read_value(detail::view_of(text.bytes), value);
        return value;
    }

    void put(const Key &key, const Value &value = {})
    {
        if constexpr (is_number) {
            char text[24];
            const char *end = std::to_chars(text, text + sizeof text, value).ptr;
            put_text(codec::whole(name(), key), {text, static_cast<size_t>(end - text)});
        } else {
            put_value(codec::whole(name(), key), detail::write_any<Value>, std::addressof(value));
        }
    }

    // Returns whether there was such a row.
    bool remove(const Key &key)
    {
        const detail::row_key bytes = codec::whole(name(), key);
        return found(skein_table_remove(state(), bytes.data(), bytes.size()));
    }

    // Copies the first `limit` rows whose keys begin with the parts `prefix`, in the keys' order.
    template <class... Parts> std::vector<row> scan(size_t limit, const Parts &...prefix) const
    {
        return collect(codec::prefix(name(), prefix...), "", limit);
    }

    // The same for the rows after `key`, such as the last one of an earlier scan.
    template <class... Parts>
    std::vector<row> scan_after(const Key &key, size_t limit, const Parts &...prefix) const
    {
        return collect(codec::prefix(name(), prefix...), codec::write(name(), key) + '\0', limit);
    }

    template <class... Parts> std::optional<row> first(const Parts &...prefix) const
    {
        std::optional<row> found_row;
        target into{*this, &found_row};
        visit(codec::prefix(name(), prefix...), "", 1, keep_first, &into);
        return found_row;
    }

private:
    friend class migration;

    static void describe(detail::schema &out, const std::string &path)
    {
        if (path.size() > sizeof "table" + 100)
            throw std::invalid_argument("the name " + path + " is too long");
        codec::describe(out, path);
        out.add<Value>(path + ".value");
        codec::describe_names(out, path.c_str() + std::strlen("table."));
    }

    // The digits of these need no writer and no parser of JSON.
    static constexpr bool is_number = std::is_same_v<Value, int64_t> ||
                                      std::is_same_v<Value, uint64_t> ||
                                      std::is_same_v<Value, int32_t> ||
                                      std::is_same_v<Value, uint32_t>;

    void read_value(std::string_view text, Value &out_value) const
    {
        if constexpr (is_number)
            if (detail::parse_all(text, out_value))
                return;
        read_text(text, detail::read_any<Value>, std::addressof(out_value));
    }

    void read_row(std::string_view key, std::string_view value, row &out_row) const
    {
        try {
            out_row.first = codec::read(key);
        } catch (const json_error &error) {
            fail(error);
        }
        read_value(value, out_row.second);
    }

    // The argument of these two visitors.
    struct target {
        const table &owner;
        void *rows;
    };

    static void keep_first(void *arg, std::string_view key, std::string_view value)
    {
        const target &into = *static_cast<target *>(arg);
        into.owner.read_row(key, value, static_cast<std::optional<row> *>(into.rows)->emplace());
    }

    static void keep_all(void *arg, std::string_view key, std::string_view value)
    {
        const target &into = *static_cast<target *>(arg);
        into.owner.read_row(key, value, static_cast<std::vector<row> *>(into.rows)->emplace_back());
    }

    std::vector<row> collect(const std::string &prefix, const std::string &from, size_t limit) const
    {
        std::vector<row> rows;
        target into{*this, &rows};
        visit(prefix, from, limit, keep_all, &into);
        return rows;
    }
};

// One step of a migration, as in skein/machine.h.
class migration : detail::immovable {
public:
    // The edition that has come into force.
    uint16_t edition() const { return edition_; }

    // The rows of `from` among the 256 of this step, as they are now. Further steps follow until
    // all rows were visited, including some that are written meanwhile. Without a call, none
    // follow.
    template <class Table> std::vector<typename Table::row> rows(const Table &from)
    {
        if (!std::exchange(has_keys_, true))
            detail::check(skein_table_migrate(state_, step_, next_, add_key, &keys_));
        const std::string prefix = Table::codec::prefix(from.name());
        std::vector<typename Table::row> found;
        for (const std::string &key : keys_)
            if (key.compare(0, prefix.size(), prefix) == 0)
                for (auto &one : from.collect(key, "", 1))
                    found.push_back(std::move(one));
        return found;
    }

private:
    template <class Machine> friend struct detail::callbacks;

    migration(skein_table *state, uint16_t number, const skein_command *step, skein_reply *next)
        : state_(state), edition_(number), step_(step), next_(next)
    {
    }

    static void add_key(void *keys, skein_bytes key, skein_bytes) noexcept
    {
        static_cast<std::vector<std::string> *>(keys)->emplace_back(detail::view_of(key));
    }

    skein_table *state_;
    uint16_t edition_;
    const skein_command *step_;
    skein_reply *next_;
    bool has_keys_ = false;
    std::vector<std::string> keys_;
};

// The base of a machine, whose feed has records of the type Record. The machine declares `name`,
// `commands` and `Reply apply(const Command &)` for each of those, and may hide the members below.
// A command or a query that needs a new edition says so, and then waits for it:
//
//     static constexpr uint16_t skein_edition = 2;
template <class Record = void> class machine : public detail::machine_base {
public:
    using record = Record;
    using defaults = machine;

    // Each has a function `Answer query(const Query &) const`.
    using queries = one_of<>;
    void query() const = delete;

    // What the machine sends to the service's handlers, through a skein::outbox.
    using messages = one_of<>;

    // As in skein_machine_ops and skein_machine_extras.
    static constexpr uint16_t edition = 1, feed_edition = 1, outbox_edition = 0;
    // Instead of records, the feed can have the changed rows of one table, as in &Bank::balances.
    static constexpr std::nullptr_t feed_rows = nullptr;

    // With this, the service can be partitioned. It returns a string or an integer for each command
    // and each query of node::read. Those may use only the rows that have it as their routing part.
    template <class Request> static std::nullptr_t routing_key(const Request &) { return nullptr; }

    // The log time at which on_timer next has work, or UINT64_MAX. on_timer runs like a command on
    // all rows of a partition, and is repeated until that time lies in the future.
    uint64_t next_timer_ms() const { return UINT64_MAX; }
    void on_timer() {}

    // Changes the rows for a new edition. Commands run between its steps.
    void migrate(migration &) {}

    // In `apply` and on_timer, adds a record to the feed. Followers select keys by their prefix.
    template <class Same = Record> void emit(std::string_view key, const Same &value)
    {
        static_assert(std::is_same_v<Same, Record>, "the record is not that of machine<Record>");
        const std::string text = detail::to_stored(value, detail::zeros::kept);
        detail::check(skein_feed_emit(key.data(), key.size(), text.data(), text.size()));
    }
};

} // namespace skein

#include "skein/detail/callbacks.hpp"

#endif
