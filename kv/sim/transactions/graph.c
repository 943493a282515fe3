/* SPDX-License-Identifier: Apache-2.0 */
#include "kv/sim/transactions/graph.h"

#include <stdbool.h>
#include <string.h>

#include "base/mem.h"

#define NONE UINT32_MAX

void
graph_add(struct graph *graph, uint32_t from, uint32_t to, uint32_t label)
{
    uint32_t highest = from > to ? from : to;
    skein_assert(highest < NONE && graph->edge_count < NONE);
    mem_grow(&graph->edges, &graph->edge_capacity, graph->edge_count, sizeof graph->edges[0]);
    graph->edges[graph->edge_count++] = (struct graph_edge){from, to, label};
    if (highest >= graph->vertex_count)
        graph->vertex_count = highest + 1;
}

void
graph_deinit(struct graph *graph)
{
    mem_free(graph->edges);
    *graph = (struct graph){0};
}

/* Each vertex's outgoing edges, as a linked list. */
struct search {
    const struct graph *graph;
    uint32_t *first; /* by vertex */
    uint32_t *next;  /* by edge */
};

static uint32_t *
array_of_none(size_t count)
{
    return memset(mem_alloc((count + 1) * sizeof(uint32_t)), 0xff, (count + 1) * sizeof(uint32_t));
}

/* Depth first, without recursion, because real time makes paths as long as the history. */
static uint32_t
find_vertex_on_cycle(const struct search *search)
{
    enum { UNSEEN, ON_PATH, DONE };
    uint32_t count = search->graph->vertex_count, found = NONE;
    uint8_t *states = mem_zalloc(count + 1);
    uint32_t *path = array_of_none(count), *cursors = array_of_none(count);
    memcpy(cursors, search->first, count * sizeof(uint32_t));
    for (uint32_t root = 0; root < count && found == NONE; root++) {
        uint32_t depth = states[root] == UNSEEN;
        for (path[0] = root; depth > 0 && found == NONE;) {
            uint32_t vertex = path[depth - 1], edge = cursors[vertex];
            states[vertex] = edge == NONE ? DONE : ON_PATH;
            if (edge == NONE) {
                depth--;
                continue;
            }
            uint32_t to = search->graph->edges[edge].to;
            cursors[vertex] = search->next[edge];
            if (states[to] == ON_PATH)
                found = to;
            else if (states[to] == UNSEEN)
                path[depth++] = to;
        }
    }
    mem_free(states);
    mem_free(path);
    mem_free(cursors);
    return found;
}

/* Breadth first. **Returns** for each vertex the last edge of a shortest path from @start. */
static uint32_t *
find_arrivals(const struct search *search, uint32_t start)
{
    uint32_t count = search->graph->vertex_count, queued = 1;
    uint32_t *arrivals = array_of_none(count), *queue = array_of_none(count);
    queue[0] = start;
    for (uint32_t at = 0; arrivals[start] == NONE; at++) {
        skein_assert(at < queued);
        for (uint32_t edge = search->first[queue[at]]; edge != NONE; edge = search->next[edge]) {
            uint32_t to = search->graph->edges[edge].to;
            if (arrivals[to] == NONE) {
                arrivals[to] = edge;
                queue[queued++] = to;
            }
        }
    }
    mem_free(queue);
    return arrivals;
}

static size_t
shortest_cycle(const struct search *search, uint32_t start, struct graph_edge **out_cycle)
{
    const struct graph_edge *edges = search->graph->edges;
    uint32_t *arrivals = find_arrivals(search, start);
    uint32_t lowest = start, vertex = start;
    size_t count = 0;
    do {
        vertex = edges[arrivals[vertex]].from;
        lowest = vertex < lowest ? vertex : lowest;
        count++;
    } while (vertex != start);
    *out_cycle = mem_alloc(count * sizeof(struct graph_edge));
    vertex = lowest;
    for (size_t i = count; i > 0; i--) {
        (*out_cycle)[i - 1] = edges[arrivals[vertex]];
        vertex = edges[arrivals[vertex]].from;
    }
    mem_free(arrivals);
    return count;
}

size_t
graph_find_cycle(const struct graph *graph, struct graph_edge **out_cycle)
{
    struct search search = {graph, array_of_none(graph->vertex_count),
                            array_of_none(graph->edge_count)};
    for (uint32_t edge = 0; edge < graph->edge_count; edge++) {
        search.next[edge] = search.first[graph->edges[edge].from];
        search.first[graph->edges[edge].from] = edge;
    }
    uint32_t start = find_vertex_on_cycle(&search);
    *out_cycle = NULL;
    size_t count = start == NONE ? 0 : shortest_cycle(&search, start, out_cycle);
    mem_free(search.first);
    mem_free(search.next);
    return count;
}
