/* SPDX-License-Identifier: Apache-2.0 */
#ifndef SKEIN_LIST_H
#define SKEIN_LIST_H

/*
 * A link or head of an intrusive list. Public structs embed it, but only the library may change it.
 * A zeroed link is in no list.
 */
struct skein_list {
    struct skein_list *next;
    struct skein_list *prev;
};

#endif
