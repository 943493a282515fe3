// SPDX-License-Identifier: Apache-2.0
#ifndef SKEIN_DETAIL_CALLBACKS_HPP
#define SKEIN_DETAIL_CALLBACKS_HPP

// A machine of skein/machine.hpp as the callbacks of the C library, which no exception leaves.
// Include skein/node.hpp instead of this file.
//
// A reply is a stored value; nothing, for void; or '!' and a `failure`.

#include "skein/machine.hpp"

namespace skein {
namespace detail {

// An exception on its way to the caller. It is an http_error if it has a status.
struct failure {
    int code, status;
    std::string text, field;
    SKEIN_FIELDS(code, status, text, field)

    std::string to_reply() const { return "!" + to_json(*this); }
};

// Describes the exception that is being handled.
inline failure current_failure(const char *place, bool writes) noexcept
{
    try {
        throw;
    } catch (const http_error &error) {
        return {0, error.status(), error.what(), error.field()};
    } catch (const call_error &error) {
        return {error.code(), 0, error.what(), ""};
    } catch (const std::bad_alloc &) {
        // The other replicas have the memory, and do not undo the command.
        if (writes)
            skein_crash("a state machine has run out of memory");
        return {-SKEIN_ENOMEM, 0, "the query has run out of memory", ""};
    } catch (const std::exception &error) {
        log_exception(place, error.what());
    } catch (...) {
        log_exception(place, "");
    }
    return {-ENOTRECOVERABLE, 0, std::string(place) + " has thrown; see the log", ""};
}

template <class Reply> Reply read_reply(std::string_view text)
{
    if (text.substr(0, 1) == "!") {
        const failure thrown = from_json<failure>(text.substr(1));
        if (thrown.status != 0)
            throw http_error(thrown.status, thrown.text, thrown.field);
        throw call_error(thrown.code, thrown.text);
    }
    if constexpr (!std::is_void_v<Reply>)
        return parse_json<Reply>(text, json_source::reply);
}

template <class Machine, class Command>
using reply_of = std::decay_t<decltype(std::declval<Machine &>().apply(std::declval<Command &>()))>;
template <class Machine, class Query>
using answer_of =
    std::decay_t<decltype(std::declval<const Machine &>().query(std::declval<Query &>()))>;

template <class Machine, class First, class... Rest> constexpr bool routes(one_of<First, Rest...>)
{
    return !std::is_null_pointer_v<decltype(Machine::routing_key(std::declval<const First &>()))>;
}

template <class Machine> struct callbacks {
    using defaults = typename Machine::defaults;
    static constexpr bool is_routed = routes<Machine>(typename Machine::commands{});
    static constexpr bool has_records = !std::is_void_v<typename Machine::record>;
    static constexpr bool has_rows = !std::is_null_pointer_v<decltype(Machine::feed_rows)>;
    static constexpr bool has_timer =
        !std::is_same_v<decltype(&Machine::on_timer), decltype(&defaults::on_timer)>;
    static constexpr bool migrates =
        !std::is_same_v<decltype(&Machine::migrate), decltype(&defaults::migrate)>;
    static constexpr std::string_view timer_command = "timer";

    static_assert(!has_records || !has_rows, "a feed has either records or rows");
    static_assert(
        has_timer !=
            std::is_same_v<decltype(&Machine::next_timer_ms), decltype(&defaults::next_timer_ms)>,
        "timers need both next_timer_ms and on_timer");

    static void attach(machine_base &base, void *state, const skein_command &command, bool writes)
    {
        base.state_ = static_cast<skein_table *>(state);
        base.command_ = command;
        base.writes_ = writes;
    }

    // Not every replica builds the reply, so a failure to do so must not undo the command.
    template <class F> static std::string reply_with(F fn, bool is_wanted, bool writes)
    {
        if constexpr (std::is_void_v<decltype(fn())>) {
            fn();
            return "";
        } else {
            const auto &value = fn();
            try {
                return is_wanted ? to_stored(value) : "";
            } catch (const std::exception &error) {
                const std::string text = std::string("the reply cannot be sent: ") + error.what();
                return failure{writes ? -SKEIN_EUNKNOWN : -ENOTRECOVERABLE, 0, text, ""}.to_reply();
            }
        }
    }

    // Returns fn(request), and tells a request that cannot be read from an error within fn.
    template <class List, class F>
    static std::string decode(const skein_command &command, bool writes, F fn)
    {
        const std::string_view text = view_of(skein_key_skip(command.data, command.count));
        bool is_read = false;
        try {
            return visit_named<std::string>(List{}, text, json_source::stored,
                                            [&](auto &request) {
                                                is_read = true;
                                                return fn(request);
                                            });
        } catch (const json_error &error) {
            if (is_read)
                throw;
            fail_to_read(writes ? "a command" : "a query", error, writes);
        }
    }

    static void apply(void *state, const skein_command *command, skein_reply *out) noexcept
    {
        const bool is_timer =
            timer_command ==
            std::string_view(static_cast<const char *>(command->data), command->count);
        std::string reply;
        try {
            Machine instance;
            attach(instance, state, *command, true);
            if (is_timer)
                return instance.on_timer();
            reply = decode<typename Machine::commands>(*command, true, [&](auto &request) {
                return reply_with([&] { return instance.apply(request); }, out != nullptr, true);
            });
        } catch (...) {
            // Nobody gets a timer's reply, so all its exceptions belong in the log.
            const failure thrown = current_failure(is_timer ? "on_timer" : "apply", true);
            if (is_timer && thrown.code != -ENOTRECOVERABLE)
                log_exception("on_timer", thrown.text.c_str());
            if (skein_command_undo() < 0)
                skein_crash("a command cannot be undone; give the node the service's extras");
            reply = thrown.to_reply();
        }
        skein_reply_put(out, reply.data(), reply.size());
    }

    static void query(void *state, const skein_command *command, skein_reply *out) noexcept
    {
        std::string reply;
        try {
            Machine instance;
            attach(instance, state, *command, false);
            reply = decode<typename Machine::queries>(*command, false, [&](auto &request) {
                return reply_with([&] { return std::as_const(instance).query(request); }, true,
                                  false);
            });
        } catch (...) {
            reply = current_failure("query", false).to_reply();
        }
        skein_reply_put(out, reply.data(), reply.size());
    }

    static uint64_t next_timer_ms(void *state) noexcept
    {
        uint64_t due_ms = UINT64_MAX;
        guard("next_timer_ms", [&] {
            Machine instance;
            attach(instance, state, skein_command{}, false);
            due_ms = std::as_const(instance).next_timer_ms();
        });
        return due_ms;
    }

    // A step cannot be skipped, so the replica halts until a corrected version runs it.
    static void migrate(void *state, uint16_t edition, const skein_command *command,
                        skein_reply *next) noexcept
    {
        int rc = guard("migrate", [&] {
            Machine instance;
            attach(instance, state, *command, true);
            migration step(static_cast<skein_table *>(state), edition, command, next);
            instance.migrate(step);
        });
        if (rc < 0)
            skein_crash("migrate has thrown; see the log, and run a corrected version");
    }

    static const char *feed_table()
    {
        Machine instance;
        return (instance.*Machine::feed_rows).name();
    }

    template <class... Commands, class... Queries>
    static std::string describe(one_of<Commands...>, one_of<Queries...>)
    {
        schema out;
        (out.add<Commands>("command." + std::string(name_of<Commands>())), ...);
        (out.add<reply_of<Machine, Commands>>("reply." + std::string(name_of<Commands>())), ...);
        (out.add<Queries>("query." + std::string(name_of<Queries>())), ...);
        (out.add<answer_of<Machine, Queries>>("answer." + std::string(name_of<Queries>())), ...);
        Machine instance;
        for (const table_base *at = instance.tables_; at; at = at->next_)
            at->describe_(out, std::string("table.") + at->name_);
        if constexpr (has_records)
            out.add<typename Machine::record>("feed");
        if constexpr (has_rows)
            out.add_line("feed", std::string("rows of ") + feed_table());
        return out.text();
    }
};

} // namespace detail
} // namespace skein

#endif
