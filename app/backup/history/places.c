/* SPDX-License-Identifier: Apache-2.0 */
/* The lines of skein status and skein history on what each place can restore. */
#include <inttypes.h>
#include <stdio.h>

#include "app/backup/history/history.h"
#include "app/manage/call.h"

static void
print_time(const char *words, const json_t *record, const char *field)
{
    char text[MOMENT_TEXT_BYTES];
    printf("%s%s", words, moment_format_time((uint64_t)admin_integer(record, field), text));
}

static void
print_text(const char *words, const json_t *record, const char *field)
{
    fputs(words, stdout);
    manage_print_text(admin_text(record, field), 0);
}

static void
print_place(const json_t *place)
{
    const char *missing = admin_text(place, "missing");
    print_text(admin_text(place, "place")[0] ? "shipped: " : "shipped: the place", place, "place");
    if (strcmp(missing, "unknown") == 0) {
        puts(" has not reported what it can restore");
        return;
    }
    if (strcmp(missing, "newest") == 0) {
        puts(" has lost pieces, and cannot restore the present; see skein backup list");
        return;
    }
    print_time(" can restore from ", place, "from_ms");
    print_time(" until ", place, "until_ms");
    if (strcmp(missing, "none") != 0 ||
        admin_integer(place, "gap_until_ms") > admin_integer(place, "from_ms"))
        fputs(", with exceptions (see skein backup list)", stdout);
    print_text(admin_text(place, "keys")[0] ? "; newest key: " : "; NOT encrypted", place, "keys");
    putchar('\n');
}

static void
print_rehearsal(const json_t *rehearsal)
{
    print_text("rehearsed: ", rehearsal, "place");
    print_time(" at ", rehearsal, "time_ms");
    if (strcmp(admin_text(rehearsal, "outcome"), "restored") != 0) {
        puts(", which FAILED");
        return;
    }
    print_text(", which restored ", rehearsal, "source");
    printf(" in %" PRId64 " s\n", admin_integer(rehearsal, "seconds"));
}

void
history_print_places(const json_t *described)
{
    const json_t *places = json_object_get(described, "places");
    const json_t *rehearsals = json_object_get(described, "rehearsals");
    for (size_t i = 0; i < json_array_size(places); i++)
        print_place(json_array_get(places, i));
    for (size_t i = 0; i < json_array_size(rehearsals); i++)
        print_rehearsal(json_array_get(rehearsals, i));
    if (json_array_size(places) > 0 && json_array_size(rehearsals) == 0)
        puts("rehearsed: never; skein backup rehearse tries a restore");
}
