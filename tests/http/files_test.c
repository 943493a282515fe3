/* SPDX-License-Identifier: Apache-2.0 */
/* Goal: static files are sent with the right contents, validators, ranges and compressed copies. */
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

#include "core/io/file.h"
#include "core/sched/internal.h"
#include "tests/http/fixture.h"

#define GET(target, headers) rig_fetch("GET", target, headers, NULL)
#define OPEN_COUNT (skein_shard_current()->stats.ops[BACKEND_OPEN])

static void
store(const char *root, const char *name, const char *text)
{
    char path[512];
    snprintf(path, sizeof(path), "%s/%s", root, name);
    REQUIRE(text ? skein_file_store(path, text, strlen(text), 0600) == 0
                 : skein_file_mkdir(path, 0700) == 0);
}

static void
ranges_and_conditions(void)
{
    char tag[64], date[64];
    struct skein_http_exchange *x = GET("/s/a.txt", NULL);
    REQUIRE(x && skein_http_status(x) == 200);
    EXPECT_TEXT(skein_http_header(x, "content-type"), "text/plain; charset=utf-8");
    snprintf(tag, sizeof(tag), "%s", skein_http_header(x, "etag"));
    snprintf(date, sizeof(date), "%s", skein_http_header(x, "last-modified"));
    FINISH(x, 200, "0123456789");
    FINISH(GET("/s/a.txt", HEADERS("If-None-Match", tag)), 304, "");
    FINISH(GET("/s/a.txt", HEADERS("If-Modified-Since", date)), 304, "");
    FINISH(GET("/s/a.txt", HEADERS("If-None-Match", "\"x\"", "If-Modified-Since", date)), 200,
           NULL);
    FINISH(GET("/s/a.txt", HEADERS("If-Match", "\"x\"")), 412, NULL);
    FINISH(GET("/s/a.txt", HEADERS("If-Unmodified-Since", "Fri, 01 Jan 2100 00:00:00 GMT")), 200,
           NULL);
    FINISH(GET("/s/a.txt", HEADERS("If-Unmodified-Since", "Sun, 06 Nov 1994 08:49:37 GMT")), 412,
           NULL);
    x = GET("/s/a.txt", HEADERS("Range", "bytes=2-4", "If-Range", tag));
    EXPECT_TEXT(skein_http_header(x, "content-range"), "bytes 2-4/10");
    FINISH(x, 206, "234");
    FINISH(GET("/s/a.txt", HEADERS("Range", "bytes=7-")), 206, "789");
    FINISH(GET("/s/a.txt", HEADERS("Range", "bytes=-2")), 206, "89");
    FINISH(GET("/s/a.txt", HEADERS("Range", "bytes=8-99")), 206, "89");
    FINISH(GET("/s/a.txt", HEADERS("Range", "bytes=10-")), 416, NULL);
    FINISH(GET("/s/a.txt", HEADERS("Range", "bytes=0-1,3-4")), 200, "0123456789");
    FINISH(GET("/s/a.txt", HEADERS("Range", "bytes=0-1", "If-Range", "\"x\"")), 200, NULL);
}

static void
store_at_fixed_time(const char *root, const char *text)
{
    char path[512];
    store(root, "built", text);
    snprintf(path, sizeof(path), "%s/built", root);
    REQUIRE(utimensat(AT_FDCWD, path, (struct timespec[]){{1, 0}, {1, 0}}, 0) == 0);
}

static void
same_size_and_time(const char *root)
{
    char tag[64];
    store_at_fixed_time(root, "old old");
    struct skein_http_exchange *x = GET("/s/built", NULL);
    REQUIRE(x && skein_http_status(x) == 200);
    snprintf(tag, sizeof(tag), "%s", skein_http_header(x, "etag"));
    FINISH(x, 200, "old old");
    store_at_fixed_time(root, "old old");
    FINISH(GET("/s/built", HEADERS("If-None-Match", tag)), 304, "");
    store_at_fixed_time(root, "new new");
    FINISH(GET("/s/built", HEADERS("If-None-Match", tag)), 200, "new new");
    FINISH(GET("/s/built", HEADERS("Range", "bytes=4-", "If-Range", tag)), 200, "new new");
    FINISH(GET("/s/built", HEADERS("If-Match", tag)), 412, NULL);
}

/* The server remembers the checksum of a long file that has not changed lately. A change in place
 * must still give a new ETag, even with the same size and time. */
static void
remembered_tag(const char *root)
{
    static char text[100001];
    char tag[64], path[512];
    snprintf(path, sizeof(path), "%s/built", root);
    store_at_fixed_time(root, memset(text, 'a', sizeof(text) - 1));
    (void)skein_sleep(skein_deadline_in(100 * MS_NS));
    for (int i = 0; i < 2; i++) {
        struct skein_http_exchange *x = GET("/s/built", NULL);
        REQUIRE(x && skein_http_status(x) == 200);
        EXPECT(i == 0 || strcmp(tag, skein_http_header(x, "etag")) == 0);
        snprintf(tag, sizeof(tag), "%s", skein_http_header(x, "etag"));
        FINISH(x, 200, text);
    }
    FINISH(GET("/s/built", HEADERS("Range", "bytes=50000-")), 206, text + 50000);
    int fd = open(path, O_RDWR);
    /* The file is read from the disk again, as far as the system drops its pages. */
    REQUIRE(fd >= 0 && fsync(fd) == 0);
#ifdef POSIX_FADV_DONTNEED
    REQUIRE(posix_fadvise(fd, 0, 0, POSIX_FADV_DONTNEED) == 0);
#endif
    FINISH(GET("/s/built", NULL), 200, text);
    text[0] = 'b';
    REQUIRE(pwrite(fd, text, 1, 0) == 1);
    REQUIRE(futimens(fd, (struct timespec[]){{1, 0}, {1, 0}}) == 0 && close(fd) == 0);
    FINISH(GET("/s/built", HEADERS("If-None-Match", tag)), 200, text);
}

/* With a constant time, a change in any part of a long file gives a new ETag. */
static void
late_change(const char *root)
{
    static char text[200001];
    static const size_t offsets[] = {65535, 65536, 140000, 199999};
    char tag[64];
    store_at_fixed_time(root, memset(text, 'a', sizeof(text) - 1));
    for (size_t i = 0; i < BASE_COUNT_OF(offsets); i++) {
        struct skein_http_exchange *x = GET("/s/built", NULL);
        REQUIRE(x && skein_http_status(x) == 200);
        snprintf(tag, sizeof(tag), "%s", skein_http_header(x, "etag"));
        FINISH(x, 200, text);
        store_at_fixed_time(root, text);
        FINISH(GET("/s/built", HEADERS("If-None-Match", tag)), 304, "");
        text[offsets[i]] = 'b';
        store_at_fixed_time(root, text);
        FINISH(GET("/s/built", HEADERS("If-None-Match", tag)), 200, text);
    }
}

static void
store_with_time(const char *root, const char *name, struct timespec time)
{
    char path[512];
    store(root, name, name);
    snprintf(path, sizeof(path), "%s/%s", root, name);
    REQUIRE(utimensat(AT_FDCWD, path, (struct timespec[]){time, time}, 0) == 0);
}

static void
expect_script(const char *accepted, const char *encoding, const char *file)
{
    struct skein_http_exchange *x = GET("/p/a.js", HEADERS("Accept-Encoding", accepted));
    EXPECT_TEXT(skein_http_header(x, "content-encoding"), encoding);
    EXPECT_TEXT(skein_http_header(x, "content-type"), "text/javascript; charset=utf-8");
    EXPECT_TEXT(skein_http_header(x, "vary"), "Accept-Encoding");
    FINISH(x, 200, file);
}

static void
precompressed_files(const char *root)
{
    store_with_time(root, "a.js", (struct timespec){1000, 500000000});
    store_with_time(root, "a.js.gz", (struct timespec){1002, 0});
    store_with_time(root, "a.js.br", (struct timespec){1000, 0});
    expect_script("gzip, deflate, br", "br", "a.js.br");
    expect_script("br;q=0.5, gzip;q=0.8", "gzip", "a.js.gz");
    expect_script("*, br; q=0", "gzip", "a.js.gz");
    expect_script("identity", NULL, "a.js");
    FINISH(GET("/s/a.js", HEADERS("Accept-Encoding", "gzip, br")), 200, "a.js");
    FINISH(GET("/p/a.js", HEADERS("Accept-Encoding", "br", "Range", "bytes=1-")), 206, ".js");
    FINISH(GET("/p/a.js", HEADERS("Accept-Encoding", "br", "Range", "bytes=1-", "If-Range",
                                  "Thu, 01 Jan 1970 00:16:40 GMT")),
           200, "a.js.br");
    store(root, "empty", "");
    FINISH(GET("/s/empty", HEADERS("Range", "bytes=0-")), 200, "");
    store_with_time(root, "a.js", (struct timespec){1001, 0});
    expect_script("br, gzip", "gzip", "a.js.gz");
    store_with_time(root, "a.js", (struct timespec){1003, 0});
    expect_script("br, gzip", NULL, "a.js");
}

static void
expect_copy(const char *root, const char *copy, size_t bytes, bool is_sent)
{
    static time_t second = 2000;
    char path[512];
    snprintf(path, sizeof(path), "%s/a.js.gz", root);
    REQUIRE(skein_file_store(path, copy, bytes, 0600) == 0);
    const struct timespec time = {second++, 0};
    REQUIRE(utimensat(AT_FDCWD, path, (struct timespec[]){time, time}, 0) == 0);
    for (int i = 0; i < 2; i++) { /* the second answer comes from the remembered verdict */
        struct skein_http_exchange *x = GET("/s/a.js", HEADERS("Accept-Encoding", "br, gzip"));
        EXPECT_TEXT(skein_http_header(x, "content-encoding"), is_sent ? "gzip" : NULL);
        FINISH(x, 200, is_sent ? NULL : "a.js");
    }
}

static void
store_numbered(const char *root, int number, const char *suffix, const char *data, size_t bytes)
{
    char path[512];
    snprintf(path, sizeof(path), "%s/%d%s", root, number * 7919, suffix);
    FILE *file = fopen(path, "w");
    REQUIRE(file && fwrite(data, 1, bytes, file) == bytes && fclose(file) == 0);
    REQUIRE(utimensat(AT_FDCWD, path, (struct timespec[]){{2000, 0}, {2000, 0}}, 0) == 0);
}

/* **Returns** how many files the server has opened to send the 400 files or their copies. */
static uint64_t
fetch_numbered(const char *encoding)
{
    uint64_t before = OPEN_COUNT;
    for (int i = 0; i < 400; i++) {
        char target[32];
        snprintf(target, sizeof(target), "/s/%d.js", i * 7919);
        struct skein_http_exchange *x = GET(target, HEADERS("Accept-Encoding", "gzip"));
        EXPECT_TEXT(skein_http_header(x, "content-encoding"), encoding);
        FINISH(x, 200, NULL);
    }
    return OPEN_COUNT - before;
}

/* Verdicts are remembered once the files have rested. A local disk also shows a change that keeps
 * the size and the time of modification. */
static void
remembered_copies(const char *root, const char *same, size_t bytes)
{
    struct storage_version version;
    for (int i = 0; i < 400; i++) {
        store_numbered(root, i, ".js", "a.js", 4);
        store_numbered(root, i, ".js.gz", same, bytes);
    }
    REQUIRE(skein_sleep(skein_deadline_in(60 * MS_NS)) == 0);
    EXPECT(fetch_numbered("gzip") == 800);
    EXPECT(fetch_numbered("gzip") == 400);
    for (int i = 0; i < 400; i++)
        store_numbered(root, i, ".js", "b.js", 4);
    if (file_version_of(root, &version) == 0 && version.inode != 0)
        fetch_numbered(NULL);
}

/* These are the gzip forms of "a.js", which the file contains, of "b.js" and of "a.j". */
static void
verified_copies(const char *root)
{
    static const char same[] = "\x1f\x8b\x08\x00\x00\x00\x00\x00\x02\x03\x4b\xd4\xcb\x2a"
                               "\x06\x00\x3b\x87\x13\xc6\x04\x00\x00\x00";
    static const char other[] = "\x1f\x8b\x08\x00\x00\x00\x00\x00\x02\x03\x4b\xd2\xcb\x2a"
                                "\x06\x00\xd5\x28\xa6\xd4\x04\x00\x00\x00";
    static const char shorter[] = "\x1f\x8b\x08\x00\x00\x00\x00\x00\x02\x03\x4b\xd4\xcb\x02"
                                  "\x00\x6f\xf9\x34\x10\x03\x00\x00\x00";
    expect_copy(root, same, sizeof(same) - 1, true);
    expect_copy(root, other, sizeof(other) - 1, false);
    expect_copy(root, shorter, sizeof(shorter) - 1, false);
    expect_copy(root, same, sizeof(same) - 2, false);
    expect_copy(root, same, sizeof(same), false);
    expect_copy(root, same, sizeof(same) - 1, true);
    remembered_copies(root, same, sizeof(same) - 1);
}

static int
send_chosen(struct skein_http_exchange *x, void *root)
{
    struct skein_http_send_file_options options = {.root = root,
                                                   .content_type = skein_http_query(x, "type"),
                                                   .download_name = skein_http_query(x, "as")};
    if (skein_http_query(x, "policy"))
        skein_http_set_header(x, "Content-Security-Policy", skein_http_query(x, "policy"));
    if (skein_http_query(x, "gone"))
        skein_http_set_status(x, 410);
    return skein_http_send_file(x, skein_http_query(x, "name"), &options);
}

static void
chosen_files(const char *root)
{
    static const char *const missing[] = {
        "/one",          "/one?name=",     "/one?name=none",
        "/one?name=sub", "/one?name=.env", "/one?name=sub/../a.txt"};
    for (size_t i = 0; i < BASE_COUNT_OF(missing); i++)
        FINISH(GET(missing[i], NULL), 404, NULL);
    FINISH(GET("/one?name=a.txt", HEADERS("Range", "bytes=8-")), 206, "89");
    FINISH(GET("/one?name=a.txt&gone", HEADERS("Range", "bytes=8-")), 410, "0123456789");
    store(root, "a.b.GLB", "model");
    struct skein_http_exchange *x = GET("/one?name=a.b.GLB&as=%C3%A9%22%0D%0Aa:+b", NULL);
    EXPECT_TEXT(skein_http_header(x, "content-type"), "model/gltf-binary");
    EXPECT_TEXT(skein_http_header(x, "content-disposition"),
                "attachment; filename=\"_____a: b\"; filename*=UTF-8''%C3%A9%22%0D%0Aa%3A%20b");
    FINISH(x, 200, "model");
}

/* A page that a client has named cannot run scripts, unless the handler decides otherwise. */
static void
sandboxed_files(const char *root)
{
    static const char *const names[] = {"up.html", "up.SVG", "up.xml", "up.pdf"};
    static const char *const policies[][2] = {
        {"/one?name=up.html", "sandbox"},
        {"/one?name=up.SVG", "sandbox"},
        {"/one?name=up.xml", "sandbox"},
        {"/one?name=up.pdf", "none"},
        {"/one?name=up.html&type=text/html", "none"},
        {"/one?name=up.html&policy=img-src+*", "img-src *"},
        {"/s/up.html", "none"},
    };
    for (size_t i = 0; i < BASE_COUNT_OF(names); i++)
        store(root, names[i], "page");
    for (size_t i = 0; i < BASE_COUNT_OF(policies); i++) {
        struct skein_http_exchange *x = GET(policies[i][0], NULL);
        REQUIRE(x);
        const char *policy = skein_http_header(x, "content-security-policy");
        EXPECT_TEXT(policy ? policy : "none", policies[i][1]);
        FINISH(x, 200, "page");
    }
}

static void
files(void)
{
    static char large[3000001];
    char root[] = "/tmp/skein-http-XXXXXX";
    struct skein_http_files_options options = {.root = root};
    REQUIRE(mkdtemp(root));
    for (size_t i = 0; i + 1 < sizeof(large); i++)
        large[i] = (char)('a' + i % 23);
    store(root, "a.txt", "0123456789");
    store(root, "large", large);
    store(root, "empty", "");
    store(root, ".env", "secret");
    store(root, "sub", NULL);
    store(root, "sub/index.html", "index");
    REQUIRE(skein_http_route(rig.router, "GET", "/s/*", skein_http_serve_files, &options) == 0);
    REQUIRE(skein_http_route(rig.router, "GET", "/p/*", skein_http_serve_precompressed, &options) ==
            0);
    REQUIRE(skein_http_route(rig.router, "GET", "/one", send_chosen, root) == 0);
    EXPECT(skein_http_set_media_type(rig.router, ".glb", "a/b\r\nc: d") == -SKEIN_EINVALID);
    EXPECT(skein_http_set_media_type(rig.router, "*.glb", "a/b") == -SKEIN_EINVALID);
    EXPECT(skein_http_set_media_type(rig.router, ".glb", "model/gltf-binary") == 0);
    rig_start();
    precompressed_files(root);
    verified_copies(root);
    chosen_files(root);
    sandboxed_files(root);
    ranges_and_conditions();
    same_size_and_time(root);
    remembered_tag(root);
    late_change(root);
    FINISH(GET("/s/large", NULL), 200, large);
    FINISH(GET("/s/large", HEADERS("Range", "bytes=1000003-")), 206, large + 1000003);
    large[589824] = '\0'; /* so that the kernel sends the range's last byte */
    FINISH(GET("/s/large", HEADERS("Range", "bytes=0-589823")), 206, large);
    FINISH(GET("/s/empty", NULL), 200, "");
    FINISH(rig_fetch("HEAD", "/s/large", NULL, NULL), 200, "");
    FINISH(GET("/s/sub?a", NULL), 200, "index");
    FINISH(GET("/s/", NULL), 404, NULL);
    FINISH(GET("/s/.env", NULL), 404, NULL);
    FINISH(GET("/s/a.txt/b", NULL), 404, NULL);
    FINISH(GET("/s/sub/../a.txt", NULL), 400, NULL);
    FINISH(GET("/s/sub/%2e%2e%2fa.txt", NULL), 400, NULL);
    skein_http_server_stop(rig.server, 0);
    rig.server = NULL;
    EXPECT(skein_file_remove_tree(root) == 0);
}

int
main(int argc, char **argv)
{
    static const struct rig_case cases[] = {{"files", files, ON_KERNEL}};
    return rig_main(cases, BASE_COUNT_OF(cases), argc, argv);
}
