// SPDX-License-Identifier: Apache-2.0
#ifndef SKEIN_DETAIL_VALUES_HPP
#define SKEIN_DETAIL_VALUES_HPP

// The C++ types that JSON, SQL and a request's parameters have in common. Include skein/rest.hpp
// instead of this file.

#include <algorithm>
#include <charconv>
#include <chrono>
#include <cstddef>
#include <cstdint>
#include <cstdio>
#include <ctime>
#include <limits>
#include <optional>
#include <string>
#include <string_view>
#include <tuple>
#include <type_traits>
#include <vector>

#include "skein/detail/numbers.hpp"
#include "skein/detail/times.hpp"

// Lists the members of a struct that are read and written, after their declarations. Their names
// are the keys in JSON, and find the columns of a row.
//
//     struct note {
//         int64_t id;
//         std::optional<std::string> body;
//         SKEIN_FIELDS(id, body)
//     };
#define SKEIN_FIELDS(...) SKEIN_NAMED_FIELDS(#__VA_ARGS__, __VA_ARGS__)

// The same with other names, as in SKEIN_NAMED_FIELDS("id, default", id, is_default).
#define SKEIN_NAMED_FIELDS(names, ...)                                           \
    [[maybe_unused]] auto skein_fields() { return std::tie(__VA_ARGS__); }       \
    [[maybe_unused]] auto skein_fields() const { return std::tie(__VA_ARGS__); } \
    [[maybe_unused]] static const char *skein_field_names() { return names; }

namespace skein {

// A value that is JSON text already.
struct raw_json {
    std::string text;
};

namespace detail {

template <class T> inline constexpr bool unsupported = false;

template <class T> inline constexpr bool is_optional = false;
template <class T> inline constexpr bool is_optional<std::optional<T>> = true;

template <class T> inline constexpr bool is_vector = false;
template <class T> inline constexpr bool is_vector<std::vector<T>> = true;

template <class T> inline constexpr bool is_tuple = false;
template <class... T> inline constexpr bool is_tuple<std::tuple<T...>> = true;

template <class T> inline constexpr bool is_time = false;
template <class Unit>
inline constexpr bool is_time<std::chrono::time_point<std::chrono::system_clock, Unit>> = true;

template <class T, class = void> inline constexpr bool is_map = false;
template <class T> inline constexpr bool is_map<T, std::void_t<typename T::mapped_type>> = true;

template <class T, class = void> inline constexpr bool has_fields = false;
template <class T>
inline constexpr bool has_fields<T, std::void_t<decltype(T::skein_field_names())>> = true;

template <class T>
inline constexpr bool is_null = std::is_null_pointer_v<T> || std::is_same_v<T, std::nullopt_t>;

template <class T>
inline constexpr bool is_text = !is_null<T> && std::is_convertible_v<const T &, std::string_view>;

template <class T> bool is_null_text(const T &text)
{
    if constexpr (std::is_pointer_v<T>)
        return text == nullptr;
    else
        return false;
}

inline std::vector<std::string> split_names(std::string_view list)
{
    std::vector<std::string> names;
    for (size_t at = 0; (at = list.find_first_not_of(", ", at)) != list.npos;) {
        names.emplace_back(list.substr(at, list.find_first_of(", ", at) - at));
        at += names.back().size();
    }
    return names;
}

template <class T> const std::vector<std::string> &field_names()
{
    static const std::vector<std::string> names = split_names(T::skein_field_names());
    return names;
}

// Calls fn(name, member) for each field of a struct.
template <class T, class F> void for_each_field(T &object, F &&fn)
{
    const std::vector<std::string> &names = field_names<std::remove_const_t<T>>();
    size_t index = 0;
    std::apply([&](auto &...member) { (fn(names.at(index++).c_str(), member), ...); },
               object.skein_fields());
}

// ---- values as plain text ----

template <class T> bool parse_text(std::string_view text, T &out_value)
{
    if constexpr (std::is_same_v<T, std::string>) {
        if (text.size() > out_value.capacity())
            out_value = std::string(text); // quicker than growing
        else
            out_value = text;
        return true;
    } else if constexpr (std::is_same_v<T, bool>) {
        const int truth = skein_json_parse_bool(text.data(), text.size());
        out_value = truth > 0;
        return truth >= 0;
    } else if constexpr (std::is_arithmetic_v<T>) {
        return parse_all(text, out_value);
    } else if constexpr (is_time<T>) {
        return parse_time(text, out_value);
    } else {
        static_assert(unsupported<T>, "this type cannot be read; a struct needs SKEIN_FIELDS");
    }
}

// What a value must be in order to become a T, for a message about the text `refused`.
template <class T> std::string describe_type([[maybe_unused]] std::string_view refused = {})
{
    if constexpr (std::is_same_v<T, bool>)
        return "true or false";
    else if constexpr (std::is_integral_v<T>)
        return sizeof(T) == 8 && std::is_signed_v<T>
                   ? "an integer"
                   : "an integer from " + std::to_string(std::numeric_limits<T>::min()) + " to " +
                         std::to_string(std::numeric_limits<T>::max());
    else if constexpr (std::is_floating_point_v<T>)
        return "a number" + describe_reals<T>(refused);
    else if constexpr (is_time<T>)
        return "a time such as 2026-11-20T21:00:00Z" + describe_years<T>(refused);
    else if constexpr (std::is_same_v<T, std::vector<std::byte>>)
        return "bytes in base64";
    else if constexpr (is_vector<T>)
        return "an array";
    else if constexpr (is_map<T> || has_fields<T>)
        return "an object";
    else
        return "a string";
}

} // namespace detail
} // namespace skein

#endif
