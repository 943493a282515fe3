// SPDX-License-Identifier: Apache-2.0
// A ticket service whose time to compile is measured. It must also compile with the headers of
// release 0.10.0, and must not change, so that the figures stay comparable.
#include <skein/node.hpp>

using std::optional, std::string, std::tuple, std::vector;

struct Event {
    string event;
    uint32_t seats, free;
    SKEIN_FIELDS(event, seats, free)
};
struct Seat {
    uint32_t seat, cents;
    string state, buyer;
    SKEIN_FIELDS(seat, cents, state, buyer)
};
struct Order {
    string event, id, buyer, state;
    uint32_t cents, ttl_ms, wait_for;
    vector<uint32_t> seats;
    uint64_t due_ms;
    SKEIN_FIELDS(event, id, buyer, state, cents, ttl_ms, wait_for, seats, due_ms)
};
struct Entry {
    uint64_t serial, previous;
    Order order;
    SKEIN_FIELDS(serial, previous, order)
};
struct Counter {
    uint64_t serial, cluster_id;
    SKEIN_FIELDS(serial, cluster_id)
};
struct Ack { string owner; uint64_t serial; SKEIN_FIELDS(owner, serial) };
struct Journal { SKEIN_FIELDS() };
struct Outbox { SKEIN_FIELDS() };
struct Create { string owner; uint32_t seats, cents; SKEIN_FIELDS(owner, seats, cents) };
struct Hold { string owner; Order order; SKEIN_FIELDS(owner, order) };
struct Advance { string owner, id, step; SKEIN_FIELDS(owner, id, step) };
struct Grant { string owner, event; uint32_t seat; SKEIN_FIELDS(owner, event, seat) };
struct Revoke { string owner, event, id; uint32_t seat; SKEIN_FIELDS(owner, event, id, seat) };
struct Reseat { string owner; Order order; SKEIN_FIELDS(owner, order) };
struct GetOrder { string owner, id; SKEIN_FIELDS(owner, id) };
struct GetTicket { string owner, event, id; uint32_t seat; SKEIN_FIELDS(owner, event, id, seat) };
struct ListSeats { string owner; uint32_t after; SKEIN_FIELDS(owner, after) };
struct ListOrders { string owner, after; SKEIN_FIELDS(owner, after) };
struct ListTickets { string owner, event; uint32_t after; SKEIN_FIELDS(owner, event, after) };
struct ListEvents { string tenant, after; SKEIN_FIELDS(tenant, after) };

struct Tickets : skein::machine<string> {
    static constexpr const char *name = "tickets";
    using commands = skein::one_of<Create, Hold, Advance, Grant, Revoke, Reseat, Ack>;
    using queries = skein::one_of<GetOrder, GetTicket, ListSeats, ListOrders, ListTickets, ListEvents, Outbox, Journal>;
    template <class Request> static string routing_key(const Request &request) { return request.owner; }
    skein::table<string, Event> events{this, "events"};
    skein::table<tuple<string, uint32_t>, Seat> seats{this, "seats"};
    skein::table<tuple<string, uint32_t>, skein::none> vacant{this, "vacant"};
    skein::table<tuple<string, string>, Order> orders{this, "orders"};
    skein::table<tuple<string, uint64_t, string>, skein::none> waiting{this, "waiting"};
    skein::table<tuple<string, string, uint32_t>, Grant> tickets{this, "tickets"};
    skein::table<tuple<string, string>, skein::none> transfers{this, "transfers"};
    skein::table<tuple<uint64_t, string, string>, skein::none, 1> timers{this, "timers"};
    skein::table<tuple<string, string>, Order> outbox{this, "outbox"};
    skein::table<tuple<string, uint64_t>, Entry> entries{this, "entries"};
    skein::table<string, Counter> counters{this, "counters"};

    void journal(const Order &order)
    {
        Counter last = counters.get(order.event).value_or(Counter{});
        uint64_t id = skein_command_cluster_id();
        uint64_t serial = std::max(last.serial + 1, last.cluster_id == id ? 0 : now_ms() << 12);
        counters.put(order.event, {serial, id});
        entries.put({order.event, serial}, {serial, last.serial, order});
    }
    void apply(const Ack &ack)
    {
        for (auto &[key, entry] : entries.scan(200, ack.owner))
            if (entry.serial <= ack.serial)
                entries.remove(key);
    }
    vector<Entry> query(const Journal &) const { return values(entries.scan(200)); }
    vector<Order> query(const Outbox &) const { return values(outbox.scan(200)); }
    template <class Key, class Value> static vector<Value> values(const vector<std::pair<Key, Value>> &rows)
    {
        vector<Value> all;
        for (auto &row : rows)
            all.push_back(row.second);
        return all;
    }

    void set_seat(const string &owner, uint32_t n, const string &state, const string &buyer)
    {
        Seat seat = seats.get({owner, n}).value();
        Event event = events.get(owner).value();
        event.free += (state == "free") - (seat.state == "free");
        seats.put({owner, n}, {n, seat.cents, state, buyer});
        events.put(owner, event);
        if (state == "free")
            vacant.put({owner, n});
        else
            vacant.remove({owner, n});
        emit("seat/" + owner + "/" + std::to_string(n), state);
    }

    static bool holds_seats(const string &state) { return state == "held" || state == "paying" || state == "sold"; }

    Order change(Order order, const string &state)
    {
        string before = std::exchange(order.state, state);
        if (state == "held")
            order.due_ms = now_ms() + order.ttl_ms;
        for (uint32_t n : order.seats) {
            if (state == "held")
                order.cents += seats.get({order.event, n})->cents;
            if (state == "held" || state == "sold")
                set_seat(order.event, n, state, order.buyer);
            else if (holds_seats(before) && !holds_seats(state))
                set_seat(order.event, n, "free", "");
        }
        orders.put({order.event, order.id}, order);
        if (state == "held" || state == "paying")
            timers.put({order.due_ms, order.event, order.id});
        else
            timers.remove({order.due_ms, order.event, order.id});
        if (state == "paying" || state == "late" || state == "refunding") {
            outbox.put({order.event, order.id}, order);
            emit("pay/" + order.event, order.id);
        } else {
            outbox.remove({order.event, order.id});
        }
        journal(order);
        return order;
    }

    void serve_waiting(const string &owner)
    {
        while (auto first = waiting.first(owner)) {
            Order order = orders.get({owner, std::get<2>(first->first)}).value();
            for (auto &[key, nothing] : vacant.scan(order.wait_for, owner))
                order.seats.push_back(std::get<1>(key));
            if (order.seats.size() < order.wait_for)
                return;
            waiting.remove(first->first);
            change(order, "held");
        }
    }

    Event apply(const Create &create)
    {
        if (auto event = events.get(create.owner))
            return event->seats == create.seats ? *event : throw skein::http_error(409, "the event exists");
        events.put(create.owner, {create.owner, create.seats, create.seats});
        for (uint32_t n = 1; n <= create.seats; n++) {
            seats.put({create.owner, n}, {n, n <= create.seats / 10 ? 2 * create.cents : create.cents, "free"});
            vacant.put({create.owner, n});
        }
        return *events.get(create.owner);
    }

    Order apply(const Hold &hold)
    {
        const Order &order = hold.order;
        if (auto earlier = orders.get({hold.owner, order.id}))
            return earlier->buyer == order.buyer ? *earlier : throw skein::http_error(409, "the id is taken");
        if (!events.get(hold.owner))
            throw skein::http_error(404, "there is no such event");
        for (size_t i = 0; i < order.seats.size(); i++)
            if (!vacant.get({hold.owner, order.seats[i]}) || (i > 0 && order.seats[i] <= order.seats[i - 1]))
                throw skein::http_error(409, "a seat is taken");
        if (!order.seats.empty())
            return change(order, "held");
        change(order, "waiting");
        waiting.put({hold.owner, now_ms(), order.id});
        serve_waiting(hold.owner);
        return query(GetOrder{hold.owner, order.id});
    }

    Order apply(const Advance &advance)
    {
        Order order = query(GetOrder{advance.owner, advance.id});
        bool is_paying = order.state == "paying" || order.state == "late";
        if (advance.step == "confirm" && order.state == "held")
            order = change(order, "paying");
        else if (advance.step == "charged" && is_paying)
            order = change(order, order.state == "paying" ? "sold" : "refunding");
        else if (advance.step == "decline" && is_paying)
            order = change(order, "declined");
        else if (advance.step == "refund" && order.state == "refunding")
            order = change(order, "refunded");
        serve_waiting(advance.owner);
        return order;
    }

    void apply(const Grant &grant) { tickets.put({grant.owner, grant.event, grant.seat}, grant); }
    void apply(const Revoke &revoke)
    {
        tickets.remove({revoke.owner, revoke.event, revoke.seat});
        transfers.put({revoke.owner, revoke.id});
    }
    void apply(const Reseat &reseat)
    {
        set_seat(reseat.owner, reseat.order.seats.at(0), "sold", reseat.order.buyer);
        journal(reseat.order);
    }

    uint64_t next_timer_ms() const
    {
        auto first = timers.first();
        return first ? std::get<0>(first->first) : UINT64_MAX;
    }
    void on_timer()
    {
        for (int count = 0; count < 128 && next_timer_ms() <= now_ms(); count++) {
            auto [due_ms, owner, id] = timers.first()->first;
            expire(orders.get({owner, id}).value());
        }
    }
    void expire(const Order &order)
    {
        change(order, order.state == "paying" ? "late" : "expired");
        serve_waiting(order.event);
    }

    Order query(const GetOrder &get) const
    {
        auto order = orders.get({get.owner, get.id});
        return order ? *order : throw skein::http_error(404, "there is no such order");
    }
    int query(const GetTicket &get) const
    {
        return transfers.get({get.owner, get.id}) ? 208 : tickets.get({get.owner, get.event, get.seat}) ? 200 : 404;
    }
    vector<Seat> query(const ListSeats &list) const { return values(seats.scan_after({list.owner, list.after}, 200, list.owner)); }
    vector<Order> query(const ListOrders &list) const { return values(orders.scan_after({list.owner, list.after}, 200, list.owner)); }
    vector<Grant> query(const ListTickets &list) const
    {
        return values(tickets.scan_after({list.owner, list.event, list.after}, 200, list.owner));
    }
    vector<Event> query(const ListEvents &list) const
    {
        vector<Event> page = values(events.scan_after(list.tenant + "/" + list.after, 200));
        // A prefix is whole parts of a key, so the rows of later tenants are removed by hand.
        while (!page.empty() && page.back().event.rfind(list.tenant + "/", 0) != 0)
            page.pop_back();
        return page;
    }
};

using Node = skein::node<Tickets>;

// That release had no typed transactions, so this repeats node::submit.
template <class Request> static string frame(const Request &request)
{
    const string name(skein::detail::name_of<Request>());
    string key = skein::detail::routing_key_of_part(Tickets::routing_key(request));
    return std::to_string(key.size()) + ":" + key + " " + skein::detail::to_stored(request, skein::detail::zeros::omitted, name.c_str());
}

struct Transaction {
    skein_transaction *inner;
    template <class Query> auto read(const Query &query)
    {
        string bytes = frame(query), reply(65536, 0);
        ssize_t count = skein_transaction_read(inner, bytes.data(), bytes.size(), reply.data(), reply.size());
        if (count < 0 || size_t(count) > reply.size())
            throw skein::call_error(count < 0 ? int(count) : -SKEIN_ETOOBIG);
        return skein::detail::read_reply<skein::detail::answer_of<Tickets, Query>>(reply.substr(0, count));
    }
    template <class Command> void write(const Command &command)
    {
        string bytes = frame(command);
        if (int rc = skein_transaction_write(inner, bytes.data(), bytes.size()); rc < 0)
            throw skein::call_error(rc);
    }
};

template <class F> static int transact(F fn)
{
    auto body = [](skein_transaction *inner, void *arg) {
        return skein::guard("transaction", [&] { return (*static_cast<F *>(arg))(Transaction{inner}); });
    };
    int rc = skein_partitions_transact(skein_node_partitions(Node().get()), body, &fn, skein_deadline_in(5 * SKEIN_SECOND));
    return rc < 0 ? throw skein::call_error(rc) : rc;
}

static string owner(skein_http_exchange *x, const char *scope)
{
    string tenant = skein::param(x, "tenant"), event = skein::param(x, "event");
    if ((tenant + event).find_first_of("/@") != string::npos || tenant.size() + event.size() > 46)
        throw skein::http_error(400, "a name is malformed");
    skein::require_scope(x, scope, tenant + "/");
    return tenant + "/" + event;
}

struct NewEvent { uint32_t seats, cents; SKEIN_FIELDS(seats, cents) };
struct NewOrder { string buyer; uint32_t ttl_ms; optional<vector<uint32_t>> seats; optional<uint32_t> wait_for; SKEIN_FIELDS(buyer, ttl_ms, seats, wait_for) };
struct NewTransfer { string from, to; uint32_t seat; SKEIN_FIELDS(from, to, seat) };

static int put_event(skein_http_exchange *x)
{
    string event = owner(x, "admin");
    auto [seats, cents] = skein::body<NewEvent>(x);
    if (seats < 1 || seats > 50000)
        throw skein::http_error(400, "an event has 1 to 50,000 seats");
    return skein::reply(x, 201, Node().write(Create{event, seats, cents}));
}

static int put_order(skein_http_exchange *x)
{
    string event = owner(x, "sell");
    auto [buyer, ttl_ms, seats, wait_for] = skein::body<NewOrder>(x);
    Order order{event, skein::param(x, "id"), buyer, "", 0, ttl_ms, wait_for.value_or(0), seats.value_or(vector<uint32_t>{})};
    if (size_t count = order.seats.size() + order.wait_for; count < 1 || count > 8)
        throw skein::http_error(400, "an order has 1 to 8 seats");
    return skein::reply(x, 201, Node().write(Hold{event, order}));
}

static int put_transfer(skein_http_exchange *x)
{
    string event = owner(x, "sell"), accounts = skein::param(x, "tenant") + "/@", id = skein::param(x, "id");
    NewTransfer move = skein::body<NewTransfer>(x);
    return skein::reply(x, transact([&](Transaction transaction) {
        if (int status = transaction.read(GetTicket{accounts + move.from, event, id, move.seat}); status != 200)
            return status;
        transaction.write(Revoke{accounts + move.from, event, id, move.seat});
        transaction.write(Grant{accounts + move.to, event, move.seat});
        transaction.write(Reseat{event, {event, id, move.to, "sold", 0, 0, 0, {move.seat}}});
        return 200;
    }));
}

static int list_seats(skein_http_exchange *x)
{
    string cursor;
    auto seats = Node().read(ListSeats{owner(x, "watch"), skein::query<uint32_t>(x, "after", 0)}, {&cursor});
    return skein::reply(x, 200, skein::object("items", seats, "cursor", cursor));
}

// Stands in for the payer.
static int put_paid(skein_http_exchange *x)
{
    string event = owner(x, "admin"), id = skein::param(x, "id");
    return skein::reply(x, transact([&](Transaction transaction) {
        Order order = transaction.read(GetOrder{event, id});
        transaction.write(Advance{event, id, "confirm"});
        transaction.write(Advance{event, id, "charged"});
        for (uint32_t seat : order.state == "held" ? order.seats : vector<uint32_t>{})
            transaction.write(Grant{skein::param(x, "tenant") + "/@" + order.buyer, event, seat});
        return 200;
    }));
}

int main(int argc, char **argv)
{
    skein::service<Tickets> service;
    skein::router &routes = service.routes();
    routes.use("/v1", skein_token_http, nullptr);
    routes.route("PUT", "/v1/:tenant/events/:event", put_event);
    routes.route("PUT", "/v1/:tenant/events/:event/orders/:id", put_order);
    routes.route("PUT", "/v1/:tenant/events/:event/orders/:id/paid", put_paid);
    routes.route("PUT", "/v1/:tenant/events/:event/transfers/:id", put_transfer);
    routes.route("GET", "/v1/:tenant/events/:event/seats", list_seats);
    routes.route("GET", "/v1/:tenant/events/:event/live", [](skein_http_exchange *x) {
        return Node().stream(x, skein::query<string>(x, "cursor", ""), "seat/" + owner(x, "watch") + "/");
    });
    service.options.authenticates = true;
    service.options.transaction_edition = 1;
    return service.main(argc, argv);
}
