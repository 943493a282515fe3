/* SPDX-License-Identifier: Apache-2.0 */
/* Goal: a text reads alike from every editor, and what cannot be read is refused with its cause. */
#include <errno.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>
#include <cmocka.h>

#include "core/io/text_file.h"
#include "skein/error.h"
#include "skein/unstable/files.h"

#define MARK "\xef\xbb\xbf"

static void
refusals(void **state)
{
    (void)state;
    struct text_file file;
    assert_int_equal(text_file_from(&file, "\xff\xfex\0", 4, TEXT_FILE_OPAQUE), -SKEIN_EFORMAT);
    assert_non_null(strstr(file.why, "UTF-16"));
    assert_int_equal(text_file_from(&file, "x\ny\0", 4, TEXT_FILE_LINES), -SKEIN_EFORMAT);
    assert_int_equal(file.line, 2);
    assert_null(file.text);
    assert_int_equal(text_file_load(&file, "/no/such/file", 9, TEXT_FILE_LINES), -ENOENT);
    assert_int_equal(text_file_load(&file, "/", 9, TEXT_FILE_LINES), -EISDIR);
    assert_int_equal(text_file_load(&file, "/dev/zero", 9999, TEXT_FILE_LINES), -SKEIN_ETOOBIG);
    assert_string_equal(file.why, "it is larger than 9999 bytes");

    assert_int_equal(text_file_from(&file, "x\r\nZo\xeb y", 8, TEXT_FILE_LINES), 0);
    assert_int_equal(text_file_require_utf8(&file), -SKEIN_EFORMAT);
    assert_int_equal(file.line, 2);
    text_file_deinit(&file);
}

static void
marks_and_line_ends(void **state)
{
    (void)state;
    static const struct {
        enum text_file_kind kind;
        const char *file, *text;
    } rows[] = {
        {TEXT_FILE_LINES, "", ""},
        {TEXT_FILE_LINES, MARK, ""},
        {TEXT_FILE_LINES, MARK "x\r\ny\rz\n" MARK "w" MARK, "x\ny\nz\nw" MARK},
        {TEXT_FILE_LINES, "Zo\xeb\r", "Zo\xeb\n"},
        {TEXT_FILE_SOURCE, MARK "'\r'\r\n" MARK, "'\r'\n" MARK},
        {TEXT_FILE_SOURCE, "-- x\ry\r", "-- x\ny\n"},
        {TEXT_FILE_OPAQUE, MARK "x\r\ny\r", "x\r\ny\r"},
    };
    for (size_t i = 0; i < sizeof(rows) / sizeof(rows[0]); i++) {
        struct text_file file;
        assert_int_equal(text_file_from(&file, rows[i].file, strlen(rows[i].file), rows[i].kind),
                         0);
        assert_string_equal(file.text, rows[i].text);
        assert_int_equal(file.bytes, strlen(rows[i].text));
        text_file_deinit(&file);
    }
}

static void
lines_of_a_long_stream(void **state)
{
    (void)state;
    struct text_file file;
    FILE *stream = tmpfile();
    for (int i = 0; i < 5000; i++)
        fputs("x\r\n", stream);
    fputs(" y ", stream);
    rewind(stream);
    assert_int_equal(text_file_read(&file, stream, 15003, TEXT_FILE_LINES), 0);
    fclose(stream);
    text_file_trim(&file);
    for (int i = 0; i < 5000; i++)
        assert_string_equal(text_file_next_line(&file), "x");
    assert_string_equal(text_file_next_line(&file), " y");
    assert_int_equal(file.line, 5001);
    assert_null(text_file_next_line(&file));
    text_file_deinit(&file);
}

static void
first_line(void **state)
{
    (void)state;
    static const char text[] = MARK "x \r\ny";
    char path[] = "/tmp/skein-text-XXXXXX", line[16], why[SKEIN_WHY_BYTES_MAX];
    bool had_mark = false;
    int handle = mkstemp(path);
    assert_int_equal(write(handle, text, strlen(text)), strlen(text));
    close(handle);
    int short_rc = skein_file_first_line(path, line, 4, &had_mark, why);
    int rc = skein_file_first_line(path, line, sizeof(line), &had_mark, why);
    unlink(path);
    assert_int_equal(short_rc, -SKEIN_ETOOBIG);
    assert_true(rc == 0 && had_mark);
    assert_string_equal(line, "x ");
}

int
main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(refusals), cmocka_unit_test(first_line),
                                       cmocka_unit_test(marks_and_line_ends),
                                       cmocka_unit_test(lines_of_a_long_stream)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
