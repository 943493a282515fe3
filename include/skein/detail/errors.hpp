// SPDX-License-Identifier: Apache-2.0
#ifndef SKEIN_DETAIL_ERRORS_HPP
#define SKEIN_DETAIL_ERRORS_HPP

// The exceptions that have a meaning to Skein. Include skein/skein.hpp instead of this file.

#include <cstdio>
#include <stdexcept>
#include <string>
#include <utility>

#include "skein/json.h"

namespace skein {

// A call to the library has failed. A handler that lets this pass answers as if it had returned
// code(), so the client never sees the text.
class call_error : public std::runtime_error {
public:
    explicit call_error(int rc) : call_error(rc, skein_error_text(rc)) {}
    call_error(int rc, const std::string &text) : std::runtime_error(text), code_(rc) {}
    int code() const { return code_; }

    // Writes what the log says if nobody catches it.
    virtual void write_for_log(char *out_text, size_t bytes) const noexcept
    {
        std::snprintf(out_text, bytes, "%s", what());
    }

private:
    int code_;
};

// An HTTP handler that throws this answers with the status and {"error": TEXT}, and also with
// "field" if the error concerns one field or parameter of the request.
class http_error : public std::runtime_error {
public:
    http_error(int http_status, const std::string &text, std::string field_name = {})
        : std::runtime_error(text), status_(http_status), field_(std::move(field_name))
    {
    }
    int status() const { return status_; }
    const std::string &field() const { return field_; }

    int reply(skein_http_exchange *x) const
    {
        skein_json out;
        skein_http_begin_json(x, &out);
        skein_json_object(&out, nullptr);
        skein_json_text(&out, "error", what());
        if (!field_.empty())
            skein_json_text_bytes(&out, "field", field_.data(), field_.size());
        skein_json_end(&out);
        return skein_http_end_json(x, status_, &out);
    }

private:
    int status_;
    std::string field_;
};

namespace detail {

inline int check(int rc) { return rc < 0 ? throw call_error(rc) : rc; }

} // namespace detail
} // namespace skein

#endif
