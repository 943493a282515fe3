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

// Returns the index among `names` of the only key in `text`, and sets `out_value`.
// Throws json_error.
inline size_t find_named(std::initializer_list<std::string_view> names, std::string_view text,
                         skein_json_value &out_value)
{
    skein_json_value in = parse_value(text), at{};
    if (in.text[0] == '{' && skein_json_next(in, &at)) {
        std::string buffer;
        const auto found = std::find(names.begin(), names.end(), unquote(at, buffer));
        skein_json_next(in, &at);
        out_value = at;
        if (found != names.end() && !found->empty() && !skein_json_next(in, &at))
            return static_cast<size_t>(found - names.begin());
    }
    std::string all;
    for (std::string_view name : names)
        all.append(" ").append(name);
    throw json_error("", "must be an object whose only key is one of:" + all);
}

// As a constant, a name costs no code.
template <class T> inline constexpr std::string_view constant_name = name_of<T>();

template <class Result, class T, class F>
Result visit_as(const char *text, skein_json_value in, json_source source, const char *name, F &fn)
{
    const json_path path{nullptr, name, 0};
    T value = read_within<T>(text, in, source, &path);
    return fn(value);
}

// Returns fn(value) for the struct that `text` names. Throws json_error.
template <class Result, class... Structs, class F>
Result visit_named(one_of<Structs...>, std::string_view text, json_source source, F fn)
{
    using visitor = Result(const char *, skein_json_value, json_source, const char *, F &);
    visitor *const visitors[] = {visit_as<Result, Structs, F>..., nullptr};
    const std::initializer_list<std::string_view> names = {constant_name<Structs>...};
    skein_json_value in{};
    const size_t index = find_named(names, text, in);
    return visitors[index](text.data(), in, source, std::string(names.begin()[index]).c_str(), fn);
}

} // namespace detail
} // namespace skein

#endif
