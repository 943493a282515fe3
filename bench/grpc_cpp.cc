// SPDX-License-Identifier: Apache-2.0
// The peer of `bench/run grpc`: Say and Repeat of example.Echo on gRPC C++. It has one thread on a
// completion queue, so that no call pays for a hand-over between threads on the single core.
#include <grpcpp/grpcpp.h>

#include "echo.grpc.pb.h"

namespace {

// For each method, as many as the load keeps in flight.
constexpr int awaited_call_count = 512;

struct port {
    example::Echo::AsyncService service;
    std::unique_ptr<grpc::ServerCompletionQueue> queue;
};

struct call {
    virtual ~call() = default;
    // Starts the next operation, after the last one has completed.
    virtual void step(port &on) = 0;

    grpc::ServerContext context;
    example::Note note;
    bool is_finished = false;
};

struct say : call {
    explicit say(port &on)
    {
        on.service.RequestSay(&context, &note, &writer, on.queue.get(), on.queue.get(), this);
    }
    void step(port &on) override
    {
        new say(on);
        is_finished = true;
        writer.Finish(note, grpc::Status::OK, this);
    }

    grpc::ServerAsyncResponseWriter<example::Note> writer{&context};
};

struct repeat : call {
    explicit repeat(port &on)
    {
        on.service.RequestRepeat(&context, &note, &writer, on.queue.get(), on.queue.get(), this);
    }
    void step(port &on) override
    {
        if (sent_count == 0) {
            new repeat(on);
            wanted_count = note.count();
        }
        note.set_count(++sent_count);
        is_finished = sent_count >= wanted_count;
        if (is_finished)
            writer.WriteAndFinish(note, {}, grpc::Status::OK, this);
        else
            writer.Write(note, this);
    }

    grpc::ServerAsyncWriter<example::Note> writer{&context};
    uint32_t sent_count = 0, wanted_count = 0;
};

} // namespace

int main(int argc, char **argv)
{
    if (argc != 2)
        return 64;
    port on;
    grpc::ServerBuilder builder;
    builder.AddListeningPort(std::string("127.0.0.1:") + argv[1],
                             grpc::InsecureServerCredentials());
    builder.RegisterService(&on.service);
    on.queue = builder.AddCompletionQueue();
    std::unique_ptr<grpc::Server> server = builder.BuildAndStart();
    if (!server)
        return 1;
    for (int i = 0; i < awaited_call_count; i++) {
        new say(on);
        new repeat(on);
    }
    void *tag;
    for (bool ok; on.queue->Next(&tag, &ok);) {
        call *current = static_cast<call *>(tag);
        if (ok && !current->is_finished)
            current->step(on);
        else
            delete current;
    }
}
