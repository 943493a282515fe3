/* SPDX-License-Identifier: Apache-2.0 */
/* Goal: forms, cookies and forwarded addresses are read as they were meant, however the bytes
 * arrive, and what is malformed or forged is refused. */
#include <stdarg.h>
#include <stdio.h>

#include "skein/http_form.h"
#include "tests/http/fixture.h"

#define TYPE "multipart/form-data; boundary=B"
#define FIELD(name) "--B\r\nContent-Disposition: form-data; name=" name "\r\n\r\n"
#define UPLOAD_BYTES (3 << 20)

static char seen[1024];

__attribute__((format(printf, 1, 2))) static void
note(const char *format, ...)
{
    va_list args;
    va_start(args, format);
    vsnprintf(seen + strlen(seen), sizeof(seen) - strlen(seen), format, args);
    va_end(args);
}

/* ---- multipart ---- */

static int
list_parts(struct skein_http_exchange *x, void *arg)
{
    struct skein_http_multipart *form;
    struct skein_http_part part;
    seen[0] = '\0';
    int rc = skein_http_multipart_open(x, 5, &form);
    while (rc >= 0 && (rc = skein_http_multipart_next(form, &part, SKEIN_NEVER)) > 0) {
        const char *text = "skipped";
        if (strcmp(part.name, "skip") != 0)
            rc = skein_http_multipart_text(form, 40, &text, NULL, SKEIN_NEVER);
        note("%s,%s,%s=%s|", part.name, part.filename ? part.filename : "-",
             part.content_type ? part.content_type : "-", text);
    }
    return rc < 0 ? rc : skein_http_reply_text(x, 200, seen);
}

static struct skein_http_exchange *
post(const char *type, const char *body)
{
    return rig_fetch("POST", "/parts", HEADERS("Content-Type", type), body);
}

static struct skein_http_exchange *
begin_post(const char *target, const char *type)
{
    const struct skein_http_field header = {"content-type", type};
    const struct skein_http_request request = {
        .method = "POST", .url = rig_url(target), .headers = &header, .header_count = 1};
    struct skein_http_exchange *x = NULL;
    REQUIRE(skein_http_begin(rig.client, &request, &x, soon()) == 0);
    return x;
}

static void
malformed_forms(void)
{
    static const char *const bodies[] = {
        "",
        "--B",
        FIELD("a") "cut short",
        FIELD("a") "1\r\n--B",
        FIELD("a") "1\r\n--B\r\n",
        FIELD("a; name=b") "1\r\n--B--",
        FIELD("a; name*=utf-8''b") "1\r\n--B--",
        FIELD("\"open") "1\r\n--B--",
        FIELD("\"a\"b") "1\r\n--B--",
        FIELD("\"a\nb\"") "1\r\n--B--",
        FIELD("a\r\nContent-Disposition: form-data; name=b") "1\r\n--B--",
        FIELD("a\r\nno colon") "1\r\n--B--",
        "--B\r\n\r\n1\r\n--B--",
        "--B\r\nContent-Disposition: form-data\r\n\r\n1\r\n--B--",
    };
    static char long_head[20000] = "--B\r\nX: ";
    rig_route("POST", "/parts", list_parts);
    rig_start();
    for (size_t i = 0; i < BASE_COUNT_OF(bodies); i++)
        FINISH(post(TYPE, bodies[i]), 400, NULL);
    FINISH(post("text/plain", "--B--"), 415, NULL);
    FINISH(post("multipart/form-data", "--B--"), 400, NULL);
    FINISH(post(TYPE "; boundary=C", "--B--"), 400, NULL);
    memset(long_head + 8, 'x', sizeof(long_head) - 9);
    FINISH(post(TYPE, long_head), 413, NULL);
    FINISH(post(TYPE, FIELD("a") "12345678901234567890123456789012345678901\r\n--B--"), 413, NULL);
    FINISH(post(TYPE, FIELD("a") FIELD("b") FIELD("c") FIELD("d") FIELD("e") FIELD("f") "--B--"),
           413, NULL);
    FINISH(post(TYPE, "--B--"), 200, "");
}

static void
forms_in_any_pieces(void)
{
    static const char body[] =
        "preamble\r\n--B \t\r\ncontent-disposition:Form-Data;NAME=\"a;\\\"\";\r\n\r\n"
        "\r\n--Bx\r\n--B-\r\n-\r\n" FIELD("empty") FIELD("skip") "unread\r\n" FIELD(
            "f; filename=\"C:\\dir\\x.txt\"\r\nContent-Type: "
            "text/csv") "\r\n" FIELD("g; filename=x; "
                                     "filename*=UTF-8''..%2Fna%C3%AFve%"
                                     "0A") "1\r\n--B--\r\nepilogue";
    static const char wanted[] = "a;\",-,-=\r\n--Bx\r\n--B-\r\n-|empty,-,-=|skip,-,-=skipped|"
                                 "f,x.txt,text/csv=|g,na\xc3\xafve%0A,-=1|";
    rig_route("POST", "/parts", list_parts);
    rig_start();
    FINISH(post("Multipart/Form-Data ; charset=utf-8; boundary=\"B\"", body), 200, wanted);
    for (size_t piece = 1; rig.simulated && piece < 8; piece++) {
        struct skein_http_exchange *x = begin_post("/parts", TYPE);
        for (size_t at = 0, left; (left = sizeof(body) - 1 - at) > 0;
             at += left < piece ? left : piece) {
            EXPECT(skein_http_write(x, body + at, left < piece ? left : piece, soon()) == 0);
            EXPECT(skein_sleep(skein_deadline_in(5 * MS_NS)) == 0);
        }
        EXPECT(skein_http_end(x, NULL, 0, soon()) == 0);
        FINISH(x, 200, wanted);
    }
}

static void
names_as_clients_quote_them(void)
{
    static const char *const cases[][2] = {
        {"name*=utf-8''%C3%A9", "\xc3\xa9,-"},
        {"name=\"first\\ name\"", "first name,-"},
        {"name=\"a%22b%5Cc%2\"; filename=\"%22q%22%5C100%25%0A\"", "a\"b\\c%2,\"q\"%5C100%25%0A"},
        {"name=f; filename*=UTF-8'en'it's%2522.txt", "f,it's%22.txt"},
    };
    rig_route("POST", "/parts", list_parts);
    rig_start();
    for (size_t i = 0; i < BASE_COUNT_OF(cases); i++) {
        char body[200], wanted[100];
        snprintf(body, sizeof(body), "--B\r\nContent-Disposition: form-data; %s\r\n\r\n1\r\n--B--",
                 cases[i][0]);
        snprintf(wanted, sizeof(wanted), "%s,-=1|", cases[i][1]);
        FINISH(post(TYPE, body), 200, wanted);
    }
}

static char
upload_byte(size_t at)
{
    return "\r\n--\0a-"[at % 7];
}

static int
take_upload(struct skein_http_exchange *x, void *arg)
{
    struct skein_http_multipart *form;
    struct skein_http_part part;
    char piece[3001];
    size_t total = 0;
    ssize_t got;
    REQUIRE(skein_http_multipart_open(x, 0, &form) == 0);
    EXPECT(skein_http_multipart_read(form, piece, 1, SKEIN_NEVER) == -SKEIN_EINVALID);
    REQUIRE(skein_http_multipart_next(form, &part, SKEIN_NEVER) == 1);
    EXPECT(skein_http_multipart_read(form, piece, sizeof(piece), SKEIN_NEVER) == 0);
    REQUIRE(skein_http_multipart_next(form, &part, SKEIN_NEVER) == 1);
    EXPECT_TEXT(part.filename, "a\"%0D%0Ab");
    EXPECT_TEXT(part.content_type, "image/png");
    while ((got = skein_http_multipart_read(form, piece, sizeof(piece), SKEIN_NEVER)) > 0)
        for (ssize_t i = 0; i < got; i++)
            rig.count += piece[i] != upload_byte(total++);
    EXPECT(got == 0 && total == UPLOAD_BYTES && rig.count == 0);
    return skein_http_multipart_next(form, &part, SKEIN_NEVER);
}

/* The upload is three times the server's memory. */
static void
upload_is_streamed(void)
{
    static char content[UPLOAD_BYTES];
    struct skein_http_multipart_writer writer;
    struct skein_http_part file = {"file", "a\"\r\nb", "image/png\r\nX: 1"};
    for (size_t i = 0; i < sizeof(content); i++)
        content[i] = upload_byte(i);
    rig.server_options.memory_bytes_max = UPLOAD_BYTES / 3;
    rig_route("POST", "/upload", take_upload);
    rig_start();
    skein_http_multipart_writer_init(&writer);
    struct skein_http_exchange *x = begin_post("/upload", writer.content_type);
    EXPECT(skein_http_multipart_add(x, &writer, &file, soon()) == -SKEIN_EINVALID);
    EXPECT(skein_http_multipart_add(x, &writer, &(struct skein_http_part){"empty"}, soon()) == 0);
    file.content_type = "image/png";
    EXPECT(skein_http_multipart_add(x, &writer, &file, soon()) == 0);
    EXPECT(skein_http_write(x, content, sizeof(content), soon()) == 0);
    EXPECT(skein_http_multipart_end(x, &writer, soon()) == 0);
    FINISH(x, 200, "");
}

/* ---- repeated parameters ---- */

static int
list_values(struct skein_http_exchange *x, void *arg)
{
    const char *const *values;
    int count = strcmp(skein_http_method(x), "GET") == 0
                    ? skein_http_query_all(x, "t", &values)
                    : skein_http_form_all(x, "t", &values, SKEIN_NEVER);
    seen[0] = '\0';
    for (int i = 0; i < count; i++)
        note("[%s]", values[i]);
    return count < 0 ? count : skein_http_reply_text(x, 200, seen);
}

static void
repeated_parameters(void)
{
    static char many[2 * SKEIN_HTTP_VALUE_COUNT_MAX + 3];
    const char *const *type = HEADERS("Content-Type", "application/x-www-form-urlencoded");
    rig_route(NULL, "/values", list_values);
    rig_start();
    FINISH(rig_fetch("GET", "/values", NULL, NULL), 200, "");
    FINISH(rig_fetch("GET", "/values?t=a+b&tt=1&t&u=t&%74=%26t=&t=", NULL, NULL), 200,
           "[a b][][&t=][]");
    FINISH(rig_fetch("POST", "/values?t=0", type, "t=1&t=2"), 200, "[1][2]");
    FINISH(rig_fetch("POST", "/values", NULL, "t=1"), 415, NULL);
    for (size_t i = 0; i + 1 < sizeof(many); i++)
        many[i] = i % 2 ? '&' : 't';
    FINISH(rig_fetch("POST", "/values", type, many), 413, NULL);
}

/* ---- cookies ---- */

#define SET(name, value, ...) \
    skein_http_set_cookie(x, name, value, &(struct skein_http_cookie_options){__VA_ARGS__})

static int
trade_cookies(struct skein_http_exchange *x, void *arg)
{
    static char huge[4097];
    const char *value;
    memset(huge, 'x', sizeof(huge) - 1);
    EXPECT(skein_http_set_cookie(x, "a b", "1", NULL) == -SKEIN_EINVALID);
    EXPECT(skein_http_set_cookie(x, "a", "1; Domain=evil", NULL) == -SKEIN_EINVALID);
    EXPECT(skein_http_set_cookie(x, "a", "1\r\nX:1", NULL) == -SKEIN_EINVALID);
    EXPECT(skein_http_set_cookie(x, "a", huge, NULL) == -SKEIN_EINVALID);
    EXPECT(SET("a", "1", .path = "/;x") == -SKEIN_EINVALID);
    EXPECT(SET("a", "1", .same_site = SKEIN_HTTP_SAME_SITE_NONE) == -SKEIN_EINVALID);
    EXPECT(SET("__Host-a", "1", .domain = "x", .secure = true) == -SKEIN_EINVALID);
    EXPECT(SET("id", "a=", "/p", "x.example", 60, true, true, SKEIN_HTTP_SAME_SITE_LAX) == 0);
    EXPECT(SET("old", "", .max_age_s = -1) == 0);
    EXPECT(skein_http_cookie(x, "id", &value) == 0);
    return skein_http_reply_text(x, 200, value ? value : "none");
}

static void
cookies(void)
{
    const struct skein_http_field *fields;
    rig_route("GET", "/c", trade_cookies);
    rig_start();
    struct skein_http_exchange *x =
        rig_fetch("GET", "/c", HEADERS("Cookie", "ID=1; idx=2; xid=3; id"), NULL);
    REQUIRE(x);
    seen[0] = '\0';
    for (size_t i = 0, count = skein_http_headers(x, &fields); i < count; i++)
        if (strcmp(fields[i].name, "set-cookie") == 0)
            note("%s|", fields[i].value);
    EXPECT_TEXT(seen, "id=a=; Path=/p; Domain=x.example; Max-Age=60; Secure; HttpOnly; "
                      "SameSite=Lax|old=; Path=/; Max-Age=0|");
    FINISH(x, 200, "none");
    FINISH(rig_fetch("GET", "/c", HEADERS("Cookie", "j={\"a\":1};;id = \"x=y\" ; id=2"), NULL), 200,
           "x=y");
    FINISH(rig_fetch("GET", "/c", HEADERS("Cookie", "a=1", "Cookie", "id="), NULL), 200, "");
}

/* ---- the client's address ---- */

static struct skein_http_proxies proxies;

static int
name_client(struct skein_http_exchange *x, void *arg)
{
    struct skein_endpoint client, peer;
    char text[SKEIN_ENDPOINT_TEXT_BYTES];
    int rc = skein_http_remote(x, &proxies, &client);
    if (rc < 0)
        return rc;
    EXPECT(skein_http_peer(x, &peer) == 0);
    skein_net_format(&client, text);
    return skein_http_reply_text(x, 200, client.addr.port == peer.addr.port ? "peer" : text);
}

#define ASK(...) rig_fetch("GET", "/who", HEADERS(__VA_ARGS__), NULL)
#define XFF "X-Forwarded-For"

static void
client_address(void)
{
    static const char *const malformed[] = {"127.0.0.1, 10.0.0.0/33", "host", "::1/", "1.2.3"};
    rig_route("GET", "/who", name_client);
    rig_start();
    for (size_t i = 0; i < BASE_COUNT_OF(malformed); i++) {
        proxies = (struct skein_http_proxies){malformed[i]};
        FINISH(ASK(XFF, "192.0.2.1"), 400, NULL);
    }
    proxies.trusted = NULL;
    FINISH(ASK(XFF, "192.0.2.1"), 200, "peer");
    proxies.trusted = "unix, 126.0.0.0/8";
    FINISH(ASK(XFF, "192.0.2.1"), 200, "peer");
    proxies.trusted = "126.0.0.0/7,10.0.0.1 fd00::/8";
    FINISH(ASK("Forwarded", "for=192.0.2.1"), 200, "peer");
    FINISH(ASK(XFF, "forged, 10.0.0.1, 192.0.2.1,, fd00::5"), 200, "192.0.2.1:0");
    FINISH(ASK(XFF, "192.0.2.9", XFF, "192.0.2.1:81", XFF, "10.0.0.1"), 200, "192.0.2.1:81");
    FINISH(ASK(XFF, "10.0.0.1, fd00::5"), 200, "10.0.0.1:0");
    FINISH(ASK(XFF, "192.0.2.1, unknown"), 400, NULL);
    proxies.header = "Forwarded";
    FINISH(ASK("Forwarded", "for=\"x, proto=https; For=\"[2001:db8::1]:82\";by=_a, for=10.0.0.1"),
           200, "[2001:db8::1]:82");
    FINISH(ASK("Forwarded", "host=x;for=192.0.2.9;for=192.0.2.1"), 400, NULL);
}

int
main(int argc, char **argv)
{
    static const struct rig_case cases[] = {
        {"malformed_forms", malformed_forms, 0},
        {"names_as_clients_quote_them", names_as_clients_quote_them, ONLY_H1},
        {"forms_in_any_pieces", forms_in_any_pieces, 0},
        {"upload_is_streamed", upload_is_streamed, 0},
        {"repeated_parameters", repeated_parameters, 0},
        {"cookies", cookies, 0},
        {"client_address", client_address, ON_KERNEL},
    };
    return rig_main(cases, BASE_COUNT_OF(cases), argc, argv);
}
