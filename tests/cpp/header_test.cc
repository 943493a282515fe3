// SPDX-License-Identifier: Apache-2.0
// Goal: with skein/skein.hpp no exception ends the process or leaks an object, wherever it is
// thrown, and Google's messages arrive whole through every kind of method.
#include "skein/observe.hpp"
#include "skein/skein.hpp"
#include "skein/telemetry.h"

#include <csignal>
#include <cstdio>
#include <mutex>
#include <unistd.h>

#include <google/protobuf/descriptor.pb.h>
#include <google/protobuf/struct.pb.h>
#include <google/protobuf/text_format.h>

extern "C" {
#include "core/rejection.h"
}

#define EXPECT(condition) expect((condition), #condition, __LINE__)

namespace {

using google::protobuf::ListValue;
using google::protobuf::Value;

const skein::method<Value, Value> echo{"/test.Values/Echo"}, denied{"/test.Values/Denied"};
const skein::method<ListValue, skein::streamed<Value>> split{"/test.Values/Split"};
const skein::method<skein::streamed<Value>, ListValue> gather{"/test.Values/Gather"};
const skein::method<Value, Value> typed_bytes{"/test.Values/Bytes"};
const skein_rpc_method bytes{typed_bytes.path, &skein_rpc_bytes_codec, {}, {}, {}, {}, {}, {}};
const skein::method<Value, Value> fan_out{"/test.Values/FanOut"};
const skein::method<Value, Value> rejected{"/test.Values/Rejected"};
const skein::method<Value, Value> unguarded{"/test.Values/Unguarded"};
const skein::request_value<std::string> user, trail;

int failure_count;
std::string log_text;

void expect(bool holds, const char *condition, int line)
{
    if (!holds)
        std::printf("line %d: %s\n", line, condition);
    failure_count += !holds;
}

bool logged(const std::string &place, const char *type, const char *what = "")
{
    std::string fields = "in=\"" + place + "\" type=\"" + type + "\" what=\"" + what;
    return log_text.find(fields) != std::string::npos;
}

template <class F> bool throws(F fn)
{
    try {
        fn();
    } catch (const std::exception &) {
        return true;
    }
    return false;
}

int use_7_mib_of_stack()
{
    volatile char large[7 << 20];
    for (size_t at = sizeof(large); at > 0; at -= 1024)
        large[at - 1] = 0;
    skein_yield();
    return large[1023];
}

void count_close(int *count) { ++*count; }

void handles_close_once()
{
    int first = 0, second = 0;
    {
        skein::handle<int, count_close> a(&first), b;
        *b.out() = &second;
        b = std::move(a);
        EXPECT(!a && b.get() == &first && first == 0 && second == 1);
    }
    EXPECT(first == 1 && second == 1);
}

void fibers_report_failures()
{
    skein::scope scope;
    scope.spawn("thrower", [] { throw 7; });
    scope.spawn("later", [] { return -SKEIN_EBUSY; });
    EXPECT(scope.join() == -ENOTRECOVERABLE && logged("thrower", "int"));
    scope.spawn("owner", [own = std::make_unique<int>()]() mutable { own.reset(); });
    scope.spawn("deep", use_7_mib_of_stack, SKEIN_STACK_HUGE);
    EXPECT(scope.join() == 0);
    EXPECT(skein::on_shard(0, [] { return 5; }) == 5);
    EXPECT(skein::on_shard(0, [] { throw 7; }) == -ENOTRECOVERABLE);
    EXPECT(skein::work([] { return 5; }) == 5);
    EXPECT(skein::work([] { return 5; }, SKEIN_NEVER) == 5);
    EXPECT(skein::work([] { return 5; }, skein_now_ns()) == -SKEIN_ETIMEDOUT);
    EXPECT(throws([] { skein::work([] { std::stoi("x"); }); }));
}

// The scope's destructor waits while the exception is in flight, and its fiber throws meanwhile.
void unwinding_joins_fibers()
{
    int slept = 0;
    skein::mutex mutex;
    EXPECT(throws([&] {
        skein::deadline limit(SKEIN_NEVER - 1);
        skein::scope scope;
        std::lock_guard held(mutex);
        scope.spawn("waiter", [&] {
            std::lock_guard also(mutex);
            EXPECT(std::uncaught_exceptions() == 0 && !mutex.try_lock());
            slept = skein_sleep(SKEIN_NEVER);
            throw 7;
        });
        scope.cancel();
        skein_yield();
        EXPECT(slept == 0);
        throw std::runtime_error("outer");
    }));
    EXPECT(slept == -SKEIN_ECANCELED && skein_deadline_ns() == SKEIN_NEVER);
}

void add_handlers(skein::router &router, skein::rpc_server &services)
{
    auto send_back = [](auto &call, Value &value) { return call.send(value); };
    services.add(echo, send_back);
    services.add(denied, send_back);
    EXPECT(throws([&] { services.add(echo, send_back); }));
    services.add(split, [](auto &call, const ListValue &list) {
        for (const Value &value : list.values())
            EXPECT(call.send(value) == 0);
        throw std::runtime_error("a secret\nline");
    });
    services.add(gather, [](auto &call) {
        ListValue list;
        for (Value value; call.recv(value) == 1;)
            *list.add_values() = value;
        return call.send(list);
    });
    services.add(&bytes, [](skein_rpc_call *call, void *request) {
        EXPECT(skein_rpc_send(call, request) == 0);
        throw 7;
    });
    services.add(fan_out, [](auto &call, Value &) {
        EXPECT(*user.get(call.get()) == "ada" && *trail.get(call.get()) == "intercepted");
        skein::scope scope;
        scope.spawn("part", [] { throw 7; });
        return scope.join();
    });
    services.add(rejected, [](auto &, Value &) {
        rejection_note("sqlstate=23505"); // as the database client does
        throw skein::call_error(-SKEIN_EEXIST);
    });
    // Only the interceptor catches this one.
    auto throw_seven = [](skein_rpc_call *, void *, void *) -> int { throw 7; };
    EXPECT(skein_rpc_server_add(services.get(), &unguarded, throw_seven, nullptr) == 0);
    router.use("/", [](skein_http_exchange *x) {
        EXPECT(!user.get(x));
        user.set(x, "ada");
        return skein_http_next(x);
    });
    services.intercept([](skein_rpc_call *call) {
        trail.set(call, "intercepted");
        return skein_rpc_call_method(call) == &denied ? std::stoi("x") : skein_rpc_next(call);
    });
    router.mount(services);
    router.use("/guarded", [](skein_http_exchange *) { return std::stoi("x"); });
    router.route("GET", "/deep", [](auto *) { return use_7_mib_of_stack(); });
    router.route("GET", "/half", [](auto *x) {
        EXPECT(skein_http_write(x, "half", 4, SKEIN_NEVER) == 0);
        throw 7;
    });
    EXPECT(throws([&] { router.route("GET", "no slash", [](auto *) {}); }));
}

// Returns the status of a complete response, or a negative code.
int fetch(const std::string &url)
{
    skein::http_client client;
    skein::http_exchange x;
    skein_http_client_options options = SKEIN_HTTP_CLIENT_OPTIONS_INIT;
    skein_http_request request = {};
    request.method = "GET";
    request.url = url.c_str();
    const char *body;
    EXPECT(skein_http_client_open_why(client.out(), &options, nullptr) == 0);
    int rc = skein_http_fetch(client.get(), &request, x.out(), SKEIN_NEVER);
    if (rc >= 0)
        rc = skein_http_body(x.get(), &body, nullptr, SKEIN_NEVER);
    return rc < 0 ? rc : skein_http_status(x.get());
}

// Each list is two levels of messages.
Value nested_lists(int count)
{
    Value top, *inner = &top;
    while (count-- > 0)
        inner = inner->mutable_list_value()->add_values();
    inner->set_string_value(std::string("a\0b", 3));
    return top;
}

void call_methods(const std::string &address)
{
    skein::rpc_channel channel;
    EXPECT(skein_rpc_channel_open_why(channel.out(), address.c_str(), nullptr, nullptr) == 0);
    Value value;
    auto status_of = [&](const auto &method, const Value &request) {
        skein::client_call call(channel, method, SKEIN_NEVER);
        int rc = call.request(request, value);
        EXPECT(rc == skein_rpc_code_error(call.status()));
        return call.status();
    };
    EXPECT(status_of(denied, {}) == SKEIN_RPC_INTERNAL);
    EXPECT(status_of(fan_out, {}) == SKEIN_RPC_INTERNAL);
    EXPECT(status_of(unguarded, {}) == SKEIN_RPC_INTERNAL);
    EXPECT(status_of(rejected, {}) == SKEIN_RPC_ALREADY_EXISTS);
    EXPECT(log_text.find("route=\"/test.Values/Rejected\" sqlstate=23505") != std::string::npos);
    EXPECT(status_of(typed_bytes, {}) == SKEIN_RPC_INTERNAL);
    EXPECT(status_of(echo, nested_lists(51)) == SKEIN_RPC_INTERNAL);
    EXPECT(status_of(echo, nested_lists(50)) == SKEIN_RPC_OK);
    EXPECT(value.SerializeAsString() == nested_lists(50).SerializeAsString());

    ListValue list;
    skein::client_call up(channel, gather, SKEIN_NEVER), abandoned(channel, gather, SKEIN_NEVER);
    EXPECT(abandoned.send({}) == 0);
    EXPECT(up.send({}) == 0 && up.send(nested_lists(1)) == 0 && up.end_sending() == 0);
    EXPECT(up.recv(list) == 1 && up.wait() == 0 && list.values_size() == 2);

    skein::client_call down(channel, split, SKEIN_NEVER);
    EXPECT(down.send(list) == 0 && down.recv(value) == 1 && !value.has_list_value());
    EXPECT(down.recv(value) == 1 && value.has_list_value() && down.recv(value) < 0);
    EXPECT(down.status() == SKEIN_RPC_INTERNAL);
    EXPECT(down.status_message().find("secret") == std::string::npos);
    EXPECT(logged("/test.Values/Split", "std::runtime_error", "a secret\\nline"));
}

void handlers_survive_exceptions(skein_stack_class stack)
{
    skein::rpc_server services;
    skein::router router;
    add_handlers(router, services);
    skein_http_server_options options = router.options("127.0.0.1:0");
    options.stack = stack;
    skein_http_server *server = nullptr;
    EXPECT(skein_http_server_start(&server, &options, nullptr) == 0);
    std::string address = "127.0.0.1:" + std::to_string(skein_http_server_port(server));
    EXPECT(fetch("http://" + address + "/guarded") == 500);
    EXPECT(logged("/guarded", "std::invalid_argument"));
    EXPECT(fetch("http://" + address + "/half") < 0);
    EXPECT(stack != SKEIN_STACK_HUGE || fetch("http://" + address + "/deep") == 200);
    call_methods(address);
    skein_http_server_stop(server, 0);
}

void methods_are_compared_with_their_file()
{
    google::protobuf::FileDescriptorProto file;
    EXPECT(google::protobuf::TextFormat::ParseFromString(R"(
        name: "values.proto" package: "test" dependency: "google/protobuf/struct.proto"
        service { name: "Values"
          method { name: "Echo" input_type: ".google.protobuf.Value" output_type: ".google.protobuf.Value" }
          method { name: "Denied" input_type: ".google.protobuf.Struct" output_type: ".google.protobuf.Value" }
          method { name: "Split" input_type: ".google.protobuf.ListValue" output_type: ".google.protobuf.Value" }
        })",
                                                         &file));
    google::protobuf::DescriptorPool pool(google::protobuf::DescriptorPool::generated_pool());
    const skein::method<Value, Value> misspelled{"/tset.Values/Echo"};
    auto ignore = [](auto &, auto &) { return 0; };
    auto warns = [](const char *text) { return log_text.find(text) != std::string::npos; };
    skein::rpc_server services;
    services.add(echo, ignore);
    services.add(denied, ignore);
    services.describe(pool.BuildFile(file));
    services.add(split, ignore);
    services.add(fan_out, ignore);
    services.add(misspelled, ignore);
    EXPECT(!warns("path=\"/test.Values/Echo") && warns("proto=\"(google.protobuf.Struct) returns"));
    EXPECT(warns("returns (stream google.protobuf.Value)\" proto="));
    EXPECT(warns("no such method") && warns("no such service"));
}

void a_cancelled_fiber_ends_quietly()
{
    skein::scope fibers;
    fibers.spawn("quiet", [] { throw skein::call_error(skein_sleep(SKEIN_NEVER)); });
    skein_yield();
    fibers.cancel();
    EXPECT(fibers.join() == -SKEIN_ECANCELED && !logged("quiet", "skein::call_error"));
}

void metrics_end_with_their_objects()
{
    const uint32_t before = skein_metrics_series(skein_shard_metrics());
    EXPECT(throws([] { skein::metric("no spaces", "Malformed."); }));
    EXPECT(throws([] { skein::metric("test_seconds", "Not a number.", SKEIN_HISTOGRAM); }));
    {
        skein::metric level("test_level", "A gauge.", SKEIN_GAUGE);
        level.value = -3;
        skein::handle<skein_snapshot, skein_snapshot_close> scrape(skein_metrics_snapshot_open());
        EXPECT(skein_metrics_gather(scrape.get(), SKEIN_NEVER) == 0);
        auto find = [](void *, const skein_series *series) {
            return std::strcmp(series->metric->name, "test_level") ? 0 : int(series->value);
        };
        EXPECT(skein_snapshot_visit(scrape.get(), find, nullptr) == -3);
    }
    EXPECT(skein_metrics_series(skein_shard_metrics()) == before);
}

void spans_continue_a_stored_trace()
{
    std::string exported;
    skein_telemetry_options options = SKEIN_TELEMETRY_OPTIONS_INIT;
    options.exporter.arg = &exported;
    options.exporter.export_spans = [](void *text, const skein_span_data *const *spans,
                                       size_t count, uint64_t) {
        for (size_t i = 0; i < count; i++)
            *static_cast<std::string *>(text) +=
                spans[i]->name + std::string(spans[i]->error ? "!" : ".");
        return 0;
    };
    skein_telemetry *telemetry = nullptr;
    char why[SKEIN_WHY_BYTES_MAX];
    EXPECT(skein_telemetry_open_why(&telemetry, &options, why) == 0);
    auto traceparent_in = [](const char *name, const std::string &parent) {
        skein::span span(name, SKEIN_SPAN_INTERNAL, parent);
        return skein::traceparent();
    };
    const size_t trace_bytes = 35; // the version and the trace's id
    const std::string first = traceparent_in("first", "malformed");
    EXPECT(first.size() > trace_bytes && skein::traceparent().empty());
    EXPECT(traceparent_in("later", first).substr(0, trace_bytes) == first.substr(0, trace_bytes));
    EXPECT(throws([] {
        skein::span span("failed");
        throw std::runtime_error("failure");
    }));
    skein_telemetry_close(telemetry, SKEIN_NEVER);
    EXPECT(exported == "first.later.failed!");
}

void run_cases()
{
    bool has_run = false;
    skein_rpc_run_deep([](void *flag) { *static_cast<bool *>(flag) = true; }, &has_run);
    EXPECT(has_run);
    handles_close_once();
    methods_are_compared_with_their_file();
    fibers_report_failures();
    unwinding_joins_fibers();
    a_cancelled_fiber_ends_quietly();
    metrics_end_with_their_objects();
    spans_continue_a_stored_trace();
    handlers_survive_exceptions(SKEIN_STACK_SMALL);
    handlers_survive_exceptions(SKEIN_STACK_HUGE);
}

// The second shard's state fails, and the first one is then destroyed where it can wait.
struct state {
    explicit state(int &count) : closed(&count)
    {
        if (skein_shard_index() == 1) {
            auto is_open = [] { return skein::shard_state<state>().closed.get() != nullptr; };
            EXPECT(skein::on_shard(0, is_open) == 1);
            throw std::runtime_error("no database");
        }
        background.spawn("sleeper", [] { return skein_sleep(SKEIN_NEVER); });
    }

    skein::handle<int, count_close> closed;
    skein::scope background;
};

void a_failed_start_destroys_the_states()
{
    int close_count = 0;
    skein::router router;
    skein_http_main_options options = SKEIN_HTTP_MAIN_OPTIONS_INIT;
    options.server = router.options("127.0.0.1:0");
    options.runtime.shard_count = 2;
    options.runtime.pin = false;
    EXPECT(skein::http_main<state>(options, close_count) == 1 && close_count == 2);
    EXPECT(logged("start", "std::runtime_error", "no database"));
}

// Its fiber asks for a reload, and still finds the other shard's state while it is being stopped.
struct visiting_state {
    visiting_state(skein_scope *background, int &out_found)
    {
        if (skein_shard_index() > 0)
            return;
        skein::spawn(background, "visitor", [&out_found] {
            kill(getpid(), SIGHUP);
            EXPECT(skein_sleep(SKEIN_NEVER) == -SKEIN_ECANCELED);
            skein_shield(true);
            auto read_mark = [] { return skein::shard_state<visiting_state>().mark; };
            out_found = skein::on_shard(1, read_mark);
            skein_shield(false);
        });
    }

    int mark = 5;
};

void hooks_work_beside_the_states()
{
    int found = 0, reload_count = 0;
    skein::router router;
    skein_http_main_options options = SKEIN_HTTP_MAIN_OPTIONS_INIT;
    options.server = router.options("127.0.0.1:0");
    options.shard_count = 2;
    options.arg = &reload_count;
    options.reload = [](void *count) {
        ++*static_cast<int *>(count);
        kill(getpid(), SIGTERM);
        throw 7;
    };
    EXPECT(skein::http_main<visiting_state>(options, found) == 0);
    EXPECT(found == 5 && reload_count == 1 && logged("reload", "int"));
}

} // namespace

int main()
{
    skein_log_sink sink = skein_log_stderr(SKEIN_LOG_WARN);
    sink.write = [](void *, const char *line, uint64_t count) {
        static std::mutex lock;
        std::lock_guard held(lock);
        log_text.append(line, count);
    };
    skein_log_set_sink(&sink);
    skein_runtime_options options = SKEIN_RUNTIME_OPTIONS_INIT;
    options.shard_count = 100000;
    EXPECT(throws([&] { skein::run([] {}, options); }));
    options.shard_count = 1;
    EXPECT(skein::run([] { throw 7; }, options) == -ENOTRECOVERABLE);
    EXPECT(skein::run(run_cases, options) == 0);
    a_failed_start_destroys_the_states();
    hooks_work_beside_the_states();
    if (failure_count > 0)
        std::fputs(log_text.c_str(), stdout);
    return failure_count > 0;
}
