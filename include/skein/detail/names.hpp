// SPDX-License-Identifier: Apache-2.0
#ifndef SKEIN_DETAIL_NAMES_HPP
#define SKEIN_DETAIL_NAMES_HPP

// Values that may be one of several structs, which their names tell apart: {"Take": {...}}.
// Include skein/node.hpp or skein/msg.hpp instead of this file.

#include "skein/json.hpp"

namespace skein {

// A list of structs, in any order. Each is known by its name without its namespace, or else by its
// member `static constexpr const char *skein_name`.
template <class... Structs> struct one_of {
};

namespace detail {

template <class T, class List> inline constexpr bool is_among = false;
template <class T, class... Structs>
inline constexpr bool is_among<T, one_of<Structs...>> = (std::is_same_v<T, Structs> || ...);

// Returns fn(value) for the struct that `text` names. Throws json_error.
template <class Result, class... Structs, class F>
Result visit_named(one_of<Structs...>, std::string_view text, json_source source, F fn)
{
    skein_json_value in = parse_value(text), at{}, more{};
    std::string name;
    if (in.text[0] == '{' && skein_json_next(in, &at)) {
        name = unquote(at);
        skein_json_next(in, &at);
        more = at;
    }
    std::optional<Result> result;
    [[maybe_unused]] auto attempt = [&](auto *type) {
        using T = std::remove_pointer_t<decltype(type)>;
        if (result || name != name_of<T>())
            return;
        const json_path path{nullptr, name.c_str(), 0};
        T value = read_within<T>(text.data(), at, source, &path);
        result = fn(value);
    };
    if (!name.empty() && !skein_json_next(in, &more))
        (attempt(static_cast<Structs *>(nullptr)), ...);
    if (result)
        return std::move(*result);
    std::string names;
    ((names += " " + std::string(name_of<Structs>())), ...);
    throw json_error("", "must be an object whose only key is one of:" + names);
}

} // namespace detail
} // namespace skein

#endif
