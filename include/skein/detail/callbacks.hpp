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

// Not every replica builds the reply, so a failure to do so must not undo the command.
inline std::string reply_with(writer *write, const void *value, bool writes)
{
    try {
        return stored_text(write, value, zeros::omitted, nullptr);
    } catch (const std::exception &error) {
        const std::string text = std::string("the reply cannot be sent: ") + error.what();
        return failure{writes ? -SKEIN_EUNKNOWN : -ENOTRECOVERABLE, 0, text, ""}.to_reply();
    }
}

inline void throw_if_failed(std::string_view text)
{
    if (text.substr(0, 1) == "!") {
        const failure thrown = from_json<failure>(text.substr(1));
        if (thrown.status != 0)
            throw http_error(thrown.status, thrown.text, thrown.field);
        throw call_error(thrown.code, thrown.text);
    }
}

template <class Reply> Reply read_reply(std::string_view text)
{
    throw_if_failed(text);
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

inline std::string path_of(const char *root, std::string_view name)
{
    return std::string(root).append(name);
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

    template <class Request>
    static std::string answer(Machine &instance, Request &request, [[maybe_unused]] bool is_wanted)
    {
        if constexpr (std::is_void_v<reply_of<Machine, Request>>) {
            instance.apply(request);
            return {};
        } else {
            const auto &value = instance.apply(request);
            using Reply = reply_of<Machine, Request>;
            return is_wanted ? reply_with(write_any<Reply>, std::addressof(value), true) : "";
        }
    }

    template <class Request> static std::string answer(const Machine &instance, Request &request)
    {
        if constexpr (std::is_void_v<answer_of<Machine, Request>>) {
            instance.query(request);
            return {};
        } else {
            const auto &value = instance.query(request);
            return reply_with(write_any<answer_of<Machine, Request>>, std::addressof(value), false);
        }
    }

    // Tells a request that cannot be read from an error within the machine's function.
    template <bool Writes>
    static std::string run(Machine &instance, const skein_command &command,
                           [[maybe_unused]] bool is_wanted)
    {
        using List =
            std::conditional_t<Writes, typename Machine::commands, typename Machine::queries>;
        const std::string_view text = view_of(skein_key_skip(command.data, command.count));
        bool is_read = false;
        try {
            return visit_named<std::string>(List{}, text, json_source::stored, [&](auto &request) {
                is_read = true;
                if constexpr (Writes)
                    return answer(instance, request, is_wanted);
                else
                    return answer(std::as_const(instance), request);
            });
        } catch (const json_error &error) {
            if (is_read)
                throw;
            fail_to_read(Writes ? "a command" : "a query", error, Writes);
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
            reply = run<true>(instance, *command, out != nullptr);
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
            reply = run<false>(instance, *command, true);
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

    template <class... Commands, class... Queries, class... Messages>
    static std::string describe(one_of<Commands...>, one_of<Queries...>, one_of<Messages...>)
    {
        schema out;
        (out.add<Commands>(path_of("command.", constant_name<Commands>)), ...);
        (out.add<reply_of<Machine, Commands>>(path_of("reply.", constant_name<Commands>)), ...);
        (out.add<Queries>(path_of("query.", constant_name<Queries>)), ...);
        (out.add<answer_of<Machine, Queries>>(path_of("answer.", constant_name<Queries>)), ...);
        Machine instance;
        for (const table_base *at = instance.tables_; at; at = at->next_)
            at->describe_(out, std::string("table.") + at->name_);
        if constexpr (has_records)
            out.add<typename Machine::record>("feed");
        if constexpr (has_rows)
            out.add_line("feed", std::string("rows of ") + feed_table());
        (out.add<Messages>(path_of("message.", constant_name<Messages>)), ...);
        return out.text();
    }
};

} // namespace detail
} // namespace skein

#endif
