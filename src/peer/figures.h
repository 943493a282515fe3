/* SPDX-License-Identifier: Apache-2.0 */
#ifndef PEER_FIGURES_H
#define PEER_FIGURES_H

#include "base/bytes.h"
#include "base/wire.h"

/*
 * A node's report about itself, as a value: some of the figures that figure_rows.h lists. This
 * module does no I/O, and peer/reports.h exchanges the reports between nodes.
 */

enum figure {
#define ROW(figure, ...) FIGURE_##figure,
#include "peer/figure_rows.h"
#undef ROW
    FIGURE_COUNT
};

/* A section is measured by one module, and is sent and replaced as a whole. The numbers are part of
 * the wire format. */
enum report_section {
    REPORT_STATUS,   /* from the management API, for the members */
    REPORT_SHORTAGE, /* from the service, for every node that accepts writes */
    REPORT_SPACE,    /* for the node that places replicas */
    REPORT_SECTION_COUNT
};

enum figure_type { FIGURE_TYPE_NUMBER, FIGURE_TYPE_FLAG, FIGURE_TYPE_TEXT, FIGURE_TYPE_JSON };
enum figure_pace { FIGURE_PACE_STEADY, FIGURE_PACE_DRIFTS };
enum figure_display { FIGURE_DISPLAY_HIDDEN, FIGURE_DISPLAY_SHOWN, FIGURE_DISPLAY_KEPT };

struct figure_row {
    const char *name;
    uint32_t number;
    enum report_section section;
    enum figure_type type;
    enum figure_pace pace;
    enum figure_display display;
};
extern const struct figure_row figure_rows[FIGURE_COUNT];

/* A longer text is left out of the report. */
#define FIGURE_TEXT_BYTES_MAX ((size_t)64 << 10)

/* Zeroed, it has no figures. Use it only through the functions below. */
struct node_report {
    struct figure_value {
        bool is_present;
        int64_t number;
        struct figure_text *text;
    } values[FIGURE_COUNT];
};

void report_deinit(struct node_report *report);

/* ---- Reading. A NULL @report has no figures, and a figure's type must suit the function. ---- */

/* report_has - whether @figure is present, which is all that a FLAG says. */
bool report_has(const struct node_report *report, enum figure figure);
int64_t report_number_or(const struct node_report *report, enum figure figure, int64_t fallback);
/* report_number - the value of a NUMBER, or 0. */
int64_t report_number(const struct node_report *report, enum figure figure);
/* report_text - a TEXT or a JSON figure, or "". It is valid until the figure is replaced. */
const char *report_text(const struct node_report *report, enum figure figure);

/* This layer has no trees of JSON, so a reader brings its own parser. */
struct figure_parser {
    void *(*parse)(const char *text, size_t bytes); /* NULL if the text is malformed */
    void (*free)(void *parsed);
};
/* report_parsed - what @parser makes of a JSON figure, or NULL. The report keeps the result until
 * the figure is replaced, so all its readers must use the same static @parser. */
void *report_parsed(const struct node_report *report, enum figure figure,
                    const struct figure_parser *parser);

/* ---- Writing ---- */

/* report_put_number - a negative @value means that the figure is unknown, and leaves it absent. */
void report_put_number(struct node_report *report, enum figure figure, int64_t value);
void report_put_flag(struct node_report *report, enum figure figure, bool value);
/* report_put_text - set a TEXT or a JSON figure to a copy of @text, which may be NULL or empty for
 * no figure. If the text is not UTF-8, the bytes outside ASCII become question marks. */
void report_put_text(struct node_report *report, enum figure figure, const char *text);
void report_put_bytes(struct node_report *report, enum figure figure, struct bytes text);

/* report_replace - move the figures of @section from @from to @to, and drop those that @from lacks.
 * **Returns** whether a STEADY figure has changed. */
bool report_replace(struct node_report *to, struct node_report *from, enum report_section section);

/* ---- The wire format (docs/design/formats.md) ---- */

void report_encode(struct wire_writer *out, const struct node_report *report,
                   enum report_section section);
/* report_decode - add the figures of @in to @report, except those that this release does not know.
 * **Returns** false if @in is malformed. Deinit @report in either case. */
bool report_decode(struct wire_reader *in, struct node_report *report);

#endif
