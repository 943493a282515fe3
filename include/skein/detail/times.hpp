// SPDX-License-Identifier: Apache-2.0
#ifndef SKEIN_DETAIL_TIMES_HPP
#define SKEIN_DETAIL_TIMES_HPP

// A part of skein/rest.hpp: times as text, in the form of RFC 3339 and in UTC. The largest and the
// smallest value of a time_point stand for PostgreSQL's infinity and -infinity.

#include <algorithm>
#include <charconv>
#include <chrono>
#include <cstdio>
#include <ctime>
#include <string>
#include <string_view>

namespace skein::detail {

using time_in_seconds = std::chrono::time_point<std::chrono::system_clock, std::chrono::seconds>;

// How many seconds from 1970 a Time reaches.
template <class Time>
inline constexpr double reach_of = std::chrono::duration<double>(Time::duration::max()).count();

// Whether a Time's limits have years of four digits, as with nanoseconds.
template <class Time> inline constexpr bool has_near_limits = reach_of<Time> < 1970 * 365 * 86400.0;

// The year before 1 is the year 0, or with `has_eras` the year 1 BC, as PostgreSQL needs it.
template <class Time> std::string format_date(Time time, bool has_eras = false)
{
    using namespace std::chrono;
    // Round towards 1970 first, since the second before the smallest time would overflow.
    auto whole = duration_cast<seconds>(time.time_since_epoch());
    auto us = static_cast<int>(floor<microseconds>(time.time_since_epoch() - whole).count());
    std::time_t since_1970 = whole.count() - (us < 0);
    std::tm parts{};
    gmtime_r(&since_1970, &parts);
    long long years = parts.tm_year + 1900LL;
    bool is_bc = has_eras && years < 1;
    char text[112];
    std::snprintf(text, sizeof(text), "%.4lld-%02d-%02dT%02d:%02d:%02d.%06dZ%s",
                  is_bc ? 1 - years : years, parts.tm_mon + 1, parts.tm_mday, parts.tm_hour,
                  parts.tm_min, parts.tm_sec, us < 0 ? us + 1'000'000 : us, is_bc ? " BC" : "");
    return text;
}

template <class Time> bool is_infinite(Time time)
{
    return time == Time::max() || (time == Time::min() && time != Time());
}

template <class Time> std::string format_time(Time time, bool has_eras = false)
{
    if (is_infinite(time))
        return time == Time::max() ? "infinity" : "-infinity";
    return format_date(time, has_eras);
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
    bool date(std::tm &out_parts, bool is_bc)
    {
        bool is_negative = !is_bc && skip("-");
        int years = 0, months = 0;
        if (!digits(std::clamp<size_t>(rest.find('-'), 4, 9), 999'999'999, years) || !skip("-") ||
            !digits(2, 12, months) || !skip("-") || !digits(2, 31, out_parts.tm_mday))
            return false;
        if (is_bc)
            years = 1 - years;
        out_parts.tm_year = (is_negative ? -years : years) - 1900;
        out_parts.tm_mon = months - 1;
        return true;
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

// Returns false if a Time cannot hold that moment.
template <class Time>
bool make_time(std::chrono::seconds whole, std::chrono::microseconds part, Time &out_time)
{
    using namespace std::chrono;
    using unit = typename Time::duration;
    if constexpr (has_near_limits<Time>) {
        if (abs(whole) > duration<double>(reach_of<Time> + 1))
            return false;
        // The text of a limit has lost its nanoseconds, but still means that limit.
        microseconds all = whole + part, most = floor<microseconds>(unit::max());
        microseconds least = duration_cast<microseconds>(unit::min());
        if (least > unit::min())
            least--;
        if (all > least && all < most)
            out_time = Time(floor<unit>(all));
        else
            out_time = all == most ? Time::max() : Time::min();
        return all >= least && all <= most;
    } else {
        if (abs(whole) >= duration<double>(reach_of<Time> - 1))
            return false;
        out_time = Time(floor<unit>(whole) + floor<unit>(part));
        return true;
    }
}

// It also takes a date, and the forms that databases write. A time without a zone is in UTC.
template <class Time> bool parse_time(std::string_view text, Time &out_time)
{
    if (text == "infinity" || text == "-infinity") {
        out_time = text[0] == '-' ? Time::min() : Time::max();
        return true;
    }
    bool is_bc = text.size() > 3 && text.substr(text.size() - 3) == " BC";
    time_text in{text.substr(0, is_bc ? text.size() - 3 : text.size())};
    std::tm parts{};
    int us = 0, offset = 0;
    if (!in.date(parts, is_bc) ||
        (in.skip("Tt ") && !(in.time_of_day(parts, us) && in.zone(offset))) || !in.rest.empty())
        return false;
    int written_month = parts.tm_mon;
    std::chrono::seconds whole(timegm(&parts) - offset); // this turns February 30 into March
    return parts.tm_mon == written_month &&
           make_time(whole, std::chrono::microseconds(us), out_time);
}

// The end of a message about the text `refused`, if that is a time which a Time cannot hold.
template <class Time> std::string describe_years(std::string_view refused)
{
    time_in_seconds wide;
    if (!parse_time(refused, wide))
        return "";
    auto years = static_cast<int>(std::min(reach_of<Time> / (365.2425 * 86400), 1e9));
    return ", in the years " + std::to_string(1970 - years) + " to " + std::to_string(1969 + years);
}

} // namespace skein::detail

#endif
