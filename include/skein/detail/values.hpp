// SPDX-License-Identifier: Apache-2.0
#ifndef SKEIN_DETAIL_VALUES_HPP
#define SKEIN_DETAIL_VALUES_HPP

// The C++ types that JSON, SQL and a request's parameters have in common. Include skein/rest.hpp
// instead of this file.

#include <algorithm>
#include <array>
#include <charconv>
#include <chrono>
#include <cstddef>
#include <cstdint>
#include <cstdio>
#include <ctime>
#include <limits>
#include <optional>
#include <stdexcept>
#include <string>
#include <string_view>
#include <tuple>
#include <type_traits>
#include <variant>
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
#define SKEIN_NAMED_FIELDS(names, ...)                                                         \
    [[maybe_unused]] auto skein_fields() { return ::skein::detail::refer(__VA_ARGS__); }       \
    [[maybe_unused]] auto skein_fields() const { return ::skein::detail::refer(__VA_ARGS__); } \
    [[maybe_unused]] static const char *skein_field_names() { return names; }

// Lists the members that a replicated service deliberately does not store. It refuses to compile
// with a struct that has a member in neither list.
#define SKEIN_UNSTORED_FIELDS(...) \
    [[maybe_unused]] auto skein_unstored_fields() { return ::skein::detail::refer(__VA_ARGS__); }

// Lists the values of an enum, after its declaration and in its namespace. They are written by
// their names, and the value 0 must be among them if the enum is stored.
//
//     enum class state { held, sold };
//     SKEIN_ENUMERATORS(state::held, state::sold)
#define SKEIN_ENUMERATORS(...) SKEIN_NAMED_ENUMERATORS(#__VA_ARGS__, __VA_ARGS__)

// The same with other names, as in SKEIN_NAMED_ENUMERATORS("new, sold", state::fresh, state::sold).
#define SKEIN_NAMED_ENUMERATORS(names, ...)                 \
    [[maybe_unused]] inline auto skein_enumerators(         \
        decltype(std::array{__VA_ARGS__})::value_type)      \
    {                                                       \
        return std::pair(names, std::array{__VA_ARGS__});   \
    }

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

template <class T> inline constexpr bool is_array = false;
template <class T, size_t Count> inline constexpr bool is_array<std::array<T, Count>> = true;

template <class T> inline constexpr bool is_variant = false;
template <class... T> inline constexpr bool is_variant<std::variant<T...>> = true;

template <class T> inline constexpr bool is_tuple = false;
template <class... T> inline constexpr bool is_tuple<std::tuple<T...>> = true;

template <class T> inline constexpr bool is_time = false;
template <class Unit>
inline constexpr bool is_time<std::chrono::time_point<std::chrono::system_clock, Unit>> = true;

template <class T, class = void> inline constexpr bool is_map = false;
template <class T> inline constexpr bool is_map<T, std::void_t<typename T::mapped_type>> = true;

// An ordered set, such as std::set.
template <class T, class = void> inline constexpr bool is_set = false;
template <class T>
inline constexpr bool
    is_set<T, std::void_t<typename T::key_compare, typename T::insert_return_type>> = !is_map<T>;

template <class T, class = void> inline constexpr bool has_enumerators = false;
template <class T>
inline constexpr bool has_enumerators<T, std::void_t<decltype(skein_enumerators(T{}))>> = true;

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

// The addresses of a struct's members. A std::tuple would cost the compiler dozens of functions for
// each struct. For the same reason, the work on fields is mostly done by ordinary functions, which
// get one function for each member's type.
template <class... T> struct members {
    static constexpr size_t count = sizeof...(T);
    void *at[count + 1];
};

template <class... T> members<T...> refer(T &...member)
{
    return {{const_cast<void *>(static_cast<const void *>(__builtin_addressof(member)))...}};
}

template <class T> using members_of = decltype(std::declval<T &>().skein_fields());

// The names of the `count` members of a struct.
struct field_list {
    std::vector<std::string> names;
    std::vector<size_t> order; // their indexes, sorted by name
    bool is_plain = true;      // they differ, and none has a character that JSON escapes

    field_list(const char *text, size_t count) : names(split_names(text))
    {
        if (names.size() < count)
            throw std::out_of_range(std::string("a field has no name among: ") + text);
        names.resize(count);
        for (size_t i = 0; i < count; i++) {
            is_plain &= names[i].find_first_of("\\\"") == std::string::npos;
            order.push_back(i);
            for (size_t k = i; k > 0 && names[order[k - 1]] >= names[i]; k--) {
                is_plain &= names[order[k - 1]] != names[i];
                std::swap(order[k - 1], order[k]);
            }
        }
    }
};

template <class T> const field_list &fields_of()
{
    static const field_list list(T::skein_field_names(), members_of<T>::count);
    return list;
}

template <class F, class... T>
void visit_members([[maybe_unused]] const members<T...> &all,
                   [[maybe_unused]] const field_list &list, [[maybe_unused]] F &fn)
{
    [[maybe_unused]] size_t i = 0;
    ((fn(list.names[i].c_str(), *static_cast<T *>(all.at[i])), i++), ...);
}

// Calls fn(name, member) for each field of a struct.
template <class T, class F> void for_each_field(T &object, F &&fn)
{
    visit_members(object.skein_fields(), fields_of<std::remove_const_t<T>>(), fn);
}

// ---- the names of structs and enumerators ----

template <class T, class = void> inline constexpr bool has_name = false;
template <class T> inline constexpr bool has_name<T, std::void_t<decltype(T::skein_name)>> = true;

// With GCC and with Clang, this function's signature ends in "T = a::Name]".
template <class T> constexpr auto declared_name()
{
    std::string_view text = __PRETTY_FUNCTION__;
    text.remove_suffix(1);
    return text.substr(text.find_last_of(": ") + 1);
}

template <class T> constexpr std::string_view name_of()
{
    if constexpr (has_name<T>) {
        return T::skein_name;
    } else {
        static_assert(declared_name<T>().back() != '>', "give this template a skein_name");
        return declared_name<T>();
    }
}

template <class T> const std::vector<std::pair<std::string, T>> &enumerators_of()
{
    static_assert(has_enumerators<T>, "an enum needs SKEIN_ENUMERATORS, in its own namespace");
    static const auto all = [] {
        std::vector<std::pair<std::string, T>> named;
        if constexpr (has_enumerators<T>) {
            const auto [list, values] = skein_enumerators(T{});
            for (const std::string &name : split_names(list))
                named.emplace_back(name.substr(name.rfind(':') + 1), values.at(named.size()));
        }
        return named;
    }();
    return all;
}

// Returns null if `value` has no name.
template <class T> const char *enumerator_name(T value)
{
    for (const auto &[name, own] : enumerators_of<T>())
        if (own == value)
            return name.c_str();
    return nullptr;
}

template <class T> std::string list_enumerators()
{
    std::string names;
    for (const auto &one : enumerators_of<T>())
        names += " " + one.first;
    return names;
}

template <class... Structs> std::string list_alternatives(const std::variant<Structs...> *)
{
    static_assert((has_fields<Structs> && ...),
                  "the alternatives of a variant are structs with SKEIN_FIELDS");
    return ((" " + std::string(name_of<Structs>())) + ...);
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
    } else if constexpr (std::is_enum_v<T>) {
        for (const auto &[name, value] : enumerators_of<T>()) {
            if (name == text) {
                out_value = value;
                return true;
            }
        }
        return false;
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
    else if constexpr (std::is_enum_v<T>)
        return "one of:" + list_enumerators<T>();
    else if constexpr (is_variant<T>)
        return "an object whose only key is one of:" + list_alternatives(static_cast<T *>(nullptr));
    else if constexpr (is_array<T>)
        return "an array of " + std::to_string(std::tuple_size_v<T>) + " items";
    else if constexpr (is_vector<T> || is_set<T>)
        return "an array";
    else if constexpr (is_map<T> || has_fields<T>)
        return "an object";
    else
        return "a string";
}

} // namespace detail
} // namespace skein

#endif
