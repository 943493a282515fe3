// SPDX-License-Identifier: Apache-2.0
#ifndef SKEIN_SKEIN_HPP
#define SKEIN_SKEIN_HPP

// Skein for C++17 and later: owning handles, lambdas as fibers and handlers, and RPC with the
// messages of Google's protobuf. The manual's page "C++" explains it. skein/rest.hpp adds JSON and
// SQL. For everything else, call the C functions, to which get() gives access.
//
// Functions return 0 or a negative code, as in C. Only those that set a program up throw. A lambda
// returns such a code or nothing, and an exception that leaves it is logged and becomes an error.

#include <cerrno>
#include <climits>
#include <cstdio>
#include <cstdlib>
#include <cstring>
#include <cxxabi.h>
#include <functional>
#include <memory>
#include <stdexcept>
#include <string>
#include <type_traits>
#include <typeinfo>
#include <utility>
#include <vector>

// Some C functions have the name of a struct.
#pragma GCC diagnostic push
#pragma GCC diagnostic ignored "-Wshadow"
#include "skein/call.h"
#include "skein/config.h"
#include "skein/db.h"
#include "skein/fiber.h"
#include "skein/future.h"
#include "skein/http.h"
#include "skein/http_client.h"
#include "skein/http_main.h"
#include "skein/http_middleware.h"
#include "skein/json.h"
#include "skein/log.h"
#include "skein/redis.h"
#include "skein/rpc.h"
#include "skein/sync.h"
#include "skein/tls.h"
#pragma GCC diagnostic pop

#include "skein/detail/errors.hpp"
#include "skein/detail/proto_check.hpp"

// Only templates refer to protobuf, so a program without messages does not need that library.
namespace google::protobuf
{
class FileDescriptorProto;
}

namespace skein
{

// ---- handles ----

// Owns an object of the C library, and passes it to Close. Destroy it where Close may be called,
// which is usually in a fiber of the shard that opened the object.
template <class T, auto Close> class handle
{
  public:
    handle() = default;
    explicit handle(T *object) : object_(object)
    {
    }
    handle(handle &&other) noexcept : object_(other.release())
    {
    }
    handle &operator=(handle &&other) noexcept
    {
        reset(other.release());
        return *this;
    }
    ~handle()
    {
        reset();
    }

    T *get() const
    {
        return object_;
    }
    explicit operator bool() const
    {
        return object_ != nullptr;
    }
    T *release()
    {
        return std::exchange(object_, nullptr);
    }
    void reset(T *object = nullptr)
    {
        if (T *old = std::exchange(object_, object))
            Close(old);
    }
    // The `out_` argument of a function that opens an object. It closes the present one.
    T **out()
    {
        reset();
        return &object_;
    }

  private:
    T *object_ = nullptr;
};

using config = handle<skein_config, skein_config_close>;
using db = handle<skein_db, skein_db_close>;
using db_pool = handle<skein_db_pool, skein_db_pool_close>;
using pooled_db = handle<skein_db, skein_db_release>;
using future = handle<skein_future, skein_future_unref>;
using http_client = handle<skein_http_client, skein_http_client_close>;
using http_exchange = handle<skein_http_exchange, skein_http_close>; // a client's
using redis = handle<skein_redis, skein_redis_close>;
using rpc_channel = handle<skein_rpc_channel, skein_rpc_channel_close>;
using stream = handle<skein_stream, skein_stream_close>;
using tls = handle<skein_tls, skein_tls_close>;

namespace detail
{

// The C library keeps pointers to such an object.
struct immovable {
    immovable() = default;
    immovable(const immovable &) = delete;
    immovable &operator=(const immovable &) = delete;
};

// Values of any type that the C library borrows.
class storage
{
  public:
    template <class T> T *keep(T value)
    {
        return static_cast<T *>(values_.emplace_back(std::make_shared<T>(std::move(value))).get());
    }

  private:
    std::vector<std::shared_ptr<void>> values_;
};

inline void
require(int rc, const char *action, const char *name)
{
    if (rc < 0)
        throw std::invalid_argument(std::string("cannot ") + action + " " + name + ": " +
                                    skein_error_text(rc));
}

// Logs the exception that is being handled.
inline void
log_exception(const char *place, const char *what) noexcept
{
    const std::type_info *info = abi::__cxa_current_exception_type();
    char *demangled = info ? abi::__cxa_demangle(info->name(), nullptr, nullptr, nullptr) : nullptr;
    const char *type = demangled ? demangled : "unknown";
    skein_log_line(SKEIN_LOG_ERROR, "cpp", "uncaught exception",
                   "in=\"%s\" type=\"%s\" what=\"%s\"", place, type, what);
    std::free(demangled);
}

// Returns the result of fn(), or 0 if it has none.
template <class F>
int
code_of(F &&fn)
{
    if constexpr (std::is_void_v<decltype(fn())>)
        return fn(), 0;
    else
        return fn();
}

} // namespace detail

// ---- exceptions ----

// Runs fn() within a callback of the C library, which no exception may leave. After an exception it
// returns -ENOTRECOVERABLE, which makes an HTTP server answer 500, or the code of a call_error. The
// log names `place`, but says nothing of -SKEIN_ECANCELED, which is how a cancelled fiber ends.
template <class F>
int
guard(const char *place, F &&fn) noexcept
{
    try {
        return detail::code_of(fn);
    } catch (const call_error &error) {
        if (error.code() == -SKEIN_ECANCELED)
            return error.code();
        char text[500];
        error.write_for_log(text, sizeof(text));
        detail::log_exception(place, text);
        return error.code();
    } catch (const std::exception &error) {
        detail::log_exception(place, error.what());
    } catch (...) {
        detail::log_exception(place, "");
    }
    return -ENOTRECOVERABLE;
}

// The same within an RPC handler, where an exception becomes INTERNAL. Its text is only logged,
// because it may reveal what the client must not see. The same holds if fn returns the result of a
// fiber that has thrown. A call_error counts as if fn had returned its code.
template <class F>
int
guard(skein_rpc_call *call, F &&fn) noexcept
{
    int result = guard(skein_rpc_call_method(call)->path, [&] {
        try {
            return detail::code_of(fn);
        } catch (const call_error &error) {
            return error.code();
        }
    });
    if (result != -ENOTRECOVERABLE)
        return result;
    return skein_rpc_fail(call, SKEIN_RPC_INTERNAL, "the handler has failed; see the server's log");
}

// ---- fibers ----

// skein_runtime_run with fn() as the main fiber, whose result it returns. Warnings and errors go to
// standard error, unless the thread has a log sink. Throws if the runtime cannot start.
template <class F>
int
run(F fn, const skein_runtime_options &options = SKEIN_RUNTIME_OPTIONS_INIT)
{
    skein_log_sink sink = skein_log_stderr(SKEIN_LOG_WARN), *before = skein_log_set_sink(&sink);
    if (before)
        skein_log_set_sink(before);
    char why[SKEIN_WHY_BYTES_MAX];
    int result = 0;
    auto start = [](void *arg) { return guard("main", *static_cast<F *>(arg)); };
    int rc = skein_runtime_run(&options, start, &fn, &result, why);
    skein_log_set_sink(before);
    if (rc < 0)
        throw std::runtime_error(why);
    return result;
}

// skein_spawn with fn(), which the fiber owns, in a scope of the C library. Its result is dropped.
// `name` is borrowed, so it is usually a literal.
template <class F>
int
spawn(skein_scope *where, const char *name, F fn, skein_stack_class stack = SKEIN_STACK_LARGE)
{
    struct job {
        const char *name;
        F fn;
    };
    auto start = [](void *arg) {
        std::unique_ptr<job> own(static_cast<job *>(arg));
        guard(own->name, own->fn);
    };
    job *pending = new job{name, std::move(fn)};
    int rc = skein_spawn(where, name, start, pending, stack);
    if (rc < 0)
        delete pending;
    return rc;
}

// The destructor cancels the fibers that still run and waits for them, so declare a scope after the
// variables that they use.
class scope : detail::immovable
{
  public:
    scope()
    {
        skein_scope_init(&scope_);
    }
    ~scope()
    {
        cancel();
        skein_scope_join(&scope_);
    }

    // skein::spawn in this scope. The result of fn(), or a failure to start, shows in join().
    template <class F>
    int spawn(const char *name, F fn, skein_stack_class stack = SKEIN_STACK_LARGE)
    {
        auto noted = [this, name, body = std::move(fn)]() mutable { note(guard(name, body)); };
        int rc = skein::spawn(&scope_, name, std::move(noted), stack);
        note(rc);
        return rc;
    }

    // Waits for all fibers. Returns 0, or the first negative result since the last join.
    [[nodiscard]] int join()
    {
        skein_scope_join(&scope_);
        return std::exchange(failure_, 0);
    }
    void cancel()
    {
        skein_scope_cancel(&scope_);
    }
    skein_scope *get()
    {
        return &scope_;
    }

  private:
    void note(int rc)
    {
        if (rc < 0 && failure_ == 0)
            failure_ = rc;
    }

    skein_scope scope_;
    int failure_ = 0;
};

// Limits all waits of the running fiber while it exists, as skein_deadline_push does.
class deadline : detail::immovable
{
  public:
    explicit deadline(uint64_t deadline_ns)
    {
        skein_deadline_push(&record_, deadline_ns);
    }
    ~deadline()
    {
        skein_deadline_pop(&record_);
    }

  private:
    skein_deadline record_;
};

// A mutex for the fibers of one shard, which works with std::lock_guard. Since lock() cannot fail,
// it ignores deadlines and cancellation.
class mutex : detail::immovable
{
  public:
    mutex()
    {
        skein_mutex_init(&mutex_);
    }
    void lock()
    {
        skein_shield(true);
        [[maybe_unused]] int rc = skein_mutex_lock(&mutex_, SKEIN_NEVER);
        skein_shield(false);
    }
    bool try_lock()
    {
        return skein_mutex_try_lock(&mutex_);
    }
    void unlock()
    {
        skein_mutex_unlock(&mutex_);
    }
    skein_mutex *get()
    {
        return &mutex_;
    }

  private:
    skein_mutex mutex_;
};

// skein_call: runs fn() in a fiber of another shard, on a stack of 64 KiB, and returns its result.
template <class F>
[[nodiscard]] int
on_shard(unsigned shard, F fn, uint64_t deadline_ns = SKEIN_NEVER)
{
    auto start = [](void *arg) -> int64_t { return guard("on_shard", *static_cast<F *>(arg)); };
    return static_cast<int>(skein_call(shard, start, &fn, deadline_ns));
}

namespace detail
{

template <class F, class Submit>
int
work(F &fn, Submit submit)
{
    struct job {
        F &fn;
        std::exception_ptr thrown;
    } pending{fn, nullptr};
    auto start = [](void *arg) -> int64_t {
        job *own = static_cast<job *>(arg);
        try {
            if constexpr (std::is_void_v<std::invoke_result_t<F &>>)
                own->fn();
            else
                return own->fn();
        } catch (...) {
            own->thrown = std::current_exception();
        }
        return 0;
    };
    int result = static_cast<int>(submit(start, &pending));
    if (pending.thrown)
        std::rethrow_exception(pending.thrown);
    return result;
}

} // namespace detail

// skein_work: runs fn(), which may block, on a helper thread, and returns its result. An exception
// is thrown again in the calling fiber.
template <class F>
int
work(F fn)
{
    return detail::work(fn, skein_work);
}

// skein_work_until: fn() does not start once the fiber is cancelled or the deadline has passed.
template <class F>
int
work(F fn, uint64_t deadline_ns)
{
    return detail::work(fn, [deadline_ns](int64_t (*start)(void *), void *arg) {
        return skein_work_until(start, arg, deadline_ns);
    });
}

// ---- RPC with Google's protobuf ----

// Marks the side of a method that streams.
template <class Message> struct streamed;

namespace detail
{

template <class Message> struct side {
    using message = Message;
    static constexpr bool streams = false;
};
template <class Message> struct side<streamed<Message>> {
    using message = Message;
    static constexpr bool streams = true;
};

// Protobuf recurses to parse, to serialize and to destroy, and a peer chooses the depth.
template <class F>
int
run_deep(F fn)
{
    int result = 0;
    auto body = [&] { result = guard("protobuf", fn); };
    skein_rpc_run_deep([](void *arg) { (*static_cast<decltype(body) *>(arg))(); }, &body);
    return result;
}

template <class Message>
int
encode(const void *, const void *source, skein_rpc_buffer *out)
{
    return run_deep([&]() -> int {
        const Message &message = *static_cast<const Message *>(source);
        if (!message.IsInitialized())
            return -SKEIN_EINVALID;
        size_t count = message.ByteSizeLong();
        if (count > INT_MAX)
            return -SKEIN_ETOOBIG;
        void *to = skein_rpc_buffer_append(out, count);
        if (!to)
            return -SKEIN_ENOMEM;
        message.SerializeWithCachedSizesToArray(static_cast<uint8_t *>(to));
        return 0;
    });
}

template <class Message>
void *
decode(const void *, const void *data, size_t count)
{
    void *result = nullptr;
    run_deep([&] {
        auto message = std::make_unique<Message>();
        if (count <= INT_MAX && message->ParseFromArray(data, static_cast<int>(count)))
            result = message.release();
    });
    return result;
}

template <class Message>
void
release(const void *, void *message)
{
    run_deep([&] { delete static_cast<Message *>(message); });
}

// A method has one codec for two classes, so each of its types is the codec of that class.
template <class Message>
inline constexpr skein_rpc_codec type_of = {nullptr, encode<Message>, decode<Message>,
                                            release<Message>, {}};

inline constexpr skein_rpc_codec protobuf_codec = {
    nullptr,
    [](const void *type, const void *message, skein_rpc_buffer *out) {
        return static_cast<const skein_rpc_codec *>(type)->encode(type, message, out);
    },
    [](const void *type, const void *data, size_t count) {
        return static_cast<const skein_rpc_codec *>(type)->decode(type, data, count);
    },
    [](const void *type, void *message) {
        static_cast<const skein_rpc_codec *>(type)->release(type, message);
    },
    {}};

// A call on either side.
template <class Incoming, class Outgoing> class call
{
  public:
    explicit call(skein_rpc_call *object) : call_(object)
    {
    }
    skein_rpc_call *get() const
    {
        return call_;
    }
    [[nodiscard]] int send(const typename side<Outgoing>::message &message)
    {
        return skein_rpc_send(call_, &message);
    }
    // Returns 1; 0 after the peer's last message; or a negative code.
    [[nodiscard]] int recv(typename side<Incoming>::message &out_message)
    {
        void *received = nullptr;
        int rc = skein_rpc_recv(call_, &received);
        take(received, out_message);
        return rc;
    }

  protected:
    template <class Message> static void take(void *received, Message &out_message)
    {
        if (received)
            out_message = std::move(*static_cast<Message *>(received));
    }

  private:
    skein_rpc_call *call_;
};

} // namespace detail

// A skein_rpc_method whose messages are classes of `protoc --cpp_out`. Servers and calls borrow it:
//     const skein::method<Query, skein::streamed<Row>> find{"/shop.Orders/Find"};
template <class Request, class Response> struct method : skein_rpc_method {
    using request = typename detail::side<Request>::message;
    using response = typename detail::side<Response>::message;

    constexpr explicit method(const char *full_path, bool is_idempotent = false)
        : skein_rpc_method{full_path,
                           &detail::protobuf_codec,
                           &detail::type_of<request>,
                           &detail::type_of<response>,
                           detail::side<Request>::streams,
                           detail::side<Response>::streams,
                           is_idempotent,
                           {}}
    {
    }
};

// A call as its handler sees it, with send(), recv() and get().
template <class Request, class Response> struct server_call : detail::call<Request, Response> {
    using detail::call<Request, Response>::call;
    // Returns `code`, for the handler to return.
    [[nodiscard]] int fail(skein_rpc_code code, const std::string &text)
    {
        return skein_rpc_fail(this->get(), code, "%s", text.c_str());
    }
};

// A client's call, with send(), recv() and get(). The destructor cancels it unless it has ended.
template <class Request, class Response>
class client_call : public detail::call<Response, Request>, detail::immovable
{
    using types = method<Request, Response>;

  public:
    client_call(const rpc_channel &channel, const method<Request, Response> &target,
                uint64_t deadline_ns)
        : detail::call<Response, Request>(skein_rpc_open(channel.get(), &target, deadline_ns))
    {
    }
    client_call(const rpc_channel &, const method<Request, Response> &&, uint64_t) = delete;
    ~client_call()
    {
        skein_rpc_close(this->get());
    }

    // The whole of a unary call.
    [[nodiscard]] int request(const typename types::request &message,
                              typename types::response &out_response)
    {
        void *received = nullptr;
        int rc = skein_rpc_request(this->get(), &message, &received);
        this->take(received, out_response);
        return rc;
    }
    [[nodiscard]] int end_sending()
    {
        return skein_rpc_end_sending(this->get());
    }
    [[nodiscard]] int wait()
    {
        return skein_rpc_wait(this->get());
    }
    int status() const
    {
        return skein_rpc_status(this->get());
    }
    std::string status_message() const
    {
        return skein_rpc_status_message(this->get());
    }
};

// A table of services, which owns their handlers. All shards call a handler at once, so a lambda
// cannot be `mutable`. A malformed or repeated path throws std::invalid_argument.
class rpc_server : detail::immovable
{
  public:
    explicit rpc_server(const skein_rpc_server_options &options = SKEIN_RPC_SERVER_OPTIONS_INIT)
        : server_(skein_rpc_server_open(&options))
    {
    }
    skein_rpc_server *get() const
    {
        return server_.get();
    }

    // The handler is fn(server_call &, Request &), or fn(server_call &) if the client streams.
    template <class Request, class Response, class F>
    void add(const method<Request, Response> &target, F fn)
    {
        auto serve = [](skein_rpc_call *object, [[maybe_unused]] void *request, void *arg) {
            server_call<Request, Response> call(object);
            const F &handler = *static_cast<F *>(arg);
            if constexpr (detail::side<Request>::streams)
                return guard(object, [&] { return handler(call); });
            else
                return guard(object,
                             [&] { return handler(call, *static_cast<Request *>(request)); });
        };
        detail::require(skein_rpc_server_add(get(), &target, serve, kept_.keep(std::move(fn))),
                        "add the method", target.path);
        using types = method<Request, Response>;
        check_.add<typename types::request, typename types::response>(target);
    }
    template <class Request, class Response, class F>
    void add(const method<Request, Response> &&, F) = delete;

    // For any other codec, the handler is fn(skein_rpc_call *, void *request).
    template <class F> void add(const skein_rpc_method *target, F fn)
    {
        auto serve = [](skein_rpc_call *call, void *request, void *arg) {
            return guard(call, [&] { return (*static_cast<const F *>(arg))(call, request); });
        };
        detail::require(skein_rpc_server_add(get(), target, serve, kept_.keep(std::move(fn))),
                        "add the method", target->path);
    }

    // fn(skein_rpc_call *) returns a status itself, or that of skein_rpc_next.
    template <class F> void intercept(F fn)
    {
        auto serve = [](skein_rpc_call *call, void *arg) {
            return guard(call, [&] { return (*static_cast<const F *>(arg))(call); });
        };
        skein_rpc_server_intercept(get(), serve, kept_.keep(std::move(fn)));
    }

    // Gives reflection a google::protobuf::FileDescriptor and its imports. To use it, include
    // <google/protobuf/descriptor.pb.h>. A typed method that differs from its .proto file then gets
    // a warning in the log, whether it was added before or is added later.
    template <class File, class Proto = google::protobuf::FileDescriptorProto>
    void describe(const File *file)
    {
        for (const void *known : described_)
            if (known == file)
                return;
        described_.push_back(file);
        for (int i = 0; i < file->dependency_count(); i++)
            describe(file->dependency(i));
        Proto proto; // if this type is incomplete, include <google/protobuf/descriptor.pb.h>
        file->CopyTo(&proto);
        file->CopyJsonNameTo(&proto);
        const std::string *bytes = kept_.keep(proto.SerializeAsString());
        detail::require(skein_rpc_server_describe(get(), bytes->data(), bytes->size()), "describe",
                        proto.name().c_str());
        check_.describe(file);
    }

  private:
    detail::storage kept_;
    std::vector<const void *> described_;
    detail::proto_check check_;
    handle<skein_rpc_server, skein_rpc_server_close> server_;
};

// ---- HTTP ----

// The key of a T that middleware or an interceptor attaches to a request, which then owns it.
template <class T> class request_value : detail::immovable
{
  public:
    void set(skein_http_exchange *x, T value) const
    {
        skein_http_set_value(x, &key_, new T(std::move(value)));
    }
    void set(skein_rpc_call *call, T value) const
    {
        skein_rpc_set_value(call, &key_, new T(std::move(value)));
    }
    // These return nullptr if the request has no value.
    T *get(const skein_http_exchange *x) const
    {
        return static_cast<T *>(skein_http_value(x, &key_));
    }
    T *get(const skein_rpc_call *call) const
    {
        return static_cast<T *>(skein_rpc_value(call, &key_));
    }

  private:
    skein_local key_{[](void *value) { delete static_cast<T *>(value); }};
};

// A router, which owns its handlers. Each is fn(skein_http_exchange *), and all shards call it at
// once. A malformed or repeated pattern throws std::invalid_argument.
class router : detail::immovable
{
  public:
    router() : router_(skein_http_router_open())
    {
    }
    skein_http_router *get() const
    {
        return router_.get();
    }

    template <class F> void route(const char *verb, const char *pattern, F fn)
    {
        route(verb, pattern, serve<F>, kept_.keep(entry<F>{this, std::move(fn)}));
    }
    template <class F> void use(const char *prefix, F fn)
    {
        use(prefix, serve<F>, kept_.keep(entry<F>{this, std::move(fn)}));
    }

    // Has fn(skein_http_exchange *, const Exception &) answer when a handler or middleware throws
    // such an exception. What fn throws, as with `throw;`, goes on to the hooks that were added
    // later, and at last gets its usual response.
    template <class Exception = std::exception, class F> void on_exception(F fn)
    {
        hooks_.emplace_back([hook = kept_.keep(std::move(fn))](skein_http_exchange *x) {
            try {
                throw;
            } catch (const Exception &error) {
                return detail::code_of([&] { return std::as_const(*hook)(x, error); });
            }
        });
    }

    // route and use for the library's own handlers and middleware, which do not throw.
    void route(const char *verb, const char *pattern, skein_http_handler *handler, void *arg)
    {
        int rc = skein_http_route(get(), verb, pattern, handler, arg);
        detail::require(rc, "add the route", pattern);
    }
    void use(const char *prefix, skein_http_handler *middleware, void *arg)
    {
        int rc = skein_http_use(get(), prefix, middleware, arg);
        detail::require(rc, "add middleware for", prefix);
    }

    // Serves `services`, which is borrowed, after the middleware. Routes take precedence.
    void mount(rpc_server &services)
    {
        route(nullptr, "/*", [&services](skein_http_exchange *x) {
            const char *type = skein_http_header(x, "content-type");
            bool is_grpc = type && std::strstr(type, "application/grpc") == type;
            return is_grpc ? skein_rpc_dispatch(x, services.get()) : skein_http_reply_error(x, 404);
        });
    }

    // The options of a server for this router. Its handlers get stacks of 256 KiB.
    skein_http_server_options options(const char *listen) const
    {
        skein_http_server_options result = SKEIN_HTTP_SERVER_OPTIONS_INIT;
        result.listen = listen;
        result.handler = skein_http_dispatch;
        result.arg = get();
        result.stack = SKEIN_STACK_LARGE;
        return result;
    }

  private:
    template <class F> struct entry {
        const router *owner;
        F fn;
    };

    template <class F> static int serve(skein_http_exchange *x, void *arg)
    {
        const entry<F> &own = *static_cast<entry<F> *>(arg);
        return guard(skein_http_path(x), [&] {
            try {
                return detail::code_of([&] { return own.fn(x); });
            } catch (...) {
                return own.owner->recover(x, 0);
            }
        });
    }

    // Answers for the exception that is being handled, with the hooks from `first` on.
    int recover(skein_http_exchange *x, size_t first) const
    {
        if (first < hooks_.size()) {
            try {
                return hooks_[first](x);
            } catch (...) {
                return recover(x, first + 1);
            }
        }
        try {
            throw;
        } catch (const http_error &error) {
            return error.reply(x);
        } catch (const call_error &error) {
            return error.code();
        }
    }

    detail::storage kept_;
    std::vector<std::function<int(skein_http_exchange *)>> hooks_;
    handle<skein_http_router, skein_http_router_close> router_;
};

namespace detail
{

template <class State, class... Args>
State *
create_state([[maybe_unused]] skein_scope *background, Args &...args)
{
    if constexpr (std::is_constructible_v<State, Args &...>)
        return new State(args...);
    else
        return new State(background, args...);
}

// Stores the result of create() in a shard's `slot`.
template <class State, class F>
int
start_state(void *slot, char *out_why, F create)
{
    int rc = guard("start", [&] { *static_cast<State **>(slot) = create(); });
    if (rc < 0)
        std::snprintf(out_why, SKEIN_WHY_BYTES_MAX, "its state has thrown; see the log");
    return rc;
}

} // namespace detail

// skein_http_main_with, where each shard has a State(args...). That is constructed and destroyed in
// a fiber of its shard, so it may wait and own handles. If a constructor throws, the program does
// not start. It sets `state_bytes`, `start` and `stop` of the options.
//
// The constructor may take a skein_scope * before `args`. The fibers that it spawns there end
// before the State of any shard is destroyed. Spawn them last, when nothing can wait or throw.
template <class State, class... Args>
int
http_main(skein_http_main_options options, Args &&...args)
{
    auto create = [&](skein_scope *background) {
        return detail::create_state<State>(background, args...);
    };
    struct hooks {
        decltype(create) &create_state;
        void (*reload)(void *arg);
        void *reload_arg;
    } own{create, options.reload, options.arg};
    options.state_bytes = sizeof(State *);
    options.arg = &own;
    if (options.reload)
        options.reload = [](void *arg) {
            auto *given = static_cast<hooks *>(arg);
            guard("reload", [&] { given->reload(given->reload_arg); });
        };
    options.start = [](void *slot, skein_scope *background, void *arg, char *out_why) {
        return detail::start_state<State>(
            slot, out_why, [&] { return static_cast<hooks *>(arg)->create_state(background); });
    };
    options.stop = [](void *slot, void *) { delete *static_cast<State **>(slot); };
    return skein_http_main_with(&options);
}

// The current shard's State under http_main or a service, once its constructor has returned.
template <class State>
State &
shard_state()
{
    return **static_cast<State **>(skein_http_main_state());
}

} // namespace skein

#endif
