// SPDX-License-Identifier: Apache-2.0
// skein/json.hpp beside RapidJSON's writer and simdjson's parser, which check UTF-8 too and use the
// same C++ values. The word is the document's kind. SIZE counts its elements, each of which is a
// unit, or the bytes of a string.
#include <jansson.h>
#include <rapidjson/writer.h>
#include <simdjson.h>

#include "bench/wide/turns.h"
#include "skein/json.hpp"

namespace {

struct Order {
    int64_t id;
    std::string customer, email;
    bool is_paid;
    double total;
    std::vector<std::string> labels;
    SKEIN_FIELDS(id, customer, email, is_paid, total, labels)
};

struct Writer : rapidjson::Writer<rapidjson::StringBuffer, rapidjson::UTF8<>, rapidjson::UTF8<>,
                                  rapidjson::CrtAllocator, rapidjson::kWriteValidateEncodingFlag> {
    explicit Writer(rapidjson::StringBuffer &buffer) { Reset(buffer); }
    void add(bool value) { Bool(value); }
    void add(int64_t value) { Int64(value); }
    void add(double value) { Double(value); }
    void add(const std::string &value) { String(value.data(), value.size()); }
    template <class T> void add(const std::vector<T> &values)
    {
        StartArray();
        for (const T &value : values)
            add(value);
        EndArray();
    }
    template <size_t N, class T> void field(const char (&key)[N], const T &value)
    {
        Key(key, N - 1);
        add(value);
    }
    void add(const Order &order)
    {
        StartObject();
        field("id", order.id);
        field("customer", order.customer);
        field("email", order.email);
        field("is_paid", order.is_paid);
        field("total", order.total);
        field("labels", order.labels);
        EndObject();
    }
};

template <class T> T convert(simdjson::dom::element from)
{
    if constexpr (std::is_arithmetic_v<T>) {
        return T(from);
    } else if constexpr (std::is_same_v<T, std::string>) {
        return T(std::string_view(from));
    } else if constexpr (std::is_same_v<T, Order>) {
        return {int64_t(from["id"]),
                convert<std::string>(from["customer"]),
                convert<std::string>(from["email"]),
                bool(from["is_paid"]),
                double(from["total"]),
                convert<std::vector<std::string>>(from["labels"])};
    } else {
        T values;
        for (simdjson::dom::element each : simdjson::dom::array(from))
            values.push_back(convert<typename T::value_type>(each));
        return values;
    }
}

template <class T> void run_ours(std::string_view action, const T &value, size_t units)
{
    const std::string text = skein::to_json(value);
    skein_json_value root;
    while (action == "write" && wide_next(units))
        wide_sink = skein::to_json(value).size();
    while (action == "read" && wide_next(units))
        wide_sink = skein::from_json<T>(text).size();
    while (action == "check" && wide_next(units))
        wide_check(skein_json_parse(text.data(), text.size(), &root));
    while (wide_next(units)) // as skein_http_json does
        json_decref(json_loadb(text.data(), text.size(), JSON_REJECT_DUPLICATES, nullptr));
}

template <class T> void run_theirs(std::string_view action, const T &value, size_t units)
{
    const simdjson::padded_string text(skein::to_json(value));
    simdjson::dom::parser parser;
    while (action == "write" && wide_next(units)) {
        rapidjson::StringBuffer buffer;
        Writer(buffer).add(value);
        wide_sink = std::string(buffer.GetString(), buffer.GetSize()).size();
    }
    while (action == "read" && wide_next(units))
        wide_sink = convert<T>(parser.parse(text)).size();
    while (wide_next(units))
        wide_require(!parser.parse(text).error());
}

template <class F> auto list_of(F make)
{
    std::vector<decltype(make())> values(wide_size);
    std::generate(values.begin(), values.end(), make);
    return values;
}

Order random_order()
{
    const std::string number = std::to_string(random());
    return {random() % 100000, "The customer " + number,        number + "@mail.example.com",
            random() % 2 == 0, double(random() % 100000) / 100, {"gift", "express"}};
}

template <bool is_ours> void run()
{
    auto measure = [](const auto &value, size_t units) {
        is_ours ? run_ours(wide_name, value, units) : run_theirs(wide_name, value, units);
    };
    const std::string_view kind = wide_words[0];
    if (kind == "structs")
        measure(list_of(random_order), wide_size);
    if (kind == "doubles")
        measure(list_of(drand48), wide_size);
    if (kind == "integers")
        measure(list_of([] { return int64_t(random()); }), wide_size);
    std::string text;
    while (text.size() < wide_size)
        text += kind == "ASCII" ? "Three nodes keep a copy of each key, and two must agree. "
                                : "Три узла хранят копию каждого ключа, и два должны согласиться. ";
    measure(text, 1);
}

} // namespace

const wide_case wide_cases[] = {{"write", run<true>, run<false>},
                                {"read", run<true>, run<false>},
                                {"check", run<true>, run<false>},
                                {"tree", run<true>, run<false>},
                                {}};
