// SPDX-License-Identifier: Apache-2.0
#ifndef SKEIN_REST_HPP
#define SKEIN_REST_HPP

// All that a REST service in C++ needs: skein/skein.hpp, JSON, SQL, and typed requests and replies.
// It is apart from skein/skein.hpp because it includes <jansson.h>, whose names collide with those
// of other JSON libraries. The manual's page "A REST service in C++" explains it.
//
// The functions that read a request throw an http_error with the status 400, which names the field.

#include <jansson.h>

#include "skein/db.hpp"
#include "skein/json.hpp"
#include "skein/skein.hpp"

namespace skein {

namespace detail {

inline bool is_utf8(const char *text)
{
    json_t *string = json_string(text);
    bool is_valid = string != nullptr;
    json_decref(string);
    return is_valid;
}

template <class T> T read_parameter(const char *name, const char *text)
{
    if constexpr (is_optional<T>) {
        // A form sends a field that was left empty, and only a string can be empty.
        using Value = typename T::value_type;
        const bool is_given = text && (text[0] || std::is_same_v<Value, std::string>);
        return is_given ? T(read_parameter<Value>(name, text)) : T();
    } else {
        T value{};
        if (!text)
            throw http_error(400, std::string(name) + " is missing", name);
        bool is_valid = parse_text(text, value);
        if constexpr (std::is_floating_point_v<T>)
            is_valid = (is_valid || parse_number(text, value)) && std::isfinite(value);
        if (!is_valid)
            throw http_error(400, name + (" must be " + describe_type<T>(text)), name);
        if constexpr (std::is_same_v<T, std::string>)
            if (!is_utf8(text))
                throw http_error(400, std::string(name) + " must be UTF-8", name);
        return value;
    }
}

// A service stores what it is sent, and later writes it within its own arrays and objects. If a
// body could be as deep as a reply, one request could make every list with its row fail.
inline constexpr int body_depth_max = SKEIN_JSON_DEPTH_MAX / 2;

} // namespace detail

// Reads the request's JSON body. Another content type gives 415.
template <class T> T body(skein_http_exchange *x)
{
    skein_json_value parsed;
    int rc = skein_http_parse_json(x, &parsed, SKEIN_NEVER);
    if (const skein_json_error *error = skein_http_json_error(x); error && rc == -SKEIN_EINVALID)
        throw http_error(400, error->text, error->field);
    if (rc == -SKEIN_EFORMAT)
        throw http_error(415, "the body must have the type application/json");
    if (rc < 0)
        throw call_error(rc);
    if (rc > detail::body_depth_max)
        throw http_error(400, "the body is nested more than " +
                                  std::to_string(detail::body_depth_max) + " levels deep");
    const char *text = nullptr;
    detail::check(skein_http_body(x, &text, nullptr, SKEIN_NEVER));
    try {
        return detail::read_within<T>(text, parsed, detail::json_source::request);
    } catch (const json_error &error) {
        throw http_error(400, error.what(), error.field());
    }
}

// Reads what ":name" in the route has matched.
template <class T = std::string> T param(skein_http_exchange *x, const char *name)
{
    const char *text = skein_http_param(x, name);
    if (!text && !detail::is_optional<T>)
        throw std::logic_error(std::string("the route has no parameter :") + name);
    return detail::read_parameter<T>(name, text);
}

// Reads a query parameter, which must be present unless T is a std::optional.
template <class T = std::string> T query(skein_http_exchange *x, const char *name)
{
    return detail::read_parameter<T>(name, skein_http_query(x, name));
}

// The same with a value for a parameter that is absent.
template <class T> T query(skein_http_exchange *x, const char *name, T fallback)
{
    return query<std::optional<T>>(x, name).value_or(std::move(fallback));
}

// Sends `value` as a complete JSON response. Returns 0 or a negative code, for the handler to
// return.
template <class T> int reply(skein_http_exchange *x, int status, const T &value)
{
    skein_json out;
    skein_http_begin_json(x, &out);
    write_json(&out, nullptr, value);
    return skein_http_end_json(x, status, &out);
}

// Sends a response without a body, such as 204.
inline int reply(skein_http_exchange *x, int status)
{
    return skein_http_reply(x, status, nullptr, nullptr, 0);
}

} // namespace skein

#endif
