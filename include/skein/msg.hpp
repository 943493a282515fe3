// SPDX-License-Identifier: Apache-2.0
#ifndef SKEIN_MSG_HPP
#define SKEIN_MSG_HPP

// Messaging sockets whose messages are C++ values. They travel as the JSON of skein/json.hpp, so a
// peer may be written in any language.
//
//     skein::msg_socket socket(SKEIN_MSG_REQ);
//     socket.connect("tcp://127.0.0.1:7000");
//     Price price = socket.request<Price>(Item{"tea"});
//
// A call that fails throws a call_error, and a message of another type gives a json_error.

#include "skein/detail/names.hpp"
#include "skein/skein.hpp"

#pragma GCC diagnostic push
#pragma GCC diagnostic ignored "-Wshadow"
#include "skein/msg.h"
#pragma GCC diagnostic pop

namespace skein {

// Wraps a message as {"NAME": MESSAGE}, for a handler that takes one_of several structs.
template <class Message> auto named(Message message)
{
    return object(std::string(detail::name_of<Message>()), std::move(message));
}

// An error reply. Its code() is -EREMOTEIO, and what() is the replier's text.
class remote_error : public call_error {
public:
    explicit remote_error(const skein_msg &reply)
        : call_error(-EREMOTEIO, std::string(reply.body.data, reply.body.data + reply.body.count)),
          remote_code_(skein_msg_error(&reply)), is_temporary_(skein_msg_error_is_temporary(&reply))
    {
    }
    // As skein_msg_error and skein_msg_error_is_temporary.
    int remote_code() const { return remote_code_; }
    bool is_temporary() const { return is_temporary_; }

private:
    int remote_code_;
    bool is_temporary_;
};

namespace detail {

// A status that invites a retry must not reach a messaging client as a refusal.
inline int code_of_status(int status)
{
    if (status == 429 || status == 502 || status == 503)
        return -SKEIN_EBUSY;
    return status == 408 || status == 504 ? -SKEIN_ETIMEDOUT : -SKEIN_EREFUSED;
}

inline std::string_view body_of(const skein_msg &message)
{
    return {reinterpret_cast<const char *>(message.body.data), message.body.count};
}

struct owned_msg : immovable {
    skein_msg message{};
    ~owned_msg() { skein_msg_release(&message, 1); }
};

template <class T> inline constexpr bool is_one_of = false;
template <class... Structs> inline constexpr bool is_one_of<one_of<Structs...>> = true;

template <class F, class Message>
std::string run_handler(const F &fn, Message &message, const skein_msg &received)
{
    auto call = [&] {
        if constexpr (std::is_invocable_v<const F &, Message &, const skein_msg &>)
            return fn(message, received);
        else
            return fn(message);
    };
    if constexpr (std::is_void_v<decltype(call())>)
        return call(), "";
    else
        return to_json(call());
}

// The handler of skein_msg_serve. Only the texts of errors that the sender can correct reach it.
template <class Message, class F>
int answer(const F &fn, const skein_msg &received, skein_bytes *out_reply) noexcept
{
    std::string reply;
    bool is_read = false;
    auto run = [&](auto &&message) {
        is_read = true;
        return run_handler(fn, message, received);
    };
    int rc = guard("a message's handler", [&]() -> int {
        try {
            if constexpr (is_one_of<Message>)
                reply = visit_named<std::string>(Message{}, body_of(received), json_source::request,
                                                 run);
            else
                reply = run(parse_json<Message>(body_of(received), json_source::request));
            return 0;
        } catch (const json_error &error) {
            if (is_read)
                throw;
            reply = error.what();
            return -SKEIN_EINVALID;
        } catch (const http_error &error) {
            reply = std::to_string(error.status()) + " " + error.what();
            return code_of_status(error.status());
        } catch (const call_error &error) {
            return error.code();
        }
    });
    int copied = reply.empty() ? 0 : skein_bytes_copy(reply.data(), reply.size(), out_reply);
    return rc < 0 ? rc : copied;
}

} // namespace detail

// Owns a socket of skein/msg.h. Like any handle, it belongs to one shard. Its destructor waits for
// queued messages as skein_msg_close does, and during an exception with SKEIN_MSG_CLOSE_GIVES_UP.
class msg_socket {
public:
    explicit msg_socket(skein_msg_pattern pattern, const skein_msg_options *options = nullptr)
    {
        char why[SKEIN_WHY_BYTES_MAX];
        explain(skein_msg_open(socket_.out(), pattern, options, why), why);
    }
    skein_msg_socket *get() const { return socket_.get(); }

    // These two return the endpoint's number.
    int listen(const std::string &url, const skein_msg_endpoint_options *options = nullptr)
    {
        char why[SKEIN_WHY_BYTES_MAX];
        return explain(skein_msg_listen(get(), url.c_str(), options, why), why);
    }
    int connect(const std::string &url, const skein_msg_endpoint_options *options = nullptr)
    {
        char why[SKEIN_WHY_BYTES_MAX];
        return explain(skein_msg_connect(get(), url.c_str(), options, why), why);
    }

    template <class Message> void send(const Message &message, uint64_t deadline_ns = SKEIN_NEVER)
    {
        const std::string text = to_json(message);
        detail::check(skein_msg_send(get(), text.data(), text.size(), deadline_ns));
    }

    template <class Message>
    void publish(const std::string &topic, const Message &message,
                 uint64_t deadline_ns = SKEIN_NEVER)
    {
        const std::string text = to_json(message);
        detail::check(
            skein_msg_publish(get(), topic.c_str(), text.data(), text.size(), deadline_ns));
    }

    void subscribe(std::string_view filter)
    {
        detail::check(skein_msg_subscribe(get(), filter.data(), filter.size()));
    }

    template <class Message> Message recv(uint64_t deadline_ns = SKEIN_NEVER)
    {
        detail::owned_msg received;
        detail::check(skein_msg_recv(get(), &received.message, deadline_ns));
        return read<Message>(received.message.status, received.message);
    }

    // Reply may be void. An error reply throws a remote_error.
    template <class Reply, class Message>
    Reply request(const Message &message, uint64_t deadline_ns = SKEIN_NEVER)
    {
        const std::string text = to_json(message);
        const skein_msg sent = skein_msg_of(text.data(), text.size());
        detail::owned_msg reply;
        int rc = skein_msg_request(get(), &sent, &reply.message, deadline_ns);
        return read<Reply>(rc, reply.message);
    }

    // skein_msg_serve, whose result it returns, with the handler fn(message) or fn(message, const
    // skein_msg &). The handler returns its reply, or nothing. Message is a type, or one_of several
    // structs that arrive as {"NAME": {...}}.
    //
    // A wrong message and an exception get an error reply. A wrong message gives -SKEIN_EINVALID
    // and names the field. An http_error gives its status and text, with -SKEIN_EREFUSED or, if the
    // status invites a retry, a temporary code. A call_error gives its code. Others are logged.
    template <class Message, class F> [[nodiscard]] int serve(F fn)
    {
        auto handler = [](skein_msg_socket *, const skein_msg *received, skein_bytes *out_reply,
                          void *arg) {
            return detail::answer<Message>(*static_cast<F *>(arg), *received, out_reply);
        };
        return skein_msg_serve(get(), handler, &fn);
    }

private:
    static int explain(int rc, const char *why) { return rc < 0 ? throw call_error(rc, why) : rc; }

    template <class Message> static Message read(int rc, const skein_msg &received)
    {
        if (rc == -EREMOTEIO)
            throw remote_error(received);
        detail::check(rc);
        if constexpr (!std::is_void_v<Message>)
            return from_json<Message>(detail::body_of(received));
    }

    static void close(skein_msg_socket *socket)
    {
        if (std::uncaught_exceptions() > 0)
            (void)!skein_msg_set(socket, SKEIN_MSG_CLOSE_GIVES_UP, 1, nullptr);
        skein_msg_close(socket, SKEIN_NEVER, nullptr);
    }

    handle<skein_msg_socket, close> socket_;
};

} // namespace skein

#endif
