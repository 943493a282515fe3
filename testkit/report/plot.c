/* SPDX-License-Identifier: Apache-2.0 */
#include <math.h>

#include "testkit/report/markup.h"

/* The area of the curves, in a picture of 480 by 280. */
#define LEFT 60.0
#define TOP 50.0
#define WIDTH 400.0
#define HEIGHT 190.0

struct axis {
    double step;
    int step_count;
};

/* About five steps of 1, 2 or 5 times a power of ten, from 0 to at least @max. */
static struct axis
axis_for(double max)
{
    max = max > 0 ? max : 1;
    double power = pow(10, floor(log10(max / 5))), rest = max / 5 / power;
    double step = power * (rest <= 1 ? 1 : rest <= 2 ? 2 : rest <= 5 ? 5 : 10);
    return (struct axis){step, (int)ceil(max / step - 1e-9)};
}

static void
write_axes(FILE *file, struct axis x, struct axis y)
{
    for (int i = 0; i <= y.step_count; i++) {
        double at = TOP + HEIGHT - HEIGHT * i / y.step_count;
        fprintf(file,
                "<path d=\"M%g %.1fh%g\" stroke=\"#8884\"/>"
                "<text x=\"%g\" y=\"%.1f\" text-anchor=\"end\">%.10g</text>\n",
                LEFT, at, WIDTH, LEFT - 6, at + 4, y.step * i);
    }
    for (int i = 0; i <= x.step_count; i++)
        fprintf(file, "<text x=\"%.1f\" y=\"%g\" text-anchor=\"middle\">%.10g</text>\n",
                LEFT + WIDTH * i / x.step_count, TOP + HEIGHT + 16, x.step * i);
}

void
plot_write(FILE *file, const struct plot *plot)
{
    static const char *const colors[PLOT_SERIES_COUNT_MAX] = {"#2a7fd4", "#e0801a", "#b04fc4"};
    int series_count = 0;
    double x_max = 0, y_max = 0;
    while (series_count < PLOT_SERIES_COUNT_MAX && plot->names[series_count])
        series_count++;
    for (size_t i = 0; i < plot->point_count; i++) {
        x_max = fmax(x_max, plot->value(plot->arg, -1, i));
        for (int series = 0; series < series_count; series++)
            y_max = fmax(y_max, plot->value(plot->arg, series, i));
    }
    struct axis x = axis_for(x_max * 0.99), y = axis_for(y_max);
    fprintf(file,
            "<svg viewBox=\"0 0 480 280\" role=\"img\"><title>%s</title>\n"
            "<text y=\"16\" font-size=\"14\" font-weight=\"bold\">%s</text>\n"
            "<text x=\"%g\" y=\"275\" text-anchor=\"middle\">%s</text>\n",
            plot->title, plot->title, LEFT + WIDTH / 2, plot->x_label);
    write_axes(file, x, y);
    for (int series = 0; series < series_count; series++) {
        fprintf(file,
                "<text x=\"%g\" y=\"38\" fill=\"%s\">%s</text>\n"
                "<polyline fill=\"none\" stroke=\"%s\" stroke-width=\"2\" points=\"",
                LEFT + 90 * series, colors[series], plot->names[series], colors[series]);
        for (size_t i = 0; i < plot->point_count; i++)
            fprintf(file, "%.1f,%.1f ",
                    LEFT + WIDTH * plot->value(plot->arg, -1, i) / (x.step * x.step_count),
                    TOP + HEIGHT -
                        HEIGHT * plot->value(plot->arg, series, i) / (y.step * y.step_count));
        fputs("\"/>\n", file);
    }
    fputs("</svg>\n", file);
}
