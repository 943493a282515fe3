// SPDX-License-Identifier: Apache-2.0
#ifndef SKEIN_DETAIL_PROTO_CHECK_HPP
#define SKEIN_DETAIL_PROTO_CHECK_HPP

// A part of skein/skein.hpp, which compares the methods of a server with their .proto files.

#include <functional>
#include <string>
#include <vector>

#include "skein/log.h"
#include "skein/rpc.h"

namespace skein::detail
{

// Protobuf's pool knows every file that is linked in, so a method can be judged as soon as any file
// with a service has been described, whatever the order of the calls.
class proto_check
{
  public:
    template <class Request, class Response> void add(const skein_rpc_method &target)
    {
        pending_.push_back(
            {target.path, signature(std::string(Request().GetTypeName()), target.client_streams,
                                    std::string(Response().GetTypeName()), target.server_streams)});
        report();
    }

    template <class File> void describe(const File *file)
    {
        if (file->service_count() == 0)
            return;
        find_ = [pool = file->pool()](const std::string &path) -> std::string {
            size_t slash = path.rfind('/');
            const auto *service = pool->FindServiceByName(path.substr(1, slash - 1));
            const auto *found =
                service ? service->FindMethodByName(path.substr(slash + 1)) : nullptr;
            if (!found)
                return service ? "no such method" : "no such service";
            return signature(
                std::string(found->input_type()->full_name()), found->client_streaming(),
                std::string(found->output_type()->full_name()), found->server_streaming());
        };
        report();
    }

  private:
    struct declared {
        std::string path, types;
    };

    static std::string signature(const std::string &request, bool client_streams,
                                 const std::string &response, bool server_streams)
    {
        return (client_streams ? "(stream " : "(") + request +
               (server_streams ? ") returns (stream " : ") returns (") + response + ")";
    }

    void report()
    {
        if (!find_)
            return;
        for (const declared &one : pending_)
            if (std::string expected = find_(one.path); expected != one.types)
                warn(one, expected);
        pending_.clear();
    }

    // Servers are usually filled before the program has a log.
    static void warn(const declared &one, const std::string &expected)
    {
        skein_log_sink sink = skein_log_stderr(SKEIN_LOG_WARN), *before = skein_log_set_sink(&sink);
        if (before)
            skein_log_set_sink(before);
        skein_log_line(SKEIN_LOG_WARN, "rpc", "method differs from its .proto file",
                       "path=\"%.*s\" code=\"%.*s\" proto=\"%.*s\"", (int)one.path.size(),
                       one.path.data(), (int)one.types.size(), one.types.data(),
                       (int)expected.size(), expected.data());
        skein_log_set_sink(before);
    }

    std::vector<declared> pending_;
    std::function<std::string(const std::string &path)> find_;
};

} // namespace skein::detail

#endif
