/* SPDX-License-Identifier: Apache-2.0 */
#ifndef SIM_GRAPH_H
#define SIM_GRAPH_H

#include <stddef.h>
#include <stdint.h>

/* A directed graph with labelled edges, whose vertices are small numbers. */

struct graph_edge {
    uint32_t from, to, label;
};

/* Zeroed: empty. */
struct graph {
    struct graph_edge *edges;
    size_t edge_count, edge_capacity;
    uint32_t vertex_count;
};

void graph_add(struct graph *graph, uint32_t from, uint32_t to, uint32_t label);
void graph_deinit(struct graph *graph);

/* graph_find_cycle - **Returns** the number of edges in a short cycle, or 0 if there is no cycle.
 * @out_cycle: those edges in order, from the cycle's lowest vertex. **Ownership**: mem_free. */
size_t graph_find_cycle(const struct graph *graph, struct graph_edge **out_cycle);

#endif
