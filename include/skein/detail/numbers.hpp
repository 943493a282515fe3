// SPDX-License-Identifier: Apache-2.0
#ifndef SKEIN_DETAIL_NUMBERS_HPP
#define SKEIN_DETAIL_NUMBERS_HPP

// A part of skein/rest.hpp: numbers from their digits, with no other type in between.

#include <algorithm>
#include <charconv>
#include <cstdint>
#include <limits>
#include <string>
#include <string_view>
#include <type_traits>

namespace skein::detail {

template <class T> bool narrow(int64_t value, T &out_value)
{
    out_value = static_cast<T>(value);
    return static_cast<int64_t>(out_value) == value && (std::is_signed_v<T> || value >= 0);
}

template <class T> bool parse_all(std::string_view text, T &out_value)
{
    auto parsed = std::from_chars(text.data(), text.data() + text.size(), out_value);
    return parsed.ec == std::errc() && parsed.ptr == text.data() + text.size();
}

// The fewest digits that read back as `value`.
template <class T> std::string digits_of(T value)
{
    char text[32];
    return {text, std::to_chars(text, text + sizeof(text), value).ptr};
}

// The double with the same shortest digits, so that 19.99f is not written as 19.989999771118164.
inline double widen(float value)
{
    double wide = value;
    parse_all(digits_of(value), wide);
    return wide;
}

// A number as 0.digits times 10 to the power of `exponent`. No zero begins or ends the digits.
struct decimal {
    bool is_negative = false;
    std::string digits;
    int64_t exponent = 0;

    bool parse(std::string_view text)
    {
        auto skip = [&](char c) {
            bool found = !text.empty() && text[0] == c;
            text.remove_prefix(found);
            return found;
        };
        auto take_digits = [&] {
            std::string_view taken = text.substr(0, text.find_first_not_of("0123456789"));
            text.remove_prefix(taken.size());
            return taken;
        };
        is_negative = skip('-');
        digits = take_digits();
        exponent = static_cast<int64_t>(digits.size());
        if (skip('.'))
            digits += take_digits();
        if (skip('e') || skip('E')) {
            int64_t sign = !skip('+') && skip('-') ? -1 : 1;
            int32_t power = INT32_MAX; // a larger power leaves this unchanged
            if (text.empty())
                return false;
            parse_all(take_digits(), power);
            exponent += sign * power;
        }
        if (digits.empty() || !text.empty())
            return false;
        digits.erase(digits.find_last_not_of('0') + 1);
        size_t zero_count = digits.find_first_not_of('0');
        digits.erase(0, zero_count);
        exponent = digits.empty() ? 0 : exponent - static_cast<int64_t>(zero_count);
        return true;
    }
};

// An integer may be written as 100.00 or 1e2. A real number that is too small for T becomes zero.
template <class T> bool parse_number(std::string_view text, T &out_value)
{
    if (parse_all(text, out_value))
        return true;
    decimal number;
    if (!number.parse(text))
        return false;
    if constexpr (std::is_floating_point_v<T>) {
        out_value = number.is_negative ? -T() : T();
        return number.exponent < 0;
    } else {
        const int64_t digit_count_max = 40;
        if (number.exponent < static_cast<int64_t>(number.digits.size()) ||
            number.exponent > digit_count_max)
            return false;
        number.digits.resize(static_cast<size_t>(number.exponent), '0');
        return parse_all((number.is_negative && number.exponent > 0 ? "-" : "0") + number.digits,
                         out_value);
    }
}

// The end of a message about the text `refused`, if that is a number which a T cannot hold.
template <class T> std::string describe_reals(std::string_view refused)
{
    decimal number;
    if (!number.parse(refused) || number.exponent <= std::numeric_limits<T>::max_exponent10)
        return "";
    return std::is_same_v<T, float> ? " from -3.4e38 to 3.4e38" : " from -1.7e308 to 1.7e308";
}

} // namespace skein::detail

#endif
