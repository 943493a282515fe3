// SPDX-License-Identifier: Apache-2.0
#ifndef SKEIN_NODE_HPP
#define SKEIN_NODE_HPP

// A whole replicated service in C++: a machine of skein/machine.hpp, the routes of skein/rest.hpp
// and the messages of skein/msg.hpp, in a node of skein/node.h.
//
//     int main(int argc, char **argv)
//     {
//         skein::service<Bank> service;
//         service.routes().route("POST", "/deposits", [](skein_http_exchange *x) {
//             return skein::reply(x, 200, skein::node<Bank>().write(skein::body<Deposit>(x)));
//         });
//         return service.main(argc, argv);
//     }
//
// A call that fails throws a call_error with the code of the C function, which a handler may let
// pass. A request has a time limit, usually --command-timeout-ms, which a skein::deadline can
// shorten.

#include <forward_list>

#include "skein/machine.hpp"
#include "skein/msg.hpp"
#include "skein/observe.hpp"
#include "skein/outbox.hpp"
#include "skein/rest.hpp"

#pragma GCC diagnostic push
#pragma GCC diagnostic ignored "-Wshadow"
#include "skein/token.h"
#include "skein/typed.h"
#pragma GCC diagnostic pop

namespace skein {

struct request_options {
    // Receives the cursor of the state that a read saw, or of a write's own change.
    std::string *out_cursor = nullptr;
    // For a read, as in skein_partition_request.
    skein_read_level level = SKEIN_READ_LINEARIZABLE;
    uint64_t stale_ns = 0;
};

// A record of a feed, whose key is a std::string, or a changed row.
template <class Key, class Value> struct change {
    Key key;
    Value value;
    bool is_removed; // of a row, whose value is then empty
};

namespace detail {

// Returns the reply, which the caller must release.
inline skein_bytes send(const skein_caller &caller, skein_typed_request request,
                        const std::string &text, std::string *out_cursor)
{
    request.text = skein_bytes_static(text.data(), text.size());
    check(skein_typed_submit(&caller, &request, SKEIN_NEVER));
    owned_bytes reply, cursor;
    reply.bytes = request.reply;
    cursor.bytes = request.cursor;
    if (out_cursor)
        *out_cursor = reinterpret_cast<const char *>(cursor.bytes.data);
    return std::exchange(reply.bytes, {});
}

// How the feed of a machine is read. A follower may be older than the node that has emitted.
template <class Machine, bool = callbacks<Machine>::has_rows> struct feed_codec {
    static_assert(callbacks<Machine>::has_records, "the machine has no Record and no feed_rows");
    using item = change<std::string, typename Machine::record>;

    static std::string prefix(std::string_view text = "") { return std::string(text); }
    static item read(const skein_feed_record &record)
    {
        return {std::string(view_of(record.key)),
                parse_json<typename Machine::record>(view_of(record.value), json_source::reply),
                false};
    }
};

template <class Machine> struct feed_codec<Machine, true> {
    using rows = std::decay_t<decltype(std::declval<Machine &>().*Machine::feed_rows)>;
    using item = change<typename rows::key_type, typename rows::value_type>;

    template <class... Parts> static std::string prefix(const Parts &...parts)
    {
        return rows::codec::prefix(callbacks<Machine>::feed_table(), parts...);
    }
    static item read(const skein_feed_record &record)
    {
        item row{rows::codec::read(view_of(record.key)), {}, record.is_removed};
        if (!row.is_removed)
            row.value = parse_json<decltype(row.value)>(view_of(record.value), json_source::reply);
        return row;
    }
    static std::string event(const skein_feed_record &record)
    {
        const item row = read(record);
        json_text text;
        skein_json_object(&text.out, nullptr);
        skein_json_key(&text.out, "key", record.key);
        if (row.is_removed)
            write_json(&text.out, "removed", true);
        else
            write_json(&text.out, "value", row.value);
        skein_json_end(&text.out);
        return text.finish();
    }
};

} // namespace detail

// Throws an http_error with the status 403, unless `token` has `scope` for `key`, as
// skein_token_allows judges it.
inline void require_scope(const skein_token *token, const char *scope, std::string_view key = "")
{
    if (!skein_token_allows(token, scope, key.data(), key.size()))
        throw http_error(403, std::string("the token lacks the scope ") + scope +
                                  (key.empty() ? "" : " for ") + std::string(key));
}

// The same for the token that skein_token_http has accepted.
inline void require_scope(const skein_http_exchange *x, const char *scope,
                          std::string_view key = "")
{
    require_scope(skein_token_of_request(x), scope, key);
}

// The same for the token that skein_token_hook has accepted from the message's sender.
inline void require_scope(const skein_msg &message, const char *scope, std::string_view key = "")
{
    skein_token token;
    require_scope(skein_token_of_peer(message.identity, &token) ? &token : nullptr, scope, key);
}

// Owns a feed of skein/feed.h. It belongs to the shard that opened it.
template <class Machine> class follower {
public:
    explicit follower(skein_feed *opened) : feed_(opened) {}
    skein_feed *get() const { return feed_.get(); }

    // Waits for the next skein::change, and returns nothing at the deadline, or earlier if the last
    // cursor() should be renewed (skein_feed_next). If the follower has fallen too far behind, the
    // call_error has the code -SKEIN_ETRIMMED.
    std::optional<typename detail::feed_codec<Machine>::item>
    next(uint64_t deadline_ns = SKEIN_NEVER)
    {
        skein_feed_record record;
        int rc = skein_feed_next(get(), &record, deadline_ns);
        if (rc == -SKEIN_ETIMEDOUT)
            return std::nullopt;
        detail::check(rc);
        return detail::feed_codec<Machine>::read(record);
    }

    // Where to continue after the last change, on any node.
    std::string cursor() const { return skein_feed_cursor(get()); }

private:
    handle<skein_feed, skein_feed_close> feed_;
};

template <class Machine> class node_transaction;

// Makes requests, in any fiber on any shard. It owns nothing, and is cheap to create.
template <class Machine> class node {
public:
    // By default it is the node whose handler or shard state is running.
    explicit node(skein_node *object = skein_node_current()) : node_(object) {}
    skein_node *get() const { return node_; }

    // Returns what `apply` has returned, or throws what it has thrown. After -SKEIN_EUNKNOWN the
    // command may or may not be applied.
    template <class Command>
    auto write(const Command &command, const request_options &options = {}) const
    {
        return write_once(0, 0, command, options);
    }

    // The same in a session, where it is safe to repeat on any node. Sequences begin at 1.
    template <class Command>
    auto write_once(uint64_t session, uint64_t sequence, const Command &command,
                    const request_options &options = {}) const
    {
        static_assert(detail::is_among<Command, typename Machine::commands>,
                      "the type is not among the machine's commands");
        skein_caller caller = caller_for(options);
        caller.session = session;
        caller.sequence = sequence;
        using Reply = detail::reply_of<Machine, Command>;
        return submit<Reply>(caller, command, true, options.out_cursor);
    }

    // Returns what `query` has returned.
    template <class Query> auto read(const Query &query, const request_options &options = {}) const
    {
        static_assert(detail::is_among<Query, typename Machine::queries>,
                      "the type is not among the machine's queries");
        return submit<detail::answer_of<Machine, Query>>(caller_for(options), query, false,
                                                         options.out_cursor);
    }

    // Returns a std::vector with the answer of each partition. A follower that begins at the cursor
    // gets exactly the changes that the answers lack.
    template <class Query>
    auto read_all(const Query &query, std::string *out_cursor = nullptr) const
    {
        static_assert(detail::is_among<Query, typename Machine::queries>,
                      "the type is not among the machine's queries");
        std::vector<std::string> replies;
        skein_typed_request request{};
        request.edition = detail::edition_of<Query>;
        request.arg = &replies;
        request.visit = [](void *arg, const void *reply, size_t count) noexcept {
            static_cast<decltype(replies) *>(arg)->emplace_back(static_cast<const char *>(reply),
                                                                count);
        };
        detail::send(caller_for({out_cursor}), request, detail::named_text(query), out_cursor);
        std::vector<detail::answer_of<Machine, Query>> answers;
        for (const std::string &text : replies)
            answers.push_back(detail::read_reply<detail::answer_of<Machine, Query>>(text));
        return answers;
    }

    // Runs body(skein::node_transaction<Machine> &) as skein_partitions_transact does, and returns
    // its result. It is run again after a conflict, so it must have no other effects, and must let
    // a call_error pass. An exception drops the writes. Set the service's transaction_edition.
    template <class F> auto transact(F body, uint64_t deadline_ns = SKEIN_NEVER) const
    {
        using Result = std::decay_t<std::invoke_result_t<F &, node_transaction<Machine> &>>;
        if constexpr (std::is_void_v<Result>) {
            transact_once(0, 0, body, deadline_ns);
        } else {
            std::optional<Result> result;
            auto keep = [&](auto &attempt) { result.emplace(body(attempt)); };
            transact_once(0, 0, keep, deadline_ns);
            return std::move(*result);
        }
    }

    // The same in a session, where it is safe to repeat. A repeat has no result to return.
    template <class F>
    void transact_once(uint64_t session, uint64_t sequence, F body,
                       uint64_t deadline_ns = SKEIN_NEVER) const
    {
        static_assert(detail::callbacks<Machine>::is_routed, "transactions need a routing_key");
        std::exception_ptr thrown;
        int thrown_code = 0;
        auto run = [&](const skein_caller *within) noexcept {
            node_transaction<Machine> attempt(*within);
            try {
                body(attempt);
                return thrown_code = 0;
            } catch (const call_error &error) {
                thrown = std::current_exception();
                return thrown_code = error.code();
            } catch (...) {
                thrown = std::current_exception();
                return thrown_code = -SKEIN_EREFUSED;
            }
        };
        auto call = [](skein_caller *within, void *arg) {
            return (*static_cast<decltype(run) *>(arg))(within);
        };
        skein_caller caller = caller_for({});
        caller.session = session;
        caller.sequence = sequence;
        SKEIN_LOCAL_ARENA(arena);
        caller.arena = &arena;
        const int rc = skein_typed_transact(&caller, call, &run, deadline_ns);
        if (caller.status != 0)
            throw http_error(caller.status, caller.refusal, caller.field);
        if (caller.refusal)
            throw call_error(rc, caller.refusal);
        if (rc < 0 && rc == thrown_code)
            std::rethrow_exception(thrown);
        detail::check(rc);
    }

    uint64_t open_session(uint64_t ttl_ms) const
    {
        uint64_t session = 0;
        detail::check(skein_node_session_open(node_, ttl_ms, &session, SKEIN_NEVER));
        return session;
    }
    void close_session(uint64_t session) const
    {
        detail::check(skein_node_session_close(node_, session, SKEIN_NEVER));
    }

    // Follows the feed from `cursor`, or from now on if that is empty. The prefix is the start of
    // the records' keys, or the first parts of the rows' keys.
    template <class... Prefix>
    follower<Machine> follow(const std::string &cursor = "", const Prefix &...prefix) const
    {
        const std::string bytes = detail::feed_codec<Machine>::prefix(prefix...);
        skein_feed *feed = nullptr;
        detail::check(
            skein_feed_open(&feed, node_, bytes.data(), bytes.size(), cursor.c_str(), SKEIN_NEVER));
        return follower<Machine>(feed);
    }

    // The same as server-sent events, with the result of skein_node_stream_feed. An event's data is
    // the record, or for a row {"key": [PARTS], "value": VALUE} or {"key": [PARTS], "removed":
    // true}.
    template <class... Prefix>
    [[nodiscard]] int stream(skein_http_exchange *x, const std::string &cursor = "",
                             const Prefix &...prefix) const
    {
        const std::string bytes = detail::feed_codec<Machine>::prefix(prefix...);
        skein_node_stream_options options = SKEIN_NODE_STREAM_OPTIONS_INIT;
        options.prefix = bytes.data();
        options.prefix_bytes = bytes.size();
        options.cursor = cursor.c_str();
        options.format = [](void *, const skein_feed_record *record, skein_bytes *out_data) {
            if constexpr (detail::callbacks<Machine>::has_rows) {
                return guard("stream", [&] {
                    const std::string text = detail::feed_codec<Machine>::event(*record);
                    return skein_bytes_copy(text.data(), text.size(), out_data);
                });
            } else {
                *out_data = record->value; // a view, which outlasts the event
                return 0;
            }
        };
        return skein_node_stream_feed(node_, x, &options);
    }

    // Waits until this node has caught up with `cursor`, so that all its reads see that write.
    void wait(const std::string &cursor) const
    {
        detail::check(skein_feed_wait(node_, cursor.c_str(), SKEIN_NEVER));
    }

private:
    friend class node_transaction<Machine>;

    skein_caller caller_for(const request_options &options) const
    {
        skein_caller caller{};
        caller.node = node_;
        caller.level = options.level;
        caller.stale_ns = options.stale_ns;
        caller.wants_cursor = options.out_cursor != nullptr;
        return caller;
    }

    template <class Reply, class Request>
    static Reply submit(const skein_caller &caller, const Request &value, bool is_command,
                        std::string *out_cursor = nullptr)
    {
        const detail::encoded_request encoded = detail::encode_request<Machine>(value);
        skein_typed_request request = encoded.view();
        request.is_command = is_command;
        detail::owned_bytes reply;
        reply.bytes = detail::send(caller, request, encoded.text, out_cursor);
        return detail::read_reply<Reply>(detail::view_of(reply.bytes));
    }

    skein_node *node_;
};

// One attempt of node::transact, which is valid within its body.
template <class Machine> class node_transaction : detail::immovable {
public:
    // Returns what `query` has returned. It does not see the transaction's own writes.
    template <class Query> auto read(const Query &query)
    {
        static_assert(detail::is_among<Query, typename Machine::queries>,
                      "the type is not among the machine's queries");
        using Answer = detail::answer_of<Machine, Query>;
        return node<Machine>::template submit<Answer>(caller_, query, false);
    }

    // Adds a command to the commit. If its `apply` throws, the transaction has no effect, and
    // throws as node::write would.
    template <class Command> void write(const Command &command)
    {
        static_assert(detail::is_among<Command, typename Machine::commands>,
                      "the type is not among the machine's commands");
        node<Machine>::template submit<void>(caller_, command, true);
    }

private:
    friend class node<Machine>;

    explicit node_transaction(const skein_caller &caller) : caller_(caller) {}

    const skein_caller &caller_;
};

// The description of a program, which must outlive its node. It fills in the three structs below,
// in which you may set what else you need, except `options.arg`. A name that the machine uses twice
// throws std::invalid_argument.
template <class Machine> class service : detail::immovable {
public:
    skein_node_options options = SKEIN_NODE_OPTIONS_INIT;
    skein_machine_extras extras = SKEIN_MACHINE_EXTRAS_INIT;
    skein_http_server_options http = SKEIN_HTTP_SERVER_OPTIONS_INIT;

    service()
    {
        using callbacks = detail::callbacks<Machine>;
        schema_ = callbacks::describe(typename Machine::commands{}, typename Machine::queries{},
                                      typename Machine::messages{});
        extras.schema = schema_.c_str();
        extras.outbox_edition = Machine::outbox_edition;
        ops_.name = Machine::name;
        ops_.edition = Machine::edition;
        ops_.apply = callbacks::apply;
        ops_.query = callbacks::query;
        if constexpr (callbacks::has_timer) {
            extras.next_timer_ms = callbacks::next_timer_ms;
            extras.timer_command = callbacks::timer_command.data();
            extras.timer_command_bytes = callbacks::timer_command.size();
        }
        if constexpr (callbacks::migrates)
            extras.migrate = callbacks::migrate;
        if constexpr (callbacks::is_routed) {
            extras.routing_key = skein_key_of_row;
            options.key_of = skein_key_of_request;
        }
        if constexpr (callbacks::has_records || callbacks::has_rows)
            extras.feed_edition = Machine::feed_edition;
        if constexpr (callbacks::has_rows) {
            feed_rows_ = detail::feed_codec<Machine>::prefix();
            extras.feed_rows = feed_rows_.c_str();
        }
        options.machine = &ops_;
        options.extras = &extras;
        options.arg = this;
        http = router_.options(nullptr);
        http.name = Machine::name;
        http.on_error = skein_http_errors_as_json;
    }

    // The routes of the port at --listen, which the node has once this is called.
    router &routes()
    {
        options.http = &http;
        return router_;
    }

    // Answers the requests at --messaging, as msg_socket::serve does.
    template <class Message, class F> void on_message(F fn)
    {
        on_message_ = [fn = std::move(fn)](const skein_msg &received, skein_bytes *out_reply) {
            return detail::answer<Message>(fn, received, out_reply);
        };
        options.on_message = [](skein_msg_socket *, const skein_msg *received,
                                skein_bytes *out_reply, void *arg) {
            return static_cast<service *>(arg)->on_message_(*received, out_reply);
        };
    }

    // Gives one of the machine's `messages` its handler, which runs on any shard, as
    // skein/handler.h describes. fn(const skein::delivery<Message> &) returns nothing, or a
    // command, which is applied exactly once. If it throws a call_error with -SKEIN_EREFUSED, the
    // message has failed permanently. After any other exception it is tried again. Only the numbers
    // in `limits` are used.
    template <class Message, class F> void handle(F fn, skein_handler limits = {})
    {
        limits.batch_count = 0;
        add_handler<Message>(limits, [fn = std::move(fn)](const skein_delivery *raw, size_t) {
            const delivery<Message> given = detail::read_delivery<Message>(*raw);
            if constexpr (std::is_void_v<decltype(fn(given))>)
                fn(given);
            else
                detail::put_result<Machine>(*raw, fn(given));
        });
    }

    // The same for an export. fn(const std::vector<skein::delivery<Message>> &) gets up to 256
    // messages by default, in order for each routing key, and returns nothing.
    template <class Message, class F> void handle_batches(F fn, skein_handler limits = {})
    {
        if (limits.batch_count == 0)
            limits.batch_count = SKEIN_EXPORT_BATCH_COUNT;
        add_handler<Message>(limits, [fn = std::move(fn)](const skein_delivery *raw, size_t count) {
            std::vector<delivery<Message>> batch;
            for (size_t i = 0; i < count; i++)
                batch.push_back(detail::read_delivery<Message>(raw[i]));
            static_assert(std::is_void_v<decltype(fn(batch))>, "an export returns nothing");
            fn(std::as_const(batch));
        });
    }

    // Gives each shard a State(args...), as http_main does, which skein::shard_state<State>
    // returns. The arguments are copied.
    template <class State, class... Args> void on_each_shard(Args... args)
    {
        create_ = [args...](skein_scope *background) -> void * {
            return detail::create_state<State>(background, args...);
        };
        options.state_bytes = sizeof(State *);
        options.start_shard = [](void *slot, skein_scope *background, void *arg, char *out_why) {
            return detail::start_state<State>(slot, out_why, [&] {
                return static_cast<State *>(static_cast<service *>(arg)->create_(background));
            });
        };
        options.stop_shard = [](void *slot, void *) { delete *static_cast<State **>(slot); };
    }

    // Adds your own options, whose rows fill `values`. Both are borrowed.
    template <class Settings, size_t Count>
    void settings(Settings &values, const skein_option (&rows)[Count])
    {
        static_assert(std::is_trivially_copyable_v<Settings>, "a text option is a const char *");
        SKEIN_NODE_SETTINGS(options, rows, values);
    }

    // skein_node_main. To run a node in a runtime of your own, pass `options` to skein_node_open.
    int main(int argc, char **argv) { return skein_node_main(&options, argc, argv); }

private:
    template <class Message, class F> void add_handler(skein_handler row, F fn)
    {
        static_assert(detail::is_among<Message, typename Machine::messages>,
                      "the type is not among the machine's messages");
        const std::string name(detail::constant_name<Message>);
        handlings_.emplace_front(detail::handling{name, std::move(fn)});
        row.name = handlings_.front().name.c_str();
        row.run = detail::handling::run;
        row.arg = &handlings_.front();
        handlers_.insert(handlers_.begin(), row);
        options.handlers = handlers_.data();
    }

    std::forward_list<detail::handling> handlings_;
    std::vector<skein_handler> handlers_{skein_handler{}};
    skein_machine_ops ops_{};
    std::string schema_, feed_rows_;
    router router_;
    std::function<int(const skein_msg &, skein_bytes *)> on_message_;
    std::function<void *(skein_scope *)> create_;
};

} // namespace skein

#endif
