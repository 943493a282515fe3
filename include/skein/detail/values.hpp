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

// Calls fn(name, member) for each field of a struct.
template <class T, class F> void for_each_field(T &object, F &&fn)
{
    static const std::vector<std::string> names = split_names(T::skein_field_names());
    size_t index = 0;
    std::apply([&](auto &...member) { (fn(names.at(index++).c_str(), member), ...); },
               object.skein_fields());
}

template <class T> bool narrow(int64_t value, T &out_value)
{
    out_value = static_cast<T>(value);
    return static_cast<int64_t>(out_value) == value && (std::is_signed_v<T> || value >= 0);
}

// ---- times, in the form of RFC 3339 and in UTC ----

template <class Time> std::string format_time(Time time)
{
    using namespace std::chrono;
    auto whole = floor<seconds>(time);
    std::time_t since_1970 = whole.time_since_epoch().count();
    std::tm parts{};
    gmtime_r(&since_1970, &parts);
    char text[96];
    std::snprintf(text, sizeof(text), "%04d-%02d-%02dT%02d:%02d:%02d.%06dZ", parts.tm_year + 1900,
                  parts.tm_mon + 1, parts.tm_mday, parts.tm_hour, parts.tm_min, parts.tm_sec,
                  static_cast<int>(duration_cast<microseconds>(time - whole).count()));
    return text;
}

// Reads the fields of a time from the front of `rest`.
struct time_text {
    std::string_view rest;

    bool skip(std::string_view choices)
    {
        bool found = !rest.empty() && choices.find(rest[0]) != choices.npos;
        rest.remove_prefix(found);
        return found;
    }
    bool digits(size_t count, int most, int &out_number)
    {
        if (std::min(rest.find_first_not_of("0123456789"), rest.size()) < count)
            return false;
        std::from_chars(rest.data(), rest.data() + count, out_number);
        rest.remove_prefix(count);
        return out_number <= most;
    }
    bool time_of_day(std::tm &out_parts, int &out_us)
    {
        if (!digits(2, 23, out_parts.tm_hour) || !skip(":") || !digits(2, 59, out_parts.tm_min) ||
            !skip(":") || !digits(2, 59, out_parts.tm_sec))
            return false;
        if (skip("."))
            for (int digit, scale = 100000; digits(1, 9, digit); scale /= 10)
                out_us += digit * scale;
        return true;
    }
    bool zone(int &out_seconds)
    {
        int sign = skip("+") ? 1 : -static_cast<int>(skip("-")), hour = 0, minute = 0, second = 0;
        if (sign == 0)
            return rest.empty() || skip("Zz");
        bool is_valid = digits(2, 23, hour) && (!skip(":") || digits(2, 59, minute)) &&
                        (!skip(":") || digits(2, 59, second));
        out_seconds = sign * (hour * 3600 + minute * 60 + second);
        return is_valid;
    }
};

// It also takes a date, and the forms that databases write. A time without a zone is in UTC.
template <class Time> bool parse_time(std::string_view text, Time &out_time)
{
    using namespace std::chrono;
    time_text in{text};
    std::tm parts{};
    int years = 0, months = 0, days = 0, us = 0, offset = 0;
    if (!in.digits(4, 9999, years) || !in.skip("-") || !in.digits(2, 12, months) || !in.skip("-") ||
        !in.digits(2, 31, days))
        return false;
    if ((in.skip("Tt ") && !(in.time_of_day(parts, us) && in.zone(offset))) || !in.rest.empty())
        return false;
    parts.tm_year = years - 1900;
    parts.tm_mon = months - 1;
    parts.tm_mday = days;
    seconds whole(timegm(&parts) - offset); // this turns February 30 into a day in March
    duration<double> limit = typename Time::duration(Time::duration::max());
    if (parts.tm_mon != months - 1 || abs(whole) + seconds(1) >= limit)
        return false;
    out_time = Time(floor<typename Time::duration>(whole + microseconds(us)));
    return true;
}

// ---- values as plain text ----

template <class T> bool parse_text(std::string_view text, T &out_value)
{
    if constexpr (std::is_same_v<T, std::string>) {
        out_value = text;
        return true;
    } else if constexpr (std::is_same_v<T, bool>) {
        out_value = text == "true" || text == "t" || text == "1";
        return out_value || text == "false" || text == "f" || text == "0";
    } else if constexpr (std::is_arithmetic_v<T>) {
        auto parsed = std::from_chars(text.data(), text.data() + text.size(), out_value);
        return parsed.ec == std::errc() && parsed.ptr == text.data() + text.size();
    } else if constexpr (is_time<T>) {
        return parse_time(text, out_value);
    } else {
        static_assert(unsupported<T>, "this type cannot be read; a struct needs SKEIN_FIELDS");
    }
}

// What a value must be in order to become a T, for a message.
template <class T> std::string describe_type()
{
    if constexpr (std::is_same_v<T, bool>)
        return "true or false";
    else if constexpr (std::is_integral_v<T>)
        return sizeof(T) == 8 && std::is_signed_v<T>
                   ? "an integer"
                   : "an integer from " + std::to_string(std::numeric_limits<T>::min()) + " to " +
                         std::to_string(std::numeric_limits<T>::max());
    else if constexpr (std::is_floating_point_v<T>)
        return "a number";
    else if constexpr (is_time<T>)
        return "a time such as 2026-11-20T21:00:00Z";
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
