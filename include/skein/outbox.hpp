// SPDX-License-Identifier: Apache-2.0
#ifndef SKEIN_OUTBOX_HPP
#define SKEIN_OUTBOX_HPP

// The messages of skein/outbox.h as C++ values. skein/node.hpp includes this file.
//
//     struct Shop : skein::machine<> {
//         static constexpr uint16_t outbox_edition = 1;
//         using commands = skein::one_of<Buy, Expire, Paid>;
//         using messages = skein::one_of<Charge>;
//         skein::outbox<Shop> outbox;
//
//         void apply(const Buy &buy)
//         {
//             outbox.schedule(buy.id, now_ms() + 60000, Expire{buy.shop, buy.id});
//             outbox.send(Charge{buy.shop, buy.id, buy.cents});
//         }
//     };
//
//     service.handle<Charge>([](const skein::delivery<Charge> &charge) { ...; return Paid{...}; });

#include "skein/machine.hpp"

#pragma GCC diagnostic push
#pragma GCC diagnostic ignored "-Wshadow"
#include "skein/typed.h"
#pragma GCC diagnostic pop

namespace skein {

// As in skein_outbox_message.
struct send_options {
    std::string_view name = {};
    uint64_t due_ms = 0;
    std::string_view idempotency_key = {};
};

// What a handler gets, as in skein_delivery.
template <class Message> struct delivery {
    Message message;
    std::string id;
    uint64_t sent_ms;
    uint32_t attempt;
};

namespace detail {

template <class T, class = void> inline constexpr uint16_t edition_of = 1;
template <class T>
inline constexpr uint16_t edition_of<T, std::void_t<decltype(T::skein_edition)>> = T::skein_edition;

inline skein_bytes bytes_of(std::string_view text)
{
    return skein_bytes_static(text.data(), text.size());
}

// A command or a query, with the texts that its C form borrows.
struct encoded_request {
    std::string text, key;
    uint16_t edition;

    skein_typed_request view() const
    {
        skein_typed_request request{};
        request.text = bytes_of(text);
        request.key = bytes_of(key);
        request.edition = edition;
        return request;
    }
};

template <class Request> std::string named_text(const Request &value)
{
    return to_stored(value, zeros::omitted, std::string(constant_name<Request>).c_str());
}

template <class Machine, class Request> encoded_request encode_request(const Request &value)
{
    encoded_request request{named_text(value), {}, edition_of<Request>};
    if constexpr (callbacks<Machine>::is_routed)
        request.key = routing_key_of_part(Machine::routing_key(value));
    return request;
}

// The `arg` of a skein_handler, which no exception leaves.
struct handling {
    std::string name;
    std::function<void(const skein_delivery *, size_t)> fn;

    static int run(void *arg, const skein_delivery *messages, size_t count, char *out_why,
                   uint64_t) noexcept
    {
        try {
            static_cast<const handling *>(arg)->fn(messages, count);
            return 0;
        } catch (const call_error &error) {
            std::snprintf(out_why, SKEIN_WHY_BYTES_MAX, "%s", error.what());
            return error.code();
        } catch (const std::exception &error) {
            std::snprintf(out_why, SKEIN_WHY_BYTES_MAX, "%s", error.what());
        } catch (...) {
            std::snprintf(out_why, SKEIN_WHY_BYTES_MAX, "the handler has thrown");
        }
        return -ENOTRECOVERABLE;
    }
};

template <class Message> delivery<Message> read_delivery(const skein_delivery &raw)
{
    try {
        return {parse_json<Message>(view_of(raw.data), json_source::stored), raw.id, raw.sent_ms,
                raw.attempt};
    } catch (const json_error &error) {
        throw call_error(-SKEIN_EFORMAT, std::string("cannot read the message: ") + error.what());
    }
}

template <class Machine, class Command>
void put_result(const skein_delivery &raw, const Command &command)
{
    static_assert(is_among<Command, typename Machine::commands>,
                  "a handler returns nothing, or one of the machine's commands");
    try {
        const encoded_request result = encode_request<Machine>(command);
        const skein_typed_request request = result.view();
        skein_typed_put_result(&raw, &request);
    } catch (const std::bad_alloc &) {
        throw;
    } catch (const std::exception &error) {
        throw call_error(-SKEIN_EREFUSED, std::string("cannot store the result: ") + error.what());
    }
}

} // namespace detail

// A member of a machine, by which `apply`, on_timer and `migrate` send messages. One that cannot be
// sent, as before the machine's outbox_edition, throws a call_error.
template <class Machine> class outbox : detail::immovable {
public:
    // One of the machine's `commands` is applied exactly once, by the partition of its routing key.
    // One of its `messages` goes to the service's handler for that type.
    template <class Message> void send(const Message &value, const send_options &options = {})
    {
        constexpr bool is_command = detail::is_among<Message, typename Machine::commands>;
        static_assert(is_command != detail::is_among<Message, typename Machine::messages>,
                      "the type must be among either the machine's commands or its messages");
        static_assert(Machine::outbox_edition > 0, "give the machine an outbox_edition");
        const std::string handler(is_command ? "" : detail::constant_name<Message>);
        skein_outbox_message how{};
        how.handler = is_command ? nullptr : handler.c_str();
        how.from = detail::bytes_of(sender_);
        how.due_ms = options.due_ms;
        how.name = detail::bytes_of(options.name);
        how.idempotency_key = detail::bytes_of(options.idempotency_key);
        detail::encoded_request encoded{};
        if constexpr (is_command)
            encoded = detail::encode_request<Machine>(value);
        else
            encoded.text = detail::to_stored(value);
        const skein_typed_request request = encoded.view();
        check(skein_typed_send(&request, &how));
    }

    // Sends it at the log time `due_ms`, in place of the waiting message that has the same routing
    // key and `name`, which may be empty.
    template <class Message>
    void schedule(std::string_view name, uint64_t due_ms, const Message &value)
    {
        send(value, {name, std::max<uint64_t>(due_ms, 1)});
    }

    void cancel(std::string_view name)
    {
        check(skein_outbox_cancel(detail::bytes_of(sender_), detail::bytes_of(name)));
    }

    // Lets this call's further messages and names belong to `routing_key`, a string or an integer.
    // on_timer and `migrate` must call it before they send.
    template <class Key> void set_sender(const Key &routing_key)
    {
        sender_ = detail::routing_key_of_part(routing_key);
    }

private:
    static void check(int rc)
    {
        if (rc < 0)
            throw call_error(rc, skein_typed_explain(rc));
    }

    std::string sender_;
};

} // namespace skein

#endif
