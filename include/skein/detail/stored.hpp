// SPDX-License-Identifier: Apache-2.0
#ifndef SKEIN_DETAIL_STORED_HPP
#define SKEIN_DETAIL_STORED_HPP

// How a typed service stores its values, and describes their types to the library. Include
// skein/node.hpp instead of this file. The format is in docs/design/formats.md.
//
// A value is JSON whose fields are sorted by name, and left out if they are zero. So all versions
// of a program write the same bytes for a value, until a new field is put to use.

#include <cstring>
#include <numeric>

#include "skein/detail/errors.hpp"
#include "skein/detail/names.hpp"

namespace skein {
namespace detail {

template <class T> inline constexpr bool is_bytes = std::is_same_v<T, std::vector<std::byte>>;

template <class T, class = void> inline constexpr bool is_sorted_map = false;
template <class T>
inline constexpr bool is_sorted_map<T, std::void_t<typename T::key_compare>> =
    std::is_same_v<typename T::key_type, std::string>;

template <class T> bool is_zero(const T &value);

template <class... T> bool are_zero([[maybe_unused]] const members<T...> &all)
{
    [[maybe_unused]] size_t i = 0;
    return (is_zero(*static_cast<T *>(all.at[i++])) && ...);
}

template <class T> bool is_zero(const T &value)
{
    if constexpr (has_fields<T>)
        return are_zero(value.skein_fields());
    else if constexpr (is_optional<T>)
        return !value;
    else if constexpr (std::is_floating_point_v<T>)
        return value == 0 && !std::signbit(value);
    else if constexpr (std::is_integral_v<T> || std::is_enum_v<T> || is_time<T>)
        return value == T{};
    else if constexpr (is_variant<T>)
        return value.index() == 0 && is_zero(std::get<0>(value));
    else if constexpr (is_array<T>)
        return std::all_of(value.begin(), value.end(), is_zero<typename T::value_type>);
    else if constexpr (std::is_same_v<T, raw_json>)
        return value.text.empty();
    else
        return value.empty();
}

// ---- values ----

inline void require_storable(bool holds, const char *key, const char *problem)
{
    if (!holds)
        throw call_error(-SKEIN_EINVALID, std::string(key ? key : "a value") + " " + problem);
}

inline bool is_ascii(std::string_view text)
{
    uint64_t bits = 0;
    for (uint64_t word; text.size() >= sizeof word; text.remove_prefix(sizeof word)) {
        std::memcpy(&word, text.data(), sizeof word);
        bits |= word;
    }
    for (unsigned char c : text)
        bits |= c;
    return (bits & 0x8080808080808080) == 0;
}

// The writer would replace what is not UTF-8.
inline bool survives_json(const std::string &text)
{
    return is_ascii(text) || from_json<std::string>(to_json(text)) == text;
}

// A record is also read by browsers, so it keeps its zeros.
enum class zeros { omitted, kept };

template <class T> void write_stored(skein_json *out, const char *key, const T &value, zeros mode);

using writer = void(skein_json *out, const char *key, const void *value, zeros mode);

template <class T> void write_any(skein_json *out, const char *key, const void *value, zeros mode)
{
    write_stored(out, key, *static_cast<const T *>(value), mode);
}

template <class T> void write_field(skein_json *out, const char *key, const void *field, zeros mode)
{
    const T &value = *static_cast<const T *>(field);
    if ((mode == zeros::kept && !is_optional<T> && !std::is_same_v<T, raw_json>) || !is_zero(value))
        write_stored(out, key, value, mode);
}

template <class Members> struct writers_of;
template <class... T> struct writers_of<members<T...>> {
    static constexpr writer *all[] = {write_field<std::decay_t<T>>..., nullptr};
};

inline void write_fields(skein_json *out, const char *key, const field_list &list,
                         writer *const *writers, void *const *at, zeros mode)
{
    skein_json_object(out, key);
    for (size_t i : list.order)
        writers[i](out, list.names[i].c_str(), at[i], mode);
    skein_json_end(out);
}

template <class T>
void write_stored(skein_json *out, const char *key, const T &value, [[maybe_unused]] zeros mode)
{
    if constexpr (has_fields<T>) {
        const auto all = value.skein_fields();
        write_fields(out, key, fields_of<T>(), writers_of<members_of<const T>>::all, all.at, mode);
    } else if constexpr (is_optional<T>) {
        if (value)
            write_stored(out, key, *value, mode);
        else
            skein_json_null(out, key);
    } else if constexpr (is_map<T>) {
        skein_json_object(out, key);
        for (const auto &[name, item] : value) {
            require_storable(!has_nul(name) && survives_json(name), key,
                             "has a key that is not UTF-8, or contains a NUL");
            write_stored(out, name.c_str(), item, mode);
        }
        skein_json_end(out);
    } else if constexpr (is_variant<T>) {
        skein_json_object(out, key);
        std::visit([&](const auto &one) { write_stored(out, name_text(one), one, mode); }, value);
        skein_json_end(out);
    } else if constexpr ((is_vector<T> && !is_bytes<T>) || is_set<T> || is_array<T>) {
        skein_json_array(out, key);
        for (const typename T::value_type &item : value)
            write_stored(out, nullptr, item, mode);
        skein_json_end(out);
    } else if constexpr (std::is_same_v<T, std::string>) {
        const size_t start = out->bytes;
        write_json(out, key, value);
        // Only a text in which the writer may have put U+FFFD needs the check.
        const bool is_suspect = std::memchr(out->data + start, 0xef, out->bytes - start);
        require_storable(!is_suspect || survives_json(value), key,
                         "is not UTF-8; keep other data in a std::vector<std::byte>");
    } else {
        if constexpr (std::is_floating_point_v<T>) {
            require_storable(std::isfinite(value), key, "is not a finite number");
        } else if constexpr (std::is_enum_v<T>) {
            require_storable(enumerator_name(value), key, "is not among its SKEIN_ENUMERATORS");
        } else if constexpr (is_time<T>) {
            T again{};
            require_storable(parse_time(format_time(value), again) && again == value, key,
                             "is a time that JSON cannot hold");
        }
        write_json(out, key, value);
    }
}

inline std::string stored_text(writer *write, const void *value, zeros mode, const char *name)
{
    json_text text;
    if (name)
        skein_json_object(&text.out, nullptr);
    write(&text.out, name, value, mode);
    if (name)
        skein_json_end(&text.out);
    return text.finish();
}

// With a `name`, the value is wrapped as in {"NAME": VALUE}.
template <class T>
std::string to_stored(const T &value, zeros mode = zeros::omitted, const char *name = nullptr)
{
    return stored_text(write_any<T>, __builtin_addressof(value), mode, name);
}

// ---- members that would be lost ----

// An aggregate has as many members as it takes initializers. These stand for any of them.
template <size_t> struct any_member {
    template <class T> operator T() const { std::abort(); }
};
template <class Derived> struct any_base {
    template <class T, std::enable_if_t<std::is_base_of_v<T, Derived>, int> = 0,
              std::enable_if_t<!std::is_same_v<T, Derived>, int> = 0>
    operator T() const
    {
        std::abort();
    }
};

#pragma GCC diagnostic push
#pragma GCC diagnostic ignored "-Wmissing-field-initializers"
#pragma GCC diagnostic ignored "-Wconversion"
template <class T, class Indexes, class = void> inline constexpr bool takes_members = false;
template <class T, size_t... Index>
inline constexpr bool takes_members<T, std::index_sequence<Index...>,
                                    std::void_t<decltype(T{any_member<Index>{}...})>> = true;

template <class T, class = void> inline constexpr bool has_base = false;
template <class T>
inline constexpr bool has_base<T, std::void_t<decltype(T{any_base<T>{}})>> = true;
#pragma GCC diagnostic pop

// A plain array takes an initializer for each of its items.
template <class Members> inline constexpr size_t initializer_count = 0;
template <class... T>
inline constexpr size_t initializer_count<members<T...>> =
    (0 + ... + (sizeof(T) / sizeof(std::remove_all_extents_t<T>)));

template <class T, class = void> inline constexpr size_t unstored_count = 0;
template <class T>
inline constexpr size_t unstored_count<T, std::void_t<decltype(&T::skein_unstored_fields)>> =
    initializer_count<decltype(std::declval<T &>().skein_unstored_fields())>;

// The members of a class with constructors, private members or a base cannot be counted.
template <class T> constexpr bool omits_member()
{
    constexpr size_t count = members_of<T>::count + unstored_count<T>;
    if constexpr (std::is_aggregate_v<T>)
        return takes_members<T, std::make_index_sequence<count + 1>> && !has_base<T>;
    else
        return false;
}

// ---- the schema ----

template <class T> std::string scalar_type()
{
    if constexpr (std::is_same_v<T, bool>)
        return "bool";
    else if constexpr (std::is_integral_v<T>)
        return (std::is_signed_v<T> ? "int" : "uint") + std::to_string(8 * sizeof(T));
    else if constexpr (std::is_same_v<T, float> || std::is_same_v<T, double>)
        return "float" + std::to_string(8 * sizeof(T));
    else if constexpr (std::is_same_v<T, std::string>)
        return "text";
    else if constexpr (is_bytes<T>)
        return "bytes";
    else if constexpr (std::is_same_v<T, raw_json>)
        return "json";
    else if constexpr (is_time<T>)
        return "time in " + std::to_string(T::period::num) + "/" + std::to_string(T::period::den);
    else
        static_assert(unsupported<T>, "this type cannot be stored; a struct needs SKEIN_FIELDS");
}

// The `schema` of skein_machine_extras.
class schema {
public:
    const std::string &text() const { return text_; }

    void add_line(const std::string &path, const std::string &type)
    {
        if (path.find_first_of(" \n") != path.npos ||
            ("\n" + text_).find("\n" + path + " ") != text_.npos)
            throw std::invalid_argument("the name " + path + " is used twice, or has a space");
        text_ += path + " " + type + "\n";
    }

    void add_key(const std::string &table, size_t part_count, size_t routing_part)
    {
        add_line(table + ".key",
                 std::to_string(part_count) + " parts, by part " + std::to_string(routing_part));
    }

    void add_part_names(const std::string &table, const field_list &list)
    {
        for (size_t i = 0; i < list.names.size(); i++)
            add_line("part." + table + "." + list.names[i], "at " + std::to_string(i));
    }

    static std::string part_path(const std::string &table, size_t index)
    {
        return table + ".key." + std::to_string(index);
    }

    // `before` and `after` surround the type's name.
    template <class T>
    void add(const std::string &path, const std::string &before = "", const char *after = "")
    {
        if constexpr (std::is_void_v<T>) {
            add_line(path, "void");
        } else if constexpr (is_optional<T>) {
            static_assert(!is_optional<typename T::value_type>,
                          "an optional of an optional cannot be stored");
            add<typename T::value_type>(path, "optional ");
        } else if constexpr (has_fields<T>) {
            add_struct<T>(path, before, after);
        } else if constexpr (is_map<T>) {
            static_assert(is_sorted_map<T>, "replicas must agree on the order of a map's entries, "
                                            "so use a std::map with std::string keys");
            add_line(path, before + "map" + after);
            add<typename T::mapped_type>(path + ".*");
        } else if constexpr (is_vector<T> && !is_bytes<T>) {
            add_line(path, before + "list" + after);
            add<typename T::value_type>(path + ".*");
        } else if constexpr (is_set<T>) {
            add_line(path, before + "set" + after);
            add<typename T::value_type>(path + ".*");
        } else if constexpr (is_array<T>) {
            add_line(path, before + "array of " + std::to_string(std::tuple_size_v<T>) + after);
            add<typename T::value_type>(path + ".*");
        } else if constexpr (is_variant<T>) {
            add_variant(static_cast<T *>(nullptr), path, before, after);
        } else if constexpr (std::is_enum_v<T>) {
            add_enum<T>(path, before, after);
        } else {
            add_line(path, before + scalar_type<T>() + after);
        }
    }

private:
    // A struct whose fields are being added. Its list of names identifies its type.
    struct open_struct {
        const void *names;
        const std::string &path;
        const open_struct *outer;
    };

    // An absent field stands for the value 0 or the first alternative, so these lines fix its name.
    template <class T>
    void add_enum(const std::string &path, const std::string &before, const char *after)
    {
        const char *zero = enumerator_name(T{});
        if (!zero)
            throw std::invalid_argument("the enum of " + path + " needs a name for the value 0");
        add_line(path, before + "enum " + zero + after);
        for (const auto &one : enumerators_of<T>())
            add_line(path + "." + one.first, "enumerator");
    }

    template <class First, class... Rest>
    void add_variant(const std::variant<First, Rest...> *, const std::string &path,
                     const std::string &before, const char *after)
    {
        add_line(path, before + "variant " + std::string(name_of<First>()) + after);
        add<First>(path + "." + std::string(name_of<First>()));
        (add<Rest>(path + "." + std::string(name_of<Rest>())), ...);
    }

    template <class T>
    void add_struct(const std::string &path, const std::string &before, const char *after)
    {
        static_assert(!omits_member<T>(), "a member of this struct would not be stored; add it to "
                                          "SKEIN_FIELDS or to SKEIN_UNSTORED_FIELDS");
        const T initial{};
        add_members(path, before, after, fields_of<T>(), initial.skein_fields());
    }

    using adder = void(schema &out, const std::string &path, const void *initial);

    template <class T> static void add_field(schema &out, const std::string &path, const void *at)
    {
        out.add<T>(path, "", is_zero(*static_cast<const T *>(at)) ? "" : " =");
    }

    template <class... T>
    void add_members(const std::string &path, const std::string &before, const char *after,
                     const field_list &list, const members<T...> &initial)
    {
        adder *const adders[] = {add_field<std::decay_t<T>>..., nullptr};
        add_fields(path, before, after, list, adders, initial.at);
    }

    void add_fields(const std::string &path, const std::string &before, const char *after,
                    const field_list &list, adder *const *adders, void *const *initial)
    {
        for (const open_struct *at = open_; at; at = at->outer)
            if (at->names == &list)
                return add_line(path, before + "like " + at->path + after);
        add_line(path, before + "struct" + after);
        const open_struct own{&list, path, open_};
        open_ = &own;
        for (size_t i = 0; i < list.names.size(); i++)
            adders[i](*this, path + "." + list.names[i], initial[i]);
        open_ = own.outer;
    }

    std::string text_;
    const open_struct *open_ = nullptr;
};

} // namespace detail
} // namespace skein

#endif
