// SPDX-License-Identifier: Apache-2.0
#ifndef SKEIN_DETAIL_TIMES_HPP
#define SKEIN_DETAIL_TIMES_HPP

// A part of skein/rest.hpp: times as text, in the form of RFC 3339 and in UTC. The largest and the
// smallest value of a time_point stand for PostgreSQL's infinity and -infinity.

#include <algorithm>
#include <chrono>
#include <cstdio>
#include <string>
#include <string_view>

#include "skein/json.h"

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
    char text[SKEIN_JSON_TIME_BYTES], era[2 * SKEIN_JSON_TIME_BYTES];
    skein_json_format_time(whole.count() - (us < 0),
                           static_cast<uint32_t>(us < 0 ? us + 1'000'000 : us), text);
    size_t year_bytes = 0;
    const long long years = has_eras ? std::stoll(text, &year_bytes) : 1;
    if (years >= 1)
        return text;
    std::snprintf(era, sizeof(era), "%.4lld%s BC", 1 - years, text + year_bytes);
    return era;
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

// It takes the forms of skein_json_parse_time.
template <class Time> bool parse_time(std::string_view text, Time &out_time)
{
    if (text == "infinity" || text == "-infinity") {
        out_time = text[0] == '-' ? Time::min() : Time::max();
        return true;
    }
    int64_t whole = 0;
    uint32_t us = 0;
    return skein_json_parse_time(text.data(), text.size(), &whole, &us) == 0 &&
           make_time(std::chrono::seconds(whole), std::chrono::microseconds(us), out_time);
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
