/* SPDX-License-Identifier: Apache-2.0 */
#ifndef TESTKIT_MARKUP_H
#define TESTKIT_MARKUP_H

#include <stddef.h>
#include <stdio.h>

/* Writing arbitrary bytes so that they stay text, and the frame of a report page. */

enum markup {
    MARKUP_LINE,     /* for a terminal, on one line */
    MARKUP_TERMINAL, /* the same with line breaks */
    MARKUP_JSON,     /* inside a string */
    MARKUP_XML,      /* XML or HTML, in an element or a quoted attribute */
};

void markup_bytes(FILE *file, enum markup markup, const void *data, size_t count);
/* markup_text - write @before, the escaped @text and @after. */
void markup_text(FILE *file, enum markup markup, const char *before, const char *text,
                 const char *after);

void markup_page_begin(FILE *file, const char *title);
void markup_page_end(FILE *file);

#define PLOT_SERIES_COUNT_MAX 3

struct plot {
    const char *title, *x_label;
    const char *names[PLOT_SERIES_COUNT_MAX]; /* NULL after the last */
    size_t point_count;
    /* Series -1 is the x axis. Values are not negative. */
    double (*value)(const void *arg, int series, size_t point);
    const void *arg;
};

/* plot_write - a line chart as inline SVG. */
void plot_write(FILE *file, const struct plot *plot);

#endif
